/*
 * request.h - store shapes, and small requests that are expensive on them. A
 * shape describes the data in a store: the number and size of its keys,
 * versions, leases and locks. A request is made from its protobuf descriptor,
 * so new methods and fields are covered without a change here.
 */
#ifndef TESTS_HOSTILE_REQUEST_H
#define TESTS_HOSTILE_REQUEST_H

#include <protobuf-c/protobuf-c.h>

#include "proto/base/base.h"

struct shape {
    const char *name;
    size_t n_keys;
    size_t padding_bytes; /* in each key, before the part that differs */
    size_t value_bytes;
    size_t n_old_versions; /* of each key */
    size_t n_leases;     /* with ids from 1; the keys are divided among them */
    size_t queue_length; /* keys of one lock; 0: no locks */
    /*
     * The padding consists of slashes, and the names of locks are its prefixes.
     * So each key is below every lock name.
     */
    bool has_nested_names;
};

/* Append key i of such a store. */
void shape_key(const struct shape *s, size_t i, struct buffer *key);
int64_t shape_lease(const struct shape *s, size_t i); /* of that key, or 0 */

/* All requests of a pattern have the same fields. */
struct pattern {
    uint64_t seed;
    const ProtobufCMessageDescriptor *type;
    const struct shape *shape;
    int64_t revision; /* of the store */
    bool may_remove;  /* false: deletes, revokes and compactions are empty */
    /*
     * If part is not NULL, the request is not random: it is `part`, repeated
     * n_parts times. It is a printf() format that gets the number of the part,
     * and has no zero byte.
     */
    const char *part;
    size_t n_parts;
    /*
     * If pack is not NULL, it is called to append the request, instead of
     * generating a random one.
     */
    void (*pack)(size_t number, struct buffer *out);
};

/* Append the request with this number, which chooses its keys and leases. text,
 * if not NULL, gets a description. */
void request_pack(const struct pattern *p, size_t number, struct buffer *out,
                  struct buffer *text);
/* Append one field of a message. */
void request_append_number(struct buffer *out, unsigned field, uint64_t n);
void request_append_bytes(struct buffer *out, unsigned field,
                          struct slice value);
/*
 * The number of fields that a request of this type can have, as a measure of
 * how many variants it has.
 */
size_t request_count_fields(const ProtobufCMessageDescriptor *type);

#endif
