/*
 * replace.h - a new SQLite file gets its name only when it is complete. A
 * corrupt file with that name is kept as PATH.corrupt-N.
 *
 *     PATH.repairing   the draft, still being written; dropped after a crash
 *     PATH.repaired    complete and synced; it is renamed to PATH as soon as
 *                      the old file is quarantined
 *
 * A crash leaves the old file under its name, or the new one as PATH.repaired
 * or PATH. All files must be closed. Unless noted, functions return NULL, or an
 * error message that the caller frees.
 */
#ifndef PAWL_REPLACE_H
#define PAWL_REPLACE_H

#include "raft/store/store.h"

/*
 * Remove the leftovers of an earlier attempt. Returns the path of the draft,
 * which the caller frees.
 */
char *replace_begin(const char *path);
/* Remove a draft that cannot be completed. */
void replace_cancel(const char *path);
/* Write the draft for the raft.db at options.path. The ids and the vfs of
 * options are used too. */
char *replace_write_log(struct raft_store_options options,
                        const struct raft_store_content *log);

/*
 * Put the draft in place, and quarantine the old file if there is one. The
 * draft must be complete and synced, and must not need its WAL.
 */
char *replace_commit(const char *path);
/* As replace_commit(), but the old file is removed first. After a crash, call
 * this again before replace_recover(). Without a draft it does nothing. */
char *replace_overwrite(const char *path);
/* Call this before path is opened. It completes an interrupted
 * replace_commit(), or removes the leftovers of an earlier step. */
char *replace_recover(const char *path);

/*
 * Quarantine a file: rename it and then its WAL to PATH.corrupt-N, durably,
 * without a replacement. Either may be missing.
 */
char *replace_quarantine(const char *path);

#endif
