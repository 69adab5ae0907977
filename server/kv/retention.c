/*
 * retention.c - the retained prefixes and the gaps, in two sorted arrays.
 */
#include "server/kv/retention.h"

#include "proto/base/array.h"
#include "proto/base/bytes.h"

/* The prefix and its end share one allocation. */
static void free_prefix(struct retained *p)
{
    free((void *)(uintptr_t)p->prefix.data);
    buffer_release(&p->measured_to);
}

void retention_release(struct retention *r)
{
    for (size_t i = 0; i < r->n_prefixes; i++) {
        free_prefix(&r->prefixes[i]);
    }
    free(r->prefixes);
    free(r->gaps);
    *r = (struct retention){};
}

/* ---- prefixes ------------------------------------------------------------ */

/* Returns the index of the first prefix that contains key or comes after it. */
static size_t seek(const struct retention *r, struct slice key)
{
    size_t low = 0, high = r->n_prefixes;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        struct slice end = r->prefixes[middle].end;

        if (end.size > 0 && slice_compare(end, key) <= 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct retained *retention_find(const struct retention *r, struct slice key)
{
    size_t i = seek(r, key);

    return i < r->n_prefixes && slice_begins_with(key, r->prefixes[i].prefix)
               ? &r->prefixes[i]
               : nullptr;
}

const struct retained *retention_find_range(const struct retention *r,
                                            struct slice key,
                                            struct slice range_end)
{
    const struct retained *p = retention_find(r, key);
    bool is_open = range_end.size == 1 && range_end.data[0] == 0;

    if (p == nullptr || p->end.size == 0) {
        return p;
    }
    return !is_open && slice_compare(range_end, p->end) <= 0 ? p : nullptr;
}

const struct retained *retention_find_overlap(const struct retention *r,
                                              struct slice prefix)
{
    size_t i = seek(r, prefix);

    return i < r->n_prefixes && slice_begins_with(r->prefixes[i].prefix, prefix)
               ? &r->prefixes[i]
               : retention_find(r, prefix);
}

enum status retention_check(const struct retention *r, struct slice prefix)
{
    const struct retained *other = retention_find_overlap(r, prefix);

    if (prefix.size == 0 || prefix.size > RETENTION_PREFIX_BYTES_MAX) {
        return ST_INVALID_RETENTION_PREFIX;
    }
    if (other != nullptr) {
        return other->prefix.size == prefix.size ? ST_OK : ST_RETENTION_OVERLAP;
    }
    return r->n_prefixes < RETENTION_PREFIXES_MAX ? ST_OK
                                                  : ST_TOO_MANY_RETAINED;
}

/* ---- gaps ---------------------------------------------------------------- */

/* Returns the gap with low <= revision < high, or NULL. */
static const struct retention_gap *find_gap(const struct retention *r,
                                            int64_t revision)
{
    for (size_t i = 0; i < r->n_gaps; i++) {
        if (r->gaps[i].low <= revision && revision < r->gaps[i].high) {
            return &r->gaps[i];
        }
    }
    return nullptr;
}

int64_t retention_skip_gap(const struct retention *r, int64_t revision)
{
    const struct retention_gap *gap = find_gap(r, revision);

    return gap != nullptr && revision > gap->low ? gap->high : revision;
}

bool retention_precedes_loss(const struct retention *r, int64_t revision)
{
    return find_gap(r, revision) != nullptr;
}

static struct retention_gap last_gap(const struct retention *r)
{
    return r->n_gaps > 0 ? r->gaps[r->n_gaps - 1] : (struct retention_gap){};
}

bool retention_make_gap(const struct retention *r, int64_t low, int64_t high,
                        struct retention_row *row)
{
    const struct retention_gap last = last_gap(r);

    *row = (struct retention_row){.low = last.high == low ? last.low : low,
                                  .high = high};
    return r->n_prefixes > 0 && low < high;
}

/* ---- changing ------------------------------------------------------------ */

static struct retained copy_prefix(struct slice prefix)
{
    uint8_t *bytes = mem_alloc(prefix.size, 2), *end = bytes + prefix.size;
    size_t end_size = prefix.size;

    memcpy(bytes, prefix.data, prefix.size);
    memcpy(end, prefix.data, prefix.size);
    while (end_size > 0 && ++end[end_size - 1] == 0) {
        end_size--;
    }
    return (struct retained){.prefix = {bytes, prefix.size},
                             .end = {end, end_size}};
}

static bool set_prefix(struct retention *r, const struct retention_row *row)
{
    size_t i = seek(r, row->prefix);

    if (row->low != 0 || retention_check(r, row->prefix) != ST_OK) {
        return false;
    }
    if (retention_find(r, row->prefix) == nullptr) {
        ARRAY_INSERT(r->prefixes, r->n_prefixes, i, copy_prefix(row->prefix));
    }
    r->prefixes[i].compacted = row->high;
    if (row->is_removed) {
        free_prefix(&r->prefixes[i]);
        ARRAY_REMOVE(r->prefixes, r->n_prefixes, i);
    }
    r->n_changes++;
    return true;
}

static bool set_gap(struct retention *r, struct retention_gap gap)
{
    const struct retention_gap last = last_gap(r);

    if (gap.low >= gap.high || (gap.low != last.low && gap.low < last.high)) {
        return false;
    }
    r->n_gaps -= gap.low == last.low;
    ARRAY_APPEND(r->gaps, r->n_gaps, gap);
    return true;
}

bool retention_set(struct retention *r, const struct retention_row *row)
{
    if (row->prefix.size > 0) {
        return set_prefix(r, row);
    }
    if (row->low != 0) {
        return set_gap(r, (struct retention_gap){row->low, row->high});
    }
    r->limit_bytes = row->high;
    return true;
}
