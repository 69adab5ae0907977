/*
 * discovery.h - turns --discovery-srv into --initial-cluster.
 */
#ifndef PAWL_DISCOVERY_H
#define PAWL_DISCOVERY_H

#include "server/options/options.h"

/*
 * Sets initial_cluster from DNS, and initial_advertise_peer_urls to the URL of
 * this member's record. The other members are named by their addresses, until
 * they publish their names. It blocks. False: options_bad() was called.
 */
bool discovery_set_cluster(struct options *o);

#endif
