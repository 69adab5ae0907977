/*
 * test_clients.c - which connection is closed for a new one.
 */
#include "proto/rpc/clients.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <string.h>

#include "proto/base/base.h"
#include "tests/suite.h"

static struct clients cs;
static struct budget memory;
static struct client_link links[8];
static char name[CLIENT_NAME_BYTES];

static void setup(void)
{
    memory = (struct budget){.max = 1 << 20};
    cs = (struct clients){.memory = &memory};
    memset(links, 0, sizeof(links));
}

static void teardown(void)
{
    for (size_t i = 0; i < 8; i++) {
        if (links[i].client != nullptr) {
            budget_subtract(links[i].memory, links[i].memory->used);
            clients_remove(&cs, &links[i]);
        }
    }
    ck_assert_ptr_null(cs.by_address);
    ck_assert_ptr_null(cs.by_user);
    ck_assert_ptr_null(memory.parts);
}

/* 127.0.0.host */
static const struct sockaddr *from(int host)
{
    static struct sockaddr_in in;

    in = (struct sockaddr_in){.sin_family = AF_INET,
                              .sin_addr.s_addr =
                                  htonl(0x7f000000u + (unsigned)host)};
    return (const struct sockaddr *)&in;
}

/*
 * Each row lists connections in the order of their arrival. The digit is the
 * host, and a star marks an open call. Then follow the host of a new
 * connection, and the connection that is closed for it.
 */
static const struct {
    const char *connections;
    int new_address;
    int chosen; /* -1: none */
    bool own;
} rows[] = {
    {"1 1 1 2", 3, 0, false}, /* address with most, idle for longest */
    {"2 1 1 1", 3, 1, false},
    {"1*1 1 2", 3, 1, false},  /* not the one with a call */
    {"1*1*1*2 ", 3, 3, false}, /* an idle one before any with a call */
    {"1*1*1*2*", 3, 2, false}, /* none is idle: the newest */
    {"1*1*1*2*", 2, 2, false},
    {"1*1*1*2 ", 2, 2, false},  /* not its own only connection */
    {"1*1*1*2*", 1, -1, false}, /* itself holds most */
    {"1 1*1*2*", 1, 0, true},
    {"1*1*2*2*", 2, -1, false}, /* would hold more than the other then */
    {"1*2*4*5*", 3, -1, false}, /* no address has more than one */
    {"1 2 4 5 ", 3, -2, false}, /* any */
};

TEST(address_with_most_connections_is_evicted_first, .runs = ARRAY_LENGTH(rows))
{
    const char *at = rows[_i].connections;
    struct client_link *chosen;
    bool own;

    for (size_t i = 0; i < 4; i++) {
        clients_add(&cs, &links[i], from(at[2 * i] - '0'));
        if (at[2 * i + 1] == '*') {
            clients_set_idle(&links[i], false);
        }
    }
    chosen = clients_choose_to_evict(&cs, from(rows[_i].new_address), &own);
    if (rows[_i].chosen == -2) {
        ck_assert_ptr_nonnull(chosen);
    } else {
        ck_assert_ptr_eq(chosen, rows[_i].chosen < 0 ? nullptr
                                                     : &links[rows[_i].chosen]);
    }
    ck_assert_int_eq(own, rows[_i].own);
}

TEST(connection_is_idle_since_its_last_call)
{
    for (size_t i = 0; i < 3; i++) {
        clients_add(&cs, &links[i], from(1));
    }
    clients_set_idle(&links[0], false);
    clients_set_idle(&links[0], true);
    ck_assert_ptr_eq(clients_longest_idle(&cs), &links[1]);
}

TEST(removed_connection_is_never_chosen)
{
    clients_add(&cs, &links[0], from(1));
    clients_add(&cs, &links[1], from(1));
    clients_remove(&cs, &links[0]);
    links[0].client = nullptr;
    ck_assert_ptr_eq(clients_longest_idle(&cs), &links[1]);
}

TEST(largest_client_is_returned)
{
    struct sockaddr_in6 in6 = {.sin6_family = AF_INET6,
                               .sin6_addr = IN6ADDR_LOOPBACK_INIT};

    ck_assert_uint_eq(clients_largest(&cs, name), 0);
    clients_add(&cs, &links[0], from(7));
    ck_assert_uint_eq(clients_largest(&cs, name), 1);
    ck_assert_str_eq(name, "127.0.0.7");
    clients_add(&cs, &links[1], (struct sockaddr *)&in6);
    clients_add(&cs, &links[2], (struct sockaddr *)&in6);
    ck_assert_uint_eq(clients_largest(&cs, name), 2);
    ck_assert_str_eq(name, "::1");
}

/* ---- users --------------------------------------------------------------- */

static struct budget *add_busy(int i, int host, const char *user)
{
    clients_add(&cs, &links[i], from(host));
    clients_set_idle(&links[i], false);
    if (user != nullptr) {
        clients_set_user(&cs, &links[i], user);
    }
    return links[i].memory;
}

TEST(user_gets_one_share_of_memory_for_all_its_addresses)
{
    for (int i = 0; i < 7; i++) {
        struct budget *b = add_busy(i, 1 + i, "anna");

        ck_assert_uint_gt(budget_available(b), memory.max / 64);
        budget_add(b, budget_available(b));
    }
    ck_assert_uint_le(memory.used, memory.max / 2);
    ck_assert_uint_eq(clients_largest_memory(&cs, name), memory.used);
    ck_assert_str_eq(name, "user anna at 127.0.0.1");
    ck_assert_uint_ge(budget_available(add_busy(7, 1, "rita")),
                      memory.max / 16);
}

TEST(memory_that_outlives_a_connection_counts_for_its_client, .runs = 2)
{
    const char *user = _i == 0 ? nullptr : "anna";
    struct budget *left = add_busy(0, 1, user);

    budget_add(left, 100);
    clients_remove(&cs, &links[0]);
    (void)add_busy(0, 1, user);
    ck_assert_uint_eq(clients_memory(&links[0], name), 100);
    budget_subtract(left, 100);
    ck_assert_uint_eq(memory.used, 0);
}

TEST(memory_of_a_connection_counts_for_its_last_user)
{
    budget_add(add_busy(0, 1, "anna"), 100);
    budget_add(add_busy(1, 1, "anna"), 5);
    clients_set_user(&cs, &links[0], "a\"b\\c\n");
    ck_assert_uint_eq(clients_memory(&links[1], name), 5);
    ck_assert_uint_eq(clients_memory(&links[0], name), 100);
    ck_assert_str_eq(name, "user a?b?c? at 127.0.0.1");
    ck_assert_uint_eq(memory.used, 105);
}

TEST(user_with_most_connections_is_evicted_first)
{
    bool own;

    for (int i = 0; i < 3; i++) {
        (void)add_busy(i, 1, "rita");
    }
    for (int i = 3; i < 8; i++) {
        (void)add_busy(i, i, "anna");
    }
    ck_assert_ptr_eq(clients_choose_to_evict(&cs, from(9), &own), &links[3]);
    ck_assert_ptr_eq(clients_choose_to_evict(&cs, from(1), &own), &links[3]);
    ck_assert_uint_eq(clients_largest(&cs, name), 5);
    ck_assert_str_eq(name, "user anna at 127.0.0.3");
}

int main(void)
{
    return suite_run(setup, teardown);
}
