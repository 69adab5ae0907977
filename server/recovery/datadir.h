/*
 * datadir.h - checks and loads the data directory before a member takes part:
 * raft.db, state.db, metadata, and the notes of datadir_note().
 *
 *     datadir_look()      finishes an interrupted repair; is there a member's
 *                         data? If not, the directory must be unused
 *                         (founding.h creates the first log)
 *     datadir_load()      reads the ids; loads and checks the state and the log
 *       DATADIR_DAMAGED   raft.db must be replaced:
 *           datadir_repair_begin()   reads what is left of it into salvage;
 *                                    repair.h fetches the wanted entries
 *           datadir_repair_end()     writes the new file, and loads again
 *     datadir_start()     the arguments for the Raft core
 *     datadir_loaded()    frees them
 *
 * Nothing here ends the process: error has the message for the operator.
 * All I/O goes through the SQLite VFS that is named, and through files.h: the
 * simulator runs this very code. Main thread.
 */
#ifndef PAWL_DATADIR_H
#define PAWL_DATADIR_H

#include "raft/store/salvage.h"
#include "server/log/metadata.h"
#include "server/state/members.h"
#include "server/statedb/statedb.h"

#define DATADIR_ERROR_BYTES 600

enum datadir_status {
    DATADIR_OK,
    DATADIR_DAMAGED, /* the log: see above */
    DATADIR_REMOVED, /* from the cluster, for ever: nothing is touched */
    DATADIR_FAILED,  /* the start ends; see error */
};

/* Borrowed until datadir_loaded(). */
struct datadir_config {
    unsigned level; /* the highest that this program supports */
    /* --initial-cluster, and the id of this member there: for a repair if no
     * file has the members. */
    const struct member *founders;
    size_t n_founders;
    raft_id founder_id;
    bool force; /* for force.h: no other member is asked, and no vote counts */
    unsigned wal_pages;                    /* of raft.db; 0: the default */
    unsigned state_wal_pages;              /* of state.db; likewise */
    const struct store_observer *observer; /* of raft.db; NULL: none */
};

struct datadir {
    char *path, *raft_path, *state_path;
    char *vfs;               /* NULL: the default */
    bool has_log, has_state; /* as datadir_look() found them */
    struct datadir_config config;
    char error[DATADIR_ERROR_BYTES];

    uint64_t cluster_id, member_id; /* from datadir_load() on */
    struct store *store;            /* NULL: its file cannot be opened */
    struct store_content log;
    struct statedb *statedb;
    struct applier *applier;
    struct statedb_log_start log_start;
    /* A snapshot was installed as state.db, but the log does not start after it
     * yet. */
    bool is_installed;
    struct raft_snapshot installed;
    struct metadata metadata; /* as in its file; zero: there is none */

    enum store_status opened;     /* the result of opening raft.db */
    struct store_salvage salvage; /* these two: during a repair */
    struct members others;
    bool is_beyond_repair; /* after DATADIR_FAILED: only a backup helps */
    bool is_too_new;       /* the same: only a newer version of pawl helps */
};

/*
 * --restore-from builds state.db under this name and renames it as its last
 * step. If this file exists without a state.db, a restore was interrupted or
 * failed, and no member starts.
 */
#define DATADIR_DRAFT "restoring.db"

/*
 * May path become the directory of a new member? Not if it has a file of pawl,
 * which may be all that is left of a member, or data of etcd. Files of other
 * programs do not count, nor the allowed names, which end with NULL.
 * NULL: it may. Else the reason, from malloc.
 */
char *datadir_check_unused(const char *path, const char *const *allowed);

/*
 * Add files to a directory with a member's data, so that etcd does not start in
 * it: it would serve an empty store. 0 or an errno; may be repeated.
 */
int datadir_mark(const char *path);

/* Zero-initialised before. path, vfs are copied. */
enum datadir_status datadir_look(struct datadir *d, const char *path,
                                 const char *vfs);
enum datadir_status datadir_load(struct datadir *d,
                                 const struct datadir_config *config);

/* DATADIR_OK or DATADIR_FAILED. */
enum datadir_status datadir_repair_begin(struct datadir *d);
/* The salvage wants no more entries. DATADIR_OK or DATADIR_FAILED. */
enum datadir_status datadir_repair_end(struct datadir *d);
/*
 * Give log, in memory, a term above each one that this member has stored, with
 * no vote and no abstention. If it lacks the last applied entry, it starts
 * after that one. DATADIR_OK or DATADIR_FAILED.
 */
enum datadir_status datadir_begin_next_term(struct datadir *d,
                                            struct store_content *log);

/* Borrowed until datadir_loaded(). */
struct raft_start datadir_start(const struct datadir *d);
void datadir_loaded(struct datadir *d);

/* What a running member has found, and the next start could not find. */
enum datadir_note {
    DATADIR_REWRITE_LOG,   /* a write found a damaged page that no read uses: */
    DATADIR_REWRITE_STATE, /* copy the content to a new file */
    DATADIR_DIVERGED,      /* state.db differs from the others': set it aside */
    DATADIR_REJECTED,      /* do not start: see splitbrain.h */
};
/* Leave a note in the data directory at path; 0 or an errno. Any thread. */
int datadir_note(const char *path, enum datadir_note note);
bool datadir_has_note(const char *path, enum datadir_note note);

/*
 * The notes "level-2" and so on: the directory may have data of that level
 * (server/state/level.h). They can be checked without opening a database, which
 * would change its files. datadir_note_level() writes all up to level.
 */
int datadir_note_level(const char *path, unsigned level);
bool datadir_has_level(const char *path, unsigned level);

/* Close and free all parts. A caller that keeps a part sets it to NULL. */
void datadir_release(struct datadir *d);

#endif
