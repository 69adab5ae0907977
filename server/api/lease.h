/*
 * lease.h - the state of the service etcdserverpb.Lease. Main thread.
 */
#ifndef PAWL_API_LEASE_H
#define PAWL_API_LEASE_H

#include "server/request/method.h"

/* The keepalive streams of this member. All zero at first. */
struct keep_alives {
    LIST_HEAD(, keep_alive_stream) leader_streams; /* they require a leader */
    size_t n_started; /* keepalives of all streams that the node is serving */
};

extern const struct method_table lease_service;

/* Ends the streams that require a leader, with an error. */
void keep_alives_fail_without_leader(struct keep_alives *all);

#endif
