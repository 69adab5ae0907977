/* test_batch.c - batches whose values need several fetches. */
#include <string.h>

#include "server/kv/batch.h"
#include "tests/suite.h"

#define VALUE_BYTES ((size_t)300 << 10) /* more than one fetch may read */

static bool fetch(void *context, int64_t sub, struct arena *arena,
                  Mvccpb__KeyValue *pair)
{
    (void)context;
    pair->value.data =
        memset(arena_alloc(arena, VALUE_BYTES), (int)sub, VALUE_BYTES);
    pair->value.len = VALUE_BYTES;
    return true;
}

/* A watcher takes the pair of an event together with the previous pair. */
TEST(large_values_are_fetched_two_at_a_time)
{
    Mvccpb__KeyValue pair = MVCCPB__KEY_VALUE__INIT;
    struct batch b;

    batch_init(&b);
    for (uint32_t i = 0; i < 6; i++) {
        batch_add(&b, &pair, true, i);
    }
    for (uint32_t first = 0; first < 6; first += 2) {
        size_t at = 0;
        uint32_t sub;

        ck_assert(batch_fetch(&b, fetch, nullptr, &(size_t){}));
        for (uint32_t i = first; i < first + 2; i++) {
            ck_assert_ptr_eq(batch_next_fetched(&b, &at, &sub), batch_take(&b));
            ck_assert_uint_eq(sub, i);
        }
        ck_assert(!batch_has(&b, 1));
    }
    batch_release(&b);
}

/* The store may free a pair while the batch waits for a fetch. */
TEST(batch_has_its_own_copy_of_a_pair)
{
    uint8_t byte = 'a';
    Mvccpb__KeyValue pair = {.key = {1, &byte}, .value = {1, &byte}};
    struct batch b;

    batch_init(&b);
    batch_add(&b, &pair, false, 0);
    byte = 'b';
    pair = *batch_take(&b);
    ck_assert(*pair.key.data == 'a' && *pair.value.data == 'a');
    batch_release(&b);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
