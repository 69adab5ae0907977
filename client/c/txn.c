/*
 * txn.c - transactions: a request that is built step by step.
 */
#include "client/c/internal.h"

#include <stdlib.h>

#include "proto/base/array.h"

#define FENCE_ERROR                                                            \
    "operations in a transaction cannot be fenced individually; pass the "     \
    "fence to pawl_txn_commit()"

struct list {
    Etcdserverpb__RequestOp **ops;
    size_t n;
};

struct pawl_txn {
    struct arena arena;
    Etcdserverpb__Compare **compares;
    size_t n_compares;
    struct list success, failure;
    bool is_else;      /* New operations are added to the list failure. */
    bool writes;       /* there is a put or a delete */
    const char *error; /* a mistake in building it, or NULL */
};

struct pawl_txn *pawl_txn_new(void)
{
    struct pawl_txn *t = mem_alloc(1, sizeof(*t));

    arena_init(&t->arena);
    return t;
}

void pawl_txn_free(struct pawl_txn *t)
{
    if (t != nullptr) {
        arena_release(&t->arena);
        free(t->compares);
        free(t->success.ops);
        free(t->failure.ops);
        free(t);
    }
}

static ProtobufCBinaryData keep(struct pawl_txn *t, ProtobufCBinaryData b)
{
    return (ProtobufCBinaryData){b.len, arena_copy(&t->arena, b.data, b.len)};
}

/* ---- comparisons --------------------------------------------------------- */

static Etcdserverpb__Compare *
add_compare(struct pawl_txn *t, struct pawl_bytes key, enum pawl_comparison is)
{
    Etcdserverpb__Compare *c = arena_alloc(&t->arena, sizeof(*c));

    etcdserverpb__compare__init(c);
    c->key = keep(t, bytes_to(key));
    c->result = (Etcdserverpb__Compare__CompareResult)is;
    ARRAY_APPEND(t->compares, t->n_compares, c);
    return c;
}

void pawl_txn_if(struct pawl_txn *t, enum pawl_target target,
                 struct pawl_bytes key, enum pawl_comparison is, int64_t number)
{
    static const Etcdserverpb__Compare__TargetUnionCase cases[] = {
        [PAWL_KEY_VERSION] = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION,
        [PAWL_KEY_CREATE_REVISION] =
            ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION,
        [PAWL_KEY_MOD_REVISION] =
            ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION,
        [PAWL_KEY_LEASE] = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE,
    };
    Etcdserverpb__Compare *c = add_compare(t, key, is);

    if ((size_t)target >= ARRAY_LENGTH(cases) || cases[target] == 0) {
        t->error = "the comparison target is not a valid enum pawl_target";
        return;
    }
    c->target = (Etcdserverpb__Compare__CompareTarget)target;
    c->target_union_case = cases[target];
    /*
     * This sets any of the four numbers of the union, which have the same type.
     */
    c->version = number;
}

void pawl_txn_if_value(struct pawl_txn *t, struct pawl_bytes key,
                       enum pawl_comparison is, struct pawl_bytes value)
{
    Etcdserverpb__Compare *c = add_compare(t, key, is);

    c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
    c->value = keep(t, bytes_to(value));
}

void txn_add_range_compare(struct pawl_txn *t, const struct range *range,
                           int64_t revision)
{
    pawl_txn_if(t, PAWL_KEY_MOD_REVISION, range->key, PAWL_LESS,
                revision_after(revision));
    t->compares[t->n_compares - 1]->range_end = keep(t, bytes_to(range->end));
}

/* ---- operations ---------------------------------------------------------- */

/* Adds an operation. request is in the arena of t, and has the type that
 * belongs to request_case. */
static void add_op(struct pawl_txn *t, int request_case, void *request)
{
    struct list *list = t->is_else ? &t->failure : &t->success;
    Etcdserverpb__RequestOp *op = arena_alloc(&t->arena, sizeof(*op));

    etcdserverpb__request_op__init(op);
    op->request_case = (Etcdserverpb__RequestOp__RequestCase)request_case;
    /* This sets any member of the union, because all are pointers. */
    op->request_range = request;
    ARRAY_APPEND(list->ops, list->n, op);
}

/* range_init() that copies the bytes into the arena of t. On failure it stores
 * the error in t, and returns false. */
static bool keep_range(struct pawl_txn *t, struct range *r,
                       struct pawl_bytes key, struct pawl_bytes end,
                       bool prefix, bool from_key)
{

    if (!range_init(r, key, end, prefix, from_key)) {
        t->error = RANGE_ERROR;
        return false;
    }
    r->key.data = keep(t, bytes_to(r->key)).data;
    r->end.data = keep(t, bytes_to(r->end)).data;
    free(r->own);
    r->own = nullptr;
    return true;
}

void pawl_txn_get(struct pawl_txn *t, struct pawl_bytes key,
                  const struct pawl_get_options *options)
{
    struct pawl_get_options o;
    Etcdserverpb__RangeRequest m;
    struct range range;

    options_copy(&o, sizeof(o), options);
    if (keep_range(t, &range, key, o.end, o.prefix, o.from_key)) {
        m = build_get_request(&range, &o);
        add_op(t, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE,
               arena_copy(&t->arena, &m, sizeof(m)));
    }
}

void pawl_txn_put(struct pawl_txn *t, struct pawl_bytes key,
                  struct pawl_bytes value,
                  const struct pawl_put_options *options)
{
    struct pawl_put_options o;
    Etcdserverpb__PutRequest m;

    t->writes = true;
    options_copy(&o, sizeof(o), options);
    if (o.fence != nullptr) {
        t->error = FENCE_ERROR;
        return;
    }
    m = build_put_request(key, value, &o);
    m.key = keep(t, m.key);
    m.value = keep(t, m.value);
    add_op(t, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT,
           arena_copy(&t->arena, &m, sizeof(m)));
}

void pawl_txn_delete(struct pawl_txn *t, struct pawl_bytes key,
                     const struct pawl_delete_options *options)
{
    struct pawl_delete_options o;
    Etcdserverpb__DeleteRangeRequest m;
    struct range range;

    t->writes = true;
    options_copy(&o, sizeof(o), options);
    if (o.fence != nullptr) {
        t->error = FENCE_ERROR;
    } else if (range_lacks_all_keys(key, &o)) {
        t->error = ALL_KEYS_ERROR;
    } else if (keep_range(t, &range, key, o.end, o.prefix, o.from_key)) {
        m = build_delete_request(&range, &o);
        add_op(t, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE,
               arena_copy(&t->arena, &m, sizeof(m)));
    }
}

Etcdserverpb__TxnRequest build_txn_request(const struct pawl_txn *t)
{
    Etcdserverpb__TxnRequest m = ETCDSERVERPB__TXN_REQUEST__INIT;

    m.compare = t->compares;
    m.n_compare = t->n_compares;
    m.success = t->success.ops;
    m.n_success = t->success.n;
    m.failure = t->failure.ops;
    m.n_failure = t->failure.n;
    return m;
}

void pawl_txn_nest(struct pawl_txn *t, const struct pawl_txn *nested)
{
    Etcdserverpb__TxnRequest m = build_txn_request(nested), *copy;
    size_t size = protobuf_c_message_get_packed_size(&m.base);
    uint8_t *packed = mem_alloc(size + 1, 1);

    protobuf_c_message_pack(&m.base, packed);
    copy = etcdserverpb__txn_request__unpack(&t->arena.allocator, size, packed);
    free(packed);
    ASSERT(copy != nullptr);
    add_op(t, ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN, copy);
    t->writes |= nested->writes;
    t->error = t->error != nullptr ? t->error : nested->error;
}

void pawl_txn_else(struct pawl_txn *t)
{
    t->is_else = true;
}

/* ---- execution ----------------------------------------------------------- */

static struct pawl_txn_result *txn_result(void *result,
                                          const Etcdserverpb__TxnResponse *from)
{
    struct pawl_txn_result *to = result_part(&result, from, sizeof(*to));
    struct pawl_txn_response *responses =
        result_alloc(result, from->n_responses + 1, sizeof(*responses));

    to->succeeded = from->succeeded;
    to->responses = responses;
    to->n_responses = from->n_responses;
    for (size_t i = 0; i < from->n_responses; i++) {
        const Etcdserverpb__ResponseOp *op = from->responses[i];

        switch (op->response_case) {
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
            responses[i].get = convert_get_response(result, op->response_range);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
            responses[i].put = convert_put_response(result, op->response_put);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
            responses[i].deleted =
                convert_delete_response(result, op->response_delete_range);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN:
            responses[i].nested = txn_result(result, op->response_txn);
            break;
        default:
            break;
        }
    }
    return to;
}

void *txn_convert(const void *m)
{
    return txn_result(nullptr, m);
}

enum pawl_status pawl_txn_commit(struct pawl *p, const struct pawl_txn *t,
                                 const struct pawl_fence *fence,
                                 struct pawl_txn_result **result)
{
    Etcdserverpb__TxnRequest m = build_txn_request(t);
    struct request r = {
        ETCD_REQUEST("KV/Txn", &m, txn),
        .retry = t->writes ? RETRY_IF_NOT_APPLIED : RETRY_IDEMPOTENT,
        .convert = txn_convert,
    };

    result_give(nullptr, result);
    if (t->error != nullptr) {
        return pawl_fail(p, PAWL_INVALID, "%s", t->error);
    }
    return write_run(p, &r, fence, "/pawl.v1.KV/Txn", result);
}
