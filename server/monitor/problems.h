/*
 * problems.h - what is wrong with the cluster, and what to do about it. The web
 * UI and `pawlctl doctor` only show these messages.
 *
 * The checks need no quorum. They use the state of this member, and the stats
 * that the other members have sent (stats.h). Main thread.
 */
#ifndef PAWL_PROBLEMS_H
#define PAWL_PROBLEMS_H

#include "pawl.pb-c.h"
#include "server/request/service.h"

/* Both times are in seconds since 1970. */
struct backup_times {
    int64_t start_s; /* when this process started */
    /* When the newest backup of any member was made; 0 if unknown. */
    int64_t backup_s;
};

/*
 * Sets the problems of r, in the arena. r has the stats of all members, in the
 * order of applier_members(). now_s is the time of the wall clock.
 */
void problems_find(const struct service *s, struct backup_times times,
                   int64_t now_s, struct arena *arena,
                   Pawl__V1__ClusterStatsResponse *r);

#endif
