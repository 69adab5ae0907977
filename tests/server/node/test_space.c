/*
 * test_space.c - a cluster in which some members have a full disk (F7).
 */
#include <string.h>

#include "server/node/reports/space.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static enum status delete_at(struct three_nodes *w, raft_id at)
{
    return three_nodes_apply(w, at, DELETE_COMMAND(.key = text_bytes("k")));
}

static void set_full(struct three_nodes *w, raft_id id, bool full)
{
    node_set_out_of_space(w->members[id - 1].node, full);
}

TEST(F7_leader_with_a_full_disk_transfers_leadership_to_a_member_with_space)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader, full, other;

    leader = three_nodes_elect(w);
    full = three_nodes_follower_of(leader);
    other = three_nodes_other_follower_of(leader);
    set_full(w, full, true);
    set_full(w, leader, true);
    for (int i = 0; i < 100 && three_nodes_leader_of(w, 1) == leader; i++) {
        three_nodes_pass_ms(w, 50);
        /* Until the transfer, the leader rejects puts. */
        if (three_nodes_leader_of(w, 1) == leader) {
            ck_assert_int_eq(three_nodes_put_at(w, leader), ST_NO_SPACE);
        }
    }
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), other);
    /* Two of the three disks are full, so every member rejects writes that need
     * more space. */
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert_int_eq(three_nodes_put_at(w, at), ST_NO_SPACE);
        ck_assert_int_eq(delete_at(w, at), ST_OK);
    }
    set_full(w, full, false);
    three_nodes_pass_ms(w, 50);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert_int_eq(three_nodes_put_at(w, at), ST_OK);
    }
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), other);
    three_nodes_free(w);
}

TEST(F7_write_waits_for_the_transfer_if_only_the_leader_is_full,
     .runs = THREE_NODES)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_write grant;

    set_full(w, three_nodes_elect(w), true);
    three_nodes_start_grant(w, (raft_id)_i + 1, &grant, 7, 60);
    three_nodes_pass_ms(w, 3000);
    ck_assert(grant.applied);
    ck_assert_int_eq(grant.st, ST_OK);
    three_nodes_free(w);
}

TEST(F7_leader_with_a_full_disk_stays_if_all_disks_are_full)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_renewal renew;
    struct fake_write grant;
    struct fake_read read;
    raft_id leader;

    leader = three_nodes_elect(w);
    three_nodes_start_grant(w, 1, &grant, 7, 60);
    three_nodes_settle(w);
    ck_assert_int_eq(grant.st, ST_OK);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        set_full(w, id, true);
    }
    three_nodes_pass_ms(w, 10000);
    ck_assert_uint_eq(three_nodes_leader_of(w, 1), leader);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert_int_eq(three_nodes_put_at(w, at), ST_NO_SPACE);
        three_nodes_start_grant(w, at, &grant, 8, 60);
        three_nodes_settle(w);
        ck_assert_int_eq(grant.st, ST_NO_SPACE);
        ck_assert(!grant.applied);
        three_nodes_start_read(w, at, &read);
        three_nodes_start_renew(w, at, &renew, 7);
        three_nodes_settle(w);
        ck_assert_int_eq(read.st, ST_OK);
        ck_assert_int_eq(renew.st, ST_OK);
        ck_assert_int_eq(delete_at(w, at), ST_OK);
    }
    set_full(w, leader, false);
    three_nodes_pass_ms(w, 50);
    /* The disks of both followers are still full. */
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_NO_SPACE);
    set_full(w, three_nodes_follower_of(leader), false);
    three_nodes_pass_ms(w, 50);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    three_nodes_free(w);
}

/* A member that reported a full disk and is down does not block writes. */
TEST(F7_report_of_a_full_disk_expires)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader;

    leader = three_nodes_elect(w);
    set_full(w, three_nodes_follower_of(leader), true);
    set_full(w, three_nodes_other_follower_of(leader), true);
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_NO_SPACE);
    three_nodes_isolate(w, three_nodes_follower_of(leader), true);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_NO_SPACE);
    three_nodes_pass_ms(w, 3000);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    three_nodes_free(w);
}

TEST(F7_guards_are_removed_and_roles_deleted_with_full_disks)
{
    struct three_nodes *w = three_nodes_new();
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__GuardChange guard =
        PAWL__COMMAND__V1__GUARD_CHANGE__INIT;
    Pawl__Command__V1__AuthChange auth = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthRoleAddRequest role =
        ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthRoleDeleteRequest deletion =
        ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;

    three_nodes_elect(w);
    guard.prefix = (ProtobufCBinaryData){1, (uint8_t *)"g"};
    guard.lock = (ProtobufCBinaryData){1, (uint8_t *)"l"};
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_GUARD;
    c.guard = &guard;
    ck_assert_int_eq(three_nodes_apply(w, 1, &c), ST_OK);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        set_full(w, id, true);
    }
    three_nodes_pass_ms(w, 50); /* the leader gets the reports */
    ck_assert_int_eq(three_nodes_apply(w, 1, &c), ST_NO_SPACE);
    guard.lock.len = 0;
    ck_assert_int_eq(three_nodes_apply(w, 1, &c), ST_OK);

    role.name = (char *)"r";
    auth.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_ADD;
    auth.role_add = &role;
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH;
    c.auth = &auth;
    ck_assert_int_eq(three_nodes_apply(w, 1, &c), ST_NO_SPACE);
    set_full(w, 1, false);
    set_full(w, 2, false);
    three_nodes_pass_ms(w, 50);
    ck_assert_int_eq(three_nodes_apply(w, 1, &c), ST_OK);
    set_full(w, 1, true);
    set_full(w, 2, true);
    deletion.role = role.name;
    auth.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_DELETE;
    auth.role_delete = &deletion;
    ck_assert_int_eq(three_nodes_apply(w, 1, &c), ST_OK);
    three_nodes_free(w);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
