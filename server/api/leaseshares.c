/*
 * leaseshares.c - the leases that were granted, by client address and user.
 *
 * Nothing is done when a lease ends: its id is removed when the list is full,
 * or when the share seems to be used up.
 */
#include "server/api/leaseshares.h"

#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

/* Out of memory ends the process, as everywhere. */
#define uthash_fatal(text) abort()
#include <uthash.h>

#define IDS_MIN 8
#define HOLDERS_MIN 100
#define CHECK_MS 1000 /* between two searches for ended leases */

struct holder {
    UT_hash_handle hh;
    char *name; /* "ADDRESS USER"; one of them may be empty */
    int64_t *ids;
    size_t n, capacity;
    uint64_t checked_ms;
};

struct lease_shares {
    size_t max;
    struct holder *holders; /* by name */
    size_t holders_max;     /* then those without leases are removed */
};

struct lease_shares *lease_shares_new(size_t max)
{
    struct lease_shares *ls = mem_alloc(1, sizeof(*ls));

    ls->max = max;
    return ls;
}

static void holder_free(struct lease_shares *ls, struct holder *h)
{
    HASH_DEL(ls->holders, h);
    free(h->name);
    free(h->ids);
    free(h);
}

void lease_shares_free(struct lease_shares *ls)
{
    struct holder *h, *next;

    if (ls == NULL) {
        return;
    }
    HASH_ITER(hh, ls->holders, h, next)
    {
        /* cppcheck-suppress uninitvar ; HASH_ITER sets it */
        holder_free(ls, h);
    }
    free(ls);
}

/* The caller frees it. peer "": the user at all its addresses. */
static char *name_of(const char *peer, const char *user)
{
    const char *port = strrchr(peer, ':');
    size_t size = port != NULL ? (size_t)(port - peer) : strlen(peer);

    return mem_printf("%.*s %s", (int)size, peer, user != NULL ? user : "");
}

static struct holder *find(const struct lease_shares *ls, const char *peer,
                           const char *user)
{
    char *name = name_of(peer, user);
    struct holder *h;

    HASH_FIND_STR(ls->holders, name, h);
    free(name);
    return h;
}

static int compare_ids(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;

    return (x > y) - (x < y);
}

/* An id may have been granted several times. */
static void remove_ended(const struct leases *leases, struct holder *h)
{
    size_t n = 0;

    if (h->n > 0) {
        qsort(h->ids, h->n, sizeof(*h->ids), compare_ids);
    }
    for (size_t i = 0; i < h->n; i++) {
        if ((n == 0 || h->ids[n - 1] != h->ids[i]) &&
            lease_exists(leases, h->ids[i])) {
            h->ids[n++] = h->ids[i];
        }
    }
    h->n = n;
}

static size_t left(const struct lease_shares *ls, const struct leases *leases)
{
    size_t used = leases_count(leases);

    return used < ls->max ? ls->max - used : 0;
}

static size_t count(const struct holder *h)
{
    return h != NULL ? h->n : 0;
}

/* As budget_room(): a user may take half of what is left beyond its own. */
static bool has_room(const struct holder *user, const struct holder *address,
                     size_t n_left)
{
    return count(user) + (user != NULL ? 2 : 1) * count(address) < n_left;
}

static void count_again(const struct leases *leases, struct holder *h,
                        uint64_t now_ms)
{
    if (h != NULL && now_ms - h->checked_ms >= CHECK_MS) {
        h->checked_ms = now_ms;
        remove_ended(leases, h);
    }
}

bool lease_shares_allow(struct lease_shares *ls, const struct leases *leases,
                        struct lease_client client, uint64_t now_ms)
{
    struct holder *address = find(ls, client.peer, client.user);
    struct holder *user =
        client.user != NULL ? find(ls, "", client.user) : NULL;

    if (!has_room(user, address, left(ls, leases))) {
        count_again(leases, user, now_ms);
        count_again(leases, address, now_ms);
    }
    return has_room(user, address, left(ls, leases));
}

/* A client whose leases have all ended is forgotten. */
static void remove_unused(struct lease_shares *ls, const struct leases *leases)
{
    struct holder *h, *next;

    HASH_ITER(hh, ls->holders, h, next)
    {
        /* cppcheck-suppress uninitvar ; HASH_ITER sets it */
        remove_ended(leases, h);
        if (h->n == 0) {
            holder_free(ls, h);
        }
    }
}

/* name is given. */
static struct holder *holder_new(struct lease_shares *ls,
                                 const struct leases *leases, char *name)
{
    struct holder *h;

    if (HASH_COUNT(ls->holders) >= ls->holders_max) {
        remove_unused(ls, leases);
        ls->holders_max = 2 * HASH_COUNT(ls->holders) + HOLDERS_MIN;
    }
    h = mem_alloc(1, sizeof(*h));
    h->name = name;
    HASH_ADD_KEYPTR(hh, ls->holders, name, strlen(name), h);
    return h;
}

static void add(struct lease_shares *ls, const struct leases *leases,
                const char *peer, const char *user, int64_t id)
{
    struct holder *h = find(ls, peer, user);

    if (h == NULL) {
        h = holder_new(ls, leases, name_of(peer, user));
    }
    if (h->n == h->capacity) {
        remove_ended(leases, h);
        if (h->n >= h->capacity / 2) {
            h->capacity = 2 * h->capacity + IDS_MIN;
            h->ids = mem_realloc(h->ids, h->capacity, sizeof(*h->ids));
        }
    }
    h->ids[h->n++] = id;
}

void lease_shares_add(struct lease_shares *ls, const struct leases *leases,
                      struct lease_client client, int64_t id)
{
    add(ls, leases, client.peer, client.user, id);
    if (client.user != NULL) {
        add(ls, leases, "", client.user, id);
    }
}
