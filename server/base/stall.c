/*
 * stall.c - the list of the stall timers.
 */
#include "server/base/stall.h"

#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/queue.h>

#include "proto/base/base.h"

#define STOPPED (-1)

struct stall_timer {
    LIST_ENTRY(stall_timer) link;
    const char *thread_name;
    atomic_int ticks; /* since the last restart, or STOPPED */
};

/* The state is global, because SQLite passes no context to a system call. Only
 * the main thread uses the list. */
static LIST_HEAD(, stall_timer) timers = LIST_HEAD_INITIALIZER(timers);
static thread_local struct stall_timer *own_timer;

struct stall_timer *stall_timer_new(const char *thread_name)
{
    struct stall_timer *t = mem_alloc(1, sizeof(*t));

    t->thread_name = thread_name;
    atomic_init(&t->ticks, STOPPED);
    LIST_INSERT_HEAD(&timers, t, link);
    return t;
}

void stall_timer_free(struct stall_timer *t)
{
    if (t != nullptr) {
        LIST_REMOVE(t, link);
        free(t);
    }
}

void stall_timer_attach(struct stall_timer *t)
{
    ASSERT(own_timer == nullptr);
    own_timer = t;
}

static void set_own_timer(int ticks)
{
    if (own_timer != nullptr) {
        atomic_store_explicit(&own_timer->ticks, ticks, memory_order_relaxed);
    }
}

void stall_timer_restart(void)
{
    set_own_timer(0);
}

void stall_timer_stop(void)
{
    set_own_timer(STOPPED);
}

/* Returns the new value of the timer. That is 0 if it is stopped, or if its
 * thread restarts it at this moment. */
static unsigned advance(struct stall_timer *t)
{
    int ticks = atomic_load(&t->ticks);
    int next = ticks < INT_MAX ? ticks + 1 : INT_MAX;
    bool is_advanced;

    if (ticks == STOPPED) {
        return 0;
    }
    ASSERT(ticks >= 0);
    is_advanced = atomic_compare_exchange_strong(&t->ticks, &ticks, next);
    return is_advanced ? (unsigned)next : 0;
}

struct stall stall_tick(void)
{
    struct stall longest = {};
    struct stall_timer *t;

    LIST_FOREACH(t, &timers, link)
    {
        unsigned ticks = advance(t);

        if (ticks > longest.ticks) {
            longest = (struct stall){ticks, t->thread_name};
        }
    }
    return longest;
}
