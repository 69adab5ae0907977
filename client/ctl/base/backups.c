/*
 * backups.c - backup file names, and the retention of old backups.
 */
#include "client/ctl/base/backups.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/array.h"
#include "proto/etcdfile/etcdfile.h"

#define NAME_FORMAT "pawl-%Y%m%dT%H%M%SZ.db"

void ctl_backups_new_name(char name[CTL_BACKUP_NAME_BYTES])
{
    time_t now = time(nullptr);
    struct tm tm;

    strftime(name, CTL_BACKUP_NAME_BYTES, NAME_FORMAT, gmtime_r(&now, &tm));
}

/* strptime() accepts more than strftime() writes, so the name is parsed,
 * formatted again and compared. */
static int has_backup_name(const struct dirent *e)
{
    char name[CTL_BACKUP_NAME_BYTES];
    struct tm tm = {};

    return strptime(e->d_name, NAME_FORMAT, &tm) != nullptr &&
           strftime(name, sizeof(name), NAME_FORMAT, &tm) > 0 &&
           strcmp(name, e->d_name) == 0;
}

static bool remove_backup(struct ctl *ctl, const char *path)
{
    /*
     * A missing file is not an error, because another run may have removed it.
     */
    if (unlink(path) != 0 && errno != ENOENT) {
        ctl_error(ctl, "cannot remove the old backup %s: %s", path,
                  strerror(errno));
        return false;
    }
    if (ctl_is_human_readable(&ctl->options)) {
        fprintf(ctl->out, "Removed %s\n", path);
    }
    return true;
}

/*
 * Returns false, and prints an error, if a backup has a lower revision than an
 * older backup. All backups are compared, not only the last two. Every run
 * therefore fails until an operator intervenes, even if the cluster has passed
 * the old revision by then. A file whose revision cannot be read is skipped.
 */
static bool revisions_are_monotonic(struct ctl *ctl, char *const *paths,
                                    size_t n)
{
    const char *highest_path = nullptr;
    int64_t highest = 0;

    for (size_t i = 0; i < n; i++) {
        int64_t revision = etcdfile_peek(paths[i]).revision;

        if (revision >= highest) {
            highest = revision;
            highest_path = paths[i];
        } else if (revision != 0) {
            ctl_error(
                ctl,
                "the store's revision went backwards: %s has revision %" PRId64
                ", but the newer backup %s has revision %" PRId64
                ". The cluster may have lost its data, so no backup was "
                "removed.\n"
                "If data was lost, restore %s (pawld --restore-from), and "
                "delete the backups that were saved between that backup and "
                "the restore. If the current data is correct, move that backup "
                "and all older ones to another directory.",
                highest_path, highest, paths[i], revision, highest_path);
            return false;
        }
    }
    return true;
}

/* Returns true if paths[0] records a cluster id that no later backup has. */
static bool is_last_of_cluster(char *const *paths, size_t n)
{
    uint64_t id = etcdfile_peek(paths[0]).cluster_id;
    size_t i = 1;

    while (id != 0 && i < n && etcdfile_peek(paths[i]).cluster_id != id) {
        i++;
    }
    return id != 0 && i == n;
}

int ctl_backups_remove_old(struct ctl *ctl, const char *directory,
                           const char *newest, int64_t keep)
{
    const char *newest_path =
        ctl_keep(ctl, mem_printf("%s/%s", directory, newest));
    /* The newest backup shows who owns this writer's files. On NFS, that may
     * not be the user of this process. */
    struct stat parent, own;
    struct dirent **entries;
    int n_entries =
        stat(directory, &parent) == 0 && lstat(newest_path, &own) == 0
            ? scandir(directory, &entries, has_backup_name, alphasort)
            : -1;
    char **paths = nullptr; /* the backups up to the newest, in order */
    size_t n = 0;
    bool may_remove, ok;

    if (n_entries < 0) {
        return ctl_error(ctl, "cannot list the old backups in %s: %s",
                         directory, strerror(errno));
    }
    for (int i = 0; i < n_entries; i++) {
        char *path =
            ctl_keep(ctl, mem_printf("%s/%s", directory, entries[i]->d_name));
        struct stat st;
        bool is_backup = strcmp(entries[i]->d_name, newest) <= 0 &&
                         lstat(path, &st) == 0 && S_ISREG(st.st_mode);

        /* Another user's files must not displace the real backups. */
        if (is_backup && (parent.st_mode & S_IWOTH) != 0 &&
            st.st_uid != own.st_uid) {
            ctl_say(ctl->err,
                    "Warning: ignoring %s, because it belongs to user %u and "
                    "everyone can write to its directory",
                    path, (unsigned)st.st_uid);
        } else if (is_backup) {
            ARRAY_APPEND(paths, n, path);
        }
        free(entries[i]);
    }
    free(entries);
    ok = may_remove = revisions_are_monotonic(ctl, paths, n);
    for (size_t i = 0; may_remove && i < n && (int64_t)(n - i) > keep; i++) {
        if (is_last_of_cluster(paths + i, n - i)) {
            ctl_say(ctl->err,
                    "Warning: keeping %s, the last backup of a cluster with "
                    "another ID; delete it if the current data is correct",
                    paths[i]);
        } else {
            ok = remove_backup(ctl, paths[i]) && ok;
        }
    }
    free(paths);
    return ok ? CTL_OK : CTL_FAILED;
}
