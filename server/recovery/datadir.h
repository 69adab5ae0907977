/*
 * datadir.h - what a member finds in its data directory, and what it makes of
 * that before it takes part: raft.db and state.db, and the small files beside
 * them (metadata, and the notes of datadir_note()).
 *
 *     datadir_look()      finishes an interrupted repair; is there a member's
 *                         data? If not, the directory must be unused
 *                         (founding.h creates the first log)
 *     datadir_open()      the log's file, and whose it is
 *     datadir_load()      all of it
 *       DATADIR_DAMAGED   raft.db must be replaced:
 *           datadir_repair_begin()   reads what is left of it into salvage;
 *                                    repair.h fetches the wanted entries
 *           datadir_repair_end()     writes the new file, and loads again
 *     datadir_start()     what the Raft core begins with
 *     datadir_loaded()    it has begun
 *
 * Nothing here ends the process: error tells what an operator needs to know.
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
    DATADIR_FAILED,  /* this start goes no further */
};

/* Who is to be found there; borrowed until datadir_loaded(). */
struct datadir_config {
    /* From the flags; they count only if the files have lost them. */
    uint64_t cluster_id, member_id;
    const struct member *founders;
    size_t n_founders;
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

    uint64_t cluster_id, member_id; /* from datadir_open() on */
    struct store *store;            /* NULL: its file cannot be opened */
    struct store_content log;
    struct statedb *statedb;
    struct applier *applier;
    struct statedb_log_start log_start;
    bool is_installed; /* state.db is a snapshot and no more than that, and the
                          log does not know of it yet: */
    struct raft_snapshot installed;
    struct metadata metadata; /* as in its file; zero: there is none */

    enum store_status opened; /* the result of opening raft.db */
    bool is_log_current;      /* it is damaged, but not known to be outdated */
    struct store_salvage salvage; /* these two: during a repair */
    struct members others;
    unsigned n_repairs;
    bool is_beyond_repair; /* after DATADIR_FAILED: only a backup helps */
};

/*
 * --restore-from builds state.db under this name and renames it as its last
 * step. So where it lies without a state.db a restore was interrupted or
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

/* Zero-initialised before. path, vfs are copied. */
enum datadir_status datadir_look(struct datadir *d, const char *path,
                                 const char *vfs);
enum datadir_status datadir_open(struct datadir *d,
                                 const struct datadir_config *config);
enum datadir_status datadir_load(struct datadir *d);

/* DATADIR_OK or DATADIR_FAILED. */
enum datadir_status datadir_repair_begin(struct datadir *d);
/* The salvage wants no more entries. Returns as datadir_load(). */
enum datadir_status datadir_repair_end(struct datadir *d);

/* Borrowed until datadir_loaded(). */
struct raft_start datadir_start(const struct datadir *d);
void datadir_loaded(struct datadir *d);

/* What a running member has found, and the next start could not find. */
enum datadir_note {
    DATADIR_REWRITE_LOG,   /* a write found a damaged page that no read uses: */
    DATADIR_REWRITE_STATE, /* copy the content to a new file */
    DATADIR_DIVERGED,      /* state.db differs from the others': set it aside */
    DATADIR_REJECTED,      /* do not start: see founder.h */
};
/* Leave a note in the data directory at path; 0 or an errno. Any thread. */
int datadir_note(const char *path, enum datadir_note note);
bool datadir_has_note(const char *path, enum datadir_note note);

/* Closes what is still there: who takes a part away sets it to NULL. */
void datadir_release(struct datadir *d);

#endif
