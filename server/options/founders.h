/*
 * founders.h - the founding members, from the flags.
 */
#ifndef PAWL_FOUNDERS_H
#define PAWL_FOUNDERS_H

#include "server/options/options.h"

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
