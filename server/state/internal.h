/*
 * internal.h - the state of the applier, and the functions that its files
 * share. Calls go one way:
 *
 *     applier.c                                    the steps of an entry
 *     command.c                                    the checks of a command
 *     session.c, level.c, previous.c
 *     commandtable.c                               a row for each kind
 *     keycommand.c, admincommand.c, leasecommand.c, alarm.c
 *     changes.c                                    records the changes
 */
#ifndef PAWL_STATE_INTERNAL_H
#define PAWL_STATE_INTERNAL_H

#include "proto/base/bytes.h"
#include "server/state/applier.h"
#include "server/state/changeset.h"
#include "server/state/commandtable.h"
#include "server/state/members.h"

/* A changeset that was taken and is not persisted yet, with the revision of the
 * store at its index. */
struct mark {
    raft_index index;
    int64_t revision;
    uint64_t n_removals; /* applier.n_removals when the changeset was taken */
};

struct applier {
    uint64_t self, incarnation; /* see applier_set_self(); 0: not set */

    /*
     * The feature level of the cluster, and the limit of applier_limit_level().
     */
    unsigned level, level_max;

    struct kv *kv;
    /* The last entry that has requested the values it needs from the cache. */
    raft_index wanted_index;
    struct leases *leases;
    struct locks *locks;
    struct guards guards;
    struct auth *auth;
    /* The time and user of each revision (revmeta.h). */
    struct revmeta *revmeta;
    /* The revision metadata for the changes of the entry in progress. Its user
     * is in the arena of that entry. Its uptime carries over from entry to
     * entry. */
    struct revmeta_record current_revmeta;
    struct members members;
    struct alarm *alarms; /* as applier_alarms() returns them */
    size_t n_alarms;
    /* The index of the last applied entry. */
    raft_index index;
    raft_term term; /* term of the entry at index, or of the one in progress */
    uint64_t checksum; /* checksum of the same entry */
    uint64_t digest;   /* digest of the state at index */
    /* The changes since applier_take_changes(). Their digest includes the entry
     * in progress. */
    struct changeset *changes;
    raft_index taken;  /* the index of the last changeset that was taken */
    size_t n_recorded; /* how many of kv_changes() are in the changeset */
    /* The work that the next step continues, in addition to an unfinished
     * delete in the store. At most one of these two is set. */
    struct txn_result *txn; /* a transaction with operations left */
    int64_t revoking;       /* a lease with keys left to delete */
    /* The command in progress, if its outcome is to be recorded; or NULL. */
    const Pawl__Command__V1__Command *sequenced;
    raft_index lookahead_index; /* see applier_look_ahead() */
    /* The rows that compaction has removed since the start: how many were added
     * to changesets, taken with them, and deleted from state.db. */
    uint64_t n_removals, n_removals_taken, n_removals_persisted;
    struct mark *marks; /* changesets taken but not persisted, in order */
    size_t n_marks, marks_capacity;
    struct applier_stats stats;
};

/* ---- changes.c ----------------------------------------------------------- */

/* Add a row of the current entry to the changeset and to the digest. */
void applier_record(struct applier *a, const struct changeset_row *row);
/* Take the wall-clock time, the uptime and the user from a command, before it
 * changes anything. */
void applier_set_revmeta(struct applier *a,
                         const Pawl__Command__V1__Command *c);
/* Record the current metadata for a revision, and count n more changes for
 * it. */
void applier_record_revision(struct applier *a, int64_t revision, size_t n);
/* Process the new changes of keys: add them to the changeset, and update the
 * keys of leases and the lock queues. */
void applier_record_keys(struct applier *a);
/* Set the error message of `out` from `why`, and return ST_COMMAND_NOT_APPLIED.
 */
enum status command_reject(const char *why, struct arena *arena,
                           struct apply_result *out);

/* ---- alarm.c ------------------------------------------------------------- */

command_apply_fn command_alarm;

/* ---- command.c ----------------------------------------------------------- */

/* Check and execute a command. c is NULL if the entry could not be decoded. */
void command_apply(struct applier *a, const Pawl__Command__V1__Command *c,
                   struct arena *arena, struct apply_result *out);

/* ---- keycommand.c -------------------------------------------------------- */

command_apply_fn command_put, command_delete_range, command_txn,
    command_compact, command_retention, command_skip_revisions;
command_want_values_fn command_want_values_of_put, command_want_values_of_txn;
command_want_previous_fn command_want_previous_of_put,
    command_want_previous_of_delete, command_want_previous_of_txn;
command_summarize_fn command_summarize_delete, command_summarize_txn;
command_replay_fn command_replay_put, command_replay_delete, command_replay_txn;

/* ---- admincommand.c ------------------------------------------------------ */

command_apply_fn command_auth, command_login, command_login_renewal,
    command_guard, command_member_publish;
command_summarize_fn command_summarize_guard;
command_replay_fn command_replay_guard;
/* Returns the message of the error st, with the prefix and the lock of g. */
const char *command_describe_guard(enum status st, const struct guard *g,
                                   struct arena *arena);
void configuration_apply(struct applier *a, const struct raft_entry *e,
                         struct arena *arena, struct apply_result *out);

/* ---- leasecommand.c ------------------------------------------------------ */

command_apply_fn command_lease_grant, command_lease_revoke,
    command_lease_checkpoint, command_lock_acquire, command_lock_release;
command_summarize_fn command_summarize_grant, command_summarize_release;
command_replay_fn command_replay_grant, command_replay_release;
command_lookahead_fn command_lookahead_revoke, command_lookahead_release,
    command_lookahead_orphans;
/* Delete keys of a->revoking until the step has used up its work budget. The
 * lease is removed together with its last key. */
void command_continue_revoke(struct applier *a, struct arena *arena,
                             struct apply_result *out);
/*
 * After a recovery from the loss of a quorum or from a backup, mark every lease
 * as orphaned (lease.h).
 */
void command_orphan_leases(struct applier *a);

/* ---- level.c ------------------------------------------------------------- */

/* Raise the feature level of the cluster to that of the current command, if
 * that is higher. */
void applier_raise_level(struct applier *a, unsigned level);

/* ---- session.c ----------------------------------------------------------- */

/* Check a command that has a sequence number. Returns true if it is to be
 * executed. Otherwise out has its result: an error, or a replay. */
bool session_admit(struct applier *a, const Pawl__Command__V1__Command *c,
                   struct arena *arena, struct apply_result *out);
/* Record the outcome of a->sequenced in its slot, after its last step.
 * revision_before is the revision of the store before the entry. */
void session_record(struct applier *a, int64_t revision_before,
                    struct arena *arena, struct apply_result *out);
/* Add the changed session slots to the changeset, just before it is taken. */
void sessions_store(struct applier *a);
/* Assert the invariants of the session of this lease. */
void session_check(const struct applier *a, int64_t lease);

#endif
