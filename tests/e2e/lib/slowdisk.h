/*
 * slowdisk.h - a disk whose syncs take as long as the test says.
 *
 * preload/slowdisk.c stands in front of fsync(), fdatasync() and pread64() in a
 * server and looks at a file that it shares with the test: one of these.
 */
#ifndef E2E_SLOWDISK_H
#define E2E_SLOWDISK_H

#include <stdatomic.h>

#define SLOWDISK_ENV "PAWL_TEST_SLOWDISK"

struct slowdisk {
    atomic_uint min_ms, max_ms;  /* a sync takes so much longer */
    atomic_uint stalled;         /* not 0: none ends */
    atomic_uint waiting;         /* syncs that a stall holds up now */
    atomic_uint syncs;           /* that ended */
    atomic_uint history_stalled; /* not 0: no read of the history thread ends */
    atomic_uint history_waiting; /* such reads that a stall holds up now */
};

#endif
