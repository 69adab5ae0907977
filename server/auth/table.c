/*
 * table.c - the users and roles in memory: two arrays that are sorted by name.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/array.h"
#include "server/auth/internal.h"

/* ---- creating and freeing ------------------------------------------------ */

struct auth *auth_new(void)
{
    struct auth *a = mem_alloc(1, sizeof(*a));

    a->revision = 1;
    return a;
}

static void release_user(struct auth_user *u)
{
    free(u->name);
    free(u->password);
    for (size_t i = 0; i < u->n_roles; i++) {
        free(u->roles[i]);
    }
    free(u->roles);
}

static void release_permission(struct auth_permission *p)
{
    free((void *)p->key.data);
    free((void *)p->range_end.data);
}

static void release_role(struct auth_role *r)
{
    free(r->name);
    for (size_t i = 0; i < r->n_permissions; i++) {
        release_permission(&r->permissions[i]);
    }
    free(r->permissions);
    free(r->may_read.list);
    free(r->may_write.list);
}

void auth_free(struct auth *a)
{
    if (a == nullptr) {
        return;
    }
    for (size_t i = 0; i < a->n_users; i++) {
        release_user(&a->users[i]);
    }
    for (size_t i = 0; i < a->n_roles; i++) {
        release_role(&a->roles[i]);
    }
    free(a->users);
    free(a->roles);
    free(a->logins);
    free((void *)a->token_key.data);
    free(a);
}

/* ---- lookup -------------------------------------------------------------- */

/* Users and roles both begin with their name, so one search serves both. */
struct named {
    char *name;
};

/* The index at which the item with this name is, or would be inserted. */
static size_t index_of(const void *list, size_t n, size_t item_size,
                       const char *name, bool *found)
{
    size_t low = 0, high = n;

    *found = false;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct named *item =
            (const void *)((const char *)list + middle * item_size);
        int order = strcmp(item->name, name);

        if (order == 0) {
            *found = true;
            return middle;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct auth_user *auth_user(struct auth *a, const char *name)
{
    bool found;
    size_t i =
        index_of(a->users, a->n_users, sizeof(a->users[0]), name, &found);

    return found ? &a->users[i] : nullptr;
}

struct auth_role *auth_role(struct auth *a, const char *name)
{
    bool found;
    size_t i =
        index_of(a->roles, a->n_roles, sizeof(a->roles[0]), name, &found);

    return found ? &a->roles[i] : nullptr;
}

const struct auth_user *auth_find_user(const struct auth *a, const char *name)
{
    return auth_user((struct auth *)a, name);
}

const struct auth_role *auth_find_role(const struct auth *a, const char *name)
{
    return auth_role((struct auth *)a, name);
}

const struct auth_user *auth_users(const struct auth *a, size_t *n)
{
    *n = a->n_users;
    return a->users;
}

const struct auth_role *auth_roles(const struct auth *a, size_t *n)
{
    *n = a->n_roles;
    return a->roles;
}

bool auth_is_enabled(const struct auth *a)
{
    return a->enabled;
}

uint64_t auth_revision(const struct auth *a)
{
    return a->revision;
}

struct slice auth_token_key(const struct auth *a)
{
    return a->token_key;
}

static size_t role_index(const struct auth_user *u, const char *role,
                         bool *found)
{
    return index_of(u->roles, u->n_roles, sizeof(u->roles[0]), role, found);
}

bool auth_user_has_role(const struct auth_user *u, const char *role)
{
    bool found;

    (void)role_index(u, role, &found);
    return found;
}

/* ---- changes ------------------------------------------------------------- */

struct auth_user *auth_add_user(struct auth *a, const char *name)
{
    bool found;
    size_t i =
        index_of(a->users, a->n_users, sizeof(a->users[0]), name, &found);

    ASSERT(!found);
    ARRAY_INSERT(a->users, a->n_users, i,
                 (struct auth_user){.name = mem_strdup(name),
                                    .password = mem_strdup("")});
    return &a->users[i];
}

struct auth_role *auth_add_role(struct auth *a, const char *name)
{
    bool found;
    size_t i =
        index_of(a->roles, a->n_roles, sizeof(a->roles[0]), name, &found);

    ASSERT(!found);
    ARRAY_INSERT(a->roles, a->n_roles, i,
                 (struct auth_role){.name = mem_strdup(name)});
    return &a->roles[i];
}

void auth_remove_user(struct auth *a, struct auth_user *u)
{
    release_user(u);
    ARRAY_REMOVE(a->users, a->n_users, (size_t)(u - a->users));
}

void auth_remove_role(struct auth *a, struct auth_role *r)
{
    release_role(r);
    ARRAY_REMOVE(a->roles, a->n_roles, (size_t)(r - a->roles));
}

void auth_set_password(struct auth_user *u, const char *hash)
{
    free(u->password);
    u->password = mem_strdup(hash);
}

/* Copy bytes and append a zero byte, which auth_update_ranges() needs. */
static struct slice copy(struct slice bytes)
{
    uint8_t *data = mem_alloc(bytes.size + 1, 1);

    if (bytes.size > 0) {
        memcpy(data, bytes.data, bytes.size);
    }
    return (struct slice){data, bytes.size};
}

void auth_set_token_key(struct auth *a, struct slice key)
{
    free((void *)a->token_key.data);
    a->token_key = copy(key);
}

void auth_user_add_role(struct auth_user *u, const char *role)
{
    bool found;
    size_t i = role_index(u, role, &found);

    ASSERT(!found);
    ARRAY_INSERT(u->roles, u->n_roles, i, mem_strdup(role));
    u->is_root = auth_user_has_role(u, AUTH_ROOT);
}

void auth_user_remove_role(struct auth_user *u, const char *role)
{
    bool found;
    size_t i = role_index(u, role, &found);

    ASSERT(found);
    free(u->roles[i]);
    ARRAY_REMOVE(u->roles, u->n_roles, i);
    u->is_root = auth_user_has_role(u, AUTH_ROOT);
}

struct auth_permission *auth_permission(const struct auth_role *r,
                                        struct slice key,
                                        struct slice range_end)
{
    for (size_t i = 0; i < r->n_permissions; i++) {
        if (slice_equal(r->permissions[i].key, key) &&
            slice_equal(r->permissions[i].range_end, range_end)) {
            return &r->permissions[i];
        }
    }
    return nullptr;
}

void auth_role_add_permission(struct auth_role *r, struct slice key,
                              struct slice range_end, enum auth_access access)
{
    size_t i = r->n_permissions;

    while (i > 0 && slice_compare(key, r->permissions[i - 1].key) < 0) {
        i--;
    }
    ARRAY_INSERT(r->permissions, r->n_permissions, i,
                 (struct auth_permission){copy(key), copy(range_end), access});
}

void auth_role_remove_permission(struct auth *a, struct auth_role *r,
                                 struct auth_permission *p)
{
    struct auth_permission removed = *p;

    ARRAY_REMOVE(r->permissions, r->n_permissions,
                 (size_t)(p - r->permissions));
    auth_update_ranges(a, r);
    release_permission(&removed);
}
