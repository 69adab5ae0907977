/*
 * catchup.c - see catchup.h.
 */
#include "server/watch/catchup.h"

#include <stdlib.h>

#include "proto/base/bytes.h"
#include "server/kv/changes.h"
#include "server/statedb/kvhistory.h"

/* A batch ends with the revision that reaches one of these limits. */
#define BATCH_EVENTS 1000
#define BATCH_BYTES ((size_t)256 << 10)
/* The work of one step (task.h). The values of a step are fetched together, so
 * small steps would need a fetch for every few events. */
#define STEP_WORK 512

/*
 *     FINDING --> ENCODING <--> RETURNED
 *        ^                         |
 *        '-------------------------' `found` is used up, but revisions remain
 */
enum catchup_state {
    FINDING,  /* `found` is not complete */
    ENCODING, /* the next batch of events is being built */
    RETURNED, /* the caller has received that batch */
};

struct catchup {
    struct catchup_config config;
    enum catchup_state state;
    /* The changes that the watcher has missed. */
    struct changes found;
    /* Positions in found.list. The changes before `at` are encoded. The batch
     * has the key-value pairs of the changes from `at` up to `collected`. */
    size_t at, collected;
    struct history_batch *batch;
    /*
     * The memory of `batch` before its last fetch. It cannot be measured while
     * the history thread uses the batch.
     */
    size_t batch_bytes;

    struct buffer packed; /* the events for the caller */
    /*
     * If the events were returned to the caller and are large, `shared` owns
     * them instead of `packed`.
     */
    struct shared *shared;
    /* The number of events that are encoded. */
    size_t n_packed;
};

/* ---- new, free ----------------------------------------------------------- */

struct catchup *catchup_new(const struct catchup_config *config)
{
    struct catchup *cu = mem_alloc(1, sizeof(*cu));

    cu->config = *config;
    cu->batch = history_batch_new(config->history, (uint64_t)config->first,
                                  config->on_fetched, config->context);
    changes_init(&cu->found, config->from, config->to,
                 config->to.data == nullptr, config->first, config->last);
    return cu;
}

void catchup_free(struct catchup *cu)
{
    if (cu == nullptr) {
        return;
    }
    changes_release(&cu->found);
    history_batch_free(cu->batch);
    buffer_release(&cu->packed);
    shared_release(cu->shared);
    free(cu);
}

/* ---- events -------------------------------------------------------------- */

int64_t catchup_compacted(const struct kv *kv, struct slice from,
                          struct slice to)
{
    const struct slice open = {(const uint8_t *)"", 1};

    return kv_compacted_in(kv, from, to.data != nullptr ? to : open);
}

/* Revisions below this one must not be read. */
static int64_t compacted_revision(const struct catchup *cu)
{
    const struct catchup_config *c = &cu->config;

    return c->is_pinned
               ? c->first - 1
               : catchup_compacted(applier_kv(c->applier), c->from, c->to);
}

/* Add the pair that was put at this position to the batch. Returns the work. */
static size_t collect_put(struct catchup *cu, struct slice key,
                          int64_t mod_revision, uint32_t sub, bool exists)
{
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;
    bool is_absent;

    pair.key = bytes_of(key);
    pair.mod_revision = mod_revision;
    is_absent = exists && !kv_find_put(applier_kv(cu->config.applier), key,
                                       mod_revision, sub, &pair);
    batch_add(history_batch_pairs(cu->batch), &pair, is_absent, sub);
    return kv_pair_work(&pair);
}

/*
 * Add the pairs of the next changes to the batch. An event has one pair, or two
 * with prev_kv. The second is the pair as of the previous revision. Its
 * mod_revision is 0 if the key did not exist then, or if that revision is
 * compacted (WAT20). Returns the work.
 */
static size_t collect(struct catchup *cu)
{
    const struct kv *kv = applier_kv(cu->config.applier);
    struct batch *b = history_batch_pairs(cu->batch);
    size_t work = 0;

    batch_reset(b);
    while (cu->collected < cu->found.n && work < STEP_WORK &&
           batch_count(b) + 2 <= BATCH_PAIRS_MAX) {
        const struct change *c = &cu->found.list[cu->collected++];
        int64_t revision = 0;
        uint32_t sub = 0;

        if (!event_is_wanted(cu->config.options, c->deleted)) {
            work++;
            continue;
        }
        work += collect_put(cu, c->key, c->mod_revision, c->sub, !c->deleted);
        if (cu->config.options.prev_kv) {
            bool exists =
                c->mod_revision - 1 >= compacted_revision(cu) &&
                kv_find_previous(kv, c->key, c->mod_revision, &revision, &sub);

            work += collect_put(cu, c->key, exists ? revision : 0, sub, exists);
        }
    }
    return work;
}

/* Returns true if the events have reached a limit, and their last revision is
 * complete. */
static bool is_full(const struct catchup *cu)
{
    const struct change *next = &cu->found.list[cu->at];

    return (cu->n_packed >= BATCH_EVENTS || cu->packed.size >= BATCH_BYTES) &&
           (cu->at == cu->found.n ||
            next[-1].mod_revision != next->mod_revision);
}

/* Encode the collected changes as events. Returns false if a value of the next
 * event must be fetched first. */
static bool pack(struct catchup *cu)
{
    const struct event_options options = cu->config.options;
    struct batch *b = history_batch_pairs(cu->batch);

    for (; cu->at < cu->collected && !is_full(cu); cu->at++) {
        const struct change *c = &cu->found.list[cu->at];
        const Mvccpb__KeyValue *pair;
        struct event_parts event;

        if (!event_is_wanted(options, c->deleted)) {
            continue;
        }
        if (!batch_has(b, options.prev_kv ? 2 : 1)) {
            return false;
        }
        pair = batch_take(b);
        if (c->deleted) {
            event_delete(&event, c->key, c->mod_revision);
        } else {
            event_put(&event, pair);
        }
        if (options.prev_kv && (pair = batch_take(b))->mod_revision != 0) {
            event_set_previous(&event, pair);
        }
        events_pack(&cu->packed, &event, 1);
        cu->n_packed++;
    }
    if (batch_count(b) == 0) {
        batch_reset(b); /* the events have copies of all its pairs */
    }
    return true;
}

/* ---- steps --------------------------------------------------------------- */

/* Hands the encoded events to the caller. */
static void return_batch(struct catchup *cu, struct event_batch *batch)
{
    batch->revision = cu->at == cu->found.n
                          ? cu->found.to
                          : cu->found.list[cu->at - 1].mod_revision;
    batch->n = cu->n_packed;
    events_set_packed(batch, &cu->packed);
    cu->shared = batch->shared;
    ASSERT(cu->state == ENCODING);
    cu->state = RETURNED;
}

/* Discard the events that the caller has sent, and prepare the next batch. */
static void drop_batch(struct catchup *cu)
{
    ASSERT(cu->state == RETURNED);
    cu->state = ENCODING;
    shared_release(cu->shared);
    cu->shared = nullptr;
    cu->packed.size = cu->n_packed = 0;
    if (cu->at == cu->found.n && cu->found.to < cu->config.last) {
        const struct catchup_config *c = &cu->config;

        cu->state = FINDING;
        cu->at = cu->collected = 0;
        changes_continue(&cu->found, c->last,
                         c->spare_bytes != nullptr ? c->spare_bytes(c->context)
                                                   : 0);
    }
}

/* True if revisions were compacted that this object still has to read. A change
 * at the compacted revision is kept, but not the pair that it replaced. */
static bool is_compacted(const struct catchup *cu)
{
    return cu->found.from <= compacted_revision(cu);
}

enum catchup_result catchup_step(struct catchup *cu, struct event_batch *batch,
                                 size_t *work)
{
    size_t size_before;
    bool has_values;

    if (cu->state == RETURNED) {
        drop_batch(cu);
    }
    if (cu->state == FINDING) {
        if (!changes_walk(&cu->found, applier_kv(cu->config.applier), work)) {
            cu->state = ENCODING;
        }
        return CATCHUP_MORE;
    }
    if (!history_batch_is_valid(cu->batch, is_compacted(cu))) {
        return CATCHUP_OUTDATED;
    }
    if (cu->at == cu->collected) {
        *work += collect(cu);
    }
    size_before = cu->packed.size;
    has_values = pack(cu);
    *work += 1 + (cu->packed.size - size_before) / WORK_UNIT_BYTES;
    cu->batch_bytes = batch_bytes(history_batch_pairs(cu->batch));
    if (!has_values) {
        history_batch_fetch(cu->batch);
        return CATCHUP_FETCHING;
    }
    if (cu->at < cu->found.n && !is_full(cu)) {
        return CATCHUP_MORE;
    }
    return_batch(cu, batch);
    return CATCHUP_BATCH;
}

size_t catchup_bytes(const struct catchup *cu)
{
    return sizeof(*cu) + changes_bytes(&cu->found) + cu->batch_bytes +
           (cu->shared != nullptr ? shared_bytes(cu->shared).size
                                  : cu->packed.size);
}

bool catchup_is_done(const struct catchup *cu)
{
    return cu->state == RETURNED && cu->at == cu->found.n &&
           cu->found.to == cu->config.last;
}
