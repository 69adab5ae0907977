/*
 * test_repairplan.c - what is asked for a damaged log, what is believed, and
 * what it comes to.
 */
#include "server/recovery/repairplan.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "proto/base/base.h"
#include "raft/base.h"
#include "tests/server/damaged_dir.h"
#include "tests/server/suite.h"

static struct datadir dir;
static struct repair_plan *plan;

/* Of a member whose log was damaged by that SQL. */
static void begin(const char *sql)
{
    damaged_dir_make();
    damaged_dir_sql(sql);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    plan = datadir_repair_begin(&dir);
    ck_assert_ptr_nonnull(plan);
    ck_assert_uint_eq(repair_plan_n_others(plan), 2);
}

static void teardown(void)
{
    repair_plan_free(plan);
    plan = NULL;
    datadir_release(&dir);
}

static const struct repair_outcome *outcome(void)
{
    const struct repair_outcome *o = repair_plan_outcome(plan);

    ck_assert_ptr_nonnull(o);
    return o;
}

static void assert_as_it_was(void)
{
    const struct store_content *c = &outcome()->content;

    ck_assert_uint_eq(c->n_entries, DAMAGED_DIR_ENTRIES);
    ck_assert_uint_eq(c->hard_state.term, 2);
    ck_assert_uint_eq(c->hard_state.voted_for, 3);
    for (raft_index i = 1; i <= DAMAGED_DIR_ENTRIES; i++) {
        struct raft_entry e = damaged_dir_entry(i);

        ck_assert_uint_eq(c->entries[i - 1].term, e.term);
        ck_assert_uint_eq(c->entries[i - 1].size, e.size);
        ck_assert_mem_eq(c->entries[i - 1].data, e.data, e.size);
    }
}

/* ---- exactly ------------------------------------------------------------- */

#define SPOIL_7 "UPDATE entry SET data = x'00' WHERE \"index\" = 7"
#define LOSE_7 "DELETE FROM entry WHERE \"index\" = 7"
#define LOSE_LAST "DELETE FROM entry WHERE \"index\" = 20"

START_TEST(F2_one_member_that_has_the_entry_is_enough)
{
    static const char *const damages[] = {SPOIL_7, LOSE_7, LOSE_LAST};
    const struct damaged_dir_other others[] = {
        {.place = 0, .is_silent = true},
        {.place = 1, .term = 2, .last_term = 2, .first = 1, .last = 20}};

    for (size_t i = 0; i < ARRAY_LENGTH(damages); i++) {
        begin(damages[i]);
        ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_EXACT);
        assert_as_it_was();
        teardown();
        suite_cleanup();
    }
}
END_TEST

START_TEST(F3_member_that_is_repaired_itself_may_have_it)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .is_silent = true},
        {.place = 1, .is_unsound = true, .first = 3, .last = 9}};

    begin(SPOIL_7);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_EXACT);
    assert_as_it_was();
}
END_TEST

START_TEST(F3_nothing_that_is_sent_is_believed_unless_the_chain_closes)
{
    struct damaged_dir_other others[] = {
        {.place = 0, .term = 2, .first = 1, .last = 20, .spoilt = 7},
        {.place = 1, .is_silent = true}};

    begin(SPOIL_7);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    ck_assert_ptr_null(repair_plan_doubt(plan));
    others[1] = (struct damaged_dir_other){.place = 1, .first = 1, .last = 20};
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_EXACT);
    assert_as_it_was();
}
END_TEST

START_TEST(F3_who_is_repaired_itself_is_asked_again)
{
    struct damaged_dir_other other = {.place = 0, .is_unsound = true};
    struct repair_question q;

    begin(SPOIL_7);
    ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_ASK);
    other.first = 7; /* it found it meanwhile */
    other.last = 7;
    ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_EXACT);
    /* One that is sound and told all is left alone. */
    teardown();
    suite_cleanup();
    begin(SPOIL_7);
    other = (struct damaged_dir_other){.place = 0, .first = 1, .last = 3};
    damaged_dir_answer(plan, &other);
    ck_assert(!repair_plan_question(plan, 0, &q));
}
END_TEST

START_TEST(question_that_is_out_is_not_asked_twice_unless_it_failed)
{
    struct repair_question q;

    begin(SPOIL_7);
    ck_assert(repair_plan_question(plan, 0, &q));
    ck_assert_uint_eq(q.first, 7);
    ck_assert_uint_eq(q.last, 7);
    ck_assert(!repair_plan_question(plan, 0, &q));
    repair_plan_no_answer(plan, 0, q.round);
    ck_assert(repair_plan_question(plan, 0, &q));
}
END_TEST

START_TEST(answer_of_an_earlier_round_is_dropped)
{
    const struct damaged_dir_other lacks[] = {
        {.place = 0, .first = 1, .last = 6},
        {.place = 1, .first = 1, .last = 6}};
    Pawl__Peer__V1__FetchReply late = PAWL__PEER__V1__FETCH_REPLY__INIT;
    struct repair_question q;
    unsigned round;

    begin(SPOIL_7);
    round = repair_plan_round(plan);
    damaged_dir_answer(plan, &lacks[0]);
    damaged_dir_answer(plan, &lacks[1]);
    ck_assert_int_eq(repair_plan_step(plan), REPAIR_ASK);
    ck_assert_uint_ne(repair_plan_round(plan), round);
    ck_assert(repair_plan_question(plan, 0, &q));
    ck_assert_uint_eq(q.first, 1); /* all of the log now */
    late.sound = true;
    ck_assert(repair_plan_answer(plan, 0, round, &late));
    ck_assert(!repair_plan_other(plan, 0).is_done);
    repair_plan_no_answer(plan, 0, round);
    ck_assert(!repair_plan_question(plan, 0, &q)); /* it is out still */
}
END_TEST

/* This member would start a term after it, and there would be no next one. */
START_TEST(answer_with_an_impossible_term_is_refused)
{
    Pawl__Peer__V1__FetchReply forged = PAWL__PEER__V1__FETCH_REPLY__INIT;
    struct repair_question q;

    begin(SPOIL_7);
    ck_assert(repair_plan_question(plan, 0, &q));
    forged.sound = true;
    forged.term = UINT64_MAX;
    ck_assert(!repair_plan_answer(plan, 0, q.round, &forged));
    forged.term = 2;
    forged.last_term = 2;
    forged.last_index = UINT64_MAX;
    ck_assert(!repair_plan_answer(plan, 0, q.round, &forged));
    ck_assert(!repair_plan_other(plan, 0).is_sound);
    repair_plan_no_answer(plan, 0, q.round);
    ck_assert(repair_plan_question(plan, 0, &q)); /* it is asked again */
}
END_TEST

/* ---- by a vow ------------------------------------------------------------ */

#define SPOIL_STATE "UPDATE state SET term = 1"
#define SPOIL_IDENTITY "UPDATE identity SET joined = 1"

START_TEST(F2_vow_needs_every_other_voter)
{
    struct damaged_dir_other others[] = {
        {.place = 0, .term = 9, .last_term = 2, .last = 17},
        {.place = 1, .is_silent = true}};

    begin(SPOIL_STATE);
    ck_assert_ptr_nonnull(repair_plan_doubt(plan));
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    others[1] = (struct damaged_dir_other){.place = 1, .is_unsound = true};
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    others[1] = (struct damaged_dir_other){
        .place = 1, .term = 5, .last_term = 3, .last = 12};
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.hard_state.term, 10);
    ck_assert_uint_eq(outcome()->content.hard_state.voted_for, 0);
    ck_assert_uint_eq(outcome()->vow_term, 3);
    ck_assert_uint_eq(outcome()->vow_index, 12);
    ck_assert_uint_eq(outcome()->content.n_entries, DAMAGED_DIR_ENTRIES);
    ck_assert_uint_eq(outcome()->content.hard_state.commit, 1);
}
END_TEST

/* Its place was taken while this one was being repaired. */
START_TEST(C11_vow_waits_for_no_voter_that_was_removed_meanwhile)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct damaged_dir_other other = {
        .place = 0, .term = 2, .last_term = 2, .last = 20};
    struct repair_question q;

    begin(SPOIL_STATE);
    ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_ASK);
    ck_assert(repair_plan_question(plan, 1, &q));
    repair_plan_no_answer(plan, 1, q.round);
    other.configuration.servers = servers;
    other.configuration.n_servers = 2;
    ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_VOW);
}
END_TEST

/*
 * Of three, the one that is repaired and the one that was a learner are a
 * majority: they may have made it a voter, and committed more, while the third
 * was away.
 */
START_TEST(C7_vow_asks_the_learner_of_two_voters_whether_it_is_one_by_now)
{
    struct raft_server servers[] = {
        {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_LEARNER}};
    struct damaged_dir_other others[] = {
        {.place = 0,
         .term = 2,
         .last_term = 2,
         .last = 9,
         .configuration = {.servers = servers, .n_servers = 3}},
        {.place = 1, .is_silent = true}};

    begin(SPOIL_STATE);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    others[1] = (struct damaged_dir_other){
        .place = 1, .term = 7, .last_term = 6, .last = 30};
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.hard_state.term, 8);
    ck_assert_uint_eq(outcome()->vow_term, 6);
    ck_assert_uint_eq(outcome()->vow_index, 30);
}
END_TEST

/* The log of the first of the others: it has removed the second one, and nobody
 * has heard of that. */
static struct raft *core_that_removed_one(void)
{
    struct raft_server servers[] = {
        {DAMAGED_DIR_SELF, RAFT_VOTER},
        {repair_plan_other(plan, 0).id, RAFT_VOTER}};
    const struct raft_configuration two = {.servers = servers, .n_servers = 2};
    struct raft_entry entries[] = {
        damaged_dir_entry(1),
        {.index = 2, .term = 2, .type = RAFT_ENTRY_CONFIG}};
    const struct raft_start start = {
        .hard_state = {.term = 2, .commit = 1},
        .entries = entries,
        .n_entries = 2,
    };
    uint8_t *data = raft_configuration_encode(&two, &entries[1].size);
    struct raft_config config;
    struct raft *r;

    raft_config_defaults(&config);
    config.id = servers[1].id;
    entries[1].data = data;
    r = raft_new(&config, &start);
    raft_mem_free(data);
    return r;
}

/* The first of the others answers as a running member does, with that log. */
static enum repair_step answer_by(const struct raft *r)
{
    static struct vow none;
    struct fetch_running running = {.raft = r, .vow = &none};
    const struct fetch_source source = fetch_from_raft(&running);
    Pawl__Peer__V1__FetchReply reply = PAWL__PEER__V1__FETCH_REPLY__INIT;
    struct repair_question q;
    struct arena arena;

    arena_init(&arena);
    if (repair_plan_question(plan, 0, &q)) {
        fetch_answer(&source, q.first, q.last, &arena, &reply);
        repair_plan_answer(plan, 0, q.round, &reply);
    }
    arena_release(&arena);
    return repair_plan_step(plan);
}

/*
 * We may have made the one that is to go the leader, and committed more. But if
 * it is gone, we are one of two, and our own end (20) is nobody's to reach.
 */
START_TEST(C2_vow_asks_who_was_removed_by_what_may_never_be_committed)
{
    static const char *const damages[] = {SPOIL_STATE, SPOIL_7};
    const struct damaged_dir_other removed = {
        .place = 1, .term = 5, .last_term = 2, .first = 8, .last = 9};

    for (size_t i = 0; i < ARRAY_LENGTH(damages); i++) {
        enum repair_step step = REPAIR_ASK;
        struct raft *r;

        begin(damages[i]);
        r = core_that_removed_one();
        for (int k = 0; k < 5; k++) {
            ck_assert_int_eq(answer_by(r), REPAIR_ASK);
        }
        for (int k = 0; k < 5 && step == REPAIR_ASK; k++) {
            damaged_dir_answer(plan, &removed);
            step = answer_by(r);
        }
        ck_assert_int_eq(step, REPAIR_VOW);
        ck_assert_uint_eq(outcome()->content.hard_state.term, 6);
        ck_assert_uint_eq(outcome()->vow_term, 2);
        ck_assert_uint_eq(outcome()->vow_index, 9);
        raft_free(r);
        teardown();
        suite_cleanup();
    }
}
END_TEST

/*
 * One of two voters has removed itself. With that the other one leads alone,
 * and whoever has not heard of it knows nothing of what it commits.
 */
START_TEST(C12_vow_is_taken_by_nobody_who_may_have_voted_alone)
{
    struct raft_server servers[] = {
        {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_LEARNER}};
    struct raft_server left[] = {{1, RAFT_VOTER}, {3, RAFT_LEARNER}};
    struct damaged_dir_other others[] = {
        {.place = 0,
         .term = 2,
         .last_term = 2,
         .last = 9,
         .configuration = {.servers = left, .n_servers = 2}},
        {.place = 1,
         .term = 2,
         .last_term = 2,
         .last = 8,
         .configuration = {.servers = servers, .n_servers = 3}}};

    begin(SPOIL_STATE);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    teardown();
    suite_cleanup();
    begin(SPOIL_STATE); /* it was alone once, as the learner knows it */
    others[0].last = 7;
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
}
END_TEST

/* The entry was committed here alone, and no learner has it: then only an
 * operator can help, and has to be told. */
START_TEST(F2_who_votes_alone_says_so_once_no_learner_has_the_entry)
{
    struct raft_server servers[] = {
        {1, RAFT_VOTER}, {2, RAFT_LEARNER}, {3, RAFT_LEARNER}};
    struct damaged_dir_other others[] = {
        {.place = 0,
         .term = 2,
         .last_term = 2,
         .first = 1,
         .last = 6,
         .configuration = {.servers = servers, .n_servers = 3}},
        {.place = 1, .is_silent = true}};

    begin(SPOIL_7);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    ck_assert_ptr_null(repair_plan_doubt(plan)); /* the other one may */
    others[1] = others[0];
    others[1].place = 1;
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_ASK);
    ck_assert_ptr_nonnull(repair_plan_doubt(plan));
    ck_assert_ptr_nonnull(strstr(repair_plan_doubt(plan), "--restore-from"));
}
END_TEST

/* Then its log binds nobody: of two members the vow is the other's end. */
START_TEST(F3_learner_that_is_none_of_the_voters_adds_nothing_to_the_vow)
{
    struct raft_server servers[] = {
        {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_LEARNER}};
    const struct raft_configuration two = {.servers = servers, .n_servers = 3};
    const struct damaged_dir_other others[] = {{.place = 0,
                                                .term = 2,
                                                .last_term = 2,
                                                .first = 1,
                                                .last = 6,
                                                .configuration = two},
                                               {.place = 1,
                                                .term = 2,
                                                .last_term = 2,
                                                .first = 1,
                                                .last = 5,
                                                .configuration = two}};

    begin(SPOIL_7);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->vow_term, 2);
    ck_assert_uint_eq(outcome()->vow_index, 6);
}
END_TEST

/* The same while an entry is looked for; that may be much, and is not sent
 * again. */
START_TEST(C11_search_for_an_entry_waits_for_no_voter_that_was_removed)
{
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct damaged_dir_other other = {
        .place = 0, .term = 2, .last_term = 2, .first = 8, .last = 20};
    struct repair_question q;

    begin(LOSE_7);
    ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_ASK);
    ck_assert(!repair_plan_question(plan, 0, &q));
    ck_assert(repair_plan_question(plan, 1, &q));
    ck_assert_uint_ne(q.first, 0);
    repair_plan_no_answer(plan, 1, q.round);
    ck_assert(repair_plan_question(plan, 0, &q));
    ck_assert_uint_eq(q.first, 0);
    repair_plan_no_answer(plan, 0, q.round);
    other.configuration.servers = servers;
    other.configuration.n_servers = 2;
    ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_VOW);
}
END_TEST

/* Else who was damaged before it heard of that waits for it for ever. */
START_TEST(C11_member_that_has_moved_is_looked_for_where_others_have_it)
{
    char *url = (char *)"http://moved:9";
    struct member list[3] = {damaged_dir_members[0], damaged_dir_members[1],
                             damaged_dir_members[2]};
    struct raft_server servers[] = {
        {1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_VOTER}};
    struct damaged_dir_other other = {
        .place = 0,
        .term = 2,
        .last_term = 2,
        .last = 9,
        .configuration = {.servers = servers, .n_servers = 3}};

    list[2].peer_urls = &url;
    other.configuration.extra =
        members_encode(list, 3, NULL, &other.configuration.extra_size);
    begin(SPOIL_STATE);
    ck_assert_str_eq(repair_plan_other(plan, 1).peer_url, "http://x:3");
    ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_ASK);
    ck_assert_str_eq(repair_plan_other(plan, 1).peer_url, url);
    free(other.configuration.extra);
}
END_TEST

START_TEST(F2_term_of_the_ballot_counts_for_a_vow)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .term = 1, .last_term = 1, .last = 1},
        {.place = 1, .term = 1, .last_term = 1, .last = 1}};

    begin(SPOIL_STATE);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.hard_state.term, 3);
}
END_TEST

START_TEST(F2_entry_that_nobody_has_is_stood_for_by_a_vow_to_the_own_end)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .term = 2, .last_term = 2, .first = 1, .last = 6},
        {.place = 1, .term = 2, .last_term = 1, .first = 1, .last = 6}};

    begin(SPOIL_7);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.n_entries, 6);
    ck_assert_uint_eq(outcome()->content.hard_state.term, 3);
    ck_assert_uint_eq(outcome()->vow_term, 2);
    ck_assert_uint_eq(outcome()->vow_index, DAMAGED_DIR_ENTRIES);
}
END_TEST

/* What was committed is in the other log; and nobody else could ever pass the
 * end of ours, which it does not reach, or whose term is a guess. */
START_TEST(F3_of_two_members_the_vow_is_where_the_other_log_ends)
{
    const char *const damages[] = {SPOIL_7, LOSE_LAST};
    struct raft_server servers[] = {{1, RAFT_VOTER}, {2, RAFT_VOTER}};
    struct damaged_dir_other other = {
        .place = 0, .term = 2, .last_term = 2, .first = 1, .last = 6};

    for (size_t i = 0; i < 2; i++) {
        begin(damages[i]);
        servers[1].id = repair_plan_other(plan, 0).id;
        other.configuration.servers = servers;
        other.configuration.n_servers = 2;
        ck_assert_int_eq(damaged_dir_run(plan, &other, 1), REPAIR_VOW);
        ck_assert_uint_eq(outcome()->content.hard_state.term, 3);
        ck_assert_uint_eq(outcome()->vow_term, 2);
        ck_assert_uint_eq(outcome()->vow_index, 6);
        teardown();
        suite_cleanup();
    }
}
END_TEST

START_TEST(F2_row_of_the_identity_alone_is_made_again)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .term = 2, .last_term = 2, .last = 20},
        {.place = 1, .term = 2, .last_term = 2, .last = 20}};

    begin(SPOIL_IDENTITY);
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.n_entries, DAMAGED_DIR_ENTRIES);
    ck_assert(outcome()->joined); /* no flags are held against it */
    ck_assert(!outcome()->removed);
    ck_assert_uint_eq(outcome()->vow_index, 20);
}
END_TEST

START_TEST(F2_log_begins_behind_what_the_state_has_applied)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .term = 2, .last_term = 2, .first = 15, .last = 20},
        {.place = 1, .term = 2, .last_term = 2, .first = 15, .last = 20}};
    struct raft_entry founding = damaged_dir_entry(1);

    begin(SPOIL_7);
    dir.repair.applied = 12;
    dir.repair.applied_term = 2;
    dir.repair.configuration = (struct slice){founding.data, founding.size};
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.first_prev_index, 12);
    ck_assert_uint_eq(outcome()->content.first_prev_term, 2);
    ck_assert_uint_eq(outcome()->content.n_entries, 0);
    ck_assert_uint_eq(outcome()->content.hard_state.commit, 12);
    ck_assert(!outcome()->is_state_gone);
    teardown();
    suite_cleanup();
    begin(SPOIL_7); /* the same, but nobody knows who voted there */
    dir.repair.applied = 12;
    dir.repair.applied_term = 2;
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert(outcome()->is_state_gone);
    ck_assert_uint_eq(outcome()->content.first_prev_index, 0);
    ck_assert_uint_eq(outcome()->content.n_entries, 0);
}
END_TEST

/* An older raft.db ends in entries that another leader has replaced since. */
START_TEST(F4_entries_that_the_state_contradicts_do_not_stay)
{
    const struct damaged_dir_other others[] = {
        {.place = 0, .term = 3, .last_term = 3, .last = 20},
        {.place = 1, .term = 3, .last_term = 3, .last = 20}};
    struct raft_entry founding = damaged_dir_entry(1);

    begin(SPOIL_STATE);
    dir.repair.applied = 12;
    dir.repair.applied_term = 3; /* here it is of term 2 */
    dir.repair.configuration = (struct slice){founding.data, founding.size};
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.first_prev_index, 12);
    ck_assert_uint_eq(outcome()->content.first_prev_term, 3);
    ck_assert_uint_eq(outcome()->content.n_entries, 0);
    teardown();
    suite_cleanup();
    begin(SPOIL_STATE);
    dir.repair.applied = 12;
    dir.repair.applied_term = 2;
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->content.n_entries, DAMAGED_DIR_ENTRIES);
}
END_TEST

/* ---- a state that is too old --------------------------------------------- */

/* A log that begins behind entry 5, and a state that was set aside. */
static void begin_short(void)
{
    struct raft_configuration c;
    struct raft_entry founding = damaged_dir_entry(1);
    struct store_options so;
    struct store *store;
    char error[600], *path;
    size_t left;

    damaged_dir_make();
    path = damaged_dir_path("raft.db");
    so = (struct store_options){.path = path,
                                .cluster_id = DAMAGED_DIR_CLUSTER,
                                .member_id = DAMAGED_DIR_SELF};
    ck_assert_int_eq(store_open(&so, &store, error, sizeof(error)), STORE_OK);
    ck_assert(raft_configuration_decode(&c, founding.data, founding.size));
    ck_assert_int_eq(store_compact(store, 5, &c, 100, &left), STORE_OK);
    raft_configuration_release(&c);
    store_close(store);
    free(path);
    ck_assert_int_eq(damaged_dir_start(&dir), DATADIR_DAMAGED);
    plan = datadir_repair_begin(&dir);
    ck_assert_ptr_nonnull(plan);
}

/* What a member answers that runs, and has a state up to there. */
static struct repair_question give(size_t place, raft_index state)
{
    Pawl__Peer__V1__FetchReply reply = PAWL__PEER__V1__FETCH_REPLY__INIT;
    struct repair_question q;

    ck_assert(repair_plan_question(plan, place, &q));
    reply.sound = true;
    reply.state = state;
    repair_plan_answer(plan, place, q.round, &reply);
    return q;
}

START_TEST(F2_state_too_old_asks_one_other_for_a_newer_one)
{
    begin_short();
    ck_assert_uint_eq(repair_plan_needs_state(plan), 5);
    ck_assert_uint_eq(give(0, 4).state_from, 0); /* it is not known yet */
    ck_assert_uint_eq(give(0, 4).state_from, 0); /* too old */
    ck_assert_uint_eq(give(0, 4).committed, 5);  /* it may get there alone */
    ck_assert_uint_eq(give(1, 12).state_from, 0);
    ck_assert_uint_eq(give(0, 30).state_from, 0);
    ck_assert_uint_eq(give(1, 13).state_from, 5);
    ck_assert_uint_eq(give(0, 31).state_from, 0); /* the other may be at it */
    ck_assert_uint_eq(give(1, 0).state_from, 5);
    ck_assert_uint_eq(give(0, 32).state_from, 5); /* that one has none now */
    ck_assert_int_eq(repair_plan_step(plan), REPAIR_ASK);
    repair_plan_state_came(plan);
    ck_assert_int_eq(repair_plan_step(plan), REPAIR_STATE);
}
END_TEST

START_TEST(F2_who_would_give_a_state_and_dies_is_not_waited_for)
{
    struct repair_question q;

    begin_short();
    (void)give(0, 12);
    (void)give(1, 11);
    ck_assert(repair_plan_question(plan, 0, &q));
    ck_assert_uint_eq(q.state_from, 5);
    repair_plan_no_answer(plan, 0, q.round);
    ck_assert_uint_eq(give(1, 11).state_from, 5);
}
END_TEST

/* The first repair cut the log; then it was damaged again. */
START_TEST(F3_second_repair_keeps_the_vow_of_the_first)
{
    struct damaged_dir_other others[] = {
        {.place = 0, .term = 2, .last_term = 2, .last = 20},
        {.place = 1, .term = 2, .last_term = 2, .last = 20}};

    begin(SPOIL_STATE);
    dir.repair.vow_term = 2;
    dir.repair.vow_index = 25;
    ck_assert_int_eq(damaged_dir_run(plan, others, 2), REPAIR_VOW);
    ck_assert_uint_eq(outcome()->vow_term, 2);
    ck_assert_uint_eq(outcome()->vow_index, 25);
}
END_TEST

/* Its state may have to come from a member whose log is damaged, and who waits
 * for this answer. */
START_TEST(F3_who_lost_its_state_alone_vouches_for_its_log)
{
    Pawl__Peer__V1__FetchReply reply = PAWL__PEER__V1__FETCH_REPLY__INIT;
    struct raft_configuration c;
    struct fetch_source source;
    struct arena arena;

    arena_init(&arena);
    begin_short();
    source = repair_plan_source(plan);
    fetch_answer(&source, 19, 20, &arena, &reply);
    ck_assert(reply.sound && reply.state == 0);
    ck_assert_uint_eq(reply.term, 2);
    ck_assert_uint_eq(reply.last_term, 2);
    ck_assert_uint_eq(reply.last_index, 20);
    ck_assert_uint_eq(reply.n_entries, 2);
    ck_assert_uint_eq(reply.n_configurations, 1);
    ck_assert(raft_configuration_decode(&c, reply.configurations[0].data,
                                        reply.configurations[0].len));
    ck_assert_uint_eq(c.n_servers, 3);
    raft_configuration_release(&c);

    dir.repair.vow_term = 2; /* it stands for more than it has */
    dir.repair.vow_index = 25;
    pawl__peer__v1__fetch_reply__init(&reply);
    fetch_answer(&source, 0, 0, &arena, &reply);
    ck_assert_uint_eq(reply.last_index, 25);
    arena_release(&arena);
}
END_TEST

START_TEST(F3_who_lost_its_log_vouches_for_nothing)
{
    Pawl__Peer__V1__FetchReply reply = PAWL__PEER__V1__FETCH_REPLY__INIT;
    struct fetch_source source;
    struct arena arena;

    arena_init(&arena);
    begin(LOSE_7);
    source = repair_plan_source(plan);
    fetch_answer(&source, 0, 0, &arena, &reply);
    ck_assert(!reply.sound && reply.state == 0);
    arena_release(&arena);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        F2_one_member_that_has_the_entry_is_enough,
        F3_member_that_is_repaired_itself_may_have_it,
        F3_nothing_that_is_sent_is_believed_unless_the_chain_closes,
        F3_who_is_repaired_itself_is_asked_again,
        question_that_is_out_is_not_asked_twice_unless_it_failed,
        answer_of_an_earlier_round_is_dropped,
        answer_with_an_impossible_term_is_refused,
        F2_vow_needs_every_other_voter,
        C11_vow_waits_for_no_voter_that_was_removed_meanwhile,
        C7_vow_asks_the_learner_of_two_voters_whether_it_is_one_by_now,
        C2_vow_asks_who_was_removed_by_what_may_never_be_committed,
        C12_vow_is_taken_by_nobody_who_may_have_voted_alone,
        F2_who_votes_alone_says_so_once_no_learner_has_the_entry,
        F3_learner_that_is_none_of_the_voters_adds_nothing_to_the_vow,
        C11_search_for_an_entry_waits_for_no_voter_that_was_removed,
        C11_member_that_has_moved_is_looked_for_where_others_have_it,
        F2_term_of_the_ballot_counts_for_a_vow,
        F2_entry_that_nobody_has_is_stood_for_by_a_vow_to_the_own_end,
        F3_of_two_members_the_vow_is_where_the_other_log_ends,
        F2_row_of_the_identity_alone_is_made_again,
        F2_log_begins_behind_what_the_state_has_applied,
        F4_entries_that_the_state_contradicts_do_not_stay,
        F2_state_too_old_asks_one_other_for_a_newer_one,
        F2_who_would_give_a_state_and_dies_is_not_waited_for,
        F3_second_repair_keeps_the_vow_of_the_first,
        F3_who_lost_its_state_alone_vouches_for_its_log,
        F3_who_lost_its_log_vouches_for_nothing,
    };

    return suite_run_with("repair plan", tests, ARRAY_LENGTH(tests), NULL,
                          teardown);
}
