/*
 * import.c - turns each pair of a bucket into a row of state.db. The functions
 * that read a pair return false if it is invalid.
 */
#include "server/backup/import.h"

#include "etcd/storage.pb-c.h"
#include "proto/base/bytes.h"

struct importer {
    import_visit *visit;
    void *context;
    /*
     * Pawl wrote the file, and etcd has not opened it since: see struct
     * etcdfile.
     */
    bool is_of_pawl;
    struct arena arena; /* the memory for one pair */
    Pawl__Command__V1__AuthState auth;
};

/* Returns NULL if value is not a valid message of that type. */
static const void *unpack(struct importer *im,
                          const ProtobufCMessageDescriptor *descriptor,
                          struct slice value)
{
    arena_reset(&im->arena);
    return protobuf_c_message_unpack(descriptor, &im->arena.allocator,
                                     value.size, value.data);
}

/* ---- leases and keys ----------------------------------------------------- */

static bool read_lease(void *context, struct slice key, struct slice value)
{
    struct importer *im = context;
    const Etcdfile__Lease *m = unpack(im, &etcdfile__lease__descriptor, value);
    struct changeset_row row = {.kind = CHANGESET_LEASE_GRANTED};

    if (m == nullptr || !etcdfile_take_number(&key, &row.lease.id) ||
        key.size > 0 || row.lease.id != m->id) {
        return false;
    }
    row.lease.ttl_s = m->ttl;
    row.lease.granted_index =
        m->pawl_orphaned && im->is_of_pawl ? LEASE_ORPHANED : 1;
    im->visit(im->context, &row);
    return true;
}

static void read_change(void *context, const struct etcdfile_change *c)
{
    struct importer *im = context;
    struct changeset_row row = {.kind = CHANGESET_KV};

    row.kv.mod_revision = c->revision;
    row.kv.sub = c->sub;
    row.kv.deleted = c->deleted;
    row.kv.key = slice_of(c->pair->key);
    if (!c->deleted) {
        row.kv.create_revision = c->pair->create_revision;
        row.kv.version = c->pair->version;
        row.kv.lease = c->pair->lease;
        row.kv.value = slice_of(c->pair->value);
    }
    im->visit(im->context, &row);
}

/* ---- users and roles ----------------------------------------------------- */

static void visit_auth(struct importer *im, enum auth_record_kind kind,
                       struct slice name, const ProtobufCMessage *m)
{
    struct changeset_row row = {.kind = CHANGESET_AUTH};

    row.auth.kind = kind;
    row.auth.name = name;
    row.auth.data = arena_pack(&im->arena, m);
    im->visit(im->context, &row);
}

static bool read_auth_state(void *context, struct slice key, struct slice value)
{
    struct importer *im = context;
    int64_t revision;

    if (slice_is(key, ETCDFILE_AUTH_ENABLED)) {
        im->auth.enabled = value.size == 1 && value.data[0] == 1;
        return value.size == 1 && value.data[0] <= 1;
    }
    if (!slice_is(key, ETCDFILE_AUTH_REVISION) ||
        !etcdfile_take_number(&value, &revision) || revision < 0) {
        /*
         * Reject an unknown key, because a corrupt key must not turn
         * authentication off.
         */
        return false;
    }
    im->auth.revision = revision > 0 ? (uint64_t)revision : 1;
    return true;
}

/* The name in the message must equal the key. This also rejects a name with a
 * zero byte, which would be taken for a shorter name. */
static bool read_role(void *context, struct slice key, struct slice value)
{
    struct importer *im = context;
    const Etcdfile__Role *from = unpack(im, &etcdfile__role__descriptor, value);
    Pawl__Command__V1__AuthRole m = PAWL__COMMAND__V1__AUTH_ROLE__INIT;

    if (from == nullptr || !slice_is(key, from->name)) {
        return false;
    }
    m.permissions = from->permissions;
    m.n_permissions = from->n_permissions;
    visit_auth(im, AUTH_RECORD_ROLE, key, &m.base);
    return true;
}

static bool read_user(void *context, struct slice key, struct slice value)
{
    struct importer *im = context;
    const Etcdfile__User *from = unpack(im, &etcdfile__user__descriptor, value);
    Pawl__Command__V1__AuthUser m = PAWL__COMMAND__V1__AUTH_USER__INIT;

    if (from == nullptr || !slice_is(key, from->name)) {
        return false;
    }
    m.password = from->password;
    m.no_password = from->options != nullptr && from->options->no_password;
    m.roles = from->roles;
    m.n_roles = from->n_roles;
    /*
     * Use the newest auth revision, because the last change may have been to
     * this password.
     */
    m.since = im->auth.revision;
    visit_auth(im, AUTH_RECORD_USER, key, &m.base);
    return true;
}

/* The key that signs tokens stays empty, because the new cluster makes its
 * own. */
static bool read_auth(struct importer *im, struct etcdfile *f)
{
    pawl__command__v1__auth_state__init(&im->auth);
    im->auth.revision = 1;
    if (!etcdfile_each(f, BUCKET_AUTH, read_auth_state, im)) {
        return false;
    }
    visit_auth(im, AUTH_RECORD_STATE, slice_of_text(""), &im->auth.base);
    return etcdfile_each(f, BUCKET_ROLES, read_role, im) &&
           etcdfile_each(f, BUCKET_USERS, read_user, im);
}

/* ---- the bucket pawl ----------------------------------------------------- */

static bool read_revmeta(struct importer *im, struct slice key,
                         struct slice value)
{
    struct changeset_row row = {.kind = CHANGESET_REVMETA};

    if (!etcdfile_take_number(&key, &row.revmeta.revision) || key.size > 0 ||
        !etcdfile_take_number(&value, &row.revmeta.time_s) ||
        !etcdfile_take_number(&value, &row.revmeta.uptime_s)) {
        return false;
    }
    row.revmeta.user = value;
    im->visit(im->context, &row);
    return true;
}

bool import_retention(struct slice key, struct slice value,
                      struct retention_row *row)
{
    *row = (struct retention_row){};
    if (!etcdfile_take_number(&key, &row->low) ||
        !etcdfile_take_number(&value, &row->high)) {
        return false;
    }
    row->prefix = key;
    return true;
}

static bool read_retention(struct importer *im, struct slice key,
                           struct slice value)
{
    struct changeset_row row = {.kind = CHANGESET_RETENTION};

    if (!import_retention(key, value, &row.retention)) {
        return false;
    }
    im->visit(im->context, &row);
    return true;
}

static bool read_level(struct importer *im, struct slice key)
{
    int64_t level;

    if (!etcdfile_take_number(&key, &level) || key.size > 0 || level < 0 ||
        level > UINT32_MAX) {
        return false;
    }
    im->visit(im->context, &(struct changeset_row){.kind = CHANGESET_LEVEL,
                                                   .level = (unsigned)level});
    return true;
}

static bool read_own(void *context, struct slice key, struct slice value)
{
    struct importer *im = context;

    if (slice_take_prefix(&key, ETCDFILE_LEVEL)) {
        return read_level(im, key);
    }
    if (slice_take_prefix(&key, ETCDFILE_GUARD)) {
        im->visit(im->context, &(struct changeset_row){.kind = CHANGESET_GUARD,
                                                       .guard = {key, value}});
        return true;
    }
    if (slice_take_prefix(&key, ETCDFILE_RETENTION)) {
        return read_retention(im, key, value);
    }
    return !slice_take_prefix(&key, ETCDFILE_REVMETA) ||
           read_revmeta(im, key, value);
}

bool import_rows(struct etcdfile *f, import_visit *visit, void *context)
{
    struct importer im = {
        .visit = visit, .context = context, .is_of_pawl = f->is_of_pawl};
    bool ok;

    arena_init(&im.arena);
    ok = etcdfile_each(f, BUCKET_LEASE, read_lease, &im) && read_auth(&im, f) &&
         (!f->is_of_pawl || etcdfile_each(f, BUCKET_PAWL, read_own, &im)) &&
         etcdfile_each_change(f, read_change, &im);
    arena_release(&im.arena);
    return ok;
}
