/*
 * request.h - operations of clients at a member, and what becomes of them.
 */
#ifndef TESTS_SIM_REQUEST_H
#define TESTS_SIM_REQUEST_H

#include "server/node/node.h"

struct process;

/* An attempt of a client's operation arrives. */
void request_start(struct process *p, uint64_t attempt);
/* The client has gone away, which closes its call. */
void request_close(struct process *p, uint64_t attempt);
/* Drop the requests of a process that has ended, with its node. */
void requests_drop(struct process *p);
/*
 * End all reads in steps with ST_STOPPED. Call it before the service is freed.
 */
void requests_stop_cursors(struct process *p);

#endif
