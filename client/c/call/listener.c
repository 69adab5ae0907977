/*
 * listener.c - a queue of changes, and the thread that reports them.
 */
#include "client/c/call/listener.h"

#include "proto/base/array.h"

/* A state change that has yet to be passed to a listener's callback. */
struct change {
    struct listener *listener; /* it has a callback */
    bool state;
};

struct listeners {
    /* also protects the fields of each struct listener */
    pthread_mutex_t mutex;
    pthread_cond_t changed;
    pthread_t thread; /* started when the first callback is set */
    bool has_thread, is_stopping;
    struct change *queue; /* the oldest is first */
    size_t n;
    const struct listener *running; /* its callback is running; NULL: none */
};

struct listeners *listeners_new(void)
{
    struct listeners *all = mem_alloc(1, sizeof(*all));

    pthread_mutex_init(&all->mutex, nullptr);
    pthread_cond_init(&all->changed, nullptr);
    return all;
}

/* Unlocks the mutex, and wakes each thread that waits for a change. */
static void unlock(struct listeners *all)
{
    pthread_cond_broadcast(&all->changed);
    pthread_mutex_unlock(&all->mutex);
}

void listeners_free(struct listeners *all)
{
    pthread_mutex_lock(&all->mutex);
    all->is_stopping = true;
    unlock(all);
    if (all->has_thread) {
        pthread_join(all->thread, nullptr);
    }
    pthread_cond_destroy(&all->changed);
    pthread_mutex_destroy(&all->mutex);
    free(all->queue);
    free(all);
}

/* The callback runs without the mutex, so that it may call the library. */
static void report_first(struct listeners *all)
{
    struct change c = all->queue[0];
    pawl_listener *function = c.listener->function;
    void *context = c.listener->context;

    ASSERT(function != nullptr);
    ARRAY_REMOVE(all->queue, all->n, 0);
    all->running = c.listener;
    unlock(all);
    function(context, c.state);
    pthread_mutex_lock(&all->mutex);
    all->running = nullptr;
    pthread_cond_broadcast(&all->changed);
}

static void *run(void *context)
{
    struct listeners *all = context;

    pthread_mutex_lock(&all->mutex);
    while (!all->is_stopping) {
        if (all->n > 0) {
            report_first(all);
        } else {
            pthread_cond_wait(&all->changed, &all->mutex);
        }
    }
    unlock(all);
    return nullptr;
}

static void queue_change(struct listeners *all, struct listener *l, bool state)
{
    if (l->function != nullptr) {
        ARRAY_APPEND(all->queue, all->n, (struct change){l, state});
        pthread_cond_broadcast(&all->changed);
    }
}

static void drop_changes(struct listeners *all, const struct listener *l)
{
    for (size_t i = all->n; i > 0; i--) {
        if (all->queue[i - 1].listener == l) {
            ARRAY_REMOVE(all->queue, all->n, i - 1);
        }
    }
}

bool listener_attach(struct listeners *all, struct listener *l,
                     pawl_listener *function, void *context)
{
    bool ok;

    pthread_mutex_lock(&all->mutex);
    while (all->running == l && !pthread_equal(all->thread, pthread_self())) {
        pthread_cond_wait(&all->changed, &all->mutex);
    }
    drop_changes(all, l);
    if (function != nullptr && !all->has_thread) {
        all->has_thread = pawl_start_thread(&all->thread, run, all);
    }
    ok = function == nullptr || all->has_thread;
    l->function = ok ? function : nullptr;
    l->context = context;
    if (l->is_false) {
        queue_change(all, l, false); /* a new callback assumes true */
    }
    unlock(all);
    return ok;
}

void listener_set(struct listeners *all, struct listener *l, bool state)
{
    bool old_state;

    pthread_mutex_lock(&all->mutex);
    old_state = !l->is_false;
    if (state != old_state) {
        queue_change(all, l, state);
    }
    l->is_false = !state;
    pthread_mutex_unlock(&all->mutex);
}

void listener_fail(struct listeners *all, struct listener *l)
{
    pthread_mutex_lock(&all->mutex);
    queue_change(all, l, false);
    l->is_false = true;
    pthread_mutex_unlock(&all->mutex);
}
