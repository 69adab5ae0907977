/*
 * call.c - one call of the library: attempts at the endpoints in turn, until
 * there is a response, retry.c decides against a retry, or the call times out.
 *
 *               start
 *                 |
 *                 v       on_close: retry
 *         +-> in flight -------------------> backoff
 *         |       |                             |
 *         |       | on_close: a response,       | timer
 *         |       |   or no retry               |
 *         |       v                             |
 *         |     done                            |
 *         +-------------------------------------+
 *
 * in flight: rpc is set. backoff: the timer is pending. done: neither.
 *
 * A connection can be lost silently: a NAT or a load balancer dropped it from
 * its table, or a cable was pulled. So an idempotent attempt has an idle
 * timeout of a third of the remaining time. After half of it the attempt sends
 * a ping; if nothing arrives before the timeout, the next attempt uses a new
 * connection. A write without a sequence (session.c) waits until its deadline,
 * since it must not be repeated.
 */
#include "client/internal.h"

#include <stdlib.h>
#include <string.h>

#define METADATA_MAX 8
#define NO_ENDPOINT SIZE_MAX
#define OUR_DEADLINE "context deadline exceeded" /* the text of proto/rpc */

struct call {
    struct pawl *p;
    const struct request *request;
    struct rpc_call *rpc;
    struct event *timer;
    struct event *cancel;           /* NULL: there is no cancel_fd */
    uint64_t start_ms, deadline_ms; /* of clock_ms(); NO_DEADLINE */
    size_t endpoint;                /* of this attempt, or of the last */
    size_t n_endpoints;             /* 1 if the caller chose the endpoint */
    unsigned attempts;              /* started */
    uint64_t idle_timeout_ms;       /* of this attempt; 0: none */
    bool pinged;                    /* this attempt has sent its ping */
    bool is_unresponsive;           /* cancelled by its idle timeout */
    size_t stale; /* endpoint whose connection timed out; or NO_ENDPOINT */
    bool done;
    bool cancelled; /* cancel_fd is readable */
    struct failures failures;
    struct reply reply;
};

static uint64_t remaining_ms(const struct call *c)
{
    uint64_t now = clock_ms();

    if (c->deadline_ms == NO_DEADLINE) {
        return NO_DEADLINE;
    }
    return c->deadline_ms > now ? c->deadline_ms - now : 0;
}

static void finish(struct call *c, enum pawl_status status)
{
    if (status != PAWL_OK) {
        pawl_free(c->reply.result);
        c->reply.result = NULL;
    }
    c->reply.status = status;
    c->done = true;
}

static void on_message(struct rpc_call *rpc, const ProtobufCMessage *m)
{
    struct call *c = rpc_call_context(rpc);

    if (c->request->endpoint == NULL) {
        identity_learn(c->p, m);
        newest_note(c->p->newest, header_of(m));
    }
    if (c->request->take != NULL) {
        if (!c->request->take(c->request->context, m)) {
            finish(c, PAWL_INTERNAL);
            rpc_call_cancel(rpc);
        }
        return;
    }
    if (c->reply.result == NULL && c->request->convert != NULL) {
        c->reply.result = c->request->convert(m);
    }
}

static bool is_write(const struct call *c)
{
    return c->request->retry == RETRY_IF_NOT_APPLIED || c->request->has_effect;
}

static const char *applied_text(const struct call *c, enum pawl_status status)
{
    if (!is_write(c)) {
        return "";
    }
    if (status == PAWL_MAYBE_APPLIED) {
        return "maybe applied: ";
    }
    return status == PAWL_UNAVAILABLE || status == PAWL_TIMEOUT
               ? "not applied: "
               : "";
}

/* Our own deadline passed; the server did not send this code. */
static bool is_timeout(const struct outcome *o)
{
    return o->code == GRPC_DEADLINE_EXCEEDED && o->text != NULL &&
           strcmp(o->text, OUR_DEADLINE) == 0;
}

/* Sets pawl_error(). The text of a server is passed on unchanged. */
static void report_failure(struct call *c, const struct outcome *o,
                           enum pawl_status status)
{
    char *text;

    if (status != PAWL_UNAVAILABLE && status != PAWL_TIMEOUT &&
        status != PAWL_MAYBE_APPLIED && status != PAWL_INTERNAL) {
        pawl_fail(c->p, status, "%s",
                  o->text != NULL && o->text[0] != '\0'
                      ? o->text
                      : grpc_code_name((int)o->code));
        return;
    }
    text = failures_text(&c->failures, &c->p->endpoints);
    pawl_fail(c->p, status, "%s%s (%u attempt%s in %llu ms)",
              applied_text(c, status), text, c->attempts,
              c->attempts > 1 ? "s" : "",
              (unsigned long long)(clock_ms() - c->start_ms));
    free(text);
}

static void set_timer(struct call *c, uint64_t ms)
{
    struct timeval tv = {
        .tv_sec = (time_t)(ms / 1000),
        .tv_usec = (suseconds_t)(ms % 1000) * 1000,
    };

    evtimer_add(c->timer, &tv);
}

/* Try the next endpoint after the backoff. False: no time is left for it. */
static bool back_off(struct call *c, bool wait)
{
    uint64_t remaining = remaining_ms(c);
    uint64_t delay =
        retry_delay_ms(c->attempts, c->n_endpoints, wait, random_u64());
    /* For the attempt itself. */
    uint64_t least =
        retry_attempt_min_ms(is_write(c), c->deadline_ms - c->start_ms);

    if (remaining < least) {
        return false;
    }
    if (least < remaining / 2) {
        least = remaining / 2;
    }
    if (delay > remaining - least) {
        delay = remaining - least;
    }
    if (c->n_endpoints > 1) {
        c->endpoint = breaker_choose(c->p->breakers, c->n_endpoints,
                                     c->endpoint, clock_ms());
    }
    set_timer(c, delay);
    return true;
}

static void on_close(struct rpc_call *rpc, enum grpc_code code,
                     const char *text, bool maybe_processed)
{
    struct call *c = rpc_call_context(rpc);
    struct outcome o = {code, text, maybe_processed};
    struct retry_decision v;
    enum rpc_outcome outcome = rpc_call_outcome(rpc);

    c->rpc = NULL;
    c->reply.code = code;
    if (c->done) {
        return; /* interrupted */
    }
    evtimer_del(c->timer);
    if (c->is_unresponsive) {
        o.code = GRPC_DEADLINE_EXCEEDED;
        o.text = OUR_DEADLINE;
    }
    if (is_timeout(&o)) {
        c->stale = c->endpoint;
    }
    if (code == GRPC_OK && c->reply.result == NULL &&
        c->request->convert != NULL) {
        o.code = GRPC_INTERNAL;
        o.text = "the server ended the call without a response";
    }
    if (o.code != GRPC_OK) {
        failures_add(&c->failures, c->endpoint, &o);
    }
    o.maybe_processed &= outcome != RPC_OUTCOME_NOT_APPLIED;
    v = retry_decide(c->request->retry, &o);
    if (v.retry || v.status == PAWL_MAYBE_APPLIED) {
        breaker_trip(&c->p->breakers[c->endpoint], clock_ms());
    } else {
        c->p->breakers[c->endpoint] = (struct breaker){0};
    }
    c->reply.is_recorded = outcome >= RPC_OUTCOME_FAILED;
    if (c->reply.is_recorded) {
        v.retry = v.maybe_applied = false;
        v.status = outcome == RPC_OUTCOME_APPLIED ? PAWL_RESULT_LOST : v.status;
    }
    c->reply.maybe_applied |= v.maybe_applied;
    if (v.retry && !c->request->no_retry) {
        pawl_free(c->reply.result); /* the response was incomplete */
        c->reply.result = NULL;
        if (c->attempts != c->request->attempts_max && back_off(c, v.wait)) {
            return;
        }
    }
    if (c->request->has_effect && c->reply.maybe_applied &&
        (v.retry || v.maybe_applied)) {
        v.status = PAWL_MAYBE_APPLIED; /* by this attempt, or one before */
    }
    if (v.status != PAWL_OK) {
        report_failure(c, &o, v.status);
    }
    finish(c, v.status);
}

static const struct rpc_call_events call_events = {on_message, on_close};

static void drop_stale_connection(struct call *c)
{
    if (c->stale != NO_ENDPOINT) {
        pawl_reconnect(c->p, c->stale);
        c->stale = NO_ENDPOINT;
    }
}

/* Even if this attempt may have taken effect. */
static bool may_repeat(const struct call *c)
{
    const struct request *r = c->request;

    return r->retry == RETRY_IDEMPOTENT && !r->no_retry &&
           c->attempts != r->attempts_max;
}

static void attempt(struct call *c)
{
    const struct request *r = c->request;
    struct rpc_metadata metadata[METADATA_MAX];
    size_t n = r->n_metadata;
    uint64_t remaining = remaining_ms(c);
    uint64_t timeout =
        retry_attempt_timeout_ms(r->may_block ? RETRY_IF_NOT_APPLIED : r->retry,
                                 remaining > 0 ? remaining : 1, c->n_endpoints);

    drop_stale_connection(c);
    c->attempts++;
    if (r->endpoint == NULL) {
        c->p->current = c->endpoint;
    }
    if (r->prepare != NULL) {
        r->prepare(r->context, remaining);
    }
    ASSERT(n + 2 <= METADATA_MAX);
    if (n > 0) {
        memcpy(metadata, r->metadata, n * sizeof(metadata[0]));
    }
    n += login_metadata(c->p, &metadata[n]);
    n += identity_metadata(c->p, &metadata[n]);
    c->rpc = rpc_call_start(pawl_channel(c->p, c->endpoint), r->path,
                            r->response, metadata, n, timeout, &call_events, c);
    rpc_call_send(c->rpc, r->message);
    rpc_call_half_close(c->rpc);
    c->pinged = c->is_unresponsive = false;
    c->idle_timeout_ms = may_repeat(c) ? retry_idle_timeout_ms(remaining) : 0;
    if (c->idle_timeout_ms > 0) {
        set_timer(c, c->idle_timeout_ms / 2);
    }
}

/* Half of the idle timeout has passed, or all of it. */
static void check_connection(struct call *c)
{
    bool alive = rpc_call_is_alive(c->rpc);

    if (!c->pinged) {
        c->pinged = true;
        set_timer(c, c->idle_timeout_ms / 2);
    } else if (!alive || c->request->is_fast) {
        c->is_unresponsive = true;
        rpc_call_cancel(c->rpc);
    }
}

static void on_timer(evutil_socket_t fd, short what, void *context)
{
    struct call *c = context;

    (void)fd;
    (void)what;
    if (c->rpc != NULL) {
        check_connection(c);
    } else {
        attempt(c);
    }
}

static void on_cancel(evutil_socket_t fd, short what, void *context)
{
    struct call *c = context;

    (void)fd;
    (void)what;
    c->cancelled = true;
}

/* That of the last call, unless it has failed there. */
static size_t first_endpoint(const struct pawl *p)
{
    uint64_t now_ms = clock_ms();

    return p->breakers[p->current].open_until_ms > now_ms
               ? breaker_choose(p->breakers, p->endpoints.n, p->current, now_ms)
               : p->current;
}

static void call_init(struct call *c, struct pawl *p, const struct request *r)
{
    uint64_t timeout = r->timeout_ms > 0 ? r->timeout_ms : p->call_timeout_ms;
    bool any = r->endpoint == NULL;

    *c = (struct call){
        .p = p,
        .request = r,
        .start_ms = clock_ms(),
        .endpoint = any ? first_endpoint(p) : *r->endpoint,
        .n_endpoints = any ? p->endpoints.n : 1,
        .stale = NO_ENDPOINT,
    };
    c->deadline_ms =
        timeout == NO_DEADLINE ? NO_DEADLINE : c->start_ms + timeout;
    c->timer = evtimer_new(p->base, on_timer, c);
    ASSERT(c->timer != NULL);
    failures_init(&c->failures, p->endpoints.n);
    if (r->cancel_fd > 0) {
        c->cancel = event_new(p->base, r->cancel_fd, EV_READ, on_cancel, c);
        event_add(c->cancel, NULL);
    }
    pawl_fail(p, PAWL_OK, "%s", "");
}

static void call_release(struct call *c)
{
    drop_stale_connection(c);
    event_free(c->timer);
    if (c->cancel != NULL) {
        event_free(c->cancel);
    }
    failures_release(&c->failures);
}

static void interrupt(struct call *c)
{
    enum pawl_status status =
        c->request->has_effect ? PAWL_MAYBE_APPLIED : PAWL_TIMEOUT;

    pawl_fail(c->p, status, "%sinterrupted", applied_text(c, status));
    finish(c, status);
    if (c->rpc != NULL) {
        rpc_call_cancel(c->rpc);
    }
}

struct reply call_run_once(struct pawl *p, const struct request *r)
{
    struct call c;

    /* Read what arrived since the last call: so a connection that was closed
     * meanwhile is detected before a write is sent over it. */
    event_base_loop(p->base, EVLOOP_NONBLOCK);
    rpc_loop_flush(p->loop);

    call_init(&c, p, r);
    attempt(&c);
    rpc_loop_flush(p->loop);
    while (!c.done && !c.cancelled && !p->interrupted) {
        event_base_loop(p->base, EVLOOP_ONCE);
        rpc_loop_flush(p->loop);
    }
    if (!c.done) {
        interrupt(&c);
    }
    call_release(&c);
    return c.reply;
}

enum pawl_status call_run_into(struct pawl *p, const struct request *r,
                               void *result)
{
    struct reply reply = call_run(p, r);

    result_give(reply.result, result);
    return reply.status;
}
