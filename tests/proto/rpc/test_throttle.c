/*
 * test_throttle.c - unauthenticated connections take turns, and admitted ones
 * do not wait for them. Each request takes a millisecond on the test's clock.
 */
#include <string.h>

#include "tests/proto/rpc/raw_client.h"
#include "tests/suite.h"

#define ATTACKERS 40
#define REQUESTS 100 /* of each connection */
/* The requests that can end in one slice of input, and thus in one turn. */
#define TURN_MAX 4
/* The last turn of an iteration can begin after 2 ms. */
#define ITERATION_MAX (2 + TURN_MAX)

static struct world w;
static struct raw attackers[ATTACKERS], client;
static struct buffer body;
static int n_hostile; /* the attackers' requests that were handled */
static int n_honest;
static bool has_credentials; /* the client has */

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t id, struct timespec *ts)
{
    return test_clock_gettime(id, ts);
}

static bool is_honest(const struct rpc_call *c)
{
    return strstr(rpc_call_peer(c), "127.0.0.1:") != nullptr;
}

static void handle(struct world *world, struct rpc_call *c)
{
    (void)world;
    test_clock_advance(1);
    *(is_honest(c) ? &n_honest : &n_hostile) += 1;
    if (is_honest(c) && has_credentials) {
        rpc_call_admit(c);
    }
}

/* Write n requests, without running the server. */
static void send_requests(struct raw *raw, int n)
{
    struct buffer all = {};
    const uint8_t *data;
    ssize_t size;

    for (int i = 0; i < n; i++) {
        (void)raw_post(raw, "/test.T/Echo", body.data, body.size, true);
    }
    while ((size = nghttp2_session_mem_send(raw->session, &data)) > 0) {
        buffer_append(&all, data, (size_t)size);
    }
    raw_write(raw, all.data, all.size);
    buffer_release(&all);
}

static void setup(void)
{
    world_init(&w);
    w.limits.limits_unauthenticated = true;
    w.in_message = handle;
    world_start(&w);
    raw_message(&body, "k", 1, 0);
    raw_open(&client, &w);
    raw_until(&client, client.settings);
    for (int i = 0; i < ATTACKERS; i++) {
        raw_open_from(&attackers[i], &w, 2);
        raw_until(&attackers[i], attackers[i].settings);
    }
    for (int i = 0; i < ATTACKERS; i++) {
        send_requests(&attackers[i], REQUESTS);
    }
}

static void teardown(void)
{
    world_release(&w);
    for (int i = 0; i < ATTACKERS; i++) {
        raw_close(&attackers[i]);
    }
    raw_close(&client);
    buffer_release(&body);
}

TEST(flood_is_handled_completely_in_short_iterations)
{
    while (n_hostile < ATTACKERS * REQUESTS) {
        int before = n_hostile;

        world_iteration(&w);
        ck_assert_int_le(n_hostile - before, ITERATION_MAX);
    }
}

TEST(admitted_connection_does_not_wait_behind_a_flood)
{
    has_credentials = true;
    send_requests(&client, 1);
    world_until(&w, n_honest == 1);
    send_requests(&client, REQUESTS);
    world_until(&w, n_honest > 1);
    ck_assert_int_eq(n_honest, 1 + REQUESTS);
}

/*
 * The client shares its queue with the first eight attackers, and that queue
 * gets every second turn. Thanks to header compression, the client's second
 * request fits into one slice, and thus into one turn.
 */
TEST(new_connection_waits_for_few_connections_of_a_flooding_address)
{
    int before;

    send_requests(&client, 1);
    world_until(&w, n_honest == 1);
    before = n_hostile;
    send_requests(&client, 1);
    world_until(&w, n_honest == 2);
    ck_assert_int_le(n_hostile - before, 2 * 9 * TURN_MAX + ITERATION_MAX);
}

/* A login ends like this, when another thread has checked the password. */
TEST(connection_that_is_admitted_while_it_waits_loses_no_input)
{
    (void)raw_post(&client, "/test.T/Hold", body.data, body.size, true);
    send_requests(&client, REQUESTS);
    world_until(&w, w.held != nullptr);
    ck_assert_int_lt(n_honest, REQUESTS / 2);
    rpc_call_admit(w.held);
    raw_until(&client, raw_stream(&client, 2 * REQUESTS + 1)->closed);
    ck_assert_int_eq(raw_stream(&client, 2 * REQUESTS + 1)->grpc_status, 0);
}

TEST(unauthenticated_calls_are_limited_but_a_new_client_can_log_in)
{
    static struct result held[5001];
    struct raw_stream *login;

    world_until(&w, n_hostile == ATTACKERS * REQUESTS);
    world_iteration(&w);
    for (size_t i = 0; i < ARRAY_LENGTH(held); i++) {
        (void)world_call(&w, &held[i], "/test.T/Chat", 0);
    }
    world_wait(&w, &held[5000].closed);
    ck_assert(!held[5000].maybe_processed);
    ck_assert_int_eq(w.n_opened, 5000);

    /* gRPC opens a health watch before the first call of a connection. */
    (void)raw_post(&client, "/test.T/Chat", "", 0, false);
    raw_until(&client, w.n_opened == 5001);
    has_credentials = true;
    login = raw_stream(
        &client, raw_post(&client, "/test.T/Echo", body.data, body.size, true));
    raw_until(&client, login->closed);
    send_requests(&client, REQUESTS);
    world_until(&w, n_honest == 1 + REQUESTS);
}

int main(void)
{
    return suite_run(setup, teardown);
}
