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

/* What ends a call, and so each of its steps. */
struct limit {
    uint64_t deadline_ms; /* of clock_ms(); or NO_DEADLINE */
    int cancel_fd;
};

static struct limit limit_of(const struct pawl *p, const struct request *r)
{
    uint64_t ms = r->timeout_ms > 0 ? r->timeout_ms : p->call_timeout_ms;

    return (struct limit){ms == NO_DEADLINE ? ms : clock_ms() + ms,
                          r->cancel_fd};
}

/* The time for the next step of a call. It is enough for one attempt. */
static uint64_t time_left_ms(const struct pawl *p, struct limit l)
{
    uint64_t now_ms = clock_ms();
    uint64_t least_ms = retry_attempt_min_ms(true, p->call_timeout_ms) + 1;

    if (l.deadline_ms == NO_DEADLINE) {
        return NO_DEADLINE;
    }
    return l.deadline_ms > now_ms + least_ms ? l.deadline_ms - now_ms
                                             : least_ms;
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

static enum pawl_status open_session(struct pawl *p, struct limit l)
{
    Etcdserverpb__LeaseGrantRequest m = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    const struct request r = {
        REQUEST("/pawl.v1.Session/Open", &m, pawl__v1, open),
        .retry = RETRY_IDEMPOTENT, /* the lease of a lost response expires */
        .timeout_ms = time_left_ms(p, l),
        .cancel_fd = l.cancel_fd,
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

static bool is_unreachable(enum pawl_status st)
{
    return st == PAWL_UNAVAILABLE || st == PAWL_TIMEOUT;
}

/* If a server does not renew the session, it is forgotten. */
static enum pawl_status renew(struct pawl *p, struct limit l)
{
    Etcdserverpb__LeaseKeepAliveRequest m =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseKeepAlive", &m, lease_keep_alive),
        .retry = RETRY_IDEMPOTENT,
        .is_fast = true,
        .timeout_ms = time_left_ms(p, l),
        .cancel_fd = l.cancel_fd,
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
    } else if (!is_unreachable(reply.status)) {
        forget(&p->session);
    }
    pawl_free(reply.result);
    return reply.status;
}

/* Get a session that lasts for one call timeout, if the servers have any. */
static enum pawl_status prepare(struct pawl *p, struct limit l)
{
    struct session *s = &p->session;
    uint64_t needed_ms = (uint64_t)p->call_timeout_ms + MARGIN_MS;
    enum pawl_status st = PAWL_OK;

    if (l.deadline_ms > clock_ms() + p->call_timeout_ms) { /* a long wait */
        l.deadline_ms = clock_ms() + p->call_timeout_ms;
    }
    if (s->lease != 0 && s->ttl_ms < needed_ms) {
        session_close(p); /* the call timeout was raised */
    }
    if (s->lease != 0 && s->valid_until_ms < clock_boot_ms() + needed_ms) {
        st = renew(p, l);
    }
    if (s->lease == 0 && !s->is_unsupported) {
        st = open_session(p, l);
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
        .timeout_ms = pawl_scaled_ms(p, CLOSE_MS),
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
static struct reply run(struct pawl *p, struct request r, struct limit l)
{
    struct session *s = &p->session;
    struct rpc_metadata metadata[METADATA_MAX];
    char sequence[24];

    r.timeout_ms = time_left_ms(p, l);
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
    r.path = r.sequenced_path != NULL ? r.sequenced_path : r.path;
    r.retry = RETRY_IDEMPOTENT;
    r.has_effect = true;
    return call_run(p, &r);
}

static bool has_error(const struct pawl *p, enum status st)
{
    return strcmp(p->error, status_text(st)) == 0;
}

/* Did the call fail because of its session? Then that is forgotten. */
static bool notice_end(struct pawl *p, const struct request *r,
                       enum pawl_status st)
{
    if (p->session.lease == 0) {
        return false;
    }
    if (r->sequenced_path != NULL &&
        (st == PAWL_UNSUPPORTED || has_error(p, ST_BAD_FENCE))) {
        p->session.is_unsupported = true; /* a proxy drops the metadata */
    } else if (!has_error(p, ST_UNKNOWN_SESSION) &&
               /* These two show that another client has used the session. */
               !has_error(p, ST_OLD_SEQUENCE) &&
               !has_error(p, ST_REUSED_SEQUENCE)) {
        return false;
    }
    forget(&p->session);
    return true;
}

/*
 * If a server has only refused the session, the write is tried without one:
 * deletes must work in a cluster that is too full for a lease.
 */
static struct reply prepare_and_run(struct pawl *p, const struct request *r,
                                    struct limit l)
{
    enum pawl_status st = prepare(p, l);

    if (is_unreachable(st)) {
        return (struct reply){
            .status = pawl_fail(p, st, "not applied: %s", p->error)};
    }
    if (st == PAWL_DENIED && p->user != NULL && p->token == NULL) {
        return (struct reply){.status = st}; /* the login has failed */
    }
    return run(p, *r, l);
}

struct reply session_write(struct pawl *p, const struct request *r)
{
    struct limit l = limit_of(p, r);
    struct reply reply = prepare_and_run(p, r, l);

    /* A new session knows nothing of an attempt in the old one. */
    if (notice_end(p, r, reply.status) && !reply.maybe_applied) {
        reply = prepare_and_run(p, r, l);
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

/*
 * A wait for a lock may outlast several sessions. The end of one stops its
 * attempts for good, so the call goes on in the next. It gives up if a new
 * session has ended before its first attempt.
 */
struct reply session_order(struct pawl *p, const struct request *r,
                           bool may_open)
{
    struct limit l = limit_of(p, r);
    bool maybe_applied = false;

    for (bool is_first = true;; is_first = false) {
        struct reply reply;

        if (may_open) { /* if that fails, the call goes without a sequence */
            (void)prepare(p, l);
        }
        reply = run(p, *r, l);
        maybe_applied = maybe_applied || reply.maybe_applied;
        if (!notice_end(p, r, reply.status) ||
            !(is_first || reply.maybe_applied)) {
            reply.maybe_applied = maybe_applied;
            return reply;
        }
    }
}
