/*
 * resolve.c - the running lookups of a loop, one for each name.
 *
 * A lookup belongs to the loop, not to the channel that began it. It runs for
 * as long as the system's resolver takes, and its result goes into the DNS
 * cache even if no channel waits for it any more. So a caller that tries again
 * succeeds, however slow DNS is and however short its own deadline.
 */
#include <stdlib.h>

#include "proto/base/dns_cache.h"
#include "proto/base/lookup.h"
#include "proto/rpc/internal.h"

struct resolution {
    LIST_ENTRY(resolution) link; /* in loop->resolutions */
    struct rpc_loop *loop;
    char *name;
    struct lookup *lookup;
    uint64_t started_ms;
    LIST_HEAD(, resolve_waiter) waiters;
};

static void resolution_free(struct resolution *r)
{
    ASSERT(LIST_EMPTY(&r->waiters));
    free(r->name);
    free(r);
}

static void on_lookup(void *context, int error, struct addrinfo *result)
{
    struct resolution *r = context;
    struct resolve_waiter *w;

    LIST_REMOVE(r, link);
    if (error == 0) {
        char *found = net_format_all(result);

        dns_cache_set(r->loop->dns_cache, r->name, found);
        free(found);
        net_free(result);
    }
    while ((w = LIST_FIRST(&r->waiters)) != nullptr) {
        resolve_cancel(w);
        w->done(w, error == 0);
    }
    resolution_free(r);
}

/*
 * Returns the running lookup of name, or starts one. Returns NULL if no thread
 * could be created.
 */
static struct resolution *find_or_start(struct rpc_loop *l, const char *name)
{
    struct resolution *r;

    LIST_FOREACH(r, &l->resolutions, link)
    {
        if (strcmp(r->name, name) == 0) {
            return r;
        }
    }
    r = mem_alloc(1, sizeof(*r));
    r->loop = l;
    r->name = mem_strdup(name);
    r->started_ms = clock_ms();
    r->lookup = lookup_start(l->h2.base, name, on_lookup, r);
    if (r->lookup == nullptr) {
        resolution_free(r);
        return nullptr;
    }
    LIST_INSERT_HEAD(&l->resolutions, r, link);
    return r;
}

bool resolve_wait(struct rpc_loop *l, const char *name,
                  struct resolve_waiter *w)
{
    struct resolution *r = find_or_start(l, name);

    ASSERT(!w->is_waiting);
    if (r != nullptr) {
        w->is_waiting = true;
        w->started_ms = r->started_ms;
        LIST_INSERT_HEAD(&r->waiters, w, link);
    }
    return r != nullptr;
}

void resolve_cancel(struct resolve_waiter *w)
{
    if (w->is_waiting) {
        w->is_waiting = false;
        LIST_REMOVE(w, link);
    }
}

void resolve_release(struct rpc_loop *l)
{
    struct resolution *r;

    while ((r = LIST_FIRST(&l->resolutions)) != nullptr) {
        LIST_REMOVE(r, link);
        lookup_cancel(r->lookup);
        resolution_free(r);
    }
}
