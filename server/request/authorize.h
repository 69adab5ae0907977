/*
 * authorize.h - users and permissions. Main thread.
 *
 * Each request is authorized before its method gets it. The user comes from
 * the request's metadata, and the table in server/state/access.c says what a
 * message needs; service_serve() ends the process if a method's message is not
 * in it.
 *
 * Permissions can change while a call is open. A write is decided again when it
 * is applied: service_sign() puts its user into the command. All other calls
 * are decided again with each change, before this member serves anything from
 * the state after it. So a read that waited for a read index is decided on the
 * state that it reads.
 */
#ifndef PAWL_AUTHORIZE_H
#define PAWL_AUTHORIZE_H

#include "server/request/service.h"

void service_guard(struct service *s, struct rpc_server *server);
/* The user of the request of c. All zero while authentication is off, or if
 * there are no credentials. */
struct auth_subject service_subject(struct service *s, struct rpc_call *c);
/* For every command that a client causes. */
void service_sign(struct service *s, struct rpc_call *c,
                  Pawl__Command__V1__Command *cmd);
/* May the user of c still send its request? For what depends on more than
 * permissions: the keys of a lease change, too. */
enum status service_permits(struct service *s, struct rpc_call *c);
/* May the user of c read these keys? As in auth_check(). */
enum status service_may_read(struct service *s, struct rpc_call *c,
                             struct slice key, struct slice range_end);
/* Count the call in r, and log it; at most one line a minute for each r. */
void service_log_refusal(struct refusals *r, const struct rpc_call *c,
                         const char *reason);

#endif
