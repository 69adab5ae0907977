/*
 * session.h - the metadata of exactly-once writes: pawl-session and
 * pawl-sequence. The state machine decides about them (state/session.c). Main
 * thread.
 */
#ifndef PAWL_API_SESSION_H
#define PAWL_API_SESSION_H

#include "server/request/service.h"

/* Does the request have them, or one of them? */
bool service_has_sequence(const struct rpc_call *c);
/* Sets all of *s but the hash. False: they are incomplete or malformed. */
bool service_parse_sequence(const struct rpc_call *c,
                            Pawl__Command__V1__Sequence *s);
/* The hash of the call's request, for a command of this kind. */
uint64_t service_hash_request(const struct rpc_call *c);
/* The value of pawl-session for a lease that was granted, in the call's arena.
 */
char *service_session_text(struct rpc_call *c, const struct applied *grant);

#endif
