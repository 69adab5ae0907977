/*
 * trust.h - remembers the key of the server at the address of each member. So a
 * member whose key is not published yet can authenticate itself: it must have
 * the key of the server at its address. README.md, "Authentication", has the
 * rules.
 *
 * This struct exists before the node does, because the first keys are those of
 * the servers that --initial-cluster names. Main thread.
 */
#ifndef PAWL_TRUST_H
#define PAWL_TRUST_H

#include "proto/rpc/rpc.h"
#include "server/peers/key.h"

struct trust;

/*
 * key and tls belong to this member, and are borrowed. If has_ca is true,
 * CA-signed certificates decide which servers may connect, and a connection
 * does not show the member key.
 */
struct trust *trust_new(struct tls *tls, const struct peer_key *key,
                        bool has_ca);
void trust_free(struct trust *t); /* NULL is fine */

/*
 * In all functions below, t may be NULL, which means no TLS and no key. Only
 * tests pass NULL.
 */
struct tls *trust_tls(const struct trust *t);
bool trust_compares_keys(const struct trust *t);
/* Returns this member's key, which is empty if t is NULL. */
struct slice trust_own_key(const struct trust *t);

/* Record the key of the server to which ch is connected, at this address of a
 * member. Both arguments are borrowed for the call. */
void trust_record_server(struct trust *t, const char *address,
                         const struct rpc_channel *ch);
/* Forget the keys at all addresses that do not belong to these members. */
void trust_keep_only(struct trust *t, const struct member *members, size_t n);

/*
 * Can the caller be the member with the published key `known` and this listed
 * address? known is empty if no key is published, and address is NULL if the
 * member is not listed.
 *
 * ST_MEMBER_KEY_MISMATCH
 *                   the key of the caller is not the published one
 * ST_UNKNOWN_MEMBER_KEY
 *                   no key is published, and the caller's key has not been seen
 *                   at that address
 */
enum status trust_check_caller(const struct trust *t, struct slice known,
                               const char *address, const struct rpc_call *c);
/* Can the server of this channel be the member with the published key `known`?
 * If no key is published, any key is accepted, because the channel goes to the
 * address of the member. */
bool trust_check_server(const struct trust *t, struct slice known,
                        const struct rpc_channel *ch);

#endif
