/*
 * guard.h - guarded prefixes: the keys below such a prefix are written only by
 * commands that have the fencing token of a holder of the guard's lock.
 * command.c checks that.
 *
 * No prefix begins with another one. So the guards that a range of keys
 * touches are neighbours in the order of prefixes. Main thread.
 */
#ifndef PAWL_GUARD_H
#define PAWL_GUARD_H

#include "proto/base/base.h"
#include "proto/base/status.h"

/* These limits bound the work of a check. The status messages repeat them. */
#define GUARDS_MAX 1000
#define GUARD_NAME_BYTES_MAX 1024

struct guard {
    struct slice prefix, lock;
};

/* The set of guards; all zero is the empty set. It owns the bytes of its
 * guards. */
struct guards {
    struct guard *list; /* ascending by prefix */
    size_t n;
    /*
     * For each guard, the index of the next guard that has a different lock, or
     * n. So a check need not visit each guard of a range.
     */
    uint16_t next_lock[GUARDS_MAX];
};

void guards_release(struct guards *gs);

/*
 * Returns the index of the first guard that covers key or comes after it, or
 * gs->n if there is none.
 */
size_t guards_seek(const struct guards *gs, struct slice key);
/* Returns true if g covers a key of the range, which is given as in a request
 * of etcd. g must not come before guards_seek(key). */
bool guard_touches(const struct guard *g, struct slice key,
                   struct slice range_end);

/* Returns ST_INVALID_GUARD_PREFIX or ST_INVALID_GUARD_LOCK if the size of the
 * prefix or of the lock name is invalid. Returns ST_GUARD_COVERS_LOCK if the
 * prefix overlaps the queue of the lock, which could then never be acquired. */
enum status guard_check(const struct guard *g);
/* The first guard whose prefix overlaps this one, or NULL. */
const struct guard *guards_find_overlap(const struct guards *gs,
                                        struct slice prefix);
/*
 * Add a copy of g. The statuses are those of guard_check(), ST_GUARD_OVERLAP
 * and ST_TOO_MANY_GUARDS.
 */
enum status guards_add(struct guards *gs, const struct guard *g);
/* Returns false if no guard has exactly this prefix. */
bool guards_remove(struct guards *gs, struct slice prefix);

#endif
