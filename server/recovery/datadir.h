/*
 * datadir.h - checks, repairs and loads the data directory before a member
 * takes part in Raft: raft.db, state.db and the file "metadata".
 *
 *     datadir_scan()      finishes an interrupted repair, and checks which
 *                         databases exist. Without any, the directory must be
 *                         unused; server/join/bootstrap.h creates the first log
 *     datadir_load()      reads the ids; loads and checks the state and the log
 *       DATADIR_CORRUPT   raft.db must be replaced:
 *           datadir_repair_begin()   reads what is left of it into salvage;
 *                                    repair.h fetches the missing entries
 *           datadir_repair_end()     writes the new file, and loads it
 *     datadir_start()     returns the arguments for the Raft core
 *     datadir_loaded()    frees them
 *
 * README.md states what holds for a loaded directory. No function terminates
 * the process, and all I/O goes through the named SQLite VFS or files.h, so the
 * simulator runs this code too. Main thread.
 */
#ifndef PAWL_DATADIR_H
#define PAWL_DATADIR_H

#include "raft/store/salvage.h"
#include "server/log/metadata.h"
#include "server/state/members.h"
#include "server/statedb/statedb.h"

#define DATADIR_ERROR_BYTES 800
/*
 * The format string of the error for data that is too new. Its arguments are
 * the path and the feature level that this program supports.
 */
#define DATADIR_TOO_NEW_FORMAT                                                 \
    "the data directory %s was written by a newer version of pawl, and this "  \
    "version supports only feature level %u; start the member with the newer " \
    "version"

/*
 * With one of the last three statuses, the member cannot start, and error has
 * the message for the operator.
 */
enum [[nodiscard]] datadir_status {
    DATADIR_OK,
    DATADIR_CORRUPT, /* raft.db must be repaired; corruption has the reason */
    DATADIR_REMOVED, /* the member was permanently removed from its cluster */
    DATADIR_FAILED,
    DATADIR_BEYOND_REPAIR, /* the member needs a backup, or must be replaced */
    DATADIR_TOO_NEW,       /* only a newer version of pawl can use the data */
};

/*
 * The result of one startup check. The table rules[] in datadir.c maps each
 * kind to an action.
 */
enum diagnosis_kind {
    DIAG_OK,
    DIAG_ERROR, /* an I/O error, or a fault that only the operator can fix */
    DIAG_NEWER_DATA,
    DIAG_REMOVED,

    DIAG_STATE_CORRUPT,
    DIAG_STATE_UNWRITABLE, /* see MARKER_REWRITE_STATE */
    DIAG_STATE_DIVERGED,   /* see MARKER_DIVERGED */
    /* The entries that state.db does not have are compacted. */
    DIAG_STATE_BEHIND_LOG,

    DIAG_LOG_MISSING,
    DIAG_LOG_UNREADABLE, /* raft.db cannot be opened */
    /* raft.db can be opened, but is corrupt, unwritable or outdated. */
    DIAG_LOG_CORRUPT,

    /*
     * These kinds describe the salvage: what can still be read of such a log.
     */
    DIAG_SALVAGE_COMPLETE,
    DIAG_SALVAGE_WITH_GAPS,   /* some entries must be fetched */
    DIAG_SALVAGE_WITHOUT_END, /* the last entries or a vote may be lost */
};

struct diagnosis {
    enum diagnosis_kind kind;
    char text[DATADIR_ERROR_BYTES]; /* what is wrong, with which file */
};

/* The pointers are borrowed until datadir_loaded(). */
struct datadir_config {
    unsigned level; /* the highest feature level that this program supports */
    /*
     * The members of --initial-cluster, and the id of this member among them. A
     * repair fetches from these members if state.db does not list any.
     */
    const struct member *initial_members;
    size_t n_initial_members;
    raft_id initial_member_id;
    /* --force-new-cluster is set: other members cannot help with a repair, and
     * a lost vote does not matter. */
    bool force;
    unsigned wal_pages;       /* WAL size of raft.db; 0: the default */
    unsigned state_wal_pages; /* WAL size of state.db; 0: the default */
};

struct datadir {
    char *path, *raft_path, *state_path;
    char *vfs;               /* NULL: the default */
    bool has_log, has_state; /* the files that datadir_scan() has found */
    struct datadir_config config;
    char error[DATADIR_ERROR_BYTES];

    uint64_t cluster_id, member_id; /* set by datadir_load() */
    struct raft_store *store;       /* NULL: raft.db is not open */
    struct raft_store_content log;
    struct statedb *statedb;
    struct applier *applier;
    struct statedb_log_start log_start;
    /*
     * True if a crash has interrupted the installation of a snapshot: state.db
     * is the snapshot, but the log does not start after it yet.
     */
    bool is_installed;
    struct raft_snapshot installed;
    struct metadata metadata; /* zero if its file has no valid record */
    /* One of its records is invalid, and may have been the newer one. */
    bool is_metadata_corrupt;

    /* These fields are used for a repair. */
    struct diagnosis corruption; /* the reason for DATADIR_CORRUPT */
    struct raft_store_salvage salvage;
    struct members others; /* the members that can be asked for help */
};

/* d must be zero-initialised. path and vfs are copied. */
enum datadir_status datadir_scan(struct datadir *d, const char *path,
                                 const char *vfs);
enum datadir_status datadir_load(struct datadir *d,
                                 const struct datadir_config *config);

/*
 * Neither of these returns DATADIR_CORRUPT. Call the second one when the
 * salvage needs no more entries.
 */
enum datadir_status datadir_repair_begin(struct datadir *d);
enum datadir_status datadir_repair_end(struct datadir *d);
/*
 * Change log, in memory: its term becomes higher than every term that this
 * member has stored, and it has no vote and does not abstain. If log does not
 * have the last applied entry, it restarts after that entry. Returns DATADIR_OK
 * or DATADIR_FAILED.
 */
enum datadir_status datadir_begin_next_term(struct datadir *d,
                                            struct raft_store_content *log);

/* The result borrows from d until datadir_loaded(). */
struct raft_start datadir_start(const struct datadir *d);
void datadir_loaded(struct datadir *d);

/* Close and free all parts. A caller that keeps a part sets it to NULL. */
void datadir_release(struct datadir *d);

#endif
