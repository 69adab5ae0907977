/*
 * main.c - dispatches a command line to its subcommand, and prints help.
 */
#include "client/ctl/main.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/ctl/abbreviations.h"
#include "client/ctl/base/child.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/base/fence.h"
#include "client/ctl/base/password.h"
#include "client/ctl/base/period.h"
#include "client/ctl/base/zone.h"
#include "client/ctl/completion.h"
#include "client/ctl/etcdctl.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"
#include "proto/base/site.h"
#include "proto/base/url.h"

/* The tables of subcommands in the order of --help, where everyday commands
 * come first. A table without a heading continues the group before it. */
static const struct {
    const struct ctl_subcommand *subcommands;
    const char *heading;
} tables[] = {
    {ctl_kv_subcommands, "keys"},
    {ctl_watch_subcommands, nullptr},
    {ctl_txn_subcommands, nullptr},
    {ctl_doctor_subcommands, "cluster status"},
    {ctl_top_subcommands, nullptr},
    {ctl_endpoint_subcommands, nullptr},
    {ctl_lock_subcommands, "locks and elections"},
    {ctl_guard_subcommands, nullptr},
    {ctl_history_subcommands, "history and configuration"},
    {ctl_retention_subcommands, nullptr},
    {ctl_export_subcommands, nullptr},
    {ctl_import_subcommands, nullptr},
    {ctl_lease_subcommands, "leases"},
    {ctl_member_subcommands, "cluster membership"},
    {ctl_snapshot_subcommands, "backups and maintenance"},
    {ctl_maintenance_subcommands, nullptr},
    {ctl_compare_subcommands, nullptr},
    {ctl_auth_subcommands, "users and roles (RBAC)"},
    {ctl_cert_subcommands, "certificates (TLS and mTLS)"},
    {ctl_program_subcommands, "version and shell completion"},
};

/* Commands that people know from other tools, with advice on what to run
 * instead. */
static const struct {
    const char *words, *advice;
} substitutes[] = {
    {"restore", "use 'pawlctl snapshot restore FILE'"},
    {"backup", "use 'pawlctl snapshot save FILE'"},
    {"status", "use 'pawlctl endpoint status'"},
    {"health", "use 'pawlctl endpoint health'"},
    {"unfreeze", "use 'pawlctl alarm disarm'"},
    {"set", "use 'pawlctl put KEY VALUE'"},
    {"ls", "use 'pawlctl get --prefix --keys-only PREFIX'"},
    {"rm", "use 'pawlctl del KEY'"},
    {"delete", "use 'pawlctl del KEY'"},
    {"check", "use 'pawlctl doctor', or etcdctl for a load test"},
    {"make-mirror", "use 'pawlctl export' and 'pawlctl import', or etcdctl"},
    {"downgrade", "to downgrade, restart each member with the older pawld"},
    {"migrate", "pawl does not support the v2 API"},
    {"options", "use 'pawlctl --help'"},
};

#define SUBCOMMANDS_MAX 128
/* The leader's clock, which history shows, may be ahead by this much. */
#define CLOCK_SKEW_MAX_S 60

/* Returns subcommand n of all tables, or NULL after the last subcommand. */
const struct ctl_subcommand *ctl_subcommand_at(size_t n)
{
    ASSERT(n < SUBCOMMANDS_MAX);
    for (size_t i = 0; i < ARRAY_LENGTH(tables); i++) {
        for (const struct ctl_subcommand *sub = tables[i].subcommands;
             sub->name != nullptr; sub++) {
            if (n-- == 0) {
                return sub;
            }
        }
    }
    return nullptr;
}

/* ---- help ---------------------------------------------------------------- */

static void print_summary(FILE *out, const struct ctl_subcommand *sub)
{
    char name[CTL_NAME_BYTES], left[80];

    snprintf(left, sizeof(left), "%s %s", ctl_subcommand_name(sub, name),
             sub->arguments);
    fprintf(out, "  %-38s %s\n", left, sub->summary);
}

static void print_help(FILE *out)
{
    fprintf(out, "pawlctl: command-line client for pawl and other etcd v3 API "
                 "servers\n\n"
                 "usage: pawlctl [FLAGS] COMMAND [FLAGS] [ARGUMENTS]\n");
    for (size_t i = 0; i < ARRAY_LENGTH(tables); i++) {
        if (tables[i].heading != nullptr) {
            fprintf(out, "\n%s:\n", tables[i].heading);
        }
        for (const struct ctl_subcommand *sub = tables[i].subcommands;
             sub->name != nullptr; sub++) {
            print_summary(out, sub);
        }
    }
    fprintf(out, "\nglobal flags, before or after the command:\n");
    ctl_flags_help(out, nullptr);
    fprintf(
        out,
        "\nexit codes:\n"
        "   0  success\n"
        "   1  failure; see the error message\n"
        "   2  invalid command line\n"
        "   3  not found: no such lease, lock, holder or member\n"
        "   4  compare, revert, --exit-code: differences; doctor: warnings\n"
        "   5  no server could serve the request in time; nothing was changed\n"
        "   6  no response to a write: it may have been applied\n"
        "   7  rejected: stale or invalid fencing token\n"
        "   8  the lock was lost while it was held\n"
        "   9  doctor: there are errors\n"
        "  75  another client holds the lock\n"
        "When 'pawlctl lock' or 'watch' runs a command, it returns that\n"
        "command's exit code.\n\n"
        "'pawlctl COMMAND --help' explains each command, and 'man pawlctl'\n"
        "has examples.\n" SITE_HELP);
}

static void print_subcommand_help(FILE *out, const struct ctl_subcommand *sub)
{
    fprintf(out, "%s\n\n", sub->summary);
    ctl_print_usage(out, sub);
    if (sub->help != nullptr) {
        fprintf(out, "\n%s", sub->help);
    }
    if (sub->flags[0] != 0) {
        fprintf(out, "\nflags:\n");
        ctl_flags_help(out, sub->flags);
    }
    fprintf(out, "\nglobal flags:\n");
    ctl_flags_help(out, nullptr);
}

/* ---- subcommands --------------------------------------------------------- */

const struct ctl_subcommand *ctl_find_subcommand(const char *name,
                                                 const char *subname)
{
    const struct ctl_subcommand *sub;

    for (size_t i = 0; (sub = ctl_subcommand_at(i)) != nullptr; i++) {
        if (strcmp(sub->name, name) == 0 &&
            (sub->subname == nullptr ||
             (subname != nullptr && strcmp(sub->subname, subname) == 0))) {
            break;
        }
    }
    return sub;
}

/* Lists the second words of the subcommands that begin with name, or the first
 * words of all subcommands if name is NULL. Returns their number. */
static size_t list_words(const char *name, const char **words)
{
    const struct ctl_subcommand *sub;
    size_t n = 0;

    for (size_t i = 0; (sub = ctl_subcommand_at(i)) != nullptr; i++) {
        if (name == nullptr) {
            words[n++] = sub->name;
        } else if (strcmp(sub->name, name) == 0 && sub->subname != nullptr) {
            words[n++] = sub->subname;
        }
    }
    return n;
}

/* Handles a subcommand of two words whose second word is wrong, missing, or
 * --help. */
static int unknown_subname(struct ctl *ctl, const char *name, const char *word,
                           const char **words, size_t n)
{
    bool asked = word != nullptr &&
                 (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0);
    FILE *out = asked ? ctl->out : ctl->err;
    const char *nearest = nullptr;

    if (!asked && word == nullptr) {
        fprintf(out, "pawlctl: %s: no subcommand given\n", name);
    } else if (!asked) {
        nearest = ctl_nearest(word, words, n);
        fprintf(out, "pawlctl: %s: unknown subcommand '%s'\n", name, word);
    }
    if (nearest != nullptr) {
        fprintf(out, "did you mean 'pawlctl %s %s'?\n", name, nearest);
        return CTL_USAGE;
    }
    fprintf(out, "commands:\n");
    for (size_t i = 0; i < n; i++) {
        print_summary(out, ctl_find_subcommand(name, words[i]));
    }
    return asked ? CTL_OK : CTL_USAGE;
}

static int unknown_subcommand(struct ctl *ctl, struct ctl_words w)
{
    const char *words[SUBCOMMANDS_MAX];
    size_t n = list_words(w.name, words);
    const char *nearest;
    char given[CTL_NAME_BYTES];

    /* The second word counts only if the first one names a group. */
    ctl_subcommand_name(
        &(struct ctl_subcommand){.name = w.name,
                                 .subname = n > 0 ? w.subname : nullptr},
        given);
    for (size_t i = 0; i < ARRAY_LENGTH(substitutes); i++) {
        if (strcmp(substitutes[i].words, given) == 0) {
            return ctl_usage(ctl, nullptr, "unknown command '%s'; %s", given,
                             substitutes[i].advice);
        }
    }
    if (n > 0) {
        return unknown_subname(ctl, w.name, w.subname, words, n);
    }
    n = list_words(nullptr, words);
    nearest = ctl_nearest(w.name, words, n);
    if (nearest != nullptr) {
        return ctl_usage(ctl, nullptr,
                         "unknown command '%s'; did you mean '%s'?", w.name,
                         nearest);
    }
    return ctl_usage(ctl, nullptr, "unknown command '%s'", w.name);
}

static int help_subcommand(struct ctl *ctl, char **words)
{
    const struct ctl_subcommand *sub;
    struct ctl_words w;

    if (words[0] == nullptr) {
        print_help(ctl->out);
        return CTL_OK;
    }
    w = ctl_expand_abbreviations(words[0], words[1]);
    sub = ctl_find_subcommand(w.name, w.subname);
    if (sub == nullptr) {
        w.subname = w.subname != nullptr ? w.subname : "--help";
        return unknown_subcommand(ctl, w);
    }
    print_subcommand_help(ctl->out, sub);
    return CTL_OK;
}

static int complete(struct ctl *ctl, char **argv)
{
    const struct ctl_subcommand *subcommands[SUBCOMMANDS_MAX];
    size_t n = 0;

    while ((subcommands[n] = ctl_subcommand_at(n)) != nullptr) {
        n++;
    }
    return ctl_complete(ctl, subcommands, argv);
}

/* Returns true if pawlctl must check that all endpoints belong to the same
 * cluster. libpawl checks this only before a call that may go to any endpoint,
 * but many subcommands choose the endpoint themselves. With --cluster, the
 * member list request has already made the check. */
static bool needs_comparison(const struct ctl *ctl)
{
    return !ctl->subcommand->is_local &&
           !ctl->subcommand->checks_cluster_ids_itself && !ctl->options.cluster;
}

/*
 * Splits the words after the subcommand into flags, arguments and the command
 * to run. The parser takes flags from anywhere before "--", so this checks that
 * the command is still the unchanged end of the line that was typed.
 */
static int parse_words(struct ctl *ctl, int argc, char **argv)
{
    const struct ctl_subcommand *sub = ctl->subcommand;
    char **typed;
    int dashes = 1, n_command = 0, code;

    while (dashes < argc && strcmp(argv[dashes], "--") != 0) {
        dashes++;
    }
    /* A final "--" is rejected, because `pawlctl lock NAME -- $COMMAND` with an
     * empty COMMAND would hold the lock forever. */
    if (dashes == argc - 1) {
        return ctl_usage(ctl, sub, "expected a command after --");
    }
    typed = mem_alloc((size_t)argc, sizeof(*typed));
    memcpy(typed, argv, (size_t)argc * sizeof(*typed));
    code = ctl_parse(ctl, true, argc, argv); /* reorders argv */
    if (code != CTL_OK) {
        goto out;
    }
    if (sub->has_optional_dashes && ctl->options.as_etcdctl) {
        n_command = MAX(ctl->n - sub->max, 0);
    } else if (sub->takes_command && dashes < argc) {
        n_command = MIN(argc - 1 - dashes, ctl->n);
    }
    ctl->n -= n_command;
    ctl->command = ctl->arguments + ctl->n;
    if (n_command > 0 && ctl->command[0] != typed[argc - n_command]) {
        code = ctl_usage(ctl, sub,
                         "the flags after '%s' are ambiguous; put pawlctl's "
                         "flags first, and -- before COMMAND",
                         ctl->command[0]);
    }
out:
    free(typed);
    return code;
}

/* A time in the future would select the latest revision, although it is most
 * likely mistyped, or meant in another time zone. */
static int check_time(struct ctl *ctl, const struct ctl_history_point *point)
{
    char text[CTL_TIME_BYTES], now[CTL_TIME_BYTES];

    if (point->is_ambiguous) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "this local time occurs twice or never; add its offset from "
            "UTC, as in %s",
            ctl_time_text(text, point->time_s, true));
    }
    if (point->time_s > time(nullptr) + CLOCK_SKEW_MAX_S) {
        return ctl_usage(ctl, ctl->subcommand,
                         "%s is in the future; the local time is %s",
                         ctl_time_text(text, point->time_s, true),
                         ctl_time_text(now, time(nullptr), true));
    }
    return CTL_OK;
}

/* argv[0] is the last word of the subcommand. */
static int run_subcommand(struct ctl *ctl, const struct ctl_subcommand *sub,
                          int argc, char **argv)
{
    int code;

    ctl->subcommand = sub;
    if (parse_words(ctl, argc, argv) != CTL_OK) {
        return CTL_USAGE;
    }
    if (ctl->options.help) {
        print_subcommand_help(ctl->out, sub);
        return CTL_OK;
    }
    if (ctl->options.as_etcdctl) {
        ctl_etcdctl_adjust_options(ctl);
    }
    if (ctl->options.max_request_bytes > 0 || ctl->options.max_recv_bytes > 0) {
        fputs("Warning: --max-request-bytes and --max-recv-bytes are ignored\n",
              ctl->err);
    }
    if (ctl_options_conflict(&ctl->options) != nullptr) {
        return ctl_usage(ctl, nullptr, "%s",
                         ctl_options_conflict(&ctl->options));
    }
    code = ctl_count_arguments(ctl);
    if (code == CTL_OK && sub->writes_keys) {
        code = ctl_prepare_fence(ctl);
    }
    if (code == CTL_OK && sub->prepare != nullptr) {
        code = sub->prepare(ctl);
    }
    if (code == CTL_OK &&
        (ctl->options.at.is_local || ctl->options.to.is_local ||
         ctl_period_is_local(ctl->options.period_s))) {
        code = ctl_zone_check(ctl);
    }
    if (code == CTL_OK) {
        code = check_time(ctl, &ctl->options.at);
    }
    if (code == CTL_OK) {
        code = check_time(ctl, &ctl->options.to);
    }
    if (code == CTL_OK && !sub->is_local) {
        code = ctl_open(ctl);
    }
    if (code == CTL_OK && ctl->command[0] != nullptr) {
        ctl_export_options(&ctl->options);
    }
    if (code == CTL_OK && needs_comparison(ctl)) {
        code = ctl_finish(ctl, pawl_compare_endpoints(ctl->pawl));
    }
    if (code == CTL_OK && sub->names_member) {
        code = ctl_find_member(ctl);
    }
    if (code == CTL_OK) {
        code = ctl_check_other_locks(ctl);
    }
    if (code == CTL_OK) {
        code = sub->run != nullptr ? sub->run(ctl) : ctl_run_method(ctl);
    }
    if (code == CTL_OK && ctl->options.exit_code &&
        ctl->has_printed_difference) {
        code = CTL_DIFFERENT;
    }
    pawl_close(ctl->pawl);
    pawl_txn_free(ctl->txn);
    free(ctl->input);
    ctl_release(ctl);
    return code;
}

/* These override etcdctl's variables, and are overridden by the flags. */
static int read_timeout_variables(struct ctl *ctl)
{
    static const struct {
        const char *name, *flag;
    } variables[] = {{"PAWLCTL_COMMAND_TIMEOUT", "command-timeout"},
                     {"PAWLCTL_DIAL_TIMEOUT", "dial-timeout"}};

    for (size_t i = 0; i < ARRAY_LENGTH(variables); i++) {
        const char *name = variables[i].name, *value = getenv(name);

        if (value != nullptr && value[0] != '\0' &&
            !ctl_set_flag(&ctl->options, variables[i].flag, value)) {
            return ctl_usage(ctl, nullptr, "%s: invalid value '%s'", name,
                             value);
        }
    }
    return CTL_OK;
}

static int dispatch(struct ctl *ctl, int argc, char **argv)
{
    const struct ctl_subcommand *sub;
    struct ctl_words w;
    char **words;
    int skip;

    if (argc == 2 && strcmp(argv[1], "--version") == 0) {
        return run_subcommand(ctl, ctl_find_subcommand("version", nullptr), 1,
                              argv);
    }
    if (argc >= 2 && strcmp(argv[1], "__complete") == 0) {
        return complete(ctl, argv + 1);
    }
    if (ctl->options.as_etcdctl && ctl_etcdctl_hoist_word(argv + 1) &&
        ctl_find_subcommand(ctl_expand_abbreviations(argv[1], nullptr).name,
                            nullptr) == nullptr) {
        (void)ctl_etcdctl_hoist_word(argv + 2); /* it is checked below */
    }
    if (ctl_etcdctl_read_variables(ctl) != CTL_OK ||
        read_timeout_variables(ctl) != CTL_OK ||
        ctl_parse(ctl, true, argc, argv) != CTL_OK) {
        return CTL_USAGE;
    }
    words = ctl->arguments;
    if (words[0] == nullptr) {
        return ctl->options.help ? help_subcommand(ctl, words)
                                 : ctl_usage(ctl, nullptr, "no command given");
    }
    w = ctl_expand_abbreviations(words[0], words[1]);
    if (strcmp(w.name, "help") == 0) {
        bool has_flag =
            ctl->options.as_etcdctl && ctl->n > 1 && words[1][0] == '-';

        return help_subcommand(ctl, words + (has_flag ? ctl->n : 1));
    }
    if (ctl->options.help) {
        return help_subcommand(ctl, words);
    }
    sub = ctl_find_subcommand(w.name, w.subname);
    if (ctl->options.as_etcdutl && !ctl_etcdutl_has(sub)) {
        return ctl_error(
            ctl, "pawl's etcdutl has only 'snapshot restore', 'snapshot "
                 "status' and 'version'. On a running member, use 'etcdctl "
                 "defrag', 'etcdctl endpoint hashkv' or 'etcdctl snapshot "
                 "save'; pawl's files need no 'migrate'");
    }
    if (sub == nullptr) {
        return unknown_subcommand(ctl, w);
    }
    skip = sub->subname != nullptr;
    return run_subcommand(ctl, sub, ctl->n - skip, words + skip);
}

int ctl_main(struct ctl *ctl, int argc, char **argv)
{
    struct ctl_options *o = &ctl->options;
    char **words = ctl_hide_passwords(argc, argv);
    int code;

    *ctl = (struct ctl){.out = ctl->out, .err = ctl->err, .argv = argv};
    ctl_child_init();
    ctl_options_init(o);
    ctl_etcdctl_check_name(o, argv[0]);
    if (o->as_etcdctl) {
        /* With these defaults, a lock behaves as it does in etcdctl. */
        o->leave_daemons = o->quiet = true;
        o->owner = "";
    }
    code = dispatch(ctl, argc, words);
    free(o->joined_endpoints);
    url_list_free(words, (size_t)argc);
    return o->as_etcdctl ? ctl_etcdctl_exit(ctl, code) : code;
}
