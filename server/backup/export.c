/*
 * export.c - turns each row of state.db into a key-value pair in a bucket of
 * etcd's file. proto/etcdfile/README.md lists the buckets, and the rows that
 * are left out.
 */
#include "server/backup/export.h"

#include <stdlib.h>

#include "etcd/storage.pb-c.h"
#include "proto/base/bytes.h"
#include "proto/etcdfile/etcdfile.h"
#include "server/kv/pack.h"
#include "server/statedb/dump.h"

/* Work charged per row, in addition to its key and value. */
#define ROW_BYTES 64

struct exporter {
    char *path;
    /* The backup is saved without a quorum, and is marked as such. */
    bool is_stale;
    struct statedb_dump *dump; /* NULL: not open yet */
    struct changeset state;
    struct bolt_header header;  /* zero until the first pass has ended */
    struct bolt_writer *writer; /* NULL: no pass is in progress */
    struct buffer key, value;   /* the next key-value pair */
    struct arena arena;         /* the memory for one row */
    size_t work_bytes; /* the work done in this step of export_measure() */
    struct buffer out; /* pages for export_read() */
    size_t out_offset; /* the first byte of out that is not read */
    const char *error; /* NULL: see statedb_dump_error() */
};

/* ---- pairs --------------------------------------------------------------- */

static void append(struct buffer *to, struct slice s)
{
    buffer_append(to, s.data, s.size);
}

/* Write the pair in e->key and e->value. Returns false if its key is out of
 * order. */
static bool put(struct exporter *e, enum etcdfile_bucket bucket)
{
    bool ok = bolt_put(e->writer, bucket, slice_of_buffer(&e->key),
                       slice_of_buffer(&e->value));

    e->work_bytes += e->key.size + e->value.size;
    e->key.size = e->value.size = 0;
    return ok;
}

static bool put_named(struct exporter *e, enum etcdfile_bucket bucket,
                      const char *name)
{
    append(&e->key, slice_of_text(name));
    return put(e, bucket);
}

static bool put_change(struct exporter *e, const struct kv_change *c)
{
    Mvccpb__KeyValue m = MVCCPB__KEY_VALUE__INIT;

    m.key = bytes_of(c->key);
    if (!c->deleted) {
        m.create_revision = c->create_revision;
        m.mod_revision = c->mod_revision;
        m.version = c->version;
        m.value = bytes_of(c->value);
        m.lease = c->lease;
    }
    etcdfile_put_revision(&e->key, c->mod_revision, c->sub, c->deleted);
    pack_fields(&e->value, &m.base);
    return put(e, BUCKET_KEY);
}

static bool put_lease(struct exporter *e, const struct changeset_row *row)
{
    Etcdfile__Lease m = ETCDFILE__LEASE__INIT;

    m.id = row->lease.id;
    m.ttl = row->lease.ttl_s;
    m.pawl_orphaned = row->lease.granted_index == LEASE_ORPHANED;
    etcdfile_put_number(&e->key, m.id);
    pack_fields(&e->value, &m.base);
    return put(e, BUCKET_LEASE);
}

static bool put_level(struct exporter *e, unsigned level)
{
    append(&e->key, slice_of_text(ETCDFILE_LEVEL));
    etcdfile_put_number(&e->key, level);
    return put(e, BUCKET_PAWL);
}

static bool put_guard(struct exporter *e, const struct guard *g)
{
    append(&e->key, slice_of_text(ETCDFILE_GUARD));
    append(&e->key, g->prefix);
    append(&e->value, g->lock);
    return put(e, BUCKET_PAWL);
}

static bool put_retention(struct exporter *e, const struct retention_row *r)
{
    append(&e->key, slice_of_text(ETCDFILE_RETENTION));
    etcdfile_put_number(&e->key, r->low);
    append(&e->key, r->prefix);
    etcdfile_put_number(&e->value, r->high);
    return put(e, BUCKET_PAWL);
}

static bool put_revmeta(struct exporter *e, const struct revmeta_record *s)
{
    append(&e->key, slice_of_text(ETCDFILE_REVMETA));
    etcdfile_put_number(&e->key, s->revision);
    etcdfile_put_number(&e->value, s->time_s);
    etcdfile_put_number(&e->value, s->uptime_s);
    append(&e->value, s->user);
    return put(e, BUCKET_PAWL);
}

/* ---- users and roles ----------------------------------------------------- */

static bool put_auth_state(struct exporter *e, struct slice data)
{
    const Pawl__Command__V1__AuthState *from =
        pawl__command__v1__auth_state__unpack(&e->arena.allocator, data.size,
                                              data.data);

    if (from == nullptr) {
        return false;
    }
    buffer_append(&e->value, from->enabled ? "\1" : "\0", 1);
    if (!put_named(e, BUCKET_AUTH, ETCDFILE_AUTH_ENABLED)) {
        return false;
    }
    etcdfile_put_number(&e->value, (int64_t)from->revision);
    return put_named(e, BUCKET_AUTH, ETCDFILE_AUTH_REVISION);
}

static bool put_role(struct exporter *e, char *name, struct slice data)
{
    const Pawl__Command__V1__AuthRole *from =
        pawl__command__v1__auth_role__unpack(&e->arena.allocator, data.size,
                                             data.data);
    Etcdfile__Role m = ETCDFILE__ROLE__INIT;

    if (from == nullptr) {
        return false;
    }
    m.name = name;
    m.permissions = from->permissions;
    m.n_permissions = from->n_permissions;
    pack_fields(&e->value, &m.base);
    return put_named(e, BUCKET_ROLES, name);
}

static bool put_user(struct exporter *e, char *name, struct slice data)
{
    const Pawl__Command__V1__AuthUser *from =
        pawl__command__v1__auth_user__unpack(&e->arena.allocator, data.size,
                                             data.data);
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    Etcdfile__User m = ETCDFILE__USER__INIT;

    if (from == nullptr) {
        return false;
    }
    options.no_password = from->no_password;
    m.name = name;
    m.password = from->password;
    m.roles = from->roles;
    m.n_roles = from->n_roles;
    m.options = &options;
    pack_fields(&e->value, &m.base);
    return put_named(e, BUCKET_USERS, name);
}

static bool put_auth(struct exporter *e, const struct auth_record *r)
{
    char *name;

    arena_reset(&e->arena);
    if (r->kind == AUTH_RECORD_LOGIN) {
        return true; /* tokens are invalid in a restored cluster */
    }
    if (r->kind == AUTH_RECORD_STATE) {
        return put_auth_state(e, r->data);
    }
    name = arena_printf(&e->arena, "%.*s", (int)r->name.size,
                        (const char *)r->name.data);
    return r->kind == AUTH_RECORD_ROLE ? put_role(e, name, r->data)
                                       : put_user(e, name, r->data);
}

/* ---- a pass through the copy --------------------------------------------- */

static bool put_row(struct exporter *e, const struct changeset_row *row)
{
    switch (row->kind) {
    case CHANGESET_KV:
        return put_change(e, &row->kv);
    case CHANGESET_LEASE_GRANTED:
        return put_lease(e, row);
    case CHANGESET_AUTH:
        return put_auth(e, &row->auth);
    case CHANGESET_LEVEL:
        return put_level(e, row->level);
    case CHANGESET_GUARD:
        return put_guard(e, &row->guard);
    case CHANGESET_RETENTION:
        return put_retention(e, &row->retention);
    case CHANGESET_REVMETA:
        return put_revmeta(e, &row->revmeta);
    default:
        return true; /* backups omit cluster metadata */
    }
}

static bool put_compacted(struct exporter *e, const char *name)
{
    etcdfile_put_revision(&e->value, e->state.compacted, 0, false);
    return put_named(e, BUCKET_META, name);
}

/*
 * etcd's file does not store the current revision. A reader uses the revision
 * of the last change, or the compacted revision if that is higher.
 */
static void begin_pass(struct exporter *e)
{
    bool is_measured = e->header.n_pages > 0, ok;

    e->writer = bolt_writer_new(etcdfile_buckets, BUCKET_COUNT,
                                is_measured ? &e->header : nullptr,
                                is_measured ? &e->out : nullptr);
    etcdfile_put_number(&e->value, (int64_t)statedb_dump_cluster_id(e->dump));
    ok = put_named(e, BUCKET_PAWL, ETCDFILE_CLUSTER_ID);
    append(&e->value, slice_of_text(ETCDFILE_FORMAT_NOW));
    ok = ok && put_named(e, BUCKET_PAWL, ETCDFILE_FORMAT) &&
         (!e->is_stale || put_named(e, BUCKET_PAWL, ETCDFILE_STALE)) &&
         (e->state.compacted < 0 || (put_compacted(e, ETCDFILE_COMPACTED) &&
                                     put_compacted(e, ETCDFILE_COMPACTING)));
    ASSERT(ok);
}

static enum statedb_status end_pass(struct exporter *e)
{
    struct bolt_header h = bolt_finish(e->writer);

    bolt_writer_free(e->writer);
    e->writer = nullptr;
    if (e->header.n_pages > 0 && h.n_pages != e->header.n_pages) {
        e->error = "the copy of state.db changed while it was being read";
        return STATEDB_IO;
    }
    e->header = h;
    return STATEDB_OK;
}

static enum statedb_status export_row(struct exporter *e)
{
    struct changeset_row row;
    bool done;
    enum statedb_status st = statedb_dump_next(e->dump, &row, &done);

    if (st != STATEDB_OK) {
        return st;
    }
    if (done) {
        return end_pass(e);
    }
    e->work_bytes += ROW_BYTES;
    if (!put_row(e, &row)) {
        e->error =
            "the copy of state.db contains an invalid or out-of-order row";
        return STATEDB_CORRUPT;
    }
    return STATEDB_OK;
}

/* ---- the interface ------------------------------------------------------- */

struct exporter *export_new(const char *path, bool is_stale)
{
    struct exporter *e = mem_alloc(1, sizeof(*e));

    e->path = mem_strdup(path);
    e->is_stale = is_stale;
    arena_init(&e->arena);
    return e;
}

void export_free(struct exporter *e)
{
    if (e == nullptr) {
        return;
    }
    statedb_dump_close(e->dump);
    bolt_writer_free(e->writer);
    buffer_release(&e->key);
    buffer_release(&e->value);
    buffer_release(&e->out);
    arena_release(&e->arena);
    free(e->path);
    free(e);
}

enum statedb_status export_measure(struct exporter *e, size_t bytes_max)
{
    enum statedb_status st = STATEDB_OK;

    ASSERT(export_size(e) == 0);
    if (e->dump == nullptr) {
        st = statedb_dump_open(e->path, true, &e->dump, &e->state);
        if (st != STATEDB_OK) {
            return st;
        }
        statedb_dump_skip_values(e->dump);
        begin_pass(e);
    }
    e->work_bytes = 0;
    while (st == STATEDB_OK && e->writer != nullptr &&
           e->work_bytes < bytes_max) {
        st = export_row(e);
    }
    if (export_size(e) > 0) {
        begin_pass(e);
    }
    return st;
}

uint64_t export_size(const struct exporter *e)
{
    return e->header.n_pages * BOLT_PAGE_BYTES;
}

/* The writer produces the last pages only after the last row. So before the
 * last byte is returned, all rows have been checked, and it is certain that
 * none is missing. */
enum statedb_status export_read(struct exporter *e, uint8_t *to, size_t size)
{
    if (e->out.size - e->out_offset < size) {
        buffer_consume(&e->out, e->out_offset);
        e->out_offset = 0;
    }
    while (e->out.size - e->out_offset < size) {
        enum statedb_status st;

        ASSERT(e->writer != nullptr);
        st = export_row(e);
        if (st != STATEDB_OK) {
            return st;
        }
    }
    memcpy(to, e->out.data + e->out_offset, size);
    e->out_offset += size;
    return STATEDB_OK;
}

const char *export_error(const struct exporter *e)
{
    return e->error != nullptr ? e->error : statedb_dump_error(e->dump);
}
