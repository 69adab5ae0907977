/*
 * damaged_dir.h - the data directory of member 1 of three, for tests of the
 * start: create it, damage it, and repair it with responses that the test
 * defines.
 *
 * Its log has DAMAGED_DIR_ENTRIES entries. Entry 1, of term 1, creates the
 * cluster; the others are commands of term 2, in which the member voted for
 * member 3.
 */
#ifndef PAWL_TESTS_SERVER_DAMAGED_DIR_H
#define PAWL_TESTS_SERVER_DAMAGED_DIR_H

#include "server/recovery/datadir.h"

#define DAMAGED_DIR_ENTRIES 20
#define DAMAGED_DIR_CLUSTER 0xc
#define DAMAGED_DIR_SELF 1

extern const struct member damaged_dir_members[3];

/* Peer URL of the other members; borrowed. Before all other calls, if a test
 * needs it. */
void damaged_dir_others_at(char *url);
/* In suite_directory(). config may be changed before a start. */
struct datadir_config damaged_dir_config(void);
void damaged_dir_make(void);
char *damaged_dir_path(const char *name); /* from malloc */
/* Run SQL on raft.db, or on another file. Both files must be closed. */
void damaged_dir_sql(const char *text);
void damaged_dir_sql_in(const char *name, const char *text);
bool damaged_dir_exists(const char *name);
/* Damage the free list of the table's last page, which only an insert of a row
 * finds. The files must be closed. */
void damaged_dir_wear(const char *name, const char *table);

/* Start as main.c does, until a repair is needed. */
enum datadir_status damaged_dir_start(struct datadir *d);
enum datadir_status damaged_dir_start_with(struct datadir *d,
                                           const struct datadir_config *config);

/* The original entry. */
struct raft_entry damaged_dir_entry(raft_index i);

/* The response of another member: undamaged, with all requested entries in
 * first ... last. */
struct damaged_dir_other {
    size_t place; /* in the plan */
    bool is_unsound;
    raft_term term, last_term;
    raft_index first, last;
    raft_index spoilt; /* this entry differs; 0: none */
    bool is_silent;
    struct raft_configuration configuration; /* empty: the first one */
};
/* Respond to the current requests. */
void damaged_dir_answer(struct repair_plan *plan,
                        const struct damaged_dir_other *o);
/* Do steps and respond until the repair ends, at most ten times. */
enum repair_step damaged_dir_run(struct repair_plan *plan,
                                 const struct damaged_dir_other *others,
                                 size_t n);

#endif
