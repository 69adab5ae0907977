/*
 * ballot.h - DATA-DIR/ballot, a second copy of term and vote, apart from
 * raft.db.
 *
 * It is written after raft.db and before any message depends on the vote. Term
 * and vote change only with elections, so writes of the log need no additional
 * sync. If raft.db has an older term or vote than this file, a write to raft.db
 * was lost, or an old copy of it was restored.
 *
 * Log thread, once it runs; before that, the main thread.
 */
#ifndef PAWL_BALLOT_H
#define PAWL_BALLOT_H

#include "raft/raft.h"

struct ballot {
    char *path;
    uint64_t cluster_id;
    raft_id member_id;
    raft_term term; /* 0: there was no file */
    raft_id voted_for;
};

/*
 * Read the file. A damaged one counts as missing, because it is only a copy. An
 * errno: it exists but cannot be read, so it may have a vote that raft.db
 * lacks, and the member must not start. data_dir is copied.
 */
int ballot_load(struct ballot *b, const char *data_dir, uint64_t cluster_id,
                raft_id member_id);
/* Set the ids to those in the file, unless it is missing or damaged. An errno:
 * it exists but cannot be read. */
int ballot_read_ids(const char *data_dir, uint64_t *cluster_id,
                    raft_id *member_id);
/* Write term and vote, if they have changed. Durable when it returns 0; else an
 * errno. */
int ballot_save(struct ballot *b, const struct raft_hard_state *hs);
/* Is this copy newer than the hard state of raft.db? */
bool ballot_is_newer(const struct ballot *b, const struct raft_hard_state *hs);
void ballot_release(struct ballot *b);

#endif
