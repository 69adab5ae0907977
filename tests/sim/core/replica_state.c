/*
 * replica_state.c - the storage of a member's state machine, and the snapshots
 * for members that need compacted entries.
 *
 * The state is a number, so events stand for the time that its I/O would take.
 * It is replaced atomically: after a crash the old or the new one is there. The
 * order is that of pawld: the log is compacted up to the saved state; a
 * snapshot is installed first, and then replaces the log.
 */
#include <inttypes.h>
#include <string.h>

#include "raft/base.h"
#include "tests/sim/core/core_cluster.h"

void member_bytes_encode(struct member_bytes *m,
                         const struct raft_configuration *c)
{
    uint8_t *data = raft_configuration_encode(c, &m->size);

    ASSERT(m->size <= sizeof m->bytes);
    memcpy(m->bytes, data, m->size);
    raft_mem_free(data);
}

bool member_bytes_decode(const struct member_bytes *m,
                         struct raft_configuration *c)
{
    return raft_configuration_decode(c, m->bytes, m->size);
}

static void put(struct core_cluster *cl, const struct replica *n,
                enum event_kind kind, uint64_t after_us, uint64_t value,
                bool ok)
{
    struct event e = {.kind = kind,
                      .target = (unsigned)n->id - 1,
                      .generation = n->generation,
                      .at_us = core_now(cl) + after_us,
                      .value = value,
                      .attempt = ok};

    events_put(&cl->events, e);
}

/* Take an image of the state that is in memory. */
static struct image take_image(struct replica *n)
{
    struct image i = {.state = n->state,
                      .term = n->state_term,
                      .checksum = raft_checksum_at(n->raft, n->state.applied)};

    member_bytes_encode(&i.members,
                        raft_configuration_at(n->raft, n->state.applied));
    return i;
}

/* ---- saving -------------------------------------------------------------- */

void replica_save(struct core_cluster *cl, struct replica *n)
{
    const struct run_options *o = &cl->options;

    if (o->compact_every == 0 || n->is_saving || n->is_installing ||
        n->state.applied - n->saved.state.applied < o->compact_every) {
        return;
    }
    n->saving = take_image(n);
    n->is_saving = true;
    put(cl, n, EVENT_SAVED, replica_draw_disk_time(cl), 0, true);
}

/* How far the log may be compacted: up to the saved state, or less. */
static raft_index cut_index(const struct core_cluster *cl,
                            const struct replica *n)
{
    raft_index saved = n->saved.state.applied;
    raft_index all = raft_min_match_index(n->raft);
    raft_index keep = cl->options.keep_entries;

    if (cl->options.compacts_early) {
        return saved > keep ? saved - keep : 0;
    }
    return all < saved ? all : saved;
}

void replica_saved(struct core_cluster *cl, struct replica *n)
{
    raft_index to;

    if (!n->is_saving) {
        return; /* a snapshot was installed meanwhile */
    }
    n->is_saving = false;
    n->saved = n->saving;
    to = cut_index(cl, n);
    if (to >= raft_first_index(n->raft)) {
        replica_compact_log(cl, n, to);
    }
}

/* ---- sending ------------------------------------------------------------- */

/* Add a transfer. One with a known number is a duplicate. */
static void add_transfer(struct core_cluster *cl, const struct transfer *t)
{
    if (cl->n_transfers == cl->transfers_capacity) {
        cl->transfers_capacity = 2 * cl->transfers_capacity + 8;
        cl->transfers = raft_mem_realloc(cl->transfers, cl->transfers_capacity,
                                         sizeof *cl->transfers);
    }
    cl->transfers[cl->n_transfers++] = *t;
}

void replica_send_snapshot(struct core_cluster *cl, struct replica *n,
                           raft_id to)
{
    const struct run_options *o = &cl->options;
    uint64_t takes_us = core_between(cl, 0, o->snapshot_max_us);
    struct transfer t = {
        .from = n->id, .to = to, .from_generation = n->generation};
    struct event e = {.kind = EVENT_SNAPSHOT,
                      .target = (unsigned)to - 1,
                      .at_us = core_now(cl) + takes_us,
                      .value = cl->n_transfers};

    t.image = n->saved.state.applied > 0 && core_between(cl, 0, 1)
                  ? n->saved
                  : take_image(n);
    t.image.is_copy = true;
    TRACE(cl, "n%" PRIu64 " sends n%" PRIu64 " a snapshot at %" PRIu64, n->id,
          to, t.image.state.applied);
    cl->stats.snapshots++;
    t.is_told = !cl->faults_over && core_chance(cl, o->snapshot_loss);
    add_transfer(cl, &t);
    if (t.is_told) {
        put(cl, n, EVENT_SENT, takes_us, e.value, false);
    } else {
        events_put(&cl->events, e);
    }
    if (!cl->faults_over && core_chance(cl, o->snapshot_duplication)) {
        e.at_us += core_between(cl, 0, 10 * o->snapshot_max_us);
        e.attempt = 1; /* the sender gets no report of this one */
        events_put(&cl->events, e);
    }
}

void replica_snapshot_sent(struct core_cluster *cl, struct replica *n,
                           uint64_t number, bool ok)
{
    const struct transfer *t = &cl->transfers[number];

    TRACE(cl,
          "n%" PRIu64 " learns that n%" PRIu64 " %s the snapshot at %" PRIu64,
          n->id, t->to, ok ? "has" : "does not have", t->image.state.applied);
    raft_snapshot_sent(n->raft, t->to, t->image.state.applied, ok);
}

/* ---- receiving ----------------------------------------------------------- */

static void tell_sender(struct core_cluster *cl, struct transfer *t, bool ok)
{
    struct event e = {.kind = EVENT_SENT,
                      .target = (unsigned)t->from - 1,
                      .generation = t->from_generation,
                      .at_us =
                          core_now(cl) +
                          core_between(cl, 0, cl->options.net.delay_max_us),
                      .value = (uint64_t)(t - cl->transfers),
                      .attempt = ok};

    if (!t->is_told) {
        t->is_told = true;
        events_put(&cl->events, e);
    }
}

/* Inconsistent snapshots: they must be rejected without a change (D5). */
static void try_broken(struct core_cluster *cl, struct replica *n,
                       const struct raft_snapshot *good)
{
    struct raft_snapshot s = *good;

    switch (core_between(cl, 0, 2)) {
    case 0:
        s.term = 0;
        break;
    case 1:
        s.configuration = (struct raft_configuration){};
        break;
    default:
        s.index = n->submitted.last;
        s.term = s.index == 0 ? 0 : n->submitted.entries[s.index].term;
        s.term += s.index <= raft_commit_index(n->raft);
    }
    if (s.index <= raft_commit_index(n->raft) || s.term == 0 ||
        s.configuration.n_servers == 0) {
        cl->stats.broken_snapshots++;
        if (raft_restore_begin(n->raft, &s) == RAFT_OK) {
            oracle_fail(&cl->oracle, "D5: %" PRIu64 " takes a broken snapshot",
                        n->id);
        }
    }
}

static enum raft_status begin_install(struct core_cluster *cl,
                                      struct replica *n, const struct image *i)
{
    struct raft_snapshot s = {
        .index = i->state.applied, .term = i->term, .checksum = i->checksum};
    bool ok = member_bytes_decode(&i->members, &s.configuration);
    enum raft_status st;

    ASSERT(ok);
    oracle_configuration_at(&cl->oracle, n->id, s.index, &s.configuration);
    if (core_chance(cl, 100000)) {
        try_broken(cl, n, &s);
    }
    st = raft_restore_begin(n->raft, &s);
    if (st == RAFT_BAD_SNAPSHOT) {
        oracle_fail(&cl->oracle, "D5: %" PRIu64 " calls a good snapshot bad",
                    n->id);
    }
    raft_configuration_release(&s.configuration);
    return st;
}

void replica_take_snapshot(struct core_cluster *cl, struct replica *n,
                           uint64_t number)
{
    struct transfer *t = &cl->transfers[number];
    enum raft_status st;

    if (!replica_is_up(n) || n->is_installing ||
        cl->net.blocked[t->from - 1][t->to - 1]) {
        tell_sender(cl, t, false);
        return;
    }
    st = begin_install(cl, n, &t->image);
    TRACE(cl, "n%" PRIu64 " gets a snapshot at %" PRIu64 " of n%" PRIu64 ": %s",
          n->id, t->image.state.applied, t->from, raft_status_text(st));
    /* The member does not need it, or is installing another. */
    if (st != RAFT_OK) {
        cl->stats.stale_snapshots++;
        tell_sender(cl, t, st == RAFT_STALE_SNAPSHOT);
        return;
    }
    n->incoming = t->image;
    n->incoming_number = number;
    n->is_installing = true;
    put(cl, n, EVENT_INSTALLED, replica_draw_disk_time(cl), 0,
        cl->faults_over || !core_chance(cl, cl->options.install_failure));
}

static void replace_state(struct replica *n)
{
    n->saved = n->incoming;
    n->is_saving = false;
}

/* Clients whose writes a snapshot may contain get no result. */
static void give_up_proposals(struct core_cluster *cl, struct replica *n)
{
    size_t kept = 0;

    for (size_t i = 0; i < n->n_proposals; i++) {
        struct proposal p = n->proposals[i];

        if (p.index > n->state.applied) {
            n->proposals[kept++] = p;
        } else {
            core_respond(cl, p.operation, ANSWER_UNKNOWN, 0, 0);
        }
    }
    n->n_proposals = kept;
}

void replica_installed(struct core_cluster *cl, struct replica *n, bool ok)
{
    struct transfer *t = &cl->transfers[n->incoming_number];

    n->is_installing = false;
    if (ok) {
        if (n->incoming.state.applied <= n->state.applied) {
            oracle_fail(&cl->oracle, "O7: the state of %" PRIu64 " goes back",
                        n->id);
        }
        replace_state(n);
        if (!cl->faults_over && core_chance(cl, cl->options.install_crash)) {
            tell_sender(cl, t, false);
            cl->stats.torn_installs++;
            replica_stop(cl, n, core_between(cl, 0, 1));
            return;
        }
        n->state = n->saved.state;
        n->state_term = n->saved.term;
        cl->stats.installs++;
    }
    TRACE(cl, "n%" PRIu64 " %s the state at %" PRIu64, n->id,
          ok ? "installs" : "can not install", n->incoming.state.applied);
    raft_restore_end(n->raft, ok);
    if (ok && raft_first_index(n->raft) > n->state.applied) {
        n->compacted = n->state.applied; /* the log has restarted */
    }
    give_up_proposals(cl, n);
    tell_sender(cl, t, ok);
}

void replica_settle_state(struct core_cluster *cl, struct replica *n)
{
    if (n->is_installing) { /* the connection broke */
        tell_sender(cl, &cl->transfers[n->incoming_number], false);
    }
    if (n->is_saving && core_between(cl, 0, 1)) {
        n->saved = n->saving;
    } else if (n->is_installing && core_between(cl, 0, 1)) {
        replace_state(n);
        cl->stats.torn_installs++;
    }
    n->is_saving = n->is_installing = false;
}
