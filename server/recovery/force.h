/*
 * force.h - --force-new-cluster: before the member runs, its data becomes that
 * of a new cluster, with a new cluster id and this member as the only voter.
 *
 *     force_finish(), force_is_due()   at each start, before datadir_look()
 *     force_prepare()                  with the loaded data; changes no file of
 * it force_finish()                   after datadir_release()
 *
 * The last step of force_prepare() writes the file forced.next. A crash before
 * it has changed nothing; after it, the next start finishes the change.
 *
 * Functions that return text return NULL, or an error, from malloc.
 */
#ifndef PAWL_FORCE_H
#define PAWL_FORCE_H

#include "server/recovery/datadir.h"

/* The flag counts once, until a start without it. Else a service manager that
 * keeps it would exclude the members that have joined since. */
bool force_is_due(const char *data_dir, bool has_flag);
/* All entries stay, because any of them may have been acknowledged. self has
 * the id and key of this member, and peer URLs for the case that the state has
 * none. */
char *force_prepare(struct datadir *d, struct member self);
char *force_finish(const char *data_dir);

#endif
