/*
 * known.c - the known differences, and the comparison of all other fields.
 */
#include "tests/e2e/differential/known.h"

#include <stdlib.h>
#include <string.h>

#define SERVER_CHOSEN_MIN 100 /* lease ids above it are the server's choice */
#define TTL_PASSED_MAX_S 500

static bool is_call(const struct exchange *x, const char *method)
{
    return strcmp(strrchr(x->path, '/') + 1, method) == 0;
}

/* ---- fields that are never compared -------------------------------------- */

static int compare_ids(const void *a, const void *b)
{
    const Etcdserverpb__LeaseStatus *const *x = a, *const *y = b;

    return ((*x)->id > (*y)->id) - ((*x)->id < (*y)->id);
}

static void clear_server_ids(Etcdserverpb__LeaseLeasesResponse *rs)
{
    for (size_t i = 0; i < rs->n_leases; i++) {
        if (rs->leases[i]->id >= SERVER_CHOSEN_MIN) {
            rs->leases[i]->id = SERVER_CHOSEN_MIN;
        }
    }
    if (rs->n_leases > 0) {
        qsort(rs->leases, rs->n_leases, sizeof(rs->leases[0]), compare_ids);
    }
}

static int compare_keys(const void *a, const void *b)
{
    const ProtobufCBinaryData *x = a, *y = b;

    return slice_compare((struct slice){x->data, x->len},
                         (struct slice){y->data, y->len});
}

static void clear_remaining_time(Etcdserverpb__LeaseTimeToLiveResponse *rs)
{
    if (rs->ttl <= rs->grantedttl &&
        rs->ttl >= rs->grantedttl - TTL_PASSED_MAX_S) {
        rs->ttl = rs->grantedttl;
    }
    if (rs->n_keys > 0) {
        qsort(rs->keys, rs->n_keys, sizeof(rs->keys[0]), compare_keys);
    }
}

/* The header is the first field of every response. */
static void clear_header(ProtobufCMessage *m)
{
    Etcdserverpb__ResponseHeader *h = ((Etcdserverpb__PutResponse *)m)->header;

    if (h != nullptr) {
        h->cluster_id = h->member_id = h->raft_term = 0;
    }
}

static void clear_ids_and_times(const struct exchange *x, ProtobufCMessage *m)
{
    if (is_call(x, "RangeStream")) {
        m = &((Etcdserverpb__RangeStreamResponse *)m)->range_response->base;
    }
    clear_header(m);
    if (is_call(x, "LeaseGrant")) {
        Etcdserverpb__LeaseGrantResponse *rs = (void *)m;

        rs->id = rs->id >= SERVER_CHOSEN_MIN ? SERVER_CHOSEN_MIN : rs->id;
    } else if (is_call(x, "LeaseLeases")) {
        clear_server_ids((void *)m);
    } else if (is_call(x, "LeaseTimeToLive")) {
        clear_remaining_time((void *)m);
    } else if (is_call(x, "HashKV")) {
        ((Etcdserverpb__HashKVResponse *)m)->hash = 0; /* of other bytes */
    }
}

/* ---- known differences --------------------------------------------------- */

struct difference {
    int since, until; /* versions of etcd: 307 is 3.7; 0: any */
    const char *what, *reason;
    enum known id;
    /*
     * A KNOWN_RESPONSE has either tolerates() or remove(). tolerates() returns
     * true if the responses count as equal.
     */
    bool (*tolerates)(const struct exchange *x);
    /* Remove the difference from both responses, in a transaction, too. */
    void (*remove)(const Etcdserverpb__RangeRequest *rq,
                   Etcdserverpb__RangeResponse *rs);
};

static bool is_hash_of_compaction(const struct exchange *x)
{
    const struct answer *pawl = &x->answers[PAWL], *etcd = &x->answers[ETCD];
    const Etcdserverpb__HashKVResponse *ours = (const void *)pawl->any;
    const Etcdserverpb__HashKVResponse *theirs = (const void *)etcd->any;

    return is_call(x, "HashKV") && etcd->code == GRPC_OK &&
           (pawl->code == GRPC_OK
                ? theirs->compact_revision < ours->compact_revision
                : strcmp(pawl->text, status_text(ST_COMPACTED)) == 0);
}

/*
 * True if the request failed because of the store's state, and not because it
 * is invalid.
 */
static bool is_rejected_by_state(const struct answer *a)
{
    static const enum status of_state[] = {ST_KEY_NOT_FOUND, ST_LEASE_NOT_FOUND,
                                           ST_FUTURE_REVISION, ST_COMPACTED};

    for (size_t i = 0; i < ARRAY_LENGTH(of_state); i++) {
        if (strcmp(a->text, status_text(of_state[i])) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_other_rejection(const struct exchange *x)
{
    return is_call(x, "Txn") && is_rejected_by_state(&x->answers[PAWL]) &&
           is_rejected_by_state(&x->answers[ETCD]);
}

static bool is_old_hash(const struct exchange *x)
{
    const struct answer *pawl = &x->answers[PAWL], *etcd = &x->answers[ETCD];
    const Etcdserverpb__HashKVResponse *ours = (const void *)pawl->any;

    return is_call(x, "HashKV") && pawl->code == GRPC_OK &&
           (etcd->code == GRPC_OK ||
            ours->hash_revision == ours->compact_revision);
}

/* etcd's first piece has ten pairs. */
static bool is_long_stream_with_target(const struct exchange *x)
{
    const Etcdserverpb__RangeStreamResponse *ours =
        (const void *)x->answers[PAWL].any;

    return is_call(x, "RangeStream") &&
           ((const Etcdserverpb__RangeRequest *)x->request)->sort_target != 0 &&
           x->answers[PAWL].code == GRPC_OK &&
           x->answers[ETCD].code == GRPC_OK &&
           (ours->range_response->count > 10 || ours->range_response->more);
}

static void remove_leases(const Etcdserverpb__RangeRequest *rq,
                          Etcdserverpb__RangeResponse *rs)
{
    for (size_t i = 0; i < rs->n_kvs && rq->keys_only; i++) {
        rs->kvs[i]->lease = 0;
    }
}

static int compare_pairs(const void *a, const void *b)
{
    const Mvccpb__KeyValue *const *x = a, *const *y = b;

    return compare_keys(&(*x)->key, &(*y)->key);
}

/* etcd's sort is stable only for up to 12 pairs. */
static void remove_order(const Etcdserverpb__RangeRequest *rq,
                         Etcdserverpb__RangeResponse *rs)
{
    if (rq->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY ||
        rs->count <= 12) {
        return;
    }
    if (rs->n_kvs > 0) {
        qsort(rs->kvs, rs->n_kvs, sizeof(rs->kvs[0]), compare_pairs);
    }
    while (rs->more && rs->n_kvs > 0) { /* maybe others: the limit was later */
        mvccpb__key_value__free_unpacked(rs->kvs[--rs->n_kvs], nullptr);
    }
}

static const struct difference differences[] = {
    {.since = 307,
     .what = "the leases of pairs that are read with keys_only",
     .reason = "etcd leaves them out since 3.7, and some clients need them",
     .remove = remove_leases},
    {.what = "the order of pairs that are equal in what they are sorted by",
     .reason = "etcd's sort is not stable; pawl's is, so pages fit together",
     .remove = remove_order},
    {.since = 307,
     .what = "RangeStream with a sort target and without a sort order, of more "
             "than ten pairs or than the limit",
     .reason =
         "etcd sorts each piece by itself, and continues and counts after "
         "its last key, so it repeats or misses pairs; pawl responds as to "
         "Range",
     .tolerates = is_long_stream_with_target},
    {.since = 306,
     .what = "HashKV of a revision that was compacted",
     .reason = "etcd keeps the hashes of its last ten compactions and returns "
               "them, with the compact revision before",
     .tolerates = is_hash_of_compaction},
    {.until = 305,
     .what = "which error a transaction gets, if several operations fail",
     .reason = "etcd 3.4 checks puts before ranges, and keys before leases",
     .tolerates = is_other_rejection},
    {.until = 305,
     .what = "HashKV of just the compacted revision, and hash_revision",
     .reason = "new in etcd 3.6",
     .tolerates = is_old_hash},

    {.what = "more than 4096 operations at all levels of a transaction",
     .reason = "pawl refuses them, see --max-txn-ops; etcd has no such limit",
     .id = KNOWN_LIMIT},
    {.what = "a put with ignore_value or ignore_lease, in one transaction with "
             "a delete without an end that has deleted its key",
     .reason = "it ends etcd's process; pawl puts an empty value and no lease",
     .id = KNOWN_PUT_AFTER_DELETE},
    {.what = "a compaction at the revision of a transaction that has deleted a "
             "key with a delete without an end, and has put it again",
     .reason = "etcd 3.7.4 loses the value, and the next read of the key ends "
               "its process; pawl keeps the value",
     .id = KNOWN_PUT_AFTER_DELETE},
    {.until = 305,
     .what = "a sort order or target that does not exist",
     .reason = "etcd 3.4 ignores an order, and a target ends its process",
     .id = KNOWN_SORT_OPTION},
    {.until = 305,
     .what = "a watch with a negative start revision",
     .reason = "rejected since etcd 3.4.38; canceled later before that",
     .id = KNOWN_NEGATIVE_START},
    {.until = 305,
     .what = "a delete at just the compacted revision, in a watch from there",
     .reason = "etcd keeps it since 3.4.34",
     .id = KNOWN_COMPACTED_DELETE},
    {.until = 305,
     .what = "responses to progress requests",
     .reason = "until 3.4.25, etcd sends them also without watches, and before "
               "all events were delivered",
     .id = KNOWN_PROGRESS},
};

static bool applies(const struct difference *d, int etcd_version)
{
    return etcd_version >= d->since &&
           (d->until == 0 || etcd_version <= d->until);
}

bool is_known(enum known id, int etcd_version)
{
    for (size_t i = 0; i < ARRAY_LENGTH(differences); i++) {
        if (differences[i].id == id && applies(&differences[i], etcd_version)) {
            return true;
        }
    }
    return false;
}

static void edit_txn(const struct difference *d,
                     const Etcdserverpb__TxnRequest *rq,
                     Etcdserverpb__TxnResponse *rs)
{
    Etcdserverpb__RequestOp *const *ops =
        rs->succeeded ? rq->success : rq->failure;

    for (size_t i = 0; i < rs->n_responses; i++) {
        if (ops[i]->request_case == 1) {
            d->remove(ops[i]->request_range, rs->responses[i]->response_range);
        } else if (ops[i]->request_case == 4) {
            edit_txn(d, ops[i]->request_txn, rs->responses[i]->response_txn);
        }
    }
}

static void edit(const struct difference *d, const struct exchange *x)
{
    for (int i = 0; i < BOTH && x->answers[i].code == GRPC_OK; i++) {
        ProtobufCMessage *m = x->answers[i].any;

        if (is_call(x, "Txn")) {
            edit_txn(d, (const void *)x->request, (void *)m);
        } else if (is_call(x, "Range")) {
            d->remove((const void *)x->request, (void *)m);
        } else if (is_call(x, "RangeStream")) {
            d->remove((const void *)x->request,
                      ((Etcdserverpb__RangeStreamResponse *)m)->range_response);
        }
    }
}

static bool is_tolerated(const struct exchange *x, int etcd_version)
{
    for (size_t i = 0; i < ARRAY_LENGTH(differences); i++) {
        const struct difference *d = &differences[i];

        if (!applies(d, etcd_version)) {
            continue;
        }
        if (d->tolerates != nullptr && d->tolerates(x)) {
            return true;
        }
        if (d->remove != nullptr) {
            edit(d, x);
        }
    }
    return false;
}

/* ---- comparing ----------------------------------------------------------- */

bool messages_are_equal(const ProtobufCMessage *a, const ProtobufCMessage *b)
{
    size_t size = protobuf_c_message_get_packed_size(a);
    uint8_t *packed;
    bool same;

    if (size != protobuf_c_message_get_packed_size(b)) {
        return false;
    }
    packed = mem_alloc(2 * size + 1, 1);
    protobuf_c_message_pack(a, packed);
    protobuf_c_message_pack(b, packed + size);
    same = memcmp(packed, packed + size, size) == 0;
    free(packed);
    return same;
}

/* libpawl's text ends with details that etcd's clients do not see. */
static bool is_same_text(const char *pawl, const char *etcd)
{
    size_t n = strlen(etcd);

    return strncmp(pawl, etcd, n) == 0 &&
           (pawl[n] == '\0' || strncmp(pawl + n, ": ", 2) == 0);
}

bool exchange_is_same(struct exchange *x, int etcd_version)
{
    struct answer *pawl = &x->answers[PAWL], *etcd = &x->answers[ETCD];

    for (int i = 0; i < BOTH; i++) {
        if (x->answers[i].code == GRPC_OK) {
            clear_ids_and_times(x, x->answers[i].any);
        }
    }
    if (is_tolerated(x, etcd_version)) {
        return true;
    }
    if (pawl->code != GRPC_OK || etcd->code != GRPC_OK) {
        return pawl->code == etcd->code && is_same_text(pawl->text, etcd->text);
    }
    return messages_are_equal(pawl->any, etcd->any);
}
