/*
 * file.h - checks and repairs of SQLite files that SQLite does not do itself,
 * for raft.db, and for state.db in server/. Call these functions on the
 * connection's thread.
 */
#ifndef PAWL_SQL_FILE_H
#define PAWL_SQL_FILE_H

#include <sqlite3.h>

/*
 * Run this on each connection that writes. SQLite returns SQLITE_FULL for any
 * page number above the limit, even one that comes from a corrupt page. With
 * the lower default limit of older versions, such as 3.40, a flipped bit would
 * look like a full disk. Without the limit, the write commits, and the next
 * checkpoint returns SQLITE_CORRUPT.
 */
#define SQL_NO_PAGE_LIMIT "PRAGMA max_page_count = 4294967294;"

/*
 * Returns true if the file's header has a format version that makes SQLite open
 * it read-only. pawl never writes such a version, so the file is corrupt; its
 * permissions are fine.
 */
bool sql_file_format_is_corrupt(sqlite3 *db);

/*
 * Check the freelist against the file's pointer map, which needs auto_vacuum.
 * SQLite trusts that list, so with one wrong bit in it a write would overwrite
 * a page that is in use. The time grows with the number of free pages. Returns
 * an SQLite result code, which is SQLITE_CORRUPT for corruption.
 */
int sql_file_check_free_list(sqlite3 *db);

/*
 * Write the frames of the WAL again, and sync them. Call it after opening,
 * before the first write or checkpoint.
 *
 * The last process may have written frames whose sync failed. They can be read,
 * but would be lost in a power failure, together with all frames after them.
 * Another sync would not help: after a failed sync the kernel marks the pages
 * as clean. The frames are written in a transaction, as another process may be
 * adding frames. Returns an SQLite result code; after an error close the
 * connection.
 */
int sql_file_write_wal_again(sqlite3 *db);

#endif
