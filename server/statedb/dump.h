/*
 * dump.h - all rows of a state.db that no member uses, one after the other: for
 * a backup and for a restore. The file may belong to any member. One thread at
 * a time, which waits for the disk.
 */
#ifndef PAWL_STATEDB_DUMP_H
#define PAWL_STATEDB_DUMP_H

#include "server/state/changeset.h"
#include "server/statedb/statedb.h"

struct statedb_dump;

/*
 * is_copy: the file never changes and has no WAL; it may be unlinked after this
 * call. Else its WAL counts, and the rows are those of this moment. *state gets
 * the numbers of a changeset. Close *out whatever the status is.
 */
enum statedb_status statedb_dump_open(const char *path, bool is_copy,
                                      struct statedb_dump **out,
                                      struct changeset *state);
void statedb_dump_close(struct statedb_dump *d); /* NULL is fine */

/*
 * The next row, with its whole value; valid until the next call. Tables come in
 * the order in which they are loaded, each ascending by its key; lease ids as
 * unsigned numbers. After the last row *done is true, and the next call begins
 * again.
 *
 * Each row is checked. That none is missing is known only when *done is true.
 */
enum statedb_status statedb_dump_next(struct statedb_dump *d,
                                      struct changeset_row *row, bool *done);

/* One line about the last failure. */
const char *statedb_dump_error(const struct statedb_dump *d);

#endif
