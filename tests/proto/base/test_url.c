/*
 * test_url.c - the forms of URL that flags take.
 */
#include <stdlib.h>

#include "proto/base/base.h"
#include "proto/base/url.h"
#include "tests/suite.h"

static const struct {
    const char *text;
    const char *address; /* NULL: rejected */
} rows[] = {
    {"http://127.0.0.1:2379", "127.0.0.1:2379"},
    {"http://localhost:1/", "localhost:1"},
    {"http://[::1]:2380", "[::1]:2380"},
    {"https://127.0.0.1:2379", "127.0.0.1:2379"},
    {"127.0.0.1:2379", nullptr},   /* no scheme */
    {"http://127.0.0.1", nullptr}, /* no port */
    {"http://:2379", nullptr},     /* no host */
    {"http://h:65536", nullptr},   /* no such port */
    {"http://h:", nullptr},
    {"http://h:1x", nullptr},
    {"http://h:1/path", nullptr}, /* etcd rejects it as well (CLU2) */
    {"", nullptr},
    {"unix://h:1", nullptr}, /* only for clients */
    {"http://unix:1", "unix:1"},
    {"http://unix:file:1", nullptr}, /* its address would name a Unix socket */
    {"http://a b:1", nullptr},       /* no host name has a space */
    {"http://a\nb:1", nullptr},
    {"http://a\xff:1", nullptr}, /* not valid UTF-8 */
    {"http://\xc3\xa4:1", nullptr},
    {"http://a\x7f:1", nullptr},
};

TEST(address_is_host_and_port, .runs = (ARRAY_LENGTH(rows)))
{
    char *address = url_address(rows[_i].text);

    if (rows[_i].address == nullptr) {
        ck_assert_ptr_null(address);
    } else {
        ck_assert_ptr_nonnull(address);
        ck_assert_str_eq(address, rows[_i].address);
    }
    free(address);
}

TEST(host_has_at_most_255_bytes, .first = 255, .runs = 2)
{
    char *url = mem_printf("http://%0*d:1", _i, 0);
    char *address = url_address(url);

    ck_assert((address != nullptr) == (_i <= 255));
    free(address);
    free(url);
}

static const struct {
    const char *url, *path, *host;
    bool uses_tls;
} sockets[] = {
    {"unix:///run/pawl.sock", "/run/pawl.sock", "pawl.sock", false},
    {"unix://etcd.socket:2379", "etcd.socket:2379", "etcd.socket", false},
    {"unix://2379", "2379", "2379", false},
    {"unix:/run/a", "/run/a", "a", false},
    {"unixs:a", "a", "a", true},
    {"unixs://a:1/localhost:0", "a:1/localhost:0", "localhost", true},
    {"unixs:2379", nullptr, "unixs", false}, /* a host and a port */
};

TEST(url_of_a_unix_socket_has_a_path_and_a_host, .runs = ARRAY_LENGTH(sockets))
{
    char *host = url_host(sockets[_i].url);

    ck_assert_pstr_eq(url_socket_path(sockets[_i].url), sockets[_i].path);
    ck_assert_str_eq(host, sockets[_i].host);
    ck_assert(url_uses_tls(sockets[_i].url) == sockets[_i].uses_tls);
    free(host);
}

TEST(path_of_a_unix_socket_has_at_most_107_bytes, .first = 107, .runs = 2)
{
    char *url = mem_printf("unix://%0*d", _i, 0);
    char *address = url_client_address(url);

    ck_assert_pstr_eq(address, _i <= 107 ? url : nullptr);
    free(address);
    free(url);
}

TEST(empty_parts_of_a_list_are_left_out)
{
    size_t n;
    char **list = url_list(",a,,bc,", &n);

    ck_assert_uint_eq(n, 2);
    ck_assert_str_eq(list[0], "a");
    ck_assert_str_eq(list[1], "bc");
    url_list_free(list, n);
    ck_assert_ptr_null(url_list("", &n));
    ck_assert_uint_eq(n, 0);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
