/*
 * validate_raft.c - translates the events of members into the actions of the
 * specification. Only those actions change the specification's state.
 *
 *     event                                  actions
 *     a batch has entries that are new       win, append, change_voters
 *     a batch is stable, or a member starts  store, install, resume, campaign,
 *                                            vote; a leader: acknowledge
 *     a member starts with an abstention     lose
 *     an acknowledgement is sent             acknowledge
 *     a write of state.db begins             save
 *
 * A leader commits here as soon as the specification allows it, which may be
 * earlier than in its core. No core may know of more committed entries.
 */
#include "tests/sim/spec/validate_raft.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "raft/base.h"
#include "tests/sim/check/oracle.h"

typedef uint64_t number, set;
#define MEMBERS 64
#define CHANGES 8192
#define TERMS /* no bound: see ensure_term_capacity() */
#include "tests/spec/raft.h"

/* What a member's disk has after a batch. */
struct disk_state {
    uint64_t batch;
    raft_term term;
    raft_id voted_for;
    struct entry log;
};

/* What is known of a member in addition to its state in the specification. */
struct observed {
    raft_id id;
    struct disk_state synced;
    struct disk_state *pending; /* batches that are not stable yet */
    size_t n_pending, pending_capacity;
    raft_term abstain_term; /* of its last start */
    raft_index commit;      /* checked up to here */
    bool is_wiped;
};

struct raft_validator {
    struct oracle *oracle;
    struct raft_spec *spec;
    size_t n_terms;         /* of spec->terms */
    struct entry bootstrap; /* index 0: not known yet */
    bool has_ended;
    struct observed members[MEMBERS]; /* in the order of the specification */
    int n_members;
};

/* Take an action if the specification allows it, and count it. */
#define MAY(v, action, ...)                                                    \
    (action((v)->spec, __VA_ARGS__) && ++(v)->oracle->raft_actions.action)
/* Take an action, or fail the run. Its first argument is the member. */
#define MUST(v, action, ...)                                                   \
    (MAY(v, action, __VA_ARGS__) ? (void)0                                     \
                                 : reject(v, FIRST(__VA_ARGS__, 0), #action))
#define FIRST(first, ...) first

static void fail(struct raft_validator *v, int i, const char *what,
                 const char *detail)
{
    const struct member *m = &v->spec->members[i];

    oracle_fail(v->oracle,
                "raft.h: member %" PRIx64 " %s%s; it has term %" PRIu64
                ", and its log ends at %" PRIu64 " of term %" PRIu64,
                v->members[i].id, what, detail, m->term, m->log.index,
                m->log.term);
}

static void reject(struct raft_validator *v, int i, const char *action)
{
    char what[64];

    (void)snprintf(what, sizeof what, "violates a guard of %s(): ", action);
    fail(v, i, what, spec_rejection);
}

static void ensure_term_capacity(struct raft_validator *v, raft_term term)
{
    size_t n = 2 * term + 16;

    if (term < v->n_terms) {
        return;
    }
    v->spec =
        raft_mem_realloc(v->spec, 1, sizeof *v->spec + n * sizeof(struct term));
    memset(&v->spec->terms[v->n_terms], 0,
           (n - v->n_terms) * sizeof(struct term));
    v->n_terms = n;
}

struct raft_validator *validate_raft_new(struct oracle *o)
{
    struct raft_validator *v = raft_mem_alloc(1, sizeof *v);

    v->oracle = o;
    v->spec = raft_mem_alloc(1, sizeof *v->spec);
    return v;
}

void validate_raft_free(struct raft_validator *v)
{
    for (int i = 0; i < v->n_members; i++) {
        raft_mem_free(v->members[i].pending);
    }
    raft_mem_free(v->spec);
    raft_mem_free(v);
}

void validate_raft_show_actions(const char *target,
                                const struct raft_actions *a)
{
    (void)printf("%s: actions of raft.h: %" PRIu64 " campaign, %" PRIu64
                 " vote, %" PRIu64 " win, %" PRIu64 " append, %" PRIu64
                 " store, %" PRIu64 " acknowledge, %" PRIu64 " commit, %" PRIu64
                 " install, %" PRIu64 " change_voters, %" PRIu64
                 " lose, %" PRIu64 " resume, %" PRIu64 " save\n",
                 target, a->campaign, a->vote, a->win, a->append, a->store,
                 a->acknowledge, a->commit, a->install, a->change_voters,
                 a->lose, a->resume, a->save);
}

/* ---- ids, entries and configurations in the terms of the specification --- */

static int number_of(struct raft_validator *v, raft_id id)
{
    for (int i = 0; i < v->n_members; i++) {
        if (v->members[i].id == id) {
            return i;
        }
    }
    ASSERT(v->n_members < MEMBERS);
    v->members[v->n_members].id = id;
    return v->n_members++;
}

static bool is_validated(const struct raft_validator *v, int i)
{
    ASSERT(i >= 0);
    return v->bootstrap.index != 0 && !v->has_ended && !v->oracle->failed &&
           !v->members[i].is_wiped;
}

/*
 * A new member counts as having the initial log while it is receiving that log.
 */
static struct entry entry_of(const struct raft_validator *v, raft_term term,
                             raft_index index)
{
    return index <= v->bootstrap.index ? v->bootstrap
                                       : (struct entry){term, index};
}

static bool is_same(struct entry a, struct entry b)
{
    return a.term == b.term && a.index == b.index;
}

static struct voters voters_of(struct raft_validator *v,
                               const struct raft_entry *e)
{
    struct raft_configuration c;
    struct voters voters = {};
    bool ok = raft_configuration_decode(&c, e->data, e->size);

    ASSERT(ok);
    for (size_t k = 0; k < c.n_servers; k++) {
        enum raft_server_role role = c.servers[k].role;
        set member = BIT(number_of(v, c.servers[k].id));

        voters.from |=
            role != RAFT_LEARNER && role != RAFT_VOTER_JOINING ? member : 0;
        voters.to |=
            role == RAFT_VOTER || role == RAFT_VOTER_JOINING ? member : 0;
    }
    raft_configuration_release(&c);
    return voters;
}

/* ---- leaders ------------------------------------------------------------- */

static bool has_leader(const struct raft_validator *v, raft_term term)
{
    return v->spec->terms[term].last != 0;
}

static bool leads(const struct raft_validator *v, int i, raft_term term)
{
    return v->spec->members[i].is_leader && v->spec->members[i].term == term;
}

/* The leader of the term commits what it can, unless it has left the term. */
static void commit_all(struct raft_validator *v, raft_term term)
{
    const struct term *t = &v->spec->terms[term];

    for (int leader = 0; leader < v->n_members; leader++) {
        for (int j = 0; leads(v, leader, term) && j < v->n_members; j++) {
            (void)(t->match[j] > t->commit &&
                   MAY(v, commit, leader, t->match[j]));
        }
    }
}

/* A configuration that changes only learners or addresses is a plain entry. */
static void append_configuration(struct raft_validator *v, int i,
                                 const struct raft_entry *e)
{
    struct voters next = voters_of(v, e);
    struct voters now =
        newest_change(v->spec, leader_log(v->spec, e->term)).voters;

    if (next.from != now.from || next.to != now.to) {
        ASSERT(v->spec->n_changes < CHANGES);
        MUST(v, change_voters, i, next);
        commit_all(v, e->term);
    } else {
        MUST(v, append, i);
    }
}

/* Member i is the first that has the entry e, so it must be the leader. */
static void create_entry(struct raft_validator *v, int i,
                         const struct raft_entry *e)
{
    if (v->spec->members[i].term != e->term) {
        fail(v, i, "creates an entry of another term", "");
    } else if (!has_leader(v, e->term)) {
        MUST(v, win, i);
    } else if (e->type == RAFT_ENTRY_CONFIG) {
        append_configuration(v, i, e);
    } else {
        MUST(v, append, i);
    }
    if (v->spec->terms[e->term].last != e->index) {
        fail(v, i, "creates an entry that does not follow its log", "");
    }
}

/* ---- what a member has synced -------------------------------------------- */

/*
 * The log of member i has become d->log. The batch does not say from which
 * leader. The oldest one that fits is chosen, because that restricts the later
 * actions of the member least.
 */
static void sync_log(struct raft_validator *v, int i,
                     const struct disk_state *d)
{
    const struct member *m = &v->spec->members[i];

    for (number t = m->term; t <= d->term && !is_same(m->log, d->log); t++) {
        struct entry source = leader_log(v->spec, t);

        if (!has_leader(v, t)) {
            continue;
        }
        if (contains(v->spec, source, d->log)) {
            (void)MAY(v, store, i, t, d->log.index);
        } else if (contains(v->spec, m->log, d->log)) {
            /* The log got shorter, so it was overwritten twice. */
            (void)MAY(v, store, i, t, source.index);
        }
    }
    if (!is_same(m->log, d->log)) {
        MUST(v, install, i, d->log); /* no leader explains the new log */
    }
}

/* The first entry that can end an abstention is the first to be committed. */
static void resume_if_allowed(struct raft_validator *v, int i)
{
    const struct member *m = &v->spec->members[i];
    const struct term *terms = v->spec->terms;
    number t = m->log.term;

    if (m->abstain_term == 0) {
        return;
    }
    while (terms[t].base.term >= m->abstain_term) {
        t = terms[t].base.term;
    }
    (void)MAY(v, resume, i, (struct entry){t, terms[t].base.index + 1});
}

/*
 * Returns the candidate for which a member has voted in d, or -1. It is also -1
 * if the election is over, because such a vote is never counted.
 */
static int new_vote(struct raft_validator *v, int i, const struct disk_state *d)
{
    const struct disk_state *before = &v->members[i].synced;
    const struct member *candidate;
    int c;

    if (d->voted_for == 0 || has_leader(v, d->term) ||
        (d->term == before->term && d->voted_for == before->voted_for)) {
        return -1;
    }
    c = number_of(v, d->voted_for);
    candidate = &v->spec->members[c];
    return c == i || (candidate->term == d->term && candidate->votes != 0) ? c
                                                                           : -1;
}

static void sync_disk(struct raft_validator *v, int i,
                      const struct disk_state *d)
{
    const struct member *m = &v->spec->members[i];
    int c = new_vote(v, i, d);

    /* A snapshot may have replaced the log between the vote and its write. */
    if (c >= 0 && !is_same(m->log, d->log) && is_committed(v->spec, d->log) &&
        c != i && !is_up_to_date(v->spec->members[c].log, d->log)) {
        resume_if_allowed(v, i);
        (void)MAY(v, vote, i, c);
        c = -1;
    }
    sync_log(v, i, d);
    resume_if_allowed(v, i);
    if (c == i) {
        MUST(v, campaign, i, d->term);
    } else if (c >= 0) {
        MUST(v, vote, i, c);
    }
    if (leads(v, i, d->log.term)) { /* a leader counts its own disk */
        MUST(v, acknowledge, i, d->log.term, d->log.index);
        commit_all(v, d->log.term);
    }
    v->members[i].synced = *d;
}

/* ---- the events ---------------------------------------------------------- */

static void bootstrap_cluster(struct raft_validator *v,
                              const struct raft_start *start)
{
    const struct raft_entry *e = &start->entries[start->n_entries - 1];

    v->bootstrap = (struct entry){e->term, e->index};
    while (e->type != RAFT_ENTRY_CONFIG) {
        ASSERT(e > start->entries);
        e--;
    }
    ensure_term_capacity(v, v->bootstrap.term);
    bootstrap(v->spec, v->bootstrap, voters_of(v, e).to);
}

static struct disk_state disk_at_start(const struct raft_validator *v,
                                       const struct raft_start *start)
{
    struct disk_state d = {
        .term = start->hard_state.term,
        .voted_for = start->hard_state.voted_for,
        .log = entry_of(v, start->first_prev_term, start->first_prev_index)};

    if (start->n_entries > 0) {
        const struct raft_entry *e = &start->entries[start->n_entries - 1];

        d.log = entry_of(v, e->term, e->index);
    }
    return d;
}

void validate_raft_start(struct raft_validator *v, raft_id id,
                         const struct raft_start *start)
{
    int i = number_of(v, id);
    struct observed *o = &v->members[i];
    struct disk_state d;

    if (v->bootstrap.index == 0 && start->n_entries > 0) {
        bootstrap_cluster(v, start);
    }
    if (!is_validated(v, i)) {
        return;
    }
    d = disk_at_start(v, start);
    ensure_term_capacity(v, d.term);
    o->n_pending = 0;
    forget_saved(v->spec, i); /* a crash may have interrupted the last save */
    /*
     * A wiped machine may start under its old id. The others must reject it
     * (F6), so its votes and acknowledgements do not count here.
     */
    if (d.term <= v->bootstrap.term &&
        v->spec->members[i].term > v->bootstrap.term) {
        o->is_wiped = true;
        return;
    }
    if (start->abstain_term > o->abstain_term) {
        o->abstain_term = start->abstain_term;
        MUST(v, lose, i, d.log, start->abstain_term);
    }
    sync_disk(v, i, &d);
}

void validate_raft_submit(struct raft_validator *v, raft_id id,
                          const struct raft_ready *rd)
{
    int i = number_of(v, id);
    struct observed *o = &v->members[i];
    struct disk_state d =
        o->n_pending > 0 ? o->pending[o->n_pending - 1] : o->synced;

    if (!is_validated(v, i)) {
        return;
    }
    d.batch = rd->batch;
    if (rd->hard_state_changed) {
        d.term = rd->hard_state.term;
        d.voted_for = rd->hard_state.voted_for;
        ensure_term_capacity(v, d.term);
    }
    if (d.log.index == 0) { /* it has started before the bootstrap */
        d.log = v->bootstrap;
    }
    if (rd->restore != nullptr) {
        d.log = entry_of(v, rd->restore->term, rd->restore->index);
    }
    for (size_t k = 0; k < rd->n_entries && !v->oracle->failed; k++) {
        d.log = entry_of(v, rd->entries[k].term, rd->entries[k].index);
        ensure_term_capacity(v, d.log.term);
        if (d.log.index > v->spec->terms[d.log.term].last) {
            create_entry(v, i, &rd->entries[k]);
        }
    }
    if (o->n_pending == o->pending_capacity) {
        o->pending_capacity = 2 * o->pending_capacity + 16;
        o->pending =
            raft_mem_realloc(o->pending, o->pending_capacity, sizeof d);
    }
    o->pending[o->n_pending++] = d;
}

void validate_raft_stable(struct raft_validator *v, raft_id id, uint64_t batch)
{
    int i = number_of(v, id);
    struct observed *o = &v->members[i];
    size_t n = 0;

    while (is_validated(v, i) && n < o->n_pending &&
           o->pending[n].batch <= batch) {
        sync_disk(v, i, &o->pending[n++]);
    }
    if (n > 0) {
        o->n_pending -= n;
        memmove(o->pending, o->pending + n, o->n_pending * sizeof *o->pending);
    }
}

/*
 * A member acknowledges its committed entries without comparing them (B3). A
 * deposed leader may have other entries there, but then it has no quorum.
 */
static void send_acknowledgement(struct raft_validator *v, int i,
                                 const struct raft_message *m)
{
    const struct raft_spec *s = v->spec;
    struct entry log = s->members[i].log;
    number index = entry_of(v, 0, m->log_index).index;

    if (index <= log.index && has_leader(v, m->term)) {
        struct entry e = entry_at(s, log, index);

        if (!contains(s, leader_log(s, m->term), e) && is_committed(s, e)) {
            return;
        }
    }
    MUST(v, acknowledge, i, m->term, index);
    commit_all(v, m->term);
}

static bool is_candidate_of(const struct raft_validator *v, int i,
                            const struct raft_message *request)
{
    const struct member *m = &v->spec->members[i];

    return m->term == request->term && m->has_voted &&
           is_same(m->log, entry_of(v, request->log_term, request->log_index));
}

void validate_raft_send(struct raft_validator *v, const struct raft_message *m)
{
    int i = number_of(v, m->from);

    if (!is_validated(v, i)) {
        return;
    }
    ensure_term_capacity(v, m->term);
    if (m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject) {
        send_acknowledgement(v, i, m);
    } else if (m->type == RAFT_APPEND_ENTRIES && !leads(v, i, m->term)) {
        fail(v, i, "sends entries, but has not won that term", "");
    } else if (m->type == RAFT_REQUEST_VOTE && !has_leader(v, m->term) &&
               !is_candidate_of(v, i, m)) {
        fail(v, i, "requests votes with another term or log", "");
    }
}

void validate_raft_save(struct raft_validator *v, raft_id id, raft_term term,
                        raft_index index)
{
    int i = number_of(v, id);

    if (is_validated(v, i)) {
        MUST(v, save, i, entry_of(v, term, index));
    }
}

void validate_raft_commit(struct raft_validator *v, raft_id id,
                          const struct raft *r)
{
    int i = number_of(v, id);
    raft_index index = raft_commit_index(r);

    if (!is_validated(v, i) || index == v->members[i].commit) {
        return;
    }
    v->members[i].commit = index;
    if (!is_committed(v->spec, entry_of(v, raft_term_at(r, index), index))) {
        MUST(v, commit, i, index);
    }
}

void validate_raft_end(struct raft_validator *v)
{
    v->has_ended = true;
}
