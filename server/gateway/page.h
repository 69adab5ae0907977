/*
 * page.h - one request of HTTP/1.1, and how to respond to it. The functions
 * that serve the paths are declared here too. Main thread.
 */
#ifndef PAWL_GATEWAY_PAGE_H
#define PAWL_GATEWAY_PAGE_H

#include "server/gateway/gateway.h"
#include "server/request/service.h"

#define PAGE_HEADERS_MAX 3

/* In the call's arena: rpc_call_arena(). */
struct page_request {
    struct rpc_call *call;
    /* These two are NULL until the member has started. */
    struct service *service;
    struct api *api;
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
void page_add_header(struct page_request *r, const char *name,
                     const char *value);

/* r must not be used afterwards. type: of the content. body is copied. */
void page_respond(struct page_request *r, int status, const char *type,
                  const void *body, size_t size);
/* The response of a method: its body is translated from messages. */
void page_start_response(struct page_request *r, const char *type);
void page_respond_text(struct page_request *r, int status, const char *text);

/*
 * The i-th value of a parameter of the query, decoded, in the call's arena; ""
 * if it has none. NULL: there is no i-th.
 */
const char *page_parameter(struct page_request *r, const char *name, size_t i);

/* Check Host and Origin, and set r->origin. False: the request was refused, and
 * r must not be used. */
bool origin_admit(struct page_request *r);

void page_version(struct page_request *r);
void page_health(struct page_request *r);
void page_checks(struct page_request *r); /* /livez and /readyz */
void page_ui(struct page_request *r);     /* a file of the page for operators */
void page_home(struct page_request *r);   /* redirects to that page */

#endif
