/*
 * elections.h - who holds each lock or leads each election, and since when,
 * according to the committed log. All lock and election services use the same
 * queues.
 */
#ifndef TESTS_SIM_ELECTIONS_H
#define TESTS_SIM_ELECTIONS_H

#include <stddef.h>
#include <stdint.h>

#include "etcd/v3election.pb-c.h"
#include "tests/sim/model/model.h"

struct cluster;
struct op;
struct process;

/* The period during which one key held a lock. */
struct hold_period {
    size_t lock; /* index into the model's locks */
    int64_t token;
    /* The entries that began and ended it; last is 0 while it continues. */
    raft_index first, last;
    uint64_t begin_us;
    uint64_t end_us; /* 0: it holds the lock now */
    /*
     * A plain delete or a break ended the period, which its client cannot
     * predict.
     */
    bool broken;
};

struct elections {
    struct hold_period *hold_periods;
    size_t n, capacity;
    size_t first_open; /* all earlier periods have ended */
};

/*
 * Record a committed entry. is_attack is true for a plain write to a lock
 * queue, or a request that breaks a lock.
 */
void elections_record(struct cluster *c, const struct model_outcome *m,
                      bool is_attack);
/*
 * Check a member after an event loop iteration. O10: its locks have the holders
 * of the model, so never more than their modes allow. O12: none of its calls is
 * still pending although its key holds the lock or is gone.
 */
void elections_check_member(struct process *p);
/* True if a plain delete or a break has ended this grant. */
bool elections_is_broken(const struct cluster *c, const char *name,
                         int64_t token);
/*
 * Check a response which tells a client that it holds a lock or leads an
 * election. This must be true, or have been true until a moment ago: the member
 * confirmed the lease up to fresh_ms earlier, by its own clock.
 */
void elections_check_grant(struct cluster *c, const struct process *p,
                           const char *name, int64_t token, uint64_t fresh_ms);
/* A Proclaim was applied at that revision: it succeeds exactly if the key is
 * still that of the leader. */
void elections_check_proclaim(struct cluster *c, const struct op *op,
                              int64_t revision, bool succeeded);
/*
 * Check that a response of Leader or Observe has the leader's key-value pair at
 * the response's revision.
 */
void elections_check_leader(struct cluster *c, const char *name,
                            const V3electionpb__LeaderResponse *rs);
/*
 * Leader responded that there is no leader. This must be true at the given
 * revision or a later one.
 */
void elections_check_vacancy(struct cluster *c, const char *name,
                             int64_t revision);

/* What an observing client has received so far, from any member. */
struct observed {
    char name[MODEL_KEY_SIZE];
    bool is_first;            /* the next response is its stream's first */
    char key[MODEL_KEY_SIZE]; /* orders keys that one transaction created */
    int64_t create_revision, mod_revision;
};

/* Leaders come in order, and so do the values of each. */
void elections_check_observed(struct cluster *c, struct observed *o,
                              const V3electionpb__LeaderResponse *rs);

#endif
