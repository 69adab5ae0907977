/*
 * strict.h - json-c's strict parsing, for any text. Use it instead of
 * JSON_TOKENER_STRICT. Any thread.
 */
#ifndef PAWL_JSON_STRICT_H
#define PAWL_JSON_STRICT_H

#include <json-c/json.h>

#include "proto/base/base.h"

struct json_failure {
    const char *what; /* a static string; NULL if the text is valid */
    size_t at;        /* an offset into the text */
    bool is_incomplete;
};

/*
 * Like json_tokener_parse_ex() with JSON_TOKENER_STRICT and these other flags,
 * but a duplicate field and half of a surrogate pair are errors too. The caller
 * owns the result, which is NULL after a failure and for the text "null".
 */
struct json_object *json_parse_strictly(struct slice text, int depth_max,
                                        int flags,
                                        struct json_failure *failure);

#endif
