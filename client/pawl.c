/*
 * pawl.c - the handle: options, endpoints, connections, and the error text.
 */
#include "client/internal.h"

#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "proto/base/dns_cache.h"
#include "proto/base/srv.h"
#include "proto/base/url.h"

#define ENDPOINTS_DEFAULT "127.0.0.1:2379"
#define CONNECT_TIMEOUT_MS 2000
#define CALL_TIMEOUT_MS 5000
/* A connection with open calls is closed if nothing arrives for their sum. */
#define PING_INTERVAL_MS 3000
#define PING_TIMEOUT_MS 3000
/* The largest response that is accepted, for large ranges. */
#define MESSAGE_BYTES_MAX ((size_t)256 << 20)

uint64_t pawl_scaled_ms(const struct pawl *p, uint64_t ms)
{
    return p->connect_timeout_ms > CONNECT_TIMEOUT_MS
               ? ms * p->connect_timeout_ms / CONNECT_TIMEOUT_MS
               : ms;
}

const char *pawl_version(void)
{
    return PAWL_VERSION;
}

const char *pawl_status_text(enum pawl_status status)
{
    switch (status) {
    case PAWL_OK:
        return "ok";
    case PAWL_INVALID:
        return "invalid request";
    case PAWL_NOT_FOUND:
        return "not found";
    case PAWL_EXISTS:
        return "exists already";
    case PAWL_NOT_ACQUIRED:
        return "lock not acquired";
    case PAWL_LOST:
        return "lease lost";
    case PAWL_FENCED:
        return "refused by the fencing token";
    case PAWL_REFUSED:
        return "refused";
    case PAWL_OUT_OF_RANGE:
        return "out of range";
    case PAWL_LIMIT:
        return "beyond a limit";
    case PAWL_DENIED:
        return "permission denied";
    case PAWL_UNSUPPORTED:
        return "not supported";
    case PAWL_UNAVAILABLE:
        return "unavailable";
    case PAWL_TIMEOUT:
        return "timed out";
    case PAWL_MAYBE_APPLIED:
        return "maybe applied";
    case PAWL_RESULT_LOST:
        return "applied, but the result is lost";
    case PAWL_COMPARE_FAILED:
        return "the comparison failed, and the result is lost";
    case PAWL_INTERNAL:
        return "internal error";
    }
    return "unknown status";
}

void options_copy(void *to, size_t size, const void *from)
{
    if (from != NULL) {
        memcpy(to, from, size);
    } else {
        memset(to, 0, size);
    }
}

static char *copy(const char *text)
{
    return text != NULL && *text != '\0' ? mem_strdup(text) : NULL;
}

static void copy_tls(struct pawl *p, const struct pawl_options *o)
{
    p->tls_config = (struct tls_config){
        .check = o->tls_skip_verify ? TLS_CHECK_NONE : TLS_CHECK_CA,
        .ca_file = copy(o->ca_file),
        .cert_file = copy(o->cert_file),
        .key_file = copy(o->key_file),
    };
}

static bool is_set(const char *text)
{
    return text != NULL && *text != '\0';
}

/* Do endpoints without a scheme use TLS? */
static bool wants_tls(const struct pawl_options *o)
{
    return o->tls || o->tls_skip_verify || is_set(o->ca_file) ||
           is_set(o->cert_file) || is_set(o->key_file);
}

/* False: error is set, if it is not NULL. */
static bool load_tls(struct pawl *p, char *error)
{
    char *text = NULL;
    bool needed = false;

    for (size_t i = 0; i < p->endpoints.n; i++) {
        needed = needed || url_uses_tls(p->endpoints.addresses[i]);
    }
    if (!needed) {
        return true;
    }
    if ((p->tls_config.cert_file == NULL) != (p->tls_config.key_file == NULL)) {
        text = mem_strdup("a client certificate needs its key, and a key its "
                          "certificate");
    } else {
        p->tls = tls_new(&p->tls_config, &text);
    }
    if (p->tls == NULL && error != NULL) {
        snprintf(error, PAWL_ERROR_BYTES, "%s", text);
    }
    free(text);
    return p->tls != NULL;
}

static struct pawl *handle_new(struct endpoints endpoints,
                               const struct pawl_options *o)
{
    struct pawl *p = mem_alloc(1, sizeof(*p));

    p->base = event_base_new();
    ASSERT(p->base != NULL);
    p->loop = rpc_loop_new(p->base);
    p->endpoints = endpoints;
    p->channels = mem_alloc(endpoints.n, sizeof(struct rpc_channel *));
    p->breakers = mem_alloc(endpoints.n, sizeof(*p->breakers));
    p->current = o->in_order ? 0 : (size_t)(random_u64() % endpoints.n);
    p->connect_timeout_ms =
        o->connect_timeout_ms > 0 ? o->connect_timeout_ms : CONNECT_TIMEOUT_MS;
    pawl_set_call_timeout(p, o->call_timeout_ms);
    if (o->user != NULL) {
        p->user = mem_strdup(o->user);
        p->password = mem_strdup(o->password != NULL ? o->password : "");
    }
    p->error = mem_strdup("");
    p->newest = newest_new();
    copy_tls(p, o);
    return p;
}

static bool is_in_domain(const char *endpoint, const char *domain)
{
    char *host = url_host(endpoint_address(endpoint));
    size_t n = strlen(domain) - (domain[strlen(domain) - 1] == '.');
    const char *end = strlen(host) >= n ? host + strlen(host) - n : NULL;
    bool is_in = end != NULL && strncasecmp(end, domain, n) == 0 &&
                 (end == host || end[-1] == '.');

    free(host);
    return is_in;
}

/*
 * A response of DNS may be forged. It must not turn TLS off, nor name a server
 * for which anybody can get a certificate from a CA of the system.
 */
static bool discover(const struct pawl_options *o, struct endpoints *out,
                     char *error)
{
    const struct srv_query q = {"etcd-client", o->discovery_srv_name,
                                o->discovery_srv, .tls_only = wants_tls(o)};
    bool trusts_any_ca = !is_set(o->ca_file) && !o->tls_skip_verify;
    char *why, *urls = srv_lookup(&q, &why);
    bool ok = urls != NULL && endpoints_parse(urls, false, out, error);

    if (urls == NULL) {
        snprintf(error, PAWL_ERROR_BYTES, "%s", why);
    }
    for (size_t i = 0; ok && trusts_any_ca && i < out->n; i++) {
        const char *url = out->addresses[i];

        ok = !url_uses_tls(url) || is_in_domain(url, o->discovery_srv);
        if (!ok) {
            snprintf(error, PAWL_ERROR_BYTES,
                     "the SRV record %s is outside of %s: that needs a CA file",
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
    if (!is_set(o->discovery_srv)) {
        return endpoints_parse(o->endpoints != NULL ? o->endpoints
                                                    : ENDPOINTS_DEFAULT,
                               wants_tls(o), out, error);
    }
    if (o->endpoints != NULL) {
        snprintf(error, PAWL_ERROR_BYTES, "discovery_srv excludes endpoints");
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

    if (error == NULL) {
        error = unwanted;
    }
    error[0] = '\0';
    options_copy(&o, sizeof(o), options);
    if (is_set(o.password) && o.user == NULL) {
        snprintf(error, PAWL_ERROR_BYTES, "a password needs a user");
        return NULL;
    }
    if (!find_endpoints(&o, &endpoints, error)) {
        return NULL;
    }
    p = handle_new(endpoints, &o);
    if (!load_tls(p, error)) {
        pawl_close(p);
        return NULL;
    }
    return p;
}

struct pawl *pawl_clone(const struct pawl *p)
{
    struct endpoints endpoints = p->endpoints;
    struct pawl_options o = {
        .in_order = true, /* current is set below */
        .connect_timeout_ms = p->connect_timeout_ms,
        .call_timeout_ms = p->call_timeout_ms,
        .ca_file = p->tls_config.ca_file,
        .cert_file = p->tls_config.cert_file,
        .key_file = p->tls_config.key_file,
        .tls_skip_verify = p->tls_config.check == TLS_CHECK_NONE,
        .user = p->user,
        .password = p->password,
    };
    struct pawl *clone;
    char *known;

    endpoints.addresses = mem_alloc(endpoints.n, sizeof(char *));
    for (size_t i = 0; i < endpoints.n; i++) {
        endpoints.addresses[i] = mem_strdup(p->endpoints.addresses[i]);
    }
    clone = handle_new(endpoints, &o);
    if (!load_tls(clone, NULL)) {
        /* A file cannot be read now. Never use clear text instead: without the
         * files, the connections fail. */
        const struct tls_config none = {.check = clone->tls_config.check};
        char *text = NULL;

        clone->tls = tls_new(&none, &text);
        ASSERT(clone->tls != NULL);
    }
    newest_release(clone->newest);
    clone->newest = newest_share(p->newest);
    memcpy(clone->breakers, p->breakers, endpoints.n * sizeof(*p->breakers));
    clone->current = p->current;
    clone->endpoints_agree = p->endpoints_agree;
    memcpy(clone->cluster_id, p->cluster_id, sizeof(p->cluster_id));
    clone->token = p->token != NULL ? mem_strdup(p->token) : NULL;
    known = dns_cache_format(rpc_loop_dns_cache(p->loop));
    dns_cache_parse(rpc_loop_dns_cache(clone->loop), known);
    free(known);
    return clone;
}

void pawl_close(struct pawl *p)
{
    if (p == NULL) {
        return;
    }
    session_close(p);
    for (size_t i = 0; i < p->endpoints.n; i++) {
        rpc_channel_free(p->channels[i]);
    }
    rpc_loop_free(p->loop);
    event_base_free(p->base);
    endpoints_release(&p->endpoints);
    tls_free(p->tls);
    free((char *)(uintptr_t)p->tls_config.ca_file);
    free((char *)(uintptr_t)p->tls_config.cert_file);
    free((char *)(uintptr_t)p->tls_config.key_file);
    newest_release(p->newest);
    free(p->channels);
    free(p->breakers);
    free(p->user);
    if (p->password != NULL) {
        explicit_bzero(p->password, strlen(p->password));
    }
    free(p->password);
    free(p->token);
    free(p->error);
    free(p);
}

struct rpc_channel *pawl_channel(struct pawl *p, size_t endpoint)
{
    const char *url = p->endpoints.addresses[endpoint];
    struct rpc_channel_config config = {
        .address = endpoint_address(url),
        .tls = url_uses_tls(url) ? p->tls : NULL,
        .connect_timeout_ms = p->connect_timeout_ms,
    };

    if (p->channels[endpoint] == NULL) {
        rpc_limits_defaults(&config.limits);
        config.limits.message_bytes_max = MESSAGE_BYTES_MAX;
        config.limits.has_large_window = true;
        config.limits.ping_interval_ms = PING_INTERVAL_MS;
        config.limits.ping_timeout_ms = pawl_scaled_ms(p, PING_TIMEOUT_MS);
        ASSERT(!url_uses_tls(url) || p->tls != NULL);
        p->channels[endpoint] = rpc_channel_new(p->loop, &config);
    }
    return p->channels[endpoint];
}

void pawl_reconnect(struct pawl *p, size_t endpoint)
{
    rpc_channel_free(p->channels[endpoint]);
    p->channels[endpoint] = NULL;
}

void pawl_set_endpoints(struct pawl *p, struct endpoints endpoints)
{
    size_t current = (size_t)(random_u64() % endpoints.n);

    for (size_t i = 0; i < endpoints.n; i++) {
        if (strcmp(endpoints.addresses[i], pawl_endpoint(p, p->current)) == 0) {
            current = i;
        }
    }
    for (size_t i = 0; i < p->endpoints.n; i++) {
        rpc_channel_free(p->channels[i]);
    }
    free(p->channels);
    free(p->breakers);
    endpoints_release(&p->endpoints);
    p->endpoints = endpoints;
    p->channels = mem_alloc(endpoints.n, sizeof(struct rpc_channel *));
    p->breakers = mem_alloc(endpoints.n, sizeof(*p->breakers));
    p->current = current;
}

static void set_flag(evutil_socket_t fd, short what, void *flag)
{
    (void)fd;
    (void)what;
    *(bool *)flag = true;
}

bool pawl_run_events(struct pawl *p, const bool *done, uint64_t ms,
                     int cancel_fd)
{
    const struct timeval tv = {.tv_sec = (time_t)(ms / 1000),
                               .tv_usec = (suseconds_t)(ms % 1000) * 1000};
    bool is_due = false, is_cancelled = false;
    struct event *timer = evtimer_new(p->base, set_flag, &is_due);
    struct event *cancel =
        event_new(p->base, cancel_fd, EV_READ, set_flag, &is_cancelled);

    ASSERT(timer != NULL && cancel != NULL);
    if (ms != NO_DEADLINE) {
        evtimer_add(timer, &tv);
    }
    if (cancel_fd > 0) {
        event_add(cancel, NULL);
    }
    /* The flush is last: it may end an RPC, and then no event would follow. */
    rpc_loop_flush(p->loop);
    while (!*done && !is_due && !is_cancelled && !p->interrupted) {
        event_base_loop(p->base, EVLOOP_ONCE);
        rpc_loop_flush(p->loop);
    }
    event_free(timer);
    event_free(cancel);
    return !*done && !is_cancelled && !p->interrupted;
}

void pawl_start_thread(pthread_t *thread, void *(*run)(void *), void *context)
{
    sigset_t all, before;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    if (pthread_create(thread, NULL, run, context) != 0) {
        abort(); /* as when memory runs out */
    }
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}

enum pawl_status pawl_fail(struct pawl *p, enum pawl_status status,
                           const char *format, ...)
{
    char *text = NULL;
    va_list ap;

    va_start(ap, format);
    if (vasprintf(&text, format, ap) < 0) {
        abort();
    }
    va_end(ap);
    free(p->error);
    p->error = text;
    return status;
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
    return index < p->endpoints.n ? p->endpoints.addresses[index] : NULL;
}
