/*
 * dump.h - reads all rows of a state.db that no member uses, one after the
 * other, for a backup and for a restore. The file may belong to any member.
 * Only one thread may use a dump at a time, and the calls block on disk I/O.
 */
#ifndef PAWL_STATEDB_DUMP_H
#define PAWL_STATEDB_DUMP_H

#include "server/state/changeset.h"
#include "server/statedb/statedb.h"

struct statedb_dump;

/*
 * With is_copy, the file never changes and has no WAL; it may be unlinked after
 * this call. Otherwise the WAL is read too, and the dump shows the state at the
 * time of this call. *state gets the applied index, the revision and the other
 * numbers of the table state. Close *out whatever the status is.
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
 * Each row is checked. A missing row is detected only at the end, so the dump
 * is known to be complete only when *done is true.
 */
enum statedb_status statedb_dump_next(struct statedb_dump *d,
                                      struct changeset_row *row, bool *done);
/* Until the next *done, large values are not read. Their rows get zeros of the
 * right size, which is checked. */
void statedb_dump_skip_values(struct statedb_dump *d);

/* The id of the cluster that the file belongs to. */
uint64_t statedb_dump_cluster_id(const struct statedb_dump *d);
/* One line about the last failure. */
const char *statedb_dump_error(const struct statedb_dump *d);

/*
 * Check all pages, rows and values of a file that has no WAL. This finds
 * corruption that statedb_scrub() and statedb_load() do not find.
 * STATEDB_CORRUPT means that the file is corrupt; any other failure means that
 * it could not be checked.
 */
enum statedb_status statedb_verify_file(const char *path, char *error,
                                        size_t error_size);

#endif
