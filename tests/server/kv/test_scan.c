/*
 * test_scan.c - a range read incrementally has the same bytes as one read at
 * once, whatever is written, persisted and deleted between two steps.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "server/kv/scan.h"
#include "tests/requests.h"
#include "tests/suite.h"

/* These keys take several steps. */
#define KEYS 2000
#define ROUNDS 200
#define STEP_WORK 256

static struct kv *kv;
static struct arena arena;
static struct rng random_numbers;

/* What state.db would hold: every change, in order. */
static struct kv_change *rows;
static size_t n_rows, rows_capacity;

static void setup(void)
{
    kv = kv_new();
    arena_init(&arena);
    rng_init(&random_numbers, 7);
}

static void teardown(void)
{
    kv_free(kv);
    arena_release(&arena);
    free(rows);
    rows = nullptr;
    n_rows = rows_capacity = 0;
}

static uint64_t below(uint64_t n)
{
    return rng_below(&random_numbers, n);
}

/* ---- writing ------------------------------------------------------------- */

static struct slice keep(struct slice s)
{
    return (struct slice){arena_copy(&arena, s.data, s.size), s.size};
}

static void end(void)
{
    const struct kv_change *changes;
    size_t n;

    kv_end(kv);
    changes = kv_changes(kv, &n);
    for (size_t i = 0; i < n; i++) {
        if (n_rows == rows_capacity) {
            rows_capacity = 2 * rows_capacity + 64;
            rows = mem_realloc(rows, rows_capacity, sizeof(*rows));
        }
        if (changes[i].deleted) {
            continue; /* its value is not read */
        }
        rows[n_rows] = changes[i];
        rows[n_rows].key = keep(changes[i].key);
        rows[n_rows].value = keep(changes[i].value);
        n_rows++;
    }
}

static ProtobufCBinaryData key_of(uint64_t number)
{
    char *text = arena_printf(&arena, "k/%05u", (unsigned)number);

    return (ProtobufCBinaryData){strlen(text), (uint8_t *)text};
}

static void put(uint64_t number, size_t value_size)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;

    rq.key = key_of(number);
    rq.value.len = value_size;
    rq.value.data = arena_alloc(&arena, value_size + 1);
    for (size_t i = 0; i < value_size; i++) {
        rq.value.data[i] = (uint8_t)('a' + below(26));
    }
    rq.lease = (int64_t)below(3);
    kv_begin(kv);
    ck_assert_int_eq(kv_put(kv, &rq, &arena, &rs), ST_OK);
    end();
}

static void delete_some(uint64_t from, uint64_t n)
{
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__DeleteRangeResponse rs =
        ETCDSERVERPB__DELETE_RANGE_RESPONSE__INIT;

    rq.key = key_of(from);
    rq.range_end = key_of(from + n);
    ck_assert_int_eq(kv_delete_range(kv, &rq, &arena, &rs), ST_OK);
}

static void erase(uint64_t from, uint64_t n)
{
    kv_begin(kv);
    delete_some(from, n);
    end();
}

static void fill(uint64_t n, size_t value_size)
{
    for (uint64_t i = 0; i < n; i++) {
        put(i, value_size);
    }
}

/* Make random changes, as may happen between two steps. */
static void go_on(void)
{
    uint64_t writes = below(30);

    for (uint64_t i = 0; i < writes; i++) {
        if (below(10) == 0) {
            erase(below(KEYS), 1 + below(40));
        } else {
            put(below(KEYS), below(40));
        }
    }
    if (below(3) == 0) {
        kv_persisted(kv, kv_revision(kv) - (int64_t)below(10));
    }
    (void)kv_release(kv, below(50));
}

/* ---- reading ------------------------------------------------------------- */

static struct {
    size_t steps, fetched, bytes_max, work_max;
} seen;

static bool fetch(void *context, int64_t sub, struct arena *memory,
                  Mvccpb__KeyValue *pair)
{
    size_t low = 0, high = n_rows;

    (void)context;
    (void)memory; /* the rows stay */
    seen.fetched++;
    while (high - low > 1) {
        size_t middle = (low + high) / 2;
        const struct kv_change *c = &rows[middle];

        if (c->mod_revision < pair->mod_revision ||
            (c->mod_revision == pair->mod_revision && c->sub <= sub)) {
            low = middle;
        } else {
            high = middle;
        }
    }
    ck_assert_int_eq(rows[low].mod_revision, pair->mod_revision);
    ck_assert_int_eq(rows[low].sub, sub);
    ck_assert(!rows[low].deleted);
    pair->create_revision = rows[low].create_revision;
    pair->version = rows[low].version;
    pair->lease = rows[low].lease;
    pair->value.len = rows[low].value.size;
    pair->value.data = (uint8_t *)(uintptr_t)rows[low].value.data;
    return true;
}

/* between, if not NULL, happens between two steps. */
static struct buffer scan_read(const struct kv_read *read,
                               void (*between)(void))
{
    enum status st;
    struct buffer packed = {};
    struct scan *s = scan_new(kv, read, &st);
    struct batch b;

    ck_assert_int_eq(st, ST_OK);
    memset(&seen, 0, sizeof(seen));
    batch_init(&b);
    while (!scan_is_done(s)) {
        size_t work = scan_step(s, kv, &b, &packed, STEP_WORK);
        size_t bytes = scan_bytes(s) + batch_bytes(&b) + packed.size;

        seen.steps++;
        seen.work_max = work > seen.work_max ? work : seen.work_max;
        seen.bytes_max = bytes > seen.bytes_max ? bytes : seen.bytes_max;
        ck_assert(batch_fetch(&b, fetch, nullptr, &work));
        if (between != nullptr) {
            between();
        }
    }
    batch_release(&b);
    ck_assert(scan_free(s, 1));
    return packed;
}

static struct buffer scan(const Etcdserverpb__RangeRequest *rq,
                          void (*between)(void))
{
    return scan_read(&(struct kv_read){.rq = rq}, between);
}

static struct buffer in_one_go(const Etcdserverpb__RangeRequest *rq)
{
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    struct buffer packed = {};

    ck_assert(kv_range(kv, rq, &arena, &rs, &(size_t){}, SIZE_MAX));
    buffer_reserve(&packed, protobuf_c_message_get_packed_size(&rs.base));
    packed.size = protobuf_c_message_pack(&rs.base, packed.data);
    return packed;
}

static bool is_quick(const Etcdserverpb__RangeRequest *rq)
{
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;

    return kv_range(kv, rq, &arena, &rs, &(size_t){}, KV_INLINE_WORK_MAX);
}

static void check_equal(struct buffer *got, const struct buffer *expected)
{
    ck_assert_uint_eq(got->size, expected->size);
    ck_assert(got->size == 0 ||
              memcmp(got->data, expected->data, got->size) == 0);
    buffer_release(got);
}

static Etcdserverpb__RangeRequest everything(void)
{
    Etcdserverpb__RangeRequest rq = ETCDSERVERPB__RANGE_REQUEST__INIT;

    rq.key = key_of(0);
    rq.range_end = key_of(99999);
    return rq;
}

static int64_t maybe_revision(void)
{
    return below(4) == 0 ? (int64_t)below((uint64_t)kv_revision(kv)) : 0;
}

static Etcdserverpb__RangeRequest random_request(void)
{
    Etcdserverpb__RangeRequest rq = everything();

    if (below(3) == 0) {
        rq.key = key_of(below(KEYS));
        rq.range_end = key_of(below(KEYS));
    }
    if (below(20) == 0) {
        rq.range_end.len = 0;
    }
    if (below(2) == 0) {
        rq.limit = (int64_t)below(below(2) == 0 ? KEYS : 20);
    }
    rq.sort_order = (Etcdserverpb__RangeRequest__SortOrder)below(3);
    rq.sort_target = (Etcdserverpb__RangeRequest__SortTarget)below(5);
    rq.keys_only = below(4) == 0;
    rq.count_only = below(8) == 0;
    rq.min_mod_revision = maybe_revision();
    rq.max_mod_revision = maybe_revision();
    rq.min_create_revision = maybe_revision();
    rq.max_create_revision = maybe_revision();
    return rq;
}

TEST(read_in_steps_returns_the_same_bytes)
{
    size_t large_ones = 0, fetched = 0;

    fill(KEYS, 20);
    for (int i = 0; i < ROUNDS; i++) {
        Etcdserverpb__RangeRequest rq = random_request();
        struct buffer expected = in_one_go(&rq), got;
        int64_t revision = kv_revision(kv);

        got = scan(&rq, go_on);
        check_equal(&got, &expected);
        large_ones += seen.steps > 2;
        rq.revision = revision; /* by now of the past */
        got = scan(&rq, go_on);
        check_equal(&got, &expected);
        fetched += seen.fetched;
        buffer_release(&expected);
    }
    ck_assert_uint_gt(large_ones, ROUNDS / 20);
    ck_assert_uint_gt(fetched, ROUNDS);
}

/* As Kubernetes lists: in pages, all at the revision of the first one. */
TEST(count_at_an_old_revision_visits_only_changed_keys)
{
    Etcdserverpb__RangeRequest rq = everything();
    struct buffer expected, got;

    fill(10 * KEYS, 1);
    rq.limit = 1;
    rq.revision = kv_revision(kv);
    expected = in_one_go(&rq);
    put(10 * KEYS, 1);
    erase(KEYS, 3);
    got = scan(&rq, nullptr);
    check_equal(&got, &expected);
    ck_assert_uint_eq(seen.steps, 1);
    buffer_release(&expected);
}

#define MODEL_KEYS (5 * KEYS)

static bool exists[MODEL_KEYS];

static void change_model(void)
{
    for (uint64_t writes = below(20); writes > 0; writes--) {
        uint64_t key = below(MODEL_KEYS), n = below(below(30) == 0 ? 300 : 9);

        if (below(8) > 0) {
            put(key, 1);
            exists[key] = true;
            continue;
        }
        n = key + n > MODEL_KEYS ? MODEL_KEYS - key : n;
        erase(key, n);
        memset(exists + key, 0, n);
    }
    (void)kv_release(kv, below(40));
}

/* This also holds within a revision, and with writes between the steps. */
TEST(count_at_an_old_revision_is_that_of_the_model)
{
    static struct {
        struct kv_read read;
        Etcdserverpb__RangeRequest rq;
        int64_t count;
    } past[ROUNDS];
    size_t large_ones = 0;

    for (uint64_t i = 0; i < MODEL_KEYS; i++) {
        put(i, 1);
        exists[i] = true;
    }
    for (size_t i = 0; i < ROUNDS; i++) {
        uint64_t from = below(MODEL_KEYS / 2), to = from + below(MODEL_KEYS);
        uint64_t first = below(MODEL_KEYS - 20),
                 second = below(MODEL_KEYS - 20);
        uint32_t sub = 0;

        past[i].rq = everything();
        past[i].rq.key = key_of(from);
        past[i].rq.range_end = key_of(to);
        if (to >= MODEL_KEYS) {
            past[i].rq.range_end = ZERO_BYTE;
        }
        past[i].rq.count_only = below(2) == 0;
        past[i].rq.limit = 1 + (int64_t)below(9);
        for (uint64_t k = first; k < first + 20; k++) {
            sub += exists[k];
            exists[k] = false;
        }
        for (uint64_t k = from; k < to && k < MODEL_KEYS; k++) {
            past[i].count += exists[k];
        }
        past[i].read =
            (struct kv_read){.rq = &past[i].rq,
                             .revision = kv_revision(kv) + (sub > 0),
                             .sub = sub > 0 ? sub : KV_WHOLE_REVISION};
        kv_begin(kv);
        delete_some(first, 20);
        if (below(2) == 0) {
            delete_some(second, 20);
            memset(exists + second, 0, 20);
        }
        end();
        for (size_t k = 0; k < 2; k++) {
            size_t which = k == 0 ? i : below(i + 1);
            struct buffer got = scan_read(&past[which].read, change_model);
            const Etcdserverpb__RangeResponse *rs =
                etcdserverpb__range_response__unpack(&arena.allocator, got.size,
                                                     got.data);

            ck_assert_int_eq(rs->count, past[which].count);
            large_ones += seen.steps > 1;
            buffer_release(&got);
        }
    }
    ck_assert_uint_gt(large_ones, ROUNDS / 10);
}

/* One member has written all to state.db, another nothing, a third half. */
TEST(E06_old_revisions_depend_only_on_applied_entries)
{
    Etcdserverpb__RangeRequest rq = everything();
    struct buffer first[16] = {};
    size_t fetched = 0;

    fill(4, 10);
    fill(2, 10);
    erase(1, 2);
    fill(3, 10);
    for (int64_t persisted = 1; persisted <= kv_revision(kv); persisted++) {
        kv_persisted(kv, persisted);
        (void)kv_release(kv, SIZE_MAX);
        for (rq.revision = 2; rq.revision < kv_revision(kv); rq.revision++) {
            struct buffer got = scan(&rq, nullptr);

            fetched += seen.fetched;
            if (persisted == 1) {
                ck_assert_uint_eq(seen.fetched, 0); /* memory has all */
                first[rq.revision] = got;
            } else {
                check_equal(&got, &first[rq.revision]);
            }
        }
    }
    ck_assert_uint_gt(fetched, 0);
    for (size_t i = 0; i < ARRAY_LENGTH(first); i++) {
        buffer_release(&first[i]);
    }
}

/* A delete that is applied in part has no revision yet. */
TEST(incomplete_revision_is_not_read)
{
    Etcdserverpb__RangeRequest rq = everything();
    struct buffer expected, got;

    fill(100, 20);
    expected = in_one_go(&rq);
    ck_assert(is_quick(&rq));
    kv_begin(kv);
    delete_some(0, 50);
    ck_assert(!is_quick(&rq));
    got = scan(&rq, nullptr);
    check_equal(&got, &expected);
    delete_some(50, 50);
    end();
    buffer_release(&expected);
    expected = in_one_go(&rq);
    got = scan(&rq, nullptr);
    check_equal(&got, &expected);
    buffer_release(&expected);
}

TEST(large_ranges_are_read_in_steps)
{
    Etcdserverpb__RangeRequest rq = everything();

    fill(KEYS, 20);
    ck_assert(!is_quick(&rq));
    rq.limit = 100;
    ck_assert(is_quick(&rq));
    rq.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    ck_assert(!is_quick(&rq)); /* all pairs must be read */
    rq = everything();
    rq.count_only = true;
    ck_assert(is_quick(&rq));
    rq = everything();
    rq.range_end.len = 0;
    ck_assert(is_quick(&rq));
    rq.revision = 5;
    ck_assert(!is_quick(&rq));
    for (uint64_t i = 0; i < 10; i++) {
        put(i, 100000);
    }
    rq = everything();
    rq.limit = 5;
    ck_assert(!is_quick(&rq)); /* few, but large */
}

/* Values of 1000 bytes, two megabytes together. */
TEST(a_sorted_read_with_a_limit_keeps_few_pairs)
{
    Etcdserverpb__RangeRequest rq = everything();
    struct buffer expected, got;

    fill(KEYS, 1000);
    rq.limit = 3;
    rq.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    rq.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    expected = in_one_go(&rq);
    got = scan(&rq, nullptr);
    check_equal(&got, &expected);
    ck_assert_uint_lt(seen.bytes_max, 200000);
    buffer_release(&expected);
}

TEST(each_step_of_a_sort_does_little_work)
{
    Etcdserverpb__RangeRequest rq = everything();
    struct buffer expected, got;

    fill(10 * KEYS, 8);
    rq.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    expected = in_one_go(&rq);
    got = scan(&rq, nullptr);
    check_equal(&got, &expected);
    ck_assert_uint_le(seen.work_max, 2 * STEP_WORK);
    ck_assert_uint_ge(seen.steps, 4 * 10 * KEYS / STEP_WORK);
    buffer_release(&expected);
}

TEST(read_in_steps_returns_the_same_errors)
{
    Etcdserverpb__RangeRequest rq = everything();
    enum status st;

    rq.revision = 2;
    ck_assert_ptr_null(scan_new(kv, &(struct kv_read){.rq = &rq}, &st));
    ck_assert_int_eq(st, ST_FUTURE_REVISION);
    rq.key.len = 0;
    ck_assert_ptr_null(scan_new(kv, &(struct kv_read){.rq = &rq}, &st));
    ck_assert_int_eq(st, ST_EMPTY_KEY);
}

int main(void)
{
    return suite_run(setup, teardown);
}
