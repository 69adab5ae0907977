/*
 * bench_reads.c - how long small requests wait beside large reads.
 *
 *     bench_reads ADDRESS [readers] [keys] [seconds]
 *
 * Puts that many keys with values of 100 bytes. Then that many clients list
 * them all, each again and again, in a process of their own, while here one
 * client puts and one gets a single key every two milliseconds. Prints what
 * the small requests waited and how many lists there were.
 */
#include <arpa/inet.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "etcd/rpc.pb-c.h"
#include "proto/h2/grpc.h"
#include "proto/h2/h2.h"
#include "proto/rpc/rpc.h"

#define VALUE_BYTES 100
#define LOADS 200 /* puts in flight while the keys are made */
#define PAUSE_MS 2
#define SAMPLES_MAX 1000000

static const char *address;

static ProtobufCBinaryData bytes(const char *s)
{
    return (ProtobufCBinaryData){strlen(s), (uint8_t *)(uintptr_t)s};
}

/* ---- clients that read ranges -------------------------------------------- */

/*
 * A reader uses plain HTTP/2, because decoding the responses would cost more
 * than the server needs to build them.
 */
struct reader {
    struct h2_stream stream;
    struct h2 *h2;
    size_t bytes;
};

static uint64_t n_lists, n_short, list_bytes;

#define LITERAL(s)                                                             \
    {                                                                          \
        (const uint8_t *)(s), sizeof(s) - 1                                    \
    }

static void list(struct reader *r)
{
    static const struct h2_header headers[] = {
        {LITERAL(":method"), LITERAL("POST")},
        {LITERAL(":scheme"), LITERAL("http")},
        {LITERAL(":path"), LITERAL("/etcdserverpb.KV/Range")},
        {LITERAL(":authority"), LITERAL("bench")},
        {LITERAL("content-type"), LITERAL("application/grpc")},
        {LITERAL("te"), LITERAL("trailers")},
    };
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    size_t size;
    uint8_t *out;

    rq.key = bytes("list/");
    rq.range_end = bytes("list0");
    size = protobuf_c_message_get_packed_size(&rq.base);
    r->bytes = 0;
    memset(&r->stream, 0, offsetof(struct h2_stream, out));
    out = h2_stream_reserve(&r->stream, GRPC_PREFIX_BYTES + size);
    grpc_put_prefix(out, size);
    protobuf_c_message_pack(&rq.base, out + GRPC_PREFIX_BYTES);
    h2_stream_end(&r->stream, NULL, 0);
    if (!h2_request(r->h2, &r->stream, headers, ARRAY_LENGTH(headers))) {
        abort();
    }
}

static void on_up(struct h2 *c)
{
    struct reader *r = h2_owner(c);

    if (r->stream.h2 == NULL) {
        list(r);
    }
}

static void on_data(struct h2_stream *s, const uint8_t *data, size_t size)
{
    (void)data;
    ((struct reader *)s)->bytes += size;
}

static void on_closed(struct h2_stream *s, uint32_t error)
{
    struct reader *r = (struct reader *)s;

    if (error == H2_LOST) {
        return;
    }
    n_lists++;
    n_short += r->bytes < 1000;
    list_bytes += r->bytes;
    list(r);
}

static void on_lost(struct h2 *c, const char *reason)
{
    (void)c;
    fprintf(stderr, "a reader lost its connection: %s\n", reason);
}

static void ignore_header(struct h2_stream *s, struct slice name,
                          struct slice value)
{
    (void)s;
    (void)name;
    (void)value;
}

static void ignore_headers(struct h2_stream *s, bool trailers)
{
    (void)s;
    (void)trailers;
}

static void ignore_end(struct h2_stream *s)
{
    (void)s;
}

static void ignore_goaway(struct h2 *c)
{
    (void)c;
}

static int connect_to_server(void)
{
    struct sockaddr_in to = {.sin_family = AF_INET};
    const char *colon = strchr(address, ':');
    char host[64];
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    snprintf(host, sizeof(host), "%.*s", (int)(colon - address), address);
    to.sin_port = htons((uint16_t)strtoul(colon + 1, NULL, 10));
    if (inet_pton(AF_INET, host, &to.sin_addr) != 1 ||
        connect(fd, (struct sockaddr *)&to, sizeof(to)) != 0) {
        perror(address);
        exit(1);
    }
    evutil_make_socket_nonblocking(fd);
    return fd;
}

static void run_readers(size_t n, uint64_t seconds)
{
    static const struct h2_events events = {
        .on_header = ignore_header,
        .on_headers = ignore_headers,
        .on_data = on_data,
        .on_end = ignore_end,
        .on_closed = on_closed,
        .on_up = on_up,
        .on_goaway = ignore_goaway,
        .on_lost = on_lost,
    };
    struct event_base *base = event_base_new();
    struct h2_loop loop;
    struct reader *readers = mem_alloc(n, sizeof(*readers));
    uint64_t end = clock_ms() + seconds * 1000;

    h2_loop_init(&loop, base);
    for (size_t i = 0; i < n; i++) {
        struct h2_config config = {
            .events = &events,
            .owner = &readers[i],
            .header_bytes_max = 65536,
            .handshake_ms = 60000,
        };

        readers[i].h2 = h2_new_client(&loop, &config, connect_to_server());
    }
    while (clock_ms() < end) {
        h2_loop_flush(&loop);
        event_base_loop(base, EVLOOP_ONCE);
    }
    printf("%zu readers: %.1f lists a second of %.1f MB, %llu failed\n", n,
           (double)n_lists / (double)seconds,
           n_lists > 0 ? (double)list_bytes / 1e6 / (double)n_lists : 0.0,
           (unsigned long long)n_short);
    fflush(stdout);
    _exit(0);
}

/* ---- small requests ------------------------------------------------------ */

static struct rpc_loop *loop;

struct small {
    struct rpc_channel *channel;
    const char *name, *path;
    const ProtobufCMessageDescriptor *answer;
    const ProtobufCMessage *request;
    bool busy;
    uint64_t since_us, due_ms;
    uint32_t *us;
    size_t n, failed;
};

static void small_closed(struct rpc_call *c, enum grpc_code code,
                         const char *text, bool maybe)
{
    struct small *s = rpc_call_context(c);

    (void)text;
    (void)maybe;
    s->busy = false;
    s->failed += code != GRPC_OK;
    if (s->n < SAMPLES_MAX) {
        s->us[s->n++] = (uint32_t)(clock_us() - s->since_us);
    }
    s->due_ms = clock_ms() + PAUSE_MS;
}

static void ask(struct small *s)
{
    static const struct rpc_call_events events = {.on_close = small_closed};
    struct rpc_call *c;

    if (s->busy || clock_ms() < s->due_ms) {
        return;
    }
    s->busy = true;
    s->since_us = clock_us();
    c = rpc_call_start(s->channel, s->path, s->answer, NULL, 0, 0, &events, s);
    rpc_call_send(c, s->request);
    rpc_call_half_close(c);
}

static int compare(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return x < y ? -1 : x > y;
}

static void report(struct small *s)
{
    if (s->n == 0) {
        printf("%s: no answer at all\n", s->name);
        return;
    }
    qsort(s->us, s->n, sizeof(*s->us), compare);
    size_t p50 = s->n / 2, p99 = s->n * 99 / 100;

    printf("%s: %6zu, median %8.2f ms, p99 %8.2f ms, max %8.2f ms, %zu "
           "failed\n",
           s->name, s->n, s->us[p50] / 1e3, s->us[p99] / 1e3,
           s->us[s->n - 1] / 1e3, s->failed);
}

/* ---- the keys ------------------------------------------------------------ */

static size_t loading, loaded, n_keys;

static void load_closed(struct rpc_call *c, enum grpc_code code,
                        const char *text, bool maybe)
{
    (void)c;
    (void)maybe;
    if (code != GRPC_OK) {
        fprintf(stderr, "cannot put the keys: %s\n", text);
        exit(1);
    }
    loading--;
    loaded++;
}

static void load(struct event_base *base, struct rpc_channel *channel)
{
    static const struct rpc_call_events events = {.on_close = load_closed};
    static uint8_t value[VALUE_BYTES];
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    char key[32];
    size_t started = 0;

    rq.value = (ProtobufCBinaryData){sizeof(value), value};
    while (loaded < n_keys) {
        while (started < n_keys && loading < LOADS) {
            struct rpc_call *c =
                rpc_call_start(channel, "/etcdserverpb.KV/Put",
                               &etcdserverpb__put_response__descriptor, NULL, 0,
                               0, &events, NULL);

            snprintf(key, sizeof(key), "list/%08zu", started++);
            rq.key = bytes(key);
            rpc_call_send(c, &rq.base);
            rpc_call_half_close(c);
            loading++;
        }
        rpc_loop_flush(loop);
        event_base_loop(base, EVLOOP_ONCE);
    }
}

static void on_tick(evutil_socket_t fd, short what, void *context)
{
    (void)fd;
    (void)what;
    (void)context;
}

int main(int argc, char **argv)
{
    size_t n_readers = argc > 2 ? (size_t)strtoul(argv[2], NULL, 10) : 40;
    uint64_t seconds = argc > 4 ? (uint64_t)strtoul(argv[4], NULL, 10) : 10,
             end;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct small small[2] = {
        {.name = "put",
         .path = "/etcdserverpb.KV/Put",
         .answer = &etcdserverpb__put_response__descriptor,
         .request = &put.base},
        {.name = "get",
         .path = "/etcdserverpb.KV/Range",
         .answer = &etcdserverpb__range_response__descriptor,
         .request = &get.base},
    };
    struct rpc_channel_config config = {.connect_timeout_ms = 5000};
    struct timeval often = {0, 1000};
    struct event_base *base;
    struct event *tick;
    pid_t child = -1;

    if (argc < 2) {
        fprintf(stderr, "usage: bench_reads ADDRESS [readers] [keys] "
                        "[seconds]\n");
        return 2;
    }
    address = argv[1];
    n_keys = argc > 3 ? (size_t)strtoul(argv[3], NULL, 10) : 30000;
    base = event_base_new();
    loop = rpc_loop_new(base);
    config.address = address;
    rpc_limits_defaults(&config.limits);
    put.key = get.key = bytes("small");
    put.value = bytes("value");
    for (size_t i = 0; i < 2; i++) {
        small[i].channel = rpc_channel_new(loop, &config);
        small[i].us = mem_alloc(SAMPLES_MAX, sizeof(uint32_t));
    }
    load(base, small[0].channel);
    if (n_readers > 0) {
        child = fork();
        if (child == 0) {
            run_readers(n_readers, seconds);
        }
    }
    tick = event_new(base, -1, EV_PERSIST, on_tick, NULL);
    event_add(tick, &often);
    end = clock_ms() + seconds * 1000;
    while (clock_ms() < end) {
        ask(&small[0]);
        ask(&small[1]);
        rpc_loop_flush(loop);
        event_base_loop(base, EVLOOP_ONCE);
    }
    for (size_t i = 0; i < 2; i++) {
        report(&small[i]);
    }
    fflush(stdout);
    if (child > 0) {
        (void)waitpid(child, NULL, 0);
    }
    return 0;
}
