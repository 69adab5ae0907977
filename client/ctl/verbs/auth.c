/*
 * auth.c - auth, user and role: as etcdctl has them, with the same output.
 */
#include <stdlib.h>
#include <string.h>

#include "client/ctl/base/connect.h"
#include "client/ctl/verbs/verbs.h"
#include "proto/base/base.h"

/* The end of the range of all keys from one on. */
static const ProtobufCBinaryData open_end = {1, (uint8_t *)""};

/* ---- auth ---------------------------------------------------------------- */

/* Sends a request that has only strings, which end with NULL. */
static enum pawl_status call(struct ctl *ctl, const char *method,
                             char *const *words, void *response)
{
    ProtobufCMessage *m = ctl_request_new(method, words);
    enum pawl_status st = ctl_call(ctl->pawl, method, m, response);

    free(m);
    return st;
}

/* As etcdctl, it gives the user root its role, if that is missing. */
static int run_enable(struct ctl *ctl)
{
    char root[] = "root";
    ProtobufCMessage *r;
    enum pawl_status st = ctl_call(ctl->pawl, ctl->verb->method, NULL, &r);

    if (st == PAWL_REFUSED &&
        strstr(pawl_error(ctl->pawl), "does not have root role") != NULL) {
        (void)call(ctl, "Auth/RoleAdd", (char *[]){root, NULL},
                   NULL); /* it may exist */
        st =
            call(ctl, "Auth/UserGrantRole", (char *[]){root, root, NULL}, NULL);
        if (st == PAWL_OK) {
            return ctl_run_method(ctl);
        }
    }
    if (st == PAWL_OK && ctl_is_for_people(&ctl->options)) {
        fputs(ctl->verb->text, ctl->out);
    }
    return ctl_report(ctl, st, ctl_plain_message, r);
}

/* ---- user ---------------------------------------------------------------- */

/* The new password of the user in the first argument becomes ctl->input. */
static int read_new_password(struct ctl *ctl)
{
    const char *user = ctl->arguments[0];
    char prompt[300];
    char *again;
    bool same;

    snprintf(prompt, sizeof(prompt), "Password of %s: ", user);
    ctl->input = ctl_read_password(ctl, prompt);
    if (ctl->input == NULL || ctl->input[0] == '\0') {
        return ctl_usage(ctl, NULL, "empty password");
    }
    if (!ctl->options.ask) {
        return CTL_OK;
    }
    snprintf(prompt, sizeof(prompt),
             "Type password of %s again for confirmation: ", user);
    again = ctl_read_password(ctl, prompt);
    same = again != NULL && strcmp(ctl->input, again) == 0;
    free(again);
    return same ? CTL_OK
                : ctl_usage(ctl, NULL, "given passwords are different");
}

/* "NAME:PASSWORD" has both, unless a flag says where the password is. */
static int prepare_user_add(struct ctl *ctl)
{
    bool has_none = ctl->options.no_password;
    const char *password = ctl->options.new_password;
    char *colon = strchr(ctl->arguments[0], ':');

    if (has_none && password != NULL) {
        return ctl_usage(ctl, NULL,
                         "--no-password excludes --new-user-password");
    }
    if (!has_none && password == NULL && colon != NULL) {
        *colon = '\0';
        password = colon + 1;
    }
    if (ctl->arguments[0][0] == '\0') {
        return ctl_usage(ctl, NULL, "empty user name is not allowed");
    }
    if (password != NULL) {
        ctl->input = mem_strdup(password);
    }
    return has_none || password != NULL ? CTL_OK : read_new_password(ctl);
}

static int run_user_add(struct ctl *ctl)
{
    Etcdserverpb__AuthUserAddRequest m =
        ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;

    options.no_password = ctl->input == NULL;
    m.name = ctl->arguments[0];
    m.password = ctl->input != NULL ? ctl->input : m.password;
    m.options = &options;
    return ctl_send(ctl, &m, "User {name} created\n");
}

static int run_passwd(struct ctl *ctl)
{
    Etcdserverpb__AuthUserChangePasswordRequest m =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;

    m.name = ctl->arguments[0];
    m.password = ctl->input;
    return ctl_send(ctl, &m, "Password updated\n");
}

/* ---- role ---------------------------------------------------------------- */

/* The end of the range of all keys that begin with key: from malloc. */
static ProtobufCBinaryData prefix_end(ProtobufCBinaryData key, uint8_t **own)
{
    size_t n = key.len;

    while (n > 0 && key.data[n - 1] == 0xff) {
        n--;
    }
    *own = mem_alloc(n + 1, 1);
    if (n == 0) {
        return open_end;
    }
    memcpy(*own, key.data, n);
    (*own)[n - 1]++;
    return (ProtobufCBinaryData){n, *own};
}

static void describe_permission(struct ctl_printer *p,
                                const Authpb__Permission *r)
{
    uint8_t *own;
    ProtobufCBinaryData end = prefix_end(r->key, &own);
    bool is_prefix = r->key.len > 0 && end.len == r->range_end.len &&
                     memcmp(end.data, r->range_end.data, end.len) == 0;
    bool is_open = r->range_end.len == 1 && r->range_end.data[0] == 0;
    char text[64];

    snprintf(text, sizeof(text), "\t%s%s\n",
             r->range_end.len == 0 ? "{key}"
             : is_open             ? "[{key}, <open ended>"
                                   : "[{key}, {range_end})",
             is_prefix ? " (prefix {key})" : "");
    ctl_message(p, r, NULL, text);
    free(own);
}

static void describe_if_read(struct ctl_printer *p, const void *result)
{
    const Authpb__Permission *r = result;

    if (r->permtype != AUTHPB__PERMISSION__TYPE__WRITE) {
        describe_permission(p, r);
    }
}

static void describe_if_write(struct ctl_printer *p, const void *result)
{
    const Authpb__Permission *r = result;

    if (r->permtype != AUTHPB__PERMISSION__TYPE__READ) {
        describe_permission(p, r);
    }
}

static void describe_role(struct ctl_printer *p, const void *result)
{
    const Etcdserverpb__AuthRoleGetResponse *r = result;
    const struct ctl_field more[] = {
        {"read", NULL, CTL_MESSAGES(r->perm, r->n_perm, describe_if_read),
         .json = CTL_NEVER},
        {"write", NULL, CTL_MESSAGES(r->perm, r->n_perm, describe_if_write),
         .json = CTL_NEVER},
        {0},
    };

    ctl_message(p, r, more, "KV Read:\n{read}KV Write:\n{write}");
}

static int get_role(struct ctl *ctl, char *name)
{
    Etcdserverpb__AuthRoleGetResponse *r;
    enum pawl_status st = call(ctl, "Auth/RoleGet", (char *[]){name, NULL}, &r);

    if (st == PAWL_OK && ctl_is_for_people(&ctl->options)) {
        fprintf(ctl->out, "Role %s\n", name);
    }
    return ctl_report(ctl, st, describe_role, r);
}

static int run_role_get(struct ctl *ctl)
{
    return get_role(ctl, ctl->arguments[0]);
}

static void describe_user(struct ctl_printer *p, const void *result)
{
    const Etcdserverpb__AuthUserGetResponse *r = result;
    const struct ctl_field more[] = {
        {"roles", NULL, CTL_TEXTS(r->roles, r->n_roles, " ")}, {0}};

    ctl_message(p, r, more, r->n_roles > 0 ? "Roles: {roles}\n" : "Roles:\n");
}

static int run_user_get(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    Etcdserverpb__AuthUserGetResponse *r;
    enum pawl_status st = call(ctl, "Auth/UserGet", ctl->arguments, &r);
    int code = CTL_OK;

    if (st == PAWL_OK && (o->detail || ctl_is_for_people(o))) {
        fprintf(ctl->out, "User: %s\n", ctl->arguments[0]);
    }
    if (st != PAWL_OK || !o->detail) {
        return ctl_report(ctl, st, describe_user, r);
    }
    for (size_t i = 0; i < r->n_roles && code == CTL_OK; i++) {
        fputc('\n', ctl->out);
        code = get_role(ctl, r->roles[i]);
    }
    pawl_free(r);
    return code;
}

/* The last arguments are KEY [END], and only END is optional. */
static int check_range(struct ctl *ctl)
{
    bool has_end = ctl->n == ctl->verb->max;

    if (has_end + ctl->options.prefix + ctl->options.from_key > 1) {
        return ctl_usage(ctl, ctl->verb,
                         "only one of END, --prefix and --from-key is allowed");
    }
    return CTL_OK;
}

/* words: KEY [END], and NULL. An empty key with --prefix or --from-key means
 * all keys. *own is to be freed. */
static Authpb__Permission range_of(const struct ctl_options *o, char **words,
                                   uint8_t **own)
{
    Authpb__Permission p = AUTHPB__PERMISSION__INIT;

    *own = NULL;
    p.key = (ProtobufCBinaryData){strlen(words[0]), (uint8_t *)words[0]};
    if (p.key.len == 0) {
        p.key = open_end; /* the first key */
        p.range_end = o->prefix || o->from_key ? open_end : p.range_end;
    } else if (o->prefix) {
        p.range_end = prefix_end(p.key, own);
    } else if (o->from_key) {
        p.range_end = open_end;
    } else if (words[1] != NULL) {
        p.range_end =
            (ProtobufCBinaryData){strlen(words[1]), (uint8_t *)words[1]};
    }
    return p;
}

static bool permits(const char *access, const char *what)
{
    return strcasecmp(access, what) == 0 ||
           strcasecmp(access, "readwrite") == 0;
}

static int check_permission(struct ctl *ctl)
{
    const char *access = ctl->arguments[1];

    if (!permits(access, "read") && !permits(access, "write")) {
        return ctl_usage(ctl, ctl->verb, "'%s' is not read, write or readwrite",
                         access);
    }
    return check_range(ctl);
}

static int run_grant_permission(struct ctl *ctl)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest m =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    const char *access = ctl->arguments[1];
    uint8_t *own;
    Authpb__Permission p = range_of(&ctl->options, ctl->arguments + 2, &own);
    int code;

    p.permtype = !permits(access, "write") ? AUTHPB__PERMISSION__TYPE__READ
                 : !permits(access, "read")
                     ? AUTHPB__PERMISSION__TYPE__WRITE
                     : AUTHPB__PERMISSION__TYPE__READWRITE;
    m.name = ctl->arguments[0];
    m.perm = &p;
    code = ctl_send(ctl, &m, "Role {name} updated\n");
    free(own);
    return code;
}

static int run_revoke_permission(struct ctl *ctl)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest m =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    uint8_t *own;
    Authpb__Permission p = range_of(&ctl->options, ctl->arguments + 1, &own);
    /* An empty argument is sent as a zero byte, which is not printed. */
    const char *key = ctl->arguments[1][0] != '\0' ? "{key}" : "";
    char text[80];
    int code;

    m.role = ctl->arguments[0];
    m.key = p.key;
    m.range_end = p.range_end;
    snprintf(text, sizeof(text),
             "Permission of %s%s%s is revoked from role {role}\n",
             p.range_end.len == 0 ? "key " : "range [", key,
             p.range_end.len == 0                ? ""
             : p.range_end.data == open_end.data ? ", <open ended>"
                                                 : ", {range_end})");
    code = ctl_send(ctl, &m, text);
    free(own);
    return code;
}

const struct ctl_verb ctl_auth_verbs[] = {
    {"auth", "enable", "", "turn authentication on",
     "Needs a user root. Every request needs a user from then on: --user.\n",
     .run = run_enable, .method = "Auth/AuthEnable",
     .text = "Authentication Enabled\n"},
    {"auth", "disable", "", "turn authentication off", .run = ctl_run_method,
     .method = "Auth/AuthDisable", .text = "Authentication Disabled\n"},
    {"auth", "status", "", "print whether authentication is on",
     .run = ctl_run_method, .method = "Auth/AuthStatus",
     .text =
         "Authentication Status: {enabled}\nAuthRevision: {authRevision}\n"},
    {"user", "add", "NAME[:PASSWORD]", "create a user",
     "Asks for the password if none is given.\n", .min = 1, .max = 1,
     .prepare = prepare_user_add,
     .flags = {CTL_FLAG(ask), CTL_FLAG(new_password), CTL_FLAG(no_password)},
     .run = run_user_add, .method = "Auth/UserAdd"},
    {"user", "delete", "NAME", "delete a user", .min = 1, .max = 1,
     .run = ctl_run_method, .method = "Auth/UserDelete",
     .text = "User {name} deleted\n"},
    {"user", "get", "NAME", "print the roles of a user", .min = 1, .max = 1,
     .flags = {CTL_FLAG(detail)}, .run = run_user_get},
    {"user", "list", "", "print all users", .run = ctl_run_method,
     .method = "Auth/UserList", .text = "{users}"},
    {"user", "passwd", "NAME", "change a password", .min = 1, .max = 1,
     .prepare = read_new_password, .flags = {CTL_FLAG(ask)}, .run = run_passwd,
     .method = "Auth/UserChangePassword"},
    {"user", "grant-role", "USER ROLE", "give a role to a user", .min = 2,
     .max = 2, .run = ctl_run_method, .method = "Auth/UserGrantRole",
     .text = "Role {role} is granted to user {user}\n"},
    {"user", "revoke-role", "USER ROLE", "take a role from a user", .min = 2,
     .max = 2, .run = ctl_run_method, .method = "Auth/UserRevokeRole",
     .text = "Role {role} is revoked from user {name}\n"},
    {"role", "add", "NAME", "create a role", .min = 1, .max = 1,
     .run = ctl_run_method, .method = "Auth/RoleAdd",
     .text = "Role {name} created\n"},
    {"role", "delete", "NAME", "delete a role", .min = 1, .max = 1,
     .run = ctl_run_method, .method = "Auth/RoleDelete",
     .text = "Role {role} deleted\n"},
    {"role", "get", "NAME", "print the permissions of a role", .min = 1,
     .max = 1, .run = run_role_get},
    {"role", "list", "", "print all roles", .run = ctl_run_method,
     .method = "Auth/RoleList", .text = "{roles}"},
    {"role", "grant-permission", "ROLE ACCESS KEY [END]",
     "permit read, write or readwrite", .min = 3, .max = 4,
     .prepare = check_permission,
     .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key)},
     .run = run_grant_permission, .method = "Auth/RoleGrantPermission"},
    {"role", "revoke-permission", "ROLE KEY [END]",
     "take a permission from a role", .min = 2, .max = 3,
     .prepare = check_range, .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key)},
     .run = run_revoke_permission, .method = "Auth/RoleRevokePermission"},
    {0},
};
