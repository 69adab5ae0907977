/*
 * test_split_brain.c - founding members that were wiped or set back stop when a
 * member of the real cluster connects to them.
 */
#include <stdio.h>
#include <stdlib.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define OTHER_DATA_STATUS 4
#define SECOND_CLUSTER "belongs to a second cluster"

static struct cluster *c;
static const char *flags[3]; /* of all members */

static void begin(size_t n, bool has_secret)
{
    static char path[512];
    FILE *f;

    c = cluster_new(&(struct cluster_config){
        .n = n, .heartbeat_ms = "30", .election_ms = "250"});
    (void)snprintf(path, sizeof(path), "%s/secret", cluster_dir(c));
    f = fopen(path, "w");
    ck_assert_ptr_nonnull(f);
    fprintf(f, "%032d\n", 0);
    fclose(f);
    flags[0] = has_secret ? "--cluster-secret-file" : NULL;
    flags[1] = path;
}

static bool try_put(size_t i)
{
    struct client *client = client_new(cluster_address(c, i));
    struct answer a = client_put(client, "k", "v", 0, NULL);
    bool is_ok = a.code == GRPC_OK;

    answer_release(&a);
    client_free(client);
    return is_ok;
}

static void put(size_t i)
{
    wait_until(try_put(i), short_pause());
}

static void found(size_t n_founders)
{
    for (size_t i = 0; i < n_founders; i++) {
        member_found_with(c, i, n_founders, flags);
    }
}

static void add_the_others(size_t n_founders)
{
    members_wait(c, 0, n_founders);
    for (size_t i = n_founders; i < cluster_size(c); i++) {
        (void)member_add(c, 0, i, false);
        member_join_with(c, i, i, flags);
        members_wait(c, 0, i + 1);
    }
}

static void kill_from(size_t first)
{
    for (size_t i = first; i < cluster_size(c); i++) {
        cluster_kill(c, i);
    }
}

static void start_from(size_t first)
{
    for (size_t i = first; i < cluster_size(c); i++) {
        member_join_with(c, i, i, flags);
    }
}

/* All members are down afterwards, except for the founding members, which have
 * created their cluster again. */
static void found_twice(size_t n_founders)
{
    found(n_founders);
    add_the_others(n_founders);
    kill_from(0);
    for (size_t i = 0; i < n_founders; i++) {
        member_wipe(c, i);
    }
    found(n_founders);
    members_wait(c, 0, n_founders);
}

static void assert_founders_stop(size_t n_founders)
{
    for (size_t i = 0; i < n_founders; i++) {
        ck_assert_int_eq(cluster_wait_exit(c, i), OTHER_DATA_STATUS);
        ck_assert(cluster_log_has(c, i, SECOND_CLUSTER));
    }
}

/* _i: the number of founding members. The only other member has no leader. */
TEST(F06_wiped_founding_members_without_data_stop, .first = 1, .runs = 2)
{
    size_t n_founders = (size_t)_i;

    begin(n_founders + 1, false);
    found_twice(n_founders);
    start_from(n_founders);
    assert_founders_stop(n_founders);
    kill_from(n_founders); /* a later start ends without a caller */
    found(n_founders);
    assert_founders_stop(n_founders);
    cluster_free(c);
}

/* The caller is a learner, and has no leader. */
TEST(F06_any_former_member_with_the_secret_stops_founders_that_have_data)
{
    begin(2, true);
    found(1);
    put(0);
    (void)member_add(c, 0, 1, true);
    start_from(1);
    member_wait_for_revision(c, 1, 2);
    cluster_stop(c, 1);
    cluster_kill(c, 0);
    member_wipe(c, 0);
    found(1);
    put(0);
    start_from(1);
    assert_founders_stop(1);
    ck_assert(cluster_log_has(c, 0, "data of clients, and so has the caller"));
    cluster_free(c);
}

/* The caller is gone before the other founder starts. _i: the founder that was
 * called; only one of the two would create the cluster. */
TEST(F06_call_of_a_former_member_prevents_the_founding, .runs = 2)
{
    size_t called = (size_t)_i, other = 1 - called;

    begin(3, false);
    found(2);
    add_the_others(2);
    put(2);
    cluster_kill(c, 0);
    cluster_kill(c, 1);
    member_wipe(c, 0);
    member_wipe(c, 1);
    member_found_with(c, called, 2, flags);
    step_wait_for_log(c, called, "not founding a new cluster");
    cluster_kill(c, 2);
    member_found_with(c, other, 2, flags);
    step_wait_for_log(c, other, "has lost its data, because a member");
    cluster_free(c);
}

static void move_directory(size_t i, bool is_return)
{
    char *aside = mem_printf("%s/aside%zu", cluster_dir(c), i);
    const char *used = cluster_data_dir(c, i);

    ck_assert_int_eq(is_return ? rename(aside, used) : rename(used, aside), 0);
    free(aside);
}

/* All members start without their directories, which then return one after the
 * other. _i: a client has written to the new cluster. */
TEST(F06_directory_that_returns_stops_the_new_cluster_and_goes_on, .runs = 2)
{
    begin(3, true);
    found(3);
    put(0);
    step_put(c, 0, "old", "1");
    for (size_t i = 0; i < 3; i++) {
        cluster_stop(c, i);
        move_directory(i, false);
    }
    found(3);
    for (size_t i = 0; i < 3; i++) {
        members_wait(c, i, 3);
        if (_i == 1) {
            put(i);
        }
    }
    for (size_t i = 0; i < 3; i++) {
        if (i == 0) {
            cluster_stop(c, i);
        }
        member_wipe(c, i);
        move_directory(i, true);
        member_found_with(c, i, 3, flags);
        for (size_t k = 1; i == 0 && k < 3; k++) {
            ck_assert_int_eq(cluster_wait_exit(c, k), OTHER_DATA_STATUS);
        }
    }
    for (size_t i = 0; i < 3; i++) {
        put(i);
        step_assert_value(c, i, "old", 0, "1");
    }
    cluster_free(c);
}

static void copy_directory(const char *from, const char *to)
{
    const char *argv[] = {"/bin/cp", "-a", "--", from, to, NULL};

    ck_assert_int_eq(run_program(argv, PATIENCE_MS, NULL, 0), 0);
}

/* _i: with a secret. */
TEST(F06_founding_member_that_was_rolled_back_stops, .runs = 2)
{
    char *image;

    begin(3, _i == 1);
    image = mem_printf("%s/image", cluster_dir(c));
    found(1);
    put(0);
    cluster_stop(c, 0);
    copy_directory(cluster_data_dir(c, 0), image);
    found(1);
    add_the_others(1);
    cluster_kill(c, 0);
    member_wipe(c, 0);
    copy_directory(image, cluster_data_dir(c, 0));
    found(1);
    assert_founders_stop(1);
    put(1);
    free(image);
    cluster_free(c);
}

/*
 * The old members connect to the forced member, which has their flags. But the
 * operator has decided that it is the cluster now.
 */
TEST(J08_forced_member_is_not_stopped_by_its_old_cluster)
{
    const char *forced[] = {NULL, NULL, "--force-new-cluster", NULL};

    begin(3, true);
    forced[0] = flags[0];
    forced[1] = flags[1];
    found(1);
    add_the_others(1);
    cluster_kill(c, 0);
    put(1);
    member_found_with(c, 0, 1, forced);
    wait_until(cluster_log_has(c, 1, status_text(ST_OTHER_CLUSTER)) &&
                   cluster_log_has(c, 2, status_text(ST_OTHER_CLUSTER)),
               short_pause());
    member_assert_goes_on(c, 0);
    cluster_stop(c, 0);
    found(1);
    put(0);
    cluster_free(c);
}

/* The other founding members still have a quorum, as when an operator tries a
 * recovery on a copy. The forced member calls them for a short time. */
TEST(J08_forced_member_does_not_stop_its_old_cluster)
{
    const char *forced[] = {NULL, NULL, "--force-new-cluster", NULL};

    begin(3, true);
    forced[0] = flags[0];
    forced[1] = flags[1];
    found(3);
    put(0);
    cluster_stop(c, 0); /* so state.db has the members that it calls */
    put(1);
    member_found_with(c, 0, 3, forced);
    wait_until(cluster_log_has(c, 1, status_text(ST_OTHER_CLUSTER)) &&
                   cluster_log_has(c, 2, status_text(ST_OTHER_CLUSTER)),
               short_pause());
    member_assert_goes_on(c, 1);
    cluster_stop(c, 0);
    for (size_t i = 1; i < 3; i++) {
        cluster_stop(c, i);
        ck_assert(!cluster_log_has(c, i, SECOND_CLUSTER));
    }
    cluster_free(c);
}

int main(void)
{
    return program_run(NULL, NULL);
}
