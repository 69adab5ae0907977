/*
 * replace.c - the renames that put a new file in place.
 */
#include "server/recovery/replace.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/base/logger.h"

#define DRAFT ".repairing"
#define COMPLETE ".repaired"

static void drop_files(const char *path, const char *stage)
{
    static const char *const suffixes[] = {"", "-wal", "-journal"};

    for (size_t i = 0; i < ARRAY_LENGTH(suffixes); i++) {
        char *name = mem_printf("%s%s%s", path, stage, suffixes[i]);

        files_remove_unsynced(name);
        free(name);
    }
}

/* Rename a file if it exists. A failure to check that is an error, because
 * SQLite would apply a WAL that stays behind to the next file with the same
 * name. */
static char *move(const char *from, const char *to)
{
    bool exists;
    int error = files_check_exists(from, &exists);

    if (error == 0 && exists) {
        error = files_rename(from, to);
    }
    return error != 0 ? mem_printf("cannot rename %s to %s: %s", from, to,
                                   strerror(error))
                      : nullptr;
}

char *replace_begin(const char *path)
{
    replace_cancel(path);
    return mem_printf("%s" DRAFT, path);
}

void replace_cancel(const char *path)
{
    drop_files(path, DRAFT);
    drop_files(path, COMPLETE);
}

char *replace_write_log(struct raft_store_options options,
                        const struct raft_store_content *log)
{
    const char *path = options.path;
    char *draft = replace_begin(path), *error = nullptr, why[512];
    struct raft_store *store;

    options.path = draft;
    options.create = true;
    /* A minimal WAL is enough, because the draft is written only once. */
    options.wal_pages = 1;
    if (raft_store_open(&options, &store, why, sizeof(why)) != RAFT_STORE_OK) {
        error = mem_strdup(why);
    } else if (raft_store_fill(store, log) != RAFT_STORE_OK ||
               raft_store_checkpoint(store, true) != RAFT_STORE_OK) {
        error = mem_strdup(raft_store_error(store));
    }
    raft_store_close(store);
    if (error != nullptr) {
        replace_cancel(path);
    }
    free(draft);
    return error;
}

static char *put_in_place(const char *complete, const char *path)
{
    char *error = replace_quarantine(path);

    return error != nullptr ? error : move(complete, path);
}

char *replace_commit(const char *path)
{
    char *draft = mem_printf("%s" DRAFT, path);
    char *complete = mem_printf("%s" COMPLETE, path);
    char *error = move(draft, complete);

    if (error == nullptr) {
        drop_files(path, DRAFT); /* removes its checkpointed WAL */
        error = put_in_place(complete, path);
    }
    free(draft);
    free(complete);
    return error;
}

char *replace_overwrite(const char *path)
{
    char *draft = mem_printf("%s" DRAFT, path);
    char *wal = mem_printf("%s-wal", path);
    bool exists;
    int error = files_check_exists(draft, &exists);

    if (exists && (error = files_remove(path)) == 0) {
        error = files_remove(wal);
    }
    free(draft);
    free(wal);
    if (error != 0) {
        return mem_printf("cannot replace %s: %s", path, strerror(error));
    }
    return exists ? replace_commit(path) : nullptr;
}

char *replace_recover(const char *path)
{
    char *complete = mem_printf("%s" COMPLETE, path), *error = nullptr;

    /*
     * Remove a leftover draft, which may be large: the repair may not be tried
     * again.
     */
    drop_files(path, DRAFT);
    if (files_exist(path)) {
        drop_files(path, COMPLETE);
    } else if (files_exist(complete)) {
        error = put_in_place(complete, path);
    }
    free(complete);
    return error;
}

char *replace_quarantine(const char *path)
{
    char *wal = mem_printf("%s-wal", path);
    bool has_file = files_exist(path);
    char *target = nullptr, *target_wal = nullptr, *error;
    unsigned i = 0;

    do {
        free(target);
        free(target_wal);
        target = mem_printf("%s.corrupt-%u", path, ++i);
        target_wal = mem_printf("%s-wal", target);
    } while (files_exist(has_file ? target : target_wal));
    error = move(path, target);
    error = error != nullptr ? error : move(wal, target_wal);
    if (error == nullptr && has_file) {
        log_line(LOG_WARN, "quarantined the corrupt file as %s", target);
    }
    free(wal);
    free(target);
    free(target_wal);
    return error;
}
