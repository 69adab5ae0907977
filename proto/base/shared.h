/*
 * shared.h - reference-counted bytes that are queued for many clients, but
 * stored only once.
 *
 * The creator and each reference keep the bytes alive. They are charged once,
 * to the budget of the oldest reference. When that reference is dropped, the
 * next one takes over the charge. So the budget has the true sum, and a client
 * that does not read pays for what it keeps alive. Not thread-safe.
 */
#ifndef PAWL_SHARED_H
#define PAWL_SHARED_H

#include <sys/queue.h>

#include "proto/base/base.h"

/* Up to this size, a copy for each client is cheaper than a reference. */
#define SHARED_BYTES_MIN ((size_t)4 << 10)

struct shared;

/* A reference is embedded in its owner's struct. The fields are private. */
struct shared_reference {
    struct shared *shared;
    /* The budget that is charged while this is the oldest reference. */
    struct budget *memory;
    TAILQ_ENTRY(shared_reference) link;
};

/* Takes the memory of b, which is empty afterwards. b must not be charged. */
struct shared *shared_new(struct buffer *b);
/* Drop the creator's reference. NULL is fine. */
void shared_release(struct shared *s);
struct slice shared_bytes(const struct shared *s);

/*
 * The space that a client's share must have for one more reference. Bytes that
 * are already charged to a budget need little. But a client that has used up
 * its share must not add references, because it may have to take over the
 * charge.
 */
size_t shared_bytes_needed(const struct shared *s);

/* memory is borrowed until shared_drop(). */
void shared_hold(struct shared_reference *r, struct shared *s,
                 struct budget *memory);
void shared_drop(struct shared_reference *r);

#endif
