/*
 * test_quorum_loss.c - one of three members rejects writes and linearizable
 * reads, reports the reason, and serves again once the others are back.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

struct minority {
    struct cluster *cluster;
    size_t left;
    bool killed;           /* the others were killed, not paused */
    struct client *client; /* of the remaining member */
    struct call calls[3];
};

static const char *const asked[] = {"a write", "a linearizable read",
                                    "a check of a lock"};

static const char no_quorum[] = "no quorum: 1 of 3 voting members reachable; ";

static struct answer ok(struct answer a)
{
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    return a;
}

/* Leave one member running: the leader, or a follower. */
static void leave_one(struct minority *m, bool leader, bool kill)
{
    size_t i;

    m->cluster = cluster_up(&(struct cluster_config){
        .n = 3, .heartbeat_ms = "40", .election_ms = "400"});
    i = cluster_leader(m->cluster);
    m->left = leader ? i : (i + 1) % 3;
    m->killed = kill;
    m->client = client_new(cluster_address(m->cluster, m->left));
    client_set_timeout(m->client, 2 * WAIT_TIMEOUT_MS);
    step_succeeds(client_put(m->client, "k", "old", 0, nullptr));
    cluster_settle(m->cluster);
    for (i = 1; i < 3; i++) {
        if (kill) {
            cluster_kill(m->cluster, (m->left + i) % 3);
        } else {
            cluster_pause(m->cluster, (m->left + i) % 3);
        }
    }
}

static void bring_back(struct minority *m)
{
    for (size_t i = 1; i < 3; i++) {
        if (m->killed) {
            cluster_start(m->cluster, (m->left + i) % 3);
        } else {
            cluster_resume(m->cluster, (m->left + i) % 3);
        }
    }
    cluster_settle(m->cluster);
}

static void end(struct minority *m)
{
    client_free(m->client);
    cluster_free(m->cluster);
}

static void assert_unavailable(struct call *call, const char *what)
{
    struct answer *a = &call->answer;

    ck_assert(call_wait(call, WAIT_TIMEOUT_MS));
    printf("%s of a minority: %s \"%s\"\n", what, grpc_code_name((int)a->code),
           a->text);
    ck_assert_int_eq(a->code, GRPC_UNAVAILABLE);
    ck_assert(strncmp(a->text, "etcdserver: ", 12) == 0);
    ck_assert_ptr_nonnull(strstr(a->text, no_quorum));
}

static void ask(struct minority *m)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Pawl__V1__CheckRequest check = PAWL__V1__CHECK_REQUEST__INIT;

    put.key = get.key = check.name =
        (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)"k"};
    call_start(&m->calls[0], m->client, "/etcdserverpb.KV/Put", &put.base,
               &etcdserverpb__put_response__descriptor, nullptr, 0);
    call_start(&m->calls[1], m->client, "/etcdserverpb.KV/Range", &get.base,
               &etcdserverpb__range_response__descriptor, nullptr, 0);
    call_start(&m->calls[2], m->client, "/pawl.v1.Lock/Check", &check.base,
               &pawl__v1__check_response__descriptor, nullptr, 0);
}

static void assert_rejects(struct minority *m)
{
    struct answer a;

    for (size_t i = 0; i < ARRAY_LENGTH(m->calls); i++) {
        assert_unavailable(&m->calls[i], asked[i]);
    }
    step_assert_answer(client_get(m->client, "k", 0, true),
                       "old"); /* may be stale */
    a = ok(client_status(m->client));
    ck_assert_uint_eq(a.status->leader, 0);
    ck_assert_uint_eq(a.status->n_errors, 2);
    ck_assert_str_eq(a.status->errors[0], "etcdserver: no leader");
    ck_assert_ptr_nonnull(strstr(a.status->errors[1], no_quorum));
    ck_assert(cluster_log_has(m->cluster, m->left, no_quorum));
    answer_release(&a);
}

/*
 * The test uses four clusters at once, because each call fails only at the
 * server's timeout. The remaining member is the leader or a follower, and the
 * others are killed or paused.
 */
TEST(one_of_three_members_rejects_writes_and_linearizable_reads)
{
    struct minority m[4];

    for (size_t i = 0; i < ARRAY_LENGTH(m); i++) {
        leave_one(&m[i], (i & 1) != 0, (i & 2) != 0);
        ask(&m[i]);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(m); i++) {
        assert_rejects(&m[i]);
        bring_back(&m[i]);
        step_succeeds(client_put(m[i].client, "k", "new", 0, nullptr));
        step_assert_answer(client_get(m[i].client, "k", 0, false), "new");
        end(&m[i]);
    }
}

/* Most clients have a shorter timeout than the server. */
TEST(read_without_a_quorum_fails_before_the_client_times_out)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct minority m;
    bool rejected = false;

    leave_one(&m, false, true);
    client_set_timeout(m.client, 2000);
    while (!rejected) {
        struct answer a = client_get(m.client, "k", 0, false);

        ck_assert_int_ne(a.code, GRPC_OK);
        rejected =
            a.code == GRPC_UNAVAILABLE && strstr(a.text, no_quorum) != nullptr;
        ck_assert_msg(rejected || clock_ms() < deadline_ms, "%s", a.text);
        answer_release(&a);
    }
    end(&m);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
