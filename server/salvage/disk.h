/*
 * disk.h - reads a corrupt SQLite file and its WAL as plain bytes. The format
 * is described in "Database File Format" in SQLite's documentation. Nothing is
 * written. The functions block.
 */
#ifndef PAWL_SALVAGE_DISK_H
#define PAWL_SALVAGE_DISK_H

#include "proto/base/base.h"

#define PAGE_BYTES 4096

/* SQLite stores numbers in big-endian order. */
static inline uint32_t disk_load16(const uint8_t *b)
{
    return (uint32_t)b[0] << 8 | b[1];
}

static inline uint32_t disk_load32(const uint8_t *b)
{
    return disk_load16(b) << 16 | disk_load16(b + 2);
}

/* Returns 0 if fd is -1, which stands for a missing file. */
uint64_t disk_file_size(int fd);
/* As pread(), but unreadable sectors and all bytes after the end of the file
 * are returned as zeros. Returns false if a sector was unreadable. */
bool disk_read(int fd, uint8_t *bytes, size_t size, uint64_t offset);

/*
 * A frame of a WAL holds one page, and a "commit" is the last frame of a
 * transaction. Each number counts frames from the start of the WAL.
 *
 *     | good  good  commit | BAD  good  commit | good |  old frames
 *                      n_valid           n_committed  n_frames
 */
struct wal_summary {
    uint32_t n_valid; /* SQLite uses only these frames */
    uint32_t n_committed, n_frames;
    /* The WAL exists, is not truncated within a frame, has no bad checksum, and
     * ends with a commit. */
    bool is_intact;
};

struct wal_summary disk_summarize_wal(int wal_fd);
/* These return the number and the content of the page in a frame. Frames are
 * numbered from 1. */
uint32_t disk_frame_page(int wal_fd, uint32_t frame);
void disk_read_frame(int wal_fd, uint32_t frame, uint8_t bytes[PAGE_BYTES]);

#endif
