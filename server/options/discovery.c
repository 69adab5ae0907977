/*
 * discovery.c - see discovery.h.
 */
#include "server/options/discovery.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/net.h"
#include "proto/base/srv.h"
#include "proto/base/text.h"
#include "proto/base/url.h"
#include "server/options/report.h"

#define INTERVAL_S 1 /* seconds between two lookups */
#define ATTEMPTS_PER_LOG_LINE 10

/* The values of the flags. */
struct query {
    char *domain, *suffix, *name, *peer_urls;
};

struct answer {
    char *error;   /* NULL: the other fields are valid */
    char *cluster; /* the members, in the form of --initial-cluster */
    char *own_url;
    size_t n_own; /* records that have this member's address */
};

struct discovery {
    /*
     * One each for the caller and the thread; the last to finish frees this
     * struct.
     */
    atomic_int references;
    struct query query;
    /* The members of the last valid answer; used only by the thread. */
    char *cluster;
    /* A copy of `cluster` that the caller has not taken yet. */
    _Atomic(char *) change;
};

static bool have_same_address(const struct addrinfo *one,
                              const struct addrinfo *other)
{
    for (const struct addrinfo *a = one; a != nullptr; a = a->ai_next) {
        for (const struct addrinfo *b = other; b != nullptr; b = b->ai_next) {
            if (a->ai_addrlen == b->ai_addrlen &&
                memcmp(a->ai_addr, b->ai_addr, a->ai_addrlen) == 0) {
                return true;
            }
        }
    }
    return false;
}

/*
 * Returns true if two "host:port" texts are equal, or resolve to a common
 * address.
 */
static bool is_same_server(const char *one, const char *other)
{
    struct addrinfo *a = nullptr, *b = nullptr;
    bool is_same =
        strcmp(one, other) == 0 ||
        (net_resolve(one, NET_CONNECT, &a) == 0 &&
         net_resolve(other, NET_CONNECT, &b) == 0 && have_same_address(a, b));

    net_free(a);
    net_free(b);
    return is_same;
}

static bool is_advertised(const struct query *q, const char *address)
{
    size_t n;
    char **urls = url_list(q->peer_urls, &n);
    bool is_own = false;

    for (size_t i = 0; i < n && !is_own; i++) {
        char *own = url_address(urls[i]);

        is_own = is_same_server(own, address);
        free(own);
    }
    url_list_free(urls, n);
    return is_own;
}

/*
 * records has URLs, separated by commas. They are sorted, since DNS varies
 * their order.
 */
static void read_records(const struct query *q, const char *records,
                         struct answer *a)
{
    struct buffer cluster = {};
    size_t n;
    char **urls = url_list(records, &n);

    qsort(urls, n, sizeof(*urls), text_compare);
    for (size_t i = 0; i < n; i++) {
        const char *name = strstr(urls[i], "://") + 3;

        if (is_advertised(q, name)) {
            name = q->name;
            free(a->own_url);
            a->own_url = mem_strdup(urls[i]);
            a->n_own++;
        }
        text_printf(&cluster, "%s%s=%s", i > 0 ? "," : "", name, urls[i]);
    }
    buffer_append(&cluster, "", 1);
    a->cluster = (char *)cluster.data;
    url_list_free(urls, n);
    if (a->n_own != 1) {
        a->error = mem_printf("exactly one SRV record (found: %s) must match "
                              "--initial-advertise-peer-urls %s",
                              records, q->peer_urls);
    }
}

/* Look up the records. This blocks. Any thread. */
static struct answer ask(const struct query *q)
{
    const struct srv_query srv = {
        .service = "etcd-server", .suffix = q->suffix, .domain = q->domain};
    struct answer a = {};
    char *records = srv_lookup(&srv, &a.error);

    if (records != nullptr) {
        read_records(q, records, &a);
    }
    free(records);
    return a;
}

static void answer_release(struct answer *a)
{
    free(a->cluster);
    free(a->own_url);
    free(a->error);
}

bool discovery_set_cluster(struct options *o)
{
    const struct query q = {o->discovery_srv, o->discovery_srv_name, o->name,
                            o->initial_advertise_peer_urls};
    struct answer a = ask(&q);
    bool ok;

    /*
     * Wait while this member has no record. Two records are an error
     * immediately, because waiting would not fix that.
     */
    for (unsigned i = 0;
         a.error != nullptr && a.n_own == 0 && o->restore_from == nullptr;
         i++) {
        if (i % ATTEMPTS_PER_LOG_LINE == 0) {
            report_line(LOG_WARN, "waiting for DNS: --discovery-srv '%s': %s",
                        q.domain, a.error);
        }
        answer_release(&a);
        (void)sleep(INTERVAL_S);
        a = ask(&q);
    }
    ok = a.error == nullptr || report_bad("discovery-srv", q.domain, a.error);
    if (ok) {
        o->initial_cluster = mem_strdup(a.cluster);
        free(o->initial_advertise_peer_urls);
        o->initial_advertise_peer_urls = mem_strdup(a.own_url);
    }
    answer_release(&a);
    return ok;
}

/* ---- repeated lookups ---------------------------------------------------- */

void discovery_free(struct discovery *d)
{
    if (d == nullptr || atomic_fetch_sub(&d->references, 1) > 1) {
        return;
    }
    free(d->query.domain);
    free(d->query.suffix);
    free(d->query.name);
    free(d->query.peer_urls);
    free(d->cluster);
    free(atomic_load(&d->change));
    free(d);
}

/*
 * The main function of the lookup thread. A lookup is ignored if it fails or
 * does not return this member's URL.
 */
static void *lookup_thread(void *context)
{
    struct discovery *d = context;

    for ((void)sleep(INTERVAL_S); atomic_load(&d->references) > 1;
         (void)sleep(INTERVAL_S)) {
        struct answer a = ask(&d->query);

        if (a.error == nullptr && strcmp(a.own_url, d->query.peer_urls) == 0 &&
            strcmp(a.cluster, d->cluster) != 0) {
            free(d->cluster);
            d->cluster = mem_strdup(a.cluster);
            free(atomic_exchange(&d->change, mem_strdup(a.cluster)));
        }
        answer_release(&a);
    }
    discovery_free(d);
    return nullptr;
}

struct discovery *discovery_new(const struct options *o)
{
    struct discovery *d = mem_alloc(1, sizeof(*d));
    pthread_t thread;

    d->query = (struct query){
        mem_strdup(o->discovery_srv), mem_strdup(o->discovery_srv_name),
        mem_strdup(o->name), mem_strdup(o->initial_advertise_peer_urls)};
    d->cluster = mem_strdup(o->initial_cluster);
    atomic_store(&d->references, 2);
    if (pthread_create(&thread, nullptr, lookup_thread, d) != 0) {
        atomic_store(&d->references, 1);
        discovery_free(d);
        return nullptr;
    }
    (void)pthread_detach(thread);
    return d;
}

char *discovery_take_change(struct discovery *d)
{
    return d != nullptr ? atomic_exchange(&d->change, nullptr) : nullptr;
}
