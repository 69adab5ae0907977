/*
 * base.h - utilities for proto, server and client: ASSERT, memory allocation
 * that never fails, slices, a growable buffer, clocks. All functions are
 * thread-safe.
 */
#ifndef PAWL_BASE_H
#define PAWL_BASE_H

#ifdef NDEBUG
#error "assertions must stay enabled: do not define NDEBUG"
#endif
#include <assert.h>
#include <stddef.h>
#include <stdint.h>

/*
 * ASSERT states an invariant of the code. Never use it to validate input from a
 * peer or client.
 */
#define ASSERT(claim) assert(claim)

/* These may evaluate an argument twice. <sys/param.h> has the same two. */
#ifndef MIN
#define MIN(a, b) (((a) < (b)) ? (a) : (b))
#define MAX(a, b) (((a) > (b)) ? (a) : (b))
#endif

#define ARRAY_LENGTH(a) (sizeof(a) / sizeof((a)[0]))
/* Returns the struct of the given type whose member pointer points to. */
#define CONTAINER_OF(pointer, type, member)                                    \
    ((type *)(void *)((char *)(pointer) - offsetof(type, member)))

/*
 * These never return NULL: running out of memory aborts the process. Free with
 * free(). mem_alloc() zeroes the memory, mem_realloc() does not.
 */
void *mem_alloc(size_t n, size_t size);
void *mem_realloc(void *old, size_t n, size_t size);
char *mem_strdup(const char *s);
char *mem_printf(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Overwrite a password or key with zeros, and free it. text may be NULL. */
void mem_free_secret(char *text);
/* Return the heap's free pages to the system. Only glibc needs this call. */
void mem_trim(void);

/* Borrowed bytes. */
struct slice {
    const uint8_t *data;
    size_t size;
};

/* The order of keys: as memcmp(), with a prefix before longer keys. */
int slice_compare(struct slice a, struct slice b);
bool slice_equal(struct slice a, struct slice b);

struct budget;

/* A growable array of bytes. Zero-initialised: empty, and not charged. */
struct buffer {
    uint8_t *data;
    size_t size, capacity;
    struct budget *memory; /* see buffer_charge_to() */
};

/*
 * From now on the capacity of b is charged to this budget (budget.h), whenever
 * it changes, also after buffer_release(). With NULL it is no longer charged. A
 * charged buffer belongs to the thread of its budget.
 */
void buffer_charge_to(struct buffer *b, struct budget *memory);
/* Reserve capacity for `more` bytes after the content. */
void buffer_reserve(struct buffer *b, size_t more);
void buffer_append(struct buffer *b, const void *data, size_t size);
/* removes size bytes from the front */
void buffer_consume(struct buffer *b, size_t size);
void buffer_shrink(struct buffer *b); /* free the unused capacity */
void buffer_release(struct buffer *b);

/* Encode a number as a protobuf varint. Returns the number of bytes. */
#define VARINT_BYTES_MAX 10
size_t pack_varint(uint8_t *to, uint64_t value);
/* Decode the varint at data[*at], and advance *at. Returns false if the varint
 * is too long, or does not end before data[end]. */
bool unpack_varint(const uint8_t *data, size_t *at, size_t end,
                   uint64_t *value);

/* CLOCK_MONOTONIC. Only the expiry of tokens (server/login/) depends on the
 * wall clock. */
uint64_t clock_ms(void);
uint64_t clock_us(void);
/* CLOCK_BOOTTIME: also counts while the machine sleeps. */
uint64_t clock_boot_ms(void);
/* CLOCK_REALTIME, since 1970. It may jump in both directions. */
int64_t clock_wall_ms(void);

/* Returns a number from the system's random number generator, for ids. */
uint64_t random_u64(void);

#endif
