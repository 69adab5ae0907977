/*
 * hub.h - sends each watcher the events of its keys: each event once, in the
 * order of revisions, and all events of a revision together.
 *
 * The hub keeps one number for a watcher: the next revision to send. A watcher
 * is CURRENT (in etcd: synced) or BEHIND (in etcd: unsynced):
 *
 *     CURRENT  it has all events, and receives new ones when they are applied
 *     BEHIND   catchup.h reads the events that it missed
 *
 *          start in the past                            start now, or later
 *                 |                                              |
 *                 v        all events up to now were sent        v
 *              BEHIND --------------------------------------> CURRENT
 *                    <--------------------------------------
 *                      no room to send; a large delete is being written;
 *                      large events; a snapshot was installed
 *
 * So nothing is queued for a slow client. Main thread.
 */
#ifndef PAWL_HUB_H
#define PAWL_HUB_H

#include <event2/event.h>
#include <sys/queue.h>

#include "server/node/node.h"
#include "server/watch/events.h"

struct kvhistory;
struct hub;

/* The owner embeds it, sets the first part and leaves the rest zero. It must
 * exist until hub_remove() or on_compacted. */
struct watcher {
    struct slice from, to; /* keys, as in struct interval_node; hub_add()
                              replaces them by copies of its own */
    int64_t next;          /* the next revision to send */
    struct event_options options;

    /* Private to the hub. */
    enum watcher_state {
        WATCHER_CURRENT,
        WATCHER_READY,    /* behind: its next step is scheduled */
        WATCHER_WAITING,  /* behind: too many others are catching up */
        WATCHER_DEFERRED, /* behind: another one builds a large batch */
        WATCHER_FETCHING, /* behind: state.db is being read */
        WATCHER_BLOCKED,  /* behind: no room to send */
        WATCHER_PENDING,  /* behind: a large delete is still being written */
    } state;
    struct hub *hub;
    struct watch_range *range;
    struct catchup *catchup; /* NULL: none in progress */
    TAILQ_ENTRY(watcher) range_link, queue;
};

struct hub_config {
    struct event_base *base;   /* borrowed */
    struct node *node;         /* borrowed */
    struct kvhistory *history; /* borrowed */
    /* How many watchers catch up at the same time; 0: 32. This limits memory:
     * see catchup.h. */
    size_t catchups_max;
    void *context;
    /* Only on_compacted and check_size may add or remove watchers. */
    bool (*has_room)(void *context, struct watcher *w);
    /* batch is borrowed for the call. */
    void (*send)(void *context, struct watcher *w,
                 const struct event_batch *batch);
    /* The next revision of w is compacted. The hub has removed w. */
    void (*on_compacted)(void *context, struct watcher *w, int64_t compacted);
    /* The next batch of w has at least so many bytes, which are several MiB.
     * False: that is too much, and the owner has removed w. NULL: no limit. */
    bool (*check_size)(void *context, struct watcher *w, size_t bytes);
};

/* config is copied. */
struct hub *hub_new(const struct hub_config *config);
void hub_free(struct hub *h); /* removes all watchers. NULL is fine. */

void hub_add(struct hub *h, struct watcher *w);
void hub_remove(struct watcher *w);
/* There is room to send again. Does nothing unless the watcher is BLOCKED. */
void hub_resume(struct watcher *w);
void hub_resume_all(struct hub *h);
/* The revision up to which CURRENT watchers have all events. */
int64_t hub_revision(const struct hub *h);

#endif
