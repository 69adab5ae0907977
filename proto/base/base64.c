/*
 * base64.c - base64 of RFC 4648.
 */
#include "proto/base/base64.h"

#include <string.h>

static const char base64_digits[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

static void encode_group(char *restrict out, const uint8_t *restrict data)
{
    unsigned bits = (unsigned)data[0] << 16 | (unsigned)data[1] << 8 | data[2];

    out[0] = base64_digits[bits >> 18];
    out[1] = base64_digits[bits >> 12 & 63];
    out[2] = base64_digits[bits >> 6 & 63];
    out[3] = base64_digits[bits & 63];
}

size_t base64_encode(char *out, const uint8_t *data, size_t size)
{
    size_t n = 0, left = size % 3;

    for (size_t i = 0; i < size - left; i += 3, n += 4) {
        encode_group(out + n, data + i);
    }
    if (left > 0) {
        uint8_t last[3] = {};
        char digits[4];

        memcpy(last, data + size - left, left);
        encode_group(digits, last);
        memcpy(out + n, digits, left + 1);
        n += left + 1;
    }
    return n;
}

void base64_append(struct buffer *text, struct slice bytes)
{
    size_t n;

    buffer_reserve(text, BASE64_BYTES(bytes.size) + 1);
    n = base64_encode((char *)text->data + text->size, bytes.data, bytes.size);
    text->size += n;
    buffer_append(text, "==", BASE64_BYTES(bytes.size) - n);
}

/* The value of each digit plus 1, including '-' and '_' for URLs; else 0. */
/* clang-format off */
static const uint8_t base64_values[256] = {
    ['+'] = 63, ['-'] = 63, ['/'] = 64, ['_'] = 64,
    ['0'] = 53, 54, 55, 56, 57, 58, 59, 60, 61, 62,
    ['A'] =  1,  2,  3,  4,  5,  6,  7,  8,  9, 10, 11, 12, 13,
            14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26,
    ['a'] = 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39,
            40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52};
/* clang-format on */

static int base64_value(uint8_t c)
{
    return base64_values[c] - 1;
}

/* Decodes four digits. Returns false if one of the characters is no digit. */
static bool decode_group(uint8_t *out, const uint8_t *text)
{
    unsigned bits = (unsigned)base64_value(text[0]) << 18 |
                    (unsigned)base64_value(text[1]) << 12 |
                    (unsigned)base64_value(text[2]) << 6 |
                    (unsigned)base64_value(text[3]);

    if (bits >> 24 != 0) {
        return false;
    }
    out[0] = (uint8_t)(bits >> 16);
    out[1] = (uint8_t)(bits >> 8);
    out[2] = (uint8_t)bits;
    return true;
}

bool base64_decode(uint8_t *out, size_t *out_size, struct slice text)
{
    size_t n = 0, digits = 0, padding = 0;
    unsigned bits = 0;

    while (text.size - digits >= 4 &&
           decode_group(out + n, text.data + digits)) {
        digits += 4;
        n += 3;
    }
    for (size_t i = digits; i < text.size; i++) {
        uint8_t c = text.data[i];
        int value = base64_value(c);

        if (value >= 0 && padding == 0) {
            bits = bits << 6 | (unsigned)value;
            if (digits % 4 != 0) {
                out[n++] = (uint8_t)(bits >> (6 - 2 * (digits % 4)));
            }
            digits++;
        } else if (c == '=') {
            padding++;
        } else if (c != '\n' && c != '\r') {
            return false;
        }
    }
    *out_size = n;
    return digits % 4 != 1 && (padding == 0 || padding == (0 - digits) % 4);
}
