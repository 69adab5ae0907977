/*
 * test_canceled.c - calls whose client cancels while they wait, for example in
 * the log.
 */
#include <crypt.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>

#include "server/audit/audit.h"
#include "server/node/node.h"
#include "tests/server/fixture/users.h"
#include "tests/suite.h"

#define PUT "/etcdserverpb.KV/Put"
#define GRANT "/etcdserverpb.Lease/LeaseGrant"
#define TIME_TO_LIVE "/etcdserverpb.Lease/LeaseTimeToLive"
#define MOVE_LEADER "/etcdserverpb.Maintenance/MoveLeader"
#define AUTHENTICATE "/etcdserverpb.Auth/Authenticate"

static struct rpc_stats stats(void)
{
    struct rpc_stats rpc_stats;

    rpc_server_get_stats(one_node.server, &rpc_stats);
    return rpc_stats;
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
    one_node.channel = nullptr;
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
    one_node.service->config.audit = nullptr;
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
    send_and_cancel(PUT, nullptr, "{\"key\":<a/1>}");
    node_on_forward_unsent(one_node.node, one_node.forwarded, 2);
    one_node.forwarded = 0;
    one_node_pass_ms(100);
    ck_assert_uint_eq(one_node.forwarded, 0);
    ck_assert_uint_eq(node_pending_proposals(one_node.node), 0);
}

static void cancel_while_it_waits(const char *method, const char *user,
                                  const char *request)
{
    static struct call x;

    users_start(&x, method, user, request);
    one_node_until(stats().calls_now == 1);
    one_node_iteration();
    ck_assert(!x.closed);
    rpc_call_cancel(x.call);
    one_node_until(stats().calls_now == 0);
}

TEST(canceled_leader_transfer_does_not_affect_the_next_one)
{
    struct call x;

    users_setup();
    cancel_while_it_waits(MOVE_LEADER, "root", "{\"targetID\":9}");
    users_call(&x, MOVE_LEADER, "root", "{\"targetID\":9}");
    ck_assert_str_eq(x.text, "etcdserver: bad leader transferee");
}

TEST(canceled_ttl_query_does_not_affect_the_next_one)
{
    struct call x;

    one_node_setup_without_leader();
    cancel_while_it_waits(TIME_TO_LIVE, nullptr, "{\"ID\":1}");
    users_call(&x, TIME_TO_LIVE, nullptr, "{\"ID\":1}");
    ck_assert_int_eq(x.code, GRPC_UNAVAILABLE);
}

/* The client sets a hash with a high cost, so the login takes a while. */
TEST(canceled_login_does_not_affect_the_next_one)
{
    const char *login = "{\"name\":\"anna\",\"password\":\"new\"}";
    const char *hash = crypt("new", "$2b$11$......................");
    char encoded[100], request[200];
    struct call x;

    users_setup();
    EVP_EncodeBlock((uint8_t *)encoded, (const uint8_t *)hash,
                    (int)strlen(hash));
    snprintf(request, sizeof(request),
             "{\"name\":\"anna\",\"hashedPassword\":\"%s\"}", encoded);
    users_call(&x, "/etcdserverpb.Auth/UserChangePassword", "root", request);
    cancel_while_it_waits(AUTHENTICATE, nullptr, login);
    users_start(&x, AUTHENTICATE, nullptr, login);
    ck_assert_int_eq(call_wait(&x), GRPC_OK);
}

TEST(reads_that_wait_for_the_work_budget_are_served_unless_canceled)
{
    static char value[20000];
    struct tasks *tasks;
    struct call x[50];

    users_setup_without_auth();
    memset(value, 'v', sizeof(value) - 1);
    one_node_put("e/b", value, 11);
    tasks = node_tasks(one_node.node);
    tasks->work_budget = 1;
    one_node.in_steps = true;
    for (size_t i = 0; i < ARRAY_LENGTH(x); i++) {
        users_start(&x[i], "/v3electionpb.Election/Leader", nullptr,
                    "{\"name\":<e>}");
    }
    one_node_until(tasks_are_ready(tasks));
    for (size_t i = 1; i < ARRAY_LENGTH(x); i++) {
        if (!x[i].closed) {
            rpc_call_cancel(x[i].call);
        }
    }
    ck_assert_int_eq(call_wait(&x[0]), GRPC_OK);
    ck_assert_uint_gt(x[0].response_size, sizeof(value));
    one_node_until(stats().calls_now == 0);
    ck_assert(!tasks_are_ready(tasks));
}

int main(void)
{
    return suite_run(nullptr, one_node_teardown);
}
