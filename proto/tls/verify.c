/*
 * verify.c - decides whether the certificate of the other side is acceptable.
 * OpenSSL checks signatures and dates. This file adds revocation, the server's
 * host name, the allowed names, and the rules in which Go differs from OpenSSL:
 * certificates that work with etcd work here.
 */
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "proto/base/url.h"
#include "proto/tls/internal.h"

/*
 * A common name does not count as a host name. For wildcards see wildcard_of().
 */
#define HOST_FLAGS                                                             \
    (X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_WILDCARDS)

char *tls_common_name(X509 *cert)
{
    const X509_NAME *subject = X509_get_subject_name(cert);
    unsigned char *utf8 = nullptr;
    char *name = nullptr;
    int i = -1, last = -1, size;

    while ((i = X509_NAME_get_index_by_NID(subject, NID_commonName, i)) >= 0) {
        last = i;
    }
    if (last < 0) {
        return nullptr;
    }
    size = ASN1_STRING_to_UTF8(
        &utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
    if (size > 0 && memchr(utf8, 0, (size_t)size) == nullptr) {
        name = mem_printf("%.*s", size, (const char *)utf8);
    }
    OPENSSL_free(utf8);
    return name;
}

/* ---- expensive certificates ---------------------------------------------- */

#define CERTIFICATES_MAX 16
/* These two limits are those of etcd. */
#define KEY_BITS_MAX 8192
#define EXPONENT_BITS_MAX 31

static SSL *ssl_of(const X509_STORE_CTX *store)
{
    return X509_STORE_CTX_get_ex_data(store,
                                      SSL_get_ex_data_X509_STORE_CTX_idx());
}

/*
 * Take a vector whose length has length_bytes from the start of in (RFC 8446
 * §3.4). The result ends early if in does.
 */
static struct slice take_vector(struct slice *in, size_t length_bytes)
{
    struct slice vector = {};

    for (; length_bytes > 0 && in->size > 0; length_bytes--, in->size--) {
        vector.size = vector.size << 8 | *in->data++;
    }
    vector = (struct slice){in->data, MIN(vector.size, in->size)};
    in->data += vector.size;
    in->size -= vector.size;
    return vector;
}

/*
 * OpenSSL decodes the keys of all certificates before it verifies any. That
 * takes up to a millisecond for a standard key, and 100 ms for a key that
 * defines its own elliptic curve, which RFC 5480 §2.1.1 forbids.
 */
const char *tls_screen_certificates(struct slice body, bool is_tls_1_3)
{
    /* The OID id-fieldType, with which the definition of a curve begins. */
    static const uint8_t field_type[] = {0x2a, 0x86, 0x48, 0xce, 0x3d, 0x01};
    struct slice list;

    /* RFC 8446 §4.4.2 adds a context and extensions to the older format. */
    (void)take_vector(&body, is_tls_1_3 ? 1 : 0);
    list = take_vector(&body, 3);
    for (size_t n = 1; list.size > 0; n++) {
        struct slice der = take_vector(&list, 3);

        if (n > CERTIFICATES_MAX) {
            return "the client sent a chain of more than 16 certificates";
        }
        if (memmem(der.data, der.size, field_type, sizeof(field_type))) {
            return "the client sent a certificate with explicit elliptic curve "
                   "parameters; only named curves are supported";
        }
        (void)take_vector(&list, is_tls_1_3 ? 2 : 0);
    }
    return nullptr;
}

static bool is_too_large(const EVP_PKEY *key)
{
    BIGNUM *exponent = nullptr; /* only an RSA key has one */
    bool has_large_exponent =
        EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &exponent) == 1 &&
        BN_num_bits(exponent) > EXPONENT_BITS_MAX;

    BN_free(exponent);
    return has_large_exponent || EVP_PKEY_get_bits(key) > KEY_BITS_MAX;
}

/*
 * For each CRL distribution point whose name is relative to the issuer, OpenSSL
 * copies the issuer's name, before it checks any signature. A certificate of
 * 32 KB can thus take seconds. RFC 5280 §4.2.1.13 advises against such names.
 */
static bool has_relative_crl_name(const X509 *cert)
{
    CRL_DIST_POINTS *points =
        X509_get_ext_d2i(cert, NID_crl_distribution_points, nullptr, nullptr);
    bool found = false;

    for (int i = 0; i < sk_DIST_POINT_num(points); i++) {
        const DIST_POINT_NAME *name = sk_DIST_POINT_value(points, i)->distpoint;

        found |= name != nullptr && name->type != 0; /* 0 is a full name */
    }
    CRL_DIST_POINTS_free(points);
    return found;
}

int tls_verify_cost(X509_STORE_CTX *store, void *context)
{
    const EVP_PKEY *key = X509_get0_pubkey(X509_STORE_CTX_get0_cert(store));
    /* These are all certificates that were sent, including the first. */
    const STACK_OF(X509) *sent = X509_STORE_CTX_get0_untrusted(store);

    (void)context;
    if (!SSL_is_server(ssl_of(store))) {
        return 1;
    }
    /* OpenSSL itself rejects a key that it could not decode. */
    if (key != nullptr && is_too_large(key)) {
        X509_STORE_CTX_set_error(store, TLS_ERROR_LARGE_KEY);
        return 0;
    }
    for (int i = 0; i < sk_X509_num(sent); i++) {
        if (has_relative_crl_name(sk_X509_value(sent, i))) {
            X509_STORE_CTX_set_error(store, TLS_ERROR_RELATIVE_CRL);
            return 0;
        }
    }
    return 1;
}

/* ---- the chain ----------------------------------------------------------- */

static bool is_valid_now(const X509 *cert)
{
    time_t now = time(nullptr);

    return ASN1_TIME_cmp_time_t(X509_get0_notBefore(cert), now) <= 0 &&
           ASN1_TIME_cmp_time_t(X509_get0_notAfter(cert), now) > 0;
}

/* The certificate that OpenSSL passes to find_issuer(). */
#if OPENSSL_VERSION_MAJOR >= 4
typedef const X509 issued_cert;
#else
typedef X509 issued_cert;
#endif

/*
 * Finds the trusted CA that has signed cert. OpenSSL takes the first one with
 * the name, which fails while an old and a new CA are trusted; and it rejects a
 * CA that was renewed with another serial number.
 */
static int find_issuer(X509 **issuer, X509_STORE_CTX *store, issued_cert *cert)
{
    STACK_OF(X509) *named =
        X509_STORE_CTX_get1_certs(store, X509_get_issuer_name(cert));

    *issuer = nullptr;
    /* Drop the errors from here on: a failed signature check is expected. */
    ERR_set_mark();
    for (int i = 0; i < sk_X509_num(named); i++) {
        X509 *ca = sk_X509_value(named, i);

        if ((*issuer == nullptr || is_valid_now(ca)) &&
            X509_verify(cert, X509_get0_pubkey(ca)) == 1) {
            *issuer = ca;
        }
    }
    ERR_pop_to_mark();
    if (*issuer != nullptr) {
        X509_up_ref(*issuer);
    }
    sk_X509_pop_free(named, X509_free);
    return *issuer != nullptr;
}

void tls_set_chain_rules(SSL_CTX *ctx)
{
    X509_VERIFY_PARAM *rules = SSL_CTX_get0_param(ctx);

    SSL_CTX_set_security_level(ctx, TLS_SECURITY_LEVEL);
    X509_STORE_set_get_issuer(SSL_CTX_get_cert_store(ctx), find_issuer);
    /* Each certificate of the CA file is trusted, not only a root. */
    X509_VERIFY_PARAM_set_flags(rules, X509_V_FLAG_PARTIAL_CHAIN);
    /* allows_use() checks the purpose instead. */
    X509_VERIFY_PARAM_set_purpose(rules, X509_PURPOSE_ANY);
    /* Name constraints do not apply to a common name then. */
    X509_VERIFY_PARAM_set_hostflags(rules, HOST_FLAGS);
}

/*
 * Returns true if cert allows use, one of XKU_SSL_... Only the extended key
 * usage counts; a certificate without one allows every use.
 */
static bool allows_use(X509 *cert, uint32_t use)
{
    return (X509_get_extended_key_usage(cert) & (use | XKU_ANYEKU)) != 0;
}

static bool chain_allows_use(X509_STORE_CTX *store, bool is_client)
{
    STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(store);
    uint32_t use = is_client ? XKU_SSL_CLIENT : XKU_SSL_SERVER;

    for (int i = 0; i < sk_X509_num(chain); i++) {
        if (!allows_use(sk_X509_value(chain, i), use)) {
            return false;
        }
    }
    return true;
}

/* ---- revocation ---------------------------------------------------------- */

/*
 * Returns true if a revocation list of cert's issuer contains cert. As in etcd,
 * a list never expires, so clients are not locked out when the next list is
 * late.
 */
static bool is_in_list(X509_STORE_CTX *store, X509 *cert)
{
    STACK_OF(X509_CRL) *lists =
        X509_STORE_CTX_get1_crls(store, X509_get_issuer_name(cert));
    X509_REVOKED *entry;
    bool found = false;

    for (int i = 0; i < sk_X509_CRL_num(lists); i++) {
        found |= X509_CRL_get0_by_cert(sk_X509_CRL_value(lists, i), &entry,
                                       cert) == 1;
    }
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    return found;
}

/* CAs are compared by name and key, so that a renewed CA is still trusted. */
static bool is_trusted(X509_STORE_CTX *store, X509 *cert, bool is_client)
{
    int use = is_client ? X509_TRUST_SSL_CLIENT : X509_TRUST_SSL_SERVER;
    STACK_OF(X509) *named =
        X509_STORE_CTX_get1_certs(store, X509_get_subject_name(cert));
    bool found = false;

    for (int i = 0; i < sk_X509_num(named); i++) {
        X509 *ca = sk_X509_value(named, i);

        found |=
            EVP_PKEY_eq(X509_get0_pubkey(ca), X509_get0_pubkey(cert)) == 1 &&
            X509_check_trust(ca, use, 0) != X509_TRUST_REJECTED;
    }
    sk_X509_pop_free(named, X509_free);
    return found;
}

int tls_check_chain(const struct tls *t, STACK_OF(X509) * chain, bool is_client)
{
    X509_STORE_CTX *store = X509_STORE_CTX_new();
    bool revoked = false, trusted = false, ok;

    pthread_mutex_lock(t->mutex);
    ok = store != nullptr &&
         X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(t->used.ctx),
                             nullptr, nullptr) == 1;
    for (int i = 0; ok && i < sk_X509_num(chain); i++) {
        revoked |= is_in_list(store, sk_X509_value(chain, i));
        trusted |= is_trusted(store, sk_X509_value(chain, i), is_client);
    }
    X509_STORE_CTX_free(store);
    pthread_mutex_unlock(t->mutex);
    return !ok       ? X509_V_ERR_OUT_OF_MEM
           : revoked ? X509_V_ERR_CERT_REVOKED
           : trusted ? X509_V_OK
                     : X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY;
}

/* ---- allowed names ------------------------------------------------------- */

static bool has_common_name(X509 *cert, const char *name)
{
    char *own = tls_common_name(cert);
    bool equal = own != nullptr && strcmp(own, name) == 0;

    free(own);
    return equal;
}

/* "a.b." and "a.b" are the same host. The caller frees the result. */
static char *without_final_dot(const char *host)
{
    size_t size = strlen(host);

    return mem_printf("%.*s", (int)size - (size > 1 && host[size - 1] == '.'),
                      host);
}

/*
 * The wildcard name that matches a host: "*.b" for "a.b". OpenSSL's own
 * wildcard matching would reject "*.b". The caller frees the result.
 */
static char *wildcard_of(const char *name)
{
    return mem_printf("*%s", name + strcspn(name, "."));
}

static bool is_for_host(X509 *cert, const char *host)
{
    char *name = without_final_dot(host), *wildcard = wildcard_of(name);
    bool found =
        url_is_ip_address(host)
            ? X509_check_ip_asc(cert, host, 0) == 1
            : X509_check_host(cert, name, 0, HOST_FLAGS, nullptr) == 1 ||
                  X509_check_host(cert, wildcard, 0, HOST_FLAGS, nullptr) == 1;

    free(name);
    free(wildcard);
    return found;
}

bool tls_is_for_url(const struct tls *t, const char *url)
{
    char *address = url_client_address(url);
    char *host = address != nullptr ? url_host(address) : nullptr;
    bool is_for = host == nullptr || t->files[CERT_FILE] == nullptr ||
                  is_for_host(SSL_CTX_get0_certificate(t->used.ctx), host);

    free(host);
    free(address);
    return is_for;
}

bool tls_send_server_name(SSL *ssl, const char *host)
{
    char *name = without_final_dot(host);
    bool ok =
        url_is_ip_address(host) || SSL_set_tlsext_host_name(ssl, name) == 1;

    free(name);
    return ok;
}

/*
 * A client requires the server's certificate to be valid for the host that it
 * has connected to. OpenSSL cannot check that for us: since version 4.0, it
 * refuses to expect a wildcard name, or a name of one letter.
 */
static bool is_for_expected_host(const struct tls *t, const SSL *ssl,
                                 X509 *cert)
{
    const char *host = tls_expected_host(ssl);

    return SSL_is_server(ssl) || t->any_host ||
           (host != nullptr && is_for_host(cert, host));
}

/*
 * Returns true if cert matches a name of list, which is separated by commas. A
 * NULL list matches every certificate.
 */
static bool matches_one(X509 *cert, const char *list,
                        bool (*matches)(X509 *cert, const char *name))
{
    char *copy = list != nullptr ? mem_strdup(list) : nullptr, *rest = copy,
         *name;
    bool found = list == nullptr;

    while (!found && (name = strsep(&rest, ",")) != nullptr) {
        found = *name != '\0' && matches(cert, name);
    }
    free(copy);
    return found;
}

/* Applies our own rules to a chain that OpenSSL has verified. Returns
 * X509_V_OK, or the reason to reject it. */
static int check_rules(const struct tls *t, X509_STORE_CTX *store,
                       bool is_client)
{
    X509 *cert = X509_STORE_CTX_get0_cert(store);

    if (!chain_allows_use(store, is_client)) {
        return X509_V_ERR_INVALID_PURPOSE;
    }
    if (t->only_servers && !allows_use(cert, XKU_SSL_SERVER)) {
        return TLS_ERROR_NO_SERVER;
    }
    if (!matches_one(cert, t->names, has_common_name)) {
        return TLS_ERROR_COMMON_NAME;
    }
    if (!matches_one(cert, t->hosts, is_for_host)) {
        return X509_V_ERR_HOSTNAME_MISMATCH;
    }
    /* The files may have changed since the handshake began. */
    return tls_check_chain(t, X509_STORE_CTX_get0_chain(store), is_client);
}

int tls_verify(X509_STORE_CTX *store, void *context)
{
    const struct tls *t = context;
    X509 *cert = X509_STORE_CTX_get0_cert(store);
    int error;

    /* OpenSSL ignores a failure of this copy, and then uses other rules. */
    if (X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(store),
                               SSL_get0_param(ssl_of(store))) != 1 ||
        tls_verify_cost(store, context) != 1 || X509_verify_cert(store) != 1) {
        return 0;
    }
    error = is_for_expected_host(t, ssl_of(store), cert)
                ? check_rules(t, store, SSL_is_server(ssl_of(store)))
                : X509_V_ERR_HOSTNAME_MISMATCH;
    X509_STORE_CTX_set_error(store, error);
    return error == X509_V_OK;
}

/* ---- this side's certificates -------------------------------------------- */

/* Dates are ignored, because the result is kept until the files change. */
static char *check_own(const struct tls *t, SSL_CTX *ctx, int file,
                       bool is_client)
{
    X509_STORE_CTX *store = X509_STORE_CTX_new();
    STACK_OF(X509) *chain = nullptr;
    int error = X509_V_ERR_OUT_OF_MEM;

    if (store != nullptr && SSL_CTX_get0_chain_certs(ctx, &chain) == 1 &&
        X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(ctx),
                            SSL_CTX_get0_certificate(ctx), chain) == 1 &&
        X509_STORE_CTX_set_default(store, is_client ? "ssl_client"
                                                    : "ssl_server") == 1 &&
        X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(store),
                               SSL_CTX_get0_param(ctx)) == 1) {
        X509_STORE_CTX_set_flags(store, X509_V_FLAG_NO_CHECK_TIME);
        X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(store),
                                         SSL_CTX_get_security_level(ctx));
        error = X509_verify_cert(store) == 1 ? check_rules(t, store, is_client)
                                             : X509_STORE_CTX_get_error(store);
    }
    X509_STORE_CTX_free(store);
    ERR_clear_error();
    return error != X509_V_OK ? tls_describe_rejection(t->files[file], error)
                              : nullptr;
}

char *tls_check_own_certificates(const struct tls *t)
{
    char *error = check_own(t, t->used.ctx, CERT_FILE, false);

    if (error != nullptr) {
        return error;
    }
    return t->used.client_ctx != nullptr
               ? check_own(t, t->used.client_ctx, CLIENT_CERT_FILE, true)
               : check_own(t, t->used.ctx, CERT_FILE, true);
}
