/*
 * test_lease.c - keepalive streams, and requests about leases, with and without
 * a leader.
 */
#include <string.h>

#include "server/node/internal.h"
#include "server/request/write.h"
#include "tests/server/fixture/one_node.h"
#include "tests/suite.h"

#define LEASE "/etcdserverpb.Lease/"

static void open_keep_alive(struct call *r, bool requires_leader)
{
    static const char *const metadata[] = {"hasleader", "true", nullptr};

    call_open(r, LEASE "LeaseKeepAlive", requires_leader ? metadata : nullptr);
}

static void keep_alive(struct call *r, int64_t id)
{
    rpc_call_send(r->call, &ETCD_MESSAGE(LeaseKeepAliveRequest,
                                         lease_keep_alive_request, .id = id)
                                .base);
}

/* ---- LeaseGrant ---------------------------------------------------------- */

static const struct {
    const char *method, *exact;
    int64_t asked_s, granted_s;
} grants[] = {
    {LEASE "LeaseGrant", nullptr, 1, 2},
    {LEASE "LeaseGrant", "false", 1, 2},
    {LEASE "LeaseGrant", "true", 1, 1},
    {LEASE "LeaseGrant", "true", -5, 1},
    {LEASE "LeaseGrant", "true", 7, 7},
    {"/pawl.v1.Session/Open", "true", 1, 2},
};

TEST(LEA2_ttl_is_raised_to_the_minimum_unless_it_must_be_exact,
     .runs = ARRAY_LENGTH(grants))
{
    struct call r;

    call_metadata[0] = grants[_i].exact != nullptr ? "pawl-exact-ttl" : nullptr;
    call_metadata[1] = grants[_i].exact;
    ck_assert_int_eq(
        call_and_wait(&r, grants[_i].method,
                      &ETCD_MESSAGE(LeaseGrantRequest, lease_grant_request,
                                    .id = 1, .ttl = grants[_i].asked_s)
                           .base),
        GRPC_OK);
    ck_assert_int_eq(lease_ttl_s(applier_leases(one_node.applier), 1),
                     grants[_i].granted_s);
}

/* ---- LeaseKeepAlive ------------------------------------------------------ */

TEST(LEA3_keepalive_responses_are_in_order)
{
    struct call r;

    one_node_grant(1, 60);
    one_node_grant(2, 30);
    open_keep_alive(&r, false);
    keep_alive(&r, 1);
    keep_alive(&r, 2);
    one_node_until(r.n_messages == 2);
    ck_assert_int_eq(r.keep_alive->ttl, 30);
    keep_alive(&r, 3);
    one_node_until(r.n_messages == 3);
    ck_assert_int_eq(r.keep_alive->ttl, 0);
    ck_assert(!r.closed);
    rpc_call_half_close(r.call);
    ck_assert_int_eq(call_wait(&r), GRPC_OK);
}

/*
 * A sole member confirms its leadership with the first write of its term. If
 * that takes longer than the TTL, the lease gets a new TTL. The response must
 * not say that it has expired.
 */
TEST(I4_lease_gets_a_new_ttl_after_a_slow_start_of_a_sole_member,
     .no_fixture = true)
{
    struct call r;

    one_node_start(1);
    ck_assert(applier_load_lease(one_node.applier, 1, 2, 1));
    while (raft_role(node_raft(one_node.node)) != RAFT_LEADER) {
        one_node_pass_ms(50);
        one_node.disk_hangs = one_node.batch > 1;
    }
    ck_assert(!raft_has_committed_in_term(node_raft(one_node.node)));
    open_keep_alive(&r, false);
    keep_alive(&r, 1);
    one_node_settle();
    one_node_pass_ms(3500);
    ck_assert_int_eq(r.n_messages, 0);
    one_node.disk_hangs = false;
    one_node_iteration();
    one_node_pass_ms(1000);
    one_node_until(r.n_messages == 1);
    ck_assert_int_eq(r.keep_alive->ttl, 2);
    ck_assert(lease_exists(applier_leases(one_node.applier), 1));
    rpc_call_cancel(r.call);
    one_node_teardown();
}

/* A lease of 1 s has no time to spare after an election. */
TEST(renewal_at_a_new_leader_waits_for_no_tick, .no_fixture = true)
{
    struct call r;

    one_node_start(1);
    ck_assert(applier_load_lease(one_node.applier, 1, 1, 1));
    while (raft_role(node_raft(one_node.node)) != RAFT_LEADER) {
        one_node_pass_ms(50);
        one_node.disk_hangs = one_node.batch > 1;
    }
    open_keep_alive(&r, false);
    keep_alive(&r, 1);
    one_node_until(node_newest_lease_query(one_node.node) != nullptr);
    one_node.disk_hangs = false;
    one_node_until(r.n_messages == 1);
    ck_assert_int_eq(r.keep_alive->ttl, 1);
    rpc_call_cancel(r.call);
    one_node_teardown();
}

/* The keepalives wait, because the first write of the term is not synced. */
TEST(flood_of_keepalives_does_not_delay_another_stream, .no_fixture = true)
{
    enum { FLOOD = 60000 };
    struct call flood, quiet;

    one_node_start(1);
    while (raft_role(node_raft(one_node.node)) != RAFT_LEADER) {
        one_node_pass_ms(50);
        one_node.disk_hangs = one_node.batch > 1;
    }
    one_node.in_steps = true;
    open_keep_alive(&flood, false);
    for (int i = 0; i < FLOOD; i++) {
        keep_alive(&flood, 1);
    }
    one_node_until(rpc_call_queued(flood.call) == 0);
    open_keep_alive(&quiet, false);
    keep_alive(&quiet, 2);
    one_node_until(node_newest_lease_query(one_node.node) != nullptr &&
                   node_newest_lease_query(one_node.node)->id == 2);
    ck_assert_uint_lt(HASH_COUNT(node_newest_lease_query(one_node.node)),
                      FLOOD / 4);
    one_node.disk_hangs = false;
    one_node_iteration();
    one_node_pass_ms(600);
    one_node_until(quiet.n_messages == 1 && flood.n_messages == FLOOD);
    ck_assert_uint_eq(one_node.api->keep_alives.n_started, 0);
    rpc_call_cancel(flood.call);
    rpc_call_cancel(quiet.call);
    one_node_teardown();
}

TEST(hasleader_is_rejected_after_a_long_time_without_a_leader,
     .setup = one_node_setup_without_leader)
{
    struct call r;

    one_node_pass_ms(3000);
    open_keep_alive(&r, true);
    one_node_until(r.closed);
    ck_assert_str_eq(r.text, "etcdserver: no leader");
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
}

TEST(stream_with_hasleader_ends_after_a_long_time_without_a_leader,
     .setup = one_node_setup_without_leader)
{
    struct call with, without;

    one_node_confirm_in_sync();
    open_keep_alive(&with, true);
    open_keep_alive(&without, false);
    keep_alive(&with, 1);
    one_node_settle();
    one_node_pass_ms(3400);
    ck_assert(!with.closed);
    one_node_pass_ms(100);
    one_node_until(with.closed);
    ck_assert_str_eq(with.text, "etcdserver: no leader");
    ck_assert(!without.closed);
    ck_assert_int_eq(with.n_messages, 0);
    rpc_call_cancel(without.call);
}

/* All keepalives time out in the same tick. The first one that fails ends the
 * stream. */
TEST(renewals_of_a_stream_time_out_together,
     .setup = one_node_setup_without_leader)
{
    struct call r;

    open_keep_alive(&r, false);
    keep_alive(&r, 1);
    keep_alive(&r, 2);
    keep_alive(&r, 3);
    one_node_settle();
    one_node_pass_ms(7500);
    ck_assert_int_eq(call_wait(&r), GRPC_UNAVAILABLE);
}

/* The renewal of lease 1 is late, and waits for the disk. Lease 2 is new. */
static void renew_late_while_the_disk_hangs(struct call *r, int64_t other_ttl_s)
{
    one_node_grant(1, 60);
    one_node_pass_ms(55000);
    one_node_grant(2, other_ttl_s);
    one_node.disk_hangs = true;
    open_keep_alive(r, false);
    keep_alive(r, 1);
}

static const struct {
    int64_t second_id, ttl_s;
    unsigned pause_ms;
    bool is_confirmed;
} behind_late[] = {
    {1, 60, 20000, true},
    {2, 60, 20000, true},
    {2, 3, 2000, true},
    {2, 3, 3100, false}, /* the lease has expired */
};

TEST(response_behind_a_late_renewal_is_timely_or_an_error,
     .runs = ARRAY_LENGTH(behind_late))
{
    struct call r;

    renew_late_while_the_disk_hangs(&r, behind_late[_i].ttl_s);
    keep_alive(&r, behind_late[_i].second_id);
    one_node_settle();
    one_node_pass_ms(behind_late[_i].pause_ms);
    ck_assert_int_eq(r.n_messages, 0);
    one_node.disk_hangs = false;
    one_node_pass_ms(200);
    one_node_until(r.closed || r.n_messages == 2);
    if (behind_late[_i].is_confirmed) {
        ck_assert(!r.closed);
        ck_assert_int_eq(r.keep_alive->ttl, behind_late[_i].ttl_s);
        rpc_call_cancel(r.call);
    } else {
        ck_assert_int_lt(r.n_messages, 2);
        ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
    }
}

TEST(renewal_overtakes_only_one_that_was_already_stalled)
{
    struct call r;

    renew_late_while_the_disk_hangs(&r, 30);
    one_node_settle();
    one_node_pass_ms(350);
    keep_alive(&r, 2);
    one_node_settle();
    one_node_pass_ms(50);
    ck_assert_int_eq(r.n_messages, 0);
    keep_alive(&r, 2);
    one_node_until(r.n_messages == 1);
    ck_assert_int_eq(r.keep_alive->ttl, 30);
    one_node.disk_hangs = false;
    one_node_until(r.n_messages == 3);
    rpc_call_cancel(r.call);
}

TEST(delayed_response_does_not_confirm_a_revoked_lease)
{
    Pawl__Command__V1__LeaseRevoke revoke =
        PAWL__COMMAND__V1__LEASE_REVOKE__INIT;
    struct fake_write write;
    struct call r;

    renew_late_while_the_disk_hangs(&r, 60);
    keep_alive(&r, 2);
    one_node_settle();
    revoke.id = 2;
    one_node_propose(&write, COMMAND_WITH(LEASE_REVOKE, lease_revoke, &revoke));
    one_node_pass_ms(200);
    one_node.disk_hangs = false;
    one_node_pass_ms(200);
    one_node_until(r.n_messages == 2);
    ck_assert_int_eq(r.keep_alive->ttl, 0);
    rpc_call_cancel(r.call);
}

/* Keepalives are small, but a client could send any number of them. */
TEST(waiting_renewals_count_for_the_share_of_memory,
     .setup = one_node_setup_without_leader)
{
    struct budget *memory = rpc_server_memory(one_node.server);
    struct call r;

    memory->max = 4 << 20;
    open_keep_alive(&r, false);
    for (int i = 0; i < 20000; i++) {
        keep_alive(&r, 1);
    }
    ck_assert_int_eq(call_wait(&r), GRPC_UNAVAILABLE);
    ck_assert_ptr_nonnull(strstr(r.text, "too many requests"));
    ck_assert_uint_gt(memory->peak, memory->max / 5);
    one_node_until(memory->used < BUDGET_OWN_BYTES);
}

TEST(forwarded_renewals_have_a_share_for_each_member)
{
    static struct budget memory = {.max = 1 << 20};
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;
    size_t first;

    item.what_case = PAWL__PEER__V1__FORWARD__WHAT_LEASE_KEEP_ALIVE;
    item.lease_keep_alive = 1;
    one_node.node->config.memory = &memory;
    for (; item.request < 20000; item.request++) {
        node_on_forward(one_node.node, 2, &item);
    }
    first = memory.used;
    ck_assert_uint_gt(first, memory.max / 3);
    ck_assert_uint_le(first, memory.max / 2);
    node_on_forward(one_node.node, 3, &item);
    ck_assert_uint_gt(memory.used, first);
    node_leases_stop(one_node.node);
    ck_assert_uint_eq(memory.used, 0);
}

TEST(renewal_is_served_when_the_share_is_used_up)
{
    struct budget *memory = rpc_server_memory(one_node.server);
    static struct call r[30]; /* more than BUDGET_OWN_BYTES, also with ASan */

    one_node_grant(1, 60);
    for (size_t i = 0; i < ARRAY_LENGTH(r); i++) {
        open_keep_alive(&r[i], false);
        keep_alive(&r[i], 1);
        one_node_until(r[i].n_messages == 1);
    }
    ck_assert_uint_gt(memory->used, BUDGET_OWN_BYTES);
    memory->max = memory->used * 5 / 4; /* far beyond its share */
    keep_alive(&r[0], 1);
    one_node_until(r[0].n_messages == 2 || r[0].closed);
    ck_assert(!r[0].closed);
}

/* ---- LeaseTimeToLive, LeaseLeases ---------------------------------------- */

static void start_time_to_live(struct call *a, int64_t id)
{
    call_start(a, LEASE "LeaseTimeToLive",
               &ETCD_MESSAGE(LeaseTimeToLiveRequest, lease_time_to_live_request,
                             .id = id, .keys = true)
                    .base);
}

static void start_leases(struct call *a)
{
    call_start(a, LEASE "LeaseLeases",
               &ETCD_MESSAGE(LeaseLeasesRequest, lease_leases_request).base);
}

#define MANY_LEASES 1200 /* more than two steps */

/* Lease i is granted after lease i + 1, and leases with an odd id have a
 * shorter TTL. The lease MANY_LEASES was renewed last. */
static void check_order(const Etcdserverpb__LeaseLeasesResponse *rs)
{
    int64_t id = MANY_LEASES - 1;

    for (size_t i = 0; i + 1 < rs->n_leases; i++) {
        ck_assert_int_eq(rs->leases[i]->id, id);
        id = id == 1 ? MANY_LEASES - 2 : id - 2;
    }
    ck_assert_int_eq(rs->leases[rs->n_leases - 1]->id, MANY_LEASES);
}

TEST(LEA12_leases_are_listed_in_the_order_of_expiry,
     .setup = one_node_setup_with_state)
{
    struct call a;

    for (int64_t id = MANY_LEASES; id > 0; id--) {
        one_node_grant(id, id % 2 == 1 ? 100 : 200);
    }
    one_node_pass_ms(100);
    ck_assert_int_eq(lease_renew(applier_leases(one_node.applier), MANY_LEASES,
                                 one_node.now_ms),
                     200);
    start_leases(&a);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
    ck_assert_uint_eq(a.leases->n_leases, MANY_LEASES);
    check_order(a.leases);
}

/* The leader had acknowledged the key before this member received the
 * request. */
TEST(keys_of_a_lease_include_all_acknowledged_writes,
     .setup = one_node_setup_without_leader)
{
    struct call a;
    Pawl__Peer__V1__ForwardResult left = PAWL__PEER__V1__FORWARD_RESULT__INIT;

    ck_assert(applier_load_lease(one_node.applier, 1, 60, 1));
    one_node_confirm_in_sync();
    start_time_to_live(&a, 1);
    one_node_until(one_node.forwarded != 0);
    left.request = one_node.forwarded;
    left.ttl = left.granted_ttl = 60;
    node_on_forward_result(one_node.node, &left);
    one_node_until(one_node.read_index != 0 || a.closed);
    ck_assert(!a.closed);
    one_node_receive_read_index(2);
    one_node_receive_entry(PUT_COMMAND(.key = text_bytes("k"), .lease = 1),
                           true);
    one_node_until(a.closed);
    ck_assert_int_eq(a.time_to_live->ttl, 60);
    ck_assert_uint_eq(a.time_to_live->n_keys, 1);
}

/* Without a leader, this member may not have all acknowledged writes. */
TEST(leases_are_not_listed_without_a_leader,
     .setup = one_node_setup_without_leader)
{
    struct call a;

    start_leases(&a);
    one_node_settle();
    one_node_pass_ms(7500);
    one_node_until(a.closed);
    ck_assert_int_eq(a.n_messages, 0);
    ck_assert_int_eq(a.code, GRPC_UNAVAILABLE);
}

TEST(leases_are_listed)
{
    struct call a;

    one_node_grant(1, 60);
    one_node_grant(7, 60);
    start_leases(&a);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
    ck_assert_uint_eq(a.leases->n_leases, 2);
}

static void put_key(const char *key)
{
    Etcdserverpb__PutRequest rq = PUT_REQUEST(.key = text_bytes(key));
    Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;

    ck_assert_int_eq(kv_put(applier_kv(one_node.applier), &rq, nullptr, &rs),
                     ST_OK);
}

/* The lists are so long that they are built in several steps. */
TEST(long_lists_are_complete)
{
    struct call a;
    struct rpc_call *gone;
    char key[8];

    for (int64_t id = 2; id <= 1700; id++) {
        ck_assert(applier_load_lease(one_node.applier, id, 60, 1));
    }
    one_node_grant(1, 60);
    kv_begin(applier_kv(one_node.applier));
    for (int i = 0; i < 2000; i++) {
        snprintf(key, sizeof(key), "k%04d", i);
        put_key(key);
        lease_attach(applier_leases(one_node.applier), 1,
                     (struct slice){(const uint8_t *)key, 5});
    }
    kv_end(applier_kv(one_node.applier));
    start_leases(&a);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
    ck_assert_uint_eq(a.leases->n_leases, 1700);
    start_time_to_live(&a, 1);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
    ck_assert_int_ge(a.time_to_live->ttl, 59);
    ck_assert_uint_eq(a.time_to_live->n_keys, 2000);
    start_time_to_live(&a, 1);
    gone = a.call;
    for (int i = 0; i < 3 && !a.closed; i++) {
        one_node_iteration();
    }
    if (!a.closed) { /* somewhere in the middle */
        rpc_call_cancel(gone);
    }
    start_leases(&a);
    one_node_until(a.closed);
    ck_assert_uint_eq(a.leases->n_leases, 1700);
}

/* ---- fenced writes ------------------------------------------------------ */

/* Send a request with the fencing token of a lock that is free. */
static void call_with_old_token(struct call *r, const char *method,
                                const ProtobufCMessage *rq)
{
    static const char *const fence[] = {"pawl-fence-key-bin", "job/1",
                                        "pawl-fence-token", "2", nullptr};

    call_open(r, method, fence);
    rpc_call_send(r->call, rq);
    rpc_call_half_close(r->call);
    call_wait(r);
}

static void assert_fenced(const char *method, const ProtobufCMessage *rq)
{
    struct call r;

    call_with_old_token(&r, method, rq);
    ck_assert_int_eq(r.code, GRPC_FAILED_PRECONDITION);
    ck_assert_ptr_nonnull(strstr(r.text, "fencing token"));
}

TEST(I8_pawls_own_writes_need_the_holders_token)
{
    const struct {
        const char *method;
        const ProtobufCMessage *rq;
    } rows[] = {
        {"/pawl.v1.KV/Put", &PUT_REQUEST(.key = text_bytes("k")).base},
        {"/pawl.v1.KV/DeleteRange",
         &DELETE_REQUEST(.key = text_bytes("k")).base},
    };
    struct call r;

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        assert_fenced(rows[i].method, rows[i].rq);
        call_and_wait(&r, rows[i].method, rows[i].rq);
        ck_assert_str_eq(r.text, status_text(ST_INVALID_FENCE));
    }
    ck_assert_int_eq(kv_revision(applier_kv(one_node.applier)), 1);
}

TEST(I8_old_token_writes_neither_leases_nor_locks)
{
    one_node_grant(1, 60);
    assert_fenced(LEASE "LeaseRevoke", &REVOKE_REQUEST(.id = 1).base);
    ck_assert(lease_exists(applier_leases(one_node.applier), 1));
    assert_fenced(LEASE "LeaseGrant", &GRANT_REQUEST(.id = 2, .ttl = 60).base);
    ck_assert(!lease_exists(applier_leases(one_node.applier), 2));
    assert_fenced(
        "/pawl.v1.Lock/Acquire",
        &ACQUIRE_REQUEST(.name = text_bytes("other"), .lease = 1).base);
    ck_assert_uint_eq(kv_count(applier_kv(one_node.applier)), 0);
}

/* A configuration entry has no field for a fence, so a fenced request is
 * rejected. */
TEST(I8_change_of_the_members_cannot_be_fenced)
{
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    char url[] = "http://127.0.0.1:9", *urls = url;
    size_t n;

    add.peerurls = &urls;
    add.n_peerurls = 1;
    add.islearner = true;
    assert_fenced("/etcdserverpb.Cluster/MemberAdd", &add.base);
    (void)applier_members(one_node.applier, &n);
    ck_assert_uint_eq(n, 1);
}

/* The request is empty, so some methods reject it before they read the fence.
 */
static void call_fenced(void *context, const struct rpc_method *m,
                        const struct rpc_method_stats *stats)
{
    ProtobufCMessage *rq =
        protobuf_c_message_unpack(m->request, nullptr, 0, nullptr);
    struct call r;

    (void)context;
    (void)stats;
    call_with_old_token(&r, m->path, rq);
    ck_assert_msg(strstr(r.text, "fencing token") != nullptr ||
                      r.code == GRPC_INVALID_ARGUMENT || r.code == GRPC_UNKNOWN,
                  "%s: %d %s", m->path, r.code, r.text);
    protobuf_c_message_free_unpacked(rq, nullptr);
}

TEST(I8_no_method_serves_a_request_with_an_old_token)
{
    rpc_server_each_method(one_node.server, call_fenced, nullptr);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
