/*
 * test_in_sync.c - when a member is in sync, and when it is stale. The election
 * timeout is 1 s.
 */
#include "server/node/reports/table.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static struct three_nodes *w;
static raft_id leader, follower;

static struct node *node_of(raft_id id)
{
    return w->members[id - 1].node;
}

/* Time passes while each member has a client that depends on it. */
static void pass_with_clients(unsigned ms)
{
    for (unsigned i = 0; i < ms; i += 50) {
        for (raft_id id = 1; id <= THREE_NODES; id++) {
            node_stay_in_sync(node_of(id));
        }
        three_nodes_pass_ms(w, 50);
    }
}

static void setup(void)
{
    w = three_nodes_new();
    leader = three_nodes_elect(w);
    follower = three_nodes_follower_of(leader);
    pass_with_clients(2 * REPORT_INTERVAL_MS);
    ck_assert(node_is_in_sync(node_of(follower)));
}

static void teardown(void)
{
    three_nodes_free(w);
}

TEST(idle_member_requests_nothing_and_is_not_stale)
{
    three_nodes_pass_ms(w, 10000);
    ck_assert(!node_is_in_sync(node_of(follower)));
    ck_assert_int_eq(node_check_stale(node_of(follower)), ST_OK);
}

TEST(any_read_confirms_that_a_member_is_in_sync)
{
    struct fake_read read;

    three_nodes_pass_ms(w, 10000);
    three_nodes_start_read(w, follower, &read);
    three_nodes_settle(w);
    ck_assert(node_is_in_sync(node_of(follower)));
}

TEST(suspended_member_is_not_in_sync_before_its_next_tick)
{
    w->members[follower - 1].slept_ms += 3000;
    ck_assert(!node_is_in_sync(node_of(follower)));
}

TEST(member_that_is_suspended_during_a_refresh_is_not_stale)
{
    three_nodes_pass_ms(w, 500);
    node_stay_in_sync(node_of(follower));
    (void)node_iteration(node_of(follower));
    w->members[follower - 1].slept_ms += 10000;
    three_nodes_pass_tick(w);
    ck_assert_int_eq(node_check_stale(node_of(follower)), ST_OK);
    three_nodes_settle(w);
    ck_assert(node_is_in_sync(node_of(follower)));
}

/* The response to the first request is too old to confirm anything. */
TEST(wait_of_a_suspended_member_ends_only_when_it_is_in_sync)
{
    struct fake_read wait;

    three_nodes_pass_ms(w, 500);
    three_nodes_start_read(w, follower, &wait); /* sets the callback */
    node_read_cancel(&wait.read);
    node_await_in_sync(node_of(follower), &wait.read);
    (void)node_iteration(node_of(follower));
    w->members[follower - 1].slept_ms += 10000;
    (void)three_nodes_deliver_all(w);
    while (!wait.done) {
        ck_assert(three_nodes_step(w));
    }
    ck_assert(wait.st == ST_OK && node_is_in_sync(node_of(follower)));
}

TEST(failover_makes_only_the_old_leader_stale)
{
    three_nodes_isolate(w, leader, true);
    for (int i = 0; i < 100; i++) {
        pass_with_clients(50);
        ck_assert_int_eq(node_check_stale(node_of(follower)), ST_OK);
    }
    ck_assert(node_is_in_sync(node_of(follower)));
    ck_assert_int_eq(node_check_stale(node_of(leader)), ST_NO_LEADER);
}

TEST(wait_until_in_sync_gives_up_early_without_a_leader)
{
    struct fake_read wait;

    three_nodes_isolate(w, follower, true);
    wait_until(raft_leader(node_raft(node_of(follower))) == 0,
               three_nodes_pass_ms(w, 50));
    three_nodes_start_read(w, follower, &wait); /* sets the callback */
    node_read_cancel(&wait.read);
    wait.read.give_up_ms = w->now_ms + 100;
    node_await_in_sync(node_of(follower), &wait.read);
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(wait.done, 1);
    ck_assert_int_eq(wait.st, ST_NO_LEADER);
}

TEST(E5_follower_whose_disk_hangs_is_stale_until_it_has_caught_up)
{
    three_nodes_block_apply(w, follower);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    pass_with_clients(3000 + REPORT_INTERVAL_MS);
    ck_assert(!node_is_in_sync(node_of(follower)));
    pass_with_clients(600);
    ck_assert_int_eq(node_check_stale(node_of(follower)), ST_NOT_CAUGHT_UP);
    w->members[follower - 1].disk_hangs = false;
    pass_with_clients(50);
    ck_assert(node_is_in_sync(node_of(follower)));
    ck_assert_int_eq(node_check_stale(node_of(follower)), ST_OK);
}

TEST(redirectable_write_keeps_waiting_once_there_is_a_leader)
{
    struct fake_write grant;

    /* The leader accepts no proposal until its transfer has timed out. */
    three_nodes_isolate(w, follower, true);
    ck_assert_int_eq(raft_transfer(node_raft(node_of(leader)), follower),
                     RAFT_OK);
    fake_write_init(&grant);
    grant.proposal.redirect_ms = w->now_ms + 100;
    node_propose(node_of(leader), &grant.proposal,
                 GRANT_COMMAND(.id = 7, .ttl = 60), &grant.arena, false);
    pass_with_clients(1500);
    ck_assert_int_eq(grant.done, 1);
    ck_assert_int_eq(grant.st, ST_OK);
}

/* Each message to or from the follower takes 450 ms, so a read index takes
 * longer than the time between two refreshes. The test delivers messages in
 * bursts, whereas a distant link delivers heartbeats steadily, so it reports
 * those itself. */
TEST(distant_follower_stays_in_sync)
{
    for (int i = 0; i < 20; i++) {
        for (int tick = 0; tick < 9; tick++) {
            node_stay_in_sync(node_of(follower));
            three_nodes_pass_tick(w);
            for (raft_id id = 1; id <= THREE_NODES; id++) {
                raft_report_receiving(node_raft(node_of(id)), leader);
                (void)node_iteration(node_of(id));
            }
            ck_assert(node_is_in_sync(node_of(follower)));
        }
        (void)three_nodes_deliver_all(w);
    }
}

/* ---- a backlog ----------------------------------------------------------- */

/* No member applies entries, because the changes do not get to state.db. */
static void block_all_members(void)
{
    static char value[100000];
    struct fake_write put;

    memset(value, 'v', sizeof(value) - 1);
    for (size_t i = 0; i < THREE_NODES; i++) {
        w->members[i].state_hangs = true;
    }
    do {
        three_nodes_start_put(w, leader, &put, "k", value);
        three_nodes_settle(w);
    } while (put.done);
    node_cancel_proposal(node_of(leader), &put.proposal);
    arena_release(&put.arena);
}

static void setup_with_little_memory(void)
{
    three_nodes_ram_bytes = 128 << 20;
    setup();
}

TEST(I13_members_with_the_same_backlog_stay_in_sync,
     .setup = setup_with_little_memory)
{
    block_all_members();
    pass_with_clients(10000);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        ck_assert_uint_lt(applier_index(w->members[id - 1].applier),
                          raft_commit_index(node_raft(node_of(leader))));
        ck_assert(node_is_in_sync(node_of(id)));
    }
}

TEST(leader_that_is_left_alone_with_a_backlog_is_stale,
     .setup = setup_with_little_memory)
{
    block_all_members();
    w->members[follower - 1].state_hangs = false;
    pass_with_clients(3600 + REPORT_INTERVAL_MS);
    ck_assert_int_eq(node_check_stale(node_of(leader)), ST_NOT_CAUGHT_UP);
    ck_assert(node_is_in_sync(node_of(follower)));
}

int main(void)
{
    return suite_run(setup, teardown);
}
