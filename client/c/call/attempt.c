/*
 * attempt.c - one RPC at one endpoint. call.c decides what follows.
 */
#include "client/c/call/internal.h"

/*
 * The error message of a gRPC timeout. If the timeout occurs during a DNS
 * lookup, proto/rpc appends details. The connection is then not suspect,
 * because a new one would abandon the lookup.
 */
#define DEADLINE_TEXT "context deadline exceeded"

static void set_timer(struct attempt *a, void (*fire)(struct timer *t),
                      uint64_t due_ms)
{
    a->timer.fire = fire;
    timer_set(a->p->base, &a->timer, due_ms);
}

/*
 * Returns true if the connection of an attempt that has timed out should be
 * closed. That would also abort its other attempts and streams, which may have
 * more time. So a connection that they use is kept, unless no liveness signal
 * arrives on it.
 */
static bool is_suspect(const struct attempt *a)
{
    uint64_t idle_max_ms = pawl_scaled_ms(a->p, IDLE_TIMEOUT_MS) - HEARTBEAT_MS;

    return a->connection->n_attempts == 0 ||
           rpc_channel_idle_ms(a->connection->channel) > idle_max_ms ||
           liveness_is_health_check_overdue(&a->p->liveness[a->endpoint]);
}

/*
 * Records a timeout. A request that has only waited for a free stream does not
 * make its connection suspect.
 */
static void time_out(struct attempt *a)
{
    bool has_waited_for_stream = a->request->is_bulk &&
                                 !a->outcome.maybe_processed &&
                                 rpc_channel_is_up(a->connection->channel);

    if (has_waited_for_stream) {
        a->outcome.code = GRPC_UNAVAILABLE;
        a->outcome.text = "too many watches: the server's limit on concurrent "
                          "streams was reached";
    } else {
        a->outcome.code = GRPC_DEADLINE_EXCEEDED;
        a->outcome.text = DEADLINE_TEXT;
        if (!a->is_id_query && is_suspect(a)) {
            a->connection->is_suspect = true;
        }
    }
}

/* Ends an idle stream, unless a large message is still arriving. */
static void on_idle_timeout(struct timer *t)
{
    struct attempt *a = CONTAINER_OF(t, struct attempt, timer);
    /* An etcd server confirms a watch, but sends no heartbeats after that. */
    bool expects_message = !a->has_response || !a->p->is_etcd;

    if (rpc_call_partial_bytes(a->rpc) > a->partial_bytes) {
        a->partial_bytes = rpc_call_partial_bytes(a->rpc);
        set_timer(a, on_idle_timeout,
                  clock_ms() + pawl_scaled_ms(a->p, IDLE_TIMEOUT_MS));
    } else if (expects_message) {
        rpc_call_cancel(a->rpc);
        time_out(a);
    }
}

/*
 * Fails the attempt with the error that a pawld server of another cluster would
 * return.
 */
static void reject_other_cluster(struct attempt *a)
{
    rpc_call_cancel(a->rpc); /* on_close() sets an outcome, which is replaced */
    a->outcome = (struct outcome){
        .code = status_code(ST_CLUSTER_ID_MISMATCH),
        .text = "pawl: cluster ID mismatch: check the endpoints, or restart "
                "this program if the cluster was restored",
        .maybe_processed = true,
        .claim = RPC_OUTCOME_UNKNOWN,
        .error = ST_CLUSTER_ID_MISMATCH,
        .retry = RPC_RETRY_NO,
    };
}

/* Records what a message shows about its endpoint and the cluster. */
static void record_response(struct attempt *a)
{
    const struct request *r = a->request;
    bool is_first = !a->has_response;

    /*
     * Other requests close the circuit breaker when they end, but a stream
     * stays open.
     */
    if (is_first && r->is_stream) {
        a->p->breakers[a->endpoint] = (struct breaker){};
    }
    liveness_end(a, is_first);
    a->has_response = true;
    if (request_needs_pawl(r)) {
        a->p->shared->is_pawl = true;
    }
    if (r->is_stream || r->may_block) {
        pawl_record_served(a->p);
    }
}

static void on_message(struct rpc_call *rpc, const ProtobufCMessage *m)
{
    struct attempt *a = rpc_call_context(rpc);
    const struct request *r = a->request;
    struct slice session;

    ASSERT(a->rpc == rpc);
    /* A request that is pinned to one endpoint may be served by any cluster. */
    if (r->endpoint == nullptr && !pawl_record_header(a->p, header_of(m))) {
        reject_other_cluster(a);
        return;
    }
    record_response(a);
    if (r->session != nullptr &&
        rpc_call_metadata(rpc, "pawl-session", &session)) {
        a->p->shared->is_pawl = true;
        r->session->size = 0;
        buffer_append(r->session, session.data, session.size);
    }
    if (r->is_stream) {
        a->partial_bytes = 0;
        set_timer(a, on_idle_timeout,
                  clock_ms() + pawl_scaled_ms(a->p, IDLE_TIMEOUT_MS));
    }
    if (r->take != nullptr && !r->take(r->context, m)) {
        a->is_cancelled = true;
        rpc_call_cancel(rpc);
    } else if (r->convert != nullptr && a->result == nullptr) {
        a->result = r->convert(m);
    }
}

static void on_close(struct rpc_call *rpc, enum grpc_code code,
                     const char *text, bool maybe_processed)
{
    struct attempt *a = rpc_call_context(rpc);
    bool is_error_of_server;

    a->text = mem_strdup(text != nullptr ? text : "");
    a->outcome = (struct outcome){
        .code = code,
        .text = a->text,
        .maybe_processed = maybe_processed,
        .claim = rpc_call_outcome(rpc),
        .error = rpc_call_status(rpc),
        .retry = rpc_call_retry(rpc),
    };
    a->rpc = nullptr;
    ASSERT(a->connection->n_attempts > 0);
    a->connection->n_attempts--;
    a->has_failed_over = a->p->liveness[a->endpoint].is_failing_over;
    is_error_of_server = outcome_error(&a->outcome) != ST_OK;
    liveness_end(a, is_error_of_server && !a->has_response);
    if (a->has_failed_over) {
        a->outcome.code = GRPC_DEADLINE_EXCEEDED;
    } else if (strcmp(a->text, DEADLINE_TEXT) == 0) {
        time_out(a);
    }
    attempt_delay(a, 0); /* on_end() must run outside the callbacks of rpc.h */
}

void attempt_start(struct attempt *a)
{
    static const struct rpc_call_events events = {on_message, on_close};
    const struct request *r = a->request;

    ASSERT(a->rpc == nullptr);
    pawl_prune(a->p);
    a->start_ms = clock_ms();
    a->connection = pawl_connection(a->p, a->endpoint, r->is_bulk);
    a->connection->n_attempts++;
    a->rpc = rpc_call_start(pawl_channel(a->p, a->endpoint, r->is_bulk),
                            r->path, r->response, a->metadata, a->n_metadata,
                            r->is_stream ? 0 : a->timeout_ms, &events, a);
    liveness_begin(a);
    if (r->is_stream) {
        /* Its timeout lasts only until the first message: the RPC has none. */
        set_timer(a, on_idle_timeout, a->start_ms + a->timeout_ms);
    }
    rpc_call_send(a->rpc, r->message);
    if (!r->stays_open) {
        rpc_call_half_close(a->rpc);
    }
}

static void on_over(struct timer *t)
{
    struct attempt *a = CONTAINER_OF(t, struct attempt, timer);

    a->has_ended = true;
    pawl_prune(a->p);
    a->on_end(a);
}

void attempt_delay(struct attempt *a, uint64_t ms)
{
    set_timer(a, on_over, clock_ms() + ms);
}

void attempt_stop(struct attempt *a)
{
    if (a->rpc != nullptr) {
        a->is_cancelled = true;
        rpc_call_cancel(a->rpc);
    }
    timer_cancel(&a->timer);
}
