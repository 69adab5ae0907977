/*
 * test_endpoints.c - endpoint lists, right and wrong.
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client/c/internal.h"
#include "proto/base/dns_cache.h"
#include "proto/tls/cert.h"
#include "tests/suite.h"

static const struct {
    const char *list;
    const char *addresses[4];
} good[] = {
    {"127.0.0.1:2379", {"127.0.0.1:2379"}},
    {"127.0.0.1:2379,127.0.0.1:22379", {"127.0.0.1:2379", "127.0.0.1:22379"}},
    {" a:1 , b:2\t,c:3", {"a:1", "b:2", "c:3"}},
    {"http://127.0.0.1:2379", {"127.0.0.1:2379"}},
    {"http://localhost:2379/", {"localhost:2379"}},
    {"db-1.example.com", {"db-1.example.com:2379"}}, /* etcd's port */
    {"http://10.0.0.1", {"10.0.0.1:2379"}},
    {"[::1]:2379", {"[::1]:2379"}},
    {"[fe80::1%eth0]", {"[fe80::1%eth0]:2379"}},
    {"h:1", {"h:1"}},
    {"h:65535", {"h:65535"}},
    {"https://h,http://i", {"https://h:2379", "i:2379"}},
    {"unix:///run/x,unixs://x:1,unix:x",
     {"unix:///run/x", "unixs://x:1", "unix:x"}},
    {"unix:///run/a@b", {"unix:///run/a@b"}},
    {"unix:2379,unix", {"unix:2379", "unix:2379"}}, /* a host of that name */
};

TEST(endpoint_list_is_parsed, .runs = ARRAY_LENGTH(good))
{
    struct endpoints e;
    char error[PAWL_ERROR_BYTES] = "";
    size_t n = 0;

    ck_assert(endpoints_parse(good[_i].list, false, &e, error));
    while (n < 4 && good[_i].addresses[n] != nullptr) {
        ck_assert_uint_lt(n, e.n);
        ck_assert_str_eq(e.addresses[n], good[_i].addresses[n]);
        n++;
    }
    ck_assert_uint_eq(e.n, n);
    endpoints_release(&e);
}

static const struct {
    const char *list;
    const char *says;
} bad[] = {
    {"", "expected host:port"},
    {"a:1,", "expected host:port"},
    {",a:1", "expected host:port"},
    {"a:0", "port"},
    {"a:65536", "port"},
    {"a:", "port"},
    {"a:1x", "port"},
    {"a:-1", "port"},
    {"a: 1", "not spaces"},
    {"::1", "expected host:port"},
    {"fe80::1:2379", "[::1]:2379"}, /* which colon is it? */
    {"[::1", "expected host:port"},
    {"[]:1", "expected host:port"},
    {"[::1]2379", "port"},
    {"ftp://h:1", "only http://"},
    {"unix://", "Unix socket"},
    {"unix:///run/a%20b", "Unix socket"},
    {"a b:1", "not spaces"},
    {"http://", "expected host:port"},
    {"user@host:1", "expected host:port"},
    {"http://ann:secret@host:1", "without a user"},
    {"ann:secret,more@host", "without a user"},
    {"a:1/path", "port"},
};

TEST(wrong_endpoint_list_is_rejected_with_a_reason, .runs = ARRAY_LENGTH(bad))
{
    struct endpoints e;
    char error[PAWL_ERROR_BYTES] = "";

    ck_assert(!endpoints_parse(bad[_i].list, false, &e, error));
    ck_assert_uint_eq(e.n, 0);
    ck_assert_msg(strstr(error, bad[_i].says) != nullptr, "'%s' says: %s",
                  bad[_i].list, error);
    ck_assert_ptr_null(strstr(error, "secret"));
}

TEST(long_wrong_endpoint_does_not_overflow_the_error)
{
    struct endpoints e;
    char error[PAWL_ERROR_BYTES];
    char list[2000];

    memset(list, '@', sizeof(list));
    list[sizeof(list) - 1] = '\0';
    ck_assert(!endpoints_parse(list, false, &e, error));
    ck_assert_uint_lt(strlen(error), PAWL_ERROR_BYTES);
}

TEST(too_long_endpoint_list_is_rejected)
{
    struct endpoints e;
    char error[PAWL_ERROR_BYTES];
    char list[65 * 4 + 1] = "";

    for (size_t i = 0; i < 65; i++) {
        memcpy(list + 4 * i, "a:1,", 4);
    }
    list[65 * 4 - 1] = '\0';
    ck_assert(!endpoints_parse(list, false, &e, error));
    ck_assert_ptr_nonnull(strstr(error, "too many"));
}

/* A keepalive's thread must renew while the resolver fails (keepalive.c). */
TEST(clone_has_the_last_known_addresses)
{
    const struct pawl_options options = {.endpoints = "member.test:2379"};
    struct pawl *p = pawl_open(&options, nullptr), *clone;

    dns_cache_set(rpc_loop_dns_cache(p->loop), "member.test:2379",
                  "10.0.0.1:2379");
    clone = pawl_clone(p);
    pawl_close(p);
    ck_assert_pstr_eq(
        dns_cache_find(rpc_loop_dns_cache(clone->loop), "member.test:2379"),
        "10.0.0.1:2379");
    pawl_close(clone);
}

/* The engine has a copy of the handle. */
TEST(copy_of_a_handle_has_its_certificates_even_if_the_files_are_gone)
{
    const struct cert_request request = {
        .uses = CERT_CA, .common_name = "ca", .valid_s = 3600};
    char name[] = "/tmp/test-endpoints-XXXXXX";
    int fd = mkstemp(name);
    struct pawl_options o = {.endpoints = "https://127.0.0.1:1",
                             .ca_file = name};
    char error[PAWL_ERROR_BYTES], *text = nullptr;
    struct pawl *p, *copy;
    struct cert ca;

    ck_assert(cert_create(&request, nullptr, &ca, &text));
    ck_assert_int_gt(write(fd, ca.certificate, strlen(ca.certificate)), 0);
    close(fd);
    p = pawl_open(&o, error);
    ck_assert_msg(p != nullptr, "%s", error);
    unlink(name);
    copy = pawl_clone(p);
    ck_assert_ptr_eq(copy->shared->tls, p->shared->tls);
    pawl_close_clone(copy);
    pawl_close(p);
    cert_release(&ca);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
