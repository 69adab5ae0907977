/*
 * commandtable.c - one row for each kind of command. commandtable.h explains
 * the columns. The short functions of the rows are here. The others are in
 * keycommand.c, leasecommand.c, admincommand.c and alarm.c.
 */
#include "server/state/commandtable.h"

#include <limits.h>

#include "server/state/access.h"
#include "server/state/internal.h"

/*
 * These lines turn an incomplete table into a compile error. ROW() takes
 * exactly as many values as there are columns, and no column may be named
 * twice. The switch in command_kind_of() has no default, and must name each
 * kind.
 */
#pragma GCC diagnostic error "-Woverride-init"
#pragma GCC diagnostic error "-Wswitch"
/* clang-format off */
#define ROW(c1, c2, c3, c4, c5, c6, c7, c8, c9, c10, c11, c12, c13, c14) \
           {c1, c2, c3, c4, c5, c6, c7, c8, c9, c10, c11, c12, c13, c14}
/* clang-format on */

/* ---- the short functions of the rows ------------------------------------- */

static unsigned first_level(const command *c)
{
    (void)c;
    return LEVEL_FIRST;
}

static unsigned retention_level(const command *c)
{
    (void)c;
    return LEVEL_RETENTION;
}

static bool always(const command *c)
{
    (void)c;
    return true;
}

static bool never(const command *c)
{
    (void)c;
    return false;
}

static bool has_put(const command *c)
{
    return txn_has_put(c->txn);
}

static bool adds_to_auth(const command *c)
{
    return auth_change_adds(c->auth);
}

/* The removal of a guard is accepted with a full disk. No lock is granted then,
 * so the guarded keys could not be deleted otherwise. */
static bool adds_guard(const command *c)
{
    return c->guard->lock.len > 0;
}

static bool adds_prefix(const command *c)
{
    return c->retention->kind == PAWL__COMMAND__V1__RETENTION_CHANGE__KIND__ADD;
}

static size_t cost_of_put(const struct applier *a, const command *c)
{
    return txn_cost_of_put(a->kv, c->put);
}

static size_t cost_of_delete(const struct applier *a, const command *c)
{
    return txn_cost_of_delete(a->kv, c->delete_range);
}

static size_t cost_of_txn(const struct applier *a, const command *c)
{
    return txn_cost(a->kv, c->txn);
}

static size_t cost_of_revoke(const struct applier *a, const command *c)
{
    return lease_key_count(a->leases, c->lease_revoke->id) *
           TXN_DELETED_KEY_BYTES;
}

static int64_t lease_of_grant(const command *c)
{
    return c->lease_grant->id;
}

static int64_t lease_of_acquire(const command *c)
{
    return c->lock_acquire->ttl != 0 ? c->lock_acquire->lease : 0;
}

static enum status command_unknown(struct applier *a, const command *c,
                                   struct arena *arena,
                                   struct apply_result *out)
{
    (void)a;
    (void)c;
    return command_reject("unknown command type", arena, out);
}

/* ---- the rows ------------------------------------------------------------ */

/* clang-format off */
static const struct command_kind put_row = ROW(
    .level = first_level,
    .access = &access_put,
    .apply = command_put,
    .summarize = nullptr,
    .replay = command_replay_put,
    .want_values = command_want_values_of_put,
    .want_previous = command_want_previous_of_put,
    .cost = cost_of_put,
    .adds_data = always,
    .uses_space = always,
    .changes_data = true,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

static const struct command_kind delete_range_row = ROW(
    .level = first_level,
    .access = &access_delete_range,
    .apply = command_delete_range,
    .summarize = command_summarize_delete,
    .replay = command_replay_delete,
    .want_values = nullptr,
    .want_previous = command_want_previous_of_delete,
    .cost = cost_of_delete,
    .adds_data = never,
    .uses_space = never,
    .changes_data = true,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

static const struct command_kind txn_row = ROW(
    .level = first_level,
    .access = &access_txn,
    .apply = command_txn,
    .summarize = command_summarize_txn,
    .replay = command_replay_txn,
    .want_values = command_want_values_of_txn,
    .want_previous = command_want_previous_of_txn,
    .cost = cost_of_txn,
    .adds_data = has_put,
    .uses_space = has_put,
    .changes_data = true,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

static const struct command_kind compact_row = ROW(
    .level = first_level,
    .access = &access_root,
    .apply = command_compact,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = never,
    .changes_data = true,
    .is_proposed_again = true,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

/* command_retention() itself erases no history during the alarm CORRUPT. */
static const struct command_kind retention_row = ROW(
    .level = retention_level,
    .access = &access_root,
    .apply = command_retention,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = adds_prefix,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

static const struct command_kind skip_revisions_row = ROW(
    .level = first_level,
    .access = &access_root,
    .apply = command_skip_revisions,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = always,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = command_lookahead_orphans);

static const struct command_kind lease_grant_row = ROW(
    .level = first_level,
    .access = &access_user,
    .apply = command_lease_grant,
    .summarize = command_summarize_grant,
    .replay = command_replay_grant,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = always,
    .uses_space = always,
    .changes_data = true,
    .is_proposed_again = false,
    .lease_to_grant = lease_of_grant,
    .lookahead = nullptr);

/* command_lease_revoke() itself rejects an expiry during the alarm CORRUPT. */
static const struct command_kind lease_revoke_row = ROW(
    .level = first_level,
    .access = &access_lease_revoke,
    .apply = command_lease_revoke,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = cost_of_revoke,
    .adds_data = never,
    .uses_space = never,
    .changes_data = true,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = command_lookahead_revoke);

static const struct command_kind lease_checkpoint_row = ROW(
    .level = first_level,
    .access = &access_root,
    .apply = command_lease_checkpoint,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = always,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

/*
 * A LockAcquire is never replayed, because admit.c rejects its sequence number.
 */
static const struct command_kind lock_acquire_row = ROW(
    .level = first_level,
    .access = &access_lock_acquire,
    .apply = command_lock_acquire,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = always,
    .uses_space = always,
    .changes_data = true,
    .is_proposed_again = false,
    .lease_to_grant = lease_of_acquire,
    .lookahead = nullptr);

static const struct command_kind lock_release_row = ROW(
    .level = first_level,
    .access = &access_lock_release,
    .apply = command_lock_release,
    .summarize = command_summarize_release,
    .replay = command_replay_release,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = never,
    .changes_data = true,
    .is_proposed_again = true,
    .lease_to_grant = nullptr,
    .lookahead = command_lookahead_release);

static const struct command_kind guard_row = ROW(
    .level = first_level,
    .access = &access_root,
    .apply = command_guard,
    .summarize = command_summarize_guard,
    .replay = command_replay_guard,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = adds_guard,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

static const struct command_kind member_publish_row = ROW(
    .level = first_level,
    .access = &access_root,
    .apply = command_member_publish,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = never,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

/* auth_apply() checks the permission. */
static const struct command_kind auth_row = ROW(
    .level = first_level,
    .access = &access_unchecked,
    .apply = command_auth,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = adds_to_auth,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

static const struct command_kind login_row = ROW(
    .level = first_level,
    .access = &access_public,
    .apply = command_login,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = never,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

/* Tokens must stay valid, and must expire, even while the disk is full. */
static const struct command_kind login_renewal_row = ROW(
    .level = first_level,
    .access = &access_root,
    .apply = command_login_renewal,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = never,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

static const struct command_kind alarm_row = ROW(
    .level = first_level,
    .access = &access_alarm,
    .apply = command_alarm,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = never,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);

/* A command without a change, or with one that only a newer release has. */
static const struct command_kind unknown_row = ROW(
    .level = first_level,
    .access = &access_unchecked,
    .apply = command_unknown,
    .summarize = nullptr,
    .replay = nullptr,
    .want_values = nullptr,
    .want_previous = nullptr,
    .cost = nullptr,
    .adds_data = never,
    .uses_space = never,
    .changes_data = false,
    .is_proposed_again = false,
    .lease_to_grant = nullptr,
    .lookahead = nullptr);
/* clang-format on */

#define CHANGE(name) PAWL__COMMAND__V1__COMMAND__CHANGE_##name

const struct command_kind *command_kind_of(const command *c)
{
    switch (c->change_case) {
    case CHANGE(PUT):
        return &put_row;
    case CHANGE(DELETE_RANGE):
        return &delete_range_row;
    case CHANGE(TXN):
        return &txn_row;
    case CHANGE(COMPACT):
        return &compact_row;
    case CHANGE(RETENTION):
        return &retention_row;
    case CHANGE(SKIP_REVISIONS):
        return &skip_revisions_row;
    case CHANGE(LEASE_GRANT):
        return &lease_grant_row;
    case CHANGE(LEASE_REVOKE):
        return &lease_revoke_row;
    case CHANGE(LEASE_CHECKPOINT):
        return &lease_checkpoint_row;
    case CHANGE(LOCK_ACQUIRE):
        return &lock_acquire_row;
    case CHANGE(LOCK_RELEASE):
        return &lock_release_row;
    case CHANGE(GUARD):
        return &guard_row;
    case CHANGE(MEMBER_PUBLISH):
        return &member_publish_row;
    case CHANGE(AUTH):
        return &auth_row;
    case CHANGE(LOGIN):
        return &login_row;
    case CHANGE(LOGIN_RENEWAL):
        return &login_renewal_row;
    case CHANGE(ALARM):
        return &alarm_row;
    case CHANGE(_NOT_SET):
    case INT_MAX: /* protobuf-c adds this value to each enum */
        break;
    }
    return &unknown_row;
}
