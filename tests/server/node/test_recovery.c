/* test_recovery.c - a member without a state, and a disk that stalls. */
#include "server/node/recovery.h"

#include "tests/server/fixture/fake_node.h"

static struct fake_node nodes[3];
static unsigned n_requests[3];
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

/* Only member 3 can send a snapshot. */
static bool on_request(void *node, raft_id to, raft_index from)
{
    ck_assert_uint_eq(from, 1);
    n_requests[(struct fake_node *)node - nodes]++;
    receiver = to;
    return node == &nodes[2];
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
        log = fake_node_first_log(&f->arena, NULL, 3);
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
    ck_assert(node_is_recovering(nodes[0].node));
    for (; n_requests[2] < 3; nodes[0].now_ms += 50) {
        ck_assert_uint_lt(nodes[0].now_ms, 10000);
        node_recovery_tick(nodes[0].node, nodes[0].now_ms);
    }
    ck_assert(n_requests[1] == 1 && receiver == 1 && delegated_to == 0);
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
}

int main(void)
{
    return suite_run(setup, teardown);
}
