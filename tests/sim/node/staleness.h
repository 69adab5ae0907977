/*
 * staleness.h - E5: a member's liveness signals are never staler than the bound
 * of server/node/README.md. The oracle sees when entries are committed and
 * applied, and knows nothing of read indexes.
 *
 * A member is behind if an entry was committed more than 3 election timeouts
 * ago, by the slowest clock, and the member
 *
 * - does not know of that commit, or
 * - has not applied the entry, while each quorum has a voter that has been
 *   ahead of the member for that time plus the age of a report.
 *
 * Such a member sends no liveness signal. After 3 more election timeouts it has
 * closed each stream whose client has sent hasleader.
 */
#ifndef TESTS_SIM_STALENESS_H
#define TESTS_SIM_STALENESS_H

#include "raft/raft.h"

struct cluster;
struct process;

/* When each index was reached. */
struct index_times {
    uint64_t *us;    /* by index */
    raft_index last; /* 0: none */
    size_t capacity;
};

/* All indexes after the last one, up to this one, are reached now. */
void index_times_reach(struct index_times *t, raft_index index,
                       uint64_t now_us);
void index_times_release(struct index_times *t);

/* The reports that p has may be older than usual, or come from other voters,
 * as of this time. */
void staleness_suspect_reports(struct process *p, uint64_t at_us);
/* A message of another member arrives, which was sent at that time. */
void staleness_record_arrival(struct process *p, uint64_t sent_us);

/* If p is behind, returns the age of the first entry that it has not applied.
 * Otherwise returns 0. */
uint64_t staleness_behind_us(const struct process *p);
/* p has sent the liveness signal `what`, with this result of
 * staleness_behind_us(). */
void check_staleness(const struct process *p, uint64_t behind_us,
                     const char *what);
/* After a tick of p: check its streams. */
void staleness_tick(struct process *p);

#endif
