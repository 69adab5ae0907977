/*
 * test_canceled.c - writes whose client cancels while they are in the log.
 */
#include <stdio.h>
#include <string.h>

#include "server/audit/audit.h"
#include "server/node/node.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define PUT "/etcdserverpb.KV/Put"
#define GRANT "/etcdserverpb.Lease/LeaseGrant"

static struct rpc_stats stats(void)
{
    struct rpc_stats f;

    rpc_server_get_stats(one_node.server, &f);
    return f;
}

/* The next event loop iteration completes the write. */
static void send_and_cancel(const char *method, const char *user,
                            const char *request)
{
    static struct call x;

    one_node.disk_hangs = true;
    users_start(&x, method, user, request);
    one_node_until(raft_uncommitted_bytes(node_raft(one_node.node)) > 0 ||
                   one_node.forwarded != 0);
    rpc_call_cancel(x.call);
    one_node_until(stats().calls_now == 0);
    one_node.disk_hangs = false;
}

TEST(canceled_write_counts_until_it_is_applied)
{
    const struct budget *memory;

    users_setup();
    memory = rpc_server_memory(one_node.server);
    one_node.service->config.bulk_bytes = 1;
    send_and_cancel(PUT, "anna", "{\"key\":<a/1>}");
    one_node.disk_hangs = true;
    rpc_channel_free(one_node.channel);
    one_node.channel = NULL;
    one_node_until(stats().connections_now == 0);
    ck_assert_uint_gt(memory->used, 0);
    ck_assert_uint_gt(node_bulk_bytes(one_node.node), 0);
    one_node.disk_hangs = false;
    one_node_until(memory->used == 0);
    ck_assert_uint_eq(node_bulk_bytes(one_node.node), 0);
}

TEST(canceled_write_ends_with_the_service)
{
    users_setup();
    send_and_cancel(PUT, "anna", "{\"key\":<a/1>}");
    one_node_restart_service();
    ck_assert_uint_eq(node_pending_proposals(one_node.node), 0);
}

TEST(canceled_grant_counts_for_the_share_of_its_user)
{
    struct call x;
    const struct leases *leases;

    users_setup();
    leases = applier_leases(one_node.applier);
    one_node.service->config.leases_max = leases_count(leases) + 5;
    send_and_cancel(GRANT, "anna", "{\"ID\":99,\"TTL\":9999}");
    one_node_until(lease_exists(leases, 99));
    users_call(&x, GRANT, "anna", "{\"TTL\":60}");
    ck_assert_int_eq(x.code, GRPC_RESOURCE_EXHAUSTED);
    users_call(&x, GRANT, "rita", "{\"TTL\":60}");
    ck_assert_int_eq(x.code, GRPC_OK);
}

TEST(audit_log_has_the_outcome_of_a_canceled_write)
{
    char path[300], line[1000];
    struct audit *audit;
    FILE *f;

    users_setup();
    snprintf(path, sizeof(path), "%s/audit", suite_directory());
    one_node.service->config.audit = audit = audit_new(one_node.base, path);
    send_and_cancel(PUT, "anna", "{\"key\":<a/1>}");
    one_node_until(audit_stats(audit).written > 0);
    one_node.service->config.audit = NULL;
    audit_free(audit);
    f = fopen(path, "r");
    ck_assert_ptr_nonnull(f);
    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_ptr_nonnull(strstr(line, "\"anna\",\"client\":\"127.0.0.1:"));
    ck_assert_ptr_nonnull(strstr(line, "\"a/1\"}],\"result\":\"OK\""));
    ck_assert_ptr_null(fgets(line, sizeof(line), f));
    fclose(f);
}

TEST(canceled_write_is_not_forwarded_again)
{
    one_node_start(2);
    one_node_receive((struct raft_message){
        .type = RAFT_APPEND_ENTRIES, .log_index = 1, .log_term = 1});
    one_node_pass_ms(50);
    send_and_cancel(PUT, NULL, "{\"key\":<a/1>}");
    node_on_forward_unsent(one_node.node, one_node.forwarded, 2);
    one_node.forwarded = 0;
    one_node_pass_ms(100);
    ck_assert_uint_eq(one_node.forwarded, 0);
    ck_assert_uint_eq(node_pending_proposals(one_node.node), 0);
}

int main(void)
{
    return suite_run(NULL, one_node_teardown);
}
