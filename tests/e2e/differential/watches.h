/*
 * watches.h - the same watches on both servers, on one stream each.
 *
 * Servers choose how they distribute events over responses, and when they send
 * them. So the events of each watch are compared, not the responses, and
 * watches_settle() waits for the last ones.
 */
#ifndef E2E_WATCHES_H
#define E2E_WATCHES_H

#include "tests/e2e/differential/pair.h"

#define WATCHES_MAX 20 /* that one stream ever has */

/* A watch on one server. */
struct watch_seen {
    int64_t id, created_revision;
    size_t n_canceled; /* after a compaction, the client can cancel it again */
    int64_t canceled_revision, compact_revision;
    char reason[128];
    Mvccpb__Event **events;
    size_t n_events;
    int64_t last; /* revision of the last event */
};

struct watches;

struct watch_side {
    struct watches *owner;
    struct call call;
    struct watch_seen seen[WATCHES_MAX];
    size_t n_created;
    int64_t progress[WATCHES_MAX]; /* revisions of responses to progress
                                      requests */
    size_t n_progress;
    char problem[128]; /* a rule that this server has broken */
};

/* A watch as it was requested from both servers. */
struct watch_asked {
    uint8_t key[8], end[8];
    size_t key_size, end_size; /* end as in the request */
    int64_t start;
    bool no_put, no_delete, fragment;
    bool is_canceled;   /* by the client */
    size_t n_canceled;  /* responses that must come then */
    int64_t awaited[2]; /* the last events that are sure to come: a put and a
                           delete */
};

struct watches {
    struct pair *pair;
    struct watch_side sides[BOTH];
    struct watch_asked asked[WATCHES_MAX];
    size_t n;
    int64_t revision; /* of the last write */
};

void watches_open(struct watches *w, struct pair *p);
void watches_close(struct watches *w);

/* This function and the following ones return false on a timeout. */
bool watches_create(struct watches *w, Etcdserverpb__WatchCreateRequest *rq);
/*
 * Cancel watch i, or a watch that does not exist. If the watch started in the
 * past, call watches_settle() first.
 */
bool watches_cancel(struct watches *w, size_t i);
/*
 * Request progress, and wait until both servers have handled the request. It
 * counts toward WATCHES_MAX.
 */
bool watches_ask_progress(struct watches *w);
/*
 * Put and delete a key of each watch, and wait until its events have arrived.
 * *revision gets the newest revision.
 */
bool watches_settle(struct watches *w, int64_t *revision);

/* Compare all responses so far. With print, print the differences. */
bool watches_are_same(struct watches *w, bool print);

/* How long to wait; WAIT_TIMEOUT_MS at first. */
extern uint64_t watches_timeout_ms;

#endif
