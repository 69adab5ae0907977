/*
 * register.h - the fenced registration of `pawlctl register`; not installed.
 */
#ifndef PAWL_CLIENT_REGISTER_H
#define PAWL_CLIENT_REGISTER_H

#include "client/c/pawl.h"

/* As pawl_register(), but each put of the key carries the fence, which is
 * copied, and may be NULL. A put that is rejected with PAWL_FENCED ends the
 * registration. */
enum pawl_status register_fenced(struct pawl *p, struct pawl_bytes key,
                                 struct pawl_bytes value, int64_t ttl_s,
                                 const struct pawl_fence *fence,
                                 struct pawl_registration **registration);

#endif
