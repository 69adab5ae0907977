/*
 * test_compaction.c - compaction with real servers. All members compact alike,
 * a member that is killed during a compaction resumes it, and a member that
 * gets a snapshot has the same hash (CMP5, CMP7, MNT5).
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define KEYS 50
#define ROUNDS 200

static struct cluster *cluster;

static void setup(void)
{
    cluster = cluster_up(&(struct cluster_config){.n = 3});
}

static void teardown(void)
{
    cluster_free(cluster);
}

/* Returns the last revision. */
static int64_t write_rounds(struct client *c, int rounds)
{
    int64_t revision = 0;

    for (int i = 0; i < rounds * KEYS; i++) {
        char key[16];
        struct answer a;

        snprintf(key, sizeof(key), "k/%02d", i % KEYS);
        a = client_put(c, key, "value", 0, nullptr);
        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        revision = a.put->header->revision;
        answer_release(&a);
    }
    return revision;
}

static enum grpc_code compact(struct client *c, int64_t revision, bool physical)
{
    Etcdserverpb__CompactionRequest rq = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    struct answer a;
    enum grpc_code code;

    rq.revision = revision;
    rq.physical = physical;
    a = client_call(c, "/etcdserverpb.KV/Compact", &rq.base,
                    &etcdserverpb__compaction_response__descriptor);
    code = a.code;
    answer_release(&a);
    return code;
}

static enum grpc_code get_at(struct client *c, int64_t revision)
{
    struct answer a = client_get(c, "k/00", revision, false);
    enum grpc_code code = a.code;

    answer_release(&a);
    return code;
}

static uint32_t whole_hash(size_t member)
{
    Etcdserverpb__HashRequest rq = ETCDSERVERPB__HASH_REQUEST__INIT;
    struct client *c = step_connect(cluster, member);
    struct answer a;
    uint32_t hash;

    a = client_call(c, "/etcdserverpb.Maintenance/Hash", &rq.base,
                    &etcdserverpb__hash_response__descriptor);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    hash = ((const Etcdserverpb__HashResponse *)a.any)->hash;
    answer_release(&a);
    client_free(c);
    return hash;
}

/* Every member has this revision compacted, and the same hash there. */
static void assert_same_hash(int64_t compacted, int64_t revision)
{
    Etcdserverpb__HashKVRequest rq = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    uint32_t first = 0;

    rq.revision = revision;
    for (size_t i = 0; i < cluster_size(cluster); i++) {
        struct client *c = client_new(cluster_address(cluster, i));
        const Etcdserverpb__HashKVResponse *rs;
        struct answer a;

        client_set_timeout(c, WAIT_TIMEOUT_MS);
        a = client_call(c, "/etcdserverpb.Maintenance/HashKV", &rq.base,
                        &etcdserverpb__hash_kvresponse__descriptor);
        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        rs = (const Etcdserverpb__HashKVResponse *)a.any;
        first = i == 0 ? rs->hash : first;
        ck_assert_uint_eq(rs->hash, first);
        ck_assert_uint_eq(whole_hash(i), whole_hash(0));
        ck_assert_int_eq(rs->compact_revision, compacted);
        ck_assert_int_eq(rs->hash_revision, revision);
        answer_release(&a);
        client_free(c);
    }
}

TEST(CMP7_member_killed_in_a_compaction_finishes_it)
{
    struct client *c = client_new(cluster_address(cluster, 0));
    int64_t revision = write_rounds(c, ROUNDS);

    ck_assert_int_eq(compact(c, revision - KEYS, false), GRPC_OK);
    cluster_kill(cluster, 1); /* its compaction has begun, or is about to */
    ck_assert_int_eq(compact(c, revision - KEYS, true), GRPC_OUT_OF_RANGE);
    cluster_start(cluster, 1);
    cluster_settle(cluster);
    assert_same_hash(revision - KEYS, revision);
    for (size_t i = 0; i < cluster_size(cluster); i++) {
        struct client *at = client_new(cluster_address(cluster, i));

        ck_assert_int_eq(get_at(at, revision - KEYS - 1), GRPC_OUT_OF_RANGE);
        ck_assert_int_eq(get_at(at, revision - KEYS), GRPC_OK);
        client_free(at);
    }
    client_free(c);
}

TEST(CMP5_member_that_gets_a_snapshot_has_the_same_history)
{
    static const char *const flags[] = {"--snapshot-catchup-entries", "10",
                                        nullptr};
    struct client *c;
    int64_t revision;

    for (size_t i = 0; i < 2; i++) {
        cluster_stop(cluster, i);
        cluster_start_with(cluster, i, flags);
    }
    cluster_settle(cluster);
    cluster_kill(cluster, 2);
    (void)cluster_leader(cluster);
    c = client_new(cluster_address(cluster, 0));
    revision = write_rounds(c, ROUNDS / 4);
    ck_assert_int_eq(compact(c, revision - KEYS, true), GRPC_OK);
    revision = write_rounds(c, 1);
    cluster_start(cluster, 2);
    cluster_settle(cluster);
    ck_assert(cluster_log_has(cluster, 2, "snapshot"));
    assert_same_hash(revision - 2 * KEYS, revision);
    client_free(c);
}

static off_t state_bytes(size_t member)
{
    char path[512];
    struct stat st;

    snprintf(path, sizeof(path), "%s/state.db",
             cluster_member_dir(cluster, member));
    ck_assert_int_eq(stat(path, &st), 0);
    return st.st_size;
}

/* A member keeps 4 MB of free pages. Requests may fail in an election. */
TEST(state_file_shrinks_after_a_compaction_without_defragment)
{
    static char value[500001];
    struct client *c = client_new(cluster_address(cluster, 0));
    uint32_t hash_before = whole_hash(0);
    int64_t revision = 0;

    memset(value, 'v', sizeof(value) - 1);
    for (size_t i = 0; i < 3; i++) {
        while (state_bytes(i) < 12000000) {
            struct answer a = client_put(c, "large", value, 0, nullptr);

            revision = a.code == GRPC_OK ? a.put->header->revision : revision;
            answer_release(&a);
        }
    }
    ck_assert_uint_ne(whole_hash(0), hash_before);
    wait_until(compact(c, revision, false) == GRPC_OUT_OF_RANGE, short_sleep());
    for (size_t i = 0; i < 3; i++) {
        wait_until(state_bytes(i) < 8000000, short_sleep());
    }
    client_free(c);
}

int main(void)
{
    return program_run(setup, teardown);
}
