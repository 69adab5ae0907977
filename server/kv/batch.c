/*
 * batch.c - see batch.h.
 */
#include "server/kv/batch.h"

/* One fetch stops after it has read about this many bytes. */
#define FETCH_BYTES ((size_t)256 << 10)

/* A pair begins as absent or present. Each batch_fetch() may advance it by one
 * state. */
enum pair_state {
    PAIR_ABSENT,  /* it has to be fetched from state.db */
    PAIR_FETCHED, /* the last batch_fetch() has read it */
    PAIR_PRESENT, /* it came from memory, or from an earlier fetch */
};

struct batch_pair {
    Mvccpb__KeyValue pair;
    /* The sub-revision: the position of the change within its revision. */
    uint32_t sub;
    enum pair_state state;
};

void batch_init(struct batch *b)
{
    b->n = b->n_taken = 0;
    b->has_fetched = false;
    arena_init(&b->copied);
    arena_init(&b->fetched);
}

void batch_release(struct batch *b)
{
    arena_release(&b->copied);
    arena_release(&b->fetched);
}

size_t batch_bytes(const struct batch *b)
{
    return sizeof(*b) + b->copied.bytes + b->fetched.bytes;
}

size_t batch_count(const struct batch *b)
{
    return b->n - b->n_taken;
}

void batch_reset(struct batch *b)
{
    ASSERT(batch_count(b) == 0);
    b->n = b->n_taken = 0;
    arena_reset(&b->copied);
    arena_reset(&b->fetched);
}

void batch_add(struct batch *b, const Mvccpb__KeyValue *pair, bool is_absent,
               uint32_t sub)
{
    struct batch_pair *p = arena_alloc(&b->copied, sizeof(*p));

    ASSERT(b->n < BATCH_PAIRS_MAX && b->n_taken == 0);
    *p =
        (struct batch_pair){*pair, sub, is_absent ? PAIR_ABSENT : PAIR_PRESENT};
    p->pair.key.data = arena_copy(&b->copied, pair->key.data, pair->key.len);
    p->pair.value.data =
        arena_copy(&b->copied, pair->value.data, pair->value.len);
    b->pairs[b->n++] = p;
}

bool batch_has(const struct batch *b, size_t n)
{
    for (size_t i = b->n_taken; i < b->n_taken + n; i++) {
        if (i >= b->n || b->pairs[i]->state == PAIR_ABSENT) {
            return false;
        }
    }
    return true;
}

Mvccpb__KeyValue *batch_take(struct batch *b)
{
    ASSERT(batch_has(b, 1));
    return &b->pairs[b->n_taken++]->pair;
}

bool batch_fetch(struct batch *b, batch_reader *read, void *context,
                 size_t *work)
{
    arena_reset(&b->fetched);
    b->has_fetched = true;
    for (size_t i = 0; i < b->n; i++) {
        if (b->pairs[i]->state == PAIR_FETCHED) {
            b->pairs[i]->state = PAIR_PRESENT;
        }
    }
    for (size_t i = b->n_taken;
         i < b->n && (b->fetched.bytes < FETCH_BYTES || i % 2 == 1); i++) {
        struct batch_pair *p = b->pairs[i];

        if (p->state != PAIR_ABSENT) {
            continue;
        }
        if (!read(context, p->sub, &b->fetched, &p->pair)) {
            return false;
        }
        p->state = PAIR_FETCHED;
        *work += kv_pair_work(&p->pair);
    }
    return true;
}

const Mvccpb__KeyValue *batch_next_fetched(const struct batch *b, size_t *at,
                                           uint32_t *sub)
{
    while (*at < b->n) {
        const struct batch_pair *p = b->pairs[(*at)++];

        if (p->state == PAIR_FETCHED) {
            *sub = p->sub;
            return &p->pair;
        }
    }
    return nullptr;
}
