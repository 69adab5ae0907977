/*
 * range.c - turns the options for a prefix or an open range into an end key.
 */
#include "client/c/range.h"

#include "proto/base/base.h"

static const unsigned char zero_byte[1] = {};

/*
 * The end of a prefix is the first key after all keys with that prefix. To find
 * it, increment the last byte that is not 0xff, and drop the bytes after it. If
 * all bytes are 0xff, the range has no end, which the API writes as one zero
 * byte.
 */
static void range_set_prefix_end(struct range *r)
{
    size_t size = r->key.size;

    r->own = mem_alloc(size, 1);
    memcpy(r->own, r->key.data, size);
    while (size > 0 && r->own[size - 1] == 0xff) {
        size--;
    }
    if (size == 0) {
        r->end = pawl_bytes_of(zero_byte, 1);
        return;
    }
    r->own[size - 1]++;
    r->end = pawl_bytes_of(r->own, size);
}

bool range_init(struct range *r, struct pawl_bytes key, struct pawl_bytes end,
                bool prefix, bool from_key)
{
    *r = (struct range){.key = key, .end = end};
    if ((end.size > 0) + prefix + from_key > 1) {
        return false;
    }
    if (key.size == 0 && (prefix || from_key)) {
        r->key = pawl_bytes_of(zero_byte, 1);
        r->end = pawl_bytes_of(zero_byte, 1);
    } else if (from_key) {
        r->end = pawl_bytes_of(zero_byte, 1);
    } else if (prefix) {
        range_set_prefix_end(r);
    }
    return true;
}
