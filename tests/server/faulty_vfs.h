/*
 * faulty_vfs.h - an SQLite VFS over the default one, whose calls fail on a
 * test's request. It counts every call that touches a file.
 */
#ifndef PAWL_TESTS_SERVER_FAULTY_VFS_H
#define PAWL_TESTS_SERVER_FAULTY_VFS_H

#include <stdatomic.h>

#define FAULTY_VFS "faulty"

enum fault_kind {
    FAULT_OPEN = 1,
    FAULT_READ = 2,
    FAULT_WRITE = 4, /* and truncate */
    FAULT_SYNC = 8,
    FAULT_LOCK = 16, /* and the locks on shared memory */
    FAULT_MAP = 32,  /* shared memory */
    FAULT_ANY = 63,
};

struct fault {
    unsigned kinds;
    long after;         /* calls of these kinds that succeed first; -1: all */
    bool always;        /* every later call of these kinds fails too */
    int code;           /* what the call returns */
    long calls;         /* seen so far; set to 0 to begin */
    atomic_long failed; /* how many of them were made to fail */
};

extern struct fault fault;

/* Register the VFS, once. No call fails at first. */
void faulty_vfs_install(void);

/*
 * Simulate a hanging disk: all reads wait until faulty_vfs_let_go(), except for
 * those of the named thread. faulty_vfs_is_held() returns true while a read
 * waits.
 */
void faulty_vfs_hold_all_but(const char *thread);
bool faulty_vfs_is_held(void);
void faulty_vfs_let_go(void);

#endif
