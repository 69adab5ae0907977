/*
 * connections.c - computes the connection limits, and reports when they are
 * reached.
 */
#include "server/daemon/connections.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/base/logger.h"
#include "server/statedb/statedb.h"

/* This is ample, because a member opens only a few connections. */
#define MEMBER_CONNECTIONS_MAX 1000
#define METRICS_CONNECTIONS_MAX 200
/* Each history thread has state.db, its WAL and an eventfd open. */
#define HISTORY_FILES (3L * STATEDB_READERS)
/*
 * These percentages divide the remaining file descriptors among the ports. What
 * is left is for data files and for outgoing connections to other members.
 */
#define CLIENTS_PERCENT 70
#define MEMBERS_PERCENT 12
#define METRICS_PERCENT 2
/*
 * With fewer file descriptors than this, a port would get no connection at all.
 */
#define DIVIDED_FILES_MIN 50
#define REPORT_MS 60000

/*
 * Lower connections_max to this percentage of the open file limit. Returns
 * false if it is low enough already.
 */
static bool bound(struct rpc_limits *limits, size_t percent)
{
    long files = sysconf(_SC_OPEN_MAX);
    size_t share =
        (size_t)MAX(files - HISTORY_FILES, DIVIDED_FILES_MIN) * percent / 100;

    if (files <= 0 || share >= limits->connections_max) {
        return false;
    }
    limits->connections_max = share;
    return true;
}

void connections_limit_clients(struct rpc_limits *limits, size_t memory_bytes)
{
    size_t wanted = limits->connections_max;

    limits->connections_max = MIN(wanted, rpc_connections_max(memory_bytes));
    if (bound(limits, CLIENTS_PERCENT)) {
        log_line(LOG_INFO,
                 "client connections are limited to %zu, because the open file "
                 "limit is %ld; to allow more, raise 'ulimit -Hn'",
                 limits->connections_max, sysconf(_SC_OPEN_MAX));
    } else if (limits->connections_max < wanted) {
        log_line(LOG_INFO,
                 "client connections are limited to %zu; to allow more, raise "
                 "--client-memory-bytes",
                 limits->connections_max);
    }
}

void connections_limit_members(struct rpc_limits *limits)
{
    limits->connections_max = MEMBER_CONNECTIONS_MAX;
    (void)bound(limits, MEMBERS_PERCENT);
}

struct rpc_server *
connections_new_metrics_server(struct rpc_loop *loop,
                               struct rpc_server *clients,
                               const struct rpc_limits *limits)
{
    struct rpc_limits own = *limits;
    struct rpc_server *s;

    own.connections_max = METRICS_CONNECTIONS_MAX;
    (void)bound(&own, METRICS_PERCENT);
    own.charges_sockets = false; /* the client port's server counts them */
    own.is_http1_only = true;
    s = rpc_server_new(loop, &own);
    rpc_server_share_limit(s, clients);
    return s;
}

static bool is_due(uint64_t reported_ms, uint64_t now_ms)
{
    return reported_ms == 0 || now_ms - reported_ms >= REPORT_MS;
}

/* Returns true if a log line is due. Then *since has the counts since the last
 * line. */
static bool take_report(struct connections_report *r,
                        const struct rpc_server *s, uint64_t now_ms,
                        struct rpc_stats *since)
{
    struct rpc_stats stats;

    rpc_server_get_stats(s, &stats);
    if ((stats.rejected == r->stats.rejected &&
         stats.evicted == r->stats.evicted) ||
        !is_due(r->reported_ms, now_ms)) {
        return false;
    }
    *since = stats;
    since->rejected -= r->stats.rejected;
    since->evicted -= r->stats.evicted;
    since->out_of_memory -= r->stats.out_of_memory;
    r->stats = stats;
    r->reported_ms = now_ms;
    return true;
}

bool connections_report(struct connections_report *r,
                        const struct rpc_server *clients, uint64_t now_ms,
                        char *text, size_t size)
{
    struct rpc_stats stats;
    char address[CLIENT_NAME_BYTES] = "no client";
    size_t held;

    if (!take_report(r, clients, now_ms, &stats)) {
        return false;
    }
    if (stats.out_of_memory > 0) {
        held = rpc_server_largest_memory(clients, address);
        snprintf(text, size,
                 "--client-memory-bytes is exhausted: %" PRIu64
                 " connections rejected, %" PRIu64
                 " evicted; the largest consumer is %s, with %zu bytes",
                 stats.rejected, stats.evicted, address, held);
        return true;
    }
    held = rpc_server_largest_client(clients, address);
    snprintf(text, size,
             "too many client connections: %" PRIu64 " rejected, %" PRIu64
             " evicted; of the %" PRIu64 " open connections, %s has %zu; check "
             "that client for a connection leak",
             stats.rejected, stats.evicted, stats.connections_now, address,
             held);
    return true;
}

bool connections_report_members(struct connections_report *r,
                                const struct rpc_server *members,
                                uint64_t now_ms, char *text, size_t size)
{
    struct rpc_stats stats;
    char address[CLIENT_NAME_BYTES] = "no address";
    size_t held;

    if (!take_report(r, members, now_ms, &stats)) {
        return false;
    }
    held = rpc_server_largest_client(members, address);
    snprintf(
        text, size,
        "too many connections on the peer port: %" PRIu64 " rejected, %" PRIu64
        " unauthenticated connections evicted; of the %" PRIu64
        " open connections, %s has %zu; restrict this port to cluster members",
        stats.rejected, stats.evicted, stats.connections_now, address, held);
    return true;
}

bool connections_report_streams(struct connections_report *r,
                                const struct rpc_stats *stats,
                                size_t streams_max, uint64_t now_ms, char *text,
                                size_t size)
{
    if (stats->at_streams_max == r->stats.at_streams_max ||
        !is_due(r->reported_ms, now_ms)) {
        return false;
    }
    snprintf(text, size,
             "client %s reached the limit of %zu concurrent streams on its "
             "connection, so further requests are queued; raise "
             "--max-concurrent-streams",
             stats->last_at_streams_max, streams_max);
    r->stats = *stats;
    r->reported_ms = now_ms;
    return true;
}

/*
 * Returns the element for that subject. If there is none, an unused or old
 * element is reused. Returns NULL if all are in use.
 */
static struct rejection *find_rejection(struct rejections *r,
                                        const char *subject, uint64_t now_ms)
{
    struct rejection *place = nullptr;

    for (size_t i = 0; i < REJECTIONS_MAX; i++) {
        struct rejection *line = &r->lines[i];

        if (line->log.end_ms != 0 &&
            strncmp(line->subject, subject, sizeof(line->subject) - 1) == 0) {
            return line;
        }
        if (now_ms >= line->log.end_ms && line->log.n_suppressed == 0) {
            place = line;
        }
    }
    if (place != nullptr) {
        *place = (struct rejection){.log.interval_ms = REPORT_MS};
        snprintf(place->subject, sizeof(place->subject), "%s", subject);
    }
    return place;
}

void connections_warn(struct rejections *r, const char *subject,
                      uint64_t now_ms, const char *text)
{
    struct rejection *line = find_rejection(r, subject, now_ms);

    if (line != nullptr) {
        warnlimit_add(&line->log, now_ms, 0, "%s", text);
    }
}

void connections_flush(struct rejections *r, uint64_t now_ms)
{
    for (size_t i = 0; i < REJECTIONS_MAX; i++) {
        warnlimit_flush(&r->lines[i].log, now_ms);
    }
}

void connections_log_rejected(void *rejections, const char *client,
                              const char *reason)
{
    char text[512];

    snprintf(text, sizeof(text), "client %s was rejected: %s", client, reason);
    connections_warn(rejections, reason, clock_ms(), text);
}

void connections_log_rejected_peer(void *rejections, const char *address,
                                   const char *reason)
{
    char text[512];

    snprintf(text, sizeof(text),
             "a connection from %s to the peer port was rejected: %s", address,
             reason);
    connections_warn(rejections, reason, clock_ms(), text);
}

void connections_log_peer_over_share(void *rejections, const char *address,
                                     const char *reason)
{
    char text[512];

    snprintf(text, sizeof(text),
             "rejecting requests from %s on the peer port: %s", address,
             reason);
    connections_warn(rejections, address, clock_ms(), text);
}
