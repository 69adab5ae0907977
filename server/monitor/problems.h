/*
 * problems.h - what is wrong with the cluster, and what to do about it. The
 * page for operators and `pawlctl doctor` only show these texts.
 *
 * The checks need no quorum. They use the state of this member, and the figures
 * that the other members have sent (figures.h). Main thread.
 */
#ifndef PAWL_PROBLEMS_H
#define PAWL_PROBLEMS_H

#include "pawl.pb-c.h"
#include "server/request/service.h"

/* In seconds since 1970. */
struct backup_times {
    int64_t start_s;  /* of this process */
    int64_t backup_s; /* of the newest backup of any member; 0 if unknown */
};

/*
 * Sets the problems of r, in the arena. r has the figures of all members, in
 * the order of applier_members(). now_s is the time of the wall clock.
 */
void problems_find(const struct service *s, struct backup_times times,
                   int64_t now_s, struct arena *arena,
                   Pawl__V1__ClusterFiguresResponse *r);

#endif
