/*
 * disk.c - reads around bad sectors, and verifies the frames of a WAL.
 */
#include "server/salvage/disk.h"

#include <endian.h>
#include <string.h>
#include <sys/stat.h>

#include "server/base/diskread.h"

#define SECTOR_BYTES 512

/* The magic number tells the byte order of the checksums. Each name that ends
 * with _AT is the offset of a field, in bytes. */
#define WAL_MAGIC_LITTLE_ENDIAN 0x377f0682
#define WAL_MAGIC_BIG_ENDIAN 0x377f0683
#define WAL_SALTS_AT 16
#define WAL_CHECKSUM_AT 24
#define WAL_HEADER_BYTES 32
#define SALTS_BYTES 8

/* The header of a frame begins with the number of its page. */
#define FRAME_COMMIT_AT 4 /* not 0 in the last frame of a transaction */
#define FRAME_SALTS_AT 8
#define FRAME_CHECKSUM_AT 16
#define FRAME_HEADER_BYTES 24
#define FRAME_BYTES (FRAME_HEADER_BYTES + PAGE_BYTES)

uint64_t disk_file_size(int fd)
{
    struct stat st;

    return fd >= 0 && fstat(fd, &st) == 0 ? (uint64_t)st.st_size : 0;
}

bool disk_read(int fd, uint8_t *bytes, size_t size, uint64_t offset)
{
    bool is_readable = true;

    if (diskread_at(fd, bytes, size, (off64_t)offset) == (ssize_t)size) {
        return true;
    }
    /*
     * Read each sector separately, so that a bad sector does not affect the
     * others.
     */
    memset(bytes, 0, size);
    for (size_t at = 0, n; at < size; at += n) {
        ssize_t n_read;

        n = MIN(size - at, SECTOR_BYTES - (offset + at) % SECTOR_BYTES);
        n_read = diskread_at(fd, bytes + at, n, (off64_t)(offset + at));
        if (n_read == 0) {
            break; /* the file ends here */
        }
        is_readable &= n_read > 0;
    }
    return is_readable;
}

/* ---- the WAL ------------------------------------------------------------- */

/* Frames count from 1. */
static uint64_t frame_offset(uint32_t frame)
{
    ASSERT(frame > 0);
    return WAL_HEADER_BYTES + (uint64_t)(frame - 1) * FRAME_BYTES;
}

/* SQLite's running checksum of a WAL: see "Checksum Algorithm". */
struct wal_sum {
    bool is_big_endian;
    uint32_t first, second;
};

static void add_to_sum(struct wal_sum *s, const uint8_t *bytes, size_t size)
{
    ASSERT(size % 8 == 0);
    for (size_t at = 0; at < size; at += 8) {
        uint32_t w[2];

        memcpy(w, bytes + at, sizeof(w));
        s->first +=
            (s->is_big_endian ? be32toh(w[0]) : le32toh(w[0])) + s->second;
        s->second +=
            (s->is_big_endian ? be32toh(w[1]) : le32toh(w[1])) + s->first;
    }
}

/* Compare the sum with the stored one, and continue with the stored one. So a
 * bad frame does not make the frames after it bad. */
static bool check_sum(struct wal_sum *s, const uint8_t *stored)
{
    bool ok =
        s->first == disk_load32(stored) && s->second == disk_load32(stored + 4);

    s->first = disk_load32(stored);
    s->second = disk_load32(stored + 4);
    return ok;
}

/* Start the sum with the header of the WAL. Returns false if it is corrupt. */
static bool check_wal_header(struct wal_sum *s, const uint8_t *header)
{
    uint32_t magic = disk_load32(header);
    bool has_magic =
        magic == WAL_MAGIC_LITTLE_ENDIAN || magic == WAL_MAGIC_BIG_ENDIAN;

    *s = (struct wal_sum){.is_big_endian = magic == WAL_MAGIC_BIG_ENDIAN};
    add_to_sum(s, header, WAL_CHECKSUM_AT);
    return check_sum(s, header + WAL_CHECKSUM_AT) && has_magic;
}

/* Continue the sum with a frame. Returns false if its checksum is wrong. */
static bool check_frame(struct wal_sum *s, const uint8_t *frame)
{
    add_to_sum(s, frame, FRAME_SALTS_AT);
    add_to_sum(s, frame + FRAME_HEADER_BYTES, PAGE_BYTES);
    return check_sum(s, frame + FRAME_CHECKSUM_AT);
}

/* The salts are two numbers that change with each restart of the WAL. A frame
 * with other salts than the header is left over from before the restart. */
static bool is_current_frame(const uint8_t *frame, const uint8_t *salts)
{
    bool has_page = disk_load32(frame) != 0;

    return has_page && memcmp(frame + FRAME_SALTS_AT, salts, SALTS_BYTES) == 0;
}

struct wal_summary disk_summarize_wal(int wal_fd)
{
    uint64_t size = disk_file_size(wal_fd);
    uint8_t header[WAL_HEADER_BYTES], frame[FRAME_BYTES];
    uint8_t *salts = header + WAL_SALTS_AT;
    struct wal_summary w = {};
    struct wal_sum sum;
    bool has_header, are_all_valid;

    if (size < WAL_HEADER_BYTES) {
        return w;
    }
    disk_read(wal_fd, header, sizeof(header), 0);
    are_all_valid = has_header = check_wal_header(&sum, header);
    if (!has_header) {
        /* Frame 2 has the salts too, and is in another sector. */
        disk_read(wal_fd, salts, SALTS_BYTES, frame_offset(2) + FRAME_SALTS_AT);
    }
    for (uint32_t i = 1; frame_offset(i) + FRAME_BYTES <= size; i++) {
        disk_read(wal_fd, frame, sizeof(frame), frame_offset(i));
        are_all_valid &= check_frame(&sum, frame);
        if (!is_current_frame(frame, salts)) {
            /* It is corruption if a current frame follows. */
            are_all_valid = false;
            continue;
        }
        w.n_frames = i;
        if (disk_load32(frame + FRAME_COMMIT_AT) != 0) {
            w.n_committed = i;
            w.n_valid = are_all_valid ? i : w.n_valid;
        }
    }
    ASSERT(w.n_valid <= w.n_committed && w.n_committed <= w.n_frames);
    w.is_intact = has_header && w.n_valid == w.n_frames &&
                  (size - WAL_HEADER_BYTES) % FRAME_BYTES == 0;
    return w;
}

uint32_t disk_frame_page(int wal_fd, uint32_t frame)
{
    uint8_t number[sizeof(uint32_t)];

    disk_read(wal_fd, number, sizeof(number), frame_offset(frame));
    return disk_load32(number);
}

void disk_read_frame(int wal_fd, uint32_t frame, uint8_t bytes[PAGE_BYTES])
{
    disk_read(wal_fd, bytes, PAGE_BYTES,
              frame_offset(frame) + FRAME_HEADER_BYTES);
}
