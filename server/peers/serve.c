/*
 * serve.c - the Peer service, which receives Raft messages and forwarded
 * requests from other members.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "proto/base/url.h"
#include "proto/rpc/rpc.h"
#include "server/base/logger.h"
#include "server/node/level.h"
#include "server/node/node.h"
#include "server/peers/internal.h"

#define UNLISTED_MAX 16
/* This text omits the caller's URL, which an attacker could have chosen. */
#define UNLISTED_ADVICE                                                        \
    "; if that member was added while this one was down, and no leader is "    \
    "elected, add it to this member's --initial-cluster, give all members "    \
    "the same --cluster-secret-file unless they have peer certificates, and "  \
    "restart; see "                                                            \
    "docs/operate/members.md, \"A member that missed a membership change\""

/* ---- Hello --------------------------------------------------------------- */

static void on_open(struct rpc_call *c)
{
    struct inbound *in = arena_alloc(rpc_call_arena(c), sizeof(*in));

    in->call = c;
    rpc_call_set_context(c, in);
}

/* Add a link to a member that is not in the list. Returns NULL if its Hello has
 * no valid address, or if there are too many such links. */
static struct link *add_unlisted_link(struct peers *p,
                                      const Pawl__Peer__V1__Hello *h)
{
    char *address = h->n_peer_urls > 0 ? url_address(h->peer_urls[0]) : nullptr;
    struct link *k = nullptr;
    size_t n_unlisted = 0;

    for (size_t i = 0; i < p->n_links; i++) {
        n_unlisted += p->links[i]->kind == LINK_UNLISTED;
    }
    if (address != nullptr && h->from != 0 && n_unlisted < UNLISTED_MAX) {
        k = link_new(p, h->from, address);
        k->kind = LINK_UNLISTED;
    }
    free(address);
    return k;
}

static void record_address(struct link *k, const Pawl__Peer__V1__Hello *h)
{
    char *address = h->n_peer_urls > 0 ? url_address(h->peer_urls[0]) : nullptr;

    if (address != nullptr) {
        free(k->hello_address);
        k->hello_address = address;
    }
}

void peers_log_rejection(struct peers *p, const struct rpc_call *c,
                         const Pawl__Peer__V1__Hello *h, enum status why,
                         const char *text)
{
    uint64_t now_ms = clock_ms(), *logged_ms = &p->rejected_ms[why];
    bool is_unlisted = why == ST_UNKNOWN_MEMBER_KEY && h != nullptr &&
                       peers_find_link(p, h->from) == nullptr;

    if (*logged_ms != 0 && now_ms - *logged_ms < REJECTED_LOG_MS) {
        return;
    }
    *logged_ms = now_ms;
    log_line(LOG_WARN,
             "rejected a connection from %s (member %" PRIx64
             ", cluster %" PRIx64 "): %s%s",
             rpc_call_peer(c), h != nullptr ? h->from : 0,
             h != nullptr ? h->cluster : 0, text,
             is_unlisted ? UNLISTED_ADVICE : "");
}

/* Returns the link of the sender. If the Hello is rejected, this finishes the
 * call and returns NULL. */
static struct link *check_hello(struct peers *p, struct rpc_call *c,
                                const Pawl__Peer__V1__Hello *h)
{
    enum status fault = peers_check_hello(p, c, h);
    struct link *k = fault == ST_OK ? peers_find_link(p, h->from) : nullptr;
    uint8_t key[PEER_KEY_BYTES];

    if (h != nullptr && p->config.on_hello != nullptr) {
        p->config.on_hello(p->config.context, h, rpc_call_peer(c));
    }
    if (fault == ST_UNKNOWN_MEMBER_KEY) {
        /*
         * Connect to the sender's address, to learn the key of the server
         * there.
         */
        peers_connect_soon(p);
    }
    if (fault == ST_OK && k == nullptr) {
        k = add_unlisted_link(p, h);
        fault = k == nullptr ? ST_NOT_A_MEMBER : ST_OK;
    }
    if (fault == ST_OK && peers_is_duplicate(k, h->incarnation)) {
        fault = ST_DUPLICATE_MEMBER;
    }
    if (fault == ST_OK && !node_on_cluster_level(p->node, h->cluster_level)) {
        fault = ST_VERSION_TOO_OLD;
    }
    if (fault != ST_OK) {
        const char *text = peers_rejection_text(k, fault, rpc_call_arena(c));

        peers_log_rejection(p, c, h, fault, text);
        rpc_call_fail_with(c, fault, text);
        return nullptr;
    }
    if (k->incarnation != h->incarnation) {
        link_end_inbounds(k, ST_STOPPED);
        k->incarnation = h->incarnation;
    }
    peers_remember(p, h, rpc_call_peer_key(c, key) ? key : nullptr);
    record_address(k, h);
    rpc_call_admit(c);
    return k;
}

/*
 * Attach the stream to the link of its sender. That member is evidently
 * reachable, so the outgoing streams may connect immediately, without waiting
 * for RECONNECT_MS.
 */
static bool accept_hello(struct peers *p, struct inbound *in,
                         const Pawl__Peer__V1__Hello *h)
{
    struct link *k = check_hello(p, in->call, h);

    in->link = k;
    if (k == nullptr) {
        return false;
    }
    LIST_INSERT_HEAD(&k->inbounds, in, entry);
    k->raft.opened_ms = 0;
    k->appends.opened_ms = 0;
    k->forward.opened_ms = 0;
    k->lease.opened_ms = 0;
    return true;
}

raft_id peers_accept_hello(struct peers *p, struct rpc_call *c,
                           const Pawl__Peer__V1__Hello *h)
{
    struct link *k = check_hello(p, c, h);

    return k != nullptr ? k->id : 0;
}

/* ---- messages ------------------------------------------------------------ */

/* RAFT_BAD_MESSAGE is logged only for debugging, because a working member can
 * cause it, for example after its removal. But no working member sends an
 * impossible term or index, or a wrong checksum, or is a second leader. */
static void log_dropped(struct link *k, const struct raft_message *m,
                        enum raft_status why)
{
    uint64_t now_ms = clock_ms();

    if (why == RAFT_BAD_MESSAGE) {
        log_line(
            LOG_DEBUG,
            "dropped an invalid Raft message of type %d from member %" PRIx64,
            (int)m->type, k->id);
    } else if (k->dropped_ms == 0 ||
               now_ms - k->dropped_ms >= REJECTED_LOG_MS) {
        k->dropped_ms = now_ms;
        log_line(LOG_ERROR,
                 "dropped a message from member %s with term %" PRIu64
                 " and index %" PRIu64 ": %s%s",
                 link_label(k).text, m->term, m->log_index,
                 raft_status_text(why),
                 why == RAFT_BAD_CHECKSUM || why == RAFT_TWO_LEADERS
                     ? ". If this message repeats, a disk was rolled back; see "
                       "docs/recover/recovery.md, \"Disk and VM snapshots\""
                     : "");
    }
}

static void take_message(struct peers *p, struct link *k,
                         ProtobufCBinaryData bytes)
{
    enum raft_status st = RAFT_BAD_MESSAGE;
    struct raft_message m;

    k->received_bytes += bytes.len;
    if (raft_message_decode(&m, bytes.data, bytes.len) && m.from == k->id) {
        st = node_step(p->node, &m);
    }
    if (st != RAFT_OK) {
        log_dropped(k, &m, st);
    }
    raft_message_release(&m);
}

static void on_raft_batch(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__RaftBatch *batch =
        (const Pawl__Peer__V1__RaftBatch *)m;
    struct peers *p = rpc_call_service(c);
    struct inbound *in = rpc_call_context(c);

    if (in->link == nullptr) {
        if (!accept_hello(p, in, batch->hello)) {
            return;
        }
        in->is_raft = true;
        peers_announce_members(p, c, in->link->id);
    }
    for (size_t i = 0; i < batch->n_messages; i++) {
        take_message(p, in->link, batch->messages[i]);
    }
}

static void on_forward_request(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__ForwardRequest *request =
        (const Pawl__Peer__V1__ForwardRequest *)m;
    struct peers *p = rpc_call_service(c);
    struct inbound *in = rpc_call_context(c);
    Pawl__Peer__V1__ForwardReply reply = PAWL__PEER__V1__FORWARD_REPLY__INIT;
    Pawl__Peer__V1__Hello hello;

    if (in->link == nullptr) {
        if (!accept_hello(p, in, request->hello)) {
            return;
        }
        peers_hello(p, in->link->id, &hello);
        reply.hello = &hello;
        rpc_call_send(c, &reply.base);
    }
    /* Results are sent on the stream of the newest request. That need not be
     * the stream whose Hello has arrived last. */
    in->link->forward_inbound = c;
    for (size_t i = 0; i < request->n_items; i++) {
        node_on_forward(p->node, in->link->id, request->items[i]);
    }
}

static void on_close(struct rpc_call *c)
{
    struct inbound *in = rpc_call_context(c);
    struct link *k = in != nullptr ? in->link : nullptr;

    if (k == nullptr) {
        return;
    }
    inbound_leave(in);
    /*
     * The loss of the leader was reported to the node when the outgoing stream
     * ended. But this stream may have delivered old messages of that leader
     * afterwards, which restart the election timer. So the loss is reported
     * again.
     */
    if (in->is_raft && !k->raft.up &&
        raft_leader(node_raft(k->peers->node)) == k->id) {
        node_link_lost(k->peers->node, k->id);
    }
}

static const struct rpc_method methods[] = {
    {
        .path = PEERS_RAFT_PATH,
        .client_streams = true,
        .request = &pawl__peer__v1__raft_batch__descriptor,
        .on_open = on_open,
        .on_message = on_raft_batch,
        .on_close = on_close,
    },
    {
        .path = "/pawl.peer.v1.Peer/Forward",
        .client_streams = true,
        .request = &pawl__peer__v1__forward_request__descriptor,
        .on_open = on_open,
        .on_message = on_forward_request,
        .on_close = on_close,
    },
};

void peers_serve(struct peers *p, struct rpc_server *server)
{
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), p);
}
