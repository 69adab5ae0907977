/*
 * bytes.h - conversions between slices, bytes fields of protobuf messages, and
 * strings. Nothing is copied: the result borrows from the argument.
 */
#ifndef PAWL_BYTES_H
#define PAWL_BYTES_H

#include <protobuf-c/protobuf-c.h>
#include <string.h>

#include "proto/base/base.h"

static inline struct slice slice_of(ProtobufCBinaryData b)
{
    return (struct slice){b.data, b.len};
}

/* protobuf-c has no const fields. The message must only be read or packed. */
static inline ProtobufCBinaryData bytes_of(struct slice s)
{
    return (ProtobufCBinaryData){s.size, (uint8_t *)s.data};
}

/* Valid until b changes. */
static inline struct slice slice_of_buffer(const struct buffer *b)
{
    return (struct slice){b->data, b->size};
}

/* The slice does not include the terminating zero. */
static inline struct slice slice_of_text(const char *text)
{
    return (struct slice){(const uint8_t *)text, strlen(text)};
}

static inline bool slice_is(struct slice s, const char *text)
{
    return slice_equal(s, slice_of_text(text));
}

static inline bool slice_begins_with(struct slice s, struct slice prefix)
{
    return s.size >= prefix.size &&
           slice_equal((struct slice){s.data, prefix.size}, prefix);
}

/* Remove prefix from the front of *s. Returns false, and leaves *s unchanged,
 * if *s does not begin with it. */
static inline bool slice_take_prefix(struct slice *s, const char *prefix)
{
    size_t size = strlen(prefix);

    if (!slice_begins_with(*s, slice_of_text(prefix))) {
        return false;
    }
    *s = (struct slice){s->data + size, s->size - size};
    return true;
}

#endif
