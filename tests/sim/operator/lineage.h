/*
 * lineage.h - the oracles about histories. They hold whatever the operator has
 * done, also after a rollback.
 *
 * R2  Two clusters never have one id.
 * R3  No log and no state is a mix of two histories. Each log is a prefix of a
 *     log that a leader has written, and equal logs give equal states. A
 *     member that has committed an entry which its leader lacks gets no read
 *     index, and stops.
 *
 * Until one of its disks is rolled back, each cluster is also validated against
 * the specification of Raft (validate_raft.h).
 */
#ifndef TESTS_SIM_LINEAGE_H
#define TESTS_SIM_LINEAGE_H

#include "tests/sim/operator/scenario.h"

struct lineage *lineage_new(void);
void lineage_free(struct lineage *l);

/* The data directory of m is loaded, and its daemon does not exist yet. */
void lineage_note_start(struct machine *m);
/* A disk of the real cluster is rolled back. */
void lineage_note_rollback(struct scenario *s);
/* For struct daemon_config, whose context is the machine. */
void lineage_observe(void *context, struct node_env *env);
/* After each input of a running member. */
void lineage_note_role(struct machine *m);
/* After each iteration of its event loop. */
void lineage_check_state(struct machine *m);
/* Returns false if a running member has committed an entry that its leader
 * lacks, although that leader can commit. */
bool lineage_has_no_conflict(struct scenario *s);

#endif
