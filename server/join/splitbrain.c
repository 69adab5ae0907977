/*
 * splitbrain.c - recognises callers which prove that this server had other
 * data before.
 */
#include "server/join/splitbrain.h"

#include <inttypes.h>

#include "server/base/logger.h"
#include "server/join/founding.h"
#include "server/node/append.h"

/* The members of the real cluster begin an attempt to connect after each
 * election timeout. Clients wait for one more, which is enough unless the
 * network is very slow. */
#define WAIT_ELECTIONS 2

bool splitbrain_is_trace(const Pawl__Peer__V1__Hello *h,
                         const struct options *o, const struct member *self)
{
    return member_has_address(self, h->to_address) &&
           h->token_hash == founding_token_hash(o->initial_cluster_token);
}

/* May this member have data of clients? The log is searched too, because the
 * state machine may lag after a start, or may have been lost. */
static bool has_data(const struct splitbrain *s)
{
    const struct raft *r = node_raft(s->node);
    struct applier *a = node_applier(s->node);
    bool has_written_keys = kv_revision(applier_kv(a)) > 1;
    /* Entries that are compacted but not applied cannot be examined. */
    bool has_gap = applier_index(a) + 1 < raft_first_index(r);

    if (has_written_keys || has_gap) {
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

static struct cluster_identity identity_of(const struct splitbrain *s)
{
    return members_identity(raft_configuration_now(node_raft(s->node)));
}

/* Has this member founded its cluster from nothing, and without a request of
 * the operator? Only then can that have happened by mistake. */
static bool has_founded(const struct splitbrain *s)
{
    struct cluster_identity own = identity_of(s);

    return s->founder != NULL && own.cookie != 0 && !own.is_requested;
}

static bool is_known(const struct splitbrain *s, raft_id id)
{
    const struct members *ms = applier_member_set(node_applier(s->node));

    return members_find(ms, id) != NULL || members_is_removed(ms, id);
}

/* A member gets its id only after the entry that adds it is committed. So after
 * a linearizable read this member knows every caller that shares its
 * history. */
static void on_read(struct node_read *r, enum status st)
{
    struct splitbrain *s = (struct splitbrain *)r;

    if (st == ST_OK && !is_known(s, s->unknown)) {
        log_line(LOG_ERROR,
                 "member %" PRIx64 " of this cluster has connected, but the "
                 "data here does not list it: this data was set back",
                 s->unknown);
        s->is_found = true;
    } else if (st == ST_OK) {
        s->unknown = 0;
    } else if (st != ST_STOPPED) {
        /* Repeat the read, because the caller will not send another Hello. */
        node_read(s->node, r);
    }
}

void splitbrain_init(struct splitbrain *s, struct splitbrain_config config,
                     const struct options *o, struct node *node,
                     unsigned tick_ms)
{
    const struct members of_flags = {.list = o->founders, .n = o->n_founders};
    unsigned wait_ms = WAIT_ELECTIONS * o->election_ms;

    *s = (struct splitbrain){.read.done = on_read,
                             .config = config,
                             .node = node,
                             .options = o,
                             .founder = members_find(&of_flags, o->member_id)};
    if (config.is_exposed && has_founded(s) && !has_data(s)) {
        /* Ticks are counted instead of time, because a stalled process accepts
         * no connections. */
        s->wait_ticks = wait_ms / tick_ms;
        log_line(LOG_INFO,
                 "this founding member has no data: clients wait for %u ms, in "
                 "case members of an existing cluster connect to it",
                 wait_ms);
    }
}

void splitbrain_tick(struct splitbrain *s)
{
    if (s->wait_ticks > 0) {
        s->wait_ticks--;
    }
    if (raft_has_active_leader(node_raft(s->node))) {
        s->has_had_leader = true;
    }
}

/* Must this member stop for a caller of another cluster? If both sides have
 * data, pawl cannot know which is the real one. A member that has had no leader
 * has served no writes. It goes on, so that its own calls stop the side that
 * serves writes. */
static bool yields_to(const struct splitbrain *s,
                      const Pawl__Peer__V1__Hello *h)
{
    return !has_data(s) ||
           (h->has_data && s->config.authenticates && s->has_had_leader);
}

static void check_other_cluster(struct splitbrain *s,
                                const Pawl__Peer__V1__Hello *h,
                                const char *caller_address)
{
    if (has_founded(s) && splitbrain_is_trace(h, s->options, s->founder) &&
        yields_to(s, h)) {
        log_line(LOG_ERROR,
                 "member %" PRIx64 " of cluster %" PRIx64
                 " has connected from %s, and lists this server as a member of "
                 "that cluster; this data directory has %s",
                 h->from, h->cluster, caller_address,
                 has_data(s) ? "data of clients, and so has the caller"
                             : "no data of clients");
        s->is_found = true;
    }
}

/* If the caller is unknown, this member either lags or was set back to old
 * data. A read index shows which. */
static void check_own_cluster(struct splitbrain *s,
                              const Pawl__Peer__V1__Hello *h)
{
    /* Only the members of this cluster know its cookie. */
    bool is_member = h->cookie != 0 && h->cookie == identity_of(s).cookie;
    bool is_reading = s->unknown != 0; /* for an earlier caller */

    if (!is_member || is_known(s, h->from) || is_reading) {
        return;
    }
    /* A caller without data never stops a member that has data. */
    if (h->has_data || !has_data(s)) {
        s->unknown = h->from;
        node_read(s->node, &s->read);
    }
}

void splitbrain_on_hello(struct splitbrain *s, const Pawl__Peer__V1__Hello *h,
                         const char *caller_address)
{
    if (s->is_found) {
        return;
    }
    if (h->cluster != s->options->cluster_id) {
        check_other_cluster(s, h, caller_address);
    } else {
        check_own_cluster(s, h);
    }
}

bool splitbrain_is_waiting(const struct splitbrain *s)
{
    return s->wait_ticks > 0;
}
