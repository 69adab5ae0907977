/*
 * jwt.c - a token is BASE64(header).BASE64(claims).BASE64(signature).
 */
#include "server/login/jwt.h"

#include <inttypes.h>
#include <json-c/json.h>
#include <math.h>
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base64.h"
#include "proto/json/strict.h"
#include "proto/tls/pem.h"

#define SIGNATURE_BYTES_MAX 1024 /* RSA with 8192 bits */

enum family { HMAC_SHA, RSA_PKCS1, RSA_PSS, ECDSA, EDDSA };

struct method {
    const char *name;
    enum family family;
    const EVP_MD *(*digest)(void);
    int key_type;
    size_t number_bytes; /* ECDSA: the size of each half of the signature */
};

static const struct method methods[] = {
    {"HS256", HMAC_SHA, EVP_sha256, EVP_PKEY_HMAC, 0},
    {"HS384", HMAC_SHA, EVP_sha384, EVP_PKEY_HMAC, 0},
    {"HS512", HMAC_SHA, EVP_sha512, EVP_PKEY_HMAC, 0},
    {"RS256", RSA_PKCS1, EVP_sha256, EVP_PKEY_RSA, 0},
    {"RS384", RSA_PKCS1, EVP_sha384, EVP_PKEY_RSA, 0},
    {"RS512", RSA_PKCS1, EVP_sha512, EVP_PKEY_RSA, 0},
    {"PS256", RSA_PSS, EVP_sha256, EVP_PKEY_RSA, 0},
    {"PS384", RSA_PSS, EVP_sha384, EVP_PKEY_RSA, 0},
    {"PS512", RSA_PSS, EVP_sha512, EVP_PKEY_RSA, 0},
    {"ES256", ECDSA, EVP_sha256, EVP_PKEY_EC, 32},
    {"ES384", ECDSA, EVP_sha384, EVP_PKEY_EC, 48},
    {"ES512", ECDSA, EVP_sha512, EVP_PKEY_EC, 66},
    {"EdDSA", EDDSA, nullptr, EVP_PKEY_ED25519, 0},
};

struct jwt_key {
    const struct method *method;
    EVP_PKEY *key;
    bool can_sign;
    char *head; /* the encoded header of all tokens, including the dot */
    size_t head_size;
};

/* ---- base64url, without padding ------------------------------------------ */

static void append_base64(struct buffer *b, const void *data, size_t size)
{
    size_t i = b->size;

    base64_append(b, (struct slice){data, size});
    for (; i < b->size && b->data[i] != '='; i++) {
        uint8_t c = b->data[i];

        b->data[i] = c == '+' ? '-' : c == '/' ? '_' : c;
    }
    b->size = i;
}

/*
 * Decode into the arena, and append a zero byte. data is NULL if text is
 * invalid.
 */
static struct slice decode_base64(struct slice text, struct arena *arena)
{
    uint8_t *bytes = arena_alloc(arena, text.size / 4 * 3 + 4);
    size_t n = 0;

    for (size_t i = 0; i < text.size; i++) {
        if (strchr("+/=\r\n", text.data[i]) != nullptr) {
            return (struct slice){}; /* RFC 7515 §2 allows none of these */
        }
    }
    bytes = base64_decode(bytes, &n, text) ? bytes : nullptr;
    return (struct slice){bytes, n};
}

/* ---- keys ---------------------------------------------------------------- */

/* Without a passphrase, OpenSSL would ask for one on the terminal. */
#define NO_PASSPHRASE ((char[]){""})

static EVP_PKEY *read_pem(struct slice pem, bool is_private)
{
    BIO *in = BIO_new_mem_buf(pem.data, (int)pem.size);
    EVP_PKEY *key = nullptr;

    if (in != nullptr &&
        pem_count(pem, is_private ? PEM_PRIVATE_KEY : PEM_PUBLIC_KEY) == 1) {
        key = is_private
                  ? PEM_read_bio_PrivateKey(in, nullptr, nullptr, NO_PASSPHRASE)
                  : PEM_read_bio_PUBKEY(in, nullptr, nullptr, NO_PASSPHRASE);
    }
    BIO_free(in);
    return key;
}

/* As in etcd, a certificate may stand for its key. Its dates and its issuer are
 * not checked. */
static EVP_PKEY *read_public_key(struct slice pem)
{
    BIO *in = BIO_new_mem_buf(pem.data, (int)pem.size);
    X509 *certificate =
        in != nullptr ? PEM_read_bio_X509(in, nullptr, nullptr, NO_PASSPHRASE)
                      : nullptr;
    EVP_PKEY *key = certificate != nullptr ? X509_get_pubkey(certificate)
                                           : read_pem(pem, false);

    X509_free(certificate);
    BIO_free(in);
    /* Otherwise a later TLS call would report this error as its own. */
    ERR_clear_error();
    return key;
}

static bool fits(const struct method *m, const EVP_PKEY *key)
{
    return EVP_PKEY_get_base_id(key) == m->key_type &&
           (m->family != ECDSA ||
            (size_t)(EVP_PKEY_get_bits(key) + 7) / 8 == m->number_bytes);
}

static const char *read_keys(struct jwt_key *k, struct slice private_key,
                             struct slice public_key)
{
    EVP_PKEY *public;
    bool match = true;

    if (k->method->family == HMAC_SHA) {
        k->key = private_key.size == 0
                     ? nullptr
                     : EVP_PKEY_new_raw_private_key(EVP_PKEY_HMAC, nullptr,
                                                    private_key.data,
                                                    private_key.size);
        return k->key != nullptr ? nullptr : "priv-key is missing or empty";
    }
    if (private_key.size == 0 && public_key.size == 0) {
        return "priv-key and pub-key are missing";
    }
    if (private_key.size > 0) {
        k->key = read_pem(private_key, true);
        if (k->key == nullptr || !fits(k->method, k->key)) {
            return "priv-key is not one unencrypted PEM private key for this "
                   "sign-method";
        }
    }
    if (public_key.size > 0) {
        public = read_public_key(public_key);
        if (public == nullptr || !fits(k->method, public)) {
            EVP_PKEY_free(public);
            return "pub-key is not one PEM public key or certificate for this "
                   "sign-method";
        }
        if (k->key == nullptr) {
            k->key = public;
            k->can_sign = false;
        } else {
            match = EVP_PKEY_eq(k->key, public) == 1;
            EVP_PKEY_free(public);
        }
    }
    return match ? nullptr : "pub-key does not match priv-key";
}

static void make_head(struct jwt_key *k)
{
    char *json =
        mem_printf("{\"alg\":\"%s\",\"typ\":\"JWT\"}", k->method->name);
    struct buffer b = {};

    append_base64(&b, json, strlen(json));
    buffer_append(&b, ".", 1);
    k->head = (char *)b.data;
    k->head_size = b.size;
    free(json);
}

struct jwt_key *jwt_key_new(const char *method, struct slice private_key,
                            struct slice public_key, const char **error)
{
    struct jwt_key *k = mem_alloc(1, sizeof(*k));

    for (size_t i = 0; i < ARRAY_LENGTH(methods); i++) {
        if (strcmp(methods[i].name, method) == 0) {
            k->method = &methods[i];
        }
    }
    k->can_sign = true;
    *error = k->method == nullptr ? "sign-method is missing or unknown"
                                  : read_keys(k, private_key, public_key);
    if (*error != nullptr) {
        jwt_key_free(k);
        return nullptr;
    }
    make_head(k);
    return k;
}

void jwt_key_free(struct jwt_key *k)
{
    if (k != nullptr) {
        EVP_PKEY_free(k->key);
        free(k->head);
        free(k);
    }
}

/* ---- signatures ---------------------------------------------------------- */

static EVP_MD_CTX *begin(const struct jwt_key *k, bool sign)
{
    const struct method *m = k->method;
    const EVP_MD *digest = m->digest != nullptr ? m->digest() : nullptr;
    EVP_MD_CTX *c = EVP_MD_CTX_new();
    EVP_PKEY_CTX *settings;
    bool ok = c != nullptr &&
              (sign ? EVP_DigestSignInit(c, &settings, digest, nullptr, k->key)
                    : EVP_DigestVerifyInit(c, &settings, digest, nullptr,
                                           k->key)) == 1;

    if (ok && m->family == RSA_PSS) {
        ok =
            EVP_PKEY_CTX_set_rsa_padding(settings, RSA_PKCS1_PSS_PADDING) > 0 &&
            EVP_PKEY_CTX_set_rsa_pss_saltlen(settings,
                                             sign ? RSA_PSS_SALTLEN_DIGEST
                                                  : RSA_PSS_SALTLEN_AUTO) > 0;
    }
    if (!ok) {
        EVP_MD_CTX_free(c);
        return nullptr;
    }
    return c;
}

/*
 * A token has the two numbers of an ECDSA signature concatenated, whereas
 * OpenSSL encodes them in DER. Returns the new size, or 0 on failure.
 */
static size_t ecdsa_from_der(const struct method *m, uint8_t *signature,
                             size_t size)
{
    const uint8_t *der = signature;
    ECDSA_SIG *s = d2i_ECDSA_SIG(nullptr, &der, (long)size);
    int n = (int)m->number_bytes;
    bool ok = s != nullptr &&
              BN_bn2binpad(ECDSA_SIG_get0_r(s), signature, n) == n &&
              BN_bn2binpad(ECDSA_SIG_get0_s(s), signature + n, n) == n;

    ECDSA_SIG_free(s);
    return ok ? 2 * m->number_bytes : 0;
}

static size_t ecdsa_to_der(const struct method *m, struct slice signature,
                           uint8_t *der)
{
    int n = (int)m->number_bytes;
    ECDSA_SIG *s = ECDSA_SIG_new();
    int size = 0;

    if (s != nullptr && signature.size == 2 * m->number_bytes &&
        ECDSA_SIG_set0(s, BN_bin2bn(signature.data, n, nullptr),
                       BN_bin2bn(signature.data + n, n, nullptr)) == 1) {
        size = i2d_ECDSA_SIG(s, &der);
    }
    ECDSA_SIG_free(s);
    return size > 0 ? (size_t)size : 0;
}

/*
 * signature has space for SIGNATURE_BYTES_MAX bytes. Returns its size, or 0 on
 * failure.
 */
static size_t sign(const struct jwt_key *k, const uint8_t *data, size_t size,
                   uint8_t *signature)
{
    EVP_MD_CTX *c = begin(k, true);
    size_t n = SIGNATURE_BYTES_MAX;

    if (c == nullptr || EVP_DigestSign(c, signature, &n, data, size) != 1) {
        n = 0;
    }
    EVP_MD_CTX_free(c);
    return n > 0 && k->method->family == ECDSA
               ? ecdsa_from_der(k->method, signature, n)
               : n;
}

static bool verify(const struct jwt_key *k, struct slice text,
                   struct slice signature)
{
    uint8_t other[SIGNATURE_BYTES_MAX];
    EVP_MD_CTX *c;
    bool ok;

    if (k->method->family == HMAC_SHA) {
        size_t n = sign(k, text.data, text.size, other);

        return n > 0 && n == signature.size &&
               CRYPTO_memcmp(other, signature.data, n) == 0;
    }
    if (k->method->family == ECDSA) {
        signature.size = ecdsa_to_der(k->method, signature, other);
        signature.data = other;
    }
    c = begin(k, false);
    ok = c != nullptr && signature.size > 0 &&
         EVP_DigestVerify(c, signature.data, signature.size, text.data,
                          text.size) == 1;
    EVP_MD_CTX_free(c);
    return ok;
}

/* ---- tokens -------------------------------------------------------------- */

/* This claim is a hexadecimal string, because JSON libraries round numbers. */
#define CLUSTER_CLAIM "pawl_cluster_id"

static void add(struct json_object *claims, const char *name, int64_t number)
{
    if (number != 0) {
        json_object_object_add(claims, name, json_object_new_int64(number));
    }
}

char *jwt_encode(const struct jwt_key *k, const struct jwt_claims *claims)
{
    struct json_object *json;
    struct buffer b = {};
    uint8_t signature[SIGNATURE_BYTES_MAX];
    const char *text;
    size_t n;

    if (!k->can_sign) {
        return nullptr;
    }
    json = json_object_new_object();
    json_object_object_add(json, "username",
                           json_object_new_string(claims->user));
    add(json, "revision", (int64_t)claims->revision);
    add(json, "index", (int64_t)claims->index);
    add(json, "exp", claims->expires_s);
    if (claims->cluster_id != 0) {
        char id[17];

        (void)snprintf(id, sizeof(id), "%" PRIx64, claims->cluster_id);
        json_object_object_add(json, CLUSTER_CLAIM, json_object_new_string(id));
    }
    text = json_object_to_json_string_ext(json, JSON_C_TO_STRING_PLAIN);
    buffer_append(&b, k->head, k->head_size);
    append_base64(&b, text, strlen(text));
    json_object_put(json);
    n = sign(k, b.data, b.size, signature);
    buffer_append(&b, ".", 1);
    append_base64(&b, signature, n);
    buffer_append(&b, "", 1);
    if (n == 0) {
        buffer_release(&b);
    }
    return (char *)b.data;
}

/* A zero byte, even an escaped one, would cut a name short: the user
 * "root\u0000x" would be root. json.data ends with an additional zero byte. */
static bool has_zero_byte(struct slice json)
{
    const char *text = (const char *)json.data;

    for (size_t i = 0; i < json.size; i += text[i] == '\\' ? 2 : 1) {
        if (text[i] == '\0' || strncmp(&text[i], "\\u0000", 6) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns NULL unless text is one JSON value in base64url. */
static struct json_object *parse(struct slice text, struct arena *arena)
{
    struct slice json = decode_base64(text, arena);
    struct json_failure failure;

    if (json.data == nullptr || has_zero_byte(json)) {
        return nullptr;
    }
    json.size++; /* the final zero byte tells json-c that the text has ended */
    return json_parse_strictly(json, JSON_TOKENER_DEFAULT_DEPTH, 0, &failure);
}

/* Returns true for a number that fits into int64_t, and so not for NaN. */
static bool is_number(const struct json_object *value)
{
    return (json_object_is_type(value, json_type_int) ||
            json_object_is_type(value, json_type_double)) &&
           fabs(json_object_get_double(value)) < 9e18;
}

/* Reads an optional time, and returns false if it is malformed. As in etcd,
 * exactly 0 means that there is no limit, so no other time may round to 0. */
static bool read_time(const struct json_object *json, const char *name,
                      int64_t *unix_s)
{
    struct json_object *value;

    if (!json_object_object_get_ex(json, name, &value)) {
        return true;
    }
    if (!is_number(value)) {
        return false;
    }
    if (json_object_get_double(value) != 0) {
        *unix_s = MAX(json_object_get_int64(value), 1);
    }
    return true;
}

/* Reads the optional cluster id, and returns false if it is malformed. */
static bool read_cluster_id(const struct json_object *json, uint64_t *id)
{
    struct json_object *value;
    char *end;

    if (!json_object_object_get_ex(json, CLUSTER_CLAIM, &value)) {
        return true;
    }
    if (!json_object_is_type(value, json_type_string)) {
        return false;
    }
    *id = strtoull(json_object_get_string(value), &end, 16);
    return *id != 0 && *end == '\0';
}

/*
 * Read the claims of a token whose signature is verified. The method in the
 * header must equal ours, but is never used to choose the algorithm.
 */
static bool read_claims(const struct jwt_key *k, struct slice head,
                        struct slice body, struct arena *arena,
                        struct jwt_claims *claims)
{
    struct json_object *header = parse(head, arena), *json = parse(body, arena);
    struct json_object *method, *user, *revision, *index;
    bool ok = json_object_object_get_ex(header, "alg", &method) &&
              json_object_is_type(method, json_type_string) &&
              strcmp(json_object_get_string(method), k->method->name) == 0 &&
              json_object_object_get_ex(json, "username", &user) &&
              json_object_is_type(user, json_type_string) &&
              json_object_object_get_ex(json, "revision", &revision) &&
              is_number(revision) && json_object_get_int64(revision) >= 0;

    *claims = (struct jwt_claims){};
    if (ok) {
        claims->user = arena_printf(arena, "%s", json_object_get_string(user));
        claims->revision = (uint64_t)json_object_get_int64(revision);
        if (json_object_object_get_ex(json, "index", &index)) {
            claims->index = json_object_get_uint64(index);
        }
        ok = read_time(json, "exp", &claims->expires_s) &&
             read_time(json, "nbf", &claims->not_before_s) &&
             read_cluster_id(json, &claims->cluster_id);
    }
    json_object_put(header);
    json_object_put(json);
    return ok;
}

bool jwt_decode(const struct jwt_key *k, struct slice token,
                struct arena *arena, struct jwt_claims *claims)
{
    const uint8_t *dot =
        token.size > 0 ? memchr(token.data, '.', token.size) : nullptr;
    const uint8_t *last =
        dot != nullptr ? memrchr(token.data, '.', token.size) : nullptr;
    struct slice signature;

    if (dot == nullptr || last == dot) {
        return false;
    }
    signature = decode_base64(
        (struct slice){last + 1, token.size - (size_t)(last + 1 - token.data)},
        arena);
    return signature.data != nullptr &&
           verify(k, (struct slice){token.data, (size_t)(last - token.data)},
                  signature) &&
           read_claims(k,
                       (struct slice){token.data, (size_t)(dot - token.data)},
                       (struct slice){dot + 1, (size_t)(last - dot - 1)}, arena,
                       claims);
}
