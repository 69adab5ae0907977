/*
 * fuzz_tokens.c - tokens of requests: any bytes, changed tokens, and signed
 * ones with any contents.
 *
 * The first byte chooses what the rest is:
 *     0   a token
 *     1   changes of a token that is valid: a position, and a byte to XOR
 *     2   header and claims in JSON, with a line feed between them; they are
 *         signed with the right key
 * Bit 7 selects tokens signed with ES256 instead of simple tokens. Kind 2 has
 * only signed tokens.
 */
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdlib.h>
#include <string.h>

#include "proto/tls/cert.h"
#include "server/login/jwt.h"
#include "server/login/tokens.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define USER "u"
#define REVISION 7
#define KEY "token key"
#define CLUSTER UINT64_C(5)

static const struct tokens_time now = {.ms = 1000, .unix_s = 1800000000};

static void load(struct auth *a, enum auth_record_kind kind, const char *name,
                 const ProtobufCMessage *m)
{
    uint8_t packed[100];
    struct auth_record r = {.kind = kind};

    ASSERT(protobuf_c_message_get_packed_size(m) <= sizeof(packed));
    r.name = (struct slice){(const uint8_t *)name, strlen(name)};
    r.data = (struct slice){packed, protobuf_c_message_pack(m, packed)};
    ASSERT(auth_load(a, &r));
}

static struct auth *new_auth(void)
{
    Pawl__Command__V1__AuthState state = PAWL__COMMAND__V1__AUTH_STATE__INIT;
    Pawl__Command__V1__AuthUser user = PAWL__COMMAND__V1__AUTH_USER__INIT;
    struct auth *a = auth_new();

    state.enabled = true;
    state.revision = REVISION + 1;
    state.token_key = (ProtobufCBinaryData){strlen(KEY), (uint8_t *)KEY};
    load(a, AUTH_RECORD_STATE, "", &state.base);
    user.since = REVISION;
    load(a, AUTH_RECORD_USER, USER, &user.base);
    return a;
}

/* ---- tokens to try ------------------------------------------------------- */

static void append_base64(struct buffer *b, const void *data, size_t size)
{
    char *text = mem_alloc(size / 3 * 4 + 5, 1);
    size_t n = (size_t)EVP_EncodeBlock((uint8_t *)text, data, (int)size);

    for (size_t i = 0; i < n; i++) {
        text[i] = text[i] == '+' ? '-' : text[i] == '/' ? '_' : text[i];
    }
    while (n > 0 && text[n - 1] == '=') {
        n--;
    }
    buffer_append(b, text, n);
    free(text);
}

static void sign_claims(struct buffer *b, const uint8_t *data, size_t size)
{
    const uint8_t *end = size > 0 ? memchr(data, '\n', size) : nullptr;
    size_t head = end != nullptr ? (size_t)(end - data) : size;
    uint8_t key[sizeof(KEY) - 1 + 8], signature[32];
    uint64_t cluster = CLUSTER;

    memcpy(key, KEY, sizeof(KEY) - 1);
    memcpy(key + sizeof(KEY) - 1, &cluster, 8);
    append_base64(b, data, head);
    buffer_append(b, ".", 1);
    if (end != nullptr) {
        append_base64(b, end + 1, size - head - 1);
    }
    ASSERT(HMAC(EVP_sha256(), key, sizeof(key), b->data, b->size, signature,
                nullptr) != nullptr);
    buffer_append(b, ".", 1);
    append_base64(b, signature, sizeof(signature));
}

static void change(struct buffer *b, char *valid, const uint8_t *data,
                   size_t size)
{
    buffer_append(b, valid, strlen(valid));
    free(valid);
    for (size_t i = 0; i + 1 < size; i += 2) {
        b->data[data[i] % b->size] ^= data[i + 1];
    }
}

/* ---- the two kinds ------------------------------------------------------- */

static void try_simple(uint8_t kind, const uint8_t *data, size_t size)
{
    static struct auth *a;
    static struct tokens *t;
    char error[200];
    struct auth_subject who = {USER, REVISION};
    struct buffer b = {};
    struct arena arena;

    if (t == nullptr) {
        a = new_auth();
        t = tokens_new("simple", 300, CLUSTER, error, sizeof(error));
    }
    arena_init(&arena);
    if (kind == 1) {
        change(&b, tokens_issue(t, a, who, 1, now), data, size);
    } else if (kind == 2) {
        sign_claims(&b, data, size);
    } else {
        buffer_append(&b, data, size);
    }
    for (int i = 0; i < 2; i++) { /* the second time from the table */
        enum status st = tokens_identify(t, a, (struct slice){b.data, b.size},
                                         now, &arena, &who);

        ASSERT(st == ST_OK || st == ST_INVALID_AUTH_TOKEN);
        ASSERT(st != ST_OK || kind != 0);
        /* The last digit has bits that do not count. */
        ASSERT(st != ST_OK || kind == 2 ||
               (strcmp(who.user, USER) == 0 && who.revision == REVISION));
    }
    arena_release(&arena);
    buffer_release(&b);
}

static struct jwt_key *new_key(void)
{
    const struct cert_request request = {
        .uses = CERT_CLIENT, .common_name = "x", .valid_s = 3600};
    struct cert c;
    char *error;
    const char *why;
    struct jwt_key *k;

    ASSERT(cert_create(&request, nullptr, &c, &error));
    k = jwt_key_new("ES256",
                    (struct slice){(const uint8_t *)c.key, strlen(c.key)},
                    (struct slice){}, &why);
    ASSERT(k != nullptr);
    cert_release(&c);
    return k;
}

static void try_jwt(uint8_t kind, const uint8_t *data, size_t size)
{
    static struct jwt_key *key;
    struct jwt_claims claims = {.user = USER, .revision = REVISION};
    struct buffer b = {};
    struct arena arena;

    if (key == nullptr) {
        key = new_key();
    }
    arena_init(&arena);
    if (kind == 1) {
        change(&b, jwt_encode(key, &claims), data, size);
    } else {
        buffer_append(&b, data, size);
    }
    if (jwt_decode(key, (struct slice){b.data, b.size}, &arena, &claims)) {
        ASSERT(kind == 1);
        ASSERT(strcmp(claims.user, USER) == 0 && claims.revision == REVISION);
    }
    arena_release(&arena);
    buffer_release(&b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t kind;

    if (size == 0) {
        return 0;
    }
    kind = (data[0] & 0x7f) % 3;
    if ((data[0] & 0x80) != 0 && kind != 2) {
        try_jwt(kind, data + 1, size - 1);
    } else {
        try_simple(kind, data + 1, size - 1);
    }
    return 0;
}
