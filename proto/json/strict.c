/*
 * strict.c - see strict.h.
 */
#include "proto/json/strict.h"

#include <stdlib.h>
#include <string.h>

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
    enum json_tokener_error error;

    ASSERT(tokener != nullptr); /* fails only without memory */
    value = parse_any_text(tokener, text, flags);
    error = json_tokener_get_error(tokener);
    *failure =
        (struct json_failure){.is_incomplete = error == json_tokener_continue};
    if (error != json_tokener_success) {
        failure->what = json_tokener_error_desc(error);
        failure->at = json_tokener_get_parse_end(tokener);
    } else if (!has_all_fields(value, text, &failure->at)) {
        failure->what = "an object has a duplicate field";
        json_object_put(value);
        value = nullptr;
    }
    json_tokener_free(tokener);
    return value;
}
