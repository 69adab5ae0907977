/*
 * files.c - reads certificates, keys and revocation lists. OpenSSL parses each
 * PEM block on its own, so a block that it cannot read is an error, and is not
 * skipped. Blocks of other kinds are ignored.
 */
#include <errno.h>
#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "proto/tls/internal.h"
#include "proto/tls/pem.h"

void tls_part_release(struct tls_part *p)
{
    sk_X509_pop_free(p->certs, X509_free);
    sk_X509_CRL_pop_free(p->lists, X509_CRL_free);
    EVP_PKEY_free(p->key);
    *p = (struct tls_part){};
}

/* ---- one block ----------------------------------------------------------- */

/* Keys with a passphrase are an error; OpenSSL would ask on the terminal. */
static int no_passphrase(char *out, int size, int writes, void *context)
{
    (void)out;
    (void)size;
    (void)writes;
    (void)context;
    return -1;
}

/* A "TRUSTED CERTIFICATE" keeps its trust settings, so OpenSSL rejects a CA for
 * the uses that the file excludes. */
static bool add_certificate(struct tls_part *p, BIO *block)
{
    X509 *cert = PEM_read_bio_X509_AUX(block, nullptr, no_passphrase, nullptr);

    p->certs = p->certs != nullptr ? p->certs : sk_X509_new_null();
    if (cert == nullptr || sk_X509_push(p->certs, cert) <= 0) {
        X509_free(cert);
        return false;
    }
    return true;
}

static bool add_key(struct tls_part *p, BIO *block)
{
    p->key = PEM_read_bio_PrivateKey(block, nullptr, no_passphrase, nullptr);
    return p->key != nullptr;
}

/* list is given, and may be NULL, which is a failure. */
static bool add_list(struct tls_part *p, X509_CRL *list)
{
    p->lists = p->lists != nullptr ? p->lists : sk_X509_CRL_new_null();
    if (list == nullptr || sk_X509_CRL_push(p->lists, list) <= 0) {
        X509_CRL_free(list);
        return false;
    }
    /* Otherwise the first lookup would sort it, while another thread reads. */
    sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(list));
    return true;
}

static bool add_pem_list(struct tls_part *p, BIO *block)
{
    return add_list(
        p, PEM_read_bio_X509_CRL(block, nullptr, no_passphrase, nullptr));
}

/* ---- one file ------------------------------------------------------------ */

/* These functions add to p, and return NULL or an error that the caller frees.
 */

static char *add_blocks(struct tls_part *p, struct slice text,
                        const char *label,
                        bool (*add)(struct tls_part *p, BIO *block))
{
    struct pem_cursor c = {.rest = text};

    if (pem_is_binary(text)) {
        return mem_strdup(
            "expected PEM text, but found binary data such as DER or UTF-16");
    }
    while (pem_next(&c, label)) {
        BIO *block = BIO_new_mem_buf(c.block.data, (int)c.block.size);
        bool ok = block != nullptr && add(p, block);

        BIO_free(block);
        if (!ok) {
            return mem_printf("line %zu: the PEM block is indented, incomplete "
                              "or malformed (%s)",
                              c.line, tls_last_error());
        }
    }
    return nullptr;
}

static char *parse_certificates(struct tls_part *p, struct slice text)
{
    return pem_count(text, PEM_CERTIFICATE) == 0
               ? mem_strdup("no PEM certificate found")
               : add_blocks(p, text, PEM_CERTIFICATE, add_certificate);
}

static char *parse_key(struct tls_part *p, struct slice text)
{
    size_t n = pem_count(text, PEM_PRIVATE_KEY);
    char *error;

    if (n != 1 && n != PEM_BINARY) {
        return mem_strdup(n == 0 ? "no PEM private key found"
                                 : "the file has a second private key");
    }
    error = add_blocks(p, text, PEM_PRIVATE_KEY, add_key);
    if (error != nullptr &&
        memmem(text.data, text.size, "ENCRYPTED", 9) != nullptr) {
        free(error);
        return mem_strdup("the private key is encrypted; remove its "
                          "passphrase with 'openssl pkey'");
    }
    return error;
}

/* A file of CAs may also have their revocation lists. */
static char *parse_authorities(struct tls_part *p, struct slice text)
{
    char *error = parse_certificates(p, text);

    return error != nullptr ? error
                            : add_blocks(p, text, PEM_CRL, add_pem_list);
}

/* Revocation lists may be in DER, the only format that etcd reads. */
static char *parse_revocations(struct tls_part *p, struct slice text)
{
    const uint8_t *at = text.data, *end = at + text.size;

    if (!pem_is_binary(text)) {
        return pem_count(text, PEM_CRL) == 0
                   ? mem_strdup("no revocation list found")
                   : add_blocks(p, text, PEM_CRL, add_pem_list);
    }
    while (at < end) {
        if (!add_list(p, d2i_X509_CRL(nullptr, &at, end - at))) {
            return mem_strdup("expected revocation lists, either all in PEM "
                              "or all in DER");
        }
        while (at < end && *at <= ' ') {
            at++;
        }
    }
    return nullptr;
}

/* Append a file to b. Returns false and sets errno on failure. */
static bool read_file(const char *file, struct buffer *b)
{
    const size_t step = 1 << 16, bytes_max = 1 << 28;
    FILE *in = fopen(file, "re");
    int error;

    if (in == nullptr) {
        return false;
    }
    do {
        buffer_reserve(b, step);
        b->size += fread(b->data + b->size, 1, step, in);
        error = ferror(in) ? errno : b->size > bytes_max ? EFBIG : 0;
    } while (error == 0 && !feof(in));
    (void)fclose(in); /* it was only read */
    errno = error;
    return error == 0;
}

/* Adds the name of the file, which may be NULL, to why, which is given. */
static char *error_in(const char *file, char *why)
{
    char *error =
        why != nullptr
            ? mem_printf("%s: %s",
                         file != nullptr ? file : "in-memory PEM data", why)
            : nullptr;

    free(why);
    return error;
}

/*
 * Joins two errors, which are given, and may be NULL. One file may serve
 * several purposes, but its error is listed once.
 */
static char *join_errors(char *first, char *second)
{
    char *both;

    if (first == nullptr || second == nullptr) {
        return first != nullptr ? first : second;
    }
    both = strstr(first, second) != nullptr
               ? mem_strdup(first)
               : mem_printf("%s; %s", first, second);
    free(first);
    free(second);
    return both;
}

/* Parses text, or the file if text is NULL. Both may be NULL. */
static char *read_source(struct tls_part *p, const char *file, const char *text,
                         char *(*parse)(struct tls_part *p, struct slice text))
{
    struct buffer b = {};
    char *why = nullptr;

    ERR_clear_error();
    if (text != nullptr) {
        why = parse(p, slice_of_text(text));
    } else if (file != nullptr && !read_file(file, &b)) {
        why = mem_strdup(strerror(errno));
    } else if (file != nullptr) {
        why = parse(p, slice_of_buffer(&b));
        explicit_bzero(b.data, b.size);
    }
    buffer_release(&b);
    return error_in(file, why);
}

/* ---- all files ----------------------------------------------------------- */

bool tls_use_pair(SSL_CTX *ctx, const struct tls_part *pair)
{
    bool ok = pair->certs == nullptr ||
              SSL_CTX_use_certificate(ctx, sk_X509_value(pair->certs, 0)) == 1;

    for (int i = 1; ok && i < sk_X509_num(pair->certs); i++) {
        ok = SSL_CTX_add1_chain_cert(ctx, sk_X509_value(pair->certs, i)) == 1;
    }
    return ok && (pair->key == nullptr ||
                  SSL_CTX_use_PrivateKey(ctx, pair->key) == 1);
}

/* The certificate is tried out here, because OpenSSL rejects a weak one only
 * when a context gets it. cert and key are indexes into t->files. */
static char *read_pair(const struct tls *t, struct tls_part *p, int cert,
                       int key)
{
    char *error = read_source(p, t->files[cert], t->cert, parse_certificates);
    SSL_CTX *trial;

    error =
        join_errors(error, read_source(p, t->files[key], t->key, parse_key));
    if (error != nullptr || p->certs == nullptr) {
        return error;
    }
    if (p->key != nullptr &&
        X509_check_private_key(sk_X509_value(p->certs, 0), p->key) != 1) {
        return error_in(t->files[key], mem_strdup(tls_last_error()));
    }
    trial = SSL_CTX_new(TLS_method());
    if (trial == nullptr) {
        return tls_setup_error();
    }
    SSL_CTX_set_security_level(trial, TLS_SECURITY_LEVEL);
    if (!tls_use_pair(trial, p)) {
        error = error_in(t->files[cert], mem_strdup(tls_last_error()));
    }
    SSL_CTX_free(trial);
    return error;
}

/* Adds those lists of old to p that it lacks. */
static char *keep_lists(struct tls_part *p, const struct tls_part *old)
{
    for (int i = 0; i < sk_X509_CRL_num(old->lists); i++) {
        X509_CRL *list = sk_X509_CRL_value(old->lists, i);
        bool is_known = false;

        for (int k = 0; k < sk_X509_CRL_num(p->lists); k++) {
            is_known |=
                X509_CRL_match(list, sk_X509_CRL_value(p->lists, k)) == 0;
        }
        if (!is_known && (X509_CRL_up_ref(list) != 1 || !add_list(p, list))) {
            return tls_setup_error();
        }
    }
    return nullptr;
}

/* Moves new into *part unless there is an error, which is added to *errors. */
static void update(struct tls_part *part, struct tls_part *new, char *error,
                   char **errors)
{
    if (error == nullptr) {
        tls_part_release(part);
        *part = *new;
        *new = (struct tls_part){};
    }
    *errors = join_errors(*errors, error);
    tls_part_release(new);
}

char *tls_read_parts(const struct tls *t, struct tls_parts *parts)
{
    struct tls_part new = {};
    char *errors = nullptr, *error;

    if (tls_is_shut_down()) {
        return tls_setup_error();
    }
    error = read_pair(t, &new, CERT_FILE, KEY_FILE);
    update(&parts->pair, &new, error, &errors);
    if (t->files[CLIENT_CERT_FILE] != nullptr) {
        error = read_pair(t, &new, CLIENT_CERT_FILE, CLIENT_KEY_FILE);
        update(&parts->client_pair, &new, error, &errors);
    }
    error = read_source(&new, t->files[CA_FILE], t->ca, parse_authorities);
    update(&parts->authorities, &new, error, &errors);
    error = read_source(&new, t->files[CRL_FILE], nullptr, parse_revocations);
    /* The new lists may be those of a CA that is not in use yet. */
    if (error == nullptr && errors != nullptr) {
        error = keep_lists(&new, &parts->revocations);
    }
    update(&parts->revocations, &new, error, &errors);
    ERR_clear_error();
    return errors;
}
