/*
 * liveness.c - distinguishes an unresponsive member from a busy one, and fails
 * over from the unresponsive one. docs/internals/lock-protocol.md has the rule.
 *
 *     the last input, or the
 *     start of an attempt     health check             unresponsive
 *     |--------- delay --------->|------- timeout ------->|
 *
 * The health check is a gRPC call, not an HTTP/2 ping. A proxy would respond to
 * a ping for a dead member, and etcd closes a connection on which it gets too
 * many pings.
 */
#include "client/c/call/internal.h"

#include "etcd/health.pb-c.h"

/*
 * The health check delay doubles with each health check that gets a response.
 */
#define HEALTH_CHECK_DELAY_MIN_MS 150
#define HEALTH_CHECK_DOUBLINGS_MAX 4
#define HEALTH_CHECK_TIMEOUT_MIN_MS 250
/* A slower health check counts as taking this long. */
#define HEALTH_CHECK_MAX_MS 1500
#define RECENT_MS 10000 /* a slow check extends the timeout this long */
/* TCP, TLS and HTTP/2 each need a round trip before the health check's own. */
#define CONNECT_ROUND_TRIPS 4
/*
 * A timer that fires later than this shows that the client process itself was
 * paused.
 */
#define LATE_MS 100

/* ---- delays and timeouts ------------------------------------------------- */

/*
 * Returns the round-trip time of the member. For one that has never responded,
 * it assumes the longest of the other members. Returns 0 if none has responded.
 */
static uint64_t round_trip_ms(const struct liveness *s)
{
    uint64_t longest_ms = 0;

    if (s->round_trip_ms > 0) {
        return s->round_trip_ms;
    }
    for (size_t i = 0; i < s->p->endpoints.n; i++) {
        longest_ms = MAX(longest_ms, s->p->liveness[i].round_trip_ms);
    }
    return longest_ms;
}

/*
 * The round-trip estimate falls immediately and rises slowly, so it tracks the
 * shortest recent response time.
 */
static void record_round_trip(struct liveness *s, uint64_t ms)
{
    if (s->round_trip_ms > 0) {
        ms = MIN(ms, s->round_trip_ms + s->round_trip_ms / 8 + 1);
    }
    s->round_trip_ms = MAX(ms, 1);
}

static uint64_t slowest_health_check_ms(const struct liveness *s)
{
    return clock_ms() < s->slowest_until_ms ? s->slowest_ms : 0;
}

static void record_health_check_time(struct liveness *s, uint64_t ms)
{
    ms = MIN(ms, pawl_scaled_ms(s->p, HEALTH_CHECK_MAX_MS));
    if (ms >= slowest_health_check_ms(s)) {
        s->slowest_ms = ms;
        s->slowest_until_ms = clock_ms() + RECENT_MS;
    }
}

static bool is_connected(const struct liveness *s, bool is_bulk)
{
    const struct rpc_channel *channel =
        pawl_connection(s->p, s->endpoint, is_bulk)->channel;

    return channel != nullptr && rpc_channel_is_up(channel);
}

/* When anything last arrived on that connection; 0 if it is not up. */
static uint64_t input_ms(const struct liveness *s, bool is_bulk)
{
    const struct connection *c = pawl_connection(s->p, s->endpoint, is_bulk);

    return is_connected(s, is_bulk)
               ? clock_ms() - rpc_channel_idle_ms(c->channel)
               : 0;
}

static uint64_t health_check_delay_ms(const struct liveness *s)
{
    return MAX(HEALTH_CHECK_DELAY_MIN_MS, 2 * round_trip_ms(s));
}

/* How long a health check may take before its member counts as unresponsive. */
static uint64_t health_check_timeout_ms(const struct liveness *s)
{
    uint64_t round_trips = is_connected(s, false) ? 2 : CONNECT_ROUND_TRIPS;

    return MAX(
        pawl_scaled_ms(s->p, HEALTH_CHECK_TIMEOUT_MIN_MS),
        MAX(2 * slowest_health_check_ms(s), round_trips * round_trip_ms(s)));
}

/*
 * Returns when the last liveness signal for the attempt arrived. A large
 * response on the bulk connection can delay a health check, so it extends the
 * timeout. But behind a load balancer it may come from another member, so it
 * replaces neither the health check nor the handshake of the other connection.
 */
static uint64_t last_signal_ms(const struct liveness *s,
                               const struct attempt *a)
{
    bool is_health_check_sent =
        s->health_check != nullptr && is_connected(s, false);
    bool counts_bulk = a->request->is_bulk || is_health_check_sent;

    return MAX(input_ms(s, false), counts_bulk ? input_ms(s, true) : 0);
}

/*
 * Returns when the next health check is due, or when to fail over. There is no
 * fast failover while no round-trip time is known.
 */
static uint64_t due_ms(const struct liveness *s)
{
    uint64_t least_ms = round_trip_ms(s) > 0 ? 0 : s->p->call_timeout_ms / 3;
    const struct attempt *oldest = TAILQ_FIRST(&s->waiting);
    uint64_t since_ms;

    ASSERT(oldest != nullptr);
    ASSERT(s->n_health_checks <= HEALTH_CHECK_DOUBLINGS_MAX);
    since_ms =
        MAX(last_signal_ms(s, oldest), MAX(s->checked_ms, oldest->start_ms));
    if (s->health_check != nullptr) {
        return since_ms + MAX(health_check_timeout_ms(s), least_ms);
    }
    return since_ms + (health_check_delay_ms(s) << s->n_health_checks);
}

static bool is_late(const struct timer *t)
{
    return clock_ms() > t->due_ms + LATE_MS;
}

/* ---- health checks ------------------------------------------------------- */

/*
 * Any completion of the health check counts as a response, even an error,
 * unless the client drops the connection. A health check that is cancelled
 * would have taken at least this long.
 */
static void on_health_check_end(struct rpc_call *rpc, enum grpc_code code,
                                const char *text, bool maybe_processed)
{
    struct liveness *s = rpc_call_context(rpc);

    (void)code;
    (void)text;
    (void)maybe_processed;
    s->health_check = nullptr;
    if (pawl_connection(s->p, s->endpoint, false)->is_suspect) {
        return;
    }
    s->n_health_checks =
        MIN(s->n_health_checks + 1, HEALTH_CHECK_DOUBLINGS_MAX);
    if (!is_late(&s->timer)) {
        record_health_check_time(s, clock_ms() - s->checked_ms);
    }
    s->checked_ms = clock_ms();
}

static void send_health_check(struct liveness *s)
{
    static const struct rpc_call_events events = {nullptr, on_health_check_end};
    Grpc__Health__V1__HealthCheckRequest request =
        GRPC__HEALTH__V1__HEALTH_CHECK_REQUEST__INIT;

    /*
     * A member rejects an unknown service immediately. To report its real
     * health it may ask the leader, and would seem unresponsive during an
     * election.
     */
    request.service = (char *)"probe";
    ASSERT(s->health_check == nullptr);
    s->checked_ms = clock_ms();
    s->health_check = rpc_call_start(
        pawl_channel(s->p, s->endpoint, false), "/grpc.health.v1.Health/Check",
        &grpc__health__v1__health_check_response__descriptor, nullptr, 0, 0,
        &events, s);
    rpc_call_send(s->health_check, &request.base);
    rpc_call_half_close(s->health_check);
}

/* A missed health check lengthens the timeout by a quarter, because the member
 * may be slow. Its connection is closed, so no late response can show how slow.
 * To adapt in few attempts, the longer timeout applies to all endpoints. */
static void record_missed_health_check(const struct liveness *s)
{
    uint64_t longer_ms = health_check_timeout_ms(s) * 5 / 4;

    for (size_t i = 0; i < s->p->endpoints.n; i++) {
        record_health_check_time(&s->p->liveness[i], longer_ms / 2);
    }
}

/* Closing both connections aborts all attempts and streams at the member. */
void liveness_fail_over(struct liveness *s)
{
    breaker_mark_unresponsive(&s->p->breakers[s->endpoint], clock_ms());
    pawl_connection(s->p, s->endpoint, false)->is_suspect = true;
    pawl_connection(s->p, s->endpoint, true)->is_suspect = true;
    s->is_failing_over = true;
    pawl_prune(s->p);
    s->is_failing_over = false;
    s->n_health_checks = 0;
}

static void on_due(struct timer *t)
{
    struct liveness *s = CONTAINER_OF(t, struct liveness, timer);

    if (s->health_check != nullptr && is_late(t)) {
        /*
         * The timer was late, and the response may already be in the socket, so
         * the timeout starts again.
         */
        s->checked_ms = clock_ms();
    }
    if (clock_ms() < due_ms(s)) {
        timer_set(s->p->base, t, due_ms(s)); /* input has postponed it */
    } else if (s->health_check == nullptr) {
        send_health_check(s);
        timer_set(s->p->base, t, due_ms(s));
    } else {
        record_missed_health_check(s);
        liveness_fail_over(s);
        if (s->p->on_unresponsive != nullptr) {
            s->p->on_unresponsive(s->p, s->endpoint);
        }
    }
}

void liveness_init(struct liveness *s, struct pawl *p, size_t endpoint)
{
    *s = (struct liveness){.p = p, .endpoint = endpoint, .timer.fire = on_due};
    TAILQ_INIT(&s->waiting);
}

void liveness_cancel_unneeded_health_check(struct liveness *s)
{
    if (s->health_check != nullptr && TAILQ_EMPTY(&s->waiting)) {
        rpc_call_cancel(s->health_check);
    }
}

/*
 * Input on the health check's connection restarts its timeout, as in due_ms().
 * A health check that has waited for a slow handshake would otherwise be
 * overdue when it is sent, and a short attempt would close each new connection.
 */
bool liveness_is_health_check_overdue(const struct liveness *s)
{
    uint64_t since_ms = MAX(s->checked_ms, input_ms(s, false));

    return s->health_check != nullptr &&
           clock_ms() >= since_ms + health_check_timeout_ms(s);
}

/* ---- the attempts that wait ---------------------------------------------- */

/* A write that must not be retried can fail over only before it is sent. */
static bool cannot_fail_over(const struct attempt *a)
{
    return !a->may_fail_over || (a->request->retry != RETRY_IDEMPOTENT &&
                                 rpc_channel_is_up(a->connection->channel));
}

void liveness_begin(struct attempt *a)
{
    struct liveness *s = &a->p->liveness[a->endpoint];

    if (cannot_fail_over(a)) {
        return;
    }
    ASSERT(!a->is_waiting);
    a->is_waiting = true;
    TAILQ_INSERT_TAIL(&s->waiting, a, link);
    if (!s->timer.is_set) {
        timer_set(a->p->base, &s->timer, due_ms(s));
    }
}

void liveness_end(struct attempt *a, bool is_first_response)
{
    struct liveness *s = &a->p->liveness[a->endpoint];
    uint64_t ms = clock_ms() - a->start_ms;

    if (is_first_response) {
        record_round_trip(s, ms);
        if (ms < health_check_delay_ms(s)) {
            s->n_health_checks = 0; /* the member is no longer busy */
        }
    }
    if (a->is_waiting) {
        a->is_waiting = false;
        TAILQ_REMOVE(&s->waiting, a, link);
    }
    if (TAILQ_EMPTY(&s->waiting)) {
        timer_cancel(&s->timer);
    }
}

void liveness_on_state(void *liveness, bool is_up, const char *reason)
{
    struct liveness *s = liveness;
    struct attempt *next;

    (void)reason;
    if (!is_up) {
        return;
    }
    /* The requests that have waited for this connection are sent now. */
    for (struct attempt *a = TAILQ_FIRST(&s->waiting); a != nullptr; a = next) {
        next = TAILQ_NEXT(a, link);
        if (cannot_fail_over(a)) {
            liveness_end(a, false);
        }
    }
}
