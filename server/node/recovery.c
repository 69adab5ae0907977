/*
 * recovery.c - a running member that has lost its state or the tail of its log.
 * See server/recovery/README.md.
 *
 * A member without a state requests a snapshot from the other members one after
 * another, not only from the leader, because there may be no leader. Such a
 * member does not campaign, and if it has the longest log of a quorum, no other
 * member of that quorum can win an election.
 *
 * A leader that cannot copy its own state sends the same request on behalf of a
 * member that lags (server/snapshot/sender.c).
 */
#include "server/node/recovery.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/internal.h"

/* The interval between two warnings that this member still waits. */
#define WARNING_MS 10000
/* After a failed transfer, the next request waits for this number of election
 * timeouts. A leader retries its own transfer after one election timeout, and
 * two transfers would interrupt each other. */
#define BACKOFF_TIMEOUTS 4

#define STALL_ADVICE "check the kernel log for device errors"

struct node_recovery {
    raft_index incoming_index; /* see node_expect_snapshot() */
    raft_id source;            /* the member that is asked for a snapshot */
    bool source_responded;     /* source has responded to the last request */
    uint64_t request_due_ms;   /* the time of the next request */
    uint64_t quiet_since_ms;   /* the time of the last progress or warning */
    bool abstained;            /* raft_abstains() at the last tick */
    bool is_disk_stalled;      /* the result of node_check_disk() */
    bool has_lost_files;       /* see node_set_files_lost() */
};

struct node_recovery *node_recovery_new(uint64_t now_ms)
{
    struct node_recovery *r = mem_alloc(1, sizeof(*r));

    r->quiet_since_ms = now_ms;
    return r;
}

bool node_is_recovering(const struct node *n)
{
    return applier_term(n->applier) < n->abstain_term ||
           raft_needs_snapshot(n->raft);
}

void node_expect_snapshot(struct node *n, raft_index index)
{
    n->recovery->incoming_index = index;
}

uint64_t node_disk_stall_ms(const struct node *n)
{
    return (uint64_t)n->config.disk_stall_timeouts * n->config.election_ms;
}

void node_check_disk(struct node *n, struct stall longest)
{
    uint64_t limit_ms = node_disk_stall_ms(n);
    bool has_limit = limit_ms > 0;
    bool job_hangs = has_limit && longest.ticks > limit_ms / n->config.tick_ms;
    bool log_hangs, is_stalled, begins;

    /* The Raft core treats lost files as a disk stall that never ends. But the
     * disk works, so a backup is possible. */
    raft_report_disk_stall(n->raft, job_hangs || node_has_lost_files(n));
    log_hangs = raft_disk_is_stalled(n->raft) && !node_has_lost_files(n);
    is_stalled = job_hangs || log_hangs;
    begins = is_stalled && !n->recovery->is_disk_stalled;
    if (begins && job_hangs) {
        log_line(LOG_ERROR,
                 "the disk is stalled: the %s thread has made no progress for "
                 "at least %" PRIu64 " ms; " STALL_ADVICE,
                 longest.thread_name, limit_ms);
    } else if (begins) {
        log_line(LOG_ERROR,
                 "the disk is stalled: a Raft log write has been pending for "
                 "at least %" PRIu64 " ms; " STALL_ADVICE,
                 limit_ms);
    } else if (!is_stalled && n->recovery->is_disk_stalled) {
        log_line(LOG_INFO, "the disk is responding again");
    }
    n->recovery->is_disk_stalled = is_stalled;
}

bool node_disk_is_stalled(const struct node *n)
{
    return n->recovery->is_disk_stalled;
}

void node_set_files_lost(struct node *n)
{
    n->recovery->has_lost_files = true;
}

bool node_has_lost_files(const struct node *n)
{
    return n->recovery->has_lost_files;
}

const char *node_disk_fault(const struct node *n)
{
    if (node_has_lost_files(n)) {
        return NODE_LOST_FILES_TEXT;
    }
    return node_disk_is_stalled(n) ? NODE_STALLED_TEXT : nullptr;
}

bool node_cannot_apply(const struct node *n)
{
    return applier_index(n->applier) < n->recovery->incoming_index ||
           raft_needs_snapshot(n->raft) || raft_disk_is_stalled(n->raft);
}

bool node_member_needs_snapshot(const struct node *n, raft_id id)
{
    struct raft_progress p;

    for (size_t i = 0; raft_progress_at(n->raft, i, &p); i++) {
        if (p.id == id) {
            return p.state == RAFT_PROGRESS_SNAPSHOT;
        }
    }
    return false;
}

/* ---- a lost state -------------------------------------------------------- */

/* Returns the other member with the lowest id above `after`, or else the other
 * member with the lowest id. Returns 0 if there is no other member. */
static raft_id next_member(const struct node *n, raft_id after)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    raft_id first = 0;

    for (size_t i = 0; i < c->n_servers; i++) {
        raft_id id = c->servers[i].id;

        if (id != n->config.id && id > after) {
            return id;
        }
        first = first == 0 && id != n->config.id ? id : first;
    }
    return first;
}

/*
 * The request names the oldest usable snapshot, because this member's log must
 * be able to continue after it.
 */
void node_delegate_snapshot(struct node *n, raft_id source, raft_id to)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_SNAPSHOT_FROM;
    item.snapshot_from = raft_first_index(n->raft) - 1;
    item.term = raft_term_at(n->raft, item.snapshot_from);
    item.snapshot_for = to;
    n->env.forward(n->env.context, source, &item);
}

/* The same member is asked again for as long as it responds, because it needs
 * time to copy its state. */
static void request_snapshot(struct node *n)
{
    if (!n->recovery->source_responded) {
        n->recovery->source = next_member(n, n->recovery->source);
    }
    n->recovery->source_responded = false;
    if (n->recovery->source != 0) {
        node_delegate_snapshot(n, n->recovery->source, 0);
    }
}

void node_on_snapshot_request(struct node *n, raft_id from,
                              const Pawl__Peer__V1__Forward *item)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    raft_id to = item->snapshot_for != 0 ? item->snapshot_for : from;

    /* The sender has compacted the entry snapshot_from, so that entry is
     * committed. Without a leader, this member has no other way to learn that.
     */
    raft_learn_committed(n->raft, item->snapshot_from, item->term);
    if (item->snapshot_from > 0 && n->env.snapshot_requested != nullptr &&
        n->env.snapshot_requested(n->env.context, to, item->snapshot_from)) {
        result.sends_snapshot = true;
        result.snapshot_for = item->snapshot_for;
        n->env.forward_reply(n->env.context, from, &result);
    }
}

void node_on_snapshot_response(struct node *n,
                               const Pawl__Peer__V1__ForwardResult *item)
{
    if (item->snapshot_for == 0) {
        n->recovery->source_responded = true;
        n->recovery->quiet_since_ms = node_now_ms(n);
    } else if (n->env.snapshot_delegated != nullptr) {
        n->env.snapshot_delegated(n->env.context, item->snapshot_for,
                                  item->installed_index);
    }
}

static void wait_for_snapshot(struct node *n, uint64_t now_ms)
{
    if (n->recovery->incoming_index != 0) {
        n->recovery->request_due_ms =
            now_ms + BACKOFF_TIMEOUTS * (uint64_t)n->config.election_ms;
        n->recovery->quiet_since_ms = now_ms;
    } else if (now_ms >= n->recovery->request_due_ms) {
        n->recovery->request_due_ms = now_ms + n->config.election_ms;
        request_snapshot(n);
    }
}

/* ---- log lines ----------------------------------------------------------- */

static void warn(const struct node *n)
{
    if (raft_needs_snapshot(n->raft)) {
        log_line(LOG_ERROR,
                 "waiting for a snapshot at index %" PRIu64
                 " or later, but no reachable member has one. Start all "
                 "members. If all of them have lost their state.db, stop them, "
                 "and run 'pawl-salvage' if the files were corrupt, or restore "
                 "a backup if they were deleted (see docs/recover/recovery.md)",
                 raft_first_index(n->raft) - 1);
    }
    if (raft_abstains(n->raft) && !raft_has_active_leader(n->raft)) {
        log_line(LOG_ERROR,
                 "waiting for the other members to elect a leader: the local "
                 "member cannot vote, because its log lost its tail. Start all "
                 "members. If the intact members do not form a quorum, as in a "
                 "two-member cluster, restart one of them with "
                 "--force-new-cluster; see docs/recover/recovery.md");
    }
}

void node_recovery_tick(struct node *n, uint64_t now_ms)
{
    if (n->recovery->abstained && !raft_abstains(n->raft)) {
        log_line(LOG_INFO,
                 "the Raft log is complete again up to entry %" PRIu64
                 "; this member can vote again",
                 raft_commit_index(n->raft));
    }
    n->recovery->abstained = raft_abstains(n->raft);
    if (raft_needs_snapshot(n->raft)) {
        wait_for_snapshot(n, now_ms);
    }
    if (now_ms - n->recovery->quiet_since_ms >= WARNING_MS) {
        n->recovery->quiet_since_ms = now_ms;
        warn(n);
    }
}
