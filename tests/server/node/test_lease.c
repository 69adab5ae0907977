/*
 * test_lease.c - leases expire by the clock of the leader.
 */
#include <stdlib.h>
#include <string.h>

#include "server/node/member.h"
#include "server/node/transfer.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

struct pair_of_queries {
    struct node_lease_query query[2];
    int done;
};

/* A query that fails cancels the other one, as a stream of keepalives does. */
static void cancel_the_other(struct node_lease_query *q, enum status st,
                             int64_t ttl_s, int64_t granted_ttl_s)
{
    struct pair_of_queries *pair =
        (struct pair_of_queries *)(q - (q->id == 2 ? 1 : 0));

    (void)ttl_s;
    (void)granted_ttl_s;
    ck_assert_int_ne(st, ST_OK);
    pair->done++;
    node_lease_cancel(&pair->query[q->id == 2 ? 0 : 1]);
}

TEST(lease_query_that_times_out_may_cancel_others)
{
    struct three_nodes *w = three_nodes_new();
    struct pair_of_queries pair = {};

    three_nodes_isolate(w, 1, true);
    for (int i = 0; i < 2; i++) {
        pair.query[i].renew = true;
        pair.query[i].id = i + 1;
        pair.query[i].done = cancel_the_other;
        node_lease_query(w->members[0].node, &pair.query[i]);
    }
    three_nodes_pass_ms(w, 8000);
    ck_assert_int_eq(pair.done, 1);
    three_nodes_free(w);
}

/* After an outage, ten thousand clients may each have sent a keepalive every
 * half second. A search through all requests for each response would take far
 * longer than an election timeout. */
TEST(a_hundred_thousand_lease_responses_cause_no_delay)
{
    enum { N = 100000 };
    struct three_nodes *w = three_nodes_new();
    struct fake_renewal *all = mem_alloc(N, sizeof(*all));
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;

    for (size_t i = 0; i < N; i++) {
        three_nodes_start_renew(w, 1, &all[i], 1);
    }
    for (size_t i = 0; i < N; i++) {
        result.request = all[i].query.request;
        node_on_forward_result(w->members[0].node, &result);
        ck_assert_int_eq(all[i].done, 1);
    }
    three_nodes_free(w);
    free(all);
}

TEST(lease_ends_after_its_ttl_and_not_before)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;
    struct fake_renewal renew;
    raft_id leader;

    leader = three_nodes_elect(w);
    /* Only the leader runs the clock for leases. */
    ck_assert(!node_leads_and_has_applied(
        w->members[three_nodes_follower_of(leader) - 1].node));
    three_nodes_start_grant(w, three_nodes_follower_of(leader), &grant, 77, 5);
    three_nodes_settle(w);
    ck_assert_int_eq(grant.st, ST_OK);
    three_nodes_pass_ms(w, 4900);
    /* The follower forwards the renewal to the leader. */
    three_nodes_start_renew(w, three_nodes_follower_of(leader), &renew, 77);
    three_nodes_settle(w);
    ck_assert_int_eq(renew.done, 1);
    ck_assert_int_eq(renew.ttl_s, 5);
    three_nodes_pass_ms(w, 4900);
    ck_assert(three_nodes_has_lease(w, leader, 77));
    three_nodes_pass_ms(w, 1000);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert(!three_nodes_has_lease(w, at, 77));
    }
    three_nodes_start_renew(w, leader, &renew, 77);
    three_nodes_settle(w);
    ck_assert_int_eq(renew.done, 1);
    ck_assert_int_eq(renew.ttl_s, 0);
    three_nodes_free(w);
}

/* The leader appends no entries during a transfer, which fails here. */
TEST(lease_that_ends_during_a_leadership_transfer_is_revoked_later)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w), to = three_nodes_follower_of(leader);
    struct fake_write grant;

    three_nodes_start_grant(w, leader, &grant, 77, 5);
    three_nodes_pass_ms(w, 4800);
    three_nodes_isolate(w, to, true);
    ck_assert_int_eq(node_move_leader(w->members[leader - 1].node, to),
                     RAFT_OK);
    three_nodes_pass_ms(w, 700);
    ck_assert(three_nodes_has_lease(w, leader, 77));
    three_nodes_pass_ms(w, 3000);
    ck_assert(!three_nodes_has_lease(w, leader, 77));
    three_nodes_free(w);
}

static void set_frozen(struct three_nodes *w, bool is_frozen)
{
    ck_assert_int_eq(three_nodes_apply(w, 1, FREEZE_COMMAND(is_frozen)), ST_OK);
}

/* In the second run all members restart meanwhile, as in a migration from
 * etcd. */
TEST(lease_does_not_age_while_the_store_is_frozen, .runs = 2)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;

    three_nodes_elect(w);
    three_nodes_start_grant(w, 1, &grant, 77, 10);
    three_nodes_settle(w);
    /* After this time, the log has recorded when the lease ends. */
    three_nodes_pass_ms(w, 6000);
    set_frozen(w, true);
    three_nodes_pass_ms(w, 30000);
    for (raft_id id = 1; id <= THREE_NODES && _i == 1; id++) {
        three_nodes_restart(w, id);
    }
    three_nodes_pass_ms(w, 10000);
    set_frozen(w, false);
    three_nodes_pass_ms(w, 3500);
    ck_assert(three_nodes_has_lease(w, 1, 77));
    three_nodes_pass_ms(w, 6000);
    ck_assert(!three_nodes_has_lease(w, 1, 77));
    three_nodes_free(w);
}

static void set_disks_hang(struct three_nodes *w, bool hang)
{
    for (size_t i = 0; i < THREE_NODES; i++) {
        w->members[i].disk_hangs = hang;
    }
}

/* The leader proposes the expiry before it has applied the alarm. */
TEST(expiry_that_follows_the_freeze_in_the_log_waits_for_its_end)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant, freeze;
    raft_index applied;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, leader, &grant, 77, 10);
    three_nodes_settle(w);
    three_nodes_pass_ms(w, 9800);
    set_disks_hang(w, true);
    three_nodes_propose(w, leader, &freeze, FREEZE_COMMAND(true));
    three_nodes_pass_ms(w, 400);
    set_disks_hang(w, false);
    three_nodes_pass_ms(w, 1000);
    ck_assert(freeze.done == 1 && freeze.st == ST_OK);
    ck_assert(three_nodes_has_lease(w, leader, 77));
    /* It does not propose the expiry again during the freeze. */
    applied = applier_index(w->members[leader - 1].applier);
    three_nodes_pass_ms(w, 1000);
    ck_assert_uint_eq(applier_index(w->members[leader - 1].applier), applied);
    set_frozen(w, false);
    three_nodes_pass_ms(w, 100);
    ck_assert(!three_nodes_has_lease(w, leader, 77));
    three_nodes_free(w);
}

/* I1, I3: a deposed leader neither revokes leases nor renews them. */
TEST(I1_deposed_leader_cannot_revoke_or_renew_a_lease)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;
    struct fake_renewal old, new;
    raft_id leader, next;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, leader, &grant, 77, 5);
    three_nodes_settle(w);
    three_nodes_isolate(w, leader, true);
    three_nodes_start_renew(w, leader, &old, 77);
    three_nodes_pass_ms(w, 4000);
    next = three_nodes_leader_of(w, three_nodes_follower_of(leader));
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, leader);
    ck_assert_int_eq(old.done, 0); /* it could not confirm its leadership */
    /* The client renews its lease at the new leader. */
    for (int i = 0; i < 4; i++) {
        three_nodes_start_renew(w, next, &new, 77);
        three_nodes_pass_ms(w, 2000);
        ck_assert_int_eq(new.ttl_s, 5);
    }
    three_nodes_isolate(w, leader, false);
    three_nodes_pass_ms(w, 1000);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert(three_nodes_has_lease(w, at, 77));
    }
    if (old.done == 0) {
        node_lease_cancel(&old.query);
    }
    three_nodes_free(w);
}

/* I4: no client could renew a lease while there was no quorum. */
TEST(I4_leases_get_a_new_ttl_after_an_election)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, leader, &grant, 77, 5);
    three_nodes_settle(w);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        three_nodes_isolate(w, id, true);
    }
    three_nodes_pass_ms(w, 20000);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        three_nodes_isolate(w, id, false);
    }
    three_nodes_elect(w);
    ck_assert(three_nodes_has_lease(w, three_nodes_leader_of(w, 1), 77));
    three_nodes_pass_ms(w, 3000);
    ck_assert(three_nodes_has_lease(w, three_nodes_leader_of(w, 1), 77));
    three_nodes_pass_ms(w, 5000);
    ck_assert(!three_nodes_has_lease(w, three_nodes_leader_of(w, 1), 77));
    three_nodes_free(w);
}

/*
 * I4: no lease can be renewed until a new leader has committed an entry. Here
 * that takes longer than the TTL, and the tick comes before the event loop
 * iteration that notices it.
 */
TEST(I4_no_lease_expires_before_it_could_be_renewed)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;
    struct fake_renewal renew;
    raft_id old, leader, follower;

    old = three_nodes_elect(w);
    three_nodes_start_grant(w, old, &grant, 77, 2);
    three_nodes_settle(w);
    three_nodes_isolate(w, old, true);
    while ((leader = three_nodes_leader_of(w, three_nodes_follower_of(old))) ==
           0) {
        if (!three_nodes_step(w)) {
            three_nodes_pass_tick(w);
        }
    }
    follower = 6 - old - leader;
    w->members[follower - 1].disk_hangs = true;
    three_nodes_start_renew(w, leader, &renew, 77);
    three_nodes_pass_ms(w, 3500);
    ck_assert(
        !raft_has_committed_in_term(node_raft(w->members[leader - 1].node)));
    node_stable(w->members[follower - 1].node, w->members[follower - 1].batch);
    node_iteration(w->members[follower - 1].node);
    three_nodes_deliver_all(w);
    ck_assert(
        raft_has_committed_in_term(node_raft(w->members[leader - 1].node)));
    w->members[follower - 1].disk_hangs = false;
    three_nodes_pass_tick(w);
    three_nodes_settle(w);
    ck_assert_int_eq(renew.done, 1);
    ck_assert_int_eq(renew.ttl_s, 2);
    ck_assert(three_nodes_has_lease(w, leader, 77));
    three_nodes_free(w);
}

/* ---- remaining TTLs outlive their leader --------------------------------- */

/* Isolate the leader until another member is elected, and reconnect it. */
static void depose_leader(struct three_nodes *w)
{
    raft_id old = three_nodes_leader_of(w, 1);

    ck_assert_uint_ne(old, 0);
    three_nodes_isolate(w, old, true);
    while (three_nodes_leader_of(w, three_nodes_follower_of(old)) == 0) {
        three_nodes_pass_ms(w, 50);
    }
    three_nodes_isolate(w, old, false);
    three_nodes_pass_ms(w, 200);
}

/* No client renews the lease. Each election may extend it by the duration of
 * the election and a grace period. */
TEST(I2_lease_expires_however_often_the_leader_changes)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;
    uint64_t started_ms;
    int elections = 0;

    three_nodes_elect(w);
    three_nodes_start_grant(w, 1, &grant, 77, 60);
    three_nodes_settle(w);
    started_ms = w->now_ms;
    while (three_nodes_has_lease(w, 1, 77) && elections < 50) {
        three_nodes_pass_ms(w, 6000);
        depose_leader(w);
        elections++;
    }
    ck_assert_uint_ge(w->now_ms - started_ms, 60000);
    ck_assert_int_gt(elections, 5);
    ck_assert_int_lt(elections, 15);
    three_nodes_free(w);
}

TEST(I2_remaining_ttl_survives_a_restart_of_all_members)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;

    three_nodes_elect(w);
    three_nodes_start_grant(w, 1, &grant, 77, 60);
    three_nodes_pass_ms(w, 40000);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        three_nodes_restart(w, id);
    }
    three_nodes_elect(w);
    three_nodes_pass_ms(w, 15000);
    ck_assert(three_nodes_has_lease(w, 1, 77));
    three_nodes_pass_ms(w, 20000);
    ck_assert(!three_nodes_has_lease(w, 1, 77));
    three_nodes_free(w);
}

/* The log has recorded that the lease ends soon. A keepalive that was
 * acknowledged after that must hold at the next leader too. */
TEST(I2_I3_keepalive_of_a_recorded_lease_outlives_the_leader)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;
    struct fake_renewal renew;
    raft_id leader, follower;

    leader = three_nodes_elect(w);
    follower = three_nodes_follower_of(leader);
    three_nodes_start_grant(w, 1, &grant, 77, 60);
    three_nodes_pass_ms(w, 58000);
    ck_assert_uint_ne(lease_checkpointed_expiry(
                          applier_leases(w->members[leader - 1].applier), 77),
                      0);
    set_disks_hang(w, true);
    three_nodes_start_renew(w, follower, &renew, 77);
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(renew.done, 0); /* its checkpoint is not committed */
    set_disks_hang(w, false);
    while (renew.done == 0) {
        if (!three_nodes_step(w)) {
            three_nodes_pass_tick(w);
        }
    }
    ck_assert_int_eq(renew.ttl_s, 60);
    depose_leader(w);
    three_nodes_pass_ms(w, 55000);
    ck_assert(three_nodes_has_lease(w, 1, 77));
    three_nodes_pass_ms(w, 10000);
    ck_assert(!three_nodes_has_lease(w, 1, 77));
    three_nodes_free(w);
}

/* Start a renewal that needs a checkpoint, and let all disks hang for 30 s. */
static void renew_while_disks_hang(struct three_nodes *w, raft_id at,
                                   struct fake_renewal *renew)
{
    struct fake_write grant;

    three_nodes_start_grant(w, 1, &grant, 77, 20);
    three_nodes_pass_ms(w, 18000);
    set_disks_hang(w, true);
    three_nodes_start_renew(w, at, renew, 77);
    three_nodes_pass_ms(w, 30000);
    ck_assert_int_eq(renew->done, 0);
}

TEST(late_renewal_waits_while_all_disks_hang, .runs = THREE_NODES)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_renewal renew;

    (void)three_nodes_elect(w);
    renew_while_disks_hang(w, 1 + (raft_id)_i, &renew);
    set_disks_hang(w, false);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(renew.done, 1);
    ck_assert_int_eq(renew.st, ST_OK);
    ck_assert_int_eq(renew.ttl_s, 20);
    three_nodes_pass_ms(w, 18000);
    ck_assert(three_nodes_has_lease(w, 1, 77));
    three_nodes_free(w);
}

/* Only the member's own packets are lost, so a follower still has a leader. */
TEST(waiting_renewal_fails_when_its_member_is_cut_off, .runs = THREE_NODES)
{
    struct three_nodes *w = three_nodes_new();
    raft_id at = 1 + (raft_id)_i;
    struct fake_renewal renew;

    (void)three_nodes_elect(w);
    renew_while_disks_hang(w, at, &renew);
    for (raft_id to = 1; to <= THREE_NODES; to++) {
        w->disconnected[at][to] = to != at;
    }
    three_nodes_pass_ms(w, 3000);
    ck_assert_int_eq(renew.done, 1);
    ck_assert_int_ne(renew.st, ST_OK);
    three_nodes_free(w);
}

/* A follower that has applied neither the revoke nor the second grant must not
 * grant a lock to a key of the first lease. */
TEST(I7_renewal_shows_that_the_lease_was_granted_again)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant, revoke, again;
    struct fake_renewal renew;
    raft_id leader, follower;
    raft_index first;

    leader = three_nodes_elect(w);
    follower = three_nodes_follower_of(leader);
    three_nodes_start_grant(w, leader, &grant, 77, 5);
    three_nodes_settle(w);
    first = applier_index(w->members[follower - 1].applier);
    three_nodes_block_apply(w, follower);
    three_nodes_start_renew(w, follower, &renew, 77);
    three_nodes_settle(w);
    ck_assert_uint_eq(renew.query.granted_index, first);

    three_nodes_propose(w, leader, &revoke, REVOKE_COMMAND(.id = 77));
    three_nodes_start_grant(w, leader, &again, 77, 5);
    three_nodes_settle(w);
    three_nodes_start_renew(w, follower, &renew, 77);
    three_nodes_settle(w);
    ck_assert_int_eq(renew.ttl_s, 5);
    ck_assert_uint_eq(lease_granted_index(
                          applier_leases(w->members[follower - 1].applier), 77),
                      first);
    ck_assert_uint_gt(renew.query.granted_index, first);
    three_nodes_free(w);
}

/* Nothing is committed while a lease of 5 seconds is revoked, and granted again
 * for a minute. The leader could record the end of the old one then. */
TEST(I2_end_of_a_lease_is_not_recorded_for_the_next_one)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant, revoke, again;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, leader, &grant, 77, 5);
    three_nodes_settle(w);
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = true;
    w->members[three_nodes_other_follower_of(leader) - 1].disk_hangs = true;
    three_nodes_propose(w, leader, &revoke, REVOKE_COMMAND(.id = 77));
    three_nodes_start_grant(w, leader, &again, 77, 60);
    three_nodes_pass_ms(w, 2500);
    ck_assert_int_eq(again.done, 0);
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = false;
    w->members[three_nodes_other_follower_of(leader) - 1].disk_hangs = false;
    three_nodes_settle(w);
    ck_assert_int_eq(again.st, ST_OK);
    depose_leader(w);
    three_nodes_pass_ms(w, 50000);
    ck_assert(three_nodes_has_lease(w, leader, 77));
    three_nodes_free(w);
}

/*
 * The followers' disks hang while a lease expires. Its owner grants the same id
 * again, after the entry that revokes it. No later revoke of the old lease may
 * end the new one.
 */
TEST(lease_granted_again_outlives_the_expiry_of_the_old_one)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant, again;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, leader, &grant, 77, 5);
    three_nodes_settle(w);
    three_nodes_pass_ms(w, 4000);
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = true;
    w->members[three_nodes_other_follower_of(leader) - 1].disk_hangs = true;
    three_nodes_pass_ms(w, 1500); /* its end is in the log, and not committed */
    three_nodes_start_grant(w, leader, &again, 77, 60);
    three_nodes_pass_ms(w, 2500);
    ck_assert(three_nodes_has_lease(w, leader, 77));
    ck_assert_int_eq(again.done, 0);
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = false;
    w->members[three_nodes_other_follower_of(leader) - 1].disk_hangs = false;
    three_nodes_pass_ms(w, 1000);
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), leader);
    ck_assert_int_eq(again.st, ST_OK);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert(three_nodes_has_lease(w, at, 77));
    }
    three_nodes_free(w);
}

/* At each tick the log has a grant with the id of the lease that is not applied
 * yet. */
TEST(I10_rejected_grants_do_not_keep_a_lease_alive)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;
    raft_id leader;
    int ticks = 0;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, leader, &grant, 77, 2);
    three_nodes_settle(w);
    ck_assert_int_eq(grant.st, ST_OK);
    while (three_nodes_has_lease(w, leader, 77)) {
        ck_assert_int_le(ticks++, 50); /* of 50 ms */
        three_nodes_start_grant(w, leader, &grant, 77, 2);
        (void)three_nodes_step(w);
        ck_assert_int_eq(grant.done, 0);
        three_nodes_pass_ms(w, 50);
        ck_assert_int_eq(grant.st, ST_LEASE_EXIST);
    }
    three_nodes_free(w);
}

/* Nothing is committed while the lease is revoked, granted again, and the old
 * one's TTL ends. */
TEST(expiry_of_a_lease_does_not_end_the_next_one)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant, revoke, again;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, leader, &grant, 77, 5);
    three_nodes_settle(w);
    three_nodes_pass_ms(w, 4000);
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = true;
    w->members[three_nodes_other_follower_of(leader) - 1].disk_hangs = true;
    three_nodes_propose(w, leader, &revoke, REVOKE_COMMAND(.id = 77));
    three_nodes_start_grant(w, leader, &again, 77, 5);
    three_nodes_pass_ms(w, 1500);
    ck_assert_int_eq(again.done, 0);
    w->members[three_nodes_follower_of(leader) - 1].disk_hangs = false;
    w->members[three_nodes_other_follower_of(leader) - 1].disk_hangs = false;
    three_nodes_pass_ms(w, 4000);
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), leader);
    ck_assert_int_eq(again.st, ST_OK);
    ck_assert(three_nodes_has_lease(w, leader, 77));
    three_nodes_pass_ms(w, 2000);
    ck_assert(!three_nodes_has_lease(w, leader, 77));
    three_nodes_free(w);
}

/* ---- leases with many keys ----------------------------------------------- */

#define KEYS 200

/* Returns a cluster that has a lease of one minute with KEYS keys. The members
 * delete only one key of it in each iteration. */
static struct three_nodes *three_nodes_with_large_lease(int64_t id)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write write;

    three_nodes_elect(w);
    three_nodes_start_grant(w, 1, &write, id, 60);
    three_nodes_settle(w);
    for (unsigned i = 0; i < KEYS; i++) {
        uint8_t key = (uint8_t)(1 + i);

        ck_assert_int_eq(
            three_nodes_apply(w, 1, PUT_COMMAND(.key = {1, &key}, .lease = id)),
            ST_OK);
    }
    for (int i = 0; i < THREE_NODES; i++) {
        node_tasks(w->members[i].node)->work_budget = 2;
    }
    return w;
}

static size_t keys_at(const struct three_nodes *w, raft_id at)
{
    return kv_count(applier_kv(w->members[at - 1].applier));
}

TEST(LEA8_a_revoke_returns_when_the_last_of_many_keys_is_gone)
{
    struct three_nodes *w = three_nodes_with_large_lease(7);
    raft_id requester = three_nodes_follower_of(three_nodes_leader_of(w, 1));
    struct fake_write revoke, other;

    three_nodes_propose(w, requester, &revoke, REVOKE_COMMAND(.id = 7));
    three_nodes_propose(w, requester, &other, REVOKE_COMMAND(.id = 7));
    while (revoke.done == 0) {
        ck_assert_uint_gt(keys_at(w, requester), 0);
        (void)three_nodes_step(w);
    }
    ck_assert_int_eq(revoke.st, ST_OK);
    ck_assert_uint_eq(keys_at(w, requester), 0);
    three_nodes_settle(w);
    ck_assert_int_eq(other.done, 1);
    three_nodes_free(w);
}

static bool is_settled(const struct three_nodes *w, raft_id at)
{
    return applier_is_settled(w->members[at - 1].applier);
}

/* One iteration for each tick, so the entry takes ten seconds. */
static void tick_and_iterate(struct three_nodes *w)
{
    three_nodes_pass_tick(w);
    (void)three_nodes_step(w);
}

TEST(LEA8_a_revoke_in_progress_survives_a_change_of_the_leader)
{
    struct three_nodes *w = three_nodes_with_large_lease(7);
    raft_id leader = three_nodes_leader_of(w, 1),
            other = three_nodes_follower_of(leader);
    struct fake_write revoke;

    three_nodes_propose(w, other, &revoke, REVOKE_COMMAND(.id = 7));
    while (is_settled(w, other)) {
        (void)three_nodes_step(w);
    }
    three_nodes_isolate(w, leader, true);
    while (revoke.done == 0) {
        tick_and_iterate(w);
    }
    ck_assert_int_eq(revoke.st, ST_OK); /* later than a request may take */
    ck_assert_uint_eq(keys_at(w, other), 0);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(three_nodes_put_at(w, other), ST_OK);
    three_nodes_free(w);
}

/* In the second run the keepalives come so late that the log has recorded the
 * end of the lease. */
TEST(keepalives_are_served_while_a_long_entry_is_applied, .runs = 2)
{
    struct three_nodes *w = three_nodes_with_large_lease(7);
    raft_id leader = three_nodes_leader_of(w, 1),
            other = three_nodes_follower_of(leader);
    struct fake_write grant, revoke;
    struct fake_renewal renew;
    struct fake_read read;

    three_nodes_start_grant(w, leader, &grant, 8, 3);
    three_nodes_settle(w);
    three_nodes_propose(w, leader, &revoke, REVOKE_COMMAND(.id = 7));
    while (is_settled(w, leader)) {
        (void)three_nodes_step(w);
    }
    three_nodes_start_read(w, leader, &read);
    for (int i = 0; i < 3; i++) {
        for (int k = 0; k < (_i ? 42 : 5); k++) {
            tick_and_iterate(w);
        }
        three_nodes_start_renew(w, other, &renew, 8);
        while (renew.done == 0 && !is_settled(w, leader)) {
            (void)three_nodes_step(w);
        }
        ck_assert(!is_settled(w, leader));
        ck_assert_int_eq(renew.ttl_s, 3);
    }
    ck_assert_int_eq(read.done, 0);
    three_nodes_settle(w);
    ck_assert_int_eq(read.st, ST_OK);
    ck_assert_int_eq(read.done, 1);
    ck_assert(three_nodes_has_lease(w, leader, 8));
    three_nodes_free(w);
}

/* A faster member may have acknowledged the grant and the revoke to their
 * clients already. */
TEST(keepalive_waits_for_a_committed_grant_or_revoke_of_its_lease)
{
    struct three_nodes *w = three_nodes_with_large_lease(7);
    raft_id leader = three_nodes_leader_of(w, 1),
            fast = three_nodes_follower_of(leader);
    struct fake_write writes[4];
    struct fake_renewal revoked, granted;

    node_tasks(w->members[fast - 1].node)->work_budget = 2000;
    three_nodes_start_grant(w, fast, &writes[0], 8, 60);
    three_nodes_settle(w);
    three_nodes_propose(w, fast, &writes[1], REVOKE_COMMAND(.id = 7));
    three_nodes_propose(w, fast, &writes[2], REVOKE_COMMAND(.id = 8));
    three_nodes_start_grant(w, fast, &writes[3], 9, 60);
    while (writes[3].done == 0) {
        (void)three_nodes_step(w);
    }
    ck_assert(three_nodes_has_lease(w, leader, 8));
    three_nodes_start_renew(w, leader, &revoked, 8);
    three_nodes_start_renew(w, leader, &granted, 9);
    for (int i = 0; i < 30; i++) {
        tick_and_iterate(w);
    }
    ck_assert_int_eq(revoked.done + granted.done, 0);
    three_nodes_pass_ms(w, 200);
    ck_assert_int_eq(revoked.done + granted.done, 2);
    ck_assert_int_eq(revoked.ttl_s, 0);
    ck_assert_int_eq(granted.ttl_s, 60);
    three_nodes_free(w);
}

/* The same holds for the release of a lock that also revokes its lease. */
TEST(I3_keepalive_waits_for_a_committed_release_that_revokes_its_lease)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w),
            fast = three_nodes_follower_of(leader);
    Pawl__Command__V1__Command *acquire =
        ACQUIRE_COMMAND(.name = text_bytes("job"), .lease = 8, .ttl = 60);
    Pawl__Command__V1__Command *release =
        RELEASE_COMMAND(.key = text_bytes("job/8"), .token = 2,
                        .revoke_lease = true);
    struct fake_renewal renewal;

    ck_assert_int_eq(three_nodes_apply(w, fast, acquire), ST_OK);
    three_nodes_block_apply(w, leader);
    ck_assert_int_eq(three_nodes_apply(w, fast, release), ST_OK);
    ck_assert(!three_nodes_has_lease(w, fast, 8));
    ck_assert(three_nodes_has_lease(w, leader, 8));
    three_nodes_start_renew(w, leader, &renewal, 8);
    three_nodes_settle(w);
    ck_assert_int_eq(renewal.done, 0);
    w->members[leader - 1].disk_hangs = false;
    three_nodes_pass_ms(w, 200);
    ck_assert_int_eq(renewal.done, 1);
    ck_assert_int_eq(renewal.ttl_s, 0);
    three_nodes_free(w);
}

static void ttl_query_done(struct node_lease_query *q, enum status st,
                           int64_t ttl_s, int64_t granted_ttl_s)
{
    struct fake_renewal *result = CONTAINER_OF(q, struct fake_renewal, query);

    (void)granted_ttl_s;
    ck_assert_int_eq(st, ST_OK);
    result->done++;
    result->ttl_s = ttl_s;
}

/* A lock waiter sends this query before its grant, and discards a late
 * response. */
TEST(I13_ttl_query_waits_only_for_unapplied_entries_of_its_own_lease)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w), at = three_nodes_follower_of(leader);
    struct fake_renewal kept = {.query = {.id = 7, .done = ttl_query_done}};
    struct fake_renewal revoked = {.query = {.id = 8, .done = ttl_query_done}};

    for (int64_t id = 7; id <= 8; id++) {
        ck_assert_int_eq(
            three_nodes_apply(w, at, GRANT_COMMAND(.id = id, .ttl = 60)),
            ST_OK);
    }
    three_nodes_block_apply(w, leader);
    ck_assert_int_eq(three_nodes_apply(w, at, REVOKE_COMMAND(.id = 8)), ST_OK);
    node_lease_query(w->members[at - 1].node, &kept.query);
    node_lease_query(w->members[at - 1].node, &revoked.query);
    three_nodes_settle(w);
    ck_assert_int_eq(kept.ttl_s, 60);
    ck_assert_int_eq(revoked.done, 0);
    w->members[leader - 1].disk_hangs = false;
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(revoked.ttl_s, -1);
    three_nodes_free(w);
}

/* The keepalive comes so late that it needs a checkpoint. The leader has more
 * unapplied entries than it can inspect in one iteration for each tick. */
TEST(ttl_query_behind_a_long_backlog_sees_an_acknowledged_keepalive)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w), at = three_nodes_follower_of(leader);
    struct fake_renewal renew,
        ttl = {.query = {.id = 7, .done = ttl_query_done}};

    ck_assert_int_eq(
        three_nodes_apply(w, at, GRANT_COMMAND(.id = 7, .ttl = 60)), ST_OK);
    three_nodes_pass_ms(w, 50000);
    three_nodes_block_apply(w, leader);
    three_nodes_start_renew(w, at, &renew, 7);
    three_nodes_settle(w);
    ck_assert_int_eq(renew.ttl_s, 60);
    for (int i = 0; i < 100; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, at), ST_OK);
    }
    node_tasks(w->members[leader - 1].node)->work_budget = 2;
    node_lease_query(w->members[at - 1].node, &ttl.query);
    for (int i = 0; i < 100; i++) {
        (void)three_nodes_step(w);
    }
    three_nodes_pass_ms(w, 50);
    ck_assert_int_eq(ttl.ttl_s, 60);
    three_nodes_free(w);
}

TEST(a_lease_with_many_keys_expires)
{
    struct three_nodes *w = three_nodes_with_large_lease(7);

    three_nodes_pass_ms(w, 59000);
    ck_assert_uint_eq(keys_at(w, 1), KEYS);
    three_nodes_pass_ms(w, 3000);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert_uint_eq(keys_at(w, at), 0);
    }
    three_nodes_free(w);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
