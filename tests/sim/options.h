/*
 * options.h - the options of a run. All are drawn from the seed. Each run
 * leaves out most kinds of faults and has many of the others, which finds more
 * than a little of everything ("swarm testing").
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
    unsigned n_places;  /* core: members at first and all that may join */
    uint64_t length_us; /* with faults; then they stop and it must recover */
    uint64_t tick_us;
    /* The time of day of all machines when the run begins, in seconds since
     * 1970. 0: a machine has only its monotonic clock. */
    uint64_t wall_clock_start_s;
    unsigned drift_percent; /* how far members' clocks are apart */
    struct raft_config raft;
    struct net_quality net;
    struct disk_faults disk; /* while a disk is bad */
    size_t sector_size;
    unsigned wal_pages;
    uint64_t disk_min_us, disk_max_us, disk_stall_max_us;
    uint32_t disk_stall; /* chance in a million writes */
    uint64_t think_us;   /* of a client between operations, at most */
    uint64_t client_timeout_us;
    unsigned write_percent;
    size_t data_size_max;
    size_t cache_bytes; /* for long values; 0: the default, which has all */
    raft_index compact_every; /* entries; 0: never */
    uint64_t fault_every_us;  /* 0: none */
    /* weights; 0: this kind does not happen in this run */
    unsigned kills, power_failures, pauses, partitions, one_way, bad_disks,
        transfers, clocks;
    /* Of the core only: */
    uint64_t time_unit_us;    /* a tenth of an election timeout: the measure of
                            pauses, faults, patience */
    uint64_t slowdown;        /* whole nodes: slower than most by this factor */
    uint64_t drift_permille;  /* how far members' clocks are apart */
    uint64_t uptime_ticks;    /* processes have been up for so long at first */
    uint64_t change_every_us; /* of the members; 0: never */
    bool changes_leases;      /* with the members: from 0 to twice as long */
    bool compacts_early; /* without regard to followers that need the entries */
    raft_index keep_entries;  /* but keeps so many */
    uint64_t snapshot_max_us; /* how long one may be under way */
    uint32_t snapshot_loss, snapshot_duplication, install_failure,
        install_crash;      /* chances in a million */
    uint32_t pause_between; /* a process is stopped just after it has looked at
                               its clock: chance in a million */
    bool lazy_clocks; /* members look at their clocks only when it matters */
    bool in_rounds;   /* they take all that has arrived at once */
    unsigned clogs, connection_losses;
    unsigned candidate_pause_percent; /* per cent, paused for a moment */
    bool separate_readers; /* some clients only read, anywhere; the others
                  only write, where they think it leads */
    /* Of both: */
    bool lease_flags_differ; /* some members serve from leases by less, or by
                                none */
    unsigned isolating_transfers; /* leaders that are isolated during a
                                     leadership transfer */
    unsigned
        leader_fault_percent; /* of new leaders that a fault hits soon after
                                 they won, which is when logs differ most */
    /* Of whole nodes only: */
    unsigned stops, suspends, breaks, wipes;
    unsigned disk_stall_elections; /* as in server/node/node.h */
    unsigned rots, misplaced, lost_writes, disjoint, divergences; /* damage */
    uint32_t start_crash; /* chance in a million starts that it dies in them */
    uint32_t response_fault_chance; /* chance in a million answers that the
                              member that gave it is struck soon after */
    uint32_t stream_break;          /* chance in a million forwarded items */
    unsigned request_timeout_ms;
    /* See system/dial.h. */
    uint64_t round_trip_us;  /* between members, at most; 0: they are near */
    uint64_t lookup_us;      /* of each host name; 0: addresses are numeric */
    uint32_t lookup_failure; /* chance in a million */
    size_t log_keep_entries;
    unsigned state_wal_pages; /* small ones are moved often */
    uint64_t snapshot_rate;   /* bytes a second; small ones make small chunks */
    size_t snapshot_window;   /* bytes */
    int copy_step_pages;
    uint32_t chunk_corruption;     /* chance in a million */
    uint32_t install_fault_chance; /* chance in a million snapshots put in place
                               that their member is struck meanwhile */
    size_t fragment_bytes;         /* of events in one response of a watch */
    uint64_t volume_bytes;    /* of each member, see volumes.h; 0: no limit */
    unsigned ballast_percent; /* of the faults, at which a volume is filled */
    unsigned bulk_keys;
    size_t bulk_key_bytes, bulk_value_bytes; /* at most */
    int64_t ttl_max_s;
    unsigned n_keys, n_locks; /* few collide often */
    bool attacks_queues; /* clients write the keys of lock queues themselves */
    bool compacts_history;    /* clients do, */
    unsigned compact_keep_ms; /* and members; 0: never */
    bool has_limits;          /* see node/limits.h; the lowest quotas, or 0: */
    uint64_t memory_quota_bytes, backend_quota_bytes;
    unsigned upgrade_percent; /* of the starts that are of the next release */
};

void options_draw(struct run_options *o, uint64_t seed);
/* Of a run of whole nodes. */
void options_draw_cluster(struct run_options *o, uint64_t seed);
/* What a machine's clock may show at a boot: now and then, that 2^31 or 2^32
 * milliseconds will soon have passed. */
uint64_t options_draw_boot_clock_us(uint64_t seed);
/* One line for a person. */
void options_show(const struct run_options *o, char *text, size_t size);

#endif
