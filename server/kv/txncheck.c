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
        return ST_KEY_NOT_FOUND; /* TXN2 in docs/etcd-behaviour.md */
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
 * the second is checked. This struct marks the hidden writes.
 */
struct hidden {
    /* The hidden writes of an enclosing transaction. */
    const struct hidden *outer;

    size_t keys, keys_end; /* indexes into writes.keys: [keys, keys_end) */
    size_t ranges, ranges_end;
};

/* A key that is put, or that is deleted as a single key. */
struct written {
    struct slice key;
    struct written *next; /* the previous key that was added to this bucket */
};

/* The keys and ranges that the transaction writes, as far as it is checked. */
struct writes {
    struct written *keys;

    /* Hash table of keys; n_buckets is a power of two. */
    struct written **buckets;

    struct interval *ranges; /* the deleted ranges */
    size_t n_keys, n_ranges, n_buckets;
};

static struct written **bucket_of(const struct writes *w, struct slice key)
{
    uint64_t hash = 0xcbf29ce484222325; /* FNV-1a */

    for (size_t i = 0; i < key.size; i++) {
        hash = (hash ^ key.data[i]) * 0x100000001b3;
    }
    return &w->buckets[(hash ^ hash >> 32) & (w->n_buckets - 1)];
}

/*
 * Returns true if writes.keys[key] belongs to a branch that excludes the
 * current one.
 */
static bool is_hidden(const struct hidden *h, size_t key)
{
    while (h != NULL && (key < h->keys || key >= h->keys_end)) {
        h = h->outer;
    }
    return h != NULL;
}

static bool is_written(const struct writes *w, struct slice key,
                       const struct hidden *h)
{
    const struct written *k = *bucket_of(w, key);

    while (k != NULL &&
           (!slice_equal(k->key, key) || is_hidden(h, (size_t)(k - w->keys)))) {
        k = k->next;
    }
    return k != NULL;
}

static bool is_in_range(const struct writes *w, struct slice key,
                        const struct hidden *h)
{
    size_t i = w->n_ranges;

    while (i > 0) {
        if (h != NULL && i == h->ranges_end) {
            i = h->ranges;
            h = h->outer;
        } else if (interval_has(&w->ranges[--i], key)) {
            return true;
        }
    }
    return false;
}

static void add_key(struct writes *w, struct slice key)
{
    struct written **bucket = bucket_of(w, key);
    struct written *k = &w->keys[w->n_keys++];

    *k = (struct written){key, *bucket};
    *bucket = k;
}

static bool add_put(struct writes *w, const Etcdserverpb__PutRequest *rq,
                    const struct hidden *h)
{
    struct slice key = slice_of(rq->key);

    if (is_written(w, key, h) || is_in_range(w, key, h)) {
        return false;
    }
    add_key(w, key);
    return true;
}

/* etcd treats a delete without an end as an empty range here, so it conflicts
 * with no put. */
static void add_delete(struct writes *w,
                       const Etcdserverpb__DeleteRangeRequest *rq)
{
    struct interval i = interval_of(rq->key, rq->range_end);

    if (i.single) {
        add_key(w, slice_of(rq->key));
    } else if (!i.open) {
        w->ranges[w->n_ranges++] = i;
    }
}

static bool add_list(struct writes *w, request_op *const *ops, size_t n,
                     const struct hidden *h);

static bool add_txn(struct writes *w, const txn_request *rq,
                    const struct hidden *h)
{
    struct hidden first = {
        .outer = h, .keys = w->n_keys, .ranges = w->n_ranges};

    if (!add_list(w, rq->success, rq->n_success, h)) {
        return false;
    }
    first.keys_end = w->n_keys;
    first.ranges_end = w->n_ranges;
    return add_list(w, rq->failure, rq->n_failure, &first);
}

/* Returns false if a key is written twice. */
static bool add_list(struct writes *w, request_op *const *ops, size_t n,
                     const struct hidden *h)
{
    bool ok = true;

    for (size_t i = 0; i < n; i++) {
        if (ops[i]->request_case == OP(DELETE_RANGE)) {
            add_delete(w, ops[i]->request_delete_range);
        }
    }
    for (size_t i = 0; i < n && ok; i++) {
        if (ops[i]->request_case == OP(TXN)) {
            ok = add_txn(w, ops[i]->request_txn, h);
        }
    }
    for (size_t i = 0; i < n && ok; i++) {
        if (ops[i]->request_case == OP(PUT)) {
            ok = add_put(w, ops[i]->request_put, h);
        }
    }
    return ok;
}

/* Up to this many operations are checked in arrays on the stack. */
#define STACK_OPS_MAX 16

static bool writes_twice(const txn_request *rq, size_t n_ops)
{
    struct written stack_keys[STACK_OPS_MAX],
        *stack_buckets[STACK_OPS_MAX] = {NULL};
    struct interval stack_ranges[STACK_OPS_MAX];
    struct writes w = {.keys = stack_keys,
                       .buckets = stack_buckets,
                       .ranges = stack_ranges,
                       .n_buckets = STACK_OPS_MAX};
    bool ok;

    if (n_ops <= STACK_OPS_MAX) {
        return !add_txn(&w, rq, NULL);
    }
    while (w.n_buckets < n_ops) {
        w.n_buckets *= 2;
    }
    w.keys = mem_alloc(n_ops, sizeof(w.keys[0]));
    w.buckets = mem_alloc(w.n_buckets, sizeof(w.buckets[0]));
    w.ranges = mem_alloc(n_ops, sizeof(w.ranges[0]));
    ok = add_txn(&w, rq, NULL);
    free(w.keys);
    free(w.buckets);
    free(w.ranges);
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
