/*
 * origin.c - refuses requests that a foreign web page makes a browser send.
 *
 * A browser sends a POST to any address, and only hides the response if the
 * CORS headers are missing. That is too late for a write, so the request is
 * refused by its Origin. A page can also point its own host name at this member
 * (DNS rebinding). Then only Host shows it; with TLS, the handshake fails.
 */
#include "server/gateway/gateway.h"

#include <string.h>
#include <strings.h>

#include "server/state/members.h"

#define SEPARATORS ", \t"
/* Above the longest host name. An origin is sent back in a header. */
#define ORIGIN_BYTES_MAX 512

/* In the call's arena; "": there is none. */
static const char *header(const struct page_request *r, const char *name)
{
    struct slice value;

    if (!rpc_call_metadata(r->call, name, &value) || value.size == 0) {
        return "";
    }
    return arena_printf(rpc_call_arena(r->call), "%.*s", (int)value.size,
                        (const char *)value.data);
}

/* Case, and a '/' at the end of an item, do not count. */
static bool is_listed(const char *list, const char *text, size_t size)
{
    while (*list != '\0') {
        size_t n = strcspn(list, SEPARATORS);

        if (n > 0 && (list[n - 1] == '/' ? n - 1 : n) == size &&
            strncasecmp(list, text, size) == 0) {
            return true;
        }
        list += n + strspn(list + n, SEPARATORS);
    }
    return false;
}

static bool allows_all(const char *list)
{
    return list == NULL || is_listed(list, "*", 1);
}

static bool is_host_allowed(const struct page_request *r)
{
    const char *hosts = r->config->hosts, *host;

    if (allows_all(hosts) || rpc_call_tls(r->call) != NULL) {
        return true;
    }
    host = header(r, "host");
    return host[0] == '[' ? is_listed(hosts, host + 1, strcspn(host + 1, "]"))
                          : is_listed(hosts, host, strcspn(host, ":"));
}

/* A request in clear text may come from a proxy that serves https://. */
static bool is_same_origin(const struct page_request *r, const char *origin)
{
    const char *host = header(r, "host");

    if (strncmp(origin, "https://", 8) == 0) {
        return strcasecmp(origin + 8, host) == 0;
    }
    return rpc_call_tls(r->call) == NULL &&
           strncmp(origin, "http://", 7) == 0 &&
           strcasecmp(origin + 7, host) == 0;
}

/* The page for operators of one member sends requests to all. */
static bool is_of_member(const struct service *s, const char *origin)
{
    const struct members *ms = applier_member_set(s->applier);

    for (size_t i = 0; i < ms->n; i++) {
        for (size_t j = 0; j < ms->list[i].n_client_urls; j++) {
            if (is_listed(ms->list[i].client_urls[j], origin, strlen(origin))) {
                return true;
            }
        }
    }
    return false;
}

static bool is_origin_allowed(const struct page_request *r, const char *origin)
{
    size_t size = strlen(origin);

    return size <= ORIGIN_BYTES_MAX &&
           (is_listed(r->config->origins, origin, size) ||
            is_same_origin(r, origin) ||
            (r->service != NULL && is_of_member(r->service, origin)));
}

bool origin_admit(struct page_request *r)
{
    const char *origin = header(r, "origin");

    if (!is_host_allowed(r)) {
        gateway_respond_text(r, 421, "this Host is not in --host-whitelist\n");
        return false;
    }
    if (allows_all(r->config->origins)) {
        r->origin = "*";
    } else if (origin[0] != '\0') {
        if (!is_origin_allowed(r, origin)) {
            gateway_respond_text(r, 403, "this Origin is not in --cors\n");
            return false;
        }
        r->origin = origin;
    }
    return true;
}
