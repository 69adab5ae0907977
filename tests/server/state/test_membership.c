/*
 * test_membership.c - which membership changes are allowed, their results, and
 * what the applier and state.db keep of them.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/base.h"
#include "raft/store/store.h"
#include "server/state/changeset.h"
#include "server/state/membership.h"
#include "server/statedb/statedb.h"
#include "tests/server/fixture/state_machine.h"
#include "tests/suite.h"

#define KIND(name) PAWL__COMMAND__V1__MEMBER_CHANGE__KIND__##name

typedef Pawl__Command__V1__MemberChange member_change;

static struct members members;
static bool active[24], caught_up[24];
static char *urls[MEMBERSHIP_URLS_MAX + 1];

static void setup(void)
{
    memset(active, 0, sizeof(active));
    memset(caught_up, 0, sizeof(caught_up));
    for (size_t i = 0; i < ARRAY_LENGTH(urls); i++) {
        urls[i] = mem_printf("http://127.0.0.1:%zu", 1000 + i);
    }
}

static void teardown(void)
{
    suite_cleanup();
    members_release(&members);
    for (size_t i = 0; i < ARRAY_LENGTH(urls); i++) {
        free(urls[i]);
    }
}

/* Ids from 1 on, each with a URL of its own. */
static struct member *join(bool started, bool is_active)
{
    size_t i = members.n;
    struct member m = {.id = i + 1,
                       .name = (char *)(uintptr_t)(started ? "x" : ""),
                       .peer_urls = &urls[i],
                       .n_peer_urls = 1};

    active[i] = is_active;
    members_put(&members, &m);
    return &members.list[i];
}

static struct member *join_learner(bool to_vote)
{
    struct member *m = join(true, true);

    m->is_learner = true;
    m->auto_promote = to_vote;
    return m;
}

static enum status check(const member_change *change)
{
    struct membership_view v = {.leader = 1,
                                .members = &members,
                                .active = active,
                                .caught_up = caught_up};

    return membership_check(&v, change);
}

static member_change change_of(int kind, uint64_t id)
{
    member_change c = PAWL__COMMAND__V1__MEMBER_CHANGE__INIT;

    c.kind = (Pawl__Command__V1__MemberChange__Kind)kind;
    c.id = id;
    return c;
}

static enum status check_add(bool learner)
{
    member_change c = change_of(KIND(ADD), 99);

    c.is_learner = learner;
    c.peer_urls = &urls[23];
    c.n_peer_urls = 1;
    return check(&c);
}

static enum status check_id(int kind, uint64_t id)
{
    member_change c = change_of(kind, id);

    return check(&c);
}

/* ---- what is allowed ----------------------------------------------------- */

/*
 * Each row has the numbers of voters, of started and of active ones. Then
 * follow the results of adding a voter, of removing an active one, and of
 * removing an inactive one (0 if there is none).
 */
static const struct {
    size_t voters, started, active;
    enum status add, remove_active, remove_unresponsive;
} quorums[] = {
    {1, 1, 1, ST_OK, ST_MEMBER_NOT_ENOUGH_STARTED, 0},
    {1, 0, 1, ST_MEMBER_NOT_ENOUGH_STARTED, ST_MEMBER_NOT_ENOUGH_STARTED, 0},
    /* etcd's exception is for a single started one, not for two */
    {2, 1, 1, ST_MEMBER_NOT_ENOUGH_STARTED, ST_MEMBER_NOT_ENOUGH_STARTED,
     ST_OK},
    {2, 2, 2, ST_OK, ST_OK, 0},
    {2, 2, 1, ST_UNHEALTHY, ST_UNHEALTHY, ST_OK},
    {3, 3, 3, ST_OK, ST_OK, 0},
    /* a fourth needs three of four */
    {3, 3, 2, ST_UNHEALTHY, ST_UNHEALTHY, ST_OK},
    {4, 4, 3, ST_OK, ST_OK, ST_OK},
    {5, 5, 3, ST_UNHEALTHY, ST_UNHEALTHY, ST_OK},
    {5, 5, 4, ST_OK, ST_OK, ST_OK},
};

TEST(C09_change_of_voters_needs_an_active_quorum)
{
    for (size_t q = 0; q < ARRAY_LENGTH(quorums); q++) {
        size_t voters = quorums[q].voters;

        for (size_t i = 0; i < voters; i++) {
            (void)join(i < quorums[q].started, i < quorums[q].active);
        }
        ck_assert_int_eq(check_add(false), quorums[q].add);
        ck_assert_int_eq(check_id(KIND(REMOVE), 1), quorums[q].remove_active);
        if (quorums[q].active < voters) {
            ck_assert_int_eq(check_id(KIND(REMOVE), voters),
                             quorums[q].remove_unresponsive);
        }
        members_release(&members);
    }
}

TEST(C12_last_voter_is_not_removed)
{
    (void)join(true, true);
    ck_assert_int_eq(check_id(KIND(REMOVE), 1), ST_MEMBER_NOT_ENOUGH_STARTED);
    (void)join_learner(false);
    ck_assert_int_eq(check_id(KIND(REMOVE), 1), ST_MEMBER_NOT_ENOUGH_STARTED);
}

TEST(C10_learner_is_accepted_while_a_member_is_down)
{
    member_change c = change_of(KIND(ADD), 99);

    (void)join(true, true);
    (void)join(true, true);
    (void)join(true, false);
    ck_assert_int_eq(check_add(true), ST_OK);
    ck_assert_int_eq(check_add(false), ST_UNHEALTHY);
    (void)join_learner(true); /* A future voter does not count as a learner. */
    for (int i = 0; i < 16; i++) {
        ck_assert_int_eq(check_add(true), ST_OK);
        (void)join_learner(false);
    }
    ck_assert_int_eq(check_add(true), ST_TOO_MANY_LEARNERS);
    active[2] = true;
    ck_assert_int_eq(check_add(false), ST_OK);
    c.is_learner = c.auto_promote = true;
    ck_assert_int_eq(check(&c), ST_OK);
}

TEST(C09_future_voter_counts_in_the_quorum_check_of_the_next_add)
{
    (void)join(true, true);
    join_learner(true)->name[0] = '\0'; /* it never started */
    active[1] = false;
    ck_assert_int_eq(check_add(false), ST_MEMBER_NOT_ENOUGH_STARTED);
    ck_assert_int_eq(check_add(true), ST_OK);
    members.list[1].replaces = 1; /* It will not be an additional voter. */
    ck_assert_int_eq(check_add(false), ST_OK);
    members.list[1].replaces = 0;
    members.list[1].auto_promote = false;
    ck_assert_int_eq(check_add(false), ST_OK);
}

/* The list is in descending order. */
TEST(member_keeps_its_attributes_in_a_message)
{
    const struct member learner = {.id = 9,
                                   .name = "",
                                   .peer_urls = urls,
                                   .n_peer_urls = 2,
                                   .client_urls = urls + 2,
                                   .n_client_urls = 1,
                                   .is_learner = true,
                                   .peer_key = {1}};
    Pawl__Command__V1__Member sent[2];
    const struct member *m;

    member_fill(&sent[0], &learner);
    member_fill(&sent[1], &(struct member){.id = 3, .name = ""});
    members_put_all(&members, (Pawl__Command__V1__Member *[]){sent, sent + 1},
                    2);
    ck_assert(members.n == 2 && !members.list[0].is_learner);
    m = &members.list[1];
    ck_assert(m->id == 9 && m->is_learner && m->n_client_urls == 1);
    ck_assert(member_has_address(m, "127.0.0.1:1000") &&
              member_has_address(m, "127.0.0.1:1001"));
    ck_assert(member_has_key(m, member_key(&learner)));
    ck_assert(!member_has_key(m, (struct slice){learner.peer_key, 1}));
    ck_assert(!member_has_key(&members.list[0], (struct slice){}));
}

TEST(C08_learner_that_lags_is_not_promoted)
{
    (void)join(true, true);
    (void)join_learner(false);
    ck_assert_int_eq(check_id(KIND(PROMOTE), 2), ST_LEARNER_NOT_READY);
    caught_up[1] = true;
    ck_assert_int_eq(check_id(KIND(PROMOTE), 2), ST_OK);
    ck_assert_int_eq(check_id(KIND(PROMOTE), 1), ST_MEMBER_NOT_LEARNER);
    ck_assert_int_eq(check_id(KIND(PROMOTE), 3), ST_MEMBER_NOT_FOUND);
}

TEST(C08_promotion_is_rejected_if_the_quorum_needs_an_inactive_voter)
{
    (void)join(true, true);
    (void)join(true, false);
    (void)join(true, false);
    (void)join_learner(false);
    caught_up[3] = true;
    ck_assert_int_eq(check_id(KIND(PROMOTE), 4), ST_UNHEALTHY);
    active[1] = true;
    ck_assert_int_eq(check_id(KIND(PROMOTE), 4), ST_OK);
}

TEST(A15_removed_ids_are_never_reused)
{
    member_change c = change_of(KIND(ADD), 7);

    (void)join(true, true);
    members_put_removed(&members, 7);
    c.peer_urls = &urls[9];
    c.n_peer_urls = 1;
    c.is_learner = true;
    ck_assert_int_eq(check(&c), ST_MEMBER_NOT_FOUND);
    c.id = 1;
    ck_assert_int_eq(check(&c), ST_MEMBER_EXIST);
    c.id = 0;
    ck_assert_int_eq(check(&c), ST_MEMBER_EXIST);
    c.id = 8;
    c.peer_urls = &urls[0];
    ck_assert_int_eq(check(&c), ST_PEER_URL_EXIST);
}

TEST(F06_member_can_replace_itself_only_while_it_is_inactive)
{
    member_change c = change_of(KIND(REPLACE), 2);

    (void)join(true, true);
    (void)join(true, true);
    c.new_id = 9;
    c.only_if_unresponsive = true;
    c.peer_urls = &urls[1]; /* the same URL is fine: its owner is replaced */
    c.n_peer_urls = 1;
    ck_assert_int_eq(check(&c), ST_MEMBER_ALIVE);
    active[1] = false;
    ck_assert_int_eq(check(&c), ST_OK);
    c.peer_urls = &urls[0];
    ck_assert_int_eq(check(&c), ST_PEER_URL_EXIST);
    c.peer_urls = &urls[1];
    join_learner(true)->replaces = 2;
    ck_assert_int_eq(check(&c), ST_MEMBER_BEING_REPLACED);
}

/*
 * The replacement has the URLs of the member that it is to replace, and has
 * lost its disk too.
 */
TEST(F06_learner_that_replaces_a_member_can_replace_itself)
{
    member_change c = change_of(KIND(REPLACE), 3);

    (void)join(true, true);
    (void)join(true, false);
    join_learner(false)->replaces = 2;
    active[2] = false;
    c.new_id = 9;
    c.only_if_unresponsive = true;
    c.peer_urls = &urls[1];
    c.n_peer_urls = 1;
    ck_assert_int_eq(check(&c), ST_OK);
    c.peer_urls = &urls[0];
    ck_assert_int_eq(check(&c), ST_PEER_URL_EXIST);
}

/* ---- results ------------------------------------------------------------- */

static enum raft_server_role role_of(const struct raft_configuration *c,
                                     uint64_t id)
{
    for (size_t i = 0; i < c->n_servers; i++) {
        ck_assert(i == 0 || c->servers[i - 1].id < c->servers[i].id);
        if (c->servers[i].id == id) {
            return c->servers[i].role;
        }
    }
    return RAFT_VOTER_LEAVING; /* here: it is not there */
}

#define MODEL_IDS 5

/* What a member is. The index of a model is the id. */
struct modeled {
    enum { ABSENT, VOTER, REPLICA, FUTURE_VOTER, N_ROLES } role;
    uint64_t replaces;
    const char *url;
};

/* Apply a change to the model, as membership.h and command.proto describe it.
 */
static void change_model(struct modeled *model, const member_change *c)
{
    struct modeled *m = &model[c->id];

    if (c->kind == KIND(ADD)) {
        bool is_replica = c->is_learner && !c->auto_promote;

        *m = (struct modeled){is_replica ? REPLICA : FUTURE_VOTER, 0, urls[0]};
    } else if (c->kind == KIND(REMOVE)) {
        m->role = ABSENT;
    } else if (c->kind == KIND(UPDATE)) {
        m->url = urls[0];
    } else if (c->kind != KIND(REPLACE)) {
        m->role = VOTER;
        model[m->replaces].role = ABSENT;
    } else if (m->role == VOTER) {
        model[c->new_id] = (struct modeled){FUTURE_VOTER, c->id, urls[0]};
    } else {
        model[c->new_id] = (struct modeled){m->role, m->replaces, urls[0]};
        m->role = ABSENT;
    }
}

static bool matches_model(const struct member *m, const struct modeled *model)
{
    if (m == nullptr || model->role == ABSENT) {
        return m == nullptr && model->role == ABSENT;
    }
    /* A change must not overwrite what the member publishes meanwhile. */
    return m->name[0] == '\0' && m->n_client_urls == 0 &&
           m->is_learner == (model->role != VOTER) && m->n_peer_urls == 1 &&
           strcmp(m->peer_urls[0], model->url) == 0 &&
           (!m->is_learner || m->replaces == model->replaces) &&
           m->auto_promote == (model->role == FUTURE_VOTER);
}

static void compare_with_model(const struct modeled *before,
                               const member_change *c)
{
    struct modeled model[MODEL_IDS + 1];
    struct raft_configuration target;
    struct members after = {};
    struct arena arena;

    memcpy(model, before, sizeof(model));
    change_model(model, c);
    arena_init(&arena);
    membership_target(&members, c, &target);
    members_update(&after, &target, members_decode(&target, &arena));
    for (uint64_t id = 1; id <= MODEL_IDS; id++) {
        if (!matches_model(members_find(&after, id), &model[id])) {
            ck_abort_msg("kind %d for member %d, new id %d: member %d is wrong",
                         (int)c->kind, (int)c->id, (int)c->new_id, (int)id);
        }
    }
    membership_target_release(&target);
    members_release(&after);
    arena_release(&arena);
}

/* Each digit of `roles` is the role of one id. The first future voter replaces
 * the first voter. */
static void make_members(struct modeled *model, unsigned roles)
{
    uint64_t first[N_ROLES] = {};

    members_release(&members);
    for (uint64_t id = 1; id <= MODEL_IDS; id++, roles /= N_ROLES) {
        model[id] = (struct modeled){roles % N_ROLES, 0, urls[id]};
        if (first[model[id].role] == 0) {
            first[model[id].role] = id;
        }
    }
    model[first[FUTURE_VOTER]].replaces = first[VOTER];
    for (uint64_t id = 1; id <= MODEL_IDS; id++) {
        const struct member m = {.id = id,
                                 .name = (char *)"started",
                                 .client_urls = urls,
                                 .n_client_urls = 1,
                                 .peer_urls = &urls[id],
                                 .n_peer_urls = 1,
                                 .is_learner = model[id].role != VOTER,
                                 .auto_promote = model[id].role == FUTURE_VOTER,
                                 .replaces = model[id].replaces};

        if (model[id].role != ABSENT) {
            members_put(&members, &m);
        }
    }
}

static const int kinds[] = {KIND(ADD),     KIND(REMOVE), KIND(UPDATE),
                            KIND(PROMOTE), KIND(SWAP),   KIND(REPLACE)};

TEST(C06_each_change_of_each_member_list_affects_only_the_members_that_it_names,
     .runs = ARRAY_LENGTH(kinds))
{
    size_t n_compared = 0;

    memset(active, true, sizeof(active));
    memset(caught_up, true, sizeof(caught_up));
    for (unsigned roles = 0; roles < 1u << 2 * MODEL_IDS; roles++) {
        struct modeled model[MODEL_IDS + 1] = {};

        make_members(model, roles);
        for (unsigned i = 0; i < MODEL_IDS * MODEL_IDS; i++) {
            member_change c = change_of(kinds[_i], 1 + i % MODEL_IDS);

            c.new_id = 1 + i / MODEL_IDS;
            c.is_learner = (c.new_id & 1) != 0;
            c.auto_promote = (c.new_id & 2) != 0;
            c.peer_urls = urls;
            c.n_peer_urls = 1;
            if (check(&c) == ST_OK) {
                compare_with_model(model, &c);
                n_compared++;
            }
        }
    }
    ck_assert_uint_gt(n_compared, 1000);
}

TEST(C09_new_voter_is_added_as_a_learner)
{
    member_change c = change_of(KIND(ADD), 2);
    struct raft_configuration target;

    (void)join(true, true);
    (void)join(true, true);
    members.list[1].id = 3;
    c.peer_urls = &urls[9];
    c.n_peer_urls = 1;
    membership_target(&members, &c, &target);
    ck_assert_uint_eq(target.n_servers, 3);
    ck_assert_int_eq(role_of(&target, 1), RAFT_VOTER);
    ck_assert_int_eq(role_of(&target, 2), RAFT_LEARNER);
    ck_assert_int_eq(role_of(&target, 3), RAFT_VOTER);
    membership_target_release(&target);
}

TEST(C06_replaced_member_is_removed_when_its_replacement_is_promoted)
{
    member_change c;
    struct raft_configuration target;

    (void)join(true, true);
    (void)join(true, false);
    join_learner(true)->replaces = 2;
    membership_promotion(&members, &members.list[2], &c);
    ck_assert_int_eq(c.kind, KIND(SWAP));
    caught_up[2] = true;
    ck_assert_int_eq(check(&c), ST_OK);
    membership_target(&members, &c, &target);
    ck_assert_uint_eq(target.n_servers, 2);
    ck_assert_int_eq(role_of(&target, 1), RAFT_VOTER);
    ck_assert_int_eq(role_of(&target, 3), RAFT_VOTER);
    membership_target_release(&target);
}

/*
 * The member that got the request may not know yet which member the learner
 * replaces.
 */
TEST(C06_replacement_that_is_promoted_by_name_still_replaces)
{
    member_change c = change_of(KIND(PROMOTE), 3);
    struct raft_configuration target;

    (void)join(true, true);
    (void)join(true, false);
    join_learner(true)->replaces = 2;
    caught_up[2] = true;
    ck_assert_int_eq(check(&c), ST_OK); /* the unresponsive one goes */
    membership_target(&members, &c, &target);
    ck_assert_uint_eq(target.n_servers, 2);
    ck_assert_int_eq(role_of(&target, 3), RAFT_VOTER);
    membership_target_release(&target);
}

/* Both share the address until one of them is removed. */
TEST(C11_member_and_its_replacement_keep_a_shared_address)
{
    member_change c = change_of(KIND(UPDATE), 2);
    struct member *m;
    char *both[2];

    (void)join(true, true);
    (void)join(true, false);
    m = join_learner(true);
    m->replaces = 2;
    free(m->peer_urls[0]);
    m->peer_urls[0] = mem_strdup(urls[1]);
    both[0] = urls[1];
    both[1] = urls[9];
    c.peer_urls = both;
    c.n_peer_urls = 2;
    ck_assert_int_eq(check(&c), ST_OK);
    c.id = 3;
    ck_assert_int_eq(check(&c), ST_OK);
    c.id = 1; /* and nobody else */
    ck_assert_int_eq(check(&c), ST_PEER_URL_EXIST);
}

TEST(C07_learner_is_only_promoted_if_the_member_it_replaces_is_gone)
{
    member_change c;

    (void)join(true, true);
    join_learner(true)->replaces = 17; /* removed meanwhile */
    membership_promotion(&members, &members.list[1], &c);
    ck_assert_int_eq(c.kind, KIND(PROMOTE));
}

TEST(ids_differ_by_time_and_urls_and_not_by_their_order)
{
    char *turned[] = {urls[1], urls[0]};

    ck_assert_uint_eq(membership_new_id(urls, 2, "t", 5),
                      membership_new_id(turned, 2, "t", 5));
    ck_assert_uint_ne(membership_new_id(urls, 2, "t", 5),
                      membership_new_id(urls, 2, "t", 6));
    ck_assert_uint_ne(membership_new_id(urls, 2, "t", 5),
                      membership_new_id(urls, 1, "t", 5));
    ck_assert_uint_ne(membership_new_id(urls, 2, "t", 5),
                      membership_new_id(urls, 2, "u", 5));
    /* The first bytes of SHA-1("abc"). */
    ck_assert_uint_eq(membership_new_id(urls, 0, "abc", 0), 0xa9993e364706816a);
}

TEST(empty_invalid_or_duplicate_peer_urls_are_rejected)
{
    char *bad[] = {urls[0], (char *)(uintptr_t)"ftp://a:1"};
    char *twice[] = {urls[0], urls[0]};

    ck_assert(membership_urls_are_valid(urls, MEMBERSHIP_URLS_MAX));
    ck_assert(!membership_urls_are_valid(urls, MEMBERSHIP_URLS_MAX + 1));
    ck_assert(!membership_urls_are_valid(urls, 0));
    ck_assert(!membership_urls_are_valid(bad, 2));
    ck_assert(!membership_urls_are_valid(twice, 2));
    ck_assert(!member_has_address(
        &(struct member){.peer_urls = bad, .n_peer_urls = 2}, "a:1"));
}

/* ---- applied ------------------------------------------------------------- */

static enum status publish(struct state_machine *m, uint64_t id, uint8_t byte)
{
    uint8_t key[PEER_KEY_BYTES] = {byte};
    Pawl__Command__V1__Command c = PAWL__COMMAND__V1__COMMAND__INIT;
    Pawl__Command__V1__MemberPublish p =
        PAWL__COMMAND__V1__MEMBER_PUBLISH__INIT;

    p.id = id;
    p.name = (char *)(uintptr_t)"n";
    p.peer_key = (ProtobufCBinaryData){sizeof(key), key};
    c.change_case = PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH;
    c.member_publish = &p;
    return state_machine_command(m, &c);
}

TEST(url_with_a_line_feed_is_not_stored)
{
    char *given[] = {"http://a:1\nhttp://b:1", "http://c:1", ""};
    struct members ms = {};

    members_put(&ms, &(struct member){.id = 1,
                                      .name = (char *)"n",
                                      .client_urls = given,
                                      .n_client_urls = 3});
    ck_assert_uint_eq(ms.list[0].n_client_urls, 1);
    ck_assert_str_eq(ms.list[0].client_urls[0], given[1]);
    members_release(&ms);
}

TEST(F06_key_that_was_published_first_counts)
{
    struct state_machine m;
    const struct members *ms;

    state_machine_init(&m, nullptr, nullptr);
    state_machine_configure(&m, 3);
    ms = applier_member_set(m.applier);
    ck_assert_int_eq(publish(&m, 2, 11), ST_OK);
    ck_assert_int_eq(publish(&m, 2, 12), ST_COMMAND_NOT_APPLIED);
    ck_assert_uint_eq(members_find(ms, 2)->peer_key[0], 11);
    ck_assert_int_eq(publish(&m, 2, 11), ST_OK);
    state_machine_release(&m);
}

/* A configuration entry with that change, from the members as applied. */
static void apply_change(struct state_machine *m, member_change *c)
{
    struct raft_configuration target;
    uint8_t *data;
    size_t size;

    c->member = 5;
    c->incarnation = 6;
    c->request = 7;
    membership_target(applier_member_set(m->applier), c, &target);
    data = raft_configuration_encode(&target, &size);
    (void)state_machine_entry(m, RAFT_ENTRY_CONFIG, data, size);
    raft_mem_free(data);
    membership_target_release(&target);
}

TEST(A15_removal_is_recorded_and_its_outcome_names_the_request)
{
    struct state_machine m;
    member_change c = change_of(KIND(REMOVE), 2);

    state_machine_init(&m, nullptr, nullptr);
    state_machine_configure(&m, 3);
    ck_assert_int_eq(publish(&m, 3, 33), ST_OK);
    apply_change(&m, &c);
    ck_assert_uint_eq(m.out.request, 7);
    ck_assert_uint_eq(m.out.member, 5);
    ck_assert(!m.out.half_done);
    ck_assert(members_is_removed(applier_member_set(m.applier), 2));
    ck_assert(!members_is_removed(applier_member_set(m.applier), 3));
    /* What was published stays as the list changes. */
    ck_assert_uint_eq(
        members_find(applier_member_set(m.applier), 3)->peer_key[0], 33);
    ck_assert_str_eq(members_find(applier_member_set(m.applier), 3)->name, "n");
    state_machine_release(&m);
}

TEST(C07_state_db_stores_the_attributes_of_members)
{
    struct statedb *db;
    struct state_machine m;
    struct applier *again = applier_new();
    member_change c = change_of(KIND(REPLACE), 2);
    struct changeset *changes;
    const struct member *found;
    char error[256], *file;

    file = mem_printf("%s/state.db", suite_directory());
    ck_assert_int_eq(
        statedb_open(file, nullptr, 1, 2, &db, error, sizeof(error)),
        STATEDB_OK);
    state_machine_init(&m, nullptr, nullptr);
    state_machine_configure(&m, 3);
    c.new_id = 9;
    c.peer_urls = &urls[9];
    c.n_peer_urls = 1;
    apply_change(&m, &c);
    ck_assert_int_eq(publish(&m, 9, 99), ST_OK);
    c = change_of(KIND(REMOVE), 1);
    apply_change(&m, &c);
    c = change_of(KIND(UPDATE), 9);
    c.peer_urls = &urls[10];
    c.n_peer_urls = 2;
    apply_change(&m, &c);
    ck_assert(members_is_removed(applier_member_set(m.applier), 1));
    changes = applier_take_changes(m.applier);
    ck_assert_int_eq(statedb_write(db, &changes, 1), STATEDB_OK);
    changeset_free(changes);
    ck_assert_int_eq(statedb_load(db, again), STATEDB_OK);
    found = members_find(applier_member_set(again), 9);
    ck_assert_ptr_nonnull(found);
    ck_assert(found->is_learner && found->auto_promote);
    ck_assert_uint_eq(found->replaces, 2);
    ck_assert(member_has_url(found, urls[10]) &&
              member_has_url(found, urls[11]));
    ck_assert_uint_eq(found->peer_key[0], 99);
    ck_assert(members_is_removed(applier_member_set(again), 1));
    ck_assert_uint_eq(applier_digest(again), applier_digest(m.applier));
    applier_free(again);
    state_machine_release(&m);
    statedb_close(db);
    free(file);
}

/* ---- the log of a removed member ----------------------------------------- */

TEST(A15_store_remembers_that_its_member_is_removed)
{
    struct raft_store_options o = {
        .cluster_id = 1, .member_id = 1, .create = true};
    struct raft_store *s;
    char error[256], *path;

    path = mem_printf("%s/raft.db", suite_directory());
    o.path = path;
    ck_assert_int_eq(raft_store_open(&o, &s, error, sizeof(error)),
                     RAFT_STORE_OK);
    ck_assert(!raft_store_is_removed(s));
    ck_assert_int_eq(raft_store_set_removed(s), RAFT_STORE_OK);
    raft_store_close(s);
    ck_assert_int_eq(raft_store_open(&o, &s, error, sizeof(error)),
                     RAFT_STORE_OK);
    ck_assert(raft_store_is_removed(s));
    raft_store_close(s);
    free(path);
}

int main(void)
{
    return suite_run(setup, teardown);
}
