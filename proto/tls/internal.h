/*
 * internal.h - what the files of this folder share.
 */
#ifndef PAWL_TLSINTERNAL_H
#define PAWL_TLSINTERNAL_H

#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <sys/stat.h>

#include "proto/tls/tls.h"

/* Accept keys of 1024 bits and more, and no signatures with SHA-1. */
#define TLS_SECURITY_LEVEL 1

/* The metadata by which a change of a file is detected. */
struct file_state {
    dev_t device;
    ino_t inode;
    off_t size;
    struct timespec modified;
    /* A change of these can make the file unreadable. They are wide enough to
     * leave no padding, because states are compared with memcmp(). */
    uint64_t mode, owner, group;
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

/* The parsed contents of a file, or of a certificate's file and its key's. Each
 * field is NULL if there is none. */
struct tls_part {
    STACK_OF(X509) * certs;
    EVP_PKEY *key;
    STACK_OF(X509_CRL) * lists;
};

/* Each part is replaced on its own, so that a broken key pair does not keep a
 * dropped CA or a revoked certificate trusted. */
struct tls_parts {
    struct tls_part pair, client_pair, authorities, revocations;
};

/* What is built from the parts. */
struct contents {
    SSL_CTX *ctx;
    SSL_CTX *client_ctx; /* like ctx, but with CLIENT_CERT_FILE; or NULL */
    struct tls_certificates certificates[N_FILES];
    struct tls_digests digests;
};

struct tls {
    enum tls_check check;
    char *files[N_FILES];  /* NULL: none */
    char *cert, *key, *ca; /* PEM texts, instead of files */
    /* These and the next three fields are as in struct tls_config. */
    enum tls_role role;
    bool any_host, only_servers;
    char *names, *hosts;
    char *unknown_ca_error;
    int min_version, max_version; /* OpenSSL's constants; 0: no limit */
    char *cipher_suites;          /* with OpenSSL's names; NULL: all */
    void (*on_reload)(void *context, const char *error);
    void *context;
    tls_client_observer *observe; /* see tls_observe_clients() */
    void *observer;
    /* Connects OpenSSL to the buffers of a session, instead of to a socket. */
    BIO_METHOD *bio;
    /* Held while a session reads the files, or the field `used`. */
    pthread_mutex_t *mutex;
    /* New sessions use this; a session keeps the context that it began with. */
    struct contents used;
    bool is_new;      /* `used` was replaced since the last tls_refresh() */
    bool owner_reads; /* see tls_leave_reading_to_owner() */
    /* The owner's copy of `error`, which another thread may be writing. */
    char *reload_error;
    char *own_rejection; /* see tls_own_rejection() */

    /* tls_read_files() writes only the following fields. */
    struct tls_parts parts; /* the last usable version of each */
    /* What was read, but is not in use yet; next.ctx is NULL if nothing is. */
    struct contents next;
    /* The states of the files when they were last loaded. */
    struct file_state file_states[N_FILES];
    /* The last reported error; set while a file cannot be used. */
    char *error;
};

/* ---- tls.c --------------------------------------------------------------- */

/*
 * The host that was given to tls_connect(), or NULL for a server's session. The
 * session owns it.
 */
const char *tls_expected_host(const SSL *ssl);

/* ---- error.c ------------------------------------------------------------- */

/* The text of OpenSSL's last error, such as "no start line". */
const char *tls_last_error(void);
/* The same error as one of OpenSSL's codes. */
unsigned long tls_last_error_code(void);
/* Why OpenSSL could not create an object. The caller frees the result. */
char *tls_setup_error(void);
/* Has OpenSSL's exit handler run? It must not be used then. */
bool tls_is_shut_down(void);

/* ---- files.c ------------------------------------------------------------- */

/*
 * Reads the files and texts of t, and replaces each part that is usable.
 * Returns NULL if all are, or else all errors in one text, which the caller
 * frees.
 */
char *tls_read_parts(const struct tls *t, struct tls_parts *parts);
void tls_part_release(struct tls_part *p);
/* Gives ctx a chain and its key. Returns false if OpenSSL rejects them. */
bool tls_use_pair(SSL_CTX *ctx, const struct tls_part *pair);

/* ---- digest.c ------------------------------------------------------------ */

struct tls_digests tls_digest_parts(const struct tls_parts *parts);

/* ---- context.c ----------------------------------------------------------- */

struct tls_validity tls_validity_of(const X509 *cert);
/* Returns seconds since 1970, or 0 if the time is malformed. */
int64_t tls_seconds_of(const ASN1_TIME *time);
/* Call this before each new session. */
void tls_reload_changed_files(struct tls *t);

/* ---- verify.c ------------------------------------------------------------ */

/*
 * The common name of cert; if it has several, the last one, as in Go. Returns
 * NULL if there is none, or if it contains a zero byte.
 */
char *tls_common_name(X509 *cert);
/*
 * Set which chains and keys are accepted. Call this before loading
 * certificates.
 */
void tls_set_chain_rules(SSL_CTX *ctx);
/*
 * For a client: send host in the SNI extension, unless it is an IP address (RFC
 * 6066 §3). Returns false if OpenSSL fails.
 */
bool tls_send_server_name(SSL *ssl, const char *host);
/*
 * Returns the reason why a client's Certificate message is too expensive to
 * parse, or NULL. body follows the handshake header, and may be malformed.
 */
const char *tls_screen_certificates(struct slice body, bool is_tls_1_3);
/*
 * For SSL_CTX_set_cert_verify_callback(); context: the struct tls. The first
 * only rejects client certificates that are expensive to verify; the second
 * checks everything.
 */
int tls_verify_cost(X509_STORE_CTX *store, void *context);
int tls_verify(X509_STORE_CTX *store, void *context);
/*
 * Check an already verified chain against the current CAs and revocation lists.
 * Returns X509_V_OK, or the reason to reject it. is_client is the role of the
 * chain's owner.
 */
int tls_check_chain(const struct tls *t, STACK_OF(X509) * chain,
                    bool is_client);
/* Computes tls_own_rejection(). The caller frees the result. */
char *tls_check_own_certificates(const struct tls *t);
/* Errors that these functions return in addition to those of OpenSSL. */
#define TLS_ERROR_COMMON_NAME X509_V_ERR_APPLICATION_VERIFICATION
#define TLS_ERROR_LARGE_KEY X509_V_ERR_SUITE_B_INVALID_ALGORITHM
#define TLS_ERROR_RELATIVE_CRL X509_V_ERR_DIFFERENT_CRL_SCOPE
#define TLS_ERROR_NO_SERVER X509_V_ERR_SUITE_B_INVALID_VERSION

/* ---- tls.c --------------------------------------------------------------- */

/* OpenSSL's access to the buffers of a session, or NULL on failure. */
BIO_METHOD *tls_new_bio_method(void);
/* Returns a sentence that begins with subject, and explains a result of a
 * verification. The caller frees it. */
char *tls_describe_rejection(const char *subject, long verified);

/* The protocol that identifies a peer port, in ALPN's wire format. */
#define TLS_ALPN_PEER_PORT "\x09pawl-peer"

#endif
