/*
 * founders.h - the founding members, from the flags.
 */
#ifndef PAWL_FOUNDERS_H
#define PAWL_FOUNDERS_H

#include "server/options/options.h"

/*
 * Test suites give a single etcd a Unix socket as its peer URL, so that it
 * needs no fixed port. Members do not use Unix sockets. So if the flags
 * describe a member that is alone, this replaces such a URL by a free port on
 * loopback. Call it before the URLs are checked.
 */
void founders_replace_peer_sockets(struct options *o);
/*
 * Sets founders and member_id. Returns false after reporting an error.
 * If the data directory has data, the list need not contain this member; then
 * member_id is 0.
 */
bool founders_parse(struct options *o);
/*
 * Like founders_parse(), for another list at a first start. initial_cluster is
 * from malloc, and is taken over.
 */
bool founders_replace(struct options *o, char *initial_cluster);
void founders_release(struct options *o);
/* Does --initial-cluster list this member with the URLs that it advertises? */
bool founders_have_own_urls(const struct options *o);

#endif
