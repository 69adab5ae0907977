/*
 * context.c - certificates, keys and rules, as OpenSSL's SSL_CTX; and their
 * replacement when files change. files.c reads the files.
 */
#include "proto/base/array.h"
#include "proto/base/text.h"
#include "proto/tls/internal.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "proto/base/bytes.h"

/* ---- certificates and keys ----------------------------------------------- */

int64_t tls_seconds_of(const ASN1_TIME *time)
{
    struct tm tm = {};

    return ASN1_TIME_to_tm(time, &tm) == 1 ? (int64_t)timegm(&tm) : 0;
}

struct tls_validity tls_validity_of(const X509 *cert)
{
    int64_t expires = tls_seconds_of(X509_get0_notAfter(cert));

    return (struct tls_validity){
        expires, expires - tls_seconds_of(X509_get0_notBefore(cert))};
}

/* Adds the CAs and the revocation lists of part. */
static bool use_trust(SSL_CTX *ctx, const struct tls_part *part)
{
    X509_STORE *store = SSL_CTX_get_cert_store(ctx);
    bool ok = true;

    for (int i = 0; ok && i < sk_X509_num(part->certs); i++) {
        ok = X509_STORE_add_cert(store, sk_X509_value(part->certs, i)) == 1;
    }
    for (int i = 0; ok && i < sk_X509_CRL_num(part->lists); i++) {
        ok = X509_STORE_add_crl(store, sk_X509_CRL_value(part->lists, i)) == 1;
    }
    return ok;
}

/*
 * A server prefers HTTP/1.1 in ALPN. HTTP/2 is for gRPC only, whose clients
 * offer nothing else. Clients that offer both, such as browsers and curl, want
 * the HTTP/1.1 routes.
 */
#define PROTOCOLS "\x08http/1.1\x02h2"

static int choose_protocol(SSL *ssl, const unsigned char **out,
                           unsigned char *size, const unsigned char *offered,
                           unsigned offered_size, void *context)
{
    const struct tls *t = context;
    const char *protocols =
        t->role == TLS_ROLE_PEER ? TLS_ALPN_PEER_PORT PROTOCOLS : PROTOCOLS;
    unsigned char *chosen;

    (void)ssl;
    if (SSL_select_next_proto(&chosen, size, (const unsigned char *)protocols,
                              (unsigned)strlen(protocols), offered,
                              offered_size) != OPENSSL_NPN_NEGOTIATED) {
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    }
    *out = chosen;
    return SSL_TLSEXT_ERR_OK;
}

/*
 * Only the key exchanges that etcd supports are enabled. OpenSSL's defaults
 * include finite-field groups, with which one ClientHello costs the server over
 * 100 ms (CVE-2002-20001). The first list that this OpenSSL accepts is used.
 */
static void set_groups(SSL_CTX *ctx)
{
    static const char *const lists[] = {
        "*X25519MLKEM768/*X25519:P-256/P-384:P-521", /* since OpenSSL 3.5 */
        "X25519:P-256:P-384:P-521",
        "P-256:P-384:P-521", /* in FIPS mode */
    };

    ERR_set_mark();
    for (size_t i = 0; i < ARRAY_LENGTH(lists); i++) {
        if (SSL_CTX_set1_groups_list(ctx, lists[i]) == 1) {
            break;
        }
    }
    ERR_pop_to_mark();
}

/*
 * OpenSSL searches all of a client's groups for each of its key shares, so a
 * long list of groups makes one step of the handshake take quadratic time.
 */
static int check_hello(SSL *ssl, int *alert, void *context)
{
    const size_t groups_max = 256;
    const unsigned char *groups;
    size_t size = 0; /* two bytes for the length, and two for each group */

    (void)context;
    (void)SSL_client_hello_get0_ext(ssl, TLSEXT_TYPE_supported_groups, &groups,
                                    &size);
    if (size > 2 + 2 * groups_max) {
        *alert = SSL_AD_ILLEGAL_PARAMETER;
        return SSL_CLIENT_HELLO_ERROR;
    }
    return SSL_CLIENT_HELLO_SUCCESS;
}

/*
 * No session is resumed: a resumed one would not check the certificate again,
 * which may have expired. Connections live long, so this costs little.
 */
static void set_options(SSL_CTX *ctx, const struct tls *t)
{
    SSL_CTX_set_options(ctx, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION |
                                 SSL_OP_NO_COMPRESSION |
                                 SSL_OP_CIPHER_SERVER_PREFERENCE);
#ifdef SSL_OP_NO_RX_CERTIFICATE_COMPRESSION
    /* tls_screen_certificates() cannot read a compressed message. */
    SSL_CTX_set_options(ctx, SSL_OP_NO_RX_CERTIFICATE_COMPRESSION);
#endif
    set_groups(ctx);
    SSL_CTX_set_client_hello_cb(ctx, check_hello, nullptr);
    /* Prefer the suites of TLS 1.3 in etcd's order, the fastest first. */
    SSL_CTX_set_ciphersuites(ctx,
                             "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                             "TLS_CHACHA20_POLY1305_SHA256");
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(ctx, 0);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_alpn_select_cb(ctx, choose_protocol, (void *)(uintptr_t)t);
}

static void set_check(SSL_CTX *ctx, const struct tls *t)
{
    if (t->check == TLS_CHECK_NONE) {
        SSL_CTX_set_verify(ctx, SSL_VERIFY_NONE, nullptr);
        return;
    }
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
                       nullptr);
    SSL_CTX_set_cert_verify_callback(
        ctx, t->check == TLS_CHECK_KEY ? tls_verify_cost : tls_verify,
        (void *)(uintptr_t)t); /* the cast is safe: the callback only reads t */
}

/* OpenSSL's name of a suite that etcd accepts; NULL: there is no such suite. */
static const char *translate_suite(const char *name)
{
    /*
     * Names that OpenSSL may not know: two short names of etcd, and weak
     * suites. If OpenSSL does not have such a suite, it skips it.
     */
    static const char *const others[][2] = {
        {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "ECDHE-RSA-CHACHA20-POLY1305"},
        {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
         "ECDHE-ECDSA-CHACHA20-POLY1305"},
        {"TLS_RSA_WITH_3DES_EDE_CBC_SHA", "DES-CBC3-SHA"},
        {"TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA", "ECDHE-RSA-DES-CBC3-SHA"},
        {"TLS_RSA_WITH_RC4_128_SHA", "RC4-SHA"},
        {"TLS_ECDHE_RSA_WITH_RC4_128_SHA", "ECDHE-RSA-RC4-SHA"},
        {"TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "ECDHE-ECDSA-RC4-SHA"},
    };
    const char *own = OPENSSL_cipher_name(name);

    for (size_t i = 0; i < ARRAY_LENGTH(others); i++) {
        if (strcmp(name, others[i][0]) == 0) {
            return others[i][1];
        }
    }
    return strcmp(own, "(NONE)") != 0 ? own : nullptr;
}

/* Translate "TLS_ECDHE_..., ..." into "ECDHE-...:...", or set *error. */
static char *translate_suites(const char *names, char **error)
{
    char *all = mem_strdup(names), *rest = all, *name;
    struct buffer b = {};

    while ((name = strsep(&rest, ", ")) != nullptr) {
        const char *own = translate_suite(name);

        if (*name == '\0') {
            continue;
        }
        if (own == nullptr) {
            *error = mem_printf("unknown cipher suite %s", name);
            buffer_release(&b);
            free(all);
            return nullptr;
        }
        buffer_append(&b, ":", b.size > 0);
        buffer_append(&b, own, strlen(own));
    }
    free(all);
    buffer_append(&b, "", 1);
    return (char *)b.data;
}

/* Filter the current list, so that restrictions in openssl.cnf still apply. */
static bool keep_forward_secret_suites(SSL_CTX *ctx)
{
    STACK_OF(SSL_CIPHER) *all = SSL_CTX_get_ciphers(ctx);
    struct buffer names = {};
    bool ok;

    for (int i = 0; i < sk_SSL_CIPHER_num(all); i++) {
        const SSL_CIPHER *suite = sk_SSL_CIPHER_value(all, i);
        int exchange = SSL_CIPHER_get_kx_nid(suite);

        if (exchange == NID_kx_ecdhe || exchange == NID_kx_dhe) {
            text_printf(&names, "%s:", SSL_CIPHER_get_name(suite));
        }
    }
    buffer_append(&names, "", 1);
    ok = SSL_CTX_set_cipher_list(ctx, (const char *)names.data) == 1;
    buffer_release(&names);
    return ok;
}

/* As in etcd, a list without a suite for TLS 1.2 leaves only TLS 1.3. */
static bool use_suites(SSL_CTX *ctx, const char *suites, char **error)
{
    if (suites == nullptr ? keep_forward_secret_suites(ctx)
                          : SSL_CTX_set_cipher_list(ctx, suites) == 1) {
        return true;
    }
    if (SSL_CTX_get_max_proto_version(ctx) != TLS1_2_VERSION) {
        SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION);
        return true;
    }
    *error =
        mem_printf("none of the cipher suites can be used with TLS 1.2: %s",
                   suites != nullptr ? suites : "see openssl.cnf");
    return false;
}

/*
 * OpenSSL knows only the paths of the distribution that has built it, which a
 * static program may not be running on. SSL_CERT_FILE and SSL_CERT_DIR override
 * these paths.
 */
static void use_system_authorities(SSL_CTX *ctx)
{
    static const char *const bundles[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Arch */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Red Hat */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* older Red Hat */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* Alpine */
    };

    (void)SSL_CTX_set_default_verify_paths(ctx);
    if (getenv("SSL_CERT_FILE") != nullptr ||
        getenv("SSL_CERT_DIR") != nullptr ||
        access(X509_get_default_cert_file(), F_OK) == 0) {
        return;
    }
    for (size_t i = 0; i < ARRAY_LENGTH(bundles); i++) {
        if (access(bundles[i], R_OK) == 0 &&
            SSL_CTX_load_verify_file(ctx, bundles[i]) == 1) {
            return;
        }
    }
}

/* Returns NULL with *error set on failure. */
static SSL_CTX *new_ctx(const struct tls *t, const struct tls_part *pair,
                        char **error)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());

    if (ctx == nullptr || t->bio == nullptr) {
        *error = tls_setup_error();
        SSL_CTX_free(ctx);
        return nullptr;
    }
    set_options(ctx, t);
    set_check(ctx, t);
    tls_set_chain_rules(ctx);
    SSL_CTX_set_min_proto_version(ctx, t->min_version);
    SSL_CTX_set_max_proto_version(ctx, t->max_version);
    if (!use_suites(ctx, t->cipher_suites, error)) {
        SSL_CTX_free(ctx);
        return nullptr;
    }
    if (!tls_use_pair(ctx, pair) || !use_trust(ctx, &t->parts.authorities) ||
        !use_trust(ctx, &t->parts.revocations)) {
        *error = tls_setup_error();
        SSL_CTX_free(ctx);
        return nullptr;
    }
    if (t->check == TLS_CHECK_CA && t->parts.authorities.certs == nullptr) {
        use_system_authorities(ctx);
    }
    return ctx;
}

static struct tls_certificates list_validities(const struct tls_part *part)
{
    struct tls_certificates c = {};

    for (int i = 0; i < sk_X509_num(part->certs); i++) {
        struct tls_validity v = tls_validity_of(sk_X509_value(part->certs, i));

        ARRAY_APPEND(c.list, c.n, v);
    }
    return c;
}

/* Returns the latest expiry of a CA that has issued the chain of pair, or of
 * any CA if none has. */
static int64_t usable_until(const struct tls_part *authorities,
                            const struct tls_part *pair)
{
    X509 *own = sk_X509_value(pair->certs, sk_X509_num(pair->certs) - 1);
    int64_t any_until = 0, issuer_until = 0;

    for (int i = 0; i < sk_X509_num(authorities->certs); i++) {
        X509 *ca = sk_X509_value(authorities->certs, i);
        int64_t expires = tls_validity_of(ca).expires;

        any_until = MAX(any_until, expires);
        if (own != nullptr && X509_check_issued(ca, own) == X509_V_OK) {
            issuer_until = MAX(issuer_until, expires);
        }
    }
    return issuer_until != 0 ? issuer_until : any_until;
}

static void record_expiry(const struct tls_parts *p, struct contents *c)
{
    struct tls_certificates *cas = &c->certificates[CA_FILE];

    c->certificates[CERT_FILE] = list_validities(&p->pair);
    c->certificates[CLIENT_CERT_FILE] = list_validities(&p->client_pair);
    *cas = list_validities(&p->authorities);
    cas->loaded = clock_wall_ms() / 1000;
    cas->usable_until = MIN(usable_until(&p->authorities, &p->pair),
                            usable_until(&p->authorities, &p->client_pair));
}

static void release_contents(struct contents *c)
{
    SSL_CTX_free(c->ctx);
    SSL_CTX_free(c->client_ctx);
    for (size_t i = 0; i < N_FILES; i++) {
        free(c->certificates[i].list);
    }
    *c = (struct contents){};
}

/* Builds *c from t->parts. On failure, returns false with *error set, and *c
 * stays empty. */
static bool build_contents(const struct tls *t, struct contents *c,
                           char **error)
{
    bool ok;

    ASSERT(c->ctx == nullptr);
    c->ctx = new_ctx(t, &t->parts.pair, error);
    ok = c->ctx != nullptr;
    if (ok && t->files[CLIENT_CERT_FILE] != nullptr) {
        c->client_ctx = new_ctx(t, &t->parts.client_pair, error);
        ok = c->client_ctx != nullptr;
    }
    if (ok) {
        record_expiry(&t->parts, c);
        if (t->files[CA_FILE] != nullptr) {
            c->digests = tls_digest_parts(&t->parts);
        }
    } else {
        release_contents(c);
    }
    ERR_clear_error();
    return ok;
}

/* ---- changed files ------------------------------------------------------- */

static void get_file_state(const char *file, struct file_state *s)
{
    struct stat st;

    /* Zero the padding too, because states are compared with memcmp(). For the
     * same reason, a state is never passed by value. */
    memset(s, 0, sizeof(*s));
    if (file != nullptr && stat(file, &st) == 0) {
        s->device = st.st_dev;
        s->inode = st.st_ino;
        s->size = st.st_size;
        s->modified = st.st_mtim;
        s->mode = st.st_mode;
        s->owner = st.st_uid;
        s->group = st.st_gid;
    }
}

/* The states are read before the files. So a change in between is noticed the
 * next time. */
static void get_file_states(const struct tls *t, struct file_state *states)
{
    for (size_t i = 0; i < N_FILES; i++) {
        get_file_state(t->files[i], &states[i]);
    }
}

static bool is_same_error(const char *a, const char *b)
{
    return a != nullptr && b != nullptr && strcmp(a, b) == 0;
}

static void report(const struct tls *t)
{
    if (t->on_reload != nullptr) {
        t->on_reload(t->context, t->error);
    }
}

/*
 * While a file cannot be used, the files are read every time, because one can
 * change twice within the resolution of its modification time.
 */
void tls_read_files(struct tls *t)
{
    struct file_state states[N_FILES];
    char *error, *build_error = nullptr;
    bool has_changed, is_known;

    get_file_states(t, states);
    has_changed = memcmp(states, t->file_states, sizeof(states)) != 0;
    if (!has_changed && t->error == nullptr) {
        return;
    }
    error = tls_read_parts(t, &t->parts);
    if (has_changed || !is_same_error(error, t->error)) {
        if (build_contents(t, &t->next, &build_error)) {
            memcpy(t->file_states, states, sizeof(states));
        } else {
            free(error);
            error = build_error;
        }
    }
    is_known = is_same_error(error, t->error);
    free(t->error);
    t->error = error;
    if (error != nullptr && !is_known) {
        report(t);
    }
}

/* Begin to use what tls_read_files() has loaded, if anything. */
static void use_next(struct tls *t)
{
    if (t->next.ctx != nullptr) {
        release_contents(&t->used);
        t->used = t->next;
        t->next = (struct contents){};
        t->is_new = true;
        if (t->error == nullptr) {
            report(t);
        }
    }
}

void tls_reload_changed_files(struct tls *t)
{
    if (!t->owner_reads) {
        tls_read_files(t);
        use_next(t);
    }
}

void tls_leave_reading_to_owner(struct tls *t)
{
    t->owner_reads = true;
}

/* ---- struct tls ---------------------------------------------------------- */

static char *copy(const char *text)
{
    return text != nullptr ? mem_strdup(text) : nullptr;
}

static int version_of(enum tls_version version, int standard)
{
    return version == TLS_VERSION_DEFAULT ? standard
           : version == TLS_VERSION_1_2   ? TLS1_2_VERSION
                                          : TLS1_3_VERSION;
}

struct tls *tls_context_new(const struct tls_config *config, char **error)
{
    struct tls *t = mem_alloc(1, sizeof(*t));

    t->check = config->check;
    t->files[CERT_FILE] = copy(config->cert_file);
    t->files[KEY_FILE] = copy(config->key_file);
    t->files[CA_FILE] = copy(config->ca_file);
    t->files[CRL_FILE] = copy(config->crl_file);
    t->files[CLIENT_CERT_FILE] = copy(config->client_cert_file);
    t->files[CLIENT_KEY_FILE] = copy(config->client_key_file);
    t->cert = copy(config->cert);
    t->key = copy(config->key);
    t->ca = copy(config->ca);
    t->any_host = config->any_host;
    t->only_servers = config->only_servers;
    t->role = config->role;
    t->names = copy(config->names);
    t->hosts = copy(config->hosts);
    t->unknown_ca_error = copy(config->unknown_ca_error);
    t->on_reload = config->on_reload;
    t->context = config->context;
    t->mutex = mem_alloc(1, sizeof(pthread_mutex_t));
    pthread_mutex_init(t->mutex, nullptr);
    t->bio = tls_new_bio_method();
    get_file_states(t, t->file_states);
    t->min_version = version_of(config->min_version, TLS1_2_VERSION);
    t->max_version = version_of(config->max_version, 0);
    if (config->cipher_suites != nullptr) {
        t->cipher_suites = translate_suites(config->cipher_suites, error);
    }
    if (config->cipher_suites == nullptr || t->cipher_suites != nullptr) {
        *error = tls_read_parts(t, &t->parts);
        t->is_new = *error == nullptr && build_contents(t, &t->used, error);
    }
    if (t->used.ctx == nullptr) {
        tls_context_free(t);
        return nullptr;
    }
    return t;
}

void tls_context_free(struct tls *t)
{
    if (t == nullptr) {
        return;
    }
    release_contents(&t->used);
    release_contents(&t->next);
    tls_part_release(&t->parts.pair);
    tls_part_release(&t->parts.client_pair);
    tls_part_release(&t->parts.authorities);
    tls_part_release(&t->parts.revocations);
    BIO_meth_free(t->bio);
    pthread_mutex_destroy(t->mutex);
    free(t->mutex);
    for (size_t i = 0; i < N_FILES; i++) {
        free(t->files[i]);
    }
    free(t->cert);
    free(t->ca);
    free(t->names);
    free(t->hosts);
    free(t->unknown_ca_error);
    mem_free_secret(t->key);
    free(t->error);
    free(t->reload_error);
    free(t->own_rejection);
    free(t->cipher_suites);
    free(t);
}

bool tls_refresh(struct tls *t)
{
    bool is_new;

    use_next(t);
    free(t->reload_error);
    t->reload_error = copy(t->error);
    is_new = t->is_new;
    t->is_new = false;
    if (is_new && t->role == TLS_ROLE_PEER && t->files[CA_FILE] != nullptr) {
        free(t->own_rejection);
        t->own_rejection = tls_check_own_certificates(t);
    }
    return is_new;
}

const char *tls_reload_error(const struct tls *t)
{
    return t != nullptr ? t->reload_error : nullptr;
}

const char *tls_own_rejection(const struct tls *t)
{
    return t->own_rejection;
}

struct tls_digests tls_digests(const struct tls *t)
{
    return t->used.digests;
}

/* ---- expiry ----------------------------------------------------------------
 */

/* Returns true if an earlier item of t->files names the same file as item i. */
static bool is_repeated(const struct tls *t, size_t i)
{
    for (size_t k = 0; k < i; k++) {
        if (t->files[k] != nullptr && t->used.certificates[k].n > 0 &&
            strcmp(t->files[k], t->files[i]) == 0) {
            return true;
        }
    }
    return false;
}

const struct tls_certificates *tls_next_file(const struct tls *t,
                                             size_t *cursor, const char **file)
{
    while (*cursor < N_FILES) {
        size_t i = (*cursor)++;

        if (t->files[i] != nullptr && t->used.certificates[i].n > 0 &&
            !is_repeated(t, i)) {
            *file = t->files[i];
            return &t->used.certificates[i];
        }
    }
    return nullptr;
}
