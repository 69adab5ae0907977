/*
 * validate_identity.c - translates what servers do into the actions of
 * tests/spec/identity.h.
 *
 * Some actions are taken later than the real steps, in an order that the
 * specification allows too:
 *
 *   - wipe(), when a server shows a new key.
 *   - create(), copy_bootstrap_entry() and join(), when the member first runs.
 *     A first log that a crash has lost was never seen by another server.
 *   - commit_write(), add(), publish() and promote(), before a member that has
 *     applied them sends a message. Only a cluster's first write is validated.
 *
 * A response is recorded when its request arrives. The validator does not read
 * the real response, so a wrong one shows as a decision that is not allowed.
 */
#include "tests/sim/spec/validate_identity.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/state/members.h"
#include "tests/sim/node/cluster.h"

#define MACHINES NODES_MAX
#define CLUSTERS 128
#define MEMBERS 64
typedef uint64_t num, set;
#include "tests/spec/identity.h"

static_assert(IDS_MAX < MEMBERS, "each member of the target node has a bit");

/* The real ids of a cluster of the specification. */
struct real_cluster {
    uint64_t id;
    raft_id member_ids[MEMBERS];
    /* The last bootstrap entry. The entries before it may be those of the
     * cluster that a recovery has left. */
    raft_index bootstrapped_at;
};

/* What the validator has seen of a machine. */
struct seen {
    /* The member id that flags give to this machine. */
    raft_id initial_member_id;
    uint64_t incarnation; /* of the last process that started without a log */
    raft_index applied;   /* at the last check */
    bool has_init;        /* the operator has run `pawld --init` for it */
    bool suspects;        /* a peer has made the member check its data */
    /* The guard that forbids a stop for that peer; or NULL. */
    const char *stop_rejection;
};

struct identity_validator {
    struct identity spec;
    struct real_cluster clusters[CLUSTERS + 1];
    struct seen machines[MACHINES];
    struct identity_stats *stats;
};

struct identity_validator *validate_identity_new(struct identity_stats *stats)
{
    struct identity_validator *v = mem_alloc(1, sizeof *v);

    v->stats = stats;
    return v;
}

void validate_identity_free(struct identity_validator *v)
{
    free(v);
}

void validate_identity_show_stats(const char *target,
                                  const struct identity_stats *stats)
{
    (void)printf("%s: %" PRIu64 " steps of identity.h: %" PRIu64
                 " clusters created, %" PRIu64 " forced, %" PRIu64
                 " initial members copied entry 1, %" PRIu64
                 " servers joined, %" PRIu64 " promotions, %" PRIu64
                 " members stopped\n",
                 target, stats->steps, stats->creations, stats->forces,
                 stats->copies, stats->joins, stats->promotions, stats->stops);
}

/* ---- steps, and the mapping of ids --------------------------------------- */

static void reject(struct process *p, const char *action, const char *rule)
{
    oracle_fail(&p->cluster->oracle,
                "identity.h: machine %u: %s breaks the rule %s", p->slot + 1,
                action, rule);
}

static void count_step(struct process *p, bool is_allowed, const char *action)
{
    p->cluster->identity->stats->steps++;
    if (!is_allowed) {
        reject(p, action, spec_rejection);
    }
}

#define STEP(p, action) count_step(p, action, #action)

/* Returns NULL if the run has failed, or if p is crashing. */
static struct identity_validator *validator_of(const struct process *p)
{
    return p->cluster->oracle.failed || p->dying ? nullptr
                                                 : p->cluster->identity;
}

static num key_number(const uint8_t key[PEER_KEY_BYTES])
{
    num n;

    memcpy(&n, key, sizeof n);
    return n;
}

static num machine_of(const struct member *m)
{
    return calls_slot_at(m->peer_urls[0]);
}

/* Returns 0 if no member has run in a cluster with this id. */
static num find_cluster(const struct identity_validator *v, uint64_t id)
{
    num k = v->spec.n_clusters;

    while (k > 0 && v->clusters[k].id != id) {
        k--;
    }
    return k;
}

/* Returns the member's id in the specification. For a member that is not in
 * cluster k, it returns an id that is not used yet. */
static num find_member(const struct identity_validator *v, num k, raft_id real)
{
    set used = v->spec.clusters[k].ids;

    for (set rest = used; rest != 0; rest &= rest - 1) {
        num id = (num)__builtin_ctzll(rest);

        if (v->clusters[k].member_ids[id] == real) {
            return id;
        }
    }
    ASSERT(~used != 0);
    return (num)__builtin_ctzll(~used);
}

/* ---- a server without a log ---------------------------------------------- */

static bool is_asking(const struct process *p)
{
    return p->start != nullptr && p->start->state == STATE_JOINING;
}

/* Returns the machines of these initial members, and records their ids. */
static set record_initial_members(struct identity_validator *v,
                                  const struct member *list, size_t n)
{
    set machines = 0;

    for (size_t k = 0; k < n; k++) {
        machines |= BIT(machine_of(&list[k]));
        v->machines[machine_of(&list[k])].initial_member_id = list[k].id;
    }
    return machines;
}

static void record_empty_start(struct identity_validator *v, struct process *p)
{
    const struct bootstrap_marker *marker = &p->start->marker;
    const struct members *restored = &p->start->restored.initial_members;
    num i = p->slot, key = key_number(p->key.hash);
    num backup = marker->revision != 0 ? marker->backup_hash | 1 : 0;
    set flags, initial_members;

    if (v->machines[i].incarnation == p->incarnation) {
        return;
    }
    v->machines[i].incarnation = p->incarnation;
    flags = record_initial_members(v, p->flags.initial_members,
                                   p->flags.n_initial_members);
    initial_members =
        backup != 0 ? record_initial_members(v, restored->list, restored->n)
                    : flags;
    if (key != v->spec.servers[i].key) {
        STEP(p, wipe(&v->spec, i, key, backup));
    }
    STEP(p, start_empty(&v->spec, i, flags | initial_members, initial_members));
}

static void record_round(struct identity_validator *v, struct process *p,
                         enum round_kind kind)
{
    bool has_state_new = !p->flags.join_existing && !p->flags.waits_for_init;

    record_empty_start(v, p);
    if (has_state_new || v->spec.servers[p->slot].backup != 0 ||
        v->machines[p->slot].has_init) {
        STEP(p, request(&v->spec, p->slot));
    }
    STEP(p, ask(&v->spec, p->slot, kind));
}

/*
 * A server that lists only itself completes its rounds without sending
 * requests.
 */
void validate_identity_start_step(struct process *p)
{
    struct identity_validator *v = validator_of(p);
    bool has_id = p->start->joined.member_id != 0;

    if (v == nullptr || (!has_id && !is_asking(p))) {
        return;
    }
    record_empty_start(v, p);
    if (has_id && v->spec.servers[p->slot].flags == BIT(p->slot)) {
        record_round(v, p, CONFIRMING);
    }
}

static void record_request(struct identity_validator *v, struct process *p,
                           const Pawl__Peer__V1__IdentifyRequest *rq,
                           const struct identify_call *call)
{
    enum round_kind kind = rq->linearizable ? LINEARIZABLE
                           : rq->creates    ? CONFIRMING
                                            : PLAIN;

    if (call == &call->round->calls[0]) {
        record_round(v, p, kind);
    }
}

static void record_response(struct identity_validator *v, struct process *p,
                            num caller)
{
    if (p->start->identify.initial_member != nullptr) {
        STEP(p, respond_empty(&v->spec, p->slot, caller));
    } else if (p->start->identify.node != nullptr) {
        STEP(p, respond_as_member(&v->spec, p->slot, caller));
    }
}

/* ---- the first run of a member ------------------------------------------- */

/* The newest cluster of the specification is the one in which p starts. */
static struct real_cluster *name_cluster(struct identity_validator *v,
                                         const struct process *p)
{
    const struct raft_store_content *log = &p->start->dir.log;
    struct real_cluster *real = &v->clusters[v->spec.n_clusters];

    real->id = p->flags.cluster_id;
    real->bootstrapped_at = log->first_prev_index + log->n_entries;
    return real;
}

static void record_creation(struct identity_validator *v, struct process *p)
{
    struct real_cluster *real;

    STEP(p, create(&v->spec, p->slot));
    v->stats->creations++;
    real = name_cluster(v, p);
    for (num i = 0; i < MACHINES; i++) {
        real->member_ids[i] = v->machines[i].initial_member_id;
    }
}

static void record_force(struct identity_validator *v, struct process *p)
{
    const struct server *server = &v->spec.servers[p->slot];
    raft_id member_id = v->clusters[server->cluster].member_ids[server->id];

    if (find_cluster(v, p->flags.cluster_id) != 0) {
        reject(p, "force()", "that a new cluster has a new id");
        return;
    }
    STEP(p, force(&v->spec, p->slot));
    v->stats->forces++;
    name_cluster(v, p)->member_ids[server->id] = member_id;
}

/* One of the responses from cluster k must allow p to take its member id. */
static void record_entry(struct identity_validator *v, struct process *p, num k)
{
    num i = p->slot, id = find_member(v, k, p->flags.member_id);
    const struct round *r = &v->spec.servers[i].round;
    bool joins = r->kind == LINEARIZABLE, is_allowed = false;

    spec_rejection = "that a member of the cluster has responded";
    for (num j = 0; j < MACHINES && !is_allowed; j++) {
        is_allowed = r->from[j].cluster == k &&
                     (joins ? join(&v->spec, i, j, id)
                            : copy_bootstrap_entry(&v->spec, i, j));
    }
    count_step(p, is_allowed, joins ? "join()" : "copy_bootstrap_entry()");
    ++*(joins ? &v->stats->joins : &v->stats->copies);
}

/* The other properties assume that a machine keeps its flags, or follow from
 * one guard. */
static void check_server(const struct identity_validator *v, struct process *p)
{
    const struct server *server = &v->spec.servers[p->slot];
    const struct real_cluster *real = &v->clusters[server->cluster];

    if (real->id != p->flags.cluster_id ||
        real->member_ids[server->id] != p->flags.member_id ||
        server->key != key_number(p->key.hash)) {
        reject(p, "the start", "that a data directory keeps its key and ids");
    } else if (!keeps_its_votes(&v->spec, p->slot)) {
        reject(p, "the start", "keeps_its_votes()");
    }
}

void validate_identity_run(struct process *p, bool is_forced)
{
    struct identity_validator *v = validator_of(p);
    struct seen *seen;
    num k;

    if (v == nullptr) {
        return;
    }
    ASSERT(v->spec.n_clusters < CLUSTERS);
    k = find_cluster(v, p->flags.cluster_id);
    if (is_forced) {
        record_force(v, p);
    } else if (v->spec.servers[p->slot].cluster == 0 && k == 0) {
        record_creation(v, p);
    } else if (v->spec.servers[p->slot].cluster == 0) {
        record_entry(v, p, k);
    }
    check_server(v, p);
    seen = &v->machines[p->slot];
    seen->applied = 0;
    seen->has_init = seen->suspects = false;
}

void validate_identity_roll_back(struct process *p)
{
    struct identity_validator *v = p->cluster->identity;

    STEP(p, roll_back(&v->spec, p->slot));
}

void validate_identity_lose_log(struct process *p)
{
    STEP(p, lose_log(&p->cluster->identity->spec, p->slot));
}

void validate_identity_init(struct process *p)
{
    p->cluster->identity->machines[p->slot].has_init = true;
}

void validate_identity_exchange(struct process *p)
{
    STEP(p, exchange(&p->cluster->identity->spec, p->slot));
}

/* ---- a running member ---------------------------------------------------- */

static void record_member(struct identity_validator *v, struct process *p,
                          const struct member *m)
{
    num k = v->spec.servers[p->slot].cluster, id = find_member(v, k, m->id);
    const struct spec_cluster *c = &v->spec.clusters[k];

    if (!(c->ids & BIT(id))) {
        STEP(p, add(&v->spec, k, id, machine_of(m)));
        v->clusters[k].member_ids[id] = m->id;
    }
    if (member_key(m).size > 0 &&
        key_number(m->peer_key) != c->members[id].key) {
        STEP(p, publish(&v->spec, k, id, key_number(m->peer_key)));
    }
    if (!m->is_learner && !c->members[id].is_voter) {
        STEP(p, promote(&v->spec, k, id));
        v->stats->promotions++;
    }
}

static void record_members(struct identity_validator *v, struct process *p)
{
    const struct members *ms = applier_member_set(p->applier);
    raft_index applied = applier_index(p->applier);
    const struct server *server = &v->spec.servers[p->slot];

    if (server->writes.length == 0 && kv_revision(applier_kv(p->applier)) > 1) {
        if (v->spec.clusters[server->cluster].writes.length == 0) {
            STEP(p, commit_write(&v->spec, server->cluster));
        }
        STEP(p, replicate(&v->spec, p->slot));
    }
    if (applied == v->machines[p->slot].applied ||
        applied < v->clusters[server->cluster].bootstrapped_at) {
        return;
    }
    v->machines[p->slot].applied = applied;
    for (size_t i = 0; i < ms->n; i++) {
        record_member(v, p, &ms->list[i]);
    }
}

/*
 * A member stops some time after a peer connects. Its read index shows at least
 * the state at the time of that connection, so the guards are evaluated then.
 */
static void record_peer(struct identity_validator *v, struct process *p)
{
    const struct splitbrain *real = &p->daemon->splitbrain;
    struct seen *seen = &v->machines[p->slot];
    bool suspects = real->state != SPLITBRAIN_IDLE;

    if (suspects && !seen->suspects) {
        num i = p->slot, k = find_cluster(v, real->peer_cluster);
        bool may_stop =
            k == v->spec.servers[i].cluster
                ? stop_for_member(&v->spec, i, find_member(v, k, real->peer))
                : stop_for_cluster(&v->spec, i, k);

        seen->stop_rejection = may_stop ? nullptr : spec_rejection;
    }
    seen->suspects = suspects;
}

void validate_identity_look(struct process *p)
{
    struct identity_validator *v = validator_of(p);

    if (v != nullptr && p->daemon != nullptr) {
        record_members(v, p);
        record_peer(v, p);
    }
}

void validate_identity_stop(struct process *p)
{
    struct identity_validator *v = validator_of(p);

    if (v == nullptr) {
        return;
    }
    v->stats->stops++;
    if (raft_has_history_conflict(node_raft(p->node))) {
        /* The writes are not validated, so the property is checked instead. */
        struct server *server = &v->spec.servers[p->slot];

        server->stopped_by = server->cluster;
        spec_rejection = "stops_only_with_proof()";
        count_step(p, stops_only_with_proof(&v->spec, p->slot), "the stop");
    } else {
        spec_rejection = v->machines[p->slot].stop_rejection;
        count_step(p, spec_rejection == nullptr, "the stop");
    }
}

/* ---- messages ------------------------------------------------------------ */

static bool is_identify(const ProtobufCMessage *m)
{
    return m != nullptr &&
           m->descriptor == &pawl__peer__v1__identify_request__descriptor;
}

void validate_identity_send(struct process *p, const ProtobufCMessage *m,
                            const void *context)
{
    struct identity_validator *v = validator_of(p);

    if (v != nullptr && p->daemon != nullptr) {
        record_members(v, p);
    } else if (v != nullptr && is_asking(p) && is_identify(m)) {
        record_request(v, p, (const Pawl__Peer__V1__IdentifyRequest *)m,
                       context);
    }
}

void validate_identity_request(struct process *p, const ProtobufCMessage *m,
                               const struct process *caller)
{
    struct identity_validator *v = validator_of(p);

    if (v != nullptr && is_identify(m) && caller != nullptr &&
        is_asking(caller)) {
        record_response(v, p, caller->slot);
    }
    if (v != nullptr && p->daemon != nullptr) {
        record_peer(v, p);
    }
}
