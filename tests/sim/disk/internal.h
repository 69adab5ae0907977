/*
 * internal.h - shared by disk.c and inspect.c.
 */
#ifndef TESTS_SIM_DISK_INTERNAL_H
#define TESTS_SIM_DISK_INTERNAL_H

#include <sqlite3.h>

#include "raft/base.h"
#include "tests/sim/disk/disk.h"

/* Each repair keeps a file and its WAL under new names. */
#define NAMES_MAX 512
#define SHM_REGIONS_MAX 16

#define NAME_MAX_SIZE 64

/* A growing array of bytes; what was never written is zero. */
struct bytes {
    uint8_t *data;
    size_t size, capacity;
};

/*
 * A write, or with data NULL a truncation, that is not on the durable storage
 * yet.
 */
struct change {
    size_t offset, size; /* for a truncation, 0 and the new size */
    uint8_t *data;
};

#define REMEMBERED_MAX 64

/* What a synced write has replaced. */
struct overwritten {
    size_t offset, size;
    uint8_t *data;
};

struct handle;

/* The content of a file, which may have no name any more while it is open. */
struct file {
    struct file *next;
    bool is_log; /* was created as raft.db */
    struct bytes seen, durable;
    struct change *changes; /* since the last sync, in order */
    size_t n_changes, changes_capacity;
    struct overwritten overwritten[REMEMBERED_MAX]; /* a ring buffer */
    size_t n_overwritten;                           /* total so far */
    struct handle *handles;                         /* open handles */
    void *shm[SHM_REGIONS_MAX]; /* shared memory, while a handle maps it */
};

/*
 * A name, in the directory that programs see and in the one on the durable
 * storage.
 */
struct name {
    char text[NAME_MAX_SIZE];
    struct file *seen, *durable; /* NULL: there is no such file */
};

/*
 * A change of names that is visible but not yet on the durable storage: one
 * name was set or removed, or two were changed at once by a rename.
 */
struct renaming {
    struct name *names[2]; /* the second may be NULL */
    struct file *files[2];
};

struct disk {
    sqlite3_vfs vfs;
    char vfs_name[32];
    struct rng rng;
    size_t sector_size;
    struct name names[NAMES_MAX];
    struct file *files;
    struct renaming *renamings; /* in order */
    size_t n_renamings, renamings_capacity;
    struct disk_faults faults;
    uint64_t capacity, ballast; /* bytes; capacity 0: no limit */
    unsigned fail_kinds;
    uint64_t fail_in; /* 0: not armed */
    int fail_code;
    bool remembers; /* keeps what writes overwrite */
    bool stopping, stopped;
    uint64_t stop_in;
    uint64_t n_operations, n_errors;
    unsigned n_open;
};

/* SQLite's handle for an open file. */
struct handle {
    sqlite3_file base;
    struct disk *disk;
    struct file *file;
    char name[NAME_MAX_SIZE]; /* under which it was opened */
    struct handle *next;      /* next handle of the same file */
    bool is_database;
    bool syncs_directory; /* with its first sync */
    int persist_wal;
    int lock;
    bool has_shm;
    uint8_t shm_shared, shm_exclusive; /* bits of the locks that it holds */
};

void disk_bytes_resize(struct bytes *b, size_t size);
void disk_bytes_put(struct bytes *b, size_t offset, const void *data,
                    size_t size);
/* Returns NULL if the file does not exist. */
struct file *disk_find_file(const struct disk *d, const char *name);

#endif
