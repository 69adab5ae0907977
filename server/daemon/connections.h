/*
 * connections.h - limits the connections on the client port and the peer port,
 * and formats the log lines that report reaching a limit. Each kind of line
 * appears at most once a minute. Main thread.
 */
#ifndef PAWL_CONNECTIONS_H
#define PAWL_CONNECTIONS_H

#include "proto/rpc/rpc.h"
#include "server/base/warnlimit.h"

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
        char subject[160];
        struct warnlimit log;
    } lines[REJECTIONS_MAX];
};

/* Logs the text, at most once a minute for each subject, and for at most
 * REJECTIONS_MAX subjects. */
void connections_warn(struct rejections *r, const char *subject,
                      uint64_t now_ms, const char *text);
/* Calls warnlimit_flush() for each subject. */
void connections_flush(struct rejections *r, uint64_t now_ms);

/* The callback for rpc_server_on_rejected(), whose context is a struct
 * rejections. The reason is the subject of the warning. */
void connections_log_rejected(void *rejections, const char *client,
                              const char *reason);
/* The same for the peer port, whose callers are usually members. */
void connections_log_rejected_peer(void *rejections, const char *address,
                                   const char *reason);
/* The peer port's callback for rpc_server_on_over_share(), whose context is a
 * struct rejections. The address is the subject of the warning. */
void connections_log_peer_over_share(void *rejections, const char *address,
                                     const char *reason);

#endif
