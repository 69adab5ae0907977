/*
 * directories.c - random steps with data directories, and the oracle R5, which
 * is checked after each event.
 */
#include "tests/sim/operator/directories.h"

#include <inttypes.h>

#include "tests/sim/operator/pawld.h"

#define STEPS_MAX 12
/*
 * In this time a running member has connected to every running machine, even if
 * its old connection to that machine was dead.
 */
#define CALL_US (8 * SECOND_US)
#define NEVER UINT64_MAX

/* A directory is real if a member had it before the first step. */
struct machine_state {
    bool is_real, is_aside_real;
    struct data_directory aside;
    uint64_t incarnation; /* the process to which the times belong */
    /* Since when it has led, and has had data; or NEVER. */
    uint64_t led_us, had_data_us;
};

struct shuffle {
    struct scenario *scenario;
    unsigned members;
    struct machine_state machine_states[MACHINES];
    bool has_asked;        /* it has requested a new cluster */
    bool may_have_changed; /* the real cluster's membership */
};

static struct machine_state *state_of(struct shuffle *x,
                                      const struct machine *m)
{
    return &x->machine_states[m->number - 1];
}

/* ---- the oracle ---------------------------------------------------------- */

static bool runs_in_real_cluster(const struct machine *m)
{
    return pawld_cluster_id(m) == m->scenario->cluster_id;
}

static void record_times(struct machine_state *at, const struct machine *m)
{
    const struct process *p = m->process;
    uint64_t now_us = cluster_now(p->cluster);

    if (!process_is_running(p) || at->incarnation != p->incarnation) {
        at->incarnation = p->incarnation;
        at->led_us = at->had_data_us = NEVER;
    }
    if (process_is_up(p) && raft_has_active_leader(node_raft(p->node))) {
        at->led_us = MIN(at->led_us, now_us);
    } else {
        at->led_us = NEVER;
    }
    if (runs_in_real_cluster(m) && kv_revision(applier_kv(p->applier)) > 1) {
        at->had_data_us = MIN(at->had_data_us, now_us);
    }
}

/* Has a member with the real data run for CALL_US since that time? */
static bool was_called_since(struct shuffle *x, uint64_t since_us)
{
    uint64_t now_us = cluster_now(x->scenario->cluster);

    FOR_MACHINES (m, x->scenario, x->members) {
        const struct machine_state *at = state_of(x, m);
        uint64_t from_us = MAX(since_us, at->had_data_us);

        if (at->is_real && from_us != NEVER && now_us > from_us + CALL_US) {
            return true;
        }
    }
    return false;
}

static void check_machine(struct shuffle *x, const struct machine *m)
{
    struct scenario *s = x->scenario;
    struct machine_state *at = state_of(x, m);

    if (at->is_real && m->is_rejected) {
        SCENARIO_FAIL(s, "R5: n%u has the data, and stops for another cluster",
                      m->number);
    }
    if (!pawld_serves(m) || runs_in_real_cluster(m)) {
        return;
    }
    if (!x->has_asked) {
        SCENARIO_FAIL(s,
                      "R5: n%u serves a new cluster that nobody has asked for",
                      m->number);
    } else if (!s->has_written_elsewhere && was_called_since(x, at->led_us)) {
        SCENARIO_FAIL(s,
                      "R5: n%u serves the empty cluster %" PRIx64
                      " after a member with the real data has called it",
                      m->number, pawld_cluster_id(m));
    }
}

static bool check(struct scenario *s)
{
    struct shuffle *x = s->shuffle;

    FOR_MACHINES (m, s, x->members) {
        record_times(state_of(x, m), m);
    }
    FOR_MACHINES (m, s, x->members) {
        check_machine(x, m);
    }
    return false;
}

/* Record what the directories and flags now allow. */
static void record_requests(struct shuffle *x)
{
    unsigned empty = 0, real = 0;

    FOR_MACHINES (m, x->scenario, x->members) {
        empty |= m->is_new ? set_of(m) : 0;
        real |= m->is_enabled && state_of(x, m)->is_real ? set_of(m) : 0;
    }
    FOR_MACHINES (m, x->scenario, empty) {
        x->has_asked |= m->is_enabled && !m->joins && !x->scenario->waits &&
                        (m->initial_cluster & ~empty) == 0;
        x->may_have_changed |=
            m->is_enabled && 2 * set_size(real) > set_size(x->members);
    }
}

/*
 * The request is recorded first, because a single initial member starts
 * immediately.
 */
static void start(struct shuffle *x, struct machine *m)
{
    m->is_enabled = true;
    record_requests(x);
    pawld_enable(m);
}

static void let_run(struct shuffle *x, uint64_t us)
{
    (void)scenario_wait(x->scenario, us, check);
}

/* ---- the steps ----------------------------------------------------------- */

static void exchange(struct shuffle *x, struct machine *m)
{
    struct machine_state *at = state_of(x, m);
    bool was_real = at->is_real;

    pawld_disable(m, scenario_one_in(x->scenario, 2));
    record_times(at, m);
    x->scenario->stats.returns += at->is_aside_real;
    pawld_exchange(m, &at->aside);
    at->is_real = at->is_aside_real;
    at->is_aside_real = was_real;
}

static void wipe(struct shuffle *x, struct machine *m)
{
    pawld_wipe(m);
    state_of(x, m)->is_real = false;
}

/* Two members start with each other's directories. Both must reject that. */
static void swap(struct shuffle *x, struct machine *a, struct machine *b)
{
    if (a == b || !process_is_up(a->process) || !process_is_up(b->process) ||
        !state_of(x, a)->is_real || !state_of(x, b)->is_real) {
        return;
    }
    x->scenario->stats.swaps++;
    pawld_swap_disks(a, b);
    pawld_enable(a);
    pawld_enable(b);
    if (process_is_up(a->process) || process_is_up(b->process)) {
        SCENARIO_FAIL(x->scenario,
                      "R5: n%u or n%u runs with the other's directory",
                      a->number, b->number);
    }
    pawld_swap_disks(a, b);
    start(x, b);
}

static void take_step(struct shuffle *x)
{
    struct scenario *s = x->scenario;
    struct machine *m = scenario_draw_machine(s, x->members);

    switch (scenario_between(s, 0, 9)) {
    case 0:
        wipe(x, m);
        break;
    case 1:
        swap(x, m, scenario_draw_machine(s, x->members));
        break;
    case 2:
    case 3:
        pawld_disable(m, scenario_one_in(s, 2));
        return;
    case 4:
        break;
    default:
        exchange(x, m);
    }
    start(x, m);
}

/* Most runs begin as after a wrong --data-dir: many members start empty. */
static void put_many_aside(struct shuffle *x)
{
    struct scenario *s = x->scenario;
    unsigned set = 0;

    FOR_MACHINES (m, s, x->members) {
        if (!scenario_one_in(s, m->joins ? 2 : 8)) {
            exchange(x, m);
            set |= set_of(m);
        } else if (scenario_one_in(s, 2)) {
            pawld_disable(m, false);
        }
    }
    FOR_MACHINES (m, s, set) {
        start(x, m);
    }
}

/* Returns false if a real directory was destroyed. */
static bool return_all(struct shuffle *x)
{
    bool has_all = true;

    FOR_MACHINES (m, x->scenario, x->members) {
        struct machine_state *at = state_of(x, m);

        pawld_disable(m, false);
        x->scenario->stats.calls_to_empty += m->is_rejected;
        if (at->is_aside_real) {
            exchange(x, m);
        }
        has_all &= at->is_real;
        disk_free(at->aside.disk);
    }
    return has_all;
}

bool directories_shuffle(struct scenario *s)
{
    struct shuffle x = {.scenario = s, .members = s->members};
    bool is_intact;

    TRACE(s->cluster, "the operator begins to shuffle the directories");
    FOR_MACHINES (m, s, x.members) {
        state_of(&x, m)->is_real = true;
    }
    s->shuffle = &x;
    s->members = 0; /* they may exit */
    s->allows_split_brain = true;
    s->has_written_elsewhere = false;
    s->avoids_other_clusters = scenario_one_in(s, 2);
    if (!scenario_one_in(s, 4)) {
        put_many_aside(&x);
        let_run(&x, scenario_between(s, 0, 2 * CALL_US));
    }
    for (uint64_t n = scenario_between(s, 1, STEPS_MAX);
         n > 0 && !scenario_has_failed(s); n--) {
        take_step(&x);
        let_run(&x, scenario_between(
                        s, 0, scenario_one_in(s, 2) ? SECOND_US : 2 * CALL_US));
    }
    is_intact = return_all(&x) && !x.may_have_changed;
    s->shuffle = nullptr;
    s->members = x.members;
    s->allows_split_brain = s->avoids_other_clusters = false;
    FOR_MACHINES (m, s, is_intact ? x.members : 0) {
        pawld_enable(m);
    }
    return is_intact;
}
