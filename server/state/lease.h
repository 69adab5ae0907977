/*
 * lease.h - leases: which exist, which keys are attached to them, and when they
 * expire.
 *
 * It has two parts. The replicated part (grant, revoke, attach, detach, record)
 * changes only when commands are applied, and is the same on every member. The
 * timed part (renew, expired) is used only by the leader. The caller passes the
 * monotonic time. An expiry only causes the proposal of a revoke, and what a
 * new leader has to know of remaining TTLs that of a checkpoint. Main thread.
 */
#ifndef PAWL_LEASE_H
#define PAWL_LEASE_H

#include "proto/base/base.h"
#include "proto/base/status.h"

#define LEASE_TTL_MAX_S INT64_C(9000000000)

struct leases;

struct leases *leases_new(void);
void leases_free(struct leases *ls);

/* ---- shares -------------------------------------------------------------- */

/*
 * Leases outlive connections, and every member holds all of them. Their number
 * is divided among the clients by the rule of proto/base/budget.h. A member
 * knows the client only of those that it has granted since its start or its
 * last snapshot.
 *
 * A claim keeps room in the share of a client for the leases and slots that one
 * proposed command may create. So requests that arrive together cannot all use
 * the same room. A lease or slot gets its client once, from the claim of the
 * command that has created it.
 */
struct lease_claim;

/* How many more may this client have? max: of all leases. user and peer: see
 * budget_open_client(). */
size_t leases_room(struct leases *ls, size_t max, const char *user,
                   const char *peer);
/* How many leases, slots and claimed ones count for this client. */
size_t leases_used_by(struct leases *ls, const char *user, const char *peer);
/* Count n more for this client until lease_claim_free(). n is not 0. */
struct lease_claim *leases_claim(struct leases *ls, size_t n, const char *user,
                                 const char *peer);
/* The command has created this lease (slot 0), or this other slot of it. No
 * effect if it does not exist or has a client, or if the claim is NULL. */
void lease_claim_assign(const struct lease_claim *claim, int64_t id,
                        int64_t slot);
void lease_claim_free(struct lease_claim *claim); /* NULL is fine */
/* The open claims count nothing any more, and no longer refer to ls. */
void leases_cancel_claims(struct leases *ls);

/* ---- permissions --------------------------------------------------------- */

/*
 * What access.c has last found out about a user and the keys of a lease. It is
 * not replicated, and is reset to zero when the lease gains or loses a key.
 */
struct lease_verdicts {
    uint64_t user, auth_revision;
    enum lease_verdict {
        LEASE_UNDECIDED,
        LEASE_PERMITTED,
        LEASE_DENIED
    } read,
        write;
};
/* The caller may change them. NULL: there is no such lease. */
struct lease_verdicts *lease_verdicts(const struct leases *ls, int64_t id);

/* ---- replicated ---------------------------------------------------------- */

/*
 * ttl_s below 1 counts as 1; the minimum TTL is applied before the proposal.
 * index: of the log entry that grants it.
 * Errors in etcd's order: ST_LEASE_NOT_FOUND (id 0), ST_LEASE_TTL_TOO_LARGE,
 * ST_LEASE_EXIST.
 */
enum status lease_grant(struct leases *ls, int64_t id, int64_t ttl_s,
                        uint64_t index);
/* That index; 0: no such lease. It tells apart leases that had the same id,
 * which clients may choose. */
uint64_t lease_granted_index(const struct leases *ls, int64_t id);
/*
 * An orphaned lease was granted before a recovery, by the old cluster. Its
 * client may still count on it, so it keeps its keys for its full TTL. But the
 * recovery may have lost its end, so the client can no longer renew or use it.
 * No entry of this cluster has granted it, so its index is LEASE_ORPHANED.
 */
#define LEASE_ORPHANED 0
void lease_orphan(struct leases *ls, int64_t id); /* it must exist */
bool lease_is_orphaned(const struct leases *ls, int64_t id);
/* Remove a lease. The caller deletes its keys, and detaches them before the
 * same id is used again. */
enum status lease_revoke(struct leases *ls, int64_t id);
bool lease_exists(const struct leases *ls, int64_t id);
int64_t lease_ttl_s(const struct leases *ls, int64_t id); /* granted; 0: none */
/*
 * A key is attached to at most one lease. Call these for each kv_change. id 0
 * is ignored. lease_attach() needs a lease that exists, and is idempotent.
 */
void lease_attach(struct leases *ls, int64_t id, struct slice key);
void lease_detach(struct leases *ls, int64_t id, struct slice key);
size_t lease_key_count(const struct leases *ls, int64_t id);
/*
 * The lease time: for how many ms leases have aged so far. Only checkpoints in
 * the log advance it. It stands still while there is no leader, and never goes
 * back.
 */
void leases_set_time(struct leases *ls, uint64_t time_ms);
uint64_t leases_time(const struct leases *ls);
/*
 * Record that a lease ends at end_ms of the lease time. A new leader lets it
 * expire then; a lease without a record gets its full TTL. end_ms 0: it was
 * renewed, so its record is removed, and its full TTL starts again. False if
 * there is no such lease.
 */
bool lease_record_end(struct leases *ls, int64_t id, uint64_t end_ms);
uint64_t lease_recorded_end(const struct leases *ls, int64_t id); /* 0: none */
size_t leases_count(const struct leases *ls);
size_t leases_memory_bytes(const struct leases *ls); /* with attached keys */
/* Ids, ascending; an array of *n from malloc. */
int64_t *leases_ids(const struct leases *ls, size_t *n);
/*
 * The same in parts, for lists that are long: up to n_max keys at or after from
 * (empty: all), or ids. Returns how many.
 */
size_t lease_keys_from(const struct leases *ls, int64_t id, struct slice from,
                       struct slice *keys, size_t n_max);
size_t leases_ids_from(const struct leases *ls, int64_t from, int64_t *ids,
                       size_t n_max);

/* ---- replicated: the slots of a session ---------------------------------- */

/*
 * A lease is also a session for exactly-once writes (session.c). The sequence
 * of a write chooses a slot, which keeps the outcome of its last write until
 * the lease ends. A slot needs about as much memory as a lease, so each one
 * but slot 0 counts as a lease in the shares.
 */
#define LEASE_SLOTS 64

struct lease_slot {
    int64_t lease;
    int64_t slot; /* sequence % LEASE_SLOTS */
    int64_t sequence;
    uint64_t request_hash;
    enum status status;
    int64_t revision;     /* of the store after the write */
    struct slice outcome; /* a packed Outcome of command.proto */
};

/* Only the user that has granted a lease may use it as a session. */
struct lease_owner {
    uint64_t user;       /* auth_user_id(); 0: none */
    bool wanted_session; /* it was granted by Session/Open */
};

void lease_set_owner(struct leases *ls, int64_t id, /* it must exist */
                     struct lease_owner owner);
/* All zero if there is no such lease. */
struct lease_owner lease_owner(const struct leases *ls, int64_t id);
/* Has another user opened or used it as a session? Then this user must not
 * change it, unless it is root. Any other lease may be shared, as in etcd. */
bool lease_is_session_of_another(const struct leases *ls, int64_t id,
                                 uint64_t user);

/* Bit i is set if slot i is in use. 0: none is, or there is no such lease. */
uint64_t lease_used_slots(const struct leases *ls, int64_t id);
/* NULL: it is not in use. Good until it is set, or the lease ends. */
const struct lease_slot *lease_find_slot(const struct leases *ls, int64_t id,
                                         int64_t slot);
/* s is copied. is_stored: state.db has it. False: there is no such lease. */
bool lease_set_slot(struct leases *ls, const struct lease_slot *s,
                    bool is_stored);
/* A slot that state.db lacks; from now on it counts as stored. NULL: none. */
const struct lease_slot *leases_take_unstored_slot(struct leases *ls);

/* ---- timed: the leader's clock ------------------------------------------- */

/*
 * This member became leader, and has applied all entries of earlier terms: the
 * leases age from now on. Each has the remaining TTL that is recorded, else its
 * full TTL, and extra_ms in addition (LEA9). Leases expire only between start
 * and stop. The TTL of a lease that is granted meanwhile starts with the next
 * timed call, because applying an entry reads no clock.
 *
 * previous_ms: how long the previous leader led. If leaders change often,
 * remaining TTLs are recorded early.
 */
void leases_start_clock(struct leases *ls, uint64_t now_ms, uint64_t extra_ms,
                        uint64_t previous_ms);
void leases_stop_clock(struct leases *ls);
/*
 * Keepalive: the full TTL from now. Returns the granted TTL in seconds; 0 if
 * the lease does not exist, is orphaned, or has expired and waits for its
 * revoke (LEA5).
 *
 * LEASE_RENEWS_LATER: the log has a record of its end, which the next leader
 * would obey. The next checkpoint removes the record; until it is applied,
 * lease_is_renewing() is true, and the lease does not expire. Then call it
 * again.
 */
#define LEASE_RENEWS_LATER INT64_C(-1)
int64_t lease_renew(struct leases *ls, int64_t id, uint64_t now_ms);
bool lease_is_renewing(const struct leases *ls, int64_t id);
/* True if it is renewing, and its checkpoint was proposed. Its full TTL starts
 * when that is applied, here or at any later leader. */
bool lease_renewal_is_logged(const struct leases *ls, int64_t id);
/* The committed entry at index may end the lease. No effect if there is no such
 * lease. The second function returns the newest such index, or 0. */
void lease_expect_revoke(struct leases *ls, int64_t id, uint64_t index);
uint64_t lease_expected_revoke(const struct leases *ls, int64_t id);
/* Whole seconds left, rounded down; -1: no such lease or clock stopped. */
int64_t lease_remaining_s(const struct leases *ls, int64_t id, uint64_t now_ms);
/* For the order of expiry: by ms, then by number. The lease must exist. If the
 * clock is stopped, each lease has its full TTL from now_ms on. */
struct lease_expiry {
    int64_t id;
    uint64_t ms;
    uint64_t number; /* rises with each grant and renewal */
};
struct lease_expiry lease_expiry(const struct leases *ls, int64_t id,
                                 uint64_t now_ms);
/*
 * Up to max ids of expired leases. Each is returned once, because its revoke is
 * proposed then; a second revoke could end a new lease with the same id. The
 * list ends early when the leases have keys_max keys together, or when much was
 * found for leases_to_log(). Returns the number.
 */
size_t leases_expired(struct leases *ls, uint64_t now_ms, int64_t *ids,
                      size_t max, size_t keys_max);
/* The proposed revoke will not be applied: return the lease again from due_ms
 * on; 0: at once. No effect on a lease that leases_expired() has not returned.
 */
void lease_expire_again(struct leases *ls, int64_t id, uint64_t due_ms);

/*
 * What the log should have next: renewals of leases with a recorded end, and
 * the remaining TTLs of leases that nobody seems to renew. Up to n_max ids;
 * remaining_ms is 0 for a renewal. leases_expired() finds the latter. They are
 * returned again until lease_mark_logged() is called for them.
 */
size_t leases_to_log(const struct leases *ls, uint64_t now_ms, int64_t *ids,
                     uint64_t *remaining_ms, size_t n_max);
void lease_mark_logged(struct leases *ls, int64_t id);
/* True if a renewal waits for a checkpoint. */
bool leases_have_renewals(const struct leases *ls);
/* The lease time as of now. */
uint64_t leases_time_now(const struct leases *ls, uint64_t now_ms);
/* True if recorded ends have become so inexact that a checkpoint is needed for
 * the lease time alone. */
bool leases_time_is_old(const struct leases *ls, uint64_t now_ms);

/* Assert the invariants of the timer, in O(n). For tests. */
void leases_check_timer(const struct leases *ls);

#endif
