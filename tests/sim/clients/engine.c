/*
 * engine.c - the streams of Lock/Subscribe, and the client's rules for reports.
 */
#include "tests/sim/clients/engine.h"

#include <inttypes.h>
#include <stdlib.h>

#include "proto/base/array.h"
#include "tests/sim/node/cluster.h"

/* A client abandons a stream that is idle for this many heartbeat intervals. */
#define IDLE_INTERVALS 3
#define CHECK_IDLE_TIMEOUT 1 /* the value of the events of that timer */

/*
 * One Lock/Subscribe stream. It is its engine's current stream until the client
 * abandons it.
 */
struct stream {
    struct client_call client_call; /* must be first, for casts */
    struct inbox inbox;
    struct stream_metadata metadata;
    unsigned number, client;
    unsigned slot;    /* the member's slot */
    uint64_t read_us; /* when it was requested, or the last message was read */
    /* The revisions of the last two heartbeats, the older one first; or 0. */
    int64_t heartbeats[2];
};

static struct engine *engine_of(const struct stream *s)
{
    return &s->inbox.cluster->sessions[s->client].engine;
}

static bool is_current(const struct stream *s)
{
    return engine_of(s)->stream == s;
}

void engines_release(struct cluster *c)
{
    for (size_t i = 0; i < c->engines.n_streams; i++) {
        inbox_clear(&c->engines.streams[i]->inbox);
        free(c->engines.streams[i]);
    }
    free(c->engines.streams);
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        reports_release(&c->sessions[k].engine.reports);
    }
}

/*
 * Clients get adjacent blocks of lease ids, to detect a list that includes keys
 * of another block.
 */
static int64_t block_of(unsigned client)
{
    return 1 + (int64_t)client;
}

void engines_record_commit(struct cluster *c)
{
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        struct reports *r = &c->sessions[k].engine.reports;

        if (c->sessions[k].is_library) {
            r->block = block_of(k);
            reports_record_commit(r, &c->model);
        }
    }
}

int64_t engine_new_lease(const struct cluster *c, unsigned client)
{
    ASSERT(c->n_ops >> BLOCK_SHIFT == 0);
    return block_of(client) << BLOCK_SHIFT | (int64_t)c->n_ops;
}

enum key_state engine_key_state(const struct engine *e, int64_t token)
{
    enum report report = reports_find(&e->reports, token);
    bool is_not_listed = report == REPORT_NONE && token <= e->reports.listed;

    return report == REPORT_ENDED || is_not_listed ? KEY_HAS_ENDED
           : report == REPORT_HOLDS                ? KEY_IS_GRANTED
                                                   : KEY_IS_AS_BEFORE;
}

/* ---- the client ---------------------------------------------------------- */

static void send_request(const struct stream *s, uint64_t after_us)
{
    struct cluster *c = s->inbox.cluster;

    cluster_put(c, EVENT_SUBSCRIBE_REQUEST, s->slot,
                after_us + cluster_between(c, 10, 2000), s->number, 0);
}

static uint64_t idle_deadline_us(const struct stream *s)
{
    return s->read_us + IDLE_INTERVALS * s->metadata.progress_ms * 1000;
}

static void check_idle_timeout_later(const struct stream *s)
{
    struct cluster *c = s->inbox.cluster;

    cluster_put(c, EVENT_SUBSCRIPTION, s->number,
                idle_deadline_us(s) - cluster_now(c), CHECK_IDLE_TIMEOUT, 0);
}

static void open_stream(struct cluster *c, unsigned client, unsigned slot)
{
    struct engines *all = &c->engines;
    struct stream *s = mem_alloc(1, sizeof *s);
    uint64_t backoff_us = cluster_between(c, 0, 4 * c->options.tick_us);

    s->number = (unsigned)all->n_streams;
    s->client = client;
    s->slot = slot;
    s->read_us = cluster_now(c) + backoff_us;
    s->inbox = (struct inbox){
        .cluster = c,
        .kind = EVENT_SUBSCRIPTION,
        .target = s->number,
        .messages_max = cluster_chance(c, 200000) ? 2 : SIZE_MAX,
    };
    stream_metadata_draw(c, &s->metadata);
    ARRAY_PUSH(all->streams, all->n_streams, all->streams_capacity, s);
    engine_of(s)->stream = s;
    reports_begin(c, &engine_of(s)->reports);
    send_request(s, backoff_us);
    check_idle_timeout_later(s);
}

void engine_start(struct cluster *c, unsigned client)
{
    if (c->sessions[client].engine.stream == nullptr) {
        open_stream(c, client, cluster_draw_slot(c)->slot);
    }
}

static void leave(struct stream *s)
{
    engine_of(s)->stream = nullptr;
    if (s->client_call.call != nullptr) {
        send_request(s, 0);
    }
}

static void move_to_next_member(struct stream *s)
{
    struct cluster *c = s->inbox.cluster;
    unsigned slot = s->slot;

    do { /* there is always one */
        slot = (slot + 1) % c->n_slots;
    } while (!c->processes[slot].in_use);
    leave(s);
    open_stream(c, s->client, slot);
}

/*
 * Reports may wait for the member's next tick, for the rest of an entry, or for
 * a client that reads slowly. Otherwise they must not fall two heartbeats
 * behind.
 */
static void check_heartbeat(struct stream *s, const struct inbox_message *m,
                            int64_t revision)
{
    struct cluster *c = s->inbox.cluster;
    const struct reports *r = &engine_of(s)->reports;
    const struct block_key *missing;

    check_staleness(&c->processes[s->slot], m->behind_us,
                    "a heartbeat of Subscribe");
    if (r->listed == 0 || m->is_within_entry || s->inbox.was_full) {
        s->heartbeats[0] = s->heartbeats[1] = 0;
        return;
    }
    missing = reports_missing(r, s->heartbeats[0], revision);
    if (missing != nullptr) {
        oracle_fail(&c->oracle,
                    "O10: Subscribe is at revision %" PRId64
                    ", and has not reported that %s was granted at %" PRId64
                    ", or has ended at %" PRId64,
                    revision, missing->key, missing->granted, missing->ended);
    }
    s->heartbeats[0] = s->heartbeats[1];
    s->heartbeats[1] = revision;
}

static void read_message(struct stream *s, const struct inbox_message *m)
{
    struct cluster *c = s->inbox.cluster;
    Pawl__V1__SubscribeResponse *rs;
    struct arena arena;

    arena_init(&arena);
    rs = pawl__v1__subscribe_response__unpack(&arena.allocator, m->size,
                                              m->data);
    ASSERT(rs != nullptr);
    TRACE(c,
          "c%u subscription: %zu reports, list %" PRId64 ", revision %" PRId64,
          s->client, rs->n_reports, rs->listed_revision, rs->header->revision);
    s->read_us = cluster_now(c);
    reports_check(c, &engine_of(s)->reports, rs);
    if (rs->n_reports == 0 && rs->listed_revision == 0) {
        check_heartbeat(s, m, rs->header->revision);
    } else {
        session_take_reports(c, s->client);
    }
    arena_release(&arena);
}

void engine_wake(struct cluster *c, const struct event *e)
{
    struct stream *s = c->engines.streams[e->target];
    struct inbox_message m;

    while (is_current(s) && inbox_take(&s->inbox, &m)) {
        if (m.data == nullptr || m.has_diverged) {
            move_to_next_member(s);
        } else {
            read_message(s, &m);
        }
        raft_mem_free(m.data);
    }
    if (!is_current(s)) {
        inbox_clear(&s->inbox);
    } else if (e->value == CHECK_IDLE_TIMEOUT &&
               cluster_now(c) < idle_deadline_us(s)) {
        check_idle_timeout_later(s);
    } else if (e->value == CHECK_IDLE_TIMEOUT) {
        c->stats.idle_subscriptions++;
        move_to_next_member(s);
    }
}

/* ---- at the member ------------------------------------------------------- */

static uint8_t *take(struct client_call *a, size_t size)
{
    struct stream *s = (struct stream *)a;

    return inbox_add(&s->inbox, &s->inbox.cluster->processes[s->slot], size);
}

static bool has_space(struct client_call *a)
{
    return inbox_has_space(&((struct stream *)a)->inbox);
}

static void ended(struct client_call *a, enum grpc_code code, const char *text,
                  const uint8_t *reply, size_t size)
{
    (void)code;
    (void)text;
    (void)reply;
    (void)size;
    inbox_end(&((struct stream *)a)->inbox);
}

void engine_request(struct process *p, uint64_t number)
{
    struct stream *s = p->cluster->engines.streams[number];
    Pawl__V1__SubscribeRequest rq = PAWL__V1__SUBSCRIBE_REQUEST__INIT;

    if (is_current(s)) {
        s->client_call =
            (struct client_call){.done = ended,
                                 .take = take,
                                 .has_space = has_space,
                                 .metadata = s->metadata.items,
                                 .n_metadata = ARRAY_LENGTH(s->metadata.items)};
        rq.block = block_of(s->client);
        calls_send_request(p, "/pawl.v1.Lock/Subscribe", &rq.base,
                           &s->client_call);
    } else {
        calls_cancel(&s->client_call);
    }
    process_wake(p);
}

void engine_reject(struct cluster *c, uint64_t number)
{
    inbox_end(&c->engines.streams[number]->inbox);
}

/* ---- the end of a run ---------------------------------------------------- */

bool engines_are_complete(const struct cluster *c)
{
    int64_t now = c->model.revision;

    for (unsigned k = 0; k < c->options.n_clients; k++) {
        const struct engine *e = &c->sessions[k].engine;

        if (e->stream != nullptr && (e->reports.listed == 0 ||
                                     reports_missing(&e->reports, now, now))) {
            return false;
        }
    }
    return true;
}

void engines_end(struct cluster *c)
{
    for (unsigned k = 0; k < c->options.n_clients; k++) {
        if (c->sessions[k].engine.stream != nullptr) {
            leave(c->sessions[k].engine.stream);
        }
    }
}
