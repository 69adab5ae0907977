/*
 * worker.c - a thread with a queue of pending jobs and a queue of completed
 * jobs.
 *
 */
#include "server/base/worker.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "server/base/logger.h"
#include "server/base/stall.h"

struct worker {
    struct worker_config config;
    pthread_t owner; /* the main thread: it submits, and runs done callbacks */
    pthread_t thread;
    pthread_mutex_t mutex; /* guards todo, done, stopping */
    pthread_cond_t wake;
    struct job_list todo;
    struct job_list done;
    bool stopping;
    int eventfd; /* wakes the main loop when done is not empty */
    struct event *event;
    struct stall_timer *stall_timer; /* NULL unless config.uses_disk */
};

static bool is_owner(const struct worker *w)
{
    return pthread_equal(pthread_self(), w->owner) != 0;
}

static void wake_main_loop(struct worker *w)
{
    uint64_t one = 1;

    while (write(w->eventfd, &one, sizeof(one)) < 0) {
        if (errno != EINTR) {
            log_die("thread %s: cannot write to its eventfd: errno %d",
                    w->config.name, errno);
        }
    }
}

static void run_batch(struct worker *w, struct job_list *jobs)
{
    bool was_empty;

    ASSERT(!is_owner(w));
    ASSERT(!STAILQ_EMPTY(jobs));
    stall_timer_restart();
    w->config.run(w->config.context, jobs);
    stall_timer_stop();
    pthread_mutex_lock(&w->mutex);
    was_empty = STAILQ_EMPTY(&w->done);
    STAILQ_CONCAT(&w->done, jobs);
    pthread_mutex_unlock(&w->mutex);
    if (was_empty) {
        wake_main_loop(w);
    }
}

static bool run_background(struct worker *w)
{
    bool has_more;

    if (w->config.background == nullptr) {
        return false;
    }
    stall_timer_restart();
    has_more = w->config.background(w->config.context);
    stall_timer_stop();
    return has_more;
}

static void *worker_main(void *arg)
{
    struct worker *w = arg;
    struct job_list jobs = STAILQ_HEAD_INITIALIZER(jobs);
    bool more_in_background = false;

    stall_timer_attach(w->stall_timer);
    pthread_mutex_lock(&w->mutex);
    for (;;) {
        if (!STAILQ_EMPTY(&w->todo)) {
            STAILQ_CONCAT(&jobs, &w->todo);
            pthread_mutex_unlock(&w->mutex);
            run_batch(w, &jobs);
            more_in_background = run_background(w);
        } else if (w->stopping) {
            break;
        } else if (more_in_background) {
            pthread_mutex_unlock(&w->mutex);
            more_in_background = run_background(w);
        } else {
            pthread_cond_wait(&w->wake, &w->mutex);
            continue;
        }
        pthread_mutex_lock(&w->mutex);
    }
    pthread_mutex_unlock(&w->mutex);
    return nullptr;
}

static void run_done(struct worker *w)
{
    struct job_list done = STAILQ_HEAD_INITIALIZER(done);
    struct job *j;

    ASSERT(is_owner(w));
    pthread_mutex_lock(&w->mutex);
    STAILQ_CONCAT(&done, &w->done);
    pthread_mutex_unlock(&w->mutex);
    while ((j = STAILQ_FIRST(&done)) != nullptr) {
        STAILQ_REMOVE_HEAD(&done, link);
        j->done(j);
    }
}

static void on_event(evutil_socket_t fd, short what, void *arg)
{
    struct worker *w = arg;
    uint64_t count;

    (void)what;
    if (read(fd, &count, sizeof(count)) < 0) {
        return; /* EAGAIN: an earlier call took the event */
    }
    run_done(w);
}

struct worker *worker_new(struct event_base *base,
                          const struct worker_config *config)
{
    struct worker *w = mem_alloc(1, sizeof(*w));

    ASSERT(config->run != nullptr);
    w->config = *config;
    w->owner = pthread_self();
    w->stall_timer =
        config->uses_disk ? stall_timer_new(config->name) : nullptr;
    STAILQ_INIT(&w->todo);
    STAILQ_INIT(&w->done);
    pthread_mutex_init(&w->mutex, nullptr);
    pthread_cond_init(&w->wake, nullptr);
    w->eventfd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (w->eventfd < 0) {
        log_die("thread %s: cannot create an eventfd: errno %d", config->name,
                errno);
    }
    w->event = event_new(base, w->eventfd, EV_READ | EV_PERSIST, on_event, w);
    event_add(w->event, nullptr);
    if (pthread_create(&w->thread, nullptr, worker_main, w) != 0) {
        log_die("cannot start thread %s", config->name);
    }
    /* Ignore errors: the name is only cosmetic. */
    (void)pthread_setname_np(w->thread, config->name);
    return w;
}

void worker_submit(struct worker *w, struct job *j)
{
    bool was_empty;

    ASSERT(is_owner(w));
    ASSERT(j->done != nullptr);
    ASSERT(!w->stopping); /* a job submitted during the stop would never run */
    pthread_mutex_lock(&w->mutex);
    was_empty = STAILQ_EMPTY(&w->todo);
    STAILQ_INSERT_TAIL(&w->todo, j, link);
    pthread_mutex_unlock(&w->mutex);
    if (was_empty) {
        pthread_cond_signal(&w->wake);
    }
}

void worker_free(struct worker *w)
{
    if (w == nullptr) {
        return;
    }
    ASSERT(is_owner(w));
    pthread_mutex_lock(&w->mutex);
    w->stopping = true;
    pthread_mutex_unlock(&w->mutex);
    pthread_cond_signal(&w->wake);
    pthread_join(w->thread, nullptr);
    run_done(w);
    stall_timer_free(w->stall_timer);
    event_free(w->event);
    close(w->eventfd);
    pthread_cond_destroy(&w->wake);
    pthread_mutex_destroy(&w->mutex);
    free(w);
}
