/*
 * ram.c - finds the memory limits of the machine and of cgroups, and derives
 * the memory bounds of a member from them.
 */
#include "server/base/ram.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "server/base/logger.h"

#define MIB ((uint64_t)1 << 20)
/*
 * The memory that does not grow with the load: code, stacks, the buffers of the
 * event loop, and the page caches of SQLite, which have 2 MB for each open
 * file.
 */
#define FIXED_BYTES (20 * MIB)
/* A history thread has a page cache, and copies of the value that it reads.
 * FIXED_BYTES includes the first two threads. */
#define READER_BYTES (6 * MIB)
#define READERS_MIN 2
#define READERS_MAX 8
#define RAM_PER_READER (128 * MIB)
/* With this much memory, every bound has its largest value. */
#define UNLIMITED_RAM_BYTES (MIB << 20)

/* Lower *bytes to the limit in a file, unless that is missing or has "max". */
static void apply_limit(const char *path, uint64_t *bytes)
{
    FILE *file = fopen(path, "re");
    uint64_t limit;

    if (file == nullptr) {
        return;
    }
    if (fscanf(file, "%" SCNu64, &limit) == 1 && limit < *bytes) {
        *bytes = limit;
    }
    (void)fclose(file); /* ignore errors: the file was only read */
}

/*
 * Apply the limit in the file `name` of a cgroup and of all its parents. In a
 * container the process's cgroup may be mounted as the root; then only the root
 * has the file.
 */
static void apply_group(const char *root, const char *mount, const char *group,
                        const char *name, uint64_t *bytes)
{
    for (int end = (int)strlen(group); end >= 0; end--) {
        if (group[end] == '/' || group[end] == '\0') {
            char *path =
                mem_printf("%s%s%.*s/%s", root, mount, end, group, name);

            apply_limit(path, bytes);
            free(path);
        }
    }
}

/*
 * Apply a line of /proc/self/cgroup: "0::/pawl.service" in v2, or
 * "4:memory:/pawl.service" in v1.
 */
static void apply_line(const char *root, char *line, uint64_t *bytes)
{
    const char *controllers, *group;

    (void)strsep(&line, ":"); /* skip the number of the hierarchy */
    controllers = strsep(&line, ":");
    group = strsep(&line, "\n");
    if (group == nullptr) {
        return;
    }
    if (controllers[0] == '\0') {
        apply_group(root, "/sys/fs/cgroup", group, "memory.max", bytes);
        apply_group(root, "/sys/fs/cgroup", group, "memory.high", bytes);
    } else if (strstr(controllers, "memory") != nullptr) {
        apply_group(root, "/sys/fs/cgroup/memory", group,
                    "memory.limit_in_bytes", bytes);
    }
}

uint64_t ram_bytes(const char *root)
{
    uint64_t bytes =
        (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    char *path = mem_printf("%s/proc/self/cgroup", root);
    FILE *file = fopen(path, "re");
    struct rlimit limit;
    char line[4096];

    free(path);
    if (getrlimit(RLIMIT_DATA, &limit) == 0 && limit.rlim_cur < bytes &&
        limit.rlim_cur != RLIM_INFINITY) {
        bytes = limit.rlim_cur;
    }
    if (file == nullptr) {
        return bytes;
    }
    while (fgets(line, sizeof(line), file) != nullptr) {
        apply_line(root, line, &bytes);
    }
    (void)fclose(file); /* ignore errors: the file was only read */
    return bytes;
}

/*
 * Returns the bound ram / divisor, but at most max_mib. The member may hold
 * that amount `copies` times; the product is added to the total of the plan.
 */
static size_t take(struct ram_plan *p, uint64_t ram, unsigned divisor,
                   unsigned max_mib, unsigned copies)
{
    uint64_t bytes = ram / divisor;

    bytes = bytes < max_mib * MIB ? bytes : max_mib * MIB;
    p->total += copies * bytes;
    return (size_t)bytes;
}

struct ram_plan ram_plan(uint64_t ram, size_t clients, uint64_t data,
                         size_t cache)
{
    struct ram_plan p = {.total = FIXED_BYTES};
    uint64_t half_of_rest;

    ram = ram > 0 ? ram : UNLIMITED_RAM_BYTES;
    /*
     * Count 6 copies: one write of state.db is in progress and the next one is
     * collected, and each has its changes, their entries, and the values that
     * they have replaced.
     */
    p.unwritten = take(&p, ram, 64, 256, 6);
    /*
     * Count 2 copies, because the log thread has a copy of the entries that it
     * has not written.
     */
    p.unapplied = take(&p, ram, 16, 64, 2);
    /*
     * Count 2 tails, because the log is compacted only when it is twice as long
     * as the tail.
     */
    p.log_tail = take(&p, ram, 64, 24, 2);
    /*
     * Count 2 queues, because two of five members may stop reading. Entries in
     * flight are a part of these queues, so they add nothing to the total.
     */
    p.peer_queue = take(&p, ram, 32, 64, 2);
    p.inflight = take(&p, ram, 128, 16, 0);
    /*
     * Count 4 windows, because a member may send snapshots to several members
     * concurrently.
     */
    p.snapshot_window = take(&p, ram, 256, 4, 4);
    p.events = take(&p, ram, 64, 4, 1);
    p.audit = take(&p, ram, 128, 32, 1);
    /*
     * The kernel needs about 3.5 KiB for an empty socket. The number of sockets
     * follows from the memory for clients.
     */
    (void)take(&p, ram, 64, 40, 1);
    p.n_readers =
        (size_t)MIN(MAX(ram / RAM_PER_READER, READERS_MIN), READERS_MAX);
    p.total += (p.n_readers - READERS_MIN) * READER_BYTES;
    /*
     * The value cache can be small, because the kernel caches state.db too, in
     * memory that it can reclaim.
     */
    p.cache = cache > 0 ? cache : take(&p, ram, 16, 192, 1);
    p.total += cache + clients;
    p.clients = clients > 0 ? clients : take(&p, ram, 4, 1024, 1);

    /*
     * A member that installs a snapshot holds the old state and the new one, so
     * the data gets half of the rest. A member that sends a snapshot uses the
     * other half for its log.
     */
    half_of_rest = p.total < ram ? (ram - p.total) / 2 : 0;
    half_of_rest = half_of_rest > ram / 16 ? half_of_rest : ram / 16;
    p.data = data > 0 ? data : half_of_rest;
    p.log_retained = take(&p, half_of_rest, 1, 1280, 0);
    p.total += 2 * p.data;
    return p;
}

void ram_warn_if_low(uint64_t ram)
{
    static atomic_bool has_warned;
    struct rusage usage;
    uint64_t peak;

    if (getrusage(RUSAGE_SELF, &usage) != 0) {
        return;
    }
    peak = (uint64_t)usage.ru_maxrss << 10;
    if (peak >= ram - ram / 10 && !atomic_exchange(&has_warned, true)) {
        log_line(
            LOG_ERROR,
            "pawld is using %" PRIu64 " of the %" PRIu64
            " MiB of memory available to its machine or cgroup, and risks "
            "being OOM-killed; all keys and small values must fit in memory: "
            "add memory, or lower --client-memory-bytes or --value-cache-bytes",
            peak >> 20, ram >> 20);
    }
}
