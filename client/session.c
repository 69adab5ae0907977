/*
 * session.c - exactly-once writes.
 *
 * The first write of a handle opens a session, which is a lease. Each write
 * gets the next sequence, and all its attempts have the same one. The server
 * executes only the first that arrives, and repeats its response for others.
 *
 * No thread keeps the lease alive. A write renews it first if it could expire
 * before the write's deadline. So an idle handle leaves nothing at the server,
 * and its next write opens another session.
 */
#include "client/internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "pawl.pb-c.h"
#include "proto/base/bytes.h"

/* A handle has one call at a time, so all its sequences are in one slot. */
#define SEQUENCE_STEP 64
/* The TTL is twice the call timeout and this. */
#define TTL_EXTRA_S 10
/* The lease lasts so much longer than a write. */
#define MARGIN_MS 1000
#define CLOSE_MS 500
#define METADATA_MAX 4

static void forget(struct session *s)
{
    free(s->text);
    s->text = NULL;
    s->lease = 0;
}

/* The time for the next step of a call. It is enough for one attempt. */
static uint64_t time_left_ms(const struct pawl *p, uint64_t deadline_ms)
{
    uint64_t now_ms = clock_ms();
    uint64_t least_ms = retry_attempt_min_ms(true, p->call_timeout_ms) + 1;

    return deadline_ms > now_ms + least_ms ? deadline_ms - now_ms : least_ms;
}

/* ---- the lease ----------------------------------------------------------- */

/* The result of an Open or a keepalive. */
struct grant {
    int64_t lease, ttl_s;
    const char *session;
};

static void *open_convert(const void *m)
{
    const Pawl__V1__OpenResponse *from = m;
    struct grant *to = result_new(sizeof(*to));

    *to =
        (struct grant){from->lease, from->ttl, result_text(to, from->session)};
    return to;
}

static enum pawl_status open_session(struct pawl *p, uint64_t deadline_ms)
{
    Etcdserverpb__LeaseGrantRequest m = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Session/Open", &m, pawl__v1, open),
        .retry = RETRY_IDEMPOTENT, /* the lease of a lost response expires */
        .timeout_ms = time_left_ms(p, deadline_ms),
        .convert = open_convert,
    };
    struct session *s = &p->session;
    uint64_t sent_ms = clock_boot_ms();
    const struct grant *g;
    struct reply reply;

    m.ttl = 2 * (int64_t)p->call_timeout_ms / 1000 + TTL_EXTRA_S;
    reply = call_run(p, &r);
    s->is_unsupported = reply.status == PAWL_UNSUPPORTED;
    g = reply.result;
    if (reply.status == PAWL_OK) {
        s->lease = g->lease;
        s->text = mem_strdup(g->session);
        s->ttl_ms = (uint64_t)g->ttl_s * 1000;
        s->valid_until_ms = sent_ms + s->ttl_ms;
    }
    pawl_free(reply.result);
    return reply.status;
}

static void *renew_convert(const void *m)
{
    struct grant *to = result_new(sizeof(*to));

    to->ttl_s = ((const Etcdserverpb__LeaseKeepAliveResponse *)m)->ttl;
    return to;
}

/* With PAWL_OK the session is renewed, or it has ended and is forgotten. */
static enum pawl_status renew(struct pawl *p, uint64_t deadline_ms)
{
    Etcdserverpb__LeaseKeepAliveRequest m =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseKeepAlive", &m, lease_keep_alive),
        .retry = RETRY_IDEMPOTENT,
        .is_fast = true,
        .timeout_ms = time_left_ms(p, deadline_ms),
        .convert = renew_convert,
    };
    uint64_t sent_ms = clock_boot_ms();
    const struct grant *g;
    struct reply reply;

    m.id = p->session.lease;
    reply = call_run(p, &r);
    g = reply.result;
    if (reply.status == PAWL_OK && g->ttl_s > 0) {
        p->session.valid_until_ms = sent_ms + p->session.ttl_ms;
    } else if (reply.status == PAWL_OK) {
        forget(&p->session);
    }
    pawl_free(reply.result);
    return reply.status;
}

/* Get a session that lasts for one call timeout, if the servers have any. */
static enum pawl_status prepare(struct pawl *p, uint64_t deadline_ms)
{
    struct session *s = &p->session;
    uint64_t needed_ms = (uint64_t)p->call_timeout_ms + MARGIN_MS;
    enum pawl_status st = PAWL_OK;

    if (s->lease != 0 && s->ttl_ms < needed_ms) {
        session_close(p); /* the call timeout was raised */
    }
    if (s->lease != 0 && s->valid_until_ms < clock_boot_ms() + needed_ms) {
        st = renew(p, deadline_ms);
    }
    if (s->lease == 0 && !s->is_unsupported) {
        st = open_session(p, deadline_ms);
    }
    return st;
}

void session_close(struct pawl *p)
{
    Etcdserverpb__LeaseRevokeRequest m =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseRevoke", &m, lease_revoke),
        .retry = RETRY_IDEMPOTENT,
        .timeout_ms = CLOSE_MS,
        .attempts_max = 1,
    };

    m.id = p->session.lease;
    if (m.id != 0 && rpc_channel_is_up(pawl_channel(p, p->current))) {
        (void)call_run_once(p, &r); /* if it fails, the lease expires */
    }
    forget(&p->session);
}

/* ---- writes -------------------------------------------------------------- */

/* Run r, with the next sequence if the handle has a session. */
static struct reply run(struct pawl *p, struct request r)
{
    struct session *s = &p->session;
    struct rpc_metadata metadata[METADATA_MAX];
    char sequence[24];

    if (s->lease == 0) {
        return call_run(p, &r);
    }
    s->sequence += SEQUENCE_STEP;
    snprintf(sequence, sizeof(sequence), "%" PRIu64, s->sequence);
    ASSERT(r.n_metadata + 2 <= METADATA_MAX);
    for (size_t i = 0; i < r.n_metadata; i++) {
        metadata[i] = r.metadata[i];
    }
    metadata[r.n_metadata++] =
        (struct rpc_metadata){"pawl-session", slice_of_text(s->text)};
    metadata[r.n_metadata++] =
        (struct rpc_metadata){"pawl-sequence", slice_of_text(sequence)};
    r.metadata = metadata;
    r.retry = RETRY_IDEMPOTENT;
    r.has_effect = true;
    return call_run(p, &r);
}

/* Did the last call fail because the session has ended? Then it is forgotten.
 */
static bool notice_end(struct pawl *p)
{
    bool has_ended = strcmp(p->error, status_text(ST_UNKNOWN_SESSION)) == 0;

    if (has_ended) {
        forget(&p->session);
    }
    return has_ended;
}

/*
 * If a server has only refused the session, the write is tried without one:
 * deletes must work in a cluster that is too full for a lease.
 */
static struct reply prepare_and_run(struct pawl *p, struct request r,
                                    uint64_t deadline_ms)
{
    enum pawl_status st = prepare(p, deadline_ms);

    if (st == PAWL_UNAVAILABLE || st == PAWL_TIMEOUT) {
        return (struct reply){
            .status = pawl_fail(p, st, "not applied: %s", p->error)};
    }
    if (st == PAWL_DENIED && p->user != NULL && p->token == NULL) {
        return (struct reply){.status = st}; /* the login has failed */
    }
    r.timeout_ms = time_left_ms(p, deadline_ms);
    return run(p, r);
}

struct reply session_write(struct pawl *p, const struct request *r)
{
    uint64_t deadline_ms = clock_ms() + p->call_timeout_ms;
    struct reply reply = prepare_and_run(p, *r, deadline_ms);

    /* A new session knows nothing of an attempt in the old one. */
    if (notice_end(p) && !reply.maybe_applied) {
        reply = prepare_and_run(p, *r, deadline_ms);
    }
    /* The refusal of a retry says nothing about the attempts before it. */
    if (reply.maybe_applied && !reply.is_recorded && reply.status != PAWL_OK &&
        reply.status != PAWL_MAYBE_APPLIED) {
        reply.status =
            pawl_fail(p, PAWL_MAYBE_APPLIED,
                      "maybe applied: a retry was refused: %s", p->error);
    }
    return reply;
}

struct reply session_order(struct pawl *p, const struct request *r,
                           bool may_open)
{
    struct reply reply;

    if (may_open) { /* if that fails, the call goes without a sequence */
        (void)prepare(p, clock_ms() + p->call_timeout_ms);
    }
    reply = run(p, *r);
    if (notice_end(p)) { /* so no earlier attempt can be applied any more */
        bool maybe_applied = reply.maybe_applied;

        reply = call_run(p, r);
        reply.maybe_applied = reply.maybe_applied || maybe_applied;
    }
    return reply;
}
