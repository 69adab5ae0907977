/*
 * backup.h - constants for a backup that may be stale, shared by server and
 * client. The file format is in proto/etcdfile/.
 */
#ifndef PAWL_BACKUP_H
#define PAWL_BACKUP_H

/*
 * The metadata key for Maintenance/Snapshot. With the value "true", the member
 * does not contact a quorum, so the backup may be stale.
 */
#define BACKUP_STALE_METADATA "pawl-stale"

#define BACKUP_NOTE                                                            \
    "this backup may be stale: it was saved without a quorum check, so it "    \
    "may be missing acknowledged writes"

#endif
