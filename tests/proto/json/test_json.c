/*
 * test_json.c - messages from JSON and back. The expected texts are what etcd's
 * gateway accepts and writes.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "etcd/rpc.pb-c.h"
#include "proto/json/json.h"
#include "tests/suite.h"

static struct buffer packed, text;
static char error[JSON_ERROR_BYTES];

static void setup(void)
{
    packed = text = (struct buffer){};
}

static void teardown(void)
{
    buffer_release(&packed);
    buffer_release(&text);
}

static bool read_text(const ProtobufCMessageDescriptor *type, const char *json)
{
    return json_read(type, (struct slice){(const uint8_t *)json, strlen(json)},
                     &packed, error);
}

/* The packed message as text, written in parts of that size. */
static const char *write_text(const ProtobufCMessageDescriptor *type,
                              size_t part)
{
    struct json_writer w;

    json_writer_init(&w, type, packed.size);
    while (!json_write(&w, packed.data, &text, text.size + part)) {
    }
    buffer_append(&text, "", 1);
    return (const char *)text.data;
}

#define RANGE &etcdserverpb__range_request__descriptor
#define TXN &etcdserverpb__txn_request__descriptor
#define LEASE &etcdserverpb__lease_grant_request__descriptor
#define MEMBER &etcdserverpb__member_add_request__descriptor
#define HASH &etcdserverpb__hash_kvresponse__descriptor
#define WATCH &etcdserverpb__watch_request__descriptor

static const struct {
    const ProtobufCMessageDescriptor *type;
    const char *in, *out; /* out NULL: equal to in */
} rows[] = {
    {RANGE, "{}", nullptr},
    {RANGE, "{\"key\":\"Zm9v\",\"range_end\":\"Zm9w\",\"limit\":\"5\"}",
     nullptr},
    /* names of both forms */
    {RANGE, "{\"rangeEnd\":\"AA==\",\"minModRevision\":3}",
     "{\"range_end\":\"AA==\",\"min_mod_revision\":\"3\"}"},
    {LEASE, "{\"TTL\":\"60\",\"ID\":\"-1\"}", nullptr},
    {MEMBER, "{\"peerURLs\":[\"http://a\",\"\\\"\\\\\\u00e4/\\n\"]}",
     "{\"peerURLs\":[\"http://a\",\"\\\"\\\\\xc3\xa4/\\n\"]}"},
    {MEMBER, "{\"peerURLs\":[\"\xc3\xa4\xe2\x82\xac\"]}", nullptr},
    /* json-c alone turns the first pair into U+FFFD */
    {MEMBER, "{\"peerURLs\":[\"a\\ud876\\udc00\\\\ud800\\uD83D\\uDE00b\"]}",
     "{\"peerURLs\":[\"a\xf0\xad\xa0\x80\\\\ud800\xf0\x9f\x98\x80"
     "b\"]}"},
    {MEMBER, "{\"peerURLs\":[\"\\uD876\\uDC00\\ud876\\uDc0A\"]}",
     "{\"peerURLs\":[\"\xf0\xad\xa0\x80\xf0\xad\xa0\x8a\"]}"},
    /* numbers */
    {RANGE, "{\"limit\":9223372036854775807}",
     "{\"limit\":\"9223372036854775807\"}"},
    {RANGE, "{\"limit\":\"-9223372036854775808\"}", nullptr},
    {RANGE, "{\"limit\":1e3}", "{\"limit\":\"1000\"}"},
    {RANGE, "{\"limit\":1e18}", "{\"limit\":\"1000000000000000000\"}"},
    {RANGE, "{\"sort_order\":2.0}", "{\"sort_order\":\"DESCEND\"}"},
    {RANGE, "{\"key\":\"Zm\\r\\n9v\\n\"}", "{\"key\":\"Zm9v\"}"},
    /* punctuation in strings is not a field */
    {RANGE,
     "{\"a:\\\"{\":\"}\\\\\",\"b\":[\":\",{\"b\":{}}],\"\":\"\\\\\\\":\"}",
     "{}"},
    {RANGE, "{\"limit\":0}", "{}"},
    {HASH, "{\"hash\":4294967295}", nullptr},
    /* bytes: both alphabets, with and without padding */
    {RANGE, "{\"key\":\"-_8\"}", "{\"key\":\"+/8=\"}"},
    {RANGE, "{\"key\":\"\"}", "{}"},
    /* enums */
    {RANGE, "{\"sort_order\":\"DESCEND\",\"sort_target\":3}",
     "{\"sort_order\":\"DESCEND\",\"sort_target\":\"MOD\"}"},
    {RANGE, "{\"sort_order\":\"NO_SUCH\"}", "{}"},
    {RANGE, "{\"sort_order\":77}", nullptr},
    {WATCH, "{\"create_request\":{\"filters\":[\"NOPUT\",\"NODELETE\"]}}",
     nullptr},
    /* what is ignored */
    {RANGE, "{\"key\":null,\"unknown\":[{\"key\":5}]}", "{}"},
    /* nested messages, and a default value in a oneof */
    {TXN,
     "{\"compare\":[{\"target\":\"CREATE\",\"key\":\"YQ==\","
     "\"create_revision\":\"0\"}],\"success\":[{\"request_range\":{}},"
     "{\"request_txn\":{\"failure\":[{\"request_put\":{\"key\":\"YQ==\"}}]}}]}",
     nullptr},
};

TEST(text_becomes_a_message_and_text_again, .runs = ARRAY_LENGTH(rows))
{
    const char *out = rows[_i].out != nullptr ? rows[_i].out : rows[_i].in;

    ck_assert_msg(read_text(rows[_i].type, rows[_i].in), "%s", error);
    ck_assert_str_eq(write_text(rows[_i].type, SIZE_MAX / 2), out);
    text.size = 0;
    ck_assert_str_eq(write_text(rows[_i].type, 1), out);
}

TEST(message_is_what_protobuf_reads)
{
    Etcdserverpb__TxnRequest *txn;

    ck_assert(read_text(rows[ARRAY_LENGTH(rows) - 1].type,
                        rows[ARRAY_LENGTH(rows) - 1].in));
    txn = etcdserverpb__txn_request__unpack(nullptr, packed.size, packed.data);
    ck_assert_ptr_nonnull(txn);
    ck_assert_uint_eq(txn->n_compare, 1);
    ck_assert_int_eq(txn->compare[0]->target_union_case,
                     ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION);
    ck_assert_uint_eq(txn->n_success, 2);
    ck_assert_uint_eq(
        txn->success[1]->request_txn->failure[0]->request_put->key.len, 1);
    etcdserverpb__txn_request__free_unpacked(txn, nullptr);
}

TEST(long_bytes_are_written_in_parts)
{
    enum { N = 400000 };
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct buffer again;
    size_t size;

    range.key.data = mem_alloc(N + 1, 1);
    for (range.key.len = N - 1; range.key.len <= N + 1; range.key.len++) {
        range.key.data[range.key.len - 1] = 5;
        size = protobuf_c_message_get_packed_size(&range.base);
        packed.size = 0;
        buffer_reserve(&packed, size);
        packed.size = protobuf_c_message_pack(&range.base, packed.data);
        text.size = 0;
        write_text(RANGE, 1);
        again = packed;
        packed = (struct buffer){};
        ck_assert(read_text(RANGE, (const char *)text.data));
        ck_assert_uint_eq(packed.size, size);
        ck_assert_mem_eq(packed.data, again.data, size);
        buffer_release(&again);
    }
    free(range.key.data);
}

static const struct {
    const ProtobufCMessageDescriptor *type;
    const char *text, *error;
} errors[] = {
    {RANGE, "[]", "not a JSON object"},
    {RANGE, "5", "unexpected EOF"},
    {RANGE, "{\"key\":\"Zm9v\",}", "syntax error"},
    {RANGE, "{\"key\":'Zm9v'}", "syntax error"},
    {RANGE, "{\"key\":\"\xff\"}", "syntax error"},
    {RANGE, "{\"key\":5}", "field key: 5"},
    {RANGE, "{\"key\":\"Zm9vx\"}", "field key: \"Zm9vx\""},
    {RANGE, "{\"limit\":\"5x\"}", "field limit"},
    {RANGE, "{\"limit\":\"\"}", "field limit"},
    {RANGE, "{\"limit\":\"-\"}", "field limit"},
    {RANGE, "{\"limit\":1.5}", "field limit"},
    {RANGE, "{\"limit\":\"9223372036854775808\"}", "field limit"},
    {RANGE, "{\"limit\":1e19}", "field limit"},
    {RANGE, "{\"limit\":1e20}", "field limit"},
    {RANGE, "{\"limit\":[1]}", "field limit"},
    /* json-c 0.18 reports these two as syntax errors. */
    {RANGE, "{\"limit\":-9223372036854775809}", "proto: "},
    {&etcdserverpb__member__descriptor, "{\"ID\":18446744073709551616}",
     "proto: "},
    {RANGE, "{\"a\":\"\\ud800\"}", "surrogate"},
    {RANGE, "{\"a\":\"\\uD800\"}", "surrogate"},
    {RANGE, "{\"a\":\"\\udc00\\udc00\"}", "surrogate"},
    {RANGE, "{\"a\":\"\\ud83d\\ude00\",\"a\":1}", "duplicate field"},
    {RANGE, "{\"limit\":1,\"limit\":2}", "duplicate field"},
    {RANGE, "{\"limit\":1,\"\\u006cimit\":2}", "duplicate field"},
    {RANGE, "{\"rangeEnd\":\"\",\"range_end\":\"\"}", "duplicate field"},
    {RANGE, "{\"a\":{},\"a\":1}", "duplicate field"},
    {RANGE, "{\"a\":1,\"a\":{}}", "duplicate field"},
    {TXN, "{\"compare\":[{},{\"key\":\"\",\"key\":\"\"},{}]}",
     "duplicate field"},
    {RANGE, "{\"limit\":true}", "field limit"},
    {RANGE, "{\"keys_only\":\"true\"}", "field keys_only"},
    {RANGE, "{\"sort_order\":1.5}", "field sort_order"},
    {HASH, "{\"hash\":4294967296}", "field hash"},
    {HASH, "{\"hash\":-1}", "field hash"},
    {TXN, "{\"success\":{}}", "field success"},
    {TXN, "{\"success\":[null]}", "field success"},
    {TXN, "{\"success\":[{\"request_put\":{},\"request_range\":{}}]}",
     "are mutually exclusive"},
};

TEST(wrong_text_gets_an_error, .runs = ARRAY_LENGTH(errors))
{
    ck_assert(!read_text(errors[_i].type, errors[_i].text));
    ck_assert_msg(strstr(error, errors[_i].error) != nullptr, "%s", error);
}

TEST(deeply_nested_text_gets_an_error)
{
    enum { N = 100000 };
    char *deep = mem_alloc(N + 1, 1);

    memset(deep, '[', N);
    ck_assert(!read_text(RANGE, deep));
    free(deep);
}

TEST(end_of_a_value_is_found_in_parts)
{
    static const char stream[] = " {\"a\":\"}\\\"{\",\"b\":[{}]}\n{}[]";
    static const size_t ends[] = {22, 25, 27};
    size_t at = 0;

    for (size_t i = 0; i < ARRAY_LENGTH(ends); i++) {
        struct json_scan s = {};

        while (s.state != JSON_SCAN_COMPLETE) {
            ck_assert_uint_lt(at, sizeof(stream) - 1);
            at += json_scan(&s, (const uint8_t *)stream + at, 1);
        }
        ck_assert_uint_eq(at, ends[i]);
        ck_assert_uint_eq(
            json_scan(&s, (const uint8_t *)stream + at, sizeof(stream) - at),
            0);
    }
}

TEST(single_quotes_do_not_hide_values_from_the_scan)
{
    char body[] = "{'\"':[{},{},{}],'\"':1}";
    struct json_scan s = {};

    body[json_scan(&s, (const uint8_t *)body, sizeof(body) - 1)] = '\0';
    ck_assert(s.state == JSON_SCAN_COMPLETE);
    ck_assert(!read_text(RANGE, body));
}

TEST(text_that_is_not_ascii_is_parsed_strictly_too)
{
    ck_assert(read_text(MEMBER, "{\"peerURLs\":[\"\xc3\xa4\"]}"));
    ck_assert(!read_text(MEMBER, "{\"peerURLs\":[\"\xc3\xa4\",]}"));
    ck_assert(!read_text(MEMBER, "{\"peerURLs\":[\"\xc3\"]}"));
    ck_assert(!read_text(MEMBER, "{/* \xc3\xa4 */}"));
    ck_assert(!read_text(MEMBER, "{}\xc3\xa4"));
}

int main(void)
{
    return suite_run(setup, teardown);
}
