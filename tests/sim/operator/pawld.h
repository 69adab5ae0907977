/*
 * pawld.h - pawld on one machine, with the steps of server/daemon/main.c: it
 * parses a command line, restores or starts, runs, and exits. The process of a
 * machine in scenario.members must never exit unless the operator stops it.
 */
#ifndef TESTS_SIM_PAWLD_H
#define TESTS_SIM_PAWLD_H

#include "tests/sim/operator/scenario.h"

/* Start pawld now, and again whenever it exits. */
void pawld_enable(struct machine *m);
/*
 * Crash the machine, by kill -9 or a power failure at random. Nothing happens
 * if pawld is down.
 */
void pawld_kill(struct machine *m);
/*
 * Stop pawld, and keep it down. With is_clean, a pawld that has started gets
 * SIGTERM.
 */
void pawld_disable(struct machine *m, bool is_clean);
/* Crash pawld and keep it down. The machine then gets an empty disk. */
void pawld_wipe(struct machine *m);
/* Like pawld_wipe() for a running member, but the disk is as it was before the
 * member's first log: it has the member key. */
void pawld_lose_log(struct machine *m);
/* Run pawld --init. The machine must have no data, and may be running. */
void pawld_init(struct machine *m);
/*
 * Run pawld --restore-from with the other flags of the machine, which must be
 * down.
 */
void pawld_restore(struct machine *m, const char *path, bool keeps_revisions);

/* Copy the machine's disk to m->image. A running pawld crashes first. */
void pawld_take_image(struct machine *m);
/* Replace the machine's disk by m->image, and leave pawld disabled. */
void pawld_roll_back(struct machine *m);

/* A data directory that is not in use. Zero-initialised, it is an empty one. */
struct data_directory {
    struct disk *disk;        /* its owner frees it */
    bool is_new, is_rejected; /* as in struct machine, as is revision */
    int64_t revision;
};

/* Exchange the directory of m, which must be down, with *other. */
void pawld_exchange(struct machine *m, struct data_directory *other);
/* Stop both machines with SIGTERM, and give each the disk of the other. Swap
 * them again before any other step. */
void pawld_swap_disks(struct machine *a, struct machine *b);

/* Would it accept a connection of a client? */
bool pawld_serves(const struct machine *m);
/* The cluster id of the running member, or 0 if it has not started. */
uint64_t pawld_cluster_id(const struct machine *m);

/* Run fn as a part of its process, which is running. */
void pawld_run(struct machine *m, void (*fn)(void *context), void *context);
/* Handle an event of the machine's process. */
void pawld_handle(struct machine *m, const struct event *e);
/* Free the machine's process at the end of a run. */
void pawld_release(struct machine *m);

#endif
