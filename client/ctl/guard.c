/*
 * guard.c - guard add, guard remove, guard list.
 */
#include "client/ctl/connect.h"
#include "client/ctl/verbs.h"

static int run_add(struct ctl *ctl)
{
    struct pawl_guard_result *r;
    enum pawl_status st =
        pawl_guard_add(ctl->pawl, pawl_text(ctl->arguments[0]),
                       pawl_text(ctl->arguments[1]), &r);

    return ctl_report_change(ctl, st, (struct pawl_header *)r,
                             "Prefix %s is guarded by lock %s",
                             ctl->arguments[0], ctl->arguments[1]);
}

static int run_remove(struct ctl *ctl)
{
    const char *prefix = ctl->arguments[0];
    struct pawl_guard_result *r;
    enum pawl_status st = pawl_guard_remove(ctl->pawl, pawl_text(prefix), &r);

    if (st == PAWL_OK && !r->changed) {
        fprintf(ctl->err, "Error: no guard has the prefix '%s'\n", prefix);
        pawl_free(r);
        return CTL_NOT_FOUND;
    }
    return ctl_report_change(ctl, st, (struct pawl_header *)r,
                             "Prefix %s is not guarded any more", prefix);
}

static void describe_guard(struct ctl_printer *p, const void *result)
{
    const struct pawl_guard *g = result;
    const struct ctl_field fields[] = {
        {"prefix", "PREFIX", CTL_BYTES(g->prefix)},
        {"lock", "LOCK", CTL_BYTES(g->lock)},
        {0},
    };

    ctl_record(p, fields, NULL);
}

static void describe_list(struct ctl_printer *p, const void *result)
{
    const struct pawl_guard_list_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"guards", NULL, CTL_LIST(r->guards, r->n_guards, describe_guard),
         .json = CTL_ALWAYS},
        {0},
    };

    ctl_record(p, fields, "{guards}");
}

static int run_list(struct ctl *ctl)
{
    struct pawl_guard_list_result *r;
    enum pawl_status st = pawl_guard_list(ctl->pawl, &r);

    return ctl_report(ctl, st, describe_list, r);
}

const struct ctl_verb ctl_guard_verbs[] = {
    {"guard", "add", "PREFIX LOCK", "let only LOCK's holder write there",
     "From now on, a write of a key that begins with PREFIX needs the fencing\n"
     "token of a holder of LOCK, as with 'put --fenced'. That holds for every\n"
     "client and user. The end of a lease still deletes such keys.\n"
     "PREFIX must not overlap another guarded prefix, nor the keys below "
     "LOCK/.\n",
     .min = 2, .max = 2, .expected = "a prefix and the name of a lock",
     .run = run_add},
    {"guard", "remove", "PREFIX", "remove the guard of a prefix",
     "Exit code 3: no guard has exactly this prefix.\n", .min = 1, .max = 1,
     .run = run_remove},
    {"guard", "list", "", "print guarded prefixes and their locks",
     .run = run_list},
    {0},
};
