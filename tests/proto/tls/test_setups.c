/*
 * test_setups.c - certificates and cipher lists that etcd accepts, although
 * OpenSSL's defaults do not; and similar ones that both reject. Each result is
 * that of Go's crypto/tls. It also tests unusual common names.
 */
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/tls/tls.h"
#include "tests/suite.h"

#define CA "basicConstraints=critical,CA:TRUE|"
#define HOST "subjectAltName=DNS:a.test|"
#define KEY_IDS "subjectKeyIdentifier=hash|"

/* A certificate. */
struct spec {
    char id;     /* names it in a row */
    char name;   /* its common name is this letter, then ".example" */
    char issuer; /* an earlier id; its own: self-signed */
    char key;    /* an earlier id, whose key it has; or a type, see new_key() */
    const char *extensions; /* NULL: a certificate of version 1 */
    enum { VALID, EXPIRED, NOT_YET_VALID } validity;
};

/* In each row: the root R, the intermediate CAs I and J below it, and K below
 * I. */
static const struct spec authorities[] = {
    {'R', 'R', 'R', 'e', CA KEY_IDS, VALID},
    {'I', 'I', 'R', 'e', CA, VALID},
    {'J', 'J', 'R', 'e', CA, VALID},
    {'K', 'K', 'I', 'e', CA, VALID},
};

#define LEAF(issuer, extensions) {'L', 'L', issuer, 'e', extensions, VALID}

/* L is the certificate of the server, and then that of the client. */
static const struct setup {
    const char *why;
    bool server_ok, client_ok;
    const char *sent, *trusted; /* the ids in the two files */
    struct spec more[2];
    const char *host; /* NULL: a.test */
} setups[] = {
    /* clang-format off */
    {"only an intermediate CA is trusted", true, true, "L", "I", {LEAF('I', HOST)}, nullptr},
    {"the same, and the whole chain is sent", true, true, "LKIR", "I", {LEAF('K', HOST)}, nullptr},
    {"another intermediate CA of the root", false, false, "LJR", "I", {LEAF('J', HOST)}, nullptr},
    {"the root of a trusted intermediate CA", false, false, "LR", "I", {LEAF('R', HOST)}, nullptr},
    {"the certificate itself is trusted", true, true, "L", "L", {LEAF('I', HOST)}, nullptr},
    {"a trusted certificate that is no CA signs", false, false, "L", "X",
     {{'X', 'X', 'R', 'e', HOST, VALID}, LEAF('X', HOST)}, nullptr},
    {"a certificate that is no CA signs", false, false, "LX", "R",
     {{'X', 'X', 'R', 'e', HOST, VALID}, LEAF('X', HOST)}, nullptr},
    {"the trusted intermediate CA has expired", false, false, "L", "X",
     {{'X', 'X', 'R', 'e', CA, EXPIRED}, LEAF('X', HOST)}, nullptr},
    {"a chain in any order, with others", true, true, "LRJIKI", "R", {LEAF('K', HOST)}, nullptr},
    {"two CAs have the same name", true, true, "L", "RX",
     {{'X', 'R', 'X', 'e', CA, VALID}, LEAF('X', HOST)}, nullptr},
    {"the same, in the other order", true, true, "L", "XR",
     {{'X', 'R', 'X', 'e', CA, VALID}, LEAF('X', HOST)}, nullptr},
    {"an unknown CA has the name of ours", false, false, "LX", "R",
     {{'X', 'R', 'X', 'e', CA, VALID}, LEAF('X', HOST)}, nullptr},
    {"the expired certificate of the CA is still there", true, true, "L", "XR",
     {{'X', 'R', 'X', 'R', CA, EXPIRED}, LEAF('R', HOST)}, nullptr},
    {"an expired copy of the CA follows the valid one", true, true, "L", "RX",
     {{'X', 'R', 'X', 'R', CA, EXPIRED}, LEAF('R', HOST)}, nullptr},
    {"a future copy of the CA precedes the valid one", true, true, "L", "XR",
     {{'X', 'R', 'X', 'R', CA, NOT_YET_VALID}, LEAF('R', HOST)}, nullptr},
    {"a future copy of the CA follows the valid one", true, true, "L", "RX",
     {{'X', 'R', 'X', 'R', CA, NOT_YET_VALID}, LEAF('R', HOST)}, nullptr},
    {"the only copy of the CA is not valid yet", false, false, "L", "X",
     {{'X', 'R', 'X', 'R', CA, NOT_YET_VALID}, LEAF('R', HOST)}, nullptr},
    {"the CA was renewed with another serial number", true, true, "L", "X",
     {{'X', 'R', 'X', 'R', CA KEY_IDS, VALID},
      LEAF('R', HOST "authorityKeyIdentifier=keyid,issuer:always")}, nullptr},
    {"a root without extensions", true, true, "L", "X",
     {{'X', 'X', 'X', 'e', nullptr, VALID}, LEAF('X', HOST)}, nullptr},
    {"no extensions", false, true, "L", "R", {LEAF('R', nullptr)}, nullptr},
    {"a key usage without signatures", true, true, "L", "R",
     {LEAF('R', HOST "keyUsage=dataEncipherment")}, nullptr},
    {"Netscape's type", true, true, "L", "R", {LEAF('R', HOST "nsCertType=email")}, nullptr},
    {"a CRL distribution point with an issuer but no name", true, true, "L", "R",
     {LEAF('R', HOST "crlDistributionPoints=DER:30073005a203860178")}, nullptr},
    {"any extended key usage", true, true, "L", "R",
     {LEAF('R', HOST "extendedKeyUsage=anyExtendedKeyUsage")}, nullptr},
    {"for servers only", true, false, "L", "R",
     {LEAF('R', HOST "extendedKeyUsage=serverAuth")}, nullptr},
    {"for clients only", false, true, "L", "R",
     {LEAF('R', HOST "extendedKeyUsage=clientAuth")}, nullptr},
    {"a CA for clients only", false, true, "LX", "R",
     {{'X', 'X', 'R', 'e', CA "extendedKeyUsage=clientAuth", VALID}, LEAF('X', HOST)}, nullptr},
    {"name constraints do not apply to a common name", false, true, "LX", "R",
     {{'X', 'X', 'R', 'e', CA "nameConstraints=permitted;DNS:test", VALID},
      LEAF('X', "extendedKeyUsage=clientAuth")}, nullptr},
    {"RSA with 1024 bits", true, true, "L", "X",
     {{'X', 'X', 'X', 'r', CA, VALID}, {'L', 'L', 'X', 'r', HOST, VALID}}, nullptr},
    {"a CA with RSA of 512 bits", false, false, "L", "X",
     {{'X', 'X', 'X', 's', CA, VALID}, LEAF('X', HOST)}, nullptr},
    {"Ed25519 and P-521", true, true, "L", "X",
     {{'X', 'X', 'X', 'p', CA, VALID}, {'L', 'L', 'X', 'd', HOST, VALID}}, nullptr},
    {"a wildcard before one label", true, true, "L", "R",
     {LEAF('R', "subjectAltName=DNS:*.test")}, nullptr},
    {"a wildcard is one label", false, true, "L", "R",
     {LEAF('R', "subjectAltName=DNS:*.a.test")}, "c.b.a.test"},
    {"a wildcard is a whole label", false, true, "L", "R",
     {LEAF('R', "subjectAltName=DNS:b*.a.test")}, "bc.a.test"},
    {"a host with capitals and a final dot", true, true, "L", "R", {LEAF('R', HOST)}, "A.test."},
    {"a host name of one letter", true, true, "L", "R", {LEAF('R', "subjectAltName=DNS:a")}, "a"},
    {"another host name of one letter", false, true, "L", "R",
     {LEAF('R', "subjectAltName=DNS:a")}, "b"},
    {"a wildcard for another domain", false, true, "L", "R",
     {LEAF('R', "subjectAltName=DNS:*.other")}, nullptr},
    {"an address", true, true, "L", "R", {LEAF('R', "subjectAltName=IP:10.0.0.1")}, "10.0.0.1"},
    {"another address", false, true, "L", "R",
     {LEAF('R', "subjectAltName=IP:10.0.0.1")}, "10.0.0.2"},
    {"an IPv6 address", true, true, "L", "R", {LEAF('R', "subjectAltName=IP:::1")}, "0::1"},
    {"a DNS name is not an address", false, true, "L", "R",
     {LEAF('R', "subjectAltName=DNS:10.0.0.1,DNS:*.0.0.1")}, "10.0.0.1"},
    /* clang-format on */
};

/* By id. */
static X509 *certs[128];
static EVP_PKEY *keys[128];

/* The client's name, as the server of the last connection saw it, or "". */
static char client_name[64];

static EVP_PKEY *new_key(char type)
{
    switch (type) {
    case 'e':
        return EVP_EC_gen("P-256");
    case 'p':
        return EVP_EC_gen("P-521");
    case 'r':
        return EVP_RSA_gen(1024);
    case 's':
        return EVP_RSA_gen(512);
    case 'd':
        return EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519");
    default:
        EVP_PKEY_up_ref(keys[(int)type]);
        return keys[(int)type];
    }
}

/* list: NAME=VALUE, separated by '|'. */
static void add_extensions(X509 *x, X509 *issuer, const char *list)
{
    char *all = mem_strdup(list), *rest = all, *value;
    X509V3_CTX context;

    X509_set_version(x, X509_VERSION_3);
    X509V3_set_ctx(&context, issuer, x, nullptr, nullptr, 0);
    while ((value = strsep(&rest, "|")) != nullptr && *value != '\0') {
        const char *name = strsep(&value, "=");
        X509_EXTENSION *e = X509V3_EXT_conf(nullptr, &context, name, value);

        ck_assert_msg(e != nullptr, "%s", name);
        X509_add_ext(x, e, -1);
        X509_EXTENSION_free(e);
    }
    free(all);
}

static void create(const struct spec *s)
{
    static const struct {
        int from, until;
    } days[] = {
        [VALID] = {-2, 1}, [EXPIRED] = {-2, -1}, [NOT_YET_VALID] = {1, 2}};
    X509 *x = certs[(int)s->id] = X509_new(), *issuer = certs[(int)s->issuer];
    char *name = mem_printf("%c.example", s->name);
    X509_NAME *subject = X509_NAME_new();

    keys[(int)s->id] = new_key(s->key);
    X509_set_pubkey(x, keys[(int)s->id]);
    ASN1_INTEGER_set(X509_get_serialNumber(x), s->id);
    X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC,
                               (unsigned char *)name, -1, -1, 0);
    X509_set_subject_name(x, subject);
    X509_NAME_free(subject);
    X509_set_issuer_name(x, X509_get_subject_name(issuer));
    X509_time_adj_ex(X509_getm_notBefore(x), days[s->validity].from, 0,
                     nullptr);
    X509_time_adj_ex(X509_getm_notAfter(x), days[s->validity].until, 0,
                     nullptr);
    if (s->extensions != nullptr) {
        add_extensions(x, issuer, s->extensions);
    }
    ck_assert_int_gt(X509_sign(x, keys[(int)s->issuer], EVP_sha256()), 0);
    free(name);
}

static void create_all(const struct spec more[2])
{
    for (size_t i = 0; i < ARRAY_LENGTH(authorities); i++) {
        create(&authorities[i]);
    }
    for (size_t i = 0; i < 2 && more[i].id != 0; i++) {
        create(&more[i]);
    }
}

static void teardown(void)
{
    for (size_t i = 0; i < ARRAY_LENGTH(certs); i++) {
        X509_free(certs[i]);
        EVP_PKEY_free(keys[i]);
        certs[i] = nullptr;
        keys[i] = nullptr;
    }
}

/* One file with the certificates. A key comes first, in the format of its own
 * type (PKCS #1, SEC 1) after its parameters, or else in PKCS #8. */
static char *pem_of(const char *ids, EVP_PKEY *key)
{
    BIO *out = BIO_new(BIO_s_mem());
    char *data, *text;
    long size;

    if (key != nullptr && EVP_PKEY_is_a(key, "EC")) {
        PEM_write_bio_Parameters(out, key);
    }
    if (key != nullptr && !PEM_write_bio_PrivateKey_traditional(
                              out, key, nullptr, nullptr, 0, 0, 0)) {
        PEM_write_bio_PrivateKey(out, key, nullptr, nullptr, 0, nullptr,
                                 nullptr);
    }
    for (; *ids != '\0'; ids++) {
        BIO_puts(out, "a comment\n");
        PEM_write_bio_X509(out, certs[(int)*ids]);
    }
    size = BIO_get_mem_data(out, &data);
    text = mem_printf("%.*s", (int)size, data);
    BIO_free(out);
    return text;
}

static void carry(struct tls_session *from, struct tls_session *to)
{
    struct buffer records = {};
    uint8_t *data;

    tls_encrypt(from, nullptr, 0, &records);
    data = mem_alloc(records.size + TLS_RECORD_BYTES, 1);
    ck_assert_int_le(tls_decrypt(to, records.data, records.size, data), 0);
    free(data);
    buffer_release(&records);
}

/* Also returns false if a side cannot use its configuration. */
static bool connects(const struct tls_config *server,
                     const struct tls_config *client, const char *host)
{
    char *error = nullptr;
    struct tls *s = tls_context_new(server, &error);
    struct tls *c = s != nullptr ? tls_context_new(client, &error) : nullptr;
    bool ok = c != nullptr;

    if (ok) {
        struct tls_session *a = tls_connect(c, host), *b = tls_accept(s);

        while (tls_has_output(a) || tls_has_output(b)) {
            carry(a, b);
            carry(b, a);
        }
        ok = tls_is_open(a) && tls_is_open(b);
        snprintf(client_name, sizeof(client_name), "%s",
                 ok && tls_peer_name(b) != nullptr ? tls_peer_name(b) : "");
        tls_session_free(a);
        tls_session_free(b);
    }
    tls_context_free(s);
    tls_context_free(c);
    free(error);
    return ok;
}

TEST(certificates_are_accepted_as_etcd_accepts_them,
     .runs = ARRAY_LENGTH(setups))
{
    const struct setup *row = &setups[_i];
    const char *host = row->host != nullptr ? row->host : "a.test";
    char *own, *other, *ca;

    create_all(row->more);
    own = pem_of(row->sent, keys['L']);
    other = pem_of("J", keys['J']);
    ca = pem_of(row->trusted, nullptr);
    const struct tls_config shows = {.cert = own, .key = own};
    const struct tls_config checks = {
        .check = TLS_CHECK_CA, .ca = ca, .cert = other, .key = other};

    ck_assert_msg(connects(&shows, &checks, host) == row->server_ok,
                  "as a server: %s", row->why);
    ck_assert_msg(connects(&checks, &shows, host) == row->client_ok,
                  "as a client: %s", row->why);
    free(own);
    free(other);
    free(ca);
}

/* The subject of a certificate has one attribute. */
static const struct subject {
    const char *why;
    const char *attribute, *value;
    int value_size;
    const char *user;    /* as whom the client logs in; "": nobody */
    bool passes_as_root; /* if "root" is the only allowed name */
} subjects[] = {
    {"an ordinary common name", "CN", "root", 4, "root", true},
    {"a common name with a NUL byte", "CN", "root\0.guest.example", 19, "",
     false},
    {"no common name", "O", "root", 4, "", false},
};

/* Creates the certificate L, which R signs. */
static void create_with_subject(const struct subject *s)
{
    X509_NAME *name = X509_NAME_new();

    create_all((struct spec[2]){LEAF('R', HOST)});
    ck_assert(X509_NAME_add_entry_by_txt(name, s->attribute, V_ASN1_UTF8STRING,
                                         (const unsigned char *)s->value,
                                         s->value_size, -1, 0));
    X509_set_subject_name(certs['L'], name);
    X509_NAME_free(name);
    ck_assert_int_gt(X509_sign(certs['L'], keys['R'], EVP_sha256()), 0);
}

TEST(client_has_a_name_only_if_its_common_name_is_well_formed,
     .runs = ARRAY_LENGTH(subjects))
{
    const struct subject *row = &subjects[_i];
    struct tls_config server = {.check = TLS_CHECK_CA}, client = {};
    char *own, *other, *ca;

    create_with_subject(row);
    client.cert = client.key = own = pem_of("L", keys['L']);
    server.cert = server.key = other = pem_of("J", keys['J']);
    server.ca = ca = pem_of("R", nullptr);
    ck_assert_msg(connects(&server, &client, "a.test"), "%s", row->why);
    ck_assert_str_eq(client_name, row->user);
    server.names = "root";
    ck_assert_msg(connects(&server, &client, "a.test") == row->passes_as_root,
                  "%s", row->why);
    free(own);
    free(other);
    free(ca);
}

static const struct {
    const char *suites;
    bool with_1_2, with_1_3;
} lists[] = {
    {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", true, true},
    {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", false, true}, /* other key */
    {"TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA", true, true},
    {"TLS_RSA_WITH_AES_128_CBC_SHA256", true, true},
    {"TLS_AES_128_GCM_SHA256,TLS_CHACHA20_POLY1305_SHA256", false, true},
    {"TLS_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_256_GCM_SHA384", true, true},
    {"TLS_RSA_WITH_3DES_EDE_CBC_SHA,TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA,"
     "TLS_RSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_RC4_128_SHA,"
     "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
     true, true},
    {"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_NO_SUCH_SUITE", false, false},
};

TEST(cipher_lists_are_accepted_as_etcd_accepts_them,
     .runs = ARRAY_LENGTH(lists))
{
    /* By default, a client does not offer the RSA key exchange either. */
    const struct tls_config old = {
        .max_version = TLS_VERSION_1_2,
        .cipher_suites = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,"
                         "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,"
                         "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,"
                         "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,"
                         "TLS_RSA_WITH_AES_128_CBC_SHA256,"
                         "TLS_RSA_WITH_AES_256_GCM_SHA384",
    };
    const struct tls_config new = {};
    struct tls_config server = {.cipher_suites = lists[_i].suites};
    char *own;

    create_all((struct spec[2]){{'L', 'L', 'R', 'r', HOST, VALID}});
    server.cert = server.key = own = pem_of("L", keys['L']);
    ck_assert_int_eq(connects(&server, &old, "a.test"), lists[_i].with_1_2);
    ck_assert_int_eq(connects(&server, &new, "a.test"), lists[_i].with_1_3);
    free(own);
}

int main(void)
{
    return suite_run(nullptr, teardown);
}
