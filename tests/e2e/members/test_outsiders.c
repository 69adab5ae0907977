/*
 * test_outsiders.c - an attacker at the peer port: it knows all ids, and has no
 * member key. Each request is rejected, and the cluster does not notice.
 */
#include <endian.h>
#include <event2/event.h>
#include <inttypes.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "peer.pb-c.h"
#include "proto/rpc/rpc.h"
#include "proto/tls/cert.h"
#include "proto/tls/tls.h"
#include "raft/raft.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define HUGE_TERM (UINT64_C(1) << 60)
#define PEER "/pawl.peer.v1.Peer/"

static struct event_base *base;
static struct rpc_loop *loop;
static struct tls *own_key; /* of the attacker */

/* ---- what the attacker knows --------------------------------------------- */

struct ids {
    uint64_t cluster, from, to;
};

static struct ids find_ids(struct cluster *c, size_t from, size_t to)
{
    struct client *client = client_new(cluster_address(c, 0));
    struct answer a = client_get(client, "k", 0, false);
    struct ids ids = {.from = member_id(c, from), .to = member_id(c, to)};

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    ids.cluster = a.range->header->cluster_id;
    answer_release(&a);
    client_free(client);
    return ids;
}

/* ---- what the attacker does ---------------------------------------------- */

struct result {
    bool is_over, answered;
    enum grpc_code code;
    enum status status;
    size_t n_bootstrap_entries; /* of a response to Identify */
};

static void on_message(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct result *r = rpc_call_context(c);

    r->answered = true;
    if (m->descriptor == &pawl__peer__v1__identify_response__descriptor) {
        r->n_bootstrap_entries =
            ((const Pawl__Peer__V1__IdentifyResponse *)m)->n_bootstrap_entries;
    }
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct result *r = rpc_call_context(c);

    (void)text;
    (void)maybe_processed;
    r->is_over = true;
    r->code = code;
    r->status = rpc_call_status(c);
}

static struct result send_request(const char *address, struct tls *tls,
                                  const char *path, const ProtobufCMessage *m)
{
    static const struct rpc_call_events events = {.on_message = on_message,
                                                  .on_close = on_close};
    struct rpc_channel_config config = {
        .address = address,
        .tls = tls,
        /* In clear text the server never answers. */
        .connect_timeout_ms = tls != nullptr ? WAIT_TIMEOUT_MS : 1000};
    struct result r = {};
    struct rpc_channel *channel;
    struct rpc_call *call;

    rpc_limits_defaults(&config.limits);
    channel = rpc_channel_new(loop, &config);
    call = rpc_call_start(channel, path,
                          strstr(path, "Identify") != nullptr
                              ? &pawl__peer__v1__identify_response__descriptor
                              : &pawl__peer__v1__hello__descriptor,
                          nullptr, 0, WAIT_TIMEOUT_MS, &events, &r);
    rpc_call_send(call, m);
    if (strstr(path, "Identify") != nullptr ||
        strstr(path, "Fetch") != nullptr) {
        rpc_call_half_close(call);
    }
    while (!r.is_over && !r.answered) {
        rpc_loop_flush(loop);
        event_base_loop(base, EVLOOP_ONCE);
    }
    rpc_channel_free(channel);
    return r;
}

static void assert_rejected(struct result r, enum status why)
{
    ck_assert(!r.answered);
    ck_assert_int_eq(r.status, why);
}

/* Impersonate a member, with every method that begins with a Hello. */
static void impersonate(const char *address, const struct ids *ids,
                        enum status expected)
{
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;
    const struct raft_message m = {.type = RAFT_HEARTBEAT,
                                   .from = ids->from,
                                   .to = ids->to,
                                   .term = HUGE_TERM};
    uint8_t bytes[128];
    ProtobufCBinaryData ms = {raft_message_size(&m), bytes};
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    Pawl__Peer__V1__ForwardRequest forward =
        PAWL__PEER__V1__FORWARD_REQUEST__INIT;
    Pawl__Peer__V1__FetchRequest fetch = PAWL__PEER__V1__FETCH_REQUEST__INIT;
    Pawl__Peer__V1__SnapshotChunk chunk = PAWL__PEER__V1__SNAPSHOT_CHUNK__INIT;

    hello.cluster = ids->cluster;
    hello.from = ids->from;
    hello.to = ids->to;
    hello.version = 1;
    raft_message_encode(&m, bytes);
    batch.messages = &ms;
    batch.n_messages = 1;
    fetch.index = 10;
    batch.hello = forward.hello = fetch.hello = chunk.hello = &hello;
    assert_rejected(send_request(address, own_key, PEER "Raft", &batch.base),
                    expected);
    assert_rejected(
        send_request(address, own_key, PEER "Forward", &forward.base),
        expected);
    assert_rejected(
        send_request(address, own_key, PEER "FetchEntries", &fetch.base),
        expected);
    assert_rejected(
        send_request(address, own_key, PEER "Snapshot", &chunk.base), expected);
    /* In clear text, nothing is read. */
    ck_assert_int_eq(
        send_request(address, nullptr, PEER "Raft", &batch.base).code,
        GRPC_UNAVAILABLE);
}

/* The attacker reports that a member lost its data, to take its place. */
static void take_place(struct cluster *c, size_t victim, size_t via)
{
    Pawl__Peer__V1__IdentifyRequest rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    char *url = mem_printf("http://%s", cluster_peer_address(c, victim));

    rq.peer_urls = &url;
    rq.n_peer_urls = 1;
    rq.rejoin = true;
    assert_rejected(send_request(cluster_peer_address(c, via), own_key,
                                 PEER "Identify", &rq.base),
                    ST_UNKNOWN_MEMBER_KEY);
    free(url);
}

struct impostor {
    uint64_t caller;
    unsigned n_calls; /* of that member */
};

static void on_call_of_member(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__RaftBatch *batch =
        (const Pawl__Peer__V1__RaftBatch *)m;
    struct impostor *i = rpc_call_service(c);

    i->n_calls += batch->hello->from == i->caller;
    rpc_call_fail(c, ST_STOPPED);
}

/* Listen at the address of a member until the caller has seen the key. */
static void occupy(const char *address, uint64_t caller)
{
    static const struct rpc_method method = {
        .path = PEER "Raft",
        .client_streams = true,
        .request = &pawl__peer__v1__raft_batch__descriptor,
        .on_message = on_call_of_member};
    struct impostor i = {.caller = caller};
    struct rpc_limits limits;
    struct rpc_server *server;

    rpc_limits_defaults(&limits);
    server = rpc_server_new(loop, &limits);
    rpc_server_use_tls(server, own_key);
    rpc_server_add(server, &method, 1, &i);
    ck_assert_int_eq(rpc_server_listen(server, address, nullptr), 0);
    while (i.n_calls < 2) { /* the second call follows the end of the first */
        rpc_loop_flush(loop);
        event_base_loop(base, EVLOOP_ONCE);
    }
    rpc_server_free(server);
}

/* ---- tests --------------------------------------------------------------- */

static void setup(void)
{
    const struct cert_request request = {.uses = CERT_SERVER | CERT_CLIENT,
                                         .common_name = "pawl member",
                                         .valid_s = 3600};
    struct tls_config config = {.check = TLS_CHECK_KEY};
    struct cert cert;
    char *error = nullptr;

    ck_assert_msg(cert_create(&request, nullptr, &cert, &error), "%s", error);
    config.cert = cert.certificate;
    config.key = cert.key;
    own_key = tls_context_new(&config, &error);
    ck_assert_msg(own_key != nullptr, "%s", error);
    cert_release(&cert);
    base = event_base_new();
    loop = rpc_loop_new(base);
}

static void teardown(void)
{
    rpc_loop_free(loop);
    tls_context_free(own_key);
    event_base_free(base);
}

TEST(outsiders_are_rejected_by_every_method)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 3});
    size_t leader = cluster_leader(c), other = (leader + 1) % 3;
    const char *address = cluster_peer_address(c, leader);
    struct ids ids = find_ids(c, other, leader);
    struct member_status s;

    impersonate(address, &ids, ST_MEMBER_KEY_MISMATCH);
    ids.from = 0xbad; /* it might be a member that was just added */
    impersonate(address, &ids, ST_UNKNOWN_MEMBER_KEY);
    take_place(c, other, leader);
    ck_assert(cluster_log_has(c, leader, "rejected a connection from"));
    for (size_t i = 0; i < 3; i++) {
        step_put(c, i, "k", "v");
        ck_assert(cluster_status(c, i, &s));
        ck_assert_uint_lt(s.term, HUGE_TERM);
    }
    cluster_free(c);
}

/* The place is free, but the attacker is not at that address. */
TEST(place_of_a_member_that_is_down_cannot_be_taken)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 3});
    size_t leader = cluster_leader(c), other = (leader + 1) % 3;
    uint64_t id = member_id(c, other);
    struct ids ids = find_ids(c, other, leader);

    cluster_kill(c, other);
    impersonate(cluster_peer_address(c, leader), &ids, ST_MEMBER_KEY_MISMATCH);
    take_place(c, other, leader);
    cluster_start(c, other);
    ck_assert_uint_eq(member_id(c, other), id);
    step_put(c, other, "k", "v");
    cluster_free(c);
}

TEST(key_at_the_address_of_a_member_is_not_valid_for_another_member)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 3});
    struct ids ids = find_ids(c, 2, 0);

    cluster_kill(c, 2);
    occupy(cluster_peer_address(c, 2), ids.to);
    ids.from = 0xbad;
    impersonate(cluster_peer_address(c, 0), &ids, ST_UNKNOWN_MEMBER_KEY);
    take_place(c, 1, 0);
    step_wait_for_log(c, 0, "did not present the key of member");
    cluster_free(c);
}

TEST(rejected_request_for_entries_is_logged)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 1});
    struct ids ids = find_ids(c, 0, 0);
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;
    Pawl__Peer__V1__FetchRequest fetch = PAWL__PEER__V1__FETCH_REQUEST__INIT;

    hello.cluster = ids.cluster;
    hello.from = 0xbad;
    hello.to = ids.to;
    hello.version = 1;
    fetch.hello = &hello;
    assert_rejected(send_request(cluster_peer_address(c, 0), own_key,
                                 PEER "FetchEntries", &fetch.base),
                    ST_UNKNOWN_MEMBER_KEY);
    step_wait_for_log(c, 0, "(member bad,");
    cluster_free(c);
}

/* ---- split brain --------------------------------------------------------- */

#define OTHER_DATA_STATUS 4

/* The token is the name of the cluster's directory. */
static uint64_t token_hash(const struct cluster *c)
{
    const char *token = strrchr(cluster_dir(c), '/') + 1;
    uint8_t digest[SHA_DIGEST_LENGTH];
    uint64_t hash;

    (void)SHA1((const uint8_t *)token, strlen(token), digest);
    memcpy(&hash, digest, sizeof(hash));
    return be64toh(hash);
}

/* The Hello has all that an outsider can learn or guess. */
static enum status call_as_member(struct cluster *c, uint64_t cluster,
                                  uint64_t to)
{
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;

    hello.cluster = cluster;
    hello.token_hash = token_hash(c);
    hello.to_address = (char *)cluster_peer_address(c, 0);
    hello.has_data = true;
    hello.from = 0xbad;
    hello.to = to;
    hello.version = 1;
    batch.hello = &hello;
    return send_request(cluster_peer_address(c, 0), own_key, PEER "Raft",
                        &batch.base)
        .status;
}

/* The member's peer port is not on loopback. */
TEST(F06_outsider_stops_only_an_initial_member_without_data)
{
    /* With these flags, the member waits for longer than the test runs. */
    static const char *const slow[] = {"--election-timeout", "50000", nullptr};
    struct network *net = network_new(1);
    struct cluster *c =
        cluster_new(&(struct cluster_config){.n = 1, .network = net});
    struct member_status s;
    struct ids ids;

    cluster_start(c, 0);
    cluster_settle(c);
    step_put(c, 0, "k", "v");
    ids = find_ids(c, 0, 0);
    cluster_stop(c, 0);
    cluster_start(c, 0); /* it has data, so it does not wait */
    cluster_settle(c);
    ck_assert_int_eq(call_as_member(c, ids.cluster, ids.to),
                     ST_UNKNOWN_MEMBER_KEY);
    ck_assert_int_eq(call_as_member(c, ~ids.cluster, ids.to),
                     ST_CLUSTER_ID_MISMATCH);
    member_assert_keeps_running(c, 0);
    cluster_stop(c, 0);

    member_wipe(c, 0);
    cluster_start_with(c, 0, slow);
    step_wait_for_log(c, 0, "requests for 100000 ms");
    ck_assert(!cluster_status(c, 0, &s));
    cluster_kill(c, 0); /* the next start waits again */
    cluster_start_with(c, 0, slow);
    /* The member may exit before it has sent its response. */
    wait_until(cluster_log_has(c, 0, "has stopped to prevent a split brain"),
               ((void)call_as_member(c, ids.cluster, ids.to), short_sleep()));
    ck_assert_int_eq(cluster_wait_exit(c, 0), OTHER_DATA_STATUS);
    cluster_free(c);
    network_free(net);
}

/*
 * The bootstrap entries contain the cookie, and after a restore the key that
 * signs tokens.
 */
TEST(outsider_does_not_get_the_bootstrap_entries)
{
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 1});
    Pawl__Peer__V1__IdentifyRequest rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    struct result r;

    rq.member = member_id(c, 0);
    r = send_request(cluster_peer_address(c, 0), own_key, PEER "Identify",
                     &rq.base);
    ck_assert(r.answered);
    ck_assert_uint_eq(r.n_bootstrap_entries, 0);
    cluster_free(c);
}

/* ---- limits -------------------------------------------------------------- */

TEST(large_message_of_an_outsider_is_rejected_and_logged)
{
    static char url[1 << 20];
    char *urls = memset(url, 'x', sizeof(url) - 1);
    struct cluster *c = cluster_up(&(struct cluster_config){.n = 1});
    Pawl__Peer__V1__IdentifyRequest rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;
    struct result r;

    rq.peer_urls = &urls;
    rq.n_peer_urls = 1;
    r = send_request(cluster_peer_address(c, 0), own_key, PEER "Identify",
                     &rq.base);
    ck_assert_int_eq(r.code, GRPC_RESOURCE_EXHAUSTED);
    step_wait_for_log(c, 0, "larger than max");
    cluster_free(c);
}

int main(void)
{
    return program_run(setup, teardown);
}
