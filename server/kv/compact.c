/*
 * compact.c - compaction: old revisions can no longer be read, and the changes
 * that only those revisions need are removed incrementally.
 *
 *     changes of a key    3   5   8   12        compacted at 9: 8 is kept
 *                         3   5   8x  12        8x is a delete: not kept
 *                         3   5   9x  12        a delete at exactly 9: kept
 *
 * Every change at the compacted revision or later is kept, since a watch may
 * start there (CMP3). Of the earlier changes of a key, only the last one can
 * still be read. It is kept unless it is a delete, or the key changed again at
 * exactly the compacted revision (CMP2).
 *
 * Only keys that have older changes or are deleted have anything to remove.
 * Their records are in kv->compactable. A walk visits that array from its end,
 * so records may be added and removed between two steps: a record that is added
 * has nothing to remove yet.
 *
 * One walk advances by at most WALK_REVISIONS revisions, and further walks
 * follow until the compacted revision is reached. So changes that are removed
 * together were written at about the same time, and are close together in
 * state.db.
 *
 * A key under a retained prefix (retention.h) is compacted only as far as that
 * prefix. Its old changes may be years apart, which would take thousands of
 * walks. So after a change of the prefixes, one walk goes all the way.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "server/kv/internal.h"

/* The maximum number of revisions that one compaction pass covers. */
#define WALK_REVISIONS 32768

/* The history array of a key with a capacity of at most this many changes is
 * never shrunk. */
#define HISTORY_CAPACITY_KEPT 8

int64_t kv_compacted(const struct kv *kv)
{
    return kv->compacted;
}

int64_t kv_compacted_in(const struct kv *kv, struct slice key,
                        struct slice range_end)
{
    const struct retained *p =
        retention_find_range(&kv->retention, key, range_end);

    return p != nullptr && p->compacted < kv->compacted
               ? retention_skip_gap(&kv->retention, p->compacted)
               : kv->compacted;
}

const struct retention *kv_retention(const struct kv *kv)
{
    return &kv->retention;
}

bool kv_set_retention(struct kv *kv, const struct retention_row *row)
{
    return retention_set(&kv->retention, row);
}

enum status kv_compact(struct kv *kv, int64_t revision)
{
    if (revision <= kv->compacted) {
        return ST_COMPACTED;
    }
    if (revision > kv->revision) {
        return ST_FUTURE_REVISION;
    }
    kv->compacted = revision;
    return ST_OK;
}

void kv_pin(struct kv *kv, struct kv_pin *pin)
{
    pin->kv = kv;
    pin->compacted = kv->compacted;
    TAILQ_INSERT_TAIL(&kv->pins, pin, link);
}

void kv_unpin(struct kv_pin *pin)
{
    if (pin->kv != nullptr) {
        TAILQ_REMOVE(&pin->kv->pins, pin, link);
        pin->kv = nullptr;
    }
}

int64_t kv_removable(const struct kv *kv)
{
    /* The compacted revision only rises, so the oldest pin has the lowest. */
    const struct kv_pin *oldest = TAILQ_FIRST(&kv->pins);

    return oldest != nullptr ? oldest->compacted : kv->compacted;
}

void kv_skip_to(struct kv *kv, int64_t revision)
{
    ASSERT(kv->n_subs == 0 && revision > kv->revision);
    kv->revision = kv->compacted = revision;
}

void kv_load_compacted(struct kv *kv, int64_t revision)
{
    kv->compacted = revision;
}

static void update_next_trim(struct kv *kv, int64_t revision)
{
    kv->next_trim = MIN(kv->next_trim, revision);
}

void record_add_history(struct kv *kv, struct record *r)
{
    ASSERT(r->history == nullptr);
    r->history =
        mem_alloc(1, sizeof(*r->history) + sizeof(r->history->change[0]));
    r->history->capacity = 1;
    kv->owned_bytes += history_bytes(r->history);
    ARRAY_PUSH(kv->compactable, kv->n_compactable, kv->compactable_capacity, r);
    update_next_trim(kv, r->mod_revision + 1);
}

/* ---- one record ---------------------------------------------------------- */

/* Returns how many of the oldest changes of r a compaction at revision
 * removes. */
static uint32_t count_removable(const struct record *r, int64_t revision)
{
    uint32_t all = record_n_older(r) + 1;
    uint32_t low = record_first_from(r, revision, 0);

    if (low == 0 || record_change(r, low - 1).deleted ||
        (low < all && record_change(r, low).mod_revision == revision)) {
        return low;
    }
    return low - 1;
}

/* Returns the lowest revision at which a compaction would remove a change of
 * r. */
static int64_t next_trim_of(const struct record *r)
{
    struct revision oldest = record_change(r, 0);

    if (oldest.deleted) {
        return oldest.mod_revision + 1;
    }
    return record_n_older(r) > 0 ? record_change(r, 1).mod_revision : INT64_MAX;
}

/* Shrink the array after most of its changes were removed. */
static struct key_history *history_shrink(struct key_history *p)
{
    uint32_t n = p->end - p->first;

    if (p->capacity <= HISTORY_CAPACITY_KEPT || n > p->capacity / 4) {
        return p;
    }
    memmove(p->change, p->change + p->first, n * sizeof(p->change[0]));
    p->first = 0;
    p->end = n;
    p->capacity = n > 0 ? n : 1;
    return mem_realloc(
        p, sizeof(*p) + (size_t)p->capacity * sizeof(p->change[0]), 1);
}

/* Take compactable[i] out of the list, because it has no more changes that a
 * compaction could remove. */
static void leave_compactable(struct kv *kv, size_t i)
{
    struct record *r = kv->compactable[i];

    kv->owned_bytes -= history_bytes(r->history);
    free(r->history);
    r->history = nullptr;
    kv->compactable[i] = kv->compactable[--kv->n_compactable];
}

/* Remove up to n_max changes of compactable[i]. Returns false if it has more to
 * remove. */
static bool trim(struct kv *kv, size_t i, size_t n_max)
{
    struct record *r = kv->compactable[i];
    const struct retained *p = retention_find(&kv->retention, record_key(r));
    int64_t retained_from = p != nullptr ? p->compacted : INT64_MAX;
    uint32_t n = count_removable(r, MIN(kv->trimmed, retained_from));
    uint32_t n_older = record_n_older(r);
    bool is_all = n <= n_max, is_gone = is_all && n > n_older;

    n = is_all ? n : (uint32_t)n_max;
    for (uint32_t k = 0; k < n; k++) {
        struct revision change = record_change(r, k);

        ARRAY_PUSH(kv->removed, kv->n_removed, kv->removed_capacity,
                   (struct kv_position){change.mod_revision, change.sub});
    }
    history_size_remove(kv, r, n);
    if (is_gone) {
        ASSERT(!r->item.live && r->value == nullptr);
        kv->deleted_bytes -= record_deleted_bytes(r);
        leave_compactable(kv, i);
        index_remove(kv->index, &r->item);
        free(r);
        return true;
    }
    r->history->first += n;
    if (!is_all) {
        return false;
    }
    if (n == n_older && r->item.live) {
        leave_compactable(kv, i);
    } else {
        kv->owned_bytes -= history_bytes(r->history);
        r->history = history_shrink(r->history);
        kv->owned_bytes += history_bytes(r->history);
        /* A retained change would make the same walk begin again forever. */
        if (next_trim_of(r) <= retained_from) {
            update_next_trim(kv, next_trim_of(r));
        }
    }
    return true;
}

/* ---- all records --------------------------------------------------------- */

static bool has_retention_changed(const struct kv *kv)
{
    return kv->n_walked_changes != kv->retention.n_changes;
}

/* Begin the next walk. Returns false if nothing is left to remove. */
static bool start_walk(struct kv *kv)
{
    int64_t removable = kv_removable(kv);

    if (has_retention_changed(kv)) {
        kv->n_walked_changes = kv->retention.n_changes;
        kv->trimmed = removable;
    } else if (kv->trimmed == removable || kv->next_trim > removable) {
        kv->trimmed = removable;
        return false;
    } else {
        kv->trimmed = removable - kv->next_trim > WALK_REVISIONS
                          ? kv->next_trim + WALK_REVISIONS
                          : removable;
    }
    kv->next_trim = INT64_MAX;
    kv->n_untrimmed = kv->n_compactable;
    return true;
}

/* Returns true if all changes up to this compacted revision are removed. */
static bool is_trimmed_to(const struct kv *kv, int64_t revision)
{
    return kv->trimmed == revision && kv->n_untrimmed == 0 &&
           !has_retention_changed(kv) && history_size_is_known(kv);
}

bool kv_trim(struct kv *kv, size_t n_max)
{
    size_t n = history_size_measure(kv, n_max);

    ASSERT(kv->state == KV_IDLE);
    kv->n_changes = kv->n_removed = 0;
    while (n < n_max && (kv->n_untrimmed > 0 || start_walk(kv))) {
        size_t before = kv->n_removed;

        if (kv->n_untrimmed > 0 && trim(kv, kv->n_untrimmed - 1, n_max - n)) {
            kv->n_untrimmed--;
        }
        /* A visited record counts as work, even if nothing of it was
         * removed. */
        n += 1 + kv->n_removed - before;
    }
    return !is_trimmed_to(kv, kv_removable(kv));
}

const struct kv_position *kv_removed(const struct kv *kv, size_t *n)
{
    *n = kv->n_removed;
    return kv->removed;
}

bool kv_is_trimmed(const struct kv *kv)
{
    return is_trimmed_to(kv, kv->compacted);
}

uint64_t kv_quota_usage(const struct kv *kv, uint64_t bytes)
{
    size_t deleted_bytes = kv->deleted_bytes;

    if (kv->state != KV_IDLE || kv->compacted != kv->revision ||
        !kv_is_trimmed(kv)) {
        return bytes;
    }
    for (size_t i = 0; i < kv->retention.n_prefixes; i++) {
        const struct retained *p = &kv->retention.prefixes[i];

        deleted_bytes -= p->compacted < kv->compacted ? p->deleted_bytes : 0;
    }
    return bytes > deleted_bytes ? bytes - deleted_bytes : 0;
}
