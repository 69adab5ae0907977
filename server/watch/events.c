/*
 * events.c - see events.h.
 */
#include "server/watch/events.h"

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

static void start(struct event_parts *p)
{
    mvccpb__event__init(&p->event);
    p->event.kv = &p->kv;
}

void event_put(struct event_parts *p, const Mvccpb__KeyValue *kv)
{
    start(p);
    p->kv = *kv;
}

/* A delete event has only the key and its mod_revision (KEY4). */
void event_delete(struct event_parts *p, struct slice key, int64_t mod_revision)
{
    start(p);
    p->event.type = MVCCPB__EVENT__EVENT_TYPE__DELETE;
    mvccpb__key_value__init(&p->kv);
    p->kv.key.data = (uint8_t *)(uintptr_t)key.data; /* only read */
    p->kv.key.len = key.size;
    p->kv.mod_revision = mod_revision;
}

void event_set_previous(struct event_parts *p, const Mvccpb__KeyValue *kv)
{
    p->prev_kv = *kv;
    p->event.prev_kv = &p->prev_kv;
}

/* A put that creates a key has no previous pair, also if its own transaction
 * has deleted one (WAT20). */
static Mvccpb__Event *finish(struct event_parts *p)
{
    if (p->kv.create_revision == p->kv.mod_revision) {
        p->event.prev_kv = NULL;
    }
    return &p->event;
}

/* A repeated field is the concatenation of its parts. */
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
        buffer_reserve(b, protobuf_c_message_get_packed_size(&part.base));
        b->size += protobuf_c_message_pack(&part.base, b->data + b->size);
    }
}
