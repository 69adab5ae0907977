/*
 * metadata.h - DATA-DIR/metadata: a second copy of a member's ids, term and
 * vote, which the member needs if raft.db is lost.
 *
 * The file is written after raft.db, and before any message depends on the term
 * or vote. So the member has sent no vote or acknowledgement in a higher term
 * than this file has. Term and vote change only with elections: log writes need
 * no additional sync.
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

/*
 * Sets *m to the newest valid record, or to zero if there is none. After
 * SMALLFILE_CORRUPT that record is only a lower bound of the term and vote: a
 * torn write cannot be told from the later corruption of a record that was
 * used.
 */
enum smallfile_status metadata_read(const char *member_dir, struct metadata *m);
/*
 * Returns 0 when the record is synced, or else an errno. A new term or vote is
 * written in place, with one sync. The file is replaced only if it is missing
 * or corrupt, or if it has other ids or a newer record.
 */
int metadata_write(const char *member_dir, const struct metadata *m);

/*
 * Returns true if m has a term or vote that hs does not have. Then raft.db is
 * an old copy, or a write to it was lost.
 */
bool metadata_is_newer(const struct metadata *m,
                       const struct raft_hard_state *hs);

#endif
