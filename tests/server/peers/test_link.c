/*
 * test_link.c - both sides of the streams between members, on real peer ports:
 * whose messages arrive, and whose rejections are believed.
 */
#include "server/peers/peers.h"

#include <string.h>

#include "proto/base/bytes.h"
#include "server/node/reports/table.h"
#include "server/peers/trust.h"
#include "tests/server/fixture/peer_port.h"

#define TERM 5

static bool has_request[PEER_PORTS]; /* a forwarded request has arrived */
static enum peers_rejection rejections[PEER_PORTS];

static bool note_request(void *node, raft_id to, raft_index index)
{
    (void)to;
    (void)index;
    has_request[((struct fake_node *)node)->id - 1] = true;
    return false;
}

static void note_rejection(void *rejection, enum peers_rejection why)
{
    *(enum peers_rejection *)rejection = why;
}

static void start_with(size_t port, const struct member *list, size_t n,
                       bool is_committed)
{
    struct peer_port *p = &peer_ports[port];
    struct raft_store_content log = {};
    struct bootstrap b = {.n = 1};

    bootstrap_encode(list, n, (struct cluster_identity){}, &b.entries[0]);
    bootstrap_append(&b, &log);
    log.hard_state.commit = is_committed;
    p->config.incarnation = port + 1;
    p->config.peer_urls = peer_members[port].peer_urls;
    p->config.n_peer_urls = 1;
    p->config.on_rejected = note_rejection;
    p->config.context = &rejections[port];
    p->node.env.snapshot_requested = note_request;
    peer_port_start_node(port + 1, &log);
    peers_serve(p->peers, p->server);
    peers_set_members(p->peers, list, n);
    raft_store_content_release(&log);
    bootstrap_release(&b);
}

/* Start a member that lists the members 1 and 2. If `other` is not 0, it lists
 * a wrong key for that member. */
static void start(size_t port, raft_id other)
{
    struct member list[] = {peer_members[0], peer_members[1]};

    if (other != 0) {
        list[other - 1].peer_key[0] ^= 1;
    }
    start_with(port, list, 2, true);
}

/* Each running server sends a heartbeat and a request to the other member. */
static void talk(unsigned n_times, unsigned pause_ms)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_SNAPSHOT_FROM;
    item.snapshot_from = 1;
    for (unsigned i = 0; i < n_times; i++) {
        for (struct peer_port *p = peer_ports; p->peers != nullptr; p++) {
            const struct raft_message m = {.type = RAFT_HEARTBEAT_RESPONSE,
                                           .from = p->node.id,
                                           .to = 3 - p->node.id,
                                           .term = TERM};

            peers_send(p->peers, &m, 1);
            peers_forward(p->peers, m.to, &item);
            peers_flush(p->peers);
        }
        peer_ports_pass_ms(pause_ms);
    }
}

static raft_term term_of(raft_id id)
{
    return raft_current_term(node_raft(peer_ports[id - 1].node.node));
}

enum {
    WRONG_KEY_1 = 1, /* member 2 lists a wrong key for member 1 */
    WRONG_KEY_2 = 2, /* member 1 lists a wrong key for member 2 */
    IS_REMOVED = 4,  /* only member 1 knows that member 2 is removed */
    HAS_CA = 8,      /* each Hello names a key, which TLS does not prove */
};

/* An outcome is the set of what a member accepts from the other one. */
enum {
    NOTHING = 0,
    HEARTBEATS = 1,
    REQUESTS = 2,
    MESSAGES = HEARTBEATS | REQUESTS,
    LOST_DATA = 4, /* the rejection PEERS_LOST_DATA */
    REMOVED = 8,   /* the rejection PEERS_REMOVED */
};

/*
 * Messages arrive only if both keys are right. A member whose key is rejected
 * believes that it has lost its data only if the rejecting server has the
 * listed key, or a certificate of the CA. A removal is reported whatever the
 * keys are; see trusted_rejection() in link.c.
 */
static const struct pair {
    const char *name;
    unsigned setup;
    unsigned member_1, member_2; /* their outcomes */
} pairs[] = {
    {"right keys", 0, MESSAGES, MESSAGES},
    {"key 1 is wrong", WRONG_KEY_1, LOST_DATA, NOTHING},
    {"key 2 is wrong", WRONG_KEY_2, NOTHING, LOST_DATA},
    {"both keys are wrong, so neither rejection is believed",
     WRONG_KEY_1 | WRONG_KEY_2, NOTHING, NOTHING},

    {"removed, right keys", IS_REMOVED, NOTHING, MESSAGES | REMOVED},
    {"removed, key 1 is wrong", IS_REMOVED | WRONG_KEY_1, LOST_DATA, REMOVED},
    {"removed, key 2 is wrong", IS_REMOVED | WRONG_KEY_2, NOTHING, REMOVED},
    {"removed, both keys are wrong", IS_REMOVED | WRONG_KEY_1 | WRONG_KEY_2,
     NOTHING, REMOVED},

    {"CA, right keys", HAS_CA, MESSAGES, MESSAGES},
    {"CA, key 1 is wrong", HAS_CA | WRONG_KEY_1, LOST_DATA, NOTHING},
    {"CA, key 2 is wrong", HAS_CA | WRONG_KEY_2, NOTHING, LOST_DATA},
    {"CA, both keys are wrong, but both rejections are believed",
     HAS_CA | WRONG_KEY_1 | WRONG_KEY_2, LOST_DATA, LOST_DATA},

    {"CA, removed, right keys", HAS_CA | IS_REMOVED, NOTHING,
     MESSAGES | REMOVED},
    {"CA, removed, key 1 is wrong", HAS_CA | IS_REMOVED | WRONG_KEY_1,
     LOST_DATA, REMOVED},
    {"CA, removed, key 2 is wrong", HAS_CA | IS_REMOVED | WRONG_KEY_2, NOTHING,
     REMOVED},
    {"CA, removed, both keys are wrong",
     HAS_CA | IS_REMOVED | WRONG_KEY_1 | WRONG_KEY_2, LOST_DATA, REMOVED},
};

static void start_pair(unsigned setup)
{
    if ((setup & HAS_CA) != 0) {
        for (struct peer_port *p = peer_ports; p < peer_ports + 2; p++) {
            trust_free(p->tls.trust);
            p->tls.trust = trust_new(p->tls.tls, &p->tls.key, true);
        }
    }
    start(0, (setup & WRONG_KEY_2) != 0 ? 2 : 0);
    start(1, (setup & WRONG_KEY_1) != 0 ? 1 : 0);
    if ((setup & IS_REMOVED) != 0) {
        applier_load_removed(peer_ports[0].node.applier, 2);
    }
}

static void assert_outcome(const char *name, raft_id id, unsigned wanted)
{
    const enum peers_rejection rejection = rejections[id - 1];
    const unsigned got = (term_of(id) == TERM ? HEARTBEATS : 0) |
                         (has_request[id - 1] ? REQUESTS : 0) |
                         (rejection == PEERS_LOST_DATA ? LOST_DATA : 0) |
                         (rejection == PEERS_REMOVED ? REMOVED : 0);

    ck_assert_msg(got == wanted, "%s: member %u has the outcome %u, not %u",
                  name, (unsigned)id, got, wanted);
}

TEST(F6_member_accepts_messages_and_rejections_only_from_a_listed_key,
     .runs = ARRAY_LENGTH(pairs))
{
    const struct pair *row = &pairs[_i];

    start_pair(row->setup);
    talk(3, 100);
    wait_until(has_request[0] || (row->member_1 & REQUESTS) == 0, talk(1, 100));
    wait_until(has_request[1] || (row->member_2 & REQUESTS) == 0, talk(1, 100));
    assert_outcome(row->name, 1, row->member_1);
    assert_outcome(row->name, 2, row->member_2);
}

TEST(F6_member_accepts_no_message_and_no_rejection_from_another_cluster,
     .runs = ARRAY_LENGTH(pairs))
{
    peer_ports[1].config.cluster_id++;
    start_pair(pairs[_i].setup);
    talk(3, 100);
    assert_outcome(pairs[_i].name, 1, NOTHING);
    assert_outcome(pairs[_i].name, 2, NOTHING);
}

/* Let the servers run without messages, in steps of 100 ms. */
static void idle(unsigned ms)
{
    for (unsigned i = 0; i < ms; i += 100) {
        for (struct peer_port *p = peer_ports; p < peer_ports + PEER_PORTS;
             p++) {
            if (p->peers != nullptr) {
                peers_flush(p->peers);
            }
        }
        peer_ports_pass_ms(100);
    }
}

static bool is_linked(size_t port, raft_id id)
{
    return peers_is_linked(peer_ports[port].peers, id);
}

static bool knows_key(size_t port, raft_id id)
{
    return slice_equal(peers_key_of(peer_ports[port].peers, id),
                       member_key(&peer_members[id - 1]));
}

/* The server at the listed address counts as the member. Server 3 claims to be
 * member 2, and connects first. */
TEST(F6_key_that_the_list_lacks_is_learned_at_the_listed_address)
{
    struct member list[] = {peer_members[0], peer_members[1]};
    Pawl__Command__V1__Member **announced;
    size_t n;

    memset(list[0].peer_key, 0, sizeof(list[0].peer_key));
    memset(list[1].peer_key, 0, sizeof(list[1].peer_key));
    fake_node_release(&peer_ports[2].node);
    fake_node_init(&peer_ports[2].node, 2);
    start_with(0, list, 2, true);
    start_with(2, list, 2, true);
    idle(500);
    start_with(1, list, 2, true);
    wait_until(is_linked(0, 2) && is_linked(1, 1), idle(100));
    ck_assert(knows_key(0, 2) && knows_key(1, 1) && !is_linked(2, 1));
    announced = peers_list_members(peer_ports[0].peers, &peer_arena, &n);
    ck_assert_uint_eq(announced[1]->peer_key.len, PEER_KEY_BYTES);
    ck_assert_uint_eq(peers_level_of(peer_ports[0].peers, 2), LEVEL_MAX);
}

static raft_id asked_id;

static void check_address(struct rpc_call *c, const ProtobufCMessage *m)
{
    enum status st = peers_check_address(peer_ports[0].peers, asked_id, c);

    (void)m;
    rpc_call_fail(c, st == ST_OK ? ST_STOPPED : st);
}

/* Start member 1 with a list of the members 1 and 2 that has no keys. */
static void start_without_keys(void)
{
    static const struct rpc_method method = {
        .path = "/pawl.peer.v1.Peer/Identify",
        .request = &pawl__peer__v1__identify_request__descriptor,
        .on_message = check_address};
    struct member list[] = {peer_members[0], peer_members[1]};

    memset(list[0].peer_key, 0, sizeof(list[0].peer_key));
    memset(list[1].peer_key, 0, sizeof(list[1].peer_key));
    peer_ports[0].config.removed_contact_ms = 60000;
    start_with(0, list, 2, true);
    rpc_server_add(peer_ports[0].server, &method, 1, nullptr);
}

/* Does member 1 take this server for the one at the address of member id? */
static bool is_at_address(raft_id server, raft_id id)
{
    const Pawl__Peer__V1__IdentifyRequest rq =
        PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;

    asked_id = id;
    return peer_port_call(server, 1, "Identify", &rq.base).status == ST_STOPPED;
}

/* The server sends member 1 a Hello as member id, with the URL of server 4. */
static enum status send_hello(raft_id server, raft_id id)
{
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    Pawl__Peer__V1__Hello hello;
    struct peer_call call;
    enum status st;

    peers_hello(peer_ports[0].peers, 1, &hello); /* It names the wrong key. */
    hello.from = id;
    hello.peer_urls = peer_members[3].peer_urls;
    batch.hello = &hello;
    peer_port_start(&call, server, 1, "Raft", &batch.base);
    peer_ports_until(call.is_closed || call.response != nullptr);
    st = call.status;
    rpc_channel_free(call.channel);
    return st;
}

/* The other servers have no services, as during their startup. */
TEST(F6_key_at_an_address_counts_only_while_that_address_is_listed)
{
    struct member list[] = {peer_members[2], peer_members[1], peer_members[3]};
    struct peers *p;

    start_without_keys();
    p = peer_ports[0].peers;
    wait_until(is_at_address(2, 2), idle(100));
    peers_set_members(p, list, 2);
    wait_until(is_at_address(3, 3), idle(100));
    applier_load_removed(peer_ports[0].node.applier, 2);
    peers_set_members(p, list, 1);
    ck_assert(!peers_needs_member_list(p));
    ck_assert_int_eq(send_hello(4, 3), ST_UNKNOWN_MEMBER_KEY);
    ck_assert(peers_needs_member_list(p));
    ck_assert_int_eq(send_hello(3, 3), ST_OK);
    ck_assert(knows_key(0, 3));
    /* Member 1 calls the removed member, and the address in that Hello. Then
     * new members get these two addresses. */
    idle(500);
    list[1].id = 9;
    peers_set_members(p, list, 3);
    ck_assert(!is_at_address(2, 9) && !is_at_address(4, 4));
    wait_until(is_at_address(2, 9) && is_at_address(4, 4), idle(100));
}

/* Server 2 only responds, and its list has only the members 1 and 3. If _i is
 * 1, member 1 expects another key of member 2. */
TEST(F6_keys_are_learned_only_from_the_response_of_a_member, .runs = 2)
{
    const struct member list[] = {peer_members[0], peer_members[2]};
    const struct member wrong = {.id = _i == 0 ? 1 : 2, .peer_key = {1}};

    start_without_keys();
    peers_bootstrap(peer_ports[0].peers, &wrong, 1);
    start_with(1, list, 2, true);
    peers_flush(peer_ports[0].peers);
    wait_until(is_at_address(2, 2), peer_ports_settle());
    ck_assert(knows_key(0, 1));
    ck_assert(knows_key(0, 2) == (_i == 0) && knows_key(0, 3) == (_i == 0));
}

static bool has_report_of_2(size_t port)
{
    const struct member_report *r =
        node_report_of(peer_ports[port].node.node, 2);

    return r != nullptr && r->last->is_disk_full;
}

/* Member 2 has not applied the entry that adds member 3. Member 1 has applied
 * it while they were connected, or member 2 has it in its log. */
TEST(C11_member_with_an_old_list_accepts_a_new_member, .runs = 2)
{
    struct peer_call call;
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    Pawl__Peer__V1__Report report = PAWL__PEER__V1__REPORT__INIT;
    struct member without_key = peer_members[2];

    start(0, 0);
    start_with(1, peer_members, _i == 0 ? 2 : 3, _i == 0);
    wait_until(is_linked(0, 2) && is_linked(1, 1), idle(100));
    idle(500);
    if (_i == 0) {
        /* A server is not trusted just because its id is unknown. */
        peer_port_start(&call, 2, 3, "Raft", &batch.base);
        peer_ports_until(call.is_closed);
        ck_assert(!peers_is_server(peer_ports[1].peers, 3, call.channel));
        peers_set_members(peer_ports[1].peers, peer_members, 3);
        peers_set_members(peer_ports[1].peers, peer_members, 2);
        ck_assert(!peers_is_server(peer_ports[1].peers, 3, call.channel));
        rpc_channel_free(call.channel);
        memset(without_key.peer_key, 0, sizeof(without_key.peer_key));
        applier_load_member(peer_ports[0].node.applier, &without_key);
        idle(300);
        applier_load_member(peer_ports[0].node.applier, &peer_members[2]);
        wait_until(knows_key(1, 3), idle(100));
    }
    ck_assert(knows_key(1, 3));
    start_with(2, peer_members, 3, true);
    wait_until(is_linked(1, 3) && is_linked(2, 2), idle(100));
    report.is_disk_full = true;
    wait_until(has_report_of_2(0) && has_report_of_2(2),
               (peers_report(peer_ports[1].peers, &report), idle(100)));
}

/* The third server runs on a copy of the data directory of member 2. Member 4
 * has met only that copy. If _i is 1, the first process exits before the copy
 * gives up. */
TEST(F6_second_process_of_a_member_sends_nothing_and_ends_after_a_while,
     .setup = peer_ports_setup_without_tls, .runs = 2)
{
    const struct member list[] = {peer_members[0], peer_members[1],
                                  peer_members[3]};
    const struct raft_message m = {
        .type = RAFT_HEARTBEAT, .from = 2, .to = 4, .term = TERM};

    start(0, 0);
    start(1, 0);
    idle(500);
    fake_node_release(&peer_ports[2].node);
    fake_node_init(&peer_ports[2].node, 2);
    start_with(2, list, 3, true);
    start_with(3, &peer_members[3], 1, true);
    idle(PEERS_DUPLICATE_MS - 3000);
    ck_assert(is_linked(2, 4) && !is_linked(2, 1) && rejections[2] == 0);
    peers_send(peer_ports[2].peers, &m, 1);
    idle(100);
    ck_assert_uint_ne(term_of(4), TERM);
    if (_i == 1) {
        peers_stop(peer_ports[1].peers);
        peers_set_members(peer_ports[1].peers, nullptr, 0);
        rpc_server_free(peer_ports[1].server);
        peer_ports[1].server = nullptr;
    }
    idle(6000);
    peers_send(peer_ports[2].peers, &m, 1);
    idle(100);
    wait_until(_i == 0 || term_of(4) == TERM, idle(100));
    ck_assert(rejections[2] == (_i == 0 ? PEERS_DUPLICATE_MEMBER : 0));
    ck_assert(rejections[1] == 0 && (term_of(4) == TERM) == (_i == 1));
}

TEST(hello_has_the_level_of_the_cluster_and_says_whether_it_has_data)
{
    const struct slice put =
        arena_pack(&peer_arena, &PUT_COMMAND(.key = text_bytes("k"))->base);
    const struct raft_entry e = {2,        2,        RAFT_ENTRY_COMMAND,
                                 put.size, put.data, 0};
    Pawl__Peer__V1__Hello hello;

    start(0, 0);
    peers_hello(peer_ports[0].peers, 2, &hello);
    ck_assert(!hello.has_data && hello.cluster_level == LEVEL_FIRST);
    peer_port_receive(1, 2,
                      (struct raft_message){.type = RAFT_APPEND_ENTRIES,
                                            .log_index = 1,
                                            .log_term = 1,
                                            .entries = &e,
                                            .n_entries = 1,
                                            .commit = 2});
    peer_ports_until(applier_index(peer_ports[0].node.applier) == 2);
    peers_hello(peer_ports[0].peers, 2, &hello);
    ck_assert(hello.has_data);
}

static unsigned n_hellos;

static void read_hello(void *context, const Pawl__Peer__V1__Hello *h,
                       const char *address)
{
    (void)context;
    ck_assert_msg(h != nullptr, "%s", address);
    n_hellos++;
}

/* Each caller sends its Hello, and a heartbeat from `sender`. */
static const struct caller {
    raft_id id, sender;
    bool has_url;
    unsigned cluster_level;
    enum status status;
} callers[] = {
    {2, 2, false, 1, ST_OK},
    {2, 3, true, 1, ST_OK},
    {9, 9, true, 1, ST_OK}, /* this member's list may be old */
    {9, 9, false, 1, ST_NOT_A_MEMBER},
    {0, 2, true, 1, ST_NOT_A_MEMBER},
    {1, 1, true, 1, ST_MEMBER_ID_CONFLICT},
    {2, 2, true, LEVEL_MAX + 1, ST_VERSION_TOO_OLD},
};

TEST(message_counts_only_if_its_sender_has_sent_a_valid_hello,
     .runs = ARRAY_LENGTH(callers), .setup = peer_ports_setup_without_tls)
{
    const struct caller *c = &callers[_i];
    const struct raft_message m = {
        .type = RAFT_HEARTBEAT, .from = c->sender, .to = 1, .term = TERM};
    Pawl__Peer__V1__RaftBatch batch = PAWL__PEER__V1__RAFT_BATCH__INIT;
    uint8_t bytes[200];
    Pawl__Peer__V1__Hello hello;
    struct peer_call call;

    peer_ports[0].config.on_hello = read_hello;
    start(0, 0);
    peers_hello(peer_ports[0].peers, 1, &hello);
    hello.from = c->id;
    hello.peer_urls = peer_members[1].peer_urls;
    hello.n_peer_urls = c->has_url;
    hello.cluster_level = c->cluster_level;
    raft_message_encode(&m, bytes);
    batch.hello = &hello;
    batch.messages = &(ProtobufCBinaryData){raft_message_size(&m), bytes};
    batch.n_messages = 1;
    peer_port_start(&call, 2, 1, "Raft", &batch.base);
    peer_ports_until(call.is_closed || call.response != nullptr);
    ck_assert_int_eq(call.status, c->status);
    ck_assert_uint_eq(n_hellos, 1); /* Any Hello may reveal a split brain. */
    ck_assert((term_of(1) == TERM) == (c->status == ST_OK && c->id == m.from));
    rpc_channel_free(call.channel);
}

TEST(stream_without_a_hello_is_rejected_and_gets_no_response)
{
    const Pawl__Peer__V1__ForwardRequest rq =
        PAWL__PEER__V1__FORWARD_REQUEST__INIT;
    const Pawl__Peer__V1__ForwardResult result =
        PAWL__PEER__V1__FORWARD_RESULT__INIT;

    peer_ports[0].config.on_hello = read_hello;
    start(0, 0);
    ck_assert_int_eq(peer_port_call(3, 1, "Forward", &rq.base).status,
                     ST_MISSING_PEER_HELLO);
    peers_forward_reply(peer_ports[0].peers, 3, &result);
    ck_assert(!peers_state_at(peer_ports[0].peers, 1, &(struct peers_state){}));
}

int main(void)
{
    return suite_run(peer_ports_setup, peer_ports_teardown);
}
