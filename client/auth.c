/*
 * auth.c - users, roles and permissions: etcd's Auth service.
 */
#include "client/internal.h"

/* A change is not repeated if it may have been applied: the second response
 * would be an error. */
static enum pawl_status run(struct pawl *p, const char *path,
                            const ProtobufCMessage *m,
                            const ProtobufCMessageDescriptor *response,
                            void *(*convert)(const void *m), void *result)
{
    const struct request r = {
        .path = path,
        .message = m,
        .response = response,
        .retry =
            convert != header_convert ? RETRY_IDEMPOTENT : RETRY_IF_NOT_APPLIED,
        .has_effect = convert == header_convert,
        .convert = convert,
    };

    return call_run_into(p, &r, result);
}

#define READ(p, name, m, response_name, convert, result)                       \
    run((p), "/etcdserverpb.Auth/" name, &(m)->base,                           \
        &etcdserverpb__##response_name##__descriptor, (convert), (result))
#define CHANGE(p, name, m, response_name, result)                              \
    READ(p, name, m, response_name, header_convert, result)

/* ---- on and off ---------------------------------------------------------- */

enum pawl_status pawl_auth_enable(struct pawl *p, struct pawl_header **result)
{
    Etcdserverpb__AuthEnableRequest m = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;

    return CHANGE(p, "AuthEnable", &m, auth_enable_response, result);
}

enum pawl_status pawl_auth_disable(struct pawl *p, struct pawl_header **result)
{
    Etcdserverpb__AuthDisableRequest m =
        ETCDSERVERPB__AUTH_DISABLE_REQUEST__INIT;

    return CHANGE(p, "AuthDisable", &m, auth_disable_response, result);
}

static void *status_convert(const void *m)
{
    const Etcdserverpb__AuthStatusResponse *from = m;
    struct pawl_auth_status_result *to = result_for(m, sizeof(*to));

    to->enabled = from->enabled;
    to->revision = from->authrevision;
    return to;
}

enum pawl_status pawl_auth_status(struct pawl *p,
                                  struct pawl_auth_status_result **result)
{
    Etcdserverpb__AuthStatusRequest m = ETCDSERVERPB__AUTH_STATUS_REQUEST__INIT;

    return READ(p, "AuthStatus", &m, auth_status_response, status_convert,
                result);
}

/* ---- users --------------------------------------------------------------- */

enum pawl_status pawl_user_add(struct pawl *p, const char *user,
                               const char *password,
                               struct pawl_header **result)
{
    Etcdserverpb__AuthUserAddRequest m =
        ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;

    options.no_password = password == NULL;
    m.name = (char *)user;
    m.password = (char *)(password != NULL ? password : "");
    m.options = &options;
    return CHANGE(p, "UserAdd", &m, auth_user_add_response, result);
}

enum pawl_status pawl_user_delete(struct pawl *p, const char *user,
                                  struct pawl_header **result)
{
    Etcdserverpb__AuthUserDeleteRequest m =
        ETCDSERVERPB__AUTH_USER_DELETE_REQUEST__INIT;

    m.name = (char *)user;
    return CHANGE(p, "UserDelete", &m, auth_user_delete_response, result);
}

enum pawl_status pawl_user_set_password(struct pawl *p, const char *user,
                                        const char *password,
                                        struct pawl_header **result)
{
    Etcdserverpb__AuthUserChangePasswordRequest m =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;

    m.name = (char *)user;
    m.password = (char *)password;
    return CHANGE(p, "UserChangePassword", &m,
                  auth_user_change_password_response, result);
}

enum pawl_status pawl_user_grant_role(struct pawl *p, const char *user,
                                      const char *role,
                                      struct pawl_header **result)
{
    Etcdserverpb__AuthUserGrantRoleRequest m =
        ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;

    m.user = (char *)user;
    m.role = (char *)role;
    return CHANGE(p, "UserGrantRole", &m, auth_user_grant_role_response,
                  result);
}

enum pawl_status pawl_user_revoke_role(struct pawl *p, const char *user,
                                       const char *role,
                                       struct pawl_header **result)
{
    Etcdserverpb__AuthUserRevokeRoleRequest m =
        ETCDSERVERPB__AUTH_USER_REVOKE_ROLE_REQUEST__INIT;

    m.name = (char *)user;
    m.role = (char *)role;
    return CHANGE(p, "UserRevokeRole", &m, auth_user_revoke_role_response,
                  result);
}

/* ---- lists --------------------------------------------------------------- */

static void *names_new(const void *m, char *const *names, size_t n)
{
    struct pawl_names_result *to = result_for(m, sizeof(*to));

    to->names = result_texts(to, names, n);
    to->n_names = n;
    return to;
}

static void *user_convert(const void *m)
{
    const Etcdserverpb__AuthUserGetResponse *from = m;

    return names_new(m, from->roles, from->n_roles);
}

static void *users_convert(const void *m)
{
    const Etcdserverpb__AuthUserListResponse *from = m;

    return names_new(m, from->users, from->n_users);
}

static void *roles_convert(const void *m)
{
    const Etcdserverpb__AuthRoleListResponse *from = m;

    return names_new(m, from->roles, from->n_roles);
}

enum pawl_status pawl_user_get(struct pawl *p, const char *user,
                               struct pawl_names_result **result)
{
    Etcdserverpb__AuthUserGetRequest m =
        ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;

    m.name = (char *)user;
    return READ(p, "UserGet", &m, auth_user_get_response, user_convert, result);
}

enum pawl_status pawl_user_list(struct pawl *p,
                                struct pawl_names_result **result)
{
    Etcdserverpb__AuthUserListRequest m =
        ETCDSERVERPB__AUTH_USER_LIST_REQUEST__INIT;

    return READ(p, "UserList", &m, auth_user_list_response, users_convert,
                result);
}

enum pawl_status pawl_role_list(struct pawl *p,
                                struct pawl_names_result **result)
{
    Etcdserverpb__AuthRoleListRequest m =
        ETCDSERVERPB__AUTH_ROLE_LIST_REQUEST__INIT;

    return READ(p, "RoleList", &m, auth_role_list_response, roles_convert,
                result);
}

/* ---- roles --------------------------------------------------------------- */

enum pawl_status pawl_role_add(struct pawl *p, const char *role,
                               struct pawl_header **result)
{
    Etcdserverpb__AuthRoleAddRequest m =
        ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;

    m.name = (char *)role;
    return CHANGE(p, "RoleAdd", &m, auth_role_add_response, result);
}

enum pawl_status pawl_role_delete(struct pawl *p, const char *role,
                                  struct pawl_header **result)
{
    Etcdserverpb__AuthRoleDeleteRequest m =
        ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;

    m.role = (char *)role;
    return CHANGE(p, "RoleDelete", &m, auth_role_delete_response, result);
}

static void *role_convert(const void *m)
{
    const Etcdserverpb__AuthRoleGetResponse *from = m;
    struct pawl_role_result *to = result_for(m, sizeof(*to));
    struct pawl_permission *list =
        result_alloc(to, from->n_perm, sizeof(*list));

    to->permissions = list;
    to->n_permissions = from->n_perm;
    for (size_t i = 0; i < from->n_perm; i++) {
        const Authpb__Permission *p = from->perm[i];

        list[i].key = result_bytes(to, p->key);
        list[i].end = result_bytes(to, p->range_end);
        list[i].read = p->permtype != AUTHPB__PERMISSION__TYPE__WRITE;
        list[i].write = p->permtype != AUTHPB__PERMISSION__TYPE__READ;
    }
    return to;
}

enum pawl_status pawl_role_get(struct pawl *p, const char *role,
                               struct pawl_role_result **result)
{
    Etcdserverpb__AuthRoleGetRequest m =
        ETCDSERVERPB__AUTH_ROLE_GET_REQUEST__INIT;

    m.role = (char *)role;
    return READ(p, "RoleGet", &m, auth_role_get_response, role_convert, result);
}

enum pawl_status pawl_role_grant(struct pawl *p, const char *role,
                                 const struct pawl_permission *permission,
                                 struct pawl_header **result)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest m =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission perm = AUTHPB__PERMISSION__INIT;

    result_give(NULL, result);
    if (!permission->read && !permission->write) {
        return pawl_fail(p, PAWL_INVALID,
                         "a permission must be to read, to write, or both");
    }
    perm.permtype = !permission->write  ? AUTHPB__PERMISSION__TYPE__READ
                    : !permission->read ? AUTHPB__PERMISSION__TYPE__WRITE
                                        : AUTHPB__PERMISSION__TYPE__READWRITE;
    perm.key = bytes_to(permission->key);
    perm.range_end = bytes_to(permission->end);
    m.name = (char *)role;
    m.perm = &perm;
    return CHANGE(p, "RoleGrantPermission", &m,
                  auth_role_grant_permission_response, result);
}

enum pawl_status pawl_role_revoke(struct pawl *p, const char *role,
                                  struct pawl_bytes key, struct pawl_bytes end,
                                  struct pawl_header **result)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest m =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;

    m.role = (char *)role;
    m.key = bytes_to(key);
    m.range_end = bytes_to(end);
    return CHANGE(p, "RoleRevokePermission", &m,
                  auth_role_revoke_permission_response, result);
}
