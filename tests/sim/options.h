/*
 * options.h - the options of a run. All are drawn from the seed. Each run
 * leaves out most kinds of faults and has many of the others, which finds more
 * bugs than a few faults of every kind ("swarm testing").
 */
#ifndef TESTS_SIM_OPTIONS_H
#define TESTS_SIM_OPTIONS_H

#include "raft/raft.h"
#include "tests/sim/disk/disk.h"
#include "tests/sim/net.h"

/* A log_keep_entries that no run reaches: the log is never compacted. */
#define LOG_IS_KEPT 1000000

struct run_options {
    uint64_t seed;
    unsigned n_nodes, n_clients;
    /* For `core`, the number of initial members plus all that may join. */
    unsigned n_slots;
    /* Duration of the faults, after which the cluster must recover. */
    uint64_t length_us;
    uint64_t tick_us;
    /* The time of day of all machines when the run begins, in seconds since
     * 1970. 0: a machine has only its monotonic clock. */
    uint64_t wall_clock_start_s;
    unsigned drift_percent; /* how far members' clocks are apart */
    struct raft_options raft;
    bool no_pre_vote, no_check_quorum;
    struct net_quality net;
    struct disk_faults disk; /* while a disk is bad */
    size_t sector_size;
    unsigned wal_pages;
    uint64_t disk_min_us, disk_max_us, disk_stall_max_us;
    uint32_t disk_stall; /* chance in a million writes */
    uint64_t think_us;   /* a client's longest delay between operations */
    uint64_t client_timeout_us;
    unsigned write_percent;
    size_t data_size_max;
    /*
     * The cache for large values; 0 selects the default, which holds them all.
     */
    size_t cache_bytes;
    raft_index compact_every; /* entries; 0: never */
    uint64_t fault_every_us;  /* 0: none */
    /*
     * The weights of the faults. 0 means that this kind does not occur in the
     * run.
     */
    unsigned kills, power_failures, pauses, partitions, one_way, bad_disks,
        transfers, clocks;
    /* For the target `core` only: */
    /*
     * A tenth of an election timeout: the unit of pauses, faults and timeouts.
     */
    uint64_t time_unit_us;
    /* For whole nodes, the factor by which timeouts are extended. */
    uint64_t slowdown;
    uint64_t drift_permille;  /* how far members' clocks are apart */
    uint64_t uptime_ticks;    /* the uptime of a process at its start */
    uint64_t change_every_us; /* membership changes; 0: never */
    bool compacts_early; /* without regard to followers that need the entries */
    raft_index keep_entries;  /* entries that are kept anyway */
    uint64_t snapshot_max_us; /* the longest transfer of a snapshot */
    uint32_t snapshot_loss, snapshot_duplication, install_failure,
        install_crash; /* chances in a million */
    /*
     * The chance in a million that a process is paused just after reading its
     * clock.
     */
    uint32_t pause_between;
    bool lazy_clocks;   /* members read their clocks only when it matters */
    bool batches_input; /* members handle all waiting input at once */
    unsigned clogs, connection_losses;
    unsigned candidate_pause_percent; /* of candidates, paused for a moment */
    /*
     * Some clients only read, at any member. The others only write, at the last
     * known leader.
     */
    bool separate_readers;
    /* For the core and for whole nodes: */
    unsigned isolating_transfers; /* leaders that are isolated during a
                                     leadership transfer */
    /*
     * The share of new leaders that get a fault soon after their election,
     * when logs differ most.
     */
    unsigned leader_fault_percent;
    /* For whole nodes only: */
    unsigned stops, suspends, breaks, wipes;
    unsigned hangs, thin_links, freezes; /* see node/outages.h */
    unsigned disk_stall_timeouts;        /* as in server/node/node.h */
    unsigned bit_flips, misdirected, lost_writes, disjoint,
        divergences;      /* corruption */
    uint32_t start_crash; /* chance in a million that a start is interrupted */
    /*
     * The chance in a million that a fault hits a member soon after a response.
     */
    uint32_t response_fault_chance;
    uint32_t stream_break; /* chance in a million forwarded items */
    unsigned request_timeout_ms;
    /* See system/dial.h. */
    /* The longest round trip between members; 0 for a local network. */
    uint64_t round_trip_us;
    /* The duration of a DNS lookup; 0 if addresses are numeric. */
    uint64_t lookup_us;
    uint32_t lookup_failure; /* chance in a million */
    size_t log_keep_entries;
    unsigned state_wal_pages; /* a small WAL is checkpointed often */
    uint64_t snapshot_rate;   /* bytes a second; small ones make small chunks */
    size_t snapshot_window;   /* bytes */
    int copy_step_pages;
    uint32_t chunk_corruption; /* chance in a million */
    /*
     * The chance in a million that a member gets a fault while it installs a
     * snapshot.
     */
    uint32_t install_fault_chance;
    size_t fragment_bytes;    /* of events in one response of a watch */
    uint64_t volume_bytes;    /* of each member, see volumes.h; 0: no limit */
    unsigned ballast_percent; /* the share of fault events that fill a volume */
    unsigned bulk_keys;
    size_t bulk_key_bytes, bulk_value_bytes; /* at most */
    int64_t ttl_max_s;
    unsigned n_keys, n_locks;     /* small numbers cause contention */
    unsigned lock_client_percent; /* more than usual, so that queues are long */
    bool attacks_queues; /* clients write the keys of lock queues themselves */
    bool compacts_history;    /* clients compact the history */
    unsigned compact_keep_ms; /* automatic compaction; 0: never */
    bool has_limits;          /* see node/limits.h; the lowest quotas, or 0: */
    uint64_t memory_quota_bytes, backend_quota_bytes;
    bool has_slow_minority; /* and no other fault; see node/minority.h */
    bool has_slow_quorum;   /* likewise; see node/slow_quorum.h */
    bool has_priorities;    /* each start draws a --leader-priority */
    /* The share of starts that run the next release. */
    unsigned upgrade_percent;
    /* The share of operations of clients/retention.h; 0: no prefix is ever
     * retained. Of those, the share that changes a prefix. */
    unsigned retention_percent, prefix_change_percent;
    /* The first prefix is added from this time on, or as soon as a member
     * copies its state for a snapshot. */
    uint64_t retention_begin_us;
};

void options_draw(struct run_options *o, uint64_t seed);
/* Draw the options of a run of whole nodes. */
void options_draw_cluster(struct run_options *o, uint64_t seed);
/*
 * Draw a machine's clock at boot. Sometimes it is just below 2^31 or 2^32
 * milliseconds.
 */
uint64_t options_draw_boot_clock_us(uint64_t seed);
/* Describe the options in one line. */
void options_show(const struct run_options *o, char *text, size_t size);

#endif
