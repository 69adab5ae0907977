/*
 * test_config.c - members, quorums, their encoding and their roll-back.
 */
#include "raft/internal.h"

#include <string.h>

#include "tests/suite.h"

static struct raft_server five[] = {
    {1, RAFT_VOTER},   {2, RAFT_VOTER}, {4, RAFT_VOTER},
    {7, RAFT_LEARNER}, {9, RAFT_VOTER},
};

static struct raft_configuration of(size_t n)
{
    return (struct raft_configuration){.servers = five, .n_servers = n};
}

TEST(encoded_configuration_is_decoded)
{
    struct raft_configuration c = of(5), d;
    uint8_t extra[] = {1, 2, 3}, *data;
    size_t size;

    c.extra = extra;
    c.extra_size = sizeof(extra);
    data = raft_configuration_encode(&c, &size);
    ck_assert(raft_configuration_decode(&d, data, size));
    ck_assert_uint_eq(d.n_servers, 5);
    ck_assert_uint_eq(d.servers[3].id, 7);
    ck_assert_int_eq(d.servers[3].role, RAFT_LEARNER);
    ck_assert_uint_eq(d.extra_size, 3);
    ck_assert_mem_eq(d.extra, extra, 3);
    raft_configuration_release(&d);
    raft_mem_free(data);
}

TEST(encoding_is_the_same_on_all_machines)
{
    static const uint8_t expected[] = {1, 1, 0, 0, 0, 1, 0, 0, 0,
                                       0, 0, 0, 0, 1, 0, 0, 0, 0};
    struct raft_configuration c = of(1);
    size_t size;
    uint8_t *data = raft_configuration_encode(&c, &size);

    ck_assert_uint_eq(size, sizeof(expected));
    ck_assert_mem_eq(data, expected, size);
    raft_mem_free(data);
}

/* The encoding is canonical: whatever decodes must encode to the same bytes. */
static void check_is_canonical(const uint8_t *data, size_t size)
{
    struct raft_configuration d;
    size_t again_size;
    uint8_t *again;

    if (raft_configuration_decode(&d, data, size)) {
        again = raft_configuration_encode(&d, &again_size);
        ck_assert_uint_eq(again_size, size);
        ck_assert_mem_eq(again, data, size);
        raft_mem_free(again);
    }
    raft_configuration_release(&d);
}

/* Try every truncation, and every value of every byte. */
TEST(malformed_encoding_is_rejected)
{
    struct raft_configuration c = of(5), d;
    size_t size;
    uint8_t *data = raft_configuration_encode(&c, &size);

    for (size_t n = 0; n < size; n++) {
        uint8_t *cut = raft_mem_alloc(n, 1);

        memcpy(cut, data, n);
        ck_assert(!raft_configuration_decode(&d, cut, n));
        ck_assert_ptr_null(d.servers);
        raft_mem_free(cut);
    }
    for (size_t i = 0; i < size; i++) {
        uint8_t old = data[i];

        for (unsigned v = 0; v < 256; v++) {
            data[i] = (uint8_t)v;
            check_is_canonical(data, size);
        }
        data[i] = old;
    }
    raft_mem_free(data);
}

TEST(unordered_and_duplicate_ids_are_rejected)
{
    struct raft_configuration c = of(2), d;
    size_t size;
    uint8_t *data = raft_configuration_encode(&c, &size);

    data[5] = 2; /* ids 2, 2 */
    ck_assert(!raft_configuration_decode(&d, data, size));
    data[5] = 3; /* 3, 2 */
    ck_assert(!raft_configuration_decode(&d, data, size));
    data[5] = 0; /* 0, 2 */
    ck_assert(!raft_configuration_decode(&d, data, size));
    data[5] = 1;
    data[13] = RAFT_VOTER_DEMOTING + 1; /* no such role */
    ck_assert(!raft_configuration_decode(&d, data, size));
    raft_mem_free(data);
}

TEST(A16_learners_are_not_counted)
{
    static const uint8_t two_and_learner[] = {1, 1, 0, 1, 0};
    static const uint8_t three[] = {1, 1, 0, 0, 1};
    struct raft_configuration c = of(5), nobody = {};

    ck_assert(!config_is_quorum(&c, two_and_learner));
    ck_assert(config_is_quorum(&c, three));
    ck_assert(!config_is_voter(&c, 7));
    ck_assert(!config_is_voter(&c, 3));
    ck_assert(config_is_voter(&c, 9));
    ck_assert_uint_eq(config_find(&c, 9), 4);
    ck_assert_uint_eq(config_find(&c, 3), CONFIG_NOT_FOUND);
    ck_assert(!config_is_quorum(&nobody, three));
    ck_assert(!config_is_sole_voter(&nobody, 1));
}

/* In this joint configuration, 1 and 2 are the old voters, 2 and 4 the new. */
TEST(quorum_of_ids_is_recognized)
{
    struct raft_server servers[] = {{1, RAFT_VOTER_LEAVING},
                                    {2, RAFT_VOTER},
                                    {3, RAFT_LEARNER},
                                    {4, RAFT_VOTER_JOINING}};
    const struct raft_configuration c = {.servers = servers, .n_servers = 4};
    const raft_id both[] = {2, 4, 1}, old[] = {1, 2, 3}, non_members[] = {2, 8};

    ck_assert(raft_configuration_is_quorum(&c, both, 3));
    ck_assert(!raft_configuration_is_quorum(&c, both, 2));
    ck_assert(!raft_configuration_is_quorum(&c, old, 3));
    ck_assert(!raft_configuration_is_quorum(&c, non_members, 2));
}

static const struct {
    size_t n;
    uint64_t values[5], quorum;
    const char *why;
} quorums[] = {
    {1, {7}, 7, "alone"},
    {2, {7, 5}, 5, "both of two"},
    {3, {7, 5, 6}, 6, "the middle of three"},
    {3, {7, 7, 0}, 7, "two of three"},
    {4, {9, 8, 7, 99}, 8, "the learner's is not looked at"},
    {5, {9, 1, 8, 99, 7}, 7, "three of four"},
    {5, {9, 1, 8, 99, 0}, 1, "three of four, one far behind"},
};

TEST(quorum_value_is_the_highest_of_a_majority,
     .runs = sizeof(quorums) / sizeof(quorums[0]))
{
    struct raft_configuration c = of(quorums[_i].n);
    uint64_t scratch[5];

    ck_assert_msg(config_quorum_value(&c, quorums[_i].values, scratch) ==
                      quorums[_i].quorum,
                  "%s", quorums[_i].why);
}

/* {1, 2, 3} becomes {1, 4, 5, 6l, 2l}: 6 learns, 2 and 3 count in the old half
 * only, 4 and 5 in the new one. */
static struct raft_server joint_servers[] = {
    {1, RAFT_VOTER},         {2, RAFT_VOTER_DEMOTING}, {3, RAFT_VOTER_LEAVING},
    {4, RAFT_VOTER_JOINING}, {5, RAFT_VOTER_JOINING},  {6, RAFT_LEARNER},
};
static struct raft_configuration joint = {.servers = joint_servers,
                                          .n_servers = 6};

static const struct {
    uint64_t values[6], quorum;
    const char *why;
} joint_quorums[] = {
    {{9, 9, 9, 0, 0, 9}, 0, "the old majority alone"},
    {{9, 0, 0, 9, 9, 9}, 0, "the new majority alone"},
    {{0, 9, 9, 9, 9, 0}, 9, "both, without the one in both"},
    {{9, 9, 0, 9, 0, 0}, 9, "three are enough"},
    {{9, 5, 0, 3, 0, 0}, 3, "the lower of both"},
    {{9, 3, 0, 5, 0, 0}, 3, "the other way round"},
};

TEST(C6_joint_quorum_needs_both_majorities,
     .runs = sizeof(joint_quorums) / sizeof(joint_quorums[0]))
{
    uint64_t scratch[6];
    uint8_t marks[6];

    ck_assert(raft_configuration_is_joint(&joint));
    ck_assert_msg(config_quorum_value(&joint, joint_quorums[_i].values,
                                      scratch) == joint_quorums[_i].quorum,
                  "%s", joint_quorums[_i].why);
    for (size_t i = 0; i < 6; i++) {
        marks[i] = joint_quorums[_i].values[i] > 0;
    }
    ck_assert_msg(config_is_quorum(&joint, marks) ==
                      (joint_quorums[_i].quorum > 0),
                  "%s", joint_quorums[_i].why);
}

TEST(C6_joint_configuration_is_encoded_and_left)
{
    struct raft_configuration d, next;
    size_t size;
    uint8_t *data = raft_configuration_encode(&joint, &size);

    ck_assert(raft_configuration_decode(&d, data, size));
    ck_assert(config_is_equal(&d, &joint));
    config_leave_joint(&next, &d);
    ck_assert_uint_eq(next.n_servers, 5);
    ck_assert_int_eq(next.servers[1].role, RAFT_LEARNER);
    ck_assert_uint_eq(next.servers[2].id, 4);
    ck_assert_int_eq(next.servers[2].role, RAFT_VOTER);
    ck_assert(!raft_configuration_is_joint(&next));
    raft_configuration_release(&next);
    raft_configuration_release(&d);
    raft_mem_free(data);
}

TEST(C6_joint_roles_distinguish_present_and_future_voters)
{
    ck_assert(config_is_voter(&joint, 2));
    ck_assert(!config_stays_voter(&joint, 2));
    ck_assert(config_is_voter(&joint, 3));
    ck_assert(!config_stays_voter(&joint, 3));
    ck_assert(config_is_voter(&joint, 4));
    ck_assert(config_stays_voter(&joint, 4));
    ck_assert(!config_is_voter(&joint, 6));
    ck_assert(!config_is_sole_voter(&joint, 1));
}

TEST(equal_configurations_have_equal_members_roles_and_extra)
{
    struct raft_configuration a = of(3), b = of(3);
    uint8_t one[] = {1}, two[] = {2};

    ck_assert(config_is_equal(&a, &b));
    b.n_servers = 2;
    ck_assert(!config_is_equal(&a, &b));
    b.n_servers = 3;
    a.extra = one;
    a.extra_size = 1;
    ck_assert(!config_is_equal(&a, &b));
    b.extra = two;
    b.extra_size = 1;
    ck_assert(!config_is_equal(&a, &b));
    b.extra = one;
    ck_assert(config_is_equal(&a, &b));
}

static void push(struct config_history *h, raft_index index, size_t n)
{
    struct raft_configuration c = of(n), copy;

    config_copy(&copy, &c);
    config_history_push(h, index, &copy);
}

TEST(B14_C3_truncation_restores_the_older_configuration)
{
    struct config_history h;

    config_history_init(&h, 0, nullptr);
    push(&h, 1, 3);
    push(&h, 5, 4);
    push(&h, 6, 5);
    ck_assert_uint_eq(config_history_newest(&h)->n_servers, 5);
    ck_assert(!config_history_truncate(&h, 7));
    ck_assert(config_history_truncate(&h, 5)); /* two at once */
    ck_assert_uint_eq(config_history_newest(&h)->n_servers, 3);
    config_history_release(&h);
}

TEST(compaction_keeps_the_configuration_as_of_its_index)
{
    struct config_history h;

    config_history_init(&h, 0, nullptr);
    push(&h, 1, 3);
    push(&h, 5, 4);
    push(&h, 9, 5);
    config_history_compact(&h, 7);
    ck_assert_uint_eq(h.n, 2);
    ck_assert_uint_eq(h.items[0].index, 5);
    ck_assert(config_history_truncate(&h, 8));
    ck_assert_uint_eq(config_history_newest(&h)->n_servers, 4);
    config_history_release(&h);
}

TEST(C4_configuration_at_an_index_is_the_last_one_up_to_that_index)
{
    struct config_history h;

    config_history_init(&h, 0, nullptr);
    push(&h, 1, 3);
    push(&h, 5, 4);
    ck_assert_uint_eq(config_history_at(&h, 0)->n_servers, 0);
    ck_assert_uint_eq(config_history_at(&h, 1)->n_servers, 3);
    ck_assert_uint_eq(config_history_at(&h, 4)->n_servers, 3);
    ck_assert_uint_eq(config_history_at(&h, 5)->n_servers, 4);
    ck_assert_uint_eq(config_history_index_at(&h, 99), 5);
    config_history_release(&h);
}

TEST(C4_restore_keeps_configurations_of_remaining_entries)
{
    struct raft_configuration two = of(2);
    struct config_history h;

    config_history_init(&h, 0, nullptr);
    push(&h, 1, 3);
    push(&h, 5, 4);
    push(&h, 9, 5);
    config_history_restore(&h, 7, &two, true);
    ck_assert_uint_eq(h.n, 2);
    ck_assert_uint_eq(config_history_at(&h, 8)->n_servers, 2);
    ck_assert_uint_eq(config_history_newest(&h)->n_servers, 5);
    config_history_restore(&h, 8, &two, false);
    ck_assert_uint_eq(h.n, 1);
    ck_assert_uint_eq(config_history_newest_index(&h), 8);
    config_history_restore(&h, 8, &two, true); /* at a configuration */
    ck_assert_uint_eq(h.n, 1);
    config_history_release(&h);
}

TEST(configurations_between_two_indexes_are_found)
{
    struct config_history h;

    config_history_init(&h, 0, nullptr);
    push(&h, 1, 3);
    push(&h, 5, 4);
    ck_assert(config_history_within(&h, 0, 1));
    ck_assert(!config_history_within(&h, 1, 4));
    ck_assert(config_history_within(&h, 1, 5));
    ck_assert(config_history_within(&h, 4, 9));
    ck_assert(!config_history_within(&h, 5, 9));
    config_history_release(&h);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
