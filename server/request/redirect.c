/*
 * redirect.c - see redirect.h.
 */
#include "server/request/redirect.h"

#include <string.h>

#include "proto/base/bytes.h"
#include "server/node/read.h"

#define RETRY_TEXT "there is no connection available"

static bool is_redirectable(const struct rpc_call *c)
{
    const struct rpc_method *m = rpc_call_method(c);
    struct slice value;

    /* The client's retry interceptor adds this metadata. */
    if (!rpc_call_metadata(c, "client-api-version", &value)) {
        return false;
    }
    /* A starting member has no methods. A maintenance call is meant for one
     * particular member. */
    return m == nullptr || (!m->client_streams && !m->server_streams &&
                            strstr(m->path, ".Maintenance/") == nullptr);
}

/* With WithRequireLeader(), a program asks to see the error "no leader". */
static bool requires_leader(const struct rpc_call *c)
{
    struct slice value;

    return rpc_call_metadata(c, "hasleader", &value) && slice_is(value, "true");
}

static bool keeps_its_text(const struct rpc_call *c, enum status st)
{
    const struct rpc_method *m = rpc_call_method(c);
    /* The client retries a Range whatever the error message is. */
    bool is_range =
        m != nullptr && m->request == &etcdserverpb__range_request__descriptor;
    bool is_about_the_cluster =
        st == ST_TOO_MANY_REQUESTS || st == ST_UNHEALTHY;

    return is_range || is_about_the_cluster ||
           (st == ST_NO_LEADER && requires_leader(c));
}

const char *redirect_text(const struct rpc_call *c, enum status st,
                          enum rpc_outcome outcome, const char *text)
{
    /* Only writes have an outcome. */
    bool had_no_effect =
        outcome == RPC_OUTCOME_NOT_APPLIED || outcome == RPC_OUTCOME_NONE;

    return had_no_effect && is_redirectable(c) && !keeps_its_text(c, st)
               ? RETRY_TEXT
               : text;
}

/*
 * A call waits a tenth of an election timeout for this member to recover. If it
 * failed immediately, and no member had a leader, the client would use up its
 * attempts before an election ends.
 */
static uint64_t redirect_ms(const struct service *s)
{
    return node_now_ms(s->node) + s->config.election_ms / 10;
}

void redirect_set_limits(struct rpc_call *c, struct node_proposal *p)
{
    const struct service *s = service_of(c);

    p->give_up_ms = service_give_up_ms(c);
    if (is_redirectable(c)) {
        /* Otherwise it would not detect that it lags. */
        node_stay_in_sync(s->node);
        p->redirect_ms = redirect_ms(s);
    }
}

uint64_t redirect_give_up_ms(struct rpc_call *c)
{
    struct node *node = service_of(c)->node;
    uint64_t usual_ms = service_give_up_ms(c), soon_ms;

    if (raft_leader(node_raft(node)) != 0 || !is_redirectable(c) ||
        requires_leader(c)) {
        return usual_ms;
    }
    soon_ms = redirect_ms(service_of(c));
    return usual_ms != 0 ? MIN(usual_ms, soon_ms) : soon_ms;
}
