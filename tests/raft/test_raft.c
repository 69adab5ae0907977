/*
 * test_raft.c - the life of a struct raft: start, ready and advance, what
 * waits for the disk, what is bounded.
 */
#include "tests/raft/append.h"
#include "tests/raft/single.h"

#include <stdio.h>
#include <string.h>

#include "tests/suite.h"

static struct single s;

static void setup(void)
{
    single_begin(&s, &(struct cluster_options){.n_voters = 3, .seed = 5});
}

static void teardown(void)
{
    single_end(&s);
}

static void propose(const char *text)
{
    raft_index index;

    ck_assert_int_eq(raft_propose(s.raft, text, strlen(text), &index), RAFT_OK);
}

TEST(ready_without_work_is_false_and_zero)
{
    static const struct raft_ready zero;
    struct raft_ready rd;

    memset(&rd, 0xff, sizeof(rd));
    ck_assert(!raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.batch, 0);
    ck_assert_ptr_null(rd.messages);
    ck_assert_ptr_null(rd.committed);
    ck_assert_uint_eq(rd.n_messages + rd.n_committed + rd.n_reads,
                      zero.n_messages);
}

TEST(initial_configuration_is_returned_as_committed)
{
    ck_assert_uint_eq(raft_configuration_now(s.raft)->n_servers, 3);
    ck_assert_uint_eq(s.server->applied, 1);
    ck_assert_uint_eq(raft_stable_index(s.raft), 1);
    ck_assert_uint_eq(raft_current_term(s.raft), 1);
    ck_assert_int_eq(raft_role(s.raft), RAFT_FOLLOWER);
}

TEST(configuration_is_known_after_compaction_of_its_entry)
{
    (void)single_append(&s, 2, 2, 1, 1, "222", 4);
    single_sync(&s);
    cluster_compact(s.cluster, 1, 3);
    single_restart(&s);
    ck_assert_uint_eq(raft_first_index(s.raft), 4);
    ck_assert_uint_eq(raft_configuration_now(s.raft)->n_servers, 3);
    single_tick(&s, 20);
    ck_assert_int_eq(raft_role(s.raft), RAFT_PRE_CANDIDATE);
}

TEST(restart_keeps_what_was_synced)
{
    (void)single_append(&s, 2, 4, 1, 1, "23", 2);
    single_sync(&s);
    (void)single_append(&s, 2, 4, 3, 3, "44", 3);
    single_restart(&s);
    ck_assert_uint_eq(raft_current_term(s.raft), 4);
    ck_assert_str_eq(single_terms(&s), "123");
    ck_assert_uint_eq(raft_commit_index(s.raft), 3); /* 2 on disk; 3 applied */
}

TEST(committed_entries_are_returned_once)
{
    struct raft_ready rd;

    single_lead(&s);
    propose("a");
    propose("b");
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.n_entries, 2);
    ck_assert_uint_eq(rd.entries[0].index, 3);
    ck_assert_mem_eq(rd.entries[1].data, "b", 1);
    raft_advance(s.raft);
    ck_assert(!raft_get_ready(s.raft, &rd)); /* while the disk is writing */
    propose("c");
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.n_entries, 1);
    raft_advance(s.raft);
}

TEST(batch_stays_readable_until_it_is_stable)
{
    struct raft_ready a, b;
    struct raft_entry e = {.index = 2,
                           .term = 3,
                           .type = RAFT_ENTRY_COMMAND,
                           .size = 3,
                           .data = (const uint8_t *)"new"};
    struct raft_message m = {.type = RAFT_APPEND_ENTRIES,
                             .from = 3,
                             .to = 1,
                             .term = 3,
                             .log_index = 1,
                             .log_term = 1,
                             .n_entries = 1,
                             .entries = &e};
    struct raft_entry old = e;
    struct raft_message first = m;

    old.term = 2;
    old.data = (const uint8_t *)"old";
    first.from = 2;
    first.term = 2;
    first.entries = &old;
    ck_assert_int_eq(raft_step(s.raft, append_seal(s.raft, &first)), RAFT_OK);
    ck_assert(raft_get_ready(s.raft, &a));
    raft_advance(s.raft);
    ck_assert_int_eq(raft_step(s.raft, append_seal(s.raft, &m)), RAFT_OK);
    ck_assert(raft_get_ready(s.raft, &b));
    raft_advance(s.raft);
    /* The address sanitizer checks this. */
    ck_assert_mem_eq(a.entries[0].data, "old", 3);
    ck_assert_uint_eq(b.truncate_from, 2);
    ck_assert_mem_eq(b.entries[0].data, "new", 3);
    raft_stable(s.raft, a.batch);
    ck_assert_uint_eq(raft_stable_index(s.raft), 1);
    raft_stable(s.raft, b.batch);
    ck_assert_uint_eq(raft_stable_index(s.raft), 2);
}

TEST(duplicate_and_older_confirmations_change_nothing)
{
    struct raft_ready rd;

    single_lead(&s);
    propose("a");
    ck_assert(raft_get_ready(s.raft, &rd));
    raft_advance(s.raft);
    raft_stable(s.raft, rd.batch - 1);
    ck_assert_uint_eq(raft_stable_index(s.raft), 2);
    raft_stable(s.raft, rd.batch);
    raft_stable(s.raft, rd.batch);
    raft_stable(s.raft, 0);
    ck_assert_uint_eq(raft_stable_index(s.raft), 3);
}

TEST(commit_index_alone_is_not_written)
{
    struct raft_ready rd;

    single_lead(&s);
    propose("a");
    single_sync(&s);
    single_acknowledge(&s, 2, 3);
    ck_assert_uint_eq(raft_commit_index(s.raft), 3);
    ck_assert_uint_eq(s.server->disk.n_writes, 0);
    propose("b");
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert(rd.hard_state_changed); /* there is company */
    ck_assert_uint_eq(rd.hard_state.commit, 3);
    raft_advance(s.raft);
}

TEST(committed_work_is_bounded_by_bytes)
{
    static char big[1 << 20];
    struct raft_ready rd;
    raft_index index, at = 2;
    unsigned rounds = 0;

    single_lead(&s);
    memset(big, 'x', sizeof(big));
    for (int i = 0; i < 10; i++) {
        ck_assert_int_eq(raft_propose(s.raft, big, sizeof(big), &index),
                         RAFT_OK);
    }
    ck_assert(raft_get_ready(s.raft, &rd));
    raft_advance(s.raft);
    raft_stable(s.raft, rd.batch);
    ck_assert_int_eq(
        raft_step(s.raft,
                  &(struct raft_message){.type = RAFT_APPEND_ENTRIES_RESPONSE,
                                         .from = 2,
                                         .to = 1,
                                         .term = raft_current_term(s.raft),
                                         .log_index = index}),
        RAFT_OK);
    for (; raft_get_ready(s.raft, &rd); rounds++) {
        ck_assert_uint_le(rd.n_committed, 4);
        at += rd.n_committed;
        raft_advance(s.raft);
        ck_assert_uint_eq(raft_last_applied(s.raft), at);
    }
    ck_assert_uint_eq(at, index);
    ck_assert_uint_ge(rounds, 3);
}

TEST(entries_that_were_not_applied_are_returned_again)
{
    struct raft_ready rd;
    raft_index index, applied;

    single_lead(&s);
    applied = raft_last_applied(s.raft);
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(raft_propose(s.raft, "x", 1, &index), RAFT_OK);
    }
    ck_assert(raft_get_ready(s.raft, &rd));
    raft_advance(s.raft);
    raft_stable(s.raft, rd.batch);
    ck_assert_int_eq(
        raft_step(s.raft,
                  &(struct raft_message){.type = RAFT_APPEND_ENTRIES_RESPONSE,
                                         .from = 2,
                                         .to = 1,
                                         .term = raft_current_term(s.raft),
                                         .log_index = index}),
        RAFT_OK);
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.n_committed, 3);
    raft_applied_only(s.raft, 1);
    raft_advance(s.raft);
    ck_assert_uint_eq(raft_last_applied(s.raft), applied + 1);
    ck_assert(raft_get_ready(s.raft, &rd));
    ck_assert_uint_eq(rd.n_committed, 2);
    ck_assert_uint_eq(rd.committed[0].index, applied + 2);
    raft_advance(s.raft);
    ck_assert_uint_eq(raft_last_applied(s.raft), index);
}

TEST(messages_of_a_new_term_wait_for_the_disk)
{
    (void)single_append(&s, 2, 5, 9, 5, "", 1); /* rejected, in a new term */
    ck_assert_uint_eq(s.cluster->n_packets, 0);
    single_sync(&s);
    ck_assert(single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->reject);
}

TEST(outbox_is_bounded_while_the_disk_is_stalled)
{
    (void)single_append(&s, 2, 5, 1, 1, "", 1);
    for (int i = 0; i < 3000; i++) {
        (void)single_step(&s, (struct raft_message){.type = RAFT_HEARTBEAT,
                                                    .from = 2,
                                                    .term = 5});
        (void)single_step(&s, (struct raft_message){.type = RAFT_REQUEST_VOTE,
                                                    .from = 3,
                                                    .term = 4,
                                                    .log_index = 1,
                                                    .log_term = 1});
    }
    single_sync(&s);
    ck_assert_uint_ge(s.cluster->n_packets, 2);
    ck_assert_uint_le(s.cluster->n_packets,
                      4096 + s.server->config.inflight_messages_max);
}

TEST(acknowledgements_of_one_batch_are_merged)
{
    raft_index i = 1;

    for (; i < 20; i++) {
        struct raft_entry e = {
            .index = i + 1, .term = 2, .type = RAFT_ENTRY_COMMAND};
        struct raft_message m = {.type = RAFT_APPEND_ENTRIES,
                                 .from = 2,
                                 .to = 1,
                                 .term = 2,
                                 .log_index = i,
                                 .log_term = i == 1 ? 1 : 2,
                                 .n_entries = 1,
                                 .entries = &e};

        ck_assert_int_eq(raft_step(s.raft, append_seal(s.raft, &m)), RAFT_OK);
    }
    single_sync(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES_RESPONSE), 1);
    ck_assert_uint_eq(
        single_expect_sent(&s, RAFT_APPEND_ENTRIES_RESPONSE, 2)->log_index, i);
}

TEST(rejections_and_read_requests_are_not_merged)
{
    (void)single_append(&s, 2, 2, 1, 1, "", 1); /* all wait for the new term */
    (void)single_append(&s, 2, 2, 9, 2, "", 1); /* rejected */
    (void)single_append(&s, 2, 2, 1, 1, "", 1);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    ck_assert_int_eq(cluster_read(s.cluster, 1), RAFT_OK);
    single_sync(&s);
    ck_assert_uint_eq(single_count(&s, RAFT_APPEND_ENTRIES_RESPONSE), 3);
    ck_assert_uint_eq(single_count(&s, RAFT_READ_INDEX), 2);
}

TEST(compacted_entries_are_not_returned)
{
    (void)single_append(&s, 2, 2, 1, 1, "222", 4);
    single_sync(&s);
    raft_compact(s.raft, 3);
    ck_assert_uint_eq(raft_first_index(s.raft), 4);
    ck_assert_ptr_null(raft_entry_at(s.raft, 3));
    ck_assert_ptr_null(raft_entry_at(s.raft, 5));
    ck_assert_uint_eq(raft_entry_at(s.raft, 4)->term, 2);
    raft_compact(s.raft, 4); /* all of it */
    ck_assert_uint_eq(raft_last_index(s.raft), 4);
    (void)single_append(&s, 2, 2, 4, 2, "2", 5);
    ck_assert_uint_eq(raft_last_index(s.raft), 5);
}

TEST(follower_has_no_progress)
{
    struct raft_progress p;

    ck_assert(!raft_progress_at(s.raft, 0, &p));
    single_lead(&s);
    ck_assert(raft_progress_at(s.raft, 2, &p));
    ck_assert_uint_eq(p.id, 3);
    ck_assert(p.recently_active);
    ck_assert(!raft_progress_at(s.raft, 3, &p));
    single_tick(&s, 5);
    single_acknowledge(&s, 2, 2);
    single_tick(&s, 5);
    ck_assert(raft_progress_at(s.raft, 2, &p));
    ck_assert(!p.recently_active);
}

/* Record one run as text: the leader and the progress after each step. */
static void play(char *text, size_t size)
{
    struct cluster_options o = {.n_voters = 5, .seed = 99};
    struct cluster *c = cluster_new(&o);
    size_t n = 0;

    for (unsigned i = 0; i < 120; i++) {
        raft_id leader = cluster_leader(c);

        cluster_tick(c, 1);
        if (leader != 0 && i % 3 == 0) {
            (void)cluster_propose(c, leader, "x", nullptr);
        }
        if (i % 40 == 39 && leader != 0) {
            cluster_crash(c, leader, 0);
            cluster_tick(c, 5);
            cluster_restart(c, leader, cluster_at(c, leader)->applied);
        }
        n += (size_t)snprintf(text + n, size - n, "%llu:%zu ",
                              (unsigned long long)leader,
                              c->sent[RAFT_APPEND_ENTRIES]);
    }
    cluster_free(c);
}

TEST(same_calls_give_the_same_result)
{
    static char one[8192], two[8192];

    play(one, sizeof(one));
    play(two, sizeof(two));
    ck_assert_str_eq(one, two);
}

TEST(defaults_are_for_production)
{
    struct raft_options c;

    raft_options_defaults(&c);
    ck_assert_uint_eq(c.election_ticks, 10);
    ck_assert_uint_eq(c.heartbeat_ticks, 1);
    ck_assert_uint_eq(c.append_bytes_max, 1 << 20);
    ck_assert_uint_eq(c.inflight_messages_max, 256);
    ck_assert_uint_eq(c.inflight_bytes_max, 16 << 20);
    ck_assert_uint_eq(c.uncommitted_bytes_max, 64 << 20);
}

TEST(every_status_has_a_text)
{
    ck_assert_str_eq(raft_status_text(RAFT_OK), "ok");
    for (int st = RAFT_OK; st <= RAFT_BAD_SNAPSHOT; st++) {
        ck_assert_str_ne(raft_status_text((enum raft_status)st),
                         raft_status_text((enum raft_status)99));
    }
    raft_free(nullptr);
}

/* ---- random messages ----------------------------------------------------- */

/*
 * Generate a message with small numbers near those of the server, so that it is
 * often accepted.
 */
static struct raft_message random_message(struct rng *g, const struct raft *r,
                                          struct raft_entry entries[8])
{
    static const uint8_t data[] = {1, 1, 0, 0, 0, 2, 0, 0, 0,
                                   0, 0, 0, 0, 1, 0, 0, 0, 0};
    raft_term term = raft_current_term(r) + rng_below(g, 3);
    raft_index near = raft_last_index(r) + 2;
    struct raft_message m = {
        .type = (enum raft_message_type)rng_below(g, TYPES_MAX + 1),
        .from = 1 + rng_below(g, 4),
        .to = 1,
        .term = term > 0 ? term - rng_below(g, 2) : 0,
        .log_index = near - rng_below(g, near < 6 ? near + 1 : 6),
        .log_term = term - rng_below(g, term < 3 ? term + 1 : 3),
        .commit = rng_below(g, near + 1),
        .reject_hint = rng_below(g, near + 1),
        .context = rng_below(g, 4),
        .reject = rng_below(g, 2) == 0,
        .entries = entries,
    };

    if (m.type == RAFT_APPEND_ENTRIES) {
        m.n_entries = rng_below(g, 4);
    }
    for (size_t i = 0; i < m.n_entries; i++) {
        entries[i] = (struct raft_entry){
            .index = m.log_index + 1 + i,
            .term = m.log_term + rng_below(g, 2),
            .type =
                rng_below(g, 6) > 0 ? RAFT_ENTRY_COMMAND : RAFT_ENTRY_CONFIG,
            .size = sizeof(data),
            .data = data,
        };
    }
    /* After a heartbeat from another history, all messages are rejected. */
    if (m.type == RAFT_HEARTBEAT && m.commit > raft_last_index(r)) {
        m.commit = raft_last_index(r);
    }
    m.checksum = raft_checksum_at(r, m.commit);
    return *append_seal(r, &m);
}

/*
 * Make a random call of a driver: about a snapshot, a membership change or a
 * leadership transfer.
 */
static void random_driver_call(struct rng *g, struct raft *r)
{
    static const char *const members[] = {"1 2 3", "1 2", "2 3", "1 4l",
                                          "2 4 5", "1",   "",    "3 2"};
    struct raft_snapshot snapshot = {
        .index = raft_commit_index(r) + rng_below(g, 5),
        .term = rng_below(g, raft_current_term(r) + 2)};
    raft_index index;

    cluster_parse_members(&snapshot.configuration, members[rng_below(g, 8)]);
    switch (rng_below(g, 4)) {
    case 0:
        (void)cluster_restore(r, &snapshot);
        break;
    case 1:
        (void)raft_propose_configuration(r, &snapshot.configuration, &index);
        break;
    case 2:
        (void)raft_transfer(r, rng_below(g, 6));
        break;
    default:
        raft_snapshot_sent(r, rng_below(g, 6), snapshot.index,
                           rng_below(g, 2) == 0);
        break;
    }
    raft_configuration_release(&snapshot.configuration);
}

/* No message from a peer may make an assertion fail. */
TEST(no_message_stops_a_server, .runs = 4, .no_fixture = true)
{
    struct rng g;
    size_t taken = 0, led = 0;

    rng_init(&g, 0xbad + (uint64_t)_i);
    for (unsigned run = 0; run < 50; run++) {
        struct cluster_options o = {.n_voters = 3, .seed = rng_next(&g)};
        struct cluster *c = cluster_new(&o);
        struct raft *r = cluster_at(c, 1)->raft;
        uint64_t batch = 0;

        for (unsigned i = 0; i < 1000; i++) {
            struct raft_entry entries[8];
            struct raft_message m = random_message(&g, r, entries);
            struct raft_ready rd;
            raft_index index;

            if (m.type == RAFT_HISTORY_CONFLICT && i < 900) {
                continue; /* the server would reject all later messages */
            }
            taken += raft_step(r, &m) == RAFT_OK;
            if (rng_below(&g, 8) == 0) {
                raft_tick(r);
                (void)raft_read(r, i);
                (void)raft_propose(r, "x", 1, &index);
            }
            if (rng_below(&g, 30) == 0) {
                random_driver_call(&g, r);
                raft_compact(r, raft_last_applied(r) -
                                    rng_below(&g, raft_last_applied(r) + 1));
            }
            if (rng_below(&g, 3) == 0 && raft_get_ready(r, &rd)) {
                batch = rd.batch != 0 ? rd.batch : batch;
                raft_advance(r);
            }
            if (rng_below(&g, 3) == 0) {
                raft_stable(r, batch);
            }
            led += raft_role(r) == RAFT_LEADER;
        }
        cluster_free(c);
    }
    ck_assert_uint_gt(taken, 5000);
    printf("taken=%zu led=%zu\n", taken, led);
}

int main(void)
{
    return suite_run(setup, teardown);
}
