/*
 * client.h - synchronous calls to one server.
 *
 * A client has its own event loop and belongs to one thread. A call is either
 * waited for at once (client_put() and the like), or started and then waited
 * for or cancelled later (struct call).
 */
#ifndef E2E_CLIENT_H
#define E2E_CLIENT_H

#include "etcd/rpc.pb-c.h"
#include "pawl.pb-c.h"
#include "proto/rpc/rpc.h"

struct client; /* a connection to one address */

struct client *client_new(const char *address);
/* A client for the peer port, with a key that no member knows. */
struct client *client_new_outsider(const char *address);
/* Calls that are not done yet are canceled. c may be NULL. */
void client_free(struct client *c);
/* Set the timeout of all later calls. It is 5000 ms at first. */
void client_set_timeout(struct client *c, uint64_t timeout_ms);

/* Run the client's event loop until something arrives, or until the timeout. */
void client_turn(struct client *c, uint64_t timeout_ms);

/* How a call ended. any is NULL unless code is GRPC_OK. If the server sent
 * several messages, it is all of them, merged. */
struct answer {
    enum grpc_code code;
    char text[256];
    bool maybe_processed; /* only if it failed */
    union {
        ProtobufCMessage *any;
        Etcdserverpb__PutResponse *put;
        Etcdserverpb__RangeResponse *range;
        Etcdserverpb__DeleteRangeResponse *deleted;
        Etcdserverpb__LeaseGrantResponse *grant;
        Etcdserverpb__LeaseKeepAliveResponse *keep_alive;
        Etcdserverpb__LeaseTimeToLiveResponse *time_to_live;
        Etcdserverpb__LeaseRevokeResponse *revoke;
        Etcdserverpb__StatusResponse *status;
        Pawl__V1__AcquireResponse *acquire;
        Pawl__V1__ReleaseResponse *release;
        Pawl__V1__CheckResponse *check;
    };
};

void answer_release(struct answer *a);

/* ---- any call ------------------------------------------------------------ */

/*
 * A call in progress. The caller keeps this memory from call_start() until the
 * call is done.
 */
struct call {
    struct client *client;
    struct rpc_call *rpc; /* NULL: done */
    struct answer answer; /* the caller's, once done */
    void (*receive)(void *context,
                    const ProtobufCMessage *m); /* stream_open() */
    void *context;
};

/* metadata may be NULL. */
void call_start(struct call *call, struct client *c, const char *path,
                const ProtobufCMessage *request,
                const ProtobufCMessageDescriptor *response,
                const struct rpc_metadata *metadata, size_t n_metadata);
/* A stream without a deadline. receive() gets each message, borrowed for the
 * call; call->answer has only code and text. */
void stream_open(struct call *call, struct client *c, const char *path,
                 const ProtobufCMessageDescriptor *response,
                 void (*receive)(void *context, const ProtobufCMessage *m),
                 void *context);
void stream_send(struct call *call, const ProtobufCMessage *m);
/* Wait for the end of the call. Returns false if it is not done after the
 * timeout. */
bool call_wait(struct call *call, uint64_t timeout_ms);
void call_cancel(struct call *call);

/* Send a request and wait for its answer. While the member is starting, the
 * call is retried until the timeout. */
struct answer client_call(struct client *c, const char *path,
                          const ProtobufCMessage *request,
                          const ProtobufCMessageDescriptor *response);

/* ---- common calls -------------------------------------------------------- */

/* What a fenced write carries: pawl-fence-key-bin and pawl-fence-token. */
struct fence {
    char key[128];
    int64_t token;
};

/* fence may be NULL. */
struct answer client_put(struct client *c, const char *key, const char *value,
                         int64_t lease, const struct fence *fence);
struct answer client_delete(struct client *c, const char *key,
                            const struct fence *fence);
/* Revision 0 is the newest revision. */
struct answer client_get(struct client *c, const char *key, int64_t revision,
                         bool serializable);
/* Read at most `limit` keys, from `key` up to but not including `end`. */
struct answer client_range(struct client *c, const char *key, const char *end,
                           int64_t revision, int64_t limit, bool serializable);
struct answer client_status(struct client *c);

struct answer client_lease_grant(struct client *c, int64_t id, int64_t ttl_s);
struct answer client_lease_revoke(struct client *c, int64_t id);
struct answer client_lease_keep_alive(struct client *c, int64_t id);
struct answer client_lease_time_to_live(struct client *c, int64_t id);

struct lock_request {
    const char *name;
    int64_t lease;
    /* If not 0, a lease with this TTL is granted first, unless it exists. If
     * lease is 0, the server chooses its id. Nothing renews it. */
    int64_t ttl_s;
    bool try_only;
};

void call_acquire(struct call *call, struct client *c,
                  const struct lock_request *lock);
struct answer client_acquire(struct client *c, const struct lock_request *lock);
struct answer client_release(struct client *c, const struct fence *held);
struct answer client_check(struct client *c, const char *name, int64_t token);
/* The fence of a grant. */
struct fence fence_of(const Pawl__V1__AcquireResponse *grant);

#endif
