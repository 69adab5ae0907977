/* test_index.c - random changes, compared with a model: a sorted array. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "raft/base.h"
#include "server/kv/index.h"
#include "tests/suite.h"

#define KEYS 3000u

struct element {
    struct index_item item;
    bool is_in;
    int64_t touched, created;
    char key[24];
};

static struct element elements[KEYS]; /* in key order */
static struct index *ix;
static int64_t now;

static struct slice key_of(unsigned i)
{
    return (struct slice){(uint8_t *)elements[i].key, strlen(elements[i].key)};
}

static unsigned n_asked; /* calls of created() */

static int64_t created(const struct index_item *item)
{
    n_asked++;
    return ((const struct element *)item)->created;
}

static void setup(void)
{
    ix = index_new();
    index_set_created(ix, created);
    n_asked = 0;
    now = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        struct element *t = &elements[i];

        /* Keys have different lengths, so that some are prefixes of others. */
        *t = (struct element){};
        snprintf(t->key, sizeof(t->key), i % 3 == 0 ? "k%05u" : "k%05u/%u",
                 i - i % 3, i % 3);
        t->item.key = (uint8_t *)t->key;
        t->item.key_size = (uint32_t)strlen(t->key);
    }
}

static size_t model_rank(unsigned end)
{
    size_t n = 0;

    for (unsigned i = 0; i < end; i++) {
        n += elements[i].is_in && elements[i].item.live;
    }
    return n;
}

static void insert(unsigned i, bool live)
{
    elements[i].item.live = live;
    elements[i].is_in = true;
    elements[i].touched = ++now;
    elements[i].created = now / 3; /* some are equal */
    index_insert(ix, &elements[i].item);
    index_touch(ix, &elements[i].item, now);
}

static void change_one(struct rng *g)
{
    unsigned i = (unsigned)rng_below(g, KEYS);
    struct element *t = &elements[i];

    if (!t->is_in) {
        insert(i, rng_below(g, 2) == 0);
    } else if (rng_below(g, 3) == 0) {
        index_remove(ix, &t->item);
        t->is_in = false;
    } else {
        index_set_live(ix, &t->item, !t->item.live);
        t->touched = ++now;
        t->created = t->item.live ? now / 3 : t->created;
        index_touch(ix, &t->item, now);
    }
}

/* Walk the index and the model from item `from` on, and compare them. */
static void compare_walk(unsigned from, bool live_only)
{
    struct index_cursor c;
    struct index_item *item = index_seek(ix, key_of(from), live_only, &c);

    for (unsigned i = from; i < KEYS; i++) {
        if (elements[i].is_in && (elements[i].item.live || !live_only)) {
            ck_assert_ptr_eq(item, &elements[i].item);
            item = index_next(&c);
        }
    }
    ck_assert_ptr_null(item);
    ck_assert_ptr_null(index_next(&c));
}

/*
 * Check that the walk returns all items that changed since `since`. Returns the
 * number of other items that it returned.
 */
static size_t compare_touched(unsigned from, int64_t since)
{
    struct index_cursor c;
    struct index_item *item = index_seek_touched(ix, key_of(from), since, &c);
    size_t others = 0;

    for (unsigned i = from; i < KEYS; i++) {
        bool expected = elements[i].is_in && elements[i].touched >= since;

        if (item == &elements[i].item) {
            others += !expected;
            item = index_next(&c);
        } else {
            ck_assert(!expected);
        }
    }
    ck_assert_ptr_null(item);
    return others;
}

static void compare_oldest(unsigned from, unsigned to)
{
    const struct slice end = key_of(to);
    const struct element *oldest = nullptr;

    for (unsigned i = from; i < to; i++) {
        if (elements[i].is_in && elements[i].item.live &&
            (oldest == nullptr || elements[i].created < oldest->created)) {
            oldest = &elements[i];
        }
    }
    ck_assert_ptr_eq(index_oldest(ix, key_of(from), &end), oldest);
}

static void compare(struct rng *g)
{
    unsigned i = (unsigned)rng_below(g, KEYS);

    index_check(ix);
    ck_assert_uint_eq(index_count(ix), model_rank(KEYS));
    ck_assert_uint_eq(index_rank(ix, key_of(i)), model_rank(i));
    ck_assert_ptr_eq(index_find(ix, key_of(i)),
                     elements[i].is_in ? &elements[i].item : nullptr);
    compare_walk(i, false);
    compare_walk(i, true);
    (void)compare_touched(i, now - (int64_t)rng_below(g, 500));
    compare_oldest(i, (unsigned)rng_below(g, KEYS));
    compare_oldest(0, KEYS - 1);
}

TEST(random_changes_agree_with_the_model)
{
    struct rng g;

    rng_init(&g, 1);
    setup();
    for (unsigned round = 0; round < 400; round++) {
        for (unsigned i = 0; i < 100; i++) {
            change_one(&g);
        }
        compare(&g);
    }
    index_free(ix, nullptr);
}

TEST(index_grows_and_shrinks_in_ascending_and_descending_key_order)
{
    struct rng g;

    rng_init(&g, 2);
    setup();
    for (unsigned i = 0; i < KEYS; i++) {
        insert(i, true);
    }
    compare(&g);
    for (unsigned i = 0; i < KEYS; i++) {
        index_remove(ix, &elements[i].item);
        elements[i].is_in = false;
        if (i % 100 == 0) {
            compare(&g);
        }
    }
    for (unsigned i = KEYS; i-- > 0;) {
        insert(i, true);
    }
    compare(&g);
    (void)compare_touched(0, 1);
    for (unsigned i = KEYS; i-- > 0;) {
        index_remove(ix, &elements[i].item);
        elements[i].is_in = false;
    }
    compare(&g);
    ck_assert_uint_eq(index_count(ix), 0);
    index_free(ix, nullptr);
}

TEST(dead_items_are_found_but_not_counted)
{
    struct index_cursor c;

    setup();
    insert(1, false);
    insert(2, true);
    ck_assert_ptr_eq(index_find(ix, key_of(1)), &elements[1].item);
    ck_assert_uint_eq(index_count(ix), 1);
    ck_assert_uint_eq(index_rank(ix, key_of(2)), 0);
    ck_assert_ptr_eq(index_seek(ix, key_of(0), true, &c), &elements[2].item);
    ck_assert_ptr_eq(index_seek(ix, key_of(0), false, &c), &elements[1].item);
    compare_oldest(0, 2);
    index_free(ix, nullptr);
}

TEST(key_may_be_shorter_than_the_prefix_that_all_items_share)
{
    setup();
    insert(1, true);
    insert(2, true);
    ck_assert_uint_eq(index_rank(ix, slice_of_text("k")), 0);
    ck_assert_uint_eq(index_rank(ix, slice_of_text("l")), 2);
    index_free(ix, nullptr);
}

TEST(oldest_item_is_found_after_it_has_moved_to_another_leaf)
{
    setup();
    for (unsigned i = 0; i < 200; i++) {
        insert(i, true);
    }
    for (unsigned i = 200; i-- > 0;) {
        index_remove(ix, &elements[i].item);
        elements[i].is_in = false;
        index_check(ix);
        compare_oldest(i - i / 8, 200);
    }
    index_free(ix, nullptr);
}

/* A leaf has 64 items at most, and the first one is always visited. */
TEST(a_walk_over_changes_visits_only_their_leaves)
{
    setup();
    for (unsigned i = 0; i < KEYS; i++) {
        insert(i, true);
    }
    index_touch(ix, &elements[100].item, now + 1);
    index_touch(ix, &elements[2000].item, now + 2);
    elements[100].touched = now + 1;
    elements[2000].touched = now + 2;
    ck_assert_uint_le(compare_touched(0, now + 1), 190);
    ck_assert_uint_le(compare_touched(0, now + 2), 127);
    ck_assert_uint_le(compare_touched(0, now + 3), 64);
    index_free(ix, nullptr);
}

/* This also holds after the older items were deleted, one after the other. */
TEST(search_for_the_oldest_item_visits_few_leaves)
{
    const struct slice end = {(const uint8_t *)"l", 1};
    struct rng g;

    setup();
    rng_init(&g, 1);
    for (unsigned n = 0; n < KEYS; n++) { /* in a random order */
        unsigned i = (unsigned)rng_below(&g, KEYS);

        while (elements[i].is_in) {
            i = (i + 1) % KEYS;
        }
        insert(i, true);
    }
    for (unsigned n = 0; n < KEYS; n++) {
        struct index_item *oldest = index_oldest(ix, key_of(0), &end);

        index_set_live(ix, oldest, false);
        index_touch(ix, oldest, ++now);
    }
    ck_assert_ptr_null(index_oldest(ix, key_of(0), &end));
    ck_assert_uint_le(n_asked, KEYS * 64 * 4);
    index_free(ix, nullptr);
}

TEST(empty_index_has_no_items)
{
    struct index_cursor c;

    setup();
    ck_assert_ptr_null(index_find(ix, key_of(0)));
    ck_assert_ptr_null(index_seek(ix, key_of(0), false, &c));
    ck_assert_ptr_null(index_next(&c));
    ck_assert_uint_eq(index_rank(ix, key_of(0)), 0);
    index_free(ix, nullptr);
    index_free(nullptr, nullptr);
}

TEST(search_among_items_of_one_revision_visits_few_leaves)
{
    setup();
    for (unsigned i = 0; i < KEYS; i++) {
        now = 0;
        insert(i, true);
    }
    n_asked = 0;
    ck_assert_ptr_eq(index_oldest(ix, key_of(100), nullptr),
                     &elements[100].item);
    ck_assert_uint_le(n_asked, 64 * 4);
    elements[2000].created = -1; /* the search visits its leaf first */
    index_touch(ix, &elements[2000].item, now);
    elements[2000].created = 0;
    compare_oldest(100, KEYS - 1);
    index_free(ix, nullptr);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
