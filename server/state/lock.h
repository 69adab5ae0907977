/*
 * lock.h - locks as keys. The lock NAME is a queue of entries: the keys
 * NAME/<lease id in hex> that are attached to that very lease. The entry with
 * the lowest create_revision holds the lock, and that create_revision is the
 * fencing token (DESIGN: locks).
 *
 * No other key counts, so "db/size" and the lock "db/backup" have nothing to do
 * with the lock "db". etcd's mutexes create the same entries, so theirs exclude
 * ours.
 *
 * Tokens rise, and a holder stays one until its key is deleted, because every
 * command obeys two rules:
 *
 * 1. A key is an entry from its creation to its deletion, or never.
 * 2. A revision creates at most one entry of a lock.
 *
 * Nothing is stored beside the keys. struct locks is an index of the entries,
 * built from the changes of the store as the keys of a lease are: finding a
 * holder takes O(log n), whatever other keys there are below the name. Belongs
 * to the main thread.
 */
#ifndef PAWL_LOCK_H
#define PAWL_LOCK_H

#include "server/kv/kv.h"

/* NAME/<lease in lower-case hex, no padding, negative as -ff> (LCK1). */
struct slice lock_key(struct slice name, int64_t lease, struct arena *arena);
/* [*from, *to): all keys below NAME/, entries or not. From the arena. */
void lock_keys_below(struct slice name, struct arena *arena, struct slice *from,
                     struct slice *to);
/* The lock that such a key belongs to, if it is an entry: what comes before the
 * last '/'. False if there is none. */
bool lock_name_of_key(struct slice key, struct slice *name);
/* The lease that such a key is attached to, if it is an entry. Else any id. */
int64_t lock_lease_of_key(struct slice key);
/* Is a key that is attached to this lease (0: none) an entry? *name, if not
 * NULL, gets the lock's name: a part of key. */
bool lock_is_entry(struct slice key, int64_t lease, struct slice *name);
/* Rule 1: false if the put would turn a key of kv into an entry, or an entry
 * into another key. */
bool lock_put_keeps_queue(const struct kv *kv,
                          const Etcdserverpb__PutRequest *rq);
/* True if this change removed an entry from a lock queue. *name: the lock. */
bool lock_lost_entry(const struct kv_change *change, struct slice *name);

struct locks;

struct locks *locks_new(void);
void locks_free(struct locks *l); /* NULL is fine */
/* A change of the store, in order; or at start, each live pair. Keys that are
 * no entries are skipped. */
void locks_update(struct locks *l, const struct kv_change *change);

struct lock_state {
    bool held;
    struct slice holder; /* key; good until the next write */
    int64_t token;       /* the holder's create_revision */
    int64_t lease;       /* the holder's */
    size_t queued;       /* entries, the holder's included */
};
void lock_inspect(const struct locks *l, struct slice name,
                  struct lock_state *out);
/* The key of the index's first entry, good until the next write; false: none.
 */
bool locks_first_key(const struct locks *l, struct slice *key);
/* Locks with a holder; entries that wait. */
size_t locks_held(const struct locks *l);
size_t locks_waiting(const struct locks *l);
size_t locks_memory_bytes(const struct locks *l);
/* Whether (key, token) holds its lock now: the guard of fenced writes. */
bool lock_is_holder(const struct locks *l, struct slice key, int64_t token);

#endif
