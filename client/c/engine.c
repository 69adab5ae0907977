/*
 * engine.c - the thread of an engine, and what all its jobs have in common.
 */
#include "client/c/engine.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <unistd.h>

/*
 * Bounds of the backoff before the next call of a job whose last call failed.
 */
#define FAILURE_BACKOFF_MAX_MS 100
#define REJECTION_BACKOFF_MS 250

static void wake_thread(struct engine *g)
{
    (void)eventfd_write(g->wake_fd, 1); /* fails only if the counter is full */
}

static void free_job(struct job *j)
{
    ASSERT(j->is_stopped);
    job_cancel_call(j);
    timer_cancel(&j->timer);
    if (j->kind->release != nullptr) {
        j->kind->release(j);
    }
    pthread_cond_destroy(&j->changed);
    free(j->error);
    pawl_free(j);
}

static void run_steps(struct engine *g)
{
    struct job *j;

    while ((j = TAILQ_FIRST(&g->woken)) != nullptr) {
        ASSERT(j->is_woken);
        TAILQ_REMOVE(&g->woken, j, link);
        if (j->is_stopped) {
            /* is_woken stays set, so that nothing queues j again meanwhile. */
            free_job(j);
        } else {
            j->is_woken = false;
            j->kind->step(j);
        }
    }
}

static void stop_own_jobs(struct engine *g)
{
    for (size_t i = 0; i < LEASE_GROUPS; i++) {
        job_stop(g->renewers[i]);
    }
    job_stop(g->subscription);
    job_stop(g->detector);
}

static void on_wake(evutil_socket_t fd, short what, void *context)
{
    struct engine *g = context;
    eventfd_t n_wakes;

    (void)what;
    pthread_mutex_lock(&g->mutex);
    if (g->unresponsive != nullptr) {
        liveness_fail_over(g->unresponsive);
        g->unresponsive = nullptr;
    }
    run_steps(g);
    if (g->n_users == 0) {
        stop_own_jobs(g);
        run_steps(g);
        g->has_ended = true;
    }
    /* The counter is cleared last, because the steps may have raised it. */
    (void)eventfd_read(fd, &n_wakes); /* it is readable */
    pthread_mutex_unlock(&g->mutex);
}

static void *run_engine(void *context)
{
    struct engine *g = context;
    struct event *wake =
        event_new(g->p->base, g->wake_fd, EV_READ | EV_PERSIST, on_wake, g);

    if (!g->p->endpoints_agree) {
        g->has_failed = pawl_compare_endpoints(g->p) != PAWL_OK;
    }
    event_add(wake, nullptr);
    pawl_run_events(g->p, &g->has_ended, nullptr);
    event_free(wake);
    return nullptr;
}

static void engine_free(struct engine *g)
{
    if (g->p != nullptr) {
        pawl_close_clone(g->p);
    }
    if (g->wake_fd >= 0) {
        close(g->wake_fd);
    }
    pthread_mutex_destroy(&g->mutex);
    free(g);
}

static struct engine *engine_new(const struct pawl *p)
{
    struct engine *g = mem_alloc(1, sizeof(*g));
    pthread_mutexattr_t recursive;

    pthread_mutexattr_init(&recursive);
    pthread_mutexattr_settype(&recursive, PTHREAD_MUTEX_RECURSIVE);
    pthread_mutex_init(&g->mutex, &recursive);
    pthread_mutexattr_destroy(&recursive);
    TAILQ_INIT(&g->woken);
    g->n_users = 1;
    g->p = pawl_clone(p);
    g->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (g->p == nullptr || g->wake_fd < 0 ||
        !pawl_start_thread(&g->thread, run_engine, g)) {
        engine_free(g);
        return nullptr;
    }
    return g;
}

void engine_release(struct engine *g)
{
    bool is_last;

    if (g == nullptr) {
        return;
    }
    pthread_mutex_lock(&g->mutex);
    ASSERT(g->n_users > 0);
    g->n_users--;
    is_last = g->n_users == 0;
    pthread_mutex_unlock(&g->mutex);
    if (is_last) {
        wake_thread(g);
        pthread_join(g->thread, nullptr);
        engine_free(g);
    }
}

/* ---- jobs ---------------------------------------------------------------- */

/*
 * Tells the engine that one of the application's calls has failed over from an
 * unresponsive endpoint. The engine's streams would take seconds to notice
 * that.
 */
static void on_unresponsive(struct pawl *p, size_t endpoint)
{
    struct engine *g = p->engine;

    if (g != nullptr) {
        pthread_mutex_lock(&g->mutex);
        g->unresponsive = &g->p->liveness[endpoint];
        wake_thread(g);
        pthread_mutex_unlock(&g->mutex);
    }
}

void *job_open(struct pawl *p, const struct job_kind *kind)
{
    if (p->engine != nullptr && p->engine->has_failed) {
        /* a new engine compares the endpoints again */
        engine_release(p->engine);
        p->engine = nullptr;
    }
    if (p->engine == nullptr) {
        p->engine = engine_new(p);
    }
    if (p->engine == nullptr) {
        (void)pawl_fail(p, PAWL_LIMIT_EXCEEDED, RESOURCES_ERROR);
        return nullptr;
    }
    (void)pawl_succeed(p);
    p->on_unresponsive = on_unresponsive;
    pthread_mutex_lock(&p->engine->mutex);
    p->engine->n_users++;
    p->engine->p->call_timeout_ms = p->call_timeout_ms;
    return job_new(p->engine, nullptr, kind);
}

void job_close(struct job *j)
{
    struct engine *g = j->engine;

    pthread_mutex_lock(&g->mutex);
    job_stop(j);
    pthread_mutex_unlock(&g->mutex);
    engine_release(g);
}

void job_lock(const struct job *j)
{
    pthread_mutex_lock(&j->engine->mutex);
}

void job_unlock(const struct job *j)
{
    pthread_mutex_unlock(&j->engine->mutex);
}

static struct timespec timespec_of(uint64_t ms)
{
    return (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
}

/* Sets the job's timerfd to ready_ms. old, which may be NULL, gets the previous
 * setting. Returns false and sets errno on failure. */
static bool set_timer(const struct job *j, struct itimerspec *old)
{
    const struct itimerspec due = {.it_value = timespec_of(j->ready_ms)};

    return timerfd_settime(j->fd, TFD_TIMER_ABSTIME, &due, old) == 0;
}

int job_fd(struct job *j)
{
    int fd;

    job_lock(j);
    if (j->fd < 0) {
        j->fd = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
        if (j->fd >= 0 && !set_timer(j, nullptr)) {
            job_close_fd(j);
        }
    }
    fd = j->fd;
    job_unlock(j);
    return fd;
}

void job_copy_error(const struct job *j, char *text, size_t text_bytes)
{
    job_lock(j);
    snprintf(text, text_bytes, "%s", j->error);
    job_unlock(j);
}

static void on_due(struct timer *t)
{
    struct job *j = CONTAINER_OF(t, struct job, timer);

    job_lock(j);
    job_wake(j);
    job_unlock(j);
}

static void init_monotonic_condition(pthread_cond_t *condition)
{
    pthread_condattr_t attributes;

    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(condition, &attributes);
    pthread_condattr_destroy(&attributes);
}

void *job_new(struct engine *g, struct job *owner, const struct job_kind *kind)
{
    struct job *j = result_new(kind->size);

    ASSERT(kind->size >= sizeof(*j));
    *j = (struct job){
        .kind = kind,
        .engine = g,
        .owner = owner,
        .timer.fire = on_due,
        .error = mem_strdup(""),
        .ready_ms = READY_NEVER,
        .fd = -1,
    };
    init_monotonic_condition(&j->changed);
    job_wake(j);
    return j;
}

void job_close_fd(struct job *j)
{
    if (j->fd >= 0) {
        close(j->fd);
    }
    j->fd = -1;
}

void job_stop(void *object)
{
    struct job *j = object;

    if (j != nullptr) {
        job_close_fd(j);
        j->owner = nullptr;
        j->is_stopped = true;
        job_wake(j);
    }
}

void job_wake(struct job *j)
{
    if (j == nullptr || j->is_woken) {
        return;
    }
    if (TAILQ_EMPTY(&j->engine->woken)) {
        wake_thread(j->engine);
    }
    j->is_woken = true;
    TAILQ_INSERT_TAIL(&j->engine->woken, j, link);
}

bool job_postpone_ready(struct job *j, uint64_t at_ms)
{
    struct itimerspec old;

    j->ready_ms = at_ms;
    pthread_cond_broadcast(&j->changed);
    job_wake(j->owner);
    if (j->fd < 0) {
        return true;
    }
    if (!set_timer(j, &old)) {
        if (j->error[0] == '\0') {
            job_set_status(j, j->status, "the kernel's timer could not be set");
        }
        return false;
    }
    /* old has the time that was left, which is 0 if the timer has fired. */
    return old.it_value.tv_sec != 0 || old.it_value.tv_nsec != 0;
}

void job_set_ready(struct job *j, uint64_t at_ms)
{
    (void)job_postpone_ready(j, at_ms); /* the job may have been ready before */
}

bool job_is_ready(const struct job *j)
{
    return j->ready_ms == READY_NOW;
}

bool job_await(struct job *j, int64_t ms)
{
    struct timespec end = timespec_of(clock_ms() + (uint64_t)MAX(ms, 0));
    pthread_mutex_t *mutex = &j->engine->mutex;
    bool has_time = ms != 0;

    while (!job_is_ready(j) && has_time) {
        int error = ms < 0 ? pthread_cond_wait(&j->changed, mutex)
                           : pthread_cond_timedwait(&j->changed, mutex, &end);

        has_time = error == 0;
    }
    return job_is_ready(j);
}

void job_set_status(struct job *j, enum pawl_status st, const char *text)
{
    char *old = j->error; /* freed last, because text may point to it */

    j->status = st;
    j->error = mem_strdup(text != nullptr ? text : j->engine->p->error);
    j->symptoms = text != nullptr ? 0 : j->engine->p->symptoms;
    free(old);
}

enum pawl_status job_report(struct pawl *p, const struct job *j)
{
    p->symptoms = j->symptoms;
    return pawl_fail(p, j->status, "%s", j->error);
}

void job_wake_at(struct job *j, uint64_t at_ms)
{
    uint64_t now_ms = clock_boot_ms();

    timer_cancel(&j->timer);
    if (at_ms != NO_DEADLINE) {
        uint64_t left_ms = at_ms > now_ms ? at_ms - now_ms : 0;

        /* Timers use clock_ms(), which stops while the machine sleeps. */
        timer_set(j->engine->p->base, &j->timer, clock_ms() + left_ms);
    }
}

static uint64_t backoff_after(const struct reply *reply)
{
    bool is_rejected = !reply->is_transient || reply->status == PAWL_DENIED;

    if (reply->status == PAWL_OK || reply->has_failed_over) {
        return 0;
    }
    return is_rejected ? REJECTION_BACKOFF_MS
                       : random_u64() % FAILURE_BACKOFF_MAX_MS;
}

static void on_call_end(void *context, struct reply *reply)
{
    struct job *j = context;

    job_lock(j);
    ASSERT(j->call != nullptr);
    j->call = nullptr;
    j->backoff_ms = backoff_after(reply);
    if (!j->is_stopped) {
        j->on_reply(j, reply);
        job_wake(j);
    }
    job_unlock(j);
}

void job_call(struct job *j, const struct request *r,
              void (*on_reply)(struct job *j, struct reply *reply))
{
    ASSERT(j->call == nullptr);
    j->request = *r;
    j->request.context = j;
    j->on_reply = on_reply;
    j->call = call_begin(j->engine->p, &j->request, j->backoff_ms, on_call_end);
}

void job_cancel_call(struct job *j)
{
    if (j->call != nullptr) {
        call_interrupt(j->call);
    }
    ASSERT(j->call == nullptr);
    j->backoff_ms = 0;
}
