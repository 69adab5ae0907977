/*
 * read.c - converts JSON to serialized protobuf messages.
 */
#include <errno.h>
#include <float.h>
#include <json-c/json.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base64.h"
#include "proto/json/json.h"
#include "proto/json/strict.h"

/*
 * The deepest nesting of JSON. One message takes up to three levels: object,
 * array, object.
 */
#define DEPTH_MAX (3 * JSON_DEPTH_MAX)
/* The bytes reserved for a length that is filled in later. */
#define LENGTH_BYTES 5

/* ---- values in a stream of text ------------------------------------------ */

static void scan_string_byte(struct json_scan *s, uint8_t byte)
{
    if (s->state == JSON_SCAN_ESCAPE) {
        s->state = JSON_SCAN_STRING;
    } else if (byte == '"') {
        s->state = JSON_SCAN_VALUE;
    } else if (byte == '\\') {
        s->state = JSON_SCAN_ESCAPE;
    }
}

static void scan_byte(struct json_scan *s, uint8_t byte)
{
    if (s->state == JSON_SCAN_STRING || s->state == JSON_SCAN_ESCAPE) {
        scan_string_byte(s, byte);
    } else if (byte == '"') {
        s->state = JSON_SCAN_STRING;
    } else if (byte == '{' || byte == '[') {
        s->depth++;
        s->n_values++;
    } else if ((byte == '}' || byte == ']') && s->depth > 0) {
        s->depth--;
    } else if (byte == ',') {
        s->n_values++;
    }
}

/*
 * Skip to the next quote or backslash in a string. This is for speed: long
 * strings make up most of a large request.
 */
static size_t skip_string(const struct json_scan *s, const uint8_t *data,
                          size_t size)
{
    size_t n = 0;

    if (s->state == JSON_SCAN_STRING) {
        while (n < size && data[n] != '"' && data[n] != '\\') {
            n++;
        }
    }
    return n;
}

static bool is_space(uint8_t byte)
{
    return byte == ' ' || byte == '\n' || byte == '\r' || byte == '\t';
}

/*
 * A value outside of brackets ends with its line. Such a value is not a
 * message, but this way it is rejected alone, and the next line is parsed as a
 * new value. A single quote ends a value too: it is not JSON, but json-c
 * accepts it around a name, and would then disagree with this scanner about
 * where strings are.
 */
size_t json_scan(struct json_scan *s, const uint8_t *data, size_t size)
{
    size_t n = 0;

    while (n < size && s->state != JSON_SCAN_COMPLETE) {
        uint8_t byte;

        n += skip_string(s, data + n, size - n);
        if (n == size) {
            break;
        }
        byte = data[n++];
        if (s->state == JSON_SCAN_START) {
            if (is_space(byte)) {
                continue;
            }
            s->state = JSON_SCAN_VALUE;
        }
        scan_byte(s, byte);
        if (s->state == JSON_SCAN_VALUE &&
            (byte == '\'' ||
             (s->depth == 0 &&
              (byte == '}' || byte == ']' || byte == '\n' || byte == '\r')))) {
            s->state = JSON_SCAN_COMPLETE;
        }
    }
    return n;
}

/* ---- packing ------------------------------------------------------------- */

struct reader {
    struct buffer *out;
    char *error;
};

static void put_varint(struct buffer *out, uint64_t value)
{
    uint8_t bytes[VARINT_BYTES_MAX];

    buffer_append(out, bytes, pack_varint(bytes, value));
}

static void put_tag(struct buffer *out, const ProtobufCFieldDescriptor *f,
                    unsigned wire_type)
{
    put_varint(out, (uint64_t)f->id << 3 | wire_type);
}

static bool fail(struct reader *r, const ProtobufCFieldDescriptor *f,
                 struct json_object *value)
{
    snprintf(r->error, JSON_ERROR_BYTES,
             "proto: invalid value for field %s: %.100s", f->name,
             json_object_to_json_string_ext(value, JSON_C_TO_STRING_PLAIN));
    return false;
}

/* Returns false if value is not an integer of that sign and width. */
static bool to_integer(struct json_object *value, bool is_signed, unsigned bits,
                       uint64_t *integer)
{
    /* Numbers may be strings, and may have a form such as 1.0 or 1e3. */
    const char *text = json_object_get_string(value);
    bool is_negative = text != nullptr && text[0] == '-';
    uint64_t max = UINT64_MAX >> (64 - bits + (is_signed ? 1 : 0));
    char *end = nullptr;
    long double number;

    if (text == nullptr || text[0] == '+' || text[0] == '\0' ||
        text[strspn(text, "-0123456789.eE+")] != '\0') {
        return false;
    }
    /* json-c replaces an integer beyond these limits by the limit. */
    if (json_object_is_type(value, json_type_int) &&
        (json_object_get_int64(value) == INT64_MIN ||
         json_object_get_uint64(value) == UINT64_MAX)) {
        return false;
    }
    errno = 0;
    *integer = strtoull(text + is_negative, &end, 10);
    if (*end != '\0') {
        number = strtold(text + is_negative, &end);
        if (*end != '\0' || number < 0 ||
            number >= MIN(0x1p64L, 2 / LDBL_EPSILON) ||
            number != (long double)(uint64_t)number) {
            return false;
        }
        *integer = (uint64_t)number;
    }
    if (errno != 0 || end == text + is_negative ||
        *integer > max + (is_negative && is_signed ? 1 : 0) ||
        (is_negative && !is_signed && *integer > 0)) {
        return false;
    }
    if (is_negative) {
        *integer = 0 - *integer;
    }
    return true;
}

static bool read_integer(struct reader *r, const ProtobufCFieldDescriptor *f,
                         struct json_object *value)
{
    bool is_signed =
        f->type == PROTOBUF_C_TYPE_INT32 || f->type == PROTOBUF_C_TYPE_INT64;
    bool is_32 =
        f->type == PROTOBUF_C_TYPE_INT32 || f->type == PROTOBUF_C_TYPE_UINT32;
    uint64_t integer;

    if (!to_integer(value, is_signed, is_32 ? 32 : 64, &integer)) {
        return fail(r, f, value);
    }
    put_tag(r->out, f, 0);
    put_varint(r->out, integer);
    return true;
}

static bool read_enum(struct reader *r, const ProtobufCFieldDescriptor *f,
                      struct json_object *value)
{
    const ProtobufCEnumValue *named;
    uint64_t number;

    if (json_object_is_type(value, json_type_string)) {
        named = protobuf_c_enum_descriptor_get_value_by_name(
            f->descriptor, json_object_get_string(value));
        if (named == nullptr) {
            /* An unknown name is ignored, as if the field were not given. */
            return true;
        }
        number = (uint64_t)named->value;
    } else if (!to_integer(value, true, 32, &number)) {
        return fail(r, f, value);
    }
    put_tag(r->out, f, 0);
    put_varint(r->out, number);
    return true;
}

static bool read_bool(struct reader *r, const ProtobufCFieldDescriptor *f,
                      struct json_object *value)
{
    if (!json_object_is_type(value, json_type_boolean)) {
        return fail(r, f, value);
    }
    put_tag(r->out, f, 0);
    put_varint(r->out, json_object_get_boolean(value) ? 1 : 0);
    return true;
}

static bool read_string(struct reader *r, const ProtobufCFieldDescriptor *f,
                        struct json_object *value)
{
    struct slice text;
    size_t size, start;

    if (!json_object_is_type(value, json_type_string)) {
        return fail(r, f, value);
    }
    text.data = (const uint8_t *)json_object_get_string(value);
    text.size = size = (size_t)json_object_get_string_len(value);
    put_tag(r->out, f, 2);
    if (f->type == PROTOBUF_C_TYPE_STRING) {
        put_varint(r->out, size);
        buffer_append(r->out, text.data, size);
        return true;
    }
    /* The length is known after decoding, so leave space for it. */
    buffer_reserve(r->out, 10 + text.size + 3);
    start = r->out->size + 10;
    if (!base64_decode(r->out->data + start, &size, text)) {
        return fail(r, f, value);
    }
    put_varint(r->out, size);
    memmove(r->out->data + r->out->size, r->out->data + start, size);
    r->out->size += size;
    return true;
}

static bool read_fields(struct reader *r,
                        const ProtobufCMessageDescriptor *type,
                        struct json_object *object);

/*
 * The length precedes the message but is known only afterwards, so it always
 * takes five bytes.
 */
static bool read_message(struct reader *r, const ProtobufCFieldDescriptor *f,
                         struct json_object *value)
{
    size_t start, size;

    if (!json_object_is_type(value, json_type_object)) {
        return fail(r, f, value);
    }
    put_tag(r->out, f, 2);
    buffer_reserve(r->out, LENGTH_BYTES);
    r->out->size += LENGTH_BYTES;
    start = r->out->size;
    if (!read_fields(r, f->descriptor, value)) {
        return false;
    }
    size = r->out->size - start;
    for (size_t i = 0; i < LENGTH_BYTES; i++) {
        r->out->data[start - LENGTH_BYTES + i] =
            (uint8_t)((size & 0x7f) | (i < LENGTH_BYTES - 1 ? 0x80 : 0));
        size >>= 7;
    }
    return true;
}

static bool read_value(struct reader *r, const ProtobufCFieldDescriptor *f,
                       struct json_object *value)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_UINT64:
        return read_integer(r, f, value);
    case PROTOBUF_C_TYPE_ENUM:
        return read_enum(r, f, value);
    case PROTOBUF_C_TYPE_BOOL:
        return read_bool(r, f, value);
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_BYTES:
        return read_string(r, f, value);
    case PROTOBUF_C_TYPE_MESSAGE:
        return read_message(r, f, value);
    default: /* etcd's messages use no other type */
        return fail(r, f, value);
    }
}

static bool read_array(struct reader *r, const ProtobufCFieldDescriptor *f,
                       struct json_object *value)
{
    if (!json_object_is_type(value, json_type_array)) {
        return fail(r, f, value);
    }
    for (size_t i = 0; i < json_object_array_length(value); i++) {
        if (!read_value(r, f, json_object_array_get_idx(value, i))) {
            return false;
        }
    }
    return true;
}

/* Is key the lowerCamelCase form of name: "rangeEnd" of "range_end"? */
static bool is_camel_case_of(const char *key, const char *name)
{
    for (; *name != '\0'; name++, key++) {
        char c = *name;

        if (c == '_' && name[1] >= 'a' && name[1] <= 'z') {
            c = (char)(*++name - 'a' + 'A');
        }
        if (*key != c) {
            return false;
        }
    }
    return *key == '\0';
}

static const ProtobufCFieldDescriptor *
find_field(const ProtobufCMessageDescriptor *type, const char *key)
{
    for (unsigned i = 0; i < type->n_fields; i++) {
        if (strcmp(type->fields[i].name, key) == 0 ||
            is_camel_case_of(key, type->fields[i].name)) {
            return &type->fields[i];
        }
    }
    return nullptr;
}

static bool read_fields(struct reader *r,
                        const ProtobufCMessageDescriptor *type,
                        struct json_object *object)
{
    const ProtobufCFieldDescriptor *variant = nullptr;

    json_object_object_foreach(object, key, value)
    {
        const ProtobufCFieldDescriptor *f = find_field(type, key);

        /* Skip an unknown field, or null, which means the default. */
        if (f == nullptr || value == nullptr) {
            continue;
        }
        if (strcmp(key, f->name) != 0 &&
            json_object_object_get(object, f->name) != nullptr) {
            snprintf(r->error, JSON_ERROR_BYTES, "proto: duplicate field %s",
                     key);
            return false;
        }
        if ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0) {
            /* One variable is enough: no message of etcd has two oneofs. */
            if (variant != nullptr) {
                snprintf(r->error, JSON_ERROR_BYTES,
                         "proto: %s and %s are mutually exclusive",
                         variant->name, f->name);
                return false;
            }
            variant = f;
        }
        if (!(f->label == PROTOBUF_C_LABEL_REPEATED
                  ? read_array(r, f, value)
                  : read_value(r, f, value))) {
            return false;
        }
    }
    return true;
}

bool json_read(const ProtobufCMessageDescriptor *type, struct slice text,
               struct buffer *out, char *error)
{
    struct reader r = {.out = out, .error = error};
    struct json_failure failure;
    struct json_object *object = json_parse_strictly(
        text, DEPTH_MAX, JSON_TOKENER_VALIDATE_UTF8, &failure);
    bool is_read = false;

    if (failure.is_incomplete) {
        snprintf(error, JSON_ERROR_BYTES, "unexpected EOF");
    } else if (failure.what != nullptr) {
        snprintf(error, JSON_ERROR_BYTES, "proto: syntax error at byte %zu: %s",
                 failure.at, failure.what);
    } else if (!json_object_is_type(object, json_type_object)) {
        snprintf(error, JSON_ERROR_BYTES,
                 "proto: the message is not a JSON object");
    } else {
        is_read = read_fields(&r, type, object);
    }
    json_object_put(object);
    return is_read;
}
