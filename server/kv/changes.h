/*
 * changes.h - lists the changes of a range of keys, in the order of their
 * revisions: for a watcher that starts in the past.
 *
 *     changes_init()    from which revision to which
 *     changes_walk()    one step through the index; repeat it while it is true
 *     changes.list      the oldest of these changes, in whole revisions
 *
 * The walk visits only keys that changed since the first revision to list. The
 * list has a limit: it ends with the revision changes.to, and the next walk
 * starts after that revision. Writes between two steps have higher revisions,
 * so they do not affect the list. Main thread.
 */
#ifndef PAWL_CHANGES_H
#define PAWL_CHANGES_H

#include "server/kv/kv.h"

/* One change. kv_find_put() returns the key-value pair that it wrote. */
struct change {
    int64_t mod_revision;
    /* The sub-revision: the position of the change within its revision. */
    uint32_t sub;
    bool deleted;
    struct slice key; /* in the arena of the list */
};

struct changes {
    struct buffer key, end; /* the range of keys; end is unused if open */
    /* The range has no upper bound. */
    bool open;
    /* The revisions to list. The walk lowers `to` if there are too many
     * changes. */
    int64_t from, to;
    /*
     * The limit of the list: about this many changes, plus the remaining
     * changes of the last listed revision.
     */
    size_t max;
    size_t key_bytes_max; /* beyond this size of the arena, max is lowered */
    size_t n_visited;     /* the records that this walk has visited */
    struct buffer next; /* the key where the walk continues; empty: the first */
    struct change *list;
    size_t n, capacity;
    size_t n_sorted; /* at the end of a walk, it equals n */
    /*
     * The number of changes that were dropped from the list, but whose keys are
     * still in the arena.
     */
    size_t n_removed;
    struct arena arena;
};

/* Prepare to list the changes of the keys in [key, end), or from key on if open
 * is set. `to` must be at most kv_revision(). */
void changes_init(struct changes *c, struct slice key, struct slice end,
                  bool open, int64_t from, int64_t to);
/* After a walk, prepare the next one, for the following revisions up to `to`.
 * If the range has many keys, it may use spare_bytes more for its list, and as
 * much for its keys. */
void changes_continue(struct changes *c, int64_t to, size_t spare_bytes);
void changes_release(struct changes *c);
/* The memory that c has allocated, with all its copies of keys. */
size_t changes_bytes(const struct changes *c);
/* Take one step, and add its work (task.h) to *work. Returns true if more steps
 * are needed. */
bool changes_walk(struct changes *c, const struct kv *kv, size_t *work);

/*
 * Set *pair to the pair that the change at (mod_revision, sub) wrote. Its key
 * and value point into the store, and are valid until the next write. Returns
 * false if only state.db has the value.
 */
bool kv_find_put(const struct kv *kv, struct slice key, int64_t mod_revision,
                 uint32_t sub, Mvccpb__KeyValue *pair);
/* Returns true if the change at (mod_revision, sub) belongs to key. */
bool kv_has_change(const struct kv *kv, struct slice key, int64_t mod_revision,
                   uint32_t sub);
/* Get the position of the last change of key before mod_revision. Returns false
 * if that change is a delete, or does not exist. */
bool kv_find_previous(const struct kv *kv, struct slice key,
                      int64_t mod_revision, int64_t *previous, uint32_t *sub);

#endif
