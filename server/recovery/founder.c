/*
 * founder.c - the time in which a sole founding member believes any caller.
 */
#include "server/recovery/founder.h"

#include "server/base/logger.h"
#include "server/peers/peers.h"

#define LOOPBACK_MS 60000

/* Is it written without a request of a client? */
static bool is_own_entry(const struct raft_entry *e, struct arena *arena)
{
    const Pawl__Command__V1__Command *c;

    if (e->type != RAFT_ENTRY_COMMAND) {
        return e->type == RAFT_ENTRY_NOOP || e->index == 1;
    }
    c = pawl__command__v1__command__unpack(&arena->allocator, e->size, e->data);
    return c != NULL && c->by_member;
}

/* The log decides, so a start that was interrupted changes nothing. */
static bool is_unused_and_alone(const struct raft *r, raft_id self)
{
    const struct raft_configuration *c = raft_configuration_now(r);
    bool is_unused = c->n_servers == 1 && c->servers[0].id == self &&
                     raft_first_index(r) == 1;
    struct arena arena;

    arena_init(&arena);
    for (raft_index i = 1; is_unused && i <= raft_last_index(r); i++) {
        is_unused = is_own_entry(raft_entry_at(r, i), &arena);
        arena_reset(&arena);
    }
    arena_release(&arena);
    return is_unused;
}

void founder_init(struct founder *f, const struct founder_config *config,
                  const struct raft *r, const struct node_config *node)
{
    /* Members begin an attempt to connect after each election timeout. */
    uint64_t ms = node->election_ms + peers_attempt_ms(node->election_ms);

    *f = (struct founder){.config = *config};
    if (!is_unused_and_alone(r, node->id)) {
        return;
    }
    /* Ticks, so that a process that is stalled does not miss the callers. */
    f->ticks_left = (config->is_exposed ? ms : LOOPBACK_MS) / node->tick_ms;
    if (config->is_exposed) {
        log_line(
            LOG_INFO,
            "this member is alone and has no data: clients wait for %u ms, "
            "in case members of an existing cluster connect to it",
            (unsigned)ms);
    }
}

void founder_tick(struct founder *f)
{
    if (f->ticks_left > 0) {
        f->ticks_left--;
    }
}

/* Until it has applied its log, the caller may be a member that was added and
 * removed. */
bool founder_believes_callers(const struct founder *f, struct node *n)
{
    return f->ticks_left > 0 ||
           (f->config.authenticates && node_leads_and_has_applied(n));
}

bool founder_is_waiting(const struct founder *f)
{
    return f->config.is_exposed && f->ticks_left > 0;
}

void founder_log_rejection(const char *data_dir)
{
    log_line(LOG_ERROR,
             "this member has created a cluster alone, but another server "
             "connected as a member of the same cluster. If this member has "
             "lost its data: move %s away, and start with "
             "--initial-cluster-state existing and all members in "
             "--initial-cluster. If there are no other members: close the peer "
             "port to that server, remove the file %s/rejected, and start "
             "again",
             data_dir, data_dir);
}
