/*
 * envelope.c - random request lines, queries and headers.
 */
#include "tests/hostile/envelope.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/hostile/machine.h"

#define LARGE_BYTES INT64_C(60000) /* a little below the header limit */

/*
 * The dictionary has the one-word string literals of the code that reads
 * queries and headers, so it includes the names of new ones. tests/tests.mk
 * generates it.
 */
extern const char *const dictionary[];
extern const size_t dictionary_length;

/* These headers have an effect only if their value has a certain form. A header
 * and its companion are sent together. */
static const struct {
    struct wire_header header, second_header;
} typical[] = {
    {.header = {"authorization", "Bearer a.b.c"}},
    {.header = {"client-api-version", "3.5"}},
    {.header = {"connection", "close"}},
    {.header = {"content-length", "3000000"}},
    {.header = {"content-type", "application/grpc+proto;a"}},
    {.header = {"content-type", "application/json"}},
    {.header = {"expect", "100-continue"}},
    {.header = {"grpc-encoding", "gzip"}},
    {.header = {"grpc-metadata-hasleader", "true"}},
    {.header = {"grpc-timeout", "99999999H"}},
    {.header = {"grpc-timeout", "1S"}},
    {.header = {"grpc-timeout", "1500u"}},
    {.header = {"hasleader", "true"}},
    {.header = {"if-none-match", "\"0\""}},
    {.header = {"pawl-min-revision", "1000000"}},
    {.header = {"pawl-progress-ms", "100"}},
    {.header = {"token", "a.1000000"}},
    {{"connection", "upgrade"}, {"upgrade", "h2c"}},
    {{"origin", "http://localhost:2379"}, {"host", "localhost:2379"}},
    {{"origin", "https://[::1]:2379"}, {"host", "[::1]"}},
    {{"pawl-fence-key-bin", "ay8wMDAwMDAvMQ"}, {"pawl-fence-token", "2"}},
    {{"pawl-session", "1.1"}, {"pawl-sequence", "1"}},
};

static bool one_in(uint64_t *rng, uint64_t n)
{
    return draw(rng, n) == 0;
}

static const char *draw_word(uint64_t *rng)
{
    return dictionary[draw(rng, dictionary_length)];
}

/* Repeat text until it has about this many bytes. */
static const char *repeat(struct envelope *e, const char *text, int64_t bytes)
{
    size_t size = strlen(text), n = 1 + (size_t)bytes / MAX(size, 1);
    char *all = arena_alloc(&e->arena, n * size + 1);

    for (size_t i = 0; i < n; i++) {
        memcpy(all + i * size, text, size + 1);
    }
    return all;
}

static const char *draw_value(struct envelope *e, uint64_t *rng)
{
    static const char *const values[] = {
        "true", "1",   "-1",   "18446744073709551616",
        "%",    "%00", "%s%n", ",",
        ".",    "[",   "/",    "\"\\\xff"};
    const char *value = one_in(rng, 3)
                            ? draw_word(rng)
                            : values[draw(rng, ARRAY_LENGTH(values))];

    if (one_in(rng, 8)) {
        return "";
    }
    return one_in(rng, 6)
               ? repeat(e, value,
                        PICK(rng, 500, 9000, LARGE_BYTES, 2 * LARGE_BYTES))
               : value;
}

static void extend_target(struct envelope *e, const char *text)
{
    e->target = arena_printf(&e->arena, "%s%s", e->target, text);
}

/* The query consists of a few parameters, which may be repeated many times. */
static void draw_query(struct envelope *e, uint64_t *rng)
{
    const char *query = "";

    for (int64_t n = PICK(rng, 2, 4, 6, 8); n > 0; n--) {
        const char *name = draw_word(rng);
        const char *value = one_in(rng, 3) ? draw_value(e, rng) : "";

        query = arena_printf(&e->arena, "%s%s%s%s&", query, name,
                             value[0] != '\0' ? "=" : "", value);
    }
    extend_target(e, "?");
    extend_target(e, repeat(e, query,
                            PICK(rng, 0, 0, 9000, LARGE_BYTES, LARGE_BYTES,
                                 LARGE_BYTES)));
}

static void draw_request_line(struct envelope *e, uint64_t *rng, bool is_route)
{
    static const char *const methods[] = {"GET",     "HEAD",    "POST", "PUT",
                                          "OPTIONS", "CONNECT", "NONE"};
    bool is_folder = e->target[strlen(e->target) - 1] == '/';

    if (one_in(rng, is_route ? 6 : 30)) {
        e->method = methods[draw(rng, ARRAY_LENGTH(methods))];
    }
    if (is_folder && one_in(rng, 2)) {
        extend_target(e, draw_word(rng));
    } else if (one_in(rng, 30)) {
        extend_target(e, draw_value(e, rng));
    }
    if (is_route && !one_in(rng, 4)) {
        draw_query(e, rng);
    }
}

static void draw_header(struct envelope *e, uint64_t *rng)
{
    size_t i = draw(rng, ARRAY_LENGTH(typical));
    struct wire_header h = typical[i].header,
                       second_header = typical[i].second_header;
    bool is_word = one_in(rng, 3);
    size_t n = 1;

    h.name = is_word ? draw_word(rng) : h.name;
    h.value = is_word || one_in(rng, 3) ? draw_value(e, rng) : h.value;
    if (strlen(h.value) < 30 && one_in(rng, 20)) {
        n = ENVELOPE_HEADERS_MAX / 4;
    }
    while (n-- > 0) {
        envelope_add_header(e, h.name, h.value);
    }
    if (!is_word && second_header.name != nullptr) {
        envelope_add_header(e, second_header.name, second_header.value);
    }
}

/* Each oddity is rare enough that most requests still reach their handler. */
void envelope_init(struct envelope *e, uint64_t seed, const char *path,
                   bool is_route)
{
    uint64_t *rng = &seed;

    *e = (struct envelope){.method = is_route ? "GET" : "POST",
                           .target = path,
                           .window_bytes = WIRE_WINDOW_MAX,
                           .send_bytes = SIZE_MAX};
    arena_init(&e->arena);
    e->headers =
        arena_alloc(&e->arena, ENVELOPE_HEADERS_MAX * sizeof(e->headers[0]));
    if (seed == 0) {
        return;
    }
    draw_request_line(e, rng, is_route);
    for (int64_t n = PICK(rng, 0, 0, 1, 1, 3); n > 0; n--) {
        draw_header(e, rng);
    }
    if (one_in(rng, 3)) {
        envelope_add_header(e, "grpc-timeout",
                            arena_printf(&e->arena, "%" PRId64 "m",
                                         PICK(rng, 0, 1, 1, 2, 5, 20)));
    }
    e->is_chunked = one_in(rng, 4);
    e->is_http10 = one_in(rng, 10);
    e->ends_streams = one_in(rng, 2);
    if (one_in(rng, 6)) {
        e->window_bytes = (size_t)PICK(rng, 0, 7, WIRE_WINDOW_DEFAULT);
    }
    if (one_in(rng, 10)) {
        e->send_bytes = (size_t)PICK(rng, 3, 50, 1000);
    }
    e->corruption = one_in(rng, 4) ? (enum corruption)draw(rng, CORRUPTIONS)
                                   : CORRUPTION_NONE;
    e->ending = one_in(rng, 2) ? (enum ending)draw(rng, ENDINGS) : ENDING_NONE;
    e->ending_ms = (uint64_t)PICK(rng, 0, 1, 3, 5, 10, 20);
}

void envelope_add_header(struct envelope *e, const char *name,
                         const char *value)
{
    ASSERT(e->n_headers < ENVELOPE_HEADERS_MAX);
    e->headers[e->n_headers++] = (struct wire_header){name, value};
}

void envelope_print(const struct envelope *e)
{
    static const char *const endings[ENDINGS] = {"stays", "cancels",
                                                 "half-closes", "disconnects"};
    static const char *const corruptions[CORRUPTIONS] = {
        "nothing", "messages", "sizes", "bytes", "frames"};

    printf("    %s %.150s (%zu bytes), with %zu headers\n", e->method,
           e->target, strlen(e->target), e->n_headers);
    for (size_t i = 0; i < e->n_headers; i++) {
        const struct wire_header *h = &e->headers[i];

        if (i == 0 || h->name != h[-1].name) {
            printf("    %s: %.40s (%zu bytes)\n", h->name, h->value,
                   strlen(h->value));
        }
    }
    printf("    the client damages %s, and %s after %" PRIu64 " ms\n",
           corruptions[e->corruption], endings[e->ending], e->ending_ms);
}

void envelope_release(struct envelope *e)
{
    arena_release(&e->arena);
}

static void repeat_part(uint64_t *rng, struct buffer *b, size_t at,
                        int64_t bytes)
{
    size_t size = 1 + draw(rng, MIN(b->size - at, 16));
    struct buffer longer = {};

    buffer_append(&longer, b->data, at);
    for (; bytes > 0; bytes -= (int64_t)size) {
        buffer_append(&longer, b->data + at, size);
    }
    buffer_append(&longer, b->data + at, b->size - at);
    buffer_release(b);
    *b = longer;
}

void envelope_corruption(uint64_t *rng, struct buffer *b)
{
    for (int64_t n = PICK(rng, 1, 1, 3); n > 0 && b->size > 0; n--) {
        size_t at = draw(rng, b->size);

        if (one_in(rng, 3)) {
            b->size = at;
        } else if (one_in(rng, 3)) {
            repeat_part(rng, b, at, PICK(rng, 1, 1000, 50000));
        } else {
            b->data[at] = (uint8_t)draw(rng, 256);
        }
    }
}

void envelope_inflate(uint64_t *rng, struct buffer *b)
{
    if (b->size > 0) {
        size_t at = draw(rng, b->size);

        repeat_part(rng, b, at, PICK(rng, 300000, 300000, 2200000, 4400000));
    }
}
