/*
 * logs.h - the Raft logs of the members, for a salvage: which entries follow a
 * state, and whether the logs have all that was acknowledged.
 *
 *     logs_add()        for each data directory
 *     logs_compare()    with each state.db of that directory
 *     logs_continue() and the other questions
 *
 * Main thread; it blocks, and ends the process if a file cannot be copied.
 */
#ifndef PAWL_BACKUP_LOGS_H
#define PAWL_BACKUP_LOGS_H

#include "server/recovery/inspect.h"

/* What is left of the log of one member. The caller reads only the ids in
 * `dir`, which are 0 if no file has shown them. */
struct member_log {
    struct datadir dir;
    struct raft_store_salvage read; /* its entries may be damaged */
    raft_term last_term;            /* of the last intact entry */
    /* The log ends with the last entry that its member has acknowledged. */
    bool is_complete;
};

/* All zero is the empty list. */
struct logs {
    struct member_log **list; /* the most up-to-date first (§3.6.1) */
    size_t n;
    raft_term applied_term; /* the highest that logs_compare() was given */
};

/*
 * Read the log of a data directory, which may have none. SQLite changes a file
 * when it opens it, so the log is read from a temporary copy at the path
 * scratch. The result belongs to logs.
 */
struct member_log *logs_add(struct logs *logs, const char *directory,
                            const char *scratch);
/* Take note of a state.db of the log's member. This clears is_complete if the
 * file shows that writes are lost. */
void logs_compare(struct logs *logs, struct member_log *log,
                  struct last_applied applied);
void logs_release(struct logs *logs);

/*
 * The entries that follow the entry with this index and checksum, as far as
 * they are intact in any log, and no file shows that a later leader may have
 * replaced them. Unless a majority of the logs is complete, the last of them
 * may never have been committed. *n gets their number. The caller frees the
 * array; the entries belong to logs.
 */
const struct raft_entry **logs_continue(const struct logs *logs,
                                        raft_index index, uint64_t checksum,
                                        size_t *n);
/* Does a log end after this entry, or in a later term? */
bool logs_end_after(const struct logs *logs, raft_term term, raft_index index);
/* Is one of the logs a complete log of this member? */
bool logs_have_all_of(const struct logs *logs, raft_id member);

#endif
