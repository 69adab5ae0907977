/*
 * test_subscriptions.c - Lock/Subscribe, and Acquire with queue_only.
 */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "server/locks/waiters.h"
#include "server/node/internal.h"
#include "server/node/state.h"
#include "tests/server/fixture/lockers.h"
#include "tests/server/fixture/users.h"

#define SUBSCRIBE "/pawl.v1.Lock/Subscribe"
/* The first lease of block 1. */
#define FIRST (INT64_C(1) << LEASE_BLOCK_SHIFT)
#define KEYS 3000

enum state { MISSING, WAITS, HOLDS, ENDED };

/* What the newest stream has reported. Key i has the lease FIRST + i. */
static struct seen {
    enum state states[KEYS];
    int64_t tokens[KEYS];
    int64_t listed, holder_token;
    size_t n_grants;
    char reason[100];
} seen;
static struct call stream;

static void store_reports(struct call *c)
{
    const Pawl__V1__SubscribeResponse *rs = (const void *)c->message;

    for (size_t k = 0; k < rs->n_reports; k++) {
        const Pawl__V1__LockReport *r = rs->reports[k];
        enum state state = r->ended ? ENDED : r->holds ? HOLDS : WAITS;
        int64_t i = r->lease - FIRST;

        ck_assert(i >= 0 && i < KEYS);
        ck_assert_int_ge(state, seen.states[i]);
        ck_assert_int_eq(r->holder_token != 0, r->holds);
        seen.states[i] = state;
        seen.tokens[i] = r->token;
        seen.holder_token = r->holder_token;
        seen.n_grants += state == HOLDS;
        if (r->reason.len > 0) {
            snprintf(seen.reason, sizeof(seen.reason), "%.*s",
                     (int)r->reason.len, r->reason.data);
        }
    }
    ck_assert(seen.listed == 0 || rs->listed_revision == 0);
    seen.listed += rs->listed_revision;
}

static void open_as(const char *user)
{
    if (stream.call != nullptr && !stream.closed) {
        rpc_call_cancel(stream.call);
    }
    memset(&seen, 0, sizeof(seen));
    users_start(&stream, SUBSCRIBE, user, "{\"block\":1}");
    stream.on_message = store_reports;
}

static void subscribe_as(const char *user)
{
    open_as(user);
    one_node_until(seen.listed != 0);
}

/* Returns the token of key i. */
static int64_t join(const char *name, int64_t i, const char *value)
{
    one_node_apply(ACQUIRE_COMMAND(.name = text_bytes(name), .lease = FIRST + i,
                                   .ttl = 6000, .value = text_bytes(value)));
    return kv_revision(applier_kv(one_node.applier));
}

static void join_all(void)
{
    static struct fake_write writes[KEYS];

    for (int i = 0; i < KEYS; i++) {
        one_node_propose(&writes[i],
                         ACQUIRE_COMMAND(.name = text_bytes("job"),
                                         .lease = FIRST + i, .ttl = 6000));
    }
    one_node_until(queued("job") == KEYS);
}

static void delete_all(void)
{
    one_node_apply(DELETE_COMMAND(.key = ZERO_BYTE, .range_end = ZERO_BYTE));
}

static void expect_end(struct call *c, enum status st)
{
    wait_until(c->closed, one_node_pass_ms(50));
    ck_assert_int_eq(c->code, status_code(st));
    ck_assert_msg(strstr(c->text, status_text(st)) != nullptr, "%s", c->text);
}

/* ---- reports ------------------------------------------------------------- */

TEST(list_has_the_lock_keys_of_its_block_and_no_other_keys)
{
    int64_t token = join("job", 0, "");

    join("job", -1, "");
    join("job", FIRST, "");
    join("job", 1, "");
    one_node_grant(FIRST + 2, 60);
    one_node_put("a", "", FIRST + 1);
    one_node_put("job/plain", "", FIRST + 2);
    subscribe_as(nullptr);
    ck_assert_int_eq(seen.listed, token + 5);
    ck_assert_int_eq(seen.states[0], HOLDS);
    ck_assert_int_eq(seen.states[1], WAITS);
    ck_assert_int_eq(seen.states[2], MISSING);
}

TEST(I9_holder_from_before_a_recovery_is_reported_as_ended)
{
    join("job", 0, "");
    one_node_apply(SKIP_COMMAND(.revision = 1000));
    subscribe_as(nullptr);
    ck_assert_int_eq(seen.states[0], ENDED);
    ck_assert_int_eq(seen.holder_token, 0);
}

TEST(break_reports_its_reason_and_the_grants_of_all_readers)
{
    struct call x;
    int64_t first_reader;

    subscribe_as(nullptr);
    join("job", 0, "");
    first_reader = join("job", 1, "pawl-lock: shared");
    join("job", 2, "pawl-lock: shared");
    users_call(&x, "/pawl.v1.Lock/BreakLock", nullptr,
               "{\"key\":<job/1000000>,\"token\":2,\"reason\":\"stuck\"}");
    one_node_until(seen.states[2] == HOLDS);
    ck_assert_uint_eq(seen.n_grants, 2);
    ck_assert_int_eq(seen.holder_token, first_reader);
    one_node_revoke(FIRST + 1); /* Its value is not a reason. */
    wait_until(seen.states[1] == ENDED, one_node_pass_ms(50));
    ck_assert_ptr_eq(strstr(seen.reason, "broken by "), seen.reason);
    ck_assert_ptr_nonnull(strstr(seen.reason, ": stuck"));
}

TEST(each_of_two_ends_within_one_tick_is_reported)
{
    int64_t token = join("a", 0, "");

    join("b", 1, "");
    subscribe_as(nullptr);
    ck_assert_int_eq(seen.tokens[0], token);
    for (int i = 0; i < 2; i++) {
        one_node_revoke(FIRST + i);
        one_node_settle();
    }
    wait_until(seen.states[1] == ENDED, one_node_pass_ms(50));
    ck_assert_int_eq(seen.tokens[1], token + 1);
}

TEST(delete_of_a_queue_grants_nothing, .runs = 2)
{
    subscribe_as(nullptr);
    for (int i = 0; i < 5; i++) {
        join("job", i, "");
    }
    node_tasks(one_node.node)->work_budget = _i == 0 ? 1 : 2000;
    one_node.in_steps = true;
    delete_all();
    wait_until(seen.states[4] == ENDED, one_node_pass_ms(50));
    ck_assert_uint_eq(seen.n_grants, 0);
}

static enum state real_state(const char *name, int64_t token)
{
    struct lock_key k;

    if (!lock_seek_key(applier_locks(one_node.applier), slice_of_text(name),
                       token, &k) ||
        k.token != token) {
        return ENDED;
    }
    return k.holds ? HOLDS : WAITS;
}

/* The state of a key by the table in docs/internals/lock-protocol.md. */
static enum state concluded(int i, int64_t token, enum state responded)
{
    if (seen.tokens[i] != token) {
        return token <= seen.listed ? ENDED : responded;
    }
    return MAX(seen.states[i], responded);
}

/* The seed is _i. Keys come and go while lists are sent. */
TEST(client_that_follows_the_protocol_reaches_the_real_state, .runs = 4)
{
    static const char *const names[] = {"a", "b", "c"};
    static const char *const modes[] = {"", "pawl-lock: permits=30",
                                        "pawl-lock: shared"};
    static int64_t tokens[KEYS];
    static enum state responded[KEYS];
    unsigned seed = (unsigned)_i;
    const int n = 600;

    node_tasks(one_node.node)->work_budget = 16;
    one_node.in_steps = true;
    for (int i = 0; i < n; i++) {
        int other = rand_r(&seed) % (i + 1);
        enum state real;

        if (i == 0 || rand_r(&seed) % 30 == 0) {
            open_as(nullptr);
        }
        tokens[i] = join(names[i % 3], i, modes[i % 3]);
        responded[i] = real_state(names[i % 3], tokens[i]);
        real = real_state(names[other % 3], tokens[other]);
        ck_assert_int_le(concluded(other, tokens[other], WAITS), real);
        if (real != ENDED) {
            one_node_revoke(FIRST + other);
        }
    }
    for (int i = 0; i < n; i++) {
        wait_until(concluded(i, tokens[i], responded[i]) ==
                       real_state(names[i % 3], tokens[i]),
                   one_node_pass_ms(50));
    }
}

TEST(idle_stream_gets_heartbeats)
{
    call_metadata[0] = "pawl-progress-ms";
    call_metadata[1] = "100";
    subscribe_as(nullptr);
    wait_until(stream.n_messages >= 3, one_node_pass_ms(50));
}

TEST(user_gets_only_its_own_leases_and_readable_queues, .no_fixture = true)
{
    struct call x;

    users_setup();
    users_call(&x, "/etcdserverpb.Lease/LeaseGrant", "rita",
               "{\"ID\":16777218,\"TTL\":600}");
    users_apply(
        "{\"lock_acquire\":{\"name\":<b/l>,\"lease\":16777216,\"ttl\":600}}");
    users_apply(
        "{\"lock_acquire\":{\"name\":<a/l>,\"lease\":16777217,\"ttl\":600}}");
    users_apply("{\"lock_acquire\":{\"name\":<b/l>,\"lease\":16777218}}");
    subscribe_as("rita");
    ck_assert_int_eq(seen.states[1], HOLDS);
    users_apply("{\"lease_revoke\":{\"id\":16777216}}");
    one_node_until(seen.states[2] == HOLDS);
    users_apply("{\"lease_revoke\":{\"id\":16777218}}");
    one_node_until(seen.states[2] == ENDED);
    ck_assert_int_eq(seen.states[0], MISSING);
    users_apply("{\"auth\":{\"user_delete\":{\"name\":\"rita\"}}}");
    ck_assert_int_ne(call_wait(&stream), GRPC_OK);
    one_node_teardown();
}

TEST(stream_from_before_authentication_owns_no_leases, .setup = users_setup)
{
    call_metadata[0] = "token";
    call_metadata[1] = users_token("rita");
    users_apply("{\"auth\":{\"disable\":{}}}");
    join("b/l", 0, "");
    subscribe_as(nullptr);
    users_apply("{\"auth\":{\"enable\":{\"token_key\":<key>}}}");
    users_apply("{\"lease_revoke\":{\"id\":16777216}}");
    one_node_pass_ms(100);
    ck_assert(!stream.closed && seen.states[0] == HOLDS);
}

/* ---- limits and ends ----------------------------------------------------- */

TEST(fifth_stream_ends_the_oldest_of_the_same_user, .no_fixture = true)
{
    struct call others[5];

    users_setup();
    subscribe_as("anna");
    for (size_t i = 0; i < ARRAY_LENGTH(others); i++) {
        users_start(&others[i], SUBSCRIBE, "nina", "{\"block\":1}");
        one_node_until(others[i].n_messages > 0);
    }
    expect_end(&others[0], ST_OVERLOADED);
    ck_assert(!stream.closed && !others[1].closed);
    one_node_teardown();
}

TEST(work_of_an_iteration_does_not_grow_with_the_queue)
{
    struct tasks *tasks = node_tasks(one_node.node);

    join_all();
    one_node_settle();
    one_node.in_steps = true;
    tasks->work_budget = 100;
    tasks->spent_max = 0;
    subscribe_as(nullptr);
    ck_assert_int_eq(seen.states[KEYS - 1], WAITS);
    one_node_revoke(FIRST);
    one_node_until(seen.states[1] == HOLDS);
    ck_assert_uint_lt(tasks->spent_max, 1000);
}

/* Nothing is written to the connection during the turns of this test. */
TEST(slow_reader_gets_a_window_of_reports_and_later_the_rest)
{
    struct rpc_stats stats;
    struct fake_write x;

    subscribe_as(nullptr);
    join_all();
    one_node_propose(&x,
                     DELETE_COMMAND(.key = ZERO_BYTE, .range_end = ZERO_BYTE));
    wait_until(!api_iteration(one_node.api) && x.done, {
        node_iteration(one_node.node);
        fake_node_sync(&one_node);
    });
    rpc_server_get_stats(one_node.server, &stats);
    ck_assert_uint_lt(stats.queued_bytes, 35000);
    wait_until(seen.states[KEYS - 1] == ENDED, one_node_pass_ms(50));
    /* The reports that were sent no longer count for the client. */
    ck_assert_uint_lt(rpc_server_memory(one_node.server)->used, 100000);
}

TEST(stream_ends_if_its_notices_exceed_the_share)
{
    struct budget *memory = rpc_server_memory(one_node.server);

    subscribe_as(nullptr);
    join_all();
    memory->max = 400000;
    memory->peak = 0;
    delete_all();
    expect_end(&stream, ST_CLIENT_LIMIT_EXCEEDED);
    ck_assert_uint_lt(memory->peak, memory->max / 2);
}

TEST(only_blocks_of_positive_lease_ids_can_be_subscribed_to)
{
    struct call x;

    one_node_grant(INT64_MAX, 60);
    users_call(&x, SUBSCRIBE, nullptr, "{\"block\":549755813887}");
    ck_assert_int_eq(x.revision, 1);
    ck_assert_int_eq(
        ((Pawl__V1__SubscribeResponse *)x.message)->listed_revision, 1);
    users_call(&x, SUBSCRIBE, nullptr, "{\"block\":549755813888}");
    ck_assert_int_eq(x.code, GRPC_INVALID_ARGUMENT);
    users_call(&x, SUBSCRIBE, nullptr, "{\"block\":0}");
    ck_assert_int_eq(x.code, GRPC_INVALID_ARGUMENT);
}

TEST(snapshot_ends_the_stream_and_the_next_one_works, .no_fixture = true)
{
    struct applier *loaded = applier_new();

    one_node_setup_with_state();
    join("job", 0, "");
    join("job", 1, "");
    subscribe_as(nullptr);
    one_node_pass_ms(1000);
    one_node_settle();
    node_flush_state(one_node.node);
    ck_assert_int_eq(statedb_load(one_node.statedb, loaded), STATEDB_OK);
    applier_swap(one_node.applier, loaded);
    applier_free(loaded);
    one_node_settle();
    ck_assert(stream.closed);
    expect_end(&stream, ST_NOT_CAUGHT_UP);
    subscribe_as(nullptr);
    one_node_revoke(FIRST);
    one_node_until(seen.states[1] == HOLDS);
    one_node_teardown();
}

TEST(stream_needs_a_read_index_and_ends_in_a_partition, .no_fixture = true)
{
    one_node_setup_without_leader();
    one_node_receive_entry(nullptr, true);
    open_as(nullptr);
    one_node_until(one_node.read_index != 0);
    one_node_settle();
    ck_assert_int_eq(stream.n_messages, 0);
    one_node_receive_read_index(2);
    one_node_until(seen.listed != 0);
    one_node_pass_ms(10000);
    ck_assert(stream.closed);
    expect_end(&stream, ST_NO_LEADER);
    one_node_teardown();
}

/* The member becomes stale (0), or the read times out before that (1). The
 * client then tries again. */
TEST(stream_fails_if_it_gets_no_read_index, .runs = 2,
     .setup = one_node_setup_without_leader)
{
    one_node.node->config.request_timeout_ms = _i == 0 ? 60000 : 100;
    for (int i = 0; i < 2; i++) {
        one_node_receive_heartbeat();
        open_as(nullptr);
        wait_until(stream.closed,
                   (one_node_receive_heartbeat(), one_node_pass_ms(50)));
        expect_end(&stream, _i == 0 ? ST_NOT_CAUGHT_UP : ST_TIMEOUT);
    }
}

/* ---- queue_only ---------------------------------------------------------- */

TEST(queue_only_returns_the_token_and_a_duplicate_keeps_the_value)
{
    Pawl__V1__AcquireRequest rq =
        ACQUIRE_REQUEST(.lease = 1, .queue_only = true, .campaign = true,
                        .value = text_bytes("old"));
    struct call first, again;

    join("job", 0, "");
    one_node_grant(1, 60);
    start_acquire_with(&first, "job", rq);
    ck_assert_int_eq(call_wait(&first), GRPC_OK);
    ck_assert(!first.acquired);
    ck_assert(slice_is(one_node_get(first.key).value, "old"));
    one_node_revoke(FIRST);
    one_node_put(first.key, "new", 1);
    start_acquire_with(&again, "job", rq);
    ck_assert_int_eq(call_wait(&again), GRPC_OK);
    ck_assert(again.acquired && again.token == first.token);
    ck_assert(slice_is(one_node_get(first.key).value, "new"));
    rq.value = text_bytes("pawl-lock: shared");
    start_acquire_with(&again, "other", rq);
    expect_end(&again, ST_INVALID_LOCK_MODE);
}

TEST(key_without_a_call_counts_for_the_longest_wait)
{
    size_t n;

    one_node.wall_s = (uint32_t)time(nullptr) - 100;
    join("job", 0, "");
    join("job", 1, "");
    ck_assert_uint_ge(waiters_oldest_ms(one_node.api->waiters, &n), 99000);
    one_node_revoke(FIRST);
    ck_assert_uint_eq(waiters_oldest_ms(one_node.api->waiters, &n), 0);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
