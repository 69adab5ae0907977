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
 * Only for a file that no other connection reads.
 */
void store_gather_writes(sqlite3_file *file);

#endif
