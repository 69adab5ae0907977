/*
 * backup.h - constants for stale backups and for recoveries, shared by server
 * and client. The file format is in proto/etcdfile/.
 */
#ifndef PAWL_BACKUP_H
#define PAWL_BACKUP_H

#include <stdint.h>

/*
 * The metadata key for Maintenance/Snapshot. With the value "true", the member
 * does not contact a quorum, so the backup may be stale.
 */
#define BACKUP_STALE_METADATA "pawl-stale"

#define BACKUP_NOTE                                                            \
    "this backup may be stale: it was saved without a quorum check, so it "    \
    "may be missing acknowledged writes"

/*
 * A recovery that may have lost lock grants creates this lease, and orphans it
 * with all others. No lock is granted while it exists (server/locks/README.md).
 * The id is "recovery" in ASCII, and the TTL is the default one of a lock.
 */
#define LEASE_RECOVERY_ID INT64_C(0x7265636f76657279)
#define LEASE_RECOVERY_TTL_S 10

#endif
