/*
 * pawl.c - opens, clones and closes a handle: its options, endpoints and TLS.
 */
#include "client/c/engine.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "proto/base/dns_cache.h"
#include "proto/base/srv.h"
#include "proto/base/text.h"
#include "proto/base/url.h"

#define ENDPOINTS_DEFAULT "127.0.0.1:2379"
#define CALL_TIMEOUT_MS 5000

const char *pawl_version(void)
{
    return PAWL_VERSION;
}

const char *pawl_status_text(enum pawl_status status)
{
    static const char *const texts[] = {
        [PAWL_OK] = "ok",
        [PAWL_INVALID] = "invalid request",
        [PAWL_NOT_FOUND] = "not found",
        [PAWL_EXISTS] = "already exists",
        [PAWL_NOT_ACQUIRED] = "lock not acquired",
        [PAWL_LOST] = "lease lost",
        [PAWL_FENCED] = "fencing token rejected",
        [PAWL_REJECTED] = "rejected",
        [PAWL_OUT_OF_RANGE] = "out of range",
        [PAWL_LIMIT_EXCEEDED] = "limit exceeded",
        [PAWL_DENIED] = "permission denied",
        [PAWL_UNSUPPORTED] = "not supported",
        [PAWL_UNAVAILABLE] = "unavailable",
        [PAWL_TIMEOUT] = "timed out",
        [PAWL_MAYBE_APPLIED] = "maybe applied",
        [PAWL_INTERNAL] = "internal error",
        [PAWL_RESULT_LOST] = "applied, but the result was lost",
        [PAWL_COMPARISON_FAILED] =
            "the comparison failed, and the result was lost",
        [PAWL_CLUSTER_ID_MISMATCH] = "cluster ID mismatch",
    };

    return (size_t)status < ARRAY_LENGTH(texts) ? texts[status]
                                                : "unknown status";
}

/* A new option takes its space from the field reserved: see libpawl.map. */
#define KEEPS_SIZE(name, bytes)                                                \
    static_assert(sizeof(void *) != 8 || sizeof(struct name) == (bytes),       \
                  "the size of " #name " has changed")
KEEPS_SIZE(pawl_options, 344);
KEEPS_SIZE(pawl_get_options, 160);
KEEPS_SIZE(pawl_put_options, 88);
KEEPS_SIZE(pawl_delete_options, 96);
KEEPS_SIZE(pawl_history_options, 80);
KEEPS_SIZE(pawl_watch_options, 104);
KEEPS_SIZE(pawl_lock_options, 136);
KEEPS_SIZE(pawl_observe_options, 88);

void options_copy(void *to, size_t size, const void *from)
{
    if (from != nullptr) {
        memcpy(to, from, size);
    } else {
        memset(to, 0, size);
    }
}

/*
 * The files are read again later, when the program may have changed its
 * directory. Symbolic links are not resolved, because a certificate renewal may
 * replace them.
 */
static const char *absolute(struct arena *arena, const char *file)
{
    char *directory;

    if (file == nullptr || file[0] == '\0') {
        return nullptr;
    }
    directory = file[0] != '/' ? getcwd(nullptr, 0) : nullptr;
    if (directory != nullptr && access(directory, X_OK) == 0) {
        file = arena_printf(arena, "%s/%s", directory, file);
    }
    free(directory);
    return file;
}

/* Do endpoints without a scheme use TLS? */
static bool wants_tls(const struct pawl_options *o)
{
    return o->tls || o->tls_skip_verify || text_is_set(o->ca_file) ||
           text_is_set(o->cert_file) || text_is_set(o->key_file);
}

/* Loads the files for TLS, if an endpoint needs them. Returns false on failure,
 * and writes the reason to error. */
static bool load_tls(struct pawl *p, const struct pawl_options *o, char *error)
{
    struct arena arena;
    char *text = nullptr;
    bool needed = false;

    for (size_t i = 0; i < p->endpoints.n; i++) {
        needed = needed || url_uses_tls(p->endpoints.addresses[i]);
    }
    if (!needed) {
        return true;
    }
    if (text_is_set(o->cert_file) != text_is_set(o->key_file)) {
        snprintf(
            error, PAWL_ERROR_BYTES,
            "a client certificate and its private key must be given together");
        return false;
    }
    tls_disable_exit_handler();
    arena_init(&arena);
    p->shared->tls = tls_context_new(
        &(struct tls_config){
            .check = o->tls_skip_verify ? TLS_CHECK_NONE : TLS_CHECK_CA,
            .role = TLS_ROLE_CLIENT,
            .ca_file = absolute(&arena, o->ca_file),
            .cert_file = absolute(&arena, o->cert_file),
            .key_file = absolute(&arena, o->key_file),
        },
        &text);
    if (p->shared->tls == nullptr) {
        snprintf(error, PAWL_ERROR_BYTES, "%s", text);
    }
    arena_release(&arena);
    free(text);
    return p->shared->tls != nullptr;
}

/*
 * libevent terminates the process if it cannot get the three descriptors for a
 * new event base. So check first that they are available, with a margin for
 * other threads.
 */
static struct event_base *base_new(void)
{
    int fds[6];
    size_t n = 0;

    while (n < ARRAY_LENGTH(fds)) {
        fds[n] = eventfd(0, EFD_CLOEXEC);
        if (fds[n] < 0) {
            break;
        }
        n++;
    }
    for (size_t i = 0; i < n; i++) {
        close(fds[i]);
    }
    return n == ARRAY_LENGTH(fds) ? event_base_new() : nullptr;
}

/*
 * Creates a handle, which takes ownership of endpoints. Returns NULL if the
 * process has no descriptors left.
 */
static struct pawl *handle_new(struct endpoints endpoints)
{
    struct event_base *base = base_new();
    struct pawl *p;

    if (base == nullptr) {
        endpoints_release(&endpoints);
        return nullptr;
    }
    p = mem_alloc(1, sizeof(*p));
    p->base = base;
    p->loop = rpc_loop_new(base);
    p->error = mem_strdup("");
    TAILQ_INIT(&p->parked);
    p->endpoints = endpoints;
    p->connections = mem_alloc(CONNECTIONS_PER_ENDPOINT * endpoints.n,
                               sizeof(*p->connections));
    p->liveness = mem_alloc(endpoints.n, sizeof(*p->liveness));
    for (size_t i = 0; i < endpoints.n; i++) {
        liveness_init(&p->liveness[i], p, i);
    }
    p->breakers = mem_alloc(endpoints.n, sizeof(*p->breakers));
    return p;
}

static bool is_in_domain(const char *endpoint, const char *domain)
{
    char *host = url_host(endpoint_address(endpoint));
    size_t n = strlen(domain) - (domain[strlen(domain) - 1] == '.');
    const char *end = strlen(host) >= n ? host + strlen(host) - n : nullptr;
    bool is_in = end != nullptr && strncasecmp(end, domain, n) == 0 &&
                 (end == host || end[-1] == '.');

    free(host);
    return is_in;
}

/*
 * Finds the endpoints in SRV records. A DNS response may be forged. So it must
 * not be able to turn TLS off, or to name a server outside of the domain, for
 * which an attacker could get a certificate from a CA of the system.
 */
static bool discover(const struct pawl_options *o, struct endpoints *out,
                     char *error)
{
    const struct srv_query q = {"etcd-client", o->discovery_srv_name,
                                o->discovery_srv, .tls_only = wants_tls(o),
                                .may_be_partial = true};
    bool trusts_any_ca = !text_is_set(o->ca_file) && !o->tls_skip_verify;
    char *why, *urls = srv_lookup(&q, &why);
    bool ok = urls != nullptr && endpoints_parse(urls, false, out, error);

    ASSERT(o->discovery_srv != nullptr);
    if (urls == nullptr) {
        snprintf(error, PAWL_ERROR_BYTES, "%s", why);
    }
    for (size_t i = 0; ok && trusts_any_ca && i < out->n; i++) {
        const char *url = out->addresses[i];

        ok = !url_uses_tls(url) || is_in_domain(url, o->discovery_srv);
        if (!ok) {
            snprintf(error, PAWL_ERROR_BYTES,
                     "SRV target %s is outside the domain %s, so a CA file is "
                     "required",
                     url, o->discovery_srv);
            endpoints_release(out);
        }
    }
    free(urls);
    free(why);
    return ok;
}

static bool find_endpoints(const struct pawl_options *o, struct endpoints *out,
                           char *error)
{
    if (!text_is_set(o->discovery_srv)) {
        return endpoints_parse(o->endpoints != nullptr ? o->endpoints
                                                       : ENDPOINTS_DEFAULT,
                               wants_tls(o), out, error);
    }
    if (o->endpoints != nullptr) {
        snprintf(error, PAWL_ERROR_BYTES,
                 "discovery_srv cannot be used with endpoints");
        return false;
    }
    return discover(o, out, error);
}

struct pawl *pawl_open(const struct pawl_options *options, char *error)
{
    char unwanted[PAWL_ERROR_BYTES];
    struct pawl_options o;
    struct endpoints endpoints;
    struct pawl *p;

    if (error == nullptr) {
        error = unwanted;
    }
    error[0] = '\0';
    options_copy(&o, sizeof(o), options);
    if (text_is_set(o.password) && o.user == nullptr) {
        snprintf(error, PAWL_ERROR_BYTES, "a password requires a user name");
        return nullptr;
    }
    if (!find_endpoints(&o, &endpoints, error)) {
        return nullptr;
    }
    p = handle_new(endpoints);
    if (p == nullptr) {
        snprintf(error, PAWL_ERROR_BYTES, RESOURCES_ERROR);
        return nullptr;
    }
    p->current =
        o.endpoints_in_order ? 0 : (size_t)(random_u64() % endpoints.n);
    p->connect_timeout_ms =
        o.connect_timeout_ms > 0 ? o.connect_timeout_ms : CONNECT_TIMEOUT_MS;
    pawl_set_call_timeout(p, o.call_timeout_ms);
    p->shared = mem_alloc(1, sizeof(*p->shared));
    p->shared->n_handles = 1;
    p->shared->listeners = listeners_new();
    if (o.user != nullptr) {
        p->shared->user = mem_strdup(o.user);
        p->shared->password =
            mem_strdup(o.password != nullptr ? o.password : "");
    }
    if (!load_tls(p, &o, error)) {
        pawl_close(p);
        return nullptr;
    }
    return p;
}

struct pawl *pawl_clone(const struct pawl *p)
{
    struct endpoints endpoints = {.n = p->endpoints.n};
    struct pawl *clone;
    char *known;

    endpoints.addresses = mem_alloc(endpoints.n, sizeof(char *));
    for (size_t i = 0; i < endpoints.n; i++) {
        endpoints.addresses[i] = mem_strdup(p->endpoints.addresses[i]);
    }
    clone = handle_new(endpoints);
    if (clone == nullptr) {
        return nullptr;
    }
    clone->shared = p->shared;
    clone->shared->n_handles++;
    clone->connect_timeout_ms = p->connect_timeout_ms;
    clone->call_timeout_ms = p->call_timeout_ms;
    memcpy(clone->breakers, p->breakers, endpoints.n * sizeof(*p->breakers));
    for (size_t i = 0; i < endpoints.n; i++) {
        clone->liveness[i].round_trip_ms = p->liveness[i].round_trip_ms;
    }
    clone->current = p->current;
    clone->endpoints_agree = p->endpoints_agree;
    clone->token = p->token != nullptr ? mem_strdup(p->token) : nullptr;
    known = dns_cache_format(rpc_loop_dns_cache(p->loop));
    dns_cache_parse(rpc_loop_dns_cache(clone->loop), known);
    free(known);
    return clone;
}

/*
 * This also frees a handle that is not a clone. The last handle frees the
 * shared state.
 */
void pawl_close_clone(struct pawl *p)
{
    identity_stop_queries(p);
    for (size_t i = 0; i < CONNECTIONS_PER_ENDPOINT * p->endpoints.n; i++) {
        rpc_channel_free(p->connections[i].channel);
    }
    rpc_loop_free(p->loop);
    event_base_free(p->base);
    endpoints_release(&p->endpoints);
    if (--p->shared->n_handles == 0) {
        listeners_free(p->shared->listeners);
        tls_context_free(p->shared->tls);
        free(p->shared->user);
        mem_free_secret(p->shared->password);
        free(p->shared);
    }
    free(p->connections);
    free(p->liveness);
    free(p->breakers);
    free(p->token);
    free(p->error);
    free(p);
}

void pawl_close(struct pawl *p)
{
    if (p != nullptr) {
        (void)pawl_on_connection(p, nullptr, nullptr); /* cannot fail */
        engine_release(p->engine);
        call_close_session(p);
        pawl_close_clone(p);
    }
}

enum pawl_status pawl_on_connection(struct pawl *p, pawl_listener *listener,
                                    void *context)
{
    if (!listener_attach(p->shared->listeners, &p->shared->reachable, listener,
                         context)) {
        return pawl_fail(p, PAWL_LIMIT_EXCEEDED, RESOURCES_ERROR);
    }
    return pawl_succeed(p);
}

const char *pawl_error(const struct pawl *p)
{
    return p->error;
}

void pawl_set_call_timeout(struct pawl *p, uint32_t ms)
{
    p->call_timeout_ms = ms > 0 ? ms : CALL_TIMEOUT_MS;
}

size_t pawl_endpoint_count(const struct pawl *p)
{
    return p->endpoints.n;
}

const char *pawl_endpoint(const struct pawl *p, size_t index)
{
    return index < p->endpoints.n ? p->endpoints.addresses[index] : nullptr;
}
