/*
 * register.c - registrations: ephemeral keys that are deleted when their
 * process dies.
 *
 * A registration has a lease and a watch of its key. Whenever the key is not as
 * it should be, one transaction puts it if it is unchanged since it was last
 * seen, and reads it back.
 *
 *     TAKING ---> KEEPING ---> FAILED ---> CLOSING
 *
 * TAKING   the first put, which may overwrite the key of another client
 * KEEPING  puts the key only if it has our lease, or does not exist
 * FAILED   a permanent error has occurred; the lease is revoked
 * CLOSING  the application waits for the revoke
 *
 * KEEPING and FAILED may be skipped.
 *
 * The lease is also the session of these writes. Without a sequence number, a
 * delayed attempt to recreate the key would write its old value the next time
 * the key is missing. With an etcd server that can happen, and the next
 * transaction corrects it.
 */
#include "client/c/register.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/c/keepalive.h"
#include "proto/base/bytes.h"

#define TTL_S 10

struct pawl_registration {
    struct job job; /* ready unless the application waits for a write */
    enum { TAKING, KEEPING, FAILED, CLOSING } state;
    struct pawl_bytes key;
    struct buffer value;
    int64_t ttl_s;
    struct pawl_keepalive *lease;
    struct pawl_watch *watch;
    struct listener listener; /* its state: is the key registered? */
    /* The last transaction; a running call borrows these fields. */
    struct pawl_txn *txn;
    Etcdserverpb__TxnRequest message;
    /* The fence, if there is one, and then the session and sequence number. */
    struct rpc_metadata metadata[4];
    size_t n_fence_items; /* 0 or 2 */
    /* The sequence number of that transaction in the lease's session. */
    uint64_t sequence;
    char sequence_text[24];
    /* The last transaction has an earlier value, or an unknown outcome. Another
     * must follow even if the key looks right, to cancel delayed attempts. */
    bool is_outdated;
    /* The revision of the newest known state of the key. */
    int64_t revision;
    int64_t mod_revision; /* 0: the key does not exist */
    int64_t key_lease;    /* the lease that the key is attached to; 0: none */
    /* The key has the application's value, or that value was rejected. */
    bool has_value;
};

static bool is_active(const struct pawl_registration *r)
{
    return r->state == TAKING || r->state == KEEPING;
}

static struct listeners *listeners_of(const struct pawl_registration *r)
{
    return r->job.engine->p->shared->listeners;
}

/* kv is NULL if the key does not exist at that revision. */
static void record_key(struct pawl_registration *r, int64_t revision,
                       const struct pawl_kv *kv)
{
    struct slice wanted = {r->value.data, r->value.size};

    if (revision < r->revision) {
        return; /* the watch and the transactions may overtake each other */
    }
    r->revision = revision;
    r->mod_revision = kv != nullptr ? kv->mod_revision : 0;
    r->key_lease = kv != nullptr ? kv->lease : 0;
    r->has_value = kv != nullptr && slice_equal(slice_from(kv->value), wanted);
}

/*
 * Completes the application's pending call, if any. text is as for
 * job_set_status().
 */
static void respond(struct pawl_registration *r, enum pawl_status st,
                    const char *text)
{
    bool is_awaited = !job_is_ready(&r->job);

    /* The reason of a failure is kept for pawl_registration_error(). */
    if (is_awaited || r->state == FAILED) {
        job_set_status(&r->job, st, text);
        job_set_ready(&r->job, READY_NOW);
    }
}

static void fail(struct pawl_registration *r, enum pawl_status st,
                 const char *text)
{
    if (is_active(r)) {
        r->state = FAILED;
        respond(r, st, text);
        listener_fail(listeners_of(r), &r->listener);
    }
}

/* Only the last event counts. A result without events is a read that has not
 * found the key. */
static void record_watch_result(struct pawl_registration *r,
                                const struct pawl_watch_result *result)
{
    const struct pawl_event *last;

    if (result->n_events == 0) {
        record_key(r, result->header.revision, nullptr);
        return;
    }
    last = &result->events[result->n_events - 1];
    record_key(r, last->kv.mod_revision, last->deleted ? nullptr : &last->kv);
}

static void read_watch(struct pawl_registration *r)
{
    char error[PAWL_ERROR_BYTES];
    struct pawl_watch_result *next;
    enum pawl_status st = pawl_watch_next(r->watch, 0, &next);

    while (st == PAWL_OK) {
        record_watch_result(r, next);
        pawl_free(next);
        st = pawl_watch_next(r->watch, 0, &next);
    }
    if (st != PAWL_TIMEOUT) {
        pawl_watch_error(r->watch, error, sizeof(error));
        fail(r, st, error);
    }
}

static void on_put_failed(struct pawl_registration *r,
                          const struct reply *reply)
{
    bool has_lease_ended =
        reply->cause == CAUSE_NO_LEASE || reply->cause == CAUSE_SESSION;
    bool is_result_lost = reply->status == PAWL_RESULT_LOST ||
                          reply->status == PAWL_COMPARISON_FAILED;
    bool is_malformed =
        reply->result != nullptr; /* a response without the read */

    if (has_lease_ended) {
        keepalive_end(r->lease, PAWL_LOST, nullptr);
    } else if (is_result_lost || (r->state == KEEPING && reply->is_transient)) {
        r->is_outdated = true; /* makes the next step try again */
    } else if (r->state == TAKING) {
        fail(r, is_malformed ? PAWL_INTERNAL : reply->status, nullptr);
    } else if (r->state == KEEPING && !r->is_outdated) {
        r->has_value = true; /* the rejected update is not retried */
        respond(r, reply->status, nullptr);
        if (r->mod_revision == 0) {
            fail(r, reply->status, nullptr); /* the key cannot be put back */
        }
    }
}

/*
 * Both branches of the transaction end with a read of the key. Returns NULL if
 * t is NULL or does not have that read.
 */
static const struct pawl_get_result *last_read(const struct pawl_txn_result *t)
{
    if (t == nullptr || t->n_responses == 0) {
        return nullptr;
    }
    return t->responses[t->n_responses - 1].get;
}

static void on_put(struct job *j, struct reply *reply)
{
    struct pawl_registration *r = (struct pawl_registration *)j;
    const struct pawl_txn_result *t = reply->result;
    const struct pawl_get_result *got = last_read(t);

    if (got == nullptr) {
        on_put_failed(r, reply);
        return;
    }
    record_key(r, t->header.revision, got->n_kvs > 0 ? got->kvs : nullptr);
    if (r->state == TAKING && t->succeeded) {
        r->state = KEEPING;
        respond(r, PAWL_OK, "");
        listener_set(listeners_of(r), &r->listener, true);
    }
}

/* Puts the key if its mod_revision is the last known one, and reads it. */
static void put_key(struct pawl_registration *r)
{
    struct slice session = {r->lease->session.data, r->lease->session.size};
    size_t n = r->n_fence_items;
    struct request request = {
        ETCD_REQUEST("KV/Txn", &r->message, txn),
        .has_effect = true,
        .metadata = r->metadata,
        .n_metadata = n + (session.size > 0 ? 2 : 0),
        .retries_rejections = r->state == KEEPING,
        .convert = txn_convert,
    };

    ASSERT(r->lease->state == LEASE_RENEWING);
    r->sequence += SEQUENCE_STEP;
    snprintf(r->sequence_text, sizeof(r->sequence_text), "%" PRIu64,
             r->sequence);
    r->metadata[n] = (struct rpc_metadata){"pawl-session", session};
    r->metadata[n + 1] =
        (struct rpc_metadata){"pawl-sequence", slice_of_text(r->sequence_text)};
    pawl_txn_free(r->txn);
    r->txn = pawl_txn_new();
    pawl_txn_if(r->txn, PAWL_KEY_MOD_REVISION, r->key, PAWL_EQUAL,
                r->mod_revision);
    pawl_txn_put(r->txn, r->key, pawl_bytes_of(r->value.data, r->value.size),
                 &(struct pawl_put_options){.lease = r->lease->lease});
    pawl_txn_get(r->txn, r->key, nullptr);
    pawl_txn_else(r->txn);
    pawl_txn_get(r->txn, r->key, nullptr);
    r->message = build_txn_request(r->txn);
    r->is_outdated = false;
    if (n > 0) {
        request.path = "/pawl.v1.KV/Txn"; /* as in write_run() */
    }
    job_call(&r->job, &request, on_put);
}

/* A lost lease is always replaced. A grant that has failed is retried only if
 * the program does not wait for the first put. */
static bool may_replace(const struct pawl_registration *r,
                        const struct pawl_keepalive *ended)
{
    return ended->job.status == PAWL_LOST ||
           (r->state != TAKING && ended->is_replaceable);
}

/* Grants the first lease, or replaces one that has ended. */
static void grant_lease(struct pawl_registration *r)
{
    struct pawl_keepalive *old = r->lease;
    bool retries_rejections = r->state == KEEPING;

    if (old != nullptr && !may_replace(r, old)) {
        fail(r, old->job.status, old->job.error);
        return;
    }
    r->job.backoff_ms = old != nullptr ? old->job.backoff_ms : 0;
    job_stop(old);
    r->lease = keepalive_grant(&r->job, r->ttl_s, 0, 0, retries_rejections);
}

static void keep_key(struct pawl_registration *r)
{
    bool is_own = r->key_lease == r->lease->lease;
    bool is_vacant = r->mod_revision == 0;

    ASSERT(is_active(r));
    if (r->lease->state == LEASE_ENDED) {
        grant_lease(r);
    } else if (r->lease->state == LEASE_GRANTING) {
        return; /* the grant wakes the registration */
    } else if (is_own && r->has_value && !r->is_outdated) {
        r->state = KEEPING;
        respond(r, PAWL_OK, "");
    } else if (is_own || is_vacant || r->state == TAKING) {
        put_key(r);
    } else {
        respond(r, PAWL_REJECTED, "another client has overwritten the key");
    }
}

static void step_registration(struct job *j)
{
    struct pawl_registration *r = (struct pawl_registration *)j;

    if (r->lease == nullptr) {
        grant_lease(r);
    }
    read_watch(r);
    if (is_active(r) && j->call == nullptr) {
        keep_key(r);
    }
    if (!is_active(r)) {
        bool is_revoked;

        job_cancel_call(j);
        is_revoked = keepalive_revoke(r->lease, 0);
        if (is_revoked && r->state == CLOSING) {
            respond(r, r->lease->job.status, r->lease->job.error);
        }
    }
    listener_set(listeners_of(r), &r->listener,
                 pawl_registration_is_registered(r));
}

static void release_registration(struct job *j)
{
    struct pawl_registration *r = (struct pawl_registration *)j;

    job_stop(r->lease);
    job_stop(r->watch);
    pawl_txn_free(r->txn);
    buffer_release(&r->value);
}

/* ---- the public functions ------------------------------------------------ */

/* Waits for respond(), and unlocks the mutex. */
static enum pawl_status await_response(struct pawl *p,
                                       struct pawl_registration *r, int64_t ms)
{
    enum pawl_status st;

    /* A registration that has failed responds with that failure immediately. */
    r->job.ready_ms = r->state == FAILED ? READY_NOW : READY_NEVER;
    job_wake(&r->job);
    if (!job_await(&r->job, ms)) {
        respond(r, PAWL_MAYBE_APPLIED,
                "maybe applied: no server has confirmed the write yet");
    }
    st = job_report(p, &r->job);
    job_unlock(&r->job);
    return st;
}

enum pawl_status register_fenced(struct pawl *p, struct pawl_bytes key,
                                 struct pawl_bytes value, int64_t ttl_s,
                                 const struct pawl_fence *fence,
                                 struct pawl_registration **registration)
{
    static const struct job_kind kind = {sizeof(struct pawl_registration),
                                         step_registration,
                                         release_registration};
    struct pawl_registration *r = job_open(p, &kind);
    enum pawl_status st;

    *registration = r;
    if (r == nullptr) {
        return PAWL_LIMIT_EXCEEDED;
    }
    r->key = result_bytes(r, bytes_to(key));
    buffer_append(&r->value, value.data, value.size);
    r->ttl_s = ttl_s > 0 ? ttl_s : TTL_S;
    if (fence != nullptr) {
        char token[24];

        snprintf(token, sizeof(token), "%" PRId64, fence->token);
        r->metadata[0] = (struct rpc_metadata){
            "pawl-fence-key-bin",
            slice_from(result_bytes(r, bytes_to(fence->key)))};
        r->metadata[1] = (struct rpc_metadata){
            "pawl-fence-token",
            slice_from(result_bytes(r, bytes_to(pawl_text(token))))};
        r->n_fence_items = 2;
    }
    r->watch = watch_key(&r->job, key);
    /* The grant and the put each have the call timeout. */
    st = await_response(p, r, 2 * (int64_t)p->call_timeout_ms);
    if (st != PAWL_OK) {
        char *error = mem_strdup(p->error);
        unsigned symptoms = p->symptoms;

        (void)pawl_registration_close(p, r); /* or else the lease expires */
        (void)pawl_fail(p, st, "%s", error);
        p->symptoms = symptoms;
        free(error);
        *registration = nullptr;
    }
    return st;
}

enum pawl_status pawl_register(struct pawl *p, struct pawl_bytes key,
                               struct pawl_bytes value, int64_t ttl_s,
                               struct pawl_registration **registration)
{
    return register_fenced(p, key, value, ttl_s, nullptr, registration);
}

enum pawl_status pawl_registration_update(struct pawl *p,
                                          struct pawl_registration *r,
                                          struct pawl_bytes value)
{
    job_lock(&r->job);
    r->value.size = 0;
    buffer_append(&r->value, value.data, value.size);
    r->has_value = false;
    r->is_outdated = true;
    return await_response(p, r, p->call_timeout_ms);
}

bool pawl_registration_is_registered(struct pawl_registration *r)
{
    bool is_registered;

    job_lock(&r->job);
    is_registered = r->key_lease == r->lease->lease &&
                    pawl_keepalive_status(r->lease) == PAWL_OK;
    job_unlock(&r->job);
    return is_registered;
}

void pawl_registration_error(struct pawl_registration *r, char *text,
                             size_t text_bytes)
{
    job_lock(&r->job);
    snprintf(text, text_bytes, "%s", r->state == FAILED ? r->job.error : "");
    job_unlock(&r->job);
}

enum pawl_status pawl_registration_on_change(struct pawl_registration *r,
                                             pawl_listener *listener,
                                             void *context)
{
    bool ok = listener_attach(listeners_of(r), &r->listener, listener, context);

    return ok ? PAWL_OK : PAWL_LIMIT_EXCEEDED;
}

enum pawl_status pawl_registration_close(struct pawl *p,
                                         struct pawl_registration *r)
{
    enum pawl_status st;

    if (r == nullptr) {
        return PAWL_OK;
    }
    (void)pawl_registration_on_change(r, nullptr, nullptr); /* cannot fail */
    job_lock(&r->job);
    r->state = CLOSING;
    st = await_response(p, r, WAIT_FOREVER); /* the revoke has a timeout */
    job_close(&r->job);
    return st;
}
