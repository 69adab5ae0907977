/*
 * test_repair.c - both sides of Peer.FetchEntries. Members 1 to 3 form a
 * cluster, and the fourth server is an outsider. Their logs are in memory.
 */
#include "server/recovery/repair.h"

#include <stdio.h>
#include <stdlib.h>

#include "proto/base/bytes.h"
#include "proto/rpc/server.h"
#include "server/base/logger.h"
#include "tests/server/fixture/peer_port.h"

#define N_ENTRIES 3
#define ALL_ENTRIES ((1u << N_ENTRIES) - 1)
#define OUTSIDER 4
#define RETRY_MS 200

typedef Pawl__Peer__V1__FetchReply fetch_reply;

static struct raft_store_content original; /* the log without corruption */

static struct server {
    struct repair *repair;
    struct raft_store_salvage salvage;
    struct members others;
} servers[PEER_PORTS];

/* ---- the logs ------------------------------------------------------------ */

static void append(enum raft_entry_type type, const void *data, size_t size)
{
    size_t n = original.n_entries;
    struct raft_entry e = {n + 1, 1, type, size, data, 0};

    e.checksum =
        raft_entry_checksum(n > 0 ? original.entries[n - 1].checksum : 0, &e);
    raft_store_content_append(&original, &e);
}

static void append_command(size_t size)
{
    uint8_t *data = mem_alloc(size, 1);

    data[0] = (uint8_t)original.n_entries;
    append(RAFT_ENTRY_COMMAND, data, size);
    free(data);
}

/* Copy the entries after `compacted`, up to `last`. */
static struct raft_store_content copy_log(raft_index compacted, raft_index last)
{
    struct raft_store_content log = {.hard_state = {1, 0, 1}};

    if (compacted > 0) {
        log.first_prev_index = compacted;
        log.first_prev_term = 1;
        log.first_prev_checksum = original.entries[compacted - 1].checksum;
    }
    for (raft_index i = compacted; i < last; i++) {
        raft_store_content_append(&log, &original.entries[i]);
    }
    return log;
}

static void assert_is_original(const struct raft_entry *e)
{
    const struct raft_entry *was = &original.entries[e->index - 1];

    ck_assert(e->term == was->term && e->type == was->type &&
              e->checksum == was->checksum &&
              slice_equal((struct slice){e->data, e->size},
                          (struct slice){was->data, was->size}));
}

/* ---- the members --------------------------------------------------------- */

static void prepare(void)
{
    struct buffer configuration = {};

    bootstrap_encode(peer_members, 3, (struct cluster_identity){},
                     &configuration);
    append(RAFT_ENTRY_CONFIG, configuration.data, configuration.size);
    buffer_release(&configuration);
    while (original.n_entries < N_ENTRIES) {
        append_command(8);
    }
    for (size_t i = 0; i < PEER_PORTS; i++) {
        servers[i] = (struct server){
            .repair = repair_new(peer_loop, peer_ports[i].server)};
    }
}

static void setup(void)
{
    peer_ports_setup();
    prepare();
}

static void teardown(void)
{
    for (struct server *s = servers; s < servers + PEER_PORTS; s++) {
        rpc_server_free(peer_ports[s - servers].server);
        peer_ports[s - servers].server = nullptr;
        repair_free(s->repair);
        raft_store_content_release(&s->salvage.log);
        members_release(&s->others);
    }
    raft_store_content_release(&original);
    peer_ports_teardown();
}

static Pawl__Peer__V1__Hello hello_of(raft_id from, raft_id to)
{
    Pawl__Peer__V1__Hello h = PAWL__PEER__V1__HELLO__INIT;

    h.version = PEERS_PROTOCOL_VERSION;
    h.cluster = PEER_CLUSTER;
    h.from = from;
    h.to = to;
    h.key = bytes_of(trust_own_key(peer_ports[from - 1].tls.trust));
    return h;
}

/* Bit i of `corrupt` is for the entry i + 1. The last bit is for all further
 * entries too. As in raft.db, the last checksum is always known. */
static void begin_repair(raft_id id, raft_index compacted, unsigned corrupt)
{
    struct server *s = &servers[id - 1];
    struct raft_store_content *log = &s->salvage.log;
    const raft_index last = original.n_entries;

    *log = copy_log(compacted, last);
    for (size_t i = 0; i < log->n_entries; i++) {
        struct raft_entry *e = &log->entries[i];

        if ((corrupt >> (MIN(e->index, N_ENTRIES) - 1) & 1) != 0) {
            free((void *)e->data);
            *e = (struct raft_entry){.index = e->index,
                                     .checksum =
                                         e->index == last ? e->checksum : 0};
        }
    }
    s->salvage.has_end = true;
    s->salvage.wanted = last;
    (void)raft_store_salvage_offer(&s->salvage, nullptr, 0);
    for (size_t i = 0; i < 3; i++) {
        if (i + 1 != id) {
            members_put(&s->others, &peer_members[i]);
        }
    }
    repair_begin(s->repair,
                 &(struct repair_config){.salvage = &s->salvage,
                                         .others = &s->others,
                                         .hello = hello_of(id, id),
                                         .trust = peer_ports[id - 1].tls.trust,
                                         .election_ms = PEER_ELECTION_MS});
}

static void run_member(raft_id id, raft_index last, bool has_leader)
{
    struct peer_port *p = &peer_ports[id - 1];
    struct raft_store_content log = copy_log(0, last);

    peer_port_start_node(id, &log);
    raft_store_content_release(&log);
    if (has_leader) {
        peer_port_receive(id, id % 3 + 1,
                          (struct raft_message){.type = RAFT_HEARTBEAT});
    }
    repair_serve_node(servers[id - 1].repair, node_raft(p->node.node),
                      p->peers);
}

static enum repair_result result_of(raft_id id)
{
    return repair_result(servers[id - 1].repair);
}

/* Each member can verify one more entry with each of its retries. */
static void pass_retries(void)
{
    for (unsigned i = 0; i < N_ENTRIES; i++) {
        peer_ports_pass_ms(RETRY_MS);
    }
}

static void pass_timeouts(unsigned n)
{
    peer_ports_pass_ms(n * PEER_ELECTION_MS);
}

static void assert_repaired(raft_id id)
{
    const struct raft_store_salvage *s = &servers[id - 1].salvage;

    ck_assert_int_eq(result_of(id), REPAIR_DONE);
    ck_assert(s->has_end);
    ck_assert_uint_eq(s->log.n_entries, original.n_entries);
    for (size_t i = 0; i < s->log.n_entries; i++) {
        assert_is_original(&s->log.entries[i]);
    }
}

/* ---- fetching ------------------------------------------------------------ */

static const struct third_member {
    raft_index last; /* of its log; 0: it serves nothing */
    bool has_leader;
} third_members[] = {{0, false},
                     {N_ENTRIES - 1, false},
                     {N_ENTRIES - 1, true},
                     {N_ENTRIES, true}};

static void repair_two_members(const unsigned corrupt[2],
                               const struct third_member *third)
{
    unsigned lost = corrupt[0] & corrupt[1] & ~((1u << third->last) - 1);

    peer_ports_setup_without_tls();
    prepare();
    begin_repair(1, 0, corrupt[0]);
    begin_repair(2, 0, corrupt[1]);
    if (third->last > 0) {
        run_member(3, third->last, third->has_leader);
    }
    peer_ports_settle();
    pass_retries();
    if (lost == 0) {
        assert_repaired(1);
        assert_repaired(2);
    } else {
        pass_timeouts(2); /* the leader may still need these members */
        ck_assert(servers[0].salvage.has_end && servers[1].salvage.has_end);
        pass_timeouts(2);
        for (size_t i = 0; i < 2; i++) {
            ck_assert_int_eq(result_of(i + 1),
                             third->has_leader ? REPAIR_DONE : REPAIR_FETCHING);
            ck_assert(servers[i].salvage.has_end == !third->has_leader);
        }
    }
    teardown();
}

TEST(F3_log_is_repaired_if_possible_and_loses_its_tail_only_under_a_leader,
     .runs = ARRAY_LENGTH(third_members), .no_fixture = true)
{
    for (unsigned a = 0; a <= ALL_ENTRIES; a++) {
        for (unsigned b = a; b <= ALL_ENTRIES; b++) {
            printf("corrupt entries: %#x and %#x\n", a, b);
            fflush(stdout);
            repair_two_members((unsigned[]){a, b}, &third_members[_i]);
        }
    }
}

TEST(F3_entries_that_need_several_replies_are_fetched_without_a_pause)
{
    uint64_t began_ms;

    for (size_t i = 0; i < 2100; i++) {
        append_command(i < 5 ? 400000 : 1);
    }
    run_member(2, original.n_entries, true);
    began_ms = clock_ms();
    begin_repair(1, 0, ALL_ENTRIES);
    peer_ports_until(result_of(1) != REPAIR_FETCHING);
    ck_assert_uint_lt(clock_ms() - began_ms, RETRY_MS);
    assert_repaired(1);
}

static unsigned n_warnings, n_missing_entries;

static void count_warning(enum log_level level, const char *text)
{
    n_warnings += level >= LOG_WARN;
    n_missing_entries += strstr(text, "does not have the entry") != nullptr;
}

/* _i: each reply takes 4 s instead of 2 s, which deserves a warning. */
TEST(repair_that_makes_progress_reports_no_missing_entry, .runs = 2)
{
    for (size_t i = 0; i < 8; i++) {
        append_command(600000);
    }
    run_member(2, original.n_entries, false);
    logger_set_level(LOG_WARN);
    logger_set_sink(&(struct log_sink){.write = count_warning});
    begin_repair(1, 0, ALL_ENTRIES);
    while (result_of(1) == REPAIR_FETCHING) {
        raft_index wanted = servers[0].salvage.wanted;

        peer_ports_until(servers[0].salvage.wanted != wanted);
        test_clock_advance(_i == 1 ? 4000 : 2000);
    }
    ck_assert_uint_eq(n_missing_entries, 0);
    ck_assert((n_warnings > 0) == (_i == 1));
    append_command(1); /* no member has this entry */
    begin_repair(3, 0, ALL_ENTRIES);
    peer_ports_settle();
    pass_timeouts(4);
    ck_assert_uint_eq(n_missing_entries, 2);
}

TEST(F3_member_does_not_give_up_soon_after_it_has_made_progress)
{
    begin_repair(1, 0, ALL_ENTRIES);
    pass_timeouts(4);
    begin_repair(2, N_ENTRIES - 1, 0); /* it has only the last entry */
    pass_retries();
    run_member(3, 1, true);
    pass_retries();
    ck_assert_int_eq(result_of(1), REPAIR_FETCHING);
    pass_timeouts(3);
    ck_assert_int_eq(result_of(1), REPAIR_DONE);
}

TEST(F3_server_with_another_key_cannot_make_a_member_drop_its_tail)
{
    run_member(2, 1, true);
    peer_members[1].peer_key[0] ^= 1;
    begin_repair(1, 0, ALL_ENTRIES);
    peer_ports_settle();
    pass_timeouts(4);
    ck_assert_int_eq(result_of(1), REPAIR_FETCHING);
}

TEST(F3_late_reply_does_not_drop_the_tail_of_a_repaired_log)
{
    run_member(2, 1, true);
    begin_repair(1, 0, ALL_ENTRIES);
    peer_ports_settle();
    test_clock_advance(4 * PEER_ELECTION_MS);
    peer_ports_iteration(); /* it starts the next request */
    ck_assert(raft_store_salvage_offer(&servers[0].salvage, original.entries,
                                       N_ENTRIES));
    peer_ports_settle();
    assert_repaired(1);
}

TEST(repair_that_is_freed_leaves_no_timer_and_no_connection)
{
    struct event_base *base = rpc_loop_base(peer_loop);
    int n_events = event_base_get_num_events(base, EVENT_BASE_COUNT_ADDED);

    begin_repair(1, 0, ALL_ENTRIES);
    repair_free(servers[0].repair);
    servers[0].repair = nullptr;
    ck_assert_int_eq(event_base_get_num_events(base, EVENT_BASE_COUNT_ADDED),
                     n_events);
}

static void report_removal(struct rpc_call *c, const ProtobufCMessage *m)
{
    (void)m;
    rpc_call_fail(c, ST_MEMBER_REMOVED);
}

/* _i: the third member is starting, is being repaired, or runs. */
TEST(A15_removal_is_believed_only_if_no_running_member_replies, .runs = 3)
{
    static const struct rpc_method method = {
        .path = "/pawl.peer.v1.Peer/FetchEntries",
        .request = &pawl__peer__v1__fetch_request__descriptor,
        .on_message = report_removal};
    struct rpc_server *server;
    struct rpc_limits limits;
    int port;

    rpc_limits_defaults(&limits);
    server = rpc_server_new(peer_loop, &limits);
    rpc_server_use_tls(server, peer_ports[1].tls.tls);
    rpc_server_add(server, &method, 1, nullptr);
    ck_assert_int_eq(rpc_server_listen(server, "127.0.0.1:0", &port), 0);
    peer_members[1].peer_urls[0] =
        arena_printf(&peer_arena, "http://127.0.0.1:%d", port);
    if (_i == 1) {
        begin_repair(3, 0, ALL_ENTRIES);
    } else if (_i == 2) {
        run_member(3, 1, false);
    }
    begin_repair(1, 0, ALL_ENTRIES);
    peer_ports_settle();
    for (unsigned i = 0; i < 2; i++) {
        pass_timeouts(1);
        ck_assert_int_eq(result_of(1), REPAIR_FETCHING);
    }
    pass_timeouts(1);
    pass_timeouts(1);
    ck_assert_int_eq(result_of(1), _i == 2 ? REPAIR_FETCHING : REPAIR_REMOVED);
    rpc_server_free(server);
}

TEST(member_serves_its_new_log_after_the_repair)
{
    run_member(2, N_ENTRIES, true);
    begin_repair(1, 0, ALL_ENTRIES);
    peer_ports_until(result_of(1) == REPAIR_DONE);
    repair_end(servers[0].repair);
    rpc_server_free(peer_ports[1].server);
    peer_ports[1].server = nullptr;
    run_member(1, N_ENTRIES, true);
    begin_repair(3, 0, ALL_ENTRIES);
    pass_retries();
    assert_repaired(3);
}

/* ---- serving ------------------------------------------------------------- */

static struct peer_call fetch(raft_id from, Pawl__Peer__V1__Hello *hello,
                              raft_index index)
{
    Pawl__Peer__V1__FetchRequest rq = PAWL__PEER__V1__FETCH_REQUEST__INIT;

    rq.hello = hello;
    rq.index = index;
    return peer_port_call(from, 1, "FetchEntries", &rq.base);
}

/* _i: the last compacted entry. Its checksum verifies the entry after it. */
TEST(reply_has_all_that_a_corrupt_log_knows_up_to_the_index, .runs = N_ENTRIES)
{
    const raft_index compacted = (raft_index)_i;
    Pawl__Peer__V1__Hello hello = hello_of(2, 1);

    begin_repair(1, compacted, 0);
    for (raft_index index = 0; index <= N_ENTRIES + 1; index++) {
        const fetch_reply *reply = fetch(2, &hello, index).response;

        ck_assert(!reply->is_running && !reply->has_leader);
        ck_assert_uint_eq(reply->n_entries, index);
        for (raft_index i = 1; i <= index; i++) {
            const Pawl__Peer__V1__Entry *e = reply->entries[i - 1];
            bool has_checksum = i >= compacted && i <= N_ENTRIES;

            ck_assert_uint_eq(e->index, i);
            ck_assert((e->type != 0) == (has_checksum && i > compacted));
            ck_assert_uint_eq(e->checksum,
                              has_checksum ? original.entries[i - 1].checksum
                                           : 0);
        }
    }
}

TEST(reply_has_a_limited_size)
{
    Pawl__Peer__V1__Hello hello = hello_of(2, 1);
    const fetch_reply *reply;

    for (size_t i = 0; i < 5; i++) {
        append_command(600000);
    }
    begin_repair(1, 0, 0);
    reply = fetch(2, &hello, original.n_entries).response;
    ck_assert_uint_lt(protobuf_c_message_get_packed_size(&reply->base),
                      2 << 20);
}

/* The peer port closes other connections soon, even during a long reply. */
TEST(request_of_a_member_authenticates_its_connection)
{
    struct rpc_server *server = peer_ports[1].server;

    server->limits.limits_unauthenticated = true;
    run_member(2, N_ENTRIES, false);
    begin_repair(1, 0, ALL_ENTRIES);
    peer_ports_until(result_of(1) == REPAIR_DONE);
    ck_assert_uint_eq(server->clients.n, 1);
}

/* _i: member 1 runs, instead of being repaired. */
TEST(F6_only_a_member_with_its_key_gets_entries, .runs = 2)
{
    Pawl__Peer__V1__Hello hello = hello_of(2, 1);

    ck_assert_int_eq(fetch(2, &hello, 1).status, ST_STARTING);
    if (_i == 1) {
        run_member(1, N_ENTRIES, false);
    } else {
        begin_repair(1, 0, 0);
    }
    ck_assert_ptr_null(fetch(2, nullptr, 1).response);
    for (unsigned fault = 0; fault <= 3; fault++) {
        hello = hello_of(2, fault == 1 ? 3 : 1);
        hello.cluster += fault == 2;
        hello.version += fault == 3;
        ck_assert((fetch(2, &hello, 1).response != nullptr) == (fault == 0));
    }
    for (raft_id caller = 2; caller <= OUTSIDER; caller++) {
        for (raft_id claimed = 2; claimed <= OUTSIDER; claimed++) {
            struct peer_call c;

            hello = hello_of(claimed, 1);
            c = fetch(caller, &hello, 1);
            ck_assert((c.response != nullptr) ==
                      (caller == claimed && caller != OUTSIDER));
            ck_assert((c.response != nullptr) == (c.status == ST_OK));
        }
    }
}

TEST(F6_member_without_a_published_key_needs_the_key_at_its_address)
{
    Pawl__Peer__V1__Hello hello = hello_of(2, 1);

    memset(peer_members[1].peer_key, 0, PEER_KEY_BYTES);
    begin_repair(1, 0, ALL_ENTRIES);
    peer_ports_settle();
    ck_assert_ptr_nonnull(fetch(2, &hello, 1).response);
    ck_assert_ptr_null(fetch(OUTSIDER, &hello, 1).response);
}

int main(void)
{
    return suite_run(setup, teardown);
}
