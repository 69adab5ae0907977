/*
 * member.c - member changes: the leader's checks, one change at a time, and the
 * automatic promotion of learners.
 *
 */
#include <inttypes.h>
#include <stdlib.h>

#include "server/base/logger.h"
#include "server/node/internal.h"
#include "server/state/membership.h"

typedef Pawl__Command__V1__MemberChange member_change;

/* ---- the leader's checks ------------------------------------------------- */

/* Each voter has a key. Without one it could lose its data, and return with the
 * same id (F6). The limits of a learner that is too small would refuse all puts
 * once it votes. */
static bool may_promote(const struct node *n, const struct member *m)
{
    return member_key(m).size > 0 && raft_may_promote(n->raft, m->id) &&
           node_learner_shortage(n, m->id) == NODE_LACKS_NOTHING;
}

/* Read which members are active and have caught up. False: some may be active
 * but have not responded yet. */
static bool read_progress(const struct node *n, const struct members *ms,
                          bool *active, bool *caught_up)
{
    struct raft_progress p;
    bool is_complete = true;

    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        for (size_t j = 0; j < ms->n; j++) {
            if (ms->list[j].id == p.id) {
                active[j] = p.recently_active || p.id == n->config.id;
                caught_up[j] = may_promote(n, &ms->list[j]);
                is_complete = is_complete && (active[j] || !p.may_be_active);
            }
        }
    }
    return is_complete;
}

/*
 * The checks are valid only if the newest configuration is applied. A proposal
 * of an earlier leader is either in force or lost once an entry of this
 * leader's term is committed.
 */
static bool is_settled(const struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);

    return raft_has_committed_in_term(n->raft) &&
           !raft_configuration_is_joint(c) &&
           raft_configuration_at(n->raft, applier_index(n->applier)) == c;
}

static enum node_change propose(struct node *n, const member_change *change,
                                enum status *why)
{
    struct raft_configuration target;
    raft_index index; /* not needed: the request is completed when the entry is
                         applied */
    enum raft_status st;

    membership_target(applier_member_set(n->applier), change, &target);
    members_add_identity(&target,
                         members_identity(raft_configuration_now(n->raft)));
    target.lease_ms = n->config.lease_ms;
    st = raft_propose_configuration(n->raft, &target, &index);
    membership_target_release(&target);
    switch (st) {
    case RAFT_OK:
        return NODE_CHANGE_TAKEN;
    case RAFT_NOT_LEADER:
    case RAFT_BUSY:
    case RAFT_CHANGE_PENDING:
        return NODE_CHANGE_LATER;
    default:
        *why =
            st == RAFT_TOO_LARGE ? ST_REQUEST_TOO_LARGE : ST_PROPOSAL_DROPPED;
        return NODE_CHANGE_REFUSED;
    }
}

static enum node_change
check_and_propose(struct node *n, const member_change *change, enum status *why)
{
    const struct members *ms = applier_member_set(n->applier);
    bool *active = mem_alloc(ms->n, sizeof(*active));
    bool *caught_up = mem_alloc(ms->n, sizeof(*caught_up));
    struct membership_view v = {.leader = n->config.id,
                                .members = ms,
                                .active = active,
                                .caught_up = caught_up};
    bool is_complete;

    is_complete = read_progress(n, ms, active, caught_up);
    *why = membership_check(&v, change);
    free(active);
    free(caught_up);
    if (!is_complete && (*why == ST_UNHEALTHY || change->only_if_silent)) {
        return NODE_CHANGE_LATER;
    }
    if (*why != ST_OK) {
        return NODE_CHANGE_REFUSED;
    }
    return propose(n, change, why);
}

enum node_change node_try_change(struct node *n, const uint8_t *data,
                                 size_t size, enum status *why)
{
    enum node_change outcome = NODE_CHANGE_LATER;
    struct arena arena;
    const member_change *change;

    *why = ST_NOT_APPLIED;
    if (n->in_ready || !is_settled(n)) {
        return NODE_CHANGE_LATER;
    }
    arena_init(&arena);
    change =
        pawl__command__v1__member_change__unpack(&arena.allocator, size, data);
    outcome = change != NULL ? check_and_propose(n, change, why)
                             : NODE_CHANGE_REFUSED;
    arena_release(&arena);
    return outcome;
}

bool node_leads_and_has_applied(const struct node *n)
{
    return raft_role(n->raft) == RAFT_LEADER &&
           applier_term(n->applier) == raft_current_term(n->raft);
}

raft_id node_new_member_id(const struct node *n, char *const *peer_urls,
                           size_t n_peer_urls)
{
    return n->env.new_member_id(n->env.context, peer_urls, n_peer_urls);
}

void node_change_members(struct node *n, struct node_proposal *p,
                         member_change *change, struct arena *arena)
{
    uint8_t *data;

    node_number_proposal(n, p);
    change->member = n->config.id;
    change->incarnation = n->config.incarnation;
    change->request = p->request;
    p->size = pawl__command__v1__member_change__get_packed_size(change);
    data = arena_alloc(arena, p->size);
    pawl__command__v1__member_change__pack(change, data);
    p->data = data;
    p->is_change = true;
    p->level = 0;
    node_queue_proposal(n, p, false);
}

/* ---- forwarded changes --------------------------------------------------- */

void node_forwarded_change(struct node *n, raft_id from,
                           const Pawl__Peer__V1__Forward *item)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    enum status why;

    result.request = item->request;
    result.term = item->term;
    result.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_NOT_LEADER;
    if (item->term == raft_current_term(n->raft) &&
        raft_role(n->raft) == RAFT_LEADER) {
        switch (node_try_change(n, item->member_change.data,
                                item->member_change.len, &why)) {
        case NODE_CHANGE_TAKEN:
            return; /* completed when the sender applies it */
        case NODE_CHANGE_LATER:
            break; /* the sender repeats it on its next tick */
        case NODE_CHANGE_REFUSED:
            result.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_REFUSED;
            result.why = why;
            break;
        }
    }
    n->env.forward_reply(n->env.context, from, &result);
}

/* ---- automatic changes --------------------------------------------------- */

static void promote(struct node *n, const struct members *ms,
                    const struct member *m)
{
    member_change change;
    enum status why;

    membership_promotion(ms, m, &change);
    if (check_and_propose(n, &change, &why) == NODE_CHANGE_TAKEN) {
        log_line(LOG_INFO, "learner %s has caught up and becomes a voter",
                 members_label(ms, m->id).text);
    }
}

/*
 * Publish this leader's read lease in the configuration, because the next
 * leader has to wait until it ends. If this leader uses none, it publishes
 * that.
 */
static void publish_read_lease(struct node *n)
{
    unsigned now_ms = raft_configuration_now(n->raft)->lease_ms;
    enum status why;

    if (raft_role(n->raft) == RAFT_LEADER && now_ms != n->config.lease_ms &&
        is_settled(n) && propose(n, NULL, &why) == NODE_CHANGE_TAKEN) {
        log_line(LOG_INFO, "read lease: %u ms from now on, %u ms before",
                 n->config.lease_ms, now_ms);
    }
}

void node_members_tick(struct node *n)
{
    const struct members *ms = applier_member_set(n->applier);

    publish_read_lease(n);
    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        if (m->is_learner && m->auto_promote && may_promote(n, m) &&
            is_settled(n)) {
            promote(n, ms, m);
            return;
        }
    }
}

/* ---- applied ------------------------------------------------------------- */

void node_members_applied(struct node *n)
{
    const struct members *ms = applier_member_set(n->applier);
    struct arena arena;
    char *text;

    arena_init(&arena);
    text = arena_printf(&arena, "%s", "");
    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        text = arena_printf(&arena, "%s%s%" PRIx64 " (%s%s%s)", text,
                            i > 0 ? ", " : "", m->id, m->name,
                            m->name[0] != '\0' ? ", " : "",
                            m->is_learner ? "learner" : "voter");
    }
    log_line(LOG_INFO, "members: %s", text);
    arena_release(&arena);
}
