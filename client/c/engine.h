/*
 * engine.h - the one thread that does all background work of a handle.
 *
 * Each keepalive, lock, watch and registration is a job of the engine. A job
 * has a function step(), which looks at its state and starts the next call.
 * Whoever changes that state wakes the job.
 *
 * A job may own others, as a hold owns its lease. It is woken when they
 * change, and stops them when it is freed.
 *
 * A job is *ready* when it has something for the program: a grant, an event
 * or the loss of a lease. The program waits for that with job_await(), or on
 * a descriptor. A lease is set to become ready at a future time, its expiry.
 *
 * One recursive mutex protects all jobs. The engine holds it during step()
 * and on_reply(), but never during input or output. The prepare() and take() of
 * a request must lock it themselves. Times are by clock_boot_ms().
 */
#ifndef PAWL_CLIENT_ENGINE_H
#define PAWL_CLIENT_ENGINE_H

#include "client/c/internal.h"
#include "proto/base/timers.h"

#define LEASE_GROUPS 16 /* see keepalive.c */

/* The two values of ready_ms that are not a future time. A timerfd reads them
 * in the same way: 0 stops it, and 1 ms has always passed. */
#define READY_NEVER 0
#define READY_NOW 1

#define WAIT_FOREVER (-1) /* for job_await() */

struct job;

struct job_kind {
    size_t size; /* of a struct that begins with a struct job */
    /* A step may also run when nothing has changed. */
    void (*step)(struct job *j);
    /* Frees what the job owns, after its call has ended. May be NULL. */
    void (*release)(struct job *j);
};

struct job {
    const struct job_kind *kind;
    struct engine *engine;
    struct job *owner;     /* NULL: the program or the engine */
    TAILQ_ENTRY(job) link; /* in engine->woken */
    bool is_woken;         /* it is in engine->woken, or is being freed */
    bool is_stopped;       /* it gets no further step or reply */
    struct timer timer;    /* for job_wake_at() */
    /* A job has at most one call at a time. */
    struct call *call; /* NULL: none is running */
    struct request request;
    void (*on_reply)(struct job *j, struct reply *reply);
    uint64_t backoff_ms; /* the backoff before the next call */
    /* What the program sees. */
    enum pawl_status status;
    char *error;            /* never NULL; with PAWL_OK, a transient failure */
    unsigned symptoms;      /* of that error; see cause.h */
    uint64_t ready_ms;      /* when the job becomes ready, and fd readable */
    int fd;                 /* a timerfd; -1 until the program asks for it */
    pthread_cond_t changed; /* signalled when ready_ms is set */
};

struct engine {
    struct pawl *p; /* a clone, which only the thread uses */
    pthread_t thread;
    pthread_mutex_t mutex;
    size_t n_users;          /* the handle, and the jobs of the program */
    TAILQ_HEAD(, job) woken; /* the jobs that wait for their step */
    int wake_fd; /* an eventfd that makes the thread look at these fields */
    /* The endpoint that a call of the program has just found to be
     * unresponsive, or NULL.
     */
    struct liveness *unresponsive;
    bool has_ended;          /* the thread leaves its loop */
    _Atomic bool has_failed; /* its endpoints differ, so each call fails */
    /* The lease id that was chosen last. All ids have the same block. */
    int64_t last_lease;
    /* When the last message arrived on a Subscribe stream whose list was
     * complete; 0: never. */
    uint64_t last_message_ms;
    struct pawl_keepalive *leases; /* a hash table */
    /* The engine's own jobs, which are NULL until they are needed. */
    struct job *renewers[LEASE_GROUPS]; /* keepalive.c */
    struct job *subscription;           /* hold.c */
    struct job *detector;               /* watch.c */
};

/* The last user ends the thread. NULL is fine. */
void engine_release(struct engine *g);

/* ---- for the program's threads, without the mutex ------------------------ */

/* Returns a new job, with the mutex locked. Returns NULL and fails p with
 * PAWL_LIMIT if the engine cannot be started. */
void *job_open(struct pawl *p, const struct job_kind *kind);
/* Stops a job of job_open(). The last one may end the engine. */
void job_close(struct job *j);
void job_lock(const struct job *j);
void job_unlock(const struct job *j);
/* Returns -1 if the process has no descriptor left. */
int job_fd(struct job *j);
void job_copy_error(const struct job *j, char *text, size_t text_bytes);

/* ---- with the mutex ------------------------------------------------------ */

/* The job is zeroed and woken. It is a result (result.h), with an arena. */
void *job_new(struct engine *g, struct job *owner, const struct job_kind *kind);
/* The engine cancels the call of j, and frees j. NULL is fine for both. */
void job_stop(void *object);
void job_wake(struct job *j);
void job_close_fd(struct job *j);
/* Sets ready_ms, and wakes the owner. */
void job_set_ready(struct job *j, uint64_t at_ms);
/* As job_set_ready(), for a job that was to become ready in the future.
 * Returns false if that was too late: the descriptor has been readable. */
bool job_postpone_ready(struct job *j, uint64_t at_ms);
/* Is ready_ms READY_NOW? A time that has passed does not count. */
bool job_is_ready(const struct job *j);
/* Waits for job_is_ready(), and returns false if ms pass first. A negative ms
 * has no limit. Unless ms is 0, the mutex must be locked exactly once. */
bool job_await(struct job *j, int64_t ms);
/* Sets the outcome. With text NULL, it is that of the call that has just ended.
 */
void job_set_status(struct job *j, enum pawl_status st, const char *text);
/* Makes the outcome that of the program's call. */
enum pawl_status job_report(struct pawl *p, const struct job *j);

/* ---- for step() ---------------------------------------------------------- */

/* Replaces the time of the next step; NO_DEADLINE: none. */
void job_wake_at(struct job *j, uint64_t at_ms);
/* Starts the call, whose context is j. The message is borrowed until
 * on_reply(), which is followed by a step. */
void job_call(struct job *j, const struct request *r,
              void (*on_reply)(struct job *j, struct reply *reply));
/* Ends the call, if there is one. Its on_reply() gets PAWL_TIMEOUT. */
void job_cancel_call(struct job *j);

/* ---- watch.c ------------------------------------------------------------- */

/* Starts a watch of one key, with current_keys. It wakes its owner. */
struct pawl_watch *watch_key(struct job *owner, struct pawl_bytes key);

#endif
