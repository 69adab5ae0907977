/*
 * test_join.c - which member a server becomes at its first start. Its requests
 * go over sockets to two servers whose responses the test sets.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "proto/rpc/rpc.h"
#include "server/base/logger.h"
#include "server/join/join.h"
#include "tests/suite.h"

#define CLUSTER 7
#define OWN_KEY 0xee

struct other {
    struct rpc_server *server;
    raft_id id;
    bool is_up, has_data, reports_removal;
    bool has_other_flags;
    bool waits;         /* without data: it has no request for a new cluster */
    bool lacks_leader;  /* with data: it cannot get a read index */
    bool member_ran;    /* with data: member has published its client URLs */
    bool has_compacted; /* with data: it lacks the bootstrap entries */
    bool is_old;        /* without data: it lacks checks_bootstrap */
    bool is_new;        /* with data: it has too many bootstrap entries */
    uint64_t backup_hash;
    uint8_t key;      /* each byte of its own; with data: of that of member */
    uint64_t cluster; /* with data: is added to CLUSTER */
    raft_id member;   /* with data: it has the caller's URL */
    unsigned n_asked, n_rejoins;
    bool was_announced, was_linearizable; /* by the last request */
    /* Called after each response; may be NULL. */
    void (*after)(struct other *o);
};

static struct event_base *base;
static struct rpc_loop *loop;
static struct event *timer;
static struct other others[2];
static struct member initial_members[3];
static char *urls[3];
static struct bootstrap entries; /* of the others' logs */
static const struct options options = {
    .election_ms = 1000, .initial_cluster_token = (char *)"token"};
static struct identify identify;
static struct join_config config;
static struct joiner *joiner;
static struct join_result result;

static void on_identify(struct rpc_call *c, const ProtobufCMessage *m)
{
    Pawl__Peer__V1__IdentifyResponse rs =
        PAWL__PEER__V1__IDENTIFY_RESPONSE__INIT;
    Pawl__Command__V1__Member listed = PAWL__COMMAND__V1__MEMBER__INIT;
    Pawl__Command__V1__Member *list = &listed;
    ProtobufCBinaryData sent[BOOTSTRAP_ENTRIES_MAX + 1];
    const Pawl__Peer__V1__IdentifyRequest *rq = (const void *)m;
    struct other *o = rpc_call_service(c);
    uint8_t key[PEER_KEY_BYTES];

    ck_assert(rq->member == config.self.id && rq->n_peer_urls == 1);
    ck_assert(rq->checks_bootstrap);
    o->was_announced = rq->creates;
    o->was_linearizable = rq->linearizable;
    o->n_asked++;
    o->n_rejoins += rq->rejoin ? 1 : 0;
    if (!o->is_up || (o->lacks_leader && rq->linearizable)) {
        rpc_call_fail(c, ST_NOT_CAUGHT_UP);
        return;
    }
    memset(key, o->key, sizeof(key));
    rs.key = (ProtobufCBinaryData){o->key != 0 ? sizeof(key) : 0, key};
    rs.cluster = o->has_data ? CLUSTER + o->cluster : 0;
    rs.flags_hash = identify.flags_hash + o->has_other_flags;
    rs.backup_hash = o->backup_hash;
    rs.member = o->has_data ? o->member : o->id;
    rs.has_data = o->has_data;
    rs.removed = o->reports_removal;
    rs.bootstrap_requested = !o->waits;
    listed.id = o->member;
    listed.client_urls = urls;
    listed.n_client_urls = o->member_ran ? 1 : 0;
    listed.peer_key = rs.key;
    rs.members = &list;
    rs.checks_bootstrap = !o->is_old;
    for (size_t i = 0; i < ARRAY_LENGTH(sent); i++) {
        sent[i] = bytes_of(slice_of_buffer(entries.entries));
    }
    rs.bootstrap_entries = sent;
    rs.n_members = o->has_data && o->member != 0;
    rs.n_bootstrap_entries = o->has_compacted ? 0 : rs.n_members;
    rs.n_bootstrap_entries += o->is_new ? BOOTSTRAP_ENTRIES_MAX : 0;
    rpc_call_reply(c, &rs.base);
    if (o->after != nullptr) {
        o->after(o);
    }
}

static void on_time(evutil_socket_t fd, short what, void *arg)
{
    (void)fd;
    (void)what;
    (void)arg;
}

/* The server under test is the initial member with that id, of 1 to 3. */
static void prepare(raft_id self)
{
    static const struct rpc_method method = {
        .path = "/pawl.peer.v1.Peer/Identify",
        .request = &pawl__peer__v1__identify_request__descriptor,
        .on_message = on_identify};
    static char names[3][3] = {"n1", "n2", "n3"};
    const struct timeval step = {.tv_usec = 5000};
    struct rpc_limits limits;
    struct other *o = others;

    base = event_base_new();
    loop = rpc_loop_new(base);
    timer = event_new(base, -1, EV_PERSIST, on_time, nullptr);
    event_add(timer, &step);
    rpc_limits_defaults(&limits);
    for (raft_id id = 1; id <= 3; id++) {
        int port = 1;

        if (id != self) {
            *o = (struct other){.server = rpc_server_new(loop, &limits),
                                .id = id,
                                .is_up = true,
                                .key = (uint8_t)id};
            rpc_server_add(o->server, &method, 1, o);
            ck_assert_int_eq(rpc_server_listen(o->server, "127.0.0.1:0", &port),
                             0);
            o++;
        }
        urls[id - 1] = mem_printf("http://127.0.0.1:%d", port);
        initial_members[id - 1] = (struct member){.id = id,
                                                  .name = names[id - 1],
                                                  .peer_urls = &urls[id - 1],
                                                  .n_peer_urls = 1};
    }
    identify = (struct identify){
        .loop = loop, .options = &options, .bootstrap_requested = true};
    config = (struct join_config){.identify = &identify,
                                  .servers = initial_members,
                                  .n_servers = 3,
                                  .initial_members = initial_members,
                                  .n_initial_members = 3,
                                  .self = initial_members[self - 1]};
    memset(config.self.peer_key, OWN_KEY, PEER_KEY_BYTES);
    (void)bootstrap_make(&entries, &config.self, 1, (struct cluster_identity){},
                         0);
}

static void setup(void)
{
    joiner = nullptr;
    result = (struct join_result){};
}

static void teardown(void)
{
    joiner_free(joiner);
    join_result_release(&result);
    bootstrap_release(&entries);
    for (size_t i = 0; i < 3; i++) {
        free(urls[i]);
    }
    rpc_server_free(others[0].server);
    rpc_server_free(others[1].server);
    event_free(timer);
    rpc_loop_free(loop);
    event_base_free(base);
}

/*
 * Returns JOIN_WAITING if the server has evaluated three rounds, and asks
 * again.
 */
static enum join_outcome run(void)
{
    unsigned until = others[0].n_asked + 4;
    enum join_outcome outcome = JOIN_WAITING;

    joiner = joiner != nullptr ? joiner : joiner_new(&config);
    while (outcome == JOIN_WAITING && others[0].n_asked < until) {
        rpc_loop_flush(loop);
        event_base_loop(base, EVLOOP_ONCE);
        outcome = joiner_step(joiner, &result);
        test_clock_advance(100); /* skips the pause between two rounds */
    }
    /* These fields are what this server reports to the others meanwhile. */
    ck_assert(identify.initial_member != nullptr && identify.flags_hash != 0);
    ck_assert_uint_eq(identify.backup_hash, config.restored.backup_hash);
    /* F6: a new cluster was announced, and a joined one has confirmed its list.
     */
    ck_assert(outcome != JOIN_DONE || result.cluster_id == CLUSTER ||
              others[0].was_announced);
    ck_assert(outcome != JOIN_DONE || result.bootstrap.n > 0 ||
              others[0].has_compacted || others[0].was_linearizable);
    return outcome;
}

static void give_data(struct other *o, raft_id member, uint8_t key)
{
    o->has_data = true;
    o->member = member;
    o->key = key;
}

static void assert_text(const char *part)
{
    ck_assert_msg(strstr(result.text, part) != nullptr, "%s", result.text);
}

/* ---- bootstrap ----------------------------------------------------------- */

TEST(
    F6_cluster_is_created_with_the_keys_of_all_initial_members_once_they_respond)
{
    const struct buffer *entry = &result.bootstrap.entries[0];
    const uint8_t keys[] = {OWN_KEY, 2, 3};
    struct members ms = {};
    struct raft_configuration c;
    struct arena arena;

    prepare(1);
    others[1].is_up = false;
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text("--initial-cluster: 2 of 3 reachable; n3 (127.0.0.1:");
    others[1].is_up = true;
    ck_assert_int_eq(run(), JOIN_DONE);
    ck_assert(raft_configuration_decode(&c, entry->data, entry->size));
    arena_init(&arena);
    members_update(&ms, &c, members_decode(&c, &arena));
    ck_assert_uint_eq(ms.n, 3);
    for (size_t i = 0; i < 3; i++) {
        ck_assert_uint_eq(ms.list[i].peer_key[0], keys[i]);
    }
    arena_release(&arena);
    members_release(&ms);
    raft_configuration_release(&c);
}

TEST(F6_same_flags_create_clusters_with_different_ids)
{
    uint64_t first;

    prepare(1);
    ck_assert_int_eq(run(), JOIN_DONE);
    first = result.cluster_id;
    teardown();
    setup();
    prepare(1);
    ck_assert_int_eq(run(), JOIN_DONE);
    ck_assert_uint_ne(result.cluster_id, first);
}

TEST(F6_only_the_lowest_id_creates_the_bootstrap_entry_and_others_copy_it)
{
    prepare(2);
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text("waiting for member n1");
    others[0].is_up = false; /* any member that has the entry will do */
    give_data(&others[1], 2, OWN_KEY);
    ck_assert_int_eq(run(), JOIN_DONE);
    ck_assert_uint_eq(result.member_id, 2);
    ck_assert(slice_equal(slice_of_buffer(&result.bootstrap.entries[0]),
                          slice_of_buffer(&entries.entries[0])));
}

/* Each bit of _i is for a server that has compacted its log. */
TEST(initial_member_needs_no_leader_and_takes_the_entries_that_exist, .runs = 4)
{
    prepare(2);
    for (int i = 0; i < 2; i++) {
        give_data(&others[i], 2, OWN_KEY);
        others[i].lacks_leader = true;
        others[i].has_compacted = (_i >> i & 1) != 0;
    }
    ck_assert_int_eq(run(), JOIN_DONE);
    ck_assert_uint_eq(result.bootstrap.n, _i < 3);
}

/* A search by time needs the time of this revision. If _i is 1, the restore had
 * --exact-bump. */
TEST(J7_first_revision_after_a_restore_has_the_current_time, .runs = 2)
{
    const struct buffer *entry = &result.bootstrap.entries[2];
    const time_t began_s = time(nullptr);
    Pawl__Command__V1__Command *c;

    prepare(1);
    config.restored.revision = 5;
    config.restored.skip =
        _i == 1 ? BOOTSTRAP_SKIP_ONE : BOOTSTRAP_SKIP_TO_CLOCK;
    ck_assert_int_eq(run(), JOIN_DONE);
    c = pawl__command__v1__command__unpack(nullptr, entry->size, entry->data);
    ck_assert_int_ge(c->time, began_s);
    pawl__command__v1__command__free_unpacked(c, nullptr);
}

/* A member with term 0 accepts any term of the cluster that it joins (A19). */
TEST(log_without_bootstrap_entries_has_no_term, .no_fixture = true)
{
    struct raft_store_content log = {};

    bootstrap_append(&(struct bootstrap){}, &log);
    ck_assert_uint_eq(log.hard_state.term, 0);
}

/* The cookie in the first entry tells two clusters with the same flags apart.
 */
TEST(F6_bootstrap_entries_of_two_clusters_with_the_same_flags_differ)
{
    struct bootstrap b = {};

    prepare(1);
    (void)bootstrap_make(&b, &config.self, 1, (struct cluster_identity){}, 0);
    ck_assert(!slice_equal(slice_of_buffer(b.entries),
                           slice_of_buffer(entries.entries)));
    bootstrap_release(&b);
}

static const struct copy {
    const char *name;
    size_t n_sent;
    bool is_truncated; /* the first entry lacks its last byte */
    size_t n_copied;
} copies[] = {
    {"no entry", 0, false, 0},
    {"a configuration alone", 1, false, 1},
    {"two entries, as after a recovery", 2, false, 2},
    {"the most entries", BOOTSTRAP_ENTRIES_MAX, false, BOOTSTRAP_ENTRIES_MAX},
    {"too many entries", BOOTSTRAP_ENTRIES_MAX + 1, false, 0},
    {"a truncated configuration alone", 1, true, 0},
    {"truncated, two entries", 2, true, 0},
    {"truncated, the most entries", BOOTSTRAP_ENTRIES_MAX, true, 0},
    {"truncated, too many entries", BOOTSTRAP_ENTRIES_MAX + 1, true, 0},
};

TEST(F6_bootstrap_entries_are_copied_only_if_they_are_valid,
     .runs = ARRAY_LENGTH(copies))
{
    const struct copy *row = &copies[_i];
    ProtobufCBinaryData sent[BOOTSTRAP_ENTRIES_MAX + 1];
    struct bootstrap b = {};

    prepare(1);
    for (size_t i = 0; i < ARRAY_LENGTH(sent); i++) {
        sent[i] = bytes_of(slice_of_buffer(entries.entries));
    }
    if (row->is_truncated) {
        sent[0].len--;
    }
    bootstrap_copy(&b, sent, row->n_sent);
    ck_assert_msg(b.n == row->n_copied, "%s: %zu entries were copied, not %zu",
                  row->name, b.n, row->n_copied);
    bootstrap_release(&b);
}

static void wipe(struct other *o)
{
    o->key++;
}

/* Between two responses, the member may have had data and passed it on. */
TEST(F6_cluster_is_not_created_while_a_key_changes)
{
    prepare(1);
    others[1].after = wipe;
    ck_assert_int_eq(run(), JOIN_WAITING);
    others[1].is_up = false;
    ck_assert_int_eq(run(), JOIN_WAITING);
    others[1].is_up = true;
    others[1].after = nullptr;
    others[1].key--; /* as in its last response */
    ck_assert_int_eq(run(), JOIN_DONE);
}

/* The creator sends its entry, loses its data, and asks again. */
static void create_again(struct other *o)
{
    o->has_data = false;
    o->after = nullptr;
    identify.n_creates++;
}

TEST(F6_entry_that_was_being_created_during_the_creators_query_is_not_used)
{
    prepare(2);
    give_data(&others[0], 2, OWN_KEY);
    others[0].after = create_again;
    ck_assert_int_eq(run(), JOIN_WAITING);
    give_data(&others[0], 2, OWN_KEY);
    ck_assert_int_eq(run(), JOIN_DONE);
}

/* The creator lists this server in a new cluster, so the server must not join
 * the lost one. */
TEST(F6_joining_server_discards_the_responses_during_the_creators_query)
{
    prepare(2);
    config.joins_existing = true;
    identify.bootstrap_requested = false;
    give_data(&others[0], 12, 0);
    others[0].after = create_again;
    ck_assert_int_eq(run(), JOIN_WAITING);
}

TEST(J7_members_restored_from_different_backups_do_not_form_a_cluster)
{
    prepare(1);
    config.restored.revision = 5;
    config.restored.backup_hash = others[0].backup_hash = 1;
    others[1].backup_hash = 3;
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text("not restored from the same backup");
    others[1].backup_hash = 1; /* of an earlier restore of the same one */
    give_data(&others[1], 1, 9);
    ck_assert_int_eq(run(), JOIN_FAILED);
    assert_text("is a member of cluster 7");
}

/* Bit 0 of _i: the members were restored. Bit 1: n3 is of an older version. */
TEST(J7_member_of_an_older_version_creates_a_restored_cluster, .runs = 4)
{
    prepare(1);
    if (_i & 1) {
        config.restored =
            (struct bootstrap_marker){.revision = 5, .backup_hash = 1};
        others[0].backup_hash = others[1].backup_hash = 1;
    }
    others[1].is_old = _i & 2;
    ck_assert_int_eq(run(), _i == 3 ? JOIN_WAITING : JOIN_DONE);
    if (_i == 3) {
        assert_text("waiting for member n3");
    }
}

TEST(J7_member_does_not_start_without_the_bootstrap_entries_that_it_was_sent)
{
    prepare(2);
    give_data(&others[0], 2, OWN_KEY);
    others[0].is_new = true;
    ck_assert_int_eq(run(), JOIN_FAILED);
    assert_text("cannot read the 5 bootstrap entries");
}

/* _i: the last server is in a cluster. */
TEST(J7_member_that_was_restored_alone_asks_all_listed_servers, .runs = 2)
{
    prepare(1);
    config.n_initial_members = 1;
    config.restored =
        (struct bootstrap_marker){.revision = 5, .backup_hash = 1};
    others[0].has_other_flags = others[1].has_other_flags = true;
    others[1].is_up = false;
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text("2 of 3 reachable; n3");
    others[1].is_up = true;
    others[1].backup_hash = 1;
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text("restored as a separate cluster");
    others[1].backup_hash = 0;
    others[1].has_data = _i == 1;
    ck_assert_int_eq(run(), _i == 1 ? JOIN_FAILED : JOIN_DONE);
}

/* _i: with --initial-cluster-state existing instead of wait. */
TEST(F6_cluster_is_created_only_on_request_by_any_member, .runs = 2)
{
    prepare(3);
    config.joins_existing = _i == 1;
    identify.bootstrap_requested = false;
    others[0].waits = others[1].waits = true;
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text(_i == 1 ? "existing cluster members" : "pawld --init");
    identify.bootstrap_requested = true;
    ck_assert_int_eq(run(), JOIN_DONE);
}

TEST(F6_server_that_lists_only_itself_also_needs_a_request)
{
    prepare(1);
    config.n_servers = config.n_initial_members = 1;
    identify.bootstrap_requested = false;
    joiner = joiner_new(&config);
    ck_assert_int_eq(joiner_step(joiner, &result), JOIN_WAITING);
}

/* _i: the address of the third server at which nothing listens. */
TEST(cluster_is_created_if_a_server_responds_at_one_of_its_addresses, .runs = 2)
{
    char *both[2];

    prepare(1);
    both[_i] = urls[0];
    both[1 - _i] = urls[2];
    initial_members[2].peer_urls = both;
    initial_members[2].n_peer_urls = 2;
    ck_assert_int_eq(run(), JOIN_DONE);
}

/* The new cluster has no leader until this server votes. */
TEST(server_with_state_existing_takes_part_in_a_requested_bootstrap)
{
    prepare(2);
    config.joins_existing = true;
    identify.bootstrap_requested = false;
    ck_assert_int_eq(run(), JOIN_WAITING);
    give_data(&others[0], 2, OWN_KEY);
    others[0].lacks_leader = true;
    ck_assert_int_eq(run(), JOIN_DONE);
    ck_assert_uint_eq(result.member_id, 2);
}

static bool take_flag(unsigned *flags)
{
    bool is_set = (*flags & 1) != 0;

    *flags >>= 1;
    return is_set;
}

/* _i: the index of the server whose response varies. */
TEST(F6_cluster_is_created_only_if_each_server_confirms_that_it_has_no_data,
     .runs = 2, .no_fixture = true)
{
    for (unsigned all = 0; all < 1 << 8; all++) {
        struct other *o = &others[_i];
        unsigned flags = all;

        setup();
        prepare(2);
        others[0].waits = !take_flag(&flags); /* it has a lower id */
        identify.bootstrap_requested = !take_flag(&flags);
        o->is_up = !take_flag(&flags);
        o->has_data = take_flag(&flags);
        o->has_other_flags = take_flag(&flags);
        o->backup_hash = take_flag(&flags);
        o->id = take_flag(&flags) ? others[1 - _i].id : o->id;
        o->key = take_flag(&flags) ? 0 : o->key;
        /* Each flag is an obstacle. */
        ck_assert_msg(run() == (all == 0 ? JOIN_DONE : JOIN_WAITING),
                      "flags %#x", all);
        teardown();
    }
}

/* ---- a cluster that exists ----------------------------------------------- */

static enum join_outcome expected_outcome(const struct other *o)
{
    bool has_run = o->member_ran || (o->key != 0 && o->key != OWN_KEY);
    bool has_successor = o->member != 0 && o->member != config.self.id;

    if (o->reports_removal && !o->has_other_flags && !has_successor &&
        !config.joins_existing) {
        return JOIN_REMOVED;
    }
    return o->member != 0 && !has_run ? JOIN_DONE : JOIN_WAITING;
}

/* One server is in a cluster. _i: the other one is down, has no data, is a
 * member that lags, or is in another cluster; and it comes first or last. */
TEST(F6_server_becomes_a_listed_member_only_if_that_has_never_run, .runs = 8,
     .no_fixture = true)
{
    static const raft_id ids[] = {0, 2, 12};
    static const uint8_t keys[] = {0, OWN_KEY, 9};

    for (unsigned all = 0; all < 9 << 4; all++) {
        struct other *o = &others[_i % 2], *bystander = &others[1 - _i % 2];
        unsigned flags = all;
        enum join_outcome expected;

        setup();
        prepare(2);
        bystander->is_up = _i / 2 > 0;
        bystander->has_data = _i / 2 > 1;
        bystander->cluster = _i / 2 > 2;
        o->member_ran = take_flag(&flags);
        o->reports_removal = take_flag(&flags);
        o->has_other_flags = take_flag(&flags);
        config.joins_existing = take_flag(&flags);
        give_data(o, ids[flags % 3], keys[flags / 3]);
        expected = expected_outcome(o);
        ck_assert_msg(run() == expected, "flags %#x", all);
        ck_assert((others[0].n_rejoins > 0) ==
                  (expected == JOIN_WAITING && o->member != 0));
        ck_assert(expected != JOIN_DONE ||
                  (result.member_id == o->member &&
                   result.cluster_id == CLUSTER && result.members.n == 1));
        teardown();
    }
}

/* _i: the index of the server that knows the key. */
TEST(F6_key_that_only_one_member_knows_shows_that_the_log_was_lost, .runs = 2)
{
    prepare(2);
    give_data(&others[_i], 12, 9);
    give_data(&others[1 - _i], 12, 0);
    ck_assert_int_eq(run(), JOIN_WAITING);
}

/* The wait begins again after the member was down (_i is 0), or has listed this
 * server. */
TEST(server_that_no_member_lists_waits_for_its_addition_and_then_fails,
     .runs = 2)
{
    prepare(2);
    give_data(&others[0], 0, 0);
    ck_assert_int_eq(run(), JOIN_WAITING);
    others[0].is_up = _i == 1;
    identify.bootstrap_requested = false;
    give_data(&others[0], 12, 9);
    ck_assert_int_eq(run(), JOIN_WAITING);
    others[0].is_up = true;
    give_data(&others[0], 0, 0);
    test_clock_advance(60000);
    ck_assert_int_eq(run(), JOIN_WAITING);
    test_clock_advance(60000);
    ck_assert_int_eq(run(), JOIN_FAILED);
}

/* The first initial member, and a later one. */
TEST(F6_wiped_initial_member_gets_a_new_id)
{
    for (raft_id self = 1; self <= 2; self++) {
        prepare(self);
        give_data(&others[0], self, 9);
        ck_assert_int_eq(run(), JOIN_WAITING);
        ck_assert_uint_gt(others[0].n_rejoins, 0);
        give_data(&others[0], 12, 0);
        ck_assert_int_eq(run(), JOIN_DONE);
        ck_assert_uint_eq(result.member_id, 12);
        ck_assert_uint_eq(result.cluster_id, CLUSTER);
        if (self == 1) {
            teardown();
            setup();
        }
    }
}

static void catch_up(struct other *o)
{
    o->member_ran = true;
}

/* The second server lags, and does not know that the member has run. */
TEST(F6_member_that_has_run_gets_a_new_id_although_it_has_its_key)
{
    prepare(2);
    give_data(&others[0], 2, OWN_KEY);
    give_data(&others[1], 2, OWN_KEY);
    others[0].member_ran = true;
    others[1].after = catch_up;
    ck_assert_int_eq(run(), JOIN_WAITING);
    ck_assert_uint_gt(others[0].n_rejoins, 0);
}

TEST(C11_removal_counts_though_another_member_lags)
{
    prepare(1);
    give_data(&others[0], 0, 0);
    others[0].reports_removal = true;
    give_data(&others[1], 1, OWN_KEY);
    ck_assert_int_eq(run(), JOIN_REMOVED);
}

TEST(A15_removal_from_another_cluster_does_not_count)
{
    prepare(1);
    give_data(&others[0], 0, 0);
    others[0].reports_removal = true;
    others[0].has_other_flags = true;
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text("no member of the cluster has the peer URL");
}

TEST(F6_initial_member_joins_a_cluster_with_other_flags_under_a_new_id)
{
    prepare(1);
    give_data(&others[0], 1, 9);
    others[0].has_other_flags = true;
    ck_assert_int_eq(run(), JOIN_WAITING);
    ck_assert_uint_gt(others[0].n_rejoins, 0);
    give_data(&others[0], 12, 0);
    ck_assert_int_eq(run(), JOIN_DONE);
    ck_assert_uint_eq(result.member_id, 12);
    ck_assert_uint_eq(result.cluster_id, CLUSTER);
}

static void lose_data(struct other *o)
{
    o->has_data = o->has_other_flags = false;
}

/* _i: the earlier cluster had other flags. */
TEST(request_succeeds_once_an_earlier_cluster_is_wiped, .runs = 2)
{
    prepare(1);
    give_data(&others[0], 1, 9);
    others[0].has_other_flags = _i == 1;
    others[0].after = lose_data;
    ck_assert(run() == JOIN_DONE || run() == JOIN_DONE); /* four rounds */
    ck_assert_uint_ne(result.cluster_id, CLUSTER);
}

TEST(server_that_two_clusters_list_joins_neither)
{
    prepare(1);
    config.joins_existing = true;
    identify.bootstrap_requested = false;
    give_data(&others[0], 12, 0);
    give_data(&others[1], 13, 0);
    others[1].cluster = 1;
    ck_assert_int_eq(run(), JOIN_WAITING);
    assert_text("a member of both");
}

int main(void)
{
    logger_set_level(LOG_ERROR);
    return suite_run(setup, teardown);
}
