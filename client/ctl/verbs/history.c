/*
 * history.c - history, diff, revert.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/verbs/kv.h"
#include "client/ctl/verbs/verbs.h"
#include "proto/base/array.h"

/* ---- history ------------------------------------------------------------- */

/* The changes of all pages. They point into the pages, which last until the
 * verb ends. */
struct history {
    struct pawl_header header;
    struct pawl_change *changes;
    size_t n_changes, capacity;
    bool more;
    int64_t compact_revision;
};

static void describe_change(struct ctl_printer *p, const void *result)
{
    const struct pawl_change *c = result;
    const struct ctl_field fields[] = {
        {"revision", "REVISION", CTL_NUMBER(c->revision)},
        {"time", "TIME", CTL_TIME(c->time_s)},
        {"user", NULL, CTL_TEXT(c->user)},
        {NULL, "USER", CTL_TEXT(c->user[0] != '\0' ? c->user : "-")},
        {"deleted", NULL, CTL_BOOL(c->kv == NULL)},
        {NULL, "CHANGE",
         CTL_TEXT(c->kv == NULL         ? "deleted"
                  : c->kv->version == 1 ? "created"
                                        : "changed")},
        {NULL, "VALUE",
         CTL_BYTES(c->kv != NULL ? c->kv->value : pawl_text(c->reason))},
        {"reason", NULL, CTL_TEXT(c->reason)},
        {"kv", NULL, CTL_RECORD(c->kv, ctl_kv)},
        {0},
    };

    ctl_record(p, fields, NULL);
}

static void describe_history(struct ctl_printer *p, const void *result)
{
    const struct history *h = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(h)},
        {"changes", NULL, CTL_LIST(h->changes, h->n_changes, describe_change),
         .json = CTL_ALWAYS},
        {"more", NULL, CTL_BOOL(h->more)},
        {"compact_revision", NULL, CTL_NUMBER(h->compact_revision)},
        {0},
    };

    if (p->format == CTL_SIMPLE && !p->options->hex) {
        p->format = CTL_TABLE;
    }
    ctl_record(p, fields, "{changes}");
}

static enum pawl_status read_page(struct ctl *ctl, struct history *h)
{
    const int64_t limit = ctl->options.limit;
    const struct pawl_history_options o = {
        .before = h->n_changes > 0 ? h->changes[h->n_changes - 1].revision : 0,
        .limit = limit > 0 ? limit - (int64_t)h->n_changes : 0,
    };
    struct pawl_history_result *r;
    enum pawl_status st =
        pawl_history(ctl->pawl, pawl_text(ctl->arguments[0]), &o, &r);

    if (st != PAWL_OK) {
        return st;
    }
    for (size_t i = 0; i < r->n_changes; i++) {
        ARRAY_PUSH(h->changes, h->n_changes, h->capacity, r->changes[i]);
    }
    ctl_defer(ctl, pawl_free, r);
    /* Keep the header of the first page. */
    h->header = o.before == 0 ? r->header : h->header;
    h->more = r->more;
    h->compact_revision = r->compact_revision;
    return PAWL_OK;
}

static int run_history(struct ctl *ctl)
{
    struct history h = {0};
    enum pawl_status st;

    do {
        st = read_page(ctl, &h);
    } while (st == PAWL_OK && h.more &&
             (int64_t)h.n_changes != ctl->options.limit);
    ctl_keep(ctl, h.changes);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    ctl_print(ctl->out, &ctl->options, describe_history, &h);
    if (!h.more && h.compact_revision > 0 && ctl_is_for_people(&ctl->options)) {
        fflush(ctl->out);
        fprintf(ctl->err, "Revisions before %" PRId64 " were compacted.\n",
                h.compact_revision);
    }
    return CTL_OK;
}

/* ---- diff ---------------------------------------------------------------- */

struct difference {
    const struct pawl_kv *before, *after;
};

static void describe_difference(struct ctl_printer *p, const void *result)
{
    const struct difference *d = result;
    const struct pawl_kv *before = d->before, *after = d->after;
    const struct pawl_kv none = {0};
    const struct pawl_kv *old = before != NULL ? before : &none;
    const struct pawl_kv *new = after != NULL ? after : &none;
    const struct ctl_field fields[] = {
        {"prev_kv", NULL, CTL_RECORD(before, ctl_kv)},
        {"kv", NULL, CTL_RECORD(after, ctl_kv)},
        {"key", NULL, CTL_BYTES(before != NULL ? old->key : new->key),
         .json = CTL_NEVER, .is_escaped = true},
        {"old", NULL, CTL_BYTES(old->value), .json = CTL_NEVER,
         .is_escaped = true},
        {"new", NULL, CTL_BYTES(new->value), .json = CTL_NEVER,
         .is_escaped = true},
        {0},
    };

    ctl_record(p, fields,
               after == NULL    ? "- {key} = {old}\n"
               : before == NULL ? "+ {key} = {new}\n"
                                : "- {key} = {old}\n+ {key} = {new}\n");
}

static bool print_difference(void *context, const struct pawl_kv *before,
                             const struct pawl_kv *after)
{
    struct ctl *ctl = context;

    ctl_print(ctl->out, &ctl->options, describe_difference,
              &(struct difference){before, after});
    return !ferror(ctl->out);
}

static int prepare_diff(struct ctl *ctl)
{
    for (int i = 1; i < ctl->n; i++) {
        if (!ctl_parse_moment(ctl->arguments[i],
                              i == 1 ? &ctl->options.at : &ctl->options.to)) {
            return ctl_usage(ctl, ctl->verb, "'%s' is not " CTL_A_MOMENT,
                             ctl->arguments[i]);
        }
    }
    return CTL_OK;
}

static int run_diff(struct ctl *ctl)
{
    struct ctl_options *o = &ctl->options;
    enum pawl_status st = ctl_find_revision(ctl, &o->at);

    if (st == PAWL_OK) {
        st = ctl_find_revision(ctl, &o->to);
    }
    if (st == PAWL_OK) {
        st = pawl_diff(ctl->pawl, pawl_text(ctl->arguments[0]), o->at.revision,
                       o->to.revision, print_difference, ctl);
    }
    return ctl_finish(ctl, st);
}

/* ---- revert -------------------------------------------------------------- */

#define REVERTED "reverted to revision {to}: {put} put, {deleted} deleted"

static void describe_revert(struct ctl_printer *p, const void *result)
{
    const struct pawl_revert_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"to", NULL, CTL_NUMBER(p->options->to.revision)},
        {"put", NULL, CTL_NUMBER(r->put), .json = CTL_ALWAYS},
        {"deleted", NULL, CTL_NUMBER(r->deleted), .json = CTL_ALWAYS},
        {"leased", NULL, CTL_NUMBER(r->leased)},
        {0},
    };

    ctl_record(
        p, fields,
        r->leased > 0 ? REVERTED ", {leased} with a lease left unchanged\n"
        : r->put + r->deleted > 0 ? REVERTED "\n"
                                  : "nothing differs from revision {to}\n");
}

static int prepare_revert(struct ctl *ctl)
{
    if (ctl->options.to.revision == 0 && ctl->options.to.time_s == 0) {
        return ctl_usage(ctl, ctl->verb, "--to is needed");
    }
    return ctl_prepare_fence(ctl);
}

static int run_revert(struct ctl *ctl)
{
    const struct pawl_revert_options o = {.prefix = ctl->options.prefix,
                                          .fence = ctl_fence(ctl)};
    struct pawl_revert_result *r = NULL;
    enum pawl_status st = ctl_find_revision(ctl, &ctl->options.to);

    if (st == PAWL_OK) {
        st = pawl_revert(ctl->pawl, pawl_text(ctl->arguments[0]),
                         ctl->options.to.revision, &o, &r);
    }
    return ctl_report(ctl, st, describe_revert, r);
}

const struct ctl_verb ctl_history_verbs[] = {
    {"history", NULL, "KEY", "print the changes of a key",
     "The newest change is first. Times are those of the leader's clock, in\n"
     "UTC. Changes are kept until they are compacted, by default for an "
     "hour.\n",
     .min = 1, .max = 1, .expected = "a key", .flags = {CTL_FLAG(limit)},
     .run = run_history},
    {"diff", NULL, "PREFIX FROM [TO]", "compare the keys of two revisions",
     "FROM and TO are revisions, or times as for 'get --at'. Without TO, it "
     "is\n"
     "the newest revision. A line with - has a value at FROM, one with + at "
     "TO.\n",
     .min = 2, .max = 3, .expected = "a prefix, and one or two revisions",
     .prepare = prepare_diff, .run = run_diff},
    {"revert", NULL, "KEY", "give keys the values of an old revision",
     "A key that did not exist then is deleted. It is one transaction: it "
     "fails\n"
     "if a key is changed meanwhile, or if more keys differ than a "
     "transaction\n"
     "may have. 'pawlctl diff KEY REVISION' shows what would be undone.\n"
     "With --prefix, keys that have a lease or had one then are not changed.\n",
     .min = 1, .max = 1, .expected = "a key", .prepare = prepare_revert,
     .flags = {CTL_FLAG(to), CTL_FLAG(prefix), CTL_FENCE_FLAGS},
     .run = run_revert},
    {0},
};
