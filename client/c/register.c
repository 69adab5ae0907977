/*
 * register.c - a key that ends with its process.
 *
 * A registration has a lease and a watch of its key. Whenever the key is not as
 * it should be, one transaction puts it if it is still as it was last seen, and
 * reads it.
 *
 * The lease is also the session of these writes. Without a sequence, a delayed
 * attempt to fill a vacancy would put its old value into the next vacancy. With
 * an etcd that can happen, and the next transaction corrects it.
 */
#include "client/c/keepalive.h"

#include <inttypes.h>
#include <stdio.h>

#include "proto/base/bytes.h"

#define TTL_S 10

struct pawl_registration {
    struct entry entry; /* it is ready unless the program waits for a write */
    /* Only while TAKING may it overwrite the key of another client. */
    enum { TAKING, KEEPING, FAILED, CLOSING } state;
    struct pawl_bytes key;
    struct buffer value;
    int64_t ttl_s;
    struct pawl_keepalive *lease;
    struct pawl_watch *watch;
    struct listener listener;
    struct pawl_txn *txn;
    Etcdserverpb__TxnRequest message;
    struct rpc_metadata metadata[2];
    uint64_t sequence;
    char sequence_text[24];
    /* The last transaction has an earlier value, or an unknown outcome. Another
     * must follow even if the key looks right, to cancel delayed attempts. */
    bool is_outdated;
    /* The newest known state of the key. */
    int64_t revision, mod_revision, key_lease;
    bool has_value;
};

/* kv is NULL if the key does not exist at that revision. */
static void note_key(struct pawl_registration *r, int64_t revision,
                     const struct pawl_kv *kv)
{
    if (revision >= r->revision) {
        r->revision = revision;
        r->mod_revision = kv != NULL ? kv->mod_revision : 0;
        r->key_lease = kv != NULL ? kv->lease : 0;
        r->has_value = kv != NULL && slice_equal(slice_from(kv->value),
                                                 (struct slice){r->value.data,
                                                                r->value.size});
    }
}

/* Ends the program's wait, if any. text is as for entry_set_status(). */
static void respond(struct pawl_registration *r, enum pawl_status st,
                    const char *text)
{
    if (r->entry.ready_ms != READY_NOW || r->state == FAILED) {
        entry_set_status(&r->entry, st, text);
        (void)entry_set_ready(&r->entry, READY_NOW);
    }
}

static void fail(struct pawl_registration *r, enum pawl_status st,
                 const char *text)
{
    if (r->state < FAILED) {
        r->state = FAILED;
        respond(r, st, text);
        listener_fail(r->entry.engine->p->common->listeners, &r->listener);
    }
}

static void read_watch(struct pawl_registration *r)
{
    char error[PAWL_ERROR_BYTES];
    struct pawl_watch_result *next;
    enum pawl_status st;

    while ((st = pawl_watch_next(r->watch, 0, &next)) == PAWL_OK) {
        const struct pawl_event *last =
            next->n_events > 0 ? &next->events[next->n_events - 1] : NULL;

        note_key(r,
                 last != NULL ? last->kv.mod_revision : next->header.revision,
                 last != NULL && !last->deleted ? &last->kv : NULL);
        pawl_free(next);
    }
    if (st != PAWL_TIMEOUT) {
        pawl_watch_error(r->watch, error, sizeof(error));
        fail(r, st, error);
    }
}

static void on_put(struct entry *e, struct reply *reply)
{
    struct pawl_registration *r = (struct pawl_registration *)e;
    const struct pawl_txn_result *t = reply->result;
    const struct pawl_get_result *got =
        t != NULL && t->n_responses > 0 ? t->responses[t->n_responses - 1].get
                                        : NULL;

    if (got != NULL) {
        note_key(r, t->header.revision, got->n_kvs > 0 ? got->kvs : NULL);
        if (r->state == TAKING && t->succeeded) {
            r->state = KEEPING;
            respond(r, PAWL_OK, "");
            listener_set(e->engine->p->common->listeners, &r->listener, true);
        }
    } else if (reply->cause == CAUSE_NO_LEASE ||
               reply->cause == CAUSE_SESSION) {
        keepalive_end(r->lease, PAWL_LOST, NULL);
    } else if (reply->status == PAWL_RESULT_LOST ||
               reply->status == PAWL_COMPARE_FAILED ||
               (r->state == KEEPING && reply->may_pass)) {
        r->is_outdated = true;
    } else if (r->state == TAKING) {
        fail(r, t != NULL ? PAWL_INTERNAL : reply->status, NULL);
    } else if (r->state == KEEPING && !r->is_outdated) {
        r->has_value = true; /* the refused update is not repeated */
        respond(r, reply->status, NULL);
        if (r->mod_revision == 0) {
            fail(r, reply->status, NULL); /* the key cannot be put back */
        }
    }
}

static void put_key(struct pawl_registration *r)
{
    struct slice session = {r->lease->session.data, r->lease->session.size};

    r->sequence += SEQUENCE_STEP;
    snprintf(r->sequence_text, sizeof(r->sequence_text), "%" PRIu64,
             r->sequence);
    r->metadata[0] = (struct rpc_metadata){"pawl-session", session};
    r->metadata[1] =
        (struct rpc_metadata){"pawl-sequence", slice_of_text(r->sequence_text)};
    pawl_txn_free(r->txn);
    r->txn = pawl_txn_new();
    pawl_txn_if(r->txn, PAWL_KEY_MOD_REVISION, r->key, PAWL_EQUAL,
                r->mod_revision);
    pawl_txn_put(r->txn, r->key, pawl_bytes_of(r->value.data, r->value.size),
                 &(struct pawl_put_options){.lease = r->lease->lease});
    pawl_txn_get(r->txn, r->key, NULL);
    pawl_txn_else(r->txn);
    pawl_txn_get(r->txn, r->key, NULL);
    r->message = txn_message(r->txn);
    r->is_outdated = false;
    entry_call(&r->entry,
               &(struct request){ETCD_REQUEST("KV/Txn", &r->message, txn),
                                 .has_effect = true, .metadata = r->metadata,
                                 .n_metadata = session.size > 0 ? 2 : 0,
                                 .is_patient = r->state == KEEPING,
                                 .convert = txn_convert},
               on_put);
}

static void grant_lease(struct pawl_registration *r)
{
    struct pawl_keepalive *old = r->lease;

    if (old != NULL && old->entry.status != PAWL_LOST &&
        (r->state == TAKING || !old->may_pass)) {
        fail(r, old->entry.status, old->entry.error);
        return;
    }
    r->entry.pause_ms = old != NULL ? old->entry.pause_ms : 0;
    entry_stop(old);
    r->lease = keepalive_grant(&r->entry, r->ttl_s, 0, 0, r->state == KEEPING);
}

static void keep_key(struct pawl_registration *r)
{
    bool is_own = r->key_lease == r->lease->lease;

    if (r->lease->state == LEASE_ENDED) {
        grant_lease(r);
    } else if (r->lease->state == LEASE_GRANTING) {
        return;
    } else if (is_own && r->has_value && !r->is_outdated) {
        r->state = KEEPING;
        respond(r, PAWL_OK, "");
    } else if (is_own || r->mod_revision == 0 || r->state == TAKING) {
        put_key(r);
    } else {
        respond(r, PAWL_REFUSED, "another client has overwritten the key");
    }
}

static void step_registration(struct entry *e)
{
    struct pawl_registration *r = (struct pawl_registration *)e;

    if (r->lease == NULL) {
        grant_lease(r);
    }
    read_watch(r);
    if (r->state < FAILED && e->call == NULL) {
        keep_key(r);
    }
    if (r->state >= FAILED) {
        entry_cancel_call(e);
        if (keepalive_revoke(r->lease, 0) && r->state == CLOSING) {
            respond(r, r->lease->entry.status, r->lease->entry.error);
        }
    }
    listener_set(e->engine->p->common->listeners, &r->listener,
                 pawl_registration_is_registered(r));
}

static void release_registration(struct entry *e)
{
    struct pawl_registration *r = (struct pawl_registration *)e;

    entry_stop(r->lease);
    entry_stop(r->watch);
    pawl_txn_free(r->txn);
    buffer_release(&r->value);
}

/* ---- the program's side -------------------------------------------------- */

/* Waits for respond(), and unlocks the mutex. */
static enum pawl_status await_response(struct pawl *p,
                                       struct pawl_registration *r, int64_t ms)
{
    enum pawl_status st;

    r->entry.ready_ms = r->state == FAILED ? READY_NOW : 0;
    entry_wake(&r->entry);
    if (!entry_await(&r->entry, ms)) {
        respond(r, PAWL_MAYBE_APPLIED,
                "maybe applied: no server has accepted the value yet");
    }
    st = entry_report(p, &r->entry);
    entry_unlock(&r->entry);
    return st;
}

enum pawl_status pawl_register(struct pawl *p, struct pawl_bytes key,
                               struct pawl_bytes value, int64_t ttl_s,
                               struct pawl_registration **registration)
{
    static const struct entry_kind kind = {sizeof(struct pawl_registration),
                                           step_registration,
                                           release_registration};
    struct pawl_registration *r = *registration = entry_open(p, &kind);
    enum pawl_status st;

    if (r == NULL) {
        return PAWL_LIMIT;
    }
    r->key = result_bytes(r, bytes_to(key));
    buffer_append(&r->value, value.data, value.size);
    r->ttl_s = ttl_s > 0 ? ttl_s : TTL_S;
    r->watch = watch_key(&r->entry, key);
    /* The grant and the put each have the call timeout. */
    st = await_response(p, r, 2 * (int64_t)p->call_timeout_ms);
    if (st != PAWL_OK) {
        char *error = mem_strdup(p->error);

        (void)pawl_registration_close(p, r); /* or else the lease expires */
        (void)pawl_fail(p, st, "%s", error);
        free(error);
        *registration = NULL;
    }
    return st;
}

enum pawl_status pawl_registration_update(struct pawl *p,
                                          struct pawl_registration *r,
                                          struct pawl_bytes value)
{
    entry_lock(&r->entry);
    r->value.size = 0;
    buffer_append(&r->value, value.data, value.size);
    r->has_value = false;
    r->is_outdated = true;
    return await_response(p, r, p->call_timeout_ms);
}

bool pawl_registration_is_registered(struct pawl_registration *r)
{
    bool is_registered;

    entry_lock(&r->entry);
    is_registered = r->key_lease == r->lease->lease &&
                    pawl_keepalive_status(r->lease) == PAWL_OK;
    entry_unlock(&r->entry);
    return is_registered;
}

void pawl_registration_error(struct pawl_registration *r, char *text,
                             size_t text_bytes)
{
    entry_lock(&r->entry);
    snprintf(text, text_bytes, "%s", r->state == FAILED ? r->entry.error : "");
    entry_unlock(&r->entry);
}

enum pawl_status pawl_registration_on_change(struct pawl_registration *r,
                                             pawl_listener *listener,
                                             void *context)
{
    return listener_attach(r->entry.engine->p->common->listeners, &r->listener,
                           listener, context)
               ? PAWL_OK
               : PAWL_LIMIT;
}

enum pawl_status pawl_registration_close(struct pawl *p,
                                         struct pawl_registration *r)
{
    enum pawl_status st;

    if (r == NULL) {
        return PAWL_OK;
    }
    (void)pawl_registration_on_change(r, NULL, NULL); /* cannot fail */
    entry_lock(&r->entry);
    r->state = CLOSING;
    st = await_response(p, r, -1); /* the revoke has a timeout */
    entry_close(&r->entry);
    return st;
}
