/*
 * btree.h - corrupts the B-tree of a table in an SQLite file, for the tests of
 * raft.db and state.db. The offsets are those of SQLite's "Database File
 * Format", section 1.6.
 */
#ifndef PAWL_TESTS_BTREE_H
#define PAWL_TESTS_BTREE_H

#include <check.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "raft/store/sql/sql.h"

#define BTREE_LEAF_FLAG 8
#define BTREE_CELL_POINTERS_OFFSET 12

/*
 * Set the highest bit of the second child page number in the table's root page,
 * which must be an interior page. The file must not be open.
 */
static inline void btree_corrupt_child(const char *path, const char *table)
{
    uint8_t header[BTREE_CELL_POINTERS_OFFSET + 4];
    const uint8_t *pointer = header + BTREE_CELL_POINTERS_OFFSET + 2;
    int64_t root, page_bytes, page_offset, cell_offset;
    char query[100];
    sqlite3 *db;
    int fd;

    (void)snprintf(query, sizeof(query),
                   "SELECT rootpage FROM sqlite_schema WHERE name = '%s'",
                   table);
    ck_assert_int_eq(sqlite3_open(path, &db), SQLITE_OK);
    ck_assert(sql_get_int(db, query, &root));
    ck_assert(sql_get_int(db, "PRAGMA page_size", &page_bytes));
    ck_assert_int_eq(sqlite3_close(db), SQLITE_OK); /* checkpoints the WAL */

    page_offset = (root - 1) * page_bytes;
    fd = open(path, O_RDWR);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(pread(fd, header, sizeof(header), page_offset),
                     sizeof(header));
    ck_assert_int_eq(header[0] & BTREE_LEAF_FLAG, 0);
    cell_offset = page_offset + (pointer[0] << 8 | pointer[1]);
    ck_assert_int_eq(pwrite(fd, "\x80", 1, cell_offset), 1);
    ck_assert_int_eq(close(fd), 0);
}

#endif
