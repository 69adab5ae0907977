/*
 * key.c - the key pair of a data directory, and its certificate.
 */
#include "server/peers/key.h"

#include <endian.h>
#include <errno.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <openssl/x509v3.h>
#include <stdlib.h>
#include <string.h>

#include "proto/tls/cert.h"
#include "server/base/logger.h"
#include "server/base/smallfile.h"

#define KIND "pawl-peer-key-1"
#define N_NUMBERS 4

static const char *const names[] = {"peerkey", "peerkey.copy"};

static EVP_PKEY *key_of(const uint8_t secret[32])
{
    EVP_PKEY *key =
        EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, secret, 32);

    ASSERT(key != nullptr);
    return key;
}

static void set_secret(struct peer_key *k, const uint64_t numbers[N_NUMBERS])
{
    EVP_PKEY *key;
    unsigned char *encoded = nullptr;
    int size;

    for (size_t i = 0; i < N_NUMBERS; i++) {
        uint64_t word = htole64(numbers[i]);

        memcpy(k->secret + i * sizeof(word), &word, sizeof(word));
    }
    key = key_of(k->secret);
    size = i2d_PUBKEY(key, &encoded);
    ASSERT(size > 0);
    (void)SHA256(encoded, (size_t)size, k->hash);
    OPENSSL_free(encoded);
    EVP_PKEY_free(key);
}

/* ---- files --------------------------------------------------------------- */

int peer_key_load(struct peer_key *k, const char *member_dir)
{
    uint64_t numbers[N_NUMBERS], found[N_NUMBERS];
    unsigned n_intact = 0;
    int error = 0;

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        char *path = mem_printf("%s/%s", member_dir, names[i]);

        switch (smallfile_read(path, KIND, found, N_NUMBERS)) {
        case SMALLFILE_OK:
            memcpy(numbers, found, sizeof(numbers));
            n_intact++;
            break;
        case SMALLFILE_NONE:
            break;
        case SMALLFILE_CORRUPT:
            log_line(LOG_WARN, "%s is corrupt; replacing it", path);
            break;
        case SMALLFILE_FAILED:
            error = errno;
            break;
        }
        free(path);
    }
    k->is_saved = n_intact == ARRAY_LENGTH(names);
    if (n_intact == 0 && error != 0) {
        /* Do not make a new key: the unreadable file may have the old one. */
        return error;
    }
    for (size_t i = 0; n_intact == 0 && i < N_NUMBERS; i++) {
        numbers[i] = random_u64();
    }
    set_secret(k, numbers);
    OPENSSL_cleanse(numbers, sizeof(numbers));
    OPENSSL_cleanse(found, sizeof(found));
    return 0;
}

int peer_key_save(struct peer_key *k, const char *member_dir)
{
    uint64_t numbers[N_NUMBERS];
    int error = 0;

    for (size_t i = 0; i < N_NUMBERS; i++) {
        memcpy(&numbers[i], k->secret + i * sizeof(numbers[i]),
               sizeof(numbers[i]));
        numbers[i] = le64toh(numbers[i]);
    }
    for (size_t i = 0; !k->is_saved && error == 0 && i < ARRAY_LENGTH(names);
         i++) {
        char *path = mem_printf("%s/%s", member_dir, names[i]);

        error = smallfile_write(path, KIND, numbers, N_NUMBERS);
        free(path);
    }
    k->is_saved = error == 0;
    OPENSSL_cleanse(numbers, sizeof(numbers));
    return error;
}

/* ---- certificates -------------------------------------------------------- */

/* set is X509_set_subject_name() or X509_set_issuer_name(). */
static void set_name(X509 *cert, int (*set)(X509 *cert, const X509_NAME *name),
                     const char *text)
{
    X509_NAME *name = X509_NAME_new();

    ASSERT(name != nullptr);
    ASSERT(X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC,
                                      (const unsigned char *)text, -1, -1,
                                      0) == 1);
    ASSERT(set(cert, name) == 1);
    X509_NAME_free(name);
}

/* Returns a certificate in PEM format. It is valid at all times, because the
 * clocks of members may be wrong. */
static char *sign(const char *subject, EVP_PKEY *key, const char *issuer,
                  EVP_PKEY *issuer_key, bool is_ca)
{
    X509 *cert = X509_new();
    X509_EXTENSION *kind =
        X509V3_EXT_conf_nid(nullptr, nullptr, NID_basic_constraints,
                            is_ca ? "critical,CA:TRUE" : "critical,CA:FALSE");
    char *text;

    ASSERT(cert != nullptr && kind != nullptr);
    set_name(cert, X509_set_subject_name, subject);
    set_name(cert, X509_set_issuer_name, issuer);
    ASSERT(X509_set_version(cert, X509_VERSION_3) == 1 &&
           ASN1_INTEGER_set(X509_get_serialNumber(cert), 1) == 1 &&
           ASN1_TIME_set_string_X509(X509_getm_notBefore(cert),
                                     "19700101000000Z") == 1 &&
           ASN1_TIME_set_string_X509(X509_getm_notAfter(cert),
                                     "99991231235959Z") == 1 &&
           X509_set_pubkey(cert, key) == 1 &&
           X509_add_ext(cert, kind, -1) == 1 &&
           X509_sign(cert, issuer_key, nullptr) > 0);
    text = cert_pem_of_certificate(cert);
    ASSERT(text != nullptr);
    X509_EXTENSION_free(kind);
    X509_free(cert);
    return text;
}

static EVP_PKEY *key_of_secret(const char *cluster_secret)
{
    static const char purpose[] = "pawl: CA of the members, 1";
    uint8_t seed[32];
    EVP_PKEY *key;

    ASSERT(HMAC(EVP_sha256(), cluster_secret, (int)strlen(cluster_secret),
                (const unsigned char *)purpose, sizeof(purpose) - 1, seed,
                nullptr) != nullptr);
    key = key_of(seed);
    OPENSSL_cleanse(seed, sizeof(seed));
    return key;
}

void peer_key_certify(const struct peer_key *k, const char *cluster_secret,
                      char **certificate, char **private_key, char **ca)
{
    static const char member[] = "pawl member", issuer[] = "pawl cluster";
    EVP_PKEY *key = key_of(k->secret);

    *private_key = cert_pem_of_key(key);
    ASSERT(*private_key != nullptr);
    *ca = nullptr;
    if (cluster_secret == nullptr) {
        *certificate = sign(member, key, member, key, false);
    } else {
        EVP_PKEY *ca_key = key_of_secret(cluster_secret);

        *certificate = sign(member, key, issuer, ca_key, false);
        *ca = sign(issuer, ca_key, issuer, ca_key, true);
        EVP_PKEY_free(ca_key);
    }
    EVP_PKEY_free(key);
}
