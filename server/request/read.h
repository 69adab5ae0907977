/*
 * read.h - decides when a call may read the state of this member. Main thread.
 *
 * The functions call serve() as soon as the read is allowed, which may be
 * immediately. If that never happens, they end the call with an error.
 *
 * A large entry is applied in several steps, and between them the newest
 * key-value pairs show only a part of it. The state is "settled" when no entry
 * is partly applied. This module waits for a settled state, so handlers need
 * not.
 */
#ifndef PAWL_REQUEST_READ_H
#define PAWL_REQUEST_READ_H

#include "server/request/service.h"

/* Waits for a read index. serve() gets argument as its request. */
void read_linearizable(struct rpc_call *c, const void *argument,
                       method_handler *serve);
/* Waits until this member is in sync (server/node/read.h). The state need not
 * be settled then. */
void read_when_in_sync(struct rpc_call *c, const void *argument,
                       method_handler *serve);

enum read_mode {
    READ_LINEARIZABLE,
    /* The state of this member is read as it is. */
    READ_SERIALIZABLE,
    /*
     * As READ_SERIALIZABLE, for a read of the newest key-value pairs, such as a
     * comparison. If the state is not settled, the read waits as a linearizable
     * one does.
     */
    READ_SERIALIZABLE_NEWEST,
};

/*
 * Calls serve() when a range or a transaction may be read in this mode. With
 * the metadata pawl-min-revision, the call waits for that revision instead of a
 * read index, in any mode.
 */
void read_keys(struct rpc_call *c, enum read_mode mode, method_handler *serve);

/* A read that is deferred and runs later, as a task (task.h). task_dequeue()
 * cancels it. */
struct deferred_read {
    struct task task; /* must be first, for casts */
    struct rpc_call *call;
    size_t (*read)(struct deferred_read *t); /* returns its units of work */
};
/*
 * Calls t->read() once, the next time that the task runs while the state is
 * settled.
 */
void read_defer(struct deferred_read *t);

/*
 * Returns true if no entry is partly applied. The calls that wait for locks use
 * this function, because they cannot be deferred behind other tasks.
 */
bool read_is_settled(const struct service *s);

#endif
