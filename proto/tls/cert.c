/*
 * cert.c - keys and certificates, by OpenSSL's libcrypto.
 */
#include "proto/tls/cert.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <openssl/bn.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "proto/base/base.h"
#include "proto/base/bytes.h"
#include "proto/base/url.h"
#include "proto/tls/internal.h"
#include "proto/tls/pem.h"

#define NAME_BYTES_MAX 64 /* the longest common name; RFC 5280, appendix A */
#define HOST_BYTES_MAX 253
/* A serial number of this length is positive in 16 bytes. */
#define SERIAL_BITS 127
/*
 * A certificate is valid from an hour before it was created, for clients whose
 * clocks are behind.
 */
#define EARLIER_S 3600

void cert_release(struct cert *c)
{
    mem_free_secret(c->key);
    free(c->certificate);
    *c = (struct cert){};
}

/* ---- errors and PEM ------------------------------------------------------ */

/* Set *error, including the reason that OpenSSL gives. */
static void set_openssl_error(char **error, const char *what)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());

    *error = mem_printf("%s: %s", what, reason != nullptr ? reason : "failed");
    ERR_clear_error();
}

/*
 * Free the BIO, and return its content as a text that the caller frees. The BIO
 * is overwritten first, since it may hold a key.
 */
static char *text_of(BIO *bio)
{
    char *data;
    long size = BIO_get_mem_data(bio, &data);
    char *text = mem_printf("%.*s", (int)size, data);

    if (size > 0) {
        OPENSSL_cleanse(data, (size_t)size);
    }
    BIO_free(bio);
    return text;
}

static BIO *bio_new(void)
{
    BIO *bio = BIO_new(BIO_s_mem());

    if (bio == nullptr) {
        abort(); /* no memory */
    }
    return bio;
}

char *cert_pem_of_certificate(const X509 *x)
{
    BIO *bio = bio_new();

    if (PEM_write_bio_X509(bio, x) != 1) {
        BIO_free(bio);
        return nullptr;
    }
    return text_of(bio);
}

char *cert_pem_of_key(const EVP_PKEY *key)
{
    BIO *bio = bio_new();

    if (PEM_write_bio_PKCS8PrivateKey(bio, key, nullptr, nullptr, 0, nullptr,
                                      nullptr) != 1) {
        BIO_free(bio);
        return nullptr;
    }
    return text_of(bio);
}

static X509 *read_certificate(const char *text, char **error)
{
    BIO *bio = BIO_new_mem_buf(text, -1);
    X509 *x = PEM_read_bio_X509(bio, nullptr, nullptr, nullptr);

    BIO_free(bio);
    if (x == nullptr) {
        *error = mem_strdup("no PEM certificate found");
        ERR_clear_error();
    }
    return x;
}

/* A password callback that fails, so that OpenSSL does not prompt for one. */
static int no_password(char *buffer, int size, int writing, void *context)
{
    (void)buffer, (void)size, (void)writing, (void)context;
    return -1;
}

static EVP_PKEY *read_key(const char *text, char **error)
{
    BIO *bio = BIO_new_mem_buf(text, -1);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(bio, nullptr, no_password, nullptr);

    BIO_free(bio);
    if (key == nullptr) {
        *error = mem_strdup("no unencrypted PEM private key found");
        ERR_clear_error();
    }
    return key;
}

/* ---- the issuer ---------------------------------------------------------- */

struct issuer {
    X509 *certificate;
    EVP_PKEY *key;
};

static void issuer_release(struct issuer *i)
{
    X509_free(i->certificate);
    EVP_PKEY_free(i->key);
}

/* Returns false with *error set. The caller releases i in any case. */
static bool issuer_read(struct issuer *i, const struct cert *from, char **error)
{
    *i = (struct issuer){};
    i->certificate = read_certificate(from->certificate, error);
    if (i->certificate == nullptr) {
        return false;
    }
    i->key = read_key(from->key, error);
    if (i->key == nullptr) {
        return false;
    }
    if (X509_check_private_key(i->certificate, i->key) != 1) {
        *error = mem_strdup(
            "the issuer's private key does not match its certificate");
        ERR_clear_error();
        return false;
    }
    return true;
}

/* Returns true if the issuer may sign other certificates. */
static bool issuer_is_valid_ca(const struct issuer *i, char **error)
{
    if (X509_check_ca(i->certificate) != 1) {
        *error = mem_strdup("the issuer's certificate is not a CA certificate");
        return false;
    }
    if (ASN1_TIME_cmp_time_t(X509_get0_notAfter(i->certificate),
                             time(nullptr)) <= 0) {
        *error = mem_strdup("the CA certificate has expired");
        return false;
    }
    return true;
}

/* ---- what is signed ------------------------------------------------------ */

bool cert_is_host(const char *text)
{
    struct in6_addr address;
    const char *name = strncmp(text, "*.", 2) == 0 ? text + 2 : text;

    if (inet_pton(AF_INET6, text, &address) == 1) {
        return true;
    }
    for (const char *c = name; *c != '\0'; c++) {
        bool first = c == name || c[-1] == '.';

        if (!isalnum((unsigned char)*c) && *c != '_' &&
            (first || (*c != '-' && *c != '.'))) {
            return false;
        }
    }
    return *name != '\0' && strlen(text) <= HOST_BYTES_MAX;
}

/* The hosts in the syntax of OpenSSL's configuration: "DNS:n1,IP:10.0.0.1". */
static char *alternative_names(const struct cert_request *r)
{
    char *text = mem_strdup("");

    for (size_t i = 0; i < r->n_hosts; i++) {
        char *longer = mem_printf("%s%s%s:%s", text, i > 0 ? "," : "",
                                  url_is_ip_address(r->hosts[i]) ? "IP" : "DNS",
                                  r->hosts[i]);

        free(text);
        text = longer;
    }
    return text;
}

static bool add_extension(X509V3_CTX *context, X509 *x, int nid,
                          const char *value)
{
    X509_EXTENSION *e = X509V3_EXT_conf_nid(nullptr, context, nid, value);
    bool ok = e != nullptr && X509_add_ext(x, e, -1) == 1;

    X509_EXTENSION_free(e);
    return ok;
}

static const char *key_purposes(unsigned uses)
{
    return uses == CERT_SERVER   ? "serverAuth"
           : uses == CERT_CLIENT ? "clientAuth"
                                 : "serverAuth,clientAuth";
}

static bool add_extensions(X509 *x, X509 *issuer, const struct cert_request *r)
{
    bool ca = r->uses == CERT_CA;
    char *names = alternative_names(r);
    X509V3_CTX context;
    bool ok;

    X509V3_set_ctx(&context, issuer, x, nullptr, nullptr, 0);
    ok = add_extension(&context, x, NID_basic_constraints,
                       ca ? "critical,CA:TRUE,pathlen:0"
                          : "critical,CA:FALSE") &&
         add_extension(&context, x, NID_key_usage,
                       ca ? "critical,keyCertSign,cRLSign"
                          : "critical,digitalSignature") &&
         add_extension(&context, x, NID_subject_key_identifier, "hash") &&
         add_extension(&context, x, NID_authority_key_identifier,
                       "keyid:always") &&
         (ca || add_extension(&context, x, NID_ext_key_usage,
                              key_purposes(r->uses))) &&
         (r->n_hosts == 0 ||
          add_extension(&context, x, NID_subject_alt_name, names));
    free(names);
    return ok;
}

/* Does nothing if text is NULL. */
static bool add_to_name(X509_NAME *name, int nid, const char *text)
{
    return text == nullptr ||
           X509_NAME_add_entry_by_NID(name, nid, MBSTRING_UTF8,
                                      (const uint8_t *)text, -1, -1, 0) == 1;
}

static bool set_name(X509 *x, const struct cert_request *r)
{
    X509_NAME *name = X509_NAME_new();
    bool ok = name != nullptr &&
              add_to_name(name, NID_organizationName, r->organization) &&
              add_to_name(name, NID_commonName, r->common_name) &&
              X509_set_subject_name(x, name) == 1;

    X509_NAME_free(name);
    return ok;
}

static bool set_serial(X509 *x)
{
    BIGNUM *number = BN_new();
    bool ok = number != nullptr &&
              BN_rand(number, SERIAL_BITS, BN_RAND_TOP_ONE,
                      BN_RAND_BOTTOM_ANY) == 1 &&
              BN_to_ASN1_INTEGER(number, X509_get_serialNumber(x)) != nullptr;

    BN_free(number);
    return ok;
}

/*
 * A certificate expires no later than its issuer, because clients check the
 * whole chain.
 */
static bool set_times(X509 *x, const X509 *issuer, int64_t valid_s)
{
    int64_t begins_s = (valid_s < 0 ? valid_s : 0) - EARLIER_S;

    return X509_gmtime_adj(X509_getm_notBefore(x), (long)begins_s) != nullptr &&
           X509_gmtime_adj(X509_getm_notAfter(x), (long)valid_s) != nullptr &&
           (issuer == x ||
            ASN1_TIME_compare(X509_get0_notAfter(x),
                              X509_get0_notAfter(issuer)) <= 0 ||
            X509_set1_notAfter(x, X509_get0_notAfter(issuer)) == 1);
}

/* ---- create and renew ---------------------------------------------------- */

/* Returns what is wrong with the request, or NULL. */
static const char *check_request(const struct cert_request *r)
{
    const char *names[] = {r->common_name, r->organization};

    ASSERT(r->uses == CERT_CA || (r->uses & CERT_CA) == 0);
    ASSERT(r->uses != 0);
    ASSERT(r->common_name != nullptr || r->organization != nullptr);
    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        if (names[i] != nullptr &&
            (names[i][0] == '\0' || strlen(names[i]) > NAME_BYTES_MAX)) {
            return "the subject name must be 1 to 64 bytes long";
        }
    }
    for (size_t i = 0; i < r->n_hosts; i++) {
        if (!cert_is_host(r->hosts[i])) {
            return "invalid host name or IP address";
        }
    }
    return nullptr;
}

/* issuer->certificate is NULL for a self-signed certificate. */
static X509 *sign_request(const struct cert_request *r, EVP_PKEY *key,
                          const struct issuer *issuer)
{
    X509 *x = X509_new();
    X509 *by = issuer->certificate != nullptr ? issuer->certificate : x;

    if (x != nullptr && X509_set_version(x, X509_VERSION_3) == 1 &&
        X509_set_pubkey(x, key) == 1 && set_serial(x) && set_name(x, r) &&
        X509_set_issuer_name(x, X509_get_subject_name(by)) == 1 &&
        set_times(x, by, r->valid_s) && add_extensions(x, by, r) &&
        X509_sign(x, issuer->key != nullptr ? issuer->key : key, EVP_sha256()) >
            0) {
        return x;
    }
    X509_free(x);
    return nullptr;
}

bool cert_create(const struct cert_request *request, const struct cert *issuer,
                 struct cert *out, char **error)
{
    const char *wrong = check_request(request);
    struct issuer by = {};
    EVP_PKEY *key = nullptr;
    X509 *x = nullptr;

    *out = (struct cert){};
    if (wrong != nullptr) {
        *error = mem_strdup(wrong);
        return false;
    }
    if (issuer != nullptr &&
        (!issuer_read(&by, issuer, error) || !issuer_is_valid_ca(&by, error))) {
        goto out;
    }
    key = EVP_EC_gen("P-256");
    x = key != nullptr ? sign_request(request, key, &by) : nullptr;
    if (x != nullptr) {
        out->certificate = cert_pem_of_certificate(x);
        out->key = cert_pem_of_key(key);
    }
    if (out->certificate == nullptr || out->key == nullptr) {
        set_openssl_error(error, "cannot create a certificate");
        cert_release(out);
    }
out:
    X509_free(x);
    EVP_PKEY_free(key);
    issuer_release(&by);
    return out->key != nullptr;
}

/* Returns true if one of the CAs in the PEM text cas has signed x. */
static bool is_signed_by_one(X509 *x, const char *cas)
{
    BIO *bio = BIO_new_mem_buf(cas, -1);
    bool found = false;
    X509 *ca;

    while (!found && (ca = PEM_read_bio_X509(bio, nullptr, nullptr, nullptr)) !=
                         nullptr) {
        found = X509_verify(x, X509_get0_pubkey(ca)) == 1;
        X509_free(ca);
    }
    BIO_free(bio);
    ERR_clear_error();
    return found;
}

static bool change_issuer(X509 *x, X509 *issuer)
{
    int at = X509_get_ext_by_NID(x, NID_authority_key_identifier, -1);
    X509V3_CTX context;

    /* Does nothing if x does not have the extension. */
    X509_EXTENSION_free(X509_delete_ext(x, at));
    X509V3_set_ctx(&context, issuer, x, nullptr, nullptr, 0);
    return X509_set_issuer_name(x, X509_get_subject_name(issuer)) == 1 &&
           add_extension(&context, x, NID_authority_key_identifier,
                         "keyid:always");
}

/* Add host to the alternative names of x, unless it is there already. */
static bool add_host(X509 *x, const char *host)
{
    GENERAL_NAMES *names =
        X509_get_ext_d2i(x, NID_subject_alt_name, nullptr, nullptr);
    GENERAL_NAME *name = a2i_GENERAL_NAME(
        nullptr, nullptr, nullptr,
        url_is_ip_address(host) ? GEN_IPADD : GEN_DNS, host, 0);
    bool ok = name != nullptr, is_new = ok;

    names = names != nullptr ? names : GENERAL_NAMES_new();
    for (int i = 0; is_new && i < sk_GENERAL_NAME_num(names); i++) {
        is_new = GENERAL_NAME_cmp(name, sk_GENERAL_NAME_value(names, i)) != 0;
    }
    if (is_new && sk_GENERAL_NAME_push(names, name) > 0) {
        name = nullptr; /* names owns it now */
        ok = X509_add1_ext_i2d(x, NID_subject_alt_name, names, 0,
                               X509V3_ADD_REPLACE) == 1;
    } else if (is_new) {
        ok = false;
    }
    GENERAL_NAME_free(name);
    GENERAL_NAMES_free(names);
    return ok;
}

char *cert_add_hosts(const char *certificate, const struct cert *issuer,
                     int64_t valid_s, const char *const *hosts, size_t n,
                     char **error)
{
    struct issuer by = {};
    X509 *x = read_certificate(certificate, error);
    bool is_own_issuer, has_old_issuer, ok;
    char *text = nullptr;

    if (x == nullptr || !issuer_read(&by, issuer, error)) {
        goto out;
    }
    if (!is_signed_by_one(x, issuer->certificate)) {
        *error = mem_strdup("the certificate was signed by a different issuer");
        goto out;
    }
    has_old_issuer = X509_verify(x, by.key) != 1;
    is_own_issuer = X509_check_private_key(x, by.key) == 1;
    /* Drop the errors that the two checks above leave when they fail. */
    ERR_clear_error();
    if (!is_own_issuer && !issuer_is_valid_ca(&by, error)) {
        goto out;
    }
    ok = !has_old_issuer || change_issuer(x, by.certificate);
    for (size_t i = 0; ok && i < n; i++) {
        ok = add_host(x, hosts[i]);
    }
    if (ok && set_serial(x) &&
        (valid_s == CERT_SAME_DATES ||
         set_times(x, is_own_issuer ? x : by.certificate, valid_s)) &&
        X509_sign(x, by.key, EVP_sha256()) > 0) {
        text = cert_pem_of_certificate(x);
    }
    if (text == nullptr) {
        set_openssl_error(error, "cannot renew the certificate");
    }
out:
    X509_free(x);
    issuer_release(&by);
    return text;
}

/* ---- revoke -------------------------------------------------------------- */

/*
 * Returns the list of that issuer in a text of lists, or an empty one, and
 * writes the other lists to others. Returns NULL if the text is corrupt.
 */
static X509_CRL *find_list(const char *lists, const X509_NAME *issuer,
                           BIO *others)
{
    BIO *bio = BIO_new_mem_buf(lists, -1);
    X509_CRL *found = nullptr, *list;
    size_t n = 0;
    bool is_whole;

    ERR_clear_error();
    while ((list = PEM_read_bio_X509_CRL(bio, nullptr, nullptr, nullptr)) !=
           nullptr) {
        n++;
        if (found == nullptr &&
            X509_NAME_cmp(X509_CRL_get_issuer(list), issuer) == 0) {
            found = list;
        } else {
            PEM_write_bio_X509_CRL(others, list);
            X509_CRL_free(list);
        }
    }
    is_whole = (n > 0 || lists[0] == '\0') &&
               n >= pem_count(slice_of_text(lists), PEM_CRL) &&
               ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    ERR_clear_error();
    BIO_free(bio);
    if (!is_whole) {
        X509_CRL_free(found);
        return nullptr;
    }
    return found != nullptr ? found : X509_CRL_new();
}

/* Add a serial number to the list, unless it is there already. */
static bool add_serial(X509_CRL *list, const char *hex, ASN1_TIME *now)
{
    BIGNUM *number = nullptr;
    ASN1_INTEGER *serial = BN_hex2bn(&number, hex) > 0
                               ? BN_to_ASN1_INTEGER(number, nullptr)
                               : nullptr;
    X509_REVOKED *entry = nullptr;
    bool ok = serial != nullptr;

    if (ok && X509_CRL_get0_by_serial(list, &entry, serial) == 0) {
        entry = X509_REVOKED_new();
        ok = entry != nullptr &&
             X509_REVOKED_set_serialNumber(entry, serial) == 1 &&
             X509_REVOKED_set_revocationDate(entry, now) == 1 &&
             X509_CRL_add0_revoked(list, entry) == 1;
    }
    ASN1_INTEGER_free(serial);
    BN_free(number);
    return ok;
}

/*
 * RFC 5280 requires the id of the issuer's key, and a rising CRL number.
 * Entries are never removed, so their count serves as that number. The list is
 * valid as long as its CA.
 */
static bool sign_list(X509_CRL *list, const struct issuer *by, ASN1_TIME *now)
{
    ASN1_INTEGER *number = ASN1_INTEGER_new();
    int n_entries = sk_X509_REVOKED_num(X509_CRL_get_REVOKED(list));
    X509_EXTENSION *key_id;
    X509V3_CTX context;
    bool ok;

    X509V3_set_ctx(&context, by->certificate, nullptr, nullptr, list, 0);
    key_id = X509V3_EXT_conf_nid(nullptr, &context,
                                 NID_authority_key_identifier, "keyid,issuer");
    ok =
        key_id != nullptr && number != nullptr &&
        ASN1_INTEGER_set(number, n_entries > 0 ? n_entries : 0) == 1 &&
        X509_CRL_set_version(list, X509_CRL_VERSION_2) == 1 &&
        X509_CRL_set_issuer_name(list,
                                 X509_get_subject_name(by->certificate)) == 1 &&
        X509_CRL_set1_lastUpdate(list, now) == 1 &&
        X509_CRL_set1_nextUpdate(list, X509_get0_notAfter(by->certificate)) ==
            1 &&
        X509_CRL_add1_ext_i2d(list, NID_crl_number, number, 0,
                              X509V3_ADD_REPLACE) == 1 &&
        (X509_CRL_get_ext_by_NID(list, NID_authority_key_identifier, -1) >= 0 ||
         X509_CRL_add_ext(list, key_id, -1) == 1) &&
        X509_CRL_sign(list, by->key, EVP_sha256()) > 0;
    X509_EXTENSION_free(key_id);
    ASN1_INTEGER_free(number);
    return ok;
}

char *cert_revoke(const char *lists, const struct cert *issuer,
                  char *const *serials, size_t n, char **error)
{
    ASN1_TIME *now = X509_gmtime_adj(nullptr, -EARLIER_S);
    BIO *all = bio_new();
    X509_CRL *list = nullptr;
    struct issuer by;
    bool ok = issuer_read(&by, issuer, error);

    if (ok) {
        list = find_list(lists, X509_get_subject_name(by.certificate), all);
    }
    if (ok && list == nullptr) {
        *error = mem_strdup("no valid PEM revocation list found");
    }
    ok = list != nullptr;
    for (size_t i = 0; ok && i < n; i++) {
        ok = add_serial(list, serials[i], now);
    }
    ok = ok && sign_list(list, &by, now) &&
         PEM_write_bio_X509_CRL(all, list) == 1;
    if (!ok && list != nullptr) {
        set_openssl_error(error, "cannot create the revocation list");
    }
    X509_CRL_free(list);
    ASN1_TIME_free(now);
    issuer_release(&by);
    if (!ok) {
        BIO_free(all);
        return nullptr;
    }
    return text_of(all);
}

bool cert_is_revoked(const char *certificate, const char *lists)
{
    char *error = nullptr;
    X509 *x = read_certificate(certificate, &error);
    BIO *others = bio_new();
    X509_CRL *list = x != nullptr
                         ? find_list(lists, X509_get_issuer_name(x), others)
                         : nullptr;
    X509_REVOKED *entry;
    bool found =
        list != nullptr &&
        X509_CRL_get0_by_serial(list, &entry, X509_get0_serialNumber(x)) == 1;

    X509_CRL_free(list);
    BIO_free(others);
    X509_free(x);
    free(error);
    return found;
}

/* ---- read ---------------------------------------------------------------- */

static char *name_text(const X509_NAME *name)
{
    BIO *bio = bio_new();

    /*
     * Print in the order of the certificate, with control characters escaped.
     */
    X509_NAME_print_ex(bio, name, 0,
                       (XN_FLAG_ONELINE & ~XN_FLAG_SPC_EQ &
                        ~(unsigned long)ASN1_STRFLGS_ESC_MSB));
    return text_of(bio);
}

static void print_host(BIO *bio, const GENERAL_NAME *name)
{
    char address[INET6_ADDRSTRLEN];
    int type;
    const ASN1_STRING *value = GENERAL_NAME_get0_value(name, &type);

    if (type == GEN_DNS) {
        ASN1_STRING_print_ex(bio, value, ASN1_STRFLGS_ESC_CTRL);
    } else if (type == GEN_IPADD) {
        int family = ASN1_STRING_length(value) == 4 ? AF_INET : AF_INET6;

        if (family == AF_INET || ASN1_STRING_length(value) == 16) {
            inet_ntop(family, ASN1_STRING_get0_data(value), address,
                      sizeof(address));
            BIO_puts(bio, address);
        }
    } else {
        GENERAL_NAME_print(bio, (GENERAL_NAME *)(uintptr_t)name);
    }
}

static char *hosts_text(const X509 *x)
{
    GENERAL_NAMES *names =
        X509_get_ext_d2i(x, NID_subject_alt_name, nullptr, nullptr);
    BIO *bio = bio_new();

    /* The count is -1 if names is NULL. */
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        BIO_puts(bio, i > 0 ? ", " : "");
        print_host(bio, sk_GENERAL_NAME_value(names, i));
    }
    GENERAL_NAMES_free(names);
    return text_of(bio);
}

static char *serial_text(const X509 *x)
{
    BIO *bio = bio_new();

    i2a_ASN1_INTEGER(bio, X509_get0_serialNumber(x));
    return text_of(bio);
}

static char *key_hash_text(const X509 *x)
{
    uint8_t hash[32] = {};
    BIO *bio = bio_new();

    X509_pubkey_digest(x, EVP_sha256(), hash, nullptr);
    for (size_t i = 0; i < sizeof(hash); i++) {
        BIO_printf(bio, "%02x", hash[i]);
    }
    return text_of(bio);
}

static unsigned uses_of(X509 *x)
{
    /* A certificate without this extension allows all purposes. */
    uint32_t purposes = X509_get_extended_key_usage(x);

    if (X509_check_ca(x) == 1) {
        return CERT_CA;
    }
    return ((purposes & XKU_SSL_SERVER) != 0 ? CERT_SERVER : 0) |
           ((purposes & XKU_SSL_CLIENT) != 0 ? CERT_CLIENT : 0);
}

bool cert_read(const char *certificate, struct cert_info *out, char **error)
{
    X509 *x = read_certificate(certificate, error);

    *out = (struct cert_info){};
    if (x == nullptr) {
        return false;
    }
    out->subject = name_text(X509_get_subject_name(x));
    out->issuer = name_text(X509_get_issuer_name(x));
    out->hosts = hosts_text(x);
    out->serial = serial_text(x);
    out->key_hash = key_hash_text(x);
    out->uses = uses_of(x);
    out->begins = tls_seconds_of(X509_get0_notBefore(x));
    out->ends = tls_seconds_of(X509_get0_notAfter(x));
    X509_digest(x, EVP_sha256(), out->fingerprint, nullptr);
    X509_free(x);
    ERR_clear_error();
    return true;
}

void cert_info_release(struct cert_info *i)
{
    free(i->subject);
    free(i->issuer);
    free(i->hosts);
    free(i->serial);
    free(i->key_hash);
    *i = (struct cert_info){};
}
