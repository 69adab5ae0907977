/*
 * test_costly_requests.c - requests that are built to cost much more than their
 * size. The member runs with limits of the system: it is killed if it computes
 * for too long, and aborts if it allocates too much.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <uthash.h>

#include "etcd/v3election.pb-c.h"
#include "proto/base/sanitizer.h"
#include "server/kv/kv.h"
#include "tests/e2e/clients/client.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"
#include "tests/requests.h"

#define CPU_S_MAX 10 /* each test needs about one, or minutes */
#define DATA_BYTES_MAX ((rlim_t)2 << 30)
#define LARGE_BYTES 1400000

static struct cluster *cluster;
static struct client *client;
static char large[LARGE_BYTES + 1];

static void setup(void)
{
    const struct rlimit cpu = {CPU_S_MAX, CPU_S_MAX};
    const struct rlimit data = {DATA_BYTES_MAX, DATA_BYTES_MAX};

    cluster = cluster_up(&(struct cluster_config){.n = 1});
    /* The sanitizer is slow, and reserves terabytes of address space. */
    if (!HAS_ADDRESS_SANITIZER) {
        ck_assert(prlimit(cluster_pid(cluster, 0), RLIMIT_CPU, &cpu, nullptr) ==
                  0);
        ck_assert(
            prlimit(cluster_pid(cluster, 0), RLIMIT_DATA, &data, nullptr) == 0);
    }
    client = step_connect(cluster, 0);
    memset(large, '/', LARGE_BYTES);
}

static void teardown(void)
{
    client_free(client);
    cluster_free(cluster);
}

static void expect(enum grpc_code code, struct answer a)
{
    ck_assert_msg(a.code == code, "%s: %s", grpc_code_name((int)a.code),
                  a.text);
    answer_release(&a);
}

static struct answer call_txn(const Etcdserverpb__TxnRequest *rq)
{
    return client_call(client, "/etcdserverpb.KV/Txn", &rq->base,
                       &etcdserverpb__txn_response__descriptor);
}

/* Send a transaction that contains op 3600 times, nested in two levels. */
static struct answer call_many_times(Etcdserverpb__RequestOp *op)
{
    enum { WIDTH = 60 };
    Etcdserverpb__TxnRequest outer = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__TxnRequest inner = outer;
    Etcdserverpb__RequestOp nested = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *of_outer[WIDTH], *of_inner[WIDTH];

    nested.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    nested.request_txn = &inner;
    for (size_t i = 0; i < WIDTH; i++) {
        of_outer[i] = &nested;
        of_inner[i] = op;
    }
    outer.success = of_outer;
    inner.success = of_inner;
    outer.n_success = inner.n_success = WIDTH;
    return call_txn(&outer);
}

TEST(many_gets_of_a_large_value_are_stopped_at_the_limit)
{
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    struct answer a;

    expect(GRPC_OK, client_put(client, "k", large, 0, nullptr));
    get.key = text_bytes("k");
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op.request_range = &get;
    a = call_many_times(&op);
    ck_assert_msg(strstr(a.text, "the response needs") != nullptr, "%s",
                  a.text);
}

TEST(read_that_compares_many_keys_goes_through_the_log)
{
    enum { KEYS = 20, FEW = 10, MANY = 100 };
    Etcdserverpb__TxnRequest rq = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare all = ETCDSERVERPB__COMPARE__INIT, *list[MANY];
    struct member_status before, after;

    for (int i = 0; i < KEYS; i++) {
        const char key[] = {(char)('a' + i), '\0'};

        expect(GRPC_OK, client_put(client, key, "", 0, nullptr));
    }
    all.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    all.key = text_bytes("a");
    all.range_end = text_bytes("z");
    for (size_t i = 0; i < MANY; i++) {
        list[i] = &all;
    }
    rq.compare = list;
    rq.n_compare = MANY;
    ck_assert(cluster_status(cluster, 0, &before));
    for (int i = 0; i < FEW; i++) {
        struct answer a = call_txn(&rq);

        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        ck_assert(((Etcdserverpb__TxnResponse *)a.any)->succeeded);
        answer_release(&a);
    }
    ck_assert(cluster_status(cluster, 0, &after));
    ck_assert_uint_ge(after.applied, before.applied + FEW);
    ck_assert_int_eq(after.revision, before.revision);
}

TEST(key_of_slashes_is_put_while_a_lock_has_a_waiter)
{
    const struct lock_request lock = {.name = "lock", .ttl_s = 3600};
    struct call waiter;

    expect(GRPC_OK, client_acquire(client, &lock));
    call_acquire(&waiter, client, &lock);
    expect(GRPC_OK, client_put(client, "after the waiter", "", 0, nullptr));
    large[KV_KEY_BYTES_MAX] = '\0';
    expect(GRPC_OK, client_put(client, large, "", 0, nullptr));
    call_cancel(&waiter);
}

static void count(void *n, const ProtobufCMessage *m)
{
    (void)m;
    ++*(size_t *)n;
}

TEST(many_progress_requests_for_many_watches_get_their_responses)
{
    enum { WATCHES = 100000, REQUESTS = 100000 };
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress =
        ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    struct call stream;
    size_t n = 0;

    expect(GRPC_OK, client_get(client, "k", 0, false));
    stream_open(&stream, client, "/etcdserverpb.Watch/Watch",
                &etcdserverpb__watch_response__descriptor, count, &n);
    create.key = text_bytes("k");
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = &create;
    for (size_t i = 0; i < WATCHES; i++) {
        rpc_call_send(stream.rpc, &rq.base);
    }
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    rq.progress_request = &progress;
    for (size_t i = 0; i < REQUESTS; i++) {
        rpc_call_send(stream.rpc, &rq.base);
    }
    wait_until(n == WATCHES + REQUESTS || stream.rpc == nullptr,
               client_turn(client, 10));
    ck_assert_uint_eq(n, WATCHES + REQUESTS);
    call_cancel(&stream);
}

TEST(member_with_very_many_urls_is_rejected)
{
    enum { URLS = 60000 };
    static char *urls[URLS];
    Etcdserverpb__MemberAddRequest rq = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;

    for (int i = 0; i < URLS; i++) {
        urls[i] = mem_printf("http://127.9.9.9:%d", i + 1);
    }
    rq.peerurls = urls;
    rq.n_peerurls = URLS;
    expect(GRPC_INVALID_ARGUMENT,
           client_call(client, "/etcdserverpb.Cluster/MemberAdd", &rq.base,
                       &etcdserverpb__member_add_response__descriptor));
}

static void send_create(struct call *stream,
                        Etcdserverpb__WatchCreateRequest *create)
{
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;

    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = create;
    rpc_call_send(stream->rpc, &rq.base);
}

TEST(delete_of_many_keys_in_many_watched_ranges_is_sent)
{
    enum { KEYS = 200, RANGES = 60000 };
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType filter =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    Etcdserverpb__DeleteRangeRequest all =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    struct call stream;
    char key[16];
    size_t n = 0;

    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof(key), "k%03d", i);
        expect(GRPC_OK, client_put(client, key, "", 0, nullptr));
    }
    stream_open(&stream, client, "/etcdserverpb.Watch/Watch",
                &etcdserverpb__watch_response__descriptor, count, &n);
    create.key =
        text_bytes(key); /* the last one: only this watch gets an event */
    send_create(&stream, &create);
    create.key = all.key = text_bytes("k");
    create.filters = &filter;
    create.n_filters = 1;
    for (int i = 1; i < RANGES; i++) {
        snprintf(key, sizeof(key), "l%d", i);
        create.range_end = all.range_end = text_bytes(key);
        send_create(&stream, &create);
    }
    wait_until(n == RANGES || stream.rpc == nullptr, client_turn(client, 10));
    expect(GRPC_OK,
           client_call(client, "/etcdserverpb.KV/DeleteRange", &all.base,
                       &etcdserverpb__delete_range_response__descriptor));
    wait_until(n > RANGES || stream.rpc == nullptr, client_turn(client, 10));
    ck_assert_uint_eq(n, RANGES + 1);
    call_cancel(&stream);
}

static void observe(struct call *call, const char *name)
{
    V3electionpb__LeaderRequest rq = V3ELECTIONPB__LEADER_REQUEST__INIT;

    rq.name = text_bytes(name);
    call_start(call, client, "/v3electionpb.Election/Observe", &rq.base,
               &v3electionpb__leader_response__descriptor, nullptr, 0);
}

static void cancel_all(struct call *calls, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        call_cancel(&calls[i]);
    }
}

TEST(large_value_for_many_observers_stays_within_the_limit)
{
    static struct call calls[3000];
    struct client *other;

    for (size_t i = 0; i < ARRAY_LENGTH(calls); i++) {
        observe(&calls[i], "e");
    }
    expect(GRPC_OK, client_get(client, "after the observers", 0, false));
    other = step_connect(cluster, 0);
    expect(GRPC_OK, client_put(other, "e/1", large, 0, nullptr));
    expect(GRPC_OK, client_put(other, "after the value", "", 0, nullptr));
    client_free(other);
    cancel_all(calls, ARRAY_LENGTH(calls));
}

TEST(many_lists_of_the_keys_of_a_lease_stay_within_the_limit)
{
    enum { KEYS = 510, KEY_BYTES = 10000, LEASE = 7 };
    static struct call calls[1000];
    Etcdserverpb__LeaseTimeToLiveRequest rq =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    size_t n_listed = 0;

    expect(GRPC_OK, client_lease_grant(client, LEASE, 3600));
    for (size_t i = 0; i < KEYS; i++) {
        large[KEY_BYTES - i] = '\0';
        expect(GRPC_OK, client_put(client, large, "", LEASE, nullptr));
    }
    rq.id = LEASE;
    rq.keys = true;
    for (size_t i = 0; i < ARRAY_LENGTH(calls); i++) {
        call_start(
            &calls[i], client, "/etcdserverpb.Lease/LeaseTimeToLive", &rq.base,
            &etcdserverpb__lease_time_to_live_response__descriptor, nullptr, 0);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(calls); i++) {
        ck_assert(call_wait(&calls[i], WAIT_TIMEOUT_MS));
        if (calls[i].answer.code == GRPC_OK) {
            ck_assert_uint_eq(calls[i].answer.time_to_live->n_keys, KEYS);
            n_listed++;
        }
        answer_release(&calls[i].answer);
    }
    ck_assert_uint_gt(n_listed, 0);
}

/* A table of uthash stops growing at this size if all items collide. */
#define BUCKETS 128

TEST(watches_with_ids_that_are_chosen_to_collide_are_created)
{
    enum { WATCHES = 100000 };
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    struct call stream;
    size_t n = 0;

    expect(GRPC_OK, client_get(client, "k", 0, false));
    stream_open(&stream, client, "/etcdserverpb.Watch/Watch",
                &etcdserverpb__watch_response__descriptor, count, &n);
    for (size_t i = 0; i < WATCHES; create.watch_id++) {
        unsigned hash;

        HASH_VALUE(&create.watch_id, sizeof(create.watch_id), hash);
        if (hash % BUCKETS == 0) {
            send_create(&stream, &create);
            i++;
        }
    }
    wait_until(n == WATCHES || stream.rpc == nullptr, client_turn(client, 10));
    ck_assert_uint_eq(n, WATCHES);
    call_cancel(&stream);
}

static unsigned fnv_1a(const char *text)
{
    unsigned hash = 2166136261U;

    for (; *text != '\0'; text++) {
        hash = (hash ^ (uint8_t)*text) * 16777619U;
    }
    return hash;
}

TEST(key_is_put_while_observed_names_are_chosen_to_collide)
{
    static struct call calls[30000];
    static char names[ARRAY_LENGTH(calls)][16];
    unsigned number = 0;

    /* This search comes before the first call, which opens the connection. On a
     * busy machine it takes longer than the server waits for a handshake. */
    for (size_t i = 0; i < ARRAY_LENGTH(names);) {
        snprintf(names[i], sizeof(names[i]), "%u", number++);
        if (fnv_1a(names[i]) % BUCKETS == fnv_1a("/") % BUCKETS) {
            i++;
        }
    }
    for (size_t i = 0; i < ARRAY_LENGTH(calls); i++) {
        observe(&calls[i], names[i]);
    }
    expect(GRPC_OK, client_get(client, "after the observers", 0, false));
    large[KV_KEY_BYTES_MAX] = '\0';
    for (int i = 0; i < 400; i++) {
        expect(GRPC_OK, client_put(client, large, "", 0, nullptr));
    }
    cancel_all(calls, ARRAY_LENGTH(calls));
}

TEST(many_watches_read_a_large_revision_one_after_the_other)
{
    enum { KEYS = 47, WATCHES = 32 };
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest all =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    char key[16];
    struct call stream;
    size_t n = 0;

    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        expect(GRPC_OK, client_put(client, key, large, 0, nullptr));
    }
    all.key = text_bytes("k");
    all.range_end = text_bytes("l");
    expect(GRPC_OK,
           client_call(client, "/etcdserverpb.KV/DeleteRange", &all.base,
                       &etcdserverpb__delete_range_response__descriptor));
    stream_open(&stream, client, "/etcdserverpb.Watch/Watch",
                &etcdserverpb__watch_response__descriptor, count, &n);
    create.range_end = text_bytes("l");
    create.start_revision = KEYS + 2;
    create.prev_kv = true;
    create.fragment = true; /* one for each key */
    for (int i = 0; i < WATCHES; i++) {
        send_create(&stream, &create);
    }
    wait_until(n > WATCHES + 2 * KEYS || stream.rpc == nullptr,
               client_turn(client, 10));
    ck_assert_msg(stream.rpc != nullptr, "%s", stream.answer.text);
    call_cancel(&stream);
}

int main(void)
{
    return program_run(setup, teardown);
}
