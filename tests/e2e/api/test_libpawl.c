/*
 * test_libpawl.c - calls of libpawl whose results only a real server shows.
 */
#include <malloc.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/c/pawl.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/program.h"

#define assert_ok(call)                                                        \
    do {                                                                       \
        enum pawl_status st = (call);                                          \
        ck_assert_msg(st == PAWL_OK, "%d: %s", st, pawl_error(p));             \
    } while (0)

static struct cluster *cluster;
static struct pawl *p;

/* The first endpoint refuses connections; both others are the one member. */
static void open_handle(void)
{
    const char *address = cluster_address(cluster, 0);
    char *list = mem_printf("127.0.0.1:1,%s,%s", address, address);
    struct pawl_options o = {.endpoints = list,
                             .connect_timeout_ms = (uint32_t)WAIT_TIMEOUT_MS,
                             .call_timeout_ms = (uint32_t)WAIT_TIMEOUT_MS,
                             .endpoints_in_order = true};

    p = pawl_open(&o, nullptr);
    ck_assert_ptr_nonnull(p);
    free(list);
}

static void setup(void)
{
    cluster = cluster_up(&(struct cluster_config){.n = 1});
    open_handle();
}

static void teardown(void)
{
    pawl_close(p);
    cluster_free(cluster);
}

/* ---- ranges -------------------------------------------------------------- */

/* Together more than the buffers of a connection hold. */
#define KEYS 48
#define VALUE_BYTES 1000000

struct reader {
    enum { READ_ALL, STOP, RESTART_SERVER } after_first_piece;
    size_t n_pieces, n_keys;
    int64_t count;
};

static bool on_piece(void *context, const struct pawl_get_result *piece)
{
    struct reader *r = context;

    for (size_t i = 0; i < piece->n_kvs; i++) {
        ck_assert_uint_eq(*(const uint8_t *)piece->kvs[i].key.data,
                          ++r->n_keys);
        ck_assert_uint_eq(piece->kvs[i].value.size, VALUE_BYTES);
    }
    r->count = piece->count;
    if (r->n_pieces++ == 0 && r->after_first_piece == RESTART_SERVER) {
        cluster_kill(cluster, 0);
        cluster_start(cluster, 0);
        cluster_settle(cluster);
    }
    return r->after_first_piece != STOP;
}

static enum pawl_status read_stream(struct reader *r)
{
    struct pawl_get_options o = {.prefix = true};

    pawl_close(p);
    open_handle();
    return pawl_get_stream(p, pawl_text(""), &o, on_piece, r);
}

TEST(stream_has_each_key_once_or_fails)
{
    static char value[VALUE_BYTES];
    struct reader all = {.after_first_piece = READ_ALL};
    struct reader stopped = {.after_first_piece = STOP};
    struct reader broken = {.after_first_piece = RESTART_SERVER};

    for (uint8_t key = 1; key <= KEYS; key++) {
        assert_ok(pawl_put(p, pawl_bytes_of(&key, 1),
                           pawl_bytes_of(value, sizeof(value)), nullptr,
                           nullptr));
    }
    assert_ok(read_stream(&all));
    ck_assert_uint_gt(all.n_pieces, 1);
    ck_assert_uint_eq(all.n_keys, KEYS);
    ck_assert_int_eq(all.count, KEYS);
    assert_ok(read_stream(&stopped));
    ck_assert_uint_eq(stopped.n_pieces, 1);
    ck_assert_int_eq(read_stream(&broken), PAWL_UNAVAILABLE);
}

TEST(put_with_a_ttl_attaches_the_key_to_a_new_lease)
{
    const struct pawl_bytes k = pawl_text("k");
    const struct pawl_put_options previous = {.prev_kv = true};
    const struct pawl_put_options invalid[] = {{.lease = 1},
                                               {.ignore_lease = true}};
    struct pawl_put_result *r;
    struct pawl_lease_info *lease;

    assert_ok(pawl_put_with_ttl(p, k, k, 600, nullptr, nullptr));
    ck_assert_int_eq(pawl_put_with_ttl(p, k, k, 0, nullptr, nullptr),
                     PAWL_INVALID);
    for (size_t i = 0; i < 2; i++) {
        ck_assert_int_eq(pawl_put_with_ttl(p, k, k, 1, &invalid[i], nullptr),
                         PAWL_INVALID);
        ck_assert_ptr_nonnull(strstr(pawl_error(p), "ttl_s"));
    }
    assert_ok(pawl_put_with_ttl(p, k, k, 900, &previous, &r));
    assert_ok(pawl_lease_time_to_live(p, r->prev_kv->lease, true, &lease));
    ck_assert_int_eq(lease->granted_ttl_s, 600);
    ck_assert_uint_eq(lease->n_keys, 0);
    pawl_free(lease);
    pawl_free(r);
}

/* ---- transactions, watches, elections ------------------------------------ */

TEST(nested_transaction_has_its_own_comparisons_and_result)
{
    struct pawl_txn *t = pawl_txn_new(), *nested = pawl_txn_new();
    const struct pawl_txn_result *inner;
    struct pawl_txn_result *r;

    pawl_txn_if(nested, PAWL_KEY_VERSION, pawl_text("a"), PAWL_EQUAL, 1);
    pawl_txn_else(nested);
    pawl_txn_get(nested, pawl_text("a"), nullptr);
    pawl_txn_put(t, pawl_text("a"), pawl_text("new"), nullptr);
    pawl_txn_nest(t, nested);
    pawl_txn_free(nested);
    assert_ok(pawl_txn_commit(p, t, nullptr, &r));
    ck_assert(r->succeeded && r->n_responses == 2);
    inner = r->responses[1].nested;
    ck_assert_ptr_nonnull(inner);
    ck_assert(!inner->succeeded && inner->n_responses == 1);
    ck_assert_str_eq(inner->responses[0].get->kvs[0].value.data, "new");
    pawl_free(r);
    pawl_txn_free(t);
}

/* The first request is made before the watch has a connection. */
TEST(requested_progress_has_the_revision_of_the_store)
{
    struct pawl_watch *w;

    assert_ok(pawl_watch_start(p, pawl_text("idle"), nullptr, &w));
    for (int64_t revision = 1; revision <= 5; revision++) {
        struct pawl_watch_result *r;

        pawl_watch_request_progress(w);
        assert_ok(pawl_watch_next(w, (int64_t)WAIT_TIMEOUT_MS, &r));
        ck_assert_uint_eq(r->n_events, 0);
        ck_assert_int_eq(r->header.revision, revision);
        pawl_free(r);
        assert_ok(
            pawl_put(p, pawl_text("other"), pawl_text(""), nullptr, nullptr));
    }
    pawl_watch_stop(w);
}

static struct pawl_watch_result *next_of(struct pawl_watch *w)
{
    struct pawl_watch_result *r;

    ck_assert_int_eq(pawl_watch_next(w, (int64_t)WAIT_TIMEOUT_MS, &r), PAWL_OK);
    return r;
}

static void put(const char *key, const char *value)
{
    assert_ok(pawl_put(p, pawl_text(key), pawl_text(value), nullptr, nullptr));
}

/* The server drops the request, as it does for a watch that is behind. */
TEST(progress_that_is_requested_too_early_is_reported_later)
{
    struct pawl_watch_options o = {.revision = 3};
    struct pawl_watch_result *r;
    struct pawl_watch *w;

    assert_ok(pawl_watch_start(p, pawl_text("idle"), &o, &w));
    pawl_watch_request_progress(w);
    ck_assert_int_eq(pawl_watch_next(w, 100, nullptr), PAWL_TIMEOUT);
    put("other", "2");
    put("other", "3");
    r = next_of(w);
    ck_assert_uint_eq(r->n_events, 0);
    ck_assert_int_eq(r->header.revision, 3);
    pawl_free(r);
    pawl_watch_stop(w);
}

/* The next result, as text. */
static void expect(struct pawl_watch *w, const char *expected)
{
    struct pawl_watch_result *r = next_of(w);
    char text[100];
    FILE *out = fmemopen(text, sizeof(text), "w");

    fputs(r->current_keys ? "all:" : "changes:", out);
    for (size_t i = 0; i < r->n_events; i++) {
        fprintf(out, " %s=%s", (const char *)r->events[i].kv.key.data,
                (const char *)r->events[i].kv.value.data);
    }
    fclose(out);
    ck_assert_str_eq(text, expected);
    pawl_free(r);
}

TEST(watch_with_current_keys_reads_them_first_and_after_a_compaction)
{
    struct pawl_watch_options o = {.prefix = true, .current_keys = true};
    struct pawl_watch *none, *some, *late;

    assert_ok(pawl_watch_start(p, pawl_text("k"), &o, &none));
    expect(none, "all:");
    put("k1", "a");
    expect(none, "changes: k1=a");
    put("k1", "b");
    put("k2", "c");
    assert_ok(pawl_watch_start(p, pawl_text("k"), &o, &some));
    expect(some, "all: k1=b k2=c");
    assert_ok(pawl_delete(p, pawl_text("k1"), nullptr, nullptr));
    expect(some, "changes: k1=");
    assert_ok(pawl_compact(p, 5, false, nullptr));
    o.revision = 2;
    assert_ok(pawl_watch_start(p, pawl_text("k"), &o, &late));
    expect(late, "all: k2=c");
    put("k3", "d");
    expect(late, "changes: k3=d");
    pawl_watch_stop(none);
    pawl_watch_stop(some);
    pawl_watch_stop(late);
}

static size_t allocated_bytes(void)
{
    struct mallinfo2 m = mallinfo2();

    return m.uordblks + m.hblkhd;
}

TEST(watch_that_is_not_read_holds_few_large_values)
{
    static char value[VALUE_BYTES + 1];
    struct pawl_watch_options o = {.revision = 1};
    size_t before = allocated_bytes(), n = 0;
    struct pawl_watch *w;

    memset(value, 'v', VALUE_BYTES);
    assert_ok(pawl_watch_start(p, pawl_text("k"), &o, &w));
    for (int i = 0; i < KEYS; i++) {
        put("k", value);
    }
    ck_assert_uint_lt(allocated_bytes(), before + KEYS * VALUE_BYTES / 2);
    while (n < KEYS) {
        struct pawl_watch_result *r = next_of(w);

        ck_assert_int_eq(r->events[0].kv.version, (int64_t)n + 1);
        n += r->n_events;
        pawl_free(r);
    }
    pawl_watch_stop(w);
}

TEST(proclaim_changes_the_value_only_while_the_candidate_leads)
{
    struct pawl_lock_options o = {.ttl_s = 3600};
    struct pawl_hold *h;
    struct pawl_leader_result *leader;

    assert_ok(pawl_election_hold(p, pawl_text("e"), pawl_text("old"), &o, &h));
    assert_ok(pawl_election_proclaim(p, h->lock, pawl_text("new")));
    assert_ok(pawl_election_leader(p, pawl_text("e"), &leader));
    ck_assert_str_eq(leader->kv.value.data, "new");
    ck_assert_int_eq(leader->kv.create_revision, h->lock->token);
    assert_ok(pawl_lease_revoke(p, leader->kv.lease, nullptr));
    ck_assert_int_eq(pawl_election_proclaim(p, h->lock, pawl_text("late")),
                     PAWL_FENCED);
    pawl_free(leader);
    (void)pawl_hold_release(p, h); /* it may not have noticed the loss yet */
}

static struct pawl_hold *hold(const char *name, struct pawl_lock_options o)
{
    struct pawl_hold *h;

    o.ttl_s = o.ttl_s > 0 ? o.ttl_s : 3600;
    assert_ok(pawl_lock_hold(p, pawl_text(name), &o, &h));
    return h;
}

static void await_loss_of(const struct pawl_hold *h)
{
    struct pollfd lost = {.fd = pawl_keepalive_fd(h->keepalive),
                          .events = POLLIN};

    ck_assert_int_eq(poll(&lost, 1, (int)WAIT_TIMEOUT_MS), 1);
}

/* Returns -1 if the lease has ended. */
static int64_t ttl_of(int64_t lease)
{
    struct pawl_lease_info *info;
    int64_t ttl_s;

    assert_ok(pawl_lease_time_to_live(p, lease, false, &info));
    ttl_s = info->ttl_s;
    pawl_free(info);
    return ttl_s;
}

TEST(release_of_a_hold_leaves_neither_key_nor_lease)
{
    struct pawl_lock_options o = {.delay_s = 3600};
    struct pawl_hold *h = hold("l", o);
    int64_t lease = h->lock->lease;

    assert_ok(pawl_put(p, pawl_text("k"), pawl_text(""),
                       &(struct pawl_put_options){.fence = &h->fence},
                       nullptr));
    assert_ok(pawl_hold_release(p, h));
    ck_assert_int_eq(ttl_of(lease), -1);
    o.try_only = true; /* the delay is for failures only */
    assert_ok(pawl_hold_release(p, hold("l", o)));
}

/* The member is gone for longer than the TTL, and is back for the release. */
TEST(lock_with_a_delay_stays_taken_after_its_holder_has_lost_it)
{
    struct pawl_hold *h =
        hold("l", (struct pawl_lock_options){.ttl_s = 1, .delay_s = 3600});
    struct pawl_lock_options try = {.try_only = true};
    struct pawl_hold *none;

    cluster_kill(cluster, 0);
    await_loss_of(h);
    cluster_start(cluster, 0);
    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("l"), &try, &none),
                     PAWL_NOT_ACQUIRED);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_LOST);
    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("l"), &try, &none),
                     PAWL_NOT_ACQUIRED);
}

TEST(lock_delay_does_not_extend_the_time_left_for_the_holder)
{
    struct pawl_hold *h =
        hold("l", (struct pawl_lock_options){.ttl_s = 1000, .delay_s = 1000});

    ck_assert_uint_le(pawl_keepalive_remaining_ms(h->keepalive), 1000000);
    ck_assert_int_gt(ttl_of(h->lock->lease), 1000);
    assert_ok(pawl_hold_release(p, h));
}

TEST(J1_break_ends_one_grant_however_often_it_is_retried)
{
    struct pawl_hold *h = hold("l", (struct pawl_lock_options){});
    struct pawl_put_options same_lease = {.lease = h->lock->lease};
    struct pawl_release_result *r;

    assert_ok(
        pawl_lock_break(p, h->fence.key, h->fence.token, "a\nb", nullptr));
    ck_assert_int_eq(pawl_put(p, pawl_text("k"), pawl_text(""),
                              &(struct pawl_put_options){.fence = &h->fence},
                              nullptr),
                     PAWL_FENCED);
    await_loss_of(h);
    /* The lease is still there, so the same key can hold the lock again. */
    assert_ok(pawl_put(p, h->fence.key, pawl_text(""), &same_lease, nullptr));
    assert_ok(pawl_lock_break(p, h->fence.key, h->fence.token, "again", &r));
    ck_assert(!r->released);
    pawl_free(r);
    ck_assert_int_eq(pawl_hold_release(p, h), PAWL_LOST);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "was broken by 127.0.0.1:"));
    ck_assert_ptr_nonnull(strstr(pawl_error(p), ": a b"));
}

/* A resource that rejected all but the highest token would reject the first. */
TEST(holder_token_is_that_of_the_oldest_holder)
{
    const struct pawl_lock_options o = {.permits = 2, .try_only = true};
    struct pawl_hold *first = hold("l", o), *second = hold("l", o), *third;

    ck_assert_int_eq(second->lock->holder_token, first->lock->token);
    ck_assert_int_eq(pawl_lock_hold(p, pawl_text("l"), &o, &third),
                     PAWL_NOT_ACQUIRED);
    assert_ok(pawl_hold_release(p, second));
    third = hold("l", o); /* so outside, the second one still passes */
    ck_assert_int_eq(third->lock->holder_token, first->lock->token);
    assert_ok(pawl_hold_release(p, first));
    first = hold("l", o);
    ck_assert_int_eq(first->lock->holder_token, third->lock->token);
    assert_ok(pawl_hold_release(p, first));
    assert_ok(pawl_hold_release(p, third));
}

static size_t queue_length(void)
{
    struct pawl_queue_result *r;
    size_t n;

    assert_ok(pawl_lock_inspect(p, pawl_text("l"), 0, &r));
    n = r->n_keys;
    pawl_free(r);
    return n;
}

static bool wait_is_over(struct pawl_waiter *w, int timeout_ms)
{
    struct pollfd ready = {.fd = pawl_waiter_fd(w), .events = POLLIN};

    return poll(&ready, 1, timeout_ms) == 1;
}

TEST(waiters_get_the_lock_in_their_order_unless_they_leave)
{
    const struct pawl_lock_options o = {.ttl_s = 3600, .wait_ms = -1};
    struct pawl_hold *h = hold("l", o), *none;
    struct pawl_leader_result *leader;
    struct pawl_waiter *w[3];
    char value[] = "ann";

    for (size_t i = 0; i < 2; i++) {
        assert_ok(pawl_lock_hold_start(p, pawl_text("l"), &o, &w[i]));
        wait_until(queue_length() == i + 2, short_sleep());
    }
    assert_ok(pawl_election_hold_start(p, pawl_text("l"), pawl_text(value), &o,
                                       &w[2]));
    value[0] = 'x'; /* it was copied */
    wait_until(queue_length() == 4, short_sleep());
    ck_assert(!wait_is_over(w[0], 0));
    ck_assert_int_eq(pawl_waiter_finish(p, w[0], &none), PAWL_TIMEOUT);
    ck_assert_ptr_null(none);
    ck_assert_uint_eq(queue_length(), 3);
    for (size_t i = 1; i < 3; i++) {
        ck_assert(!wait_is_over(w[i], 0));
        assert_ok(pawl_hold_release(p, h));
        ck_assert(wait_is_over(w[i], (int)WAIT_TIMEOUT_MS));
        assert_ok(pawl_waiter_finish(p, w[i], &h));
    }
    assert_ok(pawl_election_leader(p, pawl_text("l"), &leader));
    ck_assert_str_eq(leader->kv.value.data, "ann");
    pawl_free(leader);

    /* A failure makes the descriptor readable, too. */
    assert_ok(pawl_lock_hold_start(
        p, pawl_text("l"), &(struct pawl_lock_options){.try_only = true}, w));
    ck_assert(wait_is_over(w[0], (int)WAIT_TIMEOUT_MS));
    ck_assert_int_eq(pawl_waiter_finish(p, w[0], &none), PAWL_NOT_ACQUIRED);
    ck_assert_ptr_nonnull(strstr(pawl_error(p), "the lock is held by"));
    assert_ok(pawl_hold_release(p, h));
}

#define LOCKS 3000 /* more than one step of a list has */

TEST(lists_have_each_lock_once_up_to_their_limit)
{
    struct pawl_put_options o = {.lease = 1};
    struct pawl_lock_list_result *r;
    char key[32];

    assert_ok(pawl_lease_grant(p, 3600, o.lease, nullptr));
    for (int i = 0; i < LOCKS; i += 100) {
        struct pawl_txn *t = pawl_txn_new();

        for (int k = i; k < i + 100; k++) {
            snprintf(key, sizeof(key), "l%04d/1", k);
            pawl_txn_put(t, pawl_text(key), pawl_text(""), &o);
        }
        assert_ok(pawl_txn_commit(p, t, nullptr, nullptr));
        pawl_txn_free(t);
    }
    assert_ok(pawl_lock_list(p, pawl_text(""), LOCKS, &r));
    ck_assert(r->n_locks == LOCKS && !r->more);
    for (int i = 0; i < LOCKS; i++) {
        snprintf(key, sizeof(key), "l%04d", i);
        ck_assert_str_eq(r->locks[i].name.data, key);
    }
    pawl_free(r);
    assert_ok(pawl_lock_list(p, pawl_text("l001"), 0, &r));
    ck_assert_uint_eq(r->n_locks, 10);
    pawl_free(r);
    assert_ok(pawl_lock_list(p, pawl_text("l001"), 9, &r));
    ck_assert(r->n_locks == 9 && r->more);
    pawl_free(r);
}

int main(void)
{
    return program_run(setup, teardown);
}
