/*
 * kv.c - put, get, del.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"

/* This limit for a value is higher than the limit of any server. */
#define STDIN_BYTES_MAX ((size_t)64 << 20)
#define RANGE_WARNING_S 2 /* as in etcdctl 3.7 */

/* ---- put ----------------------------------------------------------------- */

int ctl_read_input(struct ctl *ctl, FILE *in, const char *name,
                   size_t bytes_max)
{
    struct buffer b = {};
    size_t n;

    if (isatty(fileno(in))) {
        fprintf(ctl->err, "Reading from standard input; press Ctrl-D on an "
                          "empty line to finish.\n");
    }
    do {
        buffer_reserve(&b, BUFSIZ);
        n = fread(b.data + b.size, 1, BUFSIZ, in);
        b.size += n;
    } while (n == BUFSIZ && b.size < bytes_max);
    ctl->input = (char *)b.data;
    ctl->input_size = b.size;
    if (n == BUFSIZ || ferror(in)) {
        return ctl_error(ctl, "%s: %s", name,
                         strerror(n == BUFSIZ ? EFBIG : errno));
    }
    return CTL_OK;
}

struct pawl_put_options ctl_put_options(const struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;

    return (struct pawl_put_options){
        .lease = o->lease,
        .prev_kv = o->prev_kv,
        .ignore_value = o->ignore_value,
        .ignore_lease = o->ignore_lease,
        .fence = ctl_fence(ctl),
    };
}

static int prepare_put(struct ctl *ctl)
{
    int code;

    if (ctl->options.ignore_value && ctl->n == 2) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--ignore-value cannot be used with a value");
    }
    if (ctl->options.key_ttl_s != 0 &&
        (ctl->options.lease != 0 || ctl->options.ignore_lease)) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--ttl cannot be used with --lease or --ignore-lease");
    }
    if (ctl->n == 2 &&
        (ctl->options.as_etcdctl || strcmp(ctl->arguments[1], "-") != 0)) {
        ctl->input = mem_strdup(ctl->arguments[1]);
        ctl->input_size = strlen(ctl->input);
        return CTL_OK;
    }
    if (ctl->options.ignore_value) {
        return CTL_OK;
    }
    code = ctl_read_input(ctl, stdin, "standard input", STDIN_BYTES_MAX);
    /* Reject empty input, so that a failed command earlier in a shell pipeline
     * does not overwrite the value. */
    if (code == CTL_OK && ctl->input_size == 0) {
        return ctl_usage(ctl, ctl->subcommand,
                         "standard input is empty; to store an empty value, "
                         "pass '' as VALUE");
    }
    return code;
}

static int run_put(struct ctl *ctl)
{
    struct pawl_put_options options = ctl_put_options(ctl);
    struct pawl_bytes key = pawl_text(ctl->arguments[0]),
                      value = pawl_bytes_of(ctl->input, ctl->input_size);
    int64_t ttl_s = ctl->options.key_ttl_s;
    struct pawl_put_result *r;
    enum pawl_status st =
        ttl_s != 0
            ? pawl_put_with_ttl(ctl->pawl, key, value, ttl_s, &options, &r)
            : pawl_put(ctl->pawl, key, value, &options, &r);

    return ctl_report(ctl, st, ctl_put_result, r);
}

/* ---- get ----------------------------------------------------------------- */

int ctl_check_range(struct ctl *ctl)
{
    if ((ctl->n == 2) + ctl->options.prefix + ctl->options.from_key > 1) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "only one of END, --prefix and --from-key can be given");
    }
    return CTL_OK;
}

struct pawl_bytes ctl_range_end(const struct ctl *ctl)
{
    return pawl_text(ctl->n == 2 ? ctl->arguments[1] : "");
}

enum pawl_status ctl_find_revision(struct ctl *ctl,
                                   struct ctl_history_point *point)
{
    struct pawl_revision_result *r = nullptr;
    enum pawl_status st =
        point->time_s != 0
            ? pawl_key_revision_at(ctl->pawl, pawl_text(ctl->arguments[0]),
                                   point->time_s, &r)
            : PAWL_OK;

    point->revision = r != nullptr ? r->revision : point->revision;
    pawl_free(r);
    return st;
}

struct pawl_get_options ctl_get_options(const struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    /* Without an order, the limit would be applied before the sort, as it is
     * with etcdctl. */
    bool needs_order = !o->as_etcdctl && o->sort_by != PAWL_SORT_BY_KEY &&
                       o->order == PAWL_ORDER_DEFAULT;

    return (struct pawl_get_options){
        .end = ctl_range_end(ctl),
        .prefix = o->prefix,
        .from_key = o->from_key,
        .serializable = o->serializable,
        .keys_only = o->keys_only,
        .count_only = o->count_only,
        .limit = o->limit,
        .revision = o->at.revision != 0 ? o->at.revision : o->revision,
        .order = needs_order ? PAWL_ORDER_ASCEND : o->order,
        .sort_by = o->sort_by,
        .min_mod_revision = o->min_mod_revision,
        .max_mod_revision = o->max_mod_revision,
        .min_create_revision = o->min_create_revision,
        .max_create_revision = o->max_create_revision,
        /* Not a filter: read locally, at this revision or a later one. */
        .min_revision = o->min_revision,
    };
}

static int prepare_get(struct ctl *ctl)
{
    if (ctl_check_range(ctl) != CTL_OK) {
        return CTL_USAGE;
    }
    if (ctl->options.revision != 0 &&
        (ctl->options.at.revision != 0 || ctl->options.at.time_s != 0)) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--at cannot be used with --rev");
    }
    if (ctl->options.keys_only && ctl->options.print_value_only) {
        return ctl_usage(ctl, ctl->subcommand,
                         "--keys-only cannot be used with --print-value-only");
    }
    return CTL_OK;
}

static bool print_chunk(void *context, const struct pawl_get_result *chunk)
{
    struct ctl *ctl = context;

    ctl_print(ctl->out, &ctl->options, ctl_get_result, chunk);
    return !ferror(ctl->out);
}

static int run_get(struct ctl *ctl)
{
    enum pawl_status st = ctl_find_revision(ctl, &ctl->options.at);
    struct pawl_get_options options = ctl_get_options(ctl);
    struct pawl_bytes key = pawl_text(ctl->arguments[0]);
    struct pawl_get_result *r;

    if (st == PAWL_OK && !ctl->options.stream) {
        st = pawl_get(ctl->pawl, key, &options, &r);
        return ctl_report(ctl, st, ctl_get_result, r);
    }
    if (st == PAWL_OK) {
        st = pawl_get_stream(ctl->pawl, key, &options, print_chunk, ctl);
    }
    return ctl_finish(ctl, st);
}

/* ---- del ----------------------------------------------------------------- */

struct pawl_delete_options ctl_delete_options(const struct ctl *ctl)
{
    return (struct pawl_delete_options){
        .end = ctl_range_end(ctl),
        .prefix = ctl->options.prefix,
        .from_key = ctl->options.from_key,
        .prev_kv = ctl->options.prev_kv,
        .all_keys = ctl->options.all_keys || ctl->options.as_etcdctl,
        .fence = ctl_fence(ctl),
    };
}

int ctl_check_all_keys(struct ctl *ctl, const char *prefix)
{
    if (prefix[0] == '\0' && !ctl->options.all_keys) {
        return ctl_usage(ctl, ctl->subcommand,
                         "the empty prefix selects all keys; if that is "
                         "intended, add --all-keys");
    }
    return CTL_OK;
}

/* As with rm, `del a b` looks as if it deleted two keys. */
static int check_end(struct ctl *ctl)
{
    if (!ctl->options.as_etcdctl) {
        return ctl_usage(ctl, ctl->subcommand,
                         "with END, all keys from KEY up to END are deleted; "
                         "if that is intended, add --range");
    }
    fputs("Warning: all keys from ", ctl->err);
    ctl_print_quoted(ctl->err, pawl_text(ctl->arguments[0]));
    fputs(" up to ", ctl->err);
    ctl_print_quoted(ctl->err, pawl_text(ctl->arguments[1]));
    fprintf(ctl->err,
            " will be deleted in %d seconds; press Ctrl-C to cancel, or add "
            "--range to skip the wait\n",
            RANGE_WARNING_S);
    sleep(RANGE_WARNING_S);
    return CTL_OK;
}

static int prepare_del(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    int code = ctl_check_range(ctl);

    if (code == CTL_OK && (o->prefix || o->from_key) && !o->as_etcdctl) {
        code = ctl_check_all_keys(ctl, ctl->arguments[0]);
    }
    if (code == CTL_OK && ctl->n == 2 && !o->range) {
        code = check_end(ctl);
    }
    return code;
}

static int run_del(struct ctl *ctl)
{
    struct pawl_delete_options options = ctl_delete_options(ctl);
    struct pawl_delete_result *r;
    enum pawl_status st =
        pawl_delete(ctl->pawl, pawl_text(ctl->arguments[0]), &options, &r);

    return ctl_report(ctl, st, ctl_delete_result, r);
}

const struct ctl_subcommand ctl_kv_subcommands[] = {
    {"put", nullptr, "KEY [VALUE]", "set the value of a key",
     "If VALUE is omitted or is -, the value is read from standard input\n"
     "until end of file; empty input is rejected. Put -- before a value\n"
     "that begins with a dash.\n\n"
     "--ttl attaches the key to a new lease, which nothing renews. A later\n"
     "put without --ttl removes the expiry, unless it has --ignore-lease.\n\n"
     "Exits with 6 if there was no response, in which case the value may or\n"
     "may not have been stored. Exits with 7 if the write is fenced and\n"
     "its fencing token is stale or invalid.\n",
     .min = 1, .max = 2, .expected = "a key and a value", .writes_keys = true,
     .prepare = prepare_put,
     .flags = {CTL_FLAG(lease), CTL_FLAG(prev_kv), CTL_FLAG(ignore_value),
               CTL_FLAG(ignore_lease), CTL_FLAG(key_ttl_s), CTL_FENCE_FLAGS},
     .run = run_put},
    {"get", nullptr, "KEY [END]", "print keys and values",
     "With END, gets all keys from KEY up to, but not including, END. If no\n"
     "key matches, it prints nothing and exits with 0.\n\n"
     "WHEN is local time unless it has a zone, as in 2026-01-31T14:05:09Z.\n"
     "A time that is in the future, or occurs twice or never, is an error.\n\n"
     "A response is limited to 256 MiB. --stream reads any number of keys\n"
     "in chunks, all from the same revision, with no timeout. It cannot be\n"
     "combined with another sort order, or with the --min and --max flags.\n"
     "Each chunk is printed as one line of JSON, or as one table.\n",
     .min = 1, .max = 2, .expected = CTL_RANGE_EXPECTED, .prepare = prepare_get,
     .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key), CTL_FLAG(limit),
               CTL_FLAG(count_only), CTL_FLAG(keys_only),
               CTL_FLAG(print_value_only), CTL_FLAG(serializable),
               CTL_FLAG(revision), CTL_FLAG(at), CTL_FLAG(order),
               CTL_FLAG(sort_by), CTL_FLAG(min_mod_revision),
               CTL_FLAG(max_mod_revision), CTL_FLAG(min_create_revision),
               CTL_FLAG(max_create_revision), CTL_FLAG(min_revision),
               CTL_FLAG(stream)},
     .run = run_get},
    {"del", nullptr, "KEY [END]", "delete keys and print the count",
     "With END and --range, deletes all keys from KEY up to, but not\n"
     "including, END.\n",
     .min = 1, .max = 2, .expected = CTL_RANGE_EXPECTED, .writes_keys = true,
     .prepare = prepare_del,
     .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key), CTL_FLAG(prev_kv),
               CTL_FLAG(range), CTL_FLAG(all_keys), CTL_FENCE_FLAGS},
     .run = run_del},
    {},
};
