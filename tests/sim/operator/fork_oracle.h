/*
 * fork_oracle.h - the oracles that detect forked or mixed histories. They hold
 * whatever the operator has done, also after a rollback.
 *
 * R2  Two clusters never have one id.
 * R3  No log and no state is a mix of two histories. Each log is a prefix of a
 *     log that a leader has written, and equal logs give equal states. A
 *     member that has committed an entry which its leader does not have gets no
 *     read index, and stops.
 *
 * Until one of its disks is rolled back, each cluster is also validated against
 * the specification of Raft (validate_raft.h).
 */
#ifndef TESTS_SIM_FORK_ORACLE_H
#define TESTS_SIM_FORK_ORACLE_H

#include "tests/sim/operator/scenario.h"

struct fork_oracle *fork_oracle_new(void);
void fork_oracle_free(struct fork_oracle *l);

/* The data directory of m is loaded, and its daemon does not exist yet. */
void fork_oracle_record_start(struct machine *m);
/* A disk of the real cluster is rolled back. */
void fork_oracle_record_rollback(struct scenario *s);
/* For struct daemon_config, whose context is the machine. */
void fork_oracle_observe(void *context, struct node_env *env);
/* Call this after each input of a running member. */
void fork_oracle_record_role(struct machine *m);
/* Call this after each iteration of its event loop. */
void fork_oracle_check_state(struct machine *m);
/*
 * Returns false if a running member has committed an entry that its leader does
 * not have, although that leader can commit.
 */
bool fork_oracle_has_no_conflict(struct scenario *s);

#endif
