/*
 * test_dns_cache.c - channels to host names while the resolver works, fails, or
 * does not answer. getaddrinfo() is this program's own.
 */
#include <dlfcn.h>
#include <netdb.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "proto/base/dns_cache.h"
#include "tests/proto/rpc/world.h"
#include "tests/suite.h"

enum resolver { WORKS, FAILS, HANGS };

static struct world w;
static struct result r;
static char name[40];
static _Atomic enum resolver resolver;
static _Atomic int host; /* member.test is 127.0.0.HOST */

typedef int resolve(const char *node, const char *service,
                    const struct addrinfo *hints, struct addrinfo **result);

/*
 * This function takes precedence over the C library's, also for
 * proto/base/net.c.
 */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int getaddrinfo(const char *node, const char *service,
                const struct addrinfo *hints, struct addrinfo **result)
{
    resolve *real = (resolve *)(uintptr_t)dlsym(RTLD_NEXT, "getaddrinfo");
    char address[16];

    if (node == nullptr || strcmp(node, "member.test") != 0 ||
        (hints->ai_flags & AI_NUMERICHOST) != 0) {
        return real(node, service, hints, result);
    }
    while (resolver == HANGS) {
        poll(nullptr, 0, 1); /* in a thread of its own, as the real one would */
    }
    if (resolver == FAILS) {
        return EAI_AGAIN;
    }
    snprintf(address, sizeof(address), "127.0.0.%d", host);
    return real(address, service, hints, result);
}

static void setup(void)
{
    world_init(&w);
    world_start(&w);
    rpc_channel_free(w.channel);
    resolver = WORKS;
    host = 1;
    snprintf(name, sizeof(name), "member.test:%d", w.port);
    w.channel = world_channel(&w, name);
    memset(&r, 0, sizeof(r));
}

static void teardown(void)
{
    resolver = FAILS; /* threads that wait end */
    world_release(&w);
    result_release(&r);
}

static enum grpc_code echo(void)
{
    result_release(&r);
    memset(&r, 0, sizeof(r));
    world_unary(&w, &r, "/test.T/Echo", "x", 0);
    return r.code;
}

static void connect_again(void)
{
    rpc_channel_free(w.channel);
    w.channel = world_channel(&w, name);
}

/* _i: how the resolver fails. The channel's connect timeout is 5 s. */
TEST(name_that_stops_resolving_uses_its_last_known_address, .first = FAILS,
     .runs = HANGS + 1 - FAILS)
{
    uint64_t start_ms;

    ck_assert_int_eq(echo(), GRPC_OK);
    resolver = (enum resolver)_i;
    connect_again();
    start_ms = clock_ms();
    ck_assert_int_eq(echo(), GRPC_OK);
    ck_assert_uint_eq(clock_ms() - start_ms, _i == HANGS ? 100 : 0);
}

TEST(name_that_never_resolved_fails_and_is_resolved_again)
{
    resolver = FAILS;
    ck_assert_int_eq(echo(), GRPC_UNAVAILABLE);
    ck_assert_str_eq(r.text, "DNS lookup failed");
    ck_assert(!r.maybe_processed);
    resolver = WORKS;
    ck_assert_int_eq(echo(), GRPC_OK);
}

/* Nobody listens at the last known address any more. */
TEST(name_that_resolves_to_a_new_address_uses_it)
{
    char gone[40];

    snprintf(gone, sizeof(gone), "127.0.0.9:%d", w.port);
    dns_cache_set(rpc_loop_dns_cache(w.loop), name, gone);
    resolver = HANGS;
    ck_assert_int_eq(echo(), GRPC_UNAVAILABLE);
    ck_assert_ptr_nonnull(strstr(r.text, gone));
    resolver = WORKS; /* the lookup that was late ends as well */
    world_until(&w, echo() == GRPC_OK);
}

/* One thread waits for the resolver, however often a connection is tried. */
TEST(late_lookup_does_not_delay_the_next_attempts)
{
    char gone[40];
    uint64_t start_ms;

    snprintf(gone, sizeof(gone), "127.0.0.9:%d", w.port);
    dns_cache_set(rpc_loop_dns_cache(w.loop), name, gone);
    resolver = HANGS;
    ck_assert_int_eq(echo(), GRPC_UNAVAILABLE);
    start_ms = clock_ms();
    for (int i = 0; i < 100; i++) {
        ck_assert_int_eq(echo(), GRPC_UNAVAILABLE);
    }
    ck_assert_uint_eq(clock_ms(), start_ms);
}

/* The channel that began the lookup has given up, and is freed. */
TEST(late_response_is_kept_for_other_channels)
{
    struct rpc_channel_config config = {.address = name,
                                        .connect_timeout_ms = 10};

    resolver = HANGS;
    rpc_limits_defaults(&config.limits);
    rpc_channel_free(w.channel);
    w.channel = rpc_channel_new(w.loop, &config);
    ck_assert_int_eq(echo(), GRPC_UNAVAILABLE);
    ck_assert_ptr_nonnull(strstr(r.text, "DNS"));
    connect_again();
    resolver = WORKS;
    world_until(&w,
                dns_cache_find(rpc_loop_dns_cache(w.loop), name) != nullptr);
    resolver = HANGS;
    ck_assert_int_eq(echo(), GRPC_OK);
}

TEST(deadline_that_passes_during_a_lookup_names_dns)
{
    resolver = HANGS;
    (void)world_call(&w, &r, "/test.T/Echo", 10);
    world_wait(&w, &r.closed);
    ck_assert_int_eq(r.code, GRPC_DEADLINE_EXCEEDED);
    ck_assert_ptr_nonnull(strstr(r.text, "DNS"));
}

int main(void)
{
    return suite_run(setup, teardown);
}
