/*
 * outcomes.h - writes with a sequence number, and what a member claims about a
 * write that has failed (docs/develop/exactly-once.md). Increments, and most
 * releases and proclamations, have a sequence number.
 */
#ifndef TESTS_SIM_OUTCOMES_H
#define TESTS_SIM_OUTCOMES_H

#include "server/state/applier.h"
#include "tests/sim/clients/session.h"
#include "tests/sim/system/calls.h"

/*
 * Add the session and the sequence number of op to the metadata of the request.
 */
void outcomes_add_metadata(const struct op *op, uint64_t cluster_id,
                           struct client_call *a, struct arena *arena);
/*
 * Record the model's newest entry, which belongs to this attempt; result comes
 * from the real applier. Only one entry of an operation may be executed, and an
 * entry that was reported as not applied must not succeed.
 */
void outcomes_record(struct cluster *c, uint64_t attempt,
                     const struct apply_result *result);
/* The call of this attempt has failed with that outcome, which must be true. */
void outcomes_check(struct process *p, uint64_t attempt,
                    enum rpc_outcome outcome);

#endif
