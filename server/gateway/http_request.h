/*
 * http_request.h - one HTTP/1.1 request, and how to respond to it. The
 * functions that serve the paths are declared here too. Main thread.
 */
#ifndef PAWL_GATEWAY_HTTP_REQUEST_H
#define PAWL_GATEWAY_HTTP_REQUEST_H

#include "server/gateway/gateway.h"
#include "server/request/service.h"

#define HTTP_EXTRA_HEADERS_MAX 3

/* One request. In the call's arena. */
struct http_request {
    struct rpc_call *call;
    /* These two are NULL until the member has started. */
    struct service *service;
    struct api *api;
    const struct gateway_config *config;
    /* The origin that may read the response, or "*", or NULL. */
    const char *origin;
    const char *path;  /* such as "/livez/serializable_read" */
    const char *query; /* such as "verbose&exclude=x"; may be "" */
    /* A handler that responds later sets this function. It is called if the
     * client disconnects before the response. */
    void (*cancel)(struct http_request *r);
    void *context;          /* for the handler's own use */
    struct json_call *json; /* NULL unless it is for the JSON API */
    /* The headers that http_add_header() has added. */
    struct rpc_http_header headers[HTTP_EXTRA_HEADERS_MAX];
    size_t n_headers;
};

/* Adds a header to those that all responses have. Both strings are borrowed
 * until the response is sent. */
void http_add_header(struct http_request *r, const char *name,
                     const char *value);

/* Sends the response; r must not be used afterwards. type is the content type.
 * body is copied. */
void http_respond(struct http_request *r, int status, const char *type,
                  const void *body, size_t size);
/* Sends only the headers, with the status 200. The JSON API uses this, and
 * translates the body from messages. */
void http_start_response(struct http_request *r, const char *type);
void http_respond_text(struct http_request *r, int status, const char *text);

/* Returns true if the query has a parameter with this name and this decoded
 * value. If value is NULL, any value matches. The query is scanned once. */
bool http_has_parameter(const struct http_request *r, const char *name,
                        const char *value);

/* Checks the headers Host and Origin, and sets r->origin. Returns false if it
 * has rejected the request; then r must not be used. */
bool origin_admit(struct http_request *r);

void serve_version(struct http_request *r);
void serve_health(struct http_request *r);
void serve_checks(struct http_request *r); /* /livez and /readyz */
void serve_ui(struct http_request *r);     /* a file of the web UI */
void serve_home(struct http_request *r);   /* redirects to the web UI */

#endif
