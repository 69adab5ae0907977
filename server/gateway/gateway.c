/*
 * gateway.c - finds what serves a path.
 */
#include "server/gateway/gateway.h"

#include <event2/http.h>
#include <stdlib.h>
#include <string.h>

#include "proto/rpc/http.h"
#include "server/base/startup.h"
#include "server/gateway/calls.h"

struct gateway {
    struct service *service; /* NULL: the member has not started yet */
    struct gateway_config config;
};

/* A path that ends with '/' also serves all paths below it, except "/". */
static const struct page {
    const char *path;
    void (*serve)(struct page_request *r);
    bool needs_service;
} pages[] = {
    {"/version", page_version, false}, {"/health", page_health, false},
    {"/livez", page_checks, false},    {"/livez/", page_checks, false},
    {"/readyz", page_checks, false},   {"/readyz/", page_checks, false},
    {"/metrics", page_metrics, true},  {"/", page_home, true},
    {"/ui", page_home, true},          {"/ui/", page_ui, true},
};

/* ---- responses ----------------------------------------------------------- */

void gateway_add_header(struct page_request *r, const char *name,
                        const char *value)
{
    ASSERT(r->n_headers < ARRAY_LENGTH(r->headers));
    r->headers[r->n_headers++] = (struct rpc_http_header){name, value};
}

/* The first fields are those of all responses. Returns the number of headers.
 */
#define HEADERS_MAX (7 + PAGE_HEADERS_MAX)
static size_t make_headers(const struct page_request *r,
                           struct rpc_http_header *headers, int status,
                           const char *type)
{
    size_t n = 5;

    headers[0] = (struct rpc_http_header){
        "Access-Control-Allow-Headers", "accept, content-type, authorization"};
    headers[1] = (struct rpc_http_header){"Access-Control-Allow-Methods",
                                          "POST, GET, OPTIONS, PUT, DELETE"};
    headers[2] = (struct rpc_http_header){"Vary", "Origin"};
    headers[3] = (struct rpc_http_header){"Content-Type", type};
    headers[4] = (struct rpc_http_header){"X-Content-Type-Options", "nosniff"};
    if (r->origin != NULL) {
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

void gateway_respond(struct page_request *r, int status, const char *type,
                     const void *body, size_t size)
{
    struct rpc_http_header headers[HEADERS_MAX];
    size_t n = make_headers(r, headers, status, type);

    r->cancel = NULL;
    rpc_http_respond(r->call, status, headers, n, body, size);
}

void gateway_start(struct page_request *r, const char *type)
{
    struct rpc_http_header headers[HEADERS_MAX];
    size_t n = make_headers(r, headers, 200, type);

    rpc_http_start(r->call, headers, n);
}

void gateway_respond_text(struct page_request *r, int status, const char *text)
{
    gateway_respond(r, status, "text/plain; charset=utf-8", text, strlen(text));
}

/* libevent's parser of queries refuses parameters without a value. */
const char *gateway_parameter(struct page_request *r, const char *name,
                              size_t i)
{
    size_t size = strlen(name);
    const char *at = r->query;

    while (*at != '\0') {
        size_t length = strcspn(at, "&");

        if (length >= size && memcmp(at, name, size) == 0 &&
            (length == size || at[size] == '=') && i-- == 0) {
            const char *value = at + size + (length > size ? 1 : 0);
            char *encoded =
                arena_printf(rpc_call_arena(r->call), "%.*s",
                             (int)(length - (size_t)(value - at)), value);
            char *decoded = evhttp_uridecode(encoded, 1, NULL);

            value = arena_printf(rpc_call_arena(r->call), "%s",
                                 decoded != NULL ? decoded : encoded);
            free(decoded);
            return value;
        }
        at += length + (at[length] == '&' ? 1 : 0);
    }
    return NULL;
}

/* ---- requests ------------------------------------------------------------ */

static const struct page *find_page(const char *path)
{
    for (size_t i = 0; i < ARRAY_LENGTH(pages); i++) {
        size_t size = strlen(pages[i].path);
        bool is_folder = size > 1 && pages[i].path[size - 1] == '/';

        if (is_folder ? strncmp(path, pages[i].path, size) == 0
                      : strcmp(path, pages[i].path) == 0) {
            return &pages[i];
        }
    }
    return NULL;
}

static bool is_method(const struct rpc_call *c, const char *method)
{
    return strcmp(rpc_http_method(c), method) == 0;
}

static void serve_page(struct page_request *r)
{
    const struct page *page = find_page(r->path);

    if (page == NULL) {
        gateway_respond_text(r, 404, "404 page not found\n");
    } else if (!is_method(r->call, "GET") && !is_method(r->call, "HEAD")) {
        gateway_respond_text(r, 405, "Method Not Allowed\n");
    } else if (r->service == NULL && page->needs_service) {
        gateway_respond_text(
            r, 503,
            arena_printf(rpc_call_arena(r->call), "%s\n", startup_text().text));
    } else {
        page->serve(r);
    }
}

static void on_request(struct rpc_call *c)
{
    const struct gateway *g = rpc_http_context(c);
    struct page_request *r = arena_alloc(rpc_call_arena(c), sizeof(*r));
    const char *target = rpc_http_target(c);
    size_t size = strcspn(target, "?");

    r->call = c;
    r->service = g->service;
    r->config = &g->config;
    r->path = arena_printf(rpc_call_arena(c), "%.*s", (int)size, target);
    r->query = target[size] == '?' ? target + size + 1 : "";
    rpc_http_set_state(c, r);
    if (!origin_admit(r)) {
        return;
    }
    if (is_method(c, "OPTIONS")) {
        gateway_respond_text(r, 200, "");
    } else if (g->config.serves_json && json_call_has_path(r->path)) {
        json_call_open(r);
    } else {
        serve_page(r);
    }
}

static struct json_call *json_of(const struct rpc_call *c)
{
    return ((struct page_request *)rpc_http_state(c))->json;
}

/* Pages need no body. */
static void on_data(struct rpc_call *c, const uint8_t *data, size_t size)
{
    if (json_of(c) != NULL) {
        json_call_data(json_of(c), data, size);
    }
}

static void on_end(struct rpc_call *c)
{
    if (json_of(c) != NULL) {
        json_call_end(json_of(c));
    }
}

static void on_close(struct rpc_call *c)
{
    struct page_request *r = rpc_http_state(c);

    if (r->cancel != NULL) {
        r->cancel(r);
    }
    if (r->json != NULL) {
        json_call_close(r->json);
    }
}

static void on_start(struct rpc_call *c)
{
    json_call_start(json_of(c));
}

static void on_touch(struct rpc_call *c)
{
    json_call_touch(json_of(c));
}

static void on_finish(struct rpc_call *c, enum grpc_code code, const char *text)
{
    json_call_finish(json_of(c), code, text);
}

static size_t translate(struct rpc_call *c, uint8_t *text, size_t size,
                        bool *more)
{
    return json_call_translate(json_of(c), text, size, more);
}

static const struct rpc_http http = {
    .protocol = &h2_http1,
    .on_request = on_request,
    .on_data = on_data,
    .on_end = on_end,
    .on_close = on_close,
    .on_start = on_start,
    .on_touch = on_touch,
    .on_finish = on_finish,
    .translate = translate,
};

struct gateway *gateway_new(const struct gateway_config *config)
{
    struct gateway *g = mem_alloc(1, sizeof(*g));

    g->config = *config;
    return g;
}

void gateway_serve(struct gateway *g, struct rpc_server *server)
{
    rpc_server_set_http(server, &http, g);
}

void gateway_set_service(struct gateway *g, struct service *s)
{
    g->service = s;
}

void gateway_free(struct gateway *g)
{
    free(g);
}
