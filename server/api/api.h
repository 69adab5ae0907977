/*
 * api.h - the interface through which the rest of pawld drives all gRPC
 * services of the client port. Main thread.
 *
 *     api_new(), api_serve()
 *     api_iteration(), api_tick()   after the same steps of the node
 *     api_free()
 */
#ifndef PAWL_API_API_H
#define PAWL_API_API_H

#include "server/api/auth.h"
#include "server/api/health.h"
#include "server/api/lease.h"
#include "server/api/maintenance.h"
#include "server/api/publish.h"
#include "server/api/spent.h"
#include "server/api/storage.h"
#include "server/api/watch.h"
#include "server/locks/services.h"
#include "server/locks/subscriptions.h"
#include "server/monitor/parts.h"
#include "server/request/authorize.h"
#include "server/request/response.h"
#include "server/request/write.h"

struct api_config {
    struct service_config service;
    struct watch_config watch;
    struct login_config login;
    struct member_parts parts;
};

/* The components of the client port. None of them sees this struct: each one
 * gets the struct service, and the lower-level components that it needs. */
struct api {
    struct service service;
    /* server/request/ */
    struct authorizer authorizer;
    struct canceled_writes writes;
    struct responses responses;
    /* server/locks/ */
    struct waiters *waiters;
    struct subscriptions *subscriptions;
    struct election_calls elections;
    /* server/monitor/ */
    struct member_parts parts;
    struct member_stats *stats;
    struct health_counts health;
    /* server/api/ */
    struct logins logins;
    struct keep_alives keep_alives;
    struct health_watches health_watches;
    struct leader_moves moves;
    struct storage_calls storage;
    struct watch_config watch_config;
    struct watch_streams *watches;
    struct publisher publisher;
    struct spent_revokes spent;

    /* The rest belongs to api.c. The times are those of node_now_ms(). */
    struct service_binding *bindings; /* one for each gRPC service */
    uint64_t idle_ping_ms;            /* see ping_idle_calls() */
};

/* config is copied. */
struct api *api_new(struct rpc_loop *loop, struct node *node,
                    const struct api_config *config);
void api_free(struct api *api); /* accepts NULL */
/* Adds the methods of all services to the client port. */
void api_serve(struct api *api, struct rpc_server *server);
/* Call this after each node_iteration(), before the responses are sent. Returns
 * true if the node may have new work, so that the next event loop iteration
 * must not wait for input. */
bool api_iteration(struct api *api);
/* Call this after each node_tick(). */
void api_tick(struct api *api);
/* Calls warnlimit_flush() for the warnings about wrong credentials. */
void api_flush_warnings(struct api *api, uint64_t now_ms);

#endif
