/*
 * test_metrics.c - each test causes an event, and checks the values of the
 * metrics that describe it. tests/e2e/monitoring/test_metrics.sh covers those
 * that need real disks or peers.
 */
#include "server/monitor/metrics.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "server/state/level.h"
#include "tests/server/fixture/one_node.h"

#define PUT_LABELS                                                             \
    "grpc_service=\"etcdserverpb.KV\",grpc_method=\"Put\",grpc_type=\"unary\""
#define MIB (1 << 20)

/* scripts/check-monitoring looks for this macro. */
#define check_metric(series, op, value)                                        \
    ck_assert_msg(metric(series) op(double)(value),                            \
                  "%s is %.15g, not %s %.15g", series, metric(series), #op,    \
                  (double)(value))

static double metric(const char *series)
{
    const char *start = arena_printf(&one_node.arena, "\n%s ", series), *line;
    struct buffer out = {};
    double value;

    metrics_print(&out,
                  &(struct metrics_sources){.service = one_node.service,
                                            .waiters = one_node.api->waiters,
                                            .stats = one_node.api->stats});
    buffer_append(&out, "", 1);
    line = strstr((const char *)out.data, start);
    ck_assert_msg(line != nullptr, "there is no series %s", series);
    value = strtod(line + strlen(start), nullptr);
    buffer_release(&out);
    return value;
}

static char *text_of_size(int size)
{
    return arena_printf(&one_node.arena, "%*s", size, "");
}

static void start_put(struct call *c, const char *key, int value_size)
{
    call_start(c, "/etcdserverpb.KV/Put",
               &PUT_REQUEST(.key = text_bytes(key),
                            .value = text_bytes(text_of_size(value_size)))
                    .base);
}

TEST(member_reports_its_versions)
{
    check_metric("etcd_server_version{server_version=\"" ETCD_VERSION "\"}", ==,
                 1);
    check_metric("pawl_server_feature_level", ==, LEVEL_MAX);
    check_metric("pawl_cluster_feature_level", ==, 1);
}

TEST(retained_history_grows_with_overwritten_values)
{
    one_node_apply(RETENTION_COMMAND(ADD, .prefix = text_bytes("a/")));
    one_node_put("a/k", text_of_size(1000), 0);
    check_metric("pawl_retained_history_bytes", ==, 0);
    one_node_put("a/k", "", 0);
    check_metric("pawl_retained_history_bytes", >, 1000);
    check_metric("pawl_retained_history_limit_bytes", ==, 256 * MIB);
}

TEST(keys_and_revisions_follow_writes_and_compactions)
{
    double empty = metric("pawl_data_memory_bytes");

    one_node_put("a", text_of_size(500), 0);
    check_metric("pawl_data_memory_bytes", >, empty + 500);
    check_metric("pawl_data_memory_bytes", <, empty + 1000);
    one_node_put("b", "1", 0);
    one_node_put("b", "2", 0);
    check_metric("etcd_debugging_mvcc_keys_total", ==, 2);
    one_node_delete("a", "");
    check_metric("etcd_debugging_mvcc_keys_total", ==, 1);
    check_metric("etcd_debugging_mvcc_current_revision", ==, 5);
    check_metric("etcd_debugging_mvcc_compact_revision", <=, 0);
    one_node_apply(COMPACT_COMMAND(.revision = 3));
    check_metric("etcd_debugging_mvcc_compact_revision", ==, 3);
}

TEST(revoked_lease_is_no_longer_counted)
{
    one_node_grant(1, 60);
    one_node_grant(2, 60);
    check_metric("pawl_leases", ==, 2);
    one_node_revoke(1);
    check_metric("pawl_leases", ==, 1);
}

TEST(proposal_is_pending_until_it_is_committed_and_applied)
{
    raft_index index;
    struct call put;

    one_node_pass_ms(500); /* the member publishes its URLs */
    index = applier_index(one_node.applier);
    one_node.disk_hangs = true;
    start_put(&put, "k", 1);
    one_node_until(metric("etcd_server_proposals_pending") > 0);
    check_metric("etcd_server_proposals_pending", ==, 1);
    check_metric("etcd_server_proposals_committed_total", ==, index);
    one_node.disk_hangs = false;
    ck_assert_int_eq(call_wait(&put), GRPC_OK);
    check_metric("etcd_server_proposals_pending", ==, 0);
    check_metric("etcd_server_proposals_committed_total", ==, index + 1);
    check_metric("etcd_server_proposals_applied_total", ==, index + 1);
    check_metric("etcd_server_proposals_failed_total", ==, 0);
}

TEST(proposal_that_times_out_has_failed)
{
    struct call put;

    one_node_pass_ms(500); /* the member publishes its URLs */
    one_node.disk_hangs = true;
    start_put(&put, "k", 1);
    wait_until(put.closed, one_node_pass_ms(50));
    check_metric("etcd_server_proposals_failed_total", ==, 1);
}

TEST(requests_are_counted_by_method_type_and_code)
{
    struct call c;

    for (int i = 0; i < 3; i++) {
        start_put(&c, i == 0 ? "" : "k", 1);
        call_wait(&c);
    }
    check_metric("grpc_server_started_total{" PUT_LABELS "}", ==, 3);
    check_metric("grpc_server_handled_total{" PUT_LABELS ",grpc_code=\"OK\"}",
                 ==, 2);
    check_metric("grpc_server_handled_total{" PUT_LABELS
                 ",grpc_code=\"InvalidArgument\"}",
                 ==, 1);
    call_open(&c, "/etcdserverpb.Lease/LeaseKeepAlive", nullptr);
    rpc_call_half_close(c.call);
    call_wait(&c);
    check_metric("etcd_server_client_requests_total{"
                 "client_api_version=\"unknown\",type=\"unary\"}",
                 ==, 3);
    check_metric("etcd_server_client_requests_total{"
                 "client_api_version=\"unknown\",type=\"stream\"}",
                 ==, 1);
}

TEST(slow_request_holds_memory_and_is_timed_in_seconds)
{
    const int value_bytes = MIB / 2;
    struct call put;

    one_node_pass_ms(500); /* the member publishes its URLs */
    one_node.disk_hangs = true;
    start_put(&put, "k", value_bytes);
    one_node_until(metric("etcd_server_proposals_pending") > 0);
    check_metric("pawl_client_memory_bytes", >, value_bytes);
    check_metric("pawl_top_client_memory_bytes{client=\"127.0.0.1\"}", >,
                 value_bytes);
    test_clock_advance(3000);
    one_node.disk_hangs = false;
    ck_assert_int_eq(call_wait(&put), GRPC_OK);
    check_metric("pawl_client_memory_bytes", <, value_bytes);
    check_metric("grpc_server_handling_seconds_bucket{" PUT_LABELS
                 ",le=\"2.5\"}",
                 ==, 0);
    check_metric("grpc_server_handling_seconds_bucket{" PUT_LABELS ",le=\"5\"}",
                 ==, 1);
    check_metric("grpc_server_handling_seconds_sum{" PUT_LABELS "}", >=, 3);
    check_metric("grpc_server_handling_seconds_sum{" PUT_LABELS "}", <, 5);
}

TEST(client_traffic_is_counted_in_each_direction)
{
    struct call c;

    start_put(&c, "k", 10000);
    call_wait(&c);
    for (int i = 0; i < 2; i++) {
        call_and_wait(&c, "/etcdserverpb.KV/Range",
                      &RANGE_REQUEST(.key = text_bytes("k")).base);
    }
    check_metric("pawl_client_connections", ==, 1);
    check_metric("etcd_network_client_grpc_received_bytes_total", >, 10000);
    check_metric("etcd_network_client_grpc_received_bytes_total", <, 11000);
    check_metric("etcd_network_client_grpc_sent_bytes_total", >, 20000);
    check_metric("etcd_network_client_grpc_sent_bytes_total", <, 21000);
}

TEST(lease_above_the_limit_is_a_rejected_request)
{
    struct call c;

    one_node.service->config.leases_max = 4;
    do {
        check_metric("pawl_client_requests_rejected_total", ==, 0);
    } while (call_and_wait(&c, "/etcdserverpb.Lease/LeaseGrant",
                           &GRANT_REQUEST(.ttl = 60).base) == GRPC_OK);
    check_metric("pawl_client_requests_rejected_total", ==, 1);
}

TEST(file_metrics_follow_the_process)
{
    double before = metric("process_open_fds");
    int fd = dup(STDERR_FILENO);
    struct rlimit files;

    check_metric("process_open_fds", ==, before + 1);
    close(fd);
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = 500;
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &files), 0);
    check_metric("process_max_fds", ==, 500);
}

TEST(memory_is_resident_once_it_is_written)
{
    double before = metric("process_resident_memory_bytes");
    void *pages = mmap(nullptr, 64 * MIB, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    check_metric("process_resident_memory_bytes", <, before + 32 * MIB);
    memset(pages, 1, 64 * MIB);
    check_metric("process_resident_memory_bytes", >, before + 32 * MIB);
    munmap(pages, 64 * MIB);
}

TEST(cpu_time_is_in_seconds)
{
    clock_t end = clock() + CLOCKS_PER_SEC / 10;

    while (clock() < end) {
    }
    check_metric("process_cpu_seconds_total", >,
                 (double)end / CLOCKS_PER_SEC - 0.05);
    check_metric("process_cpu_seconds_total", <,
                 (double)clock() / CLOCKS_PER_SEC + 0.05);
}

int main(void)
{
    return suite_run(one_node_setup_with_state, one_node_teardown);
}
