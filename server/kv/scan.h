/*
 * scan.h - reads a range incrementally: large ranges, and all ranges of an old
 * revision. The response shows the store at one revision, even if keys are
 * written between two steps.
 *
 * A step copies the next key-value pairs in key order into a batch (batch.h),
 * and filters and encodes them; or it sorts. If pairs are left in the batch
 * after a step, their values are only in state.db, and the caller fetches them
 * before the next step. statedb/cursor.h is that caller. Main thread.
 */
#ifndef PAWL_SCAN_H
#define PAWL_SCAN_H

#include "server/kv/batch.h"

struct scan;

/*
 * read->rq is borrowed until the last step. Returns NULL if the request is
 * rejected. Then *st is an error of kv_check_range(), ST_FUTURE_REVISION or
 * ST_COMPACTED.
 */
struct scan *scan_new(const struct kv *kv, const struct kv_read *read,
                      enum status *st);
/*
 * Free the scan incrementally, because a scan that sorts may hold a million
 * pairs. Returns false if only some were freed. The caller must then call it
 * again, and no other function of the scan.
 */
bool scan_free(struct scan *s, size_t work_max);

/*
 * Do about work_max units of work (task.h), and return how many. The next part
 * of the response, which has no header, is appended to out. b must be the same
 * batch in all steps, and empty before the first.
 */
size_t scan_step(struct scan *s, const struct kv *kv, struct batch *b,
                 struct buffer *out, size_t work_max);
/*
 * Returns true if the scan has passed its last key, so that no later step reads
 * the store.
 */
bool scan_has_walked(const struct scan *s);
bool scan_is_done(const struct scan *s);

/* True if a compaction has removed changes that this scan may still have to
 * read. Then it cannot continue. */
bool scan_is_compacted(const struct scan *s, const struct kv *kv);
/* The memory that the scan uses, without the batch and the response. */
size_t scan_bytes(const struct scan *s);
/* The number of pairs that the scan has collected for the response. */
size_t scan_count_collected(const struct scan *s);

#endif
