/*
 * test_capacity.c - the size of state.db up to which old revisions are cheap.
 */
#include "server/daemon/capacity.h"
#include "tests/suite.h"

static const struct {
    uint64_t data_mib, free_mib, quota_mib;
    double load;
} loads[] = {
    {0, 0, 0, 0},                /* nothing to divide by */
    {512, 1 << 20, 0, 0.5},      /* a large disk: 1 GiB is cheap */
    {2048, 1 << 20, 1 << 16, 2}, /* also with a large quota */
    {100, 700, 0, 1},            /* an eighth of the available space */
    {100, 0, 0, 8},              /* a full disk */
    {100, 1 << 20, 200, 2},      /* a quarter of the quota */
};

TEST(lowest_limit_decides_how_much_data_is_cheap, .runs = ARRAY_LENGTH(loads))
{
    double load =
        capacity_disk_load(loads[_i].data_mib << 20, loads[_i].free_mib << 20,
                           loads[_i].quota_mib << 20);

    ck_assert_double_eq_tol(load, loads[_i].load, 0.001);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
