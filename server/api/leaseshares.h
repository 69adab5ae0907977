/*
 * leaseshares.h - how many leases one client address or user may have.
 *
 * Leases outlive the connection that granted them, and every member holds them
 * in memory. The rule is that of proto/base/budget.h: an address or a user may
 * have as many as are left for others, and the share of a user is divided among
 * its addresses in the same way. Each member counts the leases that it granted
 * since its start. Main thread.
 *
 * The leases are given with each call and not kept: a snapshot replaces them.
 */
#ifndef PAWL_LEASESHARES_H
#define PAWL_LEASESHARES_H

#include "server/state/lease.h"

struct lease_shares;

/* max: of all leases of the cluster. */
struct lease_shares *lease_shares_new(size_t max);
void lease_shares_free(struct lease_shares *ls); /* NULL is fine */

struct lease_client {
    const char *peer; /* that of rpc_call_peer(): "10.0.0.7:51234" */
    const char *user; /* NULL: none */
};

/* May it have one more? The strings are borrowed. */
bool lease_shares_allow(struct lease_shares *ls, const struct leases *leases,
                        struct lease_client client, uint64_t now_ms);
/* A lease was granted for it. */
void lease_shares_add(struct lease_shares *ls, const struct leases *leases,
                      struct lease_client client, int64_t id);

#endif
