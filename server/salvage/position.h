/*
 * position.h - the position of a corrupt state.db: its last applied entry, and
 * the sum that the checksums of its rows must have.
 *
 * These numbers are in the tables state, raft and checks, which have one row
 * each. One checksum in the table checks covers all three rows.
 */
#ifndef PAWL_SALVAGE_POSITION_H
#define PAWL_SALVAGE_POSITION_H

#include "server/salvage/pages.h"
#include "server/state/changeset.h"

enum position_table {
    POSITION_STATE,
    POSITION_RAFT,
    POSITION_CHECKS,
    POSITION_TABLES
};

struct position {
    /* The records that may be the row of each table. They are unverified. */
    struct pages_record *records[POSITION_TABLES];
    size_t n_records[POSITION_TABLES];

    /* The results of position_verify(); zero unless is_known. */
    bool is_known;
    struct changeset state; /* without rows */
    uint64_t cluster_id, rows_sum;
    /* encoded; borrowed from p or from a donor file. */
    struct slice configuration;
};

/* Read the records into p, which must be zero. */
void position_read(struct position *p, struct pages *pages);
void position_release(struct position *p);

/*
 * Set the results if the checksum of p confirms its own records, or those that
 * donor, the position of another file, has for the tables state and raft. That
 * happens if the donor has stopped at the same entry. The ids are those of the
 * member that wrote p, or 0 if they are unknown. Call this for each donor; p is
 * one of them.
 */
void position_verify(struct position *p, const struct position *donor,
                     uint64_t cluster_id, uint64_t member_id);

/* Parse an id, which state.db stores as 16 hexadecimal digits. Any other text
 * gives a wrong number, which the checksum of its row rejects. */
uint64_t position_parse_id(struct slice text);

#endif
