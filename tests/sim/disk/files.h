/*
 * files.h - simulated disks in the file system: what lies below "/sim/NAME/" is
 * on a simulated disk, for SQLite (a default VFS) as for open(), rename() and
 * their like. So the shipping code runs as it is, down to its system calls:
 * they are replaced when the simulator is linked (SIM_WRAP in tests.mk) and
 * pass on what is not below "/sim/".
 *
 * The one table of mounts is global, as a file system is.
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
