/*
 * hello.c - builds the Hello of this member, which is the first message of each
 * stream, and checks the Hello of another member: its cluster, member ids and
 * key, and whether its sender was removed, or another process has the same id.
 */
#include "proto/base/bytes.h"
#include "server/base/deadline.h"
#include "server/node/level.h"
#include "server/peers/internal.h"
#include "server/peers/trust.h"

/*
 * The time within which a connected process must answer a ping to count as
 * alive.
 */
#define PING_TIMEOUT_MS 2000
#define ATTEMPT_ROUND_TRIPS 4
#define ATTEMPT_MS_MIN 2000

uint64_t peers_attempt_ms(unsigned election_ms)
{
    uint64_t ms = ATTEMPT_ROUND_TRIPS * (uint64_t)election_ms;

    return ms > ATTEMPT_MS_MIN ? ms : ATTEMPT_MS_MIN;
}

/* Returns NULL if the member is not in the list. */
static const char *listed_address(const struct peers *p, raft_id id)
{
    const struct link *k = peers_find_link(p, id);

    return k != nullptr && k->kind == LINK_MEMBER ? k->listed_address : nullptr;
}

/*
 * Add the fields from which the receiver detects a split brain, and may decide
 * to stop (server/join/README.md).
 */
static void add_identity_fields(const struct peers *p, raft_id to,
                                const struct raft_configuration *c,
                                Pawl__Peer__V1__Hello *h)
{
    struct cluster_identity own = members_identity(c);
    const char *address = listed_address(p, to);

    h->token_hash = own.token_hash;
    h->cookie = own.cookie;
    /* The revision is 1 until a key is written. */
    h->has_data = kv_revision(applier_kv(node_applier(p->node))) > 1;
    /* A member without a key has never run, so its address may be a mistake. */
    if (address != nullptr && peers_key_of(p, to).size > 0) {
        h->to_address = (char *)address; /* the string is not modified */
    }
}

void peers_hello(const struct peers *p, raft_id to, Pawl__Peer__V1__Hello *h)
{
    const struct raft_configuration *c =
        raft_configuration_now(node_raft(p->node));

    pawl__peer__v1__hello__init(h);
    /*
     * After --force-new-cluster, a member still connects to the members of its
     * former cluster, and so does a new member while it reads the old part of
     * the log. They may be a healthy cluster, which must not stop.
     */
    if (members_is_configured(c, to) &&
        members_is_configured(c, p->config.self)) {
        add_identity_fields(p, to, c, h);
    }
    h->cluster = p->config.cluster_id;
    h->from = p->config.self;
    h->to = to;
    h->version = PEERS_PROTOCOL_VERSION;
    h->level = node_levels(p->node).supported;
    h->cluster_level = node_levels(p->node).cluster;
    h->key = bytes_of(trust_own_key(p->config.trust));
    h->incarnation = p->config.incarnation;
    /* The cast drops const, but encoding only reads the URLs. */
    h->peer_urls = (char **)p->config.peer_urls;
    h->n_peer_urls = p->config.n_peer_urls;
}

void peers_announce_members(struct peers *p, struct rpc_call *c, raft_id to)
{
    Pawl__Peer__V1__Hello hello;

    arena_reset(&p->arena);
    peers_hello(p, to, &hello);
    hello.members = peers_list_members(p, &p->arena, &hello.n_members);
    rpc_call_send(c, &hello.base);
}

/* ---- reasons to reject a Hello ------------------------------------------- */

enum status peers_check_address(const struct peers *p, raft_id id,
                                const struct rpc_call *c)
{
    return trust_check_caller(p->config.trust, (struct slice){},
                              listed_address(p, id), c);
}

static enum status check_key(const struct peers *p,
                             const Pawl__Peer__V1__Hello *h,
                             const struct rpc_call *c)
{
    if (members_is_removed(peers_known_members(p), h->from)) {
        return ST_OK;
    }
    return peers_names_other_key(p, h)
               ? ST_MEMBER_KEY_MISMATCH
               : trust_check_caller(p->config.trust, peers_key_of(p, h->from),
                                    listed_address(p, h->from), c);
}

enum status peers_check_hello(const struct peers *p, const struct rpc_call *c,
                              const Pawl__Peer__V1__Hello *h)
{
    if (h == nullptr) {
        return ST_MISSING_PEER_HELLO;
    }
    if (h->cluster != p->config.cluster_id) {
        return ST_CLUSTER_ID_MISMATCH;
    }
    if (members_is_removed(peers_known_members(p), h->from)) {
        return ST_MEMBER_REMOVED;
    }
    if (h->to != p->config.self) {
        return ST_MEMBER_ID_MISMATCH;
    }
    if (h->from == p->config.self) {
        return ST_MEMBER_ID_CONFLICT;
    }
    if (h->version != PEERS_PROTOCOL_VERSION) {
        return ST_PEER_PROTOCOL_MISMATCH;
    }
    return check_key(p, h, c);
}

bool peers_is_duplicate(struct link *k, uint64_t incarnation)
{
    const struct inbound *in;
    uint64_t now_ms = clock_ms();

    if (LIST_EMPTY(&k->inbounds) || k->incarnation == incarnation) {
        return false;
    }
    if (now_ms - k->pinged_ms >=
        deadline_scaled_ms(PING_TIMEOUT_MS, k->peers->config.election_ms)) {
        k->pinged_ms = now_ms;
        k->is_alive = false;
        LIST_FOREACH(in, &k->inbounds, entry)
        {
            k->is_alive |= rpc_call_is_alive(in->call);
        }
    }
    return k->is_alive;
}

const char *peers_rejection_text(const struct link *k, enum status fault,
                                 struct arena *arena)
{
    if (fault != ST_DUPLICATE_MEMBER) {
        return status_text(fault);
    }
    ASSERT(!LIST_EMPTY(&k->inbounds)); /* see peers_is_duplicate() */
    return arena_printf(
        arena, "%s: connected from %s, peer URL %s", status_text(fault),
        rpc_call_peer(LIST_FIRST(&k->inbounds)->call),
        k->hello_address != nullptr ? k->hello_address : k->address);
}

void peers_check_duplicate(struct link *k, enum status why)
{
    const struct peers_config *c = &k->peers->config;
    uint64_t now_ms = clock_ms();

    if (why != ST_DUPLICATE_MEMBER) {
        k->duplicate_since_ms = 0;
        return;
    }
    /*
     * Each rejection needs a new connection. After a gap that is longer than
     * one connection attempt, a new series of rejections begins.
     */
    if (k->duplicate_since_ms == 0 ||
        now_ms - k->duplicate_last_ms > peers_attempt_ms(c->election_ms)) {
        k->duplicate_since_ms = now_ms;
    }
    k->duplicate_last_ms = now_ms;
    if (now_ms - k->duplicate_since_ms >=
            deadline_scaled_ms(PEERS_DUPLICATE_MS, c->election_ms) &&
        c->on_rejected != nullptr) {
        c->on_rejected(c->context, PEERS_DUPLICATE_MEMBER);
    }
}
