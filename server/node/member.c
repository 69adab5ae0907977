/*
 * member.c - membership changes on the leader: it checks each change, makes one
 * change at a time, and promotes learners that have caught up.
 */
#include "server/node/member.h"

#include <inttypes.h>
#include <stdlib.h>

#include "server/base/logger.h"
#include "server/node/append.h"
#include "server/node/internal.h"
#include "server/node/reports/learner.h"
#include "server/state/membership.h"

typedef Pawl__Command__V1__MemberChange member_change;

/* The voters have at least this number of election timeouts to store a barrier.
 */
#define BARRIER_TIMEOUTS 2
/* An index that no voter has stored. */
#define UNSTORED_INDEX UINT64_MAX

/*
 * A barrier is an empty entry that the leader appends when a change is
 * requested. A voter that stores it has proved that its connection and disk
 * worked after that request.
 */
struct node_barrier {
    raft_term term;                        /* 0: there is no barrier */
    raft_index index;                      /* of the empty entry */
    uint64_t deadline_ms;                  /* in node_now_ms() time */
    uint64_t member, incarnation, request; /* as in its MemberChange */
};

struct node_barrier *node_barrier_new(void)
{
    return mem_alloc(1, sizeof(struct node_barrier));
}

raft_id node_new_member_id(const struct node *n, char *const *peer_urls,
                           size_t n_peer_urls)
{
    return n->env.new_member_id(n->env.context, peer_urls, n_peer_urls);
}

bool node_leads_and_has_applied(const struct node *n)
{
    return node_leads(n) &&
           applier_term(n->applier) == raft_current_term(n->raft);
}

/* ---- the leader's checks ------------------------------------------------- */

/*
 * A learner needs a published peer key to become a voter. Without the key it
 * could lose its data, and return unnoticed with the same id (F6). It must also
 * have enough memory and disk space for the data, or its limits would make the
 * cluster reject all puts.
 */
static bool may_promote(const struct node *n, const struct member *m)
{
    return member_key(m).size > 0 && raft_may_promote(n->raft, m->id) &&
           node_learner_shortage(n, m->id) == NODE_LACKS_NOTHING;
}

/* Find out which members are active, and which have caught up. Returns false if
 * a member may be active but has not had the time to respond yet. */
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
 * A change is checked against the applied member list, so that list must be the
 * newest configuration. The leader must also have committed an entry of its own
 * term: only then is a change of an earlier leader either in effect or lost.
 */
static bool is_ready_for_change(const struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);

    return raft_has_committed_in_term(n->raft) &&
           !raft_configuration_is_joint(c) &&
           raft_configuration_at(n->raft, applier_index(n->applier)) == c;
}

/* Append the configuration that change leads to. */
static enum status propose_change(struct node *n, const member_change *change)
{
    struct raft_configuration target;
    raft_index index; /* unused: the entry itself names its request */
    enum raft_status st;

    membership_target(applier_member_set(n->applier), change, &target);
    members_add_identity(&target,
                         members_identity(raft_configuration_now(n->raft)));
    st = raft_propose_configuration(n->raft, &target, &index);
    membership_target_release(&target);
    switch (st) {
    case RAFT_OK:
        return ST_OK;
    case RAFT_NOT_LEADER:
    case RAFT_BUSY:
    case RAFT_CHANGE_PENDING:
        return NODE_TRY_LATER;
    case RAFT_TOO_LARGE:
        return ST_REQUEST_TOO_LARGE;
    default:
        return ST_PROPOSAL_DROPPED;
    }
}

/* Check a change against the members' recent activity. */
static enum status check_change(const struct node *n,
                                const member_change *change)
{
    const struct members *ms = applier_member_set(n->applier);
    bool *active = mem_alloc(ms->n, sizeof(*active));
    bool *caught_up = mem_alloc(ms->n, sizeof(*caught_up));
    struct membership_view v = {.leader = n->config.id,
                                .members = ms,
                                .active = active,
                                .caught_up = caught_up};
    bool is_complete = read_progress(n, ms, active, caught_up);
    enum status st = membership_check(&v, change);

    free(active);
    free(caught_up);
    if (!is_complete && (st == ST_UNHEALTHY || change->only_if_unresponsive)) {
        return NODE_TRY_LATER;
    }
    return st;
}

/* ---- barriers ------------------------------------------------------------ */

/* Returns true if the member's log matches the leader's up to index. */
static bool has_stored(const struct node *n, raft_id id, raft_index index)
{
    struct raft_progress p;

    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        if (p.id == id) {
            return p.match_index >= index;
        }
    }
    return false;
}

/*
 * Returns true if the leader and the voters that have stored this entry would
 * be a quorum after the change. Pass UNSTORED_INDEX to test the leader alone.
 */
static bool new_quorum_has_stored(const struct node *n,
                                  const member_change *change, raft_index index)
{
    const struct members *ms = applier_member_set(n->applier);
    bool *active = mem_alloc(ms->n, sizeof(*active));
    struct membership_view v = {
        .leader = n->config.id, .members = ms, .active = active};
    bool is_quorum;

    for (size_t i = 0; i < ms->n; i++) {
        raft_id id = ms->list[i].id;
        /* The leaving member counts as active, because the removal of an
         * inactive voter would be accepted without a quorum check. */
        bool is_leaving = id == change->id;

        active[i] =
            id == n->config.id || is_leaving || has_stored(n, id, index);
    }
    is_quorum = membership_check(&v, change) == ST_OK;
    free(active);
    return is_quorum;
}

/* A promotion needs no barrier: it adds a voter that has just caught up, so it
 * keeps any quorum. */
static bool needs_barrier(const struct node *n, const member_change *change)
{
    bool may_cost_quorum =
        change->kind == PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__ADD ||
        change->kind == PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REMOVE;

    return may_cost_quorum && !new_quorum_has_stored(n, change, UNSTORED_INDEX);
}

/*
 * A retried request gets a new barrier, so a timeout that slow disks miss would
 * prevent every change. The voters therefore get as long as a write may take,
 * less an election timeout in which a rejection can still reach the client.
 */
static unsigned barrier_timeout_ms(const struct node_config *c)
{
    return MAX(c->request_timeout_ms, (BARRIER_TIMEOUTS + 1) * c->election_ms) -
           c->election_ms;
}

/*
 * The barrier entry is an empty lease checkpoint, which changes nothing. If the
 * log does not accept it now, there is no barrier, and the next tick tries
 * again.
 */
static void begin_barrier(struct node *n, const member_change *change)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__LeaseCheckpoint of_no_lease =
        PAWL__COMMAND__V1__LEASE_CHECKPOINT__INIT;
    raft_index index;

    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_CHECKPOINT;
    cmd.lease_checkpoint = &of_no_lease;
    index = node_append_own(n, &cmd);
    *n->barrier = (struct node_barrier){
        .term = index != 0 ? raft_current_term(n->raft) : 0,
        .index = index,
        .deadline_ms = node_now_ms(n) + barrier_timeout_ms(&n->config),
        .member = change->member,
        .incarnation = change->incarnation,
        .request = change->request,
    };
}

static bool has_barrier(const struct node *n, const member_change *change)
{
    const struct node_barrier *p = n->barrier;

    return p->term == raft_current_term(n->raft) &&
           p->member == change->member &&
           p->incarnation == change->incarnation &&
           p->request == change->request;
}

/*
 * A voter that has just failed still counts as active for check_change(), so
 * this function appends a barrier. The request is retried on each tick while
 * the result is NODE_TRY_LATER. One barrier runs at a time, and serves only its
 * own request.
 */
static enum status await_quorum(struct node *n, const member_change *change)
{
    const struct node_barrier *p = n->barrier;
    bool exists = p->term == raft_current_term(n->raft);
    bool is_running = exists && node_now_ms(n) < p->deadline_ms;

    if (!has_barrier(n, change)) {
        if (!is_running) {
            begin_barrier(n, change);
        }
        return NODE_TRY_LATER;
    }
    if (is_running && !new_quorum_has_stored(n, change, p->index)) {
        return NODE_TRY_LATER;
    }
    /* The voters have confirmed the barrier, or its deadline has passed. */
    return is_running ? ST_OK : ST_UNHEALTHY;
}

static enum status check_and_propose(struct node *n,
                                     const member_change *change)
{
    enum status st = check_change(n, change);

    if (st == ST_OK && needs_barrier(n, change)) {
        st = await_quorum(n, change);
    }
    if (st != NODE_TRY_LATER && has_barrier(n, change)) {
        /* The next request need not wait for this barrier's deadline. */
        n->barrier->term = 0;
    }
    return st == ST_OK ? propose_change(n, change) : st;
}

enum status node_append_change(struct node *n, const uint8_t *data, size_t size)
{
    struct arena arena;
    const member_change *change;
    enum status st;

    if (!is_ready_for_change(n)) {
        return NODE_TRY_LATER;
    }
    arena_init(&arena);
    change =
        pawl__command__v1__member_change__unpack(&arena.allocator, size, data);
    st = change != nullptr ? check_and_propose(n, change)
                           : ST_COMMAND_NOT_APPLIED;
    arena_release(&arena);
    return st;
}

/* ---- automatic changes --------------------------------------------------- */

static void promote(struct node *n, const struct members *ms,
                    const struct member *m)
{
    member_change change;

    membership_promotion(ms, m, &change);
    if (check_and_propose(n, &change) == ST_OK) {
        log_line(LOG_INFO, "learner %s has caught up; promoting it to a voter",
                 members_label(ms, m->id).text);
    }
}

void node_members_tick(struct node *n)
{
    const struct members *ms = applier_member_set(n->applier);

    for (size_t i = 0; i < ms->n; i++) {
        const struct member *m = &ms->list[i];

        if (m->auto_promote && may_promote(n, m) && is_ready_for_change(n)) {
            promote(n, ms, m);
            return;
        }
    }
}

/* ---- the member list ----------------------------------------------------- */

/* A member that has lost its state, or was stopped before it first wrote
 * state.db, has no usable applied list. It takes the members from the newest
 * configuration in its log. */
static void announce_logged_members(struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    struct members logged = {};
    struct arena arena;

    arena_init(&arena);
    members_update(&logged, c, members_decode(c, &arena));
    if (logged.n > 0) {
        n->env.members(n->env.context, logged.list, logged.n);
    }
    members_release(&logged);
    arena_release(&arena);
}

void node_announce_members(struct node *n)
{
    const struct members *ms = applier_member_set(n->applier);

    if (ms->n > 0 &&
        applier_index(n->applier) + 1 >= raft_first_index(n->raft)) {
        n->env.members(n->env.context, ms->list, ms->n);
    } else {
        announce_logged_members(n);
    }
}

static void log_members(const struct members *ms)
{
    struct arena arena;
    const char *text = "";

    arena_init(&arena);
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

/*
 * Only the newest committed configuration is announced and logged, because a
 * member that replays old entries must not connect to former members.
 */
void node_members_applied(struct node *n, const struct raft_entry *e)
{
    if (raft_configuration_at(n->raft, e->index) ==
        raft_configuration_at(n->raft, raft_commit_index(n->raft))) {
        log_members(applier_member_set(n->applier));
        node_announce_members(n);
    }
}
