/*
 * metadata.h - DATA-DIR/metadata: what a member must know if raft.db is lost.
 * It is a second copy of its ids, term and vote.
 *
 * It is written after raft.db, and before any message depends on the term or
 * vote. So the member has sent no message in a higher term than this file has.
 * Term and vote change only with elections: writes of the log need no
 * additional sync.
 *
 * Any thread; reads and writes block.
 */
#ifndef PAWL_METADATA_H
#define PAWL_METADATA_H

#include "raft/raft.h"
#include "server/base/smallfile.h"

#define METADATA_FILE "metadata"

struct metadata {
    uint64_t cluster_id;
    raft_id member_id;
    raft_term term;
    raft_id voted_for;
};

/* *m is zero unless the result is SMALLFILE_OK. */
enum smallfile_status metadata_read(const char *data_dir, struct metadata *m);
/* Durable when it returns 0; else an errno. */
int metadata_write(const char *data_dir, const struct metadata *m);

/* Does m have a term or vote that hs lacks? Then raft.db is an old copy, or a
 * write to it was lost. */
bool metadata_is_newer(const struct metadata *m,
                       const struct raft_hard_state *hs);

#endif
