/*
 * import.h - the content of a backup as rows of state.db; the reverse of
 * export.h. The file may be one of pawl or of etcd. Any thread.
 */
#ifndef PAWL_IMPORT_H
#define PAWL_IMPORT_H

#include "proto/etcdfile/etcdfile.h"
#include "server/state/changeset.h"

/* The row is valid during the call. */
typedef void import_visit(void *context, const struct changeset_row *row);

/*
 * Visit leases (granted_index is 1 or LEASE_ORPHANED), users and roles, levels,
 * guards, stamps, and then the changes of keys. Whether the rows agree with
 * each other is not checked. False: the file is damaged, see f->error.
 */
bool import_rows(struct etcdfile *f, import_visit *visit, void *context);

#endif
