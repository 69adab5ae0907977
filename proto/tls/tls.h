/*
 * tls.h - TLS 1.2 and 1.3, for servers and clients. Only this folder uses
 * OpenSSL's libssl.
 *
 *     tls_context_new()          certificates and rules; for many connections
 *     tls_accept(), _connect()   one connection
 *     tls_decrypt()              what was read from the socket
 *     tls_encrypt()              what is to be written to the socket
 *
 * This module does no I/O. So the owner decides when the socket is read and
 * written, and the records of a large response are written together. Neither
 * side must wait until the other direction of the connection makes progress.
 *
 * Each struct belongs to one thread, but any thread may call tls_connect().
 */
#ifndef PAWL_TLS_H
#define PAWL_TLS_H

#include <sys/types.h>

#include "proto/base/base.h"

struct tls;         /* opaque */
struct tls_session; /* opaque */

/* How the other side's certificate is verified. */
enum tls_check {
    TLS_CHECK_NONE, /* a server requests none; a client accepts any */
    /*
     * A CA of ca_file must have signed it. A client also checks that it is for
     * the name that the client connects to.
     */
    TLS_CHECK_CA,
    /*
     * Any certificate is accepted, but there must be one. The owner then
     * compares tls_peer_key() with the keys that it knows.
     */
    TLS_CHECK_KEY,
};

enum tls_version { TLS_VERSION_DEFAULT, TLS_VERSION_1_2, TLS_VERSION_1_3 };

/*
 * Using a member's peer port as a client endpoint is a common mistake, which
 * would look like a certificate problem. So a client offers an additional ALPN
 * protocol that only a peer port selects. This affects only the error message:
 * it is not an access check.
 */
enum tls_role {
    TLS_ROLE_OTHER,
    TLS_ROLE_CLIENT, /* fails with TLS_PEER_PORT_ERROR at a peer port */
    TLS_ROLE_PEER,   /* accepts connections on a peer port */
};

/* A peer port also sends this text to a plaintext client. */
#define TLS_PEER_PORT_ERROR                                                    \
    "this is a peer port; connect to the client port (2379 by default)"

/*
 * All strings are copied. Files and texts are in PEM format. The files are read
 * again when they have changed; new connections use their new contents. If a
 * key pair, the CAs or the revocation lists cannot be used, their old version
 * stays in use, and the other changes take effect.
 */
struct tls_config {
    enum tls_check check;
    enum tls_role role;
    /* A certificate, followed by the certificates of its CAs, if any. */
    const char *cert_file;
    const char *key_file; /* its private key */
    /* The CAs to trust, which need not be roots; NULL: the system's CAs. */
    const char *ca_file;
    const char *cert, *key; /* PEM strings, instead of cert_file and key_file */
    const char *ca;         /* a PEM string, instead of ca_file */
    /*
     * The certificate and key for tls_connect(); NULL: cert_file and key_file.
     */
    const char *client_cert_file, *client_key_file;
    /* For connections among servers, with TLS_CHECK_CA: the certificate of a
     * client must be valid for a server, too. */
    bool only_servers;
    /* Revocation lists, in PEM or DER format, for TLS_CHECK_CA. NULL: none. */
    const char *crl_file;
    bool any_host; /* a client accepts a certificate for another name */
    /*
     * The error of a session in which one side does not know the CA of the
     * other. NULL: a generic message about certificates.
     */
    const char *unknown_ca_error;
    /* Common names, and host names or IP addresses, separated by commas: the
     * other side's certificate must have one of each. NULL: any. For
     * TLS_CHECK_CA. */
    const char *names, *hosts;
    enum tls_version min_version, max_version; /* default: 1.2, 1.3 */
    /*
     * The cipher suites of TLS 1.2, by their standard names, separated by
     * commas; as in etcd, those of 1.3 cannot be chosen. NULL: those of
     * OpenSSL.
     */
    const char *cipher_suites;
    /*
     * Called when changed files were loaded, or with error set if they cannot
     * be used. The same error is reported once. May be NULL.
     */
    void (*on_reload)(void *context, const char *error);
    void *context;
};

/*
 * Keep OpenSSL usable by threads and exit handlers while the process exits.
 * This has no effect if OpenSSL was used already.
 */
void tls_disable_exit_handler(void);

/* Returns NULL if a file cannot be used; the caller then frees *error. */
struct tls *tls_context_new(const struct tls_config *config, char **error);
/* Free its sessions first. NULL is fine. */
void tls_context_free(struct tls *t);
/*
 * By default each new session reads the files if they have changed, and so may
 * wait for their file system. After this call only tls_read_files() reads them.
 */
void tls_leave_reading_to_owner(struct tls *t);
/*
 * Read the files if they have changed; an error goes to on_reload(). Another
 * thread may call this, while the owner uses t. tls_refresh() must follow each
 * call, and must not overlap with it.
 */
void tls_read_files(struct tls *t);
/*
 * Begin to use what tls_read_files() has read. Returns true if the contents in
 * use have changed since the last call, or if this is the first call.
 */
bool tls_refresh(struct tls *t);
/*
 * Returns why the files could not be loaded, as of the last tls_refresh(), or
 * NULL if they could. t may be NULL. The string is valid until the next
 * tls_refresh().
 */
const char *tls_reload_error(const struct tls *t);
/* Would a client accept this side's certificate at that URL? Also true if the
 * URL has no host, or if the certificate is not from a file. */
bool tls_is_for_url(const struct tls *t, const char *url);

/*
 * For TLS_ROLE_PEER: returns why a member with the same files would reject this
 * side's certificate, whatever the date, or NULL. The string is valid until the
 * next tls_refresh().
 */
const char *tls_own_rejection(const struct tls *t);

/* Hashes of the trusted CAs and of the revoked certificates, which do not
 * depend on the order or the form of the files. Both are 0 without ca_file. */
struct tls_digests {
    uint64_t authorities, revocations;
};
struct tls_digests tls_digests(const struct tls *t);

/* The validity period of a certificate. */
struct tls_validity {
    int64_t expires;    /* notAfter, in seconds since 1970 */
    int64_t lifetime_s; /* the time from notBefore to notAfter */
};

/* The certificates in one file. */
struct tls_certificates {
    struct tls_validity *list;
    size_t n;
    /*
     * Until this time, in seconds since 1970, the file is usable even if some
     * of its certificates have expired. It is 0 except for a file of CAs.
     */
    int64_t usable_until;
    int64_t loaded; /* when a file of CAs was read, in seconds since 1970 */
};

/*
 * Iterates over the files with certificates in use; *cursor begins at 0.
 * Returns NULL at the end. The results are valid until the next tls_refresh().
 */
const struct tls_certificates *tls_next_file(const struct tls *t,
                                             size_t *cursor, const char **file);

/*
 * From now on, each handshake with a verified client calls observe(), unless it
 * is NULL. name is the common name, or empty, and is borrowed for the call.
 */
typedef void tls_client_observer(void *context, const char *name,
                                 struct tls_validity validity);
void tls_observe_clients(struct tls *t, tls_client_observer *observe,
                         void *context);

struct tls_session *tls_accept(struct tls *t);
/* host: a name or an IP address, which the server's certificate must contain.
 * Borrowed for the call. The session may have failed already: tls_error(). */
struct tls_session *tls_connect(struct tls *t, const char *host);
void tls_session_free(struct tls_session *s); /* NULL is fine */

/*
 * Replace OpenSSL's allocator in the whole process, so a library must not call
 * this. Returns false if OpenSSL was used already.
 */
bool tls_count_memory(void);
/* The session's memory. It includes OpenSSL's after tls_count_memory(). */
size_t tls_session_bytes(const struct tls_session *s);

/*
 * Decrypt the next size bytes from the socket into data, which has space for
 * size + TLS_RECORD_BYTES. Returns the number of decrypted bytes; 0 if the next
 * record is incomplete or has no data. Returns -1 on failure, see tls_error();
 * there may then be output, an alert for the other side.
 */
#define TLS_RECORD_BYTES ((size_t)32 << 10)
ssize_t tls_decrypt(struct tls_session *s, const void *received, size_t size,
                    void *data);
/*
 * Appends to out what must be written to the socket: any pending handshake
 * messages, and the encrypted data. size is 0 until the handshake is complete.
 */
void tls_encrypt(struct tls_session *s, const void *data, size_t size,
                 struct buffer *out);
/*
 * Returns true if TLS has output of its own to send, such as handshake
 * messages.
 */
bool tls_has_output(const struct tls_session *s);
/*
 * Queue the close_notify alert. Without it the other side cannot detect whether
 * an attacker has truncated the data.
 */
void tls_shutdown(struct tls_session *s);

/*
 * Call this after tls_refresh() has returned true. Returns false if the
 * certificate of the other side is revoked now, or its CA is no longer trusted;
 * the session has failed. It checks no signatures, so it is fast enough for all
 * connections together.
 */
bool tls_check_again(struct tls_session *s);

/* Was anything received? */
bool tls_has_begun(const struct tls_session *s);
/* Is the handshake complete? */
bool tls_is_open(const struct tls_session *s);
/* The other side sends nothing more. */
bool tls_is_ended(const struct tls_session *s);
/*
 * Why the session failed, such as "the certificate has expired", or NULL if it
 * has not. Valid as long as the session.
 */
const char *tls_error(const struct tls_session *s);
/* Has the session failed with tls_config.unknown_ca_error? s may be NULL. */
bool tls_has_unknown_ca(const struct tls_session *s);
/*
 * Has this side rejected the other's certificate, or has the other side sent a
 * fatal alert, as it does to reject one? s may be NULL.
 */
bool tls_is_rejected(const struct tls_session *s);

/* ---- the other side, after the handshake --------------------------------- */

/*
 * Get the SHA-256 of the other side's public key (SubjectPublicKeyInfo).
 * Returns false if that side sent no certificate.
 */
bool tls_peer_key(const struct tls_session *s, uint8_t hash[32]);
/* The common name of the client's certificate, if it was checked with
 * TLS_CHECK_CA; or NULL. Valid as long as the session. */
const char *tls_peer_name(const struct tls_session *s);

#endif
