/*
 * test_message.c - the encoding of messages: its bytes, and malformed input.
 */
#include <stdlib.h>
#include <string.h>

#include "raft/raft.h"
#include "tests/suite.h"

static const struct raft_entry entries[] = {
    {.index = 7, .term = 3, .type = RAFT_ENTRY_NOOP},
    {.index = 8,
     .term = 4,
     .type = RAFT_ENTRY_COMMAND,
     .size = 3,
     .data = (const uint8_t *)"a\0b"},
};

static const struct raft_message full = {
    .type = RAFT_APPEND_ENTRIES,
    .from = UINT64_C(0xf102030405060708),
    .to = 2,
    .term = 4,
    .log_index = 6,
    .log_term = 3,
    .commit = 5,
    .reject_hint = 9,
    .context = UINT64_C(1) << 63,
    .checksum = 0xabcd,
    .reject = true,
    .n_entries = 2,
    .entries = entries,
};

/* Members of different versions exchange these bytes, so they never change. */
static const uint8_t bytes[] = {
    1,    5,    1,                     /* version, type, flags */
    8,    7,    6, 5, 4, 3,   2, 0xf1, /* from */
    2,    0,    0, 0, 0, 0,   0, 0,    /* to */
    4,    0,    0, 0, 0, 0,   0, 0,    /* term */
    6,    0,    0, 0, 0, 0,   0, 0,    /* log_index */
    3,    0,    0, 0, 0, 0,   0, 0,    /* log_term */
    5,    0,    0, 0, 0, 0,   0, 0,    /* commit */
    9,    0,    0, 0, 0, 0,   0, 0,    /* reject_hint */
    0,    0,    0, 0, 0, 0,   0, 0x80, /* context */
    0xcd, 0xab, 0, 0, 0, 0,   0, 0,    /* checksum */
    2,    0,    0, 0,                  /* n_entries */
    3,    0,    0, 0, 0, 0,   0, 0,    /* entry 7: term */
    2,    0,    0, 0, 0,               /* type, size */
    4,    0,    0, 0, 0, 0,   0, 0,    /* entry 8: term */
    1,    3,    0, 0, 0, 'a', 0, 'b',  /* type, size, data */
};

TEST(message_has_the_documented_bytes)
{
    uint8_t out[sizeof(bytes)];

    ck_assert_uint_eq(raft_message_size(&full), sizeof(bytes));
    raft_message_encode(&full, out);
    ck_assert_mem_eq(out, bytes, sizeof(bytes));
}

TEST(decoding_returns_every_field_and_copies_no_data)
{
    struct raft_message m;

    ck_assert(raft_message_decode(&m, bytes, sizeof(bytes)));
    ck_assert_int_eq(m.type, full.type);
    ck_assert_uint_eq(m.from, full.from);
    ck_assert_uint_eq(m.to, full.to);
    ck_assert_uint_eq(m.term, full.term);
    ck_assert_uint_eq(m.log_index, full.log_index);
    ck_assert_uint_eq(m.log_term, full.log_term);
    ck_assert_uint_eq(m.commit, full.commit);
    ck_assert_uint_eq(m.reject_hint, full.reject_hint);
    ck_assert_uint_eq(m.context, full.context);
    ck_assert_uint_eq(m.checksum, full.checksum);
    ck_assert(m.reject);
    ck_assert_uint_eq(m.n_entries, 2);
    for (size_t i = 0; i < 2; i++) {
        ck_assert_uint_eq(m.entries[i].index, entries[i].index);
        ck_assert_uint_eq(m.entries[i].term, entries[i].term);
        ck_assert_int_eq(m.entries[i].type, entries[i].type);
        ck_assert_uint_eq(m.entries[i].size, entries[i].size);
    }
    ck_assert_ptr_null(m.entries[0].data);
    ck_assert_ptr_eq(m.entries[1].data, bytes + sizeof(bytes) - 3);
    raft_message_release(&m);
}

TEST(each_type_of_message_is_decoded)
{
    for (unsigned type = 1; type <= RAFT_HISTORY_CONFLICT; type++) {
        struct raft_message m = {.type = type};
        uint8_t out[sizeof(bytes)];

        raft_message_encode(&m, out);
        ck_assert(raft_message_decode(&m, out, raft_message_size(&m)));
        ck_assert_uint_eq(m.type, type);
        raft_message_release(&m);
    }
}

static const struct {
    const char *why;
    size_t offset;
    uint8_t value;
} changes[] = {
    {"version 0", 0, 0},
    {"a later version", 0, 2},
    {"type 0", 1, 0},
    {"an unknown type", 1, RAFT_HISTORY_CONFLICT + 1},
    {"an unknown flag", 2, 2},
    {"bytes after the last entry", 75, 1},
    {"a missing entry", 75, 3},
    {"four billion entries", 78, 0xff},
    {"entry type 0", 87, 0},
    {"an unknown entry type", 87, RAFT_ENTRY_CONFIG + 1},
    {"data beyond the end", 101, 4},
    {"gigabytes of data", 104, 0xff},
};

TEST(malformed_message_is_rejected, .runs = sizeof(changes) / sizeof(*changes))
{
    uint8_t changed[sizeof(bytes)];
    struct raft_message m;

    memcpy(changed, bytes, sizeof(bytes));
    changed[changes[_i].offset] = changes[_i].value;
    ck_assert_msg(!raft_message_decode(&m, changed, sizeof(changed)), "%s",
                  changes[_i].why);
    ck_assert_ptr_null(m.entries);
}

TEST(truncated_message_is_rejected)
{
    struct raft_message m;

    ck_assert(!raft_message_decode(&m, nullptr, 0));
    for (size_t size = 1; size < sizeof(bytes); size++) {
        /* With a copy, a sanitizer sees a read beyond the end. */
        uint8_t *start = memcpy(malloc(size), bytes, size);

        ck_assert_msg(!raft_message_decode(&m, start, size), "%zu", size);
        free(start);
    }
}

TEST(entry_above_the_limit_is_rejected)
{
    size_t size = sizeof(bytes) + RAFT_ENTRY_BYTES_MAX - 3;
    uint8_t *large = memcpy(calloc(size + 1, 1), bytes, sizeof(bytes));
    struct raft_message m;

    for (size_t i = 0; i < 4; i++) {
        large[101 + i] = (uint8_t)(RAFT_ENTRY_BYTES_MAX >> (8 * i));
    }
    ck_assert(raft_message_decode(&m, large, size));
    raft_message_release(&m);
    large[101]++;
    ck_assert(!raft_message_decode(&m, large, size + 1));
    free(large);
}

/* A decoded entry takes more memory than its bytes, so the number is bounded.
 */
TEST(message_has_at_most_16384_entries, .runs = 2)
{
    static struct raft_entry many[16385];
    struct raft_message m = full, decoded;
    uint8_t *data;

    for (size_t i = 0; i < 16385; i++) {
        many[i] = entries[0];
        many[i].index += i;
    }
    m.entries = many;
    m.n_entries = 16384 + (size_t)_i;
    data = malloc(raft_message_size(&m));
    raft_message_encode(&m, data);
    ck_assert_int_eq(raft_message_decode(&decoded, data, raft_message_size(&m)),
                     _i == 0);
    raft_message_release(&decoded);
    free(data);
}

int main(void)
{
    return suite_run(nullptr, nullptr);
}
