/*
 * applier.c - applies entries step by step, hands the resulting changes to
 * state.db, and loads the state at start. command.c executes the commands.
 *
 * Invariants, which applier_check() asserts: An entry is partly applied exactly
 * while a delete, a transaction or a lease revoke has work left. At all other
 * times the digest includes every row that was passed to applier_record().
 * After each step, the keys of the leases are exactly the keys of the store
 * that name a lease, and each lock key is in its queue. Changes are taken only
 * after they are applied, and are persisted only after they are taken.
 */
#include "server/state/applier.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "server/base/task.h"
#include "server/kv/cache.h"
#include "server/state/access.h"
#include "server/state/internal.h"
#include "server/state/previous.h"

/* The most rows that compaction deletes from state.db in one transaction. In a
 * larger transaction, more of the rows share a page. */
#define REMOVALS_MAX 32768

/* ---- new, free ----------------------------------------------------------- */

/* A lock key belongs to a holder of a lock, or to a waiter. Its value is
 * never evicted from memory, because locks and elections read the value and
 * must not wait for the disk. */
static bool is_lock_key(struct slice key, int64_t lease)
{
    return lock_is_key(key, lease, nullptr);
}

struct applier *applier_new(void)
{
    struct applier *a = mem_alloc(1, sizeof(*a));

    a->level = LEVEL_FIRST;
    a->level_max = UINT_MAX;
    a->kv = kv_new();
    kv_set_resident(a->kv, is_lock_key);
    a->leases = leases_new();
    a->locks = locks_new();
    a->auth = auth_new();
    a->revmeta = revmeta_new();
    a->changes = changeset_new();
    return a;
}

void applier_set_self(struct applier *a, uint64_t member, uint64_t incarnation)
{
    a->self = member;
    a->incarnation = incarnation;
}

void applier_free(struct applier *a)
{
    if (a == nullptr) {
        return;
    }
    kv_free(a->kv);
    leases_free(a->leases);
    locks_free(a->locks);
    guards_release(&a->guards);
    auth_free(a->auth);
    revmeta_free(a->revmeta);
    members_release(&a->members);
    free(a->alarms);
    changeset_free(a->changes);
    free(a->marks);
    free(a);
}

struct applier_stats applier_stats(const struct applier *a)
{
    return a->stats;
}

struct kv *applier_kv(struct applier *a)
{
    return a->kv;
}

struct leases *applier_leases(struct applier *a)
{
    return a->leases;
}

const struct locks *applier_locks(const struct applier *a)
{
    return a->locks;
}

void applier_listen_to_locks(struct applier *a, struct lock_listener listener)
{
    locks_listen(a->locks, listener);
}

const struct guards *applier_guards(const struct applier *a)
{
    return &a->guards;
}

const struct auth *applier_auth(const struct applier *a)
{
    return a->auth;
}

const struct revmeta *applier_revmeta(const struct applier *a)
{
    return a->revmeta;
}

int64_t applier_uptime_s(const struct applier *a)
{
    return a->current_revmeta.uptime_s;
}

enum status applier_permits(const struct applier *a, struct auth_subject who,
                            const ProtobufCMessage *request)
{
    const struct access_state state = {a->auth, a->kv, a->leases};

    return access_check(&state, who, request);
}

raft_index applier_index(const struct applier *a)
{
    return a->index;
}

raft_term applier_term(const struct applier *a)
{
    return a->term;
}

uint64_t applier_checksum(const struct applier *a)
{
    return a->checksum;
}

uint64_t applier_digest(const struct applier *a)
{
    return a->digest;
}

const struct member *applier_members(const struct applier *a, size_t *n)
{
    *n = a->members.n;
    return a->members.list;
}

const struct members *applier_member_set(const struct applier *a)
{
    return &a->members;
}

/* ---- applying ------------------------------------------------------------ */

/* Returns NULL if the entry is not a command, or is malformed. */
static const command *decode(const struct raft_entry *e, struct arena *arena)
{
    if (e->type != RAFT_ENTRY_COMMAND) {
        return nullptr;
    }
    return pawl__command__v1__command__unpack(&arena->allocator, e->size,
                                              e->data);
}

/* Begin an entry. Returns false if it cannot begin, because it needs a higher
 * feature level than this applier supports, or values that are only on disk. */
static bool first_step(struct applier *a, const struct raft_entry *e,
                       size_t work_max, struct arena *arena,
                       struct apply_result *out)
{
    const command *c = decode(e, arena);

    ASSERT(e->term >= a->term);
    *out = (struct apply_result){.work = 1 + e->size / WORK_UNIT_BYTES,
                                 .level = c != nullptr ? c->level : 0};
    if (out->level > a->level_max) {
        return false;
    }
    if (c != nullptr && a->wanted_index != e->index) {
        const struct command_kind *kind = command_kind_of(c);

        a->wanted_index = e->index;
        if (kind->want_values != nullptr) {
            out->work += kind->want_values(a->kv, c);
        }
        previous_want(a->kv, c);
    }
    if (kv_is_waiting(a->kv)) {
        return false;
    }
    kv_begin(a->kv);
    kv_step(a->kv, work_max);
    a->term = e->term;
    a->checksum = e->checksum;
    switch (e->type) {
    case RAFT_ENTRY_COMMAND:
        command_apply(a, c, arena, out);
        break;
    case RAFT_ENTRY_CONFIG:
        configuration_apply(a, e, arena, out);
        break;
    case RAFT_ENTRY_NOOP:
        break;
    }
    return true;
}

/*
 * Continues a command that is applied incrementally, for up to work_max work
 * units.
 */
static void next_step(struct applier *a, size_t work_max, struct arena *arena,
                      struct apply_result *out)
{
    out->work = 0;
    out->lost_locks = nullptr;
    kv_step(a->kv, work_max);
    if (a->txn != nullptr) {
        txn_continue(a->txn);
        a->txn = a->txn->rest != nullptr ? a->txn : nullptr;
    } else if (a->revoking != 0) {
        command_continue_revoke(a, arena, out);
    }
}

/*
 * Completes the revision of the command, and stores the result of an
 * exactly-once write in its session.
 */
static void end_revision(struct applier *a, struct arena *arena,
                         struct apply_result *out)
{
    int64_t before = kv_revision(a->kv), after = kv_end(a->kv);

    if (!out->is_replay) {
        out->revision = after;
    }
    if (a->sequenced != nullptr) {
        session_record(a, before, arena, out);
    }
}

static bool has_work_left(const struct applier *a)
{
    return kv_is_deleting(a->kv) || a->txn != nullptr || a->revoking != 0;
}

bool applier_step(struct applier *a, const struct raft_entry *e,
                  size_t work_max, struct arena *arena,
                  struct apply_result *out)
{
    ASSERT(e->index == a->index + 1);
    a->n_recorded = 0;
    if (!applier_is_settled(a)) {
        next_step(a, work_max, arena, out);
    } else if (!first_step(a, e, work_max, arena, out)) {
        return false;
    }
    applier_record_keys(a);
    out->work += kv_step_work(a->kv);
    if (has_work_left(a)) {
        ASSERT(out->status == ST_OK && kv_step_is_full(a->kv));
        return false;
    }
    end_revision(a, arena, out);
    a->index = e->index;
    a->digest = a->changes->digest;
    return true;
}

void applier_apply(struct applier *a, const struct raft_entry *e,
                   struct arena *arena, struct apply_result *out)
{
    bool is_applied = applier_step(a, e, SIZE_MAX, arena, out);

    ASSERT(is_applied);
}

bool applier_is_settled(const struct applier *a)
{
    return !kv_is_writing(a->kv);
}

/* ---- committed entries that are not applied yet -------------------------- */

raft_index applier_lookahead_index(const struct applier *a)
{
    return a->lookahead_index > a->index ? a->lookahead_index : a->index;
}

/*
 * Mark the lease that c may revoke. Returns false if it may concern any lease.
 * Keepalives wait even for a command that will be rejected, which only delays
 * them.
 */
static bool look_ahead_at(struct applier *a, const command *c, raft_index index)
{
    const struct command_kind *kind = command_kind_of(c);

    if (c->level > a->level_max) {
        return false; /* its effect is unknown */
    }
    return kind->lookahead == nullptr || kind->lookahead(a->leases, c, index);
}

void applier_look_ahead(struct applier *a, const struct raft_entry *e)
{
    const command *c;
    struct arena arena;

    ASSERT(e->index == applier_lookahead_index(a) + 1);
    arena_init(&arena);
    c = decode(e, &arena);
    if (c == nullptr || look_ahead_at(a, c, e->index)) {
        a->lookahead_index = e->index;
    }
    arena_release(&arena);
}

bool applier_keeps_lease(const struct applier *a, int64_t id, raft_index index)
{
    return applier_lookahead_index(a) >= index && lease_exists(a->leases, id) &&
           lease_expected_revoke(a->leases, id) <= a->index;
}

/* ---- background work ----------------------------------------------------- */

static void record_removed_revmeta(void *context, int64_t revision)
{
    struct applier *a = context;
    const struct changeset_row row = {.kind = CHANGESET_REVMETA_REMOVED,
                                      .revmeta.revision = revision};

    (void)changeset_append(a->changes, &row, 0); /* not in the digest */
    a->n_removals++;
}

/*
 * Remove compacted changes from memory, and add their removal to the next
 * changeset. state.db gets the compaction itself with that changeset or an
 * earlier one. Returns true if more can be removed before the changeset is
 * taken.
 */
static bool trim(struct applier *a, size_t n_max)
{
    const struct kv_position *positions;
    size_t n;
    bool more;

    if (a->n_removals - a->n_removals_taken >= REMOVALS_MAX) {
        return false;
    }
    more = kv_trim(a->kv, n_max);
    positions = kv_removed(a->kv, &n);
    for (size_t i = 0; i < n; i++) {
        (void)changeset_append(
            a->changes,
            &(struct changeset_row){.kind = CHANGESET_KV_REMOVED,
                                    .removed = positions[i]},
            0);
        revmeta_count(a->revmeta, positions[i].mod_revision, -1);
    }
    a->n_removals += n;
    return more ||
           (kv_is_trimmed(a->kv) &&
            revmeta_trim(a->revmeta, kv_compacted(a->kv), kv_retention(a->kv),
                         n_max, record_removed_revmeta, a));
}

bool applier_is_compacted(const struct applier *a)
{
    return kv_is_trimmed(a->kv) &&
           revmeta_is_trimmed(a->revmeta, kv_compacted(a->kv)) &&
           a->n_removals_persisted == a->n_removals;
}

/* Compaction pauses while an entry is partly applied, because the entry points
 * to the keys of records. */
bool applier_work(struct applier *a, size_t n_max)
{
    bool more = kv_release(a->kv, n_max);

    return (applier_is_settled(a) && trim(a, n_max)) || more;
}

/* ---- swapping in another state ------------------------------------------- */

void applier_swap(struct applier *a, struct applier *other)
{
    struct applier was = *a;

    /*
     * Cancel the lease claims (lease.h), because they refer to the old state,
     * which another thread may free.
     */
    leases_cancel_claims(a->leases);
    *a = *other;
    *other = was;
    a->stats = was.stats;
    kv_take_over(a->kv, was.kv);
    locks_take_over(a->locks, was.locks);
    other->level_max = a->level_max;
    a->level_max = was.level_max;
    applier_set_self(other, a->self, a->incarnation);
    applier_set_self(a, was.self, was.incarnation);
}

/* ---- writing to state.db ------------------------------------------------- */

struct changeset *applier_take_changes(struct applier *a)
{
    struct changeset *taken = a->changes;

    if (!applier_has_changes(a)) {
        return nullptr;
    }
    sessions_store(a);
    taken->index = a->taken = a->index;
    taken->term = a->term;
    taken->checksum = a->checksum;
    taken->revision = kv_revision(a->kv);
    taken->compacted = kv_compacted(a->kv);
    a->n_removals_taken = a->n_removals;
    a->changes = changeset_new();
    a->changes->digest = a->digest;
    ARRAY_PUSH(
        a->marks, a->n_marks, a->marks_capacity,
        (struct mark){taken->index, taken->revision, a->n_removals_taken});
    return taken;
}

bool applier_has_changes(const struct applier *a)
{
    return applier_is_settled(a) &&
           (a->index != a->taken || a->n_removals != a->n_removals_taken);
}

size_t applier_memory_bytes(const struct applier *a)
{
    return kv_memory_bytes(a->kv) + leases_memory_bytes(a->leases) +
           locks_memory_bytes(a->locks) + revmeta_memory_bytes(a->revmeta);
}

/*
 * The rows of leases change in one transaction, so the WAL may need space for
 * all of them. The memory of the leases is an upper bound on the size of these
 * rows.
 */
size_t applier_delete_bytes(const struct applier *a)
{
    return kv_tombstone_bytes(a->kv) + leases_memory_bytes(a->leases);
}

size_t applier_changes_bytes(const struct applier *a)
{
    return a->changes->bytes;
}

size_t applier_extra_disk_bytes(const struct applier *a)
{
    return a->changes->extra_disk_bytes;
}

void applier_persisted(struct applier *a, raft_index index)
{
    size_t done = 0;

    while (done < a->n_marks && a->marks[done].index < index) {
        done++;
    }
    if (done < a->n_marks && a->marks[done].index == index) {
        /*
         * Drop only the first mark with this index: after trim(), the next
         * changeset may have the same index, and is not persisted yet.
         */
        done++;
    }
    if (done == 0) {
        return;
    }
    kv_persisted(a->kv, a->marks[done - 1].revision);
    a->n_removals_persisted = a->marks[done - 1].n_removals;
    a->n_marks -= done;
    memmove(a->marks, a->marks + done, a->n_marks * sizeof(*a->marks));
}

/* ---- loading ------------------------------------------------------------- */

bool applier_load_lease(struct applier *a, int64_t id, int64_t ttl_s,
                        raft_index granted_index)
{
    return lease_grant(a->leases, id, ttl_s, granted_index) == ST_OK;
}

bool applier_load_lease_time(struct applier *a, int64_t id, int64_t ms)
{
    if (ms <= 0) {
        return false;
    }
    if (id == 0) {
        leases_set_time(a->leases, (uint64_t)ms);
        return true;
    }
    return lease_checkpoint_expiry(a->leases, id, (uint64_t)ms);
}

bool applier_load_slot(struct applier *a, const struct lease_slot *slot)
{
    return slot->sequence >= 0 && slot->slot == slot->sequence % LEASE_SLOTS &&
           (unsigned)slot->status < STATUS_COUNT &&
           lease_set_slot(a->leases, slot, true);
}

bool applier_load_auth(struct applier *a, const struct auth_record *record)
{
    return auth_load(a->auth, record);
}

bool applier_load_guard(struct applier *a, const struct guard *g)
{
    return guards_add(&a->guards, g) == ST_OK;
}

void applier_load_member(struct applier *a, const struct member *m)
{
    members_put(&a->members, m);
}

/*
 * Adds a key that was loaded from state.db to the lease and lock indexes.
 * Returns false if its lease does not exist.
 */
static bool attach_loaded(void *context, const struct kv_change *pair)
{
    struct applier *a = context;

    ASSERT(!pair->is_cold || !is_lock_key(pair->key, pair->lease));
    if (pair->lease != 0 && !lease_exists(a->leases, pair->lease)) {
        return false;
    }
    lease_attach(a->leases, pair->lease, pair->key);
    locks_load(a->locks, pair, a->revmeta);
    return true;
}

void applier_load_removed(struct applier *a, uint64_t id)
{
    members_put_removed(&a->members, id);
}

bool applier_load_revmeta(struct applier *a,
                          const struct revmeta_record *record)
{
    if (record->uptime_s < 0 || record->uptime_s > UINT32_MAX) {
        return false;
    }
    if (record->revision == 0) {
        a->current_revmeta.uptime_s = record->uptime_s;
        return true;
    }
    if (record->revision <= revmeta_find(a->revmeta, INT64_MAX).revision) {
        return false;
    }
    revmeta_append(a->revmeta, record);
    return true;
}

struct record *applier_load_change(struct applier *a,
                                   const struct kv_change *change)
{
    revmeta_count(a->revmeta, change->mod_revision, 1);
    return kv_load(a->kv, change);
}

bool applier_loaded(struct applier *a, raft_index index, raft_term term,
                    uint64_t checksum, int64_t revision, uint64_t digest)
{
    if (revision < kv_revision(a->kv) || revision < kv_compacted(a->kv) ||
        revision < revmeta_find(a->revmeta, INT64_MAX).revision ||
        !kv_each(a->kv, attach_loaded, a)) {
        return false;
    }
    kv_loaded(a->kv, revision);
    locks_loaded(a->locks);
    a->index = a->taken = index;
    a->term = term;
    a->checksum = checksum;
    a->digest = a->changes->digest = digest;
    return true;
}

/* ---- invariants ---------------------------------------------------------- */

/* The context of check_key(). n_attached counts the keys that have a lease. */
struct key_check {
    const struct applier *applier;
    size_t n_attached;
};

/* Asserts that the lease and lock indexes have this key if they should. */
static bool check_key(void *context, const struct kv_change *pair)
{
    struct key_check *c = context;
    struct lock_key queued;
    struct slice key, name;

    if (pair->lease != 0) {
        ASSERT(lease_keys_from(c->applier->leases, pair->lease, pair->key, &key,
                               1) == 1);
        ASSERT(slice_equal(key, pair->key));
        c->n_attached++;
    }
    ASSERT(!lock_is_key(pair->key, pair->lease, &name) ||
           (lock_seek_key(c->applier->locks, name, pair->create_revision,
                          &queued) &&
            queued.token == pair->create_revision));
    return true;
}

void applier_check(const struct applier *a)
{
    struct key_check keys = {a, 0};
    size_t n;
    int64_t *ids = leases_ids(a->leases, &n);

    ASSERT(applier_is_settled(a) == !has_work_left(a));
    ASSERT(!applier_is_settled(a) || a->digest == a->changes->digest);
    ASSERT(a->taken <= a->index && a->n_removals_taken <= a->n_removals);
    ASSERT(a->n_removals_persisted <= a->n_removals_taken);
    (void)kv_each(a->kv, check_key, &keys);
    for (size_t i = 0; i < n; i++) {
        keys.n_attached -= lease_key_count(a->leases, ids[i]);
        session_check(a, ids[i]);
    }
    ASSERT(keys.n_attached == 0);
    free(ids);
    kv_check_indexes(a->kv);
    leases_check_timer(a->leases);
}
