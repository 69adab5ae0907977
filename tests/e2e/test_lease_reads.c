/*
 * test_lease_reads.c - with --lease-reads: a paused leader serves no stale
 * reads when it resumes, and the flag can be changed member by member.
 */
#include <stdio.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

/* With these timeouts, the leader's lease lasts 200 ms. */
static const char heartbeat_ms[] = "40", election_ms[] = "400";
static const char *const with[] = {"--lease-reads=true", NULL};
static const char *const without[] = {"--lease-reads=false", NULL};

static struct cluster *up(const char *const *first, const char *const *others,
                          struct network *net)
{
    struct cluster *c =
        cluster_new(&(struct cluster_config){.n = 3,
                                             .heartbeat_ms = heartbeat_ms,
                                             .election_ms = election_ms,
                                             .network = net});

    for (size_t i = 0; i < 3; i++) {
        cluster_start_with(c, i, i == 0 ? first : others);
    }
    (void)cluster_leader(c);
    return c;
}

/* Wait until the leader has a lease. */
static void wait_for_lease(struct cluster *c, size_t leader)
{
    uint64_t deadline_ms = clock_ms() + PATIENCE_MS;

    while (!cluster_log_has(c, leader, "read lease: 200 ms") &&
           !cluster_log_has(c, (leader + 1) % 3, "read lease: 200 ms") &&
           !cluster_log_has(c, (leader + 2) % 3, "read lease: 200 ms")) {
        ck_assert_uint_lt(clock_ms(), deadline_ms);
        short_pause();
    }
}

static void start_get(struct call *call, struct client *client)
{
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;

    get.key = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t) "k"};
    call_start(call, client, "/etcdserverpb.KV/Range", &get.base,
               &etcdserverpb__range_response__descriptor, NULL, 0);
}

static void assert_answer(struct call *call, const char *value)
{
    ck_assert(call_wait(call, PATIENCE_MS));
    ck_assert_msg(call->answer.code == GRPC_OK, "%s", call->answer.text);
    ck_assert_uint_eq(call->answer.range->n_kvs, 1);
    ck_assert_uint_eq(call->answer.range->kvs[0]->value.len, strlen(value));
    ck_assert_mem_eq(call->answer.range->kvs[0]->value.data, value,
                     strlen(value));
    answer_release(&call->answer);
}

/*
 * When the old leader resumes, it finds the read, but no message about the new
 * leader. Only its clock shows that its lease has ended.
 */
TEST(E4_paused_leader_serves_no_stale_reads)
{
    struct network *net = network_new(3);
    struct cluster *c = up(with, with, net);
    struct client *clients[3];
    char value[16];

    for (size_t i = 0; i < 3; i++) {
        clients[i] = client_new(cluster_address(c, i));
        client_set_timeout(clients[i], PATIENCE_MS);
    }
    wait_for_lease(c, cluster_leader(c));
    for (unsigned round = 0; round < 3; round++) {
        size_t leader = cluster_leader(c), next;
        struct call get;

        snprintf(value, sizeof(value), "old %u", round);
        step_succeeds(client_put(clients[leader], "k", value, 0, NULL));
        start_get(&get, clients[leader]); /* and the connection is there */
        assert_answer(&get, value);
        cluster_pause(c, leader);
        network_cut_from_all(net, leader, true);
        next = cluster_leader(c); /* so 400 ms at least */
        ck_assert_uint_ne(next, leader);
        snprintf(value, sizeof(value), "new %u", round);
        step_succeeds(client_put(clients[next], "k", value, 0, NULL));
        start_get(&get, clients[leader]);
        cluster_resume(c, leader);
        ck_assert_msg(!call_wait(&get, 200), "answered by the clock alone");
        network_heal(net);
        assert_answer(&get, value);
        cluster_settle(c);
    }
    for (size_t i = 0; i < 3; i++) {
        client_free(clients[i]);
    }
    cluster_free(c);
    network_free(net);
}

/*
 * The leader's flag decides how it serves reads, and the log decides how long
 * it waits.
 */
TEST(E4_lease_reads_can_be_enabled_member_by_member)
{
    struct cluster *c = up(with, without, NULL);
    char value[16];

    for (unsigned round = 0; round < 6; round++) {
        struct client *client;
        struct call get;

        if (round > 0) { /* the leader restarts with the other flag */
            size_t leader = cluster_leader(c);

            cluster_stop(c, leader);
            cluster_start_with(c, leader, round % 2 != 0 ? with : without);
            cluster_settle(c);
        }
        client = step_connect(c, cluster_leader(c));
        snprintf(value, sizeof(value), "%u", round);
        step_succeeds(client_put(client, "k", value, 0, NULL));
        client_free(client);
        for (size_t i = 0; i < 3; i++) {
            client = step_connect(c, i);
            start_get(&get, client);
            assert_answer(&get, value);
            client_free(client);
        }
    }
    cluster_settle(c);
    cluster_free(c);
}

int main(void)
{
    return program_run(NULL, NULL);
}
