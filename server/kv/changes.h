/*
 * changes.h - lists the changes of a range of keys, in the order of their
 * revisions: for a watcher that starts in the past.
 *
 *     changes_init()    from which revision to which
 *     changes_walk()    one step through the index; repeat it while it is true
 *     changes.list      the first of these changes, all of each revision
 *
 * The walk visits only keys that changed since that revision. The list has a
 * limit: it ends with the revision changes.to, and the next walk starts after
 * that. Writes between two steps are newer and have no effect. Main thread.
 */
#ifndef PAWL_CHANGES_H
#define PAWL_CHANGES_H

#include "server/kv/kv.h"

/* One change. kv_find_put() returns the pair that it wrote. */
struct change {
    int64_t mod_revision;
    uint32_t sub;
    bool deleted;
    struct slice key; /* in the arena of the list */
};

struct changes {
    struct buffer key, end; /* of the interval; end is unused if open */
    bool open;
    int64_t from, to; /* revisions; to falls if there are too many changes */
    size_t
        max; /* how many changes to list, plus the rest of the last revision */
    struct buffer next; /* the key where the walk continues; empty: the first */
    struct change *list;
    size_t n, capacity;
    size_t n_removed; /* from the list; their keys are still in the arena */
    struct arena arena;
};

/* [key, end), or from key to the last key if open. to is at most
 * kv_revision(). */
void changes_init(struct changes *c, struct slice key, struct slice end,
                  bool open, int64_t from, int64_t to);
void changes_release(struct changes *c);
/* The memory that c has allocated, with all its copies of keys. */
size_t changes_bytes(const struct changes *c);
/* The work (task.h) is added to *work. */
bool changes_walk(struct changes *c, const struct kv *kv, size_t *work);

/*
 * Set *pair to the pair that the change at (mod_revision, sub) wrote. Its bytes
 * are in the store until the next write. False: the value is only in state.db.
 */
bool kv_find_put(const struct kv *kv, struct slice key, int64_t mod_revision,
                 uint32_t sub, Mvccpb__KeyValue *pair);
/* Is the change at (mod_revision, sub) one of key? */
bool kv_has_change(const struct kv *kv, struct slice key, int64_t mod_revision,
                   uint32_t sub);
/* The position of the last change of key before mod_revision. False if it was a
 * delete, or there is none. */
bool kv_find_previous(const struct kv *kv, struct slice key,
                      int64_t mod_revision, int64_t *previous, uint32_t *sub);

#endif
