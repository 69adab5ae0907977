/*
 * space.c - full disks. A member whose disk is full reports that to all other
 * members every second, and once more when it has space again.
 */
#include "server/node/reports/space.h"

#include "proto/base/array.h"
#include "server/node/internal.h"
#include "server/node/reports/memory.h"

#define REPORT_MS 1000
/*
 * Another member's report of a full disk expires after this time, because that
 * member has space again, or is down.
 */
#define REPORT_TIMEOUT_MS (3 * REPORT_MS)
/* A leader with a full disk waits for this time before it transfers leadership,
 * so that it learns which other disks are full too. */
#define TRANSFER_DELAY_MS (2 * REPORT_MS)

struct full_member {
    raft_id id;
    uint64_t received_ms; /* when its last report was received */
};

struct node_space {
    bool is_full;             /* this member's disk is full */
    bool reported_full;       /* the content of this member's last report */
    uint64_t reported_ms;     /* the time of that report */
    uint64_t transfer_due_ms; /* if is_full: when to transfer leadership */
    struct full_member *full; /* the other members with a full disk */
    size_t n_full;
};

struct node_space *node_space_new(void)
{
    return mem_alloc(1, sizeof(struct node_space));
}

void node_space_free(struct node_space *s)
{
    free(s->full);
    free(s);
}

void node_set_out_of_space(struct node *n, bool out_of_space)
{
    if (out_of_space && !n->space->is_full) {
        node_space_delay_transfer(n, node_now_ms(n) + TRANSFER_DELAY_MS);
    }
    n->space->is_full = out_of_space;
}

/* Returns the place of the member in s->full, or s->n_full if it is not there.
 */
static size_t find_full(const struct node_space *s, raft_id id)
{
    size_t i = 0;

    while (i < s->n_full && s->full[i].id != id) {
        i++;
    }
    return i;
}

void node_on_out_of_space(struct node *n, raft_id from, bool out_of_space)
{
    struct node_space *s = n->space;
    size_t i = find_full(s, from);

    if (i < s->n_full) {
        s->full[i] = s->full[--s->n_full];
    }
    if (out_of_space) {
        ARRAY_APPEND(s->full, s->n_full,
                     (struct full_member){from, node_now_ms(n)});
    }
}

bool node_reports_full(const struct node *n, raft_id id)
{
    return id == n->config.id ? n->space->is_full
                              : find_full(n->space, id) < n->space->n_full;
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

/* Returns false for the commands that are accepted even with a full disk,
 * because they free space or must not wait. */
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
        /* The removal of a guard is accepted. With a full disk no lock is
         * granted, so the guarded keys could not be deleted otherwise. */
        return c->guard->lock.len > 0;
    case PAWL__COMMAND__V1__COMMAND__CHANGE_TXN:
        return txn_has_put(c->txn);
    default:
        return true;
    }
}

/* The member that received a write has checked the memory quota already. The
 * leader checks it again, because many writes may have passed that check before
 * the first of them was applied. */
bool node_rejects_for_space(struct node *n, const uint8_t *data, size_t size)
{
    bool is_disk_full = n->space->is_full ||
                        (n->space->n_full > 0 && !node_majority_has_space(n));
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

/* ---- reports and leadership ---------------------------------------------- */

void node_space_tick(struct node *n, uint64_t now_ms)
{
    struct node_space *s = n->space;
    Pawl__Peer__V1__Forward item = PAWL__PEER__V1__FORWARD__INIT;

    for (size_t i = s->n_full; i-- > 0;) {
        if (now_ms - s->full[i].received_ms >= REPORT_TIMEOUT_MS) {
            s->full[i] = s->full[--s->n_full];
        }
    }
    if (s->is_full != s->reported_full ||
        (s->is_full && now_ms - s->reported_ms >= REPORT_MS)) {
        s->reported_full = s->is_full;
        s->reported_ms = now_ms;
        item.what_case = PAWL__PEER__V1__FORWARD__WHAT_OUT_OF_SPACE;
        item.out_of_space = s->is_full;
        node_send_to_all(n, &item);
    }
}

bool node_space_wants_transfer(const struct node *n, uint64_t now_ms)
{
    return n->space->is_full && now_ms >= n->space->transfer_due_ms;
}

void node_space_delay_transfer(struct node *n, uint64_t until_ms)
{
    n->space->transfer_due_ms = until_ms;
}
