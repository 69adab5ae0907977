/*
 * events.h - encodes changes of keys as the events of a WatchResponse. Watchers
 * with equal ranges and options share one encoding. Any thread.
 */
#ifndef PAWL_EVENTS_H
#define PAWL_EVENTS_H

#include "proto/base/shared.h"
#include "server/kv/kv.h"

/* The options of a WatchCreateRequest that select events and their fields. */
struct event_options {
    bool prev_kv, no_put, no_delete;
};
#define EVENT_OPTIONS 8 /* the number of combinations */
/* Returns a number below EVENT_OPTIONS that identifies the combination. */
unsigned event_options_number(struct event_options o);
/* Returns false if a filter (no_put, no_delete) removes the event. */
bool event_is_wanted(struct event_options o, bool deleted);

/* The next events of a watcher. After them, the watcher has all events up to
 * revision. */
struct event_batch {
    int64_t revision;
    size_t n;              /* number of events; 0: nothing to send */
    struct slice packed;   /* the encoded field `events` of a WatchResponse */
    struct shared *shared; /* owns packed; NULL if the events are small */
};

/* One event and the messages that it points to. Keys and values are borrowed.
 */
struct event_parts {
    Mvccpb__Event event;
    Mvccpb__KeyValue kv, prev_kv;
};
void event_put(struct event_parts *p, const Mvccpb__KeyValue *kv);
void event_delete(struct event_parts *p, struct slice key,
                  int64_t mod_revision);
void event_set_previous(struct event_parts *p, const Mvccpb__KeyValue *kv);

/* Append n encoded events to b. */
void events_pack(struct buffer *b, struct event_parts *parts, size_t n);
/* Set packed and shared of a batch to the events in b. If they are large, the
 * batch takes the memory of b, and the caller calls shared_release(). */
void events_set_packed(struct event_batch *batch, struct buffer *b);
/* The size of the first event of a packed list, with its tag. */
size_t events_first_size(struct slice packed);
/*
 * Remove the first revisions from a batch that has events, and return them: as
 * many as fit in bytes_max, but at least one.
 */
struct event_batch events_take_revisions(struct event_batch *batch,
                                         size_t bytes_max);

#endif
