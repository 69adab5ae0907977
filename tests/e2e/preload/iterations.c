/*
 * iterations.c - wraps libevent's event_base_loop(), which pawld calls once in
 * each event loop iteration. If an iteration of the main thread has taken a
 * millisecond of CPU time or more, it prints the milliseconds on a line of the
 * standard output.
 */
#include <dlfcn.h>
#include <event2/event.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

static void end_iteration(void)
{
    static int64_t start_us;
    struct timespec now;
    int64_t now_us;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    now_us = (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
    if (now_us - start_us >= 1000) {
        dprintf(STDOUT_FILENO, "%d\n", (int)((now_us - start_us) / 1000));
    }
    start_us = now_us;
}

int event_base_loop(struct event_base *base, int flags)
{
    int (*original)(struct event_base *, int);

    if (gettid() == getpid()) {
        end_iteration();
    }
    *(void **)&original = dlsym(RTLD_NEXT, "event_base_loop");
    return original(base, flags);
}
