/*
 * scan.h - reads a range in steps: large ranges, and all ranges of an old
 * revision. The response shows the store at one revision, even if keys are
 * written between two steps.
 *
 *                 .-> FETCH ---.     values that only state.db has
 *     scan_new() WALK          v
 *                 ^`--------> PACK --> DONE
 *                 `-----------'
 *
 * WALK   scan_walk(), on the main thread, copies the next pairs of the range
 * FETCH  the values of some pairs are only in state.db: see scan_absent()
 * PACK   scan_pack() filters, sorts, limits and encodes the pairs
 * DONE   scan_take_packed()
 *
 * One thread uses a scan at a time. scan_new() and scan_walk() read the store,
 * so they run on the main thread; all other functions run on any thread.
 */
#ifndef PAWL_SCAN_H
#define PAWL_SCAN_H

#include "server/kv/kv.h"

struct scan;

enum scan_state { SCAN_WALK, SCAN_FETCH, SCAN_PACK, SCAN_DONE };

/*
 * read->rq is copied. The response is appended to packed, which is taken. NULL:
 * the request is refused; *st is the error, as for kv_range().
 */
struct scan *scan_new(const struct kv *kv, const struct kv_read *read,
                      struct buffer *packed, enum status *st);
void scan_free(struct scan *s); /* NULL is fine */

enum scan_state scan_state(const struct scan *s);
/* The revision of the store when the scan started: for the response header. */
int64_t scan_revision(const struct scan *s);
/* True if a compaction has removed changes that this scan may still have to
 * read. Then it cannot continue. */
bool scan_is_compacted(const struct scan *s, const struct kv *kv);
/* The memory that it uses, roughly. */
size_t scan_bytes(const struct scan *s);
/* How many pairs of the response it has collected, without the last batch. */
size_t scan_count_collected(const struct scan *s);

void scan_walk(struct scan *s, const struct kv *kv);

/* A pair whose value is only in state.db. Its position is valid for state.db at
 * the applied index of the walk, or any later one. */
struct scan_absent {
    int64_t mod_revision, sub;
    Mvccpb__KeyValue *pair; /* key and mod_revision are filled in */
};

/* The next one to fetch; NULL unless in FETCH. */
const struct scan_absent *scan_absent(const struct scan *s);
/* The pair is complete: create_revision, version, lease and value were set, in
 * memory of scan_arena(). */
void scan_fetched(struct scan *s);
struct arena *scan_arena(struct scan *s);

void scan_pack(struct scan *s);

/* The encoded RangeResponse without its header, after the bytes that scan_new()
 * got. The caller releases it. */
struct buffer scan_take_packed(struct scan *s);
/*
 * For a scan in_pieces, in WALK: the bytes that were encoded since the last
 * call. So the scan never holds more than one batch. scan_take_packed() then
 * returns the last piece. If the scan sorts, all pairs are in the last piece.
 */
struct buffer scan_take_piece(struct scan *s);
/* Stop, in any state, and return only the bytes that scan_new() got. After
 * this, the scan can only be freed. */
struct buffer scan_give_up(struct scan *s);

#endif
