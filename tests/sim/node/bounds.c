/*
 * bounds.c - limits for the files and queues of members.
 */
#include "tests/sim/node/bounds.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "server/node/internal.h"
#include "server/node/lease.h"
#include "server/node/state.h"
#include "server/snapshot/internal.h"
#include "tests/sim/node/cluster.h"
#include "tests/sim/node/upgrades.h"
#include "tests/sim/system/threads.h"

/* As in server/node/state.c: the entries that the log keeps for a snapshot. */
#define RETAIN_TAILS_MAX 10
#define RETAIN_ENTRIES_MAX 10000
#define STATE_WAL_PAGES                                                        \
    (8 * (uint64_t)STATEDB_PAGES_PER_MIB) /* the default                       \
                                           */

#define LOG_PAGE_SIZE 4096
#define FRAME_HEADER_SIZE 24
/* Pages for an empty database, and for data that is being removed. */
#define FILE_PAGES 32
/*
 * A factor for half-full pages, and for compacted entries that are not deleted
 * yet.
 */
#define WASTE 3
/* The overhead of a row, beyond the entry's data. */
#define LOG_ROW_BYTES 64
#define STATE_ROW_BYTES 200

/* ---- files --------------------------------------------------------------- */

void bounds_record_log(struct process *p)
{
    const struct history_entry *log = p->submitted.entries;
    raft_index last = p->submitted.last;
    uint64_t bytes, entries;

    if (last < p->log_prev) {
        return;
    }
    bytes = log[last].bytes - log[p->log_prev].bytes;
    entries = last - p->log_prev;
    if (bytes > p->log_peak.bytes) {
        p->log_peak.bytes = bytes;
    }
    if (entries > p->log_peak.entries) {
        p->log_peak.entries = entries;
    }
}

static uint64_t log_bytes_max(const struct process *p)
{
    return FILE_PAGES * LOG_PAGE_SIZE +
           WASTE * (p->log_peak.bytes + LOG_ROW_BYTES * p->log_peak.entries);
}

/* The bound assumes that the state keeps every change. */
static uint64_t state_bytes_max(const struct process *p)
{
    const struct history *h = &p->cluster->oracle.committed;

    if (p->cluster->options.bulk_key_bytes > 0) {
        return p->cluster->options.volume_bytes; /* deletes copy long keys */
    }
    return FILE_PAGES * STATEDB_PAGE_BYTES +
           WASTE * (h->entries[h->last].bytes + STATE_ROW_BYTES * h->last);
}

/*
 * The largest WAL is a full one, plus a transaction that changes the whole
 * file.
 */
static uint64_t wal_bytes_max(uint64_t page_size, uint64_t pages,
                              uint64_t file_bytes_max)
{
    return (FRAME_HEADER_SIZE + page_size) *
           (1 + pages + file_bytes_max / page_size);
}

static void look_at_size(struct process *p, const char *name, uint64_t most)
{
    long size = disk_file_size(p->disk, name);

    if (size > 0 && (uint64_t)size > most) {
        oracle_fail(&p->cluster->oracle,
                    "O12: %s of n%" PRIu64 " has grown to %ld bytes; %" PRIu64
                    " are enough",
                    name, p->id, size, most);
    }
}

void bounds_check(struct process *p)
{
    const struct run_options *o = &p->cluster->options;
    uint64_t log = log_bytes_max(p), state = state_bytes_max(p);

    look_at_size(p, "raft.db", log);
    look_at_size(p, "raft.db-wal",
                 wal_bytes_max(LOG_PAGE_SIZE, o->wal_pages * 5 / 4, log));
    look_at_size(p, "state.db", state);
    look_at_size(p, "state.db-wal",
                 wal_bytes_max(STATEDB_PAGE_BYTES,
                               o->state_wal_pages > 0 ? o->state_wal_pages
                                                      : STATE_WAL_PAGES,
                               state));
    look_at_size(p, "snapshot/incoming.db", state);
    look_at_size(p, "snapshot/outgoing.db", state);
}

/* Is this a temporary file that was to replace another file? */
static bool is_unfinished(const char *name)
{
    size_t size = strlen(name);

    return size > 4 && strcmp(name + size - 4, ".new") == 0;
}

/*
 * May this file be in an idle data directory? An interrupted snapshot may stay,
 * to be resumed, until the next one replaces it. The file "scrub" stays from a
 * stop until the interrupted pass has ended.
 */
static bool is_allowed_file(const struct process *p, const char *name)
{
    static const char *const names[] = {"raft.db",
                                        "raft.db-wal",
                                        "state.db",
                                        "state.db-wal",
                                        METADATA_FILE,
                                        "peerkey",
                                        "peerkey.copy",
                                        "scrub",
                                        "snapshot/incoming.db",
                                        "snapshot/incoming.db.header"};

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcmp(name, names[i]) == 0) {
            return true;
        }
    }
    if (strcmp(name, "reserve") == 0) {
        return p->cluster->options.volume_bytes > 0;
    }
    if (strncmp(name, "level-", 6) == 0) {
        return upgrades_level_at(p->cluster, p->cluster->model.index) >
               LEVEL_FIRST;
    }
    /*
     * A disk error may have prevented its removal; the next start tries again.
     */
    return is_unfinished(name) && disk_errors(p->disk) > 0 &&
           disk_file_size(p->disk, name) < STATEDB_PAGE_BYTES;
}

/* Corrupt files are kept for the operator, so they are allowed. */
static void look_at_names(struct process *p)
{
    const char *name;

    for (size_t i = 0; (name = disk_file_name(p->disk, i)) != nullptr; i++) {
        if (strstr(name, ".corrupt-") == nullptr && !is_allowed_file(p, name)) {
            oracle_fail(&p->cluster->oracle,
                        "O12: n%" PRIu64 " is left with %s", p->id, name);
        }
    }
}

/* ---- what waits ---------------------------------------------------------- */

void bounds_check_compaction(struct process *p, raft_index index)
{
    const struct node *n = p->node;
    raft_index keep = p->cluster->options.log_keep_entries;
    raft_index first = raft_first_index(n->raft);
    /* A full disk can prevent a checkpoint of state.db. Then the entries after
     * the last checkpoint stay, with the limit of a snapshot transfer. */
    bool may_be_full =
        p->cluster->options.volume_bytes > 0 || disk_errors(p->disk) > 0;
    bool may_lack_checkpoint =
        may_be_full &&
        statedb_checkpointed_index(p->start->dir.statedb) < index;
    bool may_hold = node_retained_index(n) > 0 || may_lack_checkpoint;
    raft_index hold =
        may_hold ? RETAIN_TAILS_MAX * keep + RETAIN_ENTRIES_MAX : 0;

    /* The bootstrap entry stays until a leader has committed another one. */
    if (index > 1 && index >= first + 2 * keep + hold) {
        oracle_fail(&p->cluster->oracle,
                    "O12: n%" PRIu64 " keeps its log from %" PRIu64
                    " on, state.db has %" PRIu64,
                    p->id, first, index);
    }
}

/* Is this follower healthy, and does its leader p know that? */
static bool can_take_over(struct process *p, const struct raft_progress *known)
{
    const struct process *q = cluster_member(p->cluster, known->id);
    const struct raft *r =
        q != nullptr && process_is_up(q) ? node_raft(q->node) : nullptr;

    return r != nullptr && known->recently_active &&
           known->match_index == raft_last_index(node_raft(p->node)) &&
           raft_last_applied(r) == known->match_index &&
           !raft_disk_is_stalled(r) && !raft_abstains(r);
}

static bool others_are_a_healthy_quorum(struct process *p)
{
    const struct raft *r = node_raft(p->node);
    struct raft_progress known;
    raft_id ids[IDS_MAX];
    size_t n = 0;

    for (size_t i = 0; raft_progress_at(r, i, &known); i++) {
        if (known.id != p->id && can_take_over(p, &known)) {
            ids[n++] = known.id;
        }
    }
    return raft_configuration_is_quorum(raft_configuration_now(r), ids, n);
}

/* F8: a leader whose disk hangs, on any file, starts a leadership transfer if
 * the other members can elect a successor. */
void bounds_tick(struct process *p)
{
    const struct run_options *o = &p->cluster->options;
    const struct history *have = &p->durable, *want = &p->submitted;
    unsigned limit = o->disk_stall_timeouts * o->raft.election_ticks;
    bool waits = have->last != want->last ||
                 have->hard_state.term != want->hard_state.term ||
                 have->hard_state.voted_for != want->hard_state.voted_for;
    unsigned ticks;

    p->stalled_ticks = waits && process_leads(p) ? p->stalled_ticks + 1 : 0;
    ticks = MAX(p->stalled_ticks, threads_longest_batch(p));
    if (limit == 0 || ticks <= limit || !process_leads(p) ||
        raft_is_transferring(node_raft(p->node))) {
        p->hung_ticks = 0;
    } else if (others_are_a_healthy_quorum(p) &&
               ++p->hung_ticks > 2 * o->raft.election_ticks) {
        oracle_fail(&p->cluster->oracle,
                    "F8: n%" PRIu64 " leads on, its disk has done nothing for "
                    "%u ticks",
                    p->id, ticks);
    }
}

static bool is_named(const struct cluster *c, const struct process *p)
{
    const struct seen_config *now = configs_at(
        &c->oracle.configs, &c->oracle.committed, c->oracle.committed.last);

    return process_is_up(p) && seen_config_names(now, p->id);
}

/* Have all running members answered all messages from p? */
static bool all_have_answered(const struct process *p)
{
    struct cluster *c = p->cluster;
    struct raft_progress at;

    for (size_t i = 0; raft_progress_at(node_raft(p->node), i, &at); i++) {
        const struct process *q = cluster_member(c, at.id);

        if (at.inflight_messages > 0 && q != nullptr && is_named(c, q)) {
            return false;
        }
    }
    return true;
}

/* Describe what is pending at this member. Returns NULL if nothing is. */
static const char *what_waits(const struct process *p)
{
    const struct node *n = p->node;
    const struct snapshots *s = p->daemon->snapshots;

    if (node_pending_proposals(n) > 0) {
        return "a proposal";
    }
    if (node_has_reads(n)) {
        return "a read";
    }
    if (node_newest_lease_query(n) != nullptr) {
        return "a question about a lease";
    }
    if (applier_has_changes(p->applier) || p->n_saving > 0 ||
        p->saved != p->applied) {
        return "a change to state.db";
    }
    if (n->restoring || s->incoming != nullptr || s->copy != nullptr ||
        !LIST_EMPTY(&s->transfers)) {
        return "a snapshot";
    }
    if (node_retained_index(n) != 0) {
        return "the log for a snapshot";
    }
    if (raft_uncommitted_bytes(n->raft) > 0 || !all_have_answered(p)) {
        return "an entry";
    }
    return p->requests != nullptr ? "a request" : nullptr;
}

/* A member has four streams to each of the others (server/peers/peers.h), and a
 * machine may ask all of them for its member id. */
static bool has_too_many_calls(const struct cluster *c)
{
    size_t n = 0, n_running = 0;

    for (unsigned i = 0; i < c->n_slots; i++) {
        n_running += process_is_running(&c->processes[i]);
    }
    for (size_t i = 0; i < c->calls.n_pairs; i++) {
        n += c->calls.pairs[i] != nullptr;
    }
    return n > 4 * n_running * c->n_slots;
}

bool bounds_is_idle(const struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots; i++) {
        const struct process *p = &c->processes[i];

        if (is_named(c, p) && what_waits(p) != nullptr) {
            return false;
        }
    }
    return !has_too_many_calls(c);
}

void bounds_check_idle(struct cluster *c)
{
    for (unsigned i = 0; i < c->n_slots && !c->oracle.failed; i++) {
        struct process *p = &c->processes[i];

        if (!is_named(c, p)) {
            continue;
        }
        if (what_waits(p) != nullptr) {
            oracle_fail(&c->oracle,
                        "O12: no client asks n%" PRIu64 " for anything, and "
                        "there waits %s",
                        p->id, what_waits(p));
        }
        look_at_names(p);
    }
    if (has_too_many_calls(c)) {
        oracle_fail(&c->oracle, "O12: too many calls between members are open");
    }
}
