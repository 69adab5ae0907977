/*
 * replace.h - a new SQLite file gets its name only when it is complete. A
 * damaged file with that name is kept as PATH.damaged-N.
 *
 *     PATH.repairing   the draft: it is being written; a leftover is useless
 *     PATH.repaired    is complete and synced; it is renamed to PATH as soon as
 *                      the old file is set aside
 *
 * A crash leaves the old file under its name, or the new one under one of its
 * last two names. All files must be closed. Unless noted, functions return
 * NULL, or the text of an error, from malloc.
 */
#ifndef PAWL_REPLACE_H
#define PAWL_REPLACE_H

#include "raft/store/store.h"

/* Remove leftovers; returns the path of the draft, from malloc. */
char *replace_begin(const char *path);
/* The draft cannot be completed: remove it. */
void replace_cancel(const char *path);
/* Write the draft of the raft.db at options.path. Of options, also the ids, the
 * vfs and the observer are used. */
char *replace_write_log(struct store_options options,
                        const struct store_content *log);

/* The draft is complete and synced, and needs no WAL. path may be missing. */
char *replace_commit(const char *path);
/* The same, but the old file is removed, first. After a crash it must be
 * repeated before replace_recover(); without a draft it does nothing. */
char *replace_overwrite(const char *path);
/* Before path is opened: complete an interrupted replace_commit(), or remove
 * the leftovers of an earlier step. */
char *replace_recover(const char *path);

/* Only rename the file and then its WAL to PATH.damaged-N, durably. Either may
 * be missing. */
char *replace_set_aside(const char *path);

#endif
