/*
 * backup.h - constants for a backup that may be stale, shared by server and
 * client. The file format is in proto/etcdfile/.
 */
#ifndef PAWL_BACKUP_H
#define PAWL_BACKUP_H

/* Metadata of Maintenance/Snapshot. With "true", no quorum is asked. */
#define BACKUP_STALE_METADATA "pawl-stale"

#define BACKUP_NOTE                                                            \
    "this backup may be stale: it was saved without asking a quorum, so it "   \
    "may lack acknowledged writes"

#endif
