/*
 * core_liveness.c - the liveness phase at the end of a run: faults stop, and
 * the cluster must make progress (O12). In some runs not everything is repaired
 * immediately: only a quorum of the members is reachable, or only some links
 * work, with one member that reaches a quorum and can win (A13). That must be
 * enough. Then all links work.
 */
#include <inttypes.h>

#include "tests/sim/core/core_cluster.h"

/*
 * O12: an entry must be applied within this number of the longest election
 * timeouts, each extended by the delays of a disk, a message and a client.
 */
#define LIVENESS_TIMEOUTS 40

/* ---- ending the faults --------------------------------------------------- */

static bool is_wanted(const struct core_cluster *cl, const struct replica *n)
{
    if (n->is_retired) {
        return false;
    }
    for (size_t i = 0; i < cl->oracle.configs.n; i++) {
        if (seen_config_names(&cl->oracle.configs.items[i], n->id)) {
            return true;
        }
    }
    /* A paused member may use a configuration that the oracle has not seen. */
    for (unsigned k = 0; k < cl->options.n_slots; k++) {
        if (replica_is_up(&cl->nodes[k]) &&
            replica_knows(&cl->nodes[k], n->id)) {
            return true;
        }
    }
    return n->is_used;
}

/* All processes run, disks work, messages arrive. */
static void end_faults(struct core_cluster *cl)
{
    static const struct disk_faults none;
    struct net_quality *q = &cl->net.quality;

    cl->faults_over = true;
    net_heal(&cl->net);
    q->loss = q->duplication = q->delay_spike = 0;
    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        struct replica *n = &cl->nodes[i];

        n->paused_until_us = 0;
        n->bad_disk_until_us = 0;
        disk_set_faults(n->disk, &none);
        if (!is_wanted(cl, n)) {
            continue;
        }
        if (n->clock.since_us > core_now(cl)) { /* it was stopped */
            replica_hold_clock(cl, n, core_now(cl));
        }
        if (!replica_is_up(n)) {
            /* Cancels the scheduled start, which is too late. */
            n->generation++;
            replica_start(cl, n);
        }
    }
}

/* ---- a quorum alone ------------------------------------------------------ */

/*
 * The last entry that a member has received, including entries that it has not
 * begun to write. The member uses them as soon as it continues.
 */
static raft_index last_received(const struct replica *n)
{
    return replica_is_up(n) ? raft_last_index(n->raft) : n->submitted.last;
}

static raft_term term_received(const struct oracle *o, const struct replica *n,
                               raft_index i)
{
    const struct raft_entry *e =
        replica_is_up(n) ? raft_entry_at(n->raft, i) : nullptr;
    const struct history *h = &n->submitted;

    if (e != nullptr) {
        return e->term;
    }
    /* Otherwise i is the end of a snapshot, which replaced a committed log. */
    return i <= h->last ? h->entries[i].term : o->committed.entries[i].term;
}

static bool has_received(const struct oracle *o, const struct replica *n,
                         const struct seen_config *s)
{
    return s->index <= last_received(n) &&
           term_received(o, n, s->index) == s->entry.term;
}

/* The newest configuration that the member has received. */
static const struct seen_config *config_received(const struct oracle *o,
                                                 const struct replica *n)
{
    const struct seen_config *newest = nullptr;

    for (size_t i = 0; i < o->configs.n; i++) { /* by index, rising */
        const struct seen_config *s = &o->configs.items[i];

        newest = has_received(o, n, s) ? s : newest;
    }
    return newest;
}

static bool has_newer_log(const struct core_cluster *cl,
                          const struct replica *a, const struct replica *b)
{
    raft_index last = last_received(a), other = last_received(b);
    raft_term ours = term_received(&cl->oracle, a, last);
    raft_term theirs = term_received(&cl->oracle, b, other);

    return ours != theirs ? ours > theirs : last > other;
}

/*
 * The member with the most up-to-date log must be able to stand for election.
 * No other one can win if that member's vote is needed, as it is in some
 * configurations that the member does not have.
 */
static bool one_can_win(const struct core_cluster *cl, uint64_t ids)
{
    const struct replica *best = nullptr;
    const struct seen_config *own;

    for (unsigned k = 0; k < cl->options.n_slots; k++) {
        if (((ids >> (k + 1)) & 1) &&
            (best == nullptr || has_newer_log(cl, &cl->nodes[k], best))) {
            best = &cl->nodes[k];
        }
    }
    own = best != nullptr ? config_received(&cl->oracle, best) : nullptr;
    return own != nullptr && seen_config_votes(own, best->id);
}

/*
 * Do these members form a quorum in every configuration that one of them may
 * use?
 */
static bool are_enough(const struct core_cluster *cl, uint64_t ids)
{
    const struct oracle *o = &cl->oracle;
    const struct seen_config *now =
        configs_at(&o->configs, &o->committed, o->committed.last);

    if (!seen_config_is_quorum(now, ids) || !one_can_win(cl, ids)) {
        return false;
    }
    for (size_t i = 0; i < o->configs.n; i++) {
        const struct seen_config *s = &o->configs.items[i];

        for (unsigned k = 0; k < cl->options.n_slots; k++) {
            if (s->index > now->index && ((ids >> (k + 1)) & 1) &&
                has_received(o, &cl->nodes[k], s) &&
                !seen_config_is_quorum(s, ids)) {
                return false;
            }
        }
    }
    return true;
}

/* A member that was paused may have a configuration that it has not begun to
 * write. The oracle has not seen it, and cannot tell what its quorums are. */
static bool has_unseen_config(const struct core_cluster *cl)
{
    for (unsigned k = 0; k < cl->options.n_slots; k++) {
        const struct replica *n = &cl->nodes[k];

        for (raft_index i = n->submitted.last + 1; i <= last_received(n); i++) {
            const struct raft_entry *e = raft_entry_at(n->raft, i);

            if (e != nullptr && e->type == RAFT_ENTRY_CONFIG) {
                return true;
            }
        }
    }
    return false;
}

static void restore_a_quorum(struct core_cluster *cl)
{
    unsigned n = cl->options.n_slots;
    unsigned first = (unsigned)core_between(cl, 0, n - 1);
    unsigned step = (unsigned)core_between(cl, 1, n);
    uint64_t ids = 0;

    for (unsigned i = 0; i < n && !are_enough(cl, ids); i++) {
        ids |= UINT64_C(1) << ((first + i * step) % n + 1);
    }
    for (unsigned i = 0; i < n && !are_enough(cl, ids); i++) {
        ids |= UINT64_C(1) << (i + 1);
    }
    for (unsigned i = 0; i < n; i++) {
        if (!((ids >> (i + 1)) & 1)) {
            TRACE(cl, "n%u stays isolated", i + 1);
            for (unsigned k = 0; k < n; k++) {
                cl->net.blocked[i][k] = cl->net.blocked[k][i] = i != k;
            }
        }
    }
    cl->stats.quorum_only++;
}

/* ---- a graph of links ---------------------------------------------------- */

/* The configuration that all members use, if no change is pending. */
static const struct seen_config *settled_config(const struct core_cluster *cl)
{
    const struct oracle *o = &cl->oracle;
    const struct seen_config *s =
        configs_at(&o->configs, &o->committed, o->committed.last);

    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        const struct replica *n = &cl->nodes[i];

        if (s == nullptr || seen_config_is_joint(s) ||
            (replica_is_up(n) && config_received(o, n) != s)) {
            return nullptr;
        }
    }
    return s;
}

/*
 * List the voters, beginning with the one with the most up-to-date log. Returns
 * their number.
 */
static unsigned list_voters(const struct core_cluster *cl,
                            const struct seen_config *s, unsigned *list)
{
    unsigned n = 0, best = 0;

    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        if (seen_config_votes(s, i + 1)) {
            list[n] = i;
            best = has_newer_log(cl, &cl->nodes[i], &cl->nodes[list[best]])
                       ? n
                       : best;
            n++;
        }
    }
    for (unsigned i = 1; i < n; i++) { /* a leader may be the isolated member */
        if (i != best && raft_role(cl->nodes[list[i]].raft) == RAFT_LEADER) {
            unsigned other = best == 1 ? 0 : 1, slot = list[other];

            list[other] = list[i];
            list[i] = slot;
        }
    }
    if (n > 0 && best != 0) {
        unsigned slot = list[0];

        list[0] = list[best];
        list[best] = slot;
    }
    return n;
}

static bool restore_some_links(struct core_cluster *cl)
{
    const struct seen_config *s = settled_config(cl);
    unsigned list[NODES_MAX], n;
    char text[160];

    if (s == nullptr || cl->options.no_check_quorum ||
        cl->options.no_pre_vote) {
        return false; /* A13 needs pre-vote and check quorum */
    }
    n = list_voters(cl, s, list);
    if (n < 3) {
        return false;
    }
    net_shape(&cl->net,
              n == 3 && core_between(cl, 0, 1)
                  ? NET_DEAD_LINK
                  : (enum net_graph)core_between(cl, NET_HUB, NET_CONSTRAINED),
              list, n);
    net_show(&cl->net, text, sizeof text);
    TRACE(cl, "n%u can win; %s", list[0] + 1, text);
    cl->stats.some_links++;
    return true;
}

/* ---- the cluster makes progress ------------------------------------------ */

/* A write that began after the faults has taken effect. */
static bool write_commits(const struct core_cluster *cl)
{
    for (size_t i = cl->first_write; i < cl->oracle.n_operations; i++) {
        const struct operation *op = &cl->oracle.operations[i];

        if (op->is_write && op->committed != 0) {
            return true;
        }
    }
    return false;
}

/* Every member holds and has applied all that is committed. */
static bool have_caught_up(const struct core_cluster *cl)
{
    uint64_t members = core_committed_members(cl);

    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        const struct replica *n = &cl->nodes[i];

        if (((members >> n->id) & 1) &&
            (!replica_is_up(n) ||
             n->state.applied < cl->oracle.committed.last)) {
            return false;
        }
    }
    return true;
}

/*
 * Run until done() returns true. A backlog, small windows and slow disks may
 * make that take long, but within each bound_us something must be applied.
 */
static void expect(struct core_cluster *cl, uint64_t bound_us,
                   bool (*done)(const struct core_cluster *cl),
                   const char *claim)
{
    for (int i = 0; !cl->oracle.failed && !done(cl); i++) {
        uint64_t applied = cl->stats.applied;

        core_run_until(cl, core_now(cl) + bound_us, done);
        if (!done(cl) && (cl->stats.applied == applied || i >= 100)) {
            oracle_fail(&cl->oracle, "O12: faults are over, but not: %s",
                        claim);
        }
    }
}

static uint64_t bound_us(const struct run_options *o)
{
    uint64_t timeout_us = 2 * o->raft.election_ticks * o->tick_us;

    return LIVENESS_TIMEOUTS * (timeout_us + o->disk_max_us +
                                o->net.delay_max_us + o->think_us) +
           10 * o->client_timeout_us + o->disk_stall_max_us +
           o->net.spike_max_us + 10 * o->snapshot_max_us;
}

void core_check_liveness(struct core_cluster *cl)
{
    uint64_t bound = bound_us(&cl->options);

    TRACE(cl, "faults end");
    end_faults(cl);
    switch (cl->oracle.failed ? 0 : core_between(cl, 0, 4)) {
    case 1:
        if (!has_unseen_config(cl)) {
            restore_a_quorum(cl);
        }
        break;
    case 2:
        (void)restore_some_links(cl);
        break;
    default:
        break;
    }
    cl->first_write = cl->oracle.n_operations;
    expect(cl, bound, write_commits, "a write commits");
    TRACE(cl, "all faults are fixed");
    net_heal(&cl->net);
    cl->first_write = cl->oracle.n_operations;
    expect(cl, bound, write_commits,
           "a write commits when all faults are fixed");
    cl->requests_over = true;
    expect(cl, bound, have_caught_up, "all members catch up");
    core_run_until(cl,
                   core_now(cl) + 2 * cl->options.raft.election_ticks *
                                      cl->options.tick_us,
                   nullptr);
}
