/*
 * trimming.h - the space that old revisions use: members remove exactly what is
 * compacted, the leader keeps retained prefixes within their limit, and an
 * operator can free their history.
 */
#ifndef TESTS_SIM_TRIMMING_H
#define TESTS_SIM_TRIMMING_H

#include <stdint.h>

struct cluster;
struct model_outcome;

/* The model has just applied an entry with this outcome. */
void trimming_record_entry(struct cluster *c, const struct model_outcome *m);

/* For the following functions, the faults must be over and the clients idle.
 * bound_us is the time for one step. */

/* O12: the leader compacts the prefixes until they are within their limit. */
void trimming_expect_limit(struct cluster *c, uint64_t bound_us);
/* Compact or remove each prefix that keeps more history than the cluster. */
void trimming_free_prefixes(struct cluster *c, uint64_t bound_us);
/* E6: all members store the same rows, and as many as the model needs. That
 * must also hold after trimming_free_prefixes(), which this function calls. */
void trimming_check(struct cluster *c, uint64_t bound_us);

#endif
