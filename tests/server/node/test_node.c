/*
 * test_node.c - a write is applied once, whatever happens to the leader. Also
 * requests that are canceled or time out.
 */
#include <stdlib.h>
#include <string.h>

#include "server/node/apply.h"
#include "server/node/reports/lag.h"
#include "tests/server/fixture/one_node.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

TEST(any_member_takes_writes_and_reads)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put[THREE_NODES];
    struct fake_read read;

    three_nodes_elect(w);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        three_nodes_start_put(w, id, &put[id - 1], "k", "v");
        three_nodes_settle(w);
        ck_assert_int_eq(put[id - 1].done, 1);
        ck_assert_int_eq(put[id - 1].st, ST_OK);
        ck_assert_int_eq(put[id - 1].revision, 1 + (int64_t)id);
        for (raft_id at = 1; at <= THREE_NODES; at++) {
            three_nodes_start_read(w, at, &read);
            three_nodes_settle(w);
            ck_assert_int_eq(read.done, 1);
            ck_assert_int_eq(read.st, ST_OK);
            ck_assert_int_eq(three_nodes_version_of(w, at, "k"), (int64_t)id);
        }
    }
    three_nodes_free(w);
}

static void count_changes(void *context, const struct kv_change *changes,
                          size_t n)
{
    (void)changes;
    *(size_t *)context += n;
}

TEST(each_listener_sees_a_change_until_it_stops_listening)
{
    struct three_nodes *w = three_nodes_new();
    struct node *n = w->members[0].node;
    size_t first = 0, second = 0;

    three_nodes_elect(w);
    node_listen(n, count_changes, &first);
    node_listen(n, count_changes, &second);
    ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
    ck_assert_uint_eq(first, 1);
    ck_assert_uint_eq(second, 1);
    node_unlisten(n, count_changes, &first);
    ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
    ck_assert_uint_eq(first, 1);
    ck_assert_uint_eq(second, 2);
    three_nodes_free(w);
}

/* Only the leader has the entry. It is disconnected, and another member becomes
 * leader. */
TEST(B15_write_lost_with_its_leader_is_retried_once, .runs = 2)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader, requester;

    leader = three_nodes_elect(w);
    requester = _i == 0 ? leader : three_nodes_follower_of(leader);
    if (requester == leader) {
        three_nodes_isolate(w, leader,
                            true); /* appended there, never replicated */
        three_nodes_start_put(w, requester, &put, "k", "v");
        three_nodes_settle(w);
    } else {
        three_nodes_start_put(w, requester, &put, "k", "v");
        node_iteration(w->members[requester - 1].node); /* forwarded */
        three_nodes_isolate(w, leader, true); /* and lost on the way */
    }
    three_nodes_pass_ms(w, 3000);
    ck_assert_uint_ne(three_nodes_leader_of(w, three_nodes_follower_of(leader)),
                      0);
    if (requester == leader) {
        ck_assert_int_eq(put.done, 0);
        three_nodes_isolate(w, leader, false);
        three_nodes_pass_ms(w, 1000);
    }
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    three_nodes_isolate(w, leader, false);
    three_nodes_pass_ms(w, 3000);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert_int_eq(three_nodes_version_of(w, at, "k"), 1);
    }
    three_nodes_free(w);
}

struct chain {
    /* This field is the first one, because fake_write_done() casts the
     * proposal. */
    struct fake_write write;
    struct three_nodes *three_nodes;
    raft_id at;
    int left;
};

/* This callback proposes the next write while the node is applying entries.
 * That write must wait for its turn. */
static void chain_done(struct node_proposal *p, enum status st,
                       const struct apply_result *result)
{
    struct chain *c = (struct chain *)p;

    fake_write_done(p, st, result);
    if (--c->left > 0) {
        three_nodes_start_put(c->three_nodes, c->at, &c->write, "k", "v");
        c->write.proposal.done = chain_done;
    }
}

/* Each write becomes exactly one entry. This includes writes that are sent
 * before the first entry of the term is applied, and writes that a callback
 * proposes. */
TEST(B11_each_write_is_one_entry)
{
    struct three_nodes *w = three_nodes_new();
    struct chain chains[THREE_NODES];
    raft_id leader;

    while ((leader = three_nodes_leader_of(w, 1)) == 0) {
        ck_assert_uint_lt(w->now_ms, 60000);
        if (!three_nodes_step(w)) {
            three_nodes_pass_tick(w);
        }
    }
    ck_assert(
        !raft_has_committed_in_term(node_raft(w->members[leader - 1].node)));
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        struct chain *c = &chains[at - 1];

        three_nodes_start_put(w, at, &c->write, "k", "v");
        c->write.proposal.done = chain_done;
        c->three_nodes = w;
        c->at = at;
        c->left = 5;
    }
    three_nodes_pass_ms(w, 5000);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert_int_eq(chains[at - 1].left, 0);
        ck_assert_int_eq(chains[at - 1].write.st, ST_OK);
        ck_assert_int_eq(three_nodes_version_of(w, at, "k"), 5 * THREE_NODES);
        /* The two other entries are the bootstrap entry and the leader's first
         * one. */
        ck_assert_uint_eq(raft_last_index(node_raft(w->members[at - 1].node)),
                          5 * THREE_NODES + 2);
    }
    three_nodes_free(w);
}

/* The rejection of the first attempt arrives after the write was sent for the
 * second time. */
TEST(B15_late_rejection_does_not_retry_a_write, .runs = 2)
{
    static const Pawl__Peer__V1__ForwardStatus statuses[] = {
        PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER,
        PAWL__PEER__V1__FORWARD_STATUS__FORWARD_BUSY};
    Pawl__Peer__V1__ForwardResult late = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    struct three_nodes *w = three_nodes_new();
    struct node *node;
    struct fake_write put;
    raft_id leader, requester;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    node = w->members[requester - 1].node;
    three_nodes_start_put(w, requester, &put, "k", "v");
    node_iteration(node);
    late.request = put.proposal.request;
    late.term = put.proposal.term;
    late.status = statuses[_i];
    three_nodes_isolate(w, leader, true);
    while (put.proposal.term <= late.term) {
        ck_assert_uint_lt(w->now_ms, 60000);
        if (!three_nodes_step(w)) {
            three_nodes_pass_tick(w);
        }
    }
    ck_assert_int_eq(put.done, 0);
    node_on_forward_result(node, &late);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 1);
    three_nodes_free(w);
}

/* The leader may send a response for an earlier process of this member on a new
 * stream. */
TEST(request_numbers_differ_from_those_of_an_earlier_start)
{
    struct three_nodes *a = three_nodes_new(), *b;
    struct fake_write first, second;
    struct fake_renewal ask, ask_again;

    three_nodes_start_put(a, 1, &first, "k", "v");
    three_nodes_start_renew(a, 1, &ask, 1);
    three_nodes_incarnations = 7;
    b = three_nodes_new();
    three_nodes_incarnations = 0;
    three_nodes_start_put(b, 1, &second, "k", "v");
    three_nodes_start_renew(b, 1, &ask_again, 1);
    ck_assert_uint_ne(first.proposal.request, second.proposal.request);
    ck_assert_uint_ne(ask.query.request, ask_again.query.request);
    three_nodes_free(a);
    three_nodes_free(b);
}

/* The leader committed the write and died before the member learned of it: it
 * is applied once. */
TEST(write_that_the_dead_leader_committed_is_not_retried)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader, requester, third;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    third = three_nodes_other_follower_of(leader);
    three_nodes_start_put(w, requester, &put, "k", "v");
    node_iteration(w->members[requester - 1].node);
    w->disconnected[leader][requester] =
        true; /* the member receives nothing from the leader */
    three_nodes_settle(w);
    ck_assert_int_eq(three_nodes_version_of(w, leader, "k"), 1);
    ck_assert_int_eq(put.done, 0);
    three_nodes_isolate(w, leader, true);
    three_nodes_pass_ms(w, 4000);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 1);
    ck_assert_int_eq(three_nodes_version_of(w, third, "k"), 1);
    three_nodes_free(w);
}

TEST(minority_rejects_writes_and_reads)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    struct fake_read read;
    raft_id alone;

    three_nodes_elect(w);
    alone = three_nodes_follower_of(three_nodes_leader_of(w, 1));
    three_nodes_isolate(w, alone, true);
    /* After this time the member has no leader any more. */
    three_nodes_pass_ms(w, 3000);
    three_nodes_start_put(w, alone, &put, "k", "v");
    three_nodes_start_read(w, alone, &read);
    three_nodes_pass_ms(w, 6500);
    ck_assert_int_eq(put.done + read.done, 0);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_NO_LEADER);
    ck_assert(!put.applied);
    ck_assert_int_eq(read.done, 1);
    ck_assert_int_eq(read.st, ST_NO_LEADER);
    three_nodes_isolate(w, alone, false);
    three_nodes_pass_ms(w, 3000);
    ck_assert_int_eq(three_nodes_version_of(w, alone, "k"),
                     0); /* and never applied */
    three_nodes_free(w);
}

/* A write that was never sent fails while its client still waits, so the client
 * learns that it was not applied. */
TEST(unsent_write_ends_before_the_client_timeout)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id alone;

    three_nodes_elect(w);
    alone = three_nodes_follower_of(three_nodes_leader_of(w, 1));
    three_nodes_isolate(w, alone, true);
    three_nodes_pass_ms(w, 3000);
    three_nodes_start_put(w, alone, &put, "k", "v");
    put.proposal.give_up_ms = w->now_ms + 500;
    three_nodes_pass_ms(w, 450);
    ck_assert_int_eq(put.done, 0);
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_NO_LEADER);
    three_nodes_free(w);
}

/* The first half of the writes has no client timeout. A search that restarts
 * after each expiry needs minutes for this test. */
TEST(many_unsent_writes_expire_behind_others_that_still_wait)
{
    const size_t n = 200000;
    struct three_nodes *w = three_nodes_new();
    struct fake_write *writes = mem_alloc(n, sizeof(*writes));
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct arena arena; /* shared by all writes, to save memory */
    size_t n_wrong = 0;

    arena_init(&arena);
    three_nodes_isolate(w, 1, true);
    for (size_t i = 0; i < n; i++) {
        fake_write_init(&writes[i]);
        node_propose(w->members[0].node, &writes[i].proposal,
                     COMMAND_WITH(PUT, put, &put), &arena, false);
        writes[i].proposal.give_up_ms = i < n / 2 ? 0 : w->now_ms + 1;
    }
    three_nodes_pass_ms(w, 100);
    for (size_t i = 0; i < n; i++) {
        n_wrong += writes[i].done != (i < n / 2 ? 0 : 1);
    }
    ck_assert_uint_eq(n_wrong, 0);
    three_nodes_free(w);
    arena_release(&arena);
    free(writes);
}

/* A follower does not forward it either: the message could end the stream. */
TEST(write_above_the_size_of_an_entry_is_rejected, .first = 1,
     .runs = THREE_NODES)
{
    struct three_nodes *w = three_nodes_new();
    char *value = mem_alloc(RAFT_ENTRY_BYTES_MAX + 1, 1);
    struct fake_write put;
    raft_id at = (raft_id)_i;

    memset(value, 'v', RAFT_ENTRY_BYTES_MAX);
    three_nodes_elect(w);
    three_nodes_start_put(w, at, &put, "k", value);
    node_iteration(w->members[at - 1].node);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_REQUEST_TOO_LARGE);
    ck_assert_int_eq(three_nodes_put_at(w, at), ST_OK);
    free(value);
    three_nodes_free(w);
}

/* The client's timeout is so short that the time to give up has already
 * passed. */
TEST(write_that_arrives_with_a_tick_is_proposed)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_start_put(w, leader, &put, "k", "v");
    put.proposal.give_up_ms = w->now_ms - 100;
    node_tick(w->members[leader - 1].node);
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    three_nodes_free(w);
}

/* The leader has the write in its log, so it may still be applied. */
TEST(write_in_progress_does_not_end_early)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_isolate(w, leader, true);
    three_nodes_start_put(w, leader, &put, "k", "v");
    put.proposal.give_up_ms = w->now_ms + 500;
    three_nodes_pass_ms(w, 6900);
    ck_assert_int_eq(put.done, 0);
    three_nodes_pass_ms(w, 200);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_TIMEOUT_LEADER_FAILED);
    three_nodes_free(w);
}

TEST(cancelled_requests_are_not_completed)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write put;
    struct fake_read read;

    three_nodes_elect(w);
    three_nodes_start_put(w, 1, &put, "k", "v");
    node_cancel_proposal(w->members[0].node, &put.proposal);
    three_nodes_start_read(w, 1, &read);
    node_read_cancel(&read.read);
    three_nodes_pass_ms(w, 8000);
    ck_assert_int_eq(put.done + read.done, 0);
    arena_release(&put.arena);
    three_nodes_free(w);
}

/* The leader does not change, so no newer term shows that the write is lost.
 * I7: such a write may remove a waiter from the queue of a lock. */
TEST(I7_lost_write_without_a_deadline_is_completed)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader, requester;
    struct fake_write put;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    w->disconnected[requester][leader] = true;
    three_nodes_put_without_deadline(w, requester, &put);
    three_nodes_settle(w);
    w->disconnected[requester][leader] = false;
    three_nodes_pass_ms(w, 6900);
    ck_assert_int_eq(put.done, 0);
    three_nodes_pass_ms(w, 200);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_TIMEOUT);
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), leader);
    three_nodes_free(w);
}

/* A write without a deadline is sent again if the leader has no capacity for
 * it. */
TEST(I7_rejected_write_without_a_deadline_is_retried)
{
    Pawl__Peer__V1__ForwardResult busy = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    struct three_nodes *w = three_nodes_new();
    raft_id leader, requester;
    struct fake_write put;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    w->disconnected[requester][leader] = true;
    three_nodes_put_without_deadline(w, requester, &put);
    three_nodes_settle(w);
    w->disconnected[requester][leader] = false;
    busy.request = put.proposal.request;
    busy.term = put.proposal.term;
    busy.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_BUSY;
    node_on_forward_result(w->members[requester - 1].node, &busy);
    ck_assert_int_eq(put.done, 0);
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_OK);
    three_nodes_free(w);
}

/* A leader of a newer version may send a status that this one does not have. */
TEST(rejection_with_an_unknown_status_reports_that_nothing_was_applied)
{
    static const uint32_t unknown[] = {STATUS_COUNT + 1, UINT32_MAX};
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id requester = three_nodes_follower_of(leader);

    w->disconnected[requester][leader] = true;
    result.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REJECTED;
    for (uint32_t i = 0; i <= STATUS_COUNT + ARRAY_LENGTH(unknown); i++) {
        bool is_error = i != ST_OK && i < STATUS_COUNT;
        struct fake_write put;

        three_nodes_start_put(w, requester, &put, "k", "v");
        three_nodes_settle(w);
        result.request = put.proposal.request;
        result.term = put.proposal.term;
        result.why = i <= STATUS_COUNT ? i : unknown[i - STATUS_COUNT - 1];
        node_on_forward_result(w->members[requester - 1].node, &result);
        ck_assert_int_eq(put.done, 1);
        ck_assert_int_eq(put.st, is_error ? i : ST_COMMAND_NOT_APPLIED);
    }
    three_nodes_free(w);
}

/* A member may have a million entries to apply, and must still respond to
 * heartbeats. */
TEST(member_that_catches_up_applies_a_limited_number_per_turn)
{
    enum { ENTRIES = 10000 };
    struct three_nodes *w = three_nodes_new();
    struct fake_node *s;
    struct raft *r;
    raft_index before, index;
    unsigned turns = 0;

    three_nodes_elect(w);
    r = node_raft(w->members[three_nodes_leader_of(w, 1) - 1].node);
    for (unsigned i = 0; i < ENTRIES; i++) {
        ck_assert_int_eq(raft_propose(r, "x", 1, &index), RAFT_OK);
    }
    three_nodes_settle(w);
    s = &w->members[three_nodes_follower_of(three_nodes_leader_of(w, 1)) - 1];
    ck_assert_uint_eq(applier_index(s->applier), index);
    three_nodes_restart(w, s->id);
    while (raft_commit_index(node_raft(s->node)) < index) {
        three_nodes_pass_tick(w);
        (void)node_iteration(w->members[three_nodes_leader_of(w, 1) - 1].node);
        (void)three_nodes_deliver_all(w);
    }
    while (applier_index(s->applier) < index) {
        before = applier_index(s->applier);
        ck_assert_uint_le(before, (turns + 1) * 2500);
        ck_assert(node_iteration(s->node) ||
                  applier_index(s->applier) == index);
        ck_assert_uint_gt(applier_index(s->applier), before);
        turns++;
    }
    ck_assert_uint_ge(turns, 3);
    three_nodes_free(w);
}

static uint64_t lag_ms(const struct three_nodes *w, raft_id leader, raft_id id)
{
    struct node *n = w->members[leader - 1].node;
    struct raft_progress p;

    for (size_t i = 0;; i++) {
        ck_assert(raft_progress_at(node_raft(n), i, &p));
        if (p.id == id) {
            return node_lag_ms(n, &p);
        }
    }
}

TEST(leader_measures_how_long_a_member_has_lacked_entries)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader, behind;

    leader = three_nodes_elect(w);
    behind = three_nodes_follower_of(leader);
    three_nodes_pass_ms(w, 1000);
    ck_assert_uint_eq(lag_ms(w, leader, behind), 0); /* nothing is written */
    three_nodes_isolate(w, behind, true);
    for (int i = 0; i < 8; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
        three_nodes_pass_ms(w, 100);
    }
    ck_assert_uint_ge(lag_ms(w, leader, behind), 800);
    ck_assert_uint_le(lag_ms(w, leader, behind), 900);
    ck_assert_uint_eq(lag_ms(w, leader, three_nodes_other_follower_of(leader)),
                      0);
    three_nodes_free(w);
}

TEST(puts_that_keep_a_large_value_wait_for_state_db)
{
    enum { PUTS = 280, MIB = 1 << 20 };
    static uint8_t value[MIB];
    static struct fake_write writes[PUTS];
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;

    one_node_setup();
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    put.key = (ProtobufCBinaryData){1, value};
    for (size_t i = 0; i < PUTS; i++) {
        put.ignore_value = i > 0;
        put.value = (ProtobufCBinaryData){i > 0 ? 0 : MIB, value};
        one_node_propose(&writes[i], &cmd);
    }
    one_node_until(writes[0].done); /* state.db has not synced it yet */
    ck_assert(!writes[PUTS - 1].done);
    one_node_until(writes[PUTS - 1].done);
    for (size_t i = 0; i < PUTS; i++) {
        ck_assert_int_eq(writes[i].st, ST_OK);
    }
    one_node_teardown();
}

TEST(bulk_copies_wait_for_state_db_and_other_writes_do_not)
{
    enum { PUTS = 50, MIB = 1 << 20 };
    static char value[MIB];
    static struct fake_write writes[PUTS];
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct three_nodes *w = three_nodes_new();

    three_nodes_elect(w);
    memset(value, 'v', MIB - 1);
    three_nodes_start_put(w, 1, &writes[0], "v", value);
    three_nodes_settle(w);
    w->members[0].state_hangs = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    put.key = (ProtobufCBinaryData){1, (uint8_t *)value};
    put.ignore_value = true;
    for (size_t i = 1; i < PUTS; i++) {
        arena_init(&writes[i].arena);
        writes[i].proposal = (struct node_proposal){
            .is_bulk = true, .cost = MIB, .done = fake_write_done};
        node_propose(w->members[0].node, &writes[i].proposal, &cmd,
                     &writes[i].arena, false);
    }
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(writes[PUTS - 1].done, 0);
    ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
    w->members[0].state_hangs = false;
    three_nodes_pass_ms(w, 1000);
    for (size_t i = 0; i < PUTS; i++) {
        ck_assert_int_eq(writes[i].done, 1);
        ck_assert_int_eq(writes[i].st, ST_OK);
    }
    three_nodes_free(w);
}

/* Each write to state.db costs several pages, however little it changes. */
TEST(few_changes_are_written_to_state_db_every_two_seconds)
{
    struct three_nodes *w = three_nodes_new();
    raft_index persisted;
    int n_writes = 0;

    three_nodes_elect(w);
    persisted = w->members[0].persisted;
    for (int i = 0; i < 50; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
        three_nodes_pass_ms(w, 200);
        n_writes += w->members[0].persisted != persisted;
        persisted = w->members[0].persisted;
    }
    ck_assert_int_ge(n_writes, 4);
    ck_assert_int_le(n_writes, 6);
    three_nodes_free(w);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
