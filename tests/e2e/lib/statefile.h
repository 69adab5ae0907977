/*
 * statefile.h - edits a state.db that is not in use, so that the file looks as
 * if the member had written the changes.
 */
#ifndef E2E_STATEFILE_H
#define E2E_STATEFILE_H

/*
 * Run the SQL, and then recompute the checksum over the tables state and raft.
 */
void statefile_edit(const char *path, const char *sql);

#endif
