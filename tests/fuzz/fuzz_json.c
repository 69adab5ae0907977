/*
 * fuzz_json.c - JSON of clients, as any message. The first byte chooses the
 * type.
 *
 * An accepted input must be a valid message for protobuf-c, and must give the
 * same text after it is written and read again.
 */
#include <stdlib.h>
#include <string.h>

#include "etcd/rpc.pb-c.h"
#include "proto/json/json.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const ProtobufCMessageDescriptor *const types[] = {
    &etcdserverpb__txn_request__descriptor,
    &etcdserverpb__range_request__descriptor,
    &etcdserverpb__watch_request__descriptor,
    &etcdserverpb__txn_response__descriptor,
    &etcdserverpb__status_response__descriptor,
    &etcdserverpb__member_list_response__descriptor,
    &etcdserverpb__hash_kvresponse__descriptor,
};

static struct buffer write_text(const ProtobufCMessageDescriptor *type,
                                const struct buffer *packed)
{
    struct json_writer w;
    struct buffer text = {};

    json_writer_init(&w, type, packed->size);
    while (!json_write(&w, packed->data, &text, text.size + 100)) {
    }
    return text;
}

static void check_again(const ProtobufCMessageDescriptor *type,
                        const struct buffer *packed)
{
    struct buffer text = write_text(type, packed), again, packed_again = {};
    char error[JSON_ERROR_BYTES];

    ASSERT(json_read(type, (struct slice){text.data, text.size}, &packed_again,
                     error));
    again = write_text(type, &packed_again);
    ASSERT(again.size == text.size &&
           memcmp(again.data, text.data, text.size) == 0);
    buffer_release(&text);
    buffer_release(&again);
    buffer_release(&packed_again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const ProtobufCMessageDescriptor *type;
    struct buffer packed = {};
    struct json_scan scan = {};
    char error[JSON_ERROR_BYTES];
    size_t n;

    if (size == 0) {
        return 0;
    }
    type = types[data[0] % ARRAY_LENGTH(types)];
    n = json_scan(&scan, data + 1, size - 1);
    if (json_read(type, (struct slice){data + 1, n}, &packed, error)) {
        ProtobufCMessage *m =
            protobuf_c_message_unpack(type, nullptr, packed.size, packed.data);

        ASSERT(m != nullptr);
        protobuf_c_message_free_unpacked(m, nullptr);
        check_again(type, &packed);
    }
    buffer_release(&packed);
    return 0;
}
