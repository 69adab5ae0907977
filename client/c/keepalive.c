/*
 * keepalive.c - the leases of an engine, and the jobs that renew them.
 *
 * Leases whose TTLs differ by less than a factor of two form a group, and share
 * a renewer, the job that renews them in batches. So a short TTL does not
 * shorten the timeout for renewing a long one, and does not wait for that
 * renewal.
 *
 * A lease is valid for one TTL from when its grant or renewal was sent. Its
 * loss is reported in time even if the engine does not get to run: each query
 * reads the clock, and the descriptor is a kernel timer that also counts while
 * the machine sleeps.
 */
#include "client/c/keepalive.h"

#include <stdio.h>
#include <time.h>

#define BATCH_MAX 1000 /* the maximum number of leases in one renewal */
/*
 * The first group has the TTLs below this bound; each further group doubles the
 * bound.
 */
#define FIRST_GROUP_MS 2000
/* The TTL of a lease about which a renewal response says nothing. */
#define TTL_UNKNOWN (-1)
#define EXPIRED_ERROR "the lease could not be renewed within its TTL"
#define UNCONFIRMED_ERROR                                                      \
    "no server has recently confirmed that the lock's key exists"

struct renewer {
    struct job job;
    Pawl__V1__RenewRequest message;
    int64_t leases[BATCH_MAX];
    uint64_t sent_ms; /* when the last attempt began */
    /* The server is etcd, which renews only one lease per call. */
    bool is_etcd;
    Etcdserverpb__LeaseKeepAliveRequest single;
};

void keepalive_end(struct pawl_keepalive *k, enum pawl_status st,
                   const char *text)
{
    if (k->state < LEASE_ENDED) {
        k->state = LEASE_ENDED;
        k->is_replaceable = st == PAWL_LOST;
        job_set_status(&k->job, st, text);
        job_set_ready(&k->job, READY_NOW);
    }
}

/* Why the lease is lost when ready_ms has passed. */
static const char *expiry_reason(const struct pawl_keepalive *k)
{
    if (k->lacks_confirmation && k->state == LEASE_RENEWING) {
        return UNCONFIRMED_ERROR;
    }
    return k->job.error[0] != '\0' ? k->job.error : EXPIRED_ERROR;
}

uint64_t keepalive_confirmed_until_ms(const struct pawl_keepalive *k)
{
    const struct engine *g = k->job.engine;

    return MAX(k->acquired_ms, g->last_message_ms) + k->ttl_ms +
           pawl_scaled_ms(g->p, IDLE_TIMEOUT_MS);
}

/*
 * Sets the time at which the lease counts as lost to until_ms. Returns false if
 * it is too late for that: a loss that the application may have seen is final.
 */
static bool move_loss(struct pawl_keepalive *k, uint64_t until_ms)
{
    bool is_in_time;

    if (k->is_relied_on && pawl_keepalive_remaining_ms(k) == 0) {
        return false;
    }
    k->lacks_confirmation = until_ms < k->valid_ms;
    /* The descriptor may have become readable since the clock was read. */
    is_in_time = job_postpone_ready(&k->job, until_ms);
    return is_in_time || !k->is_relied_on;
}

void keepalive_update(struct pawl_keepalive *k)
{
    uint64_t until_ms = k->valid_ms;

    if (k->state != LEASE_RENEWING) {
        return;
    }
    if (k->has_lock_key) {
        until_ms = MIN(until_ms, keepalive_confirmed_until_ms(k));
    }
    if (!move_loss(k, until_ms)) {
        keepalive_end(k, PAWL_LOST, expiry_reason(k));
    }
    job_wake(&k->job);
}

/*
 * Records that a server confirmed ttl_s for a request that was sent at sent_ms.
 */
static void set_valid(struct pawl_keepalive *k, uint64_t sent_ms, int64_t ttl_s)
{
    ASSERT(k->state == LEASE_RENEWING);
    k->ttl_ms = (uint64_t)(ttl_s > k->delay_s ? ttl_s - k->delay_s : 1) * 1000;
    k->due_ms = sent_ms + k->ttl_ms / 3;
    k->valid_ms = sent_ms + k->ttl_ms;
    job_set_status(&k->job, PAWL_OK, "");
    keepalive_update(k);
}

/* ---- renewals ------------------------------------------------------------ */

/* Returns the engine's pointer to the renewer of the lease's group. */
static struct job **renewer_of(const struct pawl_keepalive *k)
{
    uint64_t group_end_ms = FIRST_GROUP_MS;
    size_t group = 0;

    while (group + 1 < LEASE_GROUPS && k->ttl_ms >= group_end_ms) {
        group_end_ms *= 2;
        group++;
    }
    return &k->job.engine->renewers[group];
}

static bool renews(const struct renewer *r, const struct pawl_keepalive *k)
{
    return k->state == LEASE_RENEWING && *renewer_of(k) == &r->job;
}

static int compare_due(const struct pawl_keepalive *a,
                       const struct pawl_keepalive *b)
{
    return (a->due_ms > b->due_ms) - (a->due_ms < b->due_ms);
}

/*
 * Builds the request for one attempt of a renewal, with the most urgent leases.
 * It also takes those that are due soon, to batch them into few calls.
 */
static void choose_leases(void *context)
{
    struct renewer *r = context;
    struct engine *g = r->job.engine;
    size_t n = 0, n_max = r->is_etcd ? 1 : BATCH_MAX;

    r->sent_ms = clock_boot_ms();
    job_lock(&r->job);
    HASH_SORT(g->leases, compare_due);
    for (struct pawl_keepalive *k = g->leases; k != nullptr; k = k->hh.next) {
        bool is_due_soon = k->due_ms <= r->sent_ms + k->ttl_ms / 6;

        if (!renews(r, k)) {
            continue;
        }
        k->is_in_renewal = is_due_soon && n < n_max;
        if (k->is_in_renewal) {
            k->place = n;
            r->leases[n++] = k->lease;
        }
    }
    job_unlock(&r->job);
    pawl__v1__renew_request__init(&r->message);
    r->message.leases = r->leases;
    r->message.n_leases = n;
    etcdserverpb__lease_keep_alive_request__init(&r->single);
    r->single.id = r->leases[0];
}

/*
 * Returns the new TTL of the lease, 0 if it no longer exists, or a negative
 * number if the response does not show either.
 */
static int64_t ttl_in_response(const struct renewer *r,
                               const struct pawl_keepalive *k,
                               const void *response)
{
    const Etcdserverpb__LeaseKeepAliveResponse *one = response;
    const Pawl__V1__RenewResponse *all = response;

    if (r->is_etcd) {
        return MAX(one->ttl, 0);
    }
    return k->place < all->n_ttls ? all->ttls[k->place] : TTL_UNKNOWN;
}

static void take_ttl(const struct renewer *r, struct pawl_keepalive *k,
                     const void *response)
{
    int64_t ttl_s = ttl_in_response(r, k, response);

    ASSERT(k->is_in_renewal);
    k->is_in_renewal = false; /* a different TTL may move it to another group */
    if (ttl_s > 0) {
        set_valid(k, r->sent_ms, ttl_s);
    } else if (ttl_s == 0) {
        keepalive_end(k, PAWL_LOST, status_text(ST_LEASE_NOT_FOUND));
    } else {
        k->due_ms = clock_boot_ms() + retry_renewal_delay_ms(k->ttl_ms);
        job_set_status(&k->job, PAWL_OK,
                       "the server has not confirmed the lease renewal");
        job_wake(&k->job);
    }
}

static void on_renewed(struct job *j, struct reply *reply)
{
    struct renewer *r = (struct renewer *)j;
    bool lacks_method =
        reply->status == PAWL_UNSUPPORTED && !reply->is_transient;

    for (struct pawl_keepalive *k = j->engine->leases; k != nullptr;
         k = k->hh.next) {
        if (k->state != LEASE_RENEWING) {
            continue;
        }
        if (reply->status == PAWL_CLUSTER_ID_MISMATCH) {
            /* That cluster may give the lease's locks to other clients. */
            keepalive_end(k, reply->status, nullptr);
        } else if (!renews(r, k)) {
            continue;
        } else if (reply->status == PAWL_OK && k->is_in_renewal) {
            take_ttl(r, k, reply->result);
        } else if (reply->status != PAWL_OK && k->due_ms <= clock_boot_ms()) {
            /* The lease is still valid, but the program can read the error. */
            job_set_status(&k->job, PAWL_OK, nullptr);
        }
    }
    if (lacks_method && !r->is_etcd) {
        r->is_etcd = true;
        j->backoff_ms = 0;
    }
}

/* choose_leases() fills the message. ttl_ms is the group's shortest TTL. */
static struct request renewal_request(struct renewer *r, uint64_t ttl_ms)
{
    struct request request;

    if (r->is_etcd) {
        request = (struct request){
            ETCD_REQUEST("Lease/LeaseKeepAlive", &r->single, lease_keep_alive)};
    } else {
        request = (struct request){
            REQUEST("/pawl.v1.Lease/Renew", &r->message, pawl__v1, renew)};
    }
    /*
     * A renewal is due after a third of the TTL. The rest leaves time for two
     * attempts.
     */
    request.timeout_ms = ttl_ms * 2 / 3;
    request.renewal_ms = ttl_ms / 3;
    request.prepare = choose_leases;
    request.convert = message_convert;
    return request;
}

static void step_renewer(struct job *j)
{
    struct renewer *r = (struct renewer *)j;
    uint64_t first_due_ms = NO_DEADLINE, shortest_ttl_ms = UINT32_MAX;

    for (struct pawl_keepalive *k = j->engine->leases; k != nullptr;
         k = k->hh.next) {
        if (renews(r, k)) {
            first_due_ms = MIN(first_due_ms, k->due_ms);
            shortest_ttl_ms = MIN(shortest_ttl_ms, k->ttl_ms);
        }
    }
    if (j->call == nullptr && first_due_ms <= clock_boot_ms()) {
        struct request request = renewal_request(r, shortest_ttl_ms);

        job_call(j, &request, on_renewed);
    }
}

/* ---- one lease ----------------------------------------------------------- */

void keepalive_wake_renewer(struct pawl_keepalive *k)
{
    job_wake(*renewer_of(k));
}

/* Returns at_ms, or NO_DEADLINE if that time has passed. */
static uint64_t if_future(uint64_t at_ms, uint64_t now_ms)
{
    return at_ms > now_ms ? at_ms : NO_DEADLINE;
}

/* A lease has two times: when its renewal is due, and when it is lost. */
static void step_lease(struct job *j)
{
    static const struct job_kind renewer = {sizeof(struct renewer),
                                            step_renewer, nullptr};
    struct pawl_keepalive *k = (struct pawl_keepalive *)j;
    uint64_t now_ms = clock_boot_ms();

    if (k->state != LEASE_RENEWING) {
        return;
    }
    if (*renewer_of(k) == nullptr) {
        *renewer_of(k) = job_new(j->engine, nullptr, &renewer);
    }
    if (now_ms >= k->due_ms) {
        keepalive_wake_renewer(k);
    }
    if (now_ms >= j->ready_ms && k->is_relied_on) {
        keepalive_end(k, PAWL_LOST, expiry_reason(k));
    }
    job_wake(j->owner);
    job_wake_at(
        j, MIN(if_future(k->due_ms, now_ms), if_future(j->ready_ms, now_ms)));
}

static void release_lease(struct job *j)
{
    buffer_release(&((struct pawl_keepalive *)j)->session);
    HASH_DEL(j->engine->leases, (struct pawl_keepalive *)j);
}

static const struct job_kind kind = {sizeof(struct pawl_keepalive), step_lease,
                                     release_lease};

static void add_lease(struct pawl_keepalive *k, int64_t key)
{
    k->key = key;
    HASH_ADD(hh, k->job.engine->leases, key, sizeof(k->key), k);
}

/* Returns an unused id in the engine's block. Its counter wraps around. */
static int64_t next_id(struct engine *g)
{
    const int64_t counter_mask = (INT64_C(1) << LEASE_COUNTER_BITS) - 1;
    struct pawl_keepalive *used;
    int64_t block_start;

    if (g->last_lease == 0) {
        struct timespec now;
        uint64_t bits = random_u64();

        /* Copies of a process can get the same random number: add the time. */
        clock_gettime(CLOCK_REALTIME, &now);
        bits += ((uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec)
                << LEASE_COUNTER_BITS;
        /* The mask makes the id positive; bit 62 keeps its block above 0. */
        g->last_lease = (int64_t)(bits & INT64_MAX) | (INT64_C(1) << 62);
    }
    block_start = g->last_lease & ~counter_mask;
    ASSERT(block_start > 0);
    do {
        int64_t counter = g->last_lease & counter_mask;

        g->last_lease = block_start | ((counter + 1) & counter_mask);
        HASH_FIND(hh, g->leases, &g->last_lease, sizeof(int64_t), used);
    } while (used != nullptr);
    return g->last_lease;
}

static void on_granted(struct job *j, struct reply *reply)
{
    struct pawl_keepalive *k = (struct pawl_keepalive *)j;
    const Etcdserverpb__LeaseGrantResponse *r = reply->result;

    if (reply->status != PAWL_OK) {
        /* If an attempt has granted the lease, it expires without keys. */
        k->is_disowned = k->state == LEASE_GRANTING;
        keepalive_end(k, reply->status, nullptr);
        k->is_replaceable = reply->is_transient;
        if (reply->status == PAWL_EXISTS) {
            /*
             * The id is in use. The owner tries the next id, as it does after a
             * loss.
             */
            k->is_replaceable = true;
            j->status = PAWL_LOST;
        }
    } else if (k->state == LEASE_GRANTING) {
        k->state = LEASE_RENEWING;
        set_valid(k, k->grant_sent_ms, r->ttl);
    }
}

struct pawl_keepalive *keepalive_grant(struct job *owner, int64_t ttl_s,
                                       int64_t delay_s, uint64_t timeout_ms,
                                       bool retries_rejections)
{
    static const struct rpc_metadata exact_ttl = {"pawl-exact-ttl",
                                                  {(const uint8_t *)"true", 4}};
    struct pawl_keepalive *k = job_new(owner->engine, owner, &kind);

    etcdserverpb__lease_grant_request__init(&k->grant);
    k->lease = next_id(owner->engine);
    k->grant.id = k->lease;
    k->grant.ttl = ttl_s + delay_s;
    k->delay_s = delay_s;
    k->grant_sent_ms = clock_boot_ms();
    k->job.backoff_ms = owner->backoff_ms;
    owner->backoff_ms = 0;
    add_lease(k, k->lease);
    job_call(&k->job,
             &(struct request){
                 ETCD_REQUEST("Lease/LeaseGrant", &k->grant, lease_grant),
                 .retries_rejections = retries_rejections,
                 .timeout_ms = timeout_ms, .metadata = &exact_ttl,
                 .n_metadata = 1, .session = &k->session,
                 .convert = message_convert},
             on_granted);
    return k;
}

static void on_revoked(struct job *j, struct reply *reply)
{
    struct pawl_keepalive *k = (struct pawl_keepalive *)j;
    bool is_gone = reply->status == PAWL_OK || reply->status == PAWL_NOT_FOUND;

    ASSERT(k->state == LEASE_REVOKING);
    k->state = LEASE_GONE;
    if (is_gone) {
        job_set_status(j, PAWL_OK, "");
    } else {
        job_set_status(j, reply->status, nullptr);
    }
    job_wake(j->owner);
}

bool keepalive_revoke(struct pawl_keepalive *k, uint64_t timeout_ms)
{
    if (k->is_disowned) {
        k->state = LEASE_GONE;
        job_set_status(&k->job, PAWL_OK, "");
    } else if (k->state < LEASE_REVOKING) {
        keepalive_end(k, PAWL_LOST, "the lease was revoked");
        job_cancel_call(&k->job);
        k->state = LEASE_REVOKING;
        etcdserverpb__lease_revoke_request__init(&k->revoke);
        k->revoke.id = k->lease;
        job_call(&k->job,
                 &(struct request){ETCD_REQUEST("Lease/LeaseRevoke", &k->revoke,
                                                lease_revoke),
                                   .has_effect = true,
                                   .done_if = CAUSE_NO_LEASE,
                                   .timeout_ms = timeout_ms},
                 on_revoked);
    }
    return k->state == LEASE_GONE;
}

/* ---- the public functions ------------------------------------------------ */

struct pawl_keepalive *pawl_keepalive_start(struct pawl *p, int64_t lease,
                                            int64_t ttl_s)
{
    struct pawl_keepalive *k = job_open(p, &kind);

    if (k != nullptr) {
        k->state = LEASE_RENEWING;
        k->lease = lease;
        k->is_relied_on = true;
        k->ttl_ms = (uint64_t)MAX(ttl_s, 1) * 1000;
        /*
         * The age of the lease is unknown. So it is renewed immediately, and
         * counts as valid for only half of its TTL until then.
         */
        k->due_ms = 0;
        k->job.ready_ms = clock_boot_ms() + k->ttl_ms / 2;
        add_lease(k, (int64_t)random_u64() | INT64_MIN);
        job_unlock(&k->job);
    }
    return k;
}

int pawl_keepalive_fd(struct pawl_keepalive *k)
{
    return job_fd(&k->job);
}

uint64_t pawl_keepalive_remaining_ms(struct pawl_keepalive *k)
{
    uint64_t now, left;

    job_lock(&k->job);
    now = clock_boot_ms();
    left = k->job.ready_ms > now ? k->job.ready_ms - now : 0;
    job_unlock(&k->job);
    return left;
}

enum pawl_status pawl_keepalive_status(struct pawl_keepalive *k)
{
    return pawl_keepalive_remaining_ms(k) > 0 ? PAWL_OK : PAWL_LOST;
}

void pawl_keepalive_error(struct pawl_keepalive *k, char *text,
                          size_t text_bytes)
{
    job_lock(&k->job);
    snprintf(text, text_bytes, "%s",
             pawl_keepalive_remaining_ms(k) > 0 ? k->job.error
                                                : expiry_reason(k));
    job_unlock(&k->job);
}

void pawl_keepalive_stop(struct pawl_keepalive *k)
{
    if (k != nullptr) {
        job_close(&k->job);
    }
}
