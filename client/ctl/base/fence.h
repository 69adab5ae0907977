/*
 * fence.h - chooses the locks that a write needs. Main thread only.
 *
 * A write under `pawlctl lock` or `elect` needs every enclosing lock, unless
 * --fenced=false or --fence-key says otherwise. A request has room for one
 * token, so it carries that of the innermost lock that can fence a write. The
 * other locks are checked just before the write, which is not atomic.
 *
 * The locks are inherited in variables of the form CLUSTER:TOKEN:KEY:
 *
 *     PAWLCTL_FENCE       the lock whose token a write carries
 *     PAWLCTL_FENCE_1...  all enclosing locks, the outermost first
 *
 * A job may mix versions of pawlctl, and 1.2.0 reads and replaces only the
 * first variable. So a lock counts if either kind of variable names it.
 */
#ifndef PAWL_CTL_FENCE_H
#define PAWL_CTL_FENCE_H

#include "client/ctl/base/ctl.h"

/* Adds this lock to the variables, for the command that is about to run under
 * it. It does nothing with --leave-daemons, because a process that is left
 * behind must still be able to write. */
void ctl_export_fence(struct ctl *ctl, const struct pawl_lock_result *lock);

/* Sets the fence of ctl from the flags and the variables. Call it in the
 * prepare() of a subcommand that writes keys. */
int ctl_prepare_fence(struct ctl *ctl);
/* Fails unless the locks other than ctl_fence() are still held. It makes one
 * request for each, and none in a dry run. */
int ctl_check_other_locks(struct ctl *ctl);
const struct pawl_fence *ctl_fence(const struct ctl *ctl); /* NULL: none */

#endif
