/*
 * catchup.c - see catchup.h.
 */
#include "server/watch/catchup.h"

#include <stdlib.h>

#include "server/kv/changes.h"
#include "server/kv/scan.h"
#include "server/statedb/kvhistory.h"

/* A batch ends with the revision that reaches one of these limits. */
#define BATCH_EVENTS 1000
#define BATCH_BYTES ((size_t)256 << 10)
/* Limits of one step. The size of a value in state.db is not known before it is
 * read. So a step starts with few events, and the number grows while the values
 * are small. */
#define STEP_EVENTS_MAX 128u
#define STEP_EVENTS_MIN 8u
#define STEP_BYTES ((size_t)256 << 10)

struct catchup {
    struct kvhistory_fetch fetch; /* first */
    struct catchup_config config;
    bool fetching;  /* the history thread has the struct */
    bool abandoned; /* freed while fetching: fetched() frees the memory */
    bool finding;   /* found is not complete */
    struct changes found;
    size_t at; /* in found.list: the next one */

    /* The events of one step. absent lists the pairs that state.db has. */
    struct arena arena;
    struct event_parts parts[STEP_EVENTS_MAX];
    size_t n_parts, step_events;
    struct scan_absent absent[2 * STEP_EVENTS_MAX];
    size_t n_absent;

    struct buffer packed; /* the batch */
    size_t n_packed;
    bool returned; /* the caller has the batch */
};

/* ---- new, free ----------------------------------------------------------- */

static void find_from(struct catchup *cu, int64_t first)
{
    const struct catchup_config *c = &cu->config;

    cu->finding = true;
    cu->at = 0;
    changes_init(&cu->found, c->from, c->to, c->to.data == NULL, first,
                 c->last);
}

struct catchup *catchup_new(const struct catchup_config *config)
{
    struct catchup *cu = mem_alloc(1, sizeof(*cu));

    cu->config = *config;
    cu->step_events = STEP_EVENTS_MIN;
    arena_init(&cu->arena);
    find_from(cu, config->first);
    return cu;
}

void catchup_free(struct catchup *cu)
{
    if (cu == NULL) {
        return;
    }
    if (cu->fetching) {
        cu->abandoned = true; /* fetched() frees it */
        return;
    }
    changes_release(&cu->found);
    arena_release(&cu->arena);
    buffer_release(&cu->packed);
    free(cu);
}

/* ---- values from memory -------------------------------------------------- */

static void find_pair(struct catchup *cu, struct slice key,
                      int64_t mod_revision, uint32_t sub,
                      Mvccpb__KeyValue *pair)
{
    if (kv_find_put(applier_kv(cu->config.applier), key, mod_revision, sub,
                    pair)) {
        return;
    }
    mvccpb__key_value__init(pair);
    pair->key.data = (uint8_t *)(uintptr_t)key.data; /* only read */
    pair->key.len = key.size;
    pair->mod_revision = mod_revision;
    cu->absent[cu->n_absent++] = (struct scan_absent){mod_revision, sub, pair};
}

/* The pair as of the revision before, unless that is compacted (WAT20). */
static void find_previous(struct catchup *cu, const struct change *change,
                          struct event_parts *p)
{
    const struct kv *kv = applier_kv(cu->config.applier);
    int64_t revision;
    uint32_t sub;

    if (change->mod_revision - 1 >= kv_compacted(kv) &&
        kv_find_previous(kv, change->key, change->mod_revision, &revision,
                         &sub)) {
        p->event.prev_kv = &p->prev_kv;
        find_pair(cu, change->key, revision, sub, &p->prev_kv);
    }
}

static size_t gather_one(struct catchup *cu, const struct change *change)
{
    struct event_parts *p = &cu->parts[cu->n_parts++];

    event_delete(p, change->key, change->mod_revision);
    if (!change->deleted) {
        p->event.type = MVCCPB__EVENT__EVENT_TYPE__PUT;
        find_pair(cu, change->key, change->mod_revision, change->sub, &p->kv);
    }
    if (cu->config.options.prev_kv) {
        find_previous(cu, change, p);
    }
    return p->kv.value.len +
           (p->event.prev_kv != NULL ? p->prev_kv.value.len : 0);
}

/* The batch reached a limit, and its last revision is complete. */
static bool is_full(const struct catchup *cu)
{
    const struct change *next = &cu->found.list[cu->at];

    return (cu->n_packed + cu->n_parts >= BATCH_EVENTS ||
            cu->packed.size >= BATCH_BYTES) &&
           (cu->at == cu->found.n ||
            (cu->at > 0 && next[-1].mod_revision != next->mod_revision));
}

static void gather(struct catchup *cu)
{
    size_t bytes = 0;

    while (cu->at < cu->found.n && cu->n_parts < cu->step_events &&
           bytes < STEP_BYTES && !is_full(cu)) {
        const struct change *change = &cu->found.list[cu->at++];

        if (event_is_wanted(cu->config.options, change->deleted)) {
            bytes += gather_one(cu, change);
        }
    }
}

static void pack(struct catchup *cu)
{
    size_t before = cu->packed.size;

    events_pack(&cu->packed, cu->parts, cu->n_parts);
    cu->n_packed += cu->n_parts;
    cu->n_parts = cu->n_absent = 0;
    arena_reset(&cu->arena);
    if (cu->packed.size - before > STEP_BYTES) {
        cu->step_events = STEP_EVENTS_MIN;
    } else if (cu->step_events < STEP_EVENTS_MAX) {
        cu->step_events *= 2;
    }
}

/* ---- values from state.db ------------------------------------------------ */

/* The store may change before the fetch has ended. */
static void copy_pair(struct catchup *cu, Mvccpb__KeyValue *pair)
{
    pair->key.data = arena_copy(&cu->arena, pair->key.data, pair->key.len);
    pair->value.data =
        arena_copy(&cu->arena, pair->value.data, pair->value.len);
}

static void fetched(struct job *j)
{
    struct catchup *cu = (struct catchup *)j;

    cu->fetching = false;
    if (cu->abandoned) {
        catchup_free(cu);
    } else {
        cu->config.on_fetched(cu->config.context);
    }
}

static void fetch(struct catchup *cu)
{
    for (size_t i = 0; i < cu->n_parts; i++) {
        copy_pair(cu, &cu->parts[i].kv);
        if (cu->parts[i].event.prev_kv != NULL) {
            copy_pair(cu, &cu->parts[i].prev_kv);
        }
    }
    cu->fetch = (struct kvhistory_fetch){
        .job.done = fetched,
        .absent = cu->absent,
        .n = cu->n_absent,
        .arena = &cu->arena,
    };
    cu->fetching = true;
    kvhistory_fetch(cu->config.history, &cu->fetch);
}

/* ---- steps --------------------------------------------------------------- */

static void return_batch(struct catchup *cu, struct event_batch *batch)
{
    batch->revision = cu->at == cu->found.n
                          ? cu->found.to
                          : cu->found.list[cu->at - 1].mod_revision;
    batch->n = cu->n_packed;
    batch->packed = (struct slice){cu->packed.data, cu->packed.size};
    cu->returned = true;
}

/* The caller has sent the last batch. */
static void drop_batch(struct catchup *cu)
{
    cu->returned = false;
    cu->packed.size = cu->n_packed = 0;
    if (cu->at == cu->found.n && cu->found.to < cu->config.last) {
        int64_t first = cu->found.to + 1;

        changes_release(&cu->found);
        find_from(cu, first);
    }
}

/* True if revisions were compacted that this object still has to read. A change
 * at the compacted revision is kept, but not the pair that it replaced. */
static bool is_compacted(const struct catchup *cu)
{
    return cu->found.from <= kv_compacted(applier_kv(cu->config.applier));
}

enum catchup_result catchup_step(struct catchup *cu, struct event_batch *batch)
{
    ASSERT(!cu->fetching);
    if (cu->returned) {
        drop_batch(cu);
    }
    if (cu->finding) {
        cu->finding = changes_walk(&cu->found, applier_kv(cu->config.applier));
        return CATCHUP_MORE;
    }
    if (cu->n_parts > 0) { /* a fetch has ended */
        if (!kvhistory_has_fetched(cu->config.history, &cu->fetch,
                                   is_compacted(cu))) {
            return CATCHUP_OUTDATED;
        }
        pack(cu);
    } else {
        gather(cu);
        if (cu->n_absent > 0) {
            fetch(cu);
            return CATCHUP_FETCHING;
        }
        pack(cu);
    }
    if (cu->at < cu->found.n && !is_full(cu)) {
        return CATCHUP_MORE;
    }
    return_batch(cu, batch);
    return CATCHUP_BATCH;
}

size_t catchup_bytes(const struct catchup *cu)
{
    return cu->returned ? 0 : cu->packed.size;
}

bool catchup_is_done(const struct catchup *cu)
{
    return cu->returned && cu->at == cu->found.n &&
           cu->found.to == cu->config.last;
}
