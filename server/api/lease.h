/*
 * lease.h - the state of the two Lease services. Main thread.
 */
#ifndef PAWL_API_LEASE_H
#define PAWL_API_LEASE_H

#include "server/request/method.h"

/*
 * The first keepalives of a stream, up to this number, need less memory than
 * the stream itself. They are not counted in the client's share of the memory
 * budget, so they are served even when memory is short.
 */
#define OWN_KEEP_ALIVES 16
/*
 * The node serves keepalives in the order of their arrival, and many in one
 * event loop iteration. To keep iterations short and fair, it gets only about
 * this many at a time. A stream may always have one keepalive at the node, and
 * more as long as the capacity left for other streams exceeds its own number.
 * The other keepalives wait in their stream. Renew calls count toward this
 * limit too.
 */
#define STARTED_KEEP_ALIVES_MAX 16384

/* The keepalive streams of this member. Initially all zero. */
struct keep_alives {
    LIST_HEAD(, keep_alive_stream) leader_streams; /* streams with hasleader */
    size_t n_started; /* keepalives of all streams that the node is serving */
};

extern const struct method_table lease_service, pawl_lease_service;

/* Returns true if an open stream requires a leader, and therefore needs this
 * member to be in sync. */
bool keep_alives_need_in_sync(const struct keep_alives *all);
/* Ends those streams with st, the result of node_check_stale(). */
void keep_alives_fail_stale(struct keep_alives *all, enum status st);

#endif
