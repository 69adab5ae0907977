/*
 * core_cluster.h - a cluster of Raft cores with clients, network, disks and
 * faults, in one thread and simulated time. The same options give the same run.
 */
#ifndef TESTS_SIM_CORE_CLUSTER_H
#define TESTS_SIM_CORE_CLUSTER_H

#include "tests/sim/check/oracle.h"
#include "tests/sim/core/replica.h"
#include "tests/sim/events.h"
#include "tests/sim/net.h"
#include "tests/sim/options.h"
#include "tests/sim/trace.h"

#define CLIENTS_MAX 16

struct client {
    uint64_t operation; /* in progress; 0: none */
    unsigned hint;      /* slot of the last known leader */
};

struct core_stats {
    uint64_t kills, power_failures, pauses, pauses_between, partitions, clogs;
    uint64_t bad_disks, stalls, transfers, isolating_transfers,
        connection_losses, clocks;
    uint64_t elections, targeted_faults;
    uint64_t failed_starts, fatal_disk_errors;
    uint64_t writes, reads, rejected, given_up, applied;
    uint64_t changes, joint_changes, retired;
    uint64_t compactions, snapshots, installs, torn_installs, stale_snapshots,
        broken_snapshots;
    uint64_t quorum_only,
        some_links; /* liveness phases that began with only some links */
    uint64_t messages, disk_errors, events;
    uint64_t election_timeouts; /* elapsed, in units of the shortest timeout */
};

/* A snapshot in transit to another member. */
struct transfer {
    raft_id from, to;
    uint64_t from_generation;
    struct image image;
    bool is_told; /* the sender has, or will get, the result */
};

struct core_cluster {
    struct run_options options;
    struct rng rng;
    struct events events;
    struct net net;
    struct trace trace;
    struct oracle oracle;
    struct raft_configuration initial_members;
    struct raft_server servers[NODES_MAX];
    struct replica nodes[NODES_MAX];
    struct client clients[CLIENTS_MAX];
    struct transfer *transfers;
    size_t n_transfers, transfers_capacity;
    uint64_t next_context; /* next context number for reads */
    struct replica *busy;  /* has work to do once all its events have arrived */
    bool faults_over;      /* no more faults are injected */
    bool requests_over;    /* clients begin nothing new */
    uint64_t
        first_write; /* its commit proves that the cluster makes progress */
    struct core_stats stats;
};

struct core_cluster *core_new(const struct run_options *o);
void core_free(struct core_cluster *cl);

/*
 * Run to the end. Returns false if an oracle failed; cl->oracle.failure has the
 * reason.
 */
bool core_run(struct core_cluster *cl);

/* Time, randomness and events, for the members. */
uint64_t core_now(const struct core_cluster *cl);
bool core_chance(struct core_cluster *cl, uint32_t in_a_million);
uint64_t core_between(struct core_cluster *cl, uint64_t low, uint64_t high);
/*
 * Draw a duration. The bounds are for an election timeout of 100 ms, and are
 * scaled to that of the run.
 */
uint64_t core_draw_time(struct core_cluster *cl, uint64_t low_us,
                        uint64_t high_us);
/* How fast a member's clock may run. */
uint64_t core_draw_clock_rate(struct core_cluster *cl);
void core_schedule(struct core_cluster *cl, enum event_kind kind,
                   unsigned target, uint64_t after_us, uint64_t value);
/* The member has become the leader of a new term. */
void core_on_elected(struct core_cluster *cl, const struct replica *n);
enum answer { ANSWER_OK, ANSWER_NOT_APPLIED, ANSWER_UNKNOWN };
/* The member has started to request votes. */
void core_on_campaign(struct core_cluster *cl, const struct replica *n);
/* Make an idle client, if there is one, read from this member now. */
void core_start_read(struct core_cluster *cl, struct replica *n);
/* A member's response to that operation. */
void core_respond(struct core_cluster *cl, uint64_t operation,
                  enum answer answer, uint64_t revision, raft_id leader);

/* ---- core_faults.c ------------------------------------------------------- */

/* Inject a random fault, and schedule the next one. */
void core_inject_fault(struct core_cluster *cl);
enum fault_target { TARGET_LEADER, TARGET_CANDIDATE, TARGET_DEPOSED };
/* Inject a fault at a new leader or a candidate, if it is still the same
 * process. */
void core_inject_targeted_fault(struct core_cluster *cl, struct replica *n,
                                const struct event *e);
/* Repair the disks whose period of faults is over. */
void core_repair_disks(struct core_cluster *cl);

/* ---- core_membership.c --------------------------------------------------- */

/* Propose another configuration to the leader. */
void core_change_members(struct core_cluster *cl);
/*
 * The slots of the members in the committed configuration, which must catch up.
 */
uint64_t core_committed_members(const struct core_cluster *cl);

/* ---- core_liveness.c ----------------------------------------------------- */

/* Faults end, and the cluster must make progress (O12). */
void core_check_liveness(struct core_cluster *cl);
/* Run until end_us, or until done() returns true. done may be NULL. */
void core_run_until(struct core_cluster *cl, uint64_t end_us,
                    bool (*done)(const struct core_cluster *cl));

#endif
