/*
 * change.c - commands that change users, roles and permissions. Each function
 * completes all validation before it changes anything, and reports the records
 * that it changed.
 */
#include <limits.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "server/auth/internal.h"

struct changed {
    struct auth *auth;
    struct arena *arena;
    struct auth_record *records;
    size_t n, capacity;
};

/* ---- changed records ----------------------------------------------------- */

static struct auth_record *
add_record(struct changed *c, enum auth_record_kind kind, const char *name)
{
    struct auth_record *r;

    if (c->n == c->capacity) {
        struct auth_record *old = c->records;

        c->capacity = c->n > 0 ? c->n * 2 : 4;
        c->records = arena_alloc(c->arena, c->capacity * sizeof(*old));
        if (c->n > 0) {
            memcpy(c->records, old, c->n * sizeof(*old));
        }
    }
    r = &c->records[c->n++];
    *r = (struct auth_record){.kind = kind};
    r->name.size = strlen(name);
    r->name.data = arena_copy(c->arena, name, r->name.size);
    return r;
}

static void record_user(struct changed *c, const struct auth_user *u)
{
    add_record(c, AUTH_RECORD_USER, u->name)->data =
        auth_encode_user(u, c->arena);
}

static void record_role(struct changed *c, const struct auth_role *r)
{
    add_record(c, AUTH_RECORD_ROLE, r->name)->data =
        auth_encode_role(r, c->arena);
}

/* ---- users --------------------------------------------------------------- */

static enum status add_user(struct changed *c,
                            const Etcdserverpb__AuthUserAddRequest *rq)
{
    struct auth_user *u;

    if (rq->name[0] == '\0') {
        return ST_USER_EMPTY;
    }
    if (auth_user(c->auth, rq->name) != nullptr) {
        return ST_USER_EXIST;
    }
    u = auth_add_user(c->auth, rq->name);
    u->no_password = rq->options != nullptr && rq->options->no_password;
    u->created = u->valid_from = c->auth->revision + 1;
    if (!u->no_password) {
        auth_set_password(u, rq->hashedpassword);
    }
    record_user(c, u);
    return ST_OK;
}

static enum status delete_user(struct changed *c,
                               const Etcdserverpb__AuthUserDeleteRequest *rq)
{
    struct auth_user *u = auth_user(c->auth, rq->name);

    if (c->auth->enabled && strcmp(rq->name, AUTH_ROOT) == 0) {
        return ST_INVALID_AUTH_MGMT;
    }
    if (u == nullptr) {
        return ST_USER_NOT_FOUND;
    }
    add_record(c, AUTH_RECORD_USER, u->name)->is_deleted = true;
    auth_remove_user(c->auth, u);
    return ST_OK;
}

static enum status
change_password(struct changed *c,
                const Etcdserverpb__AuthUserChangePasswordRequest *rq)
{
    struct auth_user *u = auth_user(c->auth, rq->name);

    if (u == nullptr) {
        return ST_USER_NOT_FOUND;
    }
    if (!u->no_password) {
        auth_set_password(u, rq->hashedpassword);
    }
    u->valid_from = c->auth->revision + 1;
    record_user(c, u);
    return ST_OK;
}

static enum status grant_role(struct changed *c,
                              const Etcdserverpb__AuthUserGrantRoleRequest *rq)
{
    struct auth_user *u = auth_user(c->auth, rq->user);

    if (u == nullptr) {
        return ST_USER_NOT_FOUND;
    }
    /* The role root need not exist. */
    if (strcmp(rq->role, AUTH_ROOT) != 0 &&
        auth_role(c->auth, rq->role) == nullptr) {
        return ST_ROLE_NOT_FOUND;
    }
    if (auth_user_has_role(u, rq->role)) {
        return ST_OK;
    }
    auth_user_add_role(u, rq->role);
    record_user(c, u);
    return ST_OK;
}

static void take_role(struct changed *c, struct auth_user *u, const char *role)
{
    auth_user_remove_role(u, role);
    record_user(c, u);
}

static enum status
revoke_role(struct changed *c,
            const Etcdserverpb__AuthUserRevokeRoleRequest *rq)
{
    struct auth_user *u = auth_user(c->auth, rq->name);

    if (c->auth->enabled && strcmp(rq->name, AUTH_ROOT) == 0 &&
        strcmp(rq->role, AUTH_ROOT) == 0) {
        return ST_INVALID_AUTH_MGMT;
    }
    if (u == nullptr) {
        return ST_USER_NOT_FOUND;
    }
    if (!auth_user_has_role(u, rq->role)) {
        return ST_ROLE_NOT_GRANTED;
    }
    take_role(c, u, rq->role);
    return ST_OK;
}

/* ---- roles --------------------------------------------------------------- */

static enum status add_role(struct changed *c,
                            const Etcdserverpb__AuthRoleAddRequest *rq)
{
    if (rq->name[0] == '\0') {
        return ST_ROLE_EMPTY;
    }
    if (auth_role(c->auth, rq->name) != nullptr) {
        return ST_ROLE_EXIST;
    }
    record_role(c, auth_add_role(c->auth, rq->name));
    return ST_OK;
}

static enum status delete_role(struct changed *c,
                               const Etcdserverpb__AuthRoleDeleteRequest *rq)
{
    struct auth *a = c->auth;
    struct auth_role *r = auth_role(a, rq->role);

    if (a->enabled && strcmp(rq->role, AUTH_ROOT) == 0) {
        return ST_INVALID_AUTH_MGMT;
    }
    if (r == nullptr) {
        return ST_ROLE_NOT_FOUND;
    }
    for (size_t i = 0; i < a->n_users; i++) {
        if (auth_user_has_role(&a->users[i], rq->role)) {
            take_role(c, &a->users[i], rq->role);
        }
    }
    add_record(c, AUTH_RECORD_ROLE, r->name)->is_deleted = true;
    auth_remove_role(a, r);
    return ST_OK;
}

/* An empty range is invalid, and so is a range that starts at the empty key. */
static bool is_valid_range(struct slice key, struct slice range_end)
{
    return key.size > 0 &&
           (range_end.size == 0 || slice_compare(key, range_end) < 0 ||
            (range_end.size == 1 && range_end.data[0] == 0));
}

static enum status
grant_permission(struct changed *c,
                 const Etcdserverpb__AuthRoleGrantPermissionRequest *rq)
{
    struct auth_role *r = auth_role(c->auth, rq->name);
    struct auth_permission *p;
    struct slice key, range_end;
    enum auth_access access;

    if (rq->perm == nullptr) {
        return ST_PERMISSION_NOT_GIVEN;
    }
    key = slice_of(rq->perm->key);
    range_end = slice_of(rq->perm->range_end);
    if (!is_valid_range(key, range_end) ||
        !auth_access_from_type((int)rq->perm->permtype, &access)) {
        return ST_INVALID_AUTH_MGMT;
    }
    if (r == nullptr) {
        return ST_ROLE_NOT_FOUND;
    }
    p = auth_permission(r, key, range_end);
    if (p != nullptr) {
        p->access = access;
    } else {
        auth_role_add_permission(r, key, range_end, access);
    }
    auth_update_ranges(c->auth, r);
    record_role(c, r);
    return ST_OK;
}

static enum status
revoke_permission(struct changed *c,
                  const Etcdserverpb__AuthRoleRevokePermissionRequest *rq)
{
    struct auth_role *r = auth_role(c->auth, rq->role);
    struct auth_permission *p;

    if (r == nullptr) {
        return ST_ROLE_NOT_FOUND;
    }
    p = auth_permission(r, slice_of(rq->key), slice_of(rq->range_end));
    if (p == nullptr) {
        return ST_PERMISSION_NOT_GRANTED;
    }
    /*
     * Remove the range in a loop, because a role that was restored from etcd
     * may have it several times.
     */
    while (p != nullptr) {
        auth_role_remove_permission(c->auth, r, p);
        p = auth_permission(r, slice_of(rq->key), slice_of(rq->range_end));
    }
    record_role(c, r);
    return ST_OK;
}

/* ---- enabling and disabling ---------------------------------------------- */

static enum status enable(struct changed *c,
                          const Pawl__Command__V1__AuthEnable *rq)
{
    struct auth_user *root = auth_user(c->auth, AUTH_ROOT);

    if (c->auth->enabled) {
        return ST_OK;
    }
    if (root == nullptr) {
        return ST_ROOT_USER_NOT_EXIST;
    }
    if (!root->is_root) {
        return ST_ROOT_ROLE_NOT_EXIST;
    }
    c->auth->enabled = true;
    auth_set_token_key(c->auth, slice_of(rq->token_key));
    return ST_OK;
}

/* The two switches below have no default, so that the build fails if one of
 * them is missing a kind of change. protobuf-c adds INT_MAX to each enum. */
#pragma GCC diagnostic error "-Wswitch"
#define CHANGE(name) PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_##name

static enum status change_one(struct changed *c,
                              const Pawl__Command__V1__AuthChange *change)
{
    switch (change->change_case) {
    case CHANGE(ENABLE):
        return enable(c, change->enable);
    case CHANGE(DISABLE):
        c->auth->enabled = false;
        return ST_OK;
    case CHANGE(USER_ADD):
        return add_user(c, change->user_add);
    case CHANGE(USER_DELETE):
        return delete_user(c, change->user_delete);
    case CHANGE(USER_CHANGE_PASSWORD):
        return change_password(c, change->user_change_password);
    case CHANGE(USER_GRANT_ROLE):
        return grant_role(c, change->user_grant_role);
    case CHANGE(USER_REVOKE_ROLE):
        return revoke_role(c, change->user_revoke_role);
    case CHANGE(ROLE_ADD):
        return add_role(c, change->role_add);
    case CHANGE(ROLE_DELETE):
        return delete_role(c, change->role_delete);
    case CHANGE(ROLE_GRANT_PERMISSION):
        return grant_permission(c, change->role_grant_permission);
    case CHANGE(ROLE_REVOKE_PERMISSION):
        return revoke_permission(c, change->role_revoke_permission);
    case CHANGE(TOKEN_KEY):
        auth_set_token_key(c->auth, slice_of(change->token_key));
        return ST_OK;
    case CHANGE(_NOT_SET): /* a kind that only a later version has */
    case INT_MAX:
        break;
    }
    return ST_COMMAND_NOT_APPLIED;
}

enum status auth_apply(struct auth *a, struct auth_subject who,
                       const Pawl__Command__V1__AuthChange *change,
                       struct arena *arena, struct auth_record **records,
                       size_t *n_records)
{
    struct changed c = {.auth = a, .arena = arena};
    uint64_t revision = a->revision;
    bool was_enabled = a->enabled;
    /* Only a restore proposes a token key, so it needs no permission. */
    bool is_token_key = change->change_case == CHANGE(TOKEN_KEY);
    enum status st = is_token_key ? ST_OK : auth_check_root(a, who);

    if (st == ST_OK) {
        st = change_one(&c, change);
    }
    if (c.n > 0 || (was_enabled && !a->enabled)) {
        a->revision++;
    }
    if (a->revision != revision || a->enabled != was_enabled || is_token_key) {
        add_record(&c, AUTH_RECORD_STATE, "")->data =
            auth_encode_state(a, arena);
    }
    *records = c.records;
    *n_records = c.n;
    return st;
}

bool auth_change_adds(const Pawl__Command__V1__AuthChange *change)
{
    switch (change->change_case) {
    case CHANGE(USER_ADD):
    case CHANGE(USER_GRANT_ROLE):
    case CHANGE(ROLE_ADD):
    case CHANGE(ROLE_GRANT_PERMISSION):
        return true;
    case CHANGE(ENABLE):
    case CHANGE(DISABLE):
    case CHANGE(USER_DELETE):
    case CHANGE(USER_CHANGE_PASSWORD):
    case CHANGE(USER_REVOKE_ROLE):
    case CHANGE(ROLE_DELETE):
    case CHANGE(ROLE_REVOKE_PERMISSION):
    case CHANGE(TOKEN_KEY):
    case CHANGE(_NOT_SET):
    case INT_MAX:
        break;
    }
    return false;
}
