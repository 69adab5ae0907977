/*
 * test_scrub_warning.c - `pawlctl doctor` warns of a scrub that does not end.
 */
#include <string.h>

#include "tests/server/fixture/one_node.h"

#define HOUR_MS (3600 * 1000)

static bool warns(void)
{
    const Pawl__V1__ClusterStatsResponse *r;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct call c;
    bool is_found = false;

    call_and_wait(&c, "/pawl.v1.Maintenance/ClusterStats", &request.base);
    r = (const Pawl__V1__ClusterStatsResponse *)c.message;
    for (size_t i = 0; i < r->n_problems; i++) {
        is_found |= strcmp(r->problems[i]->check, "scrub") == 0;
    }
    return is_found;
}

TEST(F2_pass_of_more_than_a_day_is_a_problem_until_it_ends)
{
    const struct statedb_scrub_pass saved = {.run_ms = 24 * HOUR_MS - 1000};

    statedb_resume_scrub(one_node.statedb, saved);
    ck_assert(!warns());
    test_clock_advance(3000);
    ck_assert(warns());
    ck_assert_int_eq(statedb_scrub(one_node.statedb, 100), STATEDB_OK);
    ck_assert(!warns());
}

int main(void)
{
    return suite_run(one_node_setup_with_state, one_node_teardown);
}
