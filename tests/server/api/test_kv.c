/*
 * test_kv.c - the KV service as a client sees it: one member with its threads,
 * and a real connection. The test decides when the disk responds.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/base.h"
#include "server/node/internal.h"
#include "server/request/service.h"
#include "server/state/changeset.h"
#include "server/statedb/kvhistory.h"
#include "server/statedb/thread.h"
#include "tests/server/faulty_vfs.h"
#include "tests/suite.h"

#define CLUSTER 77
#define SELF 1
#define TICK_MS 10

static struct event_base *base;
static struct event *tick;
static struct rpc_loop *loop;
static struct node *node;
static struct applier *applier;
static struct statedb *statedb;
static struct statethread *statethread;
static struct kvhistory *history;
static struct service *service;
static struct rpc_server *server;
static struct rpc_channel *channel;
static struct member self = {.id = SELF, .name = (char *)(uintptr_t) "one"};
static raft_index persisted;
static uint64_t incarnation;

static uint64_t batch; /* the last one that is "synced" */
/* The log on disk: all entries, because it is never compacted. */
static struct raft_entry *entries;
static size_t n_entries;
static struct raft_hard_state hard_state;
static bool log_is_held;   /* by the test: no entry is synced */
static bool state_is_held; /* by the test: no change is written to state.db */
static struct changeset *held_changes;
static unsigned n_ticks;
static uint64_t stopped_ms; /* by the test: the time of the node */
static char address[32], error[512];
static const struct timeval tick_time = {.tv_usec = TICK_MS * 1000};

/* ---- the member ---------------------------------------------------------- */

static uint64_t now_ms(void *context)
{
    (void)context;
    return stopped_ms != 0 ? stopped_ms : clock_ms();
}

static void copy_entry(const struct raft_entry *e)
{
    uint8_t *copy = mem_alloc(e->size + 1, 1);

    if (e->size > 0) {
        memcpy(copy, e->data, e->size);
    }
    entries = mem_realloc(entries, n_entries + 1, sizeof(*entries));
    entries[n_entries] = *e;
    entries[n_entries++].data = copy;
}

static void log_append(void *context, const struct raft_ready *rd)
{
    (void)context;
    batch = rd->batch;
    ck_assert_uint_eq(rd->truncate_from, 0); /* there is no other leader */
    for (size_t i = 0; i < rd->n_entries; i++) {
        copy_entry(&rd->entries[i]);
    }
    if (rd->hard_state_changed) {
        hard_state = rd->hard_state;
    }
}

static void log_compact(void *context, raft_index index,
                        const struct raft_configuration *configuration)
{
    (void)context;
    (void)index;
    (void)configuration;
}

static void send_nothing(void *context, const struct raft_message *messages,
                         size_t n)
{
    (void)context;
    (void)messages;
    (void)n;
}

static void forward_nothing(void *context, raft_id to,
                            const Pawl__Peer__V1__Forward *item)
{
    (void)context;
    (void)to;
    (void)item;
}

static void state_write(void *context, struct changeset *c)
{
    (void)context;
    if (!state_is_held) {
        statethread_write(statethread, c);
    } else {
        ck_assert_ptr_null(held_changes); /* one at a time */
        held_changes = c;
    }
}

/* Nothing is written to state.db, and only its writer may read it. */
static void hold_disk(void)
{
    state_is_held = true;
    faulty_vfs_hold_all_but("state");
}

static void release_disk(void)
{
    faulty_vfs_let_go();
    state_is_held = false;
    if (held_changes != NULL) {
        statethread_write(statethread, held_changes);
        held_changes = NULL;
    }
}

static void on_persisted(void *context, raft_index index)
{
    (void)context;
    persisted = index;
    node_persisted(node, index);
}

static void on_members(void *context, const struct member *list, size_t n)
{
    (void)context;
    (void)list;
    (void)n;
}

static void on_tick(evutil_socket_t fd, short what, void *arg)
{
    (void)fd;
    (void)what;
    (void)arg;
    n_ticks++;
    node_tick(node);
    service_tick(service);
}

/* One round, as in main.c. */
static void run_round(void)
{
    if (batch != 0 && !log_is_held) {
        uint64_t written = batch;

        batch = 0;
        node_stable(node, written);
    }
    node_round(node);
    rpc_loop_flush(loop);
    event_base_loop(base, tasks_are_ready(node_tasks(node))
                              ? EVLOOP_ONCE | EVLOOP_NONBLOCK
                              : EVLOOP_ONCE);
}

/* The first log of a founding member. */
static void create_log(void)
{
    struct raft_server servers[] = {{.id = SELF, .role = RAFT_VOTER}};
    char url[] = "http://127.0.0.1:1", *urls = url, name[] = "";
    struct member list[] = {
        {.id = SELF, .name = name, .peer_urls = &urls, .n_peer_urls = 1}};
    struct raft_configuration c = {.servers = servers, .n_servers = 1};
    struct raft_entry e = {.index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG};
    uint8_t *data;

    c.extra = members_encode(list, 1, NULL, &c.extra_size);
    data = raft_configuration_encode(&c, &e.size);
    e.data = data;
    copy_entry(&e);
    hard_state = (struct raft_hard_state){.term = 1, .commit = 1};
    raft_mem_free(data);
    free(c.extra);
}

static void build_node(void)
{
    struct node_config config;
    struct node_env env = {
        .now_ms = now_ms,
        .log_append = log_append,
        .log_compact = log_compact,
        .send = send_nothing,
        .forward = forward_nothing,
        .state_write = state_write,
        .members = on_members,
    };
    struct raft_start begin = {.hard_state = hard_state,
                               .entries = entries,
                               .n_entries = n_entries,
                               .last_applied = applier_index(applier)};

    node_config_defaults(&config);
    config.id = SELF;
    config.incarnation = ++incarnation;
    config.tick_ms = TICK_MS;
    config.heartbeat_ms = 2 * TICK_MS;
    config.election_ms = 10 * TICK_MS;
    config.request_timeout_ms = 500;
    node = node_new(&config, &env, &begin, applier);
}

static const char *state_path(void)
{
    static char path[300];

    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    return path;
}

static struct rpc_channel *connect_to_it(void)
{
    struct rpc_channel_config cc = {.address = address,
                                    .connect_timeout_ms = 2000};

    rpc_limits_defaults(&cc.limits);
    return rpc_channel_new(loop, &cc);
}

static void serve(void)
{
    struct service_config config = {
        .cluster_id = CLUSTER,
        .member_id = SELF,
        .request_bytes_max = 1 << 20,
        .election_ms = 10 * TICK_MS,
        .self = &self,
        .statedb = statedb,
        .statethread = statethread,
        .history = history,
    };
    struct rpc_limits limits;
    int port;

    service = service_new(loop, node, &config);
    rpc_limits_defaults(&limits);
    server = rpc_server_new(loop, &limits);
    service_serve(service, server);
    ck_assert_int_eq(rpc_server_listen(server, "127.0.0.1:0", &port), 0);
    snprintf(address, sizeof(address), "127.0.0.1:%d", port);
    channel = connect_to_it();
}

/* Start from the files. */
static void start(void)
{
    base = event_base_new();
    loop = rpc_loop_new(base);
    ck_assert_int_eq(statedb_open(state_path(), FAULTY_VFS, CLUSTER, SELF,
                                  &statedb, error, sizeof(error)),
                     STATEDB_OK);
    applier = applier_new();
    ck_assert_int_eq(statedb_load(statedb, applier), STATEDB_OK);
    persisted = applier_index(applier);
    batch = 0;
    statethread = statethread_new(base, statedb, on_persisted, NULL);
    build_node();
    history = kvhistory_new(base, statedb, STATEDB_FOR_READS, node_tasks(node));
    serve();
    tick = event_new(base, -1, EV_PERSIST, on_tick, NULL);
    event_add(tick, &tick_time);
}

/* As by kill -9: the last applied changes are not in state.db. */
static void stop(void)
{
    rpc_channel_free(channel);
    rpc_server_free(server);
    service_free(service);
    kvhistory_free(history);
    statethread_free(statethread);
    node_free(node);
    rpc_loop_free(loop);
    applier_free(applier);
    statedb_close(statedb);
    event_free(tick);
    event_base_free(base);
    changeset_free(held_changes);
    held_changes = NULL;
}

static void setup(void)
{
    faulty_vfs_install();
    create_log();
    start();
    while (!raft_has_committed_in_term(node_raft(node))) {
        run_round();
    }
}

static void forget_log(void)
{
    for (size_t i = 0; i < n_entries; i++) {
        free((void *)(uintptr_t)entries[i].data);
    }
    n_entries = 0;
}

static void teardown(void)
{
    stop();
    forget_log();
    free(entries);
    entries = NULL;
}

/* ---- the client ---------------------------------------------------------- */

struct range_call {
    struct rpc_call *call;
    bool done;
    enum grpc_code code;
    int64_t revision, count;
    char value[64], text[256];
};

static void on_range_response(struct rpc_call *c,
                              const ProtobufCMessage *message)
{
    struct range_call *q = rpc_call_context(c);
    const Etcdserverpb__RangeResponse *rs =
        (const Etcdserverpb__RangeResponse *)message;

    q->revision = rs->header->revision;
    q->count = rs->count;
    if (rs->n_kvs > 0) {
        snprintf(q->value, sizeof(q->value), "%.*s", (int)rs->kvs[0]->value.len,
                 rs->kvs[0]->value.data);
    }
}

static void on_put_response(struct rpc_call *c, const ProtobufCMessage *message)
{
    struct range_call *q = rpc_call_context(c);

    q->revision =
        ((const Etcdserverpb__PutResponse *)message)->header->revision;
}

static void on_end(struct rpc_call *c, enum grpc_code code, const char *text,
                   bool maybe_processed)
{
    struct range_call *q = rpc_call_context(c);

    (void)maybe_processed;
    q->done = true;
    q->code = code;
    snprintf(q->text, sizeof(q->text), "%s", text != NULL ? text : "");
}

static ProtobufCBinaryData bytes(const char *s)
{
    return (ProtobufCBinaryData){strlen(s), (uint8_t *)(uintptr_t)s};
}

static void start_range(struct range_call *q, struct rpc_channel *ch,
                        const Etcdserverpb__RangeRequest *rq)
{
    static const struct rpc_call_events events = {on_range_response, on_end};

    *q = (struct range_call){0};
    q->call = rpc_call_start(ch, "/etcdserverpb.KV/Range",
                             &etcdserverpb__range_response__descriptor, NULL, 0,
                             0, &events, q);
    rpc_call_send(q->call, &rq->base);
    rpc_call_half_close(q->call);
}

static void start_read(struct range_call *q, struct rpc_channel *ch,
                       const char *key, int64_t revision, bool serializable)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;

    rq.key = bytes(key);
    rq.revision = revision;
    rq.serializable = serializable;
    start_range(q, ch, &rq);
}

static void wait_for(const struct range_call *q)
{
    while (!q->done) {
        run_round();
    }
}

/* Returns the revision. */
static int64_t put(const char *key, const char *value)
{
    static const struct rpc_call_events events = {on_put_response, on_end};
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct range_call q = {0};

    rq.key = bytes(key);
    rq.value = bytes(value);
    q.call = rpc_call_start(channel, "/etcdserverpb.KV/Put",
                            &etcdserverpb__put_response__descriptor, NULL, 0, 0,
                            &events, &q);
    rpc_call_send(q.call, &rq.base);
    rpc_call_half_close(q.call);
    wait_for(&q);
    ck_assert_int_eq(q.code, GRPC_OK);
    return q.revision;
}

static struct range_call get(const char *key, int64_t revision)
{
    struct range_call q;

    start_read(&q, channel, key, revision, false);
    wait_for(&q);
    ck_assert_int_eq(q.code, GRPC_OK);
    return q;
}

/* Wait until state.db has everything that was applied. */
static void persist(void)
{
    raft_index index = applier_index(applier);

    node_flush_state(node);
    while (persisted < index) {
        run_round();
    }
}

/* ---- the tests ----------------------------------------------------------- */

TEST(old_values_are_served_from_memory_and_from_state_db)
{
    int64_t first = put("a", "1");

    put("a", "2");
    ck_assert_str_eq(get("a", first).value, "1");
    persist();
    ck_assert_str_eq(get("a", first).value, "1");
    ck_assert_int_eq(get("a", first).revision, first + 1);
    ck_assert_str_eq(get("a", 0).value, "2");
    ck_assert_int_eq(get("a", first - 1).count, 0);
}

/*
 * state.db does not respond. Timers fire, writes are applied, and reads of
 * memory return: new values and old ones. The member stays leader.
 */
TEST(only_reads_from_disk_wait_for_the_disk)
{
    struct range_call old[2], other;
    int64_t first = put("a", "1"), second;
    raft_term term = raft_current_term(node_raft(node));
    unsigned ticks;

    put("a", "2");
    persist();
    hold_disk();
    start_read(&old[0], channel, "a", first, false);
    start_read(&old[1], channel, "a", first, true);
    while (!faulty_vfs_is_held()) {
        run_round();
    }
    ticks = n_ticks;
    while (n_ticks < ticks + 30) { /* three election timeouts */
        run_round();
    }
    second = put("b", "1");
    put("b", "2");
    ck_assert_str_eq(get("b", 0).value, "2");
    ck_assert_str_eq(get("b", second).value, "1"); /* an old value, in memory */
    start_read(&other, channel, "a", 0, true);
    wait_for(&other);
    ck_assert_str_eq(other.value, "2");
    ck_assert(!old[0].done && !old[1].done);
    ck_assert_int_eq(raft_role(node_raft(node)), RAFT_LEADER);
    ck_assert_uint_eq(raft_current_term(node_raft(node)), term);
    release_disk();
    for (size_t i = 0; i < 2; i++) {
        wait_for(&old[i]);
        ck_assert_str_eq(old[i].value, "1");
        ck_assert_int_eq(old[i].revision,
                         first + 1); /* of the time of the request */
    }
}

/* The pairs are in memory, and state.db does not respond. */
TEST(large_read_returns_one_revision_without_the_disk)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct range_call old, all;
    int64_t first = put("a", "1"), last = 0;
    char key[8];

    put("a", "2");
    for (int i = 0; i < 1200; i++) {
        snprintf(key, sizeof(key), "k%04d", i);
        last = put(key, "before");
    }
    persist();
    hold_disk();
    start_read(&old, channel, "a", first, true);
    while (!faulty_vfs_is_held()) {
        run_round();
    }
    rq.key = bytes("k");
    rq.range_end = bytes("l");
    rq.serializable = true;
    start_range(&all, channel, &rq);
    put("k1300", "after");
    wait_for(&all);
    ck_assert_int_eq(all.code, GRPC_OK);
    ck_assert_int_eq(all.count, 1200);
    ck_assert_int_eq(all.revision, last);
    ck_assert_str_eq(all.value, "before");
    ck_assert(!old.done);
    release_disk();
    wait_for(&old);
}

/* Keys of 100 KB, and a request for all of them. */
static Etcdserverpb__RangeRequest put_large_values(int n)
{
    static char value[100001];
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    char key[16];

    memset(value, 'v', sizeof(value) - 1);
    for (int i = 0; i < n; i++) {
        snprintf(key, sizeof(key), "k%02d", i);
        put(key, value);
    }
    rq.key = bytes("k");
    rq.range_end = bytes("l");
    rq.serializable = true;
    return rq;
}

TEST(J06_a_response_stops_at_the_share_of_its_connection)
{
    Etcdserverpb__RangeRequest rq = put_large_values(40);
    struct budget *memory = rpc_server_memory(server);
    struct range_call q;

    memory->max = 8 << 20; /* a quarter for this connection */
    memory->peak = 0;
    start_range(&q, channel, &rq);
    wait_for(&q);
    ck_assert_int_eq(q.code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_msg(strstr(q.text, "the response needs") != NULL, "%s", q.text);
    ck_assert_uint_gt(memory->peak, 1 << 20);
    ck_assert_uint_lt(memory->peak, 3 << 20);
}

/* All at once, they would need more than the share. */
TEST(large_responses_of_a_connection_are_built_one_after_the_other)
{
    Etcdserverpb__RangeRequest rq = put_large_values(12);
    struct range_call q[4];

    rpc_server_memory(server)->max = 16 << 20;
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        start_range(&q[i], channel, &rq);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        wait_for(&q[i]);
        ck_assert_msg(q[i].code == GRPC_OK, "%s", q[i].text);
        ck_assert_int_eq(q[i].count, 12);
    }
}

/* Each is small enough to be read at once, but not all of them. */
TEST(reads_beyond_the_allowance_of_a_round_wait_for_the_next, .runs = 2)
{
    Etcdserverpb__RangeRequest rq = put_large_values(2);
    struct tasks *tasks = node_tasks(node);
    struct range_call q[100];
    bool has_waited = false;

    if (_i == 1) {
        rq.key = bytes("k00");
        rq.range_end = bytes("");
    }
    tasks->spent_max = 0;
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        start_range(&q[i], channel, &rq);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        while (!q[i].done) {
            run_round();
            has_waited = has_waited || tasks_are_ready(tasks);
        }
        ck_assert_int_eq(q[i].count, 2 - _i);
    }
    ck_assert(has_waited);
    ck_assert_uint_gt(tasks->spent_max, tasks->allowance / 2);
    ck_assert_uint_lt(tasks->spent_max, 2 * tasks->allowance);
}

TEST(canceled_reads_are_dropped)
{
    struct rpc_channel *another = connect_to_it();
    struct range_call gone, lost, stays;
    int64_t first = put("a", "1");

    put("a", "2");
    persist();
    hold_disk();
    start_read(&gone, channel, "a", first, false);
    start_read(&lost, another, "a", first, true);
    start_read(&stays, channel, "a", first, true);
    while (!faulty_vfs_is_held()) {
        run_round();
    }
    rpc_call_cancel(gone.call);
    rpc_channel_free(another);
    ck_assert(gone.done && lost.done);
    ck_assert_str_eq(get("a", 0).value,
                     "2"); /* the server has received the cancellation */
    release_disk();
    wait_for(&stays);
    ck_assert_str_eq(stays.value, "1");
}

/* ---- transactions -------------------------------------------------------- */

/* The result of a transaction, with a copy of its response. */
struct txn_call {
    struct rpc_call *call;
    bool done;
    enum grpc_code code;
    char text[256];
    Etcdserverpb__TxnResponse *rs; /* to free */
};

static void on_txn_response(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct txn_call *q = rpc_call_context(c);
    size_t size = protobuf_c_message_get_packed_size(m);
    uint8_t *packed = mem_alloc(size + 1, 1);

    protobuf_c_message_pack(m, packed);
    q->rs = etcdserverpb__txn_response__unpack(NULL, size, packed);
    free(packed);
}

static void on_txn_end(struct rpc_call *c, enum grpc_code code,
                       const char *text, bool maybe_processed)
{
    struct txn_call *q = rpc_call_context(c);

    (void)maybe_processed;
    q->done = true;
    q->code = code;
    snprintf(q->text, sizeof(q->text), "%s", text != NULL ? text : "");
}

static void start_txn(struct txn_call *q, const char *path,
                      Etcdserverpb__RequestOp *ops, size_t n)
{
    static const struct rpc_call_events events = {on_txn_response, on_txn_end};
    Etcdserverpb__TxnRequest rq = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp *list[200];

    for (size_t i = 0; i < n; i++) {
        list[i] = &ops[i];
    }
    rq.success = list;
    rq.n_success = n;
    *q = (struct txn_call){0};
    q->call =
        rpc_call_start(channel, path, &etcdserverpb__txn_response__descriptor,
                       NULL, 0, 0, &events, q);
    rpc_call_send(q->call, &rq.base);
    rpc_call_half_close(q->call);
}

static void await_txn(const struct txn_call *q)
{
    while (!q->done) {
        run_round();
    }
}

static Etcdserverpb__RequestOp op_of(int request_case, void *request)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;

    op.request_case = (Etcdserverpb__RequestOp__RequestCase)request_case;
    op.request_range = request; /* all of the union are pointers */
    return op;
}

#define RANGE ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE
#define PUT ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT
#define DELETE ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE
#define NESTED ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN

#define MANY 1200 /* keys, too many to be read at once */
#define AT_ONCE 100

/* k0000 and so on. Returns the last revision. */
static int64_t put_many(void)
{
    Etcdserverpb__PutRequest puts[AT_ONCE];
    Etcdserverpb__RequestOp ops[AT_ONCE];
    char keys[AT_ONCE][8];
    int64_t last = 0;

    for (int i = 0; i < MANY; i++) {
        int at = i % AT_ONCE;
        struct txn_call q;

        snprintf(keys[at], sizeof(keys[at]), "k%04d", i);
        etcdserverpb__put_request__init(&puts[at]);
        puts[at].key = bytes(keys[at]);
        puts[at].value = bytes("many");
        ops[at] = op_of(PUT, &puts[at]);
        if (at == AT_ONCE - 1) {
            start_txn(&q, "/etcdserverpb.KV/Txn", ops, AT_ONCE);
            await_txn(&q);
            ck_assert_msg(q.code == GRPC_OK, "%s", q.text);
            last = q.rs->header->revision;
            etcdserverpb__txn_response__free_unpacked(q.rs, NULL);
        }
    }
    return last;
}

/* Large ranges, old revisions and the pairs of a large delete, between small
 * operations. Some are in a nested transaction. */
TEST(txn_with_large_reads_has_a_complete_response)
{
    Etcdserverpb__RangeRequest all = ETCDSERVERPB__RANGE_REQUEST__INIT, old;
    Etcdserverpb__PutRequest write = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest clear =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__TxnRequest inner = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp in, *list[] = {&in}, ops[5];
    int64_t first = put("k", "old"), last = put_many();
    Etcdserverpb__ResponseOp **parts;
    struct txn_call q;

    all.key = bytes("k");
    all.range_end = bytes("l");
    old = all;
    old.revision = first;
    write.key = bytes("m");
    clear.key = all.key;
    clear.range_end = all.range_end;
    clear.prev_kv = true;
    in = op_of(RANGE, &old);
    inner.success = list;
    inner.n_success = 1;
    ops[0] = op_of(RANGE, &all);
    ops[1] = op_of(PUT, &write);
    ops[2] = op_of(NESTED, &inner);
    ops[3] = op_of(DELETE, &clear);
    ops[4] = op_of(RANGE, &all);
    persist();
    start_txn(&q, "/etcdserverpb.KV/Txn", ops, 5);
    await_txn(&q);
    ck_assert_int_eq(q.code, GRPC_OK);
    ck_assert(q.rs->succeeded);
    ck_assert_int_eq(q.rs->header->revision, last + 1);
    ck_assert_uint_eq(q.rs->n_responses, 5);
    parts = q.rs->responses;
    ck_assert_int_eq(parts[0]->response_range->count, 1201);
    ck_assert_uint_eq(parts[0]->response_range->n_kvs, 1201);
    ck_assert_int_eq(parts[0]->response_range->header->revision, last);
    ck_assert_int_eq(parts[1]->response_put->header->revision, last + 1);
    ck_assert(parts[2]->response_txn->succeeded);
    ck_assert_int_eq(
        parts[2]->response_txn->responses[0]->response_range->count, 1);
    ck_assert_int_eq(parts[3]->response_delete_range->deleted, 1201);
    ck_assert_uint_eq(parts[3]->response_delete_range->n_prev_kvs, 1201);
    ck_assert_int_eq(parts[4]->response_range->count, 0);
    etcdserverpb__txn_response__free_unpacked(q.rs, NULL);
}

#define LARGE_BYTES 300000

static void check_large(const Mvccpb__KeyValue *pair, char key)
{
    ck_assert_ptr_nonnull(pair);
    ck_assert_int_eq(pair->key.data[0], key);
    ck_assert_int_eq(pair->version, 1);
    ck_assert_uint_eq(pair->value.len, LARGE_BYTES);
    ck_assert_int_eq(pair->value.data[LARGE_BYTES - 1], key);
}

/* Only the first one is copied at once. The others are in memory, or only in
 * state.db. */
TEST(txn_responds_with_large_previous_pairs, .runs = 2)
{
    static char large[LARGE_BYTES + 1];
    Etcdserverpb__PutRequest puts[3];
    Etcdserverpb__DeleteRangeRequest
        one = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT,
        two;
    Etcdserverpb__RequestOp ops[5];
    Etcdserverpb__ResponseOp **parts;
    struct txn_call q;

    for (char key[] = "a"; key[0] <= 'e'; key[0]++) {
        put(key, memset(large, key[0], LARGE_BYTES));
    }
    if (_i == 1) {
        persist();
    }
    for (size_t i = 0; i < 3; i++) {
        etcdserverpb__put_request__init(&puts[i]);
        puts[i].key = bytes((const char *[]){"a", "b", "new"}[i]);
        puts[i].prev_kv = true;
        ops[i] = op_of(PUT, &puts[i]);
    }
    one.key = bytes("c");
    one.prev_kv = true;
    two = one;
    two.range_end = bytes("f");
    ops[3] = op_of(DELETE, &one);
    ops[4] = op_of(DELETE, &two);
    start_txn(&q, "/etcdserverpb.KV/Txn", ops, 5);
    await_txn(&q);
    ck_assert_msg(q.code == GRPC_OK, "%s", q.text);
    parts = q.rs->responses;
    check_large(parts[0]->response_put->prev_kv, 'a');
    check_large(parts[1]->response_put->prev_kv, 'b');
    ck_assert_uint_eq(parts[1]->response_put->base.n_unknown_fields, 0);
    ck_assert_ptr_null(parts[2]->response_put->prev_kv);
    ck_assert_uint_eq(parts[3]->response_delete_range->n_prev_kvs, 1);
    check_large(parts[3]->response_delete_range->prev_kvs[0], 'c');
    ck_assert_uint_eq(parts[4]->response_delete_range->n_prev_kvs, 2);
    check_large(parts[4]->response_delete_range->prev_kvs[1], 'e');
    etcdserverpb__txn_response__free_unpacked(q.rs, NULL);
}

/* state.db does not respond: the transaction is applied, and other requests are
 * served. */
TEST(txn_that_reads_old_revisions_delays_no_other_request)
{
    Etcdserverpb__RangeRequest old = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__PutRequest write = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RequestOp ops[2];
    struct txn_call q, gone;
    int64_t first = put("a", "1");

    put("a", "2");
    persist();
    hold_disk();
    old.key = bytes("a");
    old.revision = first;
    write.key = bytes("b");
    write.value = bytes("3");
    ops[0] = op_of(RANGE, &old);
    ops[1] = op_of(PUT, &write);
    start_txn(&q, "/etcdserverpb.KV/Txn", ops, 2);
    start_txn(&gone, "/etcdserverpb.KV/Txn", ops, 1); /* only reads */
    while (!faulty_vfs_is_held()) {
        run_round();
    }
    ck_assert_str_eq(get("b", 0).value, "3");
    ck_assert(!q.done && !gone.done);
    rpc_call_cancel(gone.call);
    put("c", "4");
    release_disk();
    await_txn(&q);
    ck_assert_int_eq(q.code, GRPC_OK);
    ck_assert_int_eq(q.rs->responses[0]->response_range->kvs[0]->value.data[0],
                     '1');
    etcdserverpb__txn_response__free_unpacked(q.rs, NULL);
}

/* It was applied, so its client must not get an error. */
TEST(compaction_during_the_response_of_a_txn_does_not_fail_it)
{
    Etcdserverpb__RangeRequest old = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__PutRequest write = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct kv *kv = applier_kv(node_applier(node));
    Etcdserverpb__RangeResponse *rs;
    Etcdserverpb__RequestOp ops[2];
    struct txn_call q;

    put("k", "old");
    old.revision = put_many();
    put("k", "new");
    put("k1199", "new");
    persist();
    hold_disk();
    old.key = bytes("k");
    old.range_end = bytes("l");
    write.key = bytes("b");
    ops[0] = op_of(RANGE, &old);
    ops[1] = op_of(PUT, &write);
    start_txn(&q, "/etcdserverpb.KV/Txn", ops, 2);
    while (!faulty_vfs_is_held()) {
        run_round();
    }
    ck_assert_int_eq(kv_compact(kv, kv_revision(kv)), ST_OK);
    run_round();
    run_round();
    release_disk();
    await_txn(&q);
    ck_assert_msg(q.code == GRPC_OK, "%s", q.text);
    rs = q.rs->responses[0]->response_range;
    ck_assert_uint_eq(rs->n_kvs, MANY + 1);
    ck_assert_mem_eq(rs->kvs[0]->value.data, "old", 3);
    ck_assert_mem_eq(rs->kvs[MANY]->value.data, "many", 4);
    etcdserverpb__txn_response__free_unpacked(q.rs, NULL);
    while (!kv_is_trimmed(kv)) { /* now that nobody reads it */
        run_round();
    }
}

static void on_deleted(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__DeleteRangeResponse *rs =
        (const Etcdserverpb__DeleteRangeResponse *)m;

    (void)c;
    ck_assert_int_eq(rs->deleted, MANY);
    ck_assert_uint_eq(rs->n_prev_kvs, MANY);
    ck_assert_mem_eq(rs->prev_kvs[MANY - 1]->key.data, "k1199", 5);
    ck_assert_mem_eq(rs->prev_kvs[MANY - 1]->value.data, "many", 4);
}

TEST(DEL4_large_delete_responds_with_its_pairs)
{
    static const struct rpc_call_events events = {on_deleted, on_txn_end};
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    struct txn_call q = {0};

    (void)put_many();
    rq.key = bytes("k");
    rq.range_end = bytes("l");
    rq.prev_kv = true;
    q.call = rpc_call_start(channel, "/etcdserverpb.KV/DeleteRange",
                            &etcdserverpb__delete_range_response__descriptor,
                            NULL, 0, 0, &events, &q);
    rpc_call_send(q.call, &rq.base);
    rpc_call_half_close(q.call);
    await_txn(&q);
    ck_assert_msg(q.code == GRPC_OK, "%s", q.text);
}

TEST(txn_that_only_reads_is_not_in_the_log)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp op = op_of(RANGE, &rq);
    struct txn_call q;
    size_t n;

    put("a", "1");
    n = n_entries;
    rq.key = bytes("a");
    for (int i = 0; i < 2; i++) {
        rq.serializable = i == 1;
        start_txn(&q, "/etcdserverpb.KV/Txn", &op, 1);
        await_txn(&q);
        ck_assert_int_eq(q.rs->responses[0]->response_range->count, 1);
        etcdserverpb__txn_response__free_unpacked(q.rs, NULL);
    }
    ck_assert_uint_eq(n_entries, n);
}

TEST(TXN1_error_has_the_limit_and_etcds_text)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp ops[129];
    struct txn_call q;

    rq.key = bytes("a");
    for (size_t i = 0; i < ARRAY_LENGTH(ops); i++) {
        ops[i] = op_of(RANGE, &rq);
    }
    start_txn(&q, "/etcdserverpb.KV/Txn", ops, ARRAY_LENGTH(ops));
    await_txn(&q);
    ck_assert_int_eq(q.code, GRPC_INVALID_ARGUMENT);
    ck_assert_str_eq(q.text, "etcdserver: too many operations in txn request: "
                             "129 operations, at most 128: see --max-txn-ops");
    start_txn(&q, "/pawl.v1.KV/Txn", ops, 1);
    await_txn(&q);
    ck_assert_str_eq(q.text, status_text(ST_BAD_FENCE)); /* it has none */
}

/* ---- calls that wait for state.db ---------------------------------------- */

static void await_storage(const char *method, const ProtobufCMessage *rq,
                          const ProtobufCMessageDescriptor *response)
{
    static const struct rpc_call_events events = {on_put_response, on_end};
    struct range_call q = {0};

    q.call = rpc_call_start(channel, method, response, NULL, 0, 0, &events, &q);
    rpc_call_send(q.call, rq);
    rpc_call_half_close(q.call);
    wait_for(&q);
    ck_assert_int_eq(q.code, GRPC_OK);
}

static void check_hash(struct rpc_call *c, const ProtobufCMessage *m)
{
    (void)c;
    ck_assert_uint_ne(((const Etcdserverpb__HashResponse *)m)->hash, 0);
}

TEST(MNT5_hash_of_a_new_store_is_not_zero)
{
    static const struct rpc_call_events events = {check_hash, on_end};
    Etcdserverpb__HashRequest rq = ETCDSERVERPB__HASH_REQUEST__INIT;
    struct range_call q = {0};

    q.call = rpc_call_start(channel, "/etcdserverpb.Maintenance/Hash",
                            &etcdserverpb__hash_response__descriptor, NULL, 0,
                            0, &events, &q);
    rpc_call_send(q.call, &rq.base);
    rpc_call_half_close(q.call);
    wait_for(&q);
    ck_assert_int_eq(q.code, GRPC_OK);
}

/* That would be after a delay, and time stands still. */
TEST(hash_and_physical_compaction_do_not_wait_for_the_next_regular_write)
{
    Etcdserverpb__HashKVRequest hash = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    Etcdserverpb__CompactionRequest compaction =
        ETCDSERVERPB__COMPACTION_REQUEST__INIT;

    stopped_ms = clock_ms();
    put("a", "1");
    put("a", "2");
    await_storage("/etcdserverpb.Maintenance/HashKV", &hash.base,
                  &etcdserverpb__hash_kvresponse__descriptor);
    compaction.revision = put("a", "3");
    compaction.physical = true;
    await_storage("/etcdserverpb.KV/Compact", &compaction.base,
                  &etcdserverpb__compaction_response__descriptor);
}

/* ---- RangeStream --------------------------------------------------------- */

/* The pieces together are one message again. */
struct stream_call {
    struct rpc_call *call;
    bool done, has_header;
    enum grpc_code code;
    char text[128];
    size_t n_pieces;
    struct buffer packed;
};

static void on_piece(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct stream_call *q = rpc_call_context(c);
    const Etcdserverpb__RangeResponse *rs =
        ((const Etcdserverpb__RangeStreamResponse *)m)->range_response;
    size_t size = protobuf_c_message_get_packed_size(&rs->base);

    ck_assert(!q->has_header); /* the last one has it */
    ck_assert(rs->header != NULL || rs->count == 0);
    q->has_header = rs->header != NULL;
    q->n_pieces++;
    buffer_reserve(&q->packed, size);
    protobuf_c_message_pack(&rs->base, q->packed.data + q->packed.size);
    q->packed.size += size;
}

static void on_stream_end(struct rpc_call *c, enum grpc_code code,
                          const char *text, bool maybe_processed)
{
    struct stream_call *q = rpc_call_context(c);

    (void)maybe_processed;
    q->done = true;
    q->code = code;
    snprintf(q->text, sizeof(q->text), "%s", text != NULL ? text : "");
}

static void start_stream(struct stream_call *q,
                         const Etcdserverpb__RangeRequest *rq)
{
    static const struct rpc_call_events events = {on_piece, on_stream_end};

    *q = (struct stream_call){0};
    q->call = rpc_call_start(channel, "/etcdserverpb.KV/RangeStream",
                             &etcdserverpb__range_stream_response__descriptor,
                             NULL, 0, 0, &events, q);
    rpc_call_send(q->call, &rq->base);
    rpc_call_half_close(q->call);
}

/* To free with etcdserverpb__range_response__free_unpacked(). */
static Etcdserverpb__RangeResponse *await_stream(struct stream_call *q)
{
    Etcdserverpb__RangeResponse *rs;

    while (!q->done) {
        run_round();
    }
    ck_assert_msg(q->code == GRPC_OK, "%s", q->text);
    ck_assert(q->has_header);
    rs = etcdserverpb__range_response__unpack(NULL, q->packed.size,
                                              q->packed.data);
    buffer_release(&q->packed);
    return rs;
}

/* An old revision, with values in state.db, while other clients write. */
TEST(RST2_pieces_make_one_revision_of_the_whole_range, .runs = 2)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse *rs;
    struct stream_call q;
    int64_t last = put_many();

    if (_i == 1) {
        put_many(); /* once more */
        persist();
        rq.revision = last;
    }
    rq.key = bytes("k");
    rq.range_end = bytes("l");
    start_stream(&q, &rq);
    put("k0000", "after");
    put("k2000", "after");
    rs = await_stream(&q);
    ck_assert_uint_gt(q.n_pieces, 2);
    ck_assert_int_eq(rs->count, 1200); /* RST3 */
    ck_assert_uint_eq(rs->n_kvs, 1200);
    ck_assert(!rs->more);
    for (size_t i = 0; i < rs->n_kvs; i++) {
        ck_assert_int_le(rs->kvs[i]->mod_revision, last);
        ck_assert_uint_eq(rs->kvs[i]->value.len, 4);
    }
    etcdserverpb__range_response__free_unpacked(rs, NULL);
}

#define LARGE 100000 /* bytes */

TEST(RST2_slow_client_limits_what_is_queued)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse *rs;
    char *value = mem_alloc(1, LARGE + 1), key[8];
    struct stream_call q;
    struct rpc_figures figures;
    unsigned ticks = n_ticks;

    memset(value, 'v', LARGE);
    for (int i = 0; i < 100; i++) {
        snprintf(key, sizeof(key), "k%02d", i);
        put(key, value);
    }
    rq.key = bytes("k");
    rq.range_end = bytes("l");
    rq.limit = 99;
    start_stream(&q, &rq);
    rpc_loop_flush(loop);
    do { /* nothing is written to the client: it has to wait */
        node_round(node);
        event_base_loop(base, EVLOOP_ONCE);
        rpc_server_get_figures(server, &figures);
        ck_assert_uint_lt(figures.queued_bytes, 20 * LARGE);
        if (figures.queued_bytes < 10 * LARGE) {
            ticks = n_ticks;
        }
    } while (n_ticks < ticks + 30);
    rs = await_stream(&q);
    ck_assert_uint_eq(rs->n_kvs, 99);
    ck_assert_int_eq(rs->count, 100);
    ck_assert(rs->more);
    etcdserverpb__range_response__free_unpacked(rs, NULL);
    start_stream(&q, &rq);
    while (q.n_pieces == 0) {
        run_round();
    }
    rpc_call_cancel(q.call);
    buffer_release(&q.packed);
    put("k", "it goes on");
    free(value);
}

/* The second time the range is read in steps. */
TEST(RST1_sort_target_without_an_order_sorts_the_range, .runs = 2)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse *rs;
    struct stream_call q;

    put("z", "1");
    if (_i == 1) {
        put_many();
    }
    put("a", "2");
    rq.key = bytes("a");
    rq.range_end = bytes("zz");
    rq.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    start_stream(&q, &rq);
    rs = await_stream(&q);
    ck_assert_int_eq(rs->count, (int64_t)rs->n_kvs);
    ck_assert_uint_ge(rs->n_kvs, _i == 1 ? 3 : 2);
    for (size_t i = 1; i < rs->n_kvs; i++) {
        ck_assert_int_le(rs->kvs[i - 1]->mod_revision,
                         rs->kvs[i]->mod_revision);
    }
    etcdserverpb__range_response__free_unpacked(rs, NULL);
}

TEST(RST1_unsupported_options_are_refused_as_in_etcd)
{
    static const struct {
        int order, target;
        int64_t min_mod;
        const char *text; /* NULL: it is served */
    } rows[] = {
        {0, 0, 0, NULL},
        {1, 0, 0, NULL},
        {0, 2, 0, NULL}, /* a target without an order */
        {2, 0, 0, "RangeStream does not support custom sort orders"},
        {1, 2, 0, "RangeStream does not support custom sort orders"},
        {0, 0, 1, "RangeStream does not support revision filters"},
        {7, 0, 0, "etcdserver: invalid sort option"},
    };
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct stream_call q;

    rq.key = bytes("nothing");
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        rq.sort_order = (Etcdserverpb__RangeRequest__SortOrder)rows[i].order;
        rq.sort_target = (Etcdserverpb__RangeRequest__SortTarget)rows[i].target;
        rq.min_mod_revision = rows[i].min_mod;
        start_stream(&q, &rq);
        while (!q.done) {
            run_round();
        }
        ck_assert_str_eq(q.text, rows[i].text != NULL ? rows[i].text : "");
        ck_assert_uint_eq(q.n_pieces, rows[i].text == NULL); /* RST3 */
        buffer_release(&q.packed);
    }
}

/* ---- right after a start ------------------------------------------------- */

/*
 * The last acknowledged writes are in the log and not in state.db. Hard state
 * may have their commit index, or not. The requests arrive while the member is
 * leader and has not committed an entry of its term.
 */
TEST(D12_reads_after_a_restart_return_all_acknowledged_writes, .runs = 2)
{
    struct range_call now[2], local;
    int64_t first = put("a", "1");

    put("b", "1");
    persist();
    hold_disk();
    put("a", "2");
    put("b", "2");
    hard_state.commit = _i == 0 ? 1 : n_entries;
    faulty_vfs_let_go();
    stop();
    state_is_held = false;
    start();
    ck_assert_uint_lt(applier_index(applier), n_entries); /* to be replayed */
    log_is_held = true; /* all requests arrive before */
    start_read(&now[0], channel, "a", 0, false);
    start_read(&now[1], channel, "b", 0, false);
    start_read(&local, channel, "b", 0, true);
    wait_for(&local);
    ck_assert(!now[0].done && !now[1].done);
    log_is_held = false;
    wait_for(&now[0]);
    wait_for(&now[1]);
    ck_assert_str_eq(now[0].value, "2");
    ck_assert_str_eq(now[1].value, "2");
    if (_i == 1) { /* else it may return the state of state.db */
        ck_assert_str_eq(local.value, "2");
    }
    ck_assert_str_eq(get("a", first).value, "1");
}

/* A member that is joining, or whose state.db was removed. It must not return
 * "no keys". */
TEST(D12_member_that_applied_nothing_serves_no_reads)
{
    struct range_call now, local;

    put("a", "1");
    stop();
    ck_assert_int_eq(unlink(state_path()), 0);
    forget_log();
    hard_state = (struct raft_hard_state){.term = 0};
    start();
    start_read(&local, channel, "a", 0, true);
    start_read(&now, channel, "a", 0, false);
    wait_for(&local);
    wait_for(&now);
    ck_assert_int_eq(local.code, GRPC_UNAVAILABLE);
    ck_assert_int_eq(now.code, GRPC_UNAVAILABLE);
}

TEST(D12_member_that_lost_acknowledged_entries_serves_no_reads)
{
    struct range_call local;

    put("a", "1");
    node->abstain_term = 9;
    start_read(&local, channel, "a", 0, true);
    wait_for(&local);
    ck_assert_int_eq(local.code, GRPC_UNAVAILABLE);
    ck_assert_str_eq(get("a", 0).value, "1"); /* the other members have it */
    node->abstain_term = 0;
    start_read(&local, channel, "a", 0, true);
    wait_for(&local);
    ck_assert_str_eq(local.value, "1");
}

int main(void)
{
    return suite_run(setup, teardown);
}
