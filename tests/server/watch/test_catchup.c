/*
 * test_catchup.c - missed events in batches of whole revisions. Values that are
 * read from state.db are tested in test_hub.c.
 */
#include <stdio.h>
#include <string.h>

#include "server/watch/catchup.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define PUTS 5000

static struct state_machine machine;

static void setup(void)
{
    state_machine_init(&machine, nullptr, nullptr);
}

static void teardown(void)
{
    state_machine_release(&machine);
}

static struct catchup *start_catchup(const char *from, const char *to,
                                     int64_t first)
{
    const struct catchup_config config = {
        .applier = machine.applier,
        .from = slice_of_text(from),
        .to = slice_of_text(to),
        .first = first,
        .last = state_machine_revision(&machine),
    };

    return catchup_new(&config);
}

/* Take steps until there is a batch; return their number. */
static unsigned next_batch(struct catchup *cu, struct event_batch *batch)
{
    unsigned steps = 1;

    for (;; steps++) {
        enum catchup_result result = catchup_step(cu, batch, &(size_t){});

        if (result == CATCHUP_BATCH) {
            return steps;
        }
        ck_assert_int_eq(result, CATCHUP_MORE);
    }
}

TEST(H5_batches_are_bounded_and_have_every_event)
{
    struct event_batch batch;
    struct catchup *cu;
    int64_t covered = 1;
    size_t n = 0;

    for (int i = 0; i < PUTS; i++) {
        state_machine_put(&machine, i % 2 == 0 ? "a" : "b", "value", 0);
    }
    cu = start_catchup("a", "b", 2);
    do {
        (void)next_batch(cu, &batch);
        ck_assert_int_gt(batch.revision, covered);
        ck_assert_uint_le(batch.n, 1000);
        covered = batch.revision;
        n += batch.n;
    } while (!catchup_is_done(cu));
    ck_assert_uint_eq(n, PUTS / 2);
    ck_assert_int_eq(covered, state_machine_revision(&machine));
    catchup_free(cu);
}

/* Work is in proportion to the events that are sent, not to the revisions that
 * were missed. */
TEST(one_event_among_many_revisions_takes_few_steps)
{
    struct event_batch batch;
    struct catchup *cu;
    char key[16];

    for (int i = 0; i < PUTS; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        state_machine_put(&machine, key, "value", 0);
    }
    state_machine_put(&machine, "k77", "again", 0);
    cu = start_catchup("k", "l", state_machine_revision(&machine));
    ck_assert_uint_le(next_batch(cu, &batch), 3);
    ck_assert_uint_eq(batch.n, 1);
    ck_assert(catchup_is_done(cu));
    catchup_free(cu);
}

TEST(H8_a_revision_larger_than_a_batch_is_not_split)
{
    struct event_batch batch;
    struct catchup *cu;
    char key[16];

    for (int i = 0; i < PUTS; i++) {
        snprintf(key, sizeof(key), "k%d", i);
        state_machine_put(&machine, key, "value", 0);
    }
    state_machine_delete(&machine, "k", "l");
    state_machine_put(&machine, "k1", "value", 0);
    cu = start_catchup("k", "l", state_machine_revision(&machine) - 1);
    (void)next_batch(cu, &batch);
    ck_assert_uint_eq(batch.n, PUTS);
    ck_assert_int_eq(batch.revision, state_machine_revision(&machine) - 1);
    (void)next_batch(cu, &batch);
    ck_assert_uint_eq(batch.n, 1);
    catchup_free(cu);
}

/* 40 MB of keys. */
TEST(long_keys_are_listed_a_few_at_a_time)
{
    static char key[KV_KEY_BYTES_MAX + 1];
    struct event_batch batch;
    struct catchup *cu;
    size_t n = 0;

    memset(key, 'k', sizeof(key) - 1);
    for (int i = 0; i < 1200; i++) {
        snprintf(key + sizeof(key) - 5, 5, "%04d", i);
        ck_assert_int_eq(state_machine_put(&machine, key, "", 0), ST_OK);
    }
    cu = start_catchup("k", "l", 2);
    while (!catchup_is_done(cu)) {
        size_t work = 0;

        if (catchup_step(cu, &batch, &work) == CATCHUP_BATCH) {
            n += batch.n;
        }
        ck_assert_uint_lt(work, 1000);
        ck_assert_uint_lt(catchup_bytes(cu), 10 << 20);
    }
    ck_assert_uint_eq(n, 1200);
    catchup_free(cu);
}

int main(void)
{
    return suite_run(setup, teardown);
}
