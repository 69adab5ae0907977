/* utf8.c - validates UTF-8 strings. */
#include "server/base/utf8.h"

#include <string.h>

#include "proto/base/text.h"

bool utf8_is_plain_text(const char *text)
{
    while (*text != '\0') {
        size_t length = text_printable_size(text, strnlen(text, 4));

        if (length == 0) {
            return false;
        }
        text += length;
    }
    return true;
}
