/*
 * record.c - finds the records of an interval of keys, and reads a record. It
 * changes nothing, so every other file of the store can use it.
 */
#include "proto/base/bytes.h"
#include "server/kv/internal.h"

void record_pair(const struct record *r, Mvccpb__KeyValue *kv)
{
    mvccpb__key_value__init(kv);
    kv->key = (ProtobufCBinaryData){r->item.key_size, (uint8_t *)r->key};
    kv->value = (ProtobufCBinaryData){record_value(r).size, r->value};
    kv->create_revision = r->create_revision;
    kv->mod_revision = r->mod_revision;
    kv->version = r->version;
    kv->lease = r->lease;
}

uint32_t record_first_from(const struct record *r, int64_t mod_revision,
                           uint32_t sub)
{
    uint32_t low = 0, high = record_n_older(r) + 1;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        struct revision change = record_change(r, middle);

        if (change.mod_revision < mod_revision ||
            (change.mod_revision == mod_revision && change.sub < sub)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* ---- intervals ----------------------------------------------------------- */

struct interval interval_of(ProtobufCBinaryData key,
                            ProtobufCBinaryData range_end)
{
    struct interval i = {.from = slice_of(key), .to = slice_of(range_end)};

    i.single = range_end.len == 0;
    i.open = range_end.len == 1 && range_end.data[0] == 0;
    return i;
}

/*
 * Returns true if key, which is not before the start of the interval, is inside
 * it.
 */
static bool ends_after(const struct interval *i, struct slice key)
{
    if (i->open) {
        return true;
    }
    return i->single ? slice_equal(key, i->from)
                     : slice_compare(key, i->to) < 0;
}

/* Returns r, or NULL if r is after the interval. It must not be before the
 * interval. */
static struct record *within(const struct interval *i, struct record *r)
{
    return r != nullptr && ends_after(i, record_key(r)) ? r : nullptr;
}

struct record *interval_first(const struct kv *kv, const struct interval *i,
                              bool live_only, struct index_cursor *c)
{
    return within(i, record_of(index_seek(kv->index, i->from, live_only, c)));
}

struct record *interval_first_touched(const struct kv *kv,
                                      const struct interval *i, int64_t since,
                                      struct index_cursor *c)
{
    return within(i,
                  record_of(index_seek_touched(kv->index, i->from, since, c)));
}

struct record *interval_next(const struct interval *i, struct index_cursor *c)
{
    return i->single ? nullptr : within(i, record_of(index_next(c)));
}

size_t interval_count(const struct kv *kv, const struct interval *i)
{
    size_t below, all;

    if (i->single) {
        return record_find_live(kv, i->from) != nullptr;
    }
    below = index_rank(kv->index, i->from);
    all = i->open ? index_count(kv->index) : index_rank(kv->index, i->to);
    return all > below ? all - below : 0; /* RNG4: 0 if to <= from */
}
