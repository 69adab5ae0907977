/*
 * membership.c - starts members that bootstrap a cluster or join one.
 */
#include "tests/e2e/lib/membership.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "tests/e2e/lib/steps.h"

char *members_list(struct cluster *c, size_t n, size_t also)
{
    char *list = mem_strdup("");

    for (size_t i = 0; i < cluster_size(c); i++) {
        if (i < n || i == also) {
            char *longer = mem_printf("%s%sm%zu=http://%s", list,
                                      list[0] != '\0' ? "," : "", i + 1,
                                      cluster_peer_address(c, i));

            free(list);
            list = longer;
        }
    }
    return list;
}

static void start(struct cluster *c, size_t i, char *list, const char *state,
                  const char *const *more)
{
    const char *flags[16] = {"--initial-cluster", list,
                             "--initial-cluster-state", state};

    for (size_t n = 4; more != nullptr && *more != nullptr; n++) {
        ck_assert_uint_lt(n + 1, ARRAY_LENGTH(flags));
        flags[n] = *more++;
    }
    cluster_start_with(c, i, flags);
    free(list);
}

void member_bootstrap(struct cluster *c, size_t i, size_t n_initial_members)
{
    member_bootstrap_with(c, i, n_initial_members, nullptr);
}

void member_bootstrap_with(struct cluster *c, size_t i,
                           size_t n_initial_members, const char *const *flags)
{
    start(c, i, members_list(c, n_initial_members, 0), "new", flags);
}

void member_join(struct cluster *c, size_t i, size_t n)
{
    member_join_with(c, i, n, nullptr);
}

void member_join_with(struct cluster *c, size_t i, size_t n,
                      const char *const *flags)
{
    start(c, i, members_list(c, n, i), "existing", flags);
}

struct cluster *members_up(size_t n, size_t n_initial_members)
{
    struct cluster *c = cluster_new(&(struct cluster_config){
        .n = n, .heartbeat_ms = "30", .election_ms = "250"});

    for (size_t i = 0; i < n_initial_members; i++) {
        member_bootstrap(c, i, n_initial_members);
    }
    step_put_with_retries(c, 0, "first", "1");
    members_wait(c, 0, n_initial_members);
    return c;
}

static void restore(struct cluster *c, size_t i, const char *file,
                    const char *initial_cluster, int wanted, const char *text)
{
    char *name = mem_printf("m%zu", i + 1);
    char *peer = mem_printf("http://%s", cluster_peer_address(c, i));
    const char *argv[] = {pawld_path(),
                          "--data-dir",
                          cluster_data_dir(c, i),
                          "--initial-advertise-peer-urls",
                          peer,
                          "--restore-from",
                          file,
                          "--initial-cluster-token",
                          strrchr(cluster_dir(c), '/') + 1,
                          "--name",
                          name,
                          initial_cluster != nullptr ? "--initial-cluster"
                                                     : nullptr,
                          initial_cluster,
                          nullptr};
    char output[4096];
    int status = run_program(argv, WAIT_TIMEOUT_MS, output, sizeof(output));

    ck_assert_msg(status == wanted && strstr(output, text) != nullptr,
                  "status %d: %s", status, output);
    free(name);
    free(peer);
}

void member_restore(struct cluster *c, size_t i, const char *file,
                    const char *initial_cluster)
{
    restore(c, i, file, initial_cluster, 0, "");
}

void member_restore_fails(struct cluster *c, size_t i, const char *file,
                          const char *text)
{
    restore(c, i, file, nullptr, 1, text);
}

void member_wipe(struct cluster *c, size_t i)
{
    const char *argv[] = {"/bin/rm", "-rf", "--", cluster_data_dir(c, i),
                          nullptr};

    ck_assert_int_eq(run_program(argv, WAIT_TIMEOUT_MS, nullptr, 0), 0);
}

struct answer cluster_ask(struct cluster *c, size_t via, const char *path,
                          const ProtobufCMessage *rq,
                          const ProtobufCMessageDescriptor *rs)
{
    struct client *client = client_new(cluster_address(c, via));
    struct answer a;

    client_set_timeout(client, WAIT_TIMEOUT_MS);
    a = client_call(client, path, rq, rs);
    client_free(client);
    return a;
}

struct answer member_try_add_url(struct cluster *c, size_t via, const char *url,
                                 bool learner)
{
    Etcdserverpb__MemberAddRequest rq = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    char *urls[] = {(char *)(uintptr_t)url};

    rq.peerurls = urls;
    rq.n_peerurls = 1;
    rq.islearner = learner;
    return cluster_ask(c, via, "/etcdserverpb.Cluster/MemberAdd", &rq.base,
                       &etcdserverpb__member_add_response__descriptor);
}

struct answer member_try_add(struct cluster *c, size_t via, size_t i,
                             bool learner)
{
    char *url = mem_printf("http://%s", cluster_peer_address(c, i));
    struct answer a = member_try_add_url(c, via, url, learner);

    free(url);
    return a;
}

uint64_t member_added(struct answer *a)
{
    uint64_t id;

    ck_assert_msg(a->code == GRPC_OK, "%s", a->text);
    id = ((Etcdserverpb__MemberAddResponse *)a->any)->member->id;
    answer_release(a);
    return id;
}

uint64_t member_add(struct cluster *c, size_t via, size_t i, bool learner)
{
    struct answer a = member_try_add(c, via, i, learner);

    return member_added(&a);
}

static struct answer list(struct cluster *c, size_t via)
{
    Etcdserverpb__MemberListRequest rq =
        ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;

    rq.linearizable = true;
    return cluster_ask(c, via, "/etcdserverpb.Cluster/MemberList", &rq.base,
                       &etcdserverpb__member_list_response__descriptor);
}

struct answer member_try_remove(struct cluster *c, size_t via, uint64_t id)
{
    Etcdserverpb__MemberRemoveRequest rq =
        ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;

    rq.id = id;
    return cluster_ask(c, via, "/etcdserverpb.Cluster/MemberRemove", &rq.base,
                       &etcdserverpb__member_remove_response__descriptor);
}

/*
 * A removal is rejected, without effect, if another member was inactive for a
 * moment. It is retried then.
 */
void member_remove(struct cluster *c, size_t via, uint64_t id)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct answer a = member_try_remove(c, via, id);

    while (a.code == GRPC_UNAVAILABLE && clock_ms() < deadline_ms &&
           strcmp(a.text, status_text(ST_UNHEALTHY)) == 0) {
        answer_release(&a);
        short_sleep();
        a = member_try_remove(c, via, id);
    }
    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    answer_release(&a);
}

struct members_count members_count(struct cluster *c, size_t via, uint64_t id)
{
    struct answer a = list(c, via);
    struct members_count n = {};

    if (a.code == GRPC_OK) {
        const Etcdserverpb__MemberListResponse *rs =
            (const Etcdserverpb__MemberListResponse *)a.any;

        for (size_t i = 0; i < rs->n_members; i++) {
            bool learner = rs->members[i]->islearner;

            n.voters += !learner;
            n.learners += learner;
            /* It has published its URLs. */
            n.started += rs->members[i]->n_clienturls > 0;
            n.has = n.has || rs->members[i]->id == id;
        }
    }
    answer_release(&a);
    return n;
}

void members_wait(struct cluster *c, size_t via, size_t voters)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct members_count n;

    while (n = members_count(c, via, 0),
           n.voters != voters || n.learners != 0 || n.started != voters) {
        ck_assert_msg(clock_ms() < deadline_ms,
                      "%zu voters, %zu learners, %zu started", n.voters,
                      n.learners, n.started);
        short_sleep();
    }
}

uint64_t member_id(struct cluster *c, size_t i)
{
    uint64_t deadline_ms = clock_ms() + WAIT_TIMEOUT_MS;
    struct member_status s;

    while (!cluster_status(c, i, &s)) {
        ck_assert_uint_lt(clock_ms(), deadline_ms);
        short_sleep();
    }
    return s.member;
}

void member_wait_for_revision(struct cluster *c, size_t i, int64_t revision)
{
    struct member_status s;

    wait_until(cluster_status(c, i, &s) && s.revision >= revision,
               short_sleep());
}

static bool has_key(struct client *client, const char *key)
{
    struct answer a = client_get(client, key, 0, true);
    bool has;

    ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
    has = a.range->n_kvs == 1;
    answer_release(&a);
    return has;
}

/* The lease may expire before the put, or an election may reject either one. */
static bool put_with_short_lease(struct client *client, const char *key)
{
    const int64_t id = 0x60e5;
    struct answer a = client_lease_grant(client, id, 1);
    bool is_ok;

    answer_release(&a);
    a = client_put(client, key, "", id, nullptr);
    is_ok = a.code == GRPC_OK;
    answer_release(&a);
    return is_ok;
}

void member_assert_keeps_running(struct cluster *c, size_t i)
{
    struct client *client = client_new(cluster_address(c, i));

    client_set_timeout(client, WAIT_TIMEOUT_MS);
    wait_until(put_with_short_lease(client, "expires"), short_sleep());
    wait_until(!has_key(client, "expires"), short_sleep());
    client_free(client);
}
