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
 *     PAWLCTL_FENCE        the lock whose token a write carries
 *     PAWLCTL_FENCE_1...   the enclosing locks, the outermost first
 *     PAWLCTL_FENCED_1...  those with --leave-daemons. Only --fenced needs
 * them, because a daemon must still be able to write.
 *
 * A job may mix versions of pawlctl, and 1.2.0 reads and replaces only the
 * first variable. So a lock counts if either that or a list names it.
 */
#ifndef PAWL_CTL_FENCE_H
#define PAWL_CTL_FENCE_H

#include "client/ctl/base/ctl.h"

/* Adds this lock to the variables, for the command that is about to run under
 * it. */
void ctl_export_fence(struct ctl *ctl, const struct pawl_lock_result *lock);

/* Sets the fence of ctl from the flags and the variables. ctl_main() calls this
 * function and the next for a subcommand that has writes_keys. */
int ctl_prepare_fence(struct ctl *ctl);
/* Fails unless the locks other than ctl_fence() are still held. It makes one
 * request for each, and none in a dry run. */
int ctl_check_other_locks(struct ctl *ctl);
/* Returns the fence to pass to libpawl with each write, or NULL if there is
 * none. The subcommand must have writes_keys. */
const struct pawl_fence *ctl_fence(const struct ctl *ctl);

#endif
