/*
 * record.c - converts users, roles and the other auth state to and from the
 * messages that are stored in state.db (command.proto).
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/auth/internal.h"

bool auth_access_from_type(int type, enum auth_access *access)
{
    switch (type) {
    case AUTHPB__PERMISSION__TYPE__READ:
        *access = AUTH_READ;
        return true;
    case AUTHPB__PERMISSION__TYPE__WRITE:
        *access = AUTH_WRITE;
        return true;
    case AUTHPB__PERMISSION__TYPE__READWRITE:
        *access = AUTH_READ | AUTH_WRITE;
        return true;
    default:
        return false;
    }
}

Authpb__Permission *auth_encode_permission(const struct auth_permission *p,
                                           struct arena *arena)
{
    Authpb__Permission *m = arena_alloc(arena, sizeof(*m));

    authpb__permission__init(m);
    m->permtype = p->access == AUTH_READ ? AUTHPB__PERMISSION__TYPE__READ
                  : p->access == AUTH_WRITE
                      ? AUTHPB__PERMISSION__TYPE__WRITE
                      : AUTHPB__PERMISSION__TYPE__READWRITE;
    m->key = bytes_of(p->key);
    m->range_end = bytes_of(p->range_end);
    return m;
}

struct slice auth_encode_state(const struct auth *a, struct arena *arena)
{
    Pawl__Command__V1__AuthState m = PAWL__COMMAND__V1__AUTH_STATE__INIT;

    m.enabled = a->enabled;
    m.revision = a->revision;
    m.token_key = bytes_of(a->token_key);
    return arena_pack(arena, &m.base);
}

struct slice auth_encode_user(const struct auth_user *u, struct arena *arena)
{
    Pawl__Command__V1__AuthUser m = PAWL__COMMAND__V1__AUTH_USER__INIT;

    m.password = u->password;
    m.no_password = u->no_password;
    m.since = u->valid_from;
    m.created = u->created;
    m.roles = u->roles;
    m.n_roles = u->n_roles;
    return arena_pack(arena, &m.base);
}

struct slice auth_encode_role(const struct auth_role *r, struct arena *arena)
{
    Pawl__Command__V1__AuthRole m = PAWL__COMMAND__V1__AUTH_ROLE__INIT;

    m.permissions =
        arena_alloc(arena, r->n_permissions * sizeof(m.permissions[0]));
    m.n_permissions = r->n_permissions;
    for (size_t i = 0; i < r->n_permissions; i++) {
        m.permissions[i] = auth_encode_permission(&r->permissions[i], arena);
    }
    return arena_pack(arena, &m.base);
}

/* ---- loading ------------------------------------------------------------- */

static bool load_state(struct auth *a, const Pawl__Command__V1__AuthState *m)
{
    a->enabled = m->enabled;
    a->revision = m->revision;
    auth_set_token_key(a, slice_of(m->token_key));
    return m->revision > 0;
}

static bool load_role(struct auth *a, const char *name,
                      const Pawl__Command__V1__AuthRole *m)
{
    struct auth_role *r;

    if (name[0] == '\0' || auth_role(a, name) != nullptr) {
        return false;
    }
    r = auth_add_role(a, name);
    for (size_t i = 0; i < m->n_permissions; i++) {
        const Authpb__Permission *p = m->permissions[i];
        enum auth_access access;

        if (!auth_access_from_type((int)p->permtype, &access)) {
            return false;
        }
        auth_role_add_permission(r, slice_of(p->key), slice_of(p->range_end),
                                 access);
    }
    auth_update_ranges(a, r);
    return true;
}

static bool load_user(struct auth *a, const char *name,
                      const Pawl__Command__V1__AuthUser *m)
{
    struct auth_user *u;

    if (name[0] == '\0' || auth_user(a, name) != nullptr) {
        return false;
    }
    u = auth_add_user(a, name);
    auth_set_password(u, m->password);
    u->no_password = m->no_password;
    u->valid_from = m->since;
    u->created = m->created;
    for (size_t i = 0; i < m->n_roles; i++) {
        if (auth_user_has_role(u, m->roles[i])) {
            return false;
        }
        auth_user_add_role(u, m->roles[i]);
    }
    return true;
}

bool auth_load(struct auth *a, const struct auth_record *record)
{
    static const ProtobufCMessageDescriptor *const descriptors[] = {
        [AUTH_RECORD_STATE] = &pawl__command__v1__auth_state__descriptor,
        [AUTH_RECORD_ROLE] = &pawl__command__v1__auth_role__descriptor,
        [AUTH_RECORD_USER] = &pawl__command__v1__auth_user__descriptor,
        [AUTH_RECORD_LOGIN] = &pawl__command__v1__auth_login__descriptor,
    };
    struct arena arena;
    const char *name;
    ProtobufCMessage *m;
    bool ok = false;

    if (record->kind < AUTH_RECORD_STATE || record->kind > AUTH_RECORD_LOGIN) {
        return false;
    }
    arena_init(&arena);
    name = arena_printf(&arena, "%.*s", (int)record->name.size,
                        (const char *)record->name.data);
    m = protobuf_c_message_unpack(descriptors[record->kind], &arena.allocator,
                                  record->data.size, record->data.data);
    if (m != nullptr && strlen(name) == record->name.size) {
        switch (record->kind) {
        case AUTH_RECORD_STATE:
            ok = name[0] == '\0' && load_state(a, (const void *)m);
            break;
        case AUTH_RECORD_ROLE:
            ok = load_role(a, name, (const void *)m);
            break;
        case AUTH_RECORD_USER:
            ok = load_user(a, name, (const void *)m);
            break;
        case AUTH_RECORD_LOGIN:
            ok = auth_load_login(a, name, (const void *)m);
            break;
        }
    }
    arena_release(&arena);
    return ok;
}
