/*
 * fork_oracle.c - all clusters and log prefixes that have existed in a run. The
 * checksum of an entry covers all entries before it, so it names a prefix.
 */
#include "tests/sim/operator/fork_oracle.h"

#include <inttypes.h>
#include <stdlib.h>
#define uthash_fatal(text) abort()
#include <uthash.h>

enum fact_kind {
    BOOTSTRAP, /* its value is the checksum of the last bootstrap entry */
    PREFIX,    /* of an index and a checksum; it has no value */
    STATE,     /* of an index and a checksum; its value is the digest */
    ENTRY,     /* of an index and a term; its value is the first checksum */
};

struct fact_key {
    uint64_t kind, cluster_id, index, detail;
};

struct fact {
    UT_hash_handle hh;
    struct fact_key key;
    uint64_t value;
};

/* Each bootstrap, restore and forced cluster begins a run of the specification.
 */
struct cluster_spec {
    uint64_t cluster_id;
    struct raft_validator *raft;
    struct cluster_spec *next;
};

struct fork_oracle {
    struct fact *facts;
    struct cluster_spec *specs;
};

struct fork_oracle *fork_oracle_new(void)
{
    return mem_alloc(1, sizeof(struct fork_oracle));
}

void fork_oracle_free(struct fork_oracle *l)
{
    struct fact *f = l->facts, *next;

    HASH_CLEAR(hh, l->facts);
    for (; f != nullptr; f = next) {
        next = f->hh.next;
        free(f);
    }
    while (l->specs != nullptr) {
        struct cluster_spec *spec = l->specs;

        l->specs = spec->next;
        validate_raft_free(spec->raft);
        free(spec);
    }
    free(l);
}

static struct raft_validator *raft_spec_of(struct scenario *s,
                                           uint64_t cluster_id)
{
    struct cluster_spec *spec = s->fork_oracle->specs;

    while (spec != nullptr && spec->cluster_id != cluster_id) {
        spec = spec->next;
    }
    if (spec == nullptr) {
        spec = mem_alloc(1, sizeof *spec);
        *spec = (struct cluster_spec){cluster_id,
                                      validate_raft_new(&s->cluster->oracle),
                                      s->fork_oracle->specs};
        s->fork_oracle->specs = spec;
    }
    return spec->raft;
}

static struct raft_validator *raft_spec(const struct machine *m)
{
    return raft_spec_of(m->scenario, m->process->flags.cluster_id);
}

void fork_oracle_record_rollback(struct scenario *s)
{
    validate_raft_end(raft_spec_of(s, s->cluster_id));
}

static struct fact_key key_of(const struct machine *m, enum fact_kind kind,
                              raft_index index, uint64_t detail)
{
    return (struct fact_key){kind, m->process->flags.cluster_id, index, detail};
}

static struct fact *find(const struct machine *m, struct fact_key key)
{
    struct fact *f;

    HASH_FIND(hh, m->scenario->fork_oracle->facts, &key, sizeof key, f);
    return f;
}

/* Record a fact. Returns false if it was recorded before with another value. */
static bool record(const struct machine *m, struct fact_key key, uint64_t value)
{
    struct fact *f = find(m, key);

    if (f == nullptr) {
        f = mem_alloc(1, sizeof *f);
        f->key = key;
        f->value = value;
        HASH_ADD(hh, m->scenario->fork_oracle->facts, key, sizeof key, f);
    }
    return f->value == value;
}

static void record_prefix(const struct machine *m, const struct raft_entry *e)
{
    (void)record(m, key_of(m, PREFIX, e->index, e->checksum), 0);
}

/*
 * The first log of an initial member ends with the bootstrap entries. They
 * differ for each bootstrap: they have the keys of new data directories, or a
 * revision from the clock. The first log of another member is empty.
 */
static void check_bootstrap(struct machine *m, const struct raft_entry *last)
{
    struct scenario *s = m->scenario;
    struct fact_key key = key_of(m, BOOTSTRAP, 0, 0);

    s->stats.split_brains +=
        find(m, key) == nullptr && !(s->members & set_of(m));
    if (!record(m, key, last->checksum)) {
        SCENARIO_FAIL(s,
                      "R2: n%u starts in a new cluster that has the id of an "
                      "earlier one, %" PRIx64,
                      m->number, key.cluster_id);
    }
}

/* The entries of a log on disk are bootstrap entries, or were checked when they
 * were appended. */
void fork_oracle_record_start(struct machine *m)
{
    const struct raft_store_content *log = &m->process->start->dir.log;
    struct raft_start start = datadir_start(&m->process->start->dir);

    for (size_t i = 0; i < log->n_entries; i++) {
        record_prefix(m, &log->entries[i]);
    }
    if (m->is_new && log->n_entries > 0) {
        check_bootstrap(m, &log->entries[log->n_entries - 1]);
    }
    validate_raft_start(raft_spec(m), m->process->flags.member_id, &start);
}

void fork_oracle_record_role(struct machine *m)
{
    if (process_leads(m->process)) {
        m->led_term = raft_current_term(node_raft(m->process->node));
    }
}

/* The context of a daemon's effects is the daemon. */
static struct machine *machine_of(void *context)
{
    return ((struct daemon *)context)->config.context;
}

/*
 * Has m committed an entry that its leader does not have? A leader that has
 * committed nothing in its term does not count.
 */
static bool conflicts_with_leader(const struct machine *m)
{
    const struct raft *own = node_raft(m->process->node);
    raft_index i = raft_commit_index(own);

    FOR_MACHINES (other, m->scenario, ALL_MACHINES) {
        const struct process *p = other->process;
        const struct raft *r = process_is_up(p) ? node_raft(p->node) : nullptr;

        if (r != nullptr &&
            p->flags.cluster_id == m->process->flags.cluster_id &&
            p->flags.member_id == raft_leader(own) &&
            raft_current_term(r) == raft_current_term(own) &&
            raft_has_committed_in_term(r) && i >= raft_first_index(r)) {
            return raft_checksum_at(r, i) != raft_checksum_at(own, i);
        }
    }
    return false;
}

bool fork_oracle_has_no_conflict(struct scenario *s)
{
    FOR_MACHINES (m, s, s->members) {
        if (process_is_up(m->process) && conflicts_with_leader(m)) {
            return false;
        }
    }
    return true;
}

static void stepped(void *context, const struct raft_message *message,
                    enum raft_status st)
{
    struct machine *m = machine_of(context);

    if (st != RAFT_OK) {
        TRACE(m->scenario->cluster, "n%u drops %s of %" PRIx64 ": %s",
              m->number, message_name(message->type), message->from,
              raft_status_text(st));
    } else if (message->type == RAFT_READ_INDEX_RESPONSE && !message->reject &&
               /* The core ignores a late response of an earlier leader. */
               message->term ==
                   raft_current_term(node_raft(m->process->node)) &&
               conflicts_with_leader(m)) {
        SCENARIO_FAIL(m->scenario,
                      "R3: n%u gets a read index for another history",
                      m->number);
    }
    fork_oracle_record_role(m);
}

static void check_entry(struct machine *m, const struct raft_entry *e)
{
    if (e->term == m->led_term) {
        record_prefix(m, e);
        m->scenario->stats.forks +=
            !record(m, key_of(m, ENTRY, e->index, e->term), e->checksum);
    } else if (find(m, key_of(m, PREFIX, e->index, e->checksum)) == nullptr) {
        SCENARIO_FAIL(m->scenario,
                      "R3: n%u appends entry %" PRIu64 " of term %" PRIu64
                      " after entries of another history",
                      m->number, e->index, e->term);
    }
}

static void log_append(void *context, const struct raft_ready *rd)
{
    struct machine *m = machine_of(context);

    fork_oracle_record_role(m);
    for (size_t i = 0; i < rd->n_entries; i++) {
        check_entry(m, &rd->entries[i]);
    }
    validate_raft_submit(raft_spec(m), m->process->flags.member_id, rd);
    m->process->effects.log_append(context, rd);
}

/* After a rollback, the real cluster may have two histories. */
static void applied(void *context, const struct raft_entry *e,
                    const struct apply_result *result)
{
    struct machine *m = machine_of(context);
    struct scenario *s = m->scenario;

    if (m->process->flags.cluster_id == s->cluster_id && !s->is_rolled_back) {
        validate_locks_applied(s->locks_validator, m->process->applier, e,
                               result);
    }
}

static void stable(void *context, uint64_t batch)
{
    struct machine *m = machine_of(context);

    if (!m->process->dying) {
        validate_raft_stable(raft_spec(m), m->process->flags.member_id, batch);
    }
}

static void send_messages(void *context, const struct raft_message *messages,
                          size_t n)
{
    struct machine *m = machine_of(context);

    for (size_t i = 0; i < n; i++) {
        validate_raft_send(raft_spec(m), &messages[i]);
    }
    m->process->effects.send(context, messages, n);
}

static void ignore_status(void *context, enum raft_status st)
{
    (void)context;
    (void)st;
}

static void ignore_number(void *context, uint64_t number)
{
    (void)context;
    (void)number;
}

void fork_oracle_observe(void *context, struct node_env *env)
{
    static const struct node_observer observer = {
        .stepped = stepped,
        .restoring = ignore_status,
        .stable = stable,
        .persisted = ignore_number,
        .proposed = ignore_number,
        .applied = applied,
    };
    struct machine *m = context;

    m->process->effects = *env;
    env->observer = &observer;
    env->log_append = log_append;
    env->send = send_messages;
}

void fork_oracle_check_state(struct machine *m)
{
    const struct applier *a = m->process->applier;

    validate_raft_commit(raft_spec(m), m->process->flags.member_id,
                         node_raft(m->process->node));
    if (!record(m, key_of(m, STATE, applier_index(a), applier_checksum(a)),
                applier_digest(a))) {
        SCENARIO_FAIL(m->scenario,
                      "R3: n%u has another state at entry %" PRIu64
                      " than a member with the same log",
                      m->number, applier_index(a));
    }
}
