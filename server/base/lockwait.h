/*
 * lockwait.h - waits for the locks that other processes hold on our SQLite
 * files: a sqlite3 shell with an open transaction, a backup tool. Such a lock
 * is temporary; it is neither corruption nor a failure of the disk.
 *
 * Every SQLite connection that is opened after lockwait_install() waits
 * automatically, without a time limit. A wait of more than a second is logged,
 * with the process that holds the lock, and so is its end.
 *
 * SQLite reports some locks (that of a checkpoint, SQLITE_PROTOCOL) without
 * waiting. A caller that must succeed retries the call:
 *
 *     int n = 0;
 *
 *     do {
 *         code = sqlite3_...();
 *     } while (lockwait_is_lock(code) && lockwait_retry(path, n++));
 *
 * Any thread; each waits for one lock at a time.
 */
#ifndef PAWL_LOCKWAIT_H
#define PAWL_LOCKWAIT_H

#include <stddef.h>

/*
 * Call this once, after sqlite3_config(). Without it connections do not wait.
 */
void lockwait_install(void);

/* Does this SQLite result code, basic or extended, mean that another process
 * holds a lock? */
bool lockwait_is_lock(int code);
/*
 * Sleep for some milliseconds; n is the number of calls for the same lock so
 * far. Returns false if the caller must not try again: lockwait_install() was
 * not called, or the process is stopping and has waited for a second.
 */
bool lockwait_retry(const char *path, int n);
/* This thread's wait has ended: log that, if the wait was logged. */
void lockwait_end(void);

/* Describe the process that holds a lock on the database, such as "process 1234
 * (sqlite3)". */
void lockwait_describe_holder(const char *path, char *text, size_t size);

/* Call this when the process shuts down. From then on, waiting for a lock times
 * out after a second. */
void lockwait_stop(void);

#endif
