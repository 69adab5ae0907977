/*
 * clients.c - connections by client address and by user.
 */
#include "proto/rpc/clients.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"

#define uthash_fatal(text) abort()
#include <uthash.h>

#include "proto/base/net.h"

TAILQ_HEAD(link_list, client_link);

struct client {
    UT_hash_handle hh;
    struct in6_addr address; /* an IPv4 address is mapped: ::ffff:127.0.0.1 */
    char name[INET6_ADDRSTRLEN]; /* the address as text */
    size_t n; /* the number of connections from this address */
    struct budget *memory;
    struct link_list idle; /* idle connections, the longest idle first */
    struct link_list busy; /* connections with open calls; the newest is last */
};

struct user {
    UT_hash_handle hh;
    char *name;
    size_t n; /* the number of this user's connections */
    struct budget *memory;
    struct user_address *addresses; /* never empty */
};

struct user_address {
    UT_hash_handle hh;
    const struct client *client; /* the key in the hash table */
    struct user *user;
    size_t n; /* the number of the user's connections from this address */
    struct budget *memory;
    struct link_list links; /* the connections; the newest is last */
};

/* ---- users --------------------------------------------------------------- */

static struct user *add_user(struct clients *cs, const char *name)
{
    struct user *u;

    HASH_FIND_STR(cs->by_user, name, u);
    if (u == nullptr) {
        char *level = mem_printf("user %s", name);

        u = mem_alloc(1, sizeof(*u));
        u->name = mem_strdup(name);
        u->memory = budget_open(cs->memory, level);
        free(level);
        HASH_ADD_KEYPTR(hh, cs->by_user, u->name, strlen(name), u);
    }
    return u;
}

static struct user_address *find_user_address(const struct user *u,
                                              const struct client *c)
{
    struct user_address *a;

    HASH_FIND_PTR(u->addresses, &c, a);
    return a;
}

static struct user_address *add_user_address(struct user *u,
                                             const struct client *c)
{
    struct user_address *a = find_user_address(u, c);

    if (a == nullptr) {
        a = mem_alloc(1, sizeof(*a));
        a->client = c;
        a->user = u;
        a->memory = budget_open(u->memory, c->name);
        TAILQ_INIT(&a->links);
        HASH_ADD_PTR(u->addresses, client, a);
    }
    return a;
}

static void clear_user(struct clients *cs, struct client_link *l)
{
    struct user_address *a = l->user;
    struct user *u;

    if (a == nullptr) {
        return;
    }
    u = a->user;
    l->user = nullptr;
    TAILQ_REMOVE(&a->links, l, user_link);
    if (--a->n == 0) {
        HASH_DEL(u->addresses, a);
        budget_close(a->memory);
        free(a);
    }
    if (--u->n == 0) {
        HASH_DEL(cs->by_user, u);
        budget_close(u->memory);
        free(u->name);
        free(u);
    }
}

void clients_set_user(struct clients *cs, struct client_link *l,
                      const char *name)
{
    struct user_address *a = l->user;

    if (a != nullptr && strcmp(a->user->name, name) == 0) {
        return;
    }
    /*
     * Move the memory away first, because clear_user() may free the old user.
     */
    budget_move(l->memory, l->client->memory);
    clear_user(cs, l);
    a = add_user_address(add_user(cs, name), l->client);
    a->n++;
    a->user->n++;
    TAILQ_INSERT_TAIL(&a->links, l, user_link);
    budget_move(l->memory, a->memory);
    l->user = a;
}

/* The user that has more than half of all connections; or NULL. */
static const struct user *majority_user(const struct clients *cs)
{
    const struct user *u = cs->by_user;

    while (u != nullptr && 2 * u->n <= cs->n) {
        u = u->hh.next;
    }
    return u;
}

/*
 * The address from which a user has the most memory, or the most connections.
 */
static struct user_address *largest_address(const struct user *u,
                                            bool by_memory)
{
    struct user_address *best = u->addresses;

    for (struct user_address *a = best; a != nullptr; a = a->hh.next) {
        if (by_memory ? a->memory->used > best->memory->used : a->n > best->n) {
            best = a;
        }
    }
    return best;
}

/* ---- addresses ----------------------------------------------------------- */

/* All clients of Unix sockets have the key "::", which no TCP client has. */
static struct in6_addr key_of(const struct sockaddr *address)
{
    struct in6_addr key = {};
    struct sockaddr_in in;
    struct sockaddr_in6 in6;

    if (address->sa_family == AF_INET6) {
        memcpy(&in6, address, sizeof(in6));
        key = in6.sin6_addr;
    } else if (address->sa_family == AF_INET) {
        memcpy(&in, address, sizeof(in));
        key.s6_addr[10] = key.s6_addr[11] = 0xff;
        memcpy(&key.s6_addr[12], &in.sin_addr, sizeof(in.sin_addr));
    }
    return key;
}

static struct client *find(const struct clients *cs,
                           const struct sockaddr *address)
{
    struct in6_addr key = key_of(address);
    struct client *c;

    HASH_FIND(hh, cs->by_address, &key, sizeof(key), c);
    return c;
}

/* Count one more connection of this address. */
static struct client *hold_client(struct clients *cs,
                                  const struct sockaddr *address)
{
    struct client *c = find(cs, address);

    if (c == nullptr) {
        c = mem_alloc(1, sizeof(*c));
        c->address = key_of(address);
        if (IN6_IS_ADDR_UNSPECIFIED(&c->address)) {
            snprintf(c->name, sizeof(c->name), NET_UNIX_NAME);
        } else if (IN6_IS_ADDR_V4MAPPED(&c->address)) {
            inet_ntop(AF_INET, &c->address.s6_addr[12], c->name,
                      sizeof(c->name));
        } else {
            inet_ntop(AF_INET6, &c->address, c->name, sizeof(c->name));
        }
        c->memory = budget_open(cs->memory, c->name);
        TAILQ_INIT(&c->idle);
        TAILQ_INIT(&c->busy);
        HASH_ADD(hh, cs->by_address, address, sizeof(c->address), c);
    }
    c->n++;
    cs->n++;
    return c;
}

/* Count one connection less. The address is freed with its last connection. */
static void drop_client(struct clients *cs, struct client *c)
{
    ASSERT(c->n > 0);
    ASSERT(cs->n >= c->n);
    cs->n--;
    c->n--;
    if (c->n == 0) {
        HASH_DEL(cs->by_address, c);
        budget_close(c->memory);
        free(c);
    }
}

void clients_add(struct clients *cs, struct client_link *l,
                 const struct sockaddr *address)
{
    struct client *c = hold_client(cs, address);

    l->client = c;
    l->memory = budget_open(c->memory, nullptr);
    l->idle = true;
    l->idle_since_ms = clock_ms();
    TAILQ_INSERT_TAIL(&c->idle, l, link);
}

static void unlink_connection(struct client_link *l)
{
    struct client *c = l->client;

    TAILQ_REMOVE(l->idle ? &c->idle : &c->busy, l, link);
}

void clients_remove(struct clients *cs, struct client_link *l)
{
    budget_close(l->memory);
    clear_user(cs, l);
    unlink_connection(l);
    drop_client(cs, l->client);
}

void clients_move(struct clients *from, struct clients *to,
                  struct client_link *l)
{
    struct sockaddr_in6 address = clients_address(l);
    struct client *c = hold_client(to, (const struct sockaddr *)&address);

    ASSERT(!l->idle && l->user == nullptr);
    budget_move(l->memory, c->memory);
    unlink_connection(l);
    drop_client(from, l->client);
    l->client = c;
    TAILQ_INSERT_TAIL(&c->busy, l, link);
}

struct sockaddr_in6 clients_address(const struct client_link *l)
{
    return (struct sockaddr_in6){.sin6_family = AF_INET6,
                                 .sin6_addr = l->client->address};
}

size_t clients_count_at_address(const struct client_link *l)
{
    return l->client->n;
}

void clients_set_idle(struct client_link *l, bool idle)
{
    struct client *c = l->client;

    unlink_connection(l);
    l->idle = idle;
    l->idle_since_ms = idle ? clock_ms() : 0;
    TAILQ_INSERT_TAIL(idle ? &c->idle : &c->busy, l, link);
}

/*
 * The address with the most connections, if it has more than n. If with_idle is
 * set, only addresses with an idle connection count.
 */
static struct client *largest(const struct clients *cs, size_t n,
                              bool with_idle)
{
    struct client *best = nullptr, *c, *next;

    HASH_ITER(hh, cs->by_address, c, next)
    {
        /* cppcheck-suppress uninitvar ; HASH_ITER sets it */
        if (c->n > n && !(with_idle && TAILQ_EMPTY(&c->idle))) {
            best = c;
            n = c->n;
        }
    }
    return best;
}

struct client_link *clients_longest_idle(const struct clients *cs)
{
    struct client *c = largest(cs, 0, true);

    return c != nullptr ? TAILQ_FIRST(&c->idle) : nullptr;
}

struct client_link *clients_choose_to_evict(const struct clients *cs,
                                            const struct sockaddr *new_address,
                                            bool *own)
{
    struct client *new_client = find(cs, new_address);
    size_t n = new_client != nullptr ? new_client->n : 0;
    struct client *c = largest(cs, n, true);
    const struct user *u = majority_user(cs);

    *own = false;
    if (c != nullptr) {
        return TAILQ_FIRST(&c->idle);
    }
    /*
     * Close a busy connection only of an address that has more connections than
     * new_address will have.
     */
    c = largest(cs, n + 1, false);
    if (c == nullptr && new_client != nullptr &&
        !TAILQ_EMPTY(&new_client->idle)) {
        *own = true;
        return TAILQ_FIRST(&new_client->idle);
    }
    if (u != nullptr && find_user_address(u, new_client) == nullptr) {
        return TAILQ_LAST(&largest_address(u, false)->links, link_list);
    }
    return c != nullptr ? TAILQ_LAST(&c->busy, link_list) : nullptr;
}

size_t clients_owner_bytes(const struct client_link *l)
{
    return l->user != nullptr ? l->user->user->memory->used
                              : l->client->memory->used;
}

/* ---- names --------------------------------------------------------------- */

static void format_user(const struct user_address *a, char *name)
{
    snprintf(name, CLIENT_NAME_BYTES, "user %.64s at %s", a->user->name,
             a->client->name);
    for (; *name != '\0'; name++) {
        if (*name < ' ' || *name > '~' || *name == '"' || *name == '\\') {
            *name = '?';
        }
    }
}

size_t clients_largest(const struct clients *cs, char *name)
{
    const struct client *c = largest(cs, 0, false);
    const struct user *u = majority_user(cs);

    if (c == nullptr) {
        return 0;
    }
    if (u != nullptr && u->n >= c->n) {
        format_user(largest_address(u, false), name);
        return u->n;
    }
    snprintf(name, CLIENT_NAME_BYTES, "%s", c->name);
    return c->n;
}

size_t clients_largest_memory(const struct clients *cs, char *name)
{
    size_t most = 0;

    for (const struct client *c = cs->by_address; c != nullptr;
         c = c->hh.next) {
        if (c->memory->used > most) {
            most = c->memory->used;
            snprintf(name, CLIENT_NAME_BYTES, "%s", c->name);
        }
    }
    for (const struct user *u = cs->by_user; u != nullptr; u = u->hh.next) {
        if (u->memory->used > most) {
            most = u->memory->used;
            format_user(largest_address(u, true), name);
        }
    }
    return most;
}

size_t clients_memory(const struct client_link *l, char *name)
{
    if (l->user != nullptr) {
        format_user(l->user, name);
    } else {
        snprintf(name, CLIENT_NAME_BYTES, "%s", l->client->name);
    }
    return clients_owner_bytes(l);
}
