/*
 * program.h - the random seed and the main() of each end-to-end test program.
 */
#ifndef E2E_PROGRAM_H
#define E2E_PROGRAM_H

#include "proto/base/base.h"
#include "tests/suite.h"

/*
 * The run's seed: SEED from the environment (0x5eed), else a random one.
 * Printed at its first use.
 */
uint64_t program_seed(void);

struct random {
    uint64_t state;
};

/* A random generator that depends only on the run's seed and on `which`. */
struct random random_stream(uint64_t which);
uint64_t random_below(struct random *r, uint64_t bound);

/*
 * suite_run() for end-to-end tests. If a test ends without program_unwatch()
 * for a directory that it watches, the directory is kept, and the last lines of
 * its *.log files are printed.
 */
int program_run(void (*setup)(void), void (*teardown)(void));
void program_watch(const char *dir);
void program_unwatch(const char *dir);

#endif
