/* workload.c - request bodies, ready to send. */
#include "tests/bench/workload.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "etcd/rpc.pb-c.h"
#include "etcd/v3lock.pb-c.h"
#include "proto/base/base.h"

enum {
    GRPC_PREFIX_SIZE = 5, /* compressed flag, length: before each message */
    KEY_PLACES_MAX = 3,
    LOCK_BODY_MAX = 64, /* OP_LOCK, OP_UNLOCK and OP_GRANT */
    LEASE_TTL_S = 600,
};

#define LOCK_NAME "bench"
/* A prime, so steps of this size reach each key of any smaller number of keys.
 */
#define KEY_STRIDE UINT64_C(2654435761)

/* An encoded request and where its key stands in it. */
struct body {
    uint8_t *data;
    size_t size;
    size_t key_at[KEY_PLACES_MAX];
    size_t n_key_at;
};

struct workload {
    struct workload_config config;
    struct body bodies[OP_WATCH + 1];
    uint64_t random; /* xorshift64 */
    uint64_t key;    /* each_key_once: the last one */
};

static const struct {
    const char *name, *path;
} ops[OP_COUNT] = {
    [OP_PUT] = {"put", "/etcdserverpb.KV/Put"},
    [OP_GET] = {"get", "/etcdserverpb.KV/Range"},
    [OP_TXN] = {"txn", "/etcdserverpb.KV/Txn"},
    [OP_WATCH] = {"watch", "/etcdserverpb.Watch/Watch"},
    [OP_LOCK] = {"lock", "/v3lockpb.Lock/Lock"},
    [OP_UNLOCK] = {"unlock", "/v3lockpb.Lock/Unlock"},
    [OP_GRANT] = {"grant", "/etcdserverpb.Lease/LeaseGrant"},
};

const char *op_path(enum op op)
{
    return ops[op].path;
}

const char *op_name(enum op op)
{
    return ops[op].name;
}

/* ---- encoding ------------------------------------------------------------ */

static void body_find_keys(struct body *b, ProtobufCBinaryData marks)
{
    const uint8_t *at = b->data;
    const uint8_t *end = b->data + b->size;

    while ((at = memmem(at, (size_t)(end - at), marks.data, marks.len))) {
        ASSERT(b->n_key_at < KEY_PLACES_MAX);
        b->key_at[b->n_key_at++] = (size_t)(at - b->data);
        at += marks.len;
    }
    ASSERT(b->n_key_at > 0);
}

static size_t encode(uint8_t *to, const ProtobufCMessage *m)
{
    size_t size = protobuf_c_message_pack(m, to + GRPC_PREFIX_SIZE);

    to[0] = 0;
    for (int i = 0; i < 4; i++) {
        to[1 + i] = (uint8_t)(size >> (24 - 8 * i));
    }
    return GRPC_PREFIX_SIZE + size;
}

static void body_encode(struct body *b, const ProtobufCMessage *m,
                        ProtobufCBinaryData marks)
{
    b->data =
        mem_alloc(GRPC_PREFIX_SIZE + protobuf_c_message_get_packed_size(m), 1);
    b->size = encode(b->data, m);
    body_find_keys(b, marks);
}

static void encode_watch(struct body *b, ProtobufCBinaryData key)
{
    Etcdserverpb__WatchCreateRequest create =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest watch = ETCDSERVERPB__WATCH_REQUEST__INIT;

    create.key = key;
    watch.request_union_case =
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    watch.create_request = &create;
    body_encode(b, &watch.base, key);
}

static void encode_txn(struct body *b, Etcdserverpb__PutRequest *put,
                       Etcdserverpb__RangeRequest *get, ProtobufCBinaryData key)
{
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__RequestOp first = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp second = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare *compares[] = {&compare};
    Etcdserverpb__RequestOp *success[] = {&first, &second};

    compare.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION;
    compare.key = key;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    compare.version = -1; /* true of every key */
    first.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    first.request_put = put;
    second.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    second.request_range = get;
    txn.n_compare = ARRAY_LENGTH(compares);
    txn.compare = compares;
    txn.n_success = ARRAY_LENGTH(success);
    txn.success = success;
    body_encode(b, &txn.base, key);
}

static void encode_bodies(struct workload *w, uint8_t *marks, uint8_t *value)
{
    ProtobufCBinaryData key = {w->config.key_size, marks};
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__RangeRequest get = ETCDSERVERPB__RANGE_REQUEST__INIT;

    put.key = key;
    put.value.len = w->config.value_size;
    put.value.data = value;
    get.key = key;
    get.serializable = w->config.serializable;
    get.revision = (int64_t)w->config.revision;
    body_encode(&w->bodies[OP_PUT], &put.base, key);
    body_encode(&w->bodies[OP_GET], &get.base, key);
    encode_txn(&w->bodies[OP_TXN], &put, &get, key);
    encode_watch(&w->bodies[OP_WATCH], key);
}

/*
 * Encode a lock request of a client. These are rare, so they are encoded each
 * time.
 */
static size_t fill_lock(const struct workload *w, enum op op, uint64_t client,
                        uint8_t *body)
{
    V3lockpb__LockRequest lock = V3LOCKPB__LOCK_REQUEST__INIT;
    V3lockpb__UnlockRequest unlock = V3LOCKPB__UNLOCK_REQUEST__INIT;
    Etcdserverpb__LeaseGrantRequest grant =
        ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    char key[LOCK_BODY_MAX];

    grant.id = lock.lease = (int64_t)(w->config.first_lease + client);
    grant.ttl = LEASE_TTL_S;
    lock.name.data = (uint8_t *)key;
    lock.name.len = sizeof(LOCK_NAME) - 1;
    unlock.key.data = (uint8_t *)key;
    unlock.key.len = (size_t)snprintf(key, sizeof(key), LOCK_NAME "/%llx",
                                      (unsigned long long)lock.lease);
    return encode(body, op == OP_LOCK     ? &lock.base
                        : op == OP_UNLOCK ? &unlock.base
                                          : &grant.base);
}

/* ---- the workload -------------------------------------------------------- */

static uint64_t next_random(struct workload *w)
{
    w->random ^= w->random << 13;
    w->random ^= w->random >> 7;
    w->random ^= w->random << 17;
    return w->random;
}

struct workload *workload_new(const struct workload_config *config)
{
    struct workload *w = mem_alloc(1, sizeof(*w));
    uint8_t *marks = mem_alloc(config->key_size, 1);
    uint8_t *value = mem_alloc(config->value_size + 1, 1);

    w->config = *config;
    w->random = config->seed | 1;
    memset(marks, 0xff, config->key_size);
    for (size_t i = 0; i < config->value_size; i++) {
        value[i] = (uint8_t)('a' + next_random(w) % 26);
    }
    encode_bodies(w, marks, value);
    free(marks);
    free(value);
    return w;
}

void workload_free(struct workload *w)
{
    for (size_t i = 0; i < ARRAY_LENGTH(w->bodies); i++) {
        free(w->bodies[i].data);
    }
    free(w);
}

enum op workload_next_op(struct workload *w)
{
    int draw = (int)((next_random(w) >> 32) % 100);

    if (draw < w->config.put_percent) {
        return OP_PUT;
    }
    draw -= w->config.put_percent;
    if (draw < w->config.get_percent) {
        return OP_GET;
    }
    draw -= w->config.get_percent;
    return draw < w->config.txn_percent ? OP_TXN : OP_LOCK;
}

uint64_t workload_next_key(struct workload *w)
{
    if (w->config.each_key_once) {
        w->key = (w->key + KEY_STRIDE) % w->config.keys;
        return w->key;
    }
    return next_random(w) % w->config.keys;
}

size_t workload_body_size_max(const struct workload *w)
{
    size_t max = LOCK_BODY_MAX;

    for (size_t i = 0; i < ARRAY_LENGTH(w->bodies); i++) {
        max = w->bodies[i].size > max ? w->bodies[i].size : max;
    }
    return max;
}

/* "k" and the number, with zeros in front. */
static void write_key(uint8_t *key, size_t size, uint64_t number)
{
    for (size_t i = size; i-- > 1; number /= 10) {
        key[i] = (uint8_t)('0' + number % 10);
    }
    key[0] = 'k';
}

size_t workload_fill(const struct workload *w, enum op op, uint64_t key,
                     uint8_t *body)
{
    const struct body *b;

    if (op > OP_WATCH) {
        return fill_lock(w, op, key, body);
    }
    b = &w->bodies[op];
    memcpy(body, b->data, b->size);
    write_key(body + b->key_at[0], w->config.key_size, key);
    for (size_t i = 1; i < b->n_key_at; i++) {
        memcpy(body + b->key_at[i], body + b->key_at[0], w->config.key_size);
    }
    return b->size;
}

size_t workload_answer_size_min(const struct workload *w, enum op op)
{
    return op == OP_GET || op == OP_TXN
               ? GRPC_PREFIX_SIZE + w->config.value_size
               : GRPC_PREFIX_SIZE;
}
