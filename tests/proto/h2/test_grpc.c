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

/* The vectors of RFC 4648 §10, with and without padding. */
static const struct {
    const char *plain, *unpadded, *padded;
} base64s[] = {
    {"", "", ""},
    {"f", "Zg", "Zg=="},
    {"fo", "Zm8", "Zm8="},
    {"foo", "Zm9v", "Zm9v"},
    {"foob", "Zm9vYg", "Zm9vYg=="},
    {"fooba", "Zm9vYmE", "Zm9vYmE="},
    {"foobar", "Zm9vYmFy", "Zm9vYmFy"},
    {"\xfb\xff\xfe", "+//+", "+//+"},
};

TEST(base64_is_reversible, .runs = ARRAY_LENGTH(base64s))
{
    char text[64];
    uint8_t raw[64];
    size_t size = strlen(base64s[_i].plain), n;

    n = grpc_base64_encode(text, (const uint8_t *)base64s[_i].plain, size);
    ck_assert_uint_le(n, GRPC_BASE64_BYTES(size));
    text[n] = '\0';
    ck_assert_str_eq(text, base64s[_i].unpadded);
    ck_assert(grpc_base64_decode(raw, &n, text_of(base64s[_i].unpadded)));
    ck_assert_uint_eq(n, size);
    ck_assert(memcmp(raw, base64s[_i].plain, size) == 0);
    ck_assert(grpc_base64_decode(raw, &n, text_of(base64s[_i].padded)));
    ck_assert_uint_eq(n, size);
    ck_assert(memcmp(raw, base64s[_i].plain, size) == 0);
}

/* Clients of the JSON API send it. */
TEST(base64_may_have_the_alphabet_of_urls)
{
    uint8_t raw[8];
    size_t n;

    ck_assert(grpc_base64_decode(raw, &n, text_of("-__-")));
    ck_assert_uint_eq(n, 3);
    ck_assert(memcmp(raw, "\xfb\xff\xfe", 3) == 0);
}

/* _i: the position of the character in a group of four. */
TEST(each_character_has_its_value_in_base64_or_is_rejected, .runs = 4)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                 "abcdefghijklmnopqrstuvwxyz0123456789+/";

    for (int c = 1; c <= UINT8_MAX; c++) {
        const char *digit = strchr(digits, c == '-' ? '+' : c == '_' ? '/' : c);
        char text[] = "AAAAAAAA", again[9] = "";
        uint8_t raw[6];
        size_t n;

        text[_i] = (char)c;
        ck_assert(grpc_base64_decode(raw, &n, text_of(text)) ==
                  (digit != NULL || c == '\n' || c == '\r'));
        if (digit != NULL) {
            text[_i] = *digit;
            ck_assert_uint_eq(grpc_base64_encode(again, raw, n), 8);
            ck_assert_str_eq(again, text);
        }
    }
}

TEST(line_breaks_in_base64_are_skipped, .runs = 4)
{
    static const char *const rows[] = {"Zm9vYg==\n", "Zm9v\r\nYg",
                                       "\nZm\n9vYg\n==", "Zm9vYg=\n="};
    uint8_t raw[16];
    size_t n;

    ck_assert(grpc_base64_decode(raw, &n, text_of(rows[_i])));
    ck_assert_uint_eq(n, 4);
    ck_assert_mem_eq(raw, "foob", 4);
}

TEST(malformed_base64_is_rejected, .runs = 15)
{
    static const char *const rows[] = {
        "A",   "AAAAA", "!AAA",   "AA A",  "=",
        "==",  "A===",  "AA=A",   "AAA==", "AAAA=",
        "AA=", "-*-*",  "AAAA==", "AA=\n", "\xff\xff\xff\xff"};
    uint8_t raw[16];
    size_t n;

    ck_assert(!grpc_base64_decode(raw, &n, text_of(rows[_i])));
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
    return suite_run(NULL, NULL);
}
