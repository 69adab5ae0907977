/*
 * request.h - operations of clients at a member, and what becomes of them.
 */
#ifndef TESTS_SIM_REQUEST_H
#define TESTS_SIM_REQUEST_H

#include "server/node/node.h"

struct process;

/* An attempt of a client's operation arrives. */
void request_start(struct process *p, uint64_t attempt);
/* The client is gone: as when a call is closed. */
void request_close(struct process *p, uint64_t attempt);
/* The process is gone, its node as well. */
void requests_drop(struct process *p);
/* Before the service is freed: reads in steps end with ST_STOPPED. */
void requests_stop_cursors(struct process *p);

#endif
