/*
 * base.c - memory, slices, buffers, the monotonic clock.
 */
#include "proto/base/base.h"

#include <malloc.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "proto/base/budget.h"

void *mem_alloc(size_t n, size_t size)
{
    void *p = calloc(n > 0 ? n : 1, size > 0 ? size : 1);

    if (p == nullptr) {
        abort();
    }
    return p;
}

void *mem_realloc(void *old, size_t n, size_t size)
{
    size_t bytes;
    bool overflows = ckd_mul(&bytes, n, size);
    void *p;

    ASSERT(size > 0 && !overflows);
    p = realloc(old, bytes > 0 ? bytes : 1);
    if (p == nullptr) {
        abort();
    }
    return p;
}

char *mem_strdup(const char *s)
{
    size_t size = strlen(s) + 1;

    return memcpy(mem_alloc(size, 1), s, size);
}

char *mem_printf(const char *format, ...)
{
    char *s = nullptr;
    va_list ap;

    va_start(ap, format);
    if (vasprintf(&s, format, ap) < 0) {
        abort();
    }
    va_end(ap);
    return s;
}

void mem_free_secret(char *text)
{
    if (text != nullptr) {
        explicit_bzero(text, strlen(text));
    }
    free(text);
}

void mem_trim(void)
{
#ifdef __GLIBC__
    (void)malloc_trim(0);
#endif
}

int slice_compare(struct slice a, struct slice b)
{
    size_t n = a.size < b.size ? a.size : b.size;
    int order = n > 0 ? memcmp(a.data, b.data, n) : 0;

    if (order != 0) {
        return order;
    }
    return a.size < b.size ? -1 : a.size > b.size;
}

bool slice_equal(struct slice a, struct slice b)
{
    return a.size == b.size &&
           (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

void buffer_charge_to(struct buffer *b, struct budget *memory)
{
    if (memory != b->memory) {
        budget_transfer(b->memory, memory, b->capacity);
        b->memory = memory;
    }
}

static void set_capacity(struct buffer *b, size_t capacity)
{
    b->data = mem_realloc(b->data, capacity, 1);
    budget_set_charge(b->memory, &b->capacity, capacity);
}

/*
 * A buffer with a budget grows in smaller steps, because its client is charged
 * for the unused capacity too.
 */
void buffer_reserve(struct buffer *b, size_t more)
{
    size_t capacity = b->capacity > 0 ? b->capacity : 256;

    ASSERT(more <= SIZE_MAX / 4 && b->size <= SIZE_MAX / 4);
    if (b->memory != nullptr && capacity < b->size + more) {
        capacity = b->size + more + capacity / 4;
    }
    while (capacity < b->size + more) {
        capacity *= 2;
    }
    if (capacity != b->capacity) {
        set_capacity(b, capacity);
    }
}

void buffer_append(struct buffer *b, const void *data, size_t size)
{
    if (size == 0) {
        return;
    }
    buffer_reserve(b, size);
    memcpy(b->data + b->size, data, size);
    b->size += size;
}

void buffer_consume(struct buffer *b, size_t size)
{
    ASSERT(size <= b->size);
    if (size < b->size) {
        memmove(b->data, b->data + size, b->size - size);
    }
    b->size -= size;
}

void buffer_shrink(struct buffer *b)
{
    if (b->size < b->capacity) {
        set_capacity(b, b->size);
    }
}

void buffer_release(struct buffer *b)
{
    free(b->data);
    budget_set_charge(b->memory, &b->capacity, 0);
    *b = (struct buffer){.memory = b->memory};
}

size_t pack_varint(uint8_t *to, uint64_t value)
{
    size_t n = 0;

    for (; value >= 0x80; value >>= 7) {
        to[n++] = (uint8_t)(value | 0x80);
    }
    to[n++] = (uint8_t)value;
    return n;
}

bool unpack_varint(const uint8_t *data, size_t *at, size_t end, uint64_t *value)
{
    *value = 0;
    for (unsigned shift = 0; shift < 64 && *at < end; shift += 7) {
        uint8_t byte = data[(*at)++];

        *value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            return true;
        }
    }
    return false;
}

/* Aborts if the clock cannot be read, because every timeout would be wrong. */
static struct timespec read_clock(clockid_t clock)
{
    struct timespec ts;

    if (clock_gettime(clock, &ts) != 0) {
        perror("pawl: clock_gettime");
        abort();
    }
    return ts;
}

uint64_t clock_us(void)
{
    struct timespec ts = read_clock(CLOCK_MONOTONIC);

    return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

uint64_t clock_ms(void)
{
    return clock_us() / 1000;
}

uint64_t clock_boot_ms(void)
{
    struct timespec ts = read_clock(CLOCK_BOOTTIME);

    return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

int64_t clock_wall_ms(void)
{
    struct timespec ts = read_clock(CLOCK_REALTIME);

    return (int64_t)ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
}

uint64_t random_u64(void)
{
    uint64_t x;

    if (getrandom(&x, sizeof(x), 0) != (ssize_t)sizeof(x)) {
        abort();
    }
    return x;
}
