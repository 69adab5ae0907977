/*
 * admit.h - admission control: the checks that a client's command must pass
 * before it is proposed. They cover quotas, the fencing token, the sequence
 * number, and the client's share of the lease limit and of the memory budget
 * (proto/base/budget.h). Main thread.
 *
 * Each admit_ function is a list of these checks. If one fails, the function
 * ends the call with that error, reserves nothing, and returns false. Otherwise
 * cmd has the user, fencing token and sequence number of the call, which live
 * in its arena.
 */
#ifndef PAWL_ADMIT_H
#define PAWL_ADMIT_H

#include "server/request/service.h"

/*
 * What an admitted command reserves of its client's shares, until its outcome
 * is known. The struct is all zero until the command is admitted.
 */
struct admission {
    /* Capacity in the share of leases: for a lease that the command may grant,
     * and for a new slot of its session. NULL if it needs neither. */
    struct lease_claim *claim;
    int64_t lease;         /* the id of the lease to grant, or 0 */
    bool is_acquire;       /* the lease is granted only if it does not exist */
    bool is_single_use;    /* the lease is for one put (server/state/lease.h) */
    int64_t session, slot; /* the slot is 0 if no new one is needed */
    struct budget *writer; /* the pending writes of the connection, or NULL */
    size_t bytes;          /* bytes counted in writer */
};

bool admit_write(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                 struct admission *a);
/*
 * The checks for a LockAcquire. The argument bytes is how much of the
 * connection's memory its waiter needs. The waiter counts them itself, because
 * it outlives the proposal. A request with a sequence number is rejected.
 */
bool admit_lock_acquire(struct rpc_call *c, Pawl__Command__V1__Command *cmd,
                        size_t bytes, struct admission *a);
bool admit_member_change(struct rpc_call *c, struct admission *a);

/* Ends the reservation; a second call does nothing. The lease and the slot that
 * the command has created count for its client from now on. result is NULL if
 * the command was not applied, or if its result is unknown. */
void admission_end(struct admission *a, const struct apply_result *result);

#endif
