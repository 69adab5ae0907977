/*
 * test_pauses.c - for how long writes stop when members pause or sync slowly,
 * at any moment of an election. The election timeout is 5 s, so a member that
 * waits for it fails the test.
 */
#include "proto/base/base.h"
#include "tests/raft/cluster.h"
#include "tests/suite.h"

/* A message takes one step. */
enum { STEP_MS = 5, TICK_MS = 50, FAILOVER_MS = 500, SEEDS = 150 };

static struct world {
    struct cluster *cluster;
    struct rng rng;
    unsigned seed;
    struct machine {
        unsigned tick_phase_ms, paused_until_ms;
        unsigned sync_ms, synced_at_ms;
        size_t n_syncing; /* the writes that the running sync covers */
    } machines[SERVERS_MAX + 1];
    unsigned now_ms;
    unsigned applied_ms; /* when an entry was last applied for the first time */
    unsigned resumed_ms; /* when the last pause ends */
} w;

static unsigned draw_ms(unsigned below_ms)
{
    return STEP_MS * (unsigned)rng_below(&w.rng, below_ms / STEP_MS);
}

static bool is_paused(raft_id id)
{
    return w.now_ms < w.machines[id].paused_until_ms;
}

static void pause_for(raft_id id, unsigned ms)
{
    w.machines[id].paused_until_ms = w.now_ms + ms;
    w.resumed_ms = MAX(w.resumed_ms, w.now_ms + ms);
}

/* A leader proposes an entry at each tick, so the logs often differ. */
static void step_machine(struct machine *m, struct server *s)
{
    if (m->n_syncing > 0 && w.now_ms >= m->synced_at_ms) {
        cluster_sync(w.cluster, s, m->n_syncing);
        m->n_syncing = 0;
    }
    if (w.now_ms % TICK_MS == m->tick_phase_ms) {
        cluster_clock(w.cluster, s->id);
        (void)cluster_propose(w.cluster, s->id, "x", nullptr); /* if it leads */
    }
    cluster_work(w.cluster, s);
    if (m->n_syncing == 0) {
        m->n_syncing = s->disk.n_writes;
        m->synced_at_ms = w.now_ms + m->sync_ms;
    }
}

/* The messages for a paused member wait, as they do in a socket. */
static void step(void)
{
    struct cluster *c = w.cluster;
    raft_index applied = c->applied_max;

    w.now_ms += STEP_MS;
    for (size_t i = 0, n = c->n_packets; n > 0; n--) {
        if (is_paused(c->packets[i].message.to)) {
            i++;
        } else {
            (void)cluster_deliver(c, i); /* it checks the status itself */
        }
    }
    for (raft_id id = 1; id <= c->n; id++) {
        if (!is_paused(id)) {
            step_machine(&w.machines[id], cluster_at(c, id));
        }
    }
    if (c->applied_max > applied) {
        w.applied_ms = w.now_ms;
    }
}

static void run_for(unsigned ms)
{
    for (unsigned end_ms = w.now_ms + ms; w.now_ms < end_ms;) {
        step();
    }
}

/* Start a cluster whose leader is member 1. */
static void begin(size_t n_voters, unsigned seed)
{
    struct raft_options o;

    raft_options_defaults(&o);
    o.heartbeat_ticks = 100 / TICK_MS;
    o.suspect_ticks = 300 / TICK_MS;
    o.election_ticks = 5000 / TICK_MS;
    w = (struct world){.seed = seed};
    w.cluster = cluster_new(&(struct cluster_options){
        .n_voters = n_voters, .seed = seed, .config = &o});
    rng_init(&w.rng, seed);
    for (raft_id id = 1; id <= n_voters; id++) {
        w.machines[id].tick_phase_ms = draw_ms(TICK_MS);
        w.machines[id].sync_ms = 10;
    }
    cluster_elect(w.cluster, 1);
    run_for(200 + draw_ms(100));
}

/* Run until a member has this role, and return that member. */
static raft_id run_until(enum raft_election_role role)
{
    for (; w.now_ms < 2000; step()) {
        for (raft_id id = 1; id <= w.cluster->n; id++) {
            if (raft_role(cluster_at(w.cluster, id)->raft) == role) {
                return id;
            }
        }
    }
    ck_abort_msg("seed %u: no member is a %s", w.seed, role_name(role));
    return 0;
}

/* Check that writes never stop for more than gap_ms after from_ms. */
static void expect_writes(unsigned from_ms, unsigned gap_ms)
{
    for (unsigned end_ms = w.resumed_ms + 4 * gap_ms; w.now_ms < end_ms;) {
        step();
        if (w.now_ms > MAX(from_ms, w.applied_ms) + gap_ms) {
            ck_abort_msg("seed %u: no write from %u ms to %u ms", w.seed,
                         w.applied_ms, w.now_ms);
        }
    }
}

/* ---- pauses -------------------------------------------------------------- */

static void leader_returns_during_the_election(void)
{
    pause_for(1, 250 + draw_ms(250));
}

static void candidate_pauses(void)
{
    raft_id candidate;

    pause_for(1, 500);
    candidate = run_until(RAFT_PRE_CANDIDATE);
    run_for(draw_ms(50));
    pause_for(candidate, draw_ms(2000));
}

static void candidate_syncs_slowly(void)
{
    pause_for(1, 500);
    w.machines[run_until(RAFT_PRE_CANDIDATE)].sync_ms = draw_ms(1500);
}

static void transferee_pauses(void)
{
    ck_assert_int_eq(raft_transfer(cluster_at(w.cluster, 1)->raft, 2), RAFT_OK);
    run_for(draw_ms(60));
    pause_for(2, draw_ms(7000));
}

static void all_members_pause(void)
{
    unsigned ms = draw_ms(2000);

    for (raft_id id = 1; id <= w.cluster->n; id++) {
        pause_for(id, ms + draw_ms(600));
        run_for(draw_ms(200));
    }
}

static void all_followers_pause(void)
{
    unsigned ms = draw_ms(4900);

    for (raft_id id = 2; id <= w.cluster->n; id++) {
        pause_for(id, ms);
    }
}

static void (*const faults[])(void) = {
    leader_returns_during_the_election,
    candidate_pauses,
    candidate_syncs_slowly,
    transferee_pauses,
    all_members_pause,
    all_followers_pause,
};

TEST(A23_writes_resume_within_half_a_second_after_a_pause,
     .runs = 2 * ARRAY_LENGTH(faults))
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        begin(_i % 2 == 0 ? 3 : 5, seed);
        faults[_i / 2]();
        expect_writes(w.resumed_ms, FAILOVER_MS);
        cluster_free(w.cluster);
    }
}

/* The leader has stepped down. Its queued heartbeats arrive after the pause, so
 * a whole failover begins only then. */
TEST(pause_of_a_majority_beyond_the_election_timeout_costs_one_failover)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        begin(3, seed);
        pause_for(2, 4900 + draw_ms(7000));
        pause_for(3, 4900 + draw_ms(7000));
        expect_writes(w.resumed_ms, FAILOVER_MS + TICK_MS);
        cluster_free(w.cluster);
    }
}

/* The limit allows for one split vote among the three remaining members. */
TEST(A23_majority_does_not_wait_for_a_paused_candidate)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        raft_id candidate;

        begin(5, seed);
        pause_for(1, 3000);
        candidate = run_until(RAFT_PRE_CANDIDATE);
        run_for(draw_ms(50));
        pause_for(candidate, 3000);
        expect_writes(w.now_ms, 3 * FAILOVER_MS / 2);
        cluster_free(w.cluster);
    }
}

/* ---- elections that are only slow ---------------------------------------- */

/* The quorum needs a vote that takes longer than the short timers. */
TEST(A23_slow_vote_does_not_restart_the_election, .runs = 2)
{
    for (unsigned seed = 0; seed < SEEDS; seed++) {
        size_t n = _i == 0 ? 3 : 5;
        struct raft *candidate;

        begin(n, seed);
        candidate = cluster_at(w.cluster, 2)->raft;
        ck_assert_int_eq(raft_transfer(cluster_at(w.cluster, 1)->raft, 2),
                         RAFT_OK);
        ck_assert_uint_eq(run_until(RAFT_CANDIDATE), 2);
        for (raft_id id = 1; id <= n; id += 2) {
            w.machines[id].sync_ms = 500 + draw_ms(500);
        }
        run_for(3000);
        ck_assert_int_eq(raft_role(candidate), RAFT_LEADER);
        ck_assert_uint_eq(raft_current_term(candidate), 3);
        cluster_free(w.cluster);
    }
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
