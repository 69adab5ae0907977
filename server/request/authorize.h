/*
 * authorize.h - checks the permissions of each request before its method gets
 * it, and records the request in the audit log. Main thread.
 *
 * The table in server/state/access.c lists what each type of message needs.
 *
 * Permissions can change while a call is open. A write is checked again when it
 * is applied, because admit.c puts its user into the command. All other calls
 * are checked again after each change, before this member serves anything from
 * the new state. So a read that waited for a read index is checked against the
 * state that it reads.
 */
#ifndef PAWL_AUTHORIZE_H
#define PAWL_AUTHORIZE_H

#include "server/request/caller.h"

/* Initially all zero. Only authorize.c uses the fields. */
struct authorizer {
    struct service *service;
    /*
     * The log entry of the last change of permissions that was not applied yet
     * when this process started. The index is 0 if there was no such entry.
     */
    raft_index change_index;
    raft_term change_term;
    bool has_permissions; /* see has_permissions(); once true, it stays true */
    struct warnlimit invalid_tokens, ignored_certificates;
};

/* Intercepts all requests of s->server from now on. */
void authorizer_start(struct authorizer *a, struct service *s);
/* Call this after each change of permissions. It ends the open calls that are
 * no longer permitted, except for client-streaming calls. */
void authorizer_check_calls(struct authorizer *a);
/* Adds a line to the audit log for m, a rejected part of the call's request. */
void authorizer_record_rejection(struct rpc_call *c, const ProtobufCMessage *m,
                                 enum status why);

#endif
