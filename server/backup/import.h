/*
 * import.h - reads the content of a backup as rows of state.db; the reverse of
 * export.h. The backup may have been written by pawl or by etcd. Any thread.
 */
#ifndef PAWL_IMPORT_H
#define PAWL_IMPORT_H

#include "proto/etcdfile/etcdfile.h"
#include "server/state/changeset.h"

/* The row is valid during the call. */
typedef void import_visit(void *context, const struct changeset_row *row);

/*
 * Visit the rows in this order: leases (with a granted_index of 1 or
 * LEASE_ORPHANED), users and roles, feature levels, guards, retention, revision
 * metadata, and key revisions. The rows are not checked against each other.
 * Returns false if the file is corrupt; f->error has the reason.
 */
bool import_rows(struct etcdfile *f, import_visit *visit, void *context);

/* Decode a pair of the bucket pawl, from whose key ETCDFILE_RETENTION has been
 * removed. The row borrows from key. Returns false if the pair is invalid. */
bool import_retention(struct slice key, struct slice value,
                      struct retention_row *row);

#endif
