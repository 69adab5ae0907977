/*
 * convergence.c - which members must have caught up.
 */
#include "tests/sim/node/convergence.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/node/boot.h"
#include "tests/sim/node/cluster.h"

/* ---- members and machines ------------------------------------------------ */

static const struct members *members(const struct cluster *c)
{
    return applier_member_set(c->reference);
}

static const struct seen_config *config_now(const struct cluster *c)
{
    const struct oracle *o = &c->oracle;

    return configs_at(&o->configs, &o->committed, o->committed.last);
}

/* The machine that currently runs this member, or NULL. */
static const struct process *machine_of(const struct cluster *c, raft_id id)
{
    const struct process *p = cluster_member((struct cluster *)c, id);

    return p != nullptr && p->in_use && !p->over ? p : nullptr;
}

/* The slot of the machine at the member's address; see machines_init(). */
static unsigned member_slot(const struct member *m)
{
    const char *port = strrchr(m->peer_urls[0], ':') + 1;

    return (unsigned)(strtoul(port, nullptr, 10) % 100) - 1;
}

static bool has_url(const struct member *m, const char *url)
{
    for (size_t i = 0; i < m->n_peer_urls; i++) {
        if (strcmp(m->peer_urls[i], url) == 0) {
            return true;
        }
    }
    return false;
}

/*
 * True if p has no member id yet, and has the address of m, so that it may
 * become m.
 */
static bool may_become(const struct process *p, const struct member *m)
{
    return p->in_use && !p->over && p->id == 0 &&
           has_url(m, p->cluster->machines[p->slot].peer_urls[0]);
}

bool convergence_has_machine(const struct cluster *c, const struct member *m)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (may_become(&c->processes[i], m)) {
            return true;
        }
    }
    return machine_of(c, m->id) != nullptr;
}

bool convergence_is_replaced(const struct cluster *c, const struct member *m)
{
    const struct members *ms = members(c);

    for (size_t i = 0; i < ms->n; i++) {
        if (ms->list[i].replaces == m->id) {
            return true;
        }
    }
    return false;
}

/* ---- what cannot be expected --------------------------------------------- */

/* Does a current member run at the address that `known` once had? */
static bool is_still_there(const struct cluster *c, const struct process *p,
                           const struct member *known,
                           const struct seen_config *now)
{
    const struct process *q = &c->processes[member_slot(known)];

    return q != p && process_is_up(q) && seen_config_names(now, q->id) &&
           strcmp(known->peer_urls[0], c->machines[q->slot].peer_urls[0]) == 0;
}

/* True if the list has members, but none of them is still at its address. */
static bool are_all_gone(const struct cluster *c, const struct process *p,
                         const struct members *known)
{
    for (size_t i = 0; i < known->n; i++) {
        if (is_still_there(c, p, &known->list[i], config_now(c))) {
            return false;
        }
    }
    return known->n > 0;
}

/*
 * True if no member of the newest configuration in the log of p is still at its
 * address.
 */
static bool are_logged_members_gone(const struct cluster *c,
                                    const struct process *p)
{
    const struct raft_configuration *newest =
        raft_configuration_now(node_raft(p->node));
    struct members logged = {};
    struct arena arena;
    bool are_gone;

    arena_init(&arena);
    members_update(&logged, newest, members_decode(newest, &arena));
    are_gone = are_all_gone(c, p, &logged);
    members_release(&logged);
    arena_release(&arena);
    return are_gone;
}

/*
 * A member takes the addresses of the others from its state machine. Without a
 * usable state, it uses those in the response to its join or, after a restart,
 * those in its log. The oracle does not look at the member's connections,
 * because that would excuse a member that fails to open one.
 */
bool convergence_is_cut_off(const struct cluster *c, const struct process *p)
{
    const struct members *applied, *joined;

    if (seen_config_names(config_now(c), p->id) || !process_is_up(p)) {
        return false;
    }
    applied = applier_member_set(p->applier);
    joined = &p->start->joined.members;
    if (applied->n > 0 && !raft_needs_snapshot(node_raft(p->node))) {
        return are_all_gone(c, p, applied);
    }
    return joined->n > 0 ? are_all_gone(c, p, joined)
                         : are_logged_members_gone(c, p);
}

/*
 * True if p asks for its member id and cannot get one, because no member
 * without a machine has its address. It gives up or waits, like a server that
 * was started before it was added.
 */
static bool cannot_get_id(const struct cluster *c, const struct process *p,
                          const struct seen_config *now)
{
    const struct members *ms = members(c);

    if (!boot_is_asking(p) || (p->id != 0 && seen_config_names(now, p->id))) {
        return false;
    }
    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        if (may_become(p, m) && machine_of(c, m->id) == nullptr &&
            !convergence_is_replaced(c, m)) {
            return false;
        }
    }
    return true;
}

/* ---- members that have not caught up ------------------------------------- */

static bool say(char *text, size_t size, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static bool say(char *text, size_t size, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    if (text != nullptr) {
        (void)vsnprintf(text, size, format, args);
    }
    va_end(args);
    return false;
}

/* A member without data, or without a machine, is replaced or removed. */
static bool have_machines(const struct cluster *c, const struct seen_config *s,
                          char *text, size_t size)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->servers[i].role != RAFT_LEARNER &&
            machine_of(c, s->servers[i].id) == nullptr) {
            return say(text, size,
                       "voter n%" PRIu64 " has no data any more, and no member "
                       "replaced it",
                       s->servers[i].id);
        }
    }
    return true;
}

static bool is_machine_caught_up(const struct cluster *c,
                                 const struct process *p,
                                 const struct seen_config *s, char *text,
                                 size_t size)
{
    raft_index last = c->oracle.committed.last;

    if (!p->in_use || p->over || limits_keep_down(p) ||
        cannot_get_id(c, p, s) ||
        (!boot_is_asking(p) && convergence_is_cut_off(c, p))) {
        return true;
    }
    if (boot_is_asking(p)) {
        return say(
            text, size,
            "machine %u asks for its member id, and the members name one at "
            "its address",
            p->slot + 1);
    }
    if (boot_is_repairing(p)) {
        return say(text, size,
                   "n%" PRIu64 " is being repaired, faults are over", p->id);
    }
    if (!process_is_up(p)) {
        return say(text, size,
                   "n%" PRIu64 " (machine %u) is down: nothing stops it", p->id,
                   p->slot + 1);
    }
    if (!seen_config_names(s, p->id)) {
        return say(text, size,
                   "n%" PRIu64 " runs on: it was removed, and members that it "
                   "connects to know that",
                   p->id);
    }
    return p->applied >= last ||
           say(text, size,
               "n%" PRIu64 " has applied %" PRIu64 " of %" PRIu64
               ": it is a member, runs, and all links work",
               p->id, p->applied, last);
}

bool convergence_is_reached(const struct cluster *c, char *text, size_t size)
{
    const struct seen_config *s = config_now(c);

    if (!have_machines(c, s, text, size)) {
        return false;
    }
    for (unsigned i = 0; i < c->n_slots; i++) {
        if (!is_machine_caught_up(c, &c->processes[i], s, text, size)) {
            return false;
        }
    }
    return true;
}

/* ---- descriptions for failure messages ----------------------------------- */

static const char *describe_activity(const struct process *p)
{
    if (p == nullptr) {
        return " has no machine";
    }
    if (boot_is_asking(p)) {
        return " asks for its member id";
    }
    if (boot_is_repairing(p)) {
        return " is being repaired";
    }
    if (!process_is_up(p)) {
        return " is down";
    }
    if (raft_needs_snapshot(node_raft(p->node))) {
        return " has no state";
    }
    return raft_role(node_raft(p->node)) == RAFT_LEADER ? " leads"
           : raft_abstains(node_raft(p->node))          ? " abstains"
                                                        : "";
}

void convergence_show(const struct cluster *c, char *text, size_t size)
{
    const struct seen_config *s = config_now(c);
    size_t used = (size_t)snprintf(text, size, "committed %" PRIu64 ";",
                                   c->oracle.committed.last);

    for (unsigned i = 0; i < s->n && used < size; i++) {
        const struct process *p = machine_of(c, s->servers[i].id);

        used +=
            (size_t)snprintf(text + used, size - used, "%s n%" PRIu64 "%c%s",
                             i > 0 ? "," : "", s->servers[i].id,
                             "lvJLD"[s->servers[i].role], describe_activity(p));
        if (p != nullptr && used < size) {
            used += (size_t)snprintf(text + used, size - used,
                                     " log %" PRIu64 " applied %" PRIu64,
                                     p->submitted.last, p->applied);
        }
    }
}
