/*
 * disk.h - one member's disk, in memory, with its own SQLite VFS.
 *
 * A file has two contents: what programs read (the page cache) and what is on
 * the durable storage. A write changes the first; xSync copies it to the
 * second. At a power failure each unsynced sector is kept or lost, by the seed,
 * and reads return the durable storage. When only the process dies, the page
 * cache stays.
 *
 * A sector is written completely or not at all. A write does not touch the
 * other bytes of its sector ("powersafe overwrite"), as SQLite assumes on Linux
 * too.
 *
 * After a failed sync the written pages count as clean: they never reach the
 * durable storage unless written again, even if a later sync succeeds. The page
 * cache keeps them or not, by the seed. Linux behaves like that.
 */
#ifndef TESTS_SIM_DISK_H
#define TESTS_SIM_DISK_H

#include <stddef.h>
#include <stdint.h>

struct disk;

enum disk_operation {
    DISK_OPEN = 1,
    DISK_READ = 2,
    DISK_WRITE = 4,
    DISK_SYNC = 8,
    DISK_TRUNCATE = 16,
    DISK_SIZE = 32,
    DISK_LOCK = 64,
    DISK_ACCESS = 128,
    DISK_DELETE = 256,
    DISK_RENAME = 512,
    DISK_ANY = 1023,
};

/*
 * Fault probabilities, per million operations. A full disk refuses to grow
 * files.
 */
struct disk_faults {
    uint32_t read_error, write_error, sync_error, full;
};

/* An empty disk. Its VFS is registered under disk_vfs(). */
struct disk *disk_new(uint64_t seed, size_t sector_size);
void disk_free(struct disk *d); /* no file may be open */
const char *disk_vfs(const struct disk *d);
/* The size of an open file's handle in the disk's VFS, in bytes. */
int disk_handle_size(void);
/* A copy of the whole disk with a separate VFS. No file may be open. */
struct disk *disk_clone(const struct disk *d, uint64_t seed);

/* ---- for programs other than SQLite -------------------------------------- */

/*
 * Operations for which SQLite has no call. Both return an SQLite code. A name
 * may have a directory before a '/'. A change of a name is durable once its
 * directory is synced; syncing the file is not enough.
 */
int disk_rename(struct disk *d, const char *from, const char *to);
/* Sync the directory that contains name. */
int disk_sync_directory(struct disk *d, const char *name);

/* ---- space --------------------------------------------------------------- */

/* The size of the volume in bytes; 0: no limit. A write that needs more is
 * rejected, which disk_errors() does not count. */
void disk_set_capacity(struct disk *d, uint64_t bytes);
uint64_t disk_capacity(const struct disk *d);
/* Set how many bytes of the volume another program uses. */
void disk_set_ballast(struct disk *d, uint64_t bytes);
uint64_t disk_free_bytes(const struct disk *d);

/* ---- faults -------------------------------------------------------------- */

void disk_set_faults(struct disk *d, const struct disk_faults *faults);
/* Returns true if the disk has a capacity, or its faults include `full`. */
bool disk_can_be_full(const struct disk *d);
/*
 * Make the n-th operation of these kinds fail once with `code`. n is 1 for the
 * next operation.
 */
void disk_fail_operation(struct disk *d, unsigned kinds, uint64_t n, int code);
/* The power fails, or the process dies, before the n-th operation from now. */
void disk_stop_at(struct disk *d, uint64_t n);
/* Has the disk reached the operation of disk_stop_at()? */
bool disk_stopped(const struct disk *d);
/* Cancel a disk_stop_at() that has not been reached. */
void disk_cancel_stop(struct disk *d);
/* Operations since disk_new(). */
uint64_t disk_operations(const struct disk *d);
/* Errors returned since disk_new(), by chance or by disk_fail_operation(). */
uint64_t disk_errors(const struct disk *d);

/*
 * Make the disk work again, after the process has ended and all files are
 * closed. With power_failure, each unsynced sector is either kept or lost.
 */
void disk_restart(struct disk *d, bool power_failure);
/* Restart after a power failure that loses all unsynced sectors. */
void disk_restart_and_lose_all(struct disk *d);

/* ---- reading and corrupting files ---------------------------------------- */

/* True if half of the disk's table of names is in use. */
bool disk_has_many_files(const struct disk *d);
/* The name of the i-th visible file, or NULL if there are no more. */
const char *disk_file_name(const struct disk *d, size_t i);
/* Returns -1 if the file does not exist. */
long disk_file_size(const struct disk *d, const char *name);
const uint8_t *disk_file_bytes(const struct disk *d, const char *name);
/* Bytes not synced yet. */
size_t disk_unsynced(const struct disk *d, const char *name);
void disk_flip_bit(struct disk *d, const char *name, size_t offset,
                   unsigned bit);
/*
 * After disk_remember(), the disk keeps the old content of recent synced
 * writes, oldest first. Such a write can be undone, as if the disk had dropped
 * it. That returns false if it would change nothing, or if the file has
 * unsynced data.
 */
void disk_remember(struct disk *d); /* from now on */
size_t disk_n_overwritten(const struct disk *d, const char *name);
void disk_overwritten(const struct disk *d, const char *name, size_t i,
                      size_t *offset, size_t *size);
bool disk_take_back(struct disk *d, const char *name, size_t i);
void disk_truncate_file(struct disk *d, const char *name, size_t size);
void disk_put_bytes(struct disk *d, const char *name, size_t offset,
                    const void *bytes, size_t size);

#endif
