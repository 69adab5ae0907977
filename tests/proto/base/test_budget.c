/*
 * test_budget.c - shares of the memory for clients.
 */
#include "proto/base/budget.h"

#include "proto/base/base.h"
#include "tests/suite.h"

#define MIB ((size_t)1 << 20)
#define ADDRESSES_MAX 100

static struct budget whole, addresses[ADDRESSES_MAX + 1];

/*
 * Let the connections of this address take as much as they may, in small steps.
 */
static void take_all(size_t address, struct budget *connections, size_t n)
{
    size_t taken;

    addresses[address].parent = &whole;
    do {
        taken = 0;
        for (size_t i = 0; i < n; i++) {
            connections[i].parent = &addresses[address];
            if (budget_allows(&connections[i], 1000)) {
                budget_add(&connections[i], 1000);
                taken++;
            }
        }
    } while (taken > 0);
}

/*
 * In each row, all connections of some addresses take what they can get, one
 * address after the other. At least left_kib must remain for a connection of
 * another address.
 */
static const struct {
    size_t addresses, connections, left_kib;
} greedy[] = {
    {0, 0, 250000}, {1, 1, 180000}, {1, 100, 120000},
    {3, 10, 40000}, {10, 1, 14000}, {ADDRESSES_MAX, 10, 0},
};

TEST(J5_greedy_clients_leave_memory_for_another_client,
     .runs = ARRAY_LENGTH(greedy))
{
    static struct budget connections[ADDRESSES_MAX][100];
    struct budget other = {.parent = &addresses[ADDRESSES_MAX]};

    whole.max = 1024 * MIB;
    for (size_t i = 0; i < greedy[_i].addresses; i++) {
        take_all(i, connections[i], greedy[_i].connections);
        ck_assert_uint_le(addresses[i].used, whole.max / 2);
    }
    addresses[ADDRESSES_MAX].parent = &whole;
    ck_assert_uint_le(whole.used, whole.max + greedy[_i].addresses *
                                                  greedy[_i].connections *
                                                  BUDGET_OWN_BYTES);
    ck_assert(budget_allows(&other, BUDGET_OWN_BYTES));
    ck_assert_uint_ge(budget_available(&other), greedy[_i].left_kib << 10);
}

TEST(small_allocation_is_allowed_even_if_the_budget_is_used_up)
{
    struct budget connection = {.parent = &addresses[0]};

    whole.max = MIB;
    whole.used = 2 * MIB;
    addresses[0].parent = &whole;
    ck_assert(budget_allows(&connection, BUDGET_OWN_BYTES));
    ck_assert(!budget_allows(&connection, BUDGET_OWN_BYTES + 1));
}

TEST(budget_includes_the_usage_of_its_children)
{
    struct budget connections[2] = {{.parent = &addresses[0]},
                                    {.parent = &addresses[0]}};
    size_t charged = 0;

    addresses[0].parent = &whole;
    budget_add(&connections[0], 5);
    budget_set_charge(&connections[1], &charged, 100);
    budget_set_charge(&connections[1], &charged, 10);
    ck_assert_uint_eq(charged, 10);
    ck_assert_uint_eq(connections[1].used, 10);
    ck_assert_uint_eq(addresses[0].used, 15);
    ck_assert_uint_eq(whole.used, 15);
    ck_assert_uint_eq(whole.peak, 105);
    budget_subtract(&connections[0], 5);
    ck_assert_uint_eq(whole.used, 10);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
