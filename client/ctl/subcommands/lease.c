/*
 * lease.c - lease grant, revoke, keep-alive, timetolive, list; and register.
 */
#include <inttypes.h>
#include <time.h>
#include <unistd.h>

#include "client/c/register.h"
#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"

static int parse_id(struct ctl *ctl)
{
    if (!ctl_parse_id(ctl->arguments[0], &ctl->number)) {
        return ctl_usage(ctl, ctl->subcommand,
                         "'%s' is not a hexadecimal lease ID",
                         ctl->arguments[0]);
    }
    return CTL_OK;
}

static int parse_ttl(struct ctl *ctl)
{
    if (!ctl_parse_seconds(ctl->arguments[0], &ctl->number)) {
        return ctl_usage(ctl, ctl->subcommand,
                         "'%s' is not a positive duration, such as 60s",
                         ctl->arguments[0]);
    }
    return CTL_OK;
}

static int run_grant(struct ctl *ctl)
{
    struct pawl_lease_result *r;
    enum pawl_status st = pawl_lease_grant(ctl->pawl, ctl->number, 0, &r);

    return ctl_report(ctl, st, ctl_grant_result, r);
}

static int run_revoke(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_lease_revoke(ctl->pawl, ctl->number, &r);

    return ctl_report_with(ctl, st, ctl_header_result, r,
                           "lease %016" PRIx64 " revoked\n",
                           (uint64_t)ctl->number);
}

/* Renewals are a third of the TTL apart, so that two of them may fail before
 * the lease expires. */
static void sleep_third(int64_t ttl_s)
{
    struct timespec left = {
        .tv_sec = (time_t)(ttl_s / 3),
        .tv_nsec = (long)(ttl_s % 3) * 333333333,
    };

    while (nanosleep(&left, &left) != 0) {
        /* A signal has interrupted the sleep. */
    }
}

/* The next renewal is retried until the lease expires, so that an outage does
 * not stop keep-alive while the lease is valid. */
static void allow_rest_of_ttl(struct ctl *ctl, int64_t ttl_s)
{
    uint64_t left_ms = MIN((uint64_t)ttl_s * 1000 / 3 * 2, UINT32_MAX);

    if (left_ms > ctl->options.command_timeout_ms) {
        pawl_set_call_timeout(ctl->pawl, (uint32_t)left_ms);
    }
}

static int run_keep_alive(struct ctl *ctl)
{
    for (;;) {
        struct pawl_lease_result *r;
        enum pawl_status st = pawl_lease_keepalive(ctl->pawl, ctl->number, &r);
        int64_t ttl_s = st == PAWL_OK ? r->ttl_s : 0;
        int code;

        if (st == PAWL_NOT_FOUND && ctl->options.as_etcdctl &&
            !ctl->options.once) {
            if (ctl->options.format == CTL_SIMPLE) {
                fprintf(ctl->out, "lease %016" PRIx64 " expired or revoked.\n",
                        (uint64_t)ctl->number);
            }
            return CTL_OK;
        }
        code = ctl_report(ctl, st, ctl_renewal_result, r);
        fflush(ctl->out);
        if (code != CTL_OK || ctl->options.once) {
            return code;
        }
        allow_rest_of_ttl(ctl, ttl_s);
        sleep_third(ttl_s);
    }
}

static int run_timetolive(struct ctl *ctl)
{
    struct pawl_lease_info *r;
    enum pawl_status st =
        pawl_lease_time_to_live(ctl->pawl, ctl->number, ctl->options.keys, &r);
    bool has_ended = st == PAWL_OK && r->ttl_s < 0;
    int code = ctl_report(ctl, st, ctl_lease_info, r);

    return has_ended && !ctl->options.as_etcdctl ? CTL_NOT_FOUND : code;
}

static int run_list(struct ctl *ctl)
{
    struct pawl_lease_list_result *r;
    enum pawl_status st = pawl_lease_list(ctl->pawl, &r);

    return ctl_report(ctl, st, ctl_lease_list_result, r);
}

/* ---- register ------------------------------------------------------------ */

struct service {
    const struct ctl *ctl;
    struct pawl_registration *registration;
};

/* Runs on libpawl's listener thread. */
static void print_change(void *context, bool is_registered)
{
    const struct service *s = context;
    const char *state = is_registered ? "registered again" : "lost";
    char why[PAWL_ERROR_BYTES];

    pawl_registration_error(s->registration, why, sizeof(why));
    if (why[0] != '\0') {
        state = "permanently lost: ";
    }
    ctl_say(s->ctl->err, "Key '%s' is %s%s", s->ctl->arguments[0], state, why);
    fflush(s->ctl->err);
}

static int prepare_register(struct ctl *ctl)
{
    return ctl->command[0] != nullptr
               ? CTL_OK
               : ctl_usage(ctl, ctl->subcommand, "expected a command after --");
}

static int run_register(struct ctl *ctl)
{
    struct service s = {.ctl = ctl};
    enum pawl_status st;
    int code;

    /* Block signals, so that they terminate pawlctl only after the key is
     * removed. */
    close(ctl_child_block());
    st = register_fenced(ctl->pawl, pawl_text(ctl->arguments[0]),
                         pawl_text(ctl->arguments[1]), ctl->options.ttl_s,
                         ctl_fence(ctl), &s.registration);
    if (st != PAWL_OK) {
        ctl_child_unblock();
        return ctl_fail(ctl, st);
    }
    /* The result is ignored: if no thread can be created, the command cannot be
     * started either. */
    (void)pawl_registration_on_change(s.registration, print_change, &s);
    code = ctl_child_run(ctl, ctl->command, environ, -1, true);
    ctl->has_run_command = true;
    if (pawl_registration_close(ctl->pawl, s.registration) != PAWL_OK) {
        ctl_say(ctl->err,
                "Warning: the key may remain until its lease expires: %s",
                pawl_error(ctl->pawl));
    }
    ctl_child_unblock();
    return code;
}

const struct ctl_subcommand ctl_lease_subcommands[] = {
    {"lease", "grant", "TTL", "grant a lease and print its ID",
     "TTL is a duration such as 60s, 5m or 60 (seconds). The server may grant\n"
     "a longer one.\n",
     .min = 1, .max = 1, .expected = "a TTL", .prepare = parse_ttl,
     .run = run_grant},
    {"lease", "revoke", "ID", "revoke a lease and delete its keys", .min = 1,
     .max = 1, .expected = "a lease ID", .prepare = parse_id,
     .run = run_revoke},
    {"lease", "keep-alive", "ID", "renew a lease until interrupted",
     "Exits with 3 if the lease has expired or was revoked, and with 5 if\n"
     "no server could renew it before its TTL ran out.\n",
     .min = 1, .max = 1, .expected = "a lease ID", .prepare = parse_id,
     .flags = {CTL_FLAG(once)}, .run = run_keep_alive},
    {"lease", "timetolive", "ID", "print the remaining TTL of a lease",
     "Exits with 3 if there is no such lease.\n", .min = 1, .max = 1,
     .expected = "a lease ID", .prepare = parse_id, .flags = {CTL_FLAG(keys)},
     .run = run_timetolive},
    {"lease", "list", "", "list all leases", .run = run_list},
    {"register", nullptr, "KEY VALUE -- COMMAND ...",
     "register a key while COMMAND runs",
     "Writes the key, runs COMMAND, deletes the key, and exits with\n"
     "COMMAND's exit code. If pawlctl is killed, COMMAND is killed too, and\n"
     "the key expires after --ttl.\n\n"
     "If the key is lost, pawlctl reports that on standard error, and\n"
     "COMMAND keeps running. The key is written again as soon as a server\n"
     "is reachable and no other client holds the key.\n",
     .min = 2, .max = 2, .expected = "a key, a value, and a command after --",
     .takes_command = true, .writes_keys = true, .prepare = prepare_register,
     .flags = {CTL_FLAG(ttl_s), CTL_FENCE_FLAGS}, .run = run_register},
    {},
};
