/*
 * rebuild.c - copies the rows of a source into a new state.db.
 *
 *     a backup ── import.h ──┐
 *                            ├─► take_row() ─► changesets ─► state.db ─► load
 *     a state.db ── dump.h ──┘
 *
 * Members, alarms, remaining TTLs and session slots belong to the old cluster,
 * and are never copied.
 */
#include "server/backup/rebuild.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uthash.h>

#include "proto/base/backup.h"
#include "proto/base/bytes.h"
#include "proto/base/writeback.h"
#include "server/backup/import.h"
#include "server/backup/unpack.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/state/applier.h"
#include "server/state/lock.h"
#include "server/statedb/dump.h"

/* Nothing is written before this much has been read. So less data is restored
 * even on a nearly full disk, and more is rejected before it takes space. */
#define FIRST_BATCH_BYTES ((size_t)16 << 20)
#define PROGRESS_MS 2000
/* The highest revision or version that a restore accepts. These numbers only
 * rise, so the limit leaves ample headroom below INT64_MAX. */
#define NUMBER_MAX (INT64_MAX / 4)

/* A key that is attached to a lease, according to the rows that were read so
 * far. */
struct leased_key {
    UT_hash_handle hh;
    int64_t lease;
    size_t size;
    uint8_t key[];
};

struct rebuild {
    const struct options *options;
    const char *source; /* the name of the source in messages */
    const char *file;   /* the source, or its unpacked copy */
    const char *target; /* the path of the database that is being written */
    struct statedb *db;
    int fd;                 /* the target, opened again for writeback_pace() */
    struct changeset *rows; /* rows that are not written yet */
    int64_t revision, compacted;
    uint64_t digest; /* the digest of the rows so far; see struct rebuilt */
    struct leases *leases; /* the leases that were copied */
    struct leased_key *leased_keys;
    unsigned level;             /* the highest feature level that was copied */
    struct retention retention; /* the rows that were copied */
    uint64_t bytes, source_bytes, reported_ms; /* for progress messages */
};

static void check_number(const struct rebuild *r, const char *name, int64_t n)
{
    if (n < 0 || n > NUMBER_MAX) {
        log_die("restore: %s: the file is corrupt: %s (%" PRId64
                ") is out of range",
                r->source, name, n);
    }
}

/* Old revisions and deletes are checked too, because watches can read them. */
static void check_key(const struct rebuild *r, const struct kv_change *c)
{
    enum status st = c->key.size > KV_KEY_BYTES_MAX
                         ? ST_KEY_TOO_LONG
                         : lock_check_key(c->key, c->lease);
    struct arena arena;

    if (st == ST_OK) {
        return;
    }
    arena_init(&arena);
    log_die("restore: %s: revision %" PRId64
            " contains a %zu-byte key beginning with \"%s\" (%s). Delete the "
            "key in the old cluster, compact at a later revision, and save a "
            "new backup",
            r->source, c->mod_revision, c->key.size,
            arena_printable(&arena, (struct slice){c->key.data, 60}),
            status_text(st));
}

/* ---- writing ------------------------------------------------------------- */

static void report_progress(struct rebuild *r)
{
    if (clock_ms() - r->reported_ms >= PROGRESS_MS) {
        r->reported_ms = clock_ms();
        log_line(LOG_INFO,
                 "restore: copied %" PRIu64 " MiB (file size: %" PRIu64 " MiB)",
                 r->bytes >> 20, r->source_bytes >> 20);
    }
}

static void write_rows(struct rebuild *r)
{
    struct changeset *c = r->rows;

    c->index = RESTORED_INDEX;
    c->term = RESTORED_TERM;
    c->revision = r->revision;
    c->compacted = r->compacted;
    c->digest = r->digest;
    if (statedb_write(r->db, &c, 1) != STATEDB_OK) {
        log_die("restore: %s", statedb_error(r->db));
    }
    if (writeback_pace(r->fd) != 0) {
        log_die("restore: cannot write %s: %s", r->target, strerror(errno));
    }
    r->bytes += c->bytes;
    changeset_free(c);
    r->rows = changeset_new();
}

static void open_draft(struct rebuild *r)
{
    char error[512];

    if (statedb_open_draft(r->target, r->options->cluster_id,
                           r->options->member_id, &r->db, error,
                           sizeof(error)) != STATEDB_OK) {
        log_die("restore: %s", error);
    }
    r->fd = open(r->target, O_RDWR | O_CLOEXEC);
    if (r->fd < 0) {
        log_die("restore: cannot open %s: %s", r->target, strerror(errno));
    }
}

/* Turn the draft into an ordinary state.db, which is durable. */
static void reopen(struct rebuild *r)
{
    char error[512];

    if (statedb_sync_draft(r->db) != STATEDB_OK) {
        log_die("restore: %s", statedb_error(r->db));
    }
    statedb_close(r->db);
    close(r->fd);
    if (statedb_open(r->target, nullptr, r->options->cluster_id,
                     r->options->member_id, &r->db, error,
                     sizeof(error)) != STATEDB_OK) {
        log_die("restore: %s", error);
    }
}

/* The restore stops before the disk is full: during a migration, etcd may run
 * on the same disk, and would exit. The space cannot be checked in advance,
 * because most pages of the source may be free. */
static void check_space(const struct rebuild *r)
{
    char error[512];

    /* Twice the size covers SQLite's overhead for small rows. */
    if (!files_have_space(r->target, 2 * r->rows->bytes, error,
                          sizeof(error))) {
        log_die("restore: the disk containing %s is nearly full after copying "
                "%" PRIu64 " MiB (file size: %" PRIu64
                " MiB); free some space, and retry the restore",
                r->target, r->bytes >> 20, r->source_bytes >> 20);
    }
}

/* Small batches are written while they are still in the CPU's cache, and the
 * disk works while the next one is read. */
static void add_row(struct rebuild *r, const struct changeset_row *row)
{
    r->digest += changeset_append(r->rows, row, RESTORED_INDEX);
    if (r->rows->bytes >=
        (r->bytes > 0 ? WRITEBACK_BYTES : FIRST_BATCH_BYTES)) {
        check_space(r);
        write_rows(r);
        report_progress(r);
    }
}

/*
 * A restored lease gets RESTORED_INDEX as the index of its grant. A session is
 * identified by its lease and that index, and no cluster grants a lease at this
 * index. So the new cluster recognizes none of the old cluster's sessions: it
 * rejects a retried write, and never applies it twice.
 *
 * Unless --keep-revisions is set, the bootstrap entries will orphan every
 * lease.
 */
static void add_lease(struct rebuild *r, int64_t id, int64_t ttl_s,
                      bool is_orphaned)
{
    struct changeset_row row = {.kind = CHANGESET_LEASE_GRANTED};

    if (lease_grant(r->leases, id, ttl_s, RESTORED_INDEX) != ST_OK) {
        log_die("restore: %s: the file is corrupt: lease %" PRIx64
                " is invalid",
                r->source, (uint64_t)id);
    }
    row.lease.id = id;
    row.lease.ttl_s = lease_ttl_s(r->leases, id);
    row.lease.granted_index = is_orphaned ? LEASE_ORPHANED : RESTORED_INDEX;
    add_row(r, &row);
}

/* ---- the keys of leases -------------------------------------------------- */

static void track_lease(struct rebuild *r, const struct kv_change *c)
{
    struct leased_key *k;

    if (c->key.size == 0) { /* such a key may be NULL, and is rejected later */
        return;
    }
    HASH_FIND(hh, r->leased_keys, c->key.data, (unsigned)c->key.size, k);
    if (k != nullptr) {
        HASH_DEL(r->leased_keys, k);
        free(k);
    }
    if (c->lease != 0) {
        k = mem_alloc(1, sizeof(*k) + c->key.size);
        k->lease = c->lease;
        k->size = c->key.size;
        memcpy(k->key, c->key.data, k->size);
        HASH_ADD_KEYPTR(hh, r->leased_keys, k->key, (unsigned)k->size, k);
    }
}

static void free_leased_keys(struct rebuild *r)
{
    struct leased_key *k = r->leased_keys, *next;

    HASH_CLEAR(hh, r->leased_keys);
    for (; k != nullptr; k = next) {
        next = k->hh.next;
        free(k);
    }
}

/*
 * An etcd backup may have a key whose lease is missing. etcd never deletes such
 * a key, so the lease is created here with the longest TTL.
 */
static void add_missing_leases(struct rebuild *r)
{
    struct arena arena;

    arena_init(&arena);
    for (struct leased_key *k = r->leased_keys; k != nullptr; k = k->hh.next) {
        if (!lease_exists(r->leases, k->lease)) {
            log_line(
                LOG_WARN,
                "restore: the key \"%s\" is attached to lease %" PRIx64
                ", which is missing from the backup. The lease was recreated "
                "and does not expire; revoke it to delete its keys",
                arena_printable(&arena, (struct slice){k->key, k->size}),
                (uint64_t)k->lease);
            add_lease(r, k->lease, LEASE_TTL_MAX_S, false);
        }
    }
    arena_release(&arena);
}

static void add_retention(struct rebuild *r, struct retention_row row)
{
    if (r->level < LEVEL_RETENTION || !retention_set(&r->retention, &row)) {
        log_die("restore: %s: the file is corrupt: a retained prefix or a gap "
                "in its history is invalid",
                r->source);
    }
    add_row(r, &(struct changeset_row){.kind = CHANGESET_RETENTION,
                                       .retention = row});
}

/*
 * Raise the revision, and mark all older ones as compacted. Clients may have
 * seen different changes under the same revision numbers, so a watch that
 * continues from one of them must be canceled.
 */
static void bump_revision(struct rebuild *r)
{
    /* The first start adds the last revision of an exact bump. */
    int64_t step =
        r->options->revision_step - (r->options->is_bump_exact ? 1 : 0);
    struct retention_row gap;

    if (r->revision > INT64_MAX / 2 - step) {
        log_die("restore: the revision of %s is too high for --bump-revision",
                r->source);
    }
    if (retention_make_gap(&r->retention, r->revision, r->revision + step,
                           &gap)) {
        add_retention(r, gap);
    }
    r->revision += step;
    r->compacted = r->revision;
}

/* ---- reading ------------------------------------------------------------- */

static void take_row(void *context, const struct changeset_row *row)
{
    struct rebuild *r = context;

    switch (row->kind) {
    case CHANGESET_KV:
        check_number(r, "a key's version", row->kv.version);
        check_key(r, &row->kv);
        track_lease(r, &row->kv);
        add_row(r, row);
        break;
    case CHANGESET_LEASE_GRANTED:
        add_lease(r, row->lease.id, row->lease.ttl_s,
                  row->lease.granted_index == LEASE_ORPHANED);
        break;
    case CHANGESET_LEVEL:
        if (row->level > LEVEL_MAX) {
            log_die(
                "restore: %s requires feature level %u, but this version of "
                "pawl supports only level %u; restore it with a newer version",
                r->source, row->level, LEVEL_MAX);
        }
        r->level = row->level;
        add_row(r, row);
        break;
    case CHANGESET_RETENTION:
        add_retention(r, row->retention);
        break;
    case CHANGESET_GUARD:
        /* Reject a guard without a lock, because such a row means a removal. */
        if (row->guard.lock.size == 0) {
            log_die("restore: %s: the file is corrupt: a guard has no lock",
                    r->source);
        }
        add_row(r, row);
        break;
    case CHANGESET_AUTH:
        /* A login refers to an index of the old cluster's log. */
        if (row->auth.kind != AUTH_RECORD_LOGIN) {
            add_row(r, row);
        }
        break;
    case CHANGESET_REVMETA:
        add_row(r, row);
        break;
    default:
        break;
    }
}

static void read_statedb(struct rebuild *r, bool is_copy)
{
    struct statedb_dump *dump;
    struct changeset state = {};
    struct changeset_row row;
    bool done = false;
    enum statedb_status st = statedb_dump_open(r->file, is_copy, &dump, &state);

    while (st == STATEDB_OK &&
           (st = statedb_dump_next(dump, &row, &done)) == STATEDB_OK && !done) {
        take_row(r, &row);
    }
    if (st != STATEDB_OK) {
        log_die("restore: %s%s", statedb_dump_error(dump),
                st == STATEDB_CORRUPT ? "; try pawl-salvage" : "");
    }
    if (state.index == 0) {
        log_die("restore: %s contains no data, because the member was still "
                "waiting for a snapshot or log entries. Run pawl-salvage with "
                "the data directories of all members",
                r->source);
    }
    log_line(LOG_WARN,
             "restore: %s is a single member's state, so it may be missing the "
             "latest writes unless that member was up to date and shut down "
             "cleanly. Prefer a backup from 'pawlctl snapshot save'",
             r->source);
    r->revision = state.revision;
    r->compacted = state.compacted;
    statedb_dump_close(dump);
}

/* Warn of a guard or a retained prefix, which etcd has not honoured. */
static bool warn_of_setting(void *context, struct slice key, struct slice value)
{
    const struct rebuild *r = context;
    struct retention_row row;
    struct arena arena;

    arena_init(&arena);
    if (slice_take_prefix(&key, ETCDFILE_GUARD)) {
        log_line(LOG_WARN,
                 "restore: %s: before this data was migrated to etcd, the lock "
                 "\"%s\" guarded the prefix \"%s\". The guard is not restored; "
                 "add it again if it is still needed",
                 r->source, arena_printable(&arena, value),
                 arena_printable(&arena, key));
    } else if (slice_take_prefix(&key, ETCDFILE_RETENTION) &&
               import_retention(key, value, &row) && row.prefix.size > 0) {
        log_line(LOG_WARN,
                 "restore: %s: before this data was migrated to etcd, the "
                 "history of the prefix \"%s\" was retained. That history is "
                 "not restored; run 'pawlctl retention add' to begin a new one",
                 r->source, arena_printable(&arena, row.prefix));
    }
    arena_release(&arena);
    return true;
}

/*
 * Log which data the backup may be missing. Returns false if the file is
 * corrupt.
 */
static bool warn_of_losses(struct rebuild *r, struct etcdfile *f)
{
    if (f->is_stale) {
        log_line(LOG_WARN, "%s: " BACKUP_NOTE, r->source);
    }
    if (f->hash.size == 0) {
        log_line(
            LOG_WARN,
            "restore: %s has no SHA-256 checksum, so corrupt values cannot be "
            "detected. If it is an etcd member's database file, it may be "
            "missing the latest writes unless that member was up to date and "
            "shut down cleanly. Prefer a snapshot from 'etcdctl snapshot save'",
            r->source);
    }
    return f->is_of_pawl || etcdfile_each(f, BUCKET_PAWL, warn_of_setting, r);
}

static void read_backup(struct rebuild *r)
{
    struct etcdfile f;

    if (!etcdfile_open(&f, r->file) || !warn_of_losses(r, &f) ||
        !import_rows(&f, take_row, r)) {
        log_die("restore: %s: %s", r->source, f.error);
    }
    r->revision = f.revision;
    r->compacted = f.compacted;
    etcdfile_close(&f);
}

static void read_file(struct rebuild *r, bool is_copy)
{
    static const char sqlite_magic[] = "SQLite format 3";
    char start[sizeof(sqlite_magic)] = "";
    struct stat st;
    size_t size;

    if (stat(r->file, &st) == 0 && S_ISREG(st.st_mode)) {
        r->source_bytes = (uint64_t)st.st_size;
        /* If this read fails, read_backup() reports why. */
        (void)files_read(r->file, start, sizeof(start), &size);
        log_line(LOG_INFO, "restore: reading %s (%" PRIu64 " MiB)", r->source,
                 r->source_bytes >> 20);
    }
    if (memcmp(start, sqlite_magic, sizeof(start)) == 0) {
        read_statedb(r, is_copy);
    } else {
        read_backup(r);
    }
}

static void check_permission(const char *from)
{
    /* access() would ignore the capabilities of a user other than root. */
    if (strcmp(from, "-") != 0 &&
        faccessat(AT_FDCWD, from, R_OK, AT_EACCESS) != 0 && errno == EACCES) {
        log_die("restore: user %u cannot read %s: %s. Check that the path is "
                "not a link to some other file, "
                "and pass the backup on standard input: --restore-from - "
                "<'%s'. A state.db needs the files beside it, so copy its "
                "whole directory to where that user can read it instead, and "
                "run 'chown -R %u' on the copy",
                (unsigned)geteuid(), from, strerror(EACCES), from,
                (unsigned)geteuid());
    }
}

/* The name of the unpacked copy begins with the name of the target. So if this
 * restore fails, the next one accepts the file as a leftover. */
static void read_source(struct rebuild *r)
{
    const char *from = r->options->restore_from;
    char *copy = mem_printf("%s.source", r->target), *error;
    bool is_copy = unpack_is_needed(from);

    check_permission(from);
    r->source = strcmp(from, "-") == 0 ? "standard input" : from;
    r->file = is_copy ? copy : from;
    if (is_copy) {
        log_line(LOG_INFO, "restore: copying %s to %s", r->source, copy);
        error = unpack_to(from, copy);
        if (error != nullptr) {
            log_die("restore: %s: %s", r->source, error);
        }
    }
    read_file(r, is_copy);
    files_remove_unsynced(copy);
    r->file = nullptr;
    free(copy);
}

/* ---- checking ------------------------------------------------------------ */

/*
 * etcd does not enforce the rules of lock queues (lock.h). A violation in the
 * history is harmless. But two live keys of a queue must not have the same
 * fencing token, unless their leases are orphaned, so that their tokens are
 * rejected.
 */
static bool check_token(void *context, const struct kv_change *pair)
{
    struct applier *a = context;
    struct lock_key first;
    struct slice name;
    struct arena arena;

    if (!lock_is_key(pair->key, pair->lease, &name) ||
        lease_is_orphaned(applier_leases(a), pair->lease) ||
        !lock_seek_key(applier_locks(a), name, pair->create_revision, &first) ||
        slice_equal(first.key, pair->key)) {
        return true;
    }
    arena_init(&arena);
    log_die(
        "restore: the keys \"%s\" and \"%s\" are queued for the same lock with "
        "the same create revision, so both would hold the lock; delete one of "
        "the keys and save a new backup, or restore without --keep-revisions",
        arena_printable(&arena, first.key), arena_printable(&arena, pair->key));
}

static void check_users(const struct rebuild *r, const struct auth *auth)
{
    const struct auth_subject root = {AUTH_ROOT, auth_revision(auth)};

    check_number(r, "the auth revision", (int64_t)auth_revision(auth));
    if (auth_check_root(auth, root) != ST_OK) {
        log_die("restore: %s: the file is corrupt: authentication is enabled, "
                "but there is no valid root user with the root role",
                r->source);
    }
}

/*
 * Load the new file as a member does. A member would quarantine an invalid file
 * at its first start, and would then have no data at all.
 */
static void check_state(struct rebuild *r)
{
    struct applier *a = applier_new();

    log_line(LOG_INFO, "restore: copy complete; verifying the result");
    if (statedb_load(r->db, a) != STATEDB_OK) {
        log_die("restore: cannot load the data from %s: %s", r->source,
                statedb_error(r->db));
    }
    check_users(r, applier_auth(a));
    if (r->options->keeps_revisions) {
        /* check_token() terminates the process if it finds a fault. */
        (void)kv_each(applier_kv(a), check_token, a);
    }
    log_line(LOG_INFO,
             "restored %s: revision %" PRId64 ", %zu keys, %zu leases",
             r->source, r->revision, kv_count(applier_kv(a)),
             leases_count(applier_leases(a)));
    applier_free(a);
}

struct rebuilt rebuild_state(const struct options *o, const char *path)
{
    struct rebuild r = {.options = o,
                        .target = path,
                        .rows = changeset_new(),
                        .leases = leases_new(),
                        .reported_ms = clock_ms()};
    enum bootstrap_skip skip = BOOTSTRAP_SKIP_NONE;

    open_draft(&r);
    read_source(&r);
    check_number(&r, "the revision", r.revision);
    check_number(&r, "the compaction revision",
                 r.compacted != -1 ? r.compacted : 0);
    add_missing_leases(&r);
    if (!o->keeps_revisions) {
        bump_revision(&r);
        skip = o->is_bump_exact ? BOOTSTRAP_SKIP_ONE : BOOTSTRAP_SKIP_TO_CLOCK;
    }
    r.digest += changeset_digest(
        (const uint64_t[]){(uint64_t)r.revision, (uint64_t)r.compacted, skip},
        3, RESTORED_INDEX);
    write_rows(&r);
    reopen(&r);
    changeset_free(r.rows);
    leases_free(r.leases);
    retention_release(&r.retention);
    free_leased_keys(&r);
    check_state(&r);
    statedb_close(r.db);
    return (struct rebuilt){r.revision, r.digest, skip};
}
