/*
 * file.h - the file of a snapshot: its header, its checksums, and the checks
 * before it is installed. All functions block, so they run on the snapshot
 * thread.
 *
 * Functions that return bool write one line for the operator into error, of
 * error_size bytes, when they return false.
 */
#ifndef PAWL_SNAPSHOTFILE_H
#define PAWL_SNAPSHOTFILE_H

#include <sys/types.h>

#include "peer.pb-c.h"
#include "server/state/applier.h"

#define SNAPSHOT_HASH_BYTES 16

/* The header identifies a copy. A transfer is resumed only if the header is the
 * same. */
struct snapshot_header {
    raft_index index;
    raft_term term;
    uint64_t checksum;           /* the checksum of the entry at index */
    struct buffer configuration; /* encoded */
    uint64_t size;
    uint8_t hash[SNAPSHOT_HASH_BYTES];
};

void snapshot_header_release(struct snapshot_header *h);
bool snapshot_header_equal(const struct snapshot_header *a,
                           const struct snapshot_header *b);
/* m borrows from h. */
void snapshot_header_encode(const struct snapshot_header *h,
                            Pawl__Peer__V1__SnapshotHeader *m);
/* Returns false if a field is invalid. Then h has nothing to release. */
bool snapshot_header_decode(const Pawl__Peer__V1__SnapshotHeader *m,
                            struct snapshot_header *h);

uint64_t snapshot_checksum(uint64_t offset, const void *data, size_t size);

/* As pread(), but returns less than size only at the end of the file. */
ssize_t snapshot_read(int fd, uint64_t offset, void *data, size_t size);

/* Fill the header of a new copy, except for its hash. */
bool snapshot_identify(const char *path, struct snapshot_header *h, char *error,
                       size_t error_size);
/* Sync a new copy, and fill its header. h->size is 0 if the sync or a read has
 * failed. */
bool snapshot_describe(const char *path, struct snapshot_header *h, char *error,
                       size_t error_size);

/*
 * Open the file that receives the snapshot with this header. If an earlier
 * transfer of the same copy was interrupted, *offset is where it resumes;
 * otherwise the file is new and *offset is 0. The last `unsynced` bytes of an
 * existing file are received again. If a power failure has corrupted more,
 * snapshot_adopt() detects that. Returns a descriptor, or -1 on a failure or if
 * the disk has no space for the rest.
 */
int snapshot_receive_open(const char *path, const struct snapshot_header *h,
                          uint64_t unsynced, uint64_t *offset, char *error,
                          size_t error_size);
/* If sync is true, wait until the whole file is on disk. Otherwise only start
 * the write to the disk. */
bool snapshot_receive_write(int fd, uint64_t offset, const void *data,
                            size_t size, bool sync, char *error,
                            size_t error_size);
/*
 * Returns the log index of the partly received snapshot at path, or 0 if there
 * is no such file.
 */
raft_index snapshot_receive_index(const char *path);
/* Remove the file and its header. */
void snapshot_receive_drop(const char *path);

/*
 * Prepare a completely received file for the rename (D5). It must have the hash
 * of the copy that the sender has verified, and belong to this cluster. Then it
 * gets this member's id, is loaded into the new applier, which checks each row,
 * and is synced. If the result is false, the file must be discarded.
 */
bool snapshot_adopt(const char *path, const struct snapshot_header *h,
                    uint64_t cluster_id, uint64_t member_id,
                    struct applier *into, char *error, size_t error_size);

#endif
