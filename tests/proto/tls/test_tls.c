/*
 * test_tls.c - TLS between two sessions, without sockets.
 */
#include <fcntl.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proto/tls/cert.h"
#include "proto/tls/tls.h"
#include "tests/proto/tls/files.h"
#include "tests/suite.h"

static struct cert new_identity(const char *host)
{
    const struct cert_request request = {
        .uses = CERT_SERVER | CERT_CLIENT,
        .common_name = "test",
        .hosts = &host,
        .n_hosts = 1,
        .valid_s = 3600,
    };
    struct cert c;
    char *error = nullptr;

    ck_assert_msg(cert_create(&request, nullptr, &c, &error), "%s", error);
    return c;
}

static struct cert new_ca(void)
{
    struct cert c;
    char *error = nullptr;

    ck_assert_msg(cert_create(&(struct cert_request){.uses = CERT_CA,
                                                     .common_name = "ca",
                                                     .valid_s = 3600},
                              nullptr, &c, &error),
                  "%s", error);
    return c;
}

/* Replace the file by a rename, as an editor or cert-manager does. */
static void replace_file(const char *name, const char *text)
{
    char *new = write_file(text);

    ck_assert_int_eq(rename(new, name), 0);
    free(new);
}

/* ---- two ends ------------------------------------------------------------ */

struct pair {
    struct tls_session *client, *server;
};

/* Output of one side is the input of the other. */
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

static void run_handshake(struct pair *p, struct tls *server,
                          struct tls *client, const char *host)
{
    p->client = tls_connect(client, host);
    p->server = tls_accept(server);
    while (tls_has_output(p->client) || tls_has_output(p->server)) {
        carry(p->client, p->server);
        carry(p->server, p->client);
    }
}

static bool is_up(const struct tls_session *s)
{
    return tls_is_open(s) && tls_error(s) == nullptr;
}

static void pair_release(struct pair *p)
{
    tls_session_free(p->client);
    tls_session_free(p->server);
}

/* ---- certificates -------------------------------------------------------- */

static const struct {
    const char *why;
    const char *host; /* that the client connects to */
    bool trusted;
    bool ok;
} servers[] = {
    {"its certificate is trusted and has the name", "a.test", true, true},
    {"the certificate is for another name", "b.test", true, false},
    {"the certificate is for a name, not for this address", "127.0.0.1", true,
     false},
    {"nobody knows its certificate", "a.test", false, false},
};

TEST(client_checks_the_issuer_and_the_name_of_the_certificate,
     .runs = ARRAY_LENGTH(servers))
{
    struct cert server = new_identity("a.test"), other = new_identity("a.test");
    char *ca = write_file(servers[_i].trusted ? server.certificate
                                              : other.certificate);
    struct tls *s = new_tls(
        &(struct tls_config){.cert = server.certificate, .key = server.key});
    struct tls *c =
        new_tls(&(struct tls_config){.check = TLS_CHECK_CA, .ca_file = ca});
    struct pair p;

    run_handshake(&p, s, c, servers[_i].host);
    ck_assert_msg(is_up(p.client) == servers[_i].ok, "%s: %s", servers[_i].why,
                  tls_error(p.client));
    ck_assert((tls_error(p.client) == nullptr) == servers[_i].ok);
    pair_release(&p);
    tls_context_free(s);
    tls_context_free(c);
    remove_file(ca);
    cert_release(&server);
    cert_release(&other);
}

TEST(server_rejects_clients_without_a_trusted_certificate)
{
    struct cert server = new_identity("::1"), client = new_identity("c"),
                other = new_identity("c");
    char *ca = write_file(client.certificate);
    struct tls *s = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                                 .cert = server.certificate,
                                                 .key = server.key,
                                                 .ca_file = ca});
    const struct cert none = {}, *clients[] = {&client, &other, &none};

    for (int i = 0; i < 3; i++) {
        struct tls *c = new_tls(&(struct tls_config){
            .cert = clients[i]->certificate, .key = clients[i]->key});
        struct pair p;

        run_handshake(&p, s, c, "::1");
        ck_assert_int_eq(is_up(p.server), i == 0);
        /* The client received an alert. */
        ck_assert_int_eq(is_up(p.client), i == 0);
        pair_release(&p);
        tls_context_free(c);
    }
    tls_context_free(s);
    remove_file(ca);
    cert_release(&server);
    cert_release(&client);
    cert_release(&other);
}

TEST(each_side_gets_the_key_of_the_other_side)
{
    struct cert one = new_identity("one"), two = new_identity("two");
    struct tls *s = new_tls(&(struct tls_config){
        .check = TLS_CHECK_KEY, .cert = one.certificate, .key = one.key});
    struct tls *c = new_tls(&(struct tls_config){
        .check = TLS_CHECK_KEY, .cert = two.certificate, .key = two.key});
    uint8_t keys[4][32];
    struct pair p;

    for (int i = 0; i < 2; i++) { /* and it is the same the next time */
        run_handshake(&p, s, c, "any");
        ck_assert(is_up(p.client) && is_up(p.server));
        ck_assert(tls_peer_key(p.client, keys[2 * i]));
        ck_assert(tls_peer_key(p.server, keys[2 * i + 1]));
        pair_release(&p);
    }
    ck_assert_mem_eq(keys[0], keys[2], 32);
    ck_assert_mem_eq(keys[1], keys[3], 32);
    ck_assert_mem_ne(keys[0], keys[1], 32);
    tls_context_free(s);
    tls_context_free(c);
    cert_release(&one);
    cert_release(&two);
}

/* ---- who is allowed ------------------------------------------------------ */

static X509 *parse(const char *certificate)
{
    BIO *in = BIO_new_mem_buf(certificate, -1);
    X509 *x = PEM_read_bio_X509(in, nullptr, nullptr, nullptr);

    BIO_free(in);
    return x;
}

/* A list of the CA, in DER or PEM format, with one certificate or none. */
static struct buffer create_list(const struct cert *ca, const char *certificate,
                                 bool is_der)
{
    X509 *issuer = parse(ca->certificate);
    X509_CRL *list = X509_CRL_new();
    ASN1_TIME *past = X509_gmtime_adj(nullptr, -100);
    BIO *key = BIO_new_mem_buf(ca->key, -1), *out = BIO_new(BIO_s_mem());
    EVP_PKEY *k = PEM_read_bio_PrivateKey(key, nullptr, nullptr, nullptr);
    struct buffer b = {};
    char *data;
    long size;

    X509_CRL_set_version(list, X509_CRL_VERSION_2);
    X509_CRL_set_issuer_name(list, X509_get_subject_name(issuer));
    X509_CRL_set1_lastUpdate(list, past);
    X509_CRL_set1_nextUpdate(list, past); /* it is old */
    if (certificate != nullptr) {
        X509 *x = parse(certificate);
        X509_REVOKED *entry = X509_REVOKED_new();

        X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(x));
        X509_REVOKED_set_revocationDate(entry, past);
        X509_CRL_add0_revoked(list, entry);
        X509_free(x);
    }
    ck_assert_int_gt(X509_CRL_sign(list, k, EVP_sha256()), 0);
    ck_assert_int_eq(is_der ? i2d_X509_CRL_bio(out, list)
                            : PEM_write_bio_X509_CRL(out, list),
                     1);
    size = BIO_get_mem_data(out, &data);
    buffer_append(&b, data, (size_t)size);
    BIO_free(out);
    BIO_free(key);
    EVP_PKEY_free(k);
    ASN1_TIME_free(past);
    X509_CRL_free(list);
    X509_free(issuer);
    return b;
}

static void replace_list(const char *name, const struct cert *ca,
                         const char *certificate, bool is_der)
{
    struct buffer list = create_list(ca, certificate, is_der);
    char *new = write_bytes(list.data, list.size);

    ck_assert_int_eq(rename(new, name), 0);
    free(new);
    buffer_release(&list);
}

/* Two lists in PEM format; the one with the certificate is incomplete. */
static void replace_by_half(const char *name, const struct cert *ca,
                            const char *certificate)
{
    struct buffer both = create_list(ca, nullptr, false);
    struct buffer second = create_list(ca, certificate, false);

    buffer_append(&both, second.data, second.size / 2);
    buffer_append(&both, "", 1);
    replace_file(name, (const char *)both.data);
    buffer_release(&both);
    buffer_release(&second);
}

/*
 * Returns NULL if the server accepts the client, and otherwise the server's
 * reason. The client must learn of a rejection.
 */
static char *try_client(struct tls *server, const struct cert *client)
{
    struct tls *c = new_tls(
        &(struct tls_config){.cert = client->certificate, .key = client->key});
    struct pair p;
    char *error;

    run_handshake(&p, server, c, "any");
    error = tls_error(p.server) != nullptr ? mem_strdup(tls_error(p.server))
                                           : nullptr;
    ck_assert_int_eq(is_up(p.server), error == nullptr);
    ck_assert_int_eq(is_up(p.client), error == nullptr);
    pair_release(&p);
    tls_context_free(c);
    return error;
}

#define ACCEPTED(server, client) ck_assert_ptr_null(try_client(server, client))
#define REJECTED(server, client, why)                                          \
    do {                                                                       \
        char *error_ = try_client(server, client);                             \
        ck_assert_str_eq(error_, "the client certificate " why);               \
        free(error_);                                                          \
    } while (0)

TEST(list_in_the_file_of_the_cas_takes_effect)
{
    struct cert ca = new_ca();
    struct cert a = new_client(&ca, "a", "a"), b = new_client(&ca, "b", "b");
    char *file = write_file("");
    FILE *out;
    struct tls *s;

    replace_list(file, &ca, a.certificate, false);
    out = fopen(file, "a");
    ck_assert(fputs(ca.certificate, out) >= 0 && fclose(out) == 0);
    s = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                     .cert = b.certificate,
                                     .key = b.key,
                                     .ca_file = file});
    REJECTED(s, &a, "has been revoked");
    ACCEPTED(s, &b);
    tls_context_free(s);
    remove_file(file);
    cert_release(&a);
    cert_release(&b);
    cert_release(&ca);
}

/* _i: the broken file is the key, or the CAs. */
TEST(new_list_takes_effect_although_another_file_is_broken, .runs = 2)
{
    struct cert ca = new_ca();
    struct cert a = new_client(&ca, "a", "a"), b = new_client(&ca, "b", "b"),
                c = new_client(&ca, "c", "c");
    char *files[] = {write_file(c.key), write_file(ca.certificate),
                     write_file("")};
    struct tls *s;

    replace_list(files[2], &ca, a.certificate, false);
    s = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                     .cert = c.certificate,
                                     .key_file = files[0],
                                     .ca_file = files[1],
                                     .crl_file = files[2]});
    tls_leave_reading_to_owner(s);
    ck_assert(tls_refresh(s));
    replace_file(files[_i], "half-written");
    replace_list(files[2], &ca, b.certificate, false);
    tls_read_files(s);
    ck_assert(tls_refresh(s)); /* so open connections are checked again */
    ck_assert_ptr_nonnull(tls_reload_error(s));
    REJECTED(s, &a, "has been revoked");
    REJECTED(s, &b, "has been revoked");
    ACCEPTED(s, &c);
    tls_read_files(s);
    ck_assert(!tls_refresh(s));
    replace_file(files[_i], _i == 0 ? c.key : ca.certificate);
    tls_read_files(s);
    ck_assert(tls_refresh(s));
    ACCEPTED(s, &a);
    tls_context_free(s);
    for (size_t i = 0; i < ARRAY_LENGTH(files); i++) {
        remove_file(files[i]);
    }
    cert_release(&a);
    cert_release(&b);
    cert_release(&c);
    cert_release(&ca);
}

/* _i: the broken file is the certificate, the key or the list; or the
 * certificate is one for another key. */
TEST(dropped_ca_is_rejected_although_another_file_is_broken, .runs = 4)
{
    struct cert old = new_ca(), new = new_ca();
    struct cert a = new_client(&old, "a", "a"), b = new_client(&new, "b", "b"),
                c = new_client(&new, "c", "c");
    char *both = mem_printf("%s%s", old.certificate, new.certificate);
    char *files[] = {write_file(b.certificate), write_file(b.key),
                     write_file(""), write_file(both)};
    struct pair open;
    struct tls *s,
        *client =
            new_tls(&(struct tls_config){.cert = a.certificate, .key = a.key});

    replace_list(files[2], &new, c.certificate, false);
    s = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                     .cert_file = files[0],
                                     .key_file = files[1],
                                     .crl_file = files[2],
                                     .ca_file = files[3]});
    tls_leave_reading_to_owner(s);
    replace_file(files[_i % 3], _i < 3 ? "half-written" : c.certificate);
    tls_read_files(s);
    (void)tls_refresh(s);
    run_handshake(&open, s, client, "any");
    ck_assert(is_up(open.server) && tls_check_again(open.server));

    replace_file(files[3], new.certificate);
    tls_read_files(s);
    ck_assert(tls_refresh(s));
    ck_assert_ptr_nonnull(tls_reload_error(s));
    ck_assert(!tls_check_again(open.server));
    REJECTED(s, &a, "is signed by an unknown CA");
    REJECTED(s, &c, "has been revoked");
    ACCEPTED(s, &b);
    pair_release(&open);
    tls_context_free(s);
    tls_context_free(client);
    for (size_t i = 0; i < ARRAY_LENGTH(files); i++) {
        remove_file(files[i]);
    }
    free(both);
    cert_release(&a);
    cert_release(&b);
    cert_release(&c);
    cert_release(&old);
    cert_release(&new);
}

static const struct {
    int trusted, rejected; /* OpenSSL's numbers of uses; 0: none */
    bool ok;
} trust_settings[] = {
    {0, 0, true},
    {NID_client_auth, 0, true},
    {NID_anyExtendedKeyUsage, 0, true},
    {NID_client_auth, NID_server_auth, true},
    {NID_email_protect, 0, false},
    {0, NID_client_auth, false},
    {0, NID_anyExtendedKeyUsage, false},
};

TEST(trusted_certificate_is_a_ca_only_for_its_uses,
     .runs = ARRAY_LENGTH(trust_settings))
{
    struct cert ca = new_ca(), a = new_client(&ca, "a", "a");
    X509 *x = parse(ca.certificate);
    char *file = write_file(ca.certificate), *error;
    FILE *out;
    struct tls *s = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                                 .cert = a.certificate,
                                                 .key = a.key,
                                                 .ca_file = file});
    struct pair open;

    run_handshake(&open, s, s, "a");
    out = fopen(file, "w");
    if (trust_settings[_i].trusted != 0) {
        X509_add1_trust_object(x, OBJ_nid2obj(trust_settings[_i].trusted));
    }
    if (trust_settings[_i].rejected != 0) {
        X509_add1_reject_object(x, OBJ_nid2obj(trust_settings[_i].rejected));
    }
    ck_assert(PEM_write_X509_AUX(out, x) == 1 && fclose(out) == 0);
    ck_assert_int_eq(chmod(file, 0400), 0); /* its size may be the same */
    error = try_client(s, &a);
    ck_assert_int_eq(error == nullptr, trust_settings[_i].ok);
    ck_assert(error == nullptr || strstr(error, "trust settings") != nullptr);
    ck_assert_int_eq(tls_check_again(open.server), trust_settings[_i].ok);
    pair_release(&open);
    free(error);
    tls_context_free(s);
    remove_file(file);
    X509_free(x);
    cert_release(&a);
    cert_release(&ca);
}

TEST(revoked_certificates_are_rejected_as_soon_as_the_list_has_them, .runs = 2)
{
    bool is_der = _i == 1;
    struct cert ca = new_ca();
    struct cert a = new_client(&ca, "a", "a"), b = new_client(&ca, "b", "b");
    char *trusted = write_file(ca.certificate), *list = write_file("");
    struct tls *s;

    replace_list(list, &ca, nullptr, is_der);
    s = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                     .cert = a.certificate,
                                     .key = a.key,
                                     .ca_file = trusted,
                                     .crl_file = list});
    ACCEPTED(s, &a);
    replace_list(list, &ca, a.certificate, is_der);
    REJECTED(s, &a, "has been revoked");
    ACCEPTED(s, &b);
    replace_file(list, "half-written");
    REJECTED(s, &a, "has been revoked");
    ACCEPTED(s, &b);
    replace_by_half(list, &ca, a.certificate);
    REJECTED(s, &a, "has been revoked");
    replace_list(list, &ca, b.certificate, is_der);
    ACCEPTED(s, &a);
    REJECTED(s, &b, "has been revoked");
    tls_context_free(s);
    remove_file(trusted);
    remove_file(list);
    cert_release(&a);
    cert_release(&b);
    cert_release(&ca);
}

static const struct {
    const char *names, *hosts; /* that are allowed */
    const char *name, *host;   /* of the client */
    bool ok;
} allowed[] = {
    {"a,b", nullptr, "b", "x.test", true},
    {"a,b", nullptr, "a,b", "x.test", false},
    {"a,b", nullptr, "c", "x.test", false},
    {nullptr, "n1.a.test,10.0.0.1", "c", "n1.a.test", true},
    {nullptr, "n1.a.test,10.0.0.1", "c", "10.0.0.1", true},
    {nullptr, "n1.a.test,10.0.0.1", "c", "*.a.test", true},
    {nullptr, "n1.a.test,10.0.0.1", "c", "10.0.0.2", false},
    {nullptr, "n1.a.test,10.0.0.1", "n1.a.test", "n2.a.test", false},
};

TEST(only_allowed_names_are_accepted, .runs = ARRAY_LENGTH(allowed))
{
    struct cert ca = new_ca();
    struct cert c = new_client(&ca, allowed[_i].name, allowed[_i].host);
    char *trusted = write_file(ca.certificate);
    struct tls *s = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                                 .cert = c.certificate,
                                                 .key = c.key,
                                                 .ca_file = trusted,
                                                 .names = allowed[_i].names,
                                                 .hosts = allowed[_i].hosts});

    if (allowed[_i].ok) {
        ACCEPTED(s, &c);
    } else if (allowed[_i].names != nullptr) {
        REJECTED(s, &c, "has a common name that is not allowed");
    } else {
        REJECTED(s, &c, "is not valid for this host name or address");
    }
    tls_context_free(s);
    remove_file(trusted);
    cert_release(&c);
    cert_release(&ca);
}

/* ---- changed files ------------------------------------------------------- */

struct reports {
    int n_used, n_errors;
    char error[1024];
};

static void on_reload(void *context, const char *error)
{
    struct reports *r = context;

    if (error == nullptr) {
        r->n_used++;
    } else {
        r->n_errors++;
        snprintf(r->error, sizeof(r->error), "%s", error);
    }
}

/* The key that a new connection sees. */
static void get_key(struct tls *server, struct tls *client, uint8_t *hash)
{
    struct pair p;

    run_handshake(&p, server, client, "any");
    ck_assert(is_up(p.client) && tls_peer_key(p.client, hash));
    pair_release(&p);
}

TEST(new_connections_use_changed_files_once_they_are_complete)
{
    struct cert old = new_identity("old"), new = new_identity("new");
    char *cert = write_file(old.certificate), *key = write_file(old.key);
    struct reports reports = {};
    struct tls *s = new_tls(&(struct tls_config){.cert_file = cert,
                                                 .key_file = key,
                                                 .on_reload = on_reload,
                                                 .context = &reports});
    struct tls *c = new_tls(&(struct tls_config){});
    uint8_t before[32], now[32];

    get_key(s, c, before);
    replace_file(cert, new.certificate); /* the old key does not match it */
    get_key(s, c, now);
    ck_assert_int_eq(reports.n_errors, 1);
    ck_assert_mem_eq(now, before, 32);
    ck_assert_ptr_nonnull(strstr(reports.error, key));

    replace_file(key, new.key);
    get_key(s, c, now);
    ck_assert_int_eq(reports.n_used, 1);
    ck_assert_mem_ne(now, before, 32);
    ck_assert_int_eq(reports.n_errors, 1);
    tls_context_free(s);
    tls_context_free(c);
    remove_file(cert);
    remove_file(key);
    cert_release(&old);
    cert_release(&new);
}

/* _i: the second broken file is the key, or the CAs. */
TEST(second_broken_file_is_reported_too, .runs = 2)
{
    struct cert a = new_identity("a");
    char *files[] = {write_file(a.key), write_file(a.certificate),
                     write_file(a.certificate)};
    struct reports reports = {};
    struct tls *t = new_tls(&(struct tls_config){.check = TLS_CHECK_CA,
                                                 .key_file = files[0],
                                                 .ca_file = files[1],
                                                 .cert_file = files[2],
                                                 .on_reload = on_reload,
                                                 .context = &reports});

    replace_file(files[2], "half-written");
    tls_read_files(t);
    ck_assert(tls_refresh(t));
    replace_file(files[_i], "half-written");
    tls_read_files(t);
    ck_assert(tls_refresh(t));
    tls_read_files(t);
    ck_assert_int_eq(reports.n_errors, 2);
    ck_assert_ptr_nonnull(strstr(reports.error, files[2]));
    ck_assert_ptr_nonnull(strstr(reports.error, files[_i]));
    tls_context_free(t);
    for (size_t i = 0; i < ARRAY_LENGTH(files); i++) {
        remove_file(files[i]);
    }
    cert_release(&a);
}

TEST(file_with_two_purposes_is_reported_once)
{
    char *error = nullptr;

    ck_assert_ptr_null(tls_context_new(
        &(struct tls_config){.cert_file = "/missing", .key_file = "/missing"},
        &error));
    ck_assert_str_eq(error, "/missing: No such file or directory");
    free(error);
}

TEST(repair_is_noticed_although_size_and_time_stay_the_same)
{
    struct cert a = new_identity("a");
    char *cert = write_file(a.certificate), *key = write_file(a.key);
    struct tls *t =
        new_tls(&(struct tls_config){.cert_file = cert, .key_file = key});
    const struct timespec times[2] = {{.tv_sec = 1}, {.tv_sec = 1}};
    int fd = open(key, O_WRONLY);

    for (int is_repaired = 0; is_repaired < 2; is_repaired++) {
        ck_assert_int_eq(pwrite(fd, is_repaired ? "-" : " ", 1, 0), 1);
        ck_assert_int_eq(futimens(fd, times), 0);
        tls_read_files(t);
        ck_assert(tls_refresh(t));
        ck_assert_int_eq(tls_reload_error(t) == nullptr, is_repaired);
    }
    close(fd);
    tls_context_free(t);
    remove_file(cert);
    remove_file(key);
    cert_release(&a);
}

/* A file that has become unreadable would otherwise go unnoticed until the next
 * start. Root can read any file, so the test observes the attempt. */
TEST(files_are_read_again_when_their_permissions_change, .runs = 3)
{
    struct cert a = new_identity("a");
    char *cert = write_file(a.certificate), *key = write_file(a.key);
    struct tls *t =
        new_tls(&(struct tls_config){.cert_file = cert, .key_file = key});
    int change = geteuid() == 0 ? _i : 0; /* only root may give a file away */

    ck_assert(tls_refresh(t));
    tls_read_files(t);
    ck_assert(!tls_refresh(t));
    ck_assert_int_eq(change == 0   ? chmod(key, 0400)
                     : change == 1 ? chown(key, 1, (gid_t)-1)
                                   : chown(key, (uid_t)-1, 1),
                     0);
    tls_read_files(t);
    ck_assert(tls_refresh(t));
    tls_context_free(t);
    remove_file(cert);
    remove_file(key);
    cert_release(&a);
}

/* ---- unusable files ------------------------------------------------------ */

TEST(unusable_files_are_an_error)
{
    struct cert a = new_identity("a"), b = new_identity("b");
    char *error = nullptr;
    char *half = mem_strdup(a.certificate);

    half[strlen(half) / 2] = '\0';
    ck_assert_ptr_null(
        tls_context_new(&(struct tls_config){.cert_file = "/none"}, &error));
    ck_assert_str_eq(error, "/none: No such file or directory");
    free(error);
    ck_assert_ptr_null(tls_context_new(
        &(struct tls_config){.cert = a.certificate, .key = b.key}, &error));
    free(error);
    ck_assert_ptr_null(tls_context_new(
        &(struct tls_config){.cert = half, .key = a.key}, &error));
    free(error);
    free(half);
    cert_release(&a);
    cert_release(&b);
}

TEST(key_of_another_type_than_the_certificate_is_an_error)
{
    struct cert a = new_identity("a");
    EVP_PKEY *key = EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519");
    BIO *out = BIO_new(BIO_s_mem());
    char *text, *error = nullptr;

    PEM_write_bio_PrivateKey(out, key, nullptr, nullptr, 0, nullptr, nullptr);
    BIO_write(out, "", 1);
    BIO_get_mem_data(out, &text);
    ck_assert_ptr_null(tls_context_new(
        &(struct tls_config){.cert = a.certificate, .key = text}, &error));
    ck_assert_ptr_nonnull(strstr(error, "does not match the certificate"));
    free(error);
    BIO_free(out);
    EVP_PKEY_free(key);
    cert_release(&a);
}

/* ---- data ---------------------------------------------------------------- */

/*
 * A separate TLS client, because pawl's never asks for new keys (KeyUpdate).
 * The server must respond to that request while much of its data is in flight.
 */
struct peer {
    SSL_CTX *ctx;
    SSL *ssl;
    struct tls_session *server;
    struct buffer under_way; /* from the server */
    size_t sent[2], received[2];
};

#define STREAM_BYTES ((size_t)3 << 20)

static uint8_t byte_at(size_t n)
{
    return (uint8_t)(n ^ n >> 8 ^ n >> 16);
}

static void fill(uint8_t *data, size_t start, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        data[i] = byte_at(start + i);
    }
}

static void check(const uint8_t *data, size_t *start, ssize_t size)
{
    static uint8_t expected[20000 + TLS_RECORD_BYTES];

    fill(expected, *start, (size_t)size);
    ck_assert_mem_eq(data, expected, (size_t)size);
    *start += (size_t)size;
}

/* Pieces of records, as a socket gives them. */
static void receive_at_server(struct peer *p)
{
    static uint8_t data[20000 + TLS_RECORD_BYTES];
    uint8_t records[20000];
    int n = BIO_read(SSL_get_wbio(p->ssl), records, sizeof(records));

    if (n > 0) {
        ssize_t size = tls_decrypt(p->server, records, (size_t)n, data);

        ck_assert_msg(size >= 0, "%s", tls_error(p->server));
        check(data, &p->received[0], size);
    }
}

static void receive_at_client(struct peer *p, size_t size)
{
    uint8_t data[5000];
    int n;

    size = size < p->under_way.size ? size : p->under_way.size;
    BIO_write(SSL_get_rbio(p->ssl), p->under_way.data, (int)size);
    buffer_consume(&p->under_way, size);
    while ((n = SSL_read(p->ssl, data, sizeof(data))) > 0) {
        check(data, &p->received[1], n);
    }
    ck_assert_int_eq(SSL_get_error(p->ssl, n), SSL_ERROR_WANT_READ);
}

static void peer_connect(struct peer *p, struct tls *t)
{
    memset(p, 0, sizeof(*p));
    p->ctx = SSL_CTX_new(TLS_client_method());
    p->ssl = SSL_new(p->ctx);
    p->server = tls_accept(t);
    SSL_set_bio(p->ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    while (SSL_connect(p->ssl) != 1 || !tls_is_open(p->server)) {
        receive_at_server(p);
        tls_encrypt(p->server, nullptr, 0, &p->under_way);
        BIO_write(SSL_get_rbio(p->ssl), p->under_way.data,
                  (int)p->under_way.size);
        p->under_way.size = 0;
    }
}

static void peer_release(struct peer *p)
{
    SSL_free(p->ssl);
    SSL_CTX_free(p->ctx);
    buffer_release(&p->under_way);
    tls_session_free(p->server);
}

TEST(data_stays_intact_with_key_updates_and_split_records)
{
    struct cert i = new_identity("a");
    struct tls *t =
        new_tls(&(struct tls_config){.cert = i.certificate, .key = i.key});
    static uint8_t data[50000];
    struct peer p;

    peer_connect(&p, t);
    for (int turn = 0; p.received[0] < STREAM_BYTES ||
                       p.received[1] < STREAM_BYTES || p.under_way.size > 0;
         turn++) {
        if (p.sent[0] < STREAM_BYTES) {
            fill(data, p.sent[0], 3000);
            ck_assert_int_eq(SSL_write(p.ssl, data, 3000), 3000);
            p.sent[0] += 3000;
        }
        if (turn % 16 == 0) {
            SSL_key_update(p.ssl, SSL_KEY_UPDATE_REQUESTED);
        }
        if (p.sent[1] < STREAM_BYTES) {
            fill(data, p.sent[1], sizeof(data));
            tls_encrypt(p.server, data, sizeof(data), &p.under_way);
            p.sent[1] += sizeof(data);
        }
        receive_at_server(&p);
        receive_at_client(&p, 30000);
    }
    peer_release(&p);
    tls_context_free(t);
    cert_release(&i);
}

/* Each attempt costs the server a response, which an attacker need not read. */
TEST(renegotiation_ends_the_session)
{
    struct cert i = new_identity("a");
    struct tls *t = new_tls(&(struct tls_config){
        .cert = i.certificate, .key = i.key, .max_version = TLS_VERSION_1_2});
    uint8_t records[5000], data[5000 + TLS_RECORD_BYTES];
    struct peer p;
    int n;

    peer_connect(&p, t);
    ck_assert_int_eq(SSL_renegotiate(p.ssl), 1);
    (void)SSL_do_handshake(p.ssl);
    n = BIO_read(SSL_get_wbio(p.ssl), records, sizeof(records));
    ck_assert_int_gt(n, 0);
    ck_assert_int_eq(tls_decrypt(p.server, records, (size_t)n, data), -1);
    ck_assert_str_eq(tls_error(p.server),
                     "the peer attempted TLS renegotiation");
    peer_release(&p);
    tls_context_free(t);
    cert_release(&i);
}

/* A client that asks for new keys again and again, and reads nothing. */
TEST(responses_to_key_updates_do_not_pile_up)
{
    struct cert i = new_identity("a");
    struct tls *t =
        new_tls(&(struct tls_config){.cert = i.certificate, .key = i.key});
    uint8_t records[5000], data[5000 + TLS_RECORD_BYTES];
    struct buffer out = {};
    struct peer p;

    peer_connect(&p, t);
    for (int turn = 0; turn < 20000 && tls_error(p.server) == nullptr; turn++) {
        int n;

        ck_assert_int_eq(SSL_key_update(p.ssl, SSL_KEY_UPDATE_REQUESTED), 1);
        ck_assert_int_eq(SSL_do_handshake(p.ssl), 1);
        n = BIO_read(SSL_get_wbio(p.ssl), records, sizeof(records));
        ck_assert_int_gt(n, 0);
        (void)tls_decrypt(p.server, records, (size_t)n, data);
    }
    tls_encrypt(p.server, nullptr, 0, &out);
    ck_assert_uint_lt(out.size, 100000);
    buffer_release(&out);
    peer_release(&p);
    tls_context_free(t);
    cert_release(&i);
}

TEST(peer_detects_the_end_of_the_session)
{
    struct cert i = new_identity("a");
    struct tls *t =
        new_tls(&(struct tls_config){.cert = i.certificate, .key = i.key});
    struct pair p;

    run_handshake(&p, t, t, "a");
    ck_assert(!tls_is_ended(p.server));
    tls_shutdown(p.client);
    carry(p.client, p.server);
    ck_assert(tls_is_ended(p.server));
    pair_release(&p);
    tls_context_free(t);
    cert_release(&i);
}

/*
 * Returns the result of tls_decrypt(). flip is XORed to the record's last byte.
 */
static ssize_t send_text(struct tls_session *from, struct tls_session *to,
                         uint8_t flip)
{
    static char data[2 * TLS_RECORD_BYTES];
    struct buffer records = {};
    ssize_t n;

    tls_encrypt(from, "text", 5, &records);
    records.data[records.size - 1] ^= flip;
    n = tls_decrypt(to, records.data, records.size, data);
    ck_assert(n < 0 || strcmp(data, "text") == 0);
    buffer_release(&records);
    return n;
}

/* The end-to-end tests have clients with other implementations. */
TEST(changed_record_is_rejected, .runs = 2)
{
    struct cert a = new_identity("a");
    struct tls *client = new_tls(&(struct tls_config){
        .max_version = _i == 0 ? TLS_VERSION_1_2 : TLS_VERSION_1_3,
        .cipher_suites = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    });
    struct tls *server;
    struct pair p;

    server = new_tls(&(struct tls_config){.cert = a.certificate, .key = a.key});
    run_handshake(&p, server, client, "a");
    ck_assert_int_eq(send_text(p.client, p.server, 0), 5);
    ck_assert_int_eq(send_text(p.server, p.client, 0), 5);
    ck_assert_int_eq(send_text(p.client, p.server, 1), -1);
    pair_release(&p);
    tls_context_free(client);
    tls_context_free(server);
    cert_release(&a);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
