/*
 * ports.c - opens the peer port, the client port and the metrics port.
 */
#include "server/daemon/pawld.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "proto/base/net.h"
#include "proto/base/url.h"
#include "server/base/deadline.h"
#include "server/base/logger.h"
#include "server/options/images.h"
#include "server/options/tls.h"
#include "server/peers/peers.h"

/* A gRPC message may exceed --max-request-bytes by this many bytes, as in
 * etcd. */
#define REQUEST_OVERHEAD ((size_t)512 << 10)

/* Debian's /etc/hosts maps the machine's own name to 127.0.1.1. Other machines
 * resolve that name to another address, on which nothing listens then. */
static void warn_if_name_is_loopback(const char *address, const char *flag)
{
    char *host = url_host(address);
    bool is_public_name = url_socket_path(address) == nullptr &&
                          !url_is_ip_address(host) &&
                          strstr(host, "localhost") == nullptr;
    struct addrinfo *ai;

    if (is_public_name && net_is_loopback(address) &&
        net_resolve(address, NET_LISTEN, &ai) == 0) {
        char resolved[NET_NAME_BYTES];

        net_format(resolved, ai->ai_addr);
        log_line(LOG_WARN,
                 "--%s: %s resolves to the loopback address %s, so other "
                 "machines cannot connect; use this machine's IP address or "
                 "0.0.0.0, or correct /etc/hosts",
                 flag, address, resolved);
        net_free(ai);
    }
    free(host);
}

/* urls may be NULL. The peer port uses TLS even on http:// URLs. */
static void listen_on(const struct pawld *p, struct rpc_server *server,
                      const char *urls, const char *flag)
{
    size_t n;
    char **list = url_list(urls != nullptr ? urls : "", &n);

    for (size_t i = 0; i < n; i++) {
        char *address = url_client_address(list[i]);
        const char *path = url_socket_path(list[i]);
        struct tls *tls = url_uses_tls(list[i]) ? p->tls : nullptr;
        int error;

        rpc_server_use_tls(server, server == p->members ? p->peertls.tls : tls);
        error = rpc_server_listen(server, address, nullptr);
        if (error == 0 && path != nullptr && chmod(path, p->socket_mode) != 0) {
            error = errno;
        }
        if (error != 0) {
            log_die("cannot listen on %s: %s; to use another address, set --%s",
                    address, strerror(error), flag);
        }
        warn_if_name_is_loopback(address, flag);
        free(address);
    }
    url_list_free(list, n);
}

bool ports_are_exposed(const char *urls, bool only_http)
{
    size_t n;
    char **list = url_list(urls != nullptr ? urls : "", &n);
    bool found = false;

    for (size_t i = 0; i < n && !found; i++) {
        char *address = url_client_address(list[i]);

        found =
            !(only_http && url_uses_tls(list[i])) && !net_is_loopback(address);
        free(address);
    }
    url_list_free(list, n);
    return found;
}

bool ports_are_exposed_to_clients(const struct options *o, bool only_http)
{
    return ports_are_exposed(o->listen_client_urls, only_http) ||
           ports_are_exposed(o->listen_client_http_urls, only_http);
}

void ports_warn_if_container_is_unreachable(const struct options *o)
{
    if (images_own_volume() != nullptr &&
        !ports_are_exposed_to_clients(o, false)) {
        log_line(LOG_WARN,
                 "listening for clients only on %s, so other containers and "
                 "published ports cannot reach this member over the network; "
                 "use the host 0.0.0.0 in --listen-client-urls",
                 o->listen_client_urls);
    }
}

static void on_over_share(void *context, const char *client, const char *text)
{
    struct pawld *p = context;
    char line[WARNLIMIT_TEXT_BYTES];

    snprintf(line, sizeof(line),
             "rejecting requests from %s, which has exceeded its per-client "
             "limit: %s",
             client, text);
    connections_warn(&p->memory_reports, client, clock_ms(), line);
}

/* The log line does not name the key of the request, because keys may be
 * secret. The audit log has them. */
static void on_slow(void *context, const struct rpc_call *c,
                    enum grpc_code code, uint64_t took_ms)
{
    struct pawld *p = context;

    warnlimit_add(
        &p->slow_requests, clock_ms(), took_ms,
        "slow request: %s from %s (%zu bytes) took %" PRIu64
        " ms and returned %s; --warning-unary-request-duration is %" PRIu64
        " ms",
        rpc_call_path(c), rpc_call_peer(c), rpc_call_request_bytes(c), took_ms,
        grpc_code_name((int)code), p->options.slow_request_ms);
}

static void serve_ports(struct pawld *p, const struct rpc_limits *limits)
{
    const struct gateway_config config = {
        .tls = p->tls,
        .origins = p->options.cors,
        .hosts = p->options.host_whitelist,
        .serves_json = p->options.serves_json,
        .ui_can_write = p->options.ui_can_write,
        .start_time = p->start_time,
    };
    struct startup_port ports[] = {{p->clients, config}, {p->metrics, config}};

    /*
     * As in etcd, the metrics port accepts any Host, because probes may use any
     * address.
     */
    ports[1].gateway.hosts = nullptr;
    p->gateway = gateway_new(&ports[0].gateway);
    gateway_serve(p->gateway, p->clients);
    p->metrics_gateway = gateway_new(&ports[1].gateway);
    gateway_serve(p->metrics_gateway, p->metrics);
    p->startup_server = startup_server_new(p->base, ports, limits,
                                           p->options.ram_bytes, p->notifier);
}

void ports_listen_to_clients(struct pawld *p)
{
    struct rpc_limits limits;

    rpc_limits_defaults(&limits);
    connections_limit_clients(&limits, p->options.memory_bytes_max);
    limits.message_bytes_max = p->options.request_bytes_max + REQUEST_OVERHEAD;
    limits.streams_max = p->options.streams_max;
    /*
     * Until begin(), the other half of the memory budget belongs to the thread
     * that serves clients during startup (startupserver.h).
     */
    p->memory.max = p->options.memory_bytes_max / 2;
    limits.charges_sockets = true;
    limits.memory = &p->memory;
    limits.shares_input = true;
    p->clients = rpc_server_new(p->loop, &limits);
    rpc_server_share_limit(p->members, p->clients);
    rpc_server_on_over_share(p->clients, on_over_share, p);
    rpc_server_on_slow(p->clients, p->options.slow_request_ms, on_slow, p);
    p->tls = tlsoptions_load(&p->options);
    rpc_server_on_rejected(p->clients, connections_log_rejected, &p->rejected);
    listen_on(p, p->clients, p->options.listen_client_urls,
              "listen-client-urls");
    listen_on(p, p->clients, p->options.listen_client_http_urls,
              "listen-client-http-urls");
    /* The metrics port gets no gRPC methods, so it serves only HTTP routes. */
    p->metrics = connections_new_metrics_server(p->loop, p->clients, &limits);
    rpc_server_on_rejected(p->metrics, connections_log_rejected, &p->rejected);
    listen_on(p, p->metrics, p->options.listen_metrics_urls,
              "listen-metrics-urls");
    /*
     * Warn about the certificates now, because startup may wait indefinitely.
     */
    certificates_check(p);
    serve_ports(p, &limits);
}

void ports_listen_to_members(struct pawld *p)
{
    struct rpc_limits limits;
    char *error;

    if (!peertls_init(&p->peertls, &p->options, &error)) {
        log_die("%s", error);
    }
    rpc_limits_defaults(&limits);
    connections_limit_members(&limits);
    limits.message_bytes_max = PEERS_MESSAGE_BYTES_MAX;
    limits.limits_unauthenticated = true;
    limits.has_large_window = true;
    limits.handshake_ms =
        deadline_scaled_ms(limits.handshake_ms, p->options.election_ms);
    p->members = rpc_server_new(p->loop, &limits);
    rpc_server_on_over_share(p->members, connections_log_peer_over_share,
                             &p->memory_reports);
    rpc_server_on_rejected(p->members, connections_log_rejected_peer,
                           &p->rejected_peers);
    listen_on(p, p->members, p->options.listen_peer_urls, "listen-peer-urls");
}
