/*
 * test_ctl.c - commands against a server whose responses the test decides:
 * output, exit codes, and a command that runs while a lock is held.
 */
#include <fcntl.h>
#include <poll.h>
#include <pty.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <openssl/evp.h>

#include "client/ctl/main.h"
#include "tests/client/fake.h"
#include "tests/suite.h"

static struct fake fake;
static char *out, *err;
static size_t out_size, err_size;

static void setup(void)
{
    fake_start(&fake);
    setenv("PAWLCTL_ENDPOINTS", fake.address, 1);
    out = err = nullptr;
}

static void teardown(void)
{
    fake_stop(&fake);
    free(out);
    free(err);
}

/* Runs pawlctl with these arguments; out and err get its output. */
static int run(char **argv)
{
    struct ctl ctl = {};
    int argc = 0, code;

    free(out);
    free(err);
    ctl.out = open_memstream(&out, &out_size);
    ctl.err = open_memstream(&err, &err_size);
    while (argv[argc] != nullptr) {
        argc++;
    }
    code = ctl_main(&ctl, argc, argv);
    fclose(ctl.out);
    fclose(ctl.err);
    return code;
}

#define RUN(...) run((char *[]){(char[]){"pawlctl"}, __VA_ARGS__, nullptr})
#define W(word) ((char[]){word})

TEST(put_get_del)
{
    ck_assert_int_eq(RUN(W("put"), W("k"), W("v")), CTL_OK);
    ck_assert_str_eq(out, "OK\n");
    ck_assert_int_eq(RUN(W("get"), W("k")), CTL_OK);
    ck_assert_str_eq(out, "k\nv\n");
    ck_assert_int_eq(RUN(W("del"), W("k")), CTL_OK);
    ck_assert_str_eq(out, "1\n");
    ck_assert_int_eq(RUN(W("get"), W("k")), CTL_OK);
    ck_assert_str_eq(out, "");
    ck_assert_str_eq(err, "");
}

/* The fake's snapshot has the right hash, but is not a database. */
TEST(unreadable_backup_does_not_replace_the_old_file)
{
    char directory[] = "/tmp/pawl-test-XXXXXX", old[64];

    ck_assert_int_eq(EVP_Digest(FAKE_SNAPSHOT_DATA, strlen(FAKE_SNAPSHOT_DATA),
                                fake.snapshot_hash, nullptr, EVP_sha256(),
                                nullptr),
                     1);
    ck_assert_ptr_nonnull(mkdtemp(directory));
    snprintf(old, sizeof(old), "%s/pawl-20010101T000000Z.db", directory);
    ck_assert_int_eq(close(creat(old, 0600)), 0);
    ck_assert_int_eq(RUN(W("snapshot"), W("save"), directory, W("--keep=1")),
                     CTL_FAILED);
    ck_assert_ptr_nonnull(strstr(err, "older backups were kept"));
    ck_assert_int_eq(unlink(old), 0);
    ck_assert_int_eq(rmdir(directory), 0); /* the new file is gone */
}

/* The arguments of each subcommand for which the least number of "1" is not
 * valid. */
static const char *const valid_arguments[][2] = {
    {"lock-break", "1 --reason=r"},
    {"revert", "1 --to=1"},
    {"import", "- 1"},
    {"register", "1 1 -- true"},
    {"member add", "--peer-urls=http://h:1"},
    {"member update", "1 --peer-urls=http://h:1"},
    {"member replace", "1 --peer-urls=http://h:1"},
    {"member scale", "1 --peer-urls=http://h{}:1 --deployed=/nonexistent"},
    {"snapshot save", "/dev/null"},
    {"user add", "1:1"},
    {"role grant-permission", "1 read 1"},
};

/* Runs the subcommand with valid arguments and these endpoints. */
static int run_at(const struct ctl_subcommand *sub, const char *endpoints)
{
    char name[64], line[256], *argv[16], *rest;
    const char *arguments = &"1 1 1"[sub->min > 0 ? 6 - 2 * sub->min : 5];
    FILE *input = tmpfile();
    size_t n = 0;

    fputs(strcmp(sub->name, "import") == 0 ? "[{\"key\":\"1\",\"value\":\"\"}]"
          : strcmp(sub->name, "txn") == 0  ? "\nget 1\n\n\n"
                                           : "1\n1\n",
          input);
    rewind(input);
    ck_assert_int_eq(dup2(fileno(input), STDIN_FILENO), STDIN_FILENO);
    fclose(input);
    clearerr(stdin);
    snprintf(name, sizeof(name), "%s%s%s", sub->name, sub->subname ? " " : "",
             sub->subname ? sub->subname : "");
    for (size_t i = 0; i < ARRAY_LENGTH(valid_arguments); i++) {
        if (strcmp(name, valid_arguments[i][0]) == 0) {
            arguments = valid_arguments[i][1];
        }
    }
    snprintf(
        line, sizeof(line),
        "pawlctl --dial-timeout=1h --command-timeout=1h --endpoints=%s %s %s",
        endpoints, name, arguments);
    do {
        argv[n] = strtok_r(n == 0 ? line : nullptr, " ", &rest);
    } while (argv[n++] != nullptr);
    return run(argv);
}

TEST(every_subcommand_fails_with_the_endpoints_of_two_clusters)
{
    static struct fake other;
    const struct ctl_subcommand *sub;
    char both[80];

    fake_start(&other);
    fake.cluster_id = 1;
    other.cluster_id = 2;
    snprintf(both, sizeof(both), "%s,%s", fake.address, other.address);
    for (size_t i = 0; (sub = ctl_subcommand_at(i)) != nullptr; i++) {
        if (!sub->is_local) {
            int code = run_at(sub, both);

            ck_assert_msg(code != CTL_OK &&
                              (strstr(err, "different clusters") ||
                               strstr(out, "different clusters")),
                          "%s %s: %d, %s", sub->name,
                          sub->subname ? sub->subname : "", code, err);
        }
    }
    /* compare has its endpoints as arguments. */
    ck_assert_int_ne(RUN(W("compare"), W("--dial-timeout=1h"),
                         W("--command-timeout=1h"), both, fake.address),
                     CTL_OK);
    ck_assert_ptr_nonnull(strstr(err, "different clusters"));
    ck_assert_uint_eq(fake_calls(&fake, FAKE_SNAPSHOT), 0);
    fake_stop(&other);
}

static unsigned count_writes(void)
{
    return fake_calls(&fake, FAKE_PUT) + fake_calls(&fake, FAKE_DELETE) +
           fake_calls(&fake, FAKE_TXN);
}

/* These subcommands run until they are interrupted. */
static bool is_endless(const struct ctl_subcommand *sub)
{
    const char *name = sub->subname != nullptr ? sub->subname : sub->name;

    return strcmp(name, "watch") == 0 || strcmp(name, "lock") == 0 ||
           strcmp(name, "elect") == 0 || strcmp(name, "keep-alive") == 0;
}

TEST(every_subcommand_that_writes_keys_says_so_and_sends_the_token)
{
    const struct ctl_subcommand *sub;

    for (size_t i = 0; (sub = ctl_subcommand_at(i)) != nullptr; i++) {
        bool has_flag = false;
        unsigned before;

        for (const size_t *flag = sub->flags; *flag != 0; flag++) {
            has_flag |= *flag == CTL_FLAG(fenced);
        }
        ck_assert_msg(has_flag == sub->writes_keys, "%s", sub->name);
        if (sub->is_local || is_endless(sub)) {
            continue;
        }
        unsetenv("PAWLCTL_FENCE");
        ck_assert_int_eq(RUN(W("put"), W("1"), W("v")), CTL_OK);
        before = count_writes();
        setenv("PAWLCTL_FENCE", "1:9:job/1", 1);
        (void)run_at(sub, fake.address); /* the fake lacks many methods */
        ck_assert_msg((count_writes() > before) == sub->writes_keys, "%s: %s",
                      sub->name, err);
        ck_assert_str_eq(fake.fence_key, sub->writes_keys ? "job/1" : "");
    }
}

TEST(input_that_is_too_large_is_rejected)
{
    FILE *f = tmpfile();

    /* 64 MiB and a byte */
    ck_assert_int_eq(ftruncate(fileno(f), (64 << 20) + 1), 0);
    ck_assert_int_eq(dup2(fileno(f), STDIN_FILENO), STDIN_FILENO);
    ck_assert_int_eq(RUN(W("put"), W("k")), CTL_FAILED);
    ck_assert_str_eq(err, "Error: standard input: File too large\n");
    ck_assert_uint_eq(fake_calls(&fake, FAKE_PUT), 0);
    fclose(f);
}

/* Runs `pawlctl txn` with that standard input. */
static int run_txn(const char *input, char *flag)
{
    FILE *f = tmpfile();
    int code;

    fputs(input, f);
    rewind(f);
    ck_assert_int_eq(dup2(fileno(f), STDIN_FILENO), STDIN_FILENO);
    rewind(stdin);
    code = RUN(W("txn"), flag);
    fclose(f);
    return code;
}

TEST(txn_may_have_a_byte_order_mark_and_unicode_escapes)
{
    ck_assert_int_eq(
        run_txn(
            "\xef\xbb\xbf\r\nput '\\u00e9' \"\\u00E9x\\U0001f600\"\r\n\r\n\r\n",
            nullptr),
        CTL_OK);
    ck_assert_ptr_nonnull(
        strstr(fake.txn, "put \\u00e9 \xc3\xa9x\xf0\x9f\x98\x80"));
}

TEST(txn_reads_comparisons_and_two_lists_of_commands)
{
    ck_assert_int_eq(RUN(W("put"), W("k"), W("v")), CTL_OK);
    ck_assert_int_eq(
        run_txn("mod(\"a b\") = \"0\"\nval(\"\\x41\\\"\") != \"x\"\n"
                "lease(\"c\") > \"1f\"\n\n"
                "put a 'x  y'\nget k\ndel --prefix b\n\n"
                "get \"k\\tl\" z --limit=2\n\n",
                nullptr),
        CTL_OK);
    ck_assert_str_eq(err, "");
    ck_assert_str_eq(fake.txn, "mod a b = 0; value A\" != x; lease c > 31: "
                               "put a x  y; get k ; del b c: get k\tl z");
    ck_assert_str_eq(out, "SUCCESS\n\nOK\n\nk\nv\n\n1\n");
    setenv("PAWL_LOCK_KEY", "env/1", 1);
    setenv("PAWL_FENCING_TOKEN", "9", 1);
    ck_assert_int_eq(run_txn("\n\n\n", W("--fenced")), CTL_OK);
    ck_assert_str_eq(fake.fence_key, "env/1");
}

static const struct {
    const char *input, *error;
} bad_txns[] = {
    {"\nput k \"\\u00e\"\n\n\n", "invalid escape"},
    {"\nput k \"\\u0000\"\n\n\n", "invalid escape"},
    {"\nput k \"\\ud800\"\n\n\n", "invalid escape"},
    {"\nput k \"\\U00110000\"\n\n\n", "invalid escape"},
    {"\n\x1b[2J k\n\n\n", "\\x1b[2J: expected get"},
    {"size(\"a\") = \"1\"\n\n\n\n", "only create, mod, ver, lease and value"},
    {"mod(a) = \"1\"\n\n\n\n", "the key must be in double quotes"},
    {"mod(\"a\") == \"1\"\n\n\n\n", "the operator must be"},
    {"mod(\"a\") = \"x\"\n\n\n\n", "the value is not a number"},
    {"mod(\"a\") =\n\n\n\n", "a single value in double quotes"},
    {"mod(\"a\") = \"1\" 2\n\n\n\n", "a single value in double quotes"},
    {"\nlock a\n\n\n", "expected get, put, del, or txn"},
    {"\nput a\n\n\n", "expected a key and a value"},
    {"\nput a \"b\n\n\n", "unterminated quoted string"},
    {"\nput a \"\\q\"\n\n\n", "unterminated quoted string or"},
    {"\nput a b --fence-key=x\n\n\n", "cannot be fenced individually"},
    {"\nput a b --endpoints=other\n\n\n", "unknown flag --endpoints"},
    {"\nget a --print-value-only\n\n\n", "cannot be used in a transaction"},
    {"\nget a --min-revision=5\n\n\n", "--min-revision cannot be used in a"},
    {"\nput a b --ttl=5\n\n\n", "--ttl cannot be used in a transaction"},
    {"\nput a b\n\n", "must end with an empty line"},
};

TEST(wrong_txn_is_not_sent, .runs = ARRAY_LENGTH(bad_txns))
{
    ck_assert_int_eq(run_txn(bad_txns[_i].input, nullptr), CTL_USAGE);
    ck_assert_msg(strstr(err, bad_txns[_i].error) != nullptr, "%s", err);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_TXN), 0);
}

TEST(fence_is_read_from_flags_or_the_environment)
{
    setenv("PAWL_LOCK_KEY", "env/1", 1);
    setenv("PAWL_FENCING_TOKEN", "9", 1);
    ck_assert_int_eq(RUN(W("put"), W("k"), W("v")), CTL_OK);
    ck_assert_str_eq(fake.fence_key, ""); /* that needs PAWLCTL_FENCE */
    ck_assert_int_eq(RUN(W("put"), W("k"), W("v"), W("--fenced")), CTL_OK);
    ck_assert_str_eq(fake.fence_key, "env/1");
    ck_assert_str_eq(fake.fence_token, "9");
    ck_assert_int_eq(RUN(W("put"), W("k"), W("v"), W("--fence-key=f/1"),
                         W("--fence-token=17")),
                     CTL_OK);
    ck_assert_str_eq(fake.fence_key, "f/1");
    ck_assert_str_eq(fake.fence_token, "17");
    ck_assert_int_eq(RUN(W("del"), W("k"), W("--fenced")), CTL_OK);
    ck_assert_str_eq(fake.fence_key, "env/1");
}

static const struct {
    enum grpc_code code;
    const char *text;
    int exit;
} rejections[] = {
    {GRPC_INVALID_ARGUMENT, "etcdserver: key is not provided", CTL_FAILED},
    {GRPC_NOT_FOUND, "etcdserver: requested lease not found", CTL_NOT_FOUND},
    {GRPC_FAILED_PRECONDITION,
     "pawl: stale or invalid fencing token: write rejected", CTL_FENCED},
    {GRPC_UNAVAILABLE, "etcdserver: request timed out", CTL_MAYBE_APPLIED},
    {GRPC_UNIMPLEMENTED, "unknown service", CTL_FAILED},
};

TEST(rejected_request_has_its_exit_code_and_reason,
     .runs = ARRAY_LENGTH(rejections))
{
    fake_respond_with(&fake, FAKE_PUT, FAKE_FAIL, rejections[_i].code,
                      rejections[_i].text);
    ck_assert_int_eq(RUN(W("put"), W("k"), W("v")), rejections[_i].exit);
    ck_assert_ptr_nonnull(strstr(err, rejections[_i].text));
    ck_assert_int_eq(strncmp(err, "Error: ", 7), 0);
    ck_assert_str_eq(out, "");
}

TEST(no_reachable_server_is_unavailable)
{
    char dead[32];
    int fd;

    dead_address(dead, &fd);
    setenv("PAWLCTL_ENDPOINTS", dead, 1);
    ck_assert_int_eq(RUN(W("get"), W("k"), W("--command-timeout=50ms")),
                     CTL_UNAVAILABLE);
    ck_assert_int_eq(
        RUN(W("endpoint"), W("health"), W("--command-timeout=50ms")),
        CTL_UNAVAILABLE);
    ck_assert_int_eq(
        RUN(W("endpoint"), W("status"), W("--command-timeout=50ms")),
        CTL_UNAVAILABLE);
    close(fd);
}

TEST(server_without_a_leader_is_printed_with_its_reason)
{
    fake.no_leader = "no quorum: 1 of 3 members reachable";
    for (int i = 0; i < FAKE_STEPS; i++) {
        fake_respond_with(&fake, FAKE_RANGE, FAKE_NO_RESPONSE, GRPC_OK,
                          nullptr);
    }
    ck_assert_int_eq(RUN(W("get"), W("k"), W("--command-timeout=1s")),
                     CTL_UNAVAILABLE);
    ck_assert_msg(strstr(err, ": no leader; no quorum: 1 of 3 members "
                              "reachable\n") != nullptr,
                  "%s", err);
    ck_assert_int_eq(RUN(W("endpoint"), W("health"), W("--command-timeout=1s")),
                     CTL_UNAVAILABLE);
    ck_assert_msg(strstr(out, " is unhealthy: no leader; no quorum: 1 of 3 "
                              "members reachable\n") != nullptr,
                  "%s", out);
}

TEST(lease_that_has_ended_is_not_found)
{
    ck_assert_int_eq(RUN(W("lease"), W("keep-alive"), W("7"), W("--once")),
                     CTL_OK);
    fake_set_ttl(&fake, 0);
    ck_assert_int_eq(RUN(W("lease"), W("keep-alive"), W("7")), CTL_NOT_FOUND);
}

TEST(lock_check_has_exit_codes)
{
    ck_assert_int_eq(RUN(W("lock-check"), W("n")), CTL_OK);
    ck_assert_str_eq(out, "n/1\n17\n");
    ck_assert_int_eq(RUN(W("lock-check"), W("n"), W("17")), CTL_OK);
    ck_assert_int_eq(RUN(W("lock-check"), W("n"), W("16")), CTL_FENCED);
    ck_assert_int_eq(RUN(W("unlock"), W("n/1"), W("17")), CTL_OK);
    ck_assert_int_eq(RUN(W("unlock"), W("n/1"), W("16")), CTL_NOT_FOUND);
}

TEST(elect_campaigns_with_a_value_and_runs_the_command_after_dashes)
{
    ck_assert_int_eq(RUN(W("elect"), W("n"), W("host1"), W("--"), W("sh"),
                         W("-c"), W("exit 42")),
                     42);
    ck_assert_str_eq(fake.candidate, "host1");
    ck_assert_int_eq(RUN(W("elect"), W("n"), W("--"), W("true")), CTL_OK);
    ck_assert_str_eq(fake.candidate, "");
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--"), W("true")), CTL_OK);
    ck_assert_str_eq(fake.candidate, "-");
    ck_assert_int_eq(RUN(W("elect"), W("n"), W("host1"), W("true")), CTL_USAGE);
    ck_assert_int_eq(RUN(W("elect"), W("--"), W("true")), CTL_USAGE);
    ck_assert_int_eq(RUN(W("elect"), W("--listen"), W("n"), W("host1")),
                     CTL_USAGE);
}

TEST(flag_that_would_have_no_effect_is_rejected)
{
    ck_assert_int_eq(RUN(W("elect"), W("-l"), W("n"), W("--timeout=1s")),
                     CTL_USAGE);
    ck_assert_int_eq(
        RUN(W("elect"), W("n"), W("--print-value-only"), W("--"), W("true")),
        CTL_USAGE);
    ck_assert_int_eq(RUN(W("user"), W("add"), W("ann"), W("--no-password"),
                         W("--new-user-password=x")),
                     CTL_USAGE);
}

TEST(only_true_in_a_variable_allows_clear_text)
{
    struct ctl_options o;

    setenv("PAWLCTL_INSECURE_TRANSPORT", "0", 1);
    ctl_options_init(&o);
    ck_assert(!o.insecure_transport);
}

TEST(lock_with_another_holder_is_not_acquired)
{
    fake.held_by_other = true;
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--try"), W("--"), W("false")),
                     CTL_NOT_ACQUIRED);
    ck_assert_str_eq(err, "Error: the lock is held by x/1 (token 9)\n");
    ck_assert_int_eq(
        RUN(W("lock"), W("n"), W("--try"), W("--quiet"), W("--"), W("false")),
        CTL_NOT_ACQUIRED);
    ck_assert_str_eq(err, "");
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--timeout=50ms"), W("-q"),
                         W("--"), W("false")),
                     CTL_NOT_ACQUIRED);
    ck_assert_str_eq(err, "");
    /* A short wait still leaves time for the request, and for a retry. */
    fake_respond_with(&fake, FAKE_ACQUIRE, FAKE_DROP, GRPC_OK, nullptr);
    ck_assert_int_eq(
        RUN(W("lock"), W("n"), W("--timeout=1ms"), W("--"), W("false")),
        CTL_NOT_ACQUIRED);
}

TEST(campaign_waits_while_the_cluster_is_full_or_frozen, .runs = 2)
{
    enum status st = _i == 0 ? ST_NO_SPACE : ST_CORRUPT;

    for (int i = 0; i < 3; i++) {
        fake_respond_with(&fake, FAKE_GRANT, FAKE_FAIL, status_code(st),
                          status_text(st));
    }
    ck_assert_int_eq(RUN(W("elect"), W("n"), W("--"), W("true")), CTL_OK);
    ck_assert_ptr_nonnull(strstr(err, status_text(st)));
}

TEST(lock_without_a_server_ends_with_the_command_timeout)
{
    char dead[32];
    int fd;

    dead_address(dead, &fd);
    setenv("PAWLCTL_ENDPOINTS", dead, 1);
    ck_assert_int_eq(
        RUN(W("lock"), W("n"), W("--command-timeout=50ms"), W("--"), W("true")),
        CTL_UNAVAILABLE);
    ck_assert_ptr_nonnull(strstr(err, "Connection refused"));
    ck_assert_ptr_nonnull(strstr(err, "--endpoints"));
    ck_assert_int_eq(
        RUN(W("lock"), W("n"), W("--timeout=50ms"), W("--"), W("true")),
        CTL_UNAVAILABLE);
    close(fd);
}

/* ---- lock with a command ------------------------------------------------- */

TEST(command_runs_under_the_lock_and_gives_the_exit_code)
{
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--"), W("sh"), W("-c"),
                         W("test $PAWL_FENCING_TOKEN = 17 && "
                           "test ${PAWL_LOCK_KEY%/*} = n && exit 42")),
                     42);
    ck_assert_str_eq(err, "");
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
    ck_assert_int_eq(fake.revoked, fake.leases[0]);
}

TEST(command_inherits_endpoints_and_certificates)
{
    char endpoints[64];

    snprintf(endpoints, sizeof(endpoints), "--endpoints=http://%s",
             fake.address);
    setenv("PAWLCTL_ENDPOINTS", "other", 1);
    ck_assert_int_eq(chdir("/usr"), 0);
    ck_assert_int_eq(RUN(W("lock"), W("n"), endpoints, W("--cacert=ca"),
                         W("--cert=/crt"), W("--key=key"), W("--"), W("sh"),
                         W("-c"),
                         W("test ${PAWLCTL_ENDPOINTS%:*} = http://127.0.0.1 && "
                           "test $PAWLCTL_CACERT,$PAWLCTL_CERT,$PAWLCTL_KEY = "
                           "/usr/ca,/crt,/usr/key")),
                     CTL_OK);
}

TEST(command_killed_by_a_signal_gives_128_and_its_number)
{
    ck_assert_int_eq(
        RUN(W("lock"), W("n"), W("--"), W("sh"), W("-c"), W("kill -9 $$")),
        128 + 9);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
}

TEST(command_that_cannot_be_run_gives_127_or_126)
{
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--"), W("/nowhere/x")), 127);
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--"), W("/etc/passwd")), 126);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 2);
}

/*
 * Many daemons ignore SIGCHLD, and the programs that they start inherit that.
 */
TEST(end_of_the_command_is_detected_with_sigchld_ignored)
{
    signal(SIGCHLD, SIG_IGN);
    ck_assert_int_eq(
        RUN(W("lock"), W("n"), W("--"), W("sh"), W("-c"), W("exit 42")), 42);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
}

TEST(command_gets_sigterm_when_the_lease_is_lost)
{
    fake_set_ttl(&fake, 0);
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--"), W("sh"), W("-c"),
                         W("exec tail -f /dev/null")),
                     CTL_LOST);
    ck_assert_ptr_nonnull(strstr(err, "lost"));
}

/*
 * Start pawlctl in its own process, so that the test can send it signals. It
 * executes this program again, because a child of a process with threads may do
 * little more than exec.
 */
static pid_t start(char **argv, int *read_fd)
{
    int fds[2];
    pid_t pid;

    ck_assert_int_eq(pipe2(fds, O_CLOEXEC), 0);
    pid = fork();
    if (pid == 0) {
        dup2(fds[1], STDOUT_FILENO);
        dup2(fds[1], STDERR_FILENO);
        execv("/proc/self/exe", argv);
        _exit(99);
    }
    close(fds[1]);
    *read_fd = fds[0];
    return pid;
}

#define START(fd, ...)                                                         \
    start((char *[]){(char[]){"pawlctl"}, __VA_ARGS__, nullptr}, fd)

static void await_output(int fd)
{
    char c;

    ck_assert_int_eq(read(fd, &c, 1), 1);
}

static int exit_code(pid_t pid)
{
    int status;

    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(WIFEXITED(status));
    return WEXITSTATUS(status);
}

/* True if the client has not closed the connection. Discards its input. */
static bool is_open(int connection)
{
    char buffer[4096];
    ssize_t n;

    do {
        n = recv(connection, buffer, sizeof(buffer), MSG_DONTWAIT);
    } while (n > 0);
    return n < 0 && errno == EAGAIN;
}

static const char *const asked_together[] = {"status", "health", "hashkv"};

/* Both endpoints accept connections and never respond. */
TEST(all_endpoints_get_the_request_at_the_same_time,
     .runs = ARRAY_LENGTH(asked_together))
{
    char first[32], second[32], both[64], word[16];
    int fds[2], connections[2], fd;
    pid_t pid;

    snprintf(word, sizeof(word), "%s", asked_together[_i]);
    unresponsive_address(first, &fds[0]);
    unresponsive_address(second, &fds[1]);
    snprintf(both, sizeof(both), "%s,%s", first, second);
    setenv("PAWLCTL_ENDPOINTS", both, 1);
    pid = START(&fd, W("endpoint"), word, W("--command-timeout=1h"));
    for (int i = 0; i < 2; i++) {
        connections[i] = accept(fds[i], nullptr, nullptr);
        ck_assert_int_ge(connections[i], 0);
        close(fds[i]);
    }
    ck_assert(is_open(connections[0])); /* it has not timed out yet */
    kill(pid, SIGKILL);
    ck_assert_int_eq(waitpid(pid, nullptr, 0), pid);
    close(fd);
}

static void ck_assert_next_line(FILE *f, const char *words)
{
    char line[400] = "";

    ck_assert_ptr_nonnull(fgets(line, sizeof(line), f));
    ck_assert_msg(strstr(line, words) != nullptr, "%s", line);
}

TEST(keep_alive_continues_after_a_short_outage)
{
    char dead[32], both[64];
    int fd, dead_fd;
    pid_t pid;
    FILE *f;

    dead_address(dead, &dead_fd);
    snprintf(both, sizeof(both), "%s,%s", fake.address, dead);
    setenv("PAWLCTL_ENDPOINTS", both, 1);
    fake_set_ttl(&fake, 6);
    fake_respond_with(&fake, FAKE_RENEW, FAKE_RESPOND, GRPC_OK, nullptr);
    fake_respond_with(&fake, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    fake_respond_with(&fake, FAKE_RENEW, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    pid = START(&fd, W("lease"), W("keep-alive"), W("7"),
                W("--command-timeout=500ms"));
    f = fdopen(fd, "r");
    ck_assert_next_line(f, "keepalived");
    ck_assert_next_line(f, "keepalived");
    kill(pid, SIGKILL);
    ck_assert_int_eq(waitpid(pid, nullptr, 0), pid);
    fclose(f);
    close(dead_fd);
}

TEST(waiting_lock_prints_the_holder)
{
    int fd;
    pid_t pid;
    FILE *f;

    fake.held_by_other = true;
    fake_respond_with(&fake, FAKE_ACQUIRE, FAKE_RESPOND, GRPC_OK,
                      nullptr); /* the try */
    fake_respond_with(&fake, FAKE_ACQUIRE, FAKE_NO_RESPONSE, GRPC_OK, nullptr);
    pid = START(&fd, W("lock"), W("n"));
    f = fdopen(fd, "r");
    ck_assert_next_line(
        f, "Waiting for lock 'n': held by n/1 (token 17), 2 waiting\n");
    kill(pid, SIGKILL);
    ck_assert_int_eq(waitpid(pid, nullptr, 0), pid);
    fclose(f);
}

TEST(waiting_lock_prints_that_no_server_is_reachable)
{
    char dead[32];
    int fd, dead_fd;
    pid_t pid;
    FILE *f;

    dead_address(dead, &dead_fd);
    setenv("PAWLCTL_ENDPOINTS", dead, 1);
    pid = START(&fd, W("lock"), W("n"), W("--command-timeout=1h"));
    f = fdopen(fd, "r");
    ck_assert_next_line(f, "Waiting for lock 'n': no server is available: ");
    kill(pid, SIGKILL);
    ck_assert_int_eq(waitpid(pid, nullptr, 0), pid);
    fclose(f);
    close(dead_fd);
}

TEST(held_lock_is_released_on_sigint)
{
    int fd;
    pid_t pid = START(&fd, W("lock"), W("n"));

    await_output(fd);
    kill(pid, SIGINT);
    ck_assert_int_eq(exit_code(pid), CTL_OK);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
    ck_assert_int_eq(fake.revoked, fake.leases[0]);
    close(fd);
}

TEST(held_lock_stays_after_sighup_under_nohup)
{
    int fd;
    pid_t pid;

    signal(SIGHUP, SIG_IGN); /* what nohup does */
    fake_set_ttl(&fake, 3);  /* so that it renews soon again */
    pid = START(&fd, W("lock"), W("n"), W("--ttl=3s"));
    await_output(fd);
    kill(pid, SIGHUP);
    fake_await_calls(&fake, FAKE_RENEW, fake_calls(&fake, FAKE_RENEW) + 2);
    kill(pid, SIGTERM);
    ck_assert_int_eq(exit_code(pid), CTL_OK);
    close(fd);
}

TEST(lost_lock_is_reported)
{
    int fd;
    pid_t pid;

    fake_set_ttl(&fake, 0);
    pid = START(&fd, W("lock"), W("n"));
    ck_assert_int_eq(exit_code(pid), CTL_LOST);
    close(fd);
}

TEST(signal_is_passed_on_to_the_command)
{
    int fd;
    pid_t pid = START(
        &fd, W("lock"), W("n"), W("--"), W("sh"), W("-c"),
        W("tail -f /dev/null >&2 & trap 'exit 33' TERM; echo ready; wait"));

    await_output(fd);
    kill(pid, SIGTERM);
    ck_assert_int_eq(exit_code(pid), 33);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
    close(fd);
}

TEST(command_that_ignores_sigterm_is_killed_with_its_children)
{
    int fd;
    pid_t ctl;
    char c;

    fake_set_ttl(&fake, 1); /* so that it renews soon again */
    ctl =
        START(&fd, W("lock"), W("n"), W("--ttl=1s"), W("--"), W("sh"), W("-c"),
              W("trap '' TERM; tail -f /dev/null & echo; wait; wait"));
    await_output(fd);
    fake_set_ttl(&fake, 0);
    ck_assert_int_eq(exit_code(ctl), CTL_LOST);
    while (read(fd, &c, 1) > 0) { /* the end comes when no child has it open */
    }
    close(fd);
}

TEST(remaining_children_are_killed_when_the_lease_ends)
{
    int fd;
    pid_t ctl;
    char c;

    fake_set_ttl(&fake, 1);
    ctl =
        START(&fd, W("lock"), W("n"), W("--ttl=1s"), W("--"), W("sh"), W("-c"),
              W("(trap '' TERM; echo; exec tail -f /dev/null) & wait"));
    await_output(fd);
    fake_set_ttl(&fake, 0);
    ck_assert_int_eq(exit_code(ctl), CTL_LOST);
    while (read(fd, &c, 1) > 0) {
    }
    close(fd);
}

static const struct {
    const char *subcommand, *flag;
    unsigned n_releases;
} stalls[] = {
    {"lock", "--ttl=3s", 1},
    {"lock", "--delay=10s", 0},
    {"elect", "--ttl=3s", 1},
    {"elect", "--delay=10s", 0},
};

/* The lock is then released early, unless it has a lock-delay. */
TEST(command_gets_sigterm_while_the_lock_is_held, .runs = ARRAY_LENGTH(stalls))
{
    char said[300] = "", subcommand[8], flag[16];
    int fd;
    pid_t ctl;
    FILE *f;

    snprintf(subcommand, sizeof(subcommand), "%s", stalls[_i].subcommand);
    snprintf(flag, sizeof(flag), "%s", stalls[_i].flag);
    fake_set_ttl(&fake, stalls[_i].n_releases > 0 ? 3 : 13);
    for (int i = 0; i < FAKE_STEPS; i++) {
        fake_respond_with(&fake, FAKE_RENEW,
                          i == 0 ? FAKE_RESPOND : FAKE_NO_RESPONSE, GRPC_OK,
                          nullptr);
    }
    ctl = START(&fd, subcommand, W("n"), W("--ttl=3s"), flag, W("--"), W("sh"),
                W("-c"),
                W("trap 'echo told; exit' TERM; tail -f /dev/null >&2 & wait"));
    f = fdopen(fd, "r");
    ck_assert_ptr_nonnull(fgets(said, sizeof(said), f));
    ck_assert_msg(strstr(said, "about to be lost") != nullptr, "%s", said);
    ck_assert_ptr_nonnull(fgets(said, sizeof(said), f));
    ck_assert_str_eq(said, "told\n");
    ck_assert_int_eq(exit_code(ctl), CTL_LOST);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), stalls[_i].n_releases);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_REVOKE), stalls[_i].n_releases);
    fclose(f);
}

/* wget exits with 8, and so does a nested pawlctl that has lost its lock. */
TEST(exit_code_8_of_the_command_does_not_start_the_lock_delay)
{
    ck_assert_int_eq(RUN(W("lock"), W("n"), W("--delay=10s"), W("--"), W("sh"),
                         W("-c"), W("exit 8")),
                     CTL_LOST);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
}

/* ---- nothing of a command outlives its lock ------------------------------ */

/* Reads up to the end of output, which comes when no process has it open. */
static void await_end_of_output(int fd)
{
    char c;

    while (read(fd, &c, 1) > 0) {
    }
    close(fd);
}

/* A daemon: in a session of its own, and its parent has ended. */
#define DAEMON                                                                 \
    "(setsid sh -c 'trap \"\" TERM HUP; echo $$; exec tail -f /dev/null' &);"

TEST(command_and_its_daemons_end_when_pawlctl_is_killed)
{
    int fd;
    pid_t pid = START(&fd, W("lock"), W("n"), W("--"), W("sh"), W("-c"),
                      W(DAEMON "exec tail -f /dev/null"));

    await_output(fd);
    kill(pid, SIGKILL);
    await_end_of_output(fd);
    ck_assert_int_eq(waitpid(pid, nullptr, 0), pid);
}

TEST(command_and_its_daemons_end_when_the_lock_is_lost)
{
    int fd;
    pid_t pid;

    fake_set_ttl(&fake, 1); /* so that it renews soon again */
    pid = START(&fd, W("lock"), W("n"), W("--ttl=1s"), W("--"), W("sh"),
                W("-c"), W(DAEMON "exec tail -f /dev/null"));
    await_output(fd);
    fake_set_ttl(&fake, 0);
    ck_assert_int_eq(exit_code(pid), CTL_LOST);
    await_end_of_output(fd);
}

static pid_t read_pid(int fd)
{
    char text[16] = "";

    for (size_t i = 0; i < sizeof(text) - 1; i++) {
        ck_assert_int_eq(read(fd, text + i, 1), 1);
        if (text[i] == '\n') {
            break;
        }
    }
    return (pid_t)strtol(text, nullptr, 10);
}

TEST(daemon_ends_with_the_lease_though_pawlctl_is_stopped)
{
    int fd, command;
    pid_t pid;

    fake_set_ttl(&fake, 3);
    pid = START(&fd, W("lock"), W("n"), W("--ttl=3s"), W("--"), W("sh"),
                W("-c"), W(DAEMON "exit 0"));
    command = pidfd_open(read_pid(fd), 0);
    ck_assert_int_ge(command, 0);
    kill(pid, SIGSTOP);
    ck_assert_int_eq(waitpid(pid, nullptr, WUNTRACED), pid);
    test_clock_advance(3000);
    ck_assert_int_eq(
        poll(&(struct pollfd){.fd = command, .events = POLLIN}, 1, -1), 1);
    kill(pid, SIGCONT);
    ck_assert_int_eq(exit_code(pid), CTL_LOST);
    close(command);
    close(fd);
}

TEST(daemon_that_keeps_the_lock_is_named)
{
    int fd;
    pid_t pid = START(&fd, W("lock"), W("n"), W("--"), W("sh"), W("-c"),
                      W(DAEMON "exit 3"));
    FILE *f = fdopen(fd, "r");
    pid_t daemon = read_pid(fd);
    char expected[60];

    ck_assert_int_gt(daemon, 0);
    snprintf(expected, sizeof(expected), "such as pid %d; use --leave-daemons",
             daemon);
    ck_assert_next_line(f, expected);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 0);
    ck_assert_int_eq(kill(daemon, SIGKILL), 0);
    ck_assert_int_eq(exit_code(pid), 3);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
    fclose(f);
}

/* ---- a terminal ---------------------------------------------------------- */

/*
 * Act like a shell with a job: start pawlctl in the foreground. When it is
 * stopped, print "stopped" and continue it. Returns its exit code, or the
 * signal that has ended it.
 */
static int run_job(char **argv)
{
    pid_t pid = fork();
    int status;

    signal(SIGTTOU, SIG_IGN);
    if (pid == 0) {
        setpgid(0, 0);
        tcsetpgrp(STDIN_FILENO, getpid());
        signal(SIGTTOU, SIG_DFL);
        argv[0] = (char[]){"pawlctl"};
        execv("/proc/self/exe", argv);
        _exit(99);
    }
    while (waitpid(pid, &status, WUNTRACED) == pid && WIFSTOPPED(status)) {
        tcsetpgrp(STDIN_FILENO, getpgrp());
        dprintf(STDOUT_FILENO, "stopped\n");
        tcsetpgrp(STDIN_FILENO, pid);
        kill(-pid, SIGCONT);
    }
    return WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status);
}

static pid_t start_job(char **argv, int *terminal)
{
    pid_t pid = forkpty(terminal, nullptr, nullptr, nullptr);

    ck_assert_int_ge(pid, 0);
    if (pid == 0) {
        execv("/proc/self/exe", argv);
        _exit(99);
    }
    return pid;
}

static void await_text(int fd, const char *text)
{
    char got[1000] = "";

    for (size_t i = 0; strstr(got, text) == nullptr; i++) {
        ck_assert_uint_lt(i, sizeof(got) - 1);
        ck_assert_msg(read(fd, got + i, 1) == 1, "%s", got);
    }
}

TEST(lock_without_a_command_says_at_a_terminal_what_it_holds)
{
    int terminal;
    pid_t pid = start_job((char *[]){W("job"), W("lock"), W("list"), nullptr},
                          &terminal);

    await_text(terminal,
               "Holding 'list' until you press Ctrl-C; 'pawlctl locks'");
    ck_assert_int_eq(write(terminal, "\x03", 1), 1);
    ck_assert_int_eq(waitpid(pid, nullptr, 0), pid);
    close(terminal);
}

TEST(ctrl_z_stops_command_and_pawlctl_and_both_continue)
{
    int terminal;
    pid_t pid = start_job(
        (char *[]){W("job"), W("lock"), W("n"), W("--"), W("sh"), W("-c"),
                   W("echo ready; read code; exit $code"), nullptr},
        &terminal);

    await_text(terminal, "ready");
    ck_assert_int_eq(write(terminal, "\x1a", 1), 1);
    await_text(terminal, "stopped");
    ck_assert_int_eq(write(terminal, "33\n", 3), 3);
    ck_assert_int_eq(exit_code(pid), 33);
    close(terminal);
}

TEST(ctrl_c_ends_the_command_and_releases_the_lock)
{
    int terminal;
    pid_t pid = start_job(
        (char *[]){W("job"), W("lock"), W("n"), W("--"), W("sh"), W("-c"),
                   W("echo ready; exec tail -f /dev/null"), nullptr},
        &terminal);

    await_text(terminal, "ready");
    ck_assert_int_eq(write(terminal, "\x03", 1), 1);
    ck_assert_int_eq(exit_code(pid), SIGINT);
    ck_assert_uint_eq(fake_calls(&fake, FAKE_RELEASE), 1);
    close(terminal);
}

/* The exit code of the command says which signal has ended its worker. */
TEST(sighup_at_an_open_terminal_is_a_reload_that_spares_the_workers)
{
    int terminal;
    pid_t pid = start_job(
        (char *[]){
            W("job"), W("lock"), W("n"), W("--"), W("sh"), W("-c"),
            W("tail -f /dev/null &"
              "trap 'echo reloaded; read line; kill $!; wait $!; exit $?' HUP;"
              "echo ready; wait"),
            nullptr},
        &terminal);

    await_text(terminal, "ready");
    ck_assert_int_eq(kill(tcgetpgrp(terminal), SIGHUP), 0);
    await_text(terminal, "reloaded");
    /* The virtual clock advances only after pawlctl has sent all signals. */
    poll(nullptr, 0, 1);
    ck_assert_int_eq(write(terminal, "\n", 1), 1);
    ck_assert_int_eq(exit_code(pid), 128 + SIGTERM);
    close(terminal);
}

TEST(cluster_without_client_urls_is_unavailable)
{
    fake.is_unpublished = true;
    ck_assert_int_eq(RUN(W("top"), W("--once")), CTL_UNAVAILABLE);
    ck_assert_ptr_nonnull(strstr(err, "no member has published a client URL"));
}

TEST(top_shows_the_members_until_q_is_pressed)
{
    int terminal;
    pid_t pid;

    fake.lists_itself = true;
    pid = start_job((char *[]){W("job"), W("top"), nullptr}, &terminal);
    await_text(terminal, "n1      leader ");
    await_text(terminal, "locks: unknown");  /* the fake has no /metrics */
    await_text(terminal, "n1      leader "); /* updated */
    ck_assert_int_eq(write(terminal, "q", 1), 1);
    await_text(terminal, "\033[?1049l"); /* the screen is as before */
    ck_assert_int_eq(exit_code(pid), CTL_OK);
    close(terminal);
}

int main(int argc, char **argv)
{
    struct ctl ctl = {.out = stdout, .err = stderr};

    if (strcmp(argv[0], "pawlctl") == 0) {
        return ctl_main(&ctl, argc, argv); /* see start() */
    }
    if (strcmp(argv[0], "job") == 0) {
        return run_job(argv); /* see start_job() */
    }
    return suite_run(setup, teardown);
}
