/* test_changes.c - lists of changes, compared with a log of all changes. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/bytes.h"
#include "raft/base.h"
#include "server/kv/changes.h"
#include "tests/requests.h"
#include "tests/suite.h"

#define KEYS 900u
#define CHANGES_MAX 20000

struct logged {
    struct kv_change change; /* key and value are unused */
    char key[8], value[16];
};

static struct kv *kv;
static struct arena arena;
static struct logged *history;
static size_t n_history;
static struct rng rng;

static void setup(void)
{
    kv = kv_new();
    arena_init(&arena);
    history = mem_alloc(CHANGES_MAX, sizeof(*history));
    n_history = 0;
    rng_init(&rng, 1);
}

static void teardown(void)
{
    kv_free(kv);
    arena_release(&arena);
    free(history);
}

static void copy_text(char *to, size_t size, struct slice from)
{
    ck_assert_uint_lt(from.size, size);
    if (from.size > 0) {
        memcpy(to, from.data, from.size);
    }
    to[from.size] = '\0';
}

/* The newest change of the key in the log, or NULL. */
static const struct logged *last_of(const char *key)
{
    for (size_t i = n_history; i-- > 0;) {
        if (strcmp(history[i].key, key) == 0) {
            return &history[i];
        }
    }
    return nullptr;
}

/* The log has the pair that each change replaced. */
static void check_replaced(const struct kv_change *change, const char *key)
{
    const struct logged *before = last_of(key);
    char value[16];

    if (before == nullptr || before->change.deleted) {
        ck_assert_int_eq(change->replaced.mod_revision, 0);
        return;
    }
    copy_text(value, sizeof(value), change->replaced.value);
    ck_assert_str_eq(value, before->value);
    ck_assert_int_eq(change->replaced.mod_revision,
                     before->change.mod_revision);
    ck_assert_int_eq(change->replaced.version, before->change.version);
}

static void note_changes(void)
{
    size_t n;
    const struct kv_change *changes = kv_changes(kv, &n);

    for (size_t i = 0; i < n; i++) {
        struct logged *l = &history[n_history];

        copy_text(l->key, sizeof(l->key), changes[i].key);
        copy_text(l->value, sizeof(l->value), changes[i].value);
        check_replaced(&changes[i], l->key);
        l->change = changes[i];
        n_history++;
        ck_assert_uint_lt(n_history, CHANGES_MAX);
    }
}

static void put(unsigned key)
{
    Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;
    char name[8], value[16];

    snprintf(name, sizeof(name), "%03u", key % 1000);
    snprintf(value, sizeof(value), "v%zu", n_history);
    rq.key = text_bytes(name);
    rq.value = text_bytes(value);
    kv_begin(kv);
    ck_assert_int_eq(kv_put(kv, &rq, &arena, &rs), ST_OK);
    kv_end(kv);
    note_changes();
}

static void delete_range(unsigned from, unsigned to)
{
    Etcdserverpb__DeleteRangeRequest rq =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__DeleteRangeResponse rs =
        ETCDSERVERPB__DELETE_RANGE_RESPONSE__INIT;
    char key[8], end[8];

    snprintf(key, sizeof(key), "%03u", from % 1000);
    snprintf(end, sizeof(end), "%03u", to % 1000);
    rq.key = text_bytes(key);
    rq.range_end = text_bytes(end);
    kv_begin(kv);
    ck_assert_int_eq(kv_delete_range(kv, &rq, &arena, &rs), ST_OK);
    kv_end(kv);
    note_changes();
}

static void change_some(unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        unsigned key = (unsigned)rng_below(&rng, KEYS);

        if (rng_below(&rng, 10) == 0) {
            delete_range(key, key + 10);
        } else {
            put(key);
        }
        if (rng_below(&rng, 50) == 0) {
            kv_persisted(kv, kv_revision(kv));
        }
    }
}

/*
 * Changes must be sorted after each step, so that no step has to sort a whole
 * large revision.
 */
static void check_sorted(const struct changes *c)
{
    size_t i = 1;

    while (i < c->n_sorted &&
           (c->list[i - 1].mod_revision < c->list[i].mod_revision ||
            (c->list[i - 1].mod_revision == c->list[i].mod_revision &&
             c->list[i - 1].sub < c->list[i].sub))) {
        i++;
    }
    ck_assert_uint_ge(i, c->n_sorted);
}

/*
 * Walk from the revision `from` on, with lists of max changes, and compare with
 * the log.
 */
static void compare(const char *key, const char *end, bool open, int64_t from,
                    size_t max)
{
    int64_t to = kv_revision(kv);
    size_t at = 0;
    struct changes c;

    changes_init(&c, slice_of_text(key), slice_of_text(end), open, from, to);
    while (from <= to) {
        c.max = max;
        while (changes_walk(&c, kv, &(size_t){})) {
            check_sorted(&c);
            change_some(1); /* later than to: of no matter */
        }
        ck_assert_int_ge(c.to, from);
        for (size_t i = 0; i < c.n; i++, at++) {
            while (at < n_history &&
                   (history[at].change.mod_revision < from ||
                    strcmp(history[at].key, key) < 0 ||
                    (!open && strcmp(history[at].key, end) >= 0))) {
                at++;
            }
            ck_assert_uint_lt(at, n_history);
            ck_assert_int_eq(c.list[i].mod_revision,
                             history[at].change.mod_revision);
            ck_assert_int_eq(c.list[i].sub, history[at].change.sub);
            ck_assert(c.list[i].deleted == history[at].change.deleted);
            ck_assert(
                slice_equal(c.list[i].key, slice_of_text(history[at].key)));
        }
        from = c.to + 1;
        changes_continue(&c, to, 0);
    }
    changes_release(&c);
    for (; at < n_history && history[at].change.mod_revision <= to; at++) {
        ck_assert(strcmp(history[at].key, key) < 0 ||
                  (!open && strcmp(history[at].key, end) >= 0));
    }
}

TEST(walks_list_each_change_once_and_in_order)
{
    static const size_t max[] = {1, 3, 50, 8192};

    change_some(5000);
    for (size_t i = 0; i < ARRAY_LENGTH(max); i++) {
        compare("100", "300", false, 1, max[i]);
        compare("123", "124", false, 1, max[i]);
        compare("350", "", true, kv_revision(kv) / 2, max[i]);
        compare("0", "", true, kv_revision(kv) - 5, max[i]);
        compare("5", "6", false, 1, max[i]);
    }
}

/* _i: there is spare memory. */
TEST(walks_visit_each_of_many_keys_only_a_few_times, .runs = 2)
{
    const size_t n = 300000;
    size_t n_listed = 0, n_visited = 0, bytes_max = 0;
    struct changes c;

    for (size_t i = 0; i < n; i++) {
        Etcdserverpb__PutRequest rq = ETCDSERVERPB__PUT_REQUEST__INIT;
        Etcdserverpb__PutResponse rs = ETCDSERVERPB__PUT_RESPONSE__INIT;

        rq.key = text_bytes(arena_printf(&arena, "%06zu", i * 7919 % n));
        kv_begin(kv);
        ASSERT(kv_put(kv, &rq, &arena, &rs) == ST_OK);
        kv_end(kv);
    }
    changes_init(&c, slice_of_text("0"), slice_of_text(""), true, 1,
                 kv_revision(kv));
    while (c.from <= kv_revision(kv)) {
        while (changes_walk(&c, kv, &(size_t){})) {
            bytes_max = MAX(bytes_max, changes_bytes(&c));
        }
        for (size_t i = 0; i < c.n; i++) {
            if (c.list[i].mod_revision != (int64_t)n_listed++ + 2) {
                ck_abort_msg("change %zu is out of order", n_listed);
            }
        }
        n_visited += c.n_visited;
        changes_continue(&c, kv_revision(kv), (size_t)_i << 23);
    }
    changes_release(&c);
    ck_assert_uint_eq(n_listed, n);
    ck_assert(_i == 1 ? n_visited <= 10 * n : bytes_max <= 2 << 20);
}

/* Memory has a value until state.db has it; and the previous pair. */
TEST(put_pairs_are_found_by_their_revision)
{
    Mvccpb__KeyValue pair;
    int64_t previous;
    uint32_t sub = 9;

    put(7);
    put(7);
    delete_range(7, 8);
    put(7);
    ck_assert(kv_find_put(kv, slice_of_text("007"), 2, 0, &pair));
    ck_assert(pair.value.len == 2 && memcmp(pair.value.data, "v0", 2) == 0);
    ck_assert(kv_find_put(kv, slice_of_text("007"), 3, 0, &pair));
    ck_assert_int_eq(pair.version, 2);
    ck_assert_int_eq(pair.mod_revision, 3);
    ck_assert(kv_find_put(kv, slice_of_text("007"), 5, 0, &pair));
    ck_assert_int_eq(pair.create_revision, 5);
    ck_assert(!kv_find_previous(kv, slice_of_text("007"), 2, &previous, &sub));
    ck_assert(kv_find_previous(kv, slice_of_text("007"), 4, &previous, &sub));
    ck_assert_int_eq(previous, 3);
    ck_assert_uint_eq(sub, 0);
    ck_assert(!kv_find_previous(kv, slice_of_text("007"), 5, &previous, &sub));
    kv_persisted(kv, 5);
    while (kv_release(kv, 10)) {
    }
    ck_assert(!kv_find_put(kv, slice_of_text("007"), 2, 0, &pair));
    ck_assert(kv_find_put(kv, slice_of_text("007"), 5, 0, &pair));
}

TEST(change_is_found_only_at_its_own_position)
{
    put(7);
    put(8);
    delete_range(7, 9); /* revision 4 */
    for (int key = 7; key <= 9; key++) {
        struct slice name = slice_of_text(arena_printf(&arena, "%03d", key));

        for (int64_t revision = 1; revision <= 5; revision++) {
            for (int sub = 0; sub < 3; sub++) {
                bool is_put = revision == key - 5 && sub == 0;
                bool is_delete = revision == 4 && sub == key - 7;

                ck_assert_int_eq(
                    kv_has_change(kv, name, revision, (uint32_t)sub),
                    key < 9 && (is_put || is_delete));
            }
        }
    }
    ck_assert(
        !kv_find_put(kv, slice_of_text("009"), 2, 0, &(Mvccpb__KeyValue){}));
}

int main(void)
{
    return suite_run(setup, teardown);
}
