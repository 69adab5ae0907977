/*
 * txnreplay.c - builds the response of an earlier transaction again, for a
 * client that retries the request.
 *
 * A put adds one change to the revision, and a delete adds one for each key
 * that it deletes. So the request and a few numbers determine the moment at
 * which each operation ran, and the history has the key-value pairs of that
 * moment.
 */
#include "server/kv/txn.h"

#define OP(name) ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_##name
#define RESPONSE(name) ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_##name

typedef Etcdserverpb__ResponseOp response_op;

/* ---- the summary --------------------------------------------------------- */

/*
 * The output of txn_summarize(): the numbers from which the response can be
 * rebuilt.
 */
struct numbers {
    int64_t *list;
    size_t n, n_max;
};

static void add_number(struct numbers *numbers, int64_t number)
{
    if (numbers->n < numbers->n_max) {
        numbers->list[numbers->n] = number;
    }
    numbers->n++;
}

static void summarize(const Etcdserverpb__TxnResponse *rs,
                      struct numbers *numbers)
{
    add_number(numbers, rs->succeeded);
    for (size_t i = 0; i < rs->n_responses; i++) {
        const response_op *part = rs->responses[i];

        if (part->response_case == RESPONSE(DELETE_RANGE)) {
            add_number(numbers, part->response_delete_range->deleted);
        } else if (part->response_case == RESPONSE(TXN)) {
            summarize(part->response_txn, numbers);
        }
    }
}

size_t txn_summarize(const Etcdserverpb__TxnResponse *rs, int64_t *numbers,
                     size_t n_max)
{
    struct numbers all = {numbers, 0, n_max};

    summarize(rs, &all);
    return all.n;
}

/* ---- the response -------------------------------------------------------- */

/*
 * The state for rebuilding the response of a transaction for a duplicate
 * request.
 */
struct replay {
    const struct kv *kv;
    struct arena *arena;
    const struct txn_summary *summary;
    size_t n_taken;  /* numbers of the summary that were used */
    uint32_t n_subs; /* changes of the operations so far */

    /* Where the next deferred read is appended. */
    struct txn_deferred **deferred;

    bool is_compacted;
};

static int64_t take_number(struct replay *r)
{
    size_t i = r->n_taken++;

    return i < r->summary->n_numbers ? r->summary->numbers[i] : 0;
}

/* Returns the moment within the revision at which the next operation ran. */
static struct kv_read moment(const struct replay *r)
{
    return (struct kv_read){
        .revision = r->summary->revision_before + (r->n_subs > 0),
        .sub = r->n_subs > 0 ? r->n_subs : KV_WHOLE_REVISION,
    };
}

static Etcdserverpb__ResponseHeader *header(const struct replay *r,
                                            int64_t revision)
{
    Etcdserverpb__ResponseHeader *h = arena_alloc(r->arena, sizeof(*h));

    etcdserverpb__response_header__init(h);
    h->revision = revision;
    return h;
}

static void read_later(struct replay *r, const void *response,
                       struct kv_read read)
{
    struct txn_deferred *d = arena_alloc(r->arena, sizeof(*d));
    /* A point within a revision needs the pairs of the revision before. */
    int64_t oldest = read.revision - (read.sub != KV_WHOLE_REVISION);

    r->is_compacted = r->is_compacted || oldest < kv_compacted(r->kv);
    *d = (struct txn_deferred){.response = response, .read = read};
    *r->deferred = d;
    r->deferred = &d->next;
}

static void replay_range(struct replay *r, const Etcdserverpb__RangeRequest *rq,
                         response_op *part)
{
    Etcdserverpb__RangeResponse *rs = arena_alloc(r->arena, sizeof(*rs));
    struct kv_read read = moment(r);

    etcdserverpb__range_response__init(rs);
    part->response_case = RESPONSE(RANGE);
    part->response_range = rs;
    rs->header = header(r, read.revision);
    read.rq = rq;
    if (rq->revision > 0 && rq->revision < read.revision) {
        read.revision = rq->revision;
        read.sub = KV_WHOLE_REVISION;
    }
    read_later(r, rs, read);
}

static void replay_put(struct replay *r, const Etcdserverpb__PutRequest *rq,
                       response_op *part)
{
    Etcdserverpb__PutResponse *rs = arena_alloc(r->arena, sizeof(*rs));
    struct kv_read before = moment(r);

    etcdserverpb__put_response__init(rs);
    part->response_case = RESPONSE(PUT);
    part->response_put = rs;
    r->n_subs++;
    rs->header = header(r, moment(r).revision);
    if (rq->prev_kv) {
        txn_read_replaced(rq, r->arena, &before);
        read_later(r, rs, before);
    }
}

static void replay_delete(struct replay *r,
                          const Etcdserverpb__DeleteRangeRequest *rq,
                          response_op *part)
{
    Etcdserverpb__DeleteRangeResponse *rs = arena_alloc(r->arena, sizeof(*rs));
    struct kv_read before = moment(r);

    etcdserverpb__delete_range_response__init(rs);
    part->response_case = RESPONSE(DELETE_RANGE);
    part->response_delete_range = rs;
    rs->deleted = take_number(r);
    r->n_subs += (uint32_t)rs->deleted;
    rs->header = header(r, moment(r).revision);
    if (rq->prev_kv && rs->deleted > 0) {
        txn_read_deleted(rq, r->arena, &before);
        read_later(r, rs, before);
    }
}

static void replay_txn(struct replay *r, const Etcdserverpb__TxnRequest *rq,
                       Etcdserverpb__TxnResponse *rs)
{
    Etcdserverpb__RequestOp *const *ops;

    etcdserverpb__txn_response__init(rs);
    rs->succeeded = take_number(r) != 0;
    ops = rs->succeeded ? rq->success : rq->failure;
    rs->n_responses = rs->succeeded ? rq->n_success : rq->n_failure;
    rs->responses =
        arena_alloc(r->arena, rs->n_responses * sizeof(rs->responses[0]));
    for (size_t i = 0; i < rs->n_responses; i++) {
        response_op *part = arena_alloc(r->arena, sizeof(*part));

        etcdserverpb__response_op__init(part);
        rs->responses[i] = part;
        if (ops[i]->request_case == OP(RANGE)) {
            replay_range(r, ops[i]->request_range, part);
        } else if (ops[i]->request_case == OP(PUT)) {
            replay_put(r, ops[i]->request_put, part);
        } else if (ops[i]->request_case == OP(DELETE_RANGE)) {
            replay_delete(r, ops[i]->request_delete_range, part);
        } else if (ops[i]->request_case == OP(TXN)) {
            part->response_case = RESPONSE(TXN);
            part->response_txn = arena_alloc(r->arena, sizeof(*rs));
            replay_txn(r, ops[i]->request_txn, part->response_txn);
            part->response_txn->header = header(r, 0);
        }
    }
}

enum status txn_replay(const struct kv *kv, const Etcdserverpb__TxnRequest *rq,
                       const struct txn_summary *summary, struct arena *arena,
                       struct txn_result *out)
{
    struct replay r = {
        .kv = kv,
        .arena = arena,
        .summary = summary,
        .deferred = &out->deferred,
    };

    *out = (struct txn_result){};
    replay_txn(&r, rq, &out->response);
    /*
     * Check that the summary fits the request, because a client can send a
     * different request with the same hash.
     */
    if (r.n_taken != summary->n_numbers ||
        moment(&r).revision != summary->revision_after) {
        return ST_SEQUENCE_REUSED;
    }
    return r.is_compacted ? ST_COMPACTED : ST_OK;
}
