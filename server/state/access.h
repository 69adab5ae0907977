/*
 * access.h - which keys a request reads and writes, and whether its user may do
 * that. The only place that knows this: requests of clients, in whatever form,
 * and commands of the log are decided by the same table (access.c).
 *
 * Deterministic, so that all members decide alike about a command.
 */
#ifndef PAWL_ACCESS_H
#define PAWL_ACCESS_H

#include "server/auth/auth.h"
#include "server/kv/kv.h"
#include "server/state/lease.h"

/* One of the things that a request does. */
struct access {
    enum auth_access kind;       /* 0: something that only root may do */
    struct slice key, range_end; /* as in auth_check() */
    int64_t lease; /* not 0: instead, all keys that are attached to it */
};

/* A status other than ST_OK ends the walk. */
typedef enum status access_fn(void *context, const struct access *a);

/* Who may send a message. */
enum access_rule {
    ACCESS_UNKNOWN, /* the message is not in the table: only root */
    ACCESS_ANYBODY, /* also without credentials */
    ACCESS_USER,    /* any user */
    ACCESS_KEYS,    /* who may do all that access_each() finds */
    ACCESS_ROOT,
};
enum access_rule access_rule(const ProtobufCMessageDescriptor *type);

/* Call fn for all that a message with the rule ACCESS_KEYS does. */
enum status access_each(const ProtobufCMessage *m, access_fn *fn,
                        void *context);

/* The state that decides. */
struct access_state {
    const struct auth *auth;
    const struct kv *kv;
    const struct leases *leases;
};

/*
 * May who send this message? The statuses are those of auth_check() and
 * auth_check_root().
 */
enum status access_check(const struct access_state *s, struct auth_subject who,
                         const ProtobufCMessage *m);
/* The same for a command, with its fence. One that a member proposed itself is
 * always permitted. session.c decides who may use a session. */
enum status access_check_command(const struct access_state *s,
                                 const Pawl__Command__V1__Command *c);

#endif
