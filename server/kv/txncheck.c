/* txncheck.c - checks of a transaction that need no store. */
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/kv/internal.h"
#include "server/kv/txn.h"

typedef Etcdserverpb__TxnRequest txn_request;
typedef Etcdserverpb__RequestOp request_op;

#define OP(name) ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##name

/* ---- single operations --------------------------------------------------- */

/*
 * Returns the length of the longest of the three lists: compare, success and
 * failure.
 */
static size_t widest(const txn_request *rq)
{
    size_t n = rq->n_compare > rq->n_success ? rq->n_compare : rq->n_success;

    return n > rq->n_failure ? n : rq->n_failure;
}

/* The limits on the number of operations, and how much of them the outer
 * transactions have used. */
struct budget {
    size_t left;  /* operations allowed at this level and below (TXN1) */
    size_t total; /* operations seen, at all levels */
    size_t total_max;
    struct txn_limit_error *excess;
};

static enum status check_txn(const txn_request *rq, struct budget *b);

static enum status check_op(const request_op *op, struct budget *b)
{
    switch (op->request_case) {
    case OP(RANGE):
        return kv_check_range(op->request_range);
    case OP(PUT):
        return kv_check_put(op->request_put);
    case OP(DELETE_RANGE):
        return kv_check_delete_range(op->request_delete_range);
    case OP(TXN):
        return check_txn(op->request_txn, b);
    default:
        return ST_KEY_NOT_FOUND; /* TXN2 in docs/internals/etcd-behaviour.md */
    }
}

static enum status check_list(request_op *const *ops, size_t n,
                              struct budget *b)
{
    enum status st = ST_OK;

    for (size_t i = 0; i < n && st == ST_OK; i++) {
        st = check_op(ops[i], b);
    }
    return st;
}

static enum status check_txn(const txn_request *rq, struct budget *b)
{
    size_t n = widest(rq);
    enum status st = ST_OK;

    b->total += rq->n_success + rq->n_failure;
    if (n > b->left) {
        *b->excess = (struct txn_limit_error){n, b->left};
        return ST_TOO_MANY_OPS;
    }
    if (b->total > b->total_max) {
        *b->excess = (struct txn_limit_error){b->total, b->total_max};
        return ST_TOO_MANY_OPS;
    }
    for (size_t i = 0; i < rq->n_compare; i++) {
        if (rq->compare[i]->key.len == 0) {
            return ST_EMPTY_KEY;
        }
    }
    b->left -= n;
    st = check_list(rq->success, rq->n_success, b);
    if (st == ST_OK) {
        st = check_list(rq->failure, rq->n_failure, b);
    }
    b->left += n;
    return st;
}

/* ---- keys that are written twice ----------------------------------------- */

/*
 * A transaction must not write a key twice. Its writes are collected in the
 * order in which etcd checks them: for each branch the deletes, then the nested
 * transactions, then the puts (TXN3, TXN4). Only one of the two branches of a
 * transaction is executed, so the writes of the first branch are hidden while
 * the second is checked.
 *
 * Only a put can conflict with an earlier write. So the keys of all puts are
 * sorted, and each write is reduced to the span of those that it covers.
 */
struct span {
    size_t from, to; /* indexes into writes.keys: [from, to) */
};

struct writes {
    struct slice *keys;
    struct span *spans; /* the writes that are checked so far */
    size_t n_keys, n_spans;
    /*
     * A Fenwick tree whose prefix sum up to i is the number of visible writes
     * that cover keys[i]. Adding a write and a lookup take logarithmic time.
     */
    int *tree;
};

static void collect_keys(struct writes *w, const txn_request *rq)
{
    for (size_t i = 0; i < rq->n_success + rq->n_failure; i++) {
        const request_op *op = txn_operation(rq, i);

        if (op->request_case == OP(PUT)) {
            w->keys[w->n_keys++] = slice_of(op->request_put->key);
        } else if (op->request_case == OP(TXN)) {
            collect_keys(w, op->request_txn);
        }
    }
}

static int compare_keys(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Returns the index of the first key that is not before this one. */
static size_t index_of(const struct writes *w, struct slice key)
{
    size_t low = 0, high = w->n_keys;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (slice_compare(w->keys[middle], key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Adds change to the count of keys[from], and of all keys after it. */
static void count_from(struct writes *w, size_t from, int change)
{
    for (size_t i = from; i < w->n_keys; i |= i + 1) {
        w->tree[i] += change;
    }
}

static bool is_written(const struct writes *w, size_t key)
{
    int count = 0;

    for (size_t i = key + 1; i > 0; i &= i - 1) {
        count += w->tree[i - 1];
    }
    return count > 0;
}

/* Shows the writes spans[first, end) if change is 1, and hides them if -1. */
static void count_spans(struct writes *w, size_t first, size_t end, int change)
{
    for (size_t i = first; i < end; i++) {
        count_from(w, w->spans[i].from, change);
        count_from(w, w->spans[i].to, -change);
    }
}

static void add_span(struct writes *w, size_t from, size_t to)
{
    if (from < to) {
        w->spans[w->n_spans++] = (struct span){from, to};
        count_spans(w, w->n_spans - 1, w->n_spans, 1);
    }
}

static bool add_put(struct writes *w, const Etcdserverpb__PutRequest *rq)
{
    size_t key = index_of(w, slice_of(rq->key));

    if (is_written(w, key)) {
        return false;
    }
    add_span(w, key, key + 1);
    return true;
}

/* etcd treats a delete without an end as an empty range here, so it conflicts
 * with no put. */
static void add_delete(struct writes *w,
                       const Etcdserverpb__DeleteRangeRequest *rq)
{
    struct interval i = interval_of(rq->key, rq->range_end);
    size_t from = index_of(w, i.from);

    if (!i.single) {
        add_span(w, from, index_of(w, i.to));
    } else if (from < w->n_keys && slice_equal(w->keys[from], i.from)) {
        add_span(w, from, from + 1);
    }
}

static bool add_list(struct writes *w, request_op *const *ops, size_t n);

static bool add_txn(struct writes *w, const txn_request *rq)
{
    size_t first = w->n_spans, end;
    bool ok = add_list(w, rq->success, rq->n_success);

    if (ok && rq->n_failure > 0) {
        end = w->n_spans;
        count_spans(w, first, end, -1);
        ok = add_list(w, rq->failure, rq->n_failure);
        count_spans(w, first, end, 1);
    }
    return ok;
}

/* Returns false if a key is written twice. */
static bool add_list(struct writes *w, request_op *const *ops, size_t n)
{
    bool ok = true;

    for (size_t i = 0; i < n; i++) {
        if (ops[i]->request_case == OP(DELETE_RANGE)) {
            add_delete(w, ops[i]->request_delete_range);
        }
    }
    for (size_t i = 0; i < n && ok; i++) {
        if (ops[i]->request_case == OP(TXN)) {
            ok = add_txn(w, ops[i]->request_txn);
        }
    }
    for (size_t i = 0; i < n && ok; i++) {
        if (ops[i]->request_case == OP(PUT)) {
            ok = add_put(w, ops[i]->request_put);
        }
    }
    return ok;
}

static bool writes_twice(const txn_request *rq, size_t n_ops)
{
    struct writes w = {};
    bool ok;

    if (n_ops < 2) {
        return false;
    }
    w.keys = mem_alloc(n_ops, sizeof(w.keys[0]));
    w.spans = mem_alloc(n_ops, sizeof(w.spans[0]));
    w.tree = mem_alloc(n_ops, sizeof(w.tree[0]));
    collect_keys(&w, rq);
    qsort(w.keys, w.n_keys, sizeof(w.keys[0]), compare_keys);
    ok = add_txn(&w, rq);
    free(w.keys);
    free(w.spans);
    free(w.tree);
    return !ok;
}

enum status txn_check(const txn_request *rq, size_t ops_max,
                      struct txn_limit_error *excess)
{
    struct budget b = {.left = ops_max,
                       .total_max = ops_max * TXN_OPS_TOTAL,
                       .excess = excess};
    enum status st = check_txn(rq, &b);

    return st == ST_OK && writes_twice(rq, b.total) ? ST_DUPLICATE_KEY : st;
}

/* ---- kinds of transactions ----------------------------------------------- */

/* True if is() returns true for any operation in either branch. */
static bool has_op(const txn_request *rq, bool (*is)(const request_op *op))
{
    for (size_t i = 0; i < rq->n_success + rq->n_failure; i++) {
        if (is(txn_operation(rq, i))) {
            return true;
        }
    }
    return false;
}

static bool is_not_range(const request_op *op)
{
    return op->request_case != OP(RANGE);
}

static bool is_linearizable(const request_op *op)
{
    return !op->request_range->serializable;
}

static bool has_put(const request_op *op)
{
    return op->request_case == OP(PUT) ||
           (op->request_case == OP(TXN) && txn_has_put(op->request_txn));
}

bool txn_is_read_only(const txn_request *rq)
{
    return !has_op(rq, is_not_range);
}

bool txn_is_serializable(const txn_request *rq)
{
    return rq->n_success + rq->n_failure > 0 && !has_op(rq, is_linearizable);
}

bool txn_has_put(const txn_request *rq)
{
    return has_op(rq, has_put);
}
