/*
 * backups.c - names the backups of a directory, and removes the old ones.
 */
#include "client/ctl/backups.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"

#define NAME_FORMAT "pawl-%Y%m%dT%H%M%SZ.db"

void ctl_backups_new_name(char name[CTL_BACKUP_NAME_BYTES])
{
    time_t now = time(NULL);
    struct tm tm;

    strftime(name, CTL_BACKUP_NAME_BYTES, NAME_FORMAT, gmtime_r(&now, &tm));
}

/* strptime() accepts more than strftime() writes, so do both. */
static int has_backup_name(const struct dirent *e)
{
    char name[CTL_BACKUP_NAME_BYTES];
    struct tm tm = {0};

    return strptime(e->d_name, NAME_FORMAT, &tm) != NULL &&
           strftime(name, sizeof(name), NAME_FORMAT, &tm) > 0 &&
           strcmp(name, e->d_name) == 0;
}

static bool is_regular_file(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0 && S_ISREG(st.st_mode);
}

static bool remove_backup(struct ctl *ctl, const char *path)
{
    if (unlink(path) != 0 && errno != ENOENT) { /* another run was first */
        fprintf(ctl->err, "Error: cannot remove the old backup %s: %s\n", path,
                strerror(errno));
        return false;
    }
    if (ctl_is_for_people(&ctl->options)) {
        fprintf(ctl->out, "Removed %s\n", path);
    }
    return true;
}

int ctl_backups_remove_old(struct ctl *ctl, const char *directory,
                           const char *newest, int64_t keep)
{
    struct dirent **entries;
    int n = scandir(directory, &entries, has_backup_name, alphasort);
    int64_t n_found = 1; /* the newest */
    int code = CTL_OK;

    if (n < 0) {
        fprintf(ctl->err, "Error: cannot list the old backups in %s: %s\n",
                directory, strerror(errno));
        return CTL_FAILED;
    }
    for (int i = n - 1; i >= 0; i--) {
        char *path = mem_printf("%s/%s", directory, entries[i]->d_name);

        if (strcmp(entries[i]->d_name, newest) < 0 && is_regular_file(path)) {
            n_found++;
            if (n_found > keep && !remove_backup(ctl, path)) {
                code = CTL_FAILED;
            }
        }
        free(path);
        free(entries[i]);
    }
    free(entries);
    return code;
}
