/*
 * calls.c - gRPC calls in simulated time.
 */
#include "tests/sim/system/calls.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/system/dial.h"
#include "tests/sim/system/internal.h"
#include "tests/sim/system/threads.h"

#define TIMEOUT UINT64_MAX /* used instead of an item's number */
#define RAFT_PATH "/pawl.peer.v1.Peer/Raft"
#define SNAPSHOT_PATH "/pawl.peer.v1.Peer/Snapshot"
/* The time until pings detect that the other side is gone. */
#define IDLE_TIMEOUT_MIN_US 4000000
#define IDLE_TIMEOUT_MAX_US 6000000

enum item_kind {
    ITEM_MESSAGE,
    ITEM_HALF_CLOSE,
    ITEM_FINISH, /* from the server */
    ITEM_CANCEL, /* from the client */
    ITEM_LOST,   /* the connection broke */
    ITEM_LATE,   /* from the client's own clock */
};

struct item {
    uint64_t number;               /* of an unordered message; 0: in order */
    uint64_t sent_us;              /* of a message */
    uint64_t starts_us, leaves_us; /* the transmission of a message */
    uint64_t at_us;
    enum item_kind kind;
    enum grpc_code code;
    enum status status; /* with ITEM_FINISH */
    size_t size;
    uint8_t *data; /* a message, or an error string */
    /* The items that have this data, as duplicates do; NULL: only this one. */
    unsigned *n_sharing;
};

static void release_item(struct item *item)
{
    if (item->n_sharing == nullptr || --*item->n_sharing == 0) {
        raft_mem_free(item->n_sharing);
        raft_mem_free(item->data);
    }
}

/* One direction of a call. */
struct pipe {
    struct item *items; /* ordered items come first */
    size_t n, capacity;
    bool under_way; /* an event for the first ordered item exists */
    bool closed;    /* nothing more is put in */
    /*
     * A thin link transmits for this connection until then. The value is set
     * only in the call that has sent last.
     */
    uint64_t busy_until_us;
};

enum { TO_SERVER, TO_CLIENT };

struct pair {
    size_t position;
    uint64_t generation;
    uint64_t connection; /* the number of the client's channel */
    const char *path;
    char address[32];  /* the address that was dialed */
    unsigned slots[2]; /* the slots of the server and of the client */
    struct pipe pipes[2];
    struct rpc_call *ends[2]; /* server, client; NULL: not yet, or no more */
    bool was_served;          /* the first message has arrived */
    bool sent_first;
    bool dead; /* no process was there to serve it */
    bool has_keys[2];
    uint8_t keys[2][PEER_KEY_BYTES]; /* of the server and of the client */
    uint64_t n_items;
    uint64_t opens_us; /* its connection is being opened until then */
    uint64_t pings_us; /* the time that its pings need to fail; 0: the usual */
};

struct rpc_loop {
    struct process *process;
    struct dial_names names;
};

struct rpc_channel {
    struct process *process;
    uint64_t number;
    char address[32];
    uint64_t connect_timeout_ms, pings_ms;
    bool is_connected; /* a call has received something, and none was lost */
    bool has_peer_key;
    uint8_t peer_key[PEER_KEY_BYTES];
};

void calls_init(struct calls *s, struct cluster *c, uint64_t seed,
                uint32_t break_chance, uint32_t corrupt_chance)
{
    *s = (struct calls){.cluster = c,
                        .break_chance = break_chance,
                        .corrupt_chance = corrupt_chance};
    rng_init(&s->rng, seed);
}

static uint64_t draw(struct calls *s, uint64_t low, uint64_t high)
{
    return low + rng_below(&s->rng, high - low + 1);
}

static bool happens(struct calls *s, uint32_t chance)
{
    return chance > 0 && rng_below(&s->rng, 1000000) < chance;
}

/* ---- pairs --------------------------------------------------------------- */

static void pipe_cut(struct calls *s, struct pipe *p, size_t n)
{
    for (size_t i = n; i < p->n; i++) {
        release_item(&p->items[i]);
        s->n_lost++;
    }
    p->n = n < p->n ? n : p->n;
}

static void pair_free(struct calls *s, struct pair *pair)
{
    s->pairs[pair->position] = nullptr;
    for (int i = 0; i < 2; i++) {
        pipe_cut(s, &pair->pipes[i], 0);
        raft_mem_free(pair->pipes[i].items);
    }
    raft_mem_free(pair);
}

static struct pair *pair_new(struct calls *s)
{
    struct pair *pair = raft_mem_alloc(1, sizeof *pair);
    size_t position = 0;

    while (position < s->n_pairs && s->pairs[position] != nullptr) {
        position++;
    }
    if (position == s->n_pairs) {
        s->n_pairs++;
        s->pairs = raft_mem_realloc(s->pairs, s->n_pairs, sizeof *s->pairs);
    }
    s->pairs[position] = pair;
    pair->position = position;
    pair->generation = ++s->generation;
    return pair;
}

static void call_end(struct calls *s, struct rpc_call *c)
{
    struct pair *pair = c->pair;

    ASSERT(pair != nullptr); /* a call ends once */
    pair->ends[c->is_server ? TO_SERVER : TO_CLIENT] = nullptr;
    c->pair = nullptr;
    c->next = s->gone;
    s->gone = c;
}

static void free_gone(struct calls *s)
{
    while (s->gone != nullptr) {
        struct rpc_call *c = s->gone;

        s->gone = c->next;
        arena_release(&c->arena);
        raft_mem_free(c->reply);
        raft_mem_free(c);
    }
}

/* Free the pair if both sides are gone. */
static void sweep(struct calls *s, struct pair *pair)
{
    if (pair->ends[TO_CLIENT] == nullptr && pair->ends[TO_SERVER] == nullptr &&
        (pair->was_served || pair->dead || pair->pipes[TO_SERVER].n == 0)) {
        pair_free(s, pair);
    }
}

void calls_release(struct calls *s)
{
    for (size_t i = 0; i < s->n_pairs; i++) {
        if (s->pairs[i] != nullptr) {
            pair_free(s, s->pairs[i]);
        }
    }
    free_gone(s);
    raft_mem_free(s->pairs);
}

static bool is_partitioned(const struct calls *s, const struct pair *pair,
                           int direction)
{
    return s->cluster->net
        .blocked[pair->slots[1 - direction]][pair->slots[direction]];
}

/* ---- items in the network ------------------------------------------------ */

static void schedule(struct calls *s, const struct pair *pair, int direction,
                     uint64_t at_us, uint64_t number)
{
    uint64_t now_us = cluster_now(s->cluster);
    struct event e = {.kind = EVENT_CALL,
                      .at_us = at_us > now_us ? at_us : now_us,
                      .target = pair->slots[direction],
                      .attempt = number,
                      .value = (pair->generation << 20 | pair->position) << 1 |
                               (unsigned)direction};

    events_put(&s->cluster->events, e);
}

static struct item *add_item(struct pipe *p, const struct item *item)
{
    if (p->n == p->capacity) {
        p->capacity = 2 * p->capacity + 8;
        p->items = raft_mem_realloc(p->items, p->capacity, sizeof *p->items);
    }
    p->items[p->n] = *item;
    return &p->items[p->n++];
}

static struct item *head(const struct pipe *p)
{
    for (size_t i = 0; i < p->n; i++) {
        if (p->items[i].number == 0) {
            return &p->items[i];
        }
    }
    return nullptr;
}

static uint64_t draw_delay(struct calls *s)
{
    const struct net_quality *q = &s->cluster->net.quality;
    uint64_t delay_us = draw(s, q->delay_min_us, q->delay_max_us);

    return happens(s, q->delay_spike) ? delay_us + draw(s, 0, q->spike_max_us)
                                      : delay_us;
}

/* The earliest time at which an item can leave that is sent now. */
static uint64_t open_us(const struct calls *s, const struct pair *pair)
{
    return MAX(cluster_now(s->cluster), pair->opens_us);
}

/* Returns the direction in which a call uses the thin link to send, or to
 * receive. Returns -1 if it does not use that link. */
static int thin_direction(const struct calls *s, const struct pair *pair,
                          bool receives)
{
    for (int k = 0; k < 2; k++) {
        if (pair->slots[k] == s->thin_link.slot) {
            return receives ? k : 1 - k;
        }
    }
    return -1;
}

/* Set the times of the transmission of a message that is sent now. */
static void transmit(struct calls *s, struct pair *pair, int direction,
                     struct item *item)
{
    const struct thin_link *l = &s->thin_link;
    bool receives = pair->slots[direction] == l->slot;
    uint64_t start_us = open_us(s, pair), others_us = 0, n_sharing = 1, end_us;

    item->starts_us = item->leaves_us = start_us;
    if (start_us >= l->until_us || thin_direction(s, pair, receives) < 0) {
        return;
    }
    for (size_t i = 0; i < s->n_pairs; i++) {
        struct pair *other = s->pairs[i];
        int k = other != nullptr ? thin_direction(s, other, receives) : -1;

        if (k >= 0 && other->connection == pair->connection) {
            start_us = MAX(start_us, other->pipes[k].busy_until_us);
            other->pipes[k].busy_until_us = 0;
        } else if (k >= 0 && other->pipes[k].busy_until_us > open_us(s, pair)) {
            others_us = MAX(others_us, other->pipes[k].busy_until_us);
            n_sharing++;
        }
    }
    end_us = start_us + item->size * n_sharing * 1000000 / l->bytes_per_s;
    end_us = MIN(end_us, l->until_us);
    s->cluster->stats.overtakes += end_us < others_us;
    pair->pipes[direction].busy_until_us = end_us;
    item->starts_us = start_us;
    item->leaves_us = end_us;
}

/* Queue an item after all ordered items. */
static void put_in_order(struct calls *s, struct pair *pair, int direction,
                         struct item item)
{
    struct pipe *p = &pair->pipes[direction];

    for (size_t i = 0; i < p->n; i++) {
        if (p->items[i].number == 0 && p->items[i].at_us > item.at_us) {
            item.at_us = p->items[i].at_us;
        }
    }
    (void)add_item(p, &item);
    if (!p->under_way) {
        p->under_way = true;
        schedule(s, pair, direction, head(p)->at_us, 0);
    }
}

/* Queue an unordered item, which may overtake others or get lost. */
static void put_without_txn(struct calls *s, struct pair *pair,
                            struct item item)
{
    const struct net_quality *q = &s->cluster->net.quality;

    if (happens(s, q->loss)) {
        s->n_lost++;
        release_item(&item);
        return;
    }
    for (;;) {
        struct item copy = item;

        copy.number = ++pair->n_items;
        (void)add_item(&pair->pipes[TO_SERVER], &copy);
        schedule(s, pair, TO_SERVER, copy.at_us, copy.number);
        if (!happens(s, q->duplication)) {
            return;
        }
        s->n_duplicated++;
        ++*item.n_sharing;
        item.at_us = item.leaves_us + draw_delay(s);
    }
}

static void send_end(struct calls *s, struct pair *pair, int direction,
                     enum item_kind kind, enum grpc_code code,
                     enum status status, const char *text)
{
    struct item item = {.kind = kind, .code = code, .status = status};

    if (pair->pipes[direction].closed) {
        return;
    }
    item.at_us = open_us(s, pair) + draw_delay(s);
    if (text != nullptr) {
        item.size = strlen(text);
        item.data = raft_mem_alloc(item.size + 1, 1);
        memcpy(item.data, text, item.size);
    }
    pair->pipes[direction].closed = kind != ITEM_HALF_CLOSE;
    put_in_order(s, pair, direction, item);
}

static void send_item(struct calls *s, struct pair *pair, int direction,
                      enum item_kind kind, enum grpc_code code,
                      const char *text)
{
    send_end(s, pair, direction, kind, code, ST_OK, text);
}

/* Drop the items from a random point on, except for local timeouts. */
static void cut_somewhere(struct calls *s, struct pipe *p)
{
    size_t n = (size_t)rng_below(&s->rng, p->n + 1), kept = n;

    for (size_t i = n; i < p->n; i++) {
        if (p->items[i].kind == ITEM_LATE) {
            p->items[kept++] = p->items[i];
        } else {
            release_item(&p->items[i]);
            s->n_lost++;
        }
    }
    p->n = kept;
}

static uint64_t draw_idle_timeout(struct calls *s, const struct pair *pair)
{
    return draw(s, IDLE_TIMEOUT_MIN_US,
                pair->pings_us > IDLE_TIMEOUT_MAX_US ? pair->pings_us
                                                     : IDLE_TIMEOUT_MAX_US);
}

/*
 * Break one direction of a call. Items in the network arrive up to a random
 * point. The receiver then learns of the loss immediately or, if slow, when
 * pings fail.
 */
static void lose(struct calls *s, struct pair *pair, int direction, bool slow)
{
    struct pipe *p = &pair->pipes[direction];
    struct item item = {.kind = ITEM_LOST, .code = GRPC_UNAVAILABLE};

    if (pair->ends[direction] == nullptr &&
        !(direction == TO_SERVER && !pair->was_served)) {
        return;
    }
    cut_somewhere(s, p);
    if (head(p) == nullptr) {
        p->under_way = false; /* a scheduled event will find nothing */
        pair->dead =
            pair->dead || (direction == TO_SERVER && !pair->was_served);
    }
    p->closed = true;
    item.at_us = cluster_now(s->cluster) +
                 (slow ? draw_idle_timeout(s, pair) : draw_delay(s));
    put_in_order(s, pair, direction, item);
}

/* Is the loss of this connection detected only by pings? */
static bool is_slow(struct calls *s, const struct pair *pair, int direction)
{
    return is_partitioned(s, pair, direction) || rng_below(&s->rng, 8) == 0;
}

static void break_pair(struct calls *s, struct pair *pair)
{
    s->n_breaks++;
    lose(s, pair, TO_SERVER, is_slow(s, pair, TO_SERVER));
    lose(s, pair, TO_CLIENT, is_slow(s, pair, TO_CLIENT));
}

/* Both sides notice immediately that their pings get no response. */
static void fail_pings(struct calls *s, struct pair *pair)
{
    s->n_breaks++;
    lose(s, pair, TO_SERVER, false);
    lose(s, pair, TO_CLIENT, false);
}

void calls_fail_pings(struct calls *s, unsigned slot)
{
    for (size_t i = 0; i < s->n_pairs; i++) {
        struct pair *pair = s->pairs[i];

        if (pair != nullptr && (pair->slots[TO_SERVER] == slot ||
                                pair->slots[TO_CLIENT] == slot)) {
            fail_pings(s, pair);
        }
    }
}

bool calls_break_one(struct calls *s)
{
    size_t first = s->n_pairs > 0 ? (size_t)rng_below(&s->rng, s->n_pairs) : 0;

    for (size_t i = 0; i < s->n_pairs; i++) {
        struct pair *pair = s->pairs[(first + i) % s->n_pairs];

        if (pair != nullptr) {
            break_pair(s, pair);
            return true;
        }
    }
    return false;
}

void calls_end(struct calls *s, const struct process *p)
{
    for (size_t i = 0; i < s->n_pairs; i++) {
        struct pair *pair = s->pairs[i];

        for (int k = 0; pair != nullptr && k < 2; k++) {
            if (pair->slots[k] != p->slot) {
                continue;
            }
            if (pair->ends[k] != nullptr) {
                call_end(s, pair->ends[k]);
            }
            pipe_cut(s, &pair->pipes[k], 0);
            pair->pipes[k].closed = true;
            pair->dead = pair->dead || k == TO_SERVER;
            lose(s, pair, 1 - k, is_slow(s, pair, 1 - k));
        }
        if (pair != nullptr) {
            sweep(s, pair);
        }
    }
    free_gone(s);
}

/* ---- arriving ------------------------------------------------------------ */

static struct calls *calls_of(const struct process *p)
{
    return &p->cluster->calls;
}

const struct rpc_method *calls_find_method(const struct rpc_server *server,
                                           const char *path, void **service)
{
    for (size_t i = 0; i < server->n_sets; i++) {
        for (size_t k = 0; k < server->sets[i].n; k++) {
            if (strcmp(server->sets[i].methods[k].path, path) == 0) {
                *service = server->sets[i].service;
                return &server->sets[i].methods[k];
            }
        }
    }
    return nullptr;
}

/* ---- keys ---------------------------------------------------------------- */

/* TLS is not simulated. What counts is which key each side has proved to have
 * when the connection was opened. */
static void record_key(struct pair *pair, int side, const struct process *p)
{
    pair->has_keys[side] = true;
    memcpy(pair->keys[side], p->key.hash, sizeof p->key.hash);
}

bool rpc_call_peer_key(const struct rpc_call *c, uint8_t hash[32])
{
    int side = c->is_server ? TO_CLIENT : TO_SERVER;
    bool has_key = c->pair != nullptr && c->pair->has_keys[side];

    if (has_key) {
        memcpy(hash, c->pair->keys[side], PEER_KEY_BYTES);
    }
    return has_key;
}

bool rpc_channel_has_unknown_ca(const struct rpc_channel *ch)
{
    (void)ch; /* simulated connections have no certificates */
    return false;
}

const char *rpc_channel_rejection(const struct rpc_channel *)
{
    return nullptr;
}

bool rpc_channel_peer_key(const struct rpc_channel *ch, uint8_t hash[32])
{
    if (ch->has_peer_key) {
        memcpy(hash, ch->peer_key, sizeof ch->peer_key);
    }
    return ch->has_peer_key;
}

/*
 * Create the server's side of the call. Returns NULL if no process can serve
 * it.
 */
static struct rpc_call *serve(struct calls *s, struct pair *pair)
{
    struct process *p = &s->cluster->processes[pair->slots[TO_SERVER]];
    const struct rpc_method *method;
    void *service;
    struct rpc_call *c;

    if (p->server == nullptr || pair->dead ||
        strstr(s->cluster->machines[p->slot].peer_urls[0], pair->address) ==
            nullptr) {
        return nullptr;
    }
    record_key(pair, TO_SERVER, p);
    method = calls_find_method(p->server, pair->path, &service);
    if (method == nullptr) {
        return nullptr;
    }
    c = raft_mem_alloc(1, sizeof *c);
    c->pair = pair;
    c->process = p;
    c->is_server = true;
    c->method = method;
    c->service = service;
    (void)snprintf(c->peer, sizeof c->peer, "127.0.0.1:%u",
                   pair->slots[TO_CLIENT] + 1);
    arena_init(&c->arena);
    pair->ends[TO_SERVER] = c;
    pair->was_served = true;
    if (method->on_open != nullptr) {
        method->on_open(c);
    }
    return c;
}

static void hand_message(struct rpc_call *c, const struct item *item)
{
    const ProtobufCMessageDescriptor *type =
        c->is_server ? c->method->request : c->response;
    struct arena arena, *memory = &arena;
    ProtobufCMessage *m;

    arena_init(&arena);
    if (c->is_server && !c->method->client_streams) {
        memory = &c->arena;
    }
    m = protobuf_c_message_unpack(type, &memory->allocator, item->size,
                                  item->data);
    if (m == nullptr) {
        /* The message was corrupted. */
        break_pair(calls_of(c->process), c->pair);
    } else if (c->is_server) {
        const struct rpc_call *client = c->pair->ends[TO_CLIENT];

        c->method->on_message(c, m);
        validate_identity_request(
            c->process, m, client != nullptr ? client->process : nullptr);
    } else if (c->events->on_message != nullptr) {
        c->events->on_message(c, m);
    }
    arena_release(&arena);
}

static void close_client(struct calls *s, struct rpc_call *c,
                         enum grpc_code code, const char *text)
{
    bool unseen = c->pair != nullptr && c->pair->dead && !c->pair->was_served;

    if (c->events->on_close != nullptr) {
        c->events->on_close(c, code, text, !unseen);
    }
    call_end(s, c);
}

static void close_server(struct calls *s, struct rpc_call *c)
{
    if (c->method->on_close != nullptr) {
        c->method->on_close(c);
    }
    if (c->pair != nullptr) {
        call_end(s, c);
    }
}

static void hand_over(struct calls *s, struct rpc_call *c,
                      const struct item *item)
{
    if (!c->is_server && c->pair != nullptr && c->pair->has_keys[TO_SERVER]) {
        c->channel->has_peer_key = rpc_call_peer_key(c, c->channel->peer_key);
    }
    if (!c->is_server && item->kind != ITEM_LATE) {
        c->channel->is_connected = item->kind != ITEM_LOST;
    }
    switch (item->kind) {
    case ITEM_MESSAGE:
        staleness_record_arrival(c->process, item->sent_us);
        hand_message(c, item);
        break;
    case ITEM_HALF_CLOSE:
        if (c->method->on_half_close != nullptr) {
            c->method->on_half_close(c);
        }
        break;
    case ITEM_FINISH:
    case ITEM_LATE:
        c->status = item->status;
        close_client(s, c, item->code, (const char *)item->data);
        break;
    case ITEM_CANCEL:
        close_server(s, c);
        break;
    case ITEM_LOST:
        if (c->is_server) {
            close_server(s, c);
        } else {
            close_client(s, c, GRPC_UNAVAILABLE, "the connection was lost");
        }
        break;
    }
}

/*
 * Take the item with this number; 0 takes the first ordered item. Returns false
 * if there is no such item.
 */
static bool take(struct pipe *p, uint64_t number, struct item *item)
{
    for (size_t i = 0; i < p->n; i++) {
        if (p->items[i].number == number) {
            *item = p->items[i];
            p->n--;
            memmove(p->items + i, p->items + i + 1,
                    (p->n - i) * sizeof *p->items);
            return true;
        }
    }
    return false;
}

/* A partitioned link: unordered messages are lost, the others wait, or the call
 * breaks. */
static bool gets_stuck(struct calls *s, struct pair *pair, int direction,
                       const struct event *e)
{
    struct pipe *p = &pair->pipes[direction];
    const struct item *first = head(p);
    struct item item;

    if (!is_partitioned(s, pair, direction) ||
        (e->attempt == 0 && first != nullptr && first->kind == ITEM_LOST) ||
        (e->attempt != 0 && direction == TO_CLIENT)) {
        return false; /* a partition does not delay local events */
    }
    if (e->attempt != 0) {
        if (take(p, e->attempt, &item)) {
            release_item(&item);
            s->n_lost++;
        }
    } else if (first != nullptr) {
        p->under_way = true;
        schedule(s, pair, direction,
                 cluster_now(s->cluster) + draw(s, 50000, 300000), 0);
    }
    if (rng_below(&s->rng, 32) == 0) {
        fail_pings(s, pair);
    }
    return true;
}

/* Refuse the connection, because no process runs at its address. */
static void refuse_connection(struct calls *s, struct pair *pair)
{
    pair->dead = true;
    pipe_cut(s, &pair->pipes[TO_SERVER], 0);
    pair->pipes[TO_SERVER].closed = true;
    lose(s, pair, TO_CLIENT, false);
}

static void deliver(struct calls *s, struct pair *pair, int direction,
                    const struct item *item)
{
    struct rpc_call *c = pair->ends[direction];

    if (c == nullptr && direction == TO_SERVER && !pair->was_served &&
        !pair->dead && item->kind == ITEM_MESSAGE) {
        c = serve(s, pair);
        if (c == nullptr) {
            refuse_connection(s, pair);
        }
    }
    if (c != nullptr) {
        hand_over(s, c, item);
    }
}

static void arrive(struct calls *s, struct pair *pair, int direction,
                   const struct event *e)
{
    struct pipe *p = &pair->pipes[direction];
    struct item item;

    if (e->attempt == 0) {
        const struct item *first = head(p);

        p->under_way = first != nullptr;
        if (first == nullptr) {
            return;
        }
        if (first->at_us > e->at_us) { /* this event's item was lost */
            schedule(s, pair, direction, first->at_us, 0);
            return;
        }
        p->under_way = false;
    }
    if (gets_stuck(s, pair, direction, e)) {
        return;
    }
    if (e->attempt != 0 && direction == TO_SERVER && !pair->was_served &&
        !pair->dead) {
        schedule(s, pair, direction,
                 cluster_now(s->cluster) + draw(s, 100, 5000), e->attempt);
        return; /* it has overtaken the Hello */
    }
    if (take(p, e->attempt, &item)) {
        const struct item *next = head(p);

        if (e->attempt == 0 && next != nullptr) {
            p->under_way = true;
            schedule(s, pair, direction, next->at_us, 0);
        }
        deliver(s, pair, direction, &item);
        release_item(&item);
    }
}

static void time_out(struct calls *s, struct pair *pair)
{
    struct rpc_call *c = pair->ends[TO_CLIENT];

    if (c != nullptr) {
        send_item(s, pair, TO_SERVER, ITEM_CANCEL, GRPC_CANCELLED, nullptr);
        close_client(s, c, GRPC_DEADLINE_EXCEEDED, "no response in time");
    }
}

void calls_arrive(struct calls *s, const struct event *e)
{
    size_t position = (size_t)(e->value >> 1) & ((1u << 20) - 1);
    struct pair *pair = position < s->n_pairs ? s->pairs[position] : nullptr;

    if (pair != nullptr && pair->generation == e->value >> 21) {
        if (e->attempt == TIMEOUT) {
            time_out(s, pair);
        } else {
            arrive(s, pair, (int)(e->value & 1), e);
        }
        if (s->pairs[position] == pair) {
            sweep(s, pair);
        }
    }
    free_gone(s);
}

/* ---- rpc.h: loops, servers, channels ------------------------------------- */

struct rpc_loop *calls_loop(struct process *p)
{
    struct rpc_loop *l = raft_mem_alloc(1, sizeof *l);

    l->process = p;
    return l;
}

void calls_loop_free(struct rpc_loop *l)
{
    if (l != nullptr) {
        dial_names_release(&l->names);
    }
    raft_mem_free(l);
}

struct event_base *rpc_loop_base(struct rpc_loop *l)
{
    return threads_base(l->process);
}

/* Only real event loops need a flush. */
void rpc_loop_flush(struct rpc_loop *l)
{
    (void)l;
}

void rpc_limits_defaults(struct rpc_limits *l)
{
    *l = (struct rpc_limits){}; /* none of them is reached */
}

struct rpc_server *rpc_server_new(struct rpc_loop *l,
                                  const struct rpc_limits *limits)
{
    struct rpc_server *server = raft_mem_alloc(1, sizeof *server);

    (void)limits;
    server->process = l->process;
    server->memory = budget_open(nullptr, nullptr);
    return server;
}

struct budget *rpc_server_memory(struct rpc_server *s)
{
    (void)s;
    return nullptr; /* there is enough */
}

struct budget *rpc_call_memory(struct rpc_call *c)
{
    return c->process->clients->memory;
}

void rpc_call_report_rejected(struct rpc_call *c, const char *text)
{
    (void)c;
    (void)text;
}

void rpc_call_set_user(struct rpc_call *c, const char *name)
{
    (void)c;
    (void)name;
}

void rpc_call_admit(struct rpc_call *c)
{
    (void)c;
}

bool rpc_call_charge(struct rpc_call *c, size_t bytes)
{
    (void)c;
    (void)bytes;
    return true;
}

void rpc_call_uncharge(struct rpc_call *c, size_t bytes)
{
    (void)c;
    (void)bytes;
}

const char *rpc_call_report_over_share(struct rpc_call *c)
{
    (void)c;
    return "";
}

void rpc_server_add(struct rpc_server *server, const struct rpc_method *methods,
                    size_t n, void *service)
{
    ASSERT(server->n_sets < METHOD_SETS_MAX);
    server->sets[server->n_sets].methods = methods;
    server->sets[server->n_sets].n = n;
    server->sets[server->n_sets++].service = service;
}

void rpc_server_free(struct rpc_server *server)
{
    struct calls *s;

    if (server == nullptr) {
        return;
    }
    s = calls_of(server->process);
    for (size_t i = 0; i < s->n_pairs; i++) {
        struct pair *pair = s->pairs[i];

        if (pair != nullptr && pair->ends[TO_SERVER] != nullptr &&
            pair->ends[TO_SERVER]->process == server->process &&
            server == server->process->server) {
            close_server(s, pair->ends[TO_SERVER]);
        }
    }
    if (server == server->process->clients) {
        client_calls_end_all(server->process);
    }
    budget_close(server->memory);
    raft_mem_free(server);
}

struct rpc_channel *rpc_channel_new(struct rpc_loop *l,
                                    const struct rpc_channel_config *config)
{
    struct rpc_channel *ch = raft_mem_alloc(1, sizeof *ch);

    ch->process = l->process;
    ch->number = ++calls_of(l->process)->generation;
    ch->connect_timeout_ms = config->connect_timeout_ms;
    ch->pings_ms =
        config->limits.ping_interval_ms + config->limits.ping_timeout_ms;
    (void)snprintf(ch->address, sizeof ch->address, "%s", config->address);
    return ch;
}

void rpc_channel_free(struct rpc_channel *ch)
{
    struct calls *s;

    if (ch == nullptr) {
        return;
    }
    s = calls_of(ch->process);
    for (size_t i = 0; i < s->n_pairs; i++) {
        struct pair *pair = s->pairs[i];

        if (pair != nullptr && pair->ends[TO_CLIENT] != nullptr &&
            pair->ends[TO_CLIENT]->channel == ch) {
            rpc_call_cancel(pair->ends[TO_CLIENT]);
        }
    }
    raft_mem_free(ch);
}

void rpc_server_get_stats(const struct rpc_server *s, struct rpc_stats *stats)
{
    (void)s;
    *stats = (struct rpc_stats){};
}

void rpc_server_each_method(const struct rpc_server *s,
                            void (*each)(void *context,
                                         const struct rpc_method *m,
                                         const struct rpc_method_stats *stats),
                            void *context)
{
    const struct rpc_method_stats none = {};

    for (size_t i = 0; i < s->n_sets; i++) {
        for (size_t j = 0; j < s->sets[i].n; j++) {
            each(context, &s->sets[i].methods[j], &none);
        }
    }
}

/* Authentication is off here, so every request would pass. */
void rpc_server_set_interceptor(struct rpc_server *s,
                                const struct rpc_interceptor *interceptor,
                                void *context)
{
    (void)s;
    (void)interceptor;
    (void)context;
}

void rpc_server_each_call(const struct rpc_server *s,
                          void (*each)(void *context, struct rpc_call *c),
                          void *context)
{
    (void)s;
    (void)each;
    (void)context;
}

void rpc_call_pass(struct rpc_call *c)
{
    (void)c;
}

void rpc_call_abort(struct rpc_call *c, enum grpc_code code, const char *text)
{
    (void)c;
    (void)code;
    (void)text;
}

void *rpc_call_get_caller(const struct rpc_call *c)
{
    return c->caller;
}

void rpc_call_set_caller(struct rpc_call *c, void *caller)
{
    c->caller = caller;
}

const ProtobufCMessage *rpc_call_request(const struct rpc_call *c)
{
    return c->request;
}

/* Strings for log lines, which are not used here. */
/* No simulated client is etcd's Go client. */
void rpc_server_on_unavailable(struct rpc_server *s, rpc_unavailable_text *text)
{
    (void)s;
    (void)text;
}

void rpc_server_set_detail(struct rpc_server *s,
                           const char *(*detail)(void *context), void *context)
{
    (void)s;
    (void)detail;
    (void)context;
}

uint64_t rpc_channel_idle_ms(const struct rpc_channel *ch)
{
    (void)ch;
    return 0;
}

uint64_t rpc_channel_round_trip_us(struct rpc_channel *ch)
{
    (void)ch;
    return 0;
}

/* ---- rpc.h: calls -------------------------------------------------------- */

unsigned calls_slot_at(const char *address)
{
    const char *colon = strrchr(address, ':');
    unsigned long port = colon != nullptr ? strtoul(colon + 1, nullptr, 10) : 0;

    port %= 100; /* see members.c */
    ASSERT(port >= 1 && port <= NODES_MAX);
    return (unsigned)port - 1;
}

/* The client's own side ends the call at that time. text may be NULL. */
static void end_at(struct calls *s, struct pair *pair, uint64_t at_us,
                   enum grpc_code code, const char *text)
{
    struct item item = {.kind = ITEM_LATE,
                        .number = ++pair->n_items,
                        .code = code,
                        .at_us = at_us};

    if (text != nullptr) {
        item.size = strlen(text);
        item.data = raft_mem_alloc(item.size + 1, 1);
        memcpy(item.data, text, item.size);
    }
    (void)add_item(&pair->pipes[TO_CLIENT], &item);
    schedule(s, pair, TO_CLIENT, item.at_us, item.number);
}

/* The call waits for a new connection, unless its channel has one. */
static void connect_pair(struct calls *s, struct pair *pair,
                         const struct rpc_channel *ch)
{
    const char *error = nullptr;

    pair->pings_us = ch->pings_ms * 1000;
    if (!ch->is_connected) {
        error = dial(ch->process, &ch->process->loop->names, ch->address,
                     ch->connect_timeout_ms, &pair->opens_us);
    }
    if (error != nullptr) {
        pair->dead = pair->pipes[TO_SERVER].closed = true;
        end_at(s, pair, pair->opens_us, GRPC_UNAVAILABLE, error);
    }
}

struct rpc_call *rpc_call_start(struct rpc_channel *ch, const char *path,
                                const ProtobufCMessageDescriptor *response,
                                const struct rpc_metadata *metadata,
                                size_t n_metadata, uint64_t timeout_ms,
                                const struct rpc_call_events *events,
                                void *context)
{
    struct calls *s = calls_of(ch->process);
    struct pair *pair = pair_new(s);
    struct rpc_call *c = raft_mem_alloc(1, sizeof *c);

    (void)metadata;
    (void)n_metadata;
    pair->connection = ch->number;
    pair->path = path;
    memcpy(pair->address, ch->address, sizeof pair->address);
    pair->slots[TO_SERVER] = calls_slot_at(ch->address);
    pair->slots[TO_CLIENT] = ch->process->slot;
    pair->ends[TO_CLIENT] = c;
    record_key(pair, TO_CLIENT, ch->process);
    c->pair = pair;
    c->process = ch->process;
    c->channel = ch;
    c->events = events;
    c->response = response;
    c->context = context;
    arena_init(&c->arena);
    if (timeout_ms > 0) {
        end_at(s, pair, cluster_now(s->cluster) + timeout_ms * 1000,
               GRPC_DEADLINE_EXCEEDED, nullptr);
    }
    if (dial_is_simulated(&s->cluster->options)) {
        connect_pair(s, pair, ch);
    }
    return c;
}

const struct tls_session *rpc_call_tls(const struct rpc_call *c)
{
    (void)c;
    return nullptr;
}

bool rpc_call_ignores_certificate(const struct rpc_call *c)
{
    (void)c;
    return false;
}

const char *rpc_call_tls_name(const struct rpc_call *c)
{
    (void)c;
    return nullptr;
}

bool rpc_call_metadata(const struct rpc_call *c, const char *name,
                       struct slice *value)
{
    *value = (struct slice){};
    return client_call_metadata(c, name, value);
}

void rpc_call_set_metadata(struct rpc_call *c, const char *name,
                           const char *value)
{
    (void)c;
    (void)name;
    (void)value;
}

/* Simulated calls have no deadline. */
uint64_t rpc_call_deadline(const struct rpc_call *c)
{
    (void)c;
    return 0;
}

/* A message arrives in parts only over a thin link. */
size_t rpc_call_partial_bytes(const struct rpc_call *c)
{
    const struct calls *s = calls_of(c->process);
    int direction = c->is_server ? TO_SERVER : TO_CLIENT;
    uint64_t now_us = cluster_now(s->cluster);

    if (c->pair == nullptr || now_us >= s->thin_link.until_us ||
        is_partitioned(s, c->pair, direction)) {
        return 0;
    }
    for (size_t i = 0; i < c->pair->pipes[direction].n; i++) {
        const struct item *x = &c->pair->pipes[direction].items[i];

        if (x->starts_us <= now_us && now_us < x->leaves_us) {
            return x->size * (now_us - x->starts_us) /
                   (x->leaves_us - x->starts_us);
        }
    }
    return 0;
}

/* Pings succeed whenever the link works and the peer is not paused. */
bool rpc_call_is_alive(struct rpc_call *c)
{
    const struct pair *pair = c->pair;

    if (c->client_call != nullptr) {
        return !c->client_call->is_gone;
    }
    return pair != nullptr && pair->ends[TO_CLIENT] != nullptr &&
           pair->ends[TO_CLIENT]->process->paused_until_us <=
               cluster_now(c->process->cluster) &&
           !c->process->cluster->net
                .blocked[pair->slots[TO_CLIENT]][pair->slots[TO_SERVER]];
}

/*
 * Flip a bit, as if TCP's checksum had missed it. Snapshot chunks have their
 * own checksum.
 */
static void corrupt(struct calls *s, struct item *item)
{
    if (happens(s, s->corrupt_chance)) {
        size_t bit = (size_t)rng_below(&s->rng, 8 * item->size);

        s->n_corrupted++;
        item->data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
}

/*
 * Queue a message of size bytes. It is m, or the caller writes it to the result
 * if m is NULL. Returns NULL if the message is lost.
 */
static uint8_t *send_message(struct rpc_call *c, const ProtobufCMessage *m,
                             size_t size)
{
    struct calls *s = calls_of(c->process);
    struct pair *pair = c->pair;
    int direction = c->is_server ? TO_CLIENT : TO_SERVER;
    struct item item = {.kind = ITEM_MESSAGE, .size = size};
    uint8_t *queued;

    validate_identity_send(c->process, m, c->context);
    if (pair == nullptr || pair->pipes[direction].closed || c->process->dying) {
        s->n_lost++;
        return nullptr;
    }
    s->n_items++;
    item.sent_us = cluster_now(s->cluster);
    transmit(s, pair, direction, &item);
    item.at_us = item.leaves_us + draw_delay(s);
    item.data = raft_mem_alloc(item.size + 1, 1);
    /*
     * This function holds a reference too, since the queued item may be dropped
     * below.
     */
    item.n_sharing = raft_mem_alloc(1, sizeof(*item.n_sharing));
    *item.n_sharing = 2;
    if (m != nullptr) {
        protobuf_c_message_pack(m, item.data);
    }
    if (!c->is_server && pair->sent_first &&
        strcmp(pair->path, SNAPSHOT_PATH) == 0) {
        ASSERT(m != nullptr);
        corrupt(s, &item);
    }
    if (!c->is_server && pair->sent_first &&
        strcmp(pair->path, RAFT_PATH) == 0) {
        put_without_txn(s, pair, item);
    } else {
        put_in_order(s, pair, direction, item);
    }
    pair->sent_first = true;
    if (happens(s, s->break_chance)) {
        break_pair(s, pair);
    }
    queued = *item.n_sharing > 1 ? item.data : nullptr;
    release_item(&item);
    return queued;
}

void rpc_call_send(struct rpc_call *c, const ProtobufCMessage *m)
{
    size_t size = protobuf_c_message_get_packed_size(m);

    if (c->client_call != nullptr) {
        protobuf_c_message_pack(m, client_call_reserve(c, size));
    } else {
        (void)send_message(c, m, size);
    }
}

void rpc_call_half_close(struct rpc_call *c)
{
    if (c->pair != nullptr) {
        send_item(calls_of(c->process), c->pair, TO_SERVER, ITEM_HALF_CLOSE,
                  GRPC_OK, nullptr);
    }
}

void rpc_call_cancel(struct rpc_call *c)
{
    struct calls *s = calls_of(c->process);

    if (c->pair == nullptr) {
        return;
    }
    if (!c->process->dying) {
        send_item(s, c->pair, TO_SERVER, ITEM_CANCEL, GRPC_CANCELLED, nullptr);
    }
    close_client(s, c, GRPC_CANCELLED, "cancelled");
}

void rpc_call_finish(struct rpc_call *c, enum grpc_code code,
                     const char *message)
{
    struct calls *s = calls_of(c->process);

    if (c->client_call != nullptr) {
        client_call_end(c, code, message);
        return;
    }
    if (c->pair == nullptr) {
        return;
    }
    if (!c->process->dying) {
        send_end(s, c->pair, TO_CLIENT, ITEM_FINISH, code, c->status,
                 message != nullptr ? message : "");
    }
    call_end(s, c);
}

void rpc_call_fail(struct rpc_call *c, enum status st)
{
    rpc_call_fail_with(c, st, nullptr);
}

void rpc_call_fail_with(struct rpc_call *c, enum status st, const char *text)
{
    c->status = st;
    rpc_call_finish(c, status_code(st),
                    text != nullptr ? text : status_text(st));
}

void rpc_call_set_status(struct rpc_call *c, enum status st)
{
    c->status = st;
}

enum status rpc_call_status(const struct rpc_call *c)
{
    return c->status;
}

void rpc_call_set_detail(struct rpc_call *c, const char *detail)
{
    (void)c;
    (void)detail;
}

void rpc_call_reply(struct rpc_call *c, const ProtobufCMessage *m)
{
    rpc_call_send(c, m);
    rpc_call_finish(c, GRPC_OK, nullptr);
}

void rpc_call_reply_packed(struct rpc_call *c, const ProtobufCMessage *head,
                           struct buffer *rest)
{
    size_t size = protobuf_c_message_get_packed_size(head);
    size_t rest_size = rest->size - RPC_HEAD_BYTES_MAX;
    uint8_t *out = client_call_reserve(c, size + rest_size);

    protobuf_c_message_pack(head, out);
    memcpy(out + size, rest->data + RPC_HEAD_BYTES_MAX, rest_size);
    buffer_release(rest);
    rpc_call_finish(c, GRPC_OK, nullptr);
}

uint8_t *rpc_call_reserve(struct rpc_call *c, size_t size)
{
    return c->client_call != nullptr ? client_call_reserve(c, size)
                                     : send_message(c, nullptr, size);
}

uint8_t *rpc_call_reserve_with_tail(struct rpc_call *c, size_t size,
                                    struct slice tail, struct shared *shared)
{
    uint8_t *out = client_call_reserve(c, size + tail.size);

    (void)shared;
    if (out != nullptr && tail.size > 0) {
        memcpy(out + size, tail.data, tail.size);
    }
    return out;
}

bool rpc_call_has_space(const struct rpc_call *c, size_t bytes_max, size_t size)
{
    (void)size;
    if (c->client_call == nullptr) {
        return rpc_call_queued(c) < bytes_max;
    }
    return c->client_call->has_space == nullptr ||
           c->client_call->has_space(c->client_call);
}

void rpc_call_ping_idle(struct rpc_call *c)
{
    (void)c;
}

void rpc_call_set_blocked(struct rpc_call *c, bool is_blocked)
{
    (void)c; /* simulated calls are not timed */
    (void)is_blocked;
}

size_t rpc_call_queue_max(const struct rpc_call *c)
{
    (void)c;
    return SIZE_MAX;
}

/* Messages are queued by a partition, a paused receiver, or a thin link. */
size_t rpc_call_queued(const struct rpc_call *c)
{
    const struct calls *s = calls_of(c->process);
    const struct pair *pair = c->pair;
    int direction = c->is_server ? TO_CLIENT : TO_SERVER;
    uint64_t now_us = cluster_now(s->cluster);
    const struct process *receiver;
    const struct pipe *p;
    bool is_stuck;
    size_t bytes = 0;

    if (c->client_call != nullptr) {
        return rpc_call_has_space(c, 0, 0) ? 0 : SIZE_MAX;
    }
    if (pair == nullptr) {
        return 0;
    }
    p = &pair->pipes[direction];
    receiver = &s->cluster->processes[pair->slots[direction]];
    is_stuck = is_partitioned(s, pair, direction) ||
               receiver->paused_until_us > now_us;
    if (!is_stuck && now_us >= s->thin_link.until_us) {
        return 0;
    }
    for (size_t i = 0; i < p->n; i++) {
        if (is_stuck || p->items[i].leaves_us > now_us) {
            bytes += p->items[i].size;
        }
    }
    return bytes;
}

void *rpc_call_context(const struct rpc_call *c)
{
    return c->context;
}

void rpc_call_set_context(struct rpc_call *c, void *context)
{
    c->context = context;
}

void *rpc_call_service(const struct rpc_call *c)
{
    return c->service;
}

const struct rpc_method *rpc_call_method(const struct rpc_call *c)
{
    return c->method;
}

const char *rpc_call_path(const struct rpc_call *c)
{
    return c->method != nullptr ? c->method->path : "";
}

const char *rpc_call_peer(const struct rpc_call *c)
{
    return c->peer;
}

/* Each call between members has its own connection. */
uint64_t rpc_call_connection(const struct rpc_call *c)
{
    return c->pair != nullptr ? c->pair->generation : 0; /* 0: all clients */
}

size_t rpc_call_request_bytes(const struct rpc_call *c)
{
    return c->request_bytes;
}

bool rpc_call_has_cut_string(const struct rpc_call *c)
{
    (void)c; /* simulated clients send none */
    return false;
}

struct arena *rpc_call_arena(struct rpc_call *c)
{
    return &c->arena;
}
