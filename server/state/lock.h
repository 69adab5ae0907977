/*
 * lock.h - locks as keys. The lock NAME is a queue of *lock keys*: the keys
 * NAME/<lease id in hex> that are attached to that same lease, in the order of
 * their create_revision. That revision is the key's fencing token.
 *
 * The value of a lock key begins with its mode: exclusive, N permits, or
 * shared. A key holds the lock if all older keys of its queue have the same
 * mode, and there are fewer of them than its limit. So the holders are the
 * front of the queue.
 *
 * No other key counts, so "db/size" and the lock "db/backup" have nothing to do
 * with the lock "db". etcd's mutexes create the same keys, so they and
 * pawl's locks exclude each other.
 *
 * Tokens rise, and a holder keeps the lock until its key is deleted, because
 * every command obeys two rules:
 *
 * 1. A key is a lock key with one mode for its whole life, or it never is one.
 * 2. A revision creates at most one key in each queue.
 *
 * Nothing is stored in addition to the keys. struct locks is an index of the
 * lock keys, built from the changes of the store in the same way as the key
 * sets of leases: finding a holder takes O(log n), whatever other keys there
 * are below the name. Main thread.
 */
#ifndef PAWL_LOCK_H
#define PAWL_LOCK_H

#include "server/kv/kv.h"
#include "server/state/revmeta.h"

/*
 * The longest name of a lock. The message of ST_LOCK_NAME_TOO_LONG repeats this
 * number.
 */
#define LOCK_NAME_BYTES_MAX 4096

/* Returns ST_LOCK_NAME_TOO_LONG or ST_OK. */
enum status lock_check_name(struct slice name);
/* If a key with this lease is a lock key, check the name of its lock. */
enum status lock_check_key(struct slice key, int64_t lease);
/* NAME/<lease in lower-case hex, no padding, negative as -ff> (LCK1). */
struct slice lock_make_key(struct slice name, int64_t lease,
                           struct arena *arena);
/* Set [*from, *to) to the range of all keys below NAME/, whether they are
 * lock keys or not. Both are from the arena. */
void lock_keys_below(struct slice name, struct arena *arena, struct slice *from,
                     struct slice *to);
/* Get the name of the lock from a lock key: the part before the last
 * '/'. Returns false if the key has no '/'. */
bool lock_name_of_key(struct slice key, struct slice *name);
/* Returns the lease id in a lock key; for other keys, an arbitrary value. */
int64_t lock_lease_of_key(struct slice key);
/*
 * Returns true if a key that is attached to this lease (0: none) is a lock key.
 * Then *name, unless name is NULL, gets the name of the lock, which points into
 * key.
 */
bool lock_is_key(struct slice key, int64_t lease, struct slice *name);
/* True if this change removed a key from a lock queue. Then *name is the
 * name of the lock. */
bool lock_lost_key(const struct kv_change *change, struct slice *name);

/* ---- modes --------------------------------------------------------------- */

/* A mode is represented by its limit on the number of holders. The numbers
 * between LOCK_EXCLUSIVE and LOCK_SHARED are counts of permits. */
#define LOCK_EXCLUSIVE 1U
#define LOCK_SHARED UINT32_MAX
#define LOCK_PERMITS_MAX 1000000

/*
 * A value with this prefix contains a mode, or the reason why the lock was
 * broken.
 */
#define LOCK_VALUE_PREFIX "pawl-lock: "

/*
 * The value of a lock key: a mode line ("pawl-lock: exclusive",
 * "pawl-lock: permits=N" or "pawl-lock: shared"), and then the owner. Any other
 * value means exclusive, which includes the values that etcd's clients write.
 */
struct lock_value {
    uint32_t mode;
    struct slice owner; /* a part of the value */
    /* The value is not empty and has no mode line. Only a candidate of an
     * election writes such a value. */
    bool is_campaign;
};
struct lock_value lock_parse_value(struct slice value);
/* Build the value of a lock key in the arena. It is empty for an exclusive lock
 * without an owner. */
struct slice lock_make_value(uint32_t mode, struct slice owner,
                             struct arena *arena);

/*
 * Check that a put into kv obeys rule 1 above.
 *
 * ST_LOCK_LEASE_IMMUTABLE
 *                    it would turn an ordinary key into a lock key, or a lock
 *                    key into an ordinary one
 * ST_LOCK_MODE_MISMATCH
 *                    it would change the mode of a lock key
 * ST_LOCK_NAME_TOO_LONG
 */
enum status lock_check_put(const struct kv *kv,
                           const Etcdserverpb__PutRequest *rq);

/* ---- the index ----------------------------------------------------------- */

struct locks;

struct locks *locks_new(void);
void locks_free(struct locks *l); /* accepts NULL */
/*
 * Update the queues for one change of the store; changes must come in order.
 * Keys that are not lock keys are ignored. time_s is the time of the change,
 * for since_s.
 */
void locks_update(struct locks *l, const struct kv_change *change,
                  int64_t time_s);
/* At start, call this for each live key-value pair in any order, and then call
 * locks_loaded(). */
void locks_load(struct locks *l, const struct kv_change *pair,
                const struct revmeta *revmeta);
void locks_loaded(struct locks *l);

/* The slices of these two structs are valid until the next write. */
struct lock_state {
    bool held;
    struct slice name;
    struct slice holder; /* the oldest lock key */
    int64_t token;       /* create_revision of that key */
    int64_t lease;       /* lease of that key */
    uint32_t mode;       /* the mode that all holders have */
    size_t holders;
    size_t queued;        /* lock keys, the holders included */
    int64_t waiter_token; /* token of the first waiter; INT64_MAX: none */
};

struct lock_key {
    struct slice key;
    uint64_t lock_number; /* identifies its queue in this struct locks */
    /*
     * The fencing token, which is the key's create_revision, and the key's
     * lease.
     */
    int64_t token, lease;
    uint32_t mode;
    /* True for a holder, false for a waiter. */
    bool holds;
    /*
     * When the key began to hold the lock, or to wait, as time_s in struct
     * revmeta_record. The time of a grant is not stored: for a key that was
     * loaded as a holder, this is when it was last written. So the value may
     * differ between members.
     */
    int64_t since_s;
};

/* Get the state of a lock. It is all zero if the lock is free. */
void lock_inspect(const struct locks *l, struct slice name,
                  struct lock_state *out);
/* Get the first lock whose name is >= from. Returns false if there is none. */
bool locks_seek(const struct locks *l, struct slice from,
                struct lock_state *out);
/* Get the first key of a lock whose token is >= from. Returns false if there
 * is none. */
bool lock_seek_key(const struct locks *l, struct slice name, int64_t from,
                   struct lock_key *out);
/* Get a lock key that was returned before. Returns false if it was deleted. */
bool locks_find_key(const struct locks *l, uint64_t lock_number, int64_t token,
                    int64_t lease, struct lock_key *out);
/* Whether (key, token) holds its lock now: the check of fenced writes. */
bool lock_is_holder(const struct locks *l, struct slice key, int64_t token);
/* Whether a new key with this mode would hold the lock immediately. */
bool lock_has_capacity(const struct locks *l, struct slice name, uint32_t mode);
/* The number of locks that have a holder, and the number of waiters. */
size_t locks_held(const struct locks *l);
size_t locks_waiting(const struct locks *l);
/* The since_s of the key that has waited longest; 0 if none waits. */
int64_t locks_waiting_since_s(const struct locks *l);
size_t locks_memory_bytes(const struct locks *l);

/* ---- the listener -------------------------------------------------------- */

/* A lock key was deleted, or has acquired its lock after waiting. */
struct lock_event {
    struct lock_key key;
    /* True if the key was deleted, false if it has acquired the lock. */
    bool has_ended;
    /* If the lock was broken: "broken by ..."; else empty. */
    struct slice reason;
};

/* Both functions run in the middle of a change, so they must not use the locks
 * or change any state of the applier. */
struct lock_listener {
    void (*on_event)(void *context, const struct lock_event *e);
    void (*on_replaced)(void *context); /* any event may have been missed */
    void *context;
};

/* Set the only listener. All zero means none. */
void locks_listen(struct locks *l, struct lock_listener listener);
/* l replaces old: move the listener to l, and call its on_replaced(). */
void locks_take_over(struct locks *l, struct locks *old);

#endif
