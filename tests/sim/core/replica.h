/*
 * replica.h - one member as the simulator runs it: the shipping core and log
 * store, a log thread that takes simulated time, a state machine of one
 * number. A node is a process that can die and start again on its disk.
 *
 *     replica.c        its life, its clock, what it makes of raft_ready()
 *     replica_log.c    the log thread; what the disk must hold at a start
 *     replica_state.c  the state machine's storage, and copies for others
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

/* The state machine's storage, or a copy of it on its way: it is replaced as
 * one. */
struct image {
    struct state state;
    raft_term term;    /* of the last entry in it */
    uint64_t checksum; /* likewise */
    struct member_bytes members;
    bool is_copy; /* it came from another member, and nothing was added */
};

/* Work for the log thread: a batch of the core, or a compaction. */
struct log_write {
    struct store_batch write;
    struct raft_hard_state hard_state;
    uint64_t batch;        /* 0: a compaction */
    raft_index compact_to; /* of a compaction */
    struct member_bytes members;
};

/* A client waits for this. */
struct proposal {
    raft_index index;
    raft_term term;
    uint64_t operation;
};

struct read {
    uint64_t context;
    uint64_t operation;
    raft_index index; /* once confirmed; 0: not yet */
    uint64_t asked_us;
};

/* What a process reads with CLOCK_BOOTTIME; without leases it may be wrong. */
struct clock {
    uint64_t base_us;  /* it showed that */
    uint64_t since_us; /* then; before, it stands still */
    uint64_t rate_ppm; /* and has run at this rate since */
    uint64_t ticks;    /* that the core knows of */
    uint64_t alarm;    /* which EVENT_TICK is meant, */
    uint64_t due;      /* and for which tick; 0: it rang */
};

struct replica {
    raft_id id;
    struct disk *disk;
    struct store *store; /* NULL: the process is down */
    struct raft *raft;
    uint64_t life;   /* which process it is, from 1: 0 in an event is any */
    bool is_used;    /* it was started once */
    bool is_retired; /* it was removed: down for ever */
    uint64_t paused_until_us;
    uint64_t bad_disk_until_us;
    struct clock clock;

    struct log_write *jobs; /* the first n_running are with the disk */
    size_t n_jobs, room_jobs, n_running;

    struct history submitted; /* what the core handed out */
    struct history durable;   /* what is surely on the disk */
    struct history maybe;     /* what may be there instead, after a crash */
    bool has_maybe;

    struct state state;   /* in memory */
    raft_term state_term; /* of the last entry in it */
    struct image saved;   /* what the state machine would find at a start */
    struct image saving;  /* on its way there */
    bool is_saving;
    struct image incoming; /* is about to be put in its place */
    bool is_installing;
    uint64_t incoming_number; /* which transfer that is */
    raft_index compacted;     /* the log starts after it */

    struct proposal *proposals;
    size_t n_proposals, room_proposals;
    struct read *reads;
    size_t n_reads, room_reads;

    raft_term led_term;      /* the last one that it was seen to lead */
    raft_index commit_index; /* as seen last, in this life */
};

void replica_init(struct replica *n, raft_id id, struct core_cluster *cl);
void replica_release(struct replica *n);

bool replica_is_up(const struct replica *n);
/* The process starts. If the disk refuses it tries again later. */
void replica_start(struct core_cluster *cl, struct replica *n);
/* It dies, with its work half done; with power_failure so does its page cache.
 */
void replica_stop(struct core_cluster *cl, struct replica *n,
                  bool power_failure);
/* Dead, removed, and never to start again. */
void replica_retire(struct core_cluster *cl, struct replica *n);

/* ---- what arrives; replica_work() follows when all of it has ------------- */

void replica_receive(struct core_cluster *cl, struct replica *n,
                     const struct raft_message *m);
/* The disk is through with what it was given. */
void replica_disk_done(struct core_cluster *cl, struct replica *n);
void replica_transfer(struct core_cluster *cl, struct replica *n, raft_id to);
/* A client's operation; the answer goes to core_respond(). */
void replica_request(struct core_cluster *cl, struct replica *n,
                     uint64_t operation);
void replica_connection_lost(struct core_cluster *cl, struct replica *n,
                             raft_id id);
void replica_alarm(struct replica *n, uint64_t which);

/* It reads the clock and does what is to be done; or is stopped in between. */
void replica_work(struct core_cluster *cl, struct replica *n);
/* The second half of that. */
void replica_resume(struct core_cluster *cl, struct replica *n);

/* ---- its clock ----------------------------------------------------------- */

/* From now on it shows so much more, and runs at that rate. */
void replica_set_clock(struct core_cluster *cl, struct replica *n,
                       uint64_t jump_us, uint64_t rate_ppm);
/* It stands still until then. */
void replica_hold_clock(struct core_cluster *cl, struct replica *n,
                        uint64_t until_us);

/* ---- replica_log.c ------------------------------------------------------- */

void replica_submit(struct core_cluster *cl, struct replica *n,
                    const struct raft_ready *rd);
void replica_compact_log(struct core_cluster *cl, struct replica *n,
                         raft_index to);
/* An idle disk takes what queued up. */
void replica_start_disk(struct core_cluster *cl, struct replica *n);
void replica_disk_goes(struct core_cluster *cl,
                       struct replica *n); /* what runs */
/* What is with the disk gets done. */
enum store_status replica_run_disk(struct core_cluster *cl, struct replica *n);
/* O6, O7: the disk holds what was confirmed, or that and the last write. */
void replica_check_loaded(struct core_cluster *cl, struct replica *n,
                          const struct store_content *c);
/* A first start of a founder. */
enum store_status replica_found(struct core_cluster *cl, struct replica *n);
uint64_t replica_draw_disk_time(struct core_cluster *cl);

/* ---- replica_state.c ----------------------------------------------------- */

/* Put the state on disk, and then compact the log, if it is time. */
void replica_save(struct core_cluster *cl, struct replica *n);
void replica_saved(struct core_cluster *cl, struct replica *n);
/* Send a member what it needs. */
void replica_send_snapshot(struct core_cluster *cl, struct replica *n,
                           raft_id to);
void replica_take_snapshot(struct core_cluster *cl, struct replica *n,
                           uint64_t number);
void replica_snapshot_sent(struct core_cluster *cl, struct replica *n,
                           uint64_t number, bool ok);
void replica_installed(struct core_cluster *cl, struct replica *n, bool ok);
/* A crash: what was on its way to the disk got there, or did not. */
void replica_settle_state(struct core_cluster *cl, struct replica *n);
/* The configuration as of that entry of its log. */
void member_bytes_encode(struct member_bytes *m,
                         const struct raft_configuration *c);
bool member_bytes_decode(const struct member_bytes *m,
                         struct raft_configuration *c);

#endif
