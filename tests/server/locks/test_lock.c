/*
 * test_lock.c - calls that wait for a lock: when they get it, and which keys
 * are left when a client disconnects.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/locks/waiters.h"
#include "server/node/read.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/lockers.h"
#include "tests/server/fixture/users.h"

/* Acquire a free lock as a client. */
static void hold(struct call *r, const char *name)
{
    start_acquire(r, name, 0);
    one_node_until(r->closed);
    ck_assert_int_eq(r->code, GRPC_OK);
    ck_assert(r->acquired);
}

static void propose_release(struct fake_write *x, const struct call *held)
{
    one_node_propose(
        x, RELEASE_COMMAND(.key = text_bytes(held->key), .token = held->token));
}

/* ---- waiting for a lock -------------------------------------------------- */

/* The second run has the longest name that is allowed. */
TEST(waiter_gets_the_lock_when_it_is_released, .runs = 2)
{
    const char *name = arena_printf(&one_node.arena, "%*s",
                                    _i == 0 ? 3 : LOCK_NAME_BYTES_MAX, "job");
    struct call holder, waiter;

    hold(&holder, name);
    start_acquire(&waiter, name, 0);
    one_node_until(queued(name) == 2);
    one_node_apply(RELEASE_COMMAND(.key = bytes_of(inspect(name).holder),
                                   .token = holder.token));
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
    ck_assert_int_eq(inspect(name).token, waiter.token);
}

/* The search for the queues of the deleted keys exceeds its work budget. */
TEST(waiter_gets_the_lock_after_a_large_delete)
{
    struct call holder, waiter;

    one_node_put(arena_printf(&one_node.arena, "a%4000s", ""), "", 0);
    hold(&holder, "job");
    start_acquire(&waiter, "job", 0);
    one_node_until(queued("job") == 2);
    node_tasks(one_node.node)->work_budget = 10;
    one_node_delete("a", arena_printf(&one_node.arena, "%s!", holder.key));
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
}

/* The lease may have expired while this machine slept. The remaining TTL of a
 * lease of 1 s is reported as 0. */
TEST(grant_after_a_sleep_is_sent_when_the_lease_is_confirmed, .runs = 2)
{
    struct call holder, waiter;
    struct fake_write release;

    hold(&holder, "job");
    one_node_grant(5, _i == 0 ? 60 : 1);
    start_acquire(&waiter, "job", 5);
    one_node_until(queued("job") == 2);
    one_node_pass_ms(100);
    one_node.slept_ms = 30000;
    ck_assert(!node_is_in_sync(one_node.node));
    propose_release(&release, &holder);
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
    ck_assert(node_is_in_sync(one_node.node)); /* it has asked the leader */
}

TEST(acquire_without_a_name_or_a_lease_has_its_own_error)
{
    struct call r;

    one_node_grant(5, 60);
    start_acquire(&r, "", 5);
    ck_assert_int_eq(call_wait(&r), GRPC_INVALID_ARGUMENT);
    ck_assert_str_eq(r.text, status_text(ST_INVALID_LOCK_NAME));
    start_acquire_with(&r, "job", ACQUIRE_REQUEST(.queue_only = true));
    ck_assert_int_eq(call_wait(&r), GRPC_INVALID_ARGUMENT);
    ck_assert_str_eq(r.text, status_text(ST_MISSING_LOCK_LEASE));
}

TEST(acquire_accepts_one_valid_mode)
{
    const Pawl__V1__AcquireRequest invalid[] = {
        ACQUIRE_REQUEST(.lease = 5, .permits = -1),
        ACQUIRE_REQUEST(.lease = 5, .permits = LOCK_PERMITS_MAX + 1),
        ACQUIRE_REQUEST(.lease = 5, .permits = 1, .shared = true),
        ACQUIRE_REQUEST(.lease = 5, .campaign = true, .shared = true),
    };
    struct call r;

    one_node_grant(5, 60);
    for (size_t i = 0; i < ARRAY_LENGTH(invalid); i++) {
        start_acquire_with(&r, "job", invalid[i]);
        ck_assert_int_eq(call_wait(&r), GRPC_INVALID_ARGUMENT);
    }
    start_acquire_with(
        &r, "job", ACQUIRE_REQUEST(.lease = 5, .permits = LOCK_PERMITS_MAX));
    ck_assert_int_eq(call_wait(&r), GRPC_OK);
    ck_assert_uint_eq(inspect("job").mode, LOCK_PERMITS_MAX);
}

TEST(break_needs_a_reason_of_1_to_1024_bytes)
{
    static const int sizes[] = {0, 1025, 1024};
    struct call holder, x;

    hold(&holder, "job");
    for (size_t i = 0; i < ARRAY_LENGTH(sizes); i++) {
        users_call(&x, "/pawl.v1.Lock/BreakLock", nullptr,
                   arena_printf(&one_node.arena,
                                "{\"key\":<%s>,\"token\":2,\"reason\":\"%*s\"}",
                                holder.key, sizes[i], ""));
        ck_assert(inspect("job").held == (sizes[i] != 1024));
    }
    ck_assert(((Pawl__V1__ReleaseResponse *)x.message)->released);
    ck_assert_int_eq(x.revision, 3);
}

/* The first call gets its response (0), or its client disconnects before (1).
 */
TEST(key_of_queue_only_stays_before_later_waiters, .runs = 2)
{
    struct call holder, first, later;
    struct fake_write release;
    uint64_t batch;

    one_node_grant(7, 60);
    hold(&holder, "job");
    batch = one_node.batch;
    one_node.disk_hangs = true;
    start_acquire_with(&first, "job",
                       ACQUIRE_REQUEST(.lease = 7, .queue_only = true));
    one_node_until(one_node.batch > batch);
    if (_i == 1) {
        rpc_call_cancel(first.call);
        one_node_settle();
    }
    one_node.disk_hangs = false;
    if (_i == 0) {
        ck_assert_int_eq(call_wait(&first), GRPC_OK);
        ck_assert(!first.acquired);
        ck_assert_int_eq(first.token, one_node_get("job/7").create_revision);
    }
    start_acquire(&later, "job", 0);
    one_node_until(queued("job") == 3);
    propose_release(&release, &holder);
    one_node_until(queued("job") == 2);
    ck_assert_int_eq(inspect("job").lease, 7);
    ck_assert(!later.closed);
    rpc_call_cancel(later.call);
}

/* The new key of lease 5 is behind that of the next waiter. */
TEST(waiter_whose_key_is_deleted_and_put_again_gets_no_grant)
{
    struct call holder, replaced, next;
    struct fake_write writes[3];

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire(&replaced, "job", 5);
    one_node_until(queued("job") == 2);
    start_acquire(&next, "job", 0);
    one_node_until(queued("job") == 3);
    one_node_propose(&writes[0], DELETE_COMMAND(.key = text_bytes("job/5")));
    one_node_propose(&writes[1],
                     PUT_COMMAND(.key = text_bytes("job/5"), .lease = 5));
    propose_release(&writes[2], &holder);
    one_node_until(replaced.closed && next.closed);
    ck_assert(next.acquired);
    ck_assert_str_eq(replaced.text, status_text(ST_LOCK_LOST));
    ck_assert_int_eq(replaced.outcome, RPC_OUTCOME_NOT_APPLIED);
}

/*
 * A failed kv_get() leaves its result undefined. If this is not 0, the result
 * has this revision, as a variable may have from an earlier call. tests.mk
 * redirects the function.
 */
static int64_t stale_revision;

__typeof__(kv_get) __real_kv_get, __wrap_kv_get;

bool __wrap_kv_get(const struct kv *kv, struct slice key, struct kv_change *out)
{
    bool exists = __real_kv_get(kv, key, out);

    if (!exists && stale_revision != 0) {
        out->create_revision = stale_revision;
    }
    return exists;
}

TEST(waiter_whose_key_is_deleted_gets_no_grant_when_the_lock_becomes_free)
{
    struct call holder, waiter;
    struct fake_write writes[2];

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire(&waiter, "job", 5);
    one_node_until(queued("job") == 2);
    stale_revision = one_node_get("job/5").create_revision;
    one_node_propose(&writes[0], DELETE_COMMAND(.key = text_bytes("job/5")));
    propose_release(&writes[1], &holder);
    one_node_until(waiter.closed);
    ck_assert_str_eq(waiter.text, status_text(ST_LOCK_LOST));
}

TEST(lock_below_another_lock_does_not_hold_it)
{
    struct call below, above;

    hold(&below, "a/b");
    hold(&above, "a");
}

TEST(try_returns_at_once_while_another_call_waits_with_its_lease)
{
    struct call holder, waiter, try;
    struct fake_write release;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5);

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire_with(&waiter, "job", rq);
    one_node_until(queued("job") == 2);
    rq.try_only = true;
    start_acquire_with(&try, "job", rq);
    ck_assert_int_eq(call_wait(&try), GRPC_OK);
    ck_assert(!try.acquired);
    ck_assert_int_eq(((Pawl__V1__AcquireResponse *)try.message)->holder_token,
                     holder.token);
    rq.lease = 6; /* a lease without a key gets none */
    one_node_grant(6, 60);
    start_acquire_with(&try, "job", rq);
    ck_assert(call_wait(&try) == GRPC_OK && queued("job") == 2);
    propose_release(&release, &holder);
    one_node_until(waiter.closed); /* its key was still in the queue */
    ck_assert(waiter.acquired);
}

/* The lease existed before. The end of the wait must not revoke it, because
 * other keys may be attached to it. */
TEST(lease_that_the_lock_did_not_grant_outlives_the_wait)
{
    struct call holder, waiter;

    one_node_grant(5, 60);
    one_node_put("mine", "", 5);
    hold(&holder, "job");
    start_acquire(&waiter, "job", 5);
    one_node_until(queued("job") == 2);
    rpc_call_cancel(waiter.call);
    one_node_until(queued("job") == 1);
    ck_assert(one_node_get("mine").version > 0);
    ck_assert(lease_exists(applier_leases(one_node.applier), 5));
}

/* ---- what the service reports about a queue ------------------------------ */

#define QUEUE_MAX 3
#define PAWL(type, name, ...)                                                  \
    MESSAGE(Pawl__V1__##type, pawl__v1__##name, __VA_ARGS__)

/* The model of the queue of "job". */
static Pawl__V1__LockKey *model[QUEUE_MAX];
static int64_t n_model, n_holders;

/* A key holds the lock if all older keys have its mode, and leave a permit. */
static void find_holders(void)
{
    n_holders = 0;
    for (int64_t i = 0; i < n_model; i++) {
        Pawl__V1__LockKey *k = model[i];

        k->holds = i == n_holders && k->shared == model[0]->shared &&
                   k->permits == model[0]->permits &&
                   (k->shared || i < MAX(k->permits, 1));
        n_holders += k->holds;
    }
}

/* The wanted message has no header, which is the first field of a response. */
static void expect_response(struct call *c, const ProtobufCMessage *wanted)
{
    uint8_t packed[500];
    size_t size = protobuf_c_message_pack(wanted, packed), header_size;

    ck_assert_int_eq(call_wait(c), GRPC_OK);
    header_size = 2 + (size_t)c->response[1];
    ck_assert_msg(c->revision > 0 && c->response_size == header_size + size &&
                      memcmp(c->response + header_size, packed, size) == 0,
                  "wrong %s", wanted->descriptor->name);
}

static void expect_check(int64_t token)
{
    Pawl__V1__CheckRequest rq = PAWL(CheckRequest, check_request,
                                     .name = text_bytes("job"), .token = token);
    Pawl__V1__CheckResponse rs = PAWL__V1__CHECK_RESPONSE__INIT;
    struct call x;

    for (int64_t i = 0; i < n_holders; i++) {
        rs.held |= model[i]->token == token && !model[i]->orphaned;
        rs.holder = model[0]->key;
        rs.holder_token = model[0]->token;
        rs.owner = model[0]->owner;
        rs.waiters = n_model - n_holders;
    }
    call_start(&x, "/pawl.v1.Lock/Check", &rq.base);
    expect_response(&x, &rs.base);
}

static void expect_inspect(int64_t limit)
{
    Pawl__V1__InspectRequest rq =
        PAWL(InspectRequest, inspect_request, .name = text_bytes("job"),
             .limit = limit);
    Pawl__V1__InspectResponse rs = PAWL__V1__INSPECT_RESPONSE__INIT;
    struct call x;

    rs.more = limit > 0 && limit < n_model;
    rs.keys = model;
    rs.n_keys = (size_t)(rs.more ? limit : n_model);
    call_start(&x, "/pawl.v1.Lock/Inspect", &rq.base);
    expect_response(&x, &rs.base);
}

static void expect_list(void)
{
    Pawl__V1__ListRequest rq =
        PAWL(ListRequest, list_request, .prefix = text_bytes("j"));
    Pawl__V1__LockSummary job =
        PAWL(LockSummary, lock_summary, .name = text_bytes("job"),
             .holder = model[0], .holders = n_holders,
             .waiters = n_model - n_holders);
    Pawl__V1__LockSummary *list = &job;
    struct call x;

    call_start(&x, "/pawl.v1.Lock/List", &rq.base);
    expect_response(&x, &PAWL(ListResponse, list_response, .locks = &list,
                              .n_locks = n_model > 0)
                             .base);
}

/* Kind 0 is exclusive, 1 is shared, 2 has two permits, and 3 is a campaign. */
static void join(int64_t lease, int kind)
{
    Pawl__V1__LockKey *k = arena_alloc(&one_node.arena, sizeof(*k));
    struct call x;

    one_node_grant(lease, 60);
    *k = PAWL(
        LockKey, lock_key, .lease = lease, .since = one_node.wall_s,
        .key = text_bytes(arena_printf(&one_node.arena, "job/%d", (int)lease)),
        .owner = text_bytes(&"abc"[n_model]),
        .token = kv_revision(applier_kv(one_node.applier)) + 1,
        .shared = kind == 1, .permits = kind == 2 ? 2 : 0,
        .campaign = kind == 3);
    model[n_model++] = k;
    find_holders();
    start_acquire_with(&x, "job",
                       ACQUIRE_REQUEST(.lease = lease, .queue_only = true,
                                       .value = k->owner, .shared = k->shared,
                                       .permits = k->permits,
                                       .campaign = k->campaign));
    expect_response(
        &x, &PAWL(AcquireResponse, acquire_response, .acquired = k->holds,
                  .key = k->key, .token = k->token, .lease = lease, .ttl = 60,
                  .holder = k->holds ? model[0]->key : text_bytes(""),
                  .holder_token = k->holds ? model[0]->token : 0)
                 .base);
}

static void expect_queue(void)
{
    int64_t revision = kv_revision(applier_kv(one_node.applier));

    find_holders();
    for (int64_t i = 0; i <= n_model; i++) {
        expect_check(i < n_model ? model[i]->token : revision + 1);
        expect_inspect(i);
    }
    expect_check(1);
    expect_list();
}

/* Each of the 64 queues of three keys, while its keys leave one by one. */
TEST(check_inspect_and_list_agree_with_the_model_of_each_queue)
{
    struct call before, after;

    hold(&before, "i");
    hold(&after, "k");
    one_node.wall_s = 1000;
    for (int n = 0; n < 64; n++) {
        for (int i = 0; i < QUEUE_MAX; i++) {
            join(9 - i, (n >> 2 * i) % 4);
        }
        expect_queue();
        while (n_model > 0) {
            one_node_revoke(model[0]->lease);
            memmove(model, model + 1, (size_t)--n_model * sizeof(model[0]));
            expect_queue();
        }
    }
}

TEST(I9_token_from_before_a_recovery_is_orphaned_also_after_a_restart,
     .setup = one_node_setup_with_state)
{
    struct applier *loaded = applier_new();

    join(5, 0);
    one_node_apply(SKIP_COMMAND(.revision = 1000));
    model[0]->orphaned = true;
    expect_queue();
    one_node_pass_ms(2000);
    ck_assert_int_eq(statedb_load(one_node.statedb, loaded), STATEDB_OK);
    ck_assert(lease_is_orphaned(applier_leases(loaded), 5));
    applier_free(loaded);
}

TEST(list_has_the_readable_locks_with_the_prefix_up_to_the_limit,
     .setup = users_setup)
{
    static const struct {
        const char *user, *request, *names;
    } rows[] = {
        {"root", "{}", "Z a/x a/xy a/y b "},
        {"rita", "{}", "a/x a/xy a/y "},
        {"root", "{\"prefix\":<a/x>}", "a/x a/xy "},
        {"rita", "{\"limit\":2}", "a/x a/xy ..."},
    };
    static const char *const names[] = {"b", "a/xy", "a/y", "a/x", "Z"};

    for (size_t i = 0; i < ARRAY_LENGTH(names); i++) {
        users_apply(arena_printf(
            &one_node.arena, "{\"lock_acquire\":{\"name\":<%s>,\"lease\":11}}",
            names[i]));
    }
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        const Pawl__V1__ListResponse *rs;
        const char *found = "";
        struct call x;

        users_call(&x, "/pawl.v1.Lock/List", rows[i].user, rows[i].request);
        rs = (const void *)x.message;
        for (size_t k = 0; k < rs->n_locks; k++) {
            found = arena_printf(&one_node.arena, "%s%.*s ", found,
                                 (int)rs->locks[k]->name.len,
                                 rs->locks[k]->name.data);
        }
        found =
            arena_printf(&one_node.arena, "%s%s", found, rs->more ? "..." : "");
        ck_assert_str_eq(found, rows[i].names);
    }
}

/* ---- clients that disconnect --------------------------------------------- */

TEST(client_that_disconnects_while_its_acquire_is_proposed_leaves_no_key)
{
    struct call gone;
    uint64_t batch = one_node.batch;

    one_node.disk_hangs = true;
    start_lock(&gone, "job", 0);
    one_node_until(one_node.batch > batch);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    /* The key is put at revision 2, and deleted at revision 3. */
    one_node_until(kv_revision(applier_kv(one_node.applier)) == 3);
    ck_assert(!inspect("job").held);
    ck_assert_uint_eq(leases_count(applier_leases(one_node.applier)), 0);
}

TEST(waiter_counts_for_its_client_until_its_key_is_removed)
{
    static char name[LOCK_NAME_BYTES_MAX], owner[100000];
    const struct budget *memory = rpc_server_memory(one_node.server);
    struct call holder, gone;
    Pawl__V1__AcquireRequest rq = ACQUIRE_REQUEST(.lease = 5);
    uint64_t batch;

    one_node_grant(5, 60);
    memset(name, 'n', sizeof(name) - 1);
    hold(&holder, name);
    rq.value = (ProtobufCBinaryData){sizeof(owner), (uint8_t *)owner};
    start_acquire_with(&gone, name, rq);
    one_node_until(queued(name) == 2);
    batch = one_node.batch;
    one_node.disk_hangs = true;
    rpc_call_cancel(gone.call);
    one_node_until(one_node.batch > batch);
    ck_assert_uint_gt(memory->used, sizeof(owner));
    one_node.disk_hangs = false;
    one_node_until(memory->used < sizeof(owner));
}

TEST(client_that_disconnects_while_it_waits_leaves_no_key)
{
    struct call holder, gone;

    hold(&holder, "job");
    start_lock(&gone, "job", 0);
    one_node_until(queued("job") == 2);
    rpc_call_cancel(gone.call);
    one_node_until(queued("job") == 1);
    ck_assert_uint_eq(leases_count(applier_leases(one_node.applier)), 1);
}

static void set_frozen(bool is_frozen)
{
    one_node_apply(FREEZE_COMMAND(is_frozen));
}

/* In the second run the member stops while the store is still frozen. */
TEST(waiter_of_a_frozen_store_leaves_after_the_alarm, .runs = 2)
{
    struct call holder, waiter;

    hold(&holder, "job");
    start_acquire(&waiter, "job", 0);
    one_node_until(queued("job") == 2);
    set_frozen(true);
    rpc_call_cancel(waiter.call);
    for (int i = 0; i < 100; i++) {
        one_node_pass_ms(50);
        one_node_iteration();
    }
    ck_assert_uint_eq(queued("job"), 2);
    if (_i == 0) {
        set_frozen(false);
        one_node.disk_hangs = true;
        one_node_pass_ms(200);
        ck_assert_uint_eq(node_pending_proposals(one_node.node), 1);
        one_node.disk_hangs = false;
        one_node_until(queued("job") == 1);
    }
}

/*
 * The log has the release of the holder, then the removal of the first waiter,
 * as if both processes were stopped together.
 */
TEST(lock_of_a_disconnected_client_goes_to_the_next_waiter)
{
    struct call holder, gone, next;
    struct fake_write release;

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire(&gone, "job", 5);
    one_node_until(queued("job") == 2);
    start_acquire(&next, "job", 0);
    one_node_until(queued("job") == 3);
    one_node.disk_hangs = true;
    propose_release(&release, &holder);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    one_node_until(next.closed);
    ck_assert(next.acquired);
    ck_assert_uint_eq(queued("job"), 1);
}

/* The client lost its connection and retries the call with the same lease. */
TEST(client_that_connects_again_keeps_the_lock)
{
    struct call holder, gone, back;
    struct fake_write release;

    one_node_grant(5, 60);
    hold(&holder, "job");
    start_acquire(&gone, "job", 5);
    one_node_until(queued("job") == 2);
    start_acquire(&back, "job", 5);
    one_node_until(one_node_get("job/5").version == 2);
    one_node.disk_hangs = true;
    propose_release(&release, &holder);
    rpc_call_cancel(gone.call);
    one_node_settle();
    one_node.disk_hangs = false;
    one_node_until(queued("job") == 1);
    one_node_until(back.closed);
    ck_assert(back.acquired);
    one_node_pass_ms(500);
    ck_assert_int_eq(inspect("job").token, back.token);
}

/* The remaining waiters are checked once, not for each one that leaves. */
TEST(many_waiters_leave_in_one_step)
{
    static struct call waiters[5000];
    struct call holder;

    hold(&holder, "job");
    for (size_t i = 0; i < ARRAY_LENGTH(waiters); i++) {
        start_lock(&waiters[i], "job", 0);
    }
    one_node_until(queued("job") == ARRAY_LENGTH(waiters) + 1);
    for (size_t i = 0; i < ARRAY_LENGTH(waiters); i++) {
        rpc_call_cancel(waiters[i].call);
    }
    one_node_until(queued("job") == 1);
}

/* The server ends with a waiter in each state. The address sanitizer checks
 * that their memory is freed. */
TEST(server_may_end_while_calls_wait)
{
    struct call holder, waiting, leaving, proposed;
    uint64_t batch;

    hold(&holder, "job");
    start_lock(&waiting, "job", 0);
    start_lock(&leaving, "job", 0);
    one_node_until(queued("job") == 3);
    one_node.disk_hangs = true;
    batch = one_node.batch;
    rpc_call_cancel(leaving.call);
    one_node_until(one_node.batch > batch);
    batch = one_node.batch;
    start_lock(&proposed, "job", 0);
    one_node_until(one_node.batch > batch);
    rpc_channel_free(one_node.channel);
    one_node.channel = nullptr;
    ck_assert(waiting.closed && proposed.closed);
}

/* ---- a member in a partition --------------------------------------------- */

static void setup_with_holder(void)
{
    const struct kv_change holder = {.key = slice_of_text("job/9"),
                                     .mod_revision = 2,
                                     .create_revision = 2,
                                     .version = 1,
                                     .lease = 9};
    struct applier *a;

    one_node_setup_without_leader();
    a = one_node.applier;
    ck_assert(applier_load_lease(a, holder.lease, 60, 1));
    ck_assert(kv_load(applier_kv(a), &holder));
    ck_assert(applier_loaded(a, applier_index(a), applier_term(a), 0, 2,
                             applier_digest(a)));
}

/* The leader replicates the command that this member forwarded for the lock
 * "job" with lease 5. */
static void receive_acquire(void)
{
    Pawl__Command__V1__Command *cmd =
        ACQUIRE_COMMAND(.name = text_bytes("job"), .lease = 5, .ttl = 60);

    cmd->member = 1;
    cmd->incarnation = one_node.config.incarnation;
    cmd->request = one_node.forwarded;
    one_node_receive_entry(cmd, true);
}

static void wait_after_holder(struct call *waiter)
{
    one_node_receive_heartbeat();
    start_acquire(waiter, "job", 5);
    one_node_until(one_node.forwarded != 0);
    receive_acquire();
    one_node_until(queued("job") == 2);
}

/* The other members may have a leader, and the lock may be free. */
TEST(wait_fails_after_a_long_time_without_a_leader, .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node_confirm_in_sync();
    one_node_pass_ms(3400);
    ck_assert(!waiter.closed);
    one_node_pass_ms(100);
    ck_assert_int_eq(call_wait(&waiter), GRPC_UNAVAILABLE);
    ck_assert_str_eq(waiter.text, status_text(ST_TIMEOUT));
}

/* The waiter may be the holder already, and would not learn that as long as the
 * disk hangs. */
TEST(wait_fails_if_nothing_is_applied_for_a_long_time,
     .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node.disk_hangs = true;
    one_node_receive_entry(nullptr, true);
    for (int i = 0; i < 40; i++) {
        ck_assert(i > 16 || !waiter.closed);
        one_node_receive_heartbeat();
        one_node_pass_ms(100);
    }
    one_node_until(waiter.closed);
    ck_assert_uint_eq(raft_leader(node_raft(one_node.node)), 2);
    ck_assert_str_eq(waiter.text, status_text(ST_TIMEOUT));
}

TEST(removal_of_a_key_is_forwarded_again_if_it_is_lost,
     .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    rpc_call_cancel(waiter.call);
    for (int i = 0; i < 2; i++) {
        one_node.forwarded = 0;
        wait_until(one_node.forwarded != 0,
                   (one_node_confirm_in_sync(), one_node_pass_ms(50)));
    }
}

/* The waiter's turn comes after the last confirmation of its lease has become
 * too old, so its member asks the leader again. */
static void wait_for_lease_query(struct call *waiter)
{
    wait_after_holder(waiter);
    one_node.slept_ms += 3000;
    one_node_confirm_in_sync();
    one_node.forwarded = 0;
    one_node_receive_entry(DELETE_COMMAND(.key = text_bytes("job/9")), true);
    one_node_until(one_node.forwarded != 0);
}

/* The leader responds that the waiter's lease has ttl_s whole seconds left. It
 * may describe a later lease with the same id. */
static void receive_lease_ttl(int64_t ttl_s, bool is_later_lease)
{
    Pawl__Peer__V1__ForwardResult result = PAWL__PEER__V1__FORWARD_RESULT__INIT;

    result.request = one_node.forwarded;
    result.ttl = ttl_s;
    result.granted_ttl = 60;
    result.granted_index =
        lease_granted_index(applier_leases(one_node.applier), 5) +
        is_later_lease;
    one_node.forwarded = 0;
    node_on_lease_result(one_node.node, &result);
    one_node_settle();
}

TEST(I7_lock_is_granted_only_if_its_lease_has_a_second_left,
     .setup = setup_with_holder)
{
    struct call waiter;

    wait_for_lease_query(&waiter);
    receive_lease_ttl(60, true);
    ck_assert(!waiter.closed);
    wait_until(one_node.forwarded != 0, one_node_pass_ms(50));
    receive_lease_ttl(0, false);
    ck_assert(!waiter.closed);
    wait_until(one_node.forwarded != 0, one_node_pass_ms(50));
    receive_lease_ttl(1, false); /* its client has renewed it meanwhile */
    one_node_until(waiter.closed);
    ck_assert(waiter.acquired);
}

TEST(wait_for_the_confirmation_of_a_lease_fails_without_a_leader,
     .setup = setup_with_holder)
{
    struct call waiter;

    wait_for_lease_query(&waiter);
    one_node_pass_ms(10000);
    ck_assert(waiter.closed);
    ck_assert_int_eq(waiter.code, GRPC_UNAVAILABLE);
    ck_assert_int_eq(waiter.outcome, RPC_OUTCOME_UNKNOWN);
}

/* The lease is alive, but the waiter's key was deleted by an entry that this
 * member has not received yet. The next waiter may hold the lock already. */
TEST(E5_member_that_lags_grants_no_lock, .setup = setup_with_holder)
{
    struct call waiter;

    wait_after_holder(&waiter);
    one_node.slept_ms += 3000;
    one_node.forwarded = 0;
    one_node_receive_entry(DELETE_COMMAND(.key = text_bytes("job/9")), true);
    one_node_until(queued("job") == 1);
    one_node_settle();
    if (one_node.forwarded != 0) { /* the leader would confirm the lease */
        receive_lease_ttl(60, false);
    }
    ck_assert(!waiter.closed);
    one_node_receive_entry(DELETE_COMMAND(.key = text_bytes("job/5")), true);
    one_node_until(waiter.closed);
    ck_assert_str_eq(waiter.text, status_text(ST_LOCK_LOST));
}

/* ---- random clients ------------------------------------------------------ */

#define CALLS 12
#define STEPS 400
#define NAMED_LEASES_MAX 7

/*
 * Clients connect and disconnect at any time, with or without a lease of their
 * own, and the disk hangs now and then. A client that was granted a lock is the
 * only holder and keeps the lock. At the end no key is left. The seed
 * determines the actions, but not the timing.
 */
struct client {
    struct call r;
    bool open;
    bool granted;
    bool releasing;
    const char *name;
};

static struct client clients[CALLS];
static struct fake_write releases[CALLS];

static uint64_t random_below(uint64_t *state, uint64_t n)
{
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    return *state % n;
}

static void start_client(struct client *k, uint64_t *state)
{
    static const char *const names[] = {"a", "a/b", "job"};
    Pawl__V1__AcquireRequest rq = PAWL__V1__ACQUIRE_REQUEST__INIT;

    k->name = names[random_below(state, ARRAY_LENGTH(names))];
    k->open = true;
    k->granted = false;
    if (random_below(state, 3) == 0) {
        start_lock(&k->r, k->name, 0);
        return;
    }
    rq.lease = (int64_t)(1 + random_below(state, NAMED_LEASES_MAX));
    rq.try_only = random_below(state, 5) == 0;
    start_acquire_with(&k->r, k->name, rq);
}

/* The client k was just granted the lock, so no earlier holder may still have
 * its key. */
static void check_exclusive(const struct client *k)
{
    for (size_t i = 0; i < CALLS; i++) {
        const struct client *o = &clients[i];
        struct kv_change pair;

        if (o == k || !o->granted || strcmp(o->name, k->name) != 0 ||
            o->r.token >= k->r.token) {
            continue;
        }
        ck_assert_msg(!kv_get(applier_kv(one_node.applier),
                              slice_of_text(o->r.key), &pair) ||
                          pair.create_revision != o->r.token,
                      "%s has %s and %s has it", k->r.key, k->name, o->r.key);
    }
}

/* Only this client ends a lease that was granted for the lock. */
static bool has_own_lease(const struct client *k)
{
    return k->r.lease > NAMED_LEASES_MAX;
}

static void check_client(struct client *k, const struct fake_write *release)
{
    struct kv_change pair;

    if (k->releasing && release->done) {
        k->releasing = false;
    }
    if (k->open && k->r.closed) {
        k->open = false;
        k->granted = k->r.acquired;
        if (k->granted) {
            check_exclusive(k);
        }
    }
    if (k->granted && has_own_lease(k)) {
        ck_assert_msg(kv_get(applier_kv(one_node.applier),
                             slice_of_text(k->r.key), &pair) &&
                          pair.create_revision == k->r.token,
                      "%s was granted %s, and lost it", k->r.key, k->name);
    }
}

static void check_clients(void)
{
    for (size_t i = 0; i < CALLS; i++) {
        check_client(&clients[i], &releases[i]);
    }
}

static void random_step(uint64_t *state)
{
    size_t i = random_below(state, CALLS);
    struct client *k = &clients[i];

    check_clients();
    switch (random_below(state, 8)) {
    case 0:
    case 1:
    case 2:
        if (!k->open && !k->granted && !k->releasing) {
            start_client(k, state);
        }
        break;
    case 3:
        if (k->open) {
            rpc_call_cancel(k->r.call);
            k->open = false;
        }
        break;
    case 4:
    case 5:
        if (k->granted) {
            k->granted = false;
            k->releasing = true;
            propose_release(&releases[i], &k->r);
        }
        break;
    case 6:
        one_node.disk_hangs = random_below(state, 3) != 0;
        break;
    default:
        one_node_pass_ms(50);
        break;
    }
}

TEST(random_clients_leave_no_keys, .runs = 40)
{
    uint64_t state = (uint64_t)_i + 1;

    memset(clients, 0, sizeof(clients));
    for (int64_t lease = 1; lease <= NAMED_LEASES_MAX; lease++) {
        one_node_grant(lease, 60);
    }
    for (int i = 0; i < STEPS; i++) {
        random_step(&state);
        for (uint64_t n = random_below(&state, 8); n > 0; n--) {
            one_node_iteration();
            check_clients();
        }
    }
    one_node.disk_hangs = false;
    check_clients();
    for (size_t i = 0; i < CALLS; i++) {
        if (clients[i].open) {
            rpc_call_cancel(clients[i].r.call);
        }
    }
    for (int i = 0; i < 70; i++) { /* longer than any lease */
        one_node_pass_ms(1000);
    }
    ck_assert_msg(kv_count(applier_kv(one_node.applier)) == 0 &&
                      leases_count(applier_leases(one_node.applier)) == 0,
                  "%zu keys and %zu leases",
                  kv_count(applier_kv(one_node.applier)),
                  leases_count(applier_leases(one_node.applier)));
}

/* The delete takes the holder's key in one event loop iteration, the waiter's
 * in the next. */
TEST(waiter_gets_no_lock_between_the_steps_of_a_delete)
{
    struct call holder, waiter;
    struct fake_write x;

    one_node_grant(1, 60);
    one_node_grant(2, 60);
    start_acquire(&holder, "job", 1);
    one_node_until(holder.closed);
    start_acquire(&waiter, "job", 2);
    one_node_until(one_node_get("job/2").version > 0);
    node_tasks(one_node.node)->work_budget = 1;
    one_node.in_steps = true;
    one_node_propose(&x,
                     DELETE_COMMAND(.key = ZERO_BYTE, .range_end = ZERO_BYTE));
    one_node_until(!applier_is_settled(one_node.applier));
    one_node_until(x.done && waiter.closed);
    ck_assert(!waiter.acquired);
    ck_assert_int_ne(waiter.code, GRPC_OK);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
