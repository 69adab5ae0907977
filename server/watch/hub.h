/*
 * hub.h - sends each watcher the events of its keys: each event once, in the
 * order of revisions, and all events of a revision together.
 *
 * The hub keeps one number for a watcher: the next revision to send. A watcher
 * is SYNCED or UNSYNCED, as in etcd:
 *
 *     SYNCED    it has all events, and receives new ones when they are applied
 *     UNSYNCED  catchup.h reads the events that it missed
 *
 *          start in the past                            start now, or later
 *                 |                                              |
 *                 v        all events up to now were sent        v
 *            UNSYNCED --------------------------------------> SYNCED
 *                    <--------------------------------------
 *                      no space to send; large events; a revision that was
 *                      written incrementally; a snapshot was installed
 *
 * So nothing is queued for a slow client. Main thread.
 */
#ifndef PAWL_HUB_H
#define PAWL_HUB_H

#include <sys/queue.h>

#include "proto/base/budget.h"
#include "server/base/task.h"
#include "server/watch/events.h"

struct node;
struct kvhistory;
struct hub;

/*
 * A stream is the set of watchers whose events go to one client through one
 * queue. Its unsynced watchers are served round-robin: the stream's task reads
 * a batch of missed events for the first one, sends it, and moves that watcher
 * to the end. So a stream needs memory for one batch however many watchers it
 * has, and a client that does not read delays no other client. The task is idle
 * while the stream's queue is full or its client has no memory left.
 *
 * The owner embeds it and calls hub_stream_init(). It must exist as long as it
 * has watchers. The fields are private to the hub.
 */
struct hub_stream {
    struct hub *hub;
    struct task task;
    TAILQ_HEAD(, watcher) unsynced;

    /*
     * The next batch of missed events for the first watcher in `unsynced`, or
     * NULL. See struct reader in hub.c.
     */
    struct reader *reader;

    LIST_ENTRY(hub_stream) reader_link;
    struct budget *memory; /* the memory budget of the client's connection */
    /*
     * The bytes of `reader` that are charged to `memory`. Several streams may
     * share a reader; this is 0 in all except the one that is charged for it.
     */
    size_t charged;
    size_t n_pinned; /* watchers with is_pinned */
};

/* The owner embeds a watcher, sets its first four fields, and leaves the rest
 * zero. It must exist until hub_remove() or on_compacted. */
struct watcher {
    /* The watched keys, as in struct interval_node. hub_add() replaces the
     * slices with its own copies. */
    struct slice from, to;
    /* The next revision to send. The hub does not advance it while the watcher
     * is SYNCED. */
    int64_t next;
    struct event_options options;

    /* Only the hub changes these. */
    int64_t first; /* `next` when the watcher was added */
    enum watcher_state { WATCHER_SYNCED, WATCHER_UNSYNCED } state;
    /*
     * True if the watcher is unsynced only because a previous value was not in
     * memory (cold). Then `pin` protects its revisions from compaction.
     */
    bool is_pinned;
    struct kv_pin pin;
    struct hub_stream *stream;
    struct watch_range *range;
    TAILQ_ENTRY(watcher) range_link, unsynced_link;
};

struct hub_config {
    struct node *node;         /* borrowed */
    struct kvhistory *history; /* borrowed */
    void *context;
    /*
     * The maximum size of the events that are encoded in one step for synced
     * watchers. Watchers beyond that become unsynced, and their events are
     * encoded incrementally. 0 means 4 MiB.
     */
    size_t packed_bytes_max;
    /* Returns true if the stream can queue a batch that needs size bytes of
     * memory. After false, the owner must call hub_resume() when there is
     * space. */
    bool (*has_space)(void *context, struct hub_stream *s, size_t size);
    /* Send events to the watcher. batch is borrowed for the call. */
    void (*send)(void *context, struct watcher *w,
                 const struct event_batch *batch);

    /* Only the following two callbacks may add or remove watchers. */

    /* The next batch of w was dropped, because it needs at least `bytes` of
     * memory, and the client's share does not have that much. The batch is read
     * again after hub_resume(). */
    void (*on_rejected)(void *context, struct watcher *w, size_t bytes);
    /* The next revision of w is compacted. The hub has removed w. */
    void (*on_compacted)(void *context, struct watcher *w, int64_t compacted);
};

/* config is copied. */
struct hub *hub_new(const struct hub_config *config);
void hub_free(struct hub *h); /* removes all watchers; accepts NULL */

/* memory is borrowed as long as s has watchers. */
void hub_stream_init(struct hub *h, struct hub_stream *s,
                     struct budget *memory);
/* Call this when the stream may have space or memory again. */
void hub_resume(struct hub_stream *s);

void hub_add(struct hub_stream *s, struct watcher *w);
void hub_remove(struct watcher *w);

/* Assert the invariants of the hub, in O(n). For tests and the simulator. */
void hub_check(struct hub *h);

#endif
