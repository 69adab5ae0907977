/*
 * ram.c - the limits of the machine and of cgroups.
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

/* For the tail of the Raft log, and changes that wait for state.db. */
#define LOG_BYTES ((uint64_t)512 << 20)

/* A file that is missing, or contains "max", leaves *bytes as it is. */
static void apply_limit(const char *path, uint64_t *bytes)
{
    FILE *file = fopen(path, "re");
    uint64_t limit;

    if (file == NULL) {
        return;
    }
    if (fscanf(file, "%" SCNu64, &limit) == 1 && limit < *bytes) {
        *bytes = limit;
    }
    (void)fclose(file); /* only read */
}

/*
 * The file `name` of a group, and of all its parents. A container may have its
 * own group mounted as the top one; then only that has the file.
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

/* "0::/pawl.service" in v2, "4:memory:/pawl.service" in v1. */
static void apply_line(const char *root, char *line, uint64_t *bytes)
{
    const char *controllers, *group;

    (void)strsep(&line, ":"); /* the number of the hierarchy */
    controllers = strsep(&line, ":");
    group = strsep(&line, "\n");
    if (group == NULL) {
        return;
    }
    if (controllers[0] == '\0') {
        apply_group(root, "/sys/fs/cgroup", group, "memory.max", bytes);
        apply_group(root, "/sys/fs/cgroup", group, "memory.high", bytes);
    } else if (strstr(controllers, "memory") != NULL) {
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
    char line[4096];

    free(path);
    if (file == NULL) {
        return bytes;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        apply_line(root, line, &bytes);
    }
    (void)fclose(file); /* only read */
    return bytes;
}

/* Half of what is left: a member that installs a snapshot has the old state
 * and the new one in memory. */
size_t ram_client_limit(uint64_t ram)
{
    const size_t most = (size_t)1 << 30;

    return ram / 4 < most ? ram / 4 : most;
}

uint64_t ram_data_quota(uint64_t ram, uint64_t client_bytes)
{
    uint64_t reserved = client_bytes + LOG_BYTES;

    return (ram - (reserved < ram / 2 ? reserved : ram / 2)) / 2;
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
        log_line(LOG_ERROR,
                 "pawld uses %" PRIu64 " of the %" PRIu64
                 " MiB of memory that its machine or cgroup has, so the kernel "
                 "may kill it; all keys and their newest values must fit into "
                 "memory: give it more, or lower --memory-limit",
                 peak >> 20, ram >> 20);
    }
}
