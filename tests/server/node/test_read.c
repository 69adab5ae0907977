/*
 * test_read.c - linearizable reads at a node.
 */
#include <stdlib.h>

#include "server/state/lock.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

TEST(E5_follower_reads_wait_for_the_leaders_index)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    struct fake_read read;
    raft_id leader, lagging;

    leader = three_nodes_elect(w);
    lagging = three_nodes_follower_of(leader);
    /* The follower receives entries, but cannot apply them. */
    three_nodes_block_apply(w, lagging);
    three_nodes_start_put(w, leader, &put, "k", "v");
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    three_nodes_start_read(w, lagging, &read);
    three_nodes_pass_ms(w, 300);
    ck_assert_int_eq(three_nodes_version_of(w, lagging, "k"), 0);
    ck_assert_int_eq(read.done, 0);
    w->members[lagging - 1].disk_hangs = false;
    three_nodes_pass_ms(w, 300);
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, lagging, "k"), 1);
    three_nodes_free(w);
}

/* Returns the number of the first request for a read index among the packets in
 * flight. */
static uint64_t question_under_way(const struct three_nodes *w)
{
    for (size_t i = 0; i < w->n_packets; i++) {
        const struct three_nodes_packet *p = &w->packets[i];
        struct raft_message m = {};

        if (p->kind == RAFT_PACKET) {
            ck_assert(raft_message_decode(&m, p->data, p->size));
        }
        if (m.type == RAFT_READ_INDEX) {
            return m.context; /* It has no entries to release. */
        }
        raft_message_release(&m);
    }
    ck_abort_msg("no read index was requested");
    return 0;
}

/* Let time pass while only heartbeats of the leader reach the follower. Without
 * them it would suspect the leader, and ignore all its responses. */
static void pass_ms_with_heartbeats(struct three_nodes *w, raft_id leader,
                                    raft_id follower, unsigned ms)
{
    struct node *n = w->members[follower - 1].node;
    const struct raft_message heartbeat = {.type = RAFT_HEARTBEAT,
                                           .from = leader,
                                           .to = follower,
                                           .term =
                                               raft_current_term(node_raft(n))};

    for (unsigned passed = 0; passed < ms; passed += 100) {
        three_nodes_pass_ms(w, 100);
        ck_assert_int_eq(node_step(n, &heartbeat), RAFT_OK);
    }
}

/* The response to an abandoned request for a read index arrives after the
 * member has sent newer requests. */
TEST(E2_late_response_confirms_no_later_read)
{
    struct three_nodes *w = three_nodes_new();
    struct raft_message late = {.type = RAFT_READ_INDEX_RESPONSE};
    struct fake_write put;
    struct fake_read before, after;
    raft_id leader, requester;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    three_nodes_start_read(w, requester, &before);
    node_iteration(w->members[requester - 1].node);
    late.context = question_under_way(w);
    late.from = leader;
    late.to = requester;
    late.term = raft_current_term(node_raft(w->members[leader - 1].node));
    late.log_index = raft_commit_index(node_raft(w->members[leader - 1].node));
    /* The test delivers that response later. All other messages of the leader
     * are lost. */
    w->disconnected[leader][requester] = true;
    three_nodes_start_put(w, leader, &put, "k", "v");
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    three_nodes_start_read(w, requester, &after);
    /* The first index is requested again, after the second. */
    pass_ms_with_heartbeats(w, leader, requester, 500);
    ck_assert_int_eq(before.done + after.done, 0);
    ck_assert_int_eq(node_step(w->members[requester - 1].node, &late), RAFT_OK);
    three_nodes_settle(w);
    ck_assert_int_eq(before.done, 1);
    ck_assert_int_eq(after.done, 0);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 0);
    w->disconnected[leader][requester] = false;
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(after.done, 1);
    ck_assert_int_eq(after.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 1);
    three_nodes_free(w);
}

/* Between continents, a response always arrives after the member has sent newer
 * requests. */
TEST(slow_response_confirms_its_read)
{
    struct three_nodes *w = three_nodes_new();
    struct raft_message slow = {.type = RAFT_READ_INDEX_RESPONSE};
    struct fake_read read;
    raft_id leader, requester;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    three_nodes_start_read(w, requester, &read);
    node_iteration(w->members[requester - 1].node);
    slow.context = question_under_way(w);
    slow.from = leader;
    slow.to = requester;
    slow.term = raft_current_term(node_raft(w->members[leader - 1].node));
    slow.log_index = raft_commit_index(node_raft(w->members[leader - 1].node));
    /* No later request reaches the leader. */
    w->disconnected[requester][leader] = true;
    three_nodes_pass_ms(w, 700);
    ck_assert_int_eq(read.done, 0);
    ck_assert_int_eq(node_step(w->members[requester - 1].node, &slow), RAFT_OK);
    three_nodes_settle(w);
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_OK);
    three_nodes_free(w);
}

/* A leader responds to a member without noticing that its process was
 * restarted. */
TEST(E2_response_to_an_earlier_process_confirms_no_read)
{
    struct three_nodes *w = three_nodes_new();
    struct raft_message late = {.type = RAFT_READ_INDEX_RESPONSE};
    struct fake_write put;
    struct fake_read before, after;
    raft_id leader, requester;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    three_nodes_start_read(w, requester, &before);
    node_iteration(w->members[requester - 1].node);
    late.context = question_under_way(w);
    late.from = leader;
    late.to = requester;
    late.term = raft_current_term(node_raft(w->members[leader - 1].node));
    late.log_index = raft_commit_index(node_raft(w->members[leader - 1].node));
    three_nodes_settle(w);
    three_nodes_restart(w, requester);
    three_nodes_pass_ms(w, 200); /* it has received the leader's heartbeat */
    w->disconnected[leader][requester] = true;
    three_nodes_start_put(w, leader, &put, "k", "v");
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    three_nodes_start_read(w, requester, &after);
    three_nodes_settle(w);
    ck_assert_int_eq(node_step(w->members[requester - 1].node, &late), RAFT_OK);
    three_nodes_settle(w);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 0);
    ck_assert_int_eq(after.done, 0);
    w->disconnected[leader][requester] = false;
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(after.done, 1);
    ck_assert_int_eq(after.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 1);
    three_nodes_free(w);
}

TEST(E3_deposed_leader_serves_no_read)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    struct fake_read read;
    raft_id leader, next;

    leader = three_nodes_elect(w);
    three_nodes_isolate(w, leader, true);
    three_nodes_start_read(w, leader, &read);
    three_nodes_pass_ms(w, 4000); /* it has stepped down, and another leads */
    next = three_nodes_leader_of(w, three_nodes_follower_of(leader));
    ck_assert_uint_ne(next, 0);
    three_nodes_start_put(w, next, &put, "k", "v");
    three_nodes_settle(w);
    ck_assert_int_eq(put.st, ST_OK);
    ck_assert_int_eq(read.done, 0);
    three_nodes_isolate(w, leader, false);
    three_nodes_pass_ms(w, 1000);
    /* The read is served with the read index of the next leader. */
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, leader, "k"), 1);
    three_nodes_free(w);
}

/* When the old leader resumes, it has the state from before the pause. Reads
 * that it received meanwhile must be confirmed by the new leader. */
TEST(E4_suspended_leader_serves_no_old_read_when_it_resumes)
{
    struct three_nodes *w = three_nodes_new();
    raft_id old = three_nodes_elect(w);
    struct fake_node *paused = &w->members[old - 1];
    struct fake_write put;
    struct fake_read read;

    paused->stopped = true;
    three_nodes_pass_ms(w, 4000);
    three_nodes_start_put(w, three_nodes_follower_of(old), &put, "k", "new");
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    paused->stopped = false;
    three_nodes_start_read(w, old, &read); /* before it receives any message */
    node_iteration(paused->node);
    ck_assert_int_eq(raft_role(node_raft(paused->node)), RAFT_LEADER);
    ck_assert_int_eq(read.done, 0);
    three_nodes_settle(w);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, old, "k"), 1);
    three_nodes_free(w);
}

/* The client gets the reason before its own timeout. The same holds for
 * requests about leases. */
TEST(read_without_a_leader_ends_before_the_client_timeout)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_read read;
    struct fake_renewal renewal;
    raft_id alone;

    three_nodes_elect(w);
    alone = three_nodes_follower_of(three_nodes_leader_of(w, 1));
    three_nodes_isolate(w, alone, true);
    three_nodes_pass_ms(w, 3000);
    three_nodes_start_read(w, alone, &read);
    three_nodes_start_renew(w, alone, &renewal, 7);
    read.read.give_up_ms = renewal.query.read.give_up_ms = w->now_ms + 500;
    three_nodes_pass_ms(w, 450);
    ck_assert_int_eq(read.done + renewal.done, 0);
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_NO_LEADER);
    ck_assert_int_eq(renewal.done, 1);
    ck_assert_int_eq(renewal.st, ST_NO_LEADER);
    three_nodes_free(w);
}

TEST(every_waiting_read_ends_when_the_node_stops)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_read reads[3];

    for (size_t i = 0; i < ARRAY_LENGTH(reads); i++) {
        three_nodes_start_read(w, 1, &reads[i]);
    }
    node_read_cancel(&reads[1].read);
    node_read_revision(w->members[0].node, &reads[1].read, 9);
    node_read_cancel(&reads[2].read);
    node_await_in_sync(w->members[0].node, &reads[2].read);
    three_nodes_free(w);
    for (size_t i = 0; i < ARRAY_LENGTH(reads); i++) {
        ck_assert(reads[i].done == 1 && reads[i].st == ST_STOPPED);
    }
}

TEST(read_times_out_if_the_leader_never_gets_its_request)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w), at = three_nodes_follower_of(leader);
    struct fake_read read;

    w->disconnected[at][leader] = true;
    three_nodes_start_read(w, at, &read);
    three_nodes_pass_ms(w, w->members[at - 1].config.request_timeout_ms);
    ck_assert(read.done == 1 && read.st != ST_OK);
    three_nodes_free(w);
}

/* The client's timeout may just be short, while the leader can still
 * respond. */
TEST(read_with_a_leader_does_not_end_early)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_read read;

    three_nodes_elect(w);
    three_nodes_start_read(w, 1, &read);
    read.read.give_up_ms = w->now_ms - 100;
    node_tick(w->members[0].node);
    three_nodes_settle(w);
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_OK);
    three_nodes_free(w);
}

static size_t count_done(const struct fake_read *reads, size_t n)
{
    size_t n_done = 0;

    for (size_t i = 0; i < n; i++) {
        ck_assert_int_le(reads[i].done, 1);
        ck_assert_int_eq(reads[i].st, ST_OK);
        n_done += (size_t)reads[i].done;
    }
    return n_done;
}

/* The runs have only ordinary reads, only reads that need just the index (as
 * lease queries do), and both kinds. No tick is needed to complete them. */
TEST(many_reads_are_completed_in_several_iterations, .runs = 3)
{
    enum { N = 2 * SERVED_READS_MAX + 1 };
    struct three_nodes *w = three_nodes_new();
    struct fake_read *reads = mem_alloc(N, sizeof(*reads));
    raft_id leader = three_nodes_elect(w);
    struct node *n = w->members[leader - 1].node;

    for (size_t i = 0; i < N; i++) {
        three_nodes_start_read(w, leader, &reads[i]);
        reads[i].read.needs_only_index = _i == 2 ? i % 2 == 0 : _i == 1;
    }
    while (count_done(reads, N) == 0) {
        ck_assert(three_nodes_step(w));
    }
    ck_assert_uint_eq(count_done(reads, N), SERVED_READS_MAX);
    ck_assert(node_iteration(n));
    ck_assert_uint_eq(count_done(reads, N), N - 1);
    ck_assert(!node_iteration(n));
    ck_assert_uint_eq(count_done(reads, N), N);
    ck_assert(!node_has_reads(n));
    three_nodes_free(w);
    free(reads);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
