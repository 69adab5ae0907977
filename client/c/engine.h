/*
 * engine.h - the one thread that does all background work of a handle.
 *
 * Keepalives, holds, watches and registrations are entries of the engine. An
 * entry has a function step(), which looks at its state and starts the next
 * call. Whoever changes that state wakes the entry.
 *
 * An entry may own others, as a hold owns its lease. It is woken when they
 * change, and stops them when it is freed.
 *
 * An entry is *ready* when it has something for the program: a grant, an event
 * or the loss of a lease. The program waits for that with entry_await(), or on
 * a descriptor. A lease is set to become ready at a future time, its expiry.
 *
 * One recursive mutex protects all entries. The engine holds it during step()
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

#define WAIT_FOREVER (-1) /* for entry_await() */

struct entry;

struct entry_kind {
    size_t size; /* of a struct that begins with a struct entry */
    /* A step may also run when nothing has changed. */
    void (*step)(struct entry *e);
    /* Frees what the entry owns, after its call has ended. May be NULL. */
    void (*release)(struct entry *e);
};

struct entry {
    const struct entry_kind *kind;
    struct engine *engine;
    struct entry *owner;     /* NULL: the program or the engine */
    TAILQ_ENTRY(entry) link; /* in engine->woken */
    bool is_woken;           /* it is in engine->woken, or is being freed */
    bool is_stopped;         /* it gets no further step or reply */
    struct timer timer;      /* for entry_wake_at() */
    /* An entry has at most one call at a time. */
    struct call *call; /* NULL: none is running */
    struct request request;
    void (*on_reply)(struct entry *e, struct reply *reply);
    uint64_t pause_ms; /* the pause before the next call */
    /* What the program sees. */
    enum pawl_status status;
    char *error;       /* never NULL; with PAWL_OK, a failure that may pass */
    unsigned symptoms; /* of that error; see cause.h */
    uint64_t ready_ms; /* when the entry becomes ready, and fd readable */
    int fd;            /* a timerfd; -1 until the program asks for it */
    pthread_cond_t changed; /* signalled when ready_ms is set */
};

struct engine {
    struct pawl *p; /* a clone, which only the thread uses */
    pthread_t thread;
    pthread_mutex_t mutex;
    size_t n_users;            /* the handle, and the entries of the program */
    TAILQ_HEAD(, entry) woken; /* the entries that wait for their step */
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
    /* The engine's own entries, which are NULL until they are needed. */
    struct entry *renewers[LEASE_GROUPS]; /* keepalive.c */
    struct entry *subscription;           /* hold.c */
    struct entry *detector;               /* watch.c */
};

/* The last user ends the thread. NULL is fine. */
void engine_release(struct engine *g);

/* ---- for the program's threads, without the mutex ------------------------ */

/* Returns a new entry, with the mutex locked. Returns NULL and fails p with
 * PAWL_LIMIT if the engine cannot be started. */
void *entry_open(struct pawl *p, const struct entry_kind *kind);
/* Stops an entry of entry_open(). The last one may end the engine. */
void entry_close(struct entry *e);
void entry_lock(const struct entry *e);
void entry_unlock(const struct entry *e);
/* Returns -1 if the process has no descriptor left. */
int entry_fd(struct entry *e);
void entry_copy_error(const struct entry *e, char *text, size_t text_bytes);

/* ---- with the mutex ------------------------------------------------------ */

/* The entry is zeroed and woken. It is a result (result.h), with an arena. */
void *entry_new(struct engine *g, struct entry *owner,
                const struct entry_kind *kind);
/* The engine cancels the call of e, and frees e. NULL is fine for both. */
void entry_stop(void *entry);
void entry_wake(struct entry *e);
void entry_close_fd(struct entry *e);
/* Sets ready_ms, and wakes the owner. */
void entry_set_ready(struct entry *e, uint64_t at_ms);
/* As entry_set_ready(), for an entry that was to become ready in the future.
 * Returns false if that was too late: the descriptor has been readable. */
bool entry_postpone_ready(struct entry *e, uint64_t at_ms);
/* Is ready_ms READY_NOW? A time that has passed does not count. */
bool entry_is_ready(const struct entry *e);
/* Waits for entry_is_ready(), and returns false if ms pass first. A negative ms
 * has no limit. Unless ms is 0, the mutex must be locked exactly once. */
bool entry_await(struct entry *e, int64_t ms);
/* Sets the outcome. With text NULL, it is that of the call that has just ended.
 */
void entry_set_status(struct entry *e, enum pawl_status st, const char *text);
/* Makes the outcome that of the program's call. */
enum pawl_status entry_report(struct pawl *p, const struct entry *e);

/* ---- for step() ---------------------------------------------------------- */

/* Replaces the time of the next step; NO_DEADLINE: none. */
void entry_wake_at(struct entry *e, uint64_t at_ms);
/* Starts the call, whose context is e. The message is borrowed until
 * on_reply(), which is followed by a step. */
void entry_call(struct entry *e, const struct request *r,
                void (*on_reply)(struct entry *e, struct reply *reply));
/* Ends the call, if there is one. Its on_reply() gets PAWL_TIMEOUT. */
void entry_cancel_call(struct entry *e);

/* ---- watch.c ------------------------------------------------------------- */

/* Starts a watch of one key, with current_keys. It wakes its owner. */
struct pawl_watch *watch_key(struct entry *owner, struct pawl_bytes key);

#endif
