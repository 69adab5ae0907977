/*
 * tls.c - sessions: OpenSSL between two buffers, what was received and what is
 * to be sent. Certificates: files.c, context.c, verify.c.
 */
#include "proto/tls/tls.h"

#include <limits.h>
#include <malloc.h>
#include <openssl/err.h>
#include <stdlib.h>
#include <string.h>

#include "proto/tls/internal.h"

/*
 * The limit on pending output. Only a peer that requests new keys without
 * reading the responses exceeds it.
 */
#define UNREAD_BYTES_MAX ((size_t)64 << 10)
/* The limit on a client's certificates together. */
#define CHAIN_BYTES_MAX (32L << 10)

/* A session passes through these states in order. An error or a close_notify
 * leaves the state as it is. */
enum session_state {
    SESSION_NEW,       /* nothing was received yet */
    SESSION_HANDSHAKE, /* the first byte was received */
    SESSION_OPEN,      /* the handshake is complete */
};

struct tls_session {
    SSL *ssl; /* may be NULL if error is set */
    const struct tls *owner;
    char *host; /* see tls_expected_host() */
    /*
     * Bytes from the socket that OpenSSL has yet to read; set during
     * tls_decrypt().
     */
    struct slice in;
    struct buffer out; /* bytes to be written to the socket */
    enum session_state state;
    bool is_ended; /* the other side has sent close_notify */
    /* The handshake failed because one side does not know the other's CA. */
    bool has_unknown_ca;
    bool is_rejected; /* see tls_is_rejected() */
    /* The common name in the other side's certificate, or NULL. */
    char *peer_name;
    char *error;
    /*
     * What OpenSSL has allocated in calls for this session. It may be negative,
     * because such a call may also free memory that sessions share.
     */
    int64_t bytes;
};

/* ---- OpenSSL's memory ---------------------------------------------------- */

/*
 * The bytes that OpenSSL has allocated on this thread, minus those that it has
 * freed. Its allocator gets no context, so a session counts the difference
 * that each of its calls makes.
 */
static thread_local int64_t allocated;

/* What OpenSSL allocates or frees between these two calls counts for s. */
static void begin_counting(struct tls_session *s)
{
    s->bytes -= allocated;
}

static void end_counting(struct tls_session *s)
{
    s->bytes += allocated;
}

static int64_t block_bytes(void *block)
{
    /* glibc keeps the size in front of the block. */
    return block != nullptr
               ? (int64_t)(malloc_usable_size(block) + sizeof(size_t))
               : 0;
}

static void *counted_realloc(void *block, size_t size, const char *file,
                             int line)
{
    (void)file;
    (void)line;
    allocated -= block_bytes(block);
    if (size == 0) {
        free(block);
        return nullptr;
    }
    block = mem_realloc(block, size, 1);
    allocated += block_bytes(block);
    return block;
}

static void *counted_malloc(size_t size, const char *file, int line)
{
    return counted_realloc(nullptr, size, file, line);
}

static void counted_free(void *block, const char *file, int line)
{
    (void)counted_realloc(block, 0, file, line);
}

bool tls_count_memory(void)
{
    return CRYPTO_set_mem_functions(counted_malloc, counted_realloc,
                                    counted_free) == 1;
}

size_t tls_session_bytes(const struct tls_session *s)
{
    return sizeof(*s) + s->out.capacity + (size_t)MAX(s->bytes, 0);
}

/* ---- OpenSSL's input and output ------------------------------------------ */

static int take_output(BIO *bio, const char *data, int size)
{
    struct tls_session *s = BIO_get_data(bio);

    buffer_append(&s->out, data, (size_t)size);
    return size;
}

static int give_input(BIO *bio, char *data, int size)
{
    struct tls_session *s = BIO_get_data(bio);
    size_t n = s->in.size < (size_t)size ? s->in.size : (size_t)size;

    BIO_clear_retry_flags(bio);
    if (n == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    memcpy(data, s->in.data, n);
    s->in.data += n;
    s->in.size -= n;
    return (int)n;
}

static long control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

BIO_METHOD *tls_new_bio_method(void)
{
    /* The type has no index, because a process has only 127 of them. */
    BIO_METHOD *m = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "session");

    if (m != nullptr) {
        BIO_meth_set_write(m, take_output);
        BIO_meth_set_read(m, give_input);
        BIO_meth_set_ctrl(m, control);
    }
    return m;
}

/* ---- OpenSSL's lifetime -------------------------------------------------- */

void tls_disable_exit_handler(void)
{
    /* After a failure, tls_context_new() fails too. */
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
}

/* ---- sessions ------------------------------------------------------------ */

/*
 * OpenSSL refuses to renegotiate, but answers each attempt and continues. No
 * client needs that, so the session ends.
 */
static void on_alert(const SSL *ssl, int what, int alert)
{
    struct tls_session *s = SSL_get_app_data(ssl);

    if (what == SSL_CB_WRITE_ALERT &&
        (alert & 0xff) == SSL_AD_NO_RENEGOTIATION && s->error == nullptr) {
        s->error = mem_strdup("the peer attempted TLS renegotiation");
    }
}

/* If OpenSSL cannot create the session, the result has its error set. */
static struct tls_session *new_session(struct tls *t, bool is_client)
{
    struct tls_session *s = mem_alloc(1, sizeof(*s));
    BIO *bio;

    s->owner = t;
    if (tls_is_shut_down()) {
        s->error = tls_setup_error();
        return s;
    }
    pthread_mutex_lock(t->mutex);
    tls_reload_changed_files(t);
    begin_counting(s);
    s->ssl =
        SSL_new(is_client && t->used.client_ctx != nullptr ? t->used.client_ctx
                                                           : t->used.ctx);
    pthread_mutex_unlock(t->mutex);
    bio = BIO_new(t->bio);
    if (s->ssl == nullptr || bio == nullptr ||
        SSL_set_app_data(s->ssl, s) != 1) {
        s->error = tls_setup_error();
        BIO_free(bio);
    } else {
        BIO_set_data(bio, s);
        BIO_set_init(bio, 1);
        SSL_set_bio(s->ssl, bio, bio);
        SSL_set_info_callback(s->ssl, on_alert);
    }
    end_counting(s);
    return s;
}

/*
 * This is OpenSSL's only callback between receiving a client's certificates and
 * parsing them. It cannot return an error, so it erases a rejected message,
 * which makes the handshake fail immediately.
 */
static void on_message(int is_sent, int version, int type, const void *data,
                       size_t size, SSL *ssl, void *context)
{
    struct tls_session *s = SSL_get_app_data(ssl);
    uint8_t *message = (uint8_t *)(uintptr_t)data;
    const char *reason;

    (void)context;
    if (is_sent || type != SSL3_RT_HANDSHAKE || size < SSL3_HM_HEADER_LENGTH ||
        message[0] != SSL3_MT_CERTIFICATE) {
        return;
    }
    message += SSL3_HM_HEADER_LENGTH;
    size -= SSL3_HM_HEADER_LENGTH;
    reason = tls_screen_certificates((struct slice){message, size},
                                     version == TLS1_3_VERSION);
    if (reason != nullptr) {
        memset(message, 0, size);
        free(s->error);
        s->error = mem_strdup(reason);
    }
}

void tls_observe_clients(struct tls *t, tls_client_observer *observe,
                         void *context)
{
    t->observe = observe;
    t->observer = context;
}

struct tls_session *tls_accept(struct tls *t)
{
    struct tls_session *s = new_session(t, false);

    ASSERT(s->error == nullptr); /* only a server accepts, and it may abort */
    SSL_set_accept_state(s->ssl);
    SSL_set_max_cert_list(s->ssl, CHAIN_BYTES_MAX);
    SSL_set_msg_callback(s->ssl, on_message);
    return s;
}

/* A plain explanation of the most frequent errors, or NULL. */
static const char *explain(int reason, bool is_server)
{
    switch (reason) {
    case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
        return "the client did not send a certificate";
    case SSL_R_CALLBACK_FAILED:
        return is_server ? "the client offers too many key exchanges" : nullptr;
    case SSL_R_WRONG_VERSION_NUMBER:
        return is_server ? nullptr : "the server does not use TLS on this port";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION:
        return "the client and server have no TLS version in common";
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
        return "the server requires a client certificate";
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
        return is_server ? "the client does not trust the CA that signed the "
                           "server certificate"
                         : "the server does not trust the CA that signed the "
                           "client certificate";
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
        return "the peer rejected our certificate as expired";
    case SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED:
        return "the peer rejected our certificate as revoked";
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
        return "the peer rejected our certificate";
    default:
        return nullptr;
    }
}

static bool is_unknown_ca(long verified)
{
    return verified == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
           verified == X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE ||
           verified == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN ||
           verified == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT;
}

/* Why the other side's certificate was not accepted. */
static const char *explain_certificate(long verified)
{
    if (is_unknown_ca(verified)) {
        return "is signed by an unknown CA";
    }
    switch (verified) {
    case X509_V_ERR_HOSTNAME_MISMATCH:
        return "is not valid for this host name or address";
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return "has expired";
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return "is not valid yet";
    case X509_V_ERR_CERT_REVOKED:
        return "has been revoked";
    case X509_V_ERR_CERT_REJECTED:
        return "is signed by a CA whose trust settings exclude this use";
    case TLS_ERROR_COMMON_NAME:
        return "has a common name that is not allowed";
    case TLS_ERROR_LARGE_KEY:
        return "has a key of more than 8192 bits, or an RSA exponent of more "
               "than 31 bits";
    case TLS_ERROR_RELATIVE_CRL:
        return "has a CRL distribution point with a relative name";
    case TLS_ERROR_NO_SERVER:
        return "is only valid for clients: a member requires serverAuth, or a "
               "name in --peer-cert-allowed-cn";
    case X509_V_ERR_INVALID_PURPOSE:
        return "has the wrong extended key usage: clients require clientAuth, "
               "and servers require serverAuth";
    default:
        return nullptr;
    }
}

char *tls_describe_rejection(const char *subject, long verified)
{
    const char *why = explain_certificate(verified);

    return why != nullptr ? mem_printf("%s %s", subject, why)
                          : mem_printf("%s was rejected: %s", subject,
                                       X509_verify_cert_error_string(verified));
}

static char *describe_certificate(const struct tls_session *s, long verified)
{
    return tls_describe_rejection(SSL_is_server(s->ssl)
                                      ? "the client certificate"
                                      : "the server certificate",
                                  verified);
}

/* The reason of a failed handshake or of an alert. */
static char *describe_error(struct tls_session *s)
{
    long verified = SSL_get_verify_result(s->ssl);
    int reason = ERR_GET_REASON(tls_last_error_code());
    const char *text = explain(reason, SSL_is_server(s->ssl));

    /* The reasons above this offset are the alerts of the other side. */
    s->is_rejected = reason == SSL_R_CERTIFICATE_VERIFY_FAILED ||
                     reason > SSL_AD_REASON_OFFSET;
    if (s->owner->unknown_ca_error != nullptr &&
        (reason == SSL_R_TLSV1_ALERT_UNKNOWN_CA ||
         (reason == SSL_R_CERTIFICATE_VERIFY_FAILED &&
          is_unknown_ca(verified)))) {
        s->has_unknown_ca = true;
        return mem_strdup(s->owner->unknown_ca_error);
    }
    if (text == nullptr && verified != X509_V_OK && s->state != SESSION_OPEN) {
        return describe_certificate(s, verified);
    }
    return text != nullptr ? mem_strdup(text)
                           : mem_printf("TLS: %s", tls_last_error());
}

/*
 * Clear OpenSSL's error queue before each call whose result is checked. The
 * queue is nearly always empty, and checking that costs much less than clearing
 * it.
 */
static void clear_errors(void)
{
    if (ERR_peek_error() != 0) {
        ERR_clear_error();
    }
}

/*
 * Handle a result n <= 0 of OpenSSL. Returns false if the session has failed.
 */
static bool check_result(struct tls_session *s, int n)
{
    if (s->error != nullptr) { /* keep the first error, which is the clearest */
        return false;
    }
    switch (SSL_get_error(s->ssl, n)) {
    case SSL_ERROR_WANT_READ:
        return true;
    case SSL_ERROR_ZERO_RETURN:
        s->is_ended = true;
        return true;
    default:
        s->error = describe_error(s);
        return false;
    }
}

/* The server selects the protocol before it sends its certificate. */
static bool is_client_at_peer_port(const struct tls_session *s)
{
    const char *name = &TLS_ALPN_PEER_PORT[1];
    const unsigned char *selected;
    unsigned size;

    SSL_get0_alpn_selected(s->ssl, &selected, &size);
    return !SSL_is_server(s->ssl) && size == strlen(name) &&
           memcmp(selected, name, size) == 0;
}

static bool continue_handshake(struct tls_session *s)
{
    X509 *cert;
    int n;

    if (tls_is_shut_down()) {
        s->error = tls_setup_error();
        return false;
    }
    clear_errors();
    begin_counting(s);
    n = SSL_do_handshake(s->ssl);
    end_counting(s);
    if (is_client_at_peer_port(s)) {
        free(s->error);
        s->error = mem_strdup(TLS_PEER_PORT_ERROR);
        return false;
    }
    if (n != 1 || s->error != nullptr) {
        return check_result(s, n);
    }
    cert = SSL_get0_peer_certificate(s->ssl);
    s->state = SESSION_OPEN;
    if (SSL_is_server(s->ssl) && cert != nullptr &&
        s->owner->check == TLS_CHECK_CA) {
        s->peer_name = tls_common_name(cert);
        if (s->owner->observe != nullptr) {
            s->owner->observe(s->owner->observer,
                              s->peer_name != nullptr ? s->peer_name : "",
                              tls_validity_of(cert));
        }
    }
    return true;
}

struct tls_session *tls_connect(struct tls *t, const char *host)
{
    struct tls_session *s = new_session(t, true);
    const char *protocols =
        t->role == TLS_ROLE_CLIENT ? "\x02h2" TLS_ALPN_PEER_PORT : "\x02h2";

    if (s->error != nullptr) {
        return s;
    }
    s->host = mem_strdup(host);
    SSL_set_connect_state(s->ssl);
    if (SSL_set_alpn_protos(s->ssl, (const unsigned char *)protocols,
                            (unsigned)strlen(protocols)) != 0 ||
        (!t->any_host && !tls_send_server_name(s->ssl, host))) {
        s->error = tls_setup_error();
        return s;
    }
    (void)continue_handshake(s); /* the client sends the first message */
    return s;
}

const char *tls_expected_host(const SSL *ssl)
{
    const struct tls_session *s = SSL_get_app_data(ssl);

    return s->host;
}

void tls_session_free(struct tls_session *s)
{
    if (s == nullptr) {
        return;
    }
    SSL_free(s->ssl);
    clear_errors(); /* they would confuse other users of OpenSSL */
    buffer_release(&s->out);
    free(s->host);
    free(s->peer_name);
    free(s->error);
    free(s);
}

/* A plaintext client gets a response that it can read. */
static void reject_plaintext(struct tls_session *s)
{
    const char *hint = s->owner->role == TLS_ROLE_PEER
                           ? TLS_PEER_PORT_ERROR
                           : "this port requires TLS; connect with https://";
    char *response = mem_printf("HTTP/1.1 400 Bad Request\r\n"
                                "Content-Type: text/plain\r\n"
                                "Content-Length: %zu\r\n"
                                "Connection: close\r\n"
                                "\r\n"
                                "%s\n",
                                strlen(hint) + 1, hint);

    s->error = mem_printf("the client does not use TLS: %s", hint);
    buffer_append(&s->out, response, strlen(response));
    free(response);
}

static bool check_first_byte(struct tls_session *s, const uint8_t *received)
{
    ASSERT(s->state == SESSION_NEW);
    s->state = SESSION_HANDSHAKE;
    if (received[0] == SSL3_RT_HANDSHAKE || !SSL_is_server(s->ssl)) {
        return true;
    }
    reject_plaintext(s);
    return false;
}

ssize_t tls_decrypt(struct tls_session *s, const void *received, size_t size,
                    void *data)
{
    size_t n_data = 0;
    int n;

    ASSERT(size < INT_MAX / 2);
    if (s->error != nullptr || (s->state == SESSION_NEW && size > 0 &&
                                !check_first_byte(s, received))) {
        return -1;
    }
    if (s->state == SESSION_OPEN && s->out.size > UNREAD_BYTES_MAX) {
        s->error = mem_strdup("the peer is not reading the responses to its "
                              "TLS key update requests");
        return -1;
    }
    s->in = (struct slice){received, size};
    if (s->state != SESSION_OPEN && !continue_handshake(s)) {
        return -1;
    }
    /*
     * Do not call SSL_read() only to learn that it needs more input: that costs
     * as much as decrypting a short record.
     */
    while (s->state == SESSION_OPEN &&
           (s->in.size > 0 || SSL_pending(s->ssl) > 0)) {
        clear_errors();
        begin_counting(s);
        n = SSL_read(s->ssl, (char *)data + n_data,
                     (int)(size + TLS_RECORD_BYTES - n_data));
        end_counting(s);
        if (n <= 0) {
            return check_result(s, n) ? (ssize_t)n_data : -1;
        }
        n_data += (size_t)n;
    }
    return (ssize_t)n_data;
}

void tls_encrypt(struct tls_session *s, const void *data, size_t size,
                 struct buffer *out)
{
    ASSERT(size == 0 || s->state == SESSION_OPEN);
    ASSERT(size < INT_MAX);
    /* The session borrows the caller's buffer, so that OpenSSL writes to it. */
    buffer_append(out, s->out.data, s->out.size);
    buffer_release(&s->out);
    s->out = *out;
    if (size > 0 && s->error == nullptr) {
        int n;

        /* Leave space for the headers of the records. */
        buffer_reserve(&s->out, size + size / 256 + 64);
        begin_counting(s);
        n = SSL_write(s->ssl, data, (int)size);
        end_counting(s);
        /*
         * A short write is an error, because writing to a buffer never blocks.
         */
        if (n != (int)size) {
            s->error = describe_error(s);
        }
    }
    *out = s->out;
    s->out = (struct buffer){};
}

bool tls_has_output(const struct tls_session *s)
{
    return s->out.size > 0;
}

void tls_shutdown(struct tls_session *s)
{
    if (s->state == SESSION_OPEN && s->error == nullptr) {
        clear_errors();
        (void)SSL_shutdown(s->ssl);
    }
}

/*
 * A handshake that has no chain yet passes here; tls_verify() will apply the
 * same check to it.
 */
bool tls_check_again(struct tls_session *s)
{
    STACK_OF(X509) *chain = SSL_get0_verified_chain(s->ssl);
    int verified;

    if (s->owner->check != TLS_CHECK_CA || chain == nullptr ||
        s->error != nullptr) {
        return true;
    }
    verified = tls_check_chain(s->owner, chain, SSL_is_server(s->ssl));
    if (verified != X509_V_OK) {
        s->error = describe_certificate(s, verified);
    }
    return verified == X509_V_OK;
}

bool tls_has_begun(const struct tls_session *s)
{
    return s->state != SESSION_NEW;
}

bool tls_is_open(const struct tls_session *s)
{
    return s->state == SESSION_OPEN;
}

bool tls_is_ended(const struct tls_session *s)
{
    return s->is_ended;
}

const char *tls_error(const struct tls_session *s)
{
    return s->error;
}

bool tls_has_unknown_ca(const struct tls_session *s)
{
    return s != nullptr && s->has_unknown_ca;
}

bool tls_is_rejected(const struct tls_session *s)
{
    return s != nullptr && s->is_rejected;
}

/* ---- the other side ------------------------------------------------------ */

bool tls_peer_key(const struct tls_session *s, uint8_t hash[32])
{
    X509 *cert = SSL_get0_peer_certificate(s->ssl);
    unsigned char *der = nullptr;
    int size;
    bool ok;

    if (cert == nullptr) {
        return false;
    }
    size = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(cert), &der);
    ok = size > 0 && EVP_Digest(der, (size_t)size, hash, nullptr, EVP_sha256(),
                                nullptr) == 1;
    OPENSSL_free(der);
    return ok;
}

const char *tls_peer_name(const struct tls_session *s)
{
    return s->peer_name;
}
