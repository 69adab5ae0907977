/*
 * presence.c - compares the inodes of a database with those at its paths.
 */
#include "server/base/presence.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "proto/base/base.h"

static const char *const suffixes[PRESENCE_FILES] = {"", "-wal"};

void presence_record(struct presence *p, const char *path)
{
    for (size_t i = 0; i < PRESENCE_FILES; i++) {
        char *name = mem_printf("%s%s", path, suffixes[i]);
        struct stat st = {0};
        bool is_known = stat(name, &st) == 0;

        p->files[i] = (struct presence_file){is_known, st.st_dev, st.st_ino};
        free(name);
    }
}

static bool is_lost(const struct presence_file *file, const char *name)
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

char *presence_find_lost(const struct presence *p, const char *path)
{
    for (size_t i = 0; i < PRESENCE_FILES; i++) {
        char *name = mem_printf("%s%s", path, suffixes[i]);

        if (is_lost(&p->files[i], name)) {
            return name;
        }
        free(name);
    }
    return NULL;
}
