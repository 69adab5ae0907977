/*
 * test_snapshot.c - a node that installs a snapshot; and how far the log is
 * compacted.
 *
 */
#include "server/node/apply.h"
#include "server/node/state.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

/* Returns a copy of a member's state, as if it were loaded from a snapshot. */
static struct applier *state_of(const struct three_nodes *w, raft_id at)
{
    struct raft *r = node_raft(w->members[at - 1].node);
    struct applier *a = applier_new();
    struct arena arena;
    struct apply_result out;

    arena_init(&arena);
    for (raft_index i = 1; i <= raft_last_applied(r); i++) {
        applier_apply(a, raft_entry_at(r, i), &arena, &out);
    }
    arena_release(&arena);
    return a;
}

static void install(struct three_nodes *w, raft_id from, raft_id to)
{
    struct raft *r = node_raft(w->members[from - 1].node);
    struct node *n = w->members[to - 1].node;
    struct applier *loaded = state_of(w, from);
    struct raft_snapshot s = {.index = applier_index(loaded),
                              .term = applier_term(loaded),
                              .checksum = applier_checksum(loaded)};

    s.configuration = *raft_configuration_at(r, s.index);
    ck_assert_int_eq(node_restore_begin(n, &s), RAFT_OK);
    node_restore_end(n, true, loaded);
    ck_assert_uint_eq(applier_index(w->members[to - 1].applier), s.index);
    applier_free(loaded);
}

static int everything_changed;

static void note_everything(void *context, const struct kv_change *changes,
                            size_t n)
{
    (void)context;
    (void)changes;
    everything_changed += n == 0;
}

static void count_call(void *context)
{
    ++*(int *)context;
}

/* The other members apply a member's write, and it gets the result only in a
 * snapshot. An entry of a newer term then does not prove that the write was
 * lost. If it were proposed again, it would be applied twice. */
TEST(D10_write_that_a_snapshot_contains_is_not_retried)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader, requester, other;
    struct fake_write put;
    struct fake_read read;
    int n_checks = 0;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    other = three_nodes_other_follower_of(leader);
    everything_changed = 0;
    node_on_permissions(w->members[requester - 1].node, count_call, &n_checks);
    node_listen(w->members[requester - 1].node, note_everything, nullptr);
    w->disconnected[leader][requester] = w->disconnected[other][requester] =
        true;
    three_nodes_start_put(w, requester, &put, "k", "v");
    three_nodes_settle(w);
    ck_assert_int_eq(three_nodes_version_of(w, leader, "k"), 1);
    ck_assert_int_eq(put.done, 0);
    w->members[requester - 1].lists = 0;
    install(w, leader, requester);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 1);
    ck_assert_int_eq(everything_changed, 1);
    ck_assert_uint_eq(w->members[requester - 1].lists, 1);
    ck_assert_int_eq(n_checks, 1); /* the snapshot may revoke permissions */
    three_nodes_isolate(w, leader,
                        true); /* a newer term, at the requester as well */
    w->disconnected[other][requester] = false;
    three_nodes_pass_ms(w, 5000);
    ck_assert_uint_ne(three_nodes_leader_of(w, requester), 0);
    three_nodes_start_read(w, requester, &read);
    three_nodes_pass_ms(w, 5000);
    ck_assert_int_eq(read.st, ST_OK);
    ck_assert_int_eq(three_nodes_version_of(w, requester, "k"), 1);
    ck_assert_int_eq(three_nodes_version_of(w, other, "k"), 1);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_TIMEOUT);
    node_unlisten(w->members[requester - 1].node, note_everything, nullptr);
    three_nodes_free(w);
}

static void put_many(struct three_nodes *w, int n)
{
    for (int i = 1; i <= n; i++) {
        ck_assert_int_eq(three_nodes_put_at(w, 1), ST_OK);
        if (i % 10 == 0) {
            three_nodes_pass_ms(w, 50);
        }
    }
    three_nodes_pass_ms(w, 2500); /* state.db has it all */
}

/* The write is rejected, so that its client can try another member at once. */
static void assert_write_is_rejected(struct three_nodes *w, raft_id at)
{
    struct fake_write put;

    three_nodes_start_put(w, at, &put, "refused", "v");
    three_nodes_settle(w);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_NOT_CAUGHT_UP);
    ck_assert_int_eq(
        three_nodes_version_of(w, three_nodes_leader_of(w, at), "refused"), 0);
}

/* A member's own write is accepted. An example is the removal of a waiter whose
 * client is gone. */
static void assert_own_write_is_accepted(struct three_nodes *w, raft_id at)
{
    Pawl__Command__V1__Command *cmd = GRANT_COMMAND(.id = 7, .ttl = 60);
    struct fake_write own = {.proposal.done = fake_write_done};
    struct node *n = w->members[at - 1].node;

    cmd->by_member = true;
    arena_init(&own.arena);
    node_propose(n, &own.proposal, cmd, &own.arena, true);
    three_nodes_settle(w);
    ck_assert(three_nodes_has_lease(w, three_nodes_leader_of(w, at), 7));
    node_cancel_proposal(n, &own.proposal);
    arena_release(&own.arena);
}

TEST(leader_rejects_writes_of_a_member_that_needs_a_snapshot)
{
    struct three_nodes *w;

    three_nodes_log_keep_entries = 5;
    three_nodes_has_snapshots = true;
    w = three_nodes_new();
    three_nodes_isolate(w, 3, true);
    three_nodes_pass_ms(w, 5000);
    put_many(w, 50);
    three_nodes_isolate(w, 3, false);
    three_nodes_pass_ms(w, 1000);
    assert_write_is_rejected(w, 3);
    assert_own_write_is_accepted(w, 3);
    three_nodes_free(w);
    three_nodes_has_snapshots = false;
    three_nodes_log_keep_entries = 5000;
}

/* Initial members that start later copy the bootstrap entry from the log. */
TEST(F6_bootstrap_entry_is_compacted_only_after_an_election)
{
    struct three_nodes *w;

    three_nodes_log_keep_entries = 0;
    three_nodes_has_snapshots = true;
    w = three_nodes_new();
    three_nodes_isolate(w, 3, true);
    three_nodes_pass_ms(w, 5000);
    ck_assert_uint_eq(w->members[2].persisted, 1);
    ck_assert_uint_eq(w->members[2].compacted_to, 0);
    ck_assert_uint_gt(w->members[0].compacted_to, 1);
    three_nodes_free(w);
    three_nodes_has_snapshots = false;
    three_nodes_log_keep_entries = 5000;
}

TEST(member_rejects_requests_while_its_disk_hangs)
{
    struct three_nodes *w = three_nodes_new();
    struct fake_read read;
    raft_id leader, slow;

    leader = three_nodes_elect(w);
    slow = three_nodes_follower_of(leader);
    three_nodes_block_apply(w, slow);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    three_nodes_pass_ms(w, 5100);
    assert_write_is_rejected(w, slow);
    assert_own_write_is_accepted(w, slow);
    three_nodes_start_read(w, slow, &read);
    three_nodes_settle(w);
    three_nodes_pass_tick(w);
    ck_assert_int_eq(read.st, ST_NOT_CAUGHT_UP);
    w->members[slow - 1].disk_hangs = false;
    three_nodes_settle(w);
    ck_assert_int_eq(three_nodes_put_at(w, slow), ST_OK);
    three_nodes_free(w);
}

/* The receiver of a snapshot needs the entries after it. But the leader must
 * not keep so many that its memory fills. */
TEST(D1_log_is_kept_for_a_snapshot_transfer_up_to_a_limit)
{
    struct three_nodes *w;
    struct fake_node *sender;
    raft_index held;

    three_nodes_log_keep_entries = 5;
    w = three_nodes_new();
    three_nodes_elect(w);
    sender = &w->members[three_nodes_leader_of(w, 1) - 1];
    put_many(w, 50);
    held = sender->reported_persisted;
    node_retain_log(sender->node, held);
    put_many(w, 100);
    ck_assert_uint_le(sender->compacted_to, held);
    ck_assert_uint_gt(w->members[sender->id % THREE_NODES].compacted_to, held);
    put_many(w, 10200); /* ten tails and ten thousand are enough */
    ck_assert_uint_gt(sender->compacted_to, held);
    ck_assert_uint_lt(sender->compacted_to, sender->reported_persisted - 10000);
    held = sender->compacted_to;
    node_retain_log(sender->node, 0);
    put_many(w, 10);
    ck_assert_uint_gt(sender->compacted_to, held + 10000);
    three_nodes_free(w);
}

/* Otherwise a few thousand large values would fill the memory. */
TEST(D1_log_is_compacted_by_its_size_too)
{
    struct three_nodes *w;
    struct fake_node *sender;

    three_nodes_log_keep_bytes = 1000;
    w = three_nodes_new();
    three_nodes_elect(w);
    sender = &w->members[three_nodes_leader_of(w, 1) - 1];
    put_many(w, 200);
    ck_assert_uint_gt(sender->compacted_to, 100);
    node_retain_log(sender->node, sender->compacted_to);
    put_many(w, 1000); /* ten tails are enough */
    ck_assert_uint_gt(sender->compacted_to, 500);
    three_nodes_free(w);
    three_nodes_log_keep_bytes = 1 << 20;
}

/* The write has no deadline, so only the snapshot can end it. */
TEST(D10_write_without_a_deadline_is_completed_after_a_snapshot)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader, requester;
    struct fake_write put;

    leader = three_nodes_elect(w);
    requester = three_nodes_follower_of(leader);
    three_nodes_isolate(w, requester, true);
    /* It sends, but receives nothing. */
    w->disconnected[requester][leader] = false;
    three_nodes_put_without_deadline(w, requester, &put);
    three_nodes_settle(w);
    ck_assert_int_eq(three_nodes_version_of(w, leader, "k"), 1);
    ck_assert_int_eq(put.done, 0);
    install(w, leader, requester);
    ck_assert_int_eq(put.done, 1);
    ck_assert_int_eq(put.st, ST_TIMEOUT);
    three_nodes_free(w);
}

/* While state.db is replaced, no change is written to it and no entry is
 * applied (A11). If the replacement fails, the member continues with its old
 * state. */
TEST(D6_nothing_is_applied_while_a_snapshot_is_installed)
{
    struct three_nodes *w = three_nodes_new();
    raft_id leader, lagging;
    struct raft_snapshot s;
    struct fake_write taken, waiting, put;
    struct node *n;

    leader = three_nodes_elect(w);
    lagging = three_nodes_follower_of(leader);
    n = w->members[lagging - 1].node;
    w->members[lagging - 1].state_hangs = true; /* so that something waits */
    three_nodes_start_put(w, leader, &taken, "a", "v");
    three_nodes_pass_ms(w, 1000);
    three_nodes_start_put(w, leader, &waiting, "b", "v");
    three_nodes_pass_ms(w, 1000);
    ck_assert(applier_has_changes(w->members[lagging - 1].applier));
    three_nodes_isolate(w, lagging, true);
    three_nodes_start_put(w, leader, &put, "k", "v");
    three_nodes_settle(w);
    s = (struct raft_snapshot){
        .index = applier_index(w->members[leader - 1].applier),
        .term = applier_term(w->members[leader - 1].applier),
        .checksum = applier_checksum(w->members[leader - 1].applier)};
    s.configuration =
        *raft_configuration_at(node_raft(w->members[leader - 1].node), s.index);
    ck_assert_int_eq(node_restore_begin(n, &s), RAFT_OK);
    three_nodes_isolate(w, lagging, false);
    w->members[lagging - 1].persisted = 0;
    three_nodes_pass_ms(w, 3000);
    ck_assert_int_eq(three_nodes_version_of(w, lagging, "k"), 0);
    node_flush_state(n);
    ck_assert_uint_eq(w->members[lagging - 1].persisted, 0);
    node_restore_end(n, false, nullptr);
    three_nodes_pass_ms(w, 1000);
    ck_assert_int_eq(three_nodes_version_of(w, lagging, "k"), 1);
    three_nodes_free(w);
}

/* The log keeps all entries that state.db does not have yet, and a tail before
 * them. */
TEST(D1_log_is_compacted_only_up_to_the_index_that_state_db_has_synced)
{
    struct three_nodes *w;

    three_nodes_log_keep_entries = 10;
    w = three_nodes_new();
    three_nodes_elect(w);
    for (size_t i = 0; i < THREE_NODES; i++) {
        w->members[i].state_hangs = true;
    }
    for (int i = 0; i < 100; i++) {
        struct fake_write put;

        three_nodes_start_put(w, 1, &put, "k", "v");
        three_nodes_pass_ms(w, 50);
        ck_assert_int_eq(put.st, ST_OK);
    }
    for (size_t i = 0; i < THREE_NODES; i++) {
        ck_assert_uint_eq(w->members[i].compacted_to, 0);
        w->members[i].state_hangs = false;
    }
    three_nodes_pass_ms(w, 2000);
    for (size_t i = 0; i < THREE_NODES; i++) {
        ck_assert_uint_gt(w->members[i].compacted_to, 50);
    }
    three_nodes_free(w);
    three_nodes_log_keep_entries = 5000;
}

TEST(D1_log_of_large_entries_is_shorter_on_disk_than_in_memory)
{
    static char value[500001];
    struct three_nodes *w;

    three_nodes_has_snapshots = true;
    three_nodes_log_keep_bytes = 24 << 20;
    w = three_nodes_new();
    three_nodes_elect(w);
    w->members[0].checkpointed = 100;
    w->members[1].checkpointed = 9;
    memset(value, 'v', sizeof(value) - 1);
    for (int i = 0; i < 30; i++) {
        struct fake_write put;

        three_nodes_start_put(w, 1, &put, "k", value);
        three_nodes_pass_ms(w, 600);
        ck_assert_int_eq(put.st, ST_OK);
    }
    ck_assert_uint_gt(w->members[0].compacted_to, 10);
    ck_assert_uint_le(w->members[1].compacted_to, 9);
    ck_assert_uint_eq(raft_first_index(node_raft(w->members[0].node)), 1);
    three_nodes_free(w);
    three_nodes_has_snapshots = false;
    three_nodes_log_keep_bytes = 1 << 20;
}

TEST(D9_log_is_not_compacted_beyond_the_last_checkpoint_of_the_state)
{
    struct three_nodes *w;
    struct fake_node *f;

    three_nodes_log_keep_entries = 10;
    w = three_nodes_new();
    f = &w->members[0];
    three_nodes_elect(w);
    put_many(w, 60);
    ck_assert_uint_gt(f->compacted_to, 30);
    f->checkpoints_fail = true;
    put_many(w, 60);
    ck_assert_uint_le(f->compacted_to, f->checkpointed);
    f->checkpoints_fail = false;
    put_many(w, 1);
    ck_assert_uint_gt(f->compacted_to, 100);
    three_nodes_free(w);
    three_nodes_log_keep_entries = 5000;
}

/* Entries that change nothing are in the log too. They can only be removed
 * after state.db has recorded their index. */
TEST(D1_log_of_entries_without_changes_is_compacted)
{
    struct three_nodes *w;

    three_nodes_log_keep_entries = 10;
    w = three_nodes_new();
    three_nodes_elect(w);
    for (int i = 0; i < 100; i++) {
        struct fake_write rejected;

        /* Every grant except the first one is rejected. */
        three_nodes_start_grant(w, 1, &rejected, 7, 10);
        three_nodes_pass_ms(w, 50);
        ck_assert_int_eq(rejected.done, 1);
    }
    three_nodes_pass_ms(w, 2000);
    for (size_t i = 0; i < THREE_NODES; i++) {
        ck_assert_uint_gt(w->members[i].compacted_to, 50);
    }
    three_nodes_free(w);
    three_nodes_log_keep_entries = 5000;
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
