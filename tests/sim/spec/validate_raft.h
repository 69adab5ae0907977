/*
 * validate_raft.h - trace validation: checks that what the members of one
 * cluster do is a sequence of the actions of tests/spec/raft.h. A step that the
 * specification does not allow fails the oracle.
 *
 * A target reports these events of each member, in the order in which they
 * happen. Members may have any ids. All pointers are borrowed for the call.
 */
#ifndef TESTS_SIM_VALIDATE_RAFT_H
#define TESTS_SIM_VALIDATE_RAFT_H

#include "raft/raft.h"

struct raft_validator;
struct oracle;

/* How often each action was taken. uint64_t only: added up as an array. */
struct raft_actions {
    uint64_t campaign, vote, win, append, store, acknowledge, commit, install;
    uint64_t change_voters, lose, resume, save;
};

/* o gets the failures, and the counts of the actions. */
struct raft_validator *validate_raft_new(struct oracle *o);
void validate_raft_free(struct raft_validator *v);
void validate_raft_show_actions(const char *target,
                                const struct raft_actions *a);

/*
 * A member starts with this content of its disk. The first log that is not
 * empty is the initial log of the cluster.
 */
void validate_raft_start(struct raft_validator *v, raft_id id,
                         const struct raft_start *start);
/* A member's core submits a batch for writing. */
void validate_raft_submit(struct raft_validator *v, raft_id id,
                          const struct raft_ready *rd);
/* Call it before raft_stable(), with the same batch. */
void validate_raft_stable(struct raft_validator *v, raft_id id, uint64_t batch);
void validate_raft_send(struct raft_validator *v, const struct raft_message *m);
/* A member begins to write its state machine, up to this entry, to disk. */
void validate_raft_save(struct raft_validator *v, raft_id id, raft_term term,
                        raft_index index);
/* Check the commit index of a member's core, at any time. */
void validate_raft_commit(struct raft_validator *v, raft_id id,
                          const struct raft *r);
/*
 * A disk of the cluster was rolled back, which no rule of Raft survives. All
 * later events are ignored.
 */
void validate_raft_end(struct raft_validator *v);

#endif
