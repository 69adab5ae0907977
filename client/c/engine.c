/*
 * engine.c - the thread of an engine, and what all its entries have in common.
 */
#include "client/c/engine.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <unistd.h>

/* The pauses before the next call of an entry whose last call has failed. */
#define FAILURE_PAUSE_MAX_MS 100
#define REFUSAL_PAUSE_MS 250

static void wake_thread(struct engine *g)
{
    (void)eventfd_write(g->wake_fd, 1); /* only a full counter would fail */
}

static void free_entry(struct entry *e)
{
    ASSERT(e->is_stopped);
    entry_cancel_call(e);
    timer_cancel(&e->timer);
    if (e->kind->release != NULL) {
        e->kind->release(e);
    }
    pthread_cond_destroy(&e->changed);
    free(e->error);
    pawl_free(e);
}

static void run_steps(struct engine *g)
{
    struct entry *e;

    while ((e = TAILQ_FIRST(&g->woken)) != NULL) {
        ASSERT(e->is_woken);
        TAILQ_REMOVE(&g->woken, e, link);
        if (e->is_stopped) {
            /* is_woken stays set, so that nothing queues e again meanwhile. */
            free_entry(e);
        } else {
            e->is_woken = false;
            e->kind->step(e);
        }
    }
}

static void stop_own_entries(struct engine *g)
{
    for (size_t i = 0; i < LEASE_GROUPS; i++) {
        entry_stop(g->renewers[i]);
    }
    entry_stop(g->subscription);
    entry_stop(g->detector);
}

static void on_wake(evutil_socket_t fd, short what, void *context)
{
    struct engine *g = context;
    eventfd_t n_wakes;

    (void)what;
    pthread_mutex_lock(&g->mutex);
    if (g->unresponsive != NULL) {
        liveness_leave(g->unresponsive);
        g->unresponsive = NULL;
    }
    run_steps(g);
    if (g->n_users == 0) {
        stop_own_entries(g);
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
    event_add(wake, NULL);
    pawl_run_events(g->p, &g->has_ended, NULL);
    event_free(wake);
    return NULL;
}

static void engine_free(struct engine *g)
{
    if (g->p != NULL) {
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
    /* The shift makes the id positive, and bit 62 keeps its block above 0. */
    g->last_lease = (int64_t)(random_u64() >> 1) | (INT64_C(1) << 62);
    g->p = pawl_clone(p);
    g->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (g->p == NULL || g->wake_fd < 0 ||
        !pawl_start_thread(&g->thread, run_engine, g)) {
        engine_free(g);
        return NULL;
    }
    return g;
}

void engine_release(struct engine *g)
{
    bool is_last;

    if (g == NULL) {
        return;
    }
    pthread_mutex_lock(&g->mutex);
    ASSERT(g->n_users > 0);
    g->n_users--;
    is_last = g->n_users == 0;
    pthread_mutex_unlock(&g->mutex);
    if (is_last) {
        wake_thread(g);
        pthread_join(g->thread, NULL);
        engine_free(g);
    }
}

/* ---- entries ------------------------------------------------------------- */

/* Passes on to the engine that a call of the program has left an unresponsive
 * endpoint. The engine's streams would notice that only after seconds. */
static void on_unresponsive(struct pawl *p, size_t endpoint)
{
    struct engine *g = p->engine;

    if (g != NULL) {
        pthread_mutex_lock(&g->mutex);
        g->unresponsive = &g->p->liveness[endpoint];
        wake_thread(g);
        pthread_mutex_unlock(&g->mutex);
    }
}

void *entry_open(struct pawl *p, const struct entry_kind *kind)
{
    if (p->engine != NULL && p->engine->has_failed) {
        engine_release(p->engine); /* a new one compares the endpoints again */
        p->engine = NULL;
    }
    if (p->engine == NULL) {
        p->engine = engine_new(p);
    }
    if (p->engine == NULL) {
        (void)pawl_fail(p, PAWL_LIMIT, RESOURCES_ERROR);
        return NULL;
    }
    (void)pawl_succeed(p);
    p->on_unresponsive = on_unresponsive;
    pthread_mutex_lock(&p->engine->mutex);
    p->engine->n_users++;
    p->engine->p->call_timeout_ms = p->call_timeout_ms;
    return entry_new(p->engine, NULL, kind);
}

void entry_close(struct entry *e)
{
    struct engine *g = e->engine;

    pthread_mutex_lock(&g->mutex);
    entry_stop(e);
    pthread_mutex_unlock(&g->mutex);
    engine_release(g);
}

void entry_lock(const struct entry *e)
{
    pthread_mutex_lock(&e->engine->mutex);
}

void entry_unlock(const struct entry *e)
{
    pthread_mutex_unlock(&e->engine->mutex);
}

int entry_fd(struct entry *e)
{
    int fd;

    entry_lock(e);
    if (e->fd < 0) {
        e->fd = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
        entry_set_ready(e, e->ready_ms); /* starts the new timer */
    }
    fd = e->fd;
    entry_unlock(e);
    return fd;
}

void entry_copy_error(const struct entry *e, char *text, size_t text_bytes)
{
    entry_lock(e);
    snprintf(text, text_bytes, "%s", e->error);
    entry_unlock(e);
}

static void on_due(struct timer *t)
{
    struct entry *e = CONTAINER_OF(t, struct entry, timer);

    entry_lock(e);
    entry_wake(e);
    entry_unlock(e);
}

void *entry_new(struct engine *g, struct entry *owner,
                const struct entry_kind *kind)
{
    struct entry *e = result_new(kind->size);

    ASSERT(kind->size >= sizeof(*e));
    *e = (struct entry){
        .kind = kind,
        .engine = g,
        .owner = owner,
        .timer.fire = on_due,
        .error = mem_strdup(""),
        .ready_ms = READY_NEVER,
        .fd = -1,
    };
    pthread_cond_init(&e->changed, NULL);
    entry_wake(e);
    return e;
}

void entry_close_fd(struct entry *e)
{
    if (e->fd >= 0) {
        close(e->fd);
    }
    e->fd = -1;
}

void entry_stop(void *entry)
{
    struct entry *e = entry;

    if (e != NULL) {
        entry_close_fd(e);
        e->owner = NULL;
        e->is_stopped = true;
        entry_wake(e);
    }
}

void entry_wake(struct entry *e)
{
    if (e == NULL || e->is_woken) {
        return;
    }
    if (TAILQ_EMPTY(&e->engine->woken)) {
        wake_thread(e->engine);
    }
    e->is_woken = true;
    TAILQ_INSERT_TAIL(&e->engine->woken, e, link);
}

static struct timespec timespec_of(uint64_t ms)
{
    return (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
}

bool entry_postpone_ready(struct entry *e, uint64_t at_ms)
{
    struct itimerspec due = {.it_value = timespec_of(at_ms)}, old;

    e->ready_ms = at_ms;
    pthread_cond_broadcast(&e->changed);
    entry_wake(e->owner);
    if (e->fd < 0) {
        return true;
    }
    if (timerfd_settime(e->fd, TFD_TIMER_ABSTIME, &due, &old) != 0) {
        return false;
    }
    /* old has the time that was left, which is 0 if the timer has fired. */
    return old.it_value.tv_sec != 0 || old.it_value.tv_nsec != 0;
}

void entry_set_ready(struct entry *e, uint64_t at_ms)
{
    (void)entry_postpone_ready(e, at_ms); /* it may have been ready before */
}

bool entry_is_ready(const struct entry *e)
{
    return e->ready_ms == READY_NOW;
}

bool entry_await(struct entry *e, int64_t ms)
{
    struct timespec end = timespec_of(clock_ms() + (uint64_t)MAX(ms, 0));
    pthread_mutex_t *mutex = &e->engine->mutex;
    bool has_time = ms != 0;

    while (!entry_is_ready(e) && has_time) {
        int error = ms < 0 ? pthread_cond_wait(&e->changed, mutex)
                           : pthread_cond_clockwait(&e->changed, mutex,
                                                    CLOCK_MONOTONIC, &end);

        has_time = error == 0;
    }
    return entry_is_ready(e);
}

void entry_set_status(struct entry *e, enum pawl_status st, const char *text)
{
    char *old = e->error; /* it is freed last, because text may point to it */

    e->status = st;
    e->error = mem_strdup(text != NULL ? text : e->engine->p->error);
    e->symptoms = text != NULL ? 0 : e->engine->p->symptoms;
    free(old);
}

enum pawl_status entry_report(struct pawl *p, const struct entry *e)
{
    p->symptoms = e->symptoms;
    return pawl_fail(p, e->status, "%s", e->error);
}

void entry_wake_at(struct entry *e, uint64_t at_ms)
{
    uint64_t now_ms = clock_boot_ms();

    timer_cancel(&e->timer);
    if (at_ms != NO_DEADLINE) {
        uint64_t left_ms = at_ms > now_ms ? at_ms - now_ms : 0;

        /* Timers use clock_ms(), which stops while the machine sleeps. */
        timer_set(e->engine->p->base, &e->timer, clock_ms() + left_ms);
    }
}

static uint64_t pause_after(const struct reply *reply)
{
    bool is_refused = !reply->may_pass || reply->status == PAWL_DENIED;

    if (reply->status == PAWL_OK || reply->has_left) {
        return 0;
    }
    return is_refused ? REFUSAL_PAUSE_MS : random_u64() % FAILURE_PAUSE_MAX_MS;
}

static void on_call_end(void *context, struct reply *reply)
{
    struct entry *e = context;

    entry_lock(e);
    ASSERT(e->call != NULL);
    e->call = NULL;
    e->pause_ms = pause_after(reply);
    if (!e->is_stopped) {
        e->on_reply(e, reply);
        entry_wake(e);
    }
    entry_unlock(e);
}

void entry_call(struct entry *e, const struct request *r,
                void (*on_reply)(struct entry *e, struct reply *reply))
{
    ASSERT(e->call == NULL);
    e->request = *r;
    e->request.context = e;
    e->on_reply = on_reply;
    e->call = call_begin(e->engine->p, &e->request, e->pause_ms, on_call_end);
}

void entry_cancel_call(struct entry *e)
{
    if (e->call != NULL) {
        call_interrupt(e->call);
    }
    ASSERT(e->call == NULL);
    e->pause_ms = 0;
}
