/*
 * replay.c - rebuilds the state with the code of pawld.
 *
 * An entry is applied only to the exact state to which the cluster has applied
 * it, because otherwise its outcome could differ. For example, a put was
 * rejected because of a guard, and would succeed if that guard were lost. So
 * the replay stops at an entry that needs a lost value.
 */
#include "server/salvage/replay.h"

#include "proto/base/array.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/kv/cache.h"
#include "server/kv/changes.h"
#include "server/state/applier.h"

/* Rows are written when this many bytes of them are in memory. */
#define TRANSACTION_BYTES ((size_t)16 << 20)

struct replay {
    struct statedb *db;
    struct applier *applier;
    struct changeset *rows;  /* rows that are not written yet */
    const struct row **lost; /* the revisions whose large values are lost */
    size_t n_lost, lost_capacity;
};

/* Set the position that is written with the next rows. */
static void begin_rows(struct replay *r, const struct changeset *state)
{
    r->rows = changeset_new();
    r->rows->index = state->index;
    r->rows->term = state->term;
    r->rows->checksum = state->checksum;
    r->rows->revision = state->revision;
    r->rows->compacted = state->compacted;
    r->rows->digest = state->digest;
}

static void write_rows(struct replay *r)
{
    struct changeset *c = r->rows;

    if (statedb_write(r->db, &c, 1) != STATEDB_OK) {
        log_die("%s", statedb_error(r->db));
    }
    begin_rows(r, c);
    changeset_free(c);
}

/*
 * A lost value is replaced by a placeholder, which has the minimum size of a
 * large value. A large value is not loaded into memory (kv/cache.h), so an
 * entry cannot use it without fetch(), which rejects.
 *
 * The wrong size cannot change the outcome of an entry either. A transaction
 * whose values exceed their limit with this size has also exceeded it with the
 * real size, and any other transaction fetches its values.
 */
static void copy_row(struct replay *r, const struct row *chosen)
{
    static const uint8_t placeholder[KV_SMALL_BYTES_MAX + 1];
    struct changeset_row row = statefile_read(chosen);

    if (chosen->lacks_value) {
        row.kv.value = (struct slice){placeholder, sizeof(placeholder)};
        ARRAY_PUSH(r->lost, r->n_lost, r->lost_capacity, chosen);
    }
    (void)changeset_append(r->rows, &row, 0);
    if (r->rows->bytes >= TRANSACTION_BYTES) {
        write_rows(r);
    }
}

/* A batch_reader that fails for a lost value. */
static bool fetch(void *context, int64_t sub, struct arena *arena,
                  Mvccpb__KeyValue *pair)
{
    const struct replay *r = context;

    for (size_t i = 0; i < r->n_lost; i++) {
        if (r->lost[i]->numbers[0] == pair->mod_revision &&
            r->lost[i]->numbers[1] == sub) {
            return false;
        }
    }
    if (!statedb_fetch(r->db, STATEDB_FOR_ENTRIES, pair->mod_revision, sub,
                       arena, pair)) {
        log_die("%s", statedb_fetch_error(r->db, STATEDB_FOR_ENTRIES));
    }
    return true;
}

/* Give the store the next large values that an entry waits for. Returns false
 * if one of them is lost. */
static bool supply_values(struct replay *r, struct kv *kv)
{
    struct batch b;
    size_t work = 0;
    bool is_fetched;

    batch_init(&b);
    kv_add_wanted(kv, &b);
    is_fetched = batch_fetch(&b, fetch, r, &work);
    if (is_fetched) {
        kv_supply_wanted(kv, &b);
    }
    batch_release(&b);
    return is_fetched;
}

/* Returns false, and changes nothing, if the entry needs a lost value. */
static bool apply_entry(struct replay *r, const struct raft_entry *e)
{
    struct kv *kv = applier_kv(r->applier);
    bool has_values = true;
    struct arena arena;
    struct apply_result out;

    arena_init(&arena);
    /*
     * The work budget is unlimited, so a step fails for only these two reasons.
     */
    while (has_values && !applier_step(r->applier, e, SIZE_MAX, &arena, &out)) {
        if (!kv_is_waiting(kv)) {
            log_die("the Raft log requires a newer version of pawl-salvage");
        }
        has_values = supply_values(r, kv);
    }
    arena_release(&arena);
    return has_values;
}

/* Is this revision the current version of its key? If so, *pair gets it. */
static bool is_current(const struct replay *r, const struct row *revision,
                       struct kv_change *pair)
{
    return kv_get(applier_kv(r->applier), revision->name, pair) &&
           pair->mod_revision == revision->numbers[0] &&
           pair->sub == revision->numbers[1];
}

/*
 * The value of a lock key contains the lock mode, and is used without fetch().
 */
static bool lacks_value_of_lock(const struct replay *r)
{
    struct kv_change pair;

    for (size_t i = 0; i < r->n_lost; i++) {
        if (is_current(r, r->lost[i], &pair) &&
            lock_is_key(pair.key, pair.lease, nullptr)) {
            return true;
        }
    }
    return false;
}

/* Returns true if all entries were applied. */
static bool apply_entries(struct replay *r, const struct continuation *c)
{
    size_t n_applied = 0, n = lacks_value_of_lock(r) ? 0 : c->n;
    struct changeset *changes;

    /* No member has this id, so the applier prepares no responses. */
    applier_set_self(r->applier, UINT64_MAX, 0);
    applier_limit_level(r->applier, LEVEL_MAX);
    while (n_applied < n && apply_entry(r, c->entries[n_applied])) {
        n_applied++;
    }
    changes = applier_take_changes(r->applier);
    if (changes != nullptr) {
        changeset_free(r->rows); /* it is empty: the copied rows are written */
        r->rows = changes;
        write_rows(r);
    }
    return n_applied == c->n;
}

static void set_retention(struct replay *r, struct retention_row row)
{
    bool is_valid = kv_set_retention(applier_kv(r->applier), &row);

    ASSERT(is_valid);
    (void)changeset_append(
        r->rows, &(struct changeset_row){CHANGESET_RETENTION, .retention = row},
        0);
}

static void note_shortened(struct replayed *out, struct shortened_prefix s)
{
    for (size_t i = 0; i < out->n_shortened; i++) {
        if (slice_equal(out->shortened[i].prefix, s.prefix)) {
            out->shortened[i] = s;
            return;
        }
    }
    ARRAY_APPEND(out->shortened, out->n_shortened, s);
}

/* Compact the retained prefix of a lost value up to the next change of its key.
 * Otherwise a read would return the value before the lost one. */
static void compact_prefix(struct replay *r, const struct row *lost,
                           struct replayed *out)
{
    const struct kv *kv = applier_kv(r->applier);
    const struct retained *p = retention_find(kv_retention(kv), lost->name);
    int64_t next = kv_revision(kv) + 1, previous = 0;
    uint32_t sub;

    if (p == nullptr) {
        return;
    }
    do {
        next = previous > 0 ? previous : next;
        previous = 0;
        (void)kv_find_previous(kv, lost->name, next, &previous, &sub);
    } while (previous > lost->numbers[0]);
    next = MIN(next, r->rows->revision);
    if (next > p->compacted) {
        /* The bytes of lost->name outlive the applier, unlike p->prefix. */
        note_shortened(out, (struct shortened_prefix){
                                {lost->name.data, p->prefix.size}, next});
        set_retention(
            r, (struct retention_row){.prefix = p->prefix, .high = next});
    }
}

/* Remove the placeholders, and compact the history, which then has holes. A key
 * whose current value is lost is deleted, so that it gets no older value. */
static void drop_lost_values(struct replay *r, struct replayed *out)
{
    struct retention_row gap;

    for (size_t i = 0; i < r->n_lost; i++) {
        const struct row *lost = r->lost[i];
        const struct changeset_row removal = {
            CHANGESET_KV_REMOVED,
            .removed = {lost->numbers[0], lost->numbers[1]}};
        const struct changeset_row deletion = {
            CHANGESET_KV, .kv = {.mod_revision = out->revision + 1,
                                 .sub = (int64_t)out->n_dropped,
                                 .deleted = true,
                                 .key = lost->name}};
        struct kv_change pair;

        (void)changeset_append(r->rows, &removal, 0);
        if (is_current(r, lost, &pair)) {
            (void)changeset_append(r->rows, &deletion, 0);
            r->rows->revision = deletion.kv.mod_revision;
            ARRAY_APPEND(out->dropped, out->n_dropped, lost->name);
        }
        r->rows->compacted = r->rows->revision;
        compact_prefix(r, lost, out);
    }
    /* The cluster may have used the revision of the deletes for a lost write.
     * The restore extends this gap over it. */
    if (retention_make_gap(kv_retention(applier_kv(r->applier)), out->revision,
                           r->rows->revision, &gap)) {
        set_retention(r, gap);
    }
    write_rows(r);
}

struct replayed replay_to(const char *path, const struct merge *m,
                          const struct statefile *base, const struct logs *logs)
{
    struct continuation later = logs_continue(logs, &base->position);
    struct replay r = {.applier = applier_new()};
    struct replayed out = {};
    char error[512];

    /* SQLite discards a leftover WAL when it creates the file. */
    files_remove_unsynced(path);
    if (statedb_open(path, nullptr, 0, 0, &r.db, error, sizeof(error)) !=
        STATEDB_OK) {
        log_die("%s", error);
    }
    begin_rows(&r, &base->position.state);
    for (size_t i = 0; i < m->n_groups; i++) {
        if (m->groups[i].chosen != nullptr) {
            copy_row(&r, m->groups[i].chosen);
        }
    }
    write_rows(&r);
    if (statedb_load(r.db, r.applier) != STATEDB_OK) {
        log_die("%s", statedb_error(r.db));
    }
    if (applier_level(r.applier) > LEVEL_MAX) {
        log_die("state.db requires a newer version of pawl-salvage");
    }
    out.may_lack_writes = !apply_entries(&r, &later) || !later.is_complete;
    out.index = applier_index(r.applier);
    out.revision = kv_revision(applier_kv(r.applier));
    out.is_auth_enabled = auth_is_enabled(applier_auth(r.applier));
    drop_lost_values(&r, &out);
    changeset_free(r.rows);
    applier_free(r.applier);
    statedb_close(r.db);
    free(r.lost);
    free(later.entries);
    return out;
}
