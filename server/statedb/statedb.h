/*
 * statedb.h - state.db: the state machine on disk, an SQLite file that anyone
 * may open and read. Revisions in append order; leases; members; and the
 * applied index, always in the same transaction as the data it stands for.
 *
 * Written by the state thread in large transactions; it trails the applied
 * index by at most two seconds or a few MB, and the Raft log refills it after a
 * crash. Two threads (kvhistory.h) read old revisions and cold values, each
 * over a read-only connection of its own that never checkpoints.
 */
#ifndef PAWL_STATEDB_H
#define PAWL_STATEDB_H

#include "proto/base/arena.h"
#include "raft/raft.h"
#include "server/kv/kv.h"

/* Larger pages need fewer system calls for much data. With smaller ones, a
 * transaction with few changes writes less, and more of a long value is in
 * overflow pages (parts.c). record_tombstone_bytes() depends on this size. */
#define STATEDB_PAGE_BYTES 8192
#define STATEDB_PAGES_PER_MIB ((1 << 20) / STATEDB_PAGE_BYTES)

struct statedb;
struct applier;

struct changeset; /* changeset.h */

enum statedb_status {
    STATEDB_OK = 0,
    STATEDB_IO,
    STATEDB_FULL, /* no space left; the call may be repeated */
    STATEDB_CORRUPT,
    STATEDB_LOCKED, /* by another process, see lockwait.h; likewise */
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
void statedb_close(struct statedb *db);
/* After a commit its WAL, of so many pages or more, is moved into the file;
 * 0: 8 MB. A transaction changes about half as many at most. Before the state
 * thread starts. */
enum statedb_status statedb_set_wal_pages(struct statedb *db, unsigned pages);

/*
 * Fill a fresh applier from the file, and check all that it gets. Long values
 * are not read, except those of live lock entries: a fetch and the scrub check
 * them. Main thread, before the state thread starts.
 */
enum statedb_status statedb_load(struct statedb *db, struct applier *a);

/*
 * Write changesets, in order, and sync. After a crash the file has all of them
 * or none, except that it may still have compacted revisions. State thread.
 * STATEDB_FULL, STATEDB_LOCKED: the file is as after a crash, and the next call
 * must have the same changesets. Any other failure: what is on disk is not
 * known, so the process must end.
 */
enum statedb_status statedb_write(struct statedb *db,
                                  struct changeset *const *changes, size_t n);

/*
 * Read the next n_max revisions, or a megabyte of them, again and check them,
 * in a round that never ends. State thread, bounded work a call.
 */
enum statedb_status statedb_scrub(struct statedb *db, size_t n_max);

/*
 * The sum of the checksums of all revisions up to one, in steps as a scrub.
 * Members that have removed what was compacted up to the same revision have the
 * same. State thread.
 */
struct statedb_hash {
    int64_t revision;   /* set by the caller; all else is 0 at first */
    struct kv_place at; /* it goes on after that one */
    uint64_t sum;
    size_t n_rows;
    bool done;
};
enum statedb_status statedb_hash(struct statedb *db, struct statedb_hash *h,
                                 size_t n_max);

/*
 * Pages that were freed are used again. Those that are more than half of the
 * file, or all of them, go back to the file system, up to n_max in one step.
 * *more: there are more to give. STATEDB_FULL: the step needs some space first.
 * State thread.
 */
enum statedb_status statedb_shrink(struct statedb *db, int64_t n_max, bool all,
                                   bool *more);

/*
 * Make a closed copy of another member's file the file of member_id. It records
 * the index of the snapshot, and the configuration there. Damage to the changed
 * rows is detected before they are changed.
 */
enum statedb_status statedb_adopt(const char *path, uint64_t member_id,
                                  raft_index index, struct slice configuration,
                                  char *error, size_t error_size);

/* Give a closed file another cluster id. Damage is detected as above. */
enum statedb_status statedb_set_cluster(const char *path, uint64_t cluster_id,
                                        char *error, size_t error_size);

/*
 * Read the cluster id and member id of a closed file. CORRUPT: they are missing
 * or damaged.
 */
enum statedb_status statedb_read_ids(const char *path, const char *vfs,
                                     uint64_t *cluster_id, uint64_t *member_id);

/*
 * Check all rows of a file against their checksums. The file may belong to any
 * member, and must not change meanwhile. Any thread.
 */
struct sqlite3;
enum statedb_status statedb_verify(struct sqlite3 *connection, char *error,
                                   size_t error_size);

/* ---- copies and snapshots ------------------------------------------------ */

/* What a log that begins behind the applied index needs. */
struct statedb_log_start {
    struct buffer configuration; /* Raft's, encoded; release it. Empty: not
                                    known */
    raft_index installed_index;  /* of the snapshot that the file began as */
};
/* As statedb_load(). */
enum statedb_status statedb_get_log_start(struct statedb *db,
                                          struct statedb_log_start *out);

/*
 * A copy of the file, taken in steps on the state thread, over the writing
 * connection: what is written between two steps goes into the copy too, so it
 * never has to begin again, and no read transaction is open between steps that
 * would keep the WAL from starting over (G3). A step takes that many pages, and
 * as many more as came since the last one. When the last step is done the
 * copy is the state as it is then. It is not synced, and the database must stay
 * open meanwhile. NULL or false: it failed, error says why; end it all the
 * same.
 */
struct statedb_copy;
struct statedb_copy *statedb_copy_begin(struct statedb *db, const char *path,
                                        char *error, size_t error_size);
bool statedb_copy_step(struct statedb_copy *c, int pages, bool *done,
                       char *error, size_t error_size);
void statedb_copy_end(struct statedb_copy *c); /* NULL is fine */

/*
 * State thread: the file at path, which is whole, synced and has no WAL, takes
 * the place of this one by rename. Until that, the old one is whole and needs
 * no other file; so a crash leaves the one or the other (D4). If it fails,
 * statedb_is_lost() says whether the old one is still open and usable.
 * Main thread, after that: statedb_installed(), from which on the new file is
 * fetched from; until then the old one, which its reader has open.
 */
enum statedb_status statedb_install(struct statedb *db, const char *path);
bool statedb_is_lost(const struct statedb *db);
void statedb_installed(struct statedb *db);
/* How many files were put in place so far. Main thread. */
uint64_t statedb_generation(const struct statedb *db);

/*
 * Before the state thread starts, if the last process found damage that
 * statedb_load() does not: check all rows and values, copy them into a new file
 * at path, and sync it. CORRUPT: a row or value is damaged, not only a page's
 * free space. The new file is not checked here.
 */
enum statedb_status statedb_rewrite(struct statedb *db, const char *path);

/* The threads that fetch. Each has its own connection. */
enum statedb_fetcher {
    STATEDB_FOR_READS,   /* ranges and watches */
    STATEDB_FOR_ENTRIES, /* the entry that is applied next; elections */
    STATEDB_FETCHERS,
};

/*
 * Fill kv (memory from the arena) with the pair that was put at that place,
 * which must be there: false means a broken file or disk, statedb_fetch_error()
 * says why, and the process should end.
 *
 * One thread at a time for each fetcher. It may wait for the disk and so is not
 * the main thread. No transaction stays open, and this never checkpoints (G1,
 * G3).
 */
bool statedb_fetch(struct statedb *db, enum statedb_fetcher who,
                   int64_t mod_revision, int64_t sub, struct arena *arena,
                   Mvccpb__KeyValue *kv);

/* Close the files that snapshots have replaced, as each fetch does too. They
 * use disk space until then. The thread that fetches. */
void statedb_close_replaced(struct statedb *db, enum statedb_fetcher who);

/* One line about the last failure of load or write: the thread's that called.
 */
const char *statedb_error(const struct statedb *db);
/* The same for statedb_fetch(), in its thread; NULL if it never failed. */
const char *statedb_fetch_error(const struct statedb *db,
                                enum statedb_fetcher who);
enum statedb_status statedb_fetch_status(const struct statedb *db,
                                         enum statedb_fetcher who);
/* Any thread: of the file, and of its pages that are in use. */
uint64_t statedb_bytes(const struct statedb *db);
uint64_t statedb_bytes_in_use(const struct statedb *db);
/* What a quota counts: the pages in use, less those of an empty file. */
uint64_t statedb_data_bytes(const struct statedb *db);

#endif
