/*
 * restore.h - --restore-from: a backup becomes the state.db of a founding
 * member of a new cluster. Its first start founds that cluster (join.h).
 */
#ifndef PAWL_RESTORE_H
#define PAWL_RESTORE_H

#include "raft/store/store.h"
#include "server/options/options.h"
#include "server/state/members.h"

/*
 * Fill --data-dir, which exists, is locked, and is unused or has an unfinished
 * restore. Ends the process if it fails; then no member starts in the
 * directory.
 */
void restore_backup(const struct options *o);

/* What restore_backup() has left for the first start. */
struct restored {
    uint64_t member_id;
    struct members founders;  /* without keys */
    struct store_content log; /* empty, after the state */
};

/* r is zero-initialised. NULL, or an error, from malloc. */
char *restored_read(struct restored *r, const char *data_dir);
void restored_release(struct restored *r);

#endif
