/*
 * store.h - the Raft log, term and vote on disk: raft.db, an SQLite file.
 *
 *     raft_store_open(), raft_store_load()   at start
 *     raft_store_write()                     a batch of the core, synced
 *     raft_store_compact(), raft_store_checkpoint(),
 *     raft_store_scrub()                     when idle
 *     raft_store_close()
 *
 * The core does not use the store. There is one connection (SQLite before
 * 3.51.3 can corrupt a WAL that two connections checkpoint), with WAL mode,
 * synchronous=FULL and locking_mode=EXCLUSIVE. The checksum of each entry
 * includes the checksum of the entry before it, so raft_store_load() detects
 * modified, swapped and missing rows.
 *
 * A struct raft_store belongs to one thread at a time: for example, the main
 * thread opens and loads it, and then another thread writes to it.
 *
 * Errors: RAFT_STORE_FULL from raft_store_write() or a later function means
 * that the file system had no space, before anything was synced. The store is
 * unchanged, and the call may be retried when there is space. After any other
 * error the content of the disk is unknown, and every call returns the same
 * error. Log raft_store_error() and exit; recovery follows at the next start.
 */
#ifndef RAFT_STORE_H
#define RAFT_STORE_H

#include "raft/raft.h"

#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default) /* the library exports these functions */
#endif

struct raft_store;

enum RAFT_NODISCARD raft_store_status {
    RAFT_STORE_OK = 0,
    RAFT_STORE_IO,       /* a read, write or sync failed */
    RAFT_STORE_FULL,     /* no space left; nothing was changed */
    RAFT_STORE_CORRUPT,  /* corrupt, by SQLite's checks or by the checksums */
    RAFT_STORE_LOCKED,   /* another process has it open */
    RAFT_STORE_MISMATCH, /* belongs to another member or cluster */
    RAFT_STORE_VERSION,  /* written by a newer pawl, or another kind of file */
    RAFT_STORE_MISSING,  /* no such file, and options.create is not set */
};

/* Returns a short, constant description of the status, for logs. */
const char *raft_store_status_text(enum raft_store_status st);

#define RAFT_STORE_PAGE_SIZE 4096

struct raft_store_options {
    const char *path; /* copied */
    const char *vfs;  /* name of an SQLite VFS; NULL: the default */
    /*
     * Both ids are written to a new file, and compared with those of an
     * existing file.
     */
    uint64_t cluster_id;
    uint64_t member_id;
    /* Accept any ids of an existing file; see raft_store_member_id(). */
    bool ids_from_file;
    bool create; /* create a missing file */
    /*
     * The size of the preallocated WAL and the usual limit for a checkpoint, in
     * pages of 4 KiB; 0: the default.
     */
    unsigned wal_pages;
};

/*
 * Open or create the file; recover its WAL after a crash. On failure *out is
 * NULL, and error, of error_size bytes, gets one line for the operator: what
 * failed, which file, what to do.
 */
enum raft_store_status raft_store_open(const struct raft_store_options *options,
                                       struct raft_store **out, char *error,
                                       size_t error_size);

/* Close the store. s may be NULL. */
void raft_store_close(struct raft_store *s);

uint64_t raft_store_cluster_id(const struct raft_store *s);
uint64_t raft_store_member_id(const struct raft_store *s);

/* Returns true if the cluster has removed this member. This is final. */
bool raft_store_is_removed(const struct raft_store *s);
enum raft_store_status
/* Record the removal, and sync. */
raft_store_set_removed(struct raft_store *s);

/* Returns true if the store has no entry and no hard state. */
bool raft_store_is_new(const struct raft_store *s);

/* The last compacted entry, or 0. Its row and older ones may still exist. */
raft_index raft_store_compacted_index(const struct raft_store *s);

/* The size of the WAL at which it is usually checkpointed: wal_pages in bytes.
 */
uint64_t raft_store_checkpoint_bytes(const struct raft_store *s);

/* What raft_store_load() read. */
struct raft_store_content {
    struct raft_hard_state hard_state;
    raft_term abstain_term;      /* see struct raft_start */
    raft_index first_prev_index; /* the last compacted entry; 0: none */
    raft_term first_prev_term;
    uint64_t first_prev_checksum;
    /* The configuration as of first_prev_index. */
    struct raft_configuration configuration;
    struct raft_entry *entries; /* contiguous from first_prev_index + 1 */
    size_t n_entries;
};

/*
 * Read the whole log and check it. After RAFT_STORE_CORRUPT, raft_store_error()
 * has the index of the corrupt entry. On success the caller owns *out:
 * raft_store_content_release().
 */
enum raft_store_status raft_store_load(struct raft_store *s,
                                       struct raft_store_content *out);
void raft_store_content_release(struct raft_store_content *c);
/* Add a copy of e and its data to c, which is loaded or starts as all zero. */
void raft_store_content_append(struct raft_store_content *c,
                               const struct raft_entry *e);

/*
 * Returns the argument for raft_new(); it borrows from c. If the state machine
 * does not start empty, the caller then sets last_applied and snapshot.
 */
struct raft_start raft_store_content_start(const struct raft_store_content *c);

/* Write a whole log to a new store, as one raft_store_write(). c is borrowed.
 */
enum raft_store_status raft_store_fill(struct raft_store *s,
                                       const struct raft_store_content *c);

/* A batch of disk work; see struct raft_ready. All pointers are borrowed. */
struct raft_store_batch {
    raft_index truncate_from; /* delete entries with index >= this; 0: none */
    const struct raft_entry *entries;
    size_t n_entries;
    const struct raft_hard_state *hard_state; /* NULL: unchanged */
    /* Not NULL: first delete the whole log. It restarts after restore->index,
     * with that term and configuration. */
    const struct raft_snapshot *restore;
};

/*
 * Write n batches, in order, in one transaction, and sync. After RAFT_STORE_OK
 * they survive a power failure. Entries must continue the log without a gap.
 */
enum raft_store_status raft_store_write(struct raft_store *s,
                                        const struct raft_store_batch *batches,
                                        size_t n);

/*
 * Like raft_store_write(), for the disk work of one raft_get_ready(), if it has
 * any. This is for a driver that writes in the thread of the core.
 */
enum raft_store_status raft_store_write_ready(struct raft_store *s,
                                              const struct raft_ready *rd);

/*
 * Write and sync an empty transaction, unless the last one was empty. If the
 * last write is corrupted later, recovery can distinguish it from an incomplete
 * write only if another transaction follows it. Call it from time to time when
 * idle.
 */
enum raft_store_status raft_store_write_marker(struct raft_store *s);

/*
 * One step of compaction deletes at most 1.5 MiB, because it reads its pages
 * twice, and SQLite's cache has 2 MB.
 */
#define RAFT_STORE_COMPACT_BYTES (3 << 19)

/*
 * Log compaction: delete entries up to and including index. configuration is
 * the one as of index; it is borrowed, and is not read if index is compacted
 * already. Each call deletes about n_max entries or RAFT_STORE_COMPACT_BYTES or
 * half a WAL, whichever is least: the oldest first, in whole rows. *left gets
 * the number of entries that remain to be deleted.
 */
enum raft_store_status
raft_store_compact(struct raft_store *s, raft_index index,
                   const struct raft_configuration *configuration, size_t n_max,
                   size_t *left);

/*
 * Compaction frees pages, which later entries use again. This returns some of
 * them to the file system, in one transaction. *more is set if another call can
 * return more.
 */
enum raft_store_status raft_store_shrink(struct raft_store *s, bool *more);

/*
 * Copy pages from the WAL to the database file, if there are many (with force:
 * always). Call it when idle.
 */
enum raft_store_status raft_store_checkpoint(struct raft_store *s, bool force);

/*
 * While checkpoints are postponed, the WAL may grow to RAFT_STORE_LONG_WAL
 * times its size before a checkpoint; it keeps that size until
 * raft_store_shrink(). New entries reuse the pages of compacted ones, and a
 * checkpoint copies each page once. So if the log is compacted often, most
 * entries are written only to the WAL. A checkpoint is not postponed if it
 * would become slow, or would need more disk space.
 */
#define RAFT_STORE_LONG_WAL 12
void raft_store_postpone_checkpoints(struct raft_store *s, bool is_on);

/*
 * Read the next n_max entries from disk, at most 1 MiB, and check them. After
 * the last entry it checks the list of free pages, and continues with the first
 * entry. Returns RAFT_STORE_CORRUPT if it finds corruption.
 */
enum raft_store_status raft_store_scrub(struct raft_store *s, size_t n_max);

/*
 * Returns a one-line description of the last failure, valid until the next
 * call.
 */
const char *raft_store_error(const struct raft_store *s);

/* What raft_store_open() has discarded at the end of the WAL. */
enum raft_store_tail {
    RAFT_STORE_TAIL_NONE,
    /* A transaction without a commit mark, as any crash can leave it. */
    RAFT_STORE_TAIL_UNCOMMITTED,
    /* A transaction with a commit mark and an invalid frame. Either its commit
     * was interrupted, or it was synced and has been corrupted since. */
    RAFT_STORE_TAIL_INVALID_COMMIT,
};

/* Stats for status and metrics. */
struct raft_store_stats {
    uint64_t database_bytes, wal_bytes;
    uint64_t transactions, entries_written, checkpoints;
    enum raft_store_tail discarded;
};
void raft_store_get_stats(const struct raft_store *s,
                          struct raft_store_stats *stats);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif

#endif
