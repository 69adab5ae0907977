/*
 * corrupt_dir.h - the data directory of member 1 of three, for tests of the
 * start: create it, corrupt it, and repair it.
 *
 * Its log has CORRUPT_DIR_ENTRIES entries. Entry 1, of term 1, creates the
 * cluster; the others are commands of term 2, in which the member voted for
 * member 3.
 */
#ifndef PAWL_TESTS_SERVER_CORRUPT_DIR_H
#define PAWL_TESTS_SERVER_CORRUPT_DIR_H

#include "server/recovery/datadir.h"

#define CORRUPT_DIR_ENTRIES 20
#define CORRUPT_DIR_CLUSTER 0xc
#define CORRUPT_DIR_SELF 1

extern const struct member corrupt_dir_members[3];

/*
 * The directory is suite_directory(). A test may change the config before a
 * start.
 */
struct datadir_config corrupt_dir_config(void);
void corrupt_dir_make(void);
char *corrupt_dir_path(const char *name); /* from malloc */
/* Run SQL on raft.db, or on another file. Both files must be closed. */
void corrupt_dir_sql(const char *text);
void corrupt_dir_sql_in(const char *name, const char *text);
bool corrupt_dir_exists(const char *name);
/* Corrupt the free list of the table's last page, which only an insert of a row
 * finds. The files must be closed. */
void corrupt_dir_break_page(const char *name, const char *table);
/* Add free pages to a closed file. */
void corrupt_dir_free_pages(const char *name);
/* Make the list of free pages name the table's last page, which is in use. */
void corrupt_dir_break_free_list(const char *name, const char *table);

/* Start as main.c does, until a repair is needed. */
enum datadir_status corrupt_dir_start(struct datadir *d);
enum datadir_status corrupt_dir_start_with(struct datadir *d,
                                           const struct datadir_config *config);

/* The original entry. */
struct raft_entry corrupt_dir_entry(raft_index i);

/* After DATADIR_CORRUPT. Another member offers the original entries from first
 * on; if that is not enough, the log loses its tail. */
enum datadir_status corrupt_dir_repair(struct datadir *d, raft_index first);

#endif
