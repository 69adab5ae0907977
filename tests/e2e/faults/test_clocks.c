/*
 * test_clocks.c - changes of the wall clock neither extend nor shorten leases,
 * and cause no election (I5).
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define MEMBERS 3
#define LEASE 7
#define KEY "lock/7"
#define TTL_S 2
#define HOUR_S 3600
#define YEAR_S (365L * 24 * HOUR_S)

static struct cluster *cluster;
static struct client *client;

static void set_up(void)
{
    cluster = cluster_up(&(struct cluster_config){.n = MEMBERS,
                                                  .heartbeat_ms = "50",
                                                  .election_ms = "600",
                                                  .wall_clocks = true});
    cluster_settle(cluster);
    client = step_connect(cluster, 0);
}

static void tear_down(void)
{
    client_free(client);
    cluster_free(cluster);
}

static void set_clock(size_t i, long ahead_s)
{
    atomic_store(&cluster_wall_clock(cluster, i)->ahead_s, ahead_s);
}

static bool is_there(const char *key)
{
    struct answer a = client_get(client, key, 0, false);
    bool there;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    there = a.range->count > 0;
    answer_release(&a);
    return there;
}

static int64_t ttl_s; /* of LEASE */

static void grant(void)
{
    const struct lock_request lock = {
        .name = "lock", .lease = LEASE, .ttl_s = ttl_s};

    step_succeeds(client_acquire(client, &lock));
}

/* Renew the lease. Returns the time at which the keepalive was sent. */
static uint64_t renew(void)
{
    uint64_t sent_ms = clock_ms();
    struct answer a = client_lease_keep_alive(client, LEASE);

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ck_assert_int_eq(a.keep_alive->ttl, ttl_s);
    answer_release(&a);
    return sent_ms;
}

/* The clock changes forward and backward, on one member and on all. */
static const struct {
    size_t from, to; /* members */
    long ahead_s;
} steps[] = {
    {0, 1, HOUR_S},  {0, 1, -HOUR_S},    {1, 2, HOUR_S}, {2, 3, -YEAR_S},
    {0, 3, YEAR_S},  {0, 3, -YEAR_S},    {0, 3, 0},      {0, 1, 1},
    {0, 3, -HOUR_S}, {1, 3, 2 * HOUR_S},
};

TEST(I05_wall_clock_changes_end_no_lease_and_no_term)
{
    uint64_t term = cluster_term(cluster),
             waited_ms = cluster_waited_ms(cluster);

    ttl_s = HOUR_S / 2; /* a step of the clock would end it, a slow write not */
    grant();
    for (size_t k = 0; k < ARRAY_LENGTH(steps); k++) {
        uint64_t until_ms = renew() + 500;

        for (size_t i = steps[k].from; i < steps[k].to; i++) {
            set_clock(i, steps[k].ahead_s);
        }
        do {
            step_succeeds(client_put(client, "other", "v", 0, nullptr));
            ck_assert_msg(is_there(KEY), "step %zu ended it", k);
            short_sleep();
        } while (clock_ms() < until_ms);
        (void)renew();
    }
    ck_assert(is_there(KEY));
    cluster_assert_same_term(cluster, term, waited_ms);
    for (size_t i = 0; i < MEMBERS; i++) {
        ck_assert_uint_gt(atomic_load(&cluster_wall_clock(cluster, i)->asked),
                          0); /* at least the logger has read the clock */
    }
}

/* There is one keepalive. An hour back adds nothing, an hour forward removes
 * nothing. */
TEST(I05_wall_clock_changes_extend_no_lease, .runs = 2)
{
    uint64_t granted_ms = clock_boot_ms(); /* members' time: real_clock.c */
    struct answer a;

    ttl_s = TTL_S;
    grant();
    /* Otherwise its timer starts with the next tick, after the change. */
    a = client_lease_keep_alive(client, LEASE);
    answer_release(&a);
    for (size_t i = 0; i < MEMBERS; i++) {
        set_clock(i, _i == 0 ? -HOUR_S : HOUR_S);
    }
    while (is_there(KEY)) {
        ck_assert_uint_lt(clock_boot_ms() - granted_ms, WAIT_TIMEOUT_MS);
        short_sleep();
    }
    ck_assert_uint_ge(clock_boot_ms() - granted_ms, TTL_S * 1000);
}

int main(void)
{
    return program_run(set_up, tear_down);
}
