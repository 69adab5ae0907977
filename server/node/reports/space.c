/*
 * space.c - full disks: which members report one, and which writes the leader
 * then rejects.
 */
#include "server/node/reports/space.h"

#include "server/node/internal.h"
#include "server/node/reports/memory.h"
#include "server/node/reports/table.h"

/* A leader with a full disk waits for this time before it transfers leadership,
 * so that it learns which other disks are full too. */
#define TRANSFER_DELAY_MS (2 * REPORT_INTERVAL_MS)

struct node_space {
    bool is_full;             /* this member's disk is full */
    uint64_t transfer_due_ms; /* if is_full: when to transfer leadership */
    uint64_t transfer_end_ms; /* if is_full: when the first transfer ends */
};

struct node_space *node_space_new(void)
{
    return mem_alloc(1, sizeof(struct node_space));
}

void node_set_out_of_space(struct node *n, bool out_of_space)
{
    if (out_of_space && !n->space->is_full) {
        node_space_delay_transfer(n, node_now_ms(n) + TRANSFER_DELAY_MS);
        n->space->transfer_end_ms =
            n->space->transfer_due_ms + n->config.election_ms;
    }
    n->space->is_full = out_of_space;
}

bool node_reports_full(const struct node *n, raft_id id)
{
    const Pawl__Peer__V1__Report *r = node_current_report(n, id);

    return id == n->config.id ? n->space->is_full
                              : r != nullptr && r->is_disk_full;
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

/* The member that received a write has checked the memory quota already. The
 * leader checks it again, because many writes may have passed that check before
 * the first of them was applied. */
bool node_rejects_for_space(struct node *n, const uint8_t *data, size_t size)
{
    bool is_disk_full = n->space->is_full || !node_majority_has_space(n);
    const Pawl__Command__V1__Command *c;
    struct arena arena;
    bool rejects;

    if (!is_disk_full && !node_memory(n).is_full) {
        return false;
    }
    arena_init(&arena);
    c = pawl__command__v1__command__unpack(&arena.allocator, size, data);
    rejects = c != nullptr &&
              (is_disk_full ? command_uses_space(c) : command_adds_data(c));
    arena_release(&arena);
    return rejects;
}

/* ---- leadership ---------------------------------------------------------- */

bool node_space_expects_transfer(const struct node *n)
{
    return n->space->is_full && node_majority_has_space(n) &&
           (node_now_ms(n) < n->space->transfer_end_ms ||
            raft_is_transferring(n->raft));
}

bool node_space_wants_transfer(const struct node *n, uint64_t now_ms)
{
    return n->space->is_full && now_ms >= n->space->transfer_due_ms;
}

void node_space_delay_transfer(struct node *n, uint64_t until_ms)
{
    n->space->transfer_due_ms = until_ms;
}
