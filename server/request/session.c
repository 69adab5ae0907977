/*
 * session.c - see session.h. A session is written as the id of its lease in
 * hexadecimal, a dot, and the index of the grant.
 */
#include "server/request/session.h"

#include <inttypes.h>
#include <string.h>
#define XXH_INLINE_ALL /* for a state on the stack */
#include <xxhash.h>

#include "pawl.pb-c.h"
#include "proto/base/text.h"

bool service_has_sequence(const struct rpc_call *c)
{
    struct slice value;

    return rpc_call_metadata(c, "pawl-sequence", &value) ||
           rpc_call_metadata(c, "pawl-session", &value);
}

static bool parse_session(struct slice text, Pawl__Command__V1__Sequence *s)
{
    const uint8_t *dot =
        text.size > 0 ? memchr(text.data, '.', text.size) : NULL;
    struct slice id = {text.data, dot != NULL ? (size_t)(dot - text.data) : 0};
    uint64_t lease;

    if (!text_to_number(id, 16, &lease)) {
        return false;
    }
    s->lease = (int64_t)lease;
    return text_to_number((struct slice){dot + 1, text.size - id.size - 1}, 10,
                          &s->granted_index);
}

bool service_parse_sequence(const struct rpc_call *c,
                            Pawl__Command__V1__Sequence *s)
{
    struct slice session, sequence;
    uint64_t number;

    pawl__command__v1__sequence__init(s);
    if (!rpc_call_metadata(c, "pawl-sequence", &sequence) ||
        !rpc_call_metadata(c, "pawl-session", &session) ||
        !text_to_number(sequence, 10, &number) || number > INT64_MAX) {
        return false;
    }
    s->number = (int64_t)number;
    return parse_session(session, s);
}

/* The hash must not depend on where the pieces end: that differs between
 * members if only one of them has a field of the request in its .proto. */
struct hasher {
    ProtobufCBuffer buffer; /* first */
    XXH64_state_t state;
};

static void hash_piece(ProtobufCBuffer *b, size_t size, const uint8_t *data)
{
    struct hasher *h = (struct hasher *)b;

    (void)XXH64_update(&h->state, data, size); /* cannot fail */
}

/* The command would not do: the member chooses a part of it, such as the id of
 * a lease. */
uint64_t service_hash_request(const struct rpc_call *c)
{
    const ProtobufCMessage *m = rpc_call_request(c);
    const char *type = m->descriptor->name;
    struct hasher h = {.buffer = {hash_piece}};
    Pawl__V1__AcquireRequest acquire;

    /* Like a deadline, wait_ms belongs to one attempt. */
    if (m->descriptor == &pawl__v1__acquire_request__descriptor) {
        acquire = *(const Pawl__V1__AcquireRequest *)m;
        acquire.wait_ms = 0;
        m = &acquire.base;
    }
    /* A Proclaim and a Resign may have the same bytes. */
    (void)XXH64_reset(&h.state, XXH64(type, strlen(type), 0));
    protobuf_c_message_pack_to_buffer(m, &h.buffer);
    return XXH64_digest(&h.state);
}

char *service_session_text(struct rpc_call *c, const struct applied *grant)
{
    return arena_printf(rpc_call_arena(c), "%" PRIx64 ".%" PRIu64,
                        (uint64_t)grant->lease_grant.id,
                        grant->lease_grant.granted_index);
}
