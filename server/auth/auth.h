/*
 * auth.h - users, roles and permissions, as in etcd: may this user read or
 * write this key?
 *
 *     auth_check(), auth_check_user(), auth_check_root()   decide
 *     auth_apply()                                         change something
 *
 * Part of the replicated state machine, so it is deterministic: no clock, no
 * randomness. Passwords are hashed, and tokens are issued and verified, by
 * server/login/.
 *
 * How a request is authorized:
 * 1. When it arrives, its user becomes a struct auth_subject.
 * 2. A read is checked when its read index is applied, on the state that it
 *    reads.
 * 3. A write carries its subject in the command (user, auth_revision), and is
 *    checked when it is applied, so that permissions and writes have one order.
 *
 * Main thread.
 */
#ifndef PAWL_AUTH_H
#define PAWL_AUTH_H

#include "command.pb-c.h"
#include "proto/base/arena.h"
#include "proto/base/base.h"
#include "proto/base/status.h"

#define AUTH_ROOT "root" /* the name of the user and of the role */

struct auth; /* opaque */

enum auth_access {
    AUTH_READ = 1,
    AUTH_WRITE = 2,
};

/* The user of a request. All zero: a request without credentials. */
struct auth_subject {
    const char *user; /* borrowed */
    /*
     * The auth revision at which the user was identified: auth_revision() when
     * the password was checked; for a client certificate, the current revision,
     * or UINT64_MAX in a command. A later change of the password, or a user who
     * was deleted and created again, makes the subject invalid.
     */
    uint64_t revision;
};

/* ---- permission checks: always ST_OK while authentication is off --------- */

/*
 * May this user access all of these keys? access is AUTH_READ, AUTH_WRITE, or
 * both. The keys are given as in a RangeRequest: an empty range_end means one
 * key, and "\0" means all keys from key on.
 *
 * ST_USER_EMPTY         the request has no credentials
 * ST_PERMISSION_DENIED  also if the user does not exist
 * ST_AUTH_OLD_REVISION  the credentials were replaced: log in again
 */
enum status auth_check(const struct auth *a, struct auth_subject who,
                       struct slice key, struct slice range_end,
                       enum auth_access access);
/* Checks a request that any user may send. It returns the same statuses as
 * auth_check(). */
enum status auth_check_user(const struct auth *a, struct auth_subject who);
/* Checks a request that needs the role root. It returns the same statuses as
 * auth_check(), but ST_USER_NOT_FOUND if the user does not exist. */
enum status auth_check_root(const struct auth *a, struct auth_subject who);

/* ---- users and roles ----------------------------------------------------- */

struct auth_permission {
    struct slice key, range_end; /* as in auth_check() */
    enum auth_access access;     /* one or both */
};

/* The keys in [begin, end). If end.data is NULL, there is no upper bound. */
struct auth_range {
    struct slice begin, end; /* borrowed from permissions */
};

/* Ascending ranges that neither overlap nor touch. */
struct auth_ranges {
    struct auth_range *list;
    size_t n;
};

struct auth_role {
    char *name;
    struct auth_permission *permissions; /* ascending by key */
    size_t n_permissions;
    struct auth_ranges may_read, may_write; /* the merged permissions */
};

struct auth_user {
    char *name;
    char *password; /* a crypt(3) hash; if "", nobody can log in as this user */
    bool no_password; /* created for client certificates only */
    /* Credentials that were issued at an older auth revision are invalid. */
    uint64_t valid_from;
    uint64_t created; /* the auth revision at creation; 0: from a backup */
    char **roles;     /* ascending */
    size_t n_roles;
    bool is_root; /* it has the role root, and may do everything */
};

bool auth_is_enabled(const struct auth *a);
/*
 * The auth revision. It starts at 1, and rises with each change except
 * AuthEnable.
 */
uint64_t auth_revision(const struct auth *a);
/*
 * The key that signs tokens: the same on all members, new with each AuthEnable.
 * It is empty before the first AuthEnable. Valid until the next change.
 */
struct slice auth_token_key(const struct auth *a);
/*
 * The lists are ascending by name; a search returns NULL for an unknown name.
 * All results are valid until the next change.
 */
const struct auth_user *auth_users(const struct auth *a, size_t *n);
const struct auth_user *auth_find_user(const struct auth *a, const char *name);
const struct auth_role *auth_roles(const struct auth *a, size_t *n);
const struct auth_role *auth_find_role(const struct auth *a, const char *name);
/*
 * A number that differs between users, also between a deleted user and a new
 * one with the same name. It is 0 for the empty name, which a request has while
 * authentication is off.
 */
uint64_t auth_user_id(const struct auth *a, const char *name);
bool auth_user_has_role(const struct auth_user *u, const char *role);
/*
 * Returns a range of one of u's roles that contains key, or NULL. access is
 * AUTH_READ or AUTH_WRITE. Another role may permit the keys after that range.
 */
const struct auth_range *auth_find_range(const struct auth *a,
                                         const struct auth_user *u,
                                         enum auth_access access,
                                         struct slice key);
/* Encode p for a response, in the arena; key and range_end are borrowed. */
Authpb__Permission *auth_encode_permission(const struct auth_permission *p,
                                           struct arena *arena);

/* ---- logins -------------------------------------------------------------- */

/* At this limit, a new login replaces the one that would expire first. */
#define AUTH_LOGINS_MAX 65536

/* Returns true if the entry at index is a login that has not expired. */
bool auth_has_login(const struct auth *a, uint64_t index);
size_t auth_login_count(const struct auth *a);

/* ---- for server/state/ --------------------------------------------------- */

struct auth *auth_new(void);
void auth_free(struct auth *a);
/* The units of work (task.h) spent so far on merging the key ranges of users.
 */
size_t auth_work(const struct auth *a);

/* These numbers are stored in state.db: never change one. */
enum auth_record_kind {
    /* An AuthState; there is only one, and it has no name. */
    AUTH_RECORD_STATE = 1,
    AUTH_RECORD_ROLE = 2,  /* AuthRole */
    AUTH_RECORD_USER = 3,  /* AuthUser */
    AUTH_RECORD_LOGIN = 4, /* AuthLogin; its name is the log index */
};

/* One row of the table auth in state.db; see command.proto. */
struct auth_record {
    enum auth_record_kind kind;
    struct slice name;
    bool is_deleted;
    struct slice data; /* the encoded message */
};

/*
 * Make the change if it is allowed; the user must have the role root. *records
 * gets the changed records, from the arena; *n_records is 0 if nothing changed.
 *
 * The statuses are those of etcd. After an error nothing has changed.
 */
enum status auth_apply(struct auth *a, struct auth_subject who,
                       const Pawl__Command__V1__AuthChange *change,
                       struct arena *arena, struct auth_record **records,
                       size_t *n_records);
/* Returns true if the change adds a user, a role, or a grant to either. */
bool auth_change_adds(const Pawl__Command__V1__AuthChange *change);

/* The arguments that all changes of logins share. */
struct auth_login_change {
    uint64_t uptime_s; /* the cluster's uptime at this entry */
    uint64_t ttl_s;
    struct arena *arena; /* for the records */
    /* Receives each record that has changed. */
    void (*on_record)(void *context, const struct auth_record *record);
    void *context;
};

/* index must be higher than that of every other login. */
void auth_add_login(struct auth *a, uint64_t index,
                    const struct auth_login_change *c);
/* Restart the TTL of a login. A login that was removed stays removed. */
void auth_renew_login(struct auth *a, uint64_t index,
                      const struct auth_login_change *c);
/* Remove the logins whose TTL has passed. */
void auth_expire_logins(struct auth *a, const struct auth_login_change *c);

/*
 * Load a record into a new struct auth: first the state, then all roles, then
 * all users, then the logins in order. Returns false if the record is invalid.
 */
bool auth_load(struct auth *a, const struct auth_record *record);

#endif
