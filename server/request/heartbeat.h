/*
 * heartbeat.h - the heartbeats of all streams. They are sent only while this
 * member is in sync (server/node/read.h).
 *
 * Heartbeats are work like any other (task.h). An event loop iteration sends as
 * many as its work budget permits, and serves clients round-robin. So a client
 * that asks for too many delays only its own. A client is a user, or an address
 * if there is no user. Main thread.
 */
#ifndef PAWL_REQUEST_HEARTBEAT_H
#define PAWL_REQUEST_HEARTBEAT_H

#include "server/kv/index.h"
#include "server/request/service.h"

/* An item in a schedule. A schedule is an index that is ordered by time. */
struct scheduled {
    struct index_item item; /* must be first, for casts */
    /* The sort key in the schedule; see schedule_add() in heartbeat.c. */
    uint8_t key[16];
    uint64_t due_ms; /* in node_now_ms() time */
};

/* Embedded in the struct of its stream. Zero it, and set send. */
struct heartbeat {
    struct scheduled scheduled; /* must be first, for casts */
    /* Sends one heartbeat, if the stream can. It must not end the stream.
     * Returns the units of work that it needed besides the message. */
    size_t (*send)(struct heartbeat *h);
    struct heartbeat_client *client; /* NULL unless it is started */
    uint64_t interval_ms;
};

struct heartbeats *heartbeats_new(struct service *s);
/* All heartbeats must be stopped. */
void heartbeats_free(struct heartbeats *hs);
/* Sends the heartbeats that are due. Returns true if some are left. */
bool heartbeats_iteration(struct heartbeats *hs);

/* h belongs to the call c, and is borrowed until heartbeat_stop(). */
void heartbeat_start(struct heartbeat *h, struct rpc_call *c,
                     uint64_t interval_ms);
/* Does nothing if h is not started. */
void heartbeat_stop(struct heartbeat *h);

#endif
