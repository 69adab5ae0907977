/*
 * internal.h - the applier's state, and its parts: applier.c takes entries and
 * gives changes to state.db, the other files make the changes of a command.
 */
#ifndef PAWL_STATE_INTERNAL_H
#define PAWL_STATE_INTERNAL_H

#include "proto/base/bytes.h"
#include "server/state/applier.h"
#include "server/state/changeset.h"
#include "server/state/members.h"

/* A changeset that was taken: the store's revision at its index. */
struct mark {
    raft_index index;
    int64_t revision;
    uint64_t n_removals; /* as in the applier, when it was taken */
};

struct applier {
    uint64_t self, incarnation; /* 0: not known */
    unsigned level, level_max;  /* of the state; of applier_limit_level() */
    struct kv *kv;
    raft_index previous_wanted; /* the last entry given to previous_want() */
    struct leases *leases;
    struct locks *locks;
    struct guards guards;
    struct auth *auth;
    struct stamps *stamps;
    /* For the changes of the entry in progress; the user is in its arena. The
     * uptime continues from entry to entry. */
    struct stamp stamp;
    struct members members;
    struct alarm *alarms; /* as applier_alarms() returns them */
    size_t n_alarms;
    raft_index index;
    raft_term term;    /* of the entry at index, or of the one being applied */
    uint64_t checksum; /* of the same entry */
    uint64_t digest;   /* of the state at index */
    /* Gathered since the last take; its digest includes the entry in progress.
     */
    struct changeset *changes;
    raft_index taken; /* index at the last take */
    size_t n_noted;   /* kv_changes() that were noted already */
    /* What the next step of the entry in progress continues, beside a delete of
     * the store. At most one is set. */
    struct txn_result *txn; /* it has operations left */
    int64_t revoking;       /* this lease has keys left */
    /* The command in progress, if its outcome is to be recorded; or NULL. */
    const Pawl__Command__V1__Command *sequenced;
    raft_index foreseen; /* see applier_foresee() */
    /* Of compaction, since the start: given to changesets, taken with them, and
     * deleted in state.db. */
    uint64_t n_removals, n_removals_taken, n_removals_persisted;
    struct mark *marks; /* taken and not yet persisted, in order */
    size_t n_marks, marks_capacity;
    struct applier_figures figures;
};

/* ---- note.c -------------------------------------------------------------- */

/* The row is of the entry that is being applied. */
void applier_note(struct applier *a, const struct changeset_row *row);
/* Take the times and the user of a command, before it changes anything. */
void applier_stamp(struct applier *a, const Pawl__Command__V1__Command *c);
/* Give them to a revision that has n more changes. applier_note_keys() does it.
 */
void applier_stamp_revision(struct applier *a, int64_t revision, size_t n);
/* Leases and locks follow the keys; the changeset gets what changed. */
void applier_note_keys(struct applier *a);
/* ST_NOT_APPLIED, with this text. */
enum status command_refuse(const char *why, struct arena *arena,
                           struct applied *out);

/* ---- alarm.c ------------------------------------------------------------- */

void command_alarm(struct applier *a, const Etcdserverpb__AlarmRequest *rq,
                   struct applied *out);
/* ST_CORRUPT or ST_NO_SPACE if an alarm refuses the command. */
enum status alarms_check(const struct applier *a,
                         const Pawl__Command__V1__Command *c);

/* ---- command.c ----------------------------------------------------------- */

/* Before the entry begins: see txn_has_values(). */
bool command_has_values(struct applier *a, const Pawl__Command__V1__Command *c,
                        size_t *work);
/* c NULL: the entry does not parse. */
void command_apply(struct applier *a, const Pawl__Command__V1__Command *c,
                   struct arena *arena, struct applied *out);
void configuration_apply(struct applier *a, const struct raft_entry *e,
                         struct arena *arena, struct applied *out);

/* ---- leasecommand.c ------------------------------------------------------ */

/* user, here and below: auth_user_id() of the command. It owns a new lease. */
enum status command_lease_grant(struct applier *a, uint64_t user,
                                const Pawl__Command__V1__LeaseGrant *rq,
                                struct applied *out);
enum status command_lease_revoke(struct applier *a,
                                 const Pawl__Command__V1__LeaseRevoke *rq,
                                 struct arena *arena, struct applied *out);
enum status
command_lease_checkpoint(struct applier *a,
                         const Pawl__Command__V1__LeaseCheckpoint *rq,
                         struct arena *arena, struct applied *out);
enum status command_lock_acquire(struct applier *a, uint64_t user,
                                 const Pawl__Command__V1__LockAcquire *rq,
                                 struct arena *arena, struct applied *out);
enum status command_lock_release(struct applier *a,
                                 const Pawl__Command__V1__LockRelease *rq,
                                 struct arena *arena, struct applied *out);
/* Delete keys of a->revoking until the step is full. The lease ends with its
 * last key. */
void command_continue_revoke(struct applier *a);
/* After a recovery: make every lease an orphaned one (lease.h). */
void command_orphan_leases(struct applier *a);

/* ---- level.c ------------------------------------------------------------- */

/* A command of this level is being applied. */
void applier_raise_level(struct applier *a, unsigned level);

/* ---- session.c ----------------------------------------------------------- */

/* For a command with a sequence. True: execute it. False: out has its result.
 */
bool session_admit(struct applier *a, const Pawl__Command__V1__Command *c,
                   struct arena *arena, struct applied *out);
/* After the last step of a->sequenced. revision_before: of the store. */
void session_record(struct applier *a, int64_t revision_before,
                    struct arena *arena, struct applied *out);
/* Before a lease ends: note the removal of its slots. */
void session_end(struct applier *a, int64_t lease);
/* Before the changeset is taken: add the slots that have changed. */
void sessions_store(struct applier *a);
/* Assert the invariants of the session of this lease. */
void session_check(const struct applier *a, int64_t lease);

#endif
