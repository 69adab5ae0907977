/*
 * txn.c - etcdserverpb.KV/Txn.
 *
 * A transaction that writes goes through the log. One that only reads is
 * executed here, after a read index like any read.
 *
 * Large ranges, old revisions and large previous key-value pairs are read
 * afterwards, incrementally, by a cursor: a response builder that runs over
 * several event loop iterations (response.h).
 */
#include "server/api/services.h"
#include "server/kv/cache.h"
#include "server/request/caller.h"
#include "server/request/read.h"
#include "server/request/response.h"
#include "server/request/write.h"
#include "server/statedb/kvhistory.h"

/*
 * A read-only transaction that compares more keys than this goes through the
 * log. The reason is that an event loop iteration serves all waiting reads, but
 * applies log entries only within its work budget. Work is an estimate of CPU
 * cost, in the units of task.h.
 */
#define READ_COMPARED_KEYS_MAX 1000
/*
 * This limit applies instead if little of the iteration's work budget is left.
 */
#define LOW_BUDGET_COMPARED_KEYS_MAX 64

/*
 * A read-only transaction also goes through the log if the cache is still
 * missing some of its values after this many fetches from disk. That helps
 * because the values that a log entry needs are pinned in memory
 * until it is applied, even if they exceed the size of the cache.
 */
#define FETCHES_MAX 64

#define FIELD_RESPONSES 3 /* a field number in TxnResponse */

/*
 * Returns the response inside a range, put or delete operation; otherwise NULL.
 */
static const ProtobufCMessage *message_of(const Etcdserverpb__ResponseOp *op)
{
    switch (op->response_case) {
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
        return &op->response_range->base;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
        return &op->response_put->base;
    case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
        return &op->response_delete_range->base;
    default: /* a nested transaction, or an empty operation */
        return nullptr;
    }
}

/*
 * Adds the responses of the operations, in their order, to the cursor, which
 * builds the response incrementally. *deferred is the next range whose
 * key-value pairs are not read yet, and belong in one of these responses.
 */
static void add_responses(struct cursor *cursor,
                          const Etcdserverpb__TxnResponse *rs,
                          const struct txn_deferred **deferred)
{
    for (size_t i = 0; i < rs->n_responses; i++) {
        const Etcdserverpb__ResponseOp *op = rs->responses[i];
        const ProtobufCMessage *m = message_of(op);
        bool is_nested = op->response_case ==
                         ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN;
        Etcdserverpb__TxnResponse one = ETCDSERVERPB__TXN_RESPONSE__INIT;
        struct cursor_part *outer, *inner;

        if (*deferred == nullptr ||
            (!is_nested && (*deferred)->response != (const void *)m)) {
            /* The response op is complete, so it is added as it is. */
            one.responses = &rs->responses[i];
            one.n_responses = 1;
            cursor_add_fields(cursor, &one.base);
            continue;
        }
        outer = cursor_begin_field(cursor, FIELD_RESPONSES);
        /* The case of a oneof is the number of its field. */
        inner = cursor_begin_field(cursor, op->response_case);
        if (is_nested) {
            Etcdserverpb__TxnResponse envelope = *op->response_txn;

            envelope.n_responses = 0;
            cursor_add_fields(cursor, &envelope.base);
            add_responses(cursor, op->response_txn, deferred);
        } else {
            cursor_add_fields(cursor, m);
            cursor_add_range(cursor, &(*deferred)->read);
            *deferred = (*deferred)->next;
        }
        cursor_end_field(cursor, inner);
        cursor_end_field(cursor, outer);
    }
}

/*
 * Sends the response: immediately if it is complete, and otherwise through a
 * cursor that reads the missing key-value pairs. `envelope` is the TxnResponse
 * without the responses of its operations.
 */
static void respond(struct rpc_call *c, const struct txn_result *result,
                    int64_t revision, bool was_applied)
{
    const struct txn_deferred *deferred = result->deferred;
    Etcdserverpb__TxnResponse rs = result->response, *envelope;

    if (deferred == nullptr) {
        rs.header = service_header(c, revision);
        rpc_call_reply(c, &rs.base);
        return;
    }
    envelope = arena_copy(rpc_call_arena(c), &rs, sizeof(rs));
    envelope->n_responses = 0;
    add_responses(response_start(c, &envelope->base, &envelope->header,
                                 revision, was_applied),
                  &rs, &deferred);
    ASSERT(deferred == nullptr);
    response_charge_memory(c);
}

static void reply(struct rpc_call *c, const struct apply_result *result)
{
    respond(c, &result->txn, result->revision, true);
}

/* Proposes the transaction, so that it is executed through the log. */
static void write(struct rpc_call *c, const Etcdserverpb__TxnRequest *rq)
{
    enum status st = service_check_request_size(c, rq);

    if (st != ST_OK) {
        rpc_call_fail(c, st);
        return;
    }
    write_keys(c, COMMAND_WITH(TXN, txn, (void *)rq), reply);
}

/*
 * A read-only transaction that compares cold values: values that are not cached
 * in memory. It waits until they are fetched from disk, and is then executed
 * again. It lives in the call's arena.
 */
struct fetching_txn {
    struct call_context context; /* must be first, for casts */
    /* The task that calls execute_again() after the fetch. */
    struct deferred_read retry;
    /* The key-value pairs that the history thread reads from state.db. */
    struct history_batch *batch;
    int64_t revision; /* the store's revision when the batch was filled */
    /* The number of fetches for this call so far; see FETCHES_MAX. */
    unsigned n_fetches;
};

static void execute(struct rpc_call *c, unsigned n_fetches);

static void cancel_fetch(struct call_context *context)
{
    struct fetching_txn *t = (struct fetching_txn *)context;

    task_dequeue(&t->retry.task);
    history_batch_free(t->batch);
}

static void on_fetched(void *retry)
{
    read_defer(retry);
}

/*
 * Adds the fetched values to the cache, and retries the transaction. Returns
 * the cost in work units (task.h).
 */
static size_t execute_again(struct deferred_read *retry)
{
    struct fetching_txn *t = CONTAINER_OF(retry, struct fetching_txn, retry);
    struct kv *kv = applier_kv(service_of(retry->call)->applier);
    size_t work = batch_bytes(history_batch_pairs(t->batch)) / WORK_UNIT_BYTES;

    if (history_batch_is_valid(t->batch, t->revision < kv_compacted(kv))) {
        kv_cache_add_fetched(kv, history_batch_pairs(t->batch));
    }
    history_batch_free(t->batch);
    rpc_call_set_context(retry->call, nullptr);
    execute(retry->call, t->n_fetches);
    return work;
}

/*
 * Starts to read from disk the uncached values that the transaction compares.
 */
static void fetch(struct rpc_call *c, const struct txn_result *result,
                  unsigned n_fetches)
{
    const struct service *s = service_of(c);
    const struct kv *kv = applier_kv(s->applier);
    struct fetching_txn *t = arena_alloc(rpc_call_arena(c), sizeof(*t));

    *t = (struct fetching_txn){
        .context.cancel = cancel_fetch,
        .retry = {.call = c, .read = execute_again},
        .batch = history_batch_new(s->config.history, rpc_call_connection(c),
                                   on_fetched, &t->retry),
        .revision = kv_revision(kv),
        .n_fetches = n_fetches + 1,
    };
    for (size_t i = 0; i < result->n_cold_keys; i++) {
        kv_add_cold(kv, result->cold_keys[i], history_batch_pairs(t->batch));
    }
    rpc_call_set_context(c, t);
    history_batch_fetch(t->batch);
}

/*
 * Executes a read-only transaction on the local store. Falls back to a fetch
 * from disk if values are not cached, and to the log if the comparisons are too
 * expensive.
 */
static void execute(struct rpc_call *c, unsigned n_fetches)
{
    const Etcdserverpb__TxnRequest *m =
        (const Etcdserverpb__TxnRequest *)rpc_call_request(c);
    struct service *s = service_of(c);
    size_t work_max = response_work_available(s);
    const struct txn t = {
        .kv = applier_kv(s->applier),
        .arena = rpc_call_arena(c),
        .needs_response = true,
        .compared_max = work_max < KV_INLINE_WORK_MAX
                            ? LOW_BUDGET_COMPARED_KEYS_MAX
                            : READ_COMPARED_KEYS_MAX,
        .read_work_max =
            work_max < KV_INLINE_WORK_MAX ? work_max : KV_INLINE_WORK_MAX,
    };
    struct txn_result result;
    enum status st = txn_execute(&t, m, &result);

    response_charge_work(s, txn_work(&result));
    if (result.n_cold_keys > 0 && n_fetches < FETCHES_MAX) {
        fetch(c, &result, n_fetches);
    } else if (st == ST_COMPARE_TOO_LARGE) {
        write(c, m);
    } else if (st != ST_OK) {
        rpc_call_fail(c, st);
    } else {
        respond(c, &result, kv_revision(t.kv), false);
    }
}

static void serve(struct rpc_call *c, const void *m)
{
    (void)m; /* execute() takes the request from the call */
    execute(c, 0);
}

enum status txn_method_check(struct rpc_call *c, const void *m)
{
    struct txn_limit_error excess = {};
    enum status st = txn_check(m, service_of(c)->config.txn_ops_max, &excess);

    if (st == ST_TOO_MANY_OPS) {
        rpc_call_set_detail(
            c, arena_printf(
                   rpc_call_arena(c),
                   "%zu operations exceed the limit of %zu; see --max-txn-ops",
                   excess.found, excess.allowed));
    }
    return st;
}

/* A fencing token and a sequence number are checked at apply time, so a
 * read-only transaction that has one of them goes through the log. */
void txn_method_handler(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__TxnRequest *rq = m;
    const struct call_metadata *md = &caller_of(c)->metadata;

    if (!txn_is_read_only(rq) || md->has_fence || md->has_sequence) {
        write(c, rq);
    } else if (!txn_is_serializable(rq)) {
        read_keys(c, READ_LINEARIZABLE, serve);
    } else {
        /* Comparisons read the newest values, so they must not run while a
         * revision is only partly written. */
        read_keys(
            c, rq->n_compare > 0 ? READ_SERIALIZABLE_NEWEST : READ_SERIALIZABLE,
            serve);
    }
}
