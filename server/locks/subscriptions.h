/*
 * subscriptions.h - the streams of pawl.v1.Lock/Subscribe. Each reports the
 * grants and deletions of the lock keys whose leases are in one block of ids.
 * docs/internals/lock-protocol.md states what a client may rely on. Main
 * thread.
 */
#ifndef PAWL_LOCKS_SUBSCRIPTIONS_H
#define PAWL_LOCKS_SUBSCRIPTIONS_H

#include "server/request/method.h"

/* Shifting a lease id right by this number of bits gives the number of its
 * block. */
#define LEASE_BLOCK_SHIFT 24

/* The state of subscribe_service. */
struct subscriptions;

extern const struct method_table subscribe_service;

struct subscriptions *subscriptions_new(struct service *s);
void subscriptions_free(struct subscriptions *subs); /* ends all streams */
/* See api_iteration(). */
bool subscriptions_iteration(struct subscriptions *subs);
void subscriptions_tick(struct subscriptions *subs);
/* Returns true if any stream is open. All streams need this member to be in
 * sync. */
bool subscriptions_need_in_sync(const struct subscriptions *subs);
void subscriptions_fail_all(struct subscriptions *subs, enum status st);

#endif
