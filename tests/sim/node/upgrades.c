/*
 * upgrades.c - which release a member runs, and what must hold for feature
 * levels.
 */
#include "tests/sim/node/upgrades.h"

#include <inttypes.h>

#include "tests/next_release.h"
#include "tests/sim/node/cluster.h"

const struct release *upgrades_draw_release(struct process *p)
{
    struct cluster *c = p->cluster;
    unsigned percent = c->options.upgrade_percent;
    bool is_next = percent > 0 && (p->must_upgrade || c->faults_over ||
                                   cluster_between(c, 0, 99) < percent);

    c->stats.rollbacks += p->was_upgraded && !is_next;
    p->was_upgraded |= is_next;
    p->must_upgrade = false;
    if (is_next) {
        TRACE(c, "machine %u runs the next release", p->slot + 1);
    }
    return is_next ? &next_release : &this_release;
}

/* Members that joined later may have been unknown to the proposer. */
static void check_first_use(struct cluster *c, raft_index index)
{
    const struct members *ms = applier_member_set(c->reference);

    c->stats.levels_used++;
    for (unsigned i = 0; i < c->options.n_nodes; i++) {
        if (!c->processes[i].was_upgraded &&
            members_find(ms, c->machines[i].id) != nullptr) {
            oracle_fail(&c->oracle,
                        "J9: entry %" PRIu64
                        " has the next level, and n%" PRIu64
                        " has never supported it",
                        index, c->machines[i].id);
        }
    }
}

unsigned upgrades_level_at(const struct cluster *c, raft_index index)
{
    for (unsigned level = next_release.level; level > LEVEL_FIRST; level--) {
        if (c->level_indexes[level] != 0 && c->level_indexes[level] <= index) {
            return level;
        }
    }
    return LEVEL_FIRST;
}

void upgrades_record_entry(struct cluster *c, raft_index index, unsigned level)
{
    if (level <= upgrades_level_at(c, index)) {
        return;
    }
    c->level_indexes[level] = index;
    if (level == next_release.level) {
        check_first_use(c, index);
    }
    /* A member that crashes now may be rolled back before it has the entry, or
     * be changing the schema of its state.db. */
    for (unsigned i = 0; i < c->n_slots; i++) {
        cluster_schedule_targeted_fault(c, &c->processes[i]);
    }
}

/* The members that keep p from the first use of a level. */
struct obstacles {
    unsigned voters;   /* old, or not connected */
    unsigned learners; /* old and connected */
};

static void count_obstacle(const struct process *p, raft_id id, bool is_voter,
                           unsigned level, struct obstacles *o)
{
    unsigned supported = p->effects.member_level(p->effects.context, id);

    if (id != p->id && supported < level) {
        o->voters += is_voter;
        o->learners += !is_voter && supported != 0;
    }
}

static struct obstacles find_obstacles(const struct process *p, unsigned level)
{
    const struct members *applied = applier_member_set(p->applier);
    const struct raft_configuration *newest =
        raft_configuration_now(node_raft(p->node));
    struct obstacles o = {.voters = applied->n == 0};

    if (level <= applier_level(p->applier)) {
        return (struct obstacles){};
    }
    for (size_t i = 0; i < applied->n; i++) {
        count_obstacle(p, applied->list[i].id, !applied->list[i].is_learner,
                       level, &o);
    }
    for (size_t i = 0; i < newest->n_servers; i++) {
        count_obstacle(p, newest->servers[i].id,
                       newest->servers[i].role != RAFT_LEARNER, level, &o);
    }
    return o;
}

void upgrades_check_forward(struct process *p, ProtobufCBinaryData command)
{
    Pawl__Command__V1__Command *c =
        pawl__command__v1__command__unpack(nullptr, command.len, command.data);
    struct obstacles o = find_obstacles(p, c->level);

    if (o.voters + o.learners > 0) {
        oracle_fail(&p->cluster->oracle,
                    "J9: n%" PRIu64 " proposes the first command of level %u, "
                    "although a voter or a connected learner may be too old",
                    p->id, c->level);
    }
    pawl__command__v1__command__free_unpacked(c, nullptr);
}

void upgrades_check_rejection(struct process *p)
{
    struct obstacles o = find_obstacles(p, next_release.level);

    p->cluster->stats.old_learner_rejections += o.voters == 0;
    if (o.voters + o.learners == 0) {
        oracle_fail(&p->cluster->oracle,
                    "J9: n%" PRIu64 " rejects the next level, although all "
                    "voters and connected learners support it",
                    p->id);
    }
}

void upgrades_check_member(struct process *p)
{
    struct cluster *c = p->cluster;
    raft_index applied = applier_index(p->applier);
    unsigned level = upgrades_level_at(c, applied);

    if (level > p->start->config.release->level) {
        oracle_fail(&c->oracle,
                    "J9: n%" PRIu64 " has applied entry %" PRIu64
                    ", whose level it does not support",
                    p->id, c->level_indexes[level]);
    } else if (applier_level(p->applier) != level) {
        oracle_fail(&c->oracle,
                    "J9: n%" PRIu64 " has level %u at entry %" PRIu64, p->id,
                    applier_level(p->applier), applied);
    }
}

void upgrades_record_too_old(struct process *p)
{
    struct cluster *c = p->cluster;

    TRACE(c, "n%" PRIu64 " is too old", p->id);
    if (upgrades_level_at(c, c->model.index) <=
        p->start->config.release->level) {
        oracle_fail(&c->oracle,
                    "J9: n%" PRIu64 " wrongly reports that it is too old",
                    p->id);
    }
    p->must_upgrade = true;
    c->stats.too_old_exits += process_is_up(p);
    c->stats.too_old_starts += !process_is_up(p);
}
