/*
 * suite.h - what all test programs share: their end, their patience, their
 * clock.
 *
 * No test may fail because it is slow. A time limit only ends a test that
 * hangs, and clock.c makes time stand still while a busy machine runs others.
 */
#ifndef TESTS_SUITE_H
#define TESTS_SUITE_H

#include <check.h>
#include <stdint.h>
#include <sys/types.h>
#include <time.h>

/*
 * How long a test waits for what must come: far more than that ever takes.
 * PATIENCE_S=5 in the environment makes it short, to see a test fail. Check
 * ends a test that hangs elsewhere after 20 minutes: no tcase_set_timeout().
 */
extern uint64_t patience_ms;
#define PATIENCE_MS patience_ms

/* Do turn again and again until x holds. */
#define wait_until(x, turn)                                                    \
    do {                                                                       \
        uint64_t end_ = clock_ms() + PATIENCE_MS;                              \
        while (!(x)) {                                                         \
            turn;                                                              \
            if (clock_ms() >= end_) {                                          \
                ck_abort_msg("never: %s", #x);                                 \
            }                                                                  \
        }                                                                      \
    } while (0)

/* How long the threads of a process have waited for a processor so far. */
int64_t process_waited_ns(pid_t pid);

/*
 * From now on the clock does not stand still. For tests in which a lease must
 * not end: the client takes its end from CLOCK_BOOTTIME, which never stands
 * still, so on the other clock it would renew too late on a busy machine.
 */
void test_clock_use_real(void);

/* clock_gettime() of the tests, for a test that has one of its own. */
int test_clock_gettime(clockid_t id, struct timespec *out);

/* Run and release the suite; what main() returns. */
static inline int suite_main(Suite *suite)
{
    SRunner *runner = srunner_create(suite);
    int n_failed;

    srunner_run_all(runner, CK_ENV);
    n_failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return n_failed > 0;
}

#endif
