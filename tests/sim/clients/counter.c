/* counter.c - exactly-once increments of a counter, and their checks. */
#include "tests/sim/clients/counter.h"

#include <inttypes.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "tests/sim/node/cluster.h"

#define COUNTER "c/n"
#define OP(name) ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##name

static ProtobufCBinaryData bytes(const char *text)
{
    return bytes_of(slice_of_text(text));
}

/* Every fifth increment has a comparison that fails, so it only reads. */
static bool has_failing_comparison(size_t number)
{
    return number % 5 == 0;
}

/*
 * An increment also writes or deletes other keys, and reads all of them before
 * and afterwards. A replay of its response therefore needs old revisions.
 */
void counter_increment(struct process *p, const struct op *op,
                       struct client_call *a, struct arena *arena)
{
    size_t number = (size_t)(op - p->cluster->ops);
    Etcdserverpb__TxnRequest rq = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RangeRequest all = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__PutRequest count = ETCDSERVERPB__PUT_REQUEST__INIT, other;
    Etcdserverpb__DeleteRangeRequest others =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp read = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp increment = read, change = read;
    Etcdserverpb__RequestOp *ops[] = {&read, &change, &read, &increment};
    Etcdserverpb__Compare never = ETCDSERVERPB__COMPARE__INIT,
                          *compare = &never;

    all.key = bytes("c/");
    all.range_end = others.range_end = bytes("c0");
    read.request_case = OP(RANGE);
    read.request_range = &all;
    count.key = bytes(COUNTER);
    count.value = bytes(arena_printf(arena, "v%zu", number));
    count.prev_kv = others.prev_kv = true;
    increment.request_case = OP(PUT);
    increment.request_put = &count;
    if (number % 4 == 0) {
        others.key = bytes("c/x");
        change.request_case = OP(DELETE_RANGE);
        change.request_delete_range = &others;
    } else {
        other = count;
        other.key = bytes(arena_printf(arena, "c/x%zu", number % 4));
        change.request_case = OP(PUT);
        change.request_put = &other;
    }
    rq.success = ops;
    rq.n_success = ARRAY_LENGTH(ops);
    if (has_failing_comparison(number)) {
        never.key = count.key;
        never.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
        never.version = -1;
        rq.compare = &compare;
        rq.failure = ops;
        rq.n_compare = rq.n_failure = 1;
    }
    calls_send_request(p, "/etcdserverpb.KV/Txn", &rq.base, a);
}

struct op_answer counter_check_response(struct process *p, uint64_t attempt,
                                        struct arena *arena,
                                        const uint8_t *reply, size_t size)
{
    struct cluster *c = p->cluster;
    const struct attempt *at = &c->attempts[attempt];
    raft_index executed = c->ops[at->op].executed;
    const Etcdserverpb__TxnResponse *rs =
        etcdserverpb__txn_response__unpack(&arena->allocator, size, reply);

    if (executed == 0 ||
        c->model.outcomes[executed].revision != rs->header->revision ||
        c->model.outcomes[executed].answer != model_txn_answer(rs)) {
        oracle_fail(&c->oracle,
                    "J1: n%" PRIu64 " responds to increment #%" PRIu64
                    " otherwise than entry %" PRIu64 ", which executed it",
                    p->id, at->op, executed);
    }
    c->stats.replays += at->committed != executed;
    return (struct op_answer){.revision = rs->header->revision,
                              .changed = rs->succeeded};
}

void counter_read(struct process *p, const struct op *op, struct client_call *a,
                  struct arena *arena)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct rpc_metadata *m = arena_alloc(arena, sizeof *m);

    m->name = "pawl-min-revision";
    m->value = slice_of_text(arena_printf(arena, "%" PRId64, op->floor));
    a->metadata = m;
    a->n_metadata = 1;
    rq.key = bytes(COUNTER);
    calls_send_request(p, "/etcdserverpb.KV/Range", &rq.base, a);
}

struct op_answer counter_check_read(struct process *p, const struct op *op,
                                    struct arena *arena, const uint8_t *reply,
                                    size_t size)
{
    struct cluster *c = p->cluster;
    const Etcdserverpb__RangeResponse *rs =
        etcdserverpb__range_response__unpack(&arena->allocator, size, reply);
    int64_t revision = rs->header->revision;
    const struct model_pair *pair = model_at(&c->model, COUNTER, revision);

    if (revision < op->floor || rs->n_kvs != (pair != nullptr) ||
        (pair != nullptr && !model_is_pair(pair, rs->kvs[0]))) {
        oracle_fail(&c->oracle,
                    "E5: n%" PRIu64 " responds with revision %" PRId64
                    " to a read that needs %" PRId64 ", or with another pair",
                    p->id, revision, op->floor);
    }
    c->stats.monotonic_reads++;
    return (struct op_answer){.revision = revision};
}

void counter_check(struct cluster *c)
{
    struct kv_change counter = {};
    int64_t acknowledged = 0, unknown = 0;

    (void)kv_get(applier_kv(c->reference), slice_of_text(COUNTER), &counter);
    for (size_t i = 1; i < c->n_ops; i++) {
        const struct op *op = &c->ops[i];

        if (op->kind != OP_INCREMENT || has_failing_comparison(i)) {
            continue;
        }
        if (op->end == OP_DONE && (op->answer.status == ST_OK ||
                                   op->answer.status == ST_RESULT_LOST)) {
            acknowledged++;
        } else {
            unknown += op->executed != 0;
        }
    }
    if (counter.version != acknowledged + unknown) {
        oracle_fail(&c->oracle,
                    "J1: the counter is %" PRId64 " after %" PRId64
                    " acknowledged increments, and %" PRId64
                    " that were executed without a response",
                    counter.version, acknowledged, unknown);
    }
}
