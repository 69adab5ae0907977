/*
 * cert.h - creates private keys and X.509 certificates, self-signed or signed
 * by a CA. Keys are ECDSA P-256, which every TLS client supports.
 *
 * Certificates and keys are PEM text, as in files. Functions that can fail set
 * *error, a message that the caller frees. Thread-safe.
 */
#ifndef PAWL_CERT_H
#define PAWL_CERT_H

#include <openssl/types.h>
#include <stddef.h>
#include <stdint.h>

struct cert {
    char *certificate;
    char *key; /* PKCS #8 */
};

/* Overwrite the key in memory, and free both strings. A zeroed c is fine. */
void cert_release(struct cert *c);

/* These return PEM text that the caller frees, or NULL if OpenSSL fails. */
char *cert_pem_of_certificate(const X509 *x);
char *cert_pem_of_key(const EVP_PKEY *key);

/* What a certificate may be used for. */
enum cert_use {
    /* Signs other certificates; not to be combined with the other uses. */
    CERT_CA = 1,
    CERT_SERVER = 2,
    CERT_CLIENT = 4,
};

struct cert_request {
    unsigned uses; /* a bit set of enum cert_use */
    /*
     * Each name has at most 64 bytes. With auth, the common name of a client is
     * its user. Either may be NULL, but not both.
     */
    const char *common_name, *organization;
    const char *const *hosts; /* names and IP addresses of a server */
    size_t n_hosts;
    /*
     * Seconds of validity from now on; tests pass a negative value for an
     * expired certificate.
     */
    int64_t valid_s;
};

/*
 * Accepts a name, which may begin with "*.", or an IP address; but no port and
 * no brackets.
 */
bool cert_is_host(const char *text);

/*
 * Creates a key and its certificate. issuer is the CA that signs it, or NULL:
 * the certificate is self-signed. It expires no later than the issuer's
 * certificate. On failure, returns false, sets *error and zeroes *out.
 */
bool cert_create(const struct cert_request *request, const struct cert *issuer,
                 struct cert *out, char **error);

/*
 * Returns a new certificate for the same key, names and uses, for the caller to
 * free, or NULL with *error set. issuer must have signed the old one; a
 * self-signed certificate is its own issuer. If the issuer's certificate is
 * followed by those of CAs that it replaces, one of these may have signed it.
 * The n hosts, which may be none, are added to the names. Each must pass
 * cert_is_host(). valid_s is as in struct cert_request, or CERT_SAME_DATES.
 */
#define CERT_SAME_DATES INT64_MIN
char *cert_add_hosts(const char *certificate, const struct cert *issuer,
                     int64_t valid_s, const char *const *hosts, size_t n,
                     char **error);

/*
 * Add n serial numbers, in hex, to the revocation list of issuer. lists is PEM
 * text with revocation lists, and may be empty; the issuer's list is created if
 * it is missing. Returns the new text for the caller to free, or NULL with
 * *error set.
 */
char *cert_revoke(const char *lists, const struct cert *issuer,
                  char *const *serials, size_t n, char **error);
/*
 * Returns true if lists has a list of the certificate's issuer that revokes it.
 */
bool cert_is_revoked(const char *certificate, const char *lists);

/* What a certificate contains. */
struct cert_info {
    char *subject, *issuer;  /* "O=example, CN=alice" */
    char *hosts;             /* "n1.example.org, 10.0.0.1"; may be empty */
    char *serial;            /* hex */
    char *key_hash;          /* SHA-256 of the public key, in hex */
    unsigned uses;           /* a bit set of enum cert_use */
    int64_t begins, ends;    /* seconds since 1970 */
    uint8_t fingerprint[32]; /* SHA-256 of the certificate */
};

/* Read the first certificate of a PEM text. Returns false with *error set. */
bool cert_read(const char *certificate, struct cert_info *out, char **error);
void cert_info_release(struct cert_info *i);

#endif
