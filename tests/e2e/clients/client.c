/*
 * client.c - calls on the rpc layer, with a loop that runs while they last.
 */
#include "tests/e2e/clients/client.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/tls/cert.h"
#include "proto/tls/tls.h"
#include "tests/requests.h"

struct client {
    struct event_base *base;
    struct rpc_loop *loop;
    struct rpc_channel *channel;
    struct event *alarm; /* ends call_wait() */
    bool alarmed;
    uint64_t timeout_ms;
    struct tls *tls; /* NULL: clear text */
};

static void on_alarm(evutil_socket_t fd, short what, void *context)
{
    (void)fd;
    (void)what;
    ((struct client *)context)->alarmed = true;
}

static struct client *new_client(const char *address, struct tls *tls)
{
    struct client *c = mem_alloc(1, sizeof(*c));
    struct rpc_channel_config config = {
        .address = address, .tls = tls, .connect_timeout_ms = 2000};

    rpc_limits_defaults(&config.limits);
    config.limits.message_bytes_max = (size_t)64 << 20;
    c->base = event_base_new();
    c->loop = rpc_loop_new(c->base);
    c->channel = rpc_channel_new(c->loop, &config);
    c->alarm = event_new(c->base, -1, 0, on_alarm, c);
    c->timeout_ms = 5000;
    c->tls = tls;
    return c;
}

struct client *client_new(const char *address)
{
    return new_client(address, nullptr);
}

struct client *client_new_outsider(const char *address)
{
    const struct cert_request request = {.uses = CERT_SERVER | CERT_CLIENT,
                                         .common_name = "pawl member",
                                         .valid_s = 3600};
    struct tls_config config = {.check = TLS_CHECK_KEY};
    struct cert cert;
    struct tls *tls;
    char *error = nullptr;

    ASSERT(cert_create(&request, nullptr, &cert, &error));
    config.cert = cert.certificate;
    config.key = cert.key;
    tls = tls_context_new(&config, &error);
    ASSERT(tls != nullptr);
    cert_release(&cert);
    return new_client(address, tls);
}

void client_free(struct client *c)
{
    if (c == nullptr) {
        return;
    }
    rpc_channel_free(c->channel);
    rpc_loop_free(c->loop);
    event_free(c->alarm);
    event_base_free(c->base);
    tls_context_free(c->tls);
    free(c);
}

void client_set_timeout(struct client *c, uint64_t timeout_ms)
{
    c->timeout_ms = timeout_ms;
}

void answer_release(struct answer *a)
{
    if (a->any != nullptr) {
        protobuf_c_message_free_unpacked(a->any, nullptr);
    }
    a->any = nullptr;
}

/* ---- any call ------------------------------------------------------------ */

/* first may be NULL. Messages are merged by joining their bytes. */
static ProtobufCMessage *merge_messages(const ProtobufCMessage *first,
                                        const ProtobufCMessage *m)
{
    size_t first_size =
        first != nullptr ? protobuf_c_message_get_packed_size(first) : 0;
    size_t size = first_size + protobuf_c_message_get_packed_size(m);
    uint8_t *bytes = mem_alloc(size + 1, 1);
    ProtobufCMessage *merged;

    if (first != nullptr) {
        protobuf_c_message_pack(first, bytes);
    }
    protobuf_c_message_pack(m, bytes + first_size);
    merged = protobuf_c_message_unpack(m->descriptor, nullptr, size, bytes);
    free(bytes);
    return merged;
}

static void on_message(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct call *call = rpc_call_context(c);
    ProtobufCMessage *merged;

    if (call->receive != nullptr) {
        call->receive(call->context, m);
        return;
    }
    merged = merge_messages(call->answer.any, m);
    answer_release(&call->answer);
    call->answer.any = merged;
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct call *call = rpc_call_context(c);
    struct answer *a = &call->answer;

    call->rpc = nullptr;
    a->code = code;
    a->maybe_processed = maybe_processed;
    snprintf(a->text, sizeof(a->text), "%s", text != nullptr ? text : "");
    if (code != GRPC_OK) {
        answer_release(a);
    } else if (a->any == nullptr && call->receive == nullptr) {
        a->code = GRPC_INTERNAL;
        snprintf(a->text, sizeof(a->text), "OK without a message");
    }
}

static const struct rpc_call_events events = {.on_message = on_message,
                                              .on_close = on_close};

void call_start(struct call *call, struct client *c, const char *path,
                const ProtobufCMessage *request,
                const ProtobufCMessageDescriptor *response,
                const struct rpc_metadata *metadata, size_t n_metadata)
{
    *call = (struct call){.client = c};
    call->rpc = rpc_call_start(c->channel, path, response, metadata, n_metadata,
                               c->timeout_ms, &events, call);
    rpc_call_send(call->rpc, request);
    rpc_call_half_close(call->rpc);
    rpc_loop_flush(c->loop);
}

void stream_open(struct call *call, struct client *c, const char *path,
                 const ProtobufCMessageDescriptor *response,
                 void (*receive)(void *context, const ProtobufCMessage *m),
                 void *context)
{
    *call = (struct call){.client = c, .receive = receive, .context = context};
    call->rpc = rpc_call_start(c->channel, path, response, nullptr, 0, 0,
                               &events, call);
}

void stream_send(struct call *call, const ProtobufCMessage *m)
{
    if (call->rpc != nullptr) {
        rpc_call_send(call->rpc, m);
        rpc_loop_flush(call->client->loop);
    }
}

static void set_alarm(struct client *c, uint64_t timeout_ms)
{
    struct timeval tv = {
        .tv_sec = (time_t)(timeout_ms / 1000),
        .tv_usec = (suseconds_t)(timeout_ms % 1000 * 1000),
    };

    c->alarmed = false;
    event_add(c->alarm, &tv);
}

void client_turn(struct client *c, uint64_t timeout_ms)
{
    set_alarm(c, timeout_ms);
    rpc_loop_flush(c->loop);
    event_base_loop(c->base, EVLOOP_ONCE);
    event_del(c->alarm);
    rpc_loop_flush(c->loop);
}

bool call_wait(struct call *call, uint64_t timeout_ms)
{
    struct client *c = call->client;

    set_alarm(c, timeout_ms);
    rpc_loop_flush(c->loop); /* a flush may end the call too */
    while (call->rpc != nullptr && !c->alarmed) {
        event_base_loop(c->base, EVLOOP_ONCE);
        rpc_loop_flush(c->loop);
    }
    event_del(c->alarm);
    return call->rpc == nullptr;
}

void call_cancel(struct call *call)
{
    if (call->rpc != nullptr) {
        rpc_call_cancel(call->rpc);
        rpc_loop_flush(call->client->loop);
    }
}

static struct answer finish(struct call *call)
{
    /*
     * The call's own deadline ends it; the extra time is for a hung rpc layer.
     */
    if (!call_wait(call, call->client->timeout_ms + 5000)) {
        fprintf(stderr, "a call outlived its deadline by 5 s\n");
        abort();
    }
    return call->answer;
}

struct answer client_call(struct client *c, const char *path,
                          const ProtobufCMessage *request,
                          const ProtobufCMessageDescriptor *response)
{
    uint64_t deadline_ms = clock_ms() + c->timeout_ms;
    struct call call;

    for (;;) {
        call_start(&call, c, path, request, response, nullptr, 0);
        if (finish(&call).code != GRPC_UNAVAILABLE ||
            strstr(call.answer.text, "this member is starting") == nullptr ||
            clock_ms() >= deadline_ms) {
            return call.answer;
        }
        client_turn(c, 10);
    }
}

/* ---- keys ---------------------------------------------------------------- */

static struct answer call_fenced(struct client *c, const char *path,
                                 const ProtobufCMessage *request,
                                 const ProtobufCMessageDescriptor *response,
                                 const struct fence *f)
{
    struct rpc_metadata metadata[2];
    struct call call;
    char token[24];

    if (f == nullptr) {
        return client_call(c, path, request, response);
    }
    snprintf(token, sizeof(token), "%" PRId64, f->token);
    metadata[0] = (struct rpc_metadata){
        "pawl-fence-key-bin", {(const uint8_t *)f->key, strlen(f->key)}};
    metadata[1] = (struct rpc_metadata){
        "pawl-fence-token", {(const uint8_t *)token, strlen(token)}};
    call_start(&call, c, path, request, response, metadata, 2);
    return finish(&call);
}

struct answer client_put(struct client *c, const char *key, const char *value,
                         int64_t lease, const struct fence *fence)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;

    rq.key = text_bytes(key);
    rq.value = text_bytes(value);
    rq.lease = lease;
    return call_fenced(c, "/etcdserverpb.KV/Put", &rq.base,
                       &etcdserverpb__put_response__descriptor, fence);
}

struct answer client_delete(struct client *c, const char *key,
                            const struct fence *fence)
{
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    rq.key = text_bytes(key);
    return call_fenced(c, "/etcdserverpb.KV/DeleteRange", &rq.base,
                       &etcdserverpb__delete_range_response__descriptor, fence);
}

struct answer client_range(struct client *c, const char *key, const char *end,
                           int64_t revision, int64_t limit, bool serializable)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;

    rq.key = text_bytes(key);
    rq.range_end = text_bytes(end);
    rq.revision = revision;
    rq.limit = limit;
    rq.serializable = serializable;
    return client_call(c, "/etcdserverpb.KV/Range", &rq.base,
                       &etcdserverpb__range_response__descriptor);
}

struct answer client_get(struct client *c, const char *key, int64_t revision,
                         bool serializable)
{
    return client_range(c, key, "", revision, 0, serializable);
}

struct answer client_status(struct client *c)
{
    Etcdserverpb__StatusRequest rq = ETCDSERVERPB__STATUS_REQUEST__INIT;

    return client_call(c, "/etcdserverpb.Maintenance/Status", &rq.base,
                       &etcdserverpb__status_response__descriptor);
}

/* ---- leases -------------------------------------------------------------- */

struct answer client_lease_grant(struct client *c, int64_t id, int64_t ttl_s)
{
    Etcdserverpb__LeaseGrantRequest rq =
        ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;

    rq.id = id;
    rq.ttl = ttl_s;
    return client_call(c, "/etcdserverpb.Lease/LeaseGrant", &rq.base,
                       &etcdserverpb__lease_grant_response__descriptor);
}

struct answer client_lease_revoke(struct client *c, int64_t id)
{
    Etcdserverpb__LeaseRevokeRequest rq =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;

    rq.id = id;
    return client_call(c, "/etcdserverpb.Lease/LeaseRevoke", &rq.base,
                       &etcdserverpb__lease_revoke_response__descriptor);
}

struct answer client_lease_keep_alive(struct client *c, int64_t id)
{
    Etcdserverpb__LeaseKeepAliveRequest rq =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;

    rq.id = id;
    return client_call(c, "/etcdserverpb.Lease/LeaseKeepAlive", &rq.base,
                       &etcdserverpb__lease_keep_alive_response__descriptor);
}

struct answer client_lease_time_to_live(struct client *c, int64_t id)
{
    Etcdserverpb__LeaseTimeToLiveRequest rq =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;

    rq.id = id;
    return client_call(c, "/etcdserverpb.Lease/LeaseTimeToLive", &rq.base,
                       &etcdserverpb__lease_time_to_live_response__descriptor);
}

/* ---- locks --------------------------------------------------------------- */

void call_acquire(struct call *call, struct client *c,
                  const struct lock_request *lock)
{
    Pawl__V1__AcquireRequest rq = PAWL__V1__ACQUIRE_REQUEST__INIT;

    rq.name = text_bytes(lock->name);
    rq.lease = lock->lease;
    if (lock->ttl_s != 0) {
        struct answer a = client_lease_grant(c, lock->lease, lock->ttl_s);

        /* If the grant has failed, the Acquire reports that. */
        rq.lease = a.code == GRPC_OK ? a.grant->id : lock->lease;
        answer_release(&a);
    }
    rq.try_only = lock->try_only;
    call_start(call, c, "/pawl.v1.Lock/Acquire", &rq.base,
               &pawl__v1__acquire_response__descriptor, nullptr, 0);
}

struct answer client_acquire(struct client *c, const struct lock_request *lock)
{
    for (;;) {
        struct call call;
        struct answer a;

        call_acquire(&call, c, lock);
        a = finish(&call);
        if (lock->ttl_s == 0 || a.code != status_code(ST_LEASE_NOT_FOUND)) {
            return a;
        }
        answer_release(&a); /* its new lease has expired already */
    }
}

struct answer client_release(struct client *c, const struct fence *held)
{
    Pawl__V1__ReleaseRequest rq = PAWL__V1__RELEASE_REQUEST__INIT;

    rq.key = text_bytes(held->key);
    rq.token = held->token;
    return client_call(c, "/pawl.v1.Lock/Release", &rq.base,
                       &pawl__v1__release_response__descriptor);
}

struct answer client_check(struct client *c, const char *name, int64_t token)
{
    Pawl__V1__CheckRequest rq = PAWL__V1__CHECK_REQUEST__INIT;

    rq.name = text_bytes(name);
    rq.token = token;
    return client_call(c, "/pawl.v1.Lock/Check", &rq.base,
                       &pawl__v1__check_response__descriptor);
}

struct fence fence_of(const Pawl__V1__AcquireResponse *grant)
{
    struct fence f = {.token = grant->token};

    snprintf(f.key, sizeof(f.key), "%.*s", (int)grant->key.len,
             (const char *)grant->key.data);
    return f;
}
