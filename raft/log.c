/*
 * log.c - the log in memory, and how much of it is on disk.
 *
 * Entries are in one array, so that messages and committed entries are pointers
 * into it. Log compaction moves the start to the right. When there is no space
 * at the end the entries are moved to the front; the amortized cost per entry
 * is constant.
 *
 * The driver reads entries while it writes a batch to disk. So a batch has its
 * own copy of the entry structs, and the data of truncated entries is freed
 * only when the batches that may use it are stable.
 */
#include "raft/internal.h"

#include <string.h>

enum {
    SLOTS_MIN = 64,
    BATCHES_MIN = 8,
};

static const uint8_t *copy_data(const uint8_t *data, size_t size)
{
    void *copy;

    if (size == 0) {
        return nullptr;
    }
    copy = raft_mem_realloc(nullptr, size, 1);
    memcpy(copy, data, size);
    return copy;
}

void log_init(struct log *l, raft_index prev_index, raft_term prev_term,
              uint64_t prev_checksum)
{
    *l = (struct log){.prev_index = prev_index,
                      .prev_term = prev_term,
                      .prev_checksum = prev_checksum};
    l->submitted_index = prev_index;
    l->stable_index = prev_index;
}

void log_release(struct log *l)
{
    for (size_t i = 0; i < l->n; i++) {
        raft_mem_free((void *)l->slots[l->start + i].data);
    }
    for (size_t i = 0; i < l->n_deferred; i++) {
        raft_mem_free(l->deferred[i].data);
    }
    for (size_t i = 0; i < l->batches_capacity; i++) {
        raft_mem_free(l->batches[i].entries);
    }
    raft_mem_free(l->slots);
    raft_mem_free(l->deferred);
    raft_mem_free(l->batches);
    *l = (struct log){};
}

/* ---- reading ------------------------------------------------------------- */

raft_index log_first_index(const struct log *l)
{
    return l->prev_index + 1;
}

raft_index log_last_index(const struct log *l)
{
    return l->prev_index + l->n;
}

raft_term log_last_term(const struct log *l)
{
    return log_term(l, log_last_index(l));
}

const struct raft_entry *log_at(const struct log *l, raft_index i)
{
    ASSERT(i > l->prev_index && i <= log_last_index(l));
    return &l->slots[l->start + (size_t)(i - l->prev_index - 1)];
}

raft_term log_term(const struct log *l, raft_index i)
{
    return i == l->prev_index ? l->prev_term : log_at(l, i)->term;
}

uint64_t log_checksum(const struct log *l, raft_index i)
{
    return i == l->prev_index ? l->prev_checksum : log_at(l, i)->checksum;
}

bool log_is_up_to_date(const struct log *l, raft_index index, raft_term term)
{
    raft_term last_term = log_last_term(l);

    return term > last_term ||
           (term == last_term && index >= log_last_index(l));
}

raft_index log_find_term(const struct log *l, raft_index from, raft_term term)
{
    raft_index low = l->prev_index, high = log_last_index(l);

    if (from <= low) {
        return from;
    }
    high = from < high ? from : high;
    /*
     * Terms never decrease along a log, so use a binary search in [low, high].
     */
    while (low < high) {
        raft_index middle = low + (high - low + 1) / 2;

        if (log_term(l, middle) <= term) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    return low;
}

size_t log_fit(const struct log *l, raft_index from, raft_index to,
               size_t n_max, size_t bytes_max, size_t *bytes)
{
    size_t n = 0;

    *bytes = 0;
    for (raft_index i = from; i <= to && n < n_max; i++, n++) {
        size_t size = log_at(l, i)->size;

        if (n > 0 && (size > bytes_max || *bytes > bytes_max - size)) {
            break;
        }
        *bytes += size;
    }
    return n;
}

/* ---- append, truncate, compact ------------------------------------------- */

static void ensure_capacity(struct log *l)
{
    if (l->start + l->n < l->capacity) {
        return;
    }
    if (l->start >= l->capacity / 2 && l->start > 0) {
        memmove(l->slots, l->slots + l->start, l->n * sizeof(*l->slots));
        l->start = 0;
        return;
    }
    l->capacity = l->capacity > 0 ? 2 * l->capacity : SLOTS_MIN;
    l->slots = raft_mem_realloc(l->slots, l->capacity, sizeof(*l->slots));
}

void log_append(struct log *l, const struct raft_entry *e)
{
    struct raft_entry *slot;

    ASSERT(e->index == log_last_index(l) + 1);
    ASSERT(e->term >= log_last_term(l));
    ensure_capacity(l);
    slot = &l->slots[l->start + l->n];
    *slot = *e;
    slot->data = copy_data(e->data, e->size);
    slot->checksum = raft_entry_checksum(log_checksum(l, e->index - 1), e);
    l->n++;
}

void log_all_is_stable(struct log *l)
{
    ASSERT(l->last_batch == 0);
    l->submitted_index = log_last_index(l);
    l->stable_index = log_last_index(l);
}

static void free_later(struct log *l, const uint8_t *data)
{
    if (l->n_batches == 0 || data == nullptr) {
        raft_mem_free((void *)data);
        return;
    }
    if (l->n_deferred == l->deferred_capacity) {
        l->deferred_capacity = 2 * l->deferred_capacity + 16;
        l->deferred = raft_mem_realloc(l->deferred, l->deferred_capacity,
                                       sizeof(*l->deferred));
    }
    l->deferred[l->n_deferred++] =
        (struct deferred_free){.batch = l->last_batch, .data = (void *)data};
}

/* The i-th oldest unconfirmed batch. */
static struct log_batch *batch_at(const struct log *l, size_t i)
{
    ASSERT(i < l->n_batches);
    return &l->batches[(l->batches_head + i) % l->batches_capacity];
}

static void lower(raft_index *i, raft_index to)
{
    *i = *i < to ? *i : to;
}

void log_truncate(struct log *l, raft_index from)
{
    raft_index last = log_last_index(l);

    ASSERT(from > l->prev_index && from <= last);
    for (raft_index i = from; i <= last; i++) {
        free_later(l, log_at(l, i)->data);
    }
    l->n -= (size_t)(last - from + 1);

    /* Entry `from` is on disk, or being written. */
    if (from <= l->submitted_index) {
        if (l->truncate_from == 0 || from < l->truncate_from) {
            l->truncate_from = from;
        }
        l->submitted_index = from - 1;
    }
    lower(&l->stable_index, from - 1);
    for (size_t i = 0; i < l->n_batches; i++) {
        lower(&batch_at(l, i)->last_index, from - 1);
    }
}

void log_compact(struct log *l, raft_index index)
{
    size_t n;

    ASSERT(index <= l->stable_index);
    if (index <= l->prev_index) {
        return;
    }
    n = (size_t)(index - l->prev_index);
    l->prev_term = log_term(l, index);
    l->prev_checksum = log_checksum(l, index);
    for (size_t i = 0; i < n; i++) {
        raft_mem_free((void *)l->slots[l->start + i].data);
    }
    l->start += n;
    l->n -= n;
    l->prev_index = index;
}

bool log_restore(struct log *l, raft_index index, raft_term term,
                 uint64_t checksum)
{
    raft_index last = log_last_index(l);
    bool keeps_tail =
        index >= l->prev_index && index <= last && log_term(l, index) == term;
    size_t n = keeps_tail ? (size_t)(index - l->prev_index) : l->n;

    ASSERT(index > l->prev_index);
    /* Only one restore at a time. */
    ASSERT(l->restore_batch <= l->stable_batch);
    for (size_t i = 0; i < n; i++) {
        free_later(l, l->slots[l->start + i].data);
    }
    l->start += n;
    l->n -= n;
    l->prev_index = index;
    l->prev_term = term;
    l->prev_checksum = checksum;
    /* The stored log is deleted, so entries that stay are written again.
     * Batches that are being written do not count for the new log. */
    l->submitted_index = index;
    l->stable_index = index;
    l->truncate_from = 0;
    for (size_t i = 0; i < l->n_batches; i++) {
        lower(&batch_at(l, i)->last_index, index);
    }
    l->restore_batch = l->last_batch + 1;
    return keeps_tail;
}

/* ---- batches for the disk ------------------------------------------------ */

bool log_has_work(const struct log *l)
{
    return l->submitted_index < log_last_index(l) || l->truncate_from != 0 ||
           l->restore_batch > l->last_batch;
}

static struct log_batch *new_batch(struct log *l)
{
    size_t old = l->batches_capacity;

    if (l->n_batches == old) {
        /* Grow the ring buffer, and move its wrapped part into the new half. */
        l->batches_capacity = old > 0 ? 2 * old : BATCHES_MIN;
        l->batches = raft_mem_realloc(l->batches, l->batches_capacity,
                                      sizeof(*l->batches));
        memset(l->batches + old, 0,
               (l->batches_capacity - old) * sizeof(*l->batches));
        for (size_t i = 0; i < l->batches_head; i++) {
            struct log_batch unused = l->batches[old + i];
            l->batches[old + i] = l->batches[i];
            l->batches[i] = unused;
        }
    }
    return &l->batches[(l->batches_head + l->n_batches++) %
                       l->batches_capacity];
}

void log_next_batch(struct log *l, uint64_t now, struct raft_ready *rd)
{
    struct log_batch *b = new_batch(l);
    raft_index last = log_last_index(l);
    size_t n = (size_t)(last - l->submitted_index);

    if (n > 0) {
        b->entries = raft_mem_realloc(nullptr, n, sizeof(*b->entries));
        memcpy(b->entries, log_at(l, l->submitted_index + 1),
               n * sizeof(*b->entries));
    }
    b->number = ++l->last_batch;
    b->last_index = last;
    b->submitted_at = now;

    rd->batch = b->number;
    rd->truncate_from = l->truncate_from;
    rd->entries = b->entries;
    rd->n_entries = n;
    l->submitted_index = last;
    l->truncate_from = 0;
}

bool log_is_restoring(const struct log *l)
{
    return l->restore_batch > l->stable_batch;
}

bool log_oldest_batch(const struct log *l, uint64_t *submitted_at)
{
    if (l->n_batches > 0) {
        *submitted_at = batch_at(l, 0)->submitted_at;
    }
    return l->n_batches > 0;
}

uint64_t log_batch_of(const struct log *l, raft_index i)
{
    size_t k = l->n_batches;

    if (i <= l->stable_index) {
        return log_is_restoring(l) ? l->restore_batch : 0;
    }
    /* Search from the newest batch, because i is usually a recent entry. */
    while (k > 0 && batch_at(l, k - 1)->last_index >= i) {
        k--;
    }
    return l->stable_batch + 1 + k;
}

static void free_deferred(struct log *l)
{
    size_t n = 0;

    while (n < l->n_deferred && l->deferred[n].batch <= l->stable_batch) {
        raft_mem_free(l->deferred[n++].data);
    }
    if (n > 0) {
        l->n_deferred -= n;
        memmove(l->deferred, l->deferred + n,
                l->n_deferred * sizeof(*l->deferred));
    }
}

bool log_stable(struct log *l, uint64_t batch)
{
    ASSERT(batch <= l->last_batch);
    if (batch <= l->stable_batch) {
        return false;
    }
    while (l->n_batches > 0 && l->batches[l->batches_head].number <= batch) {
        struct log_batch *b = &l->batches[l->batches_head];

        if (b->last_index > l->stable_index) {
            l->stable_index = b->last_index;
        }
        raft_mem_free(b->entries);
        b->entries = nullptr;
        l->batches_head = (l->batches_head + 1) % l->batches_capacity;
        l->n_batches--;
    }
    l->stable_batch = batch;
    free_deferred(l);
    return true;
}
