/*
 * test_members.c - membership changes under load: no acknowledged write is
 * lost, and only voters count for the quorum.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/e2e/clients/writers.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/membership.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define REMOVED_STATUS 3

static const char heartbeat_ms[] = "30", election_ms[] = "250";

/* ---- a cluster whose membership changes ---------------------------------- */

/* Create a cluster with n places. */
static struct cluster *new_cluster(size_t n)
{
    return cluster_new(&(struct cluster_config){
        .n = n, .heartbeat_ms = heartbeat_ms, .election_ms = election_ms});
}

/* ---- calls --------------------------------------------------------------- */

static struct answer try_promote(struct cluster *c, size_t via, uint64_t id)
{
    Etcdserverpb__MemberPromoteRequest rq =
        ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;

    rq.id = id;
    return cluster_ask(c, via, "/etcdserverpb.Cluster/MemberPromote", &rq.base,
                       &etcdserverpb__member_promote_response__descriptor);
}

static struct answer try_update(struct cluster *c, size_t via, uint64_t id,
                                const char *url)
{
    Etcdserverpb__MemberUpdateRequest rq =
        ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;
    char *urls[] = {(char *)(uintptr_t)url};

    rq.id = id;
    rq.peerurls = urls;
    rq.n_peerurls = 1;
    return cluster_ask(c, via, "/etcdserverpb.Cluster/MemberUpdate", &rq.base,
                       &etcdserverpb__member_update_response__descriptor);
}

static uint64_t replace(struct cluster *c, size_t via, uint64_t id, size_t i)
{
    Pawl__V1__ReplaceRequest rq = PAWL__V1__REPLACE_REQUEST__INIT;
    char *url = mem_printf("http://%s", cluster_peer_address(c, i));
    struct answer a;
    uint64_t new_id;

    rq.id = id;
    rq.peer_urls = &url;
    rq.n_peer_urls = 1;
    a = cluster_ask(c, via, "/pawl.v1.Cluster/Replace", &rq.base,
                    &pawl__v1__add_response__descriptor);
    free(url);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    new_id = ((Pawl__V1__AddResponse *)a.any)->member->id;
    answer_release(&a);
    return new_id;
}

static void assert_rejected(struct answer a, enum grpc_code code,
                            const char *text)
{
    ck_assert_msg(a.code == code, "%s: %s", grpc_code_name((int)a.code),
                  a.text);
    ck_assert_str_eq(a.text, text);
    answer_release(&a);
}

static void verify(struct run *r, struct writers *w)
{
    writers_stop(w);
    cluster_settle(r->cluster);
    writers_verify(w);
    writers_report(w);
    run_assert_clean(r);
    writers_free(w);
}

/* The member must exit by itself, and again after a restart. */
static void assert_stays_down(struct cluster *c, size_t i)
{
    ck_assert_int_eq(cluster_wait_exit(c, i), REMOVED_STATUS);
    member_bootstrap(c, i, cluster_size(c));
    ck_assert_int_eq(cluster_wait_exit(c, i), REMOVED_STATUS);
    ck_assert(cluster_log_has(c, i, "removed from its cluster"));
}

/* ---- growing and shrinking ----------------------------------------------- */

TEST(C07_members_grow_from_one_to_five_and_shrink_under_load)
{
    struct run r = {.cluster = members_up(5, 1)};
    struct writers *w = writers_new(&r, 4, 1);

    writers_start(w);
    for (size_t i = 1; i < 5; i++) {
        (void)member_add(r.cluster, i - 1, i, false);
        member_join(r.cluster, i, i);
        members_wait(r.cluster, 0, i + 1);
        run_wait_for_writes(&r, 50);
    }
    verify(&r, w);
    /* The voters are known after a restart (C7). */
    for (size_t i = 0; i < 5; i++) {
        cluster_stop(r.cluster, i);
    }
    for (size_t i = 0; i < 5; i++) {
        member_bootstrap(r.cluster, i, 1 + (i > 0) * 4);
    }
    step_put_with_retries(r.cluster, 4, "again", "1");
    members_wait(r.cluster, 4, 5);
    for (size_t i = 4; i > 0; i--) {
        uint64_t id = member_id(r.cluster, i);

        member_remove(r.cluster, 0, id);
        assert_stays_down(r.cluster, i);
        members_wait(r.cluster, 0, i);
        step_put_with_retries(r.cluster, 0, "left", "x");
    }
    cluster_free(r.cluster);
}

/* The leader is removed repeatedly, and rejoins each time as a new member. */
TEST(C05_leader_is_removed_under_load)
{
    struct run r = {.cluster = members_up(3, 3)};
    struct writers *w = writers_new(&r, 4, 1);

    writers_start(w);
    for (int round = 0; round < 3; round++) {
        size_t leader = cluster_leader(r.cluster);
        size_t other = (leader + 1) % 3;

        run_wait_for_writes(&r, 50);
        member_remove(r.cluster, round == 0 ? leader : other,
                      member_id(r.cluster, leader));
        ck_assert_int_eq(cluster_wait_exit(r.cluster, leader), REMOVED_STATUS);
        cluster_await_log(r.cluster,
                          ": this member was removed, or is no longer a voter");
        run_wait_for_writes(&r, 50);
        member_wipe(r.cluster, leader);
        (void)member_add(r.cluster, other, leader, false);
        member_join(r.cluster, leader, 3);
        members_wait(r.cluster, other, 3);
    }
    verify(&r, w);
    cluster_free(r.cluster);
}

TEST(C06_dead_member_is_replaced_in_one_step)
{
    struct cluster *c = members_up(4, 3);
    uint64_t dead = member_id(c, 2), id;

    cluster_kill(c, 2);
    id = replace(c, 1, dead, 3);
    ck_assert_uint_eq(members_count(c, 0, dead).voters,
                      3); /* it still counts */
    ck_assert(members_count(c, 0, dead).has);
    member_join(c, 3, 2);
    members_wait(c, 0, 3);
    ck_assert(!members_count(c, 0, dead).has);
    ck_assert(members_count(c, 0, id).has);
    step_assert_value(c, 3, "first", 0, "1");
    /* The replaced member starts again and learns of its removal. */
    member_bootstrap(c, 2, 3);
    ck_assert_int_eq(cluster_wait_exit(c, 2), REMOVED_STATUS);
    cluster_free(c);
}

TEST(member_that_missed_a_replacement_logs_a_remedy_that_works)
{
    struct cluster *c = members_up(4, 3);
    uint64_t old = member_id(c, 2);

    members_wait(c, 1, 3);
    cluster_kill(c, 1);
    step_put_with_retries(c, 0, "k", "1");
    (void)replace(c, 0, old, 3);
    member_join(c, 3, 3);
    ck_assert_int_eq(cluster_wait_exit(c, 2), REMOVED_STATUS);
    step_put_with_retries(c, 3, "k", "2");
    cluster_kill(c, 0);

    member_bootstrap(c, 1, 3);
    step_wait_for_log(c, 1, "add it to this member's --initial-cluster");
    cluster_stop(c, 1);
    member_bootstrap(c, 1, 4);
    step_put_with_retries(c, 1, "other", "3");
    step_assert_value(c, 1, "k", 0, "2");
    cluster_free(c);
}

/* The leader itself is replaced, while writes go on. */
TEST(C06_leader_is_replaced_under_load)
{
    struct run r = {.cluster = members_up(4, 3)};
    struct writers *w = writers_new(&r, 4, 1);
    struct member_status s;
    size_t leader = 0;

    ck_assert(cluster_status(r.cluster, 0, &s));
    while (member_id(r.cluster, leader) != s.leader) {
        leader++;
    }
    writers_start(w);
    run_wait_for_writes(&r, 50);
    (void)replace(r.cluster, (leader + 1) % 3, s.leader, 3);
    run_wait_for_writes(&r, 20);
    member_join(r.cluster, 3, 3);
    ck_assert_int_eq(cluster_wait_exit(r.cluster, leader), REMOVED_STATUS);
    members_wait(r.cluster, (leader + 1) % 3, 3);
    run_wait_for_writes(&r, 50);
    writers_stop(w);
    run_assert_clean(&r);
    writers_report(w);
    writers_free(w);
    cluster_free(r.cluster);
}

/* ---- what must not cost a quorum ----------------------------------------- */

TEST(C09_wrong_address_does_not_cost_the_quorum)
{
    struct cluster *c = members_up(1, 1);
    char *nowhere = free_address();
    char *url = mem_printf("http://%s", nowhere);
    struct answer a = member_try_add_url(c, 0, url, false);
    uint64_t id = member_added(&a);

    step_put_with_retries(c, 0, "k", "v");
    ck_assert_uint_eq(members_count(c, 0, id).voters, 1);
    assert_rejected(try_promote(c, 0, id), GRPC_FAILED_PRECONDITION,
                    status_text(ST_LEARNER_NOT_READY));
    a = member_try_remove(c, 0, id); /* undone */
    ck_assert_int_eq(a.code, GRPC_OK);
    answer_release(&a);
    ck_assert(!members_count(c, 0, id).has);
    step_put_with_retries(c, 0, "k", "w");
    free(url);
    free(nowhere);
    cluster_free(c);
}

TEST(C10_learner_can_be_added_while_a_member_is_down)
{
    struct cluster *c = members_up(4, 3);
    uint64_t id;

    cluster_kill(c, cluster_leader(c) == 2 ? 1 : 2);
    step_put_with_retries(c, 0, "k", "v");
    /* A fourth voter would need three of four, and there are two. */
    for (uint64_t end_ms = clock_ms() + WAIT_TIMEOUT_MS; clock_ms() < end_ms;) {
        struct answer a = member_try_add(c, 0, 3, false);

        if (a.code != GRPC_OK) {
            assert_rejected(a, GRPC_UNAVAILABLE, status_text(ST_UNHEALTHY));
            break;
        }
        /* The absent member was not noticed yet. */
        a = member_try_remove(c, 0, member_added(&a));
        answer_release(&a);
    }
    id = member_add(c, 0, 3, true);
    member_join(c, 3, 1);
    ck_assert_uint_eq(member_id(c, 3), id);
    ck_assert(members_count(c, 0, id).has);
    cluster_free(c);
}

TEST(C08_invalid_changes_are_rejected_as_by_etcd)
{
    struct cluster *c = members_up(3, 1);
    uint64_t self = member_id(c, 0), id;
    char *url = mem_printf("http://%s", cluster_peer_address(c, 0));
    struct answer a;

    assert_rejected(member_try_remove(c, 0, 0x123), GRPC_NOT_FOUND,
                    "etcdserver: member not found");
    assert_rejected(try_promote(c, 0, 0x123), GRPC_NOT_FOUND,
                    "etcdserver: member not found");
    assert_rejected(try_update(c, 0, 0x123, "http://a:1"), GRPC_NOT_FOUND,
                    "etcdserver: member not found");
    assert_rejected(try_promote(c, 0, self), GRPC_FAILED_PRECONDITION,
                    "etcdserver: can only promote a learner member");
    assert_rejected(member_try_add_url(c, 0, url, true),
                    GRPC_FAILED_PRECONDITION,
                    "etcdserver: Peer URLs already exists");
    assert_rejected(member_try_add_url(c, 0, "nonsense", true),
                    GRPC_INVALID_ARGUMENT,
                    "etcdserver: given member URLs are invalid");
    /* The last voter cannot be removed. */
    assert_rejected(member_try_remove(c, 0, self), GRPC_UNKNOWN,
                    "etcdserver: re-configuration failed due to not enough "
                    "started members");
    id = member_add(c, 0, 1, true);
    assert_rejected(try_promote(c, 0, id), GRPC_FAILED_PRECONDITION,
                    "etcdserver: can only promote a learner member which is in "
                    "sync with leader");
    assert_rejected(try_update(c, 0, id, url), GRPC_FAILED_PRECONDITION,
                    "etcdserver: Peer URLs already exists");
    a = member_try_remove(c, 0, id);
    ck_assert_int_eq(a.code, GRPC_OK);
    answer_release(&a);
    assert_rejected(member_try_remove(c, 0, id), GRPC_NOT_FOUND,
                    "etcdserver: member not found");
    /* A future voter that has never started blocks the next addition (CLU8). */
    (void)member_add(c, 0, 1, false);
    assert_rejected(member_try_add(c, 0, 2, false), GRPC_UNKNOWN,
                    "etcdserver: re-configuration failed due to not enough "
                    "started members");
    free(url);
    cluster_free(c);
}

TEST(A16_learner_serves_serializable_reads_only)
{
    struct cluster *c = members_up(2, 1);
    struct client *client;
    struct answer a;
    uint64_t id = member_add(c, 0, 1, true);
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;

    member_join(c, 1, 1);
    member_wait_for_revision(c, 1, 2);
    client = client_new(cluster_address(c, 1));
    a = client_status(client);
    ck_assert(a.status->islearner);
    answer_release(&a);
    a = client_get(client, "first", 0, true);
    ck_assert_int_eq(a.code, GRPC_OK);
    ck_assert_uint_eq(a.range->n_kvs, 1);
    answer_release(&a);
    assert_rejected(client_get(client, "first", 0, false),
                    GRPC_FAILED_PRECONDITION,
                    "etcdserver: rpc not supported for learner");
    assert_rejected(client_put(client, "k", "v", 0, nullptr),
                    GRPC_FAILED_PRECONDITION,
                    "etcdserver: rpc not supported for learner");
    assert_rejected(client_lease_grant(client, 0, 10), GRPC_FAILED_PRECONDITION,
                    "etcdserver: rpc not supported for learner");
    client_free(client);
    /* A learner publishes its key after it has caught up. */
    while ((a = try_promote(c, 0, id)).code == GRPC_FAILED_PRECONDITION &&
           clock_ms() < deadline_ms) {
        short_sleep();
    }
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    step_put_with_retries(c, 1, "k", "v");
    cluster_free(c);
}

TEST(C11_member_changes_its_address)
{
    struct cluster *c = members_up(3, 3);
    char *address = free_address();
    char *url = mem_printf("http://%s", address);
    const char *flags[] = {"--listen-peer-urls",
                           url,
                           "--initial-advertise-peer-urls",
                           url,
                           "--initial-cluster-state",
                           "existing",
                           nullptr};
    uint64_t id = member_id(c, 2);
    struct answer a;

    cluster_stop(c, 2);
    a = try_update(c, 0, id, url);
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
    cluster_start_with(c, 2, flags);
    step_put_with_retries(c, 2, "k", "v");
    cluster_settle(c);
    ck_assert_uint_eq(member_id(c, 2), id);
    free(address);
    free(url);
    cluster_free(c);
}

/*
 * With two voters, nothing commits while one is stopped. A member may have the
 * other's new address only in its log.
 */
TEST(C11_all_members_change_their_addresses_at_once)
{
    struct cluster *c = members_up(2, 2);
    char *urls[2];

    for (size_t i = 0; i < 2; i++) {
        char *address = free_address();
        struct answer a;

        urls[i] = mem_printf("http://%s", address);
        a = try_update(c, 0, member_id(c, i), urls[i]);
        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        answer_release(&a);
        free(address);
    }
    cluster_kill(c, 0);
    cluster_kill(c, 1);
    for (size_t i = 0; i < 2; i++) {
        const char *flags[] = {"--listen-peer-urls",
                               urls[i],
                               "--initial-advertise-peer-urls",
                               urls[i],
                               "--initial-cluster-state",
                               "existing",
                               nullptr};

        cluster_start_with(c, i, flags);
        free(urls[i]);
    }
    step_put_with_retries(c, 0, "k", "v");
    step_put_with_retries(c, 1, "k", "v");
    cluster_free(c);
}

/*
 * The member list still has the old address, and the member's log is too old to
 * catch up from.
 */
TEST(C11_snapshot_is_sent_to_the_new_address)
{
    static const char *const brief[] = {"--snapshot-catchup-entries", "10",
                                        "--log-level", "debug", nullptr};
    struct cluster *c = new_cluster(3);
    char *address = free_address();
    char *url = mem_printf("http://%s", address);
    const char *flags[] = {"--listen-peer-urls", url,
                           "--initial-advertise-peer-urls", url, nullptr};

    for (size_t i = 0; i < 3; i++) {
        member_bootstrap_with(c, i, 3, brief);
    }
    step_put_with_retries(c, 0, "first", "1");
    members_wait(c, 0, 3);
    cluster_stop(c, 2);
    for (int i = 0; i < 200; i++) {
        step_put_with_retries(c, 0, "k", "v");
    }
    for (size_t i = 0; i < 2; i++) {
        while (!cluster_log_has(c, i, "compacting the Raft log up to entry")) {
            short_sleep();
        }
    }
    cluster_start_with(c, 2, flags);
    step_put_with_retries(c, 2, "k", "w");
    free(address);
    free(url);
    cluster_free(c);
}

/* ---- identity ------------------------------------------------------------ */

TEST(F06_wiped_member_rejoins_as_a_learner_with_a_new_id)
{
    struct run r = {.cluster = members_up(3, 3)};
    struct writers *w = writers_new(&r, 4, 1);
    size_t victim = (cluster_leader(r.cluster) + 1) % 3;
    size_t other = (victim + 1) % 3;
    uint64_t id = member_id(r.cluster, victim);

    writers_start(w);
    run_wait_for_writes(&r, 50);
    cluster_kill(r.cluster, victim);
    member_wipe(r.cluster, victim);
    member_bootstrap(r.cluster, victim, 3); /* as its unit file always has */
    ck_assert_uint_ne(member_id(r.cluster, victim), id);
    members_wait(r.cluster, other, 3);
    ck_assert(!members_count(r.cluster, other, id).has);
    ck_assert(cluster_log_has(r.cluster, victim, "requesting to rejoin"));
    run_wait_for_writes(&r, 50);
    verify(&r, w);
    cluster_free(r.cluster);
}

/* Deployment tools rewrite these flags. The last list lacks this member. */
TEST(initial_flags_count_only_at_the_first_start)
{
    struct cluster *c = members_up(2, 2);
    uint64_t id = member_id(c, 1);
    char *address = free_address();
    char *url = mem_printf("http://%s", address);
    const char *flags[] = {"--initial-cluster-token", "another",
                           "--initial-advertise-peer-urls", url, nullptr};
    const char *list[] = {"--initial-cluster", "x=http://127.0.0.1:1", nullptr};

    cluster_kill(c, 1);
    member_bootstrap_with(c, 1, 2, flags);
    step_put_with_retries(c, 1, "k", "v");
    step_wait_for_log(c, 1, ". If it has moved, run 'pawlctl member update");
    cluster_kill(c, 1);
    cluster_start_with(c, 1, list);
    step_put_with_retries(c, 1, "k", "w");
    ck_assert_uint_eq(member_id(c, 1), id);
    free(address);
    free(url);
    cluster_free(c);
}

TEST(start_with_the_name_of_another_member_is_rejected)
{
    struct cluster *c = members_up(3, 2);
    char *list =
        mem_printf("x=http://%s,m1=http://%s", cluster_peer_address(c, 0),
                   cluster_peer_address(c, 2));
    const char *taken[] = {"--name", "m1", nullptr},
               *unused[] = {"--name", "x", nullptr};
    const char *forced[] = {"--name", "m1", "--force-new-cluster", nullptr};
    const char *joins[] = {"--name", "m1", "--initial-cluster", list, nullptr};

    (void)member_add(c, 0, 2, true);
    member_join_with(c, 2, 2, joins);
    ck_assert_int_eq(cluster_wait_exit(c, 2), 1);
    ck_assert(cluster_log_has(c, 2, "--name m1 belongs to member"));
    cluster_stop(c, 1);
    member_bootstrap_with(c, 1, 2, taken);
    ck_assert_int_eq(cluster_wait_exit(c, 1), 1);
    ck_assert(cluster_log_has(c, 1, "--name m1 belongs to member"));
    member_bootstrap_with(c, 1, 2, forced);
    ck_assert_int_eq(cluster_wait_exit(c, 1), 1);
    ck_assert(!cluster_log_has(c, 1, "the only member of the new cluster"));
    member_bootstrap_with(c, 1, 2, unused);
    step_put_with_retries(c, 1, "k", "v");
    free(list);
    cluster_free(c);
}

/* The state has no list of members, as after a crash in the first seconds. */
TEST(name_of_another_member_is_rejected_if_only_the_log_has_it)
{
    struct cluster *c = members_up(2, 2);
    char *state = mem_printf("%s/state.db", cluster_member_dir(c, 1));
    const char *taken[] = {"--name", "m1", nullptr};

    cluster_stop(c, 1);
    ck_assert_int_eq(unlink(state), 0);
    member_bootstrap_with(c, 1, 2, taken);
    ck_assert_int_eq(cluster_wait_exit(c, 1), 1);
    ck_assert(cluster_log_has(c, 1, "--name m1 belongs to member"));
    free(state);
    cluster_free(c);
}

/* No other member is reachable, so it waits until they start. */
TEST(A15_wiped_member_waits_until_peers_are_reachable)
{
    struct cluster *c = members_up(3, 3);
    uint64_t id = member_id(c, 2);
    struct member_status s;

    step_put_with_retries(c, 0, "k", "v");
    cluster_settle(c);
    for (size_t i = 0; i < 3; i++) {
        cluster_kill(c, i);
    }
    member_wipe(c, 2);
    member_bootstrap(c, 2, 3);
    step_wait_for_log(c, 2, "waiting for all members of --initial-cluster");
    ck_assert(!cluster_status(c, 2, &s)); /* it has no member id yet */
    member_bootstrap(c, 0, 3);
    member_bootstrap(c, 1, 3);
    step_put_with_retries(c, 0, "k2", "v2");
    ck_assert_uint_ne(member_id(c, 2), id);
    members_wait(c, 0, 3);
    step_assert_value(c, 0, "k", 0, "v");
    step_put_with_retries(c, 2, "k3", "v3");
    step_assert_value(c, 2, "k", 0, "v");
    cluster_free(c);
}

/* The operator puts the old directory back while the member waits. */
TEST(data_that_came_while_a_member_waited_is_not_replaced)
{
    struct cluster *c = members_up(3, 3);
    char *log = mem_printf("%s/raft.db", cluster_member_dir(c, 2));
    char *kept = mem_printf("%s/kept", cluster_dir(c));

    for (size_t i = 0; i < 3; i++) {
        cluster_kill(c, i);
    }
    ck_assert_int_eq(rename(log, kept), 0);
    member_wipe(c, 2);
    member_bootstrap(c, 2, 3);
    step_wait_for_log(c, 2,
                      "waiting for all members of --initial-cluster: 1 of 3");
    ck_assert_int_eq(rename(kept, log), 0);
    member_bootstrap(c, 0, 3);
    member_bootstrap(c, 1, 3);
    ck_assert_int_eq(cluster_wait_exit(c, 2), 1);
    ck_assert(cluster_log_has(c, 2, "now contains data"));
    free(log);
    free(kept);
    cluster_free(c);
}

/* ---- recoveries ---------------------------------------------------------- */

TEST(J08_member_starts_with_force_new_cluster)
{
    struct cluster *c = members_up(4, 3);
    char *initial_cluster = members_list(c, 3, 0);
    const char *flags[] = {"--initial-cluster", initial_cluster,
                           "--force-new-cluster", nullptr};
    uint64_t learner = member_add(c, 0, 3, true);

    step_put_with_retries(c, 0, "k", "v");
    for (size_t i = 0; i < 3; i++) {
        cluster_kill(c, i);
    }
    cluster_start_with(c, 2, flags);
    step_put_with_retries(c, 2, "k2", "v2");
    step_assert_value(c, 2, "k2", 0, "v2");
    ck_assert_uint_eq(members_count(c, 2, learner).voters, 1);
    ck_assert_uint_eq(members_count(c, 2, learner).learners, 0);
    cluster_stop(c, 2);
    member_bootstrap(c, 2, 3); /* without the flag */
    step_put_with_retries(c, 2, "k3", "v3");
    members_wait(c, 2, 1);
    /* It was left out, and belongs to another cluster now. */
    member_bootstrap(c, 0, 3);
    step_wait_for_log(c, 0, status_text(ST_CLUSTER_ID_MISMATCH));
    cluster_kill(c, 0);
    member_wipe(c, 0);
    (void)member_add(c, 2, 0, false);
    member_bootstrap(c, 0, 3); /* its old flags will do */
    members_wait(c, 2, 2);
    step_assert_value(c, 0, "k3", 0, "v3");
    free(initial_cluster);
    cluster_free(c);
}

int main(void)
{
    return program_run(nullptr, nullptr);
}
