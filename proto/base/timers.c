/*
 * timers.c - deadlines as timers of libevent.
 */
#include "proto/base/timers.h"

#include <stdlib.h>

#include "proto/base/base.h"

/*
 * libevent may fire a timer early, because it counts from the start of its loop
 * iteration or uses a coarse clock. Then the timer is set again.
 */
static void on_event(evutil_socket_t fd, short what, void *context)
{
    struct timer *t = context;

    (void)fd;
    (void)what;
    t->is_set = false;
    if (clock_ms() < t->due_ms) {
        timer_set(event_get_base(&t->event), t, t->due_ms);
    } else {
        t->fire(t);
    }
}

void timer_set(struct event_base *base, struct timer *t, uint64_t due_ms)
{
    uint64_t now = clock_ms();
    uint64_t wait_ms = due_ms > now ? due_ms - now : 0;
    struct timeval wait = {(time_t)(wait_ms / 1000),
                           (suseconds_t)(wait_ms % 1000 * 1000)};

    ASSERT(t->fire != nullptr);
    timer_cancel(t);
    t->due_ms = due_ms;
    t->is_set = true;
    if (evtimer_assign(&t->event, base, on_event, t) != 0 ||
        evtimer_add(&t->event, &wait) != 0) {
        abort(); /* out of memory */
    }
}

void timer_cancel(struct timer *t)
{
    if (t->is_set) {
        t->is_set = false;
        evtimer_del(&t->event);
    }
}
