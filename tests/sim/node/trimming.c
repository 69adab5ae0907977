/*
 * trimming.c - what members must store of old revisions, and how it is freed.
 */
#include "tests/sim/node/trimming.h"

#include <inttypes.h>
#include <string.h>

#include "server/state/members.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/convergence.h"
#include "tests/sim/system/threads.h"

#define RETRY_US 200000
#define HASH_STEP_ROWS 1000

/* ---- committed entries --------------------------------------------------- */

void trimming_record_entry(struct cluster *c, const struct model_outcome *m)
{
    const struct model_retention *now = &c->model.retention;
    const struct model_retention *was =
        model_retention_at(&c->model, c->model.index - 1);
    bool has_shortened = false;

    if (m->retention == m[-1].retention) {
        return;
    }
    for (size_t i = 0; i < was->n_prefixes; i++) {
        const struct model_prefix *p =
            model_find_prefix(now, was->prefixes[i].prefix);

        has_shortened |=
            p != nullptr && p->compacted > was->prefixes[i].compacted;
    }
    if (now->n_prefixes > was->n_prefixes && c->stats.prefixes_added++ == 0) {
        c->stats.first_prefixes_in_copy += cluster_is_copying(c);
    }
    c->stats.prefixes_removed += now->n_prefixes < was->n_prefixes;
    c->stats.prefixes_compacted += has_shortened && !m->is_own;
    c->stats.prefixes_limited += has_shortened && m->is_own;
    /* Only a quota or a small volume brings the limit below the history of a
     * run. */
    if (has_shortened && m->is_own && !c->options.has_limits &&
        c->options.volume_bytes == 0) {
        oracle_fail(&c->oracle,
                    "E6: entry %" PRIu64 " of the leader compacts a prefix "
                    "that is within its limit",
                    c->model.index);
    }
}

/* ---- the limit and the remedy -------------------------------------------- */

static bool is_running_member(const struct process *p)
{
    return process_is_up(p) &&
           members_find(applier_member_set(p->cluster->reference), p->id) !=
               nullptr;
}

/* A prefix that keeps no more than the cluster cannot free any space. */
static bool is_within_limit(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];
        const struct kv *kv;
        const struct retention *r;
        size_t bytes = 0;

        if (!process_leads(p)) {
            continue;
        }
        kv = applier_kv(p->applier);
        r = kv_retention(kv);
        for (size_t k = 0; k < r->n_prefixes; k++) {
            if (r->prefixes[k].compacted < kv_compacted(kv)) {
                bytes += retained_bytes(&r->prefixes[k]);
            }
        }
        return kv_is_trimmed(kv) && bytes <= (size_t)r->limit_bytes;
    }
    return c->model.retention.n_prefixes == 0;
}

void trimming_expect_limit(struct cluster *c, uint64_t bound_us)
{
    if (c->model.retention.n_prefixes > 0) {
        cluster_expect(c, bound_us, is_within_limit,
                       "the retained history is within its limit");
    }
}

static const struct model_prefix *find_older_prefix(const struct model *m)
{
    for (size_t i = 0; i < m->retention.n_prefixes; i++) {
        if (m->retention.prefixes[i].compacted < m->retention.compacted) {
            return &m->retention.prefixes[i];
        }
    }
    return nullptr;
}

static bool is_first_client_idle(const struct cluster *c)
{
    return c->sessions[0].op == 0;
}

void trimming_free_prefixes(struct cluster *c, uint64_t bound_us)
{
    uint64_t end_us = cluster_now(c) + bound_us;
    const struct model_prefix *p;

    while (!c->oracle.failed && (p = find_older_prefix(&c->model)) != nullptr) {
        struct op op = {.kind = cluster_chance(c, 500000) ? OP_COMPACT_PREFIX
                                                          : OP_REMOVE_PREFIX,
                        .revision = c->model.revision};
        size_t number = c->n_ops;
        const struct op *done;

        memcpy(op.key, p->prefix, sizeof op.key);
        session_start(c, 0, &op);
        cluster_run_until(c, UINT64_MAX, is_first_client_idle);
        done = &c->ops[number];
        if (done->end == OP_DONE) {
            c->stats.prefixes_freed++;
            end_us = cluster_now(c) + bound_us;
        } else if (cluster_now(c) >= end_us) {
            oracle_fail(&c->oracle, "O12: a %s fails after the faults: %s",
                        op_name(op.kind),
                        status_text(c->attempts[done->attempt].answer.status));
        } else {
            cluster_run_until(c, cluster_now(c) + RETRY_US, nullptr);
        }
    }
}

/* ---- the rows of state.db ------------------------------------------------ */

static bool are_all_trimmed(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (is_running_member(p) &&
            (p->saved != c->model.index || !applier_is_compacted(p->applier))) {
            return false;
        }
    }
    return convergence_is_reached(c, nullptr, 0);
}

/* This is the hash of Maintenance/HashKV, with the number of its rows. */
static struct statedb_hash hash_rows(struct process *p)
{
    struct statedb_hash h = {.revision = p->cluster->model.revision};

    threads_enter(p);
    while (!h.done && !p->cluster->oracle.failed) {
        if (statedb_hash(p->start->dir.statedb, &h, HASH_STEP_ROWS) !=
            STATEDB_OK) {
            oracle_fail(&p->cluster->oracle,
                        "E6: n%" PRIu64 " cannot read its rows: %s", p->id,
                        statedb_error(p->start->dir.statedb));
        }
    }
    threads_enter(nullptr);
    return h;
}

static void check_rows(struct cluster *c, uint64_t bound_us)
{
    struct statedb_hash first = {};
    size_t n_rows;

    cluster_expect(c, bound_us, are_all_trimmed,
                   "all members remove the compacted changes");
    n_rows = model_count_stored(&c->model);
    for (unsigned i = 0; i < c->n_slots && !c->oracle.failed; i++) {
        struct process *p = &c->processes[i];
        struct statedb_hash h;

        /* A member finds a corrupt row only when it reads that row. */
        if (!is_running_member(p) || p->corruption.state) {
            continue;
        }
        h = hash_rows(p);
        first = first.done ? first : h;
        c->stats.compared_rows += h.n_rows;
        if (h.n_rows != n_rows || h.sum != first.sum) {
            oracle_fail(&c->oracle,
                        "E6: n%" PRIu64 " stores %zu changes with the hash "
                        "%" PRIx64 ", not %zu with the hash %" PRIx64,
                        p->id, h.n_rows, h.sum, n_rows, first.sum);
        }
    }
}

void trimming_check(struct cluster *c, uint64_t bound_us)
{
    check_rows(c, bound_us);
    if (find_older_prefix(&c->model) != nullptr) {
        trimming_free_prefixes(c, bound_us);
        check_rows(c, bound_us);
    }
}
