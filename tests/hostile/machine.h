/*
 * machine.h - the simulated machine on which the search runs. It counts the
 * work that is done, and derives its clock from that count. So a seed gives the
 * same event loop iterations on a fast computer and on a busy one.
 *
 * The count does not depend on what pawl counts for itself. The compiler
 * reports each basic block, and the linker each byte that is copied, compared
 * or encoded. The unit of work is that of server/base/task.h: about a
 * microsecond.
 *
 * There is one thread. This file implements server/base/worker.h: a batch runs
 * between two iterations, and returns when the time for its work has passed.
 */
#ifndef TESTS_HOSTILE_MACHINE_H
#define TESTS_HOSTILE_MACHINE_H

#include <event2/event.h>

#include "proto/base/base.h"

/* Return a random number below n, and advance the generator state. */
uint64_t draw(uint64_t *state, uint64_t n);
/* Return one of the arguments after `state`, at random. */
#define PICK(state, ...)                                                       \
    ((const int64_t[]){__VA_ARGS__})[draw(                                     \
        state, ARRAY_LENGTH(((const int64_t[]){__VA_ARGS__})))]

/*
 * The units of work so far: of the main thread, and of all threads and the
 * disk.
 */
uint64_t machine_work(void);
uint64_t machine_total_work(void);
/* The real CPU time of the main thread so far, in microseconds. */
uint64_t machine_cpu_us(void);
/*
 * Call exceeded() from within the code that makes the main thread do more than
 * `units` further units. 0 means no limit.
 */
void machine_limit_work(uint64_t units, void (*exceeded)(void));
void machine_sleep(uint64_t us);

/*
 * The number of bytes currently allocated by malloc(), including those of
 * libraries.
 */
size_t machine_held_bytes(void);

/*
 * Return the finished batches of the workers of this loop, and start the next
 * ones. Returns true if a worker has something to do.
 */
bool machine_run_workers(const struct event_base *base);

#endif
