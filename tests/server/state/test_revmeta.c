/*
 * The time and the user of each revision, through compactions and restarts.
 */
#include <stdio.h>

#include "raft/base.h"
#include "server/state/changeset.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define COMMANDS 3000
#define KEYS 30

static struct state_machine m;
static struct statedb *db;
static struct rng g;
static struct revmeta_record now, written[COMMANDS + 3]; /* by revision */

static void setup(void)
{
    char path[300], error[300];

    snprintf(path, sizeof(path), "%s/state.db", suite_directory());
    ck_assert_int_eq(
        statedb_open(path, nullptr, 1, 1, &db, error, sizeof(error)),
        STATEDB_OK);
    state_machine_init(&m, nullptr, nullptr);
    now = (struct revmeta_record){.time_s = 1000000, .user = slice_of_text("")};
}

static void teardown(void)
{
    state_machine_release(&m);
    statedb_close(db);
    suite_cleanup();
}

/* A put, or a delete of one or two keys. Keys with low numbers change often. */
static void write_at_random(void)
{
    static const char *const users[] = {"", "anna", "willy"};
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__DeleteRangeRequest del =
        ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    uint8_t key = (uint8_t)(1 + rng_below(&g, 1 + rng_below(&g, KEYS)));
    uint8_t end = key + 2;
    int64_t before = state_machine_revision(&m);

    if (rng_below(&g, 3) == 0) {
        now.user = slice_of_text(users[rng_below(&g, 3)]);
    }
    now.time_s += rng_below(&g, 4) == 0 ? (int64_t)rng_below(&g, 5) - 2 : 0;
    c.uptime_added = rng_below(&g, 5) == 0;
    now.uptime_s += c.uptime_added;
    c.time = (uint32_t)now.time_s;
    c.user = (char *)(uintptr_t)now.user.data;
    put.key = del.key = (ProtobufCBinaryData){1, &key};
    del.range_end = (ProtobufCBinaryData){1, &end};
    if (rng_below(&g, 5) > 0) {
        c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
        c.put = &put;
    } else {
        c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE;
        c.delete_range = &del;
    }
    ck_assert_int_eq(state_machine_command(&m, &c), ST_OK);
    if (state_machine_revision(&m) > before) {
        written[before + 1] = now;
    }
}

static void put_at(int64_t time_s, uint32_t uptime_added)
{
    Pawl__Command__V1__Command *c = PUT_COMMAND(.key = text_bytes("\1"));

    c->time = (uint32_t)time_s;
    c->uptime_added = uptime_added;
    ck_assert_int_eq(state_machine_command(&m, c), ST_OK);
    now.time_s = time_s;
    now.uptime_s += uptime_added;
    now.user = slice_of_text("");
    written[state_machine_revision(&m)] = now;
}

static void check_revision(int64_t revision)
{
    struct revmeta_record got =
        revmeta_find(applier_revmeta(m.applier), revision);

    if (got.time_s != written[revision].time_s ||
        got.uptime_s != written[revision].uptime_s ||
        !slice_equal(got.user, written[revision].user)) {
        ck_abort_msg("revision %lld has other metadata", (long long)revision);
    }
}

static bool check_key(void *context, const struct kv_change *pair)
{
    (void)context;
    check_revision(pair->mod_revision);
    return true;
}

static void check_all(void)
{
    const struct kv *kv = state_machine_kv(&m);

    ck_assert_int_eq(applier_uptime_s(m.applier), now.uptime_s);
    (void)kv_each(kv, check_key, nullptr);
    for (int64_t r = kv_revision(kv); r > 1 && r >= kv_compacted(kv); r--) {
        check_revision(r);
    }
}

static void restart(void)
{
    struct changeset *c = applier_take_changes(m.applier);

    ck_assert_int_eq(statedb_write(db, &c, c != nullptr), STATEDB_OK);
    changeset_free(c);
    state_machine_release(&m);
    state_machine_init(&m, nullptr, nullptr);
    ck_assert_int_eq(statedb_load(db, m.applier), STATEDB_OK);
}

static size_t count_records(void)
{
    const struct revmeta *s = applier_revmeta(m.applier);
    size_t n = 0;

    for (int64_t r = revmeta_find(s, INT64_MAX).revision; r > 0; n++) {
        r = revmeta_find(s, r - 1).revision;
    }
    return n;
}

TEST(records_stay_as_long_as_their_changes_and_no_longer, .runs = 4)
{
    rng_init(&g, (uint64_t)_i + 1);
    m.work_max = 1; /* a delete takes several steps */
    for (int i = 0; i < COMMANDS; i++) {
        write_at_random();
        if (rng_below(&g, 150) == 0) {
            (void)state_machine_compact(&m, state_machine_revision(&m) -
                                                (int64_t)rng_below(&g, 100));
        }
        (void)applier_work(m.applier, 1 + rng_below(&g, 8));
        if (rng_below(&g, 400) == 0) {
            restart();
        }
        check_all();
    }
    put_at(now.time_s + 3 * COMMANDS, 0); /* no earlier clock is ahead of it */
    (void)state_machine_compact(&m, state_machine_revision(&m));
    while (applier_work(m.applier, 10)) {
    }
    restart();
    check_all();
    ck_assert_uint_le(count_records(), kv_count(state_machine_kv(&m)) + 1);
}

TEST(writes_of_one_user_within_a_second_share_a_record)
{
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;

    put.key = (ProtobufCBinaryData){1, (uint8_t[]){1}};
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_PUT;
    c.put = &put;
    c.user = AUTH_ROOT;
    for (uint32_t i = 0; i < 100; i++) {
        c.time = 1 + i / 50;
        ck_assert_int_eq(state_machine_command(&m, &c), ST_OK);
    }
    ck_assert_uint_eq(count_records(), 2);
}

/* ---- wrong clocks -------------------------------------------------------- */

/* Revision r is written at the real time START_S + r * STEP_S. */
#define START_S 1000000
#define STEP_S 100
#define LAST_REVISION 30

static const struct wrong_clock {
    int64_t error_s, first, last; /* the error applies to these revisions */
} wrong_clocks[] = {
    {900000, 10, 10},         /* its time is still in the future */
    {750, 10, 10},            /* its time has come */
    {250, 10, 20},            /* most of its times are in order */
    {80, 10, 20},             /* all times are in order */
    {250, 2, 20},             /* from the first write */
    {250, 20, LAST_REVISION}, /* no write has followed */
    {-900000, 10, 10},        /* the same cases with a clock that is behind */
    {-750, 10, 10},
    {-250, 10, 20},
    {-80, 10, 20},
    {-250, 20, LAST_REVISION},
};

static void check_searches(const struct wrong_clock *w, int64_t compacted)
{
    const struct revmeta_record present = {
        .time_s = START_S + LAST_REVISION * STEP_S, .uptime_s = now.uptime_s};

    for (int64_t t = START_S + STEP_S; t <= present.time_s; t += STEP_S / 4) {
        int64_t right = (t - START_S) / STEP_S;
        int64_t found =
            revmeta_revision_at_time(applier_revmeta(m.applier), &present, t);

        if (found == REVMETA_UNCERTAIN) {
            ck_assert(right <= w->last || right < compacted);
        } else if (found >= compacted || right >= compacted) {
            ck_assert_int_eq(MIN(found, LAST_REVISION), right);
        }
    }
}

TEST(search_by_time_is_right_or_rejected_and_works_after_the_clock_is_fixed,
     .runs = ARRAY_LENGTH(wrong_clocks))
{
    const struct wrong_clock *w = &wrong_clocks[_i];

    for (int64_t r = 2; r <= LAST_REVISION; r++) {
        bool is_wrong = r >= w->first && r <= w->last;

        put_at(START_S + r * STEP_S + (is_wrong ? w->error_s : 0), STEP_S);
    }
    check_searches(w, 0);
    for (int64_t r = 2; r <= LAST_REVISION; r++) {
        ck_assert_int_eq(state_machine_compact(&m, r), ST_OK);
        while (applier_work(m.applier, 10)) {
        }
        restart();
        check_searches(w, r);
    }
}

int main(void)
{
    return suite_run(setup, teardown);
}
