/*
 * stats.h - the stats and health of all members: those of this member, and the
 * last report of each other member. This is the state behind the service
 * pawl.v1.Maintenance. Main thread.
 */
#ifndef PAWL_MONITOR_STATS_H
#define PAWL_MONITOR_STATS_H

#include "pawl.pb-c.h"
#include "server/request/method.h"

struct clientcerts;
struct member_stats;
/* The calls that wait for a lock on this member (server/locks/waiters.h). */
struct waiters;

extern const struct method_table stats_service;

struct member_stats *stats_new(const struct service *s,
                               const struct waiters *waiters);
void stats_free(struct member_stats *stats);
void stats_tick(struct member_stats *stats);
/* Returns the stats of this member, in the arena. They borrow strings that are
 * valid until the end of the event loop iteration. */
Pawl__V1__StatsResponse *stats_of_self(const struct member_stats *stats,
                                       struct arena *arena);
/* The client certificates that need renewal; stats owns them. */
const struct clientcerts *stats_clientcerts(const struct member_stats *stats);
/*
 * Returns a message, in the arena, that says what this member waits for before
 * it can serve reads, and its progress. It may be waiting for a snapshot, or
 * for log entries because it lags behind the other members. Returns NULL if it
 * needs nothing, or only a quorum.
 */
const char *stats_catch_up_message(const struct service *s,
                                   struct arena *arena);
/*
 * On the leader: sets *entries to the number of log entries by which another
 * member lags. Returns false if that is unknown, because the member has been
 * down since this process started.
 */
bool stats_lag_entries(const struct member_stats *stats,
                       const struct raft_progress *p, uint64_t *entries);

#endif
