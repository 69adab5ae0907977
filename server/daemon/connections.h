/*
 * connections.h - limits the connections on the client port and the peer port,
 * and formats the log lines that report reaching a limit. Each kind of line
 * appears at most once a minute. Main thread.
 */
#ifndef PAWL_CONNECTIONS_H
#define PAWL_CONNECTIONS_H

#include "proto/rpc/rpc.h"

/*
 * Set limits->connections_max. Each port gets a share of the open file limit,
 * so clients cannot use up the descriptors that the other members and the
 * databases need. Clients must also fit into memory_bytes.
 */
void connections_limit_clients(struct rpc_limits *limits, size_t memory_bytes);
void connections_limit_members(struct rpc_limits *limits);
/*
 * Create the server for the metrics port. It allows few connections, and shares
 * its memory limit with clients, the server of the client port. limits are
 * those of that server. Free the new server first.
 */
struct rpc_server *
connections_new_metrics_server(struct rpc_loop *loop,
                               struct rpc_server *clients,
                               const struct rpc_limits *limits);

/* The time and the counters of the last log line. Zero-initialise it. */
struct connections_report {
    uint64_t reported_ms;
    struct rpc_stats stats;
};

/*
 * Returns true if a log line is due, because connections were rejected, or were
 * closed to make room for others. The line is written to text. It names the
 * client that has the most connections, or that uses the most memory if memory
 * was the reason.
 */
bool connections_report(struct connections_report *r,
                        const struct rpc_server *clients, uint64_t now_ms,
                        char *text, size_t size);
/* As connections_report(), for the peer port. */
bool connections_report_members(struct connections_report *r,
                                const struct rpc_server *members,
                                uint64_t now_ms, char *text, size_t size);

/* As connections_report(), for connections that have reached streams_max. Only
 * the log shows this, because the clients get no error: HTTP/2 makes their
 * further requests wait. */
bool connections_report_streams(struct connections_report *r,
                                const struct rpc_stats *stats,
                                size_t streams_max, uint64_t now_ms, char *text,
                                size_t size);

/*
 * The subjects that were logged in the last minute (TLS failure reasons or
 * client addresses), for rate limiting. Zero-initialise it.
 */
#define REJECTIONS_MAX 16
struct rejections {
    struct rejection {
        char reason[160];
        /* When the line was last logged; 0: this element is unused. */
        uint64_t reported_ms;
        uint64_t unreported; /* how often the line was suppressed since then */
    } lines[REJECTIONS_MAX];
};

/* A client has failed the TLS handshake. Returns true, and the line in text, at
 * most once a minute for each reason, and for at most REJECTIONS_MAX
 * reasons. */
bool connections_report_rejected(struct rejections *r, const char *client,
                                 const char *reason, uint64_t now_ms,
                                 char *text, size_t size);

/* A request was rejected because its address has used up its share of the
 * memory. Returns true if a log line is due: at most once a minute for each
 * address, and for at most REJECTIONS_MAX addresses. */
bool connections_report_memory(struct rejections *r, const char *address,
                               uint64_t now_ms);
/* As slowlog_flush(), for each subject, which is printed after the prefix. */
void connections_flush(struct rejections *r, const char *prefix,
                       uint64_t now_ms);

/* The callback for rpc_server_on_rejected(): logs what
 * connections_report_rejected() reports. The context is a struct rejections. */
void connections_log_rejected(void *rejections, const char *client,
                              const char *reason);

#endif
