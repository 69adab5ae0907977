/* test_recovery.c - a member without a state, and a disk that stalls. */
#include "server/node/recovery.h"

#include "server/node/internal.h"
#include "tests/server/fixture/fake_node.h"

static struct fake_node nodes[3];
static char asked[16]; /* the receivers of the requests, as digits */
static raft_id receiver, delegated_to;

static void forward(void *from, raft_id to, const Pawl__Peer__V1__Forward *item)
{
    node_on_forward(nodes[to - 1].node, ((struct fake_node *)from)->id, item);
}

static void reply(void *from, raft_id to,
                  const Pawl__Peer__V1__ForwardResult *item)
{
    (void)from;
    node_on_forward_result(nodes[to - 1].node, item);
}

/* Only the fourth and the seventh request are accepted. */
static bool on_request(void *node, raft_id to, raft_index from)
{
    ck_assert_uint_eq(from, 1);
    asked[strlen(asked)] = (char)('0' + ((struct fake_node *)node)->id);
    receiver = to;
    return strlen(asked) == 4 || strlen(asked) == 7;
}

static void on_delegated(void *node, raft_id to, raft_index installed)
{
    (void)node;
    (void)installed;
    delegated_to = to;
}

/* Member 1 has compacted entry 1, and the others do not know its commit. */
static void setup(void)
{
    for (struct fake_node *f = nodes; f < nodes + 3; f++) {
        struct raft_configuration c;
        struct raft_start log;

        fake_node_init(f, (raft_id)(f - nodes) + 1);
        f->env.forward = forward;
        f->env.forward_reply = reply;
        f->env.snapshot_requested = on_request;
        f->env.snapshot_delegated = on_delegated;
        log = fake_node_first_log(&f->arena, nullptr, 3);
        ck_assert(raft_configuration_decode(&c, log.entries->data,
                                            log.entries->size));
        log.hard_state.commit = 0;
        if (f == nodes) {
            log = (struct raft_start){{1, 0, 1}, 1, 1, .configuration = &c};
        }
        fake_node_start(f, &log);
        raft_configuration_release(&c);
    }
}

static void teardown(void)
{
    for (size_t i = 0; i < 3; i++) {
        fake_node_release(&nodes[i]);
    }
}

TEST(F2_member_without_a_state_asks_the_others_until_one_sends_a_snapshot)
{
    struct node *n = nodes[0].node;

    ck_assert(node_is_recovering(n) && node_cannot_apply(n));
    /* A transfer runs for 2 s and fails. The requests begin 4 s later. */
    for (; nodes[0].now_ms < 11500; nodes[0].now_ms += 50) {
        node_expect_snapshot(n, nodes[0].now_ms < 2000 ? 1 : 0);
        node_recovery_tick(n, nodes[0].now_ms);
    }
    node_delegate_snapshot(nodes[1].node, 3, 0); /* it needs no snapshot */
    ck_assert_str_eq(asked, "232332");
    ck_assert(receiver == 1 && delegated_to == 0);
    ck_assert_uint_eq(raft_commit_index(node_raft(nodes[2].node)), 1);
    node_delegate_snapshot(nodes[0].node, 3, 2);
    ck_assert(receiver == 2 && delegated_to == 2);
}

TEST(F8_stalled_job_or_lost_files_stop_raft_but_only_the_job_is_a_stall,
     .runs = 4)
{
    struct node *n = nodes[1].node;
    bool job_hangs = (_i & 1) != 0;

    if (_i >= 2) {
        node_set_files_lost(n);
    }
    node_check_disk(n, (struct stall){job_hangs ? 1000 : 1, "state"});
    ck_assert(raft_disk_is_stalled(node_raft(n)) == (_i > 0));
    ck_assert(node_disk_is_stalled(n) == job_hangs);
    n->config.disk_stall_timeouts = 0; /* no limit */
    node_check_disk(n, (struct stall){1000, "state"});
    ck_assert(!node_disk_is_stalled(n));
}

TEST(F3_recovery_ends_with_an_entry_of_the_term_of_the_abstention)
{
    struct node *n = nodes[1].node;

    n->abstain_term = applier_term(nodes[1].applier) + 1;
    ck_assert(node_is_recovering(n));
    n->abstain_term--;
    ck_assert(!node_is_recovering(n) && !node_cannot_apply(n));
}

int main(void)
{
    return suite_run(setup, teardown);
}
