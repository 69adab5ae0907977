/*
 * test_connections.c - what the log reports about clients that hold all
 * connections.
 */
#include "server/base/logger.h"
#include "server/daemon/connections.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/rpc/internal.h"
#include "tests/suite.h"

/* A connection with a complete handshake; returns the client's end. */
static int come(struct event_base *base, struct rpc_server *s)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    const struct sockaddr_in from = {.sin_family = AF_INET,
                                     .sin_addr.s_addr = htonl(0x0a000007)};
    int fds[2];

    ck_assert_int_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds),
                     0);
    ck_assert_int_eq(write(fds[1], preface, sizeof(preface) - 1),
                     sizeof(preface) - 1);
    server_accept(s, fds[0], (const struct sockaddr *)&from, nullptr);
    event_base_loop(base, EVLOOP_NONBLOCK);
    return fds[1];
}

TEST(address_with_most_connections_is_reported_once_a_minute)
{
    struct event_base *base = event_base_new();
    struct rpc_loop *loop = rpc_loop_new(base);
    struct connections_report r = {};
    struct rpc_limits limits;
    struct rpc_server *s;
    char text[256];
    int ends[4];

    rpc_limits_defaults(&limits);
    limits.connections_max = 1; /* and an unauthenticated one */
    s = rpc_server_new(loop, &limits);
    ends[0] = come(base, s);
    ends[1] = come(base, s);
    ck_assert(!connections_report(&r, s, 1000, text, sizeof(text)));
    ends[2] = come(base, s);
    ck_assert(connections_report(&r, s, 1000, text, sizeof(text)));
    ck_assert_ptr_nonnull(strstr(text, ": 0 rejected, 1 evicted"));
    ck_assert_ptr_nonnull(
        strstr(text, "of the 2 open connections, 10.0.0.7 has 2;"));
    ends[3] = come(base, s);
    ck_assert(!connections_report(&r, s, 60999, text, sizeof(text)));
    ck_assert(connections_report(&r, s, 61000, text, sizeof(text)));
    ck_assert(!connections_report(&r, s, 200000, text, sizeof(text)));
    r = (struct connections_report){};
    ck_assert(connections_report_members(&r, s, 1000, text, sizeof(text)));
    ck_assert_ptr_nonnull(
        strstr(text, "peer port: 0 rejected, 2 unauthenticated"));
    for (int i = 0; i < 4; i++) {
        close(ends[i]);
    }
    rpc_server_free(s);
    rpc_loop_free(loop);
    event_base_free(base);
    libevent_global_shutdown();
}

TEST(lack_of_memory_is_reported_with_the_memory_limit_flag)
{
    struct event_base *base = event_base_new();
    struct rpc_loop *loop = rpc_loop_new(base);
    struct connections_report r = {};
    struct budget memory = {.max = BUDGET_OWN_BYTES};
    struct rpc_limits limits;
    struct rpc_server *s;
    char text[256];
    int ends[2];

    rpc_limits_defaults(&limits);
    limits.memory = &memory;
    s = rpc_server_new(loop, &limits);
    ends[0] = come(base, s);
    rpc_server_get_stats(s, &r.stats);
    memory.max = r.stats.memory_bytes * 3 / 2;
    ends[1] = come(base, s);
    ck_assert(connections_report(&r, s, 1000, text, sizeof(text)));
    ck_assert_ptr_nonnull(strstr(text, "--client-memory-bytes"));
    ck_assert_ptr_nonnull(strstr(text, "consumer is 10.0.0.7"));
    close(ends[0]);
    close(ends[1]);
    rpc_server_free(s);
    rpc_loop_free(loop);
    event_base_free(base);
    libevent_global_shutdown();
}

TEST(limit_of_streams_is_reported_once_a_minute)
{
    struct connections_report r = {};
    struct rpc_stats stats = {.last_at_streams_max = "10.0.0.7:1"};
    char text[256];

#define REPORT(ms)                                                             \
    connections_report_streams(&r, &stats, 8, ms, text, sizeof(text))
    ck_assert(!REPORT(1000));
    stats.at_streams_max++;
    ck_assert(REPORT(1000));
    ck_assert_ptr_nonnull(strstr(text, "10.0.0.7:1 reached the limit of 8 "));
    stats.at_streams_max++;
    ck_assert(!REPORT(60999));
    ck_assert(REPORT(61000));
    ck_assert(!REPORT(200000));
#undef REPORT
}

static char logged[512];

static void keep_line(enum log_level level, const char *text)
{
    (void)level;
    snprintf(logged, sizeof(logged), "%s", text);
}

/* Returns true if the warning itself is logged. */
static bool warns(struct rejections *r, const char *subject, uint64_t now_ms)
{
    logger_set_sink(&(struct log_sink){.write = keep_line});
    logged[0] = '\0';
    connections_warn(r, subject, now_ms, subject);
    return strcmp(logged, subject) == 0;
}

TEST(each_of_a_limited_number_of_subjects_is_logged_once_a_minute)
{
    struct rejections r = {};
    char subject[20];

    ck_assert(warns(&r, "a", 1000));
    ck_assert(warns(&r, "b", 60999));
    ck_assert(warns(&r, "a", 61000));
    for (int i = 2; i < REJECTIONS_MAX; i++) {
        snprintf(subject, sizeof(subject), "subject %d", i);
        ck_assert(warns(&r, subject, 61000));
    }
    ck_assert(!warns(&r, "one more", 61000));
    ck_assert(!warns(&r, "a", 120999));
    ck_assert(warns(&r, "one more", 121000));
}

TEST(suppressed_warnings_are_counted_after_a_minute_without_another_one)
{
    struct rejections r = {};

    ck_assert(warns(&r, "a", 1000));
    connections_warn(&r, "a", 2000, "from another address");
    connections_flush(&r, 60999);
    ck_assert_str_eq(logged, "a");
    ck_assert(warns(&r, "b", 61000)); /* it does not replace the count */
    connections_flush(&r, 61000);
    ck_assert_str_eq(
        logged,
        "suppressed 1 similar warning(s), such as: from another address");
}

TEST(rejected_client_is_logged_with_its_address_and_the_reason)
{
    struct rejections r = {};

    logger_set_sink(&(struct log_sink){.write = keep_line});
    connections_log_rejected(&r, "10.0.0.7:1", "a");
    ck_assert_str_eq(logged, "client 10.0.0.7:1 was rejected: a");
}

TEST(caller_on_the_peer_port_is_not_called_a_client)
{
    struct rejections r = {};

    logger_set_sink(&(struct log_sink){.write = keep_line});
    connections_log_rejected_peer(&r, "10.0.0.7:1", "a");
    ck_assert_str_eq(
        logged,
        "a connection from 10.0.0.7:1 to the peer port was rejected: a");
    connections_log_peer_over_share(&r, "10.0.0.7", "b");
    ck_assert_str_eq(logged,
                     "rejecting requests from 10.0.0.7 on the peer port: b");
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
