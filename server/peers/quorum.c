/*
 * quorum.c - which members are reachable, and is that a quorum?
 */
#include "server/peers/quorum.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/base/deadline.h"
#include "server/base/logger.h"
#include "server/node/base.h"
#include "server/state/members.h"

#define LOG_MS 60000
/*
 * A member counts as unreachable after this time without a byte from it. An
 * idle connection is pinged after 2 s (link.c), so a longer idle time means
 * that the member's process hangs, or the network is down.
 */
#define IDLE_TIMEOUT_MS 3000

struct quorum {
    struct node *node;
    const struct peers *peers;
    raft_id self;
    unsigned election_ms;
    uint64_t since_ms;  /* since when there has been no leader; or 0 */
    uint64_t logged_ms; /* when the last line was logged; 0: none yet */
    char *text;         /* the last result of quorum_problem() */
};

struct quorum *quorum_new(struct node *node, const struct peers *peers,
                          raft_id self, unsigned election_ms)
{
    struct quorum *q = mem_alloc(1, sizeof(*q));

    q->node = node;
    q->peers = peers;
    q->self = self;
    q->election_ms = election_ms;
    return q;
}

void quorum_free(struct quorum *q)
{
    if (q != nullptr) {
        free(q->text);
        free(q);
    }
}

/* ---- the message --------------------------------------------------------- */

/* Without any configuration, each known member counts as a voter. */
static bool votes(const struct raft_configuration *c, raft_id id)
{
    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].id == id) {
            return c->servers[i].role != RAFT_LEARNER;
        }
    }
    return c->n_servers == 0;
}

static uint64_t idle_timeout_ms(const struct quorum *q)
{
    return deadline_scaled_ms(IDLE_TIMEOUT_MS, q->election_ms);
}

static bool is_reachable(const struct quorum *q, const struct peers_state *s)
{
    return s->up && s->idle_ms < idle_timeout_ms(q);
}

static void print_peer(const struct quorum *q, const struct peers_state *s,
                       FILE *out)
{
    const struct member *m =
        members_find(applier_member_set(node_applier(q->node)), s->id);

    if (m != nullptr && m->name != nullptr && m->name[0] != '\0') {
        fprintf(out, "; %s", m->name);
    } else {
        fprintf(out, "; %" PRIx64, s->id);
    }
    fprintf(out, " (%s): %s%sno response for %" PRIu64 " s", s->address,
            s->failure, s->failure[0] != '\0' ? ", " : "", s->idle_ms / 1000);
}

static void describe(const struct quorum *q, FILE *out)
{
    const struct raft_configuration *c =
        raft_configuration_now(node_raft(q->node));
    bool votes_itself = c->n_servers > 0 && votes(c, q->self);
    raft_id *reached = mem_alloc(c->n_servers + 1, sizeof(*reached));
    size_t n_voters = votes_itself, n_reached = votes_itself;
    struct peers_state s;

    reached[0] = q->self;
    for (size_t i = 0; peers_state_at(q->peers, i, &s); i++) {
        n_voters += votes(c, s.id);
        if (votes(c, s.id) && is_reachable(q, &s) && n_reached < c->n_servers) {
            reached[n_reached++] = s.id;
        }
    }
    fprintf(out, "%s: %zu of %zu voting members reachable",
            raft_configuration_is_quorum(c, reached, n_reached) ? "no leader"
                                                                : "no quorum",
            n_reached, n_voters);
    if (c->n_servers == 0 && n_voters == 0) {
        fputs("; the local member has no member list yet, so its "
              "--initial-cluster must include a running member",
              out);
    }
    if (raft_abstains(node_raft(q->node))) {
        fputs("; the local member cannot vote, because its log lost its tail",
              out);
    }
    for (size_t i = 0; peers_state_at(q->peers, i, &s); i++) {
        if (votes(c, s.id) && !is_reachable(q, &s)) {
            print_peer(q, &s, out);
        }
    }
    free(reached);
}

const char *quorum_problem(struct quorum *q)
{
    size_t size;
    FILE *out;

    if (raft_has_active_leader(node_raft(q->node))) {
        return nullptr;
    }
    free(q->text);
    q->text = nullptr;
    out = open_memstream(&q->text, &size);
    ASSERT(out != nullptr); /* only a lack of memory makes these calls fail */
    describe(q, out);
    ASSERT(fclose(out) == 0);
    return q->text;
}

/* ---- the log ------------------------------------------------------------- */

/* The first log line waits until it is known which members do not respond. An
 * election with a reachable quorum takes less time, and is not logged. */
void quorum_tick(struct quorum *q)
{
    uint64_t now_ms = clock_ms();

    if (raft_has_active_leader(node_raft(q->node))) {
        if (q->logged_ms != 0) {
            log_line(LOG_INFO,
                     "this member has a leader again after %" PRIu64 " s",
                     (now_ms - q->since_ms) / 1000);
        }
        q->since_ms = q->logged_ms = 0;
        return;
    }
    if (q->since_ms == 0) {
        q->since_ms = now_ms;
    }
    if (q->logged_ms != 0 ? now_ms - q->logged_ms >= LOG_MS
                          : now_ms - q->since_ms >= idle_timeout_ms(q)) {
        q->logged_ms = now_ms;
        log_line(LOG_WARN, "%s", quorum_problem(q));
    }
}
