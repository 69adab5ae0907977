/*
 * zone.c - looks for the time zone's file where tzset(3) does.
 */
#include "client/ctl/base/zone.h"

#include <limits.h>
#include <regex.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/base/base.h"

static bool needs_file(const char *zone)
{
    /* These are the names of UTC, and rules such as JST-9 or <+03>-3. */
    static const char pattern[] =
        "^$|(^|/)(UTC|UCT|GMT([+-]?0)?|Greenwich|Universal|Zulu)$|"
        "^([A-Z]{3,}|<.*>)[+-]?[0-9]";
    regex_t regex;
    int code = regcomp(&regex, pattern, REG_EXTENDED | REG_ICASE);

    ASSERT(code == 0);
    code = regexec(&regex, zone, 0, nullptr, 0);
    regfree(&regex);
    return code != 0;
}

int ctl_zone_check(struct ctl *ctl)
{
    const char *tz = getenv("TZ"), *directory = getenv("TZDIR");
    const char *zone = tz != nullptr ? tz + (tz[0] == ':') : "/etc/localtime";
    const char *path = zone;
    char target[PATH_MAX] = "";
    struct stat file;

    if (directory == nullptr || directory[0] == '\0') {
        directory = "/usr/share/zoneinfo";
    }
    if (zone[0] != '/') {
        path = ctl_keep(ctl, mem_printf("%s/%s", directory, zone));
    } else if (strcmp(zone, "/etc/localtime") == 0) {
        zone = readlink(path, target, sizeof(target) - 1) > 0 ? target : "UTC";
    }
    if (!needs_file(zone) || (stat(path, &file) == 0 && S_ISREG(file.st_mode) &&
                              access(path, R_OK) == 0)) {
        return CTL_OK;
    }
    return ctl_error(ctl,
                     "cannot read the time zone '%s' from %s; install tzdata, "
                     "or set TZ to UTC or to a POSIX rule such as JST-9",
                     zone, path);
}
