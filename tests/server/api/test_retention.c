/*
 * pawl.v1.Retention, and the calls that read the history of a retained prefix.
 */
#include <inttypes.h>
#include <stdio.h>

#include "tests/server/fixture/users.h"

#define RETENTION "/pawl.v1.Retention/"
#define COMPACTED "etcdserver: mvcc: required revision has been compacted"
#define DENIED "permission denied"
#define TEXT(...) arena_printf(&one_node.arena, __VA_ARGS__)
#define BYTES(b) (int)(b).len, (const char *)(b).data

static const char *show_prefixes(const Pawl__V1__RetentionResponse *rs)
{
    const char *text = "";

    for (size_t i = 0; i < rs->n_prefixes; i++) {
        const Pawl__V1__RetainedPrefix *p = rs->prefixes[i];

        text = TEXT("%s%.*s from %" PRId64 " at %" PRId64 "%s, ", text,
                    BYTES(p->prefix), p->oldest_revision, p->oldest_time,
                    p->size > 0 ? "" : " empty");
    }
    return TEXT("%scluster from %" PRId64, text, rs->compact_revision);
}

static const char *show_changes(const Pawl__V1__ChangesResponse *rs)
{
    const char *text = "";

    for (size_t i = 0; i < rs->n_changes; i++) {
        const Pawl__V1__Change *c = rs->changes[i];

        text = TEXT("%s%" PRId64 " %s %s, ", text, c->revision, c->user,
                    c->deleted ? "-" : TEXT("%.*s", BYTES(c->kv->value)));
    }
    return TEXT("%sfrom %" PRId64 " at %" PRId64, text, rs->compact_revision,
                rs->compact_time);
}

/* Returns the response, or the error. */
static const char *call(const char *method, const char *user,
                        const char *request)
{
    const ProtobufCMessageDescriptor *type;
    struct call x;

    users_call(&x, method, user, request);
    if (x.code != GRPC_OK) {
        return TEXT("%s", x.text);
    }
    type = x.message->descriptor;
    if (type == &pawl__v1__retention_response__descriptor) {
        return show_prefixes((const void *)x.message);
    }
    if (type == &pawl__v1__changes_response__descriptor) {
        return show_changes((const void *)x.message);
    }
    if (type == &pawl__v1__revision_at_response__descriptor) {
        return TEXT("%" PRId64,
                    ((Pawl__V1__RevisionAtResponse *)x.message)->revision);
    }
    return type == &etcdserverpb__range_response__descriptor &&
                   x.range->n_kvs > 0
               ? TEXT("%.*s", BYTES(x.range->kvs[0]->value))
               : "";
}

#define ROOT(method, request) call(RETENTION method, "root", request)
#define CHANGES(request) call("/pawl.v1.History/Changes", "root", request)
#define RANGE(request) call("/etcdserverpb.KV/Range", "root", request)
#define AT(request) call("/pawl.v1.History/RevisionAt", "rita", request)

static void put_at(uint32_t time_s, const char *key, const char *value)
{
    one_node.wall_s = time_s;
    call("/etcdserverpb.KV/Put", *key == 'a' ? "anna" : "root",
         TEXT("{\"key\":<%s>,\"value\":<%s>}", key, value));
}

static void compact(int64_t revision)
{
    users_apply(TEXT("{\"compact\":{\"revision\":%" PRId64 "}}", revision));
    one_node_pass_ms(2000);
}

/* The revisions 10 to 16. The cluster is compacted at 16, and a/ at 10. */
static void setup_with_history(void)
{
    users_setup();
    put_at(100, "a/k", "one");
    compact(10);
    ROOT("Add", "{\"prefix\":<a/>}");
    put_at(200, "b", "x");
    put_at(300, "a/k", "two");
    put_at(400, "b", "y");
    one_node.wall_s = 500;
    call("/etcdserverpb.KV/DeleteRange", "root", "{\"key\":<a/k>}");
    put_at(600, "b", "z");
    put_at(700, "b", "last");
    compact(16);
}

TEST(compaction_leaves_the_history_of_a_retained_prefix)
{
    ck_assert_str_eq(ROOT("List", "{}"), "a/ from 10 at 100, cluster from 16");
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>}"),
                     "14 root -, 12 anna two, 10 anna one, from 10 at 100");
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>,\"before\":12}"),
                     "10 anna one, from 10 at 100");
    ck_assert_str_eq(CHANGES("{\"key\":<b>}"), "16 root last, from 16 at 700");
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"revision\":11}"), "one");
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"revision\":9}"), COMPACTED);
    ck_assert_str_eq(
        RANGE("{\"key\":<a/k>,\"range_end\":<a0>,\"revision\":13}"), "two");
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"range_end\":<c>,\"revision\":13}"),
                     COMPACTED);
}

TEST(changes_of_several_keys_begin_at_the_highest_compacted_revision)
{
    ck_assert_str_eq(CHANGES("{\"key\":<a/none>,\"next_keys\":[<b>,<a/no>]}"),
                     "16 root last, from 16 at 700");
}

TEST(time_is_looked_up_as_far_back_as_its_key_is_retained)
{
    ck_assert_str_eq(AT("{\"time\":299,\"key\":<a/k>}"), "11");
    ck_assert_str_eq(AT("{\"time\":300,\"key\":<a/>}"), "13");
    ck_assert_ptr_nonnull(strstr(AT("{\"time\":99,\"key\":<a/k>}"),
                                 "1970-01-01T00:01:40Z (revision 10)"));
    ck_assert_ptr_nonnull(strstr(AT("{\"time\":300}"), "(revision 16)"));
    ck_assert_ptr_nonnull(strstr(AT("{\"time\":700,\"key\":<b>}"), DENIED));
}

TEST(old_value_is_readable_until_both_compactions_have_passed_it)
{
    put_at(800, "a/k", "secret");
    put_at(900, "a/k", "new");
    ck_assert_str_eq(ROOT("Compact", "{\"prefix\":<a/>,\"revision\":18}"),
                     "a/ from 16 at 700, cluster from 16");
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"revision\":13}"), COMPACTED);
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"revision\":17}"), "secret");
    compact(18);
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"revision\":17}"), COMPACTED);
    ck_assert_str_eq(ROOT("List", "{}"),
                     "a/ from 18 at 900 empty, cluster from 18");
}

TEST(compacted_changes_are_hidden_before_they_are_removed)
{
    struct kv_pin pin = {};

    put_at(800, "a/k", "three");
    call("/etcdserverpb.KV/DeleteRange", "root", "{\"key\":<a/k>}");
    kv_pin(applier_kv(one_node.applier), &pin);
    ROOT("Compact", "{\"prefix\":<a/>,\"revision\":18}");
    compact(18);
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>}"), "from 18 at 800");
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>,\"before\":18}"),
                     "from 18 at 800");
    kv_unpin(&pin);
}

TEST(removed_history_does_not_return_with_its_prefix)
{
    struct kv_pin pin = {};

    kv_pin(applier_kv(one_node.applier), &pin);
    ck_assert_str_eq(ROOT("Remove", "{\"prefix\":<a/>}"), "cluster from 16");
    ROOT("Add", "{\"prefix\":<a/>}");
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>}"), "from 16 at 700");
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"revision\":13}"), COMPACTED);
    kv_unpin(&pin);
}

/* In run 1 the recovery skips no revision, but may still have lost writes. */
TEST(revisions_and_times_that_a_recovery_has_lost_are_errors, .runs = 2)
{
    int64_t high = _i == 0 ? 50 : 17;

    one_node.wall_s = 1000;
    users_apply(TEXT("{\"skip_revisions\":{\"revision\":%" PRId64 "}}", high));
    put_at(1100, "b", "after");
    compact(high + 1);
    ck_assert_str_eq(AT("{\"time\":699,\"key\":<a/k>}"), "15");
    ck_assert_str_eq(
        AT("{\"time\":700,\"key\":<a/k>}"),
        "pawl: a recovery may have lost changes at the requested time; choose "
        "a time before 1970-01-01T00:11:40Z, or from 1970-01-01T00:16:40Z on");
    ck_assert_str_eq(AT("{\"time\":1000,\"key\":<a/k>}"),
                     TEXT("%" PRId64, high));
    ck_assert_str_eq(RANGE("{\"key\":<a/1>,\"revision\":16}"),
                     RANGE("{\"key\":<a/1>}"));
    ck_assert_str_eq(RANGE("{\"key\":<a/k>,\"revision\":17}"),
                     _i == 0 ? COMPACTED : "");
}

TEST(prefix_that_is_compacted_into_a_gap_begins_at_its_end)
{
    put_at(800, "a/k", "three");
    one_node.wall_s = 1000;
    users_apply("{\"skip_revisions\":{\"revision\":50}}");
    put_at(1100, "b", "after");
    compact(51);
    ROOT("Compact", "{\"prefix\":<a/>,\"revision\":30}");
    ck_assert_str_eq(CHANGES("{\"key\":<a/k>}"),
                     "17 anna three, from 50 at 1000");
}

TEST(rejected_request_does_not_raise_the_feature_level, .setup = users_setup)
{
    const char *not_retained = status_text(ST_NOT_RETAINED);
    const char *invalid = status_text(ST_INVALID_RETENTION_PREFIX);

    ck_assert_str_eq(ROOT("Remove", "{\"prefix\":<a/>}"), not_retained);
    ck_assert_str_eq(ROOT("Compact", "{\"prefix\":<a/>,\"revision\":2}"),
                     not_retained);
    ck_assert_str_eq(ROOT("Add", "{}"), invalid);
    ck_assert_str_eq(ROOT("Compact", "{}"), invalid);
    ck_assert_ptr_nonnull(
        strstr(call(RETENTION "Add", "anna", "{\"prefix\":<a/>}"), DENIED));
    ck_assert_str_eq(ROOT("List", "{}"), "cluster from 0");
    one_node_pass_ms(2000);
    ck_assert_uint_eq(applier_level(one_node.applier), LEVEL_FIRST);
    ck_assert_ptr_nonnull(
        strstr(ROOT("Add", "{\"prefix\":<none/>}"), "none/ from 1 "));
    ck_assert_uint_eq(applier_level(one_node.applier), LEVEL_RETENTION);
}

static void start_hash(struct call *x)
{
    users_start(x, "/etcdserverpb.Maintenance/Hash", nullptr, "{}");
}

static uint32_t wait_for_hash(struct call *x)
{
    ck_assert_int_eq(call_wait(x), GRPC_OK);
    return x->hash->hash;
}

/* The hash takes many steps, so the rows of its first steps are removed before
 * its last one. */
TEST(hash_is_of_the_rows_before_or_after_the_compaction_of_a_prefix,
     .setup = one_node_setup_with_threads)
{
    static char value[256 << 10];
    uint32_t before, during, after;
    struct call x;

    memset(value, 'v', sizeof(value) - 1);
    call(RETENTION "Add", nullptr, "{\"prefix\":<a/>}");
    for (int revision = 2; revision <= 100; revision++) {
        one_node_put("a/k", value, 0);
    }
    one_node_apply(users_command("{\"compact\":{\"revision\":100}}"));
    start_hash(&x);
    before = wait_for_hash(&x);

    start_hash(&x);
    one_node_settle();
    call(RETENTION "Compact", nullptr, "{\"prefix\":<a/>,\"revision\":100}");
    during = wait_for_hash(&x);

    start_hash(&x);
    after = wait_for_hash(&x);
    ck_assert_uint_ne(after, before);
    ck_assert(during == before || during == after);
}

int main(void)
{
    return suite_run(setup_with_history, one_node_teardown);
}
