/*
 * kv.c - keys: get, put, delete.
 */
#include "client/c/internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- get ----------------------------------------------------------------- */

struct pawl_get_result *
convert_get_response(void *result, const Etcdserverpb__RangeResponse *from)
{
    struct pawl_get_result *to = result_part(&result, from, sizeof(*to));

    to->kvs = kvs_from(result, from->kvs, from->n_kvs);
    to->n_kvs = from->n_kvs;
    to->count = from->count;
    to->more = from->more;
    return to;
}

static void *get_convert(const void *m)
{
    return convert_get_response(nullptr, m);
}

Etcdserverpb__RangeRequest build_get_request(const struct range *range,
                                             const struct pawl_get_options *o)
{
    Etcdserverpb__RangeRequest m = ETCDSERVERPB__RANGE_REQUEST__INIT;

    m.key = bytes_to(range->key);
    m.range_end = bytes_to(range->end);
    m.limit = o->limit;
    m.revision = o->revision;
    m.sort_order = (Etcdserverpb__RangeRequest__SortOrder)o->order;
    m.sort_target = (Etcdserverpb__RangeRequest__SortTarget)o->sort_by;
    m.serializable = o->serializable;
    m.keys_only = o->keys_only;
    m.count_only = o->count_only;
    m.min_mod_revision = o->min_mod_revision;
    m.max_mod_revision = o->max_mod_revision;
    m.min_create_revision = o->min_create_revision;
    m.max_create_revision = o->max_create_revision;
    return m;
}

/* The metadata pawl-min-revision, with the memory of its value. */
struct min_revision {
    struct rpc_metadata item;
    char text[24];
};

/*
 * Adds the minimum revision of the options to r; m is its memory. With this
 * metadata, pawld responds without asking the leader. An etcd server ignores
 * it, so the read must stay linearizable to be fresh enough there.
 */
static void set_min_revision(const struct pawl *p,
                             const struct pawl_get_options *o,
                             struct min_revision *m, struct request *r)
{
    int64_t revision = o->monotonic ? p->shared->revision : 0;

    if (o->monotonic || o->min_revision != 0) {
        snprintf(m->text, sizeof(m->text), "%" PRId64,
                 MAX(revision, o->min_revision));
        m->item = (struct rpc_metadata){"pawl-min-revision",
                                        slice_from(pawl_text(m->text))};
        r->metadata = &m->item;
        r->n_metadata = 1;
    }
}

enum pawl_status pawl_get(struct pawl *p, struct pawl_bytes key,
                          const struct pawl_get_options *options,
                          struct pawl_get_result **result)
{
    struct pawl_get_options o;
    struct range range;
    Etcdserverpb__RangeRequest m;
    struct min_revision metadata;
    enum pawl_status st;
    struct request r = {
        ETCD_REQUEST("KV/Range", &m, range),
        .retry = RETRY_IDEMPOTENT,
        .convert = get_convert,
    };

    result_give(nullptr, result);
    options_copy(&o, sizeof(o), options);
    if (!range_init(&range, key, o.end, o.prefix, o.from_key)) {
        return pawl_fail(p, PAWL_INVALID, RANGE_ERROR);
    }
    m = build_get_request(&range, &o);
    set_min_revision(p, &o, &metadata, &r);
    st = call_run_into(p, &r, result);
    free(range.own);
    return st;
}

struct stream {
    struct pawl *p;
    struct request request;
    bool (*on_piece)(void *context, const struct pawl_get_result *piece);
    void *context;
    bool is_stopped; /* on_piece() has returned false */
};

static bool take_piece(void *context, const ProtobufCMessage *m)
{
    struct stream *s = context;
    const Etcdserverpb__RangeResponse *from =
        ((const Etcdserverpb__RangeStreamResponse *)m)->range_response;

    if (from != nullptr) {
        struct pawl_get_result *piece = get_convert(&from->base);

        /*
         * Do not retry from now on. Only the last piece has the revision, so
         * another server could not continue the range.
         */
        s->request.no_retry = true;
        (void)pawl_record_header(s->p, piece->header);
        s->is_stopped = !s->on_piece(s->context, piece);
        pawl_free(piece);
    }
    return !s->is_stopped;
}

enum pawl_status pawl_get_stream(
    struct pawl *p, struct pawl_bytes key,
    const struct pawl_get_options *options,
    bool (*on_piece)(void *context, const struct pawl_get_result *piece),
    void *context)
{
    struct stream s = {.p = p, .on_piece = on_piece, .context = context};
    struct min_revision metadata;
    struct pawl_get_options o;
    struct range range;
    Etcdserverpb__RangeRequest m;
    enum pawl_status st;

    options_copy(&o, sizeof(o), options);
    if (!range_init(&range, key, o.end, o.prefix, o.from_key)) {
        return pawl_fail(p, PAWL_INVALID, RANGE_ERROR);
    }
    m = build_get_request(&range, &o);
    s.request = (struct request){
        ETCD_REQUEST("KV/RangeStream", &m, range_stream),
        .retry = RETRY_IDEMPOTENT,
        .may_block = true,
        .timeout_ms = NO_DEADLINE,
        .attempts_max = (unsigned)p->endpoints.n,
        .take = take_piece,
        .context = &s,
    };
    set_min_revision(p, &o, &metadata, &s.request);
    st = call_run(p, &s.request).status;
    free(range.own);
    return s.is_stopped ? PAWL_OK : st;
}

/* ---- the fence ----------------------------------------------------------- */

/*
 * A fenced write goes to pawl.v1.KV, which an etcd server does not have. With
 * etcdserverpb.KV, an etcd server would ignore the fence and write. A write
 * with a sequence number goes there for the same reason.
 */
enum pawl_status write_run(struct pawl *p, struct request *r,
                           const struct pawl_fence *fence,
                           const char *fenced_path, void *result)
{
    struct rpc_metadata metadata[] = {{.name = "pawl-fence-key-bin"},
                                      {.name = "pawl-fence-token"}};
    char token[24];
    struct reply reply;

    if (fence != nullptr) {
        snprintf(token, sizeof(token), "%" PRId64, fence->token);
        metadata[0].value = slice_from(fence->key);
        metadata[1].value = slice_from(pawl_text(token));
        r->path = fenced_path;
        r->metadata = metadata;
        r->n_metadata = ARRAY_LENGTH(metadata);
    } else {
        r->sequenced_path = fenced_path;
    }
    r->sequence = r->retry == RETRY_IDEMPOTENT ? SEQUENCE_NONE : SEQUENCE_OPEN;
    reply = call_run(p, r);
    result_give(reply.result, result);
    if (fence != nullptr && reply.status == PAWL_UNSUPPORTED) {
        return pawl_fail(p, reply.status,
                         "nothing was written: this server does not support "
                         "fencing tokens; fenced writes require pawld");
    }
    return reply.status;
}

/* ---- put ----------------------------------------------------------------- */

struct pawl_put_result *
convert_put_response(void *result, const Etcdserverpb__PutResponse *from)
{
    struct pawl_put_result *to = result_part(&result, from, sizeof(*to));

    to->prev_kv = kv_or_null(result, from->prev_kv);
    return to;
}

static void *put_convert(const void *m)
{
    return convert_put_response(nullptr, m);
}

Etcdserverpb__PutRequest build_put_request(struct pawl_bytes key,
                                           struct pawl_bytes value,
                                           const struct pawl_put_options *o)
{
    Etcdserverpb__PutRequest m = ETCDSERVERPB__PUT_REQUEST__INIT;

    m.key = bytes_to(key);
    m.value = bytes_to(value);
    m.lease = o->lease;
    m.prev_kv = o->prev_kv;
    m.ignore_value = o->ignore_value;
    m.ignore_lease = o->ignore_lease;
    return m;
}

enum pawl_status pawl_put(struct pawl *p, struct pawl_bytes key,
                          struct pawl_bytes value,
                          const struct pawl_put_options *options,
                          struct pawl_put_result **result)
{
    Etcdserverpb__PutRequest m;
    struct pawl_put_options o;
    struct request r = {
        ETCD_REQUEST("KV/Put", &m, put),
        .retry = RETRY_IF_NOT_APPLIED,
        .convert = put_convert,
    };

    options_copy(&o, sizeof(o), options);
    m = build_put_request(key, value, &o);
    return write_run(p, &r, o.fence, "/pawl.v1.KV/Put", result);
}

enum pawl_status pawl_put_with_ttl(struct pawl *p, struct pawl_bytes key,
                                   struct pawl_bytes value, int64_t ttl_s,
                                   const struct pawl_put_options *options,
                                   struct pawl_put_result **result)
{
    struct pawl_put_options o;
    struct pawl_lease_result *grant;
    enum pawl_status st;

    result_give(nullptr, result);
    options_copy(&o, sizeof(o), options);
    if (ttl_s <= 0 || o.lease != 0 || o.ignore_lease) {
        return pawl_fail(p, PAWL_INVALID,
                         "ttl_s must be positive, and cannot be combined with "
                         "lease or ignore_lease");
    }
    st = lease_grant_single_use(p, ttl_s, &grant);
    if (st != PAWL_OK) {
        /* Even if a lease was granted, the key has not been written. */
        return st == PAWL_MAYBE_APPLIED
                   ? pawl_fail(p, PAWL_UNAVAILABLE,
                               "nothing was written: the request for a lease "
                               "got no response")
                   : st;
    }
    o.lease = grant->lease; /* it expires even if the put fails */
    pawl_free(grant);
    if (o.lease == 0) {
        return pawl_fail(
            p, PAWL_UNAVAILABLE,
            "nothing was written: the server granted a lease without an ID");
    }
    return pawl_put(p, key, value, &o, result);
}

/* ---- delete -------------------------------------------------------------- */

struct pawl_delete_result *
convert_delete_response(void *result,
                        const Etcdserverpb__DeleteRangeResponse *from)
{
    struct pawl_delete_result *to = result_part(&result, from, sizeof(*to));

    to->deleted = from->deleted;
    to->prev_kvs = kvs_from(result, from->prev_kvs, from->n_prev_kvs);
    to->n_prev_kvs = from->n_prev_kvs;
    return to;
}

static void *delete_convert(const void *m)
{
    return convert_delete_response(nullptr, m);
}

Etcdserverpb__DeleteRangeRequest
build_delete_request(const struct range *range,
                     const struct pawl_delete_options *o)
{
    Etcdserverpb__DeleteRangeRequest m =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    m.key = bytes_to(range->key);
    m.range_end = bytes_to(range->end);
    m.prev_kv = o->prev_kv;
    return m;
}

enum pawl_status pawl_delete(struct pawl *p, struct pawl_bytes key,
                             const struct pawl_delete_options *options,
                             struct pawl_delete_result **result)
{
    Etcdserverpb__DeleteRangeRequest m;
    struct pawl_delete_options o;
    struct range range;
    enum pawl_status st;
    struct request r = {
        ETCD_REQUEST("KV/DeleteRange", &m, delete_range),
        .retry = RETRY_IF_NOT_APPLIED,
        .convert = delete_convert,
    };

    result_give(nullptr, result);
    options_copy(&o, sizeof(o), options);
    if (range_lacks_all_keys(key, &o)) {
        return pawl_fail(p, PAWL_INVALID, ALL_KEYS_ERROR);
    }
    if (!range_init(&range, key, o.end, o.prefix, o.from_key)) {
        return pawl_fail(p, PAWL_INVALID, RANGE_ERROR);
    }
    m = build_delete_request(&range, &o);
    st = write_run(p, &r, o.fence, "/pawl.v1.KV/DeleteRange", result);
    free(range.own);
    return st;
}
