/*
 * test_addresses.c - a member remembers the addresses of host names across a
 * restart, so that it finds the other members while DNS is down.
 */
#include "server/peers/addresses.h"

#include <string.h>

#include "tests/server/fixture/one_node.h"

/* Returns the addresses that a new process finds for a name, or "". */
static const char *after_restart(const char *name)
{
    struct dns_cache *names = dns_cache_new();
    struct addressfile *f = addressfile_new(suite_directory(), names);
    const char *found = dns_cache_find(names, name);

    found = arena_printf(&one_node.arena, "%s", found != nullptr ? found : "");
    addressfile_free(f);
    dns_cache_free(names);
    return found;
}

static void do_nothing(void *context, struct statedb *db)
{
    (void)context;
    (void)db;
}

static void set_flag(void *flag)
{
    *(bool *)flag = true;
}

/* The first name is resolved before the file is opened, as at a first start. */
TEST(addresses_survive_a_restart)
{
    struct dns_cache *names = dns_cache_new();
    struct addressfile *f;
    bool is_written = false;

    dns_cache_set(names, "a:1", "10.0.0.1:1");
    f = addressfile_new(suite_directory(), names);
    addressfile_update(f, one_node.statethread);
    /* A change must not replace the text that the thread is writing. */
    dns_cache_set(names, "a:1", "10.0.0.2:1");
    addressfile_update(f, one_node.statethread);
    statethread_call(one_node.statethread, do_nothing, set_flag, &is_written);
    wait_until(is_written, one_node_iteration());
    ck_assert_str_eq(after_restart("a:1"), "10.0.0.1:1");
    wait_until(
        strcmp(after_restart("a:1"), "10.0.0.2:1") == 0,
        (addressfile_update(f, one_node.statethread), one_node_iteration()));
    one_node_teardown();
    addressfile_free(f);
    dns_cache_free(names);
}

int main(void)
{
    return suite_run(one_node_setup_with_state_thread, nullptr);
}
