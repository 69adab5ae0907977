/*
 * history.c - remembered logs.
 */
#include "tests/sim/check/history.h"

#include <string.h>

#include <xxhash.h>

#include "raft/base.h"

static void ensure_capacity(struct history *h, raft_index last)
{
    if (last >= h->capacity) {
        h->capacity = 2 * (size_t)last + 16;
        h->entries =
            raft_mem_realloc(h->entries, h->capacity, sizeof *h->entries);
    }
}

void history_init(struct history *h)
{
    *h = (struct history){};
    ensure_capacity(h, 0);
    h->entries[0] = (struct history_entry){};
}

void history_release(struct history *h)
{
    raft_mem_free(h->entries);
    *h = (struct history){};
}

/*
 * The last index up to which both logs are equal. Logs mostly differ only near
 * the end, so the search starts there.
 */
static raft_index common(const struct history *a, const struct history *b)
{
    raft_index i = a->last < b->last ? a->last : b->last;

    while (i > 0 && a->entries[i].prefix != b->entries[i].prefix) {
        i--;
    }
    return i;
}

/* Copy the entries up to last, but not the hard state. */
static void copy_entries(struct history *to, const struct history *from,
                         raft_index last)
{
    raft_index same = common(to, from);

    ensure_capacity(to, last);
    if (last > same) {
        memcpy(to->entries + same + 1, from->entries + same + 1,
               (last - same) * sizeof *to->entries);
    }
    to->last = last;
}

void history_copy(struct history *to, const struct history *from)
{
    copy_entries(to, from, from->last);
    to->hard_state = from->hard_state;
}

bool history_equal(const struct history *a, const struct history *b)
{
    return a->last == b->last &&
           a->entries[a->last].prefix == b->entries[b->last].prefix &&
           a->hard_state.term == b->hard_state.term &&
           a->hard_state.voted_for == b->hard_state.voted_for &&
           a->hard_state.commit == b->hard_state.commit;
}

bool history_is(const struct history *h, const struct raft_store_content *c)
{
    const struct raft_hard_state *hs = &c->hard_state;
    struct history_entry p;

    if (c->first_prev_index > h->last ||
        c->first_prev_index + c->n_entries != h->last ||
        hs->term != h->hard_state.term ||
        hs->voted_for != h->hard_state.voted_for ||
        hs->commit != h->hard_state.commit) {
        return false;
    }
    p = h->entries[c->first_prev_index];
    if (p.term != c->first_prev_term) {
        return false;
    }
    for (size_t i = 0; i < c->n_entries; i++) {
        p = history_entry_of(&p, &c->entries[i]);
    }
    return p.prefix == h->entries[h->last].prefix;
}

struct history_entry history_entry_of(const struct history_entry *before,
                                      const struct raft_entry *e)
{
    uint64_t numbers[] = {before->prefix, e->index, e->term, (uint64_t)e->type,
                          e->size};
    uint64_t seed = XXH3_64bits(numbers, sizeof numbers);

    return (struct history_entry){
        .term = e->term,
        .bytes = before->bytes + e->size,
        .prefix = XXH3_64bits_withSeed(e->size > 0 ? (const void *)e->data : "",
                                       e->size, seed)};
}

void history_append(struct history *h, const struct raft_entry *e)
{
    ASSERT(e->index == h->last + 1);
    ensure_capacity(h, e->index);
    h->entries[e->index] = history_entry_of(&h->entries[h->last], e);
    h->last = e->index;
}

void history_write(struct history *h, const struct raft_store_batch *b)
{
    if (b->truncate_from != 0 && b->truncate_from <= h->last) {
        h->last = b->truncate_from - 1;
    }
    for (size_t i = 0; i < b->n_entries; i++) {
        history_append(h, &b->entries[i]);
    }
    if (b->hard_state != nullptr) {
        h->hard_state = *b->hard_state;
    }
}

void history_restore(struct history *h, const struct history *committed,
                     raft_index index)
{
    ASSERT(index <= committed->last);
    copy_entries(h, committed, index);
}

bool history_holds(const struct history *h, raft_index index,
                   const struct history_entry *p)
{
    return index <= h->last && h->entries[index].prefix == p->prefix;
}
