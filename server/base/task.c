/*
 * task.c - see task.h. A unit of work is one key or entry visited, or one KiB
 * copied.
 */
#include "server/base/task.h"

#include "proto/base/base.h"

void tasks_init(struct tasks *ts, size_t work_budget)
{
    ASSERT(work_budget > 0);
    *ts = (struct tasks){.work_budget = work_budget};
    TAILQ_INIT(&ts->ready);
}

void task_wake(struct tasks *ts, struct task *t)
{
    ASSERT(t->step != nullptr);
    ASSERT(t->run_queue == nullptr || t->run_queue == ts);
    if (t->run_queue == nullptr) {
        t->run_queue = ts;
        TAILQ_INSERT_TAIL(&ts->ready, t, link);
    }
}

void task_dequeue(struct task *t)
{
    if (t->run_queue != nullptr) {
        TAILQ_REMOVE(&t->run_queue->ready, t, link);
        t->run_queue = nullptr;
    }
}

void tasks_begin_iteration(struct tasks *ts)
{
    ts->spent = 0;
}

void tasks_spend(struct tasks *ts, size_t work)
{
    ts->spent += work;
    ts->spent_max = MAX(ts->spent_max, ts->spent);
}

size_t tasks_work_left(const struct tasks *ts)
{
    return ts->spent < ts->work_budget ? ts->work_budget - ts->spent : 0;
}

void tasks_run(struct tasks *ts)
{
    /* Tasks get a sixteenth of the budget, plus as much as applying entries has
     * cost in this iteration, so that they keep up with a high write rate. */
    size_t spent_on_apply = ts->work_budget - tasks_work_left(ts);
    size_t end = ts->spent + 1 + ts->work_budget / 16 + spent_on_apply;
    struct task *t;

    while (ts->spent < end && (t = TAILQ_FIRST(&ts->ready)) != nullptr) {
        size_t work;

        task_dequeue(t);
        work = t->step(t, end - ts->spent);
        /* Count at least one unit, so that this loop ends. */
        tasks_spend(ts, work > 0 ? work : 1);
    }
}

bool tasks_are_ready(const struct tasks *ts)
{
    return !TAILQ_EMPTY(&ts->ready);
}
