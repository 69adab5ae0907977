/*
 * test_net.c - how addresses are printed.
 */
#include <arpa/inet.h>
#include <netinet/in.h>

#include "proto/base/net.h"
#include "tests/suite.h"

static const char *const rows[][2] = {
    {"::1", "[::1]:2379"},
    {"::ffff:10.0.0.7", "10.0.0.7:2379"}, /* a client with IPv4 */
};

TEST(client_address_is_printed_in_its_usual_form, .runs = ARRAY_LENGTH(rows))
{
    struct sockaddr_in6 address = {
        .sin6_family = AF_INET6,
        .sin6_port = htons(2379),
    };
    char text[NET_NAME_BYTES];

    ck_assert_int_eq(inet_pton(AF_INET6, rows[_i][0], &address.sin6_addr), 1);
    net_format(text, (const struct sockaddr *)&address);
    ck_assert_str_eq(text, rows[_i][1]);
}

TEST(only_loopback_addresses_are_loopback)
{
    ck_assert(net_is_loopback("127.1.2.3:1"));
    ck_assert(net_is_loopback("[::1]:1"));
    ck_assert(net_is_loopback("unix:///run/a"));
    ck_assert(!net_is_loopback("10.0.0.127:1"));
    ck_assert(!net_is_loopback("0.0.0.0:1"));
    ck_assert(!net_is_loopback("[::]:1"));
    ck_assert(!net_is_loopback(":1"));
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
