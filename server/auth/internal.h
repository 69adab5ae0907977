/*
 * internal.h - what the files of server/auth/ share: the tables of users and
 * roles.
 */
#ifndef PAWL_AUTH_INTERNAL_H
#define PAWL_AUTH_INTERNAL_H

#include "server/auth/auth.h"

struct auth {
    bool enabled;
    uint64_t revision;
    struct slice token_key;  /* owned */
    struct auth_user *users; /* ascending by name, as roles */
    size_t n_users;
    struct auth_role *roles;
    size_t n_roles;
};

/* For what is about to change. NULL: there is none. */
struct auth_user *auth_user(struct auth *a, const char *name);
struct auth_role *auth_role(struct auth *a, const char *name);

/* A new one, without anything but the name, which must be free. Others of its
 * kind move. */
struct auth_user *auth_add_user(struct auth *a, const char *name);
struct auth_role *auth_add_role(struct auth *a, const char *name);
void auth_remove_user(struct auth *a, struct auth_user *u);
/* No user may have it any more. */
void auth_remove_role(struct auth *a, struct auth_role *r);

void auth_set_password(struct auth_user *u, const char *hash);
void auth_set_token_key(struct auth *a, struct slice key);
/* role is not one of u's yet; it is. Then auth_update_ranges(). */
void auth_user_add_role(struct auth_user *u, const char *role);
void auth_user_remove_role(struct auth_user *u, const char *role);

/* The permission for exactly this range, or NULL. */
struct auth_permission *auth_permission(const struct auth_role *r,
                                        struct slice key,
                                        struct slice range_end);
/* There is none for this range yet. key and range_end are copied. */
void auth_role_add_permission(struct auth_role *r, struct slice key,
                              struct slice range_end, enum auth_access access);
/* Remove it, and no longer refer to it: updates the ranges of users. */
void auth_role_remove_permission(struct auth *a, struct auth_role *r,
                                 struct auth_permission *p);

/* may_read, may_write and is_root follow the roles. */
void auth_update_ranges(const struct auth *a, struct auth_user *u);
/* Of all users that have the role. */
void auth_update_ranges_of_role(struct auth *a, const char *role);

/* The encoded message, in the arena. */
struct slice auth_encode_state(const struct auth *a, struct arena *arena);
struct slice auth_encode_user(const struct auth_user *u, struct arena *arena);
struct slice auth_encode_role(const struct auth_role *r, struct arena *arena);

/* False: etcd has no such type. */
bool auth_access_from_type(int type, enum auth_access *access);

#endif
