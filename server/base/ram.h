/*
 * ram.h - how much memory this process can use before the kernel kills it, and
 * how it is divided. Every significant memory bound is derived here.
 */
#ifndef PAWL_RAM_H
#define PAWL_RAM_H

#include "proto/base/base.h"

/*
 * The memory of the machine, the lowest limit of this process's cgroup and its
 * parents (v1 or v2), or its RLIMIT_DATA, whichever is least. root is put in
 * front of /proc and /sys; it is "" except in tests.
 */
uint64_t ram_bytes(const char *root);

/* The bounds of a member, in bytes. See docs/reference/limits.md. */
struct ram_plan {
    size_t unwritten; /* changes that wait for a write of state.db */
    size_t unapplied; /* log entries that are not applied or not synced yet */
    size_t log_tail;  /* applied entries, kept for slow followers */
    /* Further applied entries, kept while a snapshot is sent. */
    size_t log_retained;
    size_t inflight;   /* entries that one follower has not acknowledged */
    size_t peer_queue; /* all unsent messages of one stream to a peer */
    /* Snapshot data that one receiver has not acknowledged. */
    size_t snapshot_window;
    /* The watch events of one revision that are encoded in one step. */
    size_t events;
    size_t audit;     /* lines that wait for the audit log */
    size_t cache;     /* --value-cache-bytes */
    size_t clients;   /* --client-memory-bytes */
    uint64_t data;    /* --quota-memory-bytes */
    size_t n_readers; /* the number of history threads for ranges and watches */
    uint64_t total; /* the memory that is needed when all bounds are reached */
};

/*
 * Divide ram bytes among the bounds; 0 means unlimited memory. clients, data
 * and cache are the values of their flags; those that are 0 are derived too.
 * total exceeds ram only if a flag is too large, or if ram is too small for a
 * member.
 */
struct ram_plan ram_plan(uint64_t ram, size_t clients, uint64_t data,
                         size_t cache);

/*
 * Log an error, once, when the process has used nine tenths of ram. If the
 * kernel kills the process, nothing else will be in the log. Call it often. Any
 * thread.
 */
void ram_warn_if_low(uint64_t ram);

#endif
