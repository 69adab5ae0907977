/*
 * backup.h - the layout of a backup, which server and client both need:
 *
 *     state.db | note, only if it may be stale | SHA-256 of all before it
 *
 * A database consists of whole pages, of 1 KiB or more. So the size of a file
 * shows which parts it has. SQLite ignores what follows the last page.
 */
#ifndef PAWL_BACKUP_H
#define PAWL_BACKUP_H

#include "proto/base/base.h"

/* Metadata of Maintenance/Snapshot. "true": do not ask a quorum. */
#define BACKUP_STALE_METADATA "pawl-stale"

#define BACKUP_NOTE_BYTES 512 /* the text, then zeros */
#define BACKUP_NOTE                                                            \
    "this backup may be stale: it was saved without asking a quorum, so it "   \
    "may lack acknowledged writes"

static inline bool backup_is_stale(int64_t file_bytes)
{
    return file_bytes % 1024 == BACKUP_NOTE_BYTES + 32;
}

#endif
