/*
 * envelope.h - everything about a request except its message: the request line,
 * the headers, and the way in which the client sends it and disconnects. An
 * envelope is generated from a seed.
 */
#ifndef TESTS_HOSTILE_ENVELOPE_H
#define TESTS_HOSTILE_ENVELOPE_H

#include "proto/base/arena.h"
#include "tests/wire.h"

#define ENVELOPE_HEADERS_MAX 2000

enum ending {
    ENDING_NONE,       /* the client stays until its flood is stopped */
    ENDING_CANCEL,     /* it resets its HTTP/2 streams */
    ENDING_HALF_CLOSE, /* it shuts down its sending side */
    ENDING_DISCONNECT,
    ENDINGS
};

enum corruption {
    CORRUPTION_NONE,
    CORRUPTION_MESSAGE, /* the framing around the message stays valid */
    CORRUPTION_SIZE,    /* the message may exceed the size limit */
    CORRUPTION_CONNECTION,
    CORRUPTION_FRAMES, /* random HTTP/2 frames follow each request */
    CORRUPTIONS
};

struct envelope {
    struct arena arena; /* holds the strings and the headers */
    const char *method; /* "POST" */
    const char *target; /* the path and the query */
    struct wire_header *headers;
    size_t n_headers;

    bool is_chunked, is_http10; /* only for HTTP/1 */
    size_t window_bytes;        /* only for HTTP/2 */
    bool ends_streams;          /* a client-streaming call is half-closed */
    size_t send_bytes;          /* per connection and iteration */
    enum corruption corruption;
    enum ending ending;
    uint64_t ending_ms; /* counted from the first byte */
};

/*
 * Seed 0 gives the envelope of an ordinary client. is_route means that path
 * belongs to a plain HTTP route, and not to a method. path is borrowed.
 */
void envelope_init(struct envelope *e, uint64_t seed, const char *path,
                   bool is_route);
/* Both strings are borrowed. */
void envelope_add_header(struct envelope *e, const char *name,
                         const char *value);
void envelope_print(const struct envelope *e);
void envelope_release(struct envelope *e);

/* Truncate b, change some of its bytes, or repeat a part of it. */
void envelope_corruption(uint64_t *rng, struct buffer *b);
/* Repeat a part of b until it has up to a few megabytes. */
void envelope_inflate(uint64_t *rng, struct buffer *b);

#endif
