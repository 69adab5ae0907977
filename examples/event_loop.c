/*
 * event_loop.c - a libevent program that handles its other events while it
 * waits for a lock. It exits on SIGTERM, or when it has lost the lock.
 *
 *     cc event_loop.c $(pkg-config --cflags --libs pawl libevent_core)
 *     ./a.out 10.0.0.1:2379
 */
#include <err.h>
#include <event2/event.h>
#include <pawl.h>
#include <signal.h>
#include <stdio.h>

static struct event_base *base;
static struct pawl *p;
static struct pawl_waiter *waiter; /* NULL: the wait is over */
static struct pawl_hold *hold;     /* NULL: the lock is not held */

static void on_end(evutil_socket_t fd, short what, void *reason)
{
    (void)fd, (void)what;
    puts(reason);
    event_base_loopbreak(base);
}

static void on_tick(evutil_socket_t fd, short what, void *unused)
{
    (void)fd, (void)what, (void)unused;
    puts(hold != NULL ? "working" : "waiting");
}

static void on_wait_over(evutil_socket_t fd, short what, void *unused)
{
    (void)fd, (void)what, (void)unused;
    if (pawl_waiter_finish(p, waiter, &hold) != PAWL_OK) {
        errx(1, "%s", pawl_error(p));
    }
    waiter = NULL;
    event_base_once(base, pawl_keepalive_fd(hold->keepalive), EV_READ, on_end,
                    "lost", NULL);
}

int main(int argc, char **argv)
{
    base = event_base_new();
    event_add(evsignal_new(base, SIGTERM, on_end, "stopped"), NULL);
    event_add(event_new(base, -1, EV_PERSIST, on_tick, NULL),
              &(struct timeval){.tv_sec = 1});
    p = pawl_open(&(struct pawl_options){.endpoints = argv[1]}, NULL);
    if (argc != 2 || p == NULL ||
        pawl_lock_hold_start(p, pawl_text("report"), NULL, &waiter) !=
            PAWL_OK) {
        errx(1, "usage: event_loop SERVERS");
    }
    event_base_once(base, pawl_waiter_fd(waiter), EV_READ, on_wait_over, NULL,
                    NULL);
    event_base_dispatch(base);
    if (waiter != NULL) { /* leave the queue; it may just have got the lock */
        pawl_waiter_finish(p, waiter, &hold);
    }
    return pawl_hold_release(p, hold) != PAWL_OK;
}
