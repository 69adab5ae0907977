/*
 * gateway.h - the HTTP server of the client port (not a proxy, unlike `etcd
 * gateway`). It serves health checks, metrics, the JSON API and the web UI,
 * over HTTP/1.1.
 *
 * A path is served by the function in its row of routes[] (gateway.c), which
 * responds through http_request.h, immediately or later. Call these functions
 * only from the main thread.
 */
#ifndef PAWL_GATEWAY_H
#define PAWL_GATEWAY_H

#include "proto/rpc/http.h"

struct api;
struct gateway;
struct tls;

/* Pointers are borrowed until gateway_free(), and may be NULL. */
struct gateway_config {
    const struct tls *tls; /* only for certificate metrics */
    const char *origins;   /* --cors; NULL allows none */
    const char *hosts;     /* --host-whitelist; NULL allows all */
    /* Enables the JSON API, and the web UI, which depends on it. */
    bool serves_json;
    bool ui_can_write;  /* the web UI may change keys */
    int64_t start_time; /* when the process started, in seconds since 1970 */
};

/* config is copied. */
struct gateway *gateway_new(const struct gateway_config *config);
/* Serves HTTP/1.1 on all connections of server from now on. The JSON API calls
 * the methods of this server. The gateway must be freed after the server. */
void gateway_serve(struct gateway *g, struct rpc_server *server);
/* Call this when the member has started. Until then, requests get 503 with
 * startup_text(), except for /livez and /version. */
void gateway_set_api(struct gateway *g, struct api *api);
void gateway_free(struct gateway *g); /* NULL is fine */

/* Returns the path of row i of routes[], or NULL after the last row. For
 * tests. */
const char *gateway_route_path(size_t i);

#endif
