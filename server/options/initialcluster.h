/*
 * initialcluster.h - the initial members of a cluster, from the flags.
 */
#ifndef PAWL_INITIALCLUSTER_H
#define PAWL_INITIALCLUSTER_H

#include "server/options/options.h"

/*
 * Test suites give a single etcd a Unix socket as its peer URL, so that it
 * needs no fixed port. Members do not use Unix sockets. So if the flags
 * describe a single-member cluster, this replaces such a URL by a free port on
 * loopback. Call it before the URLs are checked.
 */
void initialcluster_replace_peer_sockets(struct options *o);
/*
 * Sets initial_members and member_id. Returns false after reporting an error.
 * If the data directory has data, the list need not contain this member; then
 * member_id is 0.
 */
bool initialcluster_parse(struct options *o);
/*
 * Like initialcluster_parse(), for another list at a first start. This function
 * takes ownership of initial_cluster.
 */
bool initialcluster_replace(struct options *o, char *initial_cluster);
void initialcluster_release(struct options *o);
/* Does --initial-cluster list this member with the URLs that it advertises? */
bool initialcluster_have_own_urls(const struct options *o);

#endif
