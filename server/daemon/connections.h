/*
 * connections.h - the limits of connections on the two ports, and log lines
 * when clients reach theirs, or their share of the memory. Main thread.
 *
 */
#ifndef PAWL_CONNECTIONS_H
#define PAWL_CONNECTIONS_H

#include "proto/rpc/rpc.h"

/*
 * Set connections_max. Each port gets a share of the files that the process may
 * open, so clients cannot use up those that the other members and the disk
 * need.
 */
void connections_limit_clients(struct rpc_limits *limits);
void connections_limit_members(struct rpc_limits *limits);

/* The last report. Initialise it with zeros. */
struct connections_report {
    uint64_t reported_ms;
    struct rpc_figures figures;
};

/*
 * True if connections were refused, or closed to accept others, since the last
 * report, and that report is at least a minute old. text gets the line for the
 * log: how many, and which client has most connections, or most memory if that
 * was the reason.
 */
bool connections_report(struct connections_report *r,
                        const struct rpc_server *clients, uint64_t now_ms,
                        char *text, size_t size);
/* The same for the peer port. */
bool connections_report_members(struct connections_report *r,
                                const struct rpc_server *members,
                                uint64_t now_ms, char *text, size_t size);

/*
 * The same if connections have reached streams_max. Their clients get no error:
 * HTTP/2 makes them wait with further requests.
 */
bool connections_report_streams(struct connections_report *r,
                                const struct rpc_figures *f, size_t streams_max,
                                uint64_t now_ms, char *text, size_t size);

/* The reasons for which clients were rejected because of TLS. Initialise it
 * with zeros. */
#define REJECTIONS_MAX 16
struct rejections {
    struct rejection {
        char reason[160];
        uint64_t reported_ms; /* 0: free */
        uint64_t unreported;
    } lines[REJECTIONS_MAX];
};

/* The same for such a client: true at most once a minute for each reason, and
 * REJECTIONS_MAX times in all. */
bool connections_report_rejected(struct rejections *r, const char *client,
                                 const char *reason, uint64_t now_ms,
                                 char *text, size_t size);

/*
 * A request from that address was refused, because it uses its share of the
 * memory. True if the log should get a line: at most one a minute for an
 * address, and MEMORY_REPORTS_MAX in all.
 */
bool connections_report_memory(struct rejections *r, const char *address,
                               uint64_t now_ms);

#endif
