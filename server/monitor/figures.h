/*
 * figures.h - the figures (statistics and condition) of all members: those of
 * this member, and the last report of each other member. It is the state of
 * pawl.v1.Maintenance. Main thread.
 */
#ifndef PAWL_MONITOR_FIGURES_H
#define PAWL_MONITOR_FIGURES_H

#include "pawl.pb-c.h"
#include "server/request/method.h"

struct member_figures;
struct waiters;

extern const struct method_table figures_service;

struct member_figures *figures_new(const struct service *s,
                                   const struct waiters *waiters);
void figures_free(struct member_figures *mf);
void figures_tick(struct member_figures *mf);
/* Returns the figures of this member, in the arena. They borrow strings that
 * are valid until the end of the round. */
Pawl__V1__FiguresResponse *figures_of_self(const struct member_figures *mf,
                                           struct arena *arena);
/* Returns a text in the arena: what this member waits for before it can serve
 * reads, and its progress. A stale member is included. Returns NULL if it needs
 * nothing, or only a quorum.
 */
const char *figures_waits_for(const struct service *s, struct arena *arena);
/* On the leader: sets *entries to the number of log entries that another member
 * lacks. Returns false if that is unknown, because the member has been down
 * since this process started. */
bool figures_lag_entries(const struct member_figures *mf,
                         const struct raft_progress *p, uint64_t *entries);

#endif
