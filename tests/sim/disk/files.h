/*
 * files.h - mounts simulated disks in the file system. Paths below "/sim/NAME/"
 * are on a simulated disk, both for SQLite (through a default VFS) and for
 * system calls such as open() and rename(). So the production code runs
 * unmodified. The linker wraps the system calls (SIM_WRAP in tests.mk), and the
 * wrappers pass all other paths through.
 *
 * The mount table is global, like that of a real system.
 */
#ifndef TESTS_SIM_FILES_H
#define TESTS_SIM_FILES_H

#include "tests/sim/disk/disk.h"

#define FILES_ROOT_SIZE 24

/*
 * Mount the disk as the member directory of the data directory "/sim/NAME", and
 * set root to "/sim/NAME/member". If several disks have the same name, a path
 * refers to the disk of the calling process.
 */
void files_mount(struct disk *d, const char *name, char root[FILES_ROOT_SIZE]);
/* No file of the disk may be open. */
void files_unmount(const struct disk *d);

#endif
