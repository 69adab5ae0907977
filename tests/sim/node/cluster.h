/*
 * cluster.h - a cluster of whole nodes with its clients, network, disks, clocks
 * and faults, in one thread and in simulated time. The same options give the
 * same run.
 *
 * Each machine has a slot, which is its fixed index in the cluster's arrays. A
 * member id is not fixed: a wiped machine can get a new one. A production
 * applier applies every committed entry once (reference, digests), and so does
 * a model of the expected behaviour (model.h). Each response is compared with
 * the model, and at the end the checker examines the history of each key
 * (checker.h).
 */
#ifndef TESTS_SIM_CLUSTER_H
#define TESTS_SIM_CLUSTER_H

#include "tests/sim/check/oracle.h"
#include "tests/sim/clients/counter.h"
#include "tests/sim/clients/elections.h"
#include "tests/sim/clients/outcomes.h"
#include "tests/sim/clients/request.h"
#include "tests/sim/clients/session.h"
#include "tests/sim/clients/txn.h"
#include "tests/sim/clients/watcher.h"
#include "tests/sim/events.h"
#include "tests/sim/model/model.h"
#include "tests/sim/net.h"
#include "tests/sim/node/members.h"
#include "tests/sim/node/outages.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/slow_quorum.h"
#include "tests/sim/options.h"
#include "tests/sim/spec/validate_identity.h"
#include "tests/sim/spec/validate_locks.h"
#include "tests/sim/system/calls.h"
#include "tests/sim/trace.h"

#define SESSIONS_MAX 16

struct cluster_stats { /* uint64_t only: they are added up as an array */
    uint64_t kills, power_failures, stops, pauses, suspends, clocks, partitions,
        breaks, bad_disks, transfers, isolating_transfers, targeted_faults;
    uint64_t hangs[DISK_WORKS]; /* batches, by kind of work */
    uint64_t thin_links, overtakes, freezes, dead_machines;
    uint64_t minority_faults, timed_requests, timed_grants; /* minority.h */
    uint64_t slow_failovers;                                /* slow_quorum.h */
    uint64_t elections, failed_starts, fatal_disk_errors, disk_errors;
    uint64_t writes, reads, lease_ops, lock_ops, fenced, rejected, unknown,
        expiries, grants_of_locks, proclaims, late_proclaims, observed, txns,
        txns_else;
    /* Writes to lock queues: applied, rejected, ended a grant. */
    uint64_t attacks, attacks_rejected, locks_broken;
    uint64_t increments, replays; /* executed; responses that were replayed */
    uint64_t monotonic_reads;
    /* Replayed writes of locks; writes in the session of another user. */
    uint64_t lock_replays, hijack_attempts;
    /* Outcomes that were checked; those of them that were "comparison-failed".
     */
    uint64_t outcomes, lost_comparisons;
    /*
     * Grants while there was another holder; commands that the rules of modes
     * rejected.
     */
    uint64_t joint_grants, modes_rejected;
    /* For Lock/Subscribe: reports; keys in lists; streams that timed out. */
    uint64_t reports, reported_breaks, listed_keys, idle_subscriptions;
    /* What libraries have learned from reports; their calls of Lease/Renew. */
    uint64_t reported_grants, reported_losses, renewals;
    /* Liveness signals that were checked; streams at a lagging member. */
    uint64_t liveness_signals, streams_behind;
    uint64_t guarded; /* writes that a guard rejected */
    uint64_t watch_streams, events, fragments, progress, watches_compacted;
    /*
     * Snapshots that were needed, sent, installed, and found installed after a
     * crash.
     */
    uint64_t snapshots_asked, snapshot_copies, snapshots_sent,
        snapshots_rejected, snapshots_resumed, corrupted_chunks, installed,
        restores, torn_installs;
    uint64_t changes, changed, adds, removals, promotions, updates, swaps,
        joint, retired, lost_data_detected, entered, wipes, rejoined,
        bootstrapped_again;
    uint64_t applied, saves, compactions, messages, forwards;
    uint64_t repairs, exact_repairs, states_given, lost_tails, states_rebuilt,
        scrub_finds, bit_flips, misdirected, lost_writes, disjoint, diverged,
        divergences;
    uint64_t lost_votes;
    /* Cold values that were fetched; event loop iterations in which an entry
     * waited. */
    uint64_t cache_misses, cold_iterations;
    uint64_t lookups, failed_lookups, distant_connections;
    /* See limits.h. */
    uint64_t quotas_freed, too_small_exits, dead_replicas, delegated_snapshots;
    uint64_t full_volumes, full_starts, ballasts;
    /* Runs that ended with voters of different priorities. */
    uint64_t settled_by_priority;
    uint64_t rollbacks, levels_used, too_old_exits, too_old_starts;
    uint64_t old_learner_rejections; /* of the first use of a level */
    /* Changes of retained prefixes; those that the leader made for the limit,
     * and the operator after the faults. */
    uint64_t prefixes_added, prefixes_compacted, prefixes_removed,
        prefixes_limited, prefixes_freed;
    uint64_t first_prefixes_in_copy; /* see cluster_is_copying() */
    /* What was read from before the cluster's compacted revision. */
    uint64_t retained_reads, retained_deleted_keys, retained_changes,
        retained_events;
    /* Ranges that failed because they leave a prefix, or begin before it. */
    uint64_t reads_across_prefix, reads_before_prefix;
    uint64_t compared_rows; /* of state.db */
    /* The number of runs in which each of these happened. */
    uint64_t runs_with_corruption, disjoint_runs, changed_too, snapshots_too;
    uint64_t checked_keys, checked_ops, undecided;
    struct locks_validator_stats locks_spec;
    struct identity_stats identity;
};

#define PAUSE_US 4000000 /* the longest pause of a process */

struct cluster {
    struct run_options options;
    struct rng rng;
    struct events events;
    struct net net;
    struct calls calls;
    struct trace trace;
    struct oracle oracle;
    struct identity_validator *identity;
    /* Wiped while only entry 1 was committed; one bit for each slot. */
    uint64_t wiped_initial_members;
    /*
     * The flags of each machine; id is its id as an initial member. The
     * initial members come first.
     */
    struct member machines[NODES_MAX];
    /* Only a running member publishes this URL, so it is not in `machines`. */
    char *client_urls[NODES_MAX];
    unsigned n_slots;
    raft_id last_id;              /* the last id given to a member */
    struct history gone[IDS_MAX]; /* content of lost disks, which their members
                                     may have acknowledged */
    struct change_request *change_requests; /* see members.h */
    uint64_t loss_is_known_us; /* when a leader certainly knows of a wipe */
    struct process processes[NODES_MAX];

    struct model model;
    struct applier *reference;
    struct locks_validator *locks_validator; /* observes the reference */
    struct arena arena;
    uint64_t *digests; /* digests of the reference, by index */
    size_t digests_capacity;
    struct index_times commit_times;
    /* For each feature level, the entry that raised the cluster to it, or 0. */
    raft_index level_indexes[LEVEL_MAX + 2];

    struct session sessions[SESSIONS_MAX];
    struct op *ops; /* number 0 is not used */
    size_t n_ops, ops_capacity;
    struct attempt *attempts; /* number 0 is not used */
    size_t n_attempts, attempts_capacity;
    struct request_key *request_keys; /* a hash table from request to attempt */
    size_t n_request_keys, request_keys_capacity;
    struct lease_record *leases;
    size_t n_leases, leases_capacity;
    struct elections elections;
    struct engines engines;
    struct volumes volumes;
    struct outages outages;
    uint64_t minority_since_us; /* the first fault of minority.h; 0: none */
    struct slow_failover slow_failover;
    struct txn_part *parts; /* of transactions: see txn.h */
    size_t n_parts, parts_capacity;
    struct watcher watchers[WATCHERS_MAX];
    size_t n_watchers;
    int64_t revision_seen; /* highest in any response so far */

    bool is_over;       /* the run has ended */
    bool faults_over;   /* no more faults are injected */
    bool requests_over; /* clients begin nothing new */
    bool watches_over;  /* clients watch no more */
    raft_index faults_over_index;
    uint64_t stalled_until_us; /* the end of the last stall of a disk */
    uint64_t faults_end_us;    /* when the faults are to end */
    struct cluster_stats stats;
};

struct request_key {
    uint64_t incarnation, request; /* request 0: free */
    uint64_t attempt;
};

struct cluster *cluster_new(const struct run_options *o);
void cluster_free(struct cluster *c);

/*
 * Run to the end. Returns false if an oracle failed; c->oracle.failure has the
 * reason.
 */
bool cluster_run(struct cluster *c);

/* The first start of p writes this entry. It may differ from an earlier first
 * entry only if that one is on no disk any more (F6). */
void cluster_record_bootstrap(struct cluster *c, const struct process *p,
                              const struct raft_entry *e);

/* Run until end_us, or until done() returns true. done may be NULL. */
void cluster_run_until(struct cluster *c, uint64_t end_us,
                       bool (*done)(const struct cluster *c));

uint64_t cluster_now(const struct cluster *c);
bool cluster_chance(struct cluster *c, uint32_t in_a_million);
uint64_t cluster_between(struct cluster *c, uint64_t low, uint64_t high);
void cluster_put(struct cluster *c, enum event_kind kind, unsigned target,
                 uint64_t after_us, uint64_t value, uint64_t attempt);

/* O12: run until done is true. The run fails if nothing is applied for
 * bound_us before that. */
void cluster_expect(struct cluster *c, uint64_t bound_us,
                    bool (*done)(const struct cluster *c), const char *claim);
/* No client waits for a response, and no member works on a request. */
bool cluster_has_no_open_op(const struct cluster *c);

/* A member is copying its state.db for a snapshot. */
bool cluster_is_copying(const struct cluster *c);

/* Create a new attempt at an operation. */
uint64_t cluster_attempt(struct cluster *c, uint64_t op);

/* The member has become the leader. */
void cluster_elected(struct cluster *c, const struct process *p);
/* Draw a machine that is in use. */
struct process *cluster_draw_slot(struct cluster *c);
/* The process of a member, or NULL if the member has no machine. */
struct process *cluster_member(struct cluster *c, raft_id id);
raft_id cluster_new_id(struct cluster *c);
/*
 * Set durable[id - 1] to the log on each member's disk, or to what counts as
 * its log.
 */
void cluster_histories(const struct cluster *c, raft_index index,
                       const struct history_entry *at,
                       const struct history *durable[IDS_MAX]);
/* Schedule a fault at p, within the delays of messages and disks. */
void cluster_schedule_targeted_fault(struct cluster *c,
                                     const struct process *p);
/* The next entry is committed. */
void cluster_commit(struct cluster *c, const struct raft_entry *e);
void cluster_name_request(struct cluster *c, uint64_t incarnation,
                          uint64_t request, uint64_t attempt);
/* A member answers an attempt. */
void cluster_answer(struct cluster *c, struct process *p, uint64_t attempt,
                    const struct op_answer *answer);

#endif
