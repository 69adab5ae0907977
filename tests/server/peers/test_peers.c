/*
 * test_peers.c - requests that are forwarded to a leader while the connection
 * to it is down: they are sent again only if they certainly were not received.
 * Also: which callers are accepted, and what counts as a liveness signal.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/logger.h"
#include "server/peers/peers.h"
#include "tests/server/fixture/fake_node.h"
#include "tests/suite.h"

#define CLUSTER 7
#define LEADER 2
#define TERM 5
/* An address that only this program uses, so that no other process takes the
 * port between two listeners. */
#define HOST "127.83.19.7"

static struct fake_node me; /* member 1. Its clock stands still. */

/* A server that stands for the leader. It counts the requests that it
 * receives. */
static struct rpc_server *leader;
static char leader_address[40];
static bool leader_answers; /* with a Hello */
static bool leader_omits_hello;
static bool leader_accepts_raft;
static bool leader_rejects_streams, leader_is_busy;
static unsigned n_rejected; /* streams */
static bool is_numbered; /* appends and requests must arrive as 1, 2, 3, ... */
static unsigned n_appends, n_heartbeats;
static unsigned n_before_heartbeat; /* appends before it */
static unsigned n_hellos, n_proposals, n_others;
static unsigned n_keepalives, n_before_keepalive; /* proposals before it */

/* ---- the member ---------------------------------------------------------- */

static void forward(void *context, raft_id to,
                    const Pawl__Peer__V1__Forward *item)
{
    (void)context;
    peers_forward(me.peers, to, item);
}

static void start_member(void)
{
    const struct initial_member initial_members[] = {
        {.name = "", .peer_url = "http://" HOST ":1"},
        {.name = "",
         .peer_url = arena_printf(&me.arena, "http://%s", leader_address)},
    };
    const struct raft_start log =
        fake_node_first_log(&me.arena, initial_members, 2);

    me.now_ms = 1000;
    me.env.forward = forward;
    me.peers = peers_new(
        me.loop, &(struct peers_config){.cluster_id = CLUSTER, .self = 1});
    fake_node_start(&me, &log);
    node_iteration(me.node);
    ck_assert_uint_eq(applier_index(me.applier), 1);
}

/* Deliver a heartbeat, so that the member has a leader. */
static void hear_of_leader(void)
{
    const struct raft_message m = {
        .type = RAFT_HEARTBEAT, .from = LEADER, .to = 1, .term = TERM};

    ck_assert_int_eq(node_step(me.node, &m), RAFT_OK);
}

static void iterate_without_time(void)
{
    event_base_loop(me.base, EVLOOP_ONCE);
    (void)fake_node_sync(&me);
    node_iteration(me.node);
    peers_flush(me.peers);
    rpc_loop_flush(me.loop);
}

static void turn(void)
{
    event_base_loop(me.base, EVLOOP_ONCE);
    rpc_loop_flush(me.loop);
}

static void tick(void)
{
    hear_of_leader();
    node_tick(me.node);
    iterate_without_time();
}

/* ---- the leader ---------------------------------------------------------- */

static void reject(struct rpc_call *c)
{
    n_rejected++;
    rpc_call_finish(c, GRPC_FAILED_PRECONDITION, "pawl: not on this one");
}

static void respond_busy(struct rpc_call *c, const Pawl__Peer__V1__Forward *to)
{
    Pawl__Peer__V1__ForwardReply reply = PAWL__PEER__V1__FORWARD_REPLY__INIT;
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    Pawl__Peer__V1__ForwardResult *items = &result;

    result.request = to->request;
    result.term = to->term;
    result.status = PAWL__PEER__V1__FORWARD_STATUS__FORWARD_BUSY;
    reply.items = &items;
    reply.n_items = 1;
    rpc_call_send(c, &reply.base);
}

static void on_request(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__ForwardRequest *rq =
        (const Pawl__Peer__V1__ForwardRequest *)m;
    Pawl__Peer__V1__ForwardReply reply = PAWL__PEER__V1__FORWARD_REPLY__INIT;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;

    if (leader_rejects_streams) {
        reject(c);
        return;
    }
    hello.cluster = CLUSTER;
    hello.from = LEADER;
    hello.to = 1;
    reply.hello = leader_omits_hello ? nullptr : &hello;
    n_hellos += rq->hello != nullptr;
    if (leader_answers && rq->hello != nullptr) {
        rpc_call_send(c, &reply.base);
    }
    for (size_t i = 0; i < rq->n_items; i++) {
        if (rq->items[i]->what_case == PAWL__PEER__V1__FORWARD__WHAT_PROPOSE) {
            const Pawl__Peer__V1__Forward *item = rq->items[i];

            n_proposals++;
            if (leader_is_busy) {
                respond_busy(c, item);
            }
            ck_assert(!is_numbered || (item->request == n_proposals &&
                                       item->propose.data[0] == n_proposals));
        } else if (rq->items[i]->what_case ==
                   PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE) {
            n_keepalives++;
            n_before_keepalive = n_proposals;
        } else {
            n_others++;
        }
    }
}

static void count_raft_message(ProtobufCBinaryData bytes)
{
    struct raft_message m;

    ck_assert(raft_message_decode(&m, bytes.data, bytes.len));
    n_appends += m.type == RAFT_APPEND_ENTRIES;
    ck_assert(!is_numbered || m.log_index == n_appends);
    if (m.type == RAFT_HEARTBEAT) {
        n_heartbeats++;
        n_before_heartbeat = n_appends;
    }
    raft_message_release(&m);
}

static void on_raft_batch(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__RaftBatch *batch =
        (const Pawl__Peer__V1__RaftBatch *)m;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;

    if (!leader_accepts_raft) {
        reject(c);
        return;
    }
    if (batch->hello != nullptr) {
        hello.cluster = CLUSTER;
        hello.from = LEADER;
        hello.to = 1;
        rpc_call_send(c, &hello.base);
    }
    for (size_t i = 0; i < batch->n_messages; i++) {
        count_raft_message(batch->messages[i]);
    }
}

static const struct rpc_method methods[] = {
    {
        .path = "/pawl.peer.v1.Peer/Raft",
        .client_streams = true,
        .request = &pawl__peer__v1__raft_batch__descriptor,
        .on_message = on_raft_batch,
    },
    {
        .path = "/pawl.peer.v1.Peer/Forward",
        .client_streams = true,
        .request = &pawl__peer__v1__forward_request__descriptor,
        .on_message = on_request,
    },
};

static void leader_listens(const char *address)
{
    struct rpc_limits limits;
    int port;

    rpc_limits_defaults(&limits);
    leader = rpc_server_new(me.loop, &limits);
    rpc_server_add(leader, methods, ARRAY_LENGTH(methods), nullptr);
    ck_assert_int_eq(rpc_server_listen(leader, address, &port), 0);
    snprintf(leader_address, sizeof(leader_address), HOST ":%d", port);
}

static void leader_is_gone(void)
{
    rpc_server_free(leader);
    leader = nullptr;
}

/* ---- one write ----------------------------------------------------------- */

static struct fake_write put;

static void propose(void)
{
    fake_node_propose(&me, &put, PUT_COMMAND());
}

/* A message without a response, such as a report, that delays the next one. */
static void forward_report(void)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_REPORT;
    peers_forward(me.peers, LEADER, &item);
}

static void setup(void)
{
    fake_node_init(&me, 1);
    fake_node_add_loop(&me);
    leader_listens(HOST ":0");
    leader_answers = true;
    n_hellos = n_proposals = n_others = 0;
    start_member();
}

static void teardown(void)
{
    rpc_server_free(leader);
    fake_node_release(&me);
}

/* ---- tests --------------------------------------------------------------- */

TEST(B15_write_is_sent_later_if_the_leader_refuses_the_connection)
{
    leader_is_gone();
    hear_of_leader();
    propose();
    wait_until(put.proposal.term == TERM,
               iterate_without_time()); /* on its way */
    wait_until(put.proposal.state == PROPOSAL_WAITING,
               iterate_without_time()); /* and back */
    node_tick(me.node); /* It is too early for another connection attempt. */
    node_iteration(me.node);
    ck_assert_int_eq(put.proposal.state, PROPOSAL_SENT);
    peers_flush(me.peers);
    ck_assert_int_eq(put.proposal.state, PROPOSAL_WAITING);
    leader_listens(leader_address);
    wait_until(n_proposals > 0, tick());
    ck_assert_uint_eq(n_proposals, 1);
}

/* A connection attempt has just failed, so the member waits before the next
 * one. */
TEST(B15_write_is_sent_later_if_the_connection_has_just_failed)
{
    leader_is_gone();
    forward_report();
    iterate_without_time();
    leader_listens(leader_address);
    hear_of_leader();
    propose();
    wait_until(n_proposals > 0, tick());
    ck_assert_uint_eq(n_proposals, 1);
}

/* The write may be in the leader's log. Only the replicated log can show
 * whether it is. */
TEST(B15_write_that_the_leader_may_have_received_is_not_sent_again)
{
    hear_of_leader();
    propose();
    wait_until(n_proposals == 1, iterate_without_time());
    leader_is_gone();
    leader_listens(leader_address);
    wait_until(n_others > 0, (forward_report(), tick()));
    for (int i = 0; i < 5; i++) {
        tick();
    }
    ck_assert_uint_eq(n_proposals, 1);
    ck_assert_int_eq(put.proposal.state, PROPOSAL_SENT);
}

/* Until the hello arrives, the server at the leader's address may be another
 * member. */
TEST(requests_are_sent_after_the_leader_has_sent_its_hello)
{
    leader_answers = false;
    hear_of_leader();
    propose();
    wait_until(n_hellos == 1, iterate_without_time());
    iterate_without_time();
    ck_assert_uint_eq(n_proposals, 0);
    test_clock_advance(500);
    leader_is_gone();
    leader_listens(leader_address);
    wait_until(put.proposal.state == PROPOSAL_WAITING, iterate_without_time());
    leader_answers = true;
    wait_until(n_proposals == 1, tick());
}

/* The node is freed before the peers. */
TEST(member_stops_while_a_request_waits_for_the_hello)
{
    leader_answers = false;
    hear_of_leader();
    propose();
    wait_until(n_hellos == 1, iterate_without_time());
}

TEST(write_fails_with_the_error_of_the_leader)
{
    leader_is_busy = true;
    hear_of_leader();
    propose();
    wait_until(put.done == 1, iterate_without_time());
    ck_assert_int_eq(put.st, ST_TOO_MANY_REQUESTS);
}

TEST(server_that_responds_without_a_hello_gets_no_requests)
{
    leader_omits_hello = true;
    hear_of_leader();
    propose();
    wait_until(n_hellos > 1 || n_proposals > 0, tick());
    ck_assert_uint_eq(n_proposals, 0);
    leader_omits_hello = false;
    wait_until(n_proposals == 1, tick());
}

/* The size of a message between members is limited. The writes that waited for
 * a leader may be larger than that limit together. */
TEST(requests_that_waited_for_a_leader_are_sent_in_parts)
{
    static uint8_t bytes[1000000];
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_PROPOSE;
    item.propose.data = bytes;
    item.propose.len = sizeof(bytes);
    is_numbered = true;
    for (uint8_t i = 1; i <= 5; i++) { /* this leader takes 2 MiB */
        item.request = bytes[0] = i;
        peers_forward(me.peers, LEADER, &item);
    }
    wait_until(n_proposals == 5, iterate_without_time());
}

/* Returns false if the member has dropped any of the messages. */
static bool is_sent(const struct raft_message *m, size_t n)
{
    struct peers_state before, after;

    ck_assert(peers_state_at(me.peers, 0, &before));
    peers_send(me.peers, m, n);
    ck_assert(peers_state_at(me.peers, 0, &after));
    return after.n_unsent == before.n_unsent;
}

/* Every second append is large. If _i is 1, the member sends them until they
 * exceed the limit of the queue, as when the connection is stuck. */
TEST(appends_arrive_once_and_in_order_unless_the_queue_is_full, .runs = 2)
{
    static uint8_t bytes[1000000];
    struct raft_entry entries[8];
    struct raft_message m[8];
    unsigned n_sent = 0;

    leader_accepts_raft = true;
    for (size_t i = 0; i < ARRAY_LENGTH(m); i++) {
        entries[i] = (struct raft_entry){
            i + 2, TERM, RAFT_ENTRY_COMMAND, i % 2 * sizeof(bytes), bytes, 0};
        m[i] = (struct raft_message){.type = RAFT_APPEND_ENTRIES,
                                     .from = 1,
                                     .to = LEADER,
                                     .term = TERM,
                                     .log_index = i + 1,
                                     .log_term = TERM,
                                     .entries = &entries[i],
                                     .n_entries = 1};
    }
    wait_until(is_sent(m, 1), iterate_without_time());
    wait_until(n_appends == 1, iterate_without_time());
    n_appends = 0;
    is_numbered = _i == 0;
    while (n_sent < (_i == 0 ? 1 : 20) && is_sent(m, ARRAY_LENGTH(m))) {
        n_sent++;
    }
    ck_assert(n_sent > 0 && n_sent < 20);
    wait_until(n_appends >= n_sent * ARRAY_LENGTH(m), iterate_without_time());
}

TEST(B15_write_waits_if_the_member_has_no_link_to_its_leader)
{
    const struct raft_message heartbeat = {
        .type = RAFT_HEARTBEAT, .from = 9, .to = 1, .term = TERM};

    ck_assert_int_eq(node_step(me.node, &heartbeat), RAFT_OK);
    propose();
    node_iteration(me.node);
    ck_assert(put.proposal.term == TERM &&
              put.proposal.state == PROPOSAL_WAITING);
}

static bool hello_accepted, hello_rejected;
static struct rpc_call *their_stream; /* as leader_calls() opened it */
static uint64_t incarnation;          /* of the connecting process */

static void on_hello_accepted(struct rpc_call *c, const ProtobufCMessage *m)
{
    (void)c;
    (void)m;
    hello_accepted = true;
}

static void on_turned_away(struct rpc_call *c, enum grpc_code code,
                           const char *text, bool maybe_processed)
{
    (void)c;
    (void)text;
    (void)maybe_processed;
    hello_rejected = code == GRPC_FAILED_PRECONDITION;
}

/* The leader opens its stream to us. */
static void say_hello(void)
{
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;

    hello.cluster = CLUSTER;
    hello.from = LEADER;
    hello.to = 1;
    hello.version = 1;
    hello.incarnation = incarnation;
    batch.hello = &hello;
    rpc_call_send(their_stream, &batch.base);
}

static struct rpc_channel *leader_calls(struct rpc_server **server)
{
    static const struct rpc_call_events events = {
        .on_message = on_hello_accepted, .on_close = on_turned_away};
    struct rpc_channel_config config = {.connect_timeout_ms = 10000};
    struct rpc_channel *channel;
    struct rpc_limits limits;
    char address[40];
    int port;

    rpc_limits_defaults(&config.limits);
    limits = config.limits;
    limits.limits_unauthenticated = true; /* as on the peer port */
    *server = rpc_server_new(me.loop, &limits);
    peers_serve(me.peers, *server);
    ck_assert_int_eq(rpc_server_listen(*server, HOST ":0", &port), 0);
    snprintf(address, sizeof(address), HOST ":%d", port);
    config.address = address;
    channel = rpc_channel_new(me.loop, &config);
    their_stream = rpc_call_start(channel, "/pawl.peer.v1.Peer/Raft",
                                  &pawl__peer__v1__hello__descriptor, nullptr,
                                  0, 0, &events, nullptr);
    say_hello();
    return channel;
}

TEST(A10_member_that_reconnects_gets_a_connection_back_at_once)
{
    struct rpc_server *server;
    struct rpc_channel *channel;

    leader_is_gone();
    hear_of_leader();
    propose();
    wait_until(put.proposal.term == TERM, iterate_without_time());
    wait_until(put.proposal.state == PROPOSAL_WAITING,
               iterate_without_time()); /* the link has failed */
    leader_listens(leader_address);
    hello_accepted = false;
    channel = leader_calls(&server);
    wait_until(hello_accepted, iterate_without_time());
    forward_report(); /* once: it is sent now, or never */
    wait_until(n_others == 1, iterate_without_time());
    rpc_channel_free(channel);
    rpc_server_free(server);
}

TEST(streams_for_requests_are_open_before_the_first_request)
{
    leader_accepts_raft = true;
    wait_until(n_hellos == 2, tick());
    ck_assert_uint_eq(n_proposals + n_keepalives, 0);
}

/* A keepalive is useless if it arrives after its lease has expired. */
TEST(I13_keepalive_overtakes_forwarded_writes)
{
    static uint8_t bytes[1000000];
    Pawl__Peer__V1__Forward write = PAWL__PEER__V1__FORWARD__INIT;
    Pawl__Peer__V1__Forward keepalive = PAWL__PEER__V1__FORWARD__INIT;

    write.what_case = PAWL__PEER__V1__FORWARD__WHAT_PROPOSE;
    write.propose.data = bytes;
    write.propose.len = sizeof(bytes);
    keepalive.what_case = PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE;
    for (int i = 0; i < 30; i++) {
        peers_forward(me.peers, LEADER, &write);
    }
    peers_forward(me.peers, LEADER, &keepalive);
    wait_until(n_proposals == 30 && n_keepalives == 1, iterate_without_time());
    ck_assert_uint_lt(n_before_keepalive, 20);
}

/* ---- answers ------------------------------------------------------------- */

struct requester {
    unsigned n_hellos, n_answers;
    uint64_t last; /* the request of the last answer */
};

static void on_answer(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__ForwardReply *reply =
        (const Pawl__Peer__V1__ForwardReply *)m;
    struct requester *a = rpc_call_context(c);

    a->n_hellos += reply->hello != nullptr;
    a->n_answers += (unsigned)reply->n_items;
    if (reply->n_items > 0) {
        a->last = reply->items[reply->n_items - 1]->request;
    }
}

static struct rpc_call *ask(struct rpc_channel *channel, struct requester *a)
{
    static const struct rpc_call_events events = {.on_message = on_answer};
    Pawl__Peer__V1__ForwardRequest request =
        PAWL__PEER__V1__FORWARD_REQUEST__INIT;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;
    struct rpc_call *call = rpc_call_start(
        channel, "/pawl.peer.v1.Peer/Forward",
        &pawl__peer__v1__forward_reply__descriptor, nullptr, 0, 0, &events, a);

    hello.cluster = CLUSTER;
    hello.from = LEADER;
    hello.to = 1;
    hello.version = 1;
    request.hello = &hello;
    rpc_call_send(call, &request.base);
    return call;
}

/* The leader has two streams, each on its own connection. The stream that it
 * has abandoned may arrive after the new one, and ends soon after that. */
TEST(B15_responses_use_the_stream_of_the_requests)
{
    Pawl__Peer__V1__ForwardRequest again =
        PAWL__PEER__V1__FORWARD_REQUEST__INIT;
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;
    struct requester newer = {}, older = {};
    unsigned n_answers = 0;
    struct rpc_server *server;
    struct rpc_channel *channel = leader_calls(&server);
    struct rpc_call *live = ask(channel, &newer), *given_up;

    wait_until(newer.n_hellos == 1, iterate_without_time());
    given_up = ask(channel, &older);
    wait_until(older.n_hellos == 1, iterate_without_time());
    rpc_call_cancel(their_stream);
    rpc_call_cancel(given_up);
    rpc_call_send(live, &again.base);
    wait_until(newer.n_answers > 0,
               (peers_forward_reply(me.peers, LEADER, &result),
                iterate_without_time()));
    ck_assert_uint_eq(older.n_answers, 0);
    /* A response is not repeated with the next one. */
    for (unsigned i = 1; i <= 2; i++) {
        result.request = i;
        peers_forward_reply(me.peers, LEADER, &result);
        wait_until(newer.last == i, iterate_without_time());
        ck_assert(i == 1 || newer.n_answers == n_answers + 1);
        n_answers = newer.n_answers;
    }
    /* A response is dropped if its stream has ended. */
    peers_stop(me.peers);
    peers_forward_reply(me.peers, LEADER, &result);
    (void)ask(channel, &older);
    wait_until(older.n_hellos == 2, turn());
    result.request = 3;
    peers_forward_reply(me.peers, LEADER, &result);
    wait_until(older.last == 3, iterate_without_time());
    ck_assert_uint_eq(older.n_answers, 1);
    rpc_channel_free(channel);
    rpc_server_free(server);
}

/* ---- lost logs ----------------------------------------------------------- */

TEST(F6_rejected_member_uses_a_new_connection)
{
    const struct raft_message m = {
        .type = RAFT_HEARTBEAT_RESPONSE, .from = 1, .to = LEADER, .term = TERM};
    struct rpc_stats stats = {};

    wait_until(stats.connections >= 3,
               (peers_send(me.peers, &m, 1), iterate_without_time(),
                rpc_server_get_stats(leader, &stats)));
    /* The same applies to the three other streams. */
    leader_accepts_raft = true;
    wait_until(peers_is_linked(me.peers, LEADER), iterate_without_time());
    leader_accepts_raft = false;
    leader_rejects_streams = true;
    wait_until(n_rejected >= 20,
               (iterate_without_time(), test_clock_advance(10)));
    rpc_server_get_stats(leader, &stats);
    ck_assert_uint_gt(stats.connections, n_rejected);
}

/* ---- two processes of one member ----------------------------------------- */

static bool is_accepted(uint64_t caller, struct rpc_channel **channel,
                        struct rpc_server **server)
{
    incarnation = caller;
    hello_accepted = hello_rejected = false;
    *channel = leader_calls(server);
    wait_until(hello_accepted || hello_rejected, iterate_without_time());
    incarnation = 0;
    return hello_accepted;
}

/* A second process was started on a copy of the member's data directory. The
 * two processes could vote twice in one term. */
TEST(F6_second_process_of_a_member_is_rejected_until_the_first_is_gone)
{
    struct rpc_channel *first, *second;
    struct rpc_server *servers[2];

    ck_assert(is_accepted(7, &first, &servers[0]));
    ck_assert(!is_accepted(8, &second, &servers[1]));
    rpc_channel_free(second);
    rpc_server_free(servers[1]);
    rpc_channel_free(first);
    wait_until(is_accepted(8, &second, &servers[1]),
               (rpc_channel_free(second), rpc_server_free(servers[1])));
    rpc_channel_free(second);
    rpc_server_free(servers[0]);
    rpc_server_free(servers[1]);
}

/* ---- forged messages ----------------------------------------------------- */

static unsigned n_impossible;

static void count_impossible(enum log_level level, const char *text)
{
    n_impossible +=
        level == LOG_ERROR && strstr(text, "implausibly far ahead") != nullptr;
}

static ProtobufCBinaryData encode(const struct raft_message *m)
{
    size_t size = raft_message_size(m);
    ProtobufCBinaryData bytes = {size, arena_alloc(&me.arena, size)};

    raft_message_encode(m, bytes.data);
    return bytes;
}

/* Such a term comes from a member that an attacker controls, or that has faulty
 * memory. */
TEST(A19_impossible_term_of_a_member_is_rejected_and_logged_once)
{
    const struct log_sink sink = {.write = count_impossible};
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    const struct raft_message forged = {
        .type = RAFT_HEARTBEAT, .from = LEADER, .to = 1, .term = INT64_MAX - 1};
    const struct raft_message real = {
        .type = RAFT_HEARTBEAT, .from = LEADER, .to = 1, .term = TERM + 1};
    ProtobufCBinaryData messages[] = {encode(&forged), encode(&forged),
                                      encode(&real)};
    struct rpc_server *server;
    struct rpc_channel *channel = leader_calls(&server);

    logger_set_sink(&sink);
    hello_accepted = false;
    wait_until(hello_accepted, turn());
    hear_of_leader();
    batch.messages = messages;
    batch.n_messages = ARRAY_LENGTH(messages);
    rpc_call_send(their_stream, &batch.base);
    wait_until(raft_current_term(node_raft(me.node)) != TERM, turn());
    ck_assert_uint_eq(raft_current_term(node_raft(me.node)), TERM + 1);
    ck_assert_uint_eq(n_impossible, 1);
    rpc_channel_free(channel);
    rpc_server_free(server);
}

/* ---- liveness signals ---------------------------------------------------- */

TEST(B13_heartbeat_overtakes_appends)
{
    static uint8_t bytes[1000000];
    const struct raft_entry entry = {.index = 1,
                                     .term = TERM,
                                     .type = RAFT_ENTRY_COMMAND,
                                     .size = sizeof(bytes),
                                     .data = bytes};
    struct raft_message m = {
        .type = RAFT_APPEND_ENTRIES, .from = 1, .to = LEADER, .term = TERM};

    leader_accepts_raft = true;
    wait_until(n_appends > 0 && peers_is_linked(me.peers, LEADER),
               (peers_send(me.peers, &m, 1), iterate_without_time()));
    m.entries = &entry;
    m.n_entries = 1;
    n_appends = 0;
    for (int i = 0; i < 30; i++) {
        peers_send(me.peers, &m, 1);
    }
    m = (struct raft_message){
        .type = RAFT_HEARTBEAT, .from = 1, .to = LEADER, .term = TERM};
    peers_send(me.peers, &m, 1);
    wait_until(n_appends >= 30 && n_heartbeats == 1, iterate_without_time());
    ck_assert_uint_lt(n_before_heartbeat, 20);
}

/* The bytes are not a valid Raft message, so only their arrival can count. They
 * need several event loop iterations, because they exceed the window of the
 * connection. */
TEST(B13_leader_is_not_suspected_while_a_large_append_arrives)
{
    static uint8_t bytes[2000000];
    ProtobufCBinaryData message = {sizeof(bytes), bytes};
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    struct rpc_server *server;
    struct rpc_channel *channel = leader_calls(&server);

    leader_accepts_raft = true;
    wait_until(hello_accepted, iterate_without_time());
    hear_of_leader();
    batch.messages = &message;
    batch.n_messages = 1;
    rpc_call_send(their_stream, &batch.base);
    for (unsigned ms = 0; ms < 250; ms += me.config.tick_ms) {
        node_tick(me.node);
    }
    wait_until(rpc_call_queued(their_stream) == 0, iterate_without_time());
    node_tick(me.node);
    ck_assert(raft_has_active_leader(node_raft(me.node)));
    /* An open but idle stream is not a liveness signal. */
    wait_until(!raft_has_active_leader(node_raft(me.node)),
               (node_tick(me.node), iterate_without_time()));
    rpc_channel_free(channel);
    rpc_server_free(server);
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(setup, teardown);
}
