/*
 * test_libpawl.c - calls of libpawl whose results only a real server shows.
 */
#include <malloc.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/pawl.h"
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
    struct pawl_options o = {.size = sizeof(o),
                             .endpoints = list,
                             .connect_timeout_ms = (uint32_t)PATIENCE_MS,
                             .call_timeout_ms = (uint32_t)PATIENCE_MS,
                             .in_order = true};

    p = pawl_open(&o, NULL);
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
    struct pawl_get_options o = {.size = sizeof(o), .prefix = true};

    pawl_close(p);
    open_handle();
    return pawl_get_stream(p, pawl_text(""), &o, on_piece, r);
}

START_TEST(stream_has_each_key_once_or_fails)
{
    static char value[VALUE_BYTES];
    struct reader all = {.after_first_piece = READ_ALL};
    struct reader stopped = {.after_first_piece = STOP};
    struct reader broken = {.after_first_piece = RESTART_SERVER};

    for (uint8_t key = 1; key <= KEYS; key++) {
        assert_ok(pawl_put(p, pawl_bytes_of(&key, 1),
                           pawl_bytes_of(value, sizeof(value)), NULL, NULL));
    }
    assert_ok(read_stream(&all));
    ck_assert_uint_gt(all.n_pieces, 1);
    ck_assert_uint_eq(all.n_keys, KEYS);
    ck_assert_int_eq(all.count, KEYS);
    assert_ok(read_stream(&stopped));
    ck_assert_uint_eq(stopped.n_pieces, 1);
    ck_assert_int_eq(read_stream(&broken), PAWL_UNAVAILABLE);
}
END_TEST

/* ---- transactions, watches, elections ------------------------------------ */

START_TEST(nested_transaction_has_its_own_comparisons_and_result)
{
    struct pawl_txn *t = pawl_txn_new(), *nested = pawl_txn_new();
    const struct pawl_txn_result *inner;
    struct pawl_txn_result *r;

    pawl_txn_if(nested, PAWL_KEY_VERSION, pawl_text("a"), PAWL_EQUAL, 1);
    pawl_txn_else(nested);
    pawl_txn_get(nested, pawl_text("a"), NULL);
    pawl_txn_put(t, pawl_text("a"), pawl_text("new"), NULL);
    pawl_txn_nest(t, nested);
    pawl_txn_free(nested);
    assert_ok(pawl_txn_commit(p, t, NULL, &r));
    ck_assert(r->succeeded && r->n_responses == 2);
    inner = r->responses[1].nested;
    ck_assert_ptr_nonnull(inner);
    ck_assert(!inner->succeeded && inner->n_responses == 1);
    ck_assert_str_eq(inner->responses[0].get->kvs[0].value.data, "new");
    pawl_free(r);
    pawl_txn_free(t);
}
END_TEST

/* The first request is made before the watch has a connection. */
START_TEST(requested_progress_has_the_revision_of_the_store)
{
    struct pawl_watch *w;

    assert_ok(pawl_watch_start(p, pawl_text("idle"), NULL, &w));
    for (int64_t revision = 1; revision <= 5; revision++) {
        struct pawl_watch_result *r;

        pawl_watch_request_progress(w);
        assert_ok(pawl_watch_next(w, (int64_t)PATIENCE_MS, &r));
        ck_assert_uint_eq(r->n_events, 0);
        ck_assert_int_eq(r->header.revision, revision);
        pawl_free(r);
        assert_ok(pawl_put(p, pawl_text("other"), pawl_text(""), NULL, NULL));
    }
    pawl_watch_stop(w);
}
END_TEST

static struct pawl_watch_result *next_of(struct pawl_watch *w)
{
    struct pawl_watch_result *r;

    ck_assert_int_eq(pawl_watch_next(w, (int64_t)PATIENCE_MS, &r), PAWL_OK);
    return r;
}

static void put(const char *key, const char *value)
{
    assert_ok(pawl_put(p, pawl_text(key), pawl_text(value), NULL, NULL));
}

/* The server drops the request, as it does for a watch that is behind. */
START_TEST(progress_that_is_requested_too_early_is_reported_later)
{
    struct pawl_watch_options o = {.size = sizeof(o), .revision = 3};
    struct pawl_watch_result *r;
    struct pawl_watch *w;

    assert_ok(pawl_watch_start(p, pawl_text("idle"), &o, &w));
    pawl_watch_request_progress(w);
    ck_assert_int_eq(pawl_watch_next(w, 100, NULL), PAWL_TIMEOUT);
    put("other", "2");
    put("other", "3");
    r = next_of(w);
    ck_assert_uint_eq(r->n_events, 0);
    ck_assert_int_eq(r->header.revision, 3);
    pawl_free(r);
    pawl_watch_stop(w);
}
END_TEST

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

START_TEST(watch_with_current_keys_reads_them_first_and_after_a_compaction)
{
    struct pawl_watch_options o = {
        .size = sizeof(o), .prefix = true, .current_keys = true};
    struct pawl_watch *none, *some, *late;

    assert_ok(pawl_watch_start(p, pawl_text("k"), &o, &none));
    expect(none, "all:");
    put("k1", "a");
    expect(none, "changes: k1=a");
    put("k1", "b");
    put("k2", "c");
    assert_ok(pawl_watch_start(p, pawl_text("k"), &o, &some));
    expect(some, "all: k1=b k2=c");
    assert_ok(pawl_delete(p, pawl_text("k1"), NULL, NULL));
    expect(some, "changes: k1=");
    assert_ok(pawl_compact(p, 5, false, NULL));
    o.revision = 2;
    assert_ok(pawl_watch_start(p, pawl_text("k"), &o, &late));
    expect(late, "all: k2=c");
    put("k3", "d");
    expect(late, "changes: k3=d");
    pawl_watch_stop(none);
    pawl_watch_stop(some);
    pawl_watch_stop(late);
}
END_TEST

static size_t allocated_bytes(void)
{
    struct mallinfo2 m = mallinfo2();

    return m.uordblks + m.hblkhd;
}

START_TEST(watch_that_is_not_read_holds_few_large_values)
{
    static char value[VALUE_BYTES + 1];
    struct pawl_watch_options o = {.size = sizeof(o), .revision = 1};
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
END_TEST

START_TEST(proclaim_changes_the_value_only_while_the_candidate_leads)
{
    struct pawl_lock_options o = {.size = sizeof(o), .ttl_s = 600};
    struct pawl_lock_result *won;
    struct pawl_leader_result *leader;

    assert_ok(
        pawl_election_campaign(p, pawl_text("e"), pawl_text("old"), &o, &won));
    assert_ok(pawl_election_proclaim(p, won, pawl_text("new")));
    assert_ok(pawl_election_leader(p, pawl_text("e"), &leader));
    ck_assert_str_eq(leader->kv.value.data, "new");
    ck_assert_int_eq(leader->kv.create_revision, won->token);
    assert_ok(pawl_lease_revoke(p, leader->kv.lease, NULL));
    ck_assert_int_eq(pawl_election_proclaim(p, won, pawl_text("late")),
                     PAWL_FENCED);
    pawl_free(leader);
    pawl_free(won);
}
END_TEST

static void await_loss(struct pawl_keepalive *k)
{
    struct pollfd lost = {.fd = pawl_keepalive_fd(k), .events = POLLIN};

    ck_assert_int_eq(poll(&lost, 1, (int)PATIENCE_MS), 1);
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_LOST);
    pawl_keepalive_stop(k);
}

/* The revision after the token is compacted, as after a long wait. */
START_TEST(keepalive_of_a_lock_is_lost_with_its_key)
{
    struct pawl_lock_options o = {.size = sizeof(o), .ttl_s = 3600};
    struct pawl_lock_result *first, *again;
    struct pawl_keepalive *k;

    assert_ok(pawl_lock_acquire(p, pawl_text("l"), &o, &first));
    assert_ok(pawl_lock_release(p, first->key, first->token, NULL));
    o.lease = first->lease; /* so it is the same key */
    o.ttl_s = 0;
    assert_ok(pawl_lock_acquire(p, pawl_text("l"), &o, &again));
    again->ttl_s = first->ttl_s;
    put("other", "1");
    put("other", "2");
    assert_ok(pawl_compact(p, again->token + 2, false, NULL));
    k = pawl_keepalive_start_lock(p, again);
    await_loss(pawl_keepalive_start_lock(p, first));
    ck_assert_int_eq(pawl_keepalive_status(k), PAWL_OK);
    assert_ok(pawl_lock_release(p, again->key, again->token, NULL));
    await_loss(k);
    await_loss(pawl_keepalive_start_lock(p, again));
    pawl_free(first);
    pawl_free(again);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("libpawl");
    TCase *tc = tcase_create("libpawl");

    tcase_add_checked_fixture(tc, setup, teardown);
    tcase_add_test(tc, stream_has_each_key_once_or_fails);
    tcase_add_test(tc, nested_transaction_has_its_own_comparisons_and_result);
    tcase_add_test(tc, requested_progress_has_the_revision_of_the_store);
    tcase_add_test(tc, progress_that_is_requested_too_early_is_reported_later);
    tcase_add_test(
        tc, watch_with_current_keys_reads_them_first_and_after_a_compaction);
    tcase_add_test(tc, watch_that_is_not_read_holds_few_large_values);
    tcase_add_test(tc,
                   proclaim_changes_the_value_only_while_the_candidate_leads);
    tcase_add_test(tc, keepalive_of_a_lock_is_lost_with_its_key);
    suite_add_tcase(s, tc);
    return program_run(s);
}
