/*
 * test_memory.c - checks that the memory budget accounts for what is really
 * allocated.
 *
 * Hundreds of clients ask for a large value, and stop reading. After each event
 * loop iteration of the member two things must hold:
 *
 *   - The budget is within --client-memory-bytes. Otherwise a space check is
 * wrong.
 *   - The heap has grown by little more than the budget and the written data.
 *     Otherwise some memory is not counted.
 *
 * Then the clients read, and each one that has a watch must get all values.
 *
 * The same two things must hold while clients send all that they can.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "etcd/v3election.pb-c.h"
#include "etcd/v3lock.pb-c.h"
#include "proto/base/bytes.h"
#include "proto/h2/grpc.h"
#include "server/kv/pack.h"
#include "tests/hostile/machine.h"
#include "tests/hostile/member.h"
#include "tests/suite.h"
#include "tests/wire.h"

#define CLIENTS_MAX 500
#define ADDRESSES 10
#define LARGE 1400000
#define LONG_KEY 30000
/*
 * Every byte of a value is this letter. In base64, three of them become "VVVV".
 */
#define LETTER 'U'
/* The heap may have a quarter more than the budget counts: the allocator's own
 * bytes, and small objects whose size is estimated. Besides, it may have: */
#define COPIES_OF_A_PUT 7             /* log, store, changes, buffers */
#define CACHE_BYTES ((size_t)4 << 20) /* of SQLite */

#define ITERATIONS_MAX 200000

struct shape {
    const char *name;
    const char *path; /* NULL: a watch through the JSON API */
    void (*pack)(struct buffer *request, size_t client);
    size_t n_clients;
    /* The HTTP/2 window: the bytes that are sent before the clients stop. */
    size_t window;
    bool reads_window; /* they read that much; else the socket fills up */
    /* If set, the key that is put is long; otherwise its value is large. */
    bool has_long_key;
    bool has_many_keys; /* each put has a different key */
    /* The number of puts before and after the clients' requests. */
    size_t puts_before, puts_after;
    /*
     * The number of values that each client must get; 0 if it may be rejected.
     */
    size_t n_values;
    void (*fill)(struct buffer *b); /* all that a client of a flood sends */
};

static char *directory;
static struct pawld member;
static const struct shape *shape;
static struct {
    int fd;
    size_t n_letters; /* received */
    size_t n_sent;    /* bytes of a flood */
} clients[CLIENTS_MAX];
static size_t heap_before, put_bytes, heap_peak;
static uint8_t long_key[LONG_KEY]; /* "e/e/e/..." */

/* ---- requests ------------------------------------------------------------ */

static ProtobufCBinaryData text_bytes(const char *text)
{
    return bytes_of(slice_of_text(text));
}

static void pack_watch_of(struct buffer *b, Etcdserverpb__WatchCreateRequest *c)
{
    Etcdserverpb__WatchRequest rq = ETCDSERVERPB__WATCH_REQUEST__INIT;

    if (c->key.len == 0) {
        c->key = text_bytes("e/1");
    }
    rq.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    rq.create_request = c;
    pack_fields(b, &rq.base);
}

static void pack_watch(struct buffer *b, size_t client)
{
    Etcdserverpb__WatchCreateRequest c =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;

    c.fragment = client % 2 == 0;
    pack_watch_of(b, &c);
}

static void pack_watch_with_prev_kv(struct buffer *b, size_t client)
{
    Etcdserverpb__WatchCreateRequest c =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;

    c.fragment = client % 2 == 0;
    c.prev_kv = true;
    pack_watch_of(b, &c);
}

static void pack_watch_of_own_range(struct buffer *b, size_t client)
{
    Etcdserverpb__WatchCreateRequest c =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    char end[32];

    snprintf(end, sizeof(end), "f%zu", client);
    c.range_end = text_bytes(end);
    pack_watch_of(b, &c);
}

static void pack_watch_of_own_key(struct buffer *b, size_t client)
{
    Etcdserverpb__WatchCreateRequest c =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    char key[32];

    snprintf(key, sizeof(key), "e/%zu", client + 1);
    c.key = text_bytes(key);
    pack_watch_of(b, &c);
}

static void pack_watch_of_history(struct buffer *b, size_t client)
{
    Etcdserverpb__WatchCreateRequest c =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;

    (void)client;
    c.start_revision = 1;
    pack_watch_of(b, &c);
}

static void pack_observe(struct buffer *b, size_t client)
{
    V3electionpb__LeaderRequest rq = V3ELECTIONPB__LEADER_REQUEST__INIT;

    (void)client;
    rq.name = text_bytes("e");
    pack_fields(b, &rq.base);
}

static void pack_range(struct buffer *b, size_t client)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;

    (void)client;
    rq.key = text_bytes("e");
    rq.range_end = text_bytes("f");
    pack_fields(b, &rq.base);
}

/* Each client has a different lock, and the long key is below all of them. */
static void pack_nested_lock(struct buffer *b, size_t client)
{
    V3lockpb__LockRequest rq = V3LOCKPB__LOCK_REQUEST__INIT;

    rq.name = (ProtobufCBinaryData){2 * client + 1, long_key};
    pack_fields(b, &rq.base);
}

#define WATCH "/etcdserverpb.Watch/Watch"
/* clang-format off */
static const struct shape shapes[] = {
    {"watchers", WATCH, pack_watch, 500, 65535, .puts_after = 1, .n_values = 1},
    {"watchers with full sockets", WATCH, pack_watch, 300, WIRE_WINDOW_MAX,
     .puts_after = 1, .n_values = 1},
    {"watchers with prev_kv that fall behind", WATCH, pack_watch_with_prev_kv,
     50, 65535, .puts_after = 2, .n_values = 3},
    {"watchers of different ranges", WATCH, pack_watch_of_own_range, 50, 65535,
     .puts_after = 1, .n_values = 1},
    {"watchers of different keys", WATCH, pack_watch_of_own_key, 30, 65535,
     .has_many_keys = true, .puts_after = 30, .n_values = 1},
    {"watchers of the history", WATCH, pack_watch_of_history, 50, 65535,
     .puts_before = 1, .puts_after = 1, .n_values = 2},
    {"watchers through the JSON API", nullptr, nullptr, 50,
     .puts_after = 1, .n_values = 1},
    {"observers", "/v3electionpb.Election/Observe", pack_observe, 100, 65535,
     .puts_after = 1, .n_values = 1},
    {"streams of a range", "/etcdserverpb.KV/RangeStream", pack_range, 100,
     65535, .puts_before = 1},
    {"responses whose end is not read", "/etcdserverpb.KV/Range", pack_range,
     100, LARGE, .reads_window = true, .puts_before = 1},
    {"waiters behind a long key", "/v3lockpb.Lock/Lock", pack_nested_lock, 500,
     65535, .has_long_key = true, .puts_before = 1},
};
/* clang-format on */

/* ---- clients ------------------------------------------------------------- */

static void append_grpc_call(struct buffer *b, size_t client)
{
    struct buffer request = {}, body = {};

    shape->pack(&request, client);
    wire_message(&body, &request);
    wire_preface(b, shape->window);
    wire_call(b, 1, shape->path, nullptr, 0);
    wire_data(b, 1, &body, strcmp(shape->path, WATCH) != 0);
    buffer_release(&request);
    buffer_release(&body);
}

static void send_and_release(int fd, struct buffer *b)
{
    ASSERT(send(fd, b->data, b->size, 0) == (ssize_t)b->size);
    buffer_release(b);
}

static int connect_client(size_t i)
{
    return wire_connect((struct wire_socket){.port = member.ports[PORT_CLIENTS],
                                             .from = 1 + i % ADDRESSES,
                                             .receive_bytes = 1 << 16});
}

static void start_client(size_t i)
{
    static const char json[] =
        "POST /v3/watch HTTP/1.1\r\nHost: h\r\nContent-Length: 33\r\n\r\n"
        "{\"create_request\":{\"key\":\"ZS8x\"}}";
    int fd = connect_client(i);
    struct buffer b = {};

    if (shape->path != nullptr) {
        append_grpc_call(&b, i);
    } else {
        buffer_append(&b, json, strlen(json));
    }
    send_and_release(fd, &b);
    clients[i].fd = fd;
}

/* Connections inherit this from the ports. Without it, the kernel would take a
 * whole value for each of them. */
static void shrink_send_buffers(void)
{
    int bytes = 1 << 16;

    for (int fd = 0; fd < 64; fd++) {
        (void)setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof(bytes));
    }
}

/* Returns true if something was read. */
static bool read_all(size_t n_clients)
{
    static uint8_t data[1 << 17];
    uint8_t letter = shape->path != nullptr ? LETTER : 'V';
    bool has_read = false;

    for (size_t i = 0; i < n_clients; i++) {
        ssize_t n = recv(clients[i].fd, data, sizeof(data), MSG_DONTWAIT);
        size_t n_letters = 0;

        for (ssize_t j = 0; j < n; j++) {
            n_letters += data[j] == letter;
        }
        clients[i].n_letters += n_letters;
        has_read = has_read || n > 0;
    }
    return has_read;
}

static bool all_have_their_values(void)
{
    size_t n_letters = shape->path != nullptr ? LARGE : LARGE / 3 * 4;

    for (size_t i = 0; i < shape->n_clients; i++) {
        if (clients[i].n_letters < shape->n_values * n_letters) {
            return false;
        }
    }
    return true;
}

/* ---- the member ---------------------------------------------------------- */

static void check_memory(void)
{
    size_t counted = member.memory.used, heap = machine_held_bytes();
    size_t grown = heap > heap_before ? heap - heap_before : 0;

    heap_peak = grown > heap_peak ? grown : heap_peak;
    if (counted > MEMORY_LIMIT) {
        ck_abort_msg("%s: %zu bytes are counted, and the limit is %zu",
                     shape->name, counted, MEMORY_LIMIT);
    }
    if (grown >
        counted + counted / 4 + COPIES_OF_A_PUT * put_bytes + CACHE_BYTES) {
        ck_abort_msg("%s: the heap has grown by %zu bytes, but %zu are counted",
                     shape->name, grown, counted);
    }
}

/* Returns true if the member has more to do. */
static bool run_iteration(void)
{
    static size_t n_iterations;
    bool is_busy = member_iteration(&member);

    if (++n_iterations == ITERATIONS_MAX) {
        ck_abort_msg("%s: the member makes no progress", shape->name);
    }
    if (heap_before > 0) {
        check_memory();
    }
    machine_sleep(is_busy ? 100 : 5000);
    return is_busy;
}

static struct rpc_stats stats(void)
{
    struct rpc_stats rpc_stats;

    rpc_server_get_stats(member.clients, &rpc_stats);
    return rpc_stats;
}

/*
 * Run until nothing has happened for n_iterations, while n_readers clients
 * read.
 */
static void run_until_quiet(size_t n_iterations, size_t n_readers)
{
    for (size_t quiet = 0; quiet < n_iterations; quiet++) {
        uint64_t sent = stats().traffic.sent;
        bool is_busy = run_iteration();

        if (read_all(n_readers) || is_busy || stats().traffic.sent > sent) {
            quiet = 0;
        }
    }
}

static void on_put(struct node_proposal *p, enum status st,
                   const struct apply_result *result)
{
    (void)result;
    ck_assert_int_eq(st, ST_OK);
    p->done = nullptr;
}

static void put(size_t number)
{
    static uint8_t value[LARGE];
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct node_proposal proposal = {.done = on_put};
    struct arena arena;
    char key[32];

    snprintf(key, sizeof(key), "e/%zu", number);
    if (shape->has_long_key) {
        rq.key = (ProtobufCBinaryData){LONG_KEY, long_key};
    } else {
        rq.key = text_bytes(key);
        rq.value = (ProtobufCBinaryData){LARGE, memset(value, LETTER, LARGE)};
    }
    put_bytes += rq.key.len + rq.value.len;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &rq;
    arena_init(&arena);
    node_propose(member.daemon->node, &proposal, &cmd, &arena, false);
    while (proposal.done != nullptr) {
        (void)run_iteration();
    }
    arena_release(&arena);
}

static void start_member(void)
{
    members_bootstrap(&member, 1, directory);
    shrink_send_buffers();
    while (member.daemon == nullptr ||
           raft_role(node_raft(member.daemon->node)) != RAFT_LEADER) {
        (void)run_iteration();
    }
}

static void begin_to_check_memory(void)
{
    run_until_quiet(200, 0); /* a second: state.db has the puts */
    heap_before = machine_held_bytes();
    put_bytes = 0;
}

/* All memory of the clients must be released when they disconnect. */
static void end_clients(void)
{
    printf("%s: at most %zu KiB counted, %zu KiB more in the heap\n",
           shape->name, member.memory.peak >> 10, heap_peak >> 10);
    fflush(stdout);

    for (size_t i = 0; i < shape->n_clients; i++) {
        close(clients[i].fd);
    }
    heap_before = 0; /* freed calls are kept for a while */
    while (member.memory.used > 0) {
        (void)run_iteration();
    }
}

TEST(J6_memory_for_slow_clients_is_counted_and_limited,
     .runs = ARRAY_LENGTH(shapes))
{
    shape = &shapes[_i];
    for (size_t i = 0; i < LONG_KEY; i++) {
        long_key[i] = i % 2 == 0 || i == LONG_KEY - 1 ? 'e' : '/';
    }
    directory = mem_printf("%s/%d", directory, _i);
    start_member();
    for (size_t i = 0; i < shape->puts_before; i++) {
        put(shape->has_many_keys ? i + 1 : 1);
    }
    begin_to_check_memory();

    for (size_t i = 0; i < shape->n_clients; i++) {
        start_client(i);
        run_until_quiet(2, shape->reads_window ? i + 1 : 0);
    }
    run_until_quiet(20, 0);
    ck_assert_uint_ge(stats().calls, shape->n_clients);
    for (size_t i = 0; i < shape->puts_after; i++) {
        put(shape->has_many_keys ? i + 1 : 1);
    }
    run_until_quiet(20, 0);

    for (size_t i = 0; i < shape->n_clients && shape->path != nullptr; i++) {
        struct buffer b = {};

        wire_window(&b, WIRE_WINDOW_MAX);
        send_and_release(clients[i].fd, &b);
    }
    while (!all_have_their_values()) {
        run_until_quiet(20, shape->n_clients);
    }
    end_clients();
}

/* ---- clients that send too much ------------------------------------------ */

/* Pipelined reads of the large value, over HTTP/1.1. */
static void unread_json(struct buffer *b)
{
    static const char request[] =
        "POST /v3/kv/range HTTP/1.1\r\nHost: h\r\nContent-Length: 14\r\n\r\n"
        "{\"key\":\"ZS8x\"}";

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
        wire_call(b, 2 * i + 1, "/etcdserverpb.KV/Put", nullptr, 0);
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
    wire_preface(b, WIRE_WINDOW_DEFAULT);
    wire_call(b, 1, WATCH, nullptr, 0);
    for (size_t i = 0; i < 5000; i++) {
        struct buffer request = {}, body = {};

        pack_watch_of_own_key(&request, i);
        wire_message(&body, &request);
        wire_data(b, 1, &body, false);
        buffer_release(&request);
        buffer_release(&body);
    }
}

/* Streams that are open and send nothing. */
static void many_streams(struct buffer *b)
{
    wire_preface(b, WIRE_WINDOW_DEFAULT);
    for (uint32_t i = 0; i < 5000; i++) {
        wire_call(b, 2 * i + 1, "/etcdserverpb.Lease/LeaseKeepAlive", nullptr,
                  0);
    }
}

static const struct shape floods[] = {
    {"unread JSON, pipelined", .fill = unread_json, .n_clients = 100},
    {"incomplete requests", .fill = incomplete_requests, .n_clients = 100},
    {"incomplete JSON", .fill = incomplete_json, .n_clients = 100},
    {"many watches", .fill = many_watches, .n_clients = 100},
    {"many streams", .fill = many_streams, .n_clients = 100},
};

/* Each client sends as much of b as its socket accepts. Returns true if
 * something was sent. */
static bool send_all(const struct buffer *b)
{
    bool has_sent = false;

    for (size_t i = 0; i < shape->n_clients; i++) {
        size_t at = clients[i].n_sent;
        ssize_t n =
            send(clients[i].fd, b->data + at, b->size - at, MSG_DONTWAIT);

        if (n > 0) {
            clients[i].n_sent += (size_t)n;
            has_sent = true;
        }
    }
    return has_sent;
}

/* A new client, from a different address, must get the response to a put. */
static void check_that_another_client_is_served(void)
{
    static const char request[] =
        "POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: 14\r\n\r\n"
        "{\"key\":\"Zy8x\"}";
    int fd =
        wire_connect((struct wire_socket){.port = member.ports[PORT_CLIENTS]});
    char response[sizeof("HTTP/1.1 200")] = "";

    ASSERT(send(fd, request, strlen(request), 0) > 0);
    while (recv(fd, response, sizeof(response) - 1, MSG_DONTWAIT) < 0) {
        (void)run_iteration();
    }
    ck_assert_str_eq(response, "HTTP/1.1 200");
    close(fd);
}

TEST(J5_memory_for_floods_is_limited_and_other_clients_are_served,
     .runs = ARRAY_LENGTH(floods))
{
    struct buffer b = {};
    uint64_t received;

    shape = &floods[_i];
    shape->fill(&b);
    directory = mem_printf("%s/flood-%d", directory, _i);
    start_member();
    put(1);
    begin_to_check_memory();

    for (size_t i = 0; i < shape->n_clients; i++) {
        clients[i].fd = connect_client(i);
        (void)run_iteration();
    }
    do {
        received = stats().traffic.received;
        run_until_quiet(2, 0);
    } while (send_all(&b) || stats().traffic.received > received);
    ck_assert_uint_gt(member.memory.peak, MEMORY_LIMIT / 4);
    check_that_another_client_is_served();
    end_clients();
    buffer_release(&b);
}

int main(void)
{
    const char *base = getenv("TMPDIR");
    struct rlimit files;
    int status;

    directory =
        mem_printf("%s/pawl-memory-XXXXXX", base != nullptr ? base : "/tmp");
    if (mkdtemp(directory) == nullptr ||
        getrlimit(RLIMIT_NOFILE, &files) != 0) {
        perror(directory);
        return 1;
    }
    files.rlim_cur = files.rlim_max; /* both ends of each connection */
    (void)setrlimit(RLIMIT_NOFILE, &files);
    signal(SIGPIPE, SIG_IGN);
    status = suite_run(nullptr, nullptr);
    (void)suite_remove_tree(directory);
    free(directory);
    return status;
}
