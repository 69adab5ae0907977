/*
 * hello.c - the checks of a Hello: cluster, member ids, keys, and whether
 * the member was removed or runs twice.
 */
#include "proto/base/bytes.h"
#include "server/base/deadline.h"
#include "server/peers/internal.h"

/* Time for the response to a ping. */
#define PROBE_MS 2000

const struct members *peers_known_members(const struct peers *p)
{
    return applier_member_set(node_applier(p->node));
}

void peers_hello(const struct peers *p, raft_id to, Pawl__Peer__V1__Hello *h)
{
    const struct raft *r = node_raft(p->node);
    const struct raft_configuration *c = raft_configuration_now(r);

    pawl__peer__v1__hello__init(h);
    /* A forced member still calls the members that it has left. They may be a
     * healthy cluster, which this identity would stop (splitbrain.h). */
    if (members_is_configured(c, to)) {
        struct cluster_identity own = members_identity(c);

        h->flags_hash = own.flags_hash;
        h->cookie = own.cookie;
    }
    h->has_leader = raft_has_active_leader(r);
    h->cluster = p->config.cluster_id;
    h->from = p->config.self;
    h->to = to;
    h->version = PEERS_PROTOCOL_VERSION;
    h->level = node_levels(p->node).supported;
    h->cluster_level = node_levels(p->node).cluster;
    h->key = bytes_of(trust_own_key(p->config.trust));
    h->incarnation = p->config.incarnation;
    h->peer_urls = (char **)p->config.peer_urls; /* only read */
    h->n_peer_urls = p->config.n_peer_urls;
}

Pawl__Command__V1__Member **peers_list_members(const struct peers *p,
                                               struct arena *arena, size_t *n)
{
    const struct member *members = applier_members(node_applier(p->node), n);
    Pawl__Command__V1__Member **list = arena_alloc(arena, *n * sizeof(*list));

    for (size_t i = 0; i < *n; i++) {
        list[i] = arena_alloc(arena, sizeof(**list));
        member_fill(list[i], &members[i]);
        list[i]->peer_key = bytes_of(peers_key_of(p, members[i].id));
    }
    return list;
}

/* So a member with an old list accepts newer members. */
void peers_introduce_members(struct peers *p, struct rpc_call *c, raft_id to)
{
    Pawl__Peer__V1__Hello hello;

    arena_reset(&p->arena);
    peers_hello(p, to, &hello);
    hello.members = peers_list_members(p, &p->arena, &hello.n_members);
    rpc_call_send(c, &hello.base);
}

/* ---- keys ---------------------------------------------------------------- */

/* NULL: its key is unknown. */
static const struct member *find_key(const struct peers *p, raft_id id)
{
    const struct member *m = members_find(peers_known_members(p), id);

    return m != NULL && member_key(m).size > 0 ? m
                                               : members_find(&p->expected, id);
}

struct slice peers_key_of(const struct peers *p, raft_id id)
{
    const struct member *m = find_key(p, id);

    if (m != NULL) {
        return member_key(m);
    }
    return id == p->config.self ? trust_own_key(p->config.trust)
                                : (struct slice){0};
}

/* The first key counts. */
static void expect(struct peers *p, raft_id id, struct slice key)
{
    struct member m = {.id = id, .name = (char *)""};

    member_set_key(&m, key);
    if (id != p->config.self && member_key(&m).size > 0 &&
        members_find(&p->expected, id) == NULL) {
        members_put(&p->expected, &m);
    }
}

void peers_remember(struct peers *p, const Pawl__Peer__V1__Hello *h,
                    const uint8_t *key)
{
    expect(p, h->from,
           trust_compares_keys(p->config.trust)
               ? (struct slice){key, key != NULL ? PEER_KEY_BYTES : 0}
               : slice_of(h->key));
}

void peers_expect_members(struct peers *p, const struct member *members,
                          size_t n)
{
    for (size_t i = 0; i < n; i++) {
        expect(p, members[i].id, member_key(&members[i]));
    }
}

void peers_meet_members(struct peers *p, Pawl__Command__V1__Member *const *list,
                        size_t n)
{
    for (size_t i = 0; i < n; i++) {
        expect(p, list[i]->id, slice_of(list[i]->peer_key));
    }
}

bool peers_names_other_key(const struct peers *p,
                           const Pawl__Peer__V1__Hello *h)
{
    const struct member *m = find_key(p, h->from);

    return !trust_compares_keys(p->config.trust) && m != NULL &&
           !member_has_key(m, slice_of(h->key));
}

/* ---- faults -------------------------------------------------------------- */

/* NULL: the member is not in the list. */
static const char *listed_address(const struct peers *p, raft_id id)
{
    const struct link *k = peers_find_link(p, id);

    return k != NULL && k->kind == LINK_MEMBER ? k->listed_address : NULL;
}

enum status peers_check_address(const struct peers *p, raft_id id,
                                const struct rpc_call *c)
{
    return trust_check_caller(p->config.trust, (struct slice){0},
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
               ? ST_OTHER_KEY
               : trust_check_caller(p->config.trust, peers_key_of(p, h->from),
                                    listed_address(p, h->from), c);
}

enum status peers_check_hello(const struct peers *p, const struct rpc_call *c,
                              const Pawl__Peer__V1__Hello *h)
{
    if (h == NULL) {
        return ST_NO_HELLO;
    }
    if (h->cluster != p->config.cluster_id) {
        return ST_OTHER_CLUSTER;
    }
    if (members_is_removed(peers_known_members(p), h->from)) {
        return ST_REMOVED;
    }
    if (h->to != p->config.self) {
        return ST_OTHER_MEMBER;
    }
    if (h->from == p->config.self) {
        return ST_OWN_MEMBER_ID;
    }
    if (h->version != PEERS_PROTOCOL_VERSION) {
        return ST_PEER_PROTOCOL;
    }
    return check_key(p, h, c);
}

bool peers_runs_twice(struct link *k, uint64_t incarnation)
{
    const struct inbound *in;
    uint64_t now_ms = clock_ms();

    if (LIST_EMPTY(&k->inbounds) || k->incarnation == incarnation) {
        return false;
    }
    if (now_ms - k->probed_ms >=
        deadline_scaled_ms(PROBE_MS, k->peers->config.election_ms)) {
        k->probed_ms = now_ms;
        k->is_alive = false;
        LIST_FOREACH(in, &k->inbounds, entry)
        {
            k->is_alive |= rpc_call_is_alive(in->call);
        }
    }
    return k->is_alive;
}

const char *peers_refusal_text(const struct link *k, enum status fault,
                               struct arena *arena)
{
    if (fault != ST_RUNS_TWICE) {
        return status_text(fault);
    }
    ASSERT(!LIST_EMPTY(&k->inbounds)); /* see peers_runs_twice() */
    return arena_printf(
        arena, "%s: connected from %s, peer URL %s", status_text(fault),
        rpc_call_peer(LIST_FIRST(&k->inbounds)->call),
        k->hello_address != NULL ? k->hello_address : k->address);
}

void peers_check_runs_twice(struct link *k, enum status why)
{
    const struct peers_config *c = &k->peers->config;
    uint64_t now_ms = clock_ms();

    if (why != ST_RUNS_TWICE) {
        k->twice_since_ms = 0;
        return;
    }
    /* Each rejection needs a new connection. */
    if (k->twice_since_ms == 0 ||
        now_ms - k->twice_last_ms > peers_attempt_ms(c->election_ms)) {
        k->twice_since_ms = now_ms;
    }
    k->twice_last_ms = now_ms;
    if (now_ms - k->twice_since_ms >=
            deadline_scaled_ms(PEERS_TWICE_MS, c->election_ms) &&
        c->on_refused != NULL) {
        c->on_refused(c->context, PEERS_RUNS_TWICE);
    }
}

void peers_check_refusal(const struct peers *p, enum status st)
{
    enum peers_refusal why = 0;

    if (st == ST_REMOVED) {
        why = PEERS_REMOVED;
    } else if (st == ST_OTHER_KEY) {
        why = PEERS_LOST_DATA;
    }
    if (why != 0 && p->config.on_refused != NULL) {
        p->config.on_refused(p->config.context, why);
    }
}
