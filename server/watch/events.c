/*
 * events.c - see events.h.
 */
#include "server/watch/events.h"

#include "proto/base/bytes.h"
#include "server/kv/pack.h"

/* Events are serialized in groups of this many. */
#define PACK_AT_ONCE 128

unsigned event_options_number(struct event_options o)
{
    return (unsigned)o.prev_kv | (unsigned)o.no_put << 1 |
           (unsigned)o.no_delete << 2;
}

bool event_is_wanted(struct event_options o, bool deleted)
{
    return deleted ? !o.no_delete : !o.no_put;
}

void event_put(struct event_parts *p, const Mvccpb__KeyValue *kv)
{
    mvccpb__event__init(&p->event);
    p->event.kv = &p->kv;
    p->kv = *kv;
}

/* A delete event has only the key and its mod_revision (KEY4). */
void event_delete(struct event_parts *p, struct slice key, int64_t mod_revision)
{
    event_put(p, &(Mvccpb__KeyValue)MVCCPB__KEY_VALUE__INIT);
    p->event.type = MVCCPB__EVENT__EVENT_TYPE__DELETE;
    p->kv.key = bytes_of(key);
    p->kv.mod_revision = mod_revision;
}

void event_set_previous(struct event_parts *p, const Mvccpb__KeyValue *kv)
{
    p->prev_kv = *kv;
    p->event.prev_kv = &p->prev_kv;
}

/* A put that creates a key has no previous key-value pair, even if its own
 * transaction has deleted one (WAT20). */
static Mvccpb__Event *finish(struct event_parts *p)
{
    if (p->kv.create_revision == p->kv.mod_revision) {
        p->event.prev_kv = nullptr;
    }
    return &p->event;
}

/* The events are encoded in groups. In protobuf, concatenated parts of a
 * repeated field are read as one list. */
void events_pack(struct buffer *b, struct event_parts *parts, size_t n)
{
    Mvccpb__Event *events[PACK_AT_ONCE];

    for (size_t at = 0; at < n; at += PACK_AT_ONCE) {
        Etcdserverpb__WatchResponse part = ETCDSERVERPB__WATCH_RESPONSE__INIT;

        part.events = events;
        while (part.n_events < PACK_AT_ONCE && at + part.n_events < n) {
            events[part.n_events] = finish(&parts[at + part.n_events]);
            part.n_events++;
        }
        pack_fields(b, &part.base);
    }
}

void events_set_packed(struct event_batch *batch, struct buffer *b)
{
    batch->shared = b->size > SHARED_BYTES_MIN ? shared_new(b) : nullptr;
    batch->packed = batch->shared != nullptr ? shared_bytes(batch->shared)
                                             : slice_of_buffer(b);
}

/* ---- packed events ------------------------------------------------------- */

/* Field numbers, as in kv.proto. */
#define EVENT_KV 2
#define KV_MOD_REVISION 3

static uint64_t take_varint(const uint8_t **at)
{
    uint64_t value = 0;
    unsigned shift = 0;

    do {
        value |= (uint64_t)(**at & 0x7f) << shift;
        shift += 7;
    } while (*(*at)++ >= 0x80);
    return value;
}

/* Advance *at to a field, which the message must have. Returns the value of a
 * varint field, or the size of a length-delimited one. */
static uint64_t find_field(const uint8_t **at, unsigned number)
{
    for (;;) {
        uint64_t tag = take_varint(at), value = take_varint(at);

        if (tag >> 3 == number) {
            return value;
        }
        *at += (tag & 7) == PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED ? value : 0;
    }
}

static int64_t revision_of(const uint8_t *event)
{
    (void)take_varint(&event); /* skip the tag */
    (void)take_varint(&event); /* skip the size */
    (void)find_field(&event, EVENT_KV);
    return (int64_t)find_field(&event, KV_MOD_REVISION);
}

size_t events_first_size(struct slice packed)
{
    const uint8_t *at = packed.data + 1;
    size_t size = take_varint(&at);

    return (size_t)(at - packed.data) + size;
}

/* Returns part, which is a prefix of batch, extended by the events of one more
 * revision. */
static struct event_batch add_revision(struct event_batch part,
                                       const struct event_batch *batch)
{
    struct slice rest = {part.packed.data + part.packed.size,
                         batch->packed.size - part.packed.size};

    part.revision = revision_of(rest.data);
    while (part.n < batch->n && revision_of(rest.data) == part.revision) {
        size_t size = events_first_size(rest);

        part.n++;
        part.packed.size += size;
        rest = (struct slice){rest.data + size, rest.size - size};
    }
    return part;
}

struct event_batch events_take_revisions(struct event_batch *batch,
                                         size_t bytes_max)
{
    struct event_batch part = {.packed.data = batch->packed.data,
                               .shared = batch->shared};

    if (batch->packed.size <= bytes_max) {
        part = *batch;
    }
    while (part.n < batch->n) {
        struct event_batch more = add_revision(part, batch);

        if (part.n > 0 && more.packed.size > bytes_max) {
            break;
        }
        part = more;
    }
    if (part.n == batch->n) {
        part.revision = batch->revision;
    }
    batch->n -= part.n;
    batch->packed.data += part.packed.size;
    batch->packed.size -= part.packed.size;
    return part;
}
