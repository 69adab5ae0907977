/*
 * auth.c - auth, user and role: as etcdctl has them, with the same output. Also
 * reads passwords, and completes --user.
 */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "client/ctl/ctl.h"

/* ---- passwords ----------------------------------------------------------- */

static char *copy(const char *text, size_t size)
{
    char *to = strndup(text, size);

    if (to == NULL) {
        abort(); /* no memory */
    }
    return to;
}

/* A line from standard input; on a terminal after a prompt, without echo. From
 * malloc. NULL: there is none. */
static char *read_password(const struct ctl *ctl, const char *prompt)
{
    struct termios before, silent;
    bool is_terminal = tcgetattr(STDIN_FILENO, &before) == 0;
    char *line = NULL;
    size_t capacity = 0;
    ssize_t size;

    if (is_terminal) {
        silent = before;
        silent.c_lflag &= ~(tcflag_t)ECHO;
        fprintf(ctl->err, "%s", prompt);
        fflush(ctl->err);
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent); /* then it shows */
    }
    size = getline(&line, &capacity, stdin);
    if (is_terminal) {
        (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
        fputc('\n', ctl->err);
    }
    if (size < 0) {
        free(line);
        return NULL;
    }
    line[strcspn(line, "\r\n")] = '\0';
    return line;
}

bool ctl_complete_user(struct ctl *ctl)
{
    const char *user = ctl->options.user, *password = ctl->options.password;
    const char *colon;

    if (user == NULL || user[0] == '\0' || ctl->user != NULL) {
        return true;
    }
    colon = password == NULL ? strchr(user, ':') : NULL;
    if (colon != NULL) {
        ctl->user = copy(user, (size_t)(colon - user));
        ctl->password = copy(colon + 1, strlen(colon + 1));
        return true;
    }
    ctl->user = copy(user, strlen(user));
    ctl->password = password != NULL ? copy(password, strlen(password))
                                     : read_password(ctl, "Password: ");
    if (ctl->password == NULL) {
        ctl_usage(ctl, NULL, "no password for --user '%s'", user);
        return false;
    }
    return true;
}

/* ---- what the verbs share ------------------------------------------------ */

/* All keys from one on. */
static const struct pawl_bytes open_end = {"", 1};

static int wrong_arguments(struct ctl *ctl, const char *name,
                           const char *subname)
{
    const struct ctl_verb *v = ctl_find_verb(name, subname);

    return ctl_usage(ctl, v,
                     v->arguments[0] != '\0' ? "expected %s"
                                             : "expected no argument%s",
                     v->arguments);
}

/* A change was made, or not: header is its result. format has the text, with
 * up to two names. */
__attribute__((format(printf, 4, 5))) static int
report(struct ctl *ctl, enum pawl_status st, struct pawl_header *header,
       const char *format, ...)
{
    va_list ap;

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (ctl->options.format == CTL_JSON) {
        ctl_json_header(ctl->out, header);
    } else {
        va_start(ap, format);
        vfprintf(ctl->out, format, ap);
        va_end(ap);
        fputc('\n', ctl->out);
    }
    pawl_free(header);
    return CTL_OK;
}

/* ---- auth ---------------------------------------------------------------- */

/* As etcdctl, it gives the user root its role, if that is missing. */
static int run_enable(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    int code;

    (void)arguments;
    if (n != 0) {
        return wrong_arguments(ctl, "auth", "enable");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_auth_enable(ctl->pawl, &r);
    if (st == PAWL_REFUSED &&
        strstr(pawl_error(ctl->pawl), "does not have root role") != NULL) {
        (void)pawl_role_add(ctl->pawl, "root", NULL); /* it may exist */
        st = pawl_user_grant_role(ctl->pawl, "root", "root", NULL);
        if (st == PAWL_OK) {
            st = pawl_auth_enable(ctl->pawl, &r);
        }
    }
    return report(ctl, st, r, "Authentication Enabled");
}

static int run_disable(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    int code;

    (void)arguments;
    if (n != 0) {
        return wrong_arguments(ctl, "auth", "disable");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_auth_disable(ctl->pawl, &r);
    return report(ctl, st, r, "Authentication Disabled");
}

static int run_status(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_auth_status_result *r;
    enum pawl_status st;
    int code;

    (void)arguments;
    if (n != 0) {
        return wrong_arguments(ctl, "auth", "status");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_auth_status(ctl->pawl, &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (ctl->options.format == CTL_JSON) {
        ctl_json_auth_status(ctl->out, r);
    } else {
        fprintf(ctl->out, "Authentication Status: %s\nAuthRevision: %llu\n",
                r->enabled ? "true" : "false", (unsigned long long)r->revision);
    }
    pawl_free(r);
    return CTL_OK;
}

/* ---- passwords ----------------------------------------------------------- */

/* A new password for user, from malloc. NULL: an error was printed. */
static char *new_password(struct ctl *ctl, const char *user)
{
    char prompt[300];
    char *password, *again;
    bool same;

    snprintf(prompt, sizeof(prompt), "Password of %s: ", user);
    password = read_password(ctl, prompt);
    if (password == NULL || password[0] == '\0') {
        ctl_usage(ctl, NULL, "empty password");
        free(password);
        return NULL;
    }
    if (!ctl->options.ask) {
        return password;
    }
    snprintf(prompt, sizeof(prompt),
             "Type password of %s again for confirmation: ", user);
    again = read_password(ctl, prompt);
    same = again != NULL && strcmp(password, again) == 0;
    free(again);
    if (!same) {
        ctl_usage(ctl, NULL, "given passwords are different");
        free(password);
        return NULL;
    }
    return password;
}

/* ---- user ---------------------------------------------------------------- */

/* "NAME:PASSWORD" has both, unless a flag says where the password is. */
static int run_user_add(struct ctl *ctl, int n, char **arguments)
{
    const struct ctl_options *o = &ctl->options;
    struct pawl_header *r;
    char *colon, *password = NULL;
    enum pawl_status st;
    int code;

    if (n != 1) {
        return wrong_arguments(ctl, "user", "add");
    }
    if (o->no_password && o->new_password != NULL) {
        return ctl_usage(ctl, NULL,
                         "--no-password excludes --new-user-password");
    }
    colon = o->no_password || o->new_password != NULL
                ? NULL
                : strchr(arguments[0], ':');
    if (colon != NULL) {
        *colon = '\0';
    }
    if (arguments[0][0] == '\0') {
        return ctl_usage(ctl, NULL, "empty user name is not allowed");
    }
    if (!o->no_password) {
        password = colon != NULL             ? strdup(colon + 1)
                   : o->new_password != NULL ? strdup(o->new_password)
                                             : new_password(ctl, arguments[0]);
        if (password == NULL) {
            return CTL_USAGE;
        }
    }
    if (!ctl_open(ctl, &code)) {
        free(password);
        return code;
    }
    st = pawl_user_add(ctl->pawl, arguments[0], password, &r);
    free(password);
    return report(ctl, st, r, "User %s created", arguments[0]);
}

static int run_user_delete(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    int code;

    if (n != 1) {
        return wrong_arguments(ctl, "user", "delete");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_user_delete(ctl->pawl, arguments[0], &r);
    return report(ctl, st, r, "User %s deleted", arguments[0]);
}

static int run_passwd(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    char *password;
    int code;

    if (n != 1) {
        return wrong_arguments(ctl, "user", "passwd");
    }
    password = new_password(ctl, arguments[0]);
    if (password == NULL) {
        return CTL_USAGE;
    }
    if (!ctl_open(ctl, &code)) {
        free(password);
        return code;
    }
    st = pawl_user_set_password(ctl->pawl, arguments[0], password, &r);
    free(password);
    return report(ctl, st, r, "Password updated");
}

static int run_grant_role(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    int code;

    if (n != 2) {
        return wrong_arguments(ctl, "user", "grant-role");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_user_grant_role(ctl->pawl, arguments[0], arguments[1], &r);
    return report(ctl, st, r, "Role %s is granted to user %s", arguments[1],
                  arguments[0]);
}

static int run_revoke_role(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    int code;

    if (n != 2) {
        return wrong_arguments(ctl, "user", "revoke-role");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_user_revoke_role(ctl->pawl, arguments[0], arguments[1], &r);
    return report(ctl, st, r, "Role %s is revoked from user %s", arguments[1],
                  arguments[0]);
}

static int list_names(struct ctl *ctl,
                      enum pawl_status (*list)(struct pawl *p,
                                               struct pawl_names_result **r),
                      const char *field)
{
    struct pawl_names_result *r;
    enum pawl_status st;
    int code;

    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = list(ctl->pawl, &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (ctl->options.format == CTL_JSON) {
        ctl_json_names(ctl->out, r, field);
    } else {
        for (size_t i = 0; i < r->n_names; i++) {
            fprintf(ctl->out, "%s\n", r->names[i]);
        }
    }
    pawl_free(r);
    return CTL_OK;
}

static int run_user_list(struct ctl *ctl, int n, char **arguments)
{
    (void)arguments;
    if (n != 0) {
        return wrong_arguments(ctl, "user", "list");
    }
    return list_names(ctl, pawl_user_list, "users");
}

/* ---- role ---------------------------------------------------------------- */

/* The end of the range of all keys that begin with key: from malloc. */
static struct pawl_bytes prefix_end(struct pawl_bytes key, char **own)
{
    size_t n = key.size;

    *own = malloc(n + 1);
    if (*own == NULL) {
        abort(); /* no memory */
    }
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

static void print_permission(FILE *out, const struct pawl_permission *p)
{
    char *own;
    struct pawl_bytes end = prefix_end(p->key, &own);

    fputc('\t', out);
    if (p->end.size == 0) {
        ctl_print_bytes(out, p->key);
    } else {
        fputc('[', out);
        ctl_print_bytes(out, p->key);
        fputs(", ", out);
        if (p->end.size == 1 && *(const char *)p->end.data == '\0') {
            fputs("<open ended>", out);
        } else {
            ctl_print_bytes(out, p->end);
            fputc(')', out);
        }
        if (p->key.size > 0 && end.size == p->end.size &&
            memcmp(end.data, p->end.data, end.size) == 0) {
            fputs(" (prefix ", out);
            ctl_print_bytes(out, p->key);
            fputc(')', out);
        }
    }
    fputc('\n', out);
    free(own);
}

static void print_role(FILE *out, const char *name,
                       const struct pawl_role_result *r)
{
    fprintf(out, "Role %s\nKV Read:\n", name);
    for (size_t i = 0; i < r->n_permissions; i++) {
        if (r->permissions[i].read) {
            print_permission(out, &r->permissions[i]);
        }
    }
    fprintf(out, "KV Write:\n");
    for (size_t i = 0; i < r->n_permissions; i++) {
        if (r->permissions[i].write) {
            print_permission(out, &r->permissions[i]);
        }
    }
}

static int get_role(struct ctl *ctl, const char *name)
{
    struct pawl_role_result *r;
    enum pawl_status st = pawl_role_get(ctl->pawl, name, &r);

    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (ctl->options.format == CTL_JSON) {
        ctl_json_role(ctl->out, r);
    } else {
        print_role(ctl->out, name, r);
    }
    pawl_free(r);
    return CTL_OK;
}

static int run_role_get(struct ctl *ctl, int n, char **arguments)
{
    int code;

    if (n != 1) {
        return wrong_arguments(ctl, "role", "get");
    }
    return ctl_open(ctl, &code) ? get_role(ctl, arguments[0]) : code;
}

static int run_user_get(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_names_result *r;
    enum pawl_status st;
    int code;

    if (n != 1) {
        return wrong_arguments(ctl, "user", "get");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_user_get(ctl->pawl, arguments[0], &r);
    if (st != PAWL_OK) {
        return ctl_fail(ctl, st);
    }
    if (ctl->options.detail) {
        fprintf(ctl->out, "User: %s\n", arguments[0]);
        for (size_t i = 0; i < r->n_names && code == CTL_OK; i++) {
            fputc('\n', ctl->out);
            code = get_role(ctl, r->names[i]);
        }
    } else if (ctl->options.format == CTL_JSON) {
        ctl_json_names(ctl->out, r, "roles");
    } else {
        fprintf(ctl->out, "User: %s\nRoles:", arguments[0]);
        for (size_t i = 0; i < r->n_names; i++) {
            fprintf(ctl->out, " %s", r->names[i]);
        }
        fputc('\n', ctl->out);
    }
    pawl_free(r);
    return code;
}

static int run_role_list(struct ctl *ctl, int n, char **arguments)
{
    (void)arguments;
    if (n != 0) {
        return wrong_arguments(ctl, "role", "list");
    }
    return list_names(ctl, pawl_role_list, "roles");
}

static int run_role_add(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    int code;

    if (n != 1) {
        return wrong_arguments(ctl, "role", "add");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_role_add(ctl->pawl, arguments[0], &r);
    return report(ctl, st, r, "Role %s created", arguments[0]);
}

static int run_role_delete(struct ctl *ctl, int n, char **arguments)
{
    struct pawl_header *r;
    enum pawl_status st;
    int code;

    if (n != 1) {
        return wrong_arguments(ctl, "role", "delete");
    }
    if (!ctl_open(ctl, &code)) {
        return code;
    }
    st = pawl_role_delete(ctl->pawl, arguments[0], &r);
    return report(ctl, st, r, "Role %s deleted", arguments[0]);
}

/*
 * KEY [END], --prefix or --from-key. An empty key with one of the flags means
 * all keys. *own is to be freed. False: an error was printed.
 */
static bool key_range(struct ctl *ctl, const struct ctl_verb *v, int n,
                      char **arguments, struct pawl_permission *p, char **own)
{
    const struct ctl_options *o = &ctl->options;

    *own = NULL;
    if ((n > 1) + o->prefix + o->from_key > 1) {
        ctl_usage(ctl, v,
                  "only one of END, --prefix and --from-key is allowed");
        return false;
    }
    p->key = pawl_text(arguments[0]);
    if (p->key.size == 0) {
        p->key = open_end; /* the first key */
        p->end = o->prefix || o->from_key ? open_end : pawl_text("");
    } else if (o->prefix) {
        p->end = prefix_end(p->key, own);
    } else if (o->from_key) {
        p->end = open_end;
    } else {
        p->end = pawl_text(n > 1 ? arguments[1] : "");
    }
    return true;
}

static int run_grant_permission(struct ctl *ctl, int n, char **arguments)
{
    const struct ctl_verb *v = ctl_find_verb("role", "grant-permission");
    struct pawl_permission p = {0};
    struct pawl_header *r;
    enum pawl_status st;
    char *own;
    int code;

    if (n != 3 && n != 4) {
        return wrong_arguments(ctl, "role", "grant-permission");
    }
    p.read = strcasecmp(arguments[1], "read") == 0 ||
             strcasecmp(arguments[1], "readwrite") == 0;
    p.write = strcasecmp(arguments[1], "write") == 0 ||
              strcasecmp(arguments[1], "readwrite") == 0;
    if (!p.read && !p.write) {
        return ctl_usage(ctl, v, "'%s' is not read, write or readwrite",
                         arguments[1]);
    }
    if (!key_range(ctl, v, n - 2, arguments + 2, &p, &own)) {
        return CTL_USAGE;
    }
    if (!ctl_open(ctl, &code)) {
        free(own);
        return code;
    }
    st = pawl_role_grant(ctl->pawl, arguments[0], &p, &r);
    free(own);
    return report(ctl, st, r, "Role %s updated", arguments[0]);
}

static int run_revoke_permission(struct ctl *ctl, int n, char **arguments)
{
    const struct ctl_verb *v = ctl_find_verb("role", "revoke-permission");
    struct pawl_permission p = {0};
    struct pawl_header *r;
    enum pawl_status st;
    char *own;
    int code;

    if (n != 2 && n != 3) {
        return wrong_arguments(ctl, "role", "revoke-permission");
    }
    if (!key_range(ctl, v, n - 1, arguments + 1, &p, &own)) {
        return CTL_USAGE;
    }
    if (!ctl_open(ctl, &code)) {
        free(own);
        return code;
    }
    st = pawl_role_revoke(ctl->pawl, arguments[0], p.key, p.end, &r);
    if (p.end.size == 0) {
        code =
            report(ctl, st, r, "Permission of key %s is revoked from role %s",
                   arguments[1], arguments[0]);
    } else if (p.end.data == open_end.data) {
        code = report(ctl, st, r,
                      "Permission of range [%s, <open ended> is revoked from "
                      "role %s",
                      arguments[1], arguments[0]);
    } else {
        code = report(ctl, st, r,
                      "Permission of range [%s, %.*s) is revoked from role %s",
                      arguments[1], (int)p.end.size, (const char *)p.end.data,
                      arguments[0]);
    }
    free(own);
    return code;
}

static const int add_flags[] = {FLAG_ASK, FLAG_NEW_PASSWORD, FLAG_NO_PASSWORD,
                                0};
static const int passwd_flags[] = {FLAG_ASK, 0};
static const int get_flags[] = {FLAG_DETAIL, 0};
static const int range_flags[] = {FLAG_PREFIX, FLAG_FROM_KEY, 0};

const struct ctl_verb ctl_auth_verbs[] = {
    {"auth", "enable", "", "turn authentication on",
     "Needs a user root. Every request needs a user from then on: --user.\n",
     NULL, run_enable},
    {"auth", "disable", "", "turn authentication off", NULL, NULL, run_disable},
    {"auth", "status", "", "print whether authentication is on", NULL, NULL,
     run_status},
    {"user", "add", "NAME[:PASSWORD]", "create a user",
     "Asks for the password if none is given.\n", add_flags, run_user_add},
    {"user", "delete", "NAME", "delete a user", NULL, NULL, run_user_delete},
    {"user", "get", "NAME", "print the roles of a user", NULL, get_flags,
     run_user_get},
    {"user", "list", "", "print all users", NULL, NULL, run_user_list},
    {"user", "passwd", "NAME", "change a password", NULL, passwd_flags,
     run_passwd},
    {"user", "grant-role", "USER ROLE", "give a role to a user", NULL, NULL,
     run_grant_role},
    {"user", "revoke-role", "USER ROLE", "take a role from a user", NULL, NULL,
     run_revoke_role},
    {"role", "add", "NAME", "create a role", NULL, NULL, run_role_add},
    {"role", "delete", "NAME", "delete a role", NULL, NULL, run_role_delete},
    {"role", "get", "NAME", "print the permissions of a role", NULL, NULL,
     run_role_get},
    {"role", "list", "", "print all roles", NULL, NULL, run_role_list},
    {"role", "grant-permission", "ROLE ACCESS KEY [END]",
     "permit read, write or readwrite", NULL, range_flags,
     run_grant_permission},
    {"role", "revoke-permission", "ROLE KEY [END]",
     "take a permission from a role", NULL, range_flags, run_revoke_permission},
    {0},
};
