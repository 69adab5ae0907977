/*
 * test_removed_members.c - a member that was removed while it was unreachable
 * learns of it from any member that it can connect to, reports it, stops and
 * stays down. No other member does (C11, A15).
 */
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define REMOVED_STATUS 3

/* ---- a cluster ----------------------------------------------------------- */

static void assert_ends(struct cluster *c, size_t i)
{
    ck_assert_int_eq(cluster_wait_exit(c, i), REMOVED_STATUS);
    ck_assert(cluster_log_has(c, i, "removed from its cluster"));
    ck_assert(cluster_log_has(c, i, "pawlctl member add"));
}

/* No member is left from which it could learn of its removal. */
static void assert_stays_down(struct cluster *c, size_t i)
{
    for (size_t k = 0; k < cluster_size(c); k++) {
        if (k != i && cluster_pid(c, k) != 0) {
            cluster_kill(c, k);
        }
    }
    member_bootstrap(c, i, cluster_size(c));
    assert_ends(c, i);
}

/* ---- removed while unreachable ------------------------------------------- */

TEST(C11_learner_removed_while_down_stops)
{
    struct cluster *c = members_up(3, 2);
    uint64_t id = member_add(c, 0, 2, true);

    member_join(c, 2, 2);
    member_wait_for_revision(c, 2, 2);
    cluster_stop(c, 2); /* so it has no message to send */
    member_remove(c, 0, id);
    member_join(c, 2, 2);
    assert_ends(c, 2);
    assert_stays_down(c, 2);
    cluster_free(c);
}

/* The learner is not restarted, so it still follows its old leader. */
TEST(C11_learner_removed_while_suspended_stops)
{
    struct cluster *c = members_up(3, 2);
    uint64_t id = member_add(c, 0, 2, true);

    member_join(c, 2, 2);
    member_wait_for_revision(c, 2, 2);
    cluster_pause(c, 2);
    member_remove(c, 0, id);
    for (size_t i = 0; i < 2; i++) { /* the leader sends it nothing any more */
        cluster_kill(c, i);
    }
    for (size_t i = 0; i < 2; i++) {
        member_bootstrap(c, i, 2);
    }
    step_put_with_retries(c, 0, "k", "v");
    cluster_resume(c, 2);
    assert_ends(c, 2);
    assert_stays_down(c, 2);
    cluster_free(c);
}

/*
 * All former peers of the removed member are gone, and new members have their
 * addresses.
 */
TEST(C11_removed_member_is_notified_by_a_member_that_it_does_not_list)
{
    struct cluster *c = members_up(4, 4);
    uint64_t id = member_id(c, 3);

    cluster_kill(c, 3);
    member_remove(c, 0, id);
    for (size_t i = 0; i < 3; i++) {
        cluster_kill(c, i);
        member_wipe(c, i);
        member_bootstrap(c, i, 4); /* replaced by a new one at its address */
        (void)member_id(c, i);
        members_wait(c, (i + 1) % 3, 3);
    }
    member_bootstrap(c, 3, 4);
    assert_ends(c, 3);
    assert_stays_down(c, 3);
    cluster_free(c);
}

/* ---- before it got anything ---------------------------------------------- */

/* Start a joining member that does not listen at its advertised address. */
static void join_unreachable(struct cluster *c, size_t i)
{
    char *elsewhere = free_address();
    char *url = mem_printf("http://%s", elsewhere);
    const char *flags[] = {"--listen-peer-urls", url, nullptr};

    member_join_with(c, i, 1, flags);
    free(url);
    free(elsewhere);
}

TEST(C11_member_removed_before_its_first_entry_stops, .runs = 2)
{
    struct cluster *c = members_up(2, 1);
    uint64_t id = member_add(c, 0, 1, _i != 0);

    join_unreachable(c, 1);
    step_wait_for_log(c, 1, " started: member ");
    member_remove(c, 0, id);
    assert_ends(c, 1);
    assert_stays_down(c, 1);
    cluster_free(c);
}

TEST(C11_member_removed_while_down_before_its_first_entry_stops, .runs = 2)
{
    struct cluster *c = members_up(2, 1);
    uint64_t id = member_add(c, 0, 1, _i != 0);

    join_unreachable(c, 1);
    step_wait_for_log(c, 1, " started: member ");
    cluster_kill(c, 1);
    member_remove(c, 0, id);
    member_join(c, 1, 1);
    assert_ends(c, 1);
    assert_stays_down(c, 1);
    cluster_free(c);
}

/* The member resumes its join, although its key is published by now. */
TEST(C11_member_without_entries_resumes_its_join)
{
    struct cluster *c = members_up(2, 1);
    uint64_t id = member_add(c, 0, 1, false);

    join_unreachable(c, 1);
    step_wait_for_log(c, 1, " started: member ");
    cluster_kill(c, 1);
    member_join(c, 1, 1);
    ck_assert_uint_eq(member_id(c, 1), id);
    members_wait(c, 0, 2);
    cluster_free(c);
}

/* ---- without data -------------------------------------------------------- */

/* No log is created, so each start asks. With the same flags it becomes the
 * new member at its address, once there is one. */
TEST(A15_removed_member_without_data_stops)
{
    struct cluster *c = members_up(3, 3);
    uint64_t id = member_id(c, 2);

    cluster_kill(c, 2);
    member_remove(c, 0, id);
    member_wipe(c, 2);
    for (int starts = 0; starts < 2; starts++) {
        member_bootstrap(c, 2, 3);
        assert_ends(c, 2);
    }
    id = member_add(c, 0, 2, false);
    member_bootstrap(c, 2, 3);
    ck_assert_uint_eq(member_id(c, 2), id);
    members_wait(c, 0, 3);
    cluster_free(c);
}

/* ---- members that were not removed --------------------------------------- */

/* An operator's mistake with one member must not stop a majority that works. */
TEST(C11_forced_new_cluster_does_not_stop_the_quorum)
{
    struct cluster *c = members_up(3, 3);
    char *initial_cluster = members_list(c, 3, 0);
    const char *flags[] = {"--initial-cluster", initial_cluster,
                           "--force-new-cluster", nullptr};

    cluster_kill(c, 2);
    /* The flag is refused if the others respond with a leader. */
    cluster_pause(c, 0);
    cluster_pause(c, 1);
    cluster_start_with(c, 2, flags);
    step_put_with_retries(c, 2, "alone", "v");
    cluster_resume(c, 0);
    cluster_resume(c, 1);
    for (size_t i = 0; i < 2; i++) {
        /* There is an election, and it gets messages of both. */
        cluster_kill(c, i);
        member_bootstrap(c, i, 3);
        step_wait_for_log(c, i, status_text(ST_CLUSTER_ID_MISMATCH));
        step_put_with_retries(c, 1 - i, "k", "v");
        step_put_with_retries(c, i, "k", "v");
    }
    cluster_stop(c, 0);
    cluster_stop(c, 1);
    free(initial_cluster);
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
