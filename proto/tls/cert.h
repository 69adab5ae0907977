/*
 * cert.h - creates private keys and X.509 certificates, self-signed or signed
 * by a CA. Keys are ECDSA P-256, which every TLS client supports.
 *
 * Certificates and keys are PEM text, as in files. Functions that can fail set
 * *error, a text that the caller frees. Thread-safe.
 */
#ifndef PAWL_CERT_H
#define PAWL_CERT_H

#include <openssl/types.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct cert {
    char *certificate;
    char *key; /* PKCS #8 */
};

/* Overwrites the key in memory, and frees both. Zeroes: nothing to do. */
void cert_release(struct cert *c);

/* PEM text that the caller frees. NULL: OpenSSL has failed. */
char *cert_pem_of_certificate(const X509 *x);
char *cert_pem_of_key(const EVP_PKEY *key);

/* What a certificate may be used for. */
enum cert_use {
    CERT_CA = 1, /* sign others; not to be combined */
    CERT_SERVER = 2,
    CERT_CLIENT = 4,
};

struct cert_request {
    unsigned uses; /* of enum cert_use */
    /* At most 64 bytes. With auth, the common name of a client is its user.
     * Either may be NULL, but not both. */
    const char *common_name, *organization;
    const char *const *hosts; /* names and IP addresses of a server */
    size_t n_hosts;
    int64_t valid_s; /* from now on; below 0, for tests: it has expired */
};

/* A name, which may begin with "*.", or an IP address; no port, no brackets. */
bool cert_is_host(const char *text);

/*
 * Creates a key and its certificate. issuer is the CA that signs it, or NULL:
 * the certificate is self-signed. It ends no later than that of the issuer.
 * False: *error says why, and out has zeroes.
 */
bool cert_create(const struct cert_request *request, const struct cert *issuer,
                 struct cert *out, char **error);

/*
 * Returns a new certificate for the same key, names and uses, for the caller to
 * free; NULL: *error says why. issuer must have signed the old one; a
 * self-signed certificate is its own issuer. If the issuer's certificate is
 * followed by those of CAs that it replaces, one of these may have signed it.
 */
char *cert_renew(const char *certificate, const struct cert *issuer,
                 int64_t valid_s, char **error);
/* The same, with n more hosts, each a cert_is_host(). */
char *cert_add_hosts(const char *certificate, const struct cert *issuer,
                     int64_t valid_s, const char *const *hosts, size_t n,
                     char **error);

/*
 * lists has revocation lists, or is empty. Returns the same for the caller to
 * free, with n more serial numbers, in hex, in the list of issuer. That list is
 * created if it is missing. NULL: *error says why.
 */
char *cert_revoke(const char *lists, const struct cert *issuer,
                  char *const *serials, size_t n, char **error);
/* Is the certificate in the one of these lists that is of its issuer? */
bool cert_is_revoked(const char *certificate, const char *lists);

/* What a certificate contains. */
struct cert_info {
    char *subject, *issuer;  /* "O=example, CN=alice" */
    char *hosts;             /* "n1.example.org, 10.0.0.1"; may be empty */
    char *serial;            /* hex */
    char *key_hash;          /* SHA-256 of the public key, in hex */
    unsigned uses;           /* of enum cert_use */
    int64_t begins, ends;    /* seconds since 1970 */
    uint8_t fingerprint[32]; /* SHA-256 of the certificate */
};

/* The first certificate of a PEM text. False: *error says why. */
bool cert_read(const char *certificate, struct cert_info *out, char **error);
void cert_info_release(struct cert_info *i);

#endif
