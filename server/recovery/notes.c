/*
 * notes.c - reads and writes the notes. Except for "bootstrap", a note is an
 * empty file, which needs no block of the disk and cannot be damaged.
 */
#include "server/recovery/notes.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "server/base/files.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"
#include "server/state/level.h"

#define BOOTSTRAP_KIND "pawl-bootstrap-1"
#define INIT_NOTE "init"

static const char *const names[] = {
    [NOTE_REWRITE_LOG] = "raft.db.rewrite",
    [NOTE_REWRITE_STATE] = "state.db.rewrite",
    [NOTE_DIVERGED] = "diverged",
    [NOTE_REJECTED] = "rejected",
};

/* Returns the text for an errno, or NULL if it is 0. Frees path. */
static char *describe(int error, const char *doing, char *path)
{
    char *text = error != 0 ? mem_printf("cannot %s %s: %s", doing, path,
                                         strerror(error))
                            : NULL;

    free(path);
    return text;
}

void notes_write(const char *member_dir, enum note note, struct space *space)
{
    char *path = mem_printf("%s/%s", member_dir, names[note]);
    int error = files_replace(path, "", 0);

    if (files_is_no_space(error) && space != NULL &&
        space_release_reserve(space, "marking a damaged file for repair")) {
        error = files_replace(path, "", 0);
    }
    if (error != 0 && note == NOTE_REJECTED) {
        log_line(LOG_ERROR,
                 "cannot write %s: %s; do not start this member again with "
                 "this data directory",
                 path, strerror(error));
    } else if (error != 0) {
        log_line(LOG_ERROR,
                 "cannot mark the damaged file for repair: %s; free some space "
                 "or check the disk, then start again",
                 strerror(error));
    }
    free(path);
}

bool notes_have(const char *member_dir, enum note note)
{
    char *path = mem_printf("%s/%s", member_dir, names[note]);
    bool exists = files_exist(path);

    smallfile_remove_temporary(path);
    free(path);
    return exists;
}

char *notes_remove(const char *member_dir, enum note note)
{
    char *path = mem_printf("%s/%s", member_dir, names[note]);

    return describe(notes_have(member_dir, note) ? files_remove(path) : 0,
                    "remove", path);
}

int notes_write_level(const char *member_dir, unsigned level)
{
    int error = 0;

    for (unsigned i = LEVEL_FIRST + 1; error == 0 && i <= level; i++) {
        char *path = mem_printf("%s/level-%u", member_dir, i);

        error = files_exist(path) ? 0 : files_replace(path, "", 0);
        free(path);
    }
    return error;
}

bool notes_have_level(const char *member_dir, unsigned level)
{
    char *path = mem_printf("%s/level-%u", member_dir, level);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

char *notes_write_init(const char *member_dir)
{
    char *path = mem_printf("%s/" INIT_NOTE, member_dir);

    return describe(files_replace(path, "", 0), "write", path);
}

/* Unlike notes_have(), this leaves a temporary file, which `pawld --init` may
 * be about to rename. */
bool notes_have_init(const char *member_dir)
{
    char *path = mem_printf("%s/" INIT_NOTE, member_dir);
    bool exists = files_exist(path);

    free(path);
    return exists;
}

char *notes_remove_init(const char *member_dir)
{
    char *path = mem_printf("%s/" INIT_NOTE, member_dir);

    return describe(files_exist(path) ? files_remove(path) : 0, "remove", path);
}

char *notes_write_bootstrap(const char *member_dir, struct bootstrap_note note)
{
    char *path = mem_printf("%s/" BOOTSTRAP_NOTE, member_dir);
    const uint64_t n[] = {note.step, note.cluster_id, (uint64_t)note.revision,
                          note.backup_hash, note.keeps_revisions};

    return describe(smallfile_write(path, BOOTSTRAP_KIND, n, ARRAY_LENGTH(n)),
                    "write", path);
}

char *notes_read_bootstrap(const char *member_dir, struct bootstrap_note *note)
{
    char *path = mem_printf("%s/" BOOTSTRAP_NOTE, member_dir);
    uint64_t n[5] = {0};
    enum smallfile_status st =
        smallfile_read(path, BOOTSTRAP_KIND, n, ARRAY_LENGTH(n));

    *note = (struct bootstrap_note){(enum bootstrap_step)n[0], n[1],
                                    (int64_t)n[2], n[3], n[4] != 0};
    return describe(st == SMALLFILE_FAILED    ? errno
                    : st == SMALLFILE_DAMAGED ? EBADMSG
                                              : 0,
                    "read", path);
}

char *notes_remove_bootstrap(const char *member_dir)
{
    char *path = mem_printf("%s/" BOOTSTRAP_NOTE, member_dir);

    return describe(files_remove(path), "remove", path);
}
