/*
 * auth.c - etcdserverpb.Auth: logins, users, roles and permissions.
 *
 * A change is a command (AuthChange) with etcd's request in it. A password
 * never gets there: it is hashed first, on a thread of its own, and removed
 * from the request. A login changes nothing: see tokens.h.
 */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "server/api/services.h"
#include "server/base/utf8.h"
#include "server/login/passwords.h"
#include "server/login/tokens.h"
#include "server/request/authorize.h"
#include "server/request/write.h"

/* In a backup a name is a key of bbolt, which has this limit. */
#define NAME_BYTES_MAX 32768

typedef Pawl__Command__V1__AuthChange auth_change;

/* ---- the user of a request ----------------------------------------------- */

static struct tokens_time tokens_now(const struct service *s)
{
    return (struct tokens_time){node_now_ms(s->node), time(NULL)};
}

enum status svc_auth_identify(const struct service *s, struct slice token,
                              struct arena *arena, struct auth_subject *who)
{
    return tokens_identify(s->tokens, applier_auth(s->applier), token,
                           tokens_now(s), arena, who);
}

static void add_mark(struct node_read *r, enum status st)
{
    struct token_mark *m = (struct token_mark *)r;

    m->is_reading = false;
    if (st == ST_OK) {
        tokens_mark(m->service->tokens, applier_index(m->service->applier),
                    m->started_ms);
    }
}

/* With a read index, because a member that lags would take old entries for new
 * ones. */
bool svc_auth_round(struct service *s)
{
    uint64_t now_ms = node_now_ms(s->node);

    if (!auth_is_enabled(applier_auth(s->applier)) || s->mark.is_reading ||
        !tokens_need_mark(s->tokens, now_ms)) {
        return false;
    }
    s->mark = (struct token_mark){.read.done = add_mark,
                                  .service = s,
                                  .is_reading = true,
                                  .started_ms = now_ms};
    node_read(s->node, &s->mark.read);
    return true;
}

/* ---- changes ------------------------------------------------------------- */

/* m: the request itself, but for AuthEnable. AuthChange has one field of each
 * such type. */
static void propose(struct rpc_call *c, const void *m)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    auth_change change = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    const ProtobufCMessageDescriptor *type = change.base.descriptor;
    const ProtobufCFieldDescriptor *field = type->fields;

    while (field->descriptor != ((const ProtobufCMessage *)m)->descriptor) {
        field++;
        ASSERT(field < type->fields + type->n_fields);
    }
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH;
    cmd.auth = &change;
    change.change_case = (Pawl__Command__V1__AuthChange__ChangeCase)field->id;
    /* All members of the union are pointers to messages. */
    change.user_add = (Etcdserverpb__AuthUserAddRequest *)m; /* only read */
    service_write(c, &cmd, service_reply_header);
}

/*
 * For a new user or role. False: the call has ended. etcd does not start from a
 * backup in which a user has a role whose name is not UTF-8, and most clients
 * cannot decode a list with such a name.
 */
static bool check_name(struct rpc_call *c, const char *name)
{
    if (strlen(name) <= NAME_BYTES_MAX && utf8_is_plain_text(name)) {
        return true;
    }
    rpc_call_finish(c, GRPC_INVALID_ARGUMENT,
                    "pawl: the name of a user or role must be UTF-8 without "
                    "control characters, and have at most 32768 bytes");
    return false;
}

static void on_role_add(struct rpc_call *c, const void *m)
{
    if (check_name(c, ((const Etcdserverpb__AuthRoleAddRequest *)m)->name)) {
        propose(c, m);
    }
}

static void on_enable(struct rpc_call *c, const void *m)
{
    Pawl__Command__V1__AuthEnable rq = PAWL__COMMAND__V1__AUTH_ENABLE__INIT;
    uint64_t key[4];

    (void)m; /* has no fields */
    for (size_t i = 0; i < ARRAY_LENGTH(key); i++) {
        key[i] = random_u64();
    }
    rq.token_key = (ProtobufCBinaryData){sizeof(key), (uint8_t *)key};
    propose(c, &rq);
}

/* ---- passwords ----------------------------------------------------------- */

/* A call that waits for a hash. In the call's arena. */
struct password_call {
    struct call_context context;
    struct password_task *task;
    struct rpc_call *call;
    const ProtobufCMessage *request;
    /* Of a login: */
    struct auth_subject who;
    const char *expected; /* the user's hash */
    enum status refusal;  /* whatever the password is; or ST_OK */
};

static void cancel_hashing(struct call_context *w)
{
    passwords_cancel(((struct password_call *)w)->task);
}

/* The password is removed from the request, so that nothing can log it. */
static void start_hashing(struct password_call *p,
                          const struct password_login *login, char *password,
                          void (*done)(void *context, const char *hash))
{
    const struct service *s = rpc_call_service(p->call);

    p->task =
        passwords_hash(s->passwords, login, password, p->expected, done, p);
    explicit_bzero(password, strlen(password));
    if (p->task == NULL) {
        rpc_call_fail(p->call, ST_OVERLOADED);
        return;
    }
    p->context.cancel = cancel_hashing;
    rpc_call_set_context(p->call, p);
}

static struct password_call *password_call_new(struct rpc_call *c,
                                               const ProtobufCMessage *m)
{
    struct password_call *p = arena_alloc(rpc_call_arena(c), sizeof(*p));

    p->call = c;
    p->request = m;
    return p;
}

/* For a new user, or a new password: the field of the request. */
static void set_hash(void *context, const char *hash)
{
    struct password_call *p = context;
    char *copy = arena_printf(rpc_call_arena(p->call), "%s", hash);

    rpc_call_set_context(p->call, NULL);
    if (p->request->descriptor ==
        &etcdserverpb__auth_user_add_request__descriptor) {
        ((Etcdserverpb__AuthUserAddRequest *)(uintptr_t)p->request)
            ->hashedpassword = copy;
    } else {
        ((Etcdserverpb__AuthUserChangePasswordRequest *)(uintptr_t)p->request)
            ->hashedpassword = copy;
    }
    propose(p->call, p->request);
}

static void hash_new(struct rpc_call *c, const ProtobufCMessage *m,
                     char *password)
{
    if (strlen(password) > PASSWORD_BYTES_MAX) {
        rpc_call_fail(c, ST_PASSWORD_TOO_LONG);
        return;
    }
    start_hashing(password_call_new(c, m), NULL, password, set_hash);
}

/* As in etcd, a hash in the request has no effect here. */
static void on_user_add(struct rpc_call *c, const void *m)
{
    const Etcdserverpb__AuthUserAddRequest *rq = m;

    if (!check_name(c, rq->name)) {
        explicit_bzero(rq->password, strlen(rq->password));
    } else if (rq->options != NULL && rq->options->no_password) {
        explicit_bzero(rq->password, strlen(rq->password));
        propose(c, m);
    } else {
        hash_new(c, m, rq->password);
    }
}

static void on_change_password(struct rpc_call *c, const void *m)
{
    Etcdserverpb__AuthUserChangePasswordRequest *rq =
        (Etcdserverpb__AuthUserChangePasswordRequest *)m;

    if (rq->password[0] != '\0') {
        hash_new(c, m, rq->password);
        return;
    }
    rq->hashedpassword =
        password_decode_hash(rq->hashedpassword, rpc_call_arena(c));
    if (rq->hashedpassword == NULL) {
        rpc_call_fail(c, ST_NO_PASSWORD_USER);
        return;
    }
    propose(c, m);
}

/* ---- logins -------------------------------------------------------------- */

static void reply_token(struct write_call *w, const struct applied *result)
{
    const struct service *s = w->service;
    struct rpc_call *c = w->call;
    const Etcdserverpb__AuthenticateRequest *rq =
        (const Etcdserverpb__AuthenticateRequest *)rpc_call_request(c);
    Etcdserverpb__AuthenticateResponse rs =
        ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
    struct auth_subject who = {rq->name, result->login_revision};
    char *token = tokens_issue(s->tokens, applier_auth(s->applier), who,
                               applier_index(s->applier), tokens_now(s));

    if (token == NULL) {
        rpc_call_finish(c, GRPC_UNKNOWN,
                        "auth: token signing attempted with verify-only key");
        return;
    }
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.token = token;
    rpc_call_reply(c, &rs.base);
    free(token);
}

static void propose_login(struct rpc_call *c, uint64_t revision)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__Login login = PAWL__COMMAND__V1__LOGIN__INIT;

    login.auth_revision = revision;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_LOGIN;
    cmd.login = &login;
    service_write(c, &cmd, reply_token);
}

/* An unknown name is not logged: it may be a password in the wrong field. */
static void log_wrong_password(struct service *s, const struct password_call *p)
{
    const char *reason = "it logs in as an unknown user";

    if (auth_find_user(applier_auth(s->applier), p->who.user) != NULL) {
        reason = arena_printf(rpc_call_arena(p->call),
                              "wrong password for user %.64s", p->who.user);
    }
    service_log_refusal(&s->wrong_passwords, p->call, reason);
}

static void check_password(void *context, const char *hash)
{
    const struct password_call *p = context;
    struct service *s = rpc_call_service(p->call);
    const struct auth *a = applier_auth(s->applier);
    enum status st = p->refusal;

    rpc_call_set_context(p->call, NULL);
    if (hash == NULL) {
        st = ST_OVERLOADED;
    }
    if (st == ST_OK && (hash[0] == '\0' || strcmp(hash, p->expected) != 0)) {
        st = ST_AUTH_FAILED;
    }
    /* The password may have changed meanwhile. */
    if (st == ST_OK && auth_is_enabled(a) &&
        auth_check_user(a, p->who) != ST_OK) {
        st = ST_AUTH_FAILED;
    }
    if (st == ST_AUTH_FAILED || st == ST_NO_PASSWORD_USER) {
        log_wrong_password(s, p);
    }
    if (st != ST_OK) {
        rpc_call_fail(p->call, st);
        return;
    }
    propose_login(p->call, p->who.revision);
}

/* An unknown user costs as much time as another one, so the time does not show
 * which names exist. */
static void serve_authenticate(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    const Etcdserverpb__AuthenticateRequest *rq = m;
    const struct auth *a = applier_auth(s->applier);
    const struct auth_user *u = auth_find_user(a, rq->name);
    const struct password_login login = {rpc_call_peer(c), rq->name};
    struct password_call *p = password_call_new(c, m);

    if (!auth_is_enabled(a)) {
        explicit_bzero(rq->password, strlen(rq->password));
        rpc_call_fail(c, ST_AUTH_NOT_ENABLED);
        return;
    }
    p->who = (struct auth_subject){rq->name, auth_revision(a)};
    if (u == NULL || u->password[0] == '\0') {
        p->refusal =
            u != NULL && u->no_password ? ST_NO_PASSWORD_USER : ST_AUTH_FAILED;
        p->expected = passwords_decoy(s->passwords);
    } else {
        p->expected = arena_printf(rpc_call_arena(c), "%s", u->password);
    }
    start_hashing(p, &login, rq->password, check_password);
}

/* ---- reads --------------------------------------------------------------- */

static void serve_status(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    const struct auth *a = applier_auth(s->applier);
    Etcdserverpb__AuthStatusResponse rs =
        ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;

    (void)m; /* has no fields */
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.enabled = auth_is_enabled(a);
    rs.authrevision = auth_revision(a);
    rpc_call_reply(c, &rs.base);
}

/* Root may see everything, others themselves and their roles. */
static bool may_see(struct service *s, struct rpc_call *c, const char *user,
                    const char *role)
{
    const struct auth *a = applier_auth(s->applier);
    const struct auth_user *u;
    struct auth_subject who = service_subject(s, c);
    enum status st = auth_check_root(a, who);

    if (st == ST_PERMISSION_DENIED) {
        u = auth_find_user(a, who.user);
        if ((user != NULL && strcmp(who.user, user) == 0) ||
            (role != NULL && auth_user_has_role(u, role))) {
            return true;
        }
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st);
    }
    return st == ST_OK;
}

static void serve_user_get(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    const char *name = ((const Etcdserverpb__AuthUserGetRequest *)m)->name;
    const struct auth_user *u = auth_find_user(applier_auth(s->applier), name);
    Etcdserverpb__AuthUserGetResponse rs =
        ETCDSERVERPB__AUTH_USER_GET_RESPONSE__INIT;

    if (!may_see(s, c, name, NULL)) {
        return;
    }
    if (u == NULL) {
        rpc_call_fail(c, ST_USER_NOT_FOUND);
        return;
    }
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.roles = u->roles;
    rs.n_roles = u->n_roles;
    rpc_call_reply(c, &rs.base);
}

static void serve_user_list(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    Etcdserverpb__AuthUserListResponse rs =
        ETCDSERVERPB__AUTH_USER_LIST_RESPONSE__INIT;
    const struct auth_user *users =
        auth_users(applier_auth(s->applier), &rs.n_users);

    (void)m; /* has no fields */
    if (!may_see(s, c, NULL, NULL)) {
        return;
    }
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.users = arena_alloc(rpc_call_arena(c), rs.n_users * sizeof(rs.users[0]));
    for (size_t i = 0; i < rs.n_users; i++) {
        rs.users[i] = users[i].name;
    }
    rpc_call_reply(c, &rs.base);
}

static void serve_role_get(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    static const struct auth_permission everything = {
        {NULL, 0}, {(const uint8_t *)"", 1}, AUTH_READ | AUTH_WRITE};
    const char *name = ((const Etcdserverpb__AuthRoleGetRequest *)m)->role;
    const struct auth_role *r = auth_find_role(applier_auth(s->applier), name);
    Etcdserverpb__AuthRoleGetResponse rs =
        ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    const struct auth_permission *list;

    if (!may_see(s, c, NULL, name)) {
        return;
    }
    if (r == NULL) {
        rpc_call_fail(c, ST_ROLE_NOT_FOUND);
        return;
    }
    rs.n_perm = strcmp(name, AUTH_ROOT) == 0 ? 1 : r->n_permissions;
    list = strcmp(name, AUTH_ROOT) == 0 ? &everything : r->permissions;
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.perm = arena_alloc(rpc_call_arena(c), rs.n_perm * sizeof(rs.perm[0]));
    for (size_t i = 0; i < rs.n_perm; i++) {
        rs.perm[i] = auth_encode_permission(&list[i], rpc_call_arena(c));
    }
    rpc_call_reply(c, &rs.base);
}

static void serve_role_list(struct rpc_call *c, const void *m)
{
    struct service *s = rpc_call_service(c);
    Etcdserverpb__AuthRoleListResponse rs =
        ETCDSERVERPB__AUTH_ROLE_LIST_RESPONSE__INIT;
    const struct auth_role *roles =
        auth_roles(applier_auth(s->applier), &rs.n_roles);

    (void)m; /* has no fields */
    if (!may_see(s, c, NULL, NULL)) {
        return;
    }
    rs.header = service_header(s, c, kv_revision(applier_kv(s->applier)));
    rs.roles = arena_alloc(rpc_call_arena(c), rs.n_roles * sizeof(rs.roles[0]));
    for (size_t i = 0; i < rs.n_roles; i++) {
        rs.roles[i] = roles[i].name;
    }
    rpc_call_reply(c, &rs.base);
}

/* A change has no fence. All reads are linearizable, as in etcd. */
#define CHANGE(name, type, handler)                                            \
    ETCD_METHOD("Auth/" name, auth_##type##_request, METHOD_VOTER,             \
                service_check_request_size, handler)
#define READ(name, type, handler)                                              \
    ETCD_METHOD("Auth/" name, type##_request, METHOD_READ, NULL, handler)

static const struct method methods[] = {
    CHANGE("AuthEnable", enable, on_enable),
    CHANGE("AuthDisable", disable, propose),
    CHANGE("UserAdd", user_add, on_user_add),
    CHANGE("UserDelete", user_delete, propose),
    CHANGE("UserChangePassword", user_change_password, on_change_password),
    CHANGE("UserGrantRole", user_grant_role, propose),
    CHANGE("UserRevokeRole", user_revoke_role, propose),
    CHANGE("RoleAdd", role_add, on_role_add),
    CHANGE("RoleDelete", role_delete, propose),
    CHANGE("RoleGrantPermission", role_grant_permission, propose),
    CHANGE("RoleRevokePermission", role_revoke_permission, propose),
    READ("Authenticate", authenticate, serve_authenticate),
    READ("AuthStatus", auth_status, serve_status),
    READ("UserGet", auth_user_get, serve_user_get),
    READ("UserList", auth_user_list, serve_user_list),
    READ("RoleGet", auth_role_get, serve_role_get),
    READ("RoleList", auth_role_list, serve_role_list),
};

void svc_auth_serve(struct service *s, struct rpc_server *server)
{
    service_add(s, server, methods, ARRAY_LENGTH(methods));
}
