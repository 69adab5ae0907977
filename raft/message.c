/*
 * message.c - the encoding and decoding of messages. raft.h describes the
 * format.
 */
#include "raft/internal.h"

#include <string.h>

#include "raft/bytes.h"

enum {
    VERSION = 1,
    FLAG_REJECT = 1,
    HEAD_BYTES = 79,
    ENTRY_HEAD_BYTES = 13,
};

size_t raft_message_size(const struct raft_message *m)
{
    size_t size = HEAD_BYTES;

    for (size_t i = 0; i < m->n_entries; i++) {
        size += ENTRY_HEAD_BYTES + m->entries[i].size;
    }
    return size;
}

static uint8_t *encode_entry(uint8_t *at, const struct raft_entry *e)
{
    ASSERT(e->size <= RAFT_ENTRY_BYTES_MAX);
    at = number_put(at, e->term, 8);
    at = number_put(at, (uint64_t)e->type, 1);
    at = number_put(at, e->size, 4);
    if (e->size > 0) {
        memcpy(at, e->data, e->size);
    }
    return at + e->size;
}

void raft_message_encode(const struct raft_message *m, uint8_t *out)
{
    unsigned flags = m->reject ? FLAG_REJECT : 0U;

    ASSERT(m->n_entries <= UINT32_MAX);
    out = number_put(out, VERSION, 1);
    out = number_put(out, (uint64_t)m->type, 1);
    out = number_put(out, flags, 1);
    out = number_put(out, m->from, 8);
    out = number_put(out, m->to, 8);
    out = number_put(out, m->term, 8);
    out = number_put(out, m->log_index, 8);
    out = number_put(out, m->log_term, 8);
    out = number_put(out, m->commit, 8);
    out = number_put(out, m->reject_hint, 8);
    out = number_put(out, m->context, 8);
    out = number_put(out, m->checksum, 8);
    out = number_put(out, m->n_entries, 4);
    for (size_t i = 0; i < m->n_entries; i++) {
        ASSERT(m->entries[i].index == m->log_index + 1 + i);
        out = encode_entry(out, &m->entries[i]);
    }
}

static bool decode_entry(struct reader *in, raft_index index,
                         struct raft_entry *e)
{
    raft_term term = reader_number(in, 8);
    uint64_t type = reader_number(in, 1);
    size_t size = (size_t)reader_number(in, 4);
    const uint8_t *data = reader_bytes(in, size);

    if (in->is_short || type < RAFT_ENTRY_COMMAND || type > RAFT_ENTRY_CONFIG ||
        size > RAFT_ENTRY_BYTES_MAX) {
        return false;
    }
    *e = (struct raft_entry){.index = index,
                             .term = term,
                             .type = (enum raft_entry_type)type,
                             .size = size,
                             .data = size > 0 ? data : nullptr};
    return true;
}

static bool decode_entries(struct reader *in, struct raft_message *m)
{
    size_t n = (size_t)reader_number(in, 4);
    struct raft_entry *entries;

    /*
     * A corrupt count must not allocate more entries than the input can hold.
     */
    if (in->is_short || n > APPEND_ENTRIES_MAX ||
        n > in->left / ENTRY_HEAD_BYTES) {
        return false;
    }
    m->entries = entries =
        n > 0 ? raft_mem_alloc(n, sizeof(*entries)) : nullptr;
    m->n_entries = n;
    for (size_t i = 0; i < n; i++) {
        if (!decode_entry(in, m->log_index + 1 + i, &entries[i])) {
            return false;
        }
    }
    return true;
}

bool raft_message_decode(struct raft_message *m, const uint8_t *data,
                         size_t size)
{
    struct reader in = {.at = data, .left = size};
    uint64_t version = reader_number(&in, 1);
    uint64_t type = reader_number(&in, 1);
    uint64_t flags = reader_number(&in, 1);

    *m = (struct raft_message){};
    if (version != VERSION || type < RAFT_PRE_VOTE ||
        type > RAFT_HISTORY_CONFLICT || flags > FLAG_REJECT) {
        return false;
    }
    m->type = (enum raft_message_type)type;
    m->reject = (flags & FLAG_REJECT) != 0;
    m->from = reader_number(&in, 8);
    m->to = reader_number(&in, 8);
    m->term = reader_number(&in, 8);
    m->log_index = reader_number(&in, 8);
    m->log_term = reader_number(&in, 8);
    m->commit = reader_number(&in, 8);
    m->reject_hint = reader_number(&in, 8);
    m->context = reader_number(&in, 8);
    m->checksum = reader_number(&in, 8);
    if (!decode_entries(&in, m) || in.left > 0) {
        raft_message_release(m);
        return false;
    }
    return true;
}

void raft_message_release(struct raft_message *m)
{
    raft_mem_free((void *)m->entries);
    *m = (struct raft_message){};
}
