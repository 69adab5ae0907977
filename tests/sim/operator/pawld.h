/*
 * pawld.h - pawld on one machine, with the steps of server/daemon/main.c: it
 * parses a command line, restores or starts, runs, and exits. The process of a
 * machine in site.members must never exit by itself.
 */
#ifndef TESTS_SIM_PAWLD_H
#define TESTS_SIM_PAWLD_H

#include "tests/sim/operator/site.h"

/* Start it now, and again whenever it has ended. */
void pawld_enable(struct machine *m);
/* kill -9 or a power failure, by chance. Nothing happens if it is down. */
void pawld_kill(struct machine *m);
/* End it, and keep it down. is_clean: with SIGTERM, if it has started. */
void pawld_disable(struct machine *m, bool is_clean);
/* The same with a crash; then the machine gets an empty disk. */
void pawld_wipe(struct machine *m);
/* pawld --restore-from, with the other flags of the machine. It is down. */
void pawld_restore(struct machine *m, const char *path, bool keeps_revisions);

/* Copy its disk to m->image. It crashes for that, if it runs. */
void pawld_take_image(struct machine *m);
/* Replace its disk by m->image. It is disabled then. */
void pawld_set_back(struct machine *m);

/* Would it accept a connection of a client? */
bool pawld_serves(const struct machine *m);
/* Of the running member; 0: it has not started. */
uint64_t pawld_cluster_id(const struct machine *m);

/* Run fn as a part of its process, which is running. */
void pawld_run(struct machine *m, void (*fn)(void *context), void *context);
/* An event of its process. */
void pawld_handle(struct machine *m, const struct event *e);
/* At the end of a run. */
void pawld_release(struct machine *m);

#endif
