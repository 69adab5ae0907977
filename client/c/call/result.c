/*
 * result.c - memory of results: each is allocated with its own arena, so that
 * pawl_free() frees any of them.
 */
#include "client/c/call/result.h"

#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/arena.h"

struct result {
    struct arena arena;
    alignas(max_align_t) unsigned char body[];
};

static struct result *result_of(void *body)
{
    return (struct result *)(void *)((unsigned char *)body -
                                     offsetof(struct result, body));
}

void *result_new(size_t size)
{
    struct result *r = mem_alloc(1, sizeof(*r) + size);

    arena_init(&r->arena);
    return r->body;
}

void pawl_free(void *result)
{
    if (result != nullptr) {
        arena_release(&result_of(result)->arena);
        free(result_of(result));
    }
}

void *result_alloc(void *result, size_t n, size_t size)
{
    size_t bytes;
    bool overflows = ckd_mul(&bytes, n, size);

    ASSERT(size > 0 && !overflows);
    return arena_alloc(&result_of(result)->arena, bytes);
}

struct pawl_bytes result_bytes(void *result, ProtobufCBinaryData from)
{
    unsigned char *copy = result_alloc(result, from.len + 1, 1);

    if (from.len > 0) {
        memcpy(copy, from.data, from.len);
    }
    return pawl_bytes_of(copy, from.len);
}

const char *result_text(void *result, const char *s)
{
    return arena_printf(&result_of(result)->arena, "%s", s != nullptr ? s : "");
}

void result_give(void *result, void *to)
{
    if (to == nullptr) {
        pawl_free(result);
        return;
    }
    /* memcpy() is used because `to` may point to a pointer of any type. */
    memcpy(to, &result, sizeof(result));
}

/* Returns the offset of the field "header" in a response, or 0 if its type has
 * no such field. */
static size_t header_offset(const ProtobufCMessage *response)
{
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field_by_name(response->descriptor,
                                                        "header");

    return field != nullptr && field->descriptor ==
                                   &etcdserverpb__response_header__descriptor
               ? field->offset
               : 0;
}

struct pawl_header header_of(const ProtobufCMessage *response)
{
    size_t offset = header_offset(response);
    const Etcdserverpb__ResponseHeader *h = nullptr;

    if (offset > 0) {
        memcpy(&h, (const char *)response + offset, sizeof(void *));
    }
    if (h == nullptr) {
        return (struct pawl_header){};
    }
    return (struct pawl_header){
        .cluster_id = h->cluster_id,
        .member_id = h->member_id,
        .revision = h->revision,
        .raft_term = h->raft_term,
    };
}

void *result_part(void **result, const void *response, size_t size)
{
    struct pawl_header *first = *result != nullptr
                                    ? result_alloc(*result, 1, size)
                                    : (*result = result_new(size));

    ASSERT(size >= sizeof(*first));
    *first = header_of(response);
    return first;
}

void *result_for(const void *response, size_t size)
{
    return result_part(&(void *){nullptr}, response, size);
}

void *header_convert(const void *response)
{
    return result_for(response, sizeof(struct pawl_header));
}

void *message_convert(const void *response)
{
    static const Etcdserverpb__ResponseHeader empty =
        ETCDSERVERPB__RESPONSE_HEADER__INIT;
    const ProtobufCMessage *from = response, *copy;
    const ProtobufCMessageDescriptor *d = from->descriptor;
    char *to = result_new(d->sizeof_message);
    struct slice packed = arena_pack(&result_of(to)->arena, from);
    const void **header = (const void **)(void *)(to + header_offset(from));

    ASSERT(header_offset(from) > 0);
    copy = protobuf_c_message_unpack(d, &result_of(to)->arena.allocator,
                                     packed.size, packed.data);
    ASSERT(copy != nullptr);
    memcpy(to, copy, d->sizeof_message);
    *header = *header != nullptr ? *header : &empty;
    return to;
}

struct pawl_kv kv_from(void *result, const Mvccpb__KeyValue *from)
{
    return (struct pawl_kv){
        .key = result_bytes(result, from->key),
        .value = result_bytes(result, from->value),
        .create_revision = from->create_revision,
        .mod_revision = from->mod_revision,
        .version = from->version,
        .lease = from->lease,
    };
}

const struct pawl_kv *kvs_from(void *result, Mvccpb__KeyValue *const *from,
                               size_t n)
{
    struct pawl_kv *kvs = result_alloc(result, n, sizeof(*kvs));

    for (size_t i = 0; i < n; i++) {
        kvs[i] = kv_from(result, from[i]);
    }
    return kvs;
}

const struct pawl_kv *kv_or_null(void *result, Mvccpb__KeyValue *from)
{
    return from != nullptr ? kvs_from(result, &from, 1) : nullptr;
}

int64_t revision_after(int64_t revision)
{
    return revision < INT64_MAX ? revision + 1 : INT64_MAX;
}

ProtobufCBinaryData bytes_to(struct pawl_bytes b)
{
    return (ProtobufCBinaryData){
        .len = b.size,
        .data = (uint8_t *)(uintptr_t)b.data, /* only read */
    };
}

struct slice slice_from(struct pawl_bytes b)
{
    return (struct slice){.data = b.data, .size = b.size};
}
