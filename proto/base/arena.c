/*
 * arena.c - a chain of blocks, allocated from the newest. With the address
 * sanitizer, each object has its own block, which ends where the object ends.
 * The unused part of the spare block is poisoned instead.
 */
#include "proto/base/arena.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/budget.h"
#include "proto/base/sanitizer.h"

#define BLOCK_BYTES ((size_t)4096 - 64)
#define LARGE_BYTES (BLOCK_BYTES / 4)
/* This is enough for the largest request with the default settings. */
#define SPARE_BYTES_MAX ((size_t)2 << 20)
#define ALIGNMENT alignof(max_align_t)

struct arena_block {
    struct arena_block *older;
    size_t size; /* capacity of data, in bytes */
    alignas(max_align_t) unsigned char data[];
};

static void *take(struct arena *a, size_t size);

static void *allocator_alloc(void *data, size_t size)
{
    struct arena *a = data;

    if (size > a->allocator_left) {
        a->was_rejected = true;
        return nullptr;
    }
    a->allocator_left -= size;
    return take(a, size); /* not zeroed: protobuf-c writes all of it */
}

static void allocator_free(void *data, void *p)
{
    (void)data; /* the arena frees all immediately */
    (void)p;
}

void arena_init(struct arena *a)
{
    *a = (struct arena){};
    a->allocator.alloc = allocator_alloc;
    a->allocator.free = allocator_free;
    a->allocator.allocator_data = a;
    a->allocator_left = SIZE_MAX;
}

void arena_charge_to(struct arena *a, struct budget *memory)
{
    budget_transfer(a->memory, memory, a->bytes);
    a->memory = memory;
}

const char *arena_printable(struct arena *a, struct slice bytes)
{
    size_t shown = bytes.size < 64 ? bytes.size : 64, n = 0;
    char *text = arena_alloc(a, shown * 4 + 4);

    for (size_t i = 0; i < shown; i++) {
        uint8_t c = bytes.data[i];

        if (c >= 0x20 && c < 0x7f && c != '\\' && c != '"') {
            text[n++] = (char)c;
        } else {
            text[n++] = '\\';
            text[n++] = 'x';
            text[n++] = "0123456789abcdef"[c >> 4];
            text[n++] = "0123456789abcdef"[c & 15];
        }
    }
    if (shown < bytes.size) {
        memcpy(text + n, "...", 4);
    }
    return text;
}

void arena_limit_allocator(struct arena *a, size_t bytes)
{
    a->allocator_left = bytes;
}

static struct arena_block *new_block(struct arena *a, size_t bytes)
{
    struct arena_block *b = malloc(sizeof(*b) + bytes);

    if (b == nullptr) {
        abort();
    }
    b->size = bytes;
    budget_set_charge(a->memory, &a->bytes, a->bytes + sizeof(*b) + bytes);
    return b;
}

static void free_block(struct arena *a, struct arena_block *b)
{
    if (b != nullptr) {
        budget_set_charge(a->memory, &a->bytes,
                          a->bytes - sizeof(*b) - b->size);
        free(b);
    }
}

static struct arena_block *take_spare_or_new_block(struct arena *a, size_t size)
{
    struct arena_block *b = a->spare;

    if (b == nullptr || b->size < size || size <= LARGE_BYTES) {
        return new_block(a, size);
    }
    a->spare = nullptr;
    ASAN_UNPOISON_MEMORY_REGION(b->data, size);
    return b;
}

/*
 * A large allocation gets its own block. That block goes second in the list, so
 * the free space of the newest block is still used.
 */
static void *alloc_large(struct arena *a, size_t size)
{
    struct arena_block *b = take_spare_or_new_block(a, size);
    struct arena_block **place =
        a->blocks != nullptr ? &a->blocks->older : &a->blocks;

    b->older = *place;
    *place = b;
    return b->data;
}

static void add_block(struct arena *a)
{
    struct arena_block *b = new_block(a, BLOCK_BYTES);

    b->older = a->blocks;
    a->blocks = b;
    a->next = b->data;
    a->end = b->data + BLOCK_BYTES;
}

/* Allocate without zeroing. */
static void *take(struct arena *a, size_t size)
{
    void *p;

    ASSERT(size < SIZE_MAX / 2);
    if (HAS_ADDRESS_SANITIZER) {
        return alloc_large(a, size);
    }
    size = (size + ALIGNMENT - 1) & ~(ALIGNMENT - 1);
    if (a->next == nullptr || (size_t)(a->end - a->next) < size) {
        if (size > LARGE_BYTES) {
            return alloc_large(a, size);
        }
        add_block(a);
    }
    p = a->next;
    a->next += size;
    return p;
}

void *arena_alloc(struct arena *a, size_t size)
{
    return memset(take(a, size), 0, size);
}

void *arena_copy(struct arena *a, const void *data, size_t size)
{
    void *p = take(a, size > 0 ? size : 1);

    return size > 0 ? memcpy(p, data, size) : p;
}

struct slice arena_copy_slice(struct arena *a, struct slice s)
{
    return (struct slice){arena_copy(a, s.data, s.size), s.size};
}

struct slice arena_pack(struct arena *a, const ProtobufCMessage *m)
{
    uint8_t *data = arena_alloc(a, protobuf_c_message_get_packed_size(m));

    return (struct slice){data, protobuf_c_message_pack(m, data)};
}

char *arena_printf(struct arena *a, const char *format, ...)
{
    va_list ap;
    int n;
    char *s;

    va_start(ap, format);
    n = vsnprintf(nullptr, 0, format, ap);
    va_end(ap);
    ASSERT(n >= 0);
    s = arena_alloc(a, (size_t)n + 1);
    va_start(ap, format);
    vsnprintf(s, (size_t)n + 1, format, ap);
    va_end(ap);
    return s;
}

static bool is_better_spare(const struct arena *a, const struct arena_block *b)
{
    return a->keeps_spare && b->size <= SPARE_BYTES_MAX &&
           (a->spare == nullptr || b->size > a->spare->size);
}

void arena_reset(struct arena *a)
{
    struct arena_block *kept = nullptr, *b;

    while ((b = a->blocks) != nullptr) {
        a->blocks = b->older;
        if (!HAS_ADDRESS_SANITIZER && kept == nullptr &&
            b->size == BLOCK_BYTES) {
            kept = b;
        } else if (is_better_spare(a, b)) {
            free_block(a, a->spare);
            a->spare = b;
            ASAN_POISON_MEMORY_REGION(b->data, b->size);
        } else {
            free_block(a, b);
        }
    }
    a->allocator_left = SIZE_MAX;
    a->was_rejected = false;
    a->next = a->end = nullptr;
    if (kept != nullptr) {
        kept->older = nullptr;
        a->blocks = kept;
        a->next = kept->data;
        a->end = kept->data + kept->size;
    }
}

void arena_release(struct arena *a)
{
    arena_reset(a);
    free(a->blocks);
    free(a->spare);
    budget_set_charge(a->memory, &a->bytes, 0);
    a->blocks = a->spare = nullptr;
    a->next = a->end = nullptr;
}
