/*
 * internal.h - the tables of users and roles, which the files of server/auth/
 * share.
 */
#ifndef PAWL_AUTH_INTERNAL_H
#define PAWL_AUTH_INTERNAL_H

#include "server/auth/auth.h"

struct auth_login {
    uint64_t index;    /* the index of its log entry */
    uint64_t expiry_s; /* in cluster uptime */
};

struct auth {
    bool enabled;
    uint64_t revision;       /* the auth revision; see struct auth_subject */
    struct slice token_key;  /* owned */
    struct auth_user *users; /* users and roles are both ascending by name */
    size_t n_users;
    struct auth_role *roles;
    size_t n_roles;
    struct auth_login *logins; /* ascending by index */
    size_t n_logins, logins_capacity;
    size_t work; /* see auth_work() */
};

/* Find a user or role in order to change it. Returns NULL if there is none. */
struct auth_user *auth_user(struct auth *a, const char *name);
struct auth_role *auth_role(struct auth *a, const char *name);

/*
 * Add an empty user or role; the name must be unused. Pointers to other users
 * or roles become invalid.
 */
struct auth_user *auth_add_user(struct auth *a, const char *name);
struct auth_role *auth_add_role(struct auth *a, const char *name);
void auth_remove_user(struct auth *a, struct auth_user *u);
/* The role must have been revoked from all users. */
void auth_remove_role(struct auth *a, struct auth_role *r);

void auth_set_password(struct auth_user *u, const char *hash);
void auth_set_token_key(struct auth *a, struct slice key);
/*
 * Add a role to u, or remove one. u must not have a role that is added, and
 * must have a role that is removed.
 */
void auth_user_add_role(struct auth_user *u, const char *role);
void auth_user_remove_role(struct auth_user *u, const char *role);

/* The permission for exactly this range, or NULL. */
struct auth_permission *auth_permission(const struct auth_role *r,
                                        struct slice key,
                                        struct slice range_end);
/*
 * Add a permission for a new range. key and range_end are copied. Call
 * auth_update_ranges() afterwards.
 */
void auth_role_add_permission(struct auth_role *r, struct slice key,
                              struct slice range_end, enum auth_access access);
/* Remove p, and update the role's ranges, which point into its keys. */
void auth_role_remove_permission(struct auth *a, struct auth_role *r,
                                 struct auth_permission *p);

/* Recompute may_read and may_write from the role's permissions. */
void auth_update_ranges(struct auth *a, struct auth_role *role);

/* These return the encoded message, in the arena. */
struct slice auth_encode_state(const struct auth *a, struct arena *arena);
struct slice auth_encode_user(const struct auth_user *u, struct arena *arena);
struct slice auth_encode_role(const struct auth_role *r, struct arena *arena);

/* The part of auth_load() for a login. */
bool auth_load_login(struct auth *a, const char *name,
                     const Pawl__Command__V1__AuthLogin *m);

/* Returns false if etcd has no such type of permission. */
bool auth_access_from_type(int type, enum auth_access *access);

#endif
