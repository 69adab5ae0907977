/*
 * test_log_lines.c - what the members log about a change of the leader, a pause
 * and a lost lock. The lines of all three members go into one text.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/node/internal.h"
#include "server/node/recovery.h"
#include "server/node/transfer.h"
#include "server/state/members.h"
#include "tests/server/fixture/three_nodes.h"
#include "tests/suite.h"

static struct three_nodes *w;
static raft_id leader, follower, third;
static struct arena arena;
static char lines[100000];
static uint64_t cpu_ms;

static void keep_line(enum log_level level, const char *text)
{
    size_t size = strlen(lines);

    snprintf(lines + size, sizeof(lines) - size, "%s %s\n",
             level == LOG_INFO ? "info" : "warn", text);
}

static struct node *node_of(raft_id id)
{
    return w->members[id - 1].node;
}

static void find_roles(void)
{
    leader = three_nodes_elect(w);
    follower = three_nodes_follower_of(leader);
    third = three_nodes_other_follower_of(leader);
    three_nodes_pass_ms(w, 200);
}

static void setup(void)
{
    arena_init(&arena);
    w = three_nodes_new();
    find_roles();
    logger_set_sink(&(struct log_sink){.write = keep_line});
}

static void teardown(void)
{
    three_nodes_free(w);
    arena_release(&arena);
}

static const char *label(raft_id id)
{
    return arena_printf(
        &arena, "%s",
        members_label(applier_member_set(w->members[0].applier), id).text);
}

static size_t count(const char *text)
{
    size_t n = 0;

    for (const char *at = lines; (at = strstr(at, text)) != nullptr; at++) {
        n++;
    }
    return n;
}

#define assert_count(n, ...)                                                   \
    do {                                                                       \
        const char *text_ = arena_printf(&arena, __VA_ARGS__);                 \
        ck_assert_msg(count(text_) == (n), "%zu times \"%s\" in:\n%.1500s",    \
                      count(text_), text_, lines);                             \
    } while (0)

/* ---- followers ----------------------------------------------------------- */

TEST(healthy_cluster_logs_nothing)
{
    three_nodes_pass_ms_under_load(w, 30000);
    ck_assert_str_eq(lines, "");
}

/* One of them loses its leader to the vote request of the other. */
TEST(both_followers_of_a_hung_leader_log_its_idle_time)
{
    w->members[leader - 1].stopped = true;
    three_nodes_pass_ms(w, 1000);
    assert_count(2, "warn no leader in term");
    assert_count(2, ": leader %s has been unresponsive for ", label(leader));
    assert_count(2, " ms (the timeout is 300 ms)\n");
    ck_assert_uint_ge(strtoul(strstr(lines, " for ") + 5, nullptr, 10), 300);
    ck_assert_uint_le(strtoul(strstr(lines, " for ") + 5, nullptr, 10), 450);
}

TEST(learner_logs_why_it_has_forgotten_its_leader)
{
    three_nodes_make_learner(w, follower);
    three_nodes_isolate(w, follower, true);
    three_nodes_pass_ms(w, 1000);
    assert_count(1, ": leader %s has been unresponsive for ", label(leader));
}

TEST(followers_of_a_crashed_leader_log_the_end_of_its_connection)
{
    three_nodes_isolate(w, leader, true);
    node_link_lost(node_of(follower), leader);
    node_link_lost(node_of(third), leader);
    three_nodes_pass_ms(w, 500);
    assert_count(2, ": the connection to leader %s has ended\n", label(leader));
}

/* The leader's next heartbeat ends the suspicion. */
TEST(old_suspicion_does_not_explain_a_later_transfer)
{
    node_link_lost(node_of(third), leader);
    ck_assert_int_eq(three_nodes_put_at(w, leader), ST_OK);
    ck_assert_int_eq(node_move_leader(node_of(leader), follower), RAFT_OK);
    three_nodes_pass_ms(w, 500);
    assert_count(0, "connection");
    assert_count(1, ": %s has a higher term\n", label(follower));
}

/* ---- leaders ------------------------------------------------------------- */

TEST(both_ends_of_a_transfer_log_it_without_a_warning)
{
    raft_term term = raft_current_term(node_raft(node_of(leader)));

    ck_assert_int_eq(node_move_leader(node_of(leader), follower), RAFT_OK);
    three_nodes_pass_ms(w, 500);
    assert_count(1,
                 "info no leader in term %" PRIu64
                 ": leader %s is handing over to this member\n",
                 term, label(leader));
    assert_count(0, "warn");
    assert_count(1,
                 "info no longer leader in term %" PRIu64
                 ": this member was handing over to %s\n",
                 term, label(follower));
}

TEST(leader_with_a_stalled_disk_gives_that_reason_only_for_that_transfer)
{
    raft_id stalled = leader;
    struct fake_write put;

    w->members[stalled - 1].disk_hangs = true;
    three_nodes_start_put(w, follower, &put, "k", "v");
    three_nodes_pass_ms(w, 8000);
    assert_count(1, ", because its disk is stalled\n");

    w->members[stalled - 1].disk_hangs = false;
    find_roles();
    ck_assert_int_eq(node_move_leader(node_of(leader), stalled), RAFT_OK);
    three_nodes_pass_ms(w, 500);
    ck_assert_int_eq(node_move_leader(node_of(stalled), leader), RAFT_OK);
    three_nodes_pass_ms(w, 500);
    assert_count(3, "this member was handing over to");
    assert_count(1, "because");
}

TEST(demoted_leader_logs_that_it_is_no_longer_a_voter)
{
    three_nodes_make_learner(w, leader);
    three_nodes_pass_ms(w, 2000);
    assert_count(1, ": this member was removed, or is no longer a voter\n");
}

TEST(leader_that_learns_of_two_successors_at_once_logs_its_step_down)
{
    raft_id next;

    w->members[leader - 1].stopped = true;
    three_nodes_pass_ms(w, 1000);
    next = raft_leader(node_raft(node_of(follower)));
    ck_assert_int_eq(
        node_move_leader(node_of(next), next == third ? follower : third),
        RAFT_OK);
    three_nodes_pass_ms(w, 500);
    lines[0] = '\0';
    w->members[leader - 1].stopped = false;
    three_nodes_settle(w);
    assert_count(1, "warn no longer leader in term");
}

TEST(isolated_leader_names_the_voters_that_do_not_respond)
{
    three_nodes_isolate(w, leader, true);
    three_nodes_pass_ms(w, 1500);
    assert_count(1, ": this member has lost its quorum; ");
    assert_count(1, "; %s has not responded for at least 1000 ms",
                 label(follower));
    assert_count(1, "; %s has not responded for at least 1000 ms",
                 label(third));
    assert_count(2, "has not responded");
}

/* The leader knows only that the timeout has passed. */
TEST(idle_time_of_a_voter_that_failed_long_ago_is_given_as_a_lower_bound)
{
    three_nodes_isolate(w, follower, true);
    three_nodes_pass_ms(w, 10000);
    three_nodes_isolate(w, third, true);
    three_nodes_pass_ms(w, 1500);
    assert_count(1, "; %s has not responded for at least 1000 ms",
                 label(follower));
}

TEST(leader_without_a_quorum_does_not_blame_a_learner)
{
    three_nodes_make_learner(w, third);
    three_nodes_isolate(w, leader, true);
    three_nodes_pass_ms(w, 1500);
    assert_count(1, "quorum; %s has not responded for at least 1000 ms\n",
                 label(follower));
}

/* ---- disks --------------------------------------------------------------- */

TEST(duration_of_a_disk_stall_is_given_as_a_lower_bound)
{
    struct fake_write put;

    node_check_disk(node_of(follower), (struct stall){1000, "state"});
    assert_count(1, "state thread has made no progress for at least 5000 ms");

    w->members[third - 1].disk_hangs = true;
    three_nodes_start_put(w, leader, &put, "k", "v");
    three_nodes_pass_ms(w, 20000);
    node_check_disk(node_of(third), (struct stall){});
    assert_count(1, "log write has been pending for at least 5000 ms");
}

/* ---- pauses -------------------------------------------------------------- */

static const struct {
    const char *why;
    bool is_leader;
    unsigned gap_ms; /* between two ticks */
    const char *line;
} pauses[] = {
    {"two heartbeat intervals", true, 200, nullptr},
    {"more than that", true, 250,
     "warn slow leader: its event loop was delayed for 250 ms"},
    {"it steps down one tick before the end of the gap", true, 3000,
     "warn slow leader: its event loop was delayed for 2950 ms"},
    {"half an election timeout", false, 500, nullptr},
    {"more than that", false, 550,
     "warn slow member: its event loop was delayed for 550 ms"},
};

/* The member reads its messages before its next tick. */
static void pause_member(raft_id id, unsigned gap_ms)
{
    w->members[id - 1].stopped = true;
    three_nodes_pass_ms(w, gap_ms - 50);
    w->members[id - 1].stopped = false;
    three_nodes_settle(w);
    three_nodes_pass_ms(w, 1000);
}

TEST(pause_is_logged_if_it_is_too_long_for_the_role,
     .runs = ARRAY_LENGTH(pauses))
{
    pause_member(pauses[_i].is_leader ? leader : follower, pauses[_i].gap_ms);
    assert_count(pauses[_i].line != nullptr, "slow ");
    if (pauses[_i].line != nullptr) {
        assert_count(1, "%s, and used 0 ms of CPU time: the process was paused",
                     pauses[_i].line);
    }
}

TEST(pause_just_after_a_step_down_is_not_that_of_a_leader)
{
    ck_assert_int_eq(node_move_leader(node_of(leader), follower), RAFT_OK);
    three_nodes_settle(w);
    pause_member(leader, 1000);
    assert_count(1, "slow member");
}

static uint64_t read_cpu_ms(void *context)
{
    (void)context;
    return cpu_ms;
}

TEST(member_that_used_its_time_is_busy_and_not_paused)
{
    node_of(follower)->env.cpu_ms = read_cpu_ms;
    cpu_ms = 5000;
    three_nodes_pass_ms(w, 50);
    cpu_ms += 600;
    pause_member(follower, 1000);
    assert_count(1,
                 "1000 ms, and used 600 ms of CPU time: the member was busy");
}

/* ---- locks --------------------------------------------------------------- */

/* Puts a lock key with a new lease, and returns its token. */
static int64_t enqueue(const char *name, int64_t lease, int64_t ttl_s,
                       const char *value)
{
    const char *key = arena_printf(&arena, "%s/%" PRIx64, name, lease);
    struct fake_write grant;

    three_nodes_start_grant(w, leader, &grant, lease, ttl_s);
    three_nodes_settle(w);
    ck_assert_int_eq(
        three_nodes_apply(w, leader,
                          PUT_COMMAND(.key = text_bytes(key), .lease = lease,
                                      .value = text_bytes(value))),
        ST_OK);
    return kv_revision(applier_kv(w->members[leader - 1].applier));
}

static void release(const char *key, int64_t token, const char *last_value)
{
    Pawl__Command__V1__LockRelease rq = PAWL__COMMAND__V1__LOCK_RELEASE__INIT;

    rq.key = text_bytes(key);
    rq.token = token;
    rq.last_value = text_bytes(last_value);
    ck_assert_int_eq(three_nodes_apply(
                         w, follower, COMMAND(LOCK_RELEASE, lock_release, &rq)),
                     ST_OK);
}

static void renew(int64_t lease)
{
    struct fake_renewal renewal;

    three_nodes_start_renew(w, follower, &renewal, lease);
    three_nodes_settle(w);
    ck_assert_int_gt(renewal.ttl_s, 0);
}

#define OWNED_BY "pawl-lock: exclusive\n"

TEST(expiry_of_a_holder_is_logged_once_and_not_again_after_a_restart)
{
    int64_t token = enqueue("job", 0xa, 5, OWNED_BY "ann");

    three_nodes_pass_ms(w, 500);
    renew(0xa);
    three_nodes_pass_ms(w, 6000);
    assert_count(
        1,
        "warn lock \"job\" was lost by its holder (token %" PRId64
        ", owner \"ann\", lease a, TTL 5 s, last renewed 5000 ms ago): "
        "the lease has expired\n",
        token);
    for (raft_id id = 1; id <= THREE_NODES; id++) {
        three_nodes_restart(w, id);
    }
    find_roles();
    ck_assert(!three_nodes_has_lease(w, leader, 0xa));
    assert_count(1, "was lost");
}

TEST(new_leader_does_not_guess_the_last_renewal)
{
    enqueue("job", 0xa, 5, "");
    ck_assert_int_eq(node_move_leader(node_of(leader), follower), RAFT_OK);
    three_nodes_pass_ms(w, 8000);
    assert_count(1, "owner \"\", lease a, TTL 5 s, last renewal unknown)");
}

TEST(deposed_leader_logs_no_expiry_that_never_commits)
{
    raft_id old = leader;
    struct fake_renewal renewal;

    enqueue("job", 0xa, 5, "");
    w->members[old - 1].stopped = true;
    for (int i = 0; i < 8; i++) {
        three_nodes_pass_ms(w, 1000);
        three_nodes_start_renew(w, follower, &renewal, 0xa);
        three_nodes_pass_ms(w, 100);
    }
    w->members[old - 1].stopped = false;
    node_tick(node_of(old));
    three_nodes_pass_ms(w, 1000);
    ck_assert(three_nodes_has_lease(w, old, 0xa));
    assert_count(0, "was lost");
}

TEST(broken_lock_is_logged_with_its_owner_and_the_reason)
{
    int64_t token = enqueue("job", 0xa, 3600, OWNED_BY "ann");

    three_nodes_pass_ms(w, 700);
    release("job/a", token, "pawl-lock: broken by root: it hangs");
    assert_count(1, "owner \"ann\", lease a, TTL 3600 s, last renewed ");
    assert_count(1, " ms ago): it was \"broken by root: it hangs\"\n");
}

TEST(nothing_else_that_ends_a_key_or_a_lease_is_logged)
{
    Pawl__Command__V1__LeaseRevoke revoke =
        PAWL__COMMAND__V1__LEASE_REVOKE__INIT;

    release("released/1", enqueue("released", 1, 3600, ""), "");

    enqueue("revoked", 2, 3600, "");
    revoke.id = 2;
    three_nodes_apply(w, leader, COMMAND(LEASE_REVOKE, lease_revoke, &revoke));

    enqueue("queue", 3, 3600, "");
    enqueue("queue", 4, 2, ""); /* a waiter whose lease expires */
    release("queue/5", enqueue("queue", 5, 3600, ""), "pawl-lock: broken by x");
    three_nodes_apply(w, leader,
                      PUT_COMMAND(.key = text_bytes("k"), .lease = 4));
    three_nodes_pass_ms(w, 3000);
    ck_assert(!three_nodes_has_lease(w, leader, 4));
    ck_assert_str_eq(lines, "");
}

TEST(client_cannot_forge_a_line_or_put_a_value_into_the_log)
{
    const char *name = arena_printf(&arena, "a\"\nwarn b%0100d", 0);

    enqueue(name, 1, 2, OWNED_BY "\x1b[2J");
    enqueue("election", 2, 2, "SECRET");
    three_nodes_pass_ms(w, 3000);
    assert_count(2, "\n");
    assert_count(1, "lock \"a\\x22\\x0awarn b%055d...\" was lost", 0);
    assert_count(1, "owner \"\\x1b[2J\"");
    assert_count(0, "SECRET");
}

/* Their lease is revoked in several steps. */
TEST(five_thousand_lost_locks_give_five_lines_and_a_count)
{
    enqueue("job0", 0xa, 2, "");
    for (int i = 1; i < 5000; i++) {
        const char *key = arena_printf(&arena, "job%d/a", i);

        three_nodes_apply(w, leader,
                          PUT_COMMAND(.key = text_bytes(key), .lease = 0xa));
    }
    three_nodes_pass_ms(w, 3000);
    assert_count(5, "\n");
    node_flush_warnings(node_of(leader), w->now_ms + 10000);
    assert_count(6, "\n");
    assert_count(1, "suppressed 4995 similar warning(s), such as: lock \"job");
}

static void break_lock(const char *name, int64_t lease)
{
    release(arena_printf(&arena, "%s/%" PRIx64, name, lease),
            enqueue(name, lease, 3600, ""), "pawl-lock: broken by root");
}

TEST(expiries_and_breaks_have_separate_rate_limits)
{
    for (int i = 1; i <= 7; i++) {
        enqueue(arena_printf(&arena, "job%d", i), i, 2, "");
    }
    three_nodes_pass_ms(w, 3000);
    for (int i = 11; i <= 16; i++) {
        break_lock(arena_printf(&arena, "job%d", i), i);
    }
    assert_count(5, "the lease has expired");
    assert_count(5, "broken by root");
    node_flush_warnings(node_of(leader), w->now_ms + 10000);
    assert_count(1, "suppressed 2 similar warning(s), such as: lock \"job");
    assert_count(1, "suppressed 1 similar warning(s), such as: lock \"job16");
}

int main(void)
{
    return suite_run(setup, teardown);
}
