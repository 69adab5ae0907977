/* test_cluster.c - each method of the Cluster services makes its change. */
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
    {ETCD "Remove", "\"unused\"", NULL, false, true},
    {PAWL "Add", "\"is_learner\":true,\"auto_promote\":true,\"peer_urls\"",
     "http://d:1", true, true},
    {ETCD "Remove", "\"unused\"", NULL, false, true},
    {ETCD "Add", "\"peerURLs\"", "http://e:1", true, true},
};

static void send_step(struct call *x, const struct step *s, uint64_t id,
                      const char *url)
{
    users_call(x, s->method, NULL,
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

        if (s->url != NULL) {
            send_step(&x, s, id, "invalid");
            ck_assert_int_eq(x.code, GRPC_INVALID_ARGUMENT);
        }
        send_step(&x, s, id, s->url != NULL ? s->url : "");
        ck_assert_msg(x.closed && x.code == GRPC_OK, "%s", x.text);
        ck_assert_uint_eq(ms->n, 1 + (s->url != NULL));
        if (s->url == NULL) {
            continue;
        }
        ck_assert((ms->list[1].id != id) == s->is_new);
        ck_assert(ms->list[1].auto_promote == s->auto_promote);
        id = ms->list[1].id;
        ck_assert(!s->is_new ||
                  ((Etcdserverpb__MemberAddResponse *)x.message)->member->id ==
                      id);
        users_call(&x, ETCD "List", NULL, "{\"linearizable\":true}");
        list = (const void *)x.message;
        ck_assert(list->members[1]->id == id && list->members[1]->islearner);
        ck_assert_str_eq(list->members[1]->peerurls[0], s->url);
    }
}

int main(void)
{
    return suite_run(one_node_setup, one_node_teardown);
}
