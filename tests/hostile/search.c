/*
 * search.c - fills a store, attacks it with waves of request floods, and checks
 * the oracles after each event loop iteration.
 */
#include "tests/hostile/search.h"

#include <execinfo.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/sanitizer.h"
#include "server/gateway/gateway.h"
#include "server/kv/cache.h"
#include "server/node/state.h"
#include "server/request/method.h"
#include "tests/hostile/flood.h"
#include "tests/hostile/machine.h"
#include "tests/hostile/member.h"
#include "tests/hostile/rejection.h"

/*
 * The limits of the oracles. An iteration has a work budget of 2,000 units, but
 * always completes an item or entry. It also serves its input: 256 KiB, and the
 * reads of the previous iteration. A request can be as small as five bytes.
 */
#define ITERATION_WORK_MAX 40000
/*
 * The counted work leaves out most of the time in libraries, so there is also a
 * limit on real CPU time: an election timeout. Sanitizers would falsify it.
 */
#define ITERATION_CPU_MS_MAX 1000
#define INPUT_BYTES_MAX ((size_t)512 << 10)
#define INPUT_UNIT_BYTES 5
/* The extra half allows for caches and log entries. */
#define HELD_BYTES_MAX (MEMORY_LIMIT * 3 / 2)
#define QUIET_WAIT_MS_MAX 1000
#define BUSY_MS_MAX 5000

/* The number of new leases that the lease limit allows in a wave. */
#define NEW_LEASES_MAX 2000
#define RUN_WORK 3000000 /* work units after which a run ends */
/* Work units for the single requests before a wave. */
#define SAMPLES_WORK 300000
#define WAVE_MS 150       /* most failures appear immediately */
#define LONG_WAVE_MS 2500 /* longer than the quiet client's lease */
#define STAGE_MS_MAX 1000 /* for the first flood of a staged wave */
#define SHORT_WAVE_MS 30  /* longer than the deadline of an envelope */
#define SMALL_WAVES 600
#define SAMPLES_PER_ROUTE 300
/* With sanitizers, little work is counted, so this limit ends a run. */
#define WAVES_MAX 20
#define QUIET_LEASE 777777777
#define QUIET_TTL_S 2
#define QUIET_PAUSE_MS 200

/*
 * The leases of a shape must fit into the lease quota of the quiet client, the
 * well-behaved client that fills the store.
 */
static const struct shape shapes[] = {
    /* keys, padding, value, old versions, leases, queue, nested */
    {"many keys", 60000, 0, 10, 0, 0, 0, false},
    {"long keys", 1500, 8000, 10, 0, 1, 0, false},
    {"large values", 40, 0, 1000000, 0, 0, 0, false},
    {"many values", 3000, 0, 4000, 1, 10, 0, false},
    {"long history", 20, 0, 100, 2000, 0, 0, false},
    {"a large lease", 40000, 0, 10, 0, 1, 0, false},
    {"many leases", 4000, 0, 10, 0, 4000, 0, false},
    {"many locks", 30000, 0, 10, 0, 1, 1, false},
    {"a long lock queue", 4000, 0, 10, 0, 4000, 4000, false},
    {"nested names", 3000, 3000, 10, 0, 1, 0, true},
};

static const struct shape few_locks = {"few locks", 12, 0, 3000,
                                       1,           4,  4, false};

static const struct population populations[] = {
    {"many users", .n_users = 4000, .n_roles = 2},
    {"many roles", .n_users = 2, .n_roles = 1000},
    {"many permissions", .n_users = 2, .n_roles = 2, .n_permissions = 1000},
    {"many logins", .n_logins = AUTH_LOGINS_MAX + 1000},
    {"many guards", .n_guards = GUARDS_MAX - 10},
    {"many writers", .n_revisions = 100000},
};

/* The quiet client's calls of one method. */
struct calls {
    const char *path;
    const ProtobufCMessageDescriptor *response;
    size_t n_open;
    uint64_t started_ms; /* start of the last call */
};

static struct {
    uint64_t rng;
    const struct shape *shape;
    struct population population;
    struct pawld members[2], *target;
    size_t n_members;
    bool is_alone;   /* only the attacked member runs */
    bool has_quorum; /* and the quiet client has its lease */
    bool is_set_up;  /* it has had a quorum before */

    const struct rpc_method *methods[200];
    size_t n_methods, n_routes;
    struct flood floods[2]; /* of this wave */
    size_t n_floods;
    bool wave_lacks_quorum;
    size_t iteration_work_max; /* as in struct attack */
    bool limit_includes_input; /* see struct attack */
    bool is_staged;   /* the second flood waits until the first one is idle */
    size_t n_settled; /* floods that have become idle in this way */

    struct rpc_loop *loop; /* of the quiet client */
    struct rpc_channel *channel;
    struct calls keepalives, reads, puts, others;
    char *token, *hostile_token; /* NULL: authentication is off */

    uint64_t sampled_work; /* when the memory was measured */
    size_t wave_peak_bytes;
    struct {
        uint64_t iteration_work, iteration_cpu_ms, wait_ms;
        size_t held_bytes;
    } worst;
} run;

__attribute__((format(printf, 1, 2), noreturn)) static void
fail(const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    printf("\n  %s, %zu members, %s users, %s a quorum\n", run.shape->name,
           run.n_members, run.token != nullptr ? "with" : "without",
           !run.wave_lacks_quorum ? "with" : "without");
    for (size_t i = 0; i < run.n_floods; i++) {
        flood_print(&run.floods[i]);
    }
    fflush(stdout);
    _exit(1);
}

/* A failed assertion and a sanitizer's report both end with abort(). */
static void on_abort(int number)
{
    (void)number;
    alarm(10); /* printing may hang if the heap is corrupt */
    fail("the member has aborted");
}

static struct applier *state(void)
{
    return node_applier(run.target->daemon->node);
}

static struct service_config *config_of_target(void)
{
    return &run.target->daemon->service->config;
}

/* ---- the quiet client ---------------------------------------------------- */

static void on_message(struct rpc_call *c, const ProtobufCMessage *m)
{
    if (m->descriptor == &etcdserverpb__authenticate_response__descriptor &&
        run.hostile_token == nullptr) {
        run.hostile_token =
            mem_strdup(((const Etcdserverpb__AuthenticateResponse *)m)->token);
    } else if (m->descriptor ==
               &etcdserverpb__authenticate_response__descriptor) {
        run.token =
            mem_strdup(((const Etcdserverpb__AuthenticateResponse *)m)->token);
    } else if (rpc_call_context(c) == &run.keepalives && run.has_quorum &&
               ((const Etcdserverpb__LeaseKeepAliveResponse *)m)->ttl <= 0) {
        fail("the lease of the quiet client has expired");
    }
}

/* An alarm is an operator's way to reject writes. Without a quorum, only reads
 * are served. */
static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct calls *calls = rpc_call_context(c);
    uint64_t waited_ms = clock_ms() - calls->started_ms;
    size_t n_alarms;

    (void)maybe_processed;
    (void)applier_alarms(state(), &n_alarms);
    calls->n_open--;
    if ((calls != &run.reads && !run.has_quorum) ||
        (calls == &run.puts && n_alarms > 0) ||
        rpc_call_status(c) == ST_LEASE_EXIST) {
        return;
    }
    if (code != GRPC_OK) {
        fail("%s of the quiet client failed: %s", calls->path, text);
    }
    /* Writes wait for earlier entries, until their timeout. */
    if (calls == &run.keepalives || calls == &run.reads) {
        if (waited_ms > QUIET_WAIT_MS_MAX) {
            fail("%s of the quiet client waited %" PRIu64 " ms", calls->path,
                 waited_ms);
        }
        run.worst.wait_ms =
            waited_ms > run.worst.wait_ms ? waited_ms : run.worst.wait_ms;
    }
}

static void call(struct calls *calls, const char *path,
                 const ProtobufCMessage *m,
                 const ProtobufCMessageDescriptor *response)
{
    static const struct rpc_call_events events = {on_message, on_close};
    const char *token = run.token != nullptr ? run.token : "";
    const struct rpc_metadata user = {"token",
                                      {(const uint8_t *)token, strlen(token)}};
    struct rpc_call *c =
        rpc_call_start(run.channel, path, response, &user, run.token != nullptr,
                       10000, &events, calls);

    calls->path = path;
    calls->n_open++;
    calls->started_ms = clock_ms();
    rpc_call_send(c, m);
    rpc_call_half_close(c);
}

static bool is_due(const struct calls *calls)
{
    return calls->n_open == 0 &&
           clock_ms() >= calls->started_ms + QUIET_PAUSE_MS;
}

static void quiet_iteration(void)
{
    static uint8_t key[] = "a";
    Etcdserverpb__LeaseKeepAliveRequest keepalive =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;

    keepalive.id = QUIET_LEASE;
    range.key = put.key = (ProtobufCBinaryData){1, key};
    range.serializable = true;
    if (run.is_set_up && is_due(&run.reads)) {
        call(&run.reads, "/etcdserverpb.KV/Range", &range.base,
             &etcdserverpb__range_response__descriptor);
    }
    if (run.has_quorum && is_due(&run.keepalives)) {
        call(&run.keepalives, "/etcdserverpb.Lease/LeaseKeepAlive",
             &keepalive.base,
             &etcdserverpb__lease_keep_alive_response__descriptor);
    }
    if (run.has_quorum && is_due(&run.puts)) {
        call(&run.puts, "/etcdserverpb.KV/Put", &put.base,
             &etcdserverpb__put_response__descriptor);
    }
    rpc_loop_flush(run.loop);
    event_base_loop(rpc_loop_base(run.loop), EVLOOP_ONCE | EVLOOP_NONBLOCK);
}

/* ---- iterations ---------------------------------------------------------- */

/*
 * Changes that wait for state.db have a separate limit, at which the puts of
 * the quiet client fail. It includes the batch that is being written, and the
 * values that the changes have replaced.
 */
static size_t held_bytes(void)
{
    size_t held = machine_held_bytes(), unwritten = 0;

    for (size_t i = 0; i < run.n_members; i++) {
        struct node *n = run.members[i].daemon->node;
        size_t uncommitted = 2 * raft_uncommitted_bytes(node_raft(n));

        unwritten += 2 * (node_expected_disk_bytes(n) -
                          node_extra_disk_bytes(n) - uncommitted);
    }
    return held > unwritten ? held - unwritten : 0;
}

static size_t iteration_work_max(void)
{
    size_t bytes = 0;

    if (run.limit_includes_input) {
        return run.iteration_work_max;
    }
    for (size_t i = run.n_settled; i < run.n_floods; i++) {
        bytes += run.floods[i].n_bytes;
    }
    return (run.iteration_work_max > 0 ? run.iteration_work_max
                                       : ITERATION_WORK_MAX) +
           (bytes < INPUT_BYTES_MAX ? bytes : INPUT_BYTES_MAX) /
               INPUT_UNIT_BYTES;
}

/* The stack shows what the iteration is doing; addr2line names its
 * functions. */
static void on_long_iteration(void)
{
    void *stack[16];

    backtrace_symbols_fd(stack, backtrace(stack, ARRAY_LENGTH(stack)),
                         STDOUT_FILENO);
    fail("an iteration has done more than %zu units of work",
         iteration_work_max());
}

static void check_cpu_time(uint64_t ms)
{
    run.worst.iteration_cpu_ms = MAX(run.worst.iteration_cpu_ms, ms);
    if (!HAS_SANITIZER && ms > ITERATION_CPU_MS_MAX) {
        fail("an iteration has taken %" PRIu64 " ms of CPU time", ms);
    }
}

/*
 * Run one iteration of each member and of the quiet client. Returns true if a
 * member is busy.
 */
static bool step(void)
{
    bool is_busy = false;

    for (size_t i = 0; i < run.n_members; i++) {
        struct pawld *m = &run.members[i];
        bool has_started = m->daemon != nullptr;
        uint64_t before = machine_work(), work;
        uint64_t before_us = machine_cpu_us();

        if (run.is_alone && m != run.target) {
            continue;
        }
        machine_limit_work(has_started ? iteration_work_max() : 0,
                           on_long_iteration);
        is_busy |= member_iteration(m);
        machine_limit_work(0, nullptr);
        check_cpu_time(has_started ? (machine_cpu_us() - before_us) / 1000 : 0);
        work = has_started ? machine_work() - before : 0;
        is_busy |= work > 100;
        run.worst.iteration_work =
            work > run.worst.iteration_work ? work : run.worst.iteration_work;
    }
    if (run.channel != nullptr) {
        quiet_iteration();
    }
    machine_sleep(is_busy ? 200 : 2000);
    return is_busy;
}

/*
 * Run the event loops until the members and the floods are idle, for at least
 * min_ms and at most max_ms. Returns false if they are not idle.
 */
static bool run_iterations(size_t n_floods, uint64_t min_ms, uint64_t max_ms)
{
    uint64_t start_ms = clock_ms();
    int n_idle = 0;

    while ((n_idle < 3 || clock_ms() < start_ms + min_ms) &&
           clock_ms() < start_ms + max_ms) {
        bool is_busy = false;

        for (size_t i = 0; i < n_floods; i++) {
            is_busy |= flood_iteration(&run.floods[i]);
        }
        n_idle = step() || is_busy ? 0 : n_idle + 1;
        if (machine_total_work() > run.sampled_work + 5000) {
            /* Measuring is slow. */
            size_t held = held_bytes();

            run.sampled_work = machine_total_work();
            run.wave_peak_bytes =
                held > run.wave_peak_bytes ? held : run.wave_peak_bytes;
        }
    }
    return n_idle >= 3;
}

/* Work for disconnected clients must stop soon. */
static void wait_until_idle(uint64_t min_ms)
{
    if (!run_iterations(0, min_ms, BUSY_MS_MAX)) {
        fail("the members are still busy after %d ms", BUSY_MS_MAX);
    }
}

static void wait_for_calls(size_t n_open)
{
    while (run.others.n_open > n_open) {
        (void)step();
    }
}

/* ---- the store ----------------------------------------------------------- */

static void grant(int64_t id, int64_t ttl_s)
{
    Etcdserverpb__LeaseGrantRequest m = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;

    m.id = id;
    m.ttl = ttl_s;
    call(&run.others, "/etcdserverpb.Lease/LeaseGrant", &m.base,
         &etcdserverpb__lease_grant_response__descriptor);
}

/* Put the keys in the range [first, end) in one transaction. */
static void put_keys(size_t first, size_t end, uint8_t *value)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct buffer key = {};
    struct arena arena;

    arena_init(&arena);
    txn.success = arena_alloc(&arena, (end - first) * sizeof(void *));
    for (size_t i = first; i < end; i++) {
        Etcdserverpb__RequestOp *op = arena_alloc(&arena, sizeof(*op));
        Etcdserverpb__PutRequest *put = arena_alloc(&arena, sizeof(*put));

        key.size = 0;
        shape_key(run.shape, i, &key);
        etcdserverpb__put_request__init(put);
        put->key.data = arena_copy(&arena, key.data, key.size);
        put->key.len = key.size;
        put->value = (ProtobufCBinaryData){run.shape->value_bytes, value};
        put->lease = shape_lease(run.shape, i);
        etcdserverpb__request_op__init(op);
        op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op->request_put = put;
        txn.success[txn.n_success++] = op;
    }
    call(&run.others, "/etcdserverpb.KV/Txn", &txn.base,
         &etcdserverpb__txn_response__descriptor);
    arena_release(&arena);
    buffer_release(&key);
}

static void fill_store(void)
{
    const struct shape *s = run.shape;
    bool is_large = s->value_bytes > 10000; /* a client's share is small */
    size_t batch = s->queue_length > 1 || is_large ? 1 : 30;
    uint8_t *value = mem_alloc(1, s->value_bytes);

    for (size_t id = 1; id <= s->n_leases; id++) {
        grant((int64_t)id, 100000);
        wait_for_calls(100);
    }
    wait_for_calls(0);
    for (size_t version = 0; version <= s->n_old_versions; version++) {
        for (size_t i = 0; i < s->n_keys; i += batch) {
            put_keys(i, i + batch < s->n_keys ? i + batch : s->n_keys, value);
            wait_for_calls(is_large || s->padding_bytes > 0 ? 0 : 4);
        }
    }
    wait_for_calls(0);
    free(value);
    wait_until_idle(0);
}

static void make_values_cold(void)
{
    struct kv *kv = applier_kv(state());

    kv_set_cache_max(kv, 1);
    while (kv_cache_stats(kv).bytes > 0) {
        (void)step();
    }
}

/* Is the store's middle key still unchanged by the attacks? */
static bool has_its_shape(void)
{
    size_t i = run.shape->n_keys / 2;
    struct buffer key = {};
    struct kv_change pair;
    bool has;

    shape_key(run.shape, i, &key);
    has = kv_get(applier_kv(state()), (struct slice){key.data, key.size},
                 &pair) &&
          (pair.is_cold || pair.value.size >= run.shape->value_bytes / 100);
    buffer_release(&key);
    return has;
}

static void end_alarms(void)
{
    Etcdserverpb__AlarmRequest m = ETCDSERVERPB__ALARM_REQUEST__INIT;
    size_t n;
    const struct alarm *alarms = applier_alarms(state(), &n);

    m.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    while (n > 0) {
        m.memberid = alarms[0].member;
        m.alarm = alarms[0].type;
        call(&run.others, "/etcdserverpb.Maintenance/Alarm", &m.base,
             &etcdserverpb__alarm_response__descriptor);
        wait_for_calls(0);
        alarms = applier_alarms(state(), &n);
    }
}

/* Run all members, and wait until the quiet client has its lease. */
static void await_quorum(void)
{
    uint64_t end_ms = clock_ms() + 30000;

    run.is_alone = false;
    (void)run_iterations(0, 500, 500);
    while (raft_leader(node_raft(run.target->daemon->node)) == 0 ||
           run.keepalives.n_open + run.puts.n_open > 0) {
        (void)step();
        if (clock_ms() > end_ms) {
            fail("the cluster has not recovered");
        }
    }
    wait_until_idle(500);
    end_alarms();
    config_of_target()->leases_max = SIZE_MAX / 2; /* until the next wave */
    grant(QUIET_LEASE, QUIET_TTL_S);
    wait_for_calls(0);
    run.has_quorum = true;
}

/* ---- users --------------------------------------------------------------- */

/* name is a whole path, or the part after etcd's package, such as "KV/Txn". */
static const struct rpc_method *find_method(const char *name)
{
    char path[100];
    size_t i = 0;

    snprintf(path, sizeof(path), name[0] == '/' ? "%s" : "/etcdserverpb.%s",
             name);
    while (strcmp(run.methods[i]->path, path) != 0) {
        i++;
        ASSERT(i < run.n_methods);
    }
    return run.methods[i];
}

/* packed is the encoded request, which must have no zero byte. */
static void call_auth(const char *name, const char *packed,
                      const ProtobufCMessageDescriptor *response)
{
    const struct rpc_method *m = find_method(name);
    ProtobufCMessage *request = protobuf_c_message_unpack(
        m->request, nullptr, strlen(packed), (const uint8_t *)packed);

    call(&run.others, m->path, request, response);
    wait_for_calls(0);
    protobuf_c_message_free_unpacked(request, nullptr);
}

/*
 * The quiet client is root. The floods authenticate as the user u, who may read
 * and write the keys from k to l; or, if n_ranges is not 0, n_ranges single
 * keys of the shape.
 */
static void enable_users(size_t n_ranges)
{
    const ProtobufCMessageDescriptor *header =
        &etcdserverpb__auth_enable_response__descriptor;
    const ProtobufCMessageDescriptor *login =
        &etcdserverpb__authenticate_response__descriptor;

    call_auth("Auth/UserAdd", "\n\4root\22\1p", header);
    call_auth("Auth/UserGrantRole", "\n\4root\22\4root", header);
    call_auth("Auth/UserAdd", "\n\1u\22\1p", header);
    call_auth("Auth/RoleAdd", "\n\1r", header);
    if (n_ranges == 0) {
        call_auth("Auth/RoleGrantPermission", "\n\1r\22\10\10\2\22\1k\32\1l",
                  header);
    }
    for (size_t i = 0; i < n_ranges; i++) {
        char grant_key[32];

        snprintf(grant_key, sizeof(grant_key), "\n\1r\22\14\10\2\22\10k/%06zu",
                 i);
        call_auth("Auth/RoleGrantPermission", grant_key, header);
    }
    call_auth("Auth/UserGrantRole", "\n\1u\22\1r", header);
    call_auth("Auth/AuthEnable", "", header);
    call_auth("Auth/Authenticate", "\n\1u\22\1p", login);
    call_auth("Auth/Authenticate", "\n\4root\22\1p", login);
}

/* ---- attacks ------------------------------------------------------------- */

/*
 * Methods with many fields have more variants, and streams have state, so both
 * get a higher weight.
 */
static size_t weight_of(const struct rpc_method *m)
{
    return 1 + request_count_fields(m->request) + (m->client_streams ? 40 : 0);
}

/*
 * True for a watch, an observer or a waiter, for which other clients' writes
 * cause work.
 */
static bool stays_open(const struct rpc_method *m)
{
    return m->on_close != service_closed;
}

/* Draw a flood that consists of one gRPC request on one connection. */
static struct flood draw_call(const struct rpc_method *m, bool may_remove)
{
    return (struct flood){
        .method = m,
        .pattern = {.seed = draw(&run.rng, UINT64_MAX),
                    .type = m->request,
                    .shape = run.shape,
                    .revision = kv_revision(applier_kv(state())),
                    .may_remove = may_remove},
        .token = run.hostile_token,
        .n_requests = 1,
        .n_streams = 1,
        .n_connections = 1,
        .n_addresses = 1,
        .read_bytes = 1 << 20};
}

/* As draw_call(), with a random method and protocol. */
static struct flood draw_request(bool may_remove, bool must_stay_open)
{
    const struct rpc_method *m = run.methods[0];
    struct flood f;
    size_t sum = 0;

    for (size_t i = 0; i < run.n_methods; i++) {
        size_t weight = must_stay_open ? stays_open(run.methods[i])
                                       : weight_of(run.methods[i]);

        sum += weight;
        if (weight > 0 && draw(&run.rng, sum) < weight) {
            m = run.methods[i];
        }
    }
    f = draw_call(m, may_remove);
    f.is_http1 = draw(&run.rng, 3) == 0;
    return f;
}

/* As draw_call(), for any method or route, on any port, and with a random
 * envelope. */
static struct flood draw_any_request(bool may_remove)
{
    struct flood f =
        draw(&run.rng, 2) == 0
            ? draw_request(may_remove, draw(&run.rng, 2) == 0)
            : draw_call(run.methods[draw(&run.rng, run.n_methods)], may_remove);

    if (draw(&run.rng, 3) == 0) {
        f.route = gateway_route_path(draw(&run.rng, run.n_routes));
    }
    if (f.route != nullptr || draw(&run.rng, 8) == 0) {
        f.port = (enum port)draw(&run.rng, PORTS);
    }
    f.is_http1 = draw(&run.rng, f.route != nullptr ? 10 : 2) > 0;
    f.token = draw(&run.rng, 8) > 0 ? f.token : nullptr;
    f.envelope_seed = draw(&run.rng, UINT64_MAX);
    return f;
}

/* A member accepts few connections in one iteration. The flood waits until it
 * has all of them, so that their requests arrive together. */
static void connect_flood(struct flood *f)
{
    uint64_t n =
        member_count_connections(run.target, f->port) + f->n_connections;
    uint64_t end_ms;

    flood_start(f, run.target);
    end_ms = clock_ms() + BUSY_MS_MAX;
    while (member_count_connections(run.target, f->port) < n) {
        (void)step();
        if (clock_ms() > end_ms) {
            fail("the member accepts no connections");
        }
    }
}

/*
 * Run the floods; min_ms is 0 for a single request. Memory that stays after
 * their clients have disconnected counts as stored data. The rest of the peak
 * was held for these clients.
 */
static void run_wave(uint64_t min_ms, uint64_t max_ms, bool has_quorum)
{
    size_t before, after, held;

    for (size_t i = 0; i < run.n_floods; i++) {
        connect_flood(&run.floods[i]);
    }
    run.wave_peak_bytes = before = min_ms > 0 ? held_bytes() : SIZE_MAX;
    run.has_quorum = has_quorum;
    run.is_alone = run.wave_lacks_quorum = !has_quorum;
    config_of_target()->leases_max =
        leases_count(applier_leases(state())) + NEW_LEASES_MAX;
    run.n_settled = run.is_staged && run_iterations(1, 0, STAGE_MS_MAX);
    (void)run_iterations(run.n_floods, min_ms, max_ms);
    run.n_settled = 0;
    run.is_staged = false;
    if (leases_count(applier_leases(state())) >
        config_of_target()->leases_max) {
        fail("there are %zu leases, with a limit of %zu",
             leases_count(applier_leases(state())),
             config_of_target()->leases_max);
    }
    for (size_t i = 0; i < run.n_floods; i++) {
        if (run.floods[i].port == PORT_STARTING && draw(&run.rng, 2) == 0) {
            member_end_startup(run.target);
        }
        flood_stop(&run.floods[i]);
    }
    if (!has_quorum) {
        await_quorum();
    }
    wait_until_idle(0);
    end_alarms();
    if (min_ms == 0) {
        return;
    }
    after = held_bytes();
    before = after > before ? after : before;
    held = run.wave_peak_bytes > before ? run.wave_peak_bytes - before : 0;
    if (held > HELD_BYTES_MAX) {
        fail("clients held %zu MiB, with a limit of %zu MiB", held >> 20,
             MEMORY_LIMIT >> 20);
    }
    run.worst.held_bytes =
        held > run.worst.held_bytes ? held : run.worst.held_bytes;
}

/* Send n single requests, and return the one that was most expensive. */
static struct flood find_costly_request(int64_t n, bool may_remove)
{
    struct flood most_expensive = draw_request(may_remove, false);
    uint64_t most = 0, end = machine_total_work() + SAMPLES_WORK;

    for (int64_t i = 0; i < n && machine_total_work() < end && has_its_shape();
         i++) {
        uint64_t before = machine_total_work();

        run.floods[0] = draw_request(may_remove, false);
        run.n_floods = 1;
        run_wave(0, WAVE_MS, true);
        if (machine_total_work() - before > most) {
            most = machine_total_work() - before;
            most_expensive = run.floods[0];
        }
    }
    return most_expensive;
}

/* Run two floods together, so that watches and waiters coincide with writes. */
static void attack(bool may_remove)
{
    bool is_staged = draw(&run.rng, 2) == 0;
    struct flood floods[] = {
        draw(&run.rng, 4) == 0 ? draw_any_request(may_remove)
                               : draw_request(may_remove, is_staged),
        find_costly_request(PICK(&run.rng, 0, 10, 100), may_remove),
    };

    run.n_floods = ARRAY_LENGTH(floods);
    run.is_staged = is_staged;
    for (size_t i = 0; i < run.n_floods; i++) {
        struct flood *f = &run.floods[i];

        *f = floods[i];
        f->n_requests = (size_t)PICK(&run.rng, 1, 12, 300, 100000);
        f->n_streams = (size_t)PICK(&run.rng, 1, 1, 1000);
        f->n_connections =
            (size_t)PICK(&run.rng, 1, 4, 40, FLOOD_CONNECTIONS_MAX);
        f->is_varied = draw(&run.rng, 2) == 0;
        f->n_addresses = (size_t)PICK(&run.rng, 1, 1, 4);
        f->read_bytes = (size_t)PICK(&run.rng, 0, 1000, 1 << 20);
        if (draw(&run.rng, 4) == 0) {
            f->envelope_seed = draw(&run.rng, UINT64_MAX);
        }
    }
    run_wave(100, draw(&run.rng, 8) == 0 ? LONG_WAVE_MS : WAVE_MS,
             run.n_members == 1 || draw(&run.rng, 2) == 0);
}

/*
 * Run two small floods, and then the same requests over the other protocol.
 * The requests of later waves cause the events for which ended calls have
 * waited.
 */
static void attack_with_envelopes(void)
{
    uint64_t ms = (uint64_t)(draw(&run.rng, 50) > 0
                                 ? SHORT_WAVE_MS
                                 : PICK(&run.rng, 300, LONG_WAVE_MS, 12000));
    bool has_many_clients = ms == SHORT_WAVE_MS && draw(&run.rng, 60) == 0;
    bool has_quorum =
        run.n_members == 1 || draw(&run.rng, ms > SHORT_WAVE_MS ? 2 : 20) > 0;

    run.n_floods = ARRAY_LENGTH(run.floods);
    for (size_t i = 0; i < run.n_floods; i++) {
        struct flood *f = &run.floods[i];

        *f = draw_any_request(true);
        f->first_number = draw(&run.rng, run.shape->n_keys);
        f->n_requests = (size_t)PICK(&run.rng, 1, 1, 2, 6);
        f->n_streams = (size_t)PICK(&run.rng, 1, 1000);
        f->n_connections = has_many_clients ? FLOOD_CONNECTIONS_MAX
                                            : (size_t)PICK(&run.rng, 1, 1, 3);
        f->is_varied = !has_many_clients;
        f->read_bytes = (size_t)PICK(&run.rng, 0, 1000, 1 << 20, 1 << 20);
    }
    run_wave(ms, ms, has_quorum);
    for (size_t i = 0; i < run.n_floods; i++) {
        run.floods[i].is_http1 = !run.floods[i].is_http1;
    }
    run_wave(SHORT_WAVE_MS, SHORT_WAVE_MS, true);
}

/* A route has no message, so all its variants come from the envelope. */
static void sample_route(const char *route)
{
    run.floods[0] = draw_any_request(false);
    run.floods[0].route = route;
    run.floods[0].is_http1 = true;
    run.n_floods = 1;
    run_wave(0, SHORT_WAVE_MS, true);
}

/* Send enough requests at once that uncharged work adds up to a long iteration.
 * HTTP/1 needs many connections for that. */
static void send_burst(struct flood f, bool is_http1)
{
    f.is_http1 = is_http1;
    f.n_requests = is_http1 ? 2 : 500;
    f.n_connections = is_http1 ? FLOOD_CONNECTIONS_MAX : 1;
    run.floods[0] = f;
    run.n_floods = 1;
    run_wave(0, SHORT_WAVE_MS, true);
}

/* ---- a run --------------------------------------------------------------- */

static void add_method(void *context, const struct rpc_method *m,
                       const struct rpc_method_stats *stats)
{
    (void)context;
    (void)stats;
    ASSERT(run.n_methods < ARRAY_LENGTH(run.methods));
    run.methods[run.n_methods++] = m;
}

static void start_cluster(const char *directory, bool has_users,
                          size_t n_ranges)
{
    struct rpc_channel_config config = {.connect_timeout_ms = 10000};
    char address[32];

    signal(SIGABRT, on_abort);
    members_bootstrap(run.members, run.n_members, directory);
    for (size_t i = 0; i < run.n_members; i++) {
        while (run.members[i].daemon == nullptr) {
            (void)step();
        }
    }
    rpc_server_each_method(run.target->clients, add_method, nullptr);
    while (gateway_route_path(run.n_routes) != nullptr) {
        run.n_routes++;
    }
    population_add(&run.population, run.target->daemon->node, step);
    snprintf(address, sizeof(address), "127.0.0.1:%d",
             run.target->ports[PORT_CLIENTS]);
    config.address = address;
    rpc_limits_defaults(&config.limits);
    run.loop = rpc_loop_new(event_base_new());
    run.channel = rpc_channel_new(run.loop, &config);
    if (has_users) {
        enable_users(n_ranges);
    }
    await_quorum();
    run.is_set_up = true;
}

static void print_worst(size_t n_waves)
{
    printf("%s, %zu members, %zu waves: at most %" PRIu64 " units and %" PRIu64
           " ms of CPU time in an iteration, "
           "%zu MiB held, %" PRIu64 " ms waited\n",
           run.shape->name, run.n_members, n_waves, run.worst.iteration_work,
           run.worst.iteration_cpu_ms, run.worst.held_bytes >> 20,
           run.worst.wait_ms);
}

static void start_random_cluster(uint64_t seed, const struct shape *shape,
                                 const char *directory)
{
    run.rng = seed;
    run.shape = shape;
    run.n_members = 1 + draw(&run.rng, 2);
    run.target = &run.members[draw(&run.rng, run.n_members)];
    run.target->limits_connections = seed % 2 == 1;
    start_cluster(directory, draw(&run.rng, 3) == 0, 0);
    fill_store();
}

void search_run(uint64_t seed, const char *directory)
{
    uint64_t start_work, work = 0;
    size_t n_waves = 0;

    start_random_cluster(seed, &shapes[seed % ARRAY_LENGTH(shapes)], directory);
    if (seed % 3 == 0) {
        make_values_cold();
    }
    start_work = machine_total_work();
    for (; work < RUN_WORK && n_waves < WAVES_MAX && has_its_shape();
         n_waves++) {
        attack(work > RUN_WORK / 2 || n_waves > WAVES_MAX / 2);
        work = machine_total_work() - start_work;
    }
    print_worst(n_waves);
}

void search_sweep(uint64_t seed, const char *directory)
{
    static struct shape shape;
    size_t first;

    run.population = populations[seed % ARRAY_LENGTH(populations)];
    shape = few_locks;
    shape.name = run.population.name;
    start_random_cluster(seed, &shape, directory);
    first = draw(&run.rng, run.n_methods);
    for (size_t i = 0; i < run.n_methods; i++) {
        struct flood f = draw_call(run.methods[(first + i) % run.n_methods],
                                   i > run.n_methods / 2);

        send_burst(f, false);
        send_burst(f, true);
    }
    for (size_t i = 0; i < run.n_routes; i++) {
        struct flood f = draw_call(run.methods[0], false);

        f.route = gateway_route_path(i);
        for (f.port = 0; f.port < PORTS; f.port++) {
            send_burst(f, true);
        }
    }
    print_worst(2 * run.n_methods + PORTS * run.n_routes);
}

void search_envelopes(uint64_t seed, const char *directory)
{
    start_random_cluster(seed, &few_locks, directory);
    for (size_t i = 0; i < SMALL_WAVES; i += 2) {
        attack_with_envelopes();
    }
    for (size_t i = 0; i < SAMPLES_PER_ROUTE * run.n_routes; i++) {
        sample_route(gateway_route_path(i % run.n_routes));
    }
    print_worst(SMALL_WAVES + SAMPLES_PER_ROUTE * run.n_routes);
}

static void send_alone(const struct flood *f)
{
    run.floods[0] = *f;
    run.n_floods = 1;
    flood_start(&run.floods[0], run.target);
    (void)run_iterations(1, 0, WAVE_MS);
    flood_stop(&run.floods[0]);
    wait_until_idle(0);
}

void search_rejections(uint64_t seed, const char *directory)
{
    static const struct shape shape = {"rejections", 12, 0, 10, 1, 4, 4, false};
    size_t n;

    run.shape = &shape;
    run.n_members = 1;
    run.target = &run.members[0];
    start_cluster(directory, seed % 2 == 1, 0);
    fill_store();
    run.is_set_up = run.has_quorum = false; /* the quiet client stops */
    wait_until_idle(QUIET_PAUSE_MS);
    n = rejections_check(&(struct rejection_run){
        .member = run.target,
        .methods = run.methods,
        .n_methods = run.n_methods,
        .shape = &shape,
        .user = run.hostile_token != nullptr ? "u" : nullptr,
        .token = run.hostile_token,
        .seed = seed,
        .send = send_alone,
        .end_alarms = end_alarms,
        .fail = fail,
    });
    printf("%zu rejections of %zu methods had no effect\n", n, run.n_methods);
}

static void add_flood(const struct attack *a)
{
    run.floods[run.n_floods++] = (struct flood){
        .method = a->route != nullptr ? run.methods[0] : find_method(a->method),
        .route = a->route,
        .is_http1 = a->is_http1,
        .pattern = {.part = a->part, .n_parts = a->n_parts, .pack = a->pack},
        .token = run.hostile_token,
        .is_varied = a->pack != nullptr,
        .n_requests = a->n_requests,
        .n_streams = 1,
        .n_connections = a->n_connections,
        .n_addresses = 4,
        .read_bytes = a->does_not_read ? 0 : 1 << 20,
    };
}

void search_repeat(const struct attack *a, const char *directory)
{
    run.shape = &a->shape;
    run.population = a->population;
    run.n_members = a->has_two_members || a->lacks_quorum ? 2 : 1;
    run.target = &run.members[0];
    start_cluster(directory, a->n_ranges > 0, a->n_ranges);
    fill_store();
    for (size_t i = 0; i < a->n_block_leases; i++) {
        grant((int64_t)((1U << 24) + i), 100000);
        wait_for_calls(i + 1 < a->n_block_leases ? 100 : 0);
    }
    if (a->has_cold_values) {
        make_values_cold();
    }
    run.iteration_work_max = a->iteration_work_max;
    run.limit_includes_input = a->limit_includes_input;
    run.is_staged = a->first != nullptr;
    if (run.is_staged) {
        add_flood(a->first);
    }
    add_flood(a);
    run_wave(100, WAVE_MS, !a->lacks_quorum);
    print_worst(1);
}
