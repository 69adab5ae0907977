/*
 * applier.c - takes entries, notes what each changed, and gives the changes to
 * state.db. What a command does: command.c.
 */
#include "server/state/applier.h"

#include <stdlib.h>
#include <string.h>

#include "server/state/access.h"
#include "server/state/internal.h"

/* Deleted by one entry that ends a lease. All members must have the same. */
#define REVOKE_KEYS_MAX 500
/* Compaction: rows that state.db deletes in one transaction, in order. The more
 * they are, the more of them share a page. */
#define REMOVALS_MAX 32768

/* ---- life ---------------------------------------------------------------- */

struct applier *applier_new(void)
{
    struct applier *a = mem_alloc(1, sizeof(*a));

    a->kv = kv_new();
    a->leases = leases_new();
    a->locks = locks_new();
    a->auth = auth_new();
    a->revoke_keys_max = REVOKE_KEYS_MAX;
    STAILQ_INIT(&a->changes);
    a->newest = changeset_new();
    STAILQ_INSERT_TAIL(&a->changes, a->newest, link);
    return a;
}

void applier_set_self(struct applier *a, uint64_t member, uint64_t incarnation)
{
    a->self = member;
    a->incarnation = incarnation;
}

void applier_set_steps(struct applier *a, size_t delete_at_once_max,
                       size_t revoke_keys_max)
{
    kv_set_delete_at_once_max(a->kv, delete_at_once_max);
    a->revoke_keys_max = revoke_keys_max;
}

void applier_free(struct applier *a)
{
    struct changeset *c;

    if (a == NULL) {
        return;
    }
    kv_free(a->kv);
    leases_free(a->leases);
    locks_free(a->locks);
    auth_free(a->auth);
    members_release(&a->members);
    free(a->alarms);
    while ((c = STAILQ_FIRST(&a->changes)) != NULL) {
        STAILQ_REMOVE_HEAD(&a->changes, link);
        changeset_free(c);
    }
    free(a->marks);
    free(a);
}

struct applier_figures applier_figures(const struct applier *a)
{
    return a->figures;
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

const struct auth *applier_auth(const struct applier *a)
{
    return a->auth;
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

uint64_t applier_digest(const struct applier *a)
{
    return a->digest;
}

const struct member *applier_members(const struct applier *a, size_t *n)
{
    *n = a->members.n;
    return a->members.list;
}

bool applier_is_removed(const struct applier *a, uint64_t id)
{
    return members_is_removed(&a->members, id);
}

const struct members *applier_member_set(const struct applier *a)
{
    return &a->members;
}

/* ---- noting what changed ------------------------------------------------- */

static void add_row(struct applier *a, struct changeset *c,
                    const struct changeset_row *row, raft_index entry)
{
    uint64_t sum = changeset_append(c, row, entry);

    c->digest += sum;
    a->digest += sum;
}

void applier_note(struct applier *a, const struct changeset_row *row)
{
    add_row(a, a->newest, row, a->index + 1);
}

/* Into the changeset that its revision belongs to. */
static void note_key(struct applier *a, const struct kv_change *change)
{
    const struct changeset_row row = {.kind = CHANGESET_KV, .kv = *change};
    struct changeset *c = STAILQ_FIRST(&a->changes);

    while (c != a->newest && c->revision < change->mod_revision) {
        c = STAILQ_NEXT(c, link);
    }
    add_row(a, c, &row, 0);
}

/* Leases and locks follow the keys; the changeset gets what changed. */
void applier_settle(struct applier *a)
{
    size_t n;
    const struct kv_change *changes = kv_changes(a->kv, &n);

    for (; a->n_settled < n; a->n_settled++) {
        const struct kv_change *c = &changes[a->n_settled];

        if (c->lease != c->previous_lease) {
            lease_detach(a->leases, c->previous_lease, c->key);
            lease_attach(a->leases, c->lease, c->key);
            locks_update(a->locks, c);
        }
        note_key(a, c);
        a->figures.keys_put += !c->deleted;
        a->figures.keys_deleted += c->deleted;
    }
}

/* What follows goes into a new changeset. */
static void close_changes(struct applier *a)
{
    struct changeset *c = a->newest;

    c->index = a->index;
    c->term = a->term;
    c->revision = kv_revision(a->kv);
    c->compacted = kv_compacted(a->kv);
    a->newest = changeset_new();
    STAILQ_INSERT_TAIL(&a->changes, a->newest, link);
}

void applier_apply(struct applier *a, const struct raft_entry *e,
                   struct arena *arena, struct applied *out)
{
    int64_t revision = kv_revision(a->kv), oldest, newest;

    ASSERT(e->index == a->index + 1);
    ASSERT(e->term >= a->term);
    *out = (struct applied){0};
    a->term = e->term;
    a->n_settled = 0;
    kv_begin(a->kv);
    switch (e->type) {
    case RAFT_ENTRY_COMMAND:
        command_apply(a, e, arena, out);
        break;
    case RAFT_ENTRY_CONFIG:
        configuration_apply(a, e, arena, out);
        break;
    case RAFT_ENTRY_NOOP:
        break;
    }
    applier_settle(a);
    a->index = e->index;
    out->revision = kv_end(a->kv);
    if (out->revision != revision && kv_pending(a->kv, &oldest, &newest) &&
        newest == out->revision) {
        close_changes(a);
    }
}

/* ---- what was left for later --------------------------------------------- */

/*
 * Remove what was compacted: from memory now, from state.db with the newest
 * changeset, which has the compaction or comes after it. True if more can be
 * removed before that is taken.
 */
static bool trim(struct applier *a, size_t n_max)
{
    const struct kv_place *places;
    size_t n;
    bool more;

    if (a->n_removals - a->n_removals_taken >= REMOVALS_MAX) {
        return false;
    }
    more = kv_trim(a->kv, n_max);
    places = kv_removed(a->kv, &n);
    for (size_t i = 0; i < n; i++) {
        (void)changeset_append(
            a->newest,
            &(struct changeset_row){.kind = CHANGESET_KV_REMOVED,
                                    .removed = places[i]},
            0);
    }
    a->n_removals += n;
    return more;
}

bool applier_is_compacted(const struct applier *a)
{
    return kv_is_trimmed(a->kv) && a->n_removals_persisted == a->n_removals;
}

bool applier_work(struct applier *a, size_t n_max)
{
    bool was_settled = applier_is_settled(a);
    bool more;

    a->n_settled = 0;
    kv_begin(a->kv);
    more = kv_work(a->kv, n_max);
    applier_settle(a);
    (void)kv_end(a->kv); /* no new revision */
    if (!was_settled) {  /* kv_changes() has something */
        return more || !kv_is_trimmed(a->kv);
    }
    return trim(a, n_max) || more;
}

bool applier_is_settled(const struct applier *a)
{
    int64_t oldest, newest;

    return !kv_pending(a->kv, &oldest, &newest);
}

/* ---- another state ------------------------------------------------------- */

/* The lists of changes are never empty, so nothing points to their heads. */
void applier_swap(struct applier *a, struct applier *other)
{
    struct applier was = *a;

    *a = *other;
    *other = was;
    a->figures = was.figures;
    applier_set_steps(a, kv_delete_at_once_max(was.kv), was.revoke_keys_max);
    applier_set_self(other, a->self, a->incarnation);
    applier_set_self(a, was.self, was.incarnation);
}

/* ---- on the way to state.db ---------------------------------------------- */

struct changeset *applier_take_changes(struct applier *a)
{
    struct changeset *taken = STAILQ_FIRST(&a->changes);

    if (!applier_has_changes(a)) {
        return NULL;
    }
    if (taken == a->newest) {
        a->n_removals_taken = a->n_removals;
        close_changes(a);
    }
    STAILQ_REMOVE_HEAD(&a->changes, link);
    a->taken = taken->index;
    a->taken_digest = taken->digest += a->taken_digest;
    if (a->n_marks == a->marks_capacity) {
        a->marks_capacity = a->n_marks > 0 ? a->n_marks * 2 : 16;
        a->marks = mem_realloc(a->marks, a->marks_capacity, sizeof(*a->marks));
    }
    a->marks[a->n_marks++] =
        (struct mark){taken->index, taken->revision, a->n_removals_taken};
    return taken;
}

bool applier_has_changes(const struct applier *a)
{
    const struct changeset *c = STAILQ_FIRST(&a->changes);
    int64_t oldest, newest;

    if (c == a->newest) {
        return a->index != a->taken || a->n_removals != a->n_removals_taken;
    }
    return !kv_pending(a->kv, &oldest, &newest) || c->revision < oldest;
}

size_t applier_changes_bytes(const struct applier *a)
{
    const struct changeset *c;
    size_t n = 0;

    STAILQ_FOREACH(c, &a->changes, link)
    {
        n += c->bytes;
    }
    return n;
}

void applier_persisted(struct applier *a, raft_index index)
{
    size_t done = 0;

    while (done < a->n_marks && a->marks[done].index < index) {
        done++;
    }
    if (done < a->n_marks && a->marks[done].index == index) {
        done++; /* the next one may have the same index, see trim() */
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
    if (lease_grant(a->leases, id, ttl_s, granted_index) != ST_OK) {
        return false;
    }
    if (ttl_s == 0) {
        lease_mark_ending(a->leases, id);
    }
    return true;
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
    return lease_record_end(a->leases, id, (uint64_t)ms);
}

bool applier_load_auth(struct applier *a, const struct auth_record *record)
{
    return auth_load(a->auth, record);
}

void applier_load_member(struct applier *a, const struct member *m)
{
    members_put(&a->members, m);
}

static bool attach_loaded(void *context, const struct kv_change *pair)
{
    struct applier *a = context;

    if (pair->lease != 0 && !lease_exists(a->leases, pair->lease) &&
        !lease_is_ending(a->leases, pair->lease)) {
        return false;
    }
    lease_attach(a->leases, pair->lease, pair->key);
    locks_update(a->locks, pair);
    return true;
}

void applier_load_removed(struct applier *a, uint64_t id)
{
    members_put_removed(&a->members, id);
}

bool applier_loaded(struct applier *a, raft_index index, raft_term term,
                    int64_t revision, uint64_t digest)
{
    if (revision < kv_revision(a->kv) || !kv_each(a->kv, attach_loaded, a)) {
        return false;
    }
    kv_loaded(a->kv, revision);
    a->index = a->taken = index;
    a->term = term;
    a->digest = a->taken_digest = digest;
    return true;
}
