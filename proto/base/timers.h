/*
 * timers.h - a libevent timer that fires at an absolute time of clock_ms(),
 * embedded in the struct of its owner. It belongs to the thread of its event
 * base.
 */
#ifndef PAWL_TIMERS_H
#define PAWL_TIMERS_H

#include <event2/event.h>
#include <event2/event_struct.h>
#include <stdint.h>

/* Zero-initialised: not set. */
struct timer {
    struct event event;
    uint64_t due_ms;
    bool is_set;
    /* Called once for each timer_set(); is_set is already false by then. */
    void (*fire)(struct timer *t);
};

/* Set or change a timer. It never fires before due_ms. t->fire must be set; t
 * must stay valid until it fires or is cancelled. */
void timer_set(struct event_base *base, struct timer *t, uint64_t due_ms);
/* Does nothing if the timer is not set. */
void timer_cancel(struct timer *t);

#endif
