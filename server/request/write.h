/*
 * write.h - unary calls that propose a command and wait until it is applied.
 * Main thread.
 */
#ifndef PAWL_WRITE_H
#define PAWL_WRITE_H

#include "server/request/service.h"

/*
 * The writes that are still in flight although their calls have ended, for
 * example because the client disconnected. They were sent to the leader, so
 * they may still be applied. Initially all zero.
 */
struct canceled_writes {
    LIST_HEAD(, canceled_write) canceled;
};
/* Abandons the canceled writes, as if they had timed out. */
void canceled_writes_stop(struct canceled_writes *ws);

/*
 * A pointer to a command that has the message in one field of its oneof, as in
 * COMMAND_WITH(PUT, put, request). The command lives until the end of the
 * enclosing block. The message is not modified.
 */
#define COMMAND_WITH(CASE, field, message)                                     \
    (&(Pawl__Command__V1__Command){                                            \
        PROTOBUF_C_MESSAGE_INIT(&pawl__command__v1__command__descriptor),      \
        .user = (char *)protobuf_c_empty_string,                               \
        .change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_##CASE,              \
        .field = (message)})

/* Ends the call, with the response for a command that was applied. */
typedef void write_reply(struct rpc_call *c, const struct apply_result *result);

/*
 * Proposes cmd if it passes admit_write(). cmd is borrowed. reply() is called
 * if the command is applied with ST_OK. Otherwise the call ends with the error.
 */
void write_command(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                   write_reply *reply);
/*
 * As write_command(), for writes of keys. If their connection has many bytes of
 * pending writes, they get a low priority (node_proposal.is_bulk), so that
 * other proposals may overtake them.
 */
void write_keys(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                write_reply *reply);
/*
 * As write_command(), but reply() is also called if applying the command gave
 * an error. reply() must then handle result->status itself.
 */
void write_with_any_result(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                           write_reply *reply);
/* A reply() for all responses that have a header and nothing else. Their
 * encodings are the same. */
void write_reply_header(struct rpc_call *c, const struct apply_result *result);

/*
 * Proposes a membership change. change is borrowed. reply() gets the id of the
 * member that was added; for other changes, of the changed member.
 *
 * A configuration takes effect when it is in the log, before it is applied. So
 * neither a fencing token nor permissions can be checked at apply time. The RPC
 * must therefore be registered with the kind METHOD_READ (method.h), although
 * it writes: that kind rejects a fencing token, and checks up-to-date
 * permissions before the handler runs.
 */
void write_members(struct rpc_call *c, Pawl__Command__V1__MemberChange *change,
                   void (*reply)(struct rpc_call *c, raft_id member));

/*
 * Returns true if the call waits for a write that may be in the log. If such a
 * call ends, the capacity that the write has reserved in its client's limits
 * (struct admission) stays reserved until the outcome of the write is known.
 * Only then is the write recorded in the audit log.
 */
bool write_is_in_flight(const struct rpc_call *c);

/* ---- also for calls that wait for a lock --------------------------------- */

/*
 * The outcome of a call tells the client whether its write has taken effect. It
 * is "not applied" until the command is proposed, and "unknown" from then on.
 * This function sets the final outcome from st and result, the arguments of the
 * proposal's done().
 */
void write_set_outcome(struct rpc_call *c, enum status st,
                       const struct apply_result *result);
/*
 * Sets the outcome of a call that fails although its command was applied. If
 * the request has a sequence number, the outcome is "failed", because a retry
 * with that number would get the same result. Otherwise it is "not applied".
 */
void write_set_failed(struct rpc_call *c);

/*
 * Returns a random positive id that no lease has (rule LEA1 in
 * docs/internals/etcd-behaviour.md).
 */
int64_t write_new_lease_id(const struct service *s);

#endif
