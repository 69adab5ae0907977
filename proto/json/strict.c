/*
 * strict.c - works around a bug in json-c 0.18, the version of Debian 13. Where
 * char is signed, its strict mode rejects every byte above 127 as a control
 * character. So the syntax of such a text is checked on a copy without these
 * bytes, and the text itself is then parsed in the lenient mode.
 */
#include "proto/json/strict.h"

#include <stdlib.h>

static bool is_ascii(struct slice text)
{
    uint8_t all = 0;

    for (size_t i = 0; i < text.size; i++) {
        all |= text.data[i];
    }
    return all < 0x80;
}

static struct json_object *parse(struct json_tokener *tokener,
                                 struct slice text, int flags)
{
    json_tokener_set_flags(tokener, flags);
    return json_tokener_parse_ex(tokener, (const char *)text.data,
                                 (int)text.size);
}

struct json_object *json_parse_strictly(struct json_tokener *tokener,
                                        struct slice text, int flags)
{
    uint8_t *copy;

    if (is_ascii(text)) {
        return parse(tokener, text, flags | JSON_TOKENER_STRICT);
    }
    copy = mem_alloc(text.size, 1);
    for (size_t i = 0; i < text.size; i++) {
        /* A question mark, too, is valid only inside a string. */
        copy[i] = text.data[i] < 0x80 ? text.data[i] : '?';
    }
    json_object_put(
        parse(tokener, (struct slice){copy, text.size}, JSON_TOKENER_STRICT));
    free(copy);
    if (json_tokener_get_error(tokener) != json_tokener_success) {
        return NULL;
    }
    json_tokener_reset(tokener);
    return parse(tokener, text, flags);
}
