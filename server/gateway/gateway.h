/*
 * gateway.h - what the client port serves beside gRPC: health checks and other
 * pages, over HTTP/1.1.
 *
 * A path is served by the function in its row of pages[] (gateway.c). The
 * function responds with gateway_respond(), at once or later. Main thread.
 */
#ifndef PAWL_GATEWAY_H
#define PAWL_GATEWAY_H

#include "proto/rpc/http.h"
#include "server/request/service.h"

struct gateway;

/* Pointers are borrowed until gateway_free(), and may be NULL. */
struct gateway_config {
    const struct tls *tls; /* of the client port, for the metrics */
    const char *origins;   /* --cors; NULL: none */
    const char *hosts;     /* --host-whitelist; NULL: all */
    bool serves_json;      /* and the page for operators, which needs it */
    bool page_writes;      /* that page offers to change keys */
    int64_t start_time;    /* of the process, in seconds since 1970 */
};

/* config is copied. */
struct gateway *gateway_new(const struct gateway_config *config);
/* Serve HTTP/1.1 on all connections of server from now on. The JSON API calls
 * the methods of this server. Free the gateway after it. */
void gateway_serve(struct gateway *g, struct rpc_server *server);
/* The member has started. Before this, requests get 503 with startup_text(),
 * except /livez and /version. */
void gateway_set_service(struct gateway *g, struct service *s);
void gateway_free(struct gateway *g); /* NULL is fine */

/* ---- for the pages ------------------------------------------------------- */

#define PAGE_HEADERS_MAX 3

/* In the call's arena: rpc_call_arena(). */
struct page_request {
    struct rpc_call *call;
    struct service *service; /* NULL: the member has not started yet */
    const struct gateway_config *config;
    const char *origin; /* that may read the response, or "*"; NULL: none */
    const char *path;   /* "/livez/serializable_read" */
    const char *query;  /* "verbose&exclude=x"; may be "" */
    /* The page may set it: the client disconnected before the response. */
    void (*cancel)(struct page_request *r);
    void *context;          /* the page's */
    struct json_call *json; /* NULL: not of the JSON API */
    struct rpc_http_header headers[PAGE_HEADERS_MAX]; /* the page's */
    size_t n_headers;
};

/* For the response, beside those of all responses. Both are borrowed until
 * then. */
void gateway_add_header(struct page_request *r, const char *name,
                        const char *value);

/* r must not be used afterwards. type: of the content. body is copied. */
void gateway_respond(struct page_request *r, int status, const char *type,
                     const void *body, size_t size);
/* The response of a method: its body is translated from messages. */
void gateway_start(struct page_request *r, const char *type);
void gateway_respond_text(struct page_request *r, int status, const char *text);

/*
 * The i-th value of a parameter of the query, decoded, in the call's arena; ""
 * if it has none. NULL: there is no i-th.
 */
const char *gateway_parameter(struct page_request *r, const char *name,
                              size_t i);

/* Check Host and Origin, and set r->origin. False: the request was refused, and
 * r must not be used. */
bool origin_admit(struct page_request *r);

void page_version(struct page_request *r);
void page_health(struct page_request *r);
void page_checks(struct page_request *r); /* /livez and /readyz */
void page_metrics(struct page_request *r);
void page_ui(struct page_request *r);   /* a file of the page for operators */
void page_home(struct page_request *r); /* redirects to that page */

#endif
