/*
 * looptimer.c - timers of libevent.
 */
#include "server/base/looptimer.h"

#include <stdlib.h>

struct looptimer {
    struct event *event;
    bool repeats;
    void (*fn)(void *context);
    void *context;
};

static void on_time(evutil_socket_t fd, short what, void *arg)
{
    const struct looptimer *t = arg;

    (void)fd;
    (void)what;
    if (!t->repeats) {
        event_del(t->event);
    }
    t->fn(t->context);
}

struct looptimer *looptimer_new(struct event_base *base,
                                void (*fn)(void *context), void *context)
{
    struct looptimer *t = mem_alloc(1, sizeof(*t));

    t->fn = fn;
    t->context = context;
    t->event = event_new(base, -1, EV_PERSIST, on_time, t);
    return t;
}

void looptimer_free(struct looptimer *t)
{
    if (t != nullptr) {
        event_free(t->event);
        free(t);
    }
}

static void set(struct looptimer *t, uint64_t ms, bool repeats)
{
    const struct timeval after = {
        .tv_sec = (time_t)(ms / 1000),
        .tv_usec = (suseconds_t)(ms % 1000 * 1000),
    };

    t->repeats = repeats;
    event_add(t->event, &after);
}

void looptimer_start(struct looptimer *t, uint64_t ms)
{
    set(t, ms, false);
}

void looptimer_repeat(struct looptimer *t, uint64_t ms)
{
    set(t, ms, true);
}

void looptimer_stop(struct looptimer *t)
{
    event_del(t->event);
}
