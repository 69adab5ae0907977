/*
 * operator.c - the course of a run: a cluster is created and grows, and then a
 * few incidents follow. Each begins and ends with a healthy cluster.
 */
#include <inttypes.h>

#include "tests/sim/operator/directories.h"
#include "tests/sim/operator/fork_oracle.h"
#include "tests/sim/operator/guide.h"
#include "tests/sim/operator/pawld.h"
#include "tests/sim/operator/users.h"

#define INCIDENTS_MAX 3
#define MEMBERS_MAX 5
/*
 * The time for reinstalling a machine. The other members have noticed by then
 * that their connections to it are dead.
 */
#define INSTALLATION_US (7 * SECOND_US)
/*
 * This time is enough for machines to create a cluster, wait, and serve
 * clients.
 */
#define OBSERVATION_US (15 * SECOND_US)

static void pass_time(struct scenario *s, uint64_t min_s, uint64_t max_s)
{
    (void)scenario_wait(
        s, scenario_between(s, min_s * SECOND_US, max_s * SECOND_US), nullptr);
}

/* Members crash, or lag behind others. */
static void disturb(struct scenario *s)
{
    scenario_disturb(s, scenario_between(s, 0, 8 * SECOND_US));
}

static unsigned draw_subset(struct scenario *s, unsigned set)
{
    return scenario_draw_set(s, set,
                             (unsigned)scenario_between(s, 1, set_size(set)));
}

static unsigned draw_initial_members(struct scenario *s)
{
    static const unsigned sizes[] = {1, 1, 2, 2, 3, 3, 3, 5};

    return scenario_draw_set(
        s, ALL_MACHINES,
        sizes[scenario_between(s, 0, ARRAY_LENGTH(sizes) - 1)]);
}

static unsigned quorum_of(unsigned set)
{
    return set_size(set) / 2 + 1;
}

static void grow_to(struct scenario *s, unsigned n)
{
    while (set_size(s->members) < n && !scenario_has_failed(s)) {
        guide_add_member(s,
                         scenario_draw_machine(s, ALL_MACHINES & ~s->members));
    }
}

static void grow(struct scenario *s)
{
    grow_to(s, (unsigned)scenario_between(s, 1, MEMBERS_MAX));
}

/* ---- recoveries ---------------------------------------------------------- */

/* A minority of the old cluster is started again with its data. It must serve
 * no client, and must not disturb the new cluster. */
static void maybe_start_old_members(struct scenario *s, unsigned set)
{
    if (s->is_changing || scenario_one_in(s, 2)) {
        return;
    }
    s->old_members = scenario_draw_set(s, set, quorum_of(s->members) - 1);
    s->stats.old_members += set_size(s->old_members);
}

static void stop_other_machines(struct scenario *s)
{
    FOR_MACHINES (m, s, ALL_MACHINES & ~s->members) {
        pawld_disable(m, false);
    }
}

/*
 * Force a new cluster on one of the survivors, the old members that still have
 * their data.
 */
static void force(struct scenario *s, unsigned survivors)
{
    struct machine *m = scenario_draw_machine(s, survivors);
    bool keeps_flag = scenario_one_in(s, 2);

    maybe_start_old_members(s, survivors & ~set_of(m));
    guide_force(s, m);
    m->forces = keeps_flag; /* later starts must ignore it */
    grow(s);
    disturb(s);
    guide_expect_health(s);
    m->forces = false;
    pawld_disable(m, true);
    pawld_enable(m);
}

/* Restore a new cluster. survivors may be empty. */
static void restore(struct scenario *s, unsigned survivors)
{
    unsigned initial_members = draw_initial_members(s);

    maybe_start_old_members(s, survivors & ~initial_members);
    if (survivors != 0 && scenario_one_in(s, 2)) {
        guide_restore_state(s, scenario_draw_machine(s, survivors),
                            initial_members);
    } else {
        guide_restore_backup(s,
                             (unsigned)scenario_between(s, 0, s->n_backups - 1),
                             initial_members);
    }
    grow(s);
}

static void recover(struct scenario *s, unsigned survivors)
{
    if (survivors != 0 && scenario_one_in(s, 2)) {
        force(s, survivors);
    } else {
        restore(s, survivors);
    }
}

/* The operator gives up the cluster, although all members have their data. */
static void give_up_cluster(struct scenario *s)
{
    disturb(s);
    recover(s, s->members);
}

/*
 * The operator gives up the cluster while a member is being added. The new
 * member may be chosen for the recovery, if it has applied a write.
 */
static void give_up_during_change(struct scenario *s)
{
    struct machine *m;

    if (s->members == ALL_MACHINES) {
        return;
    }
    m = scenario_draw_machine(s, ALL_MACHINES & ~s->members);
    s->stats.unfinished_changes++;
    guide_begin_add(s, m);
    scenario_disturb(s, scenario_between(s, 0, SECOND_US));
    recover(s, m->revision > 1 ? s->members : s->members & ~set_of(m));
}

/*
 * One member is forced by mistake, while the others are a quorum. They must
 * keep working, and the mistake ends when its data directory is emptied.
 */
static void force_by_mistake(struct scenario *s)
{
    struct machine *m;

    grow_to(s, 3);
    guide_expect_health(s);
    m = scenario_draw_machine(s, s->members);
    TRACE(s->cluster, "the operator forces n%u by mistake", m->number);
    s->stats.wrong_forces++;
    pawld_disable(m, true);
    s->members &= ~set_of(m);
    s->allows_split_brain = true;
    m->forces = m->is_new = true;
    /* The flag takes effect only if the member cannot reach the others. */
    if (scenario_one_in(s, 2)) {
        net_isolate(&s->cluster->net, m->process->slot);
    }
    pawld_enable(m);
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    net_heal(&s->cluster->net);
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    guide_rejoin(s, m, s->members | set_of(m));
    s->allows_split_brain = false;
}

/*
 * A backup is restored on one member, while the others are a quorum. That
 * member must not start a separate cluster.
 */
static void restore_by_mistake(struct scenario *s)
{
    unsigned initial_members = s->initial_members, all;
    struct machine *m;

    grow_to(s, 3);
    guide_expect_health(s);
    if (scenario_has_failed(s)) {
        return;
    }
    all = s->members;
    m = scenario_draw_machine(s, all);
    TRACE(s->cluster, "the operator restores n%u by mistake", m->number);
    s->stats.wrong_restores++;
    s->members &= ~set_of(m);
    guide_restore_alone(s, s->n_backups - 1, m, all);
    s->initial_members = initial_members;
    pawld_enable(m);
    disturb(s);
    net_heal(&s->cluster->net);
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    if (!m->is_new) {
        SCENARIO_FAIL(s, "R2: n%u has started a cluster beside its own",
                      m->number);
    }
    guide_rejoin(s, m, all);
}

/* A recent backup has grants that clients still rely on. */
static void restore_new_backup(struct scenario *s)
{
    guide_save_backup(s);
    pass_time(s, 0, 2);
    guide_restore_backup(s, s->n_backups - 1, draw_initial_members(s));
    grow(s);
}

static void freeze(struct scenario *s)
{
    if (scenario_one_in(s, 3)) {
        guide_set_frozen(s, true);
        disturb(s);
        net_heal(&s->cluster->net);
        guide_set_frozen(s, false);
    } else {
        guide_migrate(s, draw_initial_members(s));
        grow(s);
    }
}

/* ---- wipes --------------------------------------------------------------- */

/* The members that have created the cluster, or were restored. */
static unsigned find_initial_members(struct scenario *s)
{
    unsigned set = 0;

    FOR_MACHINES (m, s, s->members) {
        set |= m->joins ? 0 : set_of(m);
    }
    return s->shares_flags ? set & s->initial_members : set;
}

static unsigned draw_wiped(struct scenario *s)
{
    switch (scenario_between(s, 0, 3)) {
    case 0:
        return draw_subset(s, s->members);
    case 1:
        return set_of(scenario_draw_machine(s, s->members));
    default:
        return find_initial_members(s) != 0 ? find_initial_members(s)
                                            : s->members;
    }
}

/*
 * A wiped machine is replaced automatically if its flags name a member with
 * data, and those members are a quorum.
 */
static bool rejoins_by_itself(const struct machine *m, unsigned old,
                              unsigned survivors)
{
    return set_size(survivors) >= quorum_of(old) &&
           (m->initial_cluster & survivors) != 0;
}

static void start_machines(struct scenario *s, unsigned set)
{
    FOR_MACHINES (m, s, set) {
        pawld_enable(m);
    }
}

/* The wiped machines start while the survivors are down, so they may create a
 * cluster and accept writes. The survivors must not stop that cluster then. */
static void start_unnoticed(struct scenario *s, unsigned wiped,
                            unsigned survivors)
{
    FOR_MACHINES (m, s, survivors) {
        pawld_disable(m, false);
    }
    s->members = survivors;
    s->allows_split_brain = true;
    start_machines(s, wiped);
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    start_machines(s, survivors);
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
}

/* Any set of members is reinstalled, and started with its old flags. */
static void wipe(struct scenario *s)
{
    unsigned old = s->members, wiped = draw_wiped(s);
    unsigned survivors = old & ~wiped;

    disturb(s);
    net_heal(&s->cluster->net);
    s->stats.wipes++;
    s->stats.total_losses += survivors == 0;
    FOR_MACHINES (m, s, wiped) {
        pawld_wipe(m);
        s->members &= rejoins_by_itself(m, old, survivors) ? ~0u : ~set_of(m);
    }
    (void)scenario_wait(s, INSTALLATION_US, nullptr);
    if (survivors == 0 || scenario_one_in(s, 4)) {
        start_unnoticed(s, wiped, survivors);
    } else {
        start_machines(s, wiped);
    }
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    if (set_size(survivors) < quorum_of(old)) {
        s->members = old;
        recover(s, survivors);
        return;
    }
    FOR_MACHINES (m, s, old & ~s->members) {
        if (pawld_cluster_id(m) == s->cluster_id) {
            s->members |= set_of(m); /* it has joined automatically */
        } else {
            pawld_disable(m, false);
        }
    }
    s->allows_split_brain = false;
    FOR_MACHINES (m, s, old & ~s->members) {
        guide_rejoin(s, m, old);
    }
}

/*
 * A member starts from an image that has its key, but no log. The trace
 * validator for identity.h checks that it gets a new id.
 */
static void lose_log(struct scenario *s)
{
    struct machine *m;

    grow_to(s, 3);
    guide_expect_health(s);
    if (scenario_has_failed(s)) {
        return;
    }
    m = scenario_draw_machine(s, s->members);
    s->stats.lost_logs++;
    pawld_lose_log(m);
    m->initial_cluster |= s->members;
    (void)scenario_wait(s, INSTALLATION_US, nullptr);
    pawld_enable(m);
}

static bool all_enabled_serve(struct scenario *s)
{
    FOR_MACHINES (m, s, ALL_MACHINES) {
        if (m->is_enabled && !pawld_serves(m)) {
            return false;
        }
    }
    return true;
}

static void start_empty(struct scenario *s, unsigned set, unsigned listed)
{
    FOR_MACHINES (m, s, set) {
        pawld_wipe(m);
        m->initial_cluster = listed;
        m->joins = false;
    }
    start_machines(s, set);
}

/*
 * The operator wants a new, empty cluster on the same machines. The request
 * must succeed, although most of them have been in contact with the last old
 * member.
 */
static void start_new_cluster(struct scenario *s)
{
    unsigned all = s->members, last = set_of(scenario_draw_machine(s, all));

    TRACE(s->cluster, "the operator starts afresh");
    s->stats.fresh_starts++;
    s->members = 0;
    s->allows_split_brain = true;
    start_empty(s, all & ~last, all);
    pass_time(s, 1, 10);
    start_empty(s, last, all);
    guide_request_cluster(s, all);
    if (!scenario_wait(s, 4 * OBSERVATION_US, all_enabled_serve)) {
        SCENARIO_FAIL(s, "R4: a request for a new cluster does not succeed");
    }
    restore(s, 0);
}

static void shuffle_directories(struct scenario *s)
{
    if (!directories_shuffle(s)) {
        restore(s, 0);
    }
}

/* ---- rollbacks ----------------------------------------------------------- */

/* From now on only these members run. */
static void run_only(struct scenario *s, unsigned set)
{
    FOR_MACHINES (m, s, s->members & ~set) {
        pawld_disable(m, false);
    }
    start_machines(s, set);
}

/*
 * Draw a set with m, and in most cases just enough other members for a quorum.
 * Two such sets may have only m in common.
 */
static unsigned draw_quorum_with(struct scenario *s, const struct machine *m)
{
    unsigned others = s->members & ~set_of(m);

    return set_of(m) |
           (scenario_one_in(s, 5)
                ? others
                : scenario_draw_set(s, others, quorum_of(s->members) - 1));
}

/*
 * All members run, so those whose history differs from their leader's must
 * stop.
 */
static void expect_conflicts_to_end(struct scenario *s)
{
    run_only(s, s->members);
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    if (!scenario_wait(s, OBSERVATION_US, fork_oracle_has_no_conflict)) {
        SCENARIO_FAIL(s,
                      "R3: a member runs with another history than its leader");
    }
}

/* A member forgets votes and acknowledged entries, so two histories may arise.
 * pawl promises only R3, and that a restore ends this. */
static void roll_back(struct scenario *s)
{
    struct machine *m;

    grow_to(s, 3);
    m = scenario_draw_machine(s, s->members);
    s->stats.rollbacks++;
    run_only(s, scenario_one_in(s, 4) ? s->members : 0);
    pawld_take_image(m);
    run_only(s, draw_quorum_with(s, m));
    pass_time(s, 2, 5);
    run_only(s, scenario_one_in(s, 4) ? s->members : 0);
    s->is_rolled_back = true;
    pawld_roll_back(m);
    run_only(s, draw_quorum_with(s, m));
    pass_time(s, 2, 10);
    expect_conflicts_to_end(s);
    disturb(s);
    restore(s, 0);
}

/* All members return from images that were taken one after the other. A quorum
 * starts first. */
static void roll_back_all(struct scenario *s)
{
    grow_to(s, 3);
    s->stats.rollbacks++;
    FOR_MACHINES (m, s, s->members) {
        pawld_take_image(m);
        pawld_enable(m);
        pass_time(s, 1, 6);
    }
    s->is_rolled_back = true;
    FOR_MACHINES (m, s, s->members) {
        pawld_roll_back(m);
    }
    run_only(s, scenario_draw_set(s, s->members, quorum_of(s->members)));
    pass_time(s, 1, 15);
    expect_conflicts_to_end(s);
    restore(s, 0);
}

/* R2: whatever a member of the set acknowledges now must reach a survivor. */
static void expect_one_history(struct scenario *s, unsigned set,
                               unsigned survivors)
{
    FOR_MACHINES (m, s, set) {
        if (pawld_serves(m)) {
            users_check_replication(m, survivors);
        }
    }
}

/* The machines of the set reach all others, but not each other. */
static void separate(struct scenario *s, unsigned set)
{
    FOR_MACHINES (from, s, set) {
        FOR_MACHINES (to, s, set & ~set_of(from)) {
            s->cluster->net.blocked[from->number - 1][to->number - 1] = true;
        }
    }
}

/* The cluster grows. Then all of its earlier members are rolled back to a time
 * at which they were a quorum without the new ones, which continue to run. */
static void roll_back_initial_members(struct scenario *s)
{
    unsigned initial_members = s->members;

    s->stats.initial_member_rollbacks++;
    FOR_MACHINES (m, s, initial_members) {
        pawld_take_image(m);
    }
    guide_expect_health(s);
    grow_to(s, (unsigned)scenario_between(s, set_size(initial_members) + 1,
                                          MACHINES));
    guide_expect_health(s);
    s->is_rolled_back = true;
    FOR_MACHINES (m, s, initial_members) {
        pawld_roll_back(m);
    }
    (void)scenario_wait(s, INSTALLATION_US, nullptr);
    start_machines(s, initial_members);
    if (scenario_one_in(s, 2)) {
        /* The peers connect while they have no leader. */
        separate(s, initial_members);
        (void)scenario_wait(s, OBSERVATION_US, nullptr);
        net_heal(&s->cluster->net);
    }
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    expect_one_history(s, initial_members, s->members & ~initial_members);
    restore(s, 0);
}

/* Restore a cluster on m alone, and let it grow to three members. The image of
 * m is taken while the other two are learners. */
static void take_image_of_sole_voter(struct scenario *s, struct machine *m)
{
    guide_restore_backup(s, s->n_backups - 1, set_of(m));
    while (set_size(s->members) < 3) {
        guide_add_learner(s,
                          scenario_draw_machine(s, ALL_MACHINES & ~s->members));
    }
    pawld_take_image(m);
    FOR_MACHINES (learner, s, s->members & ~set_of(m)) {
        guide_promote(s, learner);
    }
    guide_expect_health(s);
}

/*
 * A member is rolled back to when it was the sole voter, and may elect itself
 * any number of times while it is cut off. The other two members must survive
 * its return with all their writes.
 */
static void roll_back_sole_voter(struct scenario *s)
{
    struct machine *m = scenario_draw_machine(s, ALL_MACHINES);

    take_image_of_sole_voter(s, m);
    s->stats.sole_voter_rollbacks++;
    s->is_rolled_back = true;
    s->avoided_machines = set_of(m);
    pawld_roll_back(m);
    (void)scenario_wait(s, INSTALLATION_US, nullptr);
    net_isolate(&s->cluster->net, m->process->slot);
    pawld_enable(m);
    for (uint64_t n = scenario_between(s, 0, 4); n > 0; n--) {
        pawld_kill(m);
        pass_time(s, 2, 6);
    }
    net_heal(&s->cluster->net);
    (void)scenario_wait(s, OBSERVATION_US, nullptr);
    expect_one_history(s, set_of(m), s->members & ~set_of(m));
    FOR_MACHINES (other, s, s->members & ~set_of(m)) {
        if (other->is_rejected) {
            SCENARIO_FAIL(s, "R3: n%u was rolled back, but n%u has stopped",
                          m->number, other->number);
        }
    }
    guide_rejoin(s, m, s->members);
    s->avoided_machines = 0;
    guide_expect_health(s);
    restore(s, 0);
}

/* ---- the run ------------------------------------------------------------- */

bool scenario_run(struct scenario *s)
{
    static void (*const incidents[])(struct scenario *s) = {
        give_up_cluster,
        give_up_cluster,
        give_up_during_change,
        force_by_mistake,
        restore_by_mistake,
        restore_new_backup,
        freeze,
        wipe,
        wipe,
        wipe,
        shuffle_directories,
        shuffle_directories,
        shuffle_directories,
        lose_log,
        start_new_cluster,
        roll_back,
        roll_back_all,
        roll_back_initial_members,
        roll_back_sole_voter,
    };
    char text[200];

    scenario_show(s, text, sizeof text);
    TRACE(s->cluster, "%s", text);
    guide_bootstrap(s, draw_initial_members(s));
    grow(s);
    for (uint64_t n = scenario_between(s, 1, INCIDENTS_MAX);
         n > 0 && !scenario_has_failed(s); n--) {
        if (s->n_backups == 0 || scenario_one_in(s, 2)) {
            guide_save_backup(s);
        }
        incidents[scenario_between(s, 0, ARRAY_LENGTH(incidents) - 1)](s);
        guide_expect_health(s);
        stop_other_machines(s);
    }
    return !scenario_has_failed(s);
}
