/*
 * catchup.h - reads the events that one watcher missed: those of revisions that
 * are already applied. Each step does a bounded amount of work.
 *
 *      .-> FIND    the next changes, in the index (kv/changes.h)
 *      |     v
 *      |   COLLECT their values, as a cursor does (kv/batch.h): from memory; or
 *      |     |  ^
 *      |     v  |
 *      |   FETCH   from state.db, on the history thread
 *      |     |
 *      `---- v     a batch of whole revisions, to be sent
 *
 * Protocol: catchup_new(), then catchup_step() until catchup_is_done().
 * Memory: up to 8,192 changes and a batch of 256 KiB, or of one revision if
 * that is larger. For a range with many keys, twice the spare_bytes() more.
 * Main thread.
 */
#ifndef PAWL_CATCHUP_H
#define PAWL_CATCHUP_H

#include "server/state/applier.h"
#include "server/watch/events.h"

struct kvhistory;
struct catchup;

struct catchup_config {
    struct kvhistory *history; /* borrowed */
    struct applier *applier;   /* borrowed */
    struct slice from, to;     /* keys, as in struct interval_node; borrowed */
    int64_t first, last;       /* the revisions to read, inclusive */
    struct event_options options;
    /* A struct kv_pin keeps all revisions from first - 1 on readable. */
    bool is_pinned;

    /*
     * Called when values have arrived from state.db, so that the next step can
     * be taken.
     */
    void (*on_fetched)(void *context);
    /* Returns the memory that may be used to make the search faster. May be
     * NULL. */
    size_t (*spare_bytes)(void *context);

    void *context;
};

/* As kv_compacted_in(), for keys as in struct interval_node. */
int64_t catchup_compacted(const struct kv *kv, struct slice from,
                          struct slice to);

/* config is copied. */
struct catchup *catchup_new(const struct catchup_config *config);
/* After this call, on_fetched is not called any more. cu may be NULL. */
void catchup_free(struct catchup *cu);

enum [[nodiscard]] catchup_result {
    CATCHUP_MORE,     /* not complete: take the next step */
    CATCHUP_FETCHING, /* take the next step after on_fetched */
    CATCHUP_BATCH,    /* *batch is to be sent; valid until the next call */
    /* A snapshot was installed or revisions were compacted meanwhile. Free this
     * object and start again after the last batch. */
    CATCHUP_OUTDATED,
};
/* Take one step, and add its work (task.h) to *work. */
enum catchup_result catchup_step(struct catchup *cu, struct event_batch *batch,
                                 size_t *work);
/* The memory that the catch-up uses, including its batch. */
size_t catchup_bytes(const struct catchup *cu);
/* True if the last batch reached config.last. */
bool catchup_is_done(const struct catchup *cu);

#endif
