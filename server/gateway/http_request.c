/*
 * http_request.c - sends HTTP/1.1 responses, and parses query parameters.
 */
#include "server/gateway/http_request.h"

#include <event2/http.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"

void http_add_header(struct http_request *r, const char *name,
                     const char *value)
{
    ASSERT(r->n_headers < ARRAY_LENGTH(r->headers));
    r->headers[r->n_headers++] = (struct rpc_http_header){name, value};
}

/* Fills headers, and returns their number. Up to seven of them are set here,
 * and the handler may add more. */
#define HEADERS_MAX (7 + HTTP_EXTRA_HEADERS_MAX)
static size_t make_headers(const struct http_request *r,
                           struct rpc_http_header *headers, int status,
                           const char *type)
{
    size_t n = 5;

    headers[0] = (struct rpc_http_header){
        "Access-Control-Allow-Headers",
        "accept, content-type, authorization, pawl-progress-ms"};
    headers[1] = (struct rpc_http_header){"Access-Control-Allow-Methods",
                                          "POST, GET, OPTIONS, PUT, DELETE"};
    headers[2] = (struct rpc_http_header){"Vary", "Origin"};
    headers[3] = (struct rpc_http_header){"Content-Type", type};
    headers[4] = (struct rpc_http_header){"X-Content-Type-Options", "nosniff"};
    if (r->origin != nullptr) {
        headers[n++] =
            (struct rpc_http_header){"Access-Control-Allow-Origin", r->origin};
    }
    if (status == 405) {
        headers[n++] = (struct rpc_http_header){"Allow", "GET"};
    }
    for (size_t i = 0; i < r->n_headers; i++) {
        headers[n++] = r->headers[i];
    }
    return n;
}

void http_respond(struct http_request *r, int status, const char *type,
                  const void *body, size_t size)
{
    struct rpc_http_header headers[HEADERS_MAX];
    size_t n = make_headers(r, headers, status, type);

    r->cancel = nullptr;
    rpc_http_respond(r->call, status, headers, n, body, size);
}

void http_start_response(struct http_request *r, const char *type)
{
    struct rpc_http_header headers[HEADERS_MAX];
    size_t n = make_headers(r, headers, 200, type);

    rpc_http_start(r->call, headers, n);
}

void http_respond_text(struct http_request *r, int status, const char *text)
{
    http_respond(r, status, "text/plain; charset=utf-8", text, strlen(text));
}

static bool decodes_to(struct slice encoded, const char *value)
{
    char *text = mem_printf("%.*s", (int)encoded.size, encoded.data);
    char *decoded = evhttp_uridecode(text, 1, nullptr);
    bool is_equal = decoded != nullptr && strcmp(decoded, value) == 0;

    free(decoded);
    free(text);
    return is_equal;
}

/* The query is parsed here, because libevent's parser rejects parameters
 * without a value. */
bool http_has_parameter(const struct http_request *r, const char *name,
                        const char *value)
{
    const char *at = r->query;

    while (*at != '\0') {
        size_t size = strcspn(at, "&");
        size_t name_size = strcspn(at, "&=");
        size_t value_start = MIN(name_size + 1, size);
        struct slice found = {(const uint8_t *)at + value_start,
                              size - value_start};

        if (slice_is((struct slice){(const uint8_t *)at, name_size}, name) &&
            (value == nullptr || decodes_to(found, value))) {
            return true;
        }
        at += size + (at[size] == '&' ? 1 : 0);
    }
    return false;
}
