/*
 * hello.c - the checks of a Hello: cluster, member ids, store ids, and whether
 * the member was removed or runs twice.
 */
#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/peers/internal.h"

/* Time for the response to a ping. */
#define PROBE_MS 2000

const struct members *peers_known_members(const struct peers *p)
{
    return applier_member_set(node_applier(p->node));
}

void peers_hello_set_commit(const struct applier *a, Pawl__Peer__V1__Hello *h)
{
    if (!applier_is_removed(a, h->from)) {
        h->commit = applier_index(a);
        h->commit_term = applier_term(a);
    }
}

void peers_hello(const struct peers *p, raft_id to, Pawl__Peer__V1__Hello *h)
{
    pawl__peer__v1__hello__init(h);
    h->cluster = p->config.cluster_id;
    h->from = p->config.self;
    h->to = to;
    h->version = PROTOCOL_VERSION;
    h->store = p->config.store_id;
    h->incarnation = p->config.incarnation;
    h->peer_urls = (char **)p->config.peer_urls; /* only read */
    h->n_peer_urls = p->config.n_peer_urls;
    peers_hello_set_commit(node_applier(p->node), h);
}

/* So a member with an old list accepts newer members. */
void peers_introduce_members(struct peers *p, struct rpc_call *c, raft_id to)
{
    Pawl__Peer__V1__Hello hello;
    size_t n;
    const struct member *list = applier_members(node_applier(p->node), &n);
    Pawl__Command__V1__Member *each;

    arena_reset(&p->arena);
    each = arena_alloc(&p->arena, n * sizeof(*each));
    peers_hello(p, to, &hello);
    hello.members = arena_alloc(&p->arena, n * sizeof(*hello.members));
    for (size_t i = 0; i < n; i++) {
        struct slice key = peers_key_of(p, list[i].id);

        pawl__command__v1__member__init(&each[i]);
        each[i].id = list[i].id;
        each[i].peer_key = bytes_of(key);
        hello.members[i] = &each[i];
    }
    hello.n_members = n;
    rpc_call_send(c, &hello.base);
}

/* ---- stores and keys ----------------------------------------------------- */

static struct member *find_expected(const struct peers *p, raft_id id)
{
    for (size_t i = 0; i < p->n_expected; i++) {
        if (p->expected[i].id == id) {
            return &p->expected[i];
        }
    }
    return NULL;
}

uint64_t peers_store_of(const struct peers *p, raft_id id)
{
    const struct member *m = members_find(peers_known_members(p), id);

    if (m == NULL || m->store_id == 0) {
        m = find_expected(p, id);
    }
    return m != NULL ? m->store_id : 0;
}

struct slice peers_key_of(const struct peers *p, raft_id id)
{
    const struct member *m = members_find(peers_known_members(p), id);

    if (m == NULL || member_key(m).size == 0) {
        if (id == p->config.self) { /* a member without a list asks for it */
            return trust_own_key(p->config.trust);
        }
        m = find_expected(p, id);
    }
    return m != NULL ? member_key(m) : (struct slice){0};
}

bool peers_has_other_store(const struct peers *p, raft_id id, uint64_t store)
{
    uint64_t known = peers_store_of(p, id);

    return known != 0 && known != store;
}

/* Of each, the first one counts. store_id 0, or an empty key: unknown. */
static void expect(struct peers *p, raft_id id, uint64_t store_id,
                   struct slice key)
{
    struct member *m = find_expected(p, id);

    if (m == NULL) {
        ARRAY_APPEND(p->expected, p->n_expected, (struct member){.id = id});
        m = &p->expected[p->n_expected - 1];
    }
    if (m->store_id == 0) {
        m->store_id = store_id;
    }
    if (member_key(m).size == 0) {
        member_set_key(m, key);
    }
}

void peers_remember(struct peers *p, raft_id id, uint64_t store,
                    const uint8_t *key)
{
    bool is_listed = members_find(peers_known_members(p), id) != NULL;
    bool has_key = trust_compares_keys(p->config.trust) && key != NULL;

    if (is_listed || has_key) {
        expect(p, id, is_listed ? store : 0,
               (struct slice){key, has_key ? PEER_KEY_BYTES : 0});
    }
}

void peers_expect_members(struct peers *p, const struct member *members,
                          size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (members[i].id != p->config.self &&
            member_key(&members[i]).size > 0) {
            expect(p, members[i].id, 0, member_key(&members[i]));
        }
    }
}

void peers_meet_members(struct peers *p, const Pawl__Peer__V1__Hello *h)
{
    for (size_t i = 0; i < h->n_members; i++) {
        struct member m = {.id = h->members[i]->id};

        member_set_key(&m, slice_of(h->members[i]->peer_key));
        peers_expect_members(p, &m, 1);
    }
}

void peers_expect_stores(struct peers *p, const struct raft_entry *entries,
                         size_t n)
{
    raft_index applied = applier_index(node_applier(p->node));
    struct arena arena;

    arena_init(&arena);
    for (size_t i = 0; i < n; i++) {
        const struct raft_entry *e = &entries[i];
        const Pawl__Command__V1__Command *c = NULL;

        arena_reset(&arena);
        if (e->type == RAFT_ENTRY_COMMAND && e->index > applied) {
            c = pawl__command__v1__command__unpack(&arena.allocator, e->size,
                                                   e->data);
        }
        if (c != NULL &&
            c->change_case ==
                PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH &&
            c->member_publish->store_id != 0) {
            expect(p, c->member_publish->id, c->member_publish->store_id,
                   slice_of(c->member_publish->peer_key));
        }
    }
    arena_release(&arena);
}

/* ---- faults -------------------------------------------------------------- */

/*
 * This member's log has removed the sender. Did it do so by
 * --force-new-cluster, while the other members continued with their own log?
 * Yes, if the sender has committed the index of that removal and still takes
 * part: its log has another entry there. Yes, too, if the two logs have
 * different terms at the sender's commit index.
 */
static bool was_forced_out(const struct peers *p,
                           const Pawl__Peer__V1__Hello *h)
{
    const struct raft *r = node_raft(p->node);
    raft_index without = raft_removal_index(r, h->from);
    raft_term ours =
        raft_term_at(r, h->commit); /* 0: that entry is compacted */

    return without != 0 &&
           (h->commit >= without || (ours != 0 && ours != h->commit_term));
}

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

enum status peers_check_key(const struct peers *p, raft_id id,
                            const struct rpc_call *c)
{
    return members_is_removed(peers_known_members(p), id)
               ? ST_OK
               : trust_check_caller(p->config.trust, peers_key_of(p, id),
                                    listed_address(p, id), c);
}

enum status peers_check_hello(const struct peers *p, const struct rpc_call *c,
                              const Pawl__Peer__V1__Hello *h)
{
    enum status fault;

    if (h == NULL) {
        return ST_NO_HELLO;
    }
    if (h->cluster != p->config.cluster_id) {
        return ST_OTHER_CLUSTER;
    }
    if (members_is_removed(peers_known_members(p), h->from)) {
        return was_forced_out(p, h) ? ST_FORCED_OUT : ST_REMOVED;
    }
    if (h->to != p->config.self) {
        return ST_OTHER_MEMBER;
    }
    if (h->from == p->config.self) {
        return ST_OWN_MEMBER_ID;
    }
    if (h->version != PROTOCOL_VERSION) {
        return ST_PEER_PROTOCOL;
    }
    fault = peers_check_key(p, h->from, c);
    return fault == ST_OK && peers_has_other_store(p, h->from, h->store)
               ? ST_LOST_DATA
               : fault;
}

bool peers_runs_twice(struct link *k, uint64_t incarnation)
{
    const struct inbound *in;
    uint64_t now_ms = clock_ms();

    if (LIST_EMPTY(&k->inbounds) || k->incarnation == incarnation) {
        return false;
    }
    if (now_ms - k->probed_ms >= PROBE_MS) {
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
    if (k->twice_since_ms == 0 ||
        now_ms - k->twice_last_ms > PEERS_TWICE_GAP_MS) {
        k->twice_since_ms = now_ms;
    }
    k->twice_last_ms = now_ms;
    if (now_ms - k->twice_since_ms >= PEERS_TWICE_MS && c->on_refused != NULL) {
        c->on_refused(c->context, PEERS_RUNS_TWICE);
    }
}

/*
 * A member that repairs its log runs no Raft core, so all other messages from
 * it are older. Entries that it acknowledged then may be lost. It asks for what
 * the others have now, so nothing more may be committed with its old
 * acknowledgements (5.4.1).
 */
static void end_connections_before_repair(struct peers *p, raft_id id,
                                          struct link *k, uint64_t connection)
{
    if (k != NULL) {
        link_end_inbounds(k, ST_STOPPED);
        k->repair_connection = connection;
    }
    node_link_lost(p->node, id);
}

enum status peers_accept_repair(struct peers *p, uint64_t connection,
                                const Pawl__Peer__V1__Hello *h)
{
    struct link *k = peers_find_link(p, h->from);

    if (members_is_removed(peers_known_members(p), h->from)) {
        return was_forced_out(p, h) ? ST_FORCED_OUT : ST_REMOVED;
    }
    if (k != NULL && peers_runs_twice(k, h->incarnation)) {
        return ST_RUNS_TWICE;
    }
    if (h->store != 0 && peers_has_other_store(p, h->from, h->store)) {
        return ST_LOST_DATA;
    }
    end_connections_before_repair(p, h->from, k, connection);
    return ST_OK;
}

void peers_check_refusal(const struct peers *p, enum status st)
{
    enum peers_refusal why = 0;

    if (st == ST_REMOVED) {
        why = PEERS_REMOVED;
    } else if (st == ST_LOST_DATA || st == ST_OTHER_KEY) {
        why = PEERS_OTHER_STORE;
    } else if (st == ST_FORCED_OUT) {
        why = PEERS_FORCED_OUT;
    }
    if (why != 0 && p->config.on_refused != NULL) {
        p->config.on_refused(p->config.context, why);
    }
}
