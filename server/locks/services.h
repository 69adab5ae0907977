/*
 * services.h - the three gRPC services of locks. The state of the first two is
 * a struct waiters; that of the third is a struct election_calls. Main thread.
 */
#ifndef PAWL_LOCKS_SERVICES_H
#define PAWL_LOCKS_SERVICES_H

#include "server/request/method.h"

extern const struct method_table lock_service, v3lock_service, election_service;

/* Initially all zero, except for waiters. */
struct election_calls {
    struct waiters *waiters;
    LIST_HEAD(, observer) observers;     /* the open Observe calls */
    LIST_HEAD(, observer) paused;        /* those that the next tick retries */
    size_t n_requiring_leader;           /* counts observers with hasleader */
    struct packed_leader *packed_leader; /* or NULL */
};

void elections_tick(struct election_calls *es);
/* See rpc_call_ping_idle(). */
void elections_ping_idle(struct election_calls *es);
/* Returns true if an open Observe call requires a leader, and therefore needs
 * this member to be in sync. */
bool elections_need_in_sync(const struct election_calls *es);
/* Ends those calls with st, the result of node_check_stale(). */
void elections_fail_stale(struct election_calls *es, enum status st);

#endif
