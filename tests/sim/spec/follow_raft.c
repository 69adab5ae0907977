/*
 * follow_raft.c - translates the events of members into the actions of the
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
#include "tests/sim/spec/follow_raft.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "raft/base.h"
#include "tests/sim/check/oracle.h"

typedef uint64_t number, set;
#define MEMBERS 64
#define CHANGES 8192
#define TERMS /* no bound: see make_room_for() */
#include "tests/spec/raft.h"

/* What a member's disk has after a batch. */
struct disk_state {
    uint64_t batch;
    raft_term term;
    raft_id voted_for;
    struct entry log;
};

/* What is known of a member beside its state in the specification. */
struct observed {
    raft_id id;
    struct disk_state synced;
    struct disk_state *pending; /* batches that are not stable yet */
    size_t n_pending, room_pending;
    raft_term abstain_term; /* of its last start */
    raft_index commit;      /* was checked */
    bool is_wiped;
};

struct follow_raft {
    struct oracle *oracle;
    struct raft_spec *spec;
    size_t n_terms;        /* of spec->terms */
    struct entry founding; /* index 0: not known yet */
    bool has_ended;
    struct observed members[MEMBERS]; /* in the order of the specification */
    int n_members;
};

/* Take an action if the specification allows it, and count it. */
#define MAY(f, action, ...)                                                    \
    (action((f)->spec, __VA_ARGS__) && ++(f)->oracle->raft_actions.action)
/* Take an action, or fail the run. Its first argument is the member. */
#define MUST(f, action, ...)                                                   \
    (MAY(f, action, __VA_ARGS__) ? (void)0                                     \
                                 : refuse(f, FIRST(__VA_ARGS__, 0), #action))
#define FIRST(first, ...) first

static void fail(struct follow_raft *f, int i, const char *what,
                 const char *detail)
{
    const struct member *m = &f->spec->members[i];

    oracle_fail(f->oracle,
                "raft.h: member %" PRIx64 " %s%s; it has term %" PRIu64
                ", and its log ends at %" PRIu64 " of term %" PRIu64,
                f->members[i].id, what, detail, m->term, m->log.index,
                m->log.term);
}

static void refuse(struct follow_raft *f, int i, const char *action)
{
    char what[64];

    (void)snprintf(what, sizeof what, "violates a guard of %s(): ", action);
    fail(f, i, what, spec_refusal);
}

static void make_room_for(struct follow_raft *f, raft_term term)
{
    size_t n = 2 * term + 16;

    if (term < f->n_terms) {
        return;
    }
    f->spec =
        raft_mem_realloc(f->spec, 1, sizeof *f->spec + n * sizeof(struct term));
    memset(&f->spec->terms[f->n_terms], 0,
           (n - f->n_terms) * sizeof(struct term));
    f->n_terms = n;
}

struct follow_raft *follow_raft_new(struct oracle *o)
{
    struct follow_raft *f = raft_mem_alloc(1, sizeof *f);

    f->oracle = o;
    f->spec = raft_mem_alloc(1, sizeof *f->spec);
    return f;
}

void follow_raft_free(struct follow_raft *f)
{
    for (int i = 0; i < f->n_members; i++) {
        raft_mem_free(f->members[i].pending);
    }
    raft_mem_free(f->spec);
    raft_mem_free(f);
}

void follow_raft_show_actions(const char *target, const struct raft_actions *a)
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

static int number_of(struct follow_raft *f, raft_id id)
{
    for (int i = 0; i < f->n_members; i++) {
        if (f->members[i].id == id) {
            return i;
        }
    }
    ASSERT(f->n_members < MEMBERS);
    f->members[f->n_members].id = id;
    return f->n_members++;
}

static bool is_followed(const struct follow_raft *f, int i)
{
    ASSERT(i >= 0);
    return f->founding.index != 0 && !f->has_ended && !f->oracle->failed &&
           !f->members[i].is_wiped;
}

/* A new member counts as having the founding log while it receives that. */
static struct entry entry_of(const struct follow_raft *f, raft_term term,
                             raft_index index)
{
    return index <= f->founding.index ? f->founding
                                      : (struct entry){term, index};
}

static bool is_same(struct entry a, struct entry b)
{
    return a.term == b.term && a.index == b.index;
}

static struct voters voters_of(struct follow_raft *f,
                               const struct raft_entry *e)
{
    struct raft_configuration c;
    struct voters v = {0};
    bool ok = raft_configuration_decode(&c, e->data, e->size);

    ASSERT(ok);
    for (size_t k = 0; k < c.n_servers; k++) {
        enum raft_server_role role = c.servers[k].role;
        set member = BIT(number_of(f, c.servers[k].id));

        v.from |=
            role != RAFT_LEARNER && role != RAFT_VOTER_JOINING ? member : 0;
        v.to |= role == RAFT_VOTER || role == RAFT_VOTER_JOINING ? member : 0;
    }
    raft_configuration_release(&c);
    return v;
}

/* ---- leaders ------------------------------------------------------------- */

static bool has_leader(const struct follow_raft *f, raft_term term)
{
    return f->spec->terms[term].last != 0;
}

static bool leads(const struct follow_raft *f, int i, raft_term term)
{
    return f->spec->members[i].is_leader && f->spec->members[i].term == term;
}

/* The leader of the term commits what it can, unless it has left the term. */
static void commit_all(struct follow_raft *f, raft_term term)
{
    const struct term *t = &f->spec->terms[term];

    for (int leader = 0; leader < f->n_members; leader++) {
        for (int j = 0; leads(f, leader, term) && j < f->n_members; j++) {
            (void)(t->match[j] > t->commit &&
                   MAY(f, commit, leader, t->match[j]));
        }
    }
}

/* A configuration that changes only learners or addresses is a plain entry. */
static void append_configuration(struct follow_raft *f, int i,
                                 const struct raft_entry *e)
{
    struct voters next = voters_of(f, e);
    struct voters now =
        newest_change(f->spec, leader_log(f->spec, e->term)).voters;

    if (next.from != now.from || next.to != now.to) {
        ASSERT(f->spec->n_changes < CHANGES);
        MUST(f, change_voters, i, next);
        commit_all(f, e->term);
    } else {
        MUST(f, append, i);
    }
}

/* Member i is the first that has the entry e, so it must be the leader. */
static void create_entry(struct follow_raft *f, int i,
                         const struct raft_entry *e)
{
    if (f->spec->members[i].term != e->term) {
        fail(f, i, "creates an entry of another term", "");
    } else if (!has_leader(f, e->term)) {
        MUST(f, win, i);
    } else if (e->type == RAFT_ENTRY_CONFIG) {
        append_configuration(f, i, e);
    } else {
        MUST(f, append, i);
    }
    if (f->spec->terms[e->term].last != e->index) {
        fail(f, i, "creates an entry that does not follow its log", "");
    }
}

/* ---- what a member has synced -------------------------------------------- */

/*
 * The log of member i has become d->log. The batch does not say from which
 * leader. The oldest one that fits is chosen, because that restricts the later
 * actions of the member least.
 */
static void sync_log(struct follow_raft *f, int i, const struct disk_state *d)
{
    const struct member *m = &f->spec->members[i];

    for (number t = m->term; t <= d->term && !is_same(m->log, d->log); t++) {
        struct entry source = leader_log(f->spec, t);

        if (!has_leader(f, t)) {
            continue;
        }
        if (contains(f->spec, source, d->log)) {
            (void)MAY(f, store, i, t, d->log.index);
        } else if (contains(f->spec, m->log, d->log)) {
            /* The log got shorter, so it was overwritten twice. */
            (void)MAY(f, store, i, t, source.index);
        }
    }
    if (!is_same(m->log, d->log)) {
        MUST(f, install, i, d->log); /* no leader explains the new log */
    }
}

/* The first entry that can end an abstention is the first to be committed. */
static void resume_if_allowed(struct follow_raft *f, int i)
{
    const struct member *m = &f->spec->members[i];
    const struct term *terms = f->spec->terms;
    number t = m->log.term;

    if (m->abstain_term == 0) {
        return;
    }
    while (terms[t].base.term >= m->abstain_term) {
        t = terms[t].base.term;
    }
    (void)MAY(f, resume, i, (struct entry){t, terms[t].base.index + 1});
}

/*
 * Returns the candidate for which a member has voted in d, or -1. It is also -1
 * if the election is over, because such a vote is never counted.
 */
static int new_vote(struct follow_raft *f, int i, const struct disk_state *d)
{
    const struct disk_state *before = &f->members[i].synced;
    const struct member *candidate;
    int c;

    if (d->voted_for == 0 || has_leader(f, d->term) ||
        (d->term == before->term && d->voted_for == before->voted_for)) {
        return -1;
    }
    c = number_of(f, d->voted_for);
    candidate = &f->spec->members[c];
    return c == i || (candidate->term == d->term && candidate->votes != 0) ? c
                                                                           : -1;
}

static void sync_disk(struct follow_raft *f, int i, const struct disk_state *d)
{
    const struct member *m = &f->spec->members[i];
    int c = new_vote(f, i, d);

    /* A snapshot may have replaced the log between the vote and its write. */
    if (c >= 0 && !is_same(m->log, d->log) && is_committed(f->spec, d->log) &&
        c != i && !is_up_to_date(f->spec->members[c].log, d->log)) {
        resume_if_allowed(f, i);
        (void)MAY(f, vote, i, c);
        c = -1;
    }
    sync_log(f, i, d);
    resume_if_allowed(f, i);
    if (c == i) {
        MUST(f, campaign, i, d->term);
    } else if (c >= 0) {
        MUST(f, vote, i, c);
    }
    if (leads(f, i, d->log.term)) { /* a leader counts its own disk */
        MUST(f, acknowledge, i, d->log.term, d->log.index);
        commit_all(f, d->log.term);
    }
    f->members[i].synced = *d;
}

/* ---- the events ---------------------------------------------------------- */

static void found_cluster(struct follow_raft *f, const struct raft_start *start)
{
    const struct raft_entry *e = &start->entries[start->n_entries - 1];

    f->founding = (struct entry){e->term, e->index};
    while (e->type != RAFT_ENTRY_CONFIG) {
        ASSERT(e > start->entries);
        e--;
    }
    make_room_for(f, f->founding.term);
    found(f->spec, f->founding, voters_of(f, e).to);
}

static struct disk_state disk_at_start(const struct follow_raft *f,
                                       const struct raft_start *start)
{
    struct disk_state d = {
        .term = start->hard_state.term,
        .voted_for = start->hard_state.voted_for,
        .log = entry_of(f, start->first_prev_term, start->first_prev_index)};

    if (start->n_entries > 0) {
        const struct raft_entry *e = &start->entries[start->n_entries - 1];

        d.log = entry_of(f, e->term, e->index);
    }
    return d;
}

void follow_raft_start(struct follow_raft *f, raft_id id,
                       const struct raft_start *start)
{
    int i = number_of(f, id);
    struct observed *o = &f->members[i];
    struct disk_state d;

    if (f->founding.index == 0 && start->n_entries > 0) {
        found_cluster(f, start);
    }
    if (!is_followed(f, i)) {
        return;
    }
    d = disk_at_start(f, start);
    make_room_for(f, d.term);
    o->n_pending = 0;
    forget_saved(f->spec, i); /* a crash may have interrupted the last save */
    /*
     * A wiped machine may start under its old id. The others must reject it
     * (F6), so its votes and acknowledgements do not count here.
     */
    if (d.term <= f->founding.term &&
        f->spec->members[i].term > f->founding.term) {
        o->is_wiped = true;
        return;
    }
    if (start->abstain_term > o->abstain_term) {
        o->abstain_term = start->abstain_term;
        MUST(f, lose, i, d.log, start->abstain_term);
    }
    sync_disk(f, i, &d);
}

void follow_raft_submit(struct follow_raft *f, raft_id id,
                        const struct raft_ready *rd)
{
    int i = number_of(f, id);
    struct observed *o = &f->members[i];
    struct disk_state d =
        o->n_pending > 0 ? o->pending[o->n_pending - 1] : o->synced;

    if (!is_followed(f, i)) {
        return;
    }
    d.batch = rd->batch;
    if (rd->hard_state_changed) {
        d.term = rd->hard_state.term;
        d.voted_for = rd->hard_state.voted_for;
        make_room_for(f, d.term);
    }
    if (d.log.index == 0) { /* it has started before the founding */
        d.log = f->founding;
    }
    if (rd->restore != NULL) {
        d.log = entry_of(f, rd->restore->term, rd->restore->index);
    }
    for (size_t k = 0; k < rd->n_entries && !f->oracle->failed; k++) {
        d.log = entry_of(f, rd->entries[k].term, rd->entries[k].index);
        make_room_for(f, d.log.term);
        if (d.log.index > f->spec->terms[d.log.term].last) {
            create_entry(f, i, &rd->entries[k]);
        }
    }
    if (o->n_pending == o->room_pending) {
        o->room_pending = 2 * o->room_pending + 16;
        o->pending = raft_mem_realloc(o->pending, o->room_pending, sizeof d);
    }
    o->pending[o->n_pending++] = d;
}

void follow_raft_stable(struct follow_raft *f, raft_id id, uint64_t batch)
{
    int i = number_of(f, id);
    struct observed *o = &f->members[i];
    size_t n = 0;

    while (is_followed(f, i) && n < o->n_pending &&
           o->pending[n].batch <= batch) {
        sync_disk(f, i, &o->pending[n++]);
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
static void send_acknowledgement(struct follow_raft *f, int i,
                                 const struct raft_message *m)
{
    const struct raft_spec *s = f->spec;
    struct entry log = s->members[i].log;
    number index = entry_of(f, 0, m->log_index).index;

    if (index <= log.index && has_leader(f, m->term)) {
        struct entry e = entry_at(s, log, index);

        if (!contains(s, leader_log(s, m->term), e) && is_committed(s, e)) {
            return;
        }
    }
    MUST(f, acknowledge, i, m->term, index);
    commit_all(f, m->term);
}

static bool is_candidate_of(const struct follow_raft *f, int i,
                            const struct raft_message *request)
{
    const struct member *m = &f->spec->members[i];

    return m->term == request->term && m->has_voted &&
           is_same(m->log, entry_of(f, request->log_term, request->log_index));
}

void follow_raft_send(struct follow_raft *f, const struct raft_message *m)
{
    int i = number_of(f, m->from);

    if (!is_followed(f, i)) {
        return;
    }
    make_room_for(f, m->term);
    if (m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject) {
        send_acknowledgement(f, i, m);
    } else if (m->type == RAFT_APPEND_ENTRIES && !leads(f, i, m->term)) {
        fail(f, i, "sends entries, but has not won that term", "");
    } else if (m->type == RAFT_REQUEST_VOTE && !has_leader(f, m->term) &&
               !is_candidate_of(f, i, m)) {
        fail(f, i, "requests votes with another term or log", "");
    }
}

void follow_raft_save(struct follow_raft *f, raft_id id, raft_term term,
                      raft_index index)
{
    int i = number_of(f, id);

    if (is_followed(f, i)) {
        MUST(f, save, i, entry_of(f, term, index));
    }
}

void follow_raft_commit(struct follow_raft *f, raft_id id, const struct raft *r)
{
    int i = number_of(f, id);
    raft_index index = raft_commit_index(r);

    if (!is_followed(f, i) || index == f->members[i].commit) {
        return;
    }
    f->members[i].commit = index;
    if (!is_committed(f->spec, entry_of(f, raft_term_at(r, index), index))) {
        MUST(f, commit, i, index);
    }
}

void follow_raft_end(struct follow_raft *f)
{
    f->has_ended = true;
}
