/*
 * json.h - protobuf messages as JSON, in both directions, by their descriptors.
 *
 * The mapping is that of protobuf, as etcd's gateway implements it: bytes are
 * base64, integers of 64 bits are strings, enums have names, fields with
 * default values are left out. Fields have the names of the .proto file; their
 * lowerCamelCase form is accepted too.
 *
 * Messages are used in their packed form. So a large one is written in parts,
 * without a copy of all of it. Only this folder and pawlctl use json-c. The
 * functions do no I/O.
 */
#ifndef PAWL_JSON_H
#define PAWL_JSON_H

#include <protobuf-c/protobuf-c.h>

#include "proto/base/base.h"

/* ---- values in a stream of text ------------------------------------------ */

/*
 *     START --> VALUE <--> STRING <--> ESCAPE
 *                 |
 *                 '--> COMPLETE
 */
enum json_scan_state {
    JSON_SCAN_START, /* only white space was read */
    JSON_SCAN_VALUE, /* in the value, but outside of its strings */
    JSON_SCAN_STRING,
    JSON_SCAN_ESCAPE, /* after a backslash in a string */
    JSON_SCAN_COMPLETE,
};

/* Finds the end of a value that arrives in parts. Initialise it with zeros for
 * each value. */
struct json_scan {
    size_t depth;    /* open brackets */
    size_t n_values; /* values so far; each needs memory when it is parsed */
    enum json_scan_state state;
};

/* Returns how many bytes of data belong to the value. */
size_t json_scan(struct json_scan *s, const uint8_t *data, size_t size);

/* ---- reading ------------------------------------------------------------- */

#define JSON_ERROR_BYTES 256

/*
 * Append the packed message to out. text is one JSON object. Unknown fields and
 * unknown names of enums are ignored. Returns false if text is not valid JSON,
 * or has a duplicate field or a value of the wrong type; error gets the reason.
 */
bool json_read(const ProtobufCMessageDescriptor *type, struct slice text,
               struct buffer *out, char *error);

/* ---- writing ------------------------------------------------------------- */

#define JSON_DEPTH_MAX 100 /* the deepest nesting of messages */

/* The position in a message that is being written. */
struct json_writer {
    struct json_level {
        const ProtobufCMessageDescriptor *type;
        const ProtobufCFieldDescriptor *array; /* the open array; or NULL */
        size_t end; /* the offset at which this nested message ends */
        /* A field was written, so the next one needs a comma. */
        bool has_fields;
    } levels[JSON_DEPTH_MAX];
    size_t depth;     /* the number of elements of levels that are in use */
    size_t at;        /* the read offset in the encoded message */
    size_t bytes_end; /* the end of the bytes field being written; or 0 */
    /*
     * Further fields of the message, which are stored separately. The caller
     * may set tail after json_writer_init(). Borrowed until the text is
     * complete.
     */
    struct slice tail;
    /* The message itself is done, and the offsets refer to tail. */
    bool is_in_tail;
};

void json_writer_init(struct json_writer *w,
                      const ProtobufCMessageDescriptor *type, size_t size);
/*
 * Append text, until it has about size_max bytes.
 * message may have moved since the last call. Returns true if the text is
 * complete.
 */
bool json_write(struct json_writer *w, const uint8_t *message,
                struct buffer *text, size_t size_max);
/* Append a string with quotes and escapes. */
void json_write_string(struct buffer *text, const char *string, size_t size);

#endif
