/*
 * loop.c - shared by the connections of one event base.
 */
#include <stdlib.h>

#include "proto/base/dns_cache.h"
#include "proto/rpc/internal.h"

struct rpc_loop *rpc_loop_new(struct event_base *base)
{
    struct rpc_loop *l = mem_alloc(1, sizeof(*l));

    h2_loop_init(&l->h2, base);
    arena_init(&l->scratch);
    l->scratch.keeps_spare = true;
    TAILQ_INIT(&l->spare_calls);
    l->dns_cache = dns_cache_new();
    l->untried = dns_cache_new();
    return l;
}

struct event_base *rpc_loop_base(struct rpc_loop *l)
{
    return l->h2.base;
}

struct dns_cache *rpc_loop_dns_cache(struct rpc_loop *l)
{
    return l->dns_cache;
}

void rpc_loop_flush(struct rpc_loop *l)
{
    h2_loop_flush(&l->h2);
}

void rpc_loop_check_certificates(struct rpc_loop *l)
{
    h2_loop_check_certificates(&l->h2);
}

void rpc_loop_free(struct rpc_loop *l)
{
    resolve_release(l);
    call_free_spares(l);
    h2_loop_release(&l->h2);
    arena_release(&l->scratch);
    dns_cache_free(l->dns_cache);
    dns_cache_free(l->untried);
    free(l);
}

void rpc_limits_defaults(struct rpc_limits *l)
{
    *l = (struct rpc_limits){
        .message_bytes_max = 2097152,
        .header_bytes_max = (size_t)64 << 10,
        .streams_max = 65536,
        .connections_max = 10000,
        .ping_interval_ms = UINT64_C(2) * 3600 * 1000,
        .ping_timeout_ms = 20000,
        .client_timeout_ms = 60000,
        .handshake_ms = 10000,
        .own_idle_ms = 1000,
    };
}
