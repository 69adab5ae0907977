/*
 * watch.h - one watch, compared with the model (O9): each event once, in the
 * order of revisions, all events of a revision in one response, nothing
 * missing; a progress response comes after all that it covers; a watch is
 * canceled for a compaction only if its next revision was compacted for its
 * keys, and always if that was so at its creation. Fragments
 * of a response are joined: nothing else of the watch comes between them, and
 * each is as small as it should be.
 *
 * The watch continues after its stream has ended, from the next revision, as
 * client libraries do. So nothing may be missing over the whole run.
 */
#ifndef TESTS_SIM_WATCH_H
#define TESTS_SIM_WATCH_H

#include "etcd/rpc.pb-c.h"
#include "tests/sim/model/model.h"

struct cluster;

struct watch {
    enum watch_state {
        WATCH_NEW,       /* to be created with the next request */
        WATCH_ASKED,     /* waits for the response */
        WATCH_RUNNING,   /* */
        WATCH_CANCEL,    /* to be canceled with the next request */
        WATCH_CANCELING, /* waits for the response */
    } state;
    bool is_compacted; /* it is created again after the cancellation */
    uint64_t order;    /* requests are answered in this order */
    int64_t id, chosen_id;
    /* An empty end selects a single key. */
    char key[MODEL_KEY_SIZE], end[MODEL_KEY_SIZE];
    bool prev_kv, no_put, no_delete, fragment;
    bool is_joining; /* more fragments of a response follow */
    int64_t next;    /* revision; 0: the one after its creation */
    /* The compacted revisions of its keys and of the cluster, at the member
     * and the time of its creation. */
    int64_t compacted, cluster_compacted;
    size_t at; /* changes before this one in model.past have been processed */
};

void watch_draw(struct cluster *c, struct watch *w);
/*
 * Prepare the watch to be created again, after a cancel or the end of its
 * stream.
 */
void watch_restart(struct watch *w);
/* Check a response with events. */
void watch_check_events(struct cluster *c, struct watch *w,
                        const Etcdserverpb__WatchResponse *rs);
void watch_check_progress(struct cluster *c, struct watch *w, int64_t revision);
void watch_check_compacted(struct cluster *c, struct watch *w,
                           int64_t compacted);
/* Has the watch received all committed changes? */
bool watch_is_complete(const struct cluster *c, struct watch *w);

#endif
