/*
 * inspect.c - reads the files of a data directory, and compares them with each
 * other.
 */
#include "server/recovery/inspect.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/peers/key.h"
#include "server/recovery/claim.h"
#include "server/recovery/markers.h"

struct diagnosis diagnosis_make(enum diagnosis_kind kind, const char *format,
                                ...)
{
    struct diagnosis diag = {.kind = kind};
    va_list args;

    va_start(args, format);
    (void)vsnprintf(diag.text, sizeof(diag.text), format, args);
    va_end(args);
    return diag;
}

struct diagnosis diagnosis_from_error(char *error)
{
    struct diagnosis diag =
        error != nullptr ? diagnosis_make(DIAG_ERROR, "%s", error) : NO_FAULT;

    free(error);
    return diag;
}

/* ---- which files exist --------------------------------------------------- */

/* An I/O error must not be taken for a missing file, because a member without
 * files asks the cluster to replace it. */
static char *check_exists(const char *path, bool *exists)
{
    int error = files_check_exists(path, exists);

    return error != 0 ? mem_printf("cannot check whether %s exists: %s", path,
                                   strerror(error))
                      : nullptr;
}

static char *check_no_restore(const char *member_dir)
{
    char *draft = mem_printf("%s/" RESTORE_DRAFT, member_dir), *error = nullptr;

    if (files_exist(draft)) {
        error = mem_printf(
            "%s: a restore into this data directory failed, was interrupted or "
            "is still running; retry it (--restore-from), or empty the "
            "directory to start without the backup",
            draft);
    }
    free(draft);
    return error;
}

/*
 * An interrupted first start leaves a member key that has never been used for a
 * vote, and may be used again. Any other key belongs to a member that has lost
 * its log (F6).
 */
static char *check_no_leftovers(const char *member_dir)
{
    static const char *const none[] = {nullptr};
    static const char *const keys[] = {PEER_KEY_FILES, nullptr};
    struct bootstrap_marker marker;
    char *error = markers_read_bootstrap(member_dir, &marker);
    bool is_first_start = marker.step == BOOTSTRAP_FIRST_START;

    return error != nullptr
               ? error
               : claim_check_unused(member_dir, is_first_start ? keys : none);
}

/*
 * Sets d->has_log and d->has_state. Returns NULL, or an error message that the
 * caller frees.
 */
static char *check_names(struct datadir *d)
{
    char *error = claim_check_no_etcd(d->path);

    if (error == nullptr) {
        error = check_exists(d->raft_path, &d->has_log);
    }
    if (error == nullptr) {
        error = check_exists(d->state_path, &d->has_state);
    }
    if (error != nullptr || d->has_state) {
        return error;
    }
    error = check_no_restore(d->path);
    if (error != nullptr || d->has_log) {
        return error;
    }
    return check_no_leftovers(d->path);
}

struct diagnosis inspect_names(struct datadir *d)
{
    return diagnosis_from_error(check_names(d));
}

/* ---- the identity -------------------------------------------------------- */

/*
 * A corrupt file is not an error, because it is only a copy. A file that
 * cannot be read is an error, because it may have a vote that raft.db does not
 * have.
 */
struct diagnosis inspect_metadata(struct datadir *d)
{
    enum smallfile_status st = metadata_read(d->path, &d->metadata);

    if (st == SMALLFILE_FAILED) {
        return diagnosis_make(DIAG_ERROR,
                              "cannot read %s/" METADATA_FILE
                              ": %s; this file is required to verify that "
                              "raft.db contains the latest vote",
                              d->path, strerror(errno));
    }
    d->is_metadata_corrupt = st == SMALLFILE_CORRUPT;
    if (st == SMALLFILE_CORRUPT) {
        log_line(LOG_WARN, "%s/" METADATA_FILE " is corrupt", d->path);
    } else if (st == SMALLFILE_OK) {
        /* Use these ids for now; those in raft.db take precedence. */
        d->cluster_id = d->metadata.cluster_id;
        d->member_id = d->metadata.member_id;
    }
    return NO_FAULT;
}

struct raft_store_options inspect_log_options(const struct datadir *d)
{
    return (struct raft_store_options){.path = d->raft_path,
                                       .vfs = d->vfs,
                                       .cluster_id = d->cluster_id,
                                       .member_id = d->member_id};
}

/* Open and close state.db, which frees the space of its WAL. A reader may have
 * let that WAL fill the disk. Errors are reported when the state is loaded. */
static void checkpoint_state(const struct datadir *d)
{
    char ignored[DATADIR_ERROR_BYTES];
    struct statedb *db;

    if (d->statedb == nullptr && d->member_id != 0 &&
        files_exist(d->state_path) &&
        statedb_open(d->state_path, d->vfs, d->cluster_id, d->member_id, &db,
                     ignored, sizeof(ignored)) == STATEDB_OK) {
        statedb_close(db);
    }
}

/* The tail is no longer in the file, so this line is its only trace. */
static void log_discarded_tail(const struct datadir *d)
{
    struct raft_store_stats stats;

    raft_store_get_stats(d->store, &stats);
    if (stats.discarded == RAFT_STORE_TAIL_UNCOMMITTED) {
        log_line(LOG_INFO,
                 "%s-wal: discarded an incomplete transaction at the end of "
                 "the file, which is normal after a crash",
                 d->raft_path);
    } else if (stats.discarded == RAFT_STORE_TAIL_INVALID_COMMIT) {
        log_line(
            LOG_WARN,
            "%s-wal: discarded an invalid transaction at the end of the file. "
            "If a crash interrupted its commit, nothing is lost. If the file "
            "was corrupt, this member may have lost its last acknowledged "
            "writes; see docs/recover/failures.md, \"Corruption that is not "
            "detected\"",
            d->raft_path);
    }
}

/*
 * Returns true if "metadata" names another member than raft.db does, and
 * state.db does not confirm raft.db. The cluster ids are not compared, because
 * they differ after --force-new-cluster.
 */
static bool is_log_of_another_member(const struct datadir *d)
{
    uint64_t cluster_id, member_id;

    if (d->metadata.member_id == 0 || d->metadata.member_id == d->member_id) {
        return false;
    }
    return statedb_read_ids(d->state_path, &cluster_id, &member_id) !=
               STATEDB_OK ||
           member_id != d->member_id;
}

/* A missing raft.db is not created here, because a later start would take the
 * empty file for the log of a member that has never voted. */
struct diagnosis inspect_log_file(struct datadir *d)
{
    struct raft_store_options options = inspect_log_options(d);
    char why[DATADIR_ERROR_BYTES];
    enum raft_store_status st;

    options.ids_from_file = true;
    options.wal_pages = d->config.wal_pages;
    st = raft_store_open(&options, &d->store, why, sizeof(why));
    if (st == RAFT_STORE_FULL) {
        checkpoint_state(d);
        st = raft_store_open(&options, &d->store, why, sizeof(why));
    }
    switch (st) {
    case RAFT_STORE_OK:
        break;
    case RAFT_STORE_MISSING:
        return diagnosis_make(
            DIAG_LOG_MISSING,
            "%s is missing or empty: this member has lost its Raft log",
            d->raft_path);
    case RAFT_STORE_CORRUPT:
        return diagnosis_make(DIAG_LOG_UNREADABLE, "%s", why);
    case RAFT_STORE_VERSION:
        return diagnosis_make(DIAG_NEWER_DATA, "%s", why);
    default:
        return diagnosis_make(DIAG_ERROR, "%s", why);
    }
    log_discarded_tail(d);
    d->cluster_id = raft_store_cluster_id(d->store);
    d->member_id = raft_store_member_id(d->store);
    if (is_log_of_another_member(d)) {
        return diagnosis_make(
            DIAG_ERROR,
            "%s belongs to member %" PRIx64
            ", but the data directory belongs to member %" PRIx64
            "; put this member's own raft.db back, or move raft.db and "
            "raft.db-wal away so that the log is repaired from the other "
            "members",
            d->raft_path, d->member_id, d->metadata.member_id);
    }
    if (d->metadata.cluster_id != d->cluster_id ||
        d->metadata.member_id != d->member_id) {
        /* Ignore the file, because it belongs to another member. */
        d->metadata = (struct metadata){};
    }
    return raft_store_is_removed(d->store)
               ? (struct diagnosis){.kind = DIAG_REMOVED}
               : NO_FAULT;
}

/* ---- the state ----------------------------------------------------------- */

struct diagnosis inspect_divergence(struct datadir *d)
{
    if (markers_have(d->path, MARKER_DIVERGED) && files_exist(d->state_path)) {
        return diagnosis_make(
            DIAG_STATE_DIVERGED,
            "state.db has diverged from the majority of the members");
    }
    return NO_FAULT;
}

void inspect_close_state(struct datadir *d)
{
    applier_free(d->applier);
    statedb_close(d->statedb);
    d->applier = nullptr;
    d->statedb = nullptr;
    buffer_release(&d->log_start.configuration);
    d->log_start = (struct statedb_log_start){};
}

static struct diagnosis state_failure(enum statedb_status st, const char *why)
{
    if (st == STATEDB_VERSION) {
        return diagnosis_make(DIAG_NEWER_DATA, "%s", why);
    }
    return diagnosis_make(
        st == STATEDB_CORRUPT ? DIAG_STATE_CORRUPT : DIAG_ERROR, "%s", why);
}

struct diagnosis inspect_open_state(struct datadir *d)
{
    char why[DATADIR_ERROR_BYTES];
    struct diagnosis diag;
    enum statedb_status st =
        statedb_open(d->state_path, d->vfs, d->cluster_id, d->member_id,
                     &d->statedb, why, sizeof(why));

    if (st != STATEDB_OK) {
        return state_failure(st, why);
    }
    d->applier = applier_new();
    if ((st = statedb_set_wal_pages(d->statedb, d->config.state_wal_pages)) ==
            STATEDB_OK &&
        (st = statedb_load(d->statedb, d->applier)) == STATEDB_OK) {
        st = statedb_get_log_start(d->statedb, &d->log_start);
    }
    /*
     * The feature level is checked first, because rows of a newer level may
     * look like corruption. Usually the marker file of that level has aborted
     * startup before this point.
     */
    if (applier_level(d->applier) > d->config.level) {
        diag = diagnosis_make(DIAG_NEWER_DATA, DATADIR_TOO_NEW_FORMAT, d->path,
                              d->config.level);
    } else if (st != STATEDB_OK) {
        diag = state_failure(st, statedb_error(d->statedb));
    } else {
        return NO_FAULT;
    }
    inspect_close_state(d);
    return diag;
}

struct diagnosis inspect_state_file(struct datadir *d)
{
    struct diagnosis diag = inspect_open_state(d);
    enum statedb_status st;

    if (diag.kind != DIAG_OK) {
        return diag;
    }
    st = statedb_check_unused_pages(d->statedb);
    if (st == STATEDB_CORRUPT || markers_have(d->path, MARKER_REWRITE_STATE)) {
        return (struct diagnosis){.kind = DIAG_STATE_UNWRITABLE};
    }
    return st == STATEDB_OK ? diag
                            : state_failure(st, statedb_error(d->statedb));
}

struct diagnosis inspect_as_snapshot(const struct datadir *d,
                                     struct raft_snapshot *s)
{
    const struct buffer *configuration = &d->log_start.configuration;

    *s = (struct raft_snapshot){.index = applier_index(d->applier),
                                .term = applier_term(d->applier),
                                .checksum = applier_checksum(d->applier)};
    if (!raft_configuration_decode(&s->configuration, configuration->data,
                                   configuration->size)) {
        return diagnosis_make(
            DIAG_ERROR, "state.db contains no valid membership configuration; "
                        "keep the data directory, and replace this member with "
                        "'pawlctl member replace'");
    }
    return NO_FAULT;
}

/* Is state.db an installed snapshot to which no entry was applied since? */
static bool state_is_snapshot(const struct datadir *d)
{
    return applier_index(d->applier) == d->log_start.installed_index;
}

/* ---- the members that can help with a repair ----------------------------- */

static void add_others(struct datadir *d, const struct member *list, size_t n,
                       raft_id self)
{
    for (size_t i = 0; i < n; i++) {
        const struct member *older = members_find(&d->others, list[i].id);
        struct member m = list[i];

        if (older != nullptr && member_key(&m).size == 0) {
            member_set_key(&m, member_key(older));
        }
        if (m.id != self && m.id != d->member_id && m.n_peer_urls > 0) {
            members_put(&d->others, &m);
        }
    }
}

static void add_configuration(struct datadir *d,
                              const struct raft_configuration *c)
{
    struct members members = {};
    struct arena arena;

    arena_init(&arena);
    members_update(&members, c, members_decode(c, &arena));
    add_others(d, members.list, members.n, d->member_id);
    members_release(&members);
    arena_release(&arena);
}

/*
 * Fill d->others with the members that the state lists, or else those of the
 * flags, and with those of newer configurations in log, which may be corrupt.
 */
static void find_others(struct datadir *d, const struct raft_store_content *log)
{
    raft_index applied = applier_index(d->applier);
    uint64_t before = log->first_prev_checksum;
    size_t n;
    const struct member *list = applier_members(d->applier, &n);

    members_release(&d->others);
    if (n == 0) {
        add_others(d, d->config.initial_members, d->config.n_initial_members,
                   d->config.initial_member_id);
    }
    add_others(d, list, n, d->member_id);
    if (log->first_prev_index > applied) {
        add_configuration(d, &log->configuration);
    }
    for (size_t i = 0; i < log->n_entries; i++) {
        const struct raft_entry *e = &log->entries[i];
        struct raft_configuration c;

        if (e->type == RAFT_ENTRY_CONFIG && e->index > applied &&
            raft_entry_checksum(before, e) == e->checksum &&
            raft_configuration_decode(&c, e->data, e->size)) {
            add_configuration(d, &c);
            raft_configuration_release(&c);
        }
        before = e->checksum;
    }
}

static bool has_other_member(const struct raft_configuration *c, raft_id self)
{
    return c->n_servers > 1 || (c->n_servers == 1 && c->servers[0].id != self);
}

/* Returns true if the newest configuration of an intact log has a member other
 * than self. It need not have self, which may have been added later, or
 * removed. */
static bool lists_others(const struct raft_store_content *log, raft_id self)
{
    bool has_other = has_other_member(&log->configuration, self);

    for (size_t i = 0; i < log->n_entries; i++) {
        const struct raft_entry *e = &log->entries[i];
        struct raft_configuration c;

        if (e->type == RAFT_ENTRY_CONFIG &&
            raft_configuration_decode(&c, e->data, e->size)) {
            has_other = has_other_member(&c, self);
            raft_configuration_release(&c);
        }
    }
    return has_other;
}

bool inspect_state_is_only_copy(const struct datadir *d)
{
    struct raft_store_content log = {};
    bool is_log_intact =
        d->store != nullptr && raft_store_load(d->store, &log) == RAFT_STORE_OK;
    bool is_only_copy = false;

    /* A log that was never compacted can rebuild the state. */
    if (is_log_intact && log.first_prev_index > 0) {
        is_only_copy = d->config.force || !lists_others(&log, d->member_id);
    }
    raft_store_content_release(&log);
    return is_only_copy;
}

/* ---- the log, compared with the other files ------------------------------ */

bool inspect_log_has_applied(const struct datadir *d,
                             const struct raft_store_content *log)
{
    raft_index applied = applier_index(d->applier);

    return applied <= log->first_prev_index ||
           (applied <= inspect_last_index(log) &&
            log->entries[applied - log->first_prev_index - 1].term ==
                applier_term(d->applier));
}

/* An intact raft.db may still be an old copy, or may have lost its last writes.
 * Only a newer d->metadata or state.db can show that. */
static struct diagnosis find_lost_writes(const struct datadir *d,
                                         const struct raft_store_content *log)
{
    raft_index applied = applier_index(d->applier);

    if (!d->config.force && metadata_is_newer(&d->metadata, &log->hard_state)) {
        return diagnosis_make(DIAG_LOG_CORRUPT,
                              "the term in raft.db is %" PRIu64
                              ", but %s/" METADATA_FILE " has term %" PRIu64
                              ", or a different vote in the same term: raft.db "
                              "is an old copy, or a write to it was lost",
                              log->hard_state.term, d->path, d->metadata.term);
    }
    /* An entry is synced in the log before it reaches state.db. So only a
     * snapshot may be ahead of the log: see raft_start.snapshot. */
    if (applied > inspect_last_index(log) && !state_is_snapshot(d)) {
        return diagnosis_make(
            DIAG_LOG_CORRUPT,
            "the applied index of state.db is %" PRIu64
            ", but raft.db has only entries %" PRIu64 " to %" PRIu64
            ": one of the two files is an old copy",
            applied, log->first_prev_index + 1, inspect_last_index(log));
    }
    return NO_FAULT;
}

struct diagnosis inspect_entries(struct datadir *d)
{
    enum raft_store_status st = raft_store_load(d->store, &d->log);

    /*
     * Only RAFT_STORE_CORRUPT starts a repair: an I/O error does not prove
     * corruption.
     */
    if (st != RAFT_STORE_OK) {
        return diagnosis_make(st == RAFT_STORE_CORRUPT ? DIAG_LOG_CORRUPT
                                                       : DIAG_ERROR,
                              "%s", raft_store_error(d->store));
    }
    if (markers_have(d->path, MARKER_REWRITE_LOG)) {
        return diagnosis_make(
            DIAG_LOG_CORRUPT,
            "%s can be read but not written: it has corrupt pages",
            d->raft_path);
    }
    return find_lost_writes(d, &d->log);
}

/* The entries of one history must not be applied to the state of another one.
 * So the last applied entry must have the same checksum in both files, unless
 * the state is a snapshot that replaces an entry of another term. */
static bool histories_differ(const struct datadir *d)
{
    const struct raft_store_content *log = &d->log;
    raft_index applied = applier_index(d->applier);
    const struct raft_entry *e;
    bool is_replaced;

    if (applied <= log->first_prev_index || applied > inspect_last_index(log)) {
        return false;
    }
    e = &log->entries[applied - log->first_prev_index - 1];
    is_replaced = state_is_snapshot(d) && e->term != applier_term(d->applier);
    return e->checksum != applier_checksum(d->applier) && !is_replaced;
}

struct diagnosis inspect_histories(struct datadir *d)
{
    if (!histories_differ(d)) {
        return NO_FAULT;
    }
    return diagnosis_make(
        DIAG_ERROR,
        "%s and raft.db have diverged at entry %" PRIu64
        ": one of the two files is a copy from a different point in time. Move "
        "state.db* out of the data directory, and the member will rebuild "
        "state.db. If there is no other member, restore state.db or a backup "
        "into a new data directory instead",
        d->state_path, applier_index(d->applier));
}

struct diagnosis inspect_compaction(struct datadir *d)
{
    raft_index applied = applier_index(d->applier);

    if (applied >= d->log.first_prev_index) {
        return NO_FAULT;
    }
    find_others(d, &d->log);
    return diagnosis_make(
        DIAG_STATE_BEHIND_LOG,
        "state.db is missing or too old: its applied index is %" PRIu64
        ", but raft.db starts at entry %" PRIu64,
        applied, d->log.first_prev_index + 1);
}

struct diagnosis inspect_installation(struct datadir *d)
{
    raft_configuration_release(&d->installed.configuration);
    d->is_installed =
        state_is_snapshot(d) && !inspect_log_has_applied(d, &d->log);
    return d->is_installed ? inspect_as_snapshot(d, &d->installed) : NO_FAULT;
}

struct diagnosis inspect_salvage(struct datadir *d)
{
    const struct raft_store_options options = inspect_log_options(d);
    struct raft_store_salvage *s = &d->salvage;
    struct diagnosis diag = d->corruption, lost;
    char why[DATADIR_ERROR_BYTES];

    if (diag.kind != DIAG_LOG_MISSING &&
        !raft_store_salvage_read(&options, diag.kind == DIAG_LOG_CORRUPT, s,
                                 why, sizeof(why))) {
        return diagnosis_make(DIAG_ERROR, "%s", why);
    }
    lost = s->has_end ? find_lost_writes(d, &s->log) : NO_FAULT;
    if (lost.kind != DIAG_OK) {
        raft_store_salvage_give_up(s);
        diag = lost;
    }
    diag.kind = !s->has_end      ? DIAG_SALVAGE_WITHOUT_END
                : s->wanted != 0 ? DIAG_SALVAGE_WITH_GAPS
                                 : DIAG_SALVAGE_COMPLETE;
    if (diag.kind != DIAG_SALVAGE_COMPLETE) {
        find_others(d, &s->log);
    }
    return diag;
}
