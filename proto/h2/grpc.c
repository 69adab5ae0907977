/*
 * grpc.c - message prefixes, timeouts, percent-encoding, base64.
 */
#include "proto/h2/grpc.h"

#include <stdio.h>
#include <string.h>

#include "proto/base/text.h"

void grpc_put_prefix(uint8_t *out, size_t message_bytes)
{
    ASSERT(message_bytes <= UINT32_MAX);
    out[0] = 0;
    out[1] = (uint8_t)(message_bytes >> 24);
    out[2] = (uint8_t)(message_bytes >> 16);
    out[3] = (uint8_t)(message_bytes >> 8);
    out[4] = (uint8_t)message_bytes;
}

void grpc_get_prefix(const uint8_t *in, uint8_t *flag, size_t *message_bytes)
{
    *flag = in[0];
    *message_bytes = (size_t)in[1] << 24 | (size_t)in[2] << 16 |
                     (size_t)in[3] << 8 | (size_t)in[4];
}

/* ---- grpc-timeout -------------------------------------------------------- */

static uint64_t unit_ns(uint8_t unit)
{
    switch (unit) {
    case 'H':
        return UINT64_C(3600000000000);
    case 'M':
        return UINT64_C(60000000000);
    case 'S':
        return UINT64_C(1000000000);
    case 'm':
        return UINT64_C(1000000);
    case 'u':
        return UINT64_C(1000);
    case 'n':
        return 1;
    default:
        return 0;
    }
}

bool grpc_parse_timeout(struct slice text, uint64_t *ms)
{
    uint64_t n, ns;

    if (text.size < 2 || text.size > 9 ||
        !text_to_number((struct slice){text.data, text.size - 1}, 10, &n)) {
        return false;
    }
    ns = unit_ns(text.data[text.size - 1]);
    if (ns == 0) {
        return false;
    }
    /*
     * Convert large units directly to milliseconds, because eight digits of
     * hours would overflow a count of nanoseconds.
     */
    *ms = ns >= 1000000 ? n * (ns / 1000000) : (n * ns + 999999) / 1000000;
    return true;
}

size_t grpc_format_timeout(char *out, uint64_t ms)
{
    static const struct {
        uint64_t ms;
        char unit;
    } units[] = {{1, 'm'}, {1000, 'S'}, {60000, 'M'}, {3600000, 'H'}};
    size_t i = 0;
    uint64_t n;
    int size;

    while (i + 1 < ARRAY_LENGTH(units) && ms / units[i].ms > 99999998) {
        i++;
    }
    n = ms / units[i].ms + (ms % units[i].ms != 0);
    n = MIN(n, 99999999);
    size =
        snprintf(out, GRPC_TIMEOUT_BYTES, "%u%c", (unsigned)n, units[i].unit);
    return (size_t)size;
}

/* ---- grpc-message -------------------------------------------------------- */

size_t grpc_percent_encode(char *out, const char *text, size_t size)
{
    static const char hex[] = "0123456789ABCDEF";
    size_t n = 0;

    for (size_t i = 0; i < size; i++) {
        uint8_t byte = (uint8_t)text[i];

        if (byte >= 0x20 && byte <= 0x7e && byte != '%') {
            out[n++] = (char)byte;
            continue;
        }
        out[n++] = '%';
        out[n++] = hex[byte >> 4];
        out[n++] = hex[byte & 15];
    }
    return n;
}

static int hex_value(char c)
{
    if (c >= '0' && c <= '9') {
        return c - '0';
    }
    if (c >= 'a' && c <= 'f') {
        return c - 'a' + 10;
    }
    return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

size_t grpc_percent_decode(char *out, const char *text, size_t size)
{
    size_t n = 0;

    for (size_t i = 0; i < size; i++) {
        int high = -1, low = -1;

        if (text[i] == '%' && size - i > 2) {
            high = hex_value(text[i + 1]);
            low = hex_value(text[i + 2]);
        }
        if (high < 0 || low < 0) {
            out[n++] = text[i];
            continue;
        }
        out[n++] = (char)(16 * high + low);
        i += 2;
    }
    return n;
}

/* ---- base64 -------------------------------------------------------------- */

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

size_t grpc_base64_encode(char *out, const uint8_t *data, size_t size)
{
    size_t n = 0, left = size % 3;

    for (size_t i = 0; i < size - left; i += 3, n += 4) {
        encode_group(out + n, data + i);
    }
    if (left > 0) {
        uint8_t last[3] = {0};
        char digits[4];

        memcpy(last, data + size - left, left);
        encode_group(digits, last);
        memcpy(out + n, digits, left + 1);
        n += left + 1;
    }
    return n;
}

void grpc_base64_append(struct buffer *text, struct slice bytes)
{
    size_t n;

    buffer_reserve(text, GRPC_BASE64_BYTES(bytes.size) + 1);
    n = grpc_base64_encode((char *)text->data + text->size, bytes.data,
                           bytes.size);
    text->size += n;
    buffer_append(text, "==", GRPC_BASE64_BYTES(bytes.size) - n);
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

bool grpc_base64_decode(uint8_t *out, size_t *out_size, struct slice text)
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

bool grpc_is_content_type(struct slice value)
{
    static const char type[] = "application/grpc";
    size_t size = sizeof(type) - 1;

    return value.size >= size && memcmp(value.data, type, size) == 0 &&
           (value.size == size || value.data[size] == '+' ||
            value.data[size] == ';');
}
