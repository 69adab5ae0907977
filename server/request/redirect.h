/*
 * redirect.h - sends etcd's Go client to another member if this one cannot
 * serve its call, for whatever reason. Each call is used on its server's
 * thread.
 *
 * That client spreads its calls over all members that it is connected to. It
 * retries a write only after UNAVAILABLE with one particular text, and makes at
 * most 100 attempts, with pauses of 25 ms or less. So the rest of the server
 * fails a call with its real reason, and this module replaces the text if the
 * call had no effect. The trailer pawl-error still names the reason.
 */
#ifndef PAWL_REDIRECT_H
#define PAWL_REDIRECT_H

#include "server/request/service.h"

/* This is the callback for rpc_server_on_unavailable(). */
const char *redirect_text(const struct rpc_call *c, enum status st,
                          enum rpc_outcome outcome, const char *text);

/*
 * Returns true if the client should send this write to another member, because
 * this one is joining or lags. Once a write is proposed it is too late for
 * that.
 */
bool redirect_is_due(struct rpc_call *c);

/* Like service_give_up_ms(), but earlier if this member has no leader and the
 * client can try another member. */
uint64_t redirect_give_up_ms(struct rpc_call *c);

#endif
