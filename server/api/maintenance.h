/*
 * maintenance.h - the state of the service etcdserverpb.Maintenance.
 * Main thread.
 */
#ifndef PAWL_API_MAINTENANCE_H
#define PAWL_API_MAINTENANCE_H

#include "server/request/method.h"

/* The MoveLeader calls that wait for the transfer. Initially all zero. */
struct leader_moves {
    LIST_HEAD(, move_call) calls;
};

extern const struct method_table maintenance_service;

void leader_moves_tick(struct leader_moves *moves, struct service *s);

#endif
