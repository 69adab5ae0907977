/*
 * arena.h - memory for one request: many small allocations, freed together.
 *
 *     arena_init(), arena_alloc() ... arena_reset() ... arena_release()
 *
 * Used to decode a request and to build its response: there is no malloc() for
 * each field, and nothing can leak. Not thread-safe.
 */
#ifndef PAWL_ARENA_H
#define PAWL_ARENA_H

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>

#include "proto/base/base.h"

struct arena_block;

struct arena {
    struct arena_block *blocks; /* newest first */
    unsigned char *next, *end;  /* free space in the newest block */
    /* For protobuf_c_message_unpack(); its free function does nothing. */
    ProtobufCAllocator allocator;
    size_t bytes;          /* total size of all blocks */
    struct budget *memory; /* see arena_charge_to() */
    /* Bytes that allocator may still return; beyond them it returns NULL. */
    size_t allocator_left;
    bool was_rejected; /* allocator has returned NULL since the last reset */
    /*
     * The owner may set this for an arena that decodes one message after
     * another. A reset then also keeps the largest block of up to 2 MiB,
     * because the page faults of a new block cost far more than a copy into it.
     */
    bool keeps_spare;
    struct arena_block *spare; /* that block while it is unused, or NULL */
};

void arena_init(struct arena *a);
/*
 * Charge all blocks of the arena to this budget (budget.h) from now on. With
 * NULL they are no longer charged.
 */
void arena_charge_to(struct arena *a, struct budget *memory);
/*
 * Returns zeroed memory, aligned for any type, never NULL. It is valid until
 * the arena is reset or released.
 */
void *arena_alloc(struct arena *a, size_t size);
void *arena_copy(struct arena *a, const void *data, size_t size);
struct slice arena_copy_slice(struct arena *a, struct slice s);
/* Encode the message. */
struct slice arena_pack(struct arena *a, const ProtobufCMessage *m);
char *arena_printf(struct arena *a, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Format at most 64 bytes for a message, with \xNN for non-ASCII bytes. */
const char *arena_printable(struct arena *a, struct slice bytes);
/*
 * Limit the memory that a->allocator returns from now on. Beyond the limit it
 * returns NULL, and unpacking fails. So a client cannot make the server
 * allocate much more than it has sent. The default is no limit. It does not
 * apply to arena_alloc().
 */
void arena_limit_allocator(struct arena *a, size_t bytes);
/* Free everything; one block is kept for the next request. */
void arena_reset(struct arena *a);
void arena_release(struct arena *a);

#endif
