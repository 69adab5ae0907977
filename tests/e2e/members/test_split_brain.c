/*
 * test_split_brain.c - which members stop, and which continue, after data
 * directories were wiped, put back or rolled back.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define OTHER_DATA_STATUS 4
#define SPLIT_BRAIN_MESSAGE "has stopped to prevent a split brain"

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
    flags[0] = has_secret ? "--cluster-secret-file" : nullptr;
    flags[1] = path;
}

static bool try_put(size_t i)
{
    struct client *client = client_new(cluster_address(c, i));
    struct answer a = client_put(client, "k", "v", 0, nullptr);
    bool is_ok = a.code == GRPC_OK;

    answer_release(&a);
    client_free(client);
    return is_ok;
}

static void put(size_t i)
{
    wait_until(try_put(i), short_sleep());
}

static void bootstrap(size_t n_initial_members)
{
    for (size_t i = 0; i < n_initial_members; i++) {
        member_bootstrap_with(c, i, n_initial_members, flags);
    }
}

static void add_the_others(size_t n_initial_members)
{
    members_wait(c, 0, n_initial_members);
    for (size_t i = n_initial_members; i < cluster_size(c); i++) {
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

static void assert_stops(size_t i)
{
    ck_assert_int_eq(cluster_wait_exit(c, i), OTHER_DATA_STATUS);
    ck_assert(cluster_log_has(c, i, SPLIT_BRAIN_MESSAGE));
}

/* The only voter is wiped, and bootstraps again. The learner of its first
 * cluster has data, and is down. */
static void bootstrap_twice(bool has_secret)
{
    begin(2, has_secret);
    bootstrap(1);
    put(0);
    (void)member_add(c, 0, 1, true);
    start_from(1);
    member_wait_for_revision(c, 1, 2);
    cluster_stop(c, 1);
    cluster_kill(c, 0);
    member_wipe(c, 0);
    bootstrap(1);
    members_wait(c, 0, 1);
}

/* _i: with a secret. */
TEST(F06_empty_cluster_yields_to_a_former_member_with_data, .runs = 2)
{
    bootstrap_twice(_i == 1);
    start_from(1);
    assert_stops(0);
    kill_from(1); /* a later start ends without a connection from a peer */
    bootstrap(1);
    assert_stops(0);
    cluster_free(c);
}

TEST(F06_cluster_with_data_continues_when_a_former_member_calls)
{
    bootstrap_twice(true);
    put(0);
    start_from(1);
    step_wait_for_log(c, 0, status_text(ST_CLUSTER_ID_MISMATCH));
    member_assert_keeps_running(c, 0);
    cluster_free(c);
}

static void move_directory(size_t i, bool is_return)
{
    char *aside = mem_printf("%s/aside%zu", cluster_dir(c), i);
    const char *used = cluster_data_dir(c, i);

    ck_assert_int_eq(is_return ? rename(aside, used) : rename(used, aside), 0);
    free(aside);
}

/* A member of an empty cluster may stop at any moment, once a member with data
 * has connected to it. */
static void kill_unless_stopped_for_split_brain(size_t i)
{
    int status;

    ck_assert_int_eq(kill(cluster_pid(c, i), SIGKILL), 0);
    status = cluster_wait_exit(c, i);
    ck_assert(status == 128 + SIGKILL ||
              (status == OTHER_DATA_STATUS &&
               cluster_log_has(c, i, SPLIT_BRAIN_MESSAGE)));
}

/* All members start without their directories, which then return one after the
 * other. _i: a client has written to the new cluster. */
TEST(F06_directories_that_return_are_not_stopped_by_the_new_cluster, .runs = 2)
{
    begin(3, true);
    bootstrap(3);
    put(0);
    step_put(c, 0, "old", "1");
    for (size_t i = 0; i < 3; i++) {
        cluster_stop(c, i);
        move_directory(i, false);
    }
    bootstrap(3);
    for (size_t i = 0; i < 3; i++) {
        members_wait(c, i, 3);
        if (_i == 1) {
            put(i);
        }
    }
    for (size_t i = 0; i < 3; i++) {
        if (i > 0 && _i == 0) {
            kill_unless_stopped_for_split_brain(i);
        } else {
            cluster_kill(c, i);
        }
        member_wipe(c, i);
        move_directory(i, true);
        member_bootstrap_with(c, i, 3, flags);
        if (i == 0 && _i == 0) { /* the empty cluster loses its quorum */
            wait_until(cluster_log_has(c, 1, SPLIT_BRAIN_MESSAGE) ||
                           cluster_log_has(c, 2, SPLIT_BRAIN_MESSAGE),
                       short_sleep());
        } else if (i == 0) {
            step_wait_for_log(c, 1, status_text(ST_CLUSTER_ID_MISMATCH));
            put(1);
            member_assert_keeps_running(c, 1);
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
    const char *argv[] = {"/bin/cp", "-a", "--", from, to, nullptr};

    ck_assert_int_eq(run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0), 0);
}

static void take_image(size_t i)
{
    char *image = mem_printf("%s/aside%zu", cluster_dir(c), i);

    copy_directory(cluster_data_dir(c, i), image);
    free(image);
}

static void return_to_image(size_t i)
{
    member_wipe(c, i);
    move_directory(i, true);
}

/* _i: with a secret. */
TEST(F06_initial_member_that_was_rolled_back_stops, .runs = 2)
{
    begin(3, _i == 1);
    bootstrap(1);
    put(0);
    cluster_stop(c, 0);
    take_image(0);
    bootstrap(1);
    add_the_others(1);
    cluster_kill(c, 0);
    return_to_image(0);
    bootstrap(1);
    assert_stops(0);
    put(1);
    cluster_free(c);
}

/* Two members return from old images, and continue without the third. _i: their
 * log has become longer than that of the third when it starts. */
TEST(F04_member_with_an_abandoned_history_stops, .runs = 2)
{
    begin(3, false);
    bootstrap(3);
    put(0);
    kill_from(0);
    take_image(0);
    take_image(1);
    bootstrap(3);
    for (int i = 0; i < 20; i++) {
        put(2);
    }
    cluster_stop(c, 2);
    cluster_kill(c, 0);
    cluster_kill(c, 1);
    for (size_t i = 0; i < 2; i++) {
        return_to_image(i);
        member_bootstrap_with(c, i, 3, flags);
    }
    for (int i = 0; i < (_i == 1 ? 40 : 1); i++) {
        step_put_with_retries(c, 0, "new", "history");
    }
    member_bootstrap_with(c, 2, 3, flags);
    assert_stops(2);
    ck_assert(cluster_log_has(c, 2, "log has diverged"));
    put(0);
    put(1);
    cluster_free(c);
}

TEST(F06_image_with_a_key_but_no_log_joins_under_a_new_id)
{
    uint64_t old_id;

    begin(3, false);
    member_bootstrap_with(c, 2, 3, flags);
    step_wait_for_log(c, 2, "waiting for all members");
    cluster_kill(c, 2);
    take_image(2);
    bootstrap(3);
    members_wait(c, 0, 3);
    old_id = member_id(c, 2);
    cluster_kill(c, 2);
    return_to_image(2);
    member_bootstrap_with(c, 2, 3, flags);
    ck_assert_uint_ne(member_id(c, 2), old_id);
    wait_until(!members_count(c, 0, old_id).has, short_sleep());
    put(2);
    cluster_free(c);
}

/* The flag is refused if the others respond with a leader. */
static void force_while_the_others_pause(size_t n_listed, const char **forced)
{
    for (size_t i = 1; i < 3; i++) {
        cluster_pause(c, i);
    }
    member_bootstrap_with(c, 0, n_listed, forced);
    step_wait_for_log(c, 0, "the only member of the new cluster");
    for (size_t i = 1; i < 3; i++) {
        cluster_resume(c, i);
    }
}

/*
 * The old members connect to the forced member, which has their flags. But the
 * operator has decided that it is the cluster now.
 */
TEST(J08_forced_member_is_not_stopped_by_its_old_cluster)
{
    const char *forced[] = {nullptr, nullptr, "--force-new-cluster", nullptr};

    begin(3, true);
    forced[0] = flags[0];
    forced[1] = flags[1];
    bootstrap(1);
    add_the_others(1);
    cluster_kill(c, 0);
    put(1);
    force_while_the_others_pause(1, forced);
    wait_until(cluster_log_has(c, 1, status_text(ST_CLUSTER_ID_MISMATCH)) &&
                   cluster_log_has(c, 2, status_text(ST_CLUSTER_ID_MISMATCH)),
               short_sleep());
    member_assert_keeps_running(c, 0);
    cluster_stop(c, 0);
    bootstrap(1);
    put(0);
    cluster_free(c);
}

/* The other initial members still have a quorum, as when an operator tries a
 * recovery on a copy. The forced member calls them for a short time. */
TEST(J08_forced_member_does_not_stop_its_old_cluster)
{
    const char *forced[] = {nullptr, nullptr, "--force-new-cluster", nullptr};

    begin(3, true);
    forced[0] = flags[0];
    forced[1] = flags[1];
    bootstrap(3);
    put(0);
    cluster_stop(c, 0); /* so state.db has the members that it calls */
    put(1);
    force_while_the_others_pause(3, forced);
    wait_until(cluster_log_has(c, 1, status_text(ST_CLUSTER_ID_MISMATCH)) &&
                   cluster_log_has(c, 2, status_text(ST_CLUSTER_ID_MISMATCH)),
               short_sleep());
    member_assert_keeps_running(c, 1);
    cluster_stop(c, 0);
    for (size_t i = 1; i < 3; i++) {
        cluster_stop(c, i);
        ck_assert(!cluster_log_has(c, i, SPLIT_BRAIN_MESSAGE));
    }
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
