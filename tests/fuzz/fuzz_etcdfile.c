/*
 * fuzz_etcdfile.c - a file that is given to --restore-from: its pages, its
 * buckets, and its rows as the state machine loads them.
 *
 * The checksums of the meta pages are made right first, or no change of them
 * would get further. The inputs in the corpus have no SHA-256, for the same
 * reason.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/etcdfile/internal.h"
#include "server/backup/import.h"
#include "server/state/applier.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns the size of a page, if the file has a meta page at offset. */
static size_t fix_meta(uint8_t *file, size_t size, size_t offset)
{
    struct meta_page m;

    if (size < sizeof(m) || offset > size - sizeof(m)) {
        return 0;
    }
    memcpy(&m, file + offset, sizeof(m));
    m.checksum = meta_checksum(&m);
    memcpy(file + offset, &m, sizeof(m));
    return m.page_bytes;
}

struct load {
    struct applier *applier;
    bool ok; /* a start ends at the first invalid row */
};

static bool load_row(struct applier *a, const struct changeset_row *row)
{
    switch (row->kind) {
    case CHANGESET_LEASE_GRANTED:
        return applier_load_lease(a, row->lease.id, row->lease.ttl_s,
                                  row->lease.granted_index);
    case CHANGESET_LEVEL:
        return applier_load_level(a, row->level);
    case CHANGESET_AUTH:
        return applier_load_auth(a, &row->auth);
    case CHANGESET_GUARD:
        return applier_load_guard(a, &row->guard);
    case CHANGESET_RETENTION:
        return kv_set_retention(applier_kv(a), &row->retention);
    case CHANGESET_REVMETA:
        return applier_load_revmeta(a, &row->revmeta);
    default:
        ASSERT(row->kind == CHANGESET_KV);
        return applier_load_change(a, &row->kv) != nullptr;
    }
}

static void take_row(void *context, const struct changeset_row *row)
{
    struct load *l = context;

    l->ok = l->ok && load_row(l->applier, row);
}

static void load(struct etcdfile *f)
{
    struct load l = {applier_new(), true};

    kv_load_compacted(applier_kv(l.applier), f->compacted);
    if (!import_rows(f, take_row, &l)) {
        ASSERT(f->error[0] != '\0');
    } else if (l.ok && applier_loaded(l.applier, 1, 1, 0, f->revision, 0)) {
        ASSERT(f->compacted <= f->revision);
        (void)kv_compact(applier_kv(l.applier), f->revision);
        while (applier_work(l.applier, 100)) {
        }
    }
    applier_free(l.applier);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *file;
    struct etcdfile f;

    if (size == 0) {
        return 0;
    }
    file = memcpy(mem_alloc(size, 1), data, size);
    (void)fix_meta(file, size, fix_meta(file, size, 0));
    if (etcdfile_open_bytes(&f, (struct slice){file, size})) {
        load(&f);
    }
    etcdfile_close(&f);
    free(file);
    return 0;
}
