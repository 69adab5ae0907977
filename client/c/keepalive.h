/*
 * keepalive.h - a lease in the engine. It wakes its owner after each change.
 * All functions are for the engine's thread, with the mutex.
 *
 *     GRANTING ---> RENEWING ---> ENDED ---> REVOKING ---> GONE
 *
 * Any state may be skipped. In ENDED the status of the entry has the reason,
 * and in GONE the outcome of the revoke.
 */
#ifndef PAWL_CLIENT_KEEPALIVE_H
#define PAWL_CLIENT_KEEPALIVE_H

#include <uthash.h>

#include "client/c/engine.h"

#define LEASE_COUNTER_BITS 24 /* the other bits of an id are its block */

struct pawl_keepalive {
    struct entry entry; /* ready_ms: valid_ms, or the end of the evidence */
    enum {
        LEASE_GRANTING,
        LEASE_RENEWING,
        LEASE_ENDED,
        LEASE_REVOKING,
        LEASE_GONE
    } state;
    int64_t lease;
    /* The key in engine->leases: lease, or negative for the program's leases.
     */
    int64_t key;
    UT_hash_handle hh;
    uint64_t ttl_ms;   /* without delay_s */
    int64_t delay_s;   /* a part of the TTL that the holder must not rely on */
    uint64_t due_ms;   /* the time for the next renewal */
    uint64_t valid_ms; /* the end of the lease's validity */
    uint64_t acquired_ms;  /* when Acquire returned its key; 0: it has none */
    size_t place;          /* in the running renewal, from 1; 0: none */
    bool is_relied_on;     /* the lease is lost for good once it is not valid */
    bool lacks_evidence;   /* ready_ms is before valid_ms */
    bool is_missing;       /* there is nothing to revoke */
    bool may_pass;         /* in ENDED: another lease may succeed */
    struct buffer session; /* the lease as a session; empty with an etcd */
    Etcdserverpb__LeaseGrantRequest grant;
    Etcdserverpb__LeaseRevokeRequest revoke;
};

/* Grants a lease in the engine's block, and renews it. */
struct pawl_keepalive *keepalive_grant(struct entry *owner, int64_t ttl_s,
                                       int64_t delay_s, uint64_t timeout_ms,
                                       bool is_patient);
/*
 * Returns until when a lease with the key of a lock may count as valid: its
 * TTL + SILENCE_MS after the newest evidence of that key, which is acquired_ms
 * or the engine's followed_ms.
 */
uint64_t keepalive_evident_ms(const struct pawl_keepalive *k);
/* Sets ready_ms again, after new evidence. Each renewal calls this too. */
void keepalive_update(struct pawl_keepalive *k);
/* Starts a renewal if one is due. */
void keepalive_wake_renewer(struct pawl_keepalive *k);
/* Stops the renewals. text is as for entry_set_status(). */
void keepalive_end(struct pawl_keepalive *k, enum pawl_status st,
                   const char *text);
/* Revokes the lease, unless that has begun. Returns true once it is GONE. */
bool keepalive_revoke(struct pawl_keepalive *k, uint64_t timeout_ms);

#endif
