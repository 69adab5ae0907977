/*
 * export.h - makes a backup, which is a snapshot file of etcd, from a copy of
 * state.db. It needs no space on a disk. import.h is the way back.
 *
 *     export_new()
 *     export_measure()   until export_size() is not 0
 *     export_read()      until that many bytes are read
 *
 * The file begins with its size, so the copy is read twice. Both times all rows
 * are checked. One thread at a time, which waits for the disk.
 */
#ifndef PAWL_EXPORT_H
#define PAWL_EXPORT_H

#include "server/statedb/statedb.h"

struct exporter;

/* Does no I/O. path is copied; the file may be unlinked after the first call of
 * export_measure(). is_stale: mark the backup so. */
struct exporter *export_new(const char *path, bool is_stale);
void export_free(struct exporter *e); /* NULL is fine */

/* After a status other than STATEDB_OK, only export_error() may be called.
 * STATEDB_CORRUPT: the copy is damaged. */

/* One step, which reads about bytes_max of the copy. */
enum statedb_status export_measure(struct exporter *e, size_t bytes_max);
/* Of the file, without its SHA-256; 0: not known yet. */
uint64_t export_size(const struct exporter *e);
/* The next bytes of the file, which must have that many more. */
enum statedb_status export_read(struct exporter *e, uint8_t *to, size_t size);

const char *export_error(const struct exporter *e);

#endif
