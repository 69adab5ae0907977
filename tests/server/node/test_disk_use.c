/*
 * test_disk_use.c - how much disk space the node expects to need.
 */
#include <string.h>

#include "server/node/state.h"
#include "tests/server/fixture/one_node.h"

#define KEYS 500

/* A key of 1,000 bytes needs an overflow page in state.db. */
static const size_t key_sizes[] = {10, 500, 1000, 5000};

static void put_keys(size_t key_size)
{
    static char key[5001];

    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof(key), "k%0*d", (int)key_size - 1, i);
        one_node_put(key, "v", 0);
    }
}

static void write_state(void)
{
    one_node.state_hangs = false;
    node_flush_state(one_node.node);
    one_node_until(node_expected_disk_bytes(one_node.node) == 0);
}

/* The space that puts must leave alone. */
static uint64_t needed_bytes(void)
{
    return applier_delete_bytes(one_node.applier) +
           node_expected_disk_bytes(one_node.node);
}

TEST(F7_delete_keeps_its_space_until_it_is_written,
     .runs = ARRAY_LENGTH(key_sizes))
{
    uint64_t before;

    put_keys(key_sizes[_i]);
    write_state();
    before = needed_bytes();
    one_node.state_hangs = true;
    one_node_delete("k", "l");
    ck_assert_uint_ge(needed_bytes(), before);
    node_flush_state(one_node.node);
    ck_assert_uint_ge(needed_bytes(), before);
    write_state();
    ck_assert_uint_lt(needed_bytes(), before / 10);
}

TEST(F7_puts_of_long_keys_need_no_more_space_than_expected)
{
    uint64_t before = statedb_bytes(one_node.statedb), expected;

    one_node.state_hangs = true;
    put_keys(1000);
    expected = node_expected_disk_bytes(one_node.node);
    write_state();
    ck_assert_uint_ge(expected, statedb_bytes(one_node.statedb) - before);
}

int main(void)
{
    return suite_run(one_node_setup_with_state, one_node_teardown);
}
