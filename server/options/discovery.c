/*
 * discovery.c - see discovery.h.
 */
#include "server/options/discovery.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/net.h"
#include "proto/base/srv.h"
#include "proto/base/text.h"
#include "proto/base/url.h"

static bool have_same_address(const struct addrinfo *one,
                              const struct addrinfo *other)
{
    for (const struct addrinfo *a = one; a != NULL; a = a->ai_next) {
        for (const struct addrinfo *b = other; b != NULL; b = b->ai_next) {
            if (a->ai_addrlen == b->ai_addrlen &&
                memcmp(a->ai_addr, b->ai_addr, a->ai_addrlen) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* Both are "host:port". */
static bool is_same_server(const char *one, const char *other)
{
    struct addrinfo *a = NULL, *b = NULL;
    bool is_same =
        strcmp(one, other) == 0 ||
        (net_resolve(one, NET_CONNECT, &a) == 0 &&
         net_resolve(other, NET_CONNECT, &b) == 0 && have_same_address(a, b));

    net_free(a);
    net_free(b);
    return is_same;
}

static bool is_advertised(const struct options *o, const char *address)
{
    size_t n;
    char **urls = url_list(o->initial_advertise_peer_urls, &n);
    bool is_own = false;

    for (size_t i = 0; i < n && !is_own; i++) {
        char *own = url_address(urls[i]);

        is_own = is_same_server(own, address);
        free(own);
    }
    url_list_free(urls, n);
    return is_own;
}

/* records: URLs, separated by commas. False unless exactly one is our own. */
static bool set_cluster(struct options *o, const char *records)
{
    struct buffer cluster = {0};
    size_t n, n_own = 0, own = 0;
    char **urls = url_list(records, &n);

    for (size_t i = 0; i < n; i++) {
        const char *name = strstr(urls[i], "://") + 3;

        if (is_advertised(o, name)) {
            name = o->name;
            own = i;
            n_own++;
        }
        text_printf(&cluster, "%s%s=%s", i > 0 ? "," : "", name, urls[i]);
    }
    buffer_append(&cluster, "", 1);
    o->initial_cluster = (char *)cluster.data;
    if (n_own == 1) {
        free(o->initial_advertise_peer_urls);
        o->initial_advertise_peer_urls = mem_strdup(urls[own]);
    }
    url_list_free(urls, n);
    return n_own == 1;
}

bool discovery_set_cluster(struct options *o)
{
    const struct srv_query q = {.service = "etcd-server",
                                .suffix = o->discovery_srv_name,
                                .domain = o->discovery_srv};
    char *error, *records = srv_lookup(&q, &error);
    bool ok;

    if (records != NULL && !set_cluster(o, records)) {
        error = mem_printf("exactly one of its records (%s) must have the "
                           "address of --initial-advertise-peer-urls %s",
                           records, o->initial_advertise_peer_urls);
    }
    ok = error == NULL || options_bad("discovery-srv", o->discovery_srv, error);
    free(error);
    free(records);
    return ok;
}
