/*
 * lease.c - leases in an index by id, their keys in an index by (id, key). The
 * indexes give every walk an order that is the same on all members.
 */
#include "server/state/lease.h"

#include <endian.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/state/leasetimer.h"

/* A key of a lease. */
struct attachment {
    struct index_item item;
    uint8_t bytes[]; /* the lease's id, then the key */
};

/*
 * A session slot: the result of the last exactly-once write whose sequence
 * number selects it (lease.h).
 */
struct slot {
    struct lease_slot kept; /* it owns the bytes of its outcome */
    struct budget *share;   /* the client's share; NULL for slot 0 */
    SLIST_ENTRY(slot) link;
    bool is_dirty; /* the slot is in leases.dirty_slots */
    LIST_ENTRY(slot) dirty_link;
};

/*
 * A reservation in a client's lease quota, for one proposed command (lease.h).
 */
struct lease_claim {
    LIST_ENTRY(lease_claim) link;
    struct leases *leases; /* NULL: the claim was canceled */
    struct budget *share;
    size_t n; /* leases and slots reserved in the share */
};

/* Encode an id big-endian with its sign bit inverted, so that the byte order of
 * the index is the numerical order. */
static void put_id(uint8_t *to, int64_t id)
{
    uint64_t u = htobe64((uint64_t)id ^ (UINT64_C(1) << 63));

    memcpy(to, &u, LEASE_ID_BYTES);
}

struct lease *lease_find(const struct leases *ls, int64_t id)
{
    uint8_t bytes[LEASE_ID_BYTES];

    put_id(bytes, id);
    return (struct lease *)index_find(ls->by_id,
                                      (struct slice){bytes, sizeof(bytes)});
}

struct leases *leases_new(void)
{
    struct leases *ls = mem_alloc(1, sizeof(*ls));

    ls->by_id = index_new();
    ls->attachments = index_new();
    TAILQ_INIT(&ls->checkpoint_queue);
    TAILQ_INIT(&ls->spent);
    return ls;
}

static void free_lease(void *item)
{
    struct lease *l = item;
    struct slot *s;

    while ((s = SLIST_FIRST(&l->slots)) != nullptr) {
        SLIST_REMOVE_HEAD(&l->slots, link);
        if (s->is_dirty) {
            LIST_REMOVE(s, dirty_link);
        }
        budget_subtract(s->share, 1);
        free((void *)s->kept.outcome.data);
        free(s);
    }
    budget_subtract(l->share, 1);
    free(l);
}

void leases_free(struct leases *ls)
{
    if (ls == nullptr) {
        return;
    }
    leases_cancel_claims(ls);
    index_free(ls->by_id, free_lease);
    index_free(ls->attachments, free);
    free(ls->heap);
    free(ls);
}

/* ---- the clients' shares of the lease limit ------------------------------ */

size_t leases_available(struct leases *ls, size_t max, const char *user,
                        const char *peer)
{
    struct budget *share = budget_open_client(&ls->shares, user, peer);
    size_t available;

    ls->shares.max = max;
    available = budget_available(share);
    budget_close(share);
    return available;
}

size_t leases_used_by(struct leases *ls, const char *user, const char *peer)
{
    struct budget *share = budget_open_client(&ls->shares, user, peer);
    size_t used = share->used;

    budget_close(share);
    return used;
}

struct lease_claim *leases_claim(struct leases *ls, size_t n, const char *user,
                                 const char *peer)
{
    struct lease_claim *claim = mem_alloc(1, sizeof(*claim));

    ASSERT(n > 0); /* with n == 0, budget_close() could free the share */
    claim->leases = ls;
    claim->share = budget_open_client(&ls->shares, user, peer);
    claim->n = n;
    budget_add(claim->share, n);
    budget_close(claim->share);
    LIST_INSERT_HEAD(&ls->claims, claim, link);
    return claim;
}

static struct slot *find_slot(const struct lease *l, int64_t slot)
{
    struct slot *s = SLIST_FIRST(&l->slots);

    while (s != nullptr && s->kept.slot != slot) {
        s = SLIST_NEXT(s, link);
    }
    return s;
}

void lease_claim_assign(const struct lease_claim *claim, int64_t id,
                        int64_t slot)
{
    struct leases *ls = claim != nullptr ? claim->leases : nullptr;
    struct lease *l = ls != nullptr ? lease_find(ls, id) : nullptr;
    struct budget **share;

    if (l == nullptr || (slot != 0 && find_slot(l, slot) == nullptr)) {
        return;
    }
    share = slot != 0 ? &find_slot(l, slot)->share : &l->share;
    if (*share == &ls->shares) {
        budget_subtract(*share, 1);
        *share = claim->share;
        budget_add(*share, 1);
    }
}

static void cancel_claim(struct lease_claim *claim)
{
    budget_subtract(claim->share, claim->n);
    LIST_REMOVE(claim, link);
    claim->leases = nullptr;
}

void lease_claim_free(struct lease_claim *claim)
{
    if (claim != nullptr && claim->leases != nullptr) {
        cancel_claim(claim);
    }
    free(claim);
}

void leases_cancel_claims(struct leases *ls)
{
    while (!LIST_EMPTY(&ls->claims)) {
        cancel_claim(LIST_FIRST(&ls->claims));
    }
}

/* ---- single-use leases --------------------------------------------------- */

void lease_claim_mark_single_use(const struct lease_claim *claim, int64_t id)
{
    struct lease *l =
        claim->leases != nullptr ? lease_find(claim->leases, id) : nullptr;

    if (l != nullptr) {
        l->use = LEASE_SINGLE_USE;
    }
}

static void remove_from_spent(struct leases *ls, struct lease *l)
{
    if (l->use == LEASE_SPENT) {
        TAILQ_REMOVE(&ls->spent, l, spent_link);
        l->use = LEASE_SINGLE_USE;
    }
}

static void add_to_spent(struct leases *ls, struct lease *l)
{
    remove_from_spent(ls, l);
    if (l->use == LEASE_SINGLE_USE) {
        l->use = LEASE_SPENT;
        l->spent_ms = ls->spent_now_ms;
        TAILQ_INSERT_TAIL(&ls->spent, l, spent_link);
    }
}

int64_t leases_take_spent(struct leases *ls, uint64_t now_ms)
{
    struct lease *l;

    ls->spent_now_ms = now_ms;
    while ((l = TAILQ_FIRST(&ls->spent)) != nullptr &&
           l->spent_ms + LEASE_SPENT_MS <= now_ms) {
        remove_from_spent(ls, l);
        if (lease_key_count(ls, l->id) == 0) {
            return l->id;
        }
    }
    return 0;
}

/* ---- permissions --------------------------------------------------------- */

struct lease_access_cache *lease_access_cache(const struct leases *ls,
                                              int64_t id)
{
    struct lease *l = lease_find(ls, id);

    return l != nullptr ? &l->access_cache : nullptr;
}

/* ---- replicated ---------------------------------------------------------- */

enum status lease_grant(struct leases *ls, int64_t id, int64_t ttl_s,
                        uint64_t index)
{
    struct lease *l;

    if (id == 0) {
        return ST_LEASE_NOT_FOUND; /* 0 means "no lease" everywhere */
    }
    if (ttl_s > LEASE_TTL_MAX_S) {
        return ST_LEASE_TTL_TOO_LARGE;
    }
    if (lease_find(ls, id) != nullptr) {
        return ST_LEASE_EXIST;
    }
    l = mem_alloc(1, sizeof(*l));
    l->id = id;
    l->ttl_s = ttl_s > 0 ? ttl_s : 1;
    l->granted_index = index;
    l->share = &ls->shares;
    budget_add(l->share, 1);
    put_id(l->id_bytes, id);
    l->item = (struct index_item){l->id_bytes, LEASE_ID_BYTES, true};
    index_insert(ls->by_id, &l->item);
    leasetimer_granted(ls, l);
    return ST_OK;
}

uint64_t lease_granted_index(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr ? l->granted_index : 0;
}

void lease_orphan(struct leases *ls, int64_t id)
{
    struct lease *l = lease_find(ls, id);

    ASSERT(l != nullptr);
    l->granted_index = LEASE_ORPHANED;
}

bool lease_is_orphaned(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr && l->granted_index == LEASE_ORPHANED;
}

enum status lease_revoke(struct leases *ls, int64_t id)
{
    struct lease *l = lease_find(ls, id);

    if (l == nullptr) {
        return ST_LEASE_NOT_FOUND;
    }
    ls->n_checkpointed -= l->checkpointed_ms != 0;
    ls->n_slots -= (size_t)__builtin_popcountll(l->used_slots);
    leasetimer_revoked(ls, l);
    remove_from_spent(ls, l);
    index_remove(ls->by_id, &l->item);
    free_lease(&l->item);
    return ST_OK;
}

bool lease_exists(const struct leases *ls, int64_t id)
{
    return lease_find(ls, id) != nullptr;
}

int64_t lease_ttl_s(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr ? l->ttl_s : 0;
}

void leases_set_time(struct leases *ls, uint64_t time_ms)
{
    ls->time_ms = time_ms > ls->time_ms ? time_ms : ls->time_ms;
}

uint64_t leases_time(const struct leases *ls)
{
    return ls->time_ms;
}

bool lease_checkpoint_expiry(struct leases *ls, int64_t id, uint64_t end_ms)
{
    struct lease *l = lease_find(ls, id);

    if (l == nullptr) {
        return false;
    }
    ls->n_checkpointed -= l->checkpointed_ms != 0;
    ls->n_checkpointed += end_ms != 0;
    l->checkpointed_ms = end_ms;
    leasetimer_checkpointed(ls, l);
    return true;
}

uint64_t lease_checkpointed_expiry(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr ? l->checkpointed_ms : 0;
}

static struct attachment *attachment_new(int64_t id, struct slice key)
{
    struct attachment *at =
        mem_alloc(1, sizeof(*at) + LEASE_ID_BYTES + key.size);

    ASSERT(key.size < UINT32_MAX - LEASE_ID_BYTES);
    put_id(at->bytes, id);
    memcpy(at->bytes + LEASE_ID_BYTES, key.data, key.size);
    at->item.key = at->bytes;
    at->item.key_size = (uint32_t)(LEASE_ID_BYTES + key.size);
    at->item.live = true;
    return at;
}

static struct slice attachment_key(const struct attachment *at)
{
    return (struct slice){at->item.key, at->item.key_size};
}

void lease_attach(struct leases *ls, int64_t id, struct slice key)
{
    struct lease *l = lease_find(ls, id);
    struct attachment *at;

    if (id == 0) {
        return;
    }
    ASSERT(l != nullptr);
    at = attachment_new(id, key);
    if (index_find(ls->attachments, attachment_key(at)) != nullptr) {
        free(at);
        return;
    }
    index_insert(ls->attachments, &at->item);
    l->access_cache = (struct lease_access_cache){};
}

void lease_detach(struct leases *ls, int64_t id, struct slice key)
{
    struct attachment *at;
    struct index_item *item;
    struct lease *l;

    if (id == 0) {
        return;
    }
    at = attachment_new(id, key);
    item = index_find(ls->attachments, attachment_key(at));
    free(at);
    if (item != nullptr) {
        index_remove(ls->attachments, item);
        free(item);
    }
    l = lease_find(ls, id);
    if (l != nullptr) {
        l->access_cache = (struct lease_access_cache){};
        add_to_spent(ls, l);
    }
}

/* Returns the number of keys that are attached to leases with a lower id. */
static size_t keys_before(const struct leases *ls, int64_t id)
{
    uint8_t bytes[LEASE_ID_BYTES];

    put_id(bytes, id);
    return index_rank(ls->attachments, (struct slice){bytes, LEASE_ID_BYTES});
}

size_t lease_key_count(const struct leases *ls, int64_t id)
{
    return (id < INT64_MAX ? keys_before(ls, id + 1)
                           : index_count(ls->attachments)) -
           keys_before(ls, id);
}

size_t leases_count(const struct leases *ls)
{
    return index_count(ls->by_id);
}

size_t leases_memory_bytes(const struct leases *ls)
{
    return index_memory_bytes(ls->by_id, sizeof(struct lease)) +
           index_memory_bytes(ls->attachments, sizeof(struct attachment)) +
           ls->n_slots * sizeof(struct slot);
}

int64_t *leases_ids(const struct leases *ls, size_t *n)
{
    int64_t *ids = mem_alloc(leases_count(ls), sizeof(ids[0]));

    *n = leases_ids_from(ls, INT64_MIN, ids, leases_count(ls));
    return ids;
}

size_t lease_keys_from(const struct leases *ls, int64_t id, struct slice from,
                       struct slice *keys, size_t n_max)
{
    struct buffer start = {};
    struct index_cursor cursor;
    struct index_item *item;
    size_t n = 0;

    if (lease_find(ls, id) == nullptr) {
        return 0;
    }
    buffer_reserve(&start, LEASE_ID_BYTES + from.size);
    put_id(start.data, id);
    start.size = LEASE_ID_BYTES;
    buffer_append(&start, from.data, from.size);
    item = index_seek(ls->attachments, slice_of_buffer(&start), true, &cursor);
    while (n < n_max && item != nullptr &&
           memcmp(item->key, start.data, LEASE_ID_BYTES) == 0) {
        keys[n++] = (struct slice){item->key + LEASE_ID_BYTES,
                                   item->key_size - LEASE_ID_BYTES};
        item = index_next(&cursor);
    }
    buffer_release(&start);
    return n;
}

size_t leases_ids_from(const struct leases *ls, int64_t from, int64_t *ids,
                       size_t n_max)
{
    uint8_t start[LEASE_ID_BYTES];
    struct index_cursor cursor;
    struct index_item *item;
    size_t n = 0;

    put_id(start, from);
    item = index_seek(ls->by_id, (struct slice){start, sizeof(start)}, true,
                      &cursor);
    while (n < n_max && item != nullptr) {
        ids[n++] = ((struct lease *)item)->id;
        item = index_next(&cursor);
    }
    return n;
}

/* ---- slots --------------------------------------------------------------- */

void lease_set_owner(struct leases *ls, int64_t id, struct lease_owner owner)
{
    struct lease *l = lease_find(ls, id);

    ASSERT(l != nullptr);
    l->owner = owner;
}

struct lease_owner lease_owner(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr ? l->owner : (struct lease_owner){};
}

bool lease_is_session_of_another(const struct leases *ls, int64_t id,
                                 uint64_t user)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr && l->owner.user != 0 && l->owner.user != user &&
           (l->owner.wanted_session || l->used_slots != 0);
}

uint64_t lease_used_slots(const struct leases *ls, int64_t id)
{
    const struct lease *l = lease_find(ls, id);

    return l != nullptr ? l->used_slots : 0;
}

const struct lease_slot *lease_find_slot(const struct leases *ls, int64_t id,
                                         int64_t slot)
{
    const struct lease *l = lease_find(ls, id);
    const struct slot *s = l != nullptr ? find_slot(l, slot) : nullptr;

    return s != nullptr ? &s->kept : nullptr;
}

static struct slot *add_slot(struct leases *ls, struct lease *l, int64_t slot)
{
    struct slot *s = mem_alloc(1, sizeof(*s));

    ASSERT(slot >= 0 && slot < LEASE_SLOTS);
    if (slot != 0) {
        s->share = &ls->shares;
        budget_add(s->share, 1);
    }
    l->used_slots |= UINT64_C(1) << slot;
    SLIST_INSERT_HEAD(&l->slots, s, link);
    return s;
}

bool lease_set_slot(struct leases *ls, const struct lease_slot *to,
                    bool is_stored)
{
    struct lease *l = lease_find(ls, to->lease);
    size_t size = to->outcome.size;
    struct slot *s;

    if (l == nullptr) {
        return false;
    }
    s = find_slot(l, to->slot);
    if (s == nullptr) {
        s = add_slot(ls, l, to->slot);
        ls->n_slots++;
    }
    free((void *)s->kept.outcome.data);
    s->kept = *to;
    s->kept.outcome.data =
        size > 0 ? memcpy(mem_alloc(size, 1), to->outcome.data, size) : nullptr;
    if (!is_stored && !s->is_dirty) {
        s->is_dirty = true;
        LIST_INSERT_HEAD(&ls->dirty_slots, s, dirty_link);
    }
    return true;
}

const struct lease_slot *leases_take_dirty_slot(struct leases *ls)
{
    struct slot *s = LIST_FIRST(&ls->dirty_slots);

    if (s == nullptr) {
        return nullptr;
    }
    LIST_REMOVE(s, dirty_link);
    s->is_dirty = false;
    return &s->kept;
}
