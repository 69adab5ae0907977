/*
 * services.h - the method tables of the services in this folder that have no
 * state of their own. The other services have their own headers. Main thread.
 */
#ifndef PAWL_API_SERVICES_H
#define PAWL_API_SERVICES_H

#include "server/request/method.h"

extern const struct method_table kv_service, guard_service, history_service,
    retention_service, cluster_service;

/* The validation function and the handler of Txn. They are defined in txn.c,
 * and listed in the method table of kv.c. */
enum status txn_method_check(struct rpc_call *c, const void *m);
void txn_method_handler(struct rpc_call *c, const void *m);

#endif
