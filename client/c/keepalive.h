/*
 * keepalive.h - a lease in the engine. It wakes its owner after each change.
 * All functions are for the engine's thread, with the mutex. The terms are from
 * docs/internals/lock-protocol.md. A lease is *valid* for one TTL after its
 * grant or last successful renewal was sent. A *block* is the range of lease
 * ids that one engine uses. A *confirmation* is a server message which shows
 * that a lock key still exists.
 *
 *     GRANTING ---> RENEWING ---> ENDED ---> REVOKING ---> GONE
 *
 * Any state may be skipped. In ENDED the status of the job has the reason, and
 * in GONE it has the outcome of the revoke.
 */
#ifndef PAWL_CLIENT_KEEPALIVE_H
#define PAWL_CLIENT_KEEPALIVE_H

#include <uthash.h>

#include "client/c/engine.h"

#define LEASE_COUNTER_BITS 24 /* the higher bits of an id are its block */

struct pawl_keepalive {
    /* The job becomes ready when the lease is lost: at valid_ms, or earlier
     * at keepalive_confirmed_until_ms(). */
    struct job job;
    enum {
        LEASE_GRANTING,
        LEASE_RENEWING,
        LEASE_ENDED,
        LEASE_REVOKING,
        LEASE_GONE
    } state;
    int64_t lease;
    /* The key in engine->leases. It is the id if the engine has granted the
     * lease. A program may keep one lease alive twice, so each of its
     * keepalives gets a random negative key. */
    int64_t key;
    UT_hash_handle hh;
    uint64_t ttl_ms; /* the TTL without delay_s */
    /* lock-delay: the part of the TTL that the holder must not rely on */
    int64_t delay_s;
    uint64_t grant_sent_ms; /* the first TTL counts from here */
    uint64_t due_ms;        /* when the next renewal is due */
    uint64_t valid_ms;      /* when the lease stops being valid */
    bool has_lock_key;      /* Acquire has returned a key with this lease */
    uint64_t acquired_ms;   /* when Acquire last returned that key */
    bool is_in_renewal;     /* it is part of the renewal request in flight */
    size_t place;           /* its index in that request and in the response */
    /*
     * The application relies on the lease, so it is permanently lost once it
     * stops being valid.
     */
    bool is_relied_on;
    /* ready_ms is before valid_ms, because the last confirmation is too old. */
    bool lacks_confirmation;
    /* It must not be revoked: its grant has failed, or another process may have
     * granted its id again. */
    bool is_disowned;
    bool is_replaceable;   /* in ENDED: granting another lease may succeed */
    struct buffer session; /* the lease's pawl-session value; empty with etcd */
    Etcdserverpb__LeaseGrantRequest grant;
    Etcdserverpb__LeaseRevokeRequest revoke;
};

/*
 * Grants a lease in the engine's block, and renews it. timeout_ms and
 * retries_rejections apply to the grant, as in struct request. The grant takes
 * over the owner's backoff. The owner frees the lease with job_stop().
 */
struct pawl_keepalive *keepalive_grant(struct job *owner, int64_t ttl_s,
                                       int64_t delay_s, uint64_t timeout_ms,
                                       bool retries_rejections);
/*
 * Returns the time until which a lease with a lock key may count as valid: its
 * TTL + IDLE_TIMEOUT_MS after the newest confirmation of that key, which is
 * acquired_ms or the engine's last_message_ms.
 */
uint64_t keepalive_confirmed_until_ms(const struct pawl_keepalive *k);
/* Updates ready_ms after a new confirmation, and after each renewal. */
void keepalive_update(struct pawl_keepalive *k);
/* Starts a renewal if one is due. */
void keepalive_wake_renewer(struct pawl_keepalive *k);
/* Stops the renewals. text is as for job_set_status(). */
void keepalive_end(struct pawl_keepalive *k, enum pawl_status st,
                   const char *text);
/* Revokes the lease, unless that has begun. Returns true once it is GONE. */
bool keepalive_revoke(struct pawl_keepalive *k, uint64_t timeout_ms);

#endif
