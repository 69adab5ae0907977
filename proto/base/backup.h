/*
 * backup.h - what server and client both know about a backup that may be stale.
 * The file itself: proto/etcdfile/.
 */
#ifndef PAWL_BACKUP_H
#define PAWL_BACKUP_H

/* Metadata of Maintenance/Snapshot. "true": do not ask a quorum. */
#define BACKUP_STALE_METADATA "pawl-stale"

#define BACKUP_NOTE                                                            \
    "this backup may be stale: it was saved without asking a quorum, so it "   \
    "may lack acknowledged writes"

#endif
