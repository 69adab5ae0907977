/*
 * rebuild.h - writes the state.db of a new cluster, from a backup of pawl or
 * etcd or from another state.db. restore.h makes a data directory of it.
 */
#ifndef PAWL_REBUILD_H
#define PAWL_REBUILD_H

#include "server/options/options.h"

/*
 * No entry of the new log contains this state. So it counts as a snapshot of
 * entry 1, and each member that joins gets a snapshot.
 */
#define RESTORED_INDEX 1
#define RESTORED_TERM 1

struct rebuilt {
    int64_t revision;
    /* Equal for two restores if they give the same state. */
    uint64_t digest;
};

/*
 * Fill the empty file at path from o->restore_from, and check that a member can
 * load it. It gets the ids of o. Logs its progress, and ends the process if it
 * fails.
 */
struct rebuilt rebuild_state(const struct options *o, const char *path);

#endif
