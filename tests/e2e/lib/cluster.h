/*
 * cluster.h - real pawld processes on loopback, in a temporary directory.
 *
 * A cluster has its own address in 127/8 and ports that were free a moment ago.
 * Its processes are killed when the thread that started them exits, for any
 * reason. If the test program ends before cluster_free(), the last lines of the
 * logs are printed and the directory is kept.
 *
 * All functions are for the main thread, except cluster_address() and
 * cluster_starts(). A program that does not start, or a wait that times out,
 * fails the test.
 */
#ifndef E2E_CLUSTER_H
#define E2E_CLUSTER_H

#include <stdatomic.h>
#include <sys/types.h>

#include "tests/e2e/clients/client.h"
#include "tests/e2e/lib/network.h"
#include "tests/e2e/lib/slowdisk.h"
#include "tests/e2e/lib/wallclock.h"
#include "tests/suite.h"

#define CLUSTER_MAX 5

struct cluster_config {
    size_t n;
    const char *heartbeat_ms, *election_ms; /* NULL: the program's default */
    /* Flags for each cluster_start(), terminated by NULL; may be NULL. */
    const char *const *flags;
    /* The parent of the data directories; NULL means cluster_dir(). */
    const char *data_parent;
    struct network
        *network;    /* network namespaces of the members; NULL: on loopback */
    bool slow_disks; /* see cluster_disk() */
    /* See cluster_wall_clock(); cannot be combined with slow_disks. */
    bool wall_clocks;
    /*
     * Report a full disk as an exceeded quota. This cannot be combined with the
     * two options above.
     */
    bool quotas;
};

struct cluster;

/* Create a cluster in which no member runs yet. */
struct cluster *cluster_new(const struct cluster_config *config);
/*
 * Create a cluster, and wait until all members serve requests and have the same
 * leader.
 */
struct cluster *cluster_up(const struct cluster_config *config);
void cluster_free(struct cluster *c);

size_t cluster_size(const struct cluster *c);
const char *cluster_dir(const struct cluster *c);
/* For clients. */
const char *cluster_address(const struct cluster *c, size_t i);
const char *cluster_peer_address(const struct cluster *c, size_t i);
const char *cluster_data_dir(const struct cluster *c, size_t i);
/* The subdirectory of the data directory that has the files. */
const char *cluster_member_dir(const struct cluster *c, size_t i);
const char *cluster_log(const struct cluster *c, size_t i);
/* How often member i was started. If two calls return the same number, there
 * was no restart between them. */
unsigned cluster_starts(const struct cluster *c, size_t i);
pid_t cluster_pid(const struct cluster *c, size_t i); /* 0: not running */
bool cluster_is_paused(const struct cluster *c, size_t i);

/* The disk of member i, which is healthy at first. Needs config.slow_disks. */
struct slowdisk *cluster_disk(struct cluster *c, size_t i);
/* The wall clock of member i, which is correct at first. Needs
 * config.wall_clocks. */
struct wallclock *cluster_wall_clock(struct cluster *c, size_t i);

void cluster_start(struct cluster *c, size_t i);
/*
 * Start member i with more flags, as pairs that end with NULL. The last value
 * of a flag counts.
 */
void cluster_start_with(struct cluster *c, size_t i, const char *const *flags);
/* Send SIGKILL, and wait until the process has exited. */
void cluster_kill(struct cluster *c, size_t i);
void cluster_pause(struct cluster *c, size_t i); /* SIGSTOP */
void cluster_resume(struct cluster *c, size_t i);
/* Send SIGTERM. The member must exit with status 0. */
void cluster_stop(struct cluster *c, size_t i);
/*
 * Wait until the member exits without being stopped. Returns its exit status,
 * or 128 + n for signal n.
 */
int cluster_wait_exit(struct cluster *c, size_t i);

/*
 * The status that member i reports. cluster_status() returns false if the
 * member does not respond immediately.
 */
struct member_status {
    uint64_t member, cluster;
    uint64_t leader; /* member id; 0: none */
    uint64_t term, commit, applied;
    int64_t revision;
};
bool cluster_status(struct cluster *c, size_t i, struct member_status *out);
/* Wait for a leader that a majority of the running members agrees on. */
size_t cluster_leader(struct cluster *c);
/* Wait until all members are in the same term and have applied all entries. */
void cluster_settle(struct cluster *c);

/* How long the members have waited for a CPU so far. A test that checks a time
 * limit reads this value before it measures, because the machine may be
 * busy. */
uint64_t cluster_waited_ms(struct cluster *c);
/* Check that `ms` is within the bound. The bound is extended by the time that
 * the members have waited for a CPU since waited_before_ms was read. */
void cluster_assert_within(struct cluster *c, uint64_t ms, uint64_t bound_ms,
                           uint64_t waited_before_ms);
/*
 * Call this after an unexpected election. If the members have waited long for a
 * CPU, the election proves nothing, so the test exits here and counts as
 * skipped.
 */
void cluster_skip_if_overloaded(struct cluster *c, uint64_t waited_before_ms);
/* The term of the leader, once all members have applied all entries. */
uint64_t cluster_term(struct cluster *c);
/*
 * Assert that there was no election since that term. If there was one,
 * cluster_skip_if_overloaded() may skip the test instead.
 */
void cluster_assert_same_term(struct cluster *c, uint64_t term,
                              uint64_t waited_before_ms);

/* Does the log of member i contain this text? */
bool cluster_log_has(const struct cluster *c, size_t i, const char *text);
/* Wait until the log of any member contains this text. */
void cluster_await_log(const struct cluster *c, const char *text);

/* ---- running programs without a cluster ---------------------------------- */

/* Path of the program under test. */
const char *pawld_path(void);
/*
 * Return the path of a build product. It is searched for in the directories
 * above this program, the nearest first.
 */
void built_path(char *path, size_t size, const char *name);
/*
 * Run a program and wait for it. Returns its exit status as cluster_wait_exit()
 * does, or -1 if it was killed after timeout_ms. output, which may be NULL,
 * gets its standard output and error.
 */
int run_program(const char *const *argv, uint64_t timeout_ms, char *output,
                size_t output_size);
/*
 * Return an address "127.x.y.z:port" that was free a moment ago. The caller
 * frees it.
 */
char *free_address(void);
/* Sleep briefly between two requests of a loop that polls a server. */
void short_sleep(void);

#endif
