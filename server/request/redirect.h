/*
 * redirect.h - sends etcd's Go client to another member if this one cannot
 * serve its call, for whatever reason. Call these functions on the thread of
 * the call's server.
 *
 * That client spreads its calls over all members that it is connected to. It
 * retries a write only after UNAVAILABLE with one particular error message, and
 * makes at most 100 attempts, with backoffs of 25 ms or less. So the rest of
 * the server fails a call with its real reason, and this module replaces the
 * message if the call had no effect. The trailer pawl-error still names the
 * reason.
 */
#ifndef PAWL_REDIRECT_H
#define PAWL_REDIRECT_H

#include "server/node/proposal.h"
#include "server/request/service.h"

/* This is the callback for rpc_server_on_unavailable(). */
const char *redirect_text(const struct rpc_call *c, enum status st,
                          enum rpc_outcome outcome, const char *text);

/* Set give_up_ms and redirect_ms of the call's proposal. */
void redirect_set_limits(struct rpc_call *c, struct node_proposal *p);

/* The give_up_ms of a read. It is earlier than service_give_up_ms() if this
 * member has no leader and the client can try another member. */
uint64_t redirect_give_up_ms(struct rpc_call *c);

#endif
