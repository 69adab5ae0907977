/*
 * test_retention.c - retained prefixes: the rules of the set, and a search that
 * compares every old read, by revision and by time, with a table of all states.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/base/bytes.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"

static struct state_machine m;
static struct statedb *db;

static void open_db(void)
{
    char path[300], error[300];

    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    ck_assert_msg(statedb_open(path, nullptr, 1, 2, &db, error,
                               sizeof(error)) == STATEDB_OK,
                  "%s", error);
    state_machine_init(&m, state_machine_fetch_statedb, db);
    ck_assert_int_eq(statedb_load(db, m.applier), STATEDB_OK);
}

static void close_db(void)
{
    state_machine_release(&m);
    statedb_close(db);
}

static void save(void)
{
    struct changeset *c;

    while ((c = applier_take_changes(m.applier)) != nullptr) {
        ck_assert_int_eq(statedb_write(db, &c, 1), STATEDB_OK);
        applier_persisted(m.applier, changeset_index(c));
        changeset_free(c);
    }
}

/* Returns the number of steps. */
static int finish(void)
{
    int n = 0;

    for (save(); !applier_is_compacted(m.applier); save()) {
        (void)applier_work(m.applier, 10);
        ck_assert_int_lt(++n, 10000);
    }
    applier_check(m.applier);
    return n;
}

static void restart(void)
{
    save();
    close_db();
    open_db();
}

static int64_t count_rows(void)
{
    struct statedb_hash h = {.revision = INT64_MAX};

    while (!h.done) {
        ck_assert_int_eq(statedb_hash(db, &h, 100), STATEDB_OK);
    }
    return (int64_t)h.n_rows;
}

static const struct retention *retention(void)
{
    return kv_retention(state_machine_kv(&m));
}

static enum status add(const char *prefix)
{
    return state_machine_command(
        &m, RETENTION_COMMAND(ADD, .prefix = text_bytes(prefix)));
}

static enum status compact(const char *prefix, int64_t revision)
{
    return state_machine_command(
        &m, RETENTION_COMMAND(COMPACT, .prefix = text_bytes(prefix),
                              .revision = revision));
}

static enum status remove_prefix(const char *prefix)
{
    return state_machine_command(
        &m, RETENTION_COMMAND(REMOVE, .prefix = text_bytes(prefix)));
}

static void put(const char *key, const char *value)
{
    ck_assert_int_eq(state_machine_put(&m, key, value, 0), ST_OK);
}

static void compact_all(void)
{
    ck_assert_int_eq(state_machine_compact(&m, state_machine_revision(&m)),
                     ST_OK);
    finish();
}

/* ---- the set ------------------------------------------------------------- */

TEST(prefix_must_be_valid_and_overlap_no_other)
{
    ck_assert_int_eq(add(""), ST_INVALID_RETENTION_PREFIX);
    ck_assert_int_eq(add(arena_printf(&m.arena, "%1025s", "")),
                     ST_INVALID_RETENTION_PREFIX);
    ck_assert_int_eq(add(arena_printf(&m.arena, "%1024s", "")), ST_OK);
    ck_assert_int_eq(add("shop/db/"), ST_OK);
    ck_assert_int_eq(add("shop/db/"), ST_OK);
    ck_assert_int_eq(add("shop/"), ST_RETENTION_OVERLAP);
    ck_assert_int_eq(add("shop/db/x"), ST_RETENTION_OVERLAP);
    ck_assert_str_eq(
        m.out.text,
        "pawl: the prefix overlaps a retained prefix: \"shop/db/\"");
    ck_assert_int_eq(add("shop/db0"), ST_OK);
    ck_assert_int_eq(add("shop/da"), ST_OK);
    ck_assert_uint_eq(retention()->n_prefixes, 4);
    /* It begins where the range of shop/db/ ends. */
    ck_assert(slice_equal(retention()->prefixes[3].prefix,
                          slice_of_text("shop/db0")));
}

TEST(number_of_prefixes_is_limited)
{
    for (int i = 0; i < RETENTION_PREFIXES_MAX; i++) {
        ck_assert_int_eq(add(arena_printf(&m.arena, "%d/", i)), ST_OK);
    }
    ck_assert_int_eq(add("more/"), ST_TOO_MANY_RETAINED);
    ck_assert_int_eq(add("7/"), ST_OK);
    ck_assert_int_eq(remove_prefix("7/"), ST_OK);
    restart();
    ck_assert_int_eq(add("more/"), ST_OK);
}

TEST(only_the_exact_prefix_is_compacted_or_removed)
{
    put("a/1", "x");
    ck_assert_int_eq(add("a/"), ST_OK);
    ck_assert_int_eq(compact("a/1", 2), ST_NOT_RETAINED);
    ck_assert_int_eq(remove_prefix("a"), ST_NOT_RETAINED);
    ck_assert_int_eq(compact("a/", 3), ST_FUTURE_REVISION);
    ck_assert_int_eq(compact("a/", 2), ST_OK);
    ck_assert_int_eq(compact("a/", 1), ST_OK);
    ck_assert_int_eq(add("a/"), ST_OK);
    ck_assert_int_eq(retention()->prefixes[0].compacted, 2);
    ck_assert_int_eq(remove_prefix("a/"), ST_OK);
    ck_assert_int_eq(remove_prefix("a/"), ST_NOT_RETAINED);
}

TEST(freeze_protects_the_history_and_nospace_does_not)
{
    ck_assert_int_eq(state_machine_command(&m, FREEZE_COMMAND(true)), ST_OK);
    ck_assert_int_eq(add("a/"), ST_OK);
    ck_assert_int_eq(compact("a/", 1), ST_CORRUPT);
    ck_assert_int_eq(remove_prefix("a/"), ST_CORRUPT);
    ck_assert_int_eq(state_machine_command(&m, FREEZE_COMMAND(false)), ST_OK);
    ck_assert_int_eq(
        state_machine_command(&m, ALARM_COMMAND(NOSPACE, true, .memberid = 1)),
        ST_OK);
    ck_assert_int_eq(compact("a/", 1), ST_OK);
    ck_assert_int_eq(remove_prefix("a/"), ST_OK);
    ck_assert(command_uses_space(RETENTION_COMMAND(ADD, .revision = 0)));
    ck_assert(!command_uses_space(RETENTION_COMMAND(COMPACT, .revision = 1)));
    ck_assert(!command_uses_space(RETENTION_COMMAND(REMOVE, .revision = 0)));
}

TEST(command_without_its_level_or_kind_changes_nothing)
{
    Pawl__Command__V1__Command *c =
        RETENTION_COMMAND(ADD, .prefix = text_bytes("a/"));

    c->level = 0;
    ck_assert_int_eq(state_machine_command(&m, c), ST_COMMAND_NOT_APPLIED);
    ck_assert_int_eq(
        state_machine_command(
            &m, RETENTION_COMMAND(NONE, .prefix = text_bytes("a/"))),
        ST_COMMAND_NOT_APPLIED);
    ck_assert_uint_eq(retention()->n_prefixes, 0);
}

static const struct {
    const char *key, *end; /* "~" stands for a zero byte */
    bool is_inside;
} ranges[] = {
    {"a/", "", true},      {"a/", "a0", true},      {"a/1", "a/2", true},
    {"a/1", "a00", false}, {"a/1", "~", false},     {"a", "a0", false},
    {"a0", "", false},     {"b\xff", "c", true},    {"b\xff\xff", "c1", false},
    {"c", "", false},      {"\xff\xff", "~", true}, {"\xff", "~", false},
};

TEST(range_is_retained_only_wholly_inside_a_prefix,
     .runs = ARRAY_LENGTH(ranges))
{
    struct slice end = *ranges[_i].end == '~'
                           ? (struct slice){(const uint8_t *)"", 1}
                           : slice_of_text(ranges[_i].end);

    ck_assert(add("a/") == ST_OK && add("b\xff") == ST_OK &&
              add("\xff\xff") == ST_OK);
    put("k", "1");
    compact_all();
    ck_assert_int_eq(kv_compacted_in(state_machine_kv(&m),
                                     slice_of_text(ranges[_i].key), end),
                     ranges[_i].is_inside ? -1 : 2);
}

TEST(invalid_rows_are_rejected)
{
    struct retention r = {};
    const struct slice a = slice_of_text("a"), ab = slice_of_text("ab");

#define SET(...) retention_set(&r, &(struct retention_row){__VA_ARGS__})
    ck_assert(!SET(.low = 1, .prefix = a) && SET(.prefix = a));
    ck_assert(!SET(.prefix = ab));
    ck_assert(!SET(.low = 5, .high = 5) && SET(.low = 5, .high = 9));
    ck_assert(!SET(.low = 8, .high = 12) && SET(.low = 5, .high = 10));
    ck_assert(SET(.low = 10, .high = 12) && r.n_gaps == 2);
    retention_release(&r);
}

TEST(recovery_records_a_gap_only_for_a_retained_prefix)
{
    ck_assert_int_eq(state_machine_command(&m, SKIP_COMMAND(.n_min = 5)),
                     ST_OK);
    ck_assert_uint_eq(retention()->n_gaps, 0);
    ck_assert_uint_eq(applier_level(m.applier), LEVEL_FIRST);
}

/* ---- space --------------------------------------------------------------- */

static size_t size_of_first(void)
{
    finish();
    return retained_bytes(&retention()->prefixes[0]);
}

TEST(size_counts_old_values_and_deletes_of_the_prefix)
{
    const char *value = arena_printf(&m.arena, "%10000s", "");
    size_t size;

    for (int i = 0; i < 100; i++) {
        put(arena_printf(&m.arena, "a/%d", i % 50), value);
        put("b", value);
    }
    ck_assert_int_eq(add("a/"), ST_OK);
    /* Writes meet a measurement that has passed only some of the keys. */
    for (int i = 0; i < 50; i++) {
        (void)applier_work(m.applier, 1);
        ck_assert_int_eq(
            state_machine_delete(&m, arena_printf(&m.arena, "a/%d", i), ""),
            ST_OK);
    }
    size = size_of_first();
    ck_assert(size > 1000000 && size < 1030000);
    compact_all();
    restart();
    ck_assert_uint_eq(size_of_first(), size);
    put("b", "");
    compact_all();
    ck_assert_int_eq(compact("a/", state_machine_revision(&m)), ST_OK);
    ck_assert_uint_eq(size_of_first(), 0);
    ck_assert_int_eq(count_rows(), 1);
}

TEST(quota_discounts_only_deletes_that_the_next_compaction_removes)
{
    struct kv *kv = state_machine_kv(&m);
    uint64_t without_one;

    ck_assert_int_eq(add("a/"), ST_OK);
    put("a/1", "x");
    put("b/1", "x");
    ck_assert_int_eq(state_machine_delete(&m, "a", "c"), ST_OK);
    compact_all();
    without_one = kv_quota_usage(kv, 10000);
    ck_assert_uint_lt(without_one, 10000);
    ck_assert_int_eq(compact("a/", state_machine_revision(&m)), ST_OK);
    finish();
    ck_assert_uint_eq(10000 - kv_quota_usage(kv, 10000),
                      2 * (10000 - without_one));
}

/* Each recovery puts a million revisions between two changes. */
TEST(sparse_history_is_removed_in_one_walk, .runs = 2)
{
    ck_assert_int_eq(add("a/"), ST_OK);
    for (int i = 0; i < 200; i++) {
        put(arena_printf(&m.arena, "a/%d", i % 100), "x");
        ck_assert_int_eq(
            state_machine_command(&m, SKIP_COMMAND(.n_min = 1000000)), ST_OK);
    }
    finish();
    ck_assert_int_eq(count_rows(), 200);
    ck_assert_int_eq(_i == 0 ? remove_prefix("a/")
                             : compact("a/", state_machine_revision(&m)),
                     ST_OK);
    ck_assert_int_lt(finish(), 40);
    ck_assert_int_eq(count_rows(), 100);
}

/* ---- times --------------------------------------------------------------- */

static void put_at(const char *key, uint32_t time_s, uint32_t uptime_added)
{
    Pawl__Command__V1__Command *c = PUT_COMMAND(.key = text_bytes(key));

    c->time = time_s;
    c->uptime_added = uptime_added;
    ck_assert_int_eq(state_machine_command(&m, c), ST_OK);
}

/* The outages before and after the wrong time hide it from all records but its
 * neighbours. In run 0 the clock was behind, and in run 1 ahead. */
TEST(compaction_keeps_the_evidence_of_a_wrong_clock, .runs = 2)
{
    const uint32_t wrong_s = _i == 0 ? 19000 : 21000;
    const struct revmeta_record now = {.time_s = 90000, .uptime_s = 5};

    ck_assert_int_eq(add("a/"), ST_OK);
    put_at("a/1", 1000, 1);
    put_at("b", 20000, 1);
    put_at("a/1", wrong_s, 1);
    put_at("b", 20002, 1);
    put_at("b", 80000, 1);
    compact_all();
    ck_assert_int_eq(revmeta_revision_at_time(applier_revmeta(m.applier), &now,
                                              _i == 0 ? 19500 : 20001),
                     REVMETA_UNCERTAIN);
}

TEST(removing_a_prefix_frees_its_revision_metadata)
{
    size_t bytes;

    ck_assert_int_eq(add("a/"), ST_OK);
    for (uint32_t i = 1; i <= 100; i++) {
        put_at(i % 2 == 0 ? "a/1" : "b", 1000 + i, 1);
    }
    compact_all();
    bytes = revmeta_memory_bytes(applier_revmeta(m.applier));
    ck_assert_int_eq(remove_prefix("a/"), ST_OK);
    finish();
    ck_assert_uint_eq(revmeta_memory_bytes(applier_revmeta(m.applier)) * 51,
                      bytes * 2);
}

/* ---- the search ---------------------------------------------------------- */

#define STEPS 120
#define REVISIONS_MAX (5 * STEPS)
#define FIRST_TIME_S 1000
#define NOT_RETAINED INT64_MAX

/* Key k is under the prefix k / 2. The last two are never retained. */
static const char *const keys[] = {"a/0", "a/1", "b/0", "b/1", "a0", "c"};
static const char *const prefixes[] = {"a/", "b/"};
#define N_KEYS ARRAY_LENGTH(keys)

static struct {
    struct {
        int64_t mod_revision[N_KEYS]; /* 0: the key does not exist */
        bool is_lost;
    } at[REVISIONS_MAX];
    /* The revision at the end of each second; 0: a recovery may have lost it.
     */
    int64_t revision_at[STEPS];
    int64_t revision, compacted, retained_from[3];
    uint32_t step;
    unsigned seed;
} model;

static unsigned below(size_t n)
{
    return (unsigned)((size_t)rand_r(&model.seed) % n);
}

static void run(Pawl__Command__V1__Command *c)
{
    c->time = FIRST_TIME_S + model.step;
    c->uptime_added = 1;
    ck_assert_int_eq(state_machine_command(&m, c), ST_OK);
}

static void write_key(size_t k)
{
    int64_t *now = model.at[model.revision + 1].mod_revision;
    bool deletes = model.at[model.revision].mod_revision[k] != 0 && !below(3);

    memcpy(now, model.at[model.revision++].mod_revision, sizeof(*now) * N_KEYS);
    now[k] = deletes ? 0 : model.revision;
    run(deletes ? DELETE_COMMAND(.key = text_bytes(keys[k]))
                : PUT_COMMAND(.key = text_bytes(keys[k])));
}

static void recover(void)
{
    int64_t low = model.revision;

    model.compacted = model.revision += 1 + below(4);
    for (int64_t r = low + 1; r <= model.revision; r++) {
        model.at[r] = model.at[low];
        model.at[r].is_lost = r < model.revision;
    }
    /* The lost writes came after the last one that was recovered. */
    for (uint32_t s = 0; s < model.step; s++) {
        model.revision_at[s] *= model.revision_at[s] != low;
    }
    run(SKIP_COMMAND(.revision = model.revision));
}

static void change_prefix(size_t p)
{
    ProtobufCBinaryData prefix = text_bytes(prefixes[p]);
    int64_t *from = &model.retained_from[p];
    int64_t revision = 1 + below((size_t)model.revision);

    if (*from == NOT_RETAINED) {
        *from = model.compacted;
        run(RETENTION_COMMAND(ADD, .prefix = prefix));
    } else if (below(5) == 0) {
        *from = NOT_RETAINED;
        run(RETENTION_COMMAND(REMOVE, .prefix = prefix));
    } else {
        *from = MAX(*from, revision);
        run(RETENTION_COMMAND(COMPACT, .prefix = prefix, .revision = revision));
    }
}

static void take_step(struct kv_pin *pin)
{
    unsigned choice = below(100);

    if (choice < 60) {
        write_key(below(N_KEYS));
    } else if (choice < 72 && model.compacted < model.revision) {
        int64_t revision = model.revision - below(4);

        model.compacted = MAX(model.compacted + 1, revision);
        run(COMPACT_COMMAND(.revision = model.compacted));
    } else if (choice < 82) {
        change_prefix(below(2));
    } else if (choice < 85 && model.compacted < model.revision) {
        recover();
    } else if (choice < 89) {
        restart();
    } else if (pin->kv == nullptr) {
        kv_pin(state_machine_kv(&m), pin);
    } else {
        kv_unpin(pin);
    }
    model.revision_at[model.step] = model.revision;
    (void)applier_work(m.applier, below(8));
    if (below(2) == 0) {
        save();
    }
}

static int64_t oldest_of(size_t k)
{
    return MIN(model.compacted, model.retained_from[k / 2]);
}

/* Returns the mod_revision of key k, 0 if it is missing, or -1 for an error. */
static int64_t read_key(size_t k, int64_t revision)
{
    Etcdserverpb__RangeResponse rs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    enum status st = state_machine_range(
        &m, &RANGE_REQUEST(.key = text_bytes(keys[k]), .revision = revision),
        &rs);

    return st != ST_OK ? -1 : rs.n_kvs > 0 ? rs.kvs[0]->mod_revision : 0;
}

/* The decisions of on_revision_at(). Returns -1 for an error. */
static int64_t read_key_at_time(size_t k, uint32_t second)
{
    const struct revmeta_record now = {.time_s = FIRST_TIME_S + model.step,
                                       .uptime_s = applier_uptime_s(m.applier)};
    int64_t found = revmeta_revision_at_time(applier_revmeta(m.applier), &now,
                                             FIRST_TIME_S + second);

    if (found < kv_compacted_in(state_machine_kv(&m), slice_of_text(keys[k]),
                                (struct slice){}) ||
        retention_precedes_loss(retention(), found)) {
        return -1;
    }
    return read_key(k, MIN(found, model.revision));
}

static void check_reads(size_t k)
{
    for (int64_t r = 1; r <= model.revision; r++) {
        int64_t got = read_key(k, r);
        int64_t wanted = r < oldest_of(k) || model.at[r].is_lost
                             ? -1
                             : model.at[r].mod_revision[k];

        if (got != wanted) {
            ck_abort_msg("step %u: %s at revision %" PRId64 " is %" PRId64
                         ", not %" PRId64,
                         model.step, keys[k], r, got, wanted);
        }
    }
    /* A time before the oldest revision may still have a true answer. */
    for (uint32_t s = 0; s <= model.step; s++) {
        int64_t r = model.revision_at[s], got = read_key_at_time(k, s);
        int64_t wanted = r == 0 ? -1 : model.at[r].mod_revision[k];

        if (got != wanted && (got != -1 || r >= oldest_of(k))) {
            ck_abort_msg("step %u: %s at second %u is %" PRId64
                         ", not %" PRId64,
                         model.step, keys[k], s, got, wanted);
        }
    }
}

/* A change stays if it is from the oldest revision on, or is visible there. */
static int64_t count_needed_rows(void)
{
    int64_t n = 0;

    for (size_t k = 0; k < N_KEYS; k++) {
        int64_t oldest = MAX(oldest_of(k), 2);
        int64_t visible = model.at[oldest].mod_revision[k];

        n += visible != 0 && visible < oldest;
        for (int64_t r = oldest; r <= model.revision; r++) {
            n += model.at[r].mod_revision[k] != model.at[r - 1].mod_revision[k];
        }
    }
    return n;
}

/* The number of the run is its seed. */
TEST(old_read_is_true_or_fails_and_only_needed_rows_stay, .runs = 40)
{
    struct kv_pin pin = {};

    model = (typeof(model)){
        .revision = 1,
        .compacted = -1,
        .retained_from = {NOT_RETAINED, NOT_RETAINED, NOT_RETAINED},
        .seed = (unsigned)_i};
    for (; model.step < STEPS; model.step++) {
        take_step(&pin);
        check_reads(below(N_KEYS));
        if (model.step % 20 == 19) {
            kv_unpin(&pin);
            finish();
            ck_assert_int_eq(count_rows(), count_needed_rows());
        }
    }
}

int main(void)
{
    return suite_run(open_db, close_db);
}
