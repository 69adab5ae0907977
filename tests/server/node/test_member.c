/*
 * test_member.c - a leader accepts one member change at a time.
 */
#include "proto/base/bytes.h"
#include "server/node/internal.h"
#include "server/node/member.h"
#include "server/state/members.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static void start_change(struct three_nodes *w, raft_id at,
                         struct fake_write *out,
                         Pawl__Command__V1__MemberChange *change)
{
    fake_write_init(out);
    node_change_members(w->members[at - 1].node, &out->proposal, change,
                        &out->arena);
}

/* Start a change that gives the member `id` this peer URL. */
static void start_move(struct three_nodes *w, raft_id at,
                       struct fake_write *out, raft_id id, const char *url)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    char *urls[] = {(char *)(uintptr_t)url};

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__UPDATE;
    change.id = id;
    change.peer_urls = urls;
    change.n_peer_urls = 1;
    start_change(w, at, out, &change);
}

/* The change was appended at a leader that lost its leadership, and then
 * truncated. */
TEST(lost_member_change_does_not_delay_the_next_one)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write puts[5], lost, next;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_isolate(w, leader, true);
    for (size_t i = 0; i < ARRAY_LENGTH(puts); i++) {
        three_nodes_start_put(w, leader, &puts[i], "k", "v");
    }
    start_move(w, leader, &lost, 1, "http://127.0.0.1:2");
    three_nodes_pass_ms(w, 10000);
    ck_assert_int_eq(lost.done, 1);
    ck_assert_int_ne(lost.st, ST_OK);
    three_nodes_isolate(w, leader, false);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(
        raft_transfer(
            node_raft(w->members[three_nodes_leader_of(w, leader) - 1].node),
            leader),
        RAFT_OK);
    three_nodes_pass_ms(w, 100);
    ck_assert_uint_eq(three_nodes_leader_of(w, leader), leader);
    start_move(w, leader, &next, 1, "http://127.0.0.1:3");
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(next.done, 1);
    ck_assert_int_eq(next.st, ST_OK);
    three_nodes_free(w);
}

/* The second change needs the URL that the first one releases. */
TEST(change_is_checked_only_after_the_previous_one_is_applied)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    struct fake_write first, second;

    start_move(w, leader, &first, 1, "http://127.0.0.1:2");
    three_nodes_settle(w);
    start_move(w, leader, &first, 1, "http://127.0.0.1:3");
    start_move(w, leader, &second, 2, "http://127.0.0.1:2");
    three_nodes_pass_ms(w, 500);
    ck_assert(second.done == 1 && second.st == ST_OK);
    three_nodes_free(w);
}

/* Right after an election, the members whose votes were not needed have not
 * responded yet. */
TEST(new_leader_waits_for_members_before_it_checks_a_change)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct fake_write removal;
    struct three_nodes *w = three_nodes_new();
    raft_id leader;

    three_nodes_isolate(w, 3, true);
    leader = three_nodes_elect(w);
    three_nodes_isolate(w, 3, false);
    three_nodes_isolate(w, 3 - leader, true); /* the one that voted */
    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE;
    change.id = 3 - leader;
    start_change(w, leader, &removal, &change);
    three_nodes_pass_ms(w, 500);
    ck_assert_int_eq(removal.done, 1);
    ck_assert_int_eq(removal.st, ST_OK);
    three_nodes_free(w);
}

static void start_removal(struct three_nodes *w, raft_id at,
                          struct fake_write *out, raft_id id)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE;
    change.id = id;
    start_change(w, at, out, &change);
}

TEST(change_that_cannot_cost_the_quorum_waits_for_no_barrier)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    struct fake_write removal;

    three_nodes_make_learner(w, three_nodes_follower_of(leader));
    start_removal(w, leader, &removal, three_nodes_follower_of(leader));
    three_nodes_settle(w);
    ck_assert(removal.done == 1 && removal.st == ST_OK);
    three_nodes_free(w);
}

/* The bits of _i choose the failure, the member that gets the request, and the
 * member to remove. */
TEST(removal_is_rejected_if_another_voter_has_just_failed, .runs = 8)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id failed = three_nodes_follower_of(leader);
    raft_id other = three_nodes_other_follower_of(leader);
    struct fake_write removal;

    three_nodes_pass_ms(w, 500);
    if (_i & 1) {
        w->members[failed - 1].disk_hangs = true;
    } else {
        three_nodes_isolate(w, failed, true);
    }
    start_removal(w, _i & 2 ? other : leader, &removal,
                  _i & 4 ? other : leader);
    /* It takes longer to tell a disk that hangs from a slow one. */
    three_nodes_pass_ms(w, _i & 1 ? 6500 : 3000);
    ck_assert_int_eq(removal.done, 1);
    ck_assert_int_eq(removal.st, ST_UNHEALTHY);
    ck_assert_int_eq(three_nodes_put_at(w, other), ST_OK);
    w->members[failed - 1].disk_hangs = false;
    three_nodes_free(w);
}

/* The request is identified by its member, incarnation and number. */
static enum status try_removal(struct fake_node *leader, raft_id id,
                               const uint64_t request[3])
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct slice packed;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE;
    change.id = id;
    change.member = request[0];
    change.incarnation = request[1];
    change.request = request[2];
    packed = arena_pack(&leader->arena, &change.base);
    return node_append_change(leader->node, packed.data, packed.size);
}

/* A voter may have failed since it stored the barrier of an earlier request. */
TEST(barrier_serves_only_its_own_request_in_its_own_term, .runs = 2)
{
    static const uint64_t own[3], others[3][3] = {{1}, {0, 1}, {0, 0, 1}};
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w), id = three_nodes_follower_of(leader);
    struct fake_node *f = &w->members[leader - 1];

    three_nodes_pass_ms(w, 500);
    ck_assert_int_eq(try_removal(f, id, own), NODE_TRY_LATER);
    three_nodes_settle(w);
    for (size_t i = 0; i < ARRAY_LENGTH(others); i++) {
        ck_assert_int_eq(try_removal(f, id, others[i]), NODE_TRY_LATER);
        ck_assert_int_eq(try_removal(f, 9, others[i]), ST_MEMBER_NOT_FOUND);
    }
    if (_i == 1) {
        ck_assert(!raft_transfer(node_raft(f->node), id));
        three_nodes_pass_ms(w, 500);
        ck_assert(!raft_transfer(node_raft(w->members[id - 1].node), leader));
        three_nodes_pass_ms(w, 500);
        ck_assert_int_eq(try_removal(f, id, own), NODE_TRY_LATER);
        three_nodes_settle(w);
    }
    ck_assert_int_eq(try_removal(f, id, own), ST_OK);
    three_nodes_free(w);
}

/* The barrier waits for the sync in progress, and then for its own. The request
 * may time out before the change is committed. The bits of _i choose the member
 * that gets the request, and the member to remove. */
TEST(voter_is_removed_although_all_disks_are_slow, .runs = 4)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id stays = three_nodes_follower_of(leader);
    raft_id leaves = _i & 2 ? leader : three_nodes_other_follower_of(leader);
    struct fake_write removal;

    three_nodes_slow_down_disks(w, 2400);
    start_removal(w, _i & 1 ? stays : leader, &removal, leaves);
    three_nodes_pass_ms_under_load(w, 40000);
    ck_assert_uint_eq(applier_member_set(w->members[stays - 1].applier)->n, 2);
    ck_assert_uint_ne(three_nodes_leader_of(w, stays), 0);
    ck_assert_uint_ne(three_nodes_leader_of(w, stays), leaves);
    three_nodes_free(w);
}

TEST(learner_that_is_as_slow_as_the_voters_may_be_promoted)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id learner = three_nodes_follower_of(leader);

    three_nodes_make_learner(w, learner);
    three_nodes_slow_down_disks(w, 2400);
    three_nodes_pass_ms_under_load(w, 10000);
    while (!raft_may_promote(node_raft(w->members[leader - 1].node), learner)) {
        ck_assert_uint_lt(w->now_ms, 20000);
        three_nodes_pass_ms_under_load(w, 50);
    }
    three_nodes_free(w);
}

/* Without a key, it could lose its data and return unnoticed. */
TEST(F6_learner_without_a_key_is_not_promoted)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    struct fake_write promotion;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__PROMOTE;
    change.id = three_nodes_follower_of(leader);
    three_nodes_make_learner(w, change.id);
    three_nodes_pass_ms_under_load(w, 3000);
    ck_assert(
        raft_may_promote(node_raft(w->members[leader - 1].node), change.id));
    start_change(w, leader, &promotion, &change);
    three_nodes_pass_ms(w, 500);
    ck_assert(promotion.done == 1 && promotion.st == ST_LEARNER_NOT_READY);
    three_nodes_free(w);
}

/* Two running voters are not a quorum of four, and the new member may never
 * start. */
TEST(C9_voter_is_not_added_if_another_voter_has_just_failed)
{
    char url[] = "http://127.0.0.1:9", *urls[] = {url};
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    struct fake_write addition;

    three_nodes_pass_ms(w, 500);
    three_nodes_isolate(w, three_nodes_follower_of(leader), true);
    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__ADD;
    change.id = 4;
    change.peer_urls = urls;
    change.n_peer_urls = 1;
    start_change(w, leader, &addition, &change);
    three_nodes_pass_ms(w, 3000);
    ck_assert_int_eq(addition.done, 1);
    ck_assert_int_eq(addition.st, ST_UNHEALTHY);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    three_nodes_free(w);
}

/* A barrier of a rejected request must not delay the removal that fixes the
 * cluster forever. */
TEST(dead_voter_is_removed_after_a_rejected_removal)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader = three_nodes_elect(w);
    raft_id dead = three_nodes_follower_of(leader);
    struct fake_write wrong, right;

    three_nodes_pass_ms(w, 500);
    three_nodes_isolate(w, dead, true);
    start_removal(w, leader, &wrong, three_nodes_other_follower_of(leader));
    three_nodes_pass_ms(w, 100);
    start_removal(w, leader, &right, dead);
    three_nodes_pass_ms(w, 3000);
    ck_assert_int_eq(wrong.st, ST_UNHEALTHY);
    ck_assert_int_eq(right.done, 1);
    ck_assert_int_eq(right.st, ST_OK);
    three_nodes_free(w);
}

/* A server without data has the member's address, and requests to replace
 * it. */
TEST(member_that_has_not_responded_yet_is_not_replaced, .first = 2, .runs = 2)
{
    char url[] = "http://127.0.0.1:9", *urls[] = {url};
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct fake_write replacement;
    struct three_nodes *w = three_nodes_new();

    change.id = (raft_id)_i;
    three_nodes_isolate(w, change.id, true);
    three_nodes_elect(w);
    three_nodes_isolate(w, change.id, false);
    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE;
    change.new_id = 4;
    change.peer_urls = urls;
    change.n_peer_urls = 1;
    change.only_if_unresponsive = true;
    start_change(w, three_nodes_leader_of(w, 1), &replacement, &change);
    three_nodes_pass_ms(w, 500);
    ck_assert_int_eq(replacement.done, 1);
    ck_assert_int_eq(replacement.st, ST_MEMBER_ALIVE);
    three_nodes_free(w);
}

TEST(follower_returns_the_leaders_reason_to_reject_a_change)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct fake_write removal;
    struct three_nodes *w = three_nodes_new();

    three_nodes_elect(w);
    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE;
    change.id = 9;
    start_change(w, three_nodes_follower_of(three_nodes_leader_of(w, 1)),
                 &removal, &change);
    three_nodes_pass_ms(w, 500);
    ck_assert_int_eq(removal.done, 1);
    ck_assert_int_eq(removal.st, ST_MEMBER_NOT_FOUND);
    three_nodes_free(w);
}

/* A member that joins reads the whole log. It must not connect to former
 * members, or log them. */
TEST(C11_member_that_was_down_reports_only_the_newest_member_list)
{
    static const char *const urls[] = {
        "http://127.0.0.1:2", "http://127.0.0.1:3", "http://127.0.0.1:4"};
    struct three_nodes *w = three_nodes_new();
    const struct fake_node *away;
    unsigned lists;
    size_t n;

    three_nodes_elect(w);
    away =
        &w->members[three_nodes_follower_of(three_nodes_leader_of(w, 1)) - 1];
    three_nodes_isolate(w, away->id, true);
    lists = away->lists;
    for (size_t i = 0; i < ARRAY_LENGTH(urls); i++) {
        struct fake_write move;

        start_move(w,
                   three_nodes_leader_of(w, three_nodes_follower_of(away->id)),
                   &move, 1, urls[i]);
        three_nodes_settle(w);
        ck_assert_int_eq(move.done, 1);
        ck_assert_int_eq(move.st, ST_OK);
    }
    three_nodes_isolate(w, away->id, false);
    three_nodes_pass_ms(w, 500);
    ck_assert_str_eq(applier_members(away->applier, &n)[0].peer_urls[0],
                     urls[2]);
    ck_assert_uint_eq(away->lists, lists + 1);
    three_nodes_free(w);
}

/* The state has entry 1, and the log is compacted up to entry _i. Only the
 * state lists a fourth member. */
TEST(member_list_comes_from_the_state_unless_it_is_behind_the_log, .first = 1,
     .runs = 2)
{
    struct raft_configuration c;
    const struct raft_start log = {
        {1, 0, (raft_index)_i}, (raft_index)_i, 1, .configuration = &c};
    const struct raft_entry *e;
    struct apply_result out;
    struct fake_node f;

    fake_node_init(&f, 1);
    e = fake_node_first_log(&f.arena, nullptr, 3).entries;
    ck_assert(raft_configuration_decode(&c, e->data, e->size));
    applier_apply(f.applier, e, &f.arena, &out);
    applier_load_member(f.applier, &(struct member){.id = 4, .name = ""});
    f.n_voters = _i == 1 ? 4 : 3; /* the fixture checks the size of the list */
    fake_node_start(&f, &log);
    ck_assert_uint_eq(f.lists, 1);
    raft_configuration_release(&c);
    fake_node_release(&f);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
