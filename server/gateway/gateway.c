/*
 * gateway.c - passes each HTTP/1.1 request to the JSON API or to the handler of
 * its route.
 */
#include "server/gateway/gateway.h"

#include <stdlib.h>
#include <string.h>

#include "server/api/api.h"
#include "server/base/startup.h"
#include "server/base/task.h"
#include "server/gateway/jsoncall.h"

/* A request for /metrics that waits for its turn. In the call's arena. */
struct scrape {
    struct http_request *request;
    TAILQ_ENTRY(scrape) link;
};

struct gateway {
    struct api *api; /* NULL until the member has started */
    struct gateway_config config;
    TAILQ_HEAD(, scrape) scrapes;
    struct task scraper; /* ready while there are scrapes */
};

static void respond_with_metrics(struct http_request *r)
{
    struct buffer out = {};

    metrics_print(&out, &(struct metrics_sources){
                            .service = r->service,
                            .waiters = r->api->waiters,
                            .stats = r->api->stats,
                            .watches = watch_streams_stats(r->api->watches),
                            .health = r->api->health,
                            .client_tls = r->config->tls,
                            .start_time = r->config->start_time,
                        });
    http_respond(r, 200, "text/plain; version=0.0.4; charset=utf-8", out.data,
                 out.size);
    buffer_release(&out);
}

static void remove_scrape(struct http_request *r)
{
    struct gateway *g = rpc_http_context(r->call);
    struct scrape *s = r->context;

    TAILQ_REMOVE(&g->scrapes, s, link);
    if (TAILQ_EMPTY(&g->scrapes)) {
        task_dequeue(&g->scraper);
    }
}

static size_t serve_next_scrape(struct task *t, size_t work_max)
{
    struct gateway *g = CONTAINER_OF(t, struct gateway, scraper);
    struct http_request *r = TAILQ_FIRST(&g->scrapes)->request;

    task_wake(node_tasks(r->service->node), t);
    remove_scrape(r);
    respond_with_metrics(r);
    return work_max;
}

/*
 * A scrape needs no credentials, and its work grows with the number of
 * connections. So an event loop iteration serves only one. All scrapes share
 * one task, so that they cannot crowd out other tasks.
 */
static void serve_metrics(struct http_request *r)
{
    struct gateway *g = rpc_http_context(r->call);
    struct scrape *s = arena_alloc(rpc_call_arena(r->call), sizeof(*s));

    s->request = r;
    r->context = s;
    r->cancel = remove_scrape;
    TAILQ_INSERT_TAIL(&g->scrapes, s, link);
    task_wake(node_tasks(r->service->node), &g->scraper);
}

/*
 * A path that ends with '/' also serves all paths below it. The path "/" is an
 * exception.
 */
static const struct route {
    const char *path;
    void (*serve)(struct http_request *r);
    /* The route cannot be served until the member has started. */
    bool needs_service;
} routes[] = {
    {"/version", serve_version, false}, {"/health", serve_health, false},
    {"/livez", serve_checks, false},    {"/livez/", serve_checks, false},
    {"/readyz", serve_checks, false},   {"/readyz/", serve_checks, false},
    {"/metrics", serve_metrics, true},  {"/", serve_home, true},
    {"/ui", serve_home, true},          {"/ui/", serve_ui, true},
};

static const struct route *find_route(const char *path)
{
    for (size_t i = 0; i < ARRAY_LENGTH(routes); i++) {
        size_t size = strlen(routes[i].path);
        bool is_folder = size > 1 && routes[i].path[size - 1] == '/';

        if (is_folder ? strncmp(path, routes[i].path, size) == 0
                      : strcmp(path, routes[i].path) == 0) {
            return &routes[i];
        }
    }
    return nullptr;
}

static bool is_method(const struct rpc_call *c, const char *method)
{
    return strcmp(rpc_http_method(c), method) == 0;
}

static void serve_route(struct http_request *r)
{
    const struct route *route = find_route(r->path);

    if (route == nullptr) {
        http_respond_text(r, 404, "404 page not found\n");
    } else if (!is_method(r->call, "GET") && !is_method(r->call, "HEAD")) {
        http_respond_text(r, 405, "Method Not Allowed\n");
    } else if (r->service == nullptr && route->needs_service) {
        http_respond_text(
            r, 503,
            arena_printf(rpc_call_arena(r->call), "%s\n", startup_text().text));
    } else {
        route->serve(r);
    }
}

static void on_request(struct rpc_call *c)
{
    const struct gateway *g = rpc_http_context(c);
    struct http_request *r = arena_alloc(rpc_call_arena(c), sizeof(*r));
    const char *target = rpc_http_target(c);
    size_t size = strcspn(target, "?");

    r->call = c;
    r->api = g->api;
    r->service = g->api != nullptr ? &g->api->service : nullptr;
    r->config = &g->config;
    r->path = arena_printf(rpc_call_arena(c), "%.*s", (int)size, target);
    r->query = target[size] == '?' ? target + size + 1 : "";
    rpc_http_set_state(c, r);
    if (!origin_admit(r)) {
        return;
    }
    if (is_method(c, "OPTIONS")) {
        http_respond_text(r, 200, "");
    } else if (g->config.serves_json && json_call_has_path(r->path)) {
        json_call_open(r);
    } else {
        serve_route(r);
    }
}

static void on_close(struct rpc_call *c)
{
    struct http_request *r = rpc_http_state(c);

    if (r->cancel != nullptr) {
        r->cancel(r);
    }
    if (r->json != nullptr) {
        json_call_close(r->json);
    }
}

static const struct rpc_http http = {
    .protocol = &h2_http1,
    .on_request = on_request,
    .on_data = json_call_data,
    .on_end = json_call_end,
    .on_close = on_close,
    .on_start = json_call_start,
    .on_finish = json_call_finish,
    .translate = json_call_translate,
};

struct gateway *gateway_new(const struct gateway_config *config)
{
    struct gateway *g = mem_alloc(1, sizeof(*g));

    g->config = *config;
    TAILQ_INIT(&g->scrapes);
    g->scraper.step = serve_next_scrape;
    return g;
}

void gateway_serve(struct gateway *g, struct rpc_server *server)
{
    rpc_server_set_http(server, &http, g);
}

void gateway_set_api(struct gateway *g, struct api *api)
{
    g->api = api;
}

void gateway_free(struct gateway *g)
{
    free(g);
}

const char *gateway_route_path(size_t i)
{
    return i < ARRAY_LENGTH(routes) ? routes[i].path : nullptr;
}
