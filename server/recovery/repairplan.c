/*
 * repairplan.c - decides what a damaged log was, or what may stand for it.
 */
#include "server/recovery/repairplan.h"

#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/state/members.h"

/* Another member. */
struct source {
    raft_id id;
    char *peer_url;
    bool is_asked; /* a question is out */
    bool is_done;  /* told all that was asked in this round */
    bool is_sound; /* as of its newest answer; then these hold: */
    raft_term term;
    raft_index last_index;
    raft_term last_term;
    raft_index state; /* that it can give a copy of; 0: of none */
    /* Entries by place, from the plan's first on; index 0: it has it not. */
    struct raft_entry *entries;
    uint64_t next;  /* to ask for */
    bool is_voter;  /* a sound member said so */
    bool is_needed; /* it is one, or may be by now */
    bool is_stale;  /* but who votes may have changed since it answered */
    bool leaves_us; /* by the newest that its log holds, nobody else votes */
};

struct repair_plan {
    const struct repair_config *config;
    struct store_salvage log;
    const char *doubt;   /* why it cannot be exact */
    bool is_wide;        /* first is the first place of the log */
    bool is_of_two;      /* by what may count, there may be one other voter */
    bool is_state_short; /* config.is_log_sound, and it is true */
    const struct source *giver; /* then: is asked for a state; NULL: nobody */
    unsigned round;
    /* What is asked for. first 0: no entries. */
    raft_index first, last;
    struct source *sources[REPAIR_OTHERS_MAX];
    size_t n_sources;
    struct repair_outcome outcome;
    bool is_over;
};

/* ---- who the others are -------------------------------------------------- */

static struct source *find_source(struct repair_plan *p, raft_id id)
{
    for (size_t i = 0; i < p->n_sources; i++) {
        if (p->sources[i]->id == id) {
            return p->sources[i];
        }
    }
    return NULL;
}

static struct source *add_source(struct repair_plan *p, const struct member *m)
{
    struct source *s = find_source(p, m->id);

    if (s != NULL && !s->is_done && m->n_peer_urls > 0) {
        free(s->peer_url); /* it may have moved since we heard of it */
        s->peer_url = mem_strdup(m->peer_urls[0]);
    }
    if (m->id == p->config->self || m->n_peer_urls == 0 || s != NULL ||
        p->n_sources == REPAIR_OTHERS_MAX) {
        return s;
    }
    s = mem_alloc(1, sizeof(*s));
    s->id = m->id;
    s->peer_url = mem_strdup(m->peer_urls[0]);
    p->sources[p->n_sources++] = s;
    return s;
}

/*
 * Of two voters, we may have made a learner the third, and committed that with
 * its help alone: then the other one does not know, and we have lost it. Of
 * more voters, every majority has one of the others in it.
 */
static bool is_one_of_two(const struct members *members, raft_id self)
{
    size_t n_voters = 0;
    bool is_voter = false;

    for (size_t i = 0; i < members->n; i++) {
        n_voters += !members->list[i].is_learner;
        is_voter |= !members->list[i].is_learner && members->list[i].id == self;
    }
    return is_voter && n_voters == 2;
}

/*
 * The members that a configuration names. Who votes is believed only if a
 * sound member says so: what we know may be older, and name some who are gone.
 * It may be older than the truth as well, but then one of those who are needed
 * by it knows better: a change is committed by them. And all must answer. It
 * may also be one that never counts: a leader that was cut off had removed
 * somebody, with whom we then committed more. So it comes with the one before
 * it.
 *
 * Returns whether nobody else votes by it.
 */
static bool add_configuration(struct repair_plan *p, const uint8_t *data,
                              size_t size, bool is_believed)
{
    struct raft_configuration c;
    struct members members = {0};
    struct arena arena;
    bool learners_count, leaves_us = true;

    if (!raft_configuration_decode(&c, data, size)) {
        return false;
    }
    arena_init(&arena);
    members_update(&members, &c, members_decode(&c, &arena));
    learners_count = is_one_of_two(&members, p->config->self);
    p->is_of_two |= is_believed && learners_count;
    for (size_t i = 0; i < members.n; i++) {
        struct source *s = add_source(p, &members.list[i]);
        bool is_voter = !members.list[i].is_learner;

        leaves_us &= !is_voter || members.list[i].id == p->config->self;
        if (s != NULL && is_believed) {
            s->is_voter |= is_voter;
            s->is_needed |= is_voter || learners_count;
        }
    }
    members_release(&members);
    arena_release(&arena);
    raft_configuration_release(&c);
    return leaves_us;
}

static void find_sources(struct repair_plan *p)
{
    for (size_t i = 0; i < p->config->n_members; i++) {
        const struct member *m = &p->config->members[i];

        if (m->id != p->config->self_in_members) {
            (void)add_source(p, m); /* it is in the list */
        }
    }
    if (p->log.configuration.servers != NULL) {
        size_t size;
        uint8_t *data = raft_configuration_encode(&p->log.configuration, &size);

        (void)add_configuration(p, data, size, false);
        raft_mem_free(data);
    }
    for (size_t i = 0; i < p->log.n_entries; i++) {
        const struct salvaged_entry *at = &p->log.entries[i];

        if (at->is_there && at->entry.type == RAFT_ENTRY_CONFIG &&
            (at->is_sound || i < p->log.n_prefix)) {
            (void)add_configuration(p, at->entry.data, at->entry.size, false);
        }
    }
}

size_t repair_plan_n_others(const struct repair_plan *p)
{
    return p->n_sources;
}

struct repair_other repair_plan_other(const struct repair_plan *p, size_t i)
{
    const struct source *s = p->sources[i];

    return (struct repair_other){
        .id = s->id,
        .peer_url = s->peer_url,
        .is_done = s->is_done,
        .is_sound = s->is_sound,
        .lacks_state = p->is_state_short && p->giver == NULL,
    };
}

/* ---- what our log stands for --------------------------------------------- */

/* Of the last entry; if that is not known, it is none of a later term. */
static raft_term last_term(const struct repair_plan *p)
{
    const struct store_salvage *log = &p->log;

    if (!log->has_state) {
        return 0;
    }
    if (log->n_entries == 0) {
        return log->prev_term;
    }
    return log->entries[log->n_entries - 1].is_sound
               ? log->entries[log->n_entries - 1].entry.term
               : log->hard_state.term;
}

static bool reaches(raft_term term, raft_index index, raft_term vow_term,
                    raft_index vow_index)
{
    return term > vow_term || (term == vow_term && index >= vow_index);
}

/* In which we may have voted. */
static raft_term highest_term(const struct repair_plan *p)
{
    return p->config->term > p->log.hard_state.term ? p->config->term
                                                    : p->log.hard_state.term;
}

/* ---- answering ----------------------------------------------------------- */

/* As a running member does; our log is sound. */
static void tell_configurations(const struct repair_plan *p,
                                struct arena *arena,
                                Pawl__Peer__V1__FetchReply *out)
{
    struct slice copy;
    uint8_t *data =
        raft_configuration_encode(&p->log.configuration, &copy.size);

    copy.data = arena_copy(arena, data, copy.size);
    raft_mem_free(data);
    fetch_add_configuration(out, arena, copy);
    for (size_t i = 0; i < p->log.n_entries; i++) {
        const struct raft_entry *e = &p->log.entries[i].entry;

        if (e->type != RAFT_ENTRY_CONFIG) {
            continue;
        }
        if (e->index <= p->log.hard_state.commit) {
            out->n_configurations = 0; /* those before it are over */
        }
        fetch_add_configuration(out, arena, (struct slice){e->data, e->size});
    }
}

/*
 * If only our state is lost, all that the log promises holds, and goes on to: a
 * member whose log is damaged need not wait until we have a state again, for
 * which we may wait for that member.
 */
static void describe(void *context, struct arena *arena,
                     Pawl__Peer__V1__FetchReply *out)
{
    const struct repair_plan *p = context;

    out->last_index = p->log.last_index;
    if (!p->is_state_short) {
        return;
    }
    out->sound = true;
    out->term = highest_term(p);
    out->last_term = last_term(p);
    if (!reaches(out->last_term, out->last_index, p->config->vow_term,
                 p->config->vow_index)) {
        out->last_term = p->config->vow_term;
        out->last_index = p->config->vow_index;
    }
    tell_configurations(p, arena, out);
}

/* Right or wrong: who asks can tell. */
static const struct raft_entry *salvaged(void *context, raft_index i)
{
    const struct salvaged_entry *at =
        store_salvage_at(&((struct repair_plan *)context)->log, i);

    return at != NULL && at->is_there ? &at->entry : NULL;
}

struct fetch_source repair_plan_source(struct repair_plan *p)
{
    return (struct fetch_source){
        .context = p, .describe = describe, .entry_at = salvaged};
}

/* ---- asking -------------------------------------------------------------- */

static size_t n_wanted(const struct repair_plan *p)
{
    return p->first > 0 ? (size_t)(p->last - p->first + 1) : 0;
}

static void forget_entries(const struct repair_plan *p, struct source *s)
{
    for (size_t i = 0; s->entries != NULL && i < n_wanted(p); i++) {
        free((void *)s->entries[i].data);
    }
    free(s->entries);
    s->entries = NULL;
    s->is_done = false;
}

/* From now on, everybody is asked for these. */
static void want(struct repair_plan *p, raft_index first, raft_index last)
{
    for (size_t i = 0; i < p->n_sources; i++) {
        forget_entries(p, p->sources[i]);
        p->sources[i]->is_asked = false;
    }
    p->first = first;
    p->last = last;
    p->round++;
}

unsigned repair_plan_round(const struct repair_plan *p)
{
    return p->round;
}

/*
 * Whose state reaches back to where our log begins; the newest, but the same
 * one as long as it will do.
 */
static const struct source *find_giver(struct repair_plan *p)
{
    raft_index from = p->log.prev_index;

    if (p->giver != NULL && p->giver->state >= from) {
        return p->giver;
    }
    p->giver = NULL;
    for (size_t i = 0; i < p->n_sources; i++) {
        const struct source *s = p->sources[i];

        if (s->state >= from &&
            (p->giver == NULL || s->state > p->giver->state)) {
            p->giver = s;
        }
    }
    return p->giver;
}

bool repair_plan_question(struct repair_plan *p, size_t i,
                          struct repair_question *q)
{
    struct source *s = p->sources[i];
    bool is_answered = s->is_done && s->is_sound && !p->is_state_short;

    if (s->is_asked || (is_answered && !s->is_stale && !s->leaves_us)) {
        return false;
    }
    if (is_answered) {
        s->is_asked = true;
        *q = (struct repair_question){.round = p->round}; /* no entries again */
        return true;
    }
    if (s->is_done) {
        forget_entries(p, s); /* it may have more by now */
    }
    if (s->entries == NULL) {
        s->entries = mem_alloc(n_wanted(p) + 1, sizeof(*s->entries));
        s->next = p->first;
    }
    s->is_asked = true;
    *q = (struct repair_question){
        .round = p->round, .first = s->next, .last = p->last};
    if (p->is_state_short) {
        /* Who has the entries, but no leader while we wait, can apply them. */
        q->committed = p->log.prev_index;
        q->committed_term = p->log.prev_term;
        q->state_from = find_giver(p) == s ? p->log.prev_index : 0;
    }
    return true;
}

static void keep_entry(const struct repair_plan *p, struct source *s,
                       const Pawl__Peer__V1__Entry *pe)
{
    struct raft_entry *e;
    uint8_t *data;

    if (p->first == 0 || pe->index < p->first || pe->index > p->last) {
        return;
    }
    e = &s->entries[pe->index - p->first];
    if (e->index != 0) {
        return;
    }
    data = mem_alloc(pe->data.len + 1, 1);
    memcpy(data, pe->data.len > 0 ? pe->data.data : (const uint8_t *)"",
           pe->data.len);
    *e = (struct raft_entry){
        .index = pe->index,
        .term = pe->term,
        .type = (enum raft_entry_type)pe->type,
        .size = pe->data.len,
        .data = data,
    };
}

/* This member would start a term after the highest one. See raft.h. */
static bool is_too_far_ahead(const struct repair_plan *p,
                             const Pawl__Peer__V1__FetchReply *reply)
{
    raft_term known = highest_term(p);
    raft_term terms_max =
        known > 0 ? known + RAFT_TERMS_AHEAD_MAX : (raft_term)INT64_MAX / 2;

    return reply->term > terms_max || reply->last_term > terms_max ||
           reply->last_index > p->log.last_index + RAFT_ENTRIES_AHEAD_MAX;
}

bool repair_plan_answer(struct repair_plan *p, size_t i, unsigned round,
                        const Pawl__Peer__V1__FetchReply *reply)
{
    struct source *s = p->sources[i];

    if (round != p->round || !s->is_asked || p->is_over) {
        return true;
    }
    if (is_too_far_ahead(p, reply)) {
        return false;
    }
    s->is_asked = s->is_stale = false;
    s->is_sound = reply->sound;
    s->term = reply->term;
    s->last_index = reply->last_index;
    s->last_term = reply->last_term;
    s->state = reply->state;
    for (size_t k = 0; k < reply->n_entries; k++) {
        keep_entry(p, s, reply->entries[k]);
    }
    s->is_done = reply->next <= s->next;
    s->next = reply->next;
    if (s->is_sound) {
        for (size_t k = 0; k < reply->n_configurations; k++) {
            s->leaves_us =
                add_configuration(p, reply->configurations[k].data,
                                  reply->configurations[k].len, true);
        }
    }
    return true;
}

/*
 * It may vote no more: who named it is asked again, lest a member that was
 * removed meanwhile, and never answers, is waited for.
 */
static void forget_voters(struct repair_plan *p)
{
    for (size_t i = 0; i < p->n_sources; i++) {
        p->sources[i]->is_voter = p->sources[i]->is_needed = false;
        p->sources[i]->is_stale |= !p->sources[i]->is_asked;
    }
    p->is_of_two = false;
}

void repair_plan_no_answer(struct repair_plan *p, size_t i, unsigned round)
{
    struct source *s = p->sources[i];

    if (round == p->round && s->is_asked) {
        s->is_asked = s->is_sound = s->is_done = false;
        s->state = 0;
        if (s->is_needed) {
            forget_voters(p);
        }
    }
}

/* ---- the exact way ------------------------------------------------------- */

/* Its entry at that place, or NULL. */
static const struct raft_entry *entry_of(const struct repair_plan *p,
                                         const struct source *s, raft_index i)
{
    return s->entries != NULL && p->first > 0 && i >= p->first &&
                   i <= p->last && s->entries[i - p->first].index == i
               ? &s->entries[i - p->first]
               : NULL;
}

/*
 * The entry to try at that place: the one of the preferred source (NULL: our
 * own), else our own, else anybody's. If a source has the right entry at a
 * place, it had the right ones at all places before (5.3): so one source after
 * the other is preferred, and the others fill its holes.
 */
static const struct raft_entry *candidate(struct repair_plan *p, raft_index i,
                                          const struct source *preferred)
{
    const struct raft_entry *e =
        preferred != NULL ? entry_of(p, preferred, i) : NULL;

    if (e == NULL) {
        e = salvaged(p, i);
        if (preferred == NULL && i >= p->log.damaged_from) {
            e = NULL; /* ours is why we ask */
        }
    }
    for (size_t k = 0; e == NULL && k < p->n_sources; k++) {
        e = entry_of(p, p->sources[k], i);
    }
    return e != NULL ? e : salvaged(p, i);
}

static bool fits(struct repair_plan *p, const struct source *preferred,
                 const struct raft_entry **out)
{
    size_t n = n_wanted(p);

    for (size_t i = 0; i < n; i++) {
        out[i] = candidate(p, p->first + i, preferred);
    }
    return store_salvage_check(&p->log, p->first, out, n);
}

/* What the new file keeps of the old one's identity. */
static void identify(struct repair_plan *p)
{
    p->outcome.joined = !p->log.has_identity || p->log.joined;
    p->outcome.removed = p->log.removed;
}

static void finish_exactly(struct repair_plan *p,
                           const struct raft_entry *const *found)
{
    struct repair_outcome *o = &p->outcome;
    struct store_content *c = &o->content;

    *o = (struct repair_outcome){
        .is_exact = true,
        .prev_checksum = p->log.prev_checksum,
        .last_checksum = p->log.last_checksum,
        .asked_first = p->first,
        .asked_last = p->last,
    };
    c->hard_state = p->log.hard_state;
    c->first_prev_index = p->log.prev_index;
    c->first_prev_term = p->log.prev_term;
    c->configuration = p->log.configuration;
    c->n_entries = p->log.n_entries;
    c->entries = mem_alloc(c->n_entries + 1, sizeof(*c->entries));
    for (size_t i = 0; i < c->n_entries; i++) {
        raft_index at = p->log.prev_index + 1 + i;

        c->entries[i] = found != NULL && at >= p->first && at <= p->last
                            ? *found[at - p->first]
                            : p->log.entries[i].entry;
    }
    identify(p);
    p->is_over = true;
}

static void try_exactly(struct repair_plan *p)
{
    const struct raft_entry **found = mem_alloc(n_wanted(p), sizeof(*found));
    bool ok = fits(p, NULL, found);

    for (size_t i = 0; !ok && i < p->n_sources; i++) {
        ok = p->sources[i]->entries != NULL && fits(p, p->sources[i], found);
    }
    if (ok) {
        finish_exactly(p, found);
    }
    free(found);
}

/* ---- by a vow ------------------------------------------------------------ */

/* Entries at the front that are sound, whatever comes behind them. */
static raft_index prefix_end(const struct repair_plan *p)
{
    return p->log.prev_index + p->log.n_prefix;
}

/*
 * Does it hold the last entry that state.db has applied? An old log may end in
 * others, which were never committed. As committed ones they would stay.
 */
static bool prefix_holds_applied(const struct repair_plan *p)
{
    const struct store_salvage *log = &p->log;
    raft_index applied = p->config->applied;

    if (applied == log->prev_index) {
        return true;
    }
    return applied <= prefix_end(p) &&
           log->entries[applied - log->prev_index - 1].entry.term ==
               p->config->applied_term;
}

/*
 * The log that remains. What state.db has applied needs no entries; if it does
 * not even reach back to where our log begins, the leader has to send its own.
 */
static void remaining_log(struct repair_plan *p)
{
    const struct repair_config *config = p->config;
    struct store_content *c = &p->outcome.content;

    if (config->applied < p->log.prev_index) {
        p->outcome.is_state_gone = true;
    } else if (!prefix_holds_applied(p)) {
        c->first_prev_index = config->applied;
        c->first_prev_term = config->applied_term;
        if (!raft_configuration_decode(&c->configuration,
                                       config->configuration.data,
                                       config->configuration.size)) {
            c->first_prev_index = c->first_prev_term = 0;
            p->outcome.is_state_gone = true;
        }
    } else {
        c->first_prev_index = p->log.prev_index;
        c->first_prev_term = p->log.prev_term;
        c->configuration = p->log.configuration;
        c->n_entries = p->log.n_prefix;
        c->entries = mem_alloc(c->n_entries + 1, sizeof(*c->entries));
        for (size_t i = 0; i < c->n_entries; i++) {
            c->entries[i] = p->log.entries[i].entry;
        }
    }
}

static void raise_vow(struct repair_outcome *o, raft_term term,
                      raft_index index)
{
    if (!reaches(o->vow_term, o->vow_index, term, index)) {
        o->vow_term = term;
        o->vow_index = index;
    }
}

/* Others that vote. */
static size_t n_voters(const struct repair_plan *p)
{
    size_t n = 0;

    for (size_t i = 0; i < p->n_sources; i++) {
        n += p->sources[i]->is_voter;
    }
    return n;
}

/*
 * Every other voter has answered, so
 * - whoever got a vote of ours had its own term on disk before it asked: no
 *   vote of ours was in a term above theirs. In the next one we are free. That
 *   also makes the present leader step down, and a new one begins by asking
 *   how long our log is.
 * - whatever was committed with our help is in the log of one of them, at
 *   least: a candidate whose log is as long as the longest of theirs has it.
 * Where our own log ended counts as well if we know it: should an entry of ours
 * be missing there all the same. Then a leader that the others elect has to get
 * past that; of two members none could.
 */
static void finish_by_vow(struct repair_plan *p)
{
    struct repair_outcome *o = &p->outcome;
    raft_term term = highest_term(p); /* at least */

    *o = (struct repair_outcome){
        .prev_checksum = p->log.prev_checksum,
    };
    if (!p->is_of_two) {
        raise_vow(o, last_term(p), p->log.has_state ? p->log.last_index : 0);
    }
    raise_vow(o, p->config->vow_term, p->config->vow_index);
    for (size_t i = 0; i < p->n_sources; i++) {
        const struct source *s = p->sources[i];

        if (!s->is_voter) {
            continue;
        }
        term = s->term > term ? s->term : term;
        raise_vow(o, s->last_term, s->last_index);
    }
    remaining_log(p);
    o->content.hard_state.term = term + 1;
    /* What founded the cluster was committed from the beginning. */
    o->content.hard_state.commit = o->content.first_prev_index > 0
                                       ? o->content.first_prev_index
                                       : o->content.n_entries > 0;
    identify(p);
    p->is_over = true;
}

/*
 * Then we may have committed more with nobody's help. What a shorter log says
 * is over: who may vote beside us has all that we committed alone.
 */
static bool may_be_alone(const struct repair_plan *p)
{
    const struct source *longest = NULL;

    for (size_t i = 0; i < p->n_sources; i++) {
        const struct source *s = p->sources[i];

        if (s->is_sound && (longest == NULL ||
                            !reaches(longest->last_term, longest->last_index,
                                     s->last_term, s->last_index))) {
            longest = s;
        }
    }
    return longest != NULL && longest->leaves_us;
}

static bool all_voters_answered(const struct repair_plan *p)
{
    for (size_t i = 0; i < p->n_sources; i++) {
        const struct source *s = p->sources[i];

        if (s->is_needed && (!s->is_done || !s->is_sound || s->is_stale)) {
            return false;
        }
    }
    return n_voters(p) > 0 && !may_be_alone(p);
}

/* Voters or not: who has the entry may be any of them. */
static bool all_answered(const struct repair_plan *p)
{
    for (size_t i = 0; i < p->n_sources; i++) {
        const struct source *s = p->sources[i];

        if (!s->is_done || !s->is_sound || s->is_stale) {
            return false;
        }
    }
    return true;
}

static void begin_vow(struct repair_plan *p, const char *why)
{
    p->doubt = why;
    want(p, 0, 0);
}

/* ---- the way through ----------------------------------------------------- */

static void begin(struct repair_plan *p)
{
    bool is_whole = p->log.has_state && p->log.damaged_to == 0;

    if (p->config->is_log_worn && is_whole && p->log.has_identity) {
        finish_exactly(p, NULL);
    } else if (p->config->is_log_sound && is_whole) {
        p->is_state_short = true;
    } else if (!p->log.has_state) {
        begin_vow(p, "its last entry and its votes are unknown");
    } else if (p->log.damaged_to == 0) {
        begin_vow(p, "its entries are intact, but newer ones may be missing");
    } else {
        want(p, p->log.damaged_from, p->log.damaged_to);
    }
}

/* By what is answered so far. */
static void decide(struct repair_plan *p)
{
    if (p->is_state_short) {
        return; /* see repair_plan_state_came() */
    }
    if (p->doubt != NULL) {
        if (all_voters_answered(p)) {
            finish_by_vow(p);
        } else if (may_be_alone(p)) {
            p->doubt = "according to the other members this one is the only "
                       "voter, so no other member knows what was committed: "
                       "restore state.db with --restore-from, or continue with "
                       "another member's data and --force-new-cluster";
        }
        return;
    }
    try_exactly(p);
    if (p->is_over || !(all_voters_answered(p) || all_answered(p))) {
        return;
    }
    if (!p->is_wide && p->first > p->log.prev_index + 1) {
        p->is_wide = true; /* a page of earlier times may fit at its front */
        want(p, p->log.prev_index + 1, p->log.damaged_to);
    } else {
        begin_vow(p, "no other member has these entries");
    }
}

enum repair_step repair_plan_step(struct repair_plan *p)
{
    if (!p->is_over) {
        decide(p);
    }
    if (!p->is_over) {
        return REPAIR_ASK;
    }
    return p->outcome.is_state_there ? REPAIR_STATE
           : p->outcome.is_exact     ? REPAIR_EXACT
                                     : REPAIR_VOW;
}

raft_index repair_plan_needs_state(const struct repair_plan *p)
{
    return p->is_state_short ? p->log.prev_index : 0;
}

void repair_plan_state_came(struct repair_plan *p)
{
    ASSERT(p->is_state_short && !p->is_over);
    p->outcome = (struct repair_outcome){.is_state_there = true};
    p->is_over = true;
}

const struct repair_outcome *repair_plan_outcome(const struct repair_plan *p)
{
    return p->is_over ? &p->outcome : NULL;
}

const struct store_salvage *repair_plan_salvage(const struct repair_plan *p)
{
    return &p->log;
}

const char *repair_plan_doubt(const struct repair_plan *p)
{
    return p->doubt;
}

struct repair_plan *repair_plan_new(const struct repair_config *config,
                                    struct store_salvage *log)
{
    struct repair_plan *p = mem_alloc(1, sizeof(*p));

    p->config = config;
    p->log = *log;
    *log = (struct store_salvage){0};
    find_sources(p);
    begin(p);
    return p;
}

void repair_plan_free(struct repair_plan *p)
{
    struct store_content *c;

    if (p == NULL) {
        return;
    }
    c = &p->outcome.content;
    free(c->entries);
    if (c->configuration.servers != p->log.configuration.servers) {
        raft_configuration_release(&c->configuration);
    }
    for (size_t i = 0; i < p->n_sources; i++) {
        forget_entries(p, p->sources[i]);
        free(p->sources[i]->peer_url);
        free(p->sources[i]);
    }
    store_salvage_release(&p->log);
    free(p);
}
