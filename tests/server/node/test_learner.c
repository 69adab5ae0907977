/*
 * test_learner.c - two voters, and a learner with limits of its own (C8, F7).
 */
#include "server/api/publish.h"
#include "server/base/logger.h"
#include "server/node/append.h"
#include "server/node/internal.h"
#include "server/node/reports/learner.h"
#include "server/node/reports/memory.h"
#include "server/node/reports/space.h"
#include "server/state/members.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

/* Each member reports its limits within this time. */
#define REPORT_MS 1100

static struct three_nodes *w;
static raft_id leader, follower, learner;

static struct node *node_of(raft_id id)
{
    return w->members[id - 1].node;
}

/* A learner is promoted only if it has a key. */
static void publish_key(raft_id id)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__MemberPublish m =
        PAWL__COMMAND__V1__MEMBER_PUBLISH__INIT;
    uint8_t key[PEER_KEY_BYTES] = {1};

    m.id = id;
    m.peer_key = (ProtobufCBinaryData){sizeof(key), key};
    cmd.by_member = true;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH;
    cmd.member_publish = &m;
    ck_assert_uint_ne(node_append_own(node_of(leader), &cmd), 0);
    three_nodes_settle(w);
}

static void set_up(void)
{
    w = three_nodes_new();
    leader = three_nodes_elect(w);
    follower = three_nodes_follower_of(leader);
    learner = three_nodes_other_follower_of(leader);
    three_nodes_make_learner(w, learner);
    publish_key(learner);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
}

static void tear_down(void)
{
    three_nodes_free(w);
}

static void set_quota(raft_id id, uint64_t bytes)
{
    node_of(id)->config.memory_quota_bytes = bytes;
    three_nodes_pass_ms(w, REPORT_MS);
}

static void set_full(raft_id id, bool is_full)
{
    node_set_out_of_space(node_of(id), is_full);
    three_nodes_pass_ms(w, REPORT_MS);
}

static enum node_shortage shortage(void)
{
    return node_learner_shortage(node_of(learner), learner);
}

static enum status promote(void)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct fake_write out;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__PROMOTE;
    change.id = learner;
    fake_write_init(&out);
    node_change_members(node_of(leader), &out.proposal, &change, &out.arena);
    three_nodes_pass_ms(w, 100);
    ck_assert_int_eq(out.done, 1);
    return out.st;
}

TEST(F7_memory_quota_of_a_learner_rejects_no_write)
{
    set_quota(learner, 1);
    ck_assert_int_eq(shortage(), NODE_LACKS_MEMORY);
    for (raft_id at = 1; at <= THREE_NODES; at++) {
        ck_assert(!node_memory(node_of(at)).is_full);
        ck_assert_int_eq(three_nodes_put_at(w, at), ST_OK);
    }
    three_nodes_isolate(w, learner, true);
    three_nodes_pass_ms(w, 10000);
    ck_assert_int_eq(three_nodes_put_at(w, follower), ST_OK);
}

TEST(F7_full_disk_of_a_learner_raises_no_alarm_at_other_members)
{
    set_full(learner, true);
    ck_assert_int_eq(shortage(), NODE_LACKS_SPACE);
    ck_assert(node_member_is_full(node_of(learner), learner));
    ck_assert(!node_member_is_full(node_of(leader), learner));
    ck_assert(!node_member_is_full(node_of(follower), learner));
    ck_assert_int_eq(three_nodes_put_at(w, learner), ST_OK);
}

TEST(F7_learner_that_is_as_full_as_the_voters_is_not_too_small)
{
    set_quota(learner, 2);
    set_quota(follower, 2);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_NO_SPACE);
    ck_assert_int_eq(shortage(), NODE_LACKS_NOTHING);
    set_full(learner, true);
    set_full(follower, true);
    ck_assert_int_eq(shortage(), NODE_LACKS_NOTHING);
    set_quota(learner, 1);
    ck_assert_int_eq(shortage(), NODE_LACKS_MEMORY);
}

TEST(C8_learner_that_is_too_small_is_not_promoted)
{
    set_quota(learner, 1);
    ck_assert_int_eq(promote(), ST_LEARNER_NOT_READY);
    set_quota(learner, 1000000);
    set_full(learner, true);
    ck_assert_int_eq(promote(), ST_LEARNER_NOT_READY);
    set_full(learner, false);
    ck_assert_int_eq(promote(), ST_OK);
    ck_assert_uint_eq(node_memory(node_of(leader)).member, learner);
}

TEST(C8_learner_that_lags_is_not_promoted_and_does_not_delay_another)
{
    const struct members *ms = applier_member_set(node_of(leader)->applier);

    three_nodes_make_learner(w, follower);
    publish_key(follower);
    three_nodes_isolate(w, MIN(learner, follower), true);
    three_nodes_pass_ms_under_load(w, 3000);
    ms->list[learner - 1].auto_promote = true;
    ms->list[follower - 1].auto_promote = true;
    three_nodes_pass_ms(w, 500);
    ck_assert(!ms->list[MAX(learner, follower) - 1].is_learner);
    ck_assert(ms->list[MIN(learner, follower) - 1].is_learner);
}

/* Would this member propose its attributes, if it had this name and key? */
static bool publishes(raft_id id, char *name, uint8_t key)
{
    const struct member self = {.id = id, .name = name, .peer_key = {key}};
    const struct service s = {
        .config = {.member_id = id, .self = &self, .is_read_replica = true},
        .node = node_of(id),
        .applier = node_of(id)->applier};
    struct publisher publisher = {};
    size_t n;

    publisher_tick(&publisher, &s);
    n = node_pending_proposals(s.node);
    publisher_stop(&publisher, &s);
    return n > 0;
}

/* The list has the key 1 and an empty name for the learner, and no key for the
 * follower. */
TEST(C8_member_publishes_changes_unless_it_is_too_small_or_has_another_key)
{
    ck_assert(!publishes(learner, "", 1));
    ck_assert(publishes(learner, "new", 1));
    ck_assert(!publishes(learner, "new", 2));
    ck_assert(publishes(follower, FAKE_NODE_URL, 2));
    set_quota(learner, 1);
    ck_assert(!publishes(learner, "new", 1));
    three_nodes_isolate(w, follower, true);
    three_nodes_pass_ms(w, 3000);
    ck_assert(!publishes(follower, FAKE_NODE_URL, 2));
}

static unsigned n_promotions;

static void count_promotions(enum log_level level, const char *text)
{
    (void)level;
    n_promotions += strstr(text, "promoting it to a voter") != nullptr;
}

TEST(automatic_promotion_is_logged_once)
{
    const struct members *ms = applier_member_set(node_of(leader)->applier);

    logger_set_sink(&(struct log_sink){.write = count_promotions});
    ms->list[learner - 1].auto_promote = true;
    three_nodes_pass_ms(w, 2 * REPORT_MS);
    ck_assert(!ms->list[learner - 1].is_learner);
    ck_assert_uint_eq(n_promotions, 1);
}

int main(void)
{
    return suite_run(set_up, tear_down);
}
