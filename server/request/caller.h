/*
 * caller.h - the sender of a request: its metadata, its user, and that user's
 * permissions. Main thread.
 */
#ifndef PAWL_CALLER_H
#define PAWL_CALLER_H

#include "server/base/warnlimit.h"
#include "server/login/tokens.h"
#include "server/node/read.h"
#include "server/request/metadata.h"

/* The sender of a request. Each call has one, in its arena. */
struct caller {
    struct call_metadata metadata;
    /*
     * True if the next two fields are set. They are set only while
     * authentication is on; otherwise credentials are ignored.
     */
    bool is_identified;
    /* The user, and the auth revision of the credentials. For a certificate,
     * the functions below keep the revision up to date. */
    struct auth_subject who;
    enum status identity; /* why the token is invalid; or ST_OK */
    /* The token was found invalid, and the state's signing key at that time. */
    bool has_invalid_token;
    struct slice token_key;
    /* The rest belongs to authorize.c. */
    struct node_read *held; /* the request waits for this read index; or NULL */
    enum status rejection;  /* why the request is held or rejected; or ST_OK */
};

/* Returns the caller. The first use for a call parses its metadata. */
struct caller *caller_of(struct rpc_call *c);
/* Returns the user name that the client's certificate gives to this call, or
 * NULL. The user need not exist. The string belongs to the connection. */
const char *caller_certificate_user(const struct service *s,
                                    const struct rpc_call *c);
/* As caller_of(), and also finds the user if authentication is on. */
struct caller *caller_identify(struct rpc_call *c);
/* Returns the user of the call. The result is all zero while authentication is
 * off, or if the call has no credentials. */
struct auth_subject caller_subject(struct rpc_call *c);

/* Checks whether the user may send the message m, by the current state. */
enum status caller_check(struct rpc_call *c, const ProtobufCMessage *m);
/* Checks the request of the call again. The result can change with the
 * permissions, and also with the keys of a lease. */
enum status caller_permits(struct rpc_call *c);
/* Checks whether the user may read these keys, as auth_check() does. */
enum status caller_may_read(struct rpc_call *c, struct slice key,
                            struct slice range_end);
/* Returns true if the call's user was created after the call was identified, or
 * if the call has a token that is older than the user's password. It is false
 * for a call without a user. */
bool caller_has_old_login(struct rpc_call *c);
/* Checks whether the token of the call is still valid. The call keeps its user
 * in either case. */
enum status caller_check_token(struct rpc_call *c);
/* Postpones the expiry of the call's simple token, as a request would. This has
 * no effect on a JWT, or on a token that is no longer valid. */
void caller_keep_token_alive(struct rpc_call *c);
/* Returns the current time, for the functions of tokens.h. */
struct tokens_time caller_clock_for_tokens(const struct service *s);

/* Warns of wrong credentials, in at most one line a minute for each l. */
void caller_log_rejection(struct warnlimit *l, const struct rpc_call *c,
                          const char *reason);

#endif
