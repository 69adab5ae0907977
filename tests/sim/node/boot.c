/*
 * boot.c - starts members, including those that need a repair.
 */
#include "tests/sim/node/boot.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/node/transfer.h"
#include "server/peers/trust.h"
#include "tests/sim/node/bounds.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/observe.h"
#include "tests/sim/node/upgrades.h"
#include "tests/sim/system/threads.h"

/* ---- the log that is found ----------------------------------------------- */

/* The committed part of that log. */
static raft_index committed_part(const struct oracle *o,
                                 const struct history *h)
{
    raft_index i = o->committed.last < h->last ? o->committed.last : h->last;

    while (i > 0 && !history_holds(h, i, &o->committed.entries[i])) {
        i--;
    }
    return i;
}

/*
 * Convert a log that lost its tail into a history. Returns false if it has
 * entries that never existed.
 */
static bool history_of(struct process *p, const struct raft_store_content *c,
                       struct history *h)
{
    struct oracle *o = &p->cluster->oracle;

    if (c->first_prev_index > o->committed.last ||
        (c->first_prev_index > 0 &&
         o->committed.entries[c->first_prev_index].term !=
             c->first_prev_term)) {
        return false;
    }
    history_copy(h, &o->committed);
    h->last = c->first_prev_index;
    for (size_t i = 0; i < c->n_entries; i++) {
        history_append(h, &c->entries[i]);
        oracle_holds(o, h->last, &h->entries[h->last]); /* O3 */
    }
    h->hard_state = c->hard_state;
    return true;
}

/*
 * The log has lost its tail. The member must restart above each term in which
 * it has voted or acknowledged: then no leader has an old acknowledgement and a
 * new one from it. What it has lost does not matter, acknowledged or not: see
 * boot_check_message().
 */
static void check_next_term(struct process *p, const struct history *h)
{
    if (h->hard_state.term <= p->corruption.sent_term) {
        oracle_fail(&p->cluster->oracle,
                    "O2: n%" PRIu64 " restarts its log in term %" PRIu64
                    ", and had sent messages in %" PRIu64,
                    p->id, h->hard_state.term, p->corruption.sent_term);
    }
    p->corruption.abstain_term = h->hard_state.term;
}

static void accept_lost_tail(struct process *p,
                             const struct raft_store_content *c)
{
    struct history h;

    history_init(&h);
    if (!history_of(p, c, &h)) {
        oracle_fail(&p->cluster->oracle,
                    "O6: n%" PRIu64
                    " replaced its log by a snapshot at %" PRIu64
                    ", which was not committed",
                    p->id, c->first_prev_index);
    } else {
        check_next_term(p, &h);
        p->cluster->stats.lost_tails++;
        if (committed_part(&p->cluster->oracle, &p->durable) >=
            committed_part(&p->cluster->oracle, &p->corruption.lost)) {
            history_copy(&p->corruption.lost, &p->durable);
        }
        history_copy(&p->durable, &h);
    }
    history_release(&h);
}

/*
 * The log must be the confirmed one, with or without the last write. Only a
 * repair of corruption may change that.
 */
static void check_log(struct process *p)
{
    const struct raft_store_content *c = &p->start->dir.log;
    struct oracle *o = &p->cluster->oracle;

    if (p->has_maybe && history_is(&p->maybe, c)) {
        history_copy(&p->durable, &p->maybe);
    } else if (!history_is(&p->durable, c)) {
        if (!p->corruption.may_lose_tail) {
            oracle_fail(
                o,
                "O6: n%" PRIu64
                " has a log that differs from the confirmed one: ends at "
                "%" PRIu64 " not %" PRIu64 ", term %" PRIu64 " not %" PRIu64,
                p->id, c->first_prev_index + c->n_entries, p->durable.last,
                c->hard_state.term, p->durable.hard_state.term);
            return;
        }
        accept_lost_tail(p, c);
    }
    p->corruption.may_lose_tail = p->corruption.metadata =
        false; /* it is written again */

    p->log_prev = c->first_prev_index;
    if (p->is_replaced) {
        p->log_peak = (struct log_peak){};
    }
    /*
     * The corruption is gone if the file is new, or if all entries are correct:
     * the corrupt ones were rewritten with others of their page, or truncated.
     */
    p->corruption.log &= !p->is_replaced && !p->corruption.entry;
    p->corruption.entry &= p->corruption.log;
    p->has_maybe = false;
    history_copy(&p->submitted, &p->durable);
    bounds_record_log(p);
    oracle_votes(o, p->id, p->durable.hard_state.term,
                 p->durable.hard_state.voted_for);
}

const struct history *boot_counts(const struct process *p, raft_index index,
                                  const struct history_entry *at)
{
    return !history_holds(&p->durable, index, at) &&
                   history_holds(&p->corruption.lost, index, at)
               ? &p->corruption.lost
               : &p->durable;
}

bool boot_must_abstain(const struct process *p)
{
    const struct history *h = &p->durable;
    raft_index i =
        h->hard_state.commit > p->saved ? h->hard_state.commit : p->saved;

    return h->entries[i < h->last ? i : h->last].term <
           p->corruption.abstain_term;
}

static bool takes_part_in_election(const struct raft_message *m)
{
    return m->type == RAFT_PRE_VOTE || m->type == RAFT_REQUEST_VOTE ||
           (!m->reject && (m->type == RAFT_PRE_VOTE_RESPONSE ||
                           m->type == RAFT_REQUEST_VOTE_RESPONSE));
}

/*
 * The term of the last committed entry on the member's disk. After a crash
 * during the installation of a snapshot, that entry is only in state.db until
 * the log has been replaced.
 */
static raft_term last_committed_term(const struct process *p)
{
    const struct oracle *o = &p->cluster->oracle;
    raft_index i = committed_part(o, &p->durable);

    if (p->saved > i && p->saved <= o->committed.last) {
        i = p->saved;
    }
    return o->committed.entries[i].term;
}

void boot_check_message(struct process *p, const struct raft_message *m)
{
    struct cluster *c = p->cluster;
    const struct oracle *o = &c->oracle;
    const struct process *candidate = cluster_member(c, m->to);
    raft_index i = committed_part(o, &p->corruption.lost);

    if (m->type != RAFT_HEARTBEAT_RESPONSE) {
        p->corruption.sent_term = raft_current_term(node_raft(p->node));
    }
    if (takes_part_in_election(m) &&
        last_committed_term(p) < p->corruption.abstain_term) {
        oracle_fail(&c->oracle,
                    "O4: n%" PRIu64 " takes part in an election, but has no "
                    "committed entry of term %" PRIu64 " or later",
                    p->id, p->corruption.abstain_term);
    }
    if (m->type != RAFT_REQUEST_VOTE_RESPONSE || m->reject) {
        return;
    }
    while (i > 1 && o->commit_terms[i] >= m->term) {
        i--;
    }
    /*
     * A vote may wait for a slow disk. If the candidate has lost the tail of
     * its own log in the meantime, it is in a later term, and ignores the vote.
     */
    if (candidate != nullptr && process_is_up(candidate) &&
        candidate->corruption.abstain_term <= m->term &&
        !history_holds(&candidate->submitted, i, &o->committed.entries[i])) {
        oracle_fail(&c->oracle,
                    "O4: n%" PRIu64 " votes for n%" PRIu64 " in term %" PRIu64
                    ", which lacks entry %" PRIu64 " that it acknowledged",
                    p->id, m->to, m->term, i);
    }
}

/* ---- the state that is found --------------------------------------------- */

struct content {
    const struct model *model;
    uint64_t sum;
};

/*
 * A cold value is compared with the model when a client reads it. Here only the
 * rest of its pair is compared.
 */
static uint64_t value_of(const struct model *m, const struct kv_change *pair)
{
    char key[MODEL_KEY_SIZE];
    const struct model_pair *known;

    if (!pair->is_cold) {
        return model_value(pair->value.data, pair->value.size);
    }
    (void)snprintf(key, sizeof key, "%.*s", (int)pair->key.size,
                   (const char *)pair->key.data);
    known = model_at(m, key, pair->mod_revision);
    return known != nullptr ? known->value : 0;
}

static bool add_part(void *context, const struct kv_change *pair)
{
    struct content *c = context;

    c->sum += model_pair_part(pair->key, value_of(c->model, pair),
                              pair->create_revision, pair->mod_revision,
                              pair->version, pair->lease);
    return true;
}

uint64_t process_content(const struct process *p)
{
    struct leases *ls = applier_leases(p->applier);
    struct content c = {.model = &p->cluster->model};
    size_t n;
    int64_t *ids = leases_ids(ls, &n);

    (void)kv_each(applier_kv(p->applier), add_part, &c);
    for (size_t i = 0; i < n; i++) {
        c.sum += model_lease_part(ids[i], lease_ttl_s(ls, ids[i]));
    }
    free(ids);
    return c.sum;
}

/*
 * Without corruption, a start must find the state at an index at which it was
 * saved.
 */
static bool is_unexpected_index(const struct process *p, raft_index applied)
{
    if (applied == p->saved ||
        (applied > p->saved &&
         applied == p->start->dir.log_start.installed_index)) {
        return false; /* for a snapshot, the content is checked instead */
    }
    for (size_t i = 0; i < p->n_saving; i++) {
        if (p->saving[i] == applied) {
            return false;
        }
    }
    return true;
}

static unsigned n_quarantined(const struct process *p)
{
    char name[32];
    unsigned n = 0;

    do {
        (void)snprintf(name, sizeof name, "state.db.corrupt-%u", n + 1);
    } while (disk_file_size(p->disk, name) >= 0 && ++n > 0);
    return n;
}

/*
 * Record that the corrupt file was renamed. Later corruption affects the new
 * file, unless a power failure undoes the rename.
 */
static void record_quarantine(struct process *p)
{
    unsigned n = n_quarantined(p);

    p->corruption.rebuilt |= n > p->n_quarantined;
    if (n != p->n_quarantined) {
        p->corruption.state = n < p->n_quarantined;
    }
    p->n_quarantined = n;
}

/* Does the member's state equal the committed state at its applied index? */
static bool state_is_right(const struct process *p)
{
    const struct cluster *c = p->cluster;
    raft_index applied = applier_index(p->applier);

    return applied == 0
               ? process_content(p) == 0
               : kv_revision(applier_kv(p->applier)) ==
                         c->model.outcomes[applied].revision &&
                     process_content(p) == c->model.outcomes[applied].content &&
                     applier_digest(p->applier) == c->digests[applied];
}

/* state.db holds what was written to it, and that equals the committed state;
 * unless it was saved after a divergence that is not detected yet. */
static void check_state(struct process *p)
{
    struct oracle *o = &p->cluster->oracle;
    raft_index applied = applier_index(p->applier);
    raft_index first_prev = p->start->dir.log.first_prev_index;
    bool is_corrupt = p->corruption.state || p->corruption.rebuilt ||
                      p->corruption.diverged || p->corruption.stateless;

    if (is_unexpected_index(p, applied) && !is_corrupt) {
        oracle_fail(o,
                    "O6: state.db of n%" PRIu64 " stands at %" PRIu64
                    ", not at %" PRIu64 " or what was under way",
                    p->id, applied, p->saved);
    } else if ((applied < first_prev && !is_corrupt) ||
               (applied > p->durable.last &&
                applied != p->start->dir.log_start.installed_index)) {
        oracle_fail(o,
                    "D3: state.db of n%" PRIu64 " stands at %" PRIu64
                    ", its log is %" PRIu64 " to %" PRIu64,
                    p->id, applied, first_prev + 1, p->durable.last);
    } else if (applied > p->cluster->model.index) {
        oracle_fail(o,
                    "O6: state.db of n%" PRIu64 " holds uncommitted %" PRIu64,
                    p->id, applied);
    } else if (state_is_right(p)) {
        p->corruption.diverged = false;
    } else if (!p->corruption.diverged) {
        oracle_fail(o,
                    "O5: state.db of n%" PRIu64 " is not the state at %" PRIu64,
                    p->id, applied);
    }
    if (is_unexpected_index(p, applied)) {
        p->cluster->stats.states_rebuilt++;
    }
    p->corruption.rebuilt = false;
    p->corruption.stateless = applied < first_prev;
    p->cluster->stats.torn_installs += applied > p->durable.last;
    p->saved = applied;
    p->n_saving = 0;
}

/* ---- the start ----------------------------------------------------------- */

static void fail(struct process *p, bool may_fail)
{
    TRACE(p->cluster, "n%" PRIu64 " does not start: %s", p->id,
          start_error(p->start));
    if (!may_fail) {
        oracle_fail(&p->cluster->oracle,
                    "n%" PRIu64 ": the disk is fine, and %s", p->id,
                    start_error(p->start));
    }
    p->cluster->stats.failed_starts++;
    process_end(p, cluster_chance(p->cluster, 500000));
}

/* A disk that failed to sync a new file may lose it later. No other member has
 * seen any of its content. */
static void check_corruption(struct process *p)
{
    struct cluster *c = p->cluster;

    TRACE(c, "n%" PRIu64 " reports damage: %s", p->id,
          p->start->dir.corruption.text);
    c->stats.repairs++;
    if (!p->corruption.log && !p->corruption.state && !p->corruption.rebuilt &&
        !p->corruption.diverged &&
        (p->durable.last > 1 || disk_errors(p->disk) == 0)) {
        oracle_fail(&c->oracle,
                    "n%" PRIu64 " reports damage that was not done: %s", p->id,
                    p->start->dir.corruption.text);
    }
}

static void finish(struct process *p)
{
    struct cluster *c = p->cluster;

    p->id = p->flags.member_id;
    p->applier = p->start->dir.applier;
    validate_identity_run(p, false);
    check_log(p);
    if (!c->oracle.failed) {
        check_state(p);
    }
    if (!c->oracle.failed) {
        process_begin(p);
    }
}

/* A start, or the last step of a repair, may be interrupted anywhere. */
static void maybe_stop(struct process *p)
{
    struct cluster *c = p->cluster;

    if (!c->faults_over && cluster_chance(c, c->options.start_crash)) {
        disk_stop_at(p->disk, 1 + cluster_between(c, 0, 300));
    }
}

/* A server without data has learned its member id. */
static void record_member_id(struct process *p)
{
    bool joined = p->flags.member_id != p->cluster->machines[p->slot].id;

    p->id = p->flags.member_id;
    p->cluster->stats.rejoined += p->was_wiped && joined;
    p->cluster->stats.bootstrapped_again += p->was_wiped && !joined;
    p->was_wiped = false;
    TRACE(p->cluster, "machine %u is n%" PRIu64 "%s", p->slot + 1, p->id,
          joined ? ", as others say" : "");
}

/* The member's queries to the other members have failed permanently. */
static void give_up(struct process *p, const char *why)
{
    char text[DATADIR_ERROR_BYTES];

    (void)snprintf(text, sizeof text, "%s", why);
    process_end_permanently(p, text);
}

static void end_as_removed(struct process *p)
{
    if (boot_is_repairing(p)) {
        oracle_removed(&p->cluster->oracle, p->id);
        p->cluster->stats.retired++;
    }
    process_end_permanently(p, "it was removed");
}

/* Check the result of the start. */
static void check_start_status(struct process *p, enum start_status status)
{
    if (disk_stopped(p->disk)) {
        fail(p, true);
        return;
    }
    switch (status) {
    case START_WAITING:
    case START_IDENTIFIED:
        process_schedule_tick(p);
        break;
    case START_READY:
        disk_cancel_stop(p->disk);
        finish(p);
        break;
    case START_BINARY_TOO_OLD:
        upgrades_record_too_old(p);
        fail(p, true);
        break;
    case START_REMOVED:
        end_as_removed(p);
        break;
    default:
        if (boot_is_asking(p)) {
            give_up(p, start_error(p->start));
        } else {
            fail(p, disk_errors(p->disk) > p->boot_errors ||
                        volumes_allow_failed_start(p));
        }
    }
}

/* Record what the log must hold now that the repair is complete. */
static void record_repair(struct process *p)
{
    bool is_exact = p->start->dir.salvage.has_end;

    TRACE(p->cluster, "n%" PRIu64 " is repaired %s", p->id,
          is_exact ? "exactly" : "without the end of its log");
    p->cluster->stats.exact_repairs += is_exact;
    p->corruption.may_lose_tail |= !is_exact;
    p->is_replaced = true;
    maybe_stop(p);
}

void boot_step(struct process *p)
{
    struct start *s = p->start;
    bool asked = boot_is_asking(p), repaired = boot_is_repairing(p);
    enum start_status status;

    if (boot_is_repairing(p) && repair_result(s->repair) == REPAIR_DONE) {
        record_repair(p);
    }
    status = start_step(s);
    validate_identity_start_step(p);
    if (status == START_IDENTIFIED && !disk_stopped(p->disk)) {
        if (!s->dir.has_log && !s->dir.has_state) {
            record_member_id(p);
        }
        status = start_step(s);
    }
    record_quarantine(p);
    if (!asked && boot_is_asking(p) && !disk_stopped(p->disk)) {
        TRACE(p->cluster, "machine %u asks for its member id", p->slot + 1);
    }
    if (!repaired && boot_is_repairing(p) && !disk_stopped(p->disk)) {
        disk_cancel_stop(p->disk);
        p->is_replaced = false;
        check_corruption(p);
    }
    check_start_status(p, status);
}

/* ---- a process begins ---------------------------------------------------- */

static void set_flags(struct process *p)
{
    static char token[] = "sim";
    struct cluster *c = p->cluster;
    struct member *self = &c->machines[p->slot];

    p->joins = p->joins || machines_would_bootstrap_again(c);
    p->flags = (struct options){
        .name = self->name,
        .data_dir = p->root,
        .advertise_client_urls = c->client_urls[p->slot],
        .member_dir = p->root,
        .initial_advertise_peer_urls = self->peer_urls[0],
        .initial_cluster_token = token,
        .request_bytes_max = (size_t)1 << 20,
        .txn_ops_max = 128,
        .priority = c->options.has_priorities
                        ? (unsigned)cluster_between(c, 0, 3)
                        : NODE_PRIORITY_DEFAULT,
        .memory_quota_bytes = p->limits.memory_quota_bytes,
        .cache_bytes_max = c->options.cache_bytes,
        .quota_bytes = p->limits.backend_quota_bytes,
        .election_ms = (unsigned)(c->options.raft.election_ticks *
                                  c->options.tick_us / 1000),
        .progress_interval_ms = 2000,
        .cluster_given = true,
        .join_existing = p->joins,
        .initial_members = c->machines,
        .n_initial_members = p->joins ? c->n_slots : c->options.n_nodes,
        .member_id = self->id,
    };
}

/* Returns false if the member's key cannot be read. */
static bool open_process(struct process *p)
{
    static const struct rpc_limits limits;
    struct start_config config = {
        .release = upgrades_draw_release(p),
        .options = &p->flags,
        .log_wal_pages = p->cluster->options.volume_bytes > 0
                             ? 0
                             : p->cluster->options.wal_pages,
        .state_wal_pages = p->cluster->options.state_wal_pages,
    };
    int error;

    p->is_log_observed = true;
    p->incarnation = rng_next(&p->cluster->rng) | 1;
    p->loop = calls_loop(p);
    p->server = rpc_server_new(p->loop, &limits);
    set_flags(p);
    volumes_boot(p);
    error = peer_key_load(&p->key, p->root);
    p->trust = trust_new(nullptr, &p->key, false);
    config.loop = p->loop;
    config.members = p->server;
    config.incarnation = p->incarnation;
    config.key = &p->key;
    config.trust = p->trust;
    p->start = start_new(&config);
    return error == 0;
}

void boot(struct process *p)
{
    static const struct disk_faults none;
    struct cluster *c = p->cluster;
    bool bad = !c->faults_over && cluster_now(c) < p->bad_disk_until_us;

    if (p->over || !p->in_use) {
        return;
    }
    if (limits_keep_down(p)) {
        process_start_within(p, 2000000); /* it may be promoted or removed */
        return;
    }
    p->limits.stays_down = false;
    threads_enter(p);
    p->boot_errors = disk_errors(p->disk);
    p->is_replaced = false;
    disk_set_faults(p->disk, bad ? &c->options.disk : &none);
    if (open_process(p)) {
        maybe_stop(p);
        boot_step(p);
    } else {
        fail(p, true);
    }
    threads_enter(nullptr);
}

bool boot_is_repairing(const struct process *p)
{
    return p->start != nullptr && p->start->state == STATE_REPAIRING;
}

bool boot_is_asking(const struct process *p)
{
    return p->start != nullptr && p->start->state == STATE_JOINING;
}

bool boot_takes(const struct process *p, const struct event *e)
{
    return e->kind == EVENT_CALL ||
           (p->start != nullptr &&
            (e->kind == EVENT_TICK || e->kind == EVENT_TIMER));
}
