/*
 * historysize.c - the size of the history under each retained prefix.
 *
 * The history that a prefix has when it is added or loaded is measured
 * incrementally, in key order. The keys below measured_to are counted, and each
 * write or removal of such a key adjusts the count. Later keys are left to the
 * measurement.
 */
#include "proto/base/bytes.h"
#include "server/kv/internal.h"

/* A change may have its own revision metadata, in memory and on disk. */
#define METADATA_BYTES 32
/* Measuring this many changes is one unit of work (task.h). */
#define CHANGES_PER_UNIT 64

/* Returns about the space that an older change of r uses in state.db. That is
 * more than it uses in memory. */
static size_t change_bytes(const struct record *r, uint32_t i)
{
    return kv_row_bytes(r->item.key_size) + record_older(r, i)->value_size +
           METADATA_BYTES;
}

static size_t changes_bytes(const struct record *r, uint32_t first, uint32_t n)
{
    size_t bytes = 0;

    for (uint32_t i = first; i < first + n; i++) {
        bytes += change_bytes(r, i);
    }
    return bytes;
}

/* Returns the prefix whose size includes r, or NULL. */
static struct retained *counted_in(const struct kv *kv, const struct record *r)
{
    struct retained *p = retention_find(&kv->retention, record_key(r));

    return p != nullptr && (p->is_measured ||
                            slice_compare(record_key(r),
                                          slice_of_buffer(&p->measured_to)) < 0)
               ? p
               : nullptr;
}

void history_size_written(struct kv *kv, const struct record *r,
                          size_t deleted_before)
{
    struct retained *p = counted_in(kv, r);

    if (p != nullptr) {
        p->old_bytes += change_bytes(r, record_n_older(r) - 1);
        p->deleted_bytes += record_deleted_bytes(r) - deleted_before;
    }
}

void history_size_remove(struct kv *kv, const struct record *r, uint32_t n)
{
    struct retained *p = counted_in(kv, r);
    uint32_t n_older = record_n_older(r);

    if (p != nullptr) {
        p->old_bytes -= changes_bytes(r, 0, MIN(n, n_older));
        p->deleted_bytes -= n > n_older ? record_deleted_bytes(r) : 0;
    }
}

/* Continue the measurement of p. Returns the work. */
static size_t measure(const struct kv *kv, struct retained *p, size_t work_max)
{
    struct interval rest = {p->prefix, p->end, .open = p->end.size == 0};
    struct index_cursor cursor;
    const struct record *r;
    size_t work = 1;

    if (p->measured_to.size > 0) {
        rest.from = slice_of_buffer(&p->measured_to);
    }
    for (r = interval_first(kv, &rest, false, &cursor);
         r != nullptr && work <= work_max; r = interval_next(&rest, &cursor)) {
        p->old_bytes += changes_bytes(r, 0, record_n_older(r));
        p->deleted_bytes += record_deleted_bytes(r);
        work += 1 + record_n_older(r) / CHANGES_PER_UNIT;
    }
    p->is_measured = r == nullptr;
    p->measured_to.size = 0;
    if (r != nullptr) {
        buffer_append(&p->measured_to, r->key, r->item.key_size);
    }
    return work;
}

size_t history_size_measure(struct kv *kv, size_t work_max)
{
    size_t work = 0;

    for (size_t i = 0; i < kv->retention.n_prefixes && work < work_max; i++) {
        if (!kv->retention.prefixes[i].is_measured) {
            work += measure(kv, &kv->retention.prefixes[i], work_max - work);
        }
    }
    return work;
}

bool history_size_is_known(const struct kv *kv)
{
    for (size_t i = 0; i < kv->retention.n_prefixes; i++) {
        if (!kv->retention.prefixes[i].is_measured) {
            return false;
        }
    }
    return true;
}

void history_size_check(const struct kv *kv)
{
    for (size_t i = 0; i < kv->retention.n_prefixes; i++) {
        const struct retained *p = &kv->retention.prefixes[i];
        struct retained again = {.prefix = p->prefix, .end = p->end};

        (void)measure(kv, &again, SIZE_MAX);
        ASSERT(!p->is_measured || p->old_bytes == again.old_bytes);
        ASSERT(!p->is_measured || p->deleted_bytes == again.deleted_bytes);
    }
}
