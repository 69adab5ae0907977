/*
 * handle.c - the connections of a handle, its event loop, and its last error.
 */
#include "client/c/call/handle.h"

#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/c/call/thread.h"
#include "proto/base/url.h"

/* A connection with open calls is closed if nothing arrives on it for the sum
 * of these two times. */
#define PING_INTERVAL_MS 3000
#define PING_TIMEOUT_MS 3000
/*
 * etcd closes a connection whose pings are less than 5 s apart. With pawld, a
 * stream gets heartbeats, so the first ping after them is not delayed.
 */
#define PING_SPACING_MS 5200
/* The largest response that is accepted. Only large ranges need so high a
 * limit. */
#define MESSAGE_BYTES_MAX ((size_t)256 << 20)

enum pawl_status pawl_fail(struct pawl *p, enum pawl_status status,
                           const char *format, ...)
{
    char *text = nullptr;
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

enum pawl_status pawl_succeed(struct pawl *p)
{
    p->error[0] = '\0';
    return PAWL_OK;
}

uint64_t pawl_scaled_ms(const struct pawl *p, uint64_t ms)
{
    return p->connect_timeout_ms > CONNECT_TIMEOUT_MS
               ? ms * p->connect_timeout_ms / CONNECT_TIMEOUT_MS
               : ms;
}

bool pawl_record_header(struct pawl *p, struct pawl_header h)
{
    struct shared_state *c = p->shared;
    int64_t known = c->revision;
    uint64_t no_id = 0;

    /* The first cluster id is kept, whichever thread received it. */
    atomic_compare_exchange_strong(&c->cluster_id, &no_id, h.cluster_id);
    if (h.cluster_id != 0 && h.cluster_id != c->cluster_id) {
        return false;
    }
    while (known < h.revision) {
        /* If another thread was faster, known gets its revision. */
        if (atomic_compare_exchange_weak(&c->revision, &known, h.revision)) {
            break;
        }
    }
    return true;
}

void pawl_record_served(struct pawl *p)
{
    struct shared_state *c = p->shared;

    c->served_ms = clock_ms();
    c->failing_ms = 0;
    listener_set(c->listeners, &c->reachable, true);
}

void pawl_record_unserved(struct pawl *p, uint64_t start_ms)
{
    struct shared_state *c = p->shared;
    uint64_t none = 0, since_ms;
    /* A call ends this long before its timeout: see retry_attempt_min_ms(). */
    uint64_t early_ms = retry_attempt_min_ms(true, p->call_timeout_ms);

    /*
     * Only the start of the first failure is kept. It may be earlier than the
     * last request that was served.
     */
    atomic_compare_exchange_strong(&c->failing_ms, &none, start_ms);
    since_ms = c->failing_ms;
    since_ms = MAX(since_ms, c->served_ms);
    if (clock_ms() + early_ms >= since_ms + p->call_timeout_ms) {
        listener_set(c->listeners, &c->reachable, false);
    }
}

struct connection *pawl_connection(const struct pawl *p, size_t endpoint,
                                   bool is_bulk)
{
    ASSERT(endpoint < p->endpoints.n);
    return &p->connections[CONNECTIONS_PER_ENDPOINT * endpoint +
                           (is_bulk ? 1 : 0)];
}

struct rpc_channel *pawl_channel(struct pawl *p, size_t endpoint, bool is_bulk)
{
    struct connection *c = pawl_connection(p, endpoint, is_bulk);
    const char *url = p->endpoints.addresses[endpoint];
    struct rpc_channel_config config = {
        .address = endpoint_address(url),
        .tls = url_uses_tls(url) ? p->shared->tls : nullptr,
        .connect_timeout_ms = p->connect_timeout_ms,
        .on_state = liveness_on_state,
        .context = &p->liveness[endpoint],
    };

    if (c->channel == nullptr) {
        rpc_limits_defaults(&config.limits);
        config.limits.message_bytes_max = MESSAGE_BYTES_MAX;
        config.limits.has_large_window = true;
        config.limits.ping_interval_ms = PING_INTERVAL_MS;
        config.limits.ping_spacing_ms = PING_SPACING_MS;
        config.limits.ping_timeout_ms = pawl_scaled_ms(p, PING_TIMEOUT_MS);
        ASSERT(!url_uses_tls(url) || p->shared->tls != nullptr);
        c->channel = rpc_channel_new(p->loop, &config);
    }
    return c->channel;
}

static void prune(struct connection *c, bool is_needed)
{
    bool is_unused = c->n_attempts == 0 && !is_needed;

    if (c->is_suspect || is_unused) {
        /* This calls on_close() for each attempt on the connection. */
        rpc_channel_free(c->channel);
        *c = (struct connection){};
    }
}

void pawl_prune(struct pawl *p)
{
    for (size_t i = 0; i < p->endpoints.n; i++) {
        struct liveness *s = &p->liveness[i];

        liveness_cancel_unneeded_health_check(s);
        prune(pawl_connection(p, i, false),
              i == p->current || s->health_check != nullptr);
        prune(pawl_connection(p, i, true), i == p->current);
    }
}

static void set_flag(evutil_socket_t fd, short what, void *flag)
{
    (void)fd;
    (void)what;
    *(bool *)flag = true;
}

void pawl_run_events(struct pawl *p, const bool *done, const int *cancel_fd)
{
    bool is_cancelled = false;
    struct event *cancel =
        event_new(p->base, cancel_fd != nullptr ? *cancel_fd : -1, EV_READ,
                  set_flag, &is_cancelled);

    ASSERT(cancel != nullptr);
    if (cancel_fd != nullptr) {
        event_add(cancel, nullptr);
    }
    rpc_loop_flush(p->loop);
    while (!*done && !is_cancelled) {
        if (event_base_loop(p->base, EVLOOP_ONCE) < 0) {
            /*
             * The application has closed a descriptor of the library. No call
             * would ever end, and no lease would be renewed.
             */
            abort();
        }
        rpc_loop_flush(p->loop);
    }
    event_free(cancel);
}

bool pawl_start_thread(pthread_t *thread, void *(*run)(void *), void *context)
{
    sigset_t all, before;
    int error;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    error = pthread_create(thread, nullptr, run, context);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return error == 0;
}
