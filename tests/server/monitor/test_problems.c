/*
 * test_problems.c - the checks of `pawlctl doctor` that depend on time.
 */
#include <string.h>

#include "server/monitor/problems.h"
#include "server/node/internal.h"
#include "tests/server/fixture/one_node.h"

#define HOUR_MS (3600 * 1000)

static bool warns(const char *check, const char *title)
{
    const Pawl__V1__ClusterStatsResponse *r;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct call c;
    bool is_found = false;

    call_and_wait(&c, "/pawl.v1.Maintenance/ClusterStats", &request.base);
    r = (const Pawl__V1__ClusterStatsResponse *)c.message;
    for (size_t i = 0; i < r->n_problems; i++) {
        is_found |= strcmp(r->problems[i]->check, check) == 0 &&
                    strstr(r->problems[i]->title, title) != nullptr;
    }
    return is_found;
}

TEST(F2_pass_of_more_than_a_day_is_a_problem_until_it_ends)
{
    const struct statedb_scrub_pass saved = {.run_ms = 24 * HOUR_MS - 1000};

    statedb_resume_scrub(one_node.statedb, saved);
    ck_assert(!warns("scrub", "state.db"));
    test_clock_advance(3000);
    ck_assert(warns("scrub", "state.db"));
    ck_assert_int_eq(statedb_scrub(one_node.statedb, 100), STATEDB_OK);
    ck_assert(!warns("scrub", "state.db"));
}

TEST(client_at_its_lease_limit_is_reported_for_a_minute)
{
    struct call c;

    one_node.service->config.leases_max = 4;
    do {
        one_node_pass_ms(1000);
        ck_assert(!warns("limit", ""));
    } while (call_and_wait(&c, "/etcdserverpb.Lease/LeaseGrant",
                           &GRANT_REQUEST(.ttl = 600).base) == GRPC_OK);
    one_node_pass_ms(59000);
    ck_assert(warns("limit", "127.0.0.1"));
    ck_assert(warns("limit", "too many leases"));
    one_node_pass_ms(3000);
    ck_assert(!warns("limit", ""));
}

TEST(write_backlog_is_reported_for_a_minute)
{
    static struct fake_write writes[100];
    const char *value = arena_printf(&one_node.arena, "%*s", 1000000, "");

    one_node.disk_hangs = true;
    for (size_t i = 0; i == 0 || writes[i - 1].done == 0; i++) {
        ck_assert_uint_lt(i, ARRAY_LENGTH(writes));
        one_node_propose(&writes[i],
                         PUT_COMMAND(.key = text_bytes("k"),
                                     .value = text_bytes(value), .lease = 1));
        one_node_iteration();
    }
    one_node.disk_hangs = false;
    one_node_pass_ms(1000);
    ck_assert(warns("limit", "too many were pending"));
    one_node_pass_ms(61000);
    ck_assert(!warns("limit", ""));
}

TEST(retained_history_is_reported_from_half_of_its_limit)
{
    const char *value = arena_printf(&one_node.arena, "%*s", 10000, "");

    one_node.node->config.storage_bytes = 4 * 30000;
    one_node_apply(RETENTION_COMMAND(ADD, .prefix = text_bytes("a/")));
    one_node_put("a/k", value, 0);
    one_node_put("a/k", value, 0);
    ck_assert(!warns("retention", ""));
    one_node_put("a/k", value, 0);
    ck_assert(warns("retention", "has reached half of its limit"));
    one_node_put("a/k", value, 0);
    ck_assert(warns("retention", "has reached its limit"));
}

int main(void)
{
    return suite_run(one_node_setup_with_state, one_node_teardown);
}
