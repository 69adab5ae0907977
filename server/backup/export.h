/*
 * export.h - makes a backup, which is an etcd snapshot file, from a copy of
 * state.db. It needs no disk space. import.h does the reverse.
 *
 *     export_new()
 *     export_measure()   until export_size() is not 0
 *     export_read()      until that many bytes are read
 *
 * The file begins with its size, so the rows are read twice. Large values are
 * read and checked only the second time. Only one thread may use an exporter at
 * a time, and the calls block on disk I/O.
 */
#ifndef PAWL_EXPORT_H
#define PAWL_EXPORT_H

#include "server/statedb/statedb.h"

struct exporter;

/* This function does no I/O. path is copied; the file may be unlinked after the
 * first call of export_measure(). If is_stale is true, the backup is marked as
 * possibly stale. */
struct exporter *export_new(const char *path, bool is_stale);
void export_free(struct exporter *e); /* NULL is fine */

/* After a status other than STATEDB_OK, only export_error() and export_free()
 * may be called. STATEDB_CORRUPT means that the copy is corrupt. */

/* Take one step of the first pass, which covers about bytes_max of the copy. */
enum statedb_status export_measure(struct exporter *e, size_t bytes_max);
/* Returns the size of the backup without its SHA-256, or 0 if it is not known
 * yet. */
uint64_t export_size(const struct exporter *e);
/* Read the next bytes of the backup. At least size bytes must be left. */
enum statedb_status export_read(struct exporter *e, uint8_t *to, size_t size);

const char *export_error(const struct exporter *e);

#endif
