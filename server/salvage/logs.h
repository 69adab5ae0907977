/*
 * logs.h - rule 3 of README.md: determines which entries of the members' Raft
 * logs are known to be committed, and whether an acknowledged entry may be
 * missing.
 *
 *     logs_add()            for each member directory
 *     logs_record_state()   for each state file that has a known position
 *     logs_continue()
 */
#ifndef PAWL_SALVAGE_LOGS_H
#define PAWL_SALVAGE_LOGS_H

#include "raft/store/salvage.h"
#include "server/salvage/position.h"

struct member_log {
    char *directory;
    uint64_t cluster_id, member_id; /* 0 if no file has shown them */
    struct raft_store_salvage read;
    /* The log ends with the last entry that its member has acknowledged. */
    bool has_all_entries;
};

/* A checksum identifies an entry and all entries before it. */
struct entry_id {
    raft_index index;
    uint64_t checksum;
};

/* A zeroed struct is the empty list. */
struct logs {
    struct member_log **list;
    size_t n;
    struct entry_id *applied; /* entries that some member has applied */
    size_t n_applied;
};

/*
 * Read the log of a directory, which may have none. SQLite changes a file when
 * it opens it, so it is given a temporary copy at the path scratch. The result
 * belongs to logs. The process exits if the copy fails.
 */
struct member_log *logs_add(struct logs *logs, const char *directory,
                            const char *scratch);
/* The state belongs to the same member as log. */
void logs_record_state(struct logs *logs, struct member_log *log,
                       const struct changeset *state);
/* The highest index that any member is known to have applied. */
raft_index logs_last_applied(const struct logs *logs);
void logs_release(struct logs *logs);

struct continuation {
    /* The caller frees the array. The entries belong to the logs. */
    const struct raft_entry **entries;
    size_t n;
    bool is_complete; /* no later entry can have been committed */
};

/* Returns the entries that follow a position and are known to be committed. */
struct continuation logs_continue(const struct logs *logs,
                                  const struct position *from);

#endif
