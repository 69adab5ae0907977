/*
 * txn.c - executes a transaction: evaluates the comparisons, chooses the
 * branches (success or failure), validates their operations, and executes them.
 * txncheck.c has the checks that need no store.
 *
 * Three more parts keep a transaction from stalling the main thread. Before it
 * is executed, a search finds the large values that it may need, so that cold
 * ones are fetched first (cache.h). During the execution, read_later() defers
 * the reads that cannot be done at once; a cursor then builds those parts of
 * the response. The last section estimates the cost of a transaction.
 */
#include "server/kv/txn.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "server/base/task.h"
#include "server/kv/internal.h"

/* A comparison that searches for changes since a revision counts as one
 * compared key for every SINCE_KEYS keys of its range. */
#define SINCE_KEYS 64

#define OP(name) ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##name
#define COMPARE(name) ETCDSERVERPB__COMPARE__##name

typedef Etcdserverpb__TxnRequest txn_request;
typedef Etcdserverpb__RequestOp request_op;
typedef Etcdserverpb__ResponseOp response_op;

/* An operation of the chosen branches, other than a nested transaction. */
struct operation {
    struct operation *next;
    const request_op *request;
    response_op *response;
};

/*
 * A transaction in progress, in the arena. check() lists its operations in
 * their order, and each step executes some of them from the front of the list.
 */
struct txn_execution {
    struct txn txn;
    struct kv *kv;

    struct operation *left;  /* the operations that are not executed yet */
    struct operation **last; /* the link at which check() appends to them */

    /* Where the next deferred read is appended. */
    struct txn_deferred **deferred;

    size_t n_compared, read_work; /* see struct txn_result */
};

/* ---- comparisons --------------------------------------------------------- */

/*
 * Compare the field of r that c names with the operand of c. r is NULL for a
 * key that does not exist, whose numbers are all 0 (TXN9). If the operand is
 * for another field than c names, 0 or the empty value is used (TXN11).
 */
static int compare_target(struct txn_execution *x,
                          const Etcdserverpb__Compare *c,
                          const struct record *r)
{
    struct slice given = {nullptr, 0};

#define GIVEN(name, field)                                                     \
    (c->target_union_case == ETCDSERVERPB__COMPARE__TARGET_UNION_##name        \
         ? c->field                                                            \
         : 0)
    switch (c->target) {
    case COMPARE(COMPARE_TARGET__VERSION):
        return order_of(r != nullptr ? r->version : 0, GIVEN(VERSION, version));
    case COMPARE(COMPARE_TARGET__CREATE):
        return order_of(r != nullptr ? r->create_revision : 0,
                        GIVEN(CREATE_REVISION, create_revision));
    case COMPARE(COMPARE_TARGET__MOD):
        return order_of(r != nullptr ? r->mod_revision : 0,
                        GIVEN(MOD_REVISION, mod_revision));
    case COMPARE(COMPARE_TARGET__LEASE):
        return order_of(r != nullptr ? r->lease : 0, GIVEN(LEASE, lease));
    case COMPARE(COMPARE_TARGET__VALUE):
        if (c->target_union_case == ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE) {
            given = slice_of(c->value);
        }
        ASSERT(!r->is_cold);
        value_use(x->kv, r);
        return slice_compare(record_value(r), given);
    default:
        return 0;
    }
#undef GIVEN
}

/* Evaluates the comparison for one key. r is NULL if the key does not exist. */
static bool holds_for(struct txn_execution *x, const Etcdserverpb__Compare *c,
                      const struct record *r)
{
    int order;

    if (r == nullptr && c->target == COMPARE(COMPARE_TARGET__VALUE)) {
        return false; /* an absent key has no value, not even the empty one */
    }
    order = compare_target(x, c, r);
    switch (c->result) {
    case COMPARE(COMPARE_RESULT__EQUAL):
        return order == 0;
    case COMPARE(COMPARE_RESULT__GREATER):
        return order > 0;
    case COMPARE(COMPARE_RESULT__LESS):
        return order < 0;
    case COMPARE(COMPARE_RESULT__NOT_EQUAL):
        return order != 0;
    default:
        return true;
    }
}

/* Revisions and versions of existing keys are at least 1, so a comparison with
 * 0 has the same result for all of them. */
static bool is_about_existence(const Etcdserverpb__Compare *c)
{
    switch (c->target_union_case) {
    case ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION:
        return c->target == COMPARE(COMPARE_TARGET__VERSION) && c->version == 0;
    case ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION:
        return c->target == COMPARE(COMPARE_TARGET__CREATE) &&
               c->create_revision == 0;
    case ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION:
        return c->target == COMPARE(COMPARE_TARGET__MOD) &&
               c->mod_revision == 0;
    default:
        return false;
    }
}

/* If c has the form "mod_revision < R", return R; otherwise 0. Such a
 * comparison needs to visit only the keys that have changed since R. */
static int64_t changes_since(const Etcdserverpb__Compare *c)
{
    bool is_mod_less = c->target == COMPARE(COMPARE_TARGET__MOD) &&
                       c->result == COMPARE(COMPARE_RESULT__LESS);
    bool has_revision = c->target_union_case ==
                        ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;

    return is_mod_less && has_revision ? c->mod_revision : 0;
}

/* Returns true while the limit on compared keys is not reached. */
static bool may_compare(const struct txn_execution *x)
{
    return x->n_compared < x->txn.compared_max;
}

/*
 * Returns true if c holds for each key of its interval. An empty interval is
 * treated as a key that does not exist (TXN10). The result is invalid unless
 * may_compare() is still true.
 *
 * n_compared must be the same on all members. So a search for changes does not
 * count the keys that it visits, which depend on the shape of the tree.
 */
static bool holds(struct txn_execution *x, const Etcdserverpb__Compare *c)
{
    const struct kv *kv = x->kv;
    bool counts_each_key = true;
    struct interval i = interval_of(c->key, c->range_end);
    struct index_cursor cursor;
    const struct record *r;

    if (i.single) {
        return holds_for(x, c, record_find_live(kv, i.from));
    }
    r = interval_first(kv, &i, true, &cursor);
    if (r == nullptr || is_about_existence(c)) {
        return holds_for(x, c, r);
    }
    if (changes_since(c) > 0 && holds_for(x, c, r)) {
        cursor.since = changes_since(c);
        x->n_compared += 1 + interval_count(kv, &i) / SINCE_KEYS;
        counts_each_key = false;
    }
    while (r != nullptr && may_compare(x) && holds_for(x, c, r)) {
        x->n_compared += counts_each_key ? 1 : 0;
        r = interval_next(&i, &cursor);
    }
    return r == nullptr;
}

static bool all_hold(struct txn_execution *x, const txn_request *rq)
{
    for (size_t i = 0; i < rq->n_compare; i++) {
        if (!holds(x, rq->compare[i])) {
            return false;
        }
    }
    return true;
}

/* ---- choosing the branches ----------------------------------------------- */

/* Returns the operations of the branch that the comparisons have selected. */
static request_op *const *chosen(const txn_request *rq,
                                 const Etcdserverpb__TxnResponse *rs, size_t *n)
{
    *n = rs->succeeded ? rq->n_success : rq->n_failure;
    return rs->succeeded ? rq->success : rq->failure;
}

/* Evaluate all comparisons. The results are stored in the response, which gets
 * one part for each operation. */
static void choose(struct txn_execution *x, const txn_request *rq,
                   Etcdserverpb__TxnResponse *rs)
{
    struct arena *arena = x->txn.arena;
    request_op *const *ops;
    response_op *parts;
    size_t n;

    etcdserverpb__txn_response__init(rs);
    rs->succeeded = all_hold(x, rq);
    ops = chosen(rq, rs, &n);
    if (n == 0) {
        return;
    }
    parts = arena_alloc(arena, n * sizeof(parts[0]));
    rs->responses = arena_alloc(arena, n * sizeof(rs->responses[0]));
    rs->n_responses = n;
    for (size_t i = 0; i < n; i++) {
        rs->responses[i] = &parts[i];
        etcdserverpb__response_op__init(&parts[i]);
        if (ops[i]->request_case == OP(TXN)) {
            parts[i].response_case =
                ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN;
            parts[i].response_txn =
                arena_alloc(arena, sizeof(*parts[i].response_txn));
            choose(x, ops[i]->request_txn, parts[i].response_txn);
            parts[i].response_txn->header =
                arena_alloc(arena, sizeof(*parts[i].response_txn->header));
            etcdserverpb__response_header__init(parts[i].response_txn->header);
        }
    }
}

/* ---- stored values that a transaction may need --------------------------- */

/*
 * A search for the large values that a transaction may compare or keep. It
 * evaluates no comparison and uses only sizes, so its result is the same
 * whatever the cache holds.
 */
struct value_search {
    struct kv *kv;
    size_t n_keys, keys_max;     /* the keys of compared ranges */
    size_t bytes, largest_bytes; /* sum and maximum of value_fetch_bytes() */
    enum status status;          /* not ST_OK once a limit is exceeded */
    struct record **found;       /* the caller frees the array */
    size_t n_found, found_capacity;
};

/* r may be NULL. */
static void add_value(struct value_search *s, struct record *r)
{
    size_t bytes = value_fetch_bytes(r);

    if (bytes == 0) {
        return;
    }
    ARRAY_PUSH(s->found, s->n_found, s->found_capacity, r);
    s->bytes += bytes;
    s->largest_bytes = MAX(s->largest_bytes, bytes);
    if (s->bytes - s->largest_bytes > TXN_VALUE_BYTES_MAX) {
        s->status = ST_TXN_READ_TOO_LARGE;
    }
}

static void add_compared_values(struct value_search *s,
                                const Etcdserverpb__Compare *c)
{
    const struct interval i = interval_of(c->key, c->range_end);
    struct index_cursor cursor;

    if (i.single) {
        add_value(s, record_find(s->kv, i.from));
        return;
    }
    if (s->n_keys + interval_count(s->kv, &i) >= s->keys_max) {
        s->status = ST_COMPARE_TOO_LARGE;
        return;
    }
    for (struct record *r = interval_first(s->kv, &i, true, &cursor);
         r != nullptr && s->status == ST_OK; r = interval_next(&i, &cursor)) {
        s->n_keys++;
        add_value(s, r);
    }
}

static void search_values(struct value_search *s, const txn_request *rq)
{
    size_t n_ops = rq->n_success + rq->n_failure;

    for (size_t i = 0; i < rq->n_compare && s->status == ST_OK; i++) {
        if (rq->compare[i]->target == COMPARE(COMPARE_TARGET__VALUE)) {
            add_compared_values(s, rq->compare[i]);
        }
    }
    for (size_t i = 0; i < n_ops && s->status == ST_OK; i++) {
        const request_op *op = txn_operation(rq, i);

        if (op->request_case == OP(PUT) && op->request_put->ignore_value) {
            add_value(s, record_find(s->kv, slice_of(op->request_put->key)));
        } else if (op->request_case == OP(TXN)) {
            search_values(s, op->request_txn);
        }
    }
}

static size_t work_of_keys(size_t n_compared)
{
    return n_compared * TXN_COMPARED_KEY_BYTES / WORK_UNIT_BYTES;
}

size_t txn_want_values(struct kv *kv, const txn_request *rq)
{
    struct value_search s = {.kv = kv, .keys_max = TXN_COMPARED_KEYS_MAX};

    search_values(&s, rq);
    for (size_t i = 0; i < s.n_found && s.status == ST_OK; i++) {
        cache_want(kv, s.found[i]);
    }
    free(s.found);
    return work_of_keys(s.n_keys);
}

void txn_want_value_of_put(struct kv *kv, const Etcdserverpb__PutRequest *rq)
{
    struct record *r =
        rq->ignore_value ? record_find(kv, slice_of(rq->key)) : nullptr;

    if (value_fetch_bytes(r) > 0) {
        cache_want(kv, r);
    }
}

static void add_cold_key(const struct txn *t, struct slice key,
                         struct txn_result *out)
{
    ASSERT(!t->writes); /* an entry has waited for its values */
    if (out->cold_keys == nullptr) {
        out->cold_keys = arena_alloc(t->arena, BATCH_PAIRS_MAX * sizeof(key));
    }
    if (out->n_cold_keys < BATCH_PAIRS_MAX) {
        out->cold_keys[out->n_cold_keys++] = key;
    }
}

/* Check that the values of rq are within the limits, and in memory. */
static enum status check_values(const struct txn *t, const txn_request *rq,
                                struct txn_result *out)
{
    struct value_search s = {.kv = t->kv, .keys_max = t->compared_max};

    search_values(&s, rq);
    for (size_t i = 0; i < s.n_found && s.status == ST_OK; i++) {
        if (s.found[i]->is_cold) {
            add_cold_key(t, record_key(s.found[i]), out);
        }
    }
    free(s.found);
    out->n_compared = s.n_keys;
    /* The caller fetches the cold keys and tries again. If that fails too
     * often, this status makes it send the transaction through the log. */
    return out->n_cold_keys > 0 ? ST_COMPARE_TOO_LARGE : s.status;
}

/* ---- validation ---------------------------------------------------------- */

static enum status check_range(const struct kv *kv,
                               const Etcdserverpb__RangeRequest *rq)
{
    if (rq->revision > kv->revision) {
        /* This includes the revision that the transaction itself would
         * create. */
        return ST_FUTURE_REVISION;
    }
    if (rq->revision != 0 && rq->revision < kv->compacted) {
        /* This includes a negative revision, unlike in a Range request
         * (RNG6). */
        return ST_COMPACTED;
    }
    return kv_check_range(rq);
}

static enum status check_put(struct txn_execution *x,
                             const Etcdserverpb__PutRequest *rq)
{
    const struct txn *t = &x->txn;
    struct kv_change pair = {};
    enum status st = t->check_put(t->context, rq);

    if (st != ST_OK) {
        return st;
    }
    if ((rq->ignore_value || rq->ignore_lease) &&
        !kv_get(x->kv, slice_of(rq->key), &pair)) {
        return ST_KEY_NOT_FOUND;
    }
    return kv_check_put(rq);
}

/* Check the operations that will be executed (TXN12, TXN13), and list them. */
static enum status check(struct txn_execution *x, const txn_request *rq,
                         const Etcdserverpb__TxnResponse *rs)
{
    enum status st = ST_OK;
    size_t n;
    request_op *const *ops = chosen(rq, rs, &n);

    for (size_t i = 0; i < n && st == ST_OK; i++) {
        if (ops[i]->request_case != OP(TXN)) {
            struct operation *op = arena_alloc(x->txn.arena, sizeof(*op));

            *op = (struct operation){nullptr, ops[i], rs->responses[i]};
            *x->last = op;
            x->last = &op->next;
        }
        switch (ops[i]->request_case) {
        case OP(RANGE):
            st = check_range(x->kv, ops[i]->request_range);
            break;
        case OP(PUT):
            st = check_put(x, ops[i]->request_put);
            break;
        case OP(DELETE_RANGE):
            st = kv_check_delete_range(ops[i]->request_delete_range);
            break;
        case OP(TXN):
            st = check(x, ops[i]->request_txn, rs->responses[i]->response_txn);
            break;
        default: /* an operation without a request, as in etcd (TXN2) */
            st = ST_KEY_NOT_FOUND;
            break;
        }
    }
    return st;
}

/* ---- execution ----------------------------------------------------------- */

/*
 * Returns the header for the response of one operation. Only its revision is
 * set.
 */
static Etcdserverpb__ResponseHeader *header(const struct txn_execution *x)
{
    Etcdserverpb__ResponseHeader *h = arena_alloc(x->txn.arena, sizeof(*h));

    etcdserverpb__response_header__init(h);
    h->revision = x->kv->revision + (x->txn.writes && x->kv->n_subs > 0);
    return h;
}

/* Returns a read of the store as the next operation sees it, with the changes
 * of the earlier operations. */
static struct kv_read read_now(const struct txn_execution *x,
                               const Etcdserverpb__RangeRequest *rq)
{
    bool has_written = x->txn.writes && x->kv->n_subs > 0;

    return (struct kv_read){
        .rq = rq,
        .revision = x->kv->revision + has_written,
        .sub = has_written ? x->kv->n_subs : KV_WHOLE_REVISION,
    };
}

/*
 * Adds a read to the list of deferred reads, if this member sends the response.
 */
static void read_later(struct txn_execution *x, const void *response,
                       struct kv_read read)
{
    struct txn_deferred *u;

    if (!x->txn.needs_response) {
        return;
    }
    u = arena_alloc(x->txn.arena, sizeof(*u));
    u->response = response;
    u->read = read;
    *x->deferred = u;
    x->deferred = &u->next;
}

static void execute_range(struct txn_execution *x,
                          const Etcdserverpb__RangeRequest *rq,
                          response_op *part)
{
    Etcdserverpb__RangeResponse *rs = arena_alloc(x->txn.arena, sizeof(*rs));
    struct kv_read read = read_now(x, rq);
    bool is_past = rq->revision > 0 && rq->revision < read.revision;

    etcdserverpb__range_response__init(rs);
    part->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
    part->response_range = rs;
    if (!x->txn.needs_response) {
        return;
    }
    rs->header = header(x);
    if (is_past) {
        read.revision = rq->revision;
        read.sub = KV_WHOLE_REVISION;
    }
    /* A read-only transaction must not see the newest key-value pairs while a
     * write is only partly applied. */
    if (is_past || (!x->txn.writes && x->kv->state != KV_IDLE) ||
        !range_read(x->kv, rq, x->txn.arena, rs, &x->read_work,
                    x->txn.read_work_max)) {
        read_later(x, rs, read);
    } else if (x->txn.writes) {
        range_keep(rs, x->txn.arena);
    }
}

/*
 * Returns true if a response is needed, and the work budget still allows
 * copying previous key-value pairs into it.
 */
static bool may_copy_previous(const struct txn_execution *x)
{
    return x->txn.needs_response && x->read_work < x->txn.read_work_max;
}

static Etcdserverpb__RangeRequest *range_of(ProtobufCBinaryData key,
                                            ProtobufCBinaryData range_end,
                                            struct arena *arena)
{
    Etcdserverpb__RangeRequest *rq = arena_alloc(arena, sizeof(*rq));

    etcdserverpb__range_request__init(rq);
    rq->key = key;
    rq->range_end = range_end;
    return rq;
}

void txn_read_replaced(const Etcdserverpb__PutRequest *rq, struct arena *arena,
                       struct kv_read *before)
{
    before->rq = range_of(rq->key, (ProtobufCBinaryData){}, arena);
    before->encoding = KV_AS_PREV_KV;
}

static void execute_put(struct txn_execution *x,
                        const Etcdserverpb__PutRequest *rq, response_op *part)
{
    Etcdserverpb__PutResponse *rs = arena_alloc(x->txn.arena, sizeof(*rs));
    Etcdserverpb__PutRequest put = *rq;
    struct kv_read before = read_now(x, nullptr);
    struct kv_change pair;
    enum status st;

    etcdserverpb__put_response__init(rs);
    part->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT;
    part->response_put = rs;
    if ((rq->ignore_value || rq->ignore_lease) &&
        !kv_get(x->kv, slice_of(rq->key), &pair)) {
        /*
         * An earlier delete of an open-ended range, in the same branch, has
         * deleted the key: no lease or value is left to keep. txn_check()
         * rejects such a branch for all other deletes.
         */
        put.ignore_value = put.ignore_lease = false;
    }
    put.prev_kv = rq->prev_kv && may_copy_previous(x) &&
                  !kv_is_cold(x->kv, slice_of(rq->key));
    st = kv_put(x->kv, &put, x->txn.arena, rs);
    ASSERT(st == ST_OK);
    rs->header = header(x);
    if (rs->prev_kv != nullptr) {
        x->read_work += kv_pair_work(rs->prev_kv);
    } else if (rq->prev_kv && !put.prev_kv) {
        txn_read_replaced(rq, x->txn.arena, &before);
        read_later(x, rs, before);
    }
}

void txn_read_deleted(const Etcdserverpb__DeleteRangeRequest *rq,
                      struct arena *arena, struct kv_read *before)
{
    before->rq = range_of(rq->key, rq->range_end, arena);
    before->encoding = KV_AS_PREV_KVS;
}

static void execute_delete(struct txn_execution *x,
                           const Etcdserverpb__DeleteRangeRequest *rq,
                           response_op *part)
{
    struct arena *arena = x->txn.arena;
    Etcdserverpb__DeleteRangeResponse *rs = arena_alloc(arena, sizeof(*rs));
    Etcdserverpb__DeleteRangeRequest del = *rq;
    struct kv_read before = read_now(x, nullptr);
    enum status st;

    etcdserverpb__delete_range_response__init(rs);
    part->response_case =
        ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE;
    part->response_delete_range = rs;
    del.prev_kv = rq->prev_kv && may_copy_previous(x);
    st = kv_delete_range(x->kv, &del, arena, rs);
    ASSERT(st == ST_OK);
    rs->header = header(x);
    for (size_t i = 0; i < rs->n_prev_kvs; i++) {
        x->read_work += kv_pair_work(rs->prev_kvs[i]);
    }
    if (rq->prev_kv && rs->deleted > 0 && rs->n_prev_kvs == 0) {
        txn_read_deleted(rq, arena, &before);
        read_later(x, rs, before);
    }
}

/* Only a transaction that writes is divided into steps. */
static bool must_pause(const struct txn_execution *x)
{
    return x->txn.writes && kv_step_is_full(x->kv);
}

void txn_continue(struct txn_result *out)
{
    struct txn_execution *x = out->rest;

    while (x->left != nullptr && !must_pause(x)) {
        const struct operation *op = x->left;

        x->left = op->next;
        if (op->request->request_case == OP(RANGE)) {
            execute_range(x, op->request->request_range, op->response);
        } else if (op->request->request_case == OP(PUT)) {
            execute_put(x, op->request->request_put, op->response);
        } else {
            /* check() has rejected all other kinds. */
            ASSERT(op->request->request_case == OP(DELETE_RANGE));
            execute_delete(x, op->request->request_delete_range, op->response);
        }
    }
    out->rest = x->left != nullptr ? x : nullptr;
    out->read_work = x->read_work;
}

enum status txn_execute(const struct txn *t, const txn_request *rq,
                        struct txn_result *out)
{
    struct txn_execution *x = arena_alloc(t->arena, sizeof(*x));
    enum status st;

    *x = (struct txn_execution){
        .txn = *t,
        .kv = t->kv,
        .last = &x->left,
        .deferred = &out->deferred,
    };
    ASSERT(!t->writes || (t->kv->state != KV_IDLE && t->check_put != nullptr));
    ASSERT(t->writes || t->kv->state == KV_IDLE || rq->n_compare == 0);
    *out = (struct txn_result){};
    st = check_values(t, rq, out);
    if (st != ST_OK) {
        return st;
    }
    choose(x, rq, &out->response);
    out->n_compared += x->n_compared;
    st = may_compare(x) ? check(x, rq, &out->response) : ST_COMPARE_TOO_LARGE;
    if (st == ST_OK) {
        out->rest = x;
        txn_continue(out);
    }
    return st;
}

/* ---- cost ---------------------------------------------------------------- */

size_t txn_work(const struct txn_result *out)
{
    return out->read_work + work_of_keys(out->n_compared);
}

/*
 * A member with a watcher may fetch the value that a put or a delete replaces
 * (state/previous.h). The size of a put already accounts for an old value that
 * is as long as the new one.
 */
size_t txn_cost_of_put(const struct kv *kv, const Etcdserverpb__PutRequest *rq)
{
    const struct record *r = record_find(kv, slice_of(rq->key));
    size_t bytes = value_fetch_bytes(r);
    bool copies_small_value = rq->ignore_value && r != nullptr && bytes == 0;

    if (copies_small_value) {
        return r->value_size;
    }
    return bytes > rq->value.len ? bytes - rq->value.len : 0;
}

size_t txn_cost_of_delete(const struct kv *kv,
                          const Etcdserverpb__DeleteRangeRequest *rq)
{
    const struct interval i = interval_of(rq->key, rq->range_end);

    return i.single ? value_fetch_bytes(record_find(kv, i.from))
                    : interval_count(kv, &i) * TXN_DELETED_KEY_BYTES;
}

/*
 * Estimate the cost of a comparison, counting keys as holds() does. The sizes
 * of the values in a range are not known in O(log n), so the limit is assumed.
 */
static size_t cost_of_comparison(const struct kv *kv,
                                 const Etcdserverpb__Compare *c)
{
    const struct interval i = interval_of(c->key, c->range_end);
    size_t n = i.single || is_about_existence(c) ? 0 : interval_count(kv, &i);

    if (c->target == COMPARE(COMPARE_TARGET__VALUE)) {
        return i.single ? value_fetch_bytes(record_find(kv, i.from))
                        : TXN_VALUE_BYTES_MAX;
    }
    return (changes_since(c) > 0 ? n / SINCE_KEYS : n) * TXN_COMPARED_KEY_BYTES;
}

size_t txn_cost(const struct kv *kv, const txn_request *rq)
{
    size_t cost = 0;

    for (size_t i = 0; i < rq->n_compare; i++) {
        cost += cost_of_comparison(kv, rq->compare[i]);
    }
    for (size_t i = 0; i < rq->n_success + rq->n_failure; i++) {
        const request_op *op = txn_operation(rq, i);

        if (op->request_case == OP(PUT)) {
            cost += txn_cost_of_put(kv, op->request_put);
        } else if (op->request_case == OP(DELETE_RANGE)) {
            cost += txn_cost_of_delete(kv, op->request_delete_range);
        } else if (op->request_case == OP(TXN)) {
            cost += txn_cost(kv, op->request_txn);
        }
    }
    return cost;
}
