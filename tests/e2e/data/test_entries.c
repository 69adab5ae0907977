/*
 * test_entries.c - each command of a client is exactly one log entry, however
 * many members apply it and whatever their services do then (B11).
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "command.pb-c.h"
#include "raft/raft.h"
#include "tests/e2e/lib/cluster.h"
#include "tests/e2e/lib/logfile.h"
#include "tests/e2e/lib/program.h"
#include "tests/e2e/lib/steps.h"

#define MEMBERS 3
#define KINDS 32
#define PUT PAWL__COMMAND__V1__COMMAND__CHANGE_PUT
#define GRANT PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_GRANT
#define REVOKE PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE
#define ACQUIRE PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_ACQUIRE
#define RELEASE PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE
#define PUBLISH PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH
#define REQUESTS_MAX 1000

struct entry_counts {
    unsigned of_kind[KINDS]; /* by change_case */
    struct {
        uint64_t member, incarnation, request;
    } seen[REQUESTS_MAX];
    size_t n_seen;
};

static struct cluster *cluster;
static struct client *clients[MEMBERS];

static void set_up(void)
{
    cluster = cluster_up(&(struct cluster_config){
        .n = MEMBERS, .heartbeat_ms = "40", .election_ms = "400"});
    cluster_settle(cluster);
    for (size_t i = 0; i < MEMBERS; i++) {
        clients[i] = client_new(cluster_address(cluster, i));
        client_set_timeout(clients[i], WAIT_TIMEOUT_MS);
    }
}

static void tear_down(void)
{
    for (size_t i = 0; i < MEMBERS; i++) {
        client_free(clients[i]);
    }
    cluster_free(cluster);
}

/* ---- the log of a member that is down ------------------------------------ */

static void count(struct entry_counts *c,
                  const Pawl__Command__V1__Command *command)
{
    ck_assert_uint_lt((unsigned)command->change_case, KINDS);
    c->of_kind[command->change_case]++;
    if (command->member == 0) {
        return; /* an expiry: no client waits for it, it has no number */
    }
    for (size_t i = 0; i < c->n_seen; i++) {
        ck_assert_msg(c->seen[i].member != command->member ||
                          c->seen[i].incarnation != command->incarnation ||
                          c->seen[i].request != command->request,
                      "request %" PRIx64 " of %" PRIx64 " is there twice",
                      command->request, command->member);
    }
    ck_assert_uint_lt(c->n_seen, REQUESTS_MAX);
    c->seen[c->n_seen].member = command->member;
    c->seen[c->n_seen].incarnation = command->incarnation;
    c->seen[c->n_seen++].request = command->request;
}

static void count_entry(void *context, const struct logfile_entry *e)
{
    Pawl__Command__V1__Command *command;

    if (e->type == RAFT_ENTRY_COMMAND) {
        command = pawl__command__v1__command__unpack(nullptr, e->size, e->data);
        ck_assert_ptr_nonnull(command);
        count(context, command);
        pawl__command__v1__command__free_unpacked(command, nullptr);
    }
}

static void count_entry_kinds(size_t i, struct entry_counts *out)
{
    char path[512];

    *out = (struct entry_counts){};
    snprintf(path, sizeof(path), "%s/raft.db", cluster_member_dir(cluster, i));
    logfile_read(path, count_entry, out);
}

/* ---- what clients do ----------------------------------------------------- */

/* No client renews them. */
static void let_leases_end(void)
{
    char key[32];

    for (size_t i = 0; i < MEMBERS; i++) {
        step_succeeds(client_lease_grant(clients[i], 1000 + (int64_t)i, 1));
        snprintf(key, sizeof(key), "leased/%zu", i);
        step_succeeds(
            client_put(clients[i], key, "v", 1000 + (int64_t)i, nullptr));
    }
    for (size_t i = 0; i < MEMBERS; i++) {
        bool there = true;

        snprintf(key, sizeof(key), "leased/%zu", i);
        while (there) {
            struct answer a = client_get(clients[i], key, 0, false);

            ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
            there = a.range->n_kvs > 0;
            answer_release(&a);
            short_sleep();
        }
    }
}

static struct fence granted(struct call *call)
{
    struct fence f;

    ck_assert(call_wait(call, WAIT_TIMEOUT_MS));
    ck_assert_msg(call->answer.code == GRPC_OK, "%s", call->answer.text);
    ck_assert(call->answer.acquire->acquired);
    f = fence_of(call->answer.acquire);
    answer_release(&call->answer);
    return f;
}

static void wait_for_queue(struct call *call, int64_t n)
{
    for (bool reached = false; !reached; (void)call_wait(call, 20)) {
        struct answer a =
            client_range(clients[0], "lock/", "lock0", 0, 0, false);

        ck_assert_msg(a.code == GRPC_OK, "%s", a.text);
        reached = a.range->count == n;
        answer_release(&a);
    }
}

/*
 * A client waits at each member, and one more client gives up. All members
 * apply each release, and then check their waiters.
 */
static void hand_a_lock_round(void)
{
    const struct lock_request lock = {.name = "lock", .ttl_s = 3600};
    struct call calls[MEMBERS], gone;
    bool had[MEMBERS] = {false};

    for (size_t i = 0; i < MEMBERS; i++) {
        call_acquire(&calls[i], clients[i], &lock);
    }
    call_acquire(&gone, clients[1], &lock);
    wait_for_queue(&gone, MEMBERS + 1);
    if (gone.rpc == nullptr) { /* it got the lock first, and must release it */
        struct fence f = granted(&gone);
        struct answer a = client_release(clients[1], &f);

        answer_release(&a);
    } else {
        call_cancel(&gone);
        answer_release(&gone.answer);
    }
    wait_for_queue(&calls[0], MEMBERS);
    for (size_t done = 0, i = 0; done < MEMBERS; i = (i + 1) % MEMBERS) {
        struct fence f;
        struct answer a;

        if (had[i] || !call_wait(&calls[i], 20)) {
            continue;
        }
        f = granted(&calls[i]);
        a = client_release(clients[i], &f);
        ck_assert_msg(a.code == GRPC_OK && a.release->released, "%s", a.text);
        answer_release(&a);
        had[i] = true;
        done++;
    }
}

TEST(B11_each_command_is_one_log_entry)
{
    struct entry_counts entry_counts;
    char key[32];

    for (size_t i = 0; i < 60; i++) {
        snprintf(key, sizeof(key), "key/%zu", i);
        step_succeeds(client_put(clients[i % MEMBERS], key, "v", 0, nullptr));
    }
    hand_a_lock_round();
    let_leases_end();
    cluster_settle(cluster);
    for (size_t i = 0; i < MEMBERS; i++) {
        cluster_stop(cluster, i);
    }
    for (size_t i = 0; i < MEMBERS; i++) {
        count_entry_kinds(i, &entry_counts);
        ck_assert_uint_eq(entry_counts.of_kind[PUT], 60 + MEMBERS);
        ck_assert_uint_eq(entry_counts.of_kind[ACQUIRE], MEMBERS + 1);
        ck_assert_uint_eq(entry_counts.of_kind[RELEASE], MEMBERS + 1);
        ck_assert_uint_eq(entry_counts.of_kind[GRANT], 2 * MEMBERS + 1);
        /*
         * A new leader proposes again the revokes that the old leader had
         * proposed.
         */
        ck_assert_uint_ge(entry_counts.of_kind[REVOKE], MEMBERS);
        ck_assert_uint_lt(entry_counts.of_kind[REVOKE], 2 * MEMBERS);
        ck_assert_uint_eq(entry_counts.of_kind[PUBLISH], MEMBERS);
        ck_assert_uint_eq(entry_counts.n_seen, 60 + 6 * MEMBERS + 3);
    }
}

int main(void)
{
    return program_run(set_up, tear_down);
}
