/*
 * inodes.c - compares the inodes of a database with those at its paths.
 */
#include "server/base/inodes.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "proto/base/base.h"

static const char *const suffixes[INODES_FILES] = {"", "-wal"};

void inodes_record(struct inodes *p, const char *path)
{
    for (size_t i = 0; i < INODES_FILES; i++) {
        char *name = mem_printf("%s%s", path, suffixes[i]);
        struct stat st = {};
        bool is_known = stat(name, &st) == 0;

        p->files[i] = (struct file_inode){is_known, st.st_dev, st.st_ino};
        free(name);
    }
}

static bool is_lost(const struct file_inode *file, const char *name)
{
    struct stat st;

    if (!file->is_known) {
        return false;
    }
    if (stat(name, &st) != 0) {
        /* Any other error may come from the disk, and proves nothing. */
        return errno == ENOENT || errno == ENOTDIR;
    }
    return st.st_dev != file->device || st.st_ino != file->inode;
}

char *inodes_find_lost(const struct inodes *p, const char *path)
{
    for (size_t i = 0; i < INODES_FILES; i++) {
        char *name = mem_printf("%s%s", path, suffixes[i]);

        if (is_lost(&p->files[i], name)) {
            return name;
        }
        free(name);
    }
    return nullptr;
}
