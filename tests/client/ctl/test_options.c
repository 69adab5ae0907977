/*
 * test_options.c - valid and invalid command lines, and their error messages.
 */
#include <stdlib.h>
#include <string.h>

#include "client/ctl/main.h"
#include "proto/base/base.h"
#include "tests/suite.h"

#define WORDS 12
#define LINE 200

/* ---- values -------------------------------------------------------------- */

static const struct {
    const char *text;
    int64_t ms; /* -1: rejected */
} durations[] = {
    {"5", 5000},
    {"5s", 5000},
    {"500ms", 500},
    {"1m30s", 90000},
    {"2h", 7200000},
    {"3d", 259200000},
    {"1d12h", 129600000},
    {"0", 0},
    {"1h1m1s1ms", 3661001},
    {"", -1},
    {"s", -1},
    {"5x", -1},
    {"5 s", -1},
    {"-5", -1},
    {"-5s", -1},
    {"5s ", -1},
    {" 5s", -1},
    {"1.5s", 1500},
    {"1.1s", 1100},
    {"500us", 1},
    {"5sm", -1},
    {"99999999999999h", -1},
    {"999999999999h", -1},
    {"9999999999999999999", -1},
};

TEST(durations_are_parsed_or_rejected, .runs = ARRAY_LENGTH(durations))
{
    uint64_t ms = 0;
    bool ok = ctl_parse_duration(durations[_i].text, &ms);

    ck_assert_msg(ok == (durations[_i].ms >= 0), "'%s'", durations[_i].text);
    if (ok) {
        ck_assert_int_eq((int64_t)ms, durations[_i].ms);
    }
}

TEST(number_must_be_an_integer_in_range)
{
    int64_t n;

    ck_assert(ctl_parse_int("42", 0, 42, &n) && n == 42);
    ck_assert(ctl_parse_int("-1", -1, 42, &n) && n == -1);
    ck_assert(!ctl_parse_int("43", 0, 42, &n));
    ck_assert(!ctl_parse_int("", 0, 42, &n));
    ck_assert(!ctl_parse_int(" 4", 0, 42, &n));
    ck_assert(!ctl_parse_int("4x", 0, 42, &n));
    ck_assert(!ctl_parse_int("0x4", 0, 42, &n));
    ck_assert(ctl_parse_int("9223372036854775807", 0, INT64_MAX, &n));
    ck_assert(!ctl_parse_int("9223372036854775808", 0, INT64_MAX, &n));
}

TEST(lease_id_is_hex_and_not_zero)
{
    int64_t id;

    ck_assert(ctl_parse_id("2040a1f87048e315", &id));
    ck_assert_int_eq(id, 0x2040a1f87048e315);
    ck_assert(ctl_parse_id("ffffffffffffffff", &id));
    ck_assert_int_eq(id, -1);
    ck_assert(!ctl_parse_id("0", &id));
    ck_assert(!ctl_parse_id("", &id));
    ck_assert(!ctl_parse_id("-1", &id));
    ck_assert(!ctl_parse_id("12g", &id));
    ck_assert(!ctl_parse_id("10000000000000000", &id));
}

TEST(nearest_word_is_suggested)
{
    static const char *const words[] = {"prefix", "prev-kv", "limit"};

    ck_assert_str_eq(ctl_nearest("prefx", words, 3), "prefix");
    ck_assert_str_eq(ctl_nearest("limti", words, 3), "limit");
    ck_assert_str_eq(ctl_nearest("prevkv", words, 3), "prev-kv");
    ck_assert_ptr_null(ctl_nearest("consistency", words, 3));
    ck_assert_ptr_null(ctl_nearest("", words, 3));
    ck_assert_ptr_null(
        ctl_nearest("a-word-of-more-than-thirty-two-letters", words, 3));
}

/* ---- flags --------------------------------------------------------------- */

/* The words of a line, as argv. */
static int split(const char *line, char *copy, char **argv)
{
    char *save;
    int argc = 0;

    snprintf(copy, LINE, "%s", line);
    for (char *word = strtok_r(copy, " ", &save); word != nullptr;
         word = strtok_r(nullptr, " ", &save)) {
        ck_assert_int_lt(argc, WORDS - 1);
        argv[argc++] = word;
    }
    argv[argc] = nullptr;
    return argc;
}

static struct ctl_options parse(const char *line, int *n_arguments)
{
    struct ctl ctl = {.out = stdout, .err = stderr};
    static char copy[LINE]; /* options point into it */
    char *argv[WORDS];
    int argc = split(line, copy, argv);

    ctl_options_init(&ctl.options);
    ctl.subcommand = ctl_find_subcommand(argv[0], argv[1]);
    ck_assert_int_eq(ctl_parse(&ctl, true, argc, argv), CTL_OK);
    *n_arguments = ctl.n;
    return ctl.options;
}

TEST(flags_may_stand_anywhere)
{
    int n;
    struct ctl_options o =
        parse("get a --prefix --limit 3 b --endpoints=h:1 -w json", &n);

    ck_assert(o.prefix);
    ck_assert_int_eq(o.limit, 3);
    ck_assert_str_eq(o.endpoints, "h:1");
    ck_assert_int_eq(o.format, CTL_JSON);
    ck_assert_int_eq(n, 2);
}

TEST(flags_of_get_are_parsed)
{
    int n;
    struct ctl_options o =
        parse("get --consistency=s --rev=7 --order=DESCEND --sort-by=MODIFY "
              "--keys-only --count-only=true --from-key=false k",
              &n);

    ck_assert(o.serializable);
    ck_assert_int_eq(o.revision, 7);
    ck_assert_int_eq(o.order, PAWL_ORDER_DESCEND);
    ck_assert_int_eq(o.sort_by, PAWL_SORT_BY_MOD);
    ck_assert(o.keys_only && o.count_only && !o.from_key);
}

TEST(words_after_two_dashes_are_arguments)
{
    int n;
    struct ctl_options o = parse("lock n --ttl 5s -- cmd --ttl 6 -x", &n);

    ck_assert_int_eq(o.ttl_s, 5);
    ck_assert_int_eq(n, 5);
}

TEST(part_of_a_second_is_rounded_up)
{
    int n;

    ck_assert_int_eq(parse("lock n --ttl 1500ms", &n).ttl_s, 2);
    ck_assert_int_eq(parse("lock n --timeout 0", &n).wait_ms, 0);
    ck_assert_int_eq(parse("lock n", &n).wait_ms, -1);
}

TEST(endpoints_come_from_the_environment_unless_given)
{
    int n;

    setenv("ETCDCTL_ENDPOINTS", "e:1", 1);
    ck_assert_str_eq(parse("get k", &n).endpoints, "e:1");
    setenv("PAWLCTL_ENDPOINTS", "p:1", 1);
    ck_assert_str_eq(parse("get k", &n).endpoints, "p:1");
    ck_assert_str_eq(parse("get k --endpoints f:1", &n).endpoints, "f:1");
}

/* ---- error messages ------------------------------------------------------ */

static const struct {
    const char *line;
    const char *says;
} mistakes[] = {
    {"pawlctl", "no command given"},
    {"pawlctl gte k", "did you mean 'get'?"},
    {"pawlctl frobnicate", "unknown command 'frobnicate'\n"},
    {"pawlctl restore f --name n1", "use 'pawlctl snapshot restore FILE'"},
    {"pawlctl set k v", "command 'set'; use 'pawlctl put KEY VALUE'"},
    {"pawlctl compact", "compaction: expected"},
    {"pawlctl mem re", "member remove: expected"},
    {"pawlctl endpoint h", "unknown subcommand 'h'"},
    {"pawlctl make host:1", "'make-mirror'; use 'pawlctl export'"},
    {"pawlctl lease", "no subcommand given"},
    {"pawlctl lease grnat 5", "did you mean 'pawlctl lease grant'?"},
    {"pawlctl --prefix get k",
     "command-specific flags must follow the command"},
    {"pawlctl --endpint=x get k", "did you mean --endpoints?"},
    {"pawlctl get --prefx k", "get: unknown flag --prefx; did you mean"},
    {"pawlctl get --prefx=1 k", "did you mean --prefix?"},
    {"pawlctl del b --fr", "unknown flag --fr"},
    {"pawlctl get k --lim 5", "unknown flag --lim;"},
    {"pawlctl get --lim=5 k", "unknown flag --lim;"},
    {"pawlctl --write json get k", "unknown flag --write "},
    {"pawlctl get -x k", "unknown flag -x"},
    {"pawlctl put temperature -15", "-1; if it is an argument, put -- before"},
    {"pawlctl get --limit", "--limit requires a value"},
    {"pawlctl get -w", "-w requires a value"},
    {"pawlctl get -w xml k", "--write-out: 'xml' is not simple, json,"},
    {"pawlctl get --limit=x k", "--limit: 'x' is not a number"},
    {"pawlctl get --limit=-1 k", "--limit: '-1' is not a number"},
    {"pawlctl get --prefix=maybe k", "'maybe' is not true or false"},
    {"pawlctl get --consistency=x k", "is not l or s"},
    {"pawlctl get --order=up k", "is not ascend or descend"},
    {"pawlctl get --sort-by=size k", "is not key, version, create"},
    {"pawlctl get --command-timeout=0 k", "is not a positive duration"},
    {"pawlctl get", "get: expected a key"},
    {"pawlctl get a b c", "get: expected a key"},
    {"pawlctl get a b --prefix", "only one of END"},
    {"pawlctl get a --prefix --from-key", "only one of END"},
    {"pawlctl get a --keys-only --print-value-only",
     "cannot be used with --print-value-only"},
    {"pawlctl put", "put: expected a key and a value"},
    {"pawlctl put k v --lease=zz", "is not a hexadecimal lease ID"},
    {"pawlctl put k v --ignore-value", "cannot be used with a value"},
    {"pawlctl put k v --fence-key=n/1", "must be given together"},
    {"pawlctl put k v --fence-token=1", "must be given together"},
    {"pawlctl put k v --fence-key=n/1 --fence-token=0", "not a fencing token"},
    {"pawlctl put k v --fenced", "requires PAWL_LOCK_KEY"},
    {"pawlctl put k v --fenced --fence-token=1",
     "--fenced cannot be used with"},
    {"pawlctl get k --at 2026-02-30", "is not a revision, an age"},
    {"pawlctl get k --at 2026-01-31T14:05x", "is not a revision, an age"},
    {"pawlctl get k --at 10m --rev 5", "--at cannot be used with --rev"},
    {"pawlctl diff k 0", "is not a revision, an age"},
    {"pawlctl revert k", "--to is required"},
    {"pawlctl import file --delete", "--delete requires a PREFIX"},
    {"pawlctl import /", "PREFIX is required"},
    {"pawlctl import / app", "did you mean 'app/'?"},
    {"pawlctl del", "del: expected a key"},
    {"pawlctl watch a b c", "watch: expected a key"},
    {"pawlctl watch -- true", "watch: expected a key"},
    {"pawlctl move-leader", "expected a member name or ID"},
    {"pawlctl member add n4", "--peer-urls is required"},
    {"pawlctl member add n4 --peer-urls h:2380", "expected http://HOST:PORT"},
    {"pawlctl lock", "expected a lock name"},
    {"pawlctl lock n --try --timeout=1s",
     "--try cannot be used with --timeout"},
    {"pawlctl lock break deploy", "an optional command after --"},
    {"pawlctl lock unlock deploy", "an optional command after --"},
    {"pawlctl lock unlock deploy -- x", "an optional command after --"},
    {"pawlctl lock -- deploy now", "expected a lock name"},
    {"pawlctl lock break --try --timeout=1s -- x", "--try cannot be used"},
    {"pawlctl lock job sh -c date", "put -- before COMMAND"},
    {"etcdctl lock job wget -q --timeout 5", "after 'wget' are ambiguous"},
    {"etcdctl lock job grep -q a b", "after 'grep' are ambiguous"},
    {"etcdctl lock job df -h", "after 'df' are ambiguous"},
    {"etcdctl lock job git log -- file", "after 'git' are ambiguous"},
    {"pawlctl elect job a --password -- wget -q",
     "--password requires a value"},
    {"pawlctl lock job --ttl --try -- date", "--ttl requires a value"},
    {"pawlctl watch k sh -c date", "put -- before COMMAND"},
    {"pawlctl lock job --ttl", "requires a value\nusage: "},
    {"pawlctl lock n --once-per 1h", "--once-per requires a COMMAND"},
    {"pawlctl lock n --once-per 29d -- true", "monthly cron job, use 1d"},
    {"pawlctl lock n --once-per 1h --shared -- true",
     "--once-per cannot be used with"},
    {"pawlctl lock n --once-per 1h --permits 2 -- true",
     "--once-per cannot be used with"},
    {"pawlctl lock n --ttl=0", "is not a positive duration"},
    {"pawlctl lock n --", "lock: expected a command after --"},
    {"pawlctl unlock k", "a lock key and its fencing token"},
    {"pawlctl unlock k x", "'x' is not a valid fencing token"},
    {"pawlctl lock-check", "a lock name"},
    {"pawlctl lease grant", "expected a TTL"},
    {"pawlctl lease grant x", "'x' is not a positive duration"},
    {"pawlctl lease revoke", "expected a lease ID"},
    {"pawlctl lease revoke zz", "is not a hexadecimal lease ID"},
    {"pawlctl lease list x", "expected no argument"},
    {"pawlctl member list x", "expected no argument"},
    {"pawlctl version x", "expected no argument"},
    {"pawlctl get k --endpoints=https://h:1 --cacert=/none", "/none: No such"},
    {"pawlctl get k --endpoints=https://h:1 --key=/none", "given together"},
    {"pawlctl get k --endpoints=", "expected host:port"},
};

TEST(usage_error_is_printed_and_has_exit_code_2, .runs = ARRAY_LENGTH(mistakes))
{
    struct ctl ctl = {.out = stdout};
    char *said;
    size_t size;
    char copy[200], *argv[WORDS];
    int argc = split(mistakes[_i].line, copy, argv);
    int code;

    unsetenv("PAWL_LOCK_KEY");
    ctl.err = open_memstream(&said, &size);
    code = ctl_main(&ctl, argc, argv);
    fclose(ctl.err);
    ck_assert_msg(code == (ctl.options.as_etcdctl ? 128 : CTL_USAGE),
                  "'%s' gives %d", mistakes[_i].line, code);
    ck_assert_msg(strstr(said, mistakes[_i].says) != nullptr, "'%s' says: %s",
                  mistakes[_i].line, said);
    ck_assert_msg(strncmp(said, "pawlctl: ", 9) == 0, "%s", said);
    free(said);
}

/* ---- help ---------------------------------------------------------------- */

static char *help_of(const char *line, int *code)
{
    struct ctl ctl = {.err = stderr};
    char *said;
    size_t size;
    char copy[200], *argv[WORDS];
    int argc = split(line, copy, argv);

    ctl.out = open_memstream(&said, &size);
    *code = ctl_main(&ctl, argc, argv);
    fclose(ctl.out);
    return said;
}

static const struct {
    const char *line;
    const char *says;
} helps[] = {
    {"pawlctl --help", "6  no response to a write: it may have been applied"},
    {"pawlctl --help", "[ARGUMENTS]\n\nkeys:\n  put KEY"},
    {"pawlctl --help", "\n\nlocks and elections:\n  lock NAME"},
    {"pawlctl -h", "exit codes:"},
    {"pawlctl help", "exit codes:"},
    {"pawlctl get --help", "usage: pawlctl get [FLAGS] KEY [END]"},
    {"pawlctl get k -h", "--consistency=l|s"},
    {"pawlctl help lock", "PAWL_FENCING_TOKEN"},
    {"pawlctl --help put", "--fence-token=N"},
    {"pawlctl lease grant --help", "usage: pawlctl lease grant [FLAGS] TTL"},
    {"pawlctl lease --help", "lease keep-alive ID"},
    {"pawlctl help lease", "lease keep-alive ID"},
    {"pawlctl help lease grant", "usage: pawlctl lease grant"},
    {"pawlctl member add --help", "--auto-promote"},
    {"pawlctl member replace --help", "MEMBER [NAME]"},
    {"pawlctl lease keep-alive --help", "--once"},
    {"pawlctl endpoint health --help",
     "usage: pawlctl endpoint health [FLAGS]\n"},
    {"pawlctl --version", "pawlctl version: "},
};

TEST(help_is_printed, .runs = ARRAY_LENGTH(helps))
{
    int code;
    char *said = help_of(helps[_i].line, &code);

    ck_assert_int_eq(code, CTL_OK);
    ck_assert_msg(strstr(said, helps[_i].says) != nullptr, "'%s' says: %s",
                  helps[_i].line, said);
    free(said);
}

TEST(help_fits_in_eighty_columns, .runs = ARRAY_LENGTH(helps))
{
    int code;
    char *said = help_of(helps[_i].line, &code);

    for (char *line = said; *line != '\0'; line += strcspn(line, "\n") + 1) {
        ck_assert_msg(strcspn(line, "\n") <= 80, "%s", line);
    }
    free(said);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
