/*
 * health.h - the state of the service grpc.health.v1.Health. Main thread.
 */
#ifndef PAWL_API_HEALTH_H
#define PAWL_API_HEALTH_H

#include "etcd/health.pb-c.h"
#include "server/request/method.h"

typedef Grpc__Health__V1__HealthCheckResponse__ServingStatus serving_status;

/* The open Watch calls. Initially all zero. */
struct health_watches {
    LIST_HEAD(, health_watch) all;
    serving_status sent; /* all calls have this status, unless it is UNKNOWN */
};

extern const struct method_table health_service;

/* Sends each change of the status. */
void health_watches_tick(struct health_watches *hw, const struct service *s);
void health_watches_stop(struct health_watches *hw); /* ends all calls */

#endif
