/*
 * retention.h - the retained prefixes, whose history outlives the compactions
 * of the cluster, and the gaps that recoveries have left in that history.
 *
 *     revision   1 ..... 40 ......... 70 | gap | 900 ...... 950 ...... 990
 *     shop/              |============== |     | =====================|
 *     other keys                                            |=========|
 *
 * A prefix has its own compacted revision, here 40. It starts at that of the
 * cluster, and only rises. The keys under the prefix can be read from the lower
 * of the two on, except in a gap. No prefix begins with another one.
 *
 * A recovery skips revisions that the old cluster may have used, and compacts
 * the cluster past them. A prefix is not compacted, so it needs the gap to tell
 * a lost revision from one at which its keys did not change.
 *
 * This is only the set. compact.c applies it to the store. Main thread.
 */
#ifndef PAWL_RETENTION_H
#define PAWL_RETENTION_H

#include "proto/base/base.h"
#include "proto/base/status.h"

/* The status messages repeat these limits. */
#define RETENTION_PREFIXES_MAX 64
#define RETENTION_PREFIX_BYTES_MAX 1024

/*
 * One row of the table retention in state.db. The first two fields identify it.
 *
 *     low   prefix   high
 *     0     shop/    the compacted revision of this prefix; -1: none yet
 *     70    empty    a gap: the revisions above low and below high are lost
 *     0     empty    the limit for the history of all prefixes, in bytes
 */
struct retention_row {
    int64_t low;
    struct slice prefix;
    int64_t high;
    bool is_removed; /* only a prefix can be removed */
};

struct retained {
    struct slice prefix;
    struct slice end; /* the first key after the prefix; empty: there is none */
    int64_t compacted;

    /* The remaining fields are not replicated; see historysize.c. */
    size_t old_bytes, deleted_bytes;
    bool is_measured;
    struct buffer measured_to;
};

struct retention_gap {
    int64_t low, high; /* both of these revisions can be read */
};

/* All zero is the empty set. It owns the bytes of its prefixes. */
struct retention {
    struct retained *prefixes; /* in ascending order */
    size_t n_prefixes;
    struct retention_gap *gaps; /* in ascending order */
    size_t n_gaps;
    int64_t limit_bytes; /* see server/node/retention.c; 0: not set yet */
    uint64_t n_changes;  /* counts the changes of prefixes; not replicated */
};

void retention_release(struct retention *r);

/* ---- prefixes ------------------------------------------------------------ */

/* The pointers that these functions return are valid until retention_set(). */

/* Returns the prefix that key begins with, or NULL. */
struct retained *retention_find(const struct retention *r, struct slice key);
/* Returns the prefix that contains the whole range, or NULL. The range is given
 * as in a request of etcd. */
const struct retained *retention_find_range(const struct retention *r,
                                            struct slice key,
                                            struct slice range_end);
/* Returns the first prefix that equals this one, begins with it, or is its
 * beginning; or NULL. */
const struct retained *retention_find_overlap(const struct retention *r,
                                              struct slice prefix);

/*
 * Returns ST_OK if the prefix is retained or can be added. Otherwise it returns
 * ST_INVALID_RETENTION_PREFIX, ST_RETENTION_OVERLAP or ST_TOO_MANY_RETAINED.
 */
enum status retention_check(const struct retention *r, struct slice prefix);

/* The size of the overwritten and deleted keys under a prefix, in bytes. */
static inline size_t retained_bytes(const struct retained *p)
{
    return p->old_bytes + p->deleted_bytes;
}

/* ---- gaps ---------------------------------------------------------------- */

/* Returns the end of the gap in which this revision is lost, or the revision
 * itself if it is not lost. */
int64_t retention_skip_gap(const struct retention *r, int64_t revision);
/* Returns true if a recovery may have lost the revision after this one. */
bool retention_precedes_loss(const struct retention *r, int64_t revision);
/*
 * Set *row to the gap for a recovery that raises the revision from low to high.
 * If the last gap ends at low, the row extends it. Returns false if no gap is
 * needed, because no prefix is retained.
 */
bool retention_make_gap(const struct retention *r, int64_t low, int64_t high,
                        struct retention_row *row);

/* ---- changing ------------------------------------------------------------ */

/* Add, replace or remove a row, whose prefix is copied. Returns false, and
 * changes nothing, if the row is invalid. Gaps must be set in their order. */
bool retention_set(struct retention *r, const struct retention_row *row);

#endif
