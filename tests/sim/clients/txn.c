/*
 * txn.c - draws transactions: comparisons, some of which hold, and for each
 * outcome a list of puts, deletes, reads, old reads and a nested transaction.
 */
#include "tests/sim/clients/txn.h"

#include <inttypes.h>
#include <string.h>

#include "tests/sim/node/cluster.h"

#define OPS_MAX 4
#define COMPARES_MAX 3
#define OP(name) ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##name
#define COMPARE(name) ETCDSERVERPB__COMPARE__COMPARE_##name
#define OPERAND(name) ETCDSERVERPB__COMPARE__TARGET_UNION_##name

typedef Etcdserverpb__TxnRequest txn_request;
typedef Etcdserverpb__RequestOp request_op;

struct draft {
    const struct op *op;
    struct arena *arena;
    struct rng rng;
    unsigned n_keys;
    unsigned first; /* key of the first operation; the next follow */
    unsigned n_values;
    bool has_large_values;
};

static unsigned draw(struct draft *d, unsigned n)
{
    return (unsigned)rng_below(&d->rng, n);
}

static ProtobufCBinaryData bytes(const char *text)
{
    return (ProtobufCBinaryData){strlen(text), (uint8_t *)text}; /* only read */
}

static int64_t queue_lease_at(const struct draft *d, unsigned i)
{
    return d->op->queue_leases[(d->first + i) % QUEUE_LEASES];
}

/* A fenced transaction uses only the key that its lock guards. */
static ProtobufCBinaryData key_at(struct draft *d, unsigned i)
{
    if (d->op->fenced) {
        return bytes(arena_printf(d->arena, "%s", d->op->key));
    }
    if (d->op->attacks_queue) {
        return bytes(arena_printf(d->arena, "%s/%" PRIx64, d->op->key,
                                  queue_lease_at(d, i)));
    }
    return bytes(
        arena_printf(d->arena, "k/%u", 1 + (d->first + i) % d->n_keys));
}

/* ---- comparisons --------------------------------------------------------- */

static Etcdserverpb__Compare *draw_compare(struct draft *d)
{
    Etcdserverpb__Compare *c = arena_alloc(d->arena, sizeof *c);
    int64_t seen = d->op->floor;

    etcdserverpb__compare__init(c);
    c->key = key_at(d, draw(d, 8));
    if (draw(d, 6) == 0) {
        c->key = bytes("k/");
        c->range_end = bytes("k0");
    }
    c->result = draw(d, 2) ? COMPARE(RESULT__LESS) : COMPARE(RESULT__GREATER);
    switch (draw(d, 5)) {
    case 0:
        c->target = COMPARE(TARGET__VERSION);
        c->target_union_case = OPERAND(VERSION);
        c->version = draw(d, 3);
        break;
    case 1:
        c->target = COMPARE(TARGET__CREATE);
        c->target_union_case = OPERAND(CREATE_REVISION);
        c->create_revision = seen - draw(d, 20);
        break;
    case 2: /* has it changed since? */
        c->target = COMPARE(TARGET__MOD);
        c->target_union_case = OPERAND(MOD_REVISION);
        c->result = COMPARE(RESULT__LESS);
        c->mod_revision = seen + 1;
        break;
    case 3:
        c->target = COMPARE(TARGET__LEASE);
        c->target_union_case = OPERAND(LEASE);
        c->result = COMPARE(RESULT__EQUAL);
        break;
    default:
        c->target = COMPARE(TARGET__VALUE);
        c->target_union_case = OPERAND(VALUE);
        c->result = COMPARE(RESULT__NOT_EQUAL);
        c->value = bytes(draw(d, 2) ? "v1" : "");
    }
    return c;
}

/* ---- operations ---------------------------------------------------------- */

static void draw_put(struct draft *d, request_op *op, unsigned key)
{
    Etcdserverpb__PutRequest *put = arena_alloc(d->arena, sizeof *put);

    etcdserverpb__put_request__init(put);
    put->key = key_at(d, key);
    put->value = bytes(arena_printf(
        d->arena, "%s.%-*u", d->op->value,
        d->has_large_values && draw(d, 4) > 0 ? 600 : 1, d->n_values++));
    put->prev_kv = draw(d, 2) == 0;
    if (d->op->attacks_queue) { /* with its own lease, another one, or none */
        unsigned kind = draw(d, 8);

        put->lease = kind < 5 ? queue_lease_at(d, key + (kind == 0)) : 0;
        put->ignore_lease = kind == 7;
    }
    op->request_case = OP(PUT);
    op->request_put = put;
}

static void draw_delete(struct draft *d, request_op *op, unsigned key)
{
    Etcdserverpb__DeleteRangeRequest *del = arena_alloc(d->arena, sizeof *del);

    etcdserverpb__delete_range_request__init(del);
    del->key = key_at(d, key);
    del->prev_kv = true;
    /*
     * The range has no end, so that the same list may put the keys again. No
     * other keys sort after those of locks.
     */
    if (d->op->attacks_queue && draw(d, 3) == 0) {
        del->key = bytes(arena_printf(d->arena, "%s/", d->op->key));
        del->range_end = (ProtobufCBinaryData){1, arena_alloc(d->arena, 1)};
    }
    op->request_case = OP(DELETE_RANGE);
    op->request_delete_range = del;
}

static void draw_range(struct draft *d, request_op *op)
{
    Etcdserverpb__RangeRequest *range = arena_alloc(d->arena, sizeof *range);
    int64_t seen = d->op->floor;

    etcdserverpb__range_request__init(range);
    range->key = key_at(d, draw(d, 8));
    if (draw(d, 3) == 0) {
        range->key = bytes("k/");
        range->range_end = bytes("k0");
    }
    if (draw(d, 4) == 0 && seen > 1) { /* E6: it may be compacted meanwhile */
        range->revision = seen - draw(d, seen < 30 ? (unsigned)seen : 30);
    }
    op->request_case = OP(RANGE);
    op->request_range = range;
}

static txn_request *draw_txn(struct draft *d, unsigned key, bool is_nested);

/* No list writes a key twice: operations write one key after the other, from
 * `key` on. */
static request_op **draw_list(struct draft *d, unsigned key, bool is_nested,
                              size_t *n)
{
    unsigned n_keys = d->op->fenced ? 1 : d->n_keys;
    request_op **list;

    *n = draw(d, OPS_MAX + 1);
    list = arena_alloc(d->arena, (*n + 1) * sizeof(request_op *));
    for (size_t i = 0; i < *n; i++) {
        unsigned kind = draw(d, 10);
        request_op *op = arena_alloc(d->arena, sizeof *op);

        etcdserverpb__request_op__init(op);
        list[i] = op;
        if (key >= n_keys || kind >= 7) {
            draw_range(d, op);
        } else if (kind < 4) {
            draw_put(d, op, key++);
        } else if (kind < 6 || is_nested) {
            draw_delete(d, op, key++);
        } else {
            op->request_case = OP(TXN);
            op->request_txn = draw_txn(d, key, true);
            key += OPS_MAX;
        }
    }
    return list;
}

static txn_request *draw_txn(struct draft *d, unsigned key, bool is_nested)
{
    txn_request *rq = arena_alloc(d->arena, sizeof *rq);

    etcdserverpb__txn_request__init(rq);
    rq->n_compare = draw(d, COMPARES_MAX);
    rq->compare =
        arena_alloc(d->arena, COMPARES_MAX * sizeof(Etcdserverpb__Compare *));
    for (size_t i = 0; i < rq->n_compare; i++) {
        rq->compare[i] = draw_compare(d);
    }
    rq->success = draw_list(d, key, is_nested, &rq->n_success);
    rq->failure = draw_list(d, key, is_nested, &rq->n_failure);
    return rq;
}

txn_request *txn_build(const struct cluster *c, const struct op *op,
                       struct arena *arena)
{
    struct draft d = {.op = op, .arena = arena, .n_keys = c->options.n_keys};

    if (op->attacks_queue) {
        d.n_keys = QUEUE_LEASES;
    }
    d.has_large_values = c->options.cache_bytes > 0;
    rng_init(&d.rng, op->txn_seed);
    d.first = draw(&d, d.n_keys);
    return draw_txn(&d, 0, false);
}

/* ---- what the checker gets ----------------------------------------------- */

static uint64_t value_of(const Mvccpb__KeyValue *kv)
{
    return kv != nullptr ? model_value(kv->value.data, kv->value.len) : 0;
}

static struct txn_part *part_new(struct cluster *c, uint64_t attempt,
                                 ProtobufCBinaryData key)
{
    struct txn_part *part;

    if (c->n_parts == c->parts_capacity) {
        c->parts_capacity = 2 * c->parts_capacity + 64;
        c->parts =
            raft_mem_realloc(c->parts, c->parts_capacity, sizeof *c->parts);
    }
    part = &c->parts[c->n_parts++];
    *part = (struct txn_part){.attempt = attempt};
    ASSERT(key.len < sizeof part->key);
    memcpy(part->key, key.data, key.len);
    return part;
}

/* Find or create the record of what the attempt has done with this key. */
static struct txn_part *part_of(struct cluster *c, uint64_t attempt,
                                ProtobufCBinaryData key)
{
    for (size_t i = c->n_parts; i > 0 && c->parts[i - 1].attempt == attempt;
         i--) {
        struct txn_part *part = &c->parts[i - 1];

        if (strlen(part->key) == key.len &&
            memcmp(part->key, key.data, key.len) == 0) {
            return part;
        }
    }
    return part_new(c, attempt, key);
}

static void record_seen(struct txn_part *part, uint64_t value)
{
    if (!part->effect.writes) { /* else it sees its own write */
        part->effect.sees = true;
        part->effect.seen = value;
    }
}

static void record_written(struct txn_part *part, uint64_t value)
{
    part->effect.writes = true;
    part->effect.value = value;
}

static void record_outcome(struct cluster *c, uint64_t attempt,
                           const txn_request *rq,
                           const Etcdserverpb__TxnResponse *rs)
{
    request_op *const *ops = rs->succeeded ? rq->success : rq->failure;

    for (size_t i = 0; i < rs->n_responses; i++) {
        const request_op *op = ops[i];
        const Etcdserverpb__ResponseOp *r = rs->responses[i];
        struct txn_part *part;

        switch (op->request_case) {
        case OP(RANGE):
            if (op->request_range->range_end.len == 0 &&
                op->request_range->revision == 0) {
                record_seen(part_of(c, attempt, op->request_range->key),
                            r->response_range->n_kvs > 0
                                ? value_of(r->response_range->kvs[0])
                                : 0);
            }
            break;
        case OP(PUT):
            part = part_of(c, attempt, op->request_put->key);
            if (op->request_put->prev_kv) {
                record_seen(part, value_of(r->response_put->prev_kv));
            }
            record_written(part, model_value(op->request_put->value.data,
                                             op->request_put->value.len));
            break;
        case OP(DELETE_RANGE):
            part = part_of(c, attempt, op->request_delete_range->key);
            record_seen(part,
                        r->response_delete_range->n_prev_kvs > 0
                            ? value_of(r->response_delete_range->prev_kvs[0])
                            : 0);
            record_written(part, 0);
            break;
        default:
            record_outcome(c, attempt, op->request_txn, r->response_txn);
        }
    }
}

static void record_possible(struct cluster *c, uint64_t attempt,
                            const txn_request *rq);

static void record_possible_list(struct cluster *c, uint64_t attempt,
                                 request_op *const *ops, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (ops[i]->request_case == OP(PUT)) {
            const Etcdserverpb__PutRequest *put = ops[i]->request_put;

            record_written(part_new(c, attempt, put->key),
                           model_value(put->value.data, put->value.len));
        } else if (ops[i]->request_case == OP(DELETE_RANGE)) {
            record_written(
                part_new(c, attempt, ops[i]->request_delete_range->key), 0);
        } else if (ops[i]->request_case == OP(TXN)) {
            record_possible(c, attempt, ops[i]->request_txn);
        }
    }
}

static void record_possible(struct cluster *c, uint64_t attempt,
                            const txn_request *rq)
{
    record_possible_list(c, attempt, rq->success, rq->n_success);
    record_possible_list(c, attempt, rq->failure, rq->n_failure);
}

void txn_record_parts(struct cluster *c, uint64_t attempt,
                      const txn_request *rq,
                      const Etcdserverpb__TxnResponse *rs)
{
    if (rs != nullptr) {
        record_outcome(c, attempt, rq, rs);
    } else {
        record_possible(c, attempt, rq);
    }
}
