/*
 * volumes.h - runs in which the disks fill: all members have a small volume of
 * the same size, with the real disk reserve.
 *
 * Clients fill the volumes with bulk keys below z/, which have long keys or
 * large values. Sometimes another program takes all free space for a while.
 * After the faults, volumes_check_remedy() does what docs/operate/disks.md
 * says.
 *
 * F7: a member exits, waits or fails to start for lack of space only while that
 * other program is there. Even then it starts if it still had its reserve.
 */
#ifndef TESTS_SIM_VOLUMES_H
#define TESTS_SIM_VOLUMES_H

#include <stdint.h>

struct cluster;
struct process;
struct run_options;

/* The state of one machine's volume. */
struct volume {
    /* The other program fills the disk until then; or 0. */
    uint64_t ballast_until_us;
    bool must_start; /* it had enough space when this start began */
};

/* The state of the bulk writes of a run. */
struct volumes {
    uint64_t bulk_bytes; /* of all bulk puts so far */
    unsigned n_bulk;
};

/* Give some runs small volumes; these have no faults that copy or lose files.
 * Call it when all other options are drawn. */
void volumes_draw(struct run_options *o);

/* Returns true if the client has begun an operation on the bulk keys. */
bool volumes_use(struct cluster *c, unsigned client);

/* Before a start: set the flags of p. */
void volumes_boot(struct process *p);
/*
 * Call this for each fault event. It makes the other program fill the disk, or
 * release the space.
 */
void volumes_inject(struct cluster *c, struct process *p);
/* May p have exited, or failed to start, for lack of space? */
bool volumes_allow_exit(const struct process *p);
bool volumes_allow_failed_start(const struct process *p);
/* The state thread of p waits for space; give it some. */
void volumes_wait(struct process *p);
/* After each event loop iteration: the WAL of state.db fits into the
 * reserve. */
void volumes_check(struct process *p);

/*
 * After the faults: fill the volumes, delete keys and compact, with restarts in
 * between. Then puts must work again. bound_us is the time for one step. At the
 * end the volumes are enlarged, for members that need a snapshot.
 */
void volumes_check_remedy(struct cluster *c, uint64_t bound_us);

#endif
