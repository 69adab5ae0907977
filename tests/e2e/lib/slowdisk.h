/*
 * slowdisk.h - a disk whose sync times the test controls.
 *
 * preload/slowdisk.c intercepts fsync(), fdatasync() and pread() in a server.
 * It reads this struct from a file that it shares with the test.
 */
#ifndef E2E_SLOWDISK_H
#define E2E_SLOWDISK_H

#include <stdatomic.h>

#define SLOWDISK_ENV "PAWL_TEST_SLOWDISK"
/* The syncs of stalled_thread hang, instead of its reads. */
#define SLOWDISK_ONE_THREAD 2

/* tests/lib.bash has the offsets of these fields. */
struct slowdisk {
    atomic_uint min_ms, max_ms; /* added to each sync */
    atomic_uint stalled;        /* 1: all syncs hang; or SLOWDISK_ONE_THREAD */
    atomic_uint waiting;        /* syncs that are currently stalled */
    atomic_uint syncs;          /* completed syncs */
    atomic_uint reads_waiting;  /* reads that are currently stalled */
    char stalled_thread[16]; /* the reads of the thread with this name hang */
    atomic_ullong bad_inode, bad_offset; /* reads of this byte fail with EIO */
};

#endif
