/* oracle.c - checks the invariants that oracle.h lists. */
#include "tests/sim/check/oracle.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <xxhash.h>

#include "raft/base.h"

struct known {
    raft_index index; /* 0: unused bucket */
    struct history_entry entry;
};

void oracle_init(struct oracle *o, unsigned n_nodes)
{
    *o = (struct oracle){.n_nodes = n_nodes};
    o->raft_spec = validate_raft_new(o);
    history_init(&o->committed);
    o->n_operations = 1; /* number 0 is not used */
    o->operations_capacity = 64;
    o->operations =
        raft_mem_alloc(o->operations_capacity, sizeof *o->operations);
}

void oracle_release(struct oracle *o)
{
    validate_raft_free(o->raft_spec);
    raft_mem_free(o->leaders);
    for (unsigned i = 0; i < IDS_MAX; i++) {
        raft_mem_free(o->votes[i]);
    }
    configs_release(&o->configs);
    raft_mem_free(o->known);
    history_release(&o->committed);
    raft_mem_free(o->commit_terms);
    raft_mem_free(o->states);
    raft_mem_free(o->operations);
    *o = (struct oracle){};
}

void oracle_fail(struct oracle *o, const char *format, ...)
{
    va_list args;

    if (o->failed) {
        return;
    }
    o->failed = true;
    va_start(args, format);
    (void)vsnprintf(o->failure, sizeof o->failure, format, args);
    va_end(args);
}

/*
 * Grow the array so that it has an element at `number`. New elements are zero.
 */
static void *grow(void *array, size_t *n, size_t number, size_t size)
{
    if (number >= *n) {
        size_t capacity = 2 * number + 16;

        array = raft_mem_realloc(array, capacity, size);
        memset((uint8_t *)array + *n * size, 0, (capacity - *n) * size);
        *n = capacity;
    }
    return array;
}

void oracle_bootstrap(struct oracle *o, const struct raft_entry *e)
{
    if (o->committed.last == 0) {
        history_append(&o->committed, e);
        (void)configs_record(&o->configs, &o->committed, e);
    }
}

void oracle_leads(struct oracle *o, raft_id id, raft_term term)
{
    raft_id *leader;

    o->leaders = grow(o->leaders, &o->n_leaders, term, sizeof *o->leaders);
    leader = &o->leaders[term];
    if (*leader != 0 && *leader != id) {
        oracle_fail(o, "O1: %" PRIu64 " and %" PRIu64 " lead term %" PRIu64,
                    *leader, id, term);
    }
    *leader = id;
}

void oracle_votes(struct oracle *o, raft_id id, raft_term term,
                  raft_id voted_for)
{
    unsigned k = (unsigned)id - 1;
    raft_id *vote;

    o->votes[k] = grow(o->votes[k], &o->n_votes[k], term, sizeof *vote);
    vote = &o->votes[k][term];
    if (voted_for == 0) {
        return;
    }
    if (*vote != 0 && *vote != voted_for) {
        oracle_fail(o,
                    "O2: %" PRIu64 " votes for %" PRIu64 " and %" PRIu64
                    " in term %" PRIu64,
                    id, *vote, voted_for, term);
    }
    *vote = voted_for;
}

static struct known *find_known(struct oracle *o, raft_index index,
                                raft_term term)
{
    uint64_t key[] = {index, term};
    size_t i = (size_t)XXH3_64bits(key, sizeof key) & (o->known_capacity - 1);

    while (o->known[i].index != 0 &&
           (o->known[i].index != index || o->known[i].entry.term != term)) {
        i = (i + 1) & (o->known_capacity - 1);
    }
    return &o->known[i];
}

static void grow_known(struct oracle *o)
{
    struct known *old = o->known;
    size_t n = o->known_capacity;

    o->known_capacity = n == 0 ? 1024 : 2 * n;
    o->known = raft_mem_alloc(o->known_capacity, sizeof *o->known);
    for (size_t i = 0; i < n; i++) {
        if (old[i].index != 0) {
            *find_known(o, old[i].index, old[i].entry.term) = old[i];
        }
    }
    raft_mem_free(old);
}

void oracle_holds(struct oracle *o, raft_index index,
                  const struct history_entry *p)
{
    struct known *k;

    if (2 * o->n_known >= o->known_capacity) {
        grow_known(o);
    }
    k = find_known(o, index, p->term);
    if (k->index == 0) {
        *k = (struct known){index, *p};
        o->n_known++;
    } else if (k->entry.prefix != p->prefix) {
        oracle_fail(
            o, "O3: two logs differ up to entry %" PRIu64 " of term %" PRIu64,
            index, p->term);
    }
}

/* ---- the members --------------------------------------------------------- */

void oracle_configures(struct oracle *o, const struct history *log,
                       const struct raft_entry *e, raft_index commit)
{
    const struct seen_config *before;
    size_t n = o->configs.n;
    const char *wrong = configs_record(&o->configs, log, e);

    if (wrong != nullptr) {
        oracle_fail(o, "%s, entry %" PRIu64, wrong, e->index);
    }
    before = configs_at(&o->configs, log, e->index - 1);
    if (o->configs.n > n && before != nullptr && before->index > commit &&
        !history_holds(&o->committed, before->index, &before->entry)) {
        oracle_fail(o,
                    "C1: the members change at %" PRIu64
                    ", the change at %" PRIu64 " is not committed",
                    e->index, before->index);
    }
}

void oracle_uses_config(struct oracle *o, raft_id id, const struct history *log,
                        const struct raft_configuration *c)
{
    static const struct seen_config nothing = {};
    const struct seen_config *s = configs_at(&o->configs, log, log->last);

    if (!seen_config_is(s, c)) {
        oracle_fail(o,
                    "C2: %" PRIu64 " does not go by the configuration that "
                    "its log holds at %" PRIu64,
                    id, s == nullptr ? 0 : s->index);
    }
    o->used_config[id - 1] = s == nullptr ? nothing : *s;
}

void oracle_configuration_at(struct oracle *o, raft_id id, raft_index index,
                             const struct raft_configuration *c)
{
    const struct seen_config *s = configs_at(&o->configs, &o->committed, index);

    if (index > o->committed.last || !seen_config_is(s, c)) {
        oracle_fail(o,
                    "C4: %" PRIu64 " stores another configuration than that "
                    "of committed entry %" PRIu64,
                    id, index);
    }
}

void oracle_removed(struct oracle *o, raft_id id)
{
    const struct seen_config *s =
        configs_at(&o->configs, &o->committed, o->committed.last);

    if (s == nullptr || seen_config_names(s, id)) {
        oracle_fail(o, "C11: %" PRIu64 " believes that it was removed", id);
    }
}

void oracle_is_elected(struct oracle *o, raft_id id, raft_term term,
                       const struct history *log)
{
    const struct seen_config *s = configs_at(&o->configs, log, log->last);
    uint64_t ids = 0;

    for (unsigned k = 0; k < o->n_nodes; k++) {
        if (term < o->n_votes[k] && o->votes[k][term] == id) {
            ids |= UINT64_C(1) << (k + 1);
        }
    }
    if (s == nullptr || !seen_config_is_quorum(s, ids)) {
        oracle_fail(o,
                    "O2: %" PRIu64 " leads term %" PRIu64
                    " without the votes of a quorum",
                    id, term);
    }
}

/* ---- commits ------------------------------------------------------------- */

void oracle_leader_log(struct oracle *o, raft_id id, raft_term term,
                       const struct history *log)
{
    raft_index i = o->committed.last;

    /*
     * A candidate may learn late that it won. By then a later term may have
     * committed entries, even old ones that no quorum had before. The candidate
     * need not have those entries.
     */
    while (i > 1 && o->commit_terms[i] >= term) {
        i--;
    }
    if (!history_holds(log, i, &o->committed.entries[i])) {
        oracle_fail(o,
                    "O4: %" PRIu64 " leads term %" PRIu64
                    " without committed entry %" PRIu64,
                    id, term, i);
    }
}

void oracle_appends(struct oracle *o, raft_id id, const struct history *log,
                    raft_index index)
{
    raft_term term = log->entries[index].term;
    struct history at_election = *log;

    oracle_holds(o, index, &log->entries[index]);
    if (term == 1 || (term < o->n_leaders && o->leaders[term] != 0)) {
        return; /* the bootstrap term has no leader */
    }
    at_election.last = index;
    oracle_leads(o, id, term);
    oracle_is_elected(o, id, term, &at_election);
    oracle_leader_log(o, id, term, &at_election);
}

static uint64_t who_holds(const struct oracle *o, raft_index index,
                          const struct history_entry *p,
                          const struct history *const *durable)
{
    uint64_t ids = 0;

    for (unsigned k = 0; k < o->n_nodes; k++) {
        if (history_holds(durable[k], index, p)) {
            ids |= UINT64_C(1) << (k + 1);
        }
    }
    return ids;
}

/*
 * The entry must be on a quorum of the newest configuration in the log.
 * Configurations back to the one that the member was last seen to use are
 * accepted too: a newer one may have been appended as a result of this commit,
 * or a new leader may have truncated the one that was used.
 */
static bool quorum_holds(const struct oracle *o, raft_id id, raft_index index,
                         const struct history *log,
                         const struct history *const *durable)
{
    uint64_t ids = who_holds(o, index, &log->entries[index], durable);
    const struct seen_config *s = configs_at(&o->configs, log, log->last);
    const struct seen_config *used_config = &o->used_config[id - 1];

    if (s != nullptr && used_config->index > s->index &&
        seen_config_is_quorum(used_config, ids)) {
        return true;
    }
    while (s != nullptr && !seen_config_is_quorum(s, ids)) {
        s = used_config->index == 0 || s->index <= used_config->index
                ? nullptr
                : configs_at(&o->configs, log, s->index - 1);
    }
    return s != nullptr;
}

void oracle_commits(struct oracle *o, raft_id id, raft_term term,
                    raft_index commit, const struct history *log,
                    const struct history *const *durable)
{
    raft_index i = o->committed.last;

    if (commit > log->last) {
        oracle_fail(o, "O7: %" PRIu64 " commits %" PRIu64 " beyond its log", id,
                    commit);
        return;
    }
    if (commit <= i) {
        i = commit;
        if (!history_holds(log, i, &o->committed.entries[i])) {
            oracle_fail(o,
                        "O4: %" PRIu64 " commits entry %" PRIu64
                        " where another one was committed",
                        id, i);
        }
        return;
    }
    if (!history_holds(log, i, &o->committed.entries[i])) {
        oracle_fail(o,
                    "O4: %" PRIu64 " commits past entry %" PRIu64
                    ", which it does not hold",
                    id, i);
        return;
    }
    /* The last entry is enough: a log that has it has all entries before it. */
    if (!quorum_holds(o, id, commit, log, durable)) {
        oracle_fail(o,
                    "O6: %" PRIu64 " commits entry %" PRIu64
                    ", which no quorum has synced",
                    id, commit);
    }
    for (i = o->committed.last + 1; i <= commit; i++) {
        o->committed.entries =
            grow(o->committed.entries, &o->committed.capacity, i,
                 sizeof *o->committed.entries);
        o->committed.entries[i] = log->entries[i];
        o->commit_terms = grow(o->commit_terms, &o->n_commit_terms, i,
                               sizeof *o->commit_terms);
        o->commit_terms[i] = term;
    }
    o->committed.last = commit;
}

static void check_vote_request(struct oracle *o, const struct raft_message *m,
                               const struct history *durable)
{
    raft_index i = m->log_index;

    if (i > durable->last || durable->entries[i].term != m->log_term) {
        oracle_fail(o,
                    "O6, A5: %" PRIu64 " campaigns with entry %" PRIu64
                    " of term %" PRIu64 ", which it has not synced",
                    m->from, i, m->log_term);
    }
}

void oracle_sends(struct oracle *o, const struct raft_message *m,
                  const struct history *durable)
{
    const struct raft_hard_state *hs = &durable->hard_state;

    if (m->type == RAFT_PRE_VOTE || m->type == RAFT_REQUEST_VOTE) {
        check_vote_request(o, m, durable);
    }
    if (m->type == RAFT_PRE_VOTE || m->type == RAFT_PRE_VOTE_RESPONSE) {
        return; /* a pre-vote's term is not stored */
    }
    if (m->type == RAFT_HEARTBEAT_RESPONSE) {
        return; /* it promises nothing that a crash could undo */
    }
    if (m->term > hs->term) {
        oracle_fail(o,
                    "O6: %" PRIu64 " speaks of term %" PRIu64
                    ", its disk of %" PRIu64,
                    m->from, m->term, hs->term);
        return;
    }
    if (m->type == RAFT_REQUEST_VOTE) {
        oracle_votes(o, m->from, m->term, m->from);
    }
    if (m->type == RAFT_REQUEST_VOTE_RESPONSE && !m->reject) {
        oracle_votes(o, m->from, m->term, m->to);
    }
    if ((m->type == RAFT_REQUEST_VOTE && hs->term == m->term &&
         hs->voted_for != m->from) ||
        (m->type == RAFT_REQUEST_VOTE_RESPONSE && !m->reject &&
         hs->term == m->term && hs->voted_for != m->to)) {
        oracle_fail(o, "O6, A1: %" PRIu64 " sends a vote that is not synced",
                    m->from);
    }
    if (m->type == RAFT_APPEND_ENTRIES_RESPONSE && !m->reject &&
        m->log_index > durable->last) {
        oracle_fail(o,
                    "O6: %" PRIu64 " acknowledges %" PRIu64
                    ", its disk ends at %" PRIu64,
                    m->from, m->log_index, durable->last);
    }
}

static void record_write(struct oracle *o, const struct state *state,
                         uint64_t operation)
{
    struct operation *op = &o->operations[operation];

    ASSERT(operation < o->n_operations);
    if (op->committed != 0) {
        oracle_fail(o,
                    "O11: write %" PRIu64 " takes effect at %" PRIu64
                    " and again at %" PRIu64,
                    operation, op->committed, state->applied);
    }
    if (op->end == OPERATION_NOT_APPLIED) {
        oracle_fail(o, "O8: write %" PRIu64 " was refused and takes effect",
                    operation);
    }
    op->committed = state->applied;
}

void oracle_applies(struct oracle *o, raft_id id, const struct state *state,
                    uint64_t operation)
{
    struct state *known;

    o->states = grow(o->states, &o->n_states, state->applied, sizeof *known);
    known = &o->states[state->applied];
    if (state->applied > o->committed.last) {
        oracle_fail(o, "%" PRIu64 " applies %" PRIu64 ", not committed", id,
                    state->applied);
        return;
    }
    if (known->applied == 0) {
        *known = *state;
        if (operation != 0) {
            record_write(o, state, operation);
        }
        return;
    }
    if (known->digest != state->digest || known->revision != state->revision) {
        oracle_fail(o, "O5: %" PRIu64 " has another state at %" PRIu64, id,
                    state->applied);
    }
}

uint64_t oracle_begin(struct oracle *o, bool is_write)
{
    if (o->n_operations == o->operations_capacity) {
        o->operations_capacity *= 2;
        o->operations = raft_mem_realloc(o->operations, o->operations_capacity,
                                         sizeof *o->operations);
    }
    o->operations[o->n_operations] =
        (struct operation){.is_write = is_write, .floor = o->revision_seen};
    return o->n_operations++;
}

void oracle_answer(struct oracle *o, uint64_t operation, uint64_t revision)
{
    struct operation *op = &o->operations[operation];

    /* A write creates a new revision; a read returns at least the floor. */
    if (revision < op->floor + op->is_write) {
        oracle_fail(o,
                    "O8: %s %" PRIu64 " answers revision %" PRIu64
                    ", but %" PRIu64 " was seen before it began",
                    op->is_write ? "write" : "read", operation, revision,
                    op->floor);
    }
    op->end = OPERATION_DONE;
    if (revision > o->revision_seen) {
        o->revision_seen = revision;
    }
}

void oracle_reject(struct oracle *o, uint64_t operation)
{
    struct operation *op = &o->operations[operation];

    op->end = OPERATION_NOT_APPLIED;
    if (op->committed != 0) {
        oracle_fail(o, "O8: write %" PRIu64 " took effect and is refused",
                    operation);
    }
}
