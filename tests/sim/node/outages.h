/*
 * outages.h - faults that last for seconds, and cause no error: files that
 * hang, thin (low-bandwidth) links and frozen machines. A cluster has at most
 * one outage of each kind at a time, and all end with the other faults.
 */
#ifndef TESTS_SIM_OUTAGES_H
#define TESTS_SIM_OUTAGES_H

#include "tests/sim/events.h"

struct cluster;
struct process;

/* What a batch of a worker thread does on the disk. */
enum disk_work {
    WORK_LOG_WRITE,   /* raft.db: entries */
    WORK_METADATA,    /* a new term or vote */
    WORK_LOG_READ,    /* raft.db: a scrub, or a compaction */
    WORK_STATE_WRITE, /* state.db: changes */
    WORK_STATE_READ,  /* state.db: old or cold values, a scrub, a copy */
    WORK_SNAPSHOT,    /* the files of snapshots */
    DISK_WORKS
};

struct outages {
    /* The machine whose disk hangs, and the kinds of work that are affected. */
    unsigned hang_slot;
    unsigned hanging_works; /* bit: enum disk_work */
    uint64_t hang_until_us;
    uint64_t freeze_until_us;
};

void outages_hang(struct cluster *c, const struct process *p);
void outages_thin_link(struct cluster *c, const struct process *p);
/*
 * Freeze a machine, as with SIGSTOP or a power loss: no connection is reset,
 * and messages are queued. Finally the process resumes, or its machine boots.
 */
void outages_freeze(struct cluster *c, struct process *p);
/* EVENT_PINGS_FAIL or EVENT_POWER_OFF, of a frozen machine. */
void outages_handle(struct cluster *c, const struct event *e);

/* Returns how long a batch hangs if the thread with this name begins it now. */
uint64_t outages_hang_us(const struct process *p, const char *thread);

#endif
