/*
 * test_keys.c - how members prove who they are: key files, cluster secrets, and
 * which callers count as a member.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "peer.pb-c.h"
#include "proto/tls/cert.h"
#include "server/base/files.h"
#include "server/daemon/peertls.h"
#include "server/state/members.h"
#include "tests/suite.h"

#define CHECK_PATH "/pawl.peer.v1.Peer/Identify"

static const char secret_a[] = "0123456789abcdef0123456789abcdef";
static const char secret_b[] = "0123456789abcdef0123456789abcdeg";

/* A member with a data directory, and what its flags say. */
struct side {
    char dir[64], secret_path[80];
    struct options options;
    struct peertls tls;
};

static struct event_base *base;
static struct rpc_loop *loop;
static struct rpc_server *server;
static char address[32];
static struct side a, b;    /* a is the server, b calls it */
static struct slice known;  /* the published key of b */
static enum status verdict; /* of a, on the last call */

static void side_init(struct side *s, const char *secret)
{
    char *error;

    *s = (struct side){};
    snprintf(s->dir, sizeof(s->dir), "%s", "/tmp/pawl-keys-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(s->dir));
    s->options.member_dir = s->dir;
    if (secret != nullptr) {
        FILE *f;

        snprintf(s->secret_path, sizeof(s->secret_path), "%s/secret", s->dir);
        f = fopen(s->secret_path, "w");
        ck_assert_ptr_nonnull(f);
        fprintf(f, "%s\n", secret);
        fclose(f);
        s->options.cluster_secret_file = s->secret_path;
    }
    ck_assert_msg(peertls_init(&s->tls, &s->options, &error), "%s", error);
}

static void side_release(struct side *s)
{
    char path[80];

    peertls_release(&s->tls);
    snprintf(path, sizeof(path), "%s/peerkey", s->dir);
    (void)unlink(path);
    snprintf(path, sizeof(path), "%s/peerkey.copy", s->dir);
    (void)unlink(path);
    (void)unlink(s->secret_path);
    ck_assert_int_eq(rmdir(s->dir), 0);
}

static void on_check(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__IdentifyResponse reply =
        PAWL__PEER__V1__IDENTIFY_RESPONSE__INIT;

    (void)m;
    verdict = trust_check_caller(a.tls.trust, known, address, c);
    rpc_call_reply(c, &reply.base);
}

static const struct rpc_method methods[] = {
    {.path = CHECK_PATH,
     .request = &pawl__peer__v1__identify_request__descriptor,
     .on_message = on_check},
};

static void listen_with(struct tls *tls)
{
    struct rpc_limits limits;
    int port;

    rpc_limits_defaults(&limits);
    server = rpc_server_new(loop, &limits);
    rpc_server_use_tls(server, tls);
    rpc_server_add(server, methods, 1, nullptr);
    ck_assert_int_eq(rpc_server_listen(server, "127.0.0.1:0", &port), 0);
    snprintf(address, sizeof(address), "127.0.0.1:%d", port);
}

static void start(const char *server_secret, const char *client_secret)
{
    base = event_base_new();
    loop = rpc_loop_new(base);
    side_init(&a, server_secret);
    side_init(&b, client_secret);
    known = (struct slice){};
    listen_with(a.tls.tls);
}

static void stop(void)
{
    rpc_server_free(server);
    side_release(&a);
    side_release(&b);
    rpc_loop_free(loop);
    event_base_free(base);
}

struct outcome {
    bool is_over;
    enum grpc_code code;
};

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct outcome *o = rpc_call_context(c);

    (void)text;
    (void)maybe_processed;
    *o = (struct outcome){true, code};
}

static const struct rpc_call_events events = {.on_close = on_close};

/* Call the server; channel stays open. */
static enum grpc_code call(struct tls *tls, struct rpc_channel **channel)
{
    struct rpc_channel_config config = {
        .address = address, .tls = tls, .connect_timeout_ms = WAIT_TIMEOUT_MS};
    const Pawl__Peer__V1__IdentifyRequest rq =
        PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    struct outcome o = {};
    struct rpc_call *c;

    verdict = STATUS_COUNT;
    rpc_limits_defaults(&config.limits);
    *channel = rpc_channel_new(loop, &config);
    c = rpc_call_start(*channel, CHECK_PATH,
                       &pawl__peer__v1__identify_response__descriptor, nullptr,
                       0, WAIT_TIMEOUT_MS, &events, &o);
    rpc_call_send(c, &rq.base);
    rpc_call_half_close(c);
    while (!o.is_over) {
        rpc_loop_flush(loop);
        event_base_loop(base, EVLOOP_ONCE);
    }
    return o.code;
}

static enum status verdict_on_call(void)
{
    struct rpc_channel *channel;

    ck_assert_int_eq(call(b.tls.tls, &channel), GRPC_OK);
    rpc_channel_free(channel);
    return verdict;
}

/* ---- who is a member ----------------------------------------------------- */

TEST(caller_needs_the_published_key)
{
    start(nullptr, nullptr);
    known = trust_own_key(b.tls.trust);
    ck_assert_int_eq(verdict_on_call(), ST_OK);
    known = trust_own_key(a.tls.trust);
    ck_assert_int_eq(verdict_on_call(), ST_MEMBER_KEY_MISMATCH);
    stop();
}

/* Here the server is at the address of a member, so its own key counts. */
TEST(key_seen_at_a_members_address_is_accepted_if_none_is_published)
{
    char url[64], *urls = url, name[] = "";
    const struct member other = {
        .id = 7, .name = name, .peer_urls = &urls, .n_peer_urls = 1};
    struct rpc_channel *channel;

    start(nullptr, nullptr);
    ck_assert_int_eq(verdict_on_call(), ST_UNKNOWN_MEMBER_KEY);
    ck_assert_int_eq(call(a.tls.tls, &channel), GRPC_OK);
    ck_assert_int_eq(verdict, ST_UNKNOWN_MEMBER_KEY);
    trust_record_server(a.tls.trust, address, channel);
    rpc_channel_free(channel);
    ck_assert_int_ne(call(nullptr, &channel), GRPC_OK); /* this shows no key */
    ck_assert(!trust_check_server(a.tls.trust, (struct slice){}, channel));
    trust_record_server(a.tls.trust, address, channel);
    rpc_channel_free(channel);
    ck_assert_int_eq(call(a.tls.tls, &channel), GRPC_OK);
    ck_assert_int_eq(verdict, ST_OK);
    ck_assert_int_eq(verdict_on_call(), ST_UNKNOWN_MEMBER_KEY);
    /* The member is removed: its key does not count any more. */
    snprintf(url, sizeof(url), "http://127.0.0.1:1");
    trust_keep_only(a.tls.trust, &other, 1);
    rpc_channel_free(channel);
    ck_assert_int_eq(call(a.tls.tls, &channel), GRPC_OK);
    ck_assert_int_eq(verdict, ST_UNKNOWN_MEMBER_KEY);
    rpc_channel_free(channel);
    stop();
}

TEST(server_needs_the_published_key)
{
    struct rpc_channel *channel;

    start(nullptr, nullptr);
    ck_assert_int_eq(call(b.tls.tls, &channel), GRPC_OK);
    ck_assert(
        trust_check_server(b.tls.trust, trust_own_key(a.tls.trust), channel));
    ck_assert(
        !trust_check_server(b.tls.trust, trust_own_key(b.tls.trust), channel));
    ck_assert(trust_check_server(b.tls.trust, (struct slice){}, channel));
    rpc_channel_free(channel);
    stop();
}

/* ---- cluster secret ------------------------------------------------------ */

static const struct {
    const char *server, *client;
    bool connects;
} secrets[] = {
    {secret_a, secret_a, true},
    {secret_a, "0123456789abcdef0123456789abcdef\r\n", true},
    {secret_a, secret_b, false},
    {secret_a, nullptr, false}, /* an outsider */
    {nullptr, secret_a, false}, /* a server that pretends to be a member */
};

TEST(both_sides_need_the_cluster_secret, .runs = ARRAY_LENGTH(secrets))
{
    struct rpc_channel *channel;
    enum grpc_code code;

    start(secrets[_i].server, secrets[_i].client);
    ck_assert(a.tls.requires_ca_or_secret == (secrets[_i].server != nullptr));
    code = call(b.tls.tls, &channel);
    ck_assert_int_eq(code == GRPC_OK, secrets[_i].connects);
    ck_assert_int_eq(verdict != STATUS_COUNT, secrets[_i].connects);
    rpc_channel_free(channel);
    stop();
}

TEST(clear_text_is_rejected)
{
    struct rpc_channel *channel;

    start(nullptr, nullptr);
    ck_assert_int_ne(call(nullptr, &channel), GRPC_OK);
    ck_assert_int_eq(verdict, STATUS_COUNT);
    rpc_channel_free(channel);
    stop();
}

TEST(short_secret_is_rejected)
{
    struct side s;
    char *error = nullptr;

    side_init(&s, secret_a);
    peertls_release(&s.tls);
    ck_assert_int_eq(truncate(s.secret_path, 31), 0);
    ck_assert(!peertls_init(&s.tls, &s.options, &error));
    ck_assert_ptr_nonnull(strstr(error, "at least 32 characters"));
    free(error);
    side_release(&s);
}

/* ---- CA certificates ----------------------------------------------------- */

static void write_certificate(const char *path, unsigned uses,
                              const struct cert *ca, struct cert *out)
{
    const char *host = "127.0.0.1";
    const struct cert_request request = {uses, path, nullptr, &host, 1, 600};
    char *text;

    ck_assert(cert_create(&request, ca, out, &text));
    text = mem_printf("%s%s", out->certificate, out->key);
    ck_assert_int_eq(files_replace(path, text, strlen(text)), 0);
    free(text);
}

enum { CERT = 1, KEY = 2, CA = 4, CLIENT_CERT = 8, CLIENT_KEY = 16 };
enum { NAME = 32, HOST = 64, SECRET = 128, SHARED_CA = 256 };

/* A certificate that is only for clients may belong to a user of the store. */
TEST(F6_client_certificate_counts_as_a_member_only_if_the_flags_say_so)
{
    const struct tls_config user = {.check = TLS_CHECK_CA,
                                    .ca_file = "ca",
                                    .cert_file = "client",
                                    .key_file = "client"};
    struct cert ca, member, client;
    struct tls *tls;
    char *error;

    start(nullptr, nullptr);
    ck_assert_int_eq(chdir(suite_directory()), 0);
    write_certificate("ca", CERT_CA, nullptr, &ca);
    write_certificate("member", CERT_SERVER | CERT_CLIENT, &ca, &member);
    write_certificate("client", CERT_CLIENT, &ca, &client);
    tls = tls_context_new(&user, &error);
    for (unsigned f = 1; f < 2 * SHARED_CA; f++) {
        struct rpc_channel *channel;
        struct peertls p;
#define IF(flag, value) ((f & (flag)) != 0 ? (char *)(value) : nullptr)
        const struct options o = {
            .member_dir = a.dir,
            .peer_cert_file = IF(CERT, "member"),
            .peer_key_file = IF(KEY, "member"),
            .peer_trusted_ca_file = IF(CA, "ca"),
            .peer_client_cert_file = IF(CLIENT_CERT, "client"),
            .peer_client_key_file = IF(CLIENT_KEY, "client"),
            .peer_cert_allowed_cn = IF(NAME, "client"),
            .peer_cert_allowed_hostname = IF(HOST, "127.0.0.1"),
            .cluster_secret_file = IF(SECRET, "missing"),
            .trusted_ca_file =
                (f & SHARED_CA) != 0 ? (char *)"ca" : IF(KEY, "other")};
        bool is_valid = (f & (CERT | KEY | CA | SECRET)) == (CERT | KEY | CA) &&
                        !(f & CLIENT_CERT) == !(f & CLIENT_KEY) &&
                        (f & (NAME | HOST)) != (NAME | HOST);
        bool accepts = (f & (NAME | HOST)) != 0 ||
                       (f & (CLIENT_CERT | SHARED_CA)) == CLIENT_CERT;

        ck_assert_msg(peertls_init(&p, &o, &error) ==
                          (is_valid || f == SHARED_CA),
                      "flags %#x", f);
        ck_assert((error == nullptr) == (p.trust != nullptr));
        if (is_valid) {
            ck_assert(p.requires_ca_or_secret && !trust_compares_keys(p.trust));
            listen_with(p.tls);
            ck_assert_msg((call(tls, &channel) == GRPC_OK) == accepts,
                          "flags %#x", f);
            rpc_channel_free(channel);
        }
        rpc_server_free(server);
        server = nullptr;
        peertls_release(&p);
        free(error);
    }
    tls_context_free(tls);
    cert_release(&ca);
    cert_release(&member);
    cert_release(&client);
    stop();
}

/* ---- key files ----------------------------------------------------------- */

static void corrupt(const struct side *s, const char *name)
{
    char path[100];
    int fd;

    snprintf(path, sizeof(path), "%s/%s", s->dir, name);
    fd = open(path, O_WRONLY | O_CLOEXEC);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(pwrite(fd, "x", 1, 20), 1);
    close(fd);
}

TEST(one_intact_key_file_is_enough)
{
    struct peer_key first, again;
    struct side s;

    side_init(&s, nullptr);
    ck_assert_int_eq(peer_key_load(&first, s.dir), 0);
    ck_assert(!first.is_saved);
    ck_assert_int_eq(peer_key_save(&first, s.dir), 0);
    for (int i = 0; i < 2; i++) {
        corrupt(&s, i == 0 ? "peerkey" : "peerkey.copy");
        ck_assert_int_eq(peer_key_load(&again, s.dir), 0);
        ck_assert_mem_eq(again.hash, first.hash, sizeof(first.hash));
        ck_assert(!again.is_saved);
        ck_assert_int_eq(peer_key_save(&again, s.dir), 0); /* repaired */
    }
    /* A saved key is not written again, because the disk may be full. */
    ck_assert_int_eq(peer_key_save(&again, "/dev/null"), 0);
    corrupt(&s, "peerkey");
    corrupt(&s, "peerkey.copy");
    ck_assert_int_eq(peer_key_load(&again, s.dir), 0);
    ck_assert_mem_ne(again.hash, first.hash, sizeof(first.hash));
    /* A file that cannot be read may have the key. */
    ck_assert(chdir(suite_directory()) == 0 && mkdir("peerkey", 0700) == 0);
    ck_assert_int_ne(peer_key_load(&again, "."), 0);
    ck_assert_int_ne(peer_key_save(&again, "."), 0);
    ck_assert(rmdir("peerkey") == 0 && peer_key_save(&again, ".") == 0);
    ck_assert(unlink("peerkey") == 0 && mkdir("peerkey", 0700) == 0);
    ck_assert_int_eq(peer_key_load(&first, "."), 0); /* The copy is intact. */
    ck_assert_mem_eq(again.hash, first.hash, sizeof(first.hash));
    side_release(&s);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
