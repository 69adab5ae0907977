/*
 * lease.h - leases: which exist, which keys are attached to them, and when they
 * expire.
 *
 * It has two parts. The replicated part (grant, revoke, attach, detach,
 * checkpoint) changes only when commands are applied, and is the same on every
 * member. The timer part (renew, expired) is used only by the leader. The
 * caller passes the monotonic time. The timer part changes no replicated state.
 * It only causes proposals: a revoke when a lease expires, and a checkpoint,
 * which is a log entry that records remaining TTLs for the next leader. Main
 * thread.
 */
#ifndef PAWL_LEASE_H
#define PAWL_LEASE_H

#include "proto/base/backup.h"
#include "proto/base/base.h"
#include "proto/base/status.h"

#define LEASE_TTL_MAX_S INT64_C(9000000000)

struct leases;

struct leases *leases_new(void);
void leases_free(struct leases *ls);

/* ---- the clients' shares of the lease limit ------------------------------ */

/*
 * Leases outlive connections, and every member holds all of them. So their
 * number is limited, and each client gets a share of the limit by the rule of
 * proto/base/budget.h. A member can attribute a lease to a client only if the
 * grant came through this member, after its start and its last installed
 * snapshot.
 *
 * A claim reserves capacity in the share of a client for the leases and session
 * slots that one proposed command may create. So requests that arrive together
 * cannot all use the same capacity. A lease or slot is attributed to a client
 * once, by the claim of the command that has created it.
 */
struct lease_claim;

/* Returns how many more leases this client may have. max is the limit for all
 * clients together. For user and peer, see budget_open_client(). */
size_t leases_available(struct leases *ls, size_t max, const char *user,
                        const char *peer);
/* Returns how many leases and slots count for this client, including claims. */
size_t leases_used_by(struct leases *ls, const char *user, const char *peer);
/* Reserve n leases or slots for this client, until lease_claim_free(). n must
 * not be 0. */
struct lease_claim *leases_claim(struct leases *ls, size_t n, const char *user,
                                 const char *peer);
/*
 * Attribute a lease (slot 0), or another slot of it, to the client of the
 * claim, whose command has created it. It has no effect if the lease or slot
 * does not exist or already has a client, or if claim is NULL.
 */
void lease_claim_assign(const struct lease_claim *claim, int64_t id,
                        int64_t slot);
void lease_claim_free(struct lease_claim *claim); /* accepts NULL */
/* Release the capacity of all open claims. They no longer refer to ls, but must
 * still be freed. */
void leases_cancel_claims(struct leases *ls);

/* ---- single-use leases --------------------------------------------------- */

/*
 * A put with a TTL grants a lease for that one key, and no client ever revokes
 * it. Such a lease is spent when its key has been replaced or deleted. Only the
 * member that has proposed the grant knows of this use, and only in memory; if
 * it forgets, the lease expires as any other does.
 */
void lease_claim_mark_single_use(const struct lease_claim *claim, int64_t id);
/*
 * Returns the id of a single-use lease that has had a key, and has had none for
 * LEASE_SPENT_MS; or 0. Each is returned once. The delay lets a program move a
 * key to another name together with its lease. now_ms also dates the keys that
 * are detached until the next call.
 */
#define LEASE_SPENT_MS 1000
int64_t leases_take_spent(struct leases *ls, uint64_t now_ms);

/* ---- permissions --------------------------------------------------------- */

/*
 * The cached result of access.c's last check of a user's permission for the
 * keys of a lease. It is not replicated, and is reset to zero when the lease
 * gains or loses a key.
 */
struct lease_access_cache {
    uint64_t user, auth_revision;
    enum lease_verdict {
        LEASE_UNDECIDED,
        LEASE_PERMITTED,
        LEASE_DENIED
    } read,
        write;
};
/* Returns the verdicts, which the caller may change, or NULL if the lease does
 * not exist. */
struct lease_access_cache *lease_access_cache(const struct leases *ls,
                                              int64_t id);

/* ---- replicated ---------------------------------------------------------- */

/*
 * Create a lease. index is that of the log entry that grants it. A ttl_s below
 * 1 counts as 1; the minimum TTL is enforced before the proposal. The errors,
 * in etcd's order, are ST_LEASE_NOT_FOUND (id 0), ST_LEASE_TTL_TOO_LARGE and
 * ST_LEASE_EXIST.
 */
enum status lease_grant(struct leases *ls, int64_t id, int64_t ttl_s,
                        uint64_t index);
/* Returns the index of the grant, or 0 if the lease does not exist. It
 * distinguishes leases that had the same id, which clients may choose. */
uint64_t lease_granted_index(const struct leases *ls, int64_t id);
/*
 * An orphaned lease was granted before a recovery, by the old cluster. Its
 * client may still rely on it, so it keeps its keys for its full TTL. But the
 * recovery may have lost the revoke of the lease, so the client can no longer
 * renew or use it. No entry of this cluster has granted it, so its index is
 * LEASE_ORPHANED.
 */
#define LEASE_ORPHANED 0
void lease_orphan(struct leases *ls, int64_t id); /* the lease must exist */
bool lease_is_orphaned(const struct leases *ls, int64_t id);
/* Remove a lease. The caller deletes its keys, and detaches them before the
 * same id is used again. */
enum status lease_revoke(struct leases *ls, int64_t id);
bool lease_exists(const struct leases *ls, int64_t id);

/* Returns the granted TTL, or 0 if the lease does not exist. */
int64_t lease_ttl_s(const struct leases *ls, int64_t id);

/*
 * A key is attached to at most one lease. Call these for each kv_change. id 0
 * is ignored. lease_attach() needs a lease that exists, and is idempotent.
 */
void lease_attach(struct leases *ls, int64_t id, struct slice key);
void lease_detach(struct leases *ls, int64_t id, struct slice key);
size_t lease_key_count(const struct leases *ls, int64_t id);
/*
 * The lease time is the number of milliseconds for which leases have aged so
 * far. Only checkpoints in the log advance it. It is paused while there is no
 * leader, and never goes back.
 */
void leases_set_time(struct leases *ls, uint64_t time_ms);
uint64_t leases_time(const struct leases *ls);
/*
 * Checkpoint the expiry time of a lease: end_ms, in the lease time. A new
 * leader lets it expire then; a lease that is not checkpointed gets its full
 * TTL. An end_ms of 0 means that the lease was renewed: its checkpointed expiry
 * time is cleared, and its full TTL starts again. Returns false if there is no
 * such lease.
 */
bool lease_checkpoint_expiry(struct leases *ls, int64_t id, uint64_t end_ms);

/* Returns the checkpointed expiry time of a lease, or 0 if it has none. */
uint64_t lease_checkpointed_expiry(const struct leases *ls, int64_t id);

size_t leases_count(const struct leases *ls);

/* The result includes the index of attached keys. */
size_t leases_memory_bytes(const struct leases *ls);

/* Returns the ids of all *n leases in ascending order. The caller frees the
 * array. */
int64_t *leases_ids(const struct leases *ls, size_t *n);
/*
 * Get up to n_max keys of a lease in byte order, or ids of leases, starting at
 * from. Both functions return how many they stored. A key is valid until it is
 * detached.
 */
size_t lease_keys_from(const struct leases *ls, int64_t id, struct slice from,
                       struct slice *keys, size_t n_max);
size_t leases_ids_from(const struct leases *ls, int64_t from, int64_t *ids,
                       size_t n_max);

/* ---- replicated: the slots of a session ---------------------------------- */

/*
 * A lease is also a session for exactly-once writes (session.c). The sequence
 * number of a write selects a slot, which keeps the outcome of its last write
 * until the lease expires or is revoked. A slot needs about as much memory as a
 * lease, so each slot except slot 0 counts as a lease in the shares.
 */
#define LEASE_SLOTS 64

/* The stored result of an exactly-once write, which a retry gets again. */
struct lease_slot {
    int64_t lease;
    int64_t slot; /* sequence % LEASE_SLOTS */
    int64_t sequence;
    /*
     * The hash of the request, to detect a sequence number that is reused for
     * another request.
     */
    uint64_t request_hash;
    enum status status;
    int64_t revision;     /* the store's revision after the write */
    struct slice outcome; /* a packed Outcome of command.proto */
};

/* Only the user that has granted a lease may use it as a session. */
struct lease_owner {
    uint64_t user; /* auth_user_id(); 0: none */
    /* The lease was granted by Session/Open, or with pawl-exact-ttl. */
    bool wanted_session;
};

void lease_set_owner(struct leases *ls, int64_t id, /* the lease must exist */
                     struct lease_owner owner);
/* All zero if there is no such lease. */
struct lease_owner lease_owner(const struct leases *ls, int64_t id);
/*
 * Returns true if another user has opened or used the lease as a session. Then
 * this user must not change the lease, unless it is root. Any other lease may
 * be shared, as in etcd.
 */
bool lease_is_session_of_another(const struct leases *ls, int64_t id,
                                 uint64_t user);

/* Bit i of the result is set if slot i is in use. It is 0 if the lease does not
 * exist. */
uint64_t lease_used_slots(const struct leases *ls, int64_t id);
/* Returns NULL if the slot is not in use. The result is valid until the slot is
 * set again, or the lease is revoked. */
const struct lease_slot *lease_find_slot(const struct leases *ls, int64_t id,
                                         int64_t slot);
/* Store a copy of s in its slot. is_stored means that state.db already has it.
 * Returns false if the lease does not exist. */
bool lease_set_slot(struct leases *ls, const struct lease_slot *s,
                    bool is_stored);
/* Returns a slot that is not in state.db yet, and marks it as stored. Returns
 * NULL if there is none. */
const struct lease_slot *leases_take_dirty_slot(struct leases *ls);

/* ---- timers: the leader's lease clock ------------------------------------ */

/* Returns etcd's minimum TTL: 1.5 election timeouts, rounded up (LEA2). Only a
 * grant with the metadata pawl-exact-ttl may get less. */
int64_t lease_usual_min_s(uint64_t election_ms);
/*
 * Start the lease clock. Call it when this member has become leader and has
 * applied all entries of earlier terms. Each lease gets its checkpointed
 * remaining TTL, or else its full TTL. It gets election_ms more (LEA9), unless
 * its TTL is below the usual minimum. Leases expire only between start and
 * stop. The TTL of a lease that is granted meanwhile starts with the next call
 * that takes the current time as an argument, because applying an entry reads
 * no clock.
 *
 * previous_leader_ms is how long the previous leader led. If leaders change
 * often, remaining TTLs are checkpointed early.
 */
void leases_start_clock(struct leases *ls, uint64_t now_ms,
                        uint64_t election_ms, uint64_t previous_leader_ms);
void leases_stop_clock(struct leases *ls);
/*
 * Handle a keepalive: the lease gets its full TTL from now on. Returns the
 * granted TTL in seconds; 0 if the lease does not exist, is orphaned, or has
 * expired and waits for its revoke (LEA5).
 *
 * It returns LEASE_RENEWS_LATER if the lease has a checkpointed expiry time,
 * which the next leader would obey. The next checkpoint clears it. Until that
 * is applied, lease_is_renewing() is true, and the lease does not expire. Call
 * lease_renew() again afterwards.
 */
#define LEASE_RENEWS_LATER INT64_C(-1)
int64_t lease_renew(struct leases *ls, int64_t id, uint64_t now_ms);
bool lease_is_renewing(const struct leases *ls, int64_t id);
/*
 * Returns true if the lease is renewing, and its checkpoint was proposed. Its
 * full TTL starts when the checkpoint is applied, on this leader or any later
 * one.
 */
bool lease_renewal_is_logged(const struct leases *ls, int64_t id);
/* Record that the committed entry at index may revoke the lease, if the lease
 * exists. lease_expected_revoke() returns the highest such index, or 0. */
void lease_expect_revoke(struct leases *ls, int64_t id, uint64_t index);
uint64_t lease_expected_revoke(const struct leases *ls, int64_t id);
/* Returns true if the clock runs, and the TTL of the lease has passed. It may
 * wait for its revoke. */
bool lease_has_expired(const struct leases *ls, int64_t id, uint64_t now_ms);
/* Returns the remaining seconds, rounded down; or -1 if the lease does not
 * exist or the clock is stopped. */
int64_t lease_remaining_s(const struct leases *ls, int64_t id, uint64_t now_ms);
/* Returns the time at which this leader last renewed the lease, or granted it.
 * Returns 0 if that is unknown, as it is after an election. */
uint64_t lease_renewed_ms(const struct leases *ls, int64_t id);
/*
 * When a lease expires. Leases expire in the order of ms, and then of number.
 * The lease must exist. If the clock is stopped, each lease has its full TTL
 * from now_ms on.
 */
struct lease_expiry {
    int64_t id;
    uint64_t ms;
    uint64_t number; /* rises with each grant and renewal */
};
struct lease_expiry lease_expiry(const struct leases *ls, int64_t id,
                                 uint64_t now_ms);
/*
 * Store the ids of up to max expired leases, and return how many. Each lease is
 * reported only once, because the caller proposes its revoke, and a second
 * revoke could remove a new lease with the same id. The list ends early when
 * its leases have keys_max keys together, or when the call has found many
 * leases whose keepalive is overdue, and queued them for leases_to_log().
 */
size_t leases_expired(struct leases *ls, uint64_t now_ms, int64_t *ids,
                      size_t max, size_t keys_max);
/*
 * Make leases_expired() report a lease again from due_ms on (0: immediately),
 * because its revoke will not be applied. It has no effect on a lease that was
 * not reported.
 */
void lease_expire_again(struct leases *ls, int64_t id, uint64_t due_ms);

/*
 * Get up to n_max leases for the next checkpoint: renewals of leases with a
 * checkpointed expiry time, for which remaining_ms is 0, and leases whose
 * keepalive is overdue, which leases_expired() finds. Returns how many. A lease
 * is returned again until lease_mark_logged() is called for it.
 */
size_t leases_to_log(const struct leases *ls, uint64_t now_ms, int64_t *ids,
                     uint64_t *remaining_ms, size_t n_max);
void lease_mark_logged(struct leases *ls, int64_t id);
/* True if a renewal waits for a checkpoint. */
bool leases_have_renewals(const struct leases *ls);
/* The lease time as of now. */
uint64_t leases_time_now(const struct leases *ls, uint64_t now_ms);
/*
 * Returns true if the lease time in the log is so far behind that a checkpoint
 * is needed only to advance it. Otherwise a new leader would give leases with a
 * checkpointed expiry time too much time.
 */
bool leases_time_is_old(const struct leases *ls, uint64_t now_ms);

/* Assert the invariants of the timer, in O(n). For tests. */
void leases_check_timer(const struct leases *ls);

#endif
