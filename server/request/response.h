/*
 * response.h - responses that a cursor (statedb/cursor.h) builds incrementally:
 * Range and RangeStream, a transaction or a delete that returns many key-value
 * pairs, and lists.
 *
 * After each step, the memory of the cursor is charged to the call's
 * connection. The call fails if that memory exceeds the connection's share of
 * the memory budget, or 256 MiB. The large responses of one connection are
 * built one after the other, so together they need little more memory than the
 * largest. A stream sends the output of each step, and pauses while its client
 * does not read. Main thread.
 */
#ifndef PAWL_RESPONSE_H
#define PAWL_RESPONSE_H

#include "server/request/service.h"
#include "server/statedb/cursor.h"

/* The responses that are being built. Release it with cursors_release(). */
struct responses {
    struct cursors cursors;
    TAILQ_HEAD(, response) large; /* the oldest is first */
};
void responses_init(struct responses *rs, const struct service *s);

/*
 * Starts a response, and returns its cursor. The caller adds the parts to the
 * cursor before it returns to the main loop. head has the first fields of the
 * response, and is in the call's arena; header points to its header field.
 *
 * If revision is not 0, the parts show the store as it is now, and the header
 * gets this revision. With 0, the header gets cursor_revision(). was_applied
 * means that the request may have changed something, so an error must not make
 * the client retry it.
 */
struct cursor *response_start(struct rpc_call *c, const ProtobufCMessage *head,
                              Etcdserverpb__ResponseHeader **header,
                              int64_t revision, bool was_applied);
/* Counts the memory of the parts now, and not only at the first step. Call it
 * after adding many parts. The call fails if they exceed its client's share. */
void response_charge_memory(struct rpc_call *c);

/*
 * A read that is served in a single step, without a cursor, still uses up the
 * event loop iteration's work budget (task.h). The first function returns how
 * much work such a read may do; a larger one needs a cursor. The second one
 * counts the work that was done. A small get is always served immediately, and
 * is not counted.
 */
size_t response_work_available(const struct service *s);
void response_charge_work(const struct service *s, size_t work);

/*
 * Charges a read to the work budget, or defers it. Use it in the handler of a
 * read that copies or scans the given number of bytes in one step. Returns true
 * if the handler may send the response now, and counts that work. Returns false
 * if too little of the iteration's work budget is left. Then serve() is called
 * again later, by read_defer(), and this function returns true.
 */
bool response_charge_or_defer(struct rpc_call *c, size_t bytes,
                              method_handler *serve);

/* The handler of Range and of RangeStream, once the state may be read. A small
 * range is sent immediately, without a cursor. */
void response_send_range(struct rpc_call *c, const void *request);
/* The on_sent of RangeStream. */
void response_on_sent(struct rpc_call *c);

#endif
