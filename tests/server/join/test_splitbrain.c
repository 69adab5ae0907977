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
 * The member under test receives a Hello from a peer. By default, the member
 * has a leader but no data. The peer belongs to another cluster with the same
 * token, has data, and has dialled this member's address. Each flag after
 * `stops` changes one of these conditions.
 */
struct situation {
    const char *why;
    bool stops;                  /* the expected result: the member stops */
    bool has_data, lacks_leader; /* these describe the member */
    bool peer_is_empty, has_other_token, has_other_address;
    /* The peer is in the same cluster, but the member does not know it. */
    bool was_rolled_back;
    bool lacks_cookie; /* that peer cannot prove its membership */
};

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

static struct slice encode_put(void)
{
    Pawl__Command__V1__Command put = PAWL__COMMAND__V1__COMMAND__INIT;

    put.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    put.put = &PUT_REQUEST(.key = text_bytes("k"));
    return arena_pack(&me.arena, &put.base);
}

/* The data is a put in the log. Without a leader, it is never applied. */
static void start(const struct situation *x)
{
    struct raft_start log;
    struct raft_entry entries[2];
    struct buffer configuration = {0};
    struct slice command;

    fake_node_init(&me, 1);
    log = fake_node_first_log(&me.arena, NULL, 1);
    bootstrap_encode(voters, x->lacks_leader ? 2 : 1,
                     (struct cluster_identity){.cookie = COOKIE},
                     &configuration);
    entries[0] = log.entries[0];
    entries[0].data = configuration.data;
    entries[0].size = configuration.size;
    command = encode_put();
    entries[1] = (struct raft_entry){.index = 2,
                                     .term = 1,
                                     .type = RAFT_ENTRY_COMMAND,
                                     .size = command.size,
                                     .data = command.data};
    log.entries = entries;
    log.n_entries = x->has_data ? 2 : 1;
    fake_node_start(&me, &log);
    buffer_release(&configuration);
    settle();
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

static const struct situation situations[] = {
    {"its cluster is empty", .stops = true},
    {"it may only lag", .lacks_leader = true},
    {"both have data", .has_data = true},
    {"both are empty", .peer_is_empty = true},
    {"a new cluster was intended", .has_other_token = true},
    {"the Hello is for another server", .has_other_address = true},
    {"it was rolled back", .stops = true, .was_rolled_back = true,
     .has_data = true},
    {"it may only lag behind the member that was added",
     .was_rolled_back = true, .lacks_leader = true},
    {"the peer is not a member", .was_rolled_back = true, .lacks_cookie = true},
};

static void receive_hello(const struct situation *x)
{
    Pawl__Peer__V1__Hello h = PAWL__PEER__V1__HELLO__INIT;

    h.cluster = x->was_rolled_back ? CLUSTER : CLUSTER + 1;
    h.cookie = x->was_rolled_back && !x->lacks_cookie ? COOKIE : COOKIE + 1;
    h.from = 9;
    h.has_data = !x->peer_is_empty;
    h.token_hash = bootstrap_token_hash(x->has_other_token ? "other" : "ours");
    h.to_address =
        (char *)(x->has_other_address ? "10.0.0.2:2380" : "10.0.0.1:2380");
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

TEST(F06_peer_stops_a_member_only_with_proof, .runs = ARRAY_LENGTH(situations))
{
    const struct situation *x = &situations[_i];

    start(x);
    receive_hello(x);
    ck_assert_str_eq(
        splitbrain.foreign_peer,
        x->was_rolled_back ? "" : "member 9 of cluster 8 at 10.0.0.9:1234");
    ck_assert_msg(stops() == x->stops, "%s", x->why);
}

TEST(F06_member_continues_if_a_write_arrives_before_its_decision)
{
    const struct situation empty = {0};
    struct slice put;
    raft_index index;

    start(&empty);
    receive_hello(&empty);
    put = encode_put();
    ck_assert_int_eq(raft_propose((struct raft *)node_raft(me.node), put.data,
                                  put.size, &index),
                     RAFT_OK);
    ck_assert(!stops());
}

TEST(F06_member_continues_if_the_peer_has_gone_before_its_decision)
{
    const struct situation empty = {0};

    start(&empty);
    receive_hello(&empty);
    splitbrain.foreign_peer_ms -= 60000;
    ck_assert(!stops());
}

TEST(F06_first_clients_wait_until_a_suspicion_is_decided)
{
    const struct situation x = {.lacks_leader = true};

    start(&x);
    receive_hello(&x);
    ck_assert(!stops());
    ck_assert(splitbrain_is_waiting(&splitbrain));
}

/* A member of the original cluster tries to connect every second, and pawlctl
 * times out after 5 s. The delay must be between the two. */
TEST(F06_first_clients_wait_for_a_peer_but_not_until_their_timeout)
{
    unsigned waited_ms = 0;

    start(&(struct situation){0});
    for (; splitbrain_is_waiting(&splitbrain); waited_ms += TICK_MS) {
        ck_assert(!splitbrain_tick(&splitbrain));
    }
    ck_assert_uint_gt(waited_ms, 1000);
    ck_assert_uint_le(waited_ms, 2500);
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(NULL, teardown);
}
