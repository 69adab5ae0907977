/*
 * test_base64.c - the one codec for base64.
 */
#include <string.h>

#include "proto/base/base64.h"
#include "proto/base/bytes.h"
#include "tests/suite.h"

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

    n = base64_encode(text, (const uint8_t *)base64s[_i].plain, size);
    ck_assert_uint_le(n, BASE64_BYTES(size));
    text[n] = '\0';
    ck_assert_str_eq(text, base64s[_i].unpadded);
    ck_assert(base64_decode(raw, &n, slice_of_text(base64s[_i].unpadded)));
    ck_assert_uint_eq(n, size);
    ck_assert(memcmp(raw, base64s[_i].plain, size) == 0);
    ck_assert(base64_decode(raw, &n, slice_of_text(base64s[_i].padded)));
    ck_assert_uint_eq(n, size);
    ck_assert(memcmp(raw, base64s[_i].plain, size) == 0);
}

/* Clients of the JSON API send it. */
TEST(base64_may_have_the_alphabet_of_urls)
{
    uint8_t raw[8];
    size_t n;

    ck_assert(base64_decode(raw, &n, slice_of_text("-__-")));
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
        ck_assert(base64_decode(raw, &n, slice_of_text(text)) ==
                  (digit != nullptr || c == '\n' || c == '\r'));
        if (digit != nullptr) {
            text[_i] = *digit;
            ck_assert_uint_eq(base64_encode(again, raw, n), 8);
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

    ck_assert(base64_decode(raw, &n, slice_of_text(rows[_i])));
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

    ck_assert(!base64_decode(raw, &n, slice_of_text(rows[_i])));
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
