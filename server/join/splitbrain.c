/*
 * splitbrain.c - the reasons for which a running member stops: its history
 * conflicts with that of its cluster, or its cluster is empty and has replaced
 * one with data.
 */
#include "server/join/splitbrain.h"

#include <inttypes.h>
#include <stdio.h>

#include "server/base/logger.h"
#include "server/join/bootstrap.h"
#include "server/node/append.h"
#include "server/peers/peers.h"

/* The members of an earlier cluster try to connect after each election timeout.
 * Clients wait for one more, which is enough unless the network is very
 * slow. */
#define WAIT_TIMEOUTS 2
/*
 * A peer from another cluster is reported until this multiple of
 * peers_attempt_ms() has passed since its last connection.
 */
#define REPORT_ATTEMPTS 2

/* Does this member have client data? The log is searched too, for commands that
 * write no key or are not applied yet. */
static bool has_data(const struct splitbrain *s)
{
    const struct raft *r = node_raft(s->node);

    if (kv_revision(applier_kv(node_applier(s->node))) > 1) {
        return true;
    }
    for (raft_index i = raft_first_index(r); i <= raft_last_index(r); i++) {
        const struct raft_entry *e = raft_entry_at(r, i);

        if (e->type == RAFT_ENTRY_COMMAND &&
            !node_command_is_by_member(e->data, e->size)) {
            return true;
        }
    }
    return false;
}

/* Returns 0 on a new member that has no configuration yet. */
static uint64_t own_cookie(const struct splitbrain *s)
{
    return members_identity(raft_configuration_now(node_raft(s->node))).cookie;
}

static bool is_known(const struct splitbrain *s, raft_id id)
{
    const struct members *ms = applier_member_set(node_applier(s->node));

    return members_find(ms, id) != nullptr || members_is_removed(ms, id);
}

/* A failed read is retried, because the peer may not send another Hello. */
static void on_read(struct node_read *r, enum status st)
{
    struct splitbrain *s = (struct splitbrain *)r;

    ASSERT(s->state == SPLITBRAIN_READING);
    s->state = st == ST_OK ? SPLITBRAIN_HAS_READ : SPLITBRAIN_SUSPECTS;
}

void splitbrain_init(struct splitbrain *s, const struct options *o,
                     const struct member *self, struct node *node)
{
    *s = (struct splitbrain){
        .read.done = on_read, .node = node, .options = o, .self = self};
}

void splitbrain_delay_clients(struct splitbrain *s, unsigned tick_ms)
{
    unsigned wait_ms = WAIT_TIMEOUTS * s->options->election_ms;

    if (own_cookie(s) == 0 || has_data(s)) {
        return;
    }
    /* Ticks are counted instead of time, because a stalled process accepts no
     * connections. */
    s->wait_ticks = wait_ms / tick_ms;
    log_line(LOG_INFO,
             "this member has no data yet; delaying client requests for %u ms "
             "in case members of an existing cluster connect to it",
             wait_ms);
}

bool splitbrain_is_waiting(const struct splitbrain *s)
{
    return s->wait_ticks > 0;
}

/* ---- peers --------------------------------------------------------------- */

/* Does the peer's cluster have data, and has one of its members run at this
 * server's address, with the same --initial-cluster-token? */
static bool claims_this_server(const struct splitbrain *s,
                               const Pawl__Peer__V1__Hello *h)
{
    return h->has_data && member_has_address(s->self, h->to_address) &&
           h->token_hash ==
               bootstrap_token_hash(s->options->initial_cluster_token);
}

static bool is_suspicious(const struct splitbrain *s,
                          const Pawl__Peer__V1__Hello *h)
{
    if (h->cluster != s->options->cluster_id) {
        return claims_this_server(s, h) && !has_data(s);
    }
    /* Only the members of this cluster know its cookie. */
    return h->cookie != 0 && h->cookie == own_cookie(s) &&
           !is_known(s, h->from);
}

static void suspect(struct splitbrain *s, uint64_t cluster, raft_id peer)
{
    s->state = SPLITBRAIN_SUSPECTS;
    s->peer_cluster = cluster;
    s->peer = peer;
}

static void suspect_later(struct splitbrain *s, raft_id peer)
{
    for (size_t i = 0; i < s->n_waiting; i++) {
        if (s->waiting[i] == peer) {
            return;
        }
    }
    if (s->n_waiting < ARRAY_LENGTH(s->waiting)) {
        s->waiting[s->n_waiting++] = peer;
    }
}

static void suspect_next(struct splitbrain *s)
{
    s->state = SPLITBRAIN_IDLE;
    while (s->state == SPLITBRAIN_IDLE && s->n_waiting > 0) {
        raft_id peer = s->waiting[--s->n_waiting];

        if (!is_known(s, peer)) {
            suspect(s, s->options->cluster_id, peer);
        }
    }
}

void splitbrain_on_hello(struct splitbrain *s, const Pawl__Peer__V1__Hello *h,
                         const char *peer_address)
{
    if (h->cluster != s->options->cluster_id) {
        (void)snprintf(s->foreign_peer, sizeof(s->foreign_peer),
                       "member %" PRIx64 " of cluster %" PRIx64 " at %s",
                       h->from, h->cluster, peer_address);
        s->foreign_peer_ms = clock_ms();
    }
    if (s->state == SPLITBRAIN_IDLE) {
        if (is_suspicious(s, h)) {
            suspect(s, h->cluster, h->from);
        }
    } else if (h->cluster == s->options->cluster_id && is_suspicious(s, h)) {
        suspect_later(s, h->from);
    }
}

/* ---- the decision -------------------------------------------------------- */

/*
 * This member has now applied everything that its cluster had committed at the
 * time of the Hello. That includes the entry that added any member which can
 * connect.
 */
static bool is_suspicion_confirmed(const struct splitbrain *s)
{
    bool is_foreign = s->peer_cluster != s->options->cluster_id;

    /* The read may have waited long for a quorum, and the operator may have
     * stopped the peer meanwhile. */
    if (is_foreign && s->foreign_peer[0] == '\0') {
        return false;
    }
    if (is_foreign && !has_data(s)) {
        log_line(LOG_ERROR,
                 "the local cluster is empty, but member %" PRIx64
                 " of cluster %" PRIx64
                 " has data and lists the local server as a member; the local "
                 "server has probably lost its data directory",
                 s->peer, s->peer_cluster);
        return true;
    }
    if (!is_foreign && !is_known(s, s->peer)) {
        log_line(LOG_ERROR,
                 "member %" PRIx64
                 " of this cluster has connected, but is missing from the "
                 "local member list; the local member's data was rolled back",
                 s->peer);
        return true;
    }
    return false;
}

bool splitbrain_tick(struct splitbrain *s)
{
    if (raft_has_history_conflict(node_raft(s->node))) {
        log_line(
            LOG_ERROR,
            "the local member's log has diverged from another member's: one of "
            "the two has lost committed entries, so its disk was rolled back");
        return true;
    }
    if (clock_ms() - s->foreign_peer_ms >
        REPORT_ATTEMPTS * peers_attempt_ms(s->options->election_ms)) {
        s->foreign_peer[0] = '\0';
    }
    switch (s->state) {
    case SPLITBRAIN_IDLE:
        /*
         * In the other states the countdown pauses, so the first clients keep
         * waiting.
         */
        s->wait_ticks -= s->wait_ticks > 0 ? 1 : 0;
        break;
    case SPLITBRAIN_SUSPECTS:
        s->state = SPLITBRAIN_READING;
        node_read(s->node, &s->read);
        break;
    case SPLITBRAIN_READING:
        break;
    case SPLITBRAIN_HAS_READ:
        if (is_suspicion_confirmed(s)) {
            return true;
        }
        suspect_next(s);
        break;
    }
    return false;
}
