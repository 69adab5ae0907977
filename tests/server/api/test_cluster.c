/*
 * test_cluster.c - each method of the Cluster services makes its change, and a
 * member publishes its attributes.
 */
#include "server/state/members.h"
#include "tests/server/fixture/users.h"

#define ETCD "/etcdserverpb.Cluster/Member"
#define PAWL "/pawl.v1.Cluster/"

/* A request gets the id of the second member, and then `url` in its list. */
static const struct step {
    const char *method, *fields, *url; /* without a URL, the member is gone */
    bool auto_promote, is_new;
} steps[] = {
    {ETCD "Add", "\"isLearner\":true,\"peerURLs\"", "http://a:1", false, true},
    {ETCD "Update", "\"peerURLs\"", "http://b:1", false, false},
    {PAWL "Replace", "\"peer_urls\"", "http://c:1", false, true},
    {ETCD "Remove", "\"unused\"", nullptr, false, true},
    {PAWL "Add", "\"is_learner\":true,\"auto_promote\":true,\"peer_urls\"",
     "http://d:1", true, true},
    {ETCD "Remove", "\"unused\"", nullptr, false, true},
    {ETCD "Add", "\"peerURLs\"", "http://e:1", true, true},
};

static void send_step(struct call *x, const struct step *s, uint64_t id,
                      const char *url)
{
    users_call(x, s->method, nullptr,
               arena_printf(&one_node.arena,
                            "{\"ID\":\"%ju\",\"id\":\"%ju\",%s:[\"%s\"]}",
                            (uintmax_t)id, (uintmax_t)id, s->fields, url));
}

TEST(each_change_is_applied_before_its_response_and_needs_valid_urls)
{
    const struct members *ms = applier_member_set(one_node.applier);
    uint64_t id = 0;
    struct call x;

    one_node.n_voters = 0; /* the member list may change */
    for (const struct step *s = steps; s < steps + ARRAY_LENGTH(steps); s++) {
        const Etcdserverpb__MemberListResponse *list;

        if (s->url != nullptr) {
            send_step(&x, s, id, "invalid");
            ck_assert_int_eq(x.code, GRPC_INVALID_ARGUMENT);
        }
        send_step(&x, s, id, s->url != nullptr ? s->url : "");
        ck_assert_msg(x.closed && x.code == GRPC_OK, "%s", x.text);
        ck_assert_uint_eq(ms->n, 1 + (s->url != nullptr));
        /* In each response type, the header is the first field. */
        ck_assert(((Etcdserverpb__MemberAddResponse *)x.message)->header);
        if (s->url == nullptr) {
            continue;
        }
        ck_assert((ms->list[1].id != id) == s->is_new);
        ck_assert(ms->list[1].auto_promote == s->auto_promote);
        id = ms->list[1].id;
        ck_assert(!s->is_new ||
                  ((Etcdserverpb__MemberAddResponse *)x.message)->member->id ==
                      id);
        users_call(&x, ETCD "List", nullptr, "{\"linearizable\":true}");
        list = (const void *)x.message;
        ck_assert(list->members[1]->id == id && list->members[1]->islearner);
        ck_assert_str_eq(list->members[1]->peerurls[0], s->url);
        ck_assert_uint_eq(list->header->member_id, 1);
    }
    ck_assert_uint_eq(
        members_identity(raft_configuration_now(node_raft(one_node.node)))
            .cookie,
        FAKE_NODE_COOKIE);
}

TEST(promotion_of_an_unknown_member_or_a_voter_is_rejected)
{
    struct call x;

    users_call(&x, ETCD "Promote", nullptr, "{\"ID\":9}");
    ck_assert_str_eq(x.text, status_text(ST_MEMBER_NOT_FOUND));
    users_call(&x, ETCD "Promote", nullptr, "{\"ID\":1}");
    ck_assert_str_eq(x.text, status_text(ST_MEMBER_NOT_LEARNER));
}

TEST(only_a_linearizable_list_needs_a_leader,
     .setup = one_node_setup_without_leader)
{
    struct call x;

    users_call(&x, ETCD "List", nullptr, "{}");
    ck_assert_int_eq(x.n_messages, 1);
    users_call(&x, ETCD "List", nullptr, "{\"linearizable\":true}");
    ck_assert_int_eq(x.n_messages, 0);
}

static bool is_listed_as(const struct member *self)
{
    const Etcdserverpb__Member *m;
    struct call x;

    users_call(&x, ETCD "List",
               auth_is_enabled(applier_auth(one_node.applier)) ? "root"
                                                               : nullptr,
               "{}");
    m = ((const Etcdserverpb__MemberListResponse *)x.message)->members[0];
    return strcmp(m->name, self->name) == 0 &&
           m->n_clienturls == self->n_client_urls &&
           (m->n_clienturls == 0 ||
            strcmp(m->clienturls[0], self->client_urls[0]) == 0);
}

/* Each attribute changes by itself, as after a restart with other flags. */
TEST(member_publishes_its_attributes_although_authentication_is_on,
     .setup = users_setup)
{
    static char *urls[] = {"http://a:1", "http://b:1"};
    const struct members *ms = applier_member_set(one_node.applier);
    struct member *self = &one_node.self;

    self->name = "new";
    wait_until(is_listed_as(self), one_node_pass_ms(50));
    for (size_t i = 0; i < ARRAY_LENGTH(urls); i++) {
        self->client_urls = &urls[i];
        self->n_client_urls = 1;
        wait_until(is_listed_as(self), one_node_pass_ms(50));
    }
    while (self->peer_key[0] < 2) { /* A sole member may replace its key. */
        self->peer_key[0]++;
        wait_until(member_has_key(&ms->list[0], member_key(self)),
                   one_node_pass_ms(50));
    }
}

/* The list says that the leader will promote the member once it has a key. */
static void publish_as_future_voter(bool is_read_replica)
{
    const struct member listed = {.id = 1, .name = "", .auto_promote = true};

    one_node.service->config.is_read_replica = is_read_replica;
    applier_load_member(one_node.applier, &listed);
    wait_until(is_listed_as(&one_node.self), one_node_pass_ms(50));
}

TEST(read_replica_that_was_added_as_a_voter_exits, .exit_status = 1)
{
    publish_as_future_voter(true);
}

TEST(future_voter_publishes_its_attributes)
{
    publish_as_future_voter(false);
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
