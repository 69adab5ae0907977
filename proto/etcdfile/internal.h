/*
 * internal.h - the structs of a bbolt file, for boltread.c and boltwrite.c.
 * Numbers have the byte order of the machine, as in bbolt. A struct in a file
 * may be unaligned, so it is always copied.
 */
#ifndef PAWL_ETCDFILE_INTERNAL_H
#define PAWL_ETCDFILE_INTERNAL_H

#include <string.h>

#include "proto/etcdfile/bolt.h"

#define BOLT_MAGIC 0xED0CDAEDu
#define BOLT_VERSION 2
#define BOLT_META_PAGES 2

enum { PAGE_BRANCH = 1, PAGE_LEAF = 2, PAGE_META = 4 };

struct page_header {
    uint64_t id;
    uint16_t kind;
    uint16_t n_elements; /* the elements follow this header */
    uint32_t overflow;   /* further pages of this node; they have no header */
};

struct meta_page {
    struct page_header header;
    uint32_t magic, version, page_bytes, flags;
    /* The bucket_header of the tree of buckets. */
    uint64_t root, sequence;
    uint64_t freelist; /* a page id; all ones: none is stored */
    uint64_t n_pages;
    uint64_t transaction; /* the meta page with the higher number is current */
    uint64_t checksum;
};

/* In both kinds of elements, key_offset counts from the element itself. */
struct branch_element {
    uint32_t key_offset, key_size; /* the first key of the child */
    uint64_t child;
};

#define LEAF_IS_BUCKET 1
struct leaf_element {
    uint32_t flags;
    uint32_t key_offset, key_size;
    uint32_t value_size; /* the value follows the key */
};

#define ELEMENT_BYTES 16

/* The value of a bucket in the tree of buckets. */
struct bucket_header {
    /* A page id; 0: the bucket's only leaf follows this header. */
    uint64_t root;
    uint64_t sequence;
};

static_assert(sizeof(struct page_header) == 16, "no padding");
static_assert(sizeof(struct meta_page) == 80, "no padding");
static_assert(sizeof(struct branch_element) == ELEMENT_BYTES, "no padding");
static_assert(sizeof(struct leaf_element) == ELEMENT_BYTES, "no padding");

/* FNV-1a of the fields between the header and the checksum. */
static inline uint64_t meta_checksum(const struct meta_page *m)
{
    uint8_t bytes[sizeof(*m)];
    uint64_t hash = UINT64_C(0xcbf29ce484222325);

    memcpy(bytes, m, sizeof(bytes));
    for (size_t i = sizeof(m->header); i < offsetof(struct meta_page, checksum);
         i++) {
        hash = (hash ^ bytes[i]) * UINT64_C(0x100000001b3);
    }
    return hash;
}

#endif
