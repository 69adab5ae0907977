/*
 * test_cert.c - certificates are what OpenSSL accepts for their use, and for no
 * other.
 */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "proto/base/base.h"
#include "proto/tls/cert.h"
#include "tests/suite.h"

#define DAY_S INT64_C(86400)

static const char *const hosts[] = {"n1.example.org", "*.pawl.example",
                                    "10.0.0.1", "fd00::1"};

static struct cert create(struct cert_request r, const struct cert *issuer)
{
    struct cert c;
    char *error = nullptr;

    ck_assert_msg(cert_create(&r, issuer, &c, &error), "%s", error);
    return c;
}

static struct cert create_ca(void)
{
    return create((struct cert_request){.uses = CERT_CA,
                                        .common_name = "test CA",
                                        .valid_s = 100 * DAY_S},
                  nullptr);
}

static struct cert create_server(const struct cert *ca)
{
    return create((struct cert_request){.uses = CERT_SERVER,
                                        .organization = "test",
                                        .hosts = hosts,
                                        .n_hosts = ARRAY_LENGTH(hosts),
                                        .valid_s = 10 * DAY_S},
                  ca);
}

static struct cert create_client(const struct cert *ca, int64_t valid_s)
{
    return create((struct cert_request){.uses = CERT_CLIENT,
                                        .common_name = "alice",
                                        .valid_s = valid_s},
                  ca);
}

static char *create_error(struct cert_request r, const struct cert *issuer)
{
    struct cert c;
    char *error = nullptr;

    ck_assert(!cert_create(&r, issuer, &c, &error));
    ck_assert_ptr_null(c.certificate);
    ck_assert_ptr_null(c.key);
    return error;
}

static X509 *parse(const char *text)
{
    BIO *bio = BIO_new_mem_buf(text, -1);
    X509 *x = PEM_read_bio_X509(bio, nullptr, nullptr, nullptr);

    BIO_free(bio);
    ck_assert_ptr_nonnull(x);
    return x;
}

/* X509_V_OK, or why OpenSSL rejects the certificate for this purpose. */
static int verify(const char *certificate, const char *ca, int purpose)
{
    X509 *x = parse(certificate), *root = parse(ca);
    X509_STORE *store = X509_STORE_new();
    X509_STORE_CTX *context = X509_STORE_CTX_new();
    int result;

    X509_STORE_add_cert(store, root);
    X509_STORE_CTX_init(context, store, x, nullptr);
    X509_STORE_CTX_set_purpose(context, purpose);
    X509_VERIFY_PARAM_set_flags(X509_STORE_CTX_get0_param(context),
                                X509_V_FLAG_X509_STRICT);
    X509_verify_cert(context);
    result = X509_STORE_CTX_get_error(context);
    X509_STORE_CTX_free(context);
    X509_STORE_free(store);
    X509_free(root);
    X509_free(x);
    return result;
}

TEST(certificate_is_valid_for_its_use_only)
{
    struct cert ca = create_ca(), other = create_ca();
    struct cert server = create_server(&ca);
    struct cert client = create_client(&ca, DAY_S);
    struct cert both =
        create((struct cert_request){.uses = CERT_SERVER | CERT_CLIENT,
                                     .organization = "test",
                                     .valid_s = DAY_S},
               nullptr);

    ck_assert_int_eq(
        verify(server.certificate, ca.certificate, X509_PURPOSE_SSL_SERVER),
        X509_V_OK);
    ck_assert_int_eq(
        verify(server.certificate, ca.certificate, X509_PURPOSE_SSL_CLIENT),
        X509_V_ERR_INVALID_PURPOSE);
    ck_assert_int_eq(
        verify(client.certificate, ca.certificate, X509_PURPOSE_SSL_CLIENT),
        X509_V_OK);
    ck_assert_int_eq(
        verify(client.certificate, ca.certificate, X509_PURPOSE_SSL_SERVER),
        X509_V_ERR_INVALID_PURPOSE);
    ck_assert_int_eq(
        verify(both.certificate, both.certificate, X509_PURPOSE_SSL_CLIENT),
        X509_V_OK);
    ck_assert_int_ne(
        verify(server.certificate, other.certificate, X509_PURPOSE_SSL_SERVER),
        X509_V_OK);
    cert_release(&ca);
    cert_release(&other);
    cert_release(&server);
    cert_release(&client);
    cert_release(&both);
}

TEST(server_certificate_names_its_hosts)
{
    struct cert ca = create_ca(), server = create_server(&ca);
    X509 *x = parse(server.certificate);

    ck_assert_int_eq(X509_check_host(x, "n1.example.org", 0, 0, nullptr), 1);
    ck_assert_int_eq(X509_check_host(x, "n2.pawl.example", 0, 0, nullptr), 1);
    ck_assert_int_eq(X509_check_host(x, "n2.example.org", 0, 0, nullptr), 0);
    ck_assert_int_eq(X509_check_ip_asc(x, "10.0.0.1", 0), 1);
    ck_assert_int_eq(X509_check_ip_asc(x, "fd00:0::1", 0), 1);
    ck_assert_int_eq(X509_check_ip_asc(x, "10.0.0.2", 0), 0);
    X509_free(x);
    cert_release(&server);
    cert_release(&ca);
}

TEST(certificate_ends_with_its_issuer)
{
    struct cert ca = create_ca(), client = create_client(&ca, 1000 * DAY_S);
    struct cert_info of_ca, of_client;
    char *error = nullptr;

    ck_assert(cert_read(ca.certificate, &of_ca, &error));
    ck_assert(cert_read(client.certificate, &of_client, &error));
    ck_assert_int_eq(of_client.ends, of_ca.ends);
    cert_info_release(&of_ca);
    cert_info_release(&of_client);
    cert_release(&client);
    cert_release(&ca);
}

TEST(renewed_certificate_has_the_same_key_and_names)
{
    struct cert ca = create_ca(), old = create_server(&ca), new = {};
    struct cert_info before, after;
    char *error = nullptr;

    new.certificate =
        cert_add_hosts(old.certificate, &ca, 20 * DAY_S, nullptr, 0, &error);
    ck_assert_msg(new.certificate != nullptr, "%s", error);
    ck_assert_int_eq(
        verify(new.certificate, ca.certificate, X509_PURPOSE_SSL_SERVER),
        X509_V_OK);
    ck_assert(cert_read(old.certificate, &before, &error));
    ck_assert(cert_read(new.certificate, &after, &error));
    ck_assert_str_eq(before.subject, after.subject);
    ck_assert_str_eq(before.hosts, after.hosts);
    ck_assert_str_ne(before.serial, after.serial);
    ck_assert_int_gt(after.ends, before.ends + 9 * DAY_S);
    cert_info_release(&before);
    cert_info_release(&after);
    cert_release(&new);
    cert_release(&old);
    cert_release(&ca);
}

TEST(certificates_outlive_the_renewal_of_their_ca)
{
    struct cert ca = create_ca(), client = create_client(&ca, DAY_S);
    char *error = nullptr;
    char *renewed =
        cert_add_hosts(ca.certificate, &ca, 200 * DAY_S, nullptr, 0, &error);

    ck_assert_msg(renewed != nullptr, "%s", error);
    ck_assert_int_eq(
        verify(client.certificate, renewed, X509_PURPOSE_SSL_CLIENT),
        X509_V_OK);
    free(renewed);
    cert_release(&client);
    cert_release(&ca);
}

TEST(certificate_of_another_ca_is_not_renewed)
{
    struct cert ca = create_ca(), other = create_ca();
    struct cert client = create_client(&ca, DAY_S);
    char *error = nullptr;

    ck_assert_ptr_null(
        cert_add_hosts(client.certificate, &other, DAY_S, nullptr, 0, &error));
    ck_assert_str_eq(error, "the certificate was signed by a different issuer");
    free(error);
    cert_release(&client);
    cert_release(&other);
    cert_release(&ca);
}

TEST(only_a_valid_ca_signs)
{
    struct cert_request r = {
        .uses = CERT_CLIENT, .common_name = "alice", .valid_s = DAY_S};
    struct cert ca = create_ca(), client = create_client(&ca, DAY_S);
    struct cert mixed = {.certificate = ca.certificate, .key = client.key};
    struct cert expired = create((struct cert_request){.uses = CERT_CA,
                                                       .common_name = "old",
                                                       .valid_s = -1},
                                 nullptr);
    char *error;

    error = create_error(r, &client);
    ck_assert_str_eq(error, "the issuer's certificate is not a CA certificate");
    free(error);
    error = create_error(r, &mixed);
    ck_assert_str_eq(error,
                     "the issuer's private key does not match its certificate");
    free(error);
    error = create_error(r, &expired);
    ck_assert_str_eq(error, "the CA certificate has expired");
    free(error);
    cert_release(&expired);
    cert_release(&client);
    cert_release(&ca);
}

static const struct {
    const char *text;
    bool valid;
} host_rows[] = {
    {"localhost", true},
    {"n1.example.org", true},
    {"*.example.org", true},
    {"_etcd.n-1", true},
    {"10.0.0.1", true},
    {"::1", true},
    {"", false},
    {"*", false},
    {"*.", false},
    {"a..b", false},
    {"-a", false},
    {"a.*.b", false},
    {"http://a", false},
    {"a:2379", false},
    {"[::1]", false},
    {"a,DNS:b", false}, /* would be two for OpenSSL */
    {"a b", false},
    {"a\n", false},
    {"\xc3\xa4", false},
};

TEST(host_is_a_name_or_an_address, .runs = ARRAY_LENGTH(host_rows))
{
    ck_assert_msg(cert_is_host(host_rows[_i].text) == host_rows[_i].valid, "%s",
                  host_rows[_i].text);
}

TEST(certificate_can_be_read)
{
    struct cert ca = create_ca(), server = create_server(&ca);
    struct cert_info i;
    char *error = nullptr;

    ck_assert(cert_read(server.certificate, &i, &error));
    ck_assert_str_eq(i.subject, "O=test");
    ck_assert_str_eq(i.issuer, "CN=test CA");
    ck_assert_str_eq(i.hosts,
                     "n1.example.org, *.pawl.example, 10.0.0.1, fd00::1");
    ck_assert_uint_eq(i.uses, CERT_SERVER);
    ck_assert_int_lt(i.begins, (int64_t)time(nullptr));
    ck_assert_int_gt(i.ends, (int64_t)time(nullptr) + 9 * DAY_S);
    cert_info_release(&i);
    ck_assert(!cert_read(server.key, &i, &error));
    ck_assert_str_eq(error, "no PEM certificate found");
    free(error);
    cert_release(&server);
    cert_release(&ca);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
