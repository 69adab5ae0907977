/*
 * access.h - which keys a request reads and writes, and whether its user is
 * permitted to. The table in access.c decides this for the requests of clients.
 * The row of a command (commandtable.h) names one of the policies below.
 *
 * It is deterministic, so all members make the same decision about a command.
 */
#ifndef PAWL_ACCESS_H
#define PAWL_ACCESS_H

#include "server/auth/auth.h"
#include "server/kv/kv.h"
#include "server/state/lease.h"

/* One access of a request to a range of keys. */
struct access {
    enum auth_access kind;       /* 0: something that only root may do */
    struct slice key, range_end; /* as in auth_check() */
    /* If not 0, the access is to all keys of this lease, and not to the
     * range. */
    int64_t lease;
};

/* Called for each access. A status other than ST_OK ends access_each(). */
typedef enum status access_fn(void *context, const struct access *a);

/* The rule for which users may send a type of message. */
enum access_rule {
    ACCESS_UNKNOWN, /* the message is not in the table: only root */
    ACCESS_PUBLIC,  /* also without credentials */
    ACCESS_USER,    /* any user */
    ACCESS_KEYS, /* a user who has permission for all keys that it accesses */
    ACCESS_ROOT,
    /* Only for commands: anybody, and its fencing token needs no permission. */
    ACCESS_UNCHECKED,
};
enum access_rule access_rule(const ProtobufCMessageDescriptor *type);

/* Call fn for each access of a message that has the rule ACCESS_KEYS. */
enum status access_each(const ProtobufCMessage *m, access_fn *fn,
                        void *context);

/* The parts of the state on which a permission depends. */
struct access_state {
    const struct auth *auth;
    const struct kv *kv;
    const struct leases *leases;
};

/* Check whether the user `who` may send this message. The statuses are those of
 * auth_check() and auth_check_root(). */
enum status access_check(const struct access_state *s, struct auth_subject who,
                         const ProtobufCMessage *m);

/* ---- commands ------------------------------------------------------------ */

/* The rule for a kind of command, and the function that lists its accesses. */
struct access_policy;

/* These are for commands that access no key. Each has the rule that it is named
 * after. */
extern const struct access_policy access_public, access_user, access_root,
    access_unchecked;
/* Each of these is only for the command that it is named after. */
extern const struct access_policy access_put, access_delete_range, access_txn,
    access_lease_revoke, access_lock_acquire, access_lock_release, access_alarm;

/* As access_each(), for a command with this policy. */
enum status access_each_of_command(const struct access_policy *policy,
                                   const Pawl__Command__V1__Command *c,
                                   access_fn *fn, void *context);
/*
 * As access_check(), for a command and its fencing token. A command that a
 * member proposed itself is always permitted. session.c decides who may use a
 * session.
 */
enum status access_check_command(const struct access_state *s,
                                 const struct access_policy *policy,
                                 const Pawl__Command__V1__Command *c);

#endif
