/*
 * disk.h - small disks: a tmpfs in a private mount namespace.
 */
#ifndef E2E_DISK_H
#define E2E_DISK_H

#include <stdint.h>

/* Enter a private mount namespace, as root or in a user namespace. */
void disk_enter_namespace(void);
/*
 * Mount a tmpfs of a size such as "40m" at dir, which is created if necessary.
 */
void disk_mount(const char *dir, const char *size);
void disk_resize(const char *dir, const char *size);
void disk_unmount(const char *dir); /* and removes the directory */

/* Create a file that leaves only leave_bytes free. */
void disk_fill(const char *dir, uint64_t leave_bytes);
void disk_clear(const char *dir); /* removes that file */

#endif
