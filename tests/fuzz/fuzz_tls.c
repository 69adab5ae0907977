/*
 * fuzz_tls.c - a server and a channel that use TLS, with a peer that knows TLS
 * and breaks its rules. HTTP/2 itself: fuzz_h2.c.
 *
 * The first byte chooses the target:
 *     bit 0   the channel, not the server
 *     bit 1   TLS 1.2, not 1.3
 *     bit 2   the peer has no certificate
 *
 * Then come steps: enum step, a length, and that number of bytes. After each
 * step both sides continue until nothing moves.
 */
#define OPENSSL_SUPPRESS_DEPRECATED /* RAND_set_rand_method() */
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "etcd/rpc.pb-c.h"
#include "proto/rpc/internal.h"
#include "proto/tls/cert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum step {
    STEP_RAW,     /* send the bytes as they are */
    STEP_DATA,    /* encrypt them */
    STEP_PREFACE, /* the same, after the beginning of HTTP/2 */
    STEP_ALTER,   /* XOR them to what is sent next; the first one is where */
    STEP_CUT,     /* of what is sent next, leave out the last bytes */
    STEP_REPEAT,  /* send again what was sent last */
    STEP_NEW_KEYS,
    STEP_END,          /* close_notify */
    STEP_STOP_READING, /* stop reading */
    STEP_LISTEN,       /* read again */
    STEPS,
};

struct peer {
    int fd;
    SSL *ssl;
    BIO *in, *out;
    struct slice alter; /* of the next output */
    size_t cut;
    struct buffer last; /* output */
    bool has_stopped_reading;
};

/* ---- the same random numbers for each input ------------------------------ */

static uint64_t random_state;

static int fill(unsigned char *out, int size)
{
    for (int i = 0; i < size; i++) {
        random_state ^= random_state << 13;
        random_state ^= random_state >> 7;
        random_state ^= random_state << 17;
        out[i] = (unsigned char)(random_state >> 32);
    }
    return 1;
}

static int has_seed(void)
{
    return 1;
}

/* ---- certificates -------------------------------------------------------- */

static struct {
    struct cert cert; /* of both sides */
    struct tls *tls;  /* of the target */
    SSL_CTX *peer[2]; /* without and with a certificate */
} setup;

static SSL_CTX *new_peer_context(const struct cert *c)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());

    ASSERT(ctx != nullptr);
    if (c != nullptr) {
        BIO *cert = BIO_new_mem_buf(c->certificate, -1);
        BIO *key = BIO_new_mem_buf(c->key, -1);
        X509 *x = PEM_read_bio_X509(cert, nullptr, nullptr, nullptr);
        EVP_PKEY *k = PEM_read_bio_PrivateKey(key, nullptr, nullptr, nullptr);

        ASSERT(SSL_CTX_use_certificate(ctx, x) == 1);
        ASSERT(SSL_CTX_use_PrivateKey(ctx, k) == 1);
        X509_free(x);
        EVP_PKEY_free(k);
        BIO_free(cert);
        BIO_free(key);
    }
    return ctx;
}

/* Both sides trust the same certificate, which is in a file without a name. */
static void set_up(void)
{
    static const RAND_METHOD method = {
        .bytes = fill, .pseudorand = fill, .status = has_seed};
    const char *host = "nowhere";
    const struct cert_request request = {
        .uses = CERT_SERVER | CERT_CLIENT,
        .common_name = "x",
        .hosts = &host,
        .n_hosts = 1,
        .valid_s = INT64_C(365) * 24 * 3600,
    };
    struct tls_config config = {.check = TLS_CHECK_CA};
    int fd = memfd_create("ca", 0);
    char *path = mem_printf("/proc/self/fd/%d", fd), *error;

    random_state = 1;
    ASSERT(RAND_set_rand_method(&method) == 1);
    ASSERT(cert_create(&request, nullptr, &setup.cert, &error));
    ASSERT(write(fd, setup.cert.certificate, strlen(setup.cert.certificate)) >
           0);
    config.ca_file = path;
    config.cert = setup.cert.certificate;
    config.key = setup.cert.key;
    setup.tls = tls_context_new(&config, &error);
    ASSERT(setup.tls != nullptr);
    setup.peer[0] = new_peer_context(nullptr);
    setup.peer[1] = new_peer_context(&setup.cert);
    free(path);
}

/* ---- the peer ------------------------------------------------------------ */

static void peer_open(struct peer *p, int fd, uint8_t choice)
{
    *p = (struct peer){.fd = fd};
    /* A server always needs a certificate. */
    p->ssl = SSL_new(setup.peer[(choice & 5) != 4]);
    p->in = BIO_new(BIO_s_mem());
    p->out = BIO_new(BIO_s_mem());
    ASSERT(p->ssl != nullptr && p->in != nullptr && p->out != nullptr);
    SSL_set_bio(p->ssl, p->in, p->out);
    if ((choice & 2) != 0) {
        SSL_set_max_proto_version(p->ssl, TLS1_2_VERSION);
    }
    if ((choice & 1) != 0) {
        SSL_set_accept_state(p->ssl);
    } else {
        SSL_set_connect_state(p->ssl);
    }
}

static void peer_close(struct peer *p)
{
    SSL_free(p->ssl);
    buffer_release(&p->last);
    close(p->fd);
}

static bool peer_send(const struct peer *p, const void *data, size_t size)
{
    return size > 0 && send(p->fd, data, size, MSG_NOSIGNAL) > 0;
}

/* Send the output of TLS, with the faults that were chosen. */
static bool peer_flush(struct peer *p)
{
    char *data;
    long size = BIO_get_mem_data(p->out, &data);
    size_t n = size > 0 ? (size_t)size : 0;

    if (n == 0) {
        return false;
    }
    buffer_release(&p->last);
    buffer_append(&p->last, data, n);
    (void)BIO_reset(p->out);
    for (size_t i = 1; i < p->alter.size; i++) {
        p->last.data[(p->alter.data[0] + i - 1) % n] ^= p->alter.data[i];
    }
    n -= p->cut < n ? p->cut : n;
    p->alter = (struct slice){};
    p->cut = 0;
    return peer_send(p, p->last.data, n);
}

/* Returns false if nothing was received or sent. */
static bool peer_continue(struct peer *p)
{
    static char data[65536];
    ssize_t n = p->has_stopped_reading ? 0 : recv(p->fd, data, sizeof(data), 0);

    if (n > 0) {
        BIO_write(p->in, data, (int)n);
    }
    if (SSL_do_handshake(p->ssl) == 1) {
        while (SSL_read(p->ssl, data, sizeof(data)) > 0) {
        }
    }
    return peer_flush(p) || n > 0;
}

static void peer_encrypt(struct peer *p, const void *data, size_t size)
{
    if (size > 0 && SSL_is_init_finished(p->ssl)) {
        (void)SSL_write(p->ssl, data, (int)size);
    }
}

static void peer_renew_keys(struct peer *p)
{
    if (SSL_version(p->ssl) == TLS1_3_VERSION) {
        (void)SSL_key_update(p->ssl, SSL_KEY_UPDATE_REQUESTED);
    } else {
        (void)SSL_renegotiate(p->ssl);
    }
}

static void peer_step(struct peer *p, uint8_t step, const uint8_t *data,
                      size_t size)
{
    static const char preface[] =
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0";

    switch ((enum step)(step % STEPS)) {
    case STEP_RAW:
        (void)peer_send(p, data, size);
        break;
    case STEP_PREFACE:
        peer_encrypt(p, preface, sizeof(preface));
        peer_encrypt(p, data, size);
        break;
    case STEP_DATA:
        peer_encrypt(p, data, size);
        break;
    case STEP_ALTER:
        p->alter = (struct slice){data, size};
        break;
    case STEP_CUT:
        p->cut = size > 0 ? data[0] : 0;
        break;
    case STEP_REPEAT:
        (void)peer_send(p, p->last.data, p->last.size);
        break;
    case STEP_NEW_KEYS:
        peer_renew_keys(p);
        break;
    case STEP_END:
        (void)SSL_shutdown(p->ssl);
        break;
    case STEP_STOP_READING:
    case STEP_LISTEN:
        p->has_stopped_reading = step % STEPS == STEP_STOP_READING;
        break;
    case STEPS:
        break;
    }
}

/* ---- both sides ---------------------------------------------------------- */

static void exchange_bytes(struct rpc_loop *loop, struct peer *p)
{
    for (int quiet = 0; quiet < 2; quiet++) {
        if (peer_continue(p)) {
            quiet = 0;
        }
        event_base_loop(rpc_loop_base(loop), EVLOOP_NONBLOCK);
        rpc_loop_flush(loop);
    }
}

static void follow_script(struct rpc_loop *loop, struct peer *p,
                          const uint8_t *data, size_t size)
{
    while (size >= 2) {
        size_t n = data[1] < size - 2 ? data[1] : size - 2;

        peer_step(p, data[0], data + 2, n);
        exchange_bytes(loop, p);
        data += 2 + n;
        size -= 2 + n;
    }
}

static void attack_server(struct rpc_loop *loop, int fd, struct peer *p,
                          const uint8_t *data, size_t size)
{
    struct sockaddr address = {.sa_family = AF_UNIX};
    struct rpc_limits limits;
    struct rpc_server *s;

    rpc_limits_defaults(&limits);
    s = rpc_server_new(loop, &limits);
    server_accept(s, fd, &address, setup.tls);
    follow_script(loop, p, data, size);
    rpc_server_free(s);
}

static void on_message(struct rpc_call *c, const ProtobufCMessage *m)
{
    (void)c;
    (void)m;
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    (void)c;
    (void)maybe_processed;
    ASSERT(code <= 16 && strlen(text) < 100000);
}

static void attack_channel(struct rpc_loop *loop, int fd, struct peer *p,
                           const uint8_t *data, size_t size)
{
    static const struct rpc_call_events events = {on_message, on_close};
    struct rpc_channel_config config = {
        .address = "nowhere:1", .tls = setup.tls, .connect_timeout_ms = 1000};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct rpc_channel *ch;
    struct rpc_call *c;

    rpc_limits_defaults(&config.limits);
    ch = rpc_channel_new(loop, &config);
    channel_adopt(ch, fd);
    c = rpc_call_start(ch, "/t.T/A", &etcdserverpb__range_response__descriptor,
                       nullptr, 0, 0, &events, nullptr);
    rpc_call_send(c, &request.base);
    rpc_call_half_close(c);
    follow_script(loop, p, data, size);
    rpc_channel_free(ch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct event_base *base;
    struct rpc_loop *loop;
    struct peer peer;
    int fds[2];

    if (setup.tls == nullptr) {
        set_up();
    }
    if (size == 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds)) {
        return 0;
    }
    random_state = 1;
    base = event_base_new();
    loop = rpc_loop_new(base);
    peer_open(&peer, fds[1], data[0]);
    if ((data[0] & 1) != 0) {
        attack_channel(loop, fds[0], &peer, data + 1, size - 1);
    } else {
        attack_server(loop, fds[0], &peer, data + 1, size - 1);
    }
    peer_close(&peer);
    rpc_loop_free(loop);
    event_base_free(base);
    return 0;
}
