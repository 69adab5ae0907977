/*
 * commandtable.h - the properties and handlers of each kind of command.
 * commandtable.c has one row for each member of the oneof `change` in
 * proto/command.proto. The build fails if a row is missing, or if a row is
 * missing a column. Main thread.
 */
#ifndef PAWL_STATE_COMMANDTABLE_H
#define PAWL_STATE_COMMANDTABLE_H

#include "server/state/applier.h"

typedef Pawl__Command__V1__Command command;

/* A transaction with TXN_OPS_MAX deletes fits into a summary. */
#define SUMMARY_NUMBERS_MAX 160

/* The part of a result that a session keeps (session.c), besides the status and
 * the revision. */
struct summary {
    int64_t revision_before; /* of the store; session.c sets it */
    int64_t numbers[SUMMARY_NUMBERS_MAX];
    size_t n; /* how many numbers are needed, even if they do not fit */
};

/* A duplicate request, whose command has succeeded in an earlier entry. */
struct replay {
    const struct applier *applier;
    const command *command;
    const int64_t *numbers; /* of the summary of that entry */
    size_t n_numbers;
    struct arena *arena; /* for the result */
};

typedef enum status command_apply_fn(struct applier *a, const command *c,
                                     struct arena *arena,
                                     struct apply_result *out);
typedef void command_summarize_fn(const struct apply_result *result,
                                  struct summary *s);
typedef enum status command_replay_fn(const struct replay *r,
                                      struct apply_result *out);
typedef size_t command_want_values_fn(struct kv *kv, const command *c);
typedef void command_want_previous_fn(struct kv *kv, const command *c);
typedef bool command_lookahead_fn(struct leases *leases, const command *c,
                                  raft_index index);

/* One row. A function may be NULL only where its comment permits that. A new
 * column also needs a parameter of ROW() in commandtable.c. */
struct command_kind {
    /* The feature level (level.h) that a member needs to apply the command. */
    unsigned (*level)(const command *c);
    /* Who may send the command, and which keys it reads and writes. The guarded
     * prefixes are checked against these keys. */
    const struct access_policy *access;
    /* Executes the command. It completes all validation before it changes
     * anything, so nothing is ever rolled back. */
    command_apply_fn *apply;

    /* These two give a duplicate request the result of its first attempt.
     * summarize is NULL if replay needs no numbers. replay is NULL if the
     * duplicate request gets only the status and the revision. */
    command_summarize_fn *summarize;
    command_replay_fn *replay;

    /* Requests each value that apply reads and that may be cold (kv/cache.h).
     * Otherwise the result would depend on the cache, and members would
     * diverge. Returns the work (task.h). NULL if apply reads no such value;
     * the values of lock keys are never cold. */
    command_want_values_fn *want_values;
    /* Requests the values that the command replaces, so that watchers do not
     * become unsynced (previous.h). NULL if it requests none. */
    command_want_previous_fn *want_previous;
    /* See command_cost(). NULL if the command costs about its own size. */
    size_t (*cost)(const struct applier *a, const command *c);

    /* If true, the quotas and the alarm NOSPACE reject the command. */
    bool (*adds_data)(const command *c);
    /*
     * If true, a leader rejects the command while its own disk is full, or too
     * many other members' disks are. False for commands that free space or must
     * not wait.
     */
    bool (*uses_space)(const command *c);
    /* If true, the alarm CORRUPT rejects the command. */
    bool changes_data;
    /*
     * Members rely on the commands that they propose themselves, so alarms
     * normally let those pass. If this is true, alarms apply to them too, and
     * the member must retry a rejected command.
     */
    bool is_proposed_again;

    /* See command_lease_to_grant(). NULL if the command never grants one. */
    int64_t (*lease_to_grant)(const command *c);
    /*
     * Marks the lease that the entry at index may revoke, so that its
     * keepalives wait (applier_look_ahead()). Returns false if those of all
     * leases must wait. NULL if the command revokes no lease.
     */
    command_lookahead_fn *lookahead;
};

/* Never NULL. A kind that only a newer release has is decoded as a command
 * without a change, which has a row too. */
const struct command_kind *command_kind_of(const command *c);

#endif
