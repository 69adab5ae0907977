/*
 * engine.h - the one thread that does all background work of a handle.
 *
 * Each keepalive, lock, watch and registration is a job of the engine. A job
 * has a function step(), which inspects its state and starts the next call.
 * The code that changes this state must wake the job.
 *
 * A job may own others, as a lock hold (struct pawl_hold) owns its lease. It is
 * woken when they change, and stops them when it is freed.
 *
 * A job is *ready* when it has a result for the application: a grant, an event
 * or the loss of a lease. The application waits for that with job_await(), or
 * on a descriptor. A lease is set to become ready at a future time, its expiry.
 *
 * One recursive mutex protects all jobs. The engine holds it during step() and
 * on_reply(), but never during I/O. The prepare() and take() of a request must
 * lock it themselves. All times come from clock_boot_ms().
 */
#ifndef PAWL_CLIENT_ENGINE_H
#define PAWL_CLIENT_ENGINE_H

#include "client/c/internal.h"
#include "proto/base/timers.h"

#define LEASE_GROUPS 16 /* see keepalive.c */

/*
 * The two special values of ready_ms. A timerfd interprets them in the same
 * way: 0 disarms it, and the time 1 ms is always in the past.
 */
#define READY_NEVER 0
#define READY_NOW 1

#define WAIT_FOREVER (-1) /* for job_await() */

struct job;

struct job_kind {
    size_t size; /* size of the job's struct, which begins with a struct job */
    /*
     * Advances the job's state machine. It may be called when nothing has
     * changed.
     */
    void (*step)(struct job *j);
    /* Frees what the job owns, after its call has ended. May be NULL. */
    void (*release)(struct job *j);
};

struct job {
    const struct job_kind *kind;
    struct engine *engine;
    struct job *owner;     /* NULL: owned by the application or the engine */
    TAILQ_ENTRY(job) link; /* in engine->woken */
    bool is_woken;         /* it is in engine->woken, or is being freed */
    bool is_stopped;       /* it gets no further step or reply */
    struct timer timer;    /* for job_wake_at() */
    /* A job has at most one call at a time. */
    struct call *call; /* NULL: none is running */
    struct request request;
    void (*on_reply)(struct job *j, struct reply *reply);
    uint64_t backoff_ms; /* the backoff before the next call */
    /* The status that the application sees. */
    enum pawl_status status;
    /* Never NULL. If status is PAWL_OK, it describes a transient failure. */
    char *error;
    unsigned symptoms; /* the symptoms of that error; see cause.h */
    uint64_t ready_ms; /* when the job becomes ready, and fd readable */
    int fd;            /* a timerfd; -1 until the application asks for it */
    pthread_cond_t changed; /* signalled when ready_ms is set */
};

struct engine {
    /* a clone of the handle, used only by the engine's thread */
    struct pawl *p;
    pthread_t thread;
    pthread_mutex_t mutex;
    /* Reference count: the handle, and the jobs that the application owns. */
    size_t n_users;
    TAILQ_HEAD(, job) woken; /* the jobs that wait for their step */
    int wake_fd; /* an eventfd that wakes the thread to check these fields */
    /*
     * The endpoint that one of the application's calls has just found to be
     * unresponsive, or NULL.
     */
    struct liveness *unresponsive;
    bool has_ended; /* tells the thread to exit its loop */
    /* Its endpoints belong to different clusters, so every call fails. */
    _Atomic bool has_failed;
    /*
     * The most recently chosen lease id. All ids of an engine are in the same
     * block, that is, they have the same high bits (keepalive.h). It is 0 until
     * the first grant, so that earlier copies of the process differ.
     */
    int64_t last_lease;
    /*
     * When the last message arrived on a Subscribe stream that had completed
     * its initial listing of keys; 0: never.
     */
    uint64_t last_message_ms;
    struct pawl_keepalive *leases; /* a hash table */
    /* The engine's own jobs, which are NULL until they are needed. */
    struct job *renewers[LEASE_GROUPS]; /* keepalive.c */
    struct job *subscription;           /* hold.c */
    struct job *detector;               /* watch.c */
};

/* Drops a reference; the last one stops the thread. g may be NULL. */
void engine_release(struct engine *g);

/* ---- for the application's threads, without the mutex -------------------- */

/* Returns a new job, with the mutex locked. Returns NULL and fails p with
 * PAWL_LIMIT_EXCEEDED if the engine cannot be started. */
void *job_open(struct pawl *p, const struct job_kind *kind);
/*
 * Stops a job that job_open() returned. Closing the last one may stop the
 * engine.
 */
void job_close(struct job *j);
void job_lock(const struct job *j);
void job_unlock(const struct job *j);
/* Returns the job's descriptor, or -1 and an errno if no timer can be created.
 */
int job_fd(struct job *j);
void job_copy_error(const struct job *j, char *text, size_t text_bytes);

/* ---- with the mutex ------------------------------------------------------ */

/*
 * Creates a zeroed job and wakes it. The job is allocated like a result
 * (result.h), so it has an arena.
 */
void *job_new(struct engine *g, struct job *owner, const struct job_kind *kind);
/* Stops a job: the engine cancels its call and frees it. object may be NULL. */
void job_stop(void *object);
void job_wake(struct job *j);
void job_close_fd(struct job *j);
/* Sets ready_ms, and wakes the owner. */
void job_set_ready(struct job *j, uint64_t at_ms);
/*
 * Like job_set_ready(), for a job that was due to become ready in the future.
 * Returns false if it is too late, because the descriptor has already been
 * readable.
 */
bool job_postpone_ready(struct job *j, uint64_t at_ms);
/*
 * Returns true if ready_ms is READY_NOW. Any other time does not count, even if
 * it has passed.
 */
bool job_is_ready(const struct job *j);
/* Waits for job_is_ready(), and returns false if ms pass first. A negative ms
 * has no limit. Unless ms is 0, the mutex must be locked exactly once. */
bool job_await(struct job *j, int64_t ms);
/*
 * Sets the job's status and error message. If text is NULL, the message is that
 * of the call that has just ended.
 */
void job_set_status(struct job *j, enum pawl_status st, const char *text);
/* Returns the job's status, and copies its error message to the handle p. */
enum pawl_status job_report(struct pawl *p, const struct job *j);

/* ---- for step() ---------------------------------------------------------- */

/* Schedules the next step, replacing any earlier time; NO_DEADLINE: none. */
void job_wake_at(struct job *j, uint64_t at_ms);
/*
 * Starts a call, with j as its context. The message is borrowed until
 * on_reply(), which is followed by a step.
 */
void job_call(struct job *j, const struct request *r,
              void (*on_reply)(struct job *j, struct reply *reply));
/* Cancels the job's call, if there is one. Its on_reply() gets PAWL_TIMEOUT. */
void job_cancel_call(struct job *j);

/* ---- watch.c ------------------------------------------------------------- */

/*
 * Starts a watch of one key, with the option current_keys. It wakes its owner.
 */
struct pawl_watch *watch_key(struct job *owner, struct pawl_bytes key);

#endif
