/*
 * test_level.c - nodes of two releases (J9).
 */
#include "server/node/level.h"
#include "tests/next_release.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static struct three_nodes *w;
static raft_id leader, follower, other;

static void set_up(void)
{
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        three_nodes_is_upgraded[id] = true;
    }
    w = three_nodes_new();
    leader = three_nodes_elect(w);
    follower = three_nodes_follower_of(leader);
    other = three_nodes_other_follower_of(leader);
}

static void tear_down(void)
{
    three_nodes_free(w);
}

static struct applier *applier_of(raft_id id)
{
    return w->members[id - 1].applier;
}

static void restart(raft_id id, bool is_upgraded)
{
    three_nodes_is_upgraded[id] = is_upgraded;
    three_nodes_restart(w, id);
    three_nodes_pass_ms(w, 500);
}

static enum status use_new_feature(raft_id at)
{
    return three_nodes_apply(
        w, at,
        GUARD_COMMAND(.prefix = text_bytes("p"), .lock = text_bytes("l")));
}

TEST(J9_new_feature_is_rejected_while_a_member_is_old)
{
    restart(other, false);
    ck_assert_int_eq(use_new_feature(leader), ST_CLUSTER_NOT_UPGRADED);
    ck_assert_int_eq(use_new_feature(follower), ST_CLUSTER_NOT_UPGRADED);
    ck_assert_int_eq(three_nodes_put_at(w, follower), ST_OK);
    ck_assert_uint_eq(applier_level(applier_of(leader)), LEVEL_FIRST);
    restart(other, true);
    ck_assert_int_eq(use_new_feature(follower), ST_OK);
    ck_assert_uint_eq(applier_level(applier_of(other)), next_release.level);
}

TEST(J9_only_the_first_use_needs_all_members)
{
    three_nodes_isolate(w, other, true);
    ck_assert_int_eq(use_new_feature(leader), ST_CLUSTER_NOT_UPGRADED);
    three_nodes_isolate(w, other, false);
    ck_assert_int_eq(use_new_feature(leader), ST_OK);
    three_nodes_isolate(w, other, true);
    ck_assert_int_eq(use_new_feature(follower), ST_OK);
}

TEST(J9_old_learner_rejects_a_new_feature_while_it_is_connected)
{
    three_nodes_make_learner(w, other);
    restart(other, false);
    ck_assert_int_eq(use_new_feature(follower), ST_CLUSTER_NOT_UPGRADED);
    ck_assert_uint_eq(node_member_below_level(w->members[leader - 1].node,
                                              next_release.level),
                      other);
    restart(other, true);
    ck_assert_int_eq(use_new_feature(follower), ST_OK);
}

TEST(J9_old_or_unreachable_learner_does_not_reject_a_new_feature)
{
    three_nodes_make_learner(w, other);
    restart(other, false);
    three_nodes_isolate(w, other, true);
    ck_assert_int_eq(use_new_feature(follower), ST_OK);
    three_nodes_isolate(w, other, false);
    three_nodes_pass_ms(w, 500);
    ck_assert(node_is_too_old(w->members[other - 1].node));
}

TEST(J9_member_that_was_rolled_back_stops_before_the_new_entry)
{
    raft_index before = applier_index(applier_of(leader));
    const struct raft_entry *e;

    w->members[other - 1].stopped = true; /* it still counts as connected */
    ck_assert_int_eq(use_new_feature(leader), ST_OK);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    w->members[other - 1].stopped = false;
    restart(other, false);
    ck_assert(node_is_too_old(w->members[other - 1].node));
    ck_assert_uint_eq(applier_index(applier_of(other)), before);

    /* The entry may end any lease, so none is renewed past it. */
    e = raft_entry_at(node_raft(w->members[leader - 1].node), before + 1);
    applier_look_ahead(applier_of(other), e);
    ck_assert_uint_eq(applier_lookahead_index(applier_of(other)), before);

    restart(other, true);
    ck_assert_uint_eq(applier_digest(applier_of(other)),
                      applier_digest(applier_of(leader)));
}

/* A later version may know the field. If it is invalid there, that version
 * would reject a command that this one has applied. */
TEST(J9_unknown_field_of_a_client_does_not_reach_the_log)
{
    /* One operation, which puts the key "k". Each of the three messages ends
     * with the field 15. */
    static const uint8_t request[] = {0x12, 9, 0x12, 5, 0x0a, 1, 'k',
                                      0x78, 1, 0x78, 1, 0x78, 1};
    ProtobufCAllocator *allocator = &w->members[0].arena.allocator;
    Etcdserverpb__TxnRequest *txn =
        etcdserverpb__txn_request__unpack(allocator, sizeof(request), request);
    const struct raft_entry *e;
    const Etcdserverpb__TxnRequest *logged;

    ck_assert_int_eq(three_nodes_apply(w, follower, COMMAND(TXN, txn, txn)),
                     ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, leader, "k"), 1);

    e = raft_entry_at(node_raft(w->members[leader - 1].node),
                      applier_index(applier_of(leader)));
    logged =
        pawl__command__v1__command__unpack(allocator, e->size, e->data)->txn;
    ck_assert_uint_eq(logged->base.n_unknown_fields, 0);
    ck_assert_uint_eq(logged->success[0]->base.n_unknown_fields, 0);
    ck_assert_uint_eq(logged->success[0]->request_put->base.n_unknown_fields,
                      0);
}

int main(void)
{
    return suite_run(set_up, tear_down);
}
