/* test_dns_cache.c - the last known addresses of host names. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/dns_cache.h"
#include "tests/suite.h"

static struct dns_cache *cache;

static void setup(void)
{
    cache = dns_cache_new();
}

static void teardown(void)
{
    dns_cache_free(cache);
}

TEST(newest_addresses_replace_older_ones)
{
    uint64_t version = dns_cache_version(cache);

    ck_assert_ptr_null(dns_cache_find(cache, "a:1"));
    dns_cache_set(cache, "a:1", "10.0.0.1:1");
    dns_cache_set(cache, "a:1", "10.0.0.2:1 [fd00::2]:1");
    ck_assert_str_eq(dns_cache_find(cache, "a:1"), "10.0.0.2:1 [fd00::2]:1");
    ck_assert_uint_ne(dns_cache_version(cache), version);
    version = dns_cache_version(cache);
    dns_cache_set(cache, "a:1", "10.0.0.2:1 [fd00::2]:1");
    ck_assert_uint_eq(dns_cache_version(cache), version);
}

TEST(name_that_was_set_longest_ago_is_dropped)
{
    char name[16];

    for (int i = 0; i <= DNS_CACHE_MAX; i++) {
        snprintf(name, sizeof(name), "n%d:1", i);
        dns_cache_set(cache, name, "10.0.0.1:1");
        dns_cache_set(cache, "n0:1", "10.0.0.1:1");
    }
    ck_assert_ptr_nonnull(dns_cache_find(cache, "n0:1"));
    ck_assert_ptr_null(dns_cache_find(cache, "n1:1"));
    ck_assert_ptr_nonnull(dns_cache_find(cache, "n2:1"));
}

TEST(formatted_cache_is_parsed)
{
    struct dns_cache *copy = dns_cache_new();
    char *text, *again;

    dns_cache_set(cache, "a:1", "10.0.0.1:1");
    dns_cache_set(cache, "b:1", "10.0.0.2:1 [fd00::2]:1");
    text = dns_cache_format(cache);
    ck_assert_str_eq(text, "a:1 10.0.0.1:1\nb:1 10.0.0.2:1 [fd00::2]:1\n");
    dns_cache_parse(copy, text);
    again = dns_cache_format(copy);
    ck_assert_str_eq(again, text);
    free(text);
    free(again);
    dns_cache_free(copy);
}

TEST(malformed_lines_are_skipped)
{
    char *text;

    dns_cache_parse(cache, "\n \n  x\na:1\na:1 \nb:1 10.0.0.2:1\nc:1 10.0");
    text = dns_cache_format(cache);
    ck_assert_str_eq(text, "b:1 10.0.0.2:1\nc:1 10.0\n");
    free(text);
}

int main(void)
{
    return suite_run(setup, teardown);
}
