/*
 * leader.c - turns the Raft core's reason for the loss of a leader into a log
 * line. A line states only what this member has observed. For example, a
 * follower cannot tell a leader that hangs from a link that is cut.
 */
#include "server/node/reports/leader.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/node/internal.h"
#include "server/node/recovery.h"
#include "server/state/members.h"

static const char *label(const struct node *n, struct arena *a, raft_id id)
{
    return arena_printf(a, "%s",
                        members_label(applier_member_set(n->applier), id).text);
}

/* The Raft core reports only that a voter has exceeded the election timeout,
 * and not by how much. */
static const char *explain_no_quorum(const struct node *n, struct arena *a,
                                     const struct raft_leader_loss *loss)
{
    const char *text = "this member has lost its quorum";

    for (size_t i = 0; i < loss->n_inactive; i++) {
        const struct raft_inactive_voter *v = &loss->inactive[i];

        text = arena_printf(
            a, "%s; %s %s", text, label(n, a, v->id),
            v->responds
                ? "responds, but log entries do not reach it"
                : arena_printf(a, "has not responded for at least %u ms",
                               n->config.election_ms));
    }
    return text;
}

static const char *explain(const struct node *n, struct arena *a,
                           const struct raft_leader_loss *loss)
{
    const char *leader = label(n, a, loss->leader);
    const char *member = label(n, a, loss->member);

    switch (loss->cause) {
    case RAFT_LOSS_TIMEOUT:
        return arena_printf(a,
                            "leader %s has been unresponsive for %" PRIu64
                            " ms (the timeout is %" PRIu64 " ms)",
                            leader, loss->idle_ticks * n->config.tick_ms,
                            loss->timeout_ticks * n->config.tick_ms);
    case RAFT_LOSS_UNREACHABLE:
        return arena_printf(a, "the connection to leader %s has ended", leader);
    case RAFT_LOSS_TRANSFER:
        return loss->leader == n->config.id
                   ? arena_printf(a, "this member was handing over to %s",
                                  member)
                   : arena_printf(a, "leader %s is handing over to this member",
                                  leader);
    case RAFT_LOSS_DISK_STALL:
        return arena_printf(a, "this member was handing over to %s, %s", member,
                            node_has_lost_files(n)
                                ? "because it has lost its files"
                                : "because its disk is stalled");
    case RAFT_LOSS_NOT_A_VOTER:
        return "this member was removed, or is no longer a voter";
    case RAFT_LOSS_HIGHER_TERM:
        return arena_printf(a, "%s has a higher term",
                            loss->member != 0 ? member : "another member");
    case RAFT_LOSS_NO_QUORUM:
        return explain_no_quorum(n, a, loss);
    case RAFT_LOSS_HISTORY_CONFLICT:
        return "this member's log conflicts with that of the cluster";
    case RAFT_LOSS_NONE:
        break;
    }
    return "the reason is unknown";
}

/* A follower that only learns of a higher term has observed no fault. That is
 * all that it sees of a transfer between two other members. */
void node_log_leader_loss(const struct node *n, raft_term term, bool was_leader)
{
    const struct raft_leader_loss *loss = raft_last_leader_loss(n->raft);
    bool is_routine = loss->cause == RAFT_LOSS_TRANSFER ||
                      loss->cause == RAFT_LOSS_NOT_A_VOTER ||
                      (loss->cause == RAFT_LOSS_HIGHER_TERM && !was_leader);
    struct arena arena;

    arena_init(&arena);
    log_line(is_routine ? LOG_INFO : LOG_WARN, "%s in term %" PRIu64 ": %s",
             was_leader ? "no longer leader" : "no leader", term,
             explain(n, &arena, loss));
    arena_release(&arena);
}
