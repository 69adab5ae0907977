/* test_print.c - the exact text of each result in each format. */
#include <stdlib.h>
#include <string.h>

#include "client/ctl/base/results.h"
#include "proto/base/base.h"
#include "tests/suite.h"

static FILE *out;
static char *text;
static size_t size;
static struct ctl_options simple, json, table;

static void setup(void)
{
    ctl_options_init(&simple);
    json = table = simple;
    json.format = CTL_JSON;
    table.format = CTL_TABLE;
    out = open_memstream(&text, &size);
}

static void teardown(void)
{
    fclose(out);
    free(text);
}

/* Compare the output since the last call. */
static void ck_assert_printed(const char *expected)
{
    fclose(out);
    ck_assert_str_eq(text, expected);
    free(text);
    out = open_memstream(&text, &size);
}

static const struct pawl_header header = {UINT64_C(0xfedcba9876543210),
                                          0x2e1259d415f2a040, 9, 2};
static Etcdserverpb__ResponseHeader header_message = {
    PROTOBUF_C_MESSAGE_INIT(&etcdserverpb__response_header__descriptor),
    UINT64_C(0xfedcba9876543210), 0x2e1259d415f2a040, 9, 2};
#define MESSAGE(name)                                                          \
    PROTOBUF_C_MESSAGE_INIT(&etcdserverpb__##name##__descriptor)
/* The first is above INT64_MAX: unsigned. */
#define HEADER                                                                 \
    "\"cluster_id\":\"18364758544493064720\",\"member_id\":"                   \
    "\"3319814642761637952\","                                                 \
    "\"revision\":9,\"raft_term\":2"

static const struct pawl_kv kvs[] = {
    {{"foo", 3}, {"bar", 3}, 2, 4, 3, 0},
    {{"\0\xff", 2}, {"", 0}, 5, 5, 1, -1},
};

TEST(get_prints_key_and_value_lines)
{
    struct pawl_get_result r = {header, kvs, 1, 7, true};

    ctl_print(out, &simple, ctl_get_result, &r);
    ck_assert_printed("foo\nbar\n");
    simple.print_value_only = true;
    ctl_print(out, &simple, ctl_get_result, &r);
    ck_assert_printed("bar\n");
    simple.count_only = true;
    ctl_print(out, &simple, ctl_get_result, &r);
    ck_assert_printed("7\n");
}

TEST(get_without_a_result_prints_nothing)
{
    struct pawl_get_result r = {.header = header};

    ctl_print(out, &simple, ctl_get_result, &r);
    ck_assert_printed("");
    ctl_print(out, &json, ctl_get_result, &r);
    ck_assert_printed("{\"header\":{" HEADER "}}\n");
}

TEST(get_in_json_uses_base64_and_omits_zero_fields)
{
    struct pawl_get_result r = {header, kvs, 2, 7, true};

    ctl_print(out, &json, ctl_get_result, &r);
    ck_assert_printed(
        "{\"header\":{" HEADER "},\"kvs\":["
        "{\"key\":\"Zm9v\",\"create_revision\":2,\"mod_revision\":4,"
        "\"version\":3,\"value\":\"YmFy\"},"
        "{\"key\":\"AP8=\",\"create_revision\":5,\"mod_revision\":5,"
        "\"version\":1,\"lease\":\"-1\"}],\"more\":true,\"count\":7}\n");
}

static const struct {
    const char *bytes, *base64;
} encodings[] = {{"f", "Zg=="},
                 {"fo", "Zm8="},
                 {"foo", "Zm9v"},
                 {"foob", "Zm9vYg=="},
                 {"\xfb\xff\xbf", "+/+/"}};

TEST(base64_is_padded, .runs = ARRAY_LENGTH(encodings))
{
    struct pawl_kv kv = {.key = pawl_text(encodings[_i].bytes)};
    struct pawl_get_result r = {.kvs = &kv, .n_kvs = 1};
    char expected[100];

    snprintf(expected, sizeof(expected),
             "{\"header\":{},\"kvs\":[{\"key\":\"%s\"}]}\n",
             encodings[_i].base64);
    ctl_print(out, &json, ctl_get_result, &r);
    ck_assert_printed(expected);
}

TEST(get_in_a_table_has_the_metadata)
{
    struct pawl_get_result r = {header, kvs, 1, 1, false};

    ctl_print(out, &table, ctl_get_result, &r);
    ck_assert_printed("KEY VALUE CREATE MOD VERSION LEASE\n"
                      "foo bar        2   4       3 \n");
}

static const struct {
    struct pawl_bytes value;
    const char *printed;
} values[] = {
    {{"a\0b", 3}, "a\\x00b"},
    {{"caf\u00e9 \u20ac \U0001f600", 14}, "caf\u00e9 \u20ac \U0001f600"},
    {{"\n\t\x7f", 3}, "\\x0a\\x09\\x7f"},
    {{"\xc2\x9b", 2}, "\\xc2\\x9b"}, /* a control character of two bytes */
    {{"\xff\xe2\x82", 3}, "\\xff\\xe2\\x82"},
    {{"\\x00 \\n", 7}, "\\x5cx00 \\n"}, /* is not the byte 0 */
};

TEST(table_has_all_bytes_of_a_value_and_utf8_as_it_is,
     .runs = ARRAY_LENGTH(values))
{
    struct pawl_kv kv = {{"k", 1}, values[_i].value, 2, 4, 3, 0};
    struct pawl_get_result r = {header, &kv, 1, 1, false};

    ctl_print(out, &table, ctl_get_result, &r);
    fflush(out);
    ck_assert_msg(strstr(text, values[_i].printed) != nullptr, "%s", text);
}

TEST(put_and_del_print_the_previous_pairs)
{
    struct pawl_put_result put = {header, kvs};
    struct pawl_delete_result del = {header, 1, kvs, 1};

    ctl_print(out, &simple, ctl_put_result, &put);
    ck_assert_printed("OK\nfoo\nbar\n");
    ctl_print(out, &json, ctl_put_result, &put);
    ck_assert_printed("{\"header\":{" HEADER "},\"prev_kv\":{\"key\":\"Zm9v\","
                      "\"create_revision\":2,\"mod_revision\":4,\"version\":3,"
                      "\"value\":\"YmFy\"}}\n");
    put.prev_kv = nullptr;
    ctl_print(out, &simple, ctl_put_result, &put);
    ck_assert_printed("OK\n");
    ctl_print(out, &simple, ctl_delete_result, &del);
    ck_assert_printed("1\nfoo\nbar\n");
    ctl_print(out, &json, ctl_delete_result, &del);
    ck_assert_printed("{\"header\":{" HEADER "},\"deleted\":1,\"prev_kvs\":[{"
                      "\"key\":\"Zm9v\",\"create_revision\":2,"
                      "\"mod_revision\":4,\"version\":3,\"value\":\"YmFy\"}]}"
                      "\n");
}

TEST(leases_are_printed_as_etcdctl_does)
{
    struct pawl_lease_result lease = {header, 0xabc, 60};
    const struct pawl_bytes keys[] = {{"a", 1}, {"b", 1}};
    struct pawl_lease_info info = {header, 0xabc, 59, 60, keys, 2};
    const int64_t ids[] = {0xabc, -1};
    struct pawl_lease_list_result list = {header, ids, 2};

    ctl_print(out, &simple, ctl_grant_result, &lease);
    ck_assert_printed("lease 0000000000000abc granted with TTL(60s)\n");
    ctl_print(out, &json, ctl_grant_result, &lease);
    ck_assert_printed("{" HEADER
                      ",\"ID\":\"2748\",\"TTL\":60,\"Error\":\"\"}\n");
    ctl_print(out, &simple, ctl_renewal_result, &lease);
    ck_assert_printed("lease 0000000000000abc keepalived with TTL(60)\n");
    ctl_print(out, &json, ctl_header_result, &header);
    ck_assert_printed("{\"header\":{" HEADER "}}\n");
    ctl_print(out, &simple, ctl_lease_info, &info);
    ck_assert_printed("lease 0000000000000abc granted with TTL(60s), "
                      "remaining(59s)\n");
    simple.keys = true;
    ctl_print(out, &simple, ctl_lease_info, &info);
    ck_assert_printed("lease 0000000000000abc granted with TTL(60s), "
                      "remaining(59s), attached keys([a b])\n");
    ctl_print(out, &json, ctl_lease_info, &info);
    ck_assert_printed("{" HEADER
                      ",\"id\":\"2748\",\"ttl\":59,\"granted-ttl\":60,"
                      "\"keys\":[\"YQ==\",\"Yg==\"]}\n");
    info.ttl_s = -1;
    ctl_print(out, &simple, ctl_lease_info, &info);
    ck_assert_printed("lease 0000000000000abc already expired\n");
    ctl_print(out, &simple, ctl_lease_list_result, &list);
    ck_assert_printed("found 2 leases\n0000000000000abc\nffffffffffffffff\n");
    ctl_print(out, &json, ctl_lease_list_result, &list);
    ck_assert_printed("{" HEADER
                      ",\"leases\":[{\"id\":\"2748\"},{\"id\":\"-1\"}]}\n");
}

TEST(locks_are_printed_with_their_tokens)
{
    struct pawl_lock_result lock = {header, {"n/abc", 5}, 17, 0xabc, 10, 0, 16};
    const struct pawl_lock_key keys[] = {
        {{"n/abc", 5},
         17,
         .holds = true,
         .permits = 2,
         .owner = {"ann", 3},
         .since_s = 60},
        {{"n/d", 3}, 18, .shared = true},
    };
    struct pawl_queue_result queue = {header, keys, 1, false};
    struct pawl_release_result release = {header, true};

    ctl_print(out, &simple, ctl_lock_result, &lock);
    ck_assert_printed("n/abc\n17\n");
    ctl_print(out, &json, ctl_lock_result, &lock);
    ck_assert_printed("{\"header\":{" HEADER "},\"key\":\"bi9hYmM=\","
                      "\"token\":17,\"lease\":\"2748\",\"ttl\":10,"
                      "\"holder_token\":16}\n");
    ctl_print(out, &table, ctl_lock_result, &lock);
    ck_assert_printed("KEY   TOKEN LEASE            TTL\n"
                      "n/abc    17 0000000000000abc  10\n");
    ctl_print(out, &simple, ctl_queue_result, &queue);
    ck_assert_printed("n/abc\n17\nann\n");
    queue.n_keys = 2;
    ctl_print(out, &simple, ctl_queue_result, &queue);
    ck_assert_printed("n/abc\n17\nann\n\n"
                      "STATE MODE      TOKEN SINCE                KEY   OWNER\n"
                      "holds permits=2    17 1970-01-01T00:01:00Z n/abc ann\n"
                      "waits shared       18                      n/d   \n");
    json.token = 18; /* "held" is printed only if a token was given */
    ctl_print(out, &json, ctl_queue_result, &queue);
    ck_assert_printed(
        "{\"header\":{" HEADER "},\"held\":false,\"holder\":\"bi9hYmM=\","
        "\"holder_token\":17,\"waiters\":1,\"owner\":\"YW5u\",\"queue\":["
        "{\"holds\":true,\"mode\":\"permits=2\",\"token\":17,"
        "\"since\":\"1970-01-01T00:01:00Z\","
        "\"key\":\"bi9hYmM=\",\"owner\":\"YW5u\"},{\"holds\":false,"
        "\"mode\":\"shared\",\"token\":18,\"key\":\"bi9k\"}]}\n");
    queue.n_keys = 0;
    ctl_print(out, &simple, ctl_queue_result, &queue);
    ck_assert_printed("not held\n");
    ctl_print(out, &simple, ctl_release_result, &release);
    ck_assert_printed("released\n");
}

TEST(members_and_endpoints_are_printed_as_etcdctl_does)
{
    char *urls[] = {(char[]){"http://a:1"}, (char[]){"http://b:2"}};
    Etcdserverpb__Member member = {
        MESSAGE(member), 0xabc, (char[]){"n1"}, 2, urls, 1, urls, false};
    Etcdserverpb__MemberListResponse list = {
        MESSAGE(member_list_response), &header_message, 1,
        (Etcdserverpb__Member *[]){&member}};
    struct ctl_members members = {&list, nullptr};
    Etcdserverpb__StatusResponse status = {
        MESSAGE(status_response),
        .header = &header_message,
        .version = (char[]){"3.5.0"},
        .storageversion = (char[]){""},
        .dbsize = 24576,
        .leader = header.member_id,
        .raftindex = 17,
        .raftterm = 2,
        .raftappliedindex = 16,
    };
    struct ctl_answer statuses[] = {{.endpoint = "h:1"},
                                    {.endpoint = "h:2", .status = &status}};
    struct ctl_answer healths[] = {
        {.endpoint = "h:1", .error = (char[]){"down"}, .took_us = 2000000},
        {.endpoint = "h:2", .took_us = 1293}};

    ctl_print(out, &simple, ctl_members_result, &members);
    ck_assert_printed("abc, started, n1, http://a:1,http://b:2, http://a:1, "
                      "false\n");
    ctl_print(out, &json, ctl_members_result, &members);
    ck_assert_printed("{\"header\":{" HEADER "},\"members\":[{\"ID\":\"2748\","
                      "\"name\":\"n1\",\"peerURLs\":[\"http://a:1\","
                      "\"http://b:2\"],\"clientURLs\":[\"http://a:1\"]}]}\n");
    ctl_print_answers(out, &simple, ctl_status_answer,
                      &(struct ctl_answers){statuses, 2});
    ck_assert_printed("h:2, 2e1259d415f2a040, 3.5.0, 25 kB, true, false, 2, "
                      "17, 16, \n");
    ctl_print_answers(out, &json, ctl_status_answer,
                      &(struct ctl_answers){statuses, 2});
    ck_assert_printed("[{\"Endpoint\":\"h:2\",\"Status\":{\"header\":{" HEADER
                      "},\"version\":\"3.5.0\",\"dbSize\":24576,"
                      "\"leader\":\"3319814642761637952\",\"raftIndex\":17,"
                      "\"raftTerm\":2,\"raftAppliedIndex\":16}}]\n");
    ctl_print_answers(out, &simple, ctl_health_answer,
                      &(struct ctl_answers){healths, 2});
    ck_assert_printed("h:1 is unhealthy: down\n"
                      "h:2 is healthy: successfully committed proposal: took "
                      "= 1.293ms\n");
    ctl_print_answers(out, &json, ctl_health_answer,
                      &(struct ctl_answers){healths, 2});
    ck_assert_printed("[{\"endpoint\":\"h:1\",\"health\":false,"
                      "\"took\":\"2.000s\",\"error\":\"down\"},"
                      "{\"endpoint\":\"h:2\",\"health\":true,"
                      "\"took\":\"1.293ms\"}]\n");
}

TEST(alarms_hashes_and_backups_are_printed_in_each_format)
{
    Etcdserverpb__AlarmMember alarm = {MESSAGE(alarm_member), 26,
                                       ETCDSERVERPB__ALARM_TYPE__NOSPACE};
    Etcdserverpb__AlarmResponse alarms = {
        MESSAGE(alarm_response), &header_message, 1,
        (Etcdserverpb__AlarmMember *[]){&alarm}};
    Etcdserverpb__HashKVResponse hash = {MESSAGE(hash_kvresponse), .hash = 77,
                                         .hash_revision = 9};
    struct ctl_answer hashes[] = {{.endpoint = "h:1"},
                                  {.endpoint = "h:2", .hash = &hash}};
    const struct ctl_backup backup = {
        .hash = "ab12", .revision = 9, .keys = 3, .bytes = 1000};

    ctl_print(out, &simple, ctl_alarms_result, &alarms);
    ck_assert_printed("memberID:26 alarm:NOSPACE \n");
    ctl_print(out, &table, ctl_alarms_result, &alarms);
    ck_assert_printed("MEMBER ALARM\n1a     NOSPACE\n");
    ctl_print(out, &json, ctl_alarms_result, &alarms);
    ck_assert_printed("{\"header\":{" HEADER "},"
                      "\"alarms\":[{\"memberID\":\"26\",\"alarm\":1}]}\n");
    alarms.n_alarms = 0;
    ctl_print(out, &json, ctl_alarms_result, &alarms);
    ck_assert_printed("{\"header\":{" HEADER "}}\n");
    ctl_print_answers(out, &table, ctl_hash_answer,
                      &(struct ctl_answers){hashes, 2});
    ck_assert_printed("ENDPOINT HASH REVISION\nh:2        77        9\n");
    ctl_print(out, &table, ctl_backup_result, &backup);
    ck_assert_printed(
        "HASH REVISION KEYS   SIZE STALE\nab12        9    3 1.0 kB false\n");
}

TEST(fields_are_lines_as_etcdctl_prints_them)
{
    const struct pawl_kv kv = {{"k", 1}, {"\"\n\xff\u00e9", 5}, 2, 4, 3, 0};
    struct pawl_put_result put = {header, &kv};

    simple.format = CTL_FIELD_LINES;
    ctl_print(out, &simple, ctl_put_result, &put);
    ck_assert_printed("\"ClusterID\" : 18364758544493064720\n"
                      "\"MemberID\" : 3319814642761637952\n"
                      "\"Revision\" : 9\n\"RaftTerm\" : 2\n"
                      "\"PrevKey\" : \"k\"\n\"PrevCreateRevision\" : 2\n"
                      "\"PrevModRevision\" : 4\n\"PrevVersion\" : 3\n"
                      "\"PrevValue\" : \"\\\"\\n\\xff\u00e9\"\n"
                      "\"PrevLease\" : 0\n");
}

TEST(hex_applies_to_bytes_in_text_output_and_to_ids_in_json)
{
    struct pawl_get_result r = {.kvs = &kvs[1], .n_kvs = 1};

    simple.hex = json.hex = true;
    ctl_print(out, &simple, ctl_get_result, &r);
    ck_assert_printed("\\x00\\xff\n\n");
    ctl_print(out, &json, ctl_get_result, &r);
    ck_assert_printed("{\"header\":{},\"kvs\":[{\"key\":\"AP8=\","
                      "\"create_revision\":5,\"mod_revision\":5,"
                      "\"version\":1,\"lease\":\"ffffffffffffffff\"}]}\n");
}

TEST(sizes_are_short)
{
    static const struct {
        int64_t bytes;
        const char *text;
    } rows[] = {{0, "0 B"},
                {999, "999 B"},
                {1000, "1.0 kB"},
                {24576, "25 kB"},
                {999499, "999 kB"},
                {1500000, "1.5 MB"},
                {2147483648, "2.1 GB"}};
    char said[32];

    for (size_t i = 0; i < ARRAY_LENGTH(rows); i++) {
        ctl_bytes(said, sizeof(said), rows[i].bytes);
        ck_assert_str_eq(said, rows[i].text);
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
