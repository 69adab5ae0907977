/*
 * draft.c - writes a new state.db from the rows that merge.h has chosen, and
 * lists what it lacks. draft_write(), at the end of this file, has the steps:
 *
 *     1. copy the chosen rows
 *     2. if they are proven, apply the later entries of the logs;
 *        if not, decide about authentication, and name the gaps
 *     3. delete the keys whose newest values are lost
 */
#include "server/backup/draft.h"

#include <inttypes.h>
#include <uthash.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/kv/cache.h"

/* Rows are written when this many bytes of them are in memory. */
#define TRANSACTION_BYTES ((size_t)16 << 20)
/* arena_printable() shows at most this many bytes. */
#define PRINTABLE_BYTES_MAX 64

/* A revision that is intact except for its long value. */
struct lost_value {
    UT_hash_handle hh;   /* by key */
    struct kv_change kv; /* its value is not valid */
};

struct writer {
    struct draft *draft;
    struct arena arena;
    struct statedb *db;
    struct changeset *rows;   /* rows that are not written yet */
    struct lost_value **lost; /* in the order of the revisions */
    size_t n_lost, lost_capacity;
    /* A hash table of the lost values that are the newest of their keys. */
    struct lost_value *current;

    /* These are used only without a proof. They describe the copied rows. */
    struct guards guards;
    struct {
        bool has_rows;
        bool has_root;          /* the user root exists, with the role root */
        bool was_certainly_off; /* the base itself has this setting */
        bool is_enabled;        /* in the result */
        uint64_t revision;      /* the highest one that a row mentions */
    } auth;
};

#define ADD_LOSS(w, ...)                                                       \
    ARRAY_APPEND((w)->draft->losses, (w)->draft->n_losses,                     \
                 mem_printf(__VA_ARGS__))

/* A report must have the whole name of what is lost. So a long name is halved
 * until arena_printable() shows all of each piece. */
static const char *whole_printable(struct arena *a, struct slice s)
{
    struct slice front, back;

    if (s.size <= PRINTABLE_BYTES_MAX) {
        return arena_printable(a, s);
    }
    front = (struct slice){s.data, s.size / 2};
    back = (struct slice){s.data + front.size, s.size - front.size};
    return arena_printf(a, "%s%s", whole_printable(a, front),
                        whole_printable(a, back));
}

/* The name of a row in the report. A lease or a level has only a number. */
static const char *describe(struct writer *w, const struct row_key *key)
{
    struct arena *a = &w->arena;
    const char *name = whole_printable(a, key->name);

    if (key->kind == CHANGESET_GUARD) {
        return arena_printf(a, "the guard \"%s\"", name);
    }
    if (key->kind != CHANGESET_AUTH) {
        return arena_printf(a, "%" PRIx64, (uint64_t)key->numbers[0]);
    }
    switch (key->numbers[0]) {
    case AUTH_RECORD_STATE:
        return "the setting of authentication";
    case AUTH_RECORD_LOGIN:
        return "a login";
    case AUTH_RECORD_ROLE:
        return arena_printf(a, "the role \"%s\"", name);
    default:
        return arena_printf(a, "the user \"%s\"", name);
    }
}

/* ---- writing ------------------------------------------------------------- */

static void begin_rows(struct writer *w, const struct changeset *state)
{
    w->rows = changeset_new();
    w->rows->index = MAX(state->index, 1); /* 0 would mean an empty file */
    w->rows->term = state->term;
    w->rows->checksum = state->checksum;
    w->rows->revision = state->revision;
    w->rows->compacted = state->compacted;
    w->rows->digest = state->digest;
}

/* Write w->rows, and begin new rows for the same state. */
static void flush_rows(struct writer *w)
{
    struct changeset *c = w->rows;

    if (statedb_write(w->db, &c, 1) != STATEDB_OK) {
        log_die("salvage: %s", statedb_error(w->db));
    }
    begin_rows(w, c);
    changeset_free(c);
}

static void add_row(struct writer *w, const struct changeset_row *row)
{
    (void)changeset_append(w->rows, row, 0);
    if (w->rows->bytes >= TRANSACTION_BYTES) {
        flush_rows(w);
    }
}

/* ---- lost values --------------------------------------------------------- */

/* After a change of a key, its lost value is only history. */
static void note_change(struct writer *w, struct slice key)
{
    struct lost_value *v;

    HASH_FIND(hh, w->current, key.data, (unsigned)key.size, v);
    if (v != NULL) {
        HASH_DEL(w->current, v);
        w->draft->n_old_values++;
    }
}

/*
 * The row gets the shortest long value, of zeros, in place of the lost one. A
 * long value is not loaded into memory (kv/cache.h), so an entry cannot use it
 * without fetch(), which refuses.
 *
 * The wrong size cannot change the outcome of an entry either. A transaction
 * whose values exceed their limit with this size has also exceeded it with the
 * real size, and any other transaction fetches its values.
 */
static void add_lost_value(struct writer *w, struct kv_change *kv)
{
    static const uint8_t zeros[KV_SHORT_BYTES_MAX + 1];
    struct lost_value *v = arena_alloc(&w->arena, sizeof(*v));

    kv->value = (struct slice){zeros, sizeof(zeros)};
    v->kv = *kv;
    v->kv.key = arena_copy_slice(&w->arena, kv->key);
    HASH_ADD_KEYPTR(hh, w->current, v->kv.key.data, (unsigned)kv->key.size, v);
    ARRAY_PUSH(w->lost, w->n_lost, w->lost_capacity, v);
}

/*
 * The rule "lost value": a key whose newest value is lost is deleted, and
 * named. It does not get an older value. For example, the row of a put is
 * intact, but a page of its long value is not.
 */
static void delete_lost_keys(struct writer *w)
{
    struct changeset_row row = {.kind = CHANGESET_KV, .kv.deleted = true};

    row.kv.mod_revision = w->rows->revision + 1;
    for (const struct lost_value *v = w->current; v != NULL; v = v->hh.next) {
        ADD_LOSS(w, "the key \"%s\"", whole_printable(&w->arena, v->kv.key));
        w->rows->revision = row.kv.mod_revision;
        row.kv.key = v->kv.key;
        add_row(w, &row);
        row.kv.sub++;
    }
}

/* ---- rows without a proof ------------------------------------------------ */

/* Only a row that the tree of the base leads to is certainly current. */
static bool is_guess(const struct writer *w, const struct remnant *r)
{
    return r->file != w->draft->merge->base || r->found_by != FOUND_BY_TREE;
}

/* A record that does not parse is ignored here. The restore checks all rows. */
static void note_auth_state(struct writer *w, const struct auth_record *r,
                            bool is_certain)
{
    const Pawl__Command__V1__AuthState *state =
        pawl__command__v1__auth_state__unpack(&w->arena.allocator, r->data.size,
                                              r->data.data);

    if (state != NULL) {
        w->auth.was_certainly_off = is_certain && !state->enabled;
        w->auth.revision = MAX(w->auth.revision, state->revision);
    }
}

static void note_user(struct writer *w, const struct auth_record *r)
{
    const Pawl__Command__V1__AuthUser *user =
        pawl__command__v1__auth_user__unpack(&w->arena.allocator, r->data.size,
                                             r->data.data);

    if (user == NULL) {
        return;
    }
    w->auth.revision = MAX(w->auth.revision, user->since);
    if (slice_is(r->name, AUTH_ROOT)) {
        for (size_t i = 0; i < user->n_roles; i++) {
            w->auth.has_root |= strcmp(user->roles[i], AUTH_ROOT) == 0;
        }
    }
}

/* Collect what add_auth_state() needs. */
static void note_auth(struct writer *w, const struct auth_record *r,
                      bool is_certain)
{
    w->auth.has_rows = true;
    if (r->kind == AUTH_RECORD_STATE) {
        note_auth_state(w, r, is_certain);
    } else if (r->kind == AUTH_RECORD_USER) {
        note_user(w, r);
    }
}

/*
 * The rule "closed if possible": authentication is turned on unless it was
 * certainly off. For example, only an old file says that it was off. But
 * without the user root nobody could manage the cluster, so then it is off. The
 * report says which. The new cluster creates the key that signs tokens.
 */
static void add_auth_state(struct writer *w)
{
    Pawl__Command__V1__AuthState m = PAWL__COMMAND__V1__AUTH_STATE__INIT;
    struct changeset_row row = {CHANGESET_AUTH, .auth.kind = AUTH_RECORD_STATE};
    bool may_have_been_on = !w->auth.was_certainly_off;

    if (!w->auth.has_rows) {
        return;
    }
    w->auth.is_enabled = may_have_been_on && w->auth.has_root;
    m.enabled = w->auth.is_enabled;
    m.revision = MAX(w->auth.revision, 1); /* or else users could not log in */
    row.auth.data = arena_pack(&w->arena, &m.base);
    add_row(w, &row);
    if (may_have_been_on && !w->auth.has_root) {
        ADD_LOSS(w,
                 "the user \"root\", if there was one: authentication is off");
    }
}

/*
 * The rule "named permission": a user, role or guard that is only a guess is
 * named in the report. For example, it is from a member that had not yet
 * applied its removal.
 *
 * Returns false if the row must be left out.
 */
static bool admit_unproven(struct writer *w, const struct remnant *r,
                           const struct changeset_row *row)
{
    bool is_permission =
        row->kind == CHANGESET_AUTH || row->kind == CHANGESET_GUARD;

    ASSERT(!w->draft->is_proven);
    if (row->kind == CHANGESET_AUTH) {
        note_auth(w, &row->auth, !is_guess(w, r));
        if (row->auth.kind == AUTH_RECORD_STATE) {
            return false; /* see add_auth_state() */
        }
        if (row->auth.kind == AUTH_RECORD_LOGIN) {
            return false; /* it is not restored, so it is not a loss */
        }
    }
    if (row->kind == CHANGESET_GUARD &&
        guards_add(&w->guards, &row->guard) != ST_OK) {
        ADD_LOSS(w, "%s, which overlaps a guard of another time",
                 describe(w, &r->key));
        return false;
    }
    if (is_permission && is_guess(w, r)) {
        ADD_LOSS(w,
                 "the proof that %s is current: it is restored, but may have "
                 "been changed or removed",
                 describe(w, &r->key));
    }
    return true;
}

/* The revisions at both ends count as lost too, since each may have had more
 * changes. */
static void report_gap_in_revisions(struct writer *w, const struct gap *gap)
{
    int64_t revision = w->draft->revision;
    int64_t last =
        gap->is_at_end ? revision : MIN(revision, gap->before.numbers[0]);
    int64_t first = gap->is_at_start ? 1 : MIN(last, gap->after.numbers[0]);

    ADD_LOSS(w,
             "any changes in the revisions %" PRId64 " to %" PRId64
             ": their keys may be missing, and a key with a mod revision up to "
             "%" PRId64 " may be out of date or may have been deleted",
             first, last, last);
}

/* A gap is named only in a table whose rows a restore needs. */
static void report_gap(struct writer *w, const struct gap *gap)
{
    const char *from =
        gap->is_at_start ? "the start" : describe(w, &gap->after);
    const char *to = gap->is_at_end ? "the end" : describe(w, &gap->before);

    ASSERT(gap->after.kind == gap->before.kind); /* a gap is in one table */
    switch (gap->after.kind) {
    case CHANGESET_KV:
        report_gap_in_revisions(w, gap);
        break;
    case CHANGESET_AUTH:
        ADD_LOSS(w,
                 "any roles and users between %s and %s, and their last "
                 "changes; authentication is %s",
                 from, to, w->auth.is_enabled ? "on" : "off");
        break;
    case CHANGESET_GUARD:
    case CHANGESET_LEASE_GRANTED:
    case CHANGESET_LEVEL:
        ADD_LOSS(w, "any %s between %s and %s, and their last changes",
                 remains_table_name(gap->after.kind), from, to);
        break;
    default:
        break;
    }
}

/*
 * The rule "named gap": the report names each place where damage is visible.
 * If that cannot explain the wrong sum, it names the whole tables. For example,
 * the disk has lost a write, so an intact page is old.
 */
static void report_gaps(struct writer *w)
{
    const struct remains *base = w->draft->merge->base;
    struct gap tables[MERGE_TABLES_MAX];
    bool is_located =
        base->has_position && base->n_gaps > 0 && !w->draft->may_be_mixed;
    const struct gap *gaps = is_located ? base->gaps : tables;
    size_t n = is_located ? base->n_gaps : merge_whole_tables(tables);

    if (is_located) {
        ADD_LOSS(w, "the proof that the rows are complete and current. All "
                    "visible damage to keys, leases, users and guards is "
                    "named, but a write that the disk has lost is not visible");
    }
    for (size_t i = 0; i < n; i++) {
        report_gap(w, &gaps[i]);
    }
}

/* ---- the chosen rows ----------------------------------------------------- */

/* The views of one file count as the same file. */
static bool has_copy_from(const struct remnant *const *copies, size_t n,
                          const struct remains *file)
{
    for (size_t i = 0; i < n; i++) {
        if (copies[i]->file->fd == file->fd) {
            return true;
        }
    }
    return false;
}

/* Read the chosen row. If it lacks its value, each other file gets one vote on
 * that value. */
static enum remains_result read_chosen(const struct row_group *g,
                                       struct changeset_row *row)
{
    const struct remnant **copies = mem_alloc(g->n_copies, sizeof(copies[0]));
    enum remains_result result;
    size_t n = 0;

    ASSERT(g->chosen != NULL);
    copies[n++] = g->chosen;
    if (g->chosen->lacks_value) {
        for (size_t i = 0; i < g->n_copies; i++) {
            if (!has_copy_from(copies, n, g->copies[i]->file)) {
                ASSERT(n < g->n_copies); /* the chosen row is a copy too */
                copies[n++] = g->copies[i];
            }
        }
    }
    result = remains_read(copies, n, row);
    free(copies);
    return result;
}

static void copy_group(struct writer *w, const struct row_group *g)
{
    struct changeset_row row;
    enum remains_result result = read_chosen(g, &row);

    if (result == REMAINS_UNREADABLE) {
        log_die("salvage: a row of the table %s was intact, and now it is not: "
                "copy the files to a good disk, and repeat the salvage",
                remains_table_name(g->chosen->key.kind));
    }
    if (row.kind == CHANGESET_KV) {
        note_change(w, row.kv.key);
    }
    if (result == REMAINS_LOST_VALUE) {
        add_lost_value(w, &row.kv);
    }
    if (w->draft->is_proven || admit_unproven(w, g->chosen, &row)) {
        add_row(w, &row);
    }
}

static bool is_guessed_guard(const struct writer *w, const struct remnant *r)
{
    return r->key.kind == CHANGESET_GUARD && is_guess(w, r);
}

/* Guessed guards come last, because the first of two that overlap is kept. */
static void copy_chosen_rows(struct writer *w)
{
    const struct merge *m = w->draft->merge;

    for (size_t i = 0; i < m->n_groups; i++) {
        const struct row_group *g = &m->groups[i];

        if (g->chosen != NULL && !is_guessed_guard(w, g->chosen)) {
            copy_group(w, g);
        }
    }
    for (size_t i = 0; i < m->n_groups; i++) {
        const struct row_group *g = &m->groups[i];

        if (g->chosen != NULL && is_guessed_guard(w, g->chosen)) {
            copy_group(w, g);
        }
    }
}

/* ---- the writes that only the logs have ---------------------------------- */

/* A batch_reader that fails for a lost value. */
static bool fetch(void *context, int64_t sub, struct arena *arena,
                  Mvccpb__KeyValue *pair)
{
    const struct writer *w = context;

    for (size_t i = 0; i < w->n_lost; i++) {
        const struct kv_change *lost = &w->lost[i]->kv;

        if (lost->mod_revision == pair->mod_revision && lost->sub == sub) {
            return false;
        }
    }
    return statedb_fetch(w->db, STATEDB_FOR_ENTRIES, pair->mod_revision, sub,
                         arena, pair);
}

/* Give the store the next long values that an entry waits for. Returns false if
 * one of them is lost. */
static bool supply_values(struct writer *w, struct kv *kv)
{
    struct batch b;
    size_t work = 0;
    bool is_fetched;

    batch_init(&b);
    kv_add_wanted(kv, &b);
    is_fetched = batch_fetch(&b, fetch, w, &work);
    if (is_fetched) {
        kv_supply_wanted(kv, &b);
    }
    batch_release(&b);
    return is_fetched;
}

/* Returns false if the entry needs a lost value, or a newer version of pawl. */
static bool apply_entry(struct writer *w, struct applier *a,
                        const struct raft_entry *e)
{
    struct kv *kv = applier_kv(a);
    struct applied out;

    /* The work has no limit, so a step fails for only these two reasons. */
    while (!applier_step(a, e, SIZE_MAX, &w->arena, &out)) {
        bool needs_newer_version = !kv_is_waiting(kv);

        if (needs_newer_version || !supply_values(w, kv)) {
            return false;
        }
    }
    return true;
}

/* The value of a lock entry has its mode, and is used without fetch(). */
static bool lacks_value_of_lock(const struct writer *w)
{
    for (const struct lost_value *v = w->current; v != NULL; v = v->hh.next) {
        if (lock_is_entry(v->kv.key, v->kv.lease, NULL)) {
            return true;
        }
    }
    return false;
}

/* Write what the applied entries have changed. */
static void write_changes(struct writer *w, struct applier *a)
{
    struct changeset *changes = applier_take_changes(a);
    struct changeset_place at = {0};
    struct changeset_row row;

    if (changes == NULL) {
        return;
    }
    while (changeset_next(changes, &at, &row)) {
        if (row.kind == CHANGESET_KV) {
            note_change(w, row.kv.key);
        }
    }
    changeset_free(w->rows); /* it is empty: the copied rows are written */
    w->rows = changes;
    flush_rows(w);
}

/*
 * The rule "same state": an entry is applied only to the very state to which
 * the old cluster has applied it, or its outcome could differ. For example, a
 * put was refused because of a guard, and would succeed if that guard is lost.
 *
 * All entries of the most up-to-date log are applied, because any of them may
 * have been acknowledged.
 */
static void apply_logs(struct writer *w, struct applier *a)
{
    const struct raft_entry **entries;
    size_t n;

    ASSERT(w->draft->is_proven);
    /* No member has this id, so the applier prepares no responses. */
    applier_set_self(a, UINT64_MAX, 0);
    applier_limit_level(a, LEVEL_MAX);
    entries = logs_continue(w->draft->logs, applier_index(a),
                            applier_checksum(a), &n);
    if (!lacks_value_of_lock(w)) {
        for (size_t i = 0; i < n; i++) {
            if (!apply_entry(w, a, entries[i])) {
                break; /* replay() reports the loss */
            }
        }
    }
    free(entries);
    write_changes(w, a);
}

static void report_later_writes(struct writer *w, const char *reason)
{
    ADD_LOSS(w,
             "any writes after revision %" PRId64 " and entry %" PRIu64
             ", also of users and guards: %s",
             w->draft->revision, w->draft->index, reason);
}

/*
 * The rule "enough logs": each acknowledged entry is in the logs of a majority
 * of the voters. So it is in one of these logs if they are a majority too.
 * For example, one log of three may lack the last writes. So may one log of
 * two: the other voter may have removed this one, and continued alone.
 */
static void check_voters(struct writer *w, const struct applier *a)
{
    size_t n, n_voters = 0, n_complete = 0;
    const struct member *members = applier_members(a, &n);

    for (size_t i = 0; i < n; i++) {
        if (members[i].is_learner) {
            continue;
        }
        n_voters++;
        if (logs_have_all_of(w->draft->logs, members[i].id)) {
            n_complete++;
        }
    }
    if (n_complete < n_voters / 2 + 1) {
        report_later_writes(
            w, arena_printf(&w->arena,
                            "the end of raft.db is known for only %zu of %zu "
                            "voters",
                            n_complete, n_voters));
    }
}

/* Does any file show later writes? term is that of the last applied entry. */
static bool lacks_known_writes(const struct draft *d, raft_term term)
{
    bool is_behind_a_state =
        d->index < d->known_index || d->revision < d->known_revision;

    return is_behind_a_state || logs_end_after(d->logs, term, d->index);
}

/* Continue the proven rows with the logs, and report if writes may be lost. */
static void replay(struct writer *w)
{
    struct draft *d = w->draft;
    struct applier *a = applier_new();
    /* The empty state is not loaded, because begin_rows() has given its file
     * the index 1. */
    bool is_empty = d->index == 0;

    if (!is_empty && statedb_load(w->db, a) != STATEDB_OK) {
        report_later_writes(w, statedb_error(w->db));
        applier_free(a);
        return;
    }
    apply_logs(w, a);
    d->index = applier_index(a);
    d->revision = kv_revision(applier_kv(a));
    if (lacks_known_writes(d, applier_term(a))) {
        report_later_writes(w, "the next entry of the Raft log is missing or "
                               "damaged, or may need a lost value");
    } else {
        check_voters(w, a);
    }
    applier_free(a);
}

void draft_write(struct draft *d)
{
    const struct merge *m = d->merge;
    struct writer w = {.draft = d};
    char error[512];

    ASSERT(d->n_losses == 0);
    arena_init(&w.arena);
    /* SQLite discards a leftover WAL when it creates the file. */
    files_remove_unsynced(d->path);
    if (statedb_open(d->path, NULL, 0, 0, &w.db, error, sizeof(error)) !=
        STATEDB_OK) {
        log_die("salvage: %s", error);
    }
    d->index = m->state.index;
    d->revision = m->state.revision;
    begin_rows(&w, &m->state);
    copy_chosen_rows(&w);
    if (d->is_proven) {
        flush_rows(&w);
        replay(&w);
    } else {
        add_auth_state(&w);
        report_gaps(&w);
        report_later_writes(&w, "the Raft log is applied only to proven rows");
    }
    delete_lost_keys(&w);
    flush_rows(&w);
    ASSERT(d->is_proven || d->n_losses > 0);
    changeset_free(w.rows);
    statedb_close(w.db);
    guards_release(&w.guards);
    HASH_CLEAR(hh, w.current);
    free(w.lost);
    arena_release(&w.arena);
}

void draft_release(struct draft *d)
{
    for (size_t i = 0; i < d->n_losses; i++) {
        free(d->losses[i]);
    }
    free(d->losses);
}
