/*
 * replaced.c - pairs that were replaced or deleted before state.db had them.
 *
 * A pair is found by the position of the change that replaced it. Positions
 * arrive in order, so the index has runs of pairs, which do not overlap.
 */
#include <endian.h>
#include <stdlib.h>
#include <string.h>

#include "server/kv/internal.h"

#define PLACE_BYTES 12
#define RUN_PAIRS 16

struct replaced_run {
    struct index_item item;
    uint8_t place[PLACE_BYTES]; /* of the first pair */
    uint8_t n;
    uint8_t n_freed; /* the first pairs */
    struct replaced pairs[RUN_PAIRS];
};

/* Big-endian: the order of the bytes is the order of positions. */
static void put_place(uint8_t *to, int64_t mod_revision, uint32_t sub)
{
    uint64_t revision = htobe64((uint64_t)mod_revision);

    sub = htobe32(sub);
    memcpy(to, &revision, sizeof(revision));
    memcpy(to + sizeof(revision), &sub, sizeof(sub));
}

static struct replaced_run *run_for(struct kv *kv, int64_t mod_revision,
                                    uint32_t sub)
{
    struct replaced_run *run = kv->newest_run;

    if (run != NULL && run->n < RUN_PAIRS) {
        return run;
    }
    run = mem_alloc(1, sizeof(*run));
    put_place(run->place, mod_revision, sub);
    run->item = (struct index_item){run->place, PLACE_BYTES, .live = true};
    index_insert(kv->replaced, &run->item);
    kv->newest_run = run;
    return run;
}

void replaced_keep(struct kv *kv, const struct record *r, int64_t mod_revision,
                   uint32_t sub)
{
    struct replaced_run *run = run_for(kv, mod_revision, sub);

    run->pairs[run->n++] = (struct replaced){
        .by_mod_revision = mod_revision,
        .by_sub = sub,
        .value_size = r->value_size,
        .create_revision = r->create_revision,
        .version = r->version,
        .lease = r->lease,
        .value = r->value,
    };
}

const struct replaced *replaced_find(const struct kv *kv, int64_t mod_revision,
                                     uint32_t sub)
{
    uint8_t after[PLACE_BYTES + 1] = {0}; /* the next key after the place */
    const struct replaced_run *run;
    size_t rank;

    put_place(after, mod_revision, sub);
    rank = index_rank(kv->replaced, (struct slice){after, sizeof(after)});
    if (rank == 0) {
        return NULL;
    }
    run = (const struct replaced_run *)index_at(kv->replaced, rank - 1);
    for (const struct replaced *p = run->pairs + run->n_freed;
         p < run->pairs + run->n; p++) {
        if (p->by_mod_revision == mod_revision && p->by_sub == sub) {
            return p;
        }
    }
    return NULL;
}

/* A read with a pin is faster if it finds the values in memory. */
static bool can_release(const struct kv *kv)
{
    return kv->releases && LIST_EMPTY(&kv->pins);
}

static void free_run(struct index_item *item)
{
    struct replaced_run *run = (struct replaced_run *)item;

    for (size_t i = run->n_freed; i < run->n; i++) {
        free(run->pairs[i].value);
    }
    free(run);
}

/* Returns the number of pairs that were freed. */
static size_t release_run(struct kv *kv, struct replaced_run *run)
{
    size_t n = 0;

    while (run->n_freed < run->n &&
           run->pairs[run->n_freed].by_mod_revision <= kv->persisted) {
        free(run->pairs[run->n_freed++].value);
        n++;
    }
    if (run->n_freed == run->n) {
        kv->newest_run = run != kv->newest_run ? kv->newest_run : NULL;
        index_remove(kv->replaced, &run->item);
        free(run);
    }
    return n;
}

bool kv_release(struct kv *kv, size_t n_max)
{
    kv_free_unused(kv);
    for (size_t n = 0; can_release(kv) && n < n_max;) {
        struct index_cursor c;
        struct replaced_run *run = (struct replaced_run *)index_seek(
            kv->replaced, (struct slice){NULL, 0}, false, &c);
        size_t n_freed = run != NULL ? release_run(kv, run) : 0;

        kv->releases = n_freed > 0;
        n += n_freed;
    }
    return can_release(kv);
}

void replaced_free_all(struct kv *kv)
{
    index_free(kv->replaced, free_run);
}
