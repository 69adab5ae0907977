/*
 * etcdctl.c - the command line and the exit statuses of etcdctl.
 * `make check-etcdctl` compares them with the real program.
 */
#include "client/ctl/etcdctl.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "proto/base/text.h"

/* The exit statuses of etcdctl. */
enum { ERROR = 1, BAD_CONNECTION = 2, INTERRUPTED = 5, BAD_ARGUMENTS = 128 };

struct convention {
    const char *subcommand;
    int failure;        /* the exit status if a request fails */
    bool has_only_text; /* -w has no effect */
};

static const struct convention usual = {nullptr, ERROR, false};
static const struct convention exceptions[] = {
    {"auth disable", ERROR, true},
    {"auth enable", ERROR, true},
    {"compaction", ERROR, true},
    {"lease keep-alive", BAD_CONNECTION, false},
    {"lease list", BAD_CONNECTION, false},
    {"lease timetolive", BAD_CONNECTION, false},
    {"snapshot save", INTERRUPTED, true},
    {"watch", INTERRUPTED, false},
};

static const struct {
    const char *name;
    const char *flag; /* NULL: not supported */
} variables[] = {
    {"ETCDCTL_AUTH_JWT_TOKEN", nullptr},
    {"ETCDCTL_COMMAND_TIMEOUT", "command-timeout"},
    {"ETCDCTL_DIAL_TIMEOUT", "dial-timeout"},
    {"ETCDCTL_DISCOVERY_SRV", "discovery-srv"},
    {"ETCDCTL_DISCOVERY_SRV_NAME", "discovery-srv-name"},
    {"ETCDCTL_HEX", "hex"},
    {"ETCDCTL_INSECURE_DISCOVERY", "insecure-discovery"},
    {"ETCDCTL_MAX_RECV_BYTES", "max-recv-bytes"},
    {"ETCDCTL_MAX_REQUEST_BYTES", "max-request-bytes"},
    {"ETCDCTL_WRITE_OUT", "write-out"},
};

static const struct convention *convention_of(const struct ctl_subcommand *sub)
{
    char name[CTL_NAME_BYTES];

    ctl_subcommand_name(sub, name);
    for (size_t i = 0; i < ARRAY_LENGTH(exceptions); i++) {
        if (strcmp(exceptions[i].subcommand, name) == 0) {
            return &exceptions[i];
        }
    }
    return &usual;
}

void ctl_etcdctl_check_name(struct ctl_options *o, const char *path)
{
    const char *name = text_file_name(path);

    o->as_etcdutl = strcmp(name, "etcdutl") == 0;
    o->as_etcdctl = o->as_etcdutl || strcmp(name, "etcdctl") == 0;
}

bool ctl_etcdutl_has(const struct ctl_subcommand *sub)
{
    return sub != nullptr && sub->is_local &&
           (strcmp(sub->name, "snapshot") == 0 ||
            strcmp(sub->name, "version") == 0);
}

bool ctl_etcdctl_hoist_word(char **words)
{
    for (size_t i = 0; words[i] != nullptr && strcmp(words[i], "--") != 0;
         i++) {
        char *word = words[i];

        if (word[0] != '-') {
            memmove(words + 1, words, i * sizeof(*words));
            words[0] = word;
            return true;
        }
        i += ctl_flag_needs_value(word) && words[i + 1] != nullptr;
    }
    return false;
}

int ctl_etcdctl_read_variables(struct ctl *ctl)
{
    for (size_t i = 0; i < ARRAY_LENGTH(variables); i++) {
        const char *name = variables[i].name, *value = getenv(name);

        if (value == nullptr || value[0] == '\0' || ctl->options.as_etcdutl) {
            continue;
        }
        if (!ctl->options.as_etcdctl) {
            ctl_say(ctl->err, "Warning: pawlctl ignores %s", name);
        } else if (variables[i].flag == nullptr) {
            return ctl_usage(ctl, nullptr, "%s is not supported", name);
        } else if (!ctl_set_flag(&ctl->options, variables[i].flag, value)) {
            return ctl_usage(ctl, nullptr, "%s: invalid value '%s'", name,
                             value);
        }
    }
    return CTL_OK;
}

void ctl_etcdctl_adjust_options(struct ctl *ctl)
{
    struct ctl_options *o = &ctl->options;
    const char *name = ctl->subcommand->name;

    if (convention_of(ctl->subcommand)->has_only_text) {
        o->format = CTL_SIMPLE;
    }
    if (o->format == CTL_JSON && strcmp(name, "member") != 0) {
        o->hex = false;
    }
    if (o->password != nullptr && o->password[0] == '\0') {
        o->password = nullptr;
    }
    if (o->new_password != nullptr && o->new_password[0] == '\0') {
        o->new_password = nullptr;
    }
    if (o->discovery_srv != nullptr && o->discovery_srv[0] == '\0') {
        o->discovery_srv = nullptr;
    }
    if (o->discovery_srv == nullptr) {
        o->discovery_srv_name = nullptr;
    }
    if (strcmp(name, "elect") == 0 && !o->listen && o->ttl_s == 0) {
        o->ttl_s = 60;
    }
}

int ctl_etcdctl_exit(const struct ctl *ctl, int code)
{
    if (code == CTL_OK || ctl->has_run_command) {
        return code;
    }
    if (ctl->command ==
        nullptr) { /* an unknown subcommand, or an invalid flag */
        return ERROR;
    }
    switch (code) {
    case CTL_USAGE:
        return BAD_ARGUMENTS;
    case CTL_UNAVAILABLE:
    case CTL_FAILED:
    case CTL_NOT_FOUND:
    case CTL_MAYBE_APPLIED:
    case CTL_LOST:
        return convention_of(ctl->subcommand)->failure;
    default:
        return code; /* from a subcommand or a flag that etcdctl lacks */
    }
}
