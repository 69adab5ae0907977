/*
 * elections.c - records the hold periods of locks, and checks responses against
 * them.
 */
#include "tests/sim/clients/elections.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/locks/waiters.h"
#include "tests/sim/node/cluster.h"

static bool holds(const struct model_lock *l, int64_t token)
{
    for (size_t i = 0; i < l->n_holders; i++) {
        if (l->holders[i].create_revision == token) {
            return true;
        }
    }
    return false;
}

static void end_hold_periods(struct cluster *c, bool is_attack)
{
    struct elections *e = &c->elections;

    for (size_t i = e->first_open; i < e->n; i++) {
        struct hold_period *t = &e->hold_periods[i];

        if (t->last == 0 && !holds(&c->model.locks[t->lock], t->token)) {
            t->last = c->model.index;
            t->end_us = cluster_now(c);
            t->broken = is_attack;
            c->stats.locks_broken += is_attack;
        }
        e->first_open += i == e->first_open && t->last != 0;
    }
}

static void begin_hold_period(struct cluster *c, size_t lock, int64_t token)
{
    struct elections *e = &c->elections;

    for (size_t i = e->first_open; i < e->n; i++) {
        if (e->hold_periods[i].lock == lock &&
            e->hold_periods[i].token == token) {
            return;
        }
    }
    if (e->n == e->capacity) {
        e->capacity = 2 * e->capacity + 16;
        e->hold_periods = raft_mem_realloc(e->hold_periods, e->capacity,
                                           sizeof *e->hold_periods);
    }
    ASSERT(e->hold_periods != nullptr);
    e->hold_periods[e->n++] = (struct hold_period){.lock = lock,
                                                   .token = token,
                                                   .first = c->model.index,
                                                   .begin_us = cluster_now(c)};
    c->stats.joint_grants += c->model.locks[lock].n_holders > 1;
}

void elections_record(struct cluster *c, const struct model_outcome *m,
                      bool is_attack)
{
    c->stats.attacks += is_attack;
    c->stats.attacks_rejected += m->status == ST_LOCK_LEASE_IMMUTABLE ||
                                 m->status == ST_DUPLICATE_LOCK_KEY;
    c->stats.modes_rejected += m->status == ST_LOCK_MODE_MISMATCH ||
                               m->status == ST_SHARED_LOCK_READ_ONLY;
    c->stats.guarded += m->status == ST_GUARDED;
    end_hold_periods(c, is_attack);
    for (size_t i = 0; i < c->model.n_locks; i++) {
        const struct model_lock *l = &c->model.locks[i];

        for (size_t k = 0; k < l->n_holders; k++) {
            begin_hold_period(c, i, l->holders[k].create_revision);
        }
    }
}

static const struct hold_period *find(const struct cluster *c, const char *name,
                                      int64_t token)
{
    const struct elections *e = &c->elections;

    for (size_t i = e->n; i > 0; i--) {
        const struct hold_period *t = &e->hold_periods[i - 1];

        if (t->token == token &&
            strcmp(c->model.locks[t->lock].name, name) == 0) {
            return t;
        }
    }
    return nullptr;
}

static bool is_open_at(const struct hold_period *t, raft_index index)
{
    return t != nullptr && t->first <= index &&
           (t->last == 0 || t->last > index);
}

static void check_holders(const struct process *p, size_t lock)
{
    struct cluster *c = p->cluster;
    const char *name = c->model.locks[lock].name;
    raft_index index = applier_index(p->applier);
    struct lock_state state;
    size_t n = 0;

    for (size_t i = 0; i < c->elections.n; i++) {
        const struct hold_period *t = &c->elections.hold_periods[i];

        n += t->lock == lock && is_open_at(t, index);
    }
    lock_inspect(applier_locks(p->applier), slice_of_text(name), &state);
    if (state.holders != n) {
        oracle_fail(&c->oracle,
                    "O10: at entry %" PRIu64 ", %s has %zu holders at n%" PRIu64
                    ", and %zu in the model",
                    index, name, state.holders, p->id, n);
    }
}

static void check_waiter(void *context, const struct waiter_options *options,
                         struct slice key, int64_t token)
{
    const struct process *p = context;
    struct cluster *c = p->cluster;
    int64_t revision = kv_revision(applier_kv(p->applier));
    char name[MODEL_KEY_SIZE];
    struct model_pair oldest;
    struct kv_change pair;

    (void)snprintf(name, sizeof name, "%.*s", (int)options->name.size,
                   (const char *)options->name.data);
    if (!kv_get(applier_kv(p->applier), key, &pair) ||
        pair.create_revision != token ||
        (is_open_at(find(c, name, token), applier_index(p->applier)) &&
         (!options->after_all_keys ||
          (model_oldest(&c->model, name, revision, &oldest) &&
           oldest.create_revision == token)))) {
        oracle_fail(&c->oracle,
                    "O12: a call at n%" PRIu64
                    " waits forever for %s: token %" PRId64
                    " holds it or is gone",
                    p->id, name, token);
    }
}

void elections_check_member(struct process *p)
{
    raft_index index = applier_index(p->applier);

    if (p->corruption.diverged || !applier_is_settled(p->applier) ||
        index > p->cluster->model.index || index == p->locks_checked) {
        return;
    }
    p->locks_checked = index;
    for (size_t i = 0; i < p->cluster->model.n_locks; i++) {
        check_holders(p, i);
    }
    waiters_each_waiting(p->daemon->api->waiters, check_waiter, p);
}

bool elections_is_broken(const struct cluster *c, const char *name,
                         int64_t token)
{
    const struct hold_period *t = find(c, name, token);

    return t != nullptr && t->broken;
}

void elections_check_grant(struct cluster *c, const struct process *p,
                           const char *name, int64_t token, uint64_t fresh_ms)
{
    const struct run_options *o = &c->options;
    const struct hold_period *t = find(c, name, token);
    /* The member's clock may be slow, and is read only once per tick. */
    uint64_t late_us = fresh_ms * 1000 * 100 / (100 - o->drift_percent) +
                       2 * o->tick_us * 100 / (100 - o->drift_percent);

    if (t == nullptr) {
        oracle_fail(&c->oracle,
                    "O10: n%" PRIu64 " grants %s with token %" PRId64
                    ", which never held it",
                    p->id, name, token);
    } else if (t->end_us != 0 && !t->broken &&
               t->end_us + late_us < cluster_now(c)) {
        oracle_fail(&c->oracle,
                    "I7: n%" PRIu64 " grants %s with token %" PRId64
                    " at %" PRIu64 " us, which ended at %" PRIu64 " us",
                    p->id, name, token, cluster_now(c), t->end_us);
    }
}

/* ---- Proclaim, Leader, Observe ------------------------------------------- */

void elections_check_proclaim(struct cluster *c, const struct op *op,
                              int64_t revision, bool succeeded)
{
    const struct model_pair *x = model_at(&c->model, op->key, revision);
    bool leads = x != nullptr && x->create_revision == op->token;

    if (succeeded != leads ||
        (succeeded &&
         (x->mod_revision != revision ||
          x->value != model_value(op->value, strlen(op->value))))) {
        oracle_fail(&c->oracle,
                    "O10: Proclaim of %s with token %" PRId64
                    " %s at revision %" PRId64 ", which is wrong",
                    op->key, op->token, succeeded ? "succeeds" : "fails",
                    revision);
    }
    c->stats.proclaims += succeeded;
    c->stats.late_proclaims += !succeeded;
}

void elections_check_leader(struct cluster *c, const char *name,
                            const V3electionpb__LeaderResponse *rs)
{
    struct model_pair leader;

    if (rs->header->revision > c->model.revision ||
        !model_oldest(&c->model, name, rs->header->revision, &leader) ||
        !model_is_pair(&leader, rs->kv)) {
        oracle_fail(&c->oracle,
                    "O10: at revision %" PRId64 " %.*s with token %" PRId64
                    " is not the leader of %s",
                    rs->header->revision, (int)rs->kv->key.len,
                    (const char *)rs->kv->key.data, rs->kv->create_revision,
                    name);
    }
}

void elections_check_vacancy(struct cluster *c, const char *name,
                             int64_t revision)
{
    struct model_pair leader;

    while (revision <= c->model.revision &&
           model_oldest(&c->model, name, revision, &leader)) {
        revision++;
    }
    if (revision > c->model.revision) {
        oracle_fail(&c->oracle,
                    "O10: %s has had a leader all the time, and Leader returns "
                    "none",
                    name);
    }
}

void elections_check_observed(struct cluster *c, struct observed *o,
                              const V3electionpb__LeaderResponse *rs)
{
    int64_t created = rs->kv->create_revision, changed = rs->kv->mod_revision;
    char key[MODEL_KEY_SIZE];
    int order;
    bool is_newer, is_same;

    (void)snprintf(key, sizeof key, "%.*s", (int)rs->kv->key.len,
                   (const char *)rs->kv->key.data);
    order = created != o->create_revision
                ? (created > o->create_revision) * 2 - 1
                : strcmp(key, o->key);
    is_newer = order > 0 || (order == 0 && changed > o->mod_revision);
    is_same = order == 0 && changed == o->mod_revision;
    elections_check_leader(c, o->name, rs);
    if (!is_newer && !(is_same && o->is_first)) {
        oracle_fail(&c->oracle,
                    "O10: an observer of %s receives token %" PRId64
                    " of revision %" PRId64 " after %" PRId64 " of %" PRId64,
                    o->name, created, changed, o->create_revision,
                    o->mod_revision);
    }
    o->is_first = false;
    memcpy(o->key, key, sizeof key);
    o->create_revision = created;
    o->mod_revision = changed;
    c->stats.observed++;
}
