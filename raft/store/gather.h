/*
 * gather.h - joins adjacent writes of SQLite to a file into one system call.
 * One thread: that of the connection.
 */
#ifndef RAFT_STORE_GATHER_H
#define RAFT_STORE_GATHER_H

#include <sqlite3.h>

/*
 * From now on until it is closed, a write to the open file may wait in memory
 * until the next read, sync, truncation or query of the size. That call then
 * returns the error of the write. So nothing changes for what is synced.
 *
 * Only for a file whose bytes no other connection reads before they are synced.
 */
void store_gather_writes(sqlite3_file *file);

/*
 * The same for the open WAL of db, which has synchronous=FULL. Other
 * connections may read it: SQLite shows them a commit after its sync.
 */
void store_gather_wal(sqlite3 *db);

/* The same for the main file of db, which has no other connection. */
void store_gather_checkpoints(sqlite3 *db);

#endif
