/*
 * strict.h - json-c's strict parsing, for any text. Use it instead of
 * JSON_TOKENER_STRICT. Any thread.
 */
#ifndef PAWL_JSON_STRICT_H
#define PAWL_JSON_STRICT_H

#include <json-c/json.h>

#include "proto/base/base.h"

/*
 * Like json_tokener_parse_ex() with JSON_TOKENER_STRICT and these other flags.
 * The tokener must be new, and has the error afterwards. The caller owns the
 * result.
 */
struct json_object *json_parse_strictly(struct json_tokener *tokener,
                                        struct slice text, int flags);

#endif
