/*
 * test_failover.c - how long writes are delayed when the leader crashes, and
 * how little when it is stopped.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"

struct timing {
    const char *heartbeat_ms, *election_ms;
    size_t kills;
    uint64_t bound_ms; /* for the median; 0: as long as it succeeds */
};

/*
 * docs/recover/failures.md promises two election timeouts, and a fifth of one
 * is usual. With a timeout of a second, the rest of the bound allows for a busy
 * machine. With a short timeout it would not, so there is no bound.
 */
static const struct timing timings[] = {
    {"20", "150", 7, 0},
    {"100", "1000", 5, 2 * 1000},
};

static int compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

/*
 * Measure the time from the kill to the response of a write at a running
 * member.
 */
static uint64_t measure(struct cluster *c, struct random *r)
{
    size_t leader = cluster_leader(c);
    size_t other = (leader + 1 + random_below(r, 2)) % 3;
    struct client *client = client_new(cluster_address(c, other));
    struct answer a = client_put(client, "before", "", 0, nullptr);
    uint64_t start_us;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    start_us = clock_us();
    cluster_kill(c, leader);
    a = client_put(client, "after", "", 0, nullptr);
    start_us = clock_us() - start_us;
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    client_free(client);
    cluster_start(c, leader);
    cluster_settle(c);
    return start_us;
}

TEST(write_waits_for_the_new_leader_and_succeeds, .runs = ARRAY_LENGTH(timings))
{
    const struct timing *t = &timings[_i];
    struct random r = random_stream((uint64_t)_i);
    struct cluster *c =
        cluster_up(&(struct cluster_config){.n = 3,
                                            .heartbeat_ms = t->heartbeat_ms,
                                            .election_ms = t->election_ms});
    uint64_t us[16] = {}, waited_ms = cluster_waited_ms(c);

    ck_assert_uint_le(t->kills, ARRAY_LENGTH(us));
    for (size_t i = 0; i < t->kills; i++) {
        us[i] = measure(c, &r);
    }
    cluster_await_log(c, ": the connection to leader ");
    cluster_await_log(c, "the connection was lost: ");
    qsort(us, t->kills, sizeof(us[0]), compare);
    printf("failover, heartbeat/election %s/%s ms, %zu kills: median %" PRIu64
           " ms, least %" PRIu64 ", most %" PRIu64 "\n",
           t->heartbeat_ms, t->election_ms, t->kills, us[t->kills / 2] / 1000,
           us[0] / 1000, us[t->kills - 1] / 1000);
    if (t->bound_ms != 0) {
        cluster_assert_within(c, us[t->kills / 2] / 1000, t->bound_ms,
                              waited_ms);
    }
    cluster_free(c);
}

/* ---- a rolling restart --------------------------------------------------- */

#define ELECTION_MS 1000 /* the program's default */

struct writing {
    const char *address;
    atomic_bool stop, rejected;
    atomic_uint written;
    uint64_t longest_us; /* of all puts */
    char rejection[320]; /* once rejected is set */
};

static void note_rejection(struct writing *w, const struct answer *a)
{
    snprintf(w->rejection, sizeof(w->rejection), "%s: %s (%s)",
             grpc_code_name((int)a->code), a->text,
             a->maybe_processed ? "may have been seen" : "was not seen");
    atomic_store(&w->rejected, true);
}

static void *write_on(void *context)
{
    struct writing *w = context;
    struct client *client = client_new(w->address);

    client_set_timeout(client, WAIT_TIMEOUT_MS);
    while (!atomic_load(&w->stop) && !atomic_load(&w->rejected)) {
        uint64_t start_us = clock_us();
        struct answer a = client_put(client, "k", "", 0, nullptr);

        start_us = clock_us() - start_us;
        w->longest_us = start_us > w->longest_us ? start_us : w->longest_us;
        if (a.code != GRPC_OK) {
            note_rejection(w, &a);
        }
        answer_release(&a);
        atomic_fetch_add(&w->written, 1);
    }
    client_free(client);
    return nullptr;
}

static void wait_for_writes(struct writing *w, unsigned n, const char *when)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;

    for (n += atomic_load(&w->written); atomic_load(&w->written) < n;) {
        ck_assert_msg(!atomic_load(&w->rejected), "a write %s was refused: %s",
                      when, w->rejection);
        ck_assert_msg(clock_ms() < deadline_ms, "no writes %s", when);
        short_sleep();
    }
}

/*
 * True if the target of the transfer leads in the next term, and the old leader
 * learned that before it exited. Then no election timer had to expire.
 */
static bool was_handed_over(struct cluster *c, size_t old, uint64_t old_term)
{
    struct member_status s;
    char asked[60], seen[100];

    ck_assert(cluster_status(c, cluster_leader(c), &s));
    snprintf(asked, sizeof(asked), "transferring leadership to %" PRIx64,
             s.member);
    snprintf(seen, sizeof(seen),
             "no longer leader in term %" PRIu64
             ": this member was handing over",
             old_term);
    return s.term == old_term + 1 && cluster_log_has(c, old, asked) &&
           cluster_log_has(c, old, "because this member is shutting down") &&
           cluster_log_has(c, old, seen) &&
           cluster_log_has(c, cluster_leader(c),
                           "is handing over to this member");
}

struct stop {
    uint64_t longest_us; /* the slowest write through another member */
    bool handed_over;
};

static void wait_for_both(struct writing *w, const char *when)
{
    wait_for_writes(&w[0], 100, when);
    wait_for_writes(&w[1], 100, when);
}

/*
 * Stop the leader while clients of both other members write. No write may be
 * rejected.
 */
static struct stop stop_the_leader(struct cluster *c)
{
    size_t leader = cluster_leader(c);
    struct writing w[2] = {{.address = cluster_address(c, (leader + 1) % 3)},
                           {.address = cluster_address(c, (leader + 2) % 3)}};
    struct member_status before;
    struct stop stop = {};
    pthread_t threads[2];

    ck_assert(cluster_status(c, leader, &before));
    for (size_t i = 0; i < 2; i++) {
        ck_assert_int_eq(pthread_create(&threads[i], nullptr, write_on, &w[i]),
                         0);
    }
    wait_for_both(w, "before the leader stops");
    cluster_stop(c, leader);
    wait_for_both(w, "as the leader stops");
    for (size_t i = 0; i < 2; i++) {
        atomic_store(&w[i].stop, true);
        ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
        ck_assert_msg(!atomic_load(&w[i].rejected), "a write was refused: %s",
                      w[i].rejection);
        stop.longest_us = w[i].longest_us > stop.longest_us ? w[i].longest_us
                                                            : stop.longest_us;
    }
    stop.handed_over = was_handed_over(c, leader, before.term);
    cluster_start(c, leader);
    cluster_settle(c);
    return stop;
}

#define STOPS 7

/* Half of them may meet a disk that needs an election timeout for a vote. */
TEST(leader_transfers_leadership_before_it_stops)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 3});
    uint64_t us[STOPS], waited_ms = cluster_waited_ms(c);
    size_t n_handed_over = 0;

    cluster_settle(c);
    for (size_t i = 0; i < STOPS; i++) {
        struct stop stop = stop_the_leader(c);

        us[i] = stop.longest_us;
        n_handed_over += stop.handed_over;
    }
    qsort(us, STOPS, sizeof(us[0]), compare);
    printf("SIGTERM of the leader, heartbeat/election 100/1000 ms: %zu of %d "
           "handed over, writes pause for %" PRIu64
           " us (median), least %" PRIu64 ", most %" PRIu64 "\n",
           n_handed_over, STOPS, us[STOPS / 2], us[0], us[STOPS - 1]);
    ck_assert_uint_gt(n_handed_over, STOPS / 2);
    cluster_assert_within(c, us[STOPS / 2] / 1000, ELECTION_MS, waited_ms);
    cluster_free(c);
}

/*
 * Two of three members are left, and the follower does not respond. The leader
 * must not wait for it.
 */
TEST(leader_without_a_transfer_target_stops_in_time)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 3});
    size_t leader = cluster_leader(c);
    uint64_t start_ms, waited_ms = cluster_waited_ms(c);

    cluster_settle(c);
    cluster_pause(c, (leader + 1) % 3);
    cluster_pause(c, (leader + 2) % 3);
    start_ms = clock_ms();
    cluster_stop(c, leader);
    /*
     * A stop usually takes one election timeout plus the exit. The next longer
     * wait in a server is the request timeout of seven election timeouts.
     */
    cluster_assert_within(c, clock_ms() - start_ms, 5 * ELECTION_MS, waited_ms);
    cluster_resume(c, (leader + 1) % 3);
    cluster_resume(c, (leader + 2) % 3);
    (void)cluster_leader(c);
    cluster_free(c);
}

/* Only a member that crashed, or cannot be reached, deserves a warning. */
TEST(orderly_stop_does_not_count_as_a_lost_connection)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 3});

    cluster_settle(c);
    cluster_stop(c, 0);
    for (size_t i = 1; i < 3; i++) {
        while (!cluster_log_has(c, i, "(m1) stopped\n")) {
            ck_assert(!cluster_log_has(c, i, "the connection was lost"));
            short_sleep();
        }
    }
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
