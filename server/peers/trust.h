/*
 * trust.h - the keys of servers at the addresses of members. So a member whose
 * key is not published yet can authenticate itself: its key is that of the
 * server at its address. The rules: README.md, "Authentication".
 *
 * It exists before the node does: the first keys are those of the servers that
 * --initial-cluster names. Main thread.
 */
#ifndef PAWL_TRUST_H
#define PAWL_TRUST_H

#include "proto/rpc/rpc.h"
#include "server/peers/key.h"

struct trust;

/*
 * key is this member's, and borrowed; so is tls, for connections to other
 * members. has_ca: certificates of a CA decide which servers may connect, so a
 * connection does not show the key of a data directory.
 */
struct trust *trust_new(struct tls *tls, const struct peer_key *key,
                        bool has_ca);
void trust_free(struct trust *t); /* NULL is fine */

/* In all functions t may be NULL: no TLS, and no key (only in tests). */
struct tls *trust_tls(const struct trust *t);
bool trust_compares_keys(const struct trust *t);
/* This member's key; empty if there is none. */
struct slice trust_own_key(const struct trust *t);

/* The server at this address of a member has been connected to: note its key.
 * Both are borrowed for the call. */
void trust_note_server(struct trust *t, const char *address,
                       const struct rpc_channel *ch);
/* Forget the keys of all other addresses. */
void trust_keep_only(struct trust *t, const struct member *members, size_t n);

/*
 * May the caller be the member with this published key and this address? known
 * may be empty. address is from the member list; NULL: it is not listed.
 *
 * ST_OTHER_KEY      it has another one than the published one
 * ST_UNKNOWN_KEY    none is published, and the server at that address does not
 *                   have the caller's key, as far as is known now
 */
enum status trust_check_caller(const struct trust *t, struct slice known,
                               const char *address, const struct rpc_call *c);
/* The same for the server of a channel to the address of a member. There a key
 * counts if none is published. */
bool trust_check_server(const struct trust *t, struct slice known,
                        const struct rpc_channel *ch);

#endif
