/*
 * membership.h - checks a membership change, and computes the new
 * configuration. The result depends only on the arguments.
 *
 * A new voter is first a learner, which is promoted automatically when it has
 * caught up (auto_promote). So a wrong address or an empty disk never counts
 * for a quorum (C8, C9). The checks are the same as etcd's with
 * --strict-reconfig-check; such a learner counts as a voter.
 */
#ifndef PAWL_MEMBERSHIP_H
#define PAWL_MEMBERSHIP_H

#include "proto/base/status.h"
#include "server/state/members.h"

/* The leader's view. The arrays have the order of members->list. */
struct membership_view {
    raft_id leader;

    /* The applied member list. No change of it is in progress. */
    const struct members *members;

    const bool *active;    /* has responded within an election timeout */
    const bool *caught_up; /* a learner that may be promoted */
};

/*
 * Returns ST_OK, or the reason to reject the change. MemberChange describes its
 * fields. In addition to etcd's statuses, there are:
 *
 * ST_MEMBER_BEING_REPLACED
 *                     a learner is already waiting to replace the member
 * ST_MEMBER_ALIVE     only_if_unresponsive is set, and the member responds
 */
enum status membership_check(const struct membership_view *v,
                             const Pawl__Command__V1__MemberChange *change);

/*
 * Compute the configuration that results from a checked change. Its field extra
 * includes the change itself. Free it with membership_target_release().
 */
void membership_target(const struct members *ms,
                       const Pawl__Command__V1__MemberChange *change,
                       struct raft_configuration *target);
void membership_target_release(struct raft_configuration *target);

/* Fill in the change that promotes a learner with auto_promote to a voter. */
void membership_promotion(const struct members *ms, const struct member *m,
                          Pawl__Command__V1__MemberChange *change);

/* A list of peer URLs is valid if each has the form http://host:port, none is
 * repeated, and there are between 1 and MEMBERSHIP_URLS_MAX. */
#define MEMBERSHIP_URLS_MAX 64
bool membership_urls_are_valid(char *const *urls, size_t n);
/*
 * Compute a member id as etcd does: the first bytes of SHA-1 over the sorted
 * URLs, the cluster's token and the time (CLU1). It is never 0. For an initial
 * member, time_ns is 0, and the time is left out.
 */
uint64_t membership_new_id(char *const *urls, size_t n, const char *token,
                           uint64_t time_ns);

#endif
