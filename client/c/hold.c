/*
 * hold.c - acquires and holds locks, each with a dedicated lease, as
 * docs/internals/lock-protocol.md specifies.
 *
 *     WAITING ---> HOLDING ---> RELEASING ---> LEAVING ---> OVER
 *        |            '---- it was lost --------^ ^
 *        '-- a rejection, the deadline, a cancel -'
 *
 * A waiter is the job of one lock, from the request until the release.
 *
 * WAITING    grants a lease, queues its key, and starts again if either is lost
 * HOLDING    lasts until the application releases the lock, even after a loss
 * RELEASING  deletes the key
 * LEAVING    revokes the lease, so a delayed request cannot take the lock again
 * OVER       the status of the job has the outcome
 *
 * One further job, the subscription, keeps the stream Lock/Subscribe open. It
 * receives the reports (LockReport in pawl.proto), which say when a waiter's
 * key is granted the lock, and when it is deleted. Each stream begins with a
 * listing of all existing keys.
 */
#include "client/c/keepalive.h"

#include <ctype.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>

#include "proto/base/array.h"

#define TTL_S 10
/*
 * A request may outlast the lock's wait time by this long, so that its response
 * can arrive.
 */
#define GRACE_MS 1000
/* The timeout for revoking the lease after a failure. */
#define CLEANUP_MS 1000
/*
 * How often a wait with cancel_fd polls for its grant if the waiter could not
 * get a descriptor.
 */
#define NO_DESCRIPTOR_MS 100

/* The parts of a LockReport (pawl.proto) that a waiter needs. */
struct report {
    struct pawl_header header;
    int64_t token, holder_token;
    /* holds: the key holds the lock. ended: the key was deleted. */
    bool holds, ended;
    const char *reason; /* in the arena of the waiter */
};

struct pawl_waiter {
    struct job job;
    enum { WAITING, HOLDING, RELEASING, LEAVING, OVER } state;
    struct pawl_hold hold; /* its keepalive is the current lease, or NULL */
    int64_t ttl_s, delay_s;
    uint64_t deadline_ms; /* the end of the wait, or NO_DEADLINE */
    /* the application is cancelling the wait or releasing the lock */
    bool is_ending;
    uint64_t end_timeout_ms; /* the timeout for each call that doing so needs */
    /* The messages, which a running call borrows. */
    Pawl__V1__AcquireRequest acquire;
    Pawl__V1__ReleaseRequest release;
    /* These fields describe the key of the current lease. */
    struct pawl_lock_result *lock; /* NULL until Acquire has returned */
    int64_t first_token;           /* of the first Acquire response, or 0 */
    bool may_exist;                /* an Acquire may have put the key */
    bool is_granted; /* a server has reported that the key holds the lock */
    struct report *reports; /* from the current stream, oldest first */
    size_t n_reports;
};

struct subscription {
    struct job job;
    Pawl__V1__SubscribeRequest message;
    /*
     * The current stream has reported every key that existed at this revision.
     * It is 0 until that initial listing is complete.
     */
    int64_t listed_revision;
};

static void step_waiter(struct job *j);

/* Gives up the wait. text is as for job_set_status(). */
static void give_up(struct pawl_waiter *w, enum pawl_status st,
                    const char *text)
{
    ASSERT(w->state == WAITING || w->state == HOLDING);
    job_set_status(&w->job, st, text);
    w->state = LEAVING;
    job_wake(&w->job);
}

/* ---- the subscription ---------------------------------------------------- */

/* Returns the waiter of a lease, or NULL. k may be NULL. */
static struct pawl_waiter *waiter_of(const struct pawl_keepalive *k)
{
    struct job *j = k != nullptr ? k->job.owner : nullptr;
    bool is_waiter = j != nullptr && j->kind->step == step_waiter;

    return is_waiter ? (struct pawl_waiter *)j : nullptr;
}

/* A report may arrive before the response of Acquire, so it is stored until
 * check_key() can compare its token. */
static void store_report(struct engine *g, struct pawl_header header,
                         const Pawl__V1__LockReport *r)
{
    struct pawl_keepalive *k;
    struct pawl_waiter *w;

    HASH_FIND(hh, g->leases, &r->lease, sizeof(r->lease), k);
    w = waiter_of(k);
    if (w == nullptr) {
        return;
    }
    if (w->lock != nullptr && w->lock->token != r->token) {
        /*
         * A duplicate Acquire has put this key again, after the lock was
         * broken.
         */
        return;
    }
    ARRAY_APPEND(w->reports, w->n_reports,
                 (struct report){
                     .header = header,
                     .token = r->token,
                     .holder_token = r->holder_token,
                     .holds = r->holds,
                     .ended = r->ended,
                     .reason = r->ended ? result_bytes(w, r->reason).data : "",
                 });
    job_wake(&w->job);
}

/*
 * Each message after the initial listing confirms that the keys still exist.
 * The leases need an update only if the previous confirmation was older than
 * IDLE_TIMEOUT_MS, because only then can it have shortened their validity.
 */
static void record_confirmation(struct engine *g)
{
    uint64_t now_ms = clock_boot_ms();
    bool was_old =
        g->last_message_ms == 0 ||
        now_ms > g->last_message_ms + pawl_scaled_ms(g->p, IDLE_TIMEOUT_MS);

    g->last_message_ms = now_ms;
    if (!was_old) {
        return;
    }
    for (struct pawl_keepalive *k = g->leases; k != nullptr; k = k->hh.next) {
        if (k->has_lock_key) {
            keepalive_update(k);
        }
    }
}

static bool take_reports(void *context, const ProtobufCMessage *message)
{
    const Pawl__V1__SubscribeResponse *m = (const void *)message;
    struct subscription *s = context;
    struct engine *g = s->job.engine;

    job_lock(&s->job);
    for (size_t i = 0; i < m->n_reports; i++) {
        store_report(g, header_of(message), m->reports[i]);
    }
    if (m->listed_revision != 0) {
        s->listed_revision = m->listed_revision;
        /*
         * Each waiter now checks whether its key is missing from the listing.
         */
        for (struct pawl_keepalive *k = g->leases; k != nullptr;
             k = k->hh.next) {
            job_wake(k->job.owner);
        }
    }
    if (s->listed_revision != 0) {
        record_confirmation(g);
    }
    job_unlock(&s->job);
    return true;
}

static bool waits_for_report(const struct pawl_waiter *w)
{
    return w->state == WAITING && w->lock != nullptr && !w->is_granted;
}

/*
 * No lock is lost when the stream ends. But if the stream is rejected, a waiter
 * would never learn of its grant.
 */
static void on_subscription_end(struct job *j, struct reply *reply)
{
    ((struct subscription *)j)->listed_revision = 0;
    for (struct pawl_keepalive *k = j->engine->leases; k != nullptr;
         k = k->hh.next) {
        struct pawl_waiter *w = waiter_of(k);

        if (w == nullptr) {
            continue;
        }
        w->n_reports = 0;
        if (reply->status == PAWL_CLUSTER_ID_MISMATCH) {
            keepalive_end(k, reply->status, nullptr);
        } else if (!reply->is_transient && waits_for_report(w)) {
            give_up(w, reply->status, nullptr);
        }
    }
}

static void step_subscription(struct job *j)
{
    struct subscription *s = (struct subscription *)j;

    if (j->call == nullptr && j->engine->leases != nullptr) {
        pawl__v1__subscribe_request__init(&s->message);
        s->message.block = j->engine->last_lease >> LEASE_COUNTER_BITS;
        job_call(j,
                 &(struct request){REQUEST("/pawl.v1.Lock/Subscribe",
                                           &s->message, pawl__v1, subscribe),
                                   .retries_rejections = true,
                                   .is_stream = true, .take = take_reports},
                 on_subscription_end);
    }
}

static void subscribe(struct engine *g)
{
    static const struct job_kind kind = {sizeof(struct subscription),
                                         step_subscription, nullptr};

    if (g->subscription == nullptr) {
        g->subscription = job_new(g, nullptr, &kind);
    }
    job_wake(g->subscription);
}

/* ---- the key of a waiter or holder --------------------------------------- */

/* reason is "broken by ...", or "" if the key was simply deleted. */
static void lose_key(struct pawl_waiter *w, const char *reason)
{
    char text[PAWL_ERROR_BYTES];

    snprintf(text, sizeof(text), "it was %s", reason);
    for (char *c = text; *c != '\0'; c++) {
        /* Replace control characters, because an error is one line. */
        *c = iscntrl((unsigned char)*c) ? ' ' : *c;
    }
    keepalive_end(w->hold.keepalive, PAWL_LOST,
                  reason[0] != '\0' ? text : KEY_DELETED_ERROR);
}

/* Returns NULL if the current stream has not reported the waiter's key. */
static const struct report *newest_report(const struct pawl_waiter *w)
{
    for (size_t i = w->n_reports; i > 0; i--) {
        if (w->reports[i - 1].token == w->lock->token) {
            return &w->reports[i - 1];
        }
    }
    return nullptr;
}

/* Finds out from the reports whether the key was granted or deleted. */
static void check_key(struct pawl_waiter *w)
{
    const struct subscription *s =
        (struct subscription *)w->job.engine->subscription;
    const struct report *r = newest_report(w);

    ASSERT(s != nullptr); /* on_acquired() has started it */
    if (r == nullptr) {
        /*
         * A token is the revision that created the key. So the listing would
         * have included this key if it still existed.
         */
        if (w->lock->token <= s->listed_revision) {
            lose_key(w, "");
        }
    } else if (r->ended) {
        lose_key(w, r->reason);
    } else if (r->holds && !w->is_granted) {
        w->is_granted = true;
        w->lock->header = r->header; /* after the last holder's writes */
        w->lock->holder_token = r->holder_token;
    }
}

/* Frees the lease, and all that describes its key. Nothing is revoked. */
static void forget_lease(struct job *j)
{
    struct pawl_waiter *w = (struct pawl_waiter *)j;

    ASSERT(j->call == nullptr);
    job_stop(w->hold.keepalive);
    pawl_free(w->lock);
    free(w->reports);
    w->hold.keepalive = nullptr;
    w->lock = nullptr;
    w->first_token = 0;
    w->reports = nullptr;
    w->n_reports = 0;
    w->may_exist = false;
    w->is_granted = false;
}

/* ---- waiting ------------------------------------------------------------- */

/*
 * Returns the timeout for a lease grant or an Acquire: the remaining wait time
 * plus GRACE_MS, but at most the call timeout.
 */
static uint64_t request_timeout_ms(const struct pawl_waiter *w)
{
    const struct pawl *p = w->job.engine->p;
    uint64_t now_ms = clock_boot_ms();
    uint64_t left_ms = w->deadline_ms > now_ms ? w->deadline_ms - now_ms : 0;

    left_ms = MIN(left_ms, p->call_timeout_ms); /* or the sum could overflow */
    return MIN(left_ms + pawl_scaled_ms(p, GRACE_MS), p->call_timeout_ms);
}

static uint64_t cleanup_timeout_ms(const struct pawl_waiter *w)
{
    const struct pawl *p = w->job.engine->p;

    return MIN(pawl_scaled_ms(p, CLEANUP_MS),
               w->is_ending ? w->end_timeout_ms : p->call_timeout_ms);
}

/*
 * Returns true if the wait continues after this failure. A try_only request
 * continues only after the loss of its lease, which it replaces.
 */
static bool keeps_waiting(const struct pawl_waiter *w, enum pawl_status st,
                          bool is_transient)
{
    bool ends_try = w->acquire.try_only && st != PAWL_LOST;

    return is_transient && !ends_try && clock_boot_ms() < w->deadline_ms;
}

static struct pawl_lock_result *
lock_result(const Pawl__V1__AcquireResponse *from)
{
    struct pawl_lock_result *to = result_for(from, sizeof(*to));

    to->key = result_bytes(to, from->key);
    to->token = from->token;
    to->lease = from->lease;
    to->holder_token = from->holder_token;
    return to;
}

/* Fails a try_only request, with an error that names the current holder. */
static enum pawl_status lock_not_acquired(struct pawl *p, bool is_campaign,
                                          const Pawl__V1__AcquireResponse *r)
{
    return pawl_fail(p, PAWL_NOT_ACQUIRED, "%s by %.*s (token %" PRId64 ")",
                     is_campaign ? "leadership is held" : "the lock is held",
                     (int)r->holder.len,
                     r->holder.len > 0 ? (const char *)r->holder.data : "",
                     r->holder_token);
}

/* The response of Acquire has the key, and confirms that it exists. */
static void take_key(struct pawl_waiter *w, const Pawl__V1__AcquireResponse *r)
{
    struct pawl_keepalive *k = w->hold.keepalive;

    ASSERT(w->lock == nullptr);
    w->lock = lock_result(r);
    w->first_token = r->token;
    w->is_granted = r->acquired;
    k->has_lock_key = true;
    k->acquired_ms = clock_boot_ms();
    keepalive_update(k);
    subscribe(w->job.engine);
}

static void on_acquired(struct job *j, struct reply *reply)
{
    struct pawl_waiter *w = (struct pawl_waiter *)j;
    const Pawl__V1__AcquireResponse *r = reply->result; /* NULL: a failure */
    bool has_key = r != nullptr && r->token != 0;
    bool is_failed_try = r != nullptr && !r->acquired && w->acquire.try_only;

    if (has_key || reply->maybe_applied) {
        w->may_exist = true;
    }
    if (w->state != WAITING) {
        return;
    }
    if (r != nullptr && w->first_token != 0 && r->token != w->first_token) {
        /* A copy of this process may own the lease and its new key. */
        w->hold.keepalive->is_disowned = true;
        lose_key(w, "");
    } else if (is_failed_try) {
        give_up(w, lock_not_acquired(j->engine->p, w->acquire.campaign, r),
                nullptr);
    } else if (r != nullptr) {
        take_key(w, r);
    } else if (reply->status == PAWL_LOST || reply->cause == CAUSE_NO_LEASE) {
        keepalive_end(w->hold.keepalive, PAWL_LOST, nullptr);
    } else if (!keeps_waiting(w, reply->status, reply->is_transient)) {
        give_up(w, reply->status, nullptr);
    }
}

static void send_acquire(struct pawl_waiter *w, const struct pawl_keepalive *k)
{
    w->acquire.lease = k->lease;
    job_call(&w->job,
             &(struct request){REQUEST("/pawl.v1.Lock/Acquire", &w->acquire,
                                       pawl__v1, acquire),
                               .retries_rejections = !w->acquire.try_only,
                               .timeout_ms = request_timeout_ms(w),
                               .convert = message_convert},
             on_acquired);
}

static void begin_hold(struct pawl_waiter *w)
{
    ASSERT(w->state == WAITING);
    ASSERT(w->is_granted);
    w->state = HOLDING;
    w->hold.keepalive->is_relied_on = true;
    w->lock->ttl_s = (int64_t)w->hold.keepalive->ttl_ms / 1000;
    w->lock->delay_s = w->delay_s;
    w->hold.lock = w->lock;
    w->hold.fence = (struct pawl_fence){w->lock->key, w->lock->token};
    job_set_ready(&w->job, READY_NOW);
}

/*
 * The lease is lost. Unless that ends the wait, revoke and forget the lease, so
 * that a later step grants a new one.
 */
static void replace_lease(struct pawl_waiter *w, struct pawl_keepalive *k)
{
    ASSERT(k->state >= LEASE_ENDED);
    if (k->state == LEASE_ENDED &&
        !keeps_waiting(w, k->job.status, k->is_replaceable)) {
        give_up(w, k->job.status, k->job.error);
        w->job.symptoms = k->job.symptoms;
    } else if (keepalive_revoke(k, cleanup_timeout_ms(w))) {
        w->job.backoff_ms = k->job.backoff_ms;
        forget_lease(&w->job);
        job_wake(&w->job);
    }
}

/* Is the last confirmation of the key about to expire? Each renewal wakes the
 * waiter. */
static bool needs_confirmation(const struct pawl_keepalive *k)
{
    return keepalive_confirmed_until_ms(k) < clock_boot_ms() + k->ttl_ms / 3;
}

/* The key is in the queue, and its lease is being renewed. */
static void wait_for_grant(struct pawl_waiter *w, struct pawl_keepalive *k)
{
    /*
     * A grant may be old. If the lease is about to expire, wait for a renewal
     * before trusting the grant.
     */
    bool trusts_grant =
        w->is_granted && pawl_keepalive_remaining_ms(k) >= k->ttl_ms / 3;

    if (trusts_grant) {
        begin_hold(w);
    } else if (clock_boot_ms() >= w->deadline_ms) {
        give_up(w, PAWL_NOT_ACQUIRED, "pawl: timed out waiting for the lock");
    } else if (needs_confirmation(k)) {
        /* While no reports arrive, only another Acquire can show a grant. */
        pawl_free(w->lock);
        w->lock = nullptr;
        job_wake(&w->job);
    } else {
        if (w->is_granted && k->due_ms <= clock_boot_ms()) {
            /* The timer of the lease is late if the machine has slept. */
            keepalive_wake_renewer(k);
        }
        job_wake_at(&w->job, w->deadline_ms);
    }
}

/*
 * Requests the first thing that the waiter does not have yet: a lease, a key,
 * or the grant.
 */
static void continue_waiting(struct pawl_waiter *w)
{
    struct pawl_keepalive *k = w->hold.keepalive;
    bool retries_rejections = !w->acquire.try_only;

    if (w->is_ending) {
        give_up(w, PAWL_TIMEOUT, "interrupted");
    } else if (k == nullptr) {
        w->hold.keepalive =
            keepalive_grant(&w->job, w->ttl_s, w->delay_s,
                            request_timeout_ms(w), retries_rejections);
    } else if (w->job.call != nullptr || k->state == LEASE_GRANTING) {
        return; /* the reply wakes the waiter */
    } else if (k->state != LEASE_RENEWING) {
        replace_lease(w, k);
    } else if (w->lock == nullptr) {
        send_acquire(w, k);
    } else {
        wait_for_grant(w, k);
    }
}

/* ---- releasing and revoking ---------------------------------------------- */

static void on_released(struct job *j, struct reply *reply)
{
    struct pawl_waiter *w = (struct pawl_waiter *)j;

    ASSERT(w->state == RELEASING);
    job_set_status(j, reply->status, nullptr);
    w->state = reply->status == PAWL_OK ? LEAVING : OVER;
}

static void end_lost_hold(struct pawl_waiter *w)
{
    char why[PAWL_ERROR_BYTES];

    pawl_keepalive_error(w->hold.keepalive, why, sizeof(why));
    give_up(
        w, pawl_fail(w->job.engine->p, PAWL_LOST, "the lock was lost: %s", why),
        nullptr);
    w->may_exist = false; /* a failed revoke must not hide the loss */
    if (w->delay_s > 0) {
        w->state = OVER; /* a revoke would skip the lock-delay */
    }
}

/*
 * The lock is released before the lease is revoked, because the revoke may be
 * denied: it needs permission for all keys that the application has attached to
 * the lease.
 */
static void end_hold(struct pawl_waiter *w)
{
    ASSERT(w->state == HOLDING);
    ASSERT(w->lock != nullptr);
    job_cancel_call(&w->job);
    if (pawl_keepalive_status(w->hold.keepalive) == PAWL_LOST) {
        end_lost_hold(w);
        return;
    }
    w->state = RELEASING;
    keepalive_end(w->hold.keepalive, PAWL_LOST, "the lock was released");
    pawl__v1__release_request__init(&w->release);
    w->release.key = bytes_to(w->lock->key);
    w->release.token = w->lock->token;
    job_call(&w->job,
             &(struct request){REQUEST("/pawl.v1.Lock/Release", &w->release,
                                       pawl__v1, release),
                               .has_effect = true,
                               .timeout_ms = w->end_timeout_ms},
             on_released);
}

/* The revoke has failed, so the key may stay until its lease expires. */
static void report_lease_left(struct pawl_waiter *w)
{
    struct job *j = &w->job;
    enum pawl_status st =
        pawl_fail(j->engine->p, PAWL_MAYBE_APPLIED,
                  "maybe applied: the lease may not have been revoked (%s): %s",
                  j->status == PAWL_OK ? "the lock was released" : j->error,
                  w->hold.keepalive->job.error);

    job_set_status(j, st, nullptr);
}

static void leave(struct pawl_waiter *w)
{
    struct pawl_keepalive *k = w->hold.keepalive;
    struct job *j = &w->job;
    bool is_released = j->status == PAWL_OK;
    uint64_t timeout_ms =
        is_released ? w->end_timeout_ms : cleanup_timeout_ms(w);
    bool has_revoke_failed;

    job_cancel_call(j);
    if (k != nullptr && !keepalive_revoke(k, timeout_ms)) {
        return; /* the lease wakes the waiter when the revoke has ended */
    }
    w->state = OVER;
    has_revoke_failed = k != nullptr && k->job.status != PAWL_OK;
    if (has_revoke_failed && w->may_exist &&
        j->status != PAWL_CLUSTER_ID_MISMATCH) {
        report_lease_left(w);
    }
}

static void step_waiter(struct job *j)
{
    struct pawl_waiter *w = (struct pawl_waiter *)j;
    bool has_live_key =
        w->lock != nullptr && w->hold.keepalive->state == LEASE_RENEWING;

    if (has_live_key && j->call == nullptr) {
        check_key(w);
    }
    if (w->state == WAITING) {
        continue_waiting(w);
    } else if (w->state == HOLDING && w->is_ending) {
        end_hold(w);
    } else if (w->state == LEAVING) {
        leave(w);
    }
    if (w->state == OVER && !job_is_ready(j)) {
        job_set_ready(j, READY_NOW);
    }
}

/* ---- the public functions ------------------------------------------------ */

/* Returns the error for an option that is invalid or has no effect, or NULL. */
static const char *check_options(const struct pawl_lock_options *o,
                                 bool is_campaign)
{
    if (o->ttl_s < 0 || o->delay_s < 0) {
        return "ttl_s and delay_s must not be negative";
    }
    if (o->delay_s > INT64_MAX / 2 - o->ttl_s) {
        return "ttl_s and delay_s are too large";
    }
    if (o->try_only && o->wait_ms != 0) {
        return "try_only cannot be used with wait_ms";
    }
    if (is_campaign && o->owner.size > 0) {
        return "owner cannot be set for a campaign, whose key stores the "
               "candidate's value";
    }
    return o->cancel_fd != nullptr ? "cancel_fd cannot be used with a waiter"
                                   : nullptr;
}

/* Starts a waiter. value is NULL unless it campaigns in an election. */
static enum pawl_status start(struct pawl *p, struct pawl_bytes name,
                              const struct pawl_bytes *value,
                              const struct pawl_lock_options *options,
                              struct pawl_waiter **waiter)
{
    static const struct job_kind kind = {sizeof(struct pawl_waiter),
                                         step_waiter, forget_lease};
    struct pawl_lock_options o;
    struct pawl_waiter *w;
    const char *error;

    *waiter = nullptr;
    options_copy(&o, sizeof(o), options);
    error = check_options(&o, value != nullptr);
    if (error != nullptr) {
        return pawl_fail(p, PAWL_INVALID, "%s", error);
    }
    w = job_open(p, &kind);
    if (w == nullptr) {
        return PAWL_LIMIT_EXCEEDED;
    }
    *waiter = w;
    pawl__v1__acquire_request__init(&w->acquire);
    w->acquire.name = bytes_to(result_bytes(w, bytes_to(name)));
    w->acquire.value = bytes_to(
        result_bytes(w, bytes_to(value != nullptr ? *value : o.owner)));
    w->acquire.campaign = value != nullptr;
    w->acquire.shared = o.shared;
    w->acquire.permits = o.permits;
    w->acquire.try_only = o.try_only;
    w->acquire.queue_only = !o.try_only;
    w->ttl_s = o.ttl_s > 0 ? o.ttl_s : TTL_S;
    w->delay_s = o.delay_s;
    w->deadline_ms =
        o.wait_ms <= 0 ? NO_DEADLINE : clock_boot_ms() + (uint64_t)o.wait_ms;
    job_unlock(&w->job);
    return PAWL_OK;
}

enum pawl_status pawl_lock_hold_start(struct pawl *p, struct pawl_bytes name,
                                      const struct pawl_lock_options *options,
                                      struct pawl_waiter **waiter)
{
    return start(p, name, nullptr, options, waiter);
}

enum pawl_status pawl_election_hold_start(
    struct pawl *p, struct pawl_bytes name, struct pawl_bytes value,
    const struct pawl_lock_options *options, struct pawl_waiter **waiter)
{
    return start(p, name, &value, options, waiter);
}

int pawl_waiter_fd(struct pawl_waiter *w)
{
    return job_fd(&w->job);
}

bool pawl_waiter_wait(struct pawl_waiter *w, int64_t wait_ms)
{
    bool is_over;

    job_lock(&w->job);
    is_over = job_await(&w->job, wait_ms);
    job_unlock(&w->job);
    return is_over;
}

/* Cancels the wait or releases the lock, unlocks the mutex, and frees w. */
static enum pawl_status finish(struct pawl *p, struct pawl_waiter *w)
{
    enum pawl_status st;

    w->is_ending = true;
    w->end_timeout_ms = p->call_timeout_ms;
    job_wake(&w->job);
    (void)job_await(&w->job, WAIT_FOREVER); /* each call has a timeout */
    st = job_report(p, &w->job);
    job_unlock(&w->job);
    job_close(&w->job);
    return st;
}

enum pawl_status pawl_waiter_finish(struct pawl *p, struct pawl_waiter *w,
                                    struct pawl_hold **hold)
{
    job_lock(&w->job);
    *hold = w->state == HOLDING ? &w->hold : nullptr;
    if (*hold == nullptr) {
        return finish(p, w);
    }
    job_close_fd(&w->job);
    w->job.ready_ms = READY_NEVER; /* until the release is over */
    job_unlock(&w->job);
    return pawl_succeed(p);
}

/* Waits until the wait is over, or until cancel_fd is readable. */
static void wait_or_cancel(struct pawl_waiter *w, int cancel_fd)
{
    enum { CANCEL, WAITER };
    struct pollfd fds[] = {[CANCEL] = {cancel_fd, POLLIN, 0},
                           [WAITER] = {-1, POLLIN, 0}};

    while (!pawl_waiter_wait(w, 0) && fds[CANCEL].revents == 0) {
        fds[WAITER].fd = pawl_waiter_fd(w);
        /* After a signal, the loop polls again. */
        (void)poll(fds, ARRAY_LENGTH(fds),
                   fds[WAITER].fd >= 0 ? -1 : NO_DESCRIPTOR_MS);
    }
}

static enum pawl_status wait_for(struct pawl *p, struct pawl_bytes name,
                                 const struct pawl_bytes *value,
                                 const struct pawl_lock_options *options,
                                 struct pawl_hold **hold)
{
    struct pawl_lock_options o;
    struct pawl_waiter *w;
    enum pawl_status st;
    int cancel_fd;

    *hold = nullptr;
    options_copy(&o, sizeof(o), options);
    cancel_fd = o.cancel_fd != nullptr ? *o.cancel_fd : -1;
    o.cancel_fd = nullptr;
    st = start(p, name, value, &o, &w);
    if (w == nullptr) {
        return st;
    }
    if (cancel_fd >= 0) {
        wait_or_cancel(w, cancel_fd);
    } else {
        (void)pawl_waiter_wait(w, WAIT_FOREVER); /* it has its own deadline */
    }
    return pawl_waiter_finish(p, w, hold);
}

enum pawl_status pawl_lock_hold(struct pawl *p, struct pawl_bytes name,
                                const struct pawl_lock_options *options,
                                struct pawl_hold **hold)
{
    return wait_for(p, name, nullptr, options, hold);
}

enum pawl_status pawl_election_hold(struct pawl *p, struct pawl_bytes name,
                                    struct pawl_bytes value,
                                    const struct pawl_lock_options *options,
                                    struct pawl_hold **hold)
{
    return wait_for(p, name, &value, options, hold);
}

enum pawl_status pawl_hold_release(struct pawl *p, struct pawl_hold *hold)
{
    struct pawl_waiter *w;

    if (hold == nullptr) {
        return PAWL_OK;
    }
    w = CONTAINER_OF(hold, struct pawl_waiter, hold);
    job_lock(&w->job);
    return finish(p, w);
}
