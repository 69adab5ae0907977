/*
 * shared.c - see shared.h.
 */
#include "proto/base/shared.h"

#include <stdlib.h>

#include "proto/base/budget.h"

struct shared {
    struct buffer bytes; /* charged to the budget of the oldest reference */
    TAILQ_HEAD(, shared_reference) references;
    /* The caller of shared_new() has not released the bytes yet. */
    bool has_creator;
};

struct shared *shared_new(struct buffer *b)
{
    struct shared *s = mem_alloc(1, sizeof(*s));

    ASSERT(b->memory == nullptr);
    s->bytes = *b;
    *b = (struct buffer){};
    buffer_shrink(&s->bytes);
    TAILQ_INIT(&s->references);
    s->has_creator = true;
    return s;
}

/* Count the bytes for the oldest reference; free them if nothing needs them. */
static void update(struct shared *s)
{
    const struct shared_reference *first = TAILQ_FIRST(&s->references);

    buffer_charge_to(&s->bytes, first != nullptr ? first->memory : nullptr);
    if (first == nullptr && !s->has_creator) {
        buffer_release(&s->bytes);
        free(s);
    }
}

void shared_release(struct shared *s)
{
    if (s != nullptr) {
        s->has_creator = false;
        update(s);
    }
}

struct slice shared_bytes(const struct shared *s)
{
    return (struct slice){s->bytes.data, s->bytes.size};
}

size_t shared_bytes_needed(const struct shared *s)
{
    bool is_counted = s->bytes.memory != nullptr;

    return is_counted && s->bytes.size > BUDGET_OWN_BYTES ? BUDGET_OWN_BYTES
                                                          : s->bytes.size;
}

void shared_hold(struct shared_reference *r, struct shared *s,
                 struct budget *memory)
{
    r->shared = s;
    r->memory = memory;
    TAILQ_INSERT_TAIL(&s->references, r, link);
    update(s);
}

void shared_drop(struct shared_reference *r)
{
    TAILQ_REMOVE(&r->shared->references, r, link);
    update(r->shared);
}
