/*
 * test_kv.c - the KV service as a client sees it: one member with its threads,
 * and a real connection. The test decides when the disk responds.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "server/kv/cache.h"
#include "server/node/internal.h"
#include "server/node/state.h"
#include "tests/server/faulty_vfs.h"
#include "tests/server/fixture/one_node.h"

#define KV "/etcdserverpb.KV/"
/* The fields of a request for all keys that begin with k. */
#define ALL_K .key = text_bytes("k"), .range_end = text_bytes("l")

/* Nothing is written to state.db, and only its writer may read it. */
static void hold_disk(void)
{
    one_node.state_hangs = true;
    faulty_vfs_hold_all_but("state");
}

static void release_disk(void)
{
    faulty_vfs_let_go();
    one_node.state_hangs = false;
}

/* Wait until state.db has everything that was applied. */
static void persist(void)
{
    raft_index index = applier_index(one_node.applier);

    node_flush_state(one_node.node);
    one_node_until(one_node.reported_persisted >= index);
}

static void start_read(struct call *q, const char *key, int64_t revision,
                       bool serializable)
{
    call_start(q, KV "Range",
               &RANGE_REQUEST(.key = text_bytes(key), .revision = revision,
                              .serializable = serializable)
                    .base);
}

/* Wait for a range, and return the value of its first pair. */
static const char *value_of(struct call *q)
{
    ck_assert_msg(call_wait(q) == GRPC_OK, "%s", q->text);
    ck_assert_uint_gt(q->range->n_kvs, 0);
    return arena_printf(&one_node.arena, "%.*s",
                        (int)q->range->kvs[0]->value.len,
                        q->range->kvs[0]->value.data);
}

static const char *get(const char *key, int64_t revision)
{
    struct call q;

    start_read(&q, key, revision, false);
    return value_of(&q);
}

/* Put a key as a client. Returns the revision. */
static int64_t call_put(const char *key, const char *value)
{
    struct call q;

    call_start(
        &q, KV "Put",
        &PUT_REQUEST(.key = text_bytes(key), .value = text_bytes(value)).base);
    ck_assert_int_eq(call_wait(&q), GRPC_OK);
    return q.revision;
}

/* ---- ranges -------------------------------------------------------------- */

TEST(old_values_are_served_from_memory_and_from_state_db)
{
    int64_t first = call_put("a", "1");
    struct call q;

    call_put("a", "2");
    ck_assert_str_eq(get("a", first), "1");
    persist();
    start_read(&q, "a", first, false);
    ck_assert_str_eq(value_of(&q), "1");
    ck_assert_int_eq(q.revision, first + 1);
    ck_assert_str_eq(get("a", 0), "2");
    start_read(&q, "a", first - 1, false);
    ck_assert_int_eq(call_wait(&q), GRPC_OK);
    ck_assert_int_eq(q.range->count, 0);
}

/*
 * state.db does not respond. Timers fire, writes are applied, and reads of
 * memory return: new values and old ones. The member stays leader.
 */
TEST(only_reads_from_disk_wait_for_the_disk)
{
    struct call old[2], other;
    int64_t first = call_put("a", "1"), second;
    raft_term term = raft_current_term(node_raft(one_node.node));
    unsigned ticks;

    call_put("a", "2");
    persist();
    hold_disk();
    start_read(&old[0], "a", first, false);
    start_read(&old[1], "a", first, true);
    one_node_until(faulty_vfs_is_held());
    ticks = one_node.n_ticks;
    one_node_until(one_node.n_ticks >=
                   ticks + 30); /* three election timeouts */
    second = call_put("b", "1");
    call_put("b", "2");
    ck_assert_str_eq(get("b", 0), "2");
    ck_assert_str_eq(get("b", second), "1"); /* an old value, in memory */
    start_read(&other, "a", 0, true);
    ck_assert_str_eq(value_of(&other), "2");
    ck_assert(!old[0].closed && !old[1].closed);
    ck_assert_int_eq(raft_role(node_raft(one_node.node)), RAFT_LEADER);
    ck_assert_uint_eq(raft_current_term(node_raft(one_node.node)), term);
    release_disk();
    for (size_t i = 0; i < 2; i++) {
        ck_assert_str_eq(value_of(&old[i]), "1");
        /* The header has the revision at which the request arrived. */
        ck_assert_int_eq(old[i].revision, first + 1);
    }
}

/* The pairs are in memory, and state.db does not respond. */
TEST(large_read_returns_one_revision_without_the_disk)
{
    Etcdserverpb__RangeRequest rq = RANGE_REQUEST(ALL_K);
    struct call old, all;
    int64_t first = call_put("a", "1"), last = 0;
    char key[8];

    call_put("a", "2");
    for (int i = 0; i < 1200; i++) {
        snprintf(key, sizeof(key), "k%04d", i);
        last = call_put(key, "before");
    }
    persist();
    hold_disk();
    start_read(&old, "a", first, true);
    one_node_until(faulty_vfs_is_held());
    rq.serializable = true;
    call_start(&all, KV "Range", &rq.base);
    call_put("k1300", "after");
    ck_assert_int_eq(call_wait(&all), GRPC_OK);
    ck_assert_int_eq(all.range->count, 1200);
    ck_assert_int_eq(all.revision, last);
    ck_assert_str_eq(value_of(&all), "before");
    ck_assert(!old.closed);
    release_disk();
    call_wait(&old);
}

/* Keys of 100 KB, and a request for all of them. */
static Etcdserverpb__RangeRequest put_large_values(int n)
{
    static char value[100001];
    Etcdserverpb__RangeRequest rq = RANGE_REQUEST(ALL_K);
    char key[16];

    memset(value, 'v', sizeof(value) - 1);
    for (int i = 0; i < n; i++) {
        snprintf(key, sizeof(key), "k%02d", i);
        call_put(key, value);
    }
    rq.serializable = true;
    return rq;
}

TEST(J06_a_response_stops_at_the_share_of_its_connection)
{
    Etcdserverpb__RangeRequest rq = put_large_values(40);
    struct budget *memory = rpc_server_memory(one_node.server);
    struct call q;

    memory->max = 8 << 20; /* a quarter for this connection */
    memory->peak = 0;
    call_start(&q, KV "Range", &rq.base);
    ck_assert_int_eq(call_wait(&q), GRPC_RESOURCE_EXHAUSTED);
    ck_assert_msg(strstr(q.text, "the response needs") != nullptr, "%s",
                  q.text);
    ck_assert_uint_gt(memory->peak, 1 << 20);
    ck_assert_uint_lt(memory->peak, 3 << 20);
}

/* If the four responses were built at once, they would need more than the
 * connection's share of memory. */
TEST(large_responses_of_a_connection_are_built_one_after_the_other)
{
    Etcdserverpb__RangeRequest rq = put_large_values(12);
    struct call q[4];

    rpc_server_memory(one_node.server)->max = 16 << 20;
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        call_start(&q[i], KV "Range", &rq.base);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        ck_assert_msg(call_wait(&q[i]) == GRPC_OK, "%s", q[i].text);
        ck_assert_int_eq(q[i].range->count, 12);
    }
}

/* Each read is small enough for one event loop iteration, but all of them
 * together are not. */
TEST(reads_beyond_the_work_budget_of_an_iteration_wait_for_the_next, .runs = 2)
{
    Etcdserverpb__RangeRequest rq = put_large_values(2);
    struct tasks *tasks = node_tasks(one_node.node);
    struct call q[100];
    bool has_waited = false;

    if (_i == 1) {
        rq.key = text_bytes("k00");
        rq.range_end = text_bytes("");
    }
    tasks->spent_max = 0;
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        call_start(&q[i], KV "Range", &rq.base);
    }
    for (size_t i = 0; i < ARRAY_LENGTH(q); i++) {
        wait_until(q[i].closed, {
            one_node_iteration();
            has_waited = has_waited || tasks_are_ready(tasks);
        });
        ck_assert_int_eq(q[i].range->count, 2 - _i);
    }
    ck_assert(has_waited);
    ck_assert_uint_gt(tasks->spent_max, tasks->work_budget / 2);
    ck_assert_uint_lt(tasks->spent_max, 2 * tasks->work_budget);
}

TEST(canceled_reads_are_dropped)
{
    struct rpc_channel *channel = one_node.channel;
    struct rpc_channel *another = fake_node_connect(&one_node);
    struct call gone, lost, stays;
    int64_t first = call_put("a", "1");

    call_put("a", "2");
    persist();
    hold_disk();
    start_read(&gone, "a", first, false);
    one_node.channel = another;
    start_read(&lost, "a", first, true);
    one_node.channel = channel;
    start_read(&stays, "a", first, true);
    one_node_until(faulty_vfs_is_held());
    rpc_call_cancel(gone.call);
    rpc_channel_free(another);
    ck_assert(gone.closed && lost.closed);
    ck_assert_str_eq(get("a", 0),
                     "2"); /* the server has received the cancellation */
    release_disk();
    ck_assert_str_eq(value_of(&stays), "1");
}

/* ---- transactions -------------------------------------------------------- */

static void start_txn(struct call *q, Etcdserverpb__TxnRequest rq)
{
    call_start(q, KV "Txn", &rq.base);
}

/* This number of keys is too large to be read in one step. */
#define MANY 1200
#define AT_ONCE 100

/* Put the keys k0000, k0001, and so on. Returns the last revision. */
static int64_t put_many(void)
{
    Etcdserverpb__PutRequest puts[AT_ONCE];
    Etcdserverpb__RequestOp ops[AT_ONCE], *list[AT_ONCE];
    char keys[AT_ONCE][12];
    struct call q = {};

    for (int i = 0; i < MANY; i++) {
        int at = i % AT_ONCE;

        snprintf(keys[at], sizeof(keys[at]), "k%04d", i);
        puts[at] = PUT_REQUEST(.key = text_bytes(keys[at]),
                               .value = text_bytes("many"));
        ops[at] = *PUT_OP(&puts[at]);
        list[at] = &ops[at];
        if (at == AT_ONCE - 1) {
            start_txn(&q, TXN_REQUEST(.success = list, .n_success = AT_ONCE));
            ck_assert_msg(call_wait(&q) == GRPC_OK, "%s", q.text);
        }
    }
    return q.revision;
}

/* Large ranges, old revisions and the pairs of a large delete, between small
 * operations. Some are in a nested transaction. */
TEST(txn_with_large_reads_has_a_complete_response)
{
    int64_t first = call_put("k", "old"), last = put_many();
    Etcdserverpb__RequestOp *all = RANGE_OP(&RANGE_REQUEST(ALL_K));
    Etcdserverpb__RequestOp *old =
        RANGE_OP(&RANGE_REQUEST(ALL_K, .revision = first));
    Etcdserverpb__RequestOp *nested = TXN_OP(&TXN_REQUEST(ON_SUCCESS(old)));
    Etcdserverpb__RequestOp *write =
        PUT_OP(&PUT_REQUEST(.key = text_bytes("m")));
    Etcdserverpb__RequestOp *clear =
        DELETE_OP(&DELETE_REQUEST(ALL_K, .prev_kv = true));
    Etcdserverpb__ResponseOp **parts;
    struct call q;

    persist();
    start_txn(&q, TXN_REQUEST(ON_SUCCESS(all, write, nested, clear, all)));
    ck_assert_int_eq(call_wait(&q), GRPC_OK);
    ck_assert(q.txn->succeeded);
    ck_assert_int_eq(q.txn->header->revision, last + 1);
    ck_assert_uint_eq(q.txn->n_responses, 5);
    parts = q.txn->responses;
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

/* Only the first previous pair is copied while the transaction is applied. The
 * others are read later: from memory, or in the second run from state.db. */
TEST(txn_responds_with_large_previous_pairs, .runs = 2)
{
    static char large[LARGE_BYTES + 1];
    Etcdserverpb__RequestOp *ops[] = {
        PUT_OP(&PUT_REQUEST(.key = text_bytes("a"), .prev_kv = true)),
        PUT_OP(&PUT_REQUEST(.key = text_bytes("b"), .prev_kv = true)),
        PUT_OP(&PUT_REQUEST(.key = text_bytes("new"), .prev_kv = true)),
        DELETE_OP(&DELETE_REQUEST(.key = text_bytes("c"), .prev_kv = true)),
        DELETE_OP(&DELETE_REQUEST(.key = text_bytes("c"),
                                  .range_end = text_bytes("f"),
                                  .prev_kv = true)),
    };
    Etcdserverpb__ResponseOp **parts;
    struct call q;

    for (char key[] = "a"; key[0] <= 'e'; key[0]++) {
        call_put(key, memset(large, key[0], LARGE_BYTES));
    }
    if (_i == 1) {
        persist();
    }
    start_txn(&q, TXN_REQUEST(.success = ops, .n_success = ARRAY_LENGTH(ops)));
    ck_assert_msg(call_wait(&q) == GRPC_OK, "%s", q.text);
    parts = q.txn->responses;
    check_large(parts[0]->response_put->prev_kv, 'a');
    check_large(parts[1]->response_put->prev_kv, 'b');
    ck_assert_uint_eq(parts[1]->response_put->base.n_unknown_fields, 0);
    ck_assert_ptr_null(parts[2]->response_put->prev_kv);
    ck_assert_uint_eq(parts[3]->response_delete_range->n_prev_kvs, 1);
    check_large(parts[3]->response_delete_range->prev_kvs[0], 'c');
    ck_assert_uint_eq(parts[4]->response_delete_range->n_prev_kvs, 2);
    check_large(parts[4]->response_delete_range->prev_kvs[1], 'e');
}

/* state.db does not respond: the transaction is applied, and other requests are
 * served. */
TEST(txn_that_reads_old_revisions_delays_no_other_request)
{
    int64_t first = call_put("a", "1");
    Etcdserverpb__RequestOp *old =
        RANGE_OP(&RANGE_REQUEST(.key = text_bytes("a"), .revision = first));
    Etcdserverpb__RequestOp *write =
        PUT_OP(&PUT_REQUEST(.key = text_bytes("b"), .value = text_bytes("3")));
    struct call q, gone;

    call_put("a", "2");
    persist();
    hold_disk();
    start_txn(&q, TXN_REQUEST(ON_SUCCESS(old, write)));
    start_txn(&gone, TXN_REQUEST(ON_SUCCESS(old))); /* only reads */
    one_node_until(faulty_vfs_is_held());
    ck_assert_str_eq(get("b", 0), "3");
    ck_assert(!q.closed && !gone.closed);
    rpc_call_cancel(gone.call);
    call_put("c", "4");
    release_disk();
    ck_assert_int_eq(call_wait(&q), GRPC_OK);
    ck_assert_int_eq(q.txn->responses[0]->response_range->kvs[0]->value.data[0],
                     '1');
}

TEST(txn_that_is_canceled_while_it_fetches_a_value_is_dropped)
{
    static char value[100000];
    struct kv *kv = applier_kv(one_node.applier);
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *list = &compare;
    struct call gone, stays;

    memset(value, 'v', sizeof(value) - 1);
    compare.key = text_bytes("a");
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
    compare.value = text_bytes(value);
    kv_set_cache_max(kv, 1);
    call_put("a", value);
    persist();
    one_node_until(kv_is_cold(kv, slice_of_text("a")));
    hold_disk();
    start_txn(&gone, TXN_REQUEST(.n_compare = 1, .compare = &list));
    one_node_until(faulty_vfs_is_held());
    rpc_call_cancel(gone.call);
    call_put("b", "1"); /* the server has received the cancellation */
    release_disk();
    start_txn(&stays, TXN_REQUEST(.n_compare = 1, .compare = &list));
    ck_assert_int_eq(call_wait(&stays), GRPC_OK);
    ck_assert(stays.txn->succeeded);
}

/* The transaction was applied, so its client must not get an error. */
TEST(compaction_during_the_response_of_a_txn_does_not_fail_it)
{
    Etcdserverpb__RangeRequest old = RANGE_REQUEST(ALL_K);
    Etcdserverpb__PutRequest write = PUT_REQUEST(.key = text_bytes("b"));
    struct kv *kv = applier_kv(node_applier(one_node.node));
    Etcdserverpb__RangeResponse *rs;
    struct call q;

    call_put("k", "old");
    old.revision = put_many();
    call_put("k", "new");
    call_put("k1199", "new");
    persist();
    hold_disk();
    start_txn(&q, TXN_REQUEST(ON_SUCCESS(RANGE_OP(&old), PUT_OP(&write))));
    one_node_until(faulty_vfs_is_held());
    ck_assert_int_eq(kv_compact(kv, kv_revision(kv)), ST_OK);
    one_node_iteration();
    one_node_iteration();
    release_disk();
    ck_assert_msg(call_wait(&q) == GRPC_OK, "%s", q.text);
    rs = q.txn->responses[0]->response_range;
    ck_assert_uint_eq(rs->n_kvs, MANY + 1);
    ck_assert_mem_eq(rs->kvs[0]->value.data, "old", 3);
    ck_assert_mem_eq(rs->kvs[MANY]->value.data, "many", 4);
    /* The history is removed when no response reads it any more. */
    one_node_until(kv_is_trimmed(kv));
}

TEST(DEL4_large_delete_responds_with_its_pairs)
{
    struct call q;

    (void)put_many();
    call_start(&q, KV "DeleteRange",
               &DELETE_REQUEST(ALL_K, .prev_kv = true).base);
    ck_assert_msg(call_wait(&q) == GRPC_OK, "%s", q.text);
    ck_assert_int_eq(q.deleted->deleted, MANY);
    ck_assert_uint_eq(q.deleted->n_prev_kvs, MANY);
    ck_assert_mem_eq(q.deleted->prev_kvs[MANY - 1]->key.data, "k1199", 5);
    ck_assert_mem_eq(q.deleted->prev_kvs[MANY - 1]->value.data, "many", 4);
}

TEST(txn_that_only_reads_is_not_in_the_log)
{
    Etcdserverpb__RangeRequest rq = RANGE_REQUEST(.key = text_bytes("a"));
    struct call q;
    raft_index last;

    call_put("a", "1");
    last = raft_last_index(node_raft(one_node.node));
    for (int i = 0; i < 2; i++) {
        rq.serializable = i == 1;
        start_txn(&q, TXN_REQUEST(ON_SUCCESS(RANGE_OP(&rq))));
        call_wait(&q);
        ck_assert_int_eq(q.txn->responses[0]->response_range->count, 1);
    }
    ck_assert_uint_eq(raft_last_index(node_raft(one_node.node)), last);
}

TEST(TXN1_error_has_the_limit_and_etcds_text)
{
    Etcdserverpb__RequestOp *op =
        RANGE_OP(&RANGE_REQUEST(.key = text_bytes("a")));
    Etcdserverpb__RequestOp *ops[129];
    struct call q;

    for (size_t i = 0; i < ARRAY_LENGTH(ops); i++) {
        ops[i] = op;
    }
    start_txn(&q, TXN_REQUEST(.success = ops, .n_success = ARRAY_LENGTH(ops)));
    ck_assert_int_eq(call_wait(&q), GRPC_INVALID_ARGUMENT);
    ck_assert_str_eq(
        q.text, "etcdserver: too many operations in txn request: "
                "129 operations exceed the limit of 128; see --max-txn-ops");
    call_and_wait(&q, "/pawl.v1.KV/Txn", &TXN_REQUEST(ON_SUCCESS(op)).base);
    ck_assert_str_eq(q.text, status_text(ST_INVALID_FENCE)); /* no token */
}

/* ---- calls that wait for state.db ---------------------------------------- */

TEST(MNT5_hash_of_a_new_store_is_not_zero)
{
    struct call q;

    call_start(&q, "/etcdserverpb.Maintenance/Hash",
               &ETCD_MESSAGE(HashRequest, hash_request).base);
    ck_assert_int_eq(call_wait(&q), GRPC_OK);
    ck_assert_uint_ne(q.hash->hash, 0);
}

/* The next regular write is due after a delay. The clock stands still, so a
 * call that waited for that write would never end. */
TEST(hash_and_physical_compaction_do_not_wait_for_the_next_regular_write)
{
    Etcdserverpb__HashKVRequest hash = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    Etcdserverpb__CompactionRequest compaction =
        ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    struct call q;

    one_node.now_ms = clock_ms();
    one_node.clock = &one_node.now_ms;
    call_put("a", "1");
    call_put("a", "2");
    ck_assert_int_eq(
        call_and_wait(&q, "/etcdserverpb.Maintenance/HashKV", &hash.base),
        GRPC_OK);
    compaction.revision = call_put("a", "3");
    compaction.physical = true;
    ck_assert_int_eq(
        call_and_wait(&q, "/etcdserverpb.KV/Compact", &compaction.base),
        GRPC_OK);
}

/* ---- RangeStream --------------------------------------------------------- */

/* A response in pieces. The concatenation of the packed pieces is one message.
 */
struct stream_call {
    struct call call; /* first: on_piece() casts it */
    bool has_header;
    struct buffer packed;
};

static void on_piece(struct call *c)
{
    struct stream_call *q = (struct stream_call *)c;
    const Etcdserverpb__RangeResponse *rs = c->piece->range_response;

    ck_assert(!q->has_header); /* Only the last piece has the header. */
    ck_assert(rs->header != nullptr || rs->count == 0);
    q->has_header = rs->header != nullptr;
    buffer_reserve(&q->packed, protobuf_c_message_get_packed_size(&rs->base));
    q->packed.size +=
        protobuf_c_message_pack(&rs->base, q->packed.data + q->packed.size);
}

static void start_stream(struct stream_call *q,
                         const Etcdserverpb__RangeRequest *rq)
{
    *q = (struct stream_call){};
    call_start(&q->call, KV "RangeStream", &rq->base);
    q->call.on_message = on_piece;
}

static Etcdserverpb__RangeResponse *await_stream(struct stream_call *q)
{
    Etcdserverpb__RangeResponse *rs;

    ck_assert_msg(call_wait(&q->call) == GRPC_OK, "%s", q->call.text);
    ck_assert(q->has_header);
    rs = etcdserverpb__range_response__unpack(&one_node.arena.allocator,
                                              q->packed.size, q->packed.data);
    buffer_release(&q->packed);
    return rs;
}

/* An old revision, with values in state.db, while other clients write. */
TEST(RST2_pieces_make_one_revision_of_the_whole_range, .runs = 2)
{
    Etcdserverpb__RangeRequest rq = RANGE_REQUEST(ALL_K);
    Etcdserverpb__RangeResponse *rs;
    struct stream_call q;
    int64_t last = put_many();

    if (_i == 1) {
        put_many(); /* once more */
        persist();
        rq.revision = last;
    }
    start_stream(&q, &rq);
    call_put("k0000", "after");
    call_put("k2000", "after");
    rs = await_stream(&q);
    ck_assert_int_gt(q.call.n_messages, 2);
    ck_assert_int_eq(rs->count, 1200); /* RST3 */
    ck_assert_uint_eq(rs->n_kvs, 1200);
    ck_assert(!rs->more);
    for (size_t i = 0; i < rs->n_kvs; i++) {
        ck_assert_int_le(rs->kvs[i]->mod_revision, last);
        ck_assert_uint_eq(rs->kvs[i]->value.len, 4);
    }
}

#define LARGE 100000 /* bytes */

TEST(RST2_slow_client_limits_what_is_queued)
{
    Etcdserverpb__RangeRequest rq = RANGE_REQUEST(ALL_K);
    Etcdserverpb__RangeResponse *rs;
    char *value = mem_alloc(1, LARGE + 1), key[8];
    struct stream_call q;
    struct rpc_stats stats;
    unsigned ticks = one_node.n_ticks;

    memset(value, 'v', LARGE);
    for (int i = 0; i < 100; i++) {
        snprintf(key, sizeof(key), "k%02d", i);
        call_put(key, value);
    }
    rq.limit = 99;
    start_stream(&q, &rq);
    rpc_loop_flush(one_node.loop);
    /* This loop does not flush the connections, so the server cannot send its
     * pieces. */
    do {
        node_iteration(one_node.node);
        event_base_loop(one_node.base, EVLOOP_ONCE);
        rpc_server_get_stats(one_node.server, &stats);
        ck_assert_uint_lt(stats.queued_bytes, 20 * LARGE);
        if (stats.queued_bytes < 10 * LARGE) {
            ticks = one_node.n_ticks;
        }
    } while (one_node.n_ticks < ticks + 30);
    rs = await_stream(&q);
    ck_assert_uint_eq(rs->n_kvs, 99);
    ck_assert_int_eq(rs->count, 100);
    ck_assert(rs->more);
    start_stream(&q, &rq);
    one_node_until(q.call.n_messages > 0);
    rpc_call_cancel(q.call.call);
    buffer_release(&q.packed);
    call_put("k", "it goes on");
    free(value);
}

/* In the second run the range is so large that it is read incrementally. */
TEST(RST1_sort_target_without_an_order_sorts_the_range, .runs = 2)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RangeResponse *rs;
    struct stream_call q;

    call_put("z", "1");
    if (_i == 1) {
        put_many();
    }
    call_put("a", "2");
    rq.key = text_bytes("a");
    rq.range_end = text_bytes("zz");
    rq.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    start_stream(&q, &rq);
    rs = await_stream(&q);
    ck_assert_int_eq(rs->count, (int64_t)rs->n_kvs);
    ck_assert_uint_ge(rs->n_kvs, _i == 1 ? 3 : 2);
    for (size_t i = 1; i < rs->n_kvs; i++) {
        ck_assert_int_le(rs->kvs[i - 1]->mod_revision,
                         rs->kvs[i]->mod_revision);
    }
}

TEST(RST1_unsupported_options_are_rejected_as_in_etcd)
{
    static const struct {
        int order, target;
        int64_t min_mod;
        const char *text; /* NULL: it is served */
    } rows[] = {
        {0, 0, 0, nullptr},
        {1, 0, 0, nullptr},
        {0, 2, 0, nullptr}, /* a target without an order */
        {2, 0, 0, "RangeStream does not support custom sort orders"},
        {1, 2, 0, "RangeStream does not support custom sort orders"},
        {0, 0, 1, "RangeStream does not support revision filters"},
        {7, 0, 0, "etcdserver: invalid sort option"},
    };
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct stream_call q;

    rq.key = text_bytes("nothing");
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        rq.sort_order = (Etcdserverpb__RangeRequest__SortOrder)rows[i].order;
        rq.sort_target = (Etcdserverpb__RangeRequest__SortTarget)rows[i].target;
        rq.min_mod_revision = rows[i].min_mod;
        start_stream(&q, &rq);
        one_node_until(q.call.closed);
        ck_assert_str_eq(q.call.text,
                         rows[i].text != nullptr ? rows[i].text : "");
        ck_assert_int_eq(q.call.n_messages, rows[i].text == nullptr); /* RST3 */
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
    struct call now[2], local;
    struct raft_start log;
    struct arena arena;
    int64_t first = call_put("a", "1");

    call_put("b", "1");
    persist();
    hold_disk();
    call_put("a", "2");
    call_put("b", "2");
    arena_init(&arena);
    log = fake_node_copy_log(&one_node, &arena);
    log.hard_state.commit = _i == 0 ? 1 : log.n_entries;
    faulty_vfs_let_go();
    one_node_teardown();
    one_node_start_with_threads(&log);
    arena_release(&arena);
    /* The last entries must be replayed. */
    ck_assert_uint_lt(applier_index(one_node.applier), log.n_entries);
    /* The first entry of the term is not synced before the requests have
     * arrived. */
    one_node.disk_hangs = true;
    start_read(&now[0], "a", 0, false);
    start_read(&now[1], "b", 0, false);
    start_read(&local, "b", 0, true);
    call_wait(&local);
    ck_assert(!now[0].closed && !now[1].closed);
    one_node.disk_hangs = false;
    call_wait(&now[0]);
    call_wait(&now[1]);
    ck_assert_str_eq(value_of(&now[0]), "2");
    ck_assert_str_eq(value_of(&now[1]), "2");
    /* Without the commit index, the serializable read may return the older
     * state of state.db. */
    if (_i == 1) {
        ck_assert_str_eq(value_of(&local), "2");
    }
    ck_assert_str_eq(get("a", first), "1");
}

/* A member that is joining, or whose state.db was removed, has an empty store.
 * It must not respond that there are no keys. */
TEST(D12_member_that_applied_nothing_serves_no_reads)
{
    struct call now, local;

    call_put("a", "1");
    one_node_teardown();
    ck_assert_int_eq(unlink(fake_node_state_path()), 0);
    one_node_start_with_threads(&(struct raft_start){});
    start_read(&local, "a", 0, true);
    start_read(&now, "a", 0, false);
    call_wait(&local);
    call_wait(&now);
    ck_assert_int_eq(local.code, GRPC_UNAVAILABLE);
    ck_assert_str_eq(now.text, status_text(ST_NOT_SUPPORTED_FOR_LEARNER));
}

TEST(D12_member_that_lost_acknowledged_entries_serves_no_reads)
{
    struct call local;

    call_put("a", "1");
    one_node.node->abstain_term = 9;
    start_read(&local, "a", 0, true);
    ck_assert_int_eq(call_wait(&local), GRPC_UNAVAILABLE);
    /* A linearizable read is still served, because a quorum confirms it. */
    ck_assert_str_eq(get("a", 0), "1");
    one_node.node->abstain_term = 0;
    start_read(&local, "a", 0, true);
    ck_assert_str_eq(value_of(&local), "1");
}

TEST(transaction_may_have_48_nested_levels, .runs = 2)
{
    Etcdserverpb__RequestOp ops[50], *lists[50];
    Etcdserverpb__TxnRequest txns[50];
    Etcdserverpb__PutRequest rq = PUT_REQUEST(.key = text_bytes("k"));
    struct call x;

    for (int i = 0; i <= 48 + _i; i++) {
        ops[i] = i == 0 ? *PUT_OP(&rq) : *TXN_OP(&txns[i - 1]);
        lists[i] = &ops[i];
        txns[i] = TXN_REQUEST(.n_success = 1, .success = &lists[i]);
    }
    call_and_wait(&x, "/etcdserverpb.KV/Txn", &txns[48 + _i].base);
    ck_assert_int_eq(x.code, _i == 0 ? GRPC_OK : GRPC_INVALID_ARGUMENT);
    ck_assert_int_eq(strstr(x.text, "nested at most 48 levels") != nullptr, _i);
}

int main(void)
{
    return suite_run(one_node_setup_with_threads, one_node_teardown);
}
