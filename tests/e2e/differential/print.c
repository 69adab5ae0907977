/*
 * print.c - prints by a message's descriptor.
 */
#include "tests/e2e/differential/print.h"

#include <stdio.h>
#include <string.h>

#define BYTES_MAX 40
#define ELEMENTS_MAX 20

static void print_bytes(const ProtobufCBinaryData *b)
{
    printf("\"");
    for (size_t i = 0; i < b->len && i < BYTES_MAX; i++) {
        bool plain = b->data[i] >= 0x20 && b->data[i] < 0x7f;

        printf(plain ? "%c" : "\\x%02x", b->data[i]);
    }
    printf(b->len > BYTES_MAX ? "\"... %zu bytes" : "\"", b->len);
}

static void print_value(const ProtobufCFieldDescriptor *f, const void *at)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_MESSAGE:
        printf("{");
        print_message(*(ProtobufCMessage *const *)at);
        printf("}");
        break;
    case PROTOBUF_C_TYPE_BYTES:
        print_bytes(at);
        break;
    case PROTOBUF_C_TYPE_STRING:
        printf("\"%s\"", *(char *const *)at);
        break;
    case PROTOBUF_C_TYPE_BOOL:
        printf("%d", *(const protobuf_c_boolean *)at);
        break;
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_UINT32:
        printf("%d", *(const int *)at);
        break;
    default:
        printf("%lld", (long long)*(const int64_t *)at);
        break;
    }
}

static size_t size_of(const ProtobufCFieldDescriptor *f)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_BYTES:
        return sizeof(ProtobufCBinaryData);
    case PROTOBUF_C_TYPE_BOOL:
        return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_ENUM:
    case PROTOBUF_C_TYPE_UINT32:
        return sizeof(int);
    default:
        return 8; /* pointers, too */
    }
}

static void print_all(const ProtobufCFieldDescriptor *f, const char *at,
                      size_t n)
{
    const char *first = *(char *const *)(const void *)at;

    for (size_t i = 0; i < n && i < ELEMENTS_MAX; i++) {
        printf("%s:", f->name);
        print_value(f, first + i * size_of(f));
        printf(" ");
    }
    if (n > ELEMENTS_MAX) {
        printf("... %zu ", n);
    }
}

static bool is_default(const ProtobufCFieldDescriptor *f, const void *at)
{
    static const char zero[8];

    if (f->type == PROTOBUF_C_TYPE_BYTES) {
        return ((const ProtobufCBinaryData *)at)->len == 0;
    }
    if (f->type == PROTOBUF_C_TYPE_STRING) {
        return (*(char *const *)at)[0] == '\0';
    }
    return memcmp(at, zero, size_of(f)) == 0;
}

void print_message(const ProtobufCMessage *m)
{
    for (unsigned i = 0; i < m->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &m->descriptor->fields[i];
        const char *at = (const char *)m + f->offset;
        const char *quantifier = (const char *)m + f->quantifier_offset;
        bool is_oneof = (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;

        if (f->label == PROTOBUF_C_LABEL_REPEATED) {
            print_all(f, at, *(const size_t *)(const void *)quantifier);
        } else if (is_oneof
                       ? *(const uint32_t *)(const void *)quantifier == f->id
                       : !is_default(f, at)) {
            printf("%s:", f->name);
            print_value(f, at);
            printf(" ");
        }
    }
}
