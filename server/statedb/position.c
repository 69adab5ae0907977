/*
 * position.c - finds the applied index of a damaged state.db, and the sum that
 * its rows must have.
 *
 * These numbers are in three tables, each with one row in a page of its own.
 * The row of `checks` has one checksum for all three. So a guess for a damaged
 * row needs no trust: only the right guess gives that checksum.
 *
 * A "candidate" is a record that may be the row of one of these tables. A
 * "guess" is one candidate for each table.
 */
#include "proto/base/array.h"
#include "server/statedb/internal.h"
#include "server/statedb/reader.h"

/* A page has few old copies of its row. More candidates are garbage. */
#define CANDIDATES_MAX 8

/* The columns, as the schema in open.c has them. Column 0 is the rowid. */
enum {
    STATE_CLUSTER_ID = 1,
    STATE_MEMBER_ID,
    STATE_APPLIED_INDEX,
    STATE_APPLIED_TERM,
    STATE_APPLIED_CHECKSUM,
    STATE_REVISION,
    STATE_DIGEST,
    STATE_COMPACTED,
    STATE_COLUMNS
};
enum { RAFT_CONFIGURATION = 1, RAFT_INSTALLED_INDEX, RAFT_COLUMNS };
enum { CHECKS_ROWS = 1, CHECKS_STATE, CHECKS_COLUMNS };

/* remains.c has the root pages of the other tables. */
static const struct {
    uint32_t root;
    size_t n_columns;
} tables[SINGLE_COUNT] = {
    [SINGLE_STATE] = {3, STATE_COLUMNS},
    [SINGLE_RAFT] = {16, RAFT_COLUMNS},
    [SINGLE_CHECKS] = {17, CHECKS_COLUMNS},
};

/* ---- the candidates ------------------------------------------------------ */

struct collection {
    struct remains_reader *reader;
    enum single_table table;
};

/* The cell of a sound page is kept even if it is not a record, because it may
 * be corrected. */
static void take_cell(void *context, struct cell cell, bool is_page_sound)
{
    struct collection *c = context;
    struct candidates *list = &c->reader->singles[c->table];
    struct pages_record r = {0};
    bool is_read, fits;

    if (list->n == CANDIDATES_MAX || !cell.has_rowid) {
        return;
    }
    is_read = pages_read(c->reader->pages, cell, &r);
    fits = is_read && pages_decode(&r) &&
           r.n_columns == tables[c->table].n_columns;
    if (fits || (is_read && is_page_sound)) {
        ARRAY_APPEND(list->records, list->n, r);
    } else {
        pages_record_release(&r);
    }
}

static bool take_stray(void *context, struct cell cell)
{
    take_cell(context, cell, false);
    return false; /* it has no checksum of its own, so it may be garbage */
}

static void ignore_gap(void *context)
{
    (void)context; /* the checksum shows whether a row is missing */
}

void position_collect(struct remains_reader *reader)
{
    for (enum single_table t = 0; t < SINGLE_COUNT; t++) {
        struct collection c = {reader, t};

        pages_walk(
            reader->pages, tables[t].root,
            &(struct pages_visitor){take_cell, take_stray, ignore_gap, &c});
    }
}

/* ---- the guesses --------------------------------------------------------- */

struct guess {
    struct remains *file;
    uint64_t cluster_id, member_id; /* of the data directory */
    struct pages_record *rows[SINGLE_COUNT];
};

static struct changeset state_of(const struct pages_column *c)
{
    return (struct changeset){
        .index = (raft_index)c[STATE_APPLIED_INDEX].number,
        .term = (raft_term)c[STATE_APPLIED_TERM].number,
        .checksum = remains_hex(c[STATE_APPLIED_CHECKSUM].string),
        .revision = c[STATE_REVISION].number,
        .digest = remains_hex(c[STATE_DIGEST].string),
        .compacted = c[STATE_COMPACTED].number};
}

/* Returns true if the checksum is right. An old copy of all three rows has a
 * right checksum too, so the highest index is kept. */
static bool try_origin(const struct guess *g, struct statedb_origin origin)
{
    const struct pages_column *raft = g->rows[SINGLE_RAFT]->columns;
    const struct pages_column *checks = g->rows[SINGLE_CHECKS]->columns;
    struct position p = {.state = state_of(g->rows[SINGLE_STATE]->columns),
                         .cluster_id = origin.cluster_id,
                         .rows_sum = (uint64_t)checks[CHECKS_ROWS].number};
    int64_t origin_sum =
        statedb_origin_checksum(&origin, raft[RAFT_CONFIGURATION].string);
    bool is_newest;

    if (statedb_state_checksum(&p.state, p.rows_sum, origin_sum) !=
        checks[CHECKS_STATE].number) {
        return false;
    }
    p.is_snapshot = origin.installed_index == p.state.index;
    is_newest =
        !g->file->has_position || p.state.index > g->file->position.state.index;
    if (is_newest) {
        g->file->position = p;
        g->file->has_position = true;
    }
    return true;
}

/* The ids and the installed index differ between members, so each is also tried
 * with the value that this member probably had. */
static bool try_guess(void *guess)
{
    const struct guess *g = guess;
    const struct pages_column *state = g->rows[SINGLE_STATE]->columns;
    const struct pages_column *raft = g->rows[SINGLE_RAFT]->columns;
    struct statedb_origin stored, with_own_ids, without_snapshot;

    for (enum single_table t = 0; t < SINGLE_COUNT; t++) {
        if (g->rows[t]->n_columns != tables[t].n_columns) {
            return false;
        }
    }
    stored = (struct statedb_origin){
        .cluster_id = remains_hex(state[STATE_CLUSTER_ID].string),
        .member_id = remains_hex(state[STATE_MEMBER_ID].string),
        .installed_index = (raft_index)raft[RAFT_INSTALLED_INDEX].number};
    with_own_ids = (struct statedb_origin){g->cluster_id, g->member_id,
                                           stored.installed_index};
    without_snapshot = (struct statedb_origin){g->cluster_id, g->member_id,
                                               .installed_index = 0};
    return try_origin(g, stored) || try_origin(g, with_own_ids) ||
           try_origin(g, without_snapshot);
}

/*
 * The rule "borrowed position": the rows of `state` and `raft` may come from
 * any file. For example, member 1 has lost the page of `state`, and member 2
 * has stopped at the same entry. Its row fits, with the id of member 1.
 *
 * This tries each candidate for table t, and for the tables after it.
 */
static void try_candidates(struct guess *g, enum single_table t,
                           struct remains *const *files, size_t n_files)
{
    if (t == SINGLE_COUNT) {
        (void)try_guess(g); /* g->file has the result */
        return;
    }
    for (size_t i = 0; i < n_files; i++) {
        struct candidates *list = &files[i]->reader->singles[t];

        /* The row of `checks` is the proof, so it must be the file's own. */
        if (t == SINGLE_CHECKS && files[i] != g->file) {
            continue;
        }
        for (size_t k = 0; k < list->n; k++) {
            g->rows[t] = &list->records[k];
            try_candidates(g, t + 1, files, n_files);
        }
    }
}

/* The rule "one wrong byte" of remains.c, for these three rows. */
static void try_corrections(struct guess *g)
{
    struct candidates *own = g->file->reader->singles;

    for (enum single_table t = 0; t < SINGLE_COUNT; t++) {
        if (own[t].n == 0) {
            return;
        }
        g->rows[t] = &own[t].records[0];
    }
    for (enum single_table t = 0; t < SINGLE_COUNT; t++) {
        if (remains_correct_one_byte(g->rows[t], try_guess, g)) {
            return;
        }
    }
}

void remains_find_position(struct remains *r, struct remains *const *files,
                           size_t n_files, uint64_t cluster_id,
                           uint64_t member_id)
{
    struct guess g = {r, cluster_id, member_id, {0}};

    ASSERT(!r->has_position);
    try_candidates(&g, 0, files, n_files);
    if (!r->has_position) {
        try_corrections(&g);
    }
}
