/*
 * watcher.h - clients that watch: a stream with several watches, at any member,
 * or one that observes an election. They read slowly at times, cancel and
 * create watches, and continue at another member when the stream has ended.
 */
#ifndef TESTS_SIM_WATCHER_H
#define TESTS_SIM_WATCHER_H

#include "tests/sim/clients/elections.h"
#include "tests/sim/clients/inbox.h"
#include "tests/sim/clients/watch.h"
#include "tests/sim/system/calls.h"

#define WATCHERS_MAX 4
#define WATCHES_MAX 4

struct watcher {
    struct cluster *cluster;
    struct client_call client_call;
    unsigned slot; /* the member's slot */
    enum { WATCHER_IDLE, WATCHER_OPENING, WATCHER_OPEN, WATCHER_LEAVING } state;
    struct watch watches[WATCHES_MAX];
    size_t n_watches; /* 0: it observes an election */
    struct observed observed;
    uint64_t n_asked;
    struct inbox inbox;
    /*
     * A stream has no metadata, as with etcd's clients, or only hasleader, or
     * both items, as with pawl's libraries.
     */
    struct stream_metadata metadata;
    bool wants_progress;
    bool member_has_diverged; /* so its messages are not checked */
    bool request_due;
};

void watchers_init(struct cluster *c);
void watchers_release(struct cluster *c);
/* EVENT_WATCH: a message arrives, or the client's next action is due. */
void watcher_wake(struct cluster *c, const struct event *e);
/*
 * EVENT_WATCH_REQUEST reaches a member, or is rejected because no process runs.
 */
void watcher_request(struct process *p, uint64_t number);
void watcher_reject(struct cluster *c, uint64_t number);
/* The state of this member has diverged from that of the cluster. */
void watchers_distrust(struct cluster *c, const struct process *p);
/* Have all watchers received all events? */
bool watchers_are_complete(const struct cluster *c);
/* Make all watchers close their streams. */
void watchers_end(struct cluster *c);
bool watchers_are_gone(const struct cluster *c);

#endif
