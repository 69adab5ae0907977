/*
 * test_identify.c - what a member tells a server without data: a founder, at
 * once and all that its log holds; one that is to join, what is certain.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/base/logger.h"
#include "server/peers/peers.h"
#include "server/recovery/identify.h"
#include "server/state/changeset.h"
#include "tests/server/suite.h"

#define CLUSTER 7
#define STORE 99

static struct event_base *base;
static struct rpc_loop *loop;
static struct rpc_server *server;
static struct event *timer;
static struct peers *peers;
static struct applier *applier;
static struct node *node;
static struct identify *identify;
static struct vow vow;
static char address[40];

static uint64_t now_ms(void *context)
{
    (void)context;
    return clock_ms();
}

static void log_append(void *context, const struct raft_ready *rd)
{
    (void)context;
    (void)rd;
}

static void send_nothing(void *context, const struct raft_message *m, size_t n)
{
    (void)context;
    (void)m;
    (void)n;
}

static void no_members(void *context, const struct member *members, size_t n)
{
    (void)context;
    (void)members;
    (void)n;
}

static void forward_nothing(void *context, raft_id to,
                            const Pawl__Peer__V1__Forward *item)
{
    (void)context;
    (void)to;
    (void)item;
}

static void state_write(void *context, struct changeset *c)
{
    (void)context;
    changeset_free(c);
}

static void on_time(evutil_socket_t fd, short what, void *arg)
{
    (void)fd;
    (void)what;
    (void)arg;
}

/* Two voters, and, not known to be committed, the second one's store. */
static void build_node(void)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    char urls[2][24] = {"http://127.0.0.1:1", "http://127.0.0.1:2"};
    char *lists[] = {urls[0], urls[1]}, name[] = "";
    struct member list[] = {
        {.id = 1, .name = name, .peer_urls = &lists[0], .n_peer_urls = 1},
        {.id = 2, .name = name, .peer_urls = &lists[1], .n_peer_urls = 1},
    };
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__MemberPublish publish =
        PAWL__COMMAND__V1__MEMBER_PUBLISH__INIT;
    struct raft_entry entries[] = {
        {.index = 1, .term = 1, .type = RAFT_ENTRY_CONFIG},
        {.index = 2, .term = 1, .type = RAFT_ENTRY_COMMAND},
    };
    struct node_env env = {.now_ms = now_ms,
                           .boot_ms = now_ms,
                           .log_append = log_append,
                           .send = send_nothing,
                           .forward = forward_nothing,
                           .state_write = state_write,
                           .members = no_members};
    struct raft_start start = {.hard_state = {.term = 1, .commit = 1},
                               .entries = entries,
                               .n_entries = 2};
    struct node_config config;
    uint8_t *data, packed[200];

    c.extra = members_encode(list, 2, NULL, &c.extra_size);
    data = raft_configuration_encode(&c, &entries[0].size);
    entries[0].data = data;
    publish.id = 2;
    publish.store_id = STORE;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH;
    cmd.member_publish = &publish;
    entries[1].size = pawl__command__v1__command__pack(&cmd, packed);
    entries[1].data = packed;
    node_config_defaults(&config);
    config.id = 1;
    config.incarnation = 9;
    node = node_new(&config, &env, &start, applier);
    node_round(node);
    ck_assert_uint_eq(applier_index(applier), 1);
    free(c.extra);
    raft_mem_free(data);
}

static void start_server(void)
{
    struct rpc_limits limits;
    int port;

    rpc_limits_defaults(&limits);
    server = rpc_server_new(loop, &limits);
    ck_assert_int_eq(rpc_server_listen(server, "127.0.0.1:0", &port), 0);
    snprintf(address, sizeof(address), "127.0.0.1:%d", port);
}

static void setup(void)
{
    const struct timeval step = {.tv_usec = 5000};
    struct peers_config pc = {.cluster_id = CLUSTER, .self = 1};

    base = event_base_new();
    timer = event_new(base, -1, EV_PERSIST, on_time, NULL);
    event_add(timer, &step);
    loop = rpc_loop_new(base);
    start_server();
    applier = applier_new();
    peers = peers_new(loop, &pc);
    build_node();
    peers_set_node(peers, node);
    identify = identify_new();
    identify_serve(identify, server);
    identify_set_node(identify, node, peers, CLUSTER, &vow);
}

static void teardown(void)
{
    rpc_server_free(server);
    identify_free(identify);
    node_free(node);
    peers_free(peers);
    rpc_loop_free(loop);
    event_free(timer);
    event_base_free(base);
    applier_free(applier);
}

static void put_question(const struct identify_question *what,
                         struct identity *out)
{
    struct identify_question q = *what;
    char *addresses = address;
    struct identify_round *r;

    q.addresses = &addresses;
    q.n_addresses = 1;
    r = identify_ask(loop, &q);

    while (!identify_is_over(r)) {
        node_round(node);
        rpc_loop_flush(loop);
        event_base_loop(base, EVLOOP_ONCE);
    }
    identify_end(r, out);
}

/* Of the member at that URL. */
static void ask_of(char *urls, uint64_t as_founder, uint64_t timeout_ms,
                   struct identity *out)
{
    struct identify_question q = {.cluster_id = as_founder != 0 ? CLUSTER : 0,
                                  .member_id = as_founder,
                                  .founds = as_founder != 0,
                                  .peer_urls = &urls,
                                  .n_peer_urls = 1,
                                  .timeout_ms = timeout_ms};

    put_question(&q, out);
}

/* Of the second member. */
static void ask(uint64_t as_founder, uint64_t timeout_ms, struct identity *out)
{
    char url[] = "http://127.0.0.1:2";

    ask_of(url, as_founder, timeout_ms, out);
}

START_TEST(F6_a_founder_hears_of_a_store_that_only_the_log_holds)
{
    struct identity answer;

    ask(2, 5000, &answer);
    ck_assert(answer.found);
    ck_assert_uint_eq(answer.n_knowing, 1);
    ck_assert_uint_eq(answer.n_empty, 0);
    ck_assert_uint_eq(answer.member_id, 2);
    ck_assert_uint_eq(answer.store_id, STORE);
    identity_release(&answer);
}
END_TEST

/* It was moved since, by 'member update', and its flags do not know. */
START_TEST(F6_a_founder_that_is_called_elsewhere_now_hears_of_its_store)
{
    char url[] = "http://127.0.0.1:9";
    struct identity answer;

    ask_of(url, 2, 5000, &answer);
    ck_assert_uint_eq(answer.member_id, 2);
    ck_assert_uint_eq(answer.store_id, STORE);
    identity_release(&answer);
}
END_TEST

/* There is no leader who could say that nothing is newer. */
START_TEST(F6_who_is_to_join_hears_nothing_that_may_be_old)
{
    struct identity answer;

    ask(0, 100, &answer);
    ck_assert(!answer.found);
    ck_assert_uint_eq(answer.n_knowing + answer.n_empty, 0);
    identity_release(&answer);
}
END_TEST

static void expect_answers(size_t knowing, size_t empty)
{
    char url[] = "http://127.0.0.1:1";
    struct identity answer;

    ask_of(url, 1, 5000, &answer);
    ck_assert_uint_eq(answer.n_knowing, knowing);
    ck_assert_uint_eq(answer.n_empty, empty);
    identity_release(&answer);
}

/* It may have had the entry with the founder's store, and not have it back. */
START_TEST(F6_who_stands_under_a_vow_does_not_say_that_it_knew_nothing)
{
    struct identity answer;

    expect_answers(1, 0);
    vow.held = true;
    expect_answers(0, 0);
    ask(2, 5000, &answer); /* of this one it knows */
    ck_assert_uint_eq(answer.store_id, STORE);
    identity_release(&answer);
    vow.held = false;
}
END_TEST

/* It is being loaded, or repaired. */
START_TEST(F6_who_has_data_and_cannot_tell_yet_is_not_taken_for_empty)
{
    struct identify *now = identify;

    rpc_server_free(server);
    start_server();
    identify = identify_new();
    identify_serve(identify, server);
    expect_answers(0, 1);
    identify_expect_node(identify);
    expect_answers(0, 0);
    identify_free(now);
}
END_TEST

/* As the ninth member. */
static void ask_as(uint64_t cluster, bool founds, struct identity *out)
{
    struct identify_question q = {.cluster_id = cluster,
                                  .member_id = 9,
                                  .founds = founds,
                                  .timeout_ms = 5000};

    put_question(&q, out);
}

/* That is for ever, so nothing newer can be known: it needs no leader. */
START_TEST(C11_who_was_removed_is_told_at_once)
{
    struct identity answer;

    applier_load_removed(applier, 9);
    ask_as(CLUSTER, false, &answer);
    ck_assert(answer.found);
    ck_assert(answer.removed);
    identity_release(&answer);
    vow.held = true; /* that is not what it may have lost */
    ask_as(CLUSTER, true, &answer);
    ck_assert(answer.removed);
    identity_release(&answer);
    vow.held = false;
}
END_TEST

/* An id that flags give is not one of its cluster alone. */
START_TEST(A15_who_was_removed_elsewhere_is_not_told_so)
{
    struct identity answer;

    applier_load_removed(applier, 9);
    ask_as(CLUSTER + 1, true, &answer);
    ck_assert(answer.found);
    ck_assert(!answer.removed);
    identity_release(&answer);
    ask_as(CLUSTER + 1, false, &answer); /* the asker looks, too */
    ck_assert(!answer.removed);
    identity_release(&answer);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        C11_who_was_removed_is_told_at_once,
        A15_who_was_removed_elsewhere_is_not_told_so,
        F6_a_founder_hears_of_a_store_that_only_the_log_holds,
        F6_a_founder_that_is_called_elsewhere_now_hears_of_its_store,
        F6_who_is_to_join_hears_nothing_that_may_be_old,
        F6_who_stands_under_a_vow_does_not_say_that_it_knew_nothing,
        F6_who_has_data_and_cannot_tell_yet_is_not_taken_for_empty,
    };

    logger_set_level(LOG_ERROR);
    return suite_run_with("identify", tests, sizeof(tests) / sizeof(tests[0]),
                          setup, teardown);
}
