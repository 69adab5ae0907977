/*
 * reader.h - what remains.c and position.c share.
 */
#ifndef PAWL_STATEDB_READER_H
#define PAWL_STATEDB_READER_H

#include "server/statedb/remains.h"

/* The tables that have one row. */
enum single_table { SINGLE_STATE, SINGLE_RAFT, SINGLE_CHECKS, SINGLE_COUNT };

/* Each record that may be the row of such a table. It may be damaged or old. */
struct candidates {
    struct pages_record *records;
    size_t n;
};

/* The private part of struct remains. */
struct remains_reader {
    struct pages *pages;
    struct arena names;       /* of the keys of the rows */
    struct part_place *parts; /* ascending by id */
    size_t n_parts, parts_capacity, rows_capacity, gaps_capacity;
    struct candidates singles[SINGLE_COUNT];
    /* These have the strings of the last row that was read. */
    struct pages_record record, part;
    /* The last long value that was read. For each of its bytes, doubts has 1 if
     * that byte is missing or its page shows damage, and otherwise 0. */
    struct buffer value, doubts;
};

/* Add the records that may be the rows of the tables with one row. */
void position_collect(struct remains_reader *reader);

/* The number in a text column of 16 hexadecimal digits. Any other text gives a
 * wrong number, which the checksum of its row refuses. */
uint64_t remains_hex(struct slice text);

/*
 * Try all values of each byte of the record, until it decodes and is_right()
 * accepts it. If none fits, the result is false and the record is as before.
 */
bool remains_correct_one_byte(struct pages_record *record,
                              bool (*is_right)(void *context), void *context);

#endif
