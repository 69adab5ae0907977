/*
 * ctl.c - the steps that all subcommands share before they connect: argument
 * parsing and usage errors.
 */
#include "client/ctl/base/ctl.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

struct ctl_deferred {
    void (*release)(void *);
    void *object;
    struct ctl_deferred *next;
};

int ctl_exit_of(enum pawl_status status)
{
    switch (status) {
    case PAWL_OK:
        return CTL_OK;
    case PAWL_NOT_FOUND:
        return CTL_NOT_FOUND;
    case PAWL_NOT_ACQUIRED:
        return CTL_NOT_ACQUIRED;
    case PAWL_UNAVAILABLE:
    case PAWL_TIMEOUT:
        return CTL_UNAVAILABLE;
    case PAWL_MAYBE_APPLIED:
        return CTL_MAYBE_APPLIED;
    case PAWL_FENCED:
        return CTL_FENCED;
    case PAWL_LOST:
        return CTL_LOST;
    default:
        return CTL_FAILED;
    }
}

void *ctl_defer(struct ctl *ctl, void (*release)(void *), void *object)
{
    struct ctl_deferred *d = mem_alloc(1, sizeof(*d));

    *d = (struct ctl_deferred){release, object, ctl->deferred};
    ctl->deferred = d;
    return object;
}

void *ctl_keep(struct ctl *ctl, void *memory)
{
    return memory != nullptr ? ctl_defer(ctl, free, memory) : nullptr;
}

void ctl_release(struct ctl *ctl)
{
    for (struct ctl_deferred *d; (d = ctl->deferred) != nullptr; free(d)) {
        ctl->deferred = d->next;
        d->release(d->object);
    }
}

char **ctl_split(struct ctl *ctl, const char *text, const char *separators,
                 size_t *n)
{
    char **words = ctl_keep(ctl, mem_alloc(strlen(text) + 1, sizeof(*words)));
    char *rest = ctl_keep(ctl, mem_strdup(text));

    for (*n = 0; (words[*n] = strtok_r(rest, separators, &rest)) != nullptr;) {
        ++*n;
    }
    return words;
}

const char *ctl_subcommand_name(const struct ctl_subcommand *sub,
                                char name[CTL_NAME_BYTES])
{
    snprintf(name, CTL_NAME_BYTES, "%s%s%s", sub->name,
             sub->subname != nullptr ? " " : "",
             sub->subname != nullptr ? sub->subname : "");
    return name;
}

void ctl_print_usage(FILE *out, const struct ctl_subcommand *sub)
{
    char name[CTL_NAME_BYTES];

    fprintf(out, "usage: pawlctl %s [FLAGS]%s%s\n",
            ctl_subcommand_name(sub, name),
            sub->arguments[0] != '\0' ? " " : "", sub->arguments);
}

int ctl_error(const struct ctl *ctl, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    ctl_vsay(ctl->err, "Error: ", format, ap);
    va_end(ap);
    return CTL_FAILED;
}

int ctl_usage(struct ctl *ctl, const struct ctl_subcommand *sub,
              const char *format, ...)
{
    char name[CTL_NAME_BYTES] = "";
    va_list ap;

    fprintf(ctl->err, "pawlctl: ");
    if (sub != nullptr) {
        fprintf(ctl->err, "%s: ", ctl_subcommand_name(sub, name));
    }
    va_start(ap, format);
    ctl_vsay(ctl->err, "", format, ap);
    va_end(ap);
    if (sub != nullptr) {
        ctl_print_usage(ctl->err, sub);
    }
    ctl_say(ctl->err, "try 'pawlctl %s%s--help'", name,
            sub != nullptr ? " " : "");
    return CTL_USAGE;
}

int ctl_wrong_arguments(struct ctl *ctl)
{
    const struct ctl_subcommand *sub = ctl->subcommand;

    return ctl_usage(ctl, sub, "expected %s",
                     sub->expected != nullptr ? sub->expected
                     : sub->max > 0           ? sub->arguments
                                              : "no arguments");
}

/* An unknown flag is often a negative number, or a flag of the command that the
 * subcommand runs. Returns a clause that explains this, or an empty string. */
static const char *hint_of(const struct ctl_subcommand *sub, const char *error)
{
    if (sub == nullptr || sub->max == 0 ||
        strstr(error, "unknown flag") != error) {
        return "";
    }
    if (strstr(sub->arguments, "-- COMMAND") != nullptr) {
        return "; if the flag belongs to COMMAND, put -- before COMMAND: ... "
               "-- sh -c date";
    }
    return strstr(error, " --") != nullptr
               ? ""
               : "; if it is an argument, put -- before it: ... -- -5";
}

int ctl_parse(struct ctl *ctl, bool is_global, int argc, char **argv)
{
    const struct ctl_subcommand *sub = ctl->subcommand;
    int rest;
    char *error =
        ctl_parse_flags(&ctl->options, sub != nullptr ? sub->flags : nullptr,
                        is_global, argc, argv, &rest);

    if (error != nullptr) {
        ctl_usage(ctl, sub, "%s%s", error, hint_of(sub, error));
        free(error);
        return CTL_USAGE;
    }
    ctl->arguments = argv + rest;
    ctl->n = argc - rest;
    return CTL_OK;
}

int ctl_count_arguments(struct ctl *ctl)
{
    return ctl->n < ctl->subcommand->min || ctl->n > ctl->subcommand->max
               ? ctl_wrong_arguments(ctl)
               : CTL_OK;
}
