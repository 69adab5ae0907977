/*
 * test_lease.c - reads from a lease: when they are served, when not, and how
 * long a new leader waits for old leases (E4).
 */
#include "tests/raft/single.h"

#include <signal.h>

#include "tests/suite.h"

enum { LEASE = 20, DEFERRAL = 20 + 2 + 1 }; /* 10 % of drift, rounded up */

static struct single s;

static void begin(unsigned lease_ticks)
{
    struct raft_config config;

    raft_config_defaults(&config);
    config.lease_ticks = lease_ticks;
    single_begin(&s, &(struct cluster_options){.n_voters = 3,
                                               .seed = 3,
                                               .no_check_quorum = true,
                                               .config = &config});
}

static void setup(void)
{
    begin(LEASE);
}

static void teardown(void)
{
    single_end(&s);
}

static void pass(unsigned ticks)
{
    cluster_clock(s.cluster, 1, ticks);
    single_work(&s);
}

/*
 * Elect the server. Its no-op is then on its own disk and on that of member 2.
 */
static void win(void)
{
    while (raft_role(s.raft) == RAFT_FOLLOWER) {
        single_tick(&s, 1);
    }
    single_sync(&s);
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 2,
                                                .term = 2});
    single_sync(&s);
    (void)single_step(
        &s, (struct raft_message){
                .type = RAFT_REQUEST_VOTE_RESPONSE, .from = 2, .term = 2});
    ck_assert_int_eq(raft_role(s.raft), RAFT_LEADER);
    single_sync(&s);
    single_acknowledge(&s, 2, raft_last_index(s.raft));
}

/* Elect the server, and let it append and commit an entry just now. */
static void win_and_write(void)
{
    raft_index index;

    win();
    pass(0);
    pass(DEFERRAL);
    ck_assert(raft_has_committed_in_term(s.raft));
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    single_sync(&s);
    single_acknowledge(&s, 2, index);
}

static bool read_is_served_after(unsigned ticks)
{
    size_t before = s.server->reads_ok;

    (void)cluster_read(s.cluster, 1);
    pass(ticks);
    return s.server->reads_ok > before;
}

/* ---- a new leader -------------------------------------------------------- */

TEST(new_leader_defers_commit)
{
    win();
    pass(0); /* from here on it counts */
    pass(DEFERRAL - 1);
    ck_assert(!raft_has_committed_in_term(s.raft));
    ck_assert_uint_eq(raft_commit_index(s.raft), 1);
    pass(1);
    ck_assert(raft_has_committed_in_term(s.raft));
    ck_assert_uint_eq(s.server->applied, raft_last_index(s.raft));
}

TEST(new_leader_accepts_writes_while_it_defers_commit)
{
    raft_index index;

    win();
    pass(0);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    single_sync(&s);
    single_acknowledge(&s, 2, index);
    ck_assert_uint_lt(raft_commit_index(s.raft), index);
    pass(DEFERRAL);
    ck_assert_uint_eq(raft_commit_index(s.raft), index);
}

/*
 * The votes are counted after a long pause, before the clock is read. The
 * following jump of the clock must not count as time since the election.
 */
TEST(E4_pause_before_the_election_does_not_shorten_the_wait)
{
    win();
    pass(1000);
    ck_assert(!raft_has_committed_in_term(s.raft));
    pass(DEFERRAL - 1);
    ck_assert(!raft_has_committed_in_term(s.raft));
    pass(1);
    ck_assert(raft_has_committed_in_term(s.raft));
}

TEST(each_new_leader_defers_commit)
{
    win_and_write();
    (void)single_append(&s, 2, 3, raft_last_index(s.raft), 2, "3", 0);
    single_sync(&s);
    while (raft_role(s.raft) == RAFT_FOLLOWER) {
        single_tick(&s, 1);
    }
    single_sync(&s);
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 2,
                                                .term = 4});
    single_sync(&s);
    (void)single_step(
        &s, (struct raft_message){
                .type = RAFT_REQUEST_VOTE_RESPONSE, .from = 2, .term = 4});
    single_sync(&s);
    single_acknowledge(&s, 2, raft_last_index(s.raft));
    pass(0);
    ck_assert(!raft_has_committed_in_term(s.raft));
    ck_assert(!read_is_served_after(0));
    pass(DEFERRAL);
    ck_assert(raft_has_committed_in_term(s.raft));
}

TEST(commit_is_not_deferred_without_leases)
{
    single_end(&s);
    begin(0);
    win();
    ck_assert(raft_has_committed_in_term(s.raft));
    ck_assert(!read_is_served_after(0));
}

/* ---- members that differ ------------------------------------------------- */

/* lease_ticks is this member's option; lease_ms in the log is for all. */
static void restart_with(unsigned lease_ticks)
{
    s.server->config.lease_ticks = lease_ticks;
    single_restart(&s);
}

/* A configuration as the log of a leader of term 2 has it. */
static void configuration_arrives(raft_index index, uint32_t lease_ms,
                                  raft_index commit)
{
    struct raft_configuration c;
    struct raft_entry e = {
        .index = index, .term = 2, .type = RAFT_ENTRY_CONFIG};
    uint8_t *data;

    cluster_parse_members(&c, "1 2 3");
    c.lease_ms = lease_ms;
    e.data = data = raft_configuration_encode(&c, &e.size);
    (void)single_step(&s, (struct raft_message){.type = RAFT_APPEND_ENTRIES,
                                                .from = 2,
                                                .term = 2,
                                                .log_index = index - 1,
                                                .log_term = index > 2 ? 2 : 1,
                                                .commit = commit,
                                                .n_entries = 1,
                                                .entries = &e});
    single_sync(&s);
    raft_mem_free(data);
    raft_configuration_release(&c);
}

static void win_after_term_2(void)
{
    while (raft_role(s.raft) == RAFT_FOLLOWER) {
        single_tick(&s, 1);
    }
    single_sync(&s);
    (void)single_step(&s, (struct raft_message){.type = RAFT_PRE_VOTE_RESPONSE,
                                                .from = 3,
                                                .term = 3});
    single_sync(&s);
    (void)single_step(
        &s, (struct raft_message){
                .type = RAFT_REQUEST_VOTE_RESPONSE, .from = 3, .term = 3});
    single_sync(&s);
    single_acknowledge(&s, 3, raft_last_index(s.raft));
    pass(0);
}

TEST(E4_leader_without_lease_ticks_waits_for_older_leases)
{
    restart_with(0);
    win();
    pass(0);
    pass(DEFERRAL - 1);
    ck_assert(!raft_has_committed_in_term(s.raft));
    pass(1);
    ck_assert(raft_has_committed_in_term(s.raft));
    ck_assert(!read_is_served_after(0));
}

/* Without lease_ms in the log, other leaders would not wait for the lease. */
TEST(E4_lease_ticks_without_lease_ms_give_no_lease)
{
    single_end(&s);
    begin(0);
    restart_with(LEASE);
    win();
    ck_assert(raft_has_committed_in_term(s.raft)); /* and it need not wait */
    ck_assert(!read_is_served_after(0));
}

/* A member may ask for a longer lease than other leaders would wait for. */
TEST(E4_lease_is_not_longer_than_lease_ms)
{
    restart_with(10 * LEASE);
    win_and_write();
    pass(LEASE - 1);
    ck_assert(read_is_served_after(0));
    ck_assert(!read_is_served_after(1));
}

TEST(E4_lease_begins_when_its_configuration_is_committed)
{
    struct raft_configuration target;
    raft_index index;

    single_end(&s);
    begin(0);
    restart_with(LEASE);
    win();
    cluster_parse_members(&target, "1 2 3");
    target.lease_ms = LEASE * 100;
    ck_assert_int_eq(raft_propose_configuration(s.raft, &target, &index),
                     RAFT_OK);
    single_sync(&s);
    ck_assert(!read_is_served_after(0));
    single_acknowledge(&s, 2, index);
    ck_assert(read_is_served_after(0));
    raft_configuration_release(&target);
}

/*
 * A configuration disables or shortens leases, but is not known to be
 * committed. Its leader may not know that either, and may still use the
 * previous lease. So may the leader that wrote the first of several such
 * configurations.
 */
TEST(E4_new_leader_waits_for_the_longest_possible_lease, .runs = 4)
{
    static const struct {
        raft_index commit;
        unsigned ticks;
    } cases[] = {{1, 33 + 1}, {2, 33 + 1}, {3, 11 + 1}, {4, 0}};

    configuration_arrives(2, 3000, 1);
    configuration_arrives(3, 1000, 1);
    configuration_arrives(4, 0, cases[_i].commit);
    win_after_term_2();
    if (cases[_i].ticks > 0) {
        pass(cases[_i].ticks - 1);
        ck_assert(!raft_has_committed_in_term(s.raft));
        pass(1);
    }
    ck_assert(raft_has_committed_in_term(s.raft));
}

/* The wait is counted in the member's own ticks. */
TEST(E4_ticks_of_another_length_are_converted)
{
    s.server->config.clock_tick_ms = 30; /* 2000 + 200 ms: 73.3 */
    s.server->config.lease_ticks = 1000;
    single_restart(&s);
    win();
    pass(0);
    pass(74);
    ck_assert(!raft_has_committed_in_term(s.raft));
    pass(1);
    ck_assert(raft_has_committed_in_term(s.raft));
    ck_assert(!read_is_served_after(0)); /* its no-op is older than that */
    single_sync(&s);                     /* that wrote one */
    single_acknowledge(&s, 2, raft_last_index(s.raft));
    pass(65);
    ck_assert(read_is_served_after(0));
    ck_assert(!read_is_served_after(1)); /* 66 * 30 < 2000 < 67 * 30 */
}

/* ---- serving reads ------------------------------------------------------- */

TEST(lease_serves_reads_without_a_round)
{
    win_and_write();
    ck_assert(read_is_served_after(0));
    ck_assert_uint_eq(single_count(&s, RAFT_HEARTBEAT), 0);
    ck_assert_uint_eq(s.server->last_read.index, raft_commit_index(s.raft));
}

TEST(lease_ends_by_the_age_of_the_entry)
{
    win_and_write();
    pass(LEASE - 1);
    ck_assert(read_is_served_after(0));
    /*
     * That read appended an entry to renew the lease, which is not committed
     * yet.
     */
    ck_assert(!read_is_served_after(1));
    ck_assert_uint_gt(single_count(&s, RAFT_HEARTBEAT), 0);
    single_sync(&s);
    single_acknowledge(&s, 2, raft_last_index(s.raft));
    ck_assert_uint_eq(s.server->reads_ok, 2); /* the lease is back */
}

/*
 * The lease must not begin at the commit, because the entry may have been in
 * the network for long.
 */
TEST(lease_begins_when_the_entry_is_appended)
{
    raft_index index;

    win_and_write();
    pass(LEASE);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    pass(LEASE - 1);
    single_sync(&s);
    single_acknowledge(&s, 2, index);
    ck_assert(read_is_served_after(0));
    ck_assert(!read_is_served_after(1));
}

TEST(lease_counts_from_the_newest_committed_entry)
{
    raft_index first, second;

    win_and_write();
    pass(LEASE);
    ck_assert_int_eq(raft_propose(s.raft, "x", 1, &first), RAFT_OK);
    pass(LEASE / 2);
    ck_assert_int_eq(raft_propose(s.raft, "y", 1, &second), RAFT_OK);
    single_sync(&s);
    single_acknowledge(&s, 2, first);
    pass(LEASE / 2);
    ck_assert(!read_is_served_after(0)); /* the second's not yet */
    single_acknowledge(&s, 2, second);
    ck_assert_uint_eq(s.server->reads_ok, 1);
}

/* After a pause, the leader's knowledge is older than its ticks show. */
TEST(E4_read_after_a_pause_is_not_served_from_the_lease)
{
    win_and_write();
    ck_assert(!read_is_served_after(1000));
}

TEST(E4_read_after_the_clock_was_read_is_not_served_from_the_lease)
{
    win_and_write();
    pass(0);
    (void)cluster_read(s.cluster, 1);
    single_work(&s);
    ck_assert_uint_eq(s.server->reads_ok, 0);
    pass(0);
    ck_assert_uint_eq(s.server->reads_ok, 1);
}

TEST(followers_are_served_from_the_leaders_lease)
{
    win_and_write();
    (void)single_step(
        &s, (struct raft_message){
                .type = RAFT_READ_INDEX, .from = 3, .context = 7, .term = 2});
    ck_assert_ptr_null(single_sent(&s, RAFT_READ_INDEX_RESPONSE, 3));
    pass(0);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_READ_INDEX_RESPONSE, 3)->log_index,
        raft_commit_index(s.raft));
}

TEST(idle_lease_needs_no_entries_and_reads_extend_it)
{
    raft_index last;

    win_and_write();
    last = raft_last_index(s.raft);
    pass(10 * LEASE);
    ck_assert_uint_eq(raft_last_index(s.raft), last);
    for (unsigned i = 0; i < 10 * LEASE; i++) {
        (void)read_is_served_after(1);
        single_sync(&s);
        single_acknowledge(&s, 2, raft_last_index(s.raft));
    }
    ck_assert_uint_le(raft_last_index(s.raft), last + 21);
    ck_assert_uint_eq(s.server->reads_ok, 10 * LEASE);
}

/* ---- two leaders --------------------------------------------------------- */

static unsigned n_served_by_old, committed_by_new_at;

/*
 * Member 1 leads with a fresh lease. It transfers its leadership to member 2
 * and is isolated at that moment, so it still considers itself the leader. The
 * two clocks run at the given rates. Member 1 gets reads and member 2 writes
 * all the time, and cluster.c checks the reads.
 */
static void contest(unsigned old_rate, unsigned new_rate)
{
    struct raft_config config;
    struct cluster_options o = {
        .n_voters = 3, .seed = 1, .no_check_quorum = true, .config = &config};
    struct cluster *c;
    raft_index before;

    raft_config_defaults(&config);
    config.lease_ticks = LEASE;
    config.lease_drift_permille = 1000;
    c = cluster_new(&o);
    cluster_elect(c, 1);
    cluster_tick(c, 2 * LEASE + 2);
    ck_assert_int_eq(cluster_propose(c, 1, "x", NULL), RAFT_OK);
    cluster_settle(c);
    before = c->applied_max;
    ck_assert_int_eq(raft_transfer(cluster_at(c, 1)->raft, 2), RAFT_OK);
    cluster_work(c, cluster_at(c, 1));
    cluster_deliver(c, cluster_find(c, RAFT_TIMEOUT_NOW, 1, 2));
    cluster_partition(c, 1, true);
    cluster_settle(c);
    ck_assert_int_eq(raft_role(cluster_at(c, 2)->raft), RAFT_LEADER);

    n_served_by_old = committed_by_new_at = 0;
    for (unsigned i = 0; i < 100; i++) {
        size_t served = cluster_at(c, 1)->reads_ok;

        (void)cluster_propose(c, 2, "y", NULL);
        ck_assert_int_eq(cluster_read(c, 1), RAFT_OK);
        cluster_clock(c, 1, old_rate);
        cluster_clock(c, 2, new_rate);
        cluster_settle(c);
        n_served_by_old += cluster_at(c, 1)->reads_ok > served;
        if (committed_by_new_at == 0 && c->applied_max > before) {
            committed_by_new_at = i + 1;
        }
    }
    cluster_free(c);
}

TEST(E4_old_leader_serves_while_the_new_one_defers, .no_fixture = true)
{
    contest(1, 1);
    ck_assert_uint_eq(n_served_by_old, LEASE - 1);
    ck_assert_uint_eq(committed_by_new_at, 2 * LEASE + 2);
}

TEST(E4_clocks_at_the_bound_are_harmless, .no_fixture = true)
{
    contest(1, 2);
    ck_assert_uint_eq(n_served_by_old, LEASE - 1);
    ck_assert_uint_eq(committed_by_new_at, LEASE + 2);
}

/*
 * This shows that the checks detect a stale read, and why leases need the bound
 * on clock drift.
 */
TEST(E4_clocks_beyond_the_bound_serve_stale_reads, .signal = SIGABRT,
     .no_fixture = true)
{
    contest(1, 3);
}

TEST(E4_clock_that_stops_serves_stale_reads, .signal = SIGABRT,
     .no_fixture = true)
{
    contest(0, 1);
}

int main(void)
{
    return suite_run(setup, teardown);
}
