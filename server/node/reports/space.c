/*
 * space.c - full disks, of this member and of others.
 *
 */
#include <inttypes.h>

#include "proto/base/array.h"
#include "server/base/logger.h"
#include "server/kv/txn.h"
#include "server/node/internal.h"
#include "server/state/members.h"

#define REPORT_MS 1000
/* A report expires after this time: the member has space again, or is down. */
#define REPORT_TIMEOUT_MS (3 * REPORT_MS)
/* Wait for the reports of other members before leadership is transferred. */
#define TRANSFER_DELAY_MS (2 * REPORT_MS)

void node_set_out_of_space(struct node *n, bool out_of_space)
{
    if (out_of_space && !n->out_of_space) {
        n->out_of_space_ms = node_now_ms(n);
        n->transfer_retry_ms = 0;
    }
    n->out_of_space = out_of_space;
}

void node_on_out_of_space(struct node *n, raft_id from, bool out_of_space)
{
    size_t i = 0;

    while (i < n->n_full && n->full[i].id != from) {
        i++;
    }
    if (!out_of_space) {
        if (i < n->n_full) {
            n->full[i] = n->full[--n->n_full];
        }
        return;
    }
    if (i == n->n_full) {
        ARRAY_APPEND(n->full, n->n_full, (struct full_member){0});
    }
    n->full[i] = (struct full_member){from, node_now_ms(n)};
}

static void forget(struct node *n, uint64_t now_ms)
{
    for (size_t i = 0; i < n->n_full;) {
        if (now_ms - n->full[i].received_ms >= REPORT_TIMEOUT_MS) {
            n->full[i] = n->full[--n->n_full];
        } else {
            i++;
        }
    }
}

bool node_reports_full(const struct node *n, raft_id id)
{
    if (id == n->config.id) {
        return n->out_of_space;
    }
    for (size_t i = 0; i < n->n_full; i++) {
        if (n->full[i].id == id) {
            return true;
        }
    }
    return false;
}

bool node_member_is_full(const struct node *n, raft_id id)
{
    return node_reports_full(n, id) &&
           (id == n->config.id || node_is_voter(n, id));
}

/* ---- rejecting writes ---------------------------------------------------- */

bool node_majority_has_space(const struct node *n)
{
    const struct raft_configuration *c = raft_configuration_now(n->raft);
    size_t n_voters = 0, n_with_space = 0;

    for (size_t i = 0; i < c->n_servers; i++) {
        if (c->servers[i].role != RAFT_LEARNER) {
            n_voters++;
            n_with_space += !node_member_is_full(n, c->servers[i].id);
        }
    }
    return 2 * n_with_space > n_voters;
}

static bool adds_to_auth(const Pawl__Command__V1__AuthChange *c)
{
    switch (c->change_case) {
    case PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_ADD:
    case PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_USER_GRANT_ROLE:
    case PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_ADD:
    case PAWL__COMMAND__V1__AUTH_CHANGE__CHANGE_ROLE_GRANT_PERMISSION:
        return true;
    default:
        return false;
    }
}

/* Commands that free space, or must not wait, are accepted with a full disk. */
static bool uses_space(const Pawl__Command__V1__Command *c)
{
    switch (c->change_case) {
    case PAWL__COMMAND__V1__COMMAND__CHANGE__NOT_SET:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_DELETE_RANGE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LEASE_REVOKE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOCK_RELEASE:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_MEMBER_PUBLISH:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_COMPACT:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_LOGIN:
    case PAWL__COMMAND__V1__COMMAND__CHANGE_ALARM:
        return false;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_AUTH:
        return adds_to_auth(c->auth);
    case PAWL__COMMAND__V1__COMMAND__CHANGE_GUARD:
        /* Its removal: no lock is granted for a delete of the guarded keys. */
        return c->guard->lock.len > 0;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_TXN:
        return txn_has_put(c->txn);
    default:
        return true;
    }
}

/* The member that received a write has checked the memory, but many writes may
 * have waited there since. */
bool node_rejects_for_space(struct node *n, const uint8_t *data, size_t size)
{
    bool is_disk_full =
        n->out_of_space || (n->n_full > 0 && !node_majority_has_space(n));
    const Pawl__Command__V1__Command *c;
    struct arena arena;
    bool rejects;

    if (!is_disk_full && !node_memory(n).is_full) {
        return false;
    }
    arena_init(&arena);
    c = pawl__command__v1__command__unpack(&arena.allocator, size, data);
    rejects =
        c != NULL && (is_disk_full ? uses_space(c) : command_adds_data(c));
    arena_release(&arena);
    return rejects;
}

/* ---- leadership and reports ---------------------------------------------- */

static void transfer_leadership(struct node *n, uint64_t now_ms)
{
    raft_id to;

    if (now_ms < n->transfer_retry_ms ||
        now_ms - n->out_of_space_ms < TRANSFER_DELAY_MS) {
        return;
    }
    to = node_transfer_leadership(n);
    if (to != 0) {
        log_line(LOG_WARN, "out of disk space: transferring leadership to %s",
                 members_label(applier_member_set(n->applier), to).text);
        n->transfer_retry_ms = now_ms + 2 * (uint64_t)n->config.election_ms;
    }
}

void node_report_to_members(struct node *n, const Pawl__Peer__V1__Forward *item)
{
    size_t n_members;
    const struct member *members = applier_members(n->applier, &n_members);

    for (size_t i = 0; i < n_members; i++) {
        if (members[i].id != n->config.id) {
            n->env.forward(n->env.context, members[i].id, item);
        }
    }
}

void node_space_tick(struct node *n, uint64_t now_ms)
{
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    forget(n, now_ms);
    if (n->out_of_space != n->space_reported ||
        (n->out_of_space && now_ms - n->space_reported_ms >= REPORT_MS)) {
        n->space_reported = n->out_of_space;
        n->space_reported_ms = now_ms;
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_OUT_OF_SPACE;
        item.out_of_space = n->out_of_space;
        node_report_to_members(n, &item);
    }
    if (n->out_of_space && raft_role(n->raft) == RAFT_LEADER) {
        transfer_leadership(n, now_ms);
    }
}
