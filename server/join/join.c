/*
 * join.c - decides from the responses of a round whether this server creates a
 * cluster, joins one, or asks again.
 */
#include "server/join/join.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/base/startup.h"

#define RETRY_DELAY_MS 100
/* How long a server waits to be added by 'member add'. */
#define UNLISTED_MS 15000
#define LOG_MS_MIN 1000 /* minimum interval between different log lines */
#define LOG_MS 10000    /* interval between identical log lines */

typedef Pawl__Peer__V1__IdentifyResponse response;

/*
 * The joiner sends rounds of Identify requests. Its phase determines what a
 * round asks for, and how the responses are evaluated.
 *
 *               no server has data, and this
 *               one is to create the cluster
 *     DISCOVER ------------------------------> CONFIRM_EMPTY
 *       |  ^   <------ the round ends --------
 *       |  |
 *       |  '--------------------------.
 *       | a cluster exists, but this  | no member
 *       | server cannot start as one  | responds
 *       | of its initial members      |
 *       v                             |
 *      JOIN --------------------------'
 *       |  ^
 *       |  '--------------------------.
 *       | the member with this        | the round
 *       | server's URLs has lost      | ends
 *       v its log                     |
 *     REJOIN -------------------------'
 *
 * The rounds of DISCOVER and JOIN are repeated until they lead to a decision.
 */
enum phase {
    /* Ask all servers whether they have data. If their cluster was created with
     * this server's key, it can start as an initial member. */
    PHASE_DISCOVER,
    /* Ask again, and announce the bootstrap. If nothing has changed, this
     * server creates the cluster. */
    PHASE_CONFIRM_EMPTY,
    /* Ask all servers for a linearizable member list. This server starts as the
     * member that was added with its URLs. */
    PHASE_JOIN,
    /* Ask one server to replace that member with a new learner. */
    PHASE_REJOIN,
};

struct joiner {
    struct join_config config;
    enum phase phase;
    uint64_t flags_hash; /* the hash of config.initial_members */
    /* The initial members, with the keys from their last responses. */
    struct members initial_members;
    struct identify_round *round; /* NULL: the next round begins at next_ms */
    uint64_t next_ms;
    uint64_t n_creates; /* config.identify->n_creates when the round began */
    /* Rejoin requests so far; selects the server, round-robin. */
    size_t n_rejoins;
    /* The time since which no member has had this server's URLs, or 0. */
    uint64_t unlisted_ms;
    /* When the reason for waiting was last logged; `logged` has that text. */
    uint64_t logged_ms;
    char logged[512];
};

/* ---- rounds -------------------------------------------------------------- */

static bool phase_change_is_valid(enum phase from, enum phase to)
{
    switch (to) {
    case PHASE_DISCOVER:
        return from != PHASE_REJOIN;
    case PHASE_CONFIRM_EMPTY:
        return from == PHASE_DISCOVER;
    case PHASE_JOIN:
        return from == PHASE_DISCOVER || from == PHASE_REJOIN;
    case PHASE_REJOIN:
        return from == PHASE_JOIN;
    }
    return false;
}

static void set_phase(struct joiner *j, enum phase to)
{
    ASSERT(j->round == nullptr);
    ASSERT(phase_change_is_valid(j->phase, to));
    j->phase = to;
}

static enum join_outcome ask(struct joiner *j, const struct member *servers,
                             size_t n)
{
    const struct join_config *c = &j->config;
    Pawl__Peer__V1__IdentifyRequest rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;

    ASSERT(j->round == nullptr);
    rq.member = c->self.id;
    rq.peer_urls = c->self.peer_urls;
    rq.n_peer_urls = c->self.n_peer_urls;
    rq.checks_bootstrap = true;
    rq.creates = j->phase == PHASE_CONFIRM_EMPTY;
    rq.linearizable = j->phase == PHASE_JOIN || j->phase == PHASE_REJOIN;
    rq.rejoin = j->phase == PHASE_REJOIN;
    j->n_creates = c->identify->n_creates;
    j->round = identify_ask(c->identify, servers, n, c->self.name, &rq);
    return JOIN_WAITING;
}

static enum join_outcome ask_all(struct joiner *j)
{
    return ask(j, j->config.servers, j->config.n_servers);
}

__attribute__((format(printf, 3, 4))) static enum join_outcome
report(struct join_result *out, enum join_outcome outcome, const char *format,
       ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(out->text, sizeof(out->text), format, args);
    va_end(args);
    return outcome;
}

static void show_waiting(struct joiner *j, const char *text)
{
    uint64_t interval_ms = strcmp(text, j->logged) == 0 ? LOG_MS : LOG_MS_MIN;

    startup_report("%s", text);
    if (clock_ms() - j->logged_ms >= interval_ms) {
        j->logged_ms = clock_ms();
        (void)snprintf(j->logged, sizeof(j->logged), "%s", text);
        log_line(LOG_WARN, "%s", text);
    }
}

/* ---- responses ----------------------------------------------------------- */

/* Returns NULL if the response does not list that member. */
static const Pawl__Command__V1__Member *find_listed(const response *rs,
                                                    raft_id id)
{
    for (size_t i = 0; i < rs->n_members; i++) {
        if (rs->members[i]->id == id) {
            return rs->members[i];
        }
    }
    return nullptr;
}

/* Returns the key that the response lists for that member. It is empty if the
 * member is not listed, or has no key yet. */
static struct slice listed_key(const response *rs, raft_id id)
{
    const Pawl__Command__V1__Member *m = find_listed(rs, id);

    return m != nullptr ? slice_of(m->peer_key) : (struct slice){};
}

/*
 * Does the response show that the member has had a log, while this server has
 * none? Then this server must not take its id (F6). The same key does not rule
 * that out, because an old copy of a data directory contains the member key
 * too. But only a running member publishes its client URLs.
 */
static bool has_lost_log(const struct joiner *j, const response *rs, raft_id id)
{
    const Pawl__Command__V1__Member *m = find_listed(rs, id);
    struct slice key = listed_key(rs, id);
    bool has_other_key = key.size > 0 && !member_has_key(&j->config.self, key);

    return has_other_key || (m != nullptr && m->n_client_urls > 0);
}

static enum join_outcome become(const struct joiner *j, const response *rs,
                                raft_id id, struct join_result *out)
{
    ASSERT(!has_lost_log(j, rs, id));
    if (j->phase == PHASE_DISCOVER) {
        bootstrap_copy(&out->bootstrap, rs->bootstrap_entries,
                       rs->n_bootstrap_entries);
        /* Restored members could elect a leader that lacks these entries. */
        if (out->bootstrap.n != rs->n_bootstrap_entries) {
            return report(out, JOIN_FAILED,
                          "cannot read the %zu bootstrap entries of cluster "
                          "%" PRIx64 "; start this member with the version of "
                          "pawld that has created the cluster",
                          rs->n_bootstrap_entries, rs->cluster);
        }
    }
    out->cluster_id = rs->cluster;
    out->member_id = id;
    members_put_all(&out->members, rs->members, rs->n_members);
    log_line(LOG_INFO, "joining cluster %" PRIx64 " as member %" PRIx64,
             rs->cluster, id);
    return JOIN_DONE;
}

/* ---- a joining member ---------------------------------------------------- */

static enum join_outcome rejoin(struct joiner *j, raft_id id)
{
    const struct join_config *c = &j->config;

    /* A restored member never rejoins, because it would keep its state.db. */
    ASSERT(c->restored.revision == 0);
    if (j->n_rejoins == 0) {
        log_line(LOG_WARN,
                 "member %" PRIx64
                 " has run before, but its data directory is empty; requesting "
                 "to rejoin as a learner with a new ID",
                 id);
    }
    set_phase(j, PHASE_REJOIN);
    return ask(j, &c->servers[j->n_rejoins++ % c->n_servers], 1);
}

static enum join_outcome wait_for_add(struct joiner *j, struct join_result *out)
{
    const char *url = j->config.self.peer_urls[0];

    if (j->unlisted_ms == 0) {
        j->unlisted_ms = clock_ms();
    }
    if (clock_ms() - j->unlisted_ms < UNLISTED_MS) {
        return report(out, JOIN_WAITING,
                      "waiting to join: no member of the cluster has the peer "
                      "URL %s yet",
                      url);
    }
    return report(out, JOIN_FAILED,
                  "no member of the cluster has the peer URL %s; first add "
                  "this member with 'pawlctl member add --peer-urls=%s', or "
                  "use 'pawlctl member replace' if it replaces a lost member",
                  url, url);
}

/* No server has responded as a member. The next round needs no read index: the
 * others may bootstrap a cluster, which has no leader until this server votes.
 */
static enum join_outcome wait_for_members(struct joiner *j,
                                          const struct identify_round *r,
                                          struct join_result *out)
{
    set_phase(j, PHASE_DISCOVER);
    j->unlisted_ms = 0;
    return report(out, JOIN_WAITING,
                  "waiting for the existing cluster members: %s: %s",
                  r->calls[0].address,
                  r->calls[0].response != nullptr
                      ? "the server has no data for this cluster"
                      : r->calls[0].error);
}

/* Do two responses list this server as a member of different clusters? */
static bool are_in_conflict(const response *a, const response *b)
{
    return a->member != 0 && b->member != 0 && a->cluster != b->cluster;
}

/*
 * Decide for a joining member. Each response was sent after a read index, so it
 * has every key that was published before this server started. A responder may
 * also know a key that is not published yet, so a response with a key is
 * preferred. The flags with which the cluster was created do not matter.
 */
static enum join_outcome evaluate_join(struct joiner *j,
                                       const struct identify_round *r,
                                       struct join_result *out)
{
    const response *best = nullptr;

    for (size_t i = 0; i < r->n; i++) {
        const response *rs = r->calls[i].response;

        if (rs == nullptr || !rs->has_data) {
            continue;
        }
        if (best != nullptr && are_in_conflict(best, rs)) {
            return report(
                out, JOIN_WAITING,
                "waiting to join: this server is a member of both cluster "
                "%" PRIx64 " and cluster %" PRIx64
                "; list the members of only one cluster in --initial-cluster",
                best->cluster, rs->cluster);
        }
        if (best == nullptr || best->member == 0 ||
            listed_key(rs, rs->member).size > 0) {
            best = rs;
        }
    }
    if (best == nullptr) {
        return wait_for_members(j, r, out);
    }
    if (best->member == 0) {
        return wait_for_add(j, out);
    }
    j->unlisted_ms = 0;
    return has_lost_log(j, best, best->member)
               ? rejoin(j, best->member)
               : become(j, best, best->member, out);
}

/* ---- bootstrap ----------------------------------------------------------- */

static enum join_outcome create(struct joiner *j, struct join_result *out)
{
    const struct join_config *c = &j->config;
    const struct cluster_identity identity = {
        .flags_hash = j->flags_hash,
        .token_hash =
            bootstrap_token_hash(c->identify->options->initial_cluster_token)};

    ASSERT(c->identify->bootstrap_requested);
    out->cluster_id = bootstrap_make(
        &out->bootstrap, j->initial_members.list, j->initial_members.n,
        identity,
        c->restored.skip == BOOTSTRAP_SKIP_TO_CLOCK ? c->restored.revision : 0);
    if (c->restored.skip == BOOTSTRAP_SKIP_ONE) {
        bootstrap_skip_one_revision(&out->bootstrap);
    }
    out->member_id = c->self.id;
    if (c->restored.revision != 0) {
        bootstrap_add_token_key(&out->bootstrap);
    }
    log_line(LOG_INFO, "creating cluster %" PRIx64 " with %zu member%s",
             out->cluster_id, j->initial_members.n,
             j->initial_members.n == 1 ? "" : "s");
    return JOIN_DONE;
}

/*
 * Returns the reason why the result of this call rules out a bootstrap, or
 * NULL.
 */
static const char *find_obstacle(const struct joiner *j,
                                 const struct identify_call *call)
{
    const response *rs = call->response;

    if (rs == nullptr) {
        return call->error;
    }
    ASSERT(!rs->has_data);
    /*
     * The restore did not name this server as an initial member, so it will be
     * added later. If it has a backup too, only the operator can tell which
     * backup to use.
     */
    if (members_find(&j->initial_members, call->server->id) == nullptr) {
        return rs->backup_hash != 0 ? "it was restored as a separate cluster"
                                    : nullptr;
    }
    if (rs->flags_hash != j->flags_hash) {
        return "it has a different --initial-cluster or "
               "--initial-cluster-token";
    }
    if (rs->backup_hash != j->config.restored.backup_hash) {
        return "it was not restored from the same backup as the local member";
    }
    return rs->member != call->server->id || rs->key.len != PEER_KEY_BYTES
               ? "a different member is listening at this address"
               : nullptr;
}

/*
 * Returns a call to that server, preferably one for which find_obstacle()
 * returns NULL. A server may have several addresses. Returns NULL for this
 * server itself.
 */
static const struct identify_call *
find_call(const struct joiner *j, const struct identify_round *r, raft_id id)
{
    const struct identify_call *found = nullptr;

    for (size_t i = 0; i < r->n; i++) {
        if (r->calls[i].server->id == id &&
            (found == nullptr || find_obstacle(j, found) != nullptr)) {
            found = &r->calls[i];
        }
    }
    return found;
}

/* Returns the remedy for a server that keeps a restored member waiting. The
 * flags of a start cannot change the members that the restore has stored. */
static const char *advise_restored(const struct joiner *j,
                                   const struct identify_call *call)
{
    if (j->config.restored.revision == 0) {
        return "";
    }
    if (call->response != nullptr) {
        return ". Stop the members, and restore the same backup with the same "
               "--initial-cluster into a new data directory on each of them";
    }
    if (members_find(&j->initial_members, call->server->id) == nullptr) {
        return ". If that machine is gone, remove it from --initial-cluster";
    }
    return ". This member list was saved by the restore. If that machine is "
           "gone, remove it from --initial-cluster, and restore the backup "
           "again into a new data directory for each member";
}

/* Returns true if all other servers have confirmed that they are in no cluster.
 * Otherwise out->text names one that has not. */
static bool have_all_confirmed(const struct joiner *j,
                               const struct identify_round *r,
                               struct join_result *out)
{
    const struct join_config *c = &j->config;
    const struct identify_call *missing = nullptr;
    size_t n_ready = 1; /* this member counts too, as in the quorum error */

    for (size_t i = 0; i < c->n_servers; i++) {
        const struct identify_call *call = find_call(j, r, c->servers[i].id);

        ASSERT((call == nullptr) == (c->servers[i].id == c->self.id));
        if (call != nullptr && find_obstacle(j, call) == nullptr) {
            n_ready++;
        } else if (call != nullptr && (missing == nullptr || call->response)) {
            /*
             * A response that rules out a bootstrap is reported before a
             * missing one, because it needs the operator.
             */
            missing = call;
        }
    }
    if (missing != nullptr) {
        (void)report(out, JOIN_WAITING,
                     "waiting for all members of --initial-cluster: %zu of %zu "
                     "reachable; %s (%s): %s%s",
                     n_ready, c->n_servers, missing->server->name,
                     missing->address, find_obstacle(j, missing),
                     advise_restored(j, missing));
    }
    return missing == nullptr;
}

/* Store the keys of the other initial members. Returns true if none of them has
 * changed since the last call. */
static bool collect_keys(struct joiner *j, const struct identify_round *r)
{
    bool are_same = true;

    for (size_t i = 0; i < j->initial_members.n; i++) {
        struct member *m = &j->initial_members.list[i];
        const struct identify_call *call = find_call(j, r, m->id);

        if (call != nullptr) {
            are_same &= member_has_key(m, slice_of(call->response->key));
            member_set_key(m, slice_of(call->response->key));
        }
    }
    return are_same;
}

/*
 * Of the initial members that were asked for a new cluster, the one with the
 * lowest id creates it. Returns NULL if none was asked. After a restore, a
 * member without checks_bootstrap (pawl 1.0 to 1.2) takes precedence, because
 * it might discard the entries of this version, and then serve without them.
 */
static const struct member *find_creator(const struct joiner *j,
                                         const struct identify_round *r)
{
    const struct member *lowest = nullptr;

    for (size_t i = 0; i < j->initial_members.n; i++) {
        const struct member *m = &j->initial_members.list[i];
        const struct identify_call *call = find_call(j, r, m->id);
        const response *rs = call != nullptr ? call->response : nullptr;

        if (rs != nullptr && rs->backup_hash != 0 && !rs->checks_bootstrap) {
            return m;
        }
        if (lowest == nullptr &&
            (rs != nullptr ? rs->bootstrap_requested
                           : j->config.identify->bootstrap_requested)) {
            lowest = m;
        }
    }
    return lowest;
}

/*
 * Create the cluster if the operator has requested it, and the other servers
 * had no data in two rounds in a row. Unchanged member keys prove that no
 * initial member had data between the rounds. A server that lists only itself
 * needs no rounds; see joiner_step(). round_phase is the phase in which the
 * requests of r were sent.
 */
static enum join_outcome bootstrap(struct joiner *j,
                                   const struct identify_round *r,
                                   enum phase round_phase,
                                   struct join_result *out)
{
    const struct member *creator;

    if (!have_all_confirmed(j, r, out)) {
        return JOIN_WAITING;
    }
    creator = find_creator(j, r);
    if (creator == nullptr) {
        return report(out, JOIN_WAITING,
                      "waiting for the operator: no member has data. If a "
                      "cluster existed before, put its data directories back, "
                      "or restore a backup into a new data directory for each "
                      "member. To create a new, empty cluster, run 'pawld "
                      "--init' on one member's data directory");
    }
    if (creator->id != j->config.self.id) {
        return report(out, JOIN_WAITING,
                      "waiting for member %s to create the cluster",
                      creator->name);
    }
    if (collect_keys(j, r) && round_phase == PHASE_CONFIRM_EMPTY) {
        return create(j, out);
    }
    set_phase(j, PHASE_CONFIRM_EMPTY);
    return ask_all(j);
}

/* ---- an initial member --------------------------------------------------- */

/* A summary of what the servers with data report about this initial member. */
struct round_summary {
    /* A call to one such server, or NULL. */
    const struct identify_call *with_data;
    /* A response that lists this member with this server's key; or NULL. */
    const response *own;
    /*
     * has_lost_log: this member has run before, so it has lost its data.
     * is_removed: it was removed from the cluster. has_successor: a member with
     * another id has its URLs.
     */
    bool has_lost_log, is_removed, has_successor;
};

static struct round_summary examine(const struct joiner *j,
                                    const struct identify_round *r)
{
    const struct member *self = &j->config.self;
    struct round_summary s = {};

    for (size_t i = 0; i < r->n; i++) {
        const response *rs = r->calls[i].response;

        if (rs == nullptr || !rs->has_data) {
            continue;
        }
        s.with_data = &r->calls[i];
        if (rs->flags_hash != j->flags_hash) {
            continue; /* this member's id means nothing in that cluster */
        }
        s.is_removed |= rs->removed;
        s.has_successor |= rs->member != 0 && rs->member != self->id;
        if (member_has_key(self, listed_key(rs, self->id))) {
            s.has_lost_log |= has_lost_log(j, rs, self->id);
            s.own =
                s.own == nullptr || rs->n_bootstrap_entries > 0 ? rs : s.own;
        }
    }
    return s;
}

static enum join_outcome evaluate_bootstrap(struct joiner *j,
                                            const struct identify_round *r,
                                            enum phase round_phase,
                                            struct join_result *out)
{
    struct round_summary s = examine(j, r);

    if (s.with_data == nullptr) {
        return j->config.joins_existing &&
                       !j->config.identify->bootstrap_requested
                   ? wait_for_members(j, r, out)
                   : bootstrap(j, r, round_phase, out);
    }
    if (s.own != nullptr && !s.is_removed && !s.has_lost_log) {
        return become(j, s.own, j->config.self.id, out);
    }
    if (j->config.restored.revision != 0) {
        return report(out, JOIN_FAILED,
                      "this data directory was restored from a backup, but %s "
                      "(%s) is a member of cluster %" PRIx64
                      ". To join that cluster, start with an empty data "
                      "directory. To replace that cluster, stop all its "
                      "members, and restore the backup into a new data "
                      "directory on each of them; see docs/recover/restore.md",
                      s.with_data->server->name, s.with_data->address,
                      s.with_data->response->cluster);
    }
    /*
     * With --initial-cluster-state existing, the operator intends to add this
     * server again.
     */
    if (s.is_removed && !s.has_successor && !j->config.joins_existing) {
        return JOIN_REMOVED;
    }
    set_phase(j, PHASE_JOIN);
    return ask_all(j);
}

/* ---- struct joiner ------------------------------------------------------- */

void join_result_release(struct join_result *r)
{
    members_release(&r->members);
    bootstrap_release(&r->bootstrap);
}

struct joiner *joiner_new(const struct join_config *config)
{
    struct joiner *j = mem_alloc(1, sizeof(*j));
    const struct member *self = &j->config.self;

    j->config = *config;
    ASSERT(member_key(self).size > 0 && self->n_peer_urls > 0);
    ASSERT(!config->joins_existing || config->n_servers > 1);
    for (size_t i = 0; i < config->n_initial_members; i++) {
        members_put(&j->initial_members, &config->initial_members[i]);
        /*
         * The hash of the ids covers the flags, because each id is a hash of
         * the peer URLs and the token.
         */
        j->flags_hash = 31 * j->flags_hash + config->initial_members[i].id;
    }
    member_set_key(members_find(&j->initial_members, self->id),
                   member_key(self));
    j->phase = PHASE_DISCOVER;
    j->logged_ms = clock_ms();
    startup_report("waiting for the other members to respond");
    config->identify->flags_hash = j->flags_hash;
    config->identify->backup_hash = config->restored.backup_hash;
    config->identify->initial_member = self;
    return j;
}

void joiner_free(struct joiner *j)
{
    if (j != nullptr) {
        j->config.identify->initial_member = nullptr;
        identify_round_free(j->round);
        members_release(&j->initial_members);
        free(j);
    }
}

static enum join_outcome evaluate_round(struct joiner *j,
                                        const struct identify_round *r,
                                        struct join_result *out)
{
    const enum phase round_phase = j->phase;

    /* PHASE_CONFIRM_EMPTY lasts for one round, whatever its result. */
    if (round_phase == PHASE_CONFIRM_EMPTY) {
        set_phase(j, PHASE_DISCOVER);
    }
    /* After a request to rejoin, only the next round shows the new member. */
    if (j->phase == PHASE_REJOIN) {
        set_phase(j, PHASE_JOIN);
        /* Without an address the text stays the same, and is logged rarely. */
        if (r->n > 0 && r->calls[0].is_denied) {
            return report(out, JOIN_WAITING, "waiting to rejoin: %s",
                          r->calls[0].error);
        }
        return r->n > 0 && r->calls[0].response == nullptr
                   ? report(out, JOIN_WAITING, "waiting to rejoin: %s: %s",
                            r->calls[0].address, r->calls[0].error)
                   : JOIN_WAITING;
    }
    /*
     * During this round, the server that is bootstrapping the cluster has
     * counted this server as one without data. So the round is discarded: a
     * response that was in flight may come from an earlier cluster that no
     * longer exists. For example, with this server as B:
     *
     * 1. A creates cluster X, and sends B a response with its bootstrap entry.
     *    The network delays that response.
     * 2. A is wiped and asked to bootstrap again. B reports twice that it has
     *    no data, so A creates cluster Y with B as a member.
     * 3. The response arrives. If B used it, B would join X instead of Y.
     */
    if (j->n_creates != j->config.identify->n_creates) {
        return JOIN_WAITING;
    }
    return j->phase == PHASE_JOIN ? evaluate_join(j, r, out)
                                  : evaluate_bootstrap(j, r, round_phase, out);
}

enum join_outcome joiner_step(struct joiner *j, struct join_result *out)
{
    struct identify_round *r = j->round;
    enum join_outcome outcome;

    /* A server that lists only itself has nobody to ask. */
    if (j->config.n_servers == 1 && j->config.identify->bootstrap_requested) {
        return create(j, out);
    }
    if (r == nullptr) {
        return clock_ms() >= j->next_ms ? ask_all(j) : JOIN_WAITING;
    }
    if (r->n_open > 0) {
        return JOIN_WAITING;
    }
    j->round = nullptr;
    j->next_ms = clock_ms() + RETRY_DELAY_MS;
    outcome = evaluate_round(j, r, out);
    identify_round_free(r);
    if (outcome == JOIN_WAITING && out->text[0] != '\0') {
        show_waiting(j, out->text);
    }
    return outcome;
}
