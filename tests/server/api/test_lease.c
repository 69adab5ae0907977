/*
 * test_lease.c - keepalive streams, and requests about leases, with and without
 * a leader.
 */
#include <string.h>

#include "server/node/internal.h"
#include "tests/raft/append.h"
#include "tests/server/fixture/one_node.h"
#include "tests/suite.h"

static void on_renewed(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct one_node_call *r = rpc_call_context(c);

    r->n_messages++;
    r->ttl = ((const Etcdserverpb__LeaseKeepAliveResponse *)m)->ttl;
}

static void open_keep_alive(struct one_node_call *r, bool requires_leader)
{
    static const struct rpc_call_events events = {on_renewed,
                                                  one_node_on_close};
    struct rpc_metadata md = {"hasleader", {(const uint8_t *)"true", 4}};

    *r = (struct one_node_call){0};
    r->call =
        rpc_call_start(one_node.channel, "/etcdserverpb.Lease/LeaseKeepAlive",
                       &etcdserverpb__lease_keep_alive_response__descriptor,
                       &md, requires_leader ? 1 : 0, 0, &events, r);
}

static void keep_alive(struct one_node_call *r, int64_t id)
{
    Etcdserverpb__LeaseKeepAliveRequest rq =
        ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;

    rq.id = id;
    rpc_call_send(r->call, &rq.base);
}

/* ---- LeaseKeepAlive ------------------------------------------------------ */

TEST(LEA3_keepalive_responses_are_in_order)
{
    struct one_node_call r;

    one_node_grant(1, 60);
    one_node_grant(2, 30);
    open_keep_alive(&r, false);
    keep_alive(&r, 1);
    keep_alive(&r, 2);
    one_node_until(r.n_messages == 2);
    ck_assert_int_eq(r.ttl, 30);
    keep_alive(&r, 3);
    one_node_until(r.n_messages == 3);
    ck_assert_int_eq(r.ttl, 0);
    ck_assert(!r.closed);
    rpc_call_half_close(r.call);
    one_node_until(r.closed);
    ck_assert_int_eq(r.code, GRPC_OK);
}

/*
 * A sole member confirms its leadership with the first write of its term. If
 * that takes longer than the TTL, the lease gets a new TTL. The response must
 * not say that it has expired.
 */
TEST(I4_lease_gets_a_new_ttl_after_a_slow_start_of_a_sole_member,
     .no_fixture = true)
{
    struct one_node_call r;

    one_node_start(1);
    ck_assert(applier_load_lease(one_node.applier, 1, 2, 1));
    while (raft_role(node_raft(one_node.node)) != RAFT_LEADER) {
        one_node_pass_ms(50);
        one_node.disk_hangs = one_node.batch > 1;
    }
    ck_assert(!raft_has_committed_in_term(node_raft(one_node.node)));
    open_keep_alive(&r, false);
    keep_alive(&r, 1);
    for (int i = 0; i < 100; i++) {
        one_node_round();
    }
    one_node_pass_ms(3500);
    ck_assert_int_eq(r.n_messages, 0);
    one_node.disk_hangs = false;
    one_node_round();
    one_node_pass_ms(1000);
    one_node_until(r.n_messages == 1);
    ck_assert_int_eq(r.ttl, 2);
    ck_assert(lease_exists(applier_leases(one_node.applier), 1));
    rpc_call_cancel(r.call);
    one_node_teardown();
}

/* The keepalives wait, because the first write of the term is not synced. */
TEST(flood_of_keepalives_does_not_delay_another_stream, .no_fixture = true)
{
    enum { FLOOD = 60000 };
    struct one_node_call flood, quiet;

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
    one_node_until(node_newest_lease_query(one_node.node) != NULL &&
                   node_newest_lease_query(one_node.node)->id == 2);
    ck_assert_uint_lt(HASH_COUNT(node_newest_lease_query(one_node.node)),
                      FLOOD / 4);
    one_node.disk_hangs = false;
    one_node_round();
    one_node_pass_ms(600);
    one_node_until(quiet.n_messages == 1 && flood.n_messages == FLOOD);
    ck_assert_uint_eq(one_node.service->n_started_keep_alives, 0);
    rpc_call_cancel(flood.call);
    rpc_call_cancel(quiet.call);
    one_node_teardown();
}

static void setup_without_leader(void)
{
    one_node_start(2);
    one_node_pass_ms(50); /* the founding entry is applied */
}

/* The other member is the leader. */
static void receive_heartbeat(void)
{
    struct raft_message m = {
        .type = RAFT_HEARTBEAT, .from = 2, .to = 1, .term = 2, .commit = 1};

    ck_assert_int_eq(node_step(one_node.node, &m), RAFT_OK);
    one_node_round();
    ck_assert_uint_eq(raft_leader(node_raft(one_node.node)), 2);
}

TEST(hasleader_is_refused_after_a_long_time_without_a_leader,
     .setup = setup_without_leader)
{
    struct one_node_call r;

    one_node_pass_ms(3000);
    open_keep_alive(&r, true);
    one_node_until(r.closed);
    ck_assert_str_eq(r.text, "etcdserver: no leader");
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
}

TEST(stream_with_hasleader_ends_after_a_long_time_without_a_leader,
     .setup = setup_without_leader)
{
    struct one_node_call with, without;

    receive_heartbeat();
    open_keep_alive(&with, true);
    open_keep_alive(&without, false);
    keep_alive(&with, 1);
    for (int i = 0; i < 100; i++) {
        one_node_round();
    }
    while (raft_leader(node_raft(one_node.node)) != 0) {
        one_node_pass_ms(50);
    }
    one_node_pass_ms(2500);
    ck_assert(!with.closed);
    one_node_pass_ms(500);
    one_node_until(with.closed);
    ck_assert_str_eq(with.text, "etcdserver: no leader");
    ck_assert(!without.closed);
    ck_assert_int_eq(with.n_messages, 0);
    rpc_call_cancel(without.call);
}

/* Both at the same time: the first one that fails ends the stream. */
TEST(renewals_of_a_stream_time_out_together, .setup = setup_without_leader)
{
    struct one_node_call r;

    open_keep_alive(&r, false);
    keep_alive(&r, 1);
    keep_alive(&r, 2);
    keep_alive(&r, 3);
    for (int i = 0; i < 100; i++) {
        one_node_round();
    }
    one_node_pass_ms(7500);
    one_node_until(r.closed);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
}

/* They are small, and a client could send them without a limit. */
TEST(waiting_renewals_count_for_the_share_of_memory,
     .setup = setup_without_leader)
{
    struct budget *memory = rpc_server_memory(one_node.server);
    struct one_node_call r;

    memory->max = 4 << 20;
    open_keep_alive(&r, false);
    for (int i = 0; i < 20000; i++) {
        keep_alive(&r, 1);
    }
    one_node_until(r.closed);
    ck_assert_int_eq(r.code, GRPC_UNAVAILABLE);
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

TEST(renewal_is_served_when_the_memory_is_used_up)
{
    struct budget *memory = rpc_server_memory(one_node.server);
    static struct one_node_call r[20]; /* more than BUDGET_OWN_BYTES */

    one_node_grant(1, 60);
    for (size_t i = 0; i < ARRAY_LENGTH(r); i++) {
        open_keep_alive(&r[i], false);
        keep_alive(&r[i], 1);
        one_node_until(r[i].n_messages == 1);
    }
    ck_assert_uint_gt(memory->used, BUDGET_OWN_BYTES);
    memory->max = 0;
    keep_alive(&r[0], 1);
    one_node_until(r[0].n_messages == 2 || r[0].closed);
    ck_assert(!r[0].closed);
}

/* ---- LeaseTimeToLive, LeaseLeases ---------------------------------------- */

struct lease_response {
    struct one_node_call r;
    size_t n; /* keys, or leases */
};

static void on_time_left(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct lease_response *a = rpc_call_context(c);
    const Etcdserverpb__LeaseTimeToLiveResponse *rs =
        (const Etcdserverpb__LeaseTimeToLiveResponse *)m;

    a->r.n_messages++;
    a->r.ttl = rs->ttl;
    a->n = rs->n_keys;
}

static void on_list(struct rpc_call *c, const ProtobufCMessage *m)
{
    struct lease_response *a = rpc_call_context(c);

    a->r.n_messages++;
    a->n = ((const Etcdserverpb__LeaseLeasesResponse *)m)->n_leases;
}

static void start_time_to_live(struct lease_response *a, int64_t id)
{
    static const struct rpc_call_events events = {on_time_left,
                                                  one_node_on_close};
    Etcdserverpb__LeaseTimeToLiveRequest rq =
        ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;

    *a = (struct lease_response){0};
    a->r.call =
        rpc_call_start(one_node.channel, "/etcdserverpb.Lease/LeaseTimeToLive",
                       &etcdserverpb__lease_time_to_live_response__descriptor,
                       NULL, 0, 0, &events, a);
    rq.id = id;
    rq.keys = true;
    rpc_call_send(a->r.call, &rq.base);
    rpc_call_half_close(a->r.call);
}

static void start_leases(struct lease_response *a)
{
    static const struct rpc_call_events events = {on_list, one_node_on_close};
    Etcdserverpb__LeaseLeasesRequest rq =
        ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;

    *a = (struct lease_response){0};
    a->r.call =
        rpc_call_start(one_node.channel, "/etcdserverpb.Lease/LeaseLeases",
                       &etcdserverpb__lease_leases_response__descriptor, NULL,
                       0, 0, &events, a);
    rpc_call_send(a->r.call, &rq.base);
    rpc_call_half_close(a->r.call);
}

#define MANY_LEASES 1200 /* more than two steps */

/* Lease i is granted after lease i + 1, and odd ones are shorter. */
static void check_order(struct rpc_call *c, const ProtobufCMessage *m)
{
    const Etcdserverpb__LeaseLeasesResponse *rs =
        (const Etcdserverpb__LeaseLeasesResponse *)m;
    int64_t id = MANY_LEASES - 1;

    on_list(c, m);
    for (size_t i = 0; i + 1 < rs->n_leases; i++) {
        ck_assert_int_eq(rs->leases[i]->id, id);
        id = id == 1 ? MANY_LEASES - 2 : id - 2;
    }
    ck_assert_int_eq(rs->leases[rs->n_leases - 1]->id, MANY_LEASES);
}

TEST(LEA12_leases_are_listed_in_the_order_of_expiry,
     .setup = one_node_setup_with_state)
{
    static const struct rpc_call_events events = {check_order,
                                                  one_node_on_close};
    Etcdserverpb__LeaseLeasesRequest rq =
        ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    struct lease_response a = {0};

    for (int64_t id = MANY_LEASES; id > 0; id--) {
        one_node_grant(id, id % 2 == 1 ? 100 : 200);
    }
    one_node_pass_ms(100);
    ck_assert_int_eq(lease_renew(applier_leases(one_node.applier), MANY_LEASES,
                                 one_node.now_ms),
                     200);
    a.r.call =
        rpc_call_start(one_node.channel, "/etcdserverpb.Lease/LeaseLeases",
                       &etcdserverpb__lease_leases_response__descriptor, NULL,
                       0, 0, &events, &a);
    rpc_call_send(a.r.call, &rq.base);
    rpc_call_half_close(a.r.call);
    one_node_until(a.r.closed);
    ck_assert_uint_eq(a.n, MANY_LEASES);
}

/* The leader's second entry: a key on lease 1. */
static void receive_put(void)
{
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    uint8_t data[64];
    struct raft_entry e = {
        .index = 2, .term = 2, .type = RAFT_ENTRY_COMMAND, .data = data};
    struct raft_message m = {.type = RAFT_APPEND_ENTRIES,
                             .from = 2,
                             .to = 1,
                             .term = 2,
                             .log_index = 1,
                             .log_term = 1,
                             .commit = 2,
                             .entries = &e,
                             .n_entries = 1};

    put.key = (ProtobufCBinaryData){1, (uint8_t *)"k"};
    put.lease = 1;
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    cmd.put = &put;
    ck_assert_uint_le(protobuf_c_message_get_packed_size(&cmd.base),
                      sizeof(data));
    e.size = protobuf_c_message_pack(&cmd.base, data);
    ck_assert_int_eq(
        node_step(one_node.node, append_seal(node_raft(one_node.node), &m)),
        RAFT_OK);
}

static void receive_read_index(raft_index index)
{
    struct raft_message m = {.type = RAFT_READ_INDEX_RESPONSE,
                             .from = 2,
                             .to = 1,
                             .term = 2,
                             .context = one_node.read_index,
                             .log_index = index};

    ck_assert_int_eq(node_step(one_node.node, &m), RAFT_OK);
}

/* The leader had acknowledged the key before this member received the
 * request. */
TEST(keys_of_a_lease_include_all_acknowledged_writes,
     .setup = setup_without_leader)
{
    struct lease_response a;
    Pawl__Peer__V1__ForwardResult left = PAWL__PEER__V1__FORWARD_RESULT__INIT;

    ck_assert(applier_load_lease(one_node.applier, 1, 60, 1));
    receive_heartbeat();
    start_time_to_live(&a, 1);
    one_node_until(one_node.forwarded != 0);
    left.request = one_node.forwarded;
    left.ttl = left.granted_ttl = 60;
    node_on_forward_result(one_node.node, &left);
    one_node_until(one_node.read_index != 0 || a.r.closed);
    ck_assert(!a.r.closed);
    receive_read_index(2);
    receive_put();
    one_node_until(a.r.closed);
    ck_assert_int_eq(a.r.ttl, 60);
    ck_assert_uint_eq(a.n, 1);
}

/* Without a leader, this member may not have all acknowledged writes. */
TEST(leases_are_not_listed_without_a_leader, .setup = setup_without_leader)
{
    struct lease_response a;

    start_leases(&a);
    for (int i = 0; i < 100; i++) {
        one_node_round();
    }
    one_node_pass_ms(7500);
    one_node_until(a.r.closed);
    ck_assert_int_eq(a.r.n_messages, 0);
    ck_assert_int_eq(a.r.code, GRPC_UNAVAILABLE);
}

TEST(leases_are_listed)
{
    struct lease_response a;

    one_node_grant(1, 60);
    one_node_grant(7, 60);
    start_leases(&a);
    one_node_until(a.r.closed);
    ck_assert_int_eq(a.r.code, GRPC_OK);
    ck_assert_uint_eq(a.n, 2);
}

static void put_key(const char *key)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;

    rq.key = (ProtobufCBinaryData){strlen(key), (uint8_t *)key};
    ck_assert_int_eq(kv_put(applier_kv(one_node.applier), &rq, NULL, &rs),
                     ST_OK);
}

/* More than one step lists. */
TEST(long_lists_are_complete)
{
    struct lease_response a;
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
    one_node_until(a.r.closed);
    ck_assert_int_eq(a.r.code, GRPC_OK);
    ck_assert_uint_eq(a.n, 1700);
    start_time_to_live(&a, 1);
    one_node_until(a.r.closed);
    ck_assert_int_eq(a.r.code, GRPC_OK);
    ck_assert_int_ge(a.r.ttl, 59);
    ck_assert_uint_eq(a.n, 2000);
    start_time_to_live(&a, 1);
    gone = a.r.call;
    for (int i = 0; i < 3 && !a.r.closed; i++) {
        one_node_round();
    }
    if (!a.r.closed) { /* somewhere in the middle */
        rpc_call_cancel(gone);
    }
    start_leases(&a);
    one_node_until(a.r.closed);
    ck_assert_uint_eq(a.n, 1700);
}

/* ---- guarded writes ------------------------------------------------------ */

/* With the fence of a lock that is free: it is refused. */
static void start_guarded(struct one_node_call *r, const char *path,
                          const ProtobufCMessageDescriptor *response,
                          const ProtobufCMessage *rq)
{
    static const struct rpc_call_events events = {NULL, one_node_on_close};
    const struct rpc_metadata md[] = {
        {"pawl-fence-key-bin", {(const uint8_t *)"job/1", 5}},
        {"pawl-fence-token", {(const uint8_t *)"2", 1}},
    };

    *r = (struct one_node_call){0};
    r->call = rpc_call_start(one_node.channel, path, response, md,
                             ARRAY_LENGTH(md), 0, &events, r);
    rpc_call_send(r->call, rq);
    rpc_call_half_close(r->call);
    one_node_until(r->closed);
    ck_assert_int_eq(r->code, GRPC_FAILED_PRECONDITION);
    ck_assert_ptr_nonnull(strstr(r->text, "fencing token"));
}

TEST(I8_pawls_own_writes_need_the_holders_token)
{
    static const struct rpc_call_events events = {NULL, one_node_on_close};
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest del =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    const struct {
        const char *path;
        const ProtobufCMessageDescriptor *response;
        const ProtobufCMessage *rq;
    } rows[] = {
        {"/pawl.v1.KV/Put", &etcdserverpb__put_response__descriptor, &put.base},
        {"/pawl.v1.KV/DeleteRange",
         &etcdserverpb__delete_range_response__descriptor, &del.base},
    };

    put.key = del.key = (ProtobufCBinaryData){1, (uint8_t *)"k"};
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        struct one_node_call r = {0};

        start_guarded(&r, rows[i].path, rows[i].response, rows[i].rq);
        r = (struct one_node_call){0};
        r.call = rpc_call_start(one_node.channel, rows[i].path,
                                rows[i].response, NULL, 0, 0, &events, &r);
        rpc_call_send(r.call, rows[i].rq);
        rpc_call_half_close(r.call);
        one_node_until(r.closed);
        ck_assert_str_eq(r.text, status_text(ST_BAD_FENCE));
    }
    ck_assert_int_eq(kv_revision(applier_kv(one_node.applier)), 1);
}

TEST(I8_old_token_writes_neither_leases_nor_locks)
{
    struct one_node_call r;
    Etcdserverpb__LeaseGrantRequest grant =
        ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke =
        ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    Pawl__V1__AcquireRequest acquire = PAWL__V1__ACQUIRE_REQUEST__INIT;

    one_node_grant(1, 60);
    revoke.id = 1;
    start_guarded(&r, "/etcdserverpb.Lease/LeaseRevoke",
                  &etcdserverpb__lease_revoke_response__descriptor,
                  &revoke.base);
    ck_assert(lease_exists(applier_leases(one_node.applier), 1));
    grant.id = 2;
    grant.ttl = 60;
    start_guarded(&r, "/etcdserverpb.Lease/LeaseGrant",
                  &etcdserverpb__lease_grant_response__descriptor, &grant.base);
    ck_assert(!lease_exists(applier_leases(one_node.applier), 2));
    acquire.name = (ProtobufCBinaryData){5, (uint8_t *)"other"};
    acquire.lease = 1;
    start_guarded(&r, "/pawl.v1.Lock/Acquire",
                  &pawl__v1__acquire_response__descriptor, &acquire.base);
    ck_assert_uint_eq(kv_count(applier_kv(one_node.applier)), 0);
}

/* A configuration entry has no field for a fence, so a guarded request is
 * refused. */
TEST(I8_change_of_the_members_cannot_be_guarded)
{
    struct one_node_call r;
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    char url[] = "http://127.0.0.1:9", *urls = url;
    size_t n;

    add.peerurls = &urls;
    add.n_peerurls = 1;
    add.islearner = true;
    start_guarded(&r, "/etcdserverpb.Cluster/MemberAdd",
                  &etcdserverpb__member_add_response__descriptor, &add.base);
    (void)applier_members(one_node.applier, &n);
    ck_assert_uint_eq(n, 1);
}

/* The request is empty, so some methods reject it before they read the fence.
 */
static void call_guarded(void *context, const struct rpc_method *m,
                         const struct rpc_method_figures *f)
{
    static const struct rpc_call_events events = {NULL, one_node_on_close};
    const struct rpc_metadata md[] = {
        {"pawl-fence-key-bin", {(const uint8_t *)"job/1", 5}},
        {"pawl-fence-token", {(const uint8_t *)"2", 1}},
    };
    ProtobufCMessage *rq = protobuf_c_message_unpack(m->request, NULL, 0, NULL);
    struct one_node_call r = {0};

    (void)context;
    (void)f;
    r.call = rpc_call_start(one_node.channel, m->path, m->request, md,
                            ARRAY_LENGTH(md), 0, &events, &r);
    rpc_call_send(r.call, rq);
    rpc_call_half_close(r.call);
    one_node_until(r.closed);
    ck_assert_msg(strstr(r.text, "fencing token") != NULL ||
                      r.code == GRPC_INVALID_ARGUMENT || r.code == GRPC_UNKNOWN,
                  "%s: %d %s", m->path, r.code, r.text);
    protobuf_c_message_free_unpacked(rq, NULL);
}

TEST(I8_no_method_serves_a_request_with_an_old_token)
{
    rpc_server_each_method(one_node.server, call_guarded, NULL);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
