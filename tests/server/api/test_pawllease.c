/*
 * test_pawllease.c - pawl.v1.Lease: one call renews many leases.
 */
#include <stdio.h>

#include "server/audit/audit.h"
#include "tests/server/fixture/users.h"

#define RENEW "/pawl.v1.Lease/Renew"

/* Renews the leases 1 to n. */
static void start_renew(struct call *c, size_t n)
{
    int64_t ids[1001];

    for (size_t i = 0; i < n; i++) {
        ids[i] = (int64_t)i + 1;
    }
    call_start(c, RENEW,
               &MESSAGE(Pawl__V1__RenewRequest, pawl__v1__renew_request,
                        .leases = ids, .n_leases = n)
                    .base);
}

static const int64_t *wait_for_ttls(struct call *c, size_t n)
{
    const Pawl__V1__RenewResponse *rs;

    ck_assert_int_eq(call_wait(c), GRPC_OK);
    rs = (const void *)c->message;
    ck_assert_uint_eq(rs->n_ttls, n);
    ck_assert_uint_eq(one_node.api->keep_alives.n_started, 0);
    return rs->ttls;
}

TEST(all_leases_are_renewed_also_when_memory_is_short, .runs = 2)
{
    struct budget *memory;
    const int64_t *ttls;
    struct call c;

    one_node_setup();
    memory = rpc_server_memory(one_node.server);
    one_node_grant(1, 4);
    one_node_grant(1000, 5);
    one_node_pass_ms(3000);
    memory->max = _i == 0 ? memory->max : 200000;
    start_renew(&c, 1000);
    ttls = wait_for_ttls(&c, 1000);
    ck_assert(ttls[0] == 4 && ttls[1] == 0 && ttls[999] == 5);
    ck_assert_uint_lt(memory->peak, memory->max / 2);
    one_node_pass_ms(3000);
    ck_assert_uint_eq(leases_count(applier_leases(one_node.applier)), 2);
}

TEST(call_has_0_to_1000_leases)
{
    struct call c;

    one_node_setup();
    start_renew(&c, 0);
    wait_for_ttls(&c, 0);
    start_renew(&c, 1001);
    ck_assert_int_eq(call_wait(&c), GRPC_INVALID_ARGUMENT);
}

TEST(forbidden_lease_is_audited_and_the_others_are_renewed)
{
    const struct leases *leases;
    const int64_t *ttls;
    char path[300], line[1000];
    struct call c;
    FILE *f;

    users_setup();
    leases = applier_leases(one_node.applier);
    one_node_pass_ms(2000);
    snprintf(path, sizeof(path), "%s/audit", suite_directory());
    one_node.service->config.audit = audit_new(one_node.base, path);
    users_start(&c, RENEW, "anna", "{\"leases\":[12,11,13,14]}");
    ttls = wait_for_ttls(&c, 4);
    ck_assert(ttls[0] == -1 && ttls[1] > 0 && ttls[2] == -1 && ttls[3] == 0);
    ck_assert_int_lt(lease_remaining_s(leases, 12, one_node.now_ms),
                     lease_ttl_s(leases, 12) - 1);
    audit_free(one_node.service->config.audit);
    one_node.service->config.audit = nullptr;
    f = fopen(path, "r");
    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_ptr_nonnull(strstr(line, "\"lease\":\"c\""));
    ck_assert_ptr_null(fgets(line, sizeof(line), f));
    fclose(f);
}

TEST(lease_without_a_result_does_not_hold_back_the_others)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    const int64_t *ttls;
    struct call c;

    one_node_setup_without_leader();
    one_node_confirm_in_sync();
    start_renew(&c, 2);
    one_node_until(one_node.api->keep_alives.n_started == 2);
    result.request = node_newest_lease_query(one_node.node)->request;
    result.ttl = result.granted_ttl = 7;
    node_on_lease_result(one_node.node, &result);
    ttls = wait_for_ttls(&c, 2);
    ck_assert(ttls[0] == -1 && ttls[1] == 7);
}

TEST(call_without_a_leader_fails_or_is_canceled_and_leaves_no_query)
{
    struct call failed, canceled;

    one_node_setup_without_leader();
    one_node_confirm_in_sync();
    start_renew(&failed, 50);
    start_renew(&canceled, 50);
    one_node_until(one_node.api->keep_alives.n_started == 100);
    rpc_call_cancel(canceled.call);
    one_node_until(one_node.api->keep_alives.n_started == 50);
    wait_until(failed.closed, one_node_pass_ms(50));
    ck_assert_int_eq(failed.code, GRPC_UNAVAILABLE);
    ck_assert_ptr_null(node_newest_lease_query(one_node.node));
}

int main(void)
{
    return suite_run(nullptr, one_node_teardown);
}
