/*
 * write.h - unary calls that propose a command and wait until it is applied.
 * Main thread.
 */
#ifndef PAWL_WRITE_H
#define PAWL_WRITE_H

#include "server/request/service.h"

/* The writes that were sent to the leader, and whose calls have ended since.
 * Initially all zero. */
struct writes {
    LIST_HEAD(, canceled_write) canceled;
};
/* Abandons the canceled writes, as if they had timed out. */
void writes_stop(struct writes *ws);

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
typedef void write_reply(struct rpc_call *c, const struct applied *result);

/*
 * Proposes cmd if it passes admit_write(). cmd is borrowed. reply() is called
 * if the command is applied with ST_OK. Otherwise the call ends with the error.
 */
void write_command(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                   write_reply *reply);
/*
 * As write_command(), for writes of keys. They become bulk proposals, which
 * other proposals may overtake, if their connection has many bytes of pending
 * writes.
 */
void write_keys(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                write_reply *reply);
/* As write_command(), but reply() is called whatever result->status is. */
void write_with_any_result(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                           write_reply *reply);
/* A reply() for all responses that have a header and nothing else. Their
 * encodings are the same. */
void write_reply_header(struct rpc_call *c, const struct applied *result);

/*
 * Proposes a membership change. change is borrowed. reply() gets the id of the
 * member that was added; for other changes, of the changed member.
 *
 * A configuration takes effect when it is in the log, before it is applied. So
 * neither a fencing token nor permissions can be checked at apply time. The
 * method must be a METHOD_READ, which refuses a fencing token and has
 * up-to-date permissions.
 */
void write_members(struct rpc_call *c, Pawl__Command__V1__MemberChange *change,
                   void (*reply)(struct rpc_call *c, raft_id member));

/*
 * Returns true if the call waits for a write that may be in the log. If such a
 * call ends, the write keeps its admission (admit.h) until its outcome is
 * known, and is recorded in the audit log only then.
 */
bool write_is_sent(const struct rpc_call *c);

/* ---- also for calls that wait for a lock --------------------------------- */

/*
 * The outcome of a call is "not applied" until its command is proposed, and
 * "unknown" from then on. This function takes the arguments of the proposal's
 * done(), and sets the outcome that they prove.
 */
void write_set_outcome(struct rpc_call *c, enum status st,
                       const struct applied *result);
/*
 * Sets the outcome of a call whose command was executed, but did not achieve
 * what the request asked for. A retry with the same sequence number would not
 * achieve it either.
 */
void write_set_failed(struct rpc_call *c);

/* Returns a random positive id that no lease has (LEA1). */
int64_t write_new_lease_id(const struct service *s);

#endif
