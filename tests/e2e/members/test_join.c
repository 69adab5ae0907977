/*
 * test_join.c - members without data: one that joins after log compaction, two
 * that share one copy of the state, initial members that lose their data after
 * the first start (D8, F6).
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

static const char heartbeat_ms[] = "30", election_ms[] = "300";
static const char *const flags[] = {"--snapshot-catchup-entries", "50",
                                    nullptr};

#define VALUE_BYTES ((size_t)8 << 10)
#define KEYS 400

static struct cluster *new_cluster(size_t n, const char *election)
{
    return cluster_new(&(struct cluster_config){
        .n = n, .heartbeat_ms = heartbeat_ms, .election_ms = election});
}

static struct cluster *up(size_t n, size_t n_initial_members,
                          const char *election)
{
    struct cluster *c = new_cluster(n, election);

    for (size_t i = 0; i < n_initial_members; i++) {
        member_bootstrap_with(c, i, n_initial_members, flags);
    }
    return c;
}

static void put_one(struct client *client, const char *key, const char *value)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct answer a = client_put(client, key, value, 0, nullptr);

    while (a.code == GRPC_UNAVAILABLE && clock_ms() < deadline_ms) {
        answer_release(&a); /* it may be starting, and the value is the same */
        short_sleep();
        a = client_put(client, key, value, 0, nullptr);
    }
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
}

/* Put every key again, which takes more entries than any log keeps here. */
static void put_many(struct cluster *c, size_t at)
{
    struct client *client = step_connect(c, at);
    char *value = mem_alloc(VALUE_BYTES + 1, 1);
    char key[32];

    memset(value, 'v', VALUE_BYTES);
    for (size_t i = 0; i < KEYS; i++) {
        snprintf(key, sizeof(key), "big/%05zu", i);
        put_one(client, key, value);
    }
    free(value);
    client_free(client);
}

static void assert_all_there(struct cluster *c, size_t at)
{
    struct client *client = step_connect(c, at);
    struct answer a = client_range(client, "big/", "big0", 0, 0, true);

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_uint_eq(a.range->n_kvs, KEYS);
    for (size_t i = 0; i < a.range->n_kvs; i++) {
        ck_assert_uint_eq(a.range->kvs[i]->value.len, VALUE_BYTES);
    }
    answer_release(&a);
    client_free(client);
}

/*
 * The new member has no log, and all other members have compacted the first
 * entries.
 */
TEST(D8_member_that_joins_after_log_compaction_gets_a_snapshot_and_votes)
{
    struct cluster *c = up(4, 3, election_ms);
    uint64_t id;

    put_many(c, 0);
    members_wait(c, 0, 3);
    put_many(c, 0);
    id = member_add(c, 0, 3, false);
    member_join_with(c, 3, 3, flags);
    put_many(c, 0); /* while the snapshot is transferred */
    members_wait(c, 0, 4);
    ck_assert_uint_eq(member_id(c, 3), id);
    ck_assert(cluster_log_has(c, 3, "installed a snapshot"));
    cluster_settle(c);
    assert_all_there(c, 3);
    /* The new member counts for the quorum: three of four are a majority. */
    cluster_kill(c, 0);
    step_put_with_retries(c, 3, "k", "v");
    /* Its data survives a restart. */
    cluster_kill(c, 3);
    member_join_with(c, 3, 3, flags);
    member_bootstrap_with(c, 0, 3, flags);
    cluster_settle(c);
    ck_assert_uint_eq(member_id(c, 3), id);
    assert_all_there(c, 3);
    cluster_free(c);
}

/*
 * Wait until state.db has all that is applied, so that compaction is over.
 * HashKV waits for that write. Polling the file instead could block the
 * checkpoint that the compaction needs.
 */
static void wait_for_state(struct cluster *c, size_t i)
{
    Etcdserverpb__HashKVRequest rq = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct client *client = step_connect(c, i);

    step_succeeds(client_call(client, "/etcdserverpb.Maintenance/HashKV",
                              &rq.base,
                              &etcdserverpb__hash_kvresponse__descriptor));
    client_free(client);
}

/*
 * The shared copy must not be one that was made while the members were down.
 * Raft considers them active for an election timeout, and the log is compacted
 * meanwhile.
 */
TEST(D6_one_copy_serves_two_members)
{
    struct cluster *c = up(5, 5, "2000");
    size_t leader, behind[2];

    put_many(c, 0);
    cluster_settle(c);
    leader = cluster_leader(c);
    for (size_t i = 0; i < 2; i++) {
        behind[i] = (leader + 1 + i) % 5;
        cluster_kill(c, behind[i]);
    }
    put_many(c, leader);
    put_many(c, leader);
    wait_for_state(c, leader);
    for (size_t i = 0; i < 2; i++) {
        member_bootstrap_with(c, behind[i], 5, flags);
    }
    for (size_t i = 0; i < 2; i++) {
        step_wait_for_log(c, behind[i], "installed a snapshot");
    }
    cluster_settle(c);
    for (size_t i = 0; i < 2; i++) {
        assert_all_there(c, behind[i]);
    }
    ck_assert_uint_eq(cluster_leader(c), leader);
    ck_assert_uint_eq(step_count_in_log(c, leader, "copied state.db"), 1);
    ck_assert_uint_eq(
        step_count_in_log(c, leader, "has installed the snapshot"), 2);
    cluster_free(c);
}

/* ---- initial members in their first moments ------------------------------ */

/*
 * Put keys until moment_ms after the first acknowledgement. Returns the number
 * of acknowledged keys.
 */
static unsigned put_for(struct cluster *c, uint64_t moment_ms)
{
    struct client *client = client_new(cluster_address(c, 0));
    uint64_t end_ms = UINT64_MAX;
    unsigned n = 0;

    while (clock_ms() < end_ms) {
        struct answer a;
        char key[32];

        snprintf(key, sizeof(key), "early/%05u", n);
        client_set_timeout(client, 50);
        a = client_put(client, key, "", 0, nullptr);
        n += a.code == GRPC_OK;
        if (n == 1 && a.code == GRPC_OK) {
            end_ms = clock_ms() + moment_ms;
        }
        answer_release(&a);
    }
    client_free(client);
    return n;
}

static void assert_early(struct cluster *c, size_t at, unsigned n)
{
    struct client *client = step_connect(c, at);

    for (unsigned i = 0; i < n; i++) {
        struct answer a;
        char key[32];

        snprintf(key, sizeof(key), "early/%05u", i);
        a = client_get(client, key, 0, false);
        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        ck_assert_msg(a.range->n_kvs == 1, "%s was acknowledged", key);
        answer_release(&a);
    }
    client_free(client);
}

/* Has another member had a connection with this member? */
static bool is_known(struct cluster *c, size_t victim, uint64_t id)
{
    char text[64];
    bool known = false;

    snprintf(text, sizeof(text), "connected to member %" PRIx64, id);
    for (size_t i = 0; i < cluster_size(c); i++) {
        known = known || (i != victim && cluster_log_has(c, i, text));
    }
    return known;
}

/*
 * An initial member is wiped at a random moment. It may have voted and
 * acknowledged entries, and the other members may or may not know its data yet.
 * Acknowledged writes survive, and the member rejoins, under its old id or a
 * new one.
 */
TEST(F06_initial_member_wiped_after_its_first_start_rejoins, .runs = 6)
{
    /*
     * The times count from the first write, except for the first two, which
     * count from the start.
     */
    static const uint64_t moments_ms[] = {600, 600, 5, 5, 20, 60};
    struct random random = random_stream((uint64_t)_i);
    uint64_t moment_ms = random_below(&random, moments_ms[_i]), id;
    struct cluster *c = new_cluster(3, election_ms);
    size_t victim = 1 + (size_t)_i % 2;
    struct member_status s = {};
    bool known;
    unsigned n;

    for (size_t i = 0; i < 3; i++) {
        member_bootstrap(c, i, 3);
    }
    if (_i < 2) {
        struct timespec moment = {.tv_nsec = (long)moment_ms * 1000000};

        nanosleep(&moment,
                  nullptr); /* the time of the wipe is the test's input */
    }
    n = _i < 2 ? 0 : put_for(c, moment_ms);
    (void)cluster_status(c, victim, &s); /* 0 if it does not answer yet */
    cluster_kill(c, victim);
    known = s.member != 0 && is_known(c, victim, s.member);
    member_wipe(c, victim);
    if (n > 0) { /* otherwise the other two may still wait for it */
        step_put_with_retries(c, 0, "k", "1");
    }
    member_bootstrap(c, victim, 3);
    id = member_id(c, victim);
    printf("wiped after %" PRIu64 " ms and %u writes: %s id%s\n", moment_ms, n,
           id == s.member ? "the same" : "another", known ? ", known" : "");
    ck_assert(!known || id != s.member); /* it may have promised something */
    members_wait(c, 0, 3);
    cluster_settle(c);
    step_put_with_retries(c, victim, "k", "2");
    assert_early(c, victim, n);
    /* The others connect to the old member until they learn of the new one. */
    ck_assert_uint_le(step_count_in_log(c, victim, "rejected a connection"), 2);
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
