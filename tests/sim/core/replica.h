/*
 * replica.h - one member as the simulator runs it: the production core and log
 * store, a log thread that takes simulated time, and a state machine whose
 * state is one number. A replica is a process that can die and start again on
 * its disk.
 *
 *     replica.c        start and stop, the clock, handling raft_get_ready()
 *     replica_log.c    the log thread; what the disk must hold at a start
 *     replica_state.c  the state machine's storage, and snapshots
 */
#ifndef TESTS_SIM_REPLICA_H
#define TESTS_SIM_REPLICA_H

#include "raft/raft.h"
#include "raft/store/store.h"
#include "tests/sim/check/history.h"
#include "tests/sim/check/oracle.h"
#include "tests/sim/disk/disk.h"

struct core_cluster;

/* An encoded configuration. */
struct member_bytes {
    uint8_t bytes[256];
    size_t size; /* 0: none */
};

/*
 * The saved state of the state machine, or a snapshot of it. It is replaced
 * atomically.
 */
struct image {
    struct state state;
    raft_term term;    /* of the last entry that it covers */
    uint64_t checksum; /* of the same entry */
    struct member_bytes members;
    bool is_copy; /* it came from another member, and nothing was added */
};

/* Work for the log thread: a batch of the core, or a compaction. */
struct log_write {
    struct raft_store_batch write;
    struct raft_hard_state hard_state;
    uint64_t batch;        /* 0: a compaction */
    raft_index compact_to; /* of a compaction */
    struct member_bytes members;
};

/* A proposal that a client waits for. */
struct proposal {
    raft_index index;
    raft_term term;
    uint64_t operation;
};

struct read {
    uint64_t context;
    uint64_t operation;
    raft_index index; /* once confirmed; 0: not yet */
};

/* The clock of a process. It may drift, jump or stop. */
struct clock {
    uint64_t base_us;  /* the clock's reading at since_us */
    uint64_t since_us; /* before this time the clock is stopped */
    uint64_t rate_ppm; /* its rate after since_us */
    uint64_t ticks;    /* ticks delivered to the core */
    uint64_t alarm;    /* identifies the valid EVENT_TICK */
    uint64_t due;      /* the alarm's tick; 0: it has fired */
};

struct replica {
    raft_id id;
    struct disk *disk;
    struct raft_store *store; /* NULL: the process is down */
    struct raft *raft;
    uint64_t generation; /* counts starts from 1; 0 in an event matches any */
    bool is_used;        /* it was started once */
    bool is_retired;     /* it was removed: permanently down */
    uint64_t paused_until_us;
    uint64_t bad_disk_until_us;
    struct clock clock;

    struct log_write *jobs; /* the disk works on the first n_running */
    size_t n_jobs, jobs_capacity, n_running;

    struct history submitted; /* the log as submitted by the core */
    struct history durable;   /* what is certainly on the disk */
    struct history maybe;     /* what may be there instead, after a crash */
    bool has_maybe;

    struct state state;   /* in memory */
    raft_term state_term; /* of the last entry in it */
    struct image saved;   /* what the state machine would find at a start */
    struct image saving;  /* is being written */
    bool is_saving;
    struct image incoming; /* is about to be installed */
    bool is_installing;
    uint64_t incoming_number; /* the number of its transfer */
    raft_index compacted;     /* the log starts after it */

    struct proposal *proposals;
    size_t n_proposals, proposals_capacity;
    struct read *reads;
    size_t n_reads, reads_capacity;

    raft_term led_term;      /* last term that it was seen to lead */
    raft_index commit_index; /* as last seen since this start */
};

void replica_init(struct replica *n, raft_id id, struct core_cluster *cl);
void replica_release(struct replica *n);

bool replica_is_up(const struct replica *n);
/* Is id in the configuration that n uses? n must be up. */
bool replica_knows(const struct replica *n, raft_id id);
/* Start the process. If the disk fails, the start is retried later. */
void replica_start(struct core_cluster *cl, struct replica *n);
/*
 * Kill the process in the middle of its work. With power_failure, its page
 * cache is lost too.
 */
void replica_stop(struct core_cluster *cl, struct replica *n,
                  bool power_failure);
/* Stop a removed member permanently. */
void replica_retire(struct core_cluster *cl, struct replica *n);

/* ---- incoming events; replica_work() follows after the last one ---------- */

void replica_receive(struct core_cluster *cl, struct replica *n,
                     const struct raft_message *m);
/* The disk has completed its work. */
void replica_disk_done(struct core_cluster *cl, struct replica *n);
void replica_transfer(struct core_cluster *cl, struct replica *n, raft_id to);
/* A client's operation; the answer goes to core_respond(). */
void replica_request(struct core_cluster *cl, struct replica *n,
                     uint64_t operation);
void replica_connection_lost(struct core_cluster *cl, struct replica *n,
                             raft_id id);
void replica_alarm(struct replica *n, uint64_t which);

/*
 * Read the clock, and do the pending work. The process may be paused in
 * between.
 */
void replica_work(struct core_cluster *cl, struct replica *n);
/* The second half of replica_work(), after such a pause. */
void replica_resume(struct core_cluster *cl, struct replica *n);

/* ---- its clock ----------------------------------------------------------- */

/* Advance the clock by jump_us, and set its rate. */
void replica_set_clock(struct core_cluster *cl, struct replica *n,
                       uint64_t jump_us, uint64_t rate_ppm);
/* Stop the clock until until_us. */
void replica_hold_clock(struct core_cluster *cl, struct replica *n,
                        uint64_t until_us);

/* ---- replica_log.c ------------------------------------------------------- */

void replica_submit(struct core_cluster *cl, struct replica *n,
                    const struct raft_ready *rd);
void replica_compact_log(struct core_cluster *cl, struct replica *n,
                         raft_index to);
/* If the disk is idle, give it the queued writes. */
void replica_start_disk(struct core_cluster *cl, struct replica *n);
void replica_disk_goes(struct core_cluster *cl,
                       struct replica *n); /* what runs */
/* Execute the writes that the disk was given. */
enum raft_store_status replica_run_disk(struct core_cluster *cl,
                                        struct replica *n);
/* O6, O7: the disk holds the confirmed log, with or without the last write. */
void replica_check_loaded(struct core_cluster *cl, struct replica *n,
                          const struct raft_store_content *c);
/* Write the initial log of an initial member. */
enum raft_store_status replica_bootstrap(struct core_cluster *cl,
                                         struct replica *n);
uint64_t replica_draw_disk_time(struct core_cluster *cl);

/* ---- replica_state.c ----------------------------------------------------- */

/* If a save is due, write the state to disk, and then compact the log. */
void replica_save(struct core_cluster *cl, struct replica *n);
void replica_saved(struct core_cluster *cl, struct replica *n);
/* Send a snapshot to a member that needs one. */
void replica_send_snapshot(struct core_cluster *cl, struct replica *n,
                           raft_id to);
void replica_take_snapshot(struct core_cluster *cl, struct replica *n,
                           uint64_t number);
void replica_snapshot_sent(struct core_cluster *cl, struct replica *n,
                           uint64_t number, bool ok);
void replica_installed(struct core_cluster *cl, struct replica *n, bool ok);
/*
 * After a crash, decide whether the state that was being written reached the
 * disk.
 */
void replica_settle_state(struct core_cluster *cl, struct replica *n);
/* Encode and decode a configuration. */
void member_bytes_encode(struct member_bytes *m,
                         const struct raft_configuration *c);
bool member_bytes_decode(const struct member_bytes *m,
                         struct raft_configuration *c);

#endif
