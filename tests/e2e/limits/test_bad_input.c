/*
 * test_bad_input.c - invalid input on the client port and the peer port: the
 * server rejects it and continues to serve. tests/proto/rpc has the many ways
 * to violate HTTP/2 and gRPC.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "peer.pb-c.h"
#include "raft/raft.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"
#include "tests/requests.h"
#include "tests/wire.h"

static struct cluster *cluster;
static struct client *client; /* connected before the bad input comes */

static void set_up(size_t members)
{
    cluster = cluster_up(&(struct cluster_config){
        .n = members, .heartbeat_ms = "40", .election_ms = "400"});
    cluster_settle(cluster);
    client = step_connect(cluster, 0);
    step_succeeds(client_put(client, "before", "kept", 0, nullptr));
}

static void set_up_one(void)
{
    set_up(1);
}

static void set_up_three(void)
{
    set_up(3);
}

static void assert_serves(struct client *c)
{
    struct answer a = client_put(c, "after", "served", 0, nullptr);

    ck_assert_msg(a.code == GRPC_OK, "another client: %s", a.text);
    answer_release(&a);
    a = client_get(c, "before", 0, false);
    ck_assert_msg(a.code == GRPC_OK, "another client: %s", a.text);
    ck_assert_uint_eq(a.range->n_kvs, 1);
    answer_release(&a);
}

/* After each test, an old and a new connection must still be served. */
static void tear_down(void)
{
    struct client *fresh = step_connect(cluster, 0);

    assert_serves(client);
    assert_serves(fresh);
    ck_assert_uint_eq(cluster_starts(cluster, 0), 1);
    client_free(fresh);
    client_free(client);
    for (size_t i = 0; i < cluster_size(cluster); i++) {
        cluster_stop(cluster, i);
    }
    cluster_free(cluster);
}

/* ---- not HTTP/2 at all --------------------------------------------------- */

static const struct garbage {
    const char *what, *bytes;
    size_t size;
    bool may_go_on; /* a valid prefix: the server waits for the rest */
} garbage[] = {
    {"text", "hello, is this the lock service?\r\n\r\n", 36, false},
    {"zeros", "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", 29,
     false},
    {"a TLS hello", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\x11\x22", 13,
     false},
    {"nearly the preface", "PRI * HTTP/2.0\r\n\r\nSN\r\n\r\n", 24, false},
    {"a frame of 16 MiB", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\x04",
     28, true},
    {"SETTINGS of 5 bytes",
     "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\5\4\0\0\0\0\0abcde", 38, false},
};

static int connect_and_send(const char *address, const void *data, size_t size)
{
    int fd = wire_connect((struct wire_socket){.address = address});

    (void)send(fd, data, size, 0); /* the member may have closed it already */
    return fd;
}

static bool is_closed(int fd)
{
    char bytes[4096];
    ssize_t n = recv(fd, bytes, sizeof(bytes), MSG_DONTWAIT);

    return n == 0 || (n < 0 && errno != EAGAIN);
}

static void send_garbage(const char *address, const struct garbage *g)
{
    int fd = connect_and_send(address, g->bytes, g->size);

    printf("%s to %s\n", g->what, address);
    wait_until(g->may_go_on || is_closed(fd), short_sleep());
    close(fd);
}

TEST(garbage_on_either_port_closes_the_connection, .setup = set_up_three)
{
    for (size_t i = 0; i < ARRAY_LENGTH(garbage); i++) {
        send_garbage(cluster_address(cluster, 0), &garbage[i]);
        send_garbage(cluster_peer_address(cluster, i % 3), &garbage[i]);
    }
    cluster_settle(cluster);
}

/* ---- requests that cannot be served -------------------------------------- */

/* The text may go on with details. */
static void assert_fails(struct answer *a, enum status st)
{
    const char *text = status_text(st);

    ck_assert_msg(a->code == status_code(st) &&
                      strncmp(a->text, text, strlen(text)) == 0,
                  "code %d \"%s\" and not \"%s\"", (int)a->code, a->text, text);
    answer_release(a);
}

TEST(invalid_arguments_return_the_error)
{
    struct answer a = client_put(client, "", "value", 0, nullptr);
    char *large = mem_alloc(1572864 + 2, 1);

    assert_fails(&a, ST_EMPTY_KEY);
    a = client_get(client, "", 0, false);
    assert_fails(&a, ST_EMPTY_KEY);
    a = client_delete(client, "", nullptr);
    assert_fails(&a, ST_EMPTY_KEY);
    a = client_put(client, "k", "value", 4711, nullptr);
    assert_fails(&a, ST_LEASE_NOT_FOUND);
    a = client_lease_revoke(client, 4711);
    assert_fails(&a, ST_LEASE_NOT_FOUND);
    a = client_lease_grant(client, 1, INT64_C(9000000001));
    assert_fails(&a, ST_LEASE_TTL_TOO_LARGE);
    a = client_lease_keep_alive(client, 4711);
    ck_assert_int_eq(a.code, GRPC_OK);
    ck_assert_int_eq(a.keep_alive->ttl, 0);
    answer_release(&a);
    a = client_lease_time_to_live(client, 4711);
    ck_assert_int_eq(a.code, GRPC_OK);
    ck_assert_int_eq(a.time_to_live->ttl, -1);
    answer_release(&a);
    a = client_get(client, "k", 1000000, false);
    assert_fails(&a, ST_FUTURE_REVISION);
    memset(large, 'v', 1572864 + 1);
    a = client_put(client, "k", large, 0, nullptr);
    assert_fails(&a, ST_REQUEST_TOO_LARGE);
    a = client_acquire(client, &(struct lock_request){.name = "", .ttl_s = 5});
    assert_fails(&a, ST_INVALID_LOCK_NAME);
    a = client_acquire(client, &(struct lock_request){.name = "l"});
    assert_fails(&a, ST_MISSING_LOCK_LEASE);
    a = client_get(client, "k", 0, false);
    ck_assert_uint_eq(a.range->n_kvs, 0);
    answer_release(&a);
    free(large);
}

TEST(message_above_2_mib_is_rejected_by_the_transport)
{
    static char value[(2 << 20) + 1];
    struct answer a;

    memset(value, 'v', sizeof(value) - 1);
    a = client_put(client, "k", value, 0, nullptr);
    ck_assert_int_eq(a.code, GRPC_RESOURCE_EXHAUSTED);
    ck_assert_ptr_nonnull(strstr(a.text, " vs. 2097152)"));
}

TEST(client_port_does_not_serve_peers)
{
    struct answer a =
        client_call(client, "/pawl.peer.v1.Peer/Raft", &PUT_REQUEST().base,
                    &pawl__peer__v1__hello__descriptor);

    ck_assert_str_eq(a.text, "unknown service pawl.peer.v1.Peer");
}

/* ---- the peer port ------------------------------------------------------- */

enum hello_fault {
    WRONG_CLUSTER,
    WRONG_TO,
    WRONG_FROM,
    WRONG_VERSION,
    NO_HELLO
};

static const struct bad_peer {
    enum hello_fault hello_fault;
    bool forward;
    const char *text;
} bad_peers[] = {
    {WRONG_CLUSTER, false, "pawl: cluster ID mismatch"},
    {WRONG_CLUSTER, true, "pawl: cluster ID mismatch"},
    {WRONG_TO, false,
     "pawl: member ID mismatch: the request is for another member"},
    {WRONG_FROM, false,
     "pawl: unknown member key: it does not match the server at any member's "
     "peer URL"},
    {WRONG_VERSION, true, "pawl: unsupported peer protocol version"},
    {NO_HELLO, false, "pawl: a peer stream must begin with a Hello message"},
    {NO_HELLO, true, "pawl: a peer stream must begin with a Hello message"},
};

/*
 * Messages are ignored if they come from a non-member that claims to lead in a
 * much later term.
 */
static void send_as_leader(const struct bad_peer *s, Pawl__Peer__V1__Hello *h,
                           struct call *call, struct client *c)
{
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    Pawl__Peer__V1__ForwardRequest forward =
        PAWL__PEER__V1__FORWARD_REQUEST__INIT;
    const struct raft_message m = {
        .type = RAFT_HEARTBEAT, .from = h->from, .to = h->to, .term = 1000000};
    uint8_t bytes[128];
    ProtobufCBinaryData message = {raft_message_size(&m), bytes};

    raft_message_encode(&m, bytes);
    batch.messages = &message;
    batch.n_messages = 1;
    if (s->hello_fault != NO_HELLO) {
        batch.hello = h;
        forward.hello = h;
    }
    if (s->forward) {
        call_start(call, c, "/pawl.peer.v1.Peer/Forward", &forward.base,
                   &pawl__peer__v1__forward_reply__descriptor, nullptr, 0);
    } else {
        call_start(call, c, "/pawl.peer.v1.Peer/Raft", &batch.base,
                   &pawl__peer__v1__hello__descriptor, nullptr, 0);
    }
}

TEST(unknown_member_on_the_peer_port_is_rejected,
     .runs = ARRAY_LENGTH(bad_peers), .setup = set_up_three)
{
    const struct bad_peer *s = &bad_peers[_i];
    /* A member that is new may be known a moment later. */
    enum grpc_code code = s->hello_fault == WRONG_FROM
                              ? GRPC_UNAVAILABLE
                              : GRPC_FAILED_PRECONDITION;
    struct member_status here, there, later;
    Pawl__Peer__V1__Hello h = PAWL__PEER__V1__HELLO__INIT;
    struct client *c = client_new_outsider(cluster_peer_address(cluster, 0));
    struct call call;

    ck_assert(cluster_status(cluster, 0, &here));
    ck_assert(cluster_status(cluster, 1, &there));
    h.cluster = here.cluster + (s->hello_fault == WRONG_CLUSTER);
    h.to = here.member + (s->hello_fault == WRONG_TO);
    h.from = there.member + (s->hello_fault == WRONG_FROM);
    h.version = 1 + (s->hello_fault == WRONG_VERSION);
    send_as_leader(s, &h, &call, c);
    ck_assert(call_wait(&call, WAIT_TIMEOUT_MS));
    ck_assert_msg(call.answer.code == code &&
                      strcmp(call.answer.text, s->text) == 0,
                  "code %d \"%s\" and not \"%s\"", (int)call.answer.code,
                  call.answer.text, s->text);
    client_free(c);
    cluster_settle(cluster);
    ck_assert(cluster_status(cluster, 0, &later));
    ck_assert_uint_lt(later.term, 1000);
}

/* ---- too many clients ---------------------------------------------------- */

static void set_up_few_files(void)
{
    struct rlimit few = {.rlim_cur = 200, .rlim_max = 200};

    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &few), 0); /* is inherited */
    set_up_three();
}

TEST(too_many_clients_leave_connections_for_peers, .setup = set_up_few_files)
{
    struct buffer preface = {};
    int flood[175]; /* more than its limit on open files allows */
    size_t leader = cluster_leader(cluster);
    struct client *other =
        client_new(cluster_address(cluster, (leader + 2) % 3));

    wire_preface(&preface, WIRE_WINDOW_DEFAULT);
    for (size_t i = 0; i < ARRAY_LENGTH(flood); i++) {
        flood[i] = connect_and_send(cluster_address(cluster, (leader + 1) % 3),
                                    preface.data, preface.size);
    }
    buffer_release(&preface);
    cluster_pause(cluster, leader);
    client_set_timeout(other, WAIT_TIMEOUT_MS);
    assert_serves(other); /* needs the vote of the flooded member */
    for (size_t i = 0; i < ARRAY_LENGTH(flood); i++) {
        close(flood[i]);
    }
    client_free(other);
    cluster_resume(cluster, leader);
    cluster_settle(cluster);
}

int main(void)
{
    return program_run(set_up_one, tear_down);
}
