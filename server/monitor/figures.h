/*
 * figures.h - the figures (statistics and condition) of all members: those of
 * this member, and the last report of each other member. It is the state of
 * pawl.v1.Maintenance. Main thread.
 */
#ifndef PAWL_MONITOR_FIGURES_H
#define PAWL_MONITOR_FIGURES_H

#include "server/request/method.h"

struct member_figures;
struct waiters;

extern const struct method_table figures_service;

struct member_figures *figures_new(const struct service *s,
                                   const struct waiters *waiters);
void figures_free(struct member_figures *mf);
/* Sends the figures of this member to the others, once per second. */
void figures_tick(struct member_figures *mf);
/* Takes the report of another member. encoded is borrowed. */
void figures_receive(struct member_figures *mf, raft_id from,
                     struct slice encoded);
/* On the leader: sets *entries to the number of log entries that another member
 * lacks. Returns false if that is unknown, because the member has been down
 * since this process started. */
bool figures_lag_entries(const struct member_figures *mf,
                         const struct raft_progress *p, uint64_t *entries);

#endif
