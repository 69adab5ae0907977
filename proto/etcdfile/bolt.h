/*
 * bolt.h - the file format of bbolt, etcd's database: named buckets, each a
 * B+tree of keys and values. README.md has the layout.
 *
 *     read    bolt_open(), then bolt_each() for each bucket
 *     write   bolt_writer_new(), bolt_put() ..., bolt_finish()
 *
 * No I/O and no global state.
 */
#ifndef PAWL_BOLT_H
#define PAWL_BOLT_H

#include "proto/base/base.h"

/* ---- reading ------------------------------------------------------------- */

/*
 * A file that is being read. It is not trusted: each offset, size and page id
 * is checked.
 */
struct bolt {
    struct slice pages; /* the used part of the file; borrowed */
    size_t page_bytes;
    uint64_t root;     /* the page id of the tree of buckets */
    const char *error; /* why a function failed; a constant string */
};

/* True if these bytes begin as a bbolt file does. */
bool bolt_has_magic(struct slice file);
/* Returns false if the file is corrupt, truncated or of another kind. */
bool bolt_open(struct bolt *b, struct slice file);

/* key and value point into the file. Return false to end the walk. */
typedef bool bolt_visit(void *context, struct slice key, struct slice value);

enum [[nodiscard]] bolt_status {
    BOLT_OK,
    BOLT_STOPPED, /* visit has returned false */
    BOLT_NO_BUCKET,
    BOLT_CORRUPT, /* see error; some pairs may have been visited */
};

/* Visit the pairs of a bucket, ascending by key. */
enum bolt_status bolt_each(struct bolt *b, const char *bucket,
                           bolt_visit *visit, void *context);
/* Visit only the last pair of a bucket, if there is one. */
enum bolt_status bolt_last(struct bolt *b, const char *bucket,
                           bolt_visit *visit, void *context);

/* ---- writing ------------------------------------------------------------- */

#define BOLT_PAGE_BYTES 4096

/* The root and the size of the file, as stored in the two meta pages. */
struct bolt_header {
    uint64_t root, n_pages;
};

/*
 * A writer appends pages to a buffer, which the caller may drain at any time.
 * The file begins with its header, but that is known only at the end. So the
 * writer runs twice, with the same calls: first without output, to get the
 * header.
 */
struct bolt_writer;

/*
 * buckets has the names of the buckets, ascending. It and out are borrowed
 * until bolt_writer_free(). header and out are both NULL in the first pass.
 */
struct bolt_writer *bolt_writer_new(const char *const *buckets,
                                    size_t n_buckets,
                                    const struct bolt_header *header,
                                    struct buffer *out);
void bolt_writer_free(struct bolt_writer *w); /* NULL is fine */

/*
 * Add a pair, which is copied, to buckets[bucket]. Calls for different buckets
 * may be interleaved. Returns false, and adds nothing, if the key is empty or
 * not above the last key of that bucket.
 */
bool bolt_put(struct bolt_writer *w, size_t bucket, struct slice key,
              struct slice value);
/* Write the remaining pages. */
struct bolt_header bolt_finish(struct bolt_writer *w);

#endif
