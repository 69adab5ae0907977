/*
 * test_outcomes.c - the status of a call is true, whatever its attempts meet.
 *
 * This program takes the place of client/c/call/attempt.c: a model of a cluster
 * gets the attempts, without a network and with a clock of its own. Each call
 * is run with every script of up to SCRIPT_MAX events, one event for each
 * attempt of any step. After the script the cluster either serves all attempts
 * or is down. When the call has returned, delayed requests arrive. Then its
 * status is compared with what the model has applied.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/c/call/internal.h"
#include "client/ctl/base/request.h"
#include "pawl.pb-c.h"
#include "tests/suite.h"

#define SCRIPT_MAX 4
#define ATTEMPTS_MAX 64
#define START_MS 1000000
#define TIMEOUT_MS 60000
#define LEASE 7 /* of the caller */

/* A call must outlast the events up to TOKEN_EXPIRES. */
#define EVENTS(X)                                                              \
    X(SERVED)                                                                  \
    X(NOT_SENT)                                                                \
    X(NO_LEADER)                                                               \
    X(RESULT_LOST)                                                             \
    X(DELAYED) /* no response; it arrives after the end of the call */         \
    X(TOKEN_EXPIRES)                                                           \
    X(SESSION_ENDS)                                                            \
    X(DENIED)    /* before it is proposed */                                   \
    X(FAILS)     /* when it is executed */                                     \
    X(CANCELLED) /* it is executed, and cancel_fd becomes readable */

#define AS_ENUM(name) name,
#define AS_TEXT(name) #name,
enum event_kind { EVENTS(AS_ENUM) N_EVENTS };
static const char *const event_names[] = {EVENTS(AS_TEXT)};

/* What the model needs of a request. */
struct sent {
    char method[32];
    long token, session, sequence; /* 0: none */
    int64_t lease;
};

static struct model {
    long token, session; /* the valid ones; 0: none */
    long n_logins, n_sessions;
    long sequence;        /* the last one of the session */
    enum status recorded; /* its outcome */
    unsigned applied;     /* how often the request of the call took effect */
    struct sent delayed[SCRIPT_MAX];
    size_t n_delayed;
    bool was_unresponsive; /* an attempt had no response */
    bool was_unsafe;       /* the script had an event that may end a call */
    size_t n_attempts;
} model;

static enum event_kind script[SCRIPT_MAX];
static bool ends_down;
static uint64_t now_ms = START_MS;
static struct pawl *p;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t id, struct timespec *ts)
{
    (void)id;
    *ts = (struct timespec){(time_t)(now_ms / 1000),
                            (long)(now_ms % 1000) * 1000000};
    return 0;
}

/* ---- the cluster --------------------------------------------------------- */

static bool is(const struct sent *s, const char *method)
{
    return strcmp(s->method, method) == 0;
}

static enum status apply(const struct sent *s, enum event_kind e)
{
    if (e == FAILS) {
        return ST_PERMISSION_DENIED;
    }
    if (is(s, "LeaseRevoke") && model.applied > 0) {
        return ST_LEASE_NOT_FOUND;
    }
    model.applied++;
    return ST_OK;
}

/* A write is executed once for each sequence. */
static enum status execute(const struct sent *s, enum event_kind e,
                           enum rpc_outcome *claim)
{
    if (s->session == 0) {
        return apply(s, e);
    }
    if (s->session != model.session) {
        return ST_SESSION_ENDED;
    }
    if (s->sequence < model.sequence) {
        return ST_SEQUENCE_TOO_OLD;
    }
    *claim = RPC_OUTCOME_FAILED;
    if (s->sequence > model.sequence) {
        model.sequence = s->sequence;
        model.recorded = apply(s, e);
    }
    return model.recorded;
}

static enum status serve(const struct sent *s, enum event_kind e,
                         enum rpc_outcome *claim)
{
    *claim = RPC_OUTCOME_NOT_APPLIED;
    if (is(s, "Authenticate")) {
        model.token = e == DENIED ? model.token : ++model.n_logins;
        return e == DENIED ? ST_AUTH_FAILED : ST_OK;
    }
    if (s->token != model.token) {
        return ST_INVALID_AUTH_TOKEN;
    }
    if (e == DENIED) {
        return ST_PERMISSION_DENIED;
    }
    if (is(s, "Open")) {
        model.session = ++model.n_sessions;
        model.sequence = 0;
    }
    if (is(s, "Open") || is(s, "LeaseKeepAlive")) {
        return ST_OK;
    }
    return execute(s, e, claim);
}

static void deliver_delayed(void)
{
    for (size_t i = 0; i < model.n_delayed; i++) {
        enum rpc_outcome claim;

        (void)serve(&model.delayed[i], SERVED, &claim);
    }
}

/* ---- attempts ------------------------------------------------------------ */

static long number_of(const struct attempt *a, const char *name)
{
    for (size_t i = 0; i < a->n_metadata; i++) {
        if (strcmp(a->metadata[i].name, name) == 0) {
            return strtol((const char *)a->metadata[i].value.data, nullptr, 10);
        }
    }
    return 0;
}

static struct sent sent_of(const struct attempt *a)
{
    const void *m = a->request->message;
    struct sent s = {.token = number_of(a, "token"),
                     .session = number_of(a, "pawl-session"),
                     .sequence = number_of(a, "pawl-sequence")};

    snprintf(s.method, sizeof(s.method), "%s",
             strrchr(a->request->path, '/') + 1);
    if (is(&s, "LeaseKeepAlive")) {
        s.lease = ((const Etcdserverpb__LeaseKeepAliveRequest *)m)->id;
    }
    return s;
}

static void respond(struct attempt *a, const struct sent *s)
{
    const struct request *r = a->request;
    void *m = mem_alloc(1, r->response->sizeof_message);
    char text[24];

    protobuf_c_message_init(r->response, m);
    if (is(s, "Authenticate")) {
        snprintf(text, sizeof(text), "%ld", model.token);
        ((Etcdserverpb__AuthenticateResponse *)m)->token = text;
    } else if (is(s, "Open")) {
        Pawl__V1__OpenResponse *open = m;

        snprintf(text, sizeof(text), "%ld", model.session);
        open->session = text;
        open->lease = LEASE + model.session;
        open->ttl = 3 * TIMEOUT_MS / 1000;
    } else if (is(s, "LeaseKeepAlive")) {
        ((Etcdserverpb__LeaseKeepAliveResponse *)m)->ttl =
            s->lease == LEASE + model.session;
    }
    a->has_response = true;
    if (r->take != nullptr) {
        (void)r->take(r->context, m);
    } else if (r->convert != nullptr) {
        a->result = r->convert(m);
    }
    free(m);
}

static enum event_kind next_event(void)
{
    size_t i = model.n_attempts++;

    ASSERT(i < ATTEMPTS_MAX); /* the call does not end */
    if (i < SCRIPT_MAX) {
        model.was_unsafe = model.was_unsafe || script[i] > TOKEN_EXPIRES;
        return script[i];
    }
    if (!ends_down) {
        return SERVED;
    }
    now_ms += TIMEOUT_MS / 2;
    return NOT_SENT;
}

void attempt_start(struct attempt *a)
{
    struct sent s = sent_of(a);
    enum event_kind e = next_event();
    enum rpc_outcome claim = RPC_OUTCOME_NONE;
    enum status st = ST_NO_LEADER;

    now_ms += e == TOKEN_EXPIRES || e == SESSION_ENDS ? 2000 : 1;
    model.token = e == TOKEN_EXPIRES ? -1 : model.token;
    model.session = e == SESSION_ENDS ? 0 : model.session;
    if (e == DELAYED) {
        model.delayed[model.n_delayed++] = s;
    } else if (e != NOT_SENT && e != NO_LEADER) {
        st = serve(&s, e, &claim);
    }
    a->is_cancelled = e == CANCELLED;
    if (e == NOT_SENT) {
        a->outcome = (struct outcome){GRPC_UNAVAILABLE, "refused", false,
                                      .error = ST_OK};
    } else if (e == RESULT_LOST || e == DELAYED || e == CANCELLED) {
        a->outcome =
            (struct outcome){GRPC_UNAVAILABLE, "lost", true, .error = ST_OK};
        model.was_unresponsive = true;
    } else if (st != ST_OK) {
        a->outcome = (struct outcome){status_code(st),
                                      status_text(st),
                                      true,
                                      claim,
                                      st,
                                      status_may_retry(st) ? RPC_RETRY_YES
                                                           : RPC_RETRY_NO};
    } else {
        a->outcome = (struct outcome){GRPC_OK, "", true, .error = ST_OK};
        respond(a, &s);
    }
    a->on_end(a);
}

void attempt_delay(struct attempt *a, uint64_t ms)
{
    (void)ms; /* it is random */
    now_ms++;
    a->on_end(a);
}

void attempt_stop(struct attempt *a)
{
    (void)a; /* each attempt ends at once */
}

/* ---- calls --------------------------------------------------------------- */

static enum pawl_status put(void)
{
    return pawl_put(p, pawl_text("k"), pawl_text("v"), nullptr, nullptr);
}

static enum pawl_status add_guard(void)
{
    return ctl_call(p, "Guards/Add", nullptr, nullptr);
}

static enum pawl_status revoke_lease(void)
{
    return pawl_lease_revoke(p, LEASE, nullptr);
}

static enum pawl_status release(void)
{
    return pawl_lock_release(p, pawl_text("l/7"), 1, nullptr);
}

static const struct {
    const char *name;
    enum pawl_status (*run)(void);
    bool is_once;        /* it must not take effect twice */
    bool keeps_retrying; /* it succeeds after all events up to TOKEN_EXPIRES */
} calls[] = {
    {"put", put, true, true},
    {"add_guard", add_guard, true, false},
    {"revoke_lease", revoke_lease, false, true},
    {"release", release, false, true},
};

/* ---- the oracle ---------------------------------------------------------- */

enum start { NEW_HANDLE, WITH_SESSION, WITH_OLD_SESSION, N_STARTS };

static void reset(enum start start)
{
    model = (struct model){.token = -1};
    free(p->token);
    p->token = nullptr;
    p->login_ms = p->session.requested_ms = 0;
    p->shared->next_login_ms = 0;
    session_forget(&p->session);
    if (start != NEW_HANDLE) {
        model.token = model.n_logins = model.session = model.n_sessions = 1;
        p->token = mem_strdup("1");
        p->session = (struct session){
            .lease = LEASE + 1,
            .text = mem_strdup("1"),
            .ttl_ms = (uint64_t)3 * TIMEOUT_MS,
            .valid_until_ms = start == WITH_SESSION ? UINT64_MAX : 0,
        };
    }
}

/* Returns what is wrong with the status, or NULL. */
static const char *find_status_error(size_t call, enum pawl_status st)
{
    bool has_effect = model.applied > 0;

    if (calls[call].is_once && model.applied > 1) {
        return "it was applied twice";
    }
    if (st == PAWL_OK) {
        return has_effect ? nullptr : "it was not applied";
    }
    if (st != PAWL_MAYBE_APPLIED && has_effect) {
        return "the status says that nothing was changed";
    }
    if (st == PAWL_MAYBE_APPLIED && !model.was_unresponsive) {
        return "each attempt had a response";
    }
    if (calls[call].keeps_retrying && !model.was_unsafe && !ends_down) {
        return "it has given up";
    }
    return nullptr;
}

static void run_script(size_t call, enum start start)
{
    char events[256] = "";
    enum pawl_status st;
    const char *fault;

    reset(start);
    st = calls[call].run();
    now_ms = START_MS; /* the test library has the same clock */
    deliver_delayed();
    fault = find_status_error(call, st);
    for (size_t i = 0; fault != nullptr && i < SCRIPT_MAX; i++) {
        snprintf(events + strlen(events), sizeof(events) - strlen(events),
                 "%s ", event_names[script[i]]);
    }
    if (fault != nullptr) {
        ck_abort_msg("%s, start %d, %sthen %s: %s (%s), but %s",
                     calls[call].name, start, events, ends_down ? "down" : "up",
                     pawl_status_text(st), pawl_error(p), fault);
    }
}

/* The next script that differs in an event which the last call has met. */
static bool next_script(void)
{
    size_t n = model.n_attempts < SCRIPT_MAX ? model.n_attempts : SCRIPT_MAX;

    while (n > 0 && ++script[n - 1] == N_EVENTS) {
        script[--n] = SERVED;
    }
    return n > 0;
}

TEST(J2_status_of_a_call_is_correct_after_any_sequence_of_attempts,
     .runs = ARRAY_LENGTH(calls))
{
    const struct pawl_options o = {.user = "u", .call_timeout_ms = TIMEOUT_MS};

    p = pawl_open(&o, nullptr);
    for (int i = 0; i < 2 * N_STARTS; i++) {
        ends_down = i >= N_STARTS;
        do {
            run_script((size_t)_i, (enum start)(i % N_STARTS));
        } while (next_script());
    }
    session_forget(&p->session);
    pawl_close(p);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
