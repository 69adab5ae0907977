/*
 * test_link.c - both sides of the streams between members, on real peer ports:
 * whose messages arrive, and whose rejections are believed.
 */
#include "server/peers/peers.h"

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

/* Start a member that lists the members 1 and 2. If `other` is not 0, it lists
 * a wrong key for that member. */
static void start(size_t port, raft_id other)
{
    struct peer_port *p = &peer_ports[port];
    struct member list[] = {peer_members[0], peer_members[1]};
    struct raft_store_content log = {0};
    struct bootstrap b = {.n = 1};

    if (other != 0) {
        list[other - 1].peer_key[0] ^= 1;
    }
    bootstrap_encode(list, 2, (struct cluster_identity){0}, &b.entries[0]);
    bootstrap_append(&b, &log);
    p->config.on_rejected = note_rejection;
    p->config.context = &rejections[port];
    p->node.env.snapshot_requested = note_request;
    peer_port_start_node(port + 1, &log);
    peers_serve(p->peers, p->server);
    peers_set_members(p->peers, list, 2);
    raft_store_content_release(&log);
    bootstrap_release(&b);
}

/* Each running server sends a heartbeat and a request to the other member. */
static void talk(unsigned n_times, unsigned pause_ms)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_SNAPSHOT_FROM;
    item.snapshot_from = 1;
    for (unsigned i = 0; i < n_times; i++) {
        for (struct peer_port *p = peer_ports; p->peers != NULL; p++) {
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
    OTHER_KEY_1 = 1, /* member 2 lists another key for member 1 */
    OTHER_KEY_2 = 2,
    OTHER_CLUSTER = 4,
    IS_REMOVED = 8, /* only member 1 knows that member 2 is removed */
    HAS_CA = 16,    /* each Hello names a key, which TLS does not prove */
};

TEST(F6_member_accepts_messages_and_rejections_only_from_a_listed_key,
     .runs = 32)
{
    bool is_foreign = (_i & OTHER_CLUSTER) != 0, has_ca = (_i & HAS_CA) != 0;
    bool knows_1 = (_i & OTHER_KEY_1) == 0, knows_2 = (_i & OTHER_KEY_2) == 0;
    bool is_linked = !is_foreign && knows_1 && knows_2;
    bool is_removed = (_i & IS_REMOVED) != 0;

    for (struct peer_port *p = peer_ports; has_ca && p < peer_ports + 2; p++) {
        trust_free(p->tls.trust);
        p->tls.trust = trust_new(p->tls.tls, &p->tls.key, true);
    }
    peer_ports[1].config.cluster_id += is_foreign;
    start(0, knows_2 ? 0 : 2);
    start(1, knows_1 ? 0 : 1);
    if (is_removed) {
        applier_load_removed(peer_ports[0].node.applier, 2);
    }
    talk(3, 100);
    wait_until(!is_linked || (has_request[1] && (is_removed || has_request[0])),
               talk(1, 100));
    ck_assert((term_of(1) == TERM) == (is_linked && !is_removed));
    ck_assert((term_of(2) == TERM) == is_linked);
    ck_assert(has_request[0] == (is_linked && !is_removed));
    ck_assert(has_request[1] == is_linked);
    ck_assert((rejections[0] == PEERS_LOST_DATA) ==
              (!is_foreign && !knows_1 && (knows_2 || has_ca)));
    ck_assert((rejections[1] == PEERS_REMOVED) == (!is_foreign && is_removed));
}

/* The third server runs on a copy of the data directory of member 2. */
TEST(F6_second_process_of_a_member_sends_nothing_and_ends_after_a_while,
     .setup = peer_ports_setup_without_tls)
{
    start(0, 0);
    start(1, 0);
    talk(2, 100);
    fake_node_release(&peer_ports[2].node);
    fake_node_init(&peer_ports[2].node, 2);
    peer_ports[2].config.incarnation = 9;
    start(2, 0);
    talk(PEERS_DUPLICATE_MS / 1000 - 1, 1000);
    ck_assert(!peers_is_linked(peer_ports[2].peers, 1) && rejections[2] == 0);
    talk(4, 1000);
    ck_assert(rejections[2] == PEERS_DUPLICATE_MEMBER && rejections[1] == 0);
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
    peer_ports_until(call.is_closed || call.response != NULL);
    ck_assert_int_eq(call.status, c->status);
    ck_assert((term_of(1) == TERM) == (c->status == ST_OK && c->id == m.from));
    rpc_channel_free(call.channel);
}

static void read_hello(void *context, const Pawl__Peer__V1__Hello *h,
                       const char *address)
{
    (void)context;
    ck_assert_msg(h != NULL, "%s", address);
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
    ck_assert(
        !peers_state_at(peer_ports[0].peers, 1, &(struct peers_state){0}));
}

int main(void)
{
    return suite_run(peer_ports_setup, peer_ports_teardown);
}
