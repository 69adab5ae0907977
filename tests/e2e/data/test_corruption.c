/*
 * test_corruption.c - corrupt files: acknowledged writes survive, and no member
 * serves anything else.
 */
#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/logfile.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/statefile.h"
#include "tests/e2e/lib/steps.h"

#define N_KEYS 300
#define REMOVED_STATUS 3
/*
 * SQL for the index of the row that holds entry i. A row may hold several
 * entries.
 */
#define ROW_OF(i) "(SELECT max(\"index\") FROM entry WHERE \"index\" <= " #i ")"

static struct cluster *up(size_t n)
{
    return cluster_up(&(struct cluster_config){
        .n = n, .heartbeat_ms = "30", .election_ms = "250"});
}

/* ---- what is written and read back --------------------------------------- */

static void key_value(unsigned i, char key[32], char value[200])
{
    snprintf(key, 32, "key-%06u", i);
    snprintf(value, 200, "value-%06u-%0150u", i, i);
}

static void put_keys(struct cluster *c, unsigned first, unsigned n)
{
    struct client *client = client_new(cluster_address(c, cluster_leader(c)));
    char key[32], value[200];

    for (unsigned i = first; i < first + n; i++) {
        key_value(i, key, value);
        step_succeeds(client_put(client, key, value, 0, nullptr));
    }
    client_free(client);
}

/* Each member, by itself, has every key with its value. */
static void assert_holds(struct cluster *c, unsigned n)
{
    char key[32], value[200];

    for (size_t m = 0; m < cluster_size(c); m++) {
        struct client *client = client_new(cluster_address(c, m));

        for (unsigned i = 0; i < n; i++) {
            struct answer a;

            key_value(i, key, value);
            a = client_get(client, key, 0, true);
            ck_assert_msg(a.code == GRPC_OK, "member %zu: %s", m, a.text);
            ck_assert_msg(a.range->n_kvs == 1, "member %zu lost %s", m, key);
            ck_assert_uint_eq(a.range->kvs[0]->value.len, strlen(value));
            ck_assert_mem_eq(a.range->kvs[0]->value.data, value, strlen(value));
            answer_release(&a);
        }
        client_free(client);
    }
}

static void stop_all(struct cluster *c)
{
    for (size_t i = 0; i < cluster_size(c); i++) {
        cluster_stop(c, i);
    }
}

static void start_all(struct cluster *c)
{
    for (size_t i = 0; i < cluster_size(c); i++) {
        cluster_start(c, i);
    }
    cluster_settle(c);
}

/* ---- ways to corrupt a file ---------------------------------------------- */

static char *file_of(struct cluster *c, size_t i, const char *name)
{
    return mem_printf("%s/%s", cluster_member_dir(c, i), name);
}

/*
 * Run SQL on a member's file. The SQL addresses single entries, so each entry
 * first gets its own row.
 */
static void sql(struct cluster *c, size_t i, const char *name, const char *text)
{
    char *path = file_of(c, i, name), *message = nullptr;
    sqlite3 *db;

    if (strstr(text, " entry ") != nullptr) {
        logfile_unfold(path);
    }
    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    sqlite3_exec(db, text, nullptr, nullptr, &message);
    ck_assert_msg(message == nullptr, "%s: %s", text, message);
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK);
    free(path);
}

/*
 * Flip a bit in each occurrence of the text. Returns the number of occurrences.
 */
static unsigned flip(struct cluster *c, size_t i, const char *name,
                     const char *text)
{
    char *path = file_of(c, i, name);
    int fd = open(path, O_RDWR | O_CLOEXEC);
    struct stat st;
    unsigned n = 0;
    char *bytes;

    free(path);
    if (fd < 0) {
        return 0;
    }
    ck_assert_int_eq(fstat(fd, &st), 0);
    bytes = mem_alloc((size_t)st.st_size + 1, 1);
    ck_assert_int_eq(pread(fd, bytes, (size_t)st.st_size, 0), st.st_size);
    for (off_t at = 0; at + (off_t)strlen(text) <= st.st_size; at++) {
        if (memcmp(bytes + at, text, strlen(text)) == 0) {
            char flipped = (char)(text[0] ^ 4);

            ck_assert_int_eq(pwrite(fd, &flipped, 1, at), 1);
            n++;
        }
    }
    free(bytes);
    close(fd);
    return n;
}

static bool contains(struct cluster *c, size_t i, const char *name,
                     const char *text)
{
    char *path = file_of(c, i, name);
    const char *argv[] = {"/bin/grep", "-qF", text, path, nullptr};
    bool found = run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0) == 0;

    free(path);
    return found;
}

static void flip_log(struct cluster *c, size_t i, const char *text)
{
    ck_assert_uint_gt(
        flip(c, i, "raft.db", text) + flip(c, i, "raft.db-wal", text), 0);
}

static void copy_file(const char *from, const char *to)
{
    const char *argv[] = {"/bin/cp", "-f", from, to, nullptr};

    ck_assert_int_eq(run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0), 0);
}

/* Copy raft.db and its WAL, to save them or to bring them back. */
static void copy_log(struct cluster *c, size_t i, const char *from_suffix,
                     const char *to_suffix)
{
    static const char *const names[] = {"raft.db", "raft.db-wal"};

    for (size_t k = 0; k < ARRAY_LENGTH(names); k++) {
        char *base = file_of(c, i, names[k]);
        char *from = mem_printf("%s%s", base, from_suffix);
        char *to = mem_printf("%s%s", base, to_suffix);

        copy_file(from, to);
        free(base);
        free(from);
        free(to);
    }
}

/* ---- one member ---------------------------------------------------------- */

static const struct log_corruption {
    const char *sql;
    const char *logged; /* in its log */
} log_corruptions[] = {
    {"UPDATE entry SET data = x'00' WHERE \"index\" = " ROW_OF(150),
     "was repaired"},
    {"UPDATE entry SET checksum = 1 WHERE \"index\" = " ROW_OF(150),
     "was repaired"},
    {"UPDATE entry SET term = term + 1 WHERE \"index\" = " ROW_OF(150),
     "was repaired"},
    {"DELETE FROM entry WHERE \"index\" = 1", "was repaired"},
    {"DELETE FROM entry WHERE \"index\" BETWEEN 100 AND 200", "was repaired"},
    {"DELETE FROM entry WHERE \"index\" > 290", "was repaired"},
    {"DELETE FROM entry", "was repaired"},
    /* misdirected: two rows, valid except for their place */
    {"CREATE TEMP TABLE row AS SELECT " ROW_OF(50) " AS a, " ROW_OF(
         80) " AS b;"
             "UPDATE entry SET \"index\" = 100000 WHERE \"index\" = (SELECT a "
             "FROM row);"
             "UPDATE entry SET \"index\" = (SELECT a FROM row) "
             "WHERE \"index\" = (SELECT b FROM row);"
             "UPDATE entry SET \"index\" = (SELECT b FROM row) WHERE \"index\" "
             "= 100000",
     "was repaired"},
    /* the term, the vote, the beginning, the tables */
    {"DELETE FROM state", "cannot vote until"},
    {"UPDATE state SET voted_for = voted_for + 1", "cannot vote until"},
    {"UPDATE state SET last_index = last_index - 10", "cannot vote until"},
    {"DELETE FROM cut", "cannot vote until"},
    {"DELETE FROM meta", "cannot vote until"},
    {"DROP TABLE entry", "cannot vote until"},
};

/*
 * F2, F4: the member is repaired before it takes part, and the other members
 * keep running.
 */
TEST(F2_F4_corrupt_log_is_repaired_from_peers,
     .runs = ARRAY_LENGTH(log_corruptions))
{
    const struct log_corruption *d = &log_corruptions[_i];
    struct cluster *c = up(3);

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    cluster_stop(c, 1);
    sql(c, 1, "raft.db", d->sql);
    put_keys(c, N_KEYS, 10);
    cluster_start(c, 1);
    cluster_settle(c);
    ck_assert_msg(cluster_log_has(c, 1, d->logged), "%s", d->sql);
    assert_holds(c, N_KEYS + 10);
    /* The repaired member counts for the quorum again. */
    cluster_kill(c, cluster_leader(c) == 0 ? 0 : 2);
    put_keys(c, N_KEYS + 10, 5);
    cluster_free(c);
}

/* A15: a removed member must not get entries from the other members. */
TEST(A15_corrupt_member_that_was_removed_exits_without_a_repair)
{
    Etcdserverpb__MemberRemoveRequest rq =
        ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    struct cluster *c = up(3);
    struct member_status s;
    struct answer a;

    put_keys(c, 0, 50);
    cluster_settle(c);
    ck_assert(cluster_status(c, 1, &s));
    rq.id = s.member;
    cluster_stop(c, 1);
    sql(c, 1, "raft.db", "DELETE FROM entry WHERE \"index\" = " ROW_OF(20));
    a = cluster_ask(c, 0, "/etcdserverpb.Cluster/MemberRemove", &rq.base,
                    &etcdserverpb__member_remove_response__descriptor);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    cluster_start(c, 1);
    ck_assert_int_eq(cluster_wait_exit(c, 1), REMOVED_STATUS);
    ck_assert(cluster_log_has(c, 1, "; repairing the file"));
    ck_assert(!cluster_log_has(c, 1, "raft.db was repaired"));
    cluster_free(c);
}

TEST(F2_bits_flipped_in_the_files_are_repaired, .runs = 2)
{
    struct cluster *c = up(3);

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    if (_i == 0) {
        cluster_stop(c, 1);
    } else {
        cluster_kill(c, 1); /* then they are in the WAL as well */
    }
    flip_log(c, 1, "value-000150-");
    cluster_start(c, 1);
    cluster_settle(c);
    assert_holds(c, N_KEYS);
    cluster_free(c);
}

/* An old copy of the file is the largest possible lost write. */
TEST(F2_F4_old_copy_of_the_log_is_detected_and_repaired)
{
    struct cluster *c = up(3);

    put_keys(c, 0, 50);
    cluster_settle(c);
    cluster_stop(c, 1);
    copy_log(c, 1, "", ".old");
    cluster_start(c, 1);
    cluster_settle(c);
    put_keys(c, 50, N_KEYS - 50);
    cluster_settle(c);
    cluster_stop(c, 1);
    copy_log(c, 1, ".old", "");
    cluster_start(c, 1);
    cluster_settle(c);
    /*
     * state.db reveals the old copy, or the metadata does if there was an
     * election meanwhile.
     */
    ck_assert(cluster_log_has(c, 1, "is an old copy"));
    assert_holds(c, N_KEYS);
    cluster_free(c);
}

static const off_t lengths[] = {0, 1, 4096, 40000};

TEST(F2_truncated_log_is_detected_and_repaired, .runs = ARRAY_LENGTH(lengths))
{
    struct cluster *c = up(3);
    char *path, *wal;

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    cluster_stop(c, 1);
    path = file_of(c, 1, "raft.db");
    wal = file_of(c, 1, "raft.db-wal");
    ck_assert_int_eq(truncate(path, lengths[_i]), 0);
    ck_assert_int_eq(truncate(wal, 0), 0);
    cluster_start(c, 1);
    cluster_settle(c);
    assert_holds(c, N_KEYS);
    free(path);
    free(wal);
    cluster_free(c);
}

/*
 * No leader can be elected without the corrupt member's vote, which the log
 * must report.
 */
TEST(F2_cluster_of_two_with_a_lost_log_end_needs_its_operator)
{
    struct cluster *c = up(2);

    put_keys(c, 0, 50);
    cluster_stop(c, 1);
    sql(c, 1, "raft.db", "DELETE FROM state");
    cluster_start(c, 1);
    step_wait_for_log(c, 1, "--force-new-cluster");
    /* The status has the same text. */
    wait_until(cluster_log_has(c, 1, "reachable; the local member cannot vote"),
               short_sleep());
    cluster_free(c);
}

/* ---- several members ----------------------------------------------------- */

/* F3: each entry is intact on one member at least. */
TEST(F3_disjoint_corruption_on_all_members_is_repaired, .runs = 2)
{
    static const char *const corruptions[][3] = {
        {"DELETE FROM entry WHERE \"index\" BETWEEN 20 AND 60",
         "DELETE FROM entry WHERE \"index\" BETWEEN 100 AND 200",
         "UPDATE entry SET data = x'00' WHERE \"index\" IN (80, 250)"},
        {"DELETE FROM entry WHERE \"index\" % 3 = 0",
         "DELETE FROM entry WHERE \"index\" % 3 = 1",
         "DELETE FROM entry WHERE \"index\" % 3 = 2"},
    };
    struct cluster *c = up(3);

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    stop_all(c);
    for (size_t i = 0; i < 3; i++) {
        sql(c, i, "raft.db", corruptions[_i][i]);
    }
    start_all(c);
    for (size_t i = 0; i < 3; i++) {
        ck_assert(cluster_log_has(c, i, "was repaired"));
    }
    assert_holds(c, N_KEYS);
    put_keys(c, N_KEYS, 5);
    cluster_free(c);
}

/*
 * An entry that is corrupt on all members is not invented. Members without it
 * do not take part: there is no leader, and all requests fail.
 */
TEST(F3_entry_corrupt_on_all_members_stops_the_cluster)
{
    struct cluster *c = up(3);
    struct client *client;
    struct answer a;

    put_keys(c, 0, 50);
    cluster_settle(c);
    stop_all(c);
    for (size_t i = 0; i < 3; i++) {
        sql(c, i, "raft.db", "DELETE FROM entry WHERE \"index\" = " ROW_OF(30));
        cluster_start(c, i);
    }
    while (!cluster_log_has(c, 0, "is being repaired itself") ||
           !cluster_log_has(c, 0, "no quorum of intact logs")) {
        short_sleep();
    }
    client = client_new(cluster_address(c, 0));
    client_set_timeout(client, 1000);
    a = client_get(client, "key-000001", 0, true);
    ck_assert_int_eq(a.code, GRPC_UNAVAILABLE); /* others may serve it */
    ck_assert_ptr_nonnull(strstr(a.text, "repairing its data"));
    answer_release(&a);
    client_free(client);
    stop_all(c);
    cluster_free(c);
}

/* ---- a corrupt or diverged state ----------------------------------------- */

static const char *const state_corruptions[] = {
    "UPDATE revisions SET value = x'00' WHERE mod_revision = 100",
    "DELETE FROM revisions WHERE mod_revision = 100",
    "UPDATE state SET digest = '0123456789abcdef'",
    "UPDATE state SET applied_index = applied_index - 5",
    "DELETE FROM members",
    "DELETE FROM state",
    "DROP TABLE revisions",
};

/*
 * F2, F4: the state is rebuilt from the log, as long as the log has all
 * entries.
 */
TEST(F2_F4_corrupt_state_is_rebuilt, .runs = ARRAY_LENGTH(state_corruptions))
{
    struct cluster *c = up(3);

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    cluster_stop(c, 1);
    sql(c, 1, "state.db", state_corruptions[_i]);
    cluster_start(c, 1);
    cluster_settle(c);
    ck_assert(cluster_log_has(c, 1, "quarantining"));
    assert_holds(c, N_KEYS);
    cluster_free(c);
}

TEST(F2_bits_flipped_in_state_are_detected)
{
    struct cluster *c = up(3);

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    cluster_stop(c, 1);
    ck_assert_uint_gt(flip(c, 1, "state.db", "value-000150-") +
                          flip(c, 1, "state.db-wal", "value-000150-"),
                      0);
    cluster_start(c, 1);
    cluster_settle(c);
    ck_assert(cluster_log_has(c, 1, "quarantining"));
    assert_holds(c, N_KEYS);
    cluster_free(c);
}

static const struct bit_rot {
    const char *file, *wal, *logged, *repaired;
} bit_rot_cases[] = {
    /*
     * The WAL of state.db then ends before the corruption, and the log has the
     * rest.
     */
    {"state.db", "state.db-wal", "the integrity check of state.db", "pawld"},
    {"raft.db", "raft.db-wal", "checking the Raft log", "; repairing the file"},
};

/*
 * F2: the files of a running member rot, and no request reads the corrupt part.
 * The member detects the corruption by itself and exits, and its next start
 * repairs it.
 */
TEST(F2_scrub_detects_corruption_on_a_running_member,
     .runs = ARRAY_LENGTH(bit_rot_cases))
{
    static const char last[] = "value-000299-";
    const struct bit_rot *r = &bit_rot_cases[_i];
    struct cluster *c = up(3);
    uint64_t end_ms = clock_ms() + WAIT_TIMEOUT_MS;
    size_t i;

    put_keys(c, 0, N_KEYS);
    cluster_settle(c);
    i = (cluster_leader(c) + 1) % 3;
    /*
     * state.db gets the keys a little later, in several transactions. Until the
     * last one, SQLite can write the page again from memory, intact.
     */
    while (!contains(c, i, r->file, last) && !contains(c, i, r->wal, last)) {
        ck_assert_uint_lt(clock_ms(), end_ms);
        short_sleep();
    }
    ck_assert_uint_gt(flip(c, i, r->file, "value-000150-") +
                          flip(c, i, r->wal, "value-000150-"),
                      0);
    ck_assert_int_eq(cluster_wait_exit(c, i), 1);
    ck_assert(cluster_log_has(c, i, r->logged));
    ck_assert(cluster_log_has(c, i, "restart"));
    put_keys(c, N_KEYS, 10); /* the others never stopped */
    cluster_start(c, i);
    cluster_settle(c);
    ck_assert(cluster_log_has(c, i, r->repaired));
    assert_holds(c, N_KEYS + 10);
    cluster_free(c);
}

/*
 * F2: a start does not read long old values. A read (_i 0) or the scrub finds
 * the corruption, and the next start must not miss it again.
 */
TEST(F2_corrupt_old_value_is_repaired_after_it_is_found, .runs = 2)
{
    struct cluster *c = up(1);
    struct client *client = client_new(cluster_address(c, 0));
    char *old = mem_printf("%03000d", 7);
    int64_t revision = 0;
    struct answer a;

    /* The scrub needs seconds for these, so that the read comes first. */
    put_keys(c, 0, _i == 0 ? 2000 : 0);
    for (int i = 0; i < 2; i++) {
        a = client_put(client, "key", i == 0 ? old : "new", 0, nullptr);
        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        revision = a.put->header->revision - 1;
        answer_release(&a);
    }
    client_free(client);
    cluster_stop(c, 0);
    sql(c, 0, "state.db", "UPDATE value_parts SET bytes = x'00' WHERE id = 1");
    cluster_start(c, 0);
    if (_i == 0) {
        cluster_settle(c);
        client = client_new(cluster_address(c, 0));
        a = client_get(client, "key", revision, true);
        ck_assert_int_ne(a.code, GRPC_OK);
        answer_release(&a);
        client_free(client);
    }
    ck_assert_int_eq(cluster_wait_exit(c, 0), 1);
    cluster_start(c, 0);
    cluster_settle(c);
    ck_assert(cluster_log_has(c, 0, "quarantining"));
    client = client_new(cluster_address(c, 0));
    a = client_get(client, "key", revision, false);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_uint_eq(a.range->kvs[0]->value.len, strlen(old));
    answer_release(&a);
    client_free(client);
    free(old);
    cluster_free(c);
}

/* ---- repairs that need a snapshot ---------------------------------------- */

static void stop_and_start_cut(struct cluster *c, size_t i, const char *text,
                               const char *name)
{
    static const char *const flags[] = {"--snapshot-catchup-entries", "20",
                                        nullptr};

    if (text != nullptr) {
        cluster_stop(c, i);
        sql(c, i, name, text);
    }
    cluster_start_with(c, i, flags);
}

static const struct {
    const char *name, *sql;
} cut_corruptions[] = {
    {"raft.db", "DELETE FROM entry"},
    {"raft.db", "DELETE FROM state; DELETE FROM cut"},
    {"raft.db", "DROP TABLE entry"},
    {"state.db", "UPDATE revisions SET value = x'00' WHERE mod_revision = 100"},
    {"state.db", "DELETE FROM state"},
};

/* F2: the others have compacted their logs: the lost entries come in a
 * snapshot. */
TEST(F2_corrupt_entries_that_peers_compacted_come_in_a_snapshot,
     .runs = ARRAY_LENGTH(cut_corruptions))
{
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "30", .election_ms = "250"});

    for (size_t i = 0; i < 3; i++) {
        stop_and_start_cut(c, i, nullptr, nullptr);
    }
    put_keys(c, 0, 1000);
    cluster_settle(c);
    stop_and_start_cut(c, 1, cut_corruptions[_i].sql, cut_corruptions[_i].name);
    put_keys(c, 1000, 10);
    cluster_settle(c);
    assert_holds(c, 1010);
    cluster_kill(c, cluster_leader(c) == 0 ? 0 : 2);
    put_keys(c, 1010, 5);
    cluster_free(c);
}

/*
 * C11: the others soon stop connecting to a removed member, and its member list
 * is part of the lost state. So it must find their addresses in its log.
 */
TEST(C11_removed_member_that_has_lost_its_state_stops)
{
    static const char *const flags[] = {"--snapshot-catchup-entries", "20",
                                        "--log-level", "debug", nullptr};
    struct cluster *c = cluster_up(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "30", .election_ms = "250", .flags = flags});
    uint64_t id = member_id(c, 2);

    /* With a complete log, the member would replay the member list. */
    wait_until(cluster_log_has(c, 2, "compacting the Raft log"),
               put_keys(c, 0, N_KEYS));
    cluster_settle(c);
    cluster_stop(c, 2); /* a graceful stop writes the compaction to raft.db */
    sql(c, 2, "state.db", "DELETE FROM state");
    member_remove(c, 0, id);
    members_wait(c, 1, 2);
    /* After a restart, the others no longer try to inform the member. */
    for (size_t i = 0; i < 2; i++) {
        cluster_stop(c, i);
        cluster_start(c, i);
    }
    cluster_start(c, 2);
    ck_assert_int_eq(cluster_wait_exit(c, 2), REMOVED_STATUS);
    ck_assert(cluster_log_has(c, 2, "state.db is missing or too old"));
    cluster_free(c);
}

/*
 * A majority has lost its state, and no log has the first entries. The rest
 * comes from the member that has its own state, which cannot be elected.
 */
TEST(F3_states_of_a_quorum_are_rebuilt_from_the_last_valid_one)
{
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "30", .election_ms = "250"});

    for (size_t i = 0; i < 3; i++) {
        stop_and_start_cut(c, i, nullptr, nullptr);
    }
    put_keys(c, 0, 1000);
    cluster_settle(c);
    stop_all(c);
    for (size_t i = 0; i < 3; i++) {
        if (i > 0) {
            sql(c, i, "state.db", "DELETE FROM state");
        }
        stop_and_start_cut(c, i, nullptr, nullptr);
    }
    cluster_settle(c);
    ck_assert(cluster_log_has(c, 1, "installed a snapshot"));
    ck_assert(cluster_log_has(c, 2, "installed a snapshot"));
    assert_holds(c, 1000);
    put_keys(c, 1000, 10);
    cluster_settle(c);
    assert_holds(c, 1010);
    cluster_free(c);
}

/* No member can repair another, which the log must report. */
TEST(F3_cluster_without_a_valid_state_asks_for_a_backup)
{
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "30", .election_ms = "250"});
    uint64_t deadline_ms;

    for (size_t i = 0; i < 3; i++) {
        stop_and_start_cut(c, i, nullptr, nullptr);
    }
    put_keys(c, 0, 1000);
    cluster_settle(c);
    stop_all(c);
    for (size_t i = 0; i < 3; i++) {
        sql(c, i, "state.db", "DELETE FROM state");
        stop_and_start_cut(c, i, nullptr, nullptr);
    }
    deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    for (size_t i = 0; i < 3; i++) {
        while (!cluster_log_has(c, i, "pawl-salvage")) {
            ck_assert_uint_lt(clock_ms(), deadline_ms);
            short_sleep();
        }
    }
    cluster_free(c);
}

/*
 * Until the snapshot arrives, the member must reject reads rather than respond
 * like an empty store.
 */
TEST(D12_member_without_a_state_serves_no_reads_until_it_is_rebuilt)
{
    static const char *const slow[] = {"--snapshot-catchup-entries", "20",
                                       "--snapshot-bytes-per-second", "200000",
                                       nullptr};
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "30", .election_ms = "250"});
    uint64_t deadline_ms = clock_ms() + 2 * WAIT_TIMEOUT_MS;
    struct client *client;
    unsigned rejected = 0;
    bool served = false;

    for (size_t i = 0; i < 3; i++) {
        cluster_start_with(c, i, slow);
    }
    put_keys(c, 0, 1000);
    cluster_settle(c);
    cluster_stop(c, 1);
    sql(c, 1, "state.db", "DELETE FROM state");

    cluster_start_with(c, 1, slow);
    client = client_new(cluster_address(c, 1));
    while (!served) {
        struct answer a = client_get(client, "key-000500", 0, true);

        served = a.code == GRPC_OK;
        ck_assert_msg(!served || a.range->n_kvs == 1,
                      "it shows an empty store at revision %lld",
                      served ? (long long)a.range->header->revision : 0);
        rejected += strstr(a.text, "has not caught up") != nullptr;
        answer_release(&a);
        ck_assert_uint_lt(clock_ms(), deadline_ms);
        short_sleep();
    }
    ck_assert_uint_gt(rejected, 0);
    cluster_settle(c);
    assert_holds(c, 1000);
    client_free(client);
    cluster_free(c);
}

/* Give the state another digest, in a way that no check of the file detects. */
static void let_diverge(struct cluster *c, size_t i)
{
    char *path = file_of(c, i, "state.db");

    statefile_edit(path, "UPDATE state SET digest = '0123456789abcdef'");
    free(path);
}

/*
 * F11: a state.db was edited while its member was down. After a thousand
 * entries, or a second with one entry, the member detects it. It stops, reports
 * the reason, and is rebuilt at the next start.
 */
TEST(F11_diverged_member_stops_and_is_repaired)
{
    struct cluster *c = up(3);

    put_keys(c, 0, 50);
    cluster_settle(c);
    cluster_stop(c, 1);
    let_diverge(c, 1);
    cluster_start(c, 1);
    put_keys(c, 50, 1100);
    ck_assert_int_eq(cluster_wait_exit(c, 1), 5);
    ck_assert(cluster_log_has(c, 1, "has diverged from the majority"));
    cluster_start(c, 1);
    cluster_settle(c);
    assert_holds(c, 1150);
    put_keys(c, 1150, 1100);
    cluster_settle(c);
    cluster_stop(c, 1); /* fails unless it still runs */
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
