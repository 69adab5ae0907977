/*
 * peers.c - keeps one link (the set of streams to and from a member) for each
 * other member, and maintains the links in each event loop iteration. link.c
 * has the outgoing streams, and serve.c the incoming ones.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/url.h"
#include "server/base/logger.h"
#include "server/node/base.h"
#include "server/peers/internal.h"
#include "server/peers/trust.h"

struct peers *peers_new(struct rpc_loop *loop, const struct peers_config *c)
{
    struct peers *p = mem_alloc(1, sizeof(*p));

    p->loop = loop;
    p->config = *c;
    arena_init(&p->arena);
    return p;
}

void peers_set_node(struct peers *p, struct node *node)
{
    const Pawl__Command__V1__MemberList *newest =
        members_decode(raft_configuration_now(node_raft(node)), &p->arena);

    ASSERT(p->node == nullptr);
    p->node = node;
    /*
     * The newest configuration has the key of each voter, even if its entry is
     * not applied yet.
     */
    if (newest != nullptr) {
        peers_expect_keys(p, newest->members, newest->n_members);
    }
}

bool peers_is_linked(const struct peers *p, raft_id id)
{
    const struct link *k = peers_find_link(p, id);

    return k != nullptr && k->raft.up;
}

bool peers_secret_differs(const struct peers *p, raft_id id)
{
    const struct link *k = peers_find_link(p, id);

    return k != nullptr && !k->raft.up &&
           rpc_channel_has_unknown_ca(k->raft.channel);
}

unsigned peers_level_of(const struct peers *p, raft_id id)
{
    return peers_is_linked(p, id) ? peers_find_link(p, id)->level : 0;
}

bool peers_state_at(const struct peers *p, size_t i, struct peers_state *s)
{
    const struct link *k = i < p->n_links ? p->links[i] : nullptr;

    if (k != nullptr) {
        *s = (struct peers_state){
            .id = k->id,
            .address = k->address,
            .up = k->raft.up,
            .idle_ms = clock_ms() - k->received_ms,
            .failure = k->failure,
            .round_trips = &k->round_trips,
            .n_unsent = k->n_unsent,
            .sent_bytes = k->sent_bytes,
            .received_bytes = k->received_bytes,
        };
    }
    return k != nullptr;
}

/* ---- the members --------------------------------------------------------- */

static bool answers(const struct link *k)
{
    return k->raft.up || k->appends.up || k->forward.up || k->lease.up;
}

/* Make or update the link of a listed member. */
static void list_member(struct peers *p, raft_id id, const char *address)
{
    struct link *k = peers_find_link(p, id);

    if (k == nullptr) {
        k = link_new(p, id, address);
    } else if (strcmp(k->listed_address, address) != 0) {
        log_line(LOG_INFO, "the address of member %s changed from %s to %s",
                 link_label(k).text, k->listed_address, address);
        free(k->listed_address);
        k->listed_address = mem_strdup(address);
        if (!answers(k) && strcmp(k->address, address) != 0) {
            link_set_address(k, address);
        }
    }
    k->kind = LINK_MEMBER;
    k->listed = true;
}

/*
 * A member that is not in the list was either removed or is unknown to this
 * member. Even a LINK_UNLISTED may turn out to be removed: one installed
 * snapshot may cover both its addition and its removal.
 */
static void update_kind(struct peers *p, struct link *k)
{
    if (k->listed || k->kind == LINK_REMOVED) {
        return;
    }
    k->kind = LINK_UNLISTED;
    if (p->node != nullptr &&
        members_is_removed(peers_known_members(p), k->id)) {
        k->kind = LINK_REMOVED;
        k->until_ms = clock_ms() + p->config.removed_contact_ms;
    }
}

void peers_set_members(struct peers *p, const struct member *members, size_t n)
{
    for (size_t i = 0; i < p->n_links; i++) {
        p->links[i]->listed = false;
    }
    for (size_t i = 0; i < n; i++) {
        const struct member *m = &members[i];
        char *address =
            m->n_peer_urls > 0 ? url_address(m->peer_urls[0]) : nullptr;

        if (m->id != p->config.self && address != nullptr) {
            list_member(p, m->id, address);
        }
        free(address);
    }
    for (size_t i = 0; i < p->n_links; i++) {
        update_kind(p, p->links[i]);
    }
    trust_keep_only(p->config.trust, members, n);
}

/* May the link be freed? An unlisted member may have closed its streams because
 * this member was removed. So its link stays until this member's own stream has
 * received a Hello or a rejection. */
static bool is_obsolete(const struct link *k, uint64_t now_ms)
{
    switch (k->kind) {
    case LINK_UNLISTED:
        return LIST_EMPTY(&k->inbounds) &&
               (k->raft.call == nullptr || k->raft.up);
    case LINK_REMOVED:
        return now_ms >= k->until_ms;
    default:
        return false;
    }
}

/*
 * If the member does not answer, switch between its listed address and the
 * address in its last Hello. Either may be the right one. If the leader has
 * moved, this member cannot receive the new list without first using the
 * address in the leader's Hello. And a member whose flags have an old address
 * may still be at the listed one.
 */
static void try_other_address(struct link *k)
{
    const char *other = strcmp(k->address, k->listed_address) == 0
                            ? k->hello_address
                            : k->listed_address;

    if (k->raft.no_answer && !answers(k) && other != nullptr &&
        strcmp(k->address, other) != 0) {
        link_set_address(k, other);
    }
}

/* Links are freed here, because a channel must not be freed from its own
 * callbacks. */
static void sweep(struct peers *p)
{
    uint64_t now_ms = clock_ms();
    size_t n = 0;

    for (size_t i = 0; i < p->n_links; i++) {
        struct link *k = p->links[i];

        if (is_obsolete(k, now_ms)) {
            link_free(k,
                      k->kind == LINK_REMOVED ? ST_MEMBER_REMOVED : ST_STOPPED);
        } else {
            try_other_address(k);
            link_reconnect(k);
            if (k->duplicate_since_ms != 0 && k->raft.call == nullptr) {
                /*
                 * Connect again, to find out whether this process is still
                 * rejected.
                 */
                link_connect(k, 0);
            }
            p->links[n++] = k;
        }
    }
    p->n_links = n;
}

void peers_stop(struct peers *p)
{
    for (size_t i = 0; i < p->n_links; i++) {
        link_end_inbounds(p->links[i], ST_STOPPED);
    }
}

void peers_free(struct peers *p)
{
    if (p == nullptr) {
        return;
    }
    p->node = nullptr; /* the node is already freed */
    for (size_t i = 0; i < p->n_links; i++) {
        link_free(p->links[i], ST_STOPPED);
    }
    free(p->links);
    members_release(&p->expected);
    arena_release(&p->arena);
    free(p);
}

/* ---- member keys --------------------------------------------------------- */

#define ANNOUNCE_INTERVAL_MS 100
#define FAST_RECONNECT_MS 1000

void peers_connect_soon(struct peers *p)
{
    p->fast_reconnect_until_ms = clock_ms() + FAST_RECONNECT_MS;
}

/* Does this member have a member list, in its state machine or its log? */
static bool has_list(const struct peers *p)
{
    return peers_known_members(p)->n > 0 ||
           raft_configuration_now(node_raft(p->node))->n_servers > 0;
}

void peers_bootstrap(struct peers *p, const struct member *members, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        peers_expect_key(p, members[i].id, member_key(&members[i]));
    }
    if (!has_list(p)) {
        peers_set_members(p, members, n);
    }
}

/*
 * A member with a leader and a working connection gets the current list through
 * Raft. A connection alone is not enough, because the list of the connected
 * member may be old too. Any other member asks in two cases: it has no list at
 * all, or its list may be outdated, because it has just met an unknown key and
 * has therefore called peers_connect_soon().
 */
bool peers_needs_member_list(const struct peers *p)
{
    bool has_leader = raft_has_active_leader(node_raft(p->node));

    for (size_t i = 0; has_leader && i < p->n_links; i++) {
        if (p->links[i]->raft.up) {
            return false;
        }
    }
    return !has_list(p) || clock_ms() < p->fast_reconnect_until_ms;
}

/* Returns a fingerprint that changes with each new member and each new key. */
static uint64_t sum_of_keys(const struct peers *p)
{
    size_t n;
    const struct member *list = applier_members(node_applier(p->node), &n);
    uint64_t sum = 0, word;

    for (size_t i = 0; i < n; i++) {
        memcpy(&word, list[i].peer_key, sizeof(word));
        sum += list[i].id ^ word;
    }
    return sum;
}

/*
 * Send the member list to the other members whenever it changes. They may not
 * have applied the entries that added the newest members, and would reject
 * these members.
 */
static void announce_new_members(struct peers *p)
{
    uint64_t now_ms = clock_ms(), sum;
    struct inbound *in;

    if (!trust_compares_keys(p->config.trust) ||
        now_ms - p->announced_ms < ANNOUNCE_INTERVAL_MS) {
        return;
    }
    p->announced_ms = now_ms;
    sum = sum_of_keys(p);
    for (size_t i = 0; sum != p->announced_sum && i < p->n_links; i++) {
        LIST_FOREACH(in, &p->links[i]->inbounds, entry)
        {
            if (in->is_raft) {
                peers_announce_members(p, in->call, p->links[i]->id);
            }
        }
    }
    p->announced_sum = sum;
}

/* ---- idle connections ---------------------------------------------------- */

/*
 * Each member keeps both Raft connections to every other member, even between
 * followers. So an election needs no new connection, whatever DNS or a firewall
 * does by then. And a member that was removed while it was down, and that no
 * leader connects to, learns of its removal from any member that it can connect
 * to.
 */
static void keep_connected(struct peers *p)
{
    uint64_t now_ms = clock_ms();
    uint64_t retry_delay_ms = now_ms < p->fast_reconnect_until_ms
                                  ? RECONNECT_MS
                                  : p->config.reconnect_ms;

    for (size_t i = 0; i < p->n_links; i++) {
        struct link *k = p->links[i];

        if (k->raft.up) {
            k->received_ms = now_ms - rpc_channel_idle_ms(k->raft.channel);
        }
        if (k->raft.up && now_ms - k->timed_ms >= ROUND_TRIP_MS) {
            uint64_t us = rpc_channel_round_trip_us(k->raft.channel);

            k->timed_ms = now_ms;
            if (us > 0) {
                histogram_add(&k->round_trips, us);
            }
        }
        link_connect(k, retry_delay_ms);
    }
}

/* A large append may need seconds on a slow link. Each part of it that arrives
 * is a liveness signal from its sender. */
static void report_partial_messages(struct link *k)
{
    struct inbound *in;

    LIST_FOREACH(in, &k->inbounds, entry)
    {
        size_t bytes = rpc_call_partial_bytes(in->call);

        if (in->is_raft && bytes > in->partial_bytes) {
            raft_report_receiving(node_raft(k->peers->node), k->id);
        }
        in->partial_bytes = bytes;
    }
}

void peers_flush(struct peers *p)
{
    sweep(p);
    keep_connected(p);
    announce_new_members(p);
    for (size_t i = 0; i < p->n_links; i++) {
        report_partial_messages(p->links[i]);
        link_flush_forwards(p->links[i]);
        if (p->links[i]->replies.n > 0) {
            link_flush_replies(p->links[i]);
        }
    }
}
