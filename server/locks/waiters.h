/*
 * waiters.h - calls that wait for a lock, on the member that received them.
 * They come from pawl.v1.Lock, etcd's Lock and etcd's Election; a campaign is a
 * request for the lock, with a value. So the calls of all three services
 * exclude each other. The lock queue is in the store (server/state/lock.h).
 *
 * waiter_start() proposes the call's key. options.respond() sends the response
 * when the key holds the lock, or when the request has failed. Main thread.
 */
#ifndef PAWL_WAITERS_H
#define PAWL_WAITERS_H

#include "server/request/service.h"
#include "server/state/lock.h"

/*
 * Searching the store for a name or key costs one unit of work (task.h) for
 * each LOCK_SEARCH_UNIT_BYTES of its length, because it is compared many times.
 */
#define LOCK_SEARCH_UNIT_BYTES 128

struct waiters;

/*
 * The result of a lock request. Its pointers are valid during respond() only.
 */
struct waiter_outcome {
    enum status status;
    const char *text; /* more details than status_text(), or NULL */
    /* Only try_only and queue_only can give ST_OK without the lock. */
    bool acquired;
    struct slice name;
    struct slice key; /* key, token and ttl_s are set if the key stays */
    int64_t token;    /* the fencing token: the key's create_revision */
    int64_t lease, ttl_s;
    /* The store's revision after LockAcquire was applied. */
    int64_t queued_revision;
    struct lock_state holder; /* set with a grant, and for try_only */
};

struct waiter_options {
    struct slice name; /* name and value are copied */
    /* With 0, the server grants a lease of 60 s, and does not renew it while
     * the call waits (LCK6, ELE8). */
    int64_t lease;
    bool try_only;       /* do not wait, and leave no key that waits */
    bool queue_only;     /* do not wait; the key stays however the call ends */
    bool after_all_keys; /* etcd's rule: wait for all older keys below NAME/,
                            not only for those of the lock */
    bool campaign;       /* write value to the key, even if the key exists */
    /* The key's value, which encodes the lock mode (lock.h). */
    struct slice value;
    /* This function must end the call. */
    void (*respond)(struct rpc_call *c, const struct waiter_outcome *o);
};

/* Sets *n to the number of calls that wait on this member, and returns for how
 * long the oldest of them, or the oldest waiting key, has waited. */
uint64_t waiters_oldest_ms(const struct waiters *ws, size_t *n);

/* For the simulator: visits the waiters that will not be checked again before
 * their queue changes. */
typedef void waiter_visit(void *context, const struct waiter_options *options,
                          struct slice key, int64_t token);
void waiters_each_waiting(const struct waiters *ws, waiter_visit *visit,
                          void *context);

/* Starts to wait. The on_close of the method must be waiter_closed(). */
void waiter_start(struct waiters *ws, struct rpc_call *c,
                  const struct waiter_options *options);
/* As waiter_start(), for etcd's services: it checks the request and sets
 * after_all_keys. */
void waiter_start_as_etcd(struct waiters *ws, struct rpc_call *c,
                          const struct waiter_options *options);
void waiter_closed(struct rpc_call *c);

/*
 * An observer of a lock has its check() called soon after a key below NAME/ has
 * changed. One call may cover several changes. check() is called only while the
 * state is settled (server/request/read.h), and returns its units of work
 * (task.h). It may end its own observer.
 */
struct lock_observer {
    size_t (*check)(struct lock_observer *o, const struct lock_state *ls);
    /* The rest belongs to waiters.c. */
    TAILQ_ENTRY(lock_observer) link;
    struct waiters *waiters;
    struct lock_queue *queue; /* NULL while it does not observe */
    /* The queue's n_changes at this observer's last check. */
    uint64_t n_changes;
    bool is_waiter;
};

void waiters_observe(struct waiters *ws, struct slice name,
                     struct lock_observer *o);
void waiters_unobserve(struct lock_observer *o); /* may be called twice */
/* Schedules a check of o, even if nothing has changed. */
void waiters_check_soon(struct lock_observer *o);

/*
 * Sets *pair to the key-value pair with the lowest create_revision of all keys
 * below NAME/. By etcd's rule, that is the holder or leader. Returns false if
 * there is no such key.
 */
bool waiters_oldest_key(const struct service *s, struct slice name,
                        struct kv_change *pair);

/* Returns true while no lock may be granted, because a holder that a recovery
 * has forgotten may still be working. */
bool waiters_are_paused(const struct service *s);

/* Returns true if the user of the call may read the queue of this lock. */
bool waiters_may_read(struct rpc_call *c, struct slice name);

struct waiters *waiters_new(struct service *s);
void waiters_free(struct waiters *ws);
bool waiters_iteration(struct waiters *ws); /* see api_iteration() */
void waiters_tick(struct waiters *ws);
void waiters_ping_idle(struct waiters *ws); /* see rpc_call_ping_idle() */
/* True if there is any waiter. */
bool waiters_need_in_sync(const struct waiters *ws);
/* Fails all pending lock requests, because this member is stale. */
void waiters_fail_all(struct waiters *ws);

#endif
