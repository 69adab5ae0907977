/*
 * directory.c - reads a directory for an import: each file becomes a key.
 */
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/ctl/subcommands/import.h"
#include "proto/base/array.h"

/* Rejects a directory whose path has a symbolic link. Any part of the path may
 * belong to a repository, where a commit can replace it by a link to secrets.
 * root is the real path of the directory. */
static int check_path(struct ctl *ctl, const char *path, const char *root)
{
    for (size_t n = 0; path[n] != '\0';) {
        struct stat s;
        char *part;

        n += 1 + strcspn(path + n + 1, "/"); /* the end of the next name */
        part = ctl_keep(ctl, mem_printf("%.*s", (int)n, path));
        if (lstat(part, &s) == 0 && S_ISLNK(s.st_mode)) {
            return ctl_error(ctl,
                             "nothing was changed: %s is a symbolic link; to "
                             "import the directory %s, use that path",
                             part, root);
        }
    }
    return CTL_OK;
}

/* Rejects a link that leads out of root, or into git's metadata, which may
 * contain credentials. */
static int check_link(struct ctl *ctl, const char *link, const char *root)
{
    size_t n = strlen(root);
    char target[PATH_MAX];
    bool is_below_root;

    if (realpath(link, target) == nullptr) {
        return ctl_error(ctl, "%s: %s", link, strerror(errno));
    }
    is_below_root = strncmp(target, root, n) == 0 && target[n] == '/';
    if (!is_below_root || strstr(target + n, "/.git") != nullptr) {
        return ctl_error(ctl,
                         "nothing was changed: the symbolic link %s points "
                         "outside the imported files, to %s",
                         link, target);
    }
    return CTL_OK;
}

/* Kubernetes keeps the files of a volume in directories such as ..data, and
 * adds a link with the proper name for each file. */
static bool is_ignored(const char *name)
{
    return strncmp(name, ".git", 4) == 0 || strncmp(name, "..", 2) == 0;
}

static const char *why_not_imported(const FTSENT *f)
{
    if (f->fts_errno != 0) {
        return strerror(f->fts_errno);
    }
    /* FTS_DC is a link to a directory that contains the link. */
    return f->fts_info == FTS_DC ? strerror(ELOOP)
                                 : "only regular files can be imported";
}

/* Removes c from the end of ctl->input. Returns false if it is not there. */
static bool strip_last(struct ctl *ctl, char c)
{
    bool has_it = ctl->input_size > 0 && ctl->input[ctl->input_size - 1] == c;

    ctl->input_size -= has_it;
    return has_it;
}

static int add_file(struct ctl *ctl, const FTSENT *f, const char *relative)
{
    struct ctl_import *im = ctl->import;
    struct pawl_kv kv = {};

    if (f->fts_info != FTS_F) {
        return ctl_error(ctl, "%s: %s", f->fts_path, why_not_imported(f));
    }
    if (ctl_import_read_file(ctl, f->fts_path) != CTL_OK) {
        return CTL_FAILED;
    }
    if (ctl->options.strip_newline && strip_last(ctl, '\n')) {
        (void)strip_last(ctl, '\r'); /* git may convert line ends to CRLF */
    }
    kv.key = pawl_text(
        arena_printf(&im->arena, "%s%s", ctl->arguments[1], relative));
    kv.value = pawl_bytes_of(
        arena_copy(&im->arena, ctl->input, ctl->input_size), ctl->input_size);
    ARRAY_PUSH(im->kvs, im->n, im->capacity, kv);
    return CTL_OK;
}

/* Kubernetes updates a volume by replacing its link ..data. That link is held
 * open while the directory is read, so its inode number is not reused. */
static int check_version(struct ctl *ctl, FTSENT *directory)
{
    char *link = ctl_keep(ctl, mem_printf("%s/..data", directory->fts_path));
    struct stat before, now;
    bool is_same;

    if (directory->fts_info == FTS_D) {
        directory->fts_number = open(link, O_PATH | O_NOFOLLOW | O_CLOEXEC);
        return CTL_OK;
    }
    if (directory->fts_number < 0) {
        return CTL_OK;
    }
    is_same = fstat((int)directory->fts_number, &before) == 0 &&
              lstat(link, &now) == 0 && before.st_ino == now.st_ino;
    close((int)directory->fts_number);
    return is_same ? CTL_OK
                   : ctl_error(ctl,
                               "nothing was changed: %s was updated while it "
                               "was read; try again",
                               directory->fts_path);
}

/* Any error fails the import, because --delete would remove the keys of the
 * files that were not read. */
int ctl_import_directory(struct ctl *ctl)
{
    char *roots[] = {ctl->arguments[0], nullptr};
    char root[PATH_MAX];
    FTS *walk;
    FTSENT *f;
    int code;

    if (realpath(roots[0], root) == nullptr) {
        return ctl_error(ctl, "%s: %s", roots[0], strerror(errno));
    }
    code = check_path(ctl, roots[0], root);
    if (code != CTL_OK) {
        return code;
    }
    walk = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, nullptr);
    ASSERT(walk != nullptr); /* fails only without memory */
    for (errno = 0; code == CTL_OK && (f = fts_read(walk)) != nullptr;
         errno = 0) {
        const char *relative = f->fts_path + strlen(roots[0]);

        if (f->fts_level > 0 && is_ignored(f->fts_name)) {
            (void)fts_set(walk, f, FTS_SKIP); /* cannot fail with FTS_SKIP */
        } else if (f->fts_info == FTS_SL) {
            code = check_link(ctl, f->fts_path, root);
            (void)fts_set(walk, f, FTS_FOLLOW); /* cannot fail either */
        } else if (f->fts_info == FTS_D || f->fts_info == FTS_DP) {
            code = check_version(ctl, f);
        } else {
            code = add_file(ctl, f, relative + (relative[0] == '/'));
        }
    }
    if (errno != 0) {
        code = ctl_error(ctl, "%s: %s", roots[0], strerror(errno));
    }
    fts_close(walk);
    return code;
}
