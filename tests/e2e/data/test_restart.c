/*
 * test_restart.c - acknowledged writes survive kill -9 when no other member has
 * them.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>

#include "tests/e2e/clients/writers.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"

#define KILLS 20
#define KILLS_OF_ALL 6
#define KILLS_AT_START 8

static const char heartbeat_ms[] = "30", election_ms[] = "250";

static void verify(struct run *r, struct writers *w)
{
    cluster_settle(r->cluster);
    writers_verify(w);
    run_assert_clean(r);
}

static void kill_all(struct run *r, struct writers *w, uint64_t writes)
{
    writers_start(w);
    run_wait_for_writes(r, writes);
    for (size_t i = 0; i < cluster_size(r->cluster); i++) {
        cluster_kill(r->cluster, i);
    }
    writers_stop(w);
    for (size_t i = 0; i < cluster_size(r->cluster); i++) {
        cluster_start(r->cluster, i);
    }
    verify(r, w);
}

static void test_kills(size_t members, unsigned kills)
{
    struct run r = {};
    struct random random = random_stream(members);
    struct writers *w;

    r.cluster =
        cluster_up(&(struct cluster_config){.n = members,
                                            .heartbeat_ms = heartbeat_ms,
                                            .election_ms = election_ms});
    w = writers_new(&r, 4, 1);
    for (unsigned i = 0; i < kills; i++) {
        kill_all(&r, w, 1 + random_below(&random, 200));
    }
    printf("%zu member(s), %u kills:\n", members, kills);
    writers_report(w);
    writers_free(w);
    cluster_free(r.cluster);
}

TEST(single_node_keeps_acknowledged_writes)
{
    test_kills(1, KILLS);
}

TEST(three_nodes_killed_at_once_keep_acknowledged_writes)
{
    test_kills(3, KILLS_OF_ALL);
}

/* Recovery itself is interrupted, repeatedly. */
TEST(node_killed_during_a_start_starts_again)
{
    struct run r = {};
    struct random random = random_stream(7);
    struct writers *w;

    r.cluster = cluster_up(&(struct cluster_config){
        .n = 1, .heartbeat_ms = heartbeat_ms, .election_ms = election_ms});
    w = writers_new(&r, 4, 0);
    writers_start(w);
    run_wait_for_writes(&r, 500);
    cluster_kill(r.cluster, 0);
    writers_stop(w);
    for (unsigned i = 0; i < KILLS_AT_START; i++) {
        struct timespec moment = {.tv_nsec = (long)random_below(&random, 40) *
                                             1000000};

        cluster_start(r.cluster, 0);
        nanosleep(&moment,
                  nullptr); /* the time of the kill is the test's input */
        cluster_kill(r.cluster, 0);
    }
    cluster_start(r.cluster, 0);
    verify(&r, w);
    writers_free(w);
    cluster_free(r.cluster);
}

/* An orderly end writes all that is applied; the next start has no replay. */
TEST(stopped_node_exits_with_0_and_keeps_its_data)
{
    struct run r = {};
    struct writers *w;

    r.cluster = cluster_up(&(struct cluster_config){
        .n = 1, .heartbeat_ms = heartbeat_ms, .election_ms = election_ms});
    w = writers_new(&r, 4, 1);
    writers_start(w);
    run_wait_for_writes(&r, 200);
    cluster_stop(r.cluster, 0);
    writers_stop(w);
    cluster_start(r.cluster, 0);
    verify(&r, w);
    writers_free(w);
    cluster_free(r.cluster);
}

/* Each sync takes a while, so the write is under way when the signal comes. */
TEST(pending_write_gets_a_response_before_the_server_stops)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct cluster *c =
        cluster_up(&(struct cluster_config){.n = 1,
                                            .heartbeat_ms = "100",
                                            .election_ms = "5000",
                                            .slow_disks = true});
    struct slowdisk *disk = cluster_disk(c, 0);
    struct client *client = client_new(cluster_address(c, 0));
    struct call call;

    put.key = (ProtobufCBinaryData){1, (uint8_t *)"k"};
    atomic_store(&disk->stalled, 1);
    call_start(&call, client, "/etcdserverpb.KV/Put", &put.base,
               &etcdserverpb__put_response__descriptor, nullptr, 0);
    while (atomic_load(&disk->waiting) == 0) {
        ck_assert(!call_wait(&call, 1));
    }
    kill(cluster_pid(c, 0), SIGTERM);
    while (!cluster_log_has(c, 0, "shutting down")) {
        short_sleep();
    }
    atomic_store(&disk->stalled, 0);
    ck_assert(call_wait(&call, WAIT_TIMEOUT_MS));
    ck_assert_msg(call.answer.code == GRPC_OK, "%s", call.answer.text);
    answer_release(&call.answer);
    ck_assert_int_eq(cluster_wait_exit(c, 0), 0);
    client_free(client);
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
