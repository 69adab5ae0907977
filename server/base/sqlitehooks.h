/*
 * sqlitehooks.h - wraps the system calls with which SQLite opens, reads and
 * writes files. The wrappers delay and reorder nothing. They have three jobs:
 *
 * - An exceeded disk quota (EDQUOT) counts as a full disk. SQLite reports only
 *   ENOSPC as SQLITE_FULL, after which a transaction can be retried.
 * - A failed read is logged with its real cause (diskread.h).
 * - Each read and write counts as progress (stall.h).
 *
 * Only this module calls xSetSystemCall(). SQLite offers that function for
 * tests, and may change its calls in any release.
 */
#ifndef PAWL_SQLITEHOOKS_H
#define PAWL_SQLITEHOOKS_H

/* Call this once, before the first file is opened. */
void sqlitehooks_install(void);

#endif
