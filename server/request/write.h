/*
 * write.h - calls that propose a command and wait until it is applied, and
 * what a client may add to the store. Main thread.
 */
#ifndef PAWL_WRITE_H
#define PAWL_WRITE_H

#include "server/request/method.h"

/*
 * Put the caller's user, the fence of a guarded write and the sequence of an
 * exactly-once write into cmd, which has its change_case. They live in the
 * call's arena. False: the call has failed.
 */
bool service_prepare_command(struct rpc_call *c,
                             Pawl__Command__V1__Command *cmd);
/* Does the request have a fence, or a part of one? */
bool service_has_fence(const struct rpc_call *c);

/*
 * The outcome of a call is "not applied" until its command is proposed, and
 * "unknown" from then on. Call this with the arguments of the proposal's
 * done(): it sets the outcome that they prove.
 */
void service_set_outcome(struct rpc_call *c, enum status st,
                         const struct applied *result);
/* The command of the call was executed, but the request has not reached its
 * goal, and no repetition with its sequence will. */
void service_set_failed(struct rpc_call *c);

/*
 * The room in its client's share of leases that a proposed command keeps: for
 * the lease that it may grant, and for a new slot of its session. All zero: it
 * needs none.
 */
struct command_claim {
    struct lease_claim *room;
    int64_t lease;         /* 0: it grants none */
    bool is_acquire;       /* it grants the lease only if that is missing */
    int64_t session, slot; /* slot 0: it needs no new one */
};

/* Every command of a client passes this before it is proposed. False: the
 * client has no room, and the call has failed. */
bool service_claim_leases(struct rpc_call *c,
                          const Pawl__Command__V1__Command *cmd,
                          struct command_claim *claim);
/* What the command has created now counts for its client, and the claim ends.
 * result NULL: the command was not applied, or its result is not known. */
void service_settle_claim(struct command_claim *claim,
                          const struct applied *result);

struct write_call;
typedef void write_reply(struct write_call *w, const struct applied *result);

/*
 * A unary call that waits until its command is applied. With ST_OK, reply()
 * sends the response or an error. All other errors are sent before that. In the
 * call's arena.
 */
struct write_call {
    struct call_context context;
    struct node_proposal proposal;
    struct service *service;
    struct rpc_call *call;
    write_reply *reply;
    const char *user;      /* NULL or empty: none */
    struct budget *writer; /* the writes that wait on its connection */
    size_t bytes;          /* counted there */
    struct command_claim claim;
    bool takes_all;      /* service_write_any() */
    uint64_t new_member; /* cluster.c */
};

/*
 * Propose cmd, with the fence of the request's metadata. cmd is borrowed. The
 * call fails with ST_TOO_MANY_REQUESTS if its connection has used its share of
 * the writes that wait, and with ST_NO_SPACE if it would exceed a quota.
 */
void service_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                   write_reply *reply);
/* The same for writes of keys: they are bulk proposals if their connection
 * writes much. */
void service_write_keys(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        write_reply *reply);
/* As service_write(), but reply() gets every outcome of the command:
 * result->status. */
void service_write_any(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                       write_reply *reply);
/* A reply() for all responses that have a header and nothing else: they are the
 * same on the wire. */
void service_reply_header(struct write_call *w, const struct applied *result);
/* Does c wait for a write that may be in the log? If such a call ends, the
 * write keeps its shares until its outcome is known, and the audit log gets
 * that. */
bool service_write_is_sent(const struct rpc_call *c);
/* Give up the writes that have outlived their calls. */
void service_stop_writes(struct service *s);

/*
 * Propose a change of the members. It has no fence: a configuration takes
 * effect when it is in the log, not when it is applied. So a guarded request
 * fails with ST_CANNOT_FENCE. Nor are permissions checked when it is applied,
 * so its method is a METHOD_READ. change is borrowed.
 */
void service_change(struct rpc_call *c, Pawl__Command__V1__MemberChange *change,
                    write_reply *reply);

/* Does the request fit into the quota? If not, the call fails. */
bool service_allow_data(struct rpc_call *c);

/* ttl_s, or 1.5 election timeouts if that is longer (LEA2). */
int64_t service_clamp_ttl(const struct service *s, int64_t ttl_s);
/* A random positive id that no lease has (LEA1). */
int64_t service_new_lease_id(const struct service *s);

#endif
