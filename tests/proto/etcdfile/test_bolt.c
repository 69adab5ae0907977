/*
 * test_bolt.c - what the writer writes, the reader reads; and the reader
 * rejects corruption. tests/e2e/ shows that etcd agrees with both.
 */
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/bytes.h"
#include "proto/etcdfile/internal.h"
#include "tests/suite.h"

static const char *const buckets[] = {"empty", "pairs"};
#define PAIRS 1

struct shape {
    size_t n, value_size;
};

static struct slice key_of(size_t i)
{
    static char key[32];

    snprintf(key, sizeof(key), "%08zu", i);
    return slice_of_text(key);
}

static struct bolt_header
write_once(struct shape s, const struct bolt_header *header, struct buffer *out)
{
    struct bolt_writer *w =
        bolt_writer_new(buckets, ARRAY_LENGTH(buckets), header, out);
    uint8_t *value = mem_alloc(s.value_size + 1, 1);
    struct bolt_header result;

    for (size_t i = 0; i < s.n; i++) {
        memset(value, (int)i, s.value_size);
        ck_assert(
            bolt_put(w, PAIRS, key_of(i), (struct slice){value, s.value_size}));
    }
    result = bolt_finish(w);
    bolt_writer_free(w);
    free(value);
    return result;
}

static struct buffer write_file(struct shape s)
{
    struct bolt_header header = write_once(s, nullptr, nullptr);
    struct buffer file = {};

    (void)write_once(s, &header, &file);
    ck_assert_uint_eq(file.size, header.n_pages * BOLT_PAGE_BYTES);
    return file;
}

/* context is the shape that was read so far. */
static bool count_pair(void *context, struct slice key, struct slice value)
{
    struct shape *seen = context;
    uint8_t byte = (uint8_t)seen->n;

    return slice_equal(key, key_of(seen->n++)) &&
           value.size == seen->value_size &&
           (value.size == 0 ||
            (value.data[0] == byte && value.data[value.size - 1] == byte));
}

static struct page_header *page_at(const struct buffer *file, size_t id)
{
    return (void *)(file->data + id * BOLT_PAGE_BYTES);
}

static const struct shape shapes[] = {
    {0, 0},       {1, 0}, {3000, 0}, {2, 100000}, /* larger than a leaf */
    {100, 20000}, /* leaves for one full branch */
    {101, 20000}, /* and one more */
    {1000, 2048},
};

TEST(written_pairs_are_read_and_no_branch_has_one_child,
     .runs = ARRAY_LENGTH(shapes))
{
    struct buffer file = write_file(shapes[_i]);
    struct shape seen = {0, shapes[_i].value_size};
    struct bolt b;

    ck_assert(bolt_open(&b, slice_of_buffer(&file)));
    ck_assert_int_eq(bolt_each(&b, "empty", count_pair, &seen), BOLT_OK);
    ck_assert_int_eq(bolt_each(&b, "pairs", count_pair, &seen), BOLT_OK);
    ck_assert_uint_eq(seen.n, shapes[_i].n);
    seen.n -= seen.n > 0; /* count_pair() checks that it is the last pair */
    ck_assert_int_eq(bolt_last(&b, "pairs", count_pair, &seen), BOLT_OK);
    ck_assert_uint_eq(seen.n, shapes[_i].n);
    ck_assert_int_eq(bolt_each(&b, "other", count_pair, &seen), BOLT_NO_BUCKET);
    for (size_t id = 0; id < file.size / BOLT_PAGE_BYTES; id++) {
        const struct page_header *h = page_at(&file, id);

        ck_assert(h->kind != PAGE_BRANCH || h->n_elements >= 2);
        id += h->overflow;
    }
    buffer_release(&file);
}

TEST(values_of_half_a_page_fill_the_pages)
{
    struct buffer file = write_file((struct shape){1000, 2048});

    ck_assert_uint_lt(file.size, 1000 * 2048 * 11 / 10);
    buffer_release(&file);
}

TEST(key_that_is_out_of_order_is_not_written)
{
    struct bolt_writer *w = bolt_writer_new(buckets, 1, nullptr, nullptr);
    const struct slice none = {};

    ck_assert(!bolt_put(w, 0, none, none));
    ck_assert(bolt_put(w, 0, key_of(2), none));
    ck_assert(!bolt_put(w, 0, key_of(2), none));
    ck_assert(!bolt_put(w, 0, key_of(1), none));
    bolt_writer_free(w);
}

/* The file of four values of 16,000 bytes has these pages. */
enum { LEAF = 2, LAST_LEAF = 11, BRANCH = 19, ROOT = 20 };
#define AT(page, offset) ((page) * BOLT_PAGE_BYTES + (offset))

static const struct {
    size_t offset;
    uint8_t byte;
    const char *error;
} corruptions[] = {
    {AT(0, 32), 3, "meta page"},
    {AT(1, 32), 3, "meta page"},
    {AT(LEAF, 0), 3, "invalid header"},   /* its id */
    {AT(LEAF, 8), 16, "invalid header"},  /* its kind */
    {AT(LEAF, 11), 99, "invalid header"}, /* its number of elements */
    {AT(LEAF, 15), 1, "invalid header"},  /* its overflow */
    {AT(LEAF, 16), 1, "invalid flags"},
    {AT(LEAF, 23), 1, "beyond its page"},
    {AT(LEAF, 27), 1, "beyond its page"},
    {AT(LEAF, 31), 255, "beyond its page"},
    {AT(BRANCH, 24), 99, "out of range"},
    {AT(BRANCH, 24), BRANCH, "not form a valid B+tree"},
    {AT(BRANCH, 24), LAST_LEAF, "out of order"},
    {AT(ROOT, 44), 15, "bucket has an invalid header"},
};

static bool accept_pair(void *context, struct slice key, struct slice value)
{
    (void)context;
    (void)key;
    (void)value;
    return true;
}

TEST(corruption_is_rejected_with_its_reason, .runs = ARRAY_LENGTH(corruptions))
{
    struct buffer file = write_file((struct shape){4, 16000});
    struct bolt b;

    ck_assert_uint_eq(page_at(&file, BRANCH)->kind, PAGE_BRANCH);
    file.data[corruptions[_i].offset] = corruptions[_i].byte;
    ck_assert(!bolt_open(&b, slice_of_buffer(&file)) ||
              bolt_each(&b, "pairs", accept_pair, nullptr) == BOLT_CORRUPT);
    ck_assert_msg(strstr(b.error, corruptions[_i].error) != nullptr, "%s",
                  b.error);
    buffer_release(&file);
}

TEST(file_without_its_last_page_is_rejected)
{
    struct buffer file = write_file((struct shape){4, 16000});
    struct bolt b;

    file.size -= BOLT_PAGE_BYTES;
    ck_assert(!bolt_open(&b, slice_of_buffer(&file)));
    ck_assert_str_eq(b.error, "unexpected end of file");
    buffer_release(&file);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
