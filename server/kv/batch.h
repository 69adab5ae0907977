/*
 * batch.h - the key-value pairs that one step of a long read has taken from the
 * store, until they are encoded. Range scans (scan.h) and unsynced watchers
 * read them this way.
 *
 * A pair whose value is in memory is copied, because later writes change the
 * store. For any other pair, only the key and the position (revision and
 * sub-revision) are known. Such a pair is "absent" until it is fetched from
 * state.db. Pairs are taken in the order in which they were added.
 *
 *     batch_add() ... --> batch_take() ... --> empty
 *                           |        ^
 *                           v        |
 *                          batch_fetch()     if the next pair is absent
 *
 * The size of an old value is not known before it is read. So one fetch
 * may complete only some pairs, and its memory is reused by the next one. One
 * thread uses a batch at a time.
 */
#ifndef PAWL_BATCH_H
#define PAWL_BATCH_H

#include "server/kv/kv.h"

#define BATCH_PAIRS_MAX 128

struct batch {
    struct batch_pair *pairs[BATCH_PAIRS_MAX];
    /*
     * The number of pairs that were added, and how many of them batch_take()
     * has returned.
     */
    size_t n, n_taken;
    bool has_fetched; /* set by batch_fetch(), cleared by the cache */

    /* Memory for batch_add(), and for the pairs of the last fetch. */
    struct arena copied, fetched;
};

void batch_init(struct batch *b);
void batch_release(struct batch *b);
size_t batch_bytes(const struct batch *b);

/* The number of pairs that were not taken yet. */
size_t batch_count(const struct batch *b);
/* Free the pairs, before new ones are added. All of them must have been
 * taken. */
void batch_reset(struct batch *b);
/*
 * Add a copy of `pair`. If it is absent, only its key and mod_revision are set.
 * mod_revision and sub (the sub-revision) locate it in state.db.
 */
void batch_add(struct batch *b, const Mvccpb__KeyValue *pair, bool is_absent,
               uint32_t sub);
/* Returns true if the batch has n more pairs, and none of them is absent. */
bool batch_has(const struct batch *b, size_t n);
/* The next pair, which must not be absent; valid until a reset or a fetch. */
Mvccpb__KeyValue *batch_take(struct batch *b);

/* Fills in the pair that was put at pair->mod_revision and sub, with memory of
 * the arena. Returns false on failure. */
typedef bool batch_reader(void *context, int64_t sub, struct arena *arena,
                          Mvccpb__KeyValue *pair);
/*
 * Read absent pairs, about 256 KiB of them, and add the work (task.h) to *work.
 * A fetch ends after an even number of pairs, because an event may have two.
 * The pairs of the last fetch must have been taken. Returns false if read()
 * fails.
 */
bool batch_fetch(struct batch *b, batch_reader *read, void *context,
                 size_t *work);
/* Iterate over the pairs of the last fetch; *at must start as 0. Returns the
 * next pair and sets *sub, or returns NULL at the end. */
const Mvccpb__KeyValue *batch_next_fetched(const struct batch *b, size_t *at,
                                           uint32_t *sub);

#endif
