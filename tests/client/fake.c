/*
 * fake.c - a server whose responses the test decides.
 */
#include "tests/client/fake.h"

#include <arpa/inet.h>
#include <check.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "etcd/health.pb-c.h"
#include "etcd/rpc.pb-c.h"

#define FDS_MAX 256 /* descriptors of a test are below it */

/* ---- what to do with a call ---------------------------------------------- */

static void note_sequence(struct fake *f, struct rpc_call *c)
{
    size_t used = strlen(f->sequences);
    struct slice session, sequence;

    if (rpc_call_metadata(c, "pawl-session", &session) &&
        rpc_call_metadata(c, "pawl-sequence", &sequence)) {
        snprintf(f->sequences + used, sizeof(f->sequences) - used, "%.*s/%.*s ",
                 (int)session.size, (const char *)session.data,
                 (int)sequence.size, (const char *)sequence.data);
    }
}

/*
 * Returns true if the normal response is to be sent, and false if the call was
 * handled.
 */
static bool begin(struct rpc_call *c, enum fake_method m)
{
    struct fake *f = rpc_call_service(c);
    struct fake_step step = {};

    pthread_mutex_lock(&f->mutex);
    f->calls[m]++;
    note_sequence(f, c);
    if (rpc_call_deadline(c) != 0) {
        f->time_left_ms = rpc_call_deadline(c) - clock_ms();
    }
    pthread_cond_broadcast(&f->called);
    if (f->next_step[m] < f->n_steps[m]) {
        step = f->steps[m][f->next_step[m]++];
    }
    while (step.how == FAKE_HELD && !f->is_let_go) {
        pthread_cond_wait(&f->called, &f->mutex);
    }
    pthread_mutex_unlock(&f->mutex);
    if (step.how == FAKE_RECORDED) {
        rpc_call_set_outcome(c, step.code == GRPC_ALREADY_EXISTS
                                    ? RPC_OUTCOME_APPLIED
                                    : RPC_OUTCOME_FAILED);
    }
    if (step.how == FAKE_FAIL || step.how == FAKE_RECORDED) {
        /* Only pawl's own errors get a name. The others are sent as by etcd. */
        for (enum status st = ST_OK + 1;
             step.text != nullptr && st < STATUS_COUNT; st++) {
            if (strncmp(step.text, "pawl: ", 6) == 0 &&
                strcmp(step.text, status_text(st)) == 0) {
                rpc_call_set_status(c, st);
            }
        }
        rpc_call_finish(c, step.code, step.text);
    }
    if (step.how == FAKE_DROP) {
        f->drop = true; /* done when the handlers have returned */
    }
    return step.how == FAKE_RESPOND || step.how == FAKE_HELD;
}

static Etcdserverpb__ResponseHeader header(void)
{
    Etcdserverpb__ResponseHeader h = ETCDSERVERPB__RESPONSE_HEADER__INIT;

    h.cluster_id = UINT64_C(0xfedcba9876543210);
    h.member_id = 2;
    h.revision = 3;
    h.raft_term = 4;
    return h;
}

static size_t keep(uint8_t to[FAKE_BYTES], ProtobufCBinaryData from)
{
    ck_assert_uint_le(from.len, FAKE_BYTES);
    if (from.len > 0) {
        memcpy(to, from.data, from.len);
    }
    return from.len;
}

static void keep_metadata(struct rpc_call *c, const char *name,
                          char to[FAKE_BYTES])
{
    struct slice value;

    to[0] = '\0';
    if (rpc_call_metadata(c, name, &value)) {
        snprintf(to, FAKE_BYTES, "%.*s", (int)value.size,
                 (const char *)value.data);
    }
}

/* ---- keys ---------------------------------------------------------------- */

static Mvccpb__KeyValue pair(struct fake *f)
{
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;

    kv.key = (ProtobufCBinaryData){f->key_size, f->key};
    kv.value = (ProtobufCBinaryData){f->value_size, f->value};
    kv.create_revision = 2;
    kv.mod_revision = 3;
    kv.version = 2;
    return kv;
}

static void on_range(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const Etcdserverpb__RangeRequest *r = (const Etcdserverpb__RangeRequest *)m;
    Etcdserverpb__RangeResponse to = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    Mvccpb__KeyValue kv;
    Mvccpb__KeyValue *kvs[] = {&kv};

    if (!begin(c, FAKE_RANGE)) {
        return;
    }
    pthread_mutex_lock(&f->mutex);
    f->serializable = r->serializable;
    keep_metadata(c, "pawl-min-revision", f->min_revision);
    keep_metadata(c, "pawl-cluster-id", f->wanted_cluster);
    f->range_end_size = keep(f->range_end, r->range_end);
    kv = pair(f);
    if (r->revision != 0) {
        kv.value = (ProtobufCBinaryData){3, (uint8_t *)"old"};
    } else if (f->value_zeros > 0) {
        kv.value.len = f->value_zeros;
        kv.value.data = arena_alloc(rpc_call_arena(c), f->value_zeros);
    }
    to.header = &h;
    to.kvs = kvs;
    to.n_kvs = f->has_pair;
    to.count = f->has_pair;
    rpc_call_reply(c, &to.base);
    pthread_mutex_unlock(&f->mutex);
}

static void on_put(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const Etcdserverpb__PutRequest *r = (const Etcdserverpb__PutRequest *)m;
    Etcdserverpb__PutResponse to = ETCDSERVERPB__PUT_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();

    if (!begin(c, FAKE_PUT)) {
        return;
    }
    pthread_mutex_lock(&f->mutex);
    f->key_size = keep(f->key, r->key);
    f->value_size = keep(f->value, r->value);
    f->has_pair = true;
    keep_metadata(c, "pawl-fence-key-bin", f->fence_key);
    keep_metadata(c, "pawl-fence-token", f->fence_token);
    keep_metadata(c, "token", f->token);
    pthread_mutex_unlock(&f->mutex);
    to.header = &h;
    rpc_call_reply(c, &to.base);
}

static void on_delete(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const Etcdserverpb__DeleteRangeRequest *r =
        (const Etcdserverpb__DeleteRangeRequest *)m;
    Etcdserverpb__DeleteRangeResponse to =
        ETCDSERVERPB__DELETE_RANGE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();

    if (!begin(c, FAKE_DELETE)) {
        return;
    }
    pthread_mutex_lock(&f->mutex);
    f->range_end_size = keep(f->range_end, r->range_end);
    to.deleted = f->has_pair;
    f->has_pair = false;
    keep_metadata(c, "pawl-fence-key-bin", f->fence_key);
    pthread_mutex_unlock(&f->mutex);
    to.header = &h;
    rpc_call_reply(c, &to.base);
}

static void send_event(struct rpc_call *c, Etcdserverpb__WatchResponse to,
                       Mvccpb__KeyValue *kv)
{
    Mvccpb__Event event = MVCCPB__EVENT__INIT, *events[] = {&event};

    event.kv = kv;
    to.events = events;
    to.n_events = 1;
    rpc_call_send(c, &to.base);
}

/* A watch gets one progress notification. */
static void on_watch(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    Etcdserverpb__WatchResponse to = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();

    (void)m;
    if (begin(c, FAKE_WATCH)) {
        to.header = &h;
        h.revision = f->watch_revision != 0 ? f->watch_revision : h.revision;
        if (f->confirms_watches) {
            to.created = true;
            rpc_call_send(c, &to.base);
            to.created = false;
        }
        if (f->garbles_watch) {
            f->garbles_watch = false;
            send_event(c, to, nullptr);
        }
        if (f->watch_revision != 0) {
            Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;

            kv.key = (ProtobufCBinaryData){1, (uint8_t[]){'k'}};
            kv.mod_revision = f->watch_revision;
            send_event(c, to, &kv);
        }
        rpc_call_send(c, &to.base);
    }
}

/* ---- transactions -------------------------------------------------------- */

static void describe(struct fake *f, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void describe(struct fake *f, const char *format, ...)
{
    size_t used = strlen(f->txn);
    va_list args;

    va_start(args, format);
    vsnprintf(f->txn + used, sizeof(f->txn) - used, format, args);
    va_end(args);
}

#define TEXT(b) (int)(b).len, (const char *)(b).data

static void describe_compare(struct fake *f, const Etcdserverpb__Compare *c)
{
    static const char *const targets[] = {"version", "create", "mod", "value",
                                          "lease"};
    static const char *const results[] = {"=", ">", "<", "!="};

    describe(f, "%s %.*s %s ", targets[c->target], TEXT(c->key),
             results[c->result]);
    if (c->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE) {
        describe(f, "%.*s", TEXT(c->value));
    } else {
        describe(f, "%lld", (long long)c->version); /* all share a place */
    }
}

static void describe_ops(struct fake *f, Etcdserverpb__RequestOp *const *ops,
                         size_t n)
{
    for (size_t i = 0; i < n; i++) {
        const Etcdserverpb__RequestOp *op = ops[i];

        describe(f, i > 0 ? "; " : " ");
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            describe(f, "put %.*s %.*s", TEXT(op->request_put->key),
                     TEXT(op->request_put->value));
        } else if (op->request_case ==
                   ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
            describe(f, "get %.*s %.*s", TEXT(op->request_range->key),
                     TEXT(op->request_range->range_end));
        } else {
            describe(f, "del %.*s %.*s", TEXT(op->request_delete_range->key),
                     TEXT(op->request_delete_range->range_end));
        }
    }
}

/*
 * No comparison is evaluated. The transaction succeeds, a get returns one pair,
 * and a delete counts one key.
 */
static void on_txn(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const Etcdserverpb__TxnRequest *r = (const Etcdserverpb__TxnRequest *)m;
    Etcdserverpb__TxnResponse to = ETCDSERVERPB__TXN_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    Etcdserverpb__RangeResponse get = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__PutResponse put = ETCDSERVERPB__PUT_RESPONSE__INIT;
    Etcdserverpb__DeleteRangeResponse deleted =
        ETCDSERVERPB__DELETE_RANGE_RESPONSE__INIT;
    Etcdserverpb__ResponseOp ops[FAKE_STEPS], *list[FAKE_STEPS];
    Mvccpb__KeyValue kv, *kvs[] = {&kv};

    if (!begin(c, FAKE_TXN)) {
        return;
    }
    pthread_mutex_lock(&f->mutex);
    keep_metadata(c, "pawl-fence-key-bin", f->fence_key);
    f->txn[0] = '\0';
    for (size_t i = 0; i < r->n_compare; i++) {
        describe(f, i > 0 ? "; " : "");
        describe_compare(f, r->compare[i]);
    }
    describe(f, ":");
    describe_ops(f, r->success, r->n_success);
    describe(f, ":");
    describe_ops(f, r->failure, r->n_failure);
    kv = pair(f);
    get.header = put.header = deleted.header = to.header = &h;
    get.kvs = kvs;
    get.n_kvs = f->has_pair;
    deleted.deleted = 1;
    to.succeeded = !f->comparisons_fail;
    to.responses = list;
    to.n_responses = r->n_success;
    for (size_t i = 0; i < r->n_success && i < FAKE_STEPS; i++) {
        list[i] = &ops[i];
        etcdserverpb__response_op__init(&ops[i]);
        ops[i].response_case = (unsigned)r->success[i]->request_case;
        if (r->success[i]->request_case == 1) {
            ops[i].response_range = &get;
        } else if (r->success[i]->request_case == 2) {
            ops[i].response_put = &put;
        } else {
            ops[i].response_delete_range = &deleted;
        }
    }
    rpc_call_reply(c, &to.base);
    pthread_mutex_unlock(&f->mutex);
}

/* ---- leases -------------------------------------------------------------- */

static void on_grant(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__LeaseGrantRequest *r =
        (const Etcdserverpb__LeaseGrantRequest *)m;
    Etcdserverpb__LeaseGrantResponse to =
        ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();

    if (begin(c, FAKE_GRANT)) {
        to.header = &h;
        rpc_call_set_metadata(c, "pawl-session", "g");
        to.id = r->id != 0 ? r->id : 0x77;
        to.ttl = r->ttl;
        rpc_call_reply(c, &to.base);
    }
}

/* The sessions are "s1", "s2", ... with the leases 1, 2, ... */
static void on_open(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    Pawl__V1__OpenResponse to = PAWL__V1__OPEN_RESPONSE__INIT;

    if (!f->has_sessions) {
        rpc_call_finish(c, GRPC_UNIMPLEMENTED, "unknown service");
    } else if (begin(c, FAKE_OPEN)) {
        to.lease = fake_calls(f, FAKE_OPEN);
        to.ttl = ((const Etcdserverpb__LeaseGrantRequest *)m)->ttl;
        to.session = arena_printf(rpc_call_arena(c), "s%d", (int)to.lease);
        rpc_call_reply(c, &to.base);
    }
}

static void on_renew(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const Etcdserverpb__LeaseKeepAliveRequest *r =
        (const Etcdserverpb__LeaseKeepAliveRequest *)m;
    Etcdserverpb__LeaseKeepAliveResponse to =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();

    if (begin(c, FAKE_RENEW)) {
        pthread_mutex_lock(&f->mutex);
        to.ttl = f->ttl_s;
        pthread_mutex_unlock(&f->mutex);
        to.header = &h;
        to.id = r->id;
        rpc_call_send(c, &to.base);
        rpc_call_set_context(c, f); /* answered */
    }
}

static void on_renew_many(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    Pawl__V1__RenewResponse to = PAWL__V1__RENEW_RESPONSE__INIT;

    if (begin(c, FAKE_RENEW)) {
        to.n_ttls = ((const Pawl__V1__RenewRequest *)m)->n_leases;
        to.ttls = arena_alloc(rpc_call_arena(c), to.n_ttls * sizeof(int64_t));
        pthread_mutex_lock(&f->mutex);
        for (size_t i = 0; i < to.n_ttls; i++) {
            to.ttls[i] = f->ttl_s;
        }
        pthread_mutex_unlock(&f->mutex);
        rpc_call_reply(c, &to.base);
    }
}

static void on_renew_half_close(struct rpc_call *c)
{
    if (rpc_call_context(c) != nullptr) {
        rpc_call_finish(c, GRPC_OK, nullptr);
    }
}

static void on_revoke(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const Etcdserverpb__LeaseRevokeRequest *r =
        (const Etcdserverpb__LeaseRevokeRequest *)m;
    Etcdserverpb__LeaseRevokeResponse to =
        ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();

    if (begin(c, FAKE_REVOKE)) {
        pthread_mutex_lock(&f->mutex);
        f->revoked = r->id;
        pthread_mutex_unlock(&f->mutex);
        to.header = &h;
        rpc_call_reply(c, &to.base);
    }
}

static void on_inspect(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *r =
        (const Etcdserverpb__LeaseTimeToLiveRequest *)m;
    Etcdserverpb__LeaseTimeToLiveResponse to =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    ProtobufCBinaryData keys[] = {{1, (uint8_t[]){'a'}},
                                  {2, (uint8_t[]){0, 0xff}}};

    if (begin(c, FAKE_INSPECT)) {
        to.header = &h;
        to.id = r->id;
        to.ttl = 59;
        to.grantedttl = 60;
        to.keys = keys;
        to.n_keys = r->keys ? 2 : 0;
        rpc_call_reply(c, &to.base);
    }
}

static void on_leases(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__LeaseLeasesResponse to =
        ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    Etcdserverpb__LeaseStatus lease = ETCDSERVERPB__LEASE_STATUS__INIT;
    Etcdserverpb__LeaseStatus *leases[] = {&lease};

    (void)m;
    if (begin(c, FAKE_LEASES)) {
        lease.id = -5; /* ids are just bits */
        to.header = &h;
        to.leases = leases;
        to.n_leases = 1;
        rpc_call_reply(c, &to.base);
    }
}

/* ---- the cluster --------------------------------------------------------- */

static void on_members(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__MemberListResponse to =
        ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    Etcdserverpb__Member member = ETCDSERVERPB__MEMBER__INIT;
    Etcdserverpb__Member *members[] = {&member};
    char *urls[] = {(char[]){"http://a:1"}, (char[]){"http://b:2"}};

    (void)m;
    if (begin(c, FAKE_MEMBERS)) {
        struct fake *f = rpc_call_service(c);

        if (f->lists_itself) {
            urls[1] = f->address;
        }
        member.id = f->lists_itself ? 2 : 0xabc; /* 2 is in its headers */
        member.name = (char[]){"n1"};
        member.peerurls = urls;
        member.n_peerurls = 2;
        member.clienturls = urls + 1;
        member.n_clienturls = f->is_unpublished ? 0 : 1;
        to.header = &h;
        to.members = members;
        to.n_members = 1;
        rpc_call_reply(c, &to.base);
    }
}

static void on_status(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__StatusResponse to = ETCDSERVERPB__STATUS_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    struct fake *f = rpc_call_service(c);
    char *errors[] = {(char[]){"etcdserver: no leader"}, nullptr};

    (void)m;
    if (begin(c, FAKE_STATUS)) {
        to.header = &h;
        h.cluster_id = f->cluster_id != 0 ? f->cluster_id : h.cluster_id;
        to.version = (char[]){"3.5.0"};
        to.leader = 2;
        if (f->no_leader != nullptr) {
            errors[1] = (char *)(uintptr_t)f->no_leader; /* only read */
            to.leader = 0;
            to.errors = errors;
            to.n_errors = 2;
        }
        to.raftterm = 4;
        rpc_call_reply(c, &to.base);
    }
}

static void send_piece(struct rpc_call *c, const void *data, size_t size,
                       size_t remaining)
{
    Etcdserverpb__SnapshotResponse to = ETCDSERVERPB__SNAPSHOT_RESPONSE__INIT;

    to.remaining_bytes = remaining;
    to.blob.data = (uint8_t *)data; /* only read */
    to.blob.len = size;
    rpc_call_send(c, &to.base);
}

static void on_snapshot(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const char *data = FAKE_SNAPSHOT_DATA;
    size_t size = strlen(data), first = size / 3;

    (void)m;
    if (begin(c, FAKE_SNAPSHOT)) {
        if (f->snapshot_zeros > 0) {
            send_piece(c, arena_alloc(rpc_call_arena(c), f->snapshot_zeros),
                       f->snapshot_zeros, size);
        }
        send_piece(c, data, first, size - first + f->snapshot_surplus);
        send_piece(c, data + first, size - first, 0);
        if (!f->without_hash) {
            send_piece(c, f->snapshot_hash, sizeof(f->snapshot_hash), 0);
        }
        rpc_call_finish(c, GRPC_OK, nullptr);
    }
}

/* ---- locks --------------------------------------------------------------- */

static void on_acquire(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    const Pawl__V1__AcquireRequest *r = (const Pawl__V1__AcquireRequest *)m;
    Pawl__V1__AcquireResponse to = PAWL__V1__ACQUIRE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    char key[FAKE_BYTES];
    int size =
        snprintf(key, sizeof(key), "%.*s/%llx", (int)r->name.len,
                 (const char *)r->name.data, (unsigned long long)r->lease);

    pthread_mutex_lock(&f->mutex);
    f->leases[f->calls[FAKE_ACQUIRE] % FAKE_STEPS] = r->lease;
    to.acquired = !f->held_by_other;
    (void)snprintf(f->candidate, sizeof(f->candidate), "%.*s",
                   r->campaign ? (int)r->value.len : 1,
                   r->campaign ? (const char *)r->value.data : "-");
    pthread_mutex_unlock(&f->mutex);
    if (!begin(c, FAKE_ACQUIRE)) {
        return;
    }
    to.header = &h;
    to.key = (ProtobufCBinaryData){(size_t)size, (uint8_t *)key};
    to.token = FAKE_TOKEN;
    to.lease = r->lease;
    to.holder = (ProtobufCBinaryData){3, (uint8_t[]){'x', '/', '1'}};
    to.holder_token = 9;
    rpc_call_reply(c, &to.base);
}

/* The stream gets one heartbeat, and then the messages of fake_send_reports().
 */
static void on_subscribe(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct fake *f = rpc_call_service(c);
    Pawl__V1__SubscribeResponse to = PAWL__V1__SUBSCRIBE_RESPONSE__INIT;

    (void)m;
    if (begin(c, FAKE_SUBSCRIBE)) {
        to.listed_revision = f->lists_locks;
        f->subscription = c;
        rpc_call_send(c, &to.base);
    }
}

static void on_subscribe_close(struct rpc_call *c)
{
    struct fake *f = rpc_call_service(c);

    if (f->subscription == c) {
        f->subscription = nullptr;
    }
}

static void on_reports(evutil_socket_t fd, short what, void *context)
{
    struct fake *f = context;
    eventfd_t count;

    (void)what;
    ck_assert_int_eq(eventfd_read(fd, &count), 0);
    ck_assert_ptr_nonnull(f->subscription);
    pthread_mutex_lock(&f->mutex);
    rpc_call_send(f->subscription, &f->reports->base);
    f->reports = nullptr;
    pthread_cond_broadcast(&f->called);
    pthread_mutex_unlock(&f->mutex);
}

static void on_release(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__V1__ReleaseRequest *r = (const Pawl__V1__ReleaseRequest *)m;
    Pawl__V1__ReleaseResponse to = PAWL__V1__RELEASE_RESPONSE__INIT;

    if (begin(c, FAKE_RELEASE)) {
        to.released = r->token == FAKE_TOKEN;
        rpc_call_reply(c, &to.base);
    }
}

static void on_check(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__V1__CheckRequest *r = (const Pawl__V1__CheckRequest *)m;
    Pawl__V1__CheckResponse to = PAWL__V1__CHECK_RESPONSE__INIT;

    if (begin(c, FAKE_CHECK)) {
        to.held = r->token == FAKE_TOKEN;
        to.holder = (ProtobufCBinaryData){3, (uint8_t[]){'n', '/', '1'}};
        to.holder_token = FAKE_TOKEN;
        to.waiters = 2;
        rpc_call_reply(c, &to.base);
    }
}

static void on_queue(struct rpc_call *c, const ProtobufCMessage *m)
{
    Pawl__V1__InspectResponse to = PAWL__V1__INSPECT_RESPONSE__INIT;
    Pawl__V1__LockKey holder = PAWL__V1__LOCK_KEY__INIT, *list = &holder;

    (void)m;
    if (begin(c, FAKE_CHECK)) {
        holder.key = (ProtobufCBinaryData){3, (uint8_t *)"n/1"};
        holder.token = FAKE_TOKEN;
        holder.holds = true;
        to.keys = &list;
        to.n_keys = 1;
        rpc_call_reply(c, &to.base);
    }
}

/* ---- the server ---------------------------------------------------------- */

#define UNARY(name, type, handler)                                             \
    {                                                                          \
        .path = (name),                                                        \
        .request = &type##__descriptor,                                        \
        .on_message = (handler),                                               \
    }

/* The token is the name of the user and the number of the login. */
static void on_login(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__AuthenticateRequest *from =
        (const Etcdserverpb__AuthenticateRequest *)m;
    Etcdserverpb__AuthenticateResponse to =
        ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    const struct fake *f = rpc_call_service(c);

    if (begin(c, FAKE_LOGIN)) {
        to.header = &h;
        to.token = arena_printf(rpc_call_arena(c), "%s-%u", from->name,
                                f->calls[FAKE_LOGIN]);
        rpc_call_reply(c, &to.base);
    }
}

static void on_auth_status(struct rpc_call *c, const ProtobufCMessage *m)
{
    Etcdserverpb__AuthStatusResponse to =
        ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader h = header();
    struct fake *f = rpc_call_service(c);

    (void)m;
    h.cluster_id = f->cluster_id;
    to.header = &h;
    rpc_call_reply(c, &to.base);
}

/* An error is a response too. */
static void on_health_check(struct rpc_call *c, const ProtobufCMessage *m)
{
    /* A real member may need a leader for the empty name. */
    ck_assert_str_ne(((const Grpc__Health__V1__HealthCheckRequest *)m)->service,
                     "");
    if (begin(c, FAKE_HEALTH_CHECK)) {
        rpc_call_finish(c, GRPC_UNAVAILABLE, "not serving");
    }
}

static const struct rpc_method etcd_methods[] = {
    UNARY("/grpc.health.v1.Health/Check",
          grpc__health__v1__health_check_request, on_health_check),
    UNARY("/etcdserverpb.Auth/AuthStatus", etcdserverpb__auth_status_request,
          on_auth_status),
    UNARY("/etcdserverpb.KV/Range", etcdserverpb__range_request, on_range),
    UNARY("/etcdserverpb.KV/Put", etcdserverpb__put_request, on_put),
    UNARY("/etcdserverpb.KV/DeleteRange", etcdserverpb__delete_range_request,
          on_delete),
    UNARY("/etcdserverpb.KV/Txn", etcdserverpb__txn_request, on_txn),
    {.path = "/etcdserverpb.Watch/Watch",
     .client_streams = true,
     .request = &etcdserverpb__watch_request__descriptor,
     .on_message = on_watch},
    UNARY("/etcdserverpb.Lease/LeaseGrant", etcdserverpb__lease_grant_request,
          on_grant),
    {.path = "/etcdserverpb.Lease/LeaseKeepAlive",
     .client_streams = true,
     .request = &etcdserverpb__lease_keep_alive_request__descriptor,
     .on_message = on_renew,
     .on_half_close = on_renew_half_close},
    UNARY("/etcdserverpb.Lease/LeaseRevoke", etcdserverpb__lease_revoke_request,
          on_revoke),
    UNARY("/etcdserverpb.Lease/LeaseTimeToLive",
          etcdserverpb__lease_time_to_live_request, on_inspect),
    UNARY("/etcdserverpb.Lease/LeaseLeases", etcdserverpb__lease_leases_request,
          on_leases),
    UNARY("/etcdserverpb.Cluster/MemberList", etcdserverpb__member_list_request,
          on_members),
    UNARY("/etcdserverpb.Maintenance/Status", etcdserverpb__status_request,
          on_status),
    UNARY("/etcdserverpb.Maintenance/Snapshot", etcdserverpb__snapshot_request,
          on_snapshot),
    UNARY("/etcdserverpb.Auth/Authenticate", etcdserverpb__authenticate_request,
          on_login),
};

static const struct rpc_method pawl_methods[] = {
    UNARY("/pawl.v1.KV/Put", etcdserverpb__put_request, on_put),
    UNARY("/pawl.v1.KV/DeleteRange", etcdserverpb__delete_range_request,
          on_delete),
    UNARY("/pawl.v1.KV/Txn", etcdserverpb__txn_request, on_txn),
    UNARY("/pawl.v1.Session/Open", etcdserverpb__lease_grant_request, on_open),
    UNARY("/pawl.v1.Lock/Acquire", pawl__v1__acquire_request, on_acquire),
    UNARY("/pawl.v1.Lease/Renew", pawl__v1__renew_request, on_renew_many),
    {.path = "/pawl.v1.Lock/Subscribe",
     .request = &pawl__v1__subscribe_request__descriptor,
     .on_message = on_subscribe,
     .on_close = on_subscribe_close},
    UNARY("/pawl.v1.Lock/Release", pawl__v1__release_request, on_release),
    UNARY("/pawl.v1.Lock/Check", pawl__v1__check_request, on_check),
    UNARY("/pawl.v1.Lock/Inspect", pawl__v1__inspect_request, on_queue),
};

static void serve(struct fake *f)
{
    struct rpc_limits limits;
    char address[32];

    rpc_limits_defaults(&limits);
    limits.streams_max = FAKE_STREAMS;
    snprintf(address, sizeof(address), "127.0.0.1:%d", f->port);
    f->server = rpc_server_new(f->loop, &limits);
    rpc_server_add(f->server, etcd_methods, ARRAY_LENGTH(etcd_methods), f);
    if (!f->is_etcd) {
        rpc_server_add(f->server, pawl_methods, ARRAY_LENGTH(pawl_methods), f);
    }
    ck_assert_int_eq(rpc_server_listen(f->server, address, &f->port), 0);
}

static void on_stop(evutil_socket_t fd, short what, void *context)
{
    struct fake *f = context;

    (void)fd;
    (void)what;
    f->stopped = true;
}

static void *run(void *context)
{
    struct fake *f = context;

    while (!f->stopped) {
        event_base_loop(f->base, EVLOOP_ONCE);
        rpc_loop_flush(f->loop);
        if (f->drop) {
            f->drop = false;
            rpc_server_free(f->server);
            serve(f);
        }
    }
    return nullptr;
}

/* The thread starts with all signals blocked. */
static void start_thread(struct fake *f)
{
    sigset_t all, before;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    ck_assert_int_eq(pthread_create(&f->thread, nullptr, run, f), 0);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

static void start(struct fake *f, bool is_etcd)
{
    *f = (struct fake){
        .ttl_s = 60, .is_etcd = is_etcd, .cluster_id = header().cluster_id};
    f->base = event_base_new();
    f->loop = rpc_loop_new(f->base);
    f->stop_fd = eventfd(0, EFD_CLOEXEC);
    pthread_mutex_init(&f->mutex, nullptr);
    pthread_cond_init(&f->called, nullptr);
    f->stop_event = event_new(f->base, f->stop_fd, EV_READ, on_stop, f);
    event_add(f->stop_event, nullptr);
    f->report_fd = eventfd(0, EFD_CLOEXEC);
    f->report_event =
        event_new(f->base, f->report_fd, EV_READ | EV_PERSIST, on_reports, f);
    event_add(f->report_event, nullptr);
    serve(f);
    snprintf(f->address, sizeof(f->address), "127.0.0.1:%d", f->port);
    start_thread(f);
}

void fake_start(struct fake *f)
{
    start(f, false);
}

void fake_start_etcd(struct fake *f)
{
    start(f, true);
}

void fake_stop(struct fake *f)
{
    uint64_t one = 1;

    ck_assert_int_eq(write(f->stop_fd, &one, sizeof(one)), sizeof(one));
    pthread_join(f->thread, nullptr);
    rpc_server_free(f->server);
    rpc_loop_free(f->loop);
    event_free(f->stop_event);
    event_free(f->report_event);
    event_base_free(f->base);
    close(f->stop_fd);
    close(f->report_fd);
    pthread_cond_destroy(&f->called);
    pthread_mutex_destroy(&f->mutex);
}

void fake_respond_with(struct fake *f, enum fake_method m,
                       enum fake_response how, enum grpc_code code,
                       const char *text)
{
    pthread_mutex_lock(&f->mutex);
    ck_assert_uint_lt(f->n_steps[m], FAKE_STEPS);
    f->steps[m][f->n_steps[m]++] = (struct fake_step){how, code, text};
    pthread_mutex_unlock(&f->mutex);
}

unsigned fake_calls(struct fake *f, enum fake_method m)
{
    unsigned calls;

    pthread_mutex_lock(&f->mutex);
    calls = f->calls[m];
    pthread_mutex_unlock(&f->mutex);
    return calls;
}

void fake_await_calls(struct fake *f, enum fake_method m, unsigned count)
{
    pthread_mutex_lock(&f->mutex);
    while (f->calls[m] < count) { /* the test's timeout bounds it */
        pthread_cond_wait(&f->called, &f->mutex);
    }
    pthread_mutex_unlock(&f->mutex);
}

void fake_let_go(struct fake *f)
{
    pthread_mutex_lock(&f->mutex);
    f->is_let_go = true;
    pthread_cond_broadcast(&f->called);
    pthread_mutex_unlock(&f->mutex);
}

void fake_set_ttl(struct fake *f, int64_t ttl_s)
{
    pthread_mutex_lock(&f->mutex);
    f->ttl_s = ttl_s;
    pthread_mutex_unlock(&f->mutex);
}

void fake_send_reports(struct fake *f, const Pawl__V1__SubscribeResponse *m)
{
    pthread_mutex_lock(&f->mutex);
    f->reports = m;
    ck_assert_int_eq(eventfd_write(f->report_fd, 1), 0);
    while (f->reports != nullptr) {
        pthread_cond_wait(&f->called, &f->mutex);
    }
    pthread_mutex_unlock(&f->mutex);
}

/*
 * The client keeps its descriptor, but it gets the end of a socket pair whose
 * other end nobody reads. The real connection stays open, unused.
 */
static void replace_silently(int fd)
{
    int pair[2];

    ck_assert_int_ge(fcntl(fd, F_DUPFD_CLOEXEC, 0), 0);
    ck_assert_int_eq(socketpair(AF_UNIX,
                                SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0,
                                pair),
                     0);
    /*
     * The C library's dup3() is avoided: the thread sanitizer would report a
     * race.
     */
    ck_assert_int_eq(syscall(SYS_dup3, pair[0], fd, O_CLOEXEC), fd);
    close(pair[0]);
}

unsigned fake_lose_silently(const struct fake *f)
{
    bool connected[FDS_MAX] = {false};
    unsigned n = 0;

    for (int fd = 0; fd < FDS_MAX; fd++) {
        struct sockaddr_in peer = {};
        socklen_t size = sizeof(peer);

        connected[fd] = getpeername(fd, (struct sockaddr *)&peer, &size) == 0 &&
                        peer.sin_family == AF_INET &&
                        ntohs(peer.sin_port) == f->port;
    }
    for (int fd = 0; fd < FDS_MAX; fd++) {
        if (connected[fd]) {
            replace_silently(fd);
            n++;
        }
    }
    return n;
}

/* ---- addresses of no server ---------------------------------------------- */

static int bound(char address[32])
{
    struct sockaddr_in sa = {.sin_family = AF_INET};
    socklen_t size = sizeof(sa);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    sa.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(bind(fd, (struct sockaddr *)&sa, sizeof(sa)), 0);
    ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&sa, &size), 0);
    snprintf(address, 32, "127.0.0.1:%d", ntohs(sa.sin_port));
    return fd;
}

void dead_address(char address[32], int *fd)
{
    *fd = bound(address); /* bound, so nobody else's; not listening */
}

void unresponsive_address(char address[32], int *fd)
{
    *fd = bound(address);
    ck_assert_int_eq(listen(*fd, 16), 0);
}
