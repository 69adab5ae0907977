/*
 * command.c - the checks that all commands pass before they are executed.
 * command_apply() has their order. What depends on the kind of a command is in
 * its row: see commandtable.h.
 *
 * A command takes effect completely or not at all: each function completes all
 * validation before it changes anything, so nothing is ever rolled back.
 * Nothing here reads a clock, draws a random number, or depends on which member
 * is the leader.
 */
#include "server/state/access.h"
#include "server/state/internal.h"

/* ---- columns of the table, for other folders ----------------------------- */

bool command_adds_data(const command *c)
{
    return command_kind_of(c)->adds_data(c);
}

bool command_uses_space(const command *c)
{
    return command_kind_of(c)->uses_space(c);
}

size_t command_cost(const struct applier *a, const command *c)
{
    const struct command_kind *kind = command_kind_of(c);

    return kind->cost != nullptr ? kind->cost(a, c) : 0;
}

int64_t command_lease_to_grant(const command *c)
{
    const struct command_kind *kind = command_kind_of(c);

    return kind->lease_to_grant != nullptr ? kind->lease_to_grant(c) : 0;
}

/* ---- alarms -------------------------------------------------------------- */

/* Returns ST_CORRUPT or ST_NO_SPACE if an alarm rejects the command. */
static enum status check_alarms(const struct applier *a, const command *c,
                                const struct command_kind *kind)
{
    bool is_exempt = c->by_member && !kind->is_proposed_again;

    if (a->n_alarms == 0 || is_exempt) {
        return ST_OK;
    }
    if (applier_has_alarm(a, ETCDSERVERPB__ALARM_TYPE__CORRUPT)) {
        return kind->changes_data ? ST_CORRUPT : ST_OK;
    }
    return kind->adds_data(c) ? ST_NO_SPACE : ST_OK;
}

/* ---- guards and fencing tokens ------------------------------------------- */

/*
 * Returns the end of an error message, which names the holder of the lock. It
 * is empty for a user that may not read the lock, because with the token that
 * user could act as the holder.
 */
static const char *describe_holder(const struct applier *a, const command *c,
                                   struct slice name, struct arena *arena)
{
    const struct auth_subject who = {c->user, c->auth_revision};
    struct lock_state state;
    struct slice from, to;

    lock_keys_below(name, arena, &from, &to);
    if (auth_check(a->auth, who, from, to, AUTH_READ) != ST_OK) {
        return "";
    }
    lock_inspect(a->locks, name, &state);
    return state.held ? arena_printf(arena, ", the holder's token is %lld",
                                     (long long)state.token)
                      : ", the lock is free";
}

/*
 * The context for checking the writes of a command against the guarded prefixes
 * (guard.h).
 */
struct guard_walk {
    const struct guards *guards;
    struct slice lock;           /* the lock of the command's token, or empty */
    const struct guard *rejects; /* the guard that caused ST_GUARDED */
};

/* Reject a write below a prefix that another lock guards. The keys of a lease
 * are not checked, because a lease can expire without any token. */
static enum status check_access(void *context, const struct access *access)
{
    struct guard_walk *w = context;
    const struct guards *gs = w->guards;

    if (access->kind != AUTH_WRITE || access->lease != 0) {
        return ST_OK;
    }
    for (size_t i = guards_seek(gs, access->key);
         i < gs->n &&
         guard_touches(&gs->list[i], access->key, access->range_end);
         i = gs->next_lock[i]) {
        if (!slice_equal(gs->list[i].lock, w->lock)) {
            w->rejects = &gs->list[i];
            return ST_GUARDED;
        }
    }
    return ST_OK;
}

/*
 * Reject a command that writes below a guarded prefix without a fencing token
 * of the guard's lock. check_fence() has already verified the token, if there
 * is one.
 */
static enum status check_guards(const struct applier *a, const command *c,
                                struct arena *arena, struct apply_result *out)
{
    struct guard_walk w = {.guards = &a->guards};

    if (a->guards.n == 0 || c->by_member) {
        return ST_OK;
    }
    if (c->fence != nullptr) {
        (void)lock_name_of_key(slice_of(c->fence->key), &w.lock);
    }
    if (access_each_of_command(command_kind_of(c)->access, c, check_access,
                               &w) == ST_OK) {
        return ST_OK;
    }
    out->text = arena_printf(
        arena, "%s%s", command_describe_guard(ST_GUARDED, w.rejects, arena),
        describe_holder(a, c, w.rejects->lock, arena));
    return ST_GUARDED;
}

/*
 * Rejects any access other than a read, for the fencing token of a shared lock.
 */
static enum status reject_write(void *context, const struct access *access)
{
    (void)context;
    return access->kind == AUTH_READ ? ST_OK : ST_SHARED_LOCK_READ_ONLY;
}

/* Returns true for a transaction that writes nothing. Unlike
 * txn_is_read_only(), this accepts nested transactions. */
static bool only_reads(const command *c)
{
    return c->change_case == PAWL__COMMAND__V1__COMMAND__CHANGE_TXN &&
           access_each(&c->txn->base, reject_write, nullptr) == ST_OK;
}

/* Checks the fencing token of the command against the holders of its lock. */
static enum status check_fence(const struct applier *a, const command *c,
                               struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__Fence *fence = c->fence;
    struct slice key = slice_of(fence->key), name;
    struct lock_state state = {};

    if (lock_name_of_key(key, &name)) {
        lock_inspect(a->locks, name, &state);
    } else {
        name = key;
    }
    if (lease_is_orphaned(a->leases, lock_lease_of_key(key))) {
        out->text =
            arena_printf(arena,
                         "%s: lock \"%s\", token %lld was issued before the "
                         "cluster was recovered",
                         status_text(ST_FENCED), arena_printable(arena, name),
                         (long long)fence->token);
        return ST_FENCED;
    }
    if (lock_is_holder(a->locks, key, fence->token)) {
        return state.mode != LOCK_SHARED || only_reads(c)
                   ? ST_OK
                   : ST_SHARED_LOCK_READ_ONLY;
    }
    out->text = arena_printf(
        arena, "%s: lock \"%s\", token %lld%s", status_text(ST_FENCED),
        arena_printable(arena, name), (long long)fence->token,
        describe_holder(a, c, name, arena));
    return ST_FENCED;
}

/* ---- the order of the checks --------------------------------------------- */

void command_apply(struct applier *a, const command *c, struct arena *arena,
                   struct apply_result *out)
{
    const struct access_state state = {a->auth, a->kv, a->leases};
    const struct command_kind *kind;

    if (c == nullptr) {
        out->status = command_reject("the command is malformed", arena, out);
        return;
    }
    kind = command_kind_of(c);
    out->member = c->member;
    out->incarnation = c->incarnation;
    out->request = c->request;
    applier_raise_level(a, c->level);
    applier_set_revmeta(a, c);
    out->status = access_check_command(&state, kind->access, c);
    /* The session is checked before the fencing token, so that a write that has
     * succeeded is replayed even if its lock has been lost since. */
    if (out->status == ST_OK && c->sequence != nullptr &&
        !session_admit(a, c, arena, out)) {
        return;
    }
    if (out->status == ST_OK) {
        out->status = check_alarms(a, c, kind);
    }
    if (out->status == ST_OK && c->fence != nullptr) {
        out->status = check_fence(a, c, arena, out);
    }
    if (out->status == ST_OK) {
        out->status = check_guards(a, c, arena, out);
    }
    if (out->status == ST_OK) {
        out->status = kind->apply(a, c, arena, out);
    }
}
