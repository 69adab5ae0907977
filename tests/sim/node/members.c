/*
 * members.c - machines, and requests to change the members.
 */
#include "tests/sim/node/members.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "etcd/rpc.pb-c.h"
#include "raft/base.h"
#include "tests/sim/node/boot.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/convergence.h"
#include "tests/sim/node/corruption.h"
#include "tests/sim/system/threads.h"

#define VOTERS_MAX 7

enum change_kind { ADD_LEARNER, ADD_VOTER, REMOVE, PROMOTE, UPDATE, REPLACE };
#define CHANGE_KINDS 6

static const char *const change_names[] = {
    "to add a learner", "to add a voter",   "to remove a member",
    "to promote",       "to move a member", "to replace a member"};

/* A membership change that was requested from a member. */
struct change_request {
    struct client_call client_call; /* must be first: done() casts it back */
    struct node_proposal proposal;  /* for REPLACE, which has no gRPC call */
    struct arena arena;
    struct change_request *next;
    struct cluster *cluster;
    enum change_kind kind;
    int slot; /* slot of the joining machine; -1: none */
    bool over;
    raft_id removes; /* a member id, or 0 */
    raft_id moves;   /* a member id, or 0 */
    /* The slot of its machine, which may be wiped meanwhile. */
    unsigned moved_slot;
    uint64_t until_us; /* it may take effect until then */
};

/* ---- machines ------------------------------------------------------------ */

void machines_init(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        struct member *m = &c->machines[i];

        m->id = i + 1;
        m->name = mem_printf("m%u", i + 1);
        m->peer_urls = mem_alloc(2, sizeof *m->peer_urls);
        /*
         * The port encodes the machine's slot + 1, and how often it has moved.
         */
        m->peer_urls[0] = mem_printf("http://127.0.0.1:%u", 100 + i + 1);
        m->n_peer_urls = 1;
        c->client_urls[i] = mem_printf("http://127.0.0.1:%u", i + 1 + 1000);
    }
}

void machines_release(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        struct member *m = &c->machines[i];

        free(m->name);
        free(m->peer_urls[0]);
        free(m->peer_urls);
        free(c->client_urls[i]);
    }
}

bool machines_initial_members_had_data(const struct cluster *c)
{
    for (unsigned i = 0; i < c->options.n_nodes; i++) {
        if (c->processes[i].durable.last == 0 && c->gone[i].last == 0) {
            return false;
        }
    }
    return true;
}

/* An initial member may have been replaced before it ever had data. */
static bool bootstrap_is_over(const struct cluster *c)
{
    return c->oracle.committed.last > 1 || machines_initial_members_had_data(c);
}

bool machines_would_bootstrap_again(const struct cluster *c)
{
    for (unsigned i = 0; i < c->options.n_nodes; i++) {
        if (c->processes[i].durable.last > 0) {
            return false;
        }
    }
    return bootstrap_is_over(c);
}

void machines_need_new_disk(struct cluster *c, struct process *p)
{
    TRACE(c, "machine %u is free", p->slot + 1);
    p->over = true;
}

/* ---- what may be lost ---------------------------------------------------- */

static uint64_t bit(raft_id id)
{
    return UINT64_C(1) << id;
}

/*
 * Members whose data is there and intact, except for p. A member that was
 * wiped counts as without data, whatever it wrote since (F6).
 */
static uint64_t holders(const struct cluster *c, const struct process *p)
{
    uint64_t ids = 0;

    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *q = &c->processes[i];

        if (q != p && q->id != 0 && q->durable.last > 0 && !q->over &&
            c->gone[q->id - 1].last == 0 && !corruption_is_unrepaired(q)) {
            ids |= bit(q->id);
        }
    }
    return ids;
}

/*
 * Will there be a majority with data when those members are removed? A learner
 * that lost its data may be promoted anyway, by a leader that has not noticed
 * the loss; and the member that it replaces is gone then.
 */
static bool has_quorum_without(const struct cluster *c,
                               const struct seen_config *s, uint64_t have,
                               uint64_t removed)
{
    const struct members *ms = applier_member_set(c->reference);
    uint64_t voters = 0;

    for (unsigned i = 0; i < s->n; i++) {
        const struct raft_server *server = &s->servers[i];
        bool is_lost =
            !(have & bit(server->id)) && model_has_key(&c->model, server->id);
        const struct member *m = members_find(ms, server->id);

        if (server->role == RAFT_VOTER || server->role == RAFT_VOTER_JOINING ||
            is_lost) {
            voters |= bit(server->id);
        }
        if (is_lost && m != nullptr && m->replaces != 0) {
            removed |= bit(m->replaces);
        }
    }
    voters &= ~(removed & have);
    return 2 * __builtin_popcountll(voters & have) >
           __builtin_popcountll(voters);
}

/* Is there a quorum with data in every configuration that may take effect? */
static bool can_do_with(const struct cluster *c, uint64_t have,
                        uint64_t removed)
{
    const struct oracle *o = &c->oracle;
    const struct seen_config *now =
        configs_at(&o->configs, &o->committed, o->committed.last);

    for (size_t i = 0; i < o->configs.n; i++) {
        const struct seen_config *s = &o->configs.items[i];

        if ((s == now || s->index > o->committed.last) &&
            (!seen_config_is_quorum(s, have) ||
             !has_quorum_without(c, s, have, removed))) {
            return false;
        }
    }
    return true;
}

bool machines_voters_have_data(const struct cluster *c)
{
    const struct oracle *o = &c->oracle;
    const struct seen_config *now =
        configs_at(&o->configs, &o->committed, o->committed.last);
    uint64_t have = holders(c, nullptr);

    for (unsigned i = 0; now != nullptr && i < now->n; i++) {
        if (seen_config_votes(now, now->servers[i].id) &&
            !(have & bit(now->servers[i].id))) {
            return false;
        }
    }
    return true;
}

/* Members that are about to be removed, by all pending requests. */
static uint64_t leaving(const struct cluster *c)
{
    uint64_t ids = 0;

    for (const struct change_request *o = c->change_requests; o != nullptr;
         o = o->next) {
        if (o->removes != 0 && cluster_now(c) < o->until_us) {
            ids |= bit(o->removes);
        }
    }
    return ids;
}

/* A corrupt member may need a quorum of the others: see README.md. Corruption
 * may be detected at any time. */
static bool is_any_corrupt(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (corruption_is_unrepaired(&c->processes[i])) {
            return true;
        }
    }
    return false;
}

/* While the cluster is bootstrapped: any minority of the initial members,
 * whatever they have written so far. */
static bool may_wipe_initial_member(const struct cluster *c,
                                    const struct process *p)
{
    int n = __builtin_popcountll(c->wiped_initial_members | bit(p->slot));

    return p->slot < c->options.n_nodes && 2 * n < (int)c->options.n_nodes &&
           c->change_requests == nullptr && !is_any_corrupt(c);
}

/* Never more than a minority, also when pending changes are done. A learner
 * whose key is not published yet would return with its id. */
static bool may_wipe(const struct cluster *c, const struct process *p)
{
    return p->id != 0 && p->durable.last > 0 && !p->over &&
           c->last_id + 3 < IDS_MAX && model_has_key(&c->model, p->id) &&
           !is_any_corrupt(c) && can_do_with(c, holders(c, p), leaving(c));
}

/* No voter is gone, about to go, or about to be replaced. */
static bool all_voters_stay(const struct cluster *c)
{
    const struct oracle *o = &c->oracle;
    const struct members *ms = applier_member_set(c->reference);
    uint64_t have = holders(c, nullptr), voters = 0;
    const struct seen_config *now =
        configs_at(&o->configs, &o->committed, o->committed.last);

    for (unsigned i = 0; i < now->n; i++) {
        if (now->servers[i].role != RAFT_LEARNER) {
            voters |= bit(now->servers[i].id);
        }
    }
    for (size_t i = 0; i < ms->n; i++) {
        if (ms->list[i].replaces != 0) {
            return false;
        }
    }
    return leaving(c) == 0 && (voters & ~have) == 0 &&
           now == &o->configs.items[o->configs.n - 1];
}

bool machines_have_quorum_without(const struct cluster *c,
                                  const struct process *p)
{
    const struct oracle *o = &c->oracle;
    const struct seen_config *now =
        configs_at(&o->configs, &o->committed, o->committed.last);
    uint64_t have = holders(c, p);
    unsigned n_voters = 0;

    for (unsigned i = 0; now != nullptr && i < now->n; i++) {
        n_voters += now->servers[i].role == RAFT_VOTER &&
                    (have & bit(now->servers[i].id));
    }
    /*
     * A learner may become the second voter before its corruption is detected.
     */
    return n_voters >= 2 && can_do_with(c, have, 0);
}

bool machines_can_do_without(const struct cluster *c, const struct process *p)
{
    const struct run_options *o = &c->options;

    return (o->change_every_us == 0 && o->wipes == 0) ||
           (c->gone[p->id - 1].last == 0 && all_voters_stay(c) &&
            can_do_with(c, holders(c, p), 0));
}

/*
 * Until a lost disk can be noticed, no member may be removed that is needed for
 * a quorum without that disk: a removal counts as soon as it is in the leader's
 * log, and then it cannot be undone. Later on the leader has to reject such a
 * request: that is pawl's responsibility (CLU9).
 */
static bool may_remove(const struct cluster *c, raft_id id)
{
    return !is_any_corrupt(c) &&
           (cluster_now(c) >= c->loss_is_known_us ||
            can_do_with(c, holders(c, nullptr), leaving(c) | bit(id)));
}

/*
 * The time after which any leader considers a lost member unreachable. The
 * leader may have received a message from it an election timeout ago, by a slow
 * clock, and have been paused since.
 */
static uint64_t loss_detection_us(const struct cluster *c)
{
    const struct run_options *o = &c->options;

    return 5 * PAUSE_US / 4 +
           2 * (o->raft.election_ticks * o->tick_us + o->net.delay_max_us);
}

void machines_wipe(struct cluster *c, struct process *p)
{
    bool is_bootstrapping = c->oracle.committed.last == 1;

    if (!p->in_use ||
        !(is_bootstrapping ? may_wipe_initial_member(c, p) : may_wipe(c, p))) {
        return;
    }
    c->wiped_initial_members |= is_bootstrapping ? bit(p->slot) : 0;
    TRACE(c, "n%" PRIu64 " loses its disk", p->id);
    c->stats.wipes++;
    c->loss_is_known_us = cluster_now(c) + loss_detection_us(c);
    if (process_is_running(p)) {
        process_kill(p, true);
    }
    process_clean(p);
    p->was_wiped = true;
    process_start_within(p, 2000000);
}

void machines_restart_empty(struct cluster *c, struct process *p)
{
    TRACE(c, "machine %u gets an empty disk", p->slot + 1);
    process_clean(p);
    p->over = false;
    process_start_within(p, 2000000);
}

/* The slot of an unused machine, or -1. */
static int free_machine(struct cluster *c)
{
    unsigned first = (unsigned)cluster_between(c, 0, c->n_slots - 1);

    for (unsigned i = 0; i < c->n_slots; i++) {
        unsigned slot = (first + i) % c->n_slots;
        const struct process *p = &c->processes[slot];

        if (!p->promised && !process_is_running(p) && (!p->in_use || p->over)) {
            return (int)slot;
        }
    }
    return -1;
}

static void start_machine(struct cluster *c, unsigned slot)
{
    struct process *p = &c->processes[slot];

    TRACE(c, "machine %u gets a new disk and is to join", slot + 1);
    process_clean(p);
    p->was_wiped = false;
    p->in_use = p->joins = true;
    p->over = false;
    c->stats.entered++;
    process_start_within(p, 2000000);
}

/* Change url to the machine's next address. Its slot stays the same. */
static void next_url(char *url)
{
    char *digit = url + strlen(url) - 3;

    *digit = (char)(*digit == '9' ? '1' : *digit + 1);
}

void machines_move(struct cluster *c, struct process *p, raft_id id)
{
    const struct member *m = members_find(applier_member_set(c->reference), id);
    char url[40];

    (void)snprintf(url, sizeof url, "%s", c->machines[p->slot].peer_urls[0]);
    next_url(url);
    if (!p->in_use || (p->id != 0 && p->id != id) || m == nullptr) {
        return; /* that member is gone */
    }
    if (strcmp(m->peer_urls[0], url) !=
        0) { /* the request was lost, or is late */
        cluster_put(c, EVENT_MOVE, p->slot, 2000000, id, 0);
        return;
    }
    if (process_is_up(p) && p->paused_until_us <= cluster_now(c)) {
        process_stop(p);
    } else if (process_is_running(p)) {
        process_kill(p, false);
    }
    next_url(c->machines[p->slot].peer_urls[0]);
    TRACE(c, "machine %u moves to %s", p->slot + 1, url);
    for (unsigned i = 0; i < c->n_slots; i++) {
        /*
         * A machine that asks for its id still has the old address in its
         * flags.
         */
        if (boot_is_asking(&c->processes[i])) {
            process_kill(&c->processes[i], false);
        }
    }
}

/* ---- requests ------------------------------------------------------------ */

/* The slot of this member's machine, or 0 if it has no machine. */
static unsigned machine_at(struct cluster *c, raft_id id)
{
    const struct process *p = cluster_member(c, id);

    return p != nullptr ? p->slot : 0;
}

static void record(struct cluster *c, enum change_kind kind)
{
    uint64_t *const counters[CHANGE_KINDS] = {
        [ADD_LEARNER] = &c->stats.adds, [ADD_VOTER] = &c->stats.adds,
        [REMOVE] = &c->stats.removals,  [PROMOTE] = &c->stats.promotions,
        [UPDATE] = &c->stats.updates,   [REPLACE] = &c->stats.swaps,
    };

    ++*counters[kind];
}

/* End the request. is_certain is true if its outcome is known. */
static void end(struct change_request *o, bool ok, bool is_certain,
                const char *text)
{
    struct cluster *c = o->cluster;

    o->over = true;
    o->until_us = ok || is_certain ? 0 : cluster_now(c) + loss_detection_us(c);
    TRACE(c, "the change %s: %s%s%s", change_names[o->kind],
          ok           ? "done"
          : is_certain ? "refused: "
                       : "outcome unknown: ",
          ok                ? ""
          : text != nullptr ? text
                            : "",
          o->slot < 0 ? "" : ", a machine waits");
    if (ok) {
        record(c, o->kind);
    }
    if (o->moves != 0 && (ok || !is_certain)) {
        cluster_put(c, EVENT_MOVE, o->moved_slot,
                    cluster_between(c, 1000, 2000000), o->moves, 0);
    }
    if (o->slot >= 0) {
        c->processes[o->slot].promised = false;
        if (!c->is_over && (ok || (!is_certain && cluster_chance(c, 500000)))) {
            start_machine(c, (unsigned)o->slot);
        }
    }
}

static void on_call_done(struct client_call *a, enum grpc_code code,
                         const char *text, const uint8_t *reply, size_t size)
{
    (void)reply;
    (void)size;
    end((struct change_request *)a, code == GRPC_OK,
        code != GRPC_UNAVAILABLE && code != GRPC_DEADLINE_EXCEEDED, text);
}

static void changed(struct node_proposal *p, enum status st,
                    const struct apply_result *result)
{
    struct change_request *o =
        (struct change_request *)((char *)p -
                                  offsetof(struct change_request, proposal));

    end(o, st == ST_OK && result != nullptr, result != nullptr,
        status_text(st));
}

static struct change_request *change_new(struct cluster *c,
                                         enum change_kind kind, int slot)
{
    struct change_request *o = raft_mem_alloc(1, sizeof *o);

    o->cluster = c;
    o->kind = kind;
    o->slot = slot;
    o->until_us = UINT64_MAX;
    o->client_call.done = on_call_done;
    o->proposal.done = changed;
    arena_init(&o->arena);
    o->next = c->change_requests;
    c->change_requests = o;
    c->stats.changes++;
    if (slot >= 0) {
        c->processes[slot].promised = true;
    }
    return o;
}

void member_changes_release(struct cluster *c)
{
    while (c->change_requests != nullptr) {
        struct change_request *o = c->change_requests;

        c->change_requests = o->next;
        arena_release(&o->arena);
        raft_mem_free(o);
    }
}

static const struct seen_config *members_now(const struct cluster *c)
{
    const struct oracle *o = &c->oracle;

    return configs_at(&o->configs, &o->committed, o->committed.last);
}

static unsigned count_voters(const struct seen_config *s)
{
    unsigned n = 0;

    for (unsigned i = 0; i < s->n; i++) {
        n += s->servers[i].role != RAFT_LEARNER;
    }
    return n;
}

static raft_id draw_member(struct cluster *c)
{
    const struct seen_config *s = members_now(c);

    return s->servers[cluster_between(c, 0, s->n - 1)].id;
}

static void add(struct cluster *c, struct process *p, bool learner)
{
    Etcdserverpb__MemberAddRequest rq = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    int slot = free_machine(c);

    if (slot < 0 || count_voters(members_now(c)) >= VOTERS_MAX) {
        return;
    }
    rq.islearner = learner;
    rq.peerurls = c->machines[slot].peer_urls;
    rq.n_peerurls = 1;
    calls_send_request(
        p, "/etcdserverpb.Cluster/MemberAdd", &rq.base,
        &change_new(c, learner ? ADD_LEARNER : ADD_VOTER, slot)->client_call);
}

static void remove_member(struct cluster *c, struct process *p, raft_id id)
{
    Etcdserverpb__MemberRemoveRequest rq =
        ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;

    struct change_request *o;

    rq.id = id;
    o = change_new(c, REMOVE, -1);
    o->removes = id;
    calls_send_request(p, "/etcdserverpb.Cluster/MemberRemove", &rq.base,
                       &o->client_call);
}

static void promote(struct cluster *c, struct process *p)
{
    Etcdserverpb__MemberPromoteRequest rq =
        ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;

    rq.id = draw_member(c);
    calls_send_request(p, "/etcdserverpb.Cluster/MemberPromote", &rq.base,
                       &change_new(c, PROMOTE, -1)->client_call);
}

/*
 * Request a new address for a member. Its machine is then restarted at that
 * address.
 */
static void update(struct cluster *c, struct process *p)
{
    Etcdserverpb__MemberUpdateRequest rq =
        ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;
    raft_id id = draw_member(c);
    unsigned slot = machine_at(c, id);
    char url[40], *urls[] = {url, c->machines[slot].peer_urls[0]};
    struct change_request *o;

    /* All initial members have the same flags, with the original addresses. */
    if (c->processes[slot].id != id || !machines_initial_members_had_data(c)) {
        return;
    }
    (void)snprintf(url, sizeof url, "%s", urls[1]);
    next_url(url);
    rq.id = id;
    rq.peerurls = urls;
    rq.n_peerurls = (size_t)cluster_between(c, 1, 2);
    o = change_new(c, UPDATE, -1);
    o->moves = id;
    o->moved_slot = slot;
    calls_send_request(p, "/etcdserverpb.Cluster/MemberUpdate", &rq.base,
                       &o->client_call);
}

static void replace(struct cluster *c, struct process *p)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    int slot = free_machine(c);
    struct change_request *o;

    if (slot < 0 || is_any_corrupt(c)) {
        return;
    }
    o = change_new(c, REPLACE, slot);
    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE;
    change.id = draw_member(c);
    change.new_id = cluster_new_id(c);
    change.peer_urls = c->machines[slot].peer_urls;
    change.n_peer_urls = 1;
    node_change_members(p->node, &o->proposal, &change, &o->arena);
}

static void submit_change(struct cluster *c, struct process *p,
                          enum change_kind kind)
{
    raft_id id;

    TRACE(c, "a change at n%" PRIu64 " %s", p->id, change_names[kind]);
    switch (kind) {
    case ADD_LEARNER:
    case ADD_VOTER:
        add(c, p, kind == ADD_LEARNER);
        break;
    case REMOVE:
        id = draw_member(c);
        if (may_remove(c, id)) {
            remove_member(c, p, id);
        }
        break;
    case PROMOTE:
        promote(c, p);
        break;
    case UPDATE:
        update(c, p);
        break;
    case REPLACE:
        replace(c, p);
        break;
    }
}

void member_change_request(struct cluster *c)
{
    struct process *p = &c->processes[cluster_between(c, 0, c->n_slots - 1)];

    if (process_is_up(p) && p->paused_until_us <= cluster_now(c) &&
        c->last_id + 3 < IDS_MAX) {
        threads_enter(p);
        submit_change(
            c, p, (enum change_kind)cluster_between(c, 0, CHANGE_KINDS - 1));
        process_wake(p);
        threads_enter(nullptr);
    }
}

/* ---- cleaning up --------------------------------------------------------- */

/*
 * A member that no machine can run: it was added for a machine that never
 * started, or it was wiped and its replacement has been removed. Such a voter
 * has to be removed, and so has a replacement that never starts; unless another
 * member replaces it, which happens automatically.
 */
static raft_id draw_lost(const struct cluster *c)
{
    const struct members *ms = applier_member_set(c->reference);

    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        if ((!m->is_learner || m->replaces != 0) &&
            !convergence_has_machine(c, m) && !convergence_is_replaced(c, m)) {
            return m->id;
        }
    }
    return 0;
}

/*
 * True if p knows other members only from its flags, because it has no member
 * id or no entry yet, and all initial members in these flags are gone. It then
 * needs other flags.
 */
static bool lists_only_removed_members(const struct cluster *c,
                                       const struct process *p)
{
    const struct seen_config *now = members_now(c);
    bool has_no_entry = process_is_up(p) && p->durable.last == 0;
    bool needs_flags = boot_is_asking(p) || has_no_entry;

    for (unsigned i = 0; i < c->options.n_nodes; i++) {
        const struct process *q = &c->processes[i];

        if (q != p && process_is_running(q) && seen_config_names(now, q->id)) {
            return false;
        }
    }
    return needs_flags && !p->joins && bootstrap_is_over(c);
}

static void correct_flags(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        struct process *p = &c->processes[i];

        if (lists_only_removed_members(c, p)) {
            TRACE(c, "machine %u gets flags that name all others", i + 1);
            p->joins = true;
            process_kill(p, false);
        }
    }
}

void member_changes_clean_up(struct cluster *c)
{
    struct process *p = &c->processes[cluster_between(c, 0, c->n_slots - 1)];
    raft_id id = draw_lost(c);

    correct_flags(c);
    for (const struct change_request *o = c->change_requests; o != nullptr;
         o = o->next) {
        if (!o->over) {
            return;
        }
    }
    if (id != 0 && process_is_up(p)) {
        threads_enter(p);
        TRACE(c, "a change at n%" PRIu64 " to remove n%" PRIu64 ", lost", p->id,
              id);
        remove_member(c, p, id);
        process_wake(p);
        threads_enter(nullptr);
    }
}
