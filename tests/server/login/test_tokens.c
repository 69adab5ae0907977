/*
 * test_tokens.c - which user a token names, how long it is valid, and what ends
 * it.
 */
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/tls/cert.h"
#include "server/login/jwt.h"
#include "server/login/tokens.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define TTL_S 300
#define EXPIRED_S (TTL_S * 5 / 4 + 2) /* docs/deploy/users.md */
#define CLUSTER 7

static struct state_machine m;
static struct tokens *tokens;
static struct tokens_time now;
static char error[256];

static struct tokens *open_tokens(const char *option)
{
    struct tokens *t = tokens_new(option, TTL_S, CLUSTER, error, sizeof(error));

    ck_assert_msg(t != nullptr, "%s", error);
    return t;
}

static void setup(void)
{
    state_machine_init(&m, nullptr, nullptr);
    state_machine_add_user(&m, AUTH_ROOT, nullptr);
    state_machine_add_user(&m, "u", "a");
    state_machine_enable_auth(&m);
    tokens = open_tokens("simple");
    now = (struct tokens_time){.ms = 1000, .unix_s = 1800000000};
}

static void teardown(void)
{
    tokens_free(tokens);
    state_machine_release(&m);
}

static const struct auth *auth(void)
{
    return applier_auth(m.applier);
}

/* Let time pass, with a renewal of the logins after each second. */
static void pass(uint64_t s)
{
    for (uint64_t i = 0; i < s; i++) {
        Pawl__Command__V1__LoginRenewal rq =
            PAWL__COMMAND__V1__LOGIN_RENEWAL__INIT;
        Pawl__Command__V1__Command *c =
            COMMAND(LOGIN_RENEWAL, login_renewal, &rq);

        now.ms += 1000;
        now.unix_s++;
        c->by_member = true;
        c->uptime_added = 1;
        rq.ttl = tokens_login_ttl_s(tokens);
        rq.indexes = tokens_take_used(tokens, &rq.n_indexes);
        ck_assert_int_eq(state_machine_command(&m, c), ST_OK);
        free(rq.indexes);
    }
}

static void apply_login(void)
{
    Pawl__Command__V1__Login rq = PAWL__COMMAND__V1__LOGIN__INIT;

    rq.ttl = tokens_login_ttl_s(tokens);
    ck_assert_int_eq(state_machine_command(&m, COMMAND(LOGIN, login, &rq)),
                     ST_OK);
}

static char *log_in(const char *user)
{
    struct auth_subject who = {user, auth_revision(auth())};
    char *token;

    apply_login();
    token = tokens_issue(tokens, auth(), who, applier_index(m.applier), now);
    ck_assert_ptr_nonnull(token);
    return token;
}

static enum status identify_at(struct tokens *t, const char *token,
                               struct auth_subject *who)
{
    now.applied_index = applier_index(m.applier);
    return tokens_identify(t, auth(), slice_of_text(token), now, &m.arena, who);
}

static enum status check(const char *token)
{
    struct auth_subject who;

    return identify_at(tokens, token, &who);
}

#define VALID(token) ck_assert_int_eq(check(token), ST_OK)
#define INVALID(token) ck_assert_int_eq(check(token), ST_INVALID_AUTH_TOKEN)

/* ---- simple tokens ------------------------------------------------------- */

TEST(a_token_names_its_user)
{
    struct auth_subject who;
    char *token = log_in("u");

    for (int i = 0; i < 2; i++) { /* the second time from the table */
        ck_assert_int_eq(identify_at(tokens, token, &who), ST_OK);
        ck_assert_str_eq(who.user, "u");
        ck_assert_uint_eq(who.revision, auth_revision(auth()));
    }
    free(token);
}

/* Extends the signature, removes it, and changes every stride-th character. */
static void expect_forgeries_to_be_invalid(char *token, size_t stride)
{
    int n_signed = (int)(strrchr(token, '.') - token);

    INVALID(arena_printf(&m.arena, "%sA", token));
    INVALID(arena_printf(&m.arena, "%sAAAA", token));
    INVALID(arena_printf(&m.arena, "%.*s.", n_signed, token));
    for (size_t i = 0; i < strlen(token); i += stride) {
        char was = token[i];

        /* The last digits have bits that do not count. */
        token[i] = i + 1 < strlen(token) ? (was == 'A' ? 'B' : 'A') : '!';
        INVALID(token);
        token[i] = was;
    }
}

TEST(a_changed_token_is_invalid)
{
    char *token = log_in("u");

    expect_forgeries_to_be_invalid(token, 1);
    VALID(token);
    INVALID("");
    INVALID(".");
    INVALID("..");
    INVALID("a.b");
    INVALID("a.b.c");
    free(token);
}

/* The arena belongs to a call, which may be a stream that stays open. */
TEST(forged_token_leaves_nothing_in_the_arena_of_its_call)
{
    struct auth_subject who;
    struct arena arena;

    arena_init(&arena);
    ck_assert_int_eq(tokens_identify(tokens, auth(), slice_of_text("a.b.AAAA"),
                                     now, &arena, &who),
                     ST_INVALID_AUTH_TOKEN);
    ck_assert_uint_eq(arena.bytes, 0);
}

TEST(every_member_of_the_cluster_accepts_a_token)
{
    struct auth_subject who;
    struct tokens *other = open_tokens("simple");
    struct tokens *foreign =
        tokens_new("simple", TTL_S, CLUSTER + 1, error, sizeof(error));
    char *token;

    token = log_in("u");
    ck_assert_int_eq(identify_at(other, token, &who), ST_OK);
    ck_assert_int_eq(identify_at(foreign, token, &who), ST_INVALID_AUTH_TOKEN);
    tokens_free(other);
    tokens_free(foreign);
    free(token);
}

/* Write the state to state.db, and keep nothing else. */
static void restart(void)
{
    char *path = mem_printf("%s/state.db", suite_directory());
    struct changeset *c = applier_take_changes(m.applier);
    struct statedb *db;

    ck_assert_int_eq(
        statedb_open(path, nullptr, 1, 1, &db, error, sizeof(error)),
        STATEDB_OK);
    ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
    teardown();
    state_machine_init(&m, nullptr, nullptr);
    ck_assert_int_eq(statedb_load(db, m.applier), STATEDB_OK);
    tokens = open_tokens("simple");
    statedb_close(db);
    changeset_free(c);
    free(path);
}

TEST(restart_neither_ends_nor_extends_a_token)
{
    char *used = log_in("u"), *expired = log_in("u"), *abandoned;

    pass(TTL_S);
    VALID(used);
    abandoned = log_in("u");
    pass(TTL_S);
    restart();
    VALID(used);
    INVALID(expired);
    pass(EXPIRED_S - TTL_S);
    VALID(used);
    INVALID(abandoned);
    free(used);
    free(expired);
    free(abandoned);
}

TEST(long_partition_leaves_only_the_tokens_that_are_in_use_at_the_member)
{
    char *used = log_in("u"), *unused = log_in("u");

    VALID(unused);
    for (int i = 0; i < 3; i++) {
        now.ms += TTL_S * 1000 / 2;
        now.unconfirmed_ms += TTL_S * 1000 / 2;
        VALID(used);
    }
    ck_assert_int_eq(check(unused), ST_NOT_CAUGHT_UP);
    free(used);
    free(unused);
}

TEST(login_beyond_the_limit_ends_the_least_recently_used_one)
{
    char *used = log_in("u"), *unused = log_in("u");

    VALID(used);
    pass(1);
    for (int i = 2; i <= AUTH_LOGINS_MAX; i++) {
        apply_login();
    }
    ck_assert_uint_eq(auth_login_count(auth()), AUTH_LOGINS_MAX);
    VALID(used);
    INVALID(unused);
    free(used);
    free(unused);
}

TEST(a_simple_token_does_not_depend_on_the_wall_clock)
{
    char *used = log_in("u"), *unused = log_in("u");

    now.unix_s += 1000000;
    VALID(used);
    now.unix_s -= 2000000;
    pass(EXPIRED_S);
    INVALID(used);
    INVALID(unused);
    free(used);
    free(unused);
}

TEST(a_token_in_use_does_not_expire)
{
    char *token = log_in("u"), *unused = log_in(AUTH_ROOT);

    VALID(token);
    for (int i = 0; i < 10; i++) {
        pass(TTL_S - 1);
        VALID(token);
    }
    INVALID(unused);
    pass(EXPIRED_S);
    INVALID(token);
    free(token);
    free(unused);
}

TEST(a_new_token_is_valid_on_a_member_that_runs_for_long)
{
    char *token;

    pass(10 * TTL_S);
    token = log_in("u");
    pass(TTL_S);
    VALID(token);
    free(token);
}

static void change_password(const char *user)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    Etcdserverpb__AuthUserChangePasswordRequest rq =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;

    rq.name = (char *)(uintptr_t)user; /* only read */
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_CHANGE_PASSWORD;
    c.user_change_password = &rq;
    ck_assert_int_eq(state_machine_auth(&m, &c), ST_OK);
}

TEST(new_credentials_end_a_token)
{
    char *token = log_in("u"), *other = log_in(AUTH_ROOT);

    VALID(token);
    change_password("u");
    INVALID(token);
    free(token);
    token = log_in("u");
    VALID(token);
    state_machine_delete_user(&m, "u");
    INVALID(token);
    VALID(other);
    free(token);
    free(other);
}

TEST(lagging_member_accepts_the_token_of_a_user_it_has_not_applied_yet)
{
    char *token = tokens_issue(
        tokens, auth(), (struct auth_subject){"new", auth_revision(auth()) + 1},
        applier_index(m.applier) + 100, now);

    VALID(token);
    state_machine_add_user(&m, "other", "b"); /* and now it has caught up */
    INVALID(token);
    free(token);
}

TEST(token_is_invalid_as_soon_as_its_login_or_user_is_known_not_to_exist)
{
    struct auth_subject who = {"u", auth_revision(auth())};
    char *token =
        tokens_issue(tokens, auth(), who, applier_index(m.applier), now);

    INVALID(token);
    free(token);
    token = log_in("unknown");
    INVALID(token);
    free(token);
}

TEST(each_login_that_is_in_use_is_renewed_once)
{
    static const uint64_t uses[] = {5, 3, 9, 5, 7, 3, 9},
                          sorted[] = {3, 5, 7, 9};
    uint64_t *used;
    size_t n;

    for (size_t i = 0; i < ARRAY_LENGTH(uses); i++) {
        tokens_record_use(tokens, uses[i]);
    }
    used = tokens_take_used(tokens, &n);
    ck_assert_uint_eq(n, ARRAY_LENGTH(sorted));
    ck_assert_mem_eq(used, sorted, sizeof(sorted));
    free(used);
}

TEST(new_signing_key_ends_all_tokens)
{
    Pawl__Command__V1__AuthChange c = PAWL__COMMAND__V1__AUTH_CHANGE__INIT;
    char *token = log_in("u");

    VALID(token);
    c.change_case = PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_TOKEN_KEY;
    c.token_key = text_bytes("another key");
    ck_assert_int_eq(state_machine_auth(&m, &c), ST_OK);
    INVALID(token);

    teardown(); /* a new cluster has no key */
    state_machine_init(&m, nullptr, nullptr);
    tokens = open_tokens("simple");
    INVALID(token);
    free(token);
}

/* ---- JSON Web Tokens ----------------------------------------------------- */

static const struct {
    const char *method, *key; /* as EVP_PKEY_Q_keygen() names it */
} methods[] = {
    {"RS256", "2048"},  {"RS512", "2048"},  {"PS256", "2048"},
    {"PS384", "2048"},  {"ES256", "P-256"}, {"ES384", "P-384"},
    {"ES512", "P-521"}, {"EdDSA", nullptr},
};

static EVP_PKEY *generate(size_t i)
{
    static EVP_PKEY *rsa; /* it takes long to generate */

    if (methods[i].key == nullptr) {
        return EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519");
    }
    if (methods[i].method[0] == 'E') {
        return EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", methods[i].key);
    }
    if (rsa == nullptr) {
        rsa = EVP_PKEY_Q_keygen(nullptr, nullptr, "RSA", (size_t)2048);
    }
    return EVP_PKEY_dup(rsa);
}

/* The key in two files: private and public. */
static void write_keys(EVP_PKEY *key, char *private_path, char *public_path)
{
    FILE *f;

    snprintf(private_path, 300, "%s/private", suite_directory());
    snprintf(public_path, 300, "%s/public", suite_directory());
    f = fopen(private_path, "w");
    ck_assert_int_eq(
        PEM_write_PrivateKey(f, key, nullptr, nullptr, 0, nullptr, nullptr), 1);
    fclose(f);
    f = fopen(public_path, "w");
    ck_assert_int_eq(PEM_write_PUBKEY(f, key), 1);
    fclose(f);
}

TEST(jwt_needs_the_keys_of_its_method)
{
    char private_path[300], public_path[300], option[1000];
    struct auth_subject who;

    for (size_t i = 0; i < ARRAY_LENGTH(methods); i++) {
        EVP_PKEY *key = generate(i);
        struct tokens *verifier;
        char *token;

        write_keys(key, private_path, public_path);
        EVP_PKEY_free(key);
        tokens_free(tokens);
        snprintf(option, sizeof(option),
                 "jwt,sign-method=%s,priv-key=%s,pub-key=%s,ttl=10m",
                 methods[i].method, private_path, public_path);
        tokens = open_tokens(option);
        snprintf(option, sizeof(option), "jwt,sign-method=%s,pub-key=%s",
                 methods[i].method, public_path);
        verifier = open_tokens(option);
        token = log_in("u");
        ck_assert_int_eq(identify_at(verifier, token, &who), ST_OK);
        ck_assert_str_eq(who.user, "u");
        ck_assert_ptr_null(tokens_issue(verifier, auth(), who, 0, now));
        expect_forgeries_to_be_invalid(token, 30);
        now.unix_s += 599;
        VALID(token);
        now.unix_s++;
        INVALID(token);
        free(token);
        tokens_free(verifier);
    }
}

static struct slice pem_of(EVP_PKEY *key, bool is_private)
{
    BIO *out = BIO_new(BIO_s_mem());
    struct slice pem;

    ck_assert(is_private ? PEM_write_bio_PrivateKey(out, key, nullptr, nullptr,
                                                    0, nullptr, nullptr)
                         : PEM_write_bio_PUBKEY(out, key));
    pem.size = (size_t)BIO_get_mem_data(out, &pem.data);
    pem = arena_copy_slice(&m.arena, pem);
    BIO_free(out);
    return pem;
}

static bool are_accepted(const char *method, struct slice private_key,
                         struct slice public_key)
{
    const char *why = nullptr;
    struct jwt_key *k = jwt_key_new(method, private_key, public_key, &why);

    jwt_key_free(k);
    return why == nullptr;
}

TEST(key_that_does_not_fit_the_method_or_its_pair_is_rejected)
{
    EVP_PKEY *key = EVP_EC_gen("P-256"), *other = EVP_EC_gen("P-256");
    const struct slice private_key = pem_of(key, true), none = {};
    struct cert cert;
    char *why;

    ck_assert(cert_create(&(struct cert_request){.uses = CERT_CLIENT,
                                                 .common_name = "x",
                                                 .valid_s = 60},
                          nullptr, &cert, &why));
    ck_assert(are_accepted("ES256", slice_of_text(cert.key),
                           slice_of_text(cert.certificate)));
    cert_release(&cert);
    ck_assert(are_accepted("ES256", private_key, none));
    ck_assert(!are_accepted("ES256", private_key, pem_of(other, false)));
    ck_assert(!are_accepted("ES384", private_key, none));
    ck_assert(!are_accepted("RS256", private_key, none));
    ck_assert(!are_accepted("RS256", none, pem_of(key, false)));
    ck_assert(!are_accepted("ES256", slice_of_text("not a key"), none));
    ck_assert(!are_accepted("ES256", none, slice_of_text("not a key")));
    EVP_PKEY_free(key);
    EVP_PKEY_free(other);
}

static const char *base64url(struct slice bytes)
{
    char *text = arena_alloc(&m.arena, 2 * bytes.size + 4);

    EVP_EncodeBlock((uint8_t *)text, bytes.data, (int)bytes.size);
    for (char *c = text; *c != '\0'; c++) {
        *c = *c == '+' ? '-' : *c == '/' ? '_' : *c == '=' ? '\0' : *c;
    }
    return text;
}

/* A token as another program would make it, with SHA-256. */
static const char *sign(EVP_PKEY *key, const char *header, struct slice claims)
{
    const char *text = arena_printf(
        &m.arena, "%s.%s", base64url(slice_of_text(header)), base64url(claims));
    EVP_MD_CTX *c = EVP_MD_CTX_new();
    uint8_t signature[256];
    size_t n = sizeof(signature);

    ck_assert(EVP_DigestSignInit(c, nullptr, EVP_sha256(), nullptr, key));
    ck_assert(
        EVP_DigestSign(c, signature, &n, (const uint8_t *)text, strlen(text)));
    EVP_MD_CTX_free(c);
    return arena_printf(&m.arena, "%s.%s", text,
                        base64url((struct slice){signature, n}));
}

#define HS256 "{\"alg\":\"HS256\"}"
#define CLAIMS(more) "{\"username\":\"u\",\"revision\":99" more "}"

/* The time is 1800000000, and the user "7" exists. */
static const struct {
    bool is_valid;
    const char *header, *claims;
} signed_tokens[] = {
    {true, HS256, CLAIMS("")},
    {true, HS256, CLAIMS(",\"exp\":0,\"nbf\":1800000000")},
    {true, HS256, CLAIMS(",\"exp\":1800000001.5")},
    {true, HS256, CLAIMS(",\"note\":\"\\\\u0000\"")},
    {true, HS256, CLAIMS(",\"pawl_cluster_id\":\"7\"")},
    {false, HS256, CLAIMS(",\"pawl_cluster_id\":\"8\"")},
    {false, HS256, CLAIMS(",\"pawl_cluster_id\":\"0\"")},
    {false, HS256, CLAIMS(",\"pawl_cluster_id\":\"7x\"")},
    {false, HS256, CLAIMS(",\"pawl_cluster_id\":7")},
    {false, HS256, CLAIMS(",\"nbf\":1800000001")},
    {false, HS256, CLAIMS(",\"exp\":0.5")},
    {false, HS256, CLAIMS(",\"exp\":1e19")},
    {false, HS256, CLAIMS(",\"exp\":\"1900000000\"")},
    {false, HS256, CLAIMS(",\"nbf\":null")},
    {false, HS256, "{\"username\":\"root\\u0000x\",\"revision\":99}"},
    {false, HS256, "{\"username\":7,\"revision\":99}"},
    {false, HS256, "{\"revision\":99}"},
    {false, HS256, "{\"username\":\"u\"}"},
    {false, HS256, "{\"username\":\"u\",\"revision\":\"99\"}"},
    {false, HS256, "{\"username\":\"u\",\"revision\":-1}"},
    {false, "{\"alg\":\"none\"}", CLAIMS("")},
    {false, "{\"alg\":null}", CLAIMS("")},
    {false, "{}", CLAIMS("")},
};

/* Returns the option for HS256 with the secret "secret". */
static const char *option_with_secret(const char *more)
{
    const char *path = arena_printf(&m.arena, "%s/secret", suite_directory());
    FILE *f = fopen(path, "w");

    ck_assert(f != nullptr && fputs("secret", f) >= 0 && fclose(f) == 0);
    return arena_printf(&m.arena, "jwt,sign-method=HS256,priv-key=%s%s", path,
                        more);
}

/* A recovered cluster has the same users and key files, but another id. */
TEST(jwt_is_valid_only_in_the_cluster_that_has_issued_it)
{
    const char *option = option_with_secret("");
    struct tokens *other[2];
    struct auth_subject who;
    char *token;

    for (size_t i = 0; i < 2; i++) {
        other[i] =
            tokens_new(option, TTL_S, UINT64_MAX - i, error, sizeof(error));
    }
    tokens_free(tokens);
    tokens = tokens_new(option, TTL_S, UINT64_MAX, error, sizeof(error));
    token = log_in("u");
    ck_assert_int_eq(identify_at(other[0], token, &who), ST_OK);
    ck_assert_int_eq(identify_at(other[1], token, &who), ST_INVALID_AUTH_TOKEN);
    tokens_free(other[0]);
    tokens_free(other[1]);
    free(token);
}

TEST(signed_token_needs_well_formed_claims_and_the_right_time,
     .runs = ARRAY_LENGTH(signed_tokens))
{
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_HMAC, nullptr,
                                                 (const uint8_t *)"secret", 6);

    state_machine_add_user(&m, "7", "a");
    tokens_free(tokens);
    tokens = open_tokens(option_with_secret(",ttl=1s"));
    ck_assert_int_eq(check(sign(key, signed_tokens[_i].header,
                                slice_of_text(signed_tokens[_i].claims))),
                     signed_tokens[_i].is_valid ? ST_OK
                                                : ST_INVALID_AUTH_TOKEN);
    EVP_PKEY_free(key);
}

TEST(rsa_signature_needs_the_padding_of_its_method, .runs = 2)
{
    const char *method = _i == 0 ? "RS256" : "PS256", *why;
    EVP_PKEY *key = EVP_RSA_gen(1024);
    struct jwt_key *k =
        jwt_key_new(method, pem_of(key, true), (struct slice){}, &why);
    const char *token =
        sign(key, arena_printf(&m.arena, "{\"alg\":\"%s\"}", method),
             slice_of_text(CLAIMS("")));
    struct jwt_claims claims;

    ck_assert(jwt_decode(k, slice_of_text(token), &m.arena, &claims) ==
              (_i == 0));
    jwt_key_free(k);
    EVP_PKEY_free(key);
}

TEST(no_token_is_issued_or_accepted_while_openssl_fails, .runs = 2)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    struct jwt_claims claims = {.user = "u", .revision = 1};
    const char *why;
    struct jwt_key *k = jwt_key_new(_i == 0 ? "HS256" : "ES256",
                                    pem_of(key, true), (struct slice){}, &why);
    char *token = jwt_encode(k, &claims);

    ck_assert(EVP_set_default_properties(nullptr, "provider=none"));
    ck_assert_ptr_null(jwt_encode(k, &claims));
    ck_assert(!jwt_decode(k, slice_of_text(token), &m.arena, &claims));
    strrchr(token, '.')[1] = '\0'; /* an empty signature */
    ck_assert(!jwt_decode(k, slice_of_text(token), &m.arena, &claims));
    free(token);
    jwt_key_free(k);
    EVP_PKEY_free(key);
}

/*
 * Otherwise anybody with the public key could use it as the secret of an HMAC.
 */
TEST(the_method_in_a_token_is_not_trusted)
{
    EVP_PKEY *key = generate(0);
    struct slice secret = pem_of(key, false);
    struct jwt_claims claims = {.user = "root", .revision = 100};
    struct jwt_key *rsa, *hmac;
    const char *why;
    char *forged;

    EVP_PKEY_free(key);
    rsa = jwt_key_new("RS256", (struct slice){}, secret, &why);
    hmac = jwt_key_new("HS256", secret, (struct slice){}, &why);
    forged = jwt_encode(hmac, &claims);
    ck_assert(jwt_decode(hmac, slice_of_text(forged), &m.arena, &claims));
    ck_assert(!jwt_decode(rsa, slice_of_text(forged), &m.arena, &claims));
    free(forged);
    jwt_key_free(rsa);
    jwt_key_free(hmac);
}

/* From another program: HS256 with the secret "secret", and more claims. */
TEST(tokens_of_other_programs_are_read)
{
    static const char token[] = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9."
                                "eyJ1c2VybmFtZSI6InUiLCJyZXZpc2lvbiI6NCwiZXhwIj"
                                "oyMDAwMDAwMDAwLCJpc3MiOiJvdGhlciJ9."
                                "UHSD65OHIKQzs54P2tmmFFIUt4hJgLosvvaArCkif4U";
    struct jwt_claims claims;
    const char *why;
    struct jwt_key *k =
        jwt_key_new("HS256", slice_of_text("secret"), (struct slice){}, &why);

    ck_assert(jwt_decode(k, slice_of_text(token), &m.arena, &claims));
    ck_assert_str_eq(claims.user, "u");
    ck_assert_uint_eq(claims.revision, 4);
    ck_assert_int_eq(claims.expires_s, 2000000000);
    jwt_key_free(k);
}

TEST(invalid_options_are_rejected)
{
    const char *const options[] = {
        "",
        "other",
        "jwt",
        "jwt,",
        "jwt,sign-method=RS256",
        "jwt,sign-method=none,priv-key=/dev/null",
        "jwt,sign-method=HS256,priv-key=/dev/null",
        "jwt,sign-method=HS256,priv-key=/no/such/file",
        "jwt,sign-method",
        option_with_secret(",ttl=5mx"),
        option_with_secret(",ttl=999ms"),
        option_with_secret(",sign-method=HS256"),
        option_with_secret(",unknown=1"),
    };

    for (size_t i = 0; i < ARRAY_LENGTH(options); i++) {
        error[0] = '\0';
        ck_assert_msg(tokens_new(options[i], TTL_S, CLUSTER, error,
                                 sizeof(error)) == nullptr,
                      "%s", options[i]);
        ck_assert_str_ne(error, "");
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
