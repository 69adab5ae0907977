/*
 * limits.h - runs in which members have different limits: quotas for memory and
 * for state.db, and disks without space for a snapshot. Some learners are too
 * small for any data, and some read replicas die. README.md has the oracle.
 */
#ifndef TESTS_SIM_LIMITS_H
#define TESTS_SIM_LIMITS_H

#include <stdint.h>

struct cluster;
struct process;

/*
 * The limits of a machine, for any member that runs there. Zero means no limit.
 */
struct limits {
    uint64_t memory_quota_bytes, backend_quota_bytes;
    bool lacks_space_to_send;    /* for a copy of its own state.db */
    bool lacks_space_to_receive; /* for a snapshot, while it is a learner */
    bool is_short_lived;         /* as a read replica, it dies after a while */
    bool stays_down;             /* as long as its member is a read replica */
};

void limits_draw(struct cluster *c);

/* Is p a read replica that has exited, and is not started again? */
bool limits_keep_down(const struct process *p);
/* May p write this file of a snapshot? name is relative to its directory. */
bool limits_have_space(const struct process *p, const char *name);

/*
 * Call it after each tick of a running member. Returns false if its process has
 * exited.
 */
bool limits_tick(struct process *p);
/* The member has reported that it is too small, and is about to stop. */
void limits_record_too_small(struct process *p);

/*
 * Run the oracle after the faults. Something must be applied within each
 * bound_us. At its end the operator removes all limits and starts all read
 * replicas.
 */
void limits_check(struct cluster *c, uint64_t bound_us);

#endif
