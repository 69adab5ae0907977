/*
 * test_election.c - etcd's Election service. Rule ids (ELE) are those of etcd's
 * behaviour that a name refers to.
 */
#include <string.h>

#include "etcd/v3election.pb-c.h"
#include "proto/rpc/internal.h"
#include "server/locks/waiters.h"
#include "tests/server/fixture/lockers.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/server/fixture/users.h"

static struct call a, b, c, x, seen;

static void elect(struct call *l, const char *value)
{
    start_campaign(l, "job", 0, value);
    ck_assert_int_eq(call_wait(l), GRPC_OK);
}

static bool has_value(const char *key, const char *value)
{
    struct kv_change pair = one_node_get(key);

    return pair.version > 0 && slice_is(pair.value, value);
}

/* ---- Campaign ------------------------------------------------------------ */

TEST(ELE1_oldest_candidate_leads_and_its_key_has_the_value)
{
    one_node_grant(0xabc, 60);
    start_campaign(&a, "job", 0xabc, "host1");
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
    ck_assert_str_eq(a.key, "job/abc");
    ck_assert_int_eq(a.lease, 0xabc);
    ck_assert_str_eq(a.value, "job"); /* LeaderKey.name */
    ck_assert(has_value("job/abc", "host1"));
}

TEST(ELE2_next_candidate_leads_after_the_leader)
{
    elect(&a, "host1");
    start_campaign(&b, "job", 0, "host2");
    one_node_until(queued("job") == 2);
    one_node_put("other", "", 0);
    ck_assert_int_eq(resign(&x, &a), GRPC_OK);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
    ck_assert_int_gt(b.token, a.token);
    ck_assert_int_eq(b.revision, b.token); /* of the first transaction */
}

TEST(ELE3_campaign_with_the_same_lease_keeps_the_place_and_sets_the_value)
{
    one_node_grant(5, 60);
    elect(&a, "host1");
    start_campaign(&b, "job", 5, "old");
    one_node_until(queued("job") == 2);
    start_campaign(&c, "job", 5, "new");
    one_node_until(has_value("job/5", "new"));
    ck_assert_uint_eq(queued("job"), 2);
    ck_assert(!b.closed && !c.closed);
    resign(&x, &a);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
    ck_assert_int_eq(call_wait(&c), GRPC_OK);
    ck_assert_int_eq(b.token, c.token);
    start_campaign(&c, "job", 5, "newest");
    ck_assert_int_eq(call_wait(&c), GRPC_OK);
    ck_assert(has_value("job/5", "newest"));
}

TEST(campaign_above_the_request_limit_is_rejected)
{
    one_node.service->config.request_bytes_max = strlen("job") + 4;
    start_campaign(&a, "job", 0, "host1");
    call_wait(&a);
    ck_assert_ptr_nonnull(strstr(a.text, "request is too large"));
    elect(&a, "host");
}

TEST(candidate_whose_lease_ends_gets_an_error)
{
    one_node_grant(5, 60);
    elect(&a, "host1");
    start_campaign(&b, "job", 5, "host2");
    one_node_until(queued("job") == 2);
    one_node_revoke(5);
    ck_assert_int_eq(call_wait(&b), GRPC_UNKNOWN);
    ck_assert_str_eq(b.text, "etcdserver: requested lease not found");
    ck_assert(!b.acquired);
}

/*
 * The member was suspended. The log that it reads now has the grant before the
 * end of the lease.
 */
TEST(grant_after_a_sleep_is_sent_only_if_the_lease_exists)
{
    one_node_grant(5, 60);
    elect(&a, "host1");
    start_campaign(&b, "job", 5, "host2");
    one_node_until(queued("job") == 2);
    one_node_pass_ms(50);
    one_node.now_ms += 61000; /* without a tick, which would revoke it */
    resign(&x, &a);
    one_node_settle();
    ck_assert(!b.closed);
    one_node_pass_ms(200);
    ck_assert_int_eq(call_wait(&b), GRPC_UNKNOWN);
    ck_assert(!b.acquired);
}

TEST(candidate_whose_key_is_deleted_gets_an_error)
{
    one_node_grant(5, 60);
    elect(&a, "host1");
    start_campaign(&b, "job", 5, "host2");
    one_node_until(queued("job") == 2);
    one_node_delete("job/5", nullptr);
    ck_assert_int_eq(call_wait(&b), GRPC_UNKNOWN);
    ck_assert_str_eq(b.text, "pawl: the candidate's key was deleted");
}

TEST(leader_whose_key_was_deleted_campaigns_from_the_end_of_the_queue)
{
    one_node_grant(5, 60);
    start_campaign(&a, "job", 5, "host1");
    call_wait(&a);
    start_campaign(&b, "job", 0, "host2");
    one_node_until(queued("job") == 2);
    one_node_delete("job/5", nullptr);
    start_campaign(&c, "job", 5, "host1");
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
    one_node_until(queued("job") == 2);
    ck_assert(!c.closed);
    resign(&x, &b);
    ck_assert_int_eq(call_wait(&c), GRPC_OK);
    ck_assert_int_gt(c.token, b.token);
}

TEST(candidate_waits_for_older_keys_that_have_no_lease)
{
    one_node_put("job/1234", "made by hand", 0);
    start_campaign(&a, "job", 0, "host1");
    one_node_until(queued("job") == 1);
    ck_assert_int_eq(ask_leader(&x, "job"), GRPC_OK);
    ck_assert_str_eq(x.key, "job/1234");
    ck_assert(!a.closed);
    one_node_delete("job/1234", nullptr);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
}

/* Returns the token of the leader by pawl.v1.Election, or 0. */
static int64_t pawls_leader(const char *name)
{
    Pawl__V1__LeaderRequest rq = PAWL__V1__LEADER_REQUEST__INIT;
    const Pawl__V1__LeaderResponse *rs;

    rq.name = text_bytes(name);
    call_start(&x, "/pawl.v1.Election/Leader", &rq.base);
    ck_assert_int_eq(call_wait(&x), GRPC_OK);
    rs = (const void *)x.message;
    return rs->kv != nullptr ? rs->kv->create_revision : 0;
}

TEST(ordinary_key_neither_blocks_nor_leads_pawls_election, .runs = 2)
{
    Pawl__V1__AcquireRequest rq =
        ACQUIRE_REQUEST(.lease = 1, .try_only = _i == 1, .campaign = true);

    one_node_grant(1, 60);
    one_node_put("job/progress", "42", 0);
    ck_assert_int_eq(pawls_leader("job"), 0);
    start_acquire_with(&a, "job", rq);
    ck_assert_int_eq(call_wait(&a), GRPC_OK);
    ck_assert(a.acquired);
    ck_assert_int_eq(pawls_leader("job"), a.token);
}

TEST(locks_and_elections_exclude_each_other)
{
    start_acquire(&a, "job", 0);
    call_wait(&a);
    start_campaign(&b, "job", 0, "host1");
    one_node_until(queued("job") == 2);
    start_lock(&c, "job", 0);
    one_node_until(queued("job") == 3);
    unlock(&x, a.key);
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
    ck_assert(!c.closed);
    resign(&x, &b);
    ck_assert_int_eq(call_wait(&c), GRPC_OK);
}

/* ---- Proclaim, Resign ---------------------------------------------------- */

TEST(ELE4_proclaim_is_rejected_unless_the_key_is_the_leaders)
{
    struct call old;

    elect(&a, "host1");
    ck_assert_int_eq(proclaim(&x, &a, "host2"), GRPC_OK);
    ck_assert(has_value(a.key, "host2"));
    old = a;
    old.token--;
    ck_assert_int_eq(proclaim(&x, &old, "host3"), GRPC_UNKNOWN);
    ck_assert_str_eq(x.text, "election: not leader");
    ck_assert_int_eq(x.outcome, RPC_OUTCOME_NOT_APPLIED);
    ck_assert(has_value(a.key, "host2"));
    resign(&x, &a);
    ck_assert_int_eq(proclaim(&x, &a, "host3"), GRPC_UNKNOWN);
    ck_assert_int_eq(proclaim(&x, &(struct call){}, "host3"), GRPC_UNKNOWN);
    ck_assert_str_eq(x.text, "etcdserver: key is not provided");
}

TEST(ELE4_proclaim_keeps_the_lease)
{
    struct call leader;
    struct kv_change pair;

    elect(&a, "host1");
    leader = a;
    leader.lease = 0; /* not every client sends it */
    ck_assert_int_eq(proclaim(&x, &leader, "host2"), GRPC_OK);
    pair = one_node_get(a.key);
    ck_assert_int_gt(pair.version, 0);
    ck_assert_int_eq(pair.lease, a.lease);
}

TEST(ELE5_resign_with_an_old_revision_does_nothing)
{
    struct call old;

    elect(&a, "host1");
    old = a;
    old.token--;
    ck_assert_int_eq(resign(&x, &old), GRPC_OK);
    ck_assert_uint_eq(queued("job"), 1);
    ck_assert_int_eq(resign(&x, &a), GRPC_OK);
    ck_assert_uint_eq(queued("job"), 0);
}

TEST(ELE8_missing_leader_has_a_text_of_its_own)
{
    V3electionpb__ProclaimRequest p = V3ELECTIONPB__PROCLAIM_REQUEST__INIT;
    V3electionpb__ResignRequest r = V3ELECTIONPB__RESIGN_REQUEST__INIT;

    ck_assert_int_eq(
        call_and_wait(&x, "/v3electionpb.Election/Proclaim", &p.base),
        GRPC_UNKNOWN);
    ck_assert_str_eq(x.text, "\"leader\" field must be provided");
    ck_assert_int_eq(
        call_and_wait(&x, "/v3electionpb.Election/Resign", &r.base),
        GRPC_UNKNOWN);
    ck_assert_str_eq(x.text, "\"leader\" field must be provided");
}

/* ---- Leader, Observe ----------------------------------------------------- */

TEST(ELE6_leader_is_the_oldest_candidate_or_an_error)
{
    ck_assert_int_eq(ask_leader(&x, "job"), GRPC_UNKNOWN);
    ck_assert_str_eq(x.text, "election: no leader");
    elect(&a, "host1");
    start_campaign(&b, "job", 0, "host2");
    one_node_until(queued("job") == 2);
    ck_assert_int_eq(ask_leader(&x, "job"), GRPC_OK);
    ck_assert_str_eq(x.key, a.key);
    ck_assert_str_eq(x.value, "host1");
    ck_assert_int_eq(x.token, a.token);
    ck_assert(x.lease == a.lease && x.revision == a.token + 1);
    ck_assert_int_eq(((V3electionpb__LeaderResponse *)x.message)->kv->version,
                     1);
}

TEST(ELE7_observe_sends_each_leader_and_each_value)
{
    start_observe(&seen, "job");
    one_node_settle();
    ck_assert_int_eq(seen.n_messages, 0); /* there is no leader yet */
    elect(&a, "host1");
    one_node_until(seen.n_messages == 1);
    ck_assert_str_eq(seen.value, "host1");
    start_campaign(&b, "job", 0, "host2");
    one_node_until(queued("job") == 2);
    proclaim(&x, &a, "host1b");
    one_node_until(seen.n_messages == 2);
    ck_assert_str_eq(seen.value, "host1b");
    resign(&x, &a);
    one_node_until(seen.n_messages == 3);
    ck_assert_str_eq(seen.value, "host2");
    ck_assert_int_eq(seen.token, b.token);
    ck_assert(!seen.closed);
    start_observe(&c, "job"); /* a later observer begins with that leader */
    one_node_until(c.token == b.token);
    rpc_call_cancel(seen.call);
}

TEST(pawls_observer_also_learns_that_there_is_no_leader)
{
    users_start(&seen, "/pawl.v1.Election/Observe", nullptr,
                "{\"name\":<job>}");
    one_node_until(seen.n_messages == 1);
    elect(&a, "host1");
    one_node_until(seen.n_messages == 2);
    resign(&x, &a);
    one_node_until(seen.n_messages == 3);
    ck_assert_ptr_null(((Pawl__V1__LeaderResponse *)seen.message)->kv);
}

TEST(ELE7_observe_begins_with_the_present_leader)
{
    elect(&a, "host1");
    start_campaign(&b, "job", 0, "host2");
    one_node_until(queued("job") == 2);
    start_observe(&seen, "job");
    one_node_until(seen.n_messages == 1);
    ck_assert_str_eq(seen.value, "host1");
    resign(&x, &b); /* nothing that an observer sees */
    one_node_put("jobs", "", 0);
    one_node_settle();
    ck_assert_int_eq(seen.n_messages, 1);
}

static const char *large_value(char letter)
{
    return arena_printf(&one_node.arena, "%c%100000s", letter, "");
}

/* Both leaders get their values in one revision. */
TEST(each_observer_gets_the_large_value_of_its_own_leader)
{
    Etcdserverpb__PutRequest put_a =
        PUT_REQUEST(.key = text_bytes("a/1"),
                    .value = text_bytes(large_value('a')));
    Etcdserverpb__PutRequest put_b =
        PUT_REQUEST(.key = text_bytes("b/1"),
                    .value = text_bytes(large_value('b')));

    start_observe(&a, "a");
    start_observe(&b, "b");
    one_node_apply(TXN_COMMAND(ON_SUCCESS(PUT_OP(&put_a), PUT_OP(&put_b))));
    one_node_until(a.n_messages == 1 && b.n_messages == 1);
    ck_assert(a.value[0] == 'a' && b.value[0] == 'b');
    for (int i = 2; i <= 3; i++) {
        one_node_put("b/1", large_value((char)('a' + i)), 0);
        one_node_until(b.n_messages == i);
        ck_assert_int_eq(b.value[0], 'a' + i);
    }
}

/* Nothing is written to the connection while the values change. */
TEST(slow_observer_skips_values_and_gets_the_last_one)
{
    one_node_put("job/1", "first", 0);
    start_observe(&seen, "job");
    one_node_until(seen.n_messages == 1);
    for (const char *letter = "abcd"; *letter != '\0'; letter++) {
        struct fake_write put;

        one_node_propose(
            &put, PUT_COMMAND(.key = text_bytes("job/1"),
                              .value = text_bytes(large_value(*letter))));
        wait_until(!api_iteration(one_node.api) && put.done, {
            node_iteration(one_node.node);
            fake_node_sync(&one_node);
        });
    }
    wait_until(seen.value[0] == 'd', one_node_pass_ms(50));
    ck_assert_int_eq(seen.n_messages, 3);
}

TEST(value_of_a_leader_is_read_from_disk_if_it_is_not_cached,
     .setup = one_node_setup_with_state)
{
    struct kv *kv = applier_kv(one_node.applier);

    one_node.service->config.entry_history = one_node.history;
    kv_set_cache_max(kv, 1);
    one_node_put("job/1", large_value('a'), 0);
    wait_until(kv_is_cold(kv, slice_of_text("job/1")), one_node_pass_ms(50));
    ck_assert_int_eq(ask_leader(&x, "job"), GRPC_OK);
    start_observe(&seen, "job");
    wait_until(seen.n_messages == 1, one_node_pass_ms(50));
    ck_assert(x.value[0] == 'a' && seen.value[0] == 'a');
}

TEST(observer_fails_if_it_gets_no_read_index,
     .setup = one_node_setup_without_leader)
{
    one_node_receive_heartbeat();
    start_observe(&seen, "job");
    wait_until(seen.closed, one_node_pass_ms(50));
    ck_assert_int_eq(seen.code, GRPC_UNAVAILABLE);
}

TEST(all_observers_that_require_a_leader_fail_without_one,
     .setup = one_node_setup_without_leader)
{
    call_metadata[0] = "hasleader";
    call_metadata[1] = "true";
    one_node_confirm_in_sync();
    start_observe(&a, "job");
    start_observe(&b, "job");
    one_node_until(one_node.read_index != 0);
    one_node_receive_read_index(1);
    wait_until(a.closed && b.closed, one_node_pass_ms(50));
}

TEST(observers_of_the_empty_name_see_its_leader)
{
    one_node_put("/1", "host1", 0);
    start_observe(&seen, "");
    start_observe(&x, "");
    one_node_until(seen.n_messages == 1 && x.n_messages == 1);
    ck_assert_str_eq(x.value, "host1");
}

TEST(J5_observers_get_their_turns_in_several_iterations)
{
    static struct call observers[300];
    struct call *last = &observers[ARRAY_LENGTH(observers) - 1];

    one_node_put("job/1", "host1", 0);
    for (size_t i = 0; i < ARRAY_LENGTH(observers); i++) {
        start_observe(&observers[i], "job");
        one_node_until(observers[i].n_messages == 1);
    }
    node_tasks(one_node.node)->work_budget = 100;
    one_node_put("job/1", "host2", 0);
    ck_assert(waiters_iteration(one_node.api->waiters)); /* some are left */
    one_node_until(last->n_messages == 2);
}

/* Proxies end connections on which nothing was sent for a minute. */
TEST(calls_that_wait_send_something_every_20_s)
{
    start_observe(&seen, "no leader");
    elect(&a, "host1");
    start_campaign(&b, "job", 0, "host2");
    one_node_until(queued("job") == 2);
    ck_assert_uint_eq(seen.call->content_type.size, 0);
    one_node_pass_ms(20000);
    one_node_until(seen.call->content_type.size > 0);
    one_node_until(b.call->content_type.size > 0);
    resign(&x, &a);
    one_node_pass_ms(50); /* its lease is checked again */
    ck_assert_int_eq(call_wait(&b), GRPC_OK);
}

TEST(server_may_end_while_calls_observe)
{
    struct call early;

    start_observe(&seen, "job");
    elect(&a, "host1");
    one_node_until(seen.n_messages == 1);
    start_observe(&early, "job");
    rpc_channel_free(one_node.channel);
    one_node.channel = nullptr;
    ck_assert(seen.closed && early.closed);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
