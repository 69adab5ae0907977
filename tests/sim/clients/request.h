/*
 * request.h - executes client operations at a member, and reports their
 * results.
 */
#ifndef TESTS_SIM_REQUEST_H
#define TESTS_SIM_REQUEST_H

#include "server/node/node.h"

struct process;

/* An attempt of a client's operation arrives. */
void request_start(struct process *p, uint64_t attempt);
/* The client has gone away, which closes its call. */
void request_close(struct process *p, uint64_t attempt);
/* Drop the requests of a process that has exited, together with its node. */
void requests_drop(struct process *p);
/*
 * Fail all incremental reads with ST_STOPPED. Call it before the service is
 * freed.
 */
void requests_stop_cursors(struct process *p);

#endif
