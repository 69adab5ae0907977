/*
 * spent.h - revokes the single-use leases of this member once they are spent
 * (server/state/lease.h). A revoke that fails is not retried, because the lease
 * then expires. Main thread.
 */
#ifndef PAWL_API_SPENT_H
#define PAWL_API_SPENT_H

#include "server/request/service.h"

/* The revokes that are proposed. Initially all zero. */
struct spent_revokes {
    LIST_HEAD(, spent_revoke) list;
    size_t n;
};

void spent_revokes_iteration(struct spent_revokes *rs, const struct service *s);
/* Stops waiting for the revokes, which may still be applied. */
void spent_revokes_stop(struct spent_revokes *rs, const struct service *s);

#endif
