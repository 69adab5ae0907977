/*
 * elections.c - tenures, and responses compared with them.
 */
#include "tests/sim/clients/elections.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/sim/node/cluster.h"

void elections_note(struct cluster *c, const struct model_outcome *m,
                    bool is_attack)
{
    struct elections *e = &c->elections;

    c->figures.attacks += is_attack;
    c->figures.attacks_refused +=
        m->status == ST_LOCK_KEY_LEASE || m->status == ST_LOCK_KEY_TWICE;
    for (size_t i = 0; i < c->model.n_locks; i++) {
        int64_t token = c->model.locks[i].holder_token;
        struct tenure *last =
            e->newest[i] > 0 ? &e->tenures[e->newest[i] - 1] : NULL;

        if (last != NULL && last->end_us == 0) {
            if (last->token == token) {
                continue;
            }
            last->end_us = cluster_now(c);
            last->broken = is_attack;
            c->figures.locks_broken += is_attack;
        }
        if (token == 0) {
            continue;
        }
        if (e->n == e->room) {
            e->room = 2 * e->room + 16;
            e->tenures =
                raft_mem_realloc(e->tenures, e->room, sizeof *e->tenures);
        }
        ASSERT(e->tenures != NULL);
        e->tenures[e->n++] = (struct tenure){.lock = i, .token = token};
        e->newest[i] = e->n;
    }
}

static const struct tenure *find(const struct cluster *c, const char *name,
                                 int64_t token)
{
    const struct elections *e = &c->elections;

    for (size_t i = e->n; i > 0; i--) {
        const struct tenure *t = &e->tenures[i - 1];

        if (t->token == token &&
            strcmp(c->model.locks[t->lock].name, name) == 0) {
            return t;
        }
    }
    return NULL;
}

bool elections_is_broken(const struct cluster *c, const char *name,
                         int64_t token)
{
    const struct tenure *t = find(c, name, token);

    return t != NULL && t->broken;
}

void elections_check_grant(struct cluster *c, const struct process *p,
                           const char *name, int64_t token, uint64_t fresh_ms)
{
    const struct run_options *o = &c->options;
    const struct tenure *t = find(c, name, token);
    /* Its clock may be slow, and it looks at it once a tick. */
    uint64_t late_us = fresh_ms * 1000 * 100 / (100 - o->drift_percent) +
                       2 * o->tick_us * 100 / (100 - o->drift_percent);

    if (t == NULL) {
        oracle_fail(&c->oracle,
                    "O10: n%" PRIu64 " grants %s with token %" PRId64
                    ", which never was the oldest",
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
    bool leads = x != NULL && x->create_revision == op->token;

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
    c->figures.proclaims += succeeded;
    c->figures.late_proclaims += !succeeded;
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
    c->figures.observed++;
}
