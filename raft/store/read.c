/*
 * read.c - reads entries from raft.db: loads the log at startup, and scrubs
 * (re-verifies) it later.
 */

#include <inttypes.h>
#include <string.h>

#include "raft/base.h"

#include "raft/store/internal.h"
#include "raft/store/sql/file.h"

/* ---- scans --------------------------------------------------------------- */

enum raft_store_status store_find_row(struct raft_store *s, raft_index index,
                                      raft_index *row)
{
    sqlite3_stmt *stmt = s->statements[SQL_HOLDER];
    bool found;
    enum raft_store_status st;

    *row = 0;
    if ((st = store_bind_numbers(s, SQL_HOLDER, &index, 1)) ||
        (st = store_fetch_row(s, SQL_HOLDER, "read the log", &found))) {
        return st;
    }
    if (found) {
        *row = sql_column_u64(stmt, 0); /* NULL reads as 0 */
    }
    return store_finish_row(s, SQL_HOLDER);
}

enum raft_store_status store_scan(struct raft_store *s, raft_index first,
                                  struct store_cursor *place)
{
    raft_index row;
    enum raft_store_status st = store_find_row(s, first, &row);

    *place = (struct store_cursor){.next = first};
    return st == RAFT_STORE_OK ? store_bind_numbers(s, SQL_SCAN, &row, 1) : st;
}

static enum raft_store_status fail_corrupt(struct raft_store *s,
                                           raft_index index)
{
    return store_fail(s, RAFT_STORE_CORRUPT, "entry %" PRIu64 " is corrupt",
                      index);
}

enum raft_store_status store_scan_next(struct raft_store *s,
                                       struct store_cursor *place,
                                       struct raft_entry *e, uint64_t *checksum,
                                       bool *found)
{
    *found = false;
    for (;;) {
        enum raft_store_status st;

        while (store_row_next(&place->row, e, checksum)) {
            if (e->index >= place->next) {
                *found = true;
                return RAFT_STORE_OK;
            }
        }
        if (!store_row_is_done(&place->row)) {
            return fail_corrupt(s, place->row.index);
        }
        st = store_fetch_row(s, SQL_SCAN, "read the log", found);
        if (st != RAFT_STORE_OK || !*found) {
            return st;
        }
        if (!store_row_read(s->statements[SQL_SCAN], &place->row)) {
            return fail_corrupt(s, place->row.index);
        }
    }
}

enum raft_store_status store_get_entry(struct raft_store *s, raft_index index,
                                       raft_term *term, uint64_t *checksum)
{
    struct store_cursor place;
    struct raft_entry e;
    bool found;
    enum raft_store_status st;

    if (index == s->compacted.index) {
        *term = s->compacted.term;
        *checksum = s->compacted.checksum;
        return RAFT_STORE_OK;
    }
    if ((st = store_scan(s, index, &place)) ||
        (st = store_scan_next(s, &place, &e, checksum, &found))) {
        return st;
    }
    if (!found || e.index != index) {
        return store_fail(s, RAFT_STORE_CORRUPT, "entry %" PRIu64 " is missing",
                          index);
    }
    *term = e.term;
    return store_finish_row(s, SQL_SCAN);
}

/* ---- load ---------------------------------------------------------------- */

/*
 * Read the next entry, which must have the index `wanted`. *checksum is the
 * checksum of the previous entry, and gets that of this entry.
 */
static enum raft_store_status
load_entry(struct raft_store *s, struct store_cursor *place, raft_index wanted,
           struct raft_entry *e, uint64_t *checksum)
{
    uint64_t stored;
    bool found;
    enum raft_store_status st = store_scan_next(s, place, e, &stored, &found);

    if (st != RAFT_STORE_OK) {
        return st;
    }
    if (!found || e->index != wanted) {
        return store_fail(s, RAFT_STORE_CORRUPT, "entry %" PRIu64 " is missing",
                          wanted);
    }
    *checksum = raft_entry_checksum(*checksum, e);
    if (*checksum != stored) {
        return store_fail(s, RAFT_STORE_CORRUPT,
                          "entry %" PRIu64 " is corrupt: checksum mismatch",
                          wanted);
    }
    return RAFT_STORE_OK;
}

void store_copy_data(struct raft_entry *e)
{
    if (e->size > 0) {
        uint8_t *data = raft_mem_alloc(e->size, 1);

        /* NOLINTNEXTLINE(clang-analyzer-core.*): only empty data is NULL */
        memcpy(data, e->data, e->size);
        e->data = data;
    }
}

static enum raft_store_status load_entries(struct raft_store *s,
                                           struct raft_store_content *out)
{
    size_t n = (size_t)(s->last_index - s->compacted.index);
    uint64_t checksum = s->compacted.checksum, stored;
    struct store_cursor place;
    struct raft_entry e;
    bool more;
    enum raft_store_status st = store_scan(s, s->compacted.index + 1, &place);
    size_t capacity = 0;

    for (size_t i = 0; st == RAFT_STORE_OK && i < n; i++) {
        /* Grow the array in steps, because n may come from a corrupt row. */
        if (i == capacity) {
            capacity = capacity == 0 ? 64 : 2 * capacity;
            out->entries =
                raft_mem_realloc(out->entries, capacity, sizeof *out->entries);
        }
        st = load_entry(s, &place, s->compacted.index + i + 1, &e, &checksum);
        if (st == RAFT_STORE_OK) {
            e.checksum = checksum;
            store_copy_data(&e);
            out->entries[out->n_entries++] = e;
        }
    }
    if (st == RAFT_STORE_OK) {
        st = store_scan_next(s, &place, &e, &stored, &more);
    }
    if (st == RAFT_STORE_OK && (more || checksum != s->last_checksum)) {
        st = store_fail(
            s, RAFT_STORE_CORRUPT,
            "the end of the log is corrupt: the last entry should be %" PRIu64,
            s->last_index);
    }
    return st == RAFT_STORE_OK ? store_finish_row(s, SQL_SCAN) : st;
}

static enum raft_store_status check_free_list(struct raft_store *s)
{
    int rc = sql_file_check_free_list(s->db);

    return rc == SQLITE_OK ? RAFT_STORE_OK
                           : store_fail_sqlite(s, rc, "use the freelist");
}

enum raft_store_status raft_store_load(struct raft_store *s,
                                       struct raft_store_content *out)
{
    enum raft_store_status st;

    *out = (struct raft_store_content){};
    if (s->failed != RAFT_STORE_OK) {
        return s->failed;
    }
    out->hard_state = s->hard_state;
    out->first_prev_index = s->compacted.index;
    out->first_prev_term = s->compacted.term;
    out->first_prev_checksum = s->compacted.checksum;
    out->abstain_term = s->abstain_term;
    st = load_entries(s, out);
    if (st == RAFT_STORE_OK) {
        st = check_free_list(s);
    }
    if (st == RAFT_STORE_OK && s->compacted.index > 0 &&
        !raft_configuration_decode(&out->configuration,
                                   s->compacted.configuration,
                                   s->compacted.configuration_size)) {
        st = store_fail(s, RAFT_STORE_CORRUPT,
                        "the configuration at entry %" PRIu64 " is invalid",
                        s->compacted.index);
    }
    if (st != RAFT_STORE_OK) {
        raft_store_content_release(out);
    }
    return st;
}

void raft_store_content_release(struct raft_store_content *c)
{
    for (size_t i = 0; i < c->n_entries; i++) {
        raft_mem_free((void *)c->entries[i].data);
    }
    raft_mem_free(c->entries);
    if (c->first_prev_index > 0 && c->configuration.servers != nullptr) {
        raft_configuration_release(&c->configuration);
    }
    *c = (struct raft_store_content){};
}

void raft_store_content_append(struct raft_store_content *c,
                               const struct raft_entry *e)
{
    struct raft_entry copy = *e;

    copy.data = e->size > 0 ? e->data : nullptr;
    store_copy_data(&copy);
    c->entries =
        raft_mem_realloc(c->entries, c->n_entries + 1, sizeof(*c->entries));
    c->entries[c->n_entries++] = copy;
}

struct raft_start raft_store_content_start(const struct raft_store_content *c)
{
    return (struct raft_start){
        .hard_state = c->hard_state,
        .first_prev_index = c->first_prev_index,
        .first_prev_term = c->first_prev_term,
        .first_prev_checksum = c->first_prev_checksum,
        .configuration = c->first_prev_index > 0 ? &c->configuration : nullptr,
        .entries = c->entries,
        .n_entries = c->n_entries,
        .abstain_term = c->abstain_term,
    };
}

/* ---- scrubbing ----------------------------------------------------------- */

/*
 * The maximum bytes that one raft_store_scrub() reads. The limit is low because
 * writes wait for the scrub.
 */
#define SCRUB_BYTES ((size_t)1 << 20)

/* Check up to n entries after `at`, which has that checksum. */
static enum raft_store_status scrub_rows(struct raft_store *s, raft_index at,
                                         uint64_t checksum, size_t n)
{
    struct store_cursor place;
    struct raft_entry e;
    enum raft_store_status st = store_scan(s, at + 1, &place);
    size_t bytes = 0;

    for (size_t i = 0; st == RAFT_STORE_OK && i < n && bytes < SCRUB_BYTES &&
                       at < s->last_index;
         i++) {
        st = load_entry(s, &place, ++at, &e, &checksum);
        bytes += st == RAFT_STORE_OK ? e.size : 0;
    }
    if (st == RAFT_STORE_OK && at == s->last_index &&
        checksum != s->last_checksum) {
        st = store_fail(
            s, RAFT_STORE_CORRUPT,
            "the end of the log is corrupt: the last entry should be %" PRIu64,
            at);
    }
    s->scrubbed = at;
    return st == RAFT_STORE_OK ? store_finish_row(s, SQL_SCAN) : st;
}

enum raft_store_status raft_store_scrub(struct raft_store *s, size_t n_max)
{
    raft_term term;
    uint64_t checksum;
    enum raft_store_status st = s->failed;

    if (st != RAFT_STORE_OK) {
        return st;
    }
    /* Empty the page cache, so that the disk is read. */
    (void)sqlite3_db_release_memory(s->db);
    if (s->scrubbed < s->compacted.index || s->scrubbed >= s->last_index) {
        s->scrubbed = s->compacted.index; /* start again at the first entry */
        st = check_free_list(s);
    }
    if (st == RAFT_STORE_OK) {
        st = store_get_entry(s, s->scrubbed, &term, &checksum);
    }
    return st == RAFT_STORE_OK ? scrub_rows(s, s->scrubbed, checksum, n_max)
                               : st;
}
