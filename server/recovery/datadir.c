/*
 * datadir.c - checks a data directory, and decides what must be repaired.
 */
#include "server/recovery/datadir.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"

#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/join/founding.h"
#include "server/peers/key.h"
#include "server/recovery/replace.h"
#include "server/snapshot/file.h"

static enum datadir_status fail(struct datadir *d, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static enum datadir_status fail(struct datadir *d, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(d->error, sizeof(d->error), format, args);
    va_end(args);
    return DATADIR_FAILED;
}

/* error is from malloc, and is freed; NULL: there is none. */
static enum datadir_status check(struct datadir *d, char *error)
{
    enum datadir_status status =
        error != NULL ? fail(d, "%s", error) : DATADIR_OK;

    free(error);
    return status;
}

/* ---- which files exist --------------------------------------------------- */

/* An error must not count as a missing file: a member without files asks the
 * cluster to replace it. */
static bool check_exists(struct datadir *d, const char *path, bool *exists)
{
    int error = files_check_exists(path, exists);

    if (error != 0) {
        (void)fail(d, "cannot check whether %s exists: %s", path,
                   strerror(error));
    }
    return error == 0;
}

static enum datadir_status refuse_unfinished_restore(struct datadir *d)
{
    char *draft = mem_printf("%s/" DATADIR_DRAFT, d->path);
    enum datadir_status status = DATADIR_OK;

    if (files_exist(draft)) {
        status = fail(d,
                      "%s: a restore into this data directory failed, was "
                      "interrupted or still runs: repeat it (--restore-from), "
                      "or empty the directory to start without the backup",
                      draft);
    }
    free(draft);
    return status;
}

/* etcd needs a directory of this name, so it exits if that is a file. */
#define MARKER "member/snap"
#define MARKER_TEXT                                                            \
    "This is a data directory of pawl. This file keeps etcd from starting "    \
    "here.\n"
/* Installers look for this one to learn whether a member has data. */
#define MARKER_WAL "member/wal"

int datadir_mark(const char *path)
{
    char *marker = mem_printf("%s/" MARKER, path);
    char *wal = mem_printf("%s/" MARKER_WAL, path);
    int error = files_exist(marker) ? 0 : files_make_directory(wal);

    if (error == 0 && !files_exist(marker)) {
        error = files_replace(marker, MARKER_TEXT, strlen(MARKER_TEXT));
    }
    free(marker);
    free(wal);
    return error;
}

static bool is_marked(const char *path)
{
    char *marker = mem_printf("%s/" MARKER, path), byte;
    size_t size;
    bool is_file = files_read(marker, &byte, 1, &size) == 0;

    free(marker);
    return is_file;
}

char *datadir_check_unused(const char *path, const char *const *allowed)
{
    /* etcd's data directory, its parent, and its subdirectory "member". */
    static const char *const of_etcd[] = {"member", "*.etcd", "wal", NULL};
    static const char *const of_pawl[] = {
        "raft.db*", "state.db*", (DATADIR_DRAFT "*"), (METADATA_FILE "*"),
        "peerkey*", "addresses", "diverged*",         "rejected*",
        "snapshot", "*.pawl",    "level-*",           NULL};
    char *name, *why = NULL;
    int error = files_find(path, is_marked(path) ? of_etcd + 1 : of_etcd,
                           allowed, &name);

    if (name != NULL) {
        why = mem_printf("%s contains data of etcd (%s): keep it, and use "
                         "another --data-dir. "
                         "To move the data, save a snapshot of etcd and "
                         "restore it with --restore-from, "
                         "as docs/migrating.md describes",
                         path, name);
    } else if (error == 0) {
        error = files_find(path, of_pawl, allowed, &name);
    }
    if (error != 0) {
        why = mem_printf("cannot list the data directory %s: %s", path,
                         strerror(error));
    } else if (why == NULL && name != NULL) {
        why = mem_printf("the data directory %s is not new, it contains %s: to "
                         "start the member whose data that is, put all of its "
                         "files back; for a new member, use another --data-dir "
                         "or move these files away",
                         path, name);
    }
    free(name);
    return why;
}

/* An interrupted first start leaves a key that has never voted. Any other key
 * is all that is left of a member (F6). */
static enum datadir_status refuse_leftovers(struct datadir *d)
{
    static const char *const none[] = {NULL};
    static const char *const keys[] = {PEER_KEY_FILES, NULL};
    struct founding_note note;
    char *why = founding_read_note(d->path, &note);

    return check(
        d, why != NULL
               ? why
               : datadir_check_unused(
                     d->path, note.step == FOUNDING_FIRST_START ? keys : none));
}

enum datadir_status datadir_look(struct datadir *d, const char *path,
                                 const char *vfs)
{
    d->path = mem_strdup(path);
    d->raft_path = mem_printf("%s/raft.db", path);
    d->state_path = mem_printf("%s/state.db", path);
    d->vfs = vfs != NULL ? mem_strdup(vfs) : NULL;
    if (check(d, replace_recover(d->raft_path)) != DATADIR_OK ||
        check(d, replace_recover(d->state_path)) != DATADIR_OK ||
        !check_exists(d, d->raft_path, &d->has_log) ||
        !check_exists(d, d->state_path, &d->has_state) ||
        (!d->has_state && refuse_unfinished_restore(d) != DATADIR_OK)) {
        return DATADIR_FAILED;
    }
    return d->has_log || d->has_state ? DATADIR_OK : refuse_leftovers(d);
}

/* ---- notes --------------------------------------------------------------- */

/* A note is an empty file: it needs no block, and cannot be damaged. */
static char *note_path(const char *path, enum datadir_note note)
{
    static const char *const names[] = {
        [DATADIR_REWRITE_LOG] = "raft.db.rewrite",
        [DATADIR_REWRITE_STATE] = "state.db.rewrite",
        [DATADIR_DIVERGED] = "diverged",
        [DATADIR_REJECTED] = "rejected",
    };

    return mem_printf("%s/%s", path, names[note]);
}

int datadir_note(const char *path, enum datadir_note note)
{
    char *name = note_path(path, note);
    int error = files_replace(name, "", 0);

    free(name);
    return error;
}

bool datadir_has_note(const char *path, enum datadir_note note)
{
    char *name = note_path(path, note);
    bool exists = files_exist(name);

    smallfile_remove_temporary(name);
    free(name);
    return exists;
}

static char *level_path(const char *path, unsigned level)
{
    return mem_printf("%s/level-%u", path, level);
}

int datadir_note_level(const char *path, unsigned level)
{
    int error = 0;

    for (unsigned i = LEVEL_FIRST + 1; error == 0 && i <= level; i++) {
        char *name = level_path(path, i);

        error = files_exist(name) ? 0 : files_replace(name, "", 0);
        free(name);
    }
    return error;
}

bool datadir_has_level(const char *path, unsigned level)
{
    char *name = level_path(path, level);
    bool exists = files_exist(name);

    free(name);
    return exists;
}

/* Only after the repair that the note requests is durable. */
static enum datadir_status remove_note(struct datadir *d,
                                       enum datadir_note note)
{
    char *name = note_path(d->path, note);
    int error = datadir_has_note(d->path, note) ? files_remove(name) : 0;

    if (error != 0) {
        (void)fail(d, "cannot remove %s: %s", name, strerror(error));
    }
    free(name);
    return error == 0 ? DATADIR_OK : DATADIR_FAILED;
}

/* ---- metadata ------------------------------------------------------------ */

static bool has_metadata(const struct datadir *d)
{
    return d->metadata.member_id != 0;
}

/* A damaged file counts as missing, because it is only a copy. One that cannot
 * be read may have a vote that raft.db lacks. */
static enum datadir_status read_metadata(struct datadir *d)
{
    switch (metadata_read(d->path, &d->metadata)) {
    case SMALLFILE_OK:
        d->cluster_id = d->metadata.cluster_id; /* unless raft.db has them */
        d->member_id = d->metadata.member_id;
        break;
    case SMALLFILE_NONE:
        break;
    case SMALLFILE_DAMAGED:
        log_line(LOG_WARN, "%s/" METADATA_FILE " is damaged", d->path);
        break;
    case SMALLFILE_FAILED:
        return fail(d,
                    "cannot read %s/" METADATA_FILE ": %s; without it this "
                    "member does not know whether a vote is missing in raft.db",
                    d->path, strerror(errno));
    }
    return DATADIR_OK;
}

/* After a crash between the two writes the file is older than raft.db, or it is
 * up to date but its rename is not synced. */
static enum datadir_status write_metadata(struct datadir *d,
                                          const struct raft_hard_state *hs)
{
    const struct metadata m = {
        .cluster_id = d->cluster_id,
        .member_id = d->member_id,
        .term = hs->term,
        .voted_for = hs->voted_for,
    };
    bool is_same = has_metadata(d) && d->metadata.term == m.term &&
                   d->metadata.voted_for == m.voted_for;
    int error = is_same ? files_sync_directory(d->raft_path)
                        : metadata_write(d->path, &m);

    if (error != 0) {
        return fail(d, "cannot write %s/" METADATA_FILE ": %s", d->path,
                    strerror(error));
    }
    d->metadata = m;
    return DATADIR_OK;
}

/* d->error says what is wrong with raft.db. */
static enum datadir_status refuse_unknown_term(struct datadir *d)
{
    char why[DATADIR_ERROR_BYTES];

    memcpy(why, d->error, sizeof(why));
    d->is_beyond_repair = true;
    return fail(d,
                "%.250s; the file '" METADATA_FILE "' is missing or damaged "
                "too, so this member does not know its votes. Move the data "
                "directory away and start with an empty one: the cluster "
                "replaces the member. If there is no other member, use "
                "--restore-from with a backup or with its state.db",
                why);
}

/* ---- the log's file ------------------------------------------------------ */

static struct store_options log_options(const struct datadir *d)
{
    return (struct store_options){
        .path = d->raft_path,
        .vfs = d->vfs,
        .cluster_id = d->cluster_id,
        .member_id = d->member_id,
    };
}

/* DAMAGED: error says why. A missing file is not created: a later start might
 * take it for the log of a member that has never voted. */
static enum datadir_status open_store(struct datadir *d)
{
    struct store_options options = log_options(d);

    options.ids_from_file = true;
    options.wal_pages = d->config.wal_pages;
    options.observer = d->config.observer;
    d->opened = store_open(&options, &d->store, d->error, sizeof(d->error));
    if (d->opened == STORE_MISSING) {
        (void)fail(d,
                   "%s is missing or empty: this member has lost its Raft log",
                   d->raft_path);
    }
    if (d->opened == STORE_MISSING || d->opened == STORE_CORRUPT) {
        return has_metadata(d) ? DATADIR_DAMAGED : refuse_unknown_term(d);
    }
    if (d->opened != STORE_OK) {
        return DATADIR_FAILED;
    }
    d->cluster_id = store_cluster_id(d->store);
    d->member_id = store_member_id(d->store);
    if (d->metadata.cluster_id != d->cluster_id ||
        d->metadata.member_id != d->member_id) {
        d->metadata = (struct metadata){0}; /* of another member */
    }
    return store_is_removed(d->store) ? DATADIR_REMOVED : DATADIR_OK;
}

static void close_store(struct datadir *d)
{
    store_close(d->store);
    d->store = NULL;
}

/* ---- the state ----------------------------------------------------------- */

static void close_statedb(struct datadir *d)
{
    applier_free(d->applier);
    statedb_close(d->statedb);
    d->applier = NULL;
    d->statedb = NULL;
    buffer_release(&d->log_start.configuration);
    d->log_start = (struct statedb_log_start){0};
}

static enum statedb_status try_statedb(struct datadir *d)
{
    enum statedb_status st =
        statedb_open(d->state_path, d->vfs, d->cluster_id, d->member_id,
                     &d->statedb, d->error, sizeof(d->error));

    if (st != STATEDB_OK) {
        return st;
    }
    d->applier = applier_new();
    st = statedb_set_wal_pages(d->statedb, d->config.state_wal_pages);
    if (st == STATEDB_OK) {
        st = statedb_load(d->statedb, d->applier);
    }
    if (st == STATEDB_OK) {
        st = statedb_get_log_start(d->statedb, &d->log_start);
    }
    /* Its note is missing. Rows of that level may look like damage. */
    d->is_too_new = applier_level(d->applier) > d->config.level;
    if (d->is_too_new) {
        st = STATEDB_VERSION;
    }
    if (st != STATEDB_OK) {
        (void)snprintf(d->error, sizeof(d->error), "%s",
                       statedb_error(d->statedb));
        close_statedb(d);
    }
    return st;
}

/* Damage that no checksum shows is copied too, such as NULL in place of 0. If
 * the new file had it, each snapshot would fail, and ask for another rewrite.
 */
static enum statedb_status rewrite_statedb(struct datadir *d)
{
    char *fresh = replace_begin(d->state_path);
    enum statedb_status st = statedb_rewrite(d->statedb, fresh);

    if (st != STATEDB_OK) {
        (void)fail(d, "%s", statedb_error(d->statedb));
    } else {
        st = snapshot_verify(fresh, d->error, sizeof(d->error));
    }
    free(fresh);
    close_statedb(d);
    if (st != STATEDB_OK) {
        replace_cancel(d->state_path);
        return st;
    }
    log_line(LOG_WARN, "state.db can be read but not written: its rows are "
                       "copied to a new file");
    return check(d, replace_commit(d->state_path)) == DATADIR_OK
               ? try_statedb(d)
               : STATEDB_IO;
}

static enum datadir_status set_aside_diverged_state(struct datadir *d)
{
    if (datadir_has_note(d->path, DATADIR_DIVERGED) &&
        files_exist(d->state_path)) {
        log_line(LOG_WARN, "state.db differs from that of a majority of the "
                           "members: it is set aside");
        if (check(d, replace_set_aside(d->state_path)) != DATADIR_OK) {
            return DATADIR_FAILED;
        }
    }
    return remove_note(d, DATADIR_DIVERGED);
}

/* A damaged state is never served from, not even in part. The member starts
 * with an empty one, and applies its log again or requests a snapshot. */
static enum datadir_status open_statedb(struct datadir *d)
{
    enum statedb_status st;

    if (set_aside_diverged_state(d) != DATADIR_OK) {
        return DATADIR_FAILED;
    }
    st = try_statedb(d);
    if (st == STATEDB_OK && datadir_has_note(d->path, DATADIR_REWRITE_STATE)) {
        st = rewrite_statedb(d);
    }
    if (st == STATEDB_CORRUPT) {
        log_line(LOG_WARN, "%s; it is set aside and rebuilt", d->error);
        if (check(d, replace_set_aside(d->state_path)) != DATADIR_OK) {
            return DATADIR_FAILED;
        }
        st = try_statedb(d);
    }
    return st == STATEDB_OK ? remove_note(d, DATADIR_REWRITE_STATE)
                            : DATADIR_FAILED;
}

static raft_index last_index(const struct store_content *log)
{
    return log->first_prev_index + log->n_entries;
}

static bool log_holds(const struct store_content *log, raft_index index,
                      raft_term term)
{
    return index <= log->first_prev_index ||
           (index <= last_index(log) &&
            log->entries[index - log->first_prev_index - 1].term == term);
}

/* Describe the state as a snapshot. The caller releases s->configuration. */
static enum datadir_status describe_state(struct datadir *d,
                                          struct raft_snapshot *s)
{
    const struct buffer *configuration = &d->log_start.configuration;

    *s = (struct raft_snapshot){.index = applier_index(d->applier),
                                .term = applier_term(d->applier),
                                .checksum = applier_checksum(d->applier)};
    if (!raft_configuration_decode(&s->configuration, configuration->data,
                                   configuration->size)) {
        return fail(d, "state.db contains no valid configuration of the "
                       "members: move the data directory away and replace this "
                       "member with 'pawlctl member replace'");
    }
    return DATADIR_OK;
}

static bool holds_applied(const struct datadir *d,
                          const struct store_content *log)
{
    return log_holds(log, applier_index(d->applier), applier_term(d->applier));
}

/* Nothing was applied since state.db was installed as a snapshot. */
static bool state_is_snapshot(const struct datadir *d)
{
    return applier_index(d->applier) == d->log_start.installed_index;
}

/* Is state.db a snapshot that the log does not start after yet? */
static enum datadir_status find_installed(struct datadir *d)
{
    raft_configuration_release(&d->installed.configuration);
    d->is_installed = state_is_snapshot(d) && !holds_applied(d, &d->log);
    return d->is_installed ? describe_state(d, &d->installed) : DATADIR_OK;
}

/* ---- the other members --------------------------------------------------- */

static void add_others(struct datadir *d, const struct member *list, size_t n,
                       raft_id self)
{
    for (size_t i = 0; i < n; i++) {
        const struct member *older = members_find(&d->others, list[i].id);
        struct member m = list[i];

        if (older != NULL && member_key(&m).size == 0) {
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
    struct members members = {0};
    struct arena arena;

    arena_init(&arena);
    members_update(&members, c, members_decode(c, &arena));
    add_others(d, members.list, members.n, d->member_id);
    members_release(&members);
    arena_release(&arena);
}

/* Collect the members of the state, and of newer configurations in log, which
 * may be damaged. Without a state, add the members of the flags. */
static void find_others(struct datadir *d, const struct store_content *log)
{
    raft_index applied = applier_index(d->applier);
    uint64_t before = log->first_prev_checksum;
    size_t n;
    const struct member *list = applier_members(d->applier, &n);

    members_release(&d->others);
    if (n == 0) {
        add_others(d, d->config.founders, d->config.n_founders,
                   d->config.founder_id);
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

/* d->error says what is missing in log or state. */
static enum datadir_status require_others(struct datadir *d,
                                          const struct store_content *log)
{
    raft_index applied = applier_index(d->applier);
    char why[DATADIR_ERROR_BYTES];

    find_others(d, log);
    if (d->others.n > 0 && !d->config.force) {
        return DATADIR_OK;
    }
    memcpy(why, d->error, sizeof(why));
    d->is_beyond_repair = true;
    if (applied == 0 || applied < log->first_prev_index) {
        return fail(d,
                    "%.300s; there is no other member to repair it from: "
                    "restore a backup with --restore-from into another "
                    "--data-dir",
                    why);
    }
    return fail(d,
                "%.300s; there is no other member to repair it from: restore "
                "with --restore-from into another --data-dir, either a backup "
                "or %s, which is intact but may lack the last writes",
                why, d->state_path);
}

/* ---- the log ------------------------------------------------------------- */

/* Do the files beside raft.db show that it lacks writes? */
static bool is_outdated(struct datadir *d, const struct store_content *log)
{
    raft_index applied = applier_index(d->applier);

    if (!d->config.force && metadata_is_newer(&d->metadata, &log->hard_state)) {
        (void)fail(d,
                   "the term in raft.db is %" PRIu64 ", but %s/" METADATA_FILE
                   " has term %" PRIu64
                   ", or another vote in the same term: raft.db is an old "
                   "copy, or a write to it was lost",
                   log->hard_state.term, d->path, d->metadata.term);
        return true;
    }
    /* An entry is synced in the log before it is applied. Only a snapshot may
     * be ahead of the log: see raft_start.snapshot. */
    if (applied > last_index(log) && !state_is_snapshot(d)) {
        (void)fail(d,
                   "state.db is at entry %" PRIu64
                   ", but raft.db has only entries %" PRIu64 " to %" PRIu64
                   ": one of the two files is an old copy",
                   applied, log->first_prev_index + 1, last_index(log));
        return true;
    }
    return false;
}

static enum datadir_status read_log(struct datadir *d)
{
    enum store_status st = store_load(d->store, &d->log);

    if (st != STORE_OK) {
        (void)fail(d, "%s", store_error(d->store));
        /* A read that fails is no damage. */
        return st == STORE_CORRUPT ? DATADIR_DAMAGED : DATADIR_FAILED;
    }
    if (datadir_has_note(d->path, DATADIR_REWRITE_LOG)) {
        (void)fail(d, "%s can be read but not written: it has damaged pages",
                   d->raft_path);
        return DATADIR_DAMAGED;
    }
    return is_outdated(d, &d->log) ? DATADIR_DAMAGED : DATADIR_OK;
}

/* Without the compacted entries, the state comes from another member. */
static enum datadir_status check_state_reaches_log(struct datadir *d)
{
    raft_index applied = applier_index(d->applier);
    enum datadir_status status;

    if (applied >= d->log.first_prev_index) {
        return DATADIR_OK;
    }
    (void)fail(d,
               "state.db is missing or too old: it is at entry %" PRIu64
               ", and raft.db starts with entry %" PRIu64,
               applied, d->log.first_prev_index + 1);
    status = require_others(d, &d->log);
    if (status == DATADIR_OK) {
        log_line(LOG_WARN, "%s; requesting a snapshot from another member",
                 d->error);
    }
    return status;
}

/* The entries of one history must not be applied to the state of another one.
 * Only a snapshot may replace an entry of the log, and it has another term. */
static enum datadir_status check_state_matches_log(struct datadir *d)
{
    raft_index applied = applier_index(d->applier);
    const struct raft_entry *e;

    if (applied <= d->log.first_prev_index || applied > last_index(&d->log)) {
        return DATADIR_OK;
    }
    e = &d->log.entries[applied - d->log.first_prev_index - 1];
    if (e->checksum == applier_checksum(d->applier) ||
        (state_is_snapshot(d) && e->term != applier_term(d->applier))) {
        return DATADIR_OK;
    }
    return fail(d,
                "%s and raft.db have different histories at entry %" PRIu64
                ": one of the two files is a copy from another time. Move "
                "state.db away, and the member builds it again",
                d->state_path, applied);
}

static enum datadir_status load_log(struct datadir *d)
{
    enum datadir_status status = read_log(d);

    if (status == DATADIR_OK) {
        status = check_state_matches_log(d);
    }
    if (status == DATADIR_OK) {
        status = check_state_reaches_log(d);
    }
    if (status == DATADIR_OK && !d->config.force) {
        status = write_metadata(d, &d->log.hard_state);
    }
    if (status == DATADIR_OK) {
        return find_installed(d);
    }
    store_content_release(&d->log);
    return status;
}

enum datadir_status datadir_load(struct datadir *d,
                                 const struct datadir_config *config)
{
    char why[DATADIR_ERROR_BYTES];
    enum datadir_status status;

    d->config = *config;
    status = read_metadata(d) == DATADIR_OK ? open_store(d) : DATADIR_FAILED;
    if (status == DATADIR_FAILED || status == DATADIR_REMOVED) {
        return status;
    }
    ASSERT(d->store != NULL || has_metadata(d)); /* so the ids are known */
    memcpy(why, d->error, sizeof(why)); /* of raft.db, if it is damaged */
    if (open_statedb(d) != DATADIR_OK) {
        return DATADIR_FAILED;
    }
    memcpy(d->error, why, sizeof(why));
    return status == DATADIR_OK ? load_log(d) : status;
}

/* ---- repair -------------------------------------------------------------- */

enum datadir_status datadir_repair_begin(struct datadir *d)
{
    struct store_salvage *s = &d->salvage;
    const struct store_options options = log_options(d);

    close_store(d);
    if (d->opened != STORE_MISSING &&
        !store_salvage_read(&options, d->opened == STORE_OK, s, d->error,
                            sizeof(d->error))) {
        return DATADIR_FAILED;
    }
    if (s->has_end && is_outdated(d, &s->log)) {
        store_salvage_give_up(s);
    }
    if ((s->wanted != 0 || !s->has_end) &&
        require_others(d, &s->log) != DATADIR_OK) {
        return DATADIR_FAILED;
    }
    if (!s->has_end && !has_metadata(d)) {
        return refuse_unknown_term(d);
    }
    log_line(LOG_WARN, "%s; repairing it before this member takes part",
             d->error);
    return DATADIR_OK;
}

static raft_term higher_of(raft_term a, raft_term b)
{
    return a > b ? a : b;
}

enum datadir_status datadir_begin_next_term(struct datadir *d,
                                            struct store_content *log)
{
    raft_term term = higher_of(d->metadata.term, log->hard_state.term);
    struct raft_snapshot state;

    if (!holds_applied(d, log)) {
        if (describe_state(d, &state) != DATADIR_OK) {
            return DATADIR_FAILED;
        }
        store_content_release(log);
        log->first_prev_index = state.index;
        log->first_prev_term = state.term;
        log->first_prev_checksum = state.checksum;
        log->configuration = state.configuration;
    }
    /* An entry or a snapshot may be stored before its term is. */
    term = higher_of(term, log->n_entries > 0
                               ? log->entries[log->n_entries - 1].term
                               : log->first_prev_term);
    log->abstain_term = 0;
    log->hard_state = (struct raft_hard_state){
        .term = term + 1,
        /* The founding entry is committed from the beginning. */
        .commit = log->first_prev_index > 0 ? log->first_prev_index
                                            : log->n_entries > 0,
    };
    ASSERT(holds_applied(d, log));
    return DATADIR_OK;
}

/* The new file has the abstain term: it cannot get lost apart from the log. */
static enum datadir_status replace_log(struct datadir *d)
{
    struct store_salvage *s = &d->salvage;

    if (!s->has_end) {
        if (datadir_begin_next_term(d, &s->log) != DATADIR_OK) {
            return DATADIR_FAILED;
        }
        s->log.abstain_term = s->log.hard_state.term;
    }
    if (check(d, replace_write_log(log_options(d), &s->log)) != DATADIR_OK ||
        check(d, replace_commit(d->raft_path)) != DATADIR_OK) {
        return DATADIR_FAILED;
    }
    return remove_note(d, DATADIR_REWRITE_LOG);
}

static void log_repair(const struct store_salvage *s)
{
    if (s->has_end) {
        log_line(LOG_INFO,
                 "raft.db is repaired: all entries up to %" PRIu64
                 " have the right checksums, and are in a new file",
                 last_index(&s->log));
        return;
    }
    log_line(LOG_WARN,
             "raft.db has lost its end, and is replaced by a log up to entry "
             "%" PRIu64 "; this member does not vote until an entry of term "
             "%" PRIu64 " or later is committed in it",
             last_index(&s->log), s->log.abstain_term);
}

enum datadir_status datadir_repair_end(struct datadir *d)
{
    enum datadir_status status;

    ASSERT(d->salvage.wanted == 0);
    status = replace_log(d);
    if (status == DATADIR_OK) {
        log_repair(&d->salvage);
        status = open_store(d);
    }
    store_content_release(&d->salvage.log);
    if (status == DATADIR_OK) {
        status = load_log(d);
    }
    /* The disk has damaged the new file at once. */
    return status == DATADIR_DAMAGED ? DATADIR_FAILED : status;
}

/* ---- the start ----------------------------------------------------------- */

struct raft_start datadir_start(const struct datadir *d)
{
    const struct store_content *log = &d->log;

    ASSERT(!metadata_is_newer(&d->metadata, &log->hard_state)); /* F4 */
    return (struct raft_start){
        .hard_state = log->hard_state,
        .first_prev_index = log->first_prev_index,
        .first_prev_term = log->first_prev_term,
        .first_prev_checksum = log->first_prev_checksum,
        .configuration = log->first_prev_index > 0 ? &log->configuration : NULL,
        .entries = log->entries,
        .n_entries = log->n_entries,
        .last_applied = applier_index(d->applier),
        .snapshot = d->is_installed ? &d->installed : NULL,
        .abstain_term = log->abstain_term,
    };
}

void datadir_loaded(struct datadir *d)
{
    store_content_release(&d->log);
    buffer_release(&d->log_start.configuration);
    raft_configuration_release(&d->installed.configuration);
    d->is_installed = false;
}

void datadir_release(struct datadir *d)
{
    datadir_loaded(d);
    close_statedb(d);
    close_store(d);
    store_content_release(&d->salvage.log);
    members_release(&d->others);
    free(d->path);
    free(d->raft_path);
    free(d->state_path);
    free(d->vfs);
    *d = (struct datadir){0};
}
