/*
 * task.h - long work on the main thread is done incrementally, in steps. Each
 * event loop iteration has one work budget for all work.
 *
 * Work is counted, not timed, so the simulator and the tests see the same
 * iterations as pawld. One unit is a key or an entry that is visited, or a KiB
 * that is copied: about a microsecond.
 *
 * An iteration first applies entries, until the work budget is spent. Then the
 * tasks that are ready run round-robin. They get only a sixteenth of the work
 * budget, because they delay a small request in each iteration that it needs.
 * In addition, they get as much as the entries have cost, so that they keep up
 * with a high write rate. Last, the waiters and observers of locks that have
 * changed get up to one more work budget.
 *
 *      task_wake()          it is run
 *   idle -------> ready -----------------> idle, and step() runs
 *     ^-------------' task_dequeue()
 *
 * A step that has more to do wakes its task again. A task that waits for a
 * thread, a client or memory stays idle, and that event wakes it. Main thread.
 */
#ifndef PAWL_TASK_H
#define PAWL_TASK_H

#include <stddef.h>
#include <sys/queue.h>

#define WORK_UNIT_BYTES 1024

struct tasks;

/* A task is embedded in the struct that holds the state of its work. Zero it,
 * and set step. */
struct task {
    /*
     * Do about work_max units of work, at least some, and return how many. One
     * item that is larger than that may be done whole. It may free the task.
     */
    size_t (*step)(struct task *t, size_t work_max);
    struct tasks *run_queue; /* NULL: idle */
    TAILQ_ENTRY(task) link;
};

struct tasks {
    size_t work_budget; /* units of work that one iteration may do */
    size_t spent;       /* units spent in this iteration */
    /* The most units spent in any iteration so far; the owner may lower it. */
    size_t spent_max;
    TAILQ_HEAD(, task) ready;
};

void tasks_init(struct tasks *ts, size_t work_budget);

/* Does nothing if t is ready already. t is borrowed while it is ready. */
void task_wake(struct tasks *ts, struct task *t);
/* Call this before t is freed. Does nothing if t is idle. */
void task_dequeue(struct task *t);

void tasks_begin_iteration(struct tasks *ts);
/* Count work of this iteration that is not a step of a task. */
void tasks_spend(struct tasks *ts, size_t work);
/* What is left of the work budget of this iteration. */
size_t tasks_work_left(const struct tasks *ts);
/* Run the ready tasks round-robin for this iteration. */
void tasks_run(struct tasks *ts);
/* If this returns true, the next iteration must not wait for input. */
bool tasks_are_ready(const struct tasks *ts);

#endif
