/*
 * test_grpc.c - gRPC's small encodings.
 */
#include <stdlib.h>
#include <string.h>

#include "proto/h2/grpc.h"
#include "tests/suite.h"

static struct slice text_of(const char *s)
{
    return (struct slice){(const uint8_t *)s, strlen(s)};
}

static const struct {
    const char *text;
    bool good;
    uint64_t ms;
} timeouts[] = {
    {"1m", true, 1},
    {"0m", true, 0},
    {"100m", true, 100},
    {"5S", true, 5000},
    {"2M", true, 120000},
    {"1H", true, 3600000},
    {"1u", true, 1}, /* rounded up: it has not passed yet */
    {"1000u", true, 1},
    {"1001u", true, 2},
    {"1n", true, 1},
    {"0n", true, 0},
    {"99999999n", true, 100},
    {"99999999H", true, UINT64_C(359999996400000)},
    {"00000001S", true, 1000},
    {"000000001S", false, 0}, /* nine digits */
    {"", false, 0},
    {"m", false, 0},
    {"5", false, 0},
    {"5s", false, 0},
    {"5h", false, 0},
    {"-5S", false, 0},
    {"+5S", false, 0},
    {" 5S", false, 0},
    {"5S ", false, 0},
    {"5 S", false, 0},
    {"0x5S", false, 0},
    {"1.5S", false, 0},
    {"5Sm", false, 0},
};

TEST(timeout_is_parsed, .runs = ARRAY_LENGTH(timeouts))
{
    uint64_t ms = 4711;

    ck_assert(grpc_parse_timeout(text_of(timeouts[_i].text), &ms) ==
              timeouts[_i].good);
    if (timeouts[_i].good) {
        ck_assert_uint_eq(ms, timeouts[_i].ms);
    } else {
        ck_assert_uint_eq(ms, 4711);
    }
}

TEST(formatted_timeout_is_parsed, .runs = 8)
{
    static const uint64_t rows[] = {1,
                                    999,
                                    5000,
                                    99999998,
                                    99999999,
                                    100000000,
                                    UINT64_C(99999999000),
                                    UINT64_C(123456789012345)};
    char text[GRPC_TIMEOUT_BYTES];
    uint64_t ms;
    size_t n = grpc_format_timeout(text, rows[_i]);

    ck_assert_uint_eq(n, strlen(text));
    ck_assert(grpc_parse_timeout(text_of(text), &ms));
    ck_assert_uint_ge(ms, rows[_i]); /* never shorter */
    ck_assert_uint_le(ms - rows[_i], rows[_i] / 10000);
}

TEST(very_long_timeout_is_limited)
{
    char text[GRPC_TIMEOUT_BYTES];

    grpc_format_timeout(text, UINT64_MAX);
    ck_assert_str_eq(text, "99999999H");
}

TEST(written_prefix_is_read, .runs = 7)
{
    static const size_t rows[] = {0,     1,          255,       256,
                                  65536, 0x12345678, 0xffffffff};
    uint8_t bytes[GRPC_PREFIX_BYTES], flag = 9;
    size_t n;

    grpc_put_prefix(bytes, rows[_i]);
    grpc_get_prefix(bytes, &flag, &n);
    ck_assert_uint_eq(flag, 0);
    ck_assert_uint_eq(n, rows[_i]);
}

TEST(prefix_is_big_endian)
{
    uint8_t bytes[GRPC_PREFIX_BYTES];

    grpc_put_prefix(bytes, 0x01020304);
    ck_assert(memcmp(bytes, "\0\1\2\3\4", 5) == 0);
}

static const struct {
    const char *plain, *encoded;
} percents[] = {
    {"", ""},
    {"etcdserver: no leader", "etcdserver: no leader"},
    {"100%", "100%25"},
    {"a\nb", "a%0Ab"},
    {"\x7f\x1f ~", "%7F%1F ~"},
    {"gr\xc3\xbc\xc3\x9f", "gr%C3%BC%C3%9F"},
};

TEST(percent_encoding_is_reversible, .runs = ARRAY_LENGTH(percents))
{
    char out[64];
    size_t size = strlen(percents[_i].plain), n;

    n = grpc_percent_encode(out, percents[_i].plain, size);
    ck_assert_uint_le(n, GRPC_PERCENT_BYTES(size));
    out[n] = '\0';
    ck_assert_str_eq(out, percents[_i].encoded);
    n = grpc_percent_decode(out, out, n); /* in place */
    out[n] = '\0';
    ck_assert_str_eq(out, percents[_i].plain);
}

TEST(malformed_escapes_stay_unchanged, .runs = 8)
{
    static const char *const rows[][2] = {
        {"%", "%"},     {"%4", "%4"},         {"%4x", "%4x"},
        {"%zz", "%zz"}, {"%41", "A"},         {"%c3%bc", "\xc3\xbc"},
        {"%%41", "%A"}, {"100% a", "100% a"},
    };
    char out[32];
    size_t n = grpc_percent_decode(out, rows[_i][0], strlen(rows[_i][0]));

    out[n] = '\0';
    ck_assert_str_eq(out, rows[_i][1]);
}

TEST(content_type_is_recognised, .runs = 9)
{
    static const struct {
        const char *text;
        bool good;
    } rows[] = {
        {"application/grpc", true},      {"application/grpc+proto", true},
        {"application/grpc;x=y", true},  {"application/grpc+", true},
        {"application/grpc-web", false}, {"application/grp", false},
        {"application/GRPC", false},     {"", false},
        {"text/plain", false},
    };

    ck_assert(grpc_is_content_type(text_of(rows[_i].text)) == rows[_i].good);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
