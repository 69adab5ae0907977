/*
 * Tasks: turns, and the work of one event loop iteration.
 */
#include "proto/base/base.h"
#include "server/base/task.h"
#include "tests/suite.h"

#define WORK_BUDGET 1600
#define SHARE (1 + WORK_BUDGET / 16) /* of tasks, if nothing was applied */

static struct tasks tasks;

struct counter {
    struct task task; /* must be first */
    size_t left, steps;
};

static size_t count_down(struct task *t, size_t work_max)
{
    struct counter *c = (struct counter *)t;
    size_t work = c->left < work_max ? c->left : work_max;

    c->left -= work;
    c->steps++;
    if (c->left > 0) {
        task_wake(&tasks, t);
    }
    return work;
}

static void start(struct counter *c, size_t work)
{
    *c = (struct counter){.task.step = count_down, .left = work};
    task_wake(&tasks, &c->task);
}

static void iterate_after(size_t applied)
{
    tasks_begin_iteration(&tasks);
    tasks_spend(&tasks, applied);
    tasks_run(&tasks);
}

TEST(small_task_waits_for_one_step_of_a_large_one)
{
    struct counter large, small;

    tasks_init(&tasks, WORK_BUDGET);
    start(&large, 1000000);
    start(&small, 5);
    iterate_after(0);
    iterate_after(0);
    ck_assert_uint_eq(small.left, 0);
    ck_assert_uint_eq(large.left, 1000000 - 2 * SHARE + 5);
    ck_assert_uint_eq(tasks.spent_max, SHARE);
    ck_assert(tasks_are_ready(&tasks));
}

TEST(task_budget_grows_by_the_cost_of_entries_up_to_the_work_budget)
{
    struct counter c;

    tasks_init(&tasks, WORK_BUDGET);
    start(&c, 1000000);
    iterate_after(300);
    ck_assert_uint_eq(c.left, 1000000 - SHARE - 300);
    c.left = 1000000;
    iterate_after(100 * WORK_BUDGET);
    ck_assert_uint_eq(c.left, 1000000 - SHARE - WORK_BUDGET);
}

TEST(task_runs_one_step_for_several_wakes_and_no_step_after_a_stop)
{
    struct counter woken, stopped;

    tasks_init(&tasks, WORK_BUDGET);
    start(&woken, 0);
    start(&stopped, 5);
    task_wake(&tasks, &woken.task);
    task_dequeue(&stopped.task);
    iterate_after(0);
    ck_assert_uint_eq(woken.steps, 1);
    ck_assert_uint_eq(stopped.steps, 0);
    ck_assert(!tasks_are_ready(&tasks));
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
