/*
 * fence.h - chooses the fencing token of a write. Main thread only.
 *
 * The flags decide first. Without them, a write under `pawlctl lock` or `elect`
 * is fenced if it can see that lock: it goes to the cluster that granted the
 * lock, as a user who may read the lock's key. A write that cannot see the lock
 * would be rejected with the token, even while the lock is held.
 */
#ifndef PAWL_CTL_FENCE_H
#define PAWL_CTL_FENCE_H

#include "client/ctl/base/ctl.h"

/* Sets PAWLCTL_FENCE for the command that is about to run under this lock, so
 * that its writes are fenced by default. A shared lock's token cannot fence a
 * write, and a process that --leave-daemons leaves behind must still be able to
 * write. Such a lock keeps the variable of an enclosing lock, if any. */
void ctl_export_fence(struct ctl *ctl, const struct pawl_lock_result *lock);

/* Sets ctl->fence from the flags, or else from PAWLCTL_FENCE. Call it in the
 * prepare() of a subcommand that writes keys. */
int ctl_prepare_fence(struct ctl *ctl);
/* Drops a fence from PAWLCTL_FENCE if ctl->pawl cannot see its lock, which
 * takes one read. It fails if that read has no answer. */
int ctl_confirm_fence(struct ctl *ctl);
const struct pawl_fence *ctl_fence(const struct ctl *ctl); /* NULL: none */

#endif
