/*
 * threads.h - what a member's process has of its system beside files, in
 * simulated time: worker threads and timers (other implementations of
 * server/base/worker.h and looptimer.h), clocks and random numbers (system
 * calls, as in files.h), its log, and the end by log_die() (struct log_sink).
 *
 * A worker's batch is run at the time when it would be done, and its jobs are
 * reported at once. If the process is killed in between, the batch runs against
 * a disk that stops somewhere in the middle of it.
 *
 * One process runs at a time, and what it calls has no argument that says which
 * it is: so the one is global.
 */
#ifndef TESTS_SIM_THREADS_H
#define TESTS_SIM_THREADS_H

#include <stdbool.h>
#include <stdint.h>

struct process;
struct event_base;

/* The process whose code runs now; NULL: none. */
void threads_enter(struct process *p);
struct process *threads_current(void);
/* For what asks for the base of an event loop. */
struct event_base *threads_base(struct process *p);

/* Lines of the server's log go to the trace from now on. */
void threads_take_log(void);

/* Run fn. False: it ended with log_die(), what it said is in p->exit_message.
 */
bool threads_try(struct process *p, void (*fn)(void *), void *arg);

/* EVENT_THREAD of p: a worker's batch is done. False: the process died of it.
 */
bool threads_work_done(struct process *p, uint64_t number);
/* The process is killed: what that worker was at gets done up to some point. */
void threads_crash(struct process *p, uint64_t number);
/* EVENT_TIMER of p. False: the process died of it. */
bool threads_timer(struct process *p, uint64_t number);

/* While another thread of p waits, its log thread does all that it has to do.
 * The events for that work then find less to do, or nothing. */
void threads_finish_log(struct process *p);

#endif
