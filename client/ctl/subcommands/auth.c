/*
 * auth.c - the subcommands auth, user and role, with the same output as in
 * etcdctl.
 */
#include <stdlib.h>
#include <string.h>

#include "client/c/range.h"
#include "client/ctl/base/connect.h"
#include "client/ctl/base/password.h"
#include "client/ctl/subcommands/kv.h"
#include "client/ctl/subcommands/subcommands.h"
#include "proto/base/base.h"
#include "proto/base/status.h"

/* ---- auth ---------------------------------------------------------------- */

/* Like etcdctl, this grants the root role to the root user if the user does not
 * have it yet. */
static int run_enable(struct ctl *ctl)
{
    char root[] = "root";
    ProtobufCMessage *r;
    enum pawl_status st = ctl_call(ctl->pawl, "Auth/AuthEnable", nullptr, &r);

    if (st == PAWL_REJECTED &&
        ctl_last_cause(ctl->pawl) == CAUSE_NO_ROOT_ROLE) {
        /*
         * The result is ignored, because this fails if the role exists already.
         */
        (void)ctl_call_words(ctl->pawl, "Auth/RoleAdd",
                             (char *[]){root, nullptr}, nullptr);
        st = ctl_call_words(ctl->pawl, "Auth/UserGrantRole",
                            (char *[]){root, root, nullptr}, nullptr);
        st = st == PAWL_OK ? ctl_call(ctl->pawl, "Auth/AuthEnable", nullptr, &r)
                           : st;
    }
    return ctl_report_with(ctl, st, ctl_plain_message, r,
                           "Authentication Enabled\n");
}

/* ---- user ---------------------------------------------------------------- */

/* Reads the new password for the user in the first argument into ctl->input. */
static int read_new_password(struct ctl *ctl)
{
    const char *user = ctl->arguments[0];
    char prompt[300];
    const char *password, *again;
    bool is_whole;

    snprintf(prompt, sizeof(prompt), "Password of %s: ", user);
    password = ctl_read_password(ctl, prompt, &is_whole);
    if (password != nullptr && !is_whole) {
        return ctl_usage(ctl, nullptr,
                         "the password contains a zero byte or a carriage "
                         "return; is the input binary, or UTF-16?");
    }
    if (password == nullptr || password[0] == '\0') {
        return ctl_usage(ctl, nullptr, "empty password");
    }
    ctl->input = mem_strdup(password);
    if (!ctl->options.ask) {
        return CTL_OK;
    }
    snprintf(prompt, sizeof(prompt),
             "Type password of %s again for confirmation: ", user);
    again = ctl_read_password(ctl, prompt, &is_whole);
    return again != nullptr && strcmp(ctl->input, again) == 0
               ? CTL_OK
               : ctl_usage(ctl, nullptr, "given passwords are different");
}

/* The argument may be "NAME:PASSWORD", unless --no-password or
 * --new-user-password is given. */
static int prepare_user_add(struct ctl *ctl)
{
    bool has_none = ctl->options.no_password;
    const char *password = ctl->options.new_password;
    char *colon = strchr(ctl->arguments[0], ':');

    if (has_none && password != nullptr) {
        return ctl_usage(
            ctl, nullptr,
            "--no-password cannot be used with --new-user-password");
    }
    if (!has_none && password == nullptr && colon != nullptr) {
        *colon = '\0';
        password = colon + 1;
    }
    if (ctl->arguments[0][0] == '\0') {
        return ctl_usage(ctl, nullptr, "empty user name is not allowed");
    }
    if (password != nullptr) {
        ctl->input = mem_strdup(password);
    }
    return has_none || password != nullptr ? CTL_OK : read_new_password(ctl);
}

static int run_user_add(struct ctl *ctl)
{
    Etcdserverpb__AuthUserAddRequest m =
        ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;

    options.no_password = ctl->input == nullptr;
    m.name = ctl->arguments[0];
    m.password = ctl->input != nullptr ? ctl->input : m.password;
    m.options = &options;
    return ctl_send(ctl, &m, "User {name} created\n");
}

static int run_passwd(struct ctl *ctl)
{
    char *words[] = {ctl->arguments[0], ctl->input, nullptr};
    ProtobufCMessage *m = ctl_request_new(ctl->subcommand->method, words);
    int code = ctl_send(ctl, ctl_keep(ctl, m), "Password updated\n");

    if (code != CTL_OK && strstr(pawl_error(ctl->pawl),
                                 status_text(ST_NO_PASSWORD_USER)) != nullptr) {
        fputs("A user that was created without a password cannot get one. "
              "Delete it, add it with a password, and grant its roles again.\n",
              ctl->err);
    }
    return code;
}

/* ---- role ---------------------------------------------------------------- */

/* The API encodes the end of an unbounded range as a single zero byte. */
static bool is_open_end(ProtobufCBinaryData end)
{
    return end.len == 1 && end.data[0] == 0;
}

static void describe_permission(struct ctl_printer *p,
                                const Authpb__Permission *r)
{
    struct range prefix = {};
    bool is_prefix =
        r->key.len > 0 &&
        range_init(&prefix, ctl_bytes_of(r->key), pawl_text(""), true, false) &&
        prefix.end.size == r->range_end.len &&
        memcmp(prefix.end.data, r->range_end.data, prefix.end.size) == 0;
    char text[64];

    snprintf(text, sizeof(text), "\t%s%s\n",
             r->range_end.len == 0       ? "{key}"
             : is_open_end(r->range_end) ? "[{key}, <open ended>"
                                         : "[{key}, {range_end})",
             is_prefix ? " (prefix {key})" : "");
    ctl_message(p, r, nullptr, text);
    free(prefix.own);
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
        {"read", nullptr, CTL_MESSAGES(r->perm, r->n_perm, describe_if_read),
         .json = CTL_NEVER},
        {"write", nullptr, CTL_MESSAGES(r->perm, r->n_perm, describe_if_write),
         .json = CTL_NEVER},
        {},
    };

    ctl_message(p, r, more, "KV Read:\n{read}KV Write:\n{write}");
}

static int get_role(struct ctl *ctl, char *name)
{
    Etcdserverpb__AuthRoleGetResponse *r;
    enum pawl_status st = ctl_call_words(ctl->pawl, "Auth/RoleGet",
                                         (char *[]){name, nullptr}, &r);

    return ctl_report_with(ctl, st, describe_role, r, "Role %s\n", name);
}

static int run_role_get(struct ctl *ctl)
{
    return get_role(ctl, ctl->arguments[0]);
}

static void describe_user(struct ctl_printer *p, const void *result)
{
    const Etcdserverpb__AuthUserGetResponse *r = result;
    const struct ctl_field more[] = {
        {"roles", nullptr, CTL_TEXTS(r->roles, r->n_roles, " ")}, {}};

    ctl_message(p, r, more, r->n_roles > 0 ? "Roles: {roles}\n" : "Roles:\n");
}

static int run_user_get(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    Etcdserverpb__AuthUserGetResponse *r;
    enum pawl_status st =
        ctl_call_words(ctl->pawl, "Auth/UserGet", ctl->arguments, &r);
    int code = CTL_OK;

    if (st == PAWL_OK && (o->detail || ctl_is_human_readable(o))) {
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
    bool has_end = ctl->n == ctl->subcommand->max;

    if (has_end + ctl->options.prefix + ctl->options.from_key > 1) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "only one of END, --prefix and --from-key can be given");
    }
    return CTL_OK;
}

/* words is KEY [END], and ends with NULL. An empty key stands for the lowest
 * possible key; with --prefix or --from-key it means all keys. etcdctl ignores
 * END after an empty key. */
static Authpb__Permission range_of(struct ctl *ctl, char **words)
{
    Authpb__Permission p = AUTHPB__PERMISSION__INIT;
    bool has_key = words[0][0] != '\0';
    bool has_end = words[1] != nullptr && (has_key || !ctl->options.as_etcdctl);
    struct range r;

    /* check_range() has made sure that this succeeds. */
    (void)range_init(&r, pawl_text(words[0]),
                     pawl_text(has_end ? words[1] : ""), ctl->options.prefix,
                     ctl->options.from_key);
    ctl_keep(ctl, r.own);
    p.key = ctl_binary_of(has_key ? r.key : pawl_bytes_of("", 1));
    p.range_end = ctl_binary_of(r.end);
    return p;
}

static bool permits(const char *access, const char *what)
{
    return strcasecmp(access, what) == 0 ||
           strcasecmp(access, "readwrite") == 0;
}

static Authpb__Permission__Type type_of(const char *access)
{
    if (!permits(access, "write")) {
        return AUTHPB__PERMISSION__TYPE__READ;
    }
    return permits(access, "read") ? AUTHPB__PERMISSION__TYPE__READWRITE
                                   : AUTHPB__PERMISSION__TYPE__WRITE;
}

static int check_permission(struct ctl *ctl)
{
    const char *access = ctl->arguments[1];

    if (!permits(access, "read") && !permits(access, "write")) {
        return ctl_usage(
            ctl, ctl->subcommand,
            "invalid permission type '%s': expected read, write or readwrite",
            access);
    }
    if ((ctl->options.prefix || ctl->options.from_key || ctl->n == 4) &&
        !ctl->options.as_etcdctl &&
        ctl_check_all_keys(ctl, ctl->arguments[2]) != CTL_OK) {
        return CTL_USAGE;
    }
    return check_range(ctl);
}

static int run_grant_permission(struct ctl *ctl)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest m =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission p = range_of(ctl, ctl->arguments + 2);

    p.permtype = type_of(ctl->arguments[1]);
    m.name = ctl->arguments[0];
    m.perm = &p;
    return ctl_send(ctl, &m, "Role {name} updated\n");
}

static int run_revoke_permission(struct ctl *ctl)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest m =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    Authpb__Permission p = range_of(ctl, ctl->arguments + 1);
    /* An empty key is sent as a zero byte, which must not be printed. */
    const char *key = ctl->arguments[1][0] != '\0' ? "{key}" : "";
    char text[80];

    m.role = ctl->arguments[0];
    m.key = p.key;
    m.range_end = p.range_end;
    snprintf(text, sizeof(text),
             "Permission of %s%s%s is revoked from role {role}\n",
             p.range_end.len == 0 ? "key " : "range [", key,
             p.range_end.len == 0       ? ""
             : is_open_end(p.range_end) ? ", <open ended>"
                                        : ", {range_end})");
    return ctl_send(ctl, &m, text);
}

/* ---- user provision ------------------------------------------------------ */

/* An argument USER[:ACCESS:PREFIX]. Omitted parts are NULL. */
struct provision {
    char *user, *access, *prefix;
    Authpb__Permission range; /* set if there is a prefix */
};

static struct provision parse_provision(struct ctl *ctl, const char *argument)
{
    char *rest = ctl_keep(ctl, mem_strdup(argument));
    struct provision p = {};

    p.user = strsep(&rest, ":");
    p.access = strsep(&rest, ":");
    p.prefix = rest; /* it may contain colons */
    if (p.prefix != nullptr) {
        ctl->options.prefix = true; /* for range_of() */
        p.range = range_of(ctl, (char *[]){p.prefix, nullptr});
        p.range.permtype = type_of(p.access);
    }
    return p;
}

/* An empty prefix is rejected, because it would permit all keys. */
static int check_provisions(struct ctl *ctl)
{
    for (int i = 0; i < ctl->n; i++) {
        struct provision p = parse_provision(ctl, ctl->arguments[i]);
        bool has_permission =
            p.prefix != nullptr && p.prefix[0] != '\0' &&
            (permits(p.access, "read") || permits(p.access, "write"));

        if (p.user[0] == '\0' || (p.access != nullptr && !has_permission)) {
            return ctl_usage(ctl, ctl->subcommand,
                             "invalid argument '%s': expected USER or "
                             "USER:read|write|readwrite:PREFIX",
                             ctl->arguments[i]);
        }
    }
    return CTL_OK;
}

/* Creates the user and its role, unless they exist, and adds the permission. */
static enum pawl_status provision(struct ctl *ctl, struct provision p)
{
    Etcdserverpb__AuthUserAddRequest add =
        ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Etcdserverpb__AuthRoleGrantPermissionRequest grant =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    enum pawl_status st;

    options.no_password = true;
    add.options = &options;
    add.name = p.user;
    grant.name = p.user; /* the role has the name of its user */
    st = ctl_call(ctl->pawl, "Auth/UserAdd", &add, nullptr);
    if (st == PAWL_OK || st == PAWL_EXISTS) {
        st = ctl_call_words(ctl->pawl, "Auth/RoleAdd",
                            (char *[]){p.user, nullptr}, nullptr);
    }
    if (st == PAWL_OK || st == PAWL_EXISTS) {
        st = ctl_call_words(ctl->pawl, "Auth/UserGrantRole",
                            (char *[]){p.user, p.user, nullptr}, nullptr);
    }
    if (st == PAWL_OK && p.prefix != nullptr) {
        grant.perm = &p.range;
        st = ctl_call(ctl->pawl, "Auth/RoleGrantPermission", &grant, nullptr);
    }
    return st;
}

static bool is_same(ProtobufCBinaryData a, ProtobufCBinaryData b)
{
    return slice_compare((struct slice){a.data, a.len},
                         (struct slice){b.data, b.len}) == 0;
}

/* Returns true if an argument gives the user access to the range. */
static bool is_listed(struct ctl *ctl, const struct provision *all,
                      const char *user, const Authpb__Permission *range)
{
    for (int i = 0; i < ctl->n; i++) {
        if (all[i].prefix != nullptr && strcmp(all[i].user, user) == 0 &&
            is_same(all[i].range.key, range->key) &&
            is_same(all[i].range.range_end, range->range_end)) {
            return true;
        }
    }
    return false;
}

/* Revokes the permissions of the user's role that no argument lists. */
static enum pawl_status revoke_others(struct ctl *ctl,
                                      const struct provision *all, char *user)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest m =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    Etcdserverpb__AuthRoleGetResponse *r;
    enum pawl_status st = ctl_call_words(ctl->pawl, "Auth/RoleGet",
                                         (char *[]){user, nullptr}, &r);

    m.role = user;
    for (size_t i = 0; st == PAWL_OK && i < r->n_perm; i++) {
        if (is_listed(ctl, all, user, r->perm[i])) {
            continue;
        }
        m.key = r->perm[i]->key;
        m.range_end = r->perm[i]->range_end;
        fputs("Revoking from role ", ctl->err);
        ctl_print_escaped(ctl->err, pawl_text(user));
        fputs(" the permission for ", ctl->err);
        ctl_print_quoted(ctl->err, ctl_bytes_of(m.key));
        fputs(", which is not listed.\n", ctl->err);
        st = ctl_call(ctl->pawl, "Auth/RoleRevokePermission", &m, nullptr);
    }
    pawl_free(r);
    return st;
}

/* The grants come first, so that a user whose prefix is narrowed or widened
 * keeps its access throughout. The role root may access everything. */
static int run_provision(struct ctl *ctl)
{
    struct provision *all =
        ctl_keep(ctl, mem_alloc((size_t)ctl->n, sizeof(*all)));
    enum pawl_status st = PAWL_OK;

    for (int i = 0; i < ctl->n && st == PAWL_OK; i++) {
        all[i] = parse_provision(ctl, ctl->arguments[i]);
        st = provision(ctl, all[i]);
    }
    for (int i = 0; i < ctl->n && st == PAWL_OK; i++) {
        if (strcmp(all[i].user, "root") != 0) {
            st = revoke_others(ctl, all, all[i].user);
        }
    }
    return ctl_finish(ctl, st);
}

const struct ctl_subcommand ctl_auth_subcommands[] = {
    {"auth", "enable", "", "enable authentication",
     "Requires a user named root. From then on, every request must be\n"
     "authenticated: see --user.\n",
     .run = run_enable},
    {"auth", "disable", "", "disable authentication",
     .method = "Auth/AuthDisable", .text = "Authentication Disabled\n"},
    {"auth", "status", "", "print whether authentication is enabled",
     .method = "Auth/AuthStatus",
     .text =
         "Authentication Status: {enabled}\nAuthRevision: {authRevision}\n"},
    {"user", "add", "NAME[:PASSWORD]", "create a user",
     "Prompts for the password if none is given.\n", .min = 1, .max = 1,
     .prepare = prepare_user_add,
     .flags = {CTL_FLAG(ask), CTL_FLAG(new_password), CTL_FLAG(no_password),
               CTL_FLAG(if_not_exists)},
     .run = run_user_add, .method = "Auth/UserAdd"},
    {"user", "provision", "USER[:ACCESS:PREFIX]...",
     "create users with their roles",
     "Each user gets a role of the same name, with ACCESS (read, write or\n"
     "readwrite) to PREFIX, and that role loses all other permissions. A new\n"
     "user has no password, and authenticates with a client certificate. The\n"
     "command is idempotent, and the same user may be listed several times.\n",
     .min = 1, .max = CTL_ANY, .expected = "at least one user",
     .prepare = check_provisions, .run = run_provision},
    {"user", "delete", "NAME", "delete a user", .min = 1, .max = 1,
     .method = "Auth/UserDelete", .text = "User {name} deleted\n"},
    {"user", "get", "NAME", "list a user's roles", .min = 1, .max = 1,
     .flags = {CTL_FLAG(detail)}, .run = run_user_get},
    {"user", "list", "", "list all users", .method = "Auth/UserList",
     .text = "{users}"},
    {"user", "passwd", "NAME", "change a user's password", .min = 1, .max = 1,
     .prepare = read_new_password, .flags = {CTL_FLAG(ask)}, .run = run_passwd,
     .method = "Auth/UserChangePassword"},
    {"user", "grant-role", "USER ROLE", "grant a role to a user", .min = 2,
     .max = 2, .method = "Auth/UserGrantRole",
     .text = "Role {role} is granted to user {user}\n"},
    {"user", "revoke-role", "USER ROLE", "revoke a role from a user", .min = 2,
     .max = 2, .method = "Auth/UserRevokeRole",
     .text = "Role {role} is revoked from user {name}\n"},
    {"role", "add", "NAME", "create a role", .min = 1, .max = 1,
     .flags = {CTL_FLAG(if_not_exists)}, .method = "Auth/RoleAdd",
     .text = "Role {name} created\n"},
    {"role", "delete", "NAME", "delete a role", .min = 1, .max = 1,
     .method = "Auth/RoleDelete", .text = "Role {role} deleted\n"},
    {"role", "get", "NAME", "list a role's permissions", .min = 1, .max = 1,
     .run = run_role_get},
    {"role", "list", "", "list all roles", .method = "Auth/RoleList",
     .text = "{roles}"},
    {"role", "grant-permission", "ROLE ACCESS KEY [END]",
     "grant a permission to a role", .min = 3, .max = 4,
     .prepare = check_permission,
     .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key), CTL_FLAG(all_keys)},
     .run = run_grant_permission, .method = "Auth/RoleGrantPermission"},
    {"role", "revoke-permission", "ROLE KEY [END]",
     "revoke a permission from a role", .min = 2, .max = 3,
     .prepare = check_range, .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key)},
     .run = run_revoke_permission, .method = "Auth/RoleRevokePermission"},
    {},
};
