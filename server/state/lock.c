/*
 * lock.c - an index of the locks by name, and one of the keys of all queues.
 */
#include "server/state/lock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#include "proto/base/bytes.h"
#include "server/kv/index.h"

#define SUFFIX_BYTES 20 /* "/-", 16 digits and the terminating zero */

#define SORT_KEY_BYTES 24

/* A lock with at least one key. */
struct lock {
    struct index_item item; /* key: the name and a zero byte */
    uint64_t number;        /* unique in this process */
    uint32_t mode;          /* the mode of the holders */
    size_t n_keys, n_holders;
    const struct queued_key *first_waiter; /* NULL if no key waits */
    uint8_t name[];
};

/* A lock key in the queue of its lock: a holder or a waiter. */
struct queued_key {
    struct index_item item; /* its key is sort_key */
    /*
     * The sort key in the index: the number of the lock, the token and the
     * lease, each big-endian.
     */
    uint8_t sort_key[SORT_KEY_BYTES];
    const struct lock *lock;
    /* The links in locks.waiting. prev is NULL in a holder. */
    struct queued_key *prev, *next;
    /* As in struct lock_key (lock.h). */
    int64_t token, lease, since_s;
    uint32_t mode;
    size_t key_size;
    uint8_t key[];
};

struct locks {
    /* All struct lock by name, and all struct queued_key by sort_key. */
    struct index *locks, *keys;
    struct queued_key *waiting; /* the waiters of all locks, the oldest first */
    struct lock_listener listener;
    /* The last lock.number that was assigned. */
    uint64_t last_number;
    size_t n_holders; /* total over all locks */
    size_t key_bytes; /* total size of all lock keys */
};

/* ---- names --------------------------------------------------------------- */

enum status lock_check_name(struct slice name)
{
    return name.size > LOCK_NAME_BYTES_MAX ? ST_LOCK_NAME_TOO_LONG : ST_OK;
}

enum status lock_check_key(struct slice key, int64_t lease)
{
    struct slice name;

    return lock_is_key(key, lease, &name) ? lock_check_name(name) : ST_OK;
}

/* Print "/<lease in hex>", the end of a lock key. Returns its size. */
static size_t print_suffix(char suffix[SUFFIX_BYTES], int64_t lease)
{
    uint64_t size = lease < 0 ? 0 - (uint64_t)lease : (uint64_t)lease;

    return (size_t)snprintf(suffix, SUFFIX_BYTES, "/%s%llx",
                            lease < 0 ? "-" : "", (unsigned long long)size);
}

/* Returns a copy of a, followed by b. */
static struct slice join(struct slice a, struct slice b, struct arena *arena)
{
    uint8_t *both = arena_alloc(arena, a.size + b.size);

    if (a.size > 0) {
        memcpy(both, a.data, a.size);
    }
    if (b.size > 0) {
        memcpy(both + a.size, b.data, b.size);
    }
    return (struct slice){both, a.size + b.size};
}

struct slice lock_make_key(struct slice name, int64_t lease,
                           struct arena *arena)
{
    char suffix[SUFFIX_BYTES];
    size_t size = print_suffix(suffix, lease);

    return join(name, (struct slice){(uint8_t *)suffix, size}, arena);
}

void lock_keys_below(struct slice name, struct arena *arena, struct slice *from,
                     struct slice *to)
{
    *from = join(name, slice_of_text("/"), arena);
    *to = join(name, slice_of_text("0"), arena); /* '0' follows '/' */
}

bool lock_name_of_key(struct slice key, struct slice *name)
{
    size_t size = key.size;

    while (size > 0 && key.data[size - 1] != '/') {
        size--;
    }
    if (size == 0) {
        return false;
    }
    *name = (struct slice){key.data, size - 1};
    return true;
}

int64_t lock_lease_of_key(struct slice key)
{
    char digits[SUFFIX_BYTES] = "";
    struct slice name;

    if (lock_name_of_key(key, &name) && key.size - name.size < SUFFIX_BYTES) {
        memcpy(digits, key.data + name.size + 1, key.size - name.size - 1);
    }
    return strtoll(digits, nullptr, 16);
}

bool lock_is_key(struct slice key, int64_t lease, struct slice *name)
{
    char suffix[SUFFIX_BYTES];
    size_t size;

    if (lease == 0) {
        return false;
    }
    size = print_suffix(suffix, lease);
    if (key.size < size ||
        memcmp(key.data + key.size - size, suffix, size) != 0) {
        return false;
    }
    if (name != nullptr) {
        *name = (struct slice){key.data, key.size - size};
    }
    return true;
}

bool lock_lost_key(const struct kv_change *change, struct slice *name)
{
    return change->lease != change->previous_lease &&
           lock_is_key(change->key, change->previous_lease, name);
}

/* ---- modes --------------------------------------------------------------- */

/* Remove the mode from the beginning of *s. Returns the mode, or 0 if there is
 * no valid one. */
static uint32_t parse_mode(struct slice *s)
{
    uint32_t n = 0;

    if (slice_take_prefix(s, "exclusive")) {
        return LOCK_EXCLUSIVE;
    }
    if (slice_take_prefix(s, "shared")) {
        return LOCK_SHARED;
    }
    if (!slice_take_prefix(s, "permits=")) {
        return 0;
    }
    for (; s->size > 0 && s->data[0] >= '0' && s->data[0] <= '9'; s->size--) {
        n = 10 * n + (uint32_t)(*s->data++ - '0');
        if (n == 0 || n > LOCK_PERMITS_MAX) {
            return 0;
        }
    }
    return n;
}

struct lock_value lock_parse_value(struct slice value)
{
    struct slice rest = value;
    uint32_t mode =
        slice_take_prefix(&rest, LOCK_VALUE_PREFIX) ? parse_mode(&rest) : 0;

    if (mode != 0 && (rest.size == 0 || slice_take_prefix(&rest, "\n"))) {
        return (struct lock_value){.mode = mode, .owner = rest};
    }
    return (struct lock_value){
        .mode = LOCK_EXCLUSIVE, .owner = value, .is_campaign = value.size > 0};
}

struct slice lock_make_value(uint32_t mode, struct slice owner,
                             struct arena *arena)
{
    struct slice line;

    if (mode == LOCK_EXCLUSIVE && owner.size == 0) {
        return owner;
    }
    line = slice_of_text(
        mode == LOCK_EXCLUSIVE ? LOCK_VALUE_PREFIX "exclusive\n"
        : mode == LOCK_SHARED
            ? LOCK_VALUE_PREFIX "shared\n"
            : arena_printf(arena, LOCK_VALUE_PREFIX "permits=%u\n", mode));
    return join(line, owner, arena);
}

enum status lock_check_put(const struct kv *kv,
                           const Etcdserverpb__PutRequest *rq)
{
    struct slice key = slice_of(rq->key);
    struct kv_change pair;
    bool is_lock_key;

    if (!kv_get(kv, key, &pair)) {
        return lock_check_key(key, rq->lease);
    }
    is_lock_key = lock_is_key(key, pair.lease, nullptr);
    if (!rq->ignore_lease &&
        lock_is_key(key, rq->lease, nullptr) != is_lock_key) {
        return ST_LOCK_LEASE_IMMUTABLE;
    }
    if (is_lock_key && !rq->ignore_value &&
        lock_parse_value(slice_of(rq->value)).mode !=
            lock_parse_value(pair.value).mode) {
        return ST_LOCK_MODE_MISMATCH;
    }
    return ST_OK;
}

/* ---- the index ----------------------------------------------------------- */

struct locks *locks_new(void)
{
    struct locks *l = mem_alloc(1, sizeof(*l));

    l->locks = index_new();
    l->keys = index_new();
    return l;
}

void locks_free(struct locks *l)
{
    if (l != nullptr) {
        index_free(l->keys, free);
        index_free(l->locks, free);
        free(l);
    }
}

static struct slice name_of(const struct lock *lock)
{
    return (struct slice){lock->name, lock->item.key_size - 1};
}

/*
 * Returns the first lock whose name is >= from. The index allows no empty key,
 * so its keys are the names with a zero byte appended. That keeps their order.
 */
static struct lock *seek_lock(const struct locks *l, struct slice from)
{
    struct index_cursor cursor;
    struct lock *lock =
        (struct lock *)index_seek(l->locks, from, true, &cursor);

    if (lock != nullptr && slice_compare(name_of(lock), from) < 0) {
        /* This happens only if from ends with a zero byte. */
        lock = (struct lock *)index_next(&cursor);
    }
    return lock;
}

static struct lock *find_lock(const struct locks *l, struct slice name)
{
    struct lock *lock = seek_lock(l, name);

    return lock != nullptr && slice_equal(name_of(lock), name) ? lock : nullptr;
}

static struct slice make_sort_key(uint8_t sort_key[SORT_KEY_BYTES],
                                  uint64_t lock_number, int64_t token,
                                  int64_t lease)
{
    const uint64_t numbers[] = {lock_number, (uint64_t)token, (uint64_t)lease};

    for (size_t i = 0; i < SORT_KEY_BYTES; i++) {
        sort_key[i] = (uint8_t)(numbers[i / 8] >> (56 - 8 * (i % 8)));
    }
    return (struct slice){sort_key, SORT_KEY_BYTES};
}

/* Returns NULL if the item is not a key of this lock. */
static struct queued_key *queued_key_of(const struct lock *lock,
                                        struct index_item *item)
{
    struct queued_key *k = (struct queued_key *)item;

    return k != nullptr && k->lock == lock ? k : nullptr;
}

/* Returns the first key of the lock from (token, lease) on, or NULL. */
static struct queued_key *seek_key(const struct locks *l,
                                   const struct lock *lock, int64_t token,
                                   int64_t lease, struct index_cursor *cursor)
{
    uint8_t sort_key[SORT_KEY_BYTES];

    return queued_key_of(
        lock,
        index_seek(l->keys, make_sort_key(sort_key, lock->number, token, lease),
                   true, cursor));
}

static int64_t waiter_token(const struct lock *lock)
{
    return lock->first_waiter != nullptr ? lock->first_waiter->token
                                         : INT64_MAX;
}

/* Returns true if a key with this mode, directly after the holders, may hold
 * the lock too. */
static bool has_capacity(const struct lock *lock, uint32_t mode)
{
    return lock->n_holders == 0 ||
           (mode == lock->mode && lock->n_holders < mode);
}

static struct lock_key describe_key(const struct queued_key *k, bool holds)
{
    return (struct lock_key){
        .key = {k->key, k->key_size},
        .lock_number = k->lock->number,
        .token = k->token,
        .lease = k->lease,
        .mode = k->mode,
        .since_s = k->since_s,
        .holds = holds,
    };
}

static void notify(const struct locks *l, const struct lock_event *event)
{
    if (l->listener.on_event != nullptr) {
        l->listener.on_event(l->listener.context, event);
    }
}

static void notify_grant(const struct locks *l, const struct queued_key *k)
{
    notify(l, &(struct lock_event){.key = describe_key(k, true)});
}

/* Tells the listener that a lock key was deleted. */
static void notify_end(const struct locks *l, const struct queued_key *k,
                       const struct kv_change *deletion)
{
    struct lock_event event = {.key = describe_key(k, false),
                               .has_ended = true};
    struct slice value = deletion->replaced.value;
    /* Breaking a lock writes the reason to the key, in the same revision as the
     * delete. */
    bool may_be_break =
        deletion->replaced.mod_revision == deletion->mod_revision;

    if (may_be_break && slice_take_prefix(&value, LOCK_VALUE_PREFIX)) {
        event.reason = value;
    }
    notify(l, &event);
}

/* Remove k from the list of waiters, if it is in that list. */
static void stop_waiting(struct locks *l, struct queued_key *k)
{
    if (k->prev != nullptr) {
        DL_DELETE(l->waiting, k);
        k->prev = nullptr;
    }
}

/*
 * Grant the lock to the keys from (token, lease) on, as far as their modes
 * allow. All earlier keys must be holders. time_s is the time of the grant,
 * or 0 if it is unknown.
 */
static void admit(struct locks *l, struct lock *lock, int64_t token,
                  int64_t lease, int64_t time_s)
{
    struct index_cursor cursor;
    struct queued_key *k = seek_key(l, lock, token, lease, &cursor);
    /* Without a waiter, k is new, and the listener gets no event for it. */
    bool has_waited = lock->first_waiter != nullptr;

    while (k != nullptr && has_capacity(lock, k->mode)) {
        k->since_s = time_s != 0 ? time_s : k->since_s;
        lock->mode = k->mode;
        lock->n_holders++;
        l->n_holders++;
        stop_waiting(l, k);
        if (has_waited) {
            notify_grant(l, k);
        }
        k = queued_key_of(lock, index_next(&cursor));
    }
    lock->first_waiter = k;
    ASSERT(lock->n_holders > 0 && lock->n_holders <= lock->mode);
    ASSERT((k == nullptr) == (lock->n_holders == lock->n_keys));
}

/* Returns the lock with this name, and creates it if necessary. */
static struct lock *get_lock(struct locks *l, struct slice name)
{
    struct lock *lock = find_lock(l, name);

    if (lock == nullptr) {
        lock = mem_alloc(1, sizeof(*lock) + name.size + 1);
        memcpy(lock->name, name.data, name.size);
        lock->item = (struct index_item){lock->name, (uint32_t)name.size + 1,
                                         .live = true};
        lock->number = ++l->last_number;
        index_insert(l->locks, &lock->item);
    }
    return lock;
}

/* Add a key to the queue of its lock, and return the lock. The caller then
 * uses admit() to decide whether the key holds it. */
static struct lock *insert(struct locks *l, const struct kv_change *c,
                           struct slice name, int64_t time_s)
{
    struct lock *lock = get_lock(l, name);
    struct queued_key *k = mem_alloc(1, sizeof(*k) + c->key.size);

    (void)make_sort_key(k->sort_key, lock->number, c->create_revision,
                        c->lease);
    k->item = (struct index_item){k->sort_key, SORT_KEY_BYTES, .live = true};
    k->lock = lock;
    k->token = c->create_revision;
    k->lease = c->lease;
    k->since_s = time_s;
    k->mode = lock_parse_value(c->value).mode;
    k->key_size = c->key.size;
    memcpy(k->key, c->key.data, c->key.size);
    index_insert(l->keys, &k->item);
    DL_APPEND(l->waiting, k); /* until admit() makes it a holder */
    l->key_bytes += c->key.size;
    lock->n_keys++;
    return lock;
}

/* Add a new lock key, which is always the last one of its queue (rule 1). */
static void add(struct locks *l, const struct kv_change *c, struct slice name,
                int64_t time_s)
{
    struct lock *lock = insert(l, c, name, time_s);

    if (lock->first_waiter == nullptr) {
        admit(l, lock, c->create_revision, 0, time_s);
    }
}

/*
 * Remove a lock key, and grant the lock to the next waiters. Sort keys
 * (queued_key.sort_key) are compared, not tokens, because orphaned lock keys
 * that were restored from a backup of etcd may have the same token.
 */
static void drop(struct locks *l, const struct kv_change *c, struct slice name,
                 int64_t time_s)
{
    struct lock *lock = find_lock(l, name);
    uint8_t sort_key[SORT_KEY_BYTES];
    struct index_item *item;
    int64_t from, from_lease;

    ASSERT(lock != nullptr);
    item = index_find(l->keys, make_sort_key(sort_key, lock->number,
                                             c->replaced.create_revision,
                                             c->previous_lease));
    ASSERT(item != nullptr);
    from = waiter_token(lock);
    from_lease = lock->first_waiter != nullptr ? lock->first_waiter->lease : 0;
    if (lock->first_waiter == nullptr ||
        memcmp(sort_key, lock->first_waiter->sort_key, SORT_KEY_BYTES) < 0) {
        lock->n_holders--;
        l->n_holders--;
    }
    stop_waiting(l, queued_key_of(lock, item));
    notify_end(l, queued_key_of(lock, item), c);
    l->key_bytes -= c->key.size;
    index_remove(l->keys, item);
    free(item);
    if (--lock->n_keys > 0) {
        admit(l, lock, from, from_lease, time_s);
    } else {
        index_remove(l->locks, &lock->item);
        free(lock);
    }
}

void locks_update(struct locks *l, const struct kv_change *change,
                  int64_t time_s)
{
    struct slice name;

    if (lock_lost_key(change, &name)) {
        drop(l, change, name, time_s);
    }
    if (change->lease != change->previous_lease &&
        lock_is_key(change->key, change->lease, &name)) {
        add(l, change, name, time_s);
    }
}

/* The time of a loaded lock key is that of its last write, because the metadata
 * of its create revision may have been compacted. */
void locks_load(struct locks *l, const struct kv_change *pair,
                const struct revmeta *revmeta)
{
    struct slice name;

    if (lock_is_key(pair->key, pair->lease, &name)) {
        (void)insert(l, pair, name,
                     revmeta_find(revmeta, pair->mod_revision).time_s);
    }
}

static int compare_tokens(const struct queued_key *a,
                          const struct queued_key *b)
{
    return a->token < b->token ? -1 : a->token > b->token;
}

void locks_loaded(struct locks *l)
{
    struct index_cursor cursor;
    struct index_item *item =
        index_seek(l->locks, (struct slice){nullptr, 0}, true, &cursor);

    for (; item != nullptr; item = index_next(&cursor)) {
        admit(l, (struct lock *)item, 0, 0, 0);
    }
    DL_SORT(l->waiting, compare_tokens);
}

/* ---- queries ------------------------------------------------------------- */

/* Fill in *out. If lock is NULL, *out is zeroed and the result is false. */
static bool describe(const struct locks *l, const struct lock *lock,
                     struct lock_state *out)
{
    struct index_cursor cursor;
    const struct queued_key *k;

    if (lock == nullptr) {
        *out = (struct lock_state){};
        return false;
    }
    k = seek_key(l, lock, 0, 0, &cursor);
    *out = (struct lock_state){
        .held = true,
        .name = name_of(lock),
        .holder = {k->key, k->key_size},
        .token = k->token,
        .lease = k->lease,
        .mode = lock->mode,
        .holders = lock->n_holders,
        .queued = lock->n_keys,
        .waiter_token = waiter_token(lock),
    };
    return true;
}

void lock_inspect(const struct locks *l, struct slice name,
                  struct lock_state *out)
{
    (void)describe(l, find_lock(l, name), out);
}

bool locks_seek(const struct locks *l, struct slice from,
                struct lock_state *out)
{
    return describe(l, seek_lock(l, from), out);
}

bool lock_seek_key(const struct locks *l, struct slice name, int64_t from,
                   struct lock_key *out)
{
    const struct lock *lock = find_lock(l, name);
    struct index_cursor cursor;
    const struct queued_key *k =
        lock != nullptr ? seek_key(l, lock, from > 0 ? from : 0, 0, &cursor)
                        : nullptr;

    if (k != nullptr) {
        *out = describe_key(k, k->token < waiter_token(lock));
    }
    return k != nullptr;
}

bool locks_find_key(const struct locks *l, uint64_t lock_number, int64_t token,
                    int64_t lease, struct lock_key *out)
{
    uint8_t sort_key[SORT_KEY_BYTES];
    const struct queued_key *k = (struct queued_key *)index_find(
        l->keys, make_sort_key(sort_key, lock_number, token, lease));

    if (k != nullptr) {
        *out = describe_key(k, k->token < waiter_token(k->lock));
    }
    return k != nullptr;
}

bool lock_is_holder(const struct locks *l, struct slice key, int64_t token)
{
    struct lock_key k;
    struct slice name;

    return lock_name_of_key(key, &name) && lock_seek_key(l, name, token, &k) &&
           k.holds && k.token == token && slice_equal(k.key, key);
}

bool lock_has_capacity(const struct locks *l, struct slice name, uint32_t mode)
{
    const struct lock *lock = find_lock(l, name);

    return lock == nullptr ||
           (lock->first_waiter == nullptr && has_capacity(lock, mode));
}

size_t locks_held(const struct locks *l)
{
    return index_count(l->locks);
}

size_t locks_waiting(const struct locks *l)
{
    return index_count(l->keys) - l->n_holders;
}

int64_t locks_waiting_since_s(const struct locks *l)
{
    return l->waiting != nullptr ? l->waiting->since_s : 0;
}

size_t locks_memory_bytes(const struct locks *l)
{
    return index_memory_bytes(l->locks, sizeof(struct lock)) +
           index_memory_bytes(l->keys,
                              sizeof(struct queued_key) - SORT_KEY_BYTES) +
           l->key_bytes;
}

/* ---- the listener -------------------------------------------------------- */

void locks_listen(struct locks *l, struct lock_listener listener)
{
    l->listener = listener;
}

void locks_take_over(struct locks *l, struct locks *old)
{
    l->listener = old->listener;
    old->listener = (struct lock_listener){};
    if (l->listener.on_replaced != nullptr) {
        l->listener.on_replaced(l->listener.context);
    }
}
