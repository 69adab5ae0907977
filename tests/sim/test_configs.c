/*
 * test_configs.c - the oracles for configurations, commits and leaders, on
 * membership changes that are known to be valid or invalid.
 */
#include <stdlib.h>

#include "raft/base.h"
#include "tests/sim/check/oracle.h"
#include "tests/suite.h"

#define SERVERS 6

enum { NO = -1, L = RAFT_LEARNER, V, J, O, D }; /* joining, leaving, demoting */

/* Roles of servers 1 to 6. */
struct step {
    const char *why;
    int from[SERVERS], to[SERVERS];
    bool is_good;
};

static const struct step steps[] = {
    {"one voter more", {V, V, V, NO, NO, NO}, {V, V, V, V, NO, NO}, true},
    {"one voter less", {V, V, V, NO, NO, NO}, {V, V, NO, NO, NO, NO}, true},
    {"a learner becomes a voter",
     {V, V, L, NO, NO, NO},
     {V, V, V, NO, NO, NO},
     true},
    {"learners come and go", {V, L, L, NO, NO, NO}, {V, NO, NO, L, L, L}, true},
    {"two voters more at once",
     {V, V, V, NO, NO, NO},
     {V, V, V, V, V, NO},
     false},
    {"one for another at once",
     {V, V, V, NO, NO, NO},
     {V, V, NO, V, NO, NO},
     false},
    {"one for another, jointly",
     {V, V, V, NO, NO, NO},
     {V, V, O, J, NO, NO},
     true},
    {"a joint one forgets an old voter",
     {V, V, V, NO, NO, NO},
     {V, V, J, J, NO, NO},
     false},
    {"a joint one invents an old voter",
     {V, V, L, NO, NO, NO},
     {V, V, V, J, J, NO},
     false},
    {"a joint one is left", {V, V, O, J, D, L}, {V, V, NO, V, L, L}, true},
    {"a joint one is left too late",
     {V, V, O, J, NO, NO},
     {V, V, O, V, NO, NO},
     false},
    {"removed voter stays", {V, V, O, J, NO, NO}, {V, V, V, V, NO, NO}, false},
    {"removed voter stays as a learner",
     {V, V, O, J, NO, NO},
     {V, V, L, V, NO, NO},
     false},
    {"new voter is missing",
     {V, V, O, J, NO, NO},
     {V, V, NO, NO, NO, NO},
     false},
    {"a learner is forgotten on the way",
     {V, V, O, J, L, NO},
     {V, V, NO, V, NO, NO},
     false},
};

static struct raft_entry entry(raft_index index, const int *roles)
{
    struct raft_server servers[SERVERS];
    struct raft_configuration c = {.servers = servers};
    struct raft_entry e = {.index = index, .term = 1, RAFT_ENTRY_CONFIG};

    for (raft_id id = 1; id <= SERVERS; id++) {
        if (roles[id - 1] != NO) {
            servers[c.n_servers++] =
                (struct raft_server){id, (enum raft_server_role)roles[id - 1]};
        }
    }
    e.data = raft_configuration_encode(&c, &e.size);
    return e;
}

static void append(struct history *h, const struct raft_entry *e)
{
    history_append(h, e);
}

static const char *record(struct configs *c, struct history *h,
                          const int *roles)
{
    struct raft_entry e = entry(h->last + 1, roles);
    const char *wrong;

    append(h, &e);
    wrong = configs_record(c, h, &e);
    raft_mem_free((void *)e.data);
    return wrong;
}

TEST(configuration_steps_are_judged_correctly,
     .runs = sizeof steps / sizeof steps[0])
{
    const struct step *s = &steps[_i];
    struct configs c = {};
    struct history h;
    const char *wrong;

    history_init(&h);
    ck_assert_ptr_null(record(&c, &h, s->from));
    wrong = record(&c, &h, s->to);
    ck_assert_msg((wrong == nullptr) == s->is_good, "%s: %s", s->why,
                  wrong == nullptr ? "taken" : wrong);
    history_release(&h);
    configs_release(&c);
}

struct quorum {
    const char *why;
    int roles[SERVERS];
    unsigned ids; /* bit n: id n */
    bool is_quorum;
};

#define IDS(a, b, c, d, e, f)                                                  \
    (2U * (a) + 4U * (b) + 8U * (c) + 16U * (d) + 32U * (e) + 64U * (f))

static const struct quorum quorums[] = {
    {"two of three", {V, V, V, NO, NO, NO}, IDS(1, 1, 0, 0, 0, 0), true},
    {"one of three", {V, V, V, NO, NO, NO}, IDS(1, 0, 0, 0, 0, 0), false},
    {"two of four", {V, V, V, V, NO, NO}, IDS(1, 1, 0, 0, 0, 0), false},
    {"learners do not count",
     {V, V, V, L, L, NO},
     IDS(1, 0, 0, 1, 1, 0),
     false},
    {"nor do non-members", {V, V, V, NO, NO, NO}, IDS(1, 0, 0, 1, 1, 1), false},
    {"the old voters alone", {O, O, O, J, J, J}, IDS(1, 1, 1, 0, 0, 0), false},
    {"the new voters alone", {O, O, O, J, J, J}, IDS(0, 0, 0, 1, 1, 1), false},
    {"a majority of each", {O, O, O, J, J, J}, IDS(1, 1, 0, 0, 1, 1), true},
    {"a majority of both together",
     {O, O, O, J, J, J},
     IDS(1, 1, 1, 1, 0, 0),
     false},
    {"demoted voter counts as old",
     {V, D, D, NO, NO, NO},
     IDS(1, 1, 0, 0, 0, 0),
     true},
    {"and not as new", {V, V, D, J, NO, NO}, IDS(1, 0, 1, 0, 0, 0), false},
};

TEST(quorums_are_judged_correctly, .runs = sizeof quorums / sizeof quorums[0])
{
    const struct quorum *q = &quorums[_i];
    struct configs c = {};
    struct history h;

    history_init(&h);
    (void)record(&c, &h, q->roles);
    ck_assert_msg(seen_config_is_quorum(configs_at(&c, &h, 1), q->ids) ==
                      q->is_quorum,
                  "%s", q->why);
    history_release(&h);
    configs_release(&c);
}

/* Truncated entries do not count, nor do entries after the log's end. */
TEST(configuration_is_the_newest_of_the_log)
{
    static const int three[] = {V, V, V, NO, NO, NO};
    static const int four[] = {V, V, V, V, NO, NO};
    static const int two[] = {V, V, NO, NO, NO, NO};
    struct configs c = {};
    struct history a, b;

    history_init(&a);
    history_init(&b);
    ck_assert_ptr_null(configs_at(&c, &a, 9));
    (void)record(&c, &a, three);
    history_copy(&b, &a);
    (void)record(&c, &a, four);
    (void)record(&c, &b, two);
    ck_assert_uint_eq(configs_at(&c, &a, 9)->n, 4);
    ck_assert_uint_eq(configs_at(&c, &b, 9)->n, 2);
    ck_assert_uint_eq(configs_at(&c, &a, 1)->n, 3);
    history_release(&a);
    history_release(&b);
    configs_release(&c);
}

/* ---- the oracle ---------------------------------------------------------- */

struct group {
    struct oracle o;
    struct history logs[SERVERS];
    const struct history *durable[SERVERS];
};

/* Servers 1 to 3 vote, 4 is a learner; all have that on disk. */
static void group_init(struct group *g)
{
    static const int roles[] = {V, V, V, L, NO, NO};
    struct raft_entry e = entry(1, roles);

    oracle_init(&g->o, SERVERS);
    for (unsigned i = 0; i < SERVERS; i++) {
        history_init(&g->logs[i]);
        append(&g->logs[i], &e);
        g->durable[i] = &g->logs[i];
    }
    oracle_bootstrap(&g->o, &e);
    raft_mem_free((void *)e.data);
}

static void group_release(struct group *g)
{
    for (unsigned i = 0; i < SERVERS; i++) {
        history_release(&g->logs[i]);
    }
    oracle_release(&g->o);
}

static void write_to(struct group *g, unsigned ids, raft_index index,
                     raft_term term)
{
    struct raft_entry e = {.index = index, .term = term, RAFT_ENTRY_NOOP};

    for (unsigned i = 0; i < SERVERS; i++) {
        if ((ids >> (i + 1)) & 1) {
            append(&g->logs[i], &e);
        }
    }
}

static void commit(struct group *g, raft_index index)
{
    oracle_commits(&g->o, 1, 2, index, &g->logs[0],
                   (const struct history *const *)g->durable);
}

TEST(commit_by_two_of_three_is_accepted)
{
    struct group g;

    group_init(&g);
    write_to(&g, IDS(1, 1, 0, 0, 0, 0), 2, 2);
    commit(&g, 2);
    ck_assert_msg(!g.o.failed, "%s", g.o.failure);
    group_release(&g);
}

TEST(commit_by_a_learner_is_detected)
{
    struct group g;

    group_init(&g);
    write_to(&g, IDS(1, 0, 0, 1, 0, 0), 2, 2);
    commit(&g, 2);
    ck_assert(g.o.failed);
    group_release(&g);
}

/* The log already has four voters, so two are not a majority. */
TEST(commit_uses_the_newest_configuration_of_the_log)
{
    static const int four[] = {V, V, V, V, NO, NO};
    struct raft_entry e = entry(2, four);
    struct group g;

    group_init(&g);
    append(&g.logs[0], &e);
    append(&g.logs[1], &e);
    oracle_configures(&g.o, &g.logs[0], &e, 1);
    oracle_uses_config(&g.o, 1, &g.logs[0],
                       &(struct raft_configuration){
                           .servers = (struct raft_server[]){{1, RAFT_VOTER},
                                                             {2, RAFT_VOTER},
                                                             {3, RAFT_VOTER},
                                                             {4, RAFT_VOTER}},
                           .n_servers = 4});
    ck_assert_msg(!g.o.failed, "%s", g.o.failure);
    commit(&g, 2);
    ck_assert(g.o.failed);
    raft_mem_free((void *)e.data);
    group_release(&g);
}

TEST(second_change_before_the_first_commits_is_detected)
{
    static const int four[] = {V, V, V, V, NO, NO};
    static const int five[] = {V, V, V, V, V, NO};
    struct raft_entry e = entry(2, four), f = entry(3, five);
    struct group g;

    group_init(&g);
    append(&g.logs[0], &e);
    oracle_configures(&g.o, &g.logs[0], &e, 1);
    append(&g.logs[0], &f);
    oracle_configures(&g.o, &g.logs[0], &f, 1);
    ck_assert(g.o.failed);
    raft_mem_free((void *)e.data);
    raft_mem_free((void *)f.data);
    group_release(&g);
}

TEST(leader_without_a_quorum_of_votes_is_detected)
{
    struct group g;

    group_init(&g);
    oracle_votes(&g.o, 1, 2, 1);
    oracle_votes(&g.o, 2, 2, 1);
    oracle_is_elected(&g.o, 1, 2, &g.logs[0]);
    ck_assert_msg(!g.o.failed, "%s", g.o.failure);
    oracle_votes(&g.o, 1, 3, 1);
    oracle_votes(&g.o, 4, 3, 1);
    oracle_is_elected(&g.o, 1, 3, &g.logs[0]);
    ck_assert(g.o.failed);
    group_release(&g);
}

/* The member steps down in the same event loop iteration, so its role is never
 * seen. */
TEST(first_entry_of_a_term_without_a_quorum_of_votes_is_detected)
{
    struct group g;

    group_init(&g);
    oracle_votes(&g.o, 1, 2, 1);
    oracle_votes(&g.o, 2, 2, 1);
    write_to(&g, IDS(1, 1, 0, 0, 0, 0), 2, 2);
    oracle_appends(&g.o, 1, &g.logs[0], 2);
    oracle_appends(&g.o, 2, &g.logs[1], 2); /* a follower */
    ck_assert_msg(!g.o.failed, "%s", g.o.failure);
    oracle_votes(&g.o, 1, 3, 1);
    write_to(&g, IDS(1, 0, 0, 0, 0, 0), 3, 3);
    oracle_appends(&g.o, 1, &g.logs[0], 3);
    ck_assert(g.o.failed);
    group_release(&g);
}

TEST(configuration_that_differs_from_the_log_is_detected)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    struct group g;

    group_init(&g);
    oracle_uses_config(&g.o, 1, &g.logs[0], &c);
    ck_assert(g.o.failed);
    group_release(&g);
}

TEST(wrong_configuration_in_a_snapshot_is_detected)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct raft_configuration c = {.servers = servers, .n_servers = 2};
    struct group g;

    group_init(&g);
    oracle_configuration_at(&g.o, 1, 1, &c);
    ck_assert(g.o.failed);
    group_release(&g);
}

TEST(member_that_wrongly_considers_itself_removed_is_detected)
{
    struct group g;

    group_init(&g);
    oracle_removed(&g.o, 5);
    ck_assert(!g.o.failed);
    oracle_removed(&g.o, 3);
    ck_assert(g.o.failed);
    group_release(&g);
}

/* The read is stale, as if a deposed leader had served it. */
TEST(stale_read_is_detected)
{
    struct group g;
    uint64_t write, read;

    group_init(&g);
    write = oracle_begin(&g.o, true);
    read = oracle_begin(&g.o, false); /* concurrent: may miss the write */
    oracle_answer(&g.o, write, 1);
    oracle_answer(&g.o, read, 0);
    ck_assert(!g.o.failed);
    read = oracle_begin(&g.o, false);
    oracle_answer(&g.o, read, 0);
    ck_assert(g.o.failed);
    group_release(&g);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
