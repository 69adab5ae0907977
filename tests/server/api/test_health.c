/* test_health.c - grpc.health.v1.Health, as load balancers use it. */
#include <string.h>

#include "etcd/health.pb-c.h"
#include "server/node/recovery.h"
#include "tests/server/fixture/one_node.h"
#include "tests/suite.h"

#define STATUS(x) GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__##x

static struct call r;

static void start_check(const char *path, const char *service)
{
    Grpc__Health__V1__HealthCheckRequest rq =
        GRPC__HEALTH__V1__HEALTH_CHECK_REQUEST__INIT;

    rq.service = (char *)service; /* only read */
    call_start(&r, path, &rq.base);
    one_node_until(r.n_messages > 0 || r.closed);
}

TEST(member_with_a_leader_is_serving)
{
    one_node_setup();
    start_check("/grpc.health.v1.Health/Check", "");
    ck_assert_int_eq(r.health->status, STATUS(SERVING));
    one_node_until(r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
}

TEST(member_without_capacity_for_clients_is_serving)
{
    struct budget *all;

    one_node_setup();
    all = rpc_server_memory(one_node.server);
    budget_add(all, all->max);
    start_check("/grpc.health.v1.Health/Check", "");
    budget_subtract(all, all->max);
    ck_assert_int_eq(r.n_messages, 1);
}

TEST(member_without_a_quorum_is_not_serving)
{
    one_node_start(2); /* the other member does not run */
    start_check("/grpc.health.v1.Health/Check", "");
    ck_assert_int_eq(r.health->status, STATUS(NOT_SERVING));
}

TEST(F8_member_with_a_stalled_disk_is_not_serving)
{
    one_node_setup();
    node_check_disk(one_node.node, (struct stall){1000, "state"});
    start_check("/grpc.health.v1.Health/Check", "");
    ck_assert_int_eq(r.health->status, STATUS(NOT_SERVING));
}

TEST(unknown_service_is_not_found)
{
    one_node_setup();
    start_check("/grpc.health.v1.Health/Check", "etcdserverpb.KV");
    ck_assert_int_eq(r.n_messages, 0);
    ck_assert_int_eq(r.code, GRPC_NOT_FOUND);
    ck_assert_str_eq(r.text, "unknown service");
}

TEST(watch_sends_the_status_and_each_change)
{
    one_node_start(2);
    start_check("/grpc.health.v1.Health/Watch", "");
    ck_assert_int_eq(r.health->status, STATUS(NOT_SERVING));
    one_node_confirm_in_sync();
    wait_until(r.n_messages == 2, one_node_pass_ms(50));
    ck_assert_int_eq(r.health->status, STATUS(SERVING));
    ck_assert(!r.closed);
    rpc_call_cancel(r.call);
}

/* The service may be added later. */
TEST(watch_of_an_unknown_service_stays_open)
{
    one_node_setup();
    start_check("/grpc.health.v1.Health/Watch", "x");
    ck_assert_int_eq(r.health->status, STATUS(SERVICE_UNKNOWN));
    ck_assert(!r.closed);
    rpc_call_cancel(r.call);
}

int main(void)
{
    return suite_run(nullptr, one_node_teardown);
}
