/*
 * applier.h - the state machine: applies committed entries to keys, leases,
 * locks, users and members.
 *
 * Deterministic: the result depends only on the entries. The main thread
 * applies each index once, in the order of the log. The changes are collected
 * in a changeset, which the state thread writes to state.db together with its
 * applied index (statedb.h).
 */
#ifndef PAWL_APPLIER_H
#define PAWL_APPLIER_H

#include "command.pb-c.h"
#include "raft/raft.h"
#include "server/auth/auth.h"
#include "server/kv/kv.h"
#include "server/kv/txn.h"
#include "server/state/guard.h"
#include "server/state/lease.h"
#include "server/state/level.h"
#include "server/state/lock.h"
#include "server/state/revmeta.h"

struct applier;

/* A holder has lost its lock, because its lease expired or the lock was broken.
 * This is only for the log. The strings are from arena_printable(). */
struct lock_loss {
    struct lock_loss *next;
    const char *name;
    const char *owner;  /* empty if there is none, or if its value is cold */
    const char *reason; /* "broken by ..."; NULL: the lease has expired */
    int64_t token, lease, ttl_s;
    uint64_t renewed_ms; /* see lease_renewed_ms() */
};

/* The result of a command, for the request that waits for it. */
struct apply_result {
    /*
     * These fields are copied from the command, and identify the request.
     * request is 0 if no request waits.
     */
    uint64_t member, incarnation, request;
    enum status status;
    /* A more detailed error than status_text(), from the arena; or NULL. */
    const char *text;
    int64_t revision; /* the store's revision after this entry */
    /*
     * True if the command has a sequence number (an exactly-once write), and
     * status is the outcome of every attempt with that number.
     */
    bool is_recorded;
    /* An earlier entry has executed the command. This entry has changed
     * nothing, and replays the result and the revision of the earlier one. */
    bool is_replay;
    /* The command is a transaction that has executed its failure operations. */
    bool has_failed_comparison;
    /* The result follows with a later entry: this is the first of the two
     * entries of a joint consensus change. */
    bool half_done;
    bool is_expiry; /* the command revokes a lease whose TTL has passed */
    struct lock_loss *lost_locks; /* those of the last step, from the arena */
    bool permissions_changed;     /* may be set even if none have changed */
    size_t work;    /* work of the last step, in the units of task.h */
    unsigned level; /* the feature level (level.h) that the command needs */
    /*
     * If prev_kvs.rq is not NULL, put or delete_range is missing its previous
     * key-value pairs, because they are large, cold or old. The caller reads
     * them incrementally, with a struct kv_pin. rq is from the arena.
     */
    struct kv_read prev_kvs;
    /* The response, by the kind of the command. Its memory is from the arena.
     * The caller sets the headers. A duplicate request gets it from the column
     * `replay` of commandtable.h. */
    union {
        Etcdserverpb__PutResponse put;
        Etcdserverpb__DeleteRangeResponse delete_range;
        struct txn_result txn;
        struct {
            int64_t id, ttl;
            raft_index granted_index;
        } lease_grant;
        struct {
            bool acquired; /* the request holds the lock now */
            bool queued;   /* the request has a key in the queue, and waits */
            bool granted;  /* the lease is new */
            bool created;  /* the key is new */
            struct slice key;
            int64_t token, lease, ttl;
            struct slice holder;
            int64_t holder_token;
        } lock_acquire;
        struct {
            bool released;
        } lock_release;
        bool guard_changed;
        bool has_alarm; /* the alarm is active, or was until this entry */
        uint64_t login_revision; /* the auth_revision of the Login command */
    };
};

#define PEER_KEY_BYTES 32

/* A member, as in the replicated state. The applier owns the strings. */
struct member {
    uint64_t id;
    char *name; /* "" until the member has published its name */
    char **peer_urls;
    size_t n_peer_urls;
    char **client_urls; /* empty until the member has published them */
    size_t n_client_urls;
    bool is_learner;
    bool auto_promote; /* a learner that becomes a voter once caught up */
    uint64_t replaces; /* the member that its promotion removes, or 0 */
    /* SHA-256 of its public key (server/peers/key.h); zeros if unknown. */
    uint8_t peer_key[PEER_KEY_BYTES];
};

/* An alarm that a client has activated. member is only a label: an alarm
 * restricts the whole cluster (MNT3, MNT4). */
struct alarm {
    uint64_t member;
    Etcdserverpb__AlarmType type; /* NOSPACE or CORRUPT */
};

struct applier *applier_new(void);
void applier_free(struct applier *a);
/*
 * Set the member that runs this applier. A transaction's ranges and previous
 * pairs are read only by the member that sends the response; the replicated
 * state does not depend on these reads. Without this call, they are always
 * read.
 */
void applier_set_self(struct applier *a, uint64_t member, uint64_t incarnation);
/* Set the highest feature level that applier_step() applies. By default there
 * is no limit. */
void applier_limit_level(struct applier *a, unsigned level_max);

/* Counters of what this process has applied, for the metrics. They are not part
 * of the replicated state. */
struct applier_stats {
    uint64_t keys_put, keys_deleted;
    uint64_t leases_granted, leases_revoked;
    uint64_t leases_expired; /* these count as revoked, too */
};
struct applier_stats applier_stats(const struct applier *a);

struct kv *applier_kv(struct applier *a);
struct leases *applier_leases(struct applier *a);
const struct locks *applier_locks(const struct applier *a);
/* The listener stays with `a` in applier_swap(). */
void applier_listen_to_locks(struct applier *a, struct lock_listener listener);
const struct guards *applier_guards(const struct applier *a);
const struct auth *applier_auth(const struct applier *a);
const struct revmeta *applier_revmeta(const struct applier *a);
/* The uptime of the cluster (revmeta.h) at the last applied command. */
int64_t applier_uptime_s(const struct applier *a);
/* Check whether the user `who` may send this request now. See
 * access_check(). */
enum status applier_permits(const struct applier *a, struct auth_subject who,
                            const ProtobufCMessage *request);

/* Returns the index of the last applied entry. */
raft_index applier_index(const struct applier *a);

/* Returns the term of the last applied entry. */
raft_term applier_term(const struct applier *a);

/* Returns the checksum of the last applied entry. */
uint64_t applier_checksum(const struct applier *a);

/* Returns the feature level of the cluster: see level.h. */
unsigned applier_level(const struct applier *a);

/* The members, sorted by id. */
const struct member *applier_members(const struct applier *a, size_t *n);

/* The active alarms, sorted by member and then by type. The array is valid
 * until the next entry is applied. */
const struct alarm *applier_alarms(const struct applier *a, size_t *n);
bool applier_has_alarm(const struct applier *a, Etcdserverpb__AlarmType type);
/* Returns true for a put, a transaction with a put, a lease grant and a lock
 * request. A quota and the alarm NOSPACE reject these commands. */
bool command_adds_data(const Pawl__Command__V1__Command *c);
/* Returns false for the commands that are accepted even with a full disk,
 * because they free space or must not wait. */
bool command_uses_space(const Pawl__Command__V1__Command *c);
/* Returns the id of the lease that c grants if that lease does not exist yet,
 * or 0 if c grants none. */
int64_t command_lease_to_grant(const Pawl__Command__V1__Command *c);

/* Estimate what the command would cost now, beyond its own size: see
 * txn_cost(). */
size_t command_cost(const struct applier *a,
                    const Pawl__Command__V1__Command *c);

/* The members, and the ids of removed ones: see members.h. */
struct members;
const struct members *applier_member_set(const struct applier *a);

/*
 * A digest (running hash) of all changes so far. If two members have different
 * digests at the same applied index, their states have diverged. state.db has
 * the digest, so it survives a restart.
 */
uint64_t applier_digest(const struct applier *a);
/*
 * Returns false while an entry is partly applied, between two of its steps. The
 * index, the revision, the digest, the set of leases and a scan (scan.h) then
 * show the state before the entry. But kv_get(), lock queues and the keys of
 * leases show a part of the entry, so a response that depends on them must
 * wait. README.md names the few files that call this.
 */
bool applier_is_settled(const struct applier *a);
/* Returns true if compaction has nothing left to remove, in memory or in
 * state.db. */
bool applier_is_compacted(const struct applier *a);

/*
 * Apply one step of an entry of any type: about work_max units (task.h).
 * e->index must be applier_index() + 1. Returns false if more steps are needed;
 * pass the same e, arena and out to them. The size of the steps affects no
 * outcome. Until the next step, kv_changes() has the keys that this step
 * changed.
 *
 * After the last step, out has the result of a command. For other entries it is
 * zero, except for the revision. Its memory is from the caller's arena.
 *
 * In two cases the result is false and nothing has changed. If out->level is
 * above the limit of applier_limit_level(), this applier can never continue. If
 * kv_is_waiting() is true, the entry needs cold values (kv/cache.h); begin it
 * again, with any arena, after they were supplied.
 *
 * A status other than ST_OK means that nothing changed except the uptime, the
 * level and the slot of a session. The permission is checked first (access.h).
 * In addition to etcd's statuses, there are:
 *
 * ST_FENCED           the command's fence is not the holder's; text names the
 *                     holder's
 * ST_SHARED_LOCK_READ_ONLY
 *                     the fence is a shared holder's, and the command is not a
 *                     transaction that only reads
 * ST_GUARDED          it may write below a guarded prefix, and has no fence of
 *                     that prefix's lock; text names both
 * ST_INVALID_LOCK_NAME
 *                     LockAcquire without a name
 * ST_MISSING_LOCK_LEASE
 *                     LockAcquire without a lease id
 * ST_SESSION_ENDED, ST_SEQUENCE_TOO_OLD, ST_SEQUENCE_REUSED, ST_RESULT_LOST
 *                     for a command with a sequence: see session.c
 * ST_INVALID_LOCK_MODE
 *                     a campaign whose value begins like a mode
 * ST_LOCK_LEASE_IMMUTABLE, ST_LOCK_MODE_MISMATCH, ST_DUPLICATE_LOCK_KEY
 *                     it would break a rule of lock queues (lock.h)
 * ST_LOCK_LEASE_MISMATCH
 *                     LockAcquire whose key exists but is not a lock key
 * ST_COMMAND_NOT_APPLIED  text says why: the command does not parse, is of a
 * kind that its level does not have, publishes for a member that is unknown or
 * with another key than it had (F6), or is an expiry that the leader of another
 * term had seen (I1)
 *
 * If a request caused a configuration entry, the entry sets member, incarnation
 * and request as a command does.
 */
bool applier_step(struct applier *a, const struct raft_entry *e,
                  size_t work_max, struct arena *arena,
                  struct apply_result *out);
/* Apply a whole entry in one step. The entry must not need a cold value. */
void applier_apply(struct applier *a, const struct raft_entry *e,
                   struct arena *arena, struct apply_result *out);

/*
 * Inspect a committed entry that is not applied yet, to find which lease it may
 * revoke. Keepalives of other leases then need not wait for the entry. This
 * changes no replicated state. Pass the entry after applier_lookahead_index(),
 * which is at least applier_index().
 */
void applier_look_ahead(struct applier *a, const struct raft_entry *e);
raft_index applier_lookahead_index(const struct applier *a);
/* True if the lease exists, and it is certain that no entry up to index revokes
 * it. */
bool applier_keeps_lease(const struct applier *a, int64_t id, raft_index index);

/*
 * Free about n_max old values, and remove as many compacted changes: see
 * kv_release() and kv_trim(). Returns true if more can be done now. No outcome
 * depends on when this is called. It invalidates kv_changes().
 */
bool applier_work(struct applier *a, size_t n_max);

/*
 * The changes since the last call, or NULL if there are none, or if an entry is
 * in progress. The applied index alone is a change too: the log can be
 * compacted only up to the index in state.db. The caller owns the changeset:
 * pass it to the state thread, or call changeset_free().
 */
struct changeset *applier_take_changes(struct applier *a);

/* Returns true if applier_take_changes() would return a changeset. */
bool applier_has_changes(const struct applier *a);

/* Returns the size of the changes that wait to be taken. */
size_t applier_changes_bytes(const struct applier *a);

/* The memory for keys, leases, locks and revision metadata; it does not include
 * the changes that wait to be taken, or the cache of large values. */
size_t applier_memory_bytes(const struct applier *a);
/* The maximum disk space that is needed to delete all keys and leases. */
size_t applier_delete_bytes(const struct applier *a);
/* How much more than applier_changes_bytes() those changes may use in
 * state.db. */
size_t applier_extra_disk_bytes(const struct applier *a);
/* Report that state.db has everything up to index. Until then, old values are
 * kept in memory for reads. */
void applier_persisted(struct applier *a, raft_index index);

/* Assert the invariants of the applier, its indexes, its sessions and its lease
 * timer. It visits every key, so it is for tests and the simulator. */
void applier_check(const struct applier *a);

/* ---- loading at start: statedb_load() ------------------------------------ */

/*
 * Call the following functions in any order, unless noted. Then call
 * applier_load_change() for each change, and last applier_loaded(). A result of
 * false means that the stored row is invalid.
 */

/* Levels must be loaded in ascending order. */
bool applier_load_level(struct applier *a, unsigned level);
/* A lease is invalid if its id is 0 or a duplicate, or its TTL is too large. */
bool applier_load_lease(struct applier *a, int64_t id, int64_t ttl_s,
                        raft_index granted_index);
/* Load the recorded expiry time of a lease, or with id 0 the lease time
 * (lease.h). Call it after the leases are loaded. */
bool applier_load_lease_time(struct applier *a, int64_t id, int64_t ms);
/* Load a slot of a session. Call it after the leases are loaded. */
bool applier_load_slot(struct applier *a, const struct lease_slot *slot);
/* Records must be loaded in the order that auth_load() requires. */
bool applier_load_auth(struct applier *a, const struct auth_record *record);
/* An alarm is invalid if its type is unknown, or if it is a duplicate. */
bool applier_load_alarm(struct applier *a, struct alarm alarm);
/* A guard is invalid if guards_add() rejects it. */
bool applier_load_guard(struct applier *a, const struct guard *g);
void applier_load_member(struct applier *a, const struct member *m);
void applier_load_removed(struct applier *a, uint64_t id);
/* Revision metadata must be loaded in ascending order of revisions. The record
 * with revision 0 has the uptime. */
bool applier_load_revmeta(struct applier *a,
                          const struct revmeta_record *record);
/* As kv_load(). */
struct record *applier_load_change(struct applier *a,
                                   const struct kv_change *change);
/*
 * Finish loading the state at index. Returns false if the state is invalid: a
 * key is attached to a lease that does not exist, or a change, a revision
 * metadata record or the compacted revision is after revision.
 */
bool applier_loaded(struct applier *a, raft_index index, raft_term term,
                    uint64_t checksum, int64_t revision, uint64_t digest);

/*
 * Swap the states of `a` and `other`. This is how an installed snapshot
 * replaces the state while pointers to `a` stay valid. Pointers from
 * applier_kv() and similar functions belong to other afterwards. An entry in
 * progress also moves to other. The settings of applier_set_self() and
 * applier_limit_level() are not swapped.
 */
void applier_swap(struct applier *a, struct applier *other);

/*
 * Encode the member list that a RAFT_ENTRY_CONFIG carries in the field extra of
 * its raft_configuration. change is the change that caused the entry, or NULL.
 * The caller frees the result.
 */
uint8_t *members_encode(const struct member *members, size_t n,
                        const Pawl__Command__V1__MemberChange *change,
                        size_t *size);

#endif
