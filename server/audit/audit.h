/*
 * audit.h - the audit log: one JSON object for each request, with its user,
 * keys, client address, time and result. Values, passwords and tokens are never
 * in it.
 *
 * A thread writes the lines, so that requests do not wait for the disk. Lines
 * that cannot be written are counted, and the log says how many are missing.
 * Main thread.
 */
#ifndef PAWL_AUDIT_H
#define PAWL_AUDIT_H

#include "etcd/rpc.pb-c.h"
#include "proto/base/base.h"
#include "proto/base/status.h"

struct audit;
struct event_base;

/* Appends to the file at path; the path "log" means standard error. Returns
 * NULL and sets errno if the file cannot be opened. */
struct audit *audit_new(struct event_base *base, const char *path);
/*
 * Sets the limit, in bytes, for lines that are queued for writing. The default
 * is 32 MiB.
 */
void audit_set_waiting_max(struct audit *a, size_t bytes);
/* Opens the file again, after it was renamed. If that fails, the old file stays
 * in use. */
void audit_reopen(struct audit *a);
void audit_free(struct audit *a); /* flushes queued lines; NULL is fine */

/*
 * Anyone can cause lines without credentials, so their size per minute is
 * limited. Each kind has its own limit, so that it cannot hide another kind.
 */
enum audit_limit {
    AUDIT_UNLIMITED,
    AUDIT_FAILED_LOGINS,
    AUDIT_REJECTED, /* other failed requests */
    AUDIT_PUBLIC,   /* successful requests, such as health checks */
    AUDIT_N_LIMITS,
};

/* All pointers are borrowed during audit_record(). */
struct audit_entry {
    const char *user; /* NULL without credentials or authentication */
    const char *client;
    const char *method;
    /* NULL if a stream of requests was rejected when it was opened. */
    const ProtobufCMessage *request;
    /*
     * The session's lease and the sequence number of an exactly-once write.
     * They are the same for all its retries. session is 0 for other requests.
     */
    int64_t session, sequence;
    bool is_rejected; /* it is certain that nothing was written */
    enum audit_limit limit;
    enum grpc_code code;
    const char *text; /* the error text; or "" */
};
void audit_record(struct audit *a, const struct audit_entry *e);

struct audit_stats {
    uint64_t written, lost; /* numbers of lines */
};
struct audit_stats audit_stats(const struct audit *a);

#endif
