/*
 * test_heartbeat.c - heartbeats count as work, and clients take turns.
 */
#include "server/request/heartbeat.h"
#include "tests/server/fixture/users.h"

#define MANY 1000

static struct call greedy[MANY], well_behaved;

static void subscribe(struct call *c, const char *user, int block)
{
    users_start(c, "/pawl.v1.Lock/Subscribe", user,
                arena_printf(&one_node.arena, "{\"block\":%d}", block));
}

static int count_greedy_messages(void)
{
    int n = 0;

    for (size_t i = 0; i < MANY; i++) {
        n += greedy[i].n_messages;
    }
    return n;
}

/* The client gets what is queued, but the member's event loop does not run. */
static void deliver(void)
{
    rpc_loop_flush(one_node.loop);
    event_base_loop(one_node.base, EVLOOP_NONBLOCK);
}

TEST(one_iteration_serves_a_modest_client_and_a_part_of_a_greedy_one)
{
    call_metadata[0] = "pawl-progress-ms";
    call_metadata[1] = "100";
    for (int i = 0; i < MANY; i++) {
        subscribe(&greedy[i], "nina", 1 + i);
    }
    one_node_until(count_greedy_messages() == MANY);
    subscribe(&well_behaved, "anna", 1);
    one_node_until(well_behaved.n_messages == 1);
    one_node.now_ms += 100;
    ck_assert(heartbeats_iteration(one_node.service->heartbeats));
    wait_until(well_behaved.n_messages == 2, deliver());
    ck_assert_int_lt(count_greedy_messages(), MANY + MANY / 2);
    one_node_until(count_greedy_messages() == 2 * MANY);
}

TEST(heartbeats_keep_their_interval_after_a_late_iteration)
{
    call_metadata[0] = "pawl-progress-ms";
    call_metadata[1] = "100";
    subscribe(&well_behaved, "anna", 1);
    one_node_until(well_behaved.n_messages == 1);
    one_node.now_ms += 150;
    one_node_until(well_behaved.n_messages == 2);
    one_node.now_ms += 49;
    one_node_settle();
    ck_assert_int_eq(well_behaved.n_messages, 2);
    one_node.now_ms += 1;
    one_node_until(well_behaved.n_messages == 3);
}

int main(void)
{
    return suite_run(users_setup, one_node_teardown);
}
