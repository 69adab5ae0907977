/*
 * session.c - the step of a call that gets a session, for exactly-once writes.
 *
 * The first write of a handle opens a session, which is a lease. Each write
 * gets the next sequence number, and all its attempts have the same sequence
 * number. The server executes only the first attempt that arrives, and sends
 * the same response to the later attempts.
 *
 * No thread keeps the lease alive. A write renews it first if it could expire
 * before the write's deadline. So an idle handle leaves nothing at the server,
 * and its next write opens another session.
 */
#include "client/c/call/internal.h"

#include <stdlib.h>

#include "pawl.pb-c.h"

/* The TTL of a session is twice the call timeout, plus TTL_EXTRA_S. */
#define TTL_EXTRA_S 10
/* The lease must last at least MARGIN_MS beyond the deadline of a write. */
#define MARGIN_MS 1000

void session_forget(struct session *s)
{
    free(s->text);
    s->text = nullptr;
    s->lease = 0;
}

static bool take_session(void *context, const ProtobufCMessage *m)
{
    const Pawl__V1__OpenResponse *from = (const Pawl__V1__OpenResponse *)m;
    struct session *s = context;

    session_forget(s);
    s->lease = from->lease;
    s->text = mem_strdup(from->session);
    s->ttl_ms = (uint64_t)from->ttl * 1000;
    s->valid_until_ms = s->requested_ms + s->ttl_ms;
    return true;
}

static bool take_renewal(void *context, const ProtobufCMessage *m)
{
    struct session *s = context;

    s->valid_until_ms = s->requested_ms + s->ttl_ms;
    if (((const Etcdserverpb__LeaseKeepAliveResponse *)m)->ttl <= 0) {
        session_forget(s);
    }
    return true;
}

bool session_step(struct pawl *p, union step_message *m, struct request *r)
{
    struct session *s = &p->session;
    uint64_t now_ms = clock_boot_ms();

    s->is_opening = s->lease == 0;
    if (s->is_opening && !s->is_unsupported) {
        etcdserverpb__lease_grant_request__init(&m->open);
        m->open.ttl = 2 * (int64_t)p->call_timeout_ms / 1000 + TTL_EXTRA_S;
        *r = (struct request){
            REQUEST("/pawl.v1.Session/Open", &m->open, pawl__v1, open),
            /*
             * A retry may grant a second lease, which is harmless: it expires.
             */
            .retry = RETRY_IDEMPOTENT,
            .take = take_session,
            .context = s,
        };
    } else if (!s->is_opening &&
               s->valid_until_ms < now_ms + p->call_timeout_ms + MARGIN_MS) {
        etcdserverpb__lease_keep_alive_request__init(&m->renew);
        m->renew.id = s->lease;
        *r = (struct request){
            ETCD_REQUEST("Lease/LeaseKeepAlive", &m->renew, lease_keep_alive),
            .retry = RETRY_IDEMPOTENT,
            .renewal_ms = p->call_timeout_ms / 3,
            .take = take_renewal,
            .context = s,
        };
    } else {
        return false;
    }
    s->requested_ms = now_ms;
    return true;
}

/*
 * If a server refuses to open a session, the write goes without one: deletes
 * must work in a cluster that is too full to grant a lease.
 */
bool session_step_done(struct pawl *p, enum pawl_status status)
{
    struct session *s = &p->session;

    if (status != PAWL_OK) {
        session_forget(s);
    }
    s->is_unsupported = s->is_opening && status == PAWL_UNSUPPORTED;
    return s->is_opening || s->lease != 0;
}

bool session_may_expire_in_call(const struct pawl *p)
{
    return p->session.ttl_ms < (uint64_t)p->call_timeout_ms + MARGIN_MS;
}

uint64_t session_next_sequence(struct pawl *p)
{
    return p->session.sequence += SEQUENCE_STEP;
}
