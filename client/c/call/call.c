/*
 * call.c - a call of the library: the only loop that retries a request, and the
 * only place that reports "maybe applied". README.md has the diagram.
 *
 * Each iteration of the loop makes one attempt (attempt.c) of one step: a login
 * if the handle has no auth token, the renewal or opening of a session if the
 * request needs one, and otherwise the request itself. All steps share the
 * deadline, the backoff and the choice of the endpoint. Across all steps, a
 * call remembers whether an attempt of its request may have been applied.
 *
 * The loop consists of callbacks: on_backoff_end() starts an attempt, and
 * on_attempt_end() starts a backoff or ends the call. So an engine can run many
 * calls on one thread.
 */
#include "client/c/call/internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/bytes.h"

#define CLOSE_SESSION_MS 500
/*
 * The limit on concurrent attempts with retries_rejections, other than streams.
 * Thousands of waiters that start together would otherwise use up the client's
 * share of the server's memory, and delay renewals.
 */
#define THROTTLED_MAX 64
/* If an attempt fails after this time, its endpoint may be unresponsive. */
#define SLOW_MS 200
#define RENEWAL_MIN_MS 600 /* a renewal attempt must outlast an election */
/*
 * proto/rpc reports a response above the size limit with this message. A retry
 * would get the same error.
 */
#define TOO_LARGE_TEXT "the response exceeds the maximum size"

enum step { STEP_LOGIN, STEP_SESSION, STEP_REQUEST };

struct call {
    struct pawl *p;
    const struct request *request;
    /* By clock_ms(); the deadline may be NO_DEADLINE. */
    uint64_t start_ms, deadline_ms;
    size_t endpoint; /* for a step that may use any endpoint */
    /* Failed attempts of login, session and request together. */
    unsigned n_attempts;
    unsigned n_requests; /* retried attempts of the request itself */
    unsigned token_rejections, session_rejections; /* for retry_may_replace() */
    bool needs_session; /* check the session before the request */
    /* The sequence number of the request in the handle's session; "": none. */
    char sequence[24];
    struct failures failures;
    struct reply reply;
    /* NULL: a blocking call */
    void (*on_reply)(void *context, struct reply *reply);
    bool is_parked;         /* it is queued: see must_wait() */
    bool is_cancelled;      /* by call_interrupt() */
    bool has_ended;         /* the call is over, and reply has its result */
    TAILQ_ENTRY(call) link; /* in p->parked */
    /* These fields describe the current attempt or backoff. */
    struct attempt attempt;
    /*
     * What the attempt does: a login, a session request, or the request itself.
     */
    enum step step;
    struct request step_request;
    union step_message step_message;
    unsigned n_tokens; /* for login_again() */
    /* The text of two metadata values that the attempt sends. */
    char cluster_id[17], heartbeat_ms[24];
    uint64_t backoff_ms; /* the delay that follows the attempt */
};

static bool is_write(const struct request *r)
{
    return r->retry == RETRY_IF_NOT_APPLIED || r->has_effect;
}

static bool has_sequence(const struct call *c)
{
    return c->sequence[0] != '\0';
}

static uint64_t remaining_ms(const struct call *c)
{
    uint64_t now = clock_ms();

    if (c->deadline_ms == NO_DEADLINE) {
        return NO_DEADLINE;
    }
    return c->deadline_ms > now ? c->deadline_ms - now : 0;
}

static uint64_t attempt_min_ms(const struct call *c)
{
    return retry_attempt_min_ms(is_write(c->request),
                                c->deadline_ms - c->start_ms);
}

/* ---- one attempt --------------------------------------------------------- */

/* Chooses the step for the next attempt. *r gets its request, whose message may
 * be stored in m. */
static enum step next_step(struct call *c, union step_message *m,
                           struct request *r)
{
    if (login_step(c->p, m, r)) {
        return STEP_LOGIN;
    }
    if (c->needs_session && session_step(c->p, m, r)) {
        return STEP_SESSION;
    }
    c->needs_session = false;
    *r = *c->request;
    if (r->sequence != SEQUENCE_NONE && c->p->session.lease != 0) {
        /* All attempts in one session have the same sequence number. */
        if (!has_sequence(c)) {
            snprintf(c->sequence, sizeof(c->sequence), "%" PRIu64,
                     session_next_sequence(c->p));
        }
        r->path = r->sequenced_path != nullptr ? r->sequenced_path : r->path;
        r->retry = RETRY_IDEMPOTENT;
    }
    return STEP_REQUEST;
}

static void set_metadata(struct call *c, enum step step, struct attempt *a)
{
    struct rpc_metadata *md = a->metadata;
    size_t n;

    /* At most four items are added, because a stream has no sequence number. */
    ASSERT(a->request->n_metadata + 4 <= ARRAY_LENGTH(a->metadata));
    for (n = 0; n < a->request->n_metadata; n++) {
        md[n] = a->request->metadata[n];
    }
    if (step == STEP_REQUEST && has_sequence(c)) {
        md[n++] = (struct rpc_metadata){"pawl-session",
                                        slice_of_text(c->p->session.text)};
        md[n++] =
            (struct rpc_metadata){"pawl-sequence", slice_of_text(c->sequence)};
    }
    if (a->request->is_stream) {
        /*
         * With the metadata hasleader, the stream fails over from a member that
         * has no leader.
         */
        snprintf(c->heartbeat_ms, sizeof(c->heartbeat_ms), "%" PRIu64,
                 pawl_scaled_ms(c->p, HEARTBEAT_MS));
        md[n++] = (struct rpc_metadata){"hasleader", slice_of_text("true")};
        md[n++] = (struct rpc_metadata){"pawl-progress-ms",
                                        slice_of_text(c->heartbeat_ms)};
    }
    if (text_is_set(c->p->token)) {
        md[n++] = (struct rpc_metadata){"token", slice_of_text(c->p->token)};
    }
    if (c->p->shared->cluster_id != 0) {
        snprintf(c->cluster_id, sizeof(c->cluster_id), "%" PRIx64,
                 c->p->shared->cluster_id);
        md[n++] = (struct rpc_metadata){"pawl-cluster-id",
                                        slice_of_text(c->cluster_id)};
    }
    a->n_metadata = n;
}

static void set_timeouts(const struct call *c, enum step step,
                         struct attempt *a)
{
    const struct request *r = a->request;
    bool is_pinned = r->endpoint != nullptr;
    bool is_last_attempt = c->n_requests + 1 == r->attempts_max;
    uint64_t ms = remaining_ms(c);

    if (step != STEP_REQUEST && ms > c->p->call_timeout_ms) {
        /*
         * Limit a login or a session step to the call timeout; only the request
         * may wait longer.
         */
        ms = c->p->call_timeout_ms;
    }
    /*
     * Give the attempt its minimum time, even if earlier steps have used up the
     * time of the call.
     */
    if (ms <= attempt_min_ms(c)) {
        ms = attempt_min_ms(c) + 1;
    }
    if (r->renewal_ms > 0) {
        uint64_t limit_ms = MIN(r->renewal_ms, c->p->call_timeout_ms);

        a->timeout_ms = MIN(ms, MAX(limit_ms, RENEWAL_MIN_MS));
    } else {
        /* A request that may block gets all the time, as if it had no retry. */
        enum retry_class class = r->may_block ? RETRY_IF_NOT_APPLIED : r->retry;

        a->timeout_ms = retry_attempt_timeout_ms(
            class, ms, is_pinned ? 1 : c->p->endpoints.n);
    }
    a->may_fail_over = !is_pinned && !is_last_attempt;
}

/*
 * Turns a success into an error if the response that the request needs is
 * missing.
 */
static void check_success(enum step step, struct attempt *a)
{
    bool needs_response =
        a->request->convert != nullptr || step != STEP_REQUEST;

    if (a->outcome.code != GRPC_OK) {
        return;
    }
    if (a->request->is_stream) {
        a->outcome.code = GRPC_UNAVAILABLE;
        a->outcome.text = "the server closed the stream";
    } else if (needs_response && !a->has_response) {
        a->outcome.code = GRPC_INTERNAL;
        a->outcome.text = "the server ended the call without a response";
    }
}

/*
 * Records what the attempt shows about its endpoint and about the cluster. An
 * attempt that the client itself has cancelled does not count as a failure.
 */
static void record_health(const struct attempt *a,
                          const struct retry_decision *d)
{
    struct breaker *b = &a->p->breakers[a->endpoint];
    bool is_decided = !d->retry && !d->maybe_applied;

    if (is_decided) {
        *b = (struct breaker){};
    }
    if (a->is_cancelled) {
        return;
    }
    if (!is_decided && (d->retry || is_write(a->request))) {
        breaker_trip(b, clock_ms());
    }
    if (d->status == PAWL_CLUSTER_ID_MISMATCH) {
        listener_set(a->p->shared->listeners, &a->p->shared->reachable, false);
    } else if (retry_has_no_response(d->status)) {
        pawl_record_unserved(a->p, a->start_ms);
    } else {
        pawl_record_served(a->p);
    }
}

/* Classifies the outcome of the attempt, and counts it if it has failed. */
static struct retry_decision classify_attempt(struct call *c, enum step step,
                                              struct attempt *a)
{
    struct retry_decision d;

    check_success(step, a);
    /* The trailer pawl-outcome has a meaning only for writes. */
    if (step != STEP_REQUEST || !is_write(c->request)) {
        a->outcome.claim = RPC_OUTCOME_NONE;
    }
    d = retry_decide(a->request->retry, &a->outcome);
    if (d.status != PAWL_OK) {
        c->n_attempts++;
        failures_add(&c->failures, a->endpoint, &a->outcome);
    }
    if (step == STEP_LOGIN && outcome_error(&a->outcome) == ST_AUTH_FAILED) {
        login_record_rejection(c->p);
    }
    record_health(a, &d);
    return d;
}

/* ---- what follows an attempt --------------------------------------------- */

/*
 * Returns true if a later attempt may succeed. Once the handle has reached its
 * cluster, an error without a name comes from a proxy. Credentials that were
 * valid once may become valid again.
 */
static bool is_transient(const struct call *c, const struct attempt *a,
                         const struct retry_decision *d)
{
    const struct shared_state *shared = c->p->shared;
    const struct outcome *o = &a->outcome;
    bool has_name = o->retry != RPC_RETRY_NONE || outcome_error(o) != ST_OK;
    bool may_be_etcd = d->status == PAWL_UNSUPPORTED && !shared->is_pawl &&
                       request_needs_pawl(a->request);
    bool is_about_login = d->cause == CAUSE_TOKEN ||
                          (c->step == STEP_LOGIN && d->status == PAWL_DENIED);

    if (d->retry || retry_has_no_response(d->status) ||
        cause_is_transient(outcome_error(o))) {
        return true;
    }
    if (has_name) {
        return is_about_login && (shared->has_logged_in || a->has_response);
    }
    return shared->cluster_id != 0 && !may_be_etcd &&
           !text_begins_with(o->text, TOO_LARGE_TEXT);
}

/*
 * Stores the outcome of the attempt as that of the call, until a later attempt
 * replaces it. If a server has rejected the request, its error message is
 * passed on unchanged.
 */
static void record(struct call *c, enum step step, const struct attempt *a,
                   const struct retry_decision *d)
{
    struct reply *reply = &c->reply;
    const char *text = a->outcome.text;
    bool is_decided_read =
        !is_write(c->request) && !retry_has_no_response(d->status);

    reply->status = d->status;
    reply->cause = step == STEP_REQUEST ? d->cause : CAUSE_NONE;
    reply->is_transient = d->status != PAWL_OK && is_transient(c, a, d);
    reply->is_rejection =
        !d->maybe_applied && !retry_has_no_response(d->status);
    reply->is_recorded = d->is_final;
    reply->has_failed_over = a->has_failed_over;
    reply->maybe_applied |= step == STEP_REQUEST && d->maybe_applied;
    c->p->cause = d->cause;
    c->p->symptoms = symptoms_of(outcome_error(&a->outcome), text);
    if (d->status == PAWL_OK) {
        (void)pawl_succeed(c->p);
    } else if (reply->is_rejection || is_decided_read) {
        (void)pawl_fail(c->p, d->status, "%s",
                        text[0] != '\0' ? text
                                        : grpc_code_name((int)a->outcome.code));
    } else {
        char *all = failures_text(&c->failures, &c->p->endpoints);

        (void)pawl_fail(c->p, d->status, "%s (%u attempt%s in %" PRIu64 " ms)",
                        all, c->n_attempts, c->n_attempts > 1 ? "s" : "",
                        clock_ms() - c->start_ms);
        c->p->symptoms = failures_symptoms(&c->failures);
        free(all);
    }
}

/* attempts_max counts only the attempts of the request. Such a call may have no
 * deadline, so the call timeout limits its other steps. If it may use any
 * endpoint, it also waits that long for a member that is restarting. */
static bool has_attempts_left(const struct call *c, enum step step)
{
    const struct request *r = c->request;
    bool has_time = clock_ms() - c->start_ms < c->p->call_timeout_ms;
    bool waits = r->endpoint == nullptr && c->deadline_ms == NO_DEADLINE;

    if (r->attempts_max == 0) {
        return true;
    }
    return step == STEP_REQUEST
               ? c->n_requests < r->attempts_max || (waits && has_time)
               : has_time;
}

/*
 * Returns the backoff. It leaves at least half of the remaining time, and
 * enough for one attempt.
 */
static uint64_t backoff_ms(const struct call *c, size_t n_endpoints, bool wait,
                           uint64_t remaining)
{
    uint64_t delay =
        retry_delay_ms(c->n_attempts, n_endpoints, wait, random_u64());
    uint64_t kept = MAX(attempt_min_ms(c), remaining / 2);

    ASSERT(kept <= remaining);
    if (c->attempt.has_failed_over) {
        return 0; /* the wait for the unresponsive member was the backoff */
    }
    if (c->request->renewal_ms > 0) {
        delay = MIN(delay, retry_renewal_delay_ms(3 * c->request->renewal_ms));
    }
    return MIN(delay, remaining - kept);
}

static bool endpoint_may_be_unresponsive(const struct attempt *a)
{
    return outcome_error(&a->outcome) == ST_OK &&
           clock_ms() - a->start_ms >= SLOW_MS;
}

/* Chooses the backoff and the next endpoint. Returns false if the
 * call must end instead. */
static bool back_off(struct call *c, enum step step, bool wait)
{
    bool is_pinned = step == STEP_REQUEST && c->request->endpoint != nullptr;
    size_t n = is_pinned ? 1 : c->p->endpoints.n;
    uint64_t remaining = remaining_ms(c);

    if (step == STEP_REQUEST) {
        c->n_requests++;
    }
    c->token_rejections = 0;
    c->session_rejections = 0;
    if (remaining <= attempt_min_ms(c) || !has_attempts_left(c, step)) {
        return false;
    }
    c->backoff_ms = backoff_ms(c, n, wait, remaining);
    if (n > 1) {
        c->endpoint = breaker_choose(c->p->breakers, n, c->endpoint);
    }
    if (n > SEQUENTIAL_ENDPOINTS_MAX &&
        endpoint_may_be_unresponsive(&c->attempt)) {
        identity_start_queries(c->p, c->p->connect_timeout_ms);
    }
    return true;
}

/*
 * Returns true if the request was rejected because of its session, and may be
 * retried in a new session. A new session has no record of the attempts in the
 * old one, so it could apply a write a second time. An idempotent request, such
 * as a release, may always be retried.
 */
static bool replace_session(struct call *c, const struct retry_decision *d)
{
    struct session *s = &c->p->session;

    if (c->request->sequenced_path != nullptr &&
        (d->status == PAWL_UNSUPPORTED || d->cause == CAUSE_NO_METADATA)) {
        /* The endpoint is an etcd server, or a proxy that drops metadata. */
        s->is_unsupported = true;
    } else if (d->cause != CAUSE_SESSION) {
        return false;
    }
    session_forget(s);
    c->sequence[0] = '\0';
    c->needs_session = c->request->sequence == SEQUENCE_OPEN;
    if (c->reply.maybe_applied && c->request->retry != RETRY_IDEMPOTENT) {
        return false;
    }
    return retry_may_replace(&c->session_rejections,
                             clock_boot_ms() - s->requested_ms);
}

/* Does the call make another attempt after this one? */
static bool should_continue(struct call *c, enum step step,
                            const struct retry_decision *d)
{
    bool has_stream_begun =
        c->step_request.is_stream && c->attempt.has_response;
    bool is_token_rejected = d->cause == CAUSE_TOKEN && !d->maybe_applied;
    bool retries_this_rejection =
        c->request->retries_rejections && c->reply.is_transient;

    if (c->request->no_retry || d->is_final || has_stream_begun) {
        return false;
    }
    if (d->retry) {
        return back_off(c, step, d->wait);
    }
    if (is_token_rejected &&
        login_again(c->p, c->n_tokens, &c->token_rejections)) {
        return true;
    }
    if (retries_this_rejection) {
        return back_off(c, step, true);
    }
    if (is_token_rejected) {
        return false;
    }
    switch (step) {
    case STEP_LOGIN:
        return login_step_done(c->p, d);
    case STEP_SESSION:
        c->needs_session = !session_step_done(c->p, d->status);
        return true;
    case STEP_REQUEST:
        break;
    }
    return has_sequence(c) && replace_session(c, d);
}

/* ---- the loop ------------------------------------------------------------ */

/* Returns true if the request's attempts count towards THROTTLED_MAX. */
static bool is_limited(const struct request *r)
{
    return r->retries_rejections && !r->is_stream;
}

/* Must the call be parked before its next attempt? A login is costly for the
 * server, so calls share one. A renewal never waits. */
static bool must_wait(const struct call *c)
{
    const struct pawl *p = c->p;
    bool is_login_running = p->token == nullptr && p->n_logging_in > 0;
    bool is_renewal = c->request->renewal_ms > 0;
    bool lacks_capacity =
        is_limited(c->request) && p->n_throttled >= THROTTLED_MAX;

    return (is_login_running && !is_renewal) || lacks_capacity;
}

/* These two count the running attempts for must_wait(). */
static void count_attempt_start(struct call *c)
{
    if (c->step == STEP_LOGIN) {
        c->p->n_logging_in++;
    }
    if (is_limited(c->request)) {
        c->p->n_throttled++;
    }
}

static void count_attempt_end(struct call *c)
{
    if (c->step == STEP_LOGIN) {
        ASSERT(c->p->n_logging_in > 0);
        c->p->n_logging_in--;
    }
    if (is_limited(c->request)) {
        ASSERT(c->p->n_throttled > 0);
        c->p->n_throttled--;
    }
}

/* Wakes the first parked call. That one wakes the next when it has started. */
static void wake_parked(struct pawl *p)
{
    struct call *c = TAILQ_FIRST(&p->parked);

    if (c != nullptr && !must_wait(c)) {
        attempt_delay(&c->attempt, 0);
    }
}

/* Gives the reply its final status. If an attempt may have been applied, the
 * rejection of a later attempt does not prove that the write was not
 * applied. */
static void finalize_reply(struct pawl *p, const struct request *r,
                           struct reply *reply)
{
    bool shows_done = r->done_if != CAUSE_NONE && reply->cause == r->done_if;

    if (reply->maybe_applied && shows_done) {
        reply->status = pawl_succeed(p);
        reply->result = result_new(sizeof(struct pawl_header));
    } else if (!is_write(r) || reply->status == PAWL_OK) {
        return;
    } else if (reply->maybe_applied && !reply->is_recorded) {
        reply->status = pawl_fail(
            p, PAWL_MAYBE_APPLIED, "maybe applied: %s%s",
            reply->is_rejection ? "a retry was rejected: " : "", p->error);
    } else if (reply->status == PAWL_UNAVAILABLE ||
               reply->status == PAWL_TIMEOUT) {
        (void)pawl_fail(p, reply->status, "not applied: %s", p->error);
    }
}

static void end(struct call *c)
{
    ASSERT(!c->has_ended);
    ASSERT(!c->is_parked);
    c->has_ended = true;
    failures_release(&c->failures);
    finalize_reply(c->p, c->request, &c->reply);
    if (c->on_reply != nullptr) {
        c->on_reply(c->request->context, &c->reply);
        pawl_free(c->reply.result);
        free(c);
    }
}

static void end_early(struct call *c, const char *why)
{
    c->reply.status = pawl_fail(c->p, PAWL_TIMEOUT, "%s", why);
    c->reply.is_transient = true;
    c->p->symptoms = 0;
    end(c);
}

static void on_backoff_end(struct attempt *a);

static void schedule_attempt(struct call *c, uint64_t ms)
{
    c->attempt = (struct attempt){.p = c->p, .on_end = on_backoff_end};
    attempt_delay(&c->attempt, ms);
}

/* Treats a pause of the logins as another rejection of the password. */
static void deny_for_now(struct call *c, uint64_t pause_ms)
{
    c->reply.status =
        pawl_fail(c->p, PAWL_DENIED, "%s", status_text(ST_AUTH_FAILED));
    c->reply.cause = c->p->cause = CAUSE_NONE;
    c->reply.is_transient = c->p->shared->has_logged_in;
    c->reply.is_rejection = true;
    c->p->symptoms = symptoms_of(ST_AUTH_FAILED, nullptr);
    if (c->request->retries_rejections && c->reply.is_transient &&
        remaining_ms(c) > 0) {
        schedule_attempt(c, MIN(pause_ms, remaining_ms(c)));
    } else {
        end(c);
    }
}

static void on_attempt_end(struct attempt *a)
{
    struct call *c = CONTAINER_OF(a, struct call, attempt);
    struct retry_decision d = classify_attempt(c, c->step, a);
    bool again;

    count_attempt_end(c);
    wake_parked(c->p);
    record(c, c->step, a, &d);
    result_give(a->result, d.status == PAWL_OK ? &c->reply.result : nullptr);
    again = !a->is_cancelled && should_continue(c, c->step, &d);
    free(a->text);
    if (a->is_cancelled || (again && c->is_cancelled)) {
        end_early(c, "interrupted");
    } else if (again) {
        schedule_attempt(c, c->backoff_ms);
    } else {
        end(c);
    }
}

/* A call begins at the endpoint of the last call, unless the breaker of that
 * endpoint is open. */
static size_t first_endpoint(const struct pawl *p)
{
    return p->breakers[p->current].open_until_ms > clock_ms()
               ? breaker_choose(p->breakers, p->endpoints.n, p->current)
               : p->current;
}

static void start_attempt(struct call *c)
{
    struct attempt *a = &c->attempt;
    const struct request *r = &c->step_request;

    c->step = next_step(c, &c->step_message, &c->step_request);
    c->n_tokens = c->p->n_tokens;
    c->backoff_ms = 0;
    count_attempt_start(c);
    if (c->n_attempts == 0) {
        c->endpoint = first_endpoint(c->p);
    }
    *a = (struct attempt){.p = c->p, .request = r, .on_end = on_attempt_end};
    a->endpoint = r->endpoint != nullptr ? *r->endpoint : c->endpoint;
    if (r->endpoint == nullptr) {
        c->p->current = c->endpoint;
    }
    if (r->prepare != nullptr) {
        r->prepare(r->context);
    }
    set_metadata(c, c->step, a);
    set_timeouts(c, c->step, a);
    attempt_start(a);
}

static void on_backoff_end(struct attempt *a)
{
    struct call *c = CONTAINER_OF(a, struct call, attempt);
    struct pawl *p = c->p;
    uint64_t pause_ms = login_pause_left_ms(p);

    if (c->is_parked) {
        c->is_parked = false;
        TAILQ_REMOVE(&p->parked, c, link);
    }
    if (c->request->endpoint == nullptr && !p->endpoints_agree) {
        /* pawl_compare_endpoints() has set the message */
        c->reply.status = PAWL_CLUSTER_ID_MISMATCH;
        end(c);
    } else if (c->is_cancelled) {
        end_early(c, "interrupted");
    } else if (pause_ms > 0) {
        deny_for_now(c, pause_ms);
    } else if (!must_wait(c)) {
        start_attempt(c);
    } else if (remaining_ms(c) == 0) {
        end_early(c, "earlier requests are still pending");
    } else {
        /* A call that waits only for the login goes first. */
        c->is_parked = true;
        if (is_limited(c->request)) {
            TAILQ_INSERT_TAIL(&p->parked, c, link);
        } else {
            TAILQ_INSERT_HEAD(&p->parked, c, link);
        }
        schedule_attempt(c, remaining_ms(c));
    }
    wake_parked(p);
}

static void begin(struct call *c, uint64_t delay_ms)
{
    const struct request *r = c->request;
    uint64_t timeout =
        r->timeout_ms > 0 ? r->timeout_ms : c->p->call_timeout_ms;

    c->start_ms = clock_ms() + delay_ms;
    c->deadline_ms = timeout == NO_DEADLINE ? timeout : c->start_ms + timeout;
    failures_init(&c->failures, c->p->endpoints.n);
    schedule_attempt(c, delay_ms);
}

struct call *call_begin(struct pawl *p, const struct request *r,
                        uint64_t delay_ms,
                        void (*on_reply)(void *context, struct reply *reply))
{
    struct call *c = mem_alloc(1, sizeof(*c));

    ASSERT(r->sequence == SEQUENCE_NONE);
    ASSERT(r->timeout_ms != NO_DEADLINE);
    *c = (struct call){.p = p, .request = r, .on_reply = on_reply};
    begin(c, delay_ms);
    return c;
}

void call_interrupt(struct call *c)
{
    c->is_cancelled = true;
    attempt_stop(&c->attempt);
    /* ends the attempt or backoff, and with it c */
    c->attempt.on_end(&c->attempt);
}

void call_send_more(struct call *c, const ProtobufCMessage *m)
{
    if (c->step == STEP_REQUEST && c->attempt.rpc != nullptr &&
        c->attempt.has_response) {
        rpc_call_send(c->attempt.rpc, m);
    }
}

struct reply call_run(struct pawl *p, const struct request *r)
{
    struct call c = {
        .p = p, .request = r, .needs_session = r->sequence == SEQUENCE_OPEN};

    p->cause = CAUSE_NONE;
    if (r->endpoint != nullptr && *r->endpoint >= p->endpoints.n) {
        return (struct reply){
            .status =
                pawl_fail(p, PAWL_INVALID, "endpoint index %zu is out of range",
                          *r->endpoint)};
    }
    if (r->endpoint == nullptr && !p->endpoints_agree &&
        pawl_compare_endpoints(p) != PAWL_OK) {
        return (struct reply){.status = PAWL_CLUSTER_ID_MISMATCH};
    }
    if (c.needs_session && session_may_expire_in_call(p)) {
        call_close_session(p);
    }
    /* Reading what has arrived since the last call detects a closed connection
     * before a write is sent over it. */
    event_base_loop(p->base, EVLOOP_NONBLOCK);
    begin(&c, 0);
    pawl_run_events(p, &c.has_ended, r->cancel_fd);
    if (!c.has_ended) {
        call_interrupt(&c);
    }
    identity_stop_queries(p);
    return c.reply;
}

enum pawl_status call_run_into(struct pawl *p, const struct request *r,
                               void *result)
{
    struct reply reply = call_run(p, r);

    result_give(reply.result, result);
    return reply.status;
}

void call_close_session(struct pawl *p)
{
    Etcdserverpb__LeaseRevokeRequest m =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    const struct request r = {
        ETCD_REQUEST("Lease/LeaseRevoke", &m, lease_revoke),
        .retry = RETRY_IDEMPOTENT,
        .timeout_ms = pawl_scaled_ms(p, CLOSE_SESSION_MS),
        .attempts_max = 1,
    };

    m.id = p->session.lease;
    if (m.id != 0 && rpc_channel_is_up(pawl_channel(p, p->current, false))) {
        /* If the revoke fails, the lease expires automatically. */
        (void)call_run(p, &r);
    }
    session_forget(&p->session);
}
