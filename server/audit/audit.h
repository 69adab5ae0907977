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

/* path: of the file, which is appended to; "log": standard error. NULL: it
 * cannot be opened; see errno. */
struct audit *audit_new(struct event_base *base, const char *path);
/* So many bytes of lines may wait to be written; the default is 32 MiB. */
void audit_set_waiting_max(struct audit *a, size_t bytes);
/* Open the file again, after it was renamed. If that fails, the old one stays
 * in use. */
void audit_reopen(struct audit *a);
void audit_free(struct audit *a); /* writes what is left. NULL is fine */

/* All borrowed for the call. */
struct audit_entry {
    const char *user; /* NULL: without credentials, or authentication is off */
    const char *client;
    const char *method;
    const ProtobufCMessage *request; /* NULL: a stream of them was refused */
    /* Of an exactly-once write, whose attempts all have the same: the lease of
     * its session (0: none) and its sequence. */
    int64_t session, sequence;
    bool is_refused; /* certainly none of its writes was applied */
    enum grpc_code code;
    const char *text; /* of the error; or "" */
};
void audit_record(struct audit *a, const struct audit_entry *e);

struct audit_figures {
    uint64_t written, lost; /* lines */
};
struct audit_figures audit_figures(const struct audit *a);

#endif
