/*
 * test_hello.c - a member connects to all members whose address it has, even if
 * it has nothing to send, and a removed member is rejected as removed. Only one
 * member runs; a server stands for the second one.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/logger.h"
#include "server/join/bootstrap.h"
#include "server/peers/peers.h"
#include "server/peers/quorum.h"
#include "server/state/members.h"
#include "tests/server/fixture/fake_node.h"
#include "tests/suite.h"

#define CLUSTER 7

#define RAFT_STREAMS 2 /* one for appends, one for the other messages */

static struct fake_node me;      /* member 1 */
static struct rpc_server *other; /* stands for member 2 */
static struct fake_node them;    /* only the event loop of that server */
static bool other_hangs;
static char other_url[48];
/* The calls and messages that member 2 has received. */
static unsigned n_calls, n_messages;
/* Member 2 rejects calls with this status, unless it is ST_OK. */
static enum status other_rejects;
/* The stream that member 2 has accepted last. */
static struct rpc_call *their_stream;
static enum peers_rejection rejected;

/* ---- the other ----------------------------------------------------------- */

static void on_batch(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Pawl__Peer__V1__RaftBatch *batch =
        (const Pawl__Peer__V1__RaftBatch *)m;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;

    ck_assert_ptr_nonnull(batch->hello);
    ck_assert_uint_eq(batch->hello->from, 1);
    ck_assert_uint_eq(batch->hello->to, 2);
    n_calls++;
    n_messages += (unsigned)batch->n_messages;
    hello.cluster = CLUSTER;
    hello.from = 2;
    if (other_rejects != ST_OK) {
        rpc_call_fail_with(c, other_rejects, "a text for people");
    } else {
        rpc_call_send(c, &hello.base);
        their_stream = c;
    }
}

static void other_hangs_up(void)
{
    rpc_call_finish(their_stream, GRPC_UNAVAILABLE, "stopped");
}

static const struct rpc_method methods[] = {{
    .path = "/pawl.peer.v1.Peer/Raft",
    .client_streams = true,
    .request = &pawl__peer__v1__raft_batch__descriptor,
    .on_message = on_batch,
}};

/* ---- the member ---------------------------------------------------------- */

static void on_rejected(void *context, enum peers_rejection why)
{
    (void)context;
    rejected = why;
}

static void start_node(const struct raft_start *start)
{
    fake_node_start(&me, start);
    node_iteration(me.node);
}

/* Start member 1 as a learner; member 2 is the only voter. The log has this
 * configuration once or twice, and `commit` (0 to 2) is its commit index. */
static void build_node(raft_index commit)
{
    const struct initial_member initial_members[] = {
        {.name = "", .is_learner = true},
        {.name = "two", .peer_url = other_url},
    };
    struct raft_start log = fake_node_first_log(&me.arena, initial_members, 2);
    struct raft_entry entries[] = {log.entries[0], log.entries[0]};

    entries[1].index = 2;
    log.entries = entries;
    log.n_entries = commit > 1 ? commit : 1;
    log.hard_state.commit = commit;
    start_node(&log);
    ck_assert_uint_eq(applier_index(me.applier), commit);
}

static void setup(void)
{
    struct peers_config pc = {.cluster_id = CLUSTER,
                              .self = 1,
                              .reconnect_ms = 10,
                              .removed_contact_ms = 1000,
                              .on_rejected = on_rejected};

    fake_node_init(&me, 1);
    fake_node_add_loop(&me);
    me.clock = nullptr;
    fake_node_init(&them, 2);
    fake_node_add_loop(&them);
    fake_node_listen(&them);
    other = them.server;
    snprintf(other_url, sizeof(other_url), "http://%s", them.address);
    rpc_server_add(other, methods, 1, nullptr);
    fake_node_listen(&me); /* the member's own port */
    me.peers = peers_new(me.loop, &pc);
    peers_serve(me.peers, me.server);
    n_calls = n_messages = 0;
    other_rejects = ST_OK;
    rejected = 0;
}

static void teardown(void)
{
    rpc_server_free(me.server);
    rpc_server_free(other);
    fake_node_release(&me);
    fake_node_release(&them);
}

static void turn(void)
{
    node_iteration(me.node);
    peers_flush(me.peers);
    rpc_loop_flush(me.loop);
    if (!other_hangs) {
        event_base_loop(them.base, EVLOOP_NONBLOCK);
        rpc_loop_flush(them.loop);
    }
    event_base_loop(me.base, EVLOOP_ONCE);
}

#define until(x) wait_until(x, turn())

static void pass_ms(unsigned ms)
{
    for (uint64_t end_ms = clock_ms() + ms; clock_ms() < end_ms;) {
        turn();
        test_clock_advance(10);
    }
}

/* ---- calling ------------------------------------------------------------- */

/* The member has no message to send, because a learner requests no votes. If _i
 * is 1, member 2 leaves the list before its rejection has arrived. */
TEST(C11_member_without_a_leader_connects_and_learns_of_its_removal, .runs = 2)
{
    build_node(1);
    if (_i == 1) {
        peers_flush(me.peers);
        peers_set_members(me.peers, nullptr, 0);
    }
    other_rejects = ST_MEMBER_REMOVED;
    until(rejected != 0);
    ck_assert_int_eq(rejected, PEERS_REMOVED);
    ck_assert_uint_eq(n_messages, 0);
}

/*
 * Start member 1 with a configuration of the voters from first to last. Returns
 * whether its Hello to member 2 has the identity of the cluster.
 */
static bool sends_identity(raft_id first, raft_id last)
{
    char *urls[] = {other_url};
    struct member voters[] = {
        {.id = 1, .name = (char *)"", .peer_urls = urls, .n_peer_urls = 1},
        {.id = 2, .name = (char *)"", .peer_urls = urls, .n_peer_urls = 1},
    };
    const struct cluster_identity identity = {.token_hash = 5, .cookie = 6};
    struct raft_start log = fake_node_first_log(&me.arena, nullptr, 2);
    struct raft_entry entry = log.entries[0];
    struct buffer configuration = {};
    Pawl__Peer__V1__Hello hello;
    bool is_sent;

    bootstrap_encode(&voters[first - 1], last - first + 1, identity,
                     &configuration);
    entry.data = arena_copy(&me.arena, configuration.data, configuration.size);
    entry.size = configuration.size;
    buffer_release(&configuration);
    log.entries = &entry;
    start_node(&log);
    peers_hello(me.peers, 2, &hello);
    is_sent = hello.token_hash != 0;
    ck_assert_uint_eq(hello.token_hash, is_sent ? identity.token_hash : 0);
    ck_assert_uint_eq(hello.cookie, is_sent ? identity.cookie : 0);
    return is_sent;
}

TEST(J8_identity_is_sent_between_members_of_the_configuration)
{
    ck_assert(sends_identity(1, 2));
}

/* A new member of a forced cluster reads the log from its beginning, and so
 * calls the members of the old cluster. They must not stop. */
TEST(J8_identity_is_sent_only_by_a_member_of_the_configuration)
{
    ck_assert(!sends_identity(2, 2));
}

/* A forced member still calls the members that it has left. */
TEST(J8_identity_is_sent_only_to_a_member_of_the_configuration)
{
    ck_assert(!sends_identity(1, 1));
}

/* The address may be a mistake in 'member add', and belong to a member of an
 * unrelated cluster. */
TEST(F6_address_is_named_only_for_a_member_with_a_key)
{
    struct member two = {.id = 2, .peer_key = {1}};
    Pawl__Peer__V1__Hello hello;

    build_node(1);
    peers_hello(me.peers, 2, &hello);
    ck_assert_str_eq(hello.to_address, "");
    peers_bootstrap(me.peers, &two, 1);
    peers_hello(me.peers, 2, &hello);
    ck_assert_str_eq(hello.to_address, other_url + strlen("http://"));
    two.peer_key[0] = 2; /* Nobody can replace a key that is known. */
    peers_bootstrap(me.peers, &two, 1);
    ck_assert_uint_eq(peers_key_of(me.peers, 2).data[0], 1);
    peers_set_members(me.peers, nullptr, 0);
    peers_hello(me.peers, 2, &hello);
    ck_assert_str_eq(hello.to_address, "");
}

TEST(C11_member_that_applied_nothing_connects_to_members_in_its_log)
{
    build_node(0);
    ck_assert(!peers_needs_member_list(me.peers));
    other_rejects = ST_MEMBER_REMOVED;
    until(rejected == PEERS_REMOVED);
}

/* An open stream is not opened again: the other member ends it if it has a
 * rejection to report. */
TEST(connected_member_gets_no_second_connection)
{
    build_node(1);
    until(n_calls == RAFT_STREAMS);
    pass_ms(300);
    ck_assert_uint_eq(n_calls, RAFT_STREAMS);
    ck_assert_int_eq(rejected, 0);
}

static void hear_leader(void)
{
    const struct raft_message heartbeat = {
        .type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 1};

    ck_assert_int_eq(node_step(me.node, &heartbeat), RAFT_OK);
}

/* Two followers have nothing to send to each other. */
TEST(member_is_connected_though_there_is_nothing_to_send)
{
    build_node(1);
    hear_leader();
    until(n_calls == RAFT_STREAMS && peers_is_linked(me.peers, 2));
    ck_assert(raft_has_active_leader(node_raft(me.node)));
    ck_assert_uint_eq(n_messages, 0);
    other_hangs_up();
    until(n_calls == RAFT_STREAMS + 1 && peers_is_linked(me.peers, 2));
}

/* Its connection stays open, as after SIGSTOP or a power failure. */
TEST(A10_member_that_hangs_is_reported_and_then_disconnected)
{
    uint64_t began_ms;
    struct quorum *q;

    build_node(1);
    q = quorum_new(me.node, me.peers, 1, 1000);
    until(peers_is_linked(me.peers, 2));
    pass_ms(5000);
    ck_assert_ptr_null(strstr(quorum_problem(q), "no quorum"));
    other_hangs = true;
    began_ms = clock_ms();
    until(strstr(quorum_problem(q), "no quorum") != nullptr);
    ck_assert(peers_is_linked(me.peers, 2));
    hear_leader();
    until(!peers_is_linked(me.peers, 2));
    ck_assert_uint_lt(clock_ms() - began_ms, 10000);
    ck_assert(!raft_has_active_leader(node_raft(me.node)));
    quorum_free(q);
}

/* The connected member may be removed too, and not know it. */
TEST(C11_member_without_a_list_asks_for_one_until_it_has_a_leader)
{
    char *url = other_url;
    const struct member two = {.id = 2, .peer_urls = &url, .n_peer_urls = 1};
    struct quorum *q;

    start_node(&(struct raft_start){});
    peers_bootstrap(me.peers, &two, 1);
    until(peers_is_linked(me.peers, 2));
    q = quorum_new(me.node, me.peers, 1, 1000); /* It knows of no voter yet. */
    ck_assert_ptr_nonnull(strstr(quorum_problem(q), "no quorum: 0 of"));
    quorum_free(q);
    ck_assert(peers_needs_member_list(me.peers));
    hear_leader();
    ck_assert(!peers_needs_member_list(me.peers));
}

/* The caller may be a leader that the connected member does not know either. */
TEST(member_asks_for_an_unknown_key_until_it_has_a_leader)
{
    build_node(1);
    until(peers_is_linked(me.peers, 2));
    ck_assert(!peers_needs_member_list(me.peers));
    peers_connect_soon(me.peers);
    ck_assert(peers_needs_member_list(me.peers));
    hear_leader();
    ck_assert(!peers_needs_member_list(me.peers));
    other_hangs_up();
    until(!peers_is_linked(me.peers, 2));
    hear_leader();
    ck_assert(peers_needs_member_list(me.peers)); /* it has no connection */
}

/* A FetchReply may contain an entry of the maximum size. */
TEST(response_may_exceed_the_default_size_limit)
{
    static uint8_t bytes[3 << 20];
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;

    build_node(1);
    until(n_calls == RAFT_STREAMS);
    hello.cluster = CLUSTER;
    hello.from = 2;
    hello.key = (ProtobufCBinaryData){sizeof(bytes), bytes};
    rpc_call_send(their_stream, &hello.base);
    rpc_call_fail(their_stream, ST_MEMBER_REMOVED);
    until(rejected == PEERS_REMOVED);
}

/* The other member may be overloaded or far away. */
TEST(slow_handshake_is_abandoned_only_for_a_new_address)
{
    char url[] = FAKE_NODE_URL, *urls = url;
    const struct member moved = {.id = 2, .peer_urls = &urls, .n_peer_urls = 1};
    struct peers_state s;
    uint64_t began_ms;

    /* An attempt may last more than three election timeouts. */
    ck_assert_uint_gt(peers_attempt_ms(5000), 3 * 5000);
    build_node(1);
    other_hangs = true;
    pass_ms(3000);
    ck_assert(peers_state_at(me.peers, 0, &s) && s.failure[0] == '\0');
    peers_set_members(me.peers, &moved, 1);
    began_ms = clock_ms();
    until(peers_state_at(me.peers, 0, &s) && strstr(s.failure, "refused"));
    ck_assert_uint_lt(clock_ms() - began_ms, 1000);
}

/* ---- no leader, and why -------------------------------------------------- */

/* Member 2 is the only voter. */
TEST(error_text_without_a_quorum_lists_the_unreachable_members)
{
    struct quorum *q;
    char text[160];

    rpc_server_free(other);
    other = nullptr;
    build_node(1);
    q = quorum_new(me.node, me.peers, 1, 1000);
    until(strstr(quorum_problem(q), "refused") != nullptr);
    snprintf(text, sizeof(text),
             "no quorum: 0 of 1 voting members reachable; two (%s): Connection "
             "refused, no response for ",
             other_url + strlen("http://"));
    ck_assert_int_eq(strncmp(quorum_problem(q), text, strlen(text)), 0);
    ck_assert(!peers_secret_differs(me.peers, 2));
    ck_assert(!peers_secret_differs(me.peers, 9));
    hear_leader();
    ck_assert_ptr_null(quorum_problem(q));
    quorum_free(q);
}

/* The member has joined, and has restarted before it got its first entry. */
TEST(error_text_without_a_list_of_members_names_the_flag)
{
    char *urls[] = {other_url, (char *)"invalid"};
    const struct member list[] = {
        {.id = 10, .peer_urls = &urls[0], .n_peer_urls = 1},
        {.id = 11, .peer_urls = &urls[1], .n_peer_urls = 1},
        {.id = 12}};
    struct quorum *q;

    start_node(&(struct raft_start){});
    q = quorum_new(me.node, me.peers, 1, 1000);
    ck_assert_ptr_nonnull(
        strstr(quorum_problem(q), "--initial-cluster must include"));
    peers_bootstrap(me.peers, list, ARRAY_LENGTH(list));
    ck_assert_ptr_nonnull(
        strstr(quorum_problem(q), "0 of 1 voting members reachable; a ("));
    quorum_free(q);
}

TEST(error_text_with_a_quorum_reports_no_leader)
{
    struct quorum *q;

    build_node(1);
    q = quorum_new(me.node, me.peers, 1, 1000);
    until(peers_is_linked(me.peers, 2));
    ck_assert_str_eq(quorum_problem(q),
                     "no leader: 1 of 1 voting members reachable");
    quorum_free(q);
}

/* ---- called -------------------------------------------------------------- */

struct caller {
    struct rpc_channel *channel;
    struct rpc_call *call;
    bool answered, closed;
    enum status status;
};

static void on_hello(struct rpc_call *c, const ProtobufCMessage *m)
{
    (void)m;
    ((struct caller *)rpc_call_context(c))->answered = true;
}

static void on_close(struct rpc_call *c, enum grpc_code code, const char *text,
                     bool maybe_processed)
{
    struct caller *x = rpc_call_context(c);

    (void)code;
    (void)text;
    (void)maybe_processed;
    x->closed = true;
    x->status = rpc_call_status(c);
}

static const struct rpc_call_events events = {
    .on_message = on_hello,
    .on_close = on_close,
};

/* The calling process. Process 1 uses the other server's loop, so other_hangs
 * stops it too. */
static uint64_t incarnation;

static void call_with_hello(struct caller *x, raft_id from, uint64_t cluster,
                            char *url)
{
    struct rpc_channel_config config = {.address = me.address,
                                        .connect_timeout_ms = WAIT_TIMEOUT_MS};
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    Pawl__Peer__V1__Hello hello = PAWL__PEER__V1__HELLO__INIT;

    *x = (struct caller){};
    rpc_limits_defaults(&config.limits);
    x->channel =
        rpc_channel_new(incarnation == 1 ? them.loop : me.loop, &config);
    x->call = rpc_call_start(x->channel, "/pawl.peer.v1.Peer/Raft",
                             &pawl__peer__v1__hello__descriptor, nullptr, 0, 0,
                             &events, x);
    hello.cluster = cluster;
    hello.from = from;
    hello.to = 1;
    hello.version = 1;
    hello.incarnation = incarnation;
    hello.peer_urls = &url;
    hello.n_peer_urls = 1;
    batch.hello = &hello;
    rpc_call_send(x->call, &batch.base);
}

static void call(struct caller *x, raft_id from, uint64_t cluster)
{
    char url[] = "http://127.0.0.1:1";

    call_with_hello(x, from, cluster, url);
}

static void assert_rejected(struct caller *x, enum status why)
{
    until(x->closed);
    ck_assert_int_eq(x->status, why);
    rpc_channel_free(x->channel);
}

/* The two connections of a killed leader break at the same time. But the member
 * may read the last message from one of them after it has noticed the loss of
 * the other. */
TEST(last_message_of_a_dead_leader_does_not_hide_its_loss)
{
    struct caller x;

    build_node(1);
    call(&x, 2, CLUSTER);
    until(x.answered && peers_is_linked(me.peers, 2));
    rpc_server_free(other);
    other = nullptr;
    until(!peers_is_linked(me.peers, 2));
    hear_leader();
    ck_assert(raft_has_active_leader(node_raft(me.node)));
    rpc_channel_free(x.channel);
    until(!raft_has_active_leader(node_raft(me.node))); /* without any tick */
}

/* A new channel would discard a DNS lookup that outlasts one attempt. */
TEST(transient_error_does_not_replace_the_channel)
{
    struct rpc_stats stats;
    struct caller x;

    build_node(1);
    other_rejects = ST_STOPPED;
    call_with_hello(&x, 2, CLUSTER, other_url);
    until(x.answered && n_calls >= 3);
    rpc_server_get_stats(other, &stats);
    ck_assert_uint_eq(stats.connections, 1);
    rpc_channel_free(x.channel);
}

static bool is_accepted(struct caller *x)
{
    call(x, 2, CLUSTER);
    until(x->answered || x->closed);
    return x->answered;
}

/* The leader hangs in the middle of a large append. */
TEST(B13_incomplete_message_is_a_liveness_signal_only_while_it_grows)
{
    static uint8_t bytes[2000000];
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    struct caller x;

    build_node(1);
    until(n_calls == RAFT_STREAMS);
    incarnation = 1;
    ck_assert(is_accepted(&x));
    batch.messages = &(ProtobufCBinaryData){sizeof(bytes), bytes};
    batch.n_messages = 1;
    rpc_call_send(x.call, &batch.base);
    turn();
    other_hangs = true;
    hear_leader();
    wait_until(!raft_has_active_leader(node_raft(me.node)),
               (node_tick(me.node), turn()));
    ck_assert(peers_is_linked(me.peers, 2)); /* no ping has timed out */
    rpc_channel_free(x.channel);
}

/* After a power failure, the connection of the old process stays open. But a
 * process that is only slow must have time to respond to a ping. */
TEST(F6_new_process_of_a_member_replaces_one_that_no_longer_responds)
{
    struct caller old, new;
    uint64_t began_ms;

    build_node(1);
    until(n_calls == RAFT_STREAMS);
    incarnation = 1;
    ck_assert(is_accepted(&old));
    incarnation = 2;
    other_hangs = true;
    pass_ms(10);
    began_ms = clock_ms();
    wait_until(is_accepted(&new),
               (rpc_channel_free(new.channel), pass_ms(500)));
    ck_assert_uint_ge(clock_ms() - began_ms, 2000);
    other_hangs = false;
    assert_rejected(&old, ST_STOPPED);
    rpc_channel_free(new.channel);
}

/* Does the member try to send a Raft message to `to`? Without a stream, each
 * attempt counts as unsent. */
static bool tries_to_send(raft_id to)
{
    const struct raft_message m = {.type = RAFT_HEARTBEAT, .from = 1, .to = to};
    struct peers_state before, after;

    ck_assert(peers_state_at(me.peers, 0, &before));
    peers_send(me.peers, &m, 1);
    ck_assert(peers_state_at(me.peers, 0, &after));
    return after.n_unsent > before.n_unsent;
}

/* The member that has rejected this process stops, and later this process is
 * paused. */
TEST(F6_rejections_as_a_duplicate_count_only_while_they_continue)
{
    build_node(1);
    other_rejects = ST_DUPLICATE_MEMBER;
    until(!tries_to_send(2));
    other_rejects = ST_STOPPED;
    until(tries_to_send(2));
    ck_assert(!tries_to_send(3));
    other_rejects = ST_DUPLICATE_MEMBER;
    until(!tries_to_send(2) || rejected != 0);
    test_clock_advance(PEERS_DUPLICATE_MS);
    n_calls = 0;
    until(n_calls >= 2);
    ck_assert_int_eq(rejected, 0);
}

static void keep_members(void)
{
    size_t n;
    const struct member *list = applier_members(me.applier, &n);

    peers_set_members(me.peers, list, n);
}

/* The exception is a member that was removed from another cluster. */
TEST(C11_removed_member_is_rejected_as_removed)
{
    struct caller x;

    build_node(1);
    applier_load_removed(me.applier, 9);
    call(&x, 9, CLUSTER);
    assert_rejected(&x, ST_MEMBER_REMOVED);
    call(&x, 9, CLUSTER + 1);
    assert_rejected(&x, ST_CLUSTER_ID_MISMATCH);
}

/* The member was added and removed within the entries of one snapshot, so no
 * member list here ever had it. */
TEST(C11_unlisted_member_is_informed_of_its_removal)
{
    struct caller x;

    build_node(1);
    call(&x, 9, CLUSTER);
    until(x.answered);
    applier_load_removed(me.applier, 9);
    keep_members();
    assert_rejected(&x, ST_MEMBER_REMOVED);
}

static size_t count_links(void)
{
    size_t n = 0;

    while (peers_state_at(me.peers, n, &(struct peers_state){})) {
        n++;
    }
    return n;
}

/* If _i is 0, the new list is only incomplete. */
TEST(C11_link_to_a_removed_member_is_kept_for_a_while, .runs = 2)
{
    uint64_t began_ms;

    build_node(1);
    until(peers_is_linked(me.peers, 2));
    if (_i == 1) {
        applier_load_removed(me.applier, 2);
    }
    began_ms = clock_ms();
    peers_set_members(me.peers, nullptr, 0);
    until(count_links() == 0);
    ck_assert((clock_ms() - began_ms >= 1000) == (_i == 1));
}

TEST(unlisted_members_are_limited_and_forgotten_unless_they_are_listed)
{
    char *url = other_url;
    const struct member listed = {.id = 9, .peer_urls = &url, .n_peer_urls = 1};
    struct caller x[17];

    build_node(1);
    for (size_t i = 0; i < ARRAY_LENGTH(x); i++) {
        call(&x[i], 9 + i, CLUSTER);
        until(x[i].answered || x[i].closed);
        ck_assert(x[i].answered == (i < 16));
    }
    for (size_t i = 1; i < ARRAY_LENGTH(x); i++) {
        rpc_channel_free(x[i].channel);
    }
    until(count_links() == 2);
    other_hangs = true;
    peers_set_members(me.peers, &listed, 1);
    rpc_channel_free(x[0].channel);
    pass_ms(3000);
    ck_assert_uint_eq(count_links(), 1);
}

TEST(member_that_is_down_is_tried_at_its_new_listed_address)
{
    char there[sizeof(other_url)], *url = there;
    const struct member moved = {.id = 2, .peer_urls = &url, .n_peer_urls = 1};

    memcpy(there, other_url, sizeof(there));
    snprintf(other_url, sizeof(other_url), "http://127.0.0.1:1");
    build_node(1);
    peers_set_members(me.peers, &moved, 1);
    until(peers_is_linked(me.peers, 2));
}

/* This member's list may be older than the other member's last move. */
TEST(C11_member_not_at_its_listed_address_is_tried_at_its_hello_address)
{
    char there[sizeof(other_url)];
    struct caller x;

    memcpy(there, other_url, sizeof(there));
    snprintf(other_url, sizeof(other_url), "http://127.0.0.1:1");
    build_node(1);
    call_with_hello(&x, 2, CLUSTER, there);
    until(n_calls == RAFT_STREAMS);
    keep_members(); /* as old as before */
    until(peers_is_linked(me.peers, 2));
    rpc_channel_free(x.channel);
}

/* The other member's flags may be older than this member's list. */
TEST(C11_member_not_at_its_hello_address_is_tried_at_its_listed_address)
{
    struct caller x;

    build_node(1);
    call(&x, 2, CLUSTER);
    until(peers_is_linked(me.peers, 2));
    rpc_channel_free(x.channel);
}

/*
 * The other member stays at its old address until it restarts, or this member's
 * list is outdated.
 */
TEST(connected_member_stays_connected_when_its_listed_address_changes)
{
    char name[] = "", url[] = "http://127.0.0.1:1", *urls = url;
    const struct member moved = {
        .id = 2, .name = name, .peer_urls = &urls, .n_peer_urls = 1};

    build_node(1);
    until(n_calls == RAFT_STREAMS && peers_is_linked(me.peers, 2));
    peers_set_members(me.peers, &moved, 1);
    turn();
    ck_assert(peers_is_linked(me.peers, 2));
    ck_assert_uint_eq(n_calls, RAFT_STREAMS);
}

/* An address is not wrong just because the first call to it failed. */
TEST(connected_member_is_not_tried_at_another_address)
{
    struct caller x;

    build_node(1);
    other_rejects = ST_STOPPED;
    until(n_calls == 1);
    other_rejects = ST_OK;
    until(n_calls == 1 + RAFT_STREAMS && peers_is_linked(me.peers, 2));
    n_calls = 0;
    call(&x, 2, CLUSTER);
    until(x.answered);
    turn();
    ck_assert(peers_is_linked(me.peers, 2));
    ck_assert_uint_eq(n_calls, 0);
    rpc_channel_free(x.channel);
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(setup, teardown);
}
