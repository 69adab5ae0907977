/* test_splitbrain.c - which peers stop a member, and how long the first
 * clients of a new cluster wait. */
#include "server/join/splitbrain.h"

#include "proto/base/bytes.h"
#include "server/base/logger.h"
#include "server/join/bootstrap.h"
#include "tests/server/fixture/fake_node.h"
#include "tests/suite.h"

#define TICK_MS 50
#define CLUSTER 7
#define COOKIE 6

/*
 * The member under test receives a Hello from a peer. Without any of these
 * flags, the member has a leader but no data. The peer belongs to another
 * cluster with the same token, has data, and has dialled this member's address.
 */
enum {
    HAS_COMMAND = 1 << 0,  /* the member's log has a lease grant */
    WRITES_KEY = 1 << 1,   /* that command is a put instead */
    IS_BY_MEMBER = 1 << 2, /* no client has sent that command */
    LACKS_LEADER = 1 << 3,
    LAGS = 1 << 4, /* the member has applied nothing when the Hello arrives */
    PEER_IS_EMPTY = 1 << 5,
    OTHER_TOKEN = 1 << 6,
    OTHER_ADDRESS = 1 << 7,
    SAME_CLUSTER = 1 << 8,
    LACKS_COOKIE = 1 << 9, /* the peer cannot prove its membership */
    IS_LISTED = 1 << 10,   /* the member's log lists the peer */
    N_SITUATIONS = 1 << 11,
};

static unsigned situation;
static uint64_t cookie = COOKIE;

static bool has_any(unsigned flags)
{
    return (situation & flags) != 0;
}

static struct fake_node me;
static struct splitbrain splitbrain;
static char *urls[] = {(char *)"http://10.0.0.1:2380"};
static struct member voters[] = {
    {.id = 1, .name = (char *)"n1", .peer_urls = urls, .n_peer_urls = 1},
    {.id = 2, .name = (char *)"n2", .peer_urls = urls, .n_peer_urls = 1},
};
static struct options options;

static void settle(void)
{
    do {
        node_iteration(me.node);
    } while (fake_node_sync(&me));
}

static struct slice encode_command(bool writes_key)
{
    Pawl__Command__V1__Command *c = writes_key
                                        ? PUT_COMMAND(.key = text_bytes("k"))
                                        : GRANT_COMMAND(.id = 1, .ttl = 60);

    c->by_member = has_any(IS_BY_MEMBER);
    return arena_pack(&me.arena, &c->base);
}

/* Without a leader, the command is never applied. */
static void start(unsigned flags)
{
    struct raft_start log;
    struct raft_entry entries[2];
    struct buffer configuration = {};
    struct slice command;

    situation = flags;
    fake_node_init(&me, 1);
    log = fake_node_first_log(&me.arena, nullptr, 1);
    bootstrap_encode(voters, has_any(LACKS_LEADER) ? 2 : 1,
                     (struct cluster_identity){.cookie = cookie},
                     &configuration);
    entries[0] = log.entries[0];
    entries[0].data = configuration.data;
    entries[0].size = configuration.size;
    command = encode_command(has_any(WRITES_KEY));
    entries[1] = (struct raft_entry){.index = 2,
                                     .term = 1,
                                     .type = RAFT_ENTRY_COMMAND,
                                     .size = command.size,
                                     .data = command.data};
    log.entries = entries;
    log.n_entries = has_any(HAS_COMMAND) ? 2 : 1;
    fake_node_start(&me, &log);
    buffer_release(&configuration);
    if (!has_any(LAGS)) {
        settle();
    }
    options = (struct options){.cluster_id = CLUSTER,
                               .member_id = 1,
                               .initial_cluster_token = (char *)"ours",
                               .election_ms = 1000};
    splitbrain_init(&splitbrain, &options, &voters[0], me.node);
    splitbrain_delay_clients(&splitbrain, TICK_MS);
}

static void teardown(void)
{
    fake_node_release(&me);
}

static void receive_hello(void)
{
    Pawl__Peer__V1__Hello h = PAWL__PEER__V1__HELLO__INIT;

    h.cluster = has_any(SAME_CLUSTER) ? CLUSTER : CLUSTER + 1;
    h.cookie = has_any(LACKS_COOKIE) ? cookie + 1 : cookie;
    h.from = has_any(IS_LISTED) ? voters[0].id : 9;
    h.has_data = !has_any(PEER_IS_EMPTY);
    h.token_hash =
        bootstrap_token_hash(has_any(OTHER_TOKEN) ? "other" : "ours");
    h.to_address =
        (char *)(has_any(OTHER_ADDRESS) ? "10.0.0.2:2380" : "10.0.0.1:2380");
    splitbrain_on_hello(&splitbrain, &h, "10.0.0.9:1234");
}

/* Returns true if the member stops within twice the delay of its clients. */
static bool stops(void)
{
    for (unsigned ms = 0; ms < 4 * options.election_ms; ms += TICK_MS) {
        if (splitbrain_tick(&splitbrain)) {
            return true;
        }
        settle();
    }
    return false;
}

static bool must_stop(void)
{
    bool has_data =
        has_any(HAS_COMMAND) && (has_any(WRITES_KEY) || !has_any(IS_BY_MEMBER));

    if (has_any(LACKS_LEADER)) {
        return false; /* it may only lag */
    }
    if (has_any(SAME_CLUSTER)) {
        return !has_any(LACKS_COOKIE | IS_LISTED); /* it was rolled back */
    }
    return !has_data && !has_any(PEER_IS_EMPTY | OTHER_TOKEN | OTHER_ADDRESS);
}

TEST(F06_peer_stops_a_member_only_with_proof, .no_fixture = true)
{
    for (unsigned flags = 0; flags < N_SITUATIONS; flags++) {
        start(flags);
        receive_hello();
        ck_assert((splitbrain.foreign_peer[0] == '\0') ==
                  has_any(SAME_CLUSTER));
        ck_assert_msg(stops() == must_stop(), "flags %#x", flags);
        ck_assert(must_stop() || has_any(LACKS_LEADER) ||
                  !splitbrain_is_waiting(&splitbrain));
        teardown();
    }
}

TEST(F06_peer_of_another_cluster_is_reported_until_it_has_gone)
{
    start(PEER_IS_EMPTY);
    test_clock_advance(60000);
    receive_hello();
    ck_assert(!stops());
    ck_assert_str_eq(splitbrain.foreign_peer,
                     "member 9 of cluster 8 at 10.0.0.9:1234");
    test_clock_advance(60000);
    ck_assert(!stops());
    ck_assert_str_eq(splitbrain.foreign_peer, "");
}

TEST(F06_clients_of_a_member_with_data_do_not_wait)
{
    start(HAS_COMMAND);
    ck_assert(!splitbrain_is_waiting(&splitbrain));
}

/* _i: the command writes a key. */
TEST(F06_member_continues_if_a_write_arrives_before_its_decision, .runs = 2)
{
    struct slice put;
    raft_index index;

    start(0);
    receive_hello();
    put = encode_command(_i == 1);
    ck_assert_int_eq(raft_propose((struct raft *)node_raft(me.node), put.data,
                                  put.size, &index),
                     RAFT_OK);
    ck_assert(!stops());
}

TEST(F06_member_continues_if_the_peer_has_gone_before_its_decision)
{
    start(0);
    receive_hello();
    splitbrain.foreign_peer_ms -= 60000;
    ck_assert(!stops() && !splitbrain_is_waiting(&splitbrain));
}

TEST(F06_removed_member_or_a_missing_cookie_proves_no_rollback, .runs = 2)
{
    cookie = _i == 1 ? 0 : COOKIE;
    start(SAME_CLUSTER);
    if (_i == 0) {
        members_put_removed((struct members *)applier_member_set(me.applier),
                            9);
    }
    receive_hello();
    ck_assert(!stops());
}

TEST(F06_further_hello_does_not_disturb_a_decision)
{
    start(0);
    receive_hello();
    ck_assert(!splitbrain_tick(&splitbrain));
    receive_hello();
    settle();
    ck_assert(stops());
}

TEST(F06_first_clients_wait_until_a_suspicion_is_decided)
{
    start(LACKS_LEADER);
    receive_hello();
    ck_assert(!stops());
    ck_assert(splitbrain_is_waiting(&splitbrain));
}

/* A member of the original cluster tries to connect every second, and pawlctl
 * times out after 5 s. The delay must be between the two. */
TEST(F06_first_clients_wait_for_a_peer_but_not_until_their_timeout)
{
    unsigned waited_ms = 0;

    start(0);
    for (; splitbrain_is_waiting(&splitbrain); waited_ms += TICK_MS) {
        ck_assert(!splitbrain_tick(&splitbrain));
    }
    ck_assert_uint_gt(waited_ms, 1000);
    ck_assert_uint_le(waited_ms, 2500);
}

/* The first peer is suspected only because this member has applied nothing. In
 * run 1 the second peer is as innocent. */
TEST(R2_cleared_suspect_does_not_hide_an_unknown_member, .runs = 2)
{
    start(SAME_CLUSTER | LAGS | IS_LISTED);
    for (int i = 0; i < 100; i++) {
        receive_hello();
    }
    situation &= _i == 0 ? ~(unsigned)IS_LISTED : ~0u;
    receive_hello();
    ck_assert(stops() == (_i == 0));
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(nullptr, teardown);
}
