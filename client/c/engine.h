/*
 * engine.h - the one thread that does all background work of a handle.
 *
 * Keepalives, holds, watches and registrations are entries of the engine. An
 * entry has a function step(), which looks at its state and starts the next
 * call. Whoever changes that state wakes the entry.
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

struct entry;

struct entry_kind {
    size_t size; /* of a struct that begins with a struct entry */
    void (*step)(struct entry *e);
    void (*release)(struct entry *e); /* may be NULL */
};

struct entry {
    const struct entry_kind *kind;
    struct engine *engine;
    struct entry *owner;     /* NULL: the program or the engine */
    TAILQ_ENTRY(entry) link; /* in engine->woken */
    bool is_woken, is_stopped;
    struct timer timer;
    /* The running call, or NULL; and the pause before the next one. */
    struct call *call;
    struct request request;
    void (*on_reply)(struct entry *e, struct reply *reply);
    uint64_t pause_ms;
    /* What the program sees. */
    enum pawl_status status;
    char *error;
    unsigned symptoms;
    uint64_t ready_ms; /* when fd becomes readable; 0: never */
    int fd;            /* a timerfd; -1 until the program asks for it */
    pthread_cond_t changed;
};

struct engine {
    struct pawl *p; /* a clone, which only the thread uses */
    pthread_t thread;
    pthread_mutex_t mutex;
    size_t n_users; /* the handle, and the entries of the program */
    TAILQ_HEAD(, entry) woken;
    int wake_fd; /* an eventfd */
    /* The endpoint that a call of the program has just found silent, or NULL.
     */
    struct silence *silent;
    bool has_ended;
    _Atomic bool has_failed; /* its endpoints differ, so each call fails */
    int64_t last_lease;      /* the id that was chosen last */
    /* The last message of a Follow stream whose list was complete. */
    uint64_t followed_ms;
    struct pawl_keepalive *leases; /* a hash table */
    /* These entries are NULL until they are needed. */
    struct entry *renewers[LEASE_GROUPS], *follower, *detector;
};

/* The last user ends the thread. NULL is fine. */
void engine_release(struct engine *g);

/* ---- for the program's threads, without the mutex ------------------------ */

/* Returns a new entry, with the mutex locked. Returns NULL and fails p with
 * PAWL_LIMIT if the engine cannot be started. */
void *entry_open(struct pawl *p, const struct entry_kind *kind);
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
/* Sets ready_ms, and wakes the owner. Returns false if the timer of the
 * descriptor was not running. */
bool entry_set_ready(struct entry *e, uint64_t at_ms);
#define READY_NOW 1
/* Waits for READY_NOW, or without a limit if ms is -1. Returns false after ms.
 */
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
