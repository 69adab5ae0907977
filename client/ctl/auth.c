/*
 * auth.c - auth, user and role: as etcdctl has them, with the same output.
 */
#include <stdlib.h>
#include <string.h>

#include "client/ctl/connect.h"
#include "client/ctl/verbs.h"
#include "proto/base/base.h"

/* All keys from one on. */
static const struct pawl_bytes open_end = {"", 1};

/* ---- auth ---------------------------------------------------------------- */

/* As etcdctl, it gives the user root its role, if that is missing. */
static int run_enable(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_auth_enable(ctl->pawl, &r);

    if (st == PAWL_REFUSED &&
        strstr(pawl_error(ctl->pawl), "does not have root role") != NULL) {
        (void)pawl_role_add(ctl->pawl, "root", NULL); /* it may exist */
        st = pawl_user_grant_role(ctl->pawl, "root", "root", NULL);
        if (st == PAWL_OK) {
            st = pawl_auth_enable(ctl->pawl, &r);
        }
    }
    return ctl_report_change(ctl, st, r, "Authentication Enabled");
}

static int run_disable(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_auth_disable(ctl->pawl, &r);

    return ctl_report_change(ctl, st, r, "Authentication Disabled");
}

static void describe_status(struct ctl_printer *p, const void *result)
{
    const struct pawl_auth_status_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"enabled", NULL, CTL_BOOL(r->enabled)},
        {"authRevision", NULL, CTL_UNSIGNED(r->revision)},
        {0},
    };

    ctl_record(
        p, fields,
        "Authentication Status: {enabled}\nAuthRevision: {authRevision}\n");
}

static int run_status(struct ctl *ctl)
{
    struct pawl_auth_status_result *r;
    enum pawl_status st = pawl_auth_status(ctl->pawl, &r);

    return ctl_report(ctl, st, describe_status, r);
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
    struct pawl_header *r;
    enum pawl_status st =
        pawl_user_add(ctl->pawl, ctl->arguments[0], ctl->input, &r);

    return ctl_report_change(ctl, st, r, "User %s created", ctl->arguments[0]);
}

static int run_user_delete(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_user_delete(ctl->pawl, ctl->arguments[0], &r);

    return ctl_report_change(ctl, st, r, "User %s deleted", ctl->arguments[0]);
}

static int run_passwd(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st =
        pawl_user_set_password(ctl->pawl, ctl->arguments[0], ctl->input, &r);

    return ctl_report_change(ctl, st, r, "Password updated");
}

static int run_grant_role(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_user_grant_role(ctl->pawl, ctl->arguments[0],
                                               ctl->arguments[1], &r);

    return ctl_report_change(ctl, st, r, "Role %s is granted to user %s",
                             ctl->arguments[1], ctl->arguments[0]);
}

static int run_revoke_role(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_user_revoke_role(ctl->pawl, ctl->arguments[0],
                                                ctl->arguments[1], &r);

    return ctl_report_change(ctl, st, r, "Role %s is revoked from user %s",
                             ctl->arguments[1], ctl->arguments[0]);
}

static void describe_users(struct ctl_printer *p, const void *result)
{
    const struct pawl_names_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"users", NULL, CTL_TEXTS(r->names, r->n_names, "\n")},
        {0},
    };

    ctl_record(p, fields, r->n_names > 0 ? "{users}\n" : "");
}

static int run_user_list(struct ctl *ctl)
{
    struct pawl_names_result *r;
    enum pawl_status st = pawl_user_list(ctl->pawl, &r);

    return ctl_report(ctl, st, describe_users, r);
}

/* ---- role ---------------------------------------------------------------- */

/* The end of the range of all keys that begin with key: from malloc. */
static struct pawl_bytes prefix_end(struct pawl_bytes key, char **own)
{
    size_t n = key.size;

    *own = mem_alloc(n + 1, 1);
    memcpy(*own, key.data, n);
    while (n > 0 && (unsigned char)(*own)[n - 1] == 0xff) {
        n--;
    }
    if (n == 0) {
        return open_end;
    }
    (*own)[n - 1]++;
    return pawl_bytes_of(*own, n);
}

static void describe_permission(struct ctl_printer *p, const void *result)
{
    const struct pawl_permission *r = result;
    char *own;
    struct pawl_bytes end = prefix_end(r->key, &own);
    bool is_prefix = r->key.size > 0 && end.size == r->end.size &&
                     memcmp(end.data, r->end.data, end.size) == 0;
    bool is_open = r->end.size == 1 && *(const char *)r->end.data == '\0';
    const struct ctl_field fields[] = {
        {"permType", NULL,
         CTL_NUMBER(!r->write ? 0
                    : r->read ? 2
                              : 1)},
        {"key", NULL, CTL_BYTES(r->key)},
        {"range_end", NULL, CTL_BYTES(r->end)},
        {0},
    };
    char text[64];

    snprintf(text, sizeof(text), "\t%s%s\n",
             r->end.size == 0 ? "{key}"
             : is_open        ? "[{key}, <open ended>"
                              : "[{key}, {range_end})",
             is_prefix ? " (prefix {key})" : "");
    ctl_record(p, fields, text);
    free(own);
}

static void describe_if_read(struct ctl_printer *p, const void *result)
{
    if (((const struct pawl_permission *)result)->read) {
        describe_permission(p, result);
    }
}

static void describe_if_write(struct ctl_printer *p, const void *result)
{
    if (((const struct pawl_permission *)result)->write) {
        describe_permission(p, result);
    }
}

static void describe_role(struct ctl_printer *p, const void *result)
{
    const struct pawl_role_result *r = result;
    const struct pawl_permission *all = r->permissions;
    size_t n = r->n_permissions;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"perm", NULL, CTL_LIST(all, n, describe_permission)},
        {"read", NULL, CTL_LIST(all, n, describe_if_read), .json = CTL_NEVER},
        {"write", NULL, CTL_LIST(all, n, describe_if_write), .json = CTL_NEVER},
        {0},
    };

    ctl_record(p, fields, "KV Read:\n{read}KV Write:\n{write}");
}

static int get_role(struct ctl *ctl, const char *name)
{
    struct pawl_role_result *r;
    enum pawl_status st = pawl_role_get(ctl->pawl, name, &r);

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
    const struct pawl_names_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"roles", NULL, CTL_TEXTS(r->names, r->n_names, " ")},
        {0},
    };

    ctl_record(p, fields, r->n_names > 0 ? "Roles: {roles}\n" : "Roles:\n");
}

static int run_user_get(struct ctl *ctl)
{
    const struct ctl_options *o = &ctl->options;
    struct pawl_names_result *r;
    enum pawl_status st = pawl_user_get(ctl->pawl, ctl->arguments[0], &r);
    int code = CTL_OK;

    if (st == PAWL_OK && (o->detail || ctl_is_for_people(o))) {
        fprintf(ctl->out, "User: %s\n", ctl->arguments[0]);
    }
    if (st != PAWL_OK || !o->detail) {
        return ctl_report(ctl, st, describe_user, r);
    }
    for (size_t i = 0; i < r->n_names && code == CTL_OK; i++) {
        fputc('\n', ctl->out);
        code = get_role(ctl, r->names[i]);
    }
    pawl_free(r);
    return code;
}

static void describe_roles(struct ctl_printer *p, const void *result)
{
    const struct pawl_names_result *r = result;
    const struct ctl_field fields[] = {
        {CTL_HEADER(r)},
        {"roles", NULL, CTL_TEXTS(r->names, r->n_names, "\n")},
        {0},
    };

    ctl_record(p, fields, r->n_names > 0 ? "{roles}\n" : "");
}

static int run_role_list(struct ctl *ctl)
{
    struct pawl_names_result *r;
    enum pawl_status st = pawl_role_list(ctl->pawl, &r);

    return ctl_report(ctl, st, describe_roles, r);
}

static int run_role_add(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_role_add(ctl->pawl, ctl->arguments[0], &r);

    return ctl_report_change(ctl, st, r, "Role %s created", ctl->arguments[0]);
}

static int run_role_delete(struct ctl *ctl)
{
    struct pawl_header *r;
    enum pawl_status st = pawl_role_delete(ctl->pawl, ctl->arguments[0], &r);

    return ctl_report_change(ctl, st, r, "Role %s deleted", ctl->arguments[0]);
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
static struct pawl_permission range_of(const struct ctl_options *o,
                                       char **words, char **own)
{
    struct pawl_permission p = {.key = pawl_text(words[0])};

    *own = NULL;
    if (p.key.size == 0) {
        p.key = open_end; /* the first key */
        p.end = o->prefix || o->from_key ? open_end : pawl_text("");
    } else if (o->prefix) {
        p.end = prefix_end(p.key, own);
    } else if (o->from_key) {
        p.end = open_end;
    } else {
        p.end = pawl_text(words[1] != NULL ? words[1] : "");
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
    char **arguments = ctl->arguments, *own;
    struct pawl_permission p = range_of(&ctl->options, arguments + 2, &own);
    struct pawl_header *r;
    enum pawl_status st;

    p.read = permits(arguments[1], "read");
    p.write = permits(arguments[1], "write");
    st = pawl_role_grant(ctl->pawl, arguments[0], &p, &r);
    free(own);
    return ctl_report_change(ctl, st, r, "Role %s updated", arguments[0]);
}

static int run_revoke_permission(struct ctl *ctl)
{
    char **arguments = ctl->arguments, *own;
    struct pawl_permission p = range_of(&ctl->options, arguments + 1, &own);
    struct pawl_header *r;
    enum pawl_status st =
        pawl_role_revoke(ctl->pawl, arguments[0], p.key, p.end, &r);
    int code;

    if (p.end.size == 0) {
        code = ctl_report_change(ctl, st, r,
                                 "Permission of key %s is revoked from role %s",
                                 arguments[1], arguments[0]);
    } else if (p.end.data == open_end.data) {
        code = ctl_report_change(
            ctl, st, r,
            "Permission of range [%s, <open ended> is revoked from "
            "role %s",
            arguments[1], arguments[0]);
    } else {
        code = ctl_report_change(
            ctl, st, r,
            "Permission of range [%s, %.*s) is revoked from role %s",
            arguments[1], (int)p.end.size, (const char *)p.end.data,
            arguments[0]);
    }
    free(own);
    return code;
}

const struct ctl_verb ctl_auth_verbs[] = {
    {"auth", "enable", "", "turn authentication on",
     "Needs a user root. Every request needs a user from then on: --user.\n",
     .run = run_enable},
    {"auth", "disable", "", "turn authentication off", .run = run_disable},
    {"auth", "status", "", "print whether authentication is on",
     .run = run_status},
    {"user", "add", "NAME[:PASSWORD]", "create a user",
     "Asks for the password if none is given.\n", .min = 1, .max = 1,
     .prepare = prepare_user_add,
     .flags = {CTL_FLAG(ask), CTL_FLAG(new_password), CTL_FLAG(no_password)},
     .run = run_user_add},
    {"user", "delete", "NAME", "delete a user", .min = 1, .max = 1,
     .run = run_user_delete},
    {"user", "get", "NAME", "print the roles of a user", .min = 1, .max = 1,
     .flags = {CTL_FLAG(detail)}, .run = run_user_get},
    {"user", "list", "", "print all users", .run = run_user_list},
    {"user", "passwd", "NAME", "change a password", .min = 1, .max = 1,
     .prepare = read_new_password, .flags = {CTL_FLAG(ask)}, .run = run_passwd},
    {"user", "grant-role", "USER ROLE", "give a role to a user", .min = 2,
     .max = 2, .run = run_grant_role},
    {"user", "revoke-role", "USER ROLE", "take a role from a user", .min = 2,
     .max = 2, .run = run_revoke_role},
    {"role", "add", "NAME", "create a role", .min = 1, .max = 1,
     .run = run_role_add},
    {"role", "delete", "NAME", "delete a role", .min = 1, .max = 1,
     .run = run_role_delete},
    {"role", "get", "NAME", "print the permissions of a role", .min = 1,
     .max = 1, .run = run_role_get},
    {"role", "list", "", "print all roles", .run = run_role_list},
    {"role", "grant-permission", "ROLE ACCESS KEY [END]",
     "permit read, write or readwrite", .min = 3, .max = 4,
     .prepare = check_permission,
     .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key)},
     .run = run_grant_permission},
    {"role", "revoke-permission", "ROLE KEY [END]",
     "take a permission from a role", .min = 2, .max = 3,
     .prepare = check_range, .flags = {CTL_FLAG(prefix), CTL_FLAG(from_key)},
     .run = run_revoke_permission},
    {0},
};
