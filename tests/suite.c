/*
 * suite.c - runs the tests that TEST() has collected, and creates and removes
 * their directory.
 */
#include "tests/suite.h"

#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TESTS_MAX 256 /* in one program */

static struct {
    TTest test;
    struct test_options (*options)(void);
} tests[TESTS_MAX];
static size_t n_tests;

/*
 * The directory of each test is inside the root. The runner removes the root,
 * since a test that ends with a signal or with exit() has no teardown.
 */
static char root[240], directory[256];

static SRunner *runner;
static time_t started_at; /* of the first test, on the real clock */

/* Returns Check's limit for one test. set_limits() has set the variable. */
static long timeout_s(void)
{
    const char *text = getenv("CK_DEFAULT_TIMEOUT");

    return text != nullptr ? strtol(text, nullptr, 10) : 0;
}

/* Constructors run in no defined order, so the list is sorted by line. */
void suite_add(TTest test, struct test_options (*options)(void))
{
    size_t i = n_tests++;

    if (i == TESTS_MAX) {
        fprintf(stderr, "%s has more than %d tests\n", test.file, TESTS_MAX);
        abort();
    }
    for (; i > 0 && tests[i - 1].test.line > test.line; i--) {
        tests[i] = tests[i - 1];
    }
    tests[i].test = test;
    tests[i].options = options;
}

/*
 * ROWS_MAX=4 in the environment selects at most four rows of each table,
 * evenly spaced. CI uses that for the builds with sanitizers.
 */
static int row_step(int n_rows)
{
    const char *text = getenv("ROWS_MAX");
    int rows_max = text != nullptr ? (int)strtol(text, nullptr, 10) : 0;

    return rows_max > 0 ? (n_rows + rows_max - 1) / rows_max : 1;
}

/*
 * A bug that hangs one test often hangs many, and Check prints its results only
 * at the end. So after a failure, a program that has already run for half of
 * the time limit of one test starts no further test. This function runs in the
 * process of a test, which has a copy of the runner's results.
 */
static void give_up_after_hang(void)
{
    bool has_run_long = time(nullptr) - started_at >= timeout_s() / 2;

    if (has_run_long && srunner_ntests_failed(runner) > 0) {
        ck_abort_msg("not run, because an earlier test has failed");
    }
}

/* Each test is a test case of Check, so that CK_RUN_CASE can select it. */
static TCase *case_of(const TTest *test, struct test_options o,
                      void (*setup)(void), void (*teardown)(void))
{
    TCase *tc = tcase_create(test->name);
    int end = o.first + (o.runs > 0 ? (int)o.runs : 1);

    /* This setup runs first, and this teardown last. */
    tcase_add_checked_fixture(tc, give_up_after_hang, suite_cleanup);
    if (!o.no_fixture) {
        tcase_add_checked_fixture(tc, o.setup != nullptr ? o.setup : setup,
                                  o.teardown != nullptr ? o.teardown
                                                        : teardown);
    }
    tcase_add_unchecked_fixture(tc, o.before_runs, o.after_runs);
    tcase_set_tags(tc, o.tags);
    if (o.timeout_s > 0) {
        tcase_set_timeout(tc, o.timeout_s);
    }
    for (int i = o.first; i < end; i += row_step(end - o.first)) {
        if (o.only_if == nullptr || o.only_if(i)) {
            _tcase_add_test(tc, test, o.signal, o.exit_status, i, i + 1);
        }
    }
    return tc;
}

/* TEST_NAMES in the environment selects the tests whose names contain one of
 * its words. */
static bool is_selected(const char *name)
{
    const char *at = getenv("TEST_NAMES");
    bool found = at == nullptr || *at == '\0';

    while (!found && *(at += strspn(at, " ")) != '\0') {
        size_t size = strcspn(at, " ");

        found = memmem(name, strlen(name), at, size) != nullptr;
        at += size;
    }
    return found;
}

static void create_root(void)
{
    const char *base = getenv("TMPDIR");

    if (base ==
        nullptr) { /* In memory, a test does not wait for a busy disk. */
        base = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
    }
    snprintf(root, sizeof(root), "%s/pawl-test-XXXXXX", base);
    if (mkdtemp(root) == nullptr) {
        fprintf(stderr, "cannot create %s: %s\n", root, strerror(errno));
        exit(EXIT_FAILURE);
    }
}

int suite_run(void (*setup)(void), void (*teardown)(void))
{
    Suite *suite = suite_create(program_invocation_short_name);
    const char *only = getenv("CK_RUN_CASE");
    bool has_failed;

    for (size_t i = 0; i < n_tests; i++) {
        if (is_selected(tests[i].test.name)) {
            suite_add_tcase(suite, case_of(&tests[i].test, tests[i].options(),
                                           setup, teardown));
        }
    }
    create_root();
    runner = srunner_create(suite);
    started_at = time(nullptr);
    srunner_run_all(runner, CK_ENV);
    has_failed = srunner_ntests_failed(runner) > 0;
    if (!suite_remove_tree(root)) {
        fprintf(stderr, "cannot remove %s: %s\n", root, strerror(errno));
        has_failed = true;
    }
    if (only != nullptr && srunner_ntests_run(runner) == 0) {
        fprintf(stderr, "CK_RUN_CASE: there is no test %s\n", only);
        has_failed = true;
    }
    srunner_free(runner);
    return has_failed ? EXIT_FAILURE : EXIT_SUCCESS;
}

const char *suite_directory(void)
{
    if (directory[0] == '\0') {
        snprintf(directory, sizeof(directory), "%s/XXXXXX", root);
        ck_assert_ptr_nonnull(mkdtemp(directory));
    }
    return directory;
}

void suite_cleanup(void)
{
    if (directory[0] != '\0') {
        (void)suite_remove_tree(directory); /* the runner removes the rest */
        directory[0] = '\0';
    }
}

static int remove_file(const char *path, const struct stat *status, int type,
                       struct FTW *place)
{
    (void)status;
    (void)type;
    (void)place;
    return remove(path);
}

bool suite_remove_tree(const char *path)
{
    return nftw(path, remove_file, 8, FTW_DEPTH | FTW_PHYS) == 0;
}

uint64_t wait_timeout_ms = 120000;

/* Check's default limit for a test is 4 s. `make check` sets its own. */
__attribute__((constructor)) static void set_limits(void)
{
    const char *text = getenv("WAIT_TIMEOUT_S");

    if (text != nullptr) {
        wait_timeout_ms = strtoull(text, nullptr, 10) * 1000;
    }
    setenv("CK_DEFAULT_TIMEOUT", "1200", 0);
}
