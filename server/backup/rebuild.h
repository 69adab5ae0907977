/*
 * rebuild.h - writes the state.db of a new cluster, from a pawl or etcd backup
 * or from another state.db. restore.h turns it into a data directory.
 */
#ifndef PAWL_REBUILD_H
#define PAWL_REBUILD_H

#include "server/options/options.h"
#include "server/recovery/markers.h"

/* The restored state is treated as a snapshot of entry 1, because no entry of
 * the new log contains it. So each member that joins later gets a snapshot. */
#define RESTORED_INDEX 1
#define RESTORED_TERM 1

struct rebuilt {
    int64_t revision;
    /* Two restores have the same digest if they result in the same state. */
    uint64_t digest;
    enum bootstrap_skip skip; /* what is left for the first start */
};

/*
 * Fill the empty file at path from o->restore_from, and check that a member can
 * load it. The file gets the cluster id and member id in o. This function logs
 * its progress, and terminates the process if it fails. The file is garbage
 * after a failure or a crash.
 */
struct rebuilt rebuild_state(const struct options *o, const char *path);

#endif
