/*
 * scenario.h - a scenario is one run of the target "operator": a few machines,
 * the clusters that run on them one after the other, and an operator who
 * recovers them. See README.md.
 *
 *     scenario_new()    draws the options of the run from the seed
 *     scenario_run()    the operator's actions (operator.c), to the end
 *     scenario_free()
 *
 * Time, network, disks and processes are those of a struct cluster. Its clients
 * and oracles are not used, because they assume a single history.
 */
#ifndef TESTS_SIM_SCENARIO_H
#define TESTS_SIM_SCENARIO_H

#include "tests/sim/node/cluster.h"

#define MACHINES 6
#define BACKUPS_MAX 16
#define SECOND_US UINT64_C(1000000)

/* A set of machines is a bit mask, with one bit for each slot. */
#define MACHINE_BIT(slot) (1u << (slot))
#define ALL_MACHINES (MACHINE_BIT(MACHINES) - 1)

#define SCENARIO_FAIL(s, ...) oracle_fail(&(s)->cluster->oracle, __VA_ARGS__)

struct scenario_stats { /* uint64_t only: they are added up as an array */
    uint64_t forces, restored_backups, restored_states, migrations, freezes;
    uint64_t wipes, total_losses, old_members, rollbacks,
        initial_member_rollbacks, sole_voter_rollbacks;
    uint64_t crashes, partitions, interrupted_starts;
    uint64_t unfinished_changes, added_with_old_flags, wrong_forces;
    uint64_t joins_with_shared_flags;
    uint64_t inits, single_restores, wrong_restores, fresh_starts, lost_logs;
    uint64_t history_conflicts; /* exits due to a history conflict */
    uint64_t returns, swaps, calls_to_empty; /* see directories.h */
    uint64_t split_brains; /* clusters other than the real one */
    uint64_t rejections;   /* exits due to a cluster ID mismatch */
    uint64_t forks; /* entries with the index and term of another history */
    uint64_t writes, lost_writes, checked_writes, grants;
    /* The grants that a client relied on during a recovery. */
    uint64_t kept_grants, lost_grants, migrated_grants;
    uint64_t old_tokens_rejected;
    /* Reads from before the last recovery: answered; refused in a gap. */
    uint64_t retained_reads, lost_reads;
    struct locks_validator_stats locks_spec;
    struct identity_stats identity;
};

struct machine {
    struct scenario *scenario;
    struct process *process;
    unsigned number; /* its slot + 1 */

    /* The command line of its pawld. */
    unsigned initial_cluster; /* a set of machines */
    bool joins;               /* --initial-cluster-state existing */
    bool forces;              /* --force-new-cluster */

    bool is_enabled; /* a service manager starts pawld whenever it exits */
    /* Its data is new, restored or forced, and no member has run on it yet. */
    bool is_new;
    bool is_rejected;   /* its disk has the file "rejected" */
    raft_term led_term; /* the last term in which this process was leader */
    int64_t revision;   /* the highest that was applied on this disk */
    struct disk *image; /* an old copy of its disk; NULL: none */
    /* Consecutive event loop iterations in which a compaction was not done. */
    unsigned trimming_iterations;
};

/* What 'pawlctl snapshot save' has written. */
struct backup_file {
    struct buffer bytes;
    int64_t revision;
};

struct scenario {
    struct cluster *cluster;
    struct machine machines[MACHINES];
    /* With certificates, a member accepts peers that it does not know. */
    bool has_ca;
    /* All members get the list of the current members, and none gets the state
     * "existing", as from the Helm chart. */
    bool shares_flags;
    bool waits;   /* --initial-cluster-state is "wait" instead of "new" */
    bool retains; /* the operator retains prefixes, and compacts the cluster */

    /* The real cluster is the one that the operator wants to run. */
    uint64_t cluster_id; /* 0: it is being created */
    unsigned members;    /* machines whose pawld must not fail, and must join */
    /* The --initial-cluster of its bootstrap or restore. */
    unsigned initial_members;
    bool is_changing; /* one of the members may not be a voter yet */
    /*
     * These machines will start with their old data alongside the next cluster.
     */
    unsigned old_members;

    bool has_faults;
    /* The real cluster cannot reach the other machines, or is lost. */
    bool allows_split_brain;
    /* A disk was rolled back. Only fork_oracle.h is checked until the next
     * restore.
     */
    bool is_rolled_back;
    struct shuffle *shuffle;    /* during directories_shuffle(); else NULL */
    bool avoids_other_clusters; /* clients use only the real cluster */
    unsigned avoided_machines;  /* clients send no request to these */
    bool has_written_elsewhere; /* a client has used another cluster */

    struct backup_file backups[BACKUPS_MAX];
    unsigned n_backups;

    struct fork_oracle *fork_oracle;
    struct users *users;
    struct locks_validator *locks_validator; /* observes the real cluster */
    struct scenario_stats stats;
};

struct scenario *scenario_new(uint64_t seed);
void scenario_free(struct scenario *s);
/* The options of the run, as one line. */
void scenario_show(const struct scenario *s, char *text, size_t size);
/* Print the sums of many runs. */
void scenario_show_stats(const struct scenario_stats *stats);

/*
 * Run to the end. Returns false if an oracle failed; s->cluster->oracle.failure
 * has the reason.
 */
bool scenario_run(struct scenario *s);

/* ---- internal to this directory ------------------------------------------ */

bool scenario_has_failed(const struct scenario *s);
uint64_t scenario_between(struct scenario *s, uint64_t low, uint64_t high);
bool scenario_one_in(struct scenario *s, unsigned n);
/* One machine of a set that is not empty. */
struct machine *scenario_draw_machine(struct scenario *s, unsigned set);
/* A subset with n machines; the whole set if it has fewer. */
unsigned scenario_draw_set(struct scenario *s, unsigned set, unsigned n);
unsigned set_size(unsigned set);
unsigned set_of(const struct machine *m);
/* The first machine of the set after m (NULL: the first of all), or NULL. */
struct machine *scenario_next(struct scenario *s, unsigned set,
                              struct machine *m);
#define FOR_MACHINES(m, s, set)                                                \
    for (struct machine *m = scenario_next(s, set, nullptr); m != nullptr;     \
         m = scenario_next(s, set, m))

/*
 * Let `us` microseconds pass, or fewer if done() returns true. done may be
 * NULL. Returns whether it did.
 */
bool scenario_wait(struct scenario *s, uint64_t us,
                   bool (*done)(struct scenario *s));
/*
 * Let `us` microseconds pass with crashes and partitions. The last partition
 * stays until net_heal().
 */
void scenario_disturb(struct scenario *s, uint64_t us);

#endif
