/*
 * lock.c - the queues of all locks in one index, ordered by name and within a
 * name by create_revision.
 */
#include "server/state/lock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/kv/index.h"

#define SUFFIX_BYTES 20 /* "/-" and 16 digits, with the end of the string */

/*
 * An entry of a queue. Its place in the index is
 *
 *     size of the name | name | create_revision | key
 *
 * with both numbers big-endian. The size keeps the queues of "a" and "ab"
 * apart.
 */
struct entry {
    struct index_item item;
    struct slice key; /* within place */
    int64_t create_revision, lease;
    uint8_t place[];
};

struct locks {
    struct index *entries;
    size_t n_held; /* locks with an entry */
};

/* ---- names --------------------------------------------------------------- */

/* "/<lease>" as it ends an entry's key. Returns its size. */
static size_t print_suffix(char suffix[SUFFIX_BYTES], int64_t lease)
{
    uint64_t size = lease < 0 ? 0 - (uint64_t)lease : (uint64_t)lease;

    return (size_t)snprintf(suffix, SUFFIX_BYTES, "/%s%llx",
                            lease < 0 ? "-" : "", (unsigned long long)size);
}

struct slice lock_key(struct slice name, int64_t lease, struct arena *arena)
{
    char suffix[SUFFIX_BYTES];
    size_t size = print_suffix(suffix, lease);
    uint8_t *key = arena_alloc(arena, name.size + size);

    if (name.size > 0) {
        memcpy(key, name.data, name.size);
    }
    memcpy(key + name.size, suffix, size);
    return (struct slice){key, name.size + size};
}

static struct slice with_byte(struct slice name, char byte, struct arena *arena)
{
    uint8_t *key = arena_alloc(arena, name.size + 1);

    if (name.size > 0) {
        memcpy(key, name.data, name.size);
    }
    key[name.size] = (uint8_t)byte;
    return (struct slice){key, name.size + 1};
}

void lock_keys_below(struct slice name, struct arena *arena, struct slice *from,
                     struct slice *to)
{
    *from = with_byte(name, '/', arena);
    *to = with_byte(name, '/' + 1, arena);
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
    return strtoll(digits, NULL, 16);
}

bool lock_is_entry(struct slice key, int64_t lease, struct slice *name)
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
    if (name != NULL) {
        *name = (struct slice){key.data, key.size - size};
    }
    return true;
}

bool lock_put_keeps_queue(const struct kv *kv,
                          const Etcdserverpb__PutRequest *rq)
{
    struct slice key = slice_of(rq->key);
    struct kv_change pair;

    if (rq->ignore_lease || !kv_get(kv, key, &pair)) {
        return true;
    }
    return lock_is_entry(key, pair.lease, NULL) ==
           lock_is_entry(key, rq->lease, NULL);
}

bool lock_lost_entry(const struct kv_change *change, struct slice *name)
{
    return change->lease != change->previous_lease &&
           lock_is_entry(change->key, change->previous_lease, name);
}

/* ---- the index ----------------------------------------------------------- */

static void append_number(struct buffer *b, uint64_t n)
{
    uint8_t bytes[8];

    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] = (uint8_t)(n >> (56 - 8 * i));
    }
    buffer_append(b, bytes, sizeof(bytes));
}

/* Where the entries of a lock begin that are not older than create_revision. */
static struct slice place_of(struct buffer *b, struct slice name,
                             uint64_t create_revision)
{
    append_number(b, name.size);
    buffer_append(b, name.data, name.size);
    append_number(b, create_revision);
    return slice_of_buffer(b);
}

struct locks *locks_new(void)
{
    struct locks *l = mem_alloc(1, sizeof(*l));

    l->entries = index_new();
    return l;
}

static void free_entry(struct index_item *item)
{
    free(item);
}

void locks_free(struct locks *l)
{
    if (l != NULL) {
        index_free(l->entries, free_entry);
        free(l);
    }
}

static size_t count_entries(const struct locks *l, struct slice name)
{
    struct buffer first = {0}, last = {0};
    size_t n = index_rank(l->entries, place_of(&last, name, UINT64_MAX)) -
               index_rank(l->entries, place_of(&first, name, 0));

    buffer_release(&first);
    buffer_release(&last);
    return n;
}

static void add(struct locks *l, const struct kv_change *c, struct slice name)
{
    struct buffer b = {0};
    struct slice place = place_of(&b, name, (uint64_t)c->create_revision);
    struct entry *e = mem_alloc(1, sizeof(*e) + place.size + c->key.size);

    memcpy(e->place, place.data, place.size);
    memcpy(e->place + place.size, c->key.data, c->key.size);
    e->key = (struct slice){e->place + place.size, c->key.size};
    e->create_revision = c->create_revision;
    e->lease = c->lease;
    e->item.key = e->place;
    e->item.key_size = (uint32_t)(place.size + c->key.size);
    e->item.live = true;
    l->n_held += count_entries(l, name) == 0;
    index_insert(l->entries, &e->item);
    buffer_release(&b);
}

static void drop(struct locks *l, const struct kv_change *c, struct slice name)
{
    struct buffer b = {0};
    struct index_item *item;

    (void)place_of(&b, name, (uint64_t)c->replaced.create_revision);
    buffer_append(&b, c->key.data, c->key.size);
    item = index_find(l->entries, (struct slice){b.data, b.size});
    ASSERT(item != NULL);
    index_remove(l->entries, item);
    l->n_held -= count_entries(l, name) == 0;
    free(item);
    buffer_release(&b);
}

void locks_update(struct locks *l, const struct kv_change *change)
{
    struct slice name;

    if (change->lease == change->previous_lease) {
        return; /* a key that is deleted loses its lease */
    }
    if (lock_is_entry(change->key, change->previous_lease, &name)) {
        drop(l, change, name);
    }
    if (lock_is_entry(change->key, change->lease, &name)) {
        add(l, change, name);
    }
}

/* ---- questions ----------------------------------------------------------- */

void lock_inspect(const struct locks *l, struct slice name,
                  struct lock_state *out)
{
    struct buffer b = {0}, end = {0};
    struct slice first = place_of(&b, name, 0);
    struct slice last = place_of(&end, name, UINT64_MAX);
    size_t before = index_rank(l->entries, first);
    struct index_cursor cursor;

    *out = (struct lock_state){0};
    out->queued = index_rank(l->entries, last) - before;
    if (out->queued > 0) {
        const struct entry *e =
            (const struct entry *)index_seek(l->entries, first, true, &cursor);

        out->held = true;
        out->holder = e->key;
        out->token = e->create_revision;
        out->lease = e->lease;
    }
    buffer_release(&b);
    buffer_release(&end);
}

bool locks_first_key(const struct locks *l, struct slice *key)
{
    struct index_cursor cursor;
    const struct index_item *item =
        index_seek(l->entries, (struct slice){NULL, 0}, true, &cursor);

    if (item != NULL) {
        *key = ((const struct entry *)item)->key;
    }
    return item != NULL;
}

size_t locks_held(const struct locks *l)
{
    return l->n_held;
}

size_t locks_memory_bytes(const struct locks *l)
{
    return index_memory_bytes(l->entries, sizeof(struct entry));
}

size_t locks_waiting(const struct locks *l)
{
    return index_count(l->entries) - l->n_held;
}

bool lock_is_holder(const struct locks *l, struct slice key, int64_t token)
{
    struct lock_state state = {0};
    struct slice name;

    if (lock_name_of_key(key, &name)) {
        lock_inspect(l, name, &state);
    }
    return state.held && state.token == token && slice_equal(state.holder, key);
}
