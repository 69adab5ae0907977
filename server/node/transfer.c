/*
 * transfer.c - decides when a leader transfers its leadership, and to whom.
 *
 * The Raft core hands over by itself if the leader's disk stalls, or if it is
 * no longer a voter. This file starts a transfer in three more cases:
 *
 * - The leader is stopping, its disk is full, or state.db accepts no writes.
 *   Any active voter with free disk space will do; successor() picks the best.
 * - An operator names the next leader: node_move_leader().
 * - Another voter has a higher --leader-priority.
 *
 * Most of this file is about the last case. Priorities do not affect votes, so
 * they cannot prevent an election. Members report their priorities to each
 * other, and the winner of an election hands over afterwards. Each transfer
 * pauses writes, so the target must pass three tests, each of which includes
 * the one before:
 *
 * willing    The target reports that it is fit to lead: it has not just started
 *            or had a disk problem, needs no repair, and has no apply backlog.
 * eligible   That report is recent, and the target is not in a backoff.
 * preferred  The target has a higher priority than the leader, does not lag,
 *            and can reach all active followers.
 *
 * The backoff keeps an unstable member from causing one election after another.
 * Each new leader, and each target of a transfer by priority, begins a trial
 * period. It fails the trial if a member with a lower priority is the leader
 * before that period ends. For example, S1 has priority 2, S2 has priority 1,
 * and the election timeout is 1 s:
 *
 *      0 s  S2 hands over to S1, whose trial lasts until 600 s.
 *     40 s  S1 has paused, and S2 is elected. S1 gets a backoff of 5 s.
 *     45 s  S1 is healthy again, so S2 hands over. A new trial begins.
 *     70 s  The same happens again. The backoff is now 20 s, then 80 s, and
 *           at most 320 s. It is reset once S1 has led for a whole trial.
 *
 * A leader that an operator has chosen ignores priorities for ten minutes.
 * Otherwise it would undo the operator's transfer immediately.
 */
#include "server/node/transfer.h"

#include "server/base/logger.h"
#include "server/node/internal.h"
#include "server/node/reports/lag.h"
#include "server/node/reports/space.h"
#include "server/node/reports/table.h"
#include "server/node/state.h"
#include "server/state/members.h"

/* The following times are in election timeouts. */

/* A member does not ask for leadership for this time after its start, so that a
 * member in a crash loop never gets it. */
#define WARMUP_TIMEOUTS 3
/* A member does not ask for leadership for this time after its disk was full or
 * stalled, or after it began to stop. */
#define COOLDOWN_TIMEOUTS 30
/* A preferred member has failed if it does not take over, or if it loses
 * leadership within this trial period. */
#define TRIAL_TIMEOUTS 600
/* After a failure, that member is not preferred during a backoff, which grows
 * by a factor with each failure in a row. */
#define BACKOFF_TIMEOUTS_MIN 5u
#define BACKOFF_TIMEOUTS_MAX 320u
#define BACKOFF_FACTOR 4

/* Priorities do not apply for this time to a leader that an operator chose. */
#define OPERATOR_CHOICE_MS 600000
/* A member with more committed entries to apply would be a slow leader. */
#define UNAPPLIED_ENTRIES_MAX 5000

/* The rank of a member that leads only if no other can: see rank_of(). */
#define RANK_LAST (-1)
/* The rank of a member that could not campaign at the last heartbeat. It is
 * still tried if there is no other, because it may have recovered since. */
#define RANK_UNABLE (-2)

struct node_transfers {
    /* From this time on, this member asks for leadership. */
    uint64_t willing_from_ms;
    uint64_t hand_over_ms; /* the earliest time for a handover by this member */
    /* The term for which an operator has chosen this member as the leader. */
    raft_term chosen_term;
    uint64_t chosen_until_ms;
    /* The member whose leadership evaluate_trial() observes: the last known
     * leader, or the member to which this one has handed over. */
    raft_id on_trial;
    uint64_t trial_end_ms; /* see TRIAL_TIMEOUTS */
};

/* Returns the time that is this number of election timeouts from now. */
static uint64_t after_timeouts(const struct node *n, unsigned timeouts)
{
    return node_now_ms(n) + (uint64_t)timeouts * n->config.election_ms;
}

struct node_transfers *node_transfers_new(const struct node *n)
{
    struct node_transfers *t = mem_alloc(1, sizeof(*t));

    t->willing_from_ms = after_timeouts(n, WARMUP_TIMEOUTS);
    return t;
}

bool node_is_willing(const struct node *n)
{
    bool is_being_repaired =
        n->restoring || raft_abstains(n->raft) || raft_needs_snapshot(n->raft);
    bool has_backlog = raft_commit_index(n->raft) >
                       applier_index(n->applier) + UNAPPLIED_ENTRIES_MAX;

    return node_now_ms(n) >= n->transfers->willing_from_ms &&
           !is_being_repaired && !has_backlog;
}

/* ---- the successor ------------------------------------------------------- */

/* Returns true if the sender of r reports that it can reach the member id. */
static bool reaches(const struct member_report *r, raft_id id)
{
    for (size_t i = 0; i < r->last->n_reached; i++) {
        if (r->last->reached[i] == id) {
            return true;
        }
    }
    return false;
}

/* Returns true if a follower of this leader would be unable to reach the sender
 * of r, and so would have no leader after a transfer. */
static bool cuts_off_a_member(const struct node *n,
                              const struct member_report *r)
{
    struct raft_progress p;

    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        bool is_reached =
            p.id == r->id || p.id == n->config.id || reaches(r, p.id);

        if (p.recently_active && !is_reached) {
            return true;
        }
    }
    return false;
}

static unsigned priority_of(const struct node *n, raft_id id)
{
    const struct member_report *r = node_report_of(n, id);

    if (id == n->config.id) {
        return n->config.leader_priority;
    }
    return r != nullptr ? r->last->leader_priority : NODE_PRIORITY_DEFAULT;
}

/* Does the member ask for leadership, and has its backoff ended? */
static bool is_eligible(const struct node *n, raft_id id)
{
    const struct member_report *r = node_report_of(n, id);

    return r != nullptr && !r->is_expired && r->last->is_willing &&
           node_now_ms(n) >= r->backoff_end_ms;
}

/*
 * Returns the priority that counts for the choice of a successor. It is
 * RANK_LAST if the transfer would cost availability: writes wait until the
 * successor has the whole log, and a member without a leader serves no
 * requests. A priority above the default counts only if the member is eligible.
 */
static int64_t rank_of(const struct node *n, const struct raft_progress *p)
{
    const struct member_report *r = node_report_of(n, p->id);
    unsigned priority = priority_of(n, p->id);
    bool lags = node_lag_ms(n, p) > n->config.election_ms / 2;

    if (p->cannot_campaign) {
        return RANK_UNABLE;
    }
    if (lags || (r != nullptr && cuts_off_a_member(n, r))) {
        return RANK_LAST;
    }
    return is_eligible(n, p->id) ? priority
                                 : MIN(priority, NODE_PRIORITY_DEFAULT);
}

/* Should this leader hand over to that member because of their priorities? */
static bool is_preferred(const struct node *n, const struct raft_progress *p)
{
    return is_eligible(n, p->id) && rank_of(n, p) > n->config.leader_priority;
}

/* Returns the active voter with free disk space that has the highest rank, and
 * among those most of the log. Returns 0 if there is no such voter. */
static raft_id successor(const struct node *n, bool must_be_preferred)
{
    struct raft_progress p, best = {};
    int64_t best_rank = RANK_UNABLE;

    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        int64_t rank = rank_of(n, &p);

        if (p.id == n->config.id || node_role_of(n, p.id) != RAFT_VOTER ||
            !p.recently_active || p.state != RAFT_PROGRESS_REPLICATE ||
            node_member_is_full(n, p.id) ||
            (must_be_preferred && !is_preferred(n, &p))) {
            continue;
        }
        if (rank > best_rank ||
            (rank == best_rank && p.match_index > best.match_index)) {
            best = p;
            best_rank = rank;
        }
    }
    return best.id;
}

raft_id node_transfer_leadership(struct node *n)
{
    raft_id to = successor(n, false);

    n->transfers->willing_from_ms = after_timeouts(n, COOLDOWN_TIMEOUTS);
    return to != 0 && raft_transfer(n->raft, to) == RAFT_OK ? to : 0;
}

enum raft_status node_move_leader(struct node *n, raft_id to)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    enum raft_status st = raft_transfer(n->raft, to);

    if (st == RAFT_OK && to != n->config.id) {
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_CHOSEN_TERM;
        item.chosen_term = raft_current_term(n->raft) + 1;
        n->env.forward(n->env.context, to, &item);
    }
    return st;
}

void node_on_chosen(struct node *n, raft_term term)
{
    n->transfers->chosen_term = term;
    n->transfers->chosen_until_ms = node_now_ms(n) + OPERATOR_CHOICE_MS;
}

bool node_has_other_leader(const struct node *n)
{
    return raft_leader(n->raft) != 0 && raft_leader(n->raft) != n->config.id;
}

/* ---- ticks --------------------------------------------------------------- */

/*
 * Starts the period in which evaluate_trial() observes this member as the
 * leader.
 */
static void begin_trial(struct node *n, raft_id id)
{
    n->transfers->on_trial = id;
    n->transfers->trial_end_ms = after_timeouts(n, TRIAL_TIMEOUTS);
}

/* The sender of r has failed as leader, so it is not preferred for a while. */
static void begin_backoff(const struct node *n, struct member_report *r)
{
    unsigned longer =
        MAX(BACKOFF_FACTOR * r->backoff_timeouts, BACKOFF_TIMEOUTS_MIN);

    r->backoff_timeouts = MIN(longer, BACKOFF_TIMEOUTS_MAX);
    r->backoff_end_ms = after_timeouts(n, r->backoff_timeouts);
}

/* Every member counts the failures of the others, because any member may win
 * the next election. A handover to a higher priority is not a failure. */
static void evaluate_trial(struct node *n, uint64_t now_ms)
{
    const struct node_transfers *t = n->transfers;
    struct member_report *r = node_report_of(n, t->on_trial);
    raft_id leader = raft_leader(n->raft);

    if (leader == 0 || leader == t->on_trial || raft_is_transferring(n->raft)) {
        return;
    }
    if (r != nullptr && now_ms >= t->trial_end_ms) {
        r->backoff_timeouts = 0; /* it has passed its trial */
    } else if (r != nullptr && priority_of(n, leader) < priority_of(n, r->id)) {
        begin_backoff(n, r);
    }
    begin_trial(n, leader);
}

static void hand_over_by_priority(struct node *n, uint64_t now_ms)
{
    const struct node_transfers *t = n->transfers;
    raft_id to = successor(n, true);
    bool is_chosen = t->chosen_term == raft_current_term(n->raft) &&
                     now_ms < t->chosen_until_ms;
    bool must_wait = now_ms < t->hand_over_ms;

    if (to == 0 || is_chosen || must_wait) {
        return;
    }
    if (raft_transfer(n->raft, to) != RAFT_OK) {
        return;
    }
    log_line(LOG_INFO,
             "transferring leadership to %s, which has a higher "
             "--leader-priority",
             members_label(applier_member_set(n->applier), to).text);
    begin_trial(n, to);
}

static void hand_over_for_space(struct node *n)
{
    raft_id to = node_transfer_leadership(n);

    if (to == 0) {
        return;
    }
    log_line(LOG_WARN, "%s: transferring leadership to %s",
             node_state_is_stuck(n) ? "state.db is not accepting writes"
                                    : "out of disk space",
             members_label(applier_member_set(n->applier), to).text);
    node_space_delay_transfer(n, after_timeouts(n, 2));
}

void node_transfer_tick(struct node *n, uint64_t now_ms)
{
    if (node_reports_full(n, n->config.id) || raft_disk_is_stalled(n->raft)) {
        n->transfers->willing_from_ms = after_timeouts(n, COOLDOWN_TIMEOUTS);
    }
    evaluate_trial(n, now_ms);
    if (!node_leads(n)) {
        /* A new leader needs some time to measure which members lag. */
        n->transfers->hand_over_ms = after_timeouts(n, 1);
    } else if (raft_is_transferring(n->raft)) {
        /* If the transfer fails, deletes get some time before the next one. */
        node_space_delay_transfer(n, after_timeouts(n, 1));
    } else if (node_space_wants_transfer(n, now_ms)) {
        hand_over_for_space(n);
    } else {
        hand_over_by_priority(n, now_ms);
    }
}
