/*
 * auth.c - etcdserverpb.Auth: logins, users, roles and permissions.
 *
 * A change is a command (AuthChange) that contains etcd's request. A password
 * never reaches the log: it is hashed first, on another thread, and erased from
 * the request. server/login/README.md explains how logins expire.
 */
#include "server/api/auth.h"

#include <stdlib.h>
#include <string.h>

#include "server/base/utf8.h"
#include "server/login/passwords.h"
#include "server/request/read.h"
#include "server/request/response.h"
#include "server/request/write.h"

/*
 * In a backup, the name of a user or role is a bbolt key, which has this limit.
 */
#define NAME_BYTES_MAX 32768

/* ---- the renewal of logins ----------------------------------------------- */

/*
 * A login is the replicated record of a successful Authenticate call, and is
 * identified by the Raft index of its entry. It expires unless a member renews
 * it because its token was used.
 */

void logins_init(struct logins *l, struct service *s, unsigned bcrypt_cost)
{
    *l = (struct logins){.service = s};
    l->passwords = passwords_new(rpc_loop_base(s->loop), bcrypt_cost);
}

void logins_release(struct logins *l)
{
    if (l->is_renewing) {
        node_cancel_proposal(l->service->node, &l->renewal);
        arena_release(&l->arena);
    }
    passwords_free(l->passwords);
}

static void on_renewed(struct node_proposal *p, enum status st,
                       const struct apply_result *result)
{
    struct logins *l = (struct logins *)p;

    (void)result;
    /* Retry with the next renewal, because the client might not use its token
     * again soon. */
    for (size_t i = 0; st != ST_OK && i < l->n_indexes; i++) {
        tokens_record_use(l->service->tokens, l->indexes[i]);
    }
    arena_release(&l->arena);
    l->is_renewing = false;
}

/* The leader also proposes empty renewals, because only a renewal removes the
 * logins that have expired. */
static void renew_logins(struct logins *l)
{
    const struct service *s = l->service;
    Pawl__Command__V1__LoginRenewal m = PAWL__COMMAND__V1__LOGIN_RENEWAL__INIT;
    Pawl__Command__V1__Command *cmd =
        COMMAND_WITH(LOGIN_RENEWAL, login_renewal, &m);

    if (auth_login_count(applier_auth(s->applier)) == 0) {
        return;
    }
    cmd->by_member = true; /* not for a client, so it needs no permission */
    m.ttl = tokens_login_ttl_s(s->tokens);
    m.indexes = tokens_take_used(s->tokens, &m.n_indexes);
    if (m.n_indexes > 0 ||
        raft_leader(node_raft(s->node)) == s->config.member_id) {
        l->renewal = (struct node_proposal){.done = on_renewed};
        l->is_renewing = true;
        arena_init(&l->arena);
        l->indexes =
            arena_copy(&l->arena, m.indexes, m.n_indexes * sizeof(*m.indexes));
        l->n_indexes = m.n_indexes;
        node_propose(s->node, &l->renewal, cmd, &l->arena, false);
    }
    free(m.indexes);
}

void logins_tick(struct logins *l)
{
    const struct service *s = l->service;
    uint64_t now_ms = node_now_ms(s->node);

    if (!auth_is_enabled(applier_auth(s->applier)) ||
        now_ms < l->renewal_due_ms) {
        return;
    }
    /* A member can check new tokens only if it was in sync with the leader
     * within the TTL, so confirm that with a read index. */
    node_stay_in_sync(s->node);
    if (raft_leader(node_raft(s->node)) != 0 && !l->is_renewing) {
        l->renewal_due_ms = now_ms + tokens_renewal_interval_ms(s->tokens);
        renew_logins(l);
    }
}

/* ---- changes ------------------------------------------------------------- */

/* Defines the handler propose_FIELD(), which proposes an AuthChange that has
 * the message m in this field. m is not modified. */
#define DEFINE_PROPOSE(field, FIELD)                                           \
    static void propose_##field(struct rpc_call *c, const void *m)             \
    {                                                                          \
        Pawl__Command__V1__AuthChange change =                                 \
            PAWL__COMMAND__V1__AUTH_CHANGE__INIT;                              \
                                                                               \
        change.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_##FIELD;   \
        change.field = (void *)(uintptr_t)m;                                   \
        write_command(c, COMMAND_WITH(AUTH, auth, &change),                    \
                      write_reply_header);                                     \
    }

DEFINE_PROPOSE(enable, ENABLE)
DEFINE_PROPOSE(disable, DISABLE)
DEFINE_PROPOSE(user_add, USER_ADD)
DEFINE_PROPOSE(user_delete, USER_DELETE)
DEFINE_PROPOSE(user_change_password, USER_CHANGE_PASSWORD)
DEFINE_PROPOSE(user_grant_role, USER_GRANT_ROLE)
DEFINE_PROPOSE(user_revoke_role, USER_REVOKE_ROLE)
DEFINE_PROPOSE(role_add, ROLE_ADD)
DEFINE_PROPOSE(role_delete, ROLE_DELETE)
DEFINE_PROPOSE(role_grant_permission, ROLE_GRANT_PERMISSION)
DEFINE_PROPOSE(role_revoke_permission, ROLE_REVOKE_PERMISSION)

/*
 * Checks the name of a new user or role. Returns false if it has ended the call
 * with an error. etcd does not start from a backup in which a user has a role
 * whose name is not UTF-8, and most clients cannot decode a list with such a
 * name.
 */
static bool check_name(struct rpc_call *c, const char *name)
{
    if (strlen(name) <= NAME_BYTES_MAX && utf8_is_plain_text(name)) {
        return true;
    }
    rpc_call_fail(c, ST_INVALID_AUTH_NAME);
    return false;
}

static void on_role_add(struct rpc_call *c, const void *m)
{
    if (check_name(c, ((const Etcdserverpb__AuthRoleAddRequest *)m)->name)) {
        propose_role_add(c, m);
    }
}

static void on_enable(struct rpc_call *c, const void *m)
{
    Pawl__Command__V1__AuthEnable rq = PAWL__COMMAND__V1__AUTH_ENABLE__INIT;
    uint64_t key[4];

    (void)m; /* the request has no fields */
    for (size_t i = 0; i < ARRAY_LENGTH(key); i++) {
        key[i] = random_u64();
    }
    rq.token_key = (ProtobufCBinaryData){sizeof(key), (uint8_t *)key};
    propose_enable(c, &rq);
}

/* ---- passwords ----------------------------------------------------------- */

/* A call that waits for a password hash. It lives in the call's arena. */
struct password_call {
    struct call_context context;
    struct password_task *task;
    struct rpc_call *call;
    /* For a new password: the field of the request that gets the hash, and the
     * function that proposes the request then. */
    char **hash;
    method_handler *propose;
    /* These two are for a comparison with the user's password. */
    const char *expected; /* its stored hash */
    char *password;       /* a copy for a second hash, until erase_password() */
    /* The following fields are used for a login. */
    struct auth_subject who;
    /*
     * If this is not ST_OK, the login fails with it, whatever the password is.
     */
    enum status deferred_error;
};

#define TOO_MANY_LOGINS "too many logins are waiting for a password check"

static void erase_password(const struct password_call *p)
{
    if (p->password != nullptr) {
        explicit_bzero(p->password, strlen(p->password));
    }
}

static void cancel_hashing(struct call_context *w)
{
    erase_password((struct password_call *)w);
    passwords_cancel(((struct password_call *)w)->task);
}

/* The password is erased from the request, so that nothing can log it. */
static void start_hashing(struct password_call *p,
                          const struct password_login *login, char *password,
                          void (*done)(void *context, const char *hash))
{
    const struct logins *l = service_state(p->call);

    p->task =
        passwords_hash(l->passwords, login, password, p->expected, done, p);
    explicit_bzero(password, strlen(password));
    if (p->task == nullptr) {
        erase_password(p);
        rpc_call_report_rejected(p->call, TOO_MANY_LOGINS);
        rpc_call_fail(p->call, ST_OVERLOADED);
        return;
    }
    p->context.cancel = cancel_hashing;
    rpc_call_set_context(p->call, p);
}

static void set_hash(void *context, const char *hash)
{
    struct password_call *p = context;

    rpc_call_set_context(p->call, nullptr);
    *p->hash = arena_printf(rpc_call_arena(p->call), "%s", hash);
    p->propose(p->call, rpc_call_request(p->call));
}

/* Hashes a new password into *hash, a field of the request, and then proposes
 * the request. */
static void hash_new(struct rpc_call *c, char *password, char **hash,
                     method_handler *propose_request)
{
    struct password_call *p = arena_alloc(rpc_call_arena(c), sizeof(*p));

    if (strlen(password) > PASSWORD_BYTES_MAX) {
        rpc_call_fail(c, ST_PASSWORD_TOO_LONG);
        return;
    }
    p->call = c;
    p->hash = hash;
    p->propose = propose_request;
    start_hashing(p, nullptr, password, set_hash);
}

/* As in etcd, UserAdd ignores the field hashedPassword of the request. */
static void on_user_add(struct rpc_call *c, const void *m)
{
    Etcdserverpb__AuthUserAddRequest *rq =
        (Etcdserverpb__AuthUserAddRequest *)m;

    if (!check_name(c, rq->name)) {
        explicit_bzero(rq->password, strlen(rq->password));
    } else if (rq->options != nullptr && rq->options->no_password) {
        explicit_bzero(rq->password, strlen(rq->password));
        propose_user_add(c, m);
    } else {
        hash_new(c, rq->password, &rq->hashedpassword, propose_user_add);
    }
}

static void change_password(struct rpc_call *c, char *password)
{
    Etcdserverpb__AuthUserChangePasswordRequest *rq =
        (Etcdserverpb__AuthUserChangePasswordRequest *)rpc_call_request(c);

    hash_new(c, password, &rq->hashedpassword, propose_user_change_password);
}

static void reply_unchanged(struct rpc_call *c)
{
    Etcdserverpb__AuthUserChangePasswordResponse rs =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_RESPONSE__INIT;

    rs.header = service_header_now(c);
    rpc_call_reply(c, &rs.base);
}

static void change_unless_same(void *context, const char *hash)
{
    const struct password_call *p = context;

    rpc_call_set_context(p->call, nullptr);
    if (strcmp(hash, p->expected) == 0) {
        erase_password(p);
        reply_unchanged(p->call);
    } else {
        change_password(p->call, p->password);
    }
}

/*
 * A change invalidates the user's tokens and ends its streams, and tools set
 * the same password at each run. Such a request changes nothing, so it is a
 * read, and takes effect at its read index.
 */
static void serve_change_password(struct rpc_call *c, const void *m)
{
    Etcdserverpb__AuthUserChangePasswordRequest *rq =
        (Etcdserverpb__AuthUserChangePasswordRequest *)m;
    const struct auth_user *u = auth_find_user(service_auth(c), rq->name);
    bool may_change = u != nullptr && caller_permits(c) == ST_OK;
    bool may_be_same = may_change && u->password[0] != '\0';
    struct password_call *p = arena_alloc(rpc_call_arena(c), sizeof(*p));

    if (may_change && u->no_password &&
        (rq->password[0] != '\0' || rq->hashedpassword[0] != '\0')) {
        /* The command would succeed, but discard the password. */
        explicit_bzero(rq->password, strlen(rq->password));
        rpc_call_fail(c, ST_NO_PASSWORD_USER);
    } else if (rq->password[0] == '\0') {
        if (may_be_same && strcmp(rq->hashedpassword, u->password) == 0) {
            reply_unchanged(c);
        } else {
            propose_user_change_password(c, m);
        }
    } else if (may_be_same && strlen(rq->password) <= PASSWORD_BYTES_MAX) {
        p->call = c;
        p->expected = arena_printf(rpc_call_arena(c), "%s", u->password);
        p->password = arena_printf(rpc_call_arena(c), "%s", rq->password);
        start_hashing(p, nullptr, rq->password, change_unless_same);
    } else {
        change_password(c, rq->password);
    }
}

static void on_change_password(struct rpc_call *c, const void *m)
{
    Etcdserverpb__AuthUserChangePasswordRequest *rq =
        (Etcdserverpb__AuthUserChangePasswordRequest *)m;

    if (rq->password[0] == '\0') {
        rq->hashedpassword =
            password_decode_hash(rq->hashedpassword, rpc_call_arena(c));
    }
    if (rq->hashedpassword == nullptr) {
        rpc_call_fail(c, ST_NO_PASSWORD_USER);
        return;
    }
    read_linearizable(c, m, serve_change_password);
}

/* ---- logins -------------------------------------------------------------- */

static void reply_token(struct rpc_call *c, const struct apply_result *result)
{
    const struct service *s = service_of(c);
    const Etcdserverpb__AuthenticateRequest *rq =
        (const Etcdserverpb__AuthenticateRequest *)rpc_call_request(c);
    Etcdserverpb__AuthenticateResponse rs =
        ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
    struct auth_subject who = {rq->name, result->login_revision};
    char *token =
        tokens_issue(s->tokens, applier_auth(s->applier), who,
                     applier_index(s->applier), caller_clock_for_tokens(s));

    if (token == nullptr) {
        rpc_call_fail(c, ST_AUTH_VERIFY_ONLY);
        return;
    }
    rpc_call_admit(c); /* the connection now counts as authenticated */
    rs.header = service_header_now(c);
    rs.token = token;
    rpc_call_reply(c, &rs.base);
    free(token);
}

static void propose_login(struct rpc_call *c, uint64_t revision)
{
    Pawl__Command__V1__Login login = PAWL__COMMAND__V1__LOGIN__INIT;

    login.auth_revision = revision;
    login.ttl = tokens_login_ttl_s(service_of(c)->tokens);
    write_command(c, COMMAND_WITH(LOGIN, login, &login), reply_token);
}

/* The name of an unknown user is not logged, because it may be a password that
 * was typed into the wrong field. */
static void log_wrong_password(const struct password_call *p)
{
    struct logins *l = service_state(p->call);
    const char *reason = "login attempt for an unknown user";

    if (auth_find_user(service_auth(p->call), p->who.user) != nullptr) {
        reason = arena_printf(rpc_call_arena(p->call),
                              "wrong password for user %.64s", p->who.user);
    }
    caller_log_rejection(&l->wrong_passwords, p->call, reason);
}

static void start_login(struct rpc_call *c, char *password);

static void check_password(void *context, const char *hash)
{
    const struct password_call *p = context;
    const struct auth *a = service_auth(p->call);
    enum status st = p->deferred_error;

    rpc_call_set_context(p->call, nullptr);
    if (hash == nullptr) {
        rpc_call_report_rejected(p->call, TOO_MANY_LOGINS);
        st = ST_OVERLOADED;
    }
    if (st == ST_OK && (hash[0] == '\0' || strcmp(hash, p->expected) != 0)) {
        st = ST_AUTH_FAILED;
    }
    /*
     * The password may have been set during the hashing, perhaps to the same
     * value. As in etcd, it is then checked again. A failure would be final for
     * etcd's clients, which all log in just after a password was set.
     */
    if (st == ST_OK && auth_check_user(a, p->who) == ST_AUTH_OLD_REVISION) {
        start_login(p->call, p->password);
        return;
    }
    erase_password(p);
    if (st == ST_OK && auth_is_enabled(a) &&
        auth_check_user(a, p->who) != ST_OK) {
        st = ST_AUTH_FAILED;
    }
    if (st == ST_AUTH_FAILED || st == ST_NO_PASSWORD_USER) {
        log_wrong_password(p);
    }
    if (st != ST_OK) {
        rpc_call_fail(p->call, st);
        return;
    }
    propose_login(p->call, p->who.revision);
}

/* The login of an unknown user takes as long as that of a known one, so an
 * attacker cannot find out which names exist. password is erased. */
static void start_login(struct rpc_call *c, char *password)
{
    const struct logins *l = service_state(c);
    const Etcdserverpb__AuthenticateRequest *rq =
        (const Etcdserverpb__AuthenticateRequest *)rpc_call_request(c);
    const struct auth *a = service_auth(c);
    const struct auth_user *u = auth_find_user(a, rq->name);
    const struct password_login login = {rpc_call_peer(c), rq->name};
    struct password_call *p = arena_alloc(rpc_call_arena(c), sizeof(*p));

    if (!auth_is_enabled(a)) {
        explicit_bzero(password, strlen(password));
        rpc_call_fail(c, ST_AUTH_NOT_ENABLED);
        return;
    }
    p->call = c;
    p->who = (struct auth_subject){rq->name, auth_revision(a)};
    p->password = arena_copy(rpc_call_arena(c), password, strlen(password) + 1);
    if (u == nullptr || u->password[0] == '\0') {
        p->deferred_error = u != nullptr && u->no_password ? ST_NO_PASSWORD_USER
                                                           : ST_AUTH_FAILED;
        /* Check against a dummy hash, so that the failure takes as long as a
         * wrong password. */
        p->expected = passwords_dummy_hash(l->passwords);
    } else {
        p->expected = arena_printf(rpc_call_arena(c), "%s", u->password);
    }
    start_hashing(p, &login, password, check_password);
}

static void serve_authenticate(struct rpc_call *c, const void *m)
{
    start_login(c, ((const Etcdserverpb__AuthenticateRequest *)m)->password);
}

/* ---- reads --------------------------------------------------------------- */

static void serve_status(struct rpc_call *c, const void *m)
{
    const struct auth *a = service_auth(c);
    Etcdserverpb__AuthStatusResponse rs =
        ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;

    (void)m; /* the request has no fields */
    rs.header = service_header_now(c);
    rs.enabled = auth_is_enabled(a);
    rs.authrevision = auth_revision(a);
    rpc_call_reply(c, &rs.base);
}

/* Root may see all users and roles. Other users may see only themselves and
 * their own roles. Returns false if it has ended the call with an error. */
static bool may_see(struct rpc_call *c, const char *user, const char *role)
{
    const struct auth *a = service_auth(c);
    const struct auth_user *u;
    struct auth_subject who = caller_subject(c);
    enum status st = auth_check_root(a, who);

    if (st == ST_PERMISSION_DENIED) {
        u = auth_find_user(a, who.user);
        if ((user != nullptr && strcmp(who.user, user) == 0) ||
            (role != nullptr && auth_user_has_role(u, role))) {
            return true;
        }
    }
    if (st != ST_OK) {
        rpc_call_fail(c, st);
    }
    return st == ST_OK;
}

/* Charges a unit of work for each of n items. Returns false if the read is
 * deferred: see response_charge_or_defer(). */
static bool charge_items(struct rpc_call *c, size_t n, method_handler *serve)
{
    return response_charge_or_defer(c, n * WORK_UNIT_BYTES, serve);
}

static void serve_user_get(struct rpc_call *c, const void *m)
{
    const char *name = ((const Etcdserverpb__AuthUserGetRequest *)m)->name;
    const struct auth_user *u = auth_find_user(service_auth(c), name);
    Etcdserverpb__AuthUserGetResponse rs =
        ETCDSERVERPB__AUTH_USER_GET_RESPONSE__INIT;

    if (!may_see(c, name, nullptr)) {
        return;
    }
    if (u == nullptr) {
        rpc_call_fail(c, ST_USER_NOT_FOUND);
        return;
    }
    if (!charge_items(c, u->n_roles, serve_user_get)) {
        return;
    }
    rs.header = service_header_now(c);
    rs.roles = u->roles;
    rs.n_roles = u->n_roles;
    rpc_call_reply(c, &rs.base);
}

static void serve_user_list(struct rpc_call *c, const void *m)
{
    Etcdserverpb__AuthUserListResponse rs =
        ETCDSERVERPB__AUTH_USER_LIST_RESPONSE__INIT;
    const struct auth_user *users = auth_users(service_auth(c), &rs.n_users);

    (void)m; /* the request has no fields */
    if (!may_see(c, nullptr, nullptr) ||
        !charge_items(c, rs.n_users, serve_user_list)) {
        return;
    }
    rs.header = service_header_now(c);
    rs.users = arena_alloc(rpc_call_arena(c), rs.n_users * sizeof(rs.users[0]));
    for (size_t i = 0; i < rs.n_users; i++) {
        rs.users[i] = users[i].name;
    }
    rpc_call_reply(c, &rs.base);
}

static void serve_role_get(struct rpc_call *c, const void *m)
{
    static const struct auth_permission everything = {
        {nullptr, 0}, {(const uint8_t *)"", 1}, AUTH_READ | AUTH_WRITE};
    const char *name = ((const Etcdserverpb__AuthRoleGetRequest *)m)->role;
    const struct auth_role *r = auth_find_role(service_auth(c), name);
    Etcdserverpb__AuthRoleGetResponse rs =
        ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    const struct auth_permission *list;

    if (!may_see(c, nullptr, name)) {
        return;
    }
    if (r == nullptr) {
        rpc_call_fail(c, ST_ROLE_NOT_FOUND);
        return;
    }
    if (!charge_items(c, r->n_permissions, serve_role_get)) {
        return;
    }
    rs.n_perm = strcmp(name, AUTH_ROOT) == 0 ? 1 : r->n_permissions;
    list = strcmp(name, AUTH_ROOT) == 0 ? &everything : r->permissions;
    rs.header = service_header_now(c);
    rs.perm = arena_alloc(rpc_call_arena(c), rs.n_perm * sizeof(rs.perm[0]));
    for (size_t i = 0; i < rs.n_perm; i++) {
        rs.perm[i] = auth_encode_permission(&list[i], rpc_call_arena(c));
    }
    rpc_call_reply(c, &rs.base);
}

static void serve_role_list(struct rpc_call *c, const void *m)
{
    Etcdserverpb__AuthRoleListResponse rs =
        ETCDSERVERPB__AUTH_ROLE_LIST_RESPONSE__INIT;
    const struct auth_role *roles = auth_roles(service_auth(c), &rs.n_roles);

    (void)m; /* the request has no fields */
    if (!may_see(c, nullptr, nullptr) ||
        !charge_items(c, rs.n_roles, serve_role_list)) {
        return;
    }
    rs.header = service_header_now(c);
    rs.roles = arena_alloc(rpc_call_arena(c), rs.n_roles * sizeof(rs.roles[0]));
    for (size_t i = 0; i < rs.n_roles; i++) {
        rs.roles[i] = roles[i].name;
    }
    rpc_call_reply(c, &rs.base);
}

/* A login is not checked, because a stored password may be the part of a longer
 * one before its zero byte. */
static enum status check_change(struct rpc_call *c, const void *m)
{
    return rpc_call_has_cut_string(c) ? ST_ZERO_BYTE
                                      : service_check_request_size(c, m);
}

/* Changes have the kind METHOD_VOTER rather than METHOD_WRITE, so they reject a
 * request with a fencing token or a sequence number. All reads are
 * linearizable, as in etcd. */
#define CHANGE(name, type, handler)                                            \
    CHANGE_METHOD("/etcdserverpb.Auth/" name,                                  \
                  etcdserverpb__auth_##type##_request, METHOD_VOTER,           \
                  check_change, handler)
#define READ(name, type, handler)                                              \
    ETCD_METHOD("Auth/" name, type##_request, METHOD_READ, nullptr, handler)

static const struct method methods[] = {
    CHANGE("AuthEnable", enable, on_enable),
    CHANGE("AuthDisable", disable, propose_disable),
    CHANGE("UserAdd", user_add, on_user_add),
    CHANGE("UserDelete", user_delete, propose_user_delete),
    CHANGE("UserChangePassword", user_change_password, on_change_password),
    CHANGE("UserGrantRole", user_grant_role, propose_user_grant_role),
    CHANGE("UserRevokeRole", user_revoke_role, propose_user_revoke_role),
    CHANGE("RoleAdd", role_add, on_role_add),
    CHANGE("RoleDelete", role_delete, propose_role_delete),
    CHANGE("RoleGrantPermission", role_grant_permission,
           propose_role_grant_permission),
    CHANGE("RoleRevokePermission", role_revoke_permission,
           propose_role_revoke_permission),
    READ("Authenticate", authenticate, serve_authenticate),
    READ("AuthStatus", auth_status, serve_status),
    READ("UserGet", auth_user_get, serve_user_get),
    READ("UserList", auth_user_list, serve_user_list),
    READ("RoleGet", auth_role_get, serve_role_get),
    READ("RoleList", auth_role_list, serve_role_list),
};

const struct method_table auth_service = {methods, ARRAY_LENGTH(methods)};
