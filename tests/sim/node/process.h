/*
 * process.h - the simulated process of one member. It runs the real node and
 * applier, with raft.db and state.db on the simulated disk. Its threads for the
 * log, the state and old values take simulated time, and it has its own clock.
 * It can die and restart on its disk.
 */
#ifndef TESTS_SIM_PROCESS_H
#define TESTS_SIM_PROCESS_H

#include "server/daemon/daemon.h"
#include "server/peers/key.h"
#include "tests/sim/check/history.h"
#include "tests/sim/disk/files.h"
#include "tests/sim/node/limits.h"
#include "tests/sim/node/minority.h"
#include "tests/sim/node/staleness.h"
#include "tests/sim/node/volumes.h"

#define PROCESS_WORKERS_MAX 14

struct cluster;
struct request;

/*
 * The corruption that was done to a member (corruption.h) and is not repaired
 * yet.
 */
struct corruption {
    bool log, state;     /* these files may be found corrupt */
    bool rebuilt;        /* its state was quarantined and is built again */
    bool metadata;       /* the metadata may be found corrupt */
    bool entry;          /* entries are corrupt; no other corruption is added */
    bool may_lose_tail;  /* the log may be found to have lost its tail */
    bool stateless;      /* it runs without a state, and needs a snapshot */
    raft_term sent_term; /* the highest term that a sent message depends on */
    raft_term abstain_term; /* of the last log that had lost its tail */
    struct history lost;    /* the log as it was before that loss */
    bool diverged;          /* its state differs from the committed state */
};

/* The most that raft.db has held, which bounds the size of the file. */
struct log_peak {
    uint64_t bytes, entries;
};

struct process {
    struct cluster *cluster;
    unsigned slot;
    raft_id id; /* of its current or last member; 0: none yet */
    struct disk *disk;
    struct volume volume;
    char root[FILES_ROOT_SIZE]; /* the member directory */
    /* The machine: */
    struct limits limits;
    bool in_use;
    bool promised;     /* reserved for a pending membership change */
    bool joins;        /* --initial-cluster-state existing */
    bool was_wiped;    /* its flags do not reflect that */
    bool over;         /* it stays down, until the machine gets another disk */
    bool was_upgraded; /* it has run the next release, see upgrades.h */
    bool must_upgrade; /* it runs the next release from its next start */

    struct options flags; /* its command line options */
    struct peer_key key;  /* of its data directory */
    struct trust *trust;
    struct rpc_loop *loop;      /* NULL: no process runs there */
    struct rpc_server *server;  /* serves the other members */
    struct rpc_server *clients; /* serves the clients */
    struct start *start;
    struct daemon *daemon;   /* NULL: it has not started yet */
    struct node *node;       /* the daemon's; NULL before the start */
    struct applier *applier; /* loaded by the start; NULL until then */
    /* The daemon's real effects, which observe.c calls. */
    struct node_env effects;
    bool is_log_observed; /* observe.c records the writes to raft.db */

    bool is_replaced;   /* a repair replaced its log in this start */
    bool owes_snapshot; /* its state diverged; another member must send one */
    struct corruption corruption;
    unsigned n_quarantined; /* files of state.db that were quarantined */
    uint64_t boot_errors;   /* disk errors before this start */
    uint64_t n_iterations;
    uint64_t cache_misses; /* already added to the cluster's stats */
    struct worker *workers[PROCESS_WORKERS_MAX]; /* see threads.h */
    size_t n_workers;
    struct looptimer *timers;
    uint64_t n_timers;
    struct rpc_call *client_calls; /* see calls.h */
    char exit_message[300];
    bool failed;         /* a disk error occurred during a clean stop */
    uint64_t generation; /* counts starts from 1; 0 in an event matches any */
    uint64_t incarnation;
    bool dying; /* its messages are not delivered any more */
    bool gone;  /* it does no more work */
    bool iteration_due;
    bool is_over; /* it found its state unusable */

    raft_index locks_checked; /* see elections_check_member() */
    unsigned stalled_ticks;   /* ticks as leader since the last log write */
    unsigned hung_ticks;      /* ticks in which it should have handed over */
    uint64_t paused_until_us;
    uint64_t bad_disk_until_us;
    struct minority_fault minority_fault;
    /* Its clock shows clock_us at since_us, and is stopped until then. */
    uint64_t clock_us, since_us;
    uint64_t rate_ppm;
    uint64_t slept_us; /* time that the clock missed before since_us */

    raft_index saved; /* what state.db certainly holds */
    /*
     * The indexes that the state thread is writing. After a crash, state.db may
     * be at one of them instead.
     */
    raft_index *saving;
    size_t n_saving, saving_capacity;
    struct snapshots_stats snapshots_seen;

    struct history submitted; /* the log as submitted by the core */
    struct history durable;   /* what is certainly on the disk */
    struct history maybe;     /* what may be there instead, after a crash */
    bool has_maybe;
    bool last_is_vote;   /* the last write changed the term or the vote */
    bool told_vote;      /* that write is confirmed, and in the metadata too */
    raft_index log_prev; /* entries up to there are only in its state */
    struct log_peak log_peak;

    struct request *requests; /* all requests in progress */
    uint64_t attempt;         /* the one that is arriving now; 0: none */
    raft_term led_term;       /* last term that it was seen to lead */
    raft_index commit_index;  /* as last seen since this start */
    raft_index applied;
    int64_t revision;
    struct index_times applied_times; /* since this start */
    uint64_t reports_suspect_us;      /* see staleness_suspect_reports() */
};

void process_init(struct process *p, unsigned slot, struct cluster *c);
void process_release(struct process *p);

bool process_is_up(const struct process *p);
/* True if the process is up, or is starting. */
bool process_is_running(const struct process *p);
bool process_leads(const struct process *p);
/* Give the machine a new disk. No process may run on it. */
void process_clean(struct process *p);
void process_start_within(struct process *p, uint64_t max_us);
/* Build the rest of the process, once its data directory is loaded (boot.h). */
void process_begin(struct process *p);
void process_schedule_tick(struct process *p);
/*
 * Terminate the process. Its machine needs a new disk before it can start
 * again.
 */
void process_end_permanently(struct process *p, const char *why);
/*
 * Kill the process in the middle of its work. With power_failure, its page
 * cache is lost too.
 */
void process_kill(struct process *p, bool power_failure);
/*
 * Stop the process as SIGTERM does: everything is written, and waiting requests
 * get a response.
 */
void process_stop(struct process *p);

/* Terminate the process, and schedule its next start. */
void process_end(struct process *p, bool power_failure);

uint64_t process_clock_us(const struct process *p);
/* The clock that keeps running while the machine is suspended. */
uint64_t process_boot_clock_us(const struct process *p);
void process_set_clock(struct process *p, uint64_t rate_ppm);
/* Pause the process until until_us. With clock_stops, its clock stops too. */
void process_pause(struct process *p, uint64_t until_us, bool clock_stops);

void process_tick(struct process *p);
/* A worker is done; see threads.h. */
void process_work_done(struct process *p, uint64_t number);
void process_timer(struct process *p, uint64_t number);
/* Draw the duration of a disk operation. */
uint64_t process_draw_disk_time(struct process *p);
void process_iteration(struct process *p);
void process_scrub(struct process *p);
/* Schedule an iteration of the process's event loop, because input has
 * arrived. */
void process_wake(struct process *p);
/* All keys and leases, as model.h hashes them. */
uint64_t process_content(const struct process *p);
/* Would a start find a raft.db? */
bool process_has_log(const struct process *p);

#endif
