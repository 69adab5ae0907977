/*
 * markers.c - reads and writes the marker files. Except for "bootstrap", a
 * marker is an empty file, which needs no block of the disk and cannot be
 * corrupt.
 */
#include "server/recovery/markers.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/state/level.h"

#define BOOTSTRAP_KIND "pawl-bootstrap-1"
#define INIT_MARKER "init"

static const char *const names[] = {
    [MARKER_REWRITE_LOG] = "raft.db.rewrite",
    [MARKER_REWRITE_STATE] = "state.db.rewrite",
    [MARKER_DIVERGED] = "diverged",
    [MARKER_REJECTED] = "rejected",
};

/* Returns the text for an errno, or NULL if it is 0. Frees path. */
static char *describe(int error, const char *operation, char *path)
{
    char *text = error != 0 ? mem_printf("cannot %s %s: %s", operation, path,
                                         strerror(error))
                            : nullptr;

    free(path);
    return text;
}

void markers_write(const char *member_dir, enum marker marker,
                   struct space *space)
{
    char *path = mem_printf("%s/%s", member_dir, names[marker]);
    int error = files_replace(path, "", 0);

    if (files_is_no_space(error) && space != nullptr &&
        space_release_reserve(space, "marking a corrupt file for repair")) {
        error = files_replace(path, "", 0);
    }
    if (error != 0 && marker == MARKER_REJECTED) {
        log_line(LOG_ERROR,
                 "cannot write %s: %s; do not start this member again with "
                 "this data directory",
                 path, strerror(error));
    } else if (error != 0) {
        log_line(LOG_ERROR,
                 "cannot mark the corrupt file for repair: %s; free some space "
                 "or check the disk, then restart",
                 strerror(error));
    }
    free(path);
}

bool markers_have(const char *member_dir, enum marker marker)
{
    char *path = mem_printf("%s/%s", member_dir, names[marker]);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

char *markers_remove(const char *member_dir, enum marker marker)
{
    char *path = mem_printf("%s/%s", member_dir, names[marker]);

    return describe(markers_have(member_dir, marker) ? files_remove(path) : 0,
                    "remove", path);
}

int markers_write_level(const char *member_dir, unsigned level)
{
    int error = 0;

    for (unsigned i = LEVEL_FIRST + 1; error == 0 && i <= level; i++) {
        char *path = mem_printf("%s/level-%u", member_dir, i);

        error = files_exist(path) ? 0 : files_replace(path, "", 0);
        free(path);
    }
    return error;
}

bool markers_have_level(const char *member_dir, unsigned level)
{
    char *path = mem_printf("%s/level-%u", member_dir, level);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

char *markers_write_init(const char *member_dir)
{
    char *path = mem_printf("%s/" INIT_MARKER, member_dir);

    return describe(files_replace(path, "", 0), "write", path);
}

/*
 * Unlike markers_have(), this does not remove a temporary file, which `pawld
 * --init` may be about to rename.
 */
bool markers_have_init(const char *member_dir)
{
    char *path = mem_printf("%s/" INIT_MARKER, member_dir);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

char *markers_remove_init(const char *member_dir)
{
    char *path = mem_printf("%s/" INIT_MARKER, member_dir);

    return describe(files_exist(path) ? files_remove(path) : 0, "remove", path);
}

char *markers_write_bootstrap(const char *member_dir,
                              struct bootstrap_marker marker)
{
    char *path = mem_printf("%s/" BOOTSTRAP_MARKER, member_dir);
    const uint64_t n[] = {marker.step, marker.cluster_id,
                          (uint64_t)marker.revision, marker.backup_hash,
                          marker.skip};

    return describe(smallfile_write(path, BOOTSTRAP_KIND, n, ARRAY_LENGTH(n)),
                    "write", path);
}

char *markers_read_bootstrap(const char *member_dir,
                             struct bootstrap_marker *marker)
{
    char *path = mem_printf("%s/" BOOTSTRAP_MARKER, member_dir);
    uint64_t n[5] = {};
    enum smallfile_status st =
        smallfile_read(path, BOOTSTRAP_KIND, n, ARRAY_LENGTH(n));

    *marker = (struct bootstrap_marker){(enum bootstrap_step)n[0], n[1],
                                        (int64_t)n[2], n[3],
                                        (enum bootstrap_skip)n[4]};
    return describe(st == SMALLFILE_FAILED    ? errno
                    : st == SMALLFILE_CORRUPT ? EBADMSG
                                              : 0,
                    "read", path);
}

char *markers_remove_bootstrap(const char *member_dir)
{
    char *path = mem_printf("%s/" BOOTSTRAP_MARKER, member_dir);

    return describe(files_remove(path), "remove", path);
}
