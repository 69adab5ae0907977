/*
 * response.h - the call that owns a cursor (statedb/cursor.h): Range and
 * RangeStream, a transaction or a delete with much to return, lists of leases.
 *
 * After each step, the memory of the cursor counts for the call's connection.
 * The call fails if that is more than its share, or than 256 MiB. The large
 * responses of one connection are built one after the other, so together they
 * need little more than the largest. A stream sends each step's part, and waits
 * while its client does not read. Main thread.
 */
#ifndef PAWL_RESPONSE_H
#define PAWL_RESPONSE_H

#include "server/request/service.h"

/* The responses that are being built. Release it with cursors_release(). */
struct responses {
    struct cursors cursors;
    TAILQ_HEAD(, response) large; /* the oldest is first */
};
void responses_init(struct responses *rs, const struct service *s);

/*
 * Start a response, and return its cursor. The caller adds the parts before it
 * returns to the main loop. The first fields of the response are in head, which
 * is in the call's arena; *header is its header.
 *
 * With a revision, the parts show the store as it is now, and the header gets
 * this revision. With 0, it gets cursor_revision(). was_applied: the request
 * may have changed something, so no error must make the client repeat it.
 */
struct cursor *response_start(struct rpc_call *c, const ProtobufCMessage *head,
                              Etcdserverpb__ResponseHeader **header,
                              int64_t revision, bool was_applied);
/* After many parts were added: count their memory now, and not at the first
 * step. The call fails if that is above its client's share. */
void response_count_parts(struct rpc_call *c);

/*
 * A read that needs no cursor is work of the round, too. It may do what is left
 * of the allowance; beyond that, a cursor serves it. A small get is always
 * served at once, and is not counted.
 */
size_t response_work_at_once(const struct service *s);
void response_count_work(const struct service *s, size_t work);

/*
 * For the handler of a read whose response is one item of so many bytes. True:
 * it may send the response now, and that work is counted. False: the round has
 * too little left. Then serve() is called again in a turn of a task, with a
 * settled state, and gets true.
 */
bool response_take_turn(struct rpc_call *c, size_t bytes,
                        method_handler *serve);

/* The handler of Range and of RangeStream, when the state may be read. A small
 * range is sent at once, from the store. */
void response_send_range(struct rpc_call *c, const void *request);
/* The on_sent of RangeStream. */
void response_on_sent(struct rpc_call *c);

#endif
