/*
 * watches.c - many watches of one key, and how many events they have received.
 */
#include "tests/bench/watches.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "tests/bench/connection.h"

enum {
    CONNECTIONS_MAX = 10,
    PREFIX_SIZE = 5, /* before each gRPC message */
    WIRE_VARINT = 0,
    WIRE_BYTES = 2,
    TAG_CREATED = 3 << 3 | WIRE_VARINT, /* of a WatchResponse */
    TAG_CANCELED = 4 << 3 | WIRE_VARINT,
    TAG_EVENT = 11 << 3 | WIRE_BYTES,
};

struct watches {
    struct watches_config config;
    size_t n_connections;
    struct connection *connections[CONNECTIONS_MAX];
    struct buffer received[CONNECTIONS_MAX]; /* the start of a message */
    uint64_t created, canceled, events;
    bool is_lost;
};

/* ---- responses ----------------------------------------------------------- */

static uint64_t read_varint(const uint8_t **at, const uint8_t *end)
{
    uint64_t value = 0;

    for (unsigned shift = 0; *at < end && shift < 64; shift += 7) {
        uint8_t byte = *(*at)++;

        value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            break;
        }
    }
    return value;
}

static void count_message(struct watches *w, const uint8_t *at, size_t size)
{
    const uint8_t *end = at + size;

    while (at < end) {
        uint64_t tag = read_varint(&at, end);
        uint64_t value = read_varint(&at, end);

        w->created += tag == TAG_CREATED;
        w->canceled += tag == TAG_CANCELED;
        w->events += tag == TAG_EVENT;
        if ((tag & 7) == WIRE_BYTES) {
            at += value < (size_t)(end - at) ? value : (size_t)(end - at);
        }
    }
}

/* Count the complete messages; returns their size. */
static size_t count_messages(struct watches *w, const uint8_t *data,
                             size_t size)
{
    size_t at = 0;

    while (size - at >= PREFIX_SIZE) {
        const uint8_t *p = data + at;
        size_t length =
            (size_t)p[1] << 24 | (size_t)p[2] << 16 | (size_t)p[3] << 8 | p[4];

        if (size - at - PREFIX_SIZE < length) {
            break;
        }
        count_message(w, p + PREFIX_SIZE, length);
        at += PREFIX_SIZE + length;
    }
    return at;
}

static void on_data(void *context, struct request *r, const uint8_t *data,
                    size_t size)
{
    struct watches *w = context;
    struct buffer *b = &w->received[r->number];

    if (b->size == 0) {
        size_t done = count_messages(w, data, size);

        buffer_append(b, data + done, size - done);
    } else {
        buffer_append(b, data, size);
        buffer_consume(b, count_messages(w, b->data, b->size));
    }
}

static void on_done(void *context, struct request *r, enum outcome how)
{
    (void)r;
    (void)how;
    ((struct watches *)context)->is_lost = true;
}

/* ---- life cycle ---------------------------------------------------------- */

/* Connection i's share of the watches. */
static uint64_t share_of(const struct watches *w, size_t i)
{
    return (w->config.count + i) / w->n_connections;
}

struct watches *watches_new(const struct watches_config *config,
                            const char **reason)
{
    struct watches *w = mem_alloc(1, sizeof(*w));
    size_t body_size = workload_body_size_max(config->workload);

    w->config = *config;
    w->n_connections =
        config->count < CONNECTIONS_MAX ? config->count : CONNECTIONS_MAX;
    for (size_t i = 0; i < w->n_connections; i++) {
        struct connection_config c = {
            .address = config->addresses[i % config->n_addresses],
            .epoll = config->epoll,
            .n_requests = 1,
            .body_size_max = body_size * (size_t)share_of(w, i),
            .first_number = i,
            .on_done = on_done,
            .on_data = on_data,
            .context = w,
        };

        w->connections[i] = connection_new(&c);
        if (!connection_open(w->connections[i], reason)) {
            watches_free(w);
            return nullptr;
        }
        connection_flush(w->connections[i]);
    }
    return w;
}

void watches_free(struct watches *w)
{
    if (!w) {
        return;
    }
    for (size_t i = 0; i < w->n_connections && w->connections[i]; i++) {
        connection_free(w->connections[i]);
        buffer_release(&w->received[i]);
    }
    free(w);
}

void watches_start(struct watches *w)
{
    for (size_t i = 0; i < w->n_connections; i++) {
        struct connection *c = w->connections[i];
        struct request *r = connection_is_up(c) ? connection_take(c) : nullptr;

        if (!r) {
            continue;
        }
        r->op = OP_WATCH;
        r->body_size = 0;
        for (uint64_t n = share_of(w, i); n > 0; n--) {
            r->body_size +=
                workload_fill(w->config.workload, OP_WATCH, w->config.key,
                              r->body + r->body_size);
        }
        connection_submit(c, r);
        connection_flush(c);
    }
}

bool watches_are_created(const struct watches *w)
{
    return w->created == w->config.count;
}

bool watches_are_lost(const struct watches *w)
{
    return w->is_lost || w->canceled > 0;
}

uint64_t watches_events(const struct watches *w)
{
    return w->events;
}
