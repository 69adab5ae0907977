/*
 * modeltxn.c - transactions in the model. Comparisons, checks and operations
 * are three passes, each in the order of the request. The first one records
 * which lists are executed.
 */
#include <string.h>

#include <xxhash.h>

#include "tests/sim/model/internal.h"

#define NESTED_MAX 32
#define OP(name) ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##name
#define RESPONSE(name) ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_##name
#define COMPARE(name) ETCDSERVERPB__COMPARE__COMPARE_##name

typedef Etcdserverpb__TxnRequest txn_request;
typedef Etcdserverpb__RequestOp request_op;

struct execution {
    struct model *m;
    int64_t revision; /* the revision that a read-only transaction reads */
    bool writes;
    bool succeeded[NESTED_MAX]; /* by transaction, the outermost first */
    size_t n, at;
    uint64_t answer;
    size_t changes;
    /* The lock whose queue gets a key; clients write at most one. */
    char lock[MODEL_KEY_SIZE];
};

/* ---- the hash of a response ---------------------------------------------- */

static void mix(uint64_t *hash, uint64_t number)
{
    *hash = XXH3_64bits_withSeed(&number, sizeof number, *hash);
}

static void mix_pair(uint64_t *hash, const struct model_pair *p)
{
    *hash = model_mix(
        *hash, (struct slice){(const uint8_t *)p->key, strlen(p->key)},
        p->value, p->create_revision, p->mod_revision, p->version, p->lease);
}

static void mix_kv(uint64_t *hash, const Mvccpb__KeyValue *kv)
{
    *hash = model_mix(*hash, (struct slice){kv->key.data, kv->key.len},
                      model_value(kv->value.data, kv->value.len),
                      kv->create_revision, kv->mod_revision, kv->version,
                      kv->lease);
}

static void mix_response(uint64_t *hash, const Etcdserverpb__TxnResponse *rs)
{
    mix(hash, (uint64_t)rs->succeeded);
    for (size_t i = 0; i < rs->n_responses; i++) {
        const Etcdserverpb__ResponseOp *op = rs->responses[i];

        mix(hash, (uint64_t)op->response_case);
        switch (op->response_case) {
        case RESPONSE(RANGE):
            for (size_t k = 0; k < op->response_range->n_kvs; k++) {
                mix_kv(hash, op->response_range->kvs[k]);
            }
            mix(hash, (uint64_t)op->response_range->count);
            break;
        case RESPONSE(PUT):
            if (op->response_put->prev_kv != nullptr) {
                mix_kv(hash, op->response_put->prev_kv);
            }
            break;
        case RESPONSE(DELETE_RANGE):
            for (size_t k = 0; k < op->response_delete_range->n_prev_kvs; k++) {
                mix_kv(hash, op->response_delete_range->prev_kvs[k]);
            }
            mix(hash, (uint64_t)op->response_delete_range->deleted);
            break;
        default:
            mix_response(hash, op->response_txn);
        }
    }
}

uint64_t model_txn_answer(const Etcdserverpb__TxnResponse *rs)
{
    uint64_t hash = 0;

    mix_response(&hash, rs);
    return hash;
}

/* ---- comparisons --------------------------------------------------------- */

static int order_of(int64_t a, int64_t b)
{
    return a < b ? -1 : a > b;
}

/*
 * The model has only hashes of values, so it compares them for equality only.
 */
static bool holds_for(const Etcdserverpb__Compare *c,
                      const struct model_pair *p)
{
    static const struct model_pair absent;
    const struct model_pair *x = p != nullptr ? p : &absent;
    int order = 0;

    switch (c->target) {
    case COMPARE(TARGET__VERSION):
        order = order_of(x->version, c->version);
        break;
    case COMPARE(TARGET__CREATE):
        order = order_of(x->create_revision, c->create_revision);
        break;
    case COMPARE(TARGET__MOD):
        order = order_of(x->mod_revision, c->mod_revision);
        break;
    case COMPARE(TARGET__LEASE):
        order = order_of(x->lease, c->lease);
        break;
    default:
        if (p == nullptr) {
            return false; /* no value is equal or not equal */
        }
        order = p->value != model_value(c->value.data, c->value.len);
    }
    switch (c->result) {
    case COMPARE(RESULT__EQUAL):
        return order == 0;
    case COMPARE(RESULT__GREATER):
        return order > 0;
    case COMPARE(RESULT__LESS):
        return order < 0;
    default:
        return order != 0;
    }
}

static void view(const struct execution *x, ProtobufCBinaryData key,
                 ProtobufCBinaryData end, int64_t revision,
                 struct model_view *v)
{
    char from[MODEL_KEY_SIZE], to[MODEL_KEY_SIZE];

    model_take_text(from, key);
    model_take_text(to, end);
    model_view(x->m, from, to, revision > 0 ? revision : x->revision, v);
}

static bool holds(const struct execution *x, const Etcdserverpb__Compare *c)
{
    struct model_view v;
    bool all = true;

    view(x, c->key, c->range_end, 0, &v);
    if (v.n == 0) {
        all = holds_for(c, nullptr);
    }
    for (size_t i = 0; i < v.n; i++) {
        all = all && holds_for(c, &v.pairs[i]);
    }
    model_view_release(&v);
    return all;
}

/* ---- the three passes ---------------------------------------------------- */

static request_op *const *chosen(const struct execution *x, size_t number,
                                 const txn_request *rq, size_t *n)
{
    *n = x->succeeded[number] ? rq->n_success : rq->n_failure;
    return x->succeeded[number] ? rq->success : rq->failure;
}

static void choose(struct execution *x, const txn_request *rq)
{
    size_t number = x->n++, n;
    request_op *const *ops;

    ASSERT(x->n <= NESTED_MAX);
    x->succeeded[number] = true;
    for (size_t i = 0; i < rq->n_compare; i++) {
        x->succeeded[number] = x->succeeded[number] && holds(x, rq->compare[i]);
    }
    ops = chosen(x, number, rq, &n);
    for (size_t i = 0; i < n; i++) {
        if (ops[i]->request_case == OP(TXN)) {
            choose(x, ops[i]->request_txn);
        }
    }
}

static enum status check_range(const struct execution *x, int64_t revision)
{
    int64_t newest = x->writes ? x->m->revision : x->revision;

    return revision > newest ? ST_FUTURE_REVISION
           : revision != 0 && revision < x->m->retention.compacted
               ? ST_COMPACTED
               : ST_OK;
}

static enum status check_put(struct execution *x,
                             const Etcdserverpb__PutRequest *rq)
{
    char key[MODEL_KEY_SIZE], name[MODEL_KEY_SIZE];
    enum status st = model_check_put(x->m, rq);

    model_take_text(key, rq->key);
    if (st != ST_OK || !model_would_be_lock_key(key, rq->lease, name)) {
        return st;
    }
    st = strcmp(x->lock, name) == 0 ? ST_DUPLICATE_LOCK_KEY : ST_OK;
    memcpy(x->lock, name, sizeof x->lock);
    return st;
}

static enum status check(struct execution *x, const txn_request *rq)
{
    enum status st = ST_OK;
    size_t n;
    request_op *const *ops = chosen(x, x->at++, rq, &n);

    for (size_t i = 0; i < n && st == ST_OK; i++) {
        if (ops[i]->request_case == OP(RANGE)) {
            st = check_range(x, ops[i]->request_range->revision);
        } else if (ops[i]->request_case == OP(PUT)) {
            st = check_put(x, ops[i]->request_put);
        } else if (ops[i]->request_case == OP(TXN)) {
            st = check(x, ops[i]->request_txn);
        }
    }
    return st;
}

static void range(struct execution *x, const Etcdserverpb__RangeRequest *rq)
{
    struct model_view v;

    view(x, rq->key, rq->range_end, rq->revision, &v);
    for (size_t i = 0; i < v.n; i++) {
        mix_pair(&x->answer, &v.pairs[i]);
    }
    mix(&x->answer, v.n);
    model_view_release(&v);
}

static void put(struct execution *x, const Etcdserverpb__PutRequest *rq)
{
    char key[MODEL_KEY_SIZE];
    const struct model_pair *p;

    model_take_text(key, rq->key);
    p = model_find(x->m, key);
    if (rq->prev_kv && p != nullptr) {
        mix_pair(&x->answer, p);
    }
    model_put(x->m, key, model_value(rq->value.data, rq->value.len),
              rq->ignore_lease && p != nullptr ? p->lease : rq->lease);
    x->changes++;
}

static void delete_range(struct execution *x,
                         const Etcdserverpb__DeleteRangeRequest *rq)
{
    struct model_view v;
    uint64_t n;

    view(x, rq->key, rq->range_end, 0, &v);
    n = v.n;
    for (size_t i = 0; i < n && rq->prev_kv; i++) {
        mix_pair(&x->answer, &v.pairs[i]);
    }
    model_view_release(&v);
    for (size_t i = 0; i < n; i++) { /* each is the first one that is left */
        view(x, rq->key, rq->range_end, 0, &v);
        model_delete(x->m, model_find(x->m, v.pairs[0].key));
        model_view_release(&v);
    }
    mix(&x->answer, n);
    x->changes += n;
}

static void execute(struct execution *x, const txn_request *rq)
{
    size_t number = x->at++, n;
    request_op *const *ops = chosen(x, number, rq, &n);

    mix(&x->answer, x->succeeded[number]);
    for (size_t i = 0; i < n; i++) {
        switch (ops[i]->request_case) {
        case OP(RANGE):
            mix(&x->answer, RESPONSE(RANGE));
            range(x, ops[i]->request_range);
            break;
        case OP(PUT):
            mix(&x->answer, RESPONSE(PUT));
            put(x, ops[i]->request_put);
            break;
        case OP(DELETE_RANGE):
            mix(&x->answer, RESPONSE(DELETE_RANGE));
            delete_range(x, ops[i]->request_delete_range);
            break;
        default:
            mix(&x->answer, RESPONSE(TXN));
            execute(x, ops[i]->request_txn);
        }
    }
}

/*
 * The model knows the result of a read even if its revision is compacted by
 * now.
 */
static enum status run(struct execution *x, const txn_request *rq)
{
    enum status st;

    choose(x, rq);
    st = check(x, rq);
    if (st == ST_OK || !x->writes) {
        x->at = 0;
        execute(x, rq);
    }
    return st;
}

enum status model_txn(struct model *m, const txn_request *rq,
                      struct model_outcome *out, size_t *changes)
{
    struct execution x = {.m = m, .writes = true, .revision = INT64_MAX};
    enum status st = run(&x, rq);

    out->answer = x.answer;
    out->has_failed_comparison = st == ST_OK && !x.succeeded[0];
    *changes += x.changes;
    return st;
}

enum status model_read(struct model *m, const txn_request *rq, int64_t revision,
                       uint64_t *answer)
{
    struct execution x = {.m = m, .revision = revision};
    enum status st = run(&x, rq);

    ASSERT(x.changes == 0);
    *answer = x.answer;
    return st;
}

/* ---- what a command may write -------------------------------------------- */

struct span {
    const char *from, *end;
};

static bool touches(struct span s, ProtobufCBinaryData key,
                    ProtobufCBinaryData range_end)
{
    char first[MODEL_KEY_SIZE], end[MODEL_KEY_SIZE];

    model_take_text(first, key);
    model_take_text(end, range_end);
    return model_is_in(first, s.from, s.end) ||
           (end[0] != '\0' && model_is_in(s.from, first, end));
}

static bool txn_touches(struct span s, const txn_request *rq)
{
    for (size_t i = 0; i < rq->n_success + rq->n_failure; i++) {
        const request_op *op =
            i < rq->n_success ? rq->success[i] : rq->failure[i - rq->n_success];

        if ((op->request_case == OP(PUT) &&
             touches(s, op->request_put->key, (ProtobufCBinaryData){})) ||
            (op->request_case == OP(DELETE_RANGE) &&
             touches(s, op->request_delete_range->key,
                     op->request_delete_range->range_end)) ||
            (op->request_case == OP(TXN) && txn_touches(s, op->request_txn))) {
            return true;
        }
    }
    return false;
}

bool model_may_write(const Pawl__Command__V1__Command *c, const char *from,
                     const char *end)
{
    struct span s = {from, end};

    switch (c->change_case) {
    case PAWL__COMMAND__V1__COMMAND__CHANGE_PUT:
        return touches(s, c->put->key, (ProtobufCBinaryData){});
    case PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE:
        return touches(s, c->delete_range->key, c->delete_range->range_end);
    case PAWL__COMMAND__V1__COMMAND__CHANGE_TXN:
        return txn_touches(s, c->txn);
    default:
        return false;
    }
}
