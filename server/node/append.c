/*
 * append.c - the leader appends a command to its log, and adds its times to it:
 * the wall clock, and the uptime that has passed since its last command.
 *
 * The state machine sums these uptimes. Each leader counts from its election,
 * and its entries are committed only if it appended them before the next one.
 * So no second counts twice.
 */
#include <stdlib.h>

#include "server/node/internal.h"

/* Of Command. An encoded message gets more fields at its end. */
#define FIELD_TIME 22
#define FIELD_UPTIME_ADDED 23

static void add_field(struct buffer *b, unsigned field, uint32_t value)
{
    if (value != 0) {
        b->size += pack_varint(b->data + b->size, field << 3);
        b->size += pack_varint(b->data + b->size, value);
    }
}

uint64_t node_unrecorded_uptime_ms(struct node *n)
{
    uint64_t now_ms = node_boot_ms(n);

    if (n->uptime_term != raft_current_term(n->raft)) {
        n->uptime_term = raft_current_term(n->raft);
        n->uptime_recorded_ms = now_ms;
    }
    return now_ms - n->uptime_recorded_ms;
}

enum raft_status node_append(struct node *n, const uint8_t *command,
                             size_t size, raft_index *index)
{
    struct buffer *b = &n->appended;
    uint64_t added_s;
    enum raft_status st;

    if (raft_role(n->raft) != RAFT_LEADER) {
        return RAFT_NOT_LEADER;
    }
    if (n->is_log_full) {
        return RAFT_BUSY;
    }
    added_s = node_unrecorded_uptime_ms(n) / 1000;
    b->size = 0;
    buffer_reserve(b, size + NODE_TIMES_BYTES_MAX);
    buffer_append(b, command, size);
    if (n->env.wall_s != NULL) {
        add_field(b, FIELD_TIME, n->env.wall_s(n->env.context));
    }
    add_field(b, FIELD_UPTIME_ADDED, (uint32_t)added_s);
    st = raft_propose(n->raft, b->data, b->size, index);
    if (st == RAFT_OK) {
        n->uptime_recorded_ms += added_s * 1000;
    }
    return st;
}

raft_index node_append_own(struct node *n,
                           const Pawl__Command__V1__Command *cmd)
{
    Pawl__Command__V1__Command c = *cmd;
    unsigned level = node_set_command_level(n, &c);
    size_t size = protobuf_c_message_get_packed_size(&c.base);
    uint8_t *data = mem_alloc(size, 1);
    raft_index index;

    protobuf_c_message_pack(&c.base, data);
    if (!node_may_use_level(n, level) ||
        node_append(n, data, size, &index) != RAFT_OK) {
        index = 0;
    }
    free(data);
    return index;
}
