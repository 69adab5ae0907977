/*
 * leasecommand.c - the commands for leases and locks: a lock is a key that is
 * attached to a lease. commandtable.h describes the job of each command's
 * function.
 */
#include <stdlib.h>

#include "server/state/internal.h"

/* The limit on the lease time and on a remaining TTL, so that their sum fits in
 * a column of state.db. */
#define LEASE_TIME_MAX_MS ((uint64_t)INT64_MAX / 2)
/* A revoke looks up this many keys of the lease at a time. */
#define REVOKED_KEYS 16

/* ---- leases -------------------------------------------------------------- */

static void record_lease(struct applier *a, enum changeset_kind kind,
                         int64_t id)
{
    struct changeset_row row = {.kind = kind};

    row.lease.id = id;
    row.lease.ttl_s = lease_ttl_s(a->leases, id);
    row.lease.granted_index = lease_granted_index(a->leases, id);
    row.lease.owner = lease_owner(a->leases, id);
    applier_record(a, &row);
}

static enum status grant(struct applier *a, int64_t id, int64_t ttl_s,
                         struct lease_owner owner)
{
    enum status st = lease_grant(a->leases, id, ttl_s, a->index + 1);

    if (st == ST_OK) {
        lease_set_owner(a->leases, id, owner);
        record_lease(a, CHANGESET_LEASE_GRANTED, id);
        a->stats.leases_granted++;
        /* applier_look_ahead() must inspect the waiting entries again: it could
         * not mark a lease that did not exist yet. */
        a->lookahead_index = 0;
    }
    return st;
}

static void record_lease_time(struct applier *a, int64_t id, uint64_t ms)
{
    struct changeset_row row = {.kind = CHANGESET_LEASE_TIME};

    row.lease_time.id = id;
    row.lease_time.ms = (int64_t)ms;
    applier_record(a, &row);
}

/*
 * Applies the checkpointed expiry time of one lease, and adds it to the
 * changeset. An end_ms of 0 clears it.
 */
static void checkpoint_expiry(struct applier *a, int64_t id, uint64_t end_ms)
{
    bool was_checkpointed = lease_checkpointed_expiry(a->leases, id) != 0;

    if (lease_checkpoint_expiry(a->leases, id, end_ms) &&
        (was_checkpointed || end_ms != 0)) {
        record_lease_time(a, id, end_ms);
    }
}

/* Add the removal of a lease's slots (session.c) to the changeset. */
static void record_removed_slots(struct applier *a, int64_t lease)
{
    struct changeset_row row = {.kind = CHANGESET_SLOT_REMOVED};

    row.slot.lease = lease;
    for (uint64_t used = lease_used_slots(a->leases, lease); used != 0;
         used >>= 1, row.slot.slot++) {
        if ((used & 1) != 0) {
            applier_record(a, &row);
        }
    }
}

/*
 * Adds a key that is about to be deleted to out->lost_locks, if it holds a
 * lock. reason is empty unless the lock is broken. The value of a candidate is
 * not an owner, and is left out like any other value.
 */
static void report_if_holder(const struct applier *a, struct slice key,
                             struct slice reason, struct arena *arena,
                             struct apply_result *out)
{
    struct kv_change pair;
    struct lock_value value;
    struct lock_loss *loss;
    struct slice name;

    if (!kv_get(a->kv, key, &pair) || !lock_is_key(key, pair.lease, &name) ||
        !lock_is_holder(a->locks, key, pair.create_revision)) {
        return;
    }
    value = lock_parse_value(pair.value);
    loss = arena_alloc(arena, sizeof(*loss));
    *loss = (struct lock_loss){
        .next = out->lost_locks,
        .name = arena_printable(arena, name),
        .owner = value.is_campaign ? "" : arena_printable(arena, value.owner),
        .reason = slice_take_prefix(&reason, LOCK_VALUE_PREFIX)
                      ? arena_printable(arena, reason)
                      : nullptr,
        .token = pair.create_revision,
        .lease = pair.lease,
        .ttl_s = lease_ttl_s(a->leases, pair.lease),
        .renewed_ms = lease_renewed_ms(a->leases, pair.lease),
    };
    out->lost_locks = loss;
}

/* The keys are deleted in byte order (REV5). */
void command_continue_revoke(struct applier *a, struct arena *arena,
                             struct apply_result *out)
{
    /* The last element is the key at which the next batch begins. */
    struct slice keys[REVOKED_KEYS + 1] = {};
    enum status st;
    size_t n;

    do {
        n = lease_keys_from(a->leases, a->revoking, keys[REVOKED_KEYS], keys,
                            REVOKED_KEYS + 1);
        for (size_t i = 0; i < n && i < REVOKED_KEYS; i++) {
            if (kv_step_is_full(a->kv)) {
                return;
            }
            if (out->is_expiry && lock_is_key(keys[i], a->revoking, nullptr)) {
                report_if_holder(a, keys[i], (struct slice){}, arena, out);
            }
            kv_delete(a->kv, keys[i]);
        }
    } while (n > REVOKED_KEYS);
    applier_record_keys(a); /* detaches the keys from the lease */
    checkpoint_expiry(a, a->revoking, 0);
    record_removed_slots(a, a->revoking);
    st = lease_revoke(a->leases, a->revoking);
    ASSERT(st == ST_OK);
    a->stats.leases_revoked++;
    record_lease(a, CHANGESET_LEASE_REVOKED, a->revoking);
    a->revoking = 0;
}

/* Revoke a lease, which must exist, in this step or a later one. */
static void revoke(struct applier *a, int64_t id, struct arena *arena,
                   struct apply_result *out)
{
    ASSERT(a->revoking == 0 && lease_exists(a->leases, id));
    a->revoking = id;
    command_continue_revoke(a, arena, out);
}

enum status command_lease_grant(struct applier *a, const command *c,
                                struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__LeaseGrant *rq = c->lease_grant;
    const struct lease_owner owner = {auth_user_id(a->auth, c->user),
                                      rq->is_session};
    enum status st = grant(a, rq->id, rq->ttl, owner);

    (void)arena;
    if (st == ST_OK) {
        out->lease_grant.id = rq->id;
        out->lease_grant.ttl = lease_ttl_s(a->leases, rq->id);
        out->lease_grant.granted_index = a->index + 1;
    }
    return st;
}

/*
 * Revoke a lease, for a client or because it has expired.
 *
 * A deposed leader may have proposed an expiry, while the new leader has
 * renewed the lease. So an expiry has no effect if its entry has another term
 * than the leader that proposed it (I1). Nor does an expiry revoke a new lease
 * that got the same id after the leader found the old one expired.
 */
enum status command_lease_revoke(struct applier *a, const command *c,
                                 struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__LeaseRevoke *rq = c->lease_revoke;

    if (rq->expiry_term != 0 && rq->expiry_term != a->term) {
        out->text = arena_printf(
            arena,
            "pawl: not applied: the lease expiry was proposed in term %llu, "
            "but the current term is %llu",
            (unsigned long long)rq->expiry_term, (unsigned long long)a->term);
        return ST_COMMAND_NOT_APPLIED;
    }
    if (!lease_exists(a->leases, rq->id)) {
        return ST_LEASE_NOT_FOUND;
    }
    if (rq->expiry_term != 0 &&
        lease_granted_index(a->leases, rq->id) > rq->applied_index) {
        return ST_LEASE_NOT_FOUND;
    }
    /* No lease expires during the alarm CORRUPT. This expiry was proposed
     * before the alarm was applied, so the leader must propose it again
     * later. */
    if (applier_has_alarm(a, ETCDSERVERPB__ALARM_TYPE__CORRUPT)) {
        lease_expire_again(a->leases, rq->id, 0);
        return ST_CORRUPT;
    }
    out->is_expiry = rq->expiry_term != 0;
    a->stats.leases_expired += out->is_expiry;
    revoke(a, rq->id, arena, out);
    return ST_OK;
}

/* Apply a checkpoint. It skips leases that were revoked, or granted again,
 * after the leader proposed it. */
enum status command_lease_checkpoint(struct applier *a, const command *c,
                                     struct arena *arena,
                                     struct apply_result *out)
{
    const Pawl__Command__V1__LeaseCheckpoint *rq = c->lease_checkpoint;
    uint64_t time_ms = leases_time(a->leases);

    if (rq->n_remaining != rq->n_ids || rq->time > LEASE_TIME_MAX_MS) {
        return command_reject("the lease checkpoint is invalid", arena, out);
    }
    if (rq->time > time_ms) {
        time_ms = rq->time;
        leases_set_time(a->leases, time_ms);
        record_lease_time(a, 0, time_ms);
    }
    for (size_t i = 0; i < rq->n_ids; i++) {
        uint64_t left_ms = MIN(rq->remaining[i], LEASE_TIME_MAX_MS);

        if (lease_granted_index(a->leases, rq->ids[i]) <= rq->applied_index) {
            checkpoint_expiry(a, rq->ids[i],
                              left_ms != 0 ? time_ms + left_ms : 0);
        }
    }
    return ST_OK;
}

/* The recorded expiry time of each lease is removed, because the recovery may
 * have lost a later renewal. */
void command_orphan_leases(struct applier *a)
{
    size_t n;
    int64_t *ids = leases_ids(a->leases, &n);

    for (size_t i = 0; i < n; i++) {
        checkpoint_expiry(a, ids[i], 0);
        lease_orphan(a->leases, ids[i]);
        /*
         * Replace the lease's row in state.db: delete it, and insert it again.
         */
        record_lease(a, CHANGESET_LEASE_REVOKED, ids[i]);
        record_lease(a, CHANGESET_LEASE_GRANTED, ids[i]);
    }
    free(ids);
}

/* ---- locks --------------------------------------------------------------- */

static uint32_t mode_of(const Pawl__Command__V1__LockAcquire *rq)
{
    return lock_parse_value(slice_of(rq->value)).mode;
}

static enum status check_acquire(const struct applier *a,
                                 const Pawl__Command__V1__LockAcquire *rq,
                                 struct slice key)
{
    struct kv_change pair;

    if (rq->name.len == 0) {
        return ST_INVALID_LOCK_NAME;
    }
    if (rq->lease == 0) {
        return ST_MISSING_LOCK_LEASE;
    }
    if (lock_check_name(slice_of(rq->name)) != ST_OK) {
        return ST_LOCK_NAME_TOO_LONG;
    }
    if (rq->campaign && slice_begins_with(slice_of(rq->value),
                                          slice_of_text(LOCK_VALUE_PREFIX))) {
        return ST_INVALID_LOCK_MODE;
    }
    if (rq->ttl > LEASE_TTL_MAX_S) {
        return ST_LEASE_TTL_TOO_LARGE;
    }
    if ((rq->ttl == 0 && !lease_exists(a->leases, rq->lease)) ||
        lease_is_orphaned(a->leases, rq->lease)) {
        return ST_LEASE_NOT_FOUND;
    }
    if (!kv_get(a->kv, key, &pair)) {
        return ST_OK;
    }
    /* An existing key must already be attached to this lease. Otherwise the
     * lock could outlive the lease (I7, I10), or the key would become a lock
     * key with a lower token than those given out since its creation (I9). */
    if (pair.lease != rq->lease) {
        return ST_LOCK_LEASE_MISMATCH;
    }
    /* A lease has only one key in a queue, so a retried request must have
     * the same mode. A shared lock must not be reported as exclusive. */
    return lock_parse_value(pair.value).mode == mode_of(rq)
               ? ST_OK
               : ST_LOCK_MODE_MISMATCH;
}

/*
 * Put the lock key of this lease, unless it exists (LCK2, LCK5). Returns
 * true if it was created.
 *
 * The second LockAcquire for a key writes it once more, and changes only its
 * mod_revision. That marks that more than one call may depend on the key. A
 * campaign with a different value replaces the value, as a proclamation does
 * (ELE3).
 */
static bool enqueue(struct applier *a,
                    const Pawl__Command__V1__LockAcquire *acquire,
                    struct slice key, struct arena *arena)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;
    struct kv_change pair;
    bool exists = kv_get(a->kv, key, &pair);
    bool has_value =
        acquire->campaign &&
        !(exists && slice_equal(pair.value, slice_of(acquire->value)));
    enum status st;

    if (exists && !has_value && pair.mod_revision != pair.create_revision) {
        return false;
    }
    rq.key = bytes_of(key);
    rq.lease = acquire->lease;
    if (has_value || !exists) {
        rq.value = acquire->value;
    } else {
        rq.ignore_value = true;
    }
    st = kv_put(a->kv, &rq, arena, &rs);
    ASSERT(st == ST_OK);
    applier_record_keys(a); /* adds the key to the lock's queue */
    return !exists;
}

/*
 * Fills in the result of LockAcquire: the holder, and whether this key holds
 * the lock or waits.
 */
static void answer_acquire(const struct applier *a, struct slice name,
                           struct slice key, struct arena *arena,
                           struct apply_result *out)
{
    struct lock_state state;
    struct kv_change mine;

    lock_inspect(a->locks, name, &state);
    out->lock_acquire.key = key;
    out->lock_acquire.holder.data =
        arena_copy(arena, state.holder.data, state.holder.size);
    out->lock_acquire.holder.size = state.holder.size;
    out->lock_acquire.holder_token = state.token;
    if (kv_get(a->kv, key, &mine)) {
        out->lock_acquire.token = mine.create_revision;
        out->lock_acquire.acquired = mine.create_revision < state.waiter_token;
        out->lock_acquire.queued = !out->lock_acquire.acquired;
    }
}

enum status command_lock_acquire(struct applier *a, const command *c,
                                 struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__LockAcquire *rq = c->lock_acquire;
    struct slice name = slice_of(rq->name);
    struct slice key = lock_make_key(name, rq->lease, arena);
    enum status st = check_acquire(a, rq, key);
    struct kv_change pair;

    if (st != ST_OK) {
        return st;
    }
    out->lock_acquire.lease = rq->lease;
    if (!rq->try_only || kv_get(a->kv, key, &pair) ||
        lock_has_capacity(a->locks, name, mode_of(rq))) {
        if (!lease_exists(a->leases, rq->lease)) {
            uint64_t user = auth_user_id(a->auth, c->user);

            st = grant(a, rq->lease, rq->ttl,
                       (struct lease_owner){.user = user});
            /*
             * This grant cannot fail: a retried call finds that the lease
             * exists, and skips it (I11).
             */
            ASSERT(st == ST_OK);
            out->lock_acquire.granted = true;
        }
        out->lock_acquire.created = enqueue(a, rq, key, arena);
        out->lock_acquire.ttl = lease_ttl_s(a->leases, rq->lease);
    }
    answer_acquire(a, name, key, arena, out);
    return ST_OK;
}

/* Returns true if the key that rq names has acquired the lock, or won the
 * election. */
static bool is_granted(const struct applier *a,
                       const Pawl__Command__V1__LockRelease *rq,
                       struct arena *arena)
{
    struct slice key = slice_of(rq->key), name, from, to;
    struct kv_change oldest;

    if (!lock_is_holder(a->locks, key, rq->token)) {
        return false;
    }
    if (!rq->after_all_keys) {
        return true;
    }
    (void)lock_name_of_key(key, &name); /* cannot fail for a lock key */
    lock_keys_below(name, arena, &from, &to);
    return kv_oldest(a->kv, from, to, &oldest) &&
           oldest.create_revision == rq->token;
}

/*
 * Write the reason for breaking a lock as the last value of its key. The
 * key is deleted in the same revision, so only watches and the history show
 * this value, and its mode does not matter.
 */
static void write_reason(struct applier *a,
                         const Pawl__Command__V1__LockRelease *release,
                         struct arena *arena)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;
    enum status st;

    rq.key = release->key;
    rq.value = release->last_value;
    rq.ignore_lease = true;
    st = kv_put(a->kv, &rq, arena, &rs);
    ASSERT(st == ST_OK);
}

enum status command_lock_release(struct applier *a, const command *c,
                                 struct arena *arena, struct apply_result *out)
{
    const Pawl__Command__V1__LockRelease *rq = c->lock_release;
    struct slice key = slice_of(rq->key);
    struct kv_change pair;
    bool is_unwanted;

    if (!kv_get(a->kv, key, &pair) || pair.create_revision != rq->token ||
        !lock_is_key(key, pair.lease, nullptr)) {
        /*
         * Release nothing: an old token must not release the lock of another
         * holder (I12), and a key that is not a lock key must not be deleted.
         */
        return ST_OK;
    }
    /* An abandoned key is removed even if it holds the lock, unless a second
     * LockAcquire has written it again: see enqueue(). */
    is_unwanted = rq->abandoned && pair.mod_revision == pair.create_revision;
    if (rq->only_if_waiting && !is_unwanted && is_granted(a, rq, arena)) {
        return ST_OK;
    }
    if (rq->last_value.len > 0) {
        report_if_holder(a, key, slice_of(rq->last_value), arena, out);
        write_reason(a, rq, arena);
    }
    if (rq->revoke_lease) {
        revoke(a, pair.lease, arena, out); /* this deletes the key too */
    } else {
        kv_delete(a->kv, key);
    }
    out->lock_release.released = true;
    return ST_OK;
}

/* ---- duplicate requests -------------------------------------------------- */

void command_summarize_grant(const struct apply_result *result,
                             struct summary *s)
{
    s->numbers[0] = result->lease_grant.id;
    s->numbers[1] = result->lease_grant.ttl;
    s->numbers[2] = (int64_t)result->lease_grant.granted_index;
    s->n = 3;
}

enum status command_replay_grant(const struct replay *r,
                                 struct apply_result *out)
{
    ASSERT(r->n_numbers == 3);
    out->lease_grant.id = r->numbers[0];
    out->lease_grant.ttl = r->numbers[1];
    out->lease_grant.granted_index = (raft_index)r->numbers[2];
    return ST_OK;
}

void command_summarize_release(const struct apply_result *result,
                               struct summary *s)
{
    s->numbers[0] = result->lock_release.released;
    s->n = 1;
}

enum status command_replay_release(const struct replay *r,
                                   struct apply_result *out)
{
    ASSERT(r->n_numbers == 1);
    out->lock_release.released = r->numbers[0] != 0;
    return ST_OK;
}

/* ---- committed entries that are not applied yet -------------------------- */

bool command_lookahead_revoke(struct leases *leases, const command *c,
                              raft_index index)
{
    lease_expect_revoke(leases, c->lease_revoke->id, index);
    return true;
}

bool command_lookahead_release(struct leases *leases, const command *c,
                               raft_index index)
{
    const Pawl__Command__V1__LockRelease *rq = c->lock_release;

    if (rq->revoke_lease) {
        lease_expect_revoke(leases, lock_lease_of_key(slice_of(rq->key)),
                            index);
    }
    return true;
}

/* A command that orphans the leases concerns all of them. */
bool command_lookahead_orphans(struct leases *leases, const command *c,
                               raft_index index)
{
    (void)leases;
    (void)c;
    (void)index;
    return false;
}
