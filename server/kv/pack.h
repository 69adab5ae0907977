/*
 * pack.h - encodes a large message in parts. In protobuf, a message is the
 * concatenation of its fields, and a repeated field is the concatenation of its
 * items.
 */
#ifndef PAWL_PACK_H
#define PAWL_PACK_H

#include <protobuf-c/protobuf-c.h>

#include "proto/base/base.h"

/* The tag byte of a length-delimited field, whose number must be below 16. */
#define PACK_TAG(field) ((uint8_t)((field) << 3 | 2))

/* Append the fields of m. */
static inline void pack_fields(struct buffer *out, const ProtobufCMessage *m)
{
    buffer_reserve(out, protobuf_c_message_get_packed_size(m));
    out->size += protobuf_c_message_pack(m, out->data + out->size);
}

/* Append m as the value of a field. */
static inline void pack_item(struct buffer *out, unsigned field,
                             const ProtobufCMessage *m)
{
    size_t size = protobuf_c_message_get_packed_size(m);

    buffer_reserve(out, 1 + VARINT_BYTES_MAX + size);
    out->data[out->size++] = PACK_TAG(field);
    out->size += pack_varint(out->data + out->size, size);
    out->size += protobuf_c_message_pack(m, out->data + out->size);
}

#endif
