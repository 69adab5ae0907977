/*
 * replace.c - the renames that put a repaired file in place.
 */
#include "server/recovery/replace.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/base/logger.h"

static void drop_files(const char *path)
{
    static const char *const suffixes[] = {"", "-wal", "-journal"};

    for (size_t i = 0; i < ARRAY_LENGTH(suffixes); i++) {
        char *name = mem_printf("%s%s", path, suffixes[i]);

        files_remove_unsynced(name);
        free(name);
    }
}

static bool rename_file(const char *from, const char *to, char *error,
                        size_t error_size)
{
    int failed = files_rename(from, to);

    if (failed != 0) {
        (void)snprintf(error, error_size, "cannot rename %s to %s: %s", from,
                       to, strerror(failed));
    }
    return failed == 0;
}

bool replace_set_aside(const char *path, char *error, size_t error_size)
{
    char *wal = mem_printf("%s-wal", path);
    bool has_file = files_exist(path), has_wal = files_exist(wal);
    char *aside = NULL, *aside_wal = NULL;
    unsigned i = 0;
    bool ok;

    do {
        free(aside);
        free(aside_wal);
        aside = mem_printf("%s.damaged-%u", path, ++i);
        aside_wal = mem_printf("%s-wal", aside);
    } while (files_exist(has_file ? aside : aside_wal));
    ok = (!has_file || rename_file(path, aside, error, error_size)) &&
         (!has_wal || rename_file(wal, aside_wal, error, error_size));
    if (ok && has_file) {
        log_line(LOG_WARN, "the damaged file is kept as %s", aside);
    }
    free(wal);
    free(aside);
    free(aside_wal);
    return ok;
}

bool replace_recover(const char *path, char *error, size_t error_size)
{
    char *filling = mem_printf("%s.repairing", path);
    char *fresh = mem_printf("%s.repaired", path);
    bool ok = true;

    drop_files(filling); /* it may be large, and not be tried again */
    if (files_exist(path)) {
        drop_files(fresh);
    } else if (files_exist(fresh)) {
        ok = replace_set_aside(path, error, error_size) &&
             rename_file(fresh, path, error, error_size);
    }
    free(filling);
    free(fresh);
    return ok;
}

void replace_cancel(const char *path)
{
    char *filling = mem_printf("%s.repairing", path);
    char *fresh = mem_printf("%s.repaired", path);

    drop_files(filling);
    drop_files(fresh);
    free(filling);
    free(fresh);
}

char *replace_begin(const char *path)
{
    replace_cancel(path);
    return mem_printf("%s.repairing", path);
}

bool replace_commit(const char *path, char *error, size_t error_size)
{
    char *filling = mem_printf("%s.repairing", path);
    char *fresh = mem_printf("%s.repaired", path);
    bool ok = rename_file(filling, fresh, error, error_size);

    if (ok) {
        drop_files(filling); /* its WAL, which is checkpointed */
        ok = replace_set_aside(path, error, error_size) &&
             rename_file(fresh, path, error, error_size);
    }
    free(filling);
    free(fresh);
    return ok;
}
