/*
 * replace.h - a new SQLite file takes the place of a damaged one, which is kept
 * as PATH.damaged-N.
 *
 *     PATH.repairing   is being written; a leftover is useless
 *     PATH.repaired    is complete and synced; it is renamed to PATH as soon as
 *                      the damaged file is set aside
 *
 * A crash leaves the damaged file under its name, or the new one under one of
 * its last two names. All files must be closed. After false, error has the
 * reason.
 */
#ifndef PAWL_REPLACE_H
#define PAWL_REPLACE_H

#include <stdbool.h>
#include <stddef.h>

/* Remove leftovers; returns the path of the new file, from malloc. */
char *replace_begin(const char *path);
/* The new file cannot be completed: remove it. */
void replace_cancel(const char *path);
/* The new file is complete and synced, and needs no WAL. */
bool replace_commit(const char *path, char *error, size_t error_size);
/* Before path is opened: complete an interrupted replace_commit(), or remove
 * the leftovers of an earlier step. */
bool replace_recover(const char *path, char *error, size_t error_size);

/* Only rename the file and then its WAL to PATH.damaged-N, durably. Either may
 * be missing. */
bool replace_set_aside(const char *path, char *error, size_t error_size);

#endif
