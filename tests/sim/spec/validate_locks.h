/*
 * validate_locks.h - trace validation: checks that a run is a sequence of the
 * actions of tests/spec/locks.h.
 *
 * After each entry, the validator reads the result, the leases and the lock
 * queues of a real applier, and takes the actions that explain them. The run
 * fails if a guard rejects an action, if a property is violated, or if the two
 * states differ afterwards. The validator does not use the simulator's model.
 */
#ifndef TESTS_SIM_VALIDATE_LOCKS_H
#define TESTS_SIM_VALIDATE_LOCKS_H

#include "server/state/applier.h"

struct oracle;

/* The actions that were taken. uint64_t only: they are added up as an array. */
struct locks_validator_stats {
    uint64_t steps, grants, tokens_accepted, expiries, replays, recoveries;
};

struct locks_validator_config {
    struct oracle *oracle; /* gets the failures */
    struct locks_validator_stats *stats;
    bool has_recoveries; /* keep the earlier states, to go back to them */
    /* Returns true if a client relies on this grant now, by its own clock. */
    bool (*is_relied_on)(void *context, int64_t lease, int64_t token);
    void *context;
};

/* The configuration is copied, and its pointers must outlive the validator. */
struct locks_validator *
validate_locks_new(const struct locks_validator_config *config);
void validate_locks_free(struct locks_validator *v);

/* An applier has applied e completely. An entry that another member of the
 * cluster has applied before is ignored. */
void validate_locks_applied(struct locks_validator *v, struct applier *a,
                            const struct raft_entry *e,
                            const struct apply_result *result);
/* A client has received a grant of the lock `name`. */
void validate_locks_granted(struct locks_validator *v, const char *name,
                            int64_t token);

/* The cluster is stopped, and the next one is recovered from older data. */
void validate_locks_stop(struct locks_validator *v);
/* The first member of a new cluster has loaded its state. Without a call of
 * validate_locks_stop(), the cluster must continue with the newest data. */
void validate_locks_start(struct locks_validator *v, struct applier *a);

/* Print the sums of many runs as one line that begins with `target`. */
void validate_locks_show_stats(const char *target,
                               const struct locks_validator_stats *sum);

#endif
