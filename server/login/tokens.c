/*
 * tokens.c - makes tokens and checks them. Tokens that were checked are kept in
 * a table, so that the signature is verified once, and the last use is known.
 */
#include "server/login/tokens.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "proto/base/array.h"
#include "proto/base/bytes.h"
#include "proto/base/duration.h"
#include "server/base/files.h"
#include "server/login/jwt.h"

/*
 * The table is set-associative. A token hashes to one set, and replaces the
 * least recently used token there.
 */
#define SETS 4096
#define WAYS 4
#define TOKEN_BYTES_MAX 4096 /* longer tokens are not kept in the table */

#define RENEWALS_PER_TTL 16

#define JWT_TTL_S 300
#define KEY_BYTES_MAX (16384 + 1) /* one more shows that a file is too long */

struct known {
    /* The hash of text, which selects the token's set in the table. */
    uint64_t hash;
    char *text; /* the token; NULL: this slot is free */
    size_t size;
    char *user;
    struct jwt_claims claims; /* claims.user points to user */
    uint64_t used_ms;
};

struct tokens {
    bool is_simple; /* --auth-token is "simple", the default, and not "jwt" */
    uint64_t ttl_s, cluster_id;
    /* For simple tokens, NULL until there is a state_key. */
    struct jwt_key *key;
    /*
     * The token signing key in the replicated state from which `key` was
     * derived; owned.
     */
    struct slice state_key;
    uint64_t *used; /* ascending; see tokens_take_used() */
    size_t n_used;
    /* A random seed of the hashes, so that no client can choose the set. */
    uint64_t seed;
    struct known *table; /* SETS * WAYS slots */
};

/* ---- the option ---------------------------------------------------------- */

struct jwt_options {
    char *sign_method, *pub_key, *priv_key, *ttl;
};

/* Split "NAME=VALUE,..." into o, in place. Returns false if it is malformed. */
static bool split_options(char *text, struct jwt_options *o)
{
    char *rest = nullptr;

    for (char *part = strtok_r(text, ",", &rest); part != nullptr;
         part = strtok_r(nullptr, ",", &rest)) {
        char *value = strchr(part, '=');
        char **to;

        if (value == nullptr || strchr(value + 1, '=') != nullptr) {
            return false;
        }
        *value++ = '\0';
        to = strcmp(part, "sign-method") == 0 ? &o->sign_method
             : strcmp(part, "pub-key") == 0   ? &o->pub_key
             : strcmp(part, "priv-key") == 0  ? &o->priv_key
             : strcmp(part, "ttl") == 0       ? &o->ttl
                                              : nullptr;
        if (to == nullptr || *to != nullptr) {
            return false;
        }
        *to = value;
    }
    return true;
}

/* Read a key file; the key is empty if path is NULL. Returns 0 or an errno. */
static int read_key(const char *path, char *bytes, size_t capacity,
                    struct slice *key)
{
    size_t size = 0;
    int error = path != nullptr ? files_read(path, bytes, capacity, &size) : 0;

    *key = (struct slice){(const uint8_t *)bytes, size};
    return size == capacity ? EFBIG : error;
}

static bool read_jwt_options(struct tokens *t, char *text, char *error,
                             size_t error_size)
{
    struct jwt_options o = {};
    char private_bytes[KEY_BYTES_MAX], public_bytes[KEY_BYTES_MAX];
    struct slice private_key, public_key;
    double ttl_ms = JWT_TTL_S * 1000;
    const char *why;
    int code;

    if (!split_options(text, &o)) {
        snprintf(error, error_size,
                 "expected jwt,sign-method=METHOD,pub-key=FILE,priv-key=FILE,"
                 "ttl=TIME");
        return false;
    }
    if (o.ttl != nullptr &&
        (!duration_parse(o.ttl, HOUR_MS, &ttl_ms) || ttl_ms < 1000)) {
        snprintf(error, error_size,
                 "ttl: expected a duration of at least 1s, such as 10m");
        return false;
    }
    t->ttl_s = (uint64_t)(ttl_ms / 1000);
    code = read_key(o.priv_key, private_bytes, KEY_BYTES_MAX, &private_key);
    if (code == 0) {
        code = read_key(o.pub_key, public_bytes, KEY_BYTES_MAX, &public_key);
    }
    if (code != 0) {
        snprintf(error, error_size, "cannot read a key file: %s",
                 strerror(code));
        return false;
    }
    t->key = jwt_key_new(o.sign_method != nullptr ? o.sign_method : "",
                         private_key, public_key, &why);
    explicit_bzero(private_bytes, sizeof(private_bytes));
    if (t->key == nullptr) {
        snprintf(error, error_size, "%s", why);
    }
    return t->key != nullptr;
}

struct tokens *tokens_new(const char *option, uint64_t ttl_s,
                          uint64_t cluster_id, char *error, size_t error_size)
{
    struct tokens *t = mem_alloc(1, sizeof(*t));
    char *text = mem_strdup(option);
    bool ok = true;

    t->ttl_s = ttl_s;
    t->cluster_id = cluster_id;
    t->seed = random_u64();
    t->is_simple = strcmp(option, "simple") == 0;
    if (strncmp(text, "jwt,", 4) == 0) {
        ok = read_jwt_options(t, text + 4, error, error_size);
    } else if (!t->is_simple) {
        snprintf(error, error_size,
                 "expected 'simple', or 'jwt' followed by its options");
        ok = false;
    }
    free(text);
    t->table = mem_alloc(SETS * WAYS, sizeof(t->table[0]));
    if (!ok) {
        tokens_free(t);
        return nullptr;
    }
    return t;
}

/* ---- the table ----------------------------------------------------------- */

static void forget(struct known *k)
{
    free(k->text);
    free(k->user);
    *k = (struct known){};
}

static void forget_all(struct tokens *t)
{
    for (size_t i = 0; i < SETS * WAYS; i++) {
        forget(&t->table[i]);
    }
}

void tokens_free(struct tokens *t)
{
    if (t == nullptr) {
        return;
    }
    forget_all(t);
    free(t->table);
    free(t->used);
    jwt_key_free(t->key);
    free((void *)t->state_key.data);
    free(t);
}

static struct known *find(const struct tokens *t, struct slice token)
{
    uint64_t hash = XXH3_64bits_withSeed(token.data, token.size, t->seed);
    struct known *set = &t->table[hash % SETS * WAYS];

    for (int i = 0; i < WAYS; i++) {
        if (set[i].hash == hash && set[i].size == token.size &&
            set[i].text != nullptr &&
            CRYPTO_memcmp(set[i].text, token.data, token.size) == 0) {
            return &set[i];
        }
    }
    return nullptr;
}

static void keep(struct tokens *t, struct slice token,
                 const struct jwt_claims *claims, uint64_t now_ms)
{
    uint64_t hash = XXH3_64bits_withSeed(token.data, token.size, t->seed);
    struct known *set = &t->table[hash % SETS * WAYS], *k = set;

    if (token.size > TOKEN_BYTES_MAX) {
        return;
    }
    for (int i = 1; i < WAYS; i++) {
        if (set[i].used_ms < k->used_ms) {
            k = &set[i];
        }
    }
    forget(k);
    k->hash = hash;
    k->text = mem_alloc(token.size, 1);
    memcpy(k->text, token.data, token.size);
    k->size = token.size;
    k->claims = *claims;
    k->claims.user = k->user = mem_strdup(claims->user);
    k->used_ms = now_ms;
}

/* ---- the logins that are in use ------------------------------------------ */

uint64_t tokens_renewal_interval_ms(const struct tokens *t)
{
    return t->ttl_s * 1000 / RENEWALS_PER_TTL;
}

/*
 * A login stays valid for two renewal intervals beyond the TTL, so that a use
 * at the very end of the TTL still reaches the log in time.
 */
uint64_t tokens_login_ttl_s(const struct tokens *t)
{
    uint64_t grace_s = (2 * tokens_renewal_interval_ms(t) + 999) / 1000;

    return t->is_simple ? t->ttl_s + grace_s : 0;
}

uint64_t *tokens_take_used(struct tokens *t, size_t *n)
{
    uint64_t *used = t->used;

    *n = t->n_used;
    t->used = nullptr;
    t->n_used = 0;
    return used;
}

void tokens_record_use(struct tokens *t, uint64_t index)
{
    size_t low = 0, high = t->n_used;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (t->used[middle] < index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low == t->n_used || t->used[low] != index) {
        ARRAY_INSERT(t->used, t->n_used, low, index);
    }
}

/* ---- tokens -------------------------------------------------------------- */

/*
 * Keep up with the signing key in the replicated state, which changes with each
 * AuthEnable.
 */
static void update_key(struct tokens *t, const struct auth *a)
{
    struct slice of_state = auth_token_key(a);
    struct buffer b = {};
    const char *error;

    if (!t->is_simple || slice_equal(of_state, t->state_key)) {
        return;
    }
    forget_all(t);
    jwt_key_free(t->key);
    free((void *)t->state_key.data);
    buffer_append(&b, of_state.data, of_state.size);
    t->state_key = slice_of_buffer(&b);
    b = (struct buffer){};
    buffer_append(&b, of_state.data, of_state.size);
    buffer_append(&b, &t->cluster_id, sizeof(t->cluster_id));
    t->key =
        jwt_key_new("HS256", slice_of_buffer(&b), (struct slice){}, &error);
    ASSERT(t->key != nullptr);
    buffer_release(&b);
}

char *tokens_issue(struct tokens *t, const struct auth *a,
                   struct auth_subject who, uint64_t index,
                   struct tokens_time now)
{
    struct jwt_claims claims = {
        .user = who.user,
        .revision = who.revision,
        .index = t->is_simple ? index : 0,
        .cluster_id = t->is_simple ? 0 : t->cluster_id,
        .expires_s = t->is_simple ? 0 : now.unix_s + (int64_t)t->ttl_s,
    };

    update_key(t, a);
    return jwt_encode(t->key, &claims);
}

/* A login that this member has not applied yet counts as new. */
static bool is_outside_lifetime(const struct tokens *t, const struct auth *a,
                                const struct jwt_claims *claims,
                                struct tokens_time now)
{
    if (!t->is_simple) {
        return now.unix_s < claims->not_before_s ||
               (claims->expires_s != 0 && now.unix_s >= claims->expires_s);
    }
    return claims->index <= now.applied_index &&
           !auth_has_login(a, claims->index);
}

/*
 * Returns true if a simple token may have expired long ago, while this member
 * was stopped or partitioned. k is NULL if the token is not in the table.
 */
static bool may_have_missed_expiry(const struct tokens *t,
                                   const struct known *k,
                                   struct tokens_time now)
{
    uint64_t ttl_ms = t->ttl_s * 1000;
    bool is_in_use_here = k != nullptr && now.ms - k->used_ms < ttl_ms;

    return !is_in_use_here && now.unconfirmed_ms >= ttl_ms;
}

/*
 * Returns false if the token's user was deleted or has a new password. A token
 * is not rejected just because this member has not yet applied its user or
 * revision. The request is decided later, when they are applied.
 */
static bool is_current(const struct auth *a, const struct jwt_claims *claims)
{
    const struct auth_user *u = auth_find_user(a, claims->user);

    return u != nullptr ? claims->revision >= u->valid_from
                        : claims->revision > auth_revision(a);
}

/* The arena `scratch` receives the decoded parts of the token. */
static enum status identify(struct tokens *t, const struct auth *a,
                            struct slice token, struct tokens_time now,
                            struct arena *scratch, struct jwt_claims *claims)
{
    struct known *k = find(t, token);

    if (k != nullptr) {
        *claims = k->claims;
    } else if (t->key == nullptr ||
               !jwt_decode(t->key, token, scratch, claims)) {
        return ST_INVALID_AUTH_TOKEN;
    }
    /* A recovery rolls the auth revision back, so the revision of an earlier
     * cluster's token does not show whether its password was replaced. */
    if (claims->cluster_id != 0 && claims->cluster_id != t->cluster_id) {
        return ST_INVALID_AUTH_TOKEN;
    }
    if (is_outside_lifetime(t, a, claims, now) || !is_current(a, claims)) {
        return ST_INVALID_AUTH_TOKEN;
    }
    if (t->is_simple) {
        if (may_have_missed_expiry(t, k, now)) {
            return ST_NOT_CAUGHT_UP;
        }
        tokens_record_use(t, claims->index);
    }
    if (k != nullptr) {
        k->used_ms = now.ms;
    } else {
        keep(t, token, claims, now.ms);
    }
    return ST_OK;
}

/* An invalid token leaves nothing in the caller's arena, which may belong to a
 * stream that stays open. */
enum status tokens_identify(struct tokens *t, const struct auth *a,
                            struct slice token, struct tokens_time now,
                            struct arena *arena, struct auth_subject *who)
{
    struct jwt_claims claims;
    struct arena scratch;
    enum status st;

    update_key(t, a);
    arena_init(&scratch);
    st = identify(t, a, token, now, &scratch, &claims);
    if (st == ST_OK) {
        who->user = arena_copy(arena, claims.user, strlen(claims.user) + 1);
        who->revision = claims.revision;
    }
    arena_release(&scratch);
    return st;
}
