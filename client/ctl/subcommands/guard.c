/*
 * guard.c - guard add, guard remove, guard list.
 */

#include "client/ctl/base/connect.h"
#include "client/ctl/subcommands/subcommands.h"

static int run_remove(struct ctl *ctl)
{
    const char *prefix = ctl->arguments[0];
    Pawl__V1__GuardResponse *r;
    enum pawl_status st =
        ctl_call_words(ctl->pawl, "Guards/Remove", ctl->arguments, &r);

    if (st == PAWL_OK && !r->changed) {
        ctl_error(ctl, "no guard exists for the prefix '%s'", prefix);
        pawl_free(r);
        return CTL_NOT_FOUND;
    }
    return ctl_report_with(ctl, st, ctl_plain_message, r,
                           "Prefix %s is no longer guarded\n", prefix);
}

static void describe_guard(struct ctl_printer *p, const void *result)
{
    const Pawl__V1__Guard *g = result;
    const struct ctl_field columns[] = {
        {nullptr, "PREFIX", CTL_BYTES(ctl_bytes_of(g->prefix))},
        {nullptr, "LOCK", CTL_BYTES(ctl_bytes_of(g->lock))},
        {},
    };

    ctl_message(p, g, columns, nullptr);
}

static void describe_list(struct ctl_printer *p, const void *result)
{
    const Pawl__V1__ListGuardsResponse *r = result;
    const struct ctl_field more[] = {
        {"guards", nullptr,
         CTL_MESSAGES(r->guards, r->n_guards, describe_guard),
         .json = CTL_ALWAYS},
        {},
    };

    ctl_message(p, r, more, "{guards}");
}

const struct ctl_subcommand ctl_guard_subcommands[] = {
    {"guard", "add", "PREFIX LOCK", "restrict writes to the holder of LOCK",
     "From now on, writing a key that begins with PREFIX requires the\n"
     "fencing token of a holder of LOCK, as sent by 'put --fenced'. This\n"
     "applies to every client and user. Such keys are still deleted when\n"
     "their lease expires or is revoked. PREFIX must not overlap another\n"
     "guarded prefix, or the keys under LOCK/. Keep other locks outside it\n"
     "too, because acquiring one is a write. Guards need the root role.\n",
     .min = 2, .max = 2, .expected = "a prefix and a lock name",
     .method = "Guards/Add",
     .text = "Prefix {prefix} is guarded by lock {lock}\n"},
    {"guard", "remove", "PREFIX", "remove the guard from a prefix",
     "Exits with 3 if no guard has exactly this prefix.\n", .min = 1, .max = 1,
     .run = run_remove},
    {"guard", "list", "", "list guarded prefixes and their locks",
     .method = "Guards/List", .describe = describe_list},
    {},
};
