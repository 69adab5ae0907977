/*
 * request.c - walks a protobuf descriptor, and generates a random value for
 * each field. The field's name selects values that are likely to be accepted,
 * and to be expensive.
 */
#include "tests/hostile/request.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "pawl.pb-c.h"
#include "tests/hostile/machine.h"

#define DEPTH_MAX 6
/* Repeated fields get no further elements once a request has this size. */
#define REQUEST_BYTES 16384

/* Does nothing if b is NULL. */
__attribute__((format(printf, 2, 3))) static void print(struct buffer *b,
                                                        const char *format, ...)
{
    char text[100];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (b != nullptr) {
        buffer_append(b, text, strlen(text));
    }
}

static void pad(struct buffer *b, char byte, size_t size)
{
    buffer_reserve(b, size + 1);
    memset(b->data + b->size, byte, size);
    b->size += size;
}

/* ---- stores -------------------------------------------------------------- */

int64_t shape_lease(const struct shape *s, size_t i)
{
    return s->n_leases > 0 ? (int64_t)(1 + i % s->n_leases) : 0;
}

/* The name of the lock of key i, or the key itself if it belongs to no lock. */
static void shape_name(const struct shape *s, size_t i, struct buffer *name)
{
    print(name, "k/");
    if (s->has_nested_names) {
        pad(name, '/', i % s->padding_bytes);
        return;
    }
    pad(name, 'x', s->padding_bytes);
    print(name, "%06zu", s->queue_length > 0 ? i / s->queue_length : i);
}

void shape_key(const struct shape *s, size_t i, struct buffer *key)
{
    if (s->has_nested_names) {
        print(key, "k//");
        pad(key, '/', s->padding_bytes);
        print(key, "%06zu", i);
        return;
    }
    shape_name(s, i, key);
    if (s->queue_length > 0) {
        print(key, "/%" PRIx64, (uint64_t)shape_lease(s, i));
    }
}

/* ---- values -------------------------------------------------------------- */

struct walk {
    const struct pattern *pattern;
    uint64_t rng;
    size_t number; /* rises with each element of a repeated field */
    size_t bytes;  /* of all values so far */
    int depth;
    struct buffer *text; /* or NULL */
};

static bool is_named(const ProtobufCFieldDescriptor *f, const char *part)
{
    return strcasestr(f->name, part) != nullptr;
}

static bool is_key(const ProtobufCFieldDescriptor *f)
{
    return f->type == PROTOBUF_C_TYPE_BYTES &&
           (is_named(f, "key") || is_named(f, "name"));
}

static void draw_bytes(struct walk *w, const ProtobufCFieldDescriptor *f,
                       struct buffer *value)
{
    const struct shape *s = w->pattern->shape;
    size_t i = w->number % s->n_keys;
    uint64_t kind = draw(&w->rng, 8);

    if (is_named(f, "range_end")) {
        if (kind < 3) {
            buffer_append(value, "", 1); /* all keys from the first one */
        } else if (kind < 6) {
            print(value, "l");
        } else {
            shape_key(s, i + (size_t)PICK(&w->rng, 1, 30, 900), value);
        }
    } else if (!is_key(f)) {
        print(value, "%zu", kind < 4 ? w->number : 0);
        pad(value, 'x', (size_t)PICK(&w->rng, 0, 0, 50, 4000));
    } else if (kind < 4) {
        (is_named(f, "name") ? shape_name : shape_key)(s, i, value);
    } else if (kind < 5) {
        (is_named(f, "name") ? shape_name : shape_key)(s, 0, value);
    } else if (kind < 7) {
        /* Sorts before all keys; as a lock name, it is their prefix. */
        print(value, "k");
    } else {
        print(value, "k/new%zu", w->number);
    }
}

static int64_t draw_number(struct walk *w, const ProtobufCFieldDescriptor *f)
{
    int64_t now = w->pattern->revision, fresh = 1000000 + (int64_t)w->number;
    int64_t own = shape_lease(w->pattern->shape, w->number);

    if (f->type == PROTOBUF_C_TYPE_BOOL) {
        return 1;
    }
    if (f->type == PROTOBUF_C_TYPE_ENUM) {
        const ProtobufCEnumDescriptor *e = f->descriptor;

        return e->values[draw(&w->rng, e->n_values)].value;
    }
    if (is_named(f, "lease") || is_named(f, "id")) {
        return PICK(&w->rng, own, own, 1, fresh);
    }
    if (is_named(f, "rev") || is_named(f, "token")) {
        return PICK(&w->rng, 1, 2, now / 2, now - 1, now, now + 1, -1);
    }
    return PICK(&w->rng, 1, 2, 60, 100000, INT64_MAX, -1);
}

/* ---- messages ------------------------------------------------------------ */

static void append_varint(struct buffer *out, uint64_t n)
{
    uint8_t bytes[VARINT_BYTES_MAX];

    buffer_append(out, bytes, pack_varint(bytes, n));
}

void request_append_number(struct buffer *out, unsigned field, uint64_t n)
{
    append_varint(out, field << 3);
    append_varint(out, n);
}

void request_append_bytes(struct buffer *out, unsigned field,
                          struct slice value)
{
    append_varint(out, field << 3 | 2);
    append_varint(out, value.size);
    buffer_append(out, value.data, value.size);
}

static void pack_message(struct walk *w, const ProtobufCMessageDescriptor *type,
                         struct buffer *out);

/* All numbers of the API are varints. */
static void pack_field(struct walk *w, const ProtobufCFieldDescriptor *f,
                       struct buffer *out)
{
    struct buffer value = {};

    print(w->text, " %s", f->name);
    if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
        pack_message(w, f->descriptor, &value);
    } else if (f->type == PROTOBUF_C_TYPE_BYTES ||
               f->type == PROTOBUF_C_TYPE_STRING) {
        draw_bytes(w, f, &value);
        w->bytes += value.size;
        print(w->text, "='%.*s'(%zu)", value.size < 12 ? (int)value.size : 12,
              (const char *)value.data, value.size);
    } else {
        int64_t n = draw_number(w, f);

        print(w->text, "=%" PRId64, n);
        request_append_number(out, f->id, (uint64_t)n);
        w->bytes += 2;
        return;
    }
    request_append_bytes(out, f->id, (struct slice){value.data, value.size});
    w->bytes += 2;
    buffer_release(&value);
}

/* The elements have the same fields, so one costly element becomes many. */
static void pack_repeated(struct walk *w, const ProtobufCFieldDescriptor *f,
                          struct buffer *out)
{
    int64_t n = 0, n_max = PICK(&w->rng, 1, 2, 10, 40, 128);
    struct buffer *text = w->text;
    uint64_t rng = w->rng;

    for (; n < n_max && w->bytes < REQUEST_BYTES; n++) {
        w->rng = rng;
        pack_field(w, f, out);
        w->number++;
        w->text = nullptr;
    }
    w->text = text;
    print(text, " x%" PRId64, n);
}

/* Returns true for a field that a valid request usually needs: a key, a name,
 * or the prefix or lock of a guard. */
static bool is_required(const ProtobufCMessageDescriptor *type,
                        const ProtobufCFieldDescriptor *f)
{
    return is_key(f) || type == &pawl__v1__guard__descriptor;
}

/* A request with few optional fields is valid more often. */
static bool is_present(struct walk *w, const ProtobufCMessageDescriptor *type,
                       const ProtobufCFieldDescriptor *f)
{
    if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
        return draw(&w->rng, 3) < (is_named(f, "success") ? 3u : 1u) ||
               f->label != PROTOBUF_C_LABEL_REPEATED;
    }
    if (is_required(type, f)) {
        return draw(&w->rng, 20) > 0;
    }
    if (is_named(f, "range_end") || strcmp(f->name, "ID") == 0) {
        return draw(&w->rng, 3) > 0;
    }
    return draw(&w->rng, 3) == 0;
}

static bool removes_data(const ProtobufCMessageDescriptor *type)
{
    return strstr(type->name, "Delete") != nullptr ||
           strstr(type->name, "LeaseRevoke") != nullptr ||
           strstr(type->name, "Compaction") != nullptr;
}

static void pack_message(struct walk *w, const ProtobufCMessageDescriptor *type,
                         struct buffer *out)
{
    const ProtobufCFieldDescriptor *one = nullptr; /* of its oneof */
    uint64_t n_cases = 0;

    if (w->depth == DEPTH_MAX ||
        (removes_data(type) && !w->pattern->may_remove)) {
        return;
    }
    w->depth++;
    print(w->text, "{");
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &type->fields[i];

        if ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0) {
            one = draw(&w->rng, ++n_cases) == 0 ? f : one;
        } else if (is_present(w, type, f)) {
            (f->label == PROTOBUF_C_LABEL_REPEATED ? pack_repeated
                                                   : pack_field)(w, f, out);
        }
    }
    if (one != nullptr) {
        pack_field(w, one, out);
    }
    print(w->text, " }");
    w->depth--;
}

void request_pack(const struct pattern *p, size_t number, struct buffer *out,
                  struct buffer *text)
{
    struct walk w = {p, p->seed, number, .text = text};

    if (p->pack != nullptr) {
        p->pack(number, out);
    } else if (p->part == nullptr) {
        pack_message(&w, p->type, out);
    }
    for (size_t i = 0; i < p->n_parts; i++) {
        print(out, p->part, i);
    }
}

static size_t count_fields(const ProtobufCMessageDescriptor *type, int depth)
{
    size_t n = type->n_fields;

    for (unsigned i = 0; depth > 0 && i < type->n_fields; i++) {
        if (type->fields[i].type == PROTOBUF_C_TYPE_MESSAGE) {
            n += count_fields(type->fields[i].descriptor, depth - 1);
        }
    }
    return n;
}

size_t request_count_fields(const ProtobufCMessageDescriptor *type)
{
    return count_fields(type, 2);
}
