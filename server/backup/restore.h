/*
 * restore.h - --restore-from: a backup becomes the state.db of an initial
 * member of a new cluster. Its first start bootstraps that cluster (join.h).
 */
#ifndef PAWL_RESTORE_H
#define PAWL_RESTORE_H

#include "raft/store/store.h"
#include "server/options/options.h"
#include "server/state/members.h"

/*
 * Call owner_become() for a restore. If the new user cannot read a backup that
 * root can safely open, that file becomes standard input, and o->restore_from
 * becomes "-".
 */
void restore_drop_privileges(struct options *o);
/* Terminate the process if source is a member's state.db, and the raft.db
 * beside it may have entries that were not applied to it, or cannot be read. */
void restore_check_log(const char *source);
/*
 * Restore into o->member_dir. The directory must exist and be locked, and must
 * be unused or contain an unfinished restore. A failure terminates the process,
 * and no member starts in the directory afterwards.
 */
void restore_backup(const struct options *o);

/*
 * The data that restore_backup() has prepared for the first start of the new
 * cluster.
 */
struct restored_cluster {
    uint64_t member_id;
    struct members initial_members; /* without their public keys */
    /*
     * The initial Raft log, which has no entries and starts after the restored
     * state.
     */
    struct raft_store_content log;
};

/*
 * Reads that data from member_dir into r, which must be zero-initialised.
 * Returns NULL, or an error message that the caller frees.
 */
char *restored_cluster_read(struct restored_cluster *r, const char *member_dir);
void restored_cluster_release(struct restored_cluster *r);

#endif
