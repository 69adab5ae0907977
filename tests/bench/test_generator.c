/*
 * test_generator.c - what the generator reports about a server whose answers
 * are known: a thread that answers puts and gets of its own making.
 */
#include "tests/bench/generator.h"

#include <event2/event.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "etcd/rpc.pb-c.h"
#include "etcd/v3lock.pb-c.h"
#include "proto/rpc/rpc.h"
#include "tests/suite.h"

enum { VALUE_SIZE = 64, WATCHES = 25 };

/* ---- the server ---------------------------------------------------------- */

/* How the server handles gets and watches. Puts are always answered. */
enum behaviour { ANSWER, ANSWER_WITHOUT_VALUE, REJECT, NO_RESPONSE };

static enum behaviour behaviour;
static atomic_uint puts_seen, grants_seen, locks_seen, unlocks_seen;
static struct rpc_call *watches[WATCHES]; /* the stream of each */
static size_t n_watches;
static int stop_pipe[2];
static pthread_barrier_t listening;
static pthread_t thread;
static char address[32]; /* the last server's */

static void on_watch(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__WatchResponse rs = ETCDSERVERPB__WATCH_RESPONSE__INIT;

    (void)m;
    ck_assert_uint_lt(n_watches, WATCHES);
    watches[n_watches] = c;
    rs.watch_id = (int64_t)n_watches++;
    rs.created = true;
    rpc_call_send(c, &rs.base);
}

/* With ANSWER_WITHOUT_VALUE, the last watch gets no event. */
static void send_events(const Etcdserverpb__PutRequest *put)
{
    Etcdserverpb__WatchResponse rs = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    Mvccpb__Event event = MVCCPB__EVENT__INIT, *events[] = {&event};
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;

    kv.key = put->key;
    kv.value = put->value;
    event.kv = &kv;
    rs.n_events = 1;
    rs.events = events;
    for (size_t i = 0; i < n_watches; i++) {
        if (behaviour != ANSWER_WITHOUT_VALUE || i + 1 < n_watches) {
            rpc_call_send(watches[i], &rs.base);
        }
    }
}

static void on_put(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;

    puts_seen++;
    send_events((const Etcdserverpb__PutRequest *)m);
    rpc_call_reply(c, &rs.base);
}

static void on_grant(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__LeaseGrantResponse rs =
        ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;

    (void)m;
    grants_seen++;
    rpc_call_reply(c, &rs.base);
}

static void on_lock(struct rpc_call *c, const ProtobufCMessage *m)
{
    V3lockpb__LockResponse rs = V3LOCKPB__LOCK_RESPONSE__INIT;

    (void)m;
    locks_seen++;
    rpc_call_reply(c, &rs.base);
}

static void on_unlock(struct rpc_call *c, const ProtobufCMessage *m)
{
    V3lockpb__UnlockResponse rs = V3LOCKPB__UNLOCK_RESPONSE__INIT;

    (void)m;
    unlocks_seen++;
    rpc_call_reply(c, &rs.base);
}

static void on_get(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT, *kvs[] = {&kv};
    static uint8_t value[VALUE_SIZE];

    kv.key = ((const Etcdserverpb__RangeRequest *)m)->key;
    kv.value.data = value;
    kv.value.len = behaviour == ANSWER ? VALUE_SIZE : 0;
    rs.n_kvs = 1;
    rs.kvs = kvs;
    if (behaviour == REJECT) {
        rpc_call_finish(c, GRPC_UNAVAILABLE, "etcdserver: no leader");
    } else if (behaviour != NO_RESPONSE) {
        rpc_call_reply(c, &rs.base);
    }
}

static const struct rpc_method methods[] = {
    {.path = "/etcdserverpb.KV/Put",
     .request = &etcdserverpb__put_request__descriptor,
     .on_message = on_put},
    {.path = "/etcdserverpb.KV/Range",
     .request = &etcdserverpb__range_request__descriptor,
     .on_message = on_get},
    {.path = "/etcdserverpb.Watch/Watch",
     .client_streams = true,
     .request = &etcdserverpb__watch_request__descriptor,
     .on_message = on_watch},
    {.path = "/etcdserverpb.Lease/LeaseGrant",
     .request = &etcdserverpb__lease_grant_request__descriptor,
     .on_message = on_grant},
    {.path = "/v3lockpb.Lock/Lock",
     .request = &v3lockpb__lock_request__descriptor,
     .on_message = on_lock},
    {.path = "/v3lockpb.Lock/Unlock",
     .request = &v3lockpb__unlock_request__descriptor,
     .on_message = on_unlock},
};

static void on_stop(evutil_socket_t fd, short what, void *context)
{
    (void)fd;
    (void)what;
    *(bool *)context = true;
}

static void *serve(void *unused)
{
    struct event_base *base = event_base_new();
    struct rpc_loop *loop = rpc_loop_new(base);
    struct rpc_limits limits;
    struct rpc_server *server;
    bool stop = false;
    struct event *stopper =
        event_new(base, stop_pipe[0], EV_READ, on_stop, &stop);
    int port = 0;

    (void)unused;
    rpc_limits_defaults(&limits);
    server = rpc_server_new(loop, &limits);
    rpc_server_add(server, methods, ARRAY_LENGTH(methods), nullptr);
    ck_assert_int_eq(rpc_server_listen(server, address, &port), 0);
    snprintf(address, sizeof(address), "127.0.0.1:%d", port);
    event_add(stopper, nullptr);
    pthread_barrier_wait(&listening);
    while (!stop) {
        event_base_loop(base, EVLOOP_ONCE);
        rpc_loop_flush(loop);
    }
    event_free(stopper);
    rpc_server_free(server);
    rpc_loop_free(loop);
    event_base_free(base);
    return nullptr;
}

static void start_server_again(enum behaviour b)
{
    behaviour = b;
    puts_seen = 0;
    n_watches = 0;
    ck_assert_int_eq(pipe(stop_pipe), 0);
    pthread_barrier_init(&listening, nullptr, 2);
    ck_assert_int_eq(pthread_create(&thread, nullptr, serve, nullptr), 0);
    pthread_barrier_wait(&listening);
}

static void start_server(enum behaviour b)
{
    snprintf(address, sizeof(address), "127.0.0.1:0");
    start_server_again(b);
}

static void stop_server(void)
{
    ck_assert_int_eq(write(stop_pipe[1], "", 1), 1);
    pthread_join(thread, nullptr);
    close(stop_pipe[0]);
    close(stop_pipe[1]);
    pthread_barrier_destroy(&listening);
}

/* ---- the generator ------------------------------------------------------- */

static struct workload *workload;
static struct generator *generator;
static struct stats stats;
static char error[256];

static void open_with(const struct workload_config *mix, uint64_t n_watched,
                      uint64_t timeout_ms)
{
    struct workload_config w = *mix;
    static const char *addresses[] = {address};
    struct generator_config g = {.addresses = addresses,
                                 .n_addresses = 1,
                                 .connections = 3,
                                 .streams = 4,
                                 .timeout_ms = timeout_ms,
                                 .watches = n_watched};

    w.keys = n_watched > 0 ? 1 : 100;
    w.key_size = 16;
    w.value_size = VALUE_SIZE;
    w.seed = 1;
    g.keys = w.keys;
    g.workload = workload = workload_new(&w);
    generator = generator_new(&g, error, sizeof(error));
}

static void open_generator(int put_percent, uint64_t timeout_ms)
{
    open_with(&(struct workload_config){.put_percent = put_percent,
                                        .get_percent = 100 - put_percent},
              0, timeout_ms);
}

static void close_generator(void)
{
    generator_free(generator);
    workload_free(workload);
}

static void measure(uint64_t requests, uint64_t rate_per_s)
{
    struct generator_run run = {
        .duration_ms = 20000, .requests = requests, .rate_per_s = rate_per_s};

    generator_measure(generator, &run, &stats);
}

TEST(responses_are_counted)
{
    start_server(ANSWER);
    open_generator(50, 10000);
    measure(5000, 0);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_OK], 5000);
    ck_assert_uint_lt(stats.outcomes[OUTCOME_OK], 5000 + 3 * 4);
    ck_assert_uint_eq(stats.latency_ns.total, stats.outcomes[OUTCOME_OK]);
    ck_assert_uint_gt(stats.elapsed_ns, 0);
    ck_assert_uint_gt(stats.own_cpu_us, 0);
    close_generator();
    stop_server();
}

TEST(load_phase_puts_every_key_once)
{
    start_server(ANSWER);
    open_generator(0, 10000);
    ck_assert(generator_load(generator, OP_PUT, 10000, error, sizeof(error)));
    ck_assert_uint_eq(puts_seen, 100);
    close_generator();
    stop_server();
}

TEST(grpc_status_is_counted_as_its_own_error)
{
    start_server(REJECT);
    open_generator(0, 10000);
    measure(100, 0);
    ck_assert_uint_eq(stats.outcomes[OUTCOME_OK], 0);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_STATUS], 100);
    ck_assert_uint_eq(stats.codes[GRPC_UNAVAILABLE],
                      stats.outcomes[OUTCOME_STATUS]);
    close_generator();
    stop_server();
}

TEST(response_without_the_value_is_an_error)
{
    start_server(ANSWER_WITHOUT_VALUE);
    open_generator(0, 10000);
    measure(100, 0);
    ck_assert_uint_eq(stats.outcomes[OUTCOME_OK], 0);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_SHORT], 100);
    close_generator();
    stop_server();
}

TEST(missing_response_is_a_timeout)
{
    start_server(NO_RESPONSE);
    open_generator(0, 50);
    measure(12, 0);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_TIMEOUT], 12);
    close_generator();
    stop_server();
}

TEST(open_loop_does_not_exceed_its_rate)
{
    start_server(ANSWER);
    open_generator(100, 10000);
    measure(500, 1000); /* half a second, however fast the answers come */
    ck_assert_uint_ge(stats.elapsed_ns, UINT64_C(450) * 1000000);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_OK], 500);
    close_generator();
    stop_server();
}

TEST(burst_ends_with_the_last_event)
{
    struct generator_run run = {.duration_ms = 50, .burst = 30};

    start_server(ANSWER);
    open_with(&(struct workload_config){.put_percent = 100}, WATCHES, 10000);
    generator_measure(generator, &run, &stats);
    ck_assert_uint_gt(stats.latency_ns.total, 0);
    ck_assert_uint_eq(stats.outcomes[OUTCOME_OK],
                      stats.latency_ns.total * 30 * WATCHES);
    ck_assert_uint_eq(stats.outcomes[OUTCOME_SHORT], 0);
    close_generator();
    stop_server();
}

TEST(missing_event_is_an_error)
{
    struct generator_run run = {.duration_ms = 50, .burst = 30};

    start_server(ANSWER_WITHOUT_VALUE);
    open_with(&(struct workload_config){.put_percent = 100}, WATCHES, 500);
    generator_measure(generator, &run, &stats);
    ck_assert_uint_eq(stats.outcomes[OUTCOME_OK], 30 * (WATCHES - 1));
    ck_assert_uint_eq(stats.outcomes[OUTCOME_SHORT], 30);
    close_generator();
    stop_server();
}

TEST(lock_that_was_acquired_is_released)
{
    start_server(ANSWER);
    open_with(&(struct workload_config){.first_lease = 1}, 0, 10000);
    ck_assert(generator_load(generator, OP_GRANT, 10000, error, sizeof(error)));
    ck_assert_uint_eq(grants_seen, 100);
    measure(500, 0);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_OK], 500);
    ck_assert_uint_ge(locks_seen, stats.outcomes[OUTCOME_OK]);
    ck_assert_uint_eq(locks_seen, unlocks_seen);
    close_generator();
    stop_server();
}

TEST(lost_connections_are_counted_and_reopened)
{
    struct generator_run run = {.duration_ms = 100};

    start_server(ANSWER);
    open_generator(100, 10000);
    measure(100, 0);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_OK], 100);
    stop_server();
    generator_measure(generator, &run, &stats);
    ck_assert_uint_eq(stats.outcomes[OUTCOME_OK], 0);
    /* Each place sends once, and not again until the server is back. */
    ck_assert_uint_eq(stats.outcomes[OUTCOME_LOST], 3 * 4);
    start_server_again(ANSWER);
    measure(100, 0);
    ck_assert_uint_ge(stats.outcomes[OUTCOME_OK], 100);
    close_generator();
    stop_server();
}

TEST(refused_connection_is_reported)
{
    start_server(ANSWER);
    stop_server(); /* its port is free now */
    open_generator(100, 10000);
    ck_assert_ptr_null(generator);
    ck_assert_ptr_nonnull(strstr(error, "127.0.0.1"));
    workload_free(workload);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
