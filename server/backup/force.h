/*
 * force.h - --force-new-cluster: before the member runs, its data becomes that
 * of a new cluster, with a new cluster id and this member as the only voter.
 *
 *     force_new_cluster_finish()    at each start, before datadir_scan()
 *     force_prepare()   with the loaded data, whose files it does not change
 *     force_new_cluster_finish()    after datadir_release()
 *
 * The last step of force_prepare() writes the bootstrap marker with the step
 * BOOTSTRAP_FORCING. A crash before it has changed nothing; after it, the next
 * start finishes the change.
 *
 * Functions that return a string return NULL on success, or an error message
 * that the caller frees.
 */
#ifndef PAWL_FORCE_H
#define PAWL_FORCE_H

#include "server/join/bootstrap.h"
#include "server/recovery/datadir.h"

/* The new log keeps all entries, because any of them may have been
 * acknowledged. self has this member's id and member key. Its peer URLs are
 * used only if the state does not list the member. */
char *force_prepare(struct datadir *d, struct member self);
/* Finish the change if one was prepared. In any case, *marker gets the
 * bootstrap marker of the data directory. */
char *force_new_cluster_finish(const char *member_dir,
                               struct bootstrap_marker *marker);

#endif
