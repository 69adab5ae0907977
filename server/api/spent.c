/*
 * spent.c - see spent.h.
 */
#include "server/api/spent.h"

#include <stdlib.h>

#include "server/node/proposal.h"
#include "server/request/write.h"

/* The limit on proposed revokes. It is high, so that they keep up with many
 * concurrent puts. */
#define REVOKES_MAX 1024

struct spent_revoke {
    struct node_proposal proposal; /* must be first, for casts */
    LIST_ENTRY(spent_revoke) link;
    struct spent_revokes *all;
    struct arena arena;
};

static void on_revoked(struct node_proposal *p, enum status st,
                       const struct apply_result *result)
{
    struct spent_revoke *r = (struct spent_revoke *)p;

    (void)st;
    (void)result;
    LIST_REMOVE(r, link);
    r->all->n--;
    arena_release(&r->arena);
    free(r);
}

static void propose_revoke(struct spent_revokes *rs, const struct service *s,
                           int64_t id)
{
    Pawl__Command__V1__LeaseRevoke revoke =
        PAWL__COMMAND__V1__LEASE_REVOKE__INIT;
    Pawl__Command__V1__Command *cmd =
        COMMAND_WITH(LEASE_REVOKE, lease_revoke, &revoke);
    struct spent_revoke *r = mem_alloc(1, sizeof(*r));

    revoke.id = id;
    cmd->by_member = true;
    r->proposal.done = on_revoked;
    r->all = rs;
    arena_init(&r->arena);
    LIST_INSERT_HEAD(&rs->list, r, link);
    rs->n++;
    node_propose(s->node, &r->proposal, cmd, &r->arena, false);
}

void spent_revokes_iteration(struct spent_revokes *rs, const struct service *s)
{
    struct leases *ls = applier_leases(s->applier);
    int64_t id;

    while (rs->n < REVOKES_MAX &&
           (id = leases_take_spent(ls, node_now_ms(s->node))) != 0) {
        propose_revoke(rs, s, id);
    }
}

void spent_revokes_stop(struct spent_revokes *rs, const struct service *s)
{
    struct spent_revoke *r;

    while ((r = LIST_FIRST(&rs->list)) != nullptr) {
        node_cancel_proposal(s->node, &r->proposal);
        on_revoked(&r->proposal, ST_STOPPED, nullptr);
    }
}
