/*
 * test_large_work.c - one client reads, watches and deletes very many keys;
 * another one continues to write, and there is no election. Prints how long
 * each of its puts took, and how much memory the leader used. make check-large
 * runs it with more KEYS and REVISIONS, and also with MEMBERS=1.
 */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/sanitizer.h"
#include "tests/e2e/clients/client.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"
#include "tests/requests.h"

#define PUTS_MAX 1000000
#define BATCH_KEYS 100
#define BATCH_BYTES 1000000
/* The address sanitizer holds freed memory back, so its peak says nothing. */
#define STREAM_MEMORY_MIB (HAS_ADDRESS_SANITIZER ? INT32_MAX : 100)
#define LISTERS 40
#define WATCHERS 10000
#define PUTS_AT_A_TIME 500

static size_t n_keys, value_bytes;
static struct cluster *cluster;
static size_t leader;            /* all clients use it */
static uint64_t term, waited_ms; /* before the present work */

static void begin_work(void)
{
    waited_ms = cluster_waited_ms(cluster);
    term = cluster_term(cluster);
    leader = cluster_leader(cluster);
}

/* On a busy machine, a request can fail because the leader lost its quorum. */
static void assert_ok(enum grpc_code code, const char *text)
{
    if (code == GRPC_UNAVAILABLE && cluster_size(cluster) > 1) {
        cluster_skip_if_overloaded(cluster, waited_ms);
    }
    ck_assert_msg(code == GRPC_OK, "%s", text);
}

/* ---- the other client ---------------------------------------------------- */

struct other {
    pthread_t thread;
    atomic_bool stop;
    atomic_size_t n;
    uint32_t *us; /* of each put */
    enum grpc_code code;
    char error[256];
};

static void *write_on(void *context)
{
    struct other *o = context;
    struct client *c = step_connect(cluster, leader);

    while (!atomic_load(&o->stop) && o->n < PUTS_MAX && o->error[0] == '\0') {
        uint64_t start_us = clock_us();
        struct answer a = client_put(c, "other", "x", 0, nullptr);

        if (a.code != GRPC_OK) {
            o->code = a.code;
            snprintf(o->error, sizeof(o->error), "%s", a.text);
        }
        answer_release(&a);
        o->us[o->n++] = (uint32_t)(clock_us() - start_us);
    }
    client_free(c);
    return nullptr;
}

static void other_start(struct other *o)
{
    *o = (struct other){.us = mem_alloc(PUTS_MAX, sizeof(o->us[0]))};
    ck_assert_int_eq(pthread_create(&o->thread, nullptr, write_on, o), 0);
}

static int compare_us(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x > y) - (x < y);
}

static void other_stop(struct other *o)
{
    atomic_store(&o->stop, true);
    ck_assert_int_eq(pthread_join(o->thread, nullptr), 0);
    assert_ok(o->code, o->error);
    qsort(o->us, o->n, sizeof(o->us[0]), compare_us);
}

/* ---- the large work ------------------------------------------------------ */

struct work {
    const char *name, *path;
    const ProtobufCMessageDescriptor *response;
    size_t (*count)(const ProtobufCMessage *m); /* pairs or events */
    size_t n, n_wanted; /* it is complete at n_wanted, or when the call ends */
    size_t n_clients; /* each sends the request on its own connection; 0: one */
    size_t closed;    /* calls */
    enum grpc_code code;
    char text[256];
};

static void on_message(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct work *w = rpc_call_context(c);

    w->n += w->count(m);
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct work *w = rpc_call_context(c);

    (void)maybe_processed;
    w->closed++;
    if (code != GRPC_OK) {
        w->code = code;
        snprintf(w->text, sizeof(w->text), "%s", text != nullptr ? text : "");
    }
}

static const struct rpc_call_events events = {on_message, on_close};

/* A connection whose client accepts responses of any size. */
struct connection {
    struct event_base *base;
    struct rpc_loop *loop;
    struct rpc_channel *channel;
};

static struct rpc_channel *channel_new(struct rpc_loop *loop)
{
    struct rpc_channel_config config = {.connect_timeout_ms = WAIT_TIMEOUT_MS};

    config.address = cluster_address(cluster, leader);
    rpc_limits_defaults(&config.limits);
    config.limits.message_bytes_max = (size_t)1 << 30;
    return rpc_channel_new(loop, &config);
}

static void connection_open(struct connection *c)
{
    c->base = event_base_new();
    c->loop = rpc_loop_new(c->base);
    c->channel = channel_new(c->loop);
}

static void connection_close(struct connection *c)
{
    rpc_channel_free(c->channel);
    rpc_loop_free(c->loop);
    event_base_free(c->base);
}

static void connection_iteration(struct connection *c)
{
    rpc_loop_flush(c->loop);
    event_base_loop(c->base, EVLOOP_ONCE);
}

static struct rpc_call *work_start(struct rpc_channel *channel, struct work *w,
                                   const ProtobufCMessage *rq)
{
    struct rpc_call *call = rpc_call_start(channel, w->path, w->response,
                                           nullptr, 0, 0, &events, w);

    rpc_call_send(call, rq);
    return call;
}

/* The leader's peak memory use since the last clear, in MiB. */
static long peak_memory(bool clear)
{
    char *path = mem_printf("/proc/%d/%s", (int)cluster_pid(cluster, leader),
                            clear ? "clear_refs" : "status");
    FILE *f = fopen(path, clear ? "w" : "r");
    char line[128];
    long kib = 0;

    ck_assert_ptr_nonnull(f);
    if (clear) {
        fputs("5", f);
    }
    while (!clear && fgets(line, sizeof(line), f) != nullptr) {
        if (strncmp(line, "VmHWM:", 6) == 0) {
            kib = strtol(line + 6, nullptr, 10);
        }
    }
    ck_assert_int_eq(fclose(f), 0);
    free(path);
    return clear ? peak_memory(false) : kib / 1024;
}

/* Returns how much more memory the server needed, in MiB. */
static long work_run(struct work *w, const ProtobufCMessage *rq)
{
    struct connection c;
    struct other o;
    struct rpc_channel *channels[LISTERS];
    size_t n_clients = w->n_clients > 0 ? w->n_clients : 1;
    size_t most; /* the place of the 99th percentile */
    long before, more;
    uint64_t start_ms;

    begin_work();
    before = peak_memory(true);
    start_ms = clock_ms();
    connection_open(&c);
    other_start(&o);
    for (size_t i = 0; i < n_clients; i++) {
        struct rpc_call *call;

        channels[i] = channel_new(c.loop);
        call = work_start(channels[i], w, rq);
        if (w->n_wanted == 0) {
            rpc_call_half_close(call);
        }
    }
    while (w->closed < n_clients && (w->n_wanted == 0 || w->n < w->n_wanted)) {
        connection_iteration(&c);
    }
    other_stop(&o);
    more = peak_memory(false) - before;
    most = o.n * 99 / 100;
    printf("%-24s %7zu keys in %6llu ms, memory +%4ld MiB; meanwhile %5zu puts,"
           " median %4.1f ms, 99 %% %4.1f, longest %5.1f\n",
           w->name, w->n, (unsigned long long)(clock_ms() - start_ms), more,
           o.n, o.n > 0 ? o.us[o.n >> 1] / 1e3 : 0,
           o.n > 0 ? o.us[most] / 1e3 : 0, o.n > 0 ? o.us[o.n - 1] / 1e3 : 0);
    fflush(stdout);
    free(o.us);
    assert_ok(w->code, w->text);
    cluster_assert_same_term(cluster, term, waited_ms);
    for (size_t i = 0; i < n_clients; i++) {
        rpc_channel_free(channels[i]);
    }
    connection_close(&c);
    return more;
}

/* ---- requests ------------------------------------------------------------ */

static size_t count_range(const ProtobufCMessage *m)
{
    return ((const Etcdserverpb__RangeResponse *)m)->n_kvs;
}

static size_t count_piece(const ProtobufCMessage *m)
{
    const Etcdserverpb__RangeStreamResponse *rs =
        (const Etcdserverpb__RangeStreamResponse *)m;

    return rs->range_response != nullptr ? rs->range_response->n_kvs : 0;
}

static size_t count_deleted(const ProtobufCMessage *m)
{
    return ((const Etcdserverpb__DeleteRangeResponse *)m)->n_prev_kvs;
}

static size_t count_events(const ProtobufCMessage *m)
{
    return ((const Etcdserverpb__WatchResponse *)m)->n_events;
}

static Etcdserverpb__RangeRequest all_keys(void)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;

    rq.key = text_bytes("k/");
    rq.range_end = text_bytes("k0");
    return rq;
}

static Etcdserverpb__WatchCreateRequest from_the_start(const char *key,
                                                       const char *end)
{
    Etcdserverpb__WatchCreateRequest rq =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;

    rq.key = text_bytes(key);
    rq.range_end = text_bytes(end);
    rq.start_revision = 2;
    return rq;
}

static struct work watch_of(const char *name, size_t n_wanted)
{
    return (struct work){
        .name = name,
        .path = "/etcdserverpb.Watch/Watch",
        .response = &etcdserverpb__watch_response__descriptor,
        .count = count_events,
        .n_wanted = n_wanted,
    };
}

static struct work stream_of(const char *name)
{
    return (struct work){
        .name = name,
        .path = "/etcdserverpb.KV/RangeStream",
        .response = &etcdserverpb__range_stream_response__descriptor,
        .count = count_piece,
    };
}

/* ---- tests --------------------------------------------------------------- */

/* Keys first to first + n - 1, in one transaction. */
static void put_batch(struct client *c, size_t first, size_t n)
{
    static char keys[BATCH_KEYS][24];
    Etcdserverpb__PutRequest puts[BATCH_KEYS];
    Etcdserverpb__RequestOp ops[BATCH_KEYS], *list[BATCH_KEYS];
    Etcdserverpb__TxnRequest rq = ETCDSERVERPB__TXN_REQUEST__INIT;
    uint8_t *value = mem_alloc(value_bytes, 1);
    struct answer a;

    for (size_t i = 0; i < n; i++) {
        snprintf(keys[i], sizeof(keys[i]), "k/%09zu", first + i);
        etcdserverpb__put_request__init(&puts[i]);
        puts[i].key = text_bytes(keys[i]);
        puts[i].value = (ProtobufCBinaryData){value_bytes, value};
        etcdserverpb__request_op__init(&ops[i]);
        ops[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        ops[i].request_put = &puts[i];
        list[i] = &ops[i];
    }
    rq.success = list;
    rq.n_success = n;
    a = client_call(c, "/etcdserverpb.KV/Txn", &rq.base,
                    &etcdserverpb__txn_response__descriptor);
    assert_ok(a.code, a.text);
    answer_release(&a);
    free(value);
}

static size_t number_of(const char *variable, size_t otherwise)
{
    const char *text = getenv(variable);

    return text != nullptr ? strtoul(text, nullptr, 10) : otherwise;
}

static void start_cluster(size_t n)
{
    cluster = cluster_up(&(struct cluster_config){.n = n});
    begin_work();
}

static void put_keys(void)
{
    struct client *c;
    size_t batch;

    batch = BATCH_BYTES / (value_bytes + 1) + 1;
    batch = batch < BATCH_KEYS ? batch : BATCH_KEYS;
    c = step_connect(cluster, leader);
    for (size_t i = 0; i < n_keys; i += batch) {
        put_batch(c, i, n_keys - i < batch ? n_keys - i : batch);
    }
    client_free(c);
}

static void teardown(void)
{
    cluster_free(cluster);
}

TEST(other_clients_write_during_large_reads_watches_and_deletes)
{
    Etcdserverpb__RangeRequest range = all_keys();
    Etcdserverpb__DeleteRangeRequest delete =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = from_the_start("k/", "k0");
    Etcdserverpb__WatchRequest watch = ETCDSERVERPB__WATCH_REQUEST__INIT;
    bool fits = n_keys * (value_bytes + 50) < (size_t)250 << 20;
    struct work whole = {.name = "Range",
                         .path = "/etcdserverpb.KV/Range",
                         .response = &etcdserverpb__range_response__descriptor,
                         .count = count_range};
    struct work deleted = {
        .name = fits ? "DeleteRange with prev_kv" : "DeleteRange",
        .path = "/etcdserverpb.KV/DeleteRange",
        .response = &etcdserverpb__delete_range_response__descriptor,
        .count = count_deleted};
    struct work stream = stream_of("RangeStream");
    struct work listers = whole;
    struct work missed = watch_of("Watch from the start", n_keys);

    watch.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    watch.create_request = &create;
    start_cluster(number_of("MEMBERS", 3));
    put_keys();
    ck_assert_int_lt(work_run(&stream, &range.base), STREAM_MEMORY_MIB);
    ck_assert_uint_eq(stream.n, n_keys);
    (void)work_run(&missed, &watch.base);
    ck_assert_uint_eq(missed.n, n_keys);
    if (fits) {
        (void)work_run(&whole, &range.base);
        ck_assert_uint_eq(whole.n, n_keys);
    }
    listers.name = "Range of 40 clients";
    listers.n_clients = LISTERS;
    range.limit = (int64_t)n_keys / 10;
    /* All clients have one address, whose share of the memory is 512 MiB. */
    range.keys_only = LISTERS * (n_keys / 10) * (value_bytes + 50) > (size_t)400
                                                                         << 20;
    (void)work_run(&listers, &range.base);
    ck_assert_uint_eq(listers.n, LISTERS * (n_keys / 10));
    delete.key = range.key;
    delete.range_end = range.range_end;
    delete.prev_kv = fits;
    (void)work_run(&deleted, &delete.base);
    ck_assert_uint_eq(deleted.n, fits ? n_keys : 0);
}

/* The events and the range use the same connection. */
TEST(events_arrive_while_a_large_range_is_read)
{
    Etcdserverpb__RangeRequest range = all_keys();
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    struct work watch = watch_of("Watch", 1), stream = stream_of("RangeStream");
    struct connection c;
    struct other o;
    uint64_t longest_us = 0, last_us;
    size_t n = 0;

    start_cluster(1);
    put_keys();
    create.key = text_bytes("other");
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = &create;
    connection_open(&c);
    work_start(c.channel, &watch, &rq.base);
    other_start(&o);
    while (watch.n == 0) {
        connection_iteration(&c);
    }
    watch.n = 0;
    rpc_call_half_close(work_start(c.channel, &stream, &range.base));
    last_us = clock_us();
    while (!stream.closed) {
        connection_iteration(&c);
        if (watch.n > n || stream.closed) {
            uint64_t now_us = clock_us();

            longest_us =
                now_us - last_us > longest_us ? now_us - last_us : longest_us;
            last_us = now_us;
            n = watch.n;
        }
    }
    other_stop(&o);
    printf(
        "%zu events arrived while %zu keys were read on the same "
        "connection; longest time without one %.1f ms, longest put %.1f ms\n",
        n, stream.n, (double)longest_us / 1e3, o.us[o.n - 1] / 1e3);
    free(o.us);
    ck_assert_int_eq(stream.code, GRPC_OK);
    ck_assert_uint_eq(stream.n, n_keys);
    ck_assert_uint_gt(n, 0);
    connection_close(&c);
}

/*
 * Put keys, each at its own revision. Returns their number, which is at least
 * n.
 */
static size_t put_revisions(size_t n)
{
    static struct call calls[PUTS_AT_A_TIME];
    struct client *c = step_connect(cluster, leader);
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    size_t done = 0;

    rq.key = rq.value = text_bytes("k/000000000");
    for (; done < n; done += PUTS_AT_A_TIME) {
        for (size_t i = 0; i < PUTS_AT_A_TIME; i++) {
            call_start(&calls[i], c, "/etcdserverpb.KV/Put", &rq.base,
                       &etcdserverpb__put_response__descriptor, nullptr, 0);
        }
        for (size_t i = 0; i < PUTS_AT_A_TIME; i++) {
            ck_assert(call_wait(&calls[i], WAIT_TIMEOUT_MS));
            assert_ok(calls[i].answer.code, calls[i].answer.text);
            answer_release(&calls[i].answer);
        }
    }
    client_free(c);
    return done;
}

/* By watch id: the revision of its last event, minus that of an empty store. */
static int64_t received[WATCHERS + 1];

static size_t count_in_order(const ProtobufCMessage *m)
{
    const Etcdserverpb__WatchResponse *rs =
        (const Etcdserverpb__WatchResponse *)m;

    for (size_t i = 0; i < rs->n_events; i++) {
        int64_t revision = rs->events[i]->kv->mod_revision;

        /*
         * ck_assert() is too slow here, because it writes to a file each time.
         */
        if (revision != 1 + ++received[rs->watch_id]) {
            ck_abort_msg("revision %lld is out of order", (long long)revision);
        }
    }
    return rs->n_events;
}

TEST(watcher_far_behind_receives_each_revision_in_order)
{
    Etcdserverpb__WatchCreateRequest create = from_the_start("k/", "k0");
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    struct work watch;

    start_cluster(1);
    watch = watch_of("Watch far behind",
                     put_revisions(number_of("REVISIONS", 20000)));
    watch.count = count_in_order;
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = &create;
    ck_assert_int_lt(work_run(&watch, &rq.base), STREAM_MEMORY_MIB);
    ck_assert_uint_eq(watch.n, watch.n_wanted);
}

/* These watches share one stream. */
struct watches {
    size_t n_created, n_events, n_canceled;
};

static struct watches seen;

static size_t note_response(const ProtobufCMessage *m)
{
    const Etcdserverpb__WatchResponse *rs =
        (const Etcdserverpb__WatchResponse *)m;

    seen.n_created += rs->created != 0;
    seen.n_canceled += rs->canceled != 0;
    seen.n_events += rs->n_events;
    return 0;
}

static void create_watch(struct rpc_call *call, size_t i, size_t key_number)
{
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    char key[24];

    snprintf(key, sizeof(key), "k/%09zu", key_number);
    create.key = text_bytes(key);
    create.watch_id = (int64_t)i + 1;
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = &create;
    rpc_call_send(call, &rq.base);
}

static void cancel_watch(struct rpc_call *call, size_t i)
{
    Etcdserverpb__WatchCancelRequest cancel =
        ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;

    cancel.watch_id = (int64_t)i + 1;
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    rq.cancel_request = &cancel;
    rpc_call_send(call, &rq.base);
}

static uint64_t report(const char *what, size_t n, uint64_t start_ms)
{
    uint64_t now_ms = clock_ms();

    printf("%zu watches %s in %llu ms\n", n, what,
           (unsigned long long)(now_ms - start_ms));
    return now_ms;
}

TEST(each_key_has_a_watch_and_all_are_canceled_at_once)
{
    struct work watch = watch_of("Watch", 1);
    struct client *writer;
    long before;
    uint64_t at_ms;
    size_t n = n_keys / 2;
    struct connection c;
    struct rpc_call *call;

    start_cluster(1);
    put_keys();
    writer = client_new(cluster_address(cluster, leader));
    before = peak_memory(true);
    at_ms = clock_ms();
    seen = (struct watches){};
    value_bytes = 1; /* of the puts below */
    watch.count = note_response;
    connection_open(&c);
    call = rpc_call_start(c.channel, watch.path, watch.response, nullptr, 0, 0,
                          &events, &watch);
    for (size_t i = 0; i < n; i++) {
        create_watch(call, i, i);
    }
    while (seen.n_created < n) {
        connection_iteration(&c);
    }
    at_ms = report("were created", n, at_ms);
    for (size_t i = 0; i < n; i += BATCH_KEYS) {
        put_batch(writer, i, BATCH_KEYS);
    }
    while (seen.n_events < n) {
        connection_iteration(&c);
    }
    at_ms = report("received an event each", n, at_ms);
    for (size_t i = 0; i < n; i++) {
        cancel_watch(call, i);
    }
    while (seen.n_canceled < n) {
        connection_iteration(&c);
    }
    (void)report("were canceled", n, at_ms);
    printf("the server needed %ld MiB for them\n", peak_memory(false) - before);
    ck_assert(!watch.closed);
    ck_assert_uint_eq(seen.n_events, n);
    client_free(writer);
    connection_close(&c);
}

TEST(all_watchers_of_one_key_receive_each_event)
{
    enum { PUTS = 10 };
    struct work watch = watch_of("Watch", WATCHERS * PUTS);
    struct client *writer;
    struct connection c;
    struct rpc_call *call;
    uint64_t at_ms;

    start_cluster(1);
    writer = step_connect(cluster, leader);
    seen = (struct watches){};
    value_bytes = 100;
    watch.count = note_response;
    connection_open(&c);
    call = rpc_call_start(c.channel, watch.path, watch.response, nullptr, 0,
                          WAIT_TIMEOUT_MS, &events, &watch);
    for (size_t i = 0; i < WATCHERS; i++) {
        create_watch(call, i, 0);
    }
    while (!watch.closed && seen.n_created < WATCHERS) {
        connection_iteration(&c);
    }
    watch.count = count_in_order;
    at_ms = clock_ms();
    for (size_t i = 0; i < PUTS; i++) {
        put_batch(writer, 0, 1);
    }
    while (!watch.closed && watch.n < watch.n_wanted) {
        connection_iteration(&c);
    }
    ck_assert_uint_eq(watch.n, watch.n_wanted);
    (void)report("of one key received 10 events each", WATCHERS, at_ms);
    client_free(writer);
    connection_close(&c);
}

int main(void)
{
    n_keys = number_of("KEYS", 20000);
    value_bytes = number_of("VALUE_BYTES", 1000);
    return program_run(nullptr, teardown);
}
