/*
 * position.c - finds the rows of the tables state, raft and checks that match
 * the checksum in the table checks.
 */
#include "server/salvage/position.h"

#include "proto/base/array.h"
#include "proto/base/text.h"
#include "server/statedb/internal.h"

/* A page has few old copies of its row. Further records are garbage. */
#define RECORDS_MAX 8

/* The columns of the schema in statedb/open.c. Column 0 is the rowid. */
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

/* statefile.c has the root pages of the other tables. */
static const struct {
    uint32_t root;
    size_t n_columns;
} tables[POSITION_TABLES] = {
    [POSITION_STATE] = {3, STATE_COLUMNS},
    [POSITION_RAFT] = {16, RAFT_COLUMNS},
    [POSITION_CHECKS] = {17, CHECKS_COLUMNS},
};

struct reading {
    struct position *position;
    struct pages *pages;
    enum position_table table;
};

static bool take_cell(void *context, struct cell cell, enum found_by found_by)
{
    const struct reading *r = context;
    struct position *p = r->position;
    struct pages_record record = {};

    (void)found_by;
    if (p->n_records[r->table] < RECORDS_MAX && cell.has_rowid &&
        pages_read(r->pages, cell, &record) &&
        record.n_columns == tables[r->table].n_columns) {
        ARRAY_APPEND(p->records[r->table], p->n_records[r->table], record);
    } else {
        buffer_release(&record.bytes);
    }
    return false; /* the record has no checksum, so it may be garbage */
}

static void ignore_gap(void *context)
{
    (void)context; /* the checksum shows whether a row is missing */
}

void position_read(struct position *p, struct pages *pages)
{
    for (enum position_table t = 0; t < POSITION_TABLES; t++) {
        struct reading r = {p, pages, t};

        pages_walk(pages, tables[t].root,
                   &(struct pages_visitor){take_cell, ignore_gap, &r});
    }
}

void position_release(struct position *p)
{
    for (enum position_table t = 0; t < POSITION_TABLES; t++) {
        for (size_t i = 0; i < p->n_records[t]; i++) {
            buffer_release(&p->records[t][i].bytes);
        }
        free(p->records[t]);
    }
}

/* An old copy of all three rows has a valid checksum too, so the position with
 * the highest index is kept. */
static void verify_with(struct position *p, const struct pages_column *state,
                        struct slice configuration,
                        struct statedb_origin origin)
{
    const struct changeset c = {
        .index = (raft_index)state[STATE_APPLIED_INDEX].number,
        .term = (raft_term)state[STATE_APPLIED_TERM].number,
        .checksum = position_parse_id(state[STATE_APPLIED_CHECKSUM].string),
        .revision = state[STATE_REVISION].number,
        .digest = position_parse_id(state[STATE_DIGEST].string),
        .compacted = state[STATE_COMPACTED].number};
    int64_t origin_sum = statedb_origin_checksum(&origin, configuration);

    for (size_t i = 0; i < p->n_records[POSITION_CHECKS]; i++) {
        const struct pages_column *checks =
            p->records[POSITION_CHECKS][i].columns;
        uint64_t rows_sum = (uint64_t)checks[CHECKS_ROWS].number;
        bool is_confirmed = statedb_state_checksum(&c, rows_sum, origin_sum) ==
                            checks[CHECKS_STATE].number;

        if (is_confirmed && (!p->is_known || c.index > p->state.index)) {
            p->is_known = true;
            p->state = c;
            p->cluster_id = origin.cluster_id;
            p->rows_sum = rows_sum;
            p->configuration = configuration;
        }
    }
}

/* Try each record that one file has for the table state with each record that
 * another file has for the table raft. */
static void verify_pairs(struct position *p, const struct position *of_state,
                         const struct position *of_raft, uint64_t cluster_id,
                         uint64_t member_id)
{
    for (size_t i = 0; i < of_state->n_records[POSITION_STATE]; i++) {
        for (size_t k = 0; k < of_raft->n_records[POSITION_RAFT]; k++) {
            const struct pages_column *state =
                of_state->records[POSITION_STATE][i].columns;
            const struct pages_column *raft =
                of_raft->records[POSITION_RAFT][k].columns;
            struct slice configuration = raft[RAFT_CONFIGURATION].string;
            struct statedb_origin origin = {
                position_parse_id(state[STATE_CLUSTER_ID].string),
                position_parse_id(state[STATE_MEMBER_ID].string),
                (raft_index)raft[RAFT_INSTALLED_INDEX].number};

            verify_with(p, state, configuration, origin);
            /* The row of a donor has the id of the donor. */
            origin.cluster_id = cluster_id;
            origin.member_id = member_id;
            verify_with(p, state, configuration, origin);
        }
    }
}

void position_verify(struct position *p, const struct position *donor,
                     uint64_t cluster_id, uint64_t member_id)
{
    verify_pairs(p, donor, p, cluster_id, member_id);
    verify_pairs(p, p, donor, cluster_id, member_id);
}

uint64_t position_parse_id(struct slice text)
{
    uint64_t id;

    return text_to_number(text, 16, &id) ? id : 0;
}
