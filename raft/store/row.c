/*
 * row.c - converts entries to rows and back.
 */
#include "raft/store/row.h"

#include <endian.h>
#include <string.h>

#include "raft/base.h"
#include "raft/store/internal.h"

/* ---- the header of an entry in a run ------------------------------------- */

#define HEAD_SIZE 24

struct head {
    uint64_t term, checksum;
    uint32_t type, size;
};

static void write_head(uint8_t *at, const struct head *h)
{
    const uint64_t numbers[] = {htole64(h->term), htole64(h->checksum)};
    const uint32_t small[] = {htole32(h->type), htole32(h->size)};

    memcpy(at, numbers, sizeof numbers);
    memcpy(at + sizeof numbers, small, sizeof small);
}

static struct head read_head(const uint8_t *at)
{
    uint64_t numbers[2];
    uint32_t small[2];

    memcpy(numbers, at, sizeof numbers);
    memcpy(small, at + sizeof numbers, sizeof small);
    return (struct head){le64toh(numbers[0]), le64toh(numbers[1]),
                         le32toh(small[0]), le32toh(small[1])};
}

/* ---- writing ------------------------------------------------------------- */

bool store_run_has_space(const struct store_run *run,
                         const struct raft_entry *e)
{
    return run->n_entries == 0 ||
           (run->n_entries < STORE_RUN_ENTRIES_MAX &&
            run->size + HEAD_SIZE <= sizeof run->bytes &&
            e->size <= sizeof run->bytes - run->size - HEAD_SIZE);
}

void store_run_add(struct store_run *run, const struct raft_entry *e,
                   uint64_t checksum)
{
    ASSERT(store_run_has_space(run, e));
    if (run->n_entries++ == 0) {
        run->first = *e;
        run->first_checksum = checksum;
        run->size = 0;
    }
    if (e->size <= sizeof run->bytes - HEAD_SIZE) {
        const struct head h = {e->term, checksum, (uint32_t)e->type,
                               (uint32_t)e->size};

        write_head(run->bytes + run->size, &h);
        if (e->size > 0) {
            memcpy(run->bytes + run->size + HEAD_SIZE, e->data, e->size);
        }
    }
    run->size += HEAD_SIZE + e->size;
}

bool store_run_bind(const struct store_run *run, sqlite3_stmt *insert)
{
    const struct raft_entry *e = &run->first;
    bool one = run->n_entries == 1;

    ASSERT(run->n_entries > 0);
    return sql_bind_u64(insert, 1, e->index) &&
           sql_bind_u64(insert, 2, one ? e->term : 0) &&
           sql_bind_u64(insert, 3, one ? (uint64_t)e->type : 0) &&
           sql_bind_bytes(insert, 4, one ? e->data : run->bytes,
                          one ? e->size : run->size) &&
           sql_bind_u64(insert, 5, one ? run->first_checksum : 0);
}

/* ---- reading ------------------------------------------------------------- */

bool store_row_read(sqlite3_stmt *stmt, struct store_row *row)
{
    raft_index index = sql_column_u64(stmt, 0);
    uint64_t term, checksum;
    const uint8_t *data;
    size_t size;
    int type;

    *row = (struct store_row){.first = index, .index = index};
    if (!sql_row_is_well_typed(stmt, 1 << 3)) {
        return false;
    }
    term = sql_column_u64(stmt, 1);
    type = sqlite3_column_int(stmt, 2);
    data = sqlite3_column_blob(stmt, 3);
    size = (size_t)sqlite3_column_bytes(stmt, 3);
    checksum = sql_column_u64(stmt, 4);
    if (type == 0) {
        row->at = data;
        row->left = size;
        return size > 0 && term == 0 && checksum == 0;
    }
    row->one = (struct raft_entry){.index = index,
                                   .term = term,
                                   .type = (enum raft_entry_type)type,
                                   .size = size,
                                   .data = size > 0 ? data : nullptr};
    row->one_checksum = checksum;
    return true;
}

static bool next_of_run(struct store_row *row, struct raft_entry *e,
                        uint64_t *checksum)
{
    struct head h;

    if (row->left < HEAD_SIZE) {
        return false;
    }
    h = read_head(row->at);
    if (h.size > row->left - HEAD_SIZE) {
        return false;
    }
    *e =
        (struct raft_entry){.index = row->index++,
                            .term = h.term,
                            .type = (enum raft_entry_type)h.type,
                            .size = h.size,
                            .data = h.size > 0 ? row->at + HEAD_SIZE : nullptr};
    *checksum = h.checksum;
    row->at += HEAD_SIZE + h.size;
    row->left -= HEAD_SIZE + h.size;
    row->taken += HEAD_SIZE + h.size;
    return true;
}

bool store_row_next(struct store_row *row, struct raft_entry *e,
                    uint64_t *checksum)
{
    if (row->at != nullptr) {
        return next_of_run(row, e, checksum);
    }
    if (row->one.index == 0) { /* the only entry was read already */
        return false;
    }
    *e = row->one;
    *checksum = row->one_checksum;
    row->one.index = 0;
    row->index++;
    return true;
}

bool store_row_is_done(const struct store_row *row)
{
    return row->left == 0;
}
