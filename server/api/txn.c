/*
 * txn.c - etcdserverpb.KV/Txn.
 *
 * A transaction that writes goes through the log. One that only reads is
 * executed here, after a read index like any read.
 *
 * Large ranges, old revisions and large previous key-value pairs are read
 * afterwards, in steps (response.h).
 */
#include "server/api/services.h"
#include "server/kv/cache.h"
#include "server/request/caller.h"
#include "server/request/read.h"
#include "server/request/response.h"
#include "server/request/write.h"
#include "server/statedb/kvhistory.h"

/* A read-only transaction that compares more keys than this goes through the
 * log. The reason is that an event loop iteration serves all waiting reads, but
 * spends only a limited amount of work on entries. */
#define READ_COMPARED_KEYS_MAX 1000
/* The lower limit that applies if little of the iteration's work budget is
 * left. */
#define LATE_COMPARED_KEYS_MAX 64

/*
 * A read-only transaction also goes through the log if the cache is still
 * missing some of its values after this many fetches from disk. The values of
 * an entry stay in memory even if the cache is too small for them.
 */
#define FETCHES_MAX 64

#define FIELD_RESPONSES 3 /* a field number in TxnResponse */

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
        return NULL;
    }
}

/*
 * Adds the responses of the operations to the cursor, in their order. *deferred
 * is the next range whose key-value pairs are not read yet, and belong in one
 * of these responses.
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

        if (*deferred == NULL ||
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
            Etcdserverpb__TxnResponse head = *op->response_txn;

            head.n_responses = 0;
            cursor_add_fields(cursor, &head.base);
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

static void respond(struct rpc_call *c, const struct txn_result *result,
                    int64_t revision, bool was_applied)
{
    const struct txn_deferred *deferred = result->deferred;
    Etcdserverpb__TxnResponse rs = result->response, *head;

    if (deferred == NULL) {
        rs.header = service_header(c, revision);
        rpc_call_reply(c, &rs.base);
        return;
    }
    head = arena_copy(rpc_call_arena(c), &rs, sizeof(rs));
    head->n_responses = 0;
    add_responses(
        response_start(c, &head->base, &head->header, revision, was_applied),
        &rs, &deferred);
    ASSERT(deferred == NULL);
    response_count_parts(c);
}

static void reply(struct rpc_call *c, const struct applied *result)
{
    respond(c, &result->txn, result->revision, true);
}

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
 * A read-only transaction that waits until the values that it compares are
 * fetched from disk, and is then executed again. It lives in the call's arena.
 */
struct cold_txn {
    struct call_context context; /* must be first, for casts */
    struct deferred_read deferred;
    struct history_batch *batch;
    int64_t revision; /* the store's revision when the batch was filled */
    unsigned n_fetches;
};

static void execute(struct rpc_call *c, unsigned n_fetches);

static void cancel_fetch(struct call_context *context)
{
    struct cold_txn *t = (struct cold_txn *)context;

    task_stop(&t->deferred.task);
    history_batch_free(t->batch);
}

static void on_fetched(void *deferred)
{
    read_defer(deferred);
}

static size_t execute_again(struct deferred_read *deferred)
{
    struct cold_txn *t = CONTAINER_OF(deferred, struct cold_txn, deferred);
    struct kv *kv = applier_kv(service_of(deferred->call)->applier);
    size_t work = batch_bytes(history_batch_pairs(t->batch)) / WORK_UNIT_BYTES;

    if (history_batch_is_valid(t->batch, t->revision < kv_compacted(kv))) {
        kv_cache_fetched(kv, history_batch_pairs(t->batch));
    }
    history_batch_free(t->batch);
    rpc_call_set_context(deferred->call, NULL);
    execute(deferred->call, t->n_fetches);
    return work;
}

static void fetch(struct rpc_call *c, const struct txn_result *result,
                  unsigned n_fetches)
{
    const struct service *s = service_of(c);
    const struct kv *kv = applier_kv(s->applier);
    struct cold_txn *t = arena_alloc(rpc_call_arena(c), sizeof(*t));

    *t = (struct cold_txn){
        .context.cancel = cancel_fetch,
        .deferred = {.call = c, .read = execute_again},
        .batch = history_batch_new(s->config.history, rpc_call_connection(c),
                                   on_fetched, &t->deferred),
        .revision = kv_revision(kv),
        .n_fetches = n_fetches + 1,
    };
    for (size_t i = 0; i < result->n_cold_keys; i++) {
        kv_add_cold(kv, result->cold_keys[i], history_batch_pairs(t->batch));
    }
    rpc_call_set_context(c, t);
    history_batch_fetch(t->batch);
}

static void execute(struct rpc_call *c, unsigned n_fetches)
{
    const Etcdserverpb__TxnRequest *m =
        (const Etcdserverpb__TxnRequest *)rpc_call_request(c);
    struct service *s = service_of(c);
    size_t work_max = response_work_at_once(s);
    const struct txn t = {
        .kv = applier_kv(s->applier),
        .arena = rpc_call_arena(c),
        .is_awaited = true,
        .compared_max = work_max < KV_QUICK_WORK ? LATE_COMPARED_KEYS_MAX
                                                 : READ_COMPARED_KEYS_MAX,
        .read_work_max = work_max < KV_QUICK_WORK ? work_max : KV_QUICK_WORK,
    };
    struct txn_result result;
    enum status st = txn_execute(&t, m, &result);

    response_count_work(s, txn_work(&result));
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
    struct txn_excess excess = {0};
    enum status st = txn_check(m, service_of(c)->config.txn_ops_max, &excess);

    if (st == ST_TOO_MANY_OPS) {
        rpc_call_set_detail(
            c, arena_printf(rpc_call_arena(c),
                            "%zu operations, at most %zu: see --max-txn-ops",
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
        read_keys(
            c, rq->n_compare > 0 ? READ_SERIALIZABLE_NEWEST : READ_SERIALIZABLE,
            serve);
    }
}
