/*
 * Guarded prefixes: which guards can be added, and which writes they reject.
 */
#include <stdio.h>

#include "proto/base/bytes.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define REJECTED "pawl: the key is under a guarded prefix: write rejected: "

static struct state_machine m;

/* The lock "l" is held with (l/1, 2), and "m" with (m/1, 3). */
static void setup(void)
{
    state_machine_init(&m, nullptr, nullptr);
    state_machine_acquire(&m, "l", 1, 10, false);
    state_machine_acquire(&m, "m", 1, 10, false);
    ck_assert_int_eq(state_machine_guard(&m, "d/", "l"), ST_OK);
    ck_assert_int_eq(state_machine_guard(&m, "f/", "m"), ST_OK);
    ck_assert_int_eq(state_machine_guard(&m, "b/", "l"), ST_OK);
}

static void teardown(void)
{
    state_machine_release(&m);
}

static void use_token_of_l(void)
{
    m.fence_key = "l/1";
    m.fence_token = 2;
}

/* Only the first put would be executed. */
static enum status put_or_else(const char *key, const char *other)
{
    Etcdserverpb__PutRequest first = PUT_REQUEST(.key = text_bytes(key));
    Etcdserverpb__PutRequest second = PUT_REQUEST(.key = text_bytes(other));

    return state_machine_command(&m, TXN_COMMAND(ON_SUCCESS(PUT_OP(&first)),
                                                 ON_FAILURE(PUT_OP(&second))));
}

TEST(I8_only_a_holder_of_its_lock_writes_below_a_prefix)
{
    ck_assert_int_eq(state_machine_put(&m, "d/x", "", 0), ST_GUARDED);
    ck_assert_str_eq(m.out.text, REJECTED "prefix \"d/\", lock \"l\", the "
                                          "holder's token is 2");
    use_token_of_l();
    ck_assert_int_eq(state_machine_put(&m, "d/x", "", 0), ST_OK);
    ck_assert_int_eq(state_machine_put(&m, "f/x", "", 0), ST_GUARDED);
    state_machine_revoke(&m, 1, 0);
    ck_assert_int_eq(state_machine_put(&m, "d/x", "", 0), ST_FENCED);
    m.fence_key = nullptr;
    ck_assert_int_eq(state_machine_put(&m, "d/", "", 0), ST_GUARDED);
    ck_assert_str_eq(m.out.text,
                     REJECTED "prefix \"d/\", lock \"l\", the lock is free");
    ck_assert_int_eq(state_machine_guard(&m, "d/", nullptr), ST_OK);
    ck_assert_int_eq(state_machine_put(&m, "d/", "", 0), ST_OK);
}

TEST(I8_delete_that_only_overlaps_a_prefix_is_rejected)
{
    static const struct {
        const char *key, *end;
        enum status without_token, with_l;
    } rows[] = {
        {"d", nullptr, ST_OK, ST_OK},
        {"d0", nullptr, ST_OK, ST_OK},
        {"c", "d/", ST_OK, ST_OK}, /* the end is not a part of the range */
        {"d0", "f/", ST_OK, ST_OK},
        {"d/z", "d/a", ST_OK, ST_OK}, /* empty */
        {"d/z", "d/z", ST_OK, ST_OK},
        {"c", "d/a", ST_GUARDED, ST_OK},
        {"d/z", "e", ST_GUARDED, ST_OK},
        {"a", "e", ST_GUARDED, ST_OK}, /* two guards of one lock */
        {"a", "g", ST_GUARDED, ST_GUARDED},
    };
    Pawl__Command__V1__Command cmd = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__DeleteRangeRequest rest =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        m.fence_key = nullptr;
        ck_assert_int_eq(state_machine_delete(&m, rows[i].key, rows[i].end),
                         rows[i].without_token);
        use_token_of_l();
        ck_assert_int_eq(state_machine_delete(&m, rows[i].key, rows[i].end),
                         rows[i].with_l);
    }
    rest.key = text_bytes("e");
    rest.range_end = (ProtobufCBinaryData){1, (uint8_t[]){'\0'}};
    cmd.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
    cmd.delete_range = &rest;
    ck_assert_int_eq(state_machine_command(&m, &cmd), ST_GUARDED);
    rest.range_end = (ProtobufCBinaryData){2, (uint8_t[]){0, 1}}; /* empty */
    ck_assert_int_eq(state_machine_command(&m, &cmd), ST_OK);
}

TEST(removal_of_a_guard_keeps_the_others)
{
    state_machine_guard(&m, "d/", nullptr);
    ck_assert_uint_eq(applier_guards(m.applier)->n, 2);
    use_token_of_l();
    ck_assert_int_eq(state_machine_delete(&m, "a", "g"), ST_GUARDED);
    for (int i = 0; i < 2; i++) {
        state_machine_guard(&m, "f/", nullptr);
        ck_assert(m.out.guard_changed == (i == 0));
    }
}

TEST(both_lists_of_a_transaction_count)
{
    ck_assert_int_eq(put_or_else("a", "d/x"), ST_GUARDED);
    use_token_of_l();
    ck_assert_int_eq(put_or_else("b/x", "d/x"), ST_OK);
    ck_assert_int_eq(put_or_else("d/x", "f/x"), ST_GUARDED);
}

TEST(end_of_a_lease_deletes_guarded_keys)
{
    state_machine_grant(&m, 2, 10);
    use_token_of_l();
    ck_assert_int_eq(state_machine_put(&m, "d/x", "", 2), ST_OK);
    m.fence_key = nullptr;
    ck_assert_int_eq(state_machine_put(&m, "a", "", 2), ST_OK);
    ck_assert_int_eq(state_machine_revoke(&m, 2, m.term), ST_OK);
    ck_assert_int_eq(state_machine_get(&m, "d/x").version, 0);
}

TEST(guard_must_overlap_neither_another_one_nor_its_queue)
{
    static const struct {
        const char *prefix, *lock;
        enum status status;
    } rows[] = {
        {"d/", "l", ST_OK}, /* it is there */
        {"d/", "m", ST_GUARD_OVERLAP},
        {"d", "l", ST_GUARD_OVERLAP},
        {"d/x", "l", ST_GUARD_OVERLAP},
        {"", "l", ST_INVALID_GUARD_PREFIX},
        {"j", "job", ST_GUARD_COVERS_LOCK},
        {"job/a", "job", ST_GUARD_COVERS_LOCK},
        {"d/x", nullptr, ST_OK}, /* there is none to remove */
    };
    uint64_t digest = applier_digest(m.applier);

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        ck_assert_int_eq(state_machine_guard(&m, rows[i].prefix, rows[i].lock),
                         rows[i].status);
        ck_assert(!m.out.guard_changed);
    }
    ck_assert_uint_eq(applier_digest(m.applier), digest);
    ck_assert_int_eq(state_machine_guard(&m, "job-data/", "job"), ST_OK);
    ck_assert_uint_ne(applier_digest(m.applier), digest);
}

TEST(sizes_of_the_prefix_and_the_lock_name_are_limited)
{
    const char *name =
        arena_printf(&m.arena, "%0*d", GUARD_NAME_BYTES_MAX + 1, 0);

    ck_assert_int_eq(state_machine_guard(&m, name, "l"),
                     ST_INVALID_GUARD_PREFIX);
    ck_assert_int_eq(state_machine_guard(&m, "p", name), ST_INVALID_GUARD_LOCK);
    ck_assert_int_eq(guard_check(&(struct guard){.prefix = slice_of_text("p")}),
                     ST_INVALID_GUARD_LOCK);
    ck_assert_int_eq(state_machine_guard(&m, name + 1, "l"), ST_OK);
    ck_assert_int_eq(state_machine_guard(&m, "p", name + 1), ST_OK);
}

TEST(number_of_guards_is_limited)
{
    char prefix[16];

    for (int i = 3; i <= GUARDS_MAX; i++) {
        snprintf(prefix, sizeof(prefix), "p%d/", i);
        ck_assert_int_eq(state_machine_guard(&m, prefix, "l"),
                         i < GUARDS_MAX ? ST_OK : ST_TOO_MANY_GUARDS);
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
