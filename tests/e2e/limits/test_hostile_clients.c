/*
 * test_hostile_clients.c - a hundred clients of each kind try to use up the
 * server's memory. It stays near --client-memory-bytes, and a client beside
 * them gets all its responses.
 *
 * The hostile clients send and never read. In each round every one of them
 * sends as much as its socket accepts; then the other client makes its calls.
 * It ends when no hostile client can send more and the log names one that was
 * refused, so nothing depends on time.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "etcd/v3lock.pb-c.h"
#include "proto/h2/grpc.h"
#include "server/kv/pack.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"
#include "tests/requests.h"
#include "tests/wire.h"

#define CLIENTS 100
#define ADDRESSES 10 /* that they come from: 127.0.1.1 and up */
#define LIMIT_MIB 64
#define LIMIT_TEXT "67108864"
/* The server's own memory grows too: buffers, the Raft log, free blocks. */
#define OWN_MIB 64
#define LARGE_KEYS 40
#define LARGE_BYTES 50000
#define QUIET_ROUNDS 5 /* without a send; then the test ends */

static struct cluster *cluster;
static struct client *good;

/* ---- what they send ------------------------------------------------------ */

static void put_message(struct buffer *b, uint32_t stream,
                        const ProtobufCMessage *m, bool ends_stream)
{
    struct buffer message = {0}, body = {0};

    pack_fields(&message, m);
    wire_message(&body, &message);
    wire_data(b, stream, &body, ends_stream);
    buffer_release(&message);
    buffer_release(&body);
}

/* Reads of all large keys. */
static void unread_responses(struct buffer *b)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;

    rq.key = text_bytes("large");
    rq.range_end = text_bytes("largf");
    wire_preface(b, WIRE_WINDOW_DEFAULT);
    for (uint32_t i = 0; i < 20; i++) {
        wire_call(b, 2 * i + 1, "/etcdserverpb.KV/Range", NULL, 0);
        put_message(b, 2 * i + 1, &rq.base, true);
    }
}

/* Pipelined reads of all large keys, over HTTP/1.1. */
static void unread_json(struct buffer *b)
{
    static const char request[] =
        "POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nContent-Length: 46\r\n\r\n"
        "{\"key\":\"bGFyZ2U=\",     \"range_end\":\"bGFyZ2Y=\"}";

    for (int i = 0; i < 5000; i++) {
        buffer_append(b, request, sizeof(request) - 1);
    }
}

/* Puts of 1.5 MB whose last bytes never come. */
static void incomplete_requests(struct buffer *b)
{
    static uint8_t part[1490000];
    const struct buffer body = {.data = part, .size = sizeof(part)};

    grpc_put_prefix(part, 1500000);
    wire_preface(b, WIRE_WINDOW_DEFAULT);
    for (uint32_t i = 0; i < 8; i++) {
        wire_call(b, 2 * i + 1, "/etcdserverpb.KV/Put", NULL, 0);
        wire_data(b, 2 * i + 1, &body, false);
    }
}

static void incomplete_json(struct buffer *b)
{
    static const char head[] = "POST /v3/kv/put HTTP/1.1\r\nHost: h\r\n"
                               "Content-Length: 4000000\r\n\r\n{\"key\":\"";

    buffer_append(b, head, sizeof(head) - 1);
    buffer_reserve(b, 3900000);
    memset(b->data + b->size, 'A', 3900000);
    b->size += 3900000;
}

static void many_watches(struct buffer *b)
{
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;
    char key[32];

    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = &create;
    wire_preface(b, WIRE_WINDOW_DEFAULT);
    wire_call(b, 1, "/etcdserverpb.Watch/Watch", NULL, 0);
    for (int i = 0; i < 5000; i++) {
        snprintf(key, sizeof(key), "watched/%d", i);
        create.key = text_bytes(key);
        put_message(b, 1, &rq.base, false);
    }
}

/* Each waits for a lock, with a lease of its own. */
static void many_sessions(struct buffer *b)
{
    V3lockpb__LockRequest rq = V3LOCKPB__LOCK_REQUEST__INIT;

    rq.name = text_bytes("contended");
    wire_preface(b, WIRE_WINDOW_DEFAULT);
    for (uint32_t i = 0; i < 200; i++) {
        wire_call(b, 2 * i + 1, "/v3lockpb.Lock/Lock", NULL, 0);
        put_message(b, 2 * i + 1, &rq.base, true);
    }
}

/* Streams that are open and send nothing. */
static void many_streams(struct buffer *b)
{
    wire_preface(b, WIRE_WINDOW_DEFAULT);
    for (uint32_t i = 0; i < 5000; i++) {
        wire_call(b, 2 * i + 1, "/etcdserverpb.Lease/LeaseKeepAlive", NULL, 0);
    }
}

static void half_open(struct buffer *b)
{
    buffer_append(b, "PRI * HTTP", 10);
}

static const struct kind {
    const char *name;
    void (*fill)(struct buffer *b);
    int connections; /* of each client */
    bool is_refused; /* it asks for more than its share */
} kinds[] = {
    {"unread responses", unread_responses, 1, true},
    {"unread JSON, pipelined", unread_json, 1, true},
    {"incomplete requests", incomplete_requests, 1, true},
    {"incomplete JSON", incomplete_json, 1, true},
    {"many watches", many_watches, 1, true},
    {"many sessions", many_sessions, 1, false},
    {"many streams", many_streams, 1, true},
    {"half-open connections", half_open, 10, false},
};

/* ---- hostile clients ----------------------------------------------------- */

struct hostile {
    int fd;
    size_t sent;
};

/* Returns true if the client could send something. */
static bool hostile_send(struct hostile *h, const struct buffer *b)
{
    ssize_t n = send(h->fd, b->data + h->sent, b->size - h->sent,
                     MSG_NOSIGNAL | MSG_DONTWAIT);

    h->sent += n > 0 ? (size_t)n : 0;
    return n > 0;
}

/* ---- the client beside them ---------------------------------------------- */

static void expect_ok(struct answer a, const struct kind *k, const char *call)
{
    ck_assert_msg(a.code == GRPC_OK, "%s beside %s: %s", call, k->name, a.text);
    answer_release(&a);
}

static void use_server(const struct kind *k, int64_t lease)
{
    struct answer a;

    expect_ok(client_lease_keep_alive(good, lease), k, "keepalive");
    expect_ok(client_put(good, "good", "value", lease, NULL), k, "put");
    expect_ok(client_get(good, "good", 0, false), k, "get");
    a = client_acquire(good, &(struct lock_request){.name = "mine",
                                                    .lease = lease,
                                                    .try_only = true});
    expect_ok(a, k, "lock");
}

static size_t resident_mib(void)
{
    char *path = mem_printf("/proc/%d/statm", (int)cluster_pid(cluster, 0));
    FILE *f = fopen(path, "r");
    unsigned long total, resident;

    ck_assert_ptr_nonnull(f);
    ck_assert_int_eq(fscanf(f, "%lu %lu", &total, &resident), 2);
    fclose(f);
    free(path);
    return resident * (size_t)sysconf(_SC_PAGESIZE) >> 20;
}

/* True if the server has begun to refuse, or if this kind is never refused. */
static bool is_done(const struct kind *k)
{
    return !k->is_refused ||
           cluster_log_has(cluster, 0, "refusing requests from 127.0.1.");
}

TEST(J5_memory_stays_within_the_limit_and_other_clients_are_served,
     .runs = ARRAY_LENGTH(kinds))
{
    const struct kind *k = &kinds[_i];
    int n = CLIENTS * k->connections;
    struct hostile *hostile = mem_alloc((size_t)n, sizeof(*hostile));
    size_t before = resident_mib(), most = before, now;
    struct buffer b = {0};
    struct answer a = client_lease_grant(good, 0, 600);
    int64_t lease = a.grant->id;

    answer_release(&a);
    k->fill(&b);
    for (int i = 0; i < n; i++) {
        hostile[i].fd = wire_connect(
            (struct wire_socket){.address = cluster_address(cluster, 0),
                                 .from = 256 + (size_t)i % ADDRESSES,
                                 .receive_bytes = 4096});
    }
    for (int quiet = 0; quiet < QUIET_ROUNDS || !is_done(k); quiet++) {
        for (int i = 0; i < n; i++) {
            if (hostile_send(&hostile[i], &b)) {
                quiet = 0;
            }
        }
        use_server(k, lease);
        now = resident_mib();
        most = now > most ? now : most;
    }
    printf("%s: %zu MiB, at most %zu MiB\n", k->name, before, most);
    ck_assert_uint_le(most, before + LIMIT_MIB + OWN_MIB);
    ck_assert_uint_eq(cluster_starts(cluster, 0), 1);
    for (int i = 0; i < n; i++) {
        close(hostile[i].fd);
    }
    use_server(k, lease);
    buffer_release(&b);
    free(hostile);
}

static void setup(void)
{
    const char *const flags[] = {"--client-memory-bytes", LIMIT_TEXT, NULL};
    char *value = mem_alloc(LARGE_BYTES + 1, 1), key[32];

    cluster = cluster_new(&(struct cluster_config){.n = 1});
    cluster_start_with(cluster, 0, flags);
    (void)cluster_leader(cluster);
    good = step_connect(cluster, 0);
    memset(value, 'v', LARGE_BYTES);
    for (int i = 0; i < LARGE_KEYS; i++) {
        snprintf(key, sizeof(key), "large%d", i);
        step_succeeds(client_put(good, key, value, 0, NULL));
    }
    free(value);
}

static void teardown(void)
{
    client_free(good);
    cluster_kill(cluster, 0);
    cluster_free(cluster);
}

int main(void)
{
    return program_run(setup, teardown);
}
