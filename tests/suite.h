/*
 * suite.h - what all test programs share: how a test is defined and run, how
 * long it waits, and its directory.
 *
 *     TEST(empty_log_has_no_last_entry)
 *     {
 *         ck_assert_uint_eq(log_last_index(&log), 0);
 *     }
 *
 *     int main(void)
 *     {
 *         return suite_run(setup, teardown);
 *     }
 *
 * The Check library runs each test in a separate process. CK_RUN_CASE=NAME in
 * the environment runs only the test with that name.
 *
 * No test may fail because it is slow. A time limit only ends a test that
 * hangs, and clock.c advances the clock only while the whole test sleeps.
 */
#ifndef TESTS_SUITE_H
#define TESTS_SUITE_H

#include <check.h>
#include <poll.h>
#include <stdint.h>
#include <sys/types.h>
#include <time.h>

/* ---- tests --------------------------------------------------------------- */

/* The options that may follow the name in TEST(). */
struct test_options {
    /* The test runs this many times, with _i = first, first + 1, and so on.
     * Without this option it runs once. */
    size_t runs;
    int first;
    bool (*only_if)(int i); /* leaves out the runs for which it returns false */
    /* These functions replace the arguments of suite_run() for this test. */
    void (*setup)(void), (*teardown)(void);
    bool no_fixture; /* neither setup nor teardown runs */
    /* These functions run once for all runs of the test, in the main process.
     */
    void (*before_runs)(void), (*after_runs)(void);
    /* The test passes only if its process ends with this signal or status. */
    int signal, exit_status;
    /* For CK_INCLUDE_TAGS and CK_EXCLUDE_TAGS. `make check` omits "search": a
     * test that tries many seeds or faults; and "slow": a test that takes
     * minutes with sanitizers, which omit it too. */
    const char *tags;
    double timeout_s; /* replaces the default; see tests/README.md */
};

/*
 * Define a test and add it to the program: TEST(name) or TEST(name, .runs = 2).
 * The options are evaluated by suite_run(), so they may use variables that
 * main() has set.
 */
#define TEST(name, ...)                                                        \
    static void name(int _i);                                                  \
    static struct test_options name##_options(void)                            \
    {                                                                          \
        return (struct test_options){__VA_ARGS__};                             \
    }                                                                          \
    __attribute__((constructor)) static void name##_add(void)                  \
    {                                                                          \
        suite_add((TTest){#name, name, __FILE__, __LINE__}, name##_options);   \
    }                                                                          \
    static void name(int _i __attribute__((unused)))

void suite_add(TTest test, struct test_options (*options)(void));

/*
 * Run all tests of the program in the order of the file, and return the exit
 * status for main(). setup runs before each test and teardown after it, in the
 * process of the test. Both may be NULL.
 */
int suite_run(void (*setup)(void), void (*teardown)(void));

/* ---- files --------------------------------------------------------------- */

/* A directory for the files of this test. It is removed after the test. */
const char *suite_directory(void);
/* Remove the directory now. The next suite_directory() creates a new one. */
void suite_cleanup(void);
/* Remove a directory and its contents. At the first error, errno is set and
 * the result is false. */
bool suite_remove_tree(const char *path);

/* ---- time ---------------------------------------------------------------- */

/*
 * The time for which a test waits for an event that must happen. It is far
 * longer than any event takes. WAIT_TIMEOUT_S=5 in the environment shortens it,
 * to see a test fail sooner.
 */
extern uint64_t wait_timeout_ms;
#define WAIT_TIMEOUT_MS wait_timeout_ms

/*
 * Run the statement `turn` repeatedly until x is true. Fails after
 * WAIT_TIMEOUT_MS. It sleeps now and then, so time passes even if the statement
 * never sleeps. x is not the loop's condition, because clang would warn if it
 * is a local variable that only a callback sets.
 */
#define wait_until(x, turn)                                                    \
    do {                                                                       \
        uint64_t end_ = clock_ms() + WAIT_TIMEOUT_MS;                          \
        for (unsigned turns_ = 1;; turns_++) {                                 \
            if (x) {                                                           \
                break;                                                         \
            }                                                                  \
            if (turns_ % 100 == 0) {                                           \
                (void)poll(nullptr, 0, 1);                                     \
            }                                                                  \
            turn;                                                              \
            if (clock_ms() >= end_) {                                          \
                ck_abort_msg("never: %s", #x);                                 \
            }                                                                  \
        }                                                                      \
    } while (0)

/*
 * Advance the clock immediately, also while a process of the test is stopped.
 */
void test_clock_advance(int64_t ms);

/*
 * A test ends with SIGXCPU if it uses 10 s of CPU time (with sanitizers: 200 s)
 * while the clock is stopped and a thread waits for it. This function sets
 * another limit. Call it before the test starts threads or processes.
 */
void test_clock_set_spin_limit(int64_t work_ms);

/* The clock_gettime() of clock.c, for a test that defines its own. */
int test_clock_gettime(clockid_t id, struct timespec *out);

/* ---- time in e2e/ and bench/: real_clock.c ------------------------------- */

/* How long the threads of a process have waited for a CPU so far. */
int64_t process_waited_ns(pid_t pid);

/*
 * From now on the clock never stops. This is for tests in which a lease must
 * not expire. The client computes the expiry time of a lease from
 * CLOCK_BOOTTIME, which never stops, so with a stopped clock it would renew too
 * late.
 */
void test_clock_use_real(void);

#endif
