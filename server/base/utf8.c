/* utf8.c - validates UTF-8 strings. */
#include "server/base/utf8.h"

#include <stdint.h>

/* The length of the character with this first byte, or 0 if it is invalid. */
static size_t length_of(unsigned char first)
{
    if (first < 0x80) {
        return 1;
    }
    if (first >= 0xc2 && first < 0xe0) {
        return 2;
    }
    if (first >= 0xe0 && first < 0xf0) {
        return 3;
    }
    return first >= 0xf0 && first < 0xf5 ? 4 : 0;
}

/* The code point of the character, or 0 if the character is incomplete. */
static uint32_t decode(const unsigned char *at, size_t length)
{
    uint32_t c = length == 1 ? at[0] : at[0] & (0x7fu >> length);

    for (size_t i = 1; i < length; i++) {
        if ((at[i] & 0xc0) != 0x80) {
            return 0;
        }
        c = c << 6 | (at[i] & 0x3fu);
    }
    return c;
}

static bool is_plain(uint32_t c, size_t length)
{
    static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};

    return c >= least[length] && c <= 0x10ffff &&
           (c < 0xd800 || c > 0xdfff) && /* exclude UTF-16 surrogates */
           c >= 0x20 && (c < 0x7f || c > 0x9f);
}

size_t utf8_plain_bytes(const char *text)
{
    const unsigned char *at = (const unsigned char *)text;
    size_t length = length_of(*at);

    return length > 0 && is_plain(decode(at, length), length) ? length : 0;
}

bool utf8_is_plain_text(const char *text)
{
    while (*text != '\0') {
        size_t length = utf8_plain_bytes(text);

        if (length == 0) {
            return false;
        }
        text += length;
    }
    return true;
}
