/*
 * append.c - the leader appends a command to its log, and adds two time values
 * to it: the wall-clock time, and the uptime that has passed since its previous
 * command.
 *
 * The state machine sums these uptimes. Each leader counts from its election,
 * and its entries are committed only if it appended them before the next
 * election. So no second counts twice.
 */
#include "server/node/append.h"

#include <stdlib.h>

#include "server/node/internal.h"
#include "server/node/level.h"
#include "server/node/reports/space.h"

/* These are field numbers of Command. Protobuf allows adding fields at the end
 * of an encoded message, so the leader need not decode the command. */
#define FIELD_TIME 22
#define FIELD_UPTIME_ADDED 23
/* The memory that an entry takes in the log, in addition to its data. */
#define ENTRY_OVERHEAD_BYTES 128

struct node_appender {
    /* If uptime_term is still the current term, the log records this leader's
     * uptime up to uptime_recorded_ms, which is in node_boot_ms() time. */
    raft_term uptime_term;
    uint64_t uptime_recorded_ms;
    /* The applied uptime, and the node_boot_ms() at which it was first seen. */
    int64_t seen_uptime_s;
    uint64_t seen_ms;
    struct buffer entry; /* reused for each command with its times */
    bool is_log_full;    /* the result of the last node_limit_appends() */
};

struct node_appender *node_appender_new(void)
{
    return mem_alloc(1, sizeof(struct node_appender));
}

void node_appender_free(struct node_appender *a)
{
    buffer_release(&a->entry);
    free(a);
}

static void add_field(struct buffer *b, unsigned field, uint32_t value)
{
    if (value != 0) {
        b->size += pack_varint(b->data + b->size, field << 3);
        b->size += pack_varint(b->data + b->size, value);
    }
}

/* Like raft_propose(), but adds the two time values to the command. */
static enum raft_status append_with_times(struct node *n,
                                          const uint8_t *command, size_t size,
                                          raft_index *index)
{
    struct buffer *b = &n->appender->entry;
    uint64_t added_s;
    enum raft_status st;

    if (!node_leads(n)) {
        return RAFT_NOT_LEADER;
    }
    if (n->appender->is_log_full) {
        return RAFT_BUSY;
    }
    added_s = node_unrecorded_uptime_ms(n) / 1000;
    b->size = 0;
    buffer_reserve(b, size + NODE_TIMES_BYTES_MAX);
    buffer_append(b, command, size);
    if (n->env.wall_s != nullptr) {
        add_field(b, FIELD_TIME, n->env.wall_s(n->env.context));
    }
    add_field(b, FIELD_UPTIME_ADDED, (uint32_t)added_s);
    st = raft_propose(n->raft, b->data, b->size, index);
    if (st == RAFT_OK) {
        n->appender->uptime_recorded_ms += added_s * 1000;
    }
    return st;
}

enum status node_append(struct node *n, const uint8_t *command, size_t size)
{
    raft_index index;

    if (node_rejects_for_space(n, command, size)) {
        return node_space_expects_transfer(n) ? NODE_TRY_LATER : ST_NO_SPACE;
    }
    switch (append_with_times(n, command, size, &index)) {
    case RAFT_OK:
        return ST_OK;
    case RAFT_TOO_LARGE:
        return ST_REQUEST_TOO_LARGE;
    case RAFT_BUSY:
        return raft_is_transferring(n->raft) ? NODE_TRY_LATER
                                             : ST_TOO_MANY_REQUESTS;
    default:
        return NODE_TRY_LATER;
    }
}

raft_index node_append_own(struct node *n, Pawl__Command__V1__Command *cmd)
{
    raft_index index = 0;

    cmd->by_member = true;
    if (node_may_use_level(n, node_set_command_level(n, cmd))) {
        size_t size = protobuf_c_message_get_packed_size(&cmd->base);
        uint8_t *data = mem_alloc(size, 1);

        protobuf_c_message_pack(&cmd->base, data);
        (void)append_with_times(n, data, size,
                                &index); /* on failure, index is 0 */
        free(data);
    }
    return index;
}

bool node_command_is_by_member(const uint8_t *command, size_t size)
{
    struct arena arena;
    const Pawl__Command__V1__Command *c;
    bool is_by_member;

    arena_init(&arena);
    c = pawl__command__v1__command__unpack(&arena.allocator, size, command);
    is_by_member = c != nullptr && c->by_member;
    arena_release(&arena);
    return is_by_member;
}

/*
 * Returns true if the entries that are not applied or not synced have reached
 * config.unapplied_bytes_max. If none of them is committed, it returns
 * false, because the Raft core limits the uncommitted entries itself.
 */
static bool is_backlog_full(const struct node *n)
{
    size_t bytes = n->config.unapplied_bytes_max;
    raft_index done =
        MIN(applier_index(n->applier), raft_stable_index(n->raft));
    raft_index last = raft_last_index(n->raft);

    if (done >= raft_commit_index(n->raft) ||
        done + 1 < raft_first_index(n->raft)) {
        return false;
    }
    for (raft_index i = done + 1; i < last; i++) {
        size_t size = raft_entry_at(n->raft, i)->size + ENTRY_OVERHEAD_BYTES;

        if (size >= bytes) {
            return true;
        }
        bytes -= size;
    }
    return false;
}

bool node_limit_appends(struct node *n)
{
    n->appender->is_log_full = is_backlog_full(n);
    return n->appender->is_log_full;
}

uint64_t node_unrecorded_uptime_ms(struct node *n)
{
    struct node_appender *a = n->appender;
    uint64_t now_ms = node_boot_ms(n);

    if (a->uptime_term != raft_current_term(n->raft)) {
        a->uptime_term = raft_current_term(n->raft);
        a->uptime_recorded_ms = now_ms;
    }
    return now_ms - a->uptime_recorded_ms;
}

int64_t node_estimate_uptime_s(struct node *n)
{
    struct node_appender *a = n->appender;
    uint64_t now_ms = node_boot_ms(n);

    if (a->seen_ms == 0 || a->seen_uptime_s != applier_uptime_s(n->applier)) {
        a->seen_uptime_s = applier_uptime_s(n->applier);
        a->seen_ms = now_ms;
    }
    return a->seen_uptime_s + (int64_t)((now_ms - a->seen_ms) / 1000);
}
