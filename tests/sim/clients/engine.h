/*
 * engine.h - the stream Lock/Subscribe of a client that takes locks as pawl's
 * libraries do (docs/internals/lock-protocol.md). The client opens it with its
 * first request for a lock. If the stream ends or stays idle, the client opens
 * it at the next member. session.c sends the client's other calls.
 */
#ifndef TESTS_SIM_ENGINE_H
#define TESTS_SIM_ENGINE_H

#include "tests/sim/clients/reports.h"
#include "tests/sim/events.h"

struct process;
struct stream;

struct engine {
    struct reports reports;
    struct stream *stream; /* the current one; NULL: none yet */
};

struct engines {
    /* All streams so far, by number. A member may still serve an old one. */
    struct stream **streams;
    size_t n_streams, streams_capacity;
};

/* What a client concludes from the reports about one of its keys. */
enum key_state { KEY_IS_AS_BEFORE, KEY_IS_GRANTED, KEY_HAS_ENDED };

void engines_release(struct cluster *c);
/* The model has applied an entry. */
void engines_record_commit(struct cluster *c);

/* The id of a new lease in the block of this client. */
int64_t engine_new_lease(const struct cluster *c, unsigned client);
/* Open the stream of this client, unless it has one. */
void engine_start(struct cluster *c, unsigned client);
enum key_state engine_key_state(const struct engine *e, int64_t token);

/* EVENT_SUBSCRIPTION: a message arrives, or a timer of the client fires. */
void engine_wake(struct cluster *c, const struct event *e);
/*
 * EVENT_SUBSCRIBE_REQUEST reaches a member, or is rejected because no process
 * runs. It opens a stream, or cancels one that its client has abandoned.
 */
void engine_request(struct process *p, uint64_t number);
void engine_reject(struct cluster *c, uint64_t number);

/* Does every engine have a stream that has reported everything? */
bool engines_are_complete(const struct cluster *c);
/* Make all engines close their streams. */
void engines_end(struct cluster *c);

#endif
