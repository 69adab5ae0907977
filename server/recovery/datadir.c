/*
 * datadir.c - decides what to believe of a data directory.
 */
#include "server/recovery/datadir.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "raft/store/salvage.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/peers/key.h"
#include "server/recovery/founding.h"
#include "server/recovery/repairfile.h"
#include "server/snapshot/file.h"
#include "server/snapshot/statereceiver.h"

/* The log that was exact but for some entries may turn out to be an old one. */
#define REPAIRS_MAX 2
/* The file DATA-DIR/diverged: an index. */
#define DIVERGED_KIND "pawl-diverged-1"
/* The files DATA-DIR/raft.db.worn and state.db.worn: nothing more. */
#define WORN_KIND "pawl-worn-1"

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

/* ---- a first look -------------------------------------------------------- */

/* Who finds nothing asks the cluster for another member in its place. */
static bool is_there(struct datadir *d, const char *path, bool *there)
{
    int error = files_check_exists(path, there);

    if (error != 0) {
        (void)fail(d, "cannot check whether %s exists: %s", path,
                   strerror(error));
    }
    return error == 0;
}

/* One that was never begun is none: it does not even say whether its member was
 * to join or to found. */
static bool look_for_log(struct datadir *d)
{
    if (!is_there(d, d->raft_path, &d->has_log)) {
        return false;
    }
    switch (d->has_log
                ? store_probe(d->raft_path, d->vfs, d->error, sizeof(d->error))
                : STORE_MISSING) {
    case STORE_MISSING:
        d->has_log = false;
        return true;
    case STORE_IO:
    case STORE_FULL:
    case STORE_LOCKED:
        return false; /* it cannot be told */
    default:
        return true;
    }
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

char *datadir_check_unused(const char *path, const char *const *allowed)
{
    /* etcd's data directory, its parent, and its subdirectory "member". */
    static const char *const of_etcd[] = {"member", "*.etcd", "wal", NULL};
    static const char *const of_pawl[] = {
        "raft.db*", "state.db*", DATADIR_DRAFT "*", "ballot*",
        "vow*",     "peerkey*",  "addresses",       "diverged*",
        "forced*",  "rejected*", "snapshot",        "*.pawl",
        NULL};
    char *name, *why = NULL;
    int error = files_find(path, of_etcd, allowed, &name);

    if (name != NULL) {
        why = mem_printf("%s contains data of etcd (%s), which pawld cannot "
                         "read: keep it, use another --data-dir, and copy the "
                         "keys with 'etcdctl make-mirror'",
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
    char *note = mem_printf("%s/" FOUNDING_NOTE, d->path);
    char *why = datadir_check_unused(d->path, files_exist(note) ? keys : none);
    enum datadir_status status = why != NULL ? fail(d, "%s", why) : DATADIR_OK;

    free(note);
    free(why);
    return status;
}

static enum datadir_status look(struct datadir *d)
{
    if (!is_there(d, d->state_path, &d->has_state) ||
        (!d->has_state && refuse_unfinished_restore(d) != DATADIR_OK) ||
        !look_for_log(d)) {
        return DATADIR_FAILED;
    }
    return d->has_log || d->has_state ? DATADIR_OK : refuse_leftovers(d);
}

enum datadir_status datadir_look(struct datadir *d, const char *path,
                                 const char *vfs)
{
    d->path = mem_strdup(path);
    d->raft_path = mem_printf("%s/raft.db", path);
    d->state_path = mem_printf("%s/state.db", path);
    d->vfs = vfs != NULL ? mem_strdup(vfs) : NULL;
    if (!repair_finish(d->raft_path, d->error, sizeof(d->error)) ||
        !repair_finish(d->state_path, d->error, sizeof(d->error))) {
        return DATADIR_FAILED;
    }
    return look(d);
}

/* ---- a state that diverged ----------------------------------------------- */

int datadir_note_divergence(const char *path, raft_index index)
{
    const uint64_t numbers[] = {index};
    char *name = mem_printf("%s/diverged", path);
    int error = smallfile_write(name, DIVERGED_KIND, numbers, 1);

    free(name);
    return error;
}

/* What that asked for. The note goes last. */
static enum datadir_status forget_diverged_state(struct datadir *d)
{
    char *path = mem_printf("%s/diverged", d->path);
    enum datadir_status result = DATADIR_OK;
    uint64_t index;
    int error;

    smallfile_remove_temporary(path);
    /* One that is damaged asks for the same. */
    if (smallfile_read(path, DIVERGED_KIND, &index, 1) != SMALLFILE_NONE) {
        if (files_exist(d->state_path)) {
            log_line(LOG_WARN, "state.db differs from that of a majority of "
                               "the members: it is set aside");
            if (!repair_set_aside(d->state_path, d->error, sizeof(d->error))) {
                result = DATADIR_FAILED;
            }
        }
        error = result == DATADIR_OK ? smallfile_remove(path) : 0;
        if (error != 0) {
            result = fail(d, "cannot remove %s: %s", path, strerror(error));
        }
    }
    free(path);
    return result;
}

/* ---- files that cannot be written ---------------------------------------- */

static char *worn_note(const char *path, enum datadir_file file)
{
    static const char *const names[] = {
        [DATADIR_LOG] = "raft.db.worn", [DATADIR_STATE] = "state.db.worn"};

    return mem_printf("%s/%s", path, names[file]);
}

int datadir_note_damage(const char *path, enum datadir_file file)
{
    char *note = worn_note(path, file);
    int error = smallfile_write(note, WORN_KIND, NULL, 0);

    free(note);
    return error;
}

static void look_for_wear(struct datadir *d)
{
    for (enum datadir_file file = DATADIR_LOG; file <= DATADIR_STATE; file++) {
        char *note = worn_note(d->path, file);

        smallfile_remove_temporary(note);
        /* One that is damaged asks for the same. */
        d->is_worn[file] =
            smallfile_read(note, WORN_KIND, NULL, 0) != SMALLFILE_NONE;
        free(note);
    }
}

/* The file is a new one. */
static enum datadir_status forget_wear(struct datadir *d,
                                       enum datadir_file file)
{
    enum datadir_status status = DATADIR_OK;
    char *note = worn_note(d->path, file);
    int error = d->is_worn[file] ? smallfile_remove(note) : 0;

    if (error != 0) {
        status = fail(d, "cannot remove %s: %s", note, strerror(error));
    }
    d->is_worn[file] = false;
    free(note);
    return status;
}

/* ---- the log's file ------------------------------------------------------ */

/*
 * raft.db has no ids: take them from state.db, or else from the ballot. The
 * flags of a member that joined give other ids, so a file that cannot be read
 * stops the start.
 */
static enum datadir_status find_ids(struct datadir *d)
{
    enum statedb_status st =
        files_exist(d->state_path)
            ? statedb_read_ids(d->state_path, d->vfs, &d->cluster_id,
                               &d->member_id)
            : STATEDB_CORRUPT;
    int error;

    if (st == STATEDB_OK) {
        return DATADIR_OK;
    }
    if (st != STATEDB_CORRUPT) { /* open_statedb() reports damage */
        return fail(d,
                    "cannot read %s, which contains the ids of the cluster "
                    "and the member",
                    d->state_path);
    }
    error = ballot_read_ids(d->path, &d->cluster_id, &d->member_id);
    return error == 0
               ? DATADIR_OK
               : fail(d, "cannot read %s/ballot: %s", d->path, strerror(error));
}

/* DAMAGED: opened is not STORE_OK, and error says why. */
static enum datadir_status open_store(struct datadir *d)
{
    struct store_options so = {
        .path = d->raft_path,
        .vfs = d->vfs,
        .cluster_id = d->cluster_id,
        .member_id = d->member_id,
        .ids_from_file = true,
        .create = true,
        .wal_pages = d->config.wal_pages,
        .observer = d->config.observer,
    };
    enum datadir_status status;

    d->opened = store_open(&so, &d->store, d->error, sizeof(d->error));
    if (d->opened == STORE_CORRUPT) {
        status = store_salvage_ids(d->raft_path, d->vfs, &d->cluster_id,
                                   &d->member_id)
                     ? DATADIR_OK
                     : find_ids(d);
        return status == DATADIR_OK ? DATADIR_DAMAGED : status;
    }
    if (d->opened != STORE_OK) {
        return DATADIR_FAILED;
    }
    d->cluster_id = store_cluster_id(d->store);
    d->member_id = store_member_id(d->store);
    return store_is_removed(d->store) ? DATADIR_REMOVED : DATADIR_OK;
}

static void close_store(struct datadir *d)
{
    store_close(d->store);
    d->store = NULL;
}

static enum datadir_status load_vow(struct datadir *d)
{
    switch (vow_load(&d->vow, d->path)) {
    case SMALLFILE_DAMAGED:
        return fail(
            d,
            "%s is damaged: without it this member does not know which votes "
            "it may give; replace the member with 'pawlctl member replace' and "
            "start the new one with an empty data directory",
            d->vow.path);
    case SMALLFILE_FAILED:
        return fail(d,
                    "cannot read %s: %s; without it this member does not know "
                    "which votes it may give",
                    d->vow.path, strerror(errno));
    default:
        return DATADIR_OK;
    }
}

enum datadir_status datadir_open(struct datadir *d,
                                 const struct datadir_config *config)
{
    enum datadir_status status;

    if (!d->has_log && !d->has_state) { /* it was removed just now */
        return fail(d, "%s is missing", d->raft_path);
    }
    d->config = *config;
    d->cluster_id = config->cluster_id;
    d->member_id = config->member_id;
    status = load_vow(d);
    if (status != DATADIR_OK) {
        return status;
    }
    look_for_wear(d);
    status = forget_diverged_state(d);
    if (status == DATADIR_OK && !d->has_log) {
        status = find_ids(d);
    }
    if (status == DATADIR_OK) {
        status = open_store(d);
    }
    return status == DATADIR_DAMAGED ? DATADIR_OK : status; /* load() tells */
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
    statedb_set_wal_pages(d->statedb, d->config.state_wal_pages);
    d->applier = applier_new();
    st = statedb_load(d->statedb, d->applier);
    if (st == STATEDB_OK) {
        st = statedb_get_log_start(d->statedb, &d->log_start);
    }
    if (st != STATEDB_OK) {
        (void)snprintf(d->error, sizeof(d->error), "%s",
                       statedb_error(d->statedb));
        close_statedb(d);
    }
    return st;
}

/*
 * It was read in full, and is what was written; so is a new file of the same
 * rows, or the checksums tell.
 */
static enum statedb_status write_statedb_anew(struct datadir *d)
{
    char *fresh = repair_new_file(d->state_path);
    enum statedb_status st = statedb_rewrite(d->statedb, fresh);

    free(fresh);
    if (st != STATEDB_OK) {
        (void)snprintf(d->error, sizeof(d->error), "%s",
                       statedb_error(d->statedb));
    }
    close_statedb(d);
    if (st != STATEDB_OK) {
        return st;
    }
    log_line(LOG_WARN, "state.db can be read but not written: its rows are "
                       "copied to a new file");
    if (!repair_replace(d->state_path, d->error, sizeof(d->error))) {
        return STATEDB_IO;
    }
    return try_statedb(d);
}

/*
 * A damaged state is never served from, not even in part: it is set aside, and
 * an empty one refilled from the log, by a copy of another's, or by the leader;
 * see load_log().
 */
static enum datadir_status open_statedb(struct datadir *d)
{
    enum statedb_status st = try_statedb(d);

    if (st == STATEDB_OK && d->is_worn[DATADIR_STATE]) {
        st = write_statedb_anew(d);
    }
    if (st == STATEDB_CORRUPT) {
        log_line(LOG_WARN, "%s; it is set aside and rebuilt", d->error);
        if (!repair_set_aside(d->state_path, d->error, sizeof(d->error))) {
            return DATADIR_FAILED;
        }
        st = try_statedb(d);
    }
    return st == STATEDB_OK ? forget_wear(d, DATADIR_STATE) : DATADIR_FAILED;
}

static bool log_holds(const struct store_content *log, raft_index index,
                      raft_term term)
{
    return index <= log->first_prev_index ||
           (index <= log->first_prev_index + log->n_entries &&
            log->entries[index - log->first_prev_index - 1].term == term);
}

/* Whether state.db is a snapshot that the log does not know of. */
static enum datadir_status find_installed(struct datadir *d)
{
    const struct buffer *configuration = &d->log_start.configuration;

    raft_configuration_release(&d->installed.configuration);
    d->is_installed = false;
    d->installed = (struct raft_snapshot){.index = d->log_start.installed_index,
                                          .term = applier_term(d->applier)};
    if (d->installed.index != applier_index(d->applier) ||
        log_holds(&d->log, d->installed.index, d->installed.term)) {
        return DATADIR_OK;
    }
    if (!raft_configuration_decode(&d->installed.configuration,
                                   configuration->data, configuration->size)) {
        return fail(d, "state.db contains no valid configuration of the "
                       "members: move the data directory away and replace this "
                       "member with 'pawlctl member replace'");
    }
    d->is_installed = true;
    return DATADIR_OK;
}

/* ---- the log ------------------------------------------------------------- */

static enum datadir_status load_entries(struct datadir *d)
{
    enum store_status st = store_load(d->store, &d->log);

    if (st == STORE_OK) {
        return DATADIR_OK;
    }
    (void)fail(d, "%s", store_error(d->store));
    if (st != STORE_CORRUPT) {
        return DATADIR_FAILED; /* a read that fails is no damage */
    }
    d->is_settled = true;
    return DATADIR_DAMAGED;
}

/* All of it is sound, and nothing can be added. */
static enum datadir_status wear_out(struct datadir *d)
{
    (void)fail(d, "%s can be read but not written: it has damaged pages",
               d->raft_path);
    d->is_settled = d->is_worn[DATADIR_LOG] = true;
    return DATADIR_DAMAGED;
}

static enum datadir_status read_log(struct datadir *d)
{
    enum datadir_status status;

    if (store_is_new(d->store) &&
        (applier_index(d->applier) > 0 || !store_joined(d->store))) {
        (void)fail(d,
                   "%s contains data, but raft.db is empty: this member has "
                   "lost its Raft log",
                   d->state_path);
        return DATADIR_DAMAGED;
    }
    status = load_entries(d);
    return status == DATADIR_OK && d->is_worn[DATADIR_LOG] ? wear_out(d)
                                                           : status;
}

/* Is it of the same time as what lies beside it? */
static enum datadir_status judge_log(struct datadir *d)
{
    raft_index applied = applier_index(d->applier);
    raft_index last = d->log.first_prev_index + d->log.n_entries;

    if (!d->config.force && ballot_is_newer(&d->ballot, &d->log.hard_state)) {
        (void)fail(d,
                   "the term in raft.db is %" PRIu64
                   ", but %s has term %" PRIu64
                   ", or another vote in the same term: raft.db is an old "
                   "copy, or a write to it was lost",
                   d->log.hard_state.term, d->ballot.path, d->ballot.term);
        return DATADIR_DAMAGED;
    }
    /*
     * state.db holds what was committed, and that the log had synced before it
     * was. The one case in which state.db is ahead: it is a snapshot, nothing
     * was applied since, and the process ended before the log began anew
     * behind it. Then that happens now; see datadir_start().
     */
    if (applied > last && applied != d->log_start.installed_index) {
        (void)fail(d,
                   "state.db is at entry %" PRIu64
                   ", but raft.db has only entries %" PRIu64 " to %" PRIu64
                   ": one of the two files is an old copy",
                   applied, d->log.first_prev_index + 1, last);
        return DATADIR_DAMAGED;
    }
    if (applied < d->log.first_prev_index) {
        (void)fail(d,
                   "state.db is missing or too old: it is at entry %" PRIu64
                   ", and raft.db starts with entry %" PRIu64,
                   applied, d->log.first_prev_index + 1);
        d->is_settled = d->is_log_sound = true;
        return DATADIR_DAMAGED;
    }
    return DATADIR_OK;
}

/*
 * A start between the two writes finds the ballot behind, and it may be damaged
 * or lost. What the log knows is relied on from now on.
 */
static enum datadir_status renew_ballot(struct datadir *d)
{
    int error = ballot_save(&d->ballot, &d->log.hard_state);

    return error == 0 ? DATADIR_OK
                      : fail(d, "cannot write %s: %s", d->ballot.path,
                             strerror(error));
}

/*
 * What is left of the log may be more than the others have: then the vow is
 * kept already. If that were looked at only with the next write, this member
 * would wait for others to lead, who wait for its longer log to do so.
 */
static void judge_vow(struct datadir *d)
{
    const struct store_content *log = &d->log;
    raft_index last = log->first_prev_index + log->n_entries;
    raft_term term = log->n_entries > 0 ? log->entries[log->n_entries - 1].term
                                        : log->first_prev_term;

    if (vow_log_ends(&d->vow, term, last)) {
        (void)vow_remove_file(&d->vow); /* else the next start does */
    }
}

static enum datadir_status load_log(struct datadir *d)
{
    enum datadir_status status = DATADIR_DAMAGED;

    d->is_settled = d->is_log_sound = false;
    if (d->opened == STORE_OK) {
        status = read_log(d);
    }
    if (status == DATADIR_OK) {
        status = judge_log(d);
    }
    if (status == DATADIR_OK && !d->config.force) {
        status = renew_ballot(d);
    }
    if (status != DATADIR_OK) {
        store_content_release(&d->log);
    }
    if (status == DATADIR_DAMAGED && d->n_repairs == REPAIRS_MAX) {
        return DATADIR_FAILED;
    }
    if (status != DATADIR_OK) {
        return status;
    }
    judge_vow(d);
    return find_installed(d);
}

enum datadir_status datadir_load(struct datadir *d)
{
    char why[DATADIR_ERROR_BYTES];
    enum datadir_status status;
    int error;

    memcpy(why, d->error, sizeof(why)); /* of raft.db, if it is damaged */
    status = open_statedb(d);
    if (status != DATADIR_OK) {
        return status;
    }
    error = ballot_load(&d->ballot, d->path, d->cluster_id, d->member_id);
    if (error != 0) {
        return fail(d,
                    "cannot read %s: %s; without it this member does not know "
                    "whether a vote is missing in raft.db",
                    d->ballot.path, strerror(error));
    }
    memcpy(d->error, why, sizeof(why));
    return load_log(d);
}

/* ---- repair -------------------------------------------------------------- */

static void gather_what_is_known(struct datadir *d)
{
    size_t n_known;
    const struct member *known = applier_members(d->applier, &n_known);

    d->repair = (struct repair_config){
        .self = d->member_id,
        .self_in_members = n_known > 0 ? d->member_id : d->config.member_id,
        .members = n_known > 0 ? known : d->config.founders,
        .n_members = n_known > 0 ? n_known : d->config.n_founders,
        .applied = applier_index(d->applier),
        .applied_term = applier_term(d->applier),
        .configuration = {d->log_start.configuration.data,
                          d->log_start.configuration.size},
        .term = d->ballot.term,
        .vow_term = d->vow.held ? d->vow.term : 0,
        .vow_index = d->vow.held ? d->vow.index : 0,
        .is_log_sound = d->is_log_sound,
        .is_log_worn = d->is_worn[DATADIR_LOG],
    };
}

/* What is left to an operator. */
static void tell_that_we_are_alone(struct datadir *d)
{
    char why[DATADIR_ERROR_BYTES];

    memcpy(why, d->error, sizeof(why));
    d->is_alone = true;
    if (d->is_log_sound || applier_index(d->applier) == 0) {
        (void)fail(d,
                   "%.300s; there is no other member to repair it from: "
                   "restore a backup with --restore-from into another "
                   "--data-dir",
                   why);
        return;
    }
    (void)fail(d,
               "%.300s; there is no other member to repair it from: restore "
               "with --restore-from into another --data-dir, either a backup "
               "or %s, which is intact but may lack the last writes",
               why, d->state_path);
}

struct repair_plan *datadir_repair_begin(struct datadir *d)
{
    char error[DATADIR_ERROR_BYTES];
    struct store_salvage salvage;
    struct repair_plan *plan;
    /* What stands for a lost log does not know how this member came to be. */
    bool was_given_id = d->store != NULL && store_is_new(d->store) &&
                        d->member_id != d->config.member_id;

    close_store(d);
    d->n_repairs++;
    gather_what_is_known(d);
    if (!store_salvage_read(d->raft_path, d->vfs, d->is_settled, d->cluster_id,
                            d->member_id, &salvage, error, sizeof(error))) {
        (void)fail(d, "%s", error);
        return NULL;
    }
    salvage.has_identity &= !was_given_id;
    plan = repair_plan_new(&d->repair, &salvage);
    if (repair_plan_step(plan) == REPAIR_ASK &&
        (d->config.force || repair_plan_n_others(plan) == 0)) {
        tell_that_we_are_alone(d);
        repair_plan_free(plan);
        return NULL;
    }
    log_line(LOG_WARN, "%s; repairing it before this member takes part",
             d->error);
    return plan;
}

/* The log is empty now: the state too begins anew. */
static enum datadir_status drop_state(struct datadir *d)
{
    size_t n;
    const struct member *known = applier_members(d->applier, &n);
    enum datadir_status status = DATADIR_OK;

    for (size_t i = 0; i < n; i++) {
        members_put(&d->known, &known[i]);
    }
    if (applier_index(d->applier) > 0) {
        close_statedb(d);
        status = repair_set_aside(d->state_path, d->error, sizeof(d->error))
                     ? open_statedb(d)
                     : DATADIR_FAILED;
    }
    buffer_release(&d->log_start.configuration);
    d->log_start = (struct statedb_log_start){0};
    return status;
}

static void tell(const struct repair_outcome *o)
{
    const struct store_content *c = &o->content;

    if (o->is_exact && o->asked_first == 0) {
        log_line(LOG_INFO, "raft.db is repaired: all of its entries were "
                           "intact and are in a new file now");
        return;
    }
    if (o->is_exact) {
        log_line(
            LOG_INFO,
            "raft.db is repaired: entries %" PRIu64 " to %" PRIu64
            " were fetched from other members, and their checksums are right",
            o->asked_first, o->asked_last);
        return;
    }
    log_line(LOG_WARN,
             "raft.db is replaced by a log with entries up to %" PRIu64
             " in term %" PRIu64 "; this member does not vote for a candidate "
             "whose log ends before entry %" PRIu64 " of term %" PRIu64,
             c->first_prev_index + c->n_entries, c->hard_state.term,
             o->vow_index, o->vow_term);
}

/* What is written to keep promises comes first. */
static enum datadir_status take_vow(struct datadir *d,
                                    const struct repair_outcome *o)
{
    int error = vow_take(&d->vow, o->vow_term, o->vow_index);

    return error == 0
               ? DATADIR_OK
               : fail(d, "cannot write %s: %s", d->vow.path, strerror(error));
}

/*
 * A state that does not reach back to a log's begin goes before that log: cut
 * off in between, the next start sees the same again.
 */
static enum datadir_status
replace(struct datadir *d, const struct repair_outcome *o, bool state_first)
{
    enum datadir_status status = DATADIR_OK;

    if (o->is_state_gone && state_first) {
        status = drop_state(d);
    }
    if (status == DATADIR_OK &&
        !repair_write(d->raft_path, d->vfs, d->cluster_id, d->member_id, o,
                      d->error, sizeof(d->error))) {
        status = DATADIR_FAILED;
    }
    if (status == DATADIR_OK && o->is_state_gone && !state_first) {
        status = drop_state(d);
    }
    return status;
}

/* The copy that came takes the place of what was begun in state.db. */
static enum datadir_status install_state(struct datadir *d)
{
    char *copy = statereceiver_path(d->path);
    enum datadir_status status = DATADIR_OK;

    if (statedb_install(d->statedb, copy) != STATEDB_OK) {
        status = fail(d, "%s", statedb_error(d->statedb));
    }
    snapshot_receive_drop(copy); /* what lies beside it */
    free(copy);
    close_statedb(d);
    return status == DATADIR_OK ? open_statedb(d) : status;
}

static enum datadir_status install_log(struct datadir *d,
                                       const struct repair_plan *plan)
{
    const struct repair_outcome *o = repair_plan_outcome(plan);
    enum datadir_status status = o->is_exact ? DATADIR_OK : take_vow(d, o);

    if (status == DATADIR_OK) {
        status = replace(d, o, repair_plan_salvage(plan)->prev_index > 0);
    }
    if (status == DATADIR_OK) {
        status = forget_wear(d, DATADIR_LOG);
    }
    if (status == DATADIR_OK) {
        tell(o);
    }
    return status;
}

enum datadir_status datadir_repair_end(struct datadir *d,
                                       const struct repair_plan *plan)
{
    enum datadir_status status;

    if (repair_plan_outcome(plan)->is_state_there) {
        d->n_repairs--; /* that was none of the log */
        status = install_state(d);
    } else {
        status = install_log(d, plan);
    }
    if (status == DATADIR_OK) {
        status = open_store(d);
    }
    return status == DATADIR_OK || status == DATADIR_DAMAGED ? load_log(d)
                                                             : status;
}

/* ---- the start ----------------------------------------------------------- */

struct raft_start datadir_start(const struct datadir *d)
{
    const struct store_content *log = &d->log;

    return (struct raft_start){
        .hard_state = log->hard_state,
        .first_prev_index = log->first_prev_index,
        .first_prev_term = log->first_prev_term,
        .configuration = log->first_prev_index > 0 ? &log->configuration : NULL,
        .entries = log->entries,
        .n_entries = log->n_entries,
        .last_applied = applier_index(d->applier),
        .snapshot = d->is_installed ? &d->installed : NULL,
        .no_campaign = d->vow.held,
    };
}

void datadir_loaded(struct datadir *d)
{
    store_content_release(&d->log);
    buffer_release(&d->log_start.configuration);
    raft_configuration_release(&d->installed.configuration);
    d->is_installed = false;
}

char *datadir_forget_votes(const char *path)
{
    static const char *const names[] = {"ballot", "vow"};
    char *error = NULL;

    for (size_t i = 0; error == NULL && i < ARRAY_LENGTH(names); i++) {
        char *name = mem_printf("%s/%s", path, names[i]);
        int failed = files_remove(name);

        if (failed != 0) {
            error = mem_printf("cannot remove %s: %s", name, strerror(failed));
        }
        free(name);
    }
    return error;
}

void datadir_release(struct datadir *d)
{
    datadir_loaded(d);
    close_statedb(d);
    close_store(d);
    vow_release(&d->vow);
    ballot_release(&d->ballot);
    members_release(&d->known);
    free(d->path);
    free(d->raft_path);
    free(d->state_path);
    free(d->vfs);
    *d = (struct datadir){0};
}
