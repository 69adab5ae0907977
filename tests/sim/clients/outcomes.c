/*
 * outcomes.c - checks writes with a sequence number, and the outcomes of failed
 * writes.
 */
#include "tests/sim/clients/outcomes.h"

#include <inttypes.h>
#include <stdio.h>

#include "proto/base/bytes.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/observe.h"

void outcomes_add_metadata(const struct op *op, uint64_t cluster_id,
                           struct client_call *a, struct arena *arena)
{
    struct rpc_metadata *m = arena_alloc(arena, 2 * sizeof *m);
    const char *session =
        arena_printf(arena, "%" PRIx64 ".%" PRIx64, (uint64_t)op->session,
                     op->granted_index ^ cluster_id);
    const char *sequence = arena_printf(arena, "%" PRId64, op->sequence);

    ASSERT(a->n_metadata == 0);
    m[0] = (struct rpc_metadata){"pawl-session", slice_of_text(session)};
    m[1] = (struct rpc_metadata){"pawl-sequence", slice_of_text(sequence)};
    a->metadata = m;
    a->n_metadata = 2;
}

void outcomes_record(struct cluster *c, uint64_t attempt,
                     const struct apply_result *result)
{
    const struct attempt *a = &c->attempts[attempt];
    struct op *op = &c->ops[a->op];

    if (a->is_reported_not_applied && result->status == ST_OK) {
        oracle_fail(&c->oracle,
                    "J1: %s #%" PRIu64 " was reported as not applied, and "
                    "entry %" PRIu64 " applies it",
                    op_name(op->kind), a->op, c->model.index);
    }
    c->stats.lock_replays += result->is_replay && op->kind != OP_INCREMENT;
    c->stats.hijack_attempts += op->is_hijack;
    if (!result->is_recorded || result->is_replay) {
        return;
    }
    if (op->is_hijack) {
        oracle_fail(&c->oracle,
                    "J4: entry %" PRIu64 " uses the session of another user",
                    c->model.index);
    }
    op->executed = c->model.index;
    c->stats.increments += op->kind == OP_INCREMENT;
}

/* Has op's entry at this index made a lasting change? */
static bool has_effect(const struct cluster *c, const struct op *op,
                       raft_index index)
{
    const struct model_outcome *m = &c->model.outcomes[index];
    const struct model_pair *pair;
    char key[2 * MODEL_KEY_SIZE];

    if (index == 0 || m->status != ST_OK) {
        return false;
    }
    if (op->kind == OP_PROCLAIM) {
        return m->revision > m[-1].revision;
    }
    if (op->kind != OP_ACQUIRE) {
        return true;
    }
    (void)snprintf(key, sizeof key, "%s/%" PRIx64, op->key, m->lease);
    pair = model_at(&c->model, key, c->model.revision);
    return pair != nullptr && pair->create_revision == m->token;
}

static bool is_true(const struct cluster *c, const struct attempt *a,
                    enum rpc_outcome outcome)
{
    const struct op *op = &c->ops[a->op];
    raft_index executed = op->session != 0 ? op->executed : a->committed;
    bool has_failed_comparison =
        executed != 0 && c->model.outcomes[executed].has_failed_comparison;

    switch (outcome) {
    case RPC_OUTCOME_NOT_APPLIED:
        return !has_effect(c, op, a->committed);
    case RPC_OUTCOME_FAILED: /* once it is executed, no other attempt will be */
        return op->executed != 0 && !has_effect(c, op, op->executed);
    case RPC_OUTCOME_APPLIED:
        return has_effect(c, op, executed) && !has_failed_comparison;
    case RPC_OUTCOME_COMPARISON_FAILED:
        return has_failed_comparison;
    default:
        return true;
    }
}

void outcomes_check(struct process *p, uint64_t attempt,
                    enum rpc_outcome outcome)
{
    static const char *const names[] = {
        [RPC_OUTCOME_NOT_APPLIED] = "not applied",
        [RPC_OUTCOME_FAILED] = "failed",
        [RPC_OUTCOME_APPLIED] = "applied",
        [RPC_OUTCOME_COMPARISON_FAILED] = "a failed comparison",
    };
    struct cluster *c = p->cluster;
    struct attempt *a = &c->attempts[attempt];

    if (outcome == RPC_OUTCOME_NONE || outcome == RPC_OUTCOME_UNKNOWN) {
        return;
    }
    observe_response(p);
    a->is_reported_not_applied = outcome == RPC_OUTCOME_NOT_APPLIED;
    c->stats.outcomes++;
    c->stats.lost_comparisons += outcome == RPC_OUTCOME_COMPARISON_FAILED;
    if (!is_true(c, a, outcome)) {
        oracle_fail(&c->oracle,
                    "J1: n%" PRIu64 " reports %s #%" PRIu64
                    " as %s, which is wrong",
                    p->id, op_name(c->ops[a->op].kind), a->op, names[outcome]);
    }
}
