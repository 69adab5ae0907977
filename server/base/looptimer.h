/*
 * looptimer.h - a function that the main loop calls after some time. Main
 * thread. The simulator has another implementation, with simulated time.
 *
 */
#ifndef PAWL_LOOPTIMER_H
#define PAWL_LOOPTIMER_H

#include <event2/event.h>

#include "proto/base/base.h"

struct looptimer;

/* Create a timer that is not started yet. base is borrowed. */
struct looptimer *looptimer_new(struct event_base *base,
                                void (*fn)(void *context), void *context);
void looptimer_free(struct looptimer *t); /* accepts NULL */

/*
 * Call fn once, after ms; with 0, in the next event loop iteration. A running
 * timer is restarted.
 */
void looptimer_start(struct looptimer *t, uint64_t ms);
/* Call fn every ms, until the timer is stopped or started again. */
void looptimer_repeat(struct looptimer *t, uint64_t ms);
void looptimer_stop(struct looptimer *t);

#endif
