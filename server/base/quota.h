/*
 * quota.h - treats an exceeded quota (EDQUOT) like a full disk (ENOSPC).
 *
 */
#ifndef PAWL_QUOTA_H
#define PAWL_QUOTA_H

#include <stdbool.h>

/* Does this errno mean that there is no space? */
bool quota_is_no_space(int error);

/*
 * For SQLite, only ENOSPC is SQLITE_FULL, after which the transaction is rolled
 * back and can be repeated; EDQUOT is an I/O error. Wrap the system calls of
 * SQLite, so that EDQUOT becomes ENOSPC, and each write counts as progress
 * (stall.h). Call this once, before the first file is opened.
 */
void quota_wrap_sqlite(void);

#endif
