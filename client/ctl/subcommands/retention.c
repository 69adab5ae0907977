/*
 * retention.c - retention add, retention compact, retention remove, retention
 * list.
 */
#include "client/ctl/subcommands/retention.h"

#include <inttypes.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"

/* 'retention add' looks at this many keys for one with a lease. */
#define INSPECTED_KEYS_MAX 10000

typedef Pawl__V1__RetentionResponse response;

static const char *prefix_text(struct ctl *ctl, ProtobufCBinaryData prefix)
{
    char *text;
    size_t size;
    FILE *out = ctl_memstream(&text, &size);

    ctl_print_escaped(out, ctl_bytes_of(prefix));
    fclose(out);
    return ctl_keep(ctl, text);
}

void ctl_print_uncompacted_prefixes(struct ctl *ctl, int64_t revision)
{
    response *r;
    enum pawl_status st = ctl_call(ctl->pawl, "Retention/List", nullptr, &r);

    fflush(ctl->out);
    if (st == PAWL_UNSUPPORTED) {
        return; /* etcd and older members retain nothing */
    }
    if (st != PAWL_OK) {
        ctl_say(ctl->err, "Warning: cannot list the retained prefixes: %s",
                pawl_error(ctl->pawl));
        return;
    }
    for (size_t i = 0; i < r->n_prefixes; i++) {
        if (r->prefixes[i]->oldest_revision < revision) {
            fprintf(ctl->err,
                    "The older history of %s is retained. To erase it too, run "
                    "'pawlctl retention compact PREFIX %" PRId64 "'.\n",
                    prefix_text(ctl, r->prefixes[i]->prefix), revision);
        }
    }
    pawl_free(r);
}

/* ---- add ----------------------------------------------------------------- */

/* Keys with a lease are mostly locks and registrations, which change often. */
static void warn_of_leases(struct ctl *ctl)
{
    const struct pawl_get_options o = {
        .prefix = true, .keys_only = true, .limit = INSPECTED_KEYS_MAX};
    struct pawl_get_result *r;

    if (pawl_get(ctl->pawl, pawl_text(ctl->arguments[0]), &o, &r) != PAWL_OK) {
        return; /* the prefix is retained, whatever its keys are */
    }
    for (size_t i = 0; i < r->n_kvs; i++) {
        if (r->kvs[i].lease != 0) {
            fprintf(ctl->err,
                    "Warning: the key %s has a lease. Locks and other keys "
                    "that change often use up the space for retained history; "
                    "keep them outside the prefix.\n",
                    prefix_text(ctl, ctl_binary_of(r->kvs[i].key)));
            break;
        }
    }
    pawl_free(r);
}

/* Sends the request, or one of the arguments if it is NULL, and prints a
 * sentence that ends with text. *compacted gets the compacted revision of the
 * cluster. */
static int change(struct ctl *ctl, const void *request, const char *text,
                  int64_t *compacted)
{
    response *r = nullptr;
    enum pawl_status st =
        request != nullptr
            ? ctl_call(ctl->pawl, ctl->subcommand->method, request, &r)
            : ctl_call_words(ctl->pawl, ctl->subcommand->method, ctl->arguments,
                             &r);
    int code;

    *compacted = r != nullptr ? r->compact_revision : 0;
    if (st == PAWL_UNSUPPORTED) {
        ctl_error(ctl, "the server cannot retain history; upgrade all members "
                       "to pawl 1.4.0 or later");
        return ctl_exit_of(st);
    }
    code = ctl_report_with(ctl, st, ctl_plain_message, r,
                           "The history of %s %s\n", ctl->arguments[0], text);
    fflush(ctl->out);
    return code;
}

static int run_add(struct ctl *ctl)
{
    int code = change(ctl, nullptr, "is retained", &(int64_t){});

    if (code == CTL_OK) {
        warn_of_leases(ctl);
    }
    return code;
}

/* ---- compact and remove -------------------------------------------------- */

static int prepare_compact(struct ctl *ctl)
{
    return ctl_parse_history_point(ctl->arguments[1], &ctl->options.to)
               ? CTL_OK
               : ctl_usage(ctl, ctl->subcommand,
                           "'%s' is not " CTL_HISTORY_POINT_SYNTAX,
                           ctl->arguments[1]);
}

/* Looks up the revision of a time. A time before the history stands for its
 * oldest revision, so that a job with a fixed age succeeds from the start. */
static enum pawl_status find_revision(struct ctl *ctl)
{
    struct ctl_history_point *to = &ctl->options.to;
    struct pawl_history_result *r = nullptr;

    if (to->time_s != 0 &&
        pawl_history(ctl->pawl, pawl_text(ctl->arguments[0]),
                     &(struct pawl_history_options){.limit = 1},
                     &r) == PAWL_OK &&
        to->time_s < r->compact_time_s) {
        *to = (struct ctl_history_point){.revision = r->compact_revision};
    }
    pawl_free(r);
    return ctl_find_revision(ctl, to);
}

static int run_compact(struct ctl *ctl)
{
    Pawl__V1__CompactRetentionRequest m =
        PAWL__V1__COMPACT_RETENTION_REQUEST__INIT;
    enum pawl_status st = find_revision(ctl);
    int64_t compacted;
    int code;

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    m.prefix = ctl_binary_of(pawl_text(ctl->arguments[0]));
    m.revision = ctl->options.to.revision;
    code = change(
        ctl, &m,
        ctl_keep(ctl, mem_printf("before revision %" PRId64 " is not retained",
                                 m.revision)),
        &compacted);
    if (code == CTL_OK && compacted < m.revision) {
        fprintf(ctl->err,
                "The cluster still keeps the history of all keys from revision "
                "%" PRId64 " on. To erase it now, run 'pawlctl compaction "
                "%" PRId64 "'.\n",
                MAX(compacted, 1), m.revision);
    }
    return code;
}

static int run_remove(struct ctl *ctl)
{
    int64_t compacted;
    int code = change(ctl, nullptr, "is no longer retained", &compacted);

    if (code == CTL_OK) {
        fprintf(ctl->err,
                "The cluster still keeps the history of all keys from revision "
                "%" PRId64 " on. To erase it now, run 'pawlctl compaction "
                "REVISION'.\n",
                MAX(compacted, 1));
    }
    return code;
}

/* ---- list ---------------------------------------------------------------- */

static void describe_prefix(struct ctl_printer *p, const void *result)
{
    const Pawl__V1__RetainedPrefix *r = result;
    const struct ctl_field fields[] = {
        {"prefix", "PREFIX", CTL_BYTES(ctl_bytes_of(r->prefix))},
        {"size", "SIZE", CTL_SIZE(r->size), .json = CTL_ALWAYS},
        {"oldest_revision", "OLDEST REVISION", CTL_NUMBER(r->oldest_revision)},
        {"oldest_time", "OLDEST TIME", CTL_TIME(r->oldest_time)},
        {},
    };

    ctl_record(p, fields, nullptr);
}

static void describe_list(struct ctl_printer *p, const void *result)
{
    const response *r = result;
    const struct ctl_field more[] = {
        {"prefixes", nullptr,
         CTL_MESSAGES(r->prefixes, r->n_prefixes, describe_prefix),
         .json = CTL_ALWAYS},
        {},
    };

    if (p->format == CTL_SIMPLE && !p->options->hex) {
        p->format = CTL_TABLE;
    }
    ctl_message(p, r, more, "{prefixes}");
}

const struct ctl_subcommand ctl_retention_subcommands[] = {
    {"retention", "add", "PREFIX", "keep the history of a prefix",
     "Compactions no longer remove the history of the keys under PREFIX.\n"
     "PREFIX must not overlap another retained prefix. Repeating the\n"
     "command changes nothing.\n\n"
     "The first use raises the cluster's feature level to 2, after which no\n"
     "member can be downgraded below 1.4.0. It requires that all voters are\n"
     "running and upgraded, and that no older read replica is connected.\n",
     .min = 1, .max = 1, .expected = "a prefix", .method = "Retention/Add",
     .run = run_add},
    {"retention", "compact", "PREFIX REVISION",
     "discard a prefix's older history",
     "The history then begins at REVISION, which may also be a time, such as\n"
     "365d or 2026-01-31. An old value stays readable until the cluster is\n"
     "compacted past it too; see 'pawlctl compaction'. Exits with 3 if\n"
     "PREFIX is not retained.\n",
     .min = 2, .max = 2, .expected = "a prefix and a revision",
     .method = "Retention/Compact", .prepare = prepare_compact,
     .run = run_compact},
    {"retention", "remove", "PREFIX", "stop keeping the history of a prefix",
     "Immediately discards the history of PREFIX before the cluster's last\n"
     "compaction. The current keys stay. Exits with 3 if PREFIX is not\n"
     "retained.\n",
     .min = 1, .max = 1, .expected = "a prefix", .method = "Retention/Remove",
     .run = run_remove},
    {"retention", "list", "", "list the retained prefixes",
     "Prints the size of each prefix's history, and where it begins.\n",
     .method = "Retention/List", .describe = describe_list},
    {},
};
