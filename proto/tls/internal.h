/*
 * internal.h - what the files of this folder share.
 */
#ifndef PAWL_TLSINTERNAL_H
#define PAWL_TLSINTERNAL_H

#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>

#include "proto/tls/tls.h"

/* When it differs, the file has changed. */
struct stamp {
    dev_t device;
    ino_t inode;
    off_t size;
    struct timespec modified;
};

enum {
    CERT_FILE,
    KEY_FILE,
    CA_FILE,
    CRL_FILE,
    CLIENT_CERT_FILE,
    CLIENT_KEY_FILE,
    N_FILES
};

struct tls {
    enum tls_check check;
    char *files[N_FILES];  /* NULL: none */
    char *cert, *key, *ca; /* instead of these */
    bool any_host, only_servers;
    char *names, *hosts;
    char *unknown_ca_error;
    int min_version, max_version; /* OpenSSL's; 0: any */
    char *cipher_suites;          /* with OpenSSL's names; NULL: all */
    void (*on_reload)(void *context, const char *error);
    void *context;
    SSL_CTX *ctx;        /* sessions keep the one that they began with */
    SSL_CTX *client_ctx; /* the same, with CLIENT_CERT_FILE; or NULL */
    BIO_METHOD *bio;
    struct stamp stamps[N_FILES]; /* of what is in ctx */
    int64_t expires[N_FILES];     /* the same; 0: no certificate */
    char *error; /* that was reported last: the files are not in use */
    bool is_new; /* ctx, since the last tls_refresh() */
};

/* ---- context.c ----------------------------------------------------------- */

/* Before a new session. */
void tls_reload_changed_files(struct tls *t);
/* What OpenSSL reports last: "no start line". */
const char *tls_last_error(void);
bool tls_is_ip_address(const char *host);

/* ---- verify.c ------------------------------------------------------------ */

/* NULL if there is none, or one with a zero byte. The last one counts, as in
 * Go. */
char *tls_common_name(X509 *cert);
/* Which chains and keys are accepted; before certificates are loaded. */
void tls_set_chain_rules(SSL_CTX *ctx);
/* For a client: the server's certificate must have this name or address. */
void tls_expect_host(SSL *ssl, const char *host);
/* For SSL_CTX_set_cert_verify_callback(); context: the struct tls. */
int tls_verify(X509_STORE_CTX *store, void *context);
/* For a chain that was verified, maybe with earlier contents of the files:
 * X509_V_OK, or why the present ones reject it. */
int tls_check_chain(const struct tls *t, STACK_OF(X509) * chain);
/* Results of these, beside those of OpenSSL. */
#define TLS_ERROR_COMMON_NAME X509_V_ERR_APPLICATION_VERIFICATION
#define TLS_ERROR_NO_SERVER X509_V_ERR_CERT_REJECTED

/* ---- tls.c --------------------------------------------------------------- */

/* OpenSSL's access to the buffers of a session. */
BIO_METHOD *tls_new_bio_method(void);

#endif
