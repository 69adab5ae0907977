/*
 * cluster.h - a cluster in memory, on one thread, for tests. The test controls
 * the network and the disks, which lose unsynced writes in a crash.
 *
 * These invariants are checked all the time; a violation aborts with one line:
 *   O1  one leader per term
 *   O2  one vote per server and term, restarts included
 *   O3  equal (index, term): equal entry and equal entry before it
 *   O4  a new leader holds all that was committed in earlier terms
 *   O5  the same index is applied with the same entry everywhere
 *   O6  a message depends on synced bytes only; what is applied is synced by
 *       a quorum, and by the applying server unless it has apply_before_sync
 *   O7  commit and applied indexes never fall
 *   reads: a read index is not below what was applied at its request
 */
#ifndef TESTS_RAFT_CLUSTER_H
#define TESTS_RAFT_CLUSTER_H

#include "raft/base.h"
#include "raft/raft.h"

enum { SERVERS_MAX = 9, TYPES_MAX = RAFT_HISTORY_CONFLICT + 1 };

struct cluster_options {
    size_t n_voters;
    size_t n_learners; /* get the next ids */
    size_t n_spares;   /* run, but are not members yet; get the highest ids */
    bool no_pre_vote;
    bool no_check_quorum;
    uint64_t seed;
    const struct raft_options *config; /* NULL: defaults; id, seed are set */
};

/* One batch of disk work that is under way. */
struct disk_write {
    uint64_t batch;
    const struct raft_snapshot *restore;
    raft_index truncate_from;
    struct raft_entry
        *entries; /* borrowed from the core, as a real disk does */
    size_t n_entries;
    bool has_hard_state;
    struct raft_hard_state hard_state;
};

struct disk {
    struct raft_hard_state hard_state; /* synced */
    raft_index prev_index;
    raft_term prev_term;
    uint64_t prev_checksum;
    raft_term abstain_term;
    raft_index lost_last; /* its acknowledgements up to here still count */
    struct raft_configuration configuration; /* as of prev_index */
    struct raft_entry *entries; /* synced, from prev_index + 1 on */
    size_t n_entries, capacity;
    struct disk_write *writes; /* not synced */
    size_t n_writes, writes_capacity;
    bool held; /* cluster_settle() leaves its writes alone */
};

struct pending_read {
    uint64_t context;
    raft_index floor; /* the highest applied index at the request */
};

struct server {
    raft_id id;
    struct raft *raft; /* NULL: down */
    struct raft_options config;
    struct disk disk;
    raft_index applied; /* by the state machine */
    /*
     * The last snapshot that was installed. It is durable, so `applied` never
     * falls below it.
     */
    struct raft_snapshot installed; /* index 0: none */
    raft_index commit_seen;         /* highest commit_index ever */
    enum raft_election_role role_seen;
    raft_term term_seen;
    struct pending_read *pending;
    size_t n_pending, pending_capacity;
    struct raft_read_result last_read;
    size_t reads_ok, reads_failed;
    size_t starts;
};

struct packet {
    struct raft_message message; /* its own copy */
};

/* A snapshot under way: a copy of the state that the sender had. */
struct transfer {
    raft_id from, to;
    struct raft_snapshot snapshot;
};

/* A configuration that was in the log of a server. */
struct known_configuration {
    raft_index index;
    raft_term term;
    struct raft_configuration configuration;
};

/* What is known of an index. */
struct known_entry {
    raft_term term, prev_term;
    uint64_t digest;
};
struct known_index {
    struct known_entry *entries;
    size_t n;
    bool is_committed;
    raft_term commit_term; /* the term of the server that applied it first */
    struct known_entry committed;
};

struct cluster {
    struct cluster_options options;
    struct raft_configuration configuration;
    struct server *servers; /* ids are 1 .. n */
    size_t n;
    struct packet *packets;
    size_t n_packets, packets_capacity;
    struct transfer *transfers;
    size_t n_transfers, transfers_capacity;
    bool transfers_held;          /* cluster_settle() leaves them alone */
    size_t n_snapshots_requested; /* in raft_ready.snapshots */
    size_t n_restores;            /* how many were installed */
    bool partitioned[SERVERS_MAX + 1][SERVERS_MAX + 1]; /* [from][to] */
    bool dropped[TYPES_MAX];      /* types that the network loses */
    bool held[TYPES_MAX];         /* types that cluster_settle() leaves alone */
    raft_id held_from[TYPES_MAX]; /* 0: from all */
    size_t sent[TYPES_MAX];       /* how many ever */
    uint64_t next_context;
    raft_id only;    /* the only real server; see single.h */
    raft_id elected; /* during cluster_elect(): others get no votes */

    struct known_index *known;
    size_t n_known;
    struct known_configuration *configurations;
    size_t n_configurations, configurations_capacity;
    raft_index applied_max; /* by any server */
    raft_id *leaders;       /* by term */
    size_t n_leaders;
    raft_id *votes[SERVERS_MAX + 1]; /* by server and term */
    size_t n_votes[SERVERS_MAX + 1];
};

struct cluster *cluster_new(const struct cluster_options *o);
void cluster_free(struct cluster *c);
struct server *cluster_at(struct cluster *c, raft_id id);

/*
 * Hand the ready work of one server to its disk, the network and its state
 * machine.
 */
void cluster_work(struct cluster *c, struct server *s);
/* Complete the server's n oldest writes. */
void cluster_sync(struct cluster *c, struct server *s, size_t n);
/* Deliver packet i and remove it; it is lost if the connection is partitioned.
 */
enum raft_status cluster_deliver(struct cluster *c, size_t i);
/* Like cluster_deliver(), but the packet stays, and will arrive again. */
enum raft_status cluster_deliver_copy(struct cluster *c, size_t i);
void cluster_lose(struct cluster *c, size_t i);
/* Deliver, sync and apply until nothing changes. */
void cluster_settle(struct cluster *c);
/* Tick all running servers n times, and settle after each tick. */
void cluster_tick(struct cluster *c, unsigned n);
/* Advance the server's clock by one tick, without settling. */
void cluster_clock(struct cluster *c, raft_id id);
void cluster_tick_one(struct cluster *c, raft_id id, unsigned n);

/*
 * Simulate a power failure: unsynced writes are lost, except for the oldest
 * n_survive.
 */
void cluster_crash(struct cluster *c, raft_id id, size_t n_survive);
/*
 * Restart the server. Its state machine starts at `applied`, which is at most
 * what it had.
 */
void cluster_restart(struct cluster *c, raft_id id, raft_index applied);
/* The log of a member that is down loses the entries after last, and is
 * repaired as server/recovery does it. */
void cluster_lose_end(struct cluster *c, raft_id id, raft_index last);
void cluster_compact(struct cluster *c, raft_id id, raft_index index);

/* Snapshot transfer i arrives and is installed, or fails; the sender is
 * informed. */
void cluster_transfer_arrives(struct cluster *c, size_t i);
void cluster_transfer_fails(struct cluster *c, size_t i);
/* A snapshot of the state that `from` has now. Release its configuration. */
struct raft_snapshot cluster_snapshot(struct cluster *c, raft_id from);

/* Propose members like "1 2 3l": a learner has an l. */
enum raft_status cluster_members(struct cluster *c, raft_id id,
                                 const char *members, raft_index *index);
/*
 * Format a configuration into a static buffer, such as "1 2 3-". The suffix
 * "l" marks a learner. In a joint configuration, "+" marks a member that will
 * vote, "-" one that leaves, and "d" one that is demoted.
 */
const char *cluster_members_text(const struct raft_configuration *k);
/* Returns false if id is not a member. */
bool cluster_role(const struct raft_configuration *k, raft_id id,
                  enum raft_server_role *role);
void cluster_parse_members(struct raft_configuration *k, const char *members);

/* Call raft_restore_begin() and, if it succeeds, raft_restore_end(). */
enum raft_status cluster_restore(struct raft *r, const struct raft_snapshot *s);

void cluster_partition_link(struct cluster *c, raft_id from, raft_id to,
                            bool is_partitioned);
void cluster_partition(struct cluster *c, raft_id id, bool is_partitioned);
void cluster_heal(struct cluster *c);
void cluster_hold_disk(struct cluster *c, raft_id id, bool held);

/* Tick id until it leads; others' timers stand still. */
void cluster_elect(struct cluster *c, raft_id id);
/* The leader of the newest term, or 0 if there is no leader. */
raft_id cluster_leader(struct cluster *c);
enum raft_status cluster_propose(struct cluster *c, raft_id id,
                                 const char *text, raft_index *index);
enum raft_status cluster_read(struct cluster *c, raft_id id);
/*
 * The position of the first matching packet, or SIZE_MAX. An id of 0 matches
 * any server.
 */
size_t cluster_find(const struct cluster *c, enum raft_message_type type,
                    raft_id from, raft_id to);

const char *message_type_name(enum raft_message_type type);
const char *role_name(enum raft_election_role role);

#endif
