/*
 * origin.c - rejects cross-site requests, which another site's page makes a
 * browser send.
 *
 * A browser sends a POST to any address, and only hides the response if the
 * CORS headers are missing. That is too late for a write, so the request is
 * rejected by its Origin. Browsers send one with every POST and WebSocket, and
 * other clients send none.
 *
 * A page can also point its own host name at this member (DNS rebinding). Then
 * Origin and Host agree, as they do for the web UI. So their agreement is
 * accepted only for a host name that an attacker cannot point at this member.
 */
#include "server/gateway/http_request.h"

#include <arpa/inet.h>
#include <string.h>
#include <strings.h>

#include "proto/base/url.h"
#include "server/state/members.h"

#define SEPARATORS ", \t"
#define LOOPBACK_HOSTS "localhost,127.0.0.1,::1"
/* The characters of a host and a port (RFC 3986 §3.2.2). */
#define HOST_CHARACTERS                                                        \
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"           \
    "-._~%!$&'()*+,;=[]:"
/* The limit for an origin, which is sent back in a header. It exceeds the
 * longest host name. */
#define ORIGIN_BYTES_MAX 512

/* Returns the value of a header in the call's arena, or "" if it is absent. */
static const char *header(const struct http_request *r, const char *name)
{
    struct slice value;

    if (!rpc_call_metadata(r->call, name, &value) || value.size == 0) {
        return "";
    }
    return arena_printf(rpc_call_arena(r->call), "%.*s", (int)value.size,
                        (const char *)value.data);
}

/* The comparison ignores case, and a '/' at the end of an item. */
static bool is_listed(const char *list, const char *text, size_t size)
{
    while (list != nullptr && *list != '\0') {
        size_t n = strcspn(list, SEPARATORS);

        if (n > 0 && (list[n - 1] == '/' ? n - 1 : n) == size &&
            strncasecmp(list, text, size) == 0) {
            return true;
        }
        list += n + strspn(list + n, SEPARATORS);
    }
    return false;
}

/* Turns "[::1]:2379" into "::1", in the call's arena. */
static const char *without_port(const struct http_request *r, const char *host)
{
    bool is_ipv6 = host[0] == '[';

    host += is_ipv6 ? 1 : 0;
    return arena_printf(rpc_call_arena(r->call), "%.*s",
                        (int)strcspn(host, is_ipv6 ? "]" : ":"), host);
}

static bool has(const char *list, const char *item)
{
    return is_listed(list, item, strlen(item));
}

static bool is_host_allowed(const struct http_request *r)
{
    const char *hosts = r->config->hosts;

    return hosts == nullptr || has(hosts, "*") ||
           rpc_call_tls(r->call) != nullptr ||
           has(hosts, without_port(r, header(r, "host")));
}

/* Returns true if an attacker's DNS cannot have led the browser to this member.
 * With TLS, the handshake fails for an attacker's host name. */
static bool is_host_trusted(const struct http_request *r)
{
    const char *host = without_port(r, header(r, "host"));

    return rpc_call_tls(r->call) != nullptr || has(LOOPBACK_HOSTS, host) ||
           has(r->config->hosts, host) || url_is_ip_address(host);
}

/* A request in clear text may come from a proxy that serves https://. */
static bool is_same_origin(const struct http_request *r, const char *origin)
{
    const char *host = header(r, "host");

    if (strncmp(origin, "https://", 8) == 0) {
        return strcasecmp(origin + 8, host) == 0;
    }
    return rpc_call_tls(r->call) == nullptr &&
           strncmp(origin, "http://", 7) == 0 &&
           strcasecmp(origin + 7, host) == 0;
}

/* Returns true if origin is on the browser's own machine, and has the same port
 * as url. */
static bool is_on_loopback(const struct http_request *r, const char *origin,
                           const char *url)
{
    const char *host = strstr(origin, "://"), *port = strrchr(origin, ':');
    const char *url_port = strrchr(url, ':');

    return host != nullptr && url_port != nullptr && has(url_port, port) &&
           has(LOOPBACK_HOSTS, without_port(r, host + 3));
}

/* A member's client URL is trusted, also if it has a host name and no TLS. */
static bool is_member_origin(const struct http_request *r, const char *origin)
{
    const struct members *ms = applier_member_set(r->service->applier);

    for (size_t i = 0; i < ms->n; i++) {
        for (size_t j = 0; j < ms->list[i].n_client_urls; j++) {
            const char *url = ms->list[i].client_urls[j];

            /*
             * Skip Unix sockets: the "port" in their names is not a port of the
             * member.
             */
            if (url_socket_path(url) == nullptr &&
                (has(url, origin) || is_on_loopback(r, origin, url))) {
                return true;
            }
        }
    }
    return false;
}

static bool is_origin_allowed(const struct http_request *r, const char *origin)
{
    return strlen(origin) <= ORIGIN_BYTES_MAX &&
           (has(r->config->origins, origin) ||
            (is_same_origin(r, origin) && is_host_trusted(r)) ||
            (r->service != nullptr && is_member_origin(r, origin)));
}

bool origin_admit(struct http_request *r)
{
    const char *origin = header(r, "origin"), *host = header(r, "host");

    /* A missing Host is accepted, because HAProxy's health checks send none,
     * even with HTTP/1.1. */
    if (host[strspn(host, HOST_CHARACTERS)] != '\0') {
        http_respond_text(r, 400, "the request's Host header is malformed\n");
        return false;
    }
    if (!is_host_allowed(r)) {
        http_respond_text(
            r, 421,
            "the request's Host header is not allowed by --host-whitelist\n");
        return false;
    }
    if (strncmp(r->path, "/ui/", 4) == 0) {
        /* The files of the web UI are always served. Without its scripts, the
         * web UI could not explain why its requests are rejected. */
        return true;
    }
    if (has(r->config->origins, "*")) {
        r->origin = "*";
    } else if (origin[0] != '\0') {
        if (!is_origin_allowed(r, origin)) {
            http_respond_text(
                r, 403,
                "the request's Origin header is not allowed by --cors\n");
            return false;
        }
        r->origin = origin;
    }
    return true;
}
