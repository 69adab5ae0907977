/*
 * core_membership.c - membership changes: any member may get any role, mostly a
 * few at a time. Ids are never reused.
 */
#include <inttypes.h>

#include "tests/sim/core/core_cluster.h"

#define MEMBERS_MAX 7

/*
 * The ids in the newest committed configuration, or with `any` in any committed
 * one.
 */
static uint64_t named(const struct core_cluster *cl, bool any)
{
    const struct oracle *o = &cl->oracle;
    raft_index upto = o->committed.last;
    uint64_t ids = 0;

    for (;;) {
        const struct seen_config *s =
            configs_at(&o->configs, &o->committed, upto);

        for (unsigned i = 0; s != nullptr && i < s->n; i++) {
            ids |= UINT64_C(1) << s->servers[i].id;
        }
        if (!any || s == nullptr || s->index <= 1) {
            return ids;
        }
        upto = s->index - 1;
    }
}

uint64_t core_committed_members(const struct core_cluster *cl)
{
    return named(cl, false);
}

static struct replica *find_leader(struct core_cluster *cl)
{
    unsigned first = (unsigned)core_between(cl, 0, cl->options.n_slots - 1);

    for (unsigned i = 0; i < cl->options.n_slots; i++) {
        struct replica *n = &cl->nodes[(first + i) % cl->options.n_slots];

        if (replica_is_up(n) && n->paused_until_us <= core_now(cl) &&
            raft_role(n->raft) == RAFT_LEADER) {
            return n;
        }
    }
    return nullptr;
}

static const struct raft_server *server_of(const struct raft_configuration *c,
                                           raft_id id)
{
    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].id == id) {
            return &c->servers[i];
        }
    }
    return nullptr;
}

static void draw_target(struct core_cluster *cl, const struct replica *leader,
                        struct raft_configuration *target)
{
    const struct raft_configuration *now = raft_configuration_now(leader->raft);
    uint64_t gone = named(cl, true) & ~core_committed_members(cl);
    uint64_t much = core_between(cl, 0, 4) == 0 ? 50 : 15;

    target->n_servers = 0;
    for (raft_id id = 1; id <= cl->options.n_slots; id++) {
        const struct raft_server *s = server_of(now, id);
        struct raft_server next = {id, s == nullptr ? RAFT_LEARNER : s->role};
        bool is_in = s != nullptr;

        if (core_between(cl, 0, 99) < much) {
            is_in = core_between(cl, 0, 99) < (s == nullptr ? 50 : 85);
            next.role =
                core_between(cl, 0, 99) < 70 ? RAFT_VOTER : RAFT_LEARNER;
        }
        if (is_in && !((gone >> id) & 1) && !cl->nodes[id - 1].is_retired &&
            target->n_servers < MEMBERS_MAX) {
            target->servers[target->n_servers++] = next;
        }
    }
}

/* A new member is started before the change, soon after it, or not at all. */
static void start_new(struct core_cluster *cl,
                      const struct raft_configuration *target)
{
    for (size_t i = 0; i < target->n_servers; i++) {
        struct replica *n = &cl->nodes[target->servers[i].id - 1];

        if (!n->is_used && core_between(cl, 0, 4) > 0) {
            n->is_used = true;
            core_schedule(cl, EVENT_START, (unsigned)n->id - 1,
                          core_draw_time(cl, 0, 1000000), 0);
        }
    }
}

static void promote_when_ready(struct replica *leader,
                               struct raft_configuration *target)
{
    for (size_t i = 0; i < target->n_servers; i++) {
        if (raft_may_promote(leader->raft, target->servers[i].id)) {
            target->servers[i].role = RAFT_VOTER;
        }
    }
}

void core_change_members(struct core_cluster *cl)
{
    struct raft_server servers[NODES_MAX];
    struct raft_configuration target = {.servers = servers};
    struct replica *leader = find_leader(cl);
    raft_index index = 0;
    enum raft_status st;

    core_schedule(cl, EVENT_CHANGE, 0,
                  core_between(cl, 1, cl->options.change_every_us), 0);
    if (leader == nullptr) {
        return;
    }
    draw_target(cl, leader, &target);
    if (core_between(cl, 0, 1)) {
        promote_when_ready(leader, &target);
    }
    st = raft_propose_configuration(leader->raft, &target, &index);
    TRACE(cl, "n%" PRIu64 " is asked for %zu members, entry %" PRIu64 ": %s",
          leader->id, target.n_servers, index, raft_status_text(st));
    if (st == RAFT_OK) {
        cl->stats.changes++;
        cl->stats.joint_changes +=
            raft_configuration_is_joint(raft_configuration_now(leader->raft));
        start_new(cl, &target);
        cl->busy = leader;
    }
}
