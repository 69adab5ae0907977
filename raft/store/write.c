/*
 * write.c - writes to raft.db: batches, repaired logs, log compaction.
 */

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "raft/base.h"

#include "raft/store/internal.h"

/* ---- rows ---------------------------------------------------------------- */

/* Write the appended entries as a row. */
static enum raft_store_status flush_run(struct raft_store *s)
{
    bool bound;

    if (s->run.n_entries == 0) {
        return RAFT_STORE_OK;
    }
    bound = store_run_bind(&s->run, s->statements[SQL_APPEND]);
    s->run.n_entries = 0;
    return bound ? store_run(s, SQL_APPEND, "append to the log")
                 : store_fail_statement(s, "bind a row");
}

/*
 * Remove the entries with index >= from out of the row that holds entry from -
 * 1.
 */
static enum raft_store_status shorten_row(struct raft_store *s, raft_index from)
{
    struct store_cursor place;
    struct raft_entry e;
    uint64_t checksum, numbers[2];
    bool found;
    enum raft_store_status st;

    if ((st = store_scan(s, from - 1, &place)) ||
        (st = store_scan_next(s, &place, &e, &checksum, &found)) ||
        (st = store_finish_row(s, SQL_SCAN))) {
        return st;
    }
    if (!found || store_row_is_done(&place.row)) {
        return RAFT_STORE_OK;
    }
    numbers[0] = place.row.first;
    numbers[1] = place.row.taken;
    st = store_bind_numbers(s, SQL_SHORTEN, numbers, 2);
    return st == RAFT_STORE_OK ? store_run(s, SQL_SHORTEN, "truncate the log")
                               : st;
}

static enum raft_store_status delete_from(struct raft_store *s, raft_index from)
{
    enum raft_store_status st;

    if ((st = flush_run(s)) ||
        (st = store_bind_numbers(s, SQL_TRUNCATE, &from, 1)) ||
        (st = store_run(s, SQL_TRUNCATE, "truncate the log"))) {
        return st;
    }
    if (s->first_row >= from) {
        s->first_row = 0;
    }
    return s->first_row != 0 ? shorten_row(s, from) : RAFT_STORE_OK;
}

/* ---- transactions -------------------------------------------------------- */

/* Free the configuration of c, unless s->compacted and s->before share it. */
static void free_configuration(struct raft_store *s, struct compacted *c)
{
    if (s->before.compacted.configuration != s->compacted.configuration) {
        raft_mem_free(c->configuration);
    }
}

static void set_compacted(struct raft_store *s, const struct compacted *c)
{
    /* Free the old configuration if this transaction has set it. */
    free_configuration(s, &s->compacted);
    s->compacted = *c;
}

/*
 * Begin a transaction, and checkpoint first if the WAL is full: a caller that
 * is never idle does not call raft_store_checkpoint(). The checkpoint comes
 * before the write, so that it does not delay the acknowledgement of a finished
 * write.
 */
static enum raft_store_status begin(struct raft_store *s)
{
    enum raft_store_status st = RAFT_STORE_OK;

    s->before = (struct savepoint){s->hard_state, s->compacted, s->last_index,
                                   s->last_checksum, s->first_row};
    s->run.n_entries = 0;
    if (s->tail_is_left) {
        st = store_clear_wal_tail(s);
    }
    if (st == RAFT_STORE_OK) {
        st = store_checkpoint_at(s, s->wal_pages);
    }
    return st == RAFT_STORE_OK ? store_run(s, SQL_BEGIN, "begin") : st;
}

static enum raft_store_status commit(struct raft_store *s)
{
    enum raft_store_status st = flush_run(s);

    if (st == RAFT_STORE_OK) {
        st = store_put_state(s);
    }
    if (st == RAFT_STORE_OK) {
        st = store_run(s, SQL_COMMIT, "commit");
    }
    s->stats.transactions += st == RAFT_STORE_OK;
    s->has_marker = false;
    return st;
}

/*
 * Roll back after the file system ran out of space. SQLite has rolled back the
 * transaction, or does so now. The WAL has no commit frame of it. So the file
 * is as before the transaction; this restores the fields in memory too.
 */
static enum raft_store_status roll_back(struct raft_store *s)
{
    char why[STORE_ERROR_SIZE];

    memcpy(why, s->error, sizeof why);
    free_configuration(s, &s->compacted);
    s->hard_state = s->before.hard_state;
    s->compacted = s->before.compacted;
    s->last_index = s->before.last_index;
    s->last_checksum = s->before.last_checksum;

    s->first_row = s->before.first_row;
    if (!sqlite3_get_autocommit(s->db) &&
        store_execute(s, "ROLLBACK", "roll back a write") != RAFT_STORE_OK) {
        return s->failed = RAFT_STORE_IO;
    }
    s->tail_is_left = true;
    memcpy(s->error, why, sizeof why);
    return RAFT_STORE_FULL;
}

/* Commit if st is RAFT_STORE_OK; roll back if it is RAFT_STORE_FULL. */
static enum raft_store_status finish(struct raft_store *s,
                                     enum raft_store_status st)
{
    if (st == RAFT_STORE_OK) {
        st = commit(s);
    }
    if (st == RAFT_STORE_OK) {
        free_configuration(s, &s->before.compacted);
        s->before.compacted = s->compacted;
    } else if (st == RAFT_STORE_FULL) {
        st = roll_back(s);
    }
    return st;
}

/* ---- write --------------------------------------------------------------- */

static enum raft_store_status truncate_log(struct raft_store *s,
                                           raft_index from)
{
    raft_term term;
    enum raft_store_status st;

    ASSERT(from > s->compacted.index); /* compacted entries are committed */
    if (from > s->last_index) {
        return RAFT_STORE_OK;
    }
    if ((st = delete_from(s, from)) ||
        (st = store_get_entry(s, from - 1, &term, &s->last_checksum))) {
        return st;
    }
    s->last_index = from - 1;
    return RAFT_STORE_OK;
}

static enum raft_store_status append_entry(struct raft_store *s,
                                           const struct raft_entry *e)
{
    uint64_t checksum = raft_entry_checksum(s->last_checksum, e);
    enum raft_store_status st = RAFT_STORE_OK;

    ASSERT(e->index == s->last_index + 1); /* a gap could never be filled */
    /* The checksum is 0 if the entry does not come from the Raft core. */
    ASSERT(e->checksum == checksum || e->checksum == 0);
    if (!store_run_has_space(&s->run, e)) {
        st = flush_run(s);
    }
    store_run_add(&s->run, e, checksum);
    s->last_index = e->index;
    s->last_checksum = checksum;
    if (s->first_row == 0) {
        s->first_row = e->index;
    }
    s->stats.entries_written++;
    return st;
}

/* The state machine was restored from a snapshot: restart the log after it. */
static enum raft_store_status restore_log(struct raft_store *s,
                                          const struct raft_snapshot *snapshot)
{
    struct compacted c = {.index = snapshot->index,
                          .term = snapshot->term,
                          .checksum = snapshot->checksum};
    enum raft_store_status st;

    ASSERT(snapshot->index >
           s->compacted.index); /* compacted entries are committed */

    c.configuration = raft_configuration_encode(&snapshot->configuration,
                                                &c.configuration_size);
    /* Rows up to the snapshot are deleted later: see delete_rows(). */
    st = delete_from(s, snapshot->index + 1);
    if (st == RAFT_STORE_OK) {
        st = store_put_compacted(s, &c);
    }
    set_compacted(s, &c);
    s->last_index = c.index;
    s->last_checksum = c.checksum;
    return st;
}

static enum raft_store_status write_batch(struct raft_store *s,
                                          const struct raft_store_batch *b)
{
    enum raft_store_status st = RAFT_STORE_OK;

    if (b->restore != nullptr) {
        st = restore_log(s, b->restore);
    }
    if (st == RAFT_STORE_OK && b->truncate_from != 0) {
        st = truncate_log(s, b->truncate_from);
    }
    for (size_t i = 0; st == RAFT_STORE_OK && i < b->n_entries; i++) {
        st = append_entry(s, &b->entries[i]);
    }
    if (b->hard_state != nullptr) {
        s->hard_state = *b->hard_state;
    }
    return st;
}

enum raft_store_status raft_store_write(struct raft_store *s,
                                        const struct raft_store_batch *batches,
                                        size_t n)
{
    enum raft_store_status st;

    if (s->failed != RAFT_STORE_OK) {
        return s->failed;
    }
    st = begin(s);
    for (size_t i = 0; st == RAFT_STORE_OK && i < n; i++) {
        st = write_batch(s, &batches[i]);
    }
    return finish(s, st);
}

enum raft_store_status raft_store_write_ready(struct raft_store *s,
                                              const struct raft_ready *rd)
{
    const struct raft_store_batch batch = {
        .restore = rd->restore,
        .truncate_from = rd->truncate_from,
        .entries = rd->entries,
        .n_entries = rd->n_entries,
        .hard_state = rd->hard_state_changed ? &rd->hard_state : nullptr,
    };

    return rd->batch != 0 ? raft_store_write(s, &batch, 1) : RAFT_STORE_OK;
}

enum raft_store_status raft_store_write_marker(struct raft_store *s)
{
    enum raft_store_status st = s->failed;

    if (st != RAFT_STORE_OK || s->has_marker) {
        return st;
    }
    /*
     * Writing the unchanged schema version makes page 1 the first frame. No
     * frame of the same transaction can precede that page, so recovery sees the
     * boundary even if the only frame of a vote is corrupt. The exception is a
     * frame whose page number recovery cannot trust: see is_split() in wal.c.
     */
    st = begin(s);
    st = finish(s, st == RAFT_STORE_OK ? store_put_version(s) : st);
    s->has_marker = st == RAFT_STORE_OK;
    return st;
}

/* ---- a whole log --------------------------------------------------------- */

enum raft_store_status raft_store_fill(struct raft_store *s,
                                       const struct raft_store_content *c)
{
    const struct raft_snapshot start = {.index = c->first_prev_index,
                                        .term = c->first_prev_term,
                                        .configuration = c->configuration,
                                        .checksum = c->first_prev_checksum};
    const struct raft_store_batch b = {.restore =
                                           start.index > 0 ? &start : nullptr,
                                       .entries = c->entries,
                                       .n_entries = c->n_entries,
                                       .hard_state = &c->hard_state};

    ASSERT(raft_store_is_new(s));
    s->abstain_term = c->abstain_term;
    return raft_store_write(s, &b, 1);
}

/* ---- compaction ---------------------------------------------------------- */

/* The log starts after index from now on; rows are deleted later. */
static enum raft_store_status
compact_log(struct raft_store *s, raft_index index,
            const struct raft_configuration *configuration)
{
    struct compacted c = {.index = index};
    enum raft_store_status st = store_get_entry(s, index, &c.term, &c.checksum);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    c.configuration =
        raft_configuration_encode(configuration, &c.configuration_size);
    st = store_put_compacted(s, &c);
    set_compacted(s, &c);
    return st;
}

/* The number of compacted entries that are still in the table. */
static raft_index n_compacted_rows(const struct raft_store *s)
{
    return s->first_row == 0 || s->first_row > s->compacted.index
               ? 0
               : s->compacted.index - s->first_row + 1;
}

/* Lower *end to the start of its row, so that only whole rows are deleted. */
static enum raft_store_status round_down(struct raft_store *s, raft_index *end)
{
    raft_index row;
    enum raft_store_status st = RAFT_STORE_OK;

    if (*end <= s->last_index) {
        st = store_find_row(s, *end, &row);
        if (st == RAFT_STORE_OK && row + STORE_RUN_ENTRIES_MAX > *end) {
            *end = row;
        }
    }
    return st;
}

/* Lower *end to the row that follows the first RAFT_STORE_COMPACT_BYTES. Each
 * page that is freed may be written to the WAL, so a small WAL lowers the
 * limit. */
static enum raft_store_status limit_bytes(struct raft_store *s, raft_index *end)
{
    sqlite3_stmt *sizes = s->statements[SQL_SIZES];
    uint64_t bytes = 0,
             half_wal = (uint64_t)s->wal_pages * RAFT_STORE_PAGE_SIZE / 2;
    bool found = true;
    enum raft_store_status st = store_bind_numbers(s, SQL_SIZES, end, 1);

    while (st == RAFT_STORE_OK &&
           (st = store_fetch_row(s, SQL_SIZES, "read the log", &found)) ==
               RAFT_STORE_OK &&
           found && bytes < RAFT_STORE_COMPACT_BYTES && bytes < half_wal) {
        bytes += sql_column_u64(sizes, 1);
    }
    if (st == RAFT_STORE_OK && found) {
        *end = sql_column_u64(sizes, 0);
    }
    return st == RAFT_STORE_OK ? store_finish_row(s, SQL_SIZES) : st;
}

/* *left gets the number of entries that remain to be deleted. */
static enum raft_store_status delete_rows(struct raft_store *s, size_t n_max,
                                          size_t *left)
{
    size_t n = n_max > STORE_RUN_ENTRIES_MAX ? n_max : STORE_RUN_ENTRIES_MAX;
    bool is_last = n_compacted_rows(s) <= n;
    raft_index wanted = is_last ? s->compacted.index + 1 : s->first_row + n;
    raft_index end;
    enum raft_store_status st;

    if (n_compacted_rows(s) == 0) {
        return RAFT_STORE_OK;
    }
    st = round_down(s, &wanted);
    end = wanted;
    if (st != RAFT_STORE_OK || (st = limit_bytes(s, &end)) ||
        (st = store_bind_numbers(s, SQL_DELETE, &end, 1)) ||
        (st = store_run(s, SQL_DELETE, "delete old entries"))) {
        return st;
    }
    s->first_row = end > s->last_index ? 0 : end;
    *left = is_last && end == wanted ? 0 : (size_t)n_compacted_rows(s);
    return RAFT_STORE_OK;
}

enum raft_store_status
raft_store_compact(struct raft_store *s, raft_index index,
                   const struct raft_configuration *configuration, size_t n_max,
                   size_t *left)
{
    enum raft_store_status st = s->failed;

    *left = 0;
    if (st != RAFT_STORE_OK ||
        (index <= s->compacted.index && n_compacted_rows(s) == 0)) {
        return st;
    }
    ASSERT(index <= s->last_index);
    if ((st = begin(s)) == RAFT_STORE_OK && index > s->compacted.index) {
        st = compact_log(s, index, configuration);
    }
    if (st == RAFT_STORE_OK) {
        st = delete_rows(s, n_max, left);
    }
    return finish(s, st);
}

enum raft_store_status raft_store_shrink(struct raft_store *s, bool *more)
{
    int64_t n_free = 0, step = s->wal_pages / 4, n_left = 0;
    char sql[64];
    enum raft_store_status st = s->failed;

    *more = false;
    if (st != RAFT_STORE_OK || (st = store_shorten_wal(s)) ||
        (st = store_query_number(s, "PRAGMA freelist_count", &n_free)) ||
        n_free < step) {
        return st;
    }
    (void)snprintf(sql, sizeof sql, "PRAGMA incremental_vacuum(%" PRId64 ")",
                   step);
    if ((st = begin(s)) == RAFT_STORE_OK) {
        st = store_execute(s, sql, "release free pages");
    }
    if ((st = finish(s, st)) || (st = raft_store_checkpoint(s, true)) ||
        (st = store_query_number(s, "PRAGMA freelist_count", &n_left))) {
        return st;
    }
    *more = n_left < n_free;
    return RAFT_STORE_OK;
}
