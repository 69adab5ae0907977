/*
 * base.c - small helpers that use only the shared fields of struct node. They
 * call no other file of the node.
 */
#include "server/node/base.h"

#include "server/node/internal.h"

struct node_stats node_stats(const struct node *n)
{
    return n->stats;
}

struct raft *node_raft(struct node *n)
{
    return n->raft;
}

struct applier *node_applier(struct node *n)
{
    return n->applier;
}

struct tasks *node_tasks(struct node *n)
{
    return &n->tasks;
}

uint64_t node_now_ms(const struct node *n)
{
    return n->env.now_ms(n->env.context);
}

uint64_t node_boot_ms(const struct node *n)
{
    return n->env.boot_ms != nullptr ? n->env.boot_ms(n->env.context)
                                     : node_now_ms(n);
}

bool node_is_voter(const struct node *n, raft_id id)
{
    return node_role_of(n, id) != RAFT_LEARNER;
}

bool node_leads(const struct node *n)
{
    return raft_role(n->raft) == RAFT_LEADER;
}

bool node_is_settled_leader(const struct node *n)
{
    return node_leads(n) && n->settled_term == raft_current_term(n->raft);
}

enum raft_server_role node_role_of(const struct node *n, raft_id id)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);

    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].id == id) {
            return c->servers[i].role;
        }
    }
    return RAFT_LEARNER;
}

enum status node_timeout_status(const struct node *n, bool was_sent)
{
    if (!was_sent) {
        return ST_NO_LEADER;
    }
    return raft_leader(n->raft) == 0 ? ST_TIMEOUT_LEADER_FAILED : ST_TIMEOUT;
}
