/*
 * ram.h - how much memory this process can use before the kernel ends it, and
 * how much of that the data may have.
 */
#ifndef PAWL_RAM_H
#define PAWL_RAM_H

#include "proto/base/base.h"

/*
 * The memory of the machine, or the lowest limit of this process's cgroup and
 * its parents, v1 or v2. root precedes /proc and /sys: "", except in tests.
 */
uint64_t ram_bytes(const char *root);

/* The default of --memory-limit. */
size_t ram_client_limit(uint64_t ram);
/* The default of --quota-memory-bytes. client_bytes: --memory-limit. */
uint64_t ram_data_quota(uint64_t ram, uint64_t client_bytes);

/*
 * Log an error, once, when the process has used nine tenths of ram. The kernel
 * ends it without a line in the log. Call it often. Any thread.
 */
void ram_warn_if_low(uint64_t ram);

#endif
