/*
 * link.c - the four streams that this member opens to another member: for
 * appends, for the other Raft messages, for forwarded requests, and for leases.
 * peers.h says when they are opened.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/base/deadline.h"
#include "server/base/logger.h"
#include "server/node/node.h"
#include "server/node/proposal.h"
#include "server/peers/internal.h"
#include "server/peers/trust.h"

#define PING_INTERVAL_MS 2000
#define PING_TIMEOUT_MS 4000
/*
 * A rejection for an unknown key is logged only after this many consecutive
 * attempts. At first, the other member may not know yet that this member has
 * started.
 */
#define UNKNOWN_MAX 20
/*
 * The default of peers_config.queued_bytes_max. It is more than the bytes that
 * Raft may have in flight to one member.
 */
#define QUEUED_BYTES_MAX ((size_t)64 << 20)
/* A batch of Raft messages or of forwarded requests ends once it has this many
 * bytes. */
#define BATCH_BYTES ((size_t)64 << 10)

/* ---- collected messages -------------------------------------------------- */

static void batch_release(struct batch_buffer *g)
{
    arena_release(&g->arena);
    free(g->items);
}

static void batch_reset(struct batch_buffer *g)
{
    g->n = 0;
    arena_reset(&g->arena);
}

/* ---- channels ------------------------------------------------------------ */

struct rpc_channel *peers_channel_new(struct rpc_loop *loop,
                                      const struct trust *trust,
                                      const char *address, unsigned election_ms)
{
    struct rpc_channel_config config = {
        .address = address,
        .tls = trust_tls(trust),
        .connect_timeout_ms = peers_attempt_ms(election_ms),
    };

    rpc_limits_defaults(&config.limits);
    /*
     * A member that accepts the connection may lack CPU time, and each
     * abandoned handshake would add to its work. So wait for as long as that
     * member does.
     */
    config.handshake_timeout_ms =
        deadline_scaled_ms(config.limits.handshake_ms, election_ms);
    config.explains_loss = true;
    config.limits.message_bytes_max = PEERS_MESSAGE_BYTES_MAX;
    config.limits.has_large_window = true;
    config.limits.ping_interval_ms = PING_INTERVAL_MS;
    config.limits.ping_timeout_ms =
        deadline_scaled_ms(PING_TIMEOUT_MS, election_ms);
    return rpc_channel_new(loop, &config);
}

static struct rpc_channel *open_channel(const struct link *k)
{
    const struct peers *p = k->peers;

    return peers_channel_new(p->loop, p->config.trust, k->address,
                             p->config.election_ms);
}

struct rpc_channel *peers_open_channel(const struct peers *p, raft_id id)
{
    const struct link *k = peers_find_link(p, id);

    return k != nullptr ? open_channel(k) : nullptr;
}

/* ---- streams ------------------------------------------------------------- */

/*
 * Record the key of the server if the stream goes to the listed address of the
 * member. A peer that connects with that key is then accepted as the member
 * (trust.h).
 */
static void record_server(const struct peer_stream *s)
{
    const struct link *k = s->link;

    if (k->kind == LINK_MEMBER && strcmp(k->address, k->listed_address) == 0) {
        trust_record_server(k->peers->config.trust, k->address, s->channel);
    }
}

static bool is_expected_server(const struct peer_stream *s)
{
    return peers_is_server(s->link->peers, s->link->id, s->channel);
}

/* Report a rejection that means that this process must exit. */
static void report_rejection(const struct peers_config *c, enum status why)
{
    if ((why == ST_MEMBER_REMOVED || why == ST_MEMBER_KEY_MISMATCH) &&
        c->on_rejected != nullptr) {
        c->on_rejected(c->context, why == ST_MEMBER_REMOVED ? PEERS_REMOVED
                                                            : PEERS_LOST_DATA);
    }
}

/*
 * Is the loss of this stream logged? The loss of the stream `raft` represents
 * the whole link. A leader also logs the loss of the stream for appends while
 * `raft` is up, because the network may block only the appends.
 */
static bool is_loss_logged(const struct peer_stream *s, enum status why)
{
    const struct link *k = s->link;

    if (s == &k->appends) {
        return k->raft.up && why != ST_STOPPED &&
               raft_role(node_raft(k->peers->node)) == RAFT_LEADER;
    }
    return s == &k->raft;
}

static void stream_closed(struct peer_stream *s, enum grpc_code code,
                          const char *text, enum status why)
{
    uint64_t now_ms = clock_ms();
    /* A loss is not logged if this member has closed the stream. */
    bool lost = s->up && code != GRPC_CANCELLED && is_loss_logged(s, why);
    bool stays_unknown, rejected;

    if (why == ST_UNKNOWN_MEMBER_KEY) {
        s->n_unknown++;
    }
    stays_unknown = why == ST_UNKNOWN_MEMBER_KEY && s->n_unknown >= UNKNOWN_MAX;
    rejected = (code == GRPC_FAILED_PRECONDITION || stays_unknown) &&
               now_ms - s->link->rejected_ms >= REJECTED_LOG_MS;

    /* The peer services are added only after the other member's startup. */
    if (code == GRPC_UNIMPLEMENTED) {
        text = "the member is starting or repairing its data";
    }
    if (s == &s->link->raft && code != GRPC_CANCELLED) {
        snprintf(s->link->failure, sizeof(s->link->failure), "%s",
                 text != nullptr && text[0] != '\0'
                     ? text
                     : grpc_code_name((int)code));
    }
    s->call = nullptr;
    s->hello_sent = false;
    s->no_answer = !s->up;
    if (rejected) {
        s->link->rejected_ms = now_ms;
    }
    if (lost && why == ST_STOPPED) {
        log_line(LOG_INFO, "member %s stopped", link_label(s->link).text);
    } else if (lost || rejected) {
        log_line(LOG_WARN, "connection %sto member %s at %s failed: %s: %s",
                 lost && s == &s->link->appends ? "for log replication " : "",
                 link_label(s->link).text, s->link->address,
                 grpc_code_name((int)code), text != nullptr ? text : "");
    }
    s->up = false;
    s->rejected = code == GRPC_FAILED_PRECONDITION;
    if (s == &s->link->raft) {
        peers_check_duplicate(s->link, why);
    }
    report_rejection(&s->link->peers->config, why);
}

/*
 * Report a request that certainly was not received, so that the node proposes
 * it again immediately. Otherwise its client would wait until the deadline.
 */
static void unsent(const struct peers *p, uint64_t request, raft_term term)
{
    if (p->node != nullptr) {
        node_on_forward_unsent(p->node, request, term);
    }
}

/* Report all requests that were collected for a stream that cannot send
 * them. */
static void return_unsent(struct peer_stream *s)
{
    for (size_t i = 0; i < s->batch->n; i++) {
        const Pawl__Peer__V1__Forward *item = s->batch->items[i];

        unsent(s->link->peers, item->request, item->term);
    }
    batch_reset(s->batch);
}

/*
 * Returns the status `why` of a rejection if it can be trusted, or else ST_OK.
 * A rejection may terminate this process, so it must come from a server with
 * the member's key. ST_MEMBER_REMOVED is accepted from any server at the
 * address, because all members whose keys are known here may be gone.
 * ST_MEMBER_REMOVED takes effect only while there is no leader
 * (server/join/removal.h).
 */
static enum status trusted_rejection(const struct peer_stream *s,
                                     enum status why)
{
    return why == ST_OK || why == ST_MEMBER_REMOVED || is_expected_server(s)
               ? why
               : ST_OK;
}

/* Warn once if the server at a member's address has another key. That server
 * may be about to replace the member, even if it never sends a Hello. */
static void log_other_key(struct link *k)
{
    uint8_t key[PEER_KEY_BYTES];

    if (!k->other_key_logged && k->kind == LINK_MEMBER &&
        rpc_channel_peer_key(k->raft.channel, key) &&
        !is_expected_server(&k->raft)) {
        k->other_key_logged = true;
        log_line(LOG_WARN,
                 "the server at %s did not present the key of member %s: "
                 "either the member has lost its data, or another server has "
                 "taken over its address",
                 k->address, link_label(k).text);
    }
}

static void on_stream_close(struct rpc_call *c, enum grpc_code code,
                            const char *text, bool maybe_processed)
{
    struct peer_stream *s = rpc_call_context(c);
    bool was_up = s->up;

    ASSERT(c == s->call); /* one call at a time */
    /*
     * This flag is not needed, because no request was sent unless the stream
     * was up.
     */
    (void)maybe_processed;
    record_server(s);
    /* Skip a canceled stream, because its link may be partly freed. */
    if (code != GRPC_CANCELLED) {
        log_other_key(s->link);
    }
    stream_closed(s, code, text, trusted_rejection(s, rpc_call_status(c)));
    if (!was_up && s->batch != nullptr) {
        return_unsent(s);
    }
    if (was_up && code == GRPC_UNAVAILABLE) {
        node_link_lost(s->link->peers->node, s->link->id);
    }
}

static enum status find_fault(const struct peer_stream *s,
                              const Pawl__Peer__V1__Hello *h)
{
    struct link *k = s->link;

    if (h == nullptr) {
        return s->up ? ST_OK : ST_MISSING_PEER_HELLO;
    }
    if (h->cluster != k->peers->config.cluster_id) {
        return ST_CLUSTER_ID_MISMATCH;
    }
    if (h->from != k->id) {
        return ST_MEMBER_ID_MISMATCH;
    }
    if (!is_expected_server(s) || peers_names_other_key(k->peers, h)) {
        return ST_MEMBER_KEY_MISMATCH;
    }
    return peers_is_duplicate(k, h->incarnation) ? ST_DUPLICATE_MEMBER : ST_OK;
}

/*
 * Does the response come from the expected member? If not, the stream is
 * closed. h may be NULL, because only the first message must have a Hello.
 */
static bool check_answer(struct rpc_call *c, const Pawl__Peer__V1__Hello *h)
{
    struct peer_stream *s = rpc_call_context(c);
    struct link *k = s->link;
    enum status fault = find_fault(s, h);
    uint8_t key[PEER_KEY_BYTES];

    record_server(s);
    if (fault == ST_OK && h != nullptr) {
        peers_remember(k->peers, h,
                       rpc_channel_peer_key(s->channel, key) ? key : nullptr);
        peers_expect_keys(k->peers, h->members, h->n_members);
    }
    if (fault == ST_OK) {
        return true;
    }
    if (clock_ms() - k->rejected_ms >= REJECTED_LOG_MS) {
        k->rejected_ms = clock_ms();
        log_line(LOG_WARN,
                 "the server at %s is not the expected member %s: %s; not "
                 "sending messages to that server",
                 k->address, link_label(k).text,
                 peers_rejection_text(k, fault, rpc_call_arena(c)));
    }
    rpc_call_cancel(c);
    return false;
}

static void on_hello(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct peer_stream *s = rpc_call_context(c);

    if (check_answer(c, (const Pawl__Peer__V1__Hello *)m) && !s->up) {
        s->up = true;
        s->link->level = ((const Pawl__Peer__V1__Hello *)m)->level;
        s->n_unknown = 0;
        s->link->other_key_logged = false;
        s->link->failure[0] = '\0';
        s->link->duplicate_since_ms = 0;
        s->link->appends.opened_ms = 0; /* it may be opened immediately */
        log_line(LOG_INFO, "connected to member %s at %s",
                 link_label(s->link).text, s->link->address);
    }
}

/* Unlike on_hello(), this logs nothing: `raft` represents the link. */
static void on_appends_hello(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct peer_stream *s = rpc_call_context(c);

    if (check_answer(c, (const Pawl__Peer__V1__Hello *)m)) {
        s->up = true;
        s->n_unknown = 0;
    }
}

static void on_forward_reply(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__ForwardReply *reply =
        (const Pawl__Peer__V1__ForwardReply *)m;
    struct peer_stream *s = rpc_call_context(c);

    if (!check_answer(c, reply->hello)) {
        return;
    }
    s->up = true; /* link_flush_forwards() sends what was collected */
    for (size_t i = 0; i < reply->n_items; i++) {
        node_on_forward_result(s->link->peers->node, reply->items[i]);
    }
}

static const struct rpc_call_events raft_events = {
    .on_message = on_hello,
    .on_close = on_stream_close,
};

static const struct rpc_call_events appends_events = {
    .on_message = on_appends_hello,
    .on_close = on_stream_close,
};

static const struct rpc_call_events forward_events = {
    .on_message = on_forward_reply,
    .on_close = on_stream_close,
};

/* Returns the call of the stream, which is opened if needed. Returns NULL if it
 * is too early for another attempt, or if too much is queued. */
static struct rpc_call *stream_get_call(struct peer_stream *s,
                                        const struct rpc_call_events *events)
{
    size_t bytes_max = s->link->peers->config.queued_bytes_max;
    uint64_t now_ms = clock_ms();

    if (s->call == nullptr && now_ms - s->opened_ms >= RECONNECT_MS) {
        s->opened_ms = now_ms;
        s->call = rpc_call_start(s->channel, s->path, s->answer, nullptr, 0, 0,
                                 events, s);
    }
    if (s->call != nullptr &&
        rpc_call_queued(s->call) >
            (bytes_max > 0 ? bytes_max : QUEUED_BYTES_MAX)) {
        return nullptr;
    }
    return s->call;
}

static void stream_init(struct peer_stream *s, struct link *link,
                        const char *path,
                        const ProtobufCMessageDescriptor *answer)
{
    s->link = link;
    s->no_answer = s->rejected = false;
    s->path = path;
    s->answer = answer;
    s->channel = open_channel(link);
}

/* ---- links --------------------------------------------------------------- */

static void open_streams(struct link *k, const char *address)
{
    k->address = mem_strdup(address);
    k->forward.batch = &k->forwards;
    k->lease.batch = &k->lease_forwards;
    stream_init(&k->raft, k, PEERS_RAFT_PATH,
                &pawl__peer__v1__hello__descriptor);
    stream_init(&k->appends, k, PEERS_RAFT_PATH,
                &pawl__peer__v1__hello__descriptor);
    stream_init(&k->forward, k, "/pawl.peer.v1.Peer/Forward",
                &pawl__peer__v1__forward_reply__descriptor);
    stream_init(&k->lease, k, "/pawl.peer.v1.Peer/Forward",
                &pawl__peer__v1__forward_reply__descriptor);
}

static void close_streams(struct link *k)
{
    rpc_channel_free(k->raft.channel);
    rpc_channel_free(k->appends.channel);
    rpc_channel_free(k->forward.channel);
    rpc_channel_free(k->lease.channel);
    ASSERT(k->raft.call == nullptr && k->appends.call == nullptr);
    ASSERT(k->forward.call == nullptr && k->lease.call == nullptr);
    free(k->address);
}

void link_set_address(struct link *k, const char *address)
{
    close_streams(k);
    open_streams(k, address);
}

static void stream_reconnect(struct peer_stream *s)
{
    if (s->rejected && s->call == nullptr) {
        rpc_channel_free(s->channel);
        stream_init(s, s->link, s->path, s->answer);
    }
}

void link_reconnect(struct link *k)
{
    stream_reconnect(&k->raft);
    stream_reconnect(&k->appends);
    stream_reconnect(&k->forward);
    stream_reconnect(&k->lease);
}

struct link *link_new(struct peers *p, raft_id id, const char *address)
{
    struct link *k = mem_alloc(1, sizeof(*k));
    size_t i = p->n_links++;

    ASSERT(id != p->config.self);
    k->peers = p;
    k->id = id;
    k->received_ms = clock_ms();
    LIST_INIT(&k->inbounds);
    arena_init(&k->forwards.arena);
    arena_init(&k->lease_forwards.arena);
    arena_init(&k->replies.arena);
    k->listed_address = mem_strdup(address);
    k->round_trips.has_fine_buckets = true;
    open_streams(k, address);
    p->links = mem_realloc(p->links, p->n_links, sizeof(*p->links));
    for (; i > 0 && p->links[i - 1]->id > id; i--) {
        p->links[i] = p->links[i - 1];
    }
    ASSERT(i == 0 || p->links[i - 1]->id < id); /* one link for each member */
    p->links[i] = k;
    return k;
}

void inbound_leave(struct inbound *in)
{
    if (in->link != nullptr) {
        if (in->link->forward_inbound == in->call) {
            in->link->forward_inbound = nullptr;
        }
        LIST_REMOVE(in, entry);
        in->link = nullptr;
    }
}

void link_end_inbounds(struct link *k, enum status why)
{
    struct inbound *in;

    ASSERT(why != ST_OK);
    while ((in = LIST_FIRST(&k->inbounds)) != nullptr) {
        struct rpc_call *call = in->call;

        inbound_leave(in);
        rpc_call_fail(call, why);
    }
}

void link_free(struct link *k, enum status why)
{
    link_end_inbounds(k, why);
    close_streams(k);
    free(k->listed_address);
    free(k->hello_address);
    batch_release(&k->forwards);
    batch_release(&k->lease_forwards);
    batch_release(&k->replies);
    free(k);
}

/* ---- Raft ---------------------------------------------------------------- */

/* The protobuf tag of RaftBatch.messages: field 2, which has a length. */
#define TAG_MESSAGES (2 << 3 | 2)

/*
 * Send a RaftBatch that has only messages. It is encoded here and not by
 * protobuf-c, so that the data of the entries is copied only once, from the log
 * into the call's buffer.
 */
static void send_messages(struct link *k, struct rpc_call *call,
                          const struct raft_message **messages, size_t n)
{
    uint8_t length[VARINT_BYTES_MAX], *out;
    size_t total = 0;

    for (size_t i = 0; i < n; i++) {
        size_t size = raft_message_size(messages[i]);

        total += 1 + pack_varint(length, size) + size;
    }
    out = rpc_call_reserve(call, total);
    for (size_t i = 0; out != nullptr && i < n; i++) {
        size_t size = raft_message_size(messages[i]);

        *out++ = TAG_MESSAGES;
        out += pack_varint(out, size);
        raft_message_encode(messages[i], out);
        out += size;
        k->sent_bytes += size;
    }
}

/* Open one of the two Raft streams if needed, and send the messages. They are
 * dropped if the other member has not sent its Hello yet. n may be 0. */
static void send_batch(struct peer_stream *s,
                       const struct raft_message **messages, size_t n)
{
    struct link *k = s->link;
    bool is_for_appends = s == &k->appends;
    /*
     * The stream for appends is opened only after the other one is up. So a
     * member that is down, or that rejects this one, costs one TLS handshake
     * for each attempt, and not two.
     */
    bool may_use = !is_for_appends || k->raft.up || s->up;
    const struct rpc_call_events *events =
        is_for_appends ? &appends_events : &raft_events;
    struct rpc_call *call = may_use ? stream_get_call(s, events) : nullptr;
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    Pawl__Peer__V1__Hello hello;

    ASSERT(is_for_appends || s == &k->raft);
    if (call != nullptr && !s->hello_sent) {
        peers_hello(k->peers, k->id, &hello);
        batch.hello = &hello;
        s->hello_sent = true;
        rpc_call_send(call, &batch.base);
    }
    if (call != nullptr && s->up && n > 0) {
        send_messages(k, call, messages, n);
    } else {
        k->n_unsent += n;
    }
}

void link_connect(struct link *k, uint64_t retry_delay_ms)
{
    uint64_t now_ms = clock_ms();

    if (k->raft.call == nullptr &&
        now_ms - k->raft.opened_ms >= retry_delay_ms) {
        send_batch(&k->raft, nullptr, 0);
    }
    if (k->appends.call == nullptr &&
        now_ms - k->appends.opened_ms >= retry_delay_ms) {
        send_batch(&k->appends, nullptr, 0);
    }
}

static size_t entry_bytes(const struct raft_message *m)
{
    size_t size = 0;

    for (size_t i = 0; i < m->n_entries; i++) {
        size += m->entries[i].size;
    }
    return size;
}

/*
 * The messages are split into batches, because the receiver handles a batch
 * only when its last byte has arrived. If one batch held all entries that Raft
 * has in flight, a slow link would commit none of them until the whole batch
 * was sent.
 */
static void send_in_parts(struct peer_stream *s,
                          const struct raft_message **messages, size_t n)
{
    while (n > 0) {
        size_t bytes = entry_bytes(messages[0]), part = 1;

        while (part < n && bytes < BATCH_BYTES) {
            bytes += entry_bytes(messages[part++]);
        }
        send_batch(s, messages, part);
        messages += part;
        n -= part;
    }
}

/*
 * Does any member report that another process has this member's id? That
 * process may have voted and acknowledged entries, so this process must send no
 * Raft messages.
 */
static bool is_duplicate(const struct peers *p)
{
    for (size_t i = 0; i < p->n_links; i++) {
        if (p->links[i]->duplicate_since_ms != 0) {
            return true;
        }
    }
    return false;
}

/*
 * Only appends can be large. They have a connection of their own, so that a
 * heartbeat, a vote or a response never waits behind entries (B13 in
 * tests/hazards.txt). An empty append goes there too: if it overtook the
 * others, the follower would reject it.
 */
static const struct peer_stream *stream_for(const struct link *k,
                                            const struct raft_message *m)
{
    return m->type == RAFT_APPEND_ENTRIES ? &k->appends : &k->raft;
}

/* Send those of the messages that belong on s. list has space for n of them. */
static void send_selected(struct peer_stream *s,
                          const struct raft_message *messages, size_t n,
                          const struct raft_message **list)
{
    const struct link *k = s->link;
    size_t count = 0;

    for (size_t i = 0; i < n; i++) {
        ASSERT(messages[i].from == k->peers->config.self);
        if (messages[i].to == k->id && stream_for(k, &messages[i]) == s) {
            list[count++] = &messages[i];
        }
    }
    send_in_parts(s, list, count);
}

void peers_send(void *context, const struct raft_message *messages, size_t n)
{
    struct peers *p = context;
    const struct raft_message **list;

    if (is_duplicate(p)) {
        return;
    }
    arena_reset(&p->arena);
    list = arena_alloc(&p->arena, n * sizeof(*list));
    for (size_t i = 0; i < p->n_links; i++) {
        send_selected(&p->links[i]->raft, messages, n, list);
        send_selected(&p->links[i]->appends, messages, n, list);
    }
}

/* ---- requests for the leader --------------------------------------------- */

static bool is_for_lease(const Pawl__Peer__V1__Forward *item)
{
    return item->what_case == PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE ||
           item->what_case == PAWL__PEER__V1__FORWARD__WHAT_LEASE_TIME_TO_LIVE;
}

/* Returns the bytes to which item points, or NULL if it has no such field. */
static ProtobufCBinaryData *payload_of(Pawl__Peer__V1__Forward *item)
{
    switch (item->what_case) {
    case PAWL__PEER__V1__FORWARD__WHAT_PROPOSE:
        return &item->propose;
    case PAWL__PEER__V1__FORWARD__WHAT_MEMBER_CHANGE:
        return &item->member_change;
    case PAWL__PEER__V1__FORWARD__WHAT_REPORT:
        return &item->report;
    default:
        return nullptr;
    }
}

void peers_forward(void *context, raft_id to,
                   const Pawl__Peer__V1__Forward *item)
{
    struct peers *p = context;
    struct link *k = peers_find_link(p, to);
    struct batch_buffer *batch;
    Pawl__Peer__V1__Forward *copy;
    ProtobufCBinaryData *payload;

    ASSERT(to != p->config.self);
    if (k == nullptr) {
        unsent(p, item->request, item->term);
        return;
    }
    batch = is_for_lease(item) ? &k->lease_forwards : &k->forwards;
    copy = arena_copy(&batch->arena, item, sizeof(*item));
    payload = payload_of(copy);
    if (payload != nullptr) {
        payload->data = arena_copy(&batch->arena, payload->data, payload->len);
    }
    ARRAY_PUSH(batch->items, batch->n, batch->capacity, copy);
}

/*
 * A member that waits for its first snapshot has no member list. So its status
 * report also goes to each unlisted member that is connected.
 */
void peers_report(void *context, const Pawl__Peer__V1__Report *report)
{
    struct peers *p = context;
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    arena_reset(&p->arena);
    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_REPORT;
    item.report = bytes_of(arena_pack(&p->arena, &report->base));
    for (size_t i = 0; i < p->n_links; i++) {
        if (p->links[i]->kind == LINK_MEMBER || p->links[i]->raft.up) {
            peers_forward(p, p->links[i]->id, &item);
        }
    }
}

void peers_forward_reply(void *context, raft_id to,
                         const Pawl__Peer__V1__ForwardResult *item)
{
    struct peers *p = context;
    struct link *k = peers_find_link(p, to);

    if (k != nullptr && k->forward_inbound != nullptr) {
        void *copy = arena_copy(&k->replies.arena, item, sizeof(*item));

        ARRAY_PUSH(k->replies.items, k->replies.n, k->replies.capacity, copy);
    }
}

/* The requests are split into batches, because those that were collected while
 * there was no leader may exceed the size limit of a message. */
static void send_forwards(struct rpc_call *call,
                          const struct batch_buffer *batch)
{
    Pawl__Peer__V1__Forward **items = (Pawl__Peer__V1__Forward **)batch->items;
    Pawl__Peer__V1__ForwardRequest request =
        PAWL__PEER__V1__FORWARD_REQUEST__INIT;
    size_t n = batch->n;

    while (n > 0) {
        size_t bytes = 0, part = 0;

        while (part < n && bytes < BATCH_BYTES) {
            const ProtobufCBinaryData *payload = payload_of(items[part++]);

            bytes += payload != nullptr ? payload->len : 0;
        }
        request.items = items;
        request.n_items = part;
        rpc_call_send(call, &request.base);
        items += part;
        n -= part;
    }
}

static void send_forward_hello(struct peer_stream *s, struct rpc_call *call)
{
    Pawl__Peer__V1__ForwardRequest request =
        PAWL__PEER__V1__FORWARD_REQUEST__INIT;
    Pawl__Peer__V1__Hello hello;

    peers_hello(s->link->peers, s->link->id, &hello);
    request.hello = &hello;
    s->hello_sent = true;
    rpc_call_send(call, &request.base);
}

/*
 * Requests wait until the other member has sent its Hello. The stream is opened
 * before its first request, because a flood of handshakes at the other member
 * could delay a new connection for longer than a lease lasts.
 */
static void flush_forwards(struct peer_stream *s)
{
    struct rpc_call *call;

    if (s->batch->n == 0 && (s->call != nullptr || !s->link->raft.up)) {
        return;
    }
    call = stream_get_call(s, &forward_events);
    if (call == nullptr) {
        return_unsent(s);
        return;
    }
    if (!s->hello_sent) {
        send_forward_hello(s, call);
    }
    if (s->up) {
        send_forwards(call, s->batch);
        batch_reset(s->batch);
    }
}

void link_flush_forwards(struct link *k)
{
    flush_forwards(&k->lease);
    flush_forwards(&k->forward);
}

void link_flush_replies(struct link *k)
{
    Pawl__Peer__V1__ForwardReply reply = PAWL__PEER__V1__FORWARD_REPLY__INIT;

    if (k->forward_inbound != nullptr) {
        reply.items = (Pawl__Peer__V1__ForwardResult **)k->replies.items;
        reply.n_items = k->replies.n;
        rpc_call_send(k->forward_inbound, &reply.base);
    }
    batch_reset(&k->replies);
}
