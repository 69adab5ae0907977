/*
 * abbreviations.c - expands abbreviated subcommands. etcdctl accepts any
 * unambiguous prefix of a command name. Prefixes are matched against etcdctl's
 * commands rather than pawlctl's, so that adding a subcommand cannot break a
 * script.
 */
#include "client/ctl/abbreviations.h"

#include <string.h>

#include "proto/base/base.h"

/* The commands of etcdctl 3.4 to 3.7. Each list ends with NULL. */
static const char *const names[] = {
    "alarm",  "auth",     "check",       "compaction", "completion",
    "defrag", "del",      "downgrade",   "elect",      "endpoint",
    "get",    "help",     "lease",       "lock",       "make-mirror",
    "member", "migrate",  "move-leader", "options",    "put",
    "role",   "snapshot", "txn",         "user",       "version",
    "watch",  nullptr,
};

static const struct {
    const char *name;
    const char *subnames[8];
} groups[] = {
    {"alarm", {"disarm", "list"}},
    {"auth", {"disable", "enable", "status"}},
    {"completion", {"bash", "fish", "powershell", "zsh"}},
    {"endpoint", {"hashkv", "health", "status"}},
    {"lease", {"grant", "keep-alive", "list", "revoke", "timetolive"}},
    {"member", {"add", "list", "promote", "remove", "update"}},
    {"role",
     {"add", "delete", "get", "grant-permission", "list", "revoke-permission"}},
    {"snapshot", {"restore", "save", "status"}},
    {"user",
     {"add", "delete", "get", "grant-role", "list", "passwd", "revoke-role"}},
};

/* Returns the only word of the list that begins with prefix, or else prefix. */
static const char *expand(const char *prefix, const char *const *list)
{
    const char *found = nullptr;
    size_t n_found = 0;

    for (; *list != nullptr; list++) {
        if (strncmp(*list, prefix, strlen(prefix)) == 0) {
            found = *list;
            n_found++;
        }
    }
    return n_found == 1 ? found : prefix;
}

struct ctl_words ctl_expand_abbreviations(const char *name, const char *subname)
{
    struct ctl_words w = {expand(name, names), subname};

    if (subname == nullptr) {
        return w;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(groups); i++) {
        if (strcmp(groups[i].name, w.name) == 0) {
            w.subname = expand(subname, groups[i].subnames);
        }
    }
    return w;
}
