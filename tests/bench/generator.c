/*
 * generator.c - keeps requests in flight on many connections and measures.
 */
#include "tests/bench/generator.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/base.h"
#include "tests/bench/cpu.h"
#include "tests/bench/watches.h"

enum {
    EVENTS_MAX = 128,
    TICK_MS = 20, /* how often timeouts and connections are checked */
};

#define NS_PER_S UINT64_C(1000000000)
#define NS_PER_MS UINT64_C(1000000)

/*
 *    IDLE ──load──► LOADING ──every key is put──► IDLE
 *      │                                           ▲
 *      └──measure──► WARMING ──► MEASURING ────────┘
 */
enum phase {
    PHASE_IDLE,    /* answers are not followed by requests */
    PHASE_LOADING, /* a request for each key or client */
    PHASE_WARMING, /* the workload, not counted */
    PHASE_MEASURING,
};

struct generator {
    struct generator_config config;
    struct connection **connections;
    struct watches *watches; /* NULL: none */
    size_t next_connection;  /* open loop: whose turn it is */
    int epoll;
    int timer; /* open loop: rings when a request is due */
    enum phase phase;
    uint64_t now_ns; /* CLOCK_MONOTONIC, as of the last read */

    enum op load_op; /* loading */
    uint64_t n_loaded, n_to_load, n_load_failed;
    uint64_t interval_ns; /* open loop: between requests; 0: closed loop */
    uint64_t next_due_ns;
    uint64_t counted;    /* answers */
    struct stats *stats; /* measuring */
};

static uint64_t clock_now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

/* ---- sending ------------------------------------------------------------- */

static void send_request(struct generator *g, struct request *r, enum op op,
                         uint64_t key, uint64_t since_ns)
{
    struct workload *w = g->config.workload;

    r->op = op;
    r->since_ns = since_ns;
    r->body_size = workload_fill(w, op, key, r->body);
    r->answer_size_min = workload_answer_size_min(w, op);
    connection_submit(r->connection, r);
}

/*
 * Send the next request from a free place, in the closed loop. Returns false if
 * the place stays idle.
 */
static bool send_next(struct generator *g, struct request *r)
{
    struct workload *w = g->config.workload;
    enum op op;

    if (!connection_is_up(r->connection)) {
        return false;
    }
    if (r->op == OP_LOCK) { /* in each phase: the others wait for it */
        send_request(g, r, OP_UNLOCK, r->number, g->now_ns);
        return true;
    }
    switch (g->phase) {
    case PHASE_LOADING:
        if (g->n_loaded == g->n_to_load) {
            return false;
        }
        send_request(g, r, g->load_op, g->n_loaded++ % g->config.keys,
                     g->now_ns);
        return true;
    case PHASE_WARMING:
    case PHASE_MEASURING:
        if (g->interval_ns > 0) {
            return false; /* the timer sends */
        }
        op = workload_next_op(w);
        send_request(g, r, op, op == OP_LOCK ? r->number : workload_next_key(w),
                     g->now_ns);
        return true;
    case PHASE_IDLE:
        break;
    }
    return false;
}

static void fill_connection(struct generator *g, struct connection *c)
{
    struct request *r;

    while ((r = connection_take(c))) {
        if (!send_next(g, r)) {
            connection_give_back(c, r);
            return;
        }
    }
}

static void fill_all(struct generator *g)
{
    for (size_t i = 0; i < g->config.connections; i++) {
        fill_connection(g, g->connections[i]);
        connection_flush(g->connections[i]);
    }
}

/* An idle place on the next connection that is up, or NULL. */
static struct request *take_in_turn(struct generator *g)
{
    for (size_t i = 0; i < g->config.connections; i++) {
        size_t turn = g->next_connection++ % g->config.connections;
        struct connection *c = g->connections[turn];
        struct request *r =
            connection_is_open(c) ? connection_take(c) : nullptr;

        if (r) {
            return r;
        }
    }
    return nullptr;
}

/* Open loop: send all that is due by now. */
static void send_due(struct generator *g)
{
    struct workload *w = g->config.workload;

    while (g->phase != PHASE_IDLE && g->next_due_ns <= g->now_ns) {
        struct request *r = take_in_turn(g);

        if (!r) {
            return; /* still due when a place is free */
        }
        send_request(g, r, workload_next_op(w), workload_next_key(w),
                     g->next_due_ns);
        connection_flush(r->connection);
        g->next_due_ns += g->interval_ns;
    }
}

static void set_timer(struct generator *g)
{
    struct itimerspec at = {
        .it_value.tv_sec = (time_t)(g->next_due_ns / NS_PER_S),
        .it_value.tv_nsec = (long)(g->next_due_ns % NS_PER_S),
    };

    timerfd_settime(g->timer, TFD_TIMER_ABSTIME, &at, nullptr);
}

/* ---- answers ------------------------------------------------------------- */

static void count(struct generator *g, const struct request *r,
                  enum outcome how)
{
    struct stats *stats = g->stats;

    if (r->op == OP_UNLOCK && how == OUTCOME_OK) {
        return; /* only the time to acquire counts */
    }
    g->counted++;
    stats->outcomes[how]++;
    if (how == OUTCOME_OK) {
        histogram_add(&stats->latency_ns, g->now_ns - r->since_ns);
    } else if (how == OUTCOME_STATUS && r->grpc_status < GRPC_CODES) {
        stats->codes[r->grpc_status]++;
    }
}

static void on_done(void *context, struct request *r, enum outcome how)
{
    struct generator *g = context;

    if (g->phase == PHASE_MEASURING) {
        count(g, r, how);
    } else if (g->phase == PHASE_LOADING && how != OUTCOME_OK) {
        g->n_load_failed++;
    }
    if (!send_next(g, r)) {
        connection_give_back(r->connection, r);
    }
}

/* ---- the loop ------------------------------------------------------------ */

/* Expire old requests, and reopen lost connections. */
static void maintain_connections(struct generator *g)
{
    uint64_t timeout_ns = g->config.timeout_ms * NS_PER_MS;
    const char *reason;

    for (size_t i = 0; i < g->config.connections; i++) {
        struct connection *c = g->connections[i];

        if (connection_is_open(c)) {
            connection_expire(c, g->now_ns - timeout_ns);
        } else {
            (void)connection_open(c, &reason); /* else at the next tick */
        }
        connection_flush(c);
    }
}

/* Wait for events, at most until until_ns, and handle them. */
static void run_iteration(struct generator *g, uint64_t until_ns)
{
    struct epoll_event events[EVENTS_MAX];
    uint64_t wait_ns = until_ns > g->now_ns ? until_ns - g->now_ns : 0;
    int wait_ms = (int)((wait_ns + NS_PER_MS - 1) / NS_PER_MS);
    int n = epoll_wait(g->epoll, events, EVENTS_MAX, wait_ms);

    g->now_ns = clock_now_ns();
    for (int i = 0; i < n; i++) {
        struct connection *c = events[i].data.ptr;

        if (c) {
            connection_read(c);
            fill_connection(g, c); /* a connection that just came up */
            connection_flush(c);
            g->now_ns = clock_now_ns();
        }
    }
    if (g->interval_ns > 0) {
        send_due(g);
        set_timer(g);
    }
}

/*
 * Run the event loop until end_ns, or until `requests` answers are counted (0:
 * no limit).
 */
static void run_until(struct generator *g, uint64_t end_ns, uint64_t requests)
{
    uint64_t tick_ns = g->now_ns + TICK_MS * NS_PER_MS;

    while (g->now_ns < end_ns && (requests == 0 || g->counted < requests)) {
        run_iteration(g, tick_ns < end_ns ? tick_ns : end_ns);
        if (g->now_ns >= tick_ns) {
            maintain_connections(g);
            tick_ns = g->now_ns + TICK_MS * NS_PER_MS;
        }
    }
}

/* Wait for the requests in flight. Returns false if some remain at end_ns. */
static bool drain(struct generator *g, uint64_t end_ns)
{
    for (;;) {
        size_t in_flight = 0;

        for (size_t i = 0; i < g->config.connections; i++) {
            in_flight += connection_in_flight(g->connections[i]);
        }
        if (in_flight == 0 || g->now_ns >= end_ns) {
            return in_flight == 0;
        }
        run_iteration(g, end_ns);
    }
}

/* ---- life cycle ---------------------------------------------------------- */

/* Wait until every server has answered with its settings. */
static bool wait_until_up(struct generator *g, char *error, size_t error_size)
{
    uint64_t end_ns = g->now_ns + g->config.timeout_ms * NS_PER_MS;

    for (size_t i = 0; i < g->config.connections; i++) {
        struct connection *c = g->connections[i];

        while (!connection_is_up(c)) {
            if (connection_is_open(c) && g->now_ns < end_ns) {
                run_iteration(g, end_ns);
                continue;
            }
            snprintf(error, error_size, "%s: %s",
                     g->config.addresses[i % g->config.n_addresses],
                     connection_is_open(c) ? "no answer" : connection_error(c));
            return false;
        }
    }
    return true;
}

static bool open_connections(struct generator *g, char *error,
                             size_t error_size)
{
    for (size_t i = 0; i < g->config.connections; i++) {
        struct connection_config config = {
            .address = g->config.addresses[i % g->config.n_addresses],
            .tls = g->config.tls,
            .epoll = g->epoll,
            .n_requests = g->config.streams,
            .body_size_max = workload_body_size_max(g->config.workload),
            .first_number = i * g->config.streams,
            .on_done = on_done,
            .context = g,
        };
        const char *reason;

        g->connections[i] = connection_new(&config);
        if (!connection_open(g->connections[i], &reason)) {
            snprintf(error, error_size, "%s: %s", config.address, reason);
            return false;
        }
        connection_flush(g->connections[i]);
    }
    return wait_until_up(g, error, error_size);
}

static bool open_watches(struct generator *g, char *error, size_t error_size)
{
    struct watches_config config = {
        .addresses = g->config.addresses,
        .n_addresses = g->config.n_addresses,
        .epoll = g->epoll,
        .workload = g->config.workload,
        .key = g->config.watched_key,
        .count = g->config.watches,
    };
    uint64_t end_ns = g->now_ns + g->config.timeout_ms * NS_PER_MS;
    const char *reason = "not created in time";

    g->watches = watches_new(&config, &reason);
    while (g->watches && !watches_are_created(g->watches) &&
           !watches_are_lost(g->watches) && g->now_ns < end_ns) {
        run_iteration(g, end_ns);
        watches_start(g->watches);
    }
    if (!g->watches || !watches_are_created(g->watches)) {
        snprintf(error, error_size, "watches: %s", reason);
        return false;
    }
    return true;
}

struct generator *generator_new(const struct generator_config *config,
                                char *error, size_t error_size)
{
    struct generator *g = mem_alloc(1, sizeof(*g));
    struct epoll_event event = {.events = EPOLLIN | EPOLLET};

    g->config = *config;
    g->now_ns = clock_now_ns();
    g->connections = mem_alloc(config->connections, sizeof(*g->connections));
    g->epoll = epoll_create1(EPOLL_CLOEXEC);
    g->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    if (g->epoll < 0 || g->timer < 0 ||
        epoll_ctl(g->epoll, EPOLL_CTL_ADD, g->timer, &event)) {
        abort();
    }
    if (!open_connections(g, error, error_size) ||
        (config->watches > 0 && !open_watches(g, error, error_size))) {
        generator_free(g);
        return nullptr;
    }
    return g;
}

void generator_free(struct generator *g)
{
    for (size_t i = 0; i < g->config.connections; i++) {
        if (g->connections[i]) {
            connection_free(g->connections[i]);
        }
    }
    free(g->connections);
    watches_free(g->watches);
    close(g->epoll);
    close(g->timer);
    free(g);
}

/* ---- loading and measuring ----------------------------------------------- */

/*
 * Send op `count` times, with each key in turn. Returns false if some requests
 * got no answer.
 */
static bool load(struct generator *g, enum op op, uint64_t count,
                 uint64_t end_ns)
{
    bool done;

    g->now_ns = clock_now_ns();
    g->load_op = op;
    g->n_loaded = 0;
    g->n_to_load = count;
    g->n_load_failed = 0;
    g->phase = PHASE_LOADING;
    fill_all(g);
    done = drain(g, end_ns);
    g->phase = PHASE_IDLE;
    return done;
}

bool generator_load(struct generator *g, enum op op, uint64_t timeout_ms,
                    char *error, size_t error_size)
{
    uint64_t end_ns = clock_now_ns() + timeout_ms * NS_PER_MS;
    bool done = load(g, op, g->config.keys, end_ns);

    if (!done || g->n_load_failed > 0) {
        snprintf(error, error_size, "%s of %llu keys: %llu sent, %llu failed%s",
                 op_name(op), (unsigned long long)g->config.keys,
                 (unsigned long long)g->n_loaded,
                 (unsigned long long)g->n_load_failed,
                 done ? "" : ", no time left");
        return false;
    }
    return true;
}

/*
 * Put all keys in turn, count times in all, and wait for the events. Returns
 * false if events are missing or duplicated; then another burst makes no sense.
 */
static bool run_burst(struct generator *g, uint64_t count, struct stats *stats)
{
    uint64_t begin_ns = clock_now_ns(), events = count * g->config.watches;
    uint64_t end_ns = begin_ns + g->config.timeout_ms * NS_PER_MS;
    uint64_t before = watches_events(g->watches), seen;

    (void)load(g, OP_PUT, count, end_ns); /* a failed put: events are missing */
    while ((seen = watches_events(g->watches) - before) < events &&
           g->now_ns < end_ns) {
        run_iteration(g, end_ns);
    }
    stats->outcomes[OUTCOME_OK] += seen < events ? seen : events;
    stats->outcomes[OUTCOME_SHORT] +=
        seen < events ? events - seen : seen - events;
    histogram_add(&stats->latency_ns, g->now_ns - begin_ns);
    return seen == events;
}

static void start(struct generator *g, const struct generator_run *run)
{
    g->now_ns = clock_now_ns();
    g->phase = PHASE_WARMING;
    g->interval_ns = run->rate_per_s > 0 ? NS_PER_S / run->rate_per_s : 0;
    g->next_due_ns = g->now_ns;
    if (g->interval_ns > 0) {
        send_due(g);
        set_timer(g);
    } else {
        fill_all(g);
    }
}

void generator_measure(struct generator *g, const struct generator_run *run,
                       struct stats *stats)
{
    uint64_t begin_ns, end_ns, server_us, own_us;

    memset(stats, 0, sizeof(*stats));
    g->stats = stats;
    g->counted = 0;
    if (run->burst > 0) {
        (void)run_burst(g, run->burst, stats);
        memset(stats, 0, sizeof(*stats));
    } else {
        start(g, run);
        run_until(g, g->now_ns + run->warmup_ms * NS_PER_MS, 0);
    }

    server_us = cpu_of_processes_us(g->config.pids, g->config.n_pids);
    own_us = cpu_of_self_us();
    begin_ns = g->now_ns = clock_now_ns();
    end_ns = begin_ns + run->duration_ms * NS_PER_MS;
    while (run->burst > 0 && g->now_ns < end_ns &&
           run_burst(g, run->burst, stats)) {
    }
    if (run->burst == 0) {
        g->phase = PHASE_MEASURING;
        run_until(g, end_ns, run->requests);
    }

    g->phase = PHASE_IDLE;
    stats->elapsed_ns = g->now_ns - begin_ns;
    stats->own_cpu_us = cpu_of_self_us() - own_us;
    stats->server_cpu_us =
        cpu_of_processes_us(g->config.pids, g->config.n_pids) - server_us;
    if (g->interval_ns > 0 && g->next_due_ns < g->now_ns) {
        stats->unsent = (g->now_ns - g->next_due_ns) / g->interval_ns;
    }
    g->interval_ns = 0;
    drain(g, g->now_ns + g->config.timeout_ms * NS_PER_MS);
}
