/*
 * process.h - one member as it ships: node, applier, raft.db and state.db on
 * the simulated disk; threads for the log, the state and old values that take
 * simulated time; a clock of its own. It can die and start again on its disk.
 */
#ifndef TESTS_SIM_PROCESS_H
#define TESTS_SIM_PROCESS_H

#include "server/daemon/daemon.h"
#include "tests/sim/check/history.h"
#include "tests/sim/disk/files.h"
#include "tests/sim/node/limits.h"
#include "tests/sim/node/volumes.h"

#define PROCESS_WORKERS_MAX 7

struct cluster;
struct request;

/* What was done to it (damage.h), and is not mended yet. */
struct damaged {
    bool log, state;     /* files may be found damaged, */
    bool rebuilt;        /* its state was set aside and is built again */
    bool metadata;       /* and this one */
    bool entry;          /* it is entries that rot: nothing else is done */
    bool begins_anew;    /* the log has lost its end: may be found so */
    bool stateless;      /* it runs without a state, and needs a snapshot */
    raft_term sent_term; /* the highest term in which it has sent a message */
    raft_term abstain_term; /* of the last log that had lost its end */
    struct history lost;    /* what the log held before it did */
    bool diverged;          /* its state is not what all agreed on */
};

/* What its raft.db has held at most, which is how large that file may be. */
struct log_peak {
    uint64_t bytes, entries;
};

struct process {
    struct cluster *cluster;
    unsigned place;
    raft_id id; /* of the member that it is, or was last; 0: none yet */
    struct disk *disk;
    struct volume volume;
    char root[FILES_ROOT_SIZE]; /* the data directory */
    /* The machine: */
    struct limits limits;
    bool in_use;
    bool promised;     /* to a change of the members that is under way */
    bool joins;        /* --initial-cluster-state existing */
    bool was_wiped;    /* and does not know it */
    bool over;         /* it stays down, until the machine gets another disk */
    bool was_upgraded; /* it has run the next release, see upgrades.h */
    bool must_upgrade; /* and does so from its next start */

    struct options flags; /* what its command line would say */
    struct peer_key key;  /* of its data directory */
    struct trust *trust;
    struct rpc_loop *loop;      /* NULL: no process runs there */
    struct rpc_server *server;  /* what the other members call */
    struct rpc_server *clients; /* what clients call, as far as it goes */
    struct start *start;
    struct daemon *daemon;   /* NULL: it has not started yet */
    struct node *node;       /* of the daemon, likewise */
    struct applier *applier; /* of the start; NULL: not loaded yet */
    struct node_env effects; /* of the daemon, which observe.c calls */
    struct store_observer log_observer;

    bool is_replaced;   /* a repair replaced its log in this start */
    bool owes_snapshot; /* of a state that diverged: another has to send one */
    struct damaged damaged;
    unsigned n_aside;     /* files of state.db that were set aside */
    uint64_t boot_errors; /* of its disk, before it */
    uint64_t n_rounds;
    uint64_t cache_misses; /* that the figures of the cluster have */
    struct worker *workers[PROCESS_WORKERS_MAX]; /* see threads.h */
    size_t n_workers;
    struct looptimer *timers;
    uint64_t n_timers;
    struct rpc_call *asks; /* see calls.h */
    char exit_message[300];
    bool failed;   /* its disk refused something while it was to end well */
    uint64_t life; /* which process it is, from 1: 0 in an event is any */
    uint64_t incarnation;
    bool dying; /* its messages are not delivered any more */
    bool gone;  /* and nothing gets done any more */
    bool round_due;
    bool is_over; /* it found that its state is of no use */

    raft_index locks_checked; /* see elections_check_member() */
    unsigned stalled_ticks;   /* leading, since its log was written last */
    uint64_t paused_until_us;
    uint64_t bad_disk_until_us;
    /* Its clock shows clock_us at since_us, and stands still until then. */
    uint64_t clock_us, since_us;
    uint64_t rate_ppm;
    uint64_t slept_us; /* that it did not show, until since_us */

    raft_index saved; /* what state.db surely holds */
    /* What it may hold instead, after a crash: these are with its thread. */
    raft_index *saving;
    size_t n_saving, room_saving;
    struct snapshots_figures snapshots_seen;

    struct history submitted; /* what the core handed out */
    struct history durable;   /* what is surely on the disk */
    struct history maybe;     /* what may be there instead, after a crash */
    bool has_maybe;
    bool last_is_vote; /* what was written last changed term or vote, */
    bool told_vote;    /* and the core has the result: it is in metadata, too */
    raft_index log_prev; /* entries up to there are only in its state */
    struct log_peak log_peak;

    struct request *requests; /* all that it works on */
    uint64_t attempt;         /* that arrives just now; 0: none */
    raft_term led_term;       /* the last one that it was seen to lead */
    raft_index commit_index;  /* as seen last, in this life; so are these */
    raft_index applied;
    int64_t revision;
};

void process_init(struct process *p, unsigned place, struct cluster *c);
void process_release(struct process *p);

bool process_is_up(const struct process *p);
/* Or on its way there. */
bool process_is_running(const struct process *p);
bool process_leads(const struct process *p);
/* It gets another disk. Nothing runs there. */
void process_clean(struct process *p);
void process_start_within(struct process *p, uint64_t max_us);
/* Its data directory is loaded (boot.h): build the rest. */
void process_begin(struct process *p);
void process_schedule_tick(struct process *p);
/* It ends; for another start its machine needs another disk. */
void process_end_for_good(struct process *p, const char *why);
/* It dies, with its work half done; with power_failure so does its page cache.
 */
void process_kill(struct process *p, bool power_failure);
/* As after SIGTERM: all is written, waiting requests get a response. */
void process_stop(struct process *p);

/* It is over, and starts again later. */
void process_end(struct process *p, bool power_failure);

uint64_t process_clock_us(const struct process *p);
/* One that goes on while the machine sleeps. */
uint64_t process_boot_clock_us(const struct process *p);
void process_set_clock(struct process *p, uint64_t rate_ppm);
/* Nothing runs until then; with its clock standing still, or not. */
void process_pause(struct process *p, uint64_t until_us, bool clock_stops);

void process_tick(struct process *p);
/* A worker is done; see threads.h. */
void process_work_done(struct process *p, uint64_t number);
void process_timer(struct process *p, uint64_t number);
/* How long a disk takes for something. */
uint64_t process_draw_disk_time(struct process *p);
void process_round(struct process *p);
void process_scrub(struct process *p);
/* Something came in: its loop will turn. */
void process_wake(struct process *p);
/* All keys and leases, as model.h hashes them. */
uint64_t process_content(const struct process *p);
/* Would a start find a raft.db? */
bool process_has_log(const struct process *p);

#endif
