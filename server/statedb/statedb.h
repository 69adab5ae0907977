/*
 * statedb.h - state.db: the state machine on disk, an SQLite file that anyone
 * may open and read. It holds the revisions in append order, the leases, the
 * members, and the applied index, which is always committed together with its
 * data.
 *
 * The state thread writes the file in large transactions. The file trails the
 * applied index by at most two seconds or a few MB, and the Raft log refills it
 * after a crash. The history threads (kvhistory.h) read old revisions and cold
 * values, each over a separate read-only connection that never checkpoints.
 */
#ifndef PAWL_STATEDB_H
#define PAWL_STATEDB_H

#include "proto/base/arena.h"
#include "raft/raft.h"
#include "server/kv/kv.h"

/* Larger pages need fewer system calls for large data sets. With smaller ones,
 * a transaction with few changes writes less, and more of a large value is in
 * overflow pages (largevalue.c). kv_row_bytes() depends on this size. */
#define STATEDB_PAGE_BYTES 4096
#define STATEDB_PAGES_PER_MIB ((1 << 20) / STATEDB_PAGE_BYTES)

struct statedb;
struct applier;

struct changeset; /* changeset.h */

enum [[nodiscard]] statedb_status {
    STATEDB_OK = 0,
    STATEDB_IO,
    STATEDB_FULL, /* no space left; the call may be retried */
    STATEDB_CORRUPT,

    /* Another process holds a lock (lockwait.h). The call may be retried. */
    STATEDB_LOCKED,

    STATEDB_MISMATCH,
    STATEDB_VERSION,
};

/*
 * Open or create. On failure *out is NULL and error gets one line for the
 * operator. cluster_id and member_id are checked if the file exists.
 */
enum statedb_status statedb_open(const char *path, const char *vfs,
                                 uint64_t cluster_id, uint64_t member_id,
                                 struct statedb **out, char *error,
                                 size_t error_size);
/*
 * As statedb_open(), for an empty file that is filled by statedb_write() with
 * no journal and no sync. After a failure or a crash, the file is garbage, so
 * the caller must have marked it as unfinished. Once statedb_sync_draft() has
 * succeeded, close it; statedb_open() then makes it an ordinary state.db.
 */
enum statedb_status statedb_open_draft(const char *path, uint64_t cluster_id,
                                       uint64_t member_id, struct statedb **out,
                                       char *error, size_t error_size);
enum statedb_status statedb_sync_draft(struct statedb *db);
void statedb_close(struct statedb *db);
/*
 * Checkpoint the WAL after a commit if it has at least this many pages; 0 means
 * 8 MB. A transaction changes at most about half that number. Call this before
 * the state thread starts.
 */
enum statedb_status statedb_set_wal_pages(struct statedb *db, unsigned pages);

/*
 * Fill a fresh applier from the file, and check all data that is loaded. Large
 * values are not read, except those of live lock keys: statedb_fetch() and
 * statedb_scrub() check them later. Main thread, before the state thread
 * starts.
 */
enum statedb_status statedb_load(struct statedb *db, struct applier *a);

/*
 * Check SQLite's records of which pages are unused. STATEDB_CORRUPT means that
 * a write could overwrite intact rows, so the file needs statedb_rewrite().
 * Call this before the first write.
 */
enum statedb_status statedb_check_unused_pages(struct statedb *db);

/*
 * Write changesets, in order, and sync. After a crash the file has all of them
 * or none, except that it may still have compacted revisions. State thread.
 * After STATEDB_FULL or STATEDB_LOCKED the file is as after a crash, and the
 * next call must have the same changesets. After any other failure the content
 * of the disk is unknown, so the process must exit.
 */
enum statedb_status statedb_write(struct statedb *db,
                                  struct changeset *const *changes, size_t n);

/*
 * One step of the scrub, which looks for corruption in the background: read and
 * check the next n_max revisions, or a megabyte of them. A pass begins with the
 * list of free pages, and ends with the revision that was the newest at its
 * start. In a large file a step reads more, so that no pass has more than
 * 43,200 steps. State thread.
 */
enum statedb_status statedb_scrub(struct statedb *db, size_t n_max);
/* The clock_ms() at the end of the last pass; 0: none has ended. Any thread. */
uint64_t statedb_scrubbed_ms(const struct statedb *db);
/* For how long the current pass has run, also in earlier processes. Any
 * thread. */
uint64_t statedb_scrub_run_ms(const struct statedb *db);
/* Returns the size of the WAL if a reader in another process has made it grow
 * beyond its usual size or fill the disk, and otherwise 0. Any thread. */
uint64_t statedb_pinned_wal_bytes(const struct statedb *db);

/* The state of a scrub pass, from which a later process can resume it. */
struct statedb_scrub_pass {
    int64_t last_revision; /* the pass ends here; 0: it has not begun */
    struct kv_position at; /* the pass continues after this row */
    uint64_t run_ms;       /* see statedb_scrub_run_ms() */
};
/* The current pass. State thread. */
struct statedb_scrub_pass statedb_scrub_pass(const struct statedb *db);
/* Call this before the state thread starts. */
void statedb_resume_scrub(struct statedb *db, struct statedb_scrub_pass pass);

/*
 * Computes the sum of the checksums of all revisions up to a given revision, in
 * steps like the scrub. Members that have removed their compacted rows up to
 * the same revision get the same sum. State thread.
 */
struct statedb_hash {
    int64_t revision;      /* set by the caller; all else is 0 at first */
    struct kv_position at; /* the next step continues after this row */
    uint64_t sum;
    size_t n_rows, bytes;
    bool done;
};
enum statedb_status statedb_hash(struct statedb *db, struct statedb_hash *h,
                                 size_t n_max);

/*
 * Return up to n_max free pages to the file system. Free pages are reused
 * anyway, so only those beyond half of the file are returned, unless all is
 * set. *more is set if another step can return more. STATEDB_FULL means that
 * the step needs some free space first. State thread.
 */
enum statedb_status statedb_shrink(struct statedb *db, int64_t n_max, bool all,
                                   bool *more);

/*
 * The work that a call of statedb_pack() requests. Each value includes the ones
 * before it.
 */
enum statedb_packing {
    STATEDB_CONTINUE, /* only continue the work in progress */
    STATEDB_PACK,     /* a pass, if rows were removed since the last one */
    /* afterwards, return all free pages to the file system. */
    STATEDB_DEFRAGMENT,
};

/*
 * One step of packing, which moves the rows of sparse pages together so that
 * whole pages become free. *more is set if work is left. The step may be
 * retried after STATEDB_FULL or STATEDB_LOCKED. After any other failure the
 * process must exit. State thread.
 */
enum statedb_status statedb_pack(struct statedb *db,
                                 enum statedb_packing request, bool *more);

/*
 * Change the owner of a closed snapshot, which is a copy of another member's
 * file, to member_id. The file also records the index of the snapshot, and the
 * configuration at that index. Corruption of the changed rows is detected
 * before they are changed.
 */
enum statedb_status statedb_adopt(const char *path, uint64_t member_id,
                                  raft_index index, struct slice configuration,
                                  char *error, size_t error_size);

/* Give a closed file another cluster id. Corruption is detected as above. */
enum statedb_status statedb_set_cluster(const char *path, uint64_t cluster_id,
                                        char *error, size_t error_size);

/*
 * Read the cluster id and member id of a closed file. Returns STATEDB_CORRUPT
 * if they are missing or corrupt.
 */
enum statedb_status statedb_read_ids(const char *path, uint64_t *cluster_id,
                                     uint64_t *member_id);

struct sqlite3;

/*
 * Check all rows of a file against their checksums. The file may belong to any
 * member, and must not change meanwhile. Any thread.
 */
enum statedb_status statedb_verify(struct sqlite3 *connection, char *error,
                                   size_t error_size);

/* ---- copies and snapshots ------------------------------------------------ */

/* What is needed to create a Raft log that starts after the applied index. */
struct statedb_log_start {
    /*
     * Raft's configuration, encoded; empty if unknown. The caller releases it.
     */
    struct buffer configuration;

    /* The index of the snapshot that this file was installed from, or 0. */
    raft_index installed_index;
};
/* Read *out from the file. Main thread, before the state thread starts. */
enum statedb_status statedb_get_log_start(struct statedb *db,
                                          struct statedb_log_start *out);

/*
 * A copy of the file, made incrementally on the state thread. It uses the
 * writing connection, so writes between two steps go into the copy too, and the
 * copy never has to restart. No read transaction stays open between steps,
 * which would keep the WAL from restarting (G3).
 *
 * A step copies the given number of pages, plus as many as the file has grown
 * since the last step. The finished copy has the state at the time of the last
 * step. It is not synced. The database must stay open meanwhile. A failure
 * returns NULL or false and sets error; call statedb_copy_end() in any case.
 */
struct statedb_copy;
struct statedb_copy *statedb_copy_begin(struct statedb *db, const char *path,
                                        char *error, size_t error_size);
bool statedb_copy_step(struct statedb_copy *c, int pages, bool *done,
                       char *error, size_t error_size);
void statedb_copy_end(struct statedb_copy *c); /* NULL is fine */

/*
 * Replace state.db with the file at path, by a rename. That file must be
 * complete and synced, and have no WAL. Until the rename, the old file is
 * complete and needs no WAL either, so a crash leaves one of the two (D4).
 * After a failure, statedb_is_lost() returns true if the old file is no longer
 * open. State thread.
 *
 * Afterwards the main thread calls statedb_installed(). Until then, fetches
 * read the old file, which their connections still have open.
 */
enum statedb_status statedb_install(struct statedb *db, const char *path);
bool statedb_is_lost(const struct statedb *db);
/* Returns inodes_find_lost() for state.db. State thread. */
char *statedb_find_lost_file(const struct statedb *db);
void statedb_installed(struct statedb *db);
/* The number of snapshots installed since the file was opened. Main thread. */
uint64_t statedb_generation(const struct statedb *db);

/*
 * Check all rows and values, copy them into a new file at path, and sync that
 * file. Call this before the state thread starts, if the last process found
 * corruption that statedb_load() does not detect. STATEDB_CORRUPT means that a
 * row or value is corrupt, and not only the free space of a page. The new file
 * is not checked here.
 */
enum statedb_status statedb_rewrite(struct statedb *db, const char *path);

/* The maximum number of threads that fetch values for ranges and watches. */
#define STATEDB_READERS 8

/* The threads that fetch. Each has its own connection. */
enum statedb_fetcher {
    STATEDB_FOR_READS, /* the first of the threads for ranges and watches */
    /*
     * The thread that fetches for the Raft entry that is applied next, and for
     * the Election API.
     */
    STATEDB_FOR_ENTRIES = STATEDB_READERS,
    STATEDB_FETCHERS,
};

/*
 * Fill kv (memory from the arena) with the pair that was put at (mod_revision,
 * sub), which must exist. Returns false if the file or the disk is broken;
 * statedb_fetch_error() has the reason, and the process should exit.
 *
 * One thread at a time for each fetcher. The call may wait for the disk, so the
 * main thread must not make it. No transaction stays open, and this never
 * checkpoints (G1, G3).
 */
bool statedb_fetch(struct statedb *db, enum statedb_fetcher who,
                   int64_t mod_revision, int64_t sub, struct arena *arena,
                   Mvccpb__KeyValue *kv);

/* The fetches between these calls share a read transaction, which makes each
 * several times faster. A checkpoint still waits for only one of them. */
void statedb_begin_fetches(struct statedb *db, enum statedb_fetcher who);
void statedb_end_fetches(struct statedb *db, enum statedb_fetcher who);

/*
 * Close the files that snapshots have replaced, as each fetch does too. They
 * use disk space until then. Called by the thread that fetches.
 */
void statedb_close_replaced(struct statedb *db, enum statedb_fetcher who);

/* The last error of a load or write. Only for the thread that called it. */
const char *statedb_error(const struct statedb *db);
/* Has any call of the state thread found corruption, or a page that the disk
 * cannot read? */
bool statedb_is_corrupt(const struct statedb *db);
/*
 * The last error of statedb_fetch(), or NULL if it has never failed. Only for
 * the thread that fetches.
 */
const char *statedb_fetch_error(const struct statedb *db,
                                enum statedb_fetcher who);
enum statedb_status statedb_fetch_status(const struct statedb *db,
                                         enum statedb_fetcher who);
/* The file has at least this applied index, even if its WAL is lost. Any
 * thread. */
raft_index statedb_checkpointed_index(const struct statedb *db);
/* The size of the file, and of its pages that are in use. Any thread. */
uint64_t statedb_bytes(const struct statedb *db);
uint64_t statedb_bytes_in_use(const struct statedb *db);
/* The size that counts for the quota: pages in use, minus an empty file. */
uint64_t statedb_data_bytes(const struct statedb *db);

#endif
