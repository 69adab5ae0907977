/*
 * write.c - packed messages to JSON.
 *
 * The writer walks over the packed bytes with a stack of open messages. It can
 * stop between two fields and within long bytes, and continue later.
 */
#include <inttypes.h>
#include <json-c/json.h>
#include <stdio.h>
#include <string.h>

#include "proto/base/base64.h"
#include "proto/base/text.h"
#include "proto/json/json.h"

/*
 * A bytes field is written in parts of this size. It is a multiple of 3, so
 * only the last part has base64 padding.
 */
#define PART_BYTES ((size_t)3 << 13)

void json_write_string(struct buffer *text, const char *string, size_t size)
{
    struct json_object *o = json_object_new_string_len(string, (int)size);

    text_add(text,
             json_object_to_json_string_ext(
                 o, JSON_C_TO_STRING_PLAIN | JSON_C_TO_STRING_NOSLASHESCAPE));
    json_object_put(o);
}

/* Write the next part of a bytes field. */
static void write_bytes(struct json_writer *w, const uint8_t *message,
                        struct buffer *text)
{
    size_t size = w->bytes_end - w->at;

    size = size < PART_BYTES ? size : PART_BYTES;
    base64_append(text, (struct slice){message + w->at, size});
    w->at += size;
    if (w->at == w->bytes_end) {
        w->bytes_end = 0;
        text_add(text, "\"");
    }
}

/* This takes a fraction of the time of snprintf(), and a key has three such
 * numbers. */
static void write_quoted(struct buffer *text, uint64_t value)
{
    char digits[22], *at = digits + sizeof(digits);

    *--at = '"';
    do {
        *--at = (char)('0' + value % 10);
        value /= 10;
    } while (value != 0);
    *--at = '"';
    buffer_append(text, at, (size_t)(digits + sizeof(digits) - at));
}

static void write_number(struct buffer *text, const ProtobufCFieldDescriptor *f,
                         uint64_t value)
{
    const ProtobufCEnumValue *named;
    char digits[32];

    switch (f->type) {
    case PROTOBUF_C_TYPE_BOOL:
        text_add(text, value != 0 ? "true" : "false");
        return;
    case PROTOBUF_C_TYPE_ENUM:
        named = protobuf_c_enum_descriptor_get_value(f->descriptor, (int)value);
        if (named != nullptr) {
            json_write_string(text, named->name, strlen(named->name));
            return;
        }
        snprintf(digits, sizeof(digits), "%" PRId32, (int32_t)value);
        break;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_UINT64:
        if (f->type == PROTOBUF_C_TYPE_UINT64 || (int64_t)value >= 0) {
            write_quoted(text, value);
            return;
        }
        snprintf(digits, sizeof(digits), "\"%" PRId64 "\"", (int64_t)value);
        break;
    case PROTOBUF_C_TYPE_INT32:
        snprintf(digits, sizeof(digits), "%" PRId32, (int32_t)value);
        break;
    default:
        snprintf(digits, sizeof(digits), "%" PRIu32, (uint32_t)value);
        break;
    }
    text_add(text, digits);
}

/* ---- the packed form ----------------------------------------------------- */

struct field {
    const ProtobufCFieldDescriptor *type; /* NULL: unknown */
    unsigned wire_type;
    uint64_t value;     /* the value of a varint field */
    struct slice bytes; /* the content of a length-delimited field */
};

static bool take_field(struct json_writer *w, const uint8_t *message,
                       const struct json_level *level, struct field *f)
{
    uint64_t tag, size;

    if (!unpack_varint(message, &w->at, level->end, &tag)) {
        return false;
    }
    f->wire_type = (unsigned)(tag & 7);
    f->type = protobuf_c_message_descriptor_get_field(level->type,
                                                      (unsigned)(tag >> 3));
    switch (f->wire_type) {
    case 0:
        return unpack_varint(message, &w->at, level->end, &f->value);
    case 2:
        if (!unpack_varint(message, &w->at, level->end, &size) ||
            size > level->end - w->at) {
            return false;
        }
        f->bytes = (struct slice){message + w->at, size};
        w->at += size;
        return true;
    default:
        return false; /* etcd's messages use no other wire type */
    }
}

/* ---- the text ------------------------------------------------------------ */

static bool has_length(const ProtobufCFieldDescriptor *type)
{
    return type->type == PROTOBUF_C_TYPE_STRING ||
           type->type == PROTOBUF_C_TYPE_BYTES ||
           type->type == PROTOBUF_C_TYPE_MESSAGE;
}

/* Default values are left out, except in arrays and oneofs. */
static bool is_default(const struct field *f)
{
    return f->type->label != PROTOBUF_C_LABEL_REPEATED &&
           (f->type->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) == 0 &&
           f->type->type != PROTOBUF_C_TYPE_MESSAGE &&
           (f->wire_type == 0 ? f->value == 0 : f->bytes.size == 0);
}

static void close_array(struct json_level *level, struct buffer *text)
{
    if (level->array != nullptr) {
        text_add(text, "]");
        level->array = nullptr;
    }
}

/* Write what precedes a value: a comma, the name, a bracket. */
static void write_name(struct json_level *level,
                       const ProtobufCFieldDescriptor *type,
                       struct buffer *text)
{
    if (level->array == type) {
        text_add(text, ",");
        return;
    }
    close_array(level, text);
    text_add(text, level->has_fields ? ",\"" : "\"");
    text_add(text, type->name);
    text_add(text, "\":");
    level->has_fields = true;
    if (type->label == PROTOBUF_C_LABEL_REPEATED) {
        text_add(text, "[");
        level->array = type;
    }
}

static void open_message(struct json_writer *w, struct json_level level,
                         struct buffer *text)
{
    w->levels[w->depth++] = level;
    text_add(text, "{");
}

/* Write the numbers of a packed repeated field. */
static void write_packed(struct json_level *level, const struct field *f,
                         struct buffer *text)
{
    size_t at = 0;
    uint64_t value;

    while (at < f->bytes.size &&
           unpack_varint(f->bytes.data, &at, f->bytes.size, &value)) {
        write_name(level, f->type, text);
        write_number(text, f->type, value);
    }
}

static void write_field(struct json_writer *w, const struct field *f,
                        struct buffer *text)
{
    struct json_level *level = &w->levels[w->depth - 1];

    if (f->type == nullptr || has_length(f->type) != (f->wire_type == 2)) {
        if (f->type != nullptr && f->wire_type == 2) {
            write_packed(level, f, text);
        }
        return;
    }
    if (is_default(f) || (f->type->type == PROTOBUF_C_TYPE_MESSAGE &&
                          w->depth == JSON_DEPTH_MAX)) {
        return;
    }
    write_name(level, f->type, text);
    switch (f->type->type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        /* Go back, so that the nested message's fields are read next. */
        w->at -= f->bytes.size;
        open_message(w,
                     (struct json_level){.type = f->type->descriptor,
                                         .end = w->at + f->bytes.size},
                     text);
        break;
    case PROTOBUF_C_TYPE_STRING:
        json_write_string(text, (const char *)f->bytes.data, f->bytes.size);
        break;
    case PROTOBUF_C_TYPE_BYTES:
        text_add(text, "\"");
        w->bytes_end = w->at;
        w->at -= f->bytes.size;
        break;
    default:
        write_number(text, f->type, f->value);
        break;
    }
}

void json_writer_init(struct json_writer *w,
                      const ProtobufCMessageDescriptor *type, size_t size)
{
    w->levels[0] = (struct json_level){.type = type, .end = size};
    w->depth = 0; /* depth 0 means that nothing was written yet */
    w->at = 0;
    w->bytes_end = 0;
    w->tail = (struct slice){};
    w->is_in_tail = false;
}

bool json_write(struct json_writer *w, const uint8_t *message,
                struct buffer *text, size_t size_max)
{
    if (w->depth == 0) {
        open_message(w, w->levels[0], text);
    }
    while (text->size < size_max) {
        struct json_level *level = &w->levels[w->depth - 1];
        struct field f = {};

        message = w->is_in_tail ? w->tail.data : message;
        if (w->bytes_end > 0) {
            write_bytes(w, message, text);
            continue;
        }
        if (w->at < level->end) {
            if (take_field(w, message, level, &f)) {
                write_field(w, &f, text);
            } else {
                w->at = level->end;
            }
            continue;
        }
        if (w->depth == 1 && !w->is_in_tail) {
            w->is_in_tail = true;
            w->at = 0;
            level->end = w->tail.size;
            continue;
        }
        close_array(level, text);
        text_add(text, "}");
        if (--w->depth == 0) {
            return true;
        }
    }
    return false;
}
