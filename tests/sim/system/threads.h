/*
 * threads.h - the simulated system of a member's process, except for files:
 * worker threads and timers (other implementations of server/base/worker.h,
 * looptimer.h and stall.h), clocks and random numbers (system calls, as in
 * files.h), its log, and its exit through log_die() (struct log_sink).
 *
 * A worker's batch is run at the time when it would be done, and its jobs are
 * reported immediately. If the process is killed in between, the batch runs
 * against a disk that stops somewhere in the middle of it.
 *
 * Only one process runs at a time, and system calls have no argument for it, so
 * the current process is a global variable.
 */
#ifndef TESTS_SIM_THREADS_H
#define TESTS_SIM_THREADS_H

#include <stdint.h>

struct process;
struct event_base;

/* The process whose code runs now; NULL: none. */
void threads_enter(struct process *p);
struct process *threads_current(void);
/* The value to pass where an event_base is expected. */
struct event_base *threads_base(struct process *p);

/* Lines of the server's log go to the trace from now on. */
void threads_take_log(void);

/*
 * Run fn. Returns false if it ended in log_die(); p->exit_message has the text.
 */
bool threads_try(struct process *p, void (*fn)(void *), void *arg);

/*
 * EVENT_THREAD of p: a worker's batch is done. Returns false if the process
 * died of it.
 */
bool threads_work_done(struct process *p, uint64_t number);
/*
 * The process is killed: the worker's current batch is executed up to a random
 * point.
 */
void threads_crash(struct process *p, uint64_t number);
/* The age, in ticks, of the oldest running batch that uses the disk of p. */
unsigned threads_longest_batch(const struct process *p);
/* EVENT_TIMER of p. Returns false if the process died of it. */
bool threads_timer(struct process *p, uint64_t number);

/* While another thread of p waits, its log thread does all that it has to do.
 * The events for that work then find less to do, or nothing. */
void threads_finish_log(struct process *p);

#endif
