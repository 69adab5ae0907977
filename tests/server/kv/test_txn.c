/*
 * test_txn.c - transactions, as the log applies them: a request is written with
 * when(), then() and otherwise(), its response is compared as a text.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/kv/txn.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define TEXT_BYTES 4096

typedef Etcdserverpb__RequestOp op;
typedef Etcdserverpb__Compare compare;
typedef Etcdserverpb__TxnRequest txn;

static struct state_machine m;

static void setup(void)
{
    state_machine_init(&m, nullptr, nullptr);
}

static void teardown(void)
{
    state_machine_release(&m);
}

/* ---- requests ------------------------------------------------------------ */

/* "" stands for a missing key, and "~" for the range_end that means "no end".
 */
static ProtobufCBinaryData bytes(const char *text)
{
    static uint8_t no_end[1] = {};

    if (text != nullptr && strcmp(text, "~") == 0) {
        return (ProtobufCBinaryData){1, no_end};
    }
    return (ProtobufCBinaryData){text != nullptr ? strlen(text) : 0,
                                 (uint8_t *)(uintptr_t)text};
}

static op *new_op(int request_case)
{
    op *o = arena_alloc(&m.arena, sizeof(*o));

    etcdserverpb__request_op__init(o);
    o->request_case = (Etcdserverpb__RequestOp__RequestCase)request_case;
    return o;
}

static op *get_range(const char *key, const char *end, int64_t revision)
{
    op *o = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE);
    Etcdserverpb__RangeRequest *rq = arena_alloc(&m.arena, sizeof(*rq));

    etcdserverpb__range_request__init(rq);
    rq->key = bytes(key);
    rq->range_end = bytes(end);
    rq->revision = revision;
    o->request_range = rq;
    return o;
}

static op *get(const char *key)
{
    return get_range(key, nullptr, 0);
}

static op *put(const char *key, const char *value)
{
    op *o = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT);
    Etcdserverpb__PutRequest *rq = arena_alloc(&m.arena, sizeof(*rq));

    etcdserverpb__put_request__init(rq);
    rq->key = bytes(key);
    rq->value = bytes(value);
    rq->prev_kv = true;
    o->request_put = rq;
    return o;
}

static op *put_on_lease(const char *key, int64_t lease)
{
    op *o = put(key, "");

    o->request_put->lease = lease;
    return o;
}

static op *put_again(const char *key)
{
    op *o = put(key, "");

    o->request_put->ignore_value = true;
    return o;
}

static op *del(const char *key, const char *end)
{
    op *o = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE);
    Etcdserverpb__DeleteRangeRequest *rq = arena_alloc(&m.arena, sizeof(*rq));

    etcdserverpb__delete_range_request__init(rq);
    rq->key = bytes(key);
    rq->range_end = bytes(end);
    rq->prev_kv = true;
    o->request_delete_range = rq;
    return o;
}

static op *nested(txn *t)
{
    op *o = new_op(ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN);

    o->request_txn = t;
    return o;
}

static compare *number(int target, const char *key, int result, int64_t n)
{
    compare *c = arena_alloc(&m.arena, sizeof(*c));

    etcdserverpb__compare__init(c);
    c->key = bytes(key);
    c->target = (Etcdserverpb__Compare__CompareTarget)target;
    c->result = (Etcdserverpb__Compare__CompareResult)result;
    switch (target) {
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION:
        c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
        c->version = n;
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE:
        c->target_union_case =
            ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
        c->create_revision = n;
        break;
    case ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD:
        c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        c->mod_revision = n;
        break;
    default:
        c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_LEASE;
        c->lease = n;
        break;
    }
    return c;
}

enum { VERSION, CREATE, MOD, VALUE, LEASE }; /* CompareTarget */
enum { EQUAL, GREATER, LESS, NOT_EQUAL };    /* CompareResult */

static compare *value(const char *key, int result, const char *text)
{
    compare *c = number(LEASE, key, result, 0);

    c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
    c->value = bytes(text);
    return c;
}

static compare *in_range(compare *c, const char *end)
{
    c->range_end = bytes(end);
    return c;
}

static txn *new_txn(compare *const *compares, op *const *success,
                    op *const *failure)
{
    txn *t = arena_alloc(&m.arena, sizeof(*t));

    etcdserverpb__txn_request__init(t);
    while (compares[t->n_compare] != nullptr) {
        t->n_compare++;
    }
    while (success[t->n_success] != nullptr) {
        t->n_success++;
    }
    while (failure[t->n_failure] != nullptr) {
        t->n_failure++;
    }
    t->compare =
        arena_copy(&m.arena, compares, t->n_compare * sizeof(t->compare[0]));
    t->success =
        arena_copy(&m.arena, success, t->n_success * sizeof(t->success[0]));
    t->failure =
        arena_copy(&m.arena, failure, t->n_failure * sizeof(t->failure[0]));
    return t;
}

#define WHEN(...) ((compare *const[]){__VA_ARGS__ __VA_OPT__(, ) nullptr})
#define DO(...) ((op *const[]){__VA_ARGS__ __VA_OPT__(, ) nullptr})

/* ---- responses ----------------------------------------------------------- */

static void print(char *text, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void print(char *text, const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;

    va_start(args, format);
    vsnprintf(text + used, TEXT_BYTES - used, format, args);
    va_end(args);
}

static void print_pairs(char *text, Mvccpb__KeyValue *const *pairs, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        print(text, " %.*s=%.*s", (int)pairs[i]->key.len, pairs[i]->key.data,
              (int)pairs[i]->value.len, pairs[i]->value.data);
    }
}

/* " get@3 a=1; put@4; " and so on: the revision is the header's. */
static void print_response(char *text, const Etcdserverpb__TxnResponse *rs)
{
    print(text, "%s", rs->succeeded ? "yes" : "no");
    for (size_t i = 0; i < rs->n_responses; i++) {
        const Etcdserverpb__ResponseOp *r = rs->responses[i];

        print(text, "; ");
        switch (r->response_case) {
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE:
            print(text, "get@%d", (int)r->response_range->header->revision);
            print_pairs(text, r->response_range->kvs, r->response_range->n_kvs);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT:
            print(text, "put@%d", (int)r->response_put->header->revision);
            print_pairs(text, &r->response_put->prev_kv,
                        r->response_put->prev_kv != nullptr);
            break;
        case ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE:
            print(text, "del@%d",
                  (int)r->response_delete_range->header->revision);
            print_pairs(text, r->response_delete_range->prev_kvs,
                        r->response_delete_range->n_prev_kvs);
            break;
        default:
            ck_assert_int_eq(r->response_txn->header->revision, 0);
            print(text, "[");
            print_response(text, r->response_txn);
            print(text, "]");
            break;
        }
    }
}

static enum status apply(txn *t)
{
    return state_machine_command(&m, COMMAND(TXN, txn, t));
}

/*
 * Compare the response as text, which ends with the revision of the outer
 * header.
 */
static void check_response(txn *t, const char *wanted)
{
    char text[TEXT_BYTES] = "";
    int64_t before = state_machine_revision(&m);

    ck_assert_int_eq(apply(t), ST_OK);
    ck_assert_int_le(state_machine_revision(&m), before + 1); /* TXN8 */
    print_response(text, &m.out.txn.response);
    print(text, " @%d", (int)m.out.revision);
    ck_assert_str_eq(text, wanted);
}

/* The transaction must be rejected, and change nothing. */
static void check_rejected(txn *t, enum status wanted)
{
    int64_t before = state_machine_revision(&m);

    ck_assert_int_eq(apply(t), wanted);
    ck_assert_int_eq(state_machine_revision(&m), before);
}

static enum status check(const txn *t)
{
    struct txn_limit_error excess;

    return txn_check(t, TXN_OPS_MAX, &excess);
}

/* True if the comparisons succeed. */
static bool hold(compare *const *compares)
{
    ck_assert_int_eq(apply(new_txn(compares, DO(), DO())), ST_OK);
    return m.out.txn.response.succeeded;
}

/* ---- checks before a proposal -------------------------------------------- */

static txn *wide(size_t n)
{
    op *ops[TXN_OPS_MAX + 2] = {nullptr};

    for (size_t i = 0; i < n; i++) {
        ops[i] = get("a");
    }
    return new_txn(WHEN(), DO(), ops);
}

TEST(TXN1_width_and_depth_share_one_limit)
{
    struct txn_limit_error excess;
    txn *t = wide(TXN_OPS_MAX);

    ck_assert_int_eq(check(t), ST_OK);
    ck_assert_int_eq(txn_check(wide(TXN_OPS_MAX + 1), TXN_OPS_MAX, &excess),
                     ST_TOO_MANY_OPS);
    ck_assert_uint_eq(excess.found, TXN_OPS_MAX + 1);
    ck_assert_uint_eq(excess.allowed, TXN_OPS_MAX);
    t = new_txn(WHEN(), DO(nested(wide(TXN_OPS_MAX - 1))), DO());
    ck_assert_int_eq(check(t), ST_OK);
    t = new_txn(WHEN(), DO(nested(wide(TXN_OPS_MAX))), DO());
    ck_assert_int_eq(check(t), ST_TOO_MANY_OPS);
}

/* etcd has no such limit. */
TEST(J5_TXN1_operations_of_all_levels_are_limited)
{
    op *ops[64] = {nullptr};

    for (int i = 0; i < 62; i++) {
        ops[i] = nested(wide(60));
    }
    ck_assert_int_eq(check(new_txn(WHEN(), ops, DO())), ST_OK);
    ck_assert_int_eq(check(new_txn(WHEN(), ops, ops)), ST_TOO_MANY_OPS);
}

TEST(TXN2_both_lists_are_checked)
{
    op *flags = put("a", "1");

    flags->request_put->ignore_value = true;
    ck_assert_int_eq(check(new_txn(WHEN(), DO(), DO(get(""), get("a")))),
                     ST_EMPTY_KEY);
    ck_assert_int_eq(check(new_txn(WHEN(), DO(put("", "1")), DO())),
                     ST_EMPTY_KEY);
    ck_assert_int_eq(check(new_txn(WHEN(), DO(flags, flags), DO())),
                     ST_VALUE_PROVIDED);
    ck_assert_int_eq(
        check(new_txn(WHEN(number(MOD, "", EQUAL, 0)), DO(), DO())),
        ST_EMPTY_KEY);
    ck_assert_int_eq(check(new_txn(WHEN(), DO(new_op(0)), DO())),
                     ST_KEY_NOT_FOUND);
    check_rejected(new_txn(WHEN(), DO(put("a", "1"), new_op(0)), DO()),
                   ST_KEY_NOT_FOUND);
    check_rejected(new_txn(WHEN(), DO(del("", nullptr)), DO()), ST_EMPTY_KEY);
}

TEST(TXN3_a_key_is_written_once_in_a_list)
{
    static const struct {
        const char *first, *key, *end;
        enum status status;
        const char *why;
    } rows[] = {
        {"a", "a", nullptr, ST_DUPLICATE_KEY, "the same key"},
        {"b", "a", "c", ST_DUPLICATE_KEY, "inside the range"},
        {"c", "a", "c", ST_OK, "the range ends before it"},
        {"b", "a", "~", ST_OK, "as etcd: a range without an end"},
    };
    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        op *one = put(rows[i].first, "1"), *two = del(rows[i].key, rows[i].end);

        ck_assert_msg(check(new_txn(WHEN(), DO(one, two), DO())) ==
                          rows[i].status,
                      "%s", rows[i].why);
        ck_assert_int_eq(check(new_txn(WHEN(), DO(two, one), DO())),
                         rows[i].status);
        ck_assert_int_eq(check(new_txn(WHEN(), DO(one), DO(two))), ST_OK);
        ck_assert_int_eq(check(new_txn(WHEN(), DO(two), DO(one))), ST_OK);
    }
    ck_assert_int_eq(
        check(new_txn(WHEN(), DO(),
                      DO(put("a", "1"), put("a", "1"), put("b", "1")))),
        ST_DUPLICATE_KEY);
    ck_assert_int_eq(
        check(new_txn(WHEN(), DO(del("a", "c"), del("b", "d")), DO())), ST_OK);
}

static op *in(op *first, op *second)
{
    return nested(new_txn(WHEN(), first != nullptr ? DO(first) : DO(),
                          second != nullptr ? DO(second) : DO()));
}

TEST(TXN4_nested_writes_collide_with_writes_of_the_parent_and_earlier_writes,
     .runs = 2)
{
    op *a = put("a", "1"), *d = del("a", _i == 0 ? nullptr : "c");
    op *bad = nested(new_txn(WHEN(), DO(d, a), DO()));
    const struct {
        op *first, *second;
        enum status status;
    } rows[] = {
        {a, in(a, nullptr), ST_DUPLICATE_KEY},
        {d, in(nullptr, a), ST_DUPLICATE_KEY},
        {in(a, nullptr), d, ST_DUPLICATE_KEY},
        {in(d, nullptr), a, ST_DUPLICATE_KEY},
        {in(d, get("a")), a, ST_DUPLICATE_KEY},
        {a, in(nullptr, d), ST_DUPLICATE_KEY},
        {in(a, a), get("a"), ST_OK},
        {in(a, d), get("a"), ST_OK},
        {in(d, a), get("a"), ST_OK},
        {in(d, in(d, a)), get("a"), ST_OK},
        {d, in(d, a), ST_DUPLICATE_KEY},
        {in(d, in(d, nullptr)), a, ST_DUPLICATE_KEY},
        {in(del("x", "y"), bad), in(nullptr, nullptr), ST_DUPLICATE_KEY},
        {in(a, nullptr), in(nullptr, a), ST_DUPLICATE_KEY},
        {in(d, nullptr), in(a, nullptr), ST_DUPLICATE_KEY},
        {in(a, nullptr), in(d, nullptr), ST_OK}, /* depends on the order */
        {in(in(a, a), a), get("a"), ST_OK},
        {in(in(a, a), nullptr), in(nullptr, in(nullptr, a)), ST_DUPLICATE_KEY},
    };

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        txn *t = new_txn(WHEN(), DO(rows[i].first, rows[i].second), DO());

        ck_assert_msg(check(t) == rows[i].status, "row %zu", i);
    }
}

/* A comparison of each put with each range would exceed the time limit. */
TEST(TXN3_one_conflict_is_found_among_many_puts_and_deleted_ranges)
{
    enum { N = 200000 };
    op **ops = arena_alloc(&m.arena, (2 * N + 1) * sizeof(*ops));
    struct txn_limit_error excess;
    txn *t;

    for (int i = 0; i < N; i++) {
        ops[i] = del(arena_printf(&m.arena, "%06d/a", i),
                     arena_printf(&m.arena, "%06d/c", i));
        ops[N + i] = put(arena_printf(&m.arena, "%06d/c", i), "");
    }
    t = new_txn(WHEN(), ops, DO());
    ck_assert_int_eq(txn_check(t, 2 * N, &excess), ST_OK);
    t->success[N + 77777] = put("123456/b", "");
    ck_assert_int_eq(txn_check(t, 2 * N, &excess), ST_DUPLICATE_KEY);
}

/* ---- comparisons --------------------------------------------------------- */

TEST(TXN5_all_comparisons_choose_the_list)
{
    txn *t = new_txn(
        WHEN(number(VERSION, "a", EQUAL, 0), number(VERSION, "b", EQUAL, 0)),
        DO(put("a", "1"), get("a")), DO(get("b"), get("a")));

    check_response(t, "yes; put@2; get@2 a=1 @2");
    check_response(t, "no; get@2; get@2 a=1 @2");
    check_response(new_txn(WHEN(), DO(get("a")), DO()), "yes; get@2 a=1 @2");
}

TEST(TXN6_nested_comparisons_see_the_state_before_the_transaction)
{
    txn *is_there =
        new_txn(WHEN(number(VERSION, "a", GREATER, 0)), DO(get("a")), DO());

    check_response(new_txn(WHEN(), DO(put("a", "1"), nested(is_there)), DO()),
                   "yes; put@2; [no] @2");
    check_response(
        new_txn(WHEN(), DO(del("a", nullptr), nested(is_there)), DO()),
        "yes; del@3 a=1; [yes; get@3] @3");
}

TEST(TXN7_operation_sees_the_effects_of_earlier_operations)
{
    state_machine_put(&m, "a", "0", 0);
    check_response(new_txn(WHEN(),
                           DO(get_range("a", "z", 0), put("b", "1"),
                              get_range("a", "z", 0), put("a", "2"),
                              get_range("a", "z", 0), get_range("a", "z", 2),
                              del("c", nullptr), del("a", "b"), get("a")),
                           DO()),
                   "yes; get@2 a=0; put@3; get@3 a=0 b=1; put@3 a=0; "
                   "get@3 a=2 b=1; get@3; del@3; del@3 a=2; get@3 @3");
    ck_assert_ptr_nonnull(m.out.txn.deferred); /* of revision 2 */
    ck_assert_ptr_null(m.out.txn.deferred->next);
}

TEST(response_is_valid_after_the_store_has_freed_the_replaced_values)
{
    char text[TEXT_BYTES] = "";

    state_machine_put(&m, "a", "1", 0);
    state_machine_put(&m, "b", "2", 0);
    kv_persisted(state_machine_kv(&m), 3);
    (void)apply(
        new_txn(WHEN(), DO(get("a"), put("a", ""), del("b", nullptr)), DO()));
    (void)kv_release(state_machine_kv(&m), SIZE_MAX);
    print_response(text, &m.out.txn.response);
    ck_assert_str_eq(text, "yes; get@3 a=1; put@4 a=1; del@4 b=2");
}

TEST(TXN9_an_absent_key_has_zeros_and_no_value)
{
    ck_assert(
        hold(WHEN(number(VERSION, "a", EQUAL, 0), number(CREATE, "a", EQUAL, 0),
                  number(MOD, "a", LESS, 1), number(LEASE, "a", EQUAL, 0))));
    ck_assert(!hold(WHEN(value("a", EQUAL, ""))));
    ck_assert(!hold(WHEN(value("a", NOT_EQUAL, "x"))));
    ck_assert(!hold(WHEN(value("a", LESS, "x"))));
    state_machine_put(&m, "a", "", 0);
    ck_assert(hold(WHEN(value("a", EQUAL, ""))));
    state_machine_delete(&m, "a", nullptr);
    ck_assert(!hold(WHEN(value("a", EQUAL, ""))));
    ck_assert(hold(WHEN(number(MOD, "a", EQUAL, 0))));
}

TEST(TXN10_a_comparison_of_a_range_holds_for_each_key)
{
    state_machine_put(&m, "a", "1", 0);
    state_machine_put(&m, "b", "2", 0);
    ck_assert(hold(WHEN(in_range(value("a", LESS, "3"), "c"))));
    ck_assert(!hold(WHEN(in_range(value("a", LESS, "2"), "c"))));
    ck_assert(hold(WHEN(in_range(value("a", LESS, "2"), "b"))));
    ck_assert(!hold(WHEN(in_range(value("a", LESS, "2"), "~"))));
    ck_assert(hold(WHEN(in_range(number(MOD, "c", EQUAL, 0), "d"))));
    ck_assert(!hold(WHEN(in_range(value("c", EQUAL, ""), "d"))));
}

TEST(TXN10_comparison_with_the_last_change_of_many_keys)
{
    int64_t last, deleted;
    char key[8];

    m.work_max = 1;
    for (int i = 0; i < 1000; i++) {
        snprintf(key, sizeof(key), "k%03d", i);
        state_machine_put(&m, key, "", 0);
    }
    state_machine_put(&m, "k500", "", 0);
    last = state_machine_revision(&m);
    ck_assert(hold(WHEN(in_range(number(MOD, "k", LESS, last + 1), "l"))));
    ck_assert(!hold(WHEN(in_range(number(MOD, "k", LESS, last), "l"))));
    ck_assert(hold(WHEN(in_range(number(MOD, "k501", LESS, last), "l"))));
    ck_assert(hold(WHEN(in_range(number(VERSION, "k", GREATER, 0), "l"))));
    ck_assert(!hold(WHEN(in_range(number(CREATE, "k", EQUAL, 0), "l"))));
    state_machine_delete(&m, "k4", "k6");
    deleted = state_machine_revision(&m);
    ck_assert(hold(WHEN(in_range(number(MOD, "k", LESS, last), "l"))));
    state_machine_put(&m, "k700", "", 0);
    ck_assert(!hold(WHEN(in_range(number(MOD, "k", LESS, deleted), "l"))));
    ck_assert(hold(WHEN(in_range(number(MOD, "k", LESS, deleted), "k7"))));
    ck_assert(hold(WHEN(in_range(number(MOD, "k4", EQUAL, 0), "k6"))));
    state_machine_put(&m, "a", "", 0);
    last = state_machine_revision(&m);
    for (int i = 0; i < 100; i++) { /* the other keys are older */
        state_machine_put(&m, arena_printf(&m.arena, "k%03d", i), "", 0);
        ck_assert(!hold(WHEN(in_range(number(MOD, "k", GREATER, last), "l"))));
    }
}

TEST(comparison_that_visits_too_many_keys_is_rejected)
{
    txn *unequal = new_txn(WHEN(in_range(value("k", NOT_EQUAL, "x"), "l")),
                           DO(put("a", "1")), DO());
    txn *written_once = new_txn(
        WHEN(in_range(number(VERSION, "k", EQUAL, 1), "l")), DO(), DO());
    txn *unchanged = new_txn(
        WHEN(in_range(number(MOD, "k", LESS, 1000000), "l")), DO(), DO());
    char key[8];

    for (int i = 0; i < TXN_COMPARED_KEYS_MAX; i++) {
        snprintf(key, sizeof(key), "k%05d", i);
        state_machine_put(&m, key, "", 0);
    }
    check_rejected(unequal, ST_COMPARE_TOO_LARGE);
    ck_assert_int_eq(apply(unchanged), ST_OK);
    ck_assert_uint_eq(m.out.txn.n_compared, 1 + TXN_COMPARED_KEYS_MAX / 64);
    check_rejected(written_once, ST_COMPARE_TOO_LARGE);
    state_machine_put(&m, "k00001", "x", 0); /* found soon */
    ck_assert_int_eq(apply(written_once), ST_OK);
    /* A comparison of values counts its whole range. */
    check_rejected(unequal, ST_COMPARE_TOO_LARGE);
}

TEST(cost_counts_compared_and_deleted_keys_and_copied_values)
{
    const struct kv *kv = state_machine_kv(&m);
    txn *copy = new_txn(WHEN(), DO(), DO(put_again("k1")));

    state_machine_put(&m, "k1", "12345", 0);
    state_machine_put(&m, "k2", "", 0);
    ck_assert_uint_eq(
        txn_cost(kv, new_txn(WHEN(in_range(number(CREATE, "k", EQUAL, 0), "l")),
                             DO(put("k1", "x"), del("k2", nullptr)), DO())),
        0);
    ck_assert_uint_eq(
        txn_cost(kv, new_txn(WHEN(in_range(value("k", EQUAL, "abc"), "l")),
                             DO(del("k", "l")), DO(nested(copy)))),
        TXN_VALUE_BYTES_MAX + 2 * TXN_DELETED_KEY_BYTES + 5);
}

TEST(TXN11_comparison_has_the_stored_value_as_its_left_operand)
{
    compare *c;

    state_machine_grant(&m, 7, 100);
    state_machine_put(&m, "a", "m", 7);
    ck_assert(
        hold(WHEN(number(MOD, "a", GREATER, 1), number(MOD, "a", LESS, 3),
                  number(MOD, "a", NOT_EQUAL, 3), number(LEASE, "a", EQUAL, 7),
                  value("a", GREATER, "l\xff"), value("a", LESS, "mm"))));
    c = number(VERSION, "a", EQUAL, 1);
    c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    ck_assert(!hold(WHEN(c))); /* the operand is another target's: 0 */
    c->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    ck_assert(hold(WHEN(c)));
    ck_assert(hold(WHEN(number(MOD, "a", 9, 0)))); /* no such operator */
    c = number(VERSION, "a", EQUAL, 5);
    c->target = (Etcdserverpb__Compare__CompareTarget)9;
    ck_assert(hold(WHEN(c)));
}

/* The operand may be that of another target, and then counts as 0. */
TEST(TXN10_comparison_of_a_range_is_the_conjunction_over_its_keys)
{
    static const char *const keys[] = {"a", "b", "c"};

    state_machine_grant(&m, 3, 100);
    state_machine_put(&m, "a", "", 0);
    state_machine_put(&m, "b", "", 0);
    state_machine_put(&m, "c", "1", 3);
    state_machine_put(&m, "a", "", 0);
    for (int i = 0; i < 2 * 5 * 5 * 4 * 7; i++) {
        int first = i % 2, operand = i / 2 % 5, target = i / 10 % 5,
            result = i / 50 % 4;
        compare *c = number(operand, nullptr, result, i / 200);
        bool holds_for_all = true;

        c->target = (Etcdserverpb__Compare__CompareTarget)target;
        for (size_t k = (size_t)first; k < ARRAY_LENGTH(keys); k++) {
            c->key = bytes(keys[k]);
            holds_for_all = holds_for_all && hold(WHEN(c));
        }
        c->key = bytes(keys[first]);
        ck_assert_msg(hold(WHEN(in_range(c, "d"))) == holds_for_all, "case %d",
                      i);
    }
}

/* ---- reasons to reject --------------------------------------------------- */

TEST(TXN12_future_revision_fails_the_whole_transaction)
{
    state_machine_put(&m, "a", "1", 0);
    check_rejected(
        new_txn(WHEN(), DO(put("a", "2"), get_range("a", nullptr, 3)), DO()),
        ST_FUTURE_REVISION);
    check_rejected(
        new_txn(WHEN(),
                DO(put("a", "2"), in(get_range("a", nullptr, 3), nullptr)),
                DO()),
        ST_FUTURE_REVISION);
    check_response(
        new_txn(WHEN(), DO(put("a", "2")), DO(get_range("a", nullptr, 3))),
        "yes; put@3 a=1 @3");
}

TEST(TXN12_compacted_revision_fails_the_whole_transaction)
{
    struct kv *kv = applier_kv(m.applier);

    for (int i = 0; i < 3; i++) {
        state_machine_put(&m, "a", "1", 0);
    }
    ck_assert_int_eq(kv_compact(kv, 3), ST_OK);
    check_rejected(
        new_txn(WHEN(), DO(put("a", "2"), get_range("a", nullptr, 2)), DO()),
        ST_COMPACTED);
    check_rejected(
        new_txn(WHEN(), DO(put("a", "2"), get_range("a", nullptr, -1)), DO()),
        ST_COMPACTED);
    ck_assert_int_eq(
        apply(new_txn(WHEN(), DO(get_range("a", nullptr, 3), get("a")), DO())),
        ST_OK);
}

TEST(TXN13_the_chosen_puts_are_checked_before_anything_changes)
{
    state_machine_put(&m, "a", "1", 0);
    check_rejected(
        new_txn(WHEN(), DO(put("b", "2"), put_on_lease("c", 7)), DO()),
        ST_LEASE_NOT_FOUND);
    check_rejected(new_txn(WHEN(), DO(put("b", "2"), put_again("c")), DO()),
                   ST_KEY_NOT_FOUND);
    check_response(
        new_txn(WHEN(), DO(put_again("a")), DO(put_on_lease("c", 7))),
        "yes; put@3 a=1 @3");
}

/* etcd accepts such a transaction, and then its process ends. */
TEST(TXN13_a_put_that_keeps_a_deleted_value_is_empty)
{
    state_machine_put(&m, "a", "1", 0);
    check_response(
        new_txn(WHEN(), DO(del("a", "~"), put_again("a"), get("a")), DO()),
        "yes; del@3 a=1; put@3; get@3 a= @3");
}

TEST(TXN13_a_put_that_keeps_the_lease_needs_a_key)
{
    op *keep = put("a", "2");

    keep->request_put->ignore_lease = true;
    check_rejected(new_txn(WHEN(), DO(keep), DO()), ST_KEY_NOT_FOUND);
    state_machine_put(&m, "a", "1", 0);
    check_response(new_txn(WHEN(), DO(del("a", "~"), keep), DO()),
                   "yes; del@3 a=1; put@3 @3");
}

TEST(TXN14_transaction_is_read_only_if_it_has_only_ranges)
{
    txn *empty = new_txn(WHEN(), DO(), DO());

    ck_assert(txn_is_read_only(empty));
    ck_assert(txn_is_read_only(new_txn(WHEN(), DO(get("a")), DO(get("b")))));
    ck_assert(!txn_is_read_only(
        new_txn(WHEN(), DO(get("a")), DO(del("b", nullptr)))));
    ck_assert(!txn_is_read_only(new_txn(WHEN(), DO(nested(empty)), DO())));
    check_response(new_txn(WHEN(), DO(nested(empty)), DO()), "yes; [yes] @1");
    ck_assert(!txn_has_put(new_txn(WHEN(), DO(del("b", nullptr)), DO())));
    ck_assert(
        txn_has_put(new_txn(WHEN(), DO(), DO(in(nullptr, put("a", ""))))));
}

TEST(TXN15_transaction_is_serializable_if_all_its_ranges_are)
{
    op *local = get("a");

    local->request_range->serializable = true;
    ck_assert(txn_is_serializable(new_txn(WHEN(), DO(local), DO(local))));
    ck_assert(!txn_is_serializable(new_txn(WHEN(), DO(local), DO(get("a")))));
    ck_assert(!txn_is_serializable(new_txn(WHEN(), DO(), DO())));
}

TEST(TXN16_empty_transaction_succeeds)
{
    check_response(new_txn(WHEN(), DO(), DO()), "yes @1");
}

/* ---- leases and locks ---------------------------------------------------- */

/* The key of etcd's mutex is put on its lease and read back in one step; and a
 * later operation may take it away again. */
TEST(LCK2_lock_state_is_updated_by_each_operation_of_a_transaction)
{
    struct lock_state lock;
    op *lock_key = put_on_lease("l/7", 7);
    txn *t = new_txn(WHEN(number(CREATE, "l/7", EQUAL, 0)),
                     DO(lock_key, get_range("l/", "l0", 0)), DO(get("l/7")));

    m.work_max = 1;
    state_machine_grant(&m, 7, 100);
    check_response(t, "yes; put@2; get@2 l/7= @2");
    lock_inspect(applier_locks(m.applier), slice_of_text("l"), &lock);
    ck_assert(lock.held);
    ck_assert_int_eq(lock.token, 2);
    check_response(t, "no; get@2 l/7= @2");
    state_machine_delete(&m, "l/7", nullptr);
    t = new_txn(WHEN(), DO(in(lock_key, nullptr), in(del("l/", "l0"), nullptr)),
                DO());
    check_response(t, "yes; [yes; put@4]; [yes; del@4 l/7=] @4");
    lock_inspect(applier_locks(m.applier), slice_of_text("l"), &lock);
    ck_assert(!lock.held);
    ck_assert_int_eq(state_machine_revoke(&m, 7, 0), ST_OK);
    ck_assert_int_eq(state_machine_revision(&m), 4); /* it had no key left */
}

/* ---- ranges that are read later ------------------------------------------ */

#define KEYS 600 /* too many to be read, or deleted, at once */

/* The ranges that are read later: the number of pairs, and the first one. */
static void check_unread(void)
{
    static const struct {
        int64_t count;
        const char *key, *value;
    } rows[] = {
        {KEYS, "k000", "1"}, {KEYS, "k000", "2"},       {1, "k000", "1"},
        {300, "k000", "2"},  {KEYS - 299, "k300", "1"},
    };
    const struct txn_deferred *u = m.out.txn.deferred;

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++, u = u->next) {
        Etcdserverpb__RangeResponse rs;
        struct kv_read read = u->read;

        read.encoding = KV_AS_RANGE; /* it is packed as a range */
        ck_assert_int_eq(scan_within(state_machine_kv(&m), &read, nullptr,
                                     nullptr, &m.arena, &rs),
                         ST_OK);
        ck_assert_int_eq(rs.count, rows[i].count);
        ck_assert_uint_eq(rs.n_kvs, (size_t)rows[i].count);
        ck_assert(
            slice_is((struct slice){rs.kvs[0]->key.data, 4}, rows[i].key));
        ck_assert(
            slice_is((struct slice){rs.kvs[0]->value.data, 1}, rows[i].value));
    }
    ck_assert_ptr_null(u);
}

TEST(TXN7_range_read_later_has_only_the_writes_before_it)
{
    op *all = get_range("k", "l", 0), *old = get_range("k", "l", 2);
    txn *t = new_txn(WHEN(),
                     DO(all, put("k000", "2"), all, old, del("k", "k3"),
                        put("kz", "1"), all),
                     DO());
    char key[8];

    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof(key), "k%03d", i);
        state_machine_put(&m, key, "1", 0);
    }
    m.work_max = 50;
    ck_assert_int_eq(apply(t), ST_OK);
    check_unread();
}

TEST(TXN7_only_the_member_that_responds_reads_ranges)
{
    txn *t = new_txn(WHEN(), DO(get("a"), get_range("a", nullptr, 1)), DO());

    state_machine_put(&m, "a", "1", 0);
    applier_set_self(m.applier, 1, 1);
    ck_assert_int_eq(apply(t), ST_OK); /* of member 0 */
    ck_assert_uint_eq(m.out.txn.response.responses[0]->response_range->n_kvs,
                      0);
    ck_assert_ptr_null(m.out.txn.deferred);
}

TEST(range_with_long_keys_is_read_later)
{
    static char key[KV_KEY_BYTES_MAX + 1];

    memset(key, 'k', sizeof(key) - 1);
    for (key[1] = 'a'; key[1] <= 'z'; key[1]++) {
        ck_assert_int_eq(state_machine_put(&m, key, "", 0), ST_OK);
    }
    ck_assert_int_eq(apply(new_txn(WHEN(), DO(get_range("k", "l", 0)), DO())),
                     ST_OK);
    ck_assert_ptr_nonnull(m.out.txn.deferred);
}

TEST(many_small_deletes_of_one_transaction_are_written_in_steps)
{
    struct kv *kv = applier_kv(m.applier);
    op *ops[KEYS / 50 + 1] = {nullptr};
    const struct kv_change *changes;
    size_t n;

    m.work_max = 70;
    for (int i = 0; i < KEYS; i++) {
        state_machine_put(&m, arena_printf(&m.arena, "k%03d", i), "1", 0);
    }
    for (int i = 0; i < KEYS; i += 50) {
        ops[i / 50] = del(arena_printf(&m.arena, "k%03d", i),
                          arena_printf(&m.arena, "k%03d", i + 50));
    }
    ck_assert_int_eq(apply(new_txn(WHEN(), ops, DO())), ST_OK);
    for (size_t i = 0; i < KEYS / 50; i++) {
        ck_assert_int_eq(
            m.out.txn.response.responses[i]->response_delete_range->deleted,
            50);
    }
    ck_assert_uint_eq(kv_count(kv), 0);
    changes = kv_changes(kv, &n); /* of the last step */
    ck_assert_uint_eq(n, KEYS % 70);
    ck_assert_int_eq(changes[n - 1].sub, KEYS - 1);
}

/* ---- responses with deferred reads --------------------------------------- */

/* Complete the response with its deferred reads, and print it. */
static enum status print_result(char *text, const struct txn_result *result)
{
    for (const struct txn_deferred *d = result->deferred; d != nullptr;
         d = d->next) {
        struct kv_read read = d->read;
        Etcdserverpb__RangeResponse rs;
        void *part = (void *)(uintptr_t)d->response;

        read.encoding = KV_AS_RANGE;
        if (scan_within(state_machine_kv(&m), &read, nullptr, nullptr, &m.arena,
                        &rs) != ST_OK) {
            return ST_COMPACTED;
        }
        if (d->read.encoding == KV_AS_RANGE) {
            ((Etcdserverpb__RangeResponse *)part)->kvs = rs.kvs;
            ((Etcdserverpb__RangeResponse *)part)->n_kvs = rs.n_kvs;
        } else if (d->read.encoding == KV_AS_PREV_KVS) {
            ((Etcdserverpb__DeleteRangeResponse *)part)->prev_kvs = rs.kvs;
            ((Etcdserverpb__DeleteRangeResponse *)part)->n_prev_kvs = rs.n_kvs;
        } else if (rs.n_kvs > 0) {
            ((Etcdserverpb__PutResponse *)part)->prev_kv = rs.kvs[0];
        }
    }
    print_response(text, &result->response);
    return ST_OK;
}

static op *without_prev_kv(op *o)
{
    if (o->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
        o->request_put->prev_kv = false;
    } else {
        o->request_delete_range->prev_kv = false;
    }
    return o;
}

TEST(replay_has_the_first_response_until_one_of_its_reads_is_compacted)
{
    struct kv *kv = applier_kv(m.applier);
    op *all = get_range("a", "z", 0), *put_c = without_prev_kv(put("c", "3"));
    compare *fails = number(VERSION, "x", EQUAL, 1);
    struct {
        txn *t;
        int64_t oldest; /* the oldest revision that its reads need */
        int64_t numbers[4];
        struct txn_summary summary;
        char text[TEXT_BYTES];
    } rows[] = {
        {new_txn(WHEN(), DO(put("a", "1"), put("b", "1")), DO()), .oldest = 1},
        {new_txn(WHEN(), DO(del("x", nullptr), put_c), DO()),
         .oldest = INT64_MAX},
        {new_txn(WHEN(), DO(put("a", "2"), get_range("a", "z", 2), all), DO()),
         .oldest = 2},
        {new_txn(WHEN(fails), DO(),
                 DO(all, in(del("a", "c"), nullptr), all, put_c, all)),
         .oldest = 4},
        {new_txn(WHEN(),
                 DO(put("a", "4"), without_prev_kv(del("c", nullptr)), all),
                 DO()),
         .oldest = 5},
        {new_txn(WHEN(), DO(put_c, get_range("a", "z", 6)), DO()), .oldest = 6},
        {new_txn(WHEN(), DO(without_prev_kv(del("a", "z"))), DO()),
         .oldest = INT64_MAX},
    };
    struct txn_result result;

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        int64_t before = kv_revision(kv);

        ck_assert_int_eq(apply(rows[i].t), ST_OK);
        ck_assert_int_eq(print_result(rows[i].text, &m.out.txn), ST_OK);
        ck_assert_uint_le(txn_summarize(&m.out.txn.response, nullptr, 0), 4);
        rows[i].summary = (struct txn_summary){
            before, kv_revision(kv), rows[i].numbers,
            txn_summarize(&m.out.txn.response, rows[i].numbers, 4)};
    }
    for (int64_t compacted = 1; compacted <= kv_revision(kv); compacted++) {
        ck_assert_int_eq(kv_compact(kv, compacted), ST_OK);
        for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
            enum status st = compacted > rows[i].oldest ? ST_COMPACTED : ST_OK;
            char text[TEXT_BYTES] = "";

            ck_assert_int_eq(
                txn_replay(kv, rows[i].t, &rows[i].summary, &m.arena, &result),
                st);
            ck_assert_int_eq(print_result(text, &result), st);
            ck_assert_str_eq(text, st == ST_OK ? rows[i].text : "");
        }
    }
}

TEST(replay_with_the_summary_of_another_request_is_rejected)
{
    const struct txn_summary of_a_put = {1, 2, (int64_t[]){true}, 1};
    txn *others[] = {
        new_txn(WHEN(), DO(get("a")), DO()),
        new_txn(WHEN(), DO(put("a", ""), del("b", nullptr)), DO()),
    };
    struct txn_result result;

    for (size_t i = 0; i < ARRAY_LENGTH(others); i++) {
        ck_assert_int_eq(txn_replay(state_machine_kv(&m), others[i], &of_a_put,
                                    &m.arena, &result),
                         ST_SEQUENCE_REUSED);
    }
}

TEST(read_only_transaction_does_not_see_a_write_in_progress)
{
    struct txn t = {.kv = state_machine_kv(&m),
                    .arena = &m.arena,
                    .compared_max = 1,
                    .needs_response = true};
    struct txn_result result;
    char text[TEXT_BYTES] = "";

    state_machine_put(&m, "a", "1", 0);
    kv_begin(t.kv);
    kv_step(t.kv, 1);
    kv_delete(t.kv, slice_of_text("a"));
    ck_assert_int_eq(
        txn_execute(&t, new_txn(WHEN(), DO(get("a")), DO()), &result), ST_OK);
    kv_end(t.kv);
    ck_assert_int_eq(print_result(text, &result), ST_OK);
    ck_assert_str_eq(text, "yes; get@2 a=1");
}

/* ---- many large values --------------------------------------------------- */

#define LARGE_BYTES ((size_t)1 << 20)

static const char *key_of(size_t i)
{
    return arena_printf(&m.arena, "k%03zu", i);
}

static void put_large(size_t n)
{
    static char large[LARGE_BYTES + 1];

    memset(large, 'v', LARGE_BYTES);
    for (size_t i = 0; i < n; i++) {
        state_machine_put(&m, key_of(i), large, 0);
    }
}

TEST(previous_pairs_of_many_large_values_are_not_copied_at_once)
{
    op *ops[13] = {nullptr};
    size_t before;

    put_large(20);
    ops[0] = del(key_of(12), "l");
    for (size_t i = 1; i < 12; i++) {
        ops[i] = i % 2 == 0 ? put(key_of(i), "") : del(key_of(i), nullptr);
    }
    before = m.arena.bytes;
    ck_assert_int_eq(apply(new_txn(WHEN(), ops, DO())), ST_OK);
    ck_assert_uint_lt(m.arena.bytes - before, 2 * LARGE_BYTES);
}

TEST(only_the_member_that_responds_copies_previous_pairs)
{
    state_machine_put(&m, "a", "1", 0);
    state_machine_put(&m, "b", "1", 0);
    applier_set_self(m.applier, 1, 1);
    check_response(new_txn(WHEN(), DO(put("a", "2"), del("b", nullptr)), DO()),
                   "yes; put@4; del@4 @4"); /* of member 0 */
    ck_assert_ptr_null(m.out.txn.deferred);
}

/* N values exceed the limit by the size of their keys. */
TEST(limit_of_values_counts_both_lists_but_not_the_largest_value)
{
    enum { N = TXN_VALUE_BYTES_MAX / LARGE_BYTES };
    op *ops[N + 2] = {nullptr};

    put_large(N + 1);
    for (size_t i = 0; i < N; i++) {
        ops[i] = put_again(key_of(i));
    }
    ck_assert_int_eq(apply(new_txn(WHEN(), ops, DO())), ST_OK);
    check_rejected(new_txn(WHEN(value(key_of(0), EQUAL, "")), ops, DO()),
                   ST_TXN_READ_TOO_LARGE);
    ops[N] = in(nullptr, put_again(key_of(N))); /* not executed */
    check_rejected(new_txn(WHEN(), ops, DO()), ST_TXN_READ_TOO_LARGE);
}

int main(void)
{
    return suite_run(setup, teardown);
}
