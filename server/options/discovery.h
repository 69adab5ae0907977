/*
 * discovery.h - turns --discovery-srv into --initial-cluster.
 *
 * The records may be published while the members start. So a first start waits
 * for its own record, and repeats the lookup until it has a member id. Main
 * thread.
 */
#ifndef PAWL_DISCOVERY_H
#define PAWL_DISCOVERY_H

#include "server/options/options.h"

/*
 * Sets initial_cluster from DNS, and initial_advertise_peer_urls to the URL of
 * this member's record. The other members are named by their addresses, until
 * they publish their names. It blocks until that record exists, except for a
 * restore. Returns false after reporting an error.
 */
bool discovery_set_cluster(struct options *o);

/*
 * Repeats the lookup on a dedicated thread, after discovery_set_cluster(). o is
 * copied. Returns NULL if no thread could be created.
 */
struct discovery *discovery_new(const struct options *o);
/* This function does not wait for the thread. NULL is fine. */
void discovery_free(struct discovery *d);
/*
 * Returns a new value for initial_cluster if the records have changed since the
 * last value; the caller frees it. Returns NULL otherwise, and if d is NULL.
 */
char *discovery_take_change(struct discovery *d);

#endif
