/*
 * guide.h - the procedures of docs/operate/members.md and
 * docs/recover/recovery.md. Each lets simulated time pass until it is complete,
 * and fails the run (R4) if its result is not the one that the guide promises.
 * After a failure they return immediately.
 */
#ifndef TESTS_SIM_GUIDE_H
#define TESTS_SIM_GUIDE_H

#include "tests/sim/operator/scenario.h"

/* End all partitions. Then each of scenario.members must become a voter, and
 * have all promised writes; a write must succeed, and each lock must be
 * granted. */
void guide_expect_health(struct scenario *s);

/*
 * If the scenario's members wait for requests, run 'pawld --init' on one or two
 * of these machines, which are empty.
 */
void guide_request_cluster(struct scenario *s, unsigned set);
/* Create a cluster on these machines, which are empty. */
void guide_bootstrap(struct scenario *s, unsigned set);
/* Run 'pawlctl member add' for m, which is not a member, and start it empty. */
void guide_add_member(struct scenario *s, struct machine *m);
/* Like guide_add_member(), but returns as soon as m is started. */
void guide_begin_add(struct scenario *s, struct machine *m);
/* Like guide_add_member(), but m stays a learner until guide_promote(). */
void guide_add_learner(struct scenario *s, struct machine *m);
void guide_promote(struct scenario *s, struct machine *m);
/*
 * Start m, a member that has lost its data, empty and with
 * --initial-cluster-state existing unless the scenario's members share their
 * flags. set has all members, for --initial-cluster.
 */
void guide_rejoin(struct scenario *s, struct machine *m, unsigned set);

/* 'pawlctl snapshot save', as the last of scenario.backups. */
void guide_save_backup(struct scenario *s);
/* 'pawlctl freeze', or 'pawlctl alarm disarm'. */
void guide_set_frozen(struct scenario *s, bool is_frozen);

/* Restore a backup on m as a cluster of one, but let its --initial-cluster name
 * the listed machines. m stays down, and no other machine is touched. */
void guide_restore_alone(struct scenario *s, unsigned backup, struct machine *m,
                         unsigned listed);

/*
 * The recoveries. Each stops all machines first. Those outside of the new
 * cluster keep their disks, and stay down unless they are in
 * scenario.old_members.
 */
/*
 * Start m, which has the data of a member, with --force-new-cluster. The flag
 * stays on its command line.
 */
void guide_force(struct scenario *s, struct machine *m);
/* Restore a backup. set has the initial members of the new cluster. */
void guide_restore_backup(struct scenario *s, unsigned backup, unsigned set);
void guide_restore_state(struct scenario *s, struct machine *source,
                         unsigned set);
/* Freeze the cluster, save a backup, and restore it with --keep-revisions. */
void guide_migrate(struct scenario *s, unsigned set);

#endif
