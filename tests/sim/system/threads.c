/*
 * threads.c - workers, timers, clock and log of a simulated process.
 */
#include "tests/sim/system/threads.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "server/base/logger.h"
#include "server/base/looptimer.h"
#include "server/base/stall.h"
#include "server/base/worker.h"
#include "tests/sim/node/cluster.h"

struct worker {
    struct process *process;
    uint64_t number;
    struct worker_config config;
    struct job_list todo;
    struct job_list running;
    bool busy;
    bool ran;       /* the batch was run, and waits to be reported */
    bool tidies;    /* background work is pending */
    bool in_batch;  /* stays set if a job calls log_die() */
    unsigned ticks; /* since the batch began, if it uses the disk */
};

struct looptimer {
    struct process *process;
    struct looptimer *next; /* next timer of the process */
    void (*fn)(void *context);
    void *context;
    bool repeats;
    uint64_t number; /* of the event that it waits for; 0: none */
    uint64_t interval_us;
};

static struct process *current;
/* Where log_die() jumps to; NULL: not set. */
static jmp_buf *die_target;

void threads_enter(struct process *p)
{
    current = p;
}

struct process *threads_current(void)
{
    return current;
}

struct event_base *threads_base(struct process *p)
{
    return (struct event_base *)p;
}

static void put(struct process *p, enum event_kind kind, uint64_t after_us,
                uint64_t value)
{
    struct event e = {.kind = kind,
                      .target = p->slot,
                      .generation = p->generation,
                      .value = value,
                      .at_us = cluster_now(p->cluster) + after_us};

    events_put(&p->cluster->events, e);
}

/* ---- the end ------------------------------------------------------------- */

bool threads_try(struct process *p, void (*fn)(void *), void *arg)
{
    jmp_buf here, *volatile outer = die_target;
    volatile bool ok = true;

    (void)p;
    if (setjmp(here) == 0) {
        die_target = &here;
        fn(arg);
    } else {
        ok = false;
    }
    die_target = outer;
    return ok;
}

static void die(const char *text)
{
    if (current == nullptr || die_target == nullptr) {
        (void)fprintf(stderr, "%s\n", text);
        abort();
    }
    (void)snprintf(current->exit_message, sizeof current->exit_message, "%s",
                   text);
    longjmp(*die_target, 1);
}

static void write_line(enum log_level level, const char *text)
{
    if (current == nullptr) {
        if (level == LOG_ERROR) {
            (void)fprintf(stderr, "%s\n", text);
        }
    } else if (!current->dying) {
        TRACE(current->cluster, "n%" PRIu64 " says: %s", current->id, text);
    }
}

void threads_take_log(void)
{
    static const struct log_sink sink = {write_line, die};

    logger_set_sink(&sink);
}

/* ---- clocks and random numbers ------------------------------------------- */

static struct timespec timespec_of(uint64_t us)
{
    return (struct timespec){.tv_sec = (time_t)(us / 1000000),
                             .tv_nsec = (long)(us % 1000000) * 1000};
}

int __real_clock_gettime(clockid_t clock, struct timespec *now);
int __wrap_clock_gettime(clockid_t clock, struct timespec *now);
int __wrap_clock_gettime(clockid_t clock, struct timespec *now)
{
    const struct cluster *c;

    if (current == nullptr) {
        return __real_clock_gettime(clock, now);
    }
    c = current->cluster;
    if (clock == CLOCK_REALTIME && c->options.wall_clock_start_s != 0) {
        *now = timespec_of(c->options.wall_clock_start_s * 1000000 +
                           cluster_now(c));
        return 0;
    }
    *now = timespec_of(clock == CLOCK_BOOTTIME ? process_boot_clock_us(current)
                                               : process_clock_us(current));
    return 0;
}

ssize_t __real_getrandom(void *to, size_t size, unsigned flags);
ssize_t __wrap_getrandom(void *to, size_t size, unsigned flags);
ssize_t __wrap_getrandom(void *to, size_t size, unsigned flags)
{
    uint64_t number;

    if (current == nullptr) {
        return __real_getrandom(to, size, flags);
    }
    ASSERT(size == sizeof number); /* random_u64() */
    number = rng_next(&current->cluster->rng);
    memcpy(to, &number, size);
    return (ssize_t)size;
}

/* ---- workers ------------------------------------------------------------- */

static void start(struct worker *w)
{
    if (!w->busy && (w->tidies || !STAILQ_EMPTY(&w->todo))) {
        uint64_t hang_us = outages_hang_us(w->process, w->config.name);

        w->busy = true;
        w->ticks = 0;
        STAILQ_CONCAT(&w->running, &w->todo);
        put(w->process, EVENT_THREAD,
            hang_us + process_draw_disk_time(w->process), w->number);
    }
}

struct worker *worker_new(struct event_base *base,
                          const struct worker_config *config)
{
    struct worker *w = mem_alloc(1, sizeof(*w));

    w->process = (struct process *)base;
    w->config = *config;
    STAILQ_INIT(&w->todo);
    STAILQ_INIT(&w->running);
    ASSERT(w->process->n_workers < PROCESS_WORKERS_MAX);
    w->number = w->process->n_workers;
    w->process->workers[w->process->n_workers++] = w;
    return w;
}

void worker_submit(struct worker *w, struct job *j)
{
    STAILQ_INSERT_TAIL(&w->todo, j, link);
    start(w);
}

static void run_batch(void *arg)
{
    struct worker *w = arg;

    if (w->in_batch) {
        return; /* the last batch ended the process: nothing runs after that */
    }
    w->in_batch = true;
    w->config.run(w->config.context, &w->running);
    w->in_batch = false;
}

static void run_background(void *arg)
{
    struct worker *w = arg;

    w->tidies = w->config.background != nullptr &&
                w->config.background(w->config.context);
}

static void report(void *arg)
{
    struct job *j = arg;

    j->done(j);
}

/*
 * Report the jobs of a batch. Returns false if a completion callback killed the
 * process. In a crash, the remaining jobs are still reported, to free their
 * memory.
 */
static bool report_all(struct worker *w)
{
    bool ok = true;
    struct job *j;

    /*
     * The worker stays busy meanwhile, so jobs that a report submits form the
     * next batch.
     */
    while ((j = STAILQ_FIRST(&w->running)) != nullptr &&
           (ok || w->process->dying)) {
        STAILQ_REMOVE_HEAD(&w->running, link);
        if (!threads_try(w->process, report, j)) {
            ok = false;
            if (strcmp(w->config.name, "state") == 0) {
                free(j); /* statedb/thread.c did not get to free it */
            }
        }
    }
    w->busy = w->ran = !STAILQ_EMPTY(&w->running);
    return ok;
}

bool threads_work_done(struct process *p, uint64_t number)
{
    struct worker *w = p->workers[number];

    w->ran = true;
    if (STAILQ_EMPTY(&w->running)) {
        w->busy = w->ran = false;
        if (!threads_try(p, run_background, w)) {
            return false;
        }
    } else if (!threads_try(p, run_batch, w) || !report_all(w) ||
               !threads_try(p, run_background, w)) {
        return false;
    }
    start(w);
    return true;
}

void threads_crash(struct process *p, uint64_t number)
{
    struct worker *w = p->workers[number];

    if (w->busy && !w->ran) {
        w->ran = true;
        (void)threads_try(
            p, STAILQ_EMPTY(&w->running) ? run_background : run_batch,
            w); /* no result is reported */
    }
}

/*
 * Run and report the worker's current batch. If that ends in log_die(), the
 * process counts as failed: no further result counts, and nothing else is
 * written.
 */
static void finish_batch(struct worker *w)
{
    struct process *p = w->process;
    bool ran = w->ran;

    w->ran = true;
    if ((!ran && !threads_try(p, run_batch, w)) || !report_all(w)) {
        p->failed = p->dying = p->gone = true;
        disk_stop_at(p->disk, 1);
    }
}

/* In a dying process this only frees memory, because its disk has stopped. */
void worker_free(struct worker *w)
{
    if (w == nullptr) {
        return;
    }
    for (;;) {
        if (STAILQ_EMPTY(&w->running)) {
            STAILQ_CONCAT(&w->running, &w->todo);
            w->ran = false;
        }
        if (STAILQ_EMPTY(&w->running)) {
            break;
        }
        finish_batch(w);
    }
    w->process->workers[w->number] = nullptr;
    free(w);
}

void threads_finish_log(struct process *p)
{
    for (size_t i = 0; i < p->n_workers; i++) {
        const struct worker *w = p->workers[i];

        while (w != nullptr && strcmp(w->config.name, "log") == 0 && w->busy) {
            if (!threads_work_done(p, i)) {
                longjmp(*die_target, 1); /* the process has ended */
            }
        }
    }
}

/*
 * A thread waits for space on a full disk. It cannot block here, so it gets
 * space immediately.
 */
int __real_pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
                                  const struct timespec *end);
int __wrap_pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
                                  const struct timespec *end);
int __wrap_pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex,
                                  const struct timespec *end)
{
    static const struct disk_faults none;

    if (current == nullptr) {
        return __real_pthread_cond_timedwait(cond, mutex, end);
    }
    /* Otherwise it has mistaken another error for a full disk, and would retry
     * forever. */
    ASSERT(disk_can_be_full(current->disk));
    disk_set_faults(current->disk, &none);
    volumes_wait(current);
    return ETIMEDOUT;
}

/* ---- stall timers -------------------------------------------------------- */

/* A batch makes all its progress at its end, so these two have nothing to do.
 */
void stall_timer_restart(void)
{
}

void stall_timer_stop(void)
{
}

static struct stall longest_batch(const struct process *p)
{
    struct stall longest = {};

    for (size_t i = 0; i < p->n_workers; i++) {
        const struct worker *w = p->workers[i];

        if (w != nullptr && w->busy && w->ticks > longest.ticks) {
            longest = (struct stall){w->ticks, w->config.name};
        }
    }
    return longest;
}

struct stall stall_tick(void)
{
    for (size_t i = 0; i < current->n_workers; i++) {
        struct worker *w = current->workers[i];

        if (w != nullptr && w->busy && w->config.uses_disk) {
            w->ticks++;
        }
    }
    return longest_batch(current);
}

unsigned threads_longest_batch(const struct process *p)
{
    return longest_batch(p).ticks;
}

/* ---- timers -------------------------------------------------------------- */

struct looptimer *looptimer_new(struct event_base *base,
                                void (*fn)(void *context), void *context)
{
    struct looptimer *t = mem_alloc(1, sizeof *t);

    t->process = (struct process *)base;
    t->fn = fn;
    t->context = context;
    t->next = t->process->timers;
    t->process->timers = t;
    return t;
}

static void schedule(struct looptimer *t)
{
    t->number = ++t->process->n_timers;
    put(t->process, EVENT_TIMER,
        t->interval_us * 1000000 / t->process->rate_ppm, t->number);
}

void looptimer_start(struct looptimer *t, uint64_t ms)
{
    t->repeats = false;
    t->interval_us = ms * 1000;
    schedule(t);
}

void looptimer_repeat(struct looptimer *t, uint64_t ms)
{
    t->repeats = true;
    t->interval_us = ms * 1000;
    schedule(t);
}

void looptimer_stop(struct looptimer *t)
{
    t->number = 0;
}

void looptimer_free(struct looptimer *t)
{
    struct looptimer **p;

    if (t == nullptr) {
        return;
    }
    for (p = &t->process->timers; *p != t;) {
        p = &(*p)->next;
    }
    *p = t->next;
    free(t);
}

static void fire(void *arg)
{
    struct looptimer *t = arg;

    t->fn(t->context);
}

bool threads_timer(struct process *p, uint64_t number)
{
    struct looptimer *t = p->timers;

    while (t != nullptr && t->number != number) {
        t = t->next;
    }
    if (t == nullptr) {
        return true; /* it was stopped */
    }
    if (t->repeats) {
        schedule(t);
    } else {
        t->number = 0;
    }
    return threads_try(p, fire, t);
}
