/*
 * restore.c - the steps of a restore. Their order makes sure that no member can
 * start in the directory if a step fails. rebuild.c copies the data.
 */
#include "server/backup/restore.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/text.h"
#include "raft/store/salvage.h"
#include "server/backup/rebuild.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/owner.h"
#include "server/join/bootstrap.h"
#include "server/recovery/claim.h"
#include "server/statedb/dump.h"

/* Returns the directory of source if that is a state.db beside a raft.db, or
 * else NULL. The caller frees it. */
static char *logged_directory(const char *source)
{
    const char *name = text_file_name(source);
    int size = (int)(name - source);
    char *log = mem_printf("%.*sraft.db", size, source);
    bool has_log = strcmp(name, "state.db") == 0 && files_exist(log);

    free(log);
    return has_log ? mem_printf("%.*s.", size, source) : nullptr;
}

void restore_drop_privileges(struct options *o)
{
    char *wal = mem_printf("%s-wal", o->restore_from);
    char *directory = logged_directory(o->restore_from);
    /* On standard input, a state.db would lose the writes in its WAL, and could
     * not be compared with its log. */
    int fd = strcmp(o->restore_from, "-") == 0 || files_exist(wal) ||
                     directory != nullptr
                 ? -1
                 : owner_open_input(o->restore_from);

    free(directory);
    free(wal);
    owner_become(o->member_dir, &o->restore_from, 1);
    if (fd < 0) {
        return;
    }
    if (access(o->restore_from, R_OK) != 0 && dup2(fd, STDIN_FILENO) >= 0) {
        log_line(LOG_INFO, "restore: root has opened %s as standard input",
                 o->restore_from);
        free(o->restore_from);
        o->restore_from = mem_strdup("-");
    }
    close(fd);
}

static void check_log_beside(const char *source)
{
    char *directory = logged_directory(source), *log;
    struct statedb_dump *dump;
    struct changeset state = {};
    bool has_state;

    if (directory == nullptr) {
        return;
    }
    /* The restore itself explains why an empty or corrupt state is useless. */
    has_state = statedb_dump_open(source, false, &dump, &state) == STATEDB_OK &&
                state.index > 0;
    statedb_dump_close(dump);
    log = mem_printf("%s/raft.db", directory);
    if (has_state && !raft_store_has_no_data_after(log, state.index)) {
        log_die("restore: %s may lack acknowledged writes, because the raft.db "
                "beside it has later entries or cannot be read. Make sure that "
                "its member is stopped, run 'pawl-salvage --output OUT %s', "
                "and restore OUT/backup.db. To give up those writes, copy "
                "state.db and any state.db-wal to another directory, and "
                "restore that copy",
                source, directory);
    }
    free(log);
    free(directory);
}

void restore_check_log(const char *source)
{
    char *target = realpath(source, nullptr);

    check_log_beside(source);
    if (target != nullptr) {
        check_log_beside(target); /* source may be a link with another name */
    }
    free(target);
}

/* Mark the file as a snapshot that this member has installed. Its configuration
 * passes --initial-cluster on to the first start. */
static void adopt(const char *path, const struct options *o)
{
    struct buffer c = {};
    char error[512];

    bootstrap_encode(o->initial_members, o->n_initial_members,
                     (struct cluster_identity){}, &c);
    if (statedb_adopt(path, o->member_id, RESTORED_INDEX,
                      (struct slice){c.data, c.size}, error,
                      sizeof(error)) != STATEDB_OK) {
        log_die("restore: %s", error);
    }
    buffer_release(&c);
}

/*
 * Create the draft (RESTORE_DRAFT, the temporary state.db) before any other
 * step can fail. Once it exists, no member starts in the directory.
 */
static void begin(const char *member_dir, const char *draft)
{
    static const char *const ends[] = {"-wal", "-shm", "-journal"};
    /*
     * The marker file that keeps etcd out may remain, because a restore is the
     * expected response to lost data.
     */
    static const char *const before[] = {RESTORE_DRAFT ".new", ETCD_MARKER,
                                         nullptr};
    static const char *const begun[] = {RESTORE_DRAFT "*", ETCD_MARKER,
                                        nullptr};
    char *why =
        claim_check_unused(member_dir, files_exist(draft) ? begun : before);
    int error;

    if (why != nullptr) {
        log_die("restore: %s", why);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(ends); i++) {
        char *name = mem_printf("%s%s", draft, ends[i]);

        files_remove_unsynced(name);
        free(name);
    }
    error = files_replace(draft, "", 0);
    if (error != 0) {
        log_die("restore: cannot write %s: %s", draft, strerror(error));
    }
}

/*
 * The rename is the last step. It is rejected if a WAL is left, which would
 * have content that the file does not have.
 */
static void put_in_place(const char *draft, const char *path)
{
    char *wal = mem_printf("%s-wal", draft);
    int error = files_exist(wal) ? EBUSY : files_rename(draft, path);

    if (error != 0) {
        log_die("restore: cannot rename %s: %s", draft, strerror(error));
    }
    free(wal);
}

void restore_backup(const struct options *o)
{
    char *state_path = mem_printf("%s/state.db", o->member_dir);
    char *draft = mem_printf("%s/" RESTORE_DRAFT, o->member_dir);
    struct bootstrap_marker marker = {.step = BOOTSTRAP_FIRST_START};
    struct rebuilt state;
    char *error;

    begin(o->member_dir, draft);
    state = rebuild_state(o, draft);
    marker.revision = state.revision;
    marker.skip = state.skip;
    /* The hash must not be 0, which means that a member was not restored. */
    marker.backup_hash = state.digest | 1;
    adopt(draft, o);
    error = markers_write_bootstrap(o->member_dir, marker);
    if (error != nullptr) {
        log_die("restore: %s", error);
    }
    put_in_place(draft, state_path);
    if (o->keeps_revisions) {
        log_line(LOG_WARN,
                 "--keep-revisions: the new cluster continues after revision "
                 "%" PRId64
                 ". Start the new cluster only if the old cluster has accepted "
                 "no writes since the backup and never will again; otherwise "
                 "revisions and fencing tokens will be reused, and a lock may "
                 "have two holders",
                 state.revision);
    } else if (o->is_bump_exact) {
        log_line(
            LOG_WARN,
            "--exact-bump: the new cluster continues after revision %" PRId64
            ". Start it only if no earlier cluster has reached that revision; "
            "otherwise revisions and fencing tokens will be reused",
            state.revision + 1);
    } else {
        log_line(LOG_INFO,
                 "the new cluster will raise its revision far above %" PRId64
                 " when it starts, so that no revision or fencing token is "
                 "reused (see docs/recover/restore.md)",
                 state.revision);
    }
    log_line(LOG_INFO, "created member %" PRIx64 " of a new cluster in %s: %s",
             o->member_id, o->data_dir,
             o->n_initial_members > 1
                 ? "restore the same backup on each member in "
                   "--initial-cluster, then start them all"
                 : "start pawld with this data directory, then add members");
    free(state_path);
    free(draft);
}

/* ---- the first start after it -------------------------------------------- */

static bool decode_initial_members(struct restored_cluster *r,
                                   const struct buffer *encoded)
{
    struct arena arena;

    if (!raft_configuration_decode(&r->log.configuration, encoded->data,
                                   encoded->size)) {
        return false;
    }
    arena_init(&arena);
    members_update(&r->initial_members, &r->log.configuration,
                   members_decode(&r->log.configuration, &arena));
    arena_release(&arena);
    r->log.first_prev_index = RESTORED_INDEX;
    r->log.first_prev_term = RESTORED_TERM;
    return members_find(&r->initial_members, r->member_id) != nullptr;
}

char *restored_cluster_read(struct restored_cluster *r, const char *member_dir)
{
    char *path = mem_printf("%s/state.db", member_dir), *error = nullptr;
    char why[512] = "the file is missing, corrupt or has been replaced";
    struct statedb_log_start start = {};
    struct statedb *db = nullptr;
    uint64_t cluster_id;

    if (statedb_read_ids(path, &cluster_id, &r->member_id) != STATEDB_OK ||
        statedb_open(path, nullptr, cluster_id, r->member_id, &db, why,
                     sizeof(why)) != STATEDB_OK ||
        statedb_get_log_start(db, &start) != STATEDB_OK ||
        start.installed_index != RESTORED_INDEX ||
        !decode_initial_members(r, &start.configuration)) {
        error = mem_printf("cannot read the restored %s: %s; empty the data "
                           "directory and restore again",
                           path, why);
    }
    buffer_release(&start.configuration);
    statedb_close(db);
    free(path);
    return error;
}

void restored_cluster_release(struct restored_cluster *r)
{
    members_release(&r->initial_members);
    raft_store_content_release(&r->log);
}
