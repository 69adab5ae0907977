/*
 * Users, roles, permissions and decisions. AUT rules are etcd's.
 */
#include <string.h>

#include "server/auth/internal.h"
#include "server/state/access.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

static struct auth *a;
static struct arena arena;
static const struct auth_subject root = {AUTH_ROOT, 1000000};
static const struct auth_subject nobody;

static void setup(void)
{
    a = auth_new();
    arena_init(&arena);
}

static void teardown(void)
{
    auth_free(a);
    arena_release(&arena);
}

/* ---- changes ------------------------------------------------------------- */

/* The records that the last change wrote. */
static struct auth_record *records;
static size_t n_records;
/* The newest record of each kind and name, as in state.db. */
static struct auth_record stored[32];
static size_t n_stored;

static void store(void *context, const struct auth_record *r)
{
    size_t i = 0;

    (void)context;
    while (i < n_stored && (stored[i].kind != r->kind ||
                            !slice_equal(stored[i].name, r->name))) {
        i++;
    }
    ASSERT(i < ARRAY_LENGTH(stored));
    stored[i] = *r;
    n_stored = MAX(n_stored, i + 1);
}

static enum status apply_as(struct auth_subject who,
                            Pawl__Command__V1__AuthChange *change)
{
    uint64_t revision = auth_revision(a);
    bool was_enabled = auth_is_enabled(a);
    enum status st = auth_apply(a, who, change, &arena, &records, &n_records);

    /* A failed change must write nothing. */
    if (st != ST_OK) {
        ck_assert_uint_eq(n_records, 0);
        ck_assert_uint_eq(auth_revision(a), revision);
        ck_assert_int_eq(auth_is_enabled(a), was_enabled);
    }
    for (size_t i = 0; i < n_records; i++) {
        store(nullptr, &records[i]);
    }
    return st;
}

/* If hash is NULL, the user is for client certificates only. */
static enum status add_user(const char *name, const char *hash)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserAddRequest rq =
        ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;

    rq.name = (char *)name;
    rq.hashedpassword = (char *)hash;
    rq.options = &MESSAGE(Authpb__UserAddOptions, authpb__user_add_options,
                          .no_password = hash == nullptr);
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_ADD;
    c.user_add = &rq;
    return apply_as(root, &c);
}

static enum status delete_user(const char *name)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserDeleteRequest rq =
        ETCDSERVERPB__AUTH_USER_DELETE_REQUEST__INIT;

    rq.name = (char *)name;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_DELETE;
    c.user_delete = &rq;
    return apply_as(root, &c);
}

static enum status change_password(const char *name, const char *hash)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserChangePasswordRequest rq =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;

    rq.name = (char *)name;
    rq.hashedpassword = (char *)hash;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_CHANGE_PASSWORD;
    c.user_change_password = &rq;
    return apply_as(root, &c);
}

static enum status grant_role_as(struct auth_subject who, const char *user,
                                 const char *role)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserGrantRoleRequest rq =
        ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;

    rq.user = (char *)user;
    rq.role = (char *)role;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_GRANT_ROLE;
    c.user_grant_role = &rq;
    return apply_as(who, &c);
}

static enum status grant_role(const char *user, const char *role)
{
    return grant_role_as(root, user, role);
}

static enum status revoke_role(const char *user, const char *role)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserRevokeRoleRequest rq =
        ETCDSERVERPB__AUTH_USER_REVOKE_ROLE_REQUEST__INIT;

    rq.name = (char *)user;
    rq.role = (char *)role;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_REVOKE_ROLE;
    c.user_revoke_role = &rq;
    return apply_as(root, &c);
}

static enum status add_role(const char *name)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthRoleAddRequest rq =
        ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;

    rq.name = (char *)name;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_ADD;
    c.role_add = &rq;
    return apply_as(root, &c);
}

static enum status delete_role(const char *name)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthRoleDeleteRequest rq =
        ETCDSERVERPB__AUTH_ROLE_DELETE_REQUEST__INIT;

    rq.role = (char *)name;
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_DELETE;
    c.role_delete = &rq;
    return apply_as(root, &c);
}

/* Keys are texts here, in which a leading 0 is the byte 0. */
static struct slice key_of(const char *text)
{
    uint8_t *data = arena_copy(&arena, text, strlen(text) + 1);

    data[0] = text[0] == '0' ? 0 : data[0];
    return (struct slice){data, strlen(text)};
}

static ProtobufCBinaryData bytes(const char *text)
{
    return bytes_of(key_of(text));
}

static enum status grant(const char *role, const char *key, const char *end,
                         Authpb__Permission__Type type)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthRoleGrantPermissionRequest rq =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission p = AUTHPB__PERMISSION__INIT;

    p.key = bytes(key);
    p.range_end = bytes(end);
    p.permtype = type;
    rq.name = (char *)role;
    rq.perm = &p;
    c.change_case =
        PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_GRANT_PERMISSION;
    c.role_grant_permission = &rq;
    return apply_as(root, &c);
}

static enum status revoke(const char *role, const char *key, const char *end)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthRoleRevokePermissionRequest rq =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;

    rq.role = (char *)role;
    rq.key = bytes(key);
    rq.range_end = bytes(end);
    c.change_case =
        PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_REVOKE_PERMISSION;
    c.role_revoke_permission = &rq;
    return apply_as(root, &c);
}

static enum status enable(const char *token_key)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Pawl__Command__V1__AuthEnable rq = PAWL__COMMAND__V1__AUTH_ENABLE__INIT;

    rq.token_key = bytes(token_key);
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ENABLE;
    c.enable = &rq;
    return apply_as(root, &c);
}

static enum status disable(struct auth_subject who)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthDisableRequest rq =
        ETCDSERVERPB__AUTH_DISABLE_REQUEST__INIT;

    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_DISABLE;
    c.disable = &rq;
    return apply_as(who, &c);
}

#define OK(call) ck_assert_int_eq(call, ST_OK)
#define FAILS(call, with) ck_assert_int_eq(call, with)

#define READ AUTHPB__PERMISSION__TYPE__READ
#define WRITE AUTHPB__PERMISSION__TYPE__WRITE
#define READWRITE AUTHPB__PERMISSION__TYPE__READWRITE

static void enable_with_root(void)
{
    OK(add_user(AUTH_ROOT, "hash"));
    OK(grant_role(AUTH_ROOT, AUTH_ROOT));
    OK(enable("key"));
}

static struct auth_subject user(const char *name)
{
    return (struct auth_subject){name, auth_revision(a)};
}

static enum status check(const char *name, const char *key, const char *end,
                         enum auth_access access)
{
    return auth_check(a, user(name), key_of(key), key_of(end), access);
}

/* ---- decisions ----------------------------------------------------------- */

TEST(everything_is_allowed_while_authentication_is_off)
{
    OK(auth_check(a, nobody, key_of("a"), key_of(""), AUTH_WRITE));
    OK(auth_check_user(a, nobody));
    OK(auth_check_root(a, nobody));
    OK(auth_check_root(a, user("unknown")));
}

TEST(root_has_all_permissions_and_other_users_start_with_none)
{
    enable_with_root();
    OK(add_user("u", ""));
    OK(check(AUTH_ROOT, "a", "0", AUTH_READ | AUTH_WRITE));
    OK(auth_check_root(a, user(AUTH_ROOT)));
    FAILS(check("u", "a", "", AUTH_READ), ST_PERMISSION_DENIED);
    FAILS(auth_check_root(a, user("u")), ST_PERMISSION_DENIED);
    OK(auth_check_user(a, user("u")));
    FAILS(check("unknown", "a", "", AUTH_READ), ST_PERMISSION_DENIED);
    FAILS(auth_check_user(a, user("unknown")), ST_PERMISSION_DENIED);
    FAILS(auth_check_root(a, user("unknown")), ST_USER_NOT_FOUND);
    FAILS(auth_check(a, nobody, key_of("a"), key_of(""), AUTH_READ),
          ST_USER_EMPTY);
    FAILS(auth_check_user(a, nobody), ST_USER_EMPTY);
    FAILS(auth_check_root(a, nobody), ST_USER_EMPTY);
    FAILS(auth_check_user(a, user("")), ST_USER_EMPTY);
}

/* AUT9. The user has: r1: read [b,d), read m; r2: read [d,f), write [c,e),
 * both [x,...). */
static const struct {
    const char *key, *end;
    enum auth_access access;
    bool allowed;
    const char *why;
} requests[] = {
    {"b", "", AUTH_READ, true, "the first key"},
    {"a", "", AUTH_READ, false, "before the first key"},
    {"cz", "", AUTH_READ, true, "within"},
    {"f", "", AUTH_READ, false, "the end is not part of it"},
    {"ez", "", AUTH_READ, true, "just before the end"},
    {"b", "f", AUTH_READ, true, "two ranges of two roles touch"},
    {"c", "d", AUTH_READ, true, "up to the end of the first"},
    {"b", "fa", AUTH_READ, false, "beyond the end"},
    {"aa", "c", AUTH_READ, false, "from before the begin"},
    {"b", "0", AUTH_READ, false, "without end"},
    {"b", "n", AUTH_READ, false, "a gap between f and m"},
    {"c", "e", AUTH_WRITE, true, "write"},
    {"b", "", AUTH_WRITE, false, "read only"},
    {"c", "e", AUTH_READ | AUTH_WRITE, true, "both"},
    {"c", "f", AUTH_READ | AUTH_WRITE, false, "write only up to e"},
    {"m", "", AUTH_READ, true, "a single key"},
    {"ma", "", AUTH_READ, false, "not those that begin with it"},
    {"m", "ma", AUTH_READ, false, "a range from the single key"},
    {"x", "0", AUTH_READ, true, "without end, as the permission"},
    {"y", "z", AUTH_WRITE, true, "any range there"},
    {"w", "0", AUTH_WRITE, false, "begins before it"},
    {"0", "0", AUTH_READ, false, "all keys"},
};

TEST(request_needs_permission_for_all_of_its_keys)
{
    enable_with_root();
    OK(add_user("u", ""));
    OK(add_role("r1"));
    OK(add_role("r2"));
    OK(grant_role("u", "r1"));
    OK(grant("r1", "b", "d", READ));
    OK(grant("r1", "m", "", READ));
    OK(grant("r2", "x", "0", READWRITE));
    OK(grant("r2", "d", "f", READ));
    OK(grant("r2", "c", "e", WRITE));
    OK(grant_role("u", "r2"));
    for (size_t i = 0; i < ARRAY_LENGTH(requests); i++) {
        ck_assert_msg(
            (check("u", requests[i].key, requests[i].end, requests[i].access) ==
             ST_OK) == requests[i].allowed,
            "%s", requests[i].why);
    }
}

/*
 * The model divides all keys into eight cells, and is a set of them. Bit 2i is
 * keys[i], and bit 2i + 1 stands for the keys between it and the next one.
 */
static const char *const keys[] = {"a", "b", "c", "d"};
static const struct {
    const char *key, *end;
    unsigned cells;
} ranges[] = {
    {"a", "", 0x01},  {"a", "b", 0x03}, {"a", "c", 0x0f}, {"a", "d", 0x3f},
    {"a", "0", 0xff}, {"b", "", 0x04},  {"b", "c", 0x0c}, {"b", "d", 0x3c},
    {"b", "0", 0xfc}, {"c", "", 0x10},  {"c", "d", 0x30}, {"c", "0", 0xf0},
    {"d", "", 0x40},  {"d", "0", 0xc0},
};
#define N_RANGES ARRAY_LENGTH(ranges)

/* There is a lease for each set of keys; its id is the set of their cells. */
static bool is_lease(unsigned cells)
{
    return (cells & 0xaa) == 0;
}

static void expect_decisions(const struct access_state *s,
                             enum auth_access kind, unsigned permitted)
{
    for (size_t i = 0; i < N_RANGES; i++) {
        if ((check("u", ranges[i].key, ranges[i].end, kind) == ST_OK) !=
            ((ranges[i].cells & ~permitted) == 0)) {
            ck_abort_msg("range %zu with cells %#x", i, permitted);
        }
    }
    for (unsigned id = 1; id < 0x100; id++) {
        const ProtobufCMessage *m =
            kind == AUTH_WRITE ? &REVOKE_REQUEST(.id = id).base
                               : &ETCD_MESSAGE(LeaseTimeToLiveRequest,
                                               lease_time_to_live_request,
                                               .id = id, .keys = true)
                                      .base;

        if (is_lease(id) && (access_check(s, user("u"), m) == ST_OK) !=
                                ((id & ~permitted) == 0)) {
            ck_abort_msg("lease %#x with cells %#x", id, permitted);
        }
    }
}

TEST(any_three_permissions_decide_ranges_and_leases_as_the_model_does,
     .runs = 2)
{
    static const char *const roles[] = {"r", "s", "t"};
    const Authpb__Permission__Type types[] = {READWRITE, _i ? READ : WRITE,
                                              _i ? READ : WRITE};
    struct state_machine m;
    struct access_state s = {.auth = a};

    state_machine_init(&m, nullptr, nullptr);
    s.leases = state_machine_leases(&m);
    for (unsigned id = 1; id < 0x100; id++) {
        OK(state_machine_grant(&m, id, 60));
    }
    for (unsigned id = 1; id < 0x100; id++) {
        for (size_t i = 0; i < ARRAY_LENGTH(keys); i++) {
            if (id & 1U << 2 * i) {
                lease_attach(state_machine_leases(&m), id, key_of(keys[i]));
            }
        }
    }
    enable_with_root();
    OK(add_user("u", ""));
    for (size_t n = 0; n < N_RANGES * N_RANGES * N_RANGES; n++) {
        unsigned readable = 0, writable = 0;

        for (size_t i = 0, rest = n; i < 3; i++, rest /= N_RANGES) {
            size_t r = rest % N_RANGES;

            ASSERT(add_role(roles[i]) == ST_OK &&
                   grant(roles[i], ranges[r].key, ranges[r].end, types[i]) ==
                       ST_OK &&
                   grant_role("u", roles[i]) == ST_OK);
            readable |= types[i] != WRITE ? ranges[r].cells : 0;
            writable |= types[i] != READ ? ranges[r].cells : 0;
        }
        expect_decisions(&s, AUTH_READ, readable);
        expect_decisions(&s, AUTH_WRITE, writable);
        for (size_t i = 0; i < 3; i++) {
            ASSERT(delete_role(roles[i]) == ST_OK);
        }
    }
    state_machine_release(&m);
}

TEST(a_permission_for_all_keys_covers_every_request)
{
    const Etcdserverpb__WatchRequest watch_all = ETCD_MESSAGE(
        WatchRequest, watch_request,
        .request_union_case =
            ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST,
        .create_request = &ETCD_MESSAGE(
            WatchCreateRequest, watch_create_request, .range_end = ZERO_BYTE));

    enable_with_root();
    OK(add_user("u", ""));
    OK(add_role("r"));
    OK(grant("r", "0", "0", READ));
    OK(grant_role("u", "r"));
    OK(check("u", "0", "0", AUTH_READ));
    OK(check("u", "a", "b", AUTH_READ));
    OK(access_check(&(struct access_state){.auth = a}, user("u"),
                    &watch_all.base)); /* WAT4: its key is empty */
    FAILS(check("u", "a", "b", AUTH_WRITE), ST_PERMISSION_DENIED);
}

TEST(users_share_the_ranges_of_a_role)
{
    const struct slice key = slice_of_text("a");
    const struct auth_range *r;

    OK(add_role("r"));
    OK(grant("r", "a", "b", READ));
    OK(add_user("u", ""));
    OK(add_user("v", ""));
    OK(grant_role("u", "r"));
    OK(grant_role("v", "r"));
    r = auth_find_range(a, auth_find_user(a, "u"), AUTH_READ, key);
    ck_assert_ptr_nonnull(r);
    ck_assert_ptr_eq(auth_find_range(a, auth_find_user(a, "v"), AUTH_READ, key),
                     r);
}

TEST(a_change_of_a_role_holds_for_its_users_at_once)
{
    enable_with_root();
    OK(add_user("u", ""));
    OK(add_role("r"));
    OK(grant_role("u", "r"));
    OK(grant("r", "a", "", READ));
    OK(check("u", "a", "", AUTH_READ));
    OK(grant("r", "a", "", WRITE)); /* AUT10: replaces the type */
    FAILS(check("u", "a", "", AUTH_READ), ST_PERMISSION_DENIED);
    OK(check("u", "a", "", AUTH_WRITE));
    OK(revoke("r", "a", ""));
    FAILS(check("u", "a", "", AUTH_WRITE), ST_PERMISSION_DENIED);
    OK(grant("r", "a", "b", READ));
    OK(revoke_role("u", "r"));
    FAILS(check("u", "a", "", AUTH_READ), ST_PERMISSION_DENIED);
    OK(grant_role("u", "r"));
    OK(delete_role("r")); /* AUT12 */
    FAILS(check("u", "a", "", AUTH_READ), ST_PERMISSION_DENIED);
    ck_assert_uint_eq(auth_find_user(a, "u")->n_roles, 0);
}

TEST(new_credentials_end_earlier_subjects)
{
    struct auth_subject before, other;

    enable_with_root();
    OK(add_user("u", "1"));
    OK(add_user("v", "1"));
    before = user("u");
    other = user("v");
    OK(grant_role("u", AUTH_ROOT)); /* a role does not end them */
    OK(auth_check_root(a, before));
    OK(change_password("u", "2"));
    FAILS(auth_check_user(a, before), ST_AUTH_OLD_REVISION);
    FAILS(auth_check_root(a, before), ST_AUTH_OLD_REVISION);
    OK(auth_check_user(a, other));
    before = user("u");
    OK(auth_check_user(a, before));
    OK(delete_user("u"));
    FAILS(auth_check_user(a, before), ST_PERMISSION_DENIED);
    OK(add_user("u", "3"));
    FAILS(auth_check_user(a, before), ST_AUTH_OLD_REVISION);
    OK(auth_check_user(a, user("u")));
}

/* ---- changes ------------------------------------------------------------- */

TEST(enabling_authentication_needs_a_root_user_with_the_root_role)
{
    FAILS(enable("k"), ST_ROOT_USER_NOT_EXIST);
    OK(add_user(AUTH_ROOT, "hash"));
    FAILS(enable("k"), ST_ROOT_ROLE_NOT_EXIST);
    OK(grant_role(AUTH_ROOT, AUTH_ROOT));
    OK(enable("k"));
    OK(enable("other"));
    ck_assert_uint_eq(n_records, 0);
    ck_assert(slice_equal(auth_token_key(a), key_of("k")));
    FAILS(disable(nobody), ST_USER_EMPTY);
    OK(disable(root));
    ck_assert(!auth_is_enabled(a));
    OK(enable("new"));
    ck_assert(slice_equal(auth_token_key(a), key_of("new")));
}

TEST(root_is_protected_while_authentication_is_on)
{
    enable_with_root();
    OK(add_role(AUTH_ROOT));
    FAILS(delete_user(AUTH_ROOT), ST_INVALID_AUTH_MGMT);
    FAILS(delete_role(AUTH_ROOT), ST_INVALID_AUTH_MGMT);
    FAILS(revoke_role(AUTH_ROOT, AUTH_ROOT), ST_INVALID_AUTH_MGMT);
    OK(add_role("other"));
    OK(grant_role(AUTH_ROOT, "other"));
    OK(revoke_role(AUTH_ROOT, "other"));
    OK(disable(root));
    OK(revoke_role(AUTH_ROOT, AUTH_ROOT));
    OK(delete_role(AUTH_ROOT));
    OK(delete_user(AUTH_ROOT));
}

TEST(only_root_changes_users_and_roles)
{
    enable_with_root();
    OK(add_user("u", ""));
    OK(add_role("r"));
    FAILS(grant_role_as(user("u"), "u", AUTH_ROOT), ST_PERMISSION_DENIED);
    FAILS(grant_role_as(nobody, "u", AUTH_ROOT), ST_USER_EMPTY);
    OK(grant_role("u", AUTH_ROOT));
    OK(grant_role_as(user("u"), "u", "r"));
}

TEST(invalid_changes_are_rejected_with_etcds_errors)
{
    OK(add_user("u", ""));
    OK(add_role("r"));
    OK(grant("r", "k", "", READ));
    FAILS(add_user("", ""), ST_USER_EMPTY);
    FAILS(add_user("u", ""), ST_USER_EXIST);
    FAILS(delete_user("x"), ST_USER_NOT_FOUND);
    FAILS(change_password("x", ""), ST_USER_NOT_FOUND);
    FAILS(grant_role("x", "r"), ST_USER_NOT_FOUND);
    FAILS(grant_role("u", "x"), ST_ROLE_NOT_FOUND);
    FAILS(revoke_role("x", "r"), ST_USER_NOT_FOUND);
    FAILS(revoke_role("u", "r"), ST_ROLE_NOT_GRANTED);
    FAILS(add_role(""), ST_ROLE_EMPTY);
    FAILS(add_role("r"), ST_ROLE_EXIST);
    FAILS(delete_role("x"), ST_ROLE_NOT_FOUND);
    FAILS(grant("x", "k", "", READ), ST_ROLE_NOT_FOUND);
    FAILS(grant("r", "", "", READ), ST_INVALID_AUTH_MGMT);
    FAILS(grant("r", "b", "a", READ), ST_INVALID_AUTH_MGMT);
    FAILS(grant("r", "b", "b", READ), ST_INVALID_AUTH_MGMT);
    FAILS(grant("r", "b", "0a", READ), ST_INVALID_AUTH_MGMT);
    FAILS(grant("r", "b", "", READWRITE + 1), ST_INVALID_AUTH_MGMT);
    FAILS(revoke("x", "k", ""), ST_ROLE_NOT_FOUND);
    FAILS(revoke("r", "k", "l"), ST_PERMISSION_NOT_GRANTED);
}

TEST(auth_revision_rises_as_in_etcd)
{
    ck_assert_uint_eq(auth_revision(a), 1); /* AUT6 */
    OK(add_user(AUTH_ROOT, "hash"));
    OK(grant_role(AUTH_ROOT, AUTH_ROOT));
    ck_assert_uint_eq(auth_revision(a), 3);
    OK(grant_role(AUTH_ROOT, AUTH_ROOT));
    OK(enable("k"));
    ck_assert_uint_eq(auth_revision(a), 3);
    OK(disable(root));
    ck_assert_uint_eq(auth_revision(a), 4);
    OK(disable(root));
    ck_assert_uint_eq(auth_revision(a), 4);
}

TEST(names_and_permissions_are_sorted)
{
    const struct auth_permission *p;
    size_t n;

    OK(add_user("b", ""));
    OK(add_user("c", ""));
    OK(add_user("a", ""));
    ck_assert_str_eq(auth_users(a, &n)[0].name, "a");
    ck_assert_str_eq(auth_users(a, &n)[2].name, "c");
    ck_assert_uint_eq(n, 3);
    OK(add_role("s"));
    OK(add_role("r"));
    ck_assert_str_eq(auth_roles(a, &n)[0].name, "r");
    ck_assert_uint_eq(n, 2);
    OK(grant("r", "b", "", READ));
    OK(grant("r", "a", "", READ));
    OK(grant("r", "b", "c", READ));
    OK(grant("r", "b", "", WRITE));
    p = auth_find_role(a, "r")->permissions;
    ck_assert_uint_eq(auth_find_role(a, "r")->n_permissions, 3);
    ck_assert(slice_equal(p[0].key, key_of("a")));
    ck_assert(slice_equal(p[1].range_end, key_of("")));
    ck_assert_int_eq(p[1].access, AUTH_WRITE);
    ck_assert(slice_equal(p[2].range_end, key_of("c")));
    OK(grant_role("a", "s"));
    OK(grant_role("a", "r"));
    ck_assert_str_eq(auth_find_user(a, "a")->roles[0], "r");
}

/* ---- records ------------------------------------------------------------- */

static void expect_same_user(const struct auth_user *u,
                             const struct auth_user *was)
{
    ck_assert_str_eq(u->name, was->name);
    ck_assert_str_eq(u->password, was->password);
    ck_assert(u->no_password == was->no_password);
    ck_assert_uint_eq(u->valid_from, was->valid_from);
    ck_assert_uint_eq(u->created, was->created);
    ck_assert_uint_eq(u->n_roles, was->n_roles);
}

/* Replace the state with that of the stored records, which must be the same. */
static void restart(void)
{
    struct auth *was = a;

    a = auth_new();
    for (unsigned kind = AUTH_RECORD_STATE; kind <= AUTH_RECORD_LOGIN; kind++) {
        for (size_t i = 0; i < n_stored; i++) {
            if (stored[i].kind == kind && !stored[i].is_deleted) {
                ck_assert(auth_load(a, &stored[i]));
            }
        }
    }
    ck_assert(auth_is_enabled(a) == auth_is_enabled(was));
    ck_assert_uint_eq(auth_revision(a), auth_revision(was));
    ck_assert(slice_equal(auth_token_key(a), auth_token_key(was)));
    ck_assert_uint_eq(a->n_users, was->n_users);
    for (size_t i = 0; i < a->n_users; i++) {
        expect_same_user(&a->users[i], &was->users[i]);
    }
    ck_assert_uint_eq(a->n_logins, was->n_logins);
    for (size_t i = 0; i < a->n_logins; i++) {
        ck_assert_mem_eq(&a->logins[i], &was->logins[i], sizeof(a->logins[i]));
    }
    auth_free(was);
}

TEST(records_restore_the_same_state)
{
    static const char *const names[] = {"u", "v", "w", "x", "y", "z"};
    Pawl__Command__V1__AuthChange key = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;

    OK(add_role("r"));
    OK(grant("r", "b", "d", READ));
    OK(grant("r", "c", "e", WRITE));
    OK(grant("r", "f", "", READWRITE));
    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        OK(add_user(names[i], i == 0 ? nullptr : "secret hash"));
        OK(grant_role(names[i], "r"));
    }
    OK(change_password("u", "ignored"));
    enable_with_root();
    restart();
    ck_assert_str_eq(auth_find_user(a, "u")->password, "");
    OK(check("u", "b", "d", AUTH_READ));
    OK(check("u", "c", "e", AUTH_WRITE));
    OK(check("u", "f", "", AUTH_READ | AUTH_WRITE));
    FAILS(check("u", "d", "", AUTH_READ), ST_PERMISSION_DENIED);
    FAILS(check("u", "b", "", AUTH_WRITE), ST_PERMISSION_DENIED);
    OK(auth_check_root(a, user(AUTH_ROOT)));

    OK(delete_role("r"));
    key.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_TOKEN_KEY;
    key.token_key = bytes("restored");
    OK(apply_as(nobody, &key));
    restart();
    ck_assert(slice_is(auth_token_key(a), "restored"));
}

static const struct auth_login_change *at_uptime(uint64_t uptime_s)
{
    static struct auth_login_change c = {
        .ttl_s = 10, .arena = &arena, .on_record = store};

    c.uptime_s = uptime_s;
    return &c;
}

TEST(logins_and_their_expiry_survive_a_restart)
{
    for (uint64_t index = 8; index <= 10; index++) {
        auth_add_login(a, index, at_uptime(index));
    }
    auth_renew_login(a, 9, at_uptime(15));
    auth_expire_logins(a, at_uptime(20));
    auth_renew_login(a, 8, at_uptime(20));
    restart();
    ck_assert(!auth_has_login(a, 8));
    ck_assert(auth_has_login(a, 9) && auth_has_login(a, 10));
}

TEST(login_that_was_replaced_at_the_limit_does_not_return_after_a_restart)
{
    auth_add_login(a, 1, at_uptime(0));
    for (uint64_t index = 2; index <= AUTH_LOGINS_MAX + 1; index++) {
        n_stored = 1; /* only the record of the first login is kept */
        auth_add_login(a, index, at_uptime(1));
    }
    ck_assert(stored[0].is_deleted);
}

/* The state has the user u, the role r and login 5. */
static const struct {
    int kind;
    const char *name, *data, *why;
} corrupt_records[] = {
    {0, "x", "", "an unknown kind"},
    {AUTH_RECORD_LOGIN + 1, "x", "", "an unknown kind"},
    {AUTH_RECORD_STATE, "", "", "revision 0"},
    {AUTH_RECORD_STATE, "x", "\x10\x07", "the state has no name"},
    {AUTH_RECORD_ROLE, "", "", "no name"},
    {AUTH_RECORD_ROLE, "r", "", "a duplicate"},
    {AUTH_RECORD_USER, "", "", "no name"},
    {AUTH_RECORD_USER, "u", "", "a duplicate"},
    {AUTH_RECORD_USER, "x", "\xff", "not a message"},
    {AUTH_RECORD_STATE, "0x", "\x10\x07", "a zero byte in the name"},
    {AUTH_RECORD_LOGIN, "7x", "", "not a number"},
    {AUTH_RECORD_LOGIN, "5", "", "a duplicate"},
};

TEST(corrupt_record_is_not_loaded, .runs = ARRAY_LENGTH(corrupt_records))
{
    const struct auth_record r = {
        .kind = (enum auth_record_kind)corrupt_records[_i].kind,
        .name = key_of(corrupt_records[_i].name),
        .data = slice_of_text(corrupt_records[_i].data),
    };

    OK(add_user("u", ""));
    OK(add_role("r"));
    auth_add_login(a, 5, at_uptime(0));
    ck_assert_msg(!auth_load(a, &r), "%s", corrupt_records[_i].why);
}

TEST(deleting_a_role_also_writes_the_records_of_its_users)
{
    OK(add_role("r"));
    OK(add_user("u", ""));
    OK(add_user("v", ""));
    OK(grant_role("v", "r"));
    OK(delete_role("r"));
    ck_assert_uint_eq(n_records, 3);
    ck_assert(slice_equal(records[0].name, key_of("v")));
    ck_assert(!records[0].is_deleted);
    ck_assert_int_eq(records[1].kind, AUTH_RECORD_ROLE);
    ck_assert(records[1].is_deleted);
    ck_assert_int_eq(records[2].kind, AUTH_RECORD_STATE);
}

int main(void)
{
    return suite_run(setup, teardown);
}
