/*
 * membership.h - a cluster whose members are not those of its founding: each
 * place of a struct cluster may found, join, be wiped and join again.
 *
 * Main thread. What must work and does not fails the test.
 */
#ifndef E2E_MEMBERSHIP_H
#define E2E_MEMBERSHIP_H

#include "tests/e2e/lib/cluster.h"

/* NAME=URL of the first n, and of place also if it is not one of them; from
 * malloc. */
char *members_list(struct cluster *c, size_t n, size_t also);
/* Start place i as one of the first n_founders. flags: more of them, in pairs,
 * NULL last, or NULL. */
void member_found(struct cluster *c, size_t i, size_t n_founders);
void member_found_with(struct cluster *c, size_t i, size_t n_founders,
                       const char *const *flags);
/* ... as one that asks the first n members for its id. */
void member_join(struct cluster *c, size_t i, size_t n);
void member_join_with(struct cluster *c, size_t i, size_t n,
                      const char *const *flags);
/* Its data directory is gone. */
void member_wipe(struct cluster *c, size_t i);

/* Any call, at member via. */
struct answer cluster_ask(struct cluster *c, size_t via, const char *path,
                          const ProtobufCMessage *rq,
                          const ProtobufCMessageDescriptor *rs);
struct answer member_try_add_url(struct cluster *c, size_t via, const char *url,
                                 bool learner);
struct answer member_try_add(struct cluster *c, size_t via, size_t i,
                             bool learner);
/* The id in such an answer, which is released. */
uint64_t member_added(struct answer *a);
uint64_t member_add(struct cluster *c, size_t via, size_t i, bool learner);

struct members_count {
    size_t voters, learners, started;
    bool has; /* the member that was asked about */
};

struct members_count members_count(struct cluster *c, size_t via, uint64_t id);
/* Wait until there are that many voters, all have published, and there is no
 * learner. */
void members_wait(struct cluster *c, size_t via, size_t voters);
/* Wait until it answers: its id. */
uint64_t member_id(struct cluster *c, size_t i);
/* Wait until a lease has expired at member i, which must keep running. A member
 * that has decided to stop does so at its next tick, which is much earlier. */
void member_assert_goes_on(struct cluster *c, size_t i);

#endif
