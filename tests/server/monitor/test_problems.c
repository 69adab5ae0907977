/*
 * test_problems.c - the checks of `pawlctl doctor` that depend on time.
 */
#include <string.h>

#include "server/monitor/problems.h"
#include "tests/server/fixture/one_node.h"

#define HOUR_MS (3600 * 1000)

static bool warns(const char *check, const char *title)
{
    const Pawl__V1__ClusterStatsResponse *r;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct call c;
    bool is_found = false;

    call_and_wait(&c, "/pawl.v1.Maintenance/ClusterStats", &request.base);
    r = (const Pawl__V1__ClusterStatsResponse *)c.message;
    for (size_t i = 0; i < r->n_problems; i++) {
        is_found |= strcmp(r->problems[i]->check, check) == 0 &&
                    strstr(r->problems[i]->title, title) != NULL;
    }
    return is_found;
}

TEST(F2_pass_of_more_than_a_day_is_a_problem_until_it_ends)
{
    const struct statedb_scrub_pass saved = {.run_ms = 24 * HOUR_MS - 1000};

    statedb_resume_scrub(one_node.statedb, saved);
    ck_assert(!warns("scrub", "state.db"));
    test_clock_advance(3000);
    ck_assert(warns("scrub", "state.db"));
    ck_assert_int_eq(statedb_scrub(one_node.statedb, 100), STATEDB_OK);
    ck_assert(!warns("scrub", "state.db"));
}

TEST(client_at_its_lease_limit_is_reported_for_a_minute)
{
    struct call c;

    one_node.service->config.leases_max = 4;
    do {
        one_node_pass_ms(1000);
        ck_assert(!warns("limit", ""));
    } while (call_and_wait(&c, "/etcdserverpb.Lease/LeaseGrant",
                           &GRANT_REQUEST(.ttl = 600).base) == GRPC_OK);
    one_node_pass_ms(59000);
    ck_assert(warns("limit", "127.0.0.1"));
    ck_assert(warns("limit", "too many leases"));
    one_node_pass_ms(3000);
    ck_assert(!warns("limit", ""));
}

TEST(write_backlog_is_reported_for_a_minute)
{
    static struct fake_write writes[100];
    const char *value = arena_printf(&one_node.arena, "%*s", 1000000, "");

    one_node.disk_hangs = true;
    for (size_t i = 0; i == 0 || writes[i - 1].done == 0; i++) {
        ck_assert_uint_lt(i, ARRAY_LENGTH(writes));
        one_node_propose(&writes[i],
                         PUT_COMMAND(.key = text_bytes("k"),
                                     .value = text_bytes(value), .lease = 1));
        one_node_iteration();
    }
    one_node.disk_hangs = false;
    one_node_pass_ms(1000);
    ck_assert(warns("limit", "too many were pending"));
    one_node_pass_ms(61000);
    ck_assert(!warns("limit", ""));
}

#define DAY_S INT64_C(86400)

/* Member 2 is older than 1.1.3 unless it reports a lifetime. */
static const struct {
    const char *why;
    int64_t own_lifetime_s, lifetime_s, left_s;
    bool warns;
} expiries[] = {
    {"an old member among certificates for a day", DAY_S, 0, DAY_S / 3, false},
    {"that certificate is not renewed", DAY_S, 0, DAY_S / 5, true},
    {"an old member among certificates for a year", 365 * DAY_S, 0, 29 * DAY_S,
     true},
    {"it has more than their lifetime left", DAY_S, 0, 10 * DAY_S, true},
    {"no member reports a lifetime", 0, 0, 29 * DAY_S, true},
    {"a member reports its own lifetime", DAY_S, 365 * DAY_S, 29 * DAY_S, true},
};

TEST(unknown_lifetime_of_a_certificate_is_taken_from_other_members,
     .runs = ARRAY_LENGTH(expiries), .setup = one_node_setup_without_leader,
     .teardown = one_node_teardown)
{
    const int64_t now_s = 1800000000;
    Pawl__V1__StatsResponse stats[2] = {PAWL__V1__STATS_RESPONSE__INIT,
                                        PAWL__V1__STATS_RESPONSE__INIT};
    Pawl__V1__MemberStats members[2] = {PAWL__V1__MEMBER_STATS__INIT,
                                        PAWL__V1__MEMBER_STATS__INIT};
    Pawl__V1__ClusterStatsResponse r = {
        .n_members = 2,
        .members = (Pawl__V1__MemberStats *[]){&members[0], &members[1]}};
    bool is_found = false;

    members[0].stats = expiries[_i].own_lifetime_s != 0 ? &stats[0] : NULL;
    members[1].stats = &stats[1];
    stats[0].certificate_lifetime_s = expiries[_i].own_lifetime_s;
    stats[1].certificate_lifetime_s = expiries[_i].lifetime_s;
    stats[1].certificate_expires = now_s + expiries[_i].left_s;
    problems_find(one_node.service, (struct backup_times){0}, now_s,
                  &one_node.arena, &r);
    for (size_t i = 0; i < r.n_problems; i++) {
        is_found |= strcmp(r.problems[i]->check, "certificate") == 0;
    }
    ck_assert_msg(is_found == expiries[_i].warns, "%s", expiries[_i].why);
}

int main(void)
{
    return suite_run(one_node_setup_with_state, one_node_teardown);
}
