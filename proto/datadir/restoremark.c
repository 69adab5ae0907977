/*
 * restoremark.c - decides whether a directory needs the marker.
 */
#include "proto/datadir/restoremark.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "proto/base/base.h"
#include "proto/base/text.h"
#include "proto/datadir/pathwalk.h"

bool restoremark_is_plain_path(const char *path)
{
    return strchr("\"'~$ ", path[0]) == nullptr &&
           !text_begins_with(path, "file:") &&
           strchr(" \t\r\n", path[strlen(path) - 1]) == nullptr;
}

static bool has_entry(const char *data_dir, const char *name)
{
    char *path = mem_printf("%s/%s", data_dir, name);
    struct stat st;
    bool exists = stat(path, &st) == 0;

    free(path);
    return exists;
}

int restoremark_write(const char *data_dir)
{
    if ((restoremark_is_plain_path(data_dir) ||
         has_entry(data_dir, "member")) &&
        !has_entry(data_dir, "member/state.db") &&
        !has_entry(data_dir, "member/raft.db") &&
        !has_entry(data_dir, "member/snap/db")) {
        return pathwalk_create_file(data_dir, RESTORE_MARK);
    }
    return 0;
}
