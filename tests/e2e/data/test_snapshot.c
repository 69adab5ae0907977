/*
 * test_snapshot.c - a member that lags behind the log gets a snapshot while the
 * others continue. Crashes meanwhile neither lose nor mix data.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tests/e2e/clients/writers.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/statefile.h"
#include "tests/e2e/lib/steps.h"

#define VALUE_BYTES ((size_t)16 << 10)
#define KEYS 600

static const char heartbeat_ms[] = "30", election_ms[] = "300";

/*
 * At the slow rate, about 10 MB take long enough to kill a member during the
 * transfer.
 */
static const char *const fast[] = {"--snapshot-catchup-entries", "100",
                                   "--log-level", "debug", nullptr};
static const char *const short_log[] = {"--snapshot-catchup-entries", "10",
                                        "--log-level", "debug", nullptr};
static const char *const slow[] = {
    "--snapshot-catchup-entries",  "100",     "--log-level", "debug",
    "--snapshot-bytes-per-second", "8000000", nullptr};

static struct cluster *up(const char *const *flags)
{
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = 3, .heartbeat_ms = heartbeat_ms, .election_ms = election_ms});

    for (size_t i = 0; i < 3; i++) {
        cluster_start_with(c, i, flags);
    }
    (void)cluster_leader(c);
    return c;
}

/*
 * The member's log from the last occurrence of text on, or NULL. The caller
 * frees it.
 */
static char *last_in_log(struct cluster *c, size_t i, const char *text)
{
    FILE *f = fopen(cluster_log(c, i), "re");
    char line[1024], *found = nullptr;

    ck_assert_ptr_nonnull(f);
    while (fgets(line, sizeof(line), f) != nullptr) {
        if (strstr(line, text) != nullptr) {
            free(found);
            found = mem_strdup(strstr(line, text));
        }
    }
    ck_assert_int_eq(fclose(f), 0);
    return found;
}

static void wait_for_log(struct cluster *c, size_t i, const char *text,
                         size_t times)
{
    uint64_t deadline_ms = clock_ms() + 2 * WAIT_TIMEOUT_MS;

    while (step_count_in_log(c, i, text) < times) {
        ck_assert_msg(clock_ms() < deadline_ms, "member %zu never said: %s", i,
                      text);
        short_sleep();
    }
}

/* Returns the duration of the slowest put. */
static uint64_t put_many(struct client *c, size_t first, size_t n)
{
    char *value = mem_alloc(VALUE_BYTES + 1, 1);
    uint64_t longest_ms = 0;

    for (size_t i = first; i < first + n; i++) {
        uint64_t start_ms = clock_ms();
        struct answer a;
        char key[32];

        snprintf(key, sizeof(key), "big/%05zu", i % KEYS);
        memset(value, 'a' + (char)(i % 26), VALUE_BYTES);
        a = client_put(c, key, value, 0, nullptr);
        ck_assert_msg(a.code == GRPC_OK, "put: %s", a.text);
        answer_release(&a);
        longest_ms = clock_ms() - start_ms > longest_ms ? clock_ms() - start_ms
                                                        : longest_ms;
    }
    free(value);
    return longest_ms;
}

/* A hash of all keys and values of a member. */
static uint64_t content_of(struct cluster *c, size_t i)
{
    struct client *client = client_new(cluster_address(c, i));
    uint64_t hash = 14695981039346656037u;

    for (size_t k = 0; k < KEYS; k++) {
        char key[32];
        struct answer a;

        snprintf(key, sizeof(key), "big/%05zu", k);
        a = client_get(client, key, 0, true);
        ck_assert_int_eq(a.code, GRPC_OK);
        for (size_t j = 0; j < a.range->n_kvs; j++) {
            const Mvccpb__KeyValue *kv = a.range->kvs[j];

            for (size_t b = 0; b < kv->value.len; b++) {
                hash = (hash ^ kv->value.data[b]) * 1099511628211u;
            }
            hash = (hash ^ (uint64_t)kv->mod_revision) * 1099511628211u;
            hash = (hash ^ (uint64_t)kv->version) * 1099511628211u;
        }
        answer_release(&a);
    }
    client_free(client);
    return hash;
}

static void verify(struct cluster *c)
{
    uint64_t content;

    cluster_settle(c);
    content = content_of(c, 0);
    for (size_t i = 1; i < cluster_size(c); i++) {
        ck_assert_uint_eq(content_of(c, i), content);
    }
}

/* A follower is stopped, and the leader compacts the entries that it lacks. */
static size_t leave_behind(struct cluster *c)
{
    size_t leader = cluster_leader(c), follower = (leader + 1) % 3;
    struct client *client = client_new(cluster_address(c, leader));

    put_many(client, 0, KEYS); /* so the snapshot is not a small one */
    cluster_kill(c, follower);
    put_many(client, 0, KEYS);
    wait_for_log(c, leader, "compacting the Raft log up to entry", 1);
    client_free(client);
    return follower;
}

TEST(D8_lagging_member_gets_a_snapshot_while_writes_continue)
{
    struct cluster *c = up(slow);
    size_t follower = leave_behind(c), leader = cluster_leader(c);
    struct client *client = client_new(cluster_address(c, leader));
    struct member_status before, after;
    uint64_t longest_ms = 0, start_ms;
    size_t n = KEYS;

    ck_assert(cluster_status(c, leader, &before));
    start_ms = clock_ms();
    cluster_start_with(c, follower, slow);
    while (step_count_in_log(c, follower, "installed a snapshot") == 0) {
        uint64_t ms = put_many(client, n, 20);

        n += 20;
        longest_ms = ms > longest_ms ? ms : longest_ms;
        ck_assert_uint_lt(n, 100000);
    }
    ck_assert(cluster_status(c, leader, &after));
    ck_assert_uint_eq(after.term, before.term); /* no election */
    ck_assert_uint_gt(n, KEYS + 100);           /* the writes continued */
    printf("%zu writes in %" PRIu64 " ms with a snapshot, the longest took "
           "%" PRIu64 " ms\n",
           n - KEYS, clock_ms() - start_ms, longest_ms);
    /* No write waited for the snapshot. */
    ck_assert_uint_lt(longest_ms, (clock_ms() - start_ms) / 2);
    verify(c);
    /* The installed snapshot survives a restart. */
    cluster_kill(c, follower);
    cluster_start_with(c, follower, slow);
    verify(c);
    client_free(client);
    cluster_free(c);
}

TEST(D8_killed_receiver_resumes_the_transfer)
{
    struct cluster *c = up(slow);
    size_t follower = leave_behind(c);
    char path[512], *said; /* 20 MB, by now */
    FILE *f;
    long size = 0;

    cluster_start_with(c, follower, slow);
    snprintf(path, sizeof(path), "%s/snapshot/incoming.db",
             cluster_member_dir(c, follower));
    wait_for_log(c, follower, "receiving a snapshot", 1);
    while (size < 9 << 20) { /* more than may be unsynced */
        f = fopen(path, "re");
        if (f != nullptr) {
            ck_assert_int_eq(fseek(f, 0, SEEK_END), 0);
            size = ftell(f);
            ck_assert_int_eq(fclose(f), 0);
        }
        short_sleep();
    }
    cluster_kill(c, follower);
    cluster_start_with(c, follower, slow);
    wait_for_log(c, follower, "receiving a snapshot", 2);
    said = last_in_log(c, follower, "from byte ");
    ck_assert_int_gt(strtol(said + strlen("from byte "), nullptr, 10), 0);
    free(said);
    verify(c);
    ck_assert_uint_ge(step_count_in_log(c, follower, "installed a snapshot"),
                      1);
    cluster_free(c);
}

TEST(D8_new_leader_sends_the_snapshot_after_a_failover)
{
    struct cluster *c = up(slow);
    size_t follower = leave_behind(c), leader = cluster_leader(c);

    cluster_start_with(c, follower, slow);
    wait_for_log(c, follower, "receiving a snapshot", 1);
    cluster_kill(c, leader);
    wait_for_log(c, follower, "installed a snapshot", 1);
    cluster_start_with(c, leader, slow);
    verify(c);
    cluster_free(c);
}

#define KILLS 7

/*
 * Whenever the receiver is killed, it restarts, and ends with the same state as
 * the other members.
 */
TEST(D4_D7_D9_receiver_killed_at_any_time_has_the_old_or_new_state, .runs = 3)
{
    struct cluster *c = up(fast);
    struct random random = random_stream((uint64_t)_i);
    size_t follower = leave_behind(c);

    for (unsigned i = 0; i < KILLS; i++) {
        struct timespec moment = {.tv_nsec = (long)random_below(&random, 600) *
                                             1000000};

        cluster_start_with(c, follower, fast);
        nanosleep(&moment,
                  nullptr); /* the time of the kill is the test's input */
        cluster_kill(c, follower);
        if (step_count_in_log(c, follower, "installed a snapshot") > 0) {
            struct client *client =
                client_new(cluster_address(c, cluster_leader(c)));

            put_many(client, i, 300); /* and lagging again */
            client_free(client);
        }
    }
    cluster_start_with(c, follower, fast);
    verify(c);
    printf("installed %zu times\n",
           step_count_in_log(c, follower, "installed a snapshot"));
    cluster_free(c);
}

static void change_state_db(struct cluster *c, size_t i, const char *sql)
{
    char path[512];

    snprintf(path, sizeof(path), "%s/state.db", cluster_member_dir(c, i));
    statefile_edit(path, sql);
}

__attribute__((format(printf, 1, 0))) static void shell(const char *format,
                                                        const char *directory)
{
    char command[1024];

    snprintf(command, sizeof(command), format, directory);
    ck_assert_int_eq(system(command), 0);
}

/*
 * state.db is ahead of raft.db. That is valid if it is a snapshot that was
 * renamed right before a power failure: then the log restarts after it.
 * Otherwise raft.db is an old copy, and the member must not vote as if it had
 * all entries.
 *
 * The metadata is never newer than raft.db after a power failure, so the first
 * case needs the metadata of the same moment. In every second run the snapshot
 * is of a newer term than this log.
 */
TEST(D2_D7_state_ahead_of_its_log_is_a_snapshot_or_repaired, .runs = 2)
{
    struct cluster *c = up(fast);
    size_t follower = (cluster_leader(c) + 1) % 3;
    const char *directory = cluster_member_dir(c, follower);
    struct client *client;

    cluster_stop(c, follower);
    shell("cd %s && cp raft.db old && cp raft.db-wal old-wal && "
          "cp metadata old-metadata",
          directory);
    if (_i == 1) {
        size_t leader = cluster_leader(c);

        cluster_kill(c, leader);
        cluster_start_with(c, leader, fast);
    }
    client = client_new(cluster_address(c, cluster_leader(c)));
    put_many(client, 0, KEYS);
    client_free(client);
    cluster_start_with(c, follower, fast);
    cluster_settle(c);
    cluster_stop(c, follower);
    shell("cd %s && cp old raft.db && cp old-wal raft.db-wal && "
          "mv old-metadata metadata",
          directory);
    change_state_db(
        c, follower,
        "UPDATE raft SET installed_index = (SELECT applied_index FROM state)");
    cluster_start_with(c, follower, fast);
    verify(c);
    client = client_new(cluster_address(c, cluster_leader(c)));
    put_many(client, 7, 20);
    client_free(client);
    verify(c);
    cluster_kill(c, follower); /* and the log that it began is sound */
    cluster_start_with(c, follower, fast);
    verify(c);
    ck_assert(!cluster_log_has(c, follower, "cannot vote until"));
    ck_assert(!cluster_log_has(c, follower, "quarantining"));
    cluster_stop(c, follower);
    shell("cd %s && mv old raft.db && mv old-wal raft.db-wal", directory);
    cluster_start_with(c, follower, fast);
    verify(c);
    ck_assert(cluster_log_has(c, follower, "cannot vote until"));
    cluster_free(c);
}

/* Everything at once: many writers, members that come and go. */
TEST(D6_continuous_writes_and_snapshots_lose_nothing)
{
    struct run r = {};
    struct writers *w;

    r.cluster = up(fast);
    w = writers_new(&r, 4, 1);
    for (size_t round = 0; round < 4; round++) {
        size_t leader = cluster_leader(r.cluster);
        size_t follower = (leader + 1) % 3;
        size_t installed =
            step_count_in_log(r.cluster, follower, "installed a snapshot");
        uint64_t start;

        writers_start(w);
        cluster_kill(r.cluster, follower);
        start = atomic_load(&r.acknowledged);
        while (atomic_load(&r.acknowledged) < start + 2000) {
            short_sleep();
        }
        /* However fast the writers are: the log is compacted above it. */
        wait_for_log(r.cluster, leader, "compacting the Raft log up to entry",
                     step_count_in_log(r.cluster, leader,
                                       "compacting the Raft log up to entry") +
                         2);
        cluster_start_with(r.cluster, follower, fast);
        wait_for_log(r.cluster, follower, "installed a snapshot",
                     installed + 1);
        writers_stop(w);
        cluster_settle(r.cluster);
        writers_verify(w);
        run_assert_clean(&r);
    }
    writers_report(w);
    writers_free(w);
    cluster_free(r.cluster);
}

/* Slow down the syncs of all members except `but`. */
static void set_slow(struct cluster *c, size_t but, unsigned ms)
{
    for (size_t i = 0; i < cluster_size(c); i++) {
        if (i != but) {
            atomic_store(&cluster_disk(c, i)->min_ms, ms);
            atomic_store(&cluster_disk(c, i)->max_ms, ms);
        }
    }
}

/*
 * D8: a copy takes a while to be synced and checked, and the log grows
 * meanwhile. If it were compacted above the copy, the copy would be useless,
 * and so would the next one, as long as there are writes.
 */
TEST(D8_log_compaction_waits_for_a_slow_copy)
{
    struct run r = {};
    struct writers *w;
    size_t follower, installed;

    r.cluster = cluster_new(&(struct cluster_config){.n = 3,
                                                     .heartbeat_ms = "100",
                                                     .election_ms = "2000",
                                                     .slow_disks = true});
    for (size_t i = 0; i < 3; i++) {
        cluster_start_with(r.cluster, i, short_log);
    }
    follower = leave_behind(r.cluster);
    installed = step_count_in_log(r.cluster, follower, "installed a snapshot");
    set_slow(r.cluster, follower, 600);
    w = writers_new(&r, 100, 1);
    writers_start(w);
    cluster_start_with(r.cluster, follower, short_log);
    wait_for_log(r.cluster, follower, "installed a snapshot", installed + 1);
    writers_stop(w);
    set_slow(r.cluster, follower, 0);
    cluster_settle(r.cluster);
    writers_verify(w);
    run_assert_clean(&r);
    writers_report(w);
    writers_free(w);
    cluster_free(r.cluster);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
