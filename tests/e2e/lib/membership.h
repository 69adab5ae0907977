/*
 * membership.h - a cluster whose membership changes: the server in each slot
 * (index) of a struct cluster may bootstrap, join, be wiped and join again.
 *
 * Main thread only. An unexpected failure fails the test.
 */
#ifndef E2E_MEMBERSHIP_H
#define E2E_MEMBERSHIP_H

#include "tests/e2e/lib/cluster.h"

/*
 * Return the NAME=URL list of the first n slots, and of the slot `also` if it
 * is not among them. The caller frees it.
 */
char *members_list(struct cluster *c, size_t n, size_t also);
/*
 * Start slot i as an initial member. The first n_initial_members slots are the
 * initial members. flags has additional flags, as pairs that end with NULL, and
 * may be NULL.
 */
void member_bootstrap(struct cluster *c, size_t i, size_t n_initial_members);
void member_bootstrap_with(struct cluster *c, size_t i,
                           size_t n_initial_members, const char *const *flags);
/*
 * Start slot i as a joining member, which asks the first n members for its id.
 */
void member_join(struct cluster *c, size_t i, size_t n);
void member_join_with(struct cluster *c, size_t i, size_t n,
                      const char *const *flags);
/*
 * Create n slots with short timeouts, start the first n_initial_members, and
 * put the key "first" with the value "1".
 */
struct cluster *members_up(size_t n, size_t n_initial_members);
/* Restore a backup in slot i. initial_cluster is a members_list(), or NULL. */
void member_restore(struct cluster *c, size_t i, const char *file,
                    const char *initial_cluster);
/* The restore must exit with status 1, and print the text. */
void member_restore_fails(struct cluster *c, size_t i, const char *file,
                          const char *text);
/* Remove the data directory of slot i. */
void member_wipe(struct cluster *c, size_t i);

/* Send a request of any method to the member in slot `via`. */
struct answer cluster_ask(struct cluster *c, size_t via, const char *path,
                          const ProtobufCMessage *rq,
                          const ProtobufCMessageDescriptor *rs);
struct answer member_try_add_url(struct cluster *c, size_t via, const char *url,
                                 bool learner);
struct answer member_try_add(struct cluster *c, size_t via, size_t i,
                             bool learner);
/* Return the member id in the answer to a MemberAdd, and release the answer. */
uint64_t member_added(struct answer *a);
uint64_t member_add(struct cluster *c, size_t via, size_t i, bool learner);
struct answer member_try_remove(struct cluster *c, size_t via, uint64_t id);
void member_remove(struct cluster *c, size_t via, uint64_t id);

struct members_count {
    size_t voters, learners, started;
    bool has; /* the list has the requested member */
};

struct members_count members_count(struct cluster *c, size_t via, uint64_t id);
/*
 * Wait until there are that many voters, all have published their client URLs,
 * and there is no learner.
 */
void members_wait(struct cluster *c, size_t via, size_t voters);
/* Wait until the member responds. Returns its id. */
uint64_t member_id(struct cluster *c, size_t i);
void member_wait_for_revision(struct cluster *c, size_t i, int64_t revision);
/* Wait until a lease has expired at member i, which must keep running. A member
 * that has decided to stop does so at its next tick, which is much earlier. */
void member_assert_keeps_running(struct cluster *c, size_t i);

#endif
