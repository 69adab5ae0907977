/*
 * strict.c - see strict.h.
 */
#include "proto/json/strict.h"

#include <openssl/asn1.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"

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

/*
 * This works around a bug in json-c 0.18, the version of Debian 13. Where char
 * is signed, its strict mode rejects every byte above 127 as a control
 * character. So the syntax of such a text is checked on a copy without these
 * bytes, and the text itself is then parsed in the lenient mode.
 */
static struct json_object *parse_any_text(struct json_tokener *tokener,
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
        return nullptr;
    }
    json_tokener_reset(tokener);
    return parse(tokener, text, flags);
}

/* Returns the value of the escape \uXXXX at the offset, or 0 if there is none.
 */
static uint64_t unit_at(struct slice text, size_t at)
{
    char digits[5] = "";

    if (text.size - at >= 6 && memcmp(text.data + at, "\\u", 2) == 0) {
        memcpy(digits, text.data + at + 2, 4); /* json-c has checked them */
    }
    return strtoul(digits, nullptr, 16);
}

/*
 * json-c stores U+FFFD for some valid pairs of escaped surrogates, and for half
 * of a pair. If the text, which must be valid, has a pair, *copy gets the text
 * with each pair in UTF-8. Returns false if *at is half of a pair.
 */
static bool decode_surrogates(struct slice text, struct buffer *copy,
                              size_t *at)
{
    const uint8_t *escape;
    size_t copied = 0;

    while ((escape = memchr(text.data + *at, '\\', text.size - *at)) !=
           nullptr) {
        uint64_t high, low;
        uint8_t utf8[4];

        *at = (size_t)(escape - text.data);
        high = unit_at(text, *at);
        if (high >> 11 != 0xd800 >> 11) {
            *at += 2;
            continue;
        }
        low = unit_at(text, *at + 6);
        if (high >= 0xdc00 || low >> 10 != 0xdc00 >> 10) {
            return false;
        }
        (void)UTF8_putc(utf8, sizeof(utf8),
                        0x10000 + ((high & 0x3ff) << 10) + (low & 0x3ff));
        buffer_append(copy, text.data + copied, *at - copied);
        buffer_append(copy, utf8, sizeof(utf8));
        copied = *at += 12;
    }
    if (copied > 0) {
        buffer_append(copy, text.data + copied, text.size - copied);
    }
    return true;
}

/* Move *at past the next '{', ':' or '}' outside of strings, and return that
 * character. Returns 0 if there is none. */
static uint8_t next_mark(struct slice text, size_t *at)
{
    bool is_in_string = false;

    while (*at < text.size) {
        const uint8_t *c = text.data + *at;
        size_t escapes = 0;

        if (is_in_string && (c = memchr(c, '"', text.size - *at)) == nullptr) {
            break;
        }
        *at = (size_t)(c + 1 - text.data);
        while (is_in_string && *(c - 1 - escapes) == '\\') {
            escapes++;
        }
        if (*c == '{' || *c == ':' || *c == '}') {
            return *c;
        }
        is_in_string ^= *c == '"' && escapes % 2 == 0;
    }
    return 0;
}

/* Returns false if an object has more fields in the text than in value, for
 * which json-c has kept only the last of each name. *at is then in that object.
 */
static bool has_all_fields(struct json_object *value, struct slice text,
                           size_t *at)
{
    bool ok = true;

    if (json_object_is_type(value, json_type_array)) {
        for (size_t i = 0; ok && i < json_object_array_length(value); i++) {
            ok = has_all_fields(json_object_array_get_idx(value, i), text, at);
        }
    } else if (json_object_is_type(value, json_type_object)) {
        ok = next_mark(text, at) == '{';
        json_object_object_foreach(value, name, field)
        {
            (void)name;
            ok = ok && next_mark(text, at) == ':' &&
                 has_all_fields(field, text, at);
        }
        ok = ok && next_mark(text, at) == '}';
    }
    return ok;
}

struct json_object *json_parse_strictly(struct slice text, int depth_max,
                                        int flags, struct json_failure *failure)
{
    struct json_tokener *tokener = json_tokener_new_ex(depth_max);
    struct json_object *value;
    struct buffer decoded = {};
    enum json_tokener_error error;

    ASSERT(tokener != nullptr); /* fails only without memory */
    value = parse_any_text(tokener, text, flags);
    error = json_tokener_get_error(tokener);
    *failure =
        (struct json_failure){.is_incomplete = error == json_tokener_continue};
    if (error != json_tokener_success) {
        failure->what = json_tokener_error_desc(error);
        failure->at = json_tokener_get_parse_end(tokener);
        goto out;
    }
    text.size = MIN(text.size, json_tokener_get_parse_end(tokener));
    if (!decode_surrogates(text, &decoded, &failure->at)) {
        failure->what = "an escape is half of a surrogate pair";
        goto out;
    }
    if (decoded.size > 0) {
        json_object_put(value);
        json_tokener_reset(tokener);
        value = parse(tokener, slice_of_buffer(&decoded), flags);
    }
    failure->at = 0;
    if (!has_all_fields(value, text, &failure->at)) {
        failure->what = "an object has a duplicate field";
    }
out:
    if (failure->what != nullptr) {
        json_object_put(value);
        value = nullptr;
    }
    buffer_release(&decoded);
    json_tokener_free(tokener);
    return value;
}
