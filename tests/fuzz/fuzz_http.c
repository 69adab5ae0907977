/*
 * fuzz_http.c - a server with the JSON API and an arbitrary client of HTTP/1.1.
 *
 * The first byte is the size of the pieces in which the rest arrives; 0: whole.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "etcd/rpc.pb-c.h"
#include "proto/rpc/internal.h"
#include "server/gateway/gateway.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* ---- methods ------------------------------------------------------------- */

/* The request decides how it ends. */
static void on_range(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__RangeRequest *rq = (const void *)m;
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT, *kvs[] = {&kv, &kv};

    kv.key = rq->key;
    kv.value = rq->range_end;
    rs.kvs = kvs;
    rs.n_kvs = (size_t)rq->limit % 3;
    rs.count = rq->revision;
    if (rq->keys_only) {
        rpc_call_fail(c, ST_NO_LEADER);
    } else if (!rq->count_only) { /* else held */
        rpc_call_reply(c, &rs.base);
    }
}

static void on_watch(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__WatchRequest *rq = (const void *)m;
    Etcdserverpb__WatchResponse rs = ETCDSERVERPB__WATCH_RESPONSE__INIT;

    rs.created = true;
    rs.watch_id = rq->request_union_case;
    rpc_call_send(c, &rs.base);
    if (rq->request_union_case ==
        ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST) {
        rpc_call_finish(c, GRPC_ABORTED, "enough");
    }
}

static void on_half_close(struct rpc_call *c)
{
    rpc_call_finish(c, GRPC_OK, nullptr);
}

static const struct rpc_method methods[] = {
    {.path = "/etcdserverpb.KV/Range",
     .request = &etcdserverpb__range_request__descriptor,
     .on_message = on_range},
    {.path = "/etcdserverpb.Watch/Watch",
     .request = &etcdserverpb__watch_request__descriptor,
     .client_streams = true,
     .on_message = on_watch,
     .on_half_close = on_half_close},
};

/* ---- the client ---------------------------------------------------------- */

/* Send the input in pieces, and run the event loop until both sides are
 * idle. */
static void exchange_bytes(struct rpc_loop *loop, int fd, const uint8_t *data,
                           size_t size, size_t piece)
{
    char drop[65536];
    size_t sent = 0;
    int quiet = 0;

    while (quiet < 3) {
        size_t n = size - sent < piece ? size - sent : piece;
        ssize_t written = n > 0 ? send(fd, data + sent, n, MSG_NOSIGNAL) : 0;

        quiet = written > 0 ? 0 : quiet + 1;
        sent += written > 0 ? (size_t)written : 0;
        event_base_loop(rpc_loop_base(loop), EVLOOP_NONBLOCK);
        rpc_loop_flush(loop);
        while (recv(fd, drop, sizeof(drop), 0) > 0) {
            quiet = 0;
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sockaddr address = {.sa_family = AF_UNIX};
    struct rpc_limits limits;
    struct event_base *base;
    struct rpc_loop *loop;
    struct rpc_server *s;
    struct gateway *g;
    int fds[2];

    if (size == 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds)) {
        return 0;
    }
    base = event_base_new();
    loop = rpc_loop_new(base);
    rpc_limits_defaults(&limits);
    limits.message_bytes_max = 1000;
    limits.header_bytes_max = 1000;
    s = rpc_server_new(loop, &limits);
    rpc_server_add(s, methods, ARRAY_LENGTH(methods), nullptr);
    g = gateway_new(
        &(struct gateway_config){.origins = "http://a", .serves_json = true});
    gateway_serve(g, s);
    server_accept(s, fds[0], &address, nullptr);
    exchange_bytes(loop, fds[1], data + 1, size - 1,
                   data[0] > 0 ? data[0] : size);
    rpc_server_free(s);
    gateway_free(g);
    close(fds[1]);
    rpc_loop_free(loop);
    event_base_free(base);
    return 0;
}
