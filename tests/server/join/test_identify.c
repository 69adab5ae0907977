/*
 * test_identify.c - both sides of Peer.Identify, on real peer ports. Server 1
 * is under test, and the fourth server is never a member of its cluster.
 */
#include "server/join/identify.h"

#include <stdlib.h>

#include "proto/base/bytes.h"
#include "server/state/membership.h"
#include "tests/server/fixture/peer_port.h"

#define FLAGS_HASH 5
#define OUTSIDER 4

typedef Pawl__Peer__V1__IdentifyRequest request;
typedef Pawl__Peer__V1__IdentifyResponse response;

static struct options options[PEER_PORTS];
static struct identify services[PEER_PORTS];
static struct raft_store_content stored;

static void setup(void)
{
    peer_ports_setup();
    for (size_t i = 0; i < PEER_PORTS; i++) {
        options[i] = (struct options){.name = peer_members[i].name,
                                      .initial_members = peer_members,
                                      .n_initial_members = PEER_PORTS,
                                      .cluster_id = PEER_CLUSTER,
                                      .election_ms = PEER_ELECTION_MS};
        services[i] = (struct identify){.loop = peer_loop,
                                        .trust = peer_ports[i].tls.trust,
                                        .options = &options[i],
                                        .has_peer_credentials = true};
        identify_serve(&services[i], peer_ports[i].server);
    }
    test_clock_advance(60000); /* a round is due */
}

static void teardown(void)
{
    identify_round_free(services[0].round);
    raft_store_content_release(&stored);
    peer_ports_teardown();
}

/* ---- the members --------------------------------------------------------- */

static void bootstrap_cluster(const struct member *voters, size_t n)
{
    struct bootstrap b = {};

    raft_store_content_release(&stored);
    (void)bootstrap_make(
        &b, voters, n, (struct cluster_identity){.flags_hash = FLAGS_HASH}, 0);
    bootstrap_append(&b, &stored);
    bootstrap_release(&b);
}

/* Add a committed entry to the log. */
static void append(enum raft_entry_type type, const void *data, size_t size)
{
    stored.hard_state = (struct raft_hard_state){2, 0, stored.n_entries + 1};
    raft_store_content_append(
        &stored,
        &(struct raft_entry){stored.n_entries + 1, 2, type, size, data, 0});
}

static void append_members(const struct member *list, size_t n)
{
    struct buffer c = {};

    bootstrap_encode(list, n, (struct cluster_identity){}, &c);
    append(RAFT_ENTRY_CONFIG, c.data, c.size);
    buffer_release(&c);
}

static void run_member(raft_id id)
{
    struct peer_port *p = &peer_ports[id - 1];
    const struct members *ms;

    peer_port_start_node(id, &stored);
    ms = applier_member_set(p->node.applier);
    peers_set_members(p->peers, ms->list, ms->n);
    services[id - 1].node = p->node.node;
    services[id - 1].peers = p->peers;
}

/* ---- the service --------------------------------------------------------- */

/* The request of a server with the id and the URL of that member. */
static request request_of(raft_id id)
{
    request rq = PAWL__PEER__V1__IDENTIFY_REQUEST__INIT;

    rq.member = id;
    rq.peer_urls = peer_members[id - 1].peer_urls;
    rq.n_peer_urls = 1;
    return rq;
}

static const response *ask(raft_id caller, request rq)
{
    return peer_port_call(caller, 1, "Identify", &rq.base).response;
}

TEST(F6_member_that_knows_no_members_yet_is_not_taken_for_an_empty_server)
{
    request rq = request_of(2);

    ck_assert_int_eq(peer_port_call(2, 1, "Identify", &rq.base).status,
                     ST_NOT_CAUGHT_UP);
    run_member(1);
    ck_assert_int_eq(peer_port_call(2, 1, "Identify", &rq.base).status,
                     ST_NOT_CAUGHT_UP);
}

TEST(F6_empty_server_reports_its_flags_and_counts_the_queries_of_a_creator)
{
    request rq = request_of(2);
    const response *rs;

    services[0].initial_member = &peer_members[0];
    services[0].flags_hash = FLAGS_HASH;
    services[0].backup_hash = 9;
    services[0].bootstrap_requested = true;
    rq.checks_bootstrap = true;
    rs = ask(2, rq);
    ck_assert(!rs->has_data && rs->bootstrap_requested && rs->member == 1);
    ck_assert(rs->flags_hash == FLAGS_HASH && rs->backup_hash == 9);
    ck_assert(member_has_key(&peer_members[0], slice_of(rs->key)));
    ck_assert_uint_eq(services[0].n_creates, 0);
    rq.creates = true;
    ck_assert_ptr_nonnull(ask(2, rq));
    ck_assert_uint_eq(services[0].n_creates, 1);
}

/* _i: this server was restored. */
TEST(J7_restored_server_leaves_the_bootstrap_to_an_older_version, .runs = 2)
{
    const response *rs;

    services[0].initial_member = &peer_members[0];
    services[0].backup_hash = (uint64_t)_i;
    services[0].bootstrap_requested = true;
    rs = ask(2, request_of(2));
    ck_assert(rs->checks_bootstrap && rs->bootstrap_requested == (_i == 0));
}

/* _i: the log has one bootstrap entry more than this version can send. */
TEST(J7_member_sends_all_bootstrap_entries_or_none, .runs = 2)
{
    bootstrap_cluster(peer_members, 3);
    while (stored.n_entries < BOOTSTRAP_ENTRIES_MAX + (size_t)_i) {
        raft_store_content_append(
            &stored, &(struct raft_entry){.index = stored.n_entries + 1,
                                          .term = 1,
                                          .type = RAFT_ENTRY_COMMAND});
    }
    run_member(1);
    ck_assert_uint_eq(ask(2, request_of(2))->n_bootstrap_entries,
                      _i == 0 ? BOOTSTRAP_ENTRIES_MAX : 0);
}

TEST(F6_any_caller_learns_the_members_but_only_a_member_gets_the_secrets)
{
    bootstrap_cluster(peer_members, 3);
    append(RAFT_ENTRY_NOOP, nullptr, 0);
    run_member(1);
    for (raft_id caller = 2; caller <= OUTSIDER; caller++) {
        for (raft_id claimed = 2; claimed <= OUTSIDER; claimed++) {
            const response *rs = ask(caller, request_of(claimed));

            ck_assert(rs->has_data && !rs->removed && rs->n_members == 3);
            ck_assert(rs->cluster == PEER_CLUSTER &&
                      rs->flags_hash == FLAGS_HASH);
            ck_assert_uint_eq(rs->member, claimed != OUTSIDER ? claimed : 0);
            ck_assert_uint_eq(rs->n_bootstrap_entries,
                              caller == claimed && caller != OUTSIDER);
        }
    }
}

TEST(A15_removed_member_learns_of_its_removal)
{
    bootstrap_cluster(peer_members, 3);
    append_members(peer_members, 2);
    run_member(1);
    ck_assert(ask(3, request_of(3))->removed);
}

/* _i: the replacement has the lower id. */
TEST(F6_server_is_the_replacement_if_two_members_have_its_url, .runs = 2)
{
    Pawl__Command__V1__MemberChange change =
        PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;
    struct member list[] = {peer_members[0], peer_members[1]};
    struct raft_configuration c;
    uint8_t *data;
    size_t size;

    change.kind = PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE;
    change.id = list[1].id = 8;
    change.new_id = _i == 1 ? 7 : 9;
    change.peer_urls = list[1].peer_urls;
    change.n_peer_urls = 1;
    bootstrap_cluster(list, 2);
    membership_target(&(struct members){.list = list, .n = 2}, &change, &c);
    data = raft_configuration_encode(&c, &size);
    append(RAFT_ENTRY_CONFIG, data, size);
    free(data);
    membership_target_release(&c);
    run_member(1);
    ck_assert_uint_eq(ask(2, request_of(2))->member, change.new_id);
}

/* Without a read index, the response might lack a published key. _i: the caller
 * leaves before it arrives. */
TEST(F6_linearizable_request_waits_for_a_read_index, .runs = 2)
{
    request rq = request_of(2);
    struct peer_call c;

    bootstrap_cluster(peer_members, 3);
    run_member(1);
    peer_port_receive(1, 3, (struct raft_message){.type = RAFT_HEARTBEAT});
    rq.linearizable = true;
    peer_port_start(&c, 2, 1, "Identify", &rq.base);
    peer_ports_settle();
    ck_assert(!c.is_closed);
    if (_i == 1) {
        rpc_channel_free(c.channel);
        c.channel = nullptr;
        peer_ports_settle();
    }
    peer_port_receive(
        1, 3,
        (struct raft_message){.type = RAFT_READ_INDEX_RESPONSE,
                              .context = peer_ports[0].node.read_index,
                              .log_index = 1});
    peer_ports_settle();
    peer_ports_until(_i == 1 || c.is_closed);
    ck_assert((c.response != nullptr) == (_i == 0));
    rpc_channel_free(c.channel);
}

static Pawl__Command__V1__MemberChange *forwarded_change;

static void note_change(void *context, raft_id to,
                        const Pawl__Peer__V1__Forward *item)
{
    (void)context;
    (void)to;
    forwarded_change = pawl__command__v1__member_change__unpack(
        &peer_arena.allocator, item->member_change.len,
        item->member_change.data);
}

/* Member 1 learns the key of the server at the address of that member. */
static void connect_to(raft_id id)
{
    const request rq = request_of(1);
    struct peer_call c;

    peer_port_start(&c, 1, id, "Identify", &rq.base);
    peer_ports_until(c.is_closed);
    trust_record_server(services[0].trust, peer_ports[id - 1].address,
                        c.channel);
    rpc_channel_free(c.channel);
}

/* Member 3 is the leader. */
static void grant_read_index(void)
{
    peer_ports_settle();
    peer_port_receive(
        1, 3,
        (struct raft_message){.type = RAFT_READ_INDEX_RESPONSE,
                              .context = peer_ports[0].node.read_index,
                              .log_index = 1});
}

/* _i: the caller. Member 2 had another key before it lost its data. */
TEST(F6_only_the_server_at_its_address_can_have_a_member_replaced, .first = 2,
     .runs = 3)
{
    request rq = request_of(2);
    struct peer_call c;

    peer_members[1].peer_key[0] ^= 1;
    bootstrap_cluster(peer_members, 3);
    peer_ports[0].node.env.forward = note_change;
    run_member(1);
    peer_port_receive(1, 3, (struct raft_message){.type = RAFT_HEARTBEAT});
    connect_to(2);
    connect_to(3);
    ck_assert_ptr_nonnull(ask((raft_id)_i, rq));
    /* An unknown key may mean that this member's list is outdated. */
    ck_assert(peers_needs_member_list(services[0].peers) == (_i != 2));
    rq.rejoin = true;
    peer_port_start(&c, (raft_id)_i, 1, "Identify", &rq.base);
    grant_read_index();
    peer_ports_until(forwarded_change != nullptr || c.is_closed);
    if (_i == 2) {
        const Pawl__Command__V1__MemberChange *change = forwarded_change;

        ck_assert_int_eq(change->kind,
                         PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__REPLACE);
        ck_assert(change->id == 2 && change->new_id > OUTSIDER);
        ck_assert(change->only_if_unresponsive && change->n_peer_urls == 1);
        ck_assert_str_eq(change->peer_urls[0], rq.peer_urls[0]);
    } else {
        ck_assert_int_eq(c.status, ST_UNKNOWN_MEMBER_KEY);
        ck_assert_ptr_null(forwarded_change);
    }
    rpc_channel_free(c.channel);
    peer_ports_settle();
    ck_assert_uint_eq(node_pending_proposals(services[0].node), 0);
}

/* _i: the member has never run (0), the request repeats its URL (1), or the
 * leader does not respond. */
TEST(F6_request_to_rejoin_ends_although_it_replaces_no_member, .runs = 3)
{
    char *urls[] = {peer_members[1].peer_urls[0], peer_members[1].peer_urls[0]};
    struct fake_node *f = &peer_ports[0].node;
    request rq = request_of(2);
    struct peer_call c;

    memset(peer_members[1].peer_key, _i, PEER_KEY_BYTES);
    append_members(peer_members, 3);
    f->env.forward = note_change;
    run_member(1);
    peer_port_receive(1, 3, (struct raft_message){.type = RAFT_HEARTBEAT});
    connect_to(2);
    rq.rejoin = true;
    rq.peer_urls = urls;
    rq.n_peer_urls = _i == 1 ? 2 : 1;
    peer_port_start(&c, 2, 1, "Identify", &rq.base);
    grant_read_index();
    peer_ports_until(forwarded_change != nullptr || c.is_closed);
    ck_assert((forwarded_change != nullptr) == (_i == 2));
    f->now_ms += 60000;
    node_tick(f->node);
    peer_ports_until(c.is_closed);
    ck_assert((c.status == ST_OK) == (_i < 2));
    rpc_channel_free(c.channel);
}

/* ---- the requests of a running member ------------------------------------ */

static void finish_round(void)
{
    identify_tick(&services[0]);
    while (services[0].round != nullptr) {
        peer_ports_settle();
        identify_tick(&services[0]);
    }
}

static void run_round(void)
{
    test_clock_advance(60000);
    finish_round();
}

static bool knows_key_of(raft_id id)
{
    return peers_key_of(services[0].peers, id).size > 0;
}

/* _i: the member with the newer list, which adds a member 9. */
TEST(member_without_a_list_takes_the_newest_one_of_its_own_cluster, .first = 2,
     .runs = 2)
{
    struct member list[] = {peer_members[0], peer_members[1], peer_members[2],
                            peer_members[3]};

    run_member(1);
    bootstrap_cluster(list, 3);
    run_member((raft_id)(5 - _i));
    list[3].id = 9;
    append_members(list, 4);
    run_member((raft_id)_i);
    list[3].id = 10;
    append_members(list, 4);
    options[OUTSIDER - 1].cluster_id++;
    run_member(OUTSIDER);
    run_round();
    ck_assert(knows_key_of(2) && knows_key_of(9) && !knows_key_of(10));
}

TEST(member_without_a_list_asks_again_after_a_slow_round_without_responses)
{
    const struct identify_round *first;

    run_member(1);
    identify_tick(&services[0]);
    first = services[0].round;
    test_clock_advance(1000);
    identify_tick(&services[0]);
    ck_assert(first != nullptr && services[0].round == first);
    run_round();
    run_round();
    identify_tick(&services[0]);
    ck_assert_ptr_null(services[0].round); /* it pauses between two rounds */
}

/* An old address in the flags may belong to an attacker by now. */
TEST(member_with_a_list_takes_no_keys_from_a_server_of_its_flags)
{
    bootstrap_cluster(peer_members, 3);
    run_member(1);
    append_members(peer_members, OUTSIDER);
    run_member(OUTSIDER);
    services[0].wants_member_list = true; /* in an earlier round */
    run_round();
    ck_assert(!knows_key_of(OUTSIDER));
    ck_assert_str_eq(services[0].foreign_server, "");
}

static const struct {
    const char *why;
    raft_id server;
    bool has_peer_credentials, serves_any_peer_as_client, is_taken;
} lists[] = {
    {"a server with only an address", OUTSIDER, false, false, false},
    {"it has the secret", OUTSIDER, true, false, true},
    {"it could read all keys anyway", OUTSIDER, false, true, true},
    {"a member with a known key", 2, false, false, true},
};

TEST(outdated_member_takes_a_list_only_from_a_server_that_may_have_the_data,
     .runs = ARRAY_LENGTH(lists))
{
    services[0].has_peer_credentials = lists[_i].has_peer_credentials;
    services[0].serves_any_peer_as_client = lists[_i].serves_any_peer_as_client;
    bootstrap_cluster(peer_members, 3);
    run_member(1);
    append_members(peer_members, OUTSIDER);
    run_member(lists[_i].server);
    (void)ask(OUTSIDER, request_of(2)); /* its key is unknown to member 1 */
    ck_assert(peers_needs_member_list(services[0].peers));
    finish_round();
    ck_assert_msg(knows_key_of(OUTSIDER) == lists[_i].is_taken, "%s",
                  lists[_i].why);
    ck_assert((services[0].warned_ms != 0) == !lists[_i].is_taken);
}

TEST(F06_server_of_the_flags_is_reported_while_it_is_in_another_cluster)
{
    bootstrap_cluster(peer_members, 3);
    run_member(1);
    options[1].cluster_id++; /* a member is reported by its Hello instead */
    run_member(2);
    services[OUTSIDER - 1].initial_member = &peer_members[OUTSIDER - 1];
    run_round();
    ck_assert_str_eq(services[0].foreign_server, "");
    services[OUTSIDER - 1].initial_member = nullptr;
    options[OUTSIDER - 1].cluster_id++;
    run_member(OUTSIDER);
    run_round();
    ck_assert_ptr_nonnull(strstr(services[0].foreign_server, "n4 (127.0.0.1:"));
    options[0].n_initial_members--;
    run_round();
    ck_assert_str_eq(services[0].foreign_server, "");
    test_clock_advance(60000);
    identify_tick(&services[0]);
    ck_assert_ptr_null(services[0].round); /* all servers are members */
}

int main(void)
{
    return suite_run(setup, teardown);
}
