/*
 * choose.c - random requests of the KV, Lease and Watch services.
 */
#include "tests/e2e/differential/choose.h"

#include <stdio.h>
#include <string.h>

#include "tests/e2e/differential/known.h"

#define DEPTH_MAX 3 /* of transactions in transactions */

size_t choose_below(struct choice *c, size_t n)
{
    return random_below(&c->random, n);
}

bool choose_one_in(struct choice *c, size_t n)
{
    return choose_below(c, n) == 0;
}

/* ---- keys, revisions, leases --------------------------------------------- */

static ProtobufCBinaryData text(struct choice *c, const char *s)
{
    size_t size = strlen(s);

    return (ProtobufCBinaryData){size, arena_copy(&c->arena, s, size)};
}

static ProtobufCBinaryData some_key(struct choice *c)
{
    char key[8] = "";

    if (!choose_one_in(c, 60)) {
        snprintf(key, sizeof(key), "%c%c", (int)('a' + choose_below(c, 14)),
                 choose_one_in(c, 3) ? '0' : '\0');
    }
    return text(c, key);
}

static ProtobufCBinaryData some_end(struct choice *c)
{
    if (c->deletes_to_end && choose_one_in(c, 4)) {
        return (ProtobufCBinaryData){1, arena_alloc(&c->arena, 1)};
    }
    return choose_one_in(c, 3) ? some_key(c) : text(c, "");
}

/*
 * Draw a revision, from compacted ones before the sequence up to future ones.
 */
static int64_t some_revision(struct choice *c)
{
    int64_t before = choose_one_in(c, 6) ? 3 : 0;
    int64_t after = choose_one_in(c, 6) ? 2 : 0;

    return c->first - before +
           (int64_t)choose_below(
               c, (size_t)(c->now - c->first + before + after + 1));
}

static int64_t some_lease(struct choice *c)
{
    static const int64_t leases[] = {7, 8, -5, 9};

    return leases[choose_below(c, choose_one_in(c, 10) ? 4 : 2)];
}

/* ---- KV ------------------------------------------------------------------ */

static void sort_and_filter(struct choice *c, Etcdserverpb__RangeRequest *rq)
{
    size_t n_invalid =
        !is_known(KNOWN_SORT_OPTION, c->etcd_version) && choose_one_in(c, 30);

    if (choose_one_in(c, 3)) {
        rq->sort_order = (unsigned)choose_below(c, 3 + n_invalid);
        rq->sort_target = (unsigned)choose_below(c, 5 + n_invalid);
    }
    if (choose_one_in(c, 6)) {
        int64_t *const filters[] = {
            &rq->min_mod_revision, &rq->max_mod_revision,
            &rq->min_create_revision, &rq->max_create_revision};

        *filters[choose_below(c, 4)] = some_revision(c);
        *filters[choose_below(c, 4)] = some_revision(c);
    }
}

static Etcdserverpb__RangeRequest *some_range(struct choice *c)
{
    Etcdserverpb__RangeRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__range_request__init(rq);
    rq->key = some_key(c);
    rq->range_end = some_end(c);
    if (choose_one_in(c, 4)) {
        rq->revision = some_revision(c);
    } else if (choose_one_in(c, 30)) {
        rq->revision = -1;
    }
    if (choose_one_in(c, 3)) {
        rq->limit = (int64_t)choose_below(c, 6) - 1;
    }
    rq->keys_only = choose_one_in(c, 5);
    rq->count_only = choose_one_in(c, 8);
    rq->serializable = choose_one_in(c, 4);
    sort_and_filter(c, rq);
    return rq;
}

/* If the sequence has large values, most are above 512 bytes, and so can be
 * cold. */
static const char *value_of(struct choice *c, size_t number)
{
    int width = c->has_large_values && number % 4 != 0 ? 600 : 1;

    return arena_printf(&c->arena, "%-*zu", width, number);
}

static Etcdserverpb__PutRequest *some_put(struct choice *c)
{
    Etcdserverpb__PutRequest *rq = arena_alloc(&c->arena, sizeof(*rq));
    const char *value = value_of(c, choose_below(c, 20));

    etcdserverpb__put_request__init(rq);
    rq->key = some_key(c);
    rq->prev_kv = choose_one_in(c, 3);
    rq->ignore_value = !c->deletes_to_end && choose_one_in(c, 8);
    rq->ignore_lease = !c->deletes_to_end && choose_one_in(c, 8);
    rq->value = text(c, rq->ignore_value && !choose_one_in(c, 20) ? "" : value);
    if (choose_one_in(c, 5) && (!rq->ignore_lease || choose_one_in(c, 20))) {
        rq->lease = some_lease(c);
    }
    return rq;
}

static uint64_t bit_of(int64_t revision)
{
    return UINT64_C(1) << ((uint64_t)revision % 64);
}

static Etcdserverpb__DeleteRangeRequest *some_delete(struct choice *c)
{
    Etcdserverpb__DeleteRangeRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__delete_range_request__init(rq);
    rq->key = some_key(c);
    if (choose_one_in(c, 4)) {
        rq->range_end = some_end(c);
    }
    if (rq->range_end.len == 1 && rq->range_end.data[0] == 0) {
        c->endless_deletes |= bit_of(c->now + 1);
    }
    rq->prev_kv = choose_one_in(c, 2);
    return rq;
}

static Etcdserverpb__Compare *some_compare(struct choice *c)
{
    Etcdserverpb__Compare *cmp = arena_alloc(&c->arena, sizeof(*cmp));

    etcdserverpb__compare__init(cmp);
    cmp->result = (unsigned)choose_below(c, 4);
    cmp->target = (unsigned)choose_below(c, 5);
    cmp->key = some_key(c);
    if (choose_one_in(c, 4)) {
        cmp->range_end = some_end(c);
    }
    if (cmp->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE) {
        cmp->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
        cmp->value = text(c, choose_one_in(c, 2) ? value_of(c, 5) : "");
        return cmp;
    }
    /*
     * These are the field numbers of the union: version 4, create_revision 5,
     * mod_revision 6, value 7, lease 8.
     */
    cmp->target_union_case = (unsigned[]){4, 5, 6, 7, 8}[cmp->target];
    if (choose_one_in(c, 10)) { /* of another target */
        cmp->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
    }
    cmp->version =
        choose_one_in(c, 2) ? some_revision(c) : (int64_t)choose_below(c, 9);
    return cmp;
}

static Etcdserverpb__TxnRequest *some_txn(struct choice *c, int depth);

static Etcdserverpb__RequestOp *some_op(struct choice *c, int depth)
{
    Etcdserverpb__RequestOp *op = arena_alloc(&c->arena, sizeof(*op));
    size_t kind = choose_below(c, depth > 0 ? 8 : 7);

    etcdserverpb__request_op__init(op);
    if (kind < 3) {
        op->request_case = 1;
        op->request_range = some_range(c);
    } else if (kind < 5) {
        op->request_case = 2;
        op->request_put = some_put(c);
    } else if (kind < 7) {
        op->request_case = choose_one_in(c, 200) ? 0 : 3;
        op->request_delete_range = some_delete(c);
    } else {
        op->request_case = 4;
        op->request_txn = some_txn(c, depth - 1);
    }
    return op;
}

static size_t some_ops(struct choice *c, Etcdserverpb__RequestOp ***list,
                       int depth)
{
    size_t n = choose_one_in(c, 200) ? 129 : choose_below(c, 4);

    *list = arena_alloc(&c->arena, (n + 1) * sizeof(**list));
    for (size_t i = 0; i < n; i++) {
        (*list)[i] = some_op(c, depth);
    }
    return n;
}

static Etcdserverpb__TxnRequest *some_txn(struct choice *c, int depth)
{
    Etcdserverpb__TxnRequest *t = arena_alloc(&c->arena, sizeof(*t));

    etcdserverpb__txn_request__init(t);
    t->n_compare = choose_below(c, 3);
    t->compare = arena_alloc(&c->arena, 3 * sizeof(t->compare[0]));
    for (size_t i = 0; i < t->n_compare; i++) {
        t->compare[i] = some_compare(c);
    }
    t->n_success = some_ops(c, &t->success, depth);
    t->n_failure = some_ops(c, &t->failure, depth);
    return t;
}

static Etcdserverpb__CompactionRequest *some_compaction(struct choice *c)
{
    Etcdserverpb__CompactionRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__compaction_request__init(rq);
    rq->revision = some_revision(c);
    while ((c->endless_deletes & bit_of(rq->revision)) != 0) {
        rq->revision++;
    }
    rq->physical = choose_one_in(c, 2);
    return rq;
}

static Etcdserverpb__HashKVRequest *some_hash(struct choice *c)
{
    Etcdserverpb__HashKVRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__hash_kvrequest__init(rq);
    rq->revision = choose_one_in(c, 3) ? 0 : some_revision(c);
    return rq;
}

/* ---- leases -------------------------------------------------------------- */

/* None of these leases expires within a sequence. */
static Etcdserverpb__LeaseGrantRequest *some_grant(struct choice *c)
{
    static const int64_t ttl_s[] = {600, 3600, 9000000000, 9000000001};
    Etcdserverpb__LeaseGrantRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__lease_grant_request__init(rq);
    rq->id = choose_one_in(c, 8) ? 0 : some_lease(c);
    rq->ttl = ttl_s[choose_below(c, choose_one_in(c, 4) ? 4 : 2)];
    return rq;
}

static Etcdserverpb__LeaseRevokeRequest *some_revoke(struct choice *c)
{
    Etcdserverpb__LeaseRevokeRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__lease_revoke_request__init(rq);
    rq->id = some_lease(c);
    return rq;
}

static Etcdserverpb__LeaseKeepAliveRequest *some_keepalive(struct choice *c)
{
    Etcdserverpb__LeaseKeepAliveRequest *rq =
        arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__lease_keep_alive_request__init(rq);
    rq->id = some_lease(c);
    return rq;
}

static Etcdserverpb__LeaseTimeToLiveRequest *some_time_to_live(struct choice *c)
{
    Etcdserverpb__LeaseTimeToLiveRequest *rq =
        arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__lease_time_to_live_request__init(rq);
    rq->id = some_lease(c);
    rq->keys = !choose_one_in(c, 4);
    return rq;
}

static Etcdserverpb__LeaseLeasesRequest *list_leases(struct choice *c)
{
    Etcdserverpb__LeaseLeasesRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__lease_leases_request__init(rq);
    return rq;
}

/* ---- any of them --------------------------------------------------------- */

#define CALL(method, request, response)                                        \
    (struct chosen)                                                            \
    {                                                                          \
        "/etcdserverpb." method, &(request)->base,                             \
            &etcdserverpb__##response##_response__descriptor                   \
    }

static struct chosen choose_lease_call(struct choice *c)
{
    switch (choose_below(c, 5)) {
    case 0:
        return CALL("Lease/LeaseGrant", some_grant(c), lease_grant);
    case 1:
        return CALL("Lease/LeaseRevoke", some_revoke(c), lease_revoke);
    case 2:
        return CALL("Lease/LeaseKeepAlive", some_keepalive(c),
                    lease_keep_alive);
    case 3:
        return CALL("Lease/LeaseLeases", list_leases(c), lease_leases);
    default:
        return CALL("Lease/LeaseTimeToLive", some_time_to_live(c),
                    lease_time_to_live);
    }
}

struct chosen choose_call(struct choice *c)
{
    c->deletes_to_end = choose_one_in(c, 2);
    switch (choose_below(c, 20)) {
    case 0:
        if (c->etcd_version >= 307) {
            return CALL("KV/RangeStream", some_range(c), range_stream);
        }
        return CALL("KV/Range", some_range(c), range);
    case 1:
    case 2:
        return CALL("KV/Range", some_range(c), range);
    case 3:
    case 4:
    case 5:
        return CALL("KV/Put", some_put(c), put);
    case 6:
        return CALL("KV/DeleteRange", some_delete(c), delete_range);
    case 7:
        return CALL("KV/Compact", some_compaction(c), compaction);
    case 8:
        return (struct chosen){"/etcdserverpb.Maintenance/HashKV",
                               &some_hash(c)->base,
                               &etcdserverpb__hash_kvresponse__descriptor};
    case 9:
    case 10:
    case 11:
        return choose_lease_call(c);
    default:
        return CALL("KV/Txn", some_txn(c, DEPTH_MAX), txn);
    }
}

/* ---- watches ------------------------------------------------------------- */

Etcdserverpb__WatchCreateRequest *choose_watch(struct choice *c)
{
    static const int64_t ids[] = {5, 6, -2, 1};
    Etcdserverpb__WatchCreateRequest *rq = arena_alloc(&c->arena, sizeof(*rq));

    etcdserverpb__watch_create_request__init(rq);
    c->deletes_to_end = true; /* watches to the end, too */
    rq->key = some_key(c);
    rq->range_end = some_end(c);
    if (choose_one_in(c, 2)) {
        rq->start_revision = some_revision(c);
    } else if (choose_one_in(c, 20) &&
               !is_known(KNOWN_NEGATIVE_START, c->etcd_version)) {
        rq->start_revision = -1;
    }
    if (rq->start_revision == c->compacted &&
        is_known(KNOWN_COMPACTED_DELETE, c->etcd_version)) {
        rq->start_revision++;
    }
    rq->prev_kv = choose_one_in(c, 2);
    rq->progress_notify = choose_one_in(c, 2);
    rq->fragment = choose_one_in(c, 2);
    if (choose_one_in(c, 3)) {
        rq->watch_id = ids[choose_below(c, 4)];
    }
    rq->filters = arena_alloc(&c->arena, 2 * sizeof(rq->filters[0]));
    while (rq->n_filters < 2 && choose_one_in(c, 4)) {
        rq->filters[rq->n_filters++] = (unsigned)choose_below(c, 2);
    }
    if (rq->n_filters == 2) {
        rq->start_revision = 0; /* without events, nothing would show when it
                                   has caught up */
    }
    return rq;
}
